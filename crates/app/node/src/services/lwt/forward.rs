//! Forwards an LWT or serial read from its coordinator to the partition's leader (step C3), trying one leader after
//! another, and converts the leader's answer to a result and a receipt (step C8).

use super::receipt::{has_committed, has_proposed, record_contention, record_times, report_in};
use super::{
    ClientRequestId, LwtService, Outcome, RequestIdentity, SerialRequest, Statements,
    datacenter_bytes, shortfall,
};
use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::context::world::random_bytes;
use crate::coordinator::recorder::WAITED_FOR_LOCK;
use crate::replica::acceptor::unix_micros;
use bytes::Bytes;
use quorate_cluster::Level;
use quorate_coordinator::Receipt;
use quorate_data::DataReply;
use quorate_data::paxos_state::{
    Answer, LeaderRequest, Message, Reply, RequestId, RequestKind, RoundReport, Step, StepRequest,
    StepResult,
};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::stand_in::{Usage, stands_in};
use quorate_lwt::{STEPS_BEFORE_PROPOSAL, Voters};
use quorate_transaction::{Failure, time_of_retry};
use quorate_types::{
    Deadline, FailureReason, HostId, NowInSeconds, ProtocolBug, RequestError, Token,
};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// How long past the client's deadline the coordinator waits for the leader, so that the leader can report
/// its progress.
const REPLY_MARGIN: Duration = Duration::from_millis(100);
/// The maximum number of times that a request gets a new id or is sent to another leader.
const REDIRECTS_MAX: u32 = 16;
/// After this many, a leader that can be reached must decide the request itself.
const HANDOVERS_MAX: u32 = 2;
/// After this many, each new id waits for [`NEW_ID_PAUSE`].
const PROMPT_REDIRECTS: u32 = 4;
/// A replica that has just restarted refuses the ids below its promise bound, which can be ahead of the clock.
const NEW_ID_PAUSE: Duration = Duration::from_millis(150);

/// The result of one step of a transaction.
pub(crate) struct StepReply {
    pub(crate) reply: Result<quorate_transaction::Reply, Failure<RequestError>>,
    pub(crate) receipt: Option<Box<Receipt>>,
    /// The time for which the step waited for the locks of other transactions.
    pub(crate) lock_wait: Duration,
}

impl<W: World> LwtService<W> {
    /// Sends a request to the partition's leader and returns the outcome. `statements` holds the request's plans and
    /// values, which are used if this node is the leader.
    pub(crate) async fn decide_serially(
        self: &Arc<Self>,
        request: &SerialRequest,
        client_id: Option<ClientRequestId>,
        kind: RequestKind,
        statements: &Statements,
    ) -> Result<(Outcome, Option<Box<Receipt>>), RequestError> {
        self.context.clock.check_time_is_known()?;
        let mut call = LwtCall::new(self, request, self.identity(client_id), &kind);
        let is_settle = matches!(kind, RequestKind::Settle);
        let (answer, sent_after) = call.try_leaders(kind, statements).await?;
        let answer = if is_settle {
            answer
        } else {
            call.check_level(answer).await
        };
        let receipt = request
            .wants_receipt
            .then(|| self.receipt(request, &answer, is_settle, sent_after))
            .flatten();
        match call.conclude(answer) {
            Ok(outcome) => Ok((outcome, receipt)),
            Err(error) => {
                call.record_failure(receipt);
                Err(error)
            }
        }
    }

