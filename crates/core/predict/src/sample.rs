//! Sampled requests.

use quorate_types::{ConsistencyLevel, HostId, TableId, Token};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// The reply time of a replica that did not reply, and any duration that depends on such a reply.
pub const NEVER: u32 = u32::MAX;

/// The reply times of one read or write. They stay together because they are correlated: a burst of load slows all
/// replicas at once, and makes none of them stale.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    /// The node that measured the times.
    pub coordinator: HostId,
    /// The token of the partition.
    pub token: Token,
    /// The consistency level of the request.
    pub level: ConsistencyLevel,
    /// The number of requests that this sample represents.
    pub weight: f64,
    /// The time from the start of the request to each replica's reply, or [`NEVER`]. A write lists all replicas. A
    /// read lists those that it contacted, in that order.
    pub replies: SmallVec<(HostId, u32), 3>,
}

impl Sample {
    /// Returns the replies that arrived.
    pub(crate) fn received(&self) -> impl Iterator<Item = (HostId, u32)> {
        self.replies
            .iter()
            .copied()
            .filter(|(_, time)| *time != NEVER)
    }
}

/// The samples of one table.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TableSamples {
    /// Writes, whether or not they succeeded.
    pub writes: Vec<Sample>,
    /// Successful reads of one partition.
    pub reads: Vec<Sample>,
}

/// The samples of several tables. Tables without samples are absent.
pub type SamplesByTable = BTreeMap<TableId, TableSamples>;

/// Hashes a number. It serves as a source of pseudo-random numbers that needs no state.
#[inline]
pub(crate) const fn scramble(number: u64) -> u32 {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let product = number.wrapping_mul(MULTIPLIER);
    ((product ^ (product >> 32)).wrapping_mul(MULTIPLIER) >> 32) as u32
}
