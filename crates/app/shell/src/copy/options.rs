//! The options in the WITH clause of COPY. An option that COPY FROM can detect is `None` unless
//! the user specifies it.

use super::csv::Syntax;
use super::decode::encoding_named;
use super::escapes::Escapes;
use super::separators::Separators;
use crate::format::Dialect;
use encoding_rs::{Encoding, UTF_8};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The DATETIMEFORMAT for a spreadsheet's serial numbers: days since 1899-12-30.
pub(super) const SPREADSHEET_FORMAT: &str = "excel";

/// The direction of a COPY.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    From,
    To,
}

impl Direction {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::From => "FROM",
            Self::To => "TO",
        }
    }
}

/// The value of the FORMAT option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileFormat {
    Csv,
    /// CSV with both levels of escapes that cqlsh writes.
    Cqlsh,
    /// JSON Lines.
    Json,
    Parquet,
}

/// The options of one COPY.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CopyOptions {
    pub(super) format: Option<FileFormat>,
    /// A specified option that applies only to CSV.
    pub(super) csv_option: Option<&'static str>,
    pub(super) encoding: Option<&'static Encoding>,
    pub(super) header: Option<bool>,
    pub(super) delimiter: Option<u8>,
    /// The quote character, or `None` if quoting is disabled.
    pub(super) quote: Option<u8>,
    pub(super) escape: Option<u8>,
    pub(super) trim: Option<bool>,
    pub(super) escape_formulas: bool,
    /// The null marker. An empty field is also null, unless the column is text.
    pub(super) null: String,
    /// A strftime format.
    pub(super) datetime_format: Option<String>,
    pub(super) separators: Option<Separators>,
    /// The words for true and false.
    pub(super) booleans: Option<(String, String)>,
    /// NUMPROCESSES, which scales the number of concurrent requests.
    pub(super) processes: u32,
    /// The number of attempts before a request fails.
    pub(super) attempts_max: u32,
    /// The interval between progress reports. The default depends on the terminal.
    pub(super) report_every: Option<Duration>,

    pub(super) skip_rows: u64,
    pub(super) max_rows: Option<u64>,
    pub(super) skip_columns: Vec<String>,
    pub(super) parse_errors_max: Option<u64>,
    pub(super) insert_errors_max: Option<u64>,
    pub(super) error_file: Option<PathBuf>,
    /// The number of records within which rows of one partition are batched.
    pub(super) chunk_rows: usize,
    pub(super) batch_rows_min: usize,
    pub(super) batch_rows_max: usize,
    /// The maximum number of rows per second.
    pub(super) ingest_rate: Option<u64>,
    pub(super) ttl_secs: Option<u32>,
    /// The character that starts a comment line.
    pub(super) comment: Option<u8>,
    pub(super) resume: bool,
    pub(super) skip_nulls: bool,

    pub(super) page_rows: u32,
    /// The exclusive lower bound of the exported tokens.
    pub(super) begin_token: Option<i64>,
    /// The inclusive upper bound of the exported tokens.
    pub(super) end_token: Option<i64>,
}

/// The number of concurrent writes for each unit of NUMPROCESSES.
const REQUESTS_PER_PROCESS: u32 = 128;

impl Default for CopyOptions {
    fn default() -> Self {
        Self {
            format: None,
            csv_option: None,
            encoding: None,
            header: None,
            delimiter: None,
            quote: Some(b'"'),
            escape: None,
            trim: None,
            escape_formulas: false,
            null: String::new(),
            datetime_format: None,
            separators: None,
            booleans: None,
            processes: 4,
            attempts_max: 12,
            report_every: None,
            skip_rows: 0,
            max_rows: None,
            skip_columns: Vec::new(),
            parse_errors_max: None,
            insert_errors_max: Some(1_000),
            error_file: None,
            chunk_rows: 1_000,
            batch_rows_min: 2,
            batch_rows_max: 20,
            ingest_rate: None,
            ttl_secs: None,
            comment: None,
            resume: false,
            skip_nulls: false,
            page_rows: 1_000,
            begin_token: None,
            end_token: None,
        }
    }
}

