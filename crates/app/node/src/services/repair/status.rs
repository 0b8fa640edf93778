//! Reports how recently the ranges of a table were repaired, and what prevents their repair.

use super::RepairService;
use crate::World;
use quorate_cluster::TableSchema;
use quorate_types::NowInSeconds;
use std::collections::BTreeSet;

/// The repair status of a table's ranges on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// The number of ranges.
    pub ranges: u64,
    /// The number of ranges that have never been fully repaired.
    pub unproved: u64,
    /// The longest time in seconds since one of the other ranges was repaired.
    pub oldest_secs: Option<u32>,
    /// The reasons why ranges cannot be repaired.
    pub why: Vec<String>,
}

impl<W: World> RepairService<W> {
    /// Returns the repair status of the ranges of a table that this node shares with other replicas.
    pub fn status(&self, table: &TableSchema) -> RepairStatus {
        let context = &self.context;
        let metadata = context.current_metadata();
        let ranges = metadata.ranges_of(table).into_iter();
        let shared =
            ranges.filter(|(_, set)| set.is_natural(context.me()) && set.natural.len() > 1);
        let (is_up, now) = (context.liveness_check(), context.clock.now_in_seconds());
        let mut status = RepairStatus::default();
        let mut why = BTreeSet::new();
        for (range, set) in shared {
            status.ranges += 1;
            let watermark = self.replica.watermarks.newest(table.id, range);
            if watermark.received_at == NowInSeconds::default() {
                status.unproved += 1;
            } else {
                let age = now.0.saturating_sub(watermark.received_at.0);
                status.oldest_secs = status.oldest_secs.max(Some(age));
            }
            why.extend(
                self.replica
                    .watermarks
                    .repair_state()
                    .failures()
                    .get(&(table.id, range.end()))
                    .cloned(),
            );
            if set.next.is_some() {
                why.insert("a range movement is in progress".to_owned());
            }
            let down = set.natural.iter().filter(|one| !is_up(one.host_id));
            why.extend(down.map(|one| format!("{} is down", one.address)));
            let full = set
                .natural
                .iter()
                .filter(|one| context.health.is_full(one.host_id));
            why.extend(full.map(|one| format!("the disk of {} is full", one.address)));
        }
        if context.live.repair_interval().is_none() {
            why.insert(
                "background repair is off (repair_interval_ms is 0); run `quorate admin repair`"
                    .to_owned(),
            );
        }
        if why.is_empty() && status.unproved > 0 {
            why.insert("background repair has not reached these ranges yet".to_owned());
        }
        status.why.extend(why);
        status
    }
}
