//! Detects the layout of a file from its first records: the format, the delimiter, the position of
//! the header, and the notation of values. A property that an option specifies is not detected.
//!
//! A layout is built for each candidate delimiter, and the one that fits the table best is used.
//! The comma wins a tie.

use super::CopyCommand;
use super::column::Column;
use super::csv::{Sample, Syntax};
use super::escape_detection::Trials;
use super::header::{DELIMITERS, Names, Target, delimiter_option};
use super::input::Parser;
use super::json::JsonLines;
use super::options::{CopyOptions, FileFormat};
use super::record::{Form, Record, line_length};
use super::row::Converter;
use super::values::{Notation, detect_notation};
use std::cmp::Reverse;
use std::path::Path;

/// The number of records from which the layout is detected.
pub(super) const SAMPLE_RECORDS: usize = 1_000;

/// The number of records that are searched for the header.
const HEADER_SEARCH_RECORDS: usize = 50;

/// The layout of a file.
pub(super) struct Layout {
    pub(super) parser: Parser,
    pub(super) converter: Converter,
    pub(super) header: Option<Record>,
    /// The number of records before the data: titles and the header.
    pub(super) leading_records: usize,
    /// The number of data records to skip: SKIPROWS, less the titles that it covers.
    pub(super) skip_rows: u64,
    /// Detected properties that the user should know about.
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The fit of a candidate delimiter. Fields are compared in order, and greater is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    header_matches: usize,
    valid_records: usize,
    records_with_width: usize,
}

struct Candidate {
    delimiter: u8,
    score: Score,
    /// Whether the delimiter splits the header, or most records, into the expected fields.
    is_plausible: bool,
    layout: Result<Layout, String>,
}

impl Layout {
    /// Detects the layout of a file that begins with `input`.
    pub(super) fn detect(
        input: &[u8],
        is_end: bool,
        command: &CopyCommand,
        table: &[Column],
    ) -> Result<Self, String> {
        let options = &command.options;
        let names = Names {
            columns: table.to_vec(),
            skipped: options.skip_columns.clone(),
        };
        let detector = Detector {
            positional: positional_targets(command, &names)?,
            has_column_list: command.columns.is_some(),
            declared_delimiter: declared_delimiter(input),
            input,
            is_end,
            options,
            names,
        };
        match detector.json(command.file.as_deref())? {
            Some(layout) => Ok(layout),
            None => detector.csv(),
        }
    }

    fn new(parser: Parser, converter: Converter, options: &CopyOptions) -> Self {
        Self {
            parser,
            converter,
            header: None,
            leading_records: 0,
            skip_rows: options.skip_rows,
            notes: Vec::new(),
            warnings: Vec::new(),
        }
    }
}

/// Returns the targets of the column list, or of all columns if there is no list.
pub(super) fn positional_targets(
    command: &CopyCommand,
    names: &Names,
) -> Result<Vec<Target>, String> {
    let all: Vec<String> = names
        .columns
        .iter()
        .map(|column| column.name.clone())
        .collect();
    let listed = command.columns.as_ref().unwrap_or(&all);
    let targets = listed
        .iter()
        .map(|name| match all.iter().position(|column| column == name) {
            _ if names.skipped.contains(name) => Ok(Target::Skipped),
            Some(index) => Ok(Target::Column(index)),
            None => Err(format!(
                "column {name} does not exist in table {}",
                command.table
            )),
        });
    targets.collect()
}

/// Reads a first line such as `sep=;`, which declares the delimiter to Excel.
fn declared_delimiter(input: &[u8]) -> Option<u8> {
    match input.split_at(line_length(input)).0 {
        [b's', b'e', b'p', b'=', delimiter] if DELIMITERS.contains(delimiter) => Some(*delimiter),
        _ => None,
    }
}

struct Detector<'a> {
    input: &'a [u8],
    is_end: bool,
    options: &'a CopyOptions,
    names: Names,
    positional: Vec<Target>,
    has_column_list: bool,
    declared_delimiter: Option<u8>,
}

