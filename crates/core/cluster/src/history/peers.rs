//! Tracks the peers' histories: lists the forked peers, and holds back metadata changes after a restart.
//!
//! Nodes that were all restored from old copies cannot tell that from a power failure. A restarted node is therefore
//! *unconfirmed* until it has the entries of every member, or of one confirmed member. Waiting without a limit would let
//! one dead machine block its own replacement, so the wait ends after [`RESTART_HOLD`].

use super::{Ancestry, HistoryMark};
use crate::Metadata;
use quorate_types::{Epoch, HostId, Monotonic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a restarted majority waits for the other members before it changes the metadata.
pub const RESTART_HOLD: Duration = Duration::from_mins(1);

/// A peer's description of its history, from a gossip message.
#[derive(Debug, Clone, Copy)]
pub struct PeerClaim {
    /// Its latest entry.
    pub head: HistoryMark,
    /// Its mark at an epoch where it has found a difference. A node that is behind cannot compare `head`.
    pub conflict: Option<HistoryMark>,
    /// Whether it is confirmed.
    pub is_confirmed: bool,
}

/// One node's knowledge of its peers' histories.
#[derive(Debug)]
pub struct PeerHistories {
    me: HostId,
    /// The forked peers, each with an epoch at which its history differs.
    forks: BTreeMap<HostId, Epoch>,
    claims: BTreeMap<HostId, PeerClaim>,
    /// The members that an operator has declared lost since this node started.
    given_up: BTreeSet<HostId>,
    is_confirmed: bool,
    /// When this node had first heard from a majority of the metadata replicas.
    majority_since: Option<Monotonic>,
}

impl PeerHistories {
    /// Returns the state of a node that starts with the `stored` metadata.
    pub fn new(me: HostId, stored: &Metadata) -> Self {
        Self {
            me,
            forks: BTreeMap::new(),
            claims: BTreeMap::new(),
            given_up: BTreeSet::new(),
            is_confirmed: stored.history.head() == 0,
            majority_since: None,
        }
    }

    /// Records a peer's claim. Returns whether the peer has become forked, or has ceased to be.
    pub fn observe(&mut self, metadata: &Metadata, peer: HostId, claim: PeerClaim) -> bool {
        self.claims.insert(peer, claim);
        let mut marks = claim.conflict.into_iter().chain([claim.head]);
        match marks.find(|mark| metadata.ancestry(*mark) == Ancestry::Forked) {
            Some(mark) => self.forks.insert(peer, mark.epoch).is_none(),
            None if claim.head.epoch <= metadata.epoch => self.forks.remove(&peer).is_some(),
            None => false,
        }
    }

    /// Returns the forked peers, each with an epoch at which its history differs.
    pub const fn forks(&self) -> &BTreeMap<HostId, Epoch> {
        &self.forks
    }

    /// Ends the wait for other members.
    pub const fn confirm(&mut self) {
        self.is_confirmed = true;
    }

    /// Ends the wait for these members.
    pub fn give_up(&mut self, lost: &BTreeSet<HostId>) {
        self.given_up.extend(lost);
    }

    /// Returns the members that metadata changes must wait for, other than the `lost` ones. If there are none, this
    /// node is confirmed from then on.
    pub fn awaited(&mut self, metadata: &Metadata, lost: &[HostId], now: Monotonic) -> Vec<HostId> {
        if self.is_confirmed {
            return Vec::new();
        }
        let replicas = &metadata.metadata_replicas;
        let heard = replicas
            .iter()
            .filter(|host| **host == self.me || self.claims.contains_key(host));
        if heard.count() > replicas.len() / 2 {
            self.majority_since.get_or_insert(now);
        }
        let is_lost = |host| {
            lost.contains(&host)
                || self.given_up.contains(&host)
                || metadata
                    .movement
                    .as_ref()
                    .is_some_and(|movement| movement.dead.contains(&host))
        };
        let mut has_confirmed_peer = false;
        let mut is_behind = false;
        let mut awaited = Vec::new();
        for node in metadata
            .present_nodes()
            .filter(|node| node.state.owns_ranges())
        {
            let host = node.host_id;
            if host == self.me || is_lost(host) {
                continue;
            }
            let Some(claim) = self.claims.get(&host) else {
                awaited.push(host);
                continue;
            };
            if metadata.ancestry(claim.head) == Ancestry::Included {
                has_confirmed_peer |= claim.is_confirmed;
            } else {
                // A confirmed peer may have been cut off, and so lack the same entries as this node.
                is_behind |= !self.forks.contains_key(&host);
                awaited.push(host);
            }
        }
        let has_expired = self
            .majority_since
            .is_some_and(|since| now.since(since) >= RESTART_HOLD);
        self.is_confirmed |= has_expired || awaited.is_empty() || has_confirmed_peer && !is_behind;
        if self.is_confirmed {
            Vec::new()
        } else {
            awaited
        }
    }
}
