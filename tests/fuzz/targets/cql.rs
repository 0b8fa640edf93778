//! CQL text. A statement that parses must print as text that parses to the same statement.

#![no_main]

use quorate_cql::{parse_statement, parse_type, redact, split_statements};
use quorate_fuzz as _;

libfuzzer_sys::fuzz_target!(|data: &[u8]| check(&String::from_utf8_lossy(data)));

fn check(text: &str) {
    for statement in split_statements(text) {
        assert!(text.get(statement.range).is_some());
    }
    let _ = parse_type(text);
    let _ = redact(text);
    if let Ok(statement) = parse_statement(text) {
        statement.bind_markers();
        let printed = statement.to_string();
        assert_eq!(parse_statement(&printed), Ok(statement), "{printed}");
    }
}
