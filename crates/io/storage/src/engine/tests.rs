//! The engine against a model: histories, crashes, sweeps, truncations.

use super::test_support::*;
use super::*;
use crate::{CorruptionPolicy, SyncMode};
use bytes::Bytes;
use quorate_commitlog::Sink;
use quorate_data::key::{header_suffix, paxos_state_suffix, row_suffix, static_suffix};
use quorate_data::paxos_state::{PaxosState, Proposal};
use quorate_data::{ReadTarget, Row, Tombstone};
use quorate_types::{Ballot, HostId, ProtocolBug, Token};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use uuid::Uuid;

mod arrival;
mod corruption;
mod crash;
mod damage;
mod dropping;
mod encryption;
mod failures;
mod garbage;
mod indexes;
mod journal;
mod large_partitions;
mod large_values;
mod log_hold;
mod lost_writes;
mod model;
mod outboxes;
mod pipeline;
mod reads;
mod snapshots;
mod sweeps;
mod work;

/// Turns a hang into a failure. No test depends on its value.
const HANG_LIMIT: Duration = Duration::from_mins(2);

/// Polls until a background thread has made the condition true.
fn until(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(
            begun.elapsed() < HANG_LIMIT,
            "timed out waiting until {what}"
        );
        thread::sleep(Duration::from_millis(1));
    }
}

fn temp_dir() -> TempDir {
    tempfile::tempdir().unwrap()
}

fn apply(engine: &DiskEngine, mutation: EncodedMutation) {
    block_on(engine.apply(mutation)).unwrap();
}

#[test]
fn replay_does_not_restore_the_rows_of_a_dropped_table_with_the_same_id() {
    let dir = temp_dir();
    let tables = [schema(1, 0)];
    let (engine, _) = open(dir.path(), &tables);
    apply(&engine, insert(1, b"k", 1, b"dropped", 1));
    block_on(engine.set_tables(Vec::new())).unwrap();
    block_on(engine.set_tables(tables.to_vec())).unwrap();
    apply(&engine, insert(1, b"k", 2, b"new", 1));
    drop(engine);
    let (engine, _) = open(dir.path(), &tables);
    assert_eq!(value(&engine, 1, b"k", 1), None);
    assert_eq!(value(&engine, 1, b"k", 2).as_deref(), Some(&b"new"[..]));
}

#[test]
fn a_write_is_read_back_at_once() {
    let dir = temp_dir();
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 0);
    apply(&engine, insert(1, b"k", 1, b"old", 10));
    apply(&engine, insert(1, b"k", 1, b"new", 20));
    apply(&engine, insert(1, b"k", 1, b"late", 5));
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "new");
    assert_eq!(value(&engine, 1, b"k", 2), None);
    block_on(engine.flush(None)).unwrap();
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "new");
    let stats = engine.table_stats(table_id(1));
    assert_eq!((stats.writes, stats.reads), (3, 3));
    assert!(stats.files > 0 && stats.bytes_on_disk > 0);
}

#[test]
fn partition_estimate_counts_each_partition_once_across_files_and_memtables() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for rows in [0..10, 10..20] {
        block_on(engine.flush(None)).unwrap();
        let writes = rows.flat_map(|c| (0..30_u8).map(move |key| insert(1, &[key], c, b"v", 1)));
        block_on(engine.apply_many(writes.collect())).unwrap();
    }
    let estimate = engine.estimate_partitions(table_id(1), vec![TokenRange::FULL]);
    assert_eq!(block_on(estimate).unwrap().partitions, 30);
}

/// Returns the mutation for an accepted proposal. A decided one includes the rows.
fn accepted(micros: u64, is_decided: bool) -> EncodedMutation {
    let mut rows = mutation(1, b"k");
    let value = micros.to_be_bytes();
    let row = live_row(&value, micros as i64);
    rows.insert(row_suffix(&clustering(1)), &row);
    let proposal = Proposal {
        ballot: Ballot {
            micros,
            proposer: HostId(Uuid::nil()),
        },
        datacenter: None,
        evaluated: Vec::new(),
        reproposed: Vec::new(),
        transactions: None,
        rows,
    };
    if is_decided {
        proposal.decided().into()
    } else {
        proposal.undecided().into()
    }
}

