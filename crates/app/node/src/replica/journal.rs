//! Answers and sends requests about change journals, and stores this node's repair checkpoints.
//!
//! # Invariants
//!
//! * **SC2** The cursor of a snapshot's copy is a cursor of the live table that precedes the export. The journal
//!   therefore lists every write that the copy lacks.

use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::context::{NodeContext, state_files};
use quorate_cluster::{Level, Metadata, SnapshotCopy};
use quorate_engine::EngineError;
use quorate_engine::journal::Cursor;
use quorate_engine::prelude::*;
use quorate_internode::{JournalQuery, JournalReply, PeerReply, PeerRequest};
use quorate_repair::{Checkpoint, Checkpoints, JournalState, PAGE_TIMEOUT};
use quorate_types::sync::lock;
use quorate_types::{Deadline, Epoch, HostId, TableId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The access to the change journals of this node and its peers.
pub(crate) struct Journals<W: World> {
    context: Arc<NodeContext<W>>,
    checkpoints: Mutex<Checkpoints>,
    /// The fence's count of losses when the journals were last ended.
    losses: AtomicU64,
    /// The cursors of the copies of each running backup (**SC2**).
    export_cursors: Mutex<BTreeMap<Epoch, BTreeMap<TableId, Cursor>>>,
}

impl<W: World> Journals<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        let stored = state_files::REPAIR_CHECKPOINTS
            .load(&context.world, |bytes| Checkpoints::decode(&bytes));
        Self {
            context: context.clone(),
            checkpoints: Mutex::new(stored.ok().flatten().unwrap_or_default()),
            losses: AtomicU64::new(0),
            export_cursors: Mutex::default(),
        }
    }

    /// Asks a node, which may be this one. The reply is empty below format level 5.
    pub(crate) async fn ask(
        &self,
        host: HostId,
        epoch: Epoch,
        query: JournalQuery,
    ) -> Result<JournalReply, PeerFailure> {
        let context = &self.context;
        if context.current_metadata().level < Level::JOURNALS {
            return Ok(JournalReply::default());
        }
        if host == context.me() {
            return self.answer(epoch, query).await;
        }
        let deadline = Deadline(context.now().after(PAGE_TIMEOUT));
        match context
            .calls
            .ask_peer(host, PeerRequest::Journal(epoch, Box::new(query)), deadline)
            .await
        {
            Ok(PeerReply::Journal(reply)) => Ok(*reply),
            Ok(_) => Err(PeerFailure::corrupt(
                "the replica did not answer from its change journal",
            )),
            Err(failure) => Err(context.calls.name_peer_in(host, failure)),
        }
    }

    /// Answers a request whose epoch this node has reached.
    pub(crate) async fn answer(
        &self,
        epoch: Epoch,
        query: JournalQuery,
    ) -> Result<JournalReply, PeerFailure> {
        self.end_after_loss().await?;
        let mut reply = JournalReply::default();
        match query {
            JournalQuery::States(tables) if tables.iter().any(|table| self.is_copy(*table)) => {
                reply.states = self.states_of_copies(&tables);
            }
            JournalQuery::States(tables) => reply.states = self.states(epoch, tables).await?,
            JournalQuery::Checkpoints(table, range) => {
                reply.checkpoints = lock(&self.checkpoints).covering(table, range);
            }
            JournalQuery::Changes(table, range, since) => {
                let changes = self.context.engine().changes(table, range, since).await?;
                reply.changes = changes.filter(|_| !self.context.fence.covers(table));
            }
            JournalQuery::Record(checkpoints) => {
                for checkpoint in checkpoints {
                    self.record(checkpoint);
                }
            }
        }
        Ok(reply)
    }

    async fn states(
        &self,
        epoch: Epoch,
        mut tables: Vec<TableId>,
    ) -> Result<BTreeMap<TableId, JournalState>, EngineError> {
        let context = &self.context;
        let corrupt = context.engine().corrupt_tables();
        tables.retain(|table| !corrupt.contains(table) && !context.fence.covers(*table));
        tables.retain(|table| !context.cluster.is_behind(context.me(), *table));
        // Take the lag first, so that the cursor follows every write that the lag accounts for.
        let mut lags = BTreeMap::new();
        for table in &tables {
            lags.insert(*table, context.lag.lag_as_placed(*table, epoch));
        }
        let cursors = context.engine().journal_cursors(tables).await?;
        let states = cursors.into_iter().map(|(table, cursor)| {
            let lag = lags.get(&table).copied().flatten();
            (table, JournalState { lag, cursor })
        });
        Ok(states.collect())
    }

    fn is_copy(&self, table: TableId) -> bool {
        SnapshotCopy::may_have_id(table)
            && !self
                .context
                .cluster
                .with_metadata(|metadata| metadata.backups.stores_table(&metadata.keyspaces, table))
    }

    fn states_of_copies(&self, copies: &[TableId]) -> BTreeMap<TableId, JournalState> {
        let jobs = lock(&self.export_cursors);
        let states = copies.iter().filter_map(|copy| {
            let cursor = *jobs.values().find_map(|cursors| cursors.get(copy))?;
            Some((*copy, JournalState { lag: None, cursor }))
        });
        states.collect()
    }

    /// Takes the cursors for the backups whose snapshots are about to be exported, and frees those of finished ones.
    pub(super) async fn take_export_cursors(&self, metadata: &Metadata) {
        if metadata.level < Level::SNAPSHOT_CURSORS {
            return;
        }
        let mut jobs: Vec<Epoch> = metadata.backups.jobs_with_snapshots().collect();
        {
            let mut known = lock(&self.export_cursors);
            known.retain(|job, _| jobs.contains(job));
            // SC2: after an earlier call, the export may have begun.
            jobs.retain(|job| !known.contains_key(job));
            known.extend(jobs.iter().map(|job| (*job, BTreeMap::new())));
        }
        for job in jobs {
            match self.cursors_before_export(metadata, job).await {
                Ok(cursors) => {
                    lock(&self.export_cursors).insert(job, cursors);
                }
                Err(error) => {
                    tracing::warn!(job = job.0, %error, "failed to take the cursors of a backup's snapshot; the next backup may read all rows");
                }
            }
        }
    }

    async fn cursors_before_export(
        &self,
        metadata: &Metadata,
        job: Epoch,
    ) -> Result<BTreeMap<TableId, Cursor>, EngineError> {
        let engine = self.context.engine();
        // SC2: an earlier process, or the opening of the engine, may have made the export.
        let stored = engine.stored_snapshots();
        if stored.iter().any(|snapshot| snapshot.epoch == job) {
            return Ok(BTreeMap::new());
        }
        let copies: BTreeMap<TableId, TableId> = metadata
            .backups
            .snapshot_copies(job)
            .into_iter()
            .map(|copy| (copy.source, copy.id))
            .collect();
        let sources: Vec<TableId> = copies.keys().copied().collect();
        self.end_after_loss().await?;
        let cursors = engine.journal_cursors(sources).await?;
        Ok(cursors
            .into_iter()
            .filter_map(|(source, cursor)| Some((*copies.get(&source)?, cursor)))
            .collect())
    }

    /// Ends the journals if this node was fenced for lost writes, which the engine cannot always detect.
    pub(crate) async fn end_after_loss(&self) -> Result<(), EngineError> {
        let losses = self.context.fence.losses();
        if losses > self.losses.load(Ordering::Acquire) {
            self.context.engine().end_journals().await?;
            self.losses.fetch_max(losses, Ordering::AcqRel);
        }
        Ok(())
    }

    pub(crate) fn record(&self, checkpoint: Checkpoint) {
        lock(&self.checkpoints).record(checkpoint);
    }

    /// Stores the checkpoints if they have changed, and returns the number of bytes written.
    pub(crate) async fn persist(&self) -> usize {
        let metadata = self.context.current_metadata();
        let encoded = lock(&self.checkpoints)
            .encode_if_changed(|table| metadata.table_by_id(table).is_some());
        let Some(encoded) = encoded else { return 0 };
        let bytes = encoded.len();
        if let Err(error) = self
            .context
            .world
            .persist_blob(state_files::REPAIR_CHECKPOINTS.name, encoded.into())
            .await
        {
            tracing::warn!(%error, "failed to store the repair checkpoints; after a restart, repair may read more rows");
        }
        bytes
    }
}
