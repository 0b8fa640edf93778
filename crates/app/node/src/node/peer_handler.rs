//! The server side of internode messaging: admits connections (`peer_admission.rs`) and dispatches each request to a service.

use crate::World;
use crate::admin::consistency::answer_samples;
use crate::admin::reports::ReportService;
use crate::context::digests::{digest_long, is_long_reply};
use crate::context::history::History;
use crate::context::peer_calls::{PeerFailure, SHARE_EXCEEDED};
use crate::context::service_levels::Slot;
use crate::context::{NodeContext, forwarding};
use crate::coordinator::write_path::Writer;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::MetadataService;
use crate::metrics::Dropped;
use crate::replica::LocalReplica;
use crate::services::backup::BackupService;
use crate::services::barriers::BarrierService;
use crate::services::counters::CounterService;
use crate::services::feed::FeedService;
use crate::services::lwt::LwtService;
use crate::services::verify;
use crate::statements::system_tables::SystemTables;
use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_cluster::{Access, Ancestry, Level, ServiceLevelId, TableSchema};
use quorate_data::counter::operation::Attempt;
use quorate_data::{DataReply, EncodedMutation, Position, ReadCommand, ReadTarget};
use quorate_engine::ReadOrigin;
use quorate_internode::{JournalQuery, MessageHeader, PeerReply, PeerRequest, RangeCommand};
use quorate_lag::{LagRequest, Wire};
use quorate_request::{Priority, Stage, start_within};
use quorate_types::{Deadline, Epoch, FailureReason, HostId, NowInSeconds, TableId, TokenRange};
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Admits connections from peers and dispatches their requests to the services.
pub(crate) struct PeerHandler<W: World> {
    pub(super) context: Arc<NodeContext<W>>,
    pub(super) metadata_service: Arc<MetadataService<W>>,
    pub(super) gossiper: Arc<Gossiper<W>>,
    pub(super) replica: Arc<LocalReplica<W>>,
    pub(super) writer: Arc<Writer<W>>,
    pub(super) lwt: Arc<LwtService<W>>,
    pub(super) feeds: Arc<FeedService<W>>,
    pub(super) counter_service: Arc<CounterService<W>>,
    pub(super) backups: Arc<BackupService<W>>,
    pub(super) barriers: Arc<BarrierService<W>>,
    pub(super) system_tables: Arc<SystemTables<W>>,
    pub(super) reports: Arc<ReportService<W>>,
    pub(super) history: Arc<History<W>>,
}

impl<W: World> PeerHandler<W> {
    /// Applies a mutation that a peer coordinates, and reports if newer data supersedes it.
    async fn apply_for(
        &self,
        from: HostId,
        mutation: Bytes,
        always_check: bool,
    ) -> Result<PeerReply, PeerFailure> {
        let mutation = EncodedMutation::decode(mutation)?;
        self.metadata_service
            .wait_for_plan_epoch(from, mutation.epoch, Some((mutation.table, Access::Write)))
            .await?;
        let applied = self
            .replica
            .apply_client_write(mutation, always_check)
            .await;
        self.context.lag.account_for_write_from(from);
        Ok(match applied? {
            Some(lost) if self.context.peek().level >= Level::CONSISTENCY => {
                PeerReply::Superseded {
                    written: lost.written,
                    winner: lost.winner,
                }
            }
            _ => PeerReply::Done,
        })
    }

    /// Applies a hint or another late write.
    async fn hint_for(
        &self,
        from: HostId,
        mutation: Bytes,
        created_millis: u64,
        epoch: Epoch,
    ) -> PeerReply {
        let applied = self
            .writer
            .apply_late(from, mutation, created_millis, epoch)
            .await;
        self.context.lag.account_for_write_from(from);
        done(applied)
    }

    async fn lag_for(&self, from: HostId, request: Bytes) -> PeerReply {
        match LagRequest::decode(&request) {
            Some(request) => PeerReply::Lag(self.barriers.answer(from, request).await),
            None => failed(PeerFailure::corrupt("malformed replica lag request")),
        }
    }

