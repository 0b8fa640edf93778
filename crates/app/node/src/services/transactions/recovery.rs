//! Ends abandoned transactions. A leader reports a lock that delays its requests, and a background job finds the other
//! locks and commit records by their markers.

use super::{TransactionService, timeout};
use crate::World;
use crate::context::markers::OpenMarker;
use crate::replica::markers::MarkerStore;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use quorate_cluster::markers_table_id;
use quorate_data::paxos_state::{
    Lock, Message, PaxosInstance, Record, RequestId, Step, StepRequest, StepResult,
};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_transaction::{Call, Resolver};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Deadline, RequestError, Token, TokenRange};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The silence after which a coordinator counts as stopped. A wrong guess only costs its attempt.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(250);
/// The interval of the background job, and the age at which a partition's first live replica checks a marker.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same during a drain, for all replicas.
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
/// The age at which the other replicas check a marker, because the first may not have it.
const FOLLOWER_AGE: Duration = Duration::from_secs(3);
const PARTITIONS_AT_ONCE: usize = 32;

/// The lock and the commit records of a partition, with the ballot of the round that has found them.
struct Inspection {
    lock: Option<Lock>,
    records: Vec<Record>,
    ballot: u64,
}

impl<W: World> TransactionService<W> {
    /// Resolves the locks that the leaders on this node report. Runs forever.
    pub(super) async fn resolve_overdue_locks(self: Arc<Self>) {
        loop {
            for (partition, held) in self.lwt.attempts.take_overdue().await {
                let service = self.clone();
                self.context.world.spawn(Box::pin(async move {
                    service.check_lock(partition, &held).await;
                }));
            }
        }
    }

    /// Resolves the partitions whose markers are old, and deletes closed markers. Runs forever.
    pub(super) async fn follow_markers(self: Arc<Self>) {
        let context = &self.context;
        let mut seen = 0;
        while !context.peek().transactions.is_used {
            seen = context.changes.after(seen).await;
        }
        let mut has_lost_writes = self.has_lost_writes;
        loop {
            let passed = self.marker_pass(&mut has_lost_writes).await;
            if let Err(error) = &passed {
                tracing::debug!(%error, "failed to load or delete the markers of transactions; will retry");
            }
            if passed.is_ok() && context.markers.lock().iter().next().is_none() {
                // A corrupt table of markers is found by tombstone GC, which no marker announces.
                let idle = Box::pin(context.world.sleep(60 * INTERVAL));
                futures_util::future::select(Box::pin(context.markers.added.notified()), idle)
                    .await;
            }
            let mut waited = Duration::ZERO;
            while waited < INTERVAL {
                context.world.sleep(DRAIN_INTERVAL).await;
                waited += DRAIN_INTERVAL;
                if !context.peek().transactions.drains.is_empty() {
                    break;
                }
            }
        }
    }

    async fn marker_pass(&self, has_lost_writes: &mut bool) -> Result<(), EngineError> {
        let (context, store) = (&self.context, MarkerStore(&self.context));
        let mut loaded = Ok(());
        if !context.markers.is_complete()
            || context
                .engine()
                .corrupt_tables()
                .contains(&markers_table_id())
        {
            loaded = store.load(*has_lost_writes).await;
            *has_lost_writes &= loaded.is_err();
        }
        let removed = store.remove_obsolete().await;
        let mut due = context.markers.open();
        due.retain(|marker| self.is_due(marker));
        let checks: Vec<_> = due
            .into_iter()
            .map(|marker| self.check_marker(marker))
            .collect();
        let mut checks = stream::iter(checks).buffer_unordered(PARTITIONS_AT_ONCE);
        let mut cleaned_at = context.now();
        while checks.next().await.is_some() {
            store.remove_obsolete_if_due(&mut cleaned_at).await;
        }
        loaded.and(removed)
    }

    fn is_due(&self, marker: &OpenMarker) -> bool {
        let (context, metadata) = (&self.context, self.context.current_metadata());
        let age = context.now().since(marker.since);
        let is_first = || {
            let range = TokenRange::only(Token::of_key(&marker.key));
            metadata
                .table_by_id(marker.table)
                .is_some_and(|table| context.peers.is_first_live_replica(table, range))
        };
        age >= FOLLOWER_AGE
            || age >= INTERVAL && is_first()
            || age >= DRAIN_INTERVAL && metadata.transactions.drain_step(marker.table).is_some()
    }

