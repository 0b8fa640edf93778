//! A replica's list of the partitions that have a lock or a commit record.
//!
//! Proposals arrive in any order, also through hints and repair. A marker is therefore *open* while the highest ballot
//! with a lock or record is not below a decided ballot without any. A closed marker is kept for a while, so that a busy
//! partition does not store and delete one for each transaction.
//!
//! The durable copies of the markers that were added between two cleanups form a *group*, which is deleted as a whole.

use quorate_data::paxos_state::{Accepted, Lock, PaxosInstance, RequestId};
use quorate_types::{Ballot, Monotonic, Token};
use std::collections::BTreeMap;

/// The knowledge about one partition. `K` is the key of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker<K> {
    /// The group that has its durable copy, or will get it.
    group: K,
    /// Whether that copy has been stored.
    is_durable: bool,
    /// Whether it was loaded, and the stored state has not been read since. `opened` may then be too low.
    is_unchecked: bool,
    /// The lock of the newest open proposal.
    pub lock: Option<Lock>,
    /// The number of its commit records.
    pub records: usize,
    /// The time since which its oldest lock or record has been known.
    pub since: Monotonic,
    /// The attempt of that lock or record.
    oldest: Option<RequestId>,
    /// The highest ballot with a lock or record.
    opened: Ballot,
    /// The highest ballot that is decided and stored without any.
    closed: Ballot,
}

impl<K> Marker<K> {
    /// Returns whether the partition may have a lock or a commit record on this replica.
    pub fn is_open(&self) -> bool {
        self.is_unchecked || self.opened >= self.closed
    }
}

/// The markers of a group are moved if it has more than this many copies for each of them.
const COPIES_PER_MARKER_MAX: usize = 4;

/// The key of a marker's durable copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerCopy<K> {
    /// The key of its group.
    pub group: K,
    /// A number that no other copy from this run has.
    pub number: u64,
}

/// The storage work that removes unneeded copies.
#[derive(Debug, PartialEq, Eq)]
pub struct Cleanup<K> {
    /// The groups to delete. Report each deleted one to [`MarkerSet::on_deleted`].
    pub unused: Vec<K>,
    /// The markers that keep a group from being deleted, each with the key of a new copy. Report each stored one to
    /// [`MarkerSet::on_moved`].
    pub moving: Vec<(PaxosInstance, MarkerCopy<K>)>,
}

/// The markers of a replica.
#[derive(Debug)]
pub struct MarkerSet<K> {
    /// The token in the key makes most comparisons cheap, and the box makes insertions cheap.
    markers: BTreeMap<(Token, PaxosInstance), Box<Marker<K>>>,
    /// The number of copies in each group. A group is deleted only if it is listed here.
    groups: BTreeMap<K, usize>,
    /// The group for new markers, unless none was added since the last cleanup.
    current: Option<K>,
    copies: u64,
}

impl<K> Default for MarkerSet<K> {
    fn default() -> Self {
        Self {
            markers: BTreeMap::new(),
            groups: BTreeMap::new(),
            current: None,
            copies: 0,
        }
    }
}

impl<K: Ord + Copy> MarkerSet<K> {
    /// Returns the marker of a partition. A new one is open until a stored proposal closes it.
    fn entry(
        &mut self,
        partition: PaxosInstance,
        now: Monotonic,
        group: impl FnOnce(&mut Option<K>) -> K,
    ) -> &mut Marker<K> {
        self.markers
            .entry((Token::of_key(&partition.key), partition))
            .or_insert_with(|| {
                Box::new(Marker {
                    group: group(&mut self.current),
                    is_durable: false,
                    is_unchecked: false,
                    lock: None,
                    records: 0,
                    since: now,
                    oldest: None,
                    opened: Ballot::NONE,
                    closed: Ballot::NONE,
                })
            })
    }

    fn new_copy(&mut self, group: K) -> MarkerCopy<K> {
        *self.groups.entry(group).or_default() += 1;
        self.copies += 1;
        MarkerCopy {
            group,
            number: self.copies,
        }
    }

