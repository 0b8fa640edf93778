//! Decides where a range movement reads, and how much it has in flight.
//!
//! A *lane* streams or repairs one range, with one request at a time. With near replicas, a few lanes with small pages
//! keep a disk busy. With distant ones, the work in flight grows until replies take a small multiple of the round trip.
//! It shrinks when they take longer, so it respects a source's throttle and causes no timeouts on a slow link.

use quorate_cluster::Replica;
use quorate_types::{Token, TokenRange, murmur3_h1};
use std::time::Duration;

/// The number of lanes with near replicas.
pub const LANES_MIN: usize = 4;
/// The bytes of the window for each further lane. A lane also needs memory for the file that it writes.
const BYTES_PER_LANE: usize = 2 << 20;
/// The round trip from which a replica is distant.
pub const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(4);
/// A longer round trip counts as this one. A throttled source delays pages by up to a second, which must shrink the window.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);

const WINDOW_BYTES_MIN: usize = 1 << 20;
const FIRST_WINDOW_BYTES: usize = 4 << 20;
/// The largest page from a near source. Client requests would queue behind a larger one.
const NEAR_PAGE_BYTES_MAX: usize = 256 << 10;
const DISTANT_PAGE_BYTES_MAX: usize = 8 << 20;

/// The number of pieces into which the ranges of a table are divided at least, so that few tokens still fill the lanes.
const PIECES_MIN: u64 = 16;
/// The size of a piece. The number of lanes can fall only when a piece ends.
const PIECE_BYTES: u64 = 256 << 20;

/// Returns the number of lanes that a window of this size allows.
pub fn lanes_max(window_bytes_max: usize) -> usize {
    (window_bytes_max / BYTES_PER_LANE).max(LANES_MIN)
}

/// Returns the number of lanes for repair, after `lanes` have completed `requests` in `elapsed`.
pub fn next_lanes(lanes: usize, requests: u64, elapsed: Duration, round_trip: Duration) -> usize {
    let on_the_wire = requests as f64 * round_trip.min(ROUND_TRIP_MAX).div_duration_f64(elapsed);
    // Requests complete in bursts, so one quiet period proves little.
    ((3.0 * on_the_wire) as usize)
        .max(lanes * 3 / 4)
        .max(LANES_MIN)
}

/// Divides a range into pieces of equal width. It has the fraction `share` of a table's `table_bytes` that move.
pub fn pieces_of(
    range: TokenRange,
    share: f64,
    table_bytes: u64,
) -> impl Iterator<Item = TokenRange> {
    let count =
        ((share * (table_bytes / PIECE_BYTES).max(PIECES_MIN) as f64).ceil() as i128).max(1);
    let start = i128::from(range.start());
    let width = i128::from(range.end().value()) - start;
    let count = count.min(width);
    let bound = move |index: i128| (start + width * index / count) as i64;
    (0..count).filter_map(move |index| TokenRange::new(bound(index), Token::new(bound(index + 1))))
}

/// The preference for a replica as a source. The lowest is best, and the fields are in order of importance.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceRank {
    is_in_other_datacenter: bool,
    is_last_choice: bool,
    is_in_other_rack: bool,
    /// Spreads the ranges over equal sources, and keeps all pages of a range on one.
    lot: i64,
}

impl SourceRank {
    /// Ranks a source of `range` for a node in this datacenter and rack. `is_last_choice` is set if reads avoid it.
    pub fn new(
        source: &Replica,
        (datacenter, rack): (&str, &str),
        range: TokenRange,
        is_last_choice: bool,
    ) -> Self {
        let is_in_other_datacenter = *source.datacenter != *datacenter;
        let pair = source.host_id.0.as_u128() ^ u128::from(range.start().cast_unsigned());
        Self {
            is_in_other_datacenter,
            is_last_choice,
            is_in_other_rack: is_in_other_datacenter || *source.rack != *rack,
            lot: murmur3_h1(&pair.to_be_bytes()),
        }
    }
}

