//! Tracks the replicas from which a series of pages is read, and derives the cursors of the resulting part.

use crate::services::repair::session::incremental::Cursors;
use quorate_backup::PartCursors;
use quorate_engine::journal::Visit;
use quorate_types::HostId;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The visit of each replica.
pub(super) type Visits = BTreeMap<HostId, Visit>;

/// The replicas from which a series of pages has been read.
pub(super) struct Sources {
    /// The replicas that were chosen first.
    hosts: Vec<HostId>,
    have_changed: bool,
    /// The cursors before the first page, of the replicas that have taken part in every page.
    pub(super) before: Cursors,
    /// If the pages come from a snapshot, the cursors that precede its exports (**SC2**).
    pub(super) exported: Option<Cursors>,
    pub(super) are_all: bool,
    /// Whether the part may record that these pages have even the purgeable tombstones.
    pub(super) has_all_tombstones: bool,
}

impl Sources {
    pub(super) const fn new(has_all_tombstones: bool) -> Self {
        Self {
            hosts: Vec::new(),
            have_changed: false,
            before: Cursors::new(),
            exported: None,
            are_all: true,
            has_all_tombstones,
        }
    }

    /// Records that the next page is read from `hosts`, out of this many replicas.
    pub(super) fn record(&mut self, hosts: &[HostId], replicas: usize) {
        if self.hosts.is_empty() {
            self.hosts = hosts.to_vec();
        }
        self.have_changed |=
            hosts.len() != self.hosts.len() || hosts.iter().any(|host| !self.hosts.contains(host));
        self.are_all &= hosts.len() == replicas;
        self.before.retain(|host, _| hosts.contains(host));
    }

    /// Returns the number of replicas that were chosen first.
    pub(super) const fn count(&self) -> usize {
        self.hosts.len()
    }

    /// Returns whether all pages come from the same replicas, and each of those has a cursor.
    pub(super) fn are_steady(&self) -> bool {
        !self.have_changed && !self.before.is_empty() && self.before.len() == self.hosts.len()
    }

    /// Returns the visits since which these replicas must list the changes of a part, or `None` if they cannot.
    pub(super) fn previous_visits(&self, cursors: &PartCursors) -> Option<Visits> {
        if !self.are_steady() {
            return None;
        }
        let hosts: Vec<Uuid> = self.hosts.iter().map(|host| host.0).collect();
        let visits = cursors.visits_for(&hosts)?.iter();
        let visits = visits.map(|(host, words)| (HostId(*host), Visit::from_words(*words)));
        Some(visits.collect())
    }

    /// Returns the visits that end at `after`, except those of replicas that may have lost writes meanwhile. The pages
    /// hold the changes after the visits `since`, or all rows if there are none.
    pub(super) fn visits(&self, after: &Cursors, since: &Visits) -> Visits {
        let visits = self.before.iter().filter_map(|(host, before)| {
            let live = Visit::uninterrupted(*before, *after.get(host)?)?;
            let Some(exported) = &self.exported else {
                return Some((*host, live));
            };
            // The live cursor would skip the writes since the snapshot. A replica that has restarted has no cursor for
            // its export, but that of the previous backup precedes the export too.
            let visit = exported
                .get(host)
                .and_then(|export| Visit::uninterrupted(*export, live.after));
            let before = visit.or_else(|| since.get(host).copied())?.before;
            Some((*host, Visit { before, ..live }))
        });
        visits.collect()
    }

    /// Returns the cursors of a part whose rows were all read at this time.
    pub(super) fn new_cursors(&self, read_secs: u32, visits: &Visits) -> Option<PartCursors> {
        (!visits.is_empty()).then(|| {
            PartCursors::new(read_secs, stored(visits)).with_all_tombstones(self.has_all_tombstones)
        })
    }

    /// Returns the cursors of a part whose changes were read.
    pub(super) fn continued_cursors(&self, old: &PartCursors, visits: &Visits) -> PartCursors {
        old.continued(stored(visits), self.has_all_tombstones)
    }
}

fn stored(visits: &Visits) -> Vec<(Uuid, [u64; 4])> {
    visits
        .iter()
        .map(|(host, visit)| (host.0, visit.to_words()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_engine::journal::Cursor;

    fn hosts(numbers: &[u128]) -> Vec<HostId> {
        let ids = numbers.iter().copied().map(Uuid::from_u128);
        ids.map(HostId).collect()
    }

    fn cursors(numbers: &[u128], origin: u64, position: u64) -> Cursors {
        let hosts = hosts(numbers).into_iter();
        hosts
            .map(|host| (host, Cursor { origin, position }))
            .collect()
    }

    fn visits(numbers: &[u128], words: [u64; 4]) -> Visits {
        let hosts = hosts(numbers).into_iter();
        hosts.map(|host| (host, Visit::from_words(words))).collect()
    }

    /// Returns three replicas whose cursors are at position 20 of run 7.
    fn three_replicas() -> Sources {
        let mut sources = Sources::new(false);
        sources.record(&hosts(&[1, 2, 3]), 3);
        sources.before = cursors(&[1, 2, 3], 7, 20);
        sources
    }

    #[test]
    fn a_replica_that_misses_a_page_loses_only_its_own_cursor() {
        let mut sources = three_replicas();
        sources.record(&hosts(&[3, 2, 1]), 3);
        assert!(sources.are_steady() && sources.are_all);
        sources.record(&hosts(&[1, 2]), 3);
        sources.record(&hosts(&[1, 2, 3]), 3);
        assert!(!sources.are_steady() && !sources.are_all);
        assert_eq!(
            sources.visits(&cursors(&[1, 2, 3], 7, 30), &Visits::new()),
            visits(&[1, 2], [7, 20, 7, 30])
        );
    }

    /// **SC2**.
    #[test]
    fn the_visit_of_a_snapshot_never_begins_after_its_export() {
        let mut sources = three_replicas();
        // The journal of replica 2 has another origin than at its export, and replica 3 has restarted.
        let mut exported = cursors(&[1], 7, 10);
        exported.extend(cursors(&[2], 6, 10));
        sources.exported = Some(exported);
        let after = cursors(&[1, 2, 3], 7, 30);
        let mut expected = visits(&[1], [7, 10, 7, 30]);
        assert_eq!(sources.visits(&after, &Visits::new()), expected);
        expected.extend(visits(&[2, 3], [5, 1, 7, 30]));
        assert_eq!(
            sources.visits(&after, &visits(&[1, 2, 3], [5, 1, 5, 2])),
            expected
        );
    }
}
