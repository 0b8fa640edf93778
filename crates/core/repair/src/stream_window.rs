//! Decides where a range movement reads, and how much it has in flight.
//!
//! A *lane* streams or repairs one range, with one request at a time. With near replicas, a few lanes with small pages
//! keep a disk busy. With distant ones, the work in flight grows until replies take a small multiple of the round trip.
//! It shrinks when they take longer, so it respects a source's throttle.

use crate::PageLimits;
use quorate_cluster::Replica;
use quorate_pace::{Limits, Window};
use quorate_types::{Token, TokenRange, murmur3_h1};
use std::time::Duration;

/// The number of lanes with near replicas.
pub const LANES_MIN: usize = 4;
/// The bytes of the window for each further lane. A lane also needs memory for the file that it writes.
const BYTES_PER_LANE: usize = 2 << 20;
/// The same for a lane that streams a single page.
const BYTES_PER_SHORT_LANE: usize = 256 << 10;
/// The same for the repair of a short range. It takes more round trips, but each lane can occupy a thread on a replica.
const BYTES_PER_SHORT_REPAIR: usize = BYTES_PER_LANE / 12;
/// The round trip from which a replica is distant.
pub const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(4);
/// A longer round trip counts as this one. A throttled source delays pages by up to a second, which must shrink the window.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);

const WINDOW_BYTES_MIN: usize = 1 << 20;
const FIRST_WINDOW_BYTES: usize = 4 << 20;
/// The largest page from a near source. Client requests would queue behind a larger one.
const NEAR_PAGE_BYTES_MAX: usize = 256 << 10;
const DISTANT_PAGE_BYTES_MAX: usize = 8 << 20;

/// Only digests cross the link in a repair, so it can start with more.
const FIRST_REPAIR_WINDOW_BYTES: usize = 16 << 20;
/// A shorter round trip counts as this one in a repair, because its pages would be inefficiently small.
const REPAIR_ROUND_TRIP_MIN: Duration = Duration::from_millis(20);
const REPAIR_PAGE_BYTES_MIN: u32 = 16 << 10;
/// The round trips of the repair of a short range. Only one of them is for rows.
const ROUND_TRIPS_PER_REPAIR: usize = 4;

/// The number of pieces into which the ranges of a large table are divided at least, so that few tokens fill the lanes.
const PIECES_MIN: u64 = 16;
/// The size below which a piece is not worth the round trips that begin and end its repair.
const PIECE_BYTES_MIN: u64 = 1 << 20;
/// The size of a piece. The number of lanes can fall only when a piece ends.
const PIECE_BYTES: u64 = 256 << 20;

/// Returns the number of lanes that a window of this size allows.
pub fn lanes_max(window_bytes_max: usize) -> usize {
    (window_bytes_max / BYTES_PER_LANE).max(LANES_MIN)
}

/// Like [`lanes_max`], for lanes that read a single page.
pub fn short_lanes_max(window_bytes_max: usize) -> usize {
    (window_bytes_max / BYTES_PER_SHORT_LANE).max(LANES_MIN)
}

/// Divides a range into pieces of equal width. It has the fraction `share` of a table's bytes that move, if those are
/// known.
pub fn pieces_of(
    range: TokenRange,
    share: f64,
    table_bytes: Option<u64>,
) -> impl Iterator<Item = TokenRange> {
    let of_table = table_bytes.map_or(PIECES_MIN, |bytes| {
        (bytes / PIECE_BYTES_MIN)
            .min(PIECES_MIN)
            .max(bytes / PIECE_BYTES)
    });
    let count = ((share * of_table as f64).ceil() as i128).max(1);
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
    window: Window,
}

impl StreamWindow {
    /// Returns the window for near sources, which never grows.
    pub fn near() -> Self {
        Self::with_limits(Duration::ZERO, WINDOW_BYTES_MIN, WINDOW_BYTES_MIN)
    }

