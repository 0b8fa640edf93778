//! The simulated network. Messages are delayed, reordered and lost, and links can be cut in one or both
//! directions.
//!
//! A call to a crashed process fails at once, as a refused or reset connection does. A call to a paused
//! process or over a cut link times out. Requests are delivered at most once; only gossip, which has no
//! reply, may be duplicated.

mod description;
mod links;
mod profile;
mod tampering;

use crate::bugs::InjectedBug;
use crate::checkers::watermarks_hold::{Process, RangeSnapshot, WatermarkChecker};
use crate::checkers::{Violation, full_scan};
use crate::executor::{Executor, Group};
use crate::plan::NodeIndex;
use crate::rng::Rng;
use crate::world::{SimWorld, WALL_BEGIN_MICROS};
use description::{describe, describe_lwt_reply, describe_lwt_request, describe_reply};
use futures_util::future::{Either, pending, select};
use quorate_data::partition;
use quorate_internode::{
    Answered, CallError, Destination, Handler, Introduction, MessageHeader, PeerReply, PeerRequest,
    RangeCommand,
};
use quorate_node::Node;
use quorate_paxos::Request;
use quorate_types::sync::lock;
use quorate_types::{Endpoint, HostId, TableId, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

pub use links::{Traffic, WideArea};
pub use profile::NetworkProfile;

/// The cluster's name.
pub(crate) const CLUSTER_NAME: &str = "sim";

/// The network. Clones share the same state.
#[derive(Clone)]
pub struct Network(Arc<Inner>);

struct Inner {
    executor: Executor,
    injected: Option<InjectedBug>,
    state: Mutex<State>,
    /// The checker for the repairs that nodes run.
    watermark_checker: Mutex<WatermarkChecker>,
    /// The minimum time for which tombstones are kept.
    gc_grace: Duration,
}

struct State {
    rng: Rng,
    profile: NetworkProfile,
    /// `None` if all nodes are equally near, and no traffic is counted.
    links: Option<links::Links>,
    listeners: BTreeMap<Endpoint, Listener>,
    /// The cut links as (from, to), each with the number of active faults that cut it.
    cuts: BTreeMap<(NodeIndex, NodeIndex), u32>,
    /// Selects the requests to delay. `late` holds the delayed ones.
    is_late: Box<DelayFilter>,
    late: Vec<(Endpoint, Envelope)>,
    /// Selects the requests to drop, by their sender and receiver.
    is_dropped: Box<DropFilter>,
    /// The channel that is notified of the next metadata proposal.
    proposal_watcher: Option<oneshot::Sender<NodeIndex>>,
}

/// A process that accepts connections.
#[derive(Clone)]
struct Listener {
    index: NodeIndex,
    group: Group,
    node: Node<SimWorld>,
}

/// The sender of a message.
#[derive(Debug, Clone)]
pub(crate) struct Sender {
    pub(crate) index: NodeIndex,
    pub(crate) host: HostId,
    /// The task group of the sending incarnation.
    pub(crate) group: Group,
    /// Notified when that incarnation ends. A `watch` channel would wake its waiters in a nondeterministic
    /// order.
    pub(crate) ended: Arc<Notify>,
}

type DelayFilter = dyn FnMut(NodeIndex, &PeerRequest) -> bool + Send;
type DropFilter = dyn FnMut(NodeIndex, NodeIndex, &PeerRequest) -> bool + Send;
type Reply = oneshot::Sender<Result<Answered, CallError>>;

/// The outcome of sending a message.
enum Delivery {
    /// No process listens at the address.
    Refused(Duration),
    /// The message is silently dropped.
    Lost,
    /// The connection is reset before the message arrives.
    Reset(Duration),
    /// The message arrives. If the second duration is set, the connection breaks that much later, which
    /// cancels the request on the peer.
    Arrives(Duration, Listener, Option<Duration>),
}

/// A request in flight.
struct Envelope {
    from: Sender,
    caller: Introduction,
    header: MessageHeader,
    timeout: Duration,
    request: PeerRequest,
    reply: Option<Reply>,
}

impl Network {
    pub(crate) fn new(
        executor: Executor,
        rng: Rng,
        injected: Option<InjectedBug>,
        gc_grace: Duration,
    ) -> Self {
        Self(Arc::new(Inner {
            executor,
            injected,
            state: Mutex::new(State {
                rng,
                profile: NetworkProfile::HEALTHY,
                links: None,
                listeners: BTreeMap::new(),
                cuts: BTreeMap::new(),
                is_late: Box::new(|_, _| false),
                late: Vec::new(),
                is_dropped: Box::new(|_, _, _| false),
                proposal_watcher: None,
            }),
            watermark_checker: Mutex::default(),
            gc_grace,
        }))
    }

    /// Makes a node accept connections.
    pub(crate) fn listen(
        &self,
        address: Endpoint,
        index: NodeIndex,
        group: Group,
        node: Node<SimWorld>,
    ) {
        let listener = Listener { index, group, node };
        let before = lock(&self.0.state).listeners.insert(address, listener);
        drop(before);
    }

    /// Removes the listeners of a node.
    pub(crate) fn close(&self, index: NodeIndex) {
        let gone: Vec<Listener> = {
            let mut state = lock(&self.0.state);
            let addresses = state.listeners.iter();
            let dead: Vec<Endpoint> = addresses
                .filter(|(_, listener)| listener.index == index)
                .map(|(address, _)| address.clone())
                .collect();
            dead.iter()
                .filter_map(|address| state.listeners.remove(address))
                .collect()
        };
        drop(gone);
    }

    /// Cuts the link from `from` to `to`, in that direction only.
    pub fn cut(&self, from: NodeIndex, to: NodeIndex) {
        *lock(&self.0.state).cuts.entry((from, to)).or_default() += 1;
    }

    /// Reverts one call of `cut`. The link works again when all cuts of it are reverted.
    pub fn reconnect(&self, from: NodeIndex, to: NodeIndex) {
        let mut state = lock(&self.0.state);
        if let Some(reasons) = state.cuts.get_mut(&(from, to)) {
            *reasons -= 1;
            if *reasons == 0 {
                state.cuts.remove(&(from, to));
            }
        }
    }

    /// Restores all links, and ends message loss and latency spikes.
    pub fn heal(&self) {
        let mut state = lock(&self.0.state);
        state.cuts.clear();
        state.profile = NetworkProfile::HEALTHY;
    }

    /// Delays all further requests that `is_late` selects, until `release` is called.
    pub(crate) fn hold_back(
        &self,
        is_late: impl FnMut(NodeIndex, &PeerRequest) -> bool + Send + 'static,
    ) {
        lock(&self.0.state).is_late = Box::new(is_late);
    }

    /// Drops all further requests that `is_dropped` selects, by their sender and receiver.
    pub(crate) fn drop_if(
        &self,
        is_dropped: impl FnMut(NodeIndex, NodeIndex, &PeerRequest) -> bool + Send + 'static,
    ) {
        lock(&self.0.state).is_dropped = Box::new(is_dropped);
    }

    /// Returns the number of delayed requests.
    pub(crate) fn held_back(&self) -> usize {
        lock(&self.0.state).late.len()
    }

    /// Releases the delayed requests and returns their number.
    pub(crate) fn release(&self) -> usize {
        self.hold_back(|_, _| false);
        let late = std::mem::take(&mut lock(&self.0.state).late);
        let count = late.len();
        for (to, envelope) in late {
            self.post(&to, envelope);
        }
        count
    }

    /// Returns a channel that receives the next node to start a Paxos round of the metadata log, before its
    /// messages are delivered.
    pub(crate) fn next_proposer(&self) -> oneshot::Receiver<NodeIndex> {
        let (proposal_watcher, proposer) = oneshot::channel();
        lock(&self.0.state).proposal_watcher = Some(proposal_watcher);
        proposer
    }

    /// Puts a distance between the datacenters, and starts to count the traffic.
    pub(crate) fn set_wide_area(&self, datacenters: usize, wide_area: WideArea) {
        lock(&self.0.state).links = Some(links::Links::new(datacenters, wide_area));
    }

    /// Returns the traffic since the last call, or since [`Self::set_wide_area`].
    pub(crate) fn take_traffic(&self) -> Traffic {
        let mut state = lock(&self.0.state);
        state
            .links
            .as_mut()
            .map_or_default(|links| std::mem::take(&mut links.traffic))
    }

    /// Sets the delay and loss parameters of all links.
    pub fn set_profile(&self, profile: NetworkProfile) {
        lock(&self.0.state).profile = profile;
    }

    /// Sends a request and returns a future for the reply. The request is sent at once, not on the first
    /// poll.
    pub(crate) fn call(
        &self,
        from: &Sender,
        to: &Destination,
        header: MessageHeader,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + use<> {
        let (reply, answered) = oneshot::channel();
        let caller = from.index;
        let envelope = Envelope {
            from: from.clone(),
            caller: introduction(from, to),
            header,
            timeout,
            request,
            reply: Some(reply),
        };
        let to_index = self.post(&to.address, envelope);
        let timer = self.0.executor.sleep(timeout);
        let network = self.clone();
        async move {
            match select(answered, timer).await {
                Either::Left((Ok(outcome), _)) => outcome,
                Either::Left((Err(_), timer)) => {
                    // The peer crashed while handling the request. The caller notices only if the link is not
                    // cut.
                    if to_index.is_some_and(|to| network.is_cut(to, caller)) {
                        timer.await;
                        return Err(CallError::TimedOut);
                    }
                    let delay = network.delay();
                    network.0.executor.sleep(delay).await;
                    Err(CallError::Broken)
                }
                Either::Right(_) => Err(CallError::TimedOut),
            }
        }
    }

    /// Sends a one-way message. Gossip may be delivered twice.
    pub(crate) fn send(
        &self,
        from: &Sender,
        to: &Destination,
        header: MessageHeader,
        request: &PeerRequest,
    ) {
        let is_gossip = matches!(request, PeerRequest::Gossip { .. });
        let twice = is_gossip && {
            let mut state = lock(&self.0.state);
            let chance = state.profile.duplicate_chance;
            state.rng.chance(chance)
        };
        let copies = if twice { 2 } else { 1 };
        for _ in 0..copies {
            let envelope = Envelope {
                from: from.clone(),
                caller: introduction(from, to),
                header,
                timeout: Duration::from_secs(10),
                request: request.clone(),
                reply: None,
            };
            self.post(&to.address, envelope);
        }
    }

    /// Sends a request. Returns the index of the receiving node, unless no process listens there or the
    /// request is delayed.
    fn post(&self, to: &Endpoint, envelope: Envelope) -> Option<NodeIndex> {
        if let PeerRequest::Metadata(Request::Prepare { .. } | Request::Propose { .. }) =
            envelope.request
        {
            let proposal_watcher = lock(&self.0.state).proposal_watcher.take();
            if let Some(proposal_watcher) = proposal_watcher {
                // The receiver may have been dropped.
                let _ = proposal_watcher.send(envelope.from.index);
            }
        }
        let is_late = (lock(&self.0.state).is_late)(envelope.from.index, &envelope.request);
        if is_late {
            lock(&self.0.state).late.push((to.clone(), envelope));
            return None;
        }
        let (delivery, index) = self.choose_delivery(envelope.from.index, to, &envelope.request);
        let kind = fmt::from_fn(|f| {
            let (kind, digest) = describe(&envelope.request);
            write!(f, "{kind} {digest:08x}")?;
            describe_lwt_request(&envelope.request, f)
        });
        let executor = &self.0.executor;
        let from = envelope.from.index;
        match delivery {
            Delivery::Refused(delay) => {
                executor.note(format_args!("n{from} -> {to} {kind} refused"));
                self.report_suspicion(&envelope.from, to, true, delay);
                self.fail(delay, envelope.reply, CallError::Unreachable);
            }
            Delivery::Reset(delay) => {
                executor.note(format_args!("n{from} -> {to} {kind} reset"));
                self.report_suspicion(&envelope.from, to, false, delay);
                self.fail(delay, envelope.reply, CallError::Broken);
            }
            Delivery::Lost => {
                executor.note(format_args!("n{from} -> {to} {kind} lost"));
                // Keep the request until it has timed out, because dropping its reply channel would wake the
                // caller.
                let keep_for = envelope.timeout + Duration::from_secs(1);
                executor.after(keep_for, Group::WORLD, move || drop(envelope));
            }
            Delivery::Arrives(delay, listener, breaks_after) => {
                executor.note(format_args!("n{from} -> {to} {kind}"));
                let network = self.clone();
                executor.after(delay, Group::WORLD, move || {
                    network.deliver(listener, envelope, breaks_after);
                });
            }
        }
        index
    }

    /// Reports a refused or reset connection to the sender's failure detector.
    fn report_suspicion(&self, from: &Sender, at: &Endpoint, is_refused: bool, delay: Duration) {
        let sender = {
            let state = lock(&self.0.state);
            let mut listeners = state.listeners.values();
            let sender = listeners.find(|own| own.index == from.index && own.group == from.group);
            sender.cloned()
        };
        if let Some(Listener { group, node, .. }) = sender {
            let at = at.clone();
            let suspect = move || node.suspect(&at, is_refused);
            self.0.executor.after(delay, group, suspect);
        }
    }

    fn fail(&self, delay: Duration, reply: Option<Reply>, error: CallError) {
        if let Some(reply) = reply {
            self.0.executor.after(delay, Group::WORLD, move || {
                // The caller may have crashed.
                let _ = reply.send(Err(error));
            });
        }
    }

    fn choose_delivery(
        &self,
        from: NodeIndex,
        to: &Endpoint,
        request: &PeerRequest,
    ) -> (Delivery, Option<NodeIndex>) {
        let mut state = lock(&self.0.state);
        let state = &mut *state;
        let delay = state.profile.delay(&mut state.rng);
        let Some(listener) = state.listeners.get(to).cloned() else {
            return (Delivery::Refused(delay), None);
        };
        let index = listener.index;
        let delay = delay
            + state.links.as_mut().map_or(Duration::ZERO, |links| {
                links.on_request(from, index, request)
            });
        let is_cut = |from, to| state.cuts.contains_key(&(from, to));
        let delivery = if index == from {
            Delivery::Arrives(Duration::from_micros(10), listener, None)
        } else if is_cut(from, index) || (state.is_dropped)(from, index, request) {
            Delivery::Lost
        } else if state.rng.chance(state.profile.loss_chance) {
            if state.rng.chance(0.3) {
                Delivery::Reset(delay)
            } else {
                Delivery::Lost
            }
        } else {
            let misled = self.0.injected == Some(InjectedBug::CountReplicaTwice)
                && matches!(
                    request,
                    PeerRequest::Mutate(_) | PeerRequest::MutateChecked(_)
                )
                && state.rng.chance(0.05);
            if misled && let Some(own) = state.listeners.values().find(|other| other.index == from)
            {
                Delivery::Arrives(delay, own.clone(), None)
            } else {
                let breaks = state.rng.chance(state.profile.loss_chance);
                let breaks_after = breaks.then(|| state.profile.delay(&mut state.rng));
                Delivery::Arrives(delay, listener, breaks_after)
            }
        };
        (delivery, Some(index))
    }

    /// Takes the violations that the repair checker has found.
    pub(crate) fn violations(&self) -> Vec<Violation> {
        lock(&self.0.watermark_checker).violations()
    }

    /// Records that a node has lost data from its disk.
    pub(crate) fn note_loss(&self, process: Process) {
        lock(&self.0.watermark_checker).note_loss(process);
    }

    /// Returns a running node's data in a token range.
    fn snapshot_of(
        &self,
        (host, index): Process,
        table: TableId,
        range: TokenRange,
    ) -> Option<RangeSnapshot> {
        let node = {
            let state = lock(&self.0.state);
            let mut listeners = state.listeners.values();
            listeners
                .find(|one| one.index == index && one.node.identity().host_id == host)?
                .node
                .clone()
        };
        node.engine().range_snapshot(table, range)
    }

    /// Passes a repair command to the repair checker. `was_flushed` is false before the node executes it, and
    /// true afterwards.
    fn observe_repair(
        &self,
        from: &Sender,
        (asked, index): (&Node<SimWorld>, NodeIndex),
        (table, range, command): (TableId, TokenRange, RangeCommand),
        was_flushed: bool,
    ) {
        let comparison = ((from.host, from.index), table, range);
        let replica = (asked.identity().host_id, index);
        match command {
            RangeCommand::GetState if !was_flushed => {
                let both = [comparison.0, replica].into_iter();
                let held = both.filter_map(|one| Some((one, self.snapshot_of(one, table, range)?)));
                lock(&self.0.watermark_checker).begin(comparison, held.collect::<Vec<_>>());
            }
            RangeCommand::Flush if was_flushed => {
                lock(&self.0.watermark_checker).end(comparison, replica);
            }
            RangeCommand::SetWatermark(_) if was_flushed => {
                let now = WALL_BEGIN_MICROS as u64 + self.0.executor.now_micros();
                let now = (now / 1_000_000) as u32 + 1;
                let command = full_scan(table, now, self.0.gc_grace);
                let seen = |table: &_| {
                    let reply = partition::read(table, &command);
                    reply.map_or_else(|_| Vec::new(), |reply| reply.partitions)
                };
                let metadata = asked.current_metadata();
                let replicas = metadata.replicas_in(table, range.end());
                let held = |process: Process| {
                    let is_replica = replicas.as_ref()?.is_natural(process.0);
                    is_replica.then(|| self.snapshot_of(process, table, range))?
                };
                lock(&self.0.watermark_checker).check(comparison, held, seen);
            }
            RangeCommand::GetState | RangeCommand::Flush | RangeCommand::SetWatermark(_) => {}
        }
    }

    /// Delivers a request to its peer.
    fn deliver(&self, listener: Listener, envelope: Envelope, breaks_after: Option<Duration>) {
        let Listener { index, group, node } = listener;
        let network = self.clone();
        let cut_off = match breaks_after {
            Some(delay) => Either::Left(self.0.executor.sleep(delay)),
            None => Either::Right(pending()),
        };
        let (executor, caller) = (self.0.executor.clone(), envelope.from.group);
        let ended = envelope.from.ended.clone();
        let breaks = Box::pin(async move {
            let over = ended.notified();
            if executor.is_alive(caller) {
                select(cut_off, Box::pin(over)).await;
            }
        });
        // If the peer has crashed, the task is dropped with its reply channel, and the caller sees a reset.
        self.0.executor.spawn(group, async move {
            let Envelope {
                from,
                caller,
                header,
                timeout,
                mut request,
                reply,
            } = envelope;
            if let Err(reason) = node.admit(&caller, None) {
                let executor = &network.0.executor;
                executor.note(format_args!("n{index} refuses n{}: {reason}", from.index));
                let delay = network.delay();
                network.fail(delay, reply, CallError::Unreachable);
                return;
            }
            if let Some(bug) = network.0.injected {
                tampering::tamper(bug, &mut request, &node, network.0.gc_grace);
            }
            let command = match &request {
                PeerRequest::Range {
                    table,
                    range,
                    command,
                    ..
                } => Some((*table, *range, *command)),
                _ => None,
            };
            if let Some(command) = command {
                network.observe_repair(&from, (&node, index), command, false);
            }
            let handled = Box::pin(node.handle(from.host, header, timeout, request));
            let Either::Left((response, _)) = select(handled, breaks).await else {
                network
                    .0
                    .executor
                    .note(format_args!("n{index} loses n{}", from.index));
                return;
            };
            if let (Some(command), PeerReply::Range(_)) = (command, &response) {
                network.observe_repair(&from, (&node, index), command, true);
            }
            if let Some(reply) = reply {
                let answered = Answered::new(Handler::header(&node), response);
                network.answer(index, from.index, answered, reply);
            }
        });
    }

    fn answer(&self, from: NodeIndex, to: NodeIndex, answered: Answered, reply: Reply) {
        let now = Duration::from_micros(self.0.executor.now_micros());
        let (delay, lost) = {
            let mut state = lock(&self.0.state);
            let state = &mut *state;
            let delay = state.profile.delay(&mut state.rng);
            let delay = delay
                + state.links.as_mut().map_or(Duration::ZERO, |links| {
                    links.on_reply(from, to, &answered.reply, now)
                });
            let loss = state.rng.chance(state.profile.loss_chance);
            let cut = state.cuts.contains_key(&(from, to));
            (delay, from != to && (cut || loss))
        };
        let response = fmt::from_fn(|f| {
            f.write_str(&describe_reply(&answered.reply))?;
            describe_lwt_reply(&answered.reply, f)
        });
        let executor = &self.0.executor;
        if lost {
            executor.note(format_args!("n{from} => n{to} {response} lost"));
            let keep_for = Duration::from_mins(2);
            executor.after(keep_for, Group::WORLD, move || drop(reply));
            return;
        }
        executor.note(format_args!("n{from} => n{to} {response}"));
        executor.after(delay, Group::WORLD, move || {
            // The caller may have timed out.
            let _ = reply.send(Ok(answered));
        });
    }

    fn is_cut(&self, from: NodeIndex, to: NodeIndex) -> bool {
        lock(&self.0.state).cuts.contains_key(&(from, to))
    }

    fn delay(&self) -> Duration {
        let mut state = lock(&self.0.state);
        let state = &mut *state;
        state.profile.delay(&mut state.rng)
    }

    /// Returns the links that are currently cut.
    pub fn cut_links(&self) -> BTreeSet<(NodeIndex, NodeIndex)> {
        lock(&self.0.state).cuts.keys().copied().collect()
    }
}

/// Returns the handshake that accompanies each request. Real nodes send it once per stream.
fn introduction(from: &Sender, to: &Destination) -> Introduction {
    Introduction {
        from: from.host,
        // The simulation has no certificates.
        address: to.address.clone(),
        cluster_name: CLUSTER_NAME.to_owned(),
        host: to.host,
        cluster: to.cluster,
    }
}
