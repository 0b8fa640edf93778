//! Tests collection, vector, masking and time functions against the results of Cassandra 5.0.

use crate::support::{TestDb, run_script};

const F: &str = "CREATE TABLE f (k int PRIMARY KEY, li list<int>, sb set<bigint>, mi map<text, int>, \
     lt list<text>, ld list<decimal>, fl frozen<list<int>>, st set<tinyint>, v vector<float, 3>, \
     w vector<float, 3>, z vector<float, 3>, x vector<float, 2>, t text, i int, ts timestamp, d date, \
     ti time, tu timeuuid, de decimal, vv varint, tp tuple<int, text>)";

const ROW: &str = "INSERT INTO f (k, li, sb, mi, lt, ld, fl, st, v, w, z, x, t, i, ts, d, ti, tu, de, vv) \
     VALUES (1, [3, 1, 2], {5, 7}, {'a': 1, 'b': 2}, ['x', 'y'], [1.5, 2.25], [], {100, 27}, \
     [1, 2, 3], [2, 2, 2], [0, 0, 0], [1, 2], 'hello world', -5, '2024-02-29 10:11:12.345Z', \
     '2024-02-29', '10:11:12.5', d2177dd0-eaa2-11de-a572-001b779c76e3, 2.50, 100)";

#[test]
fn collection_functions_count_and_aggregate_elements() {
    let mut db = TestDb::with(&[F, ROW]);
    run_script(
        &mut db,
        "SELECT map_keys(mi), map_values(mi), collection_count(li), collection_count(mi) FROM f => {'a', 'b'} [1, 2] 3 2
         SELECT collection_min(li), collection_max(lt), collection_sum(li), collection_avg(li) FROM f => 1 y 6 2
         SELECT collection_sum(sb), collection_avg(sb), collection_sum(ld), collection_sum(st) FROM f => 12 6 3.75 127
         SELECT collection_count(fl), collection_min(fl), collection_sum(fl), collection_avg(fl) FROM f => 0 null 0 0
         SELECT collection_sum([1, 2]), map_keys({'a': 1}) FROM f => 3 {'a'}",
    );
}

#[test]
fn similarity_functions_score_vectors() {
    let mut db = TestDb::with(&[F, ROW]);
    run_script(
        &mut db,
        "SELECT similarity_cosine(v, w), similarity_euclidean(v, w), similarity_dot_product(v, w) FROM f => 0.96291006 0.33333334 6.5
         SELECT similarity_cosine(v, [1, 2, 3]), similarity_euclidean([1, 2], [3, 4]) FROM f => 1 0.11111111",
    );
}

#[test]
fn mask_functions_hide_values_according_to_their_arguments() {
    let mut db = TestDb::with(&[F, ROW]);
    run_script(
        &mut db,
        "SELECT mask_null(t), mask_default(t), mask_default(i), mask_default(d), mask_default(li), mask_default(v) FROM f => null **** 0 1970-01-01 [] [0.0, 0.0, 0.0]
         SELECT mask_default(tp), mask_replace(t, 'zz'), mask_replace(i, 7) FROM f => (0, '****') zz 7
         SELECT mask_inner(t, 1, 2), mask_outer(t, 1, 2), mask_inner(t, null, 3), mask_outer(t, 100, 1) FROM f => h********ld *ello wor** ********rld ***********
         SELECT mask_inner(t, 3, null, '#'), mask_inner('', 1, 1), mask_inner(t, -1, 2) FROM f => hel########  *********ld
         SELECT mask_hash(i) FROM f => 0x143cd8cdfb8e038c84015f41b2872f28c5f5a44821f2da894be9b076817b278c",
    );
}