    async fn journal_for(
        &self,
        from: HostId,
        epoch: Epoch,
        query: JournalQuery,
    ) -> Result<PeerReply, PeerFailure> {
        self.metadata_service
            .wait_for_plan_epoch(from, epoch, None)
            .await?;
        let reply = self.replica.journals.answer(epoch, query).await?;
        Ok(PeerReply::Journal(Box::new(reply)))
    }

    /// Executes a repair's command for a range, and replies with the range's state.
    async fn range_for(
        &self,
        from: HostId,
        (table, epoch): (TableId, Epoch),
        range: TokenRange,
        command: RangeCommand,
    ) -> PeerReply {
        let state = async {
            self.metadata_service
                .wait_for_plan_epoch(from, epoch, None)
                .await?;
            self.context.fencing.check_for_peer(from, (table, epoch))?;
            self.replica
                .state_of_range((table, epoch), range, command)
                .await
        };
        state.await.map_or_else(failed, PeerReply::Range)
    }

    /// Applies repair data that a peer read at `read_at`.
    async fn repair_for(
        &self,
        from: HostId,
        mutation: Bytes,
        read_at: NowInSeconds,
    ) -> Result<(), PeerFailure> {
        let mutation = EncodedMutation::decode(mutation)?;
        self.metadata_service
            .wait_for_plan_epoch(from, mutation.epoch, Some((mutation.table, Access::Write)))
            .await?;
        self.replica.apply_repair(mutation, read_at).await
    }

    /// Reads for a bounded read or a session, and replies with this replica's lag.
    async fn read_with_lag_for(
        &self,
        from: HostId,
        command: Bytes,
        digest_only: bool,
        timeout: Duration,
    ) -> Result<PeerReply, PeerFailure> {
        let command = ReadCommand::decode(command).map_err(PeerFailure::corrupt)?;
        self.metadata_service
            .wait_for_plan_epoch(from, command.epoch, Some((command.table, Access::Read)))
            .await?;
        self.context
            .fencing
            .check_not_behind((command.table, command.epoch))?;
        let read = || {
            self.replica
                .read_with_lag(ReadOrigin::peer(from), command.clone())
        };
        let (rows, lag) = if is_long(&command) {
            self.read_in_time(read, timeout).await?
        } else {
            read().await?
        };
        let reply = if digest_only {
            PeerReply::Digest(rows.digest(&command))
        } else {
            PeerReply::Data(rows.encode())
        };
        Ok(self
            .replica
            .with_counts(&rows, PeerReply::WithLag(Box::new((lag, reply)))))
    }

    async fn read_for(
        &self,
        from: HostId,
        command: Bytes,
        timeout: Duration,
    ) -> Result<(ReadCommand, DataReply), PeerFailure> {
        let command = ReadCommand::decode(command).map_err(PeerFailure::corrupt)?;
        if let Some(table) = quorate_system::table_by_id(command.table) {
            return self.read_local_system_table(table, command);
        }
        // OV1: a backup, whose scans keep all tombstones, must wait until this node has logged its start.
        let may_be_backup =
            command.purge_before_secs == 0 && matches!(command.target, ReadTarget::Range(_));
        let table = (!may_be_backup).then_some((command.table, Access::Read));
        self.metadata_service
            .wait_for_plan_epoch(from, command.epoch, table)
            .await?;
        debug_assert!(
            !may_be_backup || self.context.epoch() >= command.epoch,
            "OV1: a backup reads before this node has epoch {}",
            command.epoch
        );
        self.context
            .fencing
            .check_for_peer(from, (command.table, command.epoch))?;
        let mut reply = if is_long(&command) {
            let read = || {
                self.replica
                    .read_for(ReadOrigin::peer(from), command.clone())
            };
            let reply = Box::pin(self.read_in_time(read, timeout)).await?;
            if matches!(command.target, ReadTarget::Copy(_)) {
                Box::pin(self.wait_for_clients(reply.bytes())).await;
            }
            reply
        } else {
            self.replica
                .read_for(ReadOrigin::peer(from), command.clone())
                .await?
        };
        self.context
            .fencing
            .lower_for_recovery(&command, &mut reply)?;
        Ok((command, reply))
    }

