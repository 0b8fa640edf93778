//! Chooses the data connection for a call.
//!
//! The first connection to a peer is *required*. All others are *optional*: they give a worker thread a connection of
//! its own, or keep streamed pages from delaying requests. Calls use the required connection until an optional one is
//! established, so the refusal of an optional connection fails no call.

use super::client::{PeerConnection, Role};
use super::queue_limit::QueueLimit;
use crate::config::{PeersConfig, TransportOptions};
use crate::message::Destination;
use crate::outages::Outages;
use crate::thread_cache::ThreadCache;
use crate::traffic::ConnectionTraffic;
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The number of connections to one peer for streamed pages. By default, Linux keeps at most 4 MiB in flight on each.
const BULK_LANES: usize = 8;
/// The number of connections to each peer that a node with few workers uses for requests.
const USUAL_LANES: usize = 4;
/// The total of such connections, above which each peer gets fewer.
const USUAL_LANES_TOTAL: usize = 1_024;
/// The interval at which an optional connection is given up if it was unused, or was refused.
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_mins(5);

/// Returns the number of connections for requests to each peer. They suffice to occupy all workers of a similar node.
fn request_lanes(workers: usize, peers: usize) -> usize {
    let usual = (USUAL_LANES_TOTAL / peers).clamp(1, USUAL_LANES);
    workers.div_ceil(peers).max(usual)
}

/// Identifies one of the connections to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Requests(usize),
    Bulk(usize),
}

/// The data connections to all peers.
#[derive(Debug)]
pub(crate) struct Pool {
    config: PeersConfig,
    options: TransportOptions,
    outages: Arc<Outages>,
    optional_slots: Arc<Semaphore>,
    state: Arc<Mutex<State>>,
    chosen: Arc<Chosen>,
}

/// The connection of each thread's own lane to each peer, once it is established.
type Chosen = ThreadCache<(HostId, usize), PeerConnection>;

#[derive(Debug, Default)]
struct State {
    peers: BTreeMap<HostId, Connections>,
    request_lanes: usize,
}

/// The connections to one peer.
#[derive(Debug)]
struct Connections {
    required: PeerConnection,
    /// The thread that runs the required connection.
    thread: usize,
    optional: BTreeMap<Lane, Optional>,
    next_bulk: usize,
    /// The bytes that queue for all of these connections.
    queued_bytes: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Optional {
    connection: PeerConnection,
    was_used: bool,
    _slot: OwnedSemaphorePermit,
}

impl Connections {
    fn all(&self) -> impl Iterator<Item = &PeerConnection> {
        let optional = self.optional.values().map(|one| &one.connection);
        optional.chain([&self.required])
    }
}

impl Pool {
    pub(crate) fn new(
        config: PeersConfig,
        options: TransportOptions,
        outages: Arc<Outages>,
    ) -> Self {
        Self {
            optional_slots: Arc::new(Semaphore::new(options.optional_connections_max)),
            config,
            options,
            outages,
            state: Arc::default(),
            chosen: Arc::default(),
        }
    }

    /// Returns the peer and the counters of each open connection.
    pub(crate) fn traffic(&self) -> Vec<(HostId, ConnectionTraffic)> {
        let mut traffic = Vec::new();
        for (host, peer) in &lock(&self.state).peers {
            traffic.extend(peer.all().filter_map(|one| Some((*host, one.traffic()?))));
        }
        traffic
    }

    /// Returns the connection for a call by `thread`.
    pub(crate) fn choose(
        &self,
        host: HostId,
        to: &Destination,
        thread: usize,
        is_bulk: bool,
    ) -> PeerConnection {
        if is_bulk {
            return self.look_up(host, to, thread, true).0;
        }
        self.with_request_lane(host, to, thread, PeerConnection::clone)
    }

    /// Runs `act` on the connection for the requests of `thread`. It must not use the pool.
    pub(crate) fn with_request_lane<R>(
        &self,
        host: HostId,
        to: &Destination,
        thread: usize,
        act: impl FnOnce(&PeerConnection) -> R,
    ) -> R {
        self.chosen.with(|chosen| {
            if let Some(known) = chosen
                .get(&(host, thread))
                .filter(|known| known.takes_calls_to(to))
            {
                return act(known);
            }
            let (connection, is_own) = self.look_up(host, to, thread, false);
            if is_own {
                chosen.insert((host, thread), connection.clone());
            }
            act(&connection)
        })
    }

