//! Divides a table scan into token ranges, and adapts its requests to the rows and to the source's load.

use crate::Layout;
use crate::slices::Slice;
use bytes::Bytes;
use quorate_cluster::ColumnKind;
use quorate_types::{Token, TokenRange};

/// The number of token ranges above which adjacent ones are merged, to keep checkpoints small.
const RANGES_MAX: usize = 4_096;
/// The size of the first page, when the size of the rows is still unknown.
const FIRST_PAGE_ROWS: u32 = 100;
/// The number of consecutive pages after which one slowdown is undone.
const RECOVERY_PAGES: u32 = 16;
/// The number of unreadable slices at which the rest of their partition is skipped too. If the source fails for another
/// reason than tombstones, all of the countless slices are unreadable.
const SKIPPED_SLICES_MAX: u32 = 32;
/// The approximate memory that a value needs in addition to its bytes, once decoded and converted.
pub const VALUE_OVERHEAD: usize = 64;

/// Divides the consecutive ranges of a ring so that none is wider than one `parts`th of the ring.
pub fn split_ring(ring: &[TokenRange], parts: usize) -> Vec<TokenRange> {
    let groups = ring.chunks(ring.len().div_ceil(RANGES_MAX).max(1));
    let merged =
        groups.filter_map(|group| TokenRange::new(group.first()?.start(), group.last()?.end()));
    let split = |range: TokenRange| {
        let count = ((range.fraction() * parts as f64).ceil() as i128).max(1);
        let (start, end) = (i128::from(range.start()), i128::from(range.end().value()));
        let bound = move |index: i128| (start + (end - start) * index / count) as i64;
        (0..count)
            .filter_map(move |index| TokenRange::new(bound(index), Token::new(bound(index + 1))))
    };
    merged.flat_map(split).collect()
}

/// The position of a scan within a token range.
///
/// Cassandra fails a read at its limit on tombstones, but counts only live rows toward a page. No page is therefore
/// small enough to pass a long run of deleted rows. The cursor passes it by reading a *window* of the range at a time,
/// which is halved after a failure and doubled once it has been read. If a single partition fails, it is read in slices.
/// A slice that fails and cannot be divided is skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeCursor {
    range: TokenRange,
    /// The exclusive start of the window.
    start: i64,
    /// The inclusive end of the window.
    end: i64,
    /// The last token that was read. With a paging state, its partition may have more rows.
    token: i64,
    paging_state: Option<Bytes>,
    /// The key of the last row that was read, if known.
    last_key: Vec<Bytes>,
    partition: PartitionRead,
    /// The token of the last partition of which something was skipped.
    skipped_token: Option<i64>,
    /// The number of skipped parts of that partition.
    skipped_parts: u32,
}

/// The way in which the partition at the end of the window is read. The other fields of the cursor stay as they are
/// meanwhile, so a resumed scan reads it again.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PartitionRead {
    Whole,
    Sliced {
        /// The unread slices, the next one last.
        pending: Vec<Slice>,
        paging_state: Option<Bytes>,
    },
    /// The slices had no rows, and only a read of the whole partition returns its static columns without a row.
    StaticRow,
}

impl RangeCursor {
    /// Returns a cursor at the start of a range.
    pub const fn new(range: TokenRange) -> Self {
        Self::resume(range, range.start(), None)
    }

    /// Returns a cursor at an earlier cursor's [`Self::token`] and [`Self::paging_state`].
    pub const fn resume(range: TokenRange, token: i64, paging_state: Option<Bytes>) -> Self {
        Self {
            range,
            start: if paging_state.is_some() {
                range.start()
            } else {
                token
            },
            end: range.end().value(),
            token,
            paging_state,
            last_key: Vec::new(),
            partition: PartitionRead::Whole,
            skipped_token: None,
            skipped_parts: 0,
        }
    }

    /// Returns the whole range.
    pub const fn range(&self) -> TokenRange {
        self.range
    }

    /// Returns the exclusive start and the inclusive end for the next request.
    pub const fn window(&self) -> [i64; 2] {
        [self.start, self.end]
    }

    /// Returns the last token that was read.
    pub const fn token(&self) -> i64 {
        self.token
    }

    /// Returns the paging state at which [`Self::resume`] continues.
    pub const fn paging_state(&self) -> Option<&Bytes> {
        self.paging_state.as_ref()
    }

