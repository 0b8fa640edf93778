//! Forwards an LWT or serial read from its coordinator to the partition's leader (step C3), trying one leader after
//! another, and converts the leader's answer to a result and a receipt (step C8).

use super::{ClientRequestId, LwtService, Outcome, SerialRequest, Statements, datacenter_bytes};
use crate::World;
use crate::context::world::random_bytes;
use quorate_cluster::Replica;
use quorate_coordinator::{Answer as ReplicaAnswer, Decision, Receipt, ReplicaReceipt, Step};
use quorate_data::DataReply;
use quorate_data::paxos_state::{
    Answer, LeaderRequest, Message, Reply, RequestId, RequestKind, RoundReport,
};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::Voters;
use quorate_types::{Deadline, HostId, RequestError, WriteTimestamp};
use std::time::Duration;
use uuid::Uuid;

/// How long past the client's deadline the coordinator waits for the leader, so that the leader can report
/// its progress.
const REPLY_MARGIN: Duration = Duration::from_millis(100);
/// The maximum number of times that a request gets a new id or is sent to another leader.
const REDIRECTS_MAX: u32 = 16;

impl<W: World> LwtService<W> {
    /// Sends a request to the partition's leader and returns the outcome. `statements` holds the request's plans and
    /// values, which are used if this node is the leader.
    pub(crate) async fn decide_serially(
        &self,
        request: &SerialRequest,
        client_id: Option<ClientRequestId>,
        kind: RequestKind,
        statements: &Statements,
    ) -> Result<(Outcome, Option<Receipt>), RequestError> {
        let mut call = LwtCall {
            lwt: self,
            request,
            is_read: matches!(kind, RequestKind::Read(_)),
            id: client_id.map_or_else(|| self.new_request_id(), |client_id| client_id.id),
            has_client_id: client_id.is_some(),
            was_sent: client_id.is_some_and(|client_id| client_id.was_sent),
            tried: Vec::new(),
        };
        let (answer, sent_after) = call.try_leaders(kind, statements).await?;
        call.conclude(answer, sent_after)
    }

    fn new_request_id(&self) -> RequestId {
        RequestId {
            micros: u64::try_from(self.next_timestamp().micros()).unwrap_or(0),
            unique: Uuid::from_bytes(random_bytes(self.world())),
        }
    }
}

/// The coordinator's state for one request while it tries leaders.
struct LwtCall<'a, W: World> {
    lwt: &'a LwtService<W>,
    request: &'a SerialRequest,
    is_read: bool,
    id: RequestId,
    /// Whether the client chose the id, so that it cannot be replaced.
    has_client_id: bool,
    was_sent: bool,
    /// The leaders that were unreachable or failed.
    tried: Vec<HostId>,
}

