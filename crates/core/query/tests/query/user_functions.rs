//! Tests user-defined functions and aggregates with a fake sandbox, in which a function's body is a keyword
//! that selects its behaviour.

use crate::support::{TestDb, run_script};
use quorate_cluster::{Level, Metadata, Transformation};
use quorate_query::{BoundValue, Instance, Plan, RowPlan, Sandbox};
use quorate_types::RequestError;
use std::sync::Arc;
use uuid::Uuid;

/// A sandbox that interprets a few keywords instead of running modules.
#[derive(Debug)]
pub(crate) struct FakeSandbox;

#[derive(Debug)]
struct FakeInstance(Arc<str>, Vec<u8>);

impl Sandbox for FakeSandbox {
    fn start(&self, module: &Arc<str>, _: &str, _: &mut u64) -> Result<Box<dyn Instance>, String> {
        match &**module {
            "nonsense" => Err("it is nonsense".to_owned()),
            _ => Ok(Box::new(FakeInstance(Arc::clone(module), Vec::new()))),
        }
    }
}

fn framed(value: &[u8]) -> Vec<u8> {
    [&(value.len() as i32).to_be_bytes(), value].concat()
}

impl Instance for FakeInstance {
    fn call(&mut self, input: &[u8], fuel: &mut u64) -> Result<&[u8], String> {
        // The arguments are ints. A null counts as its length, -1.
        let words = input
            .chunks(4)
            .map(|word| i32::from_be_bytes(word.try_into().unwrap()));
        let sum = || {
            let (mut words, mut sum) = (words.clone(), 0);
            while let Some(length) = words.next() {
                sum += if length < 0 {
                    length
                } else {
                    words.next().unwrap()
                };
            }
            sum
        };
        self.1 = match &*self.0 {
            "echo" => input.to_vec(),
            "sum" => framed(&sum().to_be_bytes()),
            "slow sum" => {
                *fuel = 0;
                framed(&sum().to_be_bytes())
            }
            "negated" => framed(&(-sum()).to_be_bytes()),
            "all" => framed(input),
            "huge" => framed(&vec![0; (1 << 20) + 1]),
            "large" => framed(&vec![0; 1 << 20]),
            "unframed" => vec![0, 0, 0, 9, 1],
            _ => return Err("it trapped".to_owned()),
        };
        Ok(&self.1)
    }

    fn bytes(&self) -> usize {
        0
    }
}

/// Expands `f(a int) int = sum` to a CREATE FUNCTION statement.
fn function(short: &str) -> String {
    let (head, body) = short.split_once(" = ").unwrap();
    let (signature, returns) = head.rsplit_once(") ").unwrap();
    format!(
        "CREATE OR REPLACE FUNCTION {signature}) RETURNS NULL ON NULL INPUT RETURNS {returns} LANGUAGE wasm AS '{body}'"
    )
}

fn db(functions: &[&str]) -> TestDb {
    let mut db = TestDb::with(&[
        "CREATE TYPE u (a int)",
        "CREATE TABLE t (k int, c int, v int, w text, l list<int>, f frozen<u>, PRIMARY KEY (k, c))",
    ]);
    db.metadata.level = Level::NEWEST;
    for short in ["plus(a int, b int) int = sum"].iter().chain(functions) {
        db.ok(&function(short));
    }
    db.ok("CREATE AGGREGATE total(int) SFUNC plus STYPE int INITCOND 0");
    db
}

fn fill(db: &mut TestDb, partitions: i32, rows: i32) {
    for (k, c) in (0..partitions).flat_map(|k| (0..rows).map(move |c| (k, c))) {
        db.ok(&format!("INSERT INTO t (k, c, v) VALUES ({k}, {c}, {c})"));
    }
}

/// Asserts that statements fail. Each line is a statement, `=>`, and a part of its error message.
#[track_caller]
fn assert_rejected(db: &mut TestDb, script: &str) {
    for line in script.trim().lines() {
        let (statement, why) = line.trim().split_once(" => ").unwrap();
        let statement = match statement.strip_prefix("fn ") {
            Some(short) => function(short),
            None => statement.to_owned(),
        };
        let error = db.error(&statement);
        assert!(error.contains(why), "{statement}: {error}");
    }
}

