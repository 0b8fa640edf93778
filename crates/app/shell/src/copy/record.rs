//! One record of an input file, split into fields but not yet converted to values.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// The maximum number of fields in a record. Each takes many times the memory of its delimiter.
pub(super) const FIELDS_MAX: usize = 100_000;

/// The file that a record is from.
#[derive(Debug, Clone)]
pub(super) enum FileName {
    /// One of several CSV or JSON files.
    Text(Arc<str>),
    Parquet(Arc<str>),
}

/// The position of a record, for messages.
#[derive(Debug)]
pub(super) struct Position {
    number: u64,
    file: Option<FileName>,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.file {
            Some(FileName::Text(file)) => write!(f, "'{file}', line {}", self.number),
            Some(FileName::Parquet(file)) => write!(f, "'{file}', row {}", self.number),
            None => write!(f, "line {}", self.number),
        }
    }
}

/// The notation of a field, which decides whether the field can mean null.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// A CSV field without quotes.
    Plain,
    /// A CSV field in quotes.
    Quoted,
    /// A JSON string.
    Json,
    /// A JSON number, boolean, array or object. Its numbers have JSON's notation, whatever the options say.
    JsonLiteral,
    /// A JSON null.
    Null,
    /// A column that a JSON object does not mention.
    Missing,
}

/// A CSV record, a line of JSON or a row of a Parquet file.
#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    /// The number of its first line or its row, starting at 1.
    pub(super) line: u64,
    /// The name of its file, unless the input is a single text.
    pub(super) file: Option<FileName>,
    /// Its text in the file, without the line end.
    pub(super) raw: Vec<u8>,
    /// A syntax error that affects only this record.
    pub(super) error: Option<String>,
    /// Whether a quoted field contains a doubled quote.
    pub(super) has_doubled_quote: bool,
    pub(super) ends_with_crlf: bool,
    /// The contents of all fields, concatenated.
    content: Vec<u8>,
    /// The end of each field in `content`, and its form.
    ends: Vec<(usize, Form)>,
}

/// The result of parsing the start of a buffer.
#[derive(Debug)]
pub(super) enum Step {
    /// A record, and the number of bytes consumed, including the line end.
    Record(Record, usize),
    /// An empty line or a comment of this many bytes.
    Skip(usize),
    /// More input is needed.
    Incomplete,
    /// A syntax error after which the start of the next record is unknown.
    Fatal(String),
    End,
}

impl Record {
    pub(super) fn new(line: u64) -> Self {
        Self {
            line,
            content: Vec::with_capacity(128),
            ends: Vec::with_capacity(16),
            ..Self::default()
        }
    }

    pub(super) fn position(&self) -> Position {
        Position {
            number: self.line,
            file: self.file.clone(),
        }
    }

    pub(super) fn push_field(&mut self, content: &[u8], form: Form) {
        // The next short field would otherwise double the memory of a long one.
        if content.len() > 1 << 20 {
            self.content.reserve(content.len() + content.len() / 8);
        }
        self.content.extend_from_slice(content);
        self.ends.push((self.content.len(), form));
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = (&[u8], Form)> {
        let mut start = 0;
        self.ends.iter().map(move |(end, form)| {
            let content = self.content.get(start..*end).unwrap_or_default();
            start = *end;
            (content, *form)
        })
    }

    /// Returns the fields as trimmed text, for headers and for detection.
    pub(super) fn texts(&self) -> impl Iterator<Item = Cow<'_, str>> {
        self.fields()
            .map(|(content, _)| String::from_utf8_lossy(content.trim_ascii()))
    }

    /// Returns whether this is a CSV record of only delimiters and white space.
    pub(super) fn is_blank(&self) -> bool {
        self.error.is_none()
            && self.content.trim_ascii().is_empty()
            && self
                .ends
                .iter()
                .all(|(_, form)| matches!(form, Form::Plain | Form::Quoted))
    }
}

pub(super) const fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// Returns the length of the first line, without its line end.
pub(super) fn line_length(input: &[u8]) -> usize {
    input
        .iter()
        .position(|byte| is_line_end(*byte))
        .unwrap_or(input.len())
}

/// Returns the offset after the line end at `position`, or `None` if that depends on more input.
pub(super) fn after_line_end(input: &[u8], position: usize, is_end: bool) -> Option<usize> {
    match input.get(position..).unwrap_or_default() {
        [] | [b'\r'] if !is_end => None,
        [] => Some(input.len()),
        [b'\r', b'\n', ..] => Some(position + 2),
        _ => Some(position + 1),
    }
}

/// Counts line ends. LF, CRLF and CR each count as one.
pub(super) fn count_lines(input: &[u8]) -> u64 {
    let mut previous = 0;
    let mut count = 0;
    for byte in input {
        count += u64::from(*byte == b'\r' || (*byte == b'\n' && previous != b'\r'));
        previous = *byte;
    }
    count
}

/// Handles input that does not begin with a record: its end, an empty line or a comment.
pub(super) fn skip_non_record(input: &[u8], is_end: bool, comment: Option<u8>) -> Option<Step> {
    let Some(first) = input.first() else {
        return Some(if is_end { Step::End } else { Step::Incomplete });
    };
    (is_line_end(*first) || Some(*first) == comment).then(|| {
        after_line_end(input, line_length(input), is_end).map_or(Step::Incomplete, Step::Skip)
    })
}
