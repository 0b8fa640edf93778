//! Queues lightweight transactions for the partitions that this node leads. Each partition has one queue, and each
//! Paxos round takes a batch from it.

use super::LwtService;
use crate::World;
use crate::replica::acceptor::{NAMED_AHEAD_MAX_MICROS, unix_micros};
use crate::services::lwt::round::Rounds;
use crate::services::prepared::CachedStatement;
use futures_util::future::{Either, select};
use quorate_cluster::Metadata;
use quorate_data::register::{Answer, Ask, Given, Place, Statement, Told, Wish};
use quorate_query::BoundValue;
use quorate_types::sync::lock;
use quorate_types::{Monotonic, RequestError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;

/// The maximum number of requests queued for one partition.
const WAITING_MAX: usize = 1_024;
/// The maximum number of requests in one round.
const ROUND_MAX: usize = 64;
/// The maximum number of restarts of a read that was cut short, and so would not be one snapshot.
const CUTS_MAX: u32 = 8;
/// How long a proposed request is pursued after its client was told that the outcome is unknown.
const AFTERWARDS: Duration = Duration::from_secs(10);

/// The queue of each partition that has requests.
#[derive(Default)]
pub(crate) struct LeaderQueues(Mutex<BTreeMap<Place, VecDeque<Arc<Waiting>>>>);

/// A request on its leader.
pub(super) struct Waiting {
    pub(super) ask: Ask,
    pub(super) statements: Vec<(Arc<CachedStatement>, Vec<BoundValue>)>,
    pub(super) begun: Monotonic,
    until: Monotonic,
    state: Mutex<State>,
}

struct State {
    stage: Stage,
    /// The progress to report to the client.
    told: Told,
    /// The reason why the request can never be applied, once known.
    mistake: Option<String>,
    /// The number of times that the read was cut short.
    cuts: u32,
    tell: Option<oneshot::Sender<Answer>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// No replica has accepted the request.
    Waiting,
    /// A replica may have accepted it.
    Proposed,
    /// A majority has accepted it.
    Decided,
    /// The request is finished.
    Over,
}

impl Waiting {
    /// Locks the state. A panic cannot leave it inconsistent.
    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns whether the request still needs a round.
    pub(super) fn is_open(&self, now: Monotonic) -> bool {
        let mut state = self.lock();
        match state.stage {
            Stage::Waiting => {
                if state.tell.as_ref().is_none_or(oneshot::Sender::is_closed) {
                    // The coordinator has gone, and will try another leader.
                    state.stage = Stage::Over;
                }
                state.stage == Stage::Waiting
            }
            Stage::Proposed => now < self.until.after(AFTERWARDS),
            Stage::Decided | Stage::Over => false,
        }
    }

    /// Marks the request as proposed. Returns `false` if its client was already told that it will not be
    /// applied.
    pub(super) fn propose(&self) -> bool {
        let mut state = self.lock();
        if state.stage == Stage::Over {
            return false;
        }
        state.stage = Stage::Proposed;
        true
    }

    pub(super) fn was_proposed(&self) -> bool {
        self.lock().stage == Stage::Proposed
    }

    pub(super) fn decided(&self) {
        self.lock().stage = Stage::Decided;
    }

    /// Records that the request can never be applied. The next round rejects it permanently.
    pub(super) fn forbid(&self, mistake: String) {
        self.lock().mistake = Some(mistake);
    }

    pub(super) fn mistake(&self) -> Option<String> {
        self.lock().mistake.clone()
    }

    /// Counts a read that was cut short, and returns whether it may be restarted.
    pub(super) fn may_be_cut_again(&self) -> bool {
        let mut state = self.lock();
        state.cuts += 1;
        state.cuts <= CUTS_MAX
    }

    /// Updates the request's progress.
    pub(super) fn note(&self, note: impl FnOnce(&mut Told)) {
        note(&mut self.lock().told);
    }

    /// Sends the answer, with the request's progress.
    pub(super) fn answer(&self, answer: impl FnOnce(Told) -> Answer) {
        let mut state = self.lock();
        state.stage = Stage::Over;
        let told = std::mem::take(&mut state.told);
        if let Some(tell) = state.tell.take() {
            // The caller may have been dropped.
            let _ = tell.send(answer(told));
        }
    }

    /// Rejects the request, or reports an unknown outcome if it may have been accepted.
    pub(super) fn refuse(&self, answer: Answer) {
        let is_invalid = matches!(answer, Answer::Invalid(_));
        // Another leader may have accepted the request while it was still valid.
        if self.was_proposed() || self.ask.was_sent && is_invalid {
            self.answer(Answer::Unknown);
        } else {
            self.answer(|_| answer);
        }
    }

    /// Returns the answer for a request that has timed out, or `None` if it has been answered.
    fn give_up(&self) -> Option<Answer> {
        let mut state = self.lock();
        let told = state.told.clone();
        match state.stage {
            Stage::Waiting => {
                state.stage = Stage::Over; // CD2
                Some(Answer::Nothing(told))
            }
            Stage::Proposed => Some(Answer::Unknown(told)),
            Stage::Decided => Some(Answer::AppliedLate(told)),
            Stage::Over => None,
        }
    }
}

impl LeaderQueues {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Place, VecDeque<Arc<Waiting>>>> {
        lock(&self.0)
    }

    /// Takes the requests for the next round. If there are none, removes the queue.
    fn next(&self, place: &Place, now: Monotonic) -> Vec<Arc<Waiting>> {
        let mut queues = self.lock();
        let Some(queue) = queues.get_mut(place) else {
            return Vec::new();
        };
        queue.retain(|one| one.is_open(now));
        let (mut level, mut names) = (None, BTreeSet::new());
        let fits = |one: &&Arc<Waiting>| {
            let ask = &one.ask;
            let own = (ask.level, ask.datacenter.clone());
            // The writes of one round must have the same consistency level.
            let goes_along = !matches!(ask.wish, Wish::Write { .. })
                || *level.get_or_insert_with(|| own.clone()) == own;
            // The second copy of a request must see the outcome of the first.
            goes_along && names.insert(ask.id)
        };
        let count = queue.iter().take(ROUND_MAX).take_while(fits).count();
        let requests: Vec<_> = queue.drain(..count).collect();
        if requests.is_empty() {
            queues.remove(place);
        }
        requests
    }
}

/// Removes a queue if its task panics, so that later requests do not wait forever.
struct QueueGuard<W: World> {
    lwt: LwtService<W>,
    place: Place,
    /// Whether the queue was removed normally. A new one may exist by now.
    has_ended: bool,
}

impl<W: World> Drop for QueueGuard<W> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.lwt.inner().leader_queues.lock().remove(&self.place);
        }
    }
}