    /// Returns the next request.
    pub fn request(&self, layout: &Layout) -> ScanRequest {
        let bounds =
            |window: [i64; 2]| window.map(|token| Bytes::copy_from_slice(&token.to_be_bytes()));
        if let PartitionRead::Sliced {
            pending,
            paging_state,
        } = &self.partition
            && let Some(slice) = pending.last()
        {
            let (query, values) = slice.query(layout);
            return ScanRequest {
                query: Some(query),
                values: bounds([self.end - 1, self.end])
                    .into_iter()
                    .chain(values)
                    .collect(),
                paging_state: paging_state.clone(),
            };
        }
        ScanRequest {
            query: None,
            values: bounds(self.window()).into(),
            paging_state: self.paging_state.clone(),
        }
    }

    /// Moves past the answer to [`Self::request`], and removes the rows that earlier answers had.
    pub fn accept(
        &mut self,
        layout: &Layout,
        rows: &mut Vec<Vec<Option<Bytes>>>,
        next: Option<Bytes>,
    ) {
        if self.partition != PartitionRead::Whole && !self.last_key.is_empty() {
            rows.retain(|row| {
                layout
                    .compare_keys(&layout.key_of(row), &self.last_key)
                    .is_gt()
            });
        }
        if let Some(row) = rows.last() {
            // A slice would keep the whole page in memory.
            self.last_key = layout
                .key_of(row)
                .iter()
                .map(|value| Bytes::copy_from_slice(value))
                .collect();
        }
        let PartitionRead::Sliced {
            pending,
            paging_state,
        } = &mut self.partition
        else {
            self.advance(rows.last().and_then(|row| layout.token(row)), next);
            return;
        };
        *paging_state = next;
        if paging_state.is_none() {
            pending.pop();
        }
        if pending.is_empty() {
            let has_statics = layout
                .columns
                .iter()
                .any(|column| column.kind == ColumnKind::Static);
            if has_statics && self.last_clustering(layout).is_empty() {
                self.partition = PartitionRead::StaticRow;
            } else {
                self.advance(None, None);
            }
        }
    }

    /// Returns the clustering key of the last row, if that belongs to the partition at the end of the window.
    fn last_clustering(&self, layout: &Layout) -> &[Bytes] {
        match layout.ring_position(&self.last_key) {
            Some((token, _)) if token == self.end => self
                .last_key
                .get(layout.partition_key_len..)
                .unwrap_or_default(),
            _ => &[],
        }
    }

    /// Returns whether a partition is being read in slices.
    pub const fn is_slicing(&self) -> bool {
        matches!(self.partition, PartitionRead::Sliced { .. })
    }

    /// Divides the partition or its current slice, after [`Self::narrow`] has failed. Returns whether that is possible.
    pub fn split_partition(&mut self, layout: &Layout) -> bool {
        let mut pending = match &self.partition {
            PartitionRead::Whole => vec![Slice::whole(layout, Vec::new())],
            PartitionRead::Sliced { pending, .. } => pending.clone(),
            PartitionRead::StaticRow => return false,
        };
        let Some(pieces) = pending
            .pop()
            .and_then(|slice| slice.split(layout, self.last_clustering(layout)))
        else {
            return false;
        };
        pending.extend(pieces.into_iter().rev());
        if pending.is_empty() {
            return false;
        }
        self.partition = PartitionRead::Sliced {
            pending,
            paging_state: None,
        };
        true
    }

    /// Returns whether a part of the partition at the end of the window has been skipped.
    pub fn has_skipped(&self) -> bool {
        self.skipped_token == Some(self.end)
    }

    /// Moves past the current slice or partition, after [`Self::split_partition`] has failed. Returns `false` and stays if
    /// the previous token was unreadable too: partitions are not that close, so the source fails regardless of the data.
    pub fn skip(&mut self, layout: &Layout) -> bool {
        if self.skipped_token == Some(self.end - 1) {
            return false;
        }
        if !self.has_skipped() {
            self.skipped_token = Some(self.end);
            self.skipped_parts = 0;
        }
        self.skipped_parts += 1;
        if self.is_slicing() && self.skipped_parts < SKIPPED_SLICES_MAX {
            self.accept(layout, &mut Vec::new(), None);
        } else {
            self.advance(None, None);
        }
        true
    }

    /// Returns whether the whole range has been read.
    pub const fn is_finished(&self) -> bool {
        self.paging_state.is_none() && self.token == self.range.end().value()
    }

