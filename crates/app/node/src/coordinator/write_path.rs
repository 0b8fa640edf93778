//! The write path, from an encoded mutation to the client's reply.
//!
//! [`Writer`] plans a write, `in_flight.rs` runs the state machine of `quorate_coordinator::write`, and `receipt.rs`
//! reports the result. Steps W1 (`io/grpc`, `io/native`) and W2 (`core/query`) come earlier. W6 and W7 run on each
//! replica (`io/commitlog`, `io/storage`).

mod behind;
mod in_flight;
mod receipt;
mod votes;

pub(crate) use in_flight::InFlightWrite;
pub(crate) use receipt::combine_outcomes;
pub(crate) use votes::ProposalVotes;

use crate::World;
use crate::context::NodeContext;
use crate::context::in_progress::AttemptError;
use crate::coordinator::hints::{
    HintStore, PendingHint, accepts_late_writes, predates_legacy_truncation,
};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::row_limit::RowLimit;
use crate::coordinator::session::Session;
use crate::membership::metadata_log::MetadataService;
use crate::replica::LocalReplica;
use behind::BehindReplicas;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use in_flight::WriteKind;
use quorate_cluster::{Metadata, ServiceLevelId, TableSchema};
use quorate_coordinator::write::WritePlan;
use quorate_coordinator::{Receipt, check_mode, is_past_gc_grace};
use quorate_data::change::ChangeId;
use quorate_data::counter::may_delete;
use quorate_data::{EncodedMutation, Mutation};
use quorate_feed::change_entries;
use quorate_lwt::accept::{has_no_local_replica, needs_quorum_too};
use quorate_types::{
    ConsistencyLevel, Deadline, HostId, Monotonic, RequestError, Token, WriteTimestamp, WriteType,
};
use quorate_verify::Superseded;
use receipt::{WriteDetails, superseded_receipt};
use std::sync::Arc;
use std::time::Duration;

/// The parameters that all mutations of one request share.
#[derive(Debug, Clone)]
pub(crate) struct WriteRequest {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) level: ConsistencyLevel,
    pub(crate) write_type: WriteType,
    pub(crate) timestamp: WriteTimestamp,
    pub(crate) started: Monotonic,
    pub(crate) deadline: Deadline,
    /// The level in which other replicas schedule the request. Internal work has none.
    pub(crate) service_level: Option<ServiceLevelId>,
    pub(crate) wants_receipt: bool,
    pub(crate) recorder: Recorder,
    pub(crate) session: Session,
}

impl WriteRequest {
    /// Returns whether a receipt or a session needs to know which replicas acknowledged.
    #[inline]
    pub(crate) fn wants_holders(&self) -> bool {
        self.wants_receipt || self.session.is_active()
    }
}

/// The result of a write under one plan.
type AttemptResult = Result<Option<Box<Receipt>>, AttemptError>;

/// The acknowledgements that a plan waits for.
#[derive(Clone, Copy)]
enum Requirement {
    /// A consistency level, and the table's minimum level.
    Level(ConsistencyLevel),
    /// A quorum, whatever the table's minimum level is.
    Quorum,
    /// One replica or hint. A write that can no longer be rejected is exempt from the table's minimum level.
    Delivery,
}

impl Requirement {
    /// Returns the requirement for the writes of a Paxos round. See [`quorate_lwt::accept::cleanup_level`].
    const fn of_round(level: ConsistencyLevel) -> Self {
        match level {
            ConsistencyLevel::Serial => Self::Quorum,
            level => Self::Level(level),
        }
    }
}

/// A mutation that has passed all checks, with its plan.
#[derive(Clone)]
pub(crate) struct PlannedWrite {
    pub(crate) hint: PendingHint,
    pub(crate) mutation: EncodedMutation,
    pub(crate) plan: WritePlan,
    kind: WriteKind,
    /// Whether the write awaits all live replicas. Any of them may lead the next increment, and would lose it in a
    /// shard that the others have deleted.
    deletes_counters: bool,
}

impl PlannedWrite {
    /// Marks a write whose only replica is this node as applied, so that it is acknowledged at once.
    pub(super) fn already_applied(self, superseded: Option<Superseded>) -> Self {
        Self {
            kind: WriteKind::Applied(superseded.map(Box::new)),
            ..self
        }
    }
}

