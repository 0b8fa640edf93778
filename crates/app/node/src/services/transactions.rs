//! Coordinates transactions: sends the steps that [`quorate_transaction::Coordinator`] returns to the leaders of their
//! partitions, and converts its outcome to a result. `recovery.rs` ends the transactions that others have abandoned,
//! and `reads.rs` limits the rows that are in flight. `crates/core/transaction/README.md` has a map of the feature.

mod reads;
mod recovery;

pub(crate) use reads::snapshot_too_large;

use super::lwt::{
    ClientRequestId, LwtService, RequestIdentity, SerialRequest, Statements, StepReply,
};
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::recorder::{Recorder, WAITED_FOR_LOCK};
use crate::coordinator::session::Session;
use crate::coordinator::write_path::Writer;
use crate::metrics::{MetricSource, Samples, catalogue};
use crate::replica::acceptor::unix_micros;
use bytes::Bytes;
use futures_util::future::{join_all, select};
use quorate_cluster::{Level, Metadata, Setting};
use quorate_coordinator::{
    Guarantee, PartitionReceipt, PartitionRole, Receipt, TransactionReceipt, mode_has_changed,
};
use quorate_data::paxos_state::{Commit, KeptResult, PaxosInstance, RequestId, Step, StepResult};
use quorate_data::read::ExpiryWindow;
use quorate_lwt::accept::{cleanup_level, needs_only_majority};
use quorate_lwt::evaluate::READ_LIMIT;
use quorate_lwt::leader::Backoff;
use quorate_request::{RESULT_BYTES_MAX, Reservation, Share};
use quorate_transaction::limits::{READ_BYTES_MAX, horizon};
use quorate_transaction::{Action, Call, Coordinator, Failure, Member, Outcome, Replies, Reply};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, Deadline, NowInSeconds, RequestError, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The attempts that follow each other without a pause.
const PROMPT_ATTEMPTS: u32 = 2;

/// Determines from the encoded rows of a read-only transaction whether expiry in a window changes its result.
pub(crate) type ExpiryCheck<'a> = &'a (dyn Fn(&[Vec<Bytes>], ExpiryWindow) -> bool + Sync);

/// A transaction to run.
pub(crate) struct TransactionRequest<'a> {
    /// The parameters of its steps. The partition is the primary, and the level is that of its writes.
    pub(crate) serial: SerialRequest,
    pub(crate) members: Vec<Member>,
    /// The statements of a transaction that may write, and their plans on this node.
    pub(crate) commit: Option<(Commit, &'a Statements)>,
    /// The time at which the reads evaluate TTLs, if later attempts may advance it, and the check whether one must.
    pub(crate) time: Option<(NowInSeconds, ExpiryCheck<'a>)>,
    pub(crate) client_id: Option<ClientRequestId>,
    /// Whether the client needs the rows, even if an earlier attempt has committed the transaction.
    pub(crate) needs_rows: bool,
    pub(crate) session: &'a Session,
    /// The memory of the client's connection, to which the rows are charged.
    pub(crate) share: Option<&'a Share>,
}

/// The result of a successful transaction.
pub(crate) struct Completed {
    /// The encoded rows of each partition, unless they were lost with the reply of the Commit and not kept.
    pub(crate) rows: Option<Vec<Vec<Bytes>>>,
    pub(crate) has_written: bool,
    /// The time at which TTLs were evaluated, if it can differ from the request's.
    pub(crate) time: Option<NowInSeconds>,
    pub(crate) receipt: Option<Box<Receipt>>,
    /// The memory that is reserved for the rows.
    pub(crate) held: Reservation,
}

/// Coordinates transactions, and resolves abandoned ones.
pub(crate) struct TransactionService<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
    lwt: Arc<LwtService<W>>,
    /// The locks that this node is checking or resolving.
    resolving: Mutex<BTreeSet<(PaxosInstance, RequestId)>>,
    /// Whether the engine had lost writes at startup, and so perhaps markers.
    has_lost_writes: bool,
    /// The attempts of transactions after their first.
    retries: AtomicU64,
    /// The locks and commit records that this node has resolved in place of their coordinators.
    recoveries: AtomicU64,
}