    /// Moves past a page, whose last row has `last_token`.
    fn advance(&mut self, last_token: Option<i64>, paging_state: Option<Bytes>) {
        self.partition = PartitionRead::Whole;
        self.paging_state = paging_state;
        if self.paging_state.is_some() {
            self.token = last_token.unwrap_or(self.token);
            return;
        }
        let width = self.end.abs_diff(self.start).saturating_mul(2);
        self.token = self.end;
        self.start = self.end;
        self.end = self
            .end
            .saturating_add_unsigned(width)
            .min(self.range.end().value());
    }

    /// Halves the unread part of the window. Returns `false` if that is a single token.
    pub const fn narrow(&mut self) -> bool {
        // The window must keep the paging state's partition, or Cassandra would wrap around the ring.
        let middle = self
            .token
            .saturating_add_unsigned(self.end.abs_diff(self.token) / 2);
        let is_narrower = self.start < middle && middle < self.end;
        if is_narrower {
            self.end = middle;
        }
        is_narrower
    }
}

/// A request for the next page of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanRequest {
    /// The statement, unless it is [`Layout::range_query`].
    pub query: Option<String>,
    /// The values of its markers.
    pub values: Vec<Bytes>,
    /// The paging state.
    pub paging_state: Option<Bytes>,
}

/// The page size and concurrency of a scan.
///
/// A failure is reported together with the limits that its request used, so that concurrent failures reduce the limits
/// only once.
#[derive(Debug, Clone, Copy)]
pub struct ScanLimits {
    rows_max: u32,
    page_bytes: usize,
    /// The number of rows that is expected to fit in `page_bytes`.
    rows: u32,
    /// The number of times that the page size is halved because of timeouts.
    slowdown: u32,
    successes: u32,
}

impl ScanLimits {
    /// Returns limits that aim for pages of `page_bytes`, with at most `rows_max` rows.
    pub fn new(rows_max: u32, page_bytes: usize) -> Self {
        Self {
            rows_max,
            page_bytes,
            rows: rows_max.min(FIRST_PAGE_ROWS),
            slowdown: 0,
            successes: 0,
        }
    }

    /// Lowers the number of rows, so that the values of a table with very many columns fit into a page even if all are
    /// null.
    #[must_use]
    pub fn for_columns(mut self, layout: &Layout, page_bytes: usize) -> Self {
        // A column is selected with its write time and TTL.
        let row_bytes = VALUE_OVERHEAD * (1 + layout.key.len() + 3 * layout.columns.len());
        self.rows_max = self.rows_max.min((page_bytes / row_bytes).max(1) as u32);
        self.rows = self.rows.min(self.rows_max);
        self
    }

    /// Returns the size of the largest page.
    pub const fn rows_max(self) -> u32 {
        self.rows_max
    }

    /// Returns the size of the next page.
    pub fn page_rows(self) -> u32 {
        (self.rows >> self.slowdown).max(1)
    }

    /// Adapts to a page that was read.
    #[must_use]
    pub fn after_page(mut self, rows: usize, bytes: usize) -> Self {
        if let Some(row_bytes) = bytes.checked_div(rows) {
            let growth = if self.slowdown == 0 { 4 } else { 1 };
            let most = self.rows.saturating_mul(growth).min(self.rows_max);
            self.rows = (self.page_bytes / row_bytes.max(1))
                .min(most as usize)
                .max(1) as u32;
        }
        self.successes = (self.successes + 1) % RECOVERY_PAGES;
        if self.successes == 0 {
            self.slowdown = self.slowdown.saturating_sub(1);
        }
        self
    }

    /// Halves the page size after a timeout.
    #[must_use]
    pub fn after_timeout(mut self, used: Self) -> Self {
        // Beyond this, a page already has one row.
        let most = used.rows.max(256).ilog2();
        self.slowdown = self.slowdown.max((used.slowdown + 1).min(most));
        self.rows = self.rows.min(used.rows);
        self.successes = 0;
        self
    }

