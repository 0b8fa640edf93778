//! Queues counter requests by partition, and executes each partition's requests in batches.

use super::CounterService;
use crate::World;
use crate::context::detach_on_drop::{Detach, DetachOnDrop};
use crate::services::counters::cache::{Era, PartitionId};
use crate::services::counters::catch_up;
use crate::services::counters::errors::{IncrementError, Refusal};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::Either;
use quorate_cluster::TableSchema;
use quorate_data::counter::operation::{Attempt, Record};
use quorate_data::counter::{Increments, Shard, operation};
use quorate_data::key::{row_suffix, static_suffix};
use quorate_data::read::live_rows;
use quorate_data::{
    EncodedMutation, Entry, Limits, Mutation, ReadBudget, ReadCommand, ReadPurpose, ReadTarget,
    Row, Slice,
};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_request::start_within;
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, Monotonic, Token};
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// The number of rows at which a batch is closed. Its last request may exceed this.
const BATCH_ROWS_MAX: usize = 1_000;
/// The maximum number of requests queued for one partition.
const WAITING_MAX: usize = 10_000;

/// The partitions with a batch in progress, each with the requests queued for the next batch.
#[derive(Debug, Default)]
pub(super) struct BatchQueues(Mutex<BTreeMap<PartitionId, Queue>>);

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<QueuedRequest>,
    /// The first batch, while it still runs in its caller's task.
    first: Option<Arc<dyn Detach>>,
}

#[derive(Debug)]
struct QueuedRequest {
    request: IncrementRequest,
    deadline: Deadline,
    /// The time from which the request is refused if the next batch has no room for it.
    last_start: Monotonic,
    reply_tx: oneshot::Sender<IncrementResult>,
}

/// A request to the leader of a partition.
#[derive(Debug)]
pub(super) enum IncrementRequest {
    /// Apply these increments, at most once if they have an idempotency key.
    Count(Increments, Option<Attempt>),
    /// Promise to apply no earlier attempt of this operation.
    Promise(Increments, Attempt),
}

/// The result of a request to the leader.
#[derive(Debug)]
pub(super) enum IncrementResult {
    /// The shards to replicate, whether this attempt or an earlier one was applied.
    Counted(EncodedMutation),
    /// No earlier attempt will be applied on this node.
    Promised,
    /// No promise is possible, because an attempt has been applied.
    WasCounted,
    /// The request had no effect, for this reason.
    Refused(Refusal),
    /// The request may or may not have taken effect.
    Failed(IncrementError),
}

impl BatchQueues {
    /// Queues a request. If the partition is idle, the caller runs the first batch itself.
    pub(super) fn wait<W: World>(
        &self,
        service: &Arc<CounterService<W>>,
        partition: PartitionId,
        request: IncrementRequest,
        deadline: Deadline,
    ) -> impl Future<Output = IncrementResult> + use<W> {
        let given_up = || IncrementResult::Failed(IncrementError::Abandoned);
        let (reply_tx, reply_rx) = oneshot::channel();
        let first = {
            let mut queues = lock(&self.0);
            let mut queue = match queues.entry(partition) {
                btree_map::Entry::Occupied(queue) => queue,
                btree_map::Entry::Vacant(queue) => {
                    let batch = run_first_batch(service.clone(), queue.key().clone(), request);
                    let batch = DetachOnDrop::new(service.context.world.clone(), batch);
                    queue.insert(Queue {
                        first: Some(batch.handle()),
                        ..Queue::default()
                    });
                    return Either::Left(batch.map(move |result| result.unwrap_or_else(given_up)));
                }
            };
            let queue = queue.get_mut();
            if queue.waiting.len() < WAITING_MAX {
                let now = service.context.now();
                queue.waiting.push(QueuedRequest {
                    request,
                    deadline,
                    last_start: now.after(start_within(deadline.remaining(now))),
                    reply_tx,
                });
            } else {
                // The receiver is still in scope.
                let _ = reply_tx.send(IncrementResult::Refused(Refusal::QueueFull));
            }
            queue.first.take()
        };
        if let Some(first) = first {
            // Other requests now depend on the first batch.
            first.detach();
        }
        Either::Right(reply_rx.map(move |result| result.unwrap_or_else(|_| given_up())))
    }

