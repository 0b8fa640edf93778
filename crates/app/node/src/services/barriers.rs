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
use quorate_lag::{Barrier, BarrierReply, LagRequest, Wire, offset_bound};
use quorate_types::{Deadline, HostId, ProtocolBug};
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Exchanges the messages about replica lag.
#[derive(Clone)]
pub(crate) struct BarrierService<W: World>(Arc<BarrierServiceInner<W>>);

struct BarrierServiceInner<W: World> {
    context: NodeContext<W>,
    metadata_service: MetadataService<W>,
    hint_store: HintStore<W>,
}

impl<W: World> Deref for BarrierService<W> {
    type Target = NodeContext<W>;

    fn deref(&self) -> &NodeContext<W> {
        &self.0.context
    }
}

impl<W: World> BarrierService<W> {
    pub(crate) fn new(
        context: &NodeContext<W>,
        metadata_service: &MetadataService<W>,
        hint_store: &HintStore<W>,
    ) -> Self {
        Self(Arc::new(BarrierServiceInner {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            hint_store: hint_store.clone(),
        }))
    }

    /// Starts rounds of barriers until the node stops or leaves. A round does not wait for the previous one.
    pub(crate) async fn barrier_rounds(self) {
        while !self.requests().is_stopping() && !self.has_left(self.me()) {
            let (begun, service) = (self.now(), self.clone());
            // An interrupted round would leave its barriers outstanding for good.
            self.jobs().spawn_critical("barrier round", async move {
                service.round().await;
            });
            let (interval, due) = (
                self.world().sleep(self.interval()),
                self.lag().barriers_due.notified(),
            );
            select(pin!(interval), pin!(due)).await;
            let pause = self
                .config()
                .barrier_interval_min
                .saturating_sub(self.now().since(begun));
            if !pause.is_zero() {
                self.world().sleep(pause).await;
            }
        }
    }

    fn interval(&self) -> Duration {
        let limits = (
            self.config().barrier_interval_min,
            self.config().barrier_interval,
        );
        let nodes = self.peek().present_nodes().count() as u32;
        let (state, now) = self.lag_state();
        state.demand.interval(limits, nodes, now)
    }

    /// Sends a barrier to every node, and returns whether all confirmed delivery. The future must not be cancelled.
    pub(crate) async fn round(self) -> bool {
        let metadata = self.current_metadata();
        if metadata.level < Level::CONSISTENCY {
            return false;
        }
        let barrier = {
            let (mut state, now) = self.lag_state();
            state.demand.next_barrier(now)
        };
        let sends: Vec<_> = metadata
            .present_nodes()
            .map(|node| self.send(node.host_id, barrier.clone()))
            .collect();
        !join_all(sends).await.contains(&false)
    }

    async fn send(&self, host: HostId, mut barrier: Barrier) -> bool {
        let sent = {
            let (mut state, now) = self.lag_state();
            // A gap that opens after the state was saved must not be acknowledged.
            match state.tracker.begin_barrier(host) {
                Some(acknowledged) if !state.is_saved => barrier.acknowledged = acknowledged,
                _ => return false,
            }
            now
        };
        let sent_micros = self.world().unix_micros();
        let reply = if host == self.me() {
            Some(self.answer_barrier(host, &barrier).await)
        } else {
            self.call(host, &LagRequest::Barrier(barrier))
                .await
                .and_then(|bytes| BarrierReply::decode(&bytes))
        };
        let wall_micros = (sent_micros, self.world().unix_micros());
        if let Some(reply) = &reply {
            self.runs()
                .observe(host, reply.run, reply.monotonic, self.now());
            if host != self.me()
                && self.peek().level >= Level::RUN_CLOCKS
                && self.runs().begin_fetch(host, reply.run)
            {
                self.world().spawn(self.clone().fetch_clocks(host));
            }
            if reply.epoch > self.epoch() && !ProtocolBug::BarrierIgnoresEpoch.is_injected() {
                Box::pin(self.0.metadata_service.catch_up_to(host, reply.epoch)).await;
            }
        }
        let (mut state, now) = self.lag_state();
        if let Some(reply) = &reply {
            state
                .tracker
                .set_clock_error(host, offset_bound(wall_micros, reply.wall_micros));
            self.lag().publish_clock_error(&state.tracker);
            if !reply.losses.is_empty() {
                self.lag().repair_due.notify_one();
            }
        }
        state.tracker.end_barrier(host, sent, reply, now)
    }

    /// Learns from a peer about the runs that this node has missed, which older session tokens may name.
    async fn fetch_clocks(self, peer: HostId) {
        let reply = self.call(peer, &LagRequest::Clocks).await;
        match reply.and_then(|bytes| Wire::decode(&bytes)) {
            Some(clocks) => self.runs().import(clocks, self.now()),
            None => self.runs().fetch_failed(peer),
        }
    }

    /// Sends a request to a node, which may be this one. Returns `None` if there is no reply.
    pub(crate) async fn ask(&self, host: HostId, request: LagRequest) -> Option<Bytes> {
        if host == self.me() {
            Some(self.answer(host, request).await)
        } else {
            self.call(host, &request).await
        }
    }

    async fn call(&self, peer: HostId, request: &LagRequest) -> Option<Bytes> {
        if !self.is_peer_up(peer) {
            return None;
        }
        // The peer waits for its writes for up to one write timeout.
        let deadline = Deadline(self.now().after(2 * self.config().write_timeout));
        match self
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
