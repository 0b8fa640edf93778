//! Detects the meaning of backslashes in a CSV file.
//!
//! | Writer | `a"b` | `C:\d` | Line end |
//! |---|---|---|---|
//! | RFC 4180: PostgreSQL, spreadsheets, `--format csv` | `"a""b"` | `C:\d` | any |
//! | COPY TO of this shell | `"a\"b"` | `"C:\\d"` | LF |
//! | COPY TO of cqlsh | `a\"b` | `C:\\\\d` | CRLF |
//!
//! A sample is parsed in each style, and the style with the fewest errors wins. If several are
//! equally good, the file is compared with the output that each writer can produce.

use super::csv::{Sample, Syntax};
use super::escapes::{BACKSLASH, Escapes, unescape_cqlsh};
use super::record::{Form, Record};
use crate::format::Dialect;

/// The result of a detection.
pub(super) struct Detection {
    pub(super) escapes: Escapes,
    /// A warning, if another style is plausible and would give other values.
    pub(super) warning: Option<&'static str>,
}

/// The same input, parsed in each style.
pub(super) struct Trials {
    syntax: Syntax,
    standard: Sample,
    in_quotes: Sample,
    everywhere: Sample,
}

impl Trials {
    pub(super) fn new(syntax: Syntax, input: &[u8], is_end: bool, limit: usize) -> Self {
        let sample = |escapes| Syntax { escapes, ..syntax }.sample(input, is_end, 1, limit);
        Self {
            syntax,
            standard: sample(Escapes::None),
            in_quotes: sample(Escapes::InQuotes),
            everywhere: sample(Escapes::Everywhere(BACKSLASH)),
        }
    }

    /// Returns whether the input ended inside the first record in one of the styles.
    pub(super) fn need_more_input(&self) -> bool {
        [&self.standard, &self.in_quotes, &self.everywhere]
            .iter()
            .any(|sample| sample.records.is_empty() && sample.fatal.is_none())
    }

    /// Returns whether no style has a complete record.
    pub(super) fn are_empty(&self) -> bool {
        [&self.standard, &self.in_quotes, &self.everywhere]
            .iter()
            .all(|sample| sample.records.is_empty())
    }

    /// Chooses a style. `width` is the expected number of fields, if known. `has_doubled_quote`
    /// is true if a record before the sample had a doubled quote.
    pub(super) fn choose(&self, width: Option<usize>, has_doubled_quote: bool) -> Detection {
        let errors = [&self.standard, &self.in_quotes, &self.everywhere].map(|sample| {
            let is_bad = |record: &&Record| {
                record.error.is_some() || width.is_some_and(|width| record.len() != width)
            };
            (
                sample.fatal.is_some(),
                sample.records.iter().filter(is_bad).count(),
            )
        });
        let fewest = errors.iter().min().copied();
        let [standard, in_quotes, everywhere] = errors.map(|errors| Some(errors) == fewest);

        let is_consistent = !has_doubled_quote && self.escapes_consistently();
        let plain_backslash = self.plain_fields().any(|field| field.contains(&BACKSLASH));
        let plain_quote = self.plain_fields().any(|field| self.has_quote(field));
        let fits_cqlsh = everywhere && is_consistent && self.fits_cqlsh();
        let is_cqlsh = fits_cqlsh && (plain_quote || self.has_crlf());
        let mut fields = self.everywhere.records.iter().flat_map(Record::fields);
        let has_second_level = fields.any(|(field, _)| field.contains(&BACKSLASH));

        let (escapes, warning) = if is_cqlsh && plain_backslash {
            (Escapes::Cqlsh, has_second_level.then_some(READ_AS_CQLSH))
        } else if is_cqlsh {
            // Earlier releases removed one level of escapes from such a file.
            (
                Escapes::Everywhere(BACKSLASH),
                has_second_level.then_some(MAY_BE_CQLSH),
            )
        } else if everywhere && is_consistent && plain_quote {
            (Escapes::Everywhere(BACKSLASH), None)
        } else if in_quotes && is_consistent && !plain_backslash {
            (
                Escapes::InQuotes,
                (standard && !self.fits_copy_to()).then_some(READ_AS_ESCAPES),
            )
        } else if standard {
            (Escapes::None, fits_cqlsh.then_some(MAY_BE_CQLSH))
        } else if in_quotes && !(everywhere && plain_quote) {
            (Escapes::InQuotes, None)
        } else {
            (Escapes::Everywhere(BACKSLASH), None)
        };
        Detection { escapes, warning }
    }