impl Detector<'_> {
    fn converter(&self, targets: &[Target]) -> Converter {
        Converter::new(
            &self.names.columns,
            targets.to_vec(),
            Notation::new(self.options),
        )
    }

    fn json(&self, file: Option<&Path>) -> Result<Option<Layout>, String> {
        let options = self.options;
        let mut targets = self.positional.clone();
        targets.retain(|target| *target != Target::Skipped);
        let converter = self.converter(&targets);
        let json = JsonLines {
            names: Names {
                columns: converter.columns.clone(),
                skipped: self.names.skipped.clone(),
            },
            comment: options.comment,
        };
        let is_json = match options.format {
            Some(format) => format == FileFormat::Json,
            None => options.delimiter.is_none() && json.recognizes(self.input, file)?,
        };
        if !is_json {
            return Ok(None);
        }
        let sample = json.sample(self.input, self.is_end, SAMPLE_RECORDS);
        let cells = converter.scalars(&sample);
        let mut layout = Layout::new(Parser::Json(json), converter, options);
        layout
            .notes
            .extend(layout.converter.notation.detect_dates(&cells));
        Ok(Some(layout))
    }

    fn csv(&self) -> Result<Layout, String> {
        if let Some(delimiter) = self.options.delimiter.or(self.declared_delimiter) {
            return self.candidate(delimiter).layout;
        }
        let mut best = self.candidate(b',');
        let mut rival = None;
        let dialect = self.options.dialect();
        for delimiter in DELIMITERS.into_iter().skip(1) {
            if !self.input.contains(&delimiter)
                || [dialect.quote, dialect.escape].contains(&delimiter)
            {
                continue;
            }
            let candidate = self.candidate(delimiter);
            if candidate.is_plausible && candidate.score > best.score {
                (best, rival) = (candidate, None);
            } else if candidate.is_plausible && candidate.score == best.score {
                rival = Some(delimiter);
            }
        }
        let mut layout = best.layout?;
        let chosen = delimiter_option(best.delimiter);
        if let Some(rival) = rival {
            layout.warnings.push(format!(
                "the file is read with {chosen}, but {} fits as well. Specify the delimiter.",
                delimiter_option(rival)
            ));
        } else if best.delimiter != b',' {
            layout.notes.insert(0, format!("Detected {chosen}."));
        }
        Ok(layout)
    }

    fn candidate(&self, delimiter: u8) -> Candidate {
        let syntax = self.options.syntax(delimiter);
        let escapes = if syntax.detects_escapes && self.input.contains(&b'\\') {
            Trials::new(syntax, self.input, self.is_end, SAMPLE_RECORDS)
                .choose(None, false)
                .escapes
        } else {
            syntax.escapes
        };
        let sample =
            Syntax { escapes, ..syntax }.sample(self.input, self.is_end, 1, SAMPLE_RECORDS);
        let layout = self.layout(syntax, &sample);
        let mut score = Score::default();
        let is_plausible = if let Ok(layout) = &layout {
            let (converter, data) = (&layout.converter, data_records(&sample, layout));
            score.header_matches = layout
                .header
                .as_ref()
                .map_or(0, |header| self.names.matches(header));
            score.valid_records = data
                .iter()
                .filter(|record| converter.accepts(record))
                .count();
            score.records_with_width = data
                .iter()
                .filter(|record| converter.has_width(record))
                .count();
            converter.width() > 1
                && (score.header_matches > 1 || score.records_with_width * 2 > data.len())
        } else {
            // The delimiter under which most names match gives the most useful error.
            let records = sample.records.iter().take(HEADER_SEARCH_RECORDS);
            let split = records.filter(|record| record.len() > 1);
            score.header_matches = split
                .map(|record| self.names.matches(record))
                .max()
                .unwrap_or(0);
            score.header_matches > 0
        };
        Candidate {
            delimiter,
            score,
            is_plausible,
            layout,
        }
    }

    fn layout(&self, syntax: Syntax, sample: &Sample) -> Result<Layout, String> {
        let options = self.options;
        let first = usize::from(self.declared_delimiter.is_some());
        let position = self.find_header(sample, first)?;
        let header = position.and_then(|position| sample.records.get(position));
        let targets = match header {
            Some(header) if !self.has_column_list => self.names.read_header(header)?,
            _ => self.positional.clone(),
        };
        let mut layout = Layout::new(Parser::Csv(syntax), self.converter(&targets), options);
        layout.header = header.cloned();
        layout.converter.header = header.map(|header| header.raw.clone());
        layout.leading_records = position.map_or(first, |position| position + 1);

        // SKIPROWS may have been given to skip the titles, counted as records or as lines.
        let titles = position.unwrap_or(first) as u64;
        if titles > 0 {
            let lines = header.map_or(titles, |header| header.line - 1);
            layout.skip_rows = if options.skip_rows <= lines {
                0
            } else {
                options.skip_rows - titles
            };
        }
        if let Some(header) = header {
            self.describe_header(header, titles > first as u64, &mut layout);
        }

        let data = data_records(sample, &layout);
        layout.converter.allow_trailing_delimiters(&data);
        let converter = &layout.converter;
        let data: Vec<&Record> = data
            .into_iter()
            .filter(|record| converter.has_width(record))
            .collect();
        let cells = converter.scalars(data.iter().copied());
        let notation = &mut layout.converter.notation;
        layout
            .notes
            .extend(detect_notation(notation, &cells, syntax.delimiter));
        if self.quotes_every_field(syntax, &data) {
            notation.quoted_null = true;
        }
        Ok(layout)
    }

    /// Returns the index of the header among the records.
    fn find_header(&self, sample: &Sample, first: usize) -> Result<Option<usize>, String> {
        let options = self.options;
        let is_required = options.header == Some(true);
        // Without HEADER, SKIPROWS is the usual way to skip a header.
        if options.header == Some(false) || (!is_required && options.skip_rows > 0) {
            return Ok(None);
        }
        let records = || {
            sample
                .records
                .iter()
                .enumerate()
                .take(HEADER_SEARCH_RECORDS)
                .skip(first)
        };
        if records().next().is_none() {
            return match &sample.fatal {
                Some(message) => Err(message.clone()),
                None if self.is_end || !is_required => Ok(None),
                None => Err("the header is too long. A closing quote may be missing.".to_owned()),
            };
        }
        // Unless a header is required, a single matching word is taken for data.
        let listed = self
            .positional
            .iter()
            .filter(|target| **target != Target::Skipped)
            .count();
        let least = if self.has_column_list { listed } else { 1 };
        let found = records().find_map(|(position, record)| {
            let targets = self.names.read_header(record).ok()?;
            let converter = self.converter(if self.has_column_list {
                &self.positional
            } else {
                &targets
            });
            let is_word = !is_required
                && record.len() == 1
                && (self.positional.len() > 1 || converter.accepts(record));
            (self.names.matches(record) >= least && !is_word)
                .then_some((position, record, converter))
        });
        let takes_names = is_required && !self.has_column_list;
        if let Some((position, header, converter)) = found {
            let is_data = |record: &Record| {
                record.texts().filter(|text| !text.is_empty()).count() >= converter.width().min(2)
                    && !record.raw.starts_with(b"#")
                    && converter.accepts(record)
            };
            let is_skipped = position as u64 <= options.skip_rows;
            match records()
                .take(position - first)
                .find(|(_, record)| !is_skipped && is_data(record))
            {
                None => return Ok(Some(position)),
                Some((_, record)) if takes_names => {
                    return Err(format!(
                        "line {} looks like data, but the header is in line {}. Move the header to \
                         the top, or specify SKIPROWS = {position} to ignore the lines above it.",
                        record.line, header.line
                    ));
                }
                Some(_) => {}
            }
        }
        if takes_names {
            // No record is a usable header. The closest one gives the most useful error.
            let closest = records().min_by_key(|(_, record)| Reverse(self.names.matches(record)));
            return Ok(closest.map(|(position, _)| position));
        }
        if let Some((_, record)) = records().next().filter(|_| !is_required) {
            let matches = self.names.matches(record);
            if matches >= 2 && matches * 2 >= record.len() && matches < record.len() {
                return Err(format!(
                    "line {} may be a header, but only {matches} of its {} fields are column names. \
                     Specify HEADER = true if it is one, or HEADER = false to load it as data.",
                    record.line,
                    record.len()
                ));
            }
        }
        Ok(is_required.then_some(first))
    }

    /// Reports the choice of the header, and conflicts between the header and the column list.
    fn describe_header(&self, header: &Record, has_titles: bool, layout: &mut Layout) {
        let line = header.line;
        if has_titles {
            layout.notes.push(format!(
                "The header is in line {line}. The lines above it are skipped."
            ));
        }
        if self.options.header.is_none() {
            layout.warnings.push(format!(
                "line {line} consists of column names and is read as a header. Specify \
                 HEADER = true to confirm this, or HEADER = false to load it as data."
            ));
        }
        if !self.has_column_list {
            return;
        }
        let named = self.names.targets(header);
        let is_displaced = |(named, listed): (&Target, &Target)| {
            matches!(named, Target::Column(_)) && named != listed && self.positional.contains(named)
        };
        if named.iter().zip(&self.positional).any(is_displaced) {
            layout.warnings.push(format!(
                "the header in line {line} names the columns in a different order than the column \
                 list. The column list is used. Omit it to load the fields by their names."
            ));
        } else if self.names.matches(header) == 0 && layout.converter.accepts(header) {
            let is_typed = layout.converter.cells(header).any(|(column, content)| {
                !content.is_empty() && !Notation::is_text(&column.cql_type)
            });
            if is_typed {
                layout.warnings.push(format!(
                    "line {line} looks like data, but is skipped because of HEADER = true."
                ));
            }
        }
    }

    /// Returns whether the writer quotes every field, so that quotes do not distinguish text from
    /// null.
    fn quotes_every_field(&self, syntax: Syntax, data: &[&Record]) -> bool {
        let mut dialect = self.options.dialect();
        dialect.delimiter = syntax.delimiter;
        let fields = || data.iter().flat_map(|record| record.fields());
        fields().all(|(_, form)| form == Form::Quoted)
            && fields().any(|(content, _)| {
                !content.is_empty()
                    && content != self.options.null.as_bytes()
                    && !dialect.needs_quotes(content)
            })
    }
}

/// Returns the records of a sample that are neither skipped nor blank.
fn data_records<'s>(sample: &'s Sample, layout: &Layout) -> Vec<&'s Record> {
    let data = || {
        sample
            .records
            .iter()
            .skip(layout.leading_records)
            .filter(|record| !record.is_blank())
    };
    // If SKIPROWS covers the whole sample, the skipped records are the only evidence.
    let skipped = usize::try_from(layout.skip_rows).unwrap_or(usize::MAX);
    let skipped = if skipped < data().count() { skipped } else { 0 };
    data().skip(skipped).collect()
}
