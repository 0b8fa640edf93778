//! Decides whether an attempt of a counter update has claimed its idempotency key.
//!
//! A replica grants each key once, so a claim that a majority of all replicas grants is *exclusive*: no second attempt
//! can win it. Any claim must be exclusive, unless its level needs no majority and the client has marked the attempt as
//! the first. Such a claim asks every replica within reach, and the client's flagged retries must ask all.

use quorate_cluster::ReplicaSet;
use quorate_types::{ConsistencyLevel, HostId, RequestError};

/// The advice for a request that was refused because its idempotency key needs more replicas than its level does.
pub const KEY_NEEDS_REPLICAS: &str = "The idempotency key needs these replicas to rule out an earlier attempt. A client \
    that flags its retries can avoid this by marking its first attempt (quorate-operation-first or operation_first).";

/// The explanation of [`Claim::forgotten`].
pub const KEY_PRECEDES_CRASH: &str = "The idempotency key is older than a crash of the other replicas, which may have \
    lost its record. Repeat the update with a new key.";

/// The client's mark, which states whether the key has had earlier attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptMark {
    /// There are none.
    First,
    /// There are some.
    Retry,
    /// Nothing: a driver may have repeated the request.
    Unmarked,
}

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
    /// Whether the claim waits for every replica within reach.
    asks_all: bool,
    pending: Vec<HostId>,
    granted: Vec<HostId>,
    lost_records: usize,
    is_contested: bool,
    mark: AttemptMark,
}

impl Claim {
    /// Starts a claim that is sent to the `live` replicas.
    pub fn new(
        set: &ReplicaSet,
        live: Vec<HostId>,
        level: ConsistencyLevel,
        datacenter: &str,
        mark: AttemptMark,
    ) -> Self {
        let replicas = set.natural.len();
        let is_majority = |is_local| set.policy.write_size(replicas, is_local) > replicas / 2;
        let needs_majority = match level {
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
            is_exclusive: needs_majority || mark == AttemptMark::Unmarked,
            // An earlier attempt may be known to a single replica, and a local level needs a local leader.
            asks_all: !needs_majority || mark == AttemptMark::Retry,
            pending: live,
            granted: Vec::new(),
            lost_records: 0,
            is_contested: false,
            mark,
        }
    }

    /// Returns whether winning proves that no earlier attempt at this level has won.
    pub const fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    /// Returns the error for a claim that has too few live replicas to be won.
    pub fn unavailable(&self) -> Option<RequestError> {
        let (alive, required) = (self.pending.len(), self.replicas / 2 + 1);
        (self.is_exclusive && alive < required).then_some(RequestError::Unavailable {
            level: ConsistencyLevel::Quorum,
            required: required as u32,
            alive: alive as u32,
            datacenter: None,
        })
    }

    /// Returns the error for a first attempt that has lost its claim only to replicas that may have lost records. They
    /// would refuse every retry too, so an unknown outcome would never be decided.
    pub fn forgotten(&self, level: ConsistencyLevel) -> Option<RequestError> {
        let required = if self.is_exclusive {
            self.replicas / 2 + 1
        } else {
            1
        };
        (self.mark == AttemptMark::First && self.lost_records > 0 && !self.is_contested).then_some(
            RequestError::Unavailable {
                level,
                required: required as u32,
                alive: self.granted.len() as u32,
                datacenter: None,
            },
        )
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
        has_quorum && (is_unopposed || !self.asks_all)
    }

    /// Returns the replicas that have granted the claim. Only they can count the attempt.
    pub fn into_granted(self) -> Vec<HostId> {
        self.granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::{QuorumPolicy, Replica};
    use std::sync::Arc;
    use uuid::Uuid;

    /// The pairs of answers that one replica can give to two attempts. It grants the key at most once.
    const ANSWERS: [[Option<ClaimAnswer>; 2]; 12] = {
        use ClaimAnswer::{Contested, Failed, Granted, RecordLost};
        [
            [Some(Granted), Some(Contested)],
            [Some(Granted), Some(RecordLost)],
            [Some(Granted), Some(Failed)],
            [Some(Granted), None],
            [Some(Contested), Some(Granted)],
            [Some(RecordLost), Some(Granted)],
            [Some(Failed), Some(Granted)],
            [None, Some(Granted)],
            [Some(RecordLost), Some(RecordLost)],
            [Some(RecordLost), None],
            [None, Some(RecordLost)],
            [None, None],
        ]
    };

    fn replicas(count: u32) -> ReplicaSet {
        let replica = |number: u32| {
            Arc::new(Replica {
                host_id: HostId(Uuid::from_u128(number.into())),
                datacenter: format!("dc{}", number % 2).into(),
                rack: "r1".into(),
                address: format!("127.0.0.{number}:7000").parse().unwrap(),
            })
        };
        ReplicaSet {
            natural: (0..count).map(replica).collect(),
            next: None,
            policy: QuorumPolicy::default(),
        }
    }

    /// Returns the answers of the replicas in a run, whose digits select them.
    fn answers(
        set: &ReplicaSet,
        run: usize,
    ) -> impl Iterator<Item = (HostId, [Option<ClaimAnswer>; 2])> {
        set.natural.iter().zip(0..).map(move |(one, digit)| {
            let index = run / ANSWERS.len().pow(digit) % ANSWERS.len();
            (one.host_id, ANSWERS[index])
        })
    }

    fn wins(set: &ReplicaSet, attempt: usize, level: ConsistencyLevel, run: usize) -> bool {
        let hosts: Vec<HostId> = set.natural.iter().map(|one| one.host_id).collect();
        let datacenter = format!("dc{attempt}");
        let mark = AttemptMark::Unmarked;
        let mut claim = Claim::new(set, hosts, level, &datacenter, mark);
        for (host, pair) in answers(set, run) {
            if let Some(answer) = pair[attempt] {
                claim.on_answer(host, answer);
            }
        }
        claim.is_won(|_| true)
    }

    #[test]
    fn two_unmarked_attempts_are_never_both_counted() {
        use ConsistencyLevel::{LocalQuorum, One, Quorum};
        for count in 1..=4 {
            let set = replicas(count);
            for level in [One, LocalQuorum, Quorum] {
                assert!(wins(&set, 0, level, 0));
                for run in 0..ANSWERS.len().pow(count) {
                    // Attempt 0 is counted first. A replica that had lost its record by then counts nothing later.
                    let has_leader = answers(&set, run).any(|(_, [first, second])| {
                        second == Some(ClaimAnswer::Granted)
                            && first != Some(ClaimAnswer::RecordLost)
                    });
                    let both = wins(&set, 0, level, run) && wins(&set, 1, level, run) && has_leader;
                    assert!(!both, "{count} replicas at {level}, run {run}");
                }
            }
        }
    }
}
