//! Between this node and its peers: asking them, and answering what they ask.

use crate::Node;
use crate::World;
use crate::hints::predates_legacy_truncation;
use crate::metrics::Dropped;
use crate::views::accepts_late_writes;
use bytes::Bytes;
use futures_util::future::Either;
use futures_util::future::select;
use quorate_cluster::Access;
use quorate_cluster::TableSchema;
use quorate_coordinator::comes_too_late;
use quorate_data::CorruptMutation;
use quorate_data::DataReply;
use quorate_data::EncodedMutation;
use quorate_data::Mutation;
use quorate_data::Position;
use quorate_data::ReadCommand;
use quorate_data::ReadTarget;
use quorate_engine::Engine;
use quorate_engine::EngineError;
use quorate_engine::Room;
use quorate_internode::Answered;
use quorate_internode::CallError;
use quorate_internode::Certificate;
use quorate_internode::Destination;
use quorate_internode::Handler;
use quorate_internode::Introduction;
use quorate_internode::PeerReply;
use quorate_internode::PeerRequest;
use quorate_internode::Standing;
use quorate_internode::Wanted;
use quorate_types::ClusterId;
use quorate_types::Deadline;
use quorate_types::Endpoint;
use quorate_types::Epoch;
use quorate_types::FailureReason;
use quorate_types::HostId;
use quorate_types::NowInSeconds;
use quorate_types::TokenRange;
use std::fmt::Display;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::oneshot;

/// A peer did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerFailure {
    pub(crate) reason: FailureReason,
    pub(crate) message: String,
    /// Whether the peer never heard of it.
    pub(crate) did_nothing: bool,
    /// Whether it was refused because of changes that its plan did not know: it is to be planned again.
    pub(crate) is_stale: bool,
}

