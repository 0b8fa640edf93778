//! Replica-side filtering: evaluates predicates during a scan, and computes the digest of the candidate rows.

use crate::fragment::codec;
use crate::fragment::reader::put_sized;
use crate::index::vector_hash;
use crate::read::digest::murmur3;
use crate::read::{Chosen, NearestRows, ReadOutput, ReplicaFilter, Test, put_content};
use crate::{CorruptFragment, FragmentView, PartitionData, Position, RowDigest};
use quorate_types::{NowInSeconds, Token};

/// The maximum size of the keys in a reply to a nearest-neighbour search.
const NEAREST_BYTES_MAX: usize = 4 << 20;
/// The work of comparisons after which a reply ends, so that the coordinator can check its deadline. One unit is the
/// cost of comparing one byte of a long decimal.
const WORK_MAX: usize = 2 << 20;

/// The filtering state of a read in progress.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct FilterState<'c> {
    pub(super) choice: &'c ReplicaFilter,
    now: NowInSeconds,
    /// The number of predicates on key columns.
    key_tests: usize,
    /// Whether a predicate reads decimals.
    compares_decimals: bool,
    /// The work of going through the operands for one row. It matters for long IN lists.
    operand_work: usize,
    /// The work so far; see [`WORK_MAX`].
    work: usize,
    digest: u128,
    count: u64,
    /// The number of live rows that were candidates.
    pub(super) candidates: u32,
    /// The number of rows and partitions that were not candidates.
    skipped: u32,
    /// Whether an index supplies the rows. If so, stale entries must not influence where the reply stops.
    pub(super) is_by_index: bool,
    /// Whether the reply must end, regardless of the number of rows read.
    pub(super) is_done: bool,
    /// A bit mask of the predicates that the partition key and static row satisfy.
    partition_matches: u64,
    /// Whether the digest already includes the current partition's key and static row.
    is_partition_digested: bool,
    last: Option<(Token, Vec<u8>)>,
    content: Vec<u8>,
    pub(super) nearest: Option<NearestRows>,
    /// The hash of the vector in the row that was evaluated last.
    pub(super) vector_hash: Option<[u8; 8]>,
}

/// A live row, or the static row of a partition without rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) key: &'a [u8],
    pub(super) statics: &'a [u8],
    pub(super) suffix: &'a [u8],
    pub(super) fragment: &'a [u8],
}

/// Returns the work of comparing a short value with all operands of a predicate.
fn operand_work(test: &Test) -> usize {
    let bytes: usize = test
        .comparison
        .operands()
        .map(|operand| 16 + operand.len())
        .sum();
    bytes / if test.reads_decimals() { 16 } else { 128 }
}

impl<'c> FilterState<'c> {
    pub(super) fn new(choice: &'c ReplicaFilter, now: NowInSeconds) -> Box<Self> {
        Box::new(Self {
            choice,
            now,
            key_tests: choice
                .tests
                .iter()
                .filter(|test| test.source.column().is_none())
                .count(),
            compares_decimals: choice.tests.iter().any(Test::reads_decimals),
            operand_work: choice.tests.iter().map(operand_work).sum(),
            work: 0,
            digest: 0,
            count: 0,
            candidates: 0,
            skipped: 0,
            is_by_index: false,
            is_done: false,
            partition_matches: 0,
            is_partition_digested: false,
            last: None,
            content: Vec::new(),
            nearest: choice.nearest().map(NearestRows::new),
            vector_hash: None,
        })
    }

    pub(super) const fn rows_read(&self) -> u32 {
        let skipped = if self.is_by_index { 0 } else { self.skipped };
        self.candidates.saturating_add(skipped)
    }

    /// Like [`Self::rows_read`], but includes the rows of stale index entries.
    pub(super) const fn rows_examined(&self) -> u32 {
        self.candidates.saturating_add(self.skipped)
    }

    pub(super) const fn has_read_enough(&self) -> bool {
        self.is_done || self.rows_read() >= self.choice.rows_read_max
    }

    /// Returns whether a search in a vector index, which cannot be resumed, must give way to a scan.
    pub(super) const fn is_search_too_slow(&self) -> bool {
        self.work > 16 * WORK_MAX
    }

    /// Returns the bytes of long decimals that evaluating a row compares.
    #[inline]
    fn slow_bytes_of(&self, fragment: &[u8]) -> usize {
        if !self.compares_decimals || fragment.len() <= Test::LONG_NUMBER_BYTES {
            return 0;
        }
        let mut bytes = 0;
        for cell in FragmentView::parse(fragment)
            .into_iter()
            .flat_map(|view| view.cells())
        {
            let length = cell.state.live_value(self.now).map_or(0, <[u8]>::len);
            for test in &self.choice.tests {
                if length > Test::LONG_NUMBER_BYTES
                    && test.reads_decimals()
                    && test.source.column() == Some(cell.column)
                {
                    bytes += length
                        * test
                            .comparison
                            .operands()
                            .take(Test::LONG_COMPARISONS_MAX)
                            .count();
                }
            }
        }
        bytes
    }

    /// Counts the work for a row and its clustering key, or for a static row and its partition key.
    #[inline]
    fn count_work(&mut self, key: &[u8], fragment: &[u8]) {
        self.work += self.operand_work;
        if self.compares_decimals {
            self.work += self.slow_bytes_of(fragment);
            if key.len() > Test::LONG_NUMBER_BYTES {
                self.work += key.len() * self.key_tests * Test::LONG_COMPARISONS_MAX;
            }
        }
        self.is_done |= self.work > WORK_MAX;
    }

