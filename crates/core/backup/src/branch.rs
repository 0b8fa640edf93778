//! Decides which backups and log objects in a repository belong to which copy of a cluster. The history of one copy is
//! a *branch*.
//!
//! A copy begins a timeline before it writes, so its objects are easy to exclude. The original, however, keeps writing
//! on a timeline that the copy has inherited. A log object from before the last restart therefore counts only if its
//! node remembers the upload, its run has outlasted the restart, or another node of this branch was running later.

use crate::{LogName, LogPoint};
use quorate_cluster::{Lineage, TimelineCause, TimelineId};
use quorate_types::{ClusterId, HostId};
use std::collections::{BTreeMap, BTreeSet};

/// The history of one copy of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Branch {
    /// The cluster.
    pub cluster: ClusterId,
    /// The timelines of this copy.
    pub lineage: Lineage,
}

/// The start of a node's run.
struct Run {
    rank: usize,
    began_secs: u32,
    uploaded: Option<LogPoint>,
}

/// A lineage, indexed. The *rank* of a timeline is its position from 1; rank 0 is the time before timelines.
#[derive(Default)]
struct Ranks {
    by_id: BTreeMap<TimelineId, usize>,
    runs: BTreeMap<HostId, Vec<Run>>,
    last_restart: usize,
}

impl Ranks {
    fn new(lineage: &Lineage) -> Self {
        let mut ranks = Self::default();
        for (rank, timeline) in (1..).zip(lineage.0.iter()) {
            ranks.by_id.insert(timeline.id, rank);
            if let TimelineCause::Run {
                host,
                uploaded,
                is_restart,
                ..
            } = timeline.cause
            {
                ranks.runs.entry(host).or_default().push(Run {
                    rank,
                    began_secs: timeline.began_secs,
                    uploaded: uploaded.map(|(secs, position)| LogPoint { secs, position }),
                });
                if is_restart {
                    ranks.last_restart = rank;
                }
            }
        }
        ranks
    }

    /// Returns the rank of an object's timeline, or `None` if that is not in the lineage.
    fn of(&self, name: &LogName) -> Option<usize> {
        name.origin
            .map_or(Some(0), |origin| self.by_id.get(&origin.timeline).copied())
    }

    fn of_run(&self, name: &LogName) -> usize {
        name.origin
            .and_then(|origin| self.by_id.get(&origin.run).copied())
            .unwrap_or(0)
    }

    /// Returns the runs of a node from a rank on.
    fn runs_from(&self, host: HostId, rank: usize) -> &[Run] {
        let runs = self.runs.get(&host).map_or(&[][..], Vec::as_slice);
        runs.split_at(runs.partition_point(|run| run.rank < rank)).1
    }

    /// Returns whether a node wrote an object after it had begun its next run, which takes two processes.
    fn is_from_twin(&self, name: &LogName, rank: usize) -> bool {
        self.runs_from(name.host, rank + 1)
            .first()
            .is_some_and(|next| name.to.secs > next.began_secs && Some(name.to) > next.uploaded)
    }
}

impl Branch {
    /// Returns whether this copy gave up a backup. Its manifest may exist nevertheless.
    pub fn has_given_up(&self, id: &str) -> bool {
        TimelineId::of_backup(id).is_some_and(|backup| {
            let failure = TimelineCause::FailedBackup { backup };
            self.lineage
                .0
                .iter()
                .any(|timeline| timeline.cause == failure)
        })
    }

    /// Returns whether a backup is part of this history. Those without a timeline, and those of other clusters, are
    /// part of every history.
    pub fn has_backup(&self, id: &str) -> bool {
        let Some(backup) = TimelineId::of_backup(id).filter(|id| id.is_of(self.cluster)) else {
            return true;
        };
        if self.lineage.get(backup).is_some() {
            return !self.has_given_up(id);
        }
        let started = id
            .split('-')
            .next()
            .and_then(|time| time.parse::<jiff::Timestamp>().ok());
        started
            .zip(self.lineage.horizon_secs())
            .is_some_and(|(started, horizon)| started.as_second() <= i64::from(horizon))
    }

