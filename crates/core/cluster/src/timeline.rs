//! Timelines tell a cluster from the copies that were started from its disks (`docs/decisions/0036-backups.md`).
//!
//! A node cannot always tell a restart from a start on a copied disk, so every start begins a timeline with a random ID. The
//! [`Lineage`] lists the timelines that a cluster has been on. Two copies share only those from before the copy.

use quorate_types::{ClusterId, HostId};
use std::fmt;
use std::sync::Arc;

/// The number of timelines that are remembered, which take at most 770 KiB.
const TIMELINES_MAX: usize = 16_384;
const RANDOM_BITS: u32 = 40;

/// The first 24 bits of the cluster's ID, and 40 random bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimelineId(pub u64);

/// A span of a cluster's history, which lasts until the next one begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeline {
    /// The ID.
    pub id: TimelineId,
    /// The start time in seconds since 1970.
    pub began_secs: u32,
    /// The event that began it.
    pub cause: TimelineCause,
}

/// The event that begins a timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimelineCause {
    /// A node began a *run*: a series of log objects that one process writes without a gap.
    Run {
        /// The node.
        host: HostId,
        /// The end time and end position of its last upload, according to its own disk.
        uploaded: Option<(u32, u64)>,
        /// Whether this is the first run of a process that may have been started from a copy.
        is_restart: bool,
        /// A hash of the identity of its data directory, which a copy of the files does not share.
        disk: Option<u32>,
    },
    /// A backup started. Its ID ends with that of the timeline.
    Backup {
        /// Whether the cluster started it to close a gap in the archive.
        closes_gap: bool,
    },
    /// A backup failed, or was cancelled after a restart. Its manifest, if there is one, may be from another copy.
    FailedBackup {
        /// The timeline of its start.
        backup: TimelineId,
    },
    /// A backup ended otherwise, or a node needed to tell the cluster from a copy.
    Mark,
}

/// The timelines of a cluster, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lineage(pub Arc<[Timeline]>);

impl TimelineId {
    /// Creates an ID.
    pub const fn new(cluster: ClusterId, random: u64) -> Self {
        let mask = (1 << RANDOM_BITS) - 1;
        Self((cluster.0.as_u64_pair().0 & !mask) | (random & mask))
    }

    /// Returns whether a cluster or one of its copies created the ID.
    pub const fn is_of(self, cluster: ClusterId) -> bool {
        Self::new(cluster, self.0).0 == self.0
    }

    /// Parses the text that [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(u64::from_str_radix(text, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }

    /// Returns the timeline in a backup's ID. Imports and backups below format level 5 have none.
    pub fn of_backup(backup: &str) -> Option<Self> {
        Self::parse(backup.splitn(3, '-').nth(2)?)
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl Timeline {
    /// Returns whether a copy of the cluster may have branched off here.
    pub const fn is_restart(&self) -> bool {
        matches!(
            self.cause,
            TimelineCause::Run {
                is_restart: true,
                ..
            }
        )
    }
}

impl Lineage {
    /// Returns the current timeline.
    pub fn head(&self) -> Option<TimelineId> {
        self.0.last().map(|timeline| timeline.id)
    }

    /// Returns the timeline of the latest run of any node.
    pub fn last_run(&self) -> Option<TimelineId> {
        self.0
            .iter()
            .rfind(|timeline| matches!(timeline.cause, TimelineCause::Run { .. }))
            .map(|timeline| timeline.id)
    }

    /// Returns the last restart of any node, unless `since` is a later timeline. The cluster may be a copy from that
    /// restart on.
    pub fn last_restart(&self, since: Option<TimelineId>) -> Option<&Timeline> {
        self.0
            .iter()
            .rev()
            .take_while(|timeline| Some(timeline.id) != since)
            .find(|timeline| timeline.is_restart())
    }

    /// Returns whether a backup has started and no backup has ended since.
    pub fn is_backing_up(&self) -> bool {
        let last = self
            .0
            .iter()
            .rfind(|timeline| !matches!(timeline.cause, TimelineCause::Run { .. }));
        last.is_some_and(|timeline| matches!(timeline.cause, TimelineCause::Backup { .. }))
    }

    /// Returns the timeline with this ID.
    pub fn get(&self, id: TimelineId) -> Option<&Timeline> {
        self.0.iter().rfind(|timeline| timeline.id == id)
    }

    /// Returns the lineage as it was on one of its timelines.
    pub fn up_to(&self, id: TimelineId) -> Option<Self> {
        let index = self.0.iter().rposition(|timeline| timeline.id == id)?;
        Some(Self(self.0.get(..=index)?.into()))
    }

    /// Returns the time up to which timelines have been dropped from the list, if any have.
    pub fn horizon_secs(&self) -> Option<u32> {
        (self.0.len() >= TIMELINES_MAX).then_some(self.0.get(1)?.began_secs)
    }

    /// Begins a timeline.
    pub fn push(&mut self, timeline: Timeline) {
        let mut timelines = self.0.to_vec();
        if timelines.len() >= TIMELINES_MAX {
            // New log objects name the latest run, however old it is.
            let is_needed = timelines.first().map(|oldest| oldest.id) == self.last_run();
            timelines.remove(usize::from(is_needed));
        }
        timelines.push(timeline);
        self.0 = timelines.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn a_restart_counts_although_the_node_has_no_earlier_run() {
        let run = |host, is_restart| TimelineCause::Run {
            host: HostId(Uuid::from_u128(host)),
            uploaded: None,
            is_restart,
            disk: None,
        };
        let backup = TimelineCause::Backup { closes_gap: false };
        let mut lineage = Lineage::default();
        for (id, cause) in (1..).zip([run(1, true), backup, run(2, true), backup, run(3, false)]) {
            lineage.push(Timeline {
                id: TimelineId(id),
                began_secs: 0,
                cause,
            });
        }
        let since = |id: Option<u64>| Some(lineage.last_restart(id.map(TimelineId))?.id.0);
        assert_eq!(since(None), Some(3));
        assert_eq!(since(Some(2)), Some(3));
        assert_eq!(since(Some(4)), None);
    }
}
