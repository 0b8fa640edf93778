//! Matches the names in a header, or the keys of a JSON object, with columns.

use super::column::Column;
use super::record::Record;
use super::values::excerpt;
use quorate_client::ColumnKind;

/// The destination of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// An index into [`Names::columns`].
    Column(usize),
    /// A field named in SKIPCOLS.
    Skipped,
    /// A field without a name, which must be empty.
    Unnamed,
    /// A name that matches no column.
    Unknown,
}

/// The names that a file may use.
#[derive(Debug, Clone)]
pub(super) struct Names {
    pub(super) columns: Vec<Column>,
    pub(super) skipped: Vec<String>,
}

impl Names {
    /// Finds a name as written, then in lower case, and then ignoring case, spaces and
    /// punctuation if exactly one column matches in that way.
    pub(super) fn resolve(&self, name: &str) -> Target {
        let name = name.trim_start_matches('\u{feff}').trim();
        if name.is_empty() {
            return Target::Unnamed;
        }
        if self.skipped.iter().any(|skipped| skipped == name) {
            return Target::Skipped;
        }
        let find = |name: &str| self.columns.iter().position(|column| column.name == name);
        let mut found = find(name).or_else(|| find(&name.to_lowercase()));
        if found.is_none() {
            if self
                .skipped
                .iter()
                .any(|skipped| skipped.eq_ignore_ascii_case(name))
            {
                return Target::Skipped;
            }
            let wanted = simplified(name);
            let columns = self.columns.iter().enumerate();
            let mut similar = columns.filter(|(_, column)| simplified(&column.name) == wanted);
            if let (Some((index, _)), None) = (similar.next(), similar.next()) {
                found = (!wanted.is_empty()).then_some(index);
            }
        }
        match found.and_then(|index| Some((index, self.columns.get(index)?))) {
            Some((_, column)) if self.skipped.contains(&column.name) => Target::Skipped,
            Some((index, _)) => Target::Column(index),
            None => Target::Unknown,
        }
    }

    pub(super) fn targets(&self, header: &Record) -> Vec<Target> {
        header.texts().map(|name| self.resolve(&name)).collect()
    }

    /// Counts the fields of a record that name a column.
    pub(super) fn matches(&self, record: &Record) -> usize {
        let targets = self.targets(record);
        targets
            .iter()
            .filter(|target| matches!(target, Target::Column(_)))
            .count()
    }

    /// Returns the targets of a header, or the reason why the record is not a usable header.
    pub(super) fn read_header(&self, header: &Record) -> Result<Vec<Target>, String> {
        let line = header.line;
        let targets = self.targets(header);
        for (position, (target, name)) in targets.iter().zip(header.texts()).enumerate() {
            if *target == Target::Unknown {
                let known: Vec<&str> = self
                    .columns
                    .iter()
                    .map(|column| column.name.as_str())
                    .collect();
                let name = excerpt(&name);
                let advice = delimiter_hint(header).unwrap_or_else(|| {
                    format!(
                        " To ignore the field, specify SKIPCOLS = {name}. To load the fields by \
                         position, list the columns after the table name."
                    )
                });
                return Err(format!(
                    "the header in line {line} has the name {name}, but the columns are {}.{advice}",
                    known.join(", ")
                ));
            }
            if matches!(target, Target::Column(_))
                && targets
                    .iter()
                    .take(position)
                    .any(|earlier| earlier == target)
            {
                return Err(format!(
                    "the header in line {line} names the column {} twice",
                    excerpt(&name)
                ));
            }
        }
        for (index, column) in self.columns.iter().enumerate() {
            if column.kind == ColumnKind::PartitionKey && !targets.contains(&Target::Column(index))
            {
                return Err(format!(
                    "the header in line {line} lacks the key column {}",
                    column.name
                ));
            }
        }
        Ok(targets)
    }
}

fn simplified(name: &str) -> String {
    name.chars()
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

/// The delimiters that are detected, in order of preference.
pub(super) const DELIMITERS: [u8; 4] = *b",;\t|";

/// Formats the DELIMITER option as the user would type it.
pub(super) fn delimiter_option(delimiter: u8) -> String {
    format!("DELIMITER = '{}'", delimiter.escape_ascii())
}

/// Suggests a delimiter if the record is a single field that contains a common one.
pub(super) fn delimiter_hint(record: &Record) -> Option<String> {
    let (field, _) = record.fields().next().filter(|_| record.len() == 1)?;
    let delimiter = DELIMITERS
        .into_iter()
        .find(|delimiter| field.contains(delimiter))?;
    Some(format!(
        " The file may need {}.",
        delimiter_option(delimiter)
    ))
}
