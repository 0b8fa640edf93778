//! A read that picks out rows: what it has picked, and the digest of those it could have.

use crate::CorruptFragment;
use crate::PartitionData;
use crate::Position;
use crate::RowDigest;
use crate::fragment::bytes_in::put_sized;
use crate::index::vector_hash;
use crate::read::Choice;
use crate::read::Chosen;
use crate::read::NearestRows;
use crate::read::Source;
use crate::read::Wanted;
use crate::read::digest::murmur3;
use crate::read::put_content;
use bytes::Bytes;
use quorate_types::NowInSeconds;
use quorate_types::Token;

/// Of the keys of the nearest rows in one reply.
const NEAREST_BYTES_MAX: usize = 4 << 20;

/// What is known of a read under way beside its rows.
#[derive(Debug)]
pub(super) struct Choosing<'c> {
    pub(super) choice: &'c Choice,
    now: NowInSeconds,
    digest: u128,
    count: u64,
    /// Live rows that were candidates,
    pub(super) candidates: u32,
    /// and the rows and partitions that were not.
    passed_over: u32,
    /// Whether an index names the rows: then what it names in vain must not decide where a reply stops.
    pub(super) is_by_index: bool,
    /// Whether the reply ends, however little it has read.
    pub(super) is_done: bool,
    /// The tests that the partition's key and static row fulfil.
    held_by_partition: u64,
    /// Whether the digest has heard of the partition.
    is_partition_told: bool,
    last: Option<(Token, Bytes)>,
    content: Vec<u8>,
    pub(super) nearest: Option<NearestRows>,
    /// Of the row that was looked at last.
    pub(super) vector_hash: Option<[u8; 8]>,
}

/// A live row, or a static one that stands alone.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) key: &'a [u8],
    pub(super) statics: &'a [u8],
    pub(super) suffix: &'a [u8],
    pub(super) fragment: &'a [u8],
}

impl<'c> Choosing<'c> {
    pub(super) fn new(choice: &'c Choice, now: NowInSeconds) -> Box<Self> {
        Box::new(Self {
            choice,
            now,
            digest: 0,
            count: 0,
            candidates: 0,
            passed_over: 0,
            is_by_index: false,
            is_done: false,
            held_by_partition: 0,
            is_partition_told: false,
            last: None,
            content: Vec::new(),
            nearest: choice.nearest().map(NearestRows::new),
            vector_hash: None,
        })
    }

    const fn rows_read(&self) -> u32 {
        let passed_over = if self.is_by_index {
            0
        } else {
            self.passed_over
        };
        self.candidates.saturating_add(passed_over)
    }

    pub(super) const fn has_read_enough(&self) -> bool {
        self.is_done || self.rows_read() >= self.choice.rows_read_max
    }

    /// Goes into a partition with this live static row, or an empty one. Gives back whether its rows are to be read.
    pub(super) fn enter(&mut self, key: &[u8], statics: &[u8]) -> Result<bool, CorruptFragment> {
        let choice = self.choice;
        self.held_by_partition =
            choice.held(statics, self.now, Source::Static)? | choice.held_by_keys(key, None);
        match self.lead_holds_of_partition() {
            None => return Ok(true),
            Some(false) => self.passed_over = self.passed_over.saturating_add(1),
            Some(true) if choice.wanted == Wanted::Keys => {
                self.candidates = self.candidates.saturating_add(1);
            }
            Some(true) => {
                // Another replica may have its rows, and not what makes them candidates.
                if choice.is_compared && !statics.is_empty() {
                    self.tell(key, statics, None);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `None`: there is no lead, or it is one of rows.
    pub(super) fn lead_holds_of_partition(&self) -> Option<bool> {
        let is_of_partition = self.choice.lead()?.source.is_of_partition();
        is_of_partition.then_some(self.held_by_partition & 1 != 0)
    }

    /// Whether a live row is picked.
    pub(super) fn picks(&mut self, row: Candidate<'_>) -> Result<bool, CorruptFragment> {
        let choice = self.choice;
        let held = self.held_by_partition
            | choice.held(row.fragment, self.now, Source::Row)?
            | choice.held_by_keys(row.key, Some(row.suffix));
        if choice.is_candidate(held) {
            self.candidates = self.candidates.saturating_add(1);
            if choice.is_compared {
                self.tell(row.key, row.statics, Some((row.suffix, row.fragment)));
            }
        } else {
            self.passed_over = self.passed_over.saturating_add(1);
        }
        let is_picked = held == choice.all();
        self.count += u64::from(is_picked);
        let (Some(nearest), Some(rows)) = (choice.nearest(), &mut self.nearest) else {
            return Ok(is_picked);
        };
        let vector = nearest.vector_in(row.fragment, self.now)?;
        self.vector_hash = vector.filter(|_| self.is_by_index).map(vector_hash);
        if let Some(vector) = vector.filter(|_| is_picked) {
            rows.offer(
                rows.probe.closeness(vector),
                (row.key, row.suffix),
                Vec::new,
            );
            rows.keep_within(NEAREST_BYTES_MAX);
        }
        Ok(false)
    }

    fn tell(&mut self, key: &[u8], statics: &[u8], row: Option<(&[u8], &[u8])>) {
        self.content.clear();
        self.content.extend_from_slice(&self.digest.to_be_bytes());
        if !self.is_partition_told {
            self.is_partition_told = true;
            put_sized(key, &mut self.content);
            put_content(statics, self.now, &mut self.content);
        }
        if let Some((suffix, fragment)) = row {
            put_sized(suffix, &mut self.content);
            put_content(fragment, self.now, &mut self.content);
        }
        self.digest = murmur3(&self.content);
    }

    /// The partition was left.
    pub(super) fn leave(&mut self, token: Token, key: &Bytes) {
        self.held_by_partition = 0;
        self.is_partition_told = false;
        self.last = Some((token, key.clone()));
    }

    /// Puts the nearest rows among the partitions, if those were wanted.
    pub(super) fn finish(self, partitions: &mut Vec<PartitionData>) -> Chosen {
        let after = |(token, key)| Position::after_partition(token, key, 0);
        let is_count = self.choice.wanted == Wanted::Count;
        let rows_read = self.rows_read();
        let is_cut = self.nearest.as_ref().is_some_and(|rows| rows.is_cut);
        partitions.extend(self.nearest.into_iter().flat_map(NearestRows::into_keys));
        Chosen {
            count: if is_count { self.count } else { is_cut.into() },
            candidates: RowDigest(self.digest),
            rows_read,
            read_to: self.last.map(after),
            is_whole: true,
            is_keys: self.choice.wanted == Wanted::Keys,
        }
    }
}