    /// Records a proposal with a lock or a record, before it is stored. Returns the key of the marker's copy, unless
    /// it is durable. `new_group` is called for the first marker after a cleanup, and must return an unused key.
    pub fn open(
        &mut self,
        partition: PaxosInstance,
        proposal: &Accepted,
        now: Monotonic,
        new_group: impl FnOnce() -> K,
    ) -> Option<MarkerCopy<K>> {
        let marker = self.entry(partition, now, |current| {
            *current.get_or_insert_with(new_group)
        });
        marker.on_open_proposal(proposal, now);
        let group = marker.group;
        (!marker.is_durable).then(|| self.new_copy(group))
    }

    /// Records a copy that was read from a group. No proposal closes its marker before [`Marker::on_checked`], because
    /// the stored lock or record may be newer.
    pub fn on_loaded(&mut self, partition: PaxosInstance, group: K, now: Monotonic) {
        let marker = self.entry(partition, now, |_| group);
        marker.is_unchecked = true;
        if !marker.is_durable {
            marker.group = group;
            marker.is_durable = true;
        }
    }

    /// Records that these groups have been read completely, with their numbers of copies. A group that is only
    /// partly read must not be deleted.
    pub fn on_groups_loaded(&mut self, groups: BTreeMap<K, usize>) {
        self.groups.extend(groups);
    }

    /// Records that a group has been deleted.
    pub fn on_deleted(&mut self, group: K) {
        self.groups.remove(&group);
    }

    /// Records that a copy from [`Cleanup::moving`] has been stored.
    pub fn on_moved(&mut self, partition: &PaxosInstance, group: K) {
        if let Some(marker) = self.get_mut(partition) {
            marker.group = group;
            marker.is_durable = true;
        }
    }

    /// Returns the marker of a partition, if it has one.
    pub fn get_mut(&mut self, partition: &PaxosInstance) -> Option<&mut Marker<K>> {
        self.markers
            .get_mut(&(Token::of_key(&partition.key), partition.clone()))
            .map(Box::as_mut)
    }

    /// Returns all markers.
    pub fn iter(&self) -> impl Iterator<Item = (&PaxosInstance, &Marker<K>)> {
        self.markers
            .iter()
            .map(|((_, partition), marker)| (partition, &**marker))
    }

    /// Records that all durable copies were deleted. The markers get a new group, so that a late report of an earlier
    /// copy does not count.
    pub fn forget_durability(&mut self, new_group: K) {
        for marker in self.markers.values_mut() {
            marker.group = new_group;
            marker.is_durable = false;
        }
    }

    /// Removes the markers that satisfy `is_removed`, and closes the current group. The caller must finish one cleanup
    /// before it begins the next.
    pub fn begin_cleanup(
        &mut self,
        mut is_removed: impl FnMut(&PaxosInstance, &Marker<K>) -> bool,
        new_group: impl FnOnce() -> K,
    ) -> Cleanup<K> {
        self.markers
            .retain(|(_, partition), marker| !is_removed(partition, marker));
        let mut needed: BTreeMap<K, usize> = BTreeMap::new();
        for marker in self.markers.values() {
            *needed.entry(marker.group).or_default() += 1;
        }
        let unused = self
            .groups
            .keys()
            .filter(|group| !needed.contains_key(group))
            .copied()
            .collect();
        // The open markers of the newest group usually close at once.
        let newest = self.current.take();
        needed.retain(|group, markers| {
            let copies = self.groups.get(group).copied().unwrap_or(0);
            Some(*group) != newest && *markers * COPIES_PER_MARKER_MAX < copies
        });
        let partitions: Vec<PaxosInstance> = self
            .iter()
            .filter(|(_, marker)| needed.contains_key(&marker.group))
            .map(|(partition, _)| partition.clone())
            .collect();
        let mut moving = Vec::new();
        if !partitions.is_empty() {
            let group = new_group();
            for partition in partitions {
                moving.push((partition, self.new_copy(group)));
            }
        }
        Cleanup { unused, moving }
    }
}

