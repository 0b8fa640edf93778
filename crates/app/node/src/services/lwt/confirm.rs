//! Brings a write that an earlier attempt has applied to the consistency level of its retry.
//!
//! The replicas remember only the outcome of a request, and not its rows. The partition is therefore repaired, which
//! gives every participant whatever one of them has. The view entries of its rows are then written again.

use super::{LwtService, SerialRequest, shortfall};
use crate::World;
use crate::services::repair::session::{RepairSession, RepairTrigger};
use futures_util::future::{BoxFuture, Either, select};
use quorate_data::paxos_state::PaxosInstance;
use quorate_data::{Mutation, ReadTarget};
use quorate_types::{ConsistencyLevel, Epoch, HostId, Token, TokenRange};
use std::pin::pin;

impl<W: World> LwtService<W> {
    /// Returns replicas that have the write to `instance` and satisfy the request's level, or `None` if that cannot be
    /// reached in time. `holders` are known to have the write between them; without any, each majority has.
    #[cold]
    pub(crate) async fn confirm_level(
        &self,
        request: &SerialRequest,
        instance: &PaxosInstance,
        holders: &[HostId],
    ) -> Option<Vec<HostId>> {
        let silence = &self.context.silence;
        loop {
            let epoch = self.context.epoch();
            let hosts = self.participants(request, instance, holders)?;
            let can_leave_out = |host: &HostId| !holders.contains(host) && silence.contains(*host);
            let repair = pin!(self.repair_partition(request, instance, epoch, hosts.clone()));
            let has_silent_host = || hosts.iter().any(can_leave_out);
            if let Some(is_repaired) = silence.unless(repair, has_silent_host).await {
                return is_repaired.then(|| hosts.clone());
            }
        }
    }

    /// Returns the `holders` and the other replicas that answer, if they have the write and satisfy the level.
    fn participants(
        &self,
        request: &SerialRequest,
        instance: &PaxosInstance,
        holders: &[HostId],
    ) -> Option<Vec<HostId>> {
        let context = &self.context;
        let metadata = context.current_metadata();
        let token = Token::of_key(&instance.key);
        let set = metadata.replicas_in(instance.table, token)?;
        let is_up = context.liveness_for(instance.table);
        let hosts: Vec<HostId> = set
            .all()
            .map(|replica| replica.host_id)
            .filter(|host| {
                holders.contains(host) || is_up(*host) && !context.silence.contains(*host)
            })
            .collect();
        let has_write = if holders.is_empty() {
            set.intersects_majorities(|host| hosts.contains(&host))
        } else {
            holders.iter().all(|holder| hosts.contains(holder))
        };
        let datacenter = &context.identity().datacenter;
        if !has_write || shortfall(&metadata, instance, request.level, datacenter, &hosts).is_some()
        {
            return None;
        }
        Some(hosts)
    }

    /// Returns whether the repair has ended by the request's deadline.
    async fn repair_partition(
        &self,
        request: &SerialRequest,
        instance: &PaxosInstance,
        epoch: Epoch,
        hosts: Vec<HostId>,
    ) -> bool {
        let context = &self.context;
        let session = RepairSession {
            comparer: &self.comparer,
            table: instance.table,
            epoch,
            hosts,
            read_only: Vec::new(),
            trigger: RepairTrigger::Requested,
        };
        let mut left = Some(TokenRange::only(Token::of_key(&instance.key)));
        let repair: BoxFuture<'_, _> = Box::pin(async {
            session.repair(&mut left, None).await.ok()?;
            self.write_view_entries(&session, instance, request.level)
                .await
        });
        let timeout = pin!(
            context
                .world
                .sleep(request.deadline.remaining(context.now()))
        );
        matches!(select(repair, timeout).await, Either::Left((Some(()), _)))
    }

    /// Writes the view entries of a repaired partition. Returns `None` unless they reach `level`.
    async fn write_view_entries(
        &self,
        session: &RepairSession<'_, W>,
        instance: &PaxosInstance,
        level: ConsistencyLevel,
    ) -> Option<()> {
        let metadata = self.context.current_metadata();
        if metadata
            .keyspaces
            .directory()
            .views_of(instance.table)
            .is_empty()
        {
            return Some(());
        }
        let range = TokenRange::only(Token::of_key(&instance.key));
        let mut command = session.command(ReadTarget::Range(range));
        let host = *session.hosts.first()?;
        loop {
            let read = self.replica.read_from(host, &command, session.deadline());
            let page = read.await.ok()?;
            for partition in page.partitions {
                let rows = Mutation::of_copy(instance.table, metadata.epoch, partition);
                let written = self
                    .writer
                    .write_entries_for_proposal(&metadata, instance, &rows, level);
                written.await.ok()?.then_some(())?;
            }
            command.after = page.stopped_at;
            if command.after.is_none() {
                return Some(());
            }
        }
    }
}
