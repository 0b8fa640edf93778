//! Runs `quorate changes --to`: delivers one page at a time to a destination, and then stores its position.

mod destinations;
mod metrics;
mod records;
mod retries;

pub use destinations::{KafkaConnector, KafkaOptions};
pub(super) use destinations::{destination_of, run_kafka_program};

use super::args::ChangesArgs;
use super::cursor_file::CursorFile;
use super::member::leave;
use super::pause::reporting_pause;
use super::resolved::ResolvedTimes;
use metrics::{Counter, Metrics};
use quorate_cli::terminal::note;
use quorate_client::{ChangeError, ChangePage, Changes, ConsumerMember};
use quorate_sink::{Address, Destination, Page, SinkError};
use records::Records;
use retries::Retries;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The interval at which a member renews its lease while the destination is slow.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// The way in which a member's work has ended without an error.
enum MemberEnd {
    Finished,
    /// Another process may have its streams, for this reason.
    Displaced(String),
}

/// The path from a feed to its destination.
pub(super) struct Pipeline<'a> {
    args: &'a ChangesArgs,
    destination: Box<dyn Destination>,
    stops: watch::Receiver<bool>,
    metrics: Arc<Metrics>,
    resolved_times: ResolvedTimes,
    /// The cursor of the last page that was delivered.
    cursor: String,
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(
        args: &'a ChangesArgs,
        destination: Box<dyn Destination>,
        stops: watch::Receiver<bool>,
    ) -> anyhow::Result<Self> {
        let metrics = Arc::new(Metrics::default());
        if let Some(address) = args.sink.metrics_address {
            metrics::serve(address, Arc::clone(&metrics))?;
        }
        Ok(Self {
            args,
            destination,
            stops,
            metrics,
            resolved_times: ResolvedTimes::new(args),
            cursor: String::new(),
        })
    }

    /// Delivers pages until the feed ends or the command is stopped.
    pub(super) async fn run(
        mut self,
        mut changes: Changes,
        file: Option<CursorFile>,
    ) -> anyhow::Result<()> {
        let args = self.args;
        if matches!(args.sink.to, Some(Address::Kafka(_))) {
            // A transaction takes the brokers about as long as the records of a page.
            changes = changes.merge_pages();
        }
        match &args.consumer {
            Some(consumer) => Box::pin(self.run_as_member(changes, consumer)).await?,
            None => Box::pin(self.run_alone(changes, file)).await?,
        }
        note(&format!(
            "delivered {} records",
            self.metrics.count(Counter::Records)
        ));
        Ok(())
    }

    async fn run_alone(
        &mut self,
        mut changes: Changes,
        mut file: Option<CursorFile>,
    ) -> anyhow::Result<()> {
        let mut stops = self.stops.clone();
        let opening = async {
            if let Some(cursor) = self.open().await? {
                changes = changes.resume(cursor);
            }
            anyhow::Ok((changes.clone().open().await?, changes))
        };
        let (mut feed, changes) = tokio::select! {
            feed = Box::pin(opening) => feed?,
            _ = stops.changed() => return Ok(()),
        };
        loop {
            let page = tokio::select! {
                biased;
                _ = stops.changed() => None,
                page = feed.try_next() => page?,
            };
            let Some(page) = page else {
                return Ok(());
            };
            let has_moved = page.cursor != self.cursor;
            // The first page has no events, so its cursor is also the position before it.
            let position = if self.cursor.is_empty() {
                page.cursor.clone()
            } else {
                self.cursor.clone()
            };
            reporting_pause(&changes, &position, self.deliver(&page, None)).await?;
            if has_moved && let Some(file) = &mut file {
                file.save(&page.cursor)?;
            }
        }
    }

    async fn run_as_member(&mut self, mut changes: Changes, consumer: &str) -> anyhow::Result<()> {
        // Kafka stores one cursor for all streams, and the parts of a cursor cannot be handed over separately.
        if matches!(self.args.sink.to, Some(Address::Kafka(_))) {
            changes = changes.exclusive();
        }
        loop {
            let mut member = tokio::select! {
                member = changes.clone().join(consumer) => member?,
                _ = self.stops.changed() => return Ok(()),
            };
            let result = self.copy(&mut member).await;
            let has_left = leave(member).await;
            match result? {
                MemberEnd::Finished if has_left => return Ok(()),
                MemberEnd::Finished => {
                    note("warning: failed to store the last position in the named consumer");
                    return Ok(());
                }
                MemberEnd::Displaced(reason) => {
                    note(&format!(
                        "warning: abandoning a page and joining again: {reason}"
                    ));
                    self.metrics.add(Counter::AbandonedPages, 1);
                }
            }
        }
    }

    async fn copy(&mut self, member: &mut ConsumerMember) -> anyhow::Result<MemberEnd> {
        let mut opened_fence = None;
        loop {
            // The first branch must be polled once, because that marks the previous page as processed.
            let page = tokio::select! {
                biased;
                page = member.try_next() => page?,
                _ = self.stops.changed() => None,
            };
            // A feed with a backlog always has a page, so the branch for a signal may never run.
            let is_stopping = *self.stops.borrow();
            let page = match page {
                Some(page) if !is_stopping => page,
                _ => return Ok(MemberEnd::Finished),
            };
            let fence = member.fence();
            let needs_opening = opened_fence.replace(fence) != Some(fence);
            let work = async {
                // The destination's cursor is committed before the consumer's, so it can be ahead.
                if needs_opening && let Some(cursor) = self.open().await? {
                    return Ok(Some(cursor));
                }
                self.deliver(&page, Some(fence)).await?;
                Ok::<_, SinkError>(None)
            };
            let result = tokio::select! {
                biased;
                error = hold_lease(member) => match error {
                    ChangeError::LeaseLost(reason) => return Ok(MemberEnd::Displaced(reason)),
                    error => return Err(error.into()),
                },
                result = work => result,
            };
            match result {
                Ok(Some(cursor)) => member.seek(cursor),
                Ok(None) => {}
                Err(SinkError::Superseded(reason)) => return Ok(MemberEnd::Displaced(reason)),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Takes over the destination, and returns its cursor if it has one.
    async fn open(&mut self) -> Result<Option<String>, SinkError> {
        let mut retries = Retries::new(self.args.retry_timeout, &self.metrics);
        loop {
            if let Some(cursor) = retries.attempt(self.destination.open()).await? {
                self.cursor = cursor.clone().unwrap_or_default();
                return Ok(cursor);
            }
        }
    }

    async fn deliver(&mut self, page: &ChangePage, fence: Option<u64>) -> Result<(), SinkError> {
        self.metrics.begin_page(page);
        let resolved = self.resolved_times.due(page);
        let records = Records::of(self.args, page, resolved)?;
        if !records.is_empty() || page.cursor != self.cursor {
            let mut retries = Retries::new(self.args.retry_timeout, &self.metrics);
            let totals = loop {
                let mut encoder = records.encoder();
                let mut tracked = retries.track(&mut encoder);
                let attempt = self.destination.deliver(Page {
                    records: &mut tracked,
                    cursor: &page.cursor,
                    fence,
                });
                if retries.attempt(attempt).await?.is_some() {
                    drop(tracked);
                    break encoder.totals;
                }
            };
            self.metrics.add(Counter::Records, totals.records);
            self.metrics.add(Counter::Bytes, totals.bytes);
            self.metrics.add(Counter::Oversized, totals.oversized);
            if totals.oversized > 0 {
                note(&format!(
                    "warning: {} oversized records have only their keys",
                    totals.oversized
                ));
            }
            self.cursor.clone_from(&page.cursor);
        }
        self.metrics
            .add(Counter::UnlistedDeletions, records.unlisted_deletions);
        if records.skipped_deletions > 0 {
            note(&format!(
                "warning: skipped {} deletions that do not list their rows",
                records.skipped_deletions
            ));
        }
        for host in &records.lost_replicas {
            note(&format!(
                "warning: node {} may have lost changes before they were published",
                host.0
            ));
            self.metrics.add(Counter::LostReplicas, 1);
        }
        self.metrics.end_page(page);
        Ok(())
    }
}

/// Renews a member's lease until that fails, or the lease ends.
async fn hold_lease(member: &mut ConsumerMember) -> ChangeError {
    loop {
        sleep(RENEWAL_INTERVAL.min(member.lease_left() / 2)).await;
        let lease_left = member.lease_left();
        match timeout(lease_left, member.renew()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return error,
            Err(_) => {
                return ChangeError::LeaseLost("the lease was not renewed in time".to_owned());
            }
        }
    }
}