    /// Takes the next batch of a partition, up to [`BATCH_ROWS_MAX`] rows. If it is empty, removes the queue.
    fn next(&self, partition: &PartitionId, now: Monotonic) -> Vec<QueuedRequest> {
        let mut queues = lock(&self.0);
        let Some(queue) = queues.get_mut(partition) else {
            return Vec::new();
        };
        // Drop requests that have timed out or been abandoned, without applying them.
        let is_obsolete = |request: &mut QueuedRequest| {
            request.deadline.remaining(now).is_zero() || request.reply_tx.is_closed()
        };
        for request in queue.waiting.extract_if(.., is_obsolete) {
            let timed_out = IncrementResult::Failed(IncrementError::TimedOut);
            // The caller may have been dropped.
            let _ = request.reply_tx.send(timed_out);
        }
        let (mut rows, mut names) = (0, BTreeSet::new());
        let fits = |one: &&QueuedRequest| {
            // The second attempt of an operation must see the record of the first.
            let name = one.request.attempt().map(|attempt| attempt.operation);
            let is_first = name.is_none_or(|name| names.insert(name));
            let has_capacity = rows < BATCH_ROWS_MAX && is_first;
            rows += match &one.request {
                IncrementRequest::Count(increments, _) => increments.suffixes().count(),
                IncrementRequest::Promise(..) => 1,
            };
            has_capacity
        };
        let count = queue.waiting.iter().take_while(fits).count();
        let waiting: Vec<QueuedRequest> = queue.waiting.drain(..count).collect();
        let is_hopeless = |one: &mut QueuedRequest| {
            now >= one.last_start && matches!(one.request, IncrementRequest::Count(_, None))
        };
        for one in queue.waiting.extract_if(.., is_hopeless) {
            let refused = IncrementResult::Refused(Refusal::QueueFull);
            // The caller may have been dropped.
            let _ = one.reply_tx.send(refused);
        }
        if waiting.is_empty() {
            queues.remove(partition);
        }
        waiting
    }
}

/// Executes the first request, and spawns a task for the requests that were queued meanwhile.
async fn run_first_batch<W: World>(
    service: Arc<CounterService<W>>,
    partition: PartitionId,
    request: IncrementRequest,
) -> IncrementResult {
    let context = &service.context;
    let result = run_batch(&service, &partition, &[request]).await.pop();
    let waiting = service.counters.queues.next(&partition, context.now());
    if !waiting.is_empty() {
        let world = context.world.clone();
        world.spawn(run_batches(service, partition, waiting));
    }
    result.unwrap_or(IncrementResult::Failed(IncrementError::NoResult))
}

/// Executes batches until the partition's queue is empty.
async fn run_batches<W: World>(
    service: Arc<CounterService<W>>,
    partition: PartitionId,
    first: Vec<QueuedRequest>,
) {
    let mut waiting = first;
    while !waiting.is_empty() {
        let (requests, senders): (Vec<IncrementRequest>, Vec<_>) = waiting
            .into_iter()
            .map(|one| (one.request, one.reply_tx))
            .unzip();
        let results = run_batch(&service, &partition, &requests).await;
        for (reply_tx, result) in senders.into_iter().zip(results) {
            // The caller may have been dropped.
            let _ = reply_tx.send(result);
        }
        waiting = service
            .counters
            .queues
            .next(&partition, service.context.now());
    }
}

/// Executes one batch, and returns the result of each request.
async fn run_batch<W: World>(
    service: &Arc<CounterService<W>>,
    partition: &PartitionId,
    requests: &[IncrementRequest],
) -> Vec<IncrementResult> {
    let context = &service.context;
    let counted = async {
        loop {
            let epoch = context.epoch();
            match count(service, partition, requests).await {
                Ok(results) => return Ok(results),
                Err(BatchError::Read(_))
                    if context.fencing.is_corrupt(context.me(), partition.0) =>
                {
                    let refused = |_| IncrementResult::Refused(Refusal::Unreadable);
                    return Ok(requests.iter().map(refused).collect());
                }
                Err(BatchError::Read(IncrementError::Engine(EngineError::Overloaded(_)))) => {
                    // The coordinator tries the other replicas, and then reports `Overloaded`.
                    let refused = |_| IncrementResult::Refused(Refusal::QueueFull);
                    return Ok(requests.iter().map(refused).collect());
                }
                Err(BatchError::Read(why) | BatchError::Failed(why)) => return Err(why),
                Err(BatchError::Truncated) => {
                    service
                        .metadata_service
                        .catch_up_to(context.me(), epoch.next())
                        .await
                }
            };
        }
    };
    let counted = AssertUnwindSafe(counted).catch_unwind();
    // A panic must not block the queue forever.
    let outcome = counted.await.unwrap_or(Err(IncrementError::Panicked));
    outcome.unwrap_or_else(|why| {
        // The write may or may not have been applied, so the cache is invalid.
        service.counters.known.invalidate();
        let failed = requests
            .iter()
            .map(|_| IncrementResult::Failed(why.clone()));
        failed.collect()
    })
}

