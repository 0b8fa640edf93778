//! Queues lightweight transactions for the partitions that this node leads. Each partition has one queue, and each
//! Paxos round takes a batch from it.

use super::LwtService;
use super::request::QueuedRequest;
use super::round::Rounds;
use crate::World;
use crate::replica::acceptor::{ID_AHEAD_MAX_MICROS, cluster_micros};
use crate::services::prepared::CachedStatement;
use futures_util::future::{Either, select};
use quorate_cluster::{Level, Metadata};
use quorate_data::Mutation;
use quorate_data::paxos_state::{
    Answer, LeaderRequest, Lock, MarkerValue, PaxosInstance, RequestId, RequestKind, RoundReport,
    Statement, Step, proposals_in,
};
use quorate_lwt::queue::PartitionQueue;
use quorate_lwt::{RequestState, continuation};
use quorate_query::BoundValue;
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId, Monotonic, RequestError};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;

/// The wait behind one lock after which the leader asks whether its attempt still runs.
const LOCK_CHECK_DELAY: Duration = Duration::from_millis(100);

/// The requests of one partition.
#[derive(Default)]
struct Queue {
    requests: PartitionQueue<Arc<QueuedRequest>>,
    /// Wakes the partition's task while it has no request that can run.
    wake_tx: Option<oneshot::Sender<()>>,
    /// Whether another leader may have released the lock that the last round has found.
    may_be_unlocked: bool,
}

impl Queue {
    /// Returns the receiver that wakes the partition's task.
    fn on_wake(&mut self) -> oneshot::Receiver<()> {
        let (wake_tx, wake_rx) = oneshot::channel();
        self.wake_tx = Some(wake_tx);
        wake_rx
    }

    fn wake(&mut self) {
        if let Some(wake_tx) = self.wake_tx.take() {
            // The task may have been woken by its timer.
            let _ = wake_tx.send(());
        }
    }
}

/// The next task of a partition's leader.
enum Next {
    Serve(Vec<Arc<QueuedRequest>>),
    /// All requests wait for this lock. The receiver completes when another one arrives.
    Wait(Box<Lock>, oneshot::Receiver<()>),
    /// There is no request, but one is expected. The receiver completes when it arrives.
    Linger(oneshot::Receiver<()>),
    /// The only requests are Forgets, which wait for a batch. The receiver completes when another request arrives.
    Defer(oneshot::Receiver<()>),
    End,
}

/// The waits that a partition's last round makes worthwhile.
#[derive(Clone, Copy, Default)]
struct Patience {
    /// Whether an empty queue waits for the step that can continue the round.
    lingers: bool,
    /// Whether Forgets wait for a batch.
    defers: bool,
}

/// The queue of each partition that has requests.
#[derive(Default)]
pub(crate) struct LeaderQueues(Mutex<BTreeMap<PaxosInstance, Queue>>);

impl LeaderQueues {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PaxosInstance, Queue>> {
        lock(&self.0)
    }

    /// Lets the requests that wait for a lock run, if this replica has accepted another leader's proposal without one.
    pub(super) fn on_accepted(&self, instance: &PaxosInstance, proposal: &Mutation) {
        let has_queue = self.lock().contains_key(instance);
        if !has_queue || proposals_in(proposal).any(|accepted| accepted.has_lock()) {
            return;
        }
        if let Some(queue) = self.lock().get_mut(instance) {
            queue.may_be_unlocked = true;
            if queue.requests.awaited_lock().is_some() {
                queue.wake();
            }
        }
    }

    /// Redirects the queued requests for which this node stands in.
    pub(super) fn return_to_usual_leader(&self, instance: &PaxosInstance, now: Monotonic) {
        if let Some(queue) = self.lock().get_mut(instance) {
            queue.requests.retain(|one| {
                one.return_to_usual_leader();
                one.is_open(now)
            });
        }
    }

