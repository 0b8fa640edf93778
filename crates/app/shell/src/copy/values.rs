//! Converts between the text of a field and the value of a column.
//!
//! A spelling is accepted if it has only one reasonable meaning for the column's type. An
//! ambiguous spelling is an error that names the option which resolves it. A spelling that is
//! valid CQL but probably means something else is loaded with a warning.

mod composite;
mod formula;
mod literal;
mod number;
mod temporal;

use super::options::{CopyOptions, FileFormat};
use super::record::Form;
use super::separators::{Separators, is_grouped};
use crate::format::printable;
use quorate_client::{CqlType, Value};
use quorate_value::Scalar;
use quorate_value::text::{format_literal, parse_text};
use temporal::Dates;

/// The text of a warning about a value. It continues a sentence that begins with the value.
pub(super) type Warning = &'static str;

/// Advice that follows the message about an invalid value. It may be empty.
type Hint = &'static str;

/// The maximum length of a number, date or similar value. The longest `varint` has 157,825 digits.
const SCALAR_BYTES_MAX: usize = 256 << 10;

/// The notation of the values in a file.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "these are independent properties of a file"
)]
pub(super) struct Notation {
    null: String,
    /// Whether the null marker means null in a text column even if it is quoted.
    pub(super) quoted_null: bool,
    /// `None` if separators are neither specified nor detected.
    separators: Option<Separators>,
    /// Whether `1.234` may mean 1234, as in the locales whose spreadsheets write semicolons.
    doubts_points: bool,
    dates: Dates,
    booleans: Option<(String, String)>,
    escapes_formulas: bool,
    warns_of_spaces: bool,
    skips_nulls: bool,
    /// Whether the options identify the file as an export of cqlsh or of this shell.
    has_cql_strings: bool,
}

impl Notation {
    pub(super) fn new(options: &CopyOptions) -> Self {
        let is_cqlsh = options.format == Some(FileFormat::Cqlsh);
        Self {
            null: options.null.clone(),
            quoted_null: options.dialect().needs_quotes(options.null.as_bytes()),
            separators: options.separators,
            doubts_points: false,
            dates: Dates::new(options.datetime_format.clone(), is_cqlsh),
            booleans: options.booleans.clone(),
            escapes_formulas: options.escape_formulas,
            warns_of_spaces: options.trim.is_none(),
            skips_nulls: options.skip_nulls,
            has_cql_strings: is_cqlsh || options.escape == Some(b'\\'),
        }
    }

    /// Detects the order of day and month from sample values, and returns a note about it.
    pub(super) fn detect_dates(&mut self, cells: &[(Scalar, &str)]) -> Option<String> {
        let dates: Vec<&str> = cells
            .iter()
            .filter(|(scalar, _)| matches!(scalar, Scalar::Date | Scalar::Timestamp))
            .map(|(_, text)| text.trim())
            .collect();
        self.dates.detect_order(&dates).map(str::to_owned)
    }

    pub(super) fn is_text(cql_type: &CqlType) -> bool {
        matches!(cql_type.scalar(), Some(Scalar::Text | Scalar::Ascii))
    }

    /// Converts a field to a value.
    pub(super) fn read(
        &self,
        cql_type: &CqlType,
        text: &str,
        form: Form,
        warning: &mut Option<Warning>,
    ) -> Result<Value, String> {
        let is_text = Self::is_text(cql_type);
        let is_null = match form {
            Form::Missing => return Ok(Value::Unset),
            Form::Null => true,
            Form::Json | Form::JsonLiteral => false,
            Form::Plain => text == self.null,
            Form::Quoted => text == self.null && (!is_text || self.quoted_null),
        };
        let trimmed = text.trim();
        if is_null || (!is_text && (trimmed.is_empty() || trimmed == self.null)) {
            if is_text && form == Form::Quoted && text.is_empty() {
                *warning = Some(QUOTED_EMPTY);
            }
            // A counter cannot be set to null, so it is left unchanged.
            return Ok(if self.skips_nulls || *cql_type == Scalar::Counter {
                Value::Unset
            } else {
                Value::Null
            });
        }
        let value = match cql_type.scalar() {
            Some(Scalar::Ascii) if !trimmed.is_ascii() => Err(""),
            Some(Scalar::Ascii) if form == Form::Plain || !text.is_ascii() => {
                Ok(self.text(trimmed, form, warning))
            }
            Some(Scalar::Text | Scalar::Ascii) => Ok(self.text(text, form, warning)),
            Some(scalar) if form == Form::JsonLiteral => {
                self.scalar(scalar, trimmed, Some(Separators::CQL), warning)
            }
            Some(scalar) => {
                if self.doubts_points && scalar.is_numeric() && is_grouped(trimmed, '.') {
                    *warning = Some(AMBIGUOUS_POINT);
                }
                self.scalar(scalar, trimmed, self.separators, warning)
            }
            None => return composite::read(self, cql_type, trimmed, warning).map(Value::Wire),
        };
        value.map_err(|hint| invalid(cql_type, text, hint))
    }

