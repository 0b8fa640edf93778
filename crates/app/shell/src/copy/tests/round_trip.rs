//! COPY TO followed by COPY FROM with the same options restores every value.

use super::{load, show, table};
use crate::copy::CopyCommand;
use crate::copy::values::Notation;
use crate::format::write_record;
use proptest::prelude::*;
use quorate_client::Value;

/// Exports rows, checks that importing them gives the same rows, and returns the file.
#[track_caller]
fn round_trip(definition: &str, rows: &[Vec<Value>], with: &str) -> String {
    let options = CopyCommand::parse(&format!("COPY t TO 'f' {with}"))
        .unwrap()
        .options;
    let (columns, notation) = (table(definition), Notation::new(&options));
    let mut file = Vec::new();
    for row in rows {
        let fields = row
            .iter()
            .zip(&columns)
            .map(|(value, column)| notation.write(&column.cql_type, value));
        write_record(
            &mut file,
            fields,
            options.null.as_bytes(),
            options.dialect(),
        );
    }
    let file = String::from_utf8(file).unwrap();
    let loaded = load(definition, &file, with);
    let expected: Vec<String> = rows
        .iter()
        .map(|row| show(&columns, &columns, row))
        .collect();
    assert_eq!(loaded.rows, expected, "{with} {file:?} {loaded:?}");
    file
}

const PIECES: &str = "([\"\\\\,;|'=nN \n\r\t\u{0}\u{feff}é{}#]|NA|sep=){0,6}";

proptest! {
    #[test]
    fn any_text_survives(
        rows in prop::collection::vec((PIECES, prop::option::of(PIECES), PIECES), 1..4),
    ) {
        let rows: Vec<Vec<Value>> = rows
            .into_iter()
            .filter(|(key, ..)| !key.is_empty())
            .map(|(key, text, element)| {
                vec![key.into(), text.into(), Value::Parts(vec![element.into()])]
            })
            .collect();
        let narrow: Vec<Vec<Value>> = rows.iter().map(|row| row[..2].to_vec()).collect();
        for with in [
            "",
            "WITH NULL = 'NA'",
            "WITH ESCAPE = '\"'",
            "WITH ESCAPE = '\\' AND DELIMITER = ';'",
            "WITH ESCAPEFORMULAS = true",
        ] {
            round_trip("k text; v text; l list<text>", &rows, with);
            round_trip("k text; v text", &narrow, with);
        }
    }
}

#[test]
fn empty_values_are_distinct_from_null() {
    let empty = || Value::Wire(bytes::Bytes::new());
    let rows = [
        vec![
            1.into(),
            "".into(),
            " a ".into(),
            empty(),
            empty(),
            Value::Parts(vec![empty()]),
        ],
        vec![
            2.into(),
            Value::Null,
            "".into(),
            Value::Null,
            Value::Null,
            Value::Null,
        ],
    ];
    assert_eq!(
        round_trip(
            "k int; t text; a ascii; b blob; n int; l list<int>",
            &rows,
            ""
        ),
        "1,\"\",\" a \",0x,blob_as_int(0x),[blob_as_int(0x)]\n2,,\"\",,,\n"
    );
}

#[test]
fn notation_options_apply_in_both_directions() {
    let row = vec![
        9_000_000.into(),
        "-1234567.50".into(),
        false.into(),
        Value::Integer(1_709_206_440_000),
    ];
    let with = "WITH DECIMALSEP = ',' AND THOUSANDSSEP = '.' AND BOOLSTYLE = 'ja,nein' \
                AND DATETIMEFORMAT = '%d.%m.%Y %H:%M' AND DELIMITER = ';'";
    assert_eq!(
        round_trip("k int; d decimal; b boolean; t timestamp", &[row], with),
        "9.000.000;-1.234.567,50;nein;29.02.2024 11:34\n"
    );
}

#[test]
fn escapeformulas_protects_text_but_not_numbers() {
    let rows = ["=1+1", "@x", "'=y", "it's", "a\",=z"].map(|text| vec![(-1).into(), text.into()]);
    assert_eq!(
        round_trip("k int; v text", &rows, "WITH ESCAPEFORMULAS = true"),
        "-1,'=1+1\n-1,'@x\n-1,''=y\n-1,it's\n-1,\"a\"\",=z\"\n"
    );
}
