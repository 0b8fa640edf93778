//! Adds rows to a page in encoded form, until one of them has to be evaluated or is too large to copy.

use super::{SelectExecution, State};
use crate::EncodedRows;
use crate::read::projection::{ROW_BYTES_MAX, StoredRow};
use crate::read::rows::corrupt_fragment;
use quorate_data::read::ColumnValues;
use quorate_data::{Entry, EntryKind, PartitionData, Position};
use quorate_types::RequestError;

pub(super) fn has_small_rows(data: &PartitionData) -> bool {
    data.entries
        .iter()
        .all(|entry| entry.fragment.len() <= ROW_BYTES_MAX)
}

pub(super) fn is_row(entry: &Entry) -> bool {
    entry.suffix.first() == Some(&EntryKind::Row.byte())
}

impl SelectExecution {
    /// Allows the result to have [`crate::ResultSet::encoded_rows`]. Must be called after [`Self::limit_message`] and
    /// before the first read.
    pub fn allow_encoded_rows(&mut self) {
        self.encodes_rows =
            self.shape.projection.is_some() && self.filters.is_empty() && self.message.is_none();
    }

    /// Makes room for the rows of a small reply, assuming that all their columns are selected.
    pub(super) fn reserve_encoded_rows(&mut self, partitions: &[PartitionData]) {
        if self.encodes_rows
            && let Some(first) = partitions.first()
            && let Some(row) = first.entries.last()
            && row.fragment.len() <= ROW_BYTES_MAX
        {
            let row_bytes = first.key.len()
                + row.suffix.len()
                + row.fragment.len()
                + 4 * self.shape.outputs.len();
            self.collector
                .encoded_rows
                .bytes
                .reserve((row_bytes * first.entries.len() * partitions.len()).min(ROW_BYTES_MAX));
        }
    }

    /// Switches to evaluated rows within a partition.
    #[cold]
    fn stop_encoding(&mut self) -> Result<(), RequestError> {
        self.encodes_rows = false;
        if let Some(current) = &mut self.current
            && current.base.cells.is_empty()
        {
            current.base = self.shape.partition_values(&current.key)?;
        }
        Ok(())
    }

    /// Takes the encoded rows. A large page keeps no spare capacity, because it may wait long for a slow client.
    pub(super) fn take_encoded_rows(&mut self) -> EncodedRows {
        let mut rows = std::mem::take(&mut self.collector.encoded_rows);
        rows.bytes.shrink_to(ROW_BYTES_MAX);
        rows
    }

    /// Adds live rows of the current partition while the limits allow it. Returns the entries that must be evaluated.
    pub(super) fn encode_rows<'e>(
        &mut self,
        entries: &'e [Entry],
    ) -> Result<&'e [Entry], RequestError> {
        // As part of a tuple, this large value would be copied.
        let mut cells = ColumnValues::default();
        let (mut last, mut left) = (None, &[][..]);
        for (index, entry) in entries
            .iter()
            .enumerate()
            .filter(|(_, entry)| is_row(entry))
        {
            cells
                .load(&entry.fragment, self.now)
                .map_err(|error| corrupt_fragment(&error))?;
            // Cells of dropped columns do not keep a row alive.
            if !cells.is_visible(|column| self.shape.table.column_by_id(column).is_some()) {
                continue;
            }
            let Some(current) = self.current.as_mut().filter(|current| !current.is_done) else {
                break;
            };
            if !cells.others().spellings().is_empty() {
                self.stop_encoding()?;
                left = entries.split_at(index).1;
                break;
            }
            if self.page_left == 0 {
                self.state = State::PageFull;
                break;
            }
            current.rows_seen += 1;
            last = Some(entry);
            self.collector.emit_encoded(&StoredRow {
                key: &current.key,
                shared: &current.base,
                clustering: entry.suffix.get(1..).unwrap_or_default(),
                cells: &cells,
                now: self.now,
            })?;
            self.count_row();
            if self.state != State::Reading {
                break;
            }
        }
        if let (Some(last), Some(current)) = (last, &self.current) {
            let suffix = || {
                if current.is_done {
                    Position::END
                } else {
                    last.suffix.clone()
                }
            };
            self.resume =
                (!self.has_last_row(current.index)).then(|| current.resume_after(suffix()));
        }
        Ok(left)
    }
}