#[test]
fn paxos_state_keeps_the_highest_ballot() {
    let dir = temp_dir();
    let (mut engine, _) = open(dir.path(), &[schema(1, 0)]);
    let target = ReadTarget::Entries(Bytes::from_static(b"k"), vec![paxos_state_suffix()]);
    let mut largest = (0, false);
    for (number, (micros, is_decided)) in [
        (10, false),
        (10, true),
        (30, false),
        (20, true),
        (30, true),
        (30, false),
        (25, false),
        (40, true),
        (35, false),
    ]
    .into_iter()
    .enumerate()
    {
        apply(&engine, accepted(micros, is_decided));
        largest = largest.max((micros, is_decided));
        let reply = block_on(engine.read(command(1, target.clone(), Vec::new()))).unwrap();
        let fragment = &reply.partitions[0].entries[0].fragment;
        let paxos_state = PaxosState::read(fragment, None).unwrap().accepted.unwrap();
        assert_eq!((paxos_state.ballot.micros, paxos_state.is_decided), largest);
        if number % 3 == 1 {
            drop(engine);
            (engine, _) = open(dir.path(), &[schema(1, 0)]);
        }
    }
    assert_eq!(
        value(&engine, 1, b"k", 1).unwrap(),
        40_u64.to_be_bytes()[..]
    );
}

/// An acceptor must not lose an accepted proposal, even in periodic sync mode.
#[test]
fn paxos_state_is_synced_in_every_mode() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let must_sync = |mutation| {
        let table = engine.inner.state.table(table_id(1)).unwrap();
        ApplySink::must_sync(&Item::Write(Box::new(Write {
            entries: PreparedEntries::new(&table, mutation),
            table,
            ack: Ack::One(Completion::new(&engine.inner.state.health, drop)),
        })))
    };
    assert!(must_sync(accepted(1, false)) && must_sync(accepted(1, true)));
    assert!(!must_sync(insert(1, b"k", 1, b"v", 1)));
}

#[test]
fn control_operations_are_synced_in_every_mode() {
    let control = crate::apply::Control::new(|_| Ok(()), drop);
    assert!(ApplySink::must_sync(&Item::Control(control)));
}

#[test]
fn group_is_stored_archived_and_replayed_like_separate_writes() {
    let tables = [schema(1, 0), schema(2, 0)];
    let writes = || {
        vec![
            insert(1, b"a", 1, b"new", 20),
            insert(2, b"b", 1, b"other", 20),
            insert(1, b"a", 1, b"old", 10),
            insert(1, b"c", 2, b"last", 20),
        ]
    };
    let outcomes = [false, true].map(|is_grouped| {
        let dir = temp_dir();
        let (engine, _) = open(dir.path(), &tables);
        let from = block_on(engine.log_catalog("schema".into())).unwrap();
        if is_grouped {
            let results = block_on(engine.apply_group(writes()));
            assert_eq!(results, [false, false, true, false].map(Ok));
        } else {
            block_on(engine.apply_many(writes())).unwrap();
        }
        let page = block_on(engine.read_log(from)).unwrap().unwrap();
        let records = page.records.into_iter().map(|(record, _)| record);
        let logged: Vec<_> = records
            .filter(|record| matches!(record, quorate_engine::LogRecord::Mutation(_)))
            .collect();
        // Replay must skip only the part of the group that is in a table file.
        block_on(engine.flush(Some(table_id(2)))).unwrap();
        drop(engine);
        let (engine, _) = open(dir.path(), &tables);
        let rows = [(1, b"a", 1), (2, b"b", 1), (1, b"c", 2)];
        let values = rows.map(|(table, key, c)| value(&engine, table, key, c).unwrap());
        (logged, values)
    });
    assert_eq!(outcomes[0], outcomes[1]);
    assert_eq!(outcomes[1].0.len(), 4);
}

#[test]
fn group_with_a_refused_mutation_writes_nothing() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let writes = [1, 9, 1].map(|table| insert(table, b"k", 1, b"v", 1));
    let results = block_on(engine.apply_group(writes.into()));
    let refused = Err(EngineError::UnknownTable(table_id(9)));
    assert_eq!(results, vec![refused; 3]);
    assert_eq!(value(&engine, 1, b"k", 1), None);
}

