//! Chooses the backups that pruning keeps in case a restart was the start of an undetected copy of the cluster. The
//! original may be stopped, and then needs its last backups when it returns.

use crate::{Retention, Summary};
use quorate_cluster::{Lineage, TimelineCause, TimelineId};
use std::collections::{BTreeMap, BTreeSet};

/// The time after a restart for which the last backups from before it are kept.
pub const RESTART_GRACE_SECS: u32 = 28 * 24 * 60 * 60;

/// Returns the IDs of the last backups of each scope from before each recent restart, given all backups of the lineage in
/// ascending order.
pub fn last_backups_before_restarts<'a>(
    lineage: &Lineage,
    backups: &'a [Summary],
    now_secs: u32,
) -> BTreeSet<&'a str> {
    let ranks: BTreeMap<TimelineId, usize> = lineage
        .0
        .iter()
        .enumerate()
        .map(|(rank, timeline)| (timeline.id, rank))
        .collect();
    let mut last_indexes = BTreeSet::new();
    for (restart_rank, restart_secs) in unexplained_restarts(lineage) {
        if now_secs.abs_diff(restart_secs) >= RESTART_GRACE_SECS {
            continue;
        }
        let has_started = |backup: &Summary| {
            let rank = TimelineId::of_backup(&backup.id).and_then(|id| ranks.get(&id));
            rank.map_or(backup.started_secs <= restart_secs, |rank| {
                *rank < restart_rank
            })
        };
        // The original lacks a backup that ended after the restart. Two clocks decide that, so both candidates are kept.
        let has_ended = |backup: &Summary| has_started(backup) && backup.ended_secs < restart_secs;
        last_indexes.extend(backups.iter().rposition(has_started));
        last_indexes.extend(backups.iter().rposition(has_ended));
    }
    let retention = Retention::last_only();
    last_indexes
        .into_iter()
        .filter_map(|last| backups.get(..=last))
        .flat_map(|earlier| retention.kept_backups(earlier, None))
        .collect()
}

/// Returns the position and time of each restart, except those on another disk. These are known to be copies, so their
/// originals are protected until an operator drops them.
fn unexplained_restarts(lineage: &Lineage) -> Vec<(usize, u32)> {
    let mut disks = BTreeMap::new();
    let mut restarts = Vec::new();
    for (rank, timeline) in lineage.0.iter().enumerate() {
        let is_copy = match timeline.cause {
            TimelineCause::Run {
                host,
                disk: Some(disk),
                ..
            } => disks.insert(host, disk).is_some_and(|old| old != disk),
            _ => false,
        };
        if timeline.is_restart() && !is_copy {
            restarts.push((rank, timeline.began_secs));
        }
    }
    restarts
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::Timeline;
    use quorate_types::HostId;
    use uuid::Uuid;

    fn run(id: u64, began_secs: u32, disk: u32) -> Timeline {
        Timeline {
            id: TimelineId(id),
            began_secs,
            cause: TimelineCause::Run {
                host: HostId(Uuid::nil()),
                uploaded: None,
                is_restart: id > 0,
                disk: Some(disk),
            },
        }
    }

    fn kept(timelines: &[Timeline], backups: &[Summary], now_secs: u32) -> String {
        let ids = last_backups_before_restarts(&Lineage(timelines.into()), backups, now_secs);
        Vec::from_iter(ids).join(" ")
    }

    #[test]
    fn the_last_intact_backup_of_each_scope_is_kept_for_four_weeks() {
        let lines = ["a: a.t", "b: b.t", "a: a.t", "a: !a.t", "a: a.t", "b: b.t"];
        let backups = Summary::parse_all(&lines);
        let restarted = [run(0, 0, 7), run(1, 3, 7)];
        assert_eq!(kept(&restarted, &backups, RESTART_GRACE_SECS), "1 2 3");
        assert_eq!(kept(&restarted, &backups, RESTART_GRACE_SECS + 3), "");
        let copied = [run(0, 0, 7), run(1, 3, 8)];
        assert_eq!(kept(&copied, &backups, 10), "");
    }

    #[test]
    fn a_backup_of_the_copy_does_not_displace_one_of_the_same_second() {
        let start = |id| Timeline {
            id: TimelineId(id),
            began_secs: 5,
            cause: TimelineCause::Backup { closes_gap: false },
        };
        let backups = [1, 3].map(|id| Summary {
            id: format!("19700101T000005Z-0000000{id}-{}", TimelineId(id)),
            started_secs: 5,
            ended_secs: 5,
            ..Summary::default()
        });
        let lineage = [run(0, 0, 7), start(1), run(2, 5, 7), start(3)];
        assert_eq!(kept(&lineage, &backups, 10), backups[0].id);
    }
}
