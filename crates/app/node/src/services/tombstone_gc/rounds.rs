//! Automatic tombstone GC: carries out the collections and full passes that `quorate_repair` schedules.

use super::TombstoneGc;
use crate::World;
use crate::context::state_files;
use quorate_cluster::{Level, TableSchema, system_tables};
use quorate_engine::prelude::*;
use quorate_engine::{DiskAdmission, EngineError, PurgePolicy};
use quorate_repair::{Collection, CollectionPlanner, GarbageMap, SweepRange, SweepSchedule};
use quorate_types::{Monotonic, TableId, TokenRange};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The first format level at which the [`SweepSchedule`] is stored.
const BLOB_LEVEL: Level = Level(5);
/// The number of steps of a full pass after which other tables have their turn.
const PASS_STEPS_MAX: usize = 16;

/// A table with the purge cutoffs that were persisted for this round.
struct Turn {
    table: Arc<TableSchema>,
    cutoffs: Vec<(TokenRange, u32)>,
    is_first: bool,
}

/// The state of the background job.
pub(super) struct GcRounds<W: World> {
    service: Arc<TombstoneGc<W>>,
    schedule: SweepSchedule,
    planner: CollectionPlanner,
}

impl<W: World> GcRounds<W> {
    pub(super) fn load(service: Arc<TombstoneGc<W>>) -> Self {
        let context = &service.context;
        let stored =
            state_files::SWEEPS.load(&context.world, |bytes| SweepSchedule::decode(&bytes));
        Self {
            schedule: stored
                .ok()
                .flatten()
                .unwrap_or_else(|| SweepSchedule::new(context.clock.expiry_time())),
            planner: CollectionPlanner::new(context.config.sweep_interval),
            service,
        }
    }

    pub(super) async fn run(mut self) {
        let context = self.service.context.clone();
        let interval = context.config.sweep_interval;
        let mut delay = self
            .schedule
            .first_delay(interval, context.clock.expiry_time());
        loop {
            self.persist().await;
            context.world.sleep(delay).await;
            let next_round = context.now().after(interval);
            self.round(next_round).await;
            delay = next_round.since(context.now()).max(interval / 10);
        }
    }

    async fn persist(&self) {
        let context = &self.service.context;
        if context.current_metadata().level < BLOB_LEVEL {
            return;
        }
        if let Err(failure) = context
            .world
            .persist_blob(state_files::SWEEPS.name, self.schedule.encode().into())
            .await
        {
            tracing::warn!(%failure, "failed to store the schedule of tombstone GC; a restart may repeat some of its work");
        }
    }

    /// Gives every table one turn, and those with work further turns until the next round is due.
    async fn round(&mut self, next_round: Monotonic) {
        let context = self.service.context.clone();
        let mut turns: VecDeque<Turn> = [
            context.cluster.tables("", ""),
            system_tables(&context.current_metadata()),
        ]
        .concat()
        .into_iter()
        .map(|table| Turn {
            cutoffs: self.service.sweepable(&table),
            table,
            is_first: true,
        })
        .collect();
        // This comes after reading the clock for the purge times, so that no jump can fall in between.
        let Some(now) = context.clock.purge_time() else {
            return;
        };
        let mut ranges = Vec::new();
        for turn in &turns {
            ranges.extend(turn.cutoffs.iter().map(|(range, _)| (&turn.table, *range)));
        }
        if let Err(failure) = self.service.persist_cutoffs(ranges).await {
            tracing::error!(%failure, "skipping tombstone GC: failed to store the repair times that it depends on");
            return;
        }
        let tables: BTreeSet<TableId> = turns.iter().map(|turn| turn.table.id).collect();
        self.schedule
            .begin_round(now, |table| tables.contains(&table));
        self.planner.retain(|table| tables.contains(&table));
        while let Some(turn) = turns.pop_front() {
            if context.clock.purge_time().is_none() || !turn.is_first && context.now() >= next_round
            {
                return;
            }
            match self.take_turn(&turn).await {
                Ok(true) => turns.push_back(Turn {
                    is_first: false,
                    ..turn
                }),
                Ok(false)
                | Err(
                    EngineError::Cancelled | EngineError::Closed | EngineError::UnknownTable(_),
                ) => {}
                Err(failure) => {
                    tracing::error!(table = turn.table.full_name(), %failure, "tombstone GC failed; will retry");
                }
            }
        }
    }

