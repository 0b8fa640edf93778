//! The JSON Lines format: one object per row.

use super::width::is_unprintable;
use super::{Printer, Screen};
use quorate_client::{ColumnSpec, CqlType, Row, Value};
use quorate_value::text::format_json;
use std::io;
use std::io::Write;

/// Prints JSON.
pub(super) struct Json {
    pub(super) screen: Screen,
}

impl Printer for Json {
    fn page(
        &mut self,
        out: &mut dyn Write,
        columns: &[ColumnSpec],
        rows: &[Row],
    ) -> io::Result<()> {
        let names: Vec<String> = columns
            .iter()
            .map(|column| serde_json::Value::from(column.name.as_str()).to_string())
            .collect();
        for row in rows {
            let fields: Vec<String> = names
                .iter()
                .zip(columns)
                .zip(row.values())
                .map(|((name, column), value)| format!("{name}: {}", json(value, &column.cql_type)))
                .collect();
            writeln!(
                out,
                "{{{}}}",
                without_controls(fields.join(", "), self.screen)
            )?;
        }
        Ok(())
    }

    fn end(&mut self, _out: &mut dyn Write, _rows: Option<u64>) -> io::Result<()> {
        Ok(())
    }
}

/// Escapes DEL and the C1 control characters, which JSON allows in strings but terminals act on. On a
/// terminal, also escapes the characters that change the direction of text.
fn without_controls(json: String, screen: Screen) -> String {
    let needs_escape = if screen.is_terminal {
        is_unprintable
    } else {
        char::is_control
    };
    if !json.contains(needs_escape) {
        return json;
    }
    let escaped = json.chars().map(|character| {
        if needs_escape(character) {
            format!("\\u{:04X}", u32::from(character))
        } else {
            character.to_string()
        }
    });
    escaped.collect()
}

/// Formats a value as `SELECT JSON` does.
pub(crate) fn json(value: &Value, cql_type: &CqlType) -> String {
    match value.to_wire(cql_type) {
        Ok(Some(wire)) => format_json(cql_type, &wire),
        Ok(None) => "null".to_owned(),
        // The server sent bytes that are invalid for the type. Print them as a string.
        Err(_) => serde_json::Value::from(value.to_text(cql_type)).to_string(),
    }
}
