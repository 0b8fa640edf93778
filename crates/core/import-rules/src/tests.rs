//! Tests of decoding, conversion, comparison and fixes, on result rows written as text.

use crate::*;
use bytes::Bytes;
use quorate_cluster::{Column, ColumnKind};
use quorate_data::ColumnId;
use quorate_query::{LoadElement, LoadRow};
use quorate_value::text::parse_text;
use quorate_value::{CqlType, Scalar, UserType, encode_parts};
use std::sync::Arc;

pub(crate) const RULES: Rules = Rules {
    boundary: 100,
    row_markers: true,
    prefers_target: false,
};
const OBSERVED_AT: i64 = 5_000;

/// Returns a table with the key `(k, c DESC)` and columns `v0`, `v1` and so on of these types.
pub(crate) fn table(types: &[&str]) -> Layout {
    let fields = ["a", "b"]
        .map(|name| (name.to_owned(), Scalar::Int.into()))
        .to_vec();
    let pair = Arc::new(UserType {
        keyspace: "ks".to_owned(),
        name: "pair".to_owned(),
        fields,
    });
    let column = |name: &str, cql_type: &str, kind| Column {
        id: ColumnId(0),
        name: name.to_owned(),
        cql_type: CqlType::from_name_with(cql_type, &|name| {
            (name == "pair").then(|| Arc::clone(&pair))
        })
        .unwrap(),
        kind,
        mask: None,
        constraints: Vec::new(),
    };
    let columns =
        types
            .iter()
            .enumerate()
            .map(|(index, text)| match text.strip_suffix(" static") {
                Some(text) => column(&format!("v{index}"), text, ColumnKind::Static),
                None => column(&format!("v{index}"), text, ColumnKind::Regular),
            });
    Layout {
        table: "ks.t".to_owned(),
        key: vec![
            column("k", "text", ColumnKind::PartitionKey(0)),
            column(
                "c",
                "int",
                ColumnKind::Clustering {
                    index: 0,
                    descending: true,
                },
            ),
        ],
        partition_key_len: 1,
        columns: columns.collect(),
        default_ttl: 0,
        has_element_times: true,
        has_frozen_times: true,
        has_counter_times: false,
    }
}

/// Encodes a result row that was read at second 1,000. `|` separates columns, and `-` is null.
fn result(layout: &Layout, text: &str) -> Vec<Option<Bytes>> {
    let value =
        |cql_type: &CqlType, text: &str| (text != "-").then(|| parse_text(cql_type, text).unwrap());
    let mut texts = text.split('|');
    let mut row = vec![value(&Scalar::Bigint.into(), "1000000")];
    for column in layout.key.iter().chain(&layout.columns) {
        row.push(value(&column.cql_type, texts.next().unwrap()));
        if column.is_primary_key() || !layout.has_times(&column.cql_type) {
            continue;
        }
        for scalar in [Scalar::Bigint, Scalar::Int] {
            let times = texts.next().unwrap().split(',');
            let mut times: Vec<_> = times.map(|time| value(&scalar.into(), time)).collect();
            row.push(if column.cql_type.is_multi_cell() {
                Some(encode_parts(&CqlType::list(scalar), &times))
            } else {
                times.remove(0)
            });
        }
    }
    row
}

/// Summarizes a write as `WHAT@TIMESTAMP[..EXPIRY]` items. `-` marks a deletion.
fn summary(row: &LoadRow) -> String {
    let item = |name: &str, timestamp: i64, expiry: Option<u32>| {
        format!(
            "{name}@{timestamp}{}",
            expiry.map_or_default(|at| format!("..{at}"))
        )
    };
    let cells = row.cells.iter().map(|cell| {
        let element = match &cell.element {
            LoadElement::Whole => String::new(),
            LoadElement::Key(key) => format!("[{}]", String::from_utf8_lossy(key)),
            LoadElement::Index(index) => format!("[{index}]"),
            LoadElement::CounterIf(value) => format!("[if {value:?}]"),
        };
        let sign = if cell.value.is_some() { "" } else { "-" };
        item(
            &format!("{sign}v{}{element}", cell.column),
            cell.timestamp,
            cell.expires_at,
        )
    });
    let marker = row
        .marker
        .map(|it| item("row", it.timestamp, it.expires_at));
    let deletion = row.deleted_at.map(|at| item("-row", at, None));
    marker
        .into_iter()
        .chain(deletion)
        .chain(cells)
        .collect::<Vec<_>>()
        .join(" ")
}

fn converted(layout: &Layout, rules: Rules, rows: &[&str]) -> Vec<String> {
    let rows: Vec<_> = rows.iter().map(|text| result(layout, text)).collect();
    let page = convert(layout, rules, &rows);
    assert!(page.rejected.is_empty(), "{:?}", page.rejected);
    page.rows.iter().map(summary).collect()
}

/// Decodes a result row. The empty text is an absent row.
pub(crate) fn decoded(layout: &Layout, text: &str) -> Option<LoadRow> {
    (!text.is_empty()).then(|| {
        Decoder::new(layout)
            .page(&[result(layout, text)])
            .rows
            .remove(0)
    })
}

