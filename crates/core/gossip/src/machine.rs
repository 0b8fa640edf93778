//! The gossip state machine of one node: its own state, the states of its peers, and their liveness.
//!
//! The machine has no socket, clock or thread. The caller invokes [`Gossip::tick`] once per interval and
//! [`Gossip::receive`] for each message, and carries out the [`Effect`]s, so the same code runs under tokio and in
//! the simulator. The liveness of a peer changes as follows:
//!
//! ```text
//!   discovered ──▶ Down ──newer heartbeat──▶ send Echo ──EchoReply, same generation──▶ Up
//!                   ▲                                                                   │
//!                   ├───────────── phi above the threshold, at a tick ──────────────────┤
//!                   ├───────────── connection lost, and a probe is refused ─────────────┤
//!                   ├───────────── it answers neither requests nor echoes ──────────────┤
//!                   ├───────────── it announces Shutdown (until a restart) ─────────────┤
//!                   └───────────── it restarts (then it is probed again) ───────────────┘
//! ```
//!
//! Heartbeats relayed by other nodes keep a peer up, but cannot mark it up, because the direct link to it may be
//! broken. For the same reason, they keep it up only for a while if it does not answer this node.
//!
//! # Invariants
//!
//! * **G1** A peer becomes up only by answering an echo with the generation known here, while its phi does not
//!   exceed the threshold and it has not shut down.
//! * **G2** `Up` and `Down` of a peer alternate, starting with `Up`.
//! * **G3** Gossip from others about this node is never applied; only this node changes its own state.
//! * **G4** After a local pause, no peer is convicted for a while.
//! * **G5** Gossip about a removed node is ignored until its quarantine ends, so that a peer that has not removed
//!   it yet cannot reintroduce it.
//! * **G6** After its shutdown a node sends nothing.
//! * **G7** Two runs with one host id can have the same generation, and a peer then merges their states. Versions
//!   cannot reveal that, so the answer to a `Syn` includes all that is known about its sender. If the sender did not
//!   publish that state, it has a rival, and it replaces the state by moving to a later generation.

use crate::apply::MergeOutcome;
use crate::config::Config;
use crate::detector::FailureDetector;
use crate::effect::{Effect, Verdict};
use crate::exchange::Exchange;
use crate::message::{Delta, GossipDigest, Message};
use crate::round::Candidates;
use crate::state::{
    ApplicationState, EndpointState, Generation, HeartbeatVersion, VersionedValue, WallSeconds,
};
use crate::{apply, exchange};
use quorate_types::{Endpoint, HostId, Monotonic};
use std::collections::BTreeMap;

/// A rival that is silent for this many intervals is considered stopped.
const RIVAL_SILENCE_INTERVALS: u32 = 10;

/// The gossip state machine of one node.
#[derive(Debug, Clone)]
pub struct Gossip {
    config: Config,
    mine: EndpointState,
    peers: BTreeMap<HostId, Peer>,
    /// The end of the quarantine of each removed node.
    quarantined: BTreeMap<HostId, Monotonic>,
    now: Monotonic,
    last_tick: Option<Monotonic>,
    /// No peer is convicted before this time (G4).
    grace_until: Monotonic,
    rival: Option<Rival>,
    /// The generation of an earlier run of this node, if it is higher than the current one.
    earlier: Option<Generation>,
    stopped: bool,
}

/// Another run with this node's host id, which the peers consider newer or have merged with this run (G7).
#[derive(Debug, Clone, Copy)]
struct Rival {
    generation: Generation,
    version: HeartbeatVersion,
    /// When its version last advanced.
    heard: Monotonic,
}

#[derive(Debug, Clone)]
struct Peer {
    state: EndpointState,
    detector: FailureDetector,
    up: bool,
    since: Monotonic,
    /// A connection to the peer has broken or been refused since its last heartbeat.
    has_connection_failure: bool,
    /// A connection to the peer has failed, and it has not answered an echo request since. A heartbeat does not
    /// clear this, because another node may relay one that the peer sent before it exited.
    awaits_echo_reply: bool,
    /// The number of rounds for which its heartbeats have arrived, but none of its replies.
    unanswered_rounds: u32,
}