impl<W: World> TransactionService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        writer: &Arc<Writer<W>>,
        lwt: &Arc<LwtService<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            writer: writer.clone(),
            lwt: lwt.clone(),
            resolving: Mutex::default(),
            has_lost_writes: quorate_engine::Health::lost_writes(context.engine()).is_some(),
            retries: AtomicU64::new(0),
            recoveries: AtomicU64::new(0),
        })
    }

    /// Starts the jobs that end abandoned transactions. They must run while the node joins.
    pub(crate) fn start_jobs(self: &Arc<Self>) {
        let jobs = self.context.jobs();
        jobs.spawn("overdue locks", self, Self::resolve_overdue_locks);
        jobs.spawn("transaction markers", self, Self::follow_markers);
    }

    /// Runs a transaction. If the future is dropped, a resolver removes its locks.
    pub(crate) async fn run(
        self: &Arc<Self>,
        request: TransactionRequest<'_>,
    ) -> Result<Completed, RequestError> {
        let context = &self.context;
        context.clock.check_time_is_known()?;
        let identity = self.lwt.identity(request.client_id);
        let (commit, statements) = request.commit.unzip();
        let (time, expiry_check) = request.time.unzip();
        let mut run = Run {
            service: self,
            serial: request.serial,
            statements,
            session: request.session,
            identity,
            read_bytes: AtomicUsize::new(0),
            held: Mutex::new(request.share.map_or_default(Share::nothing)),
            snapshot_bytes_max: request
                .share
                .map_or(RESULT_BYTES_MAX, Share::result_bytes_max),
            waits: BTreeMap::new(),
            receipt: None,
        };
        let mut coordinator =
            Coordinator::new(context.me(), request.members, commit, identity.was_sent)
                .ok_or_else(|| {
                    RequestError::Server(
                        "internal error: a transaction has no partition".to_owned(),
                    )
                })?
                .with_time(time);
        let (mut backoff, mut running) = (Backoff::default(), None);
        loop {
            match coordinator.action() {
                Action::Begin => {
                    drop(running.take());
                    if coordinator.attempts() >= PROMPT_ATTEMPTS {
                        context
                            .world
                            .sleep(backoff.pause(Duration::ZERO, context.world.random()))
                            .await;
                    }
                    match run.prepare_attempt(&coordinator).await {
                        Ok(()) => {
                            let attempt = self.lwt.new_request_id();
                            running = Some(self.lwt.attempts.begin(attempt));
                            coordinator.advance_time(context.clock.now_in_seconds());
                            coordinator.begin(
                                attempt,
                                run.serial.metadata.epoch,
                                self.horizon(&run.serial.metadata),
                            );
                        }
                        Err(error) => coordinator.give_up(error),
                    }
                }
                Action::Call(calls) => {
                    run.identity.was_sent = coordinator.has_doubt();
                    coordinator.on_replies(run.send_all(calls).await);
                    if let Some(is_changed) = expiry_check {
                        coordinator.check_expiry(context.clock.now_in_seconds(), is_changed);
                    }
                    coordinator.retry_unknown(|| run.is_outdated_key());
                }
                Action::Answer {
                    mut outcome,
                    cleanup,
                } => {
                    if !cleanup.is_empty() {
                        let service = self.clone();
                        context.world.spawn(Box::pin(async move {
                            service.send_internal(cleanup).await;
                        }));
                    }
                    if let Outcome::Applied {
                        is_confirmed: is_confirmed @ false,
                    } = &mut outcome
                    {
                        *is_confirmed = Box::pin(run.confirm_level(coordinator.members())).await;
                    }
                    let kept = if request.needs_rows
                        && outcome == (Outcome::Applied { is_confirmed: true })
                    {
                        Box::pin(self.lwt.kept_result(&run.serial, run.identity.id)).await
                    } else {
                        None
                    };
                    return run.conclude(&coordinator, outcome, kept);
                }
            }
        }
    }

    /// Returns the time after which a ballot is far in the future, if such partitions can take part in transactions.
    fn horizon(&self, metadata: &Metadata) -> Option<u64> {
        (metadata.level >= Level::OWN_TIMESTAMPS).then(|| horizon(unix_micros(&self.context.clock)))
    }

    /// Sends steps that no client waits for.
    async fn send_internal(&self, calls: Vec<Call>) -> Replies<RequestError> {
        let (context, started) = (&self.context, self.context.now());
        let sent = calls.into_iter().map(|call| async move {
            let metadata = context.current_metadata();
            let serial = SerialRequest {
                level: cleanup_level(&metadata, call.partition.table),
                metadata,
                instance: call.partition.clone(),
                serial_level: ConsistencyLevel::Serial,
                started,
                compiled_after: Duration::ZERO,
                deadline: Deadline(started.after(context.live.duration(Setting::WriteTimeout))),
                wants_receipt: false,
                recorder: Recorder::default(),
            };
            self.send(&serial, &mut self.lwt.identity(None), call, &[])
                .await
                .reply
        });
        join_all(sent).await
    }

    /// Sends one step.
    async fn send(
        &self,
        serial: &SerialRequest,
        identity: &mut RequestIdentity,
        call: Call,
        statements: &Statements,
    ) -> StepReply {
        let metadata = &serial.metadata;
        if metadata.epoch >= call.epoch && metadata.table_by_id(call.partition.table).is_none() {
            // The table was drained before it was dropped, so it had no lock or record (TD1).
            let result = StepResult::Done {
                lock: None,
                records: Vec::new(),
            };
            return StepReply {
                reply: Ok(Reply { result, ballot: 0 }),
                receipt: None,
                lock_wait: Duration::ZERO,
            };
        }
        Box::pin(
            self.lwt
                .send_step(serial, identity, call.request, statements),
        )
        .await
    }
}