fn difference(layout: &Layout, source: &str, target: &str) -> Option<Difference> {
    let (source, target) = (
        decoded(layout, source),
        decoded(&layout.for_target(), target),
    );
    compare(layout, RULES, source.as_ref(), target.as_ref())
}

#[test]
fn conversion_keeps_the_times_of_each_cell() {
    for (cql_type, row, expected) in [
        ("int", "a|1|7|10|60", "row@10..1060 v0@10..1060"),
        ("int", "a|1||10|-", "row@10 v0@10"),
        ("int", "a|1|-|-|-", "row@99"),
        (
            "set<text>",
            "a|1|{'x','y'}|20,10|-,5",
            "row@10 v0[x]@20 v0[y]@10..1005",
        ),
        (
            "map<text, int>",
            "a|1|{'x':1,'y':2}|1,2|9,5",
            "row@1..1009 v0[x]@1..1009 v0[y]@2..1005",
        ),
        ("pair", "a|1|{b:2}|-,10|-,-", "row@10 v0[1]@10"),
        (
            "list<int>",
            "a|1|[5,5]|10,99|-,-",
            "row@10 v0[0]@10 v0[1]@99 -v0@9",
        ),
        ("counter", "a|1|7", "v0@99"),
    ] {
        assert_eq!(converted(&table(&[cql_type]), RULES, &[row]), [expected]);
    }
}

#[test]
fn list_with_a_dual_written_element_is_replaced() {
    let rows = converted(&table(&["list<int>"]), RULES, &["a|1|[1,2]|10,100|-,5"]);
    assert_eq!(rows, ["row@10 v0[0]@101 v0[1]@101..1005 -v0@100"]);
}

#[test]
fn unknown_times_are_estimated_and_not_compared() {
    let layout = Layout {
        has_element_times: false,
        default_ttl: 7,
        ..table(&["int", "set<text>", "list<int>"])
    };
    let rows = [
        "a|3|1|10|60|{'x'}|-",
        "a|2|1|10|-|{'x'}|-",
        "a|1|-|-|-|-|[1]",
    ];
    assert_eq!(
        converted(&layout, RULES, &rows),
        [
            "row@10..1060 v0@10..1060 v1[x]@99..1060",
            "row@10 v0@10 v1[x]@99",
            "row@99..1007 v2[0]@1000000000..1007 -v2@999999999",
        ]
    );
    let estimates = convert(&layout, RULES, &rows.map(|row| result(&layout, row))).estimates;
    assert_eq!(
        (estimates.timestamps, estimates.ttls, estimates.lists),
        (3, 2, 1)
    );
    assert!(difference(&layout, rows[1], "a|2|1|10|-|{'x'}|3|8|-|-|-").is_none());
}

#[test]
fn static_cells_are_loaded_once_and_key_only_rows_always_get_a_marker() {
    let rules = Rules {
        row_markers: false,
        ..RULES
    };
    let rows = ["a|2|1|10|-|2|20|-", "a|1|1|10|-|-|-|-", "b|-|1|30|-|-|-|-"];
    assert_eq!(
        converted(&table(&["int static", "int"]), rules, &rows),
        ["v0@10", "v1@20", "row@99", "v0@30"]
    );
}

#[test]
fn undecodable_row_is_rejected_with_its_escaped_key() {
    let layout = table(&["set<text>"]);
    let mut rows = [
        "a\u{1b}'|1|{'x','y'}|1|-",
        "b|1|{'x'}|1|-",
        "c|1|{'x'}|1|-",
        "d|1|{'x'}|1|-",
    ]
    .map(|row| result(&layout, row));
    rows[1][3] = Some(Bytes::from_static(&[0x7f; 4]));
    rows[2].pop();
    let page = convert(&layout, RULES, &rows);
    assert_eq!((page.rows.len(), page.rejected.len()), (1, 3));
    assert_eq!(
        page.rejected[0].to_string(),
        r"cannot decode the row with k = 'a\u{1b}''' AND c = 1: column v0: the write time is missing or malformed"
    );
}

#[test]
fn keys_sort_by_token_then_static_row_then_clustering_order() {
    let layout = table(&[]);
    let keys = ["a|-", "a|2", "a|-1", "c|0", "b|0"].map(|row| layout.key_of(&result(&layout, row)));
    assert!(keys.is_sorted_by(|a, b| layout.compare_keys(a, b).is_lt()));
}

