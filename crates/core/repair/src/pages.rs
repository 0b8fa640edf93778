//! Sizes the pages in which a repair session compares rows.
//!
//! Every replica returns the digest and end position of a page. If they agree, the next page follows. If not, the page
//! is made smaller. At the minimum size its rows are read and merged.

use quorate_cluster::Metadata;
use quorate_data::{Position, RowDigest};
use quorate_types::HostId;
use std::time::Duration;

/// The timeout for one page from a replica.
pub const PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The page size in bytes at which differing replicas are read in full.
const PAGE_BYTES_MIN: u32 = 128 << 10;
/// The ratio of the pause of background repair to its working time.
const THROTTLE_FACTOR: u32 = 9;

/// The digest and end position of a replica's page.
pub type PageDigest = (RowDigest, Option<Position>);

/// The maximum page sizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimits {
    /// The bytes of rows to compare.
    pub bytes: u32,
    /// The number of partitions whose Paxos state is read.
    pub paxos_states: u32,
}

impl PageLimits {
    /// The page sizes within a datacenter. They are small, so that no client request waits long for the CPU.
    pub(crate) const LOCAL: Self = Self {
        bytes: 256 << 10,
        paxos_states: 1_000,
    };
    /// The page sizes between datacenters. They are large, to amortize the round trips.
    pub(crate) const REMOTE: Self = Self {
        bytes: 4 << 20,
        paxos_states: 50_000,
    };

    /// Returns the limits for a session that the node `me` runs among `hosts`.
    pub fn of(metadata: &Metadata, me: HostId, hosts: &[HostId]) -> Self {
        let datacenter = |host| metadata.nodes.get(&host).map(|node| &node.datacenter);
        let here = datacenter(me);
        if hosts.iter().all(|host| datacenter(*host) == here) {
            Self::LOCAL
        } else {
            Self::REMOTE
        }
    }
}

/// The next action after the digests of a page have been compared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PageAction {
    /// The replicas are equal up to this position, or to the end of the range.
    Advance(Option<Position>),
    /// Compare a smaller page from the same position.
    Retry,
    /// Read the rows of this page, and send each replica those that it lacks.
    Merge,
}

/// The size of the next page of rows.
#[derive(Debug)]
pub struct RowPager {
    bytes: u32,
}

impl RowPager {
    /// Starts with pages of this size in bytes.
    pub const fn new(bytes: u32) -> Self {
        Self { bytes }
    }

    /// Returns the size of the next page in bytes.
    pub const fn bytes(&self) -> u32 {
        self.bytes
    }

    /// Compares the replicas' digests of a page, and adjusts the size.
    pub fn on_digests(&mut self, digests: &[PageDigest], limits: PageLimits) -> PageAction {
        let first = digests.first();
        if digests.iter().all(|digest| Some(digest) == first) {
            self.bytes = (self.bytes * 2).min(limits.bytes);
            PageAction::Advance(first.and_then(|(_, stopped_at)| stopped_at.clone()))
        } else if self.bytes > PAGE_BYTES_MIN {
            self.bytes = (self.bytes / 8).max(PAGE_BYTES_MIN);
            PageAction::Retry
        } else {
            PageAction::Merge
        }
    }
}

/// Returns the pause of background repair after a page on which this node spent `local_time`. The time of other
/// replicas is not used, because they may be distant or may be yielding to their clients.
pub fn throttle_pause(local_time: Duration) -> Duration {
    local_time * THROTTLE_FACTOR
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_types::Token;

    #[test]
    fn differing_page_shrinks_to_the_minimum_before_it_is_merged() {
        let digests = [
            (RowDigest(1), None),
            (RowDigest(1), None),
            (RowDigest(2), None),
        ];
        let mut pager = RowPager::new(PageLimits::REMOTE.bytes);
        let mut step = || {
            (
                pager.on_digests(&digests, PageLimits::REMOTE),
                pager.bytes(),
            )
        };
        assert_eq!(step(), (PageAction::Retry, 512 << 10));
        assert_eq!(step(), (PageAction::Retry, PAGE_BYTES_MIN));
        assert_eq!(step(), (PageAction::Merge, PAGE_BYTES_MIN));
    }

    #[test]
    fn equal_pages_grow_up_to_the_limit() {
        let digests = [(RowDigest(1), None), (RowDigest(1), None)];
        let mut pager = RowPager::new(PAGE_BYTES_MIN);
        for _ in 0..2 {
            assert_eq!(
                pager.on_digests(&digests, PageLimits::LOCAL),
                PageAction::Advance(None)
            );
            assert_eq!(pager.bytes(), PageLimits::LOCAL.bytes);
        }
    }

    #[test]
    fn pages_are_equal_only_if_they_end_at_the_same_position() {
        let end = Some(Position {
            token: Token::new(5),
            key: Bytes::new(),
            suffix: Bytes::new(),
            rows_seen: 0,
        });
        let action = |other| {
            let digests = [(RowDigest(1), end.clone()), (RowDigest(1), other)];
            RowPager::new(PAGE_BYTES_MIN).on_digests(&digests, PageLimits::LOCAL)
        };
        assert_eq!(action(end.clone()), PageAction::Advance(end.clone()));
        assert_eq!(action(None), PageAction::Merge);
    }
}