/// The reason why a batch failed.
enum BatchError {
    /// The table was truncated after the read, and the old sum must not return. Nothing was written.
    Truncated,
    /// The counters could not be read. Nothing was written.
    Read(IncrementError),
    Failed(IncrementError),
}

impl From<EngineError> for BatchError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Stale(_) => Self::Truncated,
            other => Self::Failed(other.into()),
        }
    }
}

/// The action for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    Count,
    Promise,
    /// None: the operation was applied before.
    WasCounted,
    /// None: the idempotency key was used for a different update.
    KeyReused,
    /// None: the request is too late, or cannot be checked.
    Refuse(Refusal),
}

/// This node's own shards before a batch.
enum PreviousShards {
    /// From the cache, in the order of the increments.
    Cached(Vec<Shard>),
    /// From a read: the live rows that contain the shards.
    Read(BTreeMap<Bytes, Row>),
}

/// Applies the increments and promises of a batch, and makes them durable locally (**CO2**).
async fn count<W: World>(
    service: &CounterService<W>,
    partition: &PartitionId,
    requests: &[IncrementRequest],
) -> Result<Vec<IncrementResult>, BatchError> {
    let context = &service.context;
    let (table, key) = partition;
    let metadata = context.current_metadata();
    let schema = metadata.table_by_id(*table);
    let schema = schema.ok_or(BatchError::Failed(IncrementError::TableDropped))?;
    let counters = &service.counters;
    for attempt in requests.iter().filter_map(IncrementRequest::attempt) {
        let now = context.clock.unix_micros();
        if let Ok(named_at) = operation::check_id(attempt.operation, now)
            && !counters.key_horizon.covers(named_at, now)
        {
            Box::pin(counters.key_horizon.extend(&context.world, named_at)).await;
        }
    }
    counters.suspect_after_pause(context);
    let known = &counters.known;
    let current_era = || known.era(**counters.shard.load(), schema.truncated);
    let mut era = current_era();
    let sum;
    // Avoid copying in the common case of a single request.
    let mut increments = if let [IncrementRequest::Count(one, _)] = requests {
        one
    } else {
        sum = Increments::sum(requests.iter().filter_map(IncrementRequest::increments));
        &sum
    };
    let has_idempotency_keys = requests.iter().any(|request| request.attempt().is_some());
    let is_cut = catch_up::is_cut_from_running_node(service);
    let known_shards = if has_idempotency_keys || is_cut {
        None
    } else {
        known.of(era, partition, increments)
    };
    let before = if let Some(known) = known_shards {
        PreviousShards::Cached(known)
    } else {
        let command = || read_command(service, schema, key, increments, requests);
        let mut rows = read(service, command()).await.map_err(BatchError::Read)?;
        let oldest = oldest_update(&rows, increments, era);
        let suspect_before = counters.suspect_before.load(Ordering::Acquire);
        let is_suspect = oldest.is_some_and(|updated_at| updated_at < suspect_before);
        if is_suspect || (is_cut && oldest.is_some()) {
            let counters_only = read_command(service, schema, key, increments, &[]);
            let fetched = Box::pin(catch_up::from_majority(service, counters_only)).await;
            // A cut can last. A new id for each of its increments would add a cell each time.
            if fetched.is_err() && is_suspect {
                // A new shard is newer than any tombstone.
                counters.retire_shard_id(&era.leader(), &context.world);
            }
            era = current_era();
            rows = read(service, command()).await.map_err(BatchError::Read)?;
        }
        PreviousShards::Read(rows)
    };
    // If this node has lost or fenced the partition meanwhile, the rows may have been cleared before they were read.
    let replicas = context
        .current_metadata()
        .replicas_in(*table, Token::of_key(key));
    if !replicas.is_some_and(|set| set.is_natural(context.me()))
        || context.fence.covers(*table)
        || context.cluster.is_behind(context.me(), *table)
    {
        let refused = || IncrementResult::Refused(Refusal::NotReplica);
        return Ok(requests.iter().map(|_| refused()).collect());
    }
    let decisions = decide(service, requests, &before);
    let counted_alone;
    if decisions
        .iter()
        .any(|decision| *decision != Decision::Count)
    {
        let both = requests.iter().zip(&decisions);
        let chosen = both.filter(|(_, decision)| **decision == Decision::Count);
        counted_alone = Increments::sum(chosen.filter_map(|(request, _)| request.increments()));
        increments = &counted_alone;
    }
    let batch = Batch {
        service,
        epoch: metadata.epoch,
        partition,
        era,
        increments,
        records: records(service, requests, &decisions),
    };
    let written = batch.write(&before).await?;
    let result = |(request, decision): (&IncrementRequest, _)| match decision {
        Decision::Promise => IncrementResult::Promised,
        Decision::Refuse(why) => IncrementResult::Refused(why),
        Decision::KeyReused => IncrementResult::Failed(IncrementError::KeyReused),
        Decision::Count if requests.len() == 1 => IncrementResult::Counted(written.clone()),
        // Each request replicates only its own rows.
        Decision::Count => IncrementResult::Counted(request.part_of(&written).into()),
        Decision::WasCounted => batch.repeated_result(request, &before),
    };
    Ok(requests.iter().zip(decisions).map(result).collect())
}