#[test]
fn apply_many_returns_one_result() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let mutations = (0..100).map(|c| insert(1, b"k", c, b"v", 1)).collect();
    block_on(engine.apply_many(mutations)).unwrap();
    assert_eq!(value(&engine, 1, b"k", 99).unwrap(), "v");
    block_on(engine.apply_many(Vec::new())).unwrap();
    let mixed = vec![insert(1, b"k", 100, b"v", 1), insert(9, b"k", 1, b"v", 1)];
    let refused = block_on(engine.apply_many(mixed));
    assert_eq!(refused, Err(EngineError::UnknownTable(table_id(9))));
    assert_eq!(value(&engine, 1, b"k", 100).unwrap(), "v");
}

#[test]
fn unknown_table_and_oversized_mutation_return_typed_errors() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let refused = |mutation| block_on(engine.apply(mutation)).unwrap_err();
    assert_eq!(
        refused(insert(2, b"k", 1, b"v", 1)),
        EngineError::UnknownTable(table_id(2))
    );
    assert!(matches!(
        refused(insert(1, b"k", 1, &vec![0; 600 << 10], 1)),
        EngineError::TooLarge { .. }
    ));
    let read = block_on(engine.read(whole_table(2))).unwrap_err();
    assert_eq!(read, EngineError::UnknownTable(table_id(2)));
    apply(&engine, insert(1, b"k", 1, b"v", 1));
}

#[test]
fn cold_read_finds_flushed_rows() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let mutations = (0..2_000)
        .map(|key: i32| insert(1, &key.to_be_bytes(), 1, &[7; 300], 1))
        .collect();
    block_on(engine.apply_many(mutations)).unwrap();
    block_on(engine.close()).unwrap();
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 0);
    for key in [0i32, 999, 1_999] {
        assert_eq!(
            value(&engine, 1, &key.to_be_bytes(), 1).unwrap(),
            [7; 300][..]
        );
    }
    assert_eq!(value(&engine, 1, &5_000i32.to_be_bytes(), 1), None);
    let reply = block_on(engine.read(whole_table(1))).unwrap();
    assert_eq!(reply.partitions.len(), 2_000);
}

#[test]
fn a_closed_engine_takes_no_writes_and_replays_nothing() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for c in 0..50 {
        apply(&engine, insert(1, b"k", c, b"v", 1));
    }
    block_on(engine.close()).unwrap();
    block_on(engine.close()).unwrap();
    let refused = block_on(engine.apply(insert(1, b"k", 50, b"v", 1)));
    assert_eq!(refused, Err(EngineError::Closed));
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 0);
    assert_eq!(report.records_durable, 50);
    assert_eq!(value(&engine, 1, b"k", 49).unwrap(), "v");
    assert_eq!(value(&engine, 1, b"k", 50), None);
}

#[test]
fn a_directory_is_not_opened_twice() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[]);
    let refused = DiskEngine::open(config(dir.path()), &[]).unwrap_err();
    assert!(matches!(refused, EngineError::Log(..)), "{refused}");
    drop(engine);
    open(dir.path(), &[]);
}

#[test]
fn dropped_table_loses_its_rows_and_replay_counts_its_records() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    block_on(engine.set_tables(vec![schema(1, 0), schema(2, 0)])).unwrap();
    apply(&engine, insert(1, b"k", 1, b"one", 1));
    apply(&engine, insert(2, b"k", 1, b"two", 1));
    block_on(engine.set_tables(vec![schema(1, 0)])).unwrap();
    let refused = block_on(engine.apply(insert(2, b"k", 1, b"v", 1)));
    assert_eq!(refused, Err(EngineError::UnknownTable(table_id(2))));
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "one");
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_of_unknown_tables, 1);
    assert_eq!(report.records_replayed, 1);
    block_on(engine.set_tables(vec![schema(1, 0), schema(2, 0)])).unwrap();
    assert_eq!(value(&engine, 2, b"k", 1), None);
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "one");
}

#[test]
fn stored_table_missing_from_the_schema_is_still_replayed() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    block_on(engine.set_tables(vec![schema(1, 0), schema(2, 0)])).unwrap();
    apply(&engine, insert(2, b"k", 1, b"two", 1));
    drop(engine);
    let (engine, report) = open(dir.path(), &[schema(1, 0)]);
    assert_eq!(report.records_replayed, 1);
    let unknown = block_on(engine.read(whole_table(2))).unwrap_err();
    assert_eq!(unknown, EngineError::UnknownTable(table_id(2)));
    block_on(engine.set_tables(vec![schema(1, 0), schema(2, 0)])).unwrap();
    assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "two");
}

