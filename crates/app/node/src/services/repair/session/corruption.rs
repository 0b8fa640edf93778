//! Anti-entropy repair of a range in which a replica has corrupt blocks.

use super::RepairSession;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use quorate_repair::Bisection;
use quorate_types::{HostId, TokenRange};
use std::collections::VecDeque;

impl<W: World> RepairSession<'_, W> {
    /// Like [`RepairSession::repair`], but leaves a replica out where it cannot read its file, if `may_skip` allows
    /// that. Waiting would not bring those rows back, and the replica may need this repair before it can rebuild.
    pub(crate) async fn repair_around_corruption(
        &self,
        left: &mut Option<TokenRange>,
        may_skip: impl Fn(HostId) -> bool,
    ) -> Result<(), PeerFailure> {
        let mut corrupt = self.hosts.clone();
        corrupt.retain(|host| {
            may_skip(*host) && self.comparer.context.fencing.is_corrupt(*host, self.table)
        });
        let Some(range) = left.filter(|_| !corrupt.is_empty()) else {
            return self.repair(left, None).await.map(drop);
        };
        for part in self.repair_readable_parts(range).await? {
            // With several corrupt replicas, each is needed where another one is unreadable.
            let mut outcome = self.repair(&mut Some(part), None).await;
            for skipped in &corrupt {
                if outcome.as_ref().is_err_and(PeerFailure::is_corruption) {
                    outcome = self.without(*skipped).repair(&mut Some(part), None).await;
                }
            }
            let fence = &self.comparer.context.fence;
            if outcome.as_ref().is_err_and(PeerFailure::is_corruption)
                && fence.covers(self.table)
                && fence.accepts_loss_in(self.table)
            {
                let mut hosts = self.hosts.clone();
                hosts.retain(|host| !corrupt.contains(host));
                let intact = Self {
                    hosts,
                    read_only: self.read_only.clone(),
                    ..*self
                };
                outcome = intact.repair(&mut Some(part), None).await;
            }
            outcome?;
        }
        *left = None;
        Ok(())
    }

    /// Repairs ever smaller parts of a range, and returns those that may contain a corrupt block.
    pub(crate) async fn repair_readable_parts(
        &self,
        range: TokenRange,
    ) -> Result<VecDeque<TokenRange>, PeerFailure> {
        let mut bisection = Bisection::new(range);
        while let Some(part) = bisection.next_part() {
            let mut left = Some(part);
            match self.repair(&mut left, None).await {
                Ok(_) => {}
                Err(failure) if failure.is_corruption() => {
                    if let Some(left) = left {
                        bisection.on_corruption(left);
                    }
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(bisection.into_suspects())
    }

    pub(super) fn without(&self, skipped: HostId) -> Self {
        Self {
            hosts: self
                .hosts
                .iter()
                .copied()
                .filter(|host| *host != skipped)
                .collect(),
            read_only: self.read_only.clone(),
            ..*self
        }
    }
}
