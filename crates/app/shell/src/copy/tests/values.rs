//! The spellings of values.

use super::{CopyCommand, Loaded, load, open, table};
use quorate_client::Value;
use std::io::Cursor;

/// Loads one row for each text into a column `v` of this type.
fn column(type_name: &str, texts: &[&str], options: &str) -> Loaded {
    let lines: Vec<String> = texts
        .iter()
        .map(|text| format!("0,\"{}\"\n", text.replace('"', "\"\"")))
        .collect();
    let and = if options.is_empty() { "" } else { "AND" };
    let options = format!("WITH ESCAPE = '\"' {and} {options}");
    let mut loaded = load(&format!("k int; v {type_name}"), lines.concat(), &options);
    for row in &mut loaded.rows {
        row.drain(..2);
    }
    loaded
}

#[test]
fn unambiguous_spellings_are_read() {
    for (type_name, texts, expected) in [
        ("int", &[" 1200 ", "+1200", "1200.0", "1.2E+03"][..], "1200"),
        ("varint", &["\u{2212}5", "-5.00", "-50e-1"], "-5"),
        ("boolean", &["t", "TRUE", "yes", "1"], "true"),
        ("boolean", &["f", "False", "N", "0"], "false"),
        ("blob", &["\\xc0ffee", "0xC0FFEE"], "0xc0ffee"),
        ("inet", &["10.0.0.1", "10.0.0.1/32"], "10.0.0.1"),
        (
            "time",
            &["21:05", "9:05 PM", "21:05:00"],
            "21:05:00.000000000",
        ),
        (
            "date",
            &[
                "20230506",
                "2023/5/6",
                "06.05.2023",
                "6 May 2023",
                "May 6, 2023",
                "2023-05-06 00:00:00",
                "2147503131",
            ],
            "2023-05-06",
        ),
        (
            "timestamp",
            &[
                "2023-05-06 16:00:00+02",
                "2023/05/06 2:00 pm",
                "6.5.2023 14:00",
                "1683381600000",
            ],
            "2023-05-06 14:00:00.000000+0000",
        ),
        (
            "list<text>",
            &[
                "['x', 'y z']",
                r#"["x", "y\u0020z"]"#,
                r#"{x,"y z"}"#,
                "[x, y z]",
            ],
            "['x', 'y z']",
        ),
        (
            "set<text>",
            &[r#"{it's,"a\",b"}"#, r#"{'a",b', 'it''s'}"#],
            r#"{'a",b', 'it''s'}"#,
        ),
        (
            "list<frozen<list<int>>>",
            &["{{1,2},{3}}", "[[1, 2], [3]]"],
            "[[1, 2], [3]]",
        ),
        (
            "map<text, int>",
            &[r#"{"a:b": 1}"#, "{'a:b': 1}"],
            "{'a:b': 1}",
        ),
        (
            "tuple<int, text>",
            &["(, 'a')", r#"[null, "a"]"#],
            "(null, 'a')",
        ),
        (
            "frozen<place>",
            &[
                "{city: 'Bern', code: }",
                r#"{"city": "Bern", "code": null}"#,
                "(Bern,)",
                "{city: 'Bern'}",
            ],
            "{city: 'Bern', code: null}",
        ),
    ] {
        for text in texts {
            column(type_name, &[text], "").gives(&[expected]);
        }
    }
}

#[test]
fn invalid_or_ambiguous_spellings_are_rejected_with_advice() {
    for (type_name, text, advice) in [
        (
            "int",
            "x",
            "line 1, column v: invalid input for type int: 'x'",
        ),
        ("int", "n/a", "NULL = 'n/a'"),
        ("int", "1.5", "not an integer"),
        ("int", "1.000", "THOUSANDSSEP"),
        ("int", "5 kg", "without a unit"),
        ("int", "１２", "digits 0 to 9"),
        ("tinyint", "300", "out of range"),
        ("float", "1e99", "out of range"),
        ("bigint", "1.23457E+15", "lost digits"),
        ("decimal", "1,234", "DECIMALSEP"),
        ("boolean", "oui", "BOOLSTYLE"),
        ("ascii", "é", "type ascii"),
        ("date", "45052", "DATETIMEFORMAT = 'excel'"),
        ("date", "20231345", "YYYY-MM-DD"),
        ("date", "06/05/2023", "ambiguous"),
        ("date", "2023-05-06 14:00", "time of day"),
        ("timestamp", "45052.5", "DATETIMEFORMAT = 'excel'"),
        ("list<date>", "[45052]", "type date"),
        ("list<text>", r#"["a", null]"#, "null"),
        ("list<text>", "a, b", "['a', 'b']"),
        ("list<text>", "['a, b]", "['a', 'b']"),
        ("vector<float, 2>", "[1]", "all elements"),
        ("frozen<place>", "{town: 'x'}", "no field 'town'"),
    ] {
        column(type_name, &[text], "").fails(&[], advice);
    }
}

#[test]
fn implausible_timestamp_numbers_are_loaded_with_one_warning() {
    let loaded = column("timestamp", &["45052", "20230506"], "");
    loaded.warns(
        &[
            "1970-01-01 00:00:45.052000+0000",
            "1970-01-01 05:37:10.506000+0000",
        ],
        "milliseconds",
    );
    assert_eq!(loaded.messages.len(), 1);
}

#[test]
fn datetimeformat_applies_to_dates_and_timestamps() {
    for (format, text) in [
        ("%d/%m/%Y", "06/05/2023"),
        ("%m/%d/%Y %H:%M", "05/06/2023"),
        ("%Y%m%d", "20230506"),
        ("%s", "1683331200"),
        ("excel", "45052"),
        ("%d/%m/%Y", "2023-05-06"),
    ] {
        let option = format!("DATETIMEFORMAT = '{format}'");
        column("date", &[text], &option).gives(&["2023-05-06"]);
        column("timestamp", &[text], &option).gives(&["2023-05-06 00:00:00.000000+0000"]);
    }
    column(
        "date",
        &["06/05/23", "05/31/2023"],
        "DATETIMEFORMAT = '%d/%m/%Y'",
    )
    .fails(&[], "DATETIMEFORMAT");
}

#[test]
fn order_of_day_and_month_is_detected_from_other_rows() {
    column("date", &["06/05/2023", "31/05/2023"], "").gives(&["2023-05-06", "2023-05-31"]);
    column("date", &["6/5/2023", "5/31/2023"], "").gives(&["2023-06-05", "2023-05-31"]);
    column("date", &["31/05/2023", "05/31/2023"], "").fails(&[], "ambiguous");
}

#[test]
fn number_separators_are_detected_if_the_sample_is_unambiguous() {
    column("decimal", &["2,5", "1,234"], "").gives(&["2.5", "1.234"]);
    column("decimal", &["2.5", "1,234"], "").gives(&["2.5", "1234"]);
    column("decimal", &["1.234,5", "2.000"], "").gives(&["1234.5", "2000"]);
    column("decimal", &["1\u{a0}234,5"], "").gives(&["1234.5"]);
    load("k int; v decimal", "1;1.234\n", "").warns(&["1|1.234"], "THOUSANDSSEP");
}

#[test]
fn explicit_separators_are_checked() {
    column("decimal", &["2,5", "1,234.5"], "THOUSANDSSEP = ','")
        .fails(&["1234.5"], "group of three digits");
    column("decimal", &["2,5", "1.234"], "DECIMALSEP = ','").fails(&["2.5"], "THOUSANDSSEP = '.'");
    column("decimal", &["2,5"], "DECIMALSEP = '.'").fails(&[], "DECIMALSEP = ','");
}

#[test]
fn boolstyle_replaces_the_common_words() {
    column("boolean", &["0", "1", "yes"], "BOOLSTYLE = '0,1'")
        .fails(&["true", "false"], "BOOLSTYLE");
}

#[test]
fn postgres_null_marker_in_text_gets_a_warning() {
    load("k int; v text", "1,\\N\n", "").warns(&["1|\\N"], "NULL = '\\N'");
    load(
        "k int; v text",
        "1,\\N\n",
        "WITH NULL = '\\N' AND ESCAPE = '\\'",
    )
    .gives(&["1|<null>"]);
}

#[test]
fn skipnulls_leaves_null_fields_unset() {
    let columns = table("k int; n int; t text; l list<int>");
    for data in ["1,,,\n", r#"{"k": 1, "n": null, "t": null, "l": null}"#] {
        let format = if data.starts_with('{') {
            "jsonl"
        } else {
            "csv"
        };
        for (skips, expected) in [(true, Value::Unset), (false, Value::Null)] {
            let text = format!("COPY t FROM 'f' WITH FORMAT = '{format}' AND SKIPNULLS = {skips}");
            let command = CopyCommand::parse(&text).unwrap();
            let mut opened = open(Box::new(Cursor::new(data)), &command, &columns).unwrap();
            let record = opened.records.next().unwrap().unwrap();
            let row = opened.converter.convert(&record).unwrap().unwrap();
            assert_eq!(row.values[1..], vec![expected; 3], "{text}");
        }
    }
    load("k int; n int", "1,2\n,3\n", "WITH SKIPNULLS = true")
        .fails(&["1|2"], "key column k is empty");
}

#[test]
fn literals_of_python_and_duckdb_are_exact_or_rejected() {
    for (type_name, text, advice) in [
        ("list<text>", "['green' 'japan']", "with commas"),
        ("list<text>", r#"["a" "b"]"#, "with commas"),
        ("list<text>", "['a' ... 'z']", "with commas"),
        ("list<text>", r"['it\'s', b]", "'it''s'"),
        ("list<text>", r"['a\', \'b']", "'it''s'"),
        ("list<text>", r#"["it's\x07"]"#, "as JSON"),
        ("list<text>", "[b'x']", "as JSON"),
        ("list<text>", "[np.str_('a')]", "as JSON"),
        ("list<text>", "[['a'], ['b']]", "as JSON"),
        ("list<text>", "[np.int64(1)]", "as JSON"),
        ("list<text>", "[datetime.date(2024, 1, 2)]", "as JSON"),
        ("set<text>", "{Fraction(1, 2)}", "as JSON"),
        ("list<text>", "[1 2 3]", "with commas"),
        ("list<text>", "[ 555 1234]", "with commas"),
        ("list<text>", "[1.5  2.25]", "with commas"),
        ("list<text>", "[None 'a']", "with commas"),
        ("list<text>", "[a][b]", "as JSON"),
        ("list<text>", "['a', None]", "None stands for a missing"),
        ("set<text>", "[nan]", "nan stands for a missing"),
        ("tuple<text, text>", "('a', <NA>)", "missing value"),
        ("map<text, text>", "{'a': None}", "missing value"),
        ("map<text, text>", "{opens='9:30'}", "A map is written"),
        ("frozen<place>", "{code: 1, code: 2}", "given twice"),
    ] {
        column(type_name, &[text], "").fails(&[], advice);
    }
    let list = |text| column("list<text>", &[text], "");
    list(r"['x\ny', 'C:\\d']").warns(&[r"['x\ny', 'C:\\d']"], "backslashes");
    list("{f(x),b}").gives(&["['f(x)', 'b']"]);
    list("[Route 66, 7]").gives(&["['Route 66', '7']"]);
    list("[555 1234]").gives(&["['555 1234']"]);
    list("[12 34, 56 78]").gives(&["['12 34', '56 78']"]);
    list("[f(x), a.b(c), a[1]]").gives(&["['f(x)', 'a.b(c)', 'a[1]']"]);
    list(r#"[5" nail, rock 'n']"#).gives(&[r#"['5" nail', 'rock ''n''']"#]);
    list("[None, Some]").warns(&["['None', 'Some']"], "missing value");
    list("{a,None}").warns(&["['a', 'None']"], "missing value");
    list(r#"["it's", 'None', 'C:\d', b]"#).gives(&[r"['it''s', 'None', 'C:\d', 'b']"]);
    list(r#"[{"a": [1, 2]}]"#).gives(&[r#"['{"a": [1, 2]}']"#]);
}

#[test]
fn cqlsh_years_lack_leading_zeros() {
    let read = |year, with| {
        load(
            "k int; v timestamp",
            format!("1,{year}-01-01 00:00:00.000+0000"),
            with,
        )
    };
    for year in [1, 24, 999] {
        read(year, "WITH FORMAT = 'cqlsh'")
            .gives(&[&format!("1|{year:04}-01-01 00:00:00.000000+0000")]);
    }
    read(24, "").fails(&[], "YYYY-MM-DD");
}