    fn text(&self, text: &str, form: Form, warning: &mut Option<Warning>) -> Value {
        if form == Form::Plain
            && self.warns_of_spaces
            && (text.starts_with(' ') || text.ends_with(' '))
        {
            *warning = Some(SURROUNDING_SPACES);
        } else if form == Form::Plain && self.null.is_empty() && text == "\\N" {
            *warning = Some(POSSIBLE_NULL);
        }
        let text = if self.escapes_formulas {
            formula::unescape(text)
        } else {
            text
        };
        Value::Text(text.to_owned())
    }

    /// Converts text that is not null to a scalar.
    fn scalar(
        &self,
        scalar: Scalar,
        text: &str,
        separators: Option<Separators>,
        warning: &mut Option<Warning>,
    ) -> Result<Value, Hint> {
        if text.len() > SCALAR_BYTES_MAX
            && !matches!(scalar, Scalar::Text | Scalar::Ascii | Scalar::Blob)
        {
            return Err("The value is too long.");
        }
        let is_empty_value =
            text.starts_with("blob_as_") && text == format_literal(&scalar.into(), &[]);
        match scalar {
            Scalar::Text | Scalar::Ascii | Scalar::Duration => cql(scalar, text),
            _ if is_empty_value => cql(scalar, ""),
            Scalar::Boolean => self.boolean(text).map(Value::Boolean),
            Scalar::Timestamp => self.dates.timestamp(text, warning),
            Scalar::Date => self.dates.date(text),
            Scalar::Time => temporal::time(text, warning),
            Scalar::Blob => match text.strip_prefix("\\x") {
                Some(digits) => cql(scalar, &format!("0x{digits}")),
                None => cql(scalar, text),
            }
            .map_err(|_| "A blob is written as 0x or \\x and pairs of hexadecimal digits."),
            Scalar::Uuid | Scalar::Timeuuid => {
                let braced = text
                    .strip_prefix('{')
                    .and_then(|rest| rest.strip_suffix('}'));
                cql(
                    scalar,
                    braced.filter(|inner| !inner.is_empty()).unwrap_or(text),
                )
            }
            Scalar::Inet => {
                let host_mask = if text.contains(':') { "/128" } else { "/32" };
                cql(
                    scalar,
                    text.strip_suffix(host_mask)
                        .filter(|host| !host.is_empty())
                        .unwrap_or(text),
                )
            }
            _ => number::read(scalar, text, separators),
        }
    }

    fn boolean(&self, text: &str) -> Result<bool, Hint> {
        const COMMON: [(&str, &str); 5] = [
            ("t", "f"),
            ("yes", "no"),
            ("y", "n"),
            ("on", "off"),
            ("1", "0"),
        ];
        let own = self
            .booleans
            .as_ref()
            .map(|(yes, no)| (yes.as_str(), no.as_str()));
        let common = COMMON.into_iter().filter(|_| own.is_none());
        for (yes, no) in own.into_iter().chain([("true", "false")]).chain(common) {
            if text.eq_ignore_ascii_case(yes) || text.eq_ignore_ascii_case(no) {
                return Ok(text.eq_ignore_ascii_case(yes));
            }
        }
        Err("Specify the words for true and false, for example BOOLSTYLE = 'ja,nein'.")
    }

    /// Converts a value to the text of a field, or to `None` for null.
    pub(super) fn write(&self, cql_type: &CqlType, value: &Value) -> Option<String> {
        let text = value.to_text(cql_type)?;
        Some(match (cql_type.scalar(), value) {
            (Some(Scalar::Text | Scalar::Ascii), _) => self.write_text(text),
            // CQL has an empty value, distinct from null, in most types.
            _ if text.is_empty() => format_literal(cql_type, &[]),
            (Some(Scalar::Boolean), Value::Boolean(value)) => match &self.booleans {
                Some((yes, no)) => if *value { yes } else { no }.clone(),
                None => if *value { "True" } else { "False" }.to_owned(),
            },
            (Some(Scalar::Timestamp), Value::Integer(millis)) => {
                self.dates.format(*millis).unwrap_or(text)
            }
            (Some(scalar), _) if scalar.is_numeric() => match self.separators {
                Some(separators) => separators.apply(&text),
                None => text,
            },
            _ => text,
        })
    }