    /// Returns those of the cluster's log objects that are part of this history. They are a prefix of each run, because
    /// the plan of a restore records only the last one.
    pub fn select_log(&self, names: &[LogName]) -> Vec<LogName> {
        let ranks = Ranks::new(&self.lineage);
        let mut candidates: Vec<_> = names
            .iter()
            .filter_map(|name| Some((name, ranks.of(name)?)))
            .collect();

        // A run that continues an earlier one replaces everything that was uploaded after that point.
        let continuing: BTreeSet<usize> = candidates
            .iter()
            .filter_map(|(name, _)| {
                let rank = ranks.of_run(name);
                let run = ranks.runs_from(name.host, rank).first()?;
                (run.rank == rank && run.uploaded == Some(name.from)).then_some(rank)
            })
            .collect();
        candidates.retain(|(name, rank)| {
            !ranks
                .runs_from(name.host, rank + 1)
                .iter()
                .any(|run| Some(name.to) > run.uploaded && continuing.contains(&run.rank))
        });

        let is_confirmed = |name: &LogName, rank: usize| {
            let uploaded = ranks
                .runs_from(name.host, rank + 1)
                .first()
                .and_then(|next| next.uploaded);
            rank >= ranks.last_restart
                || uploaded.is_some_and(|end| name.to <= end && name.to.position <= end.position)
        };
        // For each rank, the latest time at which a run that had begun by then was certainly still in this branch.
        let mut running_secs = vec![0; self.lineage.0.len() + 1];
        for (name, rank) in &candidates {
            if is_confirmed(name, *rank)
                && let Some(secs) = running_secs.get_mut(ranks.of_run(name))
            {
                *secs = name.to.secs.max(*secs);
            }
        }
        let mut latest = 0;
        for secs in &mut running_secs {
            latest = (*secs).max(latest);
            *secs = latest;
        }

        let mut ends = BTreeMap::new();
        for (name, rank) in &candidates {
            if is_confirmed(name, *rank) || Some(&name.to.secs) < running_secs.get(*rank) {
                let end = ends.entry(name.stream()).or_insert(name.to);
                *end = name.to.max(*end);
            }
        }
        // Keep all earlier objects of a run, even those that a second process of the node seems to have replaced.
        names
            .iter()
            .filter(|name| ranks.of(name).is_some() && Some(&name.to) <= ends.get(&name.stream()))
            .copied()
            .collect()
    }

    /// Returns the time of the last sign of this copy.
    pub fn last_active_secs(&self, names: &[LogName]) -> u32 {
        let began = self.lineage.0.last().map(|timeline| timeline.began_secs);
        self.select_log(names)
            .iter()
            .map(|name| name.to.secs)
            .chain(began)
            .max()
            .unwrap_or(0)
    }

    /// Returns the time of the first restart that the other branch does not share.
    pub fn forked_secs(&self, other: &Self) -> Option<u32> {
        let shared = Ranks::new(&other.lineage).by_id;
        self.lineage
            .0
            .iter()
            .rev()
            .take_while(|timeline| !shared.contains_key(&timeline.id))
            .filter(|timeline| timeline.is_restart())
            .map(|timeline| timeline.began_secs)
            .min()
    }
}

/// Returns the lineages of originals that have begun no timeline since they were copied. Only their log objects tell
/// them from the past of the `known` lineages.
pub fn lineages_of_originals(known: &[Lineage], names: &[LogName]) -> Vec<Lineage> {
    let ranks: Vec<_> = known.iter().map(Ranks::new).collect();
    let unexplained: BTreeSet<_> = names
        .iter()
        .filter(|name| {
            ranks.iter().all(|ranks| {
                ranks
                    .of(name)
                    .is_none_or(|rank| ranks.is_from_twin(name, rank))
            })
        })
        .filter_map(|name| Some(name.origin?.timeline))
        .collect();
    let before_next_restart = |lineage: &Lineage, id: TimelineId| {
        let later = lineage.0.iter().skip_while(|timeline| timeline.id != id);
        lineage.up_to(
            later
                .take_while(|timeline| timeline.id == id || !timeline.is_restart())
                .last()?
                .id,
        )
    };
    unexplained
        .into_iter()
        .filter_map(|id| {
            known
                .iter()
                .find_map(|lineage| before_next_restart(lineage, id))
        })
        .collect()
}

/// Returns the lineage as it was each time before a node started from a copied disk. The original may be stopped, and
/// then has left no other sign of itself.
pub fn lineages_before_copies(lineage: &Lineage) -> Vec<Lineage> {
    let mut disks = BTreeMap::new();
    let mut originals = Vec::new();
    let mut previous = None;
    for timeline in lineage.0.iter() {
        if let TimelineCause::Run {
            host,
            disk: Some(disk),
            ..
        } = timeline.cause
            && disks.insert(host, disk).is_some_and(|old| old != disk)
        {
            // The other nodes of this copy start on new disks too, which does not make them further copies.
            disks.retain(|other, _| *other == host);
            originals.extend(previous.and_then(|id| lineage.up_to(id)));
        }
        previous = Some(timeline.id);
    }
    originals
}