    /// Sends a step of a transaction to the partition's leader. `identity` is updated if the step gets a new ID.
    pub(crate) async fn send_step(
        self: &Arc<Self>,
        request: &SerialRequest,
        identity: &mut RequestIdentity,
        step: StepRequest,
        statements: &Statements,
    ) -> StepReply {
        let kind = RequestKind::Step(Box::new(step));
        let mut call = LwtCall::new(self, request, *identity, &kind);
        let (answer, sent_after) = match call.try_leaders(kind, statements).await {
            Ok(answered) => answered,
            Err(error) => {
                let has_doubt = call.was_sent && !call.is_repeatable;
                return StepReply {
                    reply: Err(if has_doubt {
                        Failure::Unknown(error)
                    } else {
                        Failure::Refused(error)
                    }),
                    receipt: None,
                    lock_wait: Duration::ZERO,
                };
            }
        };
        identity.id = call.id;
        let lock_wait = match answer {
            Answer::Step(.., micros) => Duration::from_micros(micros),
            Answer::LockTimeout => self
                .context
                .now()
                .since(request.started)
                .saturating_sub(sent_after),
            _ => Duration::ZERO,
        };
        // Receipts and errors describe a step as the LWT or serial read that it resembles.
        let (result, answer) = match call.check_level(answer).await {
            Answer::Step(result, mut report, _) if result.is_proposed() => {
                if matches!(*result, StepResult::Committed { rows: None, .. }) {
                    // An earlier round has written the rows, so the acceptors of this one may lack them.
                    report.steps.truncate(STEPS_BEFORE_PROPOSAL);
                }
                (Some(*result), Answer::Applied(report))
            }
            Answer::Step(result, report, _) => (Some(*result), Answer::Rows(Bytes::new(), report)),
            // An earlier round or attempt has committed the transaction.
            applied @ Answer::Applied(_) => (
                Some(StepResult::Committed {
                    rows: None,
                    record: None,
                }),
                applied,
            ),
            failed => (None, failed),
        };
        let receipt = request
            .wants_receipt
            .then(|| self.receipt(request, &answer, false, sent_after))
            .flatten();
        let report = report_in(&answer);
        let ballot = report
            .and_then(|report| report.ballot)
            .map_or(0, |ballot| ballot.micros);
        let reply = match result {
            Some(result) => Ok(quorate_transaction::Reply { result, ballot }),
            None => Err(match call.conclude(answer) {
                Err(error @ RequestError::ConditionalUnknown { .. }) => Failure::Unknown(error),
                Err(
                    error @ RequestError::ConditionalTimeout {
                        is_applied: true, ..
                    },
                ) => Failure::Late(error),
                Err(error) => Failure::Refused(error),
                Ok(_) => Failure::Unknown(unexpected_answer()),
            }),
        };
        StepReply {
            reply,
            receipt,
            lock_wait,
        }
    }

    /// Returns the identity of a request: that of the client's idempotency key, or else a new one.
    pub(crate) fn identity(&self, client_id: Option<ClientRequestId>) -> RequestIdentity {
        RequestIdentity {
            id: client_id.map_or_else(|| self.new_request_id(), |client_id| client_id.id),
            is_clients: client_id.is_some_and(|client_id| client_id.is_key),
            was_sent: client_id.is_some_and(|client_id| client_id.was_sent),
        }
    }

    pub(crate) fn new_request_id(&self) -> RequestId {
        RequestId {
            micros: u64::try_from(self.context.clock.next_timestamp().micros()).unwrap_or(0),
            unique: Uuid::from_bytes(random_bytes(&self.context.world)),
        }
    }
}

fn unexpected_answer() -> RequestError {
    RequestError::Server(
        "internal error: the LWT leader answered another kind of request".to_owned(),
    )
}

/// The coordinator's state for one request while it tries leaders.
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts about one request"
)]
struct LwtCall<'a, W: World> {
    lwt: &'a Arc<LwtService<W>>,
    request: &'a SerialRequest,
    /// Whether the request may be repeated freely: a read, or any step but a Commit.
    is_repeatable: bool,
    is_read: bool,
    /// Whether the request is the Commit of an attempt, which must not go to a second leader (**TC1**).
    is_sent_once: bool,
    id: RequestId,
    /// Whether the client chose the id, so that it cannot be replaced.
    has_client_id: bool,
    was_sent: bool,
    /// The leaders that were unreachable or failed.
    tried: Vec<HostId>,
    /// The leaders that have refused the request because too few replicas are up for them.
    unavailable: Vec<HostId>,
    /// The time at which an LWT evaluates TTLs, once a leader has found a value expired.
    later_time: Option<NowInSeconds>,
}