impl Gossip {
    /// Starts gossip for a run of this node. `generation` must exceed that of every earlier run
    /// ([`Generation::at_start`]). `my_states` are the initial application states, including
    /// [`ApplicationState::InternodeAddress`].
    pub fn new(
        config: Config,
        generation: Generation,
        my_states: impl IntoIterator<Item = (ApplicationState, String)>,
    ) -> Self {
        let mut gossip = Self {
            config,
            mine: EndpointState::new(generation),
            peers: BTreeMap::new(),
            quarantined: BTreeMap::new(),
            now: Monotonic::default(),
            last_tick: None,
            grace_until: Monotonic::default(),
            rival: None,
            earlier: None,
            stopped: false,
        };
        for (state, value) in my_states {
            gossip.set(state, value);
        }
        gossip
    }

    /// Records the generation of an earlier run that seemed implausible when this run started. Either clock may
    /// have been wrong. If a peer turns out to know that generation, this run continues under a later one.
    pub fn outlive(&mut self, earlier: Generation) {
        self.earlier = Some(earlier).filter(|earlier| *earlier > self.mine.generation);
    }

    /// Sets an application state of this node. An unchanged value does not get a new version.
    pub fn set(&mut self, state: ApplicationState, value: String) {
        let state = ApplicationState::from_code(state.code());
        if self.mine.value(state) == Some(value.as_str()) {
            return;
        }
        let version = self.mine.version_max().next();
        let versioned = VersionedValue { value, version };
        self.mine.states.insert(state, versioned);
    }

    /// Runs one gossip round: advances the heartbeat, convicts silent peers, and starts an exchange with up to
    /// three nodes. Call this once per interval.
    pub fn tick(
        &mut self,
        now: Monotonic,
        _wall: WallSeconds,
        random: &mut dyn FnMut() -> u64,
        seeds: &[Endpoint],
    ) -> Vec<Effect> {
        if self.stopped {
            return Vec::new(); // G6
        }
        self.now = self.now.max(now);
        self.quarantined.retain(|_, until| *until > now);
        self.mine.heartbeat = self.mine.version_max().next();
        let mut effects = self.convict();
        effects.extend(self.succeed_silent_rival());
        // A process that is exiting may accept the first probe's connection and reset it.
        let unconfirmed = self
            .peers
            .values()
            .filter(|peer| peer.up && peer.awaits_echo_reply);
        effects.extend(unconfirmed.filter_map(Peer::echo_request));
        let syn = Message::Syn {
            cluster: self.config.cluster.clone(),
            digests: self.digests(),
        };
        for to in self.candidates(seeds).choose(random) {
            let message = syn.clone();
            effects.push(Effect::Send { to, message });
        }
        effects
    }

    /// Handles a message. Replies go to `from`, which must be the sender's internode address rather than the source
    /// port of its connection.
    pub fn receive(
        &mut self,
        now: Monotonic,
        wall: WallSeconds,
        from: &Endpoint,
        message: Message,
    ) -> Vec<Effect> {
        if self.stopped {
            return Vec::new(); // G6
        }
        self.now = self.now.max(now);
        let mut inbox = Inbox {
            from,
            wall,
            effects: Vec::new(),
        };
        match message {
            Message::Syn { cluster, .. } | Message::Shutdown { cluster, .. }
                if cluster != self.config.cluster =>
            {
                let from = from.clone();
                return vec![Effect::OtherCluster { from, cluster }];
            }
            Message::Syn { digests, .. } => self.on_syn(digests, &mut inbox),
            Message::Ack { wanted, deltas } => {
                self.on_deltas(deltas, &mut inbox);
                self.on_wanted(&wanted, &mut inbox);
            }
            Message::Ack2 { deltas } => self.on_deltas(deltas, &mut inbox),
            Message::Echo => inbox.answer(Message::EchoReply {
                host: self.config.me,
                generation: self.mine.generation,
            }),
            Message::EchoReply { host, generation } => {
                self.on_echo_reply(host, generation, &mut inbox);
            }
            Message::Shutdown { delta, .. } => self.on_deltas(vec![delta], &mut inbox),
        }
        inbox.effects
    }

