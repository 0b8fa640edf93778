//! Garbage statistics: how many bytes of a file tombstone GC could remove, and from when on.
//!
//! The statistics only decide where to sweep. A sweep evaluates the entries themselves, so a wrong figure costs work or
//! space, but never data. `docs/formats/garbage-summary.md` describes the stored form.

mod builder;
mod codec;
mod histogram;
mod samples;
#[cfg(test)]
mod tests;

pub use builder::SummaryBuilder;
pub use samples::Samples;

use histogram::Histogram;
use quorate_data::key::token_bounds;
use quorate_data::memory::MemoryTable;
use quorate_data::partition::{PairCursor, Pairs};
use quorate_types::{NowInSeconds, TokenRange};
use std::sync::Arc;

/// The statistics that a file's own entries yield. Sizes are uncompressed, and exclude index entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GarbageSummary {
    /// The size of all entries.
    pub bytes: u64,
    /// The span of all entries.
    pub tokens: Option<TokenRange>,
    /// The span of the entries that have a tombstone or a TTL, or are Paxos state.
    pub garbage_tokens: Option<TokenRange>,
    /// The entries that may shadow others.
    pub deletions: Deletions,
    /// Values that are removed as soon as they expire.
    values: Histogram,
    /// Tombstones, including those that expired cells leave.
    tombstones: Histogram,
    paxos_states: Histogram,
}

impl GarbageSummary {
    /// Returns a lower bound on the bytes that have expired or may be purged.
    pub fn purgeable_bytes(
        &self,
        now: NowInSeconds,
        purge_before_secs: u32,
        paxos_before_secs: u32,
    ) -> u64 {
        self.values.bytes_due(now, purge_before_secs)
            + self.tombstones.bytes_due(now, purge_before_secs)
            + self.paxos_states.bytes_due(now, paxos_before_secs)
    }
}

/// The deletions in some files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Deletions {
    /// The number of partition and range tombstones.
    pub covering: u64,
    /// The number of entries that delete one row or a part of it.
    pub rows: u64,
    /// The span of both kinds.
    pub tokens: Option<TokenRange>,
}

impl Deletions {
    /// Adds the deletions of another file.
    pub fn include(&mut self, other: Self) {
        self.covering += other.covering;
        self.rows += other.rows;
        if let Some(tokens) = other.tokens {
            extend_span(&mut self.tokens, tokens);
        }
    }
}

/// An estimate of the data in a file that deletions in any file have made obsolete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shadowed {
    /// The uncompressed size.
    pub bytes: u64,
    /// A span that contains the data.
    pub tokens: TokenRange,
}

/// The garbage in one file, or in a table's memtables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileGarbage {
    /// The span of the file's rows.
    pub tokens: TokenRange,
    /// The size of the file.
    pub bytes_on_disk: u64,
    /// `None` if the file was written without statistics.
    pub summary: Option<Arc<GarbageSummary>>,
    /// `None` if no shadowed data was found.
    pub shadowed: Option<Shadowed>,
}

impl FileGarbage {
    /// Describes a range of an in-memory table as one file. Returns `None` if the range is empty.
    pub fn of_memory(table: &MemoryTable, range: TokenRange) -> Option<Self> {
        let (lower, upper) = token_bounds(range);
        let mut cursor = table.cursor(&lower, upper.as_deref());
        let mut builder = SummaryBuilder::default();
        cursor.seek(&lower);
        while let Ok(Some((key, fragment))) = cursor.item() {
            builder.add(key, Some(fragment));
            cursor.next();
        }
        let (summary, samples) = builder.finish();
        let Ok(shadowed) = samples.probe(table, &summary, summary.deletions, summary.bytes);
        Some(Self {
            tokens: summary.tokens?,
            bytes_on_disk: summary.bytes,
            summary: Some(Arc::new(summary)),
            shadowed,
        })
    }
}

/// Widens a span so that it contains `tokens`.
pub fn extend_span(span: &mut Option<TokenRange>, tokens: TokenRange) {
    let before = span.unwrap_or(tokens);
    *span = TokenRange::new(
        before.start().min(tokens.start()),
        before.end().max(tokens.end()),
    );
}