impl<'a, W: World> LwtCall<'a, W> {
    fn new(
        lwt: &'a Arc<LwtService<W>>,
        request: &'a SerialRequest,
        identity: RequestIdentity,
        kind: &RequestKind,
    ) -> Self {
        let (is_repeatable, is_sent_once) = match kind.step() {
            Some(Step::Commit(commit)) => (false, commit.attempt.is_some()),
            Some(_) => (true, false),
            None => (kind.is_read(), false),
        };
        Self {
            lwt,
            request,
            is_repeatable,
            is_read: kind.is_read(),
            is_sent_once,
            id: identity.id,
            has_client_id: identity.is_clients,
            was_sent: identity.was_sent,
            tried: Vec::new(),
            unavailable: Vec::new(),
            later_time: None,
        }
    }

    /// Passes the receipt of a failed request to its recorder.
    fn record_failure(&self, receipt: Option<Box<Receipt>>) {
        if let Some(mut receipt) = receipt {
            for entry in &mut receipt.replicas {
                entry.asked |= self.tried.contains(&entry.replica.host_id);
            }
            self.request.recorder.failed(|| *receipt);
        }
    }

    /// Tries one leader after another. Returns the answer, and the time from the start until the last one was
    /// asked.
    async fn try_leaders(
        &mut self,
        mut kind: RequestKind,
        statements: &Statements,
    ) -> Result<(Answer, Duration), RequestError> {
        let (lwt, request) = (self.lwt, self.request);
        let is_repeatable = self.is_repeatable;
        let (mut redirect, mut failed) = (None, None);
        for redirects in 0..REDIRECTS_MAX {
            let now = lwt.context.now();
            let sent_after = now.since(request.started);
            let leader = match redirect.take() {
                Some(leader) if self.may_follow_redirect(leader) => Some(leader),
                _ => self.next_leader()?,
            };
            let Some(leader) = leader else { break };
            let usual_leader = (redirects == 0 && self.stands_in(leader, &kind)).then_some(leader);
            let leader = usual_leader.map_or(leader, |_| lwt.context.me());
            let timeout = request.deadline.remaining(now);
            if timeout.is_zero() {
                break;
            }
            let leader_request = self.leader_request(&kind, redirects, timeout);
            // C3 Forward the request to the leader, which may be this node.
            let answer = if leader == lwt.context.me() {
                self.lead(leader_request, statements, usual_leader).await
            } else {
                self.ask_peer(leader, leader_request).await
            };
            let elapsed = lwt.context.now().since(request.started);
            if request.recorder.is_delayed(elapsed) {
                record_times(request, leader, answer.as_ref(), sent_after, elapsed);
            } else if let Some(waited @ Answer::Step(.., 1..)) = &answer {
                record_contention(request, waited, elapsed.saturating_sub(sent_after));
            }
            let Some(answer) = answer else { continue };
            match answer {
                Answer::NotLeader(other) => redirect = Some(other),
                Answer::RetryWithNewId if !self.has_client_id => {
                    if redirects >= PROMPT_REDIRECTS {
                        let left = request.deadline.remaining(lwt.context.now());
                        Box::pin(lwt.context.world.sleep(NEW_ID_PAUSE.min(left))).await;
                    }
                    self.id = lwt.new_request_id();
                    self.was_sent = false;
                }
                Answer::Step(result, ..) if self.advances_time(&mut kind, &result) => {}
                // Only `SETTLE` reports that an outcome is forgotten.
                Answer::Forgotten if !matches!(kind, RequestKind::Settle) => {
                    return Ok((Answer::Unknown(RoundReport::default()), sent_after));
                }
                // The leader has done nothing, and may lack links that another has.
                Answer::Unavailable { .. } if self.may_pass_over(leader) => {
                    self.unavailable.push(leader);
                }
                // CD2: this leader has done nothing, but another may have.
                Answer::NotApplied(report) if self.was_sent && !is_repeatable => {
                    return Ok((Answer::Unknown(report), sent_after));
                }
                Answer::Unavailable { .. } | Answer::Overloaded | Answer::LockTimeout
                    if self.was_sent && !is_repeatable =>
                {
                    return Ok((Answer::Unknown(RoundReport::default()), sent_after));
                }
                // The stand-in has proposed nothing, and the usual leader may have the memory that it lacks.
                Answer::Overloaded if usual_leader.is_some() => redirect = usual_leader,
                // The leader has given up early. Another can decide the request, as after a lost reply.
                Answer::Unknown(_)
                    if redirects < HANDOVERS_MAX
                        && !self.is_sent_once
                        && !request
                            .deadline
                            .remaining(lwt.context.now().after(REPLY_MARGIN))
                            .is_zero() =>
                {
                    self.tried.push(leader);
                    self.was_sent = true;
                }
                // Another leader may succeed.
                Answer::Failed(message) => {
                    self.tried.push(leader);
                    failed = Some(message);
                }
                answer => return Ok((answer, sent_after)),
            }
        }
        let report = RoundReport::default();
        let answer = match failed {
            _ if self.was_sent && !is_repeatable => Answer::Unknown(report),
            Some(message) if !request.deadline.has_passed(lwt.context.now()) => {
                Answer::Failed(message)
            }
            _ => Answer::NotApplied(report),
        };
        Ok((answer, lwt.context.now().since(request.started)))
    }

