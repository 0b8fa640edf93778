//! The state of forwarded writes, and the part that replicas play in them. [`quorate_coordinator::forward`] has the rules.

use super::NodeContext;
use super::peer_calls::PeerCalls;
use super::peers::Peers;
use crate::World;
use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_cluster::{Level, Metadata};
use quorate_coordinator::forward::{CopyId, Inbox, claim_wait};
use quorate_internode::{Forward, ForwardStep, PeerReply, PeerRequest};
use quorate_types::sync::lock;
use quorate_types::{Deadline, HostId, Monotonic, ProtocolBug};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The first format level at which writes are forwarded.
const FORWARDED_WRITES: Level = Level(5);
/// How long other forwarders are preferred to one that has failed.
const AVOIDANCE: Duration = Duration::from_secs(5);

/// A node's state as a coordinator and as a recipient of forwarded writes.
pub(crate) struct Forwarding {
    is_enabled: AtomicBool,
    next_ticket: AtomicU64,
    avoided_until: Mutex<BTreeMap<HostId, Monotonic>>,
    inbox: Mutex<Inbox<oneshot::Sender<Bytes>>>,
}

impl Forwarding {
    /// `first_ticket` must be random, so that this run cannot claim the copies of an earlier run or of a clone.
    pub(super) fn new(metadata: &Metadata, first_ticket: u64) -> Self {
        let forwarding = Self {
            is_enabled: AtomicBool::new(false),
            next_ticket: AtomicU64::new(first_ticket),
            avoided_until: Mutex::default(),
            inbox: Mutex::default(),
        };
        forwarding.on_metadata(metadata);
        forwarding
    }

    pub(super) fn on_metadata(&self, metadata: &Metadata) {
        let mut datacenters = metadata.present_nodes().map(|node| &node.datacenter);
        let first = datacenters.next();
        let is_enabled =
            metadata.level >= FORWARDED_WRITES && datacenters.any(|other| Some(other) != first);
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// Returns whether the cluster has several datacenters and can forward writes.
    #[inline]
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    pub(crate) fn new_ticket(&self) -> u64 {
        self.next_ticket.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn is_avoided(&self, host: HostId, now: Monotonic) -> bool {
        lock(&self.avoided_until)
            .get(&host)
            .is_some_and(|until| now < *until)
    }

    /// Avoids a forwarder for a while. Returns `false` if it was avoided already.
    pub(crate) fn avoid(&self, host: HostId, now: Monotonic) -> bool {
        let mut avoided = lock(&self.avoided_until);
        avoided.retain(|_, until| now < *until);
        avoided.insert(host, now.after(AVOIDANCE)).is_none()
    }

    async fn wait_for_copy(
        &self,
        world: &impl World,
        id: CopyId,
        timeout: Duration,
    ) -> Option<Bytes> {
        let (claim, copy) = oneshot::channel();
        let stored = lock(&self.inbox).on_claim(id, claim);
        if stored.is_some() {
            return stored;
        }
        let _waiting = WaitingClaim(self, id);
        match select(copy, pin!(world.sleep(claim_wait(timeout)))).await {
            Either::Left((mutation, _)) => mutation.ok(),
            Either::Right(_) => None,
        }
    }
}

/// Cancels a claim when it times out or its connection closes.
struct WaitingClaim<'a>(&'a Forwarding, CopyId);

impl Drop for WaitingClaim<'_> {
    fn drop(&mut self) {
        lock(&self.0.inbox).cancel(self.1);
    }
}

/// The recipients that a forwarder's copies may not reach.
#[derive(Clone, Default)]
pub(crate) struct Unreached(Arc<Mutex<Vec<HostId>>>);

impl Unreached {
    fn add(&self, host: HostId) {
        lock(&self.0).push(host);
    }

    /// Adds the recipients to the forwarder's acknowledgement, so that the coordinator need not wait for their claims.
    pub(crate) fn report_in(self, reply: PeerReply) -> PeerReply {
        let hosts = std::mem::take(&mut *lock(&self.0));
        match reply {
            PeerReply::Done if !hosts.is_empty() => PeerReply::PartlyForwarded(hosts),
            reply => reply,
        }
    }
}

/// Performs a step of a forwarded write. Returns either the reply, or a write that the caller must handle as if `from`
/// had sent it directly (**FW1**).
pub(crate) async fn receive<W: World>(
    context: &Arc<NodeContext<W>>,
    from: HostId,
    forward: &Forward,
    timeout: Duration,
) -> ControlFlow<PeerReply, (PeerRequest, Option<Unreached>)> {
    let (ticket, mutation) = (forward.ticket, &forward.mutation);
    let loses_write = ProtocolBug::ForwarderLosesWrite.is_injected();
    match &forward.step {
        ForwardStep::Distribute(mode, recipients) => {
            let deadline = Deadline(context.now().after(timeout));
            let copy = Forward::request(ticket, ForwardStep::Copy(from), mutation.clone());
            let unreached = (!loses_write)
                .then(|| send_copies(&context.peers, &context.calls, recipients, &copy, deadline));
            ControlFlow::Continue((mode.request(mutation.clone()), unreached))
        }
        ForwardStep::Copy(coordinator) => {
            let (id, now) = ((*coordinator, ticket), context.now());
            let claim = lock(&context.forwarding.inbox).on_copy(id, mutation, now);
            if let Some(claim) = claim {
                // The claim may have just timed out.
                drop(claim.send(mutation.clone()));
            }
            ControlFlow::Break(PeerReply::Done)
        }
        ForwardStep::Claim(mode) => match context
            .forwarding
            .wait_for_copy(&context.world, (from, ticket), timeout)
            .await
        {
            Some(mutation) => ControlFlow::Continue((mode.request(mutation), None)),
            None if loses_write => ControlFlow::Break(PeerReply::Done),
            None => ControlFlow::Break(PeerReply::NotForwarded),
        },
    }
}

fn send_copies<W: World>(
    peers: &Peers<W>,
    calls: &Arc<PeerCalls<W>>,
    recipients: &[HostId],
    copy: &PeerRequest,
    deadline: Deadline,
) -> Unreached {
    let unreached = Unreached::default();
    for host in recipients.iter().copied() {
        let is_up = peers.is_peer_up(host);
        if !is_up || peers.is_silent(host) {
            unreached.add(host);
        }
        // A silent recipient still gets its copy, because it may only be slow.
        if is_up {
            let (unreached, caller) = (unreached.clone(), Arc::clone(calls));
            calls.ask_peer_then(host, copy.clone(), deadline, None, None, move |call| {
                if call.check(&caller).0.is_err() {
                    unreached.add(host);
                }
            });
        }
    }
    unreached
}
