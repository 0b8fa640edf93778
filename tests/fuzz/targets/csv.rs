//! The shell's CSV parser, its detection of escapes and number separators, and its collection literals.
//! The modules are included by path, because the shell's crate would bring in gRPC and TLS.

#![no_main]
#![allow(dead_code, reason = "the shell has other users of these modules")]

#[path = "../../../crates/app/shell/src/copy/csv.rs"]
mod csv;
#[path = "../../../crates/app/shell/src/copy/escape_detection.rs"]
mod escape_detection;
#[path = "../../../crates/app/shell/src/copy/escapes.rs"]
mod escapes;
#[path = "../../../crates/app/shell/src/format/dialect.rs"]
mod format;
#[path = "../../../crates/app/shell/src/copy/values/literal.rs"]
mod literal;
#[path = "../../../crates/app/shell/src/copy/record.rs"]
mod record;
#[path = "../../../crates/app/shell/src/copy/separators.rs"]
mod separators;

use csv::Syntax;
use escape_detection::Trials;
use escapes::Escapes;
use quorate_fuzz as _;
use record::Record;
use separators::Separators;

const RECORDS_MAX: usize = 1_000;

libfuzzer_sys::fuzz_target!(|data: &[u8]| check(data));

/// The first byte selects the options.
fn check(data: &[u8]) {
    let Some((options, input)) = data.split_first() else {
        return;
    };
    let mut syntax = Syntax {
        delimiter: b",;\t|"[usize::from(options & 3)],
        quote: (options & 4 == 0).then_some(b'"'),
        comment: Some(b'#'),
        trim: options & 8 != 0,
        escapes: Escapes::None,
        detects_escapes: true,
    };
    syntax.escapes = Trials::new(syntax, input, true, RECORDS_MAX)
        .choose(None, false)
        .escapes;
    let records = syntax.sample(input, true, 1, RECORDS_MAX).records;

    // The end of a buffer must not change a record.
    let partial = syntax.sample(&input[..input.len() / 2], false, 1, RECORDS_MAX);
    for (index, record) in partial.records.iter().enumerate() {
        assert!(record.fields().eq(records[index].fields()));
        assert_eq!(record.line, records[index].line);
    }

    let fields = records.iter().flat_map(Record::fields);
    let texts: Vec<&str> = fields
        .filter_map(|(field, _)| str::from_utf8(field).ok())
        .collect();
    Separators::detect(&texts);
    texts.into_iter().for_each(check_literal);
}

fn check_literal(text: &str) {
    let quoted = quorate_cql::quote_string(text);
    assert_eq!(literal::unquote(&quoted).as_deref(), Some(text));
    for element in literal::split(text, ',', usize::MAX).unwrap_or_default() {
        literal::split_entry(element);
        literal::unquote(element);
        literal::has_python_escapes(element);
        literal::is_bare_element(element, ['[', ']']);
    }
}