    async fn check_marker(&self, marker: OpenMarker) {
        let context = &self.context;
        let partition = PaxosInstance {
            table: marker.table,
            key: marker.key,
            datacenter: None,
        };
        // If the local state cannot be read, the round below decides.
        let _ = MarkerStore(context).check_partition(&partition).await;
        let is_open = context
            .markers
            .lock()
            .get_mut(&partition)
            .is_some_and(|marker| marker.is_open());
        if !is_open || context.peek().transactions.is_frozen(partition.table) {
            return;
        }
        let Some(found) = self.inspect(&partition).await else {
            return;
        };
        self.finish_records(&partition, found.records, found.ballot)
            .await;
        if let Some(held) = &found.lock {
            self.check_lock(partition, held).await;
        }
    }

    /// Writes the secondary partitions of a transaction that `SETTLE` has found to be applied.
    pub(crate) async fn finish_request(
        &self,
        primary: &PaxosInstance,
        request: RequestId,
    ) -> Result<(), RequestError> {
        if let Some(mut found) = self.inspect(primary).await {
            found.records.retain(|record| record.request == request);
            if self
                .finish_records(primary, found.records, found.ballot)
                .await
            {
                return Ok(());
            }
        }
        Err(timeout(ConsistencyLevel::Quorum, 0, 1, true))
    }

    async fn inspect(&self, partition: &PaxosInstance) -> Option<Inspection> {
        let call = Call {
            partition: partition.clone(),
            epoch: self.context.epoch(),
            request: StepRequest::new(0, Step::Inspect),
        };
        let reply = self.send_internal(vec![call]).await.pop()?.ok()?;
        match reply.result {
            StepResult::Done { lock, records } => Some(Inspection {
                lock,
                records,
                ballot: reply.ballot,
            }),
            _ => None,
        }
    }

    /// Returns whether all records have been finished.
    async fn finish_records(
        &self,
        primary: &PaxosInstance,
        records: Vec<Record>,
        ballot: u64,
    ) -> bool {
        let horizon = self
            .horizon(&self.context.current_metadata())
            .unwrap_or(u64::MAX);
        let resolvers = records.into_iter().map(|record| {
            self.resolve(Resolver::of_record(
                primary.clone(),
                record,
                ballot,
                horizon,
            ))
        });
        join_all(resolvers)
            .await
            .into_iter()
            .all(|has_succeeded| has_succeeded)
    }

    /// Resolves a lock, unless its coordinator confirms that the attempt still runs.
    async fn check_lock(&self, partition: PaxosInstance, held: &Lock) {
        let key = (partition.clone(), held.attempt);
        if !lock(&self.resolving).insert(key.clone()) {
            return;
        }
        if !self.is_running(held).await {
            let horizon = self
                .horizon(&self.context.current_metadata())
                .unwrap_or(u64::MAX);
            self.resolve(Resolver::of_lock(partition, held, horizon))
                .await;
        }
        lock(&self.resolving).remove(&key);
    }

    async fn is_running(&self, held: &Lock) -> bool {
        let context = &self.context;
        if held.coordinator == context.me() {
            return self.lwt.attempts.is_running(held.attempt);
        }
        let question = Message::IsRunning(held.attempt);
        let until = Deadline(context.now().after(COORDINATOR_TIMEOUT));
        context
            .calls
            .ask_verdict(held.coordinator, &question, until)
            .await
            == Ok(true)
    }

    /// Runs a resolver to its end, and returns whether it has succeeded.
    async fn resolve(&self, mut resolver: Resolver) -> bool {
        loop {
            let calls = resolver.calls();
            if calls.is_empty() {
                break;
            }
            resolver.on_replies(self.send_internal(calls).await);
        }
        if resolver.has_succeeded() {
            self.recoveries.fetch_add(1, Ordering::Relaxed);
        }
        resolver.has_succeeded()
    }
}
