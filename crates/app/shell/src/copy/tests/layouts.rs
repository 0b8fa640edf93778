//! Delimiters, headers, titles, blank rows and padding.

use super::{HEADER, NOTES, load};

const ROUTES: &str = "k int; origin text; target text";

#[test]
fn delimiter_is_detected() {
    for delimiter in [";", "\t", "|"] {
        let rows = "1;a, b\n2;c\n".replace(';', delimiter);
        let expected = ["1|a, b", "2|c"];
        load(NOTES, &rows, "").gives(&expected);
        let data = format!("k{delimiter}note\n{rows}");
        load(NOTES, &data, HEADER).gives(&expected);
        load(NOTES, &data, "(k, note) WITH HEADER = true").gives(&expected);
        load(NOTES, format!("sep={delimiter}\n{data}"), HEADER).gives(&expected);
    }
}

#[test]
fn explicit_delimiter_wins_and_the_error_suggests_another() {
    load(
        NOTES,
        "k;note\n1;a\n",
        "WITH HEADER = true AND DELIMITER = ','",
    )
    .fails(&[], "DELIMITER = ';'");
    load(NOTES, "1\ta\n", "WITH DELIMITER = ','").fails(&[], r"DELIMITER = '\t'");
}

#[test]
fn comma_wins_an_ambiguous_delimiter_with_a_warning() {
    load("k text; note text", "a;b,c\n", "").warns(&["a;b|c"], "DELIMITER = ';'");
    load("k text", "a;b\nc,d\n", "").fails(&["a;b"], "line 2: expected 1 fields");
}

#[test]
fn header_names_match_loosely_and_in_any_order() {
    let table = "k int; unit_price int; Item text";
    load(table, " Item,Unit Price ,K\ntea,3,1\n", HEADER).gives(&["1|3|tea"]);
}

#[test]
fn unusable_header_is_explained() {
    load(NOTES, "k;memo\n1;a\n", HEADER).fails(&[], "SKIPCOLS = 'memo'");
    load(
        NOTES,
        "k,Memo\n1,a\n",
        "WITH HEADER = true AND SKIPCOLS = 'memo'",
    )
    .gives(&["1|<null>"]);
    load(NOTES, "k,note,NOTE\n", HEADER).fails(&[], "twice");
    load(NOTES, "note\na\n", HEADER).fails(&[], "lacks the key column k");
    load(NOTES, "1,a\n", "(k, memo)").fails(&[], "column memo does not exist");
}

#[test]
fn column_list_wins_over_a_header_in_another_order_with_a_warning() {
    let data = "k,target,origin\n1,Oslo,Rome\n";
    load(ROUTES, data, HEADER).gives(&["1|Rome|Oslo"]);
    load(ROUTES, data, "(k, origin, target) WITH HEADER = true")
        .warns(&["1|Oslo|Rome"], "different order");
    load(
        ROUTES,
        "no,from,to\n1,Rome,Oslo\n",
        "(k, origin, target) WITH HEADER = true",
    )
    .gives(&["1|Rome|Oslo"]);
}

#[test]
fn titles_above_the_header_are_skipped() {
    for title in [
        "Stock\n",
        "Stock,\n,\n",
        "# D:\\exports\n\n# today\n",
        "Note\n",
    ] {
        let data = format!("{title}k,note\n1,a\n");
        let lines = title.lines().count();
        for list in ["", "(k, note)"] {
            load(NOTES, &data, &format!("{list} {HEADER}")).gives(&["1|a"]);
            load(
                NOTES,
                &data,
                &format!("{list} {HEADER} AND SKIPROWS = {lines}"),
            )
            .gives(&["1|a"]);
        }
    }
    load(
        NOTES,
        "Stock\nk,note\n1,a\n2,b\n",
        "WITH HEADER = true AND SKIPROWS = 2",
    )
    .gives(&["2|b"]);
}

#[test]
fn data_is_never_skipped_silently_as_a_title_or_header() {
    load(NOTES, "1,a\nk,note\n2,b\n", HEADER).fails(&[], "line 1 looks like data");
    load(NOTES, "1,a\n2,b\n", "(k, note) WITH HEADER = true").warns(&["2|b"], "looks like data");
}

#[test]
fn header_is_recognized_without_the_option() {
    let (table, data) = ("k text; note text", "note,k\na,b\n");
    load(table, data, "").warns(&["b|a"], "HEADER = true");
    load(table, data, "WITH HEADER = false").gives(&["note|k", "a|b"]);
    load(table, data, "WITH SKIPROWS = 1").gives(&["a|b"]);
    load("word text", "word\nother\n", "").gives(&["word", "other"]);
}

#[test]
fn repeated_header_gets_a_warning() {
    load("k text; v text", "k,v\na,b\nk,v\n", HEADER).warns(&["a|b", "k|v"], "line 3 repeats");
}

#[test]
fn blank_rows_are_skipped_and_an_empty_key_is_named() {
    load(NOTES, "k,note\n\n1,a\n  \n,\n,,,\n\"\",\"\"\n", HEADER).gives(&["1|a"]);
    load(NOTES, "1,a\n,b\n", "").fails(&["1|a"], "line 2: the key column k is empty");
    load(NOTES, "", HEADER).warns(&[], "empty");
}

#[test]
fn trailing_delimiters_are_allowed_only_on_every_row() {
    load(NOTES, "k,note,\n1,a,\n", HEADER).gives(&["1|a"]);
    load(NOTES, "1,a,\n2,b,\n", "").gives(&["1|a", "2|b"]);
    load(NOTES, "1,a\n2,b,\n", "").fails(&["1|a"], "expected 2 fields, but found 3");
    load(NOTES, "k,note,\n1,a,x\n", HEADER).fails(&[], "no column name");
}

#[test]
fn spaces_after_delimiters_are_kept_with_a_warning_unless_trimmed() {
    load(NOTES, "k, note\n1, a\n", HEADER).warns(&["1| a"], "TRIM = true");
    load(NOTES, "1, a\n", "WITH TRIM = false").gives(&["1| a"]);
    load(NOTES, "1, a \n2, \" b, c\"\n", "WITH TRIM = true").gives(&["1|a", "2| b, c"]);
    load(NOTES, "2, \"b, c\"\n", "").fails(&[], "TRIM = true");
}

#[test]
fn comment_lines_are_skipped() {
    load(NOTES, "# it's \"x\n1,a\n#2,b", "WITH COMMENT = '#'").gives(&["1|a"]);
}

#[test]
fn clustering_key_is_optional_only_for_static_values() {
    let table = "k int; c int clustering; s text static; v int";
    load(table, "1,,a,\n", "").gives(&["1|<null>|a|<null>"]);
    load(table, "1,,a,5\n2,,,\n", "").fails(&[], "the key column c is empty");
}

#[test]
fn static_counter_with_rows_gets_a_warning() {
    let table = "k int; c int clustering; s counter static";
    load(table, "1,2,3\n", "").warns(&["1|2|3"], "static counter s");
    load(table, "1,3\n", "(k, s)").gives(&["1|<null>|3"]);
}

#[test]
fn line_that_is_partly_column_names_is_not_loaded_silently() {
    let data = "Target,Origin,Notes\nb,a,c\n";
    let table = "origin text; target text; remark text";
    load(table, data, "").fails(&[], "line 1 may be a header");
    load(table, data, "WITH HEADER = false").gives(&["Target|Origin|Notes", "b|a|c"]);
}