/// Decides the action for each request. Requests without an idempotency key are always applied.
fn decide<W: World>(
    service: &CounterService<W>,
    requests: &[IncrementRequest],
    before: &PreviousShards,
) -> Vec<Decision> {
    let decide = |request: &IncrementRequest| {
        let Some(attempt) = request.attempt() else {
            return Decision::Count;
        };
        let now = service.context.clock.unix_micros();
        let Ok(named_at) = operation::check_id(attempt.operation, now) else {
            return Decision::Refuse(Refusal::KeyOutOfRange);
        };
        let suffix = row_suffix(&operation::clustering(attempt.operation));
        let record = match before {
            PreviousShards::Read(rows) => Record::of(rows.get(&suffix)),
            PreviousShards::Cached(_) => Record::default(),
        };
        match request {
            _ if record.counted == Some(request.digest()) => Decision::WasCounted,
            _ if record.counted.is_some() => Decision::KeyReused,
            // A record that has survived a crash still shows that there is another attempt.
            IncrementRequest::Promise(..) if !attempt.is_later(&record) => {
                Decision::Refuse(Refusal::Superseded)
            }
            _ if named_at < service.counters.remembers_since::<W>(&service.context) => {
                Decision::Refuse(Refusal::RecordLost)
            }
            _ if !service.counters.key_horizon.covers(named_at, now) => {
                Decision::Refuse(Refusal::KeyOutOfRange)
            }
            IncrementRequest::Count(..) if attempt.is_latest(&record) => Decision::Count,
            IncrementRequest::Count(..) => Decision::Refuse(Refusal::Superseded),
            IncrementRequest::Promise(..) => Decision::Promise,
        }
    };
    requests.iter().map(decide).collect()
}

/// Returns the records for the attempts that are applied or promised.
fn records<W: World>(
    service: &CounterService<W>,
    requests: &[IncrementRequest],
    decisions: &[Decision],
) -> Vec<Entry> {
    let now = service.context.clock.now_in_seconds();
    let record = |(request, decision): (&IncrementRequest, &Decision)| {
        let attempt = request.attempt()?;
        let counted = match decision {
            Decision::Count => Some(request.digest()),
            Decision::Promise => None,
            Decision::WasCounted | Decision::KeyReused | Decision::Refuse(_) => return None,
        };
        Some(Entry {
            suffix: row_suffix(&operation::clustering(attempt.operation)),
            fragment: attempt.record(counted, now).encode(),
        })
    };
    let mut records: Vec<Entry> = requests.iter().zip(decisions).filter_map(record).collect();
    records.sort_by(|a, b| a.suffix.cmp(&b.suffix));
    records
}

/// The data that one batch writes.
struct Batch<'t, W: World> {
    service: &'t CounterService<W>,
    /// The epoch of the metadata under which the batch was evaluated.
    epoch: Epoch,
    partition: &'t PartitionId,
    era: Era,
    increments: &'t Increments,
    /// The records of operations, in order. They sort after all rows.
    records: Vec<Entry>,
}

