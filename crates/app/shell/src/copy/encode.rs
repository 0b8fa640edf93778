//! Encodes the rows of COPY TO as CSV, JSON Lines or Parquet.

use super::json_writer::JsonWriter;
use super::options::{CopyOptions, FileFormat};
use super::values::{Notation, excerpt};
use crate::format::write_record;
use bytes::Bytes;
use quorate_client::{ColumnSpec, Row};
use quorate_parquet::{Datum, Writer};
use std::fmt::Display;

/// A page that a worker has prepared for the output.
pub(super) enum Page {
    Text(Vec<u8>),
    /// Rows for the Parquet writer, which combines many pages into a row group.
    Rows(Vec<Row>),
}

/// Encodes the pages of one export.
pub(super) struct Encoder {
    columns: Vec<ColumnSpec>,
    notation: Notation,
    options: CopyOptions,
}

impl Encoder {
    pub(super) fn new(columns: &[ColumnSpec], options: &CopyOptions) -> Self {
        Self {
            columns: columns.to_vec(),
            notation: Notation::new(options),
            options: options.clone(),
        }
    }

    /// Returns the text before the first row.
    pub(super) fn header(&self) -> Vec<u8> {
        let mut header = Vec::new();
        if self.options.header == Some(true) && self.options.is_csv() {
            let names = self
                .columns
                .iter()
                .map(|column| Some(self.notation.write_text(column.name.clone())));
            write_record(&mut header, names, b"", self.options.dialect());
        }
        header
    }

    /// Returns the writer for [`Self::output`], if the format is Parquet.
    pub(super) fn parquet_writer(&self) -> Result<Option<Writer>, String> {
        if self.options.format != Some(FileFormat::Parquet) {
            return Ok(None);
        }
        let columns = self
            .columns
            .iter()
            .map(|column| (column.name.clone(), column.cql_type.clone()));
        Writer::new(columns.collect())
            .map(Some)
            .map_err(|error| error.to_string())
    }

    /// Does the part of the encoding that can run concurrently.
    pub(super) fn prepare(&self, rows: Vec<Row>) -> Result<Page, String> {
        Ok(match self.options.format {
            Some(FileFormat::Parquet) => Page::Rows(rows),
            Some(FileFormat::Json) => Page::Text(self.json(&rows)?),
            _ => Page::Text(self.csv(&rows)),
        })
    }

    /// Returns the next bytes of the file.
    pub(super) fn output(
        &self,
        page: Page,
        parquet: Option<&mut Writer>,
    ) -> Result<Vec<u8>, String> {
        let rows = match page {
            Page::Text(text) => return Ok(text),
            Page::Rows(rows) => rows,
        };
        let writer = parquet.expect("a Parquet export has a writer");
        let mut bytes = Vec::new();
        for row in &rows {
            let written = writer.write(&self.wire(row)?);
            bytes.extend(written.map_err(|error| self.failure(row, &error))?);
        }
        Ok(bytes)
    }

    fn csv(&self, rows: &[Row]) -> Vec<u8> {
        let mut text = Vec::with_capacity(rows.len() * 64);
        for row in rows {
            let values = row.values().iter().zip(&self.columns);
            let fields = values.map(|(value, column)| self.notation.write(&column.cql_type, value));
            write_record(
                &mut text,
                fields,
                self.options.null.as_bytes(),
                self.options.dialect(),
            );
        }
        text
    }

    fn json(&self, rows: &[Row]) -> Result<Vec<u8>, String> {
        let mut json = JsonWriter::default();
        for row in rows {
            json.text.push(b'{');
            for (wire, column) in self.wire(row)?.iter().zip(&self.columns) {
                let datum = Datum::decode(&column.cql_type, wire.as_deref());
                let datum = datum.map_err(|error| self.failure(row, &error))?;
                json.member(&column.name, &datum, Some(&column.cql_type));
            }
            json.text.extend_from_slice(b"}\n");
        }
        Ok(json.text)
    }

    fn wire(&self, row: &Row) -> Result<Vec<Option<Bytes>>, String> {
        let values = row.values().iter().zip(&self.columns);
        let wire: Result<_, _> = values
            .map(|(value, column)| value.to_wire(&column.cql_type))
            .collect();
        wire.map_err(|error| self.failure(row, &error))
    }

    /// Describes a row that cannot be encoded by its first values, which by default are its key.
    fn failure(&self, row: &Row, cause: &dyn Display) -> String {
        const SHOWN_MAX: usize = 6;
        let values = row.values().iter().zip(&self.columns).take(SHOWN_MAX);
        let values = values.filter_map(|(value, column)| {
            Some(format!(
                "{} = {}",
                column.name,
                excerpt(&value.to_text(&column.cql_type)?)
            ))
        });
        format!(
            "{cause}, in the row with {}",
            values.collect::<Vec<_>>().join(", ")
        )
    }
}
