//! Tests the exact mutations that statements produce, and the metadata of prepared statements.

use crate::support::TestDb;
use bytes::Bytes;
use quorate_data::key::split_range_tombstone;
use quorate_data::{CellState, EntryKind, Mutation, Row};
use quorate_query::BoundValue::Integer;
use quorate_query::{
    BatchKind, BoundValue, Context, Found, Plan, Prepared, RowPlan, Writes, batch, prepare,
    prepare_statement,
};
use quorate_value::{CqlType, Scalar, encode_elements};
use std::fmt::Write;

const T: &str = "CREATE TABLE t (k int, c int, s int static, v int, w int, PRIMARY KEY (k, c))";
const U: &str = "CREATE TABLE u (k int PRIMARY KEY, v int)";

fn bind(db: &TestDb, statement: &str, values: &[BoundValue]) -> Vec<Mutation> {
    let Plan::Rows(RowPlan::Modify(plan)) = db.prepare(statement).unwrap().plan else {
        panic!("{statement}");
    };
    db.in_context(values, |context| plan.bind(context, &Found::default()))
        .unwrap()
        .mutations
}

/// `key: kind clustering? liveness? deletion? cells`, one line per entry.
fn shown(mutations: &[Mutation]) -> String {
    let mut out = String::new();
    for mutation in mutations {
        for entry in &mutation.entries {
            let kind = EntryKind::of_suffix(&entry.suffix).unwrap();
            write!(out, "{:02x?} {kind:?}", mutation.key.last().unwrap()).unwrap();
            match kind {
                EntryKind::Row => write!(out, " {:02x?}", &entry.suffix[1..]).unwrap(),
                EntryKind::RangeTombstone => {
                    let slice = split_range_tombstone(&entry.suffix).unwrap();
                    write!(
                        out,
                        " {:02x?}..{:02x?}",
                        &slice.start.0[..],
                        &slice.end.0[..]
                    )
                    .unwrap();
                }
                EntryKind::Header
                | EntryKind::Static
                | EntryKind::Change
                | EntryKind::PaxosState => {}
            }
            row(&Row::decode(&entry.fragment).unwrap(), &mut out);
            out.push('\n');
        }
    }
    out
}

fn row(row: &Row, out: &mut String) {
    if let Some(liveness) = row.liveness {
        write!(out, " live@{}", liveness.timestamp).unwrap();
        if let Some(expiring) = liveness.expiring {
            write!(out, "+{}={}", expiring.ttl, expiring.expiry).unwrap();
        }
    }
    if let Some(deletion) = row.deletion {
        write!(
            out,
            " deleted@{}/{}",
            deletion.deleted_at, deletion.local_deletion_secs
        )
        .unwrap();
    }
    if row.has_range_tombstones {
        write!(out, " ranges").unwrap();
    }
    for cell in &row.cells {
        write!(out, " {}:", cell.column.0).unwrap();
        match &cell.state {
            CellState::Live(value) => write!(out, "{:x}", value.last().unwrap()).unwrap(),
            CellState::Expiring(value, expiring) => {
                write!(out, "{:x}+{}", value.last().unwrap(), expiring.ttl).unwrap();
            }
            CellState::Tombstone {
                local_deletion_secs,
            } => {
                write!(out, "x/{local_deletion_secs}").unwrap();
            }
        }
        write!(out, "@{}", cell.timestamp).unwrap();
    }
}

