//! Groups the next changes by partition, so that one read of current rows serves all the changes to a busy one.

use quorate_feed::Record;
use quorate_request::RowLookups;
use std::collections::BTreeMap;

/// The number of partitions whose current rows are read at once.
const PARTITIONS_MAX: usize = 32;

/// The changes to one partition in a round.
pub(super) struct Group<'r> {
    pub(super) first: &'r Record,
    pub(super) later: Vec<&'r Record>,
}

/// Consecutive changes whose current rows are read at the same time.
pub(super) struct Round<'r> {
    /// In the order of their first changes.
    pub(super) groups: Vec<Group<'r>>,
    /// The index of each change's group.
    pub(super) members: Vec<usize>,
}

impl<'r> Round<'r> {
    /// Takes the first changes, within the limits.
    pub(super) fn new(records: &'r [(u8, Record)], limits: &RowLookups) -> Self {
        let mut indexes = BTreeMap::new();
        let mut groups: Vec<Group<'r>> = Vec::new();
        let mut members = Vec::new();
        for (_, record) in records.iter().take(limits.changes_max) {
            let index = *indexes.entry(&record.change.key).or_insert(groups.len());
            if let Some(group) = groups.get_mut(index) {
                group.later.push(record);
            } else if index < limits.partitions_max {
                groups.push(Group {
                    first: record,
                    later: Vec::new(),
                });
            } else {
                break;
            }
            members.push(index);
        }
        Self { groups, members }
    }

    /// Sets the limits of the next round, after the first `delivered` changes of this one have entered a page.
    pub(super) fn adapt(&self, limits: &mut RowLookups, delivered: usize, is_page_full: bool) {
        if delivered < self.members.len() {
            // The rest was read in vain, or did not fit into the read of its partition.
            let used = self.members.iter().take(delivered).max();
            limits.partitions_max = used.map_or(1, |last| last + 1);
            limits.changes_max = 2 * delivered.max(1);
            return;
        }
        limits.changes_max = limits.changes_max.saturating_mul(2);
        if !is_page_full {
            let doubled = PARTITIONS_MAX.min(2 * self.groups.len());
            limits.partitions_max = limits.partitions_max.max(doubled);
        }
    }
}
