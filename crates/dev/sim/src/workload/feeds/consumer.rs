//! A consumer of a change feed, which resumes from the text of its cursor on any node.

use crate::cluster::Cluster;
use crate::history::feeds::{Delivery, FeedTable, writes_in};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use crate::workload::CLIENT_TIMEOUT;
use quorate_feed::{Cursor, FeedError, Start};
use quorate_request::{ChangeEvent, Frontend, Subscription};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The time within which a consumer must reach the end of its feed if there are no faults.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that a consumer stores atomically. Clones share it.
#[derive(Clone)]
pub(crate) struct Consumer {
    cluster: Cluster,
    keyspace: String,
    pub(super) table: FeedTable,
    state: Arc<Mutex<(Start, Delivery)>>,
}

impl Consumer {
    pub(crate) fn new(
        cluster: &Cluster,
        keyspace: &str,
        table: FeedTable,
        start: Start,
        has_rows: bool,
    ) -> Self {
        let delivery = Delivery {
            has_scan: start == Start::InitialScan,
            has_rows,
            events: Vec::new(),
        };
        Self {
            cluster: cluster.clone(),
            keyspace: keyspace.to_owned(),
            table,
            state: Arc::new(Mutex::new((start, delivery))),
        }
    }

    pub(crate) fn delivery(&self) -> Delivery {
        lock(&self.state).1.clone()
    }

    /// Returns whether the consumer has yet to finish an initial scan.
    pub(crate) fn is_scanning(&self) -> bool {
        match &lock(&self.state).0 {
            Start::Cursor(cursor) => cursor.scan.is_some(),
            start => *start == Start::InitialScan,
        }
    }

    /// Returns whether the consumer has read rows without some replica, and has yet to get them again.
    pub(super) fn awaits_rescan(&self) -> bool {
        matches!(&lock(&self.state).0, Start::Cursor(cursor) if !cursor.rescans.0.is_empty())
    }

    /// Follows the feed through random nodes until `stopped`.
    pub(super) async fn work(self, mut rng: Rng, stopped: Arc<Mutex<bool>>) {
        let is_scanning = self.is_scanning();
        let mut pause_millis = rng.below(if is_scanning { 8_000 } else { 500 });
        loop {
            self.cluster
                .executor()
                .sleep(Duration::from_millis(pause_millis))
                .await;
            if *lock(&stopped) {
                return;
            }
            let node = rng.index(self.cluster.plan().nodes);
            let result = self
                .read(node, rng.between(2, 12), false, CLIENT_TIMEOUT / 2)
                .await;
            let has_cursor = matches!(lock(&self.state).0, Start::Cursor(_));
            if let Err(error) = result
                && !self.starts_again_after(&error)
                && is_fatal(&error, has_cursor)
            {
                return self.cluster.record_failure(format!(
                    "a consumer of {} was stopped by node {node}: {error}",
                    self.table.name()
                ));
            }
            pause_millis = rng.between(50, 600);
        }
    }

    /// Discards the mirror and returns to an initial scan, as the error tells a user to, if a rescan has expired in a
    /// run that purges tombstones within seconds.
    fn starts_again_after(&self, error: &FeedError) -> bool {
        let is_expected = matches!(error, FeedError::RescanExpired)
            && self.cluster.plan().gc_grace < CATCH_UP_TIMEOUT;
        if is_expected {
            let (start, delivery) = &mut *lock(&self.state);
            *start = Start::InitialScan;
            delivery.events.clear();
        }
        is_expected
    }

    /// Reads to the end of the feed.
    pub(crate) async fn catch_up(&self, node: NodeIndex) -> Result<(), String> {
        let read = || self.read(node, u64::MAX, true, CATCH_UP_TIMEOUT);
        let result = match read().await {
            Err(error) if self.starts_again_after(&error) => read().await,
            result => result,
        };
        match result {
            Ok(true) => Ok(()),
            other => Err(format!(
                "a consumer of {}.{} on node {node} did not reach the end: {other:?}",
                self.keyspace,
                self.table.name()
            )),
        }
    }

    /// Subscribes for some pages. Returns whether they arrived.
    pub(crate) async fn read(
        &self,
        index: NodeIndex,
        pages: u64,
        stops_at_end: bool,
        timeout: Duration,
    ) -> Result<bool, FeedError> {
        let this = self.clone();
        let start = lock(&self.state).0.clone();
        let mut subscription =
            Subscription::new(self.keyspace.clone(), self.table.name().to_owned(), start);
        subscription.wants_rows = lock(&self.state).1.has_rows;
        subscription.wants_rows_once = true;
        subscription.stops_at_end = stops_at_end;
        // A paused node can produce another page after the consumer has left it.
        let connection = Arc::new(());
        let peer = Arc::downgrade(&connection);
        let request = self.cluster.request(index, timeout, |node| async move {
            for _ in 0..pages {
                let page = node.next_changes(&mut subscription).await?;
                if peer.strong_count() > 0 {
                    this.store(index, page.decode()?, &page.cursor)?;
                }
                if page.is_last {
                    break;
                }
            }
            Ok(true)
        });
        let result = request.await.unwrap_or(Ok(false));
        self.cluster.executor().note(format_args!(
            "consumer of {} leaves n{index}: {result:?}",
            self.table.name()
        ));
        result
    }

    fn store(
        &self,
        node: NodeIndex,
        events: Vec<ChangeEvent>,
        cursor: &Cursor,
    ) -> Result<(), FeedError> {
        let (start, delivery) = &mut *lock(&self.state);
        *start = Start::Cursor(Box::new(Cursor::decode(&cursor.encode())?));
        for event in events {
            let text = match &event {
                ChangeEvent::Change(change) => format!(
                    "{:?} as {} at {:?}",
                    writes_in(change).collect::<Vec<_>>(),
                    change.id.micros,
                    change.end
                ),
                ChangeEvent::Stored(stored) => format!("{} stored rows", stored.rows.len()),
                other => format!("{other:?}"),
            };
            self.cluster.executor().note(format_args!(
                "consumer of {} (scan {}, rows {}) gets from n{node}: {text}",
                self.table.name(),
                delivery.has_scan,
                delivery.has_rows
            ));
            delivery.events.push((cursor.truncated, event));
        }
        Ok(())
    }
}

/// Returns whether a driver would give up after an error. No fault justifies that once the feed is known to exist.
const fn is_fatal(error: &FeedError, has_cursor: bool) -> bool {
    match error {
        FeedError::Disabled(_) | FeedError::Request(RequestError::Invalid(_)) => has_cursor,
        FeedError::Request(_) => false,
        _ => true,
    }
}
