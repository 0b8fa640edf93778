//! Streams records from decoded text.
//!
//! The escaping style is detected when the first backslash appears, from the text that follows
//! it. Records without a backslash mean the same in every style, so that may be anywhere in the file.

use super::csv::Syntax;
use super::decode::SAMPLE_BYTES;
use super::escape_detection::Trials;
use super::json::JsonLines;
use super::record::{Record, Step, count_lines};
use super::record_source::RecordSource;
use quorate_client::REQUEST_BYTES_MAX;
use std::io;
use std::io::BufRead;

/// The maximum size of a record. The text of a value is longer than its encoding, but a longer
/// record cannot fit in a request.
pub(super) const RECORD_BYTES_MAX: usize = 4 * REQUEST_BYTES_MAX;

/// The maximum number of records from which the escaping style is detected.
const ESCAPE_SAMPLE_RECORDS: usize = 10_000;

/// The maximum text from which the escaping style is detected. It is held in memory in every style.
const ESCAPE_SAMPLE_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;

/// Text with lookahead.
pub(super) struct Buffer {
    source: Box<dyn BufRead + Send>,
    bytes: Vec<u8>,
    /// The offset of the first byte that has not been consumed.
    start: usize,
    is_end: bool,
}

impl Buffer {
    pub(super) fn new(source: Box<dyn BufRead + Send>) -> Self {
        Self {
            source,
            bytes: Vec::new(),
            start: 0,
            is_end: false,
        }
    }

    /// Returns the bytes that have been read but not consumed.
    pub(super) fn pending(&self) -> &[u8] {
        self.bytes.get(self.start..).unwrap_or_default()
    }

    /// Returns whether the pending bytes are all that is left.
    pub(super) const fn is_end(&self) -> bool {
        self.is_end
    }

    /// Reads until `length` bytes are pending or the source ends.
    pub(super) fn fill(&mut self, length: usize) -> io::Result<()> {
        self.bytes.drain(..self.start);
        self.start = 0;
        // The last chunk can exceed `length`, which must not double the capacity.
        self.bytes
            .reserve_exact((length + SAMPLE_BYTES).saturating_sub(self.bytes.len()));
        while self.bytes.len() < length && !self.is_end {
            let chunk = self.source.fill_buf()?;
            let count = chunk.len();
            self.bytes.extend_from_slice(chunk);
            self.source.consume(count);
            self.is_end = count == 0;
        }
        Ok(())
    }

    /// Doubles the pending bytes, so that parsing a long record again takes linear time in total.
    /// Returns false at the size limit or the end of the source.
    fn grow(&mut self) -> Result<bool, String> {
        let length = self.pending().len();
        if length >= RECORD_BYTES_MAX || self.is_end {
            return Ok(false);
        }
        self.fill((2 * length + 1).min(RECORD_BYTES_MAX))
            .map_err(|error| error.to_string())?;
        Ok(true)
    }
}

/// The parser for a file.
pub(super) enum Parser {
    Csv(Syntax),
    Json(JsonLines),
}

/// The records of a file.
pub(super) struct Records {
    buffer: Buffer,
    parser: Parser,
    /// The expected number of fields.
    width: usize,
    line: u64,
    /// Whether the escaping style has yet to be detected.
    awaits_backslash: bool,
    has_doubled_quote: bool,
    /// A warning from the detection, until the caller takes it.
    warning: Option<String>,
}

impl Records {
    pub(super) fn new(buffer: Buffer, parser: Parser, width: usize) -> Self {
        Self {
            awaits_backslash: matches!(parser, Parser::Csv(syntax) if syntax.detects_escapes),
            buffer,
            parser,
            width,
            line: 1,
            has_doubled_quote: false,
            warning: None,
        }
    }

    /// Skips titles and the header. A backslash in them, such as in a path, is no evidence of the
    /// escaping style of the data.
    pub(super) fn skip_leading(&mut self, count: usize) -> Result<(), String> {
        let awaits_backslash = std::mem::take(&mut self.awaits_backslash);
        for _ in 0..count {
            self.next()?;
        }
        self.awaits_backslash = awaits_backslash;
        Ok(())
    }

    fn consume(&mut self, length: usize) {
        self.line += count_lines(self.buffer.pending().split_at(length).0);
        self.buffer.start += length;
    }

    fn detect_escapes(&mut self) -> Result<(), String> {
        self.awaits_backslash = false;
        let Parser::Csv(syntax) = &mut self.parser else {
            return Ok(());
        };
        self.buffer
            .fill(SAMPLE_BYTES)
            .map_err(|error| error.to_string())?;
        let trials = loop {
            let pending = self.buffer.pending();
            let (input, excess) = pending.split_at(pending.len().min(ESCAPE_SAMPLE_BYTES_MAX));
            let is_cut = !excess.is_empty();
            let is_end = self.buffer.is_end() && !is_cut;
            let trials = Trials::new(*syntax, input, is_end, ESCAPE_SAMPLE_RECORDS);
            if is_cut && trials.are_empty() {
                return Err(format!(
                    "the record that begins in line {} has backslashes and is longer than {} MiB. \
                     Specify ESCAPE, or check whether a closing quote is missing.",
                    self.line,
                    ESCAPE_SAMPLE_BYTES_MAX >> 20
                ));
            }
            if is_cut || !trials.need_more_input() || !self.buffer.grow()? {
                break trials;
            }
        };
        let detection = trials.choose(Some(self.width), self.has_doubled_quote);
        syntax.escapes = detection.escapes;
        self.warning = detection
            .warning
            .map(|warning| format!("line {}: {warning}", self.line));
        Ok(())
    }
}

impl RecordSource for Records {
    fn next(&mut self) -> Result<Option<Record>, String> {
        loop {
            let (input, is_end) = (self.buffer.pending(), self.buffer.is_end());
            let step = match &self.parser {
                Parser::Csv(syntax) => syntax.parse(input, is_end, self.line),
                Parser::Json(json) => json.parse(input, is_end, self.line),
            };
            let examined = match &step {
                Step::Record(record, _) => record.raw.as_slice(),
                Step::Fatal(_) | Step::Incomplete => input,
                Step::Skip(_) | Step::End => &[],
            };
            if self.awaits_backslash && examined.contains(&b'\\') {
                drop(step);
                self.detect_escapes()?;
                continue;
            }
            match step {
                Step::Record(record, length) => {
                    self.has_doubled_quote |= record.has_doubled_quote;
                    self.consume(length);
                    return Ok(Some(record));
                }
                Step::Skip(length) => self.consume(length),
                Step::Incomplete => {
                    if !self.buffer.grow()? {
                        return Err(format!(
                            "the record that begins in line {} is longer than {} MiB. A closing \
                             quote may be missing.",
                            self.line,
                            RECORD_BYTES_MAX >> 20
                        ));
                    }
                }
                Step::Fatal(message) => return Err(message),
                Step::End => return Ok(None),
            }
        }
    }

    fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }
}