    /// Reports that a connection to `at` broke or was refused, as happens when a process exits. The peer is sent an
    /// echo request, and is marked down if that connection is refused too before a newer heartbeat arrives. This
    /// detects a crash sooner than the failure detector can.
    pub fn suspect(&mut self, now: Monotonic, at: &Endpoint, is_refused: bool) -> Vec<Effect> {
        if self.stopped {
            return Vec::new(); // G6
        }
        self.now = self.now.max(now);
        let mut effects = Vec::new();
        for (host, peer) in &mut self.peers {
            if !peer.up || peer.state.internode_address().as_ref() != Some(at) {
                continue;
            }
            peer.awaits_echo_reply = true;
            if !peer.has_connection_failure {
                peer.has_connection_failure = true;
                effects.extend(peer.echo_request());
            } else if is_refused {
                effects.extend(peer.mark_down(*host, self.now));
            }
        }
        effects
    }

    /// Marks down the peers that are running, but to which the link is broken. Call this once per interval, with the
    /// peers that do not answer requests. It takes as long as the failure detector needs for a peer that has stopped.
    ///
    /// In the second half of that time the peer is sent echo requests, which it answers even if its disk has stalled.
    pub fn convict_unreachable(&mut self, is_silent: impl Fn(HostId) -> bool) -> Vec<Effect> {
        if self.stopped {
            return Vec::new(); // G6
        }
        let threshold = self.config.phi_threshold;
        let rounds_max = threshold * std::f64::consts::LN_10;
        let mut effects = Vec::new();
        for (host, peer) in &mut self.peers {
            if !peer.up || !is_silent(*host) {
                peer.unanswered_rounds = 0;
            } else if !peer.detector.phi(self.now).exceeds(threshold / 4.0) {
                peer.unanswered_rounds = peer.unanswered_rounds.saturating_add(1);
                let rounds = f64::from(peer.unanswered_rounds);
                if rounds > rounds_max {
                    effects.extend(peer.mark_down(*host, self.now));
                } else if rounds > rounds_max / 2.0 {
                    effects.extend(peer.echo_request());
                }
            }
        }
        effects
    }

    /// Removes a node that has left the ring, and ignores gossip about it for [`Config::quarantine`]. No
    /// [`Effect::Down`] follows, because the caller already knows.
    pub fn remove_peer(&mut self, host: HostId) {
        if host == self.config.me {
            return;
        }
        self.peers.remove(&host);
        let until = self.now.after(self.config.quarantine);
        self.quarantined.insert(host, until);
    }

    /// Returns all known nodes except this one.
    pub fn peers(&self) -> impl Iterator<Item = (HostId, &EndpointState, Verdict)> {
        self.peers.iter().map(|(host, peer)| {
            let verdict = Verdict {
                up: peer.up,
                phi: peer.detector.phi(self.now).0,
                since: peer.since,
            };
            (*host, &peer.state, verdict)
        })
    }

    /// Returns the known state of a node, which may be this one.
    pub fn endpoint(&self, host: HostId) -> Option<&EndpointState> {
        if host == self.config.me {
            return Some(&self.mine);
        }
        self.peers.get(&host).map(|peer| &peer.state)
    }

    /// Whether requests may be sent to the node. This one is up until it shuts down.
    pub fn is_up(&self, host: HostId) -> bool {
        if host == self.config.me {
            return !self.stopped;
        }
        self.peers.get(&host).is_some_and(|peer| peer.up)
    }

