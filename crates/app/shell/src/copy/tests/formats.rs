//! Encodings, compression, line ends, quoting styles and JSON Lines.

use super::{HEADER, NOTES, gzip, load, utf16};
use crate::copy::decode::SAMPLE_BYTES;
use crate::copy::options::CopyOptions;
use crate::copy::record::Step;

const ACCENTS: &str = "k,note\n1,crème brûlée\n2,açaí\n";
const ACCENT_ROWS: &[&str] = &["1|crème brûlée", "2|açaí"];

#[test]
fn bom_and_line_ends_do_not_change_the_rows() {
    for end in ["\n", "\r\n", "\r"] {
        let text = ACCENTS.replace('\n', end);
        load(NOTES, &text, HEADER).gives(ACCENT_ROWS);
        load(NOTES, format!("\u{feff}{}", text.trim_end()), HEADER).gives(ACCENT_ROWS);
        load(NOTES, format!("{text}{end}x,y"), HEADER).fails(ACCENT_ROWS, "line 5, column k");
    }
}

#[test]
fn utf16_is_detected_with_and_without_a_bom() {
    for encode in [u16::to_le_bytes, u16::to_be_bytes] {
        load(NOTES, utf16(ACCENTS, encode), HEADER).gives(ACCENT_ROWS);
        let marked = utf16(&format!("\u{feff}{ACCENTS}"), encode);
        load(NOTES, &marked, HEADER).gives(ACCENT_ROWS);
        load(NOTES, &marked, "WITH HEADER = true AND ENCODING = 'utf-16'").gives(ACCENT_ROWS);
        load(NOTES, &marked, "WITH ENCODING = 'utf8'").fails(&[], "byte order mark");
    }
}

#[test]
fn legacy_encoding_is_read_if_specified_and_guessed_only_with_a_warning() {
    let western = b"1,cr\xe8me br\xfbl\xe9e\n2,a\xe7a\xed\n";
    load(NOTES, western, "WITH ENCODING = 'cp1252'").gives(ACCENT_ROWS);
    load(NOTES, western, "").warns(ACCENT_ROWS, "Windows-1252");
    load(NOTES, western, "WITH ENCODING = 'utf8'").fails(&[], "line 1, column note");
    let cyrillic = b"1,\xf7\xe0\xe9\n";
    load(NOTES, cyrillic, "").fails(&[], "ENCODING");
    load(NOTES, cyrillic, "WITH ENCODING = 'cp1251'").gives(&["1|чай"]);
    // The second byte of this character is a backslash in ASCII.
    load(
        NOTES,
        b"1,\"\x95\x5c\"\n2,\x95\n",
        "WITH ENCODING = 'cp932'",
    )
    .fails(&["1|表"], "line 2");
}

#[test]
fn gzip_is_decompressed() {
    let data = gzip(ACCENTS.as_bytes());
    load(NOTES, &data, HEADER).gives(ACCENT_ROWS);
    load(NOTES, &data, "(k, note) WITH HEADER = true").gives(ACCENT_ROWS);
    load(NOTES, [gzip(b"1,a\n"), gzip(b"2,b\n")].concat(), "").gives(&["1|a", "2|b"]);
    load(NOTES, &data[..data.len() - 5], HEADER).fails(&[], "gzip");
}

#[test]
fn binary_formats_are_named() {
    load(NOTES, b"PK\x03\x04\x14\0", HEADER).fails(&[], "workbook");
    load(NOTES, b"\xff\xfe\0\0k\0\0\0", HEADER).fails(&[], "UTF-32");
    load(NOTES, b"\x01\x1b[2J\0\n", HEADER).fails(&[], "'\\x01\\x1b[2J\\x00'");
}

#[test]
fn cqlsh_export_with_quotes_is_unescaped() {
    let data = "1,{\\\"size\\\": \\\"L\\\"}\r\n2,\"a, \\\"b\\\"\"\r\n";
    let rows = ["1|{\"size\": \"L\"}", "2|a, \"b\""];
    load(NOTES, data, "").gives(&rows);
    load(NOTES, data.replace('\r', ""), "").gives(&rows);
    load(NOTES, data, r"WITH ESCAPE = '\'").gives(&rows);
}

