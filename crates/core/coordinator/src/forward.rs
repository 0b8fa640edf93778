//! Sends one copy of a write to each remote datacenter.
//!
//! ```text
//!   coordinator ── mutation ──▶ forwarder ── copy ──┐
//!        └──────── claim ─────▶ other replica ◀─────┘      each replies to the coordinator
//! ```
//!
//! The *forwarder* is a replica that passes the mutation's bytes on. The coordinator still calls every other replica,
//! with a short *claim* in place of the mutation.
//!
//! # Invariants
//!
//! * **FW1** A replica applies a copy only when its coordinator claims it, and with all checks of a direct write.
//! * **FW2** No node acknowledges a write for another.
//! * **FW3** The replicas that get no copy are sent the write again. The coordinator sends each replica the mutation at
//!   most once.

use bytes::Bytes;
use quorate_cluster::Replica;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest time for which a claim waits for its copy.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(2);
/// How often a claim is repeated on a congested link.
const CLAIM_REPEATS_MAX: u8 = 3;
/// Unclaimed copies are kept in two generations, each with these limits.
const GENERATION_BYTES_MAX: usize = 8 << 20;
const GENERATION_AGE_MAX: Duration = Duration::from_secs(10);
/// The estimated memory of a stored copy, without its mutation.
const ENTRY_BYTES: usize = 128;

/// Returns how long a claim waits for its copy. The rest of the timeout is left for another route.
pub fn claim_wait(timeout: Duration) -> Duration {
    (timeout / 4).min(CLAIM_WAIT_MAX)
}

/// A replica's suitability as a forwarder, best first. No rank excludes a replica: on a congested link they all look
/// bad, and direct writes would multiply the traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForwarderRank {
    /// It has no known problem.
    Healthy,
    /// It is impaired, or has recently failed to forward a write in time.
    Avoided,
    /// It does not answer probes in time.
    Silent,
}

/// The replicas of one datacenter that share a copy of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The replica that is sent the mutation.
    pub forwarder: HostId,
    /// The replicas to which it sends copies, in ascending order.
    pub recipients: Vec<HostId>,
}

impl Route {
    /// Returns a route for each datacenter with several of these replicas. The others must be sent the write directly.
    pub fn plan<'a>(
        remote: impl Iterator<Item = &'a Replica>,
        rank: impl Fn(HostId) -> ForwarderRank,
    ) -> Vec<Self> {
        let mut datacenters: BTreeMap<&str, Vec<HostId>> = BTreeMap::new();
        for replica in remote {
            datacenters
                .entry(&replica.datacenter)
                .or_default()
                .push(replica.host_id);
        }
        let groups = datacenters.into_values();
        groups
            .filter_map(|hosts| Self::among(hosts, &rank))
            .collect()
    }

    /// Returns a route to these replicas, if there are several. The first of the best rank forwards, so that ring order
    /// spreads this work.
    pub fn among(mut hosts: Vec<HostId>, rank: impl Fn(HostId) -> ForwarderRank) -> Option<Self> {
        let (index, _) = hosts
            .iter()
            .enumerate()
            .min_by_key(|(_, host)| rank(**host))?;
        let forwarder = hosts.swap_remove(index);
        hosts.sort_unstable();
        (!hosts.is_empty()).then_some(Self {
            forwarder,
            recipients: hosts,
        })
    }

    /// Returns the forwarder and the recipients.
    pub fn hosts(&self) -> impl Iterator<Item = HostId> {
        [self.forwarder]
            .into_iter()
            .chain(self.recipients.iter().copied())
    }
}

/// The coordinator's record of one write on one route. It decides which recipients need another route (**FW3**).
#[derive(Debug)]
pub struct RouteProgress {
    forwarder: HostId,
    has_forwarder_replied: bool,
    /// Whether this route replaces one that failed.
    is_detour: bool,
    /// The recipients that still depend on this route.
    waiting: Vec<Recipient>,
}