impl<W: World> MetricSource for TransactionService<W> {
    /// Adds the counters, and the gauges of this replica's locks, to `samples`.
    fn write_metrics(&self, samples: &mut Samples) {
        let retries = self.retries.load(Ordering::Relaxed);
        samples.put(&catalogue::TRANSACTION_RETRIES, &[], retries as f64);
        let recoveries = self.recoveries.load(Ordering::Relaxed);
        samples.put(&catalogue::TRANSACTION_RECOVERIES, &[], recoveries as f64);
        let mut locks = self.context.markers.open();
        locks.retain(|marker| marker.lock.is_some());
        samples.put(&catalogue::TRANSACTION_LOCKS, &[], locks.len() as f64);
        let now = self.context.now();
        let oldest = locks.iter().map(|marker| now.since(marker.since)).max();
        let age = oldest.unwrap_or_default().as_secs_f64();
        samples.put(&catalogue::TRANSACTION_LOCK_AGE, &[], age);
    }
}

/// The state of one transaction on its coordinator, apart from the protocol's.
struct Run<'a, W: World> {
    service: &'a TransactionService<W>,
    /// Has the metadata of the current attempt.
    serial: SerialRequest,
    /// The plans of a transaction that may write.
    statements: Option<&'a Statements>,
    session: &'a Session,
    identity: RequestIdentity,
    /// The size of the rows that the current attempt has received.
    read_bytes: AtomicUsize,
    /// The memory that is reserved for those rows.
    held: Mutex<Reservation>,
    /// The limit on those rows if they are a page of a plain SELECT.
    snapshot_bytes_max: usize,
    /// The time for which all attempts have waited for locks at each partition.
    waits: BTreeMap<PaxosInstance, Duration>,
    /// The receipt of the step that has decided the transaction, or has failed.
    receipt: Option<Box<Receipt>>,
}

