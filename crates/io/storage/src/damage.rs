//! The corrupt files of one table, and the keys that are lost with each.

use quorate_engine::lost_ranges;
use quorate_types::sync::lock;
use quorate_types::{Token, TokenRange};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard};

/// The keys whose first eight bytes, as a big-endian number, are in a range. Zero stands for all index entries, and any
/// other number for a token.
pub(crate) type Span = RangeInclusive<u64>;

const ALL_KEYS: Span = 0..=u64::MAX;

/// The corrupt files of a table's current column family.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    files: Mutex<BTreeMap<String, Option<Salvaged>>>,
    /// Orders the pausing and resuming of the table's compactions.
    pub(crate) pausing: Mutex<()>,
}

/// A corrupt file whose readable keys have been written again.
#[derive(Debug, Clone, Default)]
pub(crate) struct Salvaged {
    /// The file, and the files that can only be removed together with it.
    pub(crate) files: Vec<String>,
    /// The keys that were not written again.
    pub(crate) lost: Vec<Span>,
    /// Spans that contain all of `lost`, and are cheaper to repair than its many single tokens.
    pub(crate) to_repair: Vec<Span>,
}

impl Damage {
    /// Locks the files by name. The value is `None` until the file has been salvaged.
    pub(crate) fn files(&self) -> MutexGuard<'_, BTreeMap<String, Option<Salvaged>>> {
        lock(&self.files)
    }

    /// Returns whether the salvaged files have lost so much that the whole table is discarded.
    pub(crate) fn is_total(&self) -> bool {
        let files = self.files().clone();
        lost_ranges(files.values().flatten().flat_map(Salvaged::lost_tokens)) == [TokenRange::FULL]
    }

    /// Records the state of a file, unless the table was emptied meanwhile.
    pub(crate) fn set(&self, name: &str, salvaged: Salvaged) {
        if let Some(file) = self.files().get_mut(name) {
            *file = Some(salvaged);
        }
    }
}

impl Salvaged {
    /// Returns the state of a file that can only be removed with its whole table.
    pub(crate) fn nothing() -> Self {
        Self {
            files: Vec::new(),
            lost: vec![ALL_KEYS],
            to_repair: vec![ALL_KEYS],
        }
    }

    pub(crate) fn lost_tokens(&self) -> impl Iterator<Item = TokenRange> {
        tokens_of(&self.lost)
    }

    pub(crate) fn tokens_to_repair(&self) -> impl Iterator<Item = TokenRange> {
        tokens_of(&self.to_repair)
    }

    pub(crate) fn has_lost_index_entries(&self) -> bool {
        self.lost.iter().any(|span| span.contains(&0))
    }
}

fn tokens_of(spans: &[Span]) -> impl Iterator<Item = TokenRange> {
    let token = |prefix: u64| Token::from_sorted_bytes(prefix.to_be_bytes());
    let rows = spans.iter().filter(|span| *span.end() > 0);
    rows.filter_map(move |span| {
        TokenRange::new(
            token((*span.start()).max(1)).value() - 1,
            token(*span.end()),
        )
    })
}

/// Returns the number that stands for a key in a [`Span`]. The only shorter keys precede the index entries.
pub(crate) fn prefix_of(key: &[u8]) -> u64 {
    key.first_chunk()
        .map_or(0, |prefix| u64::from_be_bytes(*prefix))
}