    /// Returns whether the peers follow another run with this node's host id, which still appears to be alive.
    pub const fn is_superseded(&self) -> bool {
        self.rival.is_some()
    }

    /// Sends this node's state to every peer that is up, without waiting for the rounds to spread it.
    pub fn broadcast(&self) -> Vec<Effect> {
        if self.stopped {
            return Vec::new(); // G6
        }
        let delta = exchange::delta_after(self.config.me, &self.mine, HeartbeatVersion::NONE);
        self.to_live_peers(&Message::Ack2 {
            deltas: vec![delta],
        })
    }

    /// Announces this node's shutdown to every peer that is up. Afterwards the node sends nothing and ignores all
    /// messages.
    pub fn shut_down(&mut self) -> Vec<Effect> {
        if self.stopped {
            return Vec::new();
        }
        self.set(ApplicationState::Shutdown, "true".to_owned());
        self.stopped = true;
        let delta = exchange::delta_after(self.config.me, &self.mine, HeartbeatVersion::NONE);
        let message = Message::Shutdown {
            cluster: self.config.cluster.clone(),
            delta,
        };
        self.to_live_peers(&message)
    }

    /// Moves to a generation after that of a rival that has stopped, so that the peers follow this run again.
    fn succeed_silent_rival(&mut self) -> Option<Effect> {
        let silence_max = self.config.interval * RIVAL_SILENCE_INTERVALS;
        let (now, is_in_grace) = (self.now, self.now < self.grace_until);
        let rival = self
            .rival
            .take_if(|rival| !is_in_grace && now.since(rival.heard) > silence_max)?;
        self.mine.generation = Generation(rival.generation.0.saturating_add(1));
        Some(Effect::Outlived(self.mine.generation))
    }

    fn to_live_peers(&self, message: &Message) -> Vec<Effect> {
        let up = self.peers.values().filter(|peer| peer.up);
        up.filter_map(|peer| peer.state.internode_address())
            .map(|to| Effect::Send {
                to,
                message: message.clone(),
            })
            .collect()
    }

    fn digests(&self) -> Vec<GossipDigest> {
        let mine = exchange::digest_of(self.config.me, &self.mine);
        let peers = self.peers.iter();
        let peers = peers.map(|(host, peer)| exchange::digest_of(*host, &peer.state));
        std::iter::once(mine).chain(peers).collect()
    }

    fn candidates(&self, seeds: &[Endpoint]) -> Candidates {
        let mine = self.mine.internode_address();
        let not_me = |endpoint: &Endpoint| Some(endpoint) != mine.as_ref();
        let addresses = |up: bool| {
            let peers = self.peers.values().filter(move |peer| peer.up == up);
            let addresses = peers.filter_map(|peer| peer.state.internode_address());
            addresses.filter(not_me).collect()
        };
        Candidates {
            up: addresses(true),
            down: addresses(false),
            seeds: seeds.iter().filter(|seed| not_me(seed)).cloned().collect(),
        }
    }

    /// Marks down the peers whose phi exceeds the threshold.
    fn convict(&mut self) -> Vec<Effect> {
        let pause_max = self.config.local_pause_max;
        let last = self.last_tick.replace(self.now);
        if last.is_some_and(|last| self.now.since(last) > pause_max) {
            self.grace_until = self.now.after(pause_max);
        }
        if self.now < self.grace_until {
            return Vec::new(); // G4
        }
        let mut effects = Vec::new();
        for (host, peer) in &mut self.peers {
            let phi = peer.detector.phi(self.now);
            if phi.exceeds(self.config.phi_threshold) {
                effects.extend(peer.mark_down(*host, self.now));
            }
        }
        effects
    }

