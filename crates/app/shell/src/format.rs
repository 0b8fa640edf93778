//! Formats rows as a table, expanded rows, JSON or CSV. Each format is a `Printer`, which writes to any
//! `Write` and accesses neither the terminal nor the cluster.

mod csv;
mod dialect;
mod expanded;
mod json;
mod style;
mod table;
mod width;

pub(crate) use csv::write_record;
pub(crate) use dialect::Dialect;
pub(crate) use json::json as json_value;
pub(crate) use style::Style;
pub(crate) use width::{escape_controls, fit, printable, width};

use quorate_cli::table::Alignment;
use quorate_client::{ColumnSpec, CqlType, Row, Value};
use quorate_value::Scalar;
use std::io;
use std::io::Write;
use std::str::FromStr;

/// The output format of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    /// An aligned table, as in cqlsh.
    Table,
    /// One line for each column value.
    Expanded,
    /// One JSON object for each row.
    Json,
    /// Comma-separated values with a header line.
    Csv,
}

impl OutputFormat {
    pub(crate) const EVERY: [Self; 4] = [Self::Table, Self::Expanded, Self::Json, Self::Csv];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Expanded => "expanded",
            Self::Json => "json",
            Self::Csv => "csv",
        }
    }

    /// Returns whether the format is machine-readable. If so, standard output contains only rows.
    pub(crate) const fn is_machine_readable(self) -> bool {
        matches!(self, Self::Json | Self::Csv)
    }
}

impl FromStr for OutputFormat {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::EVERY
            .into_iter()
            .find(|format| format.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| {
                let names = Self::EVERY.map(Self::name).join(", ");
                format!("'{name}' is not an output format; valid formats are {names}")
            })
    }
}

/// The properties of the output device.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Screen {
    /// Whether to use colours.
    pub(crate) color: bool,
    /// The width in columns, or `None` if lines may have any length.
    pub(crate) columns: Option<usize>,
    /// Whether output pauses after each page, so that each page needs its own header.
    pub(crate) is_paged: bool,
    /// Whether the output goes to a terminal, which must not receive control characters from data.
    pub(crate) is_terminal: bool,
}

impl Screen {
    /// Escapes text for one line of a table. Direction marks are escaped only on a terminal.
    pub(crate) fn printable(self, text: String) -> String {
        width::escape(text, |character| {
            width::is_unprintable(character)
                && (self.is_terminal || !width::is_direction_mark(character))
        })
    }
}

/// Writes the pages of one result.
pub(crate) trait Printer: Send {
    /// Writes a page. The first page is written even if it has no rows.
    fn page(&mut self, out: &mut dyn Write, columns: &[ColumnSpec], rows: &[Row])
    -> io::Result<()>;

    /// Writes the footer. `rows` is the total row count, or `None` if no count applies, as for an LWT.
    fn end(&mut self, out: &mut dyn Write, rows: Option<u64>) -> io::Result<()>;
}

/// Creates a printer for one result.
pub(crate) fn printer(format: OutputFormat, screen: Screen) -> Box<dyn Printer> {
    match format {
        OutputFormat::Table => Box::new(table::Table::new(screen)),
        OutputFormat::Expanded => Box::new(expanded::Expanded::new(screen)),
        OutputFormat::Json => Box::new(json::Json { screen }),
        OutputFormat::Csv => Box::new(csv::Csv::new(screen)),
    }
}

/// The kind of value in a cell, which determines its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Number,
    Text,
    Other,
}

/// A value formatted for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) text: String,
    pub(crate) kind: Kind,
    /// Numbers are right-aligned, and other values left-aligned.
    pub(crate) alignment: Alignment,
}

impl Cell {
    /// Formats a value on one line, escaping control characters.
    pub(crate) fn new(value: &Value, cql_type: &CqlType, screen: Screen) -> Self {
        let kind = kind_of(cql_type);
        let alignment = if kind == Kind::Number {
            Alignment::Right
        } else {
            Alignment::Left
        };
        match value.to_text(cql_type) {
            Some(text) => Self {
                text: screen.printable(text),
                kind,
                alignment,
            },
            None => Self {
                text: "null".to_owned(),
                kind: Kind::Null,
                alignment,
            },
        }
    }
}

fn kind_of(cql_type: &CqlType) -> Kind {
    match cql_type.scalar() {
        Some(Scalar::Ascii | Scalar::Text) => Kind::Text,
        Some(other) if other.is_numeric() => Kind::Number,
        _ => Kind::Other,
    }
}

fn cells(row: &Row, screen: Screen) -> impl Iterator<Item = Cell> {
    row.columns()
        .iter()
        .zip(row.values())
        .map(move |(column, value)| Cell::new(value, &column.cql_type, screen))
}

fn write_count(out: &mut dyn Write, rows: Option<u64>) -> io::Result<()> {
    match rows {
        Some(rows) => writeln!(out, "\n({rows} rows)"),
        None => writeln!(out),
    }
}

#[cfg(test)]
mod tests;
