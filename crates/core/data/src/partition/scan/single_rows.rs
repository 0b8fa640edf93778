//! A faster loop for scanning tables without clustering columns, in which most partitions are one live row.
//!
//! It leaves every other partition to `PartitionScan`, and also any row that could reach a limit. The rows are the same.

use super::{Candidate, FREE_KEY_BYTES, Scan, Span};
use crate::key::{KeySplitter, ONLY_ROW_SUFFIX};
use crate::partition::{PairCursor, ReadError};
use crate::read::ReadOutput;
use crate::reconcile::normalize;
use crate::{CorruptFragment, EntryKind, Slice};
use quorate_types::Token;

/// A row that is in the buffer. It counts once the next entry shows that its partition has no other row.
struct PendingRow {
    token: Token,
    span: Span,
}

impl Scan<'_> {
    /// Returns whether the command allows [`Self::read_single_rows`].
    pub(in crate::partition) fn allows_single_rows(&self) -> bool {
        let command = self.command;
        !command.reversed
            && command.limits.rows_per_partition == u32::MAX
            && command.slices.first() == Some(&Slice::everything())
            && command.choice.as_ref().is_none_or(|choice| {
                choice.indexed == 0 && matches!(choice.wanted, ReadOutput::Rows | ReadOutput::Count)
            })
    }

    /// Reads any number of partitions. Before and afterwards, the cursor is at the start of a partition that follows
    /// the command's start position. `prefix` is scratch space.
    pub(in crate::partition) fn read_single_rows<C: PairCursor>(
        &mut self,
        cursor: &mut C,
        keys: &mut KeySplitter,
        prefix: &mut Vec<u8>,
    ) -> Result<(), ReadError<C::Error>> {
        let mut pending: Option<PendingRow> = None;
        loop {
            let item = cursor.item().map_err(ReadError::Store)?;
            if let Some(row) = &pending
                && let Some(suffix) = item.and_then(|(key, _)| key.strip_prefix(&prefix[..]))
            {
                if suffix == [EntryKind::PaxosState.byte()] {
                    cursor.next();
                    continue;
                }
                self.buffer.truncate(row.span.suffix.start);
                cursor.seek(prefix);
                return Ok(());
            }
            if let Some(row) = pending {
                self.add_single_row(row, keys)
                    .map_err(|source| ReadError::CorruptFragment {
                        key: [&prefix[..], &ONLY_ROW_SUFFIX].concat().into(),
                        source,
                    })?;
            }
            pending = item.and_then(|(storage_key, fragment)| {
                storage_key
                    .strip_suffix(&ONLY_ROW_SUFFIX)?
                    .clone_into(prefix);
                let (token, _) = keys
                    .decode(storage_key)
                    .ok()
                    .filter(|(.., suffix)| suffix.len() == ONLY_ROW_SUFFIX.len())?;
                Some(PendingRow {
                    token,
                    span: self.buffer_single_row(fragment)?,
                })
            });
            if pending.is_none() {
                return Ok(());
            }
            cursor.next();
        }
    }

    /// Appends a row to the buffer if it is live, has no tombstones and reaches no limit. Omits cells that a filter
    /// does not need.
    #[inline]
    fn buffer_single_row(&mut self, fragment: &[u8]) -> Option<Span> {
        let (command, start) = (self.command, self.buffer.len());
        if let Some(selection) = &command.cells
            && selection.applies_to(fragment)
        {
            return None;
        }
        self.buffer.extend_from_slice(&ONLY_ROW_SUFFIX);
        let middle = self.buffer.len();
        let filter = self.filter_state.as_ref();
        let is_plain = filter.is_some_and(|filter| filter.can_ignore_cells(fragment))
            || normalize(
                fragment,
                None,
                command.now,
                command.purge_before_secs,
                &mut self.buffer,
            )
            .is_ok_and(|verdict| verdict.live && verdict.tombstones == 0);
        if is_plain
            && !self.has_enough_bytes()
            && self.live_rows.saturating_add(1) < command.limits.rows
            && self.tombstones <= command.limits.tombstones
            && self.filter_state.as_ref().is_none_or(|filter| {
                !filter.is_done
                    && filter.rows_read().saturating_add(1) < filter.choice.rows_read_max
            })
        {
            return Some(Span {
                suffix: start..middle,
                fragment: middle..self.buffer.len(),
            });
        }
        self.buffer.truncate(start);
        None
    }

    #[inline]
    fn add_single_row(
        &mut self,
        PendingRow { token, span }: PendingRow,
        keys: &mut KeySplitter,
    ) -> Result<(), CorruptFragment> {
        let mut is_selected = true;
        if let Some(filter) = &mut self.filter_state {
            let fragment = self.buffer.get(span.fragment.clone()).unwrap_or_default();
            filter.enter(keys.key(), &[])?;
            is_selected = filter.selects(Candidate {
                key: keys.key(),
                statics: &[],
                suffix: &ONLY_ROW_SUFFIX,
                fragment,
            })?;
            filter.leave(token, keys.key());
        }
        self.live_rows += u32::from(is_selected);
        if is_selected && !self.wants(&ReadOutput::Count) {
            self.unbuffered_bytes += keys.key().len().saturating_sub(FREE_KEY_BYTES);
            self.partitions.push((keys.shared_key(), 1));
            self.spans.push(span);
        } else {
            self.buffer.truncate(span.suffix.start);
        }
        Ok(())
    }
}