impl<W: World> Node<W> {
    /// Asks a peer. A connection that is refused marks it as down for a moment; a reply with a newer
    /// epoch makes this node fetch what it lacks.
    pub(crate) fn ask_peer(
        &self,
        host: HostId,
        request: PeerRequest,
        deadline: Deadline,
    ) -> impl Future<Output = Result<PeerReply, PeerFailure>> + Send + 'static {
        let (node, is_answer) = (self.clone(), request.answered_by());
        let call = self.way_to(host).map(|to| {
            let remaining = deadline.remaining(self.now());
            let to = Destination::clone(&to);
            self.world().call(to, self.standing(), remaining, request)
        });
        async move {
            let Some(call) = call else {
                return Err(not_found());
            };
            node.judge(host, is_answer, call.await)
        }
    }

    /// As [`Node::ask_peer`]; `told` hears of the end, once, on whatever thread that comes. It must not wait.
    pub(crate) fn ask_peer_then(
        &self,
        host: HostId,
        request: PeerRequest,
        deadline: Deadline,
        wanted: Option<Wanted>,
        told: impl FnOnce(Result<PeerReply, PeerFailure>) + Send + 'static,
    ) {
        let Some(to) = self.way_to(host) else {
            return told(Err(not_found()));
        };
        let (node, is_answer) = (self.clone(), request.answered_by());
        let remaining = deadline.remaining(self.now());
        let told = move |answered| told(node.judge(host, is_answer, answered));
        self.world()
            .call_then(&to, self.standing(), remaining, request, wanted, told);
    }

    /// What an answer says, to whoever asked and of the peer.
    fn judge(
        &self,
        host: HostId,
        is_answer: fn(&PeerReply) -> bool,
        answered: Result<Answered, CallError>,
    ) -> Result<PeerReply, PeerFailure> {
        let Answered { standing, reply } =
            answered.map_err(|error| self.call_failed(host, error))?;
        self.heard_standing(host, standing);
        match reply {
            PeerReply::Stale => Err(PeerFailure::stale()),
            PeerReply::Failed { reason, message } => Err(PeerFailure::new(reason, &message)),
            reply if is_answer(&reply) => Ok(reply),
            _ => Err(PeerFailure::new(
                FailureReason::Unknown,
                "the peer sent a reply of an unexpected type",
            )),
        }
    }

    fn call_failed(&self, host: HostId, error: CallError) -> PeerFailure {
        let reason = match error {
            CallError::Unreachable => {
                self.inner().liveness.refused(host, self.now());
                FailureReason::NodeDown
            }
            CallError::Broken => FailureReason::NodeDown,
            CallError::TimedOut => {
                self.metrics().dropped(Dropped::Unanswered);
                FailureReason::Timeout
            }
            CallError::Overloaded => {
                self.metrics().dropped(Dropped::QueueFull);
                FailureReason::Unknown
            }
        };
        PeerFailure {
            did_nothing: error == CallError::Unreachable,
            ..PeerFailure::new(reason, &error.to_string())
        }
    }

    /// Before anything is done that a peer has planned: this node must know the state of that plan.
    pub(crate) async fn know_plan(&self, from: HostId, epoch: Epoch) -> Result<(), PeerFailure> {
        if epoch <= self.epoch() {
            return Ok(());
        }
        // No client is kept by this: the peer gives up when its request's time is over.
        let patience = self.config().request_timeout() / 2;
        if Box::pin(self.follow_within(from, epoch, patience)).await {
            return Ok(());
        }
        let message = format!(
            "the request needs metadata epoch {epoch}, but this node is still at epoch {}",
            self.epoch()
        );
        Err(PeerFailure::new(
            FailureReason::IncompatibleSchema,
            &message,
        ))
    }

    /// What was read of a replica, in mutations that the log of another one has room for.
    pub(crate) fn in_pieces(&self, mutation: Mutation) -> Vec<Mutation> {
        mutation.pieces(self.config().mutation_bytes_max)
    }

    /// Gives a replica, which may be this node, what a read found to be lacking there.
    pub(crate) async fn send_repair(
        &self,
        host: HostId,
        lacking: Mutation,
        read_at: NowInSeconds,
        deadline: Deadline,
    ) -> Result<(), PeerFailure> {
        let (table, rows) = (lacking.table, lacking.entries.len());
        for piece in self.in_pieces(lacking) {
            if host == self.me() {
                self.apply_repair(piece.into(), read_at).await?;
            } else {
                let mutation = piece.encode();
                let request = PeerRequest::Repair { mutation, read_at };
                self.ask_peer(host, request, deadline).await?;
            }
        }
        self.metrics().repaired(table, rows);
        Ok(())
    }

    /// A failure as operators are told it: with the node whose it is.
    pub(crate) fn blame(&self, host: HostId, mut failure: PeerFailure) -> PeerFailure {
        failure.message = format!("{}: {}", self.named(host), failure.message);
        failure
    }

    /// Applies a mutation that a peer coordinates, or a repair with the second of its read.
    async fn apply_for(
        &self,
        from: HostId,
        mutation: Bytes,
        read_at: Option<NowInSeconds>,
    ) -> Result<(), PeerFailure> {
        let mutation = EncodedMutation::decode(mutation)?;
        self.know_plan(from, mutation.epoch).await?;
        match read_at {
            // Rare: its state has no room beside that of a write.
            Some(read_at) => Box::pin(self.apply_repair(mutation, read_at)).await,
            None => self.apply_planned(Access::Write, mutation).await,
        }
    }

    /// Applies what was planned for this node's rows, unless something has changed that makes the plan void.
    pub(crate) async fn apply_planned(
        &self,
        access: Access,
        mutation: EncodedMutation,
    ) -> Result<(), PeerFailure> {
        let (tell, told) = oneshot::channel();
        // Whoever waited may have gone.
        self.apply_planned_then(access, mutation, |applied| drop(tell.send(applied)));
        told.await
            .unwrap_or_else(|_| Err(EngineError::Closed.into()))
    }

    /// As [`Node::apply_planned`]; `told` hears of the end, once, on whatever thread that comes. It must not wait.
    pub(crate) fn apply_planned_then(
        &self,
        access: Access,
        mutation: EncodedMutation,
        told: impl FnOnce(Result<(), PeerFailure>) + Send + 'static,
    ) {
        let plan = (mutation.table, mutation.epoch);
        let range = || TokenRange::only(mutation.token());
        let Some(admitted) = self.admit_planned(access, plan, range) else {
            return told(Err(PeerFailure::stale()));
        };
        let node = self.clone();
        let room = match access {
            Access::Read => Room::Repairs,
            Access::Write => Room::Everything,
        };
        self.apply_here_then(mutation, room, move |applied| {
            told(match applied {
                // What came to be known meanwhile counts too.
                Ok(()) if !node.is_still(admitted) => Err(PeerFailure::stale()),
                applied => applied.map_err(PeerFailure::from),
            });
        });
    }

    /// Reads this node's rows for whoever has planned it.
    pub(crate) async fn read_here(&self, command: ReadCommand) -> Result<DataReply, PeerFailure> {
        let range = || command.target.tokens();
        let plan = (command.table, command.epoch);
        let admitted = self.admit_planned(Access::Read, plan, range);
        let admitted = admitted.ok_or_else(PeerFailure::stale)?;
        let reply = self.engine().read(self.of_these_rows(command)).await?;
        if !self.is_still(admitted) {
            return Err(PeerFailure::stale());
        }
        Ok(reply)
    }

    /// A read of what lies here of a table that others replicate too: of its deletions, only those that are known to all are left out.
    pub(crate) fn of_these_rows(&self, mut command: ReadCommand) -> ReadCommand {
        if command.purge_before_secs > 0 {
            let metadata = self.peek();
            let table = metadata.table_by_id(command.table);
            let range = command.target.tokens();
            let forgotten = table.map_or(0, |table| self.purge_before(&metadata, table, range));
            command.purge_before_secs = command.purge_before_secs.min(forgotten);
        }
        command
    }

    /// What a replica, which may be this node, answers.
    pub(crate) async fn read_from(
        &self,
        host: HostId,
        command: &ReadCommand,
        deadline: Deadline,
    ) -> Result<DataReply, PeerFailure> {
        if host == self.me() {
            return self.read_here(command.clone()).await;
        }
        let request = PeerRequest::Read(command.encode());
        match self.ask_peer(host, request, deadline).await? {
            PeerReply::Data(rows) => DataReply::decode(rows).map_err(PeerFailure::damaged),
            _ => Err(PeerFailure::damaged("the replica's reply contains no data")),
        }
    }

    async fn read_for(
        &self,
        from: HostId,
        command: Bytes,
        timeout: Duration,
    ) -> Result<(ReadCommand, DataReply), PeerFailure> {
        let command = ReadCommand::decode(command).map_err(PeerFailure::damaged)?;
        if let Some(table) = quorate_system::table_by_id(command.table) {
            return self.read_own_table(table, command);
        }
        self.know_plan(from, command.epoch).await?;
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
            self.read_here(command.clone()).await?
        };
        Ok((command, reply))
    }

    /// Before rows go to another node that is no client's: clients' requests come first.
    async fn wait_for_clients(&self, bytes: usize) {
        let wait = self.latencies().pace(self.now(), bytes);
        if !wait.is_zero() {
            self.world().sleep(wait).await;
        }
    }

    /// Reads what may take long; not for longer than somebody waits for it, or it would keep others waiting too.
    async fn read_in_time(
        &self,
        command: ReadCommand,
        timeout: Duration,
    ) -> Result<DataReply, PeerFailure> {
        let read = Box::pin(self.read_here(command));
        match select(read, pin!(self.world().sleep(timeout))).await {
            Either::Left((reply, _)) => reply,
            Either::Right(_) => {
                let message = "read cancelled: the coordinator's timeout expired";
                Err(PeerFailure::new(FailureReason::Timeout, message))
            }
        }
    }

    /// A system table as this node has it, for a peer that gathers all of them.
    fn read_own_table(
        &self,
        table: &TableSchema,
        command: ReadCommand,
    ) -> Result<(ReadCommand, DataReply), PeerFailure> {
        let refuse = |message: String| PeerFailure::new(FailureReason::Unknown, &message);
        let contents = self
            .system_table(table, &self.current_metadata(), None, Vec::new())
            .ok_or_else(|| refuse(format!("{} is not a system table", table.full_name())))?;
        let reply = quorate_data::partition::read(&contents, &command)
            .map_err(|error| refuse(error.to_string()))?;
        Ok((command, reply))
    }

    /// Applies a write that was made a while ago: a hint, or a part of a batch that nobody finished.
    /// When its table is gone or was truncated since, there is nothing left to do. After gc_grace it is
    /// refused, since it could bring deleted rows back; its keeper gives it up by a clock of its own, so
    /// that one wrong clock loses nothing. It is planned anew each time that it is brought, in `epoch`, and judged by that as any write.
    pub(crate) async fn apply_late(
        &self,
        from: HostId,
        mutation: Bytes,
        created_millis: u64,
        epoch: Epoch,
    ) -> Result<(), PeerFailure> {
        let mutation = EncodedMutation::decode(mutation)?;
        self.know_plan(from, epoch.max(mutation.epoch)).await?;
        let metadata = self.current_metadata();
        let Some(schema) = metadata.table_by_id(mutation.table) else {
            return Ok(());
        };
        if predates_legacy_truncation(self.engine(), mutation.table, created_millis) {
            return Ok(());
        }
        if self.lacks_pointers(&mutation) {
            self.point_to_late(&metadata, &mutation).await?;
        }
        let range = || TokenRange::only(mutation.token());
        let admitted = self.admit_planned(Access::Write, (mutation.table, epoch), range);
        let admitted = admitted.ok_or_else(PeerFailure::stale)?;
        let token = mutation.token();
        let replicas = metadata.replicas_in(mutation.table, token);
        let late_after = if replicas.is_some_and(|set| set.is_natural(self.me())) {
            self.grace_secs(schema)
        } else {
            // Nobody has told a replica to come what the others have forgotten.
            schema.options.gc_grace_secs()
        };
        let can_resurrect = !accepts_late_writes(schema);
        if can_resurrect && comes_too_late(created_millis, late_after, self.unix_millis()) {
            let message =
                "the write was rejected because it is older than the table's gc_grace_seconds";
            return Err(PeerFailure::new(FailureReason::Unknown, message));
        }
        let proof = self.newest_proof(mutation.table, TokenRange::only(token));
        if can_resurrect && created_millis / 1_000 < u64::from(proof.purge_before_secs) {
            // All replicas were equal long after it was made; what deleted its rows may be forgotten.
            return Ok(());
        }
        match self.apply_here(mutation).await {
            Ok(()) | Err(EngineError::Stale(_)) if !self.is_still(admitted) => {
                Err(PeerFailure::stale())
            }
            Ok(()) | Err(EngineError::Stale(_)) => Ok(()),
            Err(failure) => Err(failure.into()),
        }
    }
}

