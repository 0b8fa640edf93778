//! The name of a type, a line feed, and a value as JSON or text. A value that parses must be valid and
//! print as valid JSON.

#![no_main]

use quorate_fuzz as _;
use quorate_value::CqlType;
use quorate_value::text::{format_json, format_literal, parse_json, parse_json_object, parse_text};
use serde_json::value::RawValue;

libfuzzer_sys::fuzz_target!(|data: &[u8]| check(&String::from_utf8_lossy(data)));

fn check(input: &str) {
    let (name, text) = input.split_once('\n').unwrap_or(("text", input));
    let _ = parse_json_object(text, &quorate_value::Unmetered);
    let Some(cql_type) = CqlType::from_name(name) else {
        return;
    };
    let values = [
        parse_json(&cql_type, text).ok().flatten(),
        parse_text(&cql_type, text).ok(),
    ];
    for wire in values.into_iter().flatten() {
        assert_eq!(cql_type.validate(&wire), Ok(()));
        format_literal(&cql_type, &wire);
        let json = format_json(&cql_type, &wire);
        assert!(serde_json::from_str::<&RawValue>(&json).is_ok(), "{json}");
    }
}