impl<W: World> Batch<'_, W> {
    /// Adds the increments to the previous shards, and makes the result durable locally.
    async fn write(&self, before: &PreviousShards) -> Result<EncodedMutation, EngineError> {
        let context = &self.service.context;
        let counters = &self.service.counters;
        let leader = &self.era.leader();
        // This is later than every timestamp that the node has observed, including those of deletions.
        let now = context.clock.next_timestamp().micros();
        let shards = match before {
            PreviousShards::Cached(known) => {
                let mut known = known.iter().copied();
                self.increments.shards_after(|_, _| known.next(), now)
            }
            PreviousShards::Read(rows) => {
                let own =
                    |suffix: &Bytes, column| Shard::of_leader(rows.get(suffix)?, column, leader);
                self.increments.shards_after(own, now)
            }
        };
        let (table, key) = self.partition;
        let mut mutation = shards.to_mutation((*table, self.epoch, key.clone()), leader);
        mutation.entries.extend(self.records.iter().cloned());
        let mutation = EncodedMutation::from(mutation);
        if !mutation.entries.is_empty() {
            context.engine().apply(mutation.clone()).await?;
        }
        counters.known.keep(self.era, self.partition, &shards);
        Ok(mutation)
    }

    /// Returns the result of a request whose operation was applied before. An increment replicates its stored rows again.
    fn repeated_result(
        &self,
        request: &IncrementRequest,
        before: &PreviousShards,
    ) -> IncrementResult {
        let (IncrementRequest::Count(..), PreviousShards::Read(rows)) = (request, before) else {
            return IncrementResult::WasCounted;
        };
        let (table, key) = self.partition;
        let mut mutation = Mutation::new(*table, self.epoch, key.clone());
        for suffix in request.suffixes() {
            if let Some(row) = rows.get(&suffix) {
                mutation.insert(suffix, row);
            }
        }
        IncrementResult::Counted(mutation.into())
    }
}

/// Returns the earliest time at which one of this node's shards was last updated, or `None` if all are new.
fn oldest_update(rows: &BTreeMap<Bytes, Row>, increments: &Increments, era: Era) -> Option<i64> {
    let leader = era.leader();
    increments
        .iter()
        .filter_map(|(suffix, column, _)| Shard::of_leader(rows.get(suffix)?, column, &leader))
        .map(Shard::updated_at)
        .min()
}

