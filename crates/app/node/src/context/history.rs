//! Records single-row requests for verification: in their receipts, and in the sampled history.
//!
//! Records use a *steady clock*: the wall clock at the start of the process, advanced by the monotonic clock. It never
//! jumps, so the records of one process are exactly ordered. If the wall clock jumps, the clock error grows instead.

use super::NodeContext;
use crate::World;
use quorate_cluster::{Metadata, TableSchema};
use quorate_coordinator::Receipt;
use quorate_data::{DataReply, Mutation, ReadCommand, ReadTarget};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Epoch, Monotonic, TableId};
use quorate_verify::{
    Cells, Fingerprint, HistoryPage, Kind, RateLimit, RowKey, RowRecord, Sample, SampledHistory,
    is_sampled, purge_horizon,
};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

const SAMPLES_PER_SECOND: u64 = 200;

/// The steady clock and the sampled history of a node.
pub(crate) struct History<W: World> {
    context: Arc<NodeContext<W>>,
    clock: Fingerprint,
    /// The wall clock minus the monotonic clock, at the start.
    offset_micros: i64,
    /// The largest observed distance of the wall clock from the steady clock.
    jump_micros: AtomicU64,
    limit: RateLimit<SAMPLES_PER_SECOND>,
    samples: Mutex<SampledHistory>,
}

/// A single-row request in progress that will be recorded.
pub(crate) struct Observation {
    table: TableId,
    version: Epoch,
    row: RowKey,
    /// The cells of a write.
    written: Option<Cells>,
    started: Monotonic,
    wants_receipt: bool,
    is_sampled: bool,
}

/// Returns the epoch of a table's last `ALTER` or `TRUNCATE`.
pub(crate) fn version_of(table: &TableSchema) -> Epoch {
    table.epoch.max(table.truncated)
}

/// Returns whether a table holds rows that clients write directly, and in which the highest timestamp wins.
pub(crate) fn has_plain_rows(table: &TableSchema) -> bool {
    !table.is_counter() && table.view.is_none()
}

