//! Writes JSON into one buffer whose growth is metered. Escapes and field names can make JSON many times larger than
//! its value.

use super::{Hex, format_json, json_name, push_quoted_json};
use crate::{CqlType, InvalidValue, Meter, Parts, Scalar, iter_parts};
use std::fmt::Write as _;

/// A JSON text under construction. Its methods fail only if the meter does.
pub struct JsonWriter<'a> {
    out: String,
    meter: &'a dyn Meter,
}

impl<'a> JsonWriter<'a> {
    /// Creates an empty text.
    pub const fn new(meter: &'a dyn Meter) -> Self {
        Self {
            out: String::new(),
            meter,
        }
    }

    /// Returns the text, without spare capacity.
    pub fn finish(mut self) -> String {
        self.out.shrink_to_fit();
        self.out
    }

    /// Appends text that is JSON already.
    pub fn raw(&mut self, text: &str) -> Result<(), InvalidValue> {
        self.reserve(text.len())?;
        self.out.push_str(text);
        Ok(())
    }

    /// Appends a value: a map or user type as an object, and any other composite as an array.
    pub fn value(&mut self, cql_type: &CqlType, wire: Option<&[u8]>) -> Result<(), InvalidValue> {
        let Some(wire) = wire else {
            return self.raw("null");
        };
        match cql_type.scalar() {
            Some(Scalar::Blob) => self.hex(wire),
            Some(scalar @ (Scalar::Text | Scalar::Ascii)) => match str::from_utf8(wire) {
                Ok(text) if scalar == Scalar::Text || text.is_ascii() => self.quoted(text),
                _ => self.hex(wire),
            },
            Some(_) => {
                // A long number is slow to format, so the meter is consulted even if the buffer has room.
                let mark = self.meter.allocated();
                self.meter.allocate(8 * wire.len())?;
                let text = format_json(cql_type, wire);
                self.meter.free_to(mark);
                self.raw(&text)
            }
            None => match iter_parts(cql_type, wire) {
                Ok(parts) => self.composite(cql_type.unfrozen(), parts),
                Err(_) => self.hex(wire),
            },
        }
    }

    fn composite(&mut self, cql_type: &CqlType, mut parts: Parts<'_>) -> Result<(), InvalidValue> {
        let (open, entries, close) = match cql_type {
            CqlType::Map(..) => ("{", parts.len() / 2, "}"),
            CqlType::UserType(user_type) => ("{", user_type.fields.len(), "}"),
            CqlType::Tuple(components) => ("[", components.len(), "]"),
            _ => ("[", parts.len(), "]"),
        };
        self.raw(open)?;
        for index in 0..entries {
            if index > 0 {
                self.raw(", ")?;
            }
            if let CqlType::UserType(user_type) = cql_type
                && let Some((name, _)) = user_type.fields.get(index)
            {
                self.raw(&json_name(name))?;
                self.raw(": ")?;
            } else if let CqlType::Map(..) = cql_type
                && let Some((key_type, key)) = parts.next()
            {
                self.key(key_type, key)?;
            }
            match parts.next() {
                Some((part_type, part)) => self.value(part_type, part)?,
                None => self.raw("null")?,
            }
        }
        self.raw(close)
    }

    /// Appends a map key. JSON object keys are strings, regardless of the map's key type.
    fn key(&mut self, key_type: &CqlType, key: Option<&[u8]>) -> Result<(), InvalidValue> {
        let start = self.out.len();
        self.value(key_type, key)?;
        if self.out.as_bytes().get(start) != Some(&b'"') {
            self.meter.allocate(self.out.len() - start)?;
            let unquoted = self.out.split_off(start);
            self.quoted(&unquoted)?;
        }
        self.raw(": ")
    }

    fn quoted(&mut self, text: &str) -> Result<(), InvalidValue> {
        let lengths = text.bytes().map(|byte| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            0..0x20 => 6,
            _ => 1,
        });
        self.reserve(lengths.sum::<usize>() + 2)?;
        push_quoted_json(&mut self.out, text);
        Ok(())
    }

    fn hex(&mut self, wire: &[u8]) -> Result<(), InvalidValue> {
        self.reserve(2 * wire.len() + 4)?;
        // Writing to a string cannot fail.
        let _ = write!(self.out, "\"0x{}\"", Hex(wire));
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), InvalidValue> {
        let spare = self.out.capacity() - self.out.len();
        if bytes > spare {
            let additional = bytes + self.out.len() / 4 + 128;
            self.meter.allocate(additional - spare)?;
            self.out.reserve_exact(additional);
        }
        Ok(())
    }
}
