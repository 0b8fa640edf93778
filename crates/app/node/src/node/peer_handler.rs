//! The server side of internode messaging: admits connections (`peer_admission.rs`) and dispatches each request to a service.

use super::peer_admission::admit;
use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::write_path::Writer;
use crate::membership::gossip::Gossiper;
use crate::membership::metadata_log::MetadataService;
use crate::metrics::Dropped;
use crate::replica::LocalReplica;
use crate::services::backup::BackupService;
use crate::services::counters::CounterService;
use crate::services::lwt::LwtService;
use crate::statements::system_tables::SystemTables;
use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_cluster::{Access, TableSchema};
use quorate_data::counter::operation::Attempt;
use quorate_data::{DataReply, EncodedMutation, Position, ReadCommand, ReadTarget};
use quorate_internode::{
    AdmissionError, Certificate, Handler, Introduction, MessageHeader, PeerReply, PeerRequest,
};
use quorate_types::{ClusterId, Deadline, Endpoint, Epoch, FailureReason, HostId, NowInSeconds};
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Admits connections from peers and dispatches their requests to the services.
#[derive(Clone)]
pub(crate) struct PeerHandler<W: World>(Arc<PeerHandlerInner<W>>);

struct PeerHandlerInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    gossiper: Gossiper<W>,
    replica: LocalReplica<W>,
    writer: Writer<W>,
    lwt: LwtService<W>,
    counter_service: CounterService<W>,
    backups: BackupService<W>,
    system_tables: SystemTables<W>,
}

impl<W: World> Deref for PeerHandler<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> PeerHandler<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each service that it calls"
    )]
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        gossiper: &Gossiper<W>,
        replica: &LocalReplica<W>,
        writer: &Writer<W>,
        lwt: &LwtService<W>,
        counter_service: &CounterService<W>,
        backups: &BackupService<W>,
        system_tables: &SystemTables<W>,
    ) -> Self {
        Self(Arc::new(PeerHandlerInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            gossiper: gossiper.clone(),
            replica: replica.clone(),
            writer: writer.clone(),
            lwt: lwt.clone(),
            counter_service: counter_service.clone(),
            backups: backups.clone(),
            system_tables: system_tables.clone(),
        }))
    }

    fn metadata_service(&self) -> &MetadataService<W> {
        &self.0.metadata_service
    }

    fn gossiper(&self) -> &Gossiper<W> {
        &self.0.gossiper
    }

    fn replica(&self) -> &LocalReplica<W> {
        &self.0.replica
    }

    fn writer(&self) -> &Writer<W> {
        &self.0.writer
    }

    fn lwt(&self) -> &LwtService<W> {
        &self.0.lwt
    }

    fn counter_service(&self) -> &CounterService<W> {
        &self.0.counter_service
    }

    fn system_tables(&self) -> &SystemTables<W> {
        &self.0.system_tables
    }

    /// Applies a mutation that a peer coordinates. For a repair, `read_at` is the time at which its data was
    /// read.
    async fn apply_for(
        &self,
        from: HostId,
        mutation: Bytes,
        read_at: Option<NowInSeconds>,
    ) -> Result<(), PeerFailure> {
        let mutation = EncodedMutation::decode(mutation)?;
        self.metadata_service()
            .wait_for_plan_epoch(from, mutation.epoch, Some((mutation.table, Access::Write)))
            .await?;
        match read_at {
            // Boxed because repairs are rare and would enlarge the future of a write.
            Some(read_at) => Box::pin(self.replica().apply_repair(mutation, read_at)).await,
            None => self.replica().apply_planned(Access::Write, mutation).await,
        }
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
        self.metadata_service()
            .wait_for_plan_epoch(from, command.epoch, Some((command.table, Access::Read)))
            .await?;
        let is_long = !matches!(
            command.target,
            ReadTarget::Partition(_) | ReadTarget::Entries(..)
        );
        let reply = if is_long {
            let reply = Box::pin(self.read_in_time(command.clone(), timeout)).await?;
            if matches!(command.target, ReadTarget::Copy(_)) {
                Box::pin(self.wait_for_clients(reply.bytes())).await;
            }
            reply
        } else {
            self.replica().read_locally(command.clone()).await?
        };
        Ok((command, reply))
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
        let service = self.counter_service();
        let deadline = Deadline(self.now().after(timeout));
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
            .metadata_service()
            .wait_for_plan_epoch(from, epoch, None)
            .await;
        match known {
            Ok(()) => PeerReply::BackupStatus(Box::new(
                self.0.backups.local_status(archive_until_secs).await,
            )),
            Err(failure) => failed(failure),
        }
    }

    /// Throttles streaming and repair, so that client requests take priority.
    async fn wait_for_clients(&self, bytes: usize) {
        let wait = self.latencies().pace(self.now(), bytes);
        if !wait.is_zero() {
            self.world().sleep(wait).await;
        }
    }

    /// Runs a potentially long read, and cancels it when the coordinator's timeout expires, so that it does
    /// not delay other reads.
    async fn read_in_time(
        &self,
        command: ReadCommand,
        timeout: Duration,
    ) -> Result<DataReply, PeerFailure> {
        let read = Box::pin(self.replica().read_locally(command));
        match select(read, pin!(self.world().sleep(timeout))).await {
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
            .system_tables()
            .system_table(table, &self.current_metadata(), None, Vec::new())
            .ok_or_else(|| refuse(format!("{} is not a system table", table.full_name())))?;
        let reply = quorate_data::partition::read(&contents, &command)
            .map_err(|error| refuse(error.to_string()))?;
        Ok((command, reply))
    }
}

