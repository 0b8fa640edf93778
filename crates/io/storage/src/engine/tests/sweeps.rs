//! Tests which data a sweep (tombstone GC) purges and which it must keep.

use super::*;
use quorate_data::key::{header_suffix, row_suffix};
use quorate_data::{EncodedMutation, Row, Slice, Tombstone};
use quorate_types::{Ballot, NowInSeconds};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

const GC_GRACE_SECS: u32 = 100;

fn deletion(deleted_at: i64, second: u32) -> Row {
    Row {
        deletion: Some(Tombstone {
            deleted_at,
            local_deletion_secs: second,
        }),
        ..Row::default()
    }
}

pub(super) fn delete_row(key: &[u8], c: i32, deleted_at: i64, second: u32) -> EncodedMutation {
    let mut change = mutation(1, key);
    change.insert(row_suffix(&clustering(c)), &deletion(deleted_at, second));
    change.into()
}

pub(super) fn delete_partition(key: &[u8], deleted_at: i64, second: u32) -> EncodedMutation {
    let mut change = mutation(1, key);
    change.insert(header_suffix(), &deletion(deleted_at, second));
    change.into()
}

pub(super) fn delete_everything(key: &[u8], deleted_at: i64, second: u32) -> EncodedMutation {
    let mut change = mutation(1, key);
    let tombstone = Tombstone {
        deleted_at,
        local_deletion_secs: second,
    };
    change.insert_range_tombstone(&Slice::everything(), tombstone);
    change.into()
}

pub(super) fn sweep_at(engine: &DiskEngine, now: u32) -> SweepReport {
    let policy = PurgePolicy::after_gc_grace(NowInSeconds(now));
    block_on(engine.sweep(table_id(1), TokenRange::FULL, policy)).unwrap()
}

/// Entries of the table, dead or alive, without the position key.
fn stored_entries(engine: &DiskEngine) -> usize {
    use quorate_data::partition::PairCursor;
    let table = engine.inner.state.table(table_id(1)).unwrap();
    let db = &engine.inner.state.db;
    let family = table.handle(db).unwrap();
    let tier = crate::pairs::Tier::Disk { fill_cache: false };
    let pairs = crate::pairs::StoredPairs::new(db, table.id, family, tier, Some(db.snapshot()));
    let mut cursor = pairs.scan(&[], None);
    cursor.seek(&[]);
    let mut count = 0;
    while cursor.item().unwrap().is_some() {
        count += 1;
        cursor.next();
    }
    count
}

#[test]
fn tombstone_is_kept_until_gc_grace_ends() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    apply(&engine, insert(1, b"row", 1, b"v", 10));
    apply(&engine, delete_row(b"row", 1, 20, 1_000));
    apply(&engine, insert(1, b"partition", 1, b"v", 10));
    apply(&engine, delete_partition(b"partition", 20, 1_000));
    apply(&engine, insert(1, b"range", 1, b"v", 10));
    apply(&engine, delete_everything(b"range", 20, 1_000));
    sweep_at(&engine, 1_000 + GC_GRACE_SECS);
    // A replica that was down delivers old writes: they must stay deleted.
    for key in [&b"row"[..], b"partition", b"range"] {
        apply(&engine, insert(1, key, 1, b"zombie", 15));
        let found = block_on(engine.read(point(1, key, 1))).unwrap();
        assert!(
            value(&engine, 1, key, 1).is_none(),
            "{}: {found:?}",
            String::from_utf8_lossy(key)
        );
    }
    assert_eq!(sweep_at(&engine, 1_001 + GC_GRACE_SECS).entries_corrupt, 0);
    assert_eq!(stored_entries(&engine), 0);
}

#[test]
#[should_panic(expected = "zombie")]
fn injected_early_purge_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::PurgeEarly));
    tombstone_is_kept_until_gc_grace_ends();
}