    fn on_syn(&mut self, digests: Vec<GossipDigest>, inbox: &mut Inbox<'_>) {
        let mut wanted = Vec::new();
        let mut deltas = Vec::new();
        let sender = digests.first().map(|digest| digest.host);
        let sender = sender.filter(|host| *host != self.config.me);
        // A map, so that a repeated digest is answered once.
        let theirs: BTreeMap<HostId, GossipDigest> =
            digests.into_iter().map(|d| (d.host, d)).collect();
        for (host, digest) in &theirs {
            if self.is_ignored(*host, digest.generation, digest.version_max, inbox) {
                continue;
            }
            match exchange::compare(self.endpoint(*host), *digest) {
                Exchange::Want(more) if *host != self.config.me => wanted.push(more),
                Exchange::Send(delta) if Some(*host) != sender => deltas.push(delta),
                Exchange::Want(_) | Exchange::Send(_) | Exchange::Nothing => {}
            }
        }
        let in_full = self
            .known()
            .filter(|(host, _)| !theirs.contains_key(host) || Some(*host) == sender); // G7
        deltas.extend(
            in_full.map(|(host, state)| exchange::delta_after(host, state, HeartbeatVersion::NONE)),
        );
        inbox.answer(Message::Ack { wanted, deltas });
    }

    fn on_wanted(&mut self, wanted: &[GossipDigest], inbox: &mut Inbox<'_>) {
        let wanted: BTreeMap<HostId, GossipDigest> = wanted.iter().map(|d| (d.host, *d)).collect();
        let deltas: Vec<Delta> = wanted
            .into_iter()
            .filter_map(|(host, digest)| exchange::wanted(self.endpoint(host)?, digest))
            .collect();
        if !deltas.is_empty() {
            inbox.answer(Message::Ack2 { deltas });
        }
    }

    fn on_deltas(&mut self, deltas: Vec<Delta>, inbox: &mut Inbox<'_>) {
        for delta in deltas {
            let version_max = delta.state.version_max();
            let generation = delta.state.generation;
            if self.is_ignored(delta.host, generation, version_max, inbox) {
                continue;
            }
            if delta.host == self.config.me {
                self.check_own_state(delta, inbox); // G3
            } else {
                self.apply(delta, inbox);
            }
        }
    }

    /// Detects a rival with this run's generation in a peer's copy of this node's state (G7).
    fn check_own_state(&mut self, delta: Delta, inbox: &mut Inbox<'_>) {
        let generation = self.mine.generation;
        // A merged copy advances with this run's own heartbeats, so it does not show that a known rival is alive.
        if self.rival.is_none()
            && let Some(copy) = apply::first(delta)
            && copy.generation == generation
            && apply::has_diverged(&copy, &self.mine)
        {
            self.rival = Some(Rival {
                generation,
                version: copy.version_max(),
                heard: self.now,
            });
            let from = inbox.from.clone();
            inbox.effects.push(Effect::Impostor { from, generation });
        }
    }

    fn apply(&mut self, delta: Delta, inbox: &mut Inbox<'_>) {
        let host = delta.host;
        let (heartbeat, changed) = match self.peers.get_mut(&host) {
            None => {
                let Some(state) = apply::first(delta) else {
                    return;
                };
                let changed = state.states.keys().copied().collect();
                let peer = Peer::new(state, self.now, &self.config);
                self.peers.insert(host, peer);
                (true, changed)
            }
            Some(peer) => match apply::merge(&mut peer.state, delta) {
                MergeOutcome::Nothing => return,
                MergeOutcome::Updated { heartbeat, changed } => {
                    if heartbeat {
                        peer.detector.heard(self.now);
                        peer.has_connection_failure = false;
                    }
                    (heartbeat, changed)
                }
                MergeOutcome::NewGeneration { changed } => {
                    inbox.effects.extend(peer.mark_down(host, self.now));
                    inbox.effects.push(Effect::Restarted(host));
                    // The heartbeat intervals of the previous generation do not apply to this one.
                    peer.detector = FailureDetector::new(self.now, self.config.interval);
                    peer.has_connection_failure = false;
                    (true, changed)
                }
            },
        };
        let changed = changed.into_iter();
        let changed = changed.map(|state| Effect::StateChanged(host, state));
        inbox.effects.extend(changed);
        if let Some(peer) = self.peers.get_mut(&host) {
            if peer.state.is_shut_down() {
                inbox.effects.extend(peer.mark_down(host, self.now));
            } else if heartbeat && !peer.up {
                inbox.effects.extend(peer.echo_request());
            }
        }
    }

