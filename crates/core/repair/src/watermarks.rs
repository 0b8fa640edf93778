//! Repair watermarks, which determine when tombstones of replicated data may be purged.
//!
//! A replica that missed a deletion still has the deleted data. If the other replicas purged the tombstone, a read
//! would resurrect that data. All replicas of a range are therefore repaired first, and then receive a watermark
//! ([`RepairWatermark`]): tombstones written at least `gc_grace_seconds` before the repair began may be purged. Reads omit
//! such tombstones, and tombstone GC (the scan that purges dead data) removes them from disk, both using the same
//! cutoff.
//!
//! # Invariants
//!
//! * **PF1** A watermark takes effect some time after it is received. Reads that began earlier may have seen rows
//!   on a replica that lacked the tombstone; by then they have finished, and their read repairs are rejected.
//! * **PF2** A watermark covers the replicas that its range had, and none added later: a node that gains a range
//!   has no watermark for it until it has been repaired with the other replicas.

use quorate_types::{NowInSeconds, TableId, Token, TokenRange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A repair watermark: the record that a full repair synchronized all replicas of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, PartialOrd, Ord)]
pub struct RepairWatermark {
    /// Tombstones written before this second may be purged.
    pub purge_before_secs: u32,
    /// The time at which the watermark was received, by the clock of the node that stores it.
    pub received_at: NowInSeconds,
}

/// The effective and pending watermarks of one range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct RangeWatermarks {
    effective: RepairWatermark,
    /// A watermark that is not in effect yet (**PF1**), or the default value if there is none.
    pending: RepairWatermark,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Piece {
    range: TokenRange,
    watermarks: RangeWatermarks,
}

/// A node's repair watermarks, by table and range. Cloning is cheap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairWatermarks {
    /// The delay in seconds before a received watermark takes effect.
    delay_secs: u32,
    /// Sorted, disjoint ranges. Tokens between them have no watermark.
    tables: BTreeMap<TableId, Arc<[Piece]>>,
}

/// The encoded size of a piece: its bounds and two watermarks.
const PIECE_BYTES: usize = 2 * 8 + 4 * 4;

impl RangeWatermarks {
    fn at(&self, now: NowInSeconds, delay_secs: u32) -> RepairWatermark {
        let has_no_pending = self.pending == RepairWatermark::default();
        if !has_no_pending && self.pending.is_older_than(delay_secs, now) {
            self.pending
        } else {
            self.effective
        }
    }

    const fn newest(&self) -> RepairWatermark {
        if self.pending.purge_before_secs > self.effective.purge_before_secs {
            self.pending
        } else {
            self.effective
        }
    }

    fn with(&self, watermark: RepairWatermark, now: NowInSeconds, delay_secs: u32) -> Self {
        let mut effective = self.at(now, delay_secs);
        // The clock may have been set back.
        effective.received_at = effective.received_at.min(now);
        let is_waiting = self.pending != RepairWatermark::default()
            && self.pending.received_at <= now
            && !self.pending.is_older_than(delay_secs, now);
        let waiting = is_waiting.then_some(self.pending);
        // Raising `gc_grace_seconds` can produce an earlier cutoff, but a purge cannot be undone.
        let merged = RepairWatermark {
            purge_before_secs: watermark.purge_before_secs.max(effective.purge_before_secs),
            received_at: watermark.received_at.max(effective.received_at),
        };
        if merged.is_older_than(delay_secs, now) {
            let later =
                |pending: &RepairWatermark| pending.purge_before_secs > merged.purge_before_secs;
            Self {
                effective: merged,
                pending: waiting.filter(later).unwrap_or_default(),
            }
        } else {
            // Keep the pending watermark. If each new one replaced it, none might ever take effect.
            Self {
                effective,
                pending: waiting.unwrap_or(merged),
            }
        }
    }
}

impl RepairWatermark {
    const fn is_older_than(self, seconds: u32, now: NowInSeconds) -> bool {
        self.received_at.0.saturating_add(seconds) <= now.0
    }
}

impl RepairWatermarks {
    /// Creates an empty set in which watermarks take effect `delay_secs` after they are received.
    pub const fn new(delay_secs: u32) -> Self {
        Self {
            delay_secs,
            tables: BTreeMap::new(),
        }
    }

    /// Returns the second before which tombstones may be purged throughout the range, or 0 if there is none.
    pub fn purge_before(&self, table: TableId, range: TokenRange, now: NowInSeconds) -> u32 {
        let lowest = self.lowest(table, range, |watermarks| {
            watermarks.at(now, self.delay_secs)
        });
        lowest.purge_before_secs
    }

    /// Returns the newest watermark that covers the whole range, whether or not it is in effect.
    pub fn newest(&self, table: TableId, range: TokenRange) -> RepairWatermark {
        self.lowest(table, range, RangeWatermarks::newest)
    }