#[test]
fn modifications_produce_the_expected_mutations() {
    let mut db = TestDb::with(&[T, U]);
    db.micros = 500;
    db.now = 1000;
    // Columns of t: k 0, c 1, s 2, v 3, w 4.
    for (statement, expected) in [
        (
            "INSERT INTO t (k, c, s, v, w) VALUES (1, 2, 3, 4, null)",
            "01 Static 2:3@500\n01 Row [40, 80, 00, 00, 02, 38] live@500 3:4@500 4:x/1000@500\n",
        ),
        ("INSERT INTO t (k, s) VALUES (1, 3)", "01 Static 2:3@500\n"),
        ("INSERT INTO u (k) VALUES (1)", "01 Row [38] live@500\n"),
        (
            "INSERT INTO u (k, v) VALUES (1, 2) USING TTL 60 AND TIMESTAMP 7",
            "01 Row [38] live@7+60=1060 1:2+60@7\n",
        ),
        ("UPDATE u SET v = 2 WHERE k = 1", "01 Row [38] 1:2@500\n"),
        (
            "UPDATE u SET v = null WHERE k = 1",
            "01 Row [38] 1:x/1000@500\n",
        ),
        (
            "UPDATE u USING TTL 60 SET v = null WHERE k = 1",
            "01 Row [38] 1:x/1000@500\n",
        ),
        ("UPDATE t SET s = 2 WHERE k = 1", "01 Static 2:2@500\n"),
        (
            "UPDATE u SET v = 2 WHERE k IN (2, 1)",
            "01 Row [38] 1:2@500\n02 Row [38] 1:2@500\n",
        ),
        (
            "UPDATE t SET s = 1, v = 2 WHERE k = 1 AND c IN (6, 5)",
            "01 Static 2:1@500\n01 Row [40, 80, 00, 00, 05, 38] 3:2@500\n01 Row [40, 80, 00, 00, 06, 38] 3:2@500\n",
        ),
        ("UPDATE t SET s = 1, v = 2 WHERE k = 1 AND c IN ()", ""),
        ("DELETE FROM u WHERE k = 1", "01 Header deleted@500/1000\n"),
        ("DELETE v FROM u WHERE k = 1", "01 Row [38] 1:x/1000@500\n"),
        ("DELETE FROM t WHERE k = 1", "01 Header deleted@500/1000\n"),
        (
            "DELETE FROM t USING TIMESTAMP 9 WHERE k = 1 AND c = 2",
            "01 Row [40, 80, 00, 00, 02, 38] deleted@9/1000\n",
        ),
        (
            "DELETE FROM t WHERE k = 1 AND c > 2",
            "01 Header ranges\n01 RangeTombstone [40, 80, 00, 00, 02, 60]..[60] deleted@500/1000\n",
        ),
        ("DELETE s FROM t WHERE k = 1", "01 Static 2:x/1000@500\n"),
    ] {
        assert_eq!(shown(&bind(&db, statement, &[])), expected, "{statement}");
    }
}

#[test]
fn prepared_statement_reports_its_bind_markers() {
    let db = TestDb::with(&[
        T,
        "CREATE TABLE p (a int, b text, v bigint, PRIMARY KEY ((a, b)))",
    ]);
    let markers = |prepared: &Prepared| {
        let specs = prepared.markers.iter();
        let specs: Vec<String> = specs
            .map(|m| format!("{} {}", m.name, m.cql_type))
            .collect();
        specs.join(", ")
    };
    let prepared = db
        .prepare("INSERT INTO p (v, b, a) VALUES (?, ?, ?) USING TTL ? AND TIMESTAMP ?")
        .unwrap();
    assert_eq!(
        markers(&prepared),
        "v bigint, b text, a int, [ttl] int, [timestamp] bigint"
    );
    assert_eq!(prepared.partition_key_markers, Some(vec![2, 1]));
    assert!(prepared.is_idempotent);
    assert!(prepared.result_columns.is_empty());
    let prepared = db
        .prepare("SELECT v FROM p WHERE b = :bee AND a = 1 LIMIT ?")
        .unwrap();
    assert_eq!(markers(&prepared), "bee text, [limit] int");
    let prepared = db.prepare("SELECT v AS x, token(a, b) FROM p WHERE b = :bee AND a = :a AND token(a, b) > :t LIMIT :n").unwrap();
    assert_eq!(markers(&prepared), "bee text, a int, t bigint, n int");
    assert_eq!(prepared.partition_key_markers, Some(vec![1, 0]));
    let columns: Vec<&str> = prepared
        .result_columns
        .iter()
        .map(|c| c.name.as_str())
        .collect();
    assert_eq!(columns, ["x", "system.token(a, b)"]);
    let prepared = db
        .prepare("SELECT * FROM p WHERE a IN (?, ?) AND b = ?")
        .unwrap();
    assert_eq!(markers(&prepared), "a int, a int, b text");
    assert_eq!(prepared.partition_key_markers, None);
    let prepared = db.prepare("BEGIN BATCH USING TIMESTAMP ? UPDATE t SET v = ? WHERE k = ? AND c = ?; DELETE FROM t WHERE k = ?; APPLY BATCH").unwrap();
    assert_eq!(
        markers(&prepared),
        "[timestamp] bigint, v int, k int, c int, k int"
    );
    assert_eq!(prepared.partition_key_markers, Some(vec![2]));
    let prepared = db
        .prepare("SELECT to_date(min_timeuuid(?)) FROM t WHERE k = (int) ? + 1")
        .unwrap();
    assert_eq!(
        markers(&prepared),
        "arg0(system.min_timeuuid) timestamp, arg0(system._add) int"
    );
    assert!(
        db.prepare("INSERT INTO t (k, c) VALUES (to_unix_timestamp(now()), 1)")
            .is_err()
    );
}

