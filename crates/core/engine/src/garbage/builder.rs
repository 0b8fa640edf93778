//! Computes the garbage statistics of a file from its entries.

use super::histogram::Bin;
use super::samples::Sampler;
use super::{GarbageSummary, Samples, extend_span};
use quorate_data::key::{KeySplitter, is_hidden};
use quorate_data::paxos_state::is_purgeable;
use quorate_data::{CellStateRef, EntryKind, FragmentView, spelling};
use quorate_types::{Token, TokenRange};

/// The usual size of an item of a fragment, without its path and value.
const ITEM_BYTES: usize = 3;

/// Builds a [`GarbageSummary`] in bounded memory.
#[derive(Debug, Clone, Default)]
pub struct SummaryBuilder {
    summary: GarbageSummary,
    sampler: Sampler,
    /// The prefix of the current partition.
    prefix: Vec<u8>,
    splitter: KeySplitter,
}

impl SummaryBuilder {
    /// Adds an entry, or the storage engine's marker of a removed entry if `fragment` is `None`. Ignores other keys.
    pub fn add(&mut self, key: &[u8], fragment: Option<&[u8]>) {
        let Some((token, suffix)) = self.split(key) else {
            return;
        };
        let tokens = TokenRange::only(token);
        let bytes = (key.len() + fragment.map_or(0, <[u8]>::len)) as u64;
        self.summary.bytes += bytes;
        extend_span(&mut self.summary.tokens, tokens);
        self.sampler.add(key, bytes);
        let Some(fragment) = fragment else {
            self.summary.deletions.rows += 1;
            extend_span(&mut self.summary.deletions.tokens, tokens);
            return;
        };
        let Ok(view) = FragmentView::parse(fragment) else {
            return;
        };
        if EntryKind::of_suffix(suffix) != Some(EntryKind::PaxosState) {
            self.add_row(tokens, suffix, &view, bytes);
        } else if is_purgeable(fragment, u32::MAX) {
            let ballot_micros = view.cells().map(|cell| cell.timestamp).max().unwrap_or(0);
            self.summary.paxos_states.add(Bin {
                expiry_secs: 0,
                cutoff_secs: u32::try_from(ballot_micros / 1_000_000 + 1).unwrap_or(u32::MAX),
                bytes,
            });
            extend_span(&mut self.summary.garbage_tokens, tokens);
        }
    }

    /// Returns the statistics of the entries.
    pub fn finish(mut self) -> (GarbageSummary, Samples) {
        self.summary.values.finish();
        self.summary.tombstones.finish();
        self.summary.paxos_states.finish();
        (self.summary, self.sampler.finish())
    }

    fn split<'k>(&mut self, key: &'k [u8]) -> Option<(Token, &'k [u8])> {
        let token = *key.first_chunk::<8>()?;
        // Index entries have no token.
        if token == [0; 8] {
            return None;
        }
        if self.prefix.is_empty() || !key.starts_with(&self.prefix) {
            let (_, suffix) = self.splitter.decode(key).ok()?;
            key.strip_suffix(suffix)?.clone_into(&mut self.prefix);
        }
        Some((
            Token::from_sorted_bytes(token),
            key.get(self.prefix.len()..)?,
        ))
    }

    fn add_row(&mut self, tokens: TokenRange, suffix: &[u8], view: &FragmentView<'_>, bytes: u64) {
        let summary = &mut self.summary;
        let mut tombstones = Bin::default();
        let mut add_tombstone = |expiry_secs: u32, created_secs: u32, path_bytes: usize| {
            tombstones.absorb(Bin {
                expiry_secs,
                cutoff_secs: created_secs.saturating_add(1),
                bytes: (ITEM_BYTES + path_bytes) as u64,
            });
        };
        let mut is_permanent = false;
        let mut has_deletion = false;
        let mut value_bytes = 0;
        if let Some(liveness) = view.liveness() {
            match liveness.expiring {
                Some(expiring) => add_tombstone(expiring.expiry, expiring.written_secs(), 0),
                None => is_permanent = true,
            }
        }
        for deletion in view
            .column_deletions()
            .map(|(_, deletion)| deletion)
            .chain(view.deletion())
        {
            has_deletion = true;
            add_tombstone(0, deletion.local_deletion_secs, 0);
        }
        for cell in view.cells() {
            let path_bytes = cell.path.map_or(0, <[u8]>::len);
            match cell.state {
                CellStateRef::Live(_) => is_permanent |= cell.column != spelling::COLUMN,
                CellStateRef::Expiring(value, expiring) => {
                    value_bytes += value.len() as u64;
                    summary.values.add(Bin {
                        expiry_secs: expiring.expiry,
                        cutoff_secs: 0,
                        bytes: value.len() as u64,
                    });
                    add_tombstone(expiring.expiry, expiring.written_secs(), path_bytes);
                }
                CellStateRef::Tombstone {
                    local_deletion_secs,
                } => {
                    has_deletion = true;
                    add_tombstone(0, local_deletion_secs, path_bytes);
                }
            }
        }
        if tombstones.bytes == 0 {
            return;
        }
        if !is_permanent {
            // The key goes with the last tombstone.
            tombstones.bytes = bytes - value_bytes;
        }
        if is_hidden(suffix) {
            tombstones.cutoff_secs = 0;
        }
        summary.tombstones.add(tombstones);
        extend_span(&mut summary.garbage_tokens, tokens);
        if has_deletion {
            match EntryKind::of_suffix(suffix) {
                Some(EntryKind::Header | EntryKind::RangeTombstone) => {
                    summary.deletions.covering += 1;
                }
                _ => summary.deletions.rows += 1,
            }
            extend_span(&mut summary.deletions.tokens, tokens);
        }
    }
}
