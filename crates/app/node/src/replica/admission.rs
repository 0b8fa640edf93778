//! Whether what was planned for this node's rows may be done: not when something has changed that makes the plan void.

use super::LocalReplica;
use crate::World;
use quorate_cluster::Access;
use quorate_types::Epoch;
use quorate_types::TableId;
use quorate_types::TokenRange;

/// What a plan for this node's rows was admitted by: whatever has changed when it is carried out makes it void.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Admitted {
    table: TableId,
    epoch: Epoch,
    layout: Epoch,
    /// What this node knew then: as long as that is so, nothing has changed.
    known: Epoch,
}

impl<W: World> LocalReplica<W> {
    /// `None`: something has changed since the request was planned that makes its plan void.
    pub(crate) fn admit_planned(
        &self,
        access: Access,
        (table, epoch): (TableId, Epoch),
        range: impl FnOnce() -> TokenRange,
    ) -> Option<Admitted> {
        let metadata = self.peek();
        let is_void = metadata.is_void(self.me(), access, (table, epoch), range);
        (!is_void).then(|| Admitted {
            table,
            epoch,
            layout: metadata.layout.changed,
            known: metadata.epoch,
        })
    }

    /// Whether what was admitted still would be.
    pub(crate) fn is_still_valid(&self, admitted: Admitted) -> bool {
        let metadata = self.peek();
        let Admitted {
            table,
            epoch,
            layout,
            known,
        } = admitted;
        if metadata.epoch == known {
            return true;
        }
        // A node's own tables never move.
        let has_moved = metadata.layout.changed != layout && metadata.table_by_id(table).is_some();
        !has_moved && !metadata.is_outdated(table, epoch)
    }
}