#[test]
fn cqlsh_export_with_line_breaks_and_backslashes_is_restored() {
    let data = "1,up\\\\ndown\\\\x07\r\n2,D:\\\\\\\\tmp\r\n";
    let rows = ["1|up\ndown\u{7}", r"2|D:\tmp"];
    load(NOTES, data, "").warns(&rows, "FORMAT = 'cqlsh'");
    load(NOTES, data, "WITH FORMAT = 'cqlsh'").gives(&rows);
    load(NOTES, data, r"WITH ESCAPE = '\'").gives(&[r"1|up\ndown\x07", r"2|D:\\tmp"]);
    let literal = [r"1|up\\ndown\\x07", r"2|D:\\\\tmp"];
    load(NOTES, data, "WITH ESCAPE = '\"'").gives(&literal);
    load(NOTES, data.replace('\r', ""), "").warns(&literal, "cqlsh");
}

#[test]
fn rfc4180_backslashes_are_kept() {
    for (data, rows) in [
        (
            r#"1,"D:\Music\jazz, live""#,
            &[r"1|D:\Music\jazz, live"][..],
        ),
        (
            "1,\"a\\\"\n2,\"b\\\"\n3,\"c\"\n",
            &[r"1|a\", r"2|b\", "3|c"],
        ),
        (r#"1,"{""q"": ""5\"" disk""}""#, &[r#"1|{"q": "5\" disk"}"#]),
        (r#"1,"D:\tmp ""new""""#, &[r#"1|D:\tmp "new""#]),
        (
            "1,\"a \"\"b\"\"\"\n2,\"c\\\\d, e\"\n",
            &["1|a \"b\"", r"2|c\\d, e"],
        ),
        (
            "1,\\\\host\\share\\\r\n2,a\\\\b\r\n",
            &[r"1|\\host\share\", r"2|a\\b"],
        ),
        ("1\t{\"q\": \"5\\\" disk\"}\n", &[r#"1|{"q": "5\" disk"}"#]),
    ] {
        load(NOTES, data, "").gives(rows);
    }
}

#[test]
fn exports_of_earlier_releases_load_unchanged() {
    load(NOTES, r#"1,"D:\\tmp""#, "").gives(&[r"1|D:\tmp"]);
    load(NOTES, "1,\"say \\\"x\\\"\"\n2,\"a\\\\\"\n3,\n", "").gives(&[
        "1|say \"x\"",
        r"2|a\",
        "3|<null>",
    ]);
    load(NOTES, r#"1,"\\N""#, r"WITH NULL = '\N'").gives(&["1|<null>"]);
    load(NOTES, r#"1,"a\\b, c""#, "").warns(&[r"1|a\b, c"], "ESCAPE = '\"'");
    load(NOTES, r#"1,"a,""b\"""#, "").gives(&["1|a,\"b\""]);
}

#[test]
fn escaping_style_is_detected_anywhere_in_the_file() {
    let filler = format!("0,{}\n", "x".repeat(1_000)).repeat(SAMPLE_BYTES / 500);
    let loaded = load(NOTES, format!("{filler}1,\"D:\\a, b\"\n"), "");
    assert_eq!(loaded.rows.last().unwrap(), r"1|D:\a, b");
    let loaded = load(NOTES, format!("1,\"\\\"a\\\"\"\n{filler}2,\"D:\\a\"\n"), "");
    assert!(
        loaded.errors[0].contains("literal backslash"),
        "{:?}",
        loaded.errors
    );
}

#[test]
fn unclosed_quote_stops_the_load() {
    let message = "the quote opened in line 3 is never closed";
    load(NOTES, "k,note\n1,a\n2,\"b\n3,c\n", HEADER).fails(&["1|a"], message);
    load(NOTES, "k,note\n1,a\n2,\"b\n3,\"c\"\n", HEADER).fails(&["1|a"], message);
    load(NOTES, "k,\"note\n1,a\n", HEADER).fails(&[], "opened in line 1");
}

#[test]
fn text_after_a_closing_quote_rejects_the_row() {
    let data = "1,\"Big\" sale\n2,b\n";
    load(NOTES, data, "").fails(&["2|b"], "line 1: field 2 has text after its closing quote");
    load(NOTES, data, "WITH QUOTE = ''").gives(&["1|\"Big\" sale", "2|b"]);
}

#[test]
fn parser_waits_for_the_rest_of_a_record() {
    let syntax = CopyOptions {
        escape: Some(b'\\'),
        ..CopyOptions::default()
    }
    .syntax(b',');
    let record = b"a\\,b,\"c\"\"\\\"\r\nd\" ,\r\n";
    for length in 0..record.len() {
        assert!(
            matches!(syntax.parse(&record[..length], false, 1), Step::Incomplete),
            "{length}"
        );
    }
    assert!(matches!(syntax.parse(record, false, 1), Step::Record(record, _) if record.len() == 3));
}

#[test]
fn quoted_empty_field_is_empty_text_unless_every_field_is_quoted() {
    load(NOTES, "1,\"\"\n2,\n", "").gives(&["1|", "2|<null>"]);
    load(NOTES, "\"1\",\"\"\n\"2\",\n", "").gives(&["1|", "2|<null>"]);
    load(NOTES, "\"1\",\"\"\n", "").warns(&["1|<null>"], "quotes every field");
    load(NOTES, "\"1\",\"NA\"\n\"2\",\"\"\n", "WITH NULL = 'NA'").gives(&["1|<null>", "2|"]);
    load("k int; n int", "1,\"\"\n", "").gives(&["1|<null>"]);
}

#[test]
fn json_lines_are_read_by_key() {
    let table = "k int; note text; tags set<text>";
    let data =
        "{\"note\": \"\", \"k\": 1, \"tags\": [\"b\", \"a\"]}\n\n{\"k\": 2, \"note\": null}\n";
    let rows = ["1||{'a', 'b'}", "2|<null>|<null>"];
    load(table, data, HEADER).gives(&rows);
    load(table, data, "").gives(&rows);
    load(table, "{\"k\": 1, \"x\": 2}", "").fails(&[], "SKIPCOLS = 'x'");
    load(table, "{\"k\": 1, \"x\": 2}", "WITH SKIPCOLS = 'x'").gives(&["1|<null>|<null>"]);
    load(table, format!("{data}{{\"k\": 3,}}"), "").fails(&rows, "line 4: invalid JSON");
    let long = format!("{{\"k\": 1{}}}\n", " ".repeat(4 * SAMPLE_BYTES));
    load(table, long, "").gives(&["1|<null>|<null>"]);
    load(table, "[\n  {\"k\": 1}\n]", HEADER).fails(&[], "JSON Lines");
}

#[test]
fn json_lines_may_have_the_non_finite_numbers_of_python() {
    let table = "k int; n double; l list<float>; t text";
    let line = r#"{"k": 1, "t": "\"NaN", "n": NaN, "l": [Infinity, -Infinity]}"#;
    load(table, line, "").gives(&["1|NaN|[Infinity, -Infinity]|\"NaN"]);
    load(table, r#"{"k": 1, "t": NaN}"#, "").fails(&[], "NaN is not text");
    load(table, r#"{"k": NaN}"#, "").fails(&[], "type int: 'NaN'");
}

#[test]
fn comment_above_json_lines_is_reported_as_not_json() {
    let data = "// notes\n{\"k\": 1, \"note\": \"a\"}\n";
    load(NOTES, data, "").fails(&["1|a"], "line 1: invalid JSON: '// notes' is not");
    load(NOTES, data, "WITH COMMENT = '/'").gives(&["1|a"]);
}

#[test]
fn order_of_day_and_month_is_detected_in_json_lines() {
    let data = "{\"k\": 1, \"d\": \"04/03/2024\"}\n{\"k\": 2, \"d\": \"25/11/2024\"}";
    load("k int; d date", data, "").gives(&["1|2024-03-04", "2|2024-11-25"]);
}

proptest::proptest! {
    /// The fuzz target `csv` covers the steps that need no table.
    #[test]
    fn detection_does_not_panic(data in r#"(k|d|m|sep=|NaN|31/|2024|[,;|\t\n\r"'\\{}\[\]: é1.#-]){0,40}"#) {
        for with in ["", HEADER, "WITH SKIPROWS = 2", "WITH FORMAT = 'jsonl'"] {
            load("k decimal; d timestamp; m map<text, text>", &data, with);
        }
    }
}