    /// Runs at most one collection and [`PASS_STEPS_MAX`] steps of the full pass. Returns whether more may be due.
    async fn take_turn(&mut self, turn: &Turn) -> Result<bool, EngineError> {
        let context = self.service.context.clone();
        let table = &turn.table;
        let ranges = self.ranges_of(turn);
        if ranges.is_empty() {
            return Ok(false);
        }
        let engine = context.engine();
        let files = engine.garbage(table.id).await?;
        let now = context.clock.expiry_time();
        let map = GarbageMap::new(&files, &ranges, now);
        let begin_task = || {
            context
                .tasks
                .begin("tombstone_gc", Some(table), context.clock.unix_millis())
        };

        let is_disk_full = engine.disk_admission() < DiskAdmission::Everything;
        let collection = self
            .planner
            .choose(table.id, &map, is_disk_full, context.now());
        if let Some(collection) = collection {
            let _task = begin_task();
            let collected = self.collect(table, &map, collection).await;
            self.planner.finish(
                table.id,
                collection,
                *collected.as_ref().unwrap_or(&0),
                context.now(),
            );
            skip_unreadable(table, collected)?;
        }
        if turn.is_first {
            let tokens = self
                .schedule
                .due_partitions(|| engine.large_partitions(table.id));
            for token in tokens {
                let _task = begin_task();
                skip_unreadable(
                    table,
                    self.sweep(table, &map, TokenRange::only(token)).await,
                )?;
            }
        }
        for _ in 0..PASS_STEPS_MAX {
            let period = context.config.full_sweep_interval;
            let Some(step) = self.schedule.due_step(table.id, &map, period, now) else {
                return Ok(collection.is_some());
            };
            let _task = begin_task();
            if !files.is_empty() {
                skip_unreadable(table, self.sweep(table, &map, step.tokens).await)?;
            }
            skip_unreadable(table, engine.verify(table.id, step.tokens).await)?;
            self.schedule.finish_step(table.id, step);
        }
        self.persist().await;
        Ok(true)
    }

    /// Returns the ranges of a turn that may still be swept.
    fn ranges_of(&self, turn: &Turn) -> Vec<SweepRange> {
        let service = &self.service;
        if service.is_paused_by_backup(&turn.table) {
            return Vec::new();
        }
        turn.cutoffs
            .iter()
            .map(|&(tokens, purge_before_secs)| SweepRange {
                tokens,
                purge_before_secs,
                paxos_before_secs: service
                    .replica
                    .watermarks
                    .paxos_purge_before(turn.table.id, tokens)
                    .min(purge_before_secs),
            })
            .collect()
    }

    /// Runs a collection, and returns the bytes purged.
    async fn collect(
        &self,
        table: &Arc<TableSchema>,
        map: &GarbageMap,
        collection: Collection,
    ) -> Result<u64, EngineError> {
        let bytes_purged = self.sweep(table, map, collection.tokens).await?;
        if collection.needs_compaction(bytes_purged) {
            self.service
                .context
                .engine()
                .reclaim(table.id, collection.tokens)
                .await?;
        }
        Ok(bytes_purged)
    }

    /// Sweeps the local parts of `tokens`, and returns the bytes purged. Fails as cancelled if a backup or a movement
    /// revokes a cutoff.
    async fn sweep(
        &self,
        table: &Arc<TableSchema>,
        map: &GarbageMap,
        tokens: TokenRange,
    ) -> Result<u64, EngineError> {
        let engine = self.service.context.engine();
        let mut bytes_purged = 0;
        let mut unreadable = None;
        for range in map.ranges_in(tokens) {
            let policy = PurgePolicy {
                is_background: true,
                ..self
                    .service
                    .policy(table, range.tokens, range.purge_before_secs)
            };
            let is_still_valid = Arc::clone(&policy.is_still_valid);
            match engine.sweep(table.id, range.tokens, policy).await {
                Ok(report) if is_still_valid() => bytes_purged += report.bytes_purged,
                Ok(_) => return Err(EngineError::Cancelled),
                Err(failure) if ends_turn(&failure) => return Err(failure),
                Err(failure) => unreadable = Some(failure),
            }
        }
        unreadable.map_or(Ok(bytes_purged), Err)
    }
}

/// Returns whether a failure applies to the whole table. Its work then stays due for the next round.
const fn ends_turn(failure: &EngineError) -> bool {
    matches!(
        failure,
        EngineError::Cancelled
            | EngineError::Closed
            | EngineError::DiskFull(_)
            | EngineError::Poisoned(_)
            | EngineError::UnknownTable(_)
    )
}

/// Only logs the failure of one span, because a corrupt file would otherwise block all later ones.
fn skip_unreadable<T>(
    table: &TableSchema,
    result: Result<T, EngineError>,
) -> Result<(), EngineError> {
    match result {
        Err(failure) if !ends_turn(&failure) => {
            tracing::error!(table = table.full_name(), %failure, "tombstone GC is skipping a part of the table");
            Ok(())
        }
        result => result.map(drop),
    }
}
