//! The write skew workload. Each team has two members in different partitions, and a member's row exists while that
//! member is on duty. A member goes off duty only if the other is on duty, but writes only its own row.

use super::request::{Kind, Request};
use super::{TransactionClient, transaction_text};
use crate::history::transactions::RowKey;

pub(super) const TEAMS: [[RowKey; 2]; 2] =
    [[member(0, 0), member(1, 1)], [member(1, 2), member(1, 3)]];

const fn member(table: usize, partition: i64) -> RowKey {
    RowKey {
        table,
        partition,
        row: 20,
    }
}

/// Starts a shift for each member. The numbers are negative, because later shifts have the value of their request.
pub(super) fn opening_writes() -> impl Iterator<Item = String> {
    let members = TEAMS.into_iter().flatten().zip(1..);
    members.map(|(member, number)| member.update(&format!("shift = -{number}")))
}

impl TransactionClient {
    /// Ends or starts the shift of a random member, and records the shifts that the transaction has read.
    pub(super) async fn change_shift(&mut self) {
        let rng = &mut self.client.rng;
        let Some(mut team) = rng.pick(&TEAMS).copied() else {
            return;
        };
        if rng.chance(0.5) {
            team.reverse();
        }
        let [member, _] = team;
        let leaves = rng.chance(0.5);
        let (condition, write) = if leaves {
            ("r0 IS NOT NULL AND r1 IS NOT NULL", member.delete())
        } else {
            ("r0 IS NULL", member.update("shift = ?"))
        };
        let text = transaction_text(&team, &["shift"], &[condition.to_owned()], &[write]);
        let Some(reply) = self.submit(Request::new(Kind::Transaction, text)).await else {
            return;
        };
        let shifts = [reply.integer(0), reply.integer(1)];
        let holds = matches!(
            (leaves, shifts),
            (true, [Some(_), Some(_)]) | (false, [None, _])
        );
        if holds != reply.is_applied {
            self.reject(&reply, "contradicts its condition");
        }
        self.history(|history| {
            history.rosters.push(reply.reading(shifts));
            if let [Some(shift), _] = shifts
                && reply.is_applied
            {
                history.ended_shifts.insert(shift, reply.completed);
            }
        });
    }
}