    async fn long_digest_for(
        &self,
        from: HostId,
        rows: DataReply,
        now: NowInSeconds,
    ) -> Result<PeerReply, PeerFailure> {
        let both = digest_long(&self.context.world, ReadOrigin::peer(from), rows, now).await?;
        Ok(self.replica.with_counts(&both.0, PeerReply::Digest(both.1)))
    }

    /// Reads a page for a peer that compares replicas, and replies with its digest and its end.
    async fn compare_for(
        &self,
        from: HostId,
        command: Bytes,
        timeout: Duration,
    ) -> Result<PeerReply, PeerFailure> {
        let (command, reply) = self.read_for(from, command, timeout).await?;
        let stopped_at = reply.stopped_at.as_ref().map(Position::encode);
        let compared = PeerReply::Compared(reply.digest(&command), stopped_at);
        let bytes = reply.bytes();
        drop(reply);
        self.wait_for_clients(bytes).await;
        Ok(compared)
    }

    /// Promises to apply no earlier attempt of a counter update, unless one has been applied.
    async fn promise_increment(
        &self,
        mutation: Bytes,
        attempt: Attempt,
        timeout: Duration,
    ) -> PeerReply {
        let service = &self.counter_service;
        let deadline = Deadline(self.context.now().after(timeout));
        match service
            .counters()
            .promise(service, mutation, attempt, deadline)
            .await
        {
            Ok(true) => PeerReply::Counted,
            Ok(false) => PeerReply::Done,
            Err(failure) => failed(failure),
        }
    }

    async fn backup_status(
        &self,
        from: HostId,
        epoch: Epoch,
        archive_until_secs: u32,
    ) -> PeerReply {
        let known = self
            .metadata_service
            .wait_for_plan_epoch(from, epoch, None)
            .await;
        match known {
            Ok(()) => PeerReply::BackupStatus(Box::new(
                self.backups.status.local_status(archive_until_secs).await,
            )),
            Err(failure) => failed(failure),
        }
    }

    /// Waits until a client's read or write may start in its service level. Returns `None` if it is refused.
    async fn wait_for_share(&self, level: u8, timeout: Duration) -> Option<Box<Slot<W>>> {
        let context = &self.context;
        let priority = Priority::of(&context.peek().service_levels, ServiceLevelId(level));
        let last_start = Deadline(context.now().after(start_within(timeout)));
        context
            .service_levels
            .enter(Stage::Replica, priority, last_start)
            .await
    }

    /// Throttles streaming and repair, so that client requests take priority.
    async fn wait_for_clients(&self, bytes: usize) {
        let wait = self.context.latencies.pace(self.context.now(), bytes);
        if !wait.is_zero() {
            self.context.world.sleep(wait).await;
        }
    }

    /// Runs a potentially long read, and cancels it when the coordinator's timeout expires, so that it does
    /// not delay other reads.
    async fn read_in_time<T, F: Future<Output = Result<T, PeerFailure>>>(
        &self,
        read: impl FnOnce() -> F,
        timeout: Duration,
    ) -> Result<T, PeerFailure> {
        let read = Box::pin(read());
        match select(read, pin!(self.context.world.sleep(timeout))).await {
            Either::Left((reply, _)) => reply,
            Either::Right(_) => {
                let message = "read cancelled: the coordinator's timeout expired";
                Err(PeerFailure::new(FailureReason::Timeout, message))
            }
        }
    }

    /// Reads this node's rows of a system table for a peer that collects them from all nodes.
    fn read_local_system_table(
        &self,
        table: &TableSchema,
        command: ReadCommand,
    ) -> Result<(ReadCommand, DataReply), PeerFailure> {
        let refuse = |message: String| PeerFailure::new(FailureReason::Unknown, &message);
        let contents = self
            .system_tables
            .system_table(table, &self.context.current_metadata())
            .ok_or_else(|| refuse(format!("{} is not a system table", table.full_name())))?;
        let reply = quorate_data::partition::read(&contents, &command)
            .map_err(|error| refuse(error.to_string()))?;
        Ok((command, reply))
    }
}