impl<W: World> History<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>) -> Self {
        let (world, host) = (&context.world, context.me());
        let offset_micros = world
            .unix_micros()
            .saturating_sub_unsigned(world.monotonic().0);
        Self {
            context: context.clone(),
            clock: Fingerprint::of(&[host.0.as_bytes(), &offset_micros.to_be_bytes()]),
            offset_micros,
            jump_micros: AtomicU64::new(0),
            limit: RateLimit::default(),
            samples: Mutex::default(),
        }
    }

    const fn steady_micros(&self, at: Monotonic) -> i64 {
        self.offset_micros.saturating_add_unsigned(at.0)
    }

    /// Compares the wall clock with the steady clock, and returns their largest distance so far.
    fn measure_jump(&self) -> u64 {
        let world = &self.context.world;
        // Two readings enclose that of the wall clock, so that a preempted thread does not look like a jump.
        let before = self.steady_micros(world.monotonic());
        let wall = world.unix_micros();
        let after = self.steady_micros(world.monotonic());
        let jump = wall.abs_diff(wall.clamp(before, after.max(before)));
        self.jump_micros
            .fetch_max(jump, Ordering::Relaxed)
            .max(jump)
    }

    /// Begins to record a write, if it concerns one row and is sampled or wants a receipt. The caller must then collect
    /// a receipt and pass it to [`Self::finish_observation`].
    #[inline]
    pub(crate) fn observe_write(
        &self,
        metadata: &Metadata,
        mutations: &[Mutation],
        started: Monotonic,
        wants_receipt: bool,
    ) -> Option<Box<Observation>> {
        let [mutation] = mutations else {
            return None;
        };
        if !wants_receipt && !self.samples_partition(&mutation.key) {
            return None;
        }
        let table = metadata.table_by_id(mutation.table)?;
        let row = RowKey::of_write(mutation, !table.clustering().is_empty())?;
        let mut observation = self.observe_row(table, row, started, wants_receipt)?;
        observation.written = Some(Cells::of(&mutation.entries, &observation.row.suffix)?);
        Some(observation)
    }

    /// Like [`Self::observe_write`], for a read.
    #[inline]
    pub(crate) fn observe_read(
        &self,
        table: &TableSchema,
        command: &ReadCommand,
        started: Monotonic,
        wants_receipt: bool,
    ) -> Option<Box<Observation>> {
        match &command.target {
            ReadTarget::Partition(key) if wants_receipt || self.samples_partition(key) => {
                self.observe_row(table, RowKey::of_read(command)?, started, wants_receipt)
            }
            _ => None,
        }
    }

    #[inline]
    fn samples_partition(&self, key: &[u8]) -> bool {
        is_sampled(key, self.context.config.history_sample_rate)
    }

    #[cold]
    fn observe_row(
        &self,
        table: &TableSchema,
        row: RowKey,
        started: Monotonic,
        wants_receipt: bool,
    ) -> Option<Box<Observation>> {
        if !has_plain_rows(table) {
            return None;
        }
        let is_sampled = self.samples_partition(&row.partition)
            && row.partition.len() + row.suffix.len() <= Sample::KEY_BYTES_MAX
            && self.limit.admit(started);
        (is_sampled || wants_receipt).then(|| {
            Box::new(Observation {
                table: table.id,
                version: version_of(table),
                row,
                written: None,
                started,
                wants_receipt,
                is_sampled,
            })
        })
    }

    /// Adds the record to the receipt of a successful request, and keeps the sample. Removes the receipt if it was
    /// collected only for the sample.
    #[cold]
    pub(crate) fn finish_observation(
        &self,
        observation: &Observation,
        reply: Option<&DataReply>,
        receipt: &mut Option<Box<Receipt>>,
    ) {
        if let Some(receipt) = receipt.as_deref_mut() {
            receipt.record = self.row_record(observation, reply, receipt);
            if observation.is_sampled && receipt.record.is_some() {
                let sample = Sample::new(&observation.row, receipt.operation());
                lock(&self.samples).add(observation.table, &sample);
            }
        }
        if !observation.wants_receipt {
            *receipt = None;
        }
    }

    fn row_record(
        &self,
        observation: &Observation,
        reply: Option<&DataReply>,
        receipt: &Receipt,
    ) -> Option<RowRecord> {
        let metadata = self.context.current_metadata();
        let table = metadata.table_by_id(observation.table)?;
        let (kind, cells, transient) = match reply {
            None => (Kind::Write, observation.written.clone()?, false),
            Some(reply) => {
                let is_synced = receipt
                    .replicas
                    .iter()
                    .all(|it| self.context.health.syncs_before_ack(it.replica.host_id));
                let cells = Cells::of_reply(reply, &observation.row.suffix)?;
                (
                    Kind::Read,
                    cells,
                    !is_synced || Cells::has_postdated_deletion(reply),
                )
            }
        };
        // A request that overlaps a change of its table may have run on either version. No read guarantee covers ANY.
        if version_of(table) != observation.version
            || receipt.level == ConsistencyLevel::Any
            || cells.count() > RowRecord::CELLS_MAX
        {
            return None;
        }
        let (jump, end_micros) = (self.measure_jump(), self.steady_micros(self.context.now()));
        Some(RowRecord {
            kind,
            row: observation.row.fingerprint(table.id, observation.version),
            clock: self.clock,
            start_micros: self.steady_micros(observation.started),
            end_micros,
            clock_error_micros: self
                .context
                .lag
                .clock_error()
                .map(|error| jump.saturating_add(error.as_micros() as u64)),
            purge_horizon_micros: self.purge_horizon_of(table),
            transient,
            cells,
        })
    }

    /// Returns the time before which a write to this table may have been deleted and purged, by the fastest clock.
    pub(crate) fn purge_horizon_of(&self, table: &TableSchema) -> i64 {
        let latest = self
            .steady_micros(self.context.now())
            .saturating_add_unsigned(self.measure_jump())
            .saturating_add_unsigned(self.context.clock.largest_skew().as_micros() as u64);
        purge_horizon(latest, table.options.gc_grace_secs())
    }

    /// See [`SampledHistory::page`].
    pub(crate) fn page(&self, tables: &[TableId], from: u64) -> HistoryPage {
        lock(&self.samples).page(tables, from)
    }
}
