//! Sends the barriers that advance this replica's delivery watermarks. `barriers/answer.rs` is the coordinator's side.

mod answer;

use crate::World;
use crate::context::NodeContext;
use crate::coordinator::hints::HintStore;
use crate::membership::metadata_log::MetadataService;
use bytes::Bytes;
use futures_util::future::{join_all, select};
use quorate_cluster::Level;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_lag::{Barrier, BarrierReply, LagRequest, Wire};
use quorate_types::{Deadline, HostId, ProtocolBug};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of peers whose clock readings are fetched in one round. Each has a reading for every node, so a node that
/// asked all peers when it starts would receive the square of the cluster's size at once.
const CLOCK_FETCHES_MAX: usize = 16;

/// Exchanges the messages about replica lag.
pub(crate) struct BarrierService<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    hint_store: Arc<HintStore<W>>,
    /// The fetches of clock readings since the latest round began.
    clock_fetches: AtomicUsize,
}

impl<W: World> BarrierService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        hint_store: &Arc<HintStore<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            hint_store: hint_store.clone(),
            clock_fetches: AtomicUsize::new(0),
        })
    }

    /// Starts rounds of barriers until the node stops or leaves. A round does not wait for the previous one.
    pub(crate) async fn barrier_rounds(self: Arc<Self>) {
        while !self.context.requests.is_stopping()
            && !self.context.cluster.has_left(self.context.me())
        {
            let (begun, service) = (self.context.now(), self.clone());
            // An interrupted round would leave its barriers outstanding for good.
            self.context
                .jobs()
                .spawn_critical("barrier round", async move {
                    service.round().await;
                });
            let (interval, due) = (
                self.context
                    .world
                    .sleep(self.context.lag.barrier_interval(&self.context.config)),
                self.context.lag.barriers_due(),
            );
            select(pin!(interval), pin!(due)).await;
            let pause = self
                .context
                .config
                .barrier_interval_min
                .saturating_sub(self.context.now().since(begun));
            if !pause.is_zero() {
                self.context.world.sleep(pause).await;
            }
        }
    }

    /// Sends a barrier to every node, and returns whether all confirmed delivery. The future must not be cancelled.
    pub(crate) async fn round(self: Arc<Self>) -> bool {
        let metadata = self.context.current_metadata();
        if metadata.level < Level::CONSISTENCY {
            return false;
        }
        self.clock_fetches.store(0, Ordering::Relaxed);
        let barrier = self.context.lag.next_barrier();
        let sends: Vec<_> = metadata
            .present_nodes()
            .map(|node| self.send(node.host_id, barrier.clone()))
            .collect();
        !join_all(sends).await.contains(&false)
    }

    async fn send(self: &Arc<Self>, host: HostId, mut barrier: Barrier) -> bool {
        let Some(sent) = self.context.lag.begin_barrier(host, &mut barrier) else {
            return false;
        };
        let sent_micros = self.context.world.unix_micros();
        let reply = if host == self.context.me() {
            Some(self.answer_barrier(host, &barrier).await)
        } else {
            self.call(host, &LagRequest::Barrier(barrier))
                .await
                .and_then(|bytes| BarrierReply::decode(&bytes))
        };
        let wall_micros = (sent_micros, self.context.world.unix_micros());
        if let Some(reply) = &reply {
            self.context
                .runs
                .observe(host, reply.run, reply.monotonic, self.context.now());
            if host != self.context.me()
                && self.context.peek().level >= Level::RUN_CLOCKS
                && self.clock_fetches.load(Ordering::Relaxed) < CLOCK_FETCHES_MAX
                && self.context.runs.begin_fetch(host, reply.run)
            {
                self.clock_fetches.fetch_add(1, Ordering::Relaxed);
                self.context.world.spawn(self.clone().fetch_clocks(host));
            }
            if reply.epoch > self.context.epoch() && !ProtocolBug::BarrierIgnoresEpoch.is_injected()
            {
                Box::pin(self.metadata_service.catch_up_to(host, reply.epoch)).await;
            }
        }
        self.context.lag.end_barrier(host, sent, wall_micros, reply)
    }

    /// Learns from a peer about the runs that this node has missed, which older session tokens may name.
    async fn fetch_clocks(self: Arc<Self>, peer: HostId) {
        let reply = self.call(peer, &LagRequest::Clocks).await;
        match reply.and_then(|bytes| Wire::decode(&bytes)) {
            Some(clocks) => self.context.runs.import(clocks, self.context.now()),
            None => self.context.runs.fetch_failed(peer),
        }
    }

    /// Sends a request to a node, which may be this one. Returns `None` if there is no reply.
    pub(crate) async fn ask(self: &Arc<Self>, host: HostId, request: LagRequest) -> Option<Bytes> {
        if host == self.context.me() {
            Some(self.answer(host, request).await)
        } else {
            self.call(host, &request).await
        }
    }

    async fn call(&self, peer: HostId, request: &LagRequest) -> Option<Bytes> {
        let context = &self.context;
        if !context.is_peer_up(peer) {
            return None;
        }
        // The peer waits for its writes for up to one write timeout.
        let deadline = Deadline(context.now().after(2 * context.config.write_timeout));
        match context
            .calls
            .ask_peer(peer, PeerRequest::Lag(request.encode()), deadline)
            .await
        {
            Ok(PeerReply::Lag(reply)) => Some(reply),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