    fn on_echo_reply(&mut self, host: HostId, generation: Generation, inbox: &mut Inbox<'_>) {
        let Some(peer) = self.peers.get_mut(&host) else {
            return;
        };
        let phi = peer.detector.phi(self.now);
        let is_valid = peer.state.generation == generation
            && !peer.state.is_shut_down()
            && !phi.exceeds(self.config.phi_threshold);
        peer.awaits_echo_reply &= !is_valid;
        if is_valid {
            peer.unanswered_rounds = 0;
        }
        if is_valid && !peer.up {
            peer.up = true; // G1
            peer.since = self.now;
            inbox.effects.push(Effect::Up(host));
        }
    }

    /// Returns whether gossip about `host` must be ignored, because its numbers are implausible or the host is
    /// quarantined (G5). Also detects another run with this node's host ID.
    fn is_ignored(
        &mut self,
        host: HostId,
        generation: Generation,
        version_max: HeartbeatVersion,
        inbox: &mut Inbox<'_>,
    ) -> bool {
        if !generation.is_plausible(inbox.wall) || version_max > HeartbeatVersion::PLAUSIBLE_MAX {
            inbox.effects.push(Effect::Implausible {
                from: inbox.from.clone(),
                host,
                generation,
                version_max,
            });
            return true;
        }
        if host == self.config.me && self.earlier == Some(generation) {
            self.earlier = None;
            self.mine.generation = Generation(generation.0.saturating_add(1));
            inbox.effects.push(Effect::Outlived(self.mine.generation));
        }
        let ahead_of_me =
            (generation, version_max) > (self.mine.generation, self.mine.version_max());
        let known = self.rival.map(|rival| (rival.generation, rival.version));
        if host == self.config.me && ahead_of_me && known < Some((generation, version_max)) {
            self.rival = Some(Rival {
                generation,
                version: version_max,
                heard: self.now,
            });
            if known.is_none_or(|(known, _)| known != generation) {
                let from = inbox.from.clone();
                inbox.effects.push(Effect::Impostor { from, generation });
            }
        }
        let until = self.quarantined.get(&host);
        until.is_some_and(|until| *until > self.now)
    }

    fn known(&self) -> impl Iterator<Item = (HostId, &EndpointState)> {
        let peers = self.peers.iter().map(|(host, peer)| (*host, &peer.state));
        std::iter::once((self.config.me, &self.mine)).chain(peers)
    }
}

impl Peer {
    fn new(state: EndpointState, now: Monotonic, config: &Config) -> Self {
        Self {
            state,
            detector: FailureDetector::new(now, config.interval),
            up: false,
            since: now,
            has_connection_failure: false,
            awaits_echo_reply: false,
            unanswered_rounds: 0,
        }
    }

    /// Marks the peer down, unless it already is (G2).
    fn mark_down(&mut self, host: HostId, now: Monotonic) -> Option<Effect> {
        if !self.up {
            return None;
        }
        self.up = false;
        self.since = now;
        Some(Effect::Down(host))
    }

    fn echo_request(&self) -> Option<Effect> {
        let to = self.state.internode_address()?;
        let message = Message::Echo;
        Some(Effect::Send { to, message })
    }
}

/// The context of one incoming message: its sender, the wall time and the resulting effects.
struct Inbox<'a> {
    from: &'a Endpoint,
    wall: WallSeconds,
    effects: Vec<Effect>,
}

impl Inbox<'_> {
    fn answer(&mut self, message: Message) {
        let to = self.from.clone();
        self.effects.push(Effect::Send { to, message });
    }
}