    /// Returns the first window for sources at this distance.
    pub fn new(round_trip: Duration, bytes_max: usize) -> Self {
        if round_trip < DISTANT_ROUND_TRIP {
            return Self::near();
        }
        Self::with_limits(
            round_trip.min(ROUND_TRIP_MAX),
            FIRST_WINDOW_BYTES,
            bytes_max.max(WINDOW_BYTES_MIN),
        )
    }

    fn with_limits(round_trip: Duration, first_bytes: usize, bytes_max: usize) -> Self {
        let window = Window::new(Limits {
            min: WINDOW_BYTES_MIN as u64,
            initial: first_bytes as u64,
            max: bytes_max as u64,
            target: 2 * round_trip,
            target_max: 2 * round_trip,
            follows_distance: false,
            growth_interval: Duration::ZERO,
        });
        Self { round_trip, window }
    }

    const fn bytes(&self) -> usize {
        self.window.size() as usize
    }

    /// Returns the page size for each of `lanes`.
    pub fn page_bytes(self, lanes: usize) -> u32 {
        let limit = if self.round_trip.is_zero() {
            NEAR_PAGE_BYTES_MAX
        } else {
            DISTANT_PAGE_BYTES_MAX
        };
        (self.bytes() / lanes.max(1)).min(limit) as u32
    }

    /// Adjusts the window after a page that was requested under the window `used`.
    pub fn on_page(&mut self, used: Self, took: Duration, is_full: bool) {
        // The short page at the end of a range does not show that a larger one would arrive in time.
        let amount = if is_full { used.window.size() } else { 0 };
        self.window.on_reply(&used.window, amount, took);
    }

    /// Returns to the smallest window after a failed read.
    pub const fn on_failure(&mut self) {
        self.window.resize(0.0);
    }
}

/// The lanes of a post-streaming repair, and the bytes that they compare at once. The default is for near replicas.
#[derive(Debug, Clone, Copy, Default)]
pub struct RepairWindow {
    distant: Option<StreamWindow>,
    lanes: usize,
    /// The sum of [`Self::weight`] over the lanes.
    load: usize,
}

impl RepairWindow {
    /// Returns the first window for replicas of which the farthest has this round trip.
    pub fn new(round_trip: Duration, bytes_max: usize) -> Self {
        let window = StreamWindow::with_limits(
            round_trip.clamp(REPAIR_ROUND_TRIP_MIN, ROUND_TRIP_MAX),
            FIRST_REPAIR_WINDOW_BYTES,
            bytes_max.max(FIRST_REPAIR_WINDOW_BYTES),
        );
        Self {
            distant: (round_trip >= DISTANT_ROUND_TRIP).then_some(window),
            ..Self::default()
        }
    }

    /// Returns the page sizes for each lane, or `None` if the replicas are near.
    pub fn limits(self) -> Option<PageLimits> {
        let bytes = self.distant?.page_bytes(self.lanes);
        Some(PageLimits {
            bytes: bytes.clamp(REPAIR_PAGE_BYTES_MIN, PageLimits::REMOTE.bytes),
            ..PageLimits::REMOTE
        })
    }

    /// Adds a lane for a range of about this size. Returns `false` if there is no room for it.
    pub fn try_start(&mut self, range_bytes: u64) -> bool {
        let load = self.load + Self::weight(range_bytes);
        let has_room = self.lanes < LANES_MIN
            || self.distant.is_some_and(|window| {
                let bytes_max = window.window.limits().max as usize;
                load <= bytes_max.min(ROUND_TRIPS_PER_REPAIR * window.bytes())
            });
        if has_room {
            self.lanes += 1;
            self.load = load;
        }
        has_room
    }

    /// Removes a lane that [`Self::try_start`] has added with this size.
    pub fn finish(&mut self, range_bytes: u64) {
        self.lanes -= 1;
        self.load -= Self::weight(range_bytes);
    }

    /// Returns the part of the window that the lane of a range counts for.
    fn weight(range_bytes: u64) -> usize {
        (range_bytes as usize / ROUND_TRIPS_PER_REPAIR)
            .clamp(BYTES_PER_SHORT_REPAIR, BYTES_PER_LANE)
    }