impl<K: PartialEq> Marker<K> {
    /// Records that a copy from [`MarkerSet::open`] has been stored.
    pub fn on_stored(&mut self, copy: &MarkerCopy<K>) {
        // The marker may have been removed and added again since, and that group deleted.
        self.is_durable |= copy.group == self.group;
    }

    /// Records a proposal with a lock or a record, before it is stored.
    fn on_open_proposal(&mut self, proposal: &Accepted, now: Monotonic) {
        let Some(state) = &proposal.transactions else {
            return;
        };
        if proposal.ballot < self.opened {
            return;
        }
        let records = state.records.iter().map(|record| record.attempt);
        let mut attempts = records.chain(state.lock.iter().map(|lock| lock.attempt));
        if !self.is_open() || !attempts.clone().any(|attempt| Some(attempt) == self.oldest) {
            self.oldest = attempts.next();
            self.since = now;
        }
        self.opened = proposal.ballot;
        self.lock.clone_from(&state.lock);
        self.records = state.records.len();
    }

    /// Records that the stored state has been read, and that its ballot was passed to this marker.
    pub const fn on_checked(&mut self) {
        self.is_unchecked = false;
    }

    /// Records that the stored state is decided under `ballot`, and has no lock or record.
    pub fn on_closed(&mut self, ballot: Ballot) {
        self.closed = self.closed.max(ballot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::id;
    use quorate_data::paxos_state::{Record, TransactionState};
    use quorate_types::Epoch;

    fn ballot(micros: u64) -> Ballot {
        Ballot {
            micros,
            ..Ballot::NONE
        }
    }

    fn with_records(micros: u64, attempts: &[u64]) -> Accepted {
        let record = |attempt: &u64| Record {
            attempt: id(*attempt),
            request: id(*attempt),
            timestamp: micros,
            epoch: Epoch::NONE,
            mutations: Vec::new(),
        };
        Accepted {
            ballot: ballot(micros),
            is_decided: true,
            evaluated: Vec::new(),
            reproposed: Vec::new(),
            entries: Vec::new(),
            transactions: Some(Box::new(TransactionState {
                records: attempts.iter().map(record).collect(),
                ..TransactionState::NEW
            })),
        }
    }

    #[test]
    fn highest_ballot_decides_in_any_order_of_arrival() {
        let mut markers = MarkerSet::default();
        let marker = markers.entry(partition(0), Monotonic(0), |_| ());
        assert!(marker.is_open());
        marker.on_closed(ballot(20));
        marker.on_open_proposal(&with_records(10, &[1]), Monotonic(0));
        assert!(!marker.is_open());
        marker.on_open_proposal(&with_records(30, &[2]), Monotonic(0));
        marker.on_closed(ballot(25));
        assert!(marker.is_open());
    }

    fn partition(number: u8) -> PaxosInstance {
        PaxosInstance {
            key: vec![number].into(),
            ..crate::tests::partition(0)
        }
    }

    fn open(markers: &mut MarkerSet<char>, number: u8, group: char) -> Option<MarkerCopy<char>> {
        let proposal = with_records(10, &[1]);
        markers.open(partition(number), &proposal, Monotonic(0), || group)
    }

    fn store(markers: &mut MarkerSet<char>, number: u8, group: char) {
        let copy = open(markers, number, group).unwrap();
        markers
            .get_mut(&partition(number))
            .unwrap()
            .on_stored(&copy);
    }

    /// Runs a cleanup that removes all markers but that of the first partition.
    fn keep_first(markers: &mut MarkerSet<char>, group: char) -> (Vec<char>, Vec<char>) {
        let cleanup = markers.begin_cleanup(|other, _| *other != partition(0), || group);
        for group in &cleanup.unused {
            markers.on_deleted(*group);
        }
        let moving = cleanup.moving.iter().map(|(_, copy)| copy.group);
        (cleanup.unused, moving.collect())
    }

    #[test]
    fn group_is_deleted_only_after_its_last_marker_has_moved() {
        let mut markers = MarkerSet::default();
        for number in 0..5 {
            store(&mut markers, number, 'a');
        }
        assert_eq!(open(&mut markers, 0, 'x'), None);
        assert_eq!(keep_first(&mut markers, 'x'), (vec![], vec![]));
        assert_eq!(keep_first(&mut markers, 'b'), (vec![], vec!['b']));
        // That copy was not stored.
        assert_eq!(keep_first(&mut markers, 'c'), (vec!['b'], vec!['c']));
        markers.on_moved(&partition(0), 'c');
        assert_eq!(keep_first(&mut markers, 'x'), (vec!['a'], vec![]));
        assert_eq!(markers.begin_cleanup(|_, _| true, || 'x').unused, ['c']);
    }

    #[test]
    fn copy_in_a_deleted_group_does_not_make_a_later_marker_durable() {
        let mut markers = MarkerSet::default();
        let late = open(&mut markers, 1, 'a').unwrap();
        assert_eq!(keep_first(&mut markers, 'x').0, ['a']);
        open(&mut markers, 1, 'b');
        markers.get_mut(&partition(1)).unwrap().on_stored(&late);
        let copy = open(&mut markers, 1, 'x').unwrap();
        assert_eq!((copy.group, copy.number), ('b', 3));
    }

    #[test]
    fn failed_deletion_is_repeated() {
        let mut markers = MarkerSet::default();
        store(&mut markers, 1, 'a');
        assert_eq!(markers.begin_cleanup(|_, _| true, || 'x').unused, ['a']);
        assert_eq!(keep_first(&mut markers, 'x').0, ['a']);
        assert_eq!(keep_first(&mut markers, 'x').0, []);
    }

    #[test]
    fn copy_from_before_a_loss_does_not_count() {
        let mut markers = MarkerSet::default();
        let late = open(&mut markers, 0, 'a').unwrap();
        markers.forget_durability('b');
        markers.get_mut(&partition(0)).unwrap().on_stored(&late);
        assert_eq!(open(&mut markers, 0, 'x').unwrap().group, 'b');
    }

    #[test]
    fn loaded_group_is_kept_until_it_is_read_and_unused() {
        let mut markers = MarkerSet::default();
        markers.on_loaded(partition(1), 'a', Monotonic(0));
        assert_eq!(keep_first(&mut markers, 'x').0, []);
        // The new copy may never be stored.
        open(&mut markers, 0, 'b');
        markers.on_loaded(partition(0), 'a', Monotonic(0));
        markers.on_groups_loaded([('a', 2)].into());
        assert_eq!(keep_first(&mut markers, 'x').0, ['b']);
        assert_eq!(markers.begin_cleanup(|_, _| true, || 'x').unused, ['a']);
    }

    #[test]
    fn loaded_marker_is_not_closed_by_old_proposals() {
        let mut markers = MarkerSet::default();
        markers.on_loaded(partition(0), 'a', Monotonic(0));
        open(&mut markers, 0, 'x');
        let marker = markers.get_mut(&partition(0)).unwrap();
        marker.on_closed(ballot(20));
        assert!(marker.is_open());
        marker.on_open_proposal(&with_records(30, &[2]), Monotonic(0));
        marker.on_checked();
        assert!(marker.is_open());
        marker.on_closed(ballot(40));
        assert!(!marker.is_open());
    }

    #[test]
    fn age_is_that_of_the_oldest_remaining_attempt() {
        let mut markers = MarkerSet::default();
        let marker = markers.entry(partition(0), Monotonic(1), |_| ());
        marker.on_open_proposal(&with_records(10, &[1]), Monotonic(1));
        marker.on_open_proposal(&with_records(20, &[1, 2]), Monotonic(2));
        assert_eq!(marker.since, Monotonic(1));
        marker.on_open_proposal(&with_records(30, &[2]), Monotonic(3));
        assert_eq!(marker.since, Monotonic(3));
    }
}
