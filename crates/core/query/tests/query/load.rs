//! Tests the compilation of bulk loads.

use crate::support::{TestDb, run_script};
use LoadElement::{CounterIf, Index, Key, Whole};
use bytes::Bytes;
use proptest::prelude::*;
use quorate_data::{CellState, Row};
use quorate_query::{
    Budget, LoadCell, LoadClock, LoadElement, LoadMarker, LoadPlan, LoadRow, RejectedRow,
    prepare_load,
};
use quorate_types::{NowInSeconds, WriteTimestamp};

const SCHEMA: &[&str] = &[
    "CREATE TYPE pair (a int, b int)",
    "CREATE TABLE t (k int, r int, v int, st int static, s set<int>, m map<int, int>, l list<int>, u pair, \
     PRIMARY KEY (k, r)) WITH CLUSTERING ORDER BY (r DESC) AND default_time_to_live = 5",
];
const COLUMNS: [&str; 7] = ["k", "v", "st", "s", "m", "l", "u"];

fn int(number: i32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn cell(column: &str, element: LoadElement, value: Option<i32>, timestamp: i64) -> LoadCell {
    let column = COLUMNS.iter().position(|name| *name == column).unwrap() as u32;
    LoadCell {
        column,
        element,
        value: value.map(int),
        timestamp,
        expires_at: None,
    }
}

fn row(key: &[i32], cells: &[LoadCell]) -> LoadRow {
    LoadRow {
        key: key.iter().copied().map(int).collect(),
        cells: cells.to_vec(),
        ..LoadRow::default()
    }
}

fn plan(db: &TestDb) -> LoadPlan {
    let (_, table) = prepare_load(&db.metadata, "ks", "t", &[]).unwrap();
    let columns: Vec<String> = COLUMNS
        .into_iter()
        .take_while(|name| table.column(name).is_some())
        .map(str::to_owned)
        .collect();
    LoadPlan::new(table, &columns).unwrap()
}

fn load(db: &mut TestDb, row: &LoadRow) -> Result<(), RejectedRow> {
    db.micros += 1;
    let (plan, timestamp) = (plan(db), WriteTimestamp::saturating(db.micros));
    let clock = LoadClock {
        format_level: db.metadata.level,
        now: NowInSeconds(db.now),
        timestamp,
        timestamp_max: timestamp,
    };
    let found = db.find(plan.counter_read(row, clock.now).as_slice());
    db.apply(&[plan
        .compile_row(0, row, clock, &found, &Budget::default())
        .unwrap()?]);
    Ok(())
}

#[test]
fn cells_keep_their_timestamps_and_expiry_and_lose_to_later_writes() {
    let mut db = TestDb::with(SCHEMA);
    let loaded = row(
        &[1, 2],
        &[
            LoadCell {
                expires_at: Some(db.now + 60),
                ..cell("v", Whole, Some(7), 10)
            },
            cell("st", Whole, Some(8), 11),
            cell("s", Key(int(2)), Some(0), 12),
            cell("s", Key(int(1)), Some(0), 13),
            cell("m", Key(int(1)), Some(9), 14),
            cell("l", Index(0), Some(5), 16),
            cell("l", Index(1), Some(4), 15),
            cell("u", Index(1), Some(6), 17),
        ],
    );
    load(&mut db, &loaded).unwrap();
    run_script(
        &mut db,
        "SELECT v, st, s, m, l, u.b FROM t WHERE k = 1 AND r = 2 => 7 8 {1, 2} {1: 9} [5, 4] 6
         SELECT writetime(v), ttl(v), writetime(st), ttl(st), writetime(s), writetime(l) FROM t => 10 60 11 null [13, 12] [16, 15]
         UPDATE t SET v = 1, s = s - {1}, m[1] = 2, l = l + [3], u.b = 0 WHERE k = 1 AND r = 2
         UPDATE t SET l = [6] + l WHERE k = 1 AND r = 2",
    );
    load(&mut db, &loaded).unwrap();
    assert_eq!(
        db.rows("SELECT v, s, m, l, u.b FROM t"),
        "1 {2} {1: 2} [6, 5, 4, 3] 0"
    );
}

#[test]
fn collection_of_several_chunks_is_loaded_whole() {
    let mut db = TestDb::with(SCHEMA);
    let elements: Vec<Bytes> = (0..20_000).map(int).collect();
    let cells = ["s", "l"].map(|column| LoadCell {
        value: Some(quorate_value::encode_elements(&elements)),
        ..cell(column, Whole, None, 10)
    });
    load(&mut db, &row(&[1, 2], &cells)).unwrap();
    assert_eq!(
        db.rows("SELECT collection_count(s), collection_count(l) FROM t"),
        "20000 20000"
    );
}

#[test]
fn list_positions_keep_their_order() {
    let mut db = TestDb::with(SCHEMA);
    let positions = [0, 127, 128, 255, 256, 16_383, 16_384, 200_000, i32::MAX];
    load(
        &mut db,
        &row(
            &[1, 1],
            &positions.map(|at| cell("l", Index(at as u32), Some(at), 1)),
        ),
    )
    .unwrap();
    assert_eq!(db.rows("SELECT l FROM t"), format!("{positions:?}"));
}

#[test]
fn deletions_and_replacements_cover_only_older_data() {
    let mut db = TestDb::with(SCHEMA);
    db.ok("INSERT INTO t (k, r, v, st, s, m, l) VALUES (1, 1, 1, 1, {1, 2}, {1: 1}, [1, 2]) USING TIMESTAMP 10");
    let deleted = |key: &[i32], at| LoadRow {
        deleted_at: Some(at),
        ..row(key, &[])
    };
    let changes = [
        cell("v", Whole, None, 10),
        cell("s", Key(int(1)), None, 10),
        cell("m", Whole, None, 9),
        cell("m", Whole, None, 10),
        LoadCell {
            value: Some([int(1), int(4), int(9)].concat().into()),
            ..cell("l", Whole, None, 11)
        },
    ];
    for (change, expected) in [
        (deleted(&[1], 9), "1 1 {1, 2} {1: 1} [1, 2]"),
        (row(&[1, 1], &changes), "1 null {2} null [9]"),
        (deleted(&[1, 1], 11), "1 null null null null"),
        (deleted(&[1], 11), ""),
    ] {
        load(&mut db, &change).unwrap();
        assert_eq!(db.rows("SELECT st, v, s, m, l FROM t"), expected);
    }
}

#[test]
fn rows_of_a_partition_share_a_mutation_and_may_have_no_cells() {
    let mut db = TestDb::with(SCHEMA);
    let marked = |r, expires_at| LoadRow {
        marker: Some(LoadMarker {
            timestamp: 1,
            expires_at,
        }),
        ..row(&[1, r], &[])
    };
    let rows = [
        marked(1, None),
        row(&[], &[]),
        marked(2, Some(db.now + 1)),
        marked(3, Some(1)),
        row(&[2], &[cell("st", Whole, Some(5), 1)]),
    ];
    let (mutations, rejected) = plan(&db).compile(&rows, WriteTimestamp::saturating(db.micros));
    assert_eq!(
        (mutations.len(), rejected.len(), rejected[0].row),
        (2, 1, 1)
    );
    db.apply(&mutations);
    assert_eq!(
        db.rows("SELECT k, r, st FROM t WHERE k IN (1, 2)"),
        "1 2 null / 1 1 null / 2 null 5"
    );
    db.now += 10;
    assert_eq!(db.rows("SELECT r FROM t WHERE k = 1"), "1");
}

#[test]
fn grace_period_of_an_expiring_cell_starts_at_the_load() {
    let db = TestDb::with(SCHEMA);
    for expiry in [1, db.now, db.now + 100] {
        let rows = [row(
            &[1, 1],
            &[LoadCell {
                expires_at: Some(expiry),
                ..cell("v", Whole, Some(1), 1)
            }],
        )];
        let (mutations, _) = plan(&db).compile(&rows, WriteTimestamp::saturating(db.micros));
        let stored = Row::decode(&mutations[0].entries[0].fragment).unwrap();
        assert!(
            matches!(stored.cells[0].state, CellState::Expiring(_, expiring) if expiring.written_secs() >= db.now - 1)
        );
    }
}

#[test]
fn counters_are_set_idempotently_and_conditionally() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int, r int, v counter, st counter static, PRIMARY KEY (k, r))",
    ]);
    let set = |key: &[i32], column: &str, element, total: Option<i64>| {
        let value = total.map(|total| Bytes::copy_from_slice(&total.to_be_bytes()));
        row(
            key,
            &[LoadCell {
                value,
                ..cell(column, element, None, 0)
            }],
        )
    };
    let older_than_deletion = set(&[1, 1], "v", CounterIf(None), Some(0));
    let mut newer_than_deletion = older_than_deletion.clone();
    newer_than_deletion.cells[0].timestamp = i64::MAX;
    db.ok("UPDATE t SET v = v + 3, st = st + 1 WHERE k = 1 AND r = 1");
    for (change, expected) in [
        (set(&[1, 1], "v", Whole, Some(10)), "10 1"),
        (set(&[1], "st", CounterIf(Some(1)), Some(7)), "10 7"),
        (set(&[1, 9], "st", CounterIf(Some(7)), Some(-2)), "10 -2"),
        (set(&[1, 1], "v", CounterIf(Some(10)), None), "null -2"),
        (older_than_deletion, "null -2"),
        (newer_than_deletion, "0 -2"),
    ] {
        for _ in 0..2 {
            load(&mut db, &change).unwrap();
            assert_eq!(db.rows("SELECT v, st FROM t"), expected);
        }
    }
    db.ok("UPDATE t SET v = v + 1 WHERE k = 1 AND r = 1");
    let stale = set(&[1, 1], "v", CounterIf(Some(0)), Some(5));
    assert!(load(&mut db, &stale).unwrap_err().counter_changed);
    assert_eq!(db.rows("SELECT v FROM t"), "1");
}