fn done(outcome: Result<(), PeerFailure>) -> PeerReply {
    match outcome {
        Ok(()) => PeerReply::Done,
        Err(failure) => failed(failure),
    }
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
    /// Handles every request other than a plain read or write.
    async fn handle_rare(
        &self,
        from: HostId,
        timeout: Duration,
        request: PeerRequest,
    ) -> PeerReply {
        match request {
            PeerRequest::Hint {
                mutation,
                created_millis,
                epoch,
            } => done(
                self.writer()
                    .apply_late(from, mutation, created_millis, epoch)
                    .await,
            ),
            PeerRequest::Increment {
                mutation,
                level,
                attempt,
            } => {
                let service = self.counter_service();
                let led = service
                    .counters()
                    .lead_for(service, from, mutation, level, attempt, timeout);
                match led.await {
                    Ok(true) => PeerReply::Done,
                    Ok(false) => PeerReply::NotCounted,
                    Err(failure) => failed(failure),
                }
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
                let peer_progress = self.gossiper().peer_progress();
                peer_progress.receive(self.gossiper(), from, progress.as_deref());
                self.gossiper()
                    .receive_gossip(from, &address, wall_micros, message);
                PeerReply::Done
            }
            PeerRequest::Metadata(request) => {
                self.metadata_service().answer_metadata(request).await
            }
            PeerRequest::BackupStatus(epoch, secs) => self.backup_status(from, epoch, secs).await,
            PeerRequest::MetadataSnapshot => self.metadata_service().metadata_snapshot(),
            PeerRequest::Lwt(message) => match self.lwt().handle_lwt_message(from, message).await {
                Ok(reply) => PeerReply::Lwt(reply.encode()),
                Err(failure) => failed(failure),
            },
            PeerRequest::Range {
                table,
                epoch,
                range,
                command,
            } => {
                let range_state = async {
                    self.metadata_service()
                        .wait_for_plan_epoch(from, epoch, None)
                        .await?;
                    self.replica()
                        .state_of_range((table, epoch), range, command)
                        .await
                };
                range_state.await.map_or_else(failed, PeerReply::Range)
            }
            PeerRequest::Compare(command) => self
                .compare_for(from, command, timeout)
                .await
                .unwrap_or_else(failed),
            PeerRequest::Mutate(_)
            | PeerRequest::Repair { .. }
            | PeerRequest::Read(_)
            | PeerRequest::ReadDigest(_) => {
                let message =
                    "internal error: a data request arrived on the control connection".to_owned();
                PeerReply::Failed {
                    reason: FailureReason::Unknown,
                    message,
                }
            }
        }
    }
}

impl<W: World> Handler for PeerHandler<W> {
    fn admit(
        &self,
        caller: &Introduction,
        certificate: Option<&Certificate>,
    ) -> Result<(), AdmissionError> {
        admit(self, caller, certificate)
    }

