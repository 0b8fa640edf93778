//! Forwards an LWT or serial read from its coordinator to the partition's leader (step C3), trying one leader after
//! another, and converts the leader's answer to a result and a receipt (step C8).

use super::{LwtService, Name, Outcome, SerialRequest, Statements, datacenter_bytes};
use crate::World;
use crate::context::world::random_bytes;
use quorate_cluster::Replica;
use quorate_coordinator::{Answer as ReplicaAnswer, Decision, Receipt, ReplicaReceipt, Step};
use quorate_data::DataReply;
use quorate_data::register::{Answer, Ask, Message, Reply, RequestId, Told, Wish};
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lwt::Electors;
use quorate_types::{Deadline, HostId, RequestError, WriteTimestamp};
use std::time::Duration;
use uuid::Uuid;

/// How long past the client's deadline the coordinator waits for the leader, so that the leader can report
/// its progress.
const REPLY_MARGIN: Duration = Duration::from_millis(100);
/// The maximum number of times that a request gets a new id or is sent to another leader.
const MOVES_MAX: u32 = 16;

impl<W: World> LwtService<W> {
    /// Has the partition's leader decide a request. `statements` are its plans, used if this node is the
    /// leader.
    pub(crate) async fn decide_serially(
        &self,
        request: &SerialRequest,
        name: Option<Name>,
        wish: Wish,
        statements: &Statements,
    ) -> Result<(Outcome, Option<Receipt>), RequestError> {
        let mut asking = LwtCall {
            lwt: self,
            request,
            is_read: matches!(wish, Wish::Read(_)),
            id: name.map_or_else(|| self.new_request_id(), |name| name.id),
            is_named: name.is_some(),
            was_sent: name.is_some_and(|name| name.was_sent),
            tried: Vec::new(),
        };
        let (answer, sent_after) = asking.ask(wish, statements).await?;
        asking.conclude(answer, sent_after)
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
    is_named: bool,
    was_sent: bool,
    /// The leaders that were unreachable or failed.
    tried: Vec<HostId>,
}

impl<W: World> LwtCall<'_, W> {
    /// Tries one leader after another. Returns the answer, and the time from the start until the last one was
    /// asked.
    async fn ask(
        &mut self,
        wish: Wish,
        statements: &Statements,
    ) -> Result<(Answer, Duration), RequestError> {
        let (lwt, request) = (self.lwt, self.request);
        let is_read = self.is_read;
        let (mut wanted, mut failed) = (None, None);
        for moves in 0..MOVES_MAX {
            let sent_after = lwt.now().since(request.started);
            let home = match wanted.take() {
                Some(home) => Some(home),
                None => self.next_leader()?,
            };
            let Some(home) = home else { break };
            let patience = request.deadline.remaining(lwt.now());
            if patience.is_zero() {
                break;
            }
            let ask = Ask {
                place: request.place.clone(),
                id: self.id,
                was_sent: self.was_sent && !is_read,
                may_move: moves < 2,
                epoch: request.metadata.epoch,
                level: request.level,
                datacenter: datacenter_bytes(&lwt.identity().datacenter),
                patience: u64::try_from(patience.as_micros()).unwrap_or(u64::MAX),
                wish: wish.clone(),
            };
            // C3 Forward the request to the leader, which may be this node.
            let answer = if home == lwt.me() {
                lwt.submit_locally(ask, statements.to_vec()).await
            } else {
                match self.ask_peer(home, ask).await {
                    Some(answer) => answer,
                    None => continue,
                }
            };
            match answer {
                Answer::NotLeader(other) => wanted = Some(other),
                Answer::RetryWithNewId if self.is_named => {
                    return Ok((Answer::Nothing(Told::default()), sent_after));
                }
                Answer::RetryWithNewId => {
                    self.id = lwt.new_request_id();
                    self.was_sent = false;
                }
                // Only `SETTLE` reports that an outcome is forgotten.
                Answer::Forgotten if !matches!(wish, Wish::Settle) => {
                    return Ok((Answer::Unknown(Told::default()), sent_after));
                }
                // CD2: this leader has done nothing, but another may have.
                Answer::Nothing(told) if self.was_sent && !is_read => {
                    return Ok((Answer::Unknown(told), sent_after));
                }
                Answer::Unavailable { .. } | Answer::Overloaded if self.was_sent && !is_read => {
                    return Ok((Answer::Unknown(Told::default()), sent_after));
                }
                // Another leader may succeed.
                Answer::Failed(message) => {
                    self.tried.push(home);
                    failed = Some(message);
                }
                answer => return Ok((answer, sent_after)),
            }
        }
        let told = Told::default();
        let answer = match failed {
            _ if self.was_sent && !is_read => Answer::Unknown(told),
            Some(message) => Answer::Failed(message),
            None => Answer::Nothing(told),
        };
        Ok((answer, lwt.now().since(request.started)))
    }

