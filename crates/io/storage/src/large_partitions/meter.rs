//! Sums the bytes, rows and tombstones of each partition in a scan.

use super::{BYTES_MIN, LargePartitions, Measurement, TOMBSTONES_MIN};
use quorate_data::key::{is_hidden, split_key, split_range_tombstone};
use quorate_data::partition::RangeTombstones;
use quorate_data::reconcile::normalize;
use quorate_data::{EntryKind, Row, Slice, Tombstone};
use quorate_engine::LargePartition;
use quorate_types::{NowInSeconds, TokenRange};
use std::mem;
use std::time::{Duration, Instant, SystemTime};

/// The memory for a partition's range tombstones. Rows that only further ones cover are counted as live.
const RANGE_BYTES_MAX: usize = 4 << 20;
/// A partition of this size is left alone for [`THROTTLE_FACTOR`] times as long as its scan took. It is far above the
/// size that counts as a fault, so the pause never delays a diagnosis.
const THROTTLED_BYTES: u64 = 256 << 20;
const THROTTLE_FACTOR: u32 = 50;

/// Measures the partitions of one scan, given their entries in key order.
pub(crate) struct Meter {
    began: Instant,
    unix_time: Duration,
    last_write: u64,
    purge_before_secs: u32,
    /// The prefix of the current partition, or empty before the first one.
    prefix: Vec<u8>,
    tally: Tally,
    found: LargePartitions,
    scratch: Vec<u8>,
}

/// The sums and covering tombstones of the current partition.
#[derive(Default)]
struct Tally {
    bytes: u64,
    rows: u64,
    tombstones: u64,
    /// The time at which the partition turned out to be large enough for the list.
    large_since: Option<Instant>,
    deletion: Option<Tombstone>,
    ranges: Vec<(Slice, Tombstone)>,
    range_bytes: usize,
    segments: Option<RangeTombstones>,
}

impl Meter {
    /// Must be called before the scan takes its snapshot. Tombstones older than `purge_before_secs` are not counted.
    pub(crate) fn new(last_write: u64, purge_before_secs: u32) -> Self {
        Self {
            began: Instant::now(),
            unix_time: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(),
            last_write,
            purge_before_secs,
            prefix: Vec::new(),
            tally: Tally::default(),
            found: LargePartitions::default(),
            scratch: Vec::new(),
        }
    }

    /// Counts an entry, unless it is corrupt.
    pub(crate) fn add(&mut self, key: &[u8], fragment: &[u8]) {
        if self.prefix.is_empty() || !key.starts_with(&self.prefix) {
            self.end_partition();
            let Ok((_, _, suffix)) = split_key(key) else {
                return;
            };
            self.prefix
                .extend_from_slice(key.strip_suffix(suffix).unwrap_or(key));
        }
        let suffix = key.get(self.prefix.len()..).unwrap_or_default();
        let (tally, kind) = (&mut self.tally, EntryKind::of_suffix(suffix));
        let deletion = || Row::decode(fragment).ok()?.deletion;
        let covering = match kind {
            Some(EntryKind::Header) => {
                tally.deletion = deletion();
                None
            }
            Some(EntryKind::RangeTombstone) => {
                tally.range_bytes += size_of::<(Slice, Tombstone)>() + suffix.len();
                if tally.range_bytes <= RANGE_BYTES_MAX {
                    tally
                        .ranges
                        .extend(split_range_tombstone(suffix).ok().zip(deletion()));
                }
                tally.deletion
            }
            Some(EntryKind::Static) => tally.deletion,
            Some(EntryKind::Row) if !is_hidden(suffix) => {
                let ranges = || RangeTombstones::new(mem::take(&mut tally.ranges));
                let segments = tally.segments.get_or_insert_with(ranges);
                segments
                    .covering(suffix.get(1..).unwrap_or_default())
                    .max(tally.deletion)
            }
            // Queries never read these.
            Some(EntryKind::Row | EntryKind::Change | EntryKind::PaxosState) | None => return,
        };
        self.scratch.clear();
        let now = NowInSeconds(self.unix_time.as_secs() as u32);
        if let Ok(verdict) = normalize(
            fragment,
            covering,
            now,
            self.purge_before_secs,
            &mut self.scratch,
        ) && !verdict.empty
        {
            let is_row = kind == Some(EntryKind::Row);
            tally.bytes += (suffix.len() + self.scratch.len()) as u64;
            tally.rows += u64::from(is_row && verdict.live);
            tally.tombstones +=
                u64::from(verdict.tombstones).max(u64::from(is_row && !verdict.live));
            if tally.bytes >= BYTES_MIN || tally.tombstones >= TOMBSTONES_MIN {
                tally.large_since.get_or_insert_with(Instant::now);
            }
        }
    }

    /// Stores the result of a complete scan of `range`.
    pub(crate) fn finish(mut self, range: TokenRange, list: &mut LargePartitions) {
        self.end_partition();
        list.replace(range, self.began, self.found);
    }

    fn end_partition(&mut self) {
        let tally = mem::take(&mut self.tally);
        if let Some(since) = tally.large_since {
            self.list(&tally, since.elapsed());
        } else if tally.bytes > 0 {
            self.found.small_bytes_max = self.found.small_bytes_max.max(Some(tally.bytes));
        }
        self.prefix.clear();
    }

    fn list(&mut self, tally: &Tally, took: Duration) {
        // The header's suffix completes the prefix to a storage key.
        self.prefix.push(EntryKind::Header.byte());
        let Ok((token, key, _)) = split_key(&self.prefix) else {
            return;
        };
        let pause = if tally.bytes >= THROTTLED_BYTES {
            took * THROTTLE_FACTOR
        } else {
            Duration::ZERO
        };
        self.found.insert(Measurement {
            partition: LargePartition {
                token,
                key: (key.len() <= LargePartition::KEY_BYTES_MAX).then_some(key),
                bytes: tally.bytes,
                rows: tally.rows,
                tombstones: tally.tombstones,
                measured_millis: self.unix_time.as_millis() as u64,
            },
            last_write: self.last_write,
            began: self.began,
            not_before: Instant::now() + pause,
        });
    }
}
