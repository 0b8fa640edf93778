//! Reads Parquet files as the records of COPY FROM.
//!
//! Each row becomes the record of a line of JSON. Values are therefore checked and converted as in the
//! other formats, and the error file is JSON Lines that can be corrected and loaded.

use super::CopyCommand;
use super::column::Column;
use super::dataset::{Constant, Part};
use super::decode::SAMPLE_BYTES;
use super::header::{Names, Target};
use super::input::RECORD_BYTES_MAX;
use super::json::push_value;
use super::json_writer::JsonWriter;
use super::layout::{SAMPLE_RECORDS, positional_targets};
use super::open::{Opened, warning};
use super::record::{FileName, Form, Record};
use super::record_source::RecordSource;
use super::row::Converter;
use super::values::{Notation, excerpt};
use quorate_client::ColumnKind;
use quorate_parquet::{Datum, RangeIndex, Reader};
use quorate_value::{Scalar, Value};
use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The start of the name under which pandas stores an unnamed index.
const PANDAS_INDEX: &str = "__index_level_";

const LOST_INDEX: &str = "is a pandas index whose values were lost when the rows were split or \
    filtered. Write the file with index=True, or list the other columns.";

const TRUNCATED: &str = "has timestamps that are truncated to milliseconds. Rows whose keys differ by \
    less than that overwrite each other.";

const DOUBLES_AS_TEXT: &str = "has floating-point numbers that are loaded as text, such as 1.0E7. \
    pandas stores integers in this way if some are missing; convert them with astype('Int64').";

/// Checks the footer and columns of every file, so that a bad one is found before any row is written.
/// `position` receives an estimate of the bytes read.
pub(super) fn open(
    parts: Vec<Part>,
    position: Arc<AtomicU64>,
    command: &CopyCommand,
    table: &[Column],
) -> Result<Opened, String> {
    let options = &command.options;
    options.check_without_csv()?;
    let names = Names {
        columns: table.to_vec(),
        skipped: options.skip_columns.clone(),
    };
    let mut targets = positional_targets(command, &names)?;
    targets.retain(|target| *target != Target::Skipped);
    let mut converter = Converter::new(table, targets.clone(), Notation::new(options));
    let mapping = Mapping {
        names,
        targets,
        columns: converter.columns.clone(),
        has_column_list: command.columns.is_some(),
    };
    let has_dates = mapping.columns.iter().any(|column| {
        matches!(
            column.cql_type.scalar(),
            Some(Scalar::Date | Scalar::Timestamp)
        )
    });
    let mut messages = Vec::new();
    let mut sample = Vec::new();
    let mut sample_bytes = 0;
    for part in &parts {
        let mut part = mapping.open(part)?;
        if messages.is_empty() {
            messages.extend(part.metadata_warning());
            messages.append(&mut part.warnings);
        }
        // A corrupt row is reported when the load reaches it.
        while has_dates
            && sample.len() < SAMPLE_RECORDS
            && sample_bytes < SAMPLE_BYTES
            && let Ok(Some(record)) = part.read(&mapping.columns)
        {
            sample_bytes += record.raw.len();
            sample.push(record);
        }
    }
    let cells = converter.scalars(&sample);
    messages.extend(converter.notation.detect_dates(&cells));
    let records = ParquetRecords {
        mapping,
        parts: parts.into_iter(),
        current: None,
        rows_to_skip: 0,
        finished_bytes: 0,
        position,
        warned: Vec::new(),
    };
    Ok(Opened {
        records: Box::new(records),
        converter,
        header: None,
        dialect: options.dialect(),
        skip_rows: options.skip_rows,
        is_csv: false,
        messages,
    })
}

/// The origin of a loaded column's values in one file.
enum Origin {
    /// The next selected column of the reader.
    File,
    Directory(Datum),
    Index(RangeIndex),
    Missing,
}

impl Origin {
    fn directory(text: Option<String>) -> Self {
        Self::Directory(text.map(Value::Text).map_or(Datum::Null, Datum::Scalar))
    }
}

