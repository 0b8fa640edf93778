//! Adds rows to a page in encoded form, until one of them has to be evaluated or is too large to copy.

use super::SelectExecution;
use crate::EncodedRows;
use crate::read::projection::{ROW_BYTES_MAX, StoredRow};
use quorate_data::read::LiveCells;
use quorate_data::{Entry, PartitionData};
use quorate_types::RequestError;

pub(super) fn has_small_rows(data: &PartitionData) -> bool {
    data.entries
        .iter()
        .all(|entry| entry.fragment.len() <= ROW_BYTES_MAX)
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
    pub(super) fn stop_encoding(&mut self) -> Result<(), RequestError> {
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

    /// Adds a live row of the current partition, if the limits allow it.
    pub(super) fn encode_row(
        &mut self,
        entry: &Entry,
        cells: &LiveCells<'_>,
    ) -> Result<(), RequestError> {
        if self.can_add_row(&[])?
            && let Some(current) = &mut self.current
        {
            current.rows_seen += 1;
            self.resume = Some(current.resume_after(entry.suffix.clone()));
            self.collector.emit_encoded(&StoredRow {
                key: &current.key,
                shared: &current.base,
                clustering: entry.suffix.get(1..).unwrap_or_default(),
                cells,
                now: self.now,
            })?;
            self.count_row();
        }
        Ok(())
    }
}
