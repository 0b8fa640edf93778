//! The size and the timeout of pages from a peer.
//!
//! A page shows no progress until it has arrived. Pages therefore shrink until they arrive in time. A page cannot be
//! smaller than a row, so the timeout grows if the smallest pages are late too.

use crate::Window;
use std::time::Duration;

/// The largest multiple of the first timeout.
const TIMEOUT_FACTOR_MAX: u32 = 32;

/// The pace of the pages from one peer. Keep a copy with each request, and pass it as `used` with the result.
#[derive(Debug, Clone, Copy)]
pub struct PagePace {
    window: Window,
    timeout: Duration,
    timeout_min: Duration,
}

impl PagePace {
    /// Returns the pace for a peer that is assumed to be fast.
    pub fn new(bytes_max: u64, timeout: Duration) -> Self {
        Self {
            window: Window::for_pages(bytes_max, timeout),
            timeout,
            timeout_min: timeout,
        }
    }

    /// Returns the copy to keep with a request, if all pages in flight need at most `bytes`.
    #[must_use]
    pub const fn at_most(mut self, bytes: u64) -> Self {
        self.window = self.window.at_most(bytes);
        self
    }

    /// Returns the bytes of all pages in flight.
    pub const fn bytes(&self) -> u64 {
        self.window.size()
    }

    /// Returns the timeout of a page.
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Records a page. It is full unless it reached the end of its range.
    pub fn on_page(&mut self, used: &Self, took: Duration, is_full: bool) {
        let amount = if is_full { used.bytes() } else { 0 };
        self.window.on_reply(&used.window, amount, took);
        self.set_timeout(2 * took);
    }

    /// Records a timeout. A peer that does not answer probes either is not given more time, because that would only
    /// delay the change to another peer.
    pub fn on_timeout(&mut self, used: &Self, is_responsive: bool) {
        self.window.on_overload(&used.window);
        if is_responsive && used.window.is_smallest() {
            self.set_timeout(self.timeout.max(2 * used.timeout));
        }
    }

    fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout.clamp(self.timeout_min, self.timeout_min * TIMEOUT_FACTOR_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Requests 20 pages over a link, and returns the number of timeouts.
    fn timeouts(pace: &mut PagePace, row_bytes: u64, bytes_per_second: u64) -> usize {
        let mut count = 0;
        for _ in 0..20 {
            let used = pace.at_most(1 << 20);
            let took =
                Duration::from_millis(1_000 * used.bytes().max(row_bytes) / bytes_per_second);
            if took > used.timeout() {
                pace.on_timeout(&used, true);
                count += 1;
            } else {
                pace.on_page(&used, took, true);
            }
        }
        count
    }

    #[test]
    fn pages_shrink_on_a_slow_link_and_recover() {
        let mut pace = PagePace::new(1 << 20, TIMEOUT);
        assert_eq!(timeouts(&mut pace, 1, 8 << 10), 2);
        assert_eq!(timeouts(&mut pace, 1, 100 << 20), 0);
        assert_eq!((pace.bytes(), pace.timeout()), (1 << 20, TIMEOUT));
    }

    #[test]
    fn timeout_grows_until_a_large_row_arrives() {
        let mut pace = PagePace::new(1 << 20, TIMEOUT);
        assert_eq!(timeouts(&mut pace, 16 << 20, 256 << 10), 5);
    }

    #[test]
    fn timeout_of_a_hung_peer_is_bounded() {
        for (is_responsive, factor) in [(false, 1), (true, TIMEOUT_FACTOR_MAX)] {
            let mut pace = PagePace::new(1 << 20, TIMEOUT);
            for _ in 0..20 {
                let used = pace;
                pace.on_timeout(&used, is_responsive);
            }
            assert_eq!(pace.timeout(), TIMEOUT * factor);
        }
    }
}