    async fn handle(
        &self,
        from: HostId,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> PeerReply {
        if timeout.is_zero() {
            self.metrics().dropped(Dropped::TooLate);
            // The coordinator has timed out, and stores a hint if this is a write.
            return PeerReply::Failed {
                reason: FailureReason::Timeout,
                message: "the request timed out before the replica could start it".to_owned(),
            };
        }
        self.observe_header(from, header);
        if let Err(refusal) = self.check_fence(from, &request) {
            return match request {
                // The coordinator then tries the next leader.
                PeerRequest::Increment { .. } => PeerReply::NotCounted,
                _ => failed(refusal),
            };
        }
        match request {
            PeerRequest::Mutate(mutation) => done(self.apply_for(from, mutation, None).await),
            PeerRequest::Repair { mutation, read_at } => {
                done(self.apply_for(from, mutation, Some(read_at)).await)
            }
            PeerRequest::Read(command) => match self.read_for(from, command, timeout).await {
                Ok((_, reply)) => PeerReply::Data(reply.encode()),
                Err(failure) => failed(failure),
            },
            PeerRequest::ReadDigest(command) => match self.read_for(from, command, timeout).await {
                Ok((command, reply)) => PeerReply::Digest(reply.digest(&command)),
                Err(failure) => failed(failure),
            },
            // Boxed so that rare requests do not enlarge the future of frequent ones.
            rare => Box::pin(self.handle_rare(from, timeout, rare)).await,
        }
    }

    fn address(&self) -> Option<&Endpoint> {
        Some(&self.identity().internode)
    }

    fn cluster(&self) -> ClusterId {
        self.current_metadata().cluster_id
    }

    fn header(&self) -> MessageHeader {
        NodeContext::message_header(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;
    use crate::testing::{host, with_config, with_nodes};

    /// A coordinator keeps a client waiting, whose timeout may be much shorter than the node's.
    #[test]
    fn only_replicas_wait_longer_for_an_epoch_when_timeouts_are_long() {
        for (write_secs, read_secs, replica_secs) in [(1, 1, 1), (60, 8, 4), (60, 60, 30)] {
            let config = NodeConfig {
                write_timeout: Duration::from_secs(write_secs),
                read_timeout: Duration::from_secs(read_secs),
                ..NodeConfig::default()
            };
            with_config(2, 0, &config, async |cluster| {
                cluster.silence(2, true);
                let node = cluster.node(1);
                let unknown = node.context().epoch().next();

                let begun = node.now();
                assert!(!node.metadata_service().catch_up_to(host(2), unknown).await);
                assert_eq!(
                    node.now().since(begun),
                    Duration::from_secs(1),
                    "coordinator"
                );

                let begun = node.now();
                assert!(
                    node.metadata_service()
                        .wait_for_plan_epoch(host(2), unknown, None)
                        .await
                        .is_err()
                );
                assert_eq!(
                    node.now().since(begun),
                    Duration::from_secs(replica_secs),
                    "replica"
                );
            });
        }
    }

    #[test]
    fn a_slow_schema_change_delays_only_the_tables_that_it_affects() {
        use crate::testing::Faults;
        use futures_util::FutureExt;
        for (statement, is_served) in [
            ("CREATE TABLE ks.other (k int PRIMARY KEY)", true),
            ("ALTER TABLE ks.t ADD added int", false),
            ("TRUNCATE ks.t", false),
            ("DROP TABLE ks.t", false),
            (
                "CREATE MATERIALIZED VIEW ks.copy AS SELECT * FROM ks.t WHERE k IS NOT NULL PRIMARY KEY (k)",
                false,
            ),
        ] {
            with_nodes(2, async |cluster| {
                cluster.create_table(2, 60);
                let mut upgraded = cluster.changed("CREATE TABLE ks.first (k int PRIMARY KEY)");
                upgraded.level = quorate_cluster::Level::NEWEST;
                cluster.publish(&upgraded);
                let (node, next) = (cluster.node(1), cluster.changed(statement));
                node.engine().set_faults(Faults {
                    schema_stalls: true,
                    ..Faults::default()
                });
                let service = node.metadata_service();
                let mut request = pin!(service.wait_for_plan_epoch(
                    host(2),
                    next.epoch,
                    Some((cluster.table().id, Access::Write))
                ));
                assert!((&mut request).now_or_never().is_none());
                assert!(service.publish(next).now_or_never().is_none());
                assert_eq!(request.await.is_ok(), is_served, "{statement}");
            });
        }
    }

    /// The future is moved for each request, and a larger one makes that copy slow.
    #[test]
    fn the_future_of_a_peer_request_stays_small() {
        with_nodes(1, async |cluster| {
            let node = cluster.node(1);
            let header = Handler::header(&node);
            let request = PeerRequest::MetadataSnapshot;
            let answer = node.handle(node.me(), header, Duration::ZERO, request);
            assert!(size_of_val(&answer) < 1_500, "{}", size_of_val(&answer));
        });
    }
}