/// **E6**.
#[test]
fn purge_policy_cannot_shorten_gc_grace() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    apply(&engine, delete_row(b"k", 1, 20, 1_000));
    let early = PurgePolicy {
        purge_before_secs: u32::MAX,
        ..PurgePolicy::after_gc_grace(NowInSeconds(1_050))
    };
    block_on(engine.sweep(table_id(1), TokenRange::FULL, early)).unwrap();
    assert_eq!(stored_entries(&engine), 1);
    let late = PurgePolicy {
        purge_before_secs: 1_000,
        ..PurgePolicy::after_gc_grace(NowInSeconds(9_000))
    };
    block_on(engine.sweep(table_id(1), TokenRange::FULL, late)).unwrap();
    assert_eq!(stored_entries(&engine), 1, "the caller may lengthen it");
    let taken_back = PurgePolicy {
        is_still_valid: Arc::new(|| false),
        ..PurgePolicy::after_gc_grace(NowInSeconds(9_000))
    };
    block_on(engine.sweep(table_id(1), TokenRange::FULL, taken_back)).unwrap();
    assert_eq!(stored_entries(&engine), 1, "and take it back");
    sweep_at(&engine, 9_000);
    assert_eq!(stored_entries(&engine), 0);
}

#[test]
fn sweeps_before_a_compaction_do_not_rewrite_a_shared_file() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    let state = &engine.inner.state;
    let files = || sweep::files::list(state, &state.table(table_id(1)).unwrap()).unwrap();
    for key in 0..4 {
        apply(&engine, delete_row(&[key], 1, 20, 1_000));
    }
    block_on(engine.compact(table_id(1))).unwrap();
    let original = files();
    for key in 0..4 {
        let precedes_compaction = key < 3;
        let policy = PurgePolicy {
            precedes_compaction,
            ..PurgePolicy::after_gc_grace(NowInSeconds(9_000))
        };
        let range = TokenRange::only(Token::of_key(&[key]));
        let report = block_on(engine.sweep(table_id(1), range, policy)).unwrap();
        assert_eq!(report.entries_purged(), 1);
        assert_eq!(
            original.iter().all(|file| files().contains(file)),
            precedes_compaction
        );
    }
    assert_eq!(stored_entries(&engine), 0);
}

#[test]
fn sweep_reclaims_disk_space() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    let mut noise = 12_345u64;
    let mut block = || {
        // Bytes that do not compress.
        let mut next = || {
            noise ^= noise << 13;
            noise ^= noise >> 7;
            noise ^= noise << 17;
            noise.to_be_bytes()
        };
        (0..125).flat_map(|_| next()).collect::<Vec<u8>>()
    };
    for key in 0u8..20 {
        let rows = (0..100)
            .map(|c| insert(1, &[key], c, &block(), 10))
            .collect();
        block_on(engine.apply_many(rows)).unwrap();
    }
    block_on(engine.flush(None)).unwrap();
    let full = engine.table_stats(table_id(1)).bytes_on_disk;
    assert!(full > 1_900_000, "{full}");
    for key in 0u8..18 {
        apply(&engine, delete_partition(&[key], 20, 1_000));
    }
    let policy = PurgePolicy::after_gc_grace(NowInSeconds(2_000));
    let report = block_on(engine.sweep(table_id(1), TokenRange::FULL, policy)).unwrap();
    assert_eq!(report.entries_dropped, 18 * 101);
    block_on(engine.compact(table_id(1))).unwrap();
    let stats = engine.table_stats(table_id(1));
    assert!(
        stats.bytes_on_disk < full / 5,
        "{} of {full}",
        stats.bytes_on_disk
    );
    assert_eq!((stats.sweeps, stats.swept_entries), (1, 18 * 101));
    assert_eq!(value(&engine, 1, &[17], 5), None);
    assert!(value(&engine, 1, &[18], 5).is_some());
    assert_eq!(stored_entries(&engine), 200);
}

#[test]
fn swept_data_does_not_reappear_after_a_crash() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let reopen = |engine: DiskEngine| {
        drop(engine);
        open(dir.path(), &[schema(1, 0)]).0
    };
    apply(&engine, insert(1, b"k", 1, b"v", 10));
    apply(&engine, insert(1, b"k", 2, b"v", 10));
    block_on(engine.flush(None)).unwrap();
    apply(&engine, delete_partition(b"k", 20, 1_000));
    // Swept with the row in a file and its deletion in the log only.
    let report = sweep_at(&engine, 5_000);
    assert_eq!(report.entries_dropped, 3);
    let engine = reopen(engine);
    assert_eq!(stored_entries(&engine), 0);
    apply(&engine, insert(1, b"k", 1, b"young", 30));
    let engine = reopen(engine);
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "young");
    assert_eq!(value(&engine, 1, b"k", 2), None);
}