/// Matches the columns of files with those of the table.
struct Mapping {
    names: Names,
    /// The loaded columns, and the target of each in `names`.
    columns: Vec<Column>,
    targets: Vec<Target>,
    has_column_list: bool,
}

impl Mapping {
    fn open(&self, part: &Part) -> Result<OpenPart, String> {
        let name: Arc<str> = part.path.display().to_string().into();
        let located = |error: &dyn std::fmt::Display| format!("'{name}': {error}");
        let file = File::open(&part.path).map_err(|error| located(&error))?;
        let mut reader = Reader::open(file).map_err(|error| located(&error))?;
        let origins = self
            .origins(part, &mut reader)
            .map_err(|error| located(&error))?;
        let mut warnings = Vec::new();
        for (origin, target) in origins.iter().zip(&self.targets) {
            if matches!(origin, Origin::Missing)
                && let Some((column, _)) = self.directory_of(part, *target)
            {
                warnings.push(warning(&format!(
                    "'{name}': the column {} is not loaded from the directory name. To load it, \
                     use a pattern that ends with /*.parquet.",
                    excerpt(column)
                )));
            }
        }
        Ok(OpenPart {
            warnings,
            doubles_as_text: BTreeSet::new(),
            name,
            bytes: part.bytes,
            reader,
            origins,
        })
    }

    /// Returns the innermost directory of a file's path that is named after a column.
    fn directory_of<'p>(&self, part: &'p Part, target: Target) -> Option<&'p Constant> {
        part.path_constants
            .iter()
            .rfind(|(name, _)| self.names.resolve(name) == target)
    }

    /// Finds each loaded column, and selects it in the reader.
    fn origins(&self, part: &Part, reader: &mut Reader) -> Result<Vec<Origin>, String> {
        let in_file = self.resolve(reader.names().iter())?;
        let in_path = self.resolve(part.constants.iter().map(|(name, _)| name))?;
        let mut origins = Vec::new();
        for (column, target) in self.columns.iter().zip(&self.targets) {
            let find = |targets: &[Target]| targets.iter().position(|other| other == target);
            origins.push(if let Some(index) = find(&in_file) {
                reader.select(index).map_err(|error| error.to_string())?;
                Origin::File
            } else if let Some((_, text)) =
                find(&in_path).and_then(|index| part.constants.get(index))
            {
                Origin::directory(text.clone())
            } else if let Some(index) = reader.range_index()
                && self.names.resolve(&index.name) == *target
            {
                if !index.has_rows(reader.rows()) {
                    return Err(format!("the column {} {LOST_INDEX}", column.name));
                }
                Origin::Index(index.clone())
            } else if let Some((_, text)) = self.directory_of(part, *target)
                && (part.is_from_pattern || self.is_required(column))
            {
                Origin::directory(text.clone())
            } else if self.is_required(column) {
                return Err(format!("the file lacks the column {}", column.name));
            } else {
                Origin::Missing
            });
        }
        Ok(origins)
    }

    fn is_required(&self, column: &Column) -> bool {
        let has_static = self
            .columns
            .iter()
            .any(|other| other.kind == ColumnKind::Static);
        self.has_column_list
            || column.kind == ColumnKind::PartitionKey
            || (column.kind == ColumnKind::Clustering && !has_static)
    }

    fn resolve<'n>(&self, names: impl Iterator<Item = &'n String>) -> Result<Vec<Target>, String> {
        let mut targets = Vec::new();
        for name in names {
            let target = self.names.resolve(name);
            let is_ignored = self.has_column_list || name.starts_with(PANDAS_INDEX);
            let name = excerpt(name);
            if matches!(target, Target::Unknown | Target::Unnamed) && !is_ignored {
                return Err(format!(
                    "the table has no column {name}. To ignore it, specify SKIPCOLS = {name}, or \
                     list the columns to load after the table name."
                ));
            }
            if self.targets.contains(&target) && targets.contains(&target) {
                return Err(format!("the file has the column {name} twice"));
            }
            targets.push(target);
        }
        Ok(targets)
    }
}

struct OpenPart {
    name: Arc<str>,
    bytes: u64,
    reader: Reader,
    origins: Vec<Origin>,
    warnings: Vec<String>,
    /// The text columns that have received whole floating-point numbers.
    doubles_as_text: BTreeSet<String>,
}

