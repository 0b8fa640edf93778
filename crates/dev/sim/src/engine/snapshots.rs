//! The simulated engine's exports, imports and bulk ingestion, with their injected bugs. An export takes no
//! virtual time. Imports and ingestion wait in the queue of the commit log, which orders them with truncations.

use super::SimEngine;
use super::write_queues::{Effect, QueueKind};
use crate::bugs::InjectedBug;
use crate::disk::Disk;
use quorate_data::PartitionData;
use quorate_engine::prelude::*;
use quorate_engine::{EngineError, Ingestion, PurgePolicy, SnapshotRequest};
use quorate_types::sync::lock;
use quorate_types::{Epoch, NowInSeconds, TableId, TokenRange};
use std::sync::{Arc, Mutex};

/// Makes the exports on a disk match `requests`.
pub(super) fn export(
    disk: &mut Disk,
    mut requests: Vec<SnapshotRequest>,
    injected: Option<InjectedBug>,
) {
    if injected == Some(InjectedBug::ExportAfterTruncation) {
        for request in requests.iter_mut().filter(|request| request.is_automatic) {
            for (_, truncated) in &mut request.tables {
                *truncated = request.epoch;
            }
        }
    }
    disk.set_snapshots(&requests);
}

impl SimEngine {
    pub(super) async fn import(
        &self,
        snapshot: Epoch,
        source: TableId,
        target: (TableId, Epoch),
    ) -> Result<bool, EngineError> {
        let found = Arc::new(Mutex::new(false));
        let effect = Effect::Import {
            snapshot,
            source,
            target,
            found: found.clone(),
        };
        self.submit(QueueKind::Log, effect).await?;
        if self.0.injected == Some(InjectedBug::SkipRestoreRepair) {
            lock(&self.0.state).hidden_from_repair.insert(target.0);
        }
        if self.0.injected == Some(InjectedBug::PurgeInStaging) {
            let policy = PurgePolicy {
                now: NowInSeconds(0),
                purge_before_secs: u32::MAX,
                paxos_before_secs: 0,
                is_background: false,
                precedes_compaction: false,
                is_still_valid: Arc::new(|| true),
            };
            self.sweep(target.0, TokenRange::FULL, policy).await?;
        }
        Ok(*lock(&found))
    }
}

/// The engine, the target and the partitions of a bulk ingestion.
pub(super) struct SimIngestion<'a>(
    pub(super) &'a SimEngine,
    pub(super) (TableId, Epoch),
    pub(super) Vec<PartitionData>,
);

impl Ingestion for SimIngestion<'_> {
    async fn add(&mut self, partitions: Vec<PartitionData>) -> Result<(), EngineError> {
        self.2.extend(partitions);
        Ok(())
    }

    async fn finish(self) -> Result<(), EngineError> {
        if self.2.is_empty() {
            return Ok(());
        }
        self.0
            .submit(QueueKind::Log, Effect::Ingest(self.1, self.2))
            .await
    }
}