#[test]
fn comparison_classifies_differences() {
    use DifferenceKind::{Changed, Extra, Missing, Ttl, WriteTime};
    for (source, target, expected) in [
        ("a|1|1.5|10|60", "a|1|1.5|11|62", None),
        ("a|1|1.5|200|-", "a|1|1.5|199|-", None),
        ("a|1|1.5|10|-", "a|1|1.5|9|-", Some(WriteTime)),
        ("a|1|1.5|10|60", "a|1|1.5|10|63", Some(Ttl)),
        ("a|1|1.5|10|60", "a|1|1.5|10|-", Some(Ttl)),
        ("a|1|1.5|10|-", "a|1|1.50|10|-", Some(Changed)),
        ("a|1||10|-", "a|1|-|-|-", Some(Changed)),
        ("a|1|-|-|-", "", Some(Missing)),
        ("", "a|1|-|-|-", Some(Extra)),
    ] {
        let found = difference(&table(&["decimal"]), source, target);
        assert_eq!(found.map(|it| it.kind), expected, "{source} and {target}");
    }
}

#[test]
fn fix_uses_the_lowest_timestamps_first() {
    for (cql_type, source, target, expected) in [
        (
            "int",
            "a|1|1|10|-",
            "",
            ["row@10 v0@10", "row@5000 v0@5000"],
        ),
        (
            "int",
            "a|1|1|10|5",
            "a|1|2|20|-",
            ["v0@21..1005", "v0@5000..1005"],
        ),
        ("int", "", "a|1|2|9000|-", ["-row@9000", "-row@9000"]),
        ("int static", "", "a|-|2|20|-", ["-v0@20", "-v0@5000"]),
        (
            "set<text>",
            "a|1|{'x','y'}|1,2|-,-",
            "a|1|{'y','z'}|2,3|-,-",
            ["v0[x]@1 -v0[z]@3", "v0[x]@5000 -v0[z]@5000"],
        ),
        (
            "list<int>",
            "a|1|[1]|1|-",
            "a|1|[1,1]|1,7|-,-",
            ["v0[0]@8 -v0@7", "v0[0]@5000 -v0@4999"],
        ),
        ("counter", "a|1|7", "a|1|3", ["v0[if Some(3)]@5000"; 2]),
        ("counter", "", "a|1|3", ["-v0[if Some(3)]@5000"; 2]),
    ] {
        let layout = table(&[cql_type]);
        let found = difference(&layout, source, target).unwrap();
        let fixes = [FixTimestamps::Lowest, FixTimestamps::Observed]
            .map(|it| summary(&found.fix(&layout, RULES, OBSERVED_AT, it)));
        assert_eq!(fixes, expected);
    }
}

#[test]
fn a_limited_fix_overrides_no_deletion_after_the_limit() {
    let layout = table(&["int"]);
    let found = difference(&layout, "a|1|7|10|-", "").unwrap();
    let fix = found.fix(&layout, RULES, OBSERVED_AT, FixTimestamps::After(200));
    assert_eq!(summary(&fix), "row@201 v0@201");
}

#[test]
fn write_in_flight_is_not_a_persistent_difference() {
    let persisting = |types: &[&str], [a, b, c, d]: [&str; 4]| {
        let layout = table(types);
        let (earlier, later) = (
            difference(&layout, a, b).unwrap(),
            difference(&layout, c, d).unwrap(),
        );
        later
            .persisting_since(&layout, &earlier)
            .map(|it| it.columns(&layout).concat())
    };
    let busy = [
        "a|1|1|1|-|5|5|-",
        "a|1|2|2|-|6|6|-",
        "a|1|1|1|-|7|7|-",
        "a|1|2|2|-|8|8|-",
    ];
    assert_eq!(persisting(&["int", "int"], busy).unwrap(), "v0");
    assert_eq!(
        persisting(&["int", "int"], ["", busy[1], "", busy[3]]),
        None
    );
    assert_eq!(
        persisting(&["counter"], ["a|1|7", "a|1|3", "a|1|9", "a|1|5"]).unwrap(),
        "v0"
    );
    assert_eq!(
        persisting(&["counter"], ["a|1|7", "a|1|3", "a|1|9", "a|1|6"]),
        None
    );
}

#[test]
fn a_list_is_skipped_only_if_the_target_has_an_earlier_copy() {
    let layout = table(&["list<int>", "int"]);
    for (stored, is_skipped) in [
        ("[2, 3]|10,20|-,-", true),
        ("[2, 3]|200,200|-,-", true),
        ("[1, 2, 3]|10,10,20|-,-,-", true),
        ("[2, 3, 4]|10,20,200|-,-,-", true),
        ("[3]|20|-", true),
        ("[2, 3]|5,9|-,-", true),
        // An interrupted load, two outdated lists, and a dual write that came after the source was read.
        ("[2]|10|-", false),
        ("[2, 3]|5,8|-,-", false),
        ("[7, 8]|5,9|-,-", false),
        ("[4]|200|-", false),
    ] {
        let source = [result(&layout, "a|1|[2, 3]|10,20|-,-|5|10|-")];
        let mut row = convert(&layout, RULES, &source).rows.remove(0);
        let target = decoded(&layout, &format!("a|1|{stored}|5|10|-")).unwrap();
        recopy::skip_copied_lists(&layout, RULES, &mut row, &target);
        assert_eq!(recopy::has_lists(&layout, &row), !is_skipped, "{stored}");
        assert!(summary(&row).contains("v1@10"));
    }
}