    /// Prepares text or a column name for output.
    pub(super) fn write_text(&self, text: String) -> String {
        if self.escapes_formulas {
            formula::escape(text)
        } else {
            text
        }
    }
}

/// Completes a notation from sample values. Returns a note for each detected property.
pub(super) fn detect_notation(
    notation: &mut Notation,
    cells: &[(Scalar, &str)],
    delimiter: u8,
) -> Vec<String> {
    let mut notes = Vec::new();
    if notation.separators.is_none() {
        let numbers: Vec<&str> = cells
            .iter()
            .filter(|(scalar, _)| scalar.is_numeric())
            .map(|(_, text)| text.trim())
            .collect();
        notation.separators = Separators::detect(&numbers);
        notes.extend(
            notation
                .separators
                .map(|separators| format!("Detected {separators}.")),
        );
        notation.doubts_points = delimiter == b';'
            && notation.separators.is_none()
            && numbers
                .iter()
                .all(|text| !text.contains('.') || is_grouped(text, '.'));
    }
    notes.extend(notation.detect_dates(cells));
    notes
}

const QUOTED_EMPTY: Warning = "is read as null because the file quotes every field. To load empty \
    text instead, specify another null marker, for example NULL = 'NULL'.";

const SURROUNDING_SPACES: Warning = "is loaded with its leading or trailing spaces. Specify \
    TRIM = true to remove them, or TRIM = false to confirm this.";

const POSSIBLE_NULL: Warning = "is loaded as text. If it stands for null, specify NULL = '\\N'.";

const AMBIGUOUS_POINT: Warning = "is read with a decimal point. Specify DECIMALSEP = '.' to \
    confirm this, or THOUSANDSSEP = '.' if the point separates thousands.";

/// Parses the content of a CQL literal.
fn cql(scalar: Scalar, text: &str) -> Result<Value, Hint> {
    parse_text(&scalar.into(), text)
        .map(Value::Wire)
        .map_err(|_| match scalar {
            Scalar::Duration => "A duration is written like 1d2h30m or P1DT2H30M.",
            Scalar::Uuid => "A UUID is written as 8-4-4-4-12 hexadecimal digits.",
            Scalar::Timeuuid => "A timeuuid is a version 1 UUID of 8-4-4-4-12 hexadecimal digits.",
            _ => "",
        })
}

/// Formats the error for an invalid value.
fn invalid(cql_type: &CqlType, text: &str, hint: Hint) -> String {
    const NULL_MARKERS: [&str; 8] = ["\\N", "null", "none", "nan", "na", "n/a", "#n/a", "-"];
    let shown = excerpt(text);
    let message = format!("invalid input for type {cql_type}: {shown}");
    if NULL_MARKERS
        .iter()
        .any(|marker| marker.eq_ignore_ascii_case(text.trim()))
    {
        format!("{message}. If it stands for null, specify NULL = {shown}.")
    } else if hint.is_empty() {
        message
    } else {
        format!("{message}. {hint}")
    }
}

/// Quotes the start of a text from the file for use in a message, without control characters.
pub(super) fn excerpt(text: &str) -> String {
    const CHARACTERS_MAX: usize = 60;
    let mut characters = text.chars();
    let start: String = characters.by_ref().take(CHARACTERS_MAX).collect();
    let ellipsis = if characters.next().is_some() {
        "..."
    } else {
        ""
    };
    format!("'{}{ellipsis}'", printable(start))
}

/// Like [`excerpt`], for bytes that may not be UTF-8.
pub(super) fn excerpt_of_bytes(bytes: &[u8]) -> String {
    excerpt(&String::from_utf8_lossy(bytes.get(..256).unwrap_or(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::json::push_value;
    use crate::copy::record::Record;

    #[test]
    fn separators_apply_to_json_strings_and_not_to_json_numbers() {
        let mut notation = Notation::new(&CopyOptions::default());
        notation.separators = Separators::detect(&["1.250,75"]);
        let double = Scalar::Double.into();
        for (json, expected) in [("2.125", "2.125"), ("\"1.250,75\"", "1250.75")] {
            let mut record = Record::new(1);
            push_value(json.as_bytes(), &mut record).unwrap();
            let (text, form) = record.fields().next().unwrap();
            let value = notation.read(&double, str::from_utf8(text).unwrap(), form, &mut None);
            assert_eq!(value.unwrap().to_text(&double).unwrap(), expected);
        }
    }
}