impl<W: World> Run<'_, W> {
    /// Returns whether the request has an idempotency key, and a drain or a change of mode has outdated its attempt. A
    /// leader then cannot say whether an earlier attempt was applied.
    fn is_outdated_key(&self) -> bool {
        let (table, epoch) = (self.serial.instance.table, self.serial.metadata.epoch);
        let metadata = self.service.context.current_metadata();
        self.identity.is_clients && metadata.transactions.is_fenced(table, epoch)
    }

    /// Waits for the drains of the transaction's tables, and checks that an attempt can succeed before it locks anything.
    async fn prepare_attempt(
        &mut self,
        coordinator: &Coordinator<RequestError>,
    ) -> Result<(), RequestError> {
        let (context, members) = (&self.service.context, coordinator.members());
        let is_paused = |metadata: &Metadata| {
            let is_draining = |member: &Member| {
                metadata
                    .transactions
                    .drain_step(member.instance.table)
                    .is_some()
            };
            members.len() > 1 && members.iter().any(is_draining)
        };
        let mut seen = context.changes.last();
        let metadata = loop {
            let (metadata, left) = (
                context.current_metadata(),
                self.serial.deadline.remaining(context.now()),
            );
            if left.is_zero() {
                return Err(timeout(ConsistencyLevel::Serial, 0, 1, false));
            }
            if !is_paused(&metadata) {
                break metadata;
            }
            select(
                pin!(context.changes.after(seen)),
                pin!(context.world.sleep(left)),
            )
            .await;
            seen = context.changes.last();
        };
        for member in members {
            let table = metadata
                .table_by_id(member.instance.table)
                .ok_or_else(|| RequestError::Invalid("the table has been dropped".to_owned()))?;
            // A single partition takes no lock, so its leader can still settle an earlier attempt and record an
            // idempotency key. A plain write could do neither.
            let needs_record =
                members.len() == 1 && (coordinator.has_doubt() || self.identity.is_clients);
            if !table.is_transactional() && !needs_record {
                return Err(mode_has_changed(table));
            }
            if members.len() > 1 {
                let level = if member.is_written {
                    self.serial.level
                } else {
                    ConsistencyLevel::Quorum
                };
                let datacenter = &context.identity().datacenter;
                self.service.writer.plan_commit(
                    &metadata,
                    table,
                    &member.instance.key,
                    level,
                    datacenter,
                )?;
            }
        }
        if coordinator.attempts() > 0 {
            self.service.retries.fetch_add(1, Ordering::Relaxed);
        }
        self.serial.metadata = metadata;
        self.read_bytes = AtomicUsize::new(0);
        Ok(())
    }

    async fn send_all(&mut self, calls: Vec<Call>) -> Replies<RequestError> {
        let sent = self.send_within_budget(calls).await;
        let mut replies = Vec::with_capacity(sent.len());
        for Sent {
            partition,
            is_evaluation,
            commit_id,
            step,
        } in sent
        {
            self.identity.id = commit_id.unwrap_or(self.identity.id);
            if let (Ok(reply), Some(receipt)) = (&step.reply, &step.receipt) {
                let token = Token::of_key(&partition.key);
                let (session, context) = (self.session, &self.service.context);
                if names_holders(&reply.result) {
                    session.decided(context, partition.table, token, false, receipt);
                } else {
                    session.on_majority(context, partition.table, token, receipt);
                }
            }
            if step.receipt.is_some()
                && (step.reply.is_err() || is_evaluation && partition == self.serial.instance)
            {
                self.receipt = step.receipt;
            }
            if is_evaluation && self.serial.wants_receipt {
                *self.waits.entry(partition).or_default() += step.lock_wait;
            }
            replies.push(step.reply);
        }
        replies
    }

    async fn send(&self, call: Call) -> Sent {
        let service = self.service;
        let mut serial = SerialRequest {
            instance: call.partition.clone(),
            ..self.serial.clone()
        };
        let (mut is_commit, mut is_limited, mut is_evaluation) = (false, false, true);
        let mut is_paged = false;
        match &call.request.step {
            Step::Commit(_) => is_commit = true,
            Step::Read { reads, .. } | Step::Lock { reads, .. } => {
                serial.level = ConsistencyLevel::Quorum;
                // A read that only validates a snapshot has no commands.
                is_limited = !reads.commands.is_empty();
                is_paged = reads.is_paged;
            }
            step => {
                // These steps do not depend on the attempt's epoch, and its replicas may have changed.
                serial.metadata = service.context.current_metadata();
                is_evaluation = false;
                serial.level = match step {
                    Step::Finish { write: Some(_), .. } => serial.level,
                    // The client's success may rest on this step, so it must satisfy the table's minimum level.
                    Step::Resolve { .. } => ConsistencyLevel::Quorum,
                    _ => cleanup_level(&serial.metadata, call.partition.table),
                };
            }
        }
        let (mut identity, statements) = match self.statements {
            Some(statements) if is_commit => (self.identity, statements),
            _ => (service.lwt.identity(None), &[][..]),
        };
        let bytes_max = if is_paged {
            self.snapshot_bytes_max
        } else {
            READ_BYTES_MAX
        };
        let is_over_limit = || is_limited && self.read_bytes.load(Ordering::Relaxed) > bytes_max;
        let too_large = || {
            Err(Failure::Refused(if is_paged {
                snapshot_too_large()
            } else {
                RequestError::Invalid(READ_LIMIT.to_owned())
            }))
        };
        let partition = call.partition.clone();
        let mut step = if is_over_limit() {
            StepReply {
                reply: too_large(),
                receipt: None,
                lock_wait: Duration::ZERO,
            }
        } else {
            service.send(&serial, &mut identity, call, statements).await
        };
        if let Ok(Reply {
            result: StepResult::Read { rows, .. } | StepResult::Locked(rows),
            ..
        }) = &step.reply
        {
            let bytes: usize = rows.iter().map(Bytes::len).sum();
            let total = self.read_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
            if is_over_limit() {
                step.reply = too_large();
            } else if is_limited && let Err(exhausted) = lock(&self.held).resize(total) {
                // The step may be repeated.
                self.read_bytes.fetch_sub(bytes, Ordering::Relaxed);
                step.reply = Err(Failure::Refused(exhausted.into()));
            }
        }
        Sent {
            partition,
            is_evaluation,
            commit_id: is_commit.then_some(identity.id),
            step,
        }
    }

    fn conclude(
        mut self,
        coordinator: &Coordinator<RequestError>,
        outcome: Outcome<RequestError>,
        kept: Option<KeptResult>,
    ) -> Result<Completed, RequestError> {
        let mut receipt = self.receipt.take();
        if let Some(receipt) = &mut receipt {
            receipt.transaction = Some(Box::new(self.describe(coordinator)));
        }
        let serial = &self.serial;
        match outcome {
            Outcome::Failed(_)
            | Outcome::Evaluated {
                has_written: false, ..
            } => {}
            Outcome::Unknown(_) => serial.recorder.may_take_effect(), // OC1
            Outcome::Evaluated { .. } | Outcome::Applied { .. } | Outcome::AppliedLate(_) => {
                serial.recorder.note_applied();
            }
        }
        let time = kept.as_ref().map(|kept| kept.now).or(coordinator.time());
        let (rows, has_written) = match outcome {
            Outcome::Evaluated { rows, has_written } => (Some(rows), has_written),
            Outcome::Applied { is_confirmed: true } => (kept.map(|kept| kept.rows), true),
            failed => {
                if let Some(receipt) = receipt {
                    serial.recorder.failed(|| *receipt);
                }
                return Err(self.error_for(failed));
            }
        };
        if let Some(receipt) = &mut receipt {
            receipt.guarantees.add(Guarantee::StrictlySerializable);
        }
        let held = std::mem::take(&mut *lock(&self.held));
        Ok(Completed {
            held,
            rows,
            has_written,
            time,
            receipt,
        })
    }

    /// Brings writes that are only known to be on majorities to the request's level and their table's policy. Returns
    /// whether that has succeeded in every written partition.
    async fn confirm_level(&self, members: &[Member]) -> bool {
        let metadata = self.service.context.current_metadata();
        let confirmations = members
            .iter()
            .filter(|member| {
                member.is_written
                    && !needs_only_majority(&metadata, &member.instance, self.serial.level)
            })
            .map(|member| {
                self.service
                    .lwt
                    .confirm_level(&self.serial, &member.instance, &[])
            });
        join_all(confirmations).await.iter().all(Option::is_some)
    }

    /// Returns the client's error. The error of a step describes only that step, so its kind depends on the outcome.
    fn error_for(&self, outcome: Outcome<RequestError>) -> RequestError {
        let counts = |error: &RequestError| match *error {
            RequestError::ConditionalTimeout {
                level,
                received,
                block_for,
                ..
            }
            | RequestError::ConditionalUnknown {
                level,
                received,
                block_for,
                ..
            }
            | RequestError::ReadTimeout {
                level,
                received,
                block_for,
                ..
            } => Some((level, received, block_for)),
            _ => None,
        };
        let unknown_counts = (ConsistencyLevel::Serial, 0, 1);
        match outcome {
            Outcome::Failed(error) => match counts(&error) {
                Some((level, received, block_for)) if self.statements.is_some() => {
                    timeout(level, received, block_for, false)
                }
                Some((level, received, block_for)) => {
                    // A step reports a timeout behind a lock with these counts.
                    if received == 0 && block_for == 0 {
                        self.serial.recorder.explain(WAITED_FOR_LOCK);
                    }
                    RequestError::ReadTimeout {
                        level,
                        received,
                        block_for: block_for.max(1),
                        data_present: false,
                    }
                }
                None => error,
            },
            Outcome::Unknown(error) => {
                let (_, received, block_for) = counts(&error).unwrap_or(unknown_counts);
                RequestError::ConditionalUnknown {
                    level: ConsistencyLevel::Serial,
                    received,
                    block_for,
                    ticket: format!("0x{:x}", self.serial.instance.ticket(self.identity.id)),
                }
            }
            Outcome::AppliedLate(error) => {
                let (_, received, block_for) = counts(&error).unwrap_or(unknown_counts);
                // The counts may be those of an earlier round trip of the step, which every replica answered.
                let block_for = block_for.max(1);
                let received = received.min(block_for - 1);
                timeout(self.serial.level, received, block_for, true)
            }
            Outcome::Evaluated { .. } | Outcome::Applied { .. } => {
                timeout(self.serial.level, 0, 1, true)
            }
        }
    }

    fn describe(&self, coordinator: &Coordinator<RequestError>) -> TransactionReceipt {
        let partition = |member: &Member| PartitionReceipt {
            table: self
                .serial
                .metadata
                .table_by_id(member.instance.table)
                .map_or_default(|table| table.full_name()),
            token: Token::of_key(&member.instance.key),
            role: match member.is_written {
                _ if coordinator.is_lock_free() => PartitionRole::Snapshot,
                _ if member.instance == self.serial.instance => PartitionRole::Primary,
                true => PartitionRole::WriteLock,
                false => PartitionRole::ReadLock,
            },
            lock_wait: self
                .waits
                .get(&member.instance)
                .copied()
                .unwrap_or_default(),
        };
        TransactionReceipt {
            attempts: coordinator.attempts(),
            partitions: coordinator.members().iter().map(partition).collect(),
            false_condition: None,
        }
    }
}

/// Returns whether the replicas in a step's receipt have all rows that it has read or written. An acceptor may lack the
/// rows that the round read elsewhere, and those that a repeated step found already written.
const fn names_holders(result: &StepResult) -> bool {
    match result {
        StepResult::Committed {
            rows: Some(rows), ..
        } => rows.is_empty(),
        _ => !result.is_proposed(),
    }
}

/// A step that has ended.
struct Sent {
    partition: PaxosInstance,
    /// Whether it reads or evaluates rows, and so may have waited for a lock.
    is_evaluation: bool,
    /// The request ID of a Commit, which its leader may have replaced.
    commit_id: Option<RequestId>,
    step: StepReply,
}

const fn timeout(
    level: ConsistencyLevel,
    received: u32,
    block_for: u32,
    is_applied: bool,
) -> RequestError {
    RequestError::ConditionalTimeout {
        level,
        received,
        block_for,
        contentions: 0,
        is_applied,
    }
}

/// Returns the error for a transaction that is applied, but whose result was lost. No replica is missing.
pub(crate) const fn applied_without_result(level: ConsistencyLevel) -> RequestError {
    timeout(level, 0, 0, true)
}
