//! The consistency levels under which requests are replayed.

use crate::{Sample, TableSamples};
use quorate_types::ConsistencyLevel;
use std::collections::BTreeMap;

/// The consistency levels of an application's reads and writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Levels {
    /// The level of writes.
    pub write: ConsistencyLevel,
    /// The level of reads.
    pub read: ConsistencyLevel,
}

impl Levels {
    /// Returns the most frequent levels, with QUORUM where there are no samples.
    pub(crate) fn most_used(samples: &TableSamples) -> Self {
        let most_used = |samples: &[Sample]| {
            let mut weights = BTreeMap::<ConsistencyLevel, f64>::new();
            for sample in samples {
                *weights.entry(sample.level).or_default() += sample.weight;
            }
            let heaviest = weights
                .into_iter()
                .max_by(|left, right| left.1.total_cmp(&right.1));
            heaviest.map_or(ConsistencyLevel::Quorum, |(level, _)| level)
        };
        Self {
            write: most_used(&samples.writes),
            read: most_used(&samples.reads),
        }
    }
}