    /// Returns whether this node leads a request in place of the `usual` leader.
    fn stands_in(&self, usual: HostId, kind: &RequestKind) -> bool {
        let (context, me) = (&self.lwt.context, self.lwt.context.me());
        usual != me
            && self.request.metadata.level >= Level::STAND_INS
            && kind.step().is_some_and(|step| {
                stands_in(step, unix_micros(&context.clock), || self.own_usage(usual))
            })
    }

    /// Returns this replica's knowledge of the partition, if it can lead it as well as the `usual` leader.
    fn own_usage(&self, usual: HostId) -> Option<Usage> {
        let (lwt, me) = (self.lwt, self.lwt.context.me());
        let (metadata, instance) = (&self.request.metadata, &self.request.instance);
        let replicas = metadata.replicas_in(instance.table, Token::of_key(&instance.key))?;
        // The other datacenter may have a majority, which this node would need two distant round trips to reach.
        let is_near = *metadata.nodes.get(&usual)?.datacenter == *lwt.context.identity().datacenter;
        let can_lead = replicas.is_natural(me) && lwt.is_healthy(me, instance);
        if !is_near || !can_lead || self.lacks_links(me) {
            return None;
        }
        let promised = lwt.replica.acceptor().promised(instance)?;
        let voters = Voters::of(metadata, instance).ok()?;
        let mut markers = lwt.context.markers.lock();
        let marker = markers.get_mut(instance);
        Some(Usage {
            promised_micros: promised.micros,
            is_own: voters.leader_behind(promised.proposer) == me,
            is_locked: marker.is_some_and(|marker| marker.is_open() && marker.lock.is_some()),
        })
    }

