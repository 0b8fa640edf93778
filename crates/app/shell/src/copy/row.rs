//! Converts a record to the values of a row, and checks its primary key.

use super::column::Column;
use super::header::{Target, delimiter_hint};
use super::input::RECORD_BYTES_MAX;
use super::parts::is_divisible;
use super::record::{Form, Record};
use super::values::{Notation, Warning, excerpt, excerpt_of_bytes};
use quorate_client::{ColumnKind, REQUEST_BYTES_MAX, Value};
use quorate_value::Scalar;

/// The values of a record.
#[derive(Debug)]
pub(super) struct Row {
    /// One value for each of [`Converter::columns`].
    pub(super) values: Vec<Value>,
    /// The size of the values that have a variable size.
    pub(super) bytes: usize,
    /// Whether the record describes a partition that has static values but no rows.
    pub(super) is_static_only: bool,
}

/// Converts the records of one file.
#[derive(Debug, Clone)]
pub(super) struct Converter {
    /// The columns that are loaded, in the order of their fields.
    pub(super) columns: Vec<Column>,
    /// The destination of each field. [`Target::Column`] indexes `columns`.
    targets: Vec<Target>,
    pub(super) notation: Notation,
    /// The text of the header, until a row that repeats it has been reported.
    pub(super) header: Option<Vec<u8>>,
    /// Warnings that the caller has not yet taken.
    pub(super) warnings: Vec<String>,
    /// Each kind of warning is given once for each column.
    warned: Vec<(usize, Warning)>,
}

impl Converter {
    /// Creates a converter for `targets`, which index `known`.
    pub(super) fn new(known: &[Column], mut targets: Vec<Target>, notation: Notation) -> Self {
        let mut columns = Vec::new();
        for target in &mut targets {
            if let Target::Column(index) = target {
                let position = columns.len();
                columns.extend(known.get(*index).cloned());
                *index = position;
            }
        }
        Self {
            columns,
            targets,
            notation,
            header: None,
            warnings: Vec::new(),
            warned: Vec::new(),
        }
    }

    /// Returns the number of fields in a record.
    pub(super) fn width(&self) -> usize {
        self.targets.len()
    }

    /// Allows empty fields at the end if all records have the same number of them. In single
    /// records, they more likely result from a delimiter that should have been quoted.
    pub(super) fn allow_trailing_delimiters(&mut self, records: &[&Record]) {
        let width = self.width();
        let length = records.first().map_or(0, |record| record.len());
        let is_padded = |record: &&Record| {
            record.len() == length && record.texts().skip(width).all(|text| text.is_empty())
        };
        if length > width && records.iter().all(is_padded) {
            self.targets.resize(length, Target::Unnamed);
        }
    }

    pub(super) fn has_width(&self, record: &Record) -> bool {
        let missing = self.targets.get(record.len()..);
        missing.is_some_and(|missing| missing.iter().all(|target| *target == Target::Unnamed))
    }

    /// Returns the fields of a record that are loaded, each with its column.
    pub(super) fn cells<'c, 'r>(
        &'c self,
        record: &'r Record,
    ) -> impl Iterator<Item = (&'c Column, &'r [u8])> {
        self.targets
            .iter()
            .zip(record.fields())
            .filter_map(|(target, (content, _))| match target {
                Target::Column(index) => Some((self.columns.get(*index)?, content)),
                _ => None,
            })
    }