#[test]
fn statements_with_fresh_values_are_not_idempotent() {
    let db = TestDb::with(&["CREATE TABLE i (k uuid, c timeuuid, PRIMARY KEY (k, c))"]);
    let idempotent = |text: &str| db.prepare(text).unwrap().is_idempotent;
    assert!(!idempotent("INSERT INTO i (k, c) VALUES (uuid(), ?)"));
    assert!(!idempotent("INSERT INTO i (k, c) VALUES (?, now())"));
    assert!(!idempotent(
        "BEGIN BATCH INSERT INTO i (k, c) VALUES (?, now()); APPLY BATCH"
    ));
    assert!(idempotent(
        "DELETE FROM i WHERE k = ? AND c < min_timeuuid(?)"
    ));
    assert!(!idempotent("CREATE TABLE z (k int PRIMARY KEY)"));
}

#[test]
fn statement_id_depends_on_keyspace_only_for_unqualified_names() {
    let mut db = TestDb::with(&[U]);
    db.ok("CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    db.ok("CREATE TABLE other.u (k int PRIMARY KEY, v int)");
    let id = |text: &str, keyspace| prepare(text, &db.metadata, keyspace).unwrap().id;
    let open = "SELECT * FROM u WHERE k = ?";
    let full = "SELECT * FROM ks.u WHERE k = ?";
    assert_eq!(id(open, Some("ks")), id(open, Some("ks")));
    assert_ne!(id(open, Some("ks")), id(open, Some("other")));
    assert_eq!(id(full, Some("ks")), id(full, Some("other")));
    assert_eq!(id(full, Some("ks")), id(full, None));
    assert_ne!(id(full, None), id("SELECT  * FROM ks.u WHERE k = ?", None));
    // The id must never change, because drivers and nodes cache it.
    assert_eq!(
        format!("{:032x}", u128::from_be_bytes(id(full, None))),
        "3c7e0a8cf6cb41ac25341da52ea19892"
    );
    let statement = quorate_cql::parse_statement("select * from ks.u where k=?").unwrap();
    let parsed = prepare_statement(&statement, &db.metadata, None).unwrap();
    assert_eq!(parsed.id, id(full, None));
}

#[test]
fn an_alter_makes_a_plan_stale_by_its_epoch() {
    let mut db = TestDb::with(&[U]);
    let before = db.prepare("SELECT * FROM u").unwrap();
    db.ok("ALTER TABLE u ADD w text");
    let after = db.prepare("SELECT * FROM u").unwrap();
    assert!(after.epoch > before.epoch);
    assert_eq!(
        (before.result_columns.len(), after.result_columns.len()),
        (2, 3)
    );
    // The old plan still works and returns the old columns.
    db.ok("INSERT INTO u (k, v, w) VALUES (1, 2, 'x')");
    let result = db.execute(&before.plan, &[]).unwrap().unwrap();
    assert_eq!(crate::support::shown(&result), "1 2");
}

#[test]
fn result_metadata_id_changes_with_columns_and_with_fields_of_user_types() {
    let mut db = TestDb::with(&[
        "CREATE TYPE point (x int)",
        "CREATE TYPE place (at frozen<point>)",
        "CREATE TABLE m (k int PRIMARY KEY, places list<frozen<place>>)",
    ]);
    let id = |db: &TestDb, query| db.prepare(query).unwrap().result_metadata_id;
    let key_only = id(&db, "SELECT k FROM m");
    for change in [
        "ALTER TABLE m ADD w int",
        "ALTER TYPE place ADD label text",
        "ALTER TYPE point ADD y int",
        "ALTER TYPE point RENAME y TO z",
    ] {
        let before = id(&db, "SELECT * FROM m");
        db.ok(change);
        assert_ne!(id(&db, "SELECT * FROM m"), before, "{change}");
        assert_eq!(id(&db, "SELECT k FROM m"), key_only, "{change}");
    }
}

#[test]
fn values_may_be_given_by_name() {
    let db = TestDb::with(&[U]);
    let Plan::Rows(RowPlan::Modify(plan)) = db
        .prepare("INSERT INTO u (k, v) VALUES (:a, :b)")
        .unwrap()
        .plan
    else {
        panic!("an INSERT");
    };
    let names = ["b".to_owned(), "a".to_owned()];
    let with_names = |context: &mut Context<'_>, count: usize| {
        let mut named = Context {
            values: context.values,
            names: names.get(..count),
            actor: None,
            format_level: quorate_cluster::Level::NEWEST,
            now: context.now,
            timestamp: context.timestamp,
            uuids: &mut *context.uuids,
            time_uuids: &mut *context.time_uuids,
            timestamps: context.timestamps,
            now_millis: context.now_millis,
            budget: context.budget,
            result_bytes_max: context.result_bytes_max,
            page_bytes_max: context.page_bytes_max,
        };
        plan.bind(&mut named, &Found::default())
    };
    let values = [Integer(2), Integer(1)];
    let bound = db
        .in_context(&values, |context| with_names(context, 2))
        .unwrap();
    assert_eq!(
        shown(&bound.mutations),
        format!("01 Row [38] live@{0} 1:2@{0}\n", db.micros)
    );
    let missing = db.in_context(&values[..1], |context| with_names(context, 1));
    assert_eq!(
        missing.unwrap_err().to_string(),
        "Invalid amount of bind variables"
    );
}