#[test]
fn range_tombstone_is_purged_with_its_header_flag() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    apply(&engine, insert(1, b"k", 1, b"old", 10));
    apply(&engine, delete_everything(b"k", 20, 1_000));
    apply(&engine, insert(1, b"k", 2, b"young", 30));
    assert_eq!(stored_entries(&engine), 4);
    sweep_at(&engine, 1_050);
    assert_eq!(
        stored_entries(&engine),
        3,
        "only what is shadowed goes early"
    );
    sweep_at(&engine, 2_000);
    assert_eq!(stored_entries(&engine), 1);
    assert_eq!(value(&engine, 1, b"k", 2).unwrap(), "young");
}

#[test]
fn sweep_with_concurrent_writes_keeps_live_data() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let stop = Arc::new(AtomicBool::new(false));
    let (started, has_started) = mpsc::channel();
    let sweeper = {
        let (engine, stop) = (engine.clone(), Arc::clone(&stop));
        thread::spawn(move || {
            let mut sweeps = 0;
            while !stop.load(Relaxed) {
                started.send(()).unwrap();
                sweep_at(&engine, 5_000);
                sweeps += 1;
            }
            sweeps
        })
    };
    has_started.recv().unwrap();
    for round in 1..60i64 {
        // Deleted, and written again with a later timestamp, while sweeps run.
        let key = [u8::try_from(round % 5).unwrap()];
        let rows = (0..10).map(|c| insert(1, &key, c, &round.to_be_bytes(), round * 10));
        block_on(engine.apply_many(rows.collect())).unwrap();
        apply(&engine, delete_partition(&key, round * 10 + 5, 1_000));
        apply(
            &engine,
            insert(1, &key, 3, &round.to_be_bytes(), round * 10 + 6),
        );
        for c in 0..10 {
            let expected = (c == 3).then(|| Bytes::copy_from_slice(&round.to_be_bytes()));
            assert_eq!(value(&engine, 1, &key, c), expected, "round {round}");
        }
    }
    stop.store(true, Relaxed);
    assert!(sweeper.join().unwrap() > 0);
    sweep_at(&engine, 5_000);
    assert_eq!(stored_entries(&engine), 5);
}

/// **E5**.
#[test]
fn a_late_write_under_a_purgeable_deletion_keeps_the_deletion() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, delete_partition(b"k", 20, 1_000));
    let table = engine.inner.state.table(table_id(1)).unwrap();
    let (state, writer) = (&engine.inner.state, &engine.inner.writer);
    let watched = Arc::clone(&table);
    let generation = run_on_writer(state, writer, move |context| {
        Ok(context.watch_writes(&watched, TokenRange::FULL))
    })
    .unwrap();
    // After the sweep looked, before it purges.
    apply(&engine, insert(1, b"k", 1, b"zombie", 10));
    let mut key = quorate_data::key::partition_prefix(Token::of_key(b"k"), b"k");
    key.extend_from_slice(&header_suffix());
    let chunk = || sweep::SweepChunk::of_header(&table, generation, key.clone());
    let counts = run_on_writer(state, writer, {
        let chunk = chunk();
        move |context| chunk.run(context)
    });
    assert_eq!(counts.unwrap().postponed, 1);
    assert_eq!(value(&engine, 1, b"k", 1), None);
    truncate(&engine, 1);
    let counts = run_on_writer(state, writer, {
        let chunk = chunk();
        move |context| chunk.run(context)
    });
    assert!(counts.unwrap().is_cancelled);
}