    /// Calls `update` with a partition's queue, and takes the requests for the next round. If none is left, removes
    /// the queue unless it lingers.
    fn next(
        &self,
        instance: &PaxosInstance,
        now: Monotonic,
        patience: Patience,
        update: impl FnOnce(&mut PartitionQueue<Arc<QueuedRequest>>),
    ) -> Next {
        let mut queues = self.lock();
        let Some(queue) = queues.get_mut(instance) else {
            return Next::End;
        };
        update(&mut queue.requests);
        for waiter in queue.requests.waiters() {
            // Only the usual leader serves the waiters in the order of their arrival.
            waiter.return_to_usual_leader();
        }
        if std::mem::take(&mut queue.may_be_unlocked) {
            queue.requests.probe();
        }
        queue.requests.retain(|one| one.is_open(now));
        for waiter in queue.requests.waiters() {
            waiter.with_state(RequestState::on_waiting);
        }
        if patience.defers && queue.requests.has_only_forgets() {
            return Next::Defer(queue.on_wake());
        }
        let requests = queue.requests.take_batch();
        if !requests.is_empty() {
            queue.requests.retain(|one| {
                if matches!(
                    one.request.kind,
                    RequestKind::Read(_) | RequestKind::Write { .. }
                ) {
                    one.answer(|state| state.on_left_behind(now));
                }
                one.is_open(now)
            });
            return Next::Serve(requests);
        }
        if let Some(held) = queue.requests.awaited_lock() {
            let held = Box::new(held.clone());
            return Next::Wait(held, queue.on_wake());
        }
        if patience.lingers {
            return Next::Linger(queue.on_wake());
        }
        queues.remove(instance);
        Next::End
    }
}

/// Removes a queue if its task panics, so that later requests do not wait forever.
struct QueueGuard<W: World> {
    lwt: Arc<LwtService<W>>,
    instance: PaxosInstance,
    /// Whether the queue was removed normally. A new one may exist by now.
    has_ended: bool,
}

impl<W: World> Drop for QueueGuard<W> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.lwt.leader_queues.lock().remove(&self.instance);
        }
    }
}

impl<W: World> LwtService<W> {
    /// Executes a request with this node as the partition's leader, or as a stand-in for `usual_leader`.
    pub(crate) async fn submit_locally(
        self: &Arc<Self>,
        request: LeaderRequest,
        statements: Vec<(Arc<CachedStatement>, Vec<BoundValue>)>,
        usual_leader: Option<HostId>,
    ) -> Answer {
        // The sender may not know of the dispute yet. A ballot by the wrong clock would give the partition future
        // timestamps, and keep it out of transactions until that time has come.
        if let Err(disputed) = self.context.clock.check_time_is_known() {
            return Answer::Failed(disputed.to_string());
        }
        let now = cluster_micros(&self.context.clock);
        if request.id.micros > now.saturating_add(ID_AHEAD_MAX_MICROS) {
            // The request id is in the future, so the request's ballots and write timestamps would be too. If the cause
            // is that this node's clock is behind, another leader may accept the request.
            return match request.kind {
                RequestKind::Settle => Answer::Forgotten,
                RequestKind::Read(_) | RequestKind::Write { .. } | RequestKind::Step(_) | RequestKind::Swap(_) => {
                    Answer::Failed("the LWT's request ID has a timestamp in the future; check that the clocks of the clients and nodes are synchronized".to_owned())
                }
            };
        }
        let timeout = Duration::from_micros(request.timeout_micros);
        let instance = request.instance.clone();
        let (queued, mut answer_rx) = QueuedRequest::new(request, statements, self.context.now());
        if let Some(leader) = usual_leader {
            queued.stand_in_for(leader);
        }
        let is_first = {
            let mut queues = self.leader_queues.lock();
            let is_first = !queues.contains_key(&instance);
            let queue = queues.entry(instance.clone()).or_default();
            if !queue.requests.push(Arc::clone(&queued)) {
                return Answer::Overloaded;
            }
            queue.wake();
            is_first
        };
        if is_first {
            // The future is large, and spawning would copy it several times.
            let (lwt, space) = (self.clone(), Box::new_uninit());
            let task = Box::write(space, serve_queue(lwt, instance));
            self.context.world.spawn(Box::into_pin(task));
        }
        let late = pin!(self.context.world.sleep(timeout));
        if let Either::Left((Ok(answer), _)) = select(&mut answer_rx, late).await {
            return answer;
        }
        let answer = queued.with_state(RequestState::on_timeout);
        let answer = answer.or_else(|| answer_rx.try_recv().ok());
        // Unlike `Failed`, this does not deny that the request was proposed.
        answer.unwrap_or_else(|| Answer::Unknown(RoundReport::default()))
    }