#[test]
fn one_marker_takes_the_whole_list_of_an_in() {
    let mut db = TestDb::with(&[T]);
    for (k, c) in [(1, 1), (1, 2), (1, 3), (2, 1), (3, 1)] {
        db.ok(&format!("INSERT INTO t (k, c, v) VALUES ({k}, {c}, {c})"));
    }
    let list = |numbers: &[i32]| {
        let elements: Vec<[u8; 4]> = numbers.iter().map(|number| number.to_be_bytes()).collect();
        BoundValue::Wire(encode_elements(&elements))
    };
    let prepared = db
        .prepare("SELECT c FROM t WHERE k IN ? AND c IN ?")
        .unwrap();
    assert_eq!(prepared.markers[0].name, "in(k)");
    assert_eq!(
        prepared.markers[0].cql_type,
        CqlType::list(Scalar::Int).frozen()
    );
    assert_eq!(prepared.partition_key_markers, None);
    let both = "SELECT k, c FROM t WHERE k IN ? AND c IN ?";
    let keys = [list(&[2, 1, 9]), list(&[3, 1])];
    assert_eq!(db.rows_with(both, &keys), "1 1 / 1 3 / 2 1");
    let none = [list(&[]), list(&[3, 1])];
    assert_eq!(db.rows_with(both, &none), "");
    let filter = "SELECT k, c FROM t WHERE v IN ? ALLOW FILTERING";
    assert_eq!(db.rows_with(filter, &[list(&[3])]), "1 3");
    let delete = bind(&db, "DELETE FROM t WHERE k IN ?", &[list(&[1, 2])]);
    assert_eq!(delete.len(), 2);
    let null = db.run_with("SELECT k FROM t WHERE k IN ?", &[BoundValue::Null]);
    assert_eq!(
        null.unwrap_err().to_string(),
        "Invalid null value in condition for column k"
    );
    let cut = BoundValue::Wire(Bytes::from_static(&[0, 0, 0, 2, 0]));
    assert!(db.run_with("SELECT k FROM t WHERE k IN ?", &[cut]).is_err());
}