    /// Returns a connection, and whether it is known to be the one of the call's own lane.
    fn look_up(
        &self,
        host: HostId,
        to: &Destination,
        thread: usize,
        is_bulk: bool,
    ) -> (PeerConnection, bool) {
        let mut state = lock(&self.state);
        let lanes = state.request_lanes;
        if let Some(peer) = state.peers.get_mut(&host) {
            let lane = if is_bulk {
                peer.next_bulk = (peer.next_bulk + 1) % BULK_LANES;
                Lane::Bulk(peer.next_bulk)
            } else {
                Lane::Requests(thread % lanes)
            };
            if let Some(own) = peer.optional.get_mut(&lane)
                && own.connection.takes_calls_to(to)
            {
                own.was_used = true;
                return (own.connection.clone(), true);
            }
            if peer.required.takes_calls_to(to) {
                let is_own = lane == Lane::Requests(peer.thread % lanes);
                if !is_own && !peer.optional.contains_key(&lane) {
                    self.open_optional(peer, (host, lane), to);
                }
                return (peer.required.clone(), is_own);
            }
        }
        (self.open_required(&mut state, host, to, thread), false)
    }

    fn open(
        &self,
        to: &Destination,
        role: Role,
        queued_bytes: &Arc<AtomicUsize>,
    ) -> PeerConnection {
        PeerConnection::open(
            &self.config,
            &self.options.compression,
            to,
            role,
            QueueLimit::new(&self.config, Arc::clone(queued_bytes)),
            &self.outages,
        )
    }

    /// Connects to a peer for the first time, after a failure, or at a new address.
    #[cold]
    fn open_required(
        &self,
        state: &mut State,
        host: HostId,
        to: &Destination,
        thread: usize,
    ) -> PeerConnection {
        let mut optional = BTreeMap::new();
        let mut queued_bytes = Arc::default();
        if let Some(former) = state.peers.remove(&host) {
            queued_bytes = former.queued_bytes;
            former.required.retire();
            for (lane, one) in former.optional {
                if one.connection.takes_calls_to(to) {
                    optional.insert(lane, one);
                } else {
                    one.connection.retire();
                }
            }
        } else {
            // Forget the peers that have gone.
            state
                .peers
                .retain(|_, peer| peer.all().any(|one| one.traffic().is_some()));
        }
        let required = self.open(to, Role::Required, &queued_bytes);
        let connections = Connections {
            required: required.clone(),
            thread,
            optional,
            next_bulk: 0,
            queued_bytes,
        };
        state.peers.insert(host, connections);
        state.request_lanes = request_lanes(self.options.workers, state.peers.len());
        self.chosen.invalidate();
        required
    }

    #[cold]
    fn open_optional(
        &self,
        peer: &mut Connections,
        (host, lane): (HostId, Lane),
        to: &Destination,
    ) {
        let Ok(slot) = Arc::clone(&self.optional_slots).try_acquire_owned() else {
            return;
        };
        let connection = self.open(to, Role::Optional, &peer.queued_bytes);
        let state = Arc::downgrade(&self.state);
        tokio::spawn(retire_when_unused(
            state,
            Arc::clone(&self.chosen),
            (host, lane),
            connection.clone(),
        ));
        peer.optional.insert(
            lane,
            Optional {
                connection,
                was_used: false,
                _slot: slot,
            },
        );
    }
}

/// Frees the lane of an optional connection once no call has used it for a whole interval.
async fn retire_when_unused(
    state: Weak<Mutex<State>>,
    chosen: Arc<Chosen>,
    (host, lane): (HostId, Lane),
    connection: PeerConnection,
) {
    loop {
        tokio::time::sleep(IDLE_INTERVAL).await;
        let Some(state) = state.upgrade() else { break };
        let mut state = lock(&state);
        let Some(peer) = state.peers.get_mut(&host) else {
            break;
        };
        let own = peer.optional.get_mut(&lane);
        let Some(own) = own.filter(|own| own.connection.is_same(&connection)) else {
            break;
        };
        // The next call must look the connection up, which marks it as used.
        chosen.invalidate();
        if !std::mem::take(&mut own.was_used) {
            peer.optional.remove(&lane);
            break;
        }
    }
    connection.retire();
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Pool {
        pub(crate) fn is_connecting(&self) -> bool {
            let state = lock(&self.state);
            let mut all = state.peers.values().flat_map(Connections::all);
            all.any(PeerConnection::is_connecting)
        }
    }

    #[test]
    fn connections_occupy_all_workers_and_stay_few_in_a_large_cluster() {
        for workers in [1, 4, 32, 256] {
            for peers in 1..1_000 {
                let total = peers * request_lanes(workers, peers);
                assert!((workers..=1_024).contains(&total), "{workers}, {peers}");
            }
        }
    }
}