    /// Reduces the page size after a response that was too large to accept.
    #[must_use]
    pub fn after_overflow(mut self, used: Self) -> Self {
        self.rows = self.rows.min(used.rows / 8).max(1);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::table;
    use quorate_value::{CqlType, Scalar};

    /// Scans the ring while every read of token 5 fails, unless `is_readable` accepts it. Returns the number of skips.
    fn skips(layout: &Layout, is_readable: impl Fn(&RangeCursor) -> bool) -> u32 {
        let mut cursor = RangeCursor::new(TokenRange::FULL);
        let mut count = 0;
        while !cursor.is_finished() {
            let [start, end] = cursor.window();
            if start >= 5 || end < 5 || is_readable(&cursor) {
                cursor.accept(layout, &mut Vec::new(), None);
            } else if !cursor.narrow() && !cursor.split_partition(layout) {
                assert_eq!(end, 5);
                assert_eq!(cursor.has_skipped(), count > 0);
                assert!(cursor.skip(layout));
                count += 1;
            }
        }
        count
    }

    #[test]
    fn only_the_unreadable_parts_of_a_partition_are_skipped() {
        assert_eq!(skips(&table(&["int"]), |_| false), SKIPPED_SLICES_MAX);
        assert_eq!(skips(&table(&["int"]), RangeCursor::is_slicing), 0);
        assert_eq!(skips(&table(&["int static"]), RangeCursor::is_slicing), 1);
        let mut by_vector = table(&[]);
        by_vector.key[1].cql_type = CqlType::Vector(CqlType::from(Scalar::Float).into(), 2);
        assert_eq!(skips(&by_vector, |_| false), 1);
    }

    #[test]
    fn a_source_that_fails_every_read_is_not_skipped_token_by_token() {
        let layout = table(&[]);
        let mut cursor = RangeCursor::new(TokenRange::FULL);
        for expected in [true, false] {
            while cursor.narrow() {}
            assert_eq!(cursor.skip(&layout), expected);
        }
    }

    #[test]
    fn a_table_with_many_columns_has_short_pages() {
        let limits = ScanLimits::new(5_000, 2 << 20).for_columns(&table(&["int"; 1_000]), 2 << 20);
        assert_eq!((limits.page_rows(), limits.rows_max()), (10, 10));
    }

    #[test]
    fn split_and_merged_ranges_cover_the_ring_exactly_once() {
        let lopsided = [
            TokenRange::only(Token::MIN),
            TokenRange::new(Token::MIN.value(), Token::MAX).unwrap(),
        ];
        for ring in [
            vec![TokenRange::FULL],
            lopsided.to_vec(),
            split_ring(&[TokenRange::FULL], 10_001),
        ] {
            let ranges = split_ring(&ring, 7);
            assert!((7..=RANGES_MAX).contains(&ranges.len()));
            let end = ranges.iter().try_fold(i64::MIN, |at, range| {
                (range.start() == at).then_some(range.end().value())
            });
            assert_eq!(end, Some(i64::MAX));
        }
    }

    #[test]
    fn cursor_narrows_to_an_unreadable_token_and_widens_after_it() {
        for bad in [i64::MIN + 1, -1, 0, 12_345, i64::MAX] {
            let mut cursor = RangeCursor::new(TokenRange::FULL);
            let mut stuck = Vec::new();
            for _ in 0..400 {
                let [start, end] = cursor.window();
                if start < bad && bad <= end {
                    if cursor.narrow() {
                        continue;
                    }
                    stuck.push([start, end]);
                }
                cursor.advance(None, None);
                assert_eq!(
                    RangeCursor::resume(TokenRange::FULL, cursor.token(), None).window()[0],
                    end
                );
            }
            assert!(cursor.is_finished());
            assert_eq!(stuck, [[bad - 1, bad]]);
        }
    }

    #[test]
    fn page_size_follows_the_size_of_the_rows() {
        let first = ScanLimits::new(5_000, 1_000_000);
        let steady = |row_bytes| {
            (0..5)
                .fold(first, |limits, _| limits.after_page(1, row_bytes))
                .page_rows()
        };
        assert_eq!([10, 1_000, 9_000_000].map(steady), [5_000, 1_000, 1]);
        assert_eq!(first.after_page(0, 50).page_rows(), 100);
        assert_eq!(first.after_overflow(first).page_rows(), 12);
    }

    #[test]
    fn concurrent_timeouts_halve_the_limits_once_and_successes_restore_them() {
        let sizes = |limits: ScanLimits| (limits.page_rows(), 1_u32 << limits.slowdown);
        let first = ScanLimits::new(100, 1_000_000);
        assert_eq!(
            sizes(first.after_timeout(first).after_timeout(first)),
            (50, 2)
        );
        let slowest = (0..100).fold(first, |limits, _| limits.after_timeout(limits));
        assert_eq!(sizes(slowest), (1, 256));
        assert_eq!(
            sizes((0..200).fold(slowest, |limits, _| limits.after_page(1, 10))),
            (100, 1)
        );
    }
}