fn batch_of(
    db: &TestDb,
    kind: BatchKind,
    statements: &[(&str, &[BoundValue])],
) -> Result<Writes, String> {
    let prepared: Vec<Prepared> = statements
        .iter()
        .map(|(text, _)| db.prepare(text).unwrap())
        .collect();
    let bound = db.in_context(&[], |context| {
        let list = prepared.iter().zip(statements);
        let list = list.map(|(prepared, (_, values))| {
            Ok::<_, quorate_types::RequestError>((prepared.modification()?, *values))
        });
        batch(
            kind,
            &list.collect::<Result<Vec<_>, _>>()?,
            context,
            &Found::default(),
        )
    });
    bound.map_err(|error| error.to_string())
}

#[test]
fn batch_merges_mutations_of_the_same_partition() {
    let db = TestDb::with(&[T, U]);
    let insert = "INSERT INTO t (k, c, v) VALUES (?, ?, ?)";
    let bound = batch_of(
        &db,
        BatchKind::Logged,
        &[
            (insert, &[Integer(1), Integer(1), Integer(5)]),
            ("INSERT INTO u (k) VALUES (1)", &[]),
            (insert, &[Integer(1), Integer(2), Integer(6)]),
            ("DELETE FROM t WHERE k = 1 AND c = 1", &[]),
        ],
    )
    .unwrap();
    assert_eq!(bound.mutations.len(), 2);
    assert!(bound.logged);
    let at = db.micros;
    assert_eq!(
        shown(&bound.mutations[..1]),
        format!(
            "01 Row [40, 80, 00, 00, 01, 38] deleted@{at}/{}\n01 Row [40, 80, 00, 00, 02, 38] live@{at} 3:6@{at}\n",
            db.now
        )
    );
    let single = batch_of(
        &db,
        BatchKind::Logged,
        &[("INSERT INTO u (k) VALUES (1)", &[])],
    );
    assert!(!single.unwrap().logged, "one mutation is atomic by itself");
}

#[test]
fn logged_batch_warns_of_a_table_without_grace() {
    let mut db = TestDb::with(&[U, "CREATE TABLE x (k int PRIMARY KEY, v text)"]);
    let (one, other) = (
        "INSERT INTO x (k) VALUES (1)",
        "INSERT INTO x (k) VALUES (2)",
    );
    db.ok("ALTER TABLE x WITH gc_grace_seconds = 0");
    let bound = batch_of(&db, BatchKind::Logged, &[(one, &[]), (other, &[])]).unwrap();
    assert!(bound.warnings[0].starts_with("Executing a LOGGED BATCH on table[s] [ks.x]"));
}

#[test]
fn only_modifications_go_into_a_batch() {
    let db = TestDb::with(&[U]);
    assert_eq!(
        batch_of(&db, BatchKind::Logged, &[("SELECT * FROM u", &[])]),
        Err(
            "Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed."
                .to_owned()
        )
    );
    assert_eq!(
        batch_of(
            &db,
            BatchKind::Logged,
            &[("INSERT INTO u (k) VALUES (?)", &[])]
        ),
        Err("There were 1 markers(?) in CQL but 0 bound variables".to_owned())
    );
    assert_eq!(
        batch_of(
            &db,
            BatchKind::Counter,
            &[("INSERT INTO u (k) VALUES (1)", &[])]
        ),
        Err("Cannot include non-counter statement in a counter batch".to_owned())
    );
    assert!(
        batch_of(&db, BatchKind::Unlogged, &[])
            .unwrap()
            .mutations
            .is_empty()
    );
}

#[test]
fn plan_keeps_no_value_of_an_earlier_execution() {
    let db = TestDb::with(&[U]);
    let text = "INSERT INTO u (k, v) VALUES (?, ?) USING TIMESTAMP 1";
    let Plan::Rows(RowPlan::Modify(plan)) = db.prepare(text).unwrap().plan else {
        panic!("{text}");
    };
    for values in [[Integer(1), Integer(2)], [Integer(3), Integer(4)]] {
        let bound = db.in_context(&values, |context| plan.bind(context, &Found::default()));
        assert_eq!(bound.unwrap().mutations, bind(&db, text, &values), "QY1");
    }
}