    /// Like [`Self::submit_locally`], for a request from a peer.
    pub(crate) async fn serve_as_leader(self: &Arc<Self>, request: LeaderRequest) -> Answer {
        let mut statements = Vec::new();
        let given = request.kind.statements();
        if !given.is_empty() {
            let metadata = self.context.current_metadata();
            for statement in given {
                match self.plan_again(statement, &metadata) {
                    Ok(plan) => statements.push((plan, bound(&statement.values))),
                    // Another leader may have accepted the request while it was still valid.
                    Err(_) if request.was_sent => return Answer::Unknown(RoundReport::default()),
                    Err(error) => return Answer::Invalid(error.to_string()),
                }
            }
        }
        self.submit_locally(request, statements, None).await
    }

    /// Returns this node's plan for a statement that another node has forwarded.
    pub(super) fn plan_again(
        &self,
        statement: &Statement,
        metadata: &Metadata,
    ) -> Result<Arc<CachedStatement>, RequestError> {
        let kept = &self.prepared;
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

fn bound(values: &[MarkerValue]) -> Vec<BoundValue> {
    let value = |value: &MarkerValue| match value {
        MarkerValue::Unset => BoundValue::Unset,
        MarkerValue::Null => BoundValue::Null,
        MarkerValue::Value(bytes) => BoundValue::Wire(bytes.clone()),
    };
    values.iter().map(value).collect()
}

fn is_commit(request: &LeaderRequest) -> bool {
    matches!(request.kind.step(), Some(Step::Commit(_)))
}

async fn serve_queue<W: World>(lwt: Arc<LwtService<W>>, instance: PaxosInstance) {
    let mut queue = QueueGuard {
        lwt,
        instance,
        has_ended: false,
    };
    let (lwt, instance) = (&queue.lwt, &queue.instance);
    let (context, queues) = (&lwt.context, &lwt.leader_queues);
    let mut rounds = Rounds::new(lwt.clone(), instance.clone());
    // The attempt whose lock the requests wait for, and the time at which it is overdue.
    let mut awaited: Option<(RequestId, Deadline)> = None;
    let eager = Patience::default();
    // Only the coordinator's Forget waits, which follows the Commit. A resolver needs the answer to its own.
    let mut defers = false;
    let mut next = queues.next(instance, context.now(), eager, |_| {});
    loop {
        next = match next {
            Next::Serve(requests) => {
                let commits = requests.iter().any(|one| is_commit(&one.request));
                let (blocked, held) = rounds.serve(requests).await;
                rounds.is_in_batch = false;
                let lingers = rounds.expects_step();
                defers = commits && lingers && context.peek().level >= Level::FORGET_BATCHES;
                let patience = Patience { lingers, defers };
                queues.next(instance, context.now(), patience, |queue| {
                    queue.on_served(blocked, held);
                })
            }
            Next::Wait(held, wake_rx) => {
                awaited.take_if(|(attempt, _)| *attempt != held.attempt);
                let (_, due) = *awaited.get_or_insert_with(|| {
                    (
                        held.attempt,
                        Deadline(context.now().after(LOCK_CHECK_DELAY)),
                    )
                });
                select(
                    wake_rx,
                    Box::pin(context.world.sleep(due.remaining(context.now()))),
                )
                .await;
                if due.has_passed(context.now()) {
                    awaited = None;
                    lwt.attempts.report_overdue(instance, &held);
                    queues.next(instance, context.now(), eager, PartitionQueue::probe)
                } else {
                    queues.next(instance, context.now(), eager, |_| {})
                }
            }
            Next::Linger(wake_rx) => {
                select(wake_rx, pin!(context.world.sleep(continuation::LIFETIME))).await;
                // Another leader may have released the lock meanwhile.
                let patience = Patience { defers, ..eager };
                queues.next(instance, context.now(), patience, PartitionQueue::probe)
            }
            Next::Defer(wake_rx) => {
                let woken = select(lwt.forgets.next_batch(), wake_rx).await;
                rounds.is_in_batch = matches!(woken, Either::Left(_));
                defers = !rounds.is_in_batch;
                let patience = Patience { defers, ..eager };
                queues.next(instance, context.now(), patience, PartitionQueue::probe)
            }
            Next::End => break,
        };
    }
    queue.has_ended = true;
}