/// **E4**.
#[test]
fn verdict_of_the_scan_applies_only_to_an_unchanged_row() {
    let after = |change: &dyn Fn(&DiskEngine)| {
        let dir = temp_dir();
        let (engine, _) = open(dir.path(), &[schema(1, 0)]);
        apply(&engine, insert(1, b"k", 1, b"scanned", 10));
        let (state, writer) = (&engine.inner.state, &engine.inner.writer);
        run_on_writer(state, writer, |context| {
            Ok(context.watch_writes(&*context.state.table(table_id(1))?, TokenRange::FULL))
        })
        .unwrap();
        change(&engine);
        let mut key = quorate_data::key::partition_prefix(Token::of_key(b"k"), b"k");
        key.extend_from_slice(&row_suffix(&clustering(1)));
        let chunk = sweep::SweepChunk::of_row(
            &state.table(table_id(1)).unwrap(),
            key,
            &live_row(b"swept", 10),
        );
        let counts = run_on_writer(state, writer, move |context| chunk.run(context)).unwrap();
        (counts.read_again, value(&engine, 1, b"k", 1))
    };
    assert_eq!(
        after(&|engine| apply(engine, insert(1, b"k", 2, b"other row", 20))),
        (0, Some(Bytes::from("swept")))
    );
    assert_eq!(
        after(&|engine| apply(engine, insert(1, b"k", 1, b"new", 20))),
        (1, Some(Bytes::from("new")))
    );
    assert_eq!(
        after(&|engine| apply(engine, delete_row(b"k", 1, 20, 1_000))),
        (1, None)
    );
    assert_eq!(
        after(&|engine| block_on(engine.clear(table_id(1), vec![TokenRange::FULL])).unwrap()),
        (1, None)
    );
}

#[test]
fn newer_writes_do_not_keep_a_deletion_from_being_purged() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, delete_partition(b"k", 20, 1_000));
    let (state, writer) = (&engine.inner.state, &engine.inner.writer);
    let generation = run_on_writer(state, writer, |context| {
        Ok(context.watch_writes(&*context.state.table(table_id(1))?, TokenRange::FULL))
    });
    apply(&engine, insert(1, b"k", 1, b"new", 21));
    let key = [
        &quorate_data::key::partition_prefix(Token::of_key(b"k"), b"k")[..],
        &header_suffix(),
    ]
    .concat();
    let chunk =
        sweep::SweepChunk::of_header(&state.table(table_id(1)).unwrap(), generation.unwrap(), key);
    assert_eq!(
        run_on_writer(state, writer, move |context| chunk.run(context))
            .unwrap()
            .dropped,
        1
    );
    assert_eq!(value(&engine, 1, b"k", 1).unwrap(), "new");
}

#[test]
fn decided_paxos_state_is_purged_after_gc_grace() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    let proposal = |key| Proposal {
        ballot: Ballot {
            micros: 1_000_000_000,
            ..Ballot::NONE
        },
        datacenter: None,
        evaluated: Vec::new(),
        reproposed: Vec::new(),
        transactions: None,
        rows: mutation(1, key),
    };
    let with_ttl = Proposal {
        rows: expired_row(b"a", 0),
        ..proposal(b"a")
    };
    apply(&engine, with_ttl.decided().into());
    apply(&engine, proposal(b"b").undecided().into());
    assert_eq!(stored_entries(&engine), 3);
    sweep_at(&engine, 1_000 + GC_GRACE_SECS);
    assert_eq!(stored_entries(&engine), 2);
    sweep_at(&engine, 1_001 + GC_GRACE_SECS);
    assert_eq!(stored_entries(&engine), 1);
}

#[test]
fn compaction_applies_new_compression_to_a_compacted_table() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    apply(&engine, insert(1, b"k", 0, &vec![0; 100_000], 1));
    let compacted_bytes = || {
        block_on(engine.compact(table_id(1))).unwrap();
        engine.table_stats(table_id(1)).bytes_on_disk
    };
    assert!(compacted_bytes() < 10_000);
    let mut altered = Arc::unwrap_or_clone(schema(1, 0));
    altered
        .options
        .compression
        .insert("enabled".into(), "false".into());
    block_on(engine.set_tables(vec![altered.into()])).unwrap();
    assert!(compacted_bytes() > 100_000);
}

#[test]
fn sweep_of_unflushed_rows_leaves_no_deletes_for_reads_to_step_over() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
    for c in 0..10 {
        apply(&engine, expired_row(b"k", c).into());
    }
    assert_eq!(sweep_at(&engine, 1_000 + GC_GRACE_SECS).entries_dropped, 10);
    let files = engine.inner.state.db.live_files().unwrap();
    assert_eq!(files.iter().map(|file| file.num_deletions).sum::<u64>(), 0);
}
