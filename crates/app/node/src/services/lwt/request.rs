//! A request on its leader. The client's task and the task that runs the partition's rounds share it.

use crate::services::prepared::CachedStatement;
use quorate_data::paxos_state::{Answer, LeaderRequest};
use quorate_data::read::Charge;
use quorate_lwt::RequestState;
use quorate_lwt::queue::Queued;
use quorate_lwt::stand_in::patience;
use quorate_query::{Account, BoundValue};
use quorate_types::sync::lock;
use quorate_types::{HostId, Monotonic};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// A request on its leader, with the plans of its statements and the channel for its answer.
pub(super) struct QueuedRequest {
    pub(super) request: LeaderRequest,
    pub(super) statements: Vec<(Arc<CachedStatement>, Vec<BoundValue>)>,
    /// A panic cannot leave this inconsistent.
    shared: Mutex<Shared>,
}

struct Shared {
    state: RequestState,
    answer_tx: Option<oneshot::Sender<Answer>>,
    /// The reservation for the values of the latest evaluation.
    held: Option<Box<dyn Account>>,
    /// The charge for the rows of the latest round.
    rows: Charge,
    /// The partition's usual leader, if this node stands in for it.
    usual_leader: Option<HostId>,
}

impl Queued for QueuedRequest {
    fn request(&self) -> &LeaderRequest {
        &self.request
    }
}

impl QueuedRequest {
    /// Returns a request that arrives at `now`, and the receiver of its answer.
    pub(super) fn new(
        request: LeaderRequest,
        statements: Vec<(Arc<CachedStatement>, Vec<BoundValue>)>,
        now: Monotonic,
    ) -> (Arc<Self>, oneshot::Receiver<Answer>) {
        let (answer_tx, answer_rx) = oneshot::channel();
        let shared = Mutex::new(Shared {
            state: RequestState::new(&request, now),
            answer_tx: Some(answer_tx),
            held: None,
            rows: Charge::default(),
            usual_leader: None,
        });
        (
            Arc::new(Self {
                request,
                statements,
                shared,
            }),
            answer_rx,
        )
    }

    /// Records that this node leads the request in place of another.
    pub(super) fn stand_in_for(&self, usual_leader: HostId) {
        lock(&self.shared).usual_leader = Some(usual_leader);
    }

    /// Returns how long the request waits for this node's promise, if this node stands in for its leader.
    pub(super) fn stand_in_patience(&self) -> Option<Duration> {
        let usual_leader = lock(&self.shared).usual_leader;
        usual_leader.map(|_| patience(&self.request))
    }

    /// Redirects the request to the usual leader, if this node stands in for it and has not proposed the request.
    pub(super) fn return_to_usual_leader(&self) {
        let usual_leader = lock(&self.shared).usual_leader;
        if let Some(leader) = usual_leader {
            self.answer(|state| state.hand_over(leader));
        }
    }

    /// Replaces the reservation for the request's values.
    pub(super) fn hold(&self, account: Option<Box<dyn Account>>) {
        lock(&self.shared).held = account;
    }

    /// Replaces the charge for the rows of the request's round.
    pub(super) fn hold_rows(&self, charge: Charge) {
        lock(&self.shared).rows = charge;
    }

    /// Returns whether the request still needs a round.
    pub(super) fn is_open(&self, now: Monotonic) -> bool {
        let mut shared = lock(&self.shared);
        let has_caller = shared.answer_tx.as_ref().is_some_and(|tx| !tx.is_closed());
        shared.state.is_open(now, has_caller)
    }

    /// Calls `act` with the request's state machine.
    pub(super) fn with_state<T>(&self, act: impl FnOnce(&mut RequestState) -> T) -> T {
        act(&mut lock(&self.shared).state)
    }

    /// Calls `decide` with the request's state machine, and sends the answer that it returns, if any. The answer is
    /// sent under the lock, so a caller that finds the request finished also finds its answer.
    pub(super) fn answer<A: Into<Option<Answer>>>(
        &self,
        decide: impl FnOnce(&mut RequestState) -> A,
    ) {
        let mut shared = lock(&self.shared);
        if let Some(answer) = decide(&mut shared.state).into()
            && let Some(answer_tx) = shared.answer_tx.take()
        {
            // The caller may have been dropped.
            let _ = answer_tx.send(answer);
        }
    }

    /// Rejects the request, or reports an unknown outcome if it may have been accepted.
    pub(super) fn refuse(&self, answer: Answer) {
        self.answer(|state| state.refuse(answer));
    }
}
