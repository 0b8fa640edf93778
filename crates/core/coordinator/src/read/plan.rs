//! Chooses the replicas that a read contacts.

use crate::{BlockFor, Coverage, Replicas};
use quorate_cluster::{Access, Replica, ReplicaSet, ReplicationStrategy};
use quorate_types::{ConsistencyLevel, HostId, RequestError};
use smallvec::SmallVec;
use std::sync::Arc;

/// The replicas to contact for a read.
#[derive(Debug, Clone)]
pub struct ReadPlan {
    /// The responses required.
    pub block_for: BlockFor,
    /// The replicas contacted at the start, nearest first.
    pub contacts: Replicas,
    /// Other live replicas, contacted when a contact fails or is slow.
    pub spare: Replicas,
    /// Replicas that are down. They are not contacted, but the receipt lists them.
    pub down: Replicas,
}

impl ReadPlan {
    /// Returns the coverage of a read that `host` answers, if no other replica is contacted.
    pub fn coverage_if_only(&self, host: HostId) -> Option<Coverage> {
        matches!(&self.contacts[..], [only] if only.host_id == host)
            .then(|| Coverage::of(1, 1 + self.spare.len() + self.down.len()))
    }

    /// Plans a read (step R3). `distance` orders the replicas: smaller is asked first.
    ///
    /// # Errors
    /// [`RequestError::Unavailable`] when too few are alive.
    pub fn new(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        replicas: &ReplicaSet,
        local_datacenter: &Arc<str>,
        is_up: impl Fn(HostId) -> bool,
        distance: impl Fn(&Replica) -> u64,
    ) -> Result<Self, RequestError> {
        let block_for = BlockFor::read(level, strategy, replicas, local_datacenter)?;
        let readable = |replica: &&Arc<Replica>| replicas.asks(replica.host_id, Access::Read);
        // A sort would compute each distance several times, and it may change between two calls.
        let mut by_distance = SmallVec::<(u64, &Arc<Replica>), 6>::new();
        let mut down = Replicas::new();
        for replica in replicas.all().filter(readable) {
            if is_up(replica.host_id) {
                by_distance.push((distance(replica), replica));
            } else {
                down.push(Arc::clone(replica));
            }
        }
        by_distance.sort_by_key(|(distance, _)| *distance);
        let alive = || by_distance.iter().map(|(_, replica)| *replica);
        let (mut contacts, mut spare) = (Replicas::new(), Replicas::new());
        let needed = block_for.total() as usize;
        // The usual levels need no tally.
        if block_for.is_single_count() {
            for replica in alive().filter(|replica| block_for.counts(replica)) {
                let list = if contacts.len() < needed {
                    &mut contacts
                } else {
                    &mut spare
                };
                list.push(Arc::clone(replica));
            }
        }
        if !block_for.is_single_count() || contacts.len() < needed {
            block_for.check_available(alive().map(AsRef::as_ref))?;
            (contacts, spare) = block_for.choose(alive().cloned().collect());
        }
        assert!(
            contacts.len() as u32 >= block_for.total(),
            "CR2: an available level has its contacts"
        );
        Ok(Self {
            block_for,
            contacts,
            spare,
            down,
        })
    }
}