#[test]
fn invalid_rows_are_rejected_with_a_reason() {
    let mut db = TestDb::with(SCHEMA);
    let valid = || cell("v", Whole, Some(1), 1);
    let with = |invalid| row(&[1, 1], &[valid(), invalid]);
    for (invalid, reason) in [
        (row(&[1, 2, 3], &[]), "the key has 3 values"),
        (row(&[1], &[valid()]), "needs the clustering columns"),
        (
            LoadRow {
                key: vec![Bytes::new()],
                ..LoadRow::default()
            },
            "Key may not be empty",
        ),
        (
            LoadRow {
                key: vec![int(1), "x".into()],
                ..LoadRow::default()
            },
            "column r: Expected 4",
        ),
        (
            with(LoadCell {
                value: Some("x".into()),
                ..valid()
            }),
            "column v: Expected 4",
        ),
        (
            with(LoadCell {
                column: 7,
                ..valid()
            }),
            "names 7 columns",
        ),
        (
            with(LoadCell {
                expires_at: Some(u32::MAX),
                ..valid()
            }),
            "maximum TTL",
        ),
        (with(cell("v", Whole, None, i64::MIN)), "Out of bound"),
        (
            with(cell("v", Whole, None, i64::MAX)),
            "too far in the future",
        ),
        (with(cell("k", Whole, None, 1)), "primary key column"),
        (with(cell("l", Key(int(1)), None, 1)), "set or map"),
        (
            with(cell("s", Index(0), None, 1)),
            "list or user-defined type",
        ),
        (with(cell("u", Index(70_000), None, 1)), "no field"),
        (with(cell("v", CounterIf(None), None, 1)), "only a counter"),
    ] {
        let rejected = load(&mut db, &invalid).unwrap_err();
        assert!(
            rejected.reason.contains(reason) && !rejected.counter_changed,
            "{rejected:?}"
        );
    }
}