impl<W: World> LwtService<W> {
    /// Executes a request with this node as the partition's leader.
    pub(crate) async fn submit_locally(
        &self,
        ask: Ask,
        statements: Vec<(Arc<CachedStatement>, Vec<BoundValue>)>,
    ) -> Answer {
        if ask.id.micros > unix_micros(self).saturating_add(NAMED_AHEAD_MAX_MICROS) {
            // Its ballots, and so its timestamps, would be in the future. If this node's clock is behind
            // instead, another leader may accept it.
            return match ask.wish {
                Wish::Settle => Answer::Forgotten,
                Wish::Read(_) | Wish::Write { .. } => {
                    Answer::Failed("the LWT's request ID has a timestamp in the future; check that the clocks of the clients and nodes are synchronized".to_owned())
                }
            };
        }
        let patience = Duration::from_micros(ask.patience);
        let (tell, mut told) = oneshot::channel();
        let (place, begun) = (ask.place.clone(), self.now());
        let waiting = Arc::new(Waiting {
            ask,
            statements,
            begun,
            until: begun.after(patience),
            state: Mutex::new(State {
                stage: Stage::Waiting,
                told: Told::default(),
                mistake: None,
                cuts: 0,
                tell: Some(tell),
            }),
        });
        let is_first = {
            let mut queues = self.inner().leader_queues.lock();
            let is_first = !queues.contains_key(&place);
            let queue = queues.entry(place.clone()).or_default();
            if queue.len() >= WAITING_MAX {
                return Answer::Overloaded;
            }
            queue.push_back(Arc::clone(&waiting));
            is_first
        };
        if is_first {
            self.world().spawn(serve_queue(self.clone(), place));
        }
        let late = pin!(self.world().sleep(patience));
        if let Either::Left((Ok(answer), _)) = select(&mut told, late).await {
            return answer;
        }
        let answer = waiting.give_up().or_else(|| told.try_recv().ok());
        answer.unwrap_or_else(|| {
            Answer::Failed("internal error: the LWT ended without a result".to_owned())
        })
    }

    /// Like [`Self::submit_locally`], for a request from a peer.
    pub(crate) async fn serve_as_leader(&self, ask: Ask) -> Answer {
        let mut statements = Vec::new();
        if let Wish::Write {
            statements: given, ..
        } = &ask.wish
        {
            let metadata = self.current_metadata();
            for statement in given {
                match self.plan_again(statement, &metadata) {
                    Ok(plan) => statements.push((plan, bound(&statement.values))),
                    // Another leader may have accepted the request while it was still valid.
                    Err(_) if ask.was_sent => return Answer::Unknown(Told::default()),
                    Err(error) => return Answer::Invalid(error.to_string()),
                }
            }
        }
        self.submit_locally(ask, statements).await
    }

    /// Returns this node's plan for a statement that another node has forwarded.
    fn plan_again(
        &self,
        statement: &Statement,
        metadata: &Metadata,
    ) -> Result<Arc<CachedStatement>, RequestError> {
        let kept = &self.inner().prepared;
        let known = statement.prepared.and_then(|id| kept.get(&id));
        if let Some(known) = known.filter(|known| known.schema_epoch == metadata.schema_epoch) {
            return Ok(known);
        }
        let keyspace = statement.keyspace.as_deref();
        let planned = CachedStatement {
            prepared: quorate_query::prepare(&statement.text, metadata, keyspace)?,
            text: statement.text.clone(),
            keyspace: statement.keyspace.clone(),
            schema_epoch: metadata.schema_epoch,
            have_columns_changed: false,
            is_outdated: false,
            is_kept: statement.prepared.is_some(),
        };
        if planned.is_kept {
            kept.insert(planned)
        } else {
            Ok(Arc::new(planned))
        }
    }
}

fn bound(values: &[Given]) -> Vec<BoundValue> {
    let value = |value: &Given| match value {
        Given::Unset => BoundValue::Unset,
        Given::Null => BoundValue::Null,
        Given::Value(bytes) => BoundValue::Wire(bytes.clone()),
    };
    values.iter().map(value).collect()
}

async fn serve_queue<W: World>(lwt: LwtService<W>, place: Place) {
    let mut queue = QueueGuard {
        lwt,
        place,
        has_ended: false,
    };
    let mut rounds = Rounds::new(queue.lwt.clone(), queue.place.clone());
    loop {
        let leader_queues = &queue.lwt.inner().leader_queues;
        let requests = leader_queues.next(&queue.place, queue.lwt.now());
        if requests.is_empty() {
            queue.has_ended = true;
            return;
        }
        rounds.serve(requests).await;
    }
}