    /// Returns the first token in the range after which the newest cutoff changes, unless that is the range's end.
    pub fn first_boundary(&self, table: TableId, range: TokenRange) -> Option<Token> {
        let pieces = self.tables.get(&table)?;
        let first = pieces.partition_point(|piece| piece.range.end().value() <= range.start());
        let cutoff = |token| {
            self.newest(table, TokenRange::only(Token::new(token)))
                .purge_before_secs
        };
        pieces
            .iter()
            .skip(first)
            .flat_map(|piece| [piece.range.start(), piece.range.end().value()])
            .take_while(|token| *token < range.end().value())
            .find(|token| *token > range.start() && cutoff(*token) != cutoff(token + 1))
            .map(Token::new)
    }

    fn lowest(
        &self,
        table: TableId,
        range: TokenRange,
        of: impl Fn(&RangeWatermarks) -> RepairWatermark,
    ) -> RepairWatermark {
        let pieces = self.tables.get(&table).map_or(&[][..], |pieces| pieces);
        let first = pieces.partition_point(|piece| piece.range.end().value() <= range.start());
        let (mut covered, mut lowest) = (range.start(), None);
        for piece in pieces.iter().skip(first) {
            if piece.range.start() > covered {
                break;
            }
            let watermark = of(&piece.watermarks);
            lowest =
                Some(lowest.map_or(watermark, |lowest: RepairWatermark| lowest.min(watermark)));
            covered = piece.range.end().value();
            if covered >= range.end().value() {
                return lowest.unwrap_or_default();
            }
        }
        RepairWatermark::default()
    }

    /// Returns whether a read made at `read_at` may hold rows of this token whose tombstones are purged or soon
    /// will be (**PF1**).
    pub fn is_read_before_watermark(
        &self,
        table: TableId,
        token: Token,
        read_at: NowInSeconds,
        now: NowInSeconds,
    ) -> bool {
        // Use half the delay: a write in progress when a watermark takes effect was admitted some time earlier.
        let watermark = self.lowest(table, TokenRange::only(token), |watermarks| {
            watermarks.at(now, self.delay_secs / 2)
        });
        watermark != RepairWatermark::default()
            && watermark.received_at <= now
            && read_at <= watermark.received_at
    }

    /// Records a watermark for a range.
    pub fn record(
        &mut self,
        table: TableId,
        range: TokenRange,
        watermark: RepairWatermark,
        now: NowInSeconds,
    ) {
        let delay_secs = self.delay_secs;
        self.change(table, range, |watermarks| {
            let updated = watermarks.with(watermark, now, delay_secs);
            debug_assert!(
                watermark.is_older_than(delay_secs, now)
                    || updated.at(now, delay_secs).purge_before_secs
                        == watermarks.at(now, delay_secs).purge_before_secs,
                "PF1: {watermark:?} takes effect at {now:?}, before its delay has passed"
            );
            updated
        });
    }

    /// Removes the watermarks of these ranges.
    pub fn remove(&mut self, table: TableId, ranges: &[TokenRange]) {
        for range in ranges {
            self.change(table, *range, |_| RangeWatermarks::default());
            debug_assert!(
                self.tables.get(&table).is_none_or(|pieces| pieces
                    .iter()
                    .all(|piece| piece.range.intersection(*range).is_none())),
                "PF2: a part of {range:?} keeps its watermark"
            );
        }
    }

    /// Removes the watermarks of the tables for which `exists` is false.
    pub fn retain(&mut self, exists: impl Fn(TableId) -> bool) {
        self.tables.retain(|table, _| exists(*table));
    }

    fn change(
        &mut self,
        table: TableId,
        range: TokenRange,
        change: impl Fn(&RangeWatermarks) -> RangeWatermarks,
    ) {
        let old = self.tables.remove(&table).unwrap_or_default();
        let ranges = old.iter().map(|piece| piece.range).chain([range]);
        let bounds: BTreeSet<i64> = ranges
            .flat_map(|range| [range.start(), range.end().value()])
            .collect();
        let mut pieces: Vec<Piece> = Vec::with_capacity(old.len() + 2);
        let mut rest = old.iter().peekable();
        for (start, end) in bounds.iter().zip(bounds.iter().skip(1)) {
            let Some(part) = TokenRange::new(*start, Token::new(*end)) else {
                continue;
            };
            while rest
                .next_if(|piece| piece.range.end().value() <= *start)
                .is_some()
            {}
            let before = rest.peek().filter(|piece| piece.range.start() <= *start);
            let before = before.map_or_default(|piece| piece.watermarks);
            let watermarks = if range.intersection(part).is_some() {
                change(&before)
            } else {
                before
            };
            match pieces.last_mut() {
                _ if watermarks == RangeWatermarks::default() => {}
                Some(last)
                    if last.watermarks == watermarks && last.range.end().value() == *start =>
                {
                    last.range = TokenRange::new(last.range.start(), part.end()).unwrap_or(part);
                }
                _ => pieces.push(Piece {
                    range: part,
                    watermarks,
                }),
            }
        }
        if !pieces.is_empty() {
            self.tables.insert(table, pieces.into());
        }
    }

