//! `quorate admin verify`: shows whether every acknowledged write has reached all its replicas.
//!
//! A verification collects the sampled history of all nodes and checks it (`history.rs`), waits for the delivery
//! watermarks and looks for gaps (`delivery.rs`), and reads the sampled writes back from every replica (`audit.rs`).
//! `losses.rs` adds the losses and forks that the nodes have detected, and `peers.rs` sends and answers its messages.

mod audit;
mod delivery;
mod history;
mod loss_sharing;
mod losses;
mod peers;

pub(crate) use loss_sharing::share_losses;
pub(crate) use peers::answer;

use crate::World;
use crate::context::NodeContext;
use crate::context::history::History;
use crate::replica::LocalReplica;
use crate::services::repair::RepairService;
use crate::services::repair::session::RepairTrigger;
use quorate_cluster::{Level, Metadata, TableSchema};
use quorate_types::{Deadline, HostId, RequestError, TableId, TokenRange};
use quorate_verify::{RangeStatus, Report, Sample};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Verifies tables across the cluster. It keeps no state between commands.
#[derive(Clone)]
pub struct Verifier<W: World> {
    context: Arc<NodeContext<W>>,
    history: Arc<History<W>>,
    replica: Arc<LocalReplica<W>>,
    repairs: Arc<RepairService<W>>,
}

/// The options of a verification.
#[derive(Debug, Clone, Copy)]
pub struct VerifyOptions {
    /// Whether to repair the ranges that only a repair can verify.
    pub repair: bool,
    /// Whether to delete the records of past data losses.
    pub accept_loss: bool,
    /// How long to wait for the delivery of pending writes and hints.
    pub wait: Duration,
}

/// The result of a verification.
#[derive(Debug, Clone, Default)]
pub struct Verification {
    /// The verdicts on the ranges.
    pub tables: Vec<TableVerification>,
    /// The sampled history of the nodes that answered.
    pub samples: Vec<(TableId, Sample)>,
    /// The result of checking that history. Its IDs are indexes into `samples`.
    pub history: Report,
    /// The number of sampled partitions whose writes were looked up on all replicas.
    pub partitions_read: u64,
    /// The number of acknowledged writes that no replica has.
    pub lost_writes: u64,
    /// Some of those writes, as indexes into `samples`.
    pub lost_examples: Vec<usize>,
}

/// The verdicts on the ranges of one table.
#[derive(Debug, Clone)]
pub struct TableVerification {
    /// The table.
    pub table: Arc<TableSchema>,
    /// The ranges of the whole ring, in order.
    pub ranges: Vec<(TokenRange, RangeStatus)>,
    /// Whether a replica has lost data, so that the verdicts do not hold for writes below a quorum.
    pub has_replica_loss: bool,
}

impl<W: World> Verifier<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        history: &Arc<History<W>>,
        replica: &Arc<LocalReplica<W>>,
        repairs: &Arc<RepairService<W>>,
    ) -> Self {
        Self {
            context: context.clone(),
            history: history.clone(),
            replica: replica.clone(),
            repairs: repairs.clone(),
        }
    }

    /// Verifies the writes to these tables that were acknowledged before the call.
    ///
    /// # Errors
    /// The cluster's format level is too low.
    pub async fn verify(
        &self,
        tables: &[Arc<TableSchema>],
        options: VerifyOptions,
    ) -> Result<Verification, RequestError> {
        if self.context.peek().level < Level::CONSISTENCY {
            return Err(RequestError::Invalid(
                "verification needs format level 4: upgrade every node, then run `quorate admin finalize`".to_owned(),
            ));
        }
        // The history comes first, so that the watermarks cover every write in it.
        let samples = self
            .collect_history(tables, history::COLLECTED_BYTES_MAX)
            .await;
        let mut result = Verification {
            history: history::check(&samples),
            samples,
            ..Verification::default()
        };
        self.survey(tables, options.wait, &mut result).await;
        let repaired = if options.repair {
            self.repair(&result.tables).await
        } else {
            BTreeSet::new()
        };
        if !repaired.is_empty() {
            self.survey(tables, options.wait, &mut result).await;
        }
        for TableVerification { table, ranges, .. } in &mut result.tables {
            for (range, status) in ranges {
                if status.is_verified() && repaired.contains(&(table.id, *range)) {
                    *status = RangeStatus::Repaired;
                }
            }
        }
        self.check_losses(&mut result.tables, options.accept_loss)
            .await;
        Ok(result)
    }

    /// Replaces the verdicts on the ranges and on the sampled writes.
    async fn survey(&self, tables: &[Arc<TableSchema>], wait: Duration, result: &mut Verification) {
        let metadata = self.context.current_metadata();
        let now = self.context.now();
        let undelivered = self
            .wait_for_delivery(&metadata, now, Deadline(now.after(wait)))
            .await;
        result.tables = self.judge_ranges(&metadata, tables, undelivered).await;
        self.audit(&metadata, result).await;
    }

    /// Repairs the ranges that need it, and returns them. The next survey shows whether the repairs succeeded.
    async fn repair(&self, tables: &[TableVerification]) -> BTreeSet<(TableId, TokenRange)> {
        let mut attempted = BTreeSet::new();
        for TableVerification { table, ranges, .. } in tables {
            for &(range, status) in ranges {
                if status.needs_repair() {
                    self.repairs
                        .repair_range(table, range, RepairTrigger::Requested)
                        .await;
                    attempted.insert((table.id, range));
                }
            }
        }
        attempted
    }
}

#[cfg(test)]
mod tests;

/// Returns the nodes that can coordinate or hold writes.
fn members(metadata: &Metadata) -> Vec<HostId> {
    metadata.present_nodes().map(|node| node.host_id).collect()
}
