//! The network between nodes: messages take their time, overtake one another, are lost, and some
//! links carry nothing for a while, both ways or one.
//!
//! A call to a process that is gone fails at once, as a refused or reset connection does; one to a
//! paused process, or over a cut link, is not heard of until its time is up. Requests reach a peer at
//! most once; only gossip, which nobody waits for, may arrive twice.

mod forgery;
mod weather;

use crate::checkers::Violation;
use crate::checkers::proofs_hold::Held;
use crate::checkers::proofs_hold::Process;
use crate::checkers::proofs_hold::Witnesses;
use crate::executor::Executor;
use crate::executor::Group;
use crate::executor::lock;
use crate::planted::PlantedBug;
use crate::rng::Rng;
use crate::scenario::everything_of;
use crate::trace::hash_bytes;
use crate::world::SimWorld;
use crate::world::WALL_BEGIN_MICROS;
use futures_util::future::Either;
use futures_util::future::pending;
use futures_util::future::select;
use quorate_data::partition;
use quorate_internode::Answered;
use quorate_internode::CallError;
use quorate_internode::Destination;
use quorate_internode::Handler;
use quorate_internode::Introduction;
use quorate_internode::PeerReply;
use quorate_internode::PeerRequest;
use quorate_internode::RangeErrand;
use quorate_internode::Standing;
use quorate_node::Node;
use quorate_paxos::Request;
use quorate_types::Endpoint;
use quorate_types::HostId;
use quorate_types::TableId;
use quorate_types::TokenRange;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::oneshot;

pub use weather::Weather;

/// The cluster's name.
pub(crate) const CLUSTER_NAME: &str = "sim";

/// The number of a node in this world.
pub type NodeIndex = usize;

/// The network. A clone is a handle to the same.
#[derive(Clone)]
pub struct Network(Arc<Inner>);

struct Inner {
    executor: Executor,
    planted: Option<PlantedBug>,
    state: Mutex<State>,
    /// Of the comparisons that nodes do.
    witnesses: Mutex<Witnesses>,
    /// How long deletions must be kept.
    gc_grace: Duration,
}

struct State {
    rng: Rng,
    weather: Weather,
    listeners: BTreeMap<Endpoint, Listener>,
    /// Who does not hear whom: (from, to), and how many reasons there are for it.
    cuts: BTreeMap<(NodeIndex, NodeIndex), u32>,
    /// Which requests of which senders are kept back, and those that are.
    is_late: fn(NodeIndex, &PeerRequest) -> bool,
    late: Vec<(Endpoint, Letter)>,
    /// Who waits for the next proposal.
    lookout: Option<oneshot::Sender<NodeIndex>>,
}

/// A process that takes connections.
#[derive(Clone)]
struct Listener {
    index: NodeIndex,
    group: Group,
    node: Node<SimWorld>,
}

/// Who sends.
#[derive(Debug, Clone)]
pub(crate) struct Sender {
    pub(crate) index: NodeIndex,
    pub(crate) host: HostId,
    /// The life of it that sends.
    pub(crate) group: Group,
    /// Tells when that life ends. (A `watch` channel would wake its waiters in an order of its own.)
    pub(crate) ended: Arc<Notify>,
}

type Reply = oneshot::Sender<Result<Answered, CallError>>;

/// What a message's way through the network is.
enum Way {
    /// Nobody listens there.
    Refused(Duration),
    /// It never arrives, and nobody is told.
    Lost,
    /// The connection breaks under it.
    Reset(Duration),
    /// It arrives; when there is a second time, the connection breaks then, and whatever the peer is
    /// doing with the request ends there.
    Arrives(Duration, Listener, Option<Duration>),
}

/// One request under way.
struct Letter {
    from: Sender,
    caller: Introduction,
    standing: Standing,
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

    /// A node begins to take connections.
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

    /// A node is gone.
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

    /// From here on nothing of what `from` sends reaches `to`.
    pub fn cut(&self, from: NodeIndex, to: NodeIndex) {
        *lock(&self.0.state).cuts.entry((from, to)).or_default() += 1;
    }

    /// Takes one reason for a cut away.
    pub fn mend(&self, from: NodeIndex, to: NodeIndex) {
        let mut state = lock(&self.0.state);
        if let Some(reasons) = state.cuts.get_mut(&(from, to)) {
            *reasons -= 1;
            if *reasons == 0 {
                state.cuts.remove(&(from, to));
            }
        }
    }

    /// Every link carries everything, as it should.
    pub fn heal(&self) {
        let mut state = lock(&self.0.state);
        state.cuts.clear();
        state.weather = Weather::CALM;
    }

    /// From here on such requests of such senders stay on their way.
    pub(crate) fn keep_back(&self, is_late: fn(NodeIndex, &PeerRequest) -> bool) {
        lock(&self.0.state).is_late = is_late;
    }

