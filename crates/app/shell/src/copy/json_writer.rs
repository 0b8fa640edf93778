//! Writes rows as JSON objects that COPY FROM reads back without loss: the lines of an export, and the
//! rows of a Parquet file that is being imported.
//!
//! `SELECT JSON` is not used, because it writes NaN and infinity as null.

use super::units;
use quorate_parquet::Datum;
use quorate_value::text::format_literal;
use quorate_value::{CqlType, Scalar, Value};

/// The magnitude from which a double cannot represent every integer, 2^53.
const EXACT_INTEGER_LIMIT: f64 = 9_007_199_254_740_992.0;

/// A buffer of JSON text.
#[derive(Default)]
pub(super) struct JsonWriter {
    pub(super) text: Vec<u8>,
    /// Set if a value does not fit its type, although its JSON would be accepted.
    pub(super) mismatch: Option<&'static str>,
    /// The length beyond which values are left out. Escapes and field names can multiply a row's size.
    limit: Option<usize>,
    /// Whether a value was left out.
    pub(super) is_cut: bool,
    /// Whether a whole floating-point number will be read as text.
    pub(super) has_whole_double_as_text: bool,
}

impl JsonWriter {
    pub(super) fn with_limit(bytes: usize) -> Self {
        Self {
            limit: Some(bytes),
            ..Self::default()
        }
    }

    fn fits(&mut self, length: impl FnOnce() -> usize) -> bool {
        self.is_cut = self.is_cut
            || self
                .limit
                .is_some_and(|limit| self.text.len() + length() > limit);
        !self.is_cut
    }

    /// Writes a member of the open object, and returns the JSON of its value. `target` is the type
    /// as which the value will be read.
    pub(super) fn member(&mut self, name: &str, datum: &Datum, target: Option<&CqlType>) -> &[u8] {
        self.separate();
        self.string(name);
        self.text.push(b':');
        let start = self.text.len();
        self.value(datum, target);
        self.text.split_at(start).1
    }

    fn separate(&mut self) {
        if !matches!(self.text.last(), Some(b'{' | b'[')) {
            self.text.push(b',');
        }
    }

