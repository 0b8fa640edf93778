//! The coordinator's part in a forwarded write. [`quorate_coordinator::forward`] has the rules.

use super::{InFlightWrite, WriteKind};
use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::coordinator::write_path::PlannedWrite;
use bytes::Bytes;
use quorate_coordinator::forward::Route;
use quorate_coordinator::write::Effect;
use quorate_data::ReplyTrailer;
use quorate_internode::{Forward, ForwardStep, PeerReply, PeerRequest};
use quorate_types::sync::lock;
use quorate_types::{FailureReason, HostId};
use std::sync::{Arc, Mutex};

/// Chooses a forwarder for each remote datacenter. Silent replicas are sent the write directly.
pub(super) fn plan_routes<W: World>(
    context: &NodeContext<W>,
    planned: &PlannedWrite,
) -> Vec<Route> {
    let has_proposal = |host: HostId| matches!(&planned.kind, WriteKind::Decided(votes) if votes.contains_key(&host));
    let remote = planned.plan.contacts.iter().filter(|replica| {
        replica.datacenter != context.identity().datacenter
            && replica.host_id != context.me()
            && !context.silence.contains(replica.host_id)
            && !has_proposal(replica.host_id)
    });
    Route::plan(remote.map(AsRef::as_ref), |host| {
        !context.health.is_impaired(host) && !context.forwarding.is_avoided(host, context.now())
    })
}

/// Sends a write along its routes, and removes the effects that would send it to their replicas directly.
pub(super) fn send<W: World>(
    write: &Arc<InFlightWrite<W>>,
    routes: Vec<Route>,
    effects: &mut Vec<Effect>,
) {
    for route in routes {
        effects.retain(|effect| route.hosts().all(|host| *effect != Effect::Send(host)));
        let (ticket, mode) = (write.writer.context.forwarding.new_ticket(), write.mode());
        let step = ForwardStep::Distribute(mode, route.recipients.clone());
        let forwarded = Arc::new(ForwardedWrite {
            write: Arc::clone(write),
            route,
            resent: Mutex::default(),
        });
        let request = Forward::request(ticket, step, write.hint.mutation.clone());
        forwarded.call(forwarded.route.forwarder, request);
        for host in &forwarded.route.recipients {
            forwarded.call(
                *host,
                Forward::request(ticket, ForwardStep::Claim(mode), Bytes::new()),
            );
        }
    }
}

/// The part of a write that goes to one remote datacenter.
struct ForwardedWrite<W: World> {
    write: Arc<InFlightWrite<W>>,
    route: Route,
    /// The replicas that have been sent the write directly (**FW3**).
    resent: Mutex<Vec<HostId>>,
}

impl<W: World> ForwardedWrite<W> {
    fn call(self: &Arc<Self>, host: HostId, request: PeerRequest) {
        let (forwarded, write) = (Arc::clone(self), &self.write);
        let on_reply = move |reply, trailer| forwarded.on_reply(host, reply, trailer);
        write
            .writer
            .context
            .ask_peer_then(host, request, write.deadline, None, on_reply);
    }

    fn on_reply(
        &self,
        host: HostId,
        mut reply: Result<PeerReply, PeerFailure>,
        trailer: ReplyTrailer,
    ) {
        let is_forwarder = host == self.route.forwarder;
        match &mut reply {
            Ok(PeerReply::NotForwarded) if is_forwarder => return self.resend(self.route.hosts()),
            Ok(PeerReply::NotForwarded) => return self.resend([host]),
            Ok(_) => {}
            Err(failure) => {
                // A decided change is not planned again.
                failure.is_stale &= !matches!(self.write.kind, WriteKind::Decided(_));
                // A forwarder that merely rejects the write has still sent the copies.
                if is_forwarder && failure.reason == FailureReason::NodeDown {
                    self.resend(self.route.recipients.iter().copied());
                }
            }
        }
        self.write.on_peer_reply(host, reply, trailer);
    }

    /// Sends the write directly to those of these replicas that still need it.
    #[cold]
    fn resend(&self, hosts: impl IntoIterator<Item = HostId>) {
        let (context, forwarder) = (&self.write.writer.context, self.route.forwarder);
        if context.forwarding.avoid(forwarder, context.now()) {
            tracing::info!(
                node = context.cluster.named(forwarder),
                "a node did not forward a write within its datacenter; other replicas forward for a while"
            );
        }
        for host in hosts {
            let mut resent = lock(&self.resent);
            if resent.contains(&host) {
                continue;
            }
            resent.push(host);
            drop(resent);
            if !self.write.lock().machine.is_done_with(host) {
                self.write.send(host, None);
            }
        }
    }
}

#[cfg(test)]
mod tests;
