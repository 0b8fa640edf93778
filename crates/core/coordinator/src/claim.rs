//! Decides whether an attempt of a counter update has claimed its idempotency key.
//!
//! A replica grants each key once. At a level that needs a majority of all replicas, so does the claim, which is then
//! *exclusive*: no second attempt can win it. Other levels must work without a majority. Their claim asks every replica
//! within reach, and so notices any attempt that has reached one of them.

use quorate_cluster::ReplicaSet;
use quorate_types::{ConsistencyLevel, HostId};

/// A replica's answer to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimAnswer {
    /// No other attempt has reached the replica.
    Granted,
    /// Another attempt has.
    Contested,
    /// The replica may have lost its record of the key, and grants it to no attempt.
    RecordLost,
    /// The replica gave no answer.
    Failed,
}

/// The claim of one attempt.
#[derive(Debug)]
pub struct Claim {
    replicas: usize,
    is_exclusive: bool,
    is_retry: bool,
    pending: Vec<HostId>,
    granted: Vec<HostId>,
    lost_records: usize,
    is_contested: bool,
}

impl Claim {
    /// Starts a claim that is sent to the `live` replicas. `is_retry` is the client's retry flag.
    pub fn new(
        set: &ReplicaSet,
        live: Vec<HostId>,
        level: ConsistencyLevel,
        datacenter: &str,
        is_retry: bool,
    ) -> Self {
        let replicas = set.natural.len();
        let is_majority = |is_local| set.policy.write_size(replicas, is_local) > replicas / 2;
        let is_exclusive = match level {
            ConsistencyLevel::All => true,
            ConsistencyLevel::Quorum => is_majority(false),
            ConsistencyLevel::LocalQuorum | ConsistencyLevel::EachQuorum => {
                is_majority(true)
                    && set
                        .natural
                        .iter()
                        .all(|replica| *replica.datacenter == *datacenter)
            }
            _ => false,
        };
        Self {
            replicas,
            is_exclusive,
            is_retry,
            pending: live,
            granted: Vec::new(),
            lost_records: 0,
            is_contested: false,
        }
    }

    /// Returns whether winning proves that no earlier attempt at this level has won.
    pub const fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    /// Returns the replicas that have yet to answer.
    pub fn pending(&self) -> &[HostId] {
        &self.pending
    }

    /// Records the answer of a replica.
    pub fn on_answer(&mut self, host: HostId, answer: ClaimAnswer) {
        self.pending.retain(|other| *other != host);
        match answer {
            ClaimAnswer::Granted => self.granted.push(host),
            ClaimAnswer::Contested => self.is_contested = true,
            ClaimAnswer::RecordLost => self.lost_records += 1,
            ClaimAnswer::Failed => {}
        }
    }

    /// Returns whether the attempt may be counted.
    pub fn is_won(&self, is_silent: impl Fn(HostId) -> bool) -> bool {
        let grants = self.granted.len();
        let is_unopposed = !self.is_contested && self.pending.iter().copied().all(is_silent);
        if !self.is_exclusive {
            return grants > 0 && is_unopposed;
        }
        // Half of the replicas meet every majority, and the other half cannot grant the key.
        let has_quorum = 2 * grants > self.replicas
            || 2 * grants == self.replicas && self.lost_records == grants;
        // The earlier attempt may have had a lower level, and be known to a single replica.
        has_quorum && (is_unopposed || !self.is_retry)
    }

    /// Returns the replicas that have granted the claim. Only they can count the attempt.
    pub fn into_granted(self) -> Vec<HostId> {
        self.granted
    }
}
