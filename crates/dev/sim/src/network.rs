//! The simulated network. Messages are delayed, reordered and lost, and links can be cut in one or both
//! directions.
//!
//! A call to a crashed process fails at once, as a refused or reset connection does. A call to a paused
//! process or over a cut link times out. Requests are delivered at most once; only gossip, which has no
//! reply, may be duplicated.

mod forgery;
mod weather;

use crate::checkers::proofs_hold::{Held, Process, Witnesses};
use crate::checkers::{Violation, everything_of};
use crate::executor::{Executor, Group};
use crate::plan::NodeIndex;
use crate::planted::PlantedBug;
use crate::rng::Rng;
use crate::trace::hash_bytes;
use crate::world::{SimWorld, WALL_BEGIN_MICROS};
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
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

pub use weather::Weather;

/// The cluster's name.
pub(crate) const CLUSTER_NAME: &str = "sim";

/// The network. Clones share the same state.
#[derive(Clone)]
pub struct Network(Arc<Inner>);

struct Inner {
    executor: Executor,
    planted: Option<PlantedBug>,
    state: Mutex<State>,
    /// The checker for the repairs that nodes run.
    witnesses: Mutex<Witnesses>,
    /// The minimum time for which tombstones are kept.
    gc_grace: Duration,
}

struct State {
    rng: Rng,
    weather: Weather,
    listeners: BTreeMap<Endpoint, Listener>,
    /// The cut links as (from, to), each with the number of active faults that cut it.
    cuts: BTreeMap<(NodeIndex, NodeIndex), u32>,
    /// Selects the requests to delay. `late` holds the delayed ones.
    is_late: fn(NodeIndex, &PeerRequest) -> bool,
    late: Vec<(Endpoint, Letter)>,
    /// The channel that is notified of the next metadata proposal.
    lookout: Option<oneshot::Sender<NodeIndex>>,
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

type Reply = oneshot::Sender<Result<Answered, CallError>>;

/// The outcome of sending a message.
enum Way {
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
struct Letter {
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
        planted: Option<PlantedBug>,
        gc_grace: Duration,
    ) -> Self {
        Self(Arc::new(Inner {
            executor,
            planted,
            state: Mutex::new(State {
                rng,
                weather: Weather::CALM,
                listeners: BTreeMap::new(),
                cuts: BTreeMap::new(),
                is_late: |_, _| false,
                late: Vec::new(),
                lookout: None,
            }),
            witnesses: Mutex::default(),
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
    pub fn mend(&self, from: NodeIndex, to: NodeIndex) {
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
        state.weather = Weather::CALM;
    }

    /// Delays all further requests that `is_late` selects, until `let_go` is called.
    pub(crate) fn keep_back(&self, is_late: fn(NodeIndex, &PeerRequest) -> bool) {
        lock(&self.0.state).is_late = is_late;
    }

    /// Releases the delayed requests and returns their number.
    pub(crate) fn let_go(&self) -> usize {
        self.keep_back(|_, _| false);
        let late = std::mem::take(&mut lock(&self.0.state).late);
        let count = late.len();
        for (to, letter) in late {
            self.post(&to, letter);
        }
        count
    }

    /// Returns a channel that receives the next node to start a Paxos round of the metadata log, before its
    /// messages are delivered.
    pub(crate) fn next_proposer(&self) -> oneshot::Receiver<NodeIndex> {
        let (lookout, proposer) = oneshot::channel();
        lock(&self.0.state).lookout = Some(lookout);
        proposer
    }

    /// Sets the delay and loss parameters of all links.
    pub fn set_weather(&self, weather: Weather) {
        lock(&self.0.state).weather = weather;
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
        let letter = Letter {
            from: from.clone(),
            caller: introduction(from, to),
            header,
            timeout,
            request,
            reply: Some(reply),
        };
        let to_index = self.post(&to.address, letter);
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
            let chance = state.weather.duplicate_chance;
            state.rng.chance(chance)
        };
        let copies = if twice { 2 } else { 1 };
        for _ in 0..copies {
            let letter = Letter {
                from: from.clone(),
                caller: introduction(from, to),
                header,
                timeout: Duration::from_secs(10),
                request: request.clone(),
                reply: None,
            };
            self.post(&to.address, letter);
        }
    }

    /// Sends a request. Returns the index of the receiving node, unless no process listens there or the
    /// request is delayed.
    fn post(&self, to: &Endpoint, letter: Letter) -> Option<NodeIndex> {
        if let PeerRequest::Metadata(Request::Prepare { .. } | Request::Propose { .. }) =
            letter.request
        {
            let lookout = lock(&self.0.state).lookout.take();
            if let Some(lookout) = lookout {
                // The receiver may have been dropped.
                let _ = lookout.send(letter.from.index);
            }
        }
        let is_late = lock(&self.0.state).is_late;
        if is_late(letter.from.index, &letter.request) {
            lock(&self.0.state).late.push((to.clone(), letter));
            return None;
        }
        let (way, index) = self.choose_way(letter.from.index, to, &letter.request);
        let (kind, digest) = describe(&letter.request);
        let executor = &self.0.executor;
        let from = letter.from.index;
        match way {
            Way::Refused(delay) => {
                executor.note(format_args!("n{from} -> {to} {kind} refused"));
                self.raise_doubt(&letter.from, to, true, delay);
                self.fail(delay, letter.reply, CallError::Unreachable);
            }
            Way::Reset(delay) => {
                executor.note(format_args!("n{from} -> {to} {kind} reset"));
                self.raise_doubt(&letter.from, to, false, delay);
                self.fail(delay, letter.reply, CallError::Broken);
            }
            Way::Lost => {
                executor.note(format_args!("n{from} -> {to} {kind} lost"));
                // Keep the request until it has timed out, because dropping its reply channel would wake the
                // caller.
                let keep_for = letter.timeout + Duration::from_secs(1);
                executor.after(keep_for, Group::WORLD, move || drop(letter));
            }
            Way::Arrives(delay, listener, breaks_after) => {
                executor.note(format_args!("n{from} -> {to} {kind} {digest:08x}"));
                let network = self.clone();
                executor.after(delay, Group::WORLD, move || {
                    network.deliver(listener, letter, breaks_after);
                });
            }
        }
        index
    }

    /// Reports a refused or reset connection to the sender's failure detector.
    fn raise_doubt(&self, from: &Sender, at: &Endpoint, is_refused: bool, delay: Duration) {
        let sender = {
            let state = lock(&self.0.state);
            let mut listeners = state.listeners.values();
            let sender = listeners.find(|own| own.index == from.index && own.group == from.group);
            sender.cloned()
        };
        if let Some(Listener { group, node, .. }) = sender {
            let at = at.clone();
            let doubt = move || node.doubt(&at, is_refused);
            self.0.executor.after(delay, group, doubt);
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

    fn choose_way(
        &self,
        from: NodeIndex,
        to: &Endpoint,
        request: &PeerRequest,
    ) -> (Way, Option<NodeIndex>) {
        let mut state = lock(&self.0.state);
        let state = &mut *state;
        let delay = state.weather.delay(&mut state.rng);
        let Some(listener) = state.listeners.get(to).cloned() else {
            return (Way::Refused(delay), None);
        };
        let index = listener.index;
        let is_cut = |from, to| state.cuts.contains_key(&(from, to));
        let way = if index == from {
            Way::Arrives(Duration::from_micros(10), listener, None)
        } else if is_cut(from, index) {
            Way::Lost
        } else if state.rng.chance(state.weather.loss_chance) {
            if state.rng.chance(0.3) {
                Way::Reset(delay)
            } else {
                Way::Lost
            }
        } else {
            let misled = self.0.planted == Some(PlantedBug::CountReplicaTwice)
                && matches!(request, PeerRequest::Mutate(_))
                && state.rng.chance(0.05);
            let own = state.listeners.values().find(|other| other.index == from);
            if let Some(own) = own.filter(|_| misled) {
                Way::Arrives(delay, own.clone(), None)
            } else {
                let breaks = state.rng.chance(state.weather.loss_chance);
                let breaks_after = breaks.then(|| state.weather.delay(&mut state.rng));
                Way::Arrives(delay, listener, breaks_after)
            }
        };
        (way, Some(index))
    }

    /// Takes the violations that the repair checker has found.
    pub(crate) fn violations(&self) -> Vec<Violation> {
        lock(&self.0.witnesses).violations()
    }

    /// Records that a node has lost data from its disk.
    pub(crate) fn note_loss(&self, process: Process) {
        lock(&self.0.witnesses).note_loss(process);
    }

    /// Returns a running node's data in a token range.
    fn held_by(&self, (host, index): Process, table: TableId, range: TokenRange) -> Option<Held> {
        let node = {
            let state = lock(&self.0.state);
            let mut listeners = state.listeners.values();
            listeners
                .find(|one| one.index == index && one.node.identity().host_id == host)?
                .node
                .clone()
        };
        node.engine().held(table, range)
    }

    /// Passes a repair command to the repair checker. `was_kept` is false before the node executes it, and
    /// true afterwards.
    fn witness(
        &self,
        from: &Sender,
        (asked, index): (&Node<SimWorld>, NodeIndex),
        (table, range, errand): (TableId, TokenRange, RangeCommand),
        was_kept: bool,
    ) {
        let comparison = ((from.host, from.index), table, range);
        let replica = (asked.identity().host_id, index);
        match errand {
            RangeCommand::Look if !was_kept => {
                let both = [comparison.0, replica].into_iter();
                let held = both.filter_map(|one| Some((one, self.held_by(one, table, range)?)));
                lock(&self.0.witnesses).begin(comparison, held.collect::<Vec<_>>());
            }
            RangeCommand::Keep if was_kept => {
                lock(&self.0.witnesses).end(comparison, replica);
            }
            RangeCommand::Note(_) if was_kept => {
                let now = WALL_BEGIN_MICROS as u64 + self.0.executor.now_micros();
                let now = (now / 1_000_000) as u32 + 1;
                let command = everything_of(table, now, self.0.gc_grace);
                let seen = |table: &_| {
                    let reply = partition::read(table, &command);
                    reply.map_or_else(|_| Vec::new(), |reply| reply.partitions)
                };
                let metadata = asked.current_metadata();
                let replicas = metadata.replicas_in(table, range.end());
                let held = |process: Process| {
                    let is_replica = replicas.as_ref()?.is_natural(process.0);
                    is_replica.then(|| self.held_by(process, table, range))?
                };
                lock(&self.0.witnesses).judge(comparison, held, seen);
            }
            RangeCommand::Look | RangeCommand::Keep | RangeCommand::Note(_) => {}
        }
    }

    /// Delivers a request to its peer.
    fn deliver(&self, listener: Listener, letter: Letter, breaks_after: Option<Duration>) {
        let Listener { index, group, node } = listener;
        let network = self.clone();
        let cut_off = match breaks_after {
            Some(delay) => Either::Left(self.0.executor.sleep(delay)),
            None => Either::Right(pending()),
        };
        let (executor, caller) = (self.0.executor.clone(), letter.from.group);
        let ended = letter.from.ended.clone();
        let breaks = Box::pin(async move {
            let over = ended.notified();
            if executor.is_alive(caller) {
                select(cut_off, Box::pin(over)).await;
            }
        });
        // If the peer has crashed, the task is dropped with its reply channel, and the caller sees a reset.
        self.0.executor.spawn(group, async move {
            let Letter {
                from,
                caller,
                header,
                timeout,
                mut request,
                reply,
            } = letter;
            if let Err(reason) = node.admit(&caller, None) {
                let executor = &network.0.executor;
                executor.note(format_args!("n{index} refuses n{}: {reason}", from.index));
                let delay = network.delay();
                network.fail(delay, reply, CallError::Unreachable);
                return;
            }
            if let Some(bug) = network.0.planted {
                forgery::forge(bug, &mut request, &node, network.0.gc_grace);
            }
            let errand = match &request {
                PeerRequest::Range {
                    table,
                    range,
                    errand,
                    ..
                } => Some((*table, *range, *errand)),
                _ => None,
            };
            if let Some(errand) = errand {
                network.witness(&from, (&node, index), errand, false);
            }
            let handled = Box::pin(node.handle(from.host, header, timeout, request));
            let Either::Left((said, _)) = select(handled, breaks).await else {
                network
                    .0
                    .executor
                    .note(format_args!("n{index} loses n{}", from.index));
                return;
            };
            if let (Some(errand), PeerReply::Range(_)) = (errand, &said) {
                network.witness(&from, (&node, index), errand, true);
            }
            if let Some(reply) = reply {
                let answered = Answered {
                    header: Handler::header(&node),
                    reply: said,
                };
                network.answer(index, from.index, answered, reply);
            }
        });
    }

    fn answer(&self, from: NodeIndex, to: NodeIndex, answered: Answered, reply: Reply) {
        let (delay, lost) = {
            let mut state = lock(&self.0.state);
            let state = &mut *state;
            let delay = state.weather.delay(&mut state.rng);
            let loss = state.rng.chance(state.weather.loss_chance);
            let cut = state.cuts.contains_key(&(from, to));
            (delay, from != to && (cut || loss))
        };
        let said = describe_reply(&answered.reply);
        let executor = &self.0.executor;
        if lost {
            executor.note(format_args!("n{from} => n{to} {said} lost"));
            let keep_for = Duration::from_mins(2);
            executor.after(keep_for, Group::WORLD, move || drop(reply));
            return;
        }
        executor.note(format_args!("n{from} => n{to} {said}"));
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
        state.weather.delay(&mut state.rng)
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

/// Returns the kind of a request and a hash of its content, for the trace.
fn describe(request: &PeerRequest) -> (&'static str, u64) {
    let of = |bytes: &[u8]| hash_bytes(0, bytes) & 0xffff_ffff;
    match request {
        PeerRequest::Mutate(bytes) => ("mutate", of(bytes)),
        PeerRequest::Hint { mutation, .. } => ("hint", of(mutation)),
        PeerRequest::Repair { mutation, .. } => ("repair", of(mutation)),
        PeerRequest::Range { errand, .. } => (errand_kind(errand), 0),
        PeerRequest::Compare(bytes) => ("compare", of(bytes)),
        PeerRequest::Read(bytes) => ("read", of(bytes)),
        PeerRequest::ReadDigest(bytes) => ("digest", of(bytes)),
        PeerRequest::Gossip { .. } => ("gossip", 0),
        PeerRequest::Metadata(request) => (metadata_kind(request), 0),
        PeerRequest::MetadataSnapshot => ("snapshot", 0),
        PeerRequest::Increment { mutation, .. } => ("increment", of(mutation)),
        PeerRequest::PromiseIncrement { mutation, .. } => ("promise", of(mutation)),
        PeerRequest::Register(bytes) => ("register", of(bytes)),
    }
}

const fn errand_kind(errand: &RangeCommand) -> &'static str {
    match errand {
        RangeCommand::Look => "look at range",
        RangeCommand::Keep => "keep range",
        RangeCommand::Note(_) => "note proof",
    }
}

const fn metadata_kind(request: &Request) -> &'static str {
    match request {
        Request::Prepare { .. } => "prepare",
        Request::Propose { .. } => "propose",
        Request::Learn { .. } => "learn",
        Request::Fetch { .. } => "fetch",
    }
}

fn describe_reply(reply: &PeerReply) -> String {
    match reply {
        PeerReply::Done => "done".to_owned(),
        PeerReply::Counted => "counted".to_owned(),
        PeerReply::NotCounted => "not counted".to_owned(),
        PeerReply::Stale => "stale".to_owned(),
        PeerReply::Compared(digest, _) => format!("compared {:08x}", digest.0 & 0xffff_ffff),
        PeerReply::Data(bytes) => format!("data {:08x}", hash_bytes(0, bytes) & 0xffff_ffff),
        PeerReply::Digest(digest) => format!("digest {:08x}", digest.0 & 0xffff_ffff),
        PeerReply::Register(bytes) => {
            format!("register {:08x}", hash_bytes(0, bytes) & 0xffff_ffff)
        }
        PeerReply::Range(state) => format!("range {state:?}"),
        PeerReply::Metadata(_) => "metadata".to_owned(),
        PeerReply::MetadataSnapshot(state) => format!("snapshot {}", state.is_some()),
        PeerReply::Failed { reason, .. } => format!("failed {}", reason.name()),
    }
}
