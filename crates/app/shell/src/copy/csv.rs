//! The CSV parser.
//!
//! The `csv` crate is not used because it accepts unclosed quotes, does not report whether a field
//! was quoted, and has no escapes outside of quotes.

use super::escapes::{Escapes, unescape_cqlsh};
use super::record::{
    FIELDS_MAX, Form, Record, Step, after_line_end, count_lines, is_line_end, skip_non_record,
};

/// The number of fields at which a sample ends.
const SAMPLE_FIELDS_MAX: usize = 500_000;

/// The syntax of a CSV file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Syntax {
    pub(super) delimiter: u8,
    pub(super) quote: Option<u8>,
    pub(super) comment: Option<u8>,
    /// Whether to remove spaces around fields.
    pub(super) trim: bool,
    pub(super) escapes: Escapes,
    /// Whether `escapes` is detected rather than specified. An escape before a letter or digit is
    /// then an error, because it suggests that the detection was wrong.
    pub(super) detects_escapes: bool,
}

/// The complete records at the start of a buffer.
#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) records: Vec<Record>,
    /// The error that ended the sample, if any.
    pub(super) fatal: Option<String>,
}

impl Syntax {
    /// Parses the record at the start of `input`, which is in line `line`. `is_end` is true if
    /// no input follows.
    pub(super) fn parse(self, input: &[u8], is_end: bool, line: u64) -> Step {
        if let Some(step) = skip_non_record(input, is_end, self.comment) {
            return step;
        }
        let mut parser = Parser {
            syntax: self,
            input,
            position: 0,
            field: Vec::new(),
            record: Record::new(line),
        };
        loop {
            if parser.record.len() == FIELDS_MAX {
                return Step::Fatal(format!(
                    "the record that begins in line {line} has more than {FIELDS_MAX} fields"
                ));
            }
            match parser.field() {
                Ok(()) if parser.peek() == Some(self.delimiter) => parser.position += 1,
                Ok(()) => break,
                Err(_) if parser.peek().is_none() && !is_end => return Step::Incomplete,
                Err(message) => return Step::Fatal(message),
            }
        }
        let Some(end) = after_line_end(input, parser.position, is_end) else {
            return Step::Incomplete;
        };
        drop(parser.field);
        let mut record = parser.record;
        record.raw = input.get(..parser.position).unwrap_or_default().to_vec();
        record.ends_with_crlf = end == parser.position + 2;
        Step::Record(record, end)
    }

    /// Parses up to `limit` records.
    pub(super) fn sample(
        self,
        mut input: &[u8],
        is_end: bool,
        mut line: u64,
        limit: usize,
    ) -> Sample {
        let mut sample = Sample::default();
        let mut fields = 0;
        while sample.records.len() < limit && fields < SAMPLE_FIELDS_MAX {
            let length = match self.parse(input, is_end, line) {
                Step::Record(record, length) => {
                    fields += record.len();
                    sample.records.push(record);
                    length
                }
                Step::Skip(length) => length,
                Step::Fatal(message) => {
                    sample.fatal = Some(message);
                    break;
                }
                Step::Incomplete | Step::End => break,
            };
            let (consumed, rest) = input.split_at(length);
            line += count_lines(consumed);
            input = rest;
        }
        sample
    }
}

struct Parser<'i> {
    syntax: Syntax,
    input: &'i [u8],
    position: usize,
    /// The content of the current field.
    field: Vec<u8>,
    record: Record,
}

impl Parser<'_> {
    fn peek(&self) -> Option<u8> {
        self.input.get(self.position).copied()
    }

    fn next(&mut self) -> Option<u8> {
        let byte = self.peek()?;
        self.position += 1;
        Some(byte)
    }

    fn is_at_field_end(&self) -> bool {
        self.peek()
            .is_none_or(|byte| byte == self.syntax.delimiter || is_line_end(byte))
    }

    fn skip_spaces(&mut self) {
        while !self.is_at_field_end() && matches!(self.peek(), Some(b' ' | b'\t')) {
            self.position += 1;
        }
    }

    fn line_at(&self, position: usize) -> u64 {
        self.record.line + count_lines(self.input.get(..position).unwrap_or_default())
    }

    /// Parses one field and stops before its delimiter or line end. An error is fatal.
    fn field(&mut self) -> Result<(), String> {
        self.field.clear();
        if self.syntax.trim {
            self.skip_spaces();
        }
        let form = match self.syntax.quote {
            Some(quote) if self.peek() == Some(quote) => {
                self.quoted(quote)?;
                Form::Quoted
            }
            _ => {
                self.plain();
                Form::Plain
            }
        };
        if self.syntax.escapes == Escapes::Cqlsh
            && self.field.contains(&b'\\')
            && let Some(unescaped) = unescape_cqlsh(&self.field)
        {
            self.field = unescaped;
        }
        self.record.push_field(&self.field, form);
        Ok(())
    }

    /// Parses an unquoted field. An escape applies only to special characters here, so that `\N`
    /// and `\xcafe` keep their backslash.
    fn plain(&mut self) {
        let Syntax {
            delimiter,
            quote,
            escapes,
            trim,
            ..
        } = self.syntax;
        let escape = escapes.outside_quotes();
        while !self.is_at_field_end() {
            let mut byte = self.next();
            let is_special = |next: u8| {
                next == delimiter || Some(next) == quote || Some(next) == escape || next == b'\n'
            };
            if byte == escape && self.peek().is_some_and(is_special) {
                byte = self.next();
            }
            self.field.extend(byte);
        }
        if trim {
            let length = self.field.trim_ascii_end().len();
            self.field.truncate(length);
        }
    }

    fn quoted(&mut self, quote: u8) -> Result<(), String> {
        let start = self.position;
        let escape = self.syntax.escapes.inside_quotes();
        self.position += 1;
        loop {
            let Some(byte) = self.next() else {
                return Err(format!(
                    "the quote opened in line {} is never closed",
                    self.line_at(start)
                ));
            };
            if byte == quote {
                if self.peek() != Some(quote) {
                    break;
                }
                self.position += 1;
                self.record.has_doubled_quote = true;
                self.field.push(quote);
            } else if Some(byte) == escape {
                let escaped = self.next();
                if self.syntax.detects_escapes
                    && escaped.is_some_and(|byte| byte.is_ascii_alphanumeric())
                {
                    self.fail(
                        "has a literal backslash, but other fields use backslashes as escapes. \
                         Specify ESCAPE = '\"' to keep all backslashes, or ESCAPE = '\\'.",
                    );
                }
                self.field.extend(escaped);
            } else {
                self.field.push(byte);
            }
        }
        self.skip_spaces();
        if self.is_at_field_end() {
            return Ok(());
        }
        if self.field.iter().any(|byte| is_line_end(*byte)) {
            return Err(format!(
                "the quote opened in line {} is never closed: the next quote, in line {}, is not \
                 at the end of a field",
                self.line_at(start),
                self.line_at(self.position)
            ));
        }
        self.fail(
            "has text after its closing quote. Double the quotes inside the field, specify \
             ESCAPE, or specify QUOTE = '' if the file does not use quoting.",
        );
        self.plain();
        Ok(())
    }

    /// Records the first error of the record.
    fn fail(&mut self, problem: &str) {
        let number = self.record.len() + 1;
        self.record
            .error
            .get_or_insert_with(|| format!("field {number} {problem}"));
    }
}
