//! The coordinator's part in a forwarded write. [`quorate_coordinator::forward`] has the rules.

use super::{InFlightWrite, WriteKind};
use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::{FinishedCall, PeerFailure};
use crate::coordinator::write_path::PlannedWrite;
use bytes::Bytes;
use quorate_coordinator::forward::{ForwarderRank, MissingCopy, Route, RouteProgress};
use quorate_coordinator::write::Effect;
use quorate_data::ReplyTrailer;
use quorate_internode::{Forward, ForwardStep, PeerReply};
use quorate_types::sync::lock;
use quorate_types::{FailureReason, HostId};
use std::sync::{Arc, Mutex};

/// Chooses a forwarder for each remote datacenter.
pub(super) fn plan_routes<W: World>(
    context: &NodeContext<W>,
    planned: &PlannedWrite,
) -> Vec<Route> {
    let has_proposal = |host: HostId| planned.kind.votes_with(host).is_some();
    let remote = planned.plan.contacts.iter().filter(|replica| {
        replica.datacenter != context.identity().datacenter
            && replica.host_id != context.me()
            && !has_proposal(replica.host_id)
    });
    Route::plan(remote.map(AsRef::as_ref), |host| rank(context, host))
}

fn rank<W: World>(context: &NodeContext<W>, host: HostId) -> ForwarderRank {
    if context.silence.contains(host) {
        ForwarderRank::Silent
    } else if context.health.is_impaired(host) || context.forwarding.is_avoided(host, context.now())
    {
        ForwarderRank::Avoided
    } else {
        ForwarderRank::Healthy
    }
}

/// Sends a write along its routes, and removes the effects that would send it to their replicas directly.
pub(super) fn send<W: World>(
    write: &Arc<InFlightWrite<W>>,
    routes: Vec<Route>,
    effects: &mut Vec<Effect>,
) {
    for route in routes {
        effects.retain(|effect| route.hosts().all(|host| *effect != Effect::Send(host)));
        ForwardedWrite::begin(write, &route, false);
    }
}

/// The part of a write that takes one route.
struct ForwardedWrite<W: World> {
    write: Arc<InFlightWrite<W>>,
    ticket: u64,
    forwarder: HostId,
    progress: Mutex<RouteProgress>,
}

impl<W: World> ForwardedWrite<W> {
    fn begin(write: &Arc<InFlightWrite<W>>, route: &Route, is_detour: bool) {
        let forwarded = Arc::new(Self {
            write: Arc::clone(write),
            ticket: write.writer.context.forwarding.new_ticket(),
            forwarder: route.forwarder,
            progress: Mutex::new(RouteProgress::new(route, is_detour)),
        });
        let step = ForwardStep::Distribute(write.mode(), route.recipients.clone());
        forwarded.call(route.forwarder, step, write.hint.mutation.joined().clone());
        for host in &route.recipients {
            forwarded.claim(*host);
        }
    }

    fn claim(self: &Arc<Self>, host: HostId) {
        // A full queue fails the call to the forwarder at once, and the recipients then have another route already.
        let is_waiting = lock(&self.progress).is_waiting(host);
        if is_waiting {
            self.call(host, ForwardStep::Claim(self.write.mode()), Bytes::new());
        }
    }

    fn call(self: &Arc<Self>, host: HostId, step: ForwardStep, mutation: Bytes) {
        let (forwarded, write) = (Arc::clone(self), &self.write);
        let request = Forward::request(self.ticket, step, mutation);
        let on_reply = move |call: FinishedCall| {
            let (reply, trailer) = call.check(&forwarded.write.writer.context.calls);
            forwarded.on_reply(host, reply, trailer);
        };
        write.writer.context.calls.ask_peer_then(
            host,
            request,
            write.deadline,
            write.service_level,
            None,
            on_reply,
        );
    }

    fn on_reply(
        self: &Arc<Self>,
        host: HostId,
        mut reply: Result<PeerReply, PeerFailure>,
        trailer: ReplyTrailer,
    ) {
        match &mut reply {
            Ok(PeerReply::NotForwarded) if host == self.forwarder => {
                let failure = PeerFailure::corrupt("the forwarder replied as if to a claim");
                return self.on_reply(host, Err(failure), trailer);
            }
            Ok(PeerReply::NotForwarded) => return self.on_missing_copy(host),
            Ok(PeerReply::PartlyForwarded(unreached)) => {
                // A recipient that is silent here too would not answer a direct write any sooner.
                let silence = &self.write.writer.context.silence;
                self.bypass_forwarder(|other| {
                    unreached.contains(&other) && !silence.contains(other)
                });
            }
            Ok(_) => {}
            Err(failure) => {
                // A decided change is not planned again.
                failure.is_stale &= !matches!(self.write.kind, WriteKind::Decided(_));
                // A forwarder that merely rejects the write has still sent the copies.
                let is_lost = failure.reason == FailureReason::NodeDown || failure.is_queue_full;
                if host == self.forwarder && is_lost {
                    self.bypass_forwarder(|_| true);
                }
            }
        }
        lock(&self.progress).on_outcome(host);
        self.write.on_peer_reply(host, reply, trailer);
    }

    #[cold]
    fn on_missing_copy(self: &Arc<Self>, host: HostId) {
        let context = &self.write.writer.context;
        self.avoid_forwarder();
        let now = context.now();
        let is_early = self.write.deadline.remaining(now) > now.since(self.write.started);
        let action =
            lock(&self.progress).on_missing_copy(host, is_early, |other| rank(context, other));
        match action {
            MissingCopy::ClaimAgain => self.claim(host),
            MissingCopy::Resend(hosts) => self.resend(hosts),
        }
    }

    #[cold]
    fn bypass_forwarder(&self, needs_resend: impl Fn(HostId) -> bool) {
        let hosts = lock(&self.progress).abandon(needs_resend);
        if !hosts.is_empty() {
            self.avoid_forwarder();
            self.resend(hosts);
        }
    }

    fn avoid_forwarder(&self) {
        let context = &self.write.writer.context;
        if context.forwarding.avoid(self.forwarder, context.now()) {
            tracing::info!(
                node = context.cluster.named(self.forwarder),
                "a node did not forward a write within its datacenter in time; other forwarders are preferred for a while"
            );
        }
    }

    /// Sends the write to those of these replicas that still need it. One of them forwards it to the others.
    fn resend(&self, mut hosts: Vec<HostId>) {
        let write = &self.write;
        hosts.retain(|host| !write.lock().machine.is_done_with(*host));
        if let [host] = hosts[..] {
            write.send(host, None);
        } else if let Some(route) = Route::among(hosts, |host| rank(&write.writer.context, host)) {
            Self::begin(write, &route, true);
        }
    }
}

#[cfg(test)]
mod tests;
