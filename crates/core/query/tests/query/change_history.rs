//! Tests that the effects of changes reproduce a table when they are applied in the order of the log.

use crate::change_decoding::mutation;
use crate::support::TestDb;
use quorate_cluster::TableSchema;
use quorate_data::change::Change;
use quorate_data::key::header_suffix;
use quorate_data::memory::MemoryTable;
use quorate_data::{Entry, Mutation, ReadCommand, ReadTarget, Row, partition};
use quorate_query::changes::{
    ChangeDecoder, PendingEffects, RawPartition, Values, WriteHistory, WriteSummary,
};
use quorate_types::NowInSeconds;

const NOW: NowInSeconds = NowInSeconds(0);
/// The statements, with `@` for their timestamp.
const CLUSTERED: [&str; 13] = [
    "INSERT INTO t (k, c, v, n) VALUES (0, 1, 1, {1}) USING TIMESTAMP @",
    "INSERT INTO t (k, c, w) VALUES (0, 1, 2) USING TIMESTAMP @",
    "UPDATE t USING TIMESTAMP @ SET v = 3, s = 3 WHERE k = 0 AND c = 1",
    "UPDATE t USING TIMESTAMP @ SET v = 4 WHERE k = 0 AND c = 2",
    "UPDATE t USING TIMESTAMP @ SET n = n + {5} WHERE k = 0 AND c = 1",
    "UPDATE t USING TIMESTAMP @ SET n = n - {1, 5} WHERE k = 0 AND c = 1",
    "UPDATE t USING TIMESTAMP @ SET n = {6} WHERE k = 0 AND c = 1",
    "DELETE v, n FROM t USING TIMESTAMP @ WHERE k = 0 AND c = 1",
    "DELETE s FROM t USING TIMESTAMP @ WHERE k = 0",
    "DELETE FROM t USING TIMESTAMP @ WHERE k = 0 AND c = 1",
    "DELETE FROM t USING TIMESTAMP @ WHERE k = 0 AND c < 2",
    "DELETE FROM t USING TIMESTAMP @ WHERE k = 0 AND c > 0",
    "DELETE FROM t USING TIMESTAMP @ WHERE k = 0",
];
const UNCLUSTERED: [&str; 5] = [
    "INSERT INTO u (k, v, n) VALUES (0, 1, {1}) USING TIMESTAMP @",
    "INSERT INTO u (k, w) VALUES (0, 2) USING TIMESTAMP @",
    "UPDATE u USING TIMESTAMP @ SET v = 3, n = n + {3} WHERE k = 0",
    "DELETE v, n FROM u USING TIMESTAMP @ WHERE k = 0",
    "DELETE FROM u USING TIMESTAMP @ WHERE k = 0",
];

fn database() -> TestDb {
    TestDb::with(&[
        "CREATE TABLE t (k int, c int, s int STATIC, v int, w int, n set<int>, PRIMARY KEY (k, c))",
        "CREATE TABLE u (k int PRIMARY KEY, v int, w int, n set<int>)",
    ])
}

fn write_at(db: &mut TestDb, statement: &str, timestamp: i64) -> Mutation {
    mutation(db, &statement.replace('@', &timestamp.to_string()))
}

fn change_of(write: &Mutation) -> Change {
    Change {
        epoch: write.epoch,
        key: write.key.clone(),
        entries: write.entries.clone(),
        transaction: None,
        images: quorate_data::field::Trailing(None),
    }
}

/// Returns the effect of a change with later timestamps, as a reader that ignores them would apply it.
fn delayed(write: &Mutation, effect: &[Entry], micros: i64) -> Mutation {
    let mut delayed = Mutation::new(write.table, write.epoch, write.key.clone());
    // A reader's own range deletion sets this flag.
    let header = Row {
        has_range_tombstones: true,
        ..Row::default()
    };
    for entry in effect {
        let mut row = Row::decode(&entry.fragment).unwrap();
        let column_deletions = row
            .column_deletions
            .iter_mut()
            .map(|(_, deletion)| deletion);
        for deletion in column_deletions.chain(&mut row.deletion) {
            deletion.deleted_at += micros;
        }
        for cell in &mut row.cells {
            cell.timestamp += micros;
        }
        if let Some(marker) = &mut row.liveness {
            marker.timestamp += micros;
        }
        delayed.entries.push(Entry {
            suffix: entry.suffix.clone(),
            fragment: row.encode(),
        });
    }
    delayed.insert(header_suffix(), &header);
    delayed
}

fn live_rows(
    db: &TestDb,
    schema: &TableSchema,
    table: &MemoryTable,
    write: &Mutation,
) -> Vec<Values> {
    let target = ReadTarget::Partition(write.key.clone());
    let command = ReadCommand::all_of((write.table, write.epoch), target, NOW, u32::MAX);
    let decoder = ChangeDecoder::new(&db.metadata, schema, None);
    let mut raw = RawPartition::new(write.key.clone(), Vec::new());
    for stored in partition::read(table, &command).unwrap().partitions {
        raw.current = decoder.live_rows(&stored.entries, NOW).unwrap();
    }
    let all = decoder.decode(&raw).unwrap();
    all.rows.into_iter().filter_map(|row| row.current).collect()
}