    /// Enters a partition. `statics` is its live static row, or empty. Returns whether its rows must be read.
    pub(super) fn enter(&mut self, key: &[u8], statics: &[u8]) -> Result<bool, CorruptFragment> {
        let choice = self.choice;
        self.count_work(key, statics);
        self.partition_matches = choice.match_mask(statics, self.now, true)?;
        if self.key_tests > 0 {
            self.partition_matches |= choice.key_match_mask(key, None);
        }
        match self.partition_matches_lead() {
            None => return Ok(true),
            Some(false) => self.skipped = self.skipped.saturating_add(1),
            Some(true) if choice.wanted == ReadOutput::Keys => {
                self.candidates = self.candidates.saturating_add(1);
            }
            Some(true) => {
                // Another replica may have the rows but lack the static value that makes them candidates.
                if choice.is_compared && !statics.is_empty() {
                    self.add_to_digest(key, statics, None);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the partition satisfies the lead predicate, or `None` if there is no partition-level lead.
    pub(super) fn partition_matches_lead(&self) -> Option<bool> {
        let is_of_partition = self.choice.lead()?.source.is_of_partition();
        is_of_partition.then_some(self.partition_matches & 1 != 0)
    }

    /// Returns whether a stored row is live and can be evaluated as if it had no cells: either it is only counted, or
    /// it does not match. Its partition must have no tombstones and no static row.
    pub(super) fn can_ignore_cells(&self, fragment: &[u8]) -> bool {
        let choice = self.choice;
        if choice.is_compared || self.key_tests > 0 || self.slow_bytes_of(fragment) > 0 {
            return false;
        }
        let are_unused = if choice.tests.is_empty() {
            choice.wanted == ReadOutput::Count
        } else {
            let matches = choice.match_mask(fragment, self.now, false);
            matches.is_ok_and(|mask| mask != choice.all())
        };
        are_unused
            && codec::open(fragment)
                .is_ok_and(|(head, _)| head.deletion.is_none() && head.is_live(self.now))
    }

    /// Evaluates a live row, and returns whether it belongs in the reply. A nearest-neighbour search collects its rows
    /// separately and returns `false`.
    pub(super) fn selects(&mut self, row: Candidate<'_>) -> Result<bool, CorruptFragment> {
        let choice = self.choice;
        self.count_work(row.suffix, row.fragment);
        let mut match_mask =
            self.partition_matches | choice.match_mask(row.fragment, self.now, false)?;
        if self.key_tests > 0 {
            match_mask |= choice.key_match_mask(row.key, Some(row.suffix));
        }
        if choice.is_candidate(match_mask) {
            self.candidates = self.candidates.saturating_add(1);
            if choice.is_compared {
                self.add_to_digest(row.key, row.statics, Some((row.suffix, row.fragment)));
            }
        } else {
            self.skipped = self.skipped.saturating_add(1);
        }
        let is_selected = match_mask == choice.all();
        self.count += u64::from(is_selected);
        let (Some(nearest), Some(rows)) = (choice.nearest(), &mut self.nearest) else {
            return Ok(is_selected);
        };
        let vector = nearest.vector_in(row.fragment, self.now)?;
        self.vector_hash = vector.filter(|_| self.is_by_index).map(vector_hash);
        if let Some(vector) = vector.filter(|_| is_selected) {
            rows.offer(rows.probe.score(vector), (row.key, row.suffix), Vec::new);
            rows.keep_within(NEAREST_BYTES_MAX);
        }
        Ok(false)
    }

    fn add_to_digest(&mut self, key: &[u8], statics: &[u8], row: Option<(&[u8], &[u8])>) {
        self.content.clear();
        self.content.extend_from_slice(&self.digest.to_be_bytes());
        if !self.is_partition_digested {
            self.is_partition_digested = true;
            put_sized(key, &mut self.content);
            put_content(statics, self.now, &mut self.content);
        }
        if let Some((suffix, fragment)) = row {
            put_sized(suffix, &mut self.content);
            put_content(fragment, self.now, &mut self.content);
        }
        self.digest = murmur3(&self.content);
    }

    /// Resets the per-partition state, and records the partition as the last one read.
    pub(super) fn leave(&mut self, token: Token, key: &[u8]) {
        self.partition_matches = 0;
        self.is_partition_digested = false;
        let last = self.last.get_or_insert((token, Vec::new()));
        last.0 = token;
        key.clone_into(&mut last.1);
    }

    /// Returns the filter's summary. For a nearest-neighbour search, also appends the keys found to `partitions`.
    pub(super) fn finish(self, partitions: &mut Vec<PartitionData>) -> Chosen {
        let after = |(token, key): (_, Vec<u8>)| Position::after_partition(token, key.into(), 0);
        let is_count = self.choice.wanted == ReadOutput::Count;
        let rows_read = self.rows_read();
        let is_cut = self.nearest.as_ref().is_some_and(|rows| rows.is_cut);
        partitions.extend(self.nearest.into_iter().flat_map(NearestRows::into_keys));
        Chosen {
            count: if is_count { self.count } else { is_cut.into() },
            candidates: RowDigest(self.digest),
            rows_read,
            read_to: self.last.map(after),
            is_whole: true,
            is_keys: self.choice.wanted == ReadOutput::Keys,
        }
    }
}