    /// Encodes the watermarks for [`Self::decode`]: each table's ID, piece count and pieces, all big endian.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (table, pieces) in &self.tables {
            out.extend_from_slice(table.0.as_bytes());
            out.extend_from_slice(&(pieces.len() as u64).to_be_bytes());
            for Piece { range, watermarks } in pieces.iter() {
                out.extend_from_slice(&range.start().to_be_bytes());
                out.extend_from_slice(&range.end().value().to_be_bytes());
                for watermark in [watermarks.effective, watermarks.pending] {
                    out.extend_from_slice(&watermark.purge_before_secs.to_be_bytes());
                    out.extend_from_slice(&watermark.received_at.0.to_be_bytes());
                }
            }
        }
        out
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` for invalid input.
    pub fn decode(delay_secs: u32, mut bytes: &[u8]) -> Option<Self> {
        let mut watermarks = Self::new(delay_secs);
        while !bytes.is_empty() {
            let (table, rest) = bytes.split_first_chunk()?;
            let (count, rest) = rest.split_first_chunk()?;
            let length = usize::try_from(u64::from_be_bytes(*count)).ok()?;
            let length = length.checked_mul(PIECE_BYTES)?;
            let (pieces, rest) = rest.split_at_checked(length)?;
            let (pieces, _) = pieces.as_chunks();
            let pieces: Option<Arc<[Piece]>> = pieces.iter().map(Piece::decode).collect();
            let table = TableId(uuid::Uuid::from_bytes(*table));
            watermarks.tables.insert(table, pieces?);
            bytes = rest;
        }
        Some(watermarks)
    }
}

impl Piece {
    fn decode(bytes: &[u8; PIECE_BYTES]) -> Option<Self> {
        let (start, rest) = bytes.split_first_chunk()?;
        let (end, rest) = rest.split_first_chunk()?;
        let range = TokenRange::new(
            i64::from_be_bytes(*start),
            Token::new(i64::from_be_bytes(*end)),
        )?;
        let (seconds, _) = rest.as_chunks::<4>();
        let second = |at: usize| seconds.get(at).copied().map(u32::from_be_bytes);
        let watermark = |at: usize| {
            Some(RepairWatermark {
                purge_before_secs: second(at)?,
                received_at: NowInSeconds(second(at + 1)?),
            })
        };
        let watermarks = RangeWatermarks {
            effective: watermark(0)?,
            pending: watermark(2)?,
        };
        Some(Self { range, watermarks })
    }
}

/// Returns the minimum lifetime in seconds of a tombstone in a replicated table. It is at least the hint window, so
/// that a late tombstone reaches all replicas before any of them purges it.
pub fn replicated_grace_secs(
    gc_grace_secs: u32,
    hint_window: Duration,
    purge_delay: Duration,
) -> u32 {
    let least = hint_window.max(purge_delay);
    gc_grace_secs.max(u32::try_from(least.as_secs()).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    const TABLE: TableId = TableId(Uuid::from_u128(7));
    const DELAY: u32 = 10;

    fn range(start: i64, end: i64) -> TokenRange {
        TokenRange::new(start, Token::new(end)).unwrap()
    }

    const fn watermark(purge_before_secs: u32, received_at: u32) -> RepairWatermark {
        RepairWatermark {
            purge_before_secs,
            received_at: NowInSeconds(received_at),
        }
    }

    #[test]
    fn watermark_takes_effect_after_delay_and_never_decreases() {
        let mut watermarks = RepairWatermarks::new(DELAY);
        let at = |watermarks: &RepairWatermarks, now| {
            watermarks.purge_before(TABLE, range(3, 4), NowInSeconds(now))
        };
        watermarks.record(TABLE, range(0, 10), watermark(50, 100), NowInSeconds(100));
        assert_eq!([at(&watermarks, 109), at(&watermarks, 110)], [0, 50], "PF1");
        watermarks.record(TABLE, range(0, 10), watermark(40, 120), NowInSeconds(120));
        watermarks.record(TABLE, range(0, 10), watermark(60, 121), NowInSeconds(121));
        assert_eq!([at(&watermarks, 129), at(&watermarks, 130)], [50, 50]);
        watermarks.record(TABLE, range(0, 10), watermark(70, 131), NowInSeconds(131));
        watermarks.record(TABLE, range(0, 10), watermark(80, 140), NowInSeconds(140));
        assert_eq!([at(&watermarks, 140), at(&watermarks, 141)], [50, 70]);
        // Another node received this watermark long ago.
        watermarks.record(TABLE, range(0, 10), watermark(75, 90), NowInSeconds(160));
        assert_eq!(at(&watermarks, 160), 75);
    }

    #[test]
    fn boundaries_are_where_the_cutoff_changes() {
        let mut watermarks = RepairWatermarks::new(DELAY);
        for (start, cutoff, at) in [(0, 50, 100), (10, 50, 101), (20, 60, 102)] {
            watermarks.record(
                TABLE,
                range(start, start + 10),
                watermark(cutoff, at),
                NowInSeconds(at),
            );
        }
        let found = [(-5, 40), (0, 40), (0, 20), (20, 40), (30, 40)].map(|(start, end)| {
            watermarks
                .first_boundary(TABLE, range(start, end))
                .map(Token::value)
        });
        assert_eq!(found, [Some(0), Some(20), None, Some(30), None]);
    }

    #[test]
    fn clock_set_back_does_not_block_watermarks_or_read_repair() {
        let mut watermarks = RepairWatermarks::new(DELAY);
        let at = |watermarks: &RepairWatermarks, now| {
            watermarks.purge_before(TABLE, range(3, 4), NowInSeconds(now))
        };
        watermarks.record(
            TABLE,
            range(0, 10),
            watermark(50, 9_000),
            NowInSeconds(9_000),
        );
        watermarks.record(TABLE, range(0, 10), watermark(60, 100), NowInSeconds(100));
        assert_eq!(at(&watermarks, 110), 60);
        watermarks.record(
            TABLE,
            range(0, 10),
            watermark(70, 8_000),
            NowInSeconds(9_000),
        );
        let (token, read_at, now) = (Token::new(5), NowInSeconds(200), NowInSeconds(200));
        assert!(!watermarks.is_read_before_watermark(TABLE, token, read_at, now));
    }

    #[test]
    fn read_before_watermark_is_rejected_before_it_takes_effect() {
        let mut watermarks = RepairWatermarks::new(DELAY);
        watermarks.record(TABLE, range(0, 10), watermark(50, 100), NowInSeconds(100));
        let is_read_before_watermark = |token, read_at, now| {
            let (read_at, now) = (NowInSeconds(read_at), NowInSeconds(now));
            watermarks.is_read_before_watermark(TABLE, Token::new(token), read_at, now)
        };
        assert!(!is_read_before_watermark(5, 100, 104));
        assert!(is_read_before_watermark(5, 100, 105));
        assert!(!is_read_before_watermark(5, 101, 105));
        assert!(
            !is_read_before_watermark(11, 0, 105),
            "that token has no watermark"
        );
    }

    #[test]
    fn replicated_tombstone_outlives_hints_and_the_purge_delay() {
        let secs = Duration::from_secs;
        assert_eq!(replicated_grace_secs(900, secs(300), secs(60)), 900);
        assert_eq!(replicated_grace_secs(0, secs(300), secs(60)), 300);
        assert_eq!(replicated_grace_secs(0, secs(0), secs(60)), 60);
    }

    proptest! {
        /// Compares against a model that stores one cutoff per token.
        #[test]
        fn watermark_ranges_split_and_merge_like_per_token_model(
            records in prop::collection::vec((-8_i64..8, 1_i64..8, 0_u32..9), 0..12),
            asked in (-9_i64..9, 1_i64..6),
        ) {
            let now = NowInSeconds(1_000);
            let mut watermarks = RepairWatermarks::new(DELAY);
            let mut expected: BTreeMap<i64, u32> = BTreeMap::new();
            for (start, length, second) in records {
                let recorded = range(start, start + length);
                let tokens = start + 1..=start + length;
                if second == 0 {
                    watermarks.remove(TABLE, &[recorded]);
                    expected.retain(|token, _| !recorded.contains(Token::new(*token)));
                } else {
                    watermarks.record(TABLE, recorded, watermark(second, 1), now);
                    tokens.for_each(|token| {
                        let cutoff = expected.entry(token).or_default();
                        *cutoff = second.max(*cutoff);
                    });
                }
            }
            let of = |token| expected.get(&token).copied().unwrap_or(0);
            let lowest = (asked.0 + 1..=asked.0 + asked.1).map(of).min().unwrap();
            let asked = range(asked.0, asked.0 + asked.1);
            prop_assert_eq!(watermarks.purge_before(TABLE, asked, now), lowest);
            prop_assert_eq!(RepairWatermarks::decode(DELAY, &watermarks.encode()), Some(watermarks));
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes: Vec<u8>) {
            drop(RepairWatermarks::decode(DELAY, &bytes));
        }
    }
}