/// Applies writes to a table, and their effects to two copies. The first shares one history among all changes, and the
/// second has one for each, as with pages of one row.
fn check_copies(db: &TestDb, writes: [&Mutation; 3]) {
    let schema = db.metadata.table_by_id(writes[0].table).unwrap();
    let changes = writes.map(change_of);
    let mut table = MemoryTable::default();
    let mut copies = [MemoryTable::default(), MemoryTable::default()];
    let mut shared = WriteHistory::new(changes.iter());
    for (index, (write, change)) in writes.into_iter().zip(&changes).enumerate() {
        let mut own = WriteHistory::new(std::iter::once(change));
        for earlier in &changes[..index] {
            if own.needs(&WriteSummary::of(std::iter::once(earlier))) {
                own.add(earlier).unwrap();
            }
        }
        table.apply(write);
        let expected = live_rows(db, schema, &table, write);
        for (history, copy) in [&mut shared, &mut own].into_iter().zip(&mut copies) {
            let effect = history.apply(change, schema, NOW).unwrap();
            copy.apply(&delayed(write, &effect, 100 * index as i64));
            assert_eq!(
                live_rows(db, schema, copy, write),
                expected,
                "{index} of {changes:?}"
            );
        }
    }
}

#[test]
fn effects_in_log_order_reproduce_the_table_for_any_order_of_timestamps() {
    let mut db = database();
    for statements in [&CLUSTERED[..], &UNCLUSTERED[..]] {
        for timestamps in [
            [10, 30, 20],
            [20, 10, 30],
            [20, 30, 10],
            [30, 10, 20],
            [30, 20, 10],
            [20, 20, 20],
        ] {
            let [firsts, seconds, thirds] = timestamps.map(|timestamp| {
                statements
                    .iter()
                    .map(|statement| write_at(&mut db, statement, timestamp))
                    .collect::<Vec<_>>()
            });
            for first in &firsts {
                for second in &seconds {
                    for third in &thirds {
                        check_copies(&db, [first, second, third]);
                    }
                }
            }
        }
    }
}

#[test]
fn superseded_write_has_no_effect_and_a_repeated_one_keeps_its_own() {
    let mut db = database();
    let writes = [20, 10, 20].map(|timestamp| write_at(&mut db, UNCLUSTERED[0], timestamp));
    let schema = db.metadata.table_by_id(writes[0].table).unwrap();
    let changes = writes.each_ref().map(change_of);
    let mut history = WriteHistory::new(changes.iter());
    let effects = changes
        .each_ref()
        .map(|change| history.apply(change, schema, NOW).unwrap());
    assert_eq!(
        effects,
        [
            writes[0].entries.clone(),
            Vec::new(),
            writes[0].entries.clone()
        ]
    );
}

#[test]
fn only_the_newest_effects_that_fill_a_reply_are_kept() {
    let mut db = database();
    let change = change_of(&write_at(&mut db, UNCLUSTERED[4], 10));
    let survivor = Entry {
        suffix: header_suffix(),
        fragment: vec![0; 10_000].into(),
    };
    let mut pending = PendingEffects::new(25_000);
    for time in 0..100 {
        pending.push(time, &change, change.entries.clone());
    }
    assert_eq!(pending.dropped_time(), None);
    for time in 100..200 {
        pending.push(time, &change, vec![survivor.clone()]);
        assert!(pending.repeated_bytes() < 35_000);
    }
    assert_eq!(pending.dropped_time(), Some(196));
    let kept = std::iter::from_fn(|| pending.pop()).map(|effect| effect.time);
    assert_eq!(kept.collect::<Vec<_>>(), [199, 198, 197]);
    assert_eq!(pending.repeated_bytes(), 0);
}

#[test]
fn history_needs_only_writes_to_its_rows_and_deletions_that_can_cover_them() {
    let mut db = database();
    let [row, other_row, range, whole, other_partition] = [
        CLUSTERED[0],
        CLUSTERED[3],
        CLUSTERED[10],
        CLUSTERED[12],
        "DELETE FROM t USING TIMESTAMP @ WHERE k = 1",
    ]
    .map(|statement| change_of(&write_at(&mut db, statement, 10)));
    let earlier = [&row, &other_row, &range, &whole, &other_partition];
    for (change, expected) in [
        (&row, [true, false, true, true, false]),
        (&range, [true, true, true, true, false]),
        (&whole, [true, true, true, true, false]),
    ] {
        let history = WriteHistory::new(std::iter::once(change));
        let needed = earlier.map(|other| history.needs(&WriteSummary::of(std::iter::once(other))));
        assert_eq!(needed, expected, "{change:?}");
    }
}

#[test]
fn effect_does_not_depend_on_writes_to_other_rows() {
    let mut db = database();
    let other = change_of(&write_at(&mut db, CLUSTERED[3], 30));
    // A merge would turn this row deletion into deletions of columns.
    let mut write = write_at(&mut db, CLUSTERED[1], 20);
    for entry in write_at(&mut db, CLUSTERED[9], 10).entries {
        write.insert(entry.suffix, &Row::decode(&entry.fragment).unwrap());
    }
    let schema = db.metadata.table_by_id(write.table).unwrap();
    let change = change_of(&write);
    let mut shared = WriteHistory::new([&other, &change].into_iter());
    shared.apply(&other, schema, NOW).unwrap();
    let mut own = WriteHistory::new(std::iter::once(&change));
    assert_eq!(
        shared.apply(&change, schema, NOW).unwrap(),
        own.apply(&change, schema, NOW).unwrap()
    );
}
