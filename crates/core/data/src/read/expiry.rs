//! Determines whether values that have expired since a request began would change its outcome.

use super::ColumnFilter;
use crate::{CellStateRef, DataReply, FragmentView, Row};
use quorate_types::NowInSeconds;
use std::collections::BTreeSet;

/// The maximum number of later times at which a request is evaluated. With more, its outcome counts as changed.
const TIMES_MAX: usize = 16;

/// The time at which a request evaluates TTLs, and a later time.
pub type ExpiryWindow = (NowInSeconds, NowInSeconds);

/// Returns whether the outcome of a request differs at any time in the window.
///
/// `evaluate` returns the outcome for a copy of `rows` without the data that has expired by some time. It must judge TTLs
/// at the start of the window or earlier, and returns `None` if it cannot determine the outcome.
pub fn is_changed_by_expiry<T: PartialEq>(
    rows: &[Vec<DataReply>],
    window: ExpiryWindow,
    mut evaluate: impl FnMut(&[Vec<DataReply>]) -> Option<T>,
) -> bool {
    let partitions = rows.iter().flatten().flat_map(|reply| &reply.partitions);
    let times: BTreeSet<u32> = partitions
        .flat_map(|partition| &partition.entries)
        .flat_map(|entry| expiries(&entry.fragment, window))
        .collect();
    if times.is_empty() {
        return false;
    }
    if times.len() > TIMES_MAX {
        return true;
    }
    let Some(first) = evaluate(&without_expired(rows, window.0)) else {
        return true;
    };
    // The rows were current at an unknown time in the window, and an outcome can change and then change back.
    times.into_iter().any(|time| {
        evaluate(&without_expired(rows, NowInSeconds(time))).is_none_or(|later| later != first)
    })
}

impl ColumnFilter {
    /// Returns whether a selected value or a whole row expires in the window.
    pub fn sees_expiry(&self, reply: &DataReply, window: ExpiryWindow) -> bool {
        let has_expiry = |fragment: &[u8]| expiries(fragment, window).next().is_some();
        let partitions = reply.partitions.iter();
        partitions
            .flat_map(|partition| &partition.entries)
            .filter(|entry| has_expiry(&entry.fragment))
            .filter_map(|entry| self.apply(&entry.fragment, window.0).ok()?.fragment)
            .any(|fragment| {
                // A marker expires unnoticed if a selected value keeps the row alive, and that value is checked itself.
                FragmentView::parse(&fragment).is_ok_and(|row| {
                    let mut cells = row.cells();
                    let has_value = cells.any(|cell| cell.column != crate::spelling::COLUMN);
                    if has_value {
                        cell_expiries(&row).any(|time| is_within(time, window))
                    } else {
                        has_expiry(&fragment)
                    }
                })
            })
    }
}

const fn is_within(time: u32, (begun, now): ExpiryWindow) -> bool {
    begun.0 < time && time <= now.0
}

fn cell_expiries<'a>(row: &FragmentView<'a>) -> impl Iterator<Item = u32> + use<'a> {
    row.cells().filter_map(|cell| match cell.state {
        CellStateRef::Expiring(_, expiring) => Some(expiring.expiry),
        CellStateRef::Live(_) | CellStateRef::Tombstone { .. } => None,
    })
}

/// Returns the times in the window at which the cells and the marker of a row expire. The evaluation of the request
/// reports a corrupt row.
fn expiries(fragment: &[u8], window: ExpiryWindow) -> impl Iterator<Item = u32> {
    FragmentView::parse(fragment)
        .into_iter()
        .flat_map(|row| {
            let marker = row.liveness().and_then(|marker| marker.expiring);
            cell_expiries(&row).chain(marker.map(|expiring| expiring.expiry))
        })
        .filter(move |time| is_within(*time, window))
}

fn without_expired(rows: &[Vec<DataReply>], now: NowInSeconds) -> Vec<Vec<DataReply>> {
    let mut rows = rows.to_vec();
    let replies = rows.iter_mut().flatten();
    let partitions = replies.flat_map(|reply| &mut reply.partitions);
    for entry in partitions.flat_map(|partition| &mut partition.entries) {
        let has_expired = expiries(&entry.fragment, (NowInSeconds(0), now))
            .next()
            .is_some();
        if has_expired && let Ok(mut row) = Row::decode_shared(&entry.fragment) {
            row.liveness = row.liveness.filter(|marker| marker.is_live(now));
            row.cells
                .retain(|cell| cell.as_ref().state.live_value(now).is_some());
            entry.fragment = row.encode();
        }
    }
    rows
}