    fn has_quote(&self, field: &[u8]) -> bool {
        self.syntax
            .quote
            .is_some_and(|quote| field.contains(&quote))
    }

    /// Returns the unquoted fields, with their backslashes.
    fn plain_fields(&self) -> impl Iterator<Item = &[u8]> {
        let fields = self.in_quotes.records.iter().flat_map(Record::fields);
        fields.filter_map(|(field, form)| (form == Form::Plain).then_some(field))
    }

    fn has_crlf(&self) -> bool {
        self.everywhere
            .records
            .first()
            .is_some_and(|record| record.ends_with_crlf)
    }

    /// Returns whether backslashes escape every quote and backslash in the data, and nothing else.
    fn escapes_consistently(&self) -> bool {
        let is_escaped = |text: &[u8], allows_quotes: bool| {
            let mut bytes = text.iter().copied();
            while let Some(byte) = bytes.next() {
                let is_valid = if byte == BACKSLASH {
                    bytes
                        .next()
                        .is_some_and(|next| next == BACKSLASH || Some(next) == self.syntax.quote)
                } else {
                    allows_quotes || Some(byte) != self.syntax.quote
                };
                if !is_valid {
                    return false;
                }
            }
            true
        };
        let mut records = self.in_quotes.records.iter();
        records.all(|record| !record.has_doubled_quote && is_escaped(&record.raw, true))
            && self.plain_fields().all(|field| is_escaped(field, false))
    }

    /// Returns whether cqlsh could have written every field. It quotes a field only if the field
    /// contains the delimiter, and never writes a line break inside one.
    fn fits_cqlsh(&self) -> bool {
        let mut fields = self.everywhere.records.iter().flat_map(Record::fields);
        fields.all(|(field, form)| {
            (form == Form::Plain || field.contains(&self.syntax.delimiter))
                && !field.contains(&b'\n')
                && unescape_cqlsh(field).is_some()
        })
    }

    /// Returns whether the quoting is typical of this shell's COPY TO: some field is quoted only
    /// because of a backslash, and none is quoted without a reason.
    fn fits_copy_to(&self) -> bool {
        let quote = self.syntax.quote.unwrap_or(b'"');
        let standard = Dialect {
            delimiter: self.syntax.delimiter,
            quote,
            escape: quote,
        };
        let fields = self.in_quotes.records.iter().flat_map(Record::fields);
        let mut unexplained = fields
            .filter(|(field, form)| {
                *form == Form::Quoted && !field.is_empty() && !standard.needs_quotes(field)
            })
            .peekable();
        unexplained.peek().is_some() && unexplained.all(|(field, _)| field.contains(&BACKSLASH))
    }
}

const READ_AS_CQLSH: &str = "the file looks like an export of cqlsh, so \\\\n is read as a line \
    break and \\\\\\\\ as one backslash. Specify FORMAT = 'cqlsh' to confirm this, or \
    ESCAPE = '\"' to keep all backslashes.";

const MAY_BE_CQLSH: &str = "the backslashes may be escapes written by cqlsh. If cqlsh exported \
    this file, specify FORMAT = 'cqlsh' to restore the original text. Specify ESCAPE = '\"' to \
    keep all backslashes.";

const READ_AS_ESCAPES: &str = "\\\\ inside quotes is read as one backslash, as COPY TO writes it. \
    Specify ESCAPE = '\\' to confirm this, or ESCAPE = '\"' to keep all backslashes.";
