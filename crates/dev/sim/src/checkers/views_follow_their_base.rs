//! Checks that a materialized view has each row only in the partition that its newest write selects, and that
//! the view finally equals its base table.

use super::Violation;
use crate::history::{History, Move, ViewRead, WriteOutcome};
use std::collections::BTreeMap;

/// Checks every read of the view.
pub fn check(history: &History) -> Vec<Violation> {
    let mut rows: BTreeMap<i64, Vec<&Move>> = BTreeMap::new();
    let sent = history.base_writes.iter();
    for one in sent.filter(|one| one.outcome != WriteOutcome::Refused) {
        rows.entry(one.row).or_default().push(one);
    }
    let mut violations = Vec::new();
    let mut flag = |what: String| {
        let guarantee = "views follow their base";
        violations.push(Violation { guarantee, what });
    };
    for read in &history.view_reads {
        let description = format!("group {} from {} on", read.group, read.invoked);
        for row in read.rows.keys().filter(|row| !rows.contains_key(row)) {
            flag(format!(
                "{description} shows row {row:x}, which nobody wrote"
            ));
        }
        for (row, moves) in &rows {
            let mut winners = may_win(history, moves, read);
            let is_right = match read.rows.get(row) {
                Some(mark) => winners.flatten().any(|one| {
                    // When timestamps tie, each column has its own winner.
                    let mut ties = moves.iter().filter(|tie| tie.timestamp == one.timestamp);
                    one.group == Some(read.group) && ties.any(|tie| tie.mark == *mark)
                }),
                None => winners.any(|one| one.is_none_or(|one| one.group != Some(read.group))),
            };
            if !is_right {
                let shown = read.rows.get(row);
                flag(format!(
                    "{description} has {shown:x?} for row {row:x}: {moves:?}"
                ));
            }
        }
    }
    if let Some((view, base)) = &history.view_and_base
        && view != base
    {
        flag(format!(
            "in the end the view has {view:x?}, the base {base:x?}"
        ));
    }
    violations
}

/// Returns the writes of a row that may be the winner for `read`. `None` means that it may have seen no
/// write.
fn may_win<'m>(
    history: &History,
    moves: &'m [&'m Move],
    read: &'m ViewRead,
) -> impl Iterator<Item = Option<&'m Move>> + use<'m> {
    // A deletion wins a tie; otherwise the greater value does.
    let rank = |one: &Move| (one.timestamp, one.group.is_none(), one.group);
    let is_certain = |one: &&&Move| match one.outcome {
        WriteOutcome::Acknowledged(at) => {
            at <= read.invoked
                && history
                    .log_lost_at
                    .is_none_or(|lost| lost.max(history.last_loss_at) < at)
        }
        WriteOutcome::Unknown | WriteOutcome::Refused => false,
    };
    let least = moves.iter().filter(is_certain).map(|one| rank(one)).max();
    let begun = moves.iter().filter(|one| one.invoked <= read.completed);
    let later = begun.filter(move |one| Some(rank(one)) >= least);
    let none = least.is_none().then_some(None);
    later.map(|one| Some(*one)).chain(none)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of violations for a read of group 1 that returns the mark `shown`. `writes` lists
    /// the group and outcome of each write, and their marks are 1, 2 and so on.
    fn verdict(writes: &[(i64, WriteOutcome)], shown: Option<i64>) -> usize {
        let moves = (1..).zip(writes).map(|(mark, (group, outcome))| Move {
            row: 7,
            group: Some(*group),
            mark,
            timestamp: mark,
            invoked: 10,
            outcome: *outcome,
        });
        let history = History {
            base_writes: moves.collect(),
            view_reads: vec![ViewRead {
                group: 1,
                invoked: 50,
                completed: 60,
                rows: shown.map(|mark| (7, mark)).into_iter().collect(),
            }],
            ..History::default()
        };
        check(&history).len()
    }

    #[test]
    fn view_row_follows_the_last_acknowledged_or_a_possible_later_write() {
        let (done, unknown) = (WriteOutcome::Acknowledged(20), WriteOutcome::Unknown);
        assert_eq!(verdict(&[(1, done)], Some(1)), 0);
        assert_eq!(verdict(&[(1, done)], None), 1);
        assert_eq!(verdict(&[(1, done), (2, done)], Some(1)), 1);
        assert_eq!(verdict(&[(1, done), (2, unknown)], Some(1)), 0);
        assert_eq!(verdict(&[(1, done), (2, unknown)], None), 0);
        assert_eq!(verdict(&[(1, done), (1, unknown)], None), 1);
        assert_eq!(verdict(&[(1, unknown)], None), 0);
    }
}