impl OpenPart {
    fn metadata_warning(&self) -> Option<String> {
        let key = self.reader.ignored_metadata()?;
        Some(warning(&format!(
            "'{}': the metadata {key} is invalid or does not match the file, and is ignored. \
             Durations and periods may be read as plain numbers, and an index may be missing.",
            self.name
        )))
    }

    fn read(&mut self, columns: &[Column]) -> Result<Option<Record>, String> {
        let row = self.reader.read();
        let Some(row) = row.map_err(|error| format!("'{}', {error}", self.name))? else {
            return Ok(None);
        };
        let mut record = Record::new(self.reader.position());
        record.file = Some(FileName::Parquet(Arc::clone(&self.name)));
        let mut json = JsonWriter::with_limit(RECORD_BYTES_MAX);
        let mut row = row.into_iter();
        json.text.push(b'{');
        for (column, origin) in columns.iter().zip(&self.origins) {
            let datum = match origin {
                Origin::File => row.next(),
                Origin::Directory(datum) => Some(datum.clone()),
                Origin::Index(index) => {
                    Some(Datum::Scalar(Value::Bigint(index.value(record.line - 1))))
                }
                Origin::Missing => None,
            };
            let Some(datum) = datum else {
                record.push_field(b"", Form::Missing);
                continue;
            };
            let pushed = push_value(
                json.member(&column.name, &datum, Some(&column.cql_type)),
                &mut record,
            );
            if json.is_cut {
                record.error = Some(format!(
                    "the row is larger than {} MiB as JSON",
                    RECORD_BYTES_MAX >> 20
                ));
                // The object stays open, so that the incomplete row cannot be loaded from the error file.
                record.raw = json.text;
                return Ok(Some(record));
            }
            pushed?;
            if std::mem::take(&mut json.has_whole_double_as_text) {
                self.doubles_as_text.insert(column.name.clone());
            }
            if let Some(mismatch) = json.mismatch.take() {
                record.error = Some(format!("column {}: {mismatch}", column.name));
            }
        }
        json.text.push(b'}');
        record.raw = json.text;
        Ok(Some(record))
    }
}

struct ParquetRecords {
    mapping: Mapping,
    parts: std::vec::IntoIter<Part>,
    current: Option<OpenPart>,
    rows_to_skip: u64,
    finished_bytes: u64,
    position: Arc<AtomicU64>,
    /// The warnings that have been given, each with its column.
    warned: Vec<(String, &'static str)>,
}

impl RecordSource for ParquetRecords {
    fn next(&mut self) -> Result<Option<Record>, String> {
        loop {
            if let Some(part) = &mut self.current {
                if let Some(record) = part.read(&self.mapping.columns)? {
                    let share = part.reader.position() as f64 / part.reader.rows() as f64;
                    let bytes = self.finished_bytes + (part.bytes as f64 * share) as u64;
                    self.position.store(bytes, Ordering::Relaxed);
                    return Ok(Some(record));
                }
                self.finished_bytes += part.bytes;
            }
            // The pages of this file are freed before the next footer is read.
            self.current = None;
            let Some(part) = self.parts.next() else {
                return Ok(None);
            };
            let reader = &mut self.current.insert(self.mapping.open(&part)?).reader;
            reader.seek(self.rows_to_skip);
            self.rows_to_skip -= reader.position();
        }
    }

    fn skip(&mut self, count: u64) -> u64 {
        self.rows_to_skip = count;
        count
    }

    fn take_warning(&mut self) -> Option<String> {
        let part = self.current.as_ref()?;
        let (name, text) = part
            .reader
            .truncated_columns()
            .map(|name| (name, TRUNCATED))
            .chain(
                part.doubles_as_text
                    .iter()
                    .map(|name| (name.as_str(), DOUBLES_AS_TEXT)),
            )
            .find(|pending| {
                !self
                    .warned
                    .iter()
                    .any(|(name, text)| (name.as_str(), *text) == *pending)
            })?;
        self.warned.push((name.to_owned(), text));
        Some(format!("column {name} {text}"))
    }
}
