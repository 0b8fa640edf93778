//! Makes it safe to discard the damaged ranges of a table while other replicas of it are corrupt or fenced too (**RC3**).
//!
//! A quorum write may then have its only readable copy here, so all replicas are first brought in sync wherever they
//! can read. Where one of them cannot, the others still hold every quorum write. Where this node and another both cannot,
//! a third must be known from its replica lag to lack nothing, or the operator must accept the loss.

use super::error::RecoveryError;
use super::sources::Sources;
use super::{Recovery, watermark};
use crate::World;
use crate::replica::storage_error::StorageError;
use crate::services::repair::session::RepairSession;
use quorate_data::ReadTarget;
use quorate_repair::{Bisection, first_part, remainder};
use quorate_types::{HostId, TableId, TokenRange};

/// Peers report a table's lag only in the barriers that follow a request for it.
const LAG_CHECKS: u32 = 12;

impl<W: World> Recovery<W> {
    /// Returns whether every range of a table has its other replicas ready to take this node's rows.
    pub(super) fn can_hand_over(&self, table: TableId) -> bool {
        let context = &self.service.context;
        let metadata = context.current_metadata();
        metadata.table_by_id(table).is_some_and(|schema| {
            metadata.ranges_of(schema).iter().all(|(_, set)| {
                !set.contains(context.me())
                    || Sources::of(context, table, set).recipients().is_some()
            })
        })
    }

    /// Succeeds once the other replicas can restore the damaged ranges of a table, which must be fenced.
    pub(super) async fn prepare_discard(
        &self,
        table: TableId,
        damaged: &[TokenRange],
    ) -> Result<(), RecoveryError> {
        if self.can_rebuild(table) {
            self.check_sources(table, damaged).await
        } else {
            self.hand_over(table, damaged).await
        }
    }

    /// Gives the other replicas the readable rows of the damaged ranges, and checks that they have the rest.
    pub(super) async fn hand_over(
        &self,
        table: TableId,
        damaged: &[TokenRange],
    ) -> Result<(), RecoveryError> {
        if !self.can_hand_over(table) {
            return Err(RecoveryError::NoRecipients);
        }
        for range in damaged {
            self.hand_over_range(table, *range).await?;
        }
        Ok(())
    }

    async fn hand_over_range(
        &self,
        table: TableId,
        damaged: TokenRange,
    ) -> Result<(), RecoveryError> {
        let service = &self.service;
        let mut left = Some(damaged);
        while let Some(rest) = left {
            let metadata = service.context.current_metadata();
            let Some((mut range, set)) = first_part(&metadata, table, rest) else {
                break;
            };
            if set.contains(service.context.me()) {
                let others = Sources::of(&service.context, table, &set)
                    .recipients()
                    .ok_or(RecoveryError::NoRecipients)?;
                let session = self.session(table, metadata.epoch, others);
                if service.context.fence.is_recovering(table, range) {
                    range = watermark::adopt(&session, range, None).await?;
                }
                for part in session.repair_readable_parts(range).await? {
                    self.hand_over_suspect(&session, part).await?;
                }
            }
            left = remainder(rest, range, None);
        }
        // The comparisons can reveal corruption in a replica that must go first.
        self.can_hand_over(table)
            .then_some(())
            .ok_or(RecoveryError::NoRecipients)
    }

    /// Brings the replicas that can read a part in sync, and checks that they suffice without this node.
    async fn hand_over_suspect(
        &self,
        session: &RepairSession<'_, W>,
        part: TokenRange,
    ) -> Result<(), RecoveryError> {
        let service = &self.service;
        let mut readers = Vec::new();
        for host in &session.hosts {
            if can_read(session, *host, part).await? {
                readers.push(*host);
            }
        }
        let unreadable = session.hosts.len() - readers.len();
        let readable = RepairSession {
            hosts: readers,
            read_only: Vec::new(),
            ..*session
        };
        readable.repair(&mut Some(part), None).await?;
        let mut others = readable.hosts;
        let is_readable_here = others.contains(&service.context.me());
        others.retain(|host| *host != service.context.me());
        let has_other_copies = unreadable <= 1 && !others.is_empty();
        if !has_other_copies && service.context.fence.accepts_loss_in(session.table) {
            // The consent does not survive a restart, so the record must be durable before the rows are discarded.
            let losses = &service.context.loss_store;
            losses.record(
                &service.context.current_metadata(),
                session.table,
                part,
                service.context.me(),
            );
            losses
                .persist(&service.context.world)
                .await
                .map_err(StorageError::from)?;
            return Ok(());
        }
        if has_other_copies
            || unreadable == 2
                && !is_readable_here
                && !others.is_empty()
                && self.is_any_current(&others, session.table).await
        {
            Ok(())
        } else {
            Err(RecoveryError::SharedCorruption)
        }
    }

    /// Returns whether one of the replicas has every write that this node acknowledged before its fence.
    async fn is_any_current(&self, hosts: &[HostId], table: TableId) -> bool {
        let service = &self.service;
        // The fence is at least this old.
        let bound = service.context.config.write_timeout;
        service.context.lag.want_bound(table, bound / 2);
        for _ in 0..LAG_CHECKS {
            if hosts.iter().any(|host| {
                service
                    .context
                    .lag
                    .peer_lag(*host, table)
                    .is_some_and(|lag| lag < bound)
            }) {
                return true;
            }
            service.context.world.sleep(bound / 4).await;
        }
        false
    }
}

/// Repairs the parts of a damaged range that this node can read. The other replicas take no part in the search.
pub(super) async fn send_readable_parts<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
) -> Result<(), RecoveryError> {
    let mut bisection = Bisection::new(range);
    while let Some(part) = bisection.next_part() {
        if can_read(session, session.comparer.context.me(), part).await? {
            session.repair_readable_parts(part).await?;
        } else {
            bisection.on_corruption(part);
        }
    }
    Ok(())
}

/// Returns whether a replica reads a whole part without finding corruption.
pub(super) async fn can_read<W: World>(
    session: &RepairSession<'_, W>,
    host: HostId,
    part: TokenRange,
) -> Result<bool, RecoveryError> {
    let mut command = session.command(ReadTarget::Range(part));
    loop {
        match session
            .comparer
            .replica()
            .read_from(host, &command, session.deadline())
            .await
        {
            Ok(page) if page.stopped_at.is_none() => return Ok(true),
            Ok(page) => command.after = page.stopped_at,
            Err(failure) if failure.is_corruption() => return Ok(false),
            Err(failure) => return Err(failure.into()),
        }
    }
}