/// Coordinates writes, including logged batches and the view entries that a write requires.
pub(crate) struct Writer<W: World> {
    pub(super) context: Arc<NodeContext<W>>,
    pub(super) metadata_service: Arc<MetadataService<W>>,
    pub(super) replica: Arc<LocalReplica<W>>,
    pub(super) hint_store: Arc<HintStore<W>>,
    pub(crate) row_limit: RowLimit<W>,
    behind: BehindReplicas,
}

impl<W: World> Writer<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        replica: &Arc<LocalReplica<W>>,
        hint_store: &Arc<HintStore<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            replica: replica.clone(),
            hint_store: hint_store.clone(),
            row_limit: RowLimit::new(context, replica),
            behind: BehindReplicas::default(),
        })
    }

    /// Returns the parameters of an internal write that starts now.
    pub(crate) fn internal_write_request(
        &self,
        metadata: &Arc<Metadata>,
        level: ConsistencyLevel,
    ) -> WriteRequest {
        let started = self.context.now();
        WriteRequest {
            metadata: Arc::clone(metadata),
            level,
            write_type: WriteType::Simple,
            timestamp: WriteTimestamp::MIN,
            started,
            deadline: Deadline(started.after(self.context.config.write_timeout)),
            service_level: None,
            wants_receipt: false,
            recorder: Recorder::default(),
            session: Session::default(),
        }
    }

    /// Writes every mutation at the request's consistency level. Returns their combined receipt.
    pub(crate) async fn write(
        self: &Arc<Self>,
        request: &WriteRequest,
        mut mutations: Vec<Mutation>,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        // A single mutation needs no list of plans.
        if mutations.len() == 1
            && let Some(mut mutation) = mutations.pop()
        {
            mutation.epoch = request.metadata.epoch;
            change_entries::stamp(&request.metadata, &mut mutation, || self.new_change_id());
            let written = self.write_one(
                request,
                self.plan_write(request, mutation.into(), self.context.clock.write_millis())?,
            );
            return written.await;
        }
        let planned = self.plan_writes(request, mutations)?;
        Box::pin(self.write_all(request, planned)).await
    }

    /// Sends planned mutations concurrently. Returns their combined receipt.
    pub(crate) async fn write_all(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: Vec<PlannedWrite>,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        let writes = planned
            .into_iter()
            .map(|planned| self.write_one(request, planned));
        combine_outcomes(request, join_all(writes).await)
    }

    // W3 Plan: check the size, find the replicas and the required acknowledgements, or fail with
    // `Unavailable`.
    /// Plans all mutations before any is sent, so that a rejected request has no effect.
    pub(crate) fn plan_writes(
        &self,
        request: &WriteRequest,
        mutations: Vec<Mutation>,
    ) -> Result<Vec<PlannedWrite>, RequestError> {
        for mutation in &mutations {
            check_mode(&request.metadata, mutation)?;
        }
        self.plan_writes_again(request, mutations)
    }

    /// Plans mutations that have been sent before, even if their table has become transactional since.
    ///
    /// A replica may already have them, so running the statement as a transaction could apply it twice. They bypass
    /// no lock, because transactions cannot use the table until every earlier write has ended (**TD3**).
    pub(super) fn plan_writes_again(
        &self,
        request: &WriteRequest,
        mutations: Vec<Mutation>,
    ) -> Result<Vec<PlannedWrite>, RequestError> {
        let created_millis = self.context.clock.write_millis();
        let epoch = request.metadata.epoch;
        mutations
            .into_iter()
            .map(|mutation| Mutation { epoch, ..mutation })
            .map(|mut mutation| {
                change_entries::stamp(&request.metadata, &mut mutation, || self.new_change_id());
                self.plan_as(WriteKind::New, request, mutation.into(), created_millis)
            })
            .collect()
    }

    pub(crate) fn new_change_id(&self) -> ChangeId {
        ChangeId {
            micros: self.context.clock.next_timestamp().micros().unsigned_abs(),
            unique: self.context.world.random(),
        }
    }

    /// Sends a mutation to its replicas at once. The returned future completes when the client can be answered, and
    /// the remaining work continues in the background.
    #[inline]
    fn write_one(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: PlannedWrite,
    ) -> impl Future<Output = Result<Option<Box<Receipt>>, RequestError>> {
        // The plan is large, so it is consumed before the future is built.
        let attempt = self.write_as_planned(request, planned);
        async move {
            let (written, running) = attempt.await;
            match written {
                Ok(receipt) => Ok(receipt),
                Err(AttemptError::Failed(error)) => Err(error),
                Err(AttemptError::StalePlan(host, timeout_error)) => {
                    Box::pin(self.write_again(request, running, host, timeout_error)).await
                }
            }
        }
    }

    /// Plans and sends a write again, with the same timestamp, until no replica rejects the plan.
    /// Acknowledgements under earlier plans do not count.
    async fn write_again(
        self: &Arc<Self>,
        request: &WriteRequest,
        mut running: Arc<InFlightWrite<W>>,
        mut host: HostId,
        mut timeout_error: RequestError,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        let mut request = request.clone();
        loop {
            if !self.replan(&mut request, host).await {
                return Err(timeout_error);
            }
            let Ok(mut mutations) = running.mutation().map(|mutation| vec![mutation]) else {
                return Err(timeout_error);
            };
            change_entries::replan(&request.metadata, &mut mutations);
            match self.add_view_entries(&request.metadata, &mut mutations) {
                Ok(false) => {}
                // A view of the table was created in the meantime.
                Ok(true) => {
                    return match self.write_logged(&request, mutations).await {
                        Ok(receipt) => Ok(receipt),
                        Err(_) => Err(timeout_error),
                    };
                }
                Err(_) => return Err(timeout_error),
            }
            let planned = self.plan_writes_again(&request, mutations);
            let planned =
                planned.and_then(|mut planned| planned.pop().ok_or_else(|| timeout_error.clone()));
            let planned = match planned {
                Ok(planned) => planned,
                Err(gone @ RequestError::Invalid(_)) => return Err(gone),
                // Mutations were already sent, so the error must not claim that nothing was written.
                Err(_) => return Err(timeout_error),
            };
            let written;
            (written, running) = self.write_as_planned(&request, planned).await;
            match written {
                Ok(receipt) => return Ok(receipt),
                Err(AttemptError::Failed(error)) => return Err(error),
                Err(AttemptError::StalePlan(next, late)) => (host, timeout_error) = (next, late),
            }
        }
    }

    /// Catches up with the metadata of `host` and puts the new snapshot in `request`. Returns `false` if the request's
    /// deadline has passed.
    pub(crate) async fn replan(&self, request: &mut WriteRequest, host: HostId) -> bool {
        self.context.metrics.replanned();
        self.metadata_service
            .catch_up_to(host, request.metadata.epoch.next())
            .await;
        request.metadata = self.context.current_metadata();
        !request.deadline.has_passed(self.context.now())
    }

    /// Sends a write at once. The returned future completes when the client can be answered.
    pub(crate) fn write_as_planned(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: PlannedWrite,
    ) -> impl Future<Output = (AttemptResult, Arc<InFlightWrite<W>>)> {
        let mut details = request.wants_holders().then(|| {
            Box::new(WriteDetails {
                partition: (planned.mutation.table, planned.mutation.token()),
                change_id: if request.wants_receipt {
                    planned.mutation.change_ids().next()
                } else {
                    None
                },
                planned_after: self.since(request),
                sent_after: Duration::ZERO,
            })
        });
        let running = InFlightWrite::begin(self, request, planned);
        if let Some(details) = &mut details {
            details.sent_after = self.since(request);
        }
        async move {
            let outcome = running.answered().await;
            running.record_times(request, outcome.is_ok());
            if let Err(AttemptError::Failed(error)) = &outcome {
                running.explain_failure(request, error);
            }
            let result = match &details {
                Some(details) => self.report(request, &running, details, outcome),
                None => outcome.map(|superseded| superseded_receipt(request, superseded)),
            };
            (result, running)
        }
    }

    /// Delivers a late write (one that was created earlier, at `created_millis`, such as a replayed batch) to its
    /// current replicas, directly or as a hint. Returns `true` if it was delivered or is obsolete, and `false` if the
    /// caller must retry.
    pub(crate) async fn write_late(
        self: &Arc<Self>,
        mutation: Mutation,
        created_millis: u64,
    ) -> bool {
        let metadata = self.context.current_metadata();
        let Some(table) = metadata.table_by_id(mutation.table) else {
            // The table was dropped, unless this node has not learned of it yet.
            return metadata.epoch >= mutation.epoch;
        };
        if predates_legacy_truncation(self.context.engine(), mutation.table, created_millis) {
            return true;
        }
        let late_after = self.replica.watermarks.grace_secs(table);
        if !accepts_late_writes(table)
            && is_past_gc_grace(
                created_millis,
                late_after,
                self.context.clock.expiry_millis(),
            )
        {
            return true;
        }
        let request = &WriteRequest {
            write_type: WriteType::Batch,
            // Replicas that are down get a hint.
            ..self.internal_write_request(&metadata, ConsistencyLevel::Any)
        };
        let Ok(planned) = self.plan_as(WriteKind::Late, request, mutation.into(), created_millis)
        else {
            return false;
        };
        InFlightWrite::begin(self, request, planned).settled().await
    }

    /// Rejects a mutation that is too large for the commit log. Neither it nor its hints could ever be
    /// applied.
    pub(crate) fn refuse_oversized(
        &self,
        request: &WriteRequest,
        mutation: &EncodedMutation,
    ) -> Result<(), RequestError> {
        let (bytes, bytes_max) = (
            mutation.encoded_len() + change_entries::headroom(mutation),
            self.context.config.mutation_bytes_max,
        );
        if bytes <= bytes_max {
            return Ok(());
        }
        let table = request.metadata.table_by_id(mutation.table);
        let (keyspace, table) = table.map_or(("system", "batches"), |table| {
            (table.keyspace.as_str(), table.name.as_str())
        });
        let token = mutation.token();
        Err(RequestError::Invalid(format!(
            "Rejected an oversized mutation ({bytes}/{bytes_max}) for keyspace: {keyspace}. Top keys are: {table} at token {token}"
        )))
    }

    /// Plans one mutation that was created at `created_millis`.
    pub(crate) fn plan_write(
        &self,
        request: &WriteRequest,
        mutation: EncodedMutation,
        created_millis: u64,
    ) -> Result<PlannedWrite, RequestError> {
        check_mode(&request.metadata, &mutation)?;
        self.plan_as(WriteKind::New, request, mutation, created_millis)
    }

    #[inline]
    fn plan_as(
        &self,
        kind: WriteKind,
        request: &WriteRequest,
        mutation: EncodedMutation,
        created_millis: u64,
    ) -> Result<PlannedWrite, RequestError> {
        self.refuse_oversized(request, &mutation)?;
        let metadata = &request.metadata;
        let table = metadata
            .table_by_id(mutation.table)
            .ok_or_else(|| RequestError::Invalid("the table has been dropped".to_owned()))?;
        let requirement = match kind {
            WriteKind::Late => Requirement::Delivery,
            _ if table.view.is_some() => Requirement::of_round(request.level),
            _ => Requirement::Level(request.level),
        };
        let (token, datacenter) = (mutation.token(), &self.context.identity().datacenter);
        let plan = match self.plan_replicas(metadata, table, token, requirement, datacenter) {
            Ok(plan) => plan,
            Err(error) => {
                request
                    .recorder
                    .failed(|| self.unsent_receipt(request, (table.id, token)));
                return Err(error);
            }
        };
        self.context.fencing.check_not_superseded()?;
        self.hint_store.refuse_when_hints_overflow(&plan)?;
        if matches!(kind, WriteKind::New) {
            self.behind.admit(&self.context, &plan, &mutation)?;
        }
        // Peers need the bytes in one piece. A write that waits for them must not hold the parts as well.
        let me = self.context.me();
        let mut replicas = plan.contacts.iter().chain(&plan.down);
        let encoding = if replicas.all(|replica| replica.host_id == me) {
            mutation.encoding().clone()
        } else {
            mutation.bytes().clone().into()
        };
        let hint = PendingHint {
            mutation: encoding,
            created_millis,
            gc_grace_secs: self.replica.watermarks.grace_secs(table),
        };
        let deletes_counters =
            table.is_counter() && matches!(kind, WriteKind::New) && may_delete(&mutation);
        Ok(PlannedWrite {
            deletes_counters,
            hint,
            mutation,
            plan,
            kind,
        })
    }

    /// Plans the commit of a decided LWT: its replicas, and the acknowledgements that the client waits for.
    pub(crate) fn plan_commit(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        key: &Bytes,
        level: ConsistencyLevel,
        datacenter: &Arc<str>,
    ) -> Result<WritePlan, RequestError> {
        self.plan_replicas(
            metadata,
            table,
            Token::of_key(key),
            Requirement::Level(level),
            datacenter,
        )
    }

    #[inline]
    fn plan_replicas(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        token: Token,
        requirement: Requirement,
        datacenter: &Arc<str>,
    ) -> Result<WritePlan, RequestError> {
        let keyspace = metadata
            .keyspace(&table.keyspace)
            .map_err(|missing| RequestError::Invalid(missing.to_string()))?;
        let replicas = metadata.table_replicas(keyspace, table, token);
        let (level, replicas) = match requirement {
            Requirement::Level(level) => (level, replicas),
            Requirement::Quorum => (ConsistencyLevel::Quorum, replicas.without_minimum()),
            Requirement::Delivery => (ConsistencyLevel::Any, replicas.without_minimum()),
        };
        let (strategy, is_up) = (
            &keyspace.replication,
            self.context.peers.write_liveness(table.id),
        );
        if table.is_transactional() && needs_quorum_too(level) {
            if has_no_local_replica(level, strategy, datacenter) {
                return WritePlan::new(
                    ConsistencyLevel::Quorum,
                    strategy,
                    &replicas,
                    datacenter,
                    is_up,
                );
            }
            return WritePlan::with_quorum(level, strategy, &replicas, datacenter, is_up);
        }
        let mut plan = WritePlan::new(level, strategy, &replicas, datacenter, is_up);
        if plan.is_err()
            && matches!(level, ConsistencyLevel::One | ConsistencyLevel::LocalOne)
            && !table.is_counter()
        {
            let serves = |host| self.context.fencing.serves_level_one(host);
            plan = WritePlan::new(level, strategy, &replicas, datacenter, serves).or(plan);
        }
        plan
    }

    /// Starts to deliver a decided LWT to all replicas, with hints for those that are down. The LWT read its rows at
    /// `since_millis`, and can no longer be rejected. Returns the running write, and whether enough replicas are up for
    /// the request's consistency level.
    pub(crate) fn write_decided(
        self: &Arc<Self>,
        request: &WriteRequest,
        table: &TableSchema,
        decided: EncodedMutation,
        since_millis: u64,
        datacenter: &Arc<str>,
        votes: Option<&Arc<ProposalVotes>>,
    ) -> Result<(Arc<InFlightWrite<W>>, bool), RequestError> {
        let (metadata, token) = (&request.metadata, decided.token());
        let plan_at =
            |requirement| self.plan_replicas(metadata, table, token, requirement, datacenter);
        let plan = plan_at(Requirement::of_round(request.level));
        let can_meet_level = plan.is_ok();
        let planned = PlannedWrite {
            hint: PendingHint {
                mutation: decided.bytes().clone().into(),
                created_millis: since_millis,
                gc_grace_secs: self.replica.watermarks.grace_secs(table),
            },
            mutation: decided,
            plan: plan.or_else(|_| plan_at(Requirement::Delivery))?,
            kind: WriteKind::Decided(votes.map_or_default(Arc::downgrade)),
            deletes_counters: false,
        };
        Ok((InFlightWrite::begin(self, request, planned), can_meet_level))
    }

    /// Replicates the result of a counter increment that this node has applied. The write must not be rejected now,
    /// because the client would retry and the increment would count twice. It is sent before this call returns.
    pub(crate) fn write_counted(
        self: &Arc<Self>,
        request: &WriteRequest,
        planned: &PlannedWrite,
        counted: EncodedMutation,
    ) -> impl Future<Output = AttemptResult> {
        let planned = PlannedWrite {
            hint: PendingHint {
                mutation: counted.bytes().clone().into(),
                ..planned.hint
            },
            mutation: counted,
            plan: planned.plan.clone(),
            kind: WriteKind::Counted,
            deletes_counters: false,
        };
        self.write_as_planned(request, planned)
            .map(|(result, _)| result)
    }

    /// Returns the time since the start of the request, or zero if no receipt is wanted.
    fn since(&self, request: &WriteRequest) -> Duration {
        if request.wants_receipt {
            self.context.now().since(request.started)
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
mod tests;