/// Returns whether a lineage continues `original` on the same disks, and not as one more copy of it.
pub fn continues_original(lineage: &Lineage, original: &Lineage) -> bool {
    original
        .head()
        .is_some_and(|head| lineage.get(head).is_some())
        && lineages_before_copies(lineage)
            .iter()
            .all(|other| other.head() != original.head())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogOrigin;
    use quorate_cluster::Timeline;
    use quorate_types::Epoch;
    use uuid::Uuid;

    /// The node of a run is the last digit of its ID.
    fn host(run: u64) -> HostId {
        HostId(Uuid::from_u64_pair(run % 10, 0))
    }

    /// Runs 1 to 3 begin at time 0. The others begin at time 50, each with the end of its node's last upload.
    fn branch(restarts: &[(u64, u32)]) -> Branch {
        let timelines = [(1, 0), (2, 0), (3, 0)]
            .iter()
            .chain(restarts)
            .map(|&(run, secs)| Timeline {
                id: TimelineId(run),
                began_secs: if run > 3 { 50 } else { 0 },
                cause: TimelineCause::Run {
                    host: host(run),
                    uploaded: Some((secs, secs.into())),
                    is_restart: true,
                    disk: None,
                },
            });
        Branch {
            cluster: ClusterId(Uuid::nil()),
            lineage: Lineage(timelines.collect()),
        }
    }

    fn object(run: u64, timeline: u64, from: u32, to: u32) -> LogName {
        let point = |secs| LogPoint {
            secs,
            position: secs.into(),
        };
        LogName {
            from: point(from),
            to: point(to),
            host: host(run),
            catalog: Epoch::NONE,
            layout: Epoch::NONE,
            restored: Epoch::NONE,
            origin: Some(LogOrigin {
                run: TimelineId(run),
                timeline: TimelineId(timeline),
            }),
        }
    }

    #[test]
    fn a_copy_of_two_nodes_and_its_running_original_share_only_the_past() {
        let past = [
            object(1, 3, 0, 10),
            object(2, 3, 0, 12),
            object(3, 3, 0, 11),
        ];
        let of_original = [
            object(1, 3, 10, 60),
            object(2, 3, 12, 60),
            object(3, 3, 11, 20),
        ];
        let of_copy = [
            object(11, 11, 10, 55),
            object(11, 12, 55, 70),
            object(12, 12, 12, 70),
        ];
        let all = [past, of_original, of_copy].concat();
        let copy = branch(&[(11, 10), (12, 12)]);
        assert_eq!(copy.select_log(&all), [past, of_copy].concat());
        assert_eq!(branch(&[]).select_log(&all), [past, of_original].concat());
        let known = [copy.lineage];
        assert_eq!(lineages_of_originals(&known, &all), [branch(&[]).lineage]);
        assert_eq!(lineages_of_originals(&known, &[past, of_copy].concat()), []);
    }

    #[test]
    fn a_running_node_vouches_for_a_dead_one_and_for_one_that_was_put_back() {
        let all = [
            object(1, 3, 0, 10),
            object(1, 3, 10, 40),
            object(11, 11, 51, 60),
            object(2, 3, 0, 30),
            object(3, 3, 0, 45),
            object(3, 11, 45, 60),
        ];
        assert_eq!(branch(&[(11, 10)]).select_log(&all), all);
    }

    #[test]
    fn two_processes_of_one_node_in_the_same_cluster_both_keep_their_objects() {
        let all = [
            object(1, 3, 0, 10),
            object(11, 11, 50, 51),
            object(21, 21, 10, 60),
            object(11, 21, 51, 60),
            object(2, 21, 0, 60),
        ];
        assert_eq!(branch(&[(11, 5), (21, 10)]).select_log(&all), all);
    }

    #[test]
    fn a_run_continues_the_archive_from_before_timelines() {
        let old = |from, to| LogName {
            origin: None,
            ..object(1, 0, from, to)
        };
        let mut upgraded = branch(&[(11, 10)]);
        upgraded.lineage = Lineage(upgraded.lineage.0[3..].into());
        let all = [old(0, 10), object(11, 11, 10, 60), old(10, 20)];
        assert_eq!(upgraded.select_log(&all), all[..2]);
    }

    #[test]
    fn only_a_start_on_another_disk_implies_an_original() {
        let lineage = |runs: &[(u64, u32)]| {
            let timelines = runs.iter().map(|&(run, disk)| Timeline {
                id: TimelineId(run),
                began_secs: 0,
                cause: TimelineCause::Run {
                    host: host(run),
                    uploaded: None,
                    is_restart: true,
                    disk: Some(disk),
                },
            });
            Lineage(timelines.collect())
        };
        let original = lineage(&[(1, 1), (2, 2)]);
        let restarted = lineage(&[(1, 1), (2, 2), (11, 1), (12, 2)]);
        let copy = lineage(&[(1, 1), (2, 2), (21, 3), (22, 4)]);
        let copy_of_copy = lineage(&[(1, 1), (2, 2), (21, 3), (22, 4), (32, 5), (31, 6)]);
        assert_eq!(lineages_before_copies(&restarted), []);
        assert!(continues_original(&restarted, &original));
        assert!(!continues_original(&copy, &original));
        assert_eq!(lineages_before_copies(&copy_of_copy), [original, copy]);
    }

    #[test]
    fn a_full_lineage_keeps_old_backups_and_the_latest_run() {
        let mut branch = branch(&[]);
        let mark = |id| Timeline {
            id: TimelineId(id),
            began_secs: 100,
            cause: TimelineCause::Mark,
        };
        branch.lineage = Lineage(
            branch
                .lineage
                .0
                .iter()
                .copied()
                .chain((100..16_481).map(mark))
                .collect(),
        );
        for id in 20_000..20_010 {
            branch.lineage.push(mark(id));
        }
        assert_eq!(branch.lineage.last_run(), Some(TimelineId(3)));
        assert!(branch.has_backup("19700101T000100Z-00000000-0000000000000009"));
        assert!(!branch.has_backup("19700101T000200Z-00000000-0000000000000009"));
    }
}
