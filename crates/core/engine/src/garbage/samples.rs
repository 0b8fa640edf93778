//! Estimates the data that deletions shadow.
//!
//! A tombstone of a few bytes can cover gigabytes in other files, so a count of tombstones says little. Instead, each
//! file names some of its keys, at equal distances in bytes. A *probe* looks up how much of those entries is left.

use super::{Deletions, GarbageSummary, Shadowed};
use quorate_data::key::{is_hidden, split_key, split_range_tombstone};
use quorate_data::partition::{PairCursor, Pairs};
use quorate_data::reconcile::{SweepVerdict, sweep};
use quorate_data::{EntryKind, FragmentView, Tombstone};
use quorate_types::NowInSeconds;

/// The number of samples at which every second one is dropped.
const SAMPLES_MAX: usize = 64;
/// The size of the keys at which that happens too, because the samples of every file are kept in memory.
const KEYS_BYTES_MAX: usize = 16 << 10;
/// The size of the longest key that is sampled.
const KEY_BYTES_MAX: usize = 2 << 10;
/// The number of range tombstones that a probe examines for one row, starting with the nearest.
const RANGES_MAX: usize = 256;
/// Row deletions are ignored while they can shadow at most one part in this many of the table.
const NEGLIGIBLE_PARTS: u64 = 50;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Sample {
    /// Empty if the key is too long.
    pub(super) key: Vec<u8>,
    /// The size of the entry, with its key.
    pub(super) bytes: u64,
}

/// Some entries of a file, each of which stands for an equal share of its bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Samples(pub(super) Vec<Sample>);

/// Samples a file of unknown length.
#[derive(Debug, Clone, Default)]
pub(super) struct Sampler {
    samples: Vec<Sample>,
    bytes: u64,
    halvings: u32,
}

impl Sampler {
    pub(super) fn add(&mut self, key: &[u8], bytes: u64) {
        // A prime keeps the distance from being a multiple of a period in the rows.
        const FIRST_DISTANCE: u64 = 61;
        self.bytes += bytes;
        while self.bytes >= (self.samples.len() as u64 + 1) * (FIRST_DISTANCE << self.halvings) {
            let key = if key.len() <= KEY_BYTES_MAX {
                key.to_vec()
            } else {
                Vec::new()
            };
            self.samples.push(Sample { key, bytes });
            let keys_bytes: usize = self.samples.iter().map(|sample| sample.key.len()).sum();
            if self.samples.len() >= SAMPLES_MAX || keys_bytes > KEYS_BYTES_MAX {
                self.samples = std::mem::take(&mut self.samples)
                    .into_iter()
                    .skip(1)
                    .step_by(2)
                    .collect();
                self.halvings += 1;
            }
        }
    }

    pub(super) fn finish(self) -> Samples {
        Samples(self.samples)
    }
}

impl Samples {
    /// Estimates the shadowed data of the file that `summary` describes. `deletions` and `table_bytes` are the sums
    /// over all files of `table`.
    pub fn probe<P: Pairs>(
        &self,
        table: &P,
        summary: &GarbageSummary,
        deletions: Deletions,
        table_bytes: u64,
    ) -> Result<Option<Shadowed>, P::Error> {
        let Some(tokens) = summary
            .tokens
            .and_then(|tokens| tokens.intersection(deletions.tokens?))
        else {
            return Ok(None);
        };
        let mut shadowed_samples = 0.0;
        for sample in &self.0 {
            let suffix = match split_key(&sample.key) {
                Ok((token, _, suffix)) if tokens.contains(token) => suffix,
                _ => continue,
            };
            let covering = if deletions.covering > 0 {
                covering_tombstone(table, &sample.key, suffix)?
            } else {
                None
            };
            if covering.is_some()
                || deletions.rows.saturating_mul(sample.bytes) > table_bytes / NEGLIGIBLE_PARTS
            {
                let remaining = remaining_bytes(table, &sample.key, covering)?;
                shadowed_samples +=
                    sample.bytes.saturating_sub(remaining as u64) as f64 / sample.bytes as f64;
            }
        }
        let bytes = (summary.bytes as f64 * shadowed_samples / self.0.len().max(1) as f64) as u64;
        Ok((bytes > 0).then_some(Shadowed { bytes, tokens }))
    }
}

/// Returns the size of an entry without its shadowed data.
fn remaining_bytes<P: Pairs>(
    table: &P,
    key: &[u8],
    covering: Option<Tombstone>,
) -> Result<usize, P::Error> {
    let Some(fragment) = table.get(key)? else {
        return Ok(0);
    };
    // At time zero nothing has expired and no tombstone is purgeable.
    Ok(match sweep(&fragment, covering, NowInSeconds(0), 0) {
        Ok(SweepVerdict::Drop) => 0,
        Ok(SweepVerdict::Rewrite(rest)) => key.len() + rest.len(),
        Ok(SweepVerdict::Keep) | Err(_) => key.len() + fragment.len(),
    })
}

fn covering_tombstone<P: Pairs>(
    table: &P,
    key: &[u8],
    suffix: &[u8],
) -> Result<Option<Tombstone>, P::Error> {
    let kind = EntryKind::of_suffix(suffix);
    if matches!(kind, Some(EntryKind::Header | EntryKind::PaxosState) | None) {
        return Ok(None);
    }
    let prefix = key.strip_suffix(suffix).unwrap_or(key);
    let start_of = |kind: EntryKind| [prefix, &[kind.byte()]].concat();
    let stored = table.get(&start_of(EntryKind::Header))?;
    let Some(Ok(header)) = stored.as_deref().map(FragmentView::parse) else {
        return Ok(None);
    };
    let mut covering = header.deletion();
    if !header.has_range_tombstones() || kind != Some(EntryKind::Row) || is_hidden(suffix) {
        return Ok(covering);
    }
    let clustering = suffix.get(1..).unwrap_or_default();
    let lower = start_of(EntryKind::RangeTombstone);
    let upper = start_of(EntryKind::Static);
    let mut cursor = table.cursor(&lower, Some(upper.as_slice()));
    cursor.seek_for_prev(&[lower.as_slice(), clustering].concat());
    for _ in 0..RANGES_MAX {
        let Some((range_key, fragment)) = cursor.item()? else {
            break;
        };
        if let Some(Ok(slice)) = range_key.get(prefix.len()..).map(split_range_tombstone)
            && slice.contains(clustering)
            && let Ok(range) = FragmentView::parse(fragment)
        {
            covering = covering.max(range.deletion());
        }
        cursor.prev();
    }
    Ok(covering)
}