#[test]
fn concurrent_writes_are_all_acknowledged() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut tasks = Vec::new();
        for task in 0u8..32 {
            let engine = engine.clone();
            tasks.push(tokio::spawn(async move {
                for c in 0..50 {
                    let table = u128::from(task % 2) + 1;
                    engine.apply(insert(table, &[task], c, b"v", 1)).await?;
                    engine.read(point(table, &[task], c)).await?;
                }
                Ok::<_, EngineError>(())
            }));
        }
        for task in tasks {
            task.await.unwrap().unwrap();
        }
    });
    for task in 0u8..32 {
        let table = u128::from(task % 2) + 1;
        for c in 0..50 {
            assert_eq!(value(&engine, table, &[task], c).unwrap(), "v");
        }
    }
}

#[test]
fn the_log_stays_below_its_cap() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.log.bytes_max = 4 << 20;
    let (engine, _) = DiskEngine::open(config, &[schema(1, 0), schema(2, 0)]).unwrap();
    // The table that is written once would hold back the whole log.
    apply(&engine, insert(2, b"k", 1, b"two", 1));
    for round in 0..40 {
        let mutations = (0..50)
            .map(|c| insert(1, &[round], c, &[9; 8_000], 1))
            .collect();
        block_on(engine.apply_many(mutations)).unwrap();
    }
    // Periodic trims are disabled in tests: only the start of a new segment can trigger this one.
    until("the log is trimmed", || {
        engine.inner.state.log.bytes.load(Relaxed) <= 5 << 20
    });
    drop(engine);
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "two");
    for round in 0..40 {
        assert_eq!(value(&engine, 1, &[round], 49).unwrap(), [9; 8_000][..]);
    }
}

#[test]
fn corrupt_entry_is_reported_and_other_rows_stay_readable() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"good", 1, b"v", 1));
    apply(&engine, insert(1, b"bad", 1, b"v", 1));
    let table = engine.inner.state.table(table_id(1)).unwrap();
    let family = table.handle(&engine.inner.state.db).unwrap();
    let mut key = quorate_data::key::partition_prefix(Token::of_key(b"bad"), b"bad");
    key.extend_from_slice(&row_suffix(&clustering(1)));
    let options = crate::rocks::write_options();
    let mut batch = rocksdb::WriteBatch::default();
    batch.merge_cf(&family, &key, [0xEE; 20]);
    engine.inner.state.db.write_opt(&batch, &options).unwrap();
    drop(family);
    block_on(engine.flush(None)).unwrap();
    let error = block_on(engine.read(point(1, b"bad", 1))).unwrap_err();
    let EngineError::Corrupt {
        table, key: named, ..
    } = error
    else {
        panic!("{error}");
    };
    assert_eq!((table, named), (table_id(1), Bytes::from(key)));
    assert_eq!(value(&engine, 1, b"good", 1).unwrap(), "v");
    apply(&engine, insert(1, b"bad", 2, b"v", 1));
    assert_eq!(value(&engine, 1, b"bad", 2).unwrap(), "v");
}

#[test]
fn durability_guarantee_describes_the_sync_mode() {
    let sentence = |mode| crate::config::guarantee(mode);
    assert_eq!(
        sentence(SyncMode::Group),
        "acknowledged writes survive power loss: group commit"
    );
    let interval = Duration::from_secs(10);
    assert!(sentence(SyncMode::Periodic { interval }).contains("up to 15000 ms"));
}