/// The options of both directions.
const BOTH: [&str; 16] = [
    "BOOLSTYLE",
    "DATETIMEFORMAT",
    "DECIMALSEP",
    "DELIMITER",
    "ENCODING",
    "ESCAPE",
    "ESCAPEFORMULAS",
    "FORMAT",
    "HEADER",
    "MAXATTEMPTS",
    "NULL",
    "NULLVAL",
    "NUMPROCESSES",
    "QUOTE",
    "REPORTFREQUENCY",
    "THOUSANDSSEP",
];

const FROM: [&str; 15] = [
    "CHUNKSIZE",
    "COMMENT",
    "ERRFILE",
    "INGESTRATE",
    "MAXBATCHSIZE",
    "MAXINSERTERRORS",
    "MAXPARSEERRORS",
    "MAXROWS",
    "MINBATCHSIZE",
    "RESUME",
    "SKIPCOLS",
    "SKIPNULLS",
    "SKIPROWS",
    "TRIM",
    "TTL",
];

const TO: [&str; 3] = ["BEGINTOKEN", "ENDTOKEN", "PAGESIZE"];

/// The options that describe the syntax of CSV.
const CSV_SYNTAX: [&str; 9] = [
    "DECIMALSEP",
    "DELIMITER",
    "ESCAPE",
    "ESCAPEFORMULAS",
    "NULL",
    "NULLVAL",
    "QUOTE",
    "THOUSANDSSEP",
    "TRIM",
];

/// The options that apply to an import of any format, but only to an export of CSV.
const CSV_NOTATION: [&str; 2] = ["BOOLSTYLE", "DATETIMEFORMAT"];

/// Returns the names of the options of a direction.
pub(crate) fn option_names(direction: Direction) -> impl Iterator<Item = &'static str> {
    let own: &[&str] = match direction {
        Direction::From => &FROM,
        Direction::To => &TO,
    };
    BOTH.iter().chain(own).copied()
}

impl CopyOptions {
    /// Parses options whose names are in upper case.
    pub(crate) fn new(direction: Direction, given: &[(String, String)]) -> Result<Self, String> {
        let unknown: Vec<&str> = given
            .iter()
            .map(|(name, _)| name.as_str())
            .filter(|name| !option_names(direction).any(|known| known == *name))
            .collect();
        if !unknown.is_empty() {
            return Err(format!(
                "Unrecognized COPY {} options: {}",
                direction.name(),
                unknown.join(", ")
            ));
        }
        let mut options = Self::default();
        for (name, value) in given {
            options
                .set(name, value)
                .map_err(|expected| format!("{name} must be {expected}, not '{value}'"))?;
        }
        let is_given = |wanted: &str| given.iter().any(|(name, _)| name == wanted);
        let notation = CSV_NOTATION
            .into_iter()
            .filter(|_| direction == Direction::To);
        options.csv_option = CSV_SYNTAX
            .into_iter()
            .chain(notation)
            .find(|name| is_given(name));
        if let Some(separators) = &mut options.separators
            && separators.thousands == Some('.')
            && !is_given("DECIMALSEP")
        {
            separators.decimal = ',';
        }
        // Spreadsheets do not know backslash escapes, so `\"` could end a field and start a formula.
        if options.escape_formulas && options.format != Some(FileFormat::Cqlsh) {
            options.escape = options.escape.or(options.quote);
        }
        options.check(direction)?;
        Ok(options)
    }