#[derive(Debug)]
struct Recipient {
    host: HostId,
    claim_repeats: u8,
}

/// The coordinator's response to a claim that got no copy.
#[derive(Debug, PartialEq, Eq)]
pub enum MissingCopy {
    /// Repeat the claim, because the mutation is probably still crossing a congested link.
    ClaimAgain,
    /// Send the write to these replicas by another route.
    Resend(Vec<HostId>),
}

impl RouteProgress {
    /// Starts the record. `is_detour` says whether the route replaces one that failed.
    pub fn new(route: &Route, is_detour: bool) -> Self {
        let recipient = |host: &HostId| Recipient {
            host: *host,
            claim_repeats: 0,
        };
        Self {
            forwarder: route.forwarder,
            has_forwarder_replied: false,
            is_detour,
            waiting: route.recipients.iter().map(recipient).collect(),
        }
    }

    /// Returns whether a recipient still depends on this route.
    pub fn is_waiting(&self, host: HostId) -> bool {
        self.waiting.iter().any(|recipient| recipient.host == host)
    }

    /// Records that a replica has acknowledged the write or failed.
    pub fn on_outcome(&mut self, host: HostId) {
        self.has_forwarder_replied |= host == self.forwarder;
        self.waiting.retain(|recipient| recipient.host != host);
    }

    /// Removes and returns the waiting recipients that `needs_resend` selects.
    pub fn abandon(&mut self, needs_resend: impl Fn(HostId) -> bool) -> Vec<HostId> {
        self.waiting
            .extract_if(.., |recipient| needs_resend(recipient.host))
            .map(|recipient| recipient.host)
            .collect()
    }

    /// Handles a claim that got no copy. `rank` must already count this failure against the forwarder. `is_early`
    /// says whether more than half of the write's timeout is left.
    pub fn on_missing_copy(
        &mut self,
        host: HostId,
        is_early: bool,
        rank: impl Fn(HostId) -> ForwarderRank,
    ) -> MissingCopy {
        let recipient = self
            .waiting
            .iter_mut()
            .find(|recipient| recipient.host == host);
        let Some(recipient) = recipient else {
            return MissingCopy::Resend(Vec::new());
        };
        if self.has_forwarder_replied {
            // The mutation has crossed, so only this copy was lost.
            return MissingCopy::Resend(self.abandon(|other| other == host));
        }
        // If several replicas are late, the link is at fault, and a second mutation would only lengthen its queue.
        // The forwarder may hang nevertheless, and each claim costs a round trip, so time must remain for a detour.
        let is_congested = self.is_detour || is_early && rank(host) >= rank(self.forwarder);
        if is_congested && recipient.claim_repeats < CLAIM_REPEATS_MAX {
            recipient.claim_repeats += 1;
            return MissingCopy::ClaimAgain;
        }
        // The replica that has just answered comes first, which makes it the preferred forwarder.
        let mut hosts = self.abandon(|_| true);
        hosts.sort_by_key(|other| *other != host);
        MissingCopy::Resend(hosts)
    }
}

/// Identifies a forwarded write by its coordinator and its ticket.
pub type CopyId = (HostId, u64);

/// Pairs the copies that a replica receives with their claims. Either can arrive first. `C` is a waiting claim.
#[derive(Debug)]
pub struct Inbox<C> {
    claims: BTreeMap<CopyId, C>,
    newer: BTreeMap<CopyId, Bytes>,
    older: BTreeMap<CopyId, Bytes>,
    newer_bytes: usize,
    newer_since: Monotonic,
}

impl<C> Default for Inbox<C> {
    fn default() -> Self {
        Self {
            claims: BTreeMap::new(),
            newer: BTreeMap::new(),
            older: BTreeMap::new(),
            newer_bytes: 0,
            newer_since: Monotonic::default(),
        }
    }
}