/// Returns whether a read may scan many partitions.
const fn is_long(command: &ReadCommand) -> bool {
    !matches!(
        command.target,
        ReadTarget::Partition(_) | ReadTarget::Entries(..)
    )
}

fn done(outcome: Result<(), PeerFailure>) -> PeerReply {
    match outcome {
        Ok(()) => PeerReply::Done,
        Err(failure) => failed(failure),
    }
}

fn refused(request: &PeerRequest, refusal: PeerFailure) -> PeerReply {
    match request {
        // The coordinator then tries the next leader.
        PeerRequest::Increment { .. } => PeerReply::NotCounted,
        _ => failed(refusal),
    }
}

/// Returns the reply to a request that its service level has refused. The coordinator treats it as any overload.
fn share_exceeded(request: &PeerRequest) -> PeerReply {
    let reason = match request {
        // The coordinator recognizes the message, and gives its client the reason `OVERLOADED`.
        PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_) => FailureReason::Unknown,
        _ => FailureReason::ReadSize,
    };
    failed(PeerFailure::new(reason, SHARE_EXCEEDED))
}

fn failed(failure: PeerFailure) -> PeerReply {
    if failure.is_stale {
        return PeerReply::Stale;
    }
    PeerReply::Failed {
        reason: failure.reason,
        message: failure.message,
    }
}