    /// Forwards the request to a remote leader. Returns `None` if it is unreachable or gives no valid answer.
    async fn ask_peer(&mut self, home: HostId, ask: Ask) -> Option<Answer> {
        let lwt = self.lwt;
        let until = Deadline(self.request.deadline.0.after(REPLY_MARGIN));
        let message = PeerRequest::Register(Message::Ask(ask).encode());
        match lwt.ask_peer(home, message, until).await {
            Ok(PeerReply::Register(reply)) => match Reply::decode(&reply) {
                Ok(Reply::Answer(answer)) => return Some(answer),
                Ok(_) => {
                    tracing::error!(leader = %home, "the LWT leader sent an unexpected reply; trying another replica");
                }
                Err(error) => {
                    tracing::error!(leader = %home, %error, "failed to decode the LWT leader's reply; trying another replica");
                }
            },
            Ok(_) => {}
            Err(failure) if failure.did_nothing => {
                self.tried.push(home);
                return None;
            }
            Err(failure) => {
                tracing::debug!(leader = %home, error = failure.message, "no reply from the LWT leader; trying another replica");
            }
        }
        self.tried.push(home);
        self.was_sent = true;
        None
    }

    /// Returns the first live replica that was not tried yet, preferring unimpaired ones and then this
    /// datacenter.
    fn next_leader(&self) -> Result<Option<HostId>, RequestError> {
        let lwt = self.lwt;
        let electors = Electors::of(&self.request.metadata, &self.request.place)?;
        let is_up = lwt.liveness_check();
        let live = || {
            let live = electors.replicas.iter();
            let live = live.filter(|one| is_up(one.host_id));
            live.filter(|one| !self.tried.contains(&one.host_id))
        };
        let here = &lwt.identity().datacenter;
        let home = live().min_by_key(|one| (lwt.is_impaired(one.host_id), one.datacenter != *here));
        if home.is_none() && !self.was_sent && self.tried.is_empty() {
            let required = electors.needed();
            return Err(RequestError::Unavailable {
                level: self.request.serial_level,
                required,
                alive: 0,
                datacenter: None,
            });
        }
        Ok(home.map(|home| home.host_id))
    }

    // C8 Return the result and the receipt.
    fn conclude(
        &self,
        answer: Answer,
        sent_after: Duration,
    ) -> Result<(Outcome, Option<Receipt>), RequestError> {
        let serial_level = self.request.serial_level;
        let receipt = |told: &Told| self.receipt(told, sent_after);
        // If no leader ran a round, the answer does not contain the quorum size.
        let needed = |told: &Told| {
            let electors = Electors::of(&self.request.metadata, &self.request.place);
            told.block_for
                .max(electors.map_or(0, |electors| electors.needed()))
        };
        match answer {
            Answer::Applied(told) => {
                let written_at = told.ballot.map_or(0, |ballot| ballot.micros);
                Ok((Outcome::Applied(written_at), receipt(&told)))
            }
            Answer::Shown(rows, told) => {
                let rows = DataReply::decode(rows).map_err(|damage| {
                    RequestError::Server(format!("cannot decode the reply of the partition's LWT leader: {damage}"))
                })?;
                Ok((Outcome::Shown(rows), receipt(&told)))
            }
            Answer::AppliedLate(told) => Err(RequestError::ConditionalTimeout {
                level: self.request.level,
                received: told.received,
                block_for: told.block_for,
                contentions: told.contentions,
                is_applied: true,
            }),
            Answer::Nothing(told) | Answer::Unknown(told) if self.is_read => {
                Err(RequestError::ReadTimeout {
                    level: serial_level,
                    received: told.received,
                    block_for: needed(&told),
                    data_present: false,
                })
            }
            Answer::Nothing(told) => Err(RequestError::ConditionalTimeout {
                level: serial_level,
                received: told.received,
                block_for: needed(&told),
                contentions: told.contentions,
                is_applied: false,
            }),
            Answer::Unknown(told) => Err(RequestError::ConditionalUnknown {
                level: serial_level,
                received: told.received,
                block_for: needed(&told),
                ticket: format!("0x{:x}", self.request.place.ticket(self.id)),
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

    fn receipt(&self, told: &Told, sent_after: Duration) -> Option<Receipt> {
        let request = self.request;
        let ballot = told.ballot.filter(|_| request.wants_receipt)?;
        let electors = Electors::of(&request.metadata, &request.place).ok()?;
        let is_up = self.lwt.liveness_check();
        let wrote = told.steps.len() > 2;
        // By this time the leader had the replies that it counted.
        let counted = told.steps.get(if wrote { 3 } else { 0 }).copied();
        let took = sent_after + Duration::from_micros(counted.unwrap_or(0));
        let replicas = electors.replicas.iter().map(|replica| {
            let (has_answered, alive) = (
                told.hosts.contains(&replica.host_id),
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
        let at_home = named
            .into_iter()
            .zip(&told.steps)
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
            replication_factor: u32::try_from(electors.replicas.len()).unwrap_or(u32::MAX),
            block_for: told.block_for,
            answered: told.received,
            replicas: replicas.collect(),
            digests: None,
            timestamp: wrote.then(|| {
                WriteTimestamp::saturating(i64::try_from(ballot.micros).unwrap_or(i64::MAX))
            }),
            steps: before.into_iter().chain(at_home).collect(),
            parts: 1,
            decision: Some(Decision {
                serial_level: request.serial_level,
                ballot,
                round_trips: told.round_trips,
                contentions: told.contentions,
            }),
        })
    }
}