impl<W: World> LwtCall<'_, W> {
    /// Tries one leader after another. Returns the answer, and the time from the start until the last one was
    /// asked.
    async fn try_leaders(
        &mut self,
        kind: RequestKind,
        statements: &Statements,
    ) -> Result<(Answer, Duration), RequestError> {
        let (lwt, request) = (self.lwt, self.request);
        let is_read = self.is_read;
        let (mut redirect, mut failed) = (None, None);
        for redirects in 0..REDIRECTS_MAX {
            let now = lwt.now();
            let sent_after = now.since(request.started);
            let leader = match redirect.take() {
                Some(leader) => Some(leader),
                None => self.next_leader()?,
            };
            let Some(leader) = leader else { break };
            let timeout = request.deadline.remaining(now);
            if timeout.is_zero() {
                break;
            }
            let leader_request = LeaderRequest {
                instance: request.instance.clone(),
                id: self.id,
                was_sent: self.was_sent && !is_read,
                may_redirect: redirects < 2,
                epoch: request.metadata.epoch,
                level: request.level,
                datacenter: datacenter_bytes(&lwt.identity().datacenter),
                timeout_micros: u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX),
                kind: kind.clone(),
            };
            // C3 Forward the request to the leader, which may be this node.
            let answer = if leader == lwt.me() {
                lwt.submit_locally(leader_request, statements.to_vec())
                    .await
            } else {
                match self.ask_peer(leader, leader_request).await {
                    Some(answer) => answer,
                    None => continue,
                }
            };
            match answer {
                Answer::NotLeader(other) => redirect = Some(other),
                Answer::RetryWithNewId if self.has_client_id => {
                    return Ok((Answer::NotApplied(RoundReport::default()), sent_after));
                }
                Answer::RetryWithNewId => {
                    self.id = lwt.new_request_id();
                    self.was_sent = false;
                }
                // Only `SETTLE` reports that an outcome is forgotten.
                Answer::Forgotten if !matches!(kind, RequestKind::Settle) => {
                    return Ok((Answer::Unknown(RoundReport::default()), sent_after));
                }
                // CD2: this leader has done nothing, but another may have.
                Answer::NotApplied(report) if self.was_sent && !is_read => {
                    return Ok((Answer::Unknown(report), sent_after));
                }
                Answer::Unavailable { .. } | Answer::Overloaded if self.was_sent && !is_read => {
                    return Ok((Answer::Unknown(RoundReport::default()), sent_after));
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
            _ if self.was_sent && !is_read => Answer::Unknown(report),
            Some(message) => Answer::Failed(message),
            None => Answer::NotApplied(report),
        };
        Ok((answer, lwt.now().since(request.started)))
    }

    /// Forwards the request to a remote leader. Returns `None` if it is unreachable or gives no valid answer.
    async fn ask_peer(&mut self, leader: HostId, leader_request: LeaderRequest) -> Option<Answer> {
        let lwt = self.lwt;
        let until = Deadline(self.request.deadline.0.after(REPLY_MARGIN));
        let message = PeerRequest::Lwt(Message::Request(leader_request).encode());
        match lwt.ask_peer(leader, message, until).await {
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
        self.tried.push(leader);
        self.was_sent = true;
        None
    }

    /// Returns the first live replica that was not tried yet, preferring those whose disk and clock are healthy,
    /// and then those in this node's datacenter.
    fn next_leader(&self) -> Result<Option<HostId>, RequestError> {
        let lwt = self.lwt;
        let voters = Voters::of(&self.request.metadata, &self.request.instance)?;
        let is_up = lwt.liveness_check();
        let live = || {
            let live = voters.replicas.iter();
            let live = live.filter(|one| is_up(one.host_id));
            live.filter(|one| !self.tried.contains(&one.host_id))
        };
        let here = &lwt.identity().datacenter;
        let leader =
            live().min_by_key(|one| (lwt.is_impaired(one.host_id), one.datacenter != *here));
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

    // C8 Return the result and the receipt.
    fn conclude(
        &self,
        answer: Answer,
        sent_after: Duration,
    ) -> Result<(Outcome, Option<Receipt>), RequestError> {
        let serial_level = self.request.serial_level;
        let receipt = |report: &RoundReport| self.receipt(report, sent_after);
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
                Ok((Outcome::Applied(written_at), receipt(&report)))
            }
            Answer::Rows(rows, report) => {
                let rows = DataReply::decode(rows).map_err(|corruption| {
                    RequestError::Server(format!("cannot decode the reply of the partition's LWT leader: {corruption}"))
                })?;
                Ok((Outcome::Rows(rows), receipt(&report)))
            }
            Answer::AppliedLate(report) => Err(RequestError::ConditionalTimeout {
                level: self.request.level,
                received: report.received,
                block_for: report.block_for,
                contentions: report.contentions,
                is_applied: true,
            }),
            Answer::NotApplied(report) | Answer::Unknown(report) if self.is_read => {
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
                "too many LWTs are queued for this partition; retry later".to_owned(),
            )),
            Answer::Invalid(message) => Err(RequestError::Invalid(message)),
            Answer::Forgotten => Err(RequestError::Invalid(
                "the outcome of this LWT is no longer recorded; read the row to check its current state".to_owned(),
            )),
            Answer::Failed(message) => Err(RequestError::Server(message)),
            Answer::RetryWithNewId | Answer::NotLeader(_) => Err(RequestError::Server(
                "no replica is available to lead LWTs for this partition; retry later".to_owned(),
            )),
        }
    }

    fn receipt(&self, report: &RoundReport, sent_after: Duration) -> Option<Receipt> {
        let request = self.request;
        let ballot = report.ballot.filter(|_| request.wants_receipt)?;
        let voters = Voters::of(&request.metadata, &request.instance).ok()?;
        let is_up = self.lwt.liveness_check();
        let wrote = report.steps.len() > 2;
        // By this time the leader had the replies that it counted.
        let counted = report.steps.get(if wrote { 3 } else { 0 }).copied();
        let took = sent_after + Duration::from_micros(counted.unwrap_or(0));
        let replicas = voters.replicas.iter().map(|replica| {
            let (has_answered, alive) = (
                report.hosts.contains(&replica.host_id),
                is_up(replica.host_id),
            );
            let answer = if wrote {
                ReplicaAnswer::Acknowledged
            } else {
                ReplicaAnswer::Data
            };
            ReplicaReceipt {
                replica: Replica::clone(replica),
                alive,
                answer: has_answered.then_some(answer),
                asked: has_answered || wrote && alive,
                took,
            }
        });
        let named = [
            "C4 prepare",
            "C5 decide",
            "C6 accept",
            "C7 propose",
            "C8 answer",
        ];
        let on_leader = named
            .into_iter()
            .zip(&report.steps)
            .map(|(name, micros)| Step {
                name,
                done_after: sent_after + Duration::from_micros(*micros),
            });
        let step = |name, done_after| Step { name, done_after };
        let before = [
            step("C1 receive", Duration::ZERO),
            step("C2 compile", request.compiled_after),
            step("C3 hand over", sent_after),
        ];
        Some(Receipt {
            epoch: request.metadata.epoch,
            // The consistency level for writes does not apply if nothing was written.
            level: if wrote {
                request.level
            } else {
                request.serial_level
            },
            replication_factor: u32::try_from(voters.replicas.len()).unwrap_or(u32::MAX),
            block_for: report.block_for,
            answered: report.received,
            replicas: replicas.collect(),
            digests: None,
            timestamp: wrote.then(|| {
                WriteTimestamp::saturating(i64::try_from(ballot.micros).unwrap_or(i64::MAX))
            }),
            steps: before.into_iter().chain(on_leader).collect(),
            parts: 1,
            decision: Some(Decision {
                serial_level: request.serial_level,
                ballot,
                round_trips: report.round_trips,
                contentions: report.contentions,
            }),
        })
    }
}