    fn string(&mut self, text: &str) {
        let escaped_length = |byte| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            ..b' ' => 6,
            _ => 1,
        };
        if !self.fits(|| text.bytes().map(escaped_length).sum()) {
            return;
        }
        serde_json::to_writer(&mut self.text, text).expect("writing a string to memory succeeds");
    }

    fn value(&mut self, datum: &Datum, target: Option<&CqlType>) {
        if !self.fits(|| 0) {
            return;
        }
        let target = target.map(CqlType::unfrozen);
        match (datum, target) {
            (Datum::Null, _) => self.text.extend_from_slice(b"null"),
            (Datum::Scalar(value), _) => {
                let coerced = target
                    .and_then(CqlType::scalar)
                    .and_then(|scalar| self.coerce(value, scalar));
                self.scalar(coerced.as_ref().unwrap_or(value));
            }
            (Datum::Count(count, unit), _) => {
                match units::convert(*count, *unit, target.and_then(CqlType::scalar)) {
                    Ok(value) => self.scalar(&value),
                    Err(reason) => {
                        self.mismatch = Some(reason);
                        self.string(&format!("{count} of {unit:?}"));
                    }
                }
            }
            (Datum::List(entries), Some(CqlType::Map(key_type, value_type)))
                if entries.iter().all(|entry| entry.as_entry().is_some()) =>
            {
                self.text.push(b'{');
                for (key, value) in entries.iter().filter_map(Datum::as_entry) {
                    self.key(key, key_type);
                    self.value(value, Some(value_type));
                }
                self.text.push(b'}');
            }
            (Datum::List(items), _) => self.array(&mut items.iter(), target),
            (Datum::Struct(fields), Some(CqlType::Tuple(_))) => {
                self.array(&mut fields.iter().map(|(_, field)| field), target);
            }
            (Datum::Struct(fields), _) => {
                self.text.push(b'{');
                for (name, field) in fields {
                    self.field(name, field, target);
                }
                self.text.push(b'}');
            }
        }
    }

    fn array(&mut self, items: &mut dyn Iterator<Item = &Datum>, target: Option<&CqlType>) {
        self.text.push(b'[');
        for (index, item) in items.enumerate() {
            self.separate();
            self.value(item, target.and_then(|target| target.part_type(index)));
        }
        self.text.push(b']');
    }

    /// Writes a field of a struct that will be read as `parent`.
    fn field(&mut self, name: &str, field: &Datum, parent: Option<&CqlType>) {
        let target = match parent {
            Some(CqlType::UserType(user_type)) => {
                let found = user_type
                    .field(name)
                    .or_else(|| user_type.field(&name.to_lowercase()));
                found.map(|(_, field_type)| field_type)
            }
            // pandas stores dictionaries as a struct of all keys, in which absent keys are null.
            Some(CqlType::Map(..)) if *field == Datum::Null => return,
            Some(CqlType::Map(_, value_type)) => Some(&**value_type),
            Some(CqlType::Scalar(_)) | None => None,
            Some(_) => {
                self.mismatch = Some("a struct cannot be loaded into a list, set or vector");
                None
            }
        };
        self.member(name, field, target);
    }

    /// Writes a map key. A key that is not a string becomes a string that contains its JSON.
    fn key(&mut self, key: &Datum, key_type: &CqlType) {
        if *key == Datum::Null {
            self.mismatch = Some("a map key cannot be null");
        }
        self.separate();
        let start = self.text.len();
        self.value(key, Some(key_type));
        if self.text.get(start) != Some(&b'"') {
            let json = self.text.split_off(start);
            self.string(&String::from_utf8_lossy(&json));
        }
        self.text.push(b':');
    }

    /// Converts a value whose text would be misread as `target`. Returns `None` for other values.
    fn coerce(&mut self, value: &Value, target: Scalar) -> Option<Value> {
        use Scalar::{
            Ascii, Bigint, Counter, Double, Inet, Int, Smallint, Text, Timeuuid, Tinyint, Uuid,
            Varint,
        };
        let is_integer = matches!(target, Tinyint | Smallint | Int | Bigint | Counter | Varint);
        match (value, target) {
            (Value::Blob(bytes), Text | Ascii) => {
                let text = str::from_utf8(bytes).ok();
                if text.is_none() {
                    self.mismatch = Some("the value is not valid UTF-8");
                }
                Some(Value::Text(text?.to_owned()))
            }
            // Some writers do not mark strings as such. In practice, no IPv6 address is all printable ASCII.
            (Value::Blob(bytes), Inet) if bytes.len() != 4 && is_ascii_text(bytes) => {
                self.coerce(value, Text)
            }
            (Value::Blob(bytes), Uuid | Timeuuid) if bytes.len() != 16 && is_ascii_text(bytes) => {
                self.coerce(value, Text)
            }
            (Value::Blob(bytes), Uuid | Timeuuid) => Value::decode(Uuid, bytes).ok()?,
            (Value::Blob(bytes), Inet) => Value::decode(Inet, bytes).ok()?,
            (Value::Float(number), Double) => Some(Value::Double((*number).into())),
            (Value::Float(number), _) if is_integer => {
                self.coerce(&Value::Double((*number).into()), target)
            }
            (Value::Double(number), Text | Ascii) => {
                self.has_whole_double_as_text |= number.fract() == 0.0;
                None
            }
            // pandas stores integer columns with nulls as doubles.
            (Value::Double(number), _) if is_integer => {
                let is_exact = number.fract() == 0.0 && number.abs() < EXACT_INTEGER_LIMIT;
                if !is_exact {
                    self.mismatch =
                        Some("the floating-point number is not an exact integer below 2^53");
                }
                is_exact.then_some(Value::Bigint(*number as i64))
            }
            (Value::Decimal { unscaled, .. }, _) if is_integer && unscaled.bits() == 0 => {
                Some(Value::Bigint(0))
            }
            (Value::Decimal { scale: 1.., .. }, _) if is_integer => {
                let text = literal(value);
                let whole = text.trim_end_matches('0').strip_suffix('.');
                if whole.is_none() {
                    self.mismatch = Some("the decimal is not an integer");
                }
                Some(Value::Text(whole?.to_owned()))
            }
            _ => None,
        }
    }

    fn scalar(&mut self, value: &Value) {
        let is_bare = match value {
            Value::Text(text) | Value::Ascii(text) => return self.string(text),
            Value::Blob(bytes) if !self.fits(|| 2 * bytes.len()) => return,
            Value::Float(number) => number.is_finite(),
            Value::Double(number) => number.is_finite(),
            Value::Boolean(_) | Value::Counter(_) => true,
            _ => value.scalar().is_numeric(),
        };
        let text = literal(value);
        if is_bare {
            self.text.extend_from_slice(text.as_bytes());
        } else {
            self.string(text.trim_matches('\''));
        }
    }
}

fn is_ascii_text(bytes: &[u8]) -> bool {
    !bytes.is_empty() && bytes.iter().all(|byte| matches!(byte, b' '..=b'~'))
}

fn literal(value: &Value) -> String {
    match value {
        Value::Int(number) => number.to_string(),
        Value::Bigint(number) => number.to_string(),
        _ => format_literal(&value.scalar().into(), &value.encode()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_field_names_count_toward_the_limit() {
        let fields = Datum::Struct(vec![("n".repeat(100).into(), Datum::Null)]);
        for datum in [
            Datum::List(vec![fields; 50]),
            Datum::Scalar(Value::Text("\0".repeat(500))),
        ] {
            let mut json = JsonWriter::with_limit(1_000);
            json.member("v", &datum, None);
            assert!(json.is_cut && json.text.len() < 1_100);
        }
    }
}