#[test]
fn inline_reads_never_block_on_the_disk() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let keys = (0..1_000u32).map(u32::to_be_bytes);
    let mutations = keys.map(|key| insert(1, &key, 1, &[7; 300], 1)).collect();
    block_on(engine.apply_many(mutations)).unwrap();
    block_on(engine.close()).unwrap();
    drop(engine);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    // Without read threads, only the blocks that opening has cached can be served.
    engine.inner.readers.stop();
    let answered = (0..1_000u32)
        .filter(|key| block_on(engine.read(point(1, &key.to_be_bytes(), 1))).is_ok())
        .count();
    assert!(
        answered < 100,
        "{answered} of 1000 cold reads were answered"
    );
    let absent = block_on(engine.read(point(1, b"absent", 1)));
    assert_eq!(absent.unwrap().partitions, [], "filters are at hand");
}

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn corruption_inside_the_log_prevents_startup() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    for c in 0..10 {
        apply(&engine, insert(1, b"k", c, b"UNMISTAKABLE", 1));
    }
    drop(engine);
    crash::flip(&dir.path().join("commitlog"), b"UNMISTAKABLE", 4);
    let error = DiskEngine::open(config(dir.path()), &[schema(1, 0)]).unwrap_err();
    assert!(error.to_string().contains("corrupt at segment"), "{error}");
    let mut skipping = config(dir.path());
    skipping.log.corruption_policy = CorruptionPolicy::Skip;
    let (engine, report) = DiskEngine::open(skipping, &[schema(1, 0)]).unwrap();
    assert_eq!((report.records_replayed, report.damage.len()), (4, 1));
    assert_eq!(value(&engine, 1, b"k", 3).unwrap(), "UNMISTAKABLE");
}

#[test]
fn rows_only_read_is_discarded_after_a_concurrent_tombstone() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let table = engine.inner.state.table(table_id(1)).unwrap();
    let delete = || {
        let mut change = mutation(1, b"k");
        let deletion = Some(Tombstone {
            deleted_at: 20,
            local_deletion_secs: 1_000,
        });
        let deleted = Row {
            deletion,
            ..Row::default()
        };
        change.insert(header_suffix(), &deleted);
        apply(&engine, change.into());
    };
    let read = || value(&engine, 1, b"k", 1);
    apply(&engine, insert(1, b"k", 1, b"old", 10));
    assert!(table.read_only_rows(read).flatten().is_some());
    let after_deletion = table.read_only_rows(|| {
        delete();
        apply(&engine, insert(1, b"k", 1, b"late", 15));
        read()
    });
    assert_eq!((after_deletion, read()), (None, None));
    truncate(&engine, 1);
    // After the truncation the table holds only rows again, but the read must still be discarded.
    let after_both = table.read_only_rows(|| {
        delete();
        truncate(&engine, 2);
    });
    assert_eq!(after_both, None);
    assert!(table.holds_only_rows());
}

#[test]
fn rows_only_flag_survives_restarts_until_truncation() {
    let dir = temp_dir();
    for is_flushed in [false, true] {
        let (engine, _) = open(dir.path(), &[schema(1, 0)]);
        let table = engine.inner.state.table(table_id(1)).unwrap();
        apply(&engine, insert(1, b"k", 1, b"v", 10));
        assert_eq!(table.holds_only_rows(), !is_flushed);
        let mut change = mutation(1, b"k");
        change.insert(static_suffix(), &live_row(b"s", 10));
        apply(&engine, change.into());
        assert!(!table.holds_only_rows());
        if is_flushed {
            block_on(engine.flush(None)).unwrap();
        }
    }
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let table = engine.inner.state.table(table_id(1)).unwrap();
    assert!(!table.holds_only_rows());
    truncate(&engine, 1);
    assert!(table.holds_only_rows());
}

#[test]
fn cleared_ranges_free_disk_space_without_further_writes() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let keys = || (0_u32..2_000).map(u32::to_be_bytes);
    let incompressible =
        |key| quorate_random::fibonacci_hash_128(u32::from_be_bytes(key).into()).to_be_bytes();
    let rows = keys().map(|key| insert(1, &key, 1, &incompressible(key), 10));
    block_on(engine.apply_many(rows.collect())).unwrap();
    block_on(engine.compact(table_id(1))).unwrap();
    let bytes = || engine.table_stats(table_id(1)).bytes_on_disk;
    let before = bytes();
    let lost = TokenRange::new(i64::MIN / 2, Token::new(i64::MAX)).unwrap();
    block_on(engine.clear(table_id(1), vec![lost])).unwrap();
    until("half of the space is reclaimed", || bytes() < before / 2);
    for key in keys() {
        let is_gone = value(&engine, 1, &key, 1).is_none();
        assert_eq!(is_gone, lost.contains(Token::of_key(&key)));
    }
}