    /// What was kept back goes on; gives how many requests that are.
    pub(crate) fn let_go(&self) -> usize {
        self.keep_back(|_, _| false);
        let late = std::mem::take(&mut lock(&self.0.state).late);
        let count = late.len();
        for (to, letter) in late {
            self.post(&to, letter);
        }
        count
    }

    /// Tells who next begins a round for an entry of the metadata log, before any other node has heard of it.
    pub(crate) fn next_proposer(&self) -> oneshot::Receiver<NodeIndex> {
        let (lookout, proposer) = oneshot::channel();
        lock(&self.0.state).lookout = Some(lookout);
        proposer
    }

    /// From here on messages fare like this.
    pub fn set_weather(&self, weather: Weather) {
        lock(&self.0.state).weather = weather;
    }

    /// Asks a peer. The request leaves with the call, not with the first poll.
    pub(crate) fn call(
        &self,
        from: &Sender,
        to: &Destination,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
    ) -> impl Future<Output = Result<Answered, CallError>> + Send + use<> {
        let (reply, answered) = oneshot::channel();
        let caller = from.index;
        let letter = Letter {
            from: from.clone(),
            caller: introduction(from, to),
            standing,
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
                    // The peer died with the request. Only an open link tells so.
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

    /// Tells a peer something; gossip may arrive twice.
    pub(crate) fn send(
        &self,
        from: &Sender,
        to: &Destination,
        standing: Standing,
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
                standing,
                timeout: Duration::from_secs(10),
                request: request.clone(),
                reply: None,
            };
            self.post(&to.address, letter);
        }
    }

    /// Sends a letter on its way; returns which node it is for, when somebody listens there.
    fn post(&self, to: &Endpoint, letter: Letter) -> Option<NodeIndex> {
        if let PeerRequest::Metadata(Request::Prepare { .. } | Request::Propose { .. }) =
            letter.request
        {
            let lookout = lock(&self.0.state).lookout.take();
            if let Some(lookout) = lookout {
                // It may look elsewhere by now.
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
                // Kept until nobody waits any more: a dropped sender would tell.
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

    /// Tells the sender's gossip what became of a connection.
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
                // The caller may be dead.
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

    /// What was found of the comparisons that nodes did.
    pub(crate) fn violations(&self) -> Vec<Violation> {
        lock(&self.0.witnesses).violations()
    }

    /// Records that a node has lost data from its disk.
    pub(crate) fn note_loss(&self, process: Process) {
        lock(&self.0.witnesses).note_loss(process);
    }

    /// What a node that takes connections holds of a range.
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

    /// A node is asked about a range that is compared; `was_kept`: it has done what it was asked for.
    fn witness(
        &self,
        from: &Sender,
        (asked, index): (&Node<SimWorld>, NodeIndex),
        (table, range, errand): (TableId, TokenRange, RangeErrand),
        was_kept: bool,
    ) {
        let comparison = ((from.host, from.index), table, range);
        let replica = (asked.identity().host_id, index);
        match errand {
            RangeErrand::Look if !was_kept => {
                let both = [comparison.0, replica].into_iter();
                let held = both.filter_map(|one| Some((one, self.held_by(one, table, range)?)));
                lock(&self.0.witnesses).begin(comparison, held.collect::<Vec<_>>());
            }
            RangeErrand::Keep if was_kept => {
                lock(&self.0.witnesses).end(comparison, replica);
            }
            RangeErrand::Note(_) if was_kept => {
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
            RangeErrand::Look | RangeErrand::Keep | RangeErrand::Note(_) => {}
        }
    }

    /// A letter is at its peer's door.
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
        // A task of a dead life is dropped, and the sender with it: the caller sees a reset.
        self.0.executor.spawn(group, async move {
            let Letter {
                from,
                caller,
                standing,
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
            let handled = Box::pin(node.handle(from.host, standing, timeout, request));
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
                    standing: Handler::standing(&node),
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
            // The caller may have given up.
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

    /// The links that are cut now.
    pub fn cut_links(&self) -> BTreeSet<(NodeIndex, NodeIndex)> {
        lock(&self.0.state).cuts.keys().copied().collect()
    }
}

/// Each letter introduces its sender, as each stream does between real nodes.
fn introduction(from: &Sender, to: &Destination) -> Introduction {
    Introduction {
        from: from.host,
        // Nobody shows a certificate here.
        address: to.address.clone(),
        cluster_name: CLUSTER_NAME.to_owned(),
        host: to.host,
        cluster: to.cluster,
    }
}

/// What a request is, and a number that stands for its content.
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

const fn errand_kind(errand: &RangeErrand) -> &'static str {
    match errand {
        RangeErrand::Look => "look at range",
        RangeErrand::Keep => "keep range",
        RangeErrand::Note(_) => "note proof",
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