/// Returns the command that reads some counters and the records of operations.
fn read_command<W: World>(
    service: &CounterService<W>,
    schema: &TableSchema,
    key: &Bytes,
    increments: &Increments,
    requests: &[IncrementRequest],
) -> ReadCommand {
    let attempts = requests.iter().filter_map(IncrementRequest::attempt);
    let records = attempts.map(|attempt| Slice::point(&operation::clustering(attempt.operation)));
    let mut slices: Vec<Slice> = increments
        .suffixes()
        .filter(|suffix| **suffix != static_suffix())
        .filter_map(|suffix| suffix.get(1..).map(Slice::point))
        .chain(records)
        .collect();
    slices.sort();
    slices.dedup();
    let rows = u32::try_from(slices.len().max(1)).unwrap_or(u32::MAX);
    ReadCommand {
        choice: None,
        table: schema.id,
        epoch: schema.epoch,
        now: service.context.clock.now_in_seconds(),
        purge_before_secs: u32::MAX,
        target: ReadTarget::Partition(key.clone()),
        slices,
        reversed: false,
        purpose: ReadPurpose::Client,
        limits: Limits {
            rows,
            rows_per_partition: rows,
            reply_bytes: ReadBudget::MAX,
            // The read visits only the rows that are written, and their tombstones must not prevent that.
            tombstones: u32::MAX,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

/// Returns the live rows that this node has for a command, by suffix.
async fn read<W: World>(
    service: &CounterService<W>,
    command: ReadCommand,
) -> Result<BTreeMap<Bytes, Row>, IncrementError> {
    let now = command.now;
    let limits = command.limits;
    let reply = service
        .context
        .engine()
        .read(service.replica.watermarks.limit_purge_cutoff(command))
        .await?;
    // A counter that was not read would start again from zero.
    limits
        .check_whole(&reply)
        .map_err(|_| EngineError::Overloaded("the counters of a batch exceed one reply"))?;
    let mut before: BTreeMap<Bytes, Row> = BTreeMap::new();
    for data in &reply.partitions {
        let live = live_rows(data, now)?;
        before.extend(live.static_row.map(|row| (static_suffix(), row)));
        let rows = live.rows.into_iter();
        before.extend(rows.map(|(clustering, row)| (row_suffix(&clustering), row)));
    }
    Ok(before)
}

impl IncrementRequest {
    /// Returns the increments to apply, if any.
    const fn increments(&self) -> Option<&Increments> {
        match self {
            Self::Count(increments, _) => Some(increments),
            Self::Promise(..) => None,
        }
    }

    const fn attempt(&self) -> Option<Attempt> {
        match self {
            Self::Count(_, attempt) => *attempt,
            Self::Promise(_, attempt) => Some(*attempt),
        }
    }

    /// Returns the digest of the increments.
    fn digest(&self) -> Bytes {
        let (Self::Count(increments, _) | Self::Promise(increments, _)) = self;
        operation::digest(increments)
    }

    /// Returns the suffixes of the request's rows, followed by that of its record.
    fn suffixes(&self) -> impl Iterator<Item = Bytes> {
        let counted = self.increments().into_iter().flat_map(Increments::suffixes);
        let name = self.attempt().map(|attempt| attempt.operation);
        let record = name.map(|name| row_suffix(&operation::clustering(name)));
        counted.cloned().chain(record)
    }

    /// Returns the part of a batch's mutation that belongs to this request.
    fn part_of(&self, written: &Mutation) -> Mutation {
        let entries = &written.entries;
        let own = |suffix| {
            let at = entries.binary_search_by(|entry| entry.suffix.cmp(&suffix));
            entries.get(at.ok()?).cloned()
        };
        Mutation {
            entries: self.suffixes().filter_map(own).collect(),
            key: written.key.clone(),
            ..*written
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::TableId;
    use uuid::Uuid;

    #[test]
    fn expired_increments_leave_the_queue_and_attempts_run_one_at_a_time() {
        let partition = (TableId(Uuid::nil()), Bytes::from_static(b"k"));
        let (mut waiting, mut receivers) = (Vec::new(), Vec::new());
        for (name, deadline) in [(1, 5), (2, 20), (2, 20), (3, 20)] {
            let attempt = Attempt {
                operation: Uuid::from_u128(name),
                ballot: None,
            };
            let (reply_tx, reply_rx) = oneshot::channel();
            receivers.push(reply_rx);
            waiting.push(QueuedRequest {
                request: IncrementRequest::Promise(Increments::sum([].iter()), attempt),
                deadline: Deadline(Monotonic(deadline)),
                last_start: Monotonic(0),
                reply_tx,
            });
        }
        let queue = Queue {
            waiting,
            first: None,
        };
        let queues = BatchQueues(Mutex::new(BTreeMap::from([(partition.clone(), queue)])));
        let next = || queues.next(&partition, Monotonic(10)).len();
        assert_eq!([next(), next(), next()], [1, 2, 0]);
        assert!(queues.0.lock().unwrap().is_empty());
        // Without a result, the caller would have to assume that the request was applied.
        assert!(matches!(
            receivers[0].try_recv(),
            Ok(IncrementResult::Failed(IncrementError::TimedOut))
        ));
    }

    #[test]
    fn late_increment_is_refused_only_if_the_next_batch_is_full() {
        let partition = (TableId(Uuid::nil()), Bytes::from_static(b"k"));
        let (mut waiting, mut receivers) = (Vec::new(), Vec::new());
        let mut push = |request, last_start| {
            let (reply_tx, reply_rx) = oneshot::channel();
            receivers.push(reply_rx);
            waiting.push(QueuedRequest {
                request,
                deadline: Deadline(Monotonic(20)),
                last_start: Monotonic(last_start),
                reply_tx,
            });
        };
        let nothing = || Increments::sum([].iter());
        push(IncrementRequest::Count(nothing(), None), 5);
        for name in 0..BATCH_ROWS_MAX {
            let attempt = Attempt {
                operation: Uuid::from_u128(name as u128),
                ballot: None,
            };
            push(IncrementRequest::Promise(nothing(), attempt), 5);
        }
        push(IncrementRequest::Count(nothing(), None), 5);
        push(IncrementRequest::Count(nothing(), None), 15);
        let queue = Queue {
            waiting,
            first: None,
        };
        let queues = BatchQueues(Mutex::new(BTreeMap::from([(partition.clone(), queue)])));
        let next = || queues.next(&partition, Monotonic(10)).len();
        assert_eq!([next(), next(), next()], [BATCH_ROWS_MAX + 1, 1, 0]);
        assert!(matches!(
            receivers[BATCH_ROWS_MAX + 1].try_recv(),
            Ok(IncrementResult::Refused(Refusal::QueueFull))
        ));
    }
}
