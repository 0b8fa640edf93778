//! The rows of a log table that have the images of a base row.

use super::{LogLayout, LogRow, LogRowsWriter, Operation, TRUE};
use crate::changes::raw::RawImages;
use crate::changes::{CellChange, ChangeDecoder, RowChange, Values};
use quorate_cluster::{Column, Preimage};
use quorate_types::RequestError;

impl LogLayout<'_> {
    /// Adds the images of a row, whose other log rows are those of `out` from `first_delta` on. Without any, the write was
    /// superseded, and gets no images either.
    pub(super) fn add_images(
        &self,
        decoder: &ChangeDecoder<'_>,
        change: &RowChange,
        raw: &RawImages,
        first_delta: usize,
        out: &mut LogRowsWriter,
    ) -> Result<(), RequestError> {
        let deltas = out.rows.iter().skip(first_delta);
        let Some(newest) = deltas.max_by_key(|delta| delta.timestamp) else {
            return Ok(());
        };
        let timestamp = newest.timestamp;
        let clustering = newest.clustering.clone();
        let is_deletion = change.deleted_at.is_some();
        let is_own = |column: &Column| {
            !column.is_primary_key() && column.is_static() == change.clustering.is_none()
        };

        if let Some((image, fragment)) = change.before.as_ref().zip(raw.before.as_ref())
            && let Some(values) = &image.values
        {
            let is_full = is_deletion || self.base.options.cdc_images.preimage == Preimage::Full;
            let is_shown = |position: usize, column: &Column| {
                let written = change
                    .cells
                    .binary_search_by_key(&position, |cell| cell.column);
                is_own(column) && (is_full || written.is_ok())
            };
            let mut row = self.new_row(Operation::Preimage, timestamp);
            let elements = decoder.list_elements(fragment, raw.now)?;
            self.fill_image(values, &elements, is_shown, true, &mut row)?;
            let spans = out.put_row(clustering.clone(), &row);
            out.preimages.push(spans);
        }

        // An UPDATE that has removed the last value of its row has an image with only the key.
        if let Some((image, fragment)) = change.after.as_ref().zip(raw.after.as_ref())
            && (image.values.is_some() || !is_deletion)
        {
            let mut row = self.new_row(Operation::Postimage, timestamp);
            if let Some(values) = &image.values {
                let elements = decoder.list_elements(fragment, raw.now)?;
                self.fill_image(
                    values,
                    &elements,
                    |_, column| is_own(column),
                    false,
                    &mut row,
                )?;
            }
            let spans = out.put_row(clustering, &row);
            out.postimages.push(spans);
        }
        Ok(())
    }

    /// Sets the columns of an image. With `marks_nulls`, a null is told from an omitted column by `cdc$deleted_`.
    fn fill_image(
        &self,
        values: &Values,
        list_elements: &[CellChange],
        is_shown: impl Fn(usize, &Column) -> bool,
        marks_nulls: bool,
        row: &mut LogRow,
    ) -> Result<(), RequestError> {
        let columns = self.base.columns().iter().zip(&self.columns).zip(values);
        for (position, ((column, log_columns), value)) in columns.enumerate() {
            if !is_shown(position, column) {
                continue;
            }
            // A list keeps the keys by which later rows of the log delete its elements.
            let elements: Vec<&CellChange> = list_elements
                .iter()
                .filter(|cell| cell.column == position)
                .collect();
            if !elements.is_empty() {
                log_columns.fill(&elements, row)?;
            } else if value.is_none() && marks_nulls {
                row.set(log_columns.deleted, TRUE);
            } else {
                log_columns.set_value(value.as_ref(), row)?;
            }
        }
        Ok(())
    }
}
