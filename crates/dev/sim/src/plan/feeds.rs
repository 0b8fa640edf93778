//! The plans of runs that test change feeds.

use super::{Plan, TablePlan, millis};
use crate::history::feeds::FeedTable;
use crate::rng::Rng;
use quorate_types::ConsistencyLevel;
use std::time::Duration;

/// The parameters of the feed workload.
#[derive(Debug, Clone, Copy)]
pub struct FeedPlan {
    /// The number of concurrent writers.
    pub clients: u64,
    /// The mean time between a writer's requests.
    pub think_time: Duration,
    /// The number of partitions of each table.
    pub partitions: u64,
    /// The number of streams of each feed.
    pub streams: u8,
    /// The retention period of each feed.
    pub ttl_secs: u32,
    /// The share of writes that are too large for the row of a segment.
    pub large_share: f64,
    /// The table that is truncated repeatedly.
    pub truncated: Option<FeedTable>,
    /// The table that gets its feed under load.
    pub enabled_late: Option<FeedTable>,
    /// Whether the clocks agree within 50 ms, instead of 200 ms.
    pub has_close_clocks: bool,
    /// Whether the feeds have `preimage` and `postimage`.
    pub has_images: bool,
    /// The number of members of a named consumer of the plain table.
    pub members: u64,
}

impl Plan {
    /// Derives a plan that has the cluster and the faults of [`Self::draw`], but only the feed workload.
    pub fn draw_for_feeds(seed: u64) -> Self {
        let rng = &mut Rng::stream(seed, "feed plan", 0);
        let choices = [
            None,
            None,
            None,
            Some(FeedTable::Plain),
            Some(FeedTable::Plain),
            Some(FeedTable::Transactional),
        ];
        let feeds = FeedPlan {
            clients: rng.between(2, 4),
            think_time: millis(rng, 40, 300),
            partitions: rng.between(2, 6),
            streams: rng.pick(&[1, 1, 1, 1, 2, 2, 2, 4, 8]).copied().unwrap_or(1),
            ttl_secs: 86_400,
            large_share: if rng.chance(0.4) { 0.1 } else { 0.0 },
            truncated: rng.pick(&choices).copied().flatten(),
            enabled_late: rng.pick(&choices).copied().flatten(),
            has_close_clocks: rng.chance(0.7),
            has_images: Rng::stream(seed, "feed images", 0).chance(0.7),
            members: Rng::stream(seed, "feed members", 0).below(4),
        };
        // The schema workload adds columns to these tables.
        let tables = FeedTable::EVERY.map(|table| TablePlan {
            name: table.name().to_owned(),
            clustered: true,
            descending: false,
        });
        let mut plan = Self::draw_for_transactions(seed);
        plan.write_levels.extend([
            ConsistencyLevel::One,
            ConsistencyLevel::LocalOne,
            ConsistencyLevel::EachQuorum,
        ]);
        Self {
            tables: tables.into(),
            backups: rng.chance(0.15),
            periodic_sync: rng.chance(0.1),
            transactions: None,
            feeds: Some(feeds),
            ..plan
        }
    }

    /// Returns whether the run has the tables and clients of the general workload.
    pub(crate) fn has_general_workload(&self) -> bool {
        self.feeds.is_none() && !self.has_only_transactions()
    }

    /// Scales a drawn clock offset to the accuracy of this run's clocks.
    pub(crate) fn clock_offset(&self, micros: i64) -> i64 {
        match self.feeds {
            Some(feeds) if feeds.has_close_clocks => micros / 5,
            _ => micros,
        }
    }
}
