//! Checks that rows written before a TRUNCATE never reappear, and that rows written after it are kept.

use super::Violation;
use crate::history::{FilledRow, History, Read, WriteOutcome};
use quorate_types::{ConsistencyLevel, Epoch};
use std::collections::{BTreeMap, BTreeSet};

/// The period in which a truncation may remove concurrent writes. It begins when the first node learns of the
/// truncation, and ends when the nodes that have not can no longer form a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Window {
    begin: u64,
    end: u64,
}

/// Checks every read of the truncated table.
pub fn check(history: &History) -> Vec<Violation> {
    let windows = windows(history);
    let mut violations = Vec::new();
    for read in &history.refilled {
        let mut flag = |what: &str, row: &FilledRow| {
            violations.push(Violation {
                guarantee: "truncations are final",
                what: format!(
                    "{} from {} to {} {what} row {:x}, written from {} on: {:?}",
                    read.text, read.invoked, read.completed, row.row, row.invoked, row.outcome
                ),
            });
        };
        let shown: BTreeSet<i64> = read
            .cells
            .iter()
            .filter_map(|(_, seen)| seen.map(|seen| seen.value))
            .collect();
        let partition = read.cells.first().map(|(cell, _)| cell.partition);
        let rows = history.filled.iter();
        for row in rows.filter(|row| Some(row.partition) == partition) {
            if shown.contains(&row.row) {
                let is_gone = |(invoked, answered): &(u64, u64)| {
                    row.ended.is_some_and(|ended| ended < *invoked) && *answered < read.invoked
                };
                if history.truncated.iter().any(is_gone) {
                    flag("shows the truncated", row);
                }
            } else if must_show(history, &windows, row, read) {
                flag("lacks", row);
            }
        }
    }
    violations
}

fn must_show(history: &History, windows: &[Window], row: &FilledRow, read: &Read) -> bool {
    let WriteOutcome::Acknowledged(at) = row.outcome else {
        return false;
    };
    let may_be_gone = |window: &Window| window.end > row.invoked && window.begin <= read.completed;
    let holders = history.replicas_at(ConsistencyLevel::Quorum);
    at <= read.invoked
        && !windows.iter().any(may_be_gone)
        && history.must_overlap(holders, at, read)
}

/// Returns the windows of all truncations, whether or not they were acknowledged.
fn windows(history: &History) -> Vec<Window> {
    let mut known: BTreeMap<Epoch, Vec<u64>> = BTreeMap::new();
    let mut epochs = history.truncation_epochs.clone();
    epochs.remove(&Epoch::NONE);
    let mut hosts: BTreeMap<_, Vec<(u64, u64)>> = BTreeMap::new();
    for seen in &history.metadata {
        hosts
            .entry(seen.host)
            .or_default()
            .push((seen.at, seen.epoch));
    }
    for epoch in epochs {
        let firsts = hosts.values().filter_map(|seen| {
            let mut later = seen.iter().filter(|(_, known)| *known >= epoch.0);
            later.next().map(|(at, _)| *at)
        });
        let mut firsts: Vec<u64> = firsts.collect();
        firsts.sort_unstable();
        known.insert(epoch, firsts);
    }
    let hosts = hosts.len();
    let nodes = history
        .formed
        .as_ref()
        .map_or(0, |metadata| metadata.present_nodes().count());
    // This many replicas of a partition may be unaware while the others still form a majority.
    let ignorant = history.replication_factor.saturating_sub(1) as usize / 2;
    let windows = known.into_values().filter_map(|firsts| {
        let enough = if history.moves {
            hosts
        } else {
            nodes.saturating_sub(ignorant)
        };
        let last = firsts.get(enough.saturating_sub(1)).copied();
        Some(Window {
            begin: *firsts.first()?,
            end: last.unwrap_or(u64::MAX),
        })
    });
    windows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Register, Seen};

    fn verdict(shown: bool, truncated: &[(u64, u64)]) -> usize {
        let cell = Register {
            table: 0,
            partition: 1,
            row: 7,
            column: 0,
        };
        let seen = shown.then_some(Seen {
            value: 7,
            timestamp: 0,
        });
        let history = History {
            replication_factor: 3,
            filled: vec![FilledRow {
                partition: 1,
                row: 7,
                invoked: 10,
                ended: Some(20),
                outcome: WriteOutcome::Acknowledged(20),
            }],
            refilled: vec![Read {
                invoked: 50,
                completed: 60,
                level: ConsistencyLevel::Quorum,
                cells: vec![(cell, seen)],
                is_final: false,
                text: "a read".to_owned(),
            }],
            truncated: truncated.to_vec(),
            ..History::default()
        };
        check(&history).len()
    }

    #[test]
    fn row_must_be_visible_until_a_later_truncation_completes() {
        assert_eq!(verdict(true, &[]), 0);
        assert_eq!(verdict(false, &[]), 1);
        assert_eq!(verdict(true, &[(15, 30)]), 0, "side by side");
        assert_eq!(verdict(true, &[(25, 30)]), 1);
        assert_eq!(verdict(true, &[(25, 55)]), 0, "not answered yet");
    }
}