impl<W: World> PeerHandler<W> {
    /// Handles every request other than a plain read or write, or an LWT message.
    async fn handle_rare(
        &self,
        from: HostId,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> PeerReply {
        match request {
            PeerRequest::Hint {
                mutation,
                created_millis,
                epoch,
            } => self.hint_for(from, mutation, created_millis, epoch).await,
            PeerRequest::Repair { mutation, read_at } => {
                done(self.repair_for(from, mutation, read_at).await)
            }
            PeerRequest::Feed(request) => self
                .feeds
                .peers
                .handle(from, request)
                .await
                .unwrap_or_else(failed),
            PeerRequest::Lag(request) => self.lag_for(from, request).await,
            PeerRequest::Verify(request) => verify::answer(&self.context, &self.history, &request)
                .await
                .map_or_else(failed, PeerReply::Verify),
            PeerRequest::Report(request) => Box::pin(self.reports.answer(request, timeout))
                .await
                .map_or_else(failed, PeerReply::Report),
            PeerRequest::Journal(epoch, query) => self
                .journal_for(from, epoch, *query)
                .await
                .unwrap_or_else(failed),
            PeerRequest::Samples(request) => {
                answer_samples(&self.context.metrics, self.context.now(), &request)
                    .unwrap_or_else(failed)
            }
            PeerRequest::Increment {
                mutation,
                level,
                attempt,
                wants_holders,
            } => {
                let service = &self.counter_service;
                let led = service.counters().lead_for(
                    service,
                    from,
                    mutation,
                    (level, wants_holders),
                    attempt,
                    timeout,
                );
                led.await.unwrap_or_else(failed)
            }
            PeerRequest::PromiseIncrement { mutation, attempt } => {
                self.promise_increment(mutation, attempt, timeout).await
            }
            PeerRequest::Gossip {
                from: address,
                wall_micros,
                message,
                progress,
            } => {
                self.gossiper
                    .compare_history(from, header, progress.as_deref());
                let peer_progress = self.gossiper.peer_progress();
                peer_progress.receive(&self.gossiper, from, progress.as_deref());
                self.gossiper
                    .receive_gossip(from, &address, wall_micros, message);
                PeerReply::Done
            }
            PeerRequest::Metadata(request) => self.metadata_service.answer_metadata(request).await,
            PeerRequest::BackupStatus(epoch, secs) => self.backup_status(from, epoch, secs).await,
            PeerRequest::MetadataSnapshot => self.metadata_service.metadata_snapshot(),
            PeerRequest::Range {
                table,
                epoch,
                range,
                command,
            } => self.range_for(from, (table, epoch), range, command).await,
            PeerRequest::ReadFenced(command) => self
                .read_for(from, command, timeout)
                .await
                .map_or_else(failed, |(_, reply)| PeerReply::Data(reply.encode())),
            PeerRequest::Compare(command) => self
                .compare_for(from, command, timeout)
                .await
                .unwrap_or_else(failed),
            PeerRequest::Mutate(_)
            | PeerRequest::MutateChecked(_)
            | PeerRequest::Forward(_)
            | PeerRequest::Lwt(_)
            | PeerRequest::ReadWithLag { .. }
            | PeerRequest::Read(_)
            | PeerRequest::ReadDigest(_) => failed(PeerFailure::corrupt(
                "internal error: a data request arrived on the control connection",
            )),
        }
    }
}

/// The methods behind the node's `Handler` implementation.
impl<W: World> PeerHandler<W> {
    pub(crate) async fn handle(
        &self,
        from: HostId,
        header: MessageHeader,
        timeout: Duration,
        mut request: PeerRequest,
    ) -> PeerReply {
        if timeout.is_zero() {
            self.context.metrics.dropped(Dropped::TooLate);
            // The coordinator has timed out, and stores a hint if this is a write.
            return PeerReply::Failed {
                reason: FailureReason::Timeout,
                message: "the request timed out before the replica could start it".to_owned(),
            };
        }
        let mut unreached = None;
        if let PeerRequest::Forward(forward) = &request {
            let next = Box::pin(forwarding::receive(&self.context, from, forward, timeout)).await;
            (request, unreached) = match next {
                ControlFlow::Continue(write) => write,
                ControlFlow::Break(reply) => return reply,
            };
        }
        // This precedes the checks, because the node may be fenced while the request waits.
        let _slot = match header.service_level {
            Some(level) => match Box::pin(self.wait_for_share(level, timeout)).await {
                Some(slot) => Some(slot),
                None => return share_exceeded(&request),
            },
            None => None,
        };
        if self.context.calls.observe_header(from, header) != Ancestry::Included
            && let Err(refusal) =
                Box::pin(self.metadata_service.check_ancestry(from, header, &request)).await
        {
            return refused(&request, refusal);
        }
        if let Err(refusal) = self.context.fencing.check_fence(from, &request) {
            return refused(&request, refusal);
        }
        let always_check = matches!(request, PeerRequest::MutateChecked(_));
        let reply = match request {
            PeerRequest::Mutate(mutation) | PeerRequest::MutateChecked(mutation) => self
                .apply_for(from, mutation, always_check)
                .await
                .unwrap_or_else(failed),
            PeerRequest::ReadWithLag {
                command,
                digest_only,
            } => Box::pin(self.read_with_lag_for(from, command, digest_only, timeout))
                .await
                .unwrap_or_else(failed),
            PeerRequest::Read(command) => match self.read_for(from, command, timeout).await {
                Ok((_, reply)) => self
                    .replica
                    .with_counts(&reply, PeerReply::Data(reply.encode())),
                Err(failure) => failed(failure),
            },
            PeerRequest::ReadDigest(probe) if probe.is_empty() => {
                Box::pin(self.context.prober.wait_for_disk()).await;
                PeerReply::Done
            }
            PeerRequest::ReadDigest(command) => 'reply: {
                // The rows must have moved before the next wait, or they would enlarge this future.
                let long = match self.read_for(from, command, timeout).await {
                    Ok((command, rows)) if is_long_reply(&rows) => {
                        Box::pin(self.long_digest_for(from, rows, command.now))
                    }
                    Ok((command, rows)) => {
                        let digest = PeerReply::Digest(rows.digest(&command));
                        break 'reply self.replica.with_counts(&rows, digest);
                    }
                    Err(failure) => break 'reply failed(failure),
                };
                long.await.unwrap_or_else(failed)
            }
            PeerRequest::Lwt(message) => {
                let reply = self.lwt.handle_lwt_message(from, &message).await;
                self.context.lag.account_for_write_from(from);
                reply.map_or_else(failed, |reply| PeerReply::Lwt(reply.encode()))
            }
            // Boxed so that rare requests do not enlarge the future of frequent ones.
            rare => Box::pin(self.handle_rare(from, header, timeout, rare)).await,
        };
        match unreached {
            Some(unreached) => unreached.report_in(reply),
            None => reply,
        }
    }
}

#[cfg(test)]
mod tests;