impl<C> Inbox<C> {
    /// Returns the claim that waits for a copy. If there is none, stores the copy, which may discard old ones.
    pub fn on_copy(&mut self, id: CopyId, mutation: &[u8], now: Monotonic) -> Option<C> {
        if let Some(claim) = self.claims.remove(&id) {
            return Some(claim);
        }
        let bytes = ENTRY_BYTES + mutation.len();
        if self.newer_bytes + bytes > GENERATION_BYTES_MAX
            || now.since(self.newer_since) > GENERATION_AGE_MAX
        {
            self.older = std::mem::take(&mut self.newer);
            (self.newer_bytes, self.newer_since) = (0, now);
        }
        self.newer_bytes += bytes;
        // A slice would keep the whole receive buffer allocated.
        self.newer.insert(id, Bytes::copy_from_slice(mutation));
        None
    }

    /// Returns the copy if it has arrived. Otherwise the claim waits until it does, or until [`Self::cancel`].
    pub fn on_claim(&mut self, id: CopyId, claim: C) -> Option<Bytes> {
        if let Some(mutation) = self.newer.remove(&id) {
            self.newer_bytes -= ENTRY_BYTES + mutation.len();
            return Some(mutation);
        }
        let mutation = self.older.remove(&id);
        if mutation.is_none() {
            self.claims.insert(id, claim);
        }
        mutation
    }

    /// Removes a waiting claim.
    pub fn cancel(&mut self, id: CopyId) {
        self.claims.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const HOST: HostId = HostId(Uuid::nil());
    const NOW: Monotonic = Monotonic(0);

    /// **FW3**.
    #[test]
    fn claim_is_repeated_a_few_times_on_a_congested_link_and_nothing_is_resent_twice() {
        let [a, b, c] = [1, 2, 3].map(|number| HostId(Uuid::from_u128(number)));
        let rank = |_| ForwarderRank::Avoided;
        let route = Route::among(vec![a, b, c], rank).unwrap();
        let mut progress = RouteProgress::new(&route, false);
        for _ in 0..CLAIM_REPEATS_MAX {
            assert_eq!(
                progress.on_missing_copy(c, true, rank),
                MissingCopy::ClaimAgain
            );
        }
        assert_eq!(
            progress.on_missing_copy(c, true, rank),
            MissingCopy::Resend(vec![c, b])
        );
        assert_eq!(
            progress.on_missing_copy(b, true, rank),
            MissingCopy::Resend(vec![])
        );
        let mut progress = RouteProgress::new(&route, false);
        progress.on_outcome(a);
        assert_eq!(
            progress.on_missing_copy(b, true, rank),
            MissingCopy::Resend(vec![b])
        );
        assert_eq!(progress.abandon(|_| true), [c]);
    }

    #[test]
    fn copy_meets_only_the_claim_of_its_coordinator_in_either_order() {
        let mut inbox = Inbox::default();
        let other = (HostId(Uuid::from_u128(1)), 1);
        assert_eq!(inbox.on_copy((HOST, 1), b"one", NOW), None);
        assert_eq!(inbox.on_claim(other, 'a'), None);
        assert_eq!(inbox.on_claim((HOST, 1), 'b'), Some(Bytes::from("one")));
        assert_eq!(inbox.on_copy(other, b"two", NOW), Some('a'));
        assert_eq!(inbox.on_claim(other, 'c'), None);
        inbox.cancel(other);
        assert_eq!((inbox.claims.len(), inbox.newer_bytes), (0, 0));
    }

    #[test]
    fn unclaimed_copies_are_bounded_and_the_newest_are_kept() {
        let (mut inbox, mutation) = (Inbox::default(), vec![0; 1 << 20]);
        for ticket in 0..50 {
            inbox.on_copy((HOST, ticket), &mutation, NOW);
            assert!(inbox.newer.len() + inbox.older.len() <= 16);
        }
        assert!((43..50).all(|ticket| inbox.on_claim((HOST, ticket), ()).is_some()));
    }
}