#[test]
fn floor_rounds_times_down_and_works_in_group_by() {
    let mut db = TestDb::with(&[
        F,
        ROW,
        "CREATE TABLE g (k int, c timestamp, v int, PRIMARY KEY (k, c))",
    ]);
    for (minute, value) in [("10:01", 1), ("10:51", 2), ("11:51", 3)] {
        db.ok(&format!(
            "INSERT INTO g (k, c, v) VALUES (1, '2024-01-01 {minute}Z', {value})"
        ));
    }
    run_script(
        &mut db,
        "SELECT floor(d, 1mo), floor(ti, 15m), to_unix_timestamp(floor(ts, 1h)), to_unix_timestamp(floor(tu, 1h)) FROM f => 2024-02-01 10:00:00.000000000 1709200800000 1261008000000
         SELECT sum(v) FROM g GROUP BY k, floor(c, 1h) => 3 / 3
         SELECT sum(v) FROM g WHERE k = 1 GROUP BY floor(c, 1h) LIMIT 1 => 3
         SELECT sum(v) FROM g GROUP BY k, to_date(c) => 6
         SELECT count(*) FROM g GROUP BY k, to_unix_timestamp(c) => 1 / 1 / 1",
    );
    db.page_size = Some(1);
    assert_eq!(
        db.rows("SELECT sum(v) FROM g GROUP BY k, floor(c, 1h)"),
        "3 / 3"
    );
}

#[test]
fn exp_and_log_accept_exact_numbers_and_plus_concatenates_text() {
    let mut db = TestDb::with(&[F, ROW]);
    run_script(
        &mut db,
        "SELECT exp(de), log(de), exp(vv), log(vv), log10(vv) FROM f => 12.182493960703473438070175951168 0.91629073187415506518352721176801 26881171418161354484126255515800000000000000 4 2
         SELECT t + '!', 'a' + t FROM f => hello world! ahello world",
    );
}

#[test]
fn function_arguments_of_wrong_type_are_rejected() {
    let mut db = TestDb::with(&[
        F,
        ROW,
        "CREATE TABLE g (k int, c int, v int, PRIMARY KEY (k, c))",
    ]);
    for (statement, message) in [
        (
            "SELECT collection_sum(lt) FROM f",
            "Function system.collection_sum requires a numeric set/list argument, but found argument lt of type list<text>",
        ),
        (
            "SELECT collection_count(i) FROM f",
            "Function system.collection_count requires a collection argument, but found argument i of type int",
        ),
        (
            "SELECT collection_min(mi) FROM f",
            "Function system.collection_min requires a set or list argument, but found argument mi of type map<text, int>",
        ),
        (
            "SELECT map_keys(li) FROM f",
            "Function system.map_keys requires a map argument, but found argument li of type list<int>",
        ),
        (
            "SELECT collection_count() FROM f",
            "Invalid number of arguments for function system.collection_count(collection)",
        ),
        (
            "SELECT similarity_cosine(v, z) FROM f",
            "Function system.similarity_cosine doesn't support all-zero vectors.",
        ),
        (
            "SELECT similarity_cosine(v, x) FROM f",
            "All arguments must have the same vector dimensions",
        ),
        (
            "SELECT mask_default((vector<vector<int, 65535>, 65535>) null) FROM f",
            "A value of type vector<vector<int, 65535>, 65535> is too large to be masked",
        ),
        (
            "SELECT mask_inner(i, 1, 2) FROM f",
            "Function system.mask_inner requires an argument of type [text|varchar|ascii], but found argument i of type int",
        ),
        (
            "SELECT mask_inner(t, 1, 2, 'ab') FROM f",
            "The padding argument for function system.mask_inner should be single-character, but 'ab' has 2 characters.",
        ),
        (
            "SELECT mask_replace(i, 'x') FROM f",
            "Type error: 'x' cannot be passed as argument 1 of function system.mask_replace of type int",
        ),
        (
            "SELECT mask_hash(t, 'NOPE') FROM f",
            "Hash algorithm not found: NOPE",
        ),
        (
            "SELECT log((decimal)-1) FROM f",
            "Natural log of number zero or less",
        ),
        (
            "SELECT floor(ts, 1us) FROM f",
            "The floor cannot be computed for the 1us duration as precision is below 1 millisecond",
        ),
        (
            "SELECT sum(v) FROM g GROUP BY k, abs(v)",
            "Group by functions are only supported on clustering columns, got v",
        ),
        (
            "SELECT sum(v) FROM g GROUP BY k, count(c)",
            "Aggregate functions are not supported within the GROUP BY clause, got: system.count",
        ),
        (
            "SELECT sum(v) FROM g GROUP BY abs(c)",
            "Group by currently only support groups of columns following their declared order in the PRIMARY KEY",
        ),
    ] {
        assert_eq!(db.error(statement), message, "{statement}");
    }
}
