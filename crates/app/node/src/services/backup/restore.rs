//! This node's share of a restore. `quorate_cluster` defines the steps and publishes the tables.
//!
//! # Invariants
//!
//! * **RS1** A node records a step as finished before it reports it, and never repeats it. A second import would undo
//!   the repairs of the next step, or even replace a published table.
//! * **RS2** A node that has reported work of which it has no record starts the restore over.
//! * **RS3** A node that the restore has left out changes no staging table after it has learned of the publication. The
//!   table then has indexes, and writes that the node has acknowledged.

mod absence;
mod checkpoint;
mod from_backup;
mod from_log;
mod from_snapshot;

pub(super) use absence::StallWatch;
pub(crate) use checkpoint::invalidate_restore_checkpoint;

use super::{BackupError, Worker};
use crate::World;
use checkpoint::Checkpoint;
use quorate_cluster::{
    BackupChange, BackupSource, Metadata, RestorePlan, RestoreReport, RestoreSource, RestoreState,
    RestoreStep,
};
use quorate_engine::EngineError;
use std::collections::BTreeMap;

/// One step of a restore on this node.
struct Step<'a, W: World> {
    worker: &'a Worker<W>,
    metadata: &'a Metadata,
    state: &'a RestoreState,
    checkpoint: Checkpoint,
}

impl<W: World> Worker<W> {
    /// Performs and reports the current step, unless this node has already done so.
    pub(super) async fn restore(
        &self,
        metadata: &Metadata,
        plan: &RestorePlan,
        state: &RestoreState,
    ) -> Result<(), BackupError> {
        let (world, me) = (&self.context().world, self.context().me());
        if metadata.movement.is_some()
            || !metadata
                .topology()
                .restoring_nodes(plan, &state.tables)
                .contains(&me)
            || metadata.catch_up.left_out.contains(&me)
        {
            return Ok(());
        }
        // A node that restarts while the others still load a backup resumes its work, and need not be left out.
        let is_due =
            matches!(plan.source, RestoreSource::Snapshot { .. }) || !state.waits_for.contains(&me);
        if is_due
            && Box::pin(absence::leave_out_failed(
                self,
                metadata,
                &plan.source,
                state,
            ))
            .await?
        {
            return Ok(());
        }
        let _guard = self.service.restore_lock.lock().await;
        let (attempt, checkpoint) = (state.attempt, Checkpoint::load(world, state.attempt));
        let (steps_before, has_reported) = (state.step as u8, !state.waits_for.contains(&me));
        if checkpoint.steps_done < steps_before + u8::from(has_reported) {
            // RS2
            return self
                .service
                .log
                .commit(BackupChange::RestartRestore { attempt })
                .await
                .map(drop);
        }
        if has_reported {
            return Ok(());
        }
        let mut step = Step {
            worker: self,
            metadata,
            state,
            checkpoint,
        };
        if step.checkpoint.steps_done == steps_before {
            step.perform(&plan.source).await?;
            (step.checkpoint.steps_done, step.checkpoint.items_done) = (steps_before + 1, 0);
            step.checkpoint.persist(world).await?; // RS1
        }
        debug_assert!(
            step.checkpoint.steps_done > steps_before,
            "RS1: {:?} is reported before it is finished",
            state.step
        );
        let report = RestoreReport {
            attempt,
            step: state.step,
            host: me,
            missing: step.checkpoint.missing,
            expired_cells: step.checkpoint.expired_cells,
            now_secs: self.service.log.now_secs(),
        };
        self.service
            .log
            .commit(BackupChange::ReportRestore { report })
            .await
            .map(drop)
    }
}

impl<W: World> Step<'_, W> {
    /// Changes a staging table, unless the attempt has ended (**RS3**). `change` must not begin before it is polled.
    async fn while_staging(
        &self,
        change: impl Future<Output = Result<(), EngineError>>,
    ) -> Result<(), BackupError> {
        let service = &self.worker.service;
        let _staging = service.metadata_service.log().staging.read().await;
        if service.context.current_metadata().backups.restore_attempt() != Some(self.state.attempt)
        {
            return Err(BackupError::Interrupted);
        }
        Ok(change.await?)
    }

    /// Loads each backup as a restore of only its tables.
    async fn load_backups(
        &mut self,
        repository: &str,
        sources: &[BackupSource],
    ) -> Result<(), BackupError> {
        for source in sources.iter().skip(self.checkpoint.sources_done) {
            let mut state = self.state.clone();
            state
                .tables
                .retain(|table| source.tables.contains_key(&table.source));
            let mut step = Step {
                worker: self.worker,
                metadata: self.metadata,
                state: &state,
                checkpoint: self.checkpoint.clone(),
            };
            step.load_backup(
                repository,
                &source.backup,
                source.ttl_shift_secs,
                source.replay.as_ref(),
                &source.tables,
            )
            .await?;
            self.checkpoint = step.checkpoint;
            self.checkpoint.sources_done += 1;
            self.checkpoint.items_done = 0;
        }
        Ok(())
    }

    async fn perform(&mut self, source: &RestoreSource) -> Result<(), BackupError> {
        debug_assert_eq!(
            self.checkpoint.steps_done, self.state.step as u8,
            "RS1, RS2: a step is repeated, or follows one of which there is no record"
        );
        match (source, self.state.step) {
            (
                RestoreSource::Backup {
                    repository,
                    backup,
                    ttl_shift_secs,
                    replay,
                },
                _,
            ) => {
                self.load_backup(
                    repository,
                    backup,
                    *ttl_shift_secs,
                    replay.as_ref(),
                    &BTreeMap::new(),
                )
                .await
            }
            (
                RestoreSource::Backups {
                    repository,
                    sources,
                },
                _,
            ) => Box::pin(self.load_backups(repository, sources)).await,
            (
                RestoreSource::Snapshot {
                    epoch,
                    allows_partial,
                },
                RestoreStep::Loading,
            ) => self.import_snapshot(*epoch, *allows_partial).await,
            (RestoreSource::Snapshot { epoch, .. }, RestoreStep::Repairing) => {
                self.repair_from_former_replicas(*epoch).await
            }
            (RestoreSource::Snapshot { epoch, .. }, RestoreStep::Cleaning) => {
                self.delete_former_ranges(*epoch).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::backup::progress::Progress;
    use crate::testing::with_nodes;
    use quorate_types::Epoch;
    use std::sync::Arc;

    #[test]
    fn staging_table_is_not_changed_after_its_attempt_has_ended() {
        with_nodes(1, async |cluster| {
            let (node, id) = (cluster.node(1), Epoch(1));
            let worker = Worker {
                service: node.backups().clone(),
                id,
                progress: Arc::new(Progress::new(id, node.now())),
                stalls: Arc::default(),
            };
            let (metadata, state) = (node.current_metadata(), RestoreState::default());
            let step = Step {
                worker: &worker,
                metadata: &metadata,
                state: &state,
                checkpoint: Checkpoint::default(),
            };
            let mut is_changed = false;
            let change = async {
                is_changed = true;
                Ok(())
            };
            let result = step.while_staging(change).await;
            assert!(matches!(result, Err(BackupError::Interrupted)));
            assert!(!is_changed, "RS3");
        });
    }
}
