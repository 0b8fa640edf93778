//! Tests of COPY and scripts with files as other programs write them. Most use [`load`], which runs
//! the import up to the point where rows would be sent.

mod formats;
mod layouts;
mod round_trip;
mod sessions;
mod values;

use super::CopyCommand;
use super::column::Column;
use super::open::{open, warning};
use quorate_client::{ColumnKind, CqlType, Value};
use quorate_value::{Scalar, UserType};
use std::io::{Cursor, Write};
use std::sync::Arc;

/// A table with an integer key and a text column.
const NOTES: &str = "k int; note text";

const HEADER: &str = "WITH HEADER = true";

/// Parses columns such as `k int; c int clustering`. The first one is the partition key.
fn table(definition: &str) -> Vec<Column> {
    let place = Arc::new(UserType {
        keyspace: "ks".to_owned(),
        name: "place".to_owned(),
        fields: vec![
            ("city".to_owned(), Scalar::Text.into()),
            ("code".to_owned(), Scalar::Int.into()),
        ],
    });
    let columns = definition.split("; ").enumerate().map(|(index, column)| {
        let (name, rest) = column.split_once(' ').unwrap();
        let (type_name, kind) = match rest.rsplit_once(' ') {
            _ if index == 0 => (rest, ColumnKind::PartitionKey),
            Some((type_name, "clustering")) => (type_name, ColumnKind::Clustering),
            Some((type_name, "static")) => (type_name, ColumnKind::Static),
            _ => (rest, ColumnKind::Regular),
        };
        let cql_type = CqlType::from_name_with(type_name, &|name| {
            (name == "place").then(|| Arc::clone(&place))
        });
        Column {
            name: name.to_owned(),
            cql_type: cql_type.unwrap(),
            kind,
        }
    });
    columns.collect()
}

/// The result of reading a file.
#[derive(Debug, Default)]
struct Loaded {
    /// The values of each row in the order of the table, joined with `|`.
    rows: Vec<String>,
    errors: Vec<String>,
    messages: Vec<String>,
}

impl Loaded {
    /// Asserts these rows, and no errors or warnings.
    #[track_caller]
    fn gives(&self, rows: &[&str]) {
        assert_eq!(self.rows, rows, "{self:?}");
        assert!(self.errors.is_empty(), "{self:?}");
        assert!(!self.messages.concat().contains("Warning"), "{self:?}");
    }

    /// Asserts these rows, no errors, and a warning that contains `text`.
    #[track_caller]
    fn warns(&self, rows: &[&str], text: &str) {
        assert_eq!(self.rows, rows, "{self:?}");
        assert!(self.errors.is_empty(), "{self:?}");
        let is_it = |message: &String| message.starts_with("Warning") && message.contains(text);
        assert!(self.messages.iter().any(is_it), "{self:?}");
    }

    /// Asserts these rows, and an error that contains `text`.
    #[track_caller]
    fn fails(&self, rows: &[&str], text: &str) {
        assert_eq!(self.rows, rows, "{self:?}");
        assert!(
            self.errors.iter().any(|error| error.contains(text)),
            "{self:?}"
        );
        assert!(!self.errors.concat().contains(char::is_control), "{self:?}");
    }
}

/// Reads a file. `clauses` is an optional column list followed by an optional WITH clause.
fn load(definition: &str, data: impl AsRef<[u8]>, clauses: &str) -> Loaded {
    let (list, options) = clauses.split_at(clauses.find("WITH").unwrap_or(clauses.len()));
    let command = CopyCommand::parse(&format!("COPY t {list} FROM 'f' {options}")).unwrap();
    let mut loaded = Loaded::default();
    let result = read_rows(&table(definition), data.as_ref(), &command, &mut loaded);
    loaded.errors.extend(result.err());
    loaded
}

fn read_rows(
    table: &[Column],
    data: &[u8],
    command: &CopyCommand,
    loaded: &mut Loaded,
) -> Result<(), String> {
    let mut opened = open(Box::new(Cursor::new(data.to_vec())), command, table)?;
    loaded.messages = opened.messages;
    for _ in 0..opened.skip_rows {
        opened.records.next()?;
    }
    while let Some(record) = opened.records.next()? {
        match opened.converter.convert(&record) {
            Ok(Some(row)) => loaded
                .rows
                .push(show(table, &opened.converter.columns, &row.values)),
            Ok(None) => {}
            Err(error) => loaded.errors.push(error),
        }
    }
    let pending = opened.records.take_warning();
    let warnings = pending.iter().chain(&opened.converter.warnings);
    loaded.messages.extend(warnings.map(|text| warning(text)));
    Ok(())
}

fn show(table: &[Column], columns: &[Column], values: &[Value]) -> String {
    let texts = table.iter().map(|column| {
        let position = columns.iter().position(|loaded| loaded == column);
        let text = position.and_then(|position| values[position].to_text(&column.cql_type));
        text.unwrap_or_else(|| "<null>".to_owned())
    });
    texts.collect::<Vec<_>>().join("|")
}

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

fn utf16(text: &str, encode: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(encode).collect()
}