    /// Checks the format. For an export, it defaults to the one that the file's extension indicates.
    pub(super) fn choose_format(
        &mut self,
        direction: Direction,
        file: Option<&Path>,
    ) -> Result<(), String> {
        let extension = file
            .and_then(|file| file.extension()?.to_str())
            .map(str::to_ascii_lowercase);
        self.format = self.format.or(match (extension.as_deref(), direction) {
            (Some("parquet"), Direction::To) => Some(FileFormat::Parquet),
            (Some("jsonl" | "ndjson"), Direction::To) => Some(FileFormat::Json),
            _ => None,
        });
        match (direction, self.format) {
            (Direction::From, Some(FileFormat::Parquet)) if file.is_none() => {
                Err("Parquet cannot be read from STDIN. Specify a file.".to_owned())
            }
            (Direction::To, Some(FileFormat::Cqlsh)) => {
                Err("FORMAT = 'cqlsh' is available only in COPY FROM".to_owned())
            }
            (Direction::To, _) if !self.is_csv() => self.check_without_csv(),
            _ => Ok(()),
        }
    }

    /// Returns whether an export writes CSV.
    pub(super) const fn is_csv(&self) -> bool {
        !matches!(self.format, Some(FileFormat::Json | FileFormat::Parquet))
    }

    /// Fails if an option that applies only to CSV is specified.
    pub(super) fn check_without_csv(&self) -> Result<(), String> {
        self.csv_option.map_or(Ok(()), |name| {
            Err(format!("{name} can be used only with CSV"))
        })
    }