impl From<CorruptMutation> for PeerFailure {
    fn from(damage: CorruptMutation) -> Self {
        Self::damaged(damage)
    }
}

impl From<EngineError> for PeerFailure {
    fn from(error: EngineError) -> Self {
        Self {
            is_stale: matches!(error, EngineError::Stale(_)),
            ..Self::new(error.reason(), &error.to_string())
        }
    }
}

impl PeerFailure {
    pub(crate) fn new(reason: FailureReason, message: &str) -> Self {
        Self {
            reason,
            message: message.to_owned(),
            did_nothing: false,
            is_stale: false,
        }
    }

    /// Returns whether the replica failed on a corrupt file. Only RocksDB's message says so.
    pub(crate) fn is_corruption(&self) -> bool {
        self.message.contains("Corruption")
    }

    /// What came cannot be read.
    pub(crate) fn damaged(what: impl Display) -> Self {
        Self::new(FailureReason::Unknown, &what.to_string())
    }

    /// Nothing was done.
    pub(crate) fn stale() -> Self {
        let message =
            "the request was routed before a topology or schema change and is no longer valid";
        Self {
            is_stale: true,
            ..Self::new(FailureReason::Unknown, message)
        }
    }
}

impl<W: World> Node<W> {
    /// Whether a certificate is that of the node that shows it. Its authority may vouch for others too.
    fn believes(&self, caller: &Introduction, certificate: &Certificate) -> Result<(), String> {
        if !certificate.is_for_servers {
            return Err("the connecting node's certificate is for clients only; a node certificate must also allow server authentication".to_owned());
        }
        let name = self.config().node_certificate_name.as_ref();
        if let Some(name) = name.filter(|name| !certificate.is_valid_for(name)) {
            return Err(format!(
                "the connecting node's certificate is not valid for {name} (node_certificate_name)"
            ));
        }
        // A node that is down may come back elsewhere, with another certificate.
        let known = Some(caller.from).filter(|from| self.is_peer_up(*from));
        let known = known.and_then(|from| self.address_of(from));
        for address in known.iter().chain([&caller.address]) {
            if !certificate.is_valid_for(&address.host) {
                return Err(format!(
                    "the certificate of node {} is not valid for its address {address}",
                    caller.from
                ));
            }
        }
        Ok(())
    }
}