fn any_cell() -> impl Strategy<Value = LoadCell> {
    let words = || {
        prop::collection::vec(prop::sample::select(vec![-1, 0, 1, 4]).prop_map(int), 0..4)
            .prop_map(|words| Bytes::from(words.concat()))
    };
    let element = prop_oneof![
        Just(Whole),
        words().prop_map(Key),
        (0..3_u32).prop_map(Index)
    ];
    let timestamp = prop::sample::select(vec![i64::MIN + 1, -1, 1, 2]);
    (
        1..7_u32,
        element,
        prop::option::of(words()),
        timestamp,
        any::<Option<u32>>(),
    )
        .prop_map(|(column, element, value, timestamp, expires_at)| LoadCell {
            column,
            element,
            value,
            timestamp,
            expires_at,
        })
}

proptest! {
    #[test]
    fn accepted_cells_can_be_combined_and_read(mut cells in prop::collection::vec(any_cell(), 30)) {
        let mut db = TestDb::with(SCHEMA);
        cells.retain(|cell| load(&mut db, &row(&[1, 1], std::slice::from_ref(cell))).is_ok());
        load(&mut db, &row(&[2, 1], &cells)).unwrap();
        let mut read = |k| db.rows(&format!("SELECT v, st, s, m, l, u FROM t WHERE k = {k}"));
        prop_assert_eq!(read(1), read(2));
    }
}

#[test]
fn a_row_that_violates_a_constraint_is_rejected() {
    let mut db = TestDb::with(&[
        "CREATE TABLE t (k int CHECK k > 0 PRIMARY KEY, v int NOT NULL CHECK v < 9)",
    ]);
    for (key, value, reason) in [
        (0, Some(1), "k > 0"),
        (1, Some(9), "v < 9"),
        (1, None, "null"),
    ] {
        let rejected = load(&mut db, &row(&[key], &[cell("v", Whole, value, 1)])).unwrap_err();
        assert!(rejected.reason.contains(reason), "{}", rejected.reason);
    }
    load(&mut db, &row(&[1], &[cell("v", Whole, Some(8), 1)])).unwrap();
    assert_eq!(db.rows("SELECT * FROM t"), "1 8");
}
