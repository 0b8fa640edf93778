//! The cursors of a part, from which a later backup reads only the changes.
//!
//! A backup that lacks a replica replaces the changed rows with those of the other replicas. When the replica returns,
//! these rows must be read again, so the part keeps the cursors of all replicas from the last backup that read it.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The host ID of each replica that a backup has read, with its cursors before and after that. A cursor has two words.
type Visits = Vec<(Uuid, [u64; 4])>;

/// The place of a part in the change journals of the replicas from which it was read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartCursors {
    /// The time at which all rows were last read, in seconds since 1970.
    pub read_secs: u32,
    /// The visits of the last backup.
    visits: Visits,
    /// The visits of earlier backups, oldest first. Each has read more replicas than any later one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier: Vec<Visits>,
    /// Whether the part and its patch have even the purgeable tombstones (**OV2**). Release 0.5.0 ignores and drops this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    all_tombstones: bool,
}

fn has_host(visits: &Visits, host: &Uuid) -> bool {
    visits.iter().any(|(visited, _)| visited == host)
}

impl PartCursors {
    /// Returns the cursors of a backup that has read all rows at this time.
    pub const fn new(read_secs: u32, visits: Visits) -> Self {
        Self {
            read_secs,
            visits,
            earlier: Vec::new(),
            all_tombstones: false,
        }
    }

    /// Returns these cursors with a record of whether the part has even the purgeable tombstones.
    #[must_use]
    pub const fn with_all_tombstones(mut self, all_tombstones: bool) -> Self {
        self.all_tombstones = all_tombstones;
        self
    }

    /// Returns whether the part is known to have even the purgeable tombstones.
    pub const fn has_all_tombstones(&self) -> bool {
        self.all_tombstones
    }

    /// Returns the visits since which a backup from these replicas must read the changes, or `None` if it must read
    /// all rows.
    pub fn visits_for(&self, hosts: &[Uuid]) -> Option<&[(Uuid, [u64; 4])]> {
        for visits in self.earlier.iter().chain([&self.visits]).rev() {
            if hosts.iter().all(|host| has_host(visits, host)) {
                return Some(visits);
            }
            // Only the journal of a replica lists the rows that were replaced because it had changed them.
            if visits.iter().any(|(host, _)| !hosts.contains(host)) {
                break;
            }
        }
        None
    }

    /// Returns the cursors of a backup that has read the changes since [`Self::visits_for`] its replicas, with or
    /// without all tombstones.
    #[must_use]
    pub fn continued(&self, visits: Visits, all_tombstones: bool) -> Self {
        let known = self.earlier.iter().chain([&self.visits]);
        let mut earlier: Vec<_> = known
            .filter(|old| old.len() > visits.len())
            .cloned()
            .collect();
        // The part now depends on the writes up to the new visit, so a replica that loses any must reject the old one.
        for (host, [_, _, origin, position]) in earlier.iter_mut().flatten() {
            if let Some((_, new)) = visits.iter().find(|(visited, _)| *visited == *host) {
                [_, _, *origin, *position] = *new;
            }
        }
        Self {
            read_secs: self.read_secs,
            visits,
            earlier,
            all_tombstones: self.all_tombstones && all_tombstones,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn hosts(numbers: &[u128]) -> Vec<Uuid> {
        numbers.iter().copied().map(Uuid::from_u128).collect()
    }

    fn visits(numbers: &[u128], before: u64, after: u64) -> Visits {
        let hosts = hosts(numbers).into_iter();
        hosts.map(|host| (host, [7, before, 7, after])).collect()
    }

    #[test]
    fn a_returning_replica_continues_from_the_last_backup_that_read_it() {
        let mut cursors = PartCursors::new(0, visits(&[1, 2, 3], 10, 11));
        for time in [20, 30] {
            cursors = cursors.continued(visits(&[1, 2], time, time + 1), false);
        }
        let since = |numbers: &[u128]| cursors.visits_for(&hosts(numbers)).map(<[_]>::to_vec);
        assert_eq!(since(&[1, 2]), Some(visits(&[1, 2], 30, 31)));
        assert_eq!(
            since(&[1, 2, 3]),
            Some([visits(&[1, 2], 10, 31), visits(&[3], 10, 11)].concat())
        );
        assert_eq!((since(&[1, 3]), since(&[1, 2, 4])), (None, None));
        let all = visits(&[1, 2, 3], 40, 41);
        assert_eq!(
            cursors.continued(all.clone(), false),
            PartCursors::new(0, all)
        );
    }

    #[test]
    fn a_part_has_all_tombstones_only_if_every_backup_of_it_has_read_them() {
        for (first, second) in [(false, false), (false, true), (true, false), (true, true)] {
            let cursors = PartCursors::new(0, Vec::new()).with_all_tombstones(first);
            let continued = cursors.continued(Vec::new(), second);
            assert_eq!(continued.has_all_tombstones(), first && second);
        }
    }

    proptest! {
        /// Each replica has one cell of each row, whose value is the time of its last write. No replica is repaired.
        #[test]
        fn a_continued_part_has_every_write_of_the_replicas_that_were_read(
            steps in prop::collection::vec((0_usize..4, 0_usize..3, prop::sample::subsequence(vec![0_u128, 1, 2, 3], 2..=4)), 1..12),
        ) {
            let (mut rows, mut stored) = ([[0_u64; 4]; 3], [[0; 4]; 3]);
            let mut cursors = PartCursors::new(0, visits(&[0, 1, 2, 3], 0, 0));
            for (time, (writer, written, read)) in (1..).zip(steps) {
                rows[written][writer] = time;
                let since = cursors.visits_for(&hosts(&read));
                for (row, stored) in rows.iter().zip(&mut stored) {
                    let current: [u64; 4] = std::array::from_fn(|host| row[host] * u64::from(read.contains(&(host as u128))));
                    if since.is_none_or(|since| since.iter().any(|(host, words)| current[host.as_u128() as usize] > words[1])) {
                        *stored = current;
                    }
                    prop_assert!(read.iter().all(|host| stored[*host as usize] == row[*host as usize]));
                }
                let new = visits(&read, time, time);
                cursors = if since.is_some() { cursors.continued(new, false) } else { PartCursors::new(0, new) };
            }
        }
    }
}
