//! Divides a table into spans of similar size, and estimates the garbage in each.

use quorate_engine::{FileGarbage, extend_span};
use quorate_types::{NowInSeconds, Token, TokenRange};

/// The number of typical files in a span. A compaction also rewrites the files at its edges.
const SPAN_FILES: u64 = 8;
/// Compacting less would save little, because every compaction of new entries rewrites the storage engine's first
/// level, which has at least this size.
const SPAN_BYTES_MIN: u64 = 256 << 20;
pub(super) const SPAN_BYTES_MAX: u64 = 2 << 30;

/// A range that this node may sweep, with its purge cutoffs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SweepRange {
    /// The tokens of the range.
    pub tokens: TokenRange,
    /// Tombstones created before this second may be purged.
    pub purge_before_secs: u32,
    /// The same for decided Paxos state.
    pub paxos_before_secs: u32,
}

/// The unit in which a table is swept and rewritten. It never ends inside a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) tokens: TokenRange,
    /// The uncompressed size of the span's entries.
    pub(super) bytes: f64,
    pub(super) garbage_bytes: f64,
    /// The part of the span that has the garbage and the files without statistics.
    pub(super) garbage_tokens: Option<TokenRange>,
    pub(super) lacks_statistics: bool,
}

/// The distribution of a table's garbage over the ring.
#[derive(Debug)]
pub struct GarbageMap {
    /// Sorted and disjoint.
    ranges: Vec<SweepRange>,
    /// Sorted. Together they cover the ring.
    pub(super) spans: Vec<Span>,
}

impl GarbageMap {
    /// Evaluates the files of a table at `now`. Garbage outside `ranges` is ignored.
    pub fn new(files: &[FileGarbage], ranges: &[SweepRange], now: NowInSeconds) -> Self {
        let mut map = Self {
            ranges: ranges.to_vec(),
            spans: empty_spans(files),
        };
        map.ranges.sort_by_key(|range| range.tokens);
        for file in files {
            map.add(file, now);
        }
        map
    }

    /// Returns the parts of `tokens` that may be swept.
    pub fn ranges_in(&self, tokens: TokenRange) -> Vec<SweepRange> {
        clipped(&self.ranges, tokens).collect()
    }

    fn add(&mut self, file: &FileGarbage, now: NowInSeconds) {
        let Some(summary) = &file.summary else {
            self.distribute(file.tokens, |span, tokens, share| {
                span.bytes += file.bytes_on_disk as f64 * share;
                span.lacks_statistics = true;
                extend_span(&mut span.garbage_tokens, tokens);
            });
            return;
        };
        self.distribute(file.tokens, |span, _, share| {
            span.bytes += summary.bytes as f64 * share;
        });
        let mut garbage_tokens = file.shadowed.map(|shadowed| shadowed.tokens);
        let mut garbage_bytes = file.shadowed.map_or(0, |shadowed| shadowed.bytes);
        if let Some(tokens) = summary.garbage_tokens {
            // The file's tombstones may all lie in the range that was repaired least recently.
            let lowest = |cutoff: fn(SweepRange) -> u32| {
                clipped(&self.ranges, tokens).map(cutoff).min().unwrap_or(0)
            };
            let purgeable = summary.purgeable_bytes(
                now,
                lowest(|range| range.purge_before_secs),
                lowest(|range| range.paxos_before_secs),
            );
            if purgeable > 0 {
                extend_span(&mut garbage_tokens, tokens);
                // The same entries may be both expired and shadowed.
                garbage_bytes = garbage_bytes.max(purgeable);
            }
        }
        if let Some(tokens) = garbage_tokens {
            self.distribute(tokens, |span, tokens, share| {
                span.garbage_bytes += garbage_bytes as f64 * share;
                extend_span(&mut span.garbage_tokens, tokens);
            });
        }
    }

    /// Calls `add` for each span that has local tokens among `tokens`, with its part and its share of them.
    fn distribute(&mut self, tokens: TokenRange, add: impl Fn(&mut Span, TokenRange, f64)) {
        let ranges = &self.ranges;
        let local = |tokens| {
            clipped(ranges, tokens)
                .map(|range| range.tokens.fraction())
                .sum::<f64>()
        };
        let total = local(tokens);
        let first = self
            .spans
            .partition_point(|span| span.tokens.end().value() <= tokens.start());
        for span in self.spans.iter_mut().skip(first) {
            let Some(part) = span.tokens.intersection(tokens) else {
                break;
            };
            let fraction = local(part);
            if fraction > 0.0 {
                add(span, part, fraction / total);
            }
        }
    }
}

fn clipped(ranges: &[SweepRange], tokens: TokenRange) -> impl Iterator<Item = SweepRange> {
    let first = ranges.partition_point(|range| range.tokens.end().value() <= tokens.start());
    ranges.iter().skip(first).map_while(move |range| {
        Some(SweepRange {
            tokens: range.tokens.intersection(tokens)?,
            ..*range
        })
    })
}

/// Cuts the ring at the ends of files.
fn empty_spans(files: &[FileGarbage]) -> Vec<Span> {
    let mut sizes: Vec<_> = files
        .iter()
        .map(|file| (file.tokens.end(), file.bytes_on_disk))
        .collect();
    sizes.sort_unstable_by_key(|(_, bytes)| *bytes);
    let median_bytes = sizes.get(sizes.len() / 2).map_or(0, |(_, bytes)| *bytes);
    let span_bytes = (SPAN_FILES * median_bytes).clamp(SPAN_BYTES_MIN, SPAN_BYTES_MAX);
    sizes.sort_unstable();
    let mut ends = Vec::new();
    let mut bytes = 0;
    for (end, file_bytes) in sizes {
        bytes += file_bytes;
        if bytes >= span_bytes {
            ends.push(end);
            bytes = 0;
        }
    }
    // The last complete span takes the remainder.
    ends.pop();
    ends.push(Token::MAX);
    let mut start = i64::MIN;
    ends.into_iter()
        .filter_map(|end| TokenRange::new(std::mem::replace(&mut start, end.value()), end))
        .map(|tokens| Span {
            tokens,
            bytes: 0.0,
            garbage_bytes: 0.0,
            garbage_tokens: None,
            lacks_statistics: false,
        })
        .collect()
}