    /// Returns the message for the next leader.
    fn leader_request(
        &self,
        kind: &RequestKind,
        redirects: u32,
        timeout: Duration,
    ) -> LeaderRequest {
        let request = self.request;
        LeaderRequest {
            instance: request.instance.clone(),
            id: self.id,
            was_sent: self.was_sent && !self.is_repeatable,
            may_redirect: redirects < HANDOVERS_MAX,
            epoch: request.metadata.epoch,
            level: request.level,
            datacenter: datacenter_bytes(&self.lwt.context.identity().datacenter),
            timeout_micros: u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX),
            kind: kind.clone(),
        }
    }

    /// Returns whether a request goes to the node that a leader has named. That leader may reach a node that this one
    /// cannot, or that reaches no majority.
    fn may_follow_redirect(&self, leader: HostId) -> bool {
        let context = &self.lwt.context;
        context.peers.is_responsive(leader)
            && context.liveness_for(self.request.instance.table)(leader)
            && !self.lacks_links(leader)
    }

    /// Returns whether others are tried after a leader has answered `Unavailable`. If none succeeds, the first is asked
    /// again, and its answer is final.
    #[cold]
    fn may_pass_over(&self, leader: HostId) -> bool {
        let context = &self.lwt.context;
        let is_up = context.liveness_for(self.request.instance.table);
        !self.unavailable.contains(&leader)
            && self.is_served_by(|host| is_up(host) && !context.silence.contains(host))
            && !ProtocolBug::KeepUsualLeader.is_injected()
    }

    /// Returns whether a leader is known to reach too few replicas for the request.
    fn lacks_links(&self, leader: HostId) -> bool {
        let links = &self.lwt.context.links;
        self.unavailable.contains(&leader)
            || links.has_faults() && !self.is_served_by(|host| links.reaches(leader, host))
    }

    /// Returns whether a leader that has the request has turned out to reach too few replicas, unlike another.
    fn is_stranded(&self, leader: HostId) -> bool {
        self.lwt.context.links.has_faults()
            && self.lacks_links(leader)
            && matches!(self.next_leader(), Ok(Some(next)) if !self.lacks_links(next))
    }

    /// Returns whether some replicas are a quorum of the voters, and satisfy the request's level.
    #[cold]
    fn is_served_by(&self, is_included: impl Fn(HostId) -> bool) -> bool {
        let (metadata, instance) = (&self.request.metadata, &self.request.instance);
        let Some(set) = metadata.replicas_in(instance.table, Token::of_key(&instance.key)) else {
            return false;
        };
        let mut hosts: Vec<HostId> = set.all().map(|replica| replica.host_id).collect();
        hosts.retain(|host| is_included(*host));
        Voters::of(metadata, instance).is_ok_and(|voters| {
            voters
                .electorate
                .is_enough_to_read(|host| hosts.contains(&host))
        }) && self.shortfall(&hosts).is_none()
    }

    /// Gives an LWT a later time, if its leader has found that a value has expired meanwhile. Returns whether it has.
    fn advances_time(&mut self, kind: &mut RequestKind, result: &StepResult) -> bool {
        let (RequestKind::Write { now, .. }, StepResult::Expired(leader_time)) = (kind, result)
        else {
            return false;
        };
        *now = time_of_retry(self.lwt.context.clock.now_in_seconds(), Some(*leader_time));
        self.later_time = Some(*now);
        true
    }

    /// Returns whether the request should stop waiting for a leader, because another can do better.
    fn can_bypass(&self, leader: HostId) -> bool {
        let instance = &self.request.instance;
        self.lwt.can_bypass(instance, leader, &self.tried) || self.is_stranded(leader)
    }

    /// Gives up a leader that may have the request. Returns an answer if no other leader may be asked.
    fn on_no_answer(&mut self, leader: HostId) -> Option<Answer> {
        self.tried.push(leader);
        self.was_sent = true;
        self.is_sent_once
            .then(|| Answer::Unknown(RoundReport::default()))
    }

    /// Leads the request on this node. Like [`Self::ask_peer`], gives up once the leader is silent or cut off.
    async fn lead(
        &mut self,
        leader_request: LeaderRequest,
        statements: &Statements,
        usual_leader: Option<HostId>,
    ) -> Option<Answer> {
        let (lwt, me) = (self.lwt, self.lwt.context.me());
        let led = pin!(lwt.submit_locally(leader_request, statements.to_vec(), usual_leader));
        let can_bypass = || self.can_bypass(me);
        let answer = lwt.context.silence.unless_or_links(led, can_bypass).await;
        answer.or_else(|| self.on_no_answer(me))
    }

    /// Forwards the request to a remote leader. Returns `None` if it is unreachable or gives no valid answer.
    async fn ask_peer(&mut self, leader: HostId, leader_request: LeaderRequest) -> Option<Answer> {
        let lwt = self.lwt;
        let until = Deadline(self.request.deadline.0.after(REPLY_MARGIN));
        let message = PeerRequest::Lwt(Message::Request(leader_request).encode());
        let call = pin!(lwt.context.calls.ask_peer(leader, message, until));
        let can_bypass = || self.can_bypass(leader);
        let reply = lwt.context.silence.unless_or_links(call, can_bypass).await;
        match reply.unwrap_or_else(|| {
            Err(PeerFailure::new(
                FailureReason::Timeout,
                "the node is silent",
            ))
        }) {
            Ok(PeerReply::Lwt(reply)) => match Reply::decode(&reply) {
                Ok(Reply::Answer(answer)) => return Some(answer),
                Ok(_) => {
                    tracing::error!(%leader, "the LWT leader sent an unexpected reply; trying another replica");
                }
                Err(error) => {
                    tracing::error!(%leader, %error, "failed to decode the LWT leader's reply; trying another replica");
                }
            },
            Ok(_) => {}
            Err(failure) if failure.did_nothing => {
                self.tried.push(leader);
                return None;
            }
            Err(failure) => {
                tracing::debug!(%leader, error = failure.message, "no reply from the LWT leader; trying another replica");
            }
        }
        self.on_no_answer(leader)
    }

    /// Returns the first live replica that was not tried yet, preferring those whose disk and clock are healthy,
    /// then those that are not silent, then those that reach enough replicas, and then those in this node's datacenter.
    /// The waiters for a lock need one queue, so a transactional table has the same leader for all datacenters.
    fn next_leader(&self) -> Result<Option<HostId>, RequestError> {
        let lwt = self.lwt;
        let voters = Voters::of(&self.request.metadata, &self.request.instance)?;
        let is_up = lwt.context.liveness_for(self.request.instance.table);
        let live = || {
            let live = voters.replicas.iter();
            let live = live.filter(|one| is_up(one.host_id));
            live.filter(|one| !self.tried.contains(&one.host_id))
        };
        let here = &lwt.context.identity().datacenter;
        let table = self
            .request
            .metadata
            .table_by_id(self.request.instance.table);
        let prefers_local = !table.is_some_and(|table| table.is_transactional());
        let leader = live().min_by_key(|one| {
            (
                lwt.context.health.is_impaired(one.host_id),
                lwt.context.silence.contains(one.host_id),
                self.unavailable.contains(&one.host_id),
                self.lacks_links(one.host_id),
                prefers_local && one.datacenter != *here,
            )
        });
        if leader.is_none() && !self.was_sent && self.tried.is_empty() {
            let required = voters.needed();
            return Err(RequestError::Unavailable {
                level: self.request.serial_level,
                required,
                alive: 0,
                datacenter: None,
            });
        }
        Ok(leader.map(|leader| leader.host_id))
    }

    /// Brings a write that an earlier attempt or a failed leader has applied to its level. The last leader knows only
    /// that a majority has it.
    async fn check_level(&self, answer: Answer) -> Answer {
        let mut report = match answer {
            Answer::Applied(report)
                if !has_proposed(&report) || !self.tried.is_empty() && !has_committed(&report) =>
            {
                report
            }
            answer => return answer,
        };
        let shortfall = if has_proposed(&report) {
            self.shortfall(&report.hosts)
        } else {
            // The replicas that have promised have the write only between them.
            self.majority_shortfall()
        };
        let Some(numbers) = shortfall else {
            return Answer::Applied(report);
        };
        let request = self.request;
        if let Some(hosts) = Box::pin(self.lwt.confirm_level(
            request,
            &request.instance,
            &report.hosts,
        ))
        .await
        {
            report.received = hosts.len() as u32;
            report.hosts = hosts;
            return Answer::Applied(report);
        }
        (report.received, report.block_for) = numbers;
        Answer::AppliedLate(report)
    }

    /// Returns [`Self::shortfall`] for a majority of the voters that does not satisfy the level, if there is one.
    fn majority_shortfall(&self) -> Option<(u32, u32)> {
        let voters = Voters::of(&self.request.metadata, &self.request.instance).ok()?;
        voters
            .weakest_majorities()
            .find_map(|hosts| self.shortfall(&hosts))
    }

    /// Returns the number of `holders` that count for the request's level and the number required, if they are too few.
    fn shortfall(&self, holders: &[HostId]) -> Option<(u32, u32)> {
        let request = self.request;
        let here = &self.lwt.context.identity().datacenter;
        shortfall(
            &request.metadata,
            &request.instance,
            request.level,
            here,
            holders,
        )
    }

    /// Records what an answer proves about the earlier attempts of a write.
    fn record_effect(&self, answer: &Answer) {
        if !self.was_sent || self.is_repeatable {
            return;
        }
        let recorder = &self.request.recorder;
        match answer {
            // A leader gives these answers to a request that was sent before only once a majority has its rejection.
            Answer::Invalid(_) | Answer::RetryWithNewId
                if self.request.metadata.level >= Level::STORED_REJECTIONS =>
            {
                recorder.note_rejected();
            }
            Answer::Invalid(_) | Answer::Forgotten => recorder.may_take_effect(),
            _ => {}
        }
    }

    // C8 Return the result.
    fn conclude(&self, answer: Answer) -> Result<Outcome, RequestError> {
        let serial_level = self.request.serial_level;
        self.record_effect(&answer);
        // If no leader ran a round, the answer does not contain the quorum size.
        let needed = |report: &RoundReport| {
            let voters = Voters::of(&self.request.metadata, &self.request.instance);
            report
                .block_for
                .max(voters.map_or(0, |voters| voters.needed()))
        };
        match answer {
            Answer::Applied(report) => {
                let written_at = report.ballot.map_or(0, |ballot| ballot.micros);
                Ok(Outcome::Applied(written_at))
            }
            Answer::Rows(rows, _) => {
                let rows = DataReply::decode(rows).map_err(|corruption| {
                    RequestError::Server(format!("cannot decode the reply of the partition's LWT leader: {corruption}"))
                })?;
                self.request.recorder.add_scanned(rows.scanned_or_estimate());
                Ok(Outcome::Rows(rows, self.later_time))
            }
            Answer::AppliedLate(report) => {
                // A leader that times out during the commit reports the numbers of its Paxos round.
                let numbers = (report.received, report.block_for);
                let (received, block_for) = if report.received >= report.block_for {
                    self.shortfall(&report.hosts).unwrap_or(numbers)
                } else {
                    numbers
                };
                Err(RequestError::ConditionalTimeout {
                    level: self.request.level,
                    received,
                    block_for,
                    contentions: report.contentions,
                    is_applied: true,
                })
            }
            Answer::NotApplied(report) | Answer::Unknown(report) if self.is_repeatable => {
                Err(RequestError::ReadTimeout {
                    level: serial_level,
                    received: report.received,
                    block_for: needed(&report),
                    data_present: false,
                })
            }
            Answer::NotApplied(report) => Err(RequestError::ConditionalTimeout {
                level: serial_level,
                received: report.received,
                block_for: needed(&report),
                contentions: report.contentions,
                is_applied: false,
            }),
            Answer::Unknown(report) => Err(RequestError::ConditionalUnknown {
                level: serial_level,
                received: report.received,
                block_for: needed(&report),
                ticket: format!("0x{:x}", self.request.instance.ticket(self.id)),
            }),
            Answer::Unavailable {
                level,
                required,
                alive,
            } => Err(RequestError::Unavailable {
                level,
                required,
                alive,
                datacenter: None,
            }),
            Answer::Overloaded => Err(RequestError::Overloaded(
                "too many LWTs are queued for this partition, or its leader lacks the memory to evaluate them; retry later".to_owned(),
            )),
            Answer::Invalid(message) => Err(RequestError::Invalid(message)),
            Answer::Forgotten => Err(RequestError::Invalid(
                "the outcome of this LWT is no longer recorded; read the row to check its current state".to_owned(),
            )),
            // `try_leaders` returns this only if no leader can have proposed a write (CD2).
            Answer::Failed(message) => Err(RequestError::Overloaded(format!(
                "No replica can run a Paxos round for this partition now: {message}"
            ))),
            // `try_leaders` follows redirects.
            Answer::Step(..) | Answer::NotLeader(_) => Err(unexpected_answer()),
            Answer::LockTimeout if self.is_read => {
                self.request.recorder.explain(WAITED_FOR_LOCK);
                Err(RequestError::ReadTimeout {
                    level: serial_level,
                    received: 0,
                    block_for: needed(&RoundReport::default()),
                    data_present: false,
                })
            }
            Answer::LockTimeout => Err(RequestError::ConditionalTimeout {
                level: serial_level,
                received: 0,
                block_for: 0,
                contentions: 0,
                is_applied: false,
            }),
            // A majority has answered, and no replica is missing.
            Answer::RetryWithNewId => Err(RequestError::ConditionalTimeout {
                level: serial_level,
                received: needed(&RoundReport::default()),
                block_for: 0,
                contentions: 0,
                is_applied: false,
            }),
        }
    }
}
