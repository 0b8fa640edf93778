//! Checks that no metadata change has invalidated the plan of a request to this replica.

use super::{LocalReplica, markers};
use crate::World;
use quorate_cluster::Access;
use quorate_types::{Epoch, ProtocolBug, TableId, TokenRange};

/// The metadata under which a plan was admitted. It is checked again after the request has been executed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AdmittedPlan {
    access: Access,
    table: TableId,
    epoch: Epoch,
    pub(super) layout: Epoch,
    /// This node's epoch at admission. While it is unchanged, the plan is still valid.
    pub(super) known: Epoch,
}

impl<W: World> LocalReplica<W> {
    /// Admits a request. Returns `None` if a metadata change has invalidated its plan.
    pub(crate) fn admit_planned(
        &self,
        access: Access,
        (table, epoch): (TableId, Epoch),
        range: impl FnOnce() -> TokenRange,
    ) -> Option<AdmittedPlan> {
        self.context.cluster.with_metadata(|metadata| {
            let is_plan_stale =
                metadata.is_plan_stale(self.context.me(), access, (table, epoch), range);
            (!is_plan_stale).then_some(AdmittedPlan {
                access,
                table,
                epoch,
                layout: metadata.layout.changed,
                known: metadata.epoch,
            })
        })
    }

    /// Returns whether an admitted request would still be admitted.
    pub(crate) fn is_still_valid(&self, admitted: AdmittedPlan) -> bool {
        let metadata = self.context.peek();
        let AdmittedPlan {
            access,
            table,
            epoch,
            layout,
            known,
        } = admitted;
        if metadata.epoch == known {
            return true;
        }
        // Node-local tables never move.
        let has_moved = metadata.layout.changed != layout && metadata.table_by_id(table).is_some();
        let is_drained = markers::may_miss_drain(&metadata, table, epoch);
        // An empty outbox may have been confirmed before this write was queued.
        let may_be_discarded = access == Access::Write
            && metadata.may_discard_changes(table, epoch)
            && !ProtocolBug::QueueAfterDrain.is_injected();
        !has_moved && !is_drained && !may_be_discarded && !metadata.is_outdated(table, epoch)
    }
}
