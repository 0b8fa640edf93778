//! Parses JSON Lines, the format of `--format json`: one object on each line.

mod object;

use super::header::{Names, Target};
use super::record::{
    Form, Record, Step, after_line_end, is_line_end, line_length, skip_non_record,
};
use super::values::{Notation, excerpt};
use object::{NON_FINITE, invalid, members_of};
use std::path::Path;

/// Converts JSON objects to records with one field for each column.
pub(super) struct JsonLines {
    pub(super) names: Names,
    pub(super) comment: Option<u8>,
}

impl JsonLines {
    /// Returns whether the input is JSON Lines for these columns. Other JSON is an error.
    pub(super) fn recognizes(&self, input: &[u8], file: Option<&Path>) -> Result<bool, String> {
        let mut input = input.trim_ascii_start();
        while self.comment.is_some() && input.first() == self.comment.as_ref() {
            input = input.split_at(line_length(input)).1.trim_ascii_start();
        }
        // In CSV, a first field that looks like JSON is data unless its first key names a column.
        let object = input.strip_prefix(b"[").unwrap_or(input).trim_ascii_start();
        let Some(members) = object.strip_prefix(b"{") else {
            return Ok(self.has_object_below_title(input, file));
        };
        let is_column = |key: &str| self.names.resolve(key) != Target::Unknown;
        if let Ok(object) = members_of(input.split_at(line_length(input)).0) {
            return Ok(object.keys().any(|key| is_column(key)));
        }
        let mut values = serde_json::Deserializer::from_slice(members).into_iter::<String>();
        if values
            .next()
            .and_then(Result::ok)
            .is_some_and(|key| is_column(&key))
        {
            // The first line may continue beyond the sample.
            if input.starts_with(b"{") && line_length(input) == input.len() {
                return Ok(true);
            }
            return Err(
                "the file is JSON, but its first line is not one complete object. COPY \
                reads JSON Lines, with one object on each line; jq -c '.[]' converts an array. \
                If the file is CSV, specify FORMAT = 'csv'."
                    .to_owned(),
            );
        }
        Ok(false)
    }

    /// Returns whether an object for these columns follows comments, or any text in a file that is named
    /// as JSON Lines. The lines above it are then rejected as not being JSON.
    fn has_object_below_title(&self, input: &[u8], file: Option<&Path>) -> bool {
        const TITLES_MAX: usize = 50;
        let is_named = file.and_then(Path::file_name).is_some_and(|name| {
            name.to_string_lossy()
                .split('.')
                .any(|part| matches!(part, "jsonl" | "ndjson"))
        });
        let is_title = |line: &[u8]| match line {
            [] | [b'#', ..] | [b'/', b'/' | b'*', ..] | [b'-', b'-', ..] => true,
            _ => is_named && !line.starts_with(b"{"),
        };
        input
            .split(|byte| is_line_end(*byte))
            .take(TITLES_MAX)
            .find(|line| !is_title(line))
            .and_then(|line| members_of(line).ok())
            .is_some_and(|object| {
                object
                    .keys()
                    .any(|key| matches!(self.names.resolve(key), Target::Column(_)))
            })
    }

    /// Parses up to `limit` records, without counting lines.
    pub(super) fn sample(&self, mut input: &[u8], is_end: bool, limit: usize) -> Vec<Record> {
        let mut records = Vec::new();
        while records.len() < limit {
            let length = match self.parse(input, is_end, 0) {
                Step::Record(record, length) => {
                    records.push(record);
                    length
                }
                Step::Skip(length) => length,
                Step::Incomplete | Step::Fatal(_) | Step::End => break,
            };
            input = input.split_at(length).1;
        }
        records
    }

    /// Parses the line at the start of `input`.
    pub(super) fn parse(&self, input: &[u8], is_end: bool, line: u64) -> Step {
        if let Some(step) = skip_non_record(input, is_end, self.comment) {
            return step;
        }
        let (text, _) = input.split_at(line_length(input));
        let Some(end) = after_line_end(input, text.len(), is_end) else {
            return Step::Incomplete;
        };
        if text.trim_ascii().is_empty() {
            return Step::Skip(end);
        }
        let mut record = Record::new(line);
        record.raw = text.to_vec();
        record.error = self.push_fields(text, &mut record).err();
        Step::Record(record, end)
    }

    fn push_fields(&self, text: &[u8], record: &mut Record) -> Result<(), String> {
        let mut values = vec![None; self.names.columns.len()];
        for (key, value) in members_of(text)? {
            match self.names.resolve(&key) {
                Target::Column(index) => {
                    if values
                        .get_mut(index)
                        .and_then(|slot| slot.replace(value))
                        .is_some()
                    {
                        return Err(format!("the key {} names a column twice", excerpt(&key)));
                    }
                }
                Target::Skipped => {}
                Target::Unknown | Target::Unnamed => {
                    let key = excerpt(&key);
                    return Err(format!(
                        "the key {key} matches no column. To ignore it, specify SKIPCOLS = {key}."
                    ));
                }
            }
        }
        for (value, column) in values.into_iter().zip(&self.names.columns) {
            match value {
                None => record.push_field(b"", Form::Missing),
                // pandas represents missing text as NaN.
                Some(value)
                    if Notation::is_text(&column.cql_type) && NON_FINITE.contains(&value) =>
                {
                    return Err(format!(
                        "column {}: {} is not text. Write null, or put it in quotes.",
                        column.name,
                        value.escape_ascii()
                    ));
                }
                Some(value) => push_value(value, record)?,
            }
        }
        Ok(())
    }
}

/// Appends a valid JSON value to a record as a field.
pub(super) fn push_value(json: &[u8], record: &mut Record) -> Result<(), String> {
    match json {
        b"null" => record.push_field(b"", Form::Null),
        [b'"', text @ .., b'"'] if !text.contains(&b'\\') => record.push_field(text, Form::Json),
        [b'"', ..] => {
            let text: String = serde_json::from_slice(json).map_err(|error| invalid(&error))?;
            record.push_field(text.as_bytes(), Form::Json);
        }
        _ => record.push_field(json, Form::JsonLiteral),
    }
    Ok(())
}