    /// Adjusts the window after the digests of a page that was requested under the window `used`. `full_bytes` is
    /// the size of the page, or `None` if it reached the end of its range.
    pub fn on_page(&mut self, used: Self, took: Duration, full_bytes: Option<u32>) {
        let (Some(window), Some(before)) = (&mut self.distant, used.distant) else {
            return;
        };
        // The pages after a difference are smaller than the window allows.
        let is_full = full_bytes
            .zip(used.limits())
            .is_some_and(|(bytes, limits)| 2 * bytes >= limits.bytes);
        window.on_page(before, took, is_full);
        // Small tables have no full pages, so one slow reply would otherwise limit their lanes for the whole step.
        if !is_full && took < 2 * window.round_trip {
            let regained = FIRST_REPAIR_WINDOW_BYTES.min(2 * before.bytes());
            window.window.resize(window.bytes().max(regained) as f64);
        }
    }

    /// Returns to the smallest window after a failed repair.
    pub const fn on_failure(&mut self) {
        if let Some(window) = &mut self.distant {
            window.on_failure();
        }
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
                    Duration::from_secs_f64(window.bytes() as f64 / 1_048_576.0 / mib_per_second);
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

    /// Starts as many ranges of this size as possible, and returns their number.
    fn fill(window: &mut RepairWindow, range_bytes: u64) -> usize {
        (0..1_000).filter(|_| window.try_start(range_bytes)).count()
    }

    #[test]
    fn repair_has_more_lanes_for_shorter_ranges_of_distant_replicas() {
        let lanes = |round_trip| {
            [0, 4 << 20, 1 << 30]
                .map(|bytes| fill(&mut RepairWindow::new(round_trip, 64 << 20), bytes))
        };
        assert_eq!(lanes(ROUND_TRIP), [384, 64, 32]);
        assert_eq!(lanes(Duration::from_millis(1)), [LANES_MIN; 3]);
    }

    #[test]
    fn repair_pages_follow_the_rate_of_the_replicas_within_the_memory_limit() {
        let mut window = RepairWindow::new(ROUND_TRIP, 64 << 20);
        let lanes = fill(&mut window, 1 << 30);
        let mut in_flight_mib = |mib_per_second: f64| {
            for _ in 0..10 {
                let bytes = window.limits().unwrap().bytes;
                let mib = lanes as f64 * f64::from(bytes) / 1_048_576.0;
                window.on_page(
                    window,
                    Duration::from_secs_f64(mib / mib_per_second),
                    Some(bytes),
                );
            }
            (lanes * window.limits().unwrap().bytes as usize) >> 20
        };
        assert_eq!([9_000.0, 4.0, 110.0].map(&mut in_flight_mib), [64, 1, 17]);
    }

    #[test]
    fn repair_of_small_tables_regains_its_lanes_after_a_failure() {
        let mut window = RepairWindow::new(ROUND_TRIP, 64 << 20);
        window.on_failure();
        assert_eq!(fill(&mut window, 0), 24);
        for _ in 0..10 {
            window.on_page(window, ROUND_TRIP, None);
        }
        assert_eq!(fill(&mut window, 0), 384 - 24);
        window.finish(0);
        assert_eq!(fill(&mut window, 0), 1);
    }

    #[test]
    fn small_table_is_not_divided() {
        let count = |bytes| pieces_of(TokenRange::FULL, 1.0, bytes).count();
        assert_eq!(
            [Some(0), Some(3 << 20), Some(1 << 30), None].map(count),
            [1, 3, 16, 16]
        );
    }

    #[test]
    fn pieces_cover_their_range_exactly() {
        for whole in [
            TokenRange::FULL,
            range(i64::MIN, i64::MIN + 3),
            range(-7, 90),
            range(i64::MAX - 1, i64::MAX),
        ] {
            for (share, bytes) in [(0.0, None), (0.3, None), (1.0, Some(1 << 40))] {
                let end = pieces_of(whole, share, bytes).fold(whole.start(), |start, piece| {
                    assert_eq!(piece.start(), start);
                    piece.end().value()
                });
                assert_eq!(end, whole.end().value());
            }
        }
    }
}