fn not_found() -> PeerFailure {
    PeerFailure {
        did_nothing: true,
        ..PeerFailure::new(FailureReason::NodeDown, "the node's address is unknown")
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

impl<W: World> Node<W> {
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
            } => done(self.apply_late(from, mutation, created_millis, epoch).await),
            PeerRequest::Increment {
                mutation,
                level,
                attempt,
            } => {
                let counters = &self.inner().counters;
                let led = counters.lead_for(self, from, mutation, level, attempt, timeout);
                match led.await {
                    Ok(true) => PeerReply::Done,
                    Ok(false) => PeerReply::NotCounted,
                    Err(failure) => failed(failure),
                }
            }
            PeerRequest::PromiseIncrement { mutation, attempt } => {
                let counters = &self.inner().counters;
                let deadline = Deadline(self.now().after(timeout));
                match counters.promise(self, mutation, attempt, deadline).await {
                    Ok(true) => PeerReply::Counted,
                    Ok(false) => PeerReply::Done,
                    Err(failure) => failed(failure),
                }
            }
            PeerRequest::Gossip {
                from: address,
                wall_micros,
                message,
                progress,
            } => {
                let peer_progress = &self.inner().peer_progress;
                peer_progress.receive(self, from, progress.as_deref());
                self.gossip_heard(from, &address, wall_micros, message);
                PeerReply::Done
            }
            PeerRequest::Metadata(request) => self.answer_metadata(request).await,
            PeerRequest::MetadataSnapshot => self.metadata_snapshot(),
            PeerRequest::Register(message) => {
                match self.answer_about_register(from, message).await {
                    Ok(reply) => PeerReply::Register(reply.encode()),
                    Err(failure) => failed(failure),
                }
            }
            PeerRequest::Range {
                table,
                epoch,
                range,
                errand,
            } => {
                let told = async {
                    self.know_plan(from, epoch).await?;
                    self.state_of_range((table, epoch), range, errand).await
                };
                told.await.map_or_else(failed, PeerReply::Range)
            }
            PeerRequest::Compare(command) => match self.read_for(from, command, timeout).await {
                Ok((command, reply)) => {
                    let stopped_at = reply.stopped_at.as_ref().map(Position::encode);
                    let compared = PeerReply::Compared(reply.digest(&command), stopped_at);
                    let bytes = reply.bytes();
                    drop(reply);
                    self.wait_for_clients(bytes).await;
                    compared
                }
                Err(failure) => failed(failure),
            },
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

impl<W: World> Handler for Node<W> {
    fn admit(
        &self,
        caller: &Introduction,
        certificate: Option<&Certificate>,
    ) -> Result<(), String> {
        let name = &self.config().cluster_name;
        if caller.cluster_name != *name {
            // Whoever does not know its name need not learn it.
            return Err(
                "the two nodes belong to different clusters; check cluster_name and seeds"
                    .to_owned(),
            );
        }
        let mine = self.current_metadata().cluster_id;
        if !mine.admits(caller.cluster) {
            return Err(format!(
                "two clusters are named '{name}': node {} belongs to {mine}, node {} to {}",
                self.me(),
                caller.from,
                caller.cluster
            ));
        }
        if let Some(certificate) = certificate {
            self.believes(caller, certificate)?;
        }
        match caller.host {
            Some(wanted) if wanted != self.me() => Err(format!(
                "this address belongs to node {}, not to node {wanted}",
                self.me()
            )),
            Some(_) | None => Ok(()),
        }
    }

    async fn handle(
        &self,
        from: HostId,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
    ) -> PeerReply {
        if timeout.is_zero() {
            self.metrics().dropped(Dropped::TooLate);
            // The coordinator has given up on it, and keeps a hint for a write.
            return PeerReply::Failed {
                reason: FailureReason::Timeout,
                message: "the request timed out before the replica could start it".to_owned(),
            };
        }
        self.heard_standing(from, standing);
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
            // Their state has no room beside that of the frequent ones.
            rare => Box::pin(self.handle_rare(from, timeout, rare)).await,
        }
    }

    fn address(&self) -> Option<&Endpoint> {
        Some(&self.identity().internode)
    }

    fn cluster(&self) -> ClusterId {
        self.current_metadata().cluster_id
    }

    fn standing(&self) -> Standing {
        Self::standing(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;
    use crate::testing::host;
    use crate::testing::with_config;
    use crate::testing::with_nodes;

    /// A coordinator keeps a client waiting, whose timeout may be much shorter than the node's.
    #[test]
    fn only_replicas_wait_longer_for_an_epoch_when_timeouts_are_long() {
        for (write_secs, read_secs, replica_secs) in [(1, 1, 1), (60, 8, 4), (60, 60, 30)] {
            let config = NodeConfig {
                write_timeout: Duration::from_secs(write_secs),
                read_timeout: Duration::from_secs(read_secs),
                ..NodeConfig::default()
            };
            with_config(2, 0, &config, async |town| {
                town.silence(2, true);
                let node = town.node(1);
                let unknown = node.epoch().next();

                let begun = node.now();
                assert!(!node.follow_to(host(2), unknown).await);
                assert_eq!(
                    node.now().since(begun),
                    Duration::from_secs(1),
                    "coordinator"
                );

                let begun = node.now();
                assert!(node.know_plan(host(2), unknown).await.is_err());
                assert_eq!(
                    node.now().since(begun),
                    Duration::from_secs(replica_secs),
                    "replica"
                );
            });
        }
    }

    /// What answers a request is moved about: more than this is copied byte by byte.
    #[test]
    fn the_state_of_an_answer_is_small() {
        with_nodes(1, async |town| {
            let node = town.node(1);
            let standing = Node::standing(&node);
            let request = PeerRequest::MetadataSnapshot;
            let answer = node.handle(node.me(), standing, Duration::ZERO, request);
            assert!(size_of_val(&answer) < 1_500, "{}", size_of_val(&answer));
        });
    }
}
