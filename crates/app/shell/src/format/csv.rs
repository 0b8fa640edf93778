//! Writes CSV. Null is an empty field, and empty text is a pair of quotes, as in PostgreSQL.
//!
//! The writer of the `csv` crate cannot produce this output, for three reasons:
//!
//! - Its quote style applies to a whole writer and depends only on the bytes of a field. Null and a value
//!   that equals the null marker have the same bytes, but only the value must be quoted.
//! - `QuoteStyle::Necessary` does not quote the padding, prefixes and control characters that
//!   [`Dialect::needs_quotes`] covers. The other styles quote either nothing or ordinary text too.
//! - It escapes quotes, but not the escape character itself. With a backslash as the escape, which is the
//!   default of COPY TO, a value that ends in a backslash could not be read back.

use super::{Dialect, Printer, Screen, escape_controls};
use quorate_client::{ColumnSpec, Row};
use std::io;
use std::io::Write;

/// Prints CSV.
pub(super) struct Csv {
    screen: Screen,
    has_header: bool,
}

impl Csv {
    pub(super) const fn new(screen: Screen) -> Self {
        Self {
            screen,
            has_header: false,
        }
    }
}

impl Printer for Csv {
    fn page(
        &mut self,
        out: &mut dyn Write,
        columns: &[ColumnSpec],
        rows: &[Row],
    ) -> io::Result<()> {
        let mut text = Vec::new();
        if !self.has_header {
            self.has_header = true;
            let names = columns.iter().map(|column| Some(&column.name));
            write_record(&mut text, names, b"", RFC_4180);
        }
        for row in rows {
            let values = row.columns().iter().zip(row.values());
            let fields = values.map(|(column, value)| value.to_text(&column.cql_type));
            write_record(&mut text, fields, b"", RFC_4180);
        }
        if self.screen.is_terminal {
            return out.write_all(escape_controls(&String::from_utf8_lossy(&text)).as_bytes());
        }
        out.write_all(&text)
    }

    fn end(&mut self, _out: &mut dyn Write, _rows: Option<u64>) -> io::Result<()> {
        Ok(())
    }
}

/// The dialect that spreadsheets and most libraries read.
const RFC_4180: Dialect = Dialect {
    delimiter: b',',
    quote: b'"',
    escape: b'"',
};

/// Appends a record. `None` is written as the `null` marker, and a value that equals the marker is
/// quoted to distinguish the two.
pub(crate) fn write_record<F: AsRef<[u8]>>(
    out: &mut Vec<u8>,
    fields: impl IntoIterator<Item = Option<F>>,
    null: &[u8],
    dialect: Dialect,
) {
    let Dialect {
        delimiter,
        quote,
        escape,
    } = dialect;
    let start = out.len();
    for (index, field) in fields.into_iter().enumerate() {
        if index > 0 {
            out.push(delimiter);
        }
        let bytes = field.as_ref().map_or(null, AsRef::as_ref);
        if dialect.needs_quotes(bytes) || (field.is_some() && bytes == null) {
            out.push(quote);
            for byte in bytes {
                if *byte == quote || *byte == escape {
                    out.push(escape);
                }
                out.push(*byte);
            }
            out.push(quote);
        } else {
            out.extend_from_slice(bytes);
        }
    }
    // Readers skip an empty line, so a record with a single empty field is quoted.
    if out.len() == start {
        out.extend_from_slice(&[quote, quote]);
    }
    out.push(b'\n');
}
