//! Opens the input of COPY FROM: decodes it, detects its layout, and moves to the first data record.

use super::CopyCommand;
use super::column::Column;
use super::decode::{SAMPLE_BYTES, decode};
use super::input::{Buffer, Parser, Records};
use super::layout::Layout;
use super::record::Record;
use super::record_source::RecordSource;
use super::row::Converter;
use crate::format::Dialect;
use quorate_client::ColumnKind;
use std::io::Read;

/// An input whose next record is the first data record.
pub(super) struct Opened {
    pub(super) records: Box<dyn RecordSource>,
    pub(super) converter: Converter,
    pub(super) header: Option<Record>,
    /// The special characters of the file, for the error file.
    pub(super) dialect: Dialect,
    pub(super) is_csv: bool,
    /// The number of data records to skip.
    pub(super) skip_rows: u64,
    /// Notes and warnings about the detected layout, ready to print.
    pub(super) messages: Vec<String>,
}

/// Opens `source` for a table with these columns. This blocks while it reads a sample.
pub(super) fn open(
    source: Box<dyn Read + Send>,
    command: &CopyCommand,
    table: &[Column],
) -> Result<Opened, String> {
    let decoded = decode(source, command.options.encoding).map_err(|error| error.to_string())?;
    let mut buffer = Buffer::new(decoded.text);
    buffer
        .fill(SAMPLE_BYTES)
        .map_err(|error| error.to_string())?;
    let mut layout = Layout::detect(buffer.pending(), buffer.is_end(), command, table)?;
    if decoded.is_guessed {
        layout.warnings.push(
            "the file is not UTF-8 and is read as Windows-1252. Specify ENCODING = 'cp1252' to \
             confirm this, or name another encoding."
                .to_owned(),
        );
    }
    if buffer.pending().is_empty() {
        layout.warnings.push("the input is empty.".to_owned());
    }
    let columns = &layout.converter.columns;
    let has_rows = columns
        .iter()
        .any(|column| column.kind == ColumnKind::Clustering);
    let is_static_counter = |column: &&Column| column.is_counter() && column.is_per_partition();
    if let Some(column) = columns.iter().find(is_static_counter).filter(|_| has_rows) {
        layout.warnings.push(format!(
            "the static counter {} is incremented by every row that has a value for it. An export \
             repeats the value in each row of the partition.",
            column.name
        ));
    }
    let mut dialect = command.options.dialect();
    if let Parser::Csv(syntax) = &layout.parser {
        dialect.delimiter = syntax.delimiter;
    }
    let is_csv = matches!(layout.parser, Parser::Csv(_));
    let mut records = Records::new(buffer, layout.parser, layout.converter.width());
    records.skip_leading(layout.leading_records)?;
    let mut messages = layout.notes;
    messages.extend(layout.warnings.iter().map(|text| warning(text)));
    Ok(Opened {
        records: Box::new(records),
        converter: layout.converter,
        header: layout.header,
        dialect,
        is_csv,
        skip_rows: layout.skip_rows,
        messages,
    })
}

/// Formats a warning for the terminal.
pub(super) fn warning(text: &str) -> String {
    format!("Warning: {text}")
}