    /// Checks the combination of options.
    fn check(&self, direction: Direction) -> Result<(), &'static str> {
        let Dialect {
            delimiter,
            quote,
            escape,
        } = self.dialect();
        if quote == delimiter || escape == delimiter {
            return Err("DELIMITER must differ from QUOTE and ESCAPE");
        }
        if self
            .separators
            .is_some_and(|separators| separators.thousands == Some(separators.decimal))
        {
            return Err("DECIMALSEP must differ from THOUSANDSSEP");
        }
        if self.format == Some(FileFormat::Cqlsh) && escape != b'\\' {
            return Err("ESCAPE must be '\\' with FORMAT = 'cqlsh'");
        }
        let format = self.datetime_format.as_deref().unwrap_or_default();
        match direction {
            Direction::To if self.encoding.is_some_and(|encoding| encoding != UTF_8) => {
                Err("ENCODING must be utf8 in COPY TO")
            }
            Direction::To if self.quote.is_none() => Err("QUOTE cannot be empty in COPY TO"),
            Direction::To if format.eq_ignore_ascii_case(SPREADSHEET_FORMAT) => {
                Err("DATETIMEFORMAT = 'excel' is available only in COPY FROM")
            }
            _ => Ok(()),
        }
    }

    /// Sets one option. The error describes the valid values.
    fn set(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "FORMAT" => self.format = Some(file_format(value)?),
            "HEADER" => self.header = Some(boolean(value)?),
            "TRIM" => self.trim = Some(boolean(value)?),
            "ESCAPEFORMULAS" => self.escape_formulas = boolean(value)?,
            "SKIPNULLS" => self.skip_nulls = boolean(value)?,
            "RESUME" => self.resume = boolean(value)?,
            "DELIMITER" => self.delimiter = Some(byte(value)?),
            "QUOTE" if value.is_empty() => self.quote = None,
            "QUOTE" => self.quote = Some(byte(value)?),
            "ESCAPE" => self.escape = Some(byte(value)?),
            "COMMENT" => self.comment = Some(byte(value)?),
            "NULL" | "NULLVAL" => value.clone_into(&mut self.null),
            "DATETIMEFORMAT" => self.datetime_format = Some(value.to_owned()),
            "DECIMALSEP" => {
                self.separators.get_or_insert(Separators::CQL).decimal =
                    character(value)?.ok_or("one character")?;
            }
            "THOUSANDSSEP" => {
                self.separators.get_or_insert(Separators::CQL).thousands = character(value)?;
            }
            "BOOLSTYLE" => self.booleans = Some(booleans(value)?),
            "ENCODING" => {
                let expected = "the name of an encoding, such as utf8, utf-16 or cp1252";
                self.encoding = Some(encoding_named(value).ok_or(expected)?);
            }
            "NUMPROCESSES" => self.processes = positive::<u32>(value)?.min(32),
            "MAXATTEMPTS" => self.attempts_max = positive(value)?,
            "REPORTFREQUENCY" => self.report_every = Some(seconds(value)?),
            "SKIPROWS" => self.skip_rows = number(value)?,
            "MAXROWS" => self.max_rows = limit(value)?,
            "SKIPCOLS" => {
                let names = value.split(',').map(str::trim);
                self.skip_columns = names.filter(|n| !n.is_empty()).map(str::to_owned).collect();
            }
            "MAXPARSEERRORS" => self.parse_errors_max = limit(value)?,
            "MAXINSERTERRORS" => self.insert_errors_max = limit(value)?,
            "ERRFILE" => self.error_file = Some(PathBuf::from(value)),
            "CHUNKSIZE" => self.chunk_rows = positive::<usize>(value)?.min(100_000),
            "MINBATCHSIZE" => self.batch_rows_min = positive(value)?,
            "MAXBATCHSIZE" => self.batch_rows_max = positive::<usize>(value)?.min(1_000),
            "INGESTRATE" => self.ingest_rate = limit(value)?.filter(|rate| *rate > 0),
            "TTL" => {
                let secs = limit(value)?.filter(|secs| *secs > 0);
                let secs = secs.map(u32::try_from).transpose();
                self.ttl_secs = secs.map_err(|_| "a number of seconds")?;
            }
            "PAGESIZE" => self.page_rows = positive(value)?,
            "BEGINTOKEN" => self.begin_token = token(value)?,
            "ENDTOKEN" => self.end_token = token(value)?,
            _ => return Err("a known option"),
        }
        Ok(())
    }

    /// Returns the special characters for writing.
    pub(super) fn dialect(&self) -> Dialect {
        Dialect {
            delimiter: self.delimiter.unwrap_or(b','),
            quote: self.quote.unwrap_or(b'"'),
            escape: self.escape.unwrap_or(b'\\'),
        }
    }

    /// Returns the syntax for reading a file with this delimiter.
    pub(super) fn syntax(&self, delimiter: u8) -> Syntax {
        let is_cqlsh = self.format == Some(FileFormat::Cqlsh);
        Syntax {
            delimiter,
            quote: self.quote,
            comment: self.comment,
            trim: self.trim == Some(true),
            escapes: match self.escape {
                _ if is_cqlsh => Escapes::Cqlsh,
                Some(escape) if Some(escape) != self.quote => Escapes::Everywhere(escape),
                _ => Escapes::None,
            },
            detects_escapes: self.escape.is_none() && self.quote.is_some() && !is_cqlsh,
        }
    }

    /// Returns the maximum number of concurrent writes.
    pub(crate) fn requests_max(&self) -> usize {
        (self.processes * REQUESTS_PER_PROCESS) as usize
    }
}

fn file_format(value: &str) -> Result<FileFormat, &'static str> {
    match value.to_ascii_lowercase().as_str() {
        "csv" => Ok(FileFormat::Csv),
        "cqlsh" => Ok(FileFormat::Cqlsh),
        "json" | "jsonl" => Ok(FileFormat::Json),
        "parquet" => Ok(FileFormat::Parquet),
        _ => Err("csv, cqlsh, jsonl or parquet"),
    }
}

fn boolean(value: &str) -> Result<bool, &'static str> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "1" => Ok(true),
        "false" | "off" | "no" | "0" => Ok(false),
        _ => Err("true or false"),
    }
}

fn byte(value: &str) -> Result<u8, &'static str> {
    match value {
        "\\t" => Ok(b'\t'),
        _ => match value.as_bytes() {
            [byte] if byte.is_ascii() && !matches!(byte, b'\n' | b'\r') => Ok(*byte),
            _ => Err("one ASCII character"),
        },
    }
}

