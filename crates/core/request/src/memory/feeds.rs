//! Limits the memory of change feeds, so that they leave the rest of the budget to requests.
//!
//! Their reservations are in accounts of their own, and never count as a connection's unread responses. Each subscription
//! has its own account, so an idle one stays within the free allowance and takes nothing from requests.

use super::{Account, FREE_BYTES, Memory, MemoryExhausted, Reservation, Share};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The use of an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Requests,
    /// The state that a subscription keeps between its pages.
    Subscription,
    /// Pages that are being built or sent.
    FeedPages,
}

/// The exact totals of the accounts of all feeds.
#[derive(Debug, Default)]
pub(super) struct FeedUsage {
    subscriptions: AtomicUsize,
    pages: AtomicUsize,
}

impl Account {
    #[inline]
    pub(super) fn feed_counter(&self) -> Option<&AtomicUsize> {
        match self.purpose {
            Purpose::Requests => None,
            Purpose::Subscription => Some(&self.memory.feeds.subscriptions),
            Purpose::FeedPages => Some(&self.memory.feeds.pages),
        }
    }
}

impl Memory {
    const fn subscriptions_bytes_max(&self) -> usize {
        self.bytes_max / 4
    }

    /// Returns the total of the other pages at which a page cannot grow.
    const fn feed_pages_bytes_max(&self) -> usize {
        self.bytes_max / 8 * 3
    }
}

impl Share {
    /// Reserves the memory of a new subscription, or fails if too many are open.
    pub fn hold_subscription(&self, bytes: usize) -> Result<Reservation, MemoryExhausted> {
        let memory = &self.0.account.memory;
        let held = memory.account(Purpose::Subscription).hold(bytes)?;
        let bytes_max = memory.subscriptions_bytes_max();
        if memory.feeds.subscriptions.load(Ordering::Relaxed) > bytes_max {
            return Err(MemoryExhausted::Subscriptions { bytes_max });
        }
        Ok(held)
    }

    /// Returns whether a subscription may keep what it has read ahead. Half of their memory is left for new ones.
    pub fn may_read_ahead(&self) -> bool {
        let memory = &self.0.account.memory;
        memory.feeds.subscriptions.load(Ordering::Relaxed) <= memory.subscriptions_bytes_max() / 2
    }

    /// Returns an empty reservation for a page of a feed, which grows with [`Reservation::resize_capped`].
    pub fn feed_page(&self) -> Reservation {
        let create = || self.0.account.memory.account(Purpose::FeedPages);
        self.0.account.feed_pages.get_or_init(create).nothing()
    }

    /// Returns whether a page that starts now is likely to get its memory.
    pub fn may_start_feed_page(&self) -> bool {
        let memory = &self.0.account.memory;
        memory.feeds.pages.load(Ordering::Relaxed) < memory.feed_pages_bytes_max() / 4 * 3
    }
}

impl Reservation {
    /// Like [`Self::resize`], for changes and rows that the cluster has accepted, and that a reader of a feed cannot skip.
    /// It reserves no more than an idle node can grant: a quarter of the budget for a page, and otherwise three quarters.
    pub fn resize_capped(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        let Some(share) = &self.share else {
            return Ok(());
        };
        let memory = &share.0.account.memory;
        let quarter = memory.bytes_max / 4;
        if share.0.account.purpose != Purpose::FeedPages {
            return self.resize(bytes.min(3 * quarter));
        }
        let bytes = bytes.min(quarter);
        // The size of this page does not count. Otherwise, a steady flow of small pages would keep a large one out.
        let total = memory.feeds.pages.load(Ordering::Relaxed);
        let bytes_max = memory.feed_pages_bytes_max();
        if bytes > self.bytes.max(FREE_BYTES) && total.saturating_sub(self.bytes) >= bytes_max {
            return Err(MemoryExhausted::FeedPages { bytes_max });
        }
        self.resize(bytes)
    }

    /// Keeps at most `bytes`, and returns the rest as another reservation.
    #[must_use]
    pub fn split_off(&mut self, bytes: usize) -> Self {
        let rest = self.bytes.saturating_sub(bytes);
        self.bytes -= rest;
        Self {
            share: self.share.clone(),
            bytes: rest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn idle_subscriptions_are_limited_and_take_nothing_from_requests() {
        let memory = Memory::new(64 * MIB);
        let share = memory.share();
        let mut open: Vec<_> = (0..2_048)
            .map(|_| share.hold_subscription(8 << 10).unwrap())
            .collect();
        let bytes_max = 16 * MIB;
        assert_eq!(
            share.hold_subscription(8 << 10).unwrap_err(),
            MemoryExhausted::Subscriptions { bytes_max }
        );
        assert_eq!((share.used(), memory.used()), (0, 0));
        assert!(!share.may_read_ahead());
        open.truncate(1_000);
        assert!(share.may_read_ahead() && share.hold_subscription(8 << 10).is_ok());
    }

    #[test]
    fn feed_page_of_any_size_fits_beside_others_and_leaves_memory_for_requests() {
        let memory = Memory::new(64 * MIB);
        let share = memory.share();
        let mut pages = [(); 4].map(|()| share.feed_page());
        pages[0].resize_capped(12 * MIB).unwrap();
        pages[1].resize_capped(11 * MIB).unwrap();
        pages[2].resize_capped(500 * MIB).unwrap();
        assert_eq!(memory.used(), 39 * MIB);
        let bytes_max = 24 * MIB;
        assert_eq!(
            pages[3].resize_capped(MIB).unwrap_err(),
            MemoryExhausted::FeedPages { bytes_max }
        );
        assert!(pages[3].resize_capped(100).is_ok());
        assert!(share.is_blocking_others() && !memory.share().is_blocking_others());
        assert!(share.used() == 0 && share.hold(24 * MIB).is_ok());
        drop(pages[2].split_off(MIB));
        assert_eq!(memory.used(), 24 * MIB);
        drop(pages);
        assert!(memory.used() == 0 && share.may_start_feed_page());
    }
}
