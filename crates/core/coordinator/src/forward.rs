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
//! * **FW3** A replica that gets no copy is sent the write directly, at most once.

use bytes::Bytes;
use quorate_cluster::Replica;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest time for which a claim waits for its copy.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(2);
/// Unclaimed copies are kept in two generations, each with these limits.
const GENERATION_BYTES_MAX: usize = 8 << 20;
const GENERATION_AGE_MAX: Duration = Duration::from_secs(10);
/// The estimated memory of a stored copy, without its mutation.
const ENTRY_BYTES: usize = 128;

/// Returns how long a claim waits for its copy. The rest of the timeout is left for a direct write.
pub fn claim_wait(timeout: Duration) -> Duration {
    (timeout / 4).min(CLAIM_WAIT_MAX)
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
    /// Groups remote replicas by datacenter. The first suitable one forwards, so that ring order spreads this work.
    /// A replica that is in no route must be sent the write directly.
    pub fn plan<'a>(
        remote: impl Iterator<Item = &'a Replica>,
        can_forward: impl Fn(HostId) -> bool,
    ) -> Vec<Self> {
        let mut datacenters: BTreeMap<&str, Vec<HostId>> = BTreeMap::new();
        for replica in remote {
            datacenters
                .entry(&replica.datacenter)
                .or_default()
                .push(replica.host_id);
        }
        let route = |mut recipients: Vec<HostId>| {
            let index = recipients.iter().position(|host| can_forward(*host))?;
            let forwarder = recipients.swap_remove(index);
            recipients.sort_unstable();
            (!recipients.is_empty()).then_some(Self {
                forwarder,
                recipients,
            })
        };
        datacenters.into_values().filter_map(route).collect()
    }

    /// Returns the forwarder and the recipients.
    pub fn hosts(&self) -> impl Iterator<Item = HostId> {
        [self.forwarder]
            .into_iter()
            .chain(self.recipients.iter().copied())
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