    /// Returns the fields of scalar columns, from which the notation is detected.
    pub(super) fn scalars<'r>(
        &self,
        records: impl IntoIterator<Item = &'r Record>,
    ) -> Vec<(Scalar, &'r str)> {
        records
            .into_iter()
            .flat_map(|record| self.cells(record))
            .filter_map(|(column, content)| {
                Some((column.cql_type.scalar()?, str::from_utf8(content).ok()?))
            })
            .collect()
    }

    /// Returns whether both converters load the same fields into the same columns.
    pub(super) fn has_same_fields(&self, other: &Self) -> bool {
        self.columns == other.columns && self.targets == other.targets
    }

    /// Returns whether the record is a valid row.
    pub(super) fn accepts(&self, record: &Record) -> bool {
        self.read(record, &mut Vec::new()).is_ok()
    }

    /// Converts a record, or returns `None` for a blank one. An error names the line and column.
    pub(super) fn convert(&mut self, record: &Record) -> Result<Option<Row>, String> {
        let mut warnings = Vec::new();
        let row = self.read(record, &mut warnings);
        // White space is a valid text key, so a blank record that is a valid row is kept, unless
        // it is a line of spaces only.
        if record.is_blank() && (row.is_err() || record.raw.trim_ascii().is_empty()) {
            return Ok(None);
        }
        for (index, warning, text) in warnings {
            if let Some(column) = self
                .columns
                .get(index)
                .filter(|_| !self.warned.contains(&(index, warning)))
            {
                self.warned.push((index, warning));
                self.warnings.push(format!(
                    "{}: {} {warning}",
                    location(record, column),
                    excerpt(text)
                ));
            }
        }
        if row.is_ok()
            && self
                .header
                .take_if(|header| *header == record.raw)
                .is_some()
        {
            let position = record.position();
            self.warnings.push(format!(
                "{position} repeats the header, and is loaded as data."
            ));
        }
        row.map(Some)
    }

    fn read<'r>(
        &self,
        record: &'r Record,
        warnings: &mut Vec<(usize, Warning, &'r str)>,
    ) -> Result<Row, String> {
        self.check_shape(record)
            .map_err(|problem| format!("{}: {problem}", record.position()))?;
        let mut values = Vec::with_capacity(self.columns.len());
        let mut bytes = 0;
        for (target, (content, form)) in self.targets.iter().zip(record.fields()) {
            let Target::Column(index) = *target else {
                continue;
            };
            let Some(column) = self.columns.get(index) else {
                continue;
            };
            let located = |problem: &str| format!("{}: {problem}", location(record, column));
            let text = std::str::from_utf8(content).map_err(|_| located(INVALID_ENCODING))?;
            let mut warning = None;
            let value = self
                .notation
                .read(&column.cql_type, text, form, &mut warning);
            let value = value.map_err(|problem| located(&problem))?;
            let value_bytes = match &value {
                Value::Text(text) => text.len(),
                Value::Wire(wire) => wire.len(),
                _ => 0,
            };
            if value_bytes > REQUEST_BYTES_MAX && !is_divisible(column) {
                return Err(located(&format!(
                    "the value is larger than {} MiB, the limit of a request",
                    REQUEST_BYTES_MAX >> 20
                )));
            }
            bytes += value_bytes;
            if bytes > RECORD_BYTES_MAX {
                return Err(located(&format!(
                    "the row is larger than {} MiB, the limit of a record",
                    RECORD_BYTES_MAX >> 20
                )));
            }
            values.push(value);
            warnings.extend(warning.map(|warning| (index, warning, text)));
        }
        let is_static_only = self.check_key(record, &values)?;
        Ok(Row {
            values,
            bytes,
            is_static_only,
        })
    }

    fn check_shape(&self, record: &Record) -> Result<(), String> {
        if let Some(error) = &record.error {
            return Err(error.clone());
        }
        if !self.has_width(record) {
            let hint = if record.len() < self.width() {
                delimiter_hint(record).unwrap_or_default()
            } else if record
                .fields()
                .any(|(content, form)| form == Form::Plain && content.starts_with(b" \""))
            {
                " If spaces follow the delimiters, specify TRIM = true.".to_owned()
            } else {
                " A value that contains the delimiter must be quoted.".to_owned()
            };
            return Err(format!(
                "expected {} fields, but found {} in {}.{hint}",
                self.width(),
                record.len(),
                excerpt_of_bytes(&record.raw)
            ));
        }
        for (position, (target, (content, _))) in
            self.targets.iter().zip(record.fields()).enumerate()
        {
            if *target == Target::Unnamed && !content.trim_ascii().is_empty() {
                return Err(format!(
                    "field {} has the value {}, but no column name. To ignore the field, give it a \
                     name in the header or the column list, and specify that name in SKIPCOLS.",
                    position + 1,
                    excerpt_of_bytes(content)
                ));
            }
        }
        Ok(())
    }

    /// Checks that the primary key is present. Returns true if only the partition key and static
    /// columns have values, in which case the clustering key is not needed.
    fn check_key(&self, record: &Record, values: &[Value]) -> Result<bool, String> {
        let is_null = |value: &Value| matches!(value, Value::Null | Value::Unset);
        let cells = || self.columns.iter().zip(values);
        let is_static_only = cells()
            .any(|(column, value)| column.kind == ColumnKind::Static && !is_null(value))
            && cells().all(|(column, value)| column.is_per_partition() || is_null(value));
        let is_single_key = || {
            cells()
                .filter(|(column, _)| column.kind == ColumnKind::PartitionKey)
                .count()
                == 1
        };
        let missing = cells().find(|(column, value)| match column.kind {
            ColumnKind::PartitionKey => {
                is_null(value)
                    || (matches!(value, Value::Text(text) if text.is_empty()) && is_single_key())
            }
            ColumnKind::Clustering => is_null(value) && !is_static_only,
            ColumnKind::Static | ColumnKind::Regular => false,
        });
        match missing {
            Some((column, _)) => Err(format!(
                "{}: the key column {} is empty",
                record.position(),
                column.name
            )),
            None => Ok(is_static_only),
        }
    }
}

const INVALID_ENCODING: &str = "the text is not valid in the expected encoding, which is UTF-8 by \
    default. Specify the encoding of the file, for example ENCODING = 'cp1252'.";

fn location(record: &Record, column: &Column) -> String {
    format!("{}, column {}", record.position(), column.name)
}
