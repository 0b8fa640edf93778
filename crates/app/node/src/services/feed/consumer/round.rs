//! Groups the next changes by partition, so that one read of current rows serves all the changes to a busy one.

use quorate_feed::Record;
use quorate_request::RowLookups;
use std::collections::BTreeMap;

/// The number of partitions whose current rows are read at once.
const PARTITIONS_MAX: usize = 128;

/// The changes to one partition in a round.
pub(super) struct Group<'r> {
    pub(super) first: &'r Record,
    pub(super) later: Vec<&'r Record>,
}

/// What the rounds of one page have added to it.
#[derive(Default)]
pub(super) struct Added {
    partitions: usize,
    changes: usize,
}

/// Consecutive changes whose current rows are read at the same time.
pub(super) struct Round<'r> {
    /// In the order of their first changes.
    pub(super) groups: Vec<Group<'r>>,
    /// The index of each change's group.
    pub(super) members: Vec<usize>,
}

impl<'r> Round<'r> {
    /// Takes the first changes, within the limits and to at most `room` partitions.
    pub(super) fn new(records: &'r [(u8, Record)], limits: &RowLookups, room: usize) -> Self {
        let mut indexes = BTreeMap::new();
        let mut groups: Vec<Group<'r>> = Vec::new();
        let mut members = Vec::new();
        for (_, record) in records.iter().take(limits.changes_max) {
            let index = *indexes.entry(&record.change.key).or_insert(groups.len());
            if let Some(group) = groups.get_mut(index) {
                group.later.push(record);
            } else if index < limits.partitions_max.min(room) {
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
    pub(super) fn adapt(
        &self,
        limits: &mut RowLookups,
        page: &mut Added,
        delivered: usize,
        is_page_full: bool,
    ) {
        let last_used = self.members.iter().take(delivered).max();
        let used = last_used.map_or(0, |last| last + 1);
        page.partitions += used;
        page.changes += delivered;
        if delivered < self.members.len() {
            // The rest was read in vain, or did not fit into the read of its partition.
            let (partitions, changes) = if is_page_full {
                (page.partitions, page.changes)
            } else {
                (used, delivered)
            };
            limits.partitions_max = partitions.clamp(1, limits.partitions_max);
            limits.changes_max = 2 * changes.max(1);
            return;
        }
        limits.changes_max = limits.changes_max.saturating_mul(2);
        if !is_page_full {
            let doubled = PARTITIONS_MAX.min(2 * self.groups.len());
            limits.partitions_max = limits.partitions_max.max(doubled);
        }
    }
}