fn character(value: &str) -> Result<Option<char>, &'static str> {
    let mut characters = value.chars();
    match (characters.next(), characters.next()) {
        (first, None) => Ok(first),
        _ => Err("one character"),
    }
}

fn booleans(value: &str) -> Result<(String, String), &'static str> {
    match value.split_once(',') {
        Some((yes, no)) if yes.trim() != no.trim() => {
            Ok((yes.trim().to_owned(), no.trim().to_owned()))
        }
        _ => Err("the words for true and false, separated by a comma"),
    }
}

fn number(value: &str) -> Result<u64, &'static str> {
    value.parse().map_err(|_| "a non-negative integer")
}

fn positive<T: std::str::FromStr + Default + PartialOrd>(value: &str) -> Result<T, &'static str> {
    match value.parse::<T>() {
        Ok(number) if number > T::default() => Ok(number),
        _ => Err("a positive integer"),
    }
}

/// Parses a limit. -1 means no limit.
fn limit(value: &str) -> Result<Option<u64>, &'static str> {
    match value.parse::<i64>() {
        Ok(-1) => Ok(None),
        Ok(number) => u64::try_from(number)
            .map(Some)
            .map_err(|_| "a non-negative integer, or -1 for no limit"),
        Err(_) => Err("a non-negative integer, or -1 for no limit"),
    }
}

fn token(value: &str) -> Result<Option<i64>, &'static str> {
    if value.is_empty() {
        return Ok(None);
    }
    value.parse().map(Some).map_err(|_| "a token")
}

fn seconds(value: &str) -> Result<Duration, &'static str> {
    let seconds: f64 = value.parse().map_err(|_| "a number of seconds")?;
    Duration::try_from_secs_f64(seconds).map_err(|_| "a number of seconds")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(given: &[(&str, &str)]) -> Result<CopyOptions, String> {
        let given: Vec<(String, String)> = given
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        CopyOptions::new(Direction::From, &given)
    }

    #[test]
    fn options_override_defaults() {
        let options = from(&[
            ("HEADER", "True"),
            ("NULL", "NA"),
            ("QUOTE", "'"),
            ("MAXPARSEERRORS", "10"),
            ("MAXINSERTERRORS", "-1"),
            ("NUMPROCESSES", "2"),
            ("SKIPCOLS", "a, b"),
            ("BOOLSTYLE", "ja, nein"),
            ("TTL", "60"),
        ])
        .unwrap();
        assert_eq!(options.header, Some(true));
        assert_eq!(options.parse_errors_max, Some(10));
        assert_eq!(options.insert_errors_max, None);
        assert_eq!(options.requests_max(), 256);
        assert_eq!(options.skip_columns, ["a", "b"]);
        assert_eq!(options.booleans, Some(("ja".to_owned(), "nein".to_owned())));
        assert_eq!(options.ttl_secs, Some(60));
        assert_eq!(from(&[]), Ok(CopyOptions::default()));
        assert_eq!(CopyOptions::default().requests_max(), 512);
    }

    #[test]
    fn invalid_value_error_names_the_option() {
        for (name, value, expected) in [
            (
                "HEADER",
                "maybe",
                "HEADER must be true or false, not 'maybe'",
            ),
            (
                "DELIMITER",
                "ab",
                "DELIMITER must be one ASCII character, not 'ab'",
            ),
            (
                "CHUNKSIZE",
                "0",
                "CHUNKSIZE must be a positive integer, not '0'",
            ),
            (
                "MAXROWS",
                "-2",
                "MAXROWS must be a non-negative integer, or -1 for no limit, not '-2'",
            ),
            (
                "FORMAT",
                "xml",
                "FORMAT must be csv, cqlsh, jsonl or parquet, not 'xml'",
            ),
            (
                "DELIMITER",
                "\"",
                "DELIMITER must differ from QUOTE and ESCAPE",
            ),
        ] {
            assert_eq!(from(&[(name, value)]), Err(expected.to_owned()));
        }
    }
}