/// The bytes that all lanes together request from one datacenter.
#[derive(Debug, Clone, Copy)]
pub struct StreamWindow {
    round_trip: Duration,
    bytes: usize,
    bytes_max: usize,
}

impl StreamWindow {
    /// The window for near sources, which never grows.
    pub const NEAR: Self = Self {
        round_trip: Duration::ZERO,
        bytes: WINDOW_BYTES_MIN,
        bytes_max: WINDOW_BYTES_MIN,
    };

    /// Returns the first window for sources at this distance.
    pub fn new(round_trip: Duration, bytes_max: usize) -> Self {
        if round_trip < DISTANT_ROUND_TRIP {
            return Self::NEAR;
        }
        let bytes_max = bytes_max.max(WINDOW_BYTES_MIN);
        Self {
            round_trip: round_trip.min(ROUND_TRIP_MAX),
            bytes: FIRST_WINDOW_BYTES.min(bytes_max),
            bytes_max,
        }
    }

    /// Returns the page size for each of `lanes`.
    pub fn page_bytes(self, lanes: usize) -> u32 {
        let limit = if self.round_trip.is_zero() {
            NEAR_PAGE_BYTES_MAX
        } else {
            DISTANT_PAGE_BYTES_MAX
        };
        (self.bytes / lanes.max(1)).min(limit) as u32
    }

    /// Adjusts the window after a page that was requested under the window `used`.
    pub fn on_page(&mut self, used: Self, took: Duration, is_full: bool) {
        let factor = 2.0
            * self
                .round_trip
                .div_duration_f64(took.max(self.round_trip).max(DISTANT_ROUND_TRIP));
        // The short page at the end of a range does not show that a larger one would arrive in time.
        if is_full || factor < 1.0 {
            self.bytes =
                ((used.bytes as f64 * factor) as usize).clamp(WINDOW_BYTES_MIN, self.bytes_max);
        }
    }

    /// Returns to the smallest window after a failed read.
    pub const fn on_failure(&mut self) {
        self.bytes = WINDOW_BYTES_MIN;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::range;

    const ROUND_TRIP: Duration = Duration::from_millis(80);

    #[test]
    fn window_follows_the_rate_of_the_source_within_the_memory_limit() {
        let mut window = StreamWindow::new(ROUND_TRIP, 32 << 20);
        let mut in_flight_mib = |mib_per_second: f64| {
            for _ in 0..10 {
                let took =
                    Duration::from_secs_f64(window.bytes as f64 / 1_048_576.0 / mib_per_second);
                window.on_page(window, took, true);
            }
            (16 * window.page_bytes(16)) >> 20
        };
        assert_eq!([110.0, 9_000.0, 4.0].map(&mut in_flight_mib), [17, 32, 1]);
    }

    #[test]
    fn near_pages_stay_small() {
        let mut window = StreamWindow::new(Duration::from_millis(1), 32 << 20);
        window.on_page(window, Duration::ZERO, true);
        assert_eq!(
            [1, LANES_MIN].map(|lanes| window.page_bytes(lanes)),
            [256 << 10; 2]
        );
    }

    #[test]
    fn repair_has_many_lanes_only_while_they_wait_for_the_network() {
        let second = Duration::from_secs(1);
        assert!(next_lanes(8, 8 * 12, second, ROUND_TRIP) > 16);
        let throttled = (0..10).fold(32, |lanes, _| {
            next_lanes(lanes, lanes as u64, second, ROUND_TRIP)
        });
        assert_eq!(throttled, LANES_MIN);
    }

    #[test]
    fn pieces_cover_their_range_exactly() {
        for whole in [
            TokenRange::FULL,
            range(i64::MIN, i64::MIN + 3),
            range(-7, 90),
            range(i64::MAX - 1, i64::MAX),
        ] {
            for (share, bytes) in [(0.0, 0), (0.3, 0), (1.0, 1 << 40)] {
                let end = pieces_of(whole, share, bytes).fold(whole.start(), |start, piece| {
                    assert_eq!(piece.start(), start);
                    piece.end().value()
                });
                assert_eq!(end, whole.end().value());
            }
        }
    }
}