#[test]
fn user_functions_work_in_terms_and_selections() {
    let mut db = db(&[
        "id(x text) text = echo",
        "id(x list<int>) list<int> = echo",
        "id(x u) u = echo",
    ]);
    run_script(
        &mut db,
        "INSERT INTO t (k, c, v, w, l, f) VALUES (plus(0, 1), 1, plus(plus(1, 2), 4), id('a'), id([1]), id({a: 3})) USING TTL 100
         UPDATE t SET l = l + id([plus(1, 1)]) WHERE k = 1 AND c = ks.plus(1, 0)
         UPDATE t SET l[plus(0, 0)] = plus(2, 3) WHERE k = 1 AND c = 1
         SELECT v, id(w), id(l), id(f).a, ttl(v), plus(v, c) * 2, abs(plus(v, -9)) FROM t => 7 a [5, 2] 3 100 16 2
         SELECT c FROM t WHERE k IN (plus(1, 0), 9) AND v > plus(3, 3) ALLOW FILTERING => 1
         BEGIN BATCH INSERT INTO t (k, c, v) VALUES (2, 1, plus(1, 1)); INSERT INTO t (k, c) VALUES (2, plus(1, 1)); APPLY BATCH
         SELECT plus(v, 1), id(w) FROM t WHERE k = 2 => 3 null / null null
         UPDATE t SET v = plus(4, 5) WHERE k = plus(1, 1) AND c = 1 IF v = plus(1, 1) => true
         DELETE FROM t WHERE k = 2 AND c = plus(1, 1)
         SELECT JSON plus(v, 1), abs(plus(v, 1)) FROM t WHERE k = 2 => {\"ks.plus(v, 1)\": 10, \"system.abs(ks.plus(v, 1))\": 10}",
    );
    db.ok(&function("nulls(a int) int = sum").replace("RETURNS NULL", "CALLED"));
    db.ok(&function("abs(a int) int = negated"));
    run_script(
        &mut db,
        "SELECT nulls(null), abs(v), ks.abs(v) FROM t WHERE k = 2 => -1 9 -9",
    );
}

#[test]
fn computed_markers_are_hidden_from_clients() {
    let mut db = db(&["id(x uuid) uuid = echo"]);
    let text = "INSERT INTO t (k, c, v) VALUES (?, plus(?, 1), ?)";
    let insert = db.prepare(text).unwrap();
    let names: Vec<&str> = insert.markers.iter().map(|one| &*one.name).collect();
    assert_eq!(names, ["k", "arg0(ks.plus)", "v"]);
    assert_eq!(insert.partition_key_markers, Some(vec![0]));
    assert!(insert.is_idempotent);
    let values = [1, 2, 4, 5].map(BoundValue::Integer);
    assert!(db.run_with(text, &values).is_err());
    db.run_with(text, &values[..3]).unwrap();
    assert_eq!(db.rows("SELECT k, c, v FROM t"), "1 3 4");
    let select = db.prepare("SELECT v FROM t WHERE k = plus(?, 1)").unwrap();
    assert_eq!(select.partition_key_markers, None);
    db.ok("CREATE TABLE ids (k uuid PRIMARY KEY)");
    let drawn = db.prepare("INSERT INTO ids (k) VALUES (id(uuid()))");
    assert!(!drawn.unwrap().is_idempotent);
}

#[test]
fn paging_continues_when_a_function_result_changes() {
    let mut db = db(&[]);
    fill(&mut db, 1, 3);
    db.page_size = Some(2);
    let prepared = db.prepare("SELECT c FROM t WHERE k = 0 AND c < plus(1, 1)");
    let Plan::Rows(RowPlan::Select(plan)) = prepared.unwrap().plan else {
        panic!("no SELECT");
    };
    let first = db.page(&plan, &[BoundValue::Integer(8)], None).unwrap();
    let next = db.page(
        &plan,
        &[BoundValue::Integer(9)],
        first.paging_state.as_deref(),
    );
    assert_eq!(next.unwrap().rows.len(), 1);
}

#[test]
fn aggregates_do_not_depend_on_pages() {
    let mut db = db(&[
        "negated(a int) int = negated",
        "plus(s int, a int, b int) int = sum",
    ]);
    db.ok("CREATE AGGREGATE debt(int, int) SFUNC plus STYPE int FINALFUNC negated INITCOND 100");
    db.ok(&function("less(s int) int = sum").replace("RETURNS NULL", "CALLED"));
    db.ok("CREATE AGGREGATE nothing() SFUNC less STYPE int");
    run_script(
        &mut db,
        "SELECT total(v), debt(v, c), nothing() FROM t => 0 -100 null",
    );
    fill(&mut db, 3, 5);
    db.ok("INSERT INTO t (k, c) VALUES (1, 5)");
    for (page_size, reply_rows, pauses) in [
        (None, u32::MAX, false),
        (Some(1), 2, true),
        (Some(2), 1, true),
    ] {
        (db.page_size, db.reply_rows, db.pauses) = (page_size, reply_rows, pauses);
        run_script(
            &mut db,
            "SELECT total(v), debt(v, c), count(*), plus(total(plus(v, 1)), 1), sum(plus(v, 1)) FROM t => 30 -160 16 46 45
             SELECT nothing() FROM t => -1
             SELECT k, total(v) FROM t WHERE k IN (0, 1, 2) GROUP BY k => 0 10 / 1 10 / 2 10",
        );
    }
}

#[test]
fn fuel_exhaustion_ends_the_page_or_fails_the_statement() {
    let mut db = db(&["plus(a int, b int) int = slow sum"]);
    fill(&mut db, 9, 5);
    let statements = [
        ("SELECT total(v) FROM t", 1),
        ("SELECT plus(v, 1) FROM t", 45),
        ("SELECT total(v) FROM t GROUP BY k", 9),
    ];
    for (statement, _) in statements {
        assert!(db.error(statement).contains("its instruction limit"), "UF2");
    }
    db.page_size = Some(1_000);
    for (statement, rows) in statements {
        assert_eq!(db.run(statement).unwrap().unwrap().rows.len(), rows);
    }
    assert_eq!(db.rows("SELECT total(v), count(*) FROM t"), "90 45");
    let many = vec!["plus(1, 1)"; 50].join(", ");
    let error = db.error(&format!("SELECT v FROM t WHERE k IN ({many})"));
    assert!(error.contains("its instruction limit"), "UF2");
    assert!(
        db.error(&format!("SELECT {many} FROM t"))
            .contains("at most 32 times")
    );
}

#[test]
fn invalid_function_output_fails_the_statement() {
    let mut db = db(&[
        "short(x text) int = echo",
        "unframed() int = unframed",
        "huge() blob = huge",
        "large() blob = large",
        "trap(a int) int = trap",
        "grow(s blob, a int) blob = large",
        "unsorted(x list<int>) set<int> = echo",
    ]);
    db.ok("CREATE AGGREGATE grown(int) SFUNC grow STYPE blob INITCOND 0x");
    fill(&mut db, 1, 1);
    assert_rejected(
        &mut db,
        "SELECT short('abc') FROM t => execution of 'ks.short(text)' failed: it returned an invalid value for type int
         SELECT unframed() FROM t => not a single length-prefixed value
         SELECT huge() FROM t => more than 1048576 bytes
         SELECT grown(v) FROM t => its state takes more than 65536 bytes
         UPDATE t SET v = trap(1) WHERE k = 0 AND c = 0 => it trapped",
    );
    assert_eq!(
        db.rows("SELECT unsorted([2, 1, 2]) FROM t"),
        "{1, 2}",
        "UF1"
    );
    let failed = db.run("SELECT trap(v) FROM t").unwrap_err();
    assert!(matches!(failed, RequestError::FunctionFailure { function, .. } if function == "trap"));
    let many = vec!["blob_as_int(large())"; 17].join(", ");
    let error = db.error(&format!("SELECT v FROM t WHERE k IN ({many})"));
    assert!(error.contains("at most 16777216 bytes"), "{error}");
}

/// **RT1**.
#[test]
fn invalid_function_and_aggregate_statements_are_rejected() {
    let mut db = db(&["plus(a text, b text) text = all", "id(x u) u = echo"]);
    assert_rejected(
        &mut db,
        "CREATE FUNCTION f() CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS '1' => LANGUAGE wasm
         CREATE FUNCTION plus(a int, b int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE wasm AS '' => Function 'plus' already exists
         CREATE OR REPLACE FUNCTION plus(a int, b int) CALLED ON NULL INPUT RETURNS int LANGUAGE wasm AS '' => must have RETURNS NULL ON NULL INPUT directive
         fn IF NOT EXISTS f() int = sum => Cannot use both
         fn plus(a int, b int) text = sum => the new return type text is not compatible
         fn total(a int) int = sum => cannot replace an aggregate
         fn f() int = nonsense => Function 'f' cannot be run: it is nonsense
         fn f(a int, a int) int = sum => Duplicate argument names
         fn f(a frozen<u>) int = sum => cannot be frozen
         fn f(a nope) int = sum => Unknown type ks.nope
         fn \"a b\"() int = sum => name 'a b' is invalid
         fn nope.f() int = sum => Keyspace 'nope' doesn't exist
         fn system.f() int = sum => not user-modifiable
         CREATE AGGREGATE a(text) SFUNC plus STYPE int => State function ks.plus(int, text) doesn't exist
         CREATE AGGREGATE a() SFUNC total STYPE int INITCOND 0 => isn't a scalar function
         CREATE AGGREGATE a(int) SFUNC plus STYPE int => without INITCOND
         CREATE AGGREGATE a(int) SFUNC plus STYPE int FINALFUNC f INITCOND 0 => Final function ks.f(int) doesn't exist
         CREATE AGGREGATE a(int) SFUNC plus STYPE int INITCOND 'x' => Invalid STRING constant
         CREATE AGGREGATE a(int) SFUNC plus STYPE int INITCOND plus(1, 1) => SELECT, INSERT, UPDATE and DELETE only
         CREATE OR REPLACE AGGREGATE plus(int, int) SFUNC plus STYPE int => doesn't exist
         DROP FUNCTION plus => matches multiple function definitions
         DROP FUNCTION plus(int, int) => still referenced by aggregates ks.total(int)
         DROP FUNCTION total(int) => Function 'ks.total(int)' doesn't exist
         DROP AGGREGATE plus => Aggregate 'ks.plus' doesn't exist
         DROP TYPE u => still used by functions ks.id(u)
         ALTER TABLE t ALTER v MASKED WITH plus(1) => Unable to find masking function
         ALTER TABLE t ALTER v MASKED WITH mask_replace(plus(1, 1)) => SELECT, INSERT, UPDATE and DELETE only
         SELECT plus(?, ?) FROM t => Ambiguous call to function plus
         SELECT plus(v, w) FROM t => ks.plus : (int, int) -> int
         SELECT id(v) FROM t => argument 0 of function ks.id of type u
         SELECT total(total(v)) FROM t => cannot be used as arguments of aggregate functions
         SELECT v FROM t WHERE k = total(1) => not supported in the where clause
         SELECT v FROM t GROUP BY k, plus(c, 1) => not supported in the GROUP BY clause",
    );
    for count in 0..30 {
        db.ok(&function(&format!(
            "plus(a vector<int, {}>) int = sum",
            count + 1
        )));
    }
    assert_rejected(&mut db, "fn plus() int = sum => At most 32");
    let (same, long) = ("same(a text) text = echo", "x".repeat(70_000));
    db.ok(&function(same));
    let error = db.error(&format!(
        "CREATE AGGREGATE a() SFUNC same STYPE text INITCOND '{long}'"
    ));
    assert!(error.contains("INITCOND may take at most"), "{error}");
    let kept = db.prepare("SELECT total(v), same(w) FROM t").unwrap();
    assert_eq!(kept.routine_bytes(), "sum".len() + 4 + "echo".len());
    let body = "x".repeat(1_000_000);
    let mut made = (0..9).map(|number| db.run(&function(&format!("f{number}() int = {body}"))));
    assert_eq!(made.position(|made| made.is_err()), Some(8));
}

#[test]
fn user_functions_require_format_level_3() {
    let mut db = TestDb::with(&["CREATE ROLE r"]);
    db.metadata.level = Level(2);
    assert_rejected(
        &mut db,
        "fn f() int = sum => require format level 3
         GRANT EXECUTE ON ALL FUNCTIONS TO r => require format level 3",
    );
    authored(&mut db, "r", KEYSPACE).unwrap();
    assert!(
        !db.rows("LIST ALL PERMISSIONS OF r").contains("functions"),
        "LV1"
    );
}

#[test]
fn functions_follow_type_changes_and_are_dropped_with_their_keyspace() {
    let mut db = db(&[
        "id(x u) u = echo",
        "keep(s map<int, frozen<u>>) map<int, frozen<u>> = echo",
    ]);
    run_script(
        &mut db,
        "CREATE AGGREGATE kept() SFUNC keep STYPE map<int, frozen<u>> INITCOND {1: {a: 2}}
         ALTER TYPE u ADD b text
         INSERT INTO t (k, c, f) VALUES (1, 1, id({a: 1, b: 'x'}))
         SELECT id(f).b, kept() FROM t => x {1: {a: 2, b: null}}
         DROP AGGREGATE total
         DROP FUNCTION plus
         DROP FUNCTION IF EXISTS plus(nope)
         DESCRIBE FUNCTIONS => ks function id(u) / ks function keep(map<int, frozen<u>>)
         DESCRIBE AGGREGATES => ks aggregate kept()",
    );
    assert_eq!(
        Metadata::decode(&db.metadata.encode()).unwrap(),
        db.metadata,
        "RT2"
    );
    assert_eq!(
        db.error("SELECT plus(1, 1) FROM t"),
        "Unknown function 'plus'"
    );
    db.ok("DROP KEYSPACE ks");
    assert!(db.metadata.routines.is_empty());
}

#[test]
fn describe_output_recreates_functions_and_aggregates() {
    let mut db = db(&[
        "\"Id\"(\"X\" tuple<int, u>) tuple<int, u> = it''s",
        "last(a int) u = all",
    ]);
    db.ok("CREATE AGGREGATE a(int) SFUNC plus STYPE int FINALFUNC last INITCOND -4");
    assert_eq!(
        db.rows("DESCRIBE AGGREGATE a"),
        "ks aggregate a(int) CREATE AGGREGATE ks.a(int)\n    SFUNC plus\n    STYPE int\n    FINALFUNC last\n    INITCOND -4;"
    );
    assert_eq!(
        db.rows("DESCRIBE plus"),
        db.rows("DESCRIBE FUNCTION ks.plus")
    );
    let before = db.metadata.routines.clone();
    let described = db.run("DESCRIBE KEYSPACE ks").unwrap().unwrap();
    db.ok("DROP KEYSPACE ks");
    for row in described.rows {
        db.ok(str::from_utf8(row[3].as_ref().unwrap()).unwrap());
    }
    assert_eq!(db.metadata.routines, before);
}

const KEYSPACE: &str =
    "CREATE KEYSPACE own WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

/// Applies a schema change with `author` as its author, without the plan's authorization check.
fn authored(db: &mut TestDb, author: &str, text: &str) -> Result<(), String> {
    let Plan::Schema(plan) = db.prepare(text).unwrap().plan else {
        panic!("{text}");
    };
    let entry = Transformation::Authored {
        author: author.to_owned(),
        asked: Box::new(plan.transformation(Uuid::nil(), 0)),
    };
    assert_eq!(Transformation::decode(&entry.encode()).unwrap(), entry);
    assert_eq!(
        entry.encode()[0],
        if text == KEYSPACE { 9 } else { 11 },
        "LV1"
    );
    db.metadata = db.metadata.apply(&entry).map_err(|why| why.to_string())?.0;
    Ok(())
}

#[test]
fn function_statements_require_their_permissions() {
    let create = function("f() int = sum");
    let replace = function("plus(a int, b int) int = negated");
    let plus = "EXECUTE ON FUNCTION plus(int, int)";
    for (statement, needed) in [
        ("SELECT plus(v, 1) FROM t", &["SELECT ON t", plus][..]),
        (
            "DELETE FROM t WHERE k = plus(1, 1)",
            &["MODIFY ON t", "EXECUTE ON ALL FUNCTIONS"],
        ),
        (
            "EXPLAIN CONSISTENCY SELECT v FROM t WHERE k = plus(1, 1)",
            &["SELECT ON t", plus],
        ),
        (
            "SELECT total(v) FROM t",
            &["SELECT ON t", "EXECUTE ON FUNCTION total(int)", plus],
        ),
        (&create, &["CREATE ON ALL FUNCTIONS IN KEYSPACE ks"]),
        (&replace, &["ALTER ON FUNCTION plus(int, int)"]),
        (
            "CREATE AGGREGATE a(int) SFUNC plus STYPE int INITCOND 1",
            &["CREATE ON ALL FUNCTIONS", plus],
        ),
        ("DROP AGGREGATE total", &["DROP ON FUNCTION total(int)"]),
        (
            "GRANT EXECUTE ON FUNCTION plus(int, int) TO r",
            &["AUTHORIZE ON ALL FUNCTIONS", plus],
        ),
    ] {
        for missing in 0..=needed.len() {
            let mut db = db(&[]);
            db.ok("CREATE ROLE r WITH LOGIN = true");
            db.ok("GRANT CREATE ON ALL KEYSPACES TO r");
            for (_, grant) in needed
                .iter()
                .enumerate()
                .filter(|(index, _)| *index != missing)
            {
                db.ok(&format!("GRANT {grant} TO r"));
            }
            let may = db.prepare(statement).unwrap().authorize(&db.metadata, "r");
            assert_eq!(may.is_ok(), missing == needed.len(), "{statement}: {may:?}");
        }
    }
}

#[test]
fn function_permissions_are_created_and_dropped_with_the_function() {
    let mut db = db(&[]);
    run_script(
        &mut db,
        "CREATE ROLE r WITH LOGIN = true \n CREATE ROLE other WITH LOGIN = true",
    );
    authored(&mut db, "r", &function("f() int = sum")).unwrap();
    let error = authored(&mut db, "other", &function("f() int = echo")).unwrap_err();
    assert!(
        error.contains("no ALTER permission on <function ks.f()>"),
        "{error}"
    );
    authored(&mut db, "r", &function("f() int = echo")).unwrap();
    authored(&mut db, "r", KEYSPACE).unwrap();
    assert_eq!(
        Metadata::decode(&db.metadata.encode()).unwrap(),
        db.metadata
    );
    run_script(
        &mut db,
        "LIST EXECUTE OF r => r r <all functions in own> EXECUTE / r r <function ks.f()> EXECUTE
         DROP FUNCTION f
         DROP KEYSPACE own
         LIST ALL PERMISSIONS OF r =>",
    );
    assert_rejected(
        &mut db,
        "GRANT EXECUTE ON FUNCTION f() TO r => Resource <function ks.f()> doesn't exist
         GRANT SELECT ON ALL FUNCTIONS TO r => does not support the permission SELECT",
    );
}

#[test]
fn functions_receive_masked_values_without_unmask() {
    let mut db = db(&[]);
    fill(&mut db, 1, 3);
    db.ok("ALTER TABLE t ALTER v MASKED WITH mask_replace(7)");
    db.ok("CREATE ROLE clerk WITH LOGIN = true");
    db.actor = Some("clerk");
    run_script(&mut db, "SELECT plus(v, 1), total(v) FROM t => 8 21");
}
