//! Tests snapshots, their import and bulk ingestion. Table 1 is live, and tables 2 and 3 are staging tables.

use super::*;
use crate::snapshot_catalog::file_names;
use crate::truncation_file::Truncation;
use quorate_data::PartitionData;
use quorate_data::read::RoundRead;

fn tables() -> Vec<Arc<TableSchema>> {
    vec![
        schema(1, 0),
        truncated(&schema(2, 0), 1),
        truncated(&schema(3, 0), 1),
    ]
}

fn with_row() -> (TempDir, DiskEngine) {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &tables());
    apply(&engine, insert(1, b"k", 1, b"saved", 10));
    (dir, engine)
}

fn reopen(
    engine: DiskEngine,
    tables: &[Arc<TableSchema>],
    requests: &[SnapshotRequest],
) -> DiskEngine {
    let config = config(&engine.inner.state.config.directory);
    drop(engine);
    let (engine, report) = DiskEngine::open_with_snapshots(config, tables, requests).unwrap();
    assert_eq!(report.lost_writes, None);
    engine
}

fn import(engine: &DiskEngine, target: u128) -> Result<bool, EngineError> {
    block_on(engine.import_snapshot(Epoch(5), table_id(1), (table_id(target), Epoch(1))))
}

fn ingest(engine: &DiskEngine, keys: &[[u8; 4]]) -> Result<(), EngineError> {
    let partitions = keys.iter().map(|key| PartitionData {
        key: Bytes::copy_from_slice(key),
        entries: insert(2, key, 1, b"saved", 10).entries.clone(),
    });
    ingest_pages(engine, (table_id(2), Epoch(1)), [partitions.collect()])
}

fn epochs(engine: &DiskEngine) -> Vec<u64> {
    engine
        .stored_snapshots()
        .iter()
        .map(|it| it.epoch.0)
        .collect()
}

/// Returns the bound that a probe of the row `c = 1` gets.
fn row_bound(engine: &DiskEngine, table: u128, key: &[u8]) -> i64 {
    let keys = RoundRead::probe(point(table, key, 1)).row_keys().unwrap();
    engine.row_timestamp_bound(table_id(table), &keys[0])
}

#[test]
fn timestamp_bound_of_a_row_covers_writes_restarts_compaction_and_import() {
    let (_dir, engine) = with_row();
    apply(&engine, insert(1, b"other", 1, b"v", 99));
    assert_eq!(row_bound(&engine, 1, b"k"), 10);
    // Repair delivers writes in any order.
    for timestamp in [30, 20] {
        apply(&engine, insert(1, b"k", 1, b"v", timestamp));
        assert_eq!(row_bound(&engine, 1, b"k"), 30);
    }
    let assert_covered = |engine: &DiskEngine, table: u128| {
        // A write to another row creates the bounds of single rows again.
        apply(engine, insert(table, b"third", 1, b"v", 1));
        let bound = row_bound(engine, table, b"k");
        assert!((30..=99).contains(&bound), "{bound}");
    };
    let engine = reopen(engine, &tables(), &[]);
    assert_covered(&engine, 1);
    block_on(engine.flush(None)).unwrap();
    block_on(engine.compact(table_id(1))).unwrap();
    let engine = reopen(engine, &tables(), &[]);
    assert_covered(&engine, 1);
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    assert_eq!(import(&engine, 3), Ok(true));
    assert_covered(&engine, 3);
    let engine = reopen(engine, &tables(), &[snapshot_request(5, 1, 0)]);
    assert_covered(&engine, 3);
}

#[test]
fn timestamp_bound_of_a_row_covers_ingestion() {
    let (_dir, engine) = with_row();
    apply(&engine, insert(2, &[1; 4], 1, b"older", 5));
    assert_eq!(row_bound(&engine, 2, &[1; 4]), 5);
    ingest(&engine, &[[1; 4]]).unwrap();
    assert_eq!(row_bound(&engine, 2, &[1; 4]), 10);
    let engine = reopen(engine, &tables(), &[]);
    assert_eq!(row_bound(&engine, 2, &[1; 4]), 10);
    assert_eq!(row_bound(&engine, 9, &[1; 4]), i64::MAX);
}

#[test]
fn export_is_imported_twice_beside_its_source() {
    let (_dir, engine) = with_row();
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    apply(&engine, insert(1, b"k", 1, b"later", 20));
    for target in [2, 2, 3] {
        assert_eq!(import(&engine, target), Ok(true));
    }
    apply(&engine, insert(2, b"k", 1, b"older", 5));
    assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "saved");
    block_on(engine.set_snapshots(Vec::new()));
    let engine = reopen(engine, &tables(), &[snapshot_request(5, 1, 0)]);
    assert_eq!(
        [1, 2, 3].map(|table| value(&engine, table, b"k", 1).unwrap()),
        ["later", "saved", "saved"]
    );
    assert_eq!(import(&engine, 2), Ok(false));
    let engine = reopen(engine, &tables(), &[]);
    assert_eq!(value(&engine, 2, b"k", 1), None);
}

#[test]
fn opening_exports_truncated_and_dropped_tables_with_legacy_records() {
    for live in [Some(truncated(&schema(1, 0), 5)), None] {
        let (dir, engine) = with_row();
        let legacy = Truncation {
            position: quorate_commitlog::LogPosition::START,
            epoch: Epoch(1_790_000_000_000),
        };
        engine
            .inner
            .state
            .truncations
            .record(table_id(1), legacy)
            .unwrap();
        let leftover = dir.path().join(format!("snapshots/5/{}", table_id(9).0));
        fs::create_dir_all(&leftover).unwrap();
        let tables: Vec<_> = tables().into_iter().skip(1).chain(live).collect();
        let engine = reopen(engine, &tables, &[snapshot_request(5, 1, 0)]);
        assert!(!leftover.exists());
        assert_eq!(import(&engine, 2), Ok(true));
        assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "saved");
    }
}

#[test]
fn absent_and_lagging_tables_are_empty_and_newer_ones_are_omitted() {
    let (_dir, engine) = with_row();
    let requests = [(5, 1, 3), (6, 9, 0), (7, 2, 0), (8, 2, 1)];
    block_on(
        engine.set_snapshots(
            requests
                .map(|(epoch, table, last)| snapshot_request(epoch, table, last))
                .into(),
        ),
    );
    assert_eq!(epochs(&engine), [5, 6, 8]);
    assert!(
        engine
            .stored_snapshots()
            .iter()
            .all(|it| it.tables.values().eq(&[0]))
    );
    assert_eq!(import(&engine, 2), Ok(true));
}

#[test]
fn snapshot_fails_permanently_after_lost_writes() {
    let (dir, engine) = with_row();
    drop(engine);
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    let requests = [snapshot_request(5, 1, 0)];
    let (engine, _) =
        DiskEngine::open_with_snapshots(config(dir.path()), &tables(), &requests).unwrap();
    block_on(engine.clear_lost_writes()).unwrap();
    assert!(epochs(&reopen(engine, &tables(), &requests)).is_empty());
}

#[test]
fn full_disk_evicts_only_automatic_snapshots_and_erase_removes_all() {
    let (dir, engine) = with_row();
    let manual = SnapshotRequest {
        is_automatic: false,
        ..snapshot_request(6, 1, 0)
    };
    let mut requests = vec![snapshot_request(5, 1, 0), manual];
    block_on(engine.set_snapshots(requests.clone()));
    assert_eq!(epochs(&engine), [5, 6]);
    drop(engine);
    let mut full = config(dir.path());
    full.disk_free_bytes_min = Some(u64::MAX);
    let (engine, _) = DiskEngine::open(full, &tables()).unwrap();
    requests.push(snapshot_request(7, 1, 0));
    block_on(engine.set_snapshots(requests.clone()));
    assert!(matches!(
        ingest(&engine, &[[1; 4]]),
        Err(EngineError::DiskFull(_))
    ));
    block_on(engine.set_tables(Vec::new())).unwrap();
    assert_eq!(epochs(&reopen(engine, &tables(), &requests)), [6]);
    crate::BlobStore::open(dir.path()).unwrap();
    config(dir.path()).erase().unwrap();
    assert_eq!(file_names(dir.path()).unwrap(), [""; 0]);
}

#[test]
fn import_names_a_corrupt_or_missing_file() {
    let (dir, engine) = with_row();
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    let export = engine
        .inner
        .state
        .snapshots
        .export_directory(Epoch(5), table_id(1));
    let names = file_names(&export).unwrap();
    let find = |part| export.join(names.iter().find(|name| name.contains(part)).unwrap());
    let fails = |engine: &DiskEngine, name: &str| {
        let error = import(engine, 2).unwrap_err().to_string();
        assert!(error.contains(name), "{error}");
    };
    let (sst, manifest) = (find(".sst"), find("MANIFEST"));
    let mut bytes = fs::read(&sst).unwrap();
    fs::remove_file(&sst).unwrap();
    fails(&engine, sst.to_str().unwrap());
    bytes[10] ^= 1;
    fs::write(&sst, bytes).unwrap();
    fails(&engine, sst.to_str().unwrap());
    let bytes = fs::read(&manifest).unwrap();
    fs::write(&manifest, &bytes[..bytes.len() - 60]).unwrap();
    fails(&engine, "MANIFEST");
    apply(&engine, insert(2, b"k", 1, b"writable", 1));
    assert_eq!(engine.corrupt_tables(), []);
    fs::write(dir.path().join("snapshots/5.manifest"), "corrupt").unwrap();
    fails(&reopen(engine, &tables(), &[]), "5.manifest");
}

#[test]
fn the_copy_for_a_backup_checks_only_the_blocks_that_are_read() {
    let number: u128 = (0xbac0_c0b1 << 96) | (5 << 32);
    let mut copy = (*truncated(&schema(2, 0), 5)).clone();
    copy.id = table_id(number);
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), Arc::new(copy)]);
    // These rows do not compress, so the middle of the file is one of their blocks.
    let mut random = quorate_random::Random::new(1);
    for row in 0..32 {
        let bytes: Vec<u8> = (0..1_024)
            .flat_map(|_| random.below(u64::MAX).to_be_bytes())
            .collect();
        apply(&engine, insert(1, b"k", row, &bytes, 10));
    }
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    let snapshots = &engine.inner.state.snapshots;
    let export = snapshots.export_directory(Epoch(5), table_id(1));
    let names = file_names(&export).unwrap();
    let sst = export.join(names.iter().find(|name| name.contains(".sst")).unwrap());
    let mut bytes = fs::read(&sst).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::remove_file(&sst).unwrap();
    fs::write(&sst, bytes).unwrap();
    let imported = engine.import_snapshot(Epoch(5), table_id(1), (table_id(number), Epoch(5)));
    assert_eq!(block_on(imported), Ok(true));
}

#[test]
fn ingested_rows_survive_crashes_and_older_writes_until_a_truncation() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &tables());
    ingest(&engine, &[[1; 4]]).unwrap();
    let engine = reopen(engine, &tables(), &[]);
    apply(&engine, insert(2, &[1; 4], 1, b"older", 5));
    assert_eq!(value(&engine, 2, &[1; 4], 1).unwrap(), "saved");
    ingest(&engine, &[[2; 4]]).unwrap();
    // Crash between recording a truncation and emptying the table.
    run_on_writer(&engine.inner.state, &engine.inner.writer, |context| {
        let truncation = Truncation {
            position: context.position,
            epoch: Epoch(2),
        };
        context.state.truncations.record(table_id(2), truncation)
    })
    .unwrap();
    let engine = reopen(engine, &[truncated(&schema(2, 0), 2)], &[]);
    assert_eq!(value(&engine, 2, &[2; 4], 1), None);
    assert_eq!(
        ingest(&engine, &[[1; 4]]),
        Err(EngineError::Stale(table_id(2)))
    );
    assert_eq!(import(&engine, 2), Err(EngineError::Stale(table_id(2))));
}

#[test]
#[should_panic(expected = "older")]
fn injected_omission_of_the_summary_is_caught() {
    ProtocolBug::inject(Some(ProtocolBug::SkipIngestionSummary));
    ingested_rows_survive_crashes_and_older_writes_until_a_truncation();
}

#[test]
fn ingested_files_go_to_the_bottom_level_without_sequence_numbers() {
    let (_dir, engine) = with_row();
    let mut keys: Vec<_> = (0..1_000).map(u32::to_be_bytes).collect();
    keys.sort_by_key(|key| Token::of_key(key));
    let db = &engine.inner.state.db;
    let _concurrent_read = db.snapshot();
    for call in keys.chunks(100) {
        ingest(&engine, call).unwrap();
    }
    let files = db.live_files().unwrap().into_iter();
    let rows = files.filter(|file| file.start_key.as_deref() != Some(&[0]));
    assert_eq!(
        rows.map(|file| (file.level, file.largest_seqno))
            .collect::<Vec<_>>(),
        [(6, 0); 10]
    );
}

#[test]
fn deleted_exports_are_not_taken_again() {
    let (dir, engine) = with_row();
    let requests = [snapshot_request(5, 1, 0)];
    block_on(engine.set_snapshots(requests.to_vec()));
    fs::remove_dir_all(dir.path().join("snapshots")).unwrap();
    assert!(epochs(&reopen(engine, &tables(), &requests)).is_empty());
}

#[test]
fn a_write_during_an_ingestion_is_not_overwritten() {
    let (_dir, engine) = with_row();
    let mut page = Some(vec![PartitionData {
        key: Bytes::from_static(&[1; 4]),
        entries: insert(2, &[1; 4], 1, b"saved", 10).entries.clone(),
    }]);
    let ingested = bulk::ingest(
        &engine.inner.state,
        &engine.inner.writer,
        (table_id(2), Epoch(1)),
        || {
            if page.is_none() {
                apply(&engine, insert(2, &[1; 4], 1, b"newer", 20));
            }
            Ok(page.take())
        },
    );
    assert!(matches!(ingested, Err(EngineError::Overloaded(_))));
    ingest(&engine, &[[1; 4]]).unwrap();
    assert_eq!(value(&engine, 2, &[1; 4], 1).unwrap(), "newer");
}

#[test]
fn the_pages_of_a_partition_with_range_tombstones_need_only_two_files() {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &tables());
    let pages = (0..20).map(|row| {
        let mut page = quorate_data::Mutation::clone(&insert(1, b"k", row, b"saved", 100));
        page.insert_range_tombstone(
            &quorate_data::Slice::everything(),
            Tombstone {
                deleted_at: row.into(),
                local_deletion_secs: 900,
            },
        );
        apply(&engine, page.clone().into());
        vec![PartitionData {
            key: page.key,
            entries: page.entries,
        }]
    });
    ingest_pages(&engine, (table_id(2), Epoch(1)), pages).unwrap();
    let [logged, ingested] = [1, 2].map(|table| {
        block_on(engine.read(whole_table(table)))
            .unwrap()
            .partitions
    });
    assert_eq!(logged, ingested);
    // Each file logs one write.
    assert_eq!(engine.table_stats(table_id(2)).writes, 2);
}

/// Drops table 1 and ten others, all with a row. The maintenance thread is stopped if `is_paused`.
fn with_deferred_export(is_paused: bool) -> (TempDir, DiskEngine, SnapshotRequest) {
    let (dir, engine) = with_row();
    let all = tables().into_iter().chain((10..20).map(|id| schema(id, 0)));
    block_on(engine.set_tables(all.collect())).unwrap();
    for id in 10..20 {
        apply(&engine, insert(id, b"k", 1, b"v", 1));
    }
    if is_paused {
        engine.inner.state.backlog.signal.stop();
    }
    let request = SnapshotRequest {
        are_tables_dropped: true,
        tables: (10..20)
            .chain([1])
            .map(|id| (table_id(id), Epoch(0)))
            .collect(),
        ..snapshot_request(5, 1, 0)
    };
    block_on(engine.set_snapshots(vec![request.clone()]));
    block_on(engine.set_tables(tables()[1..].to_vec())).unwrap();
    (dir, engine, request)
}

#[test]
fn dropping_many_tables_exports_none_before_it_returns_and_survives_a_crash() {
    let (dir, engine, request) = with_deferred_export(true);
    let requests = [request, snapshot_request(6, 3, 1)];
    block_on(engine.set_snapshots(requests.to_vec()));
    assert!(!dir.path().join("snapshots/5").exists());
    assert_eq!(epochs(&engine), [5, 6]);
    let late = block_on(engine.apply(insert(1, b"k", 1, b"late", 20)));
    assert_eq!(late, Err(EngineError::UnknownTable(table_id(1))));
    let engine = reopen(engine, &tables()[1..], &requests);
    block_on(engine.set_tables(tables()[1..].to_vec())).unwrap();
    let engine = reopen(engine, &tables()[1..], &requests);
    assert_eq!(import(&engine, 2), Ok(true));
    assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "saved");
}

#[test]
fn tables_of_a_deferred_export_are_dropped_after_its_import_or_deletion() {
    for is_deleted in [false, true] {
        let (dir, engine, _) = with_deferred_export(false);
        if is_deleted {
            block_on(engine.set_snapshots(Vec::new()));
        }
        assert_eq!(import(&engine, 2), Ok(!is_deleted));
        assert_eq!(value(&engine, 2, b"k", 1).is_none(), is_deleted);
        until("the tables are dropped", || {
            engine.inner.state.all_tables().len() == 2
        });
        assert_eq!(dir.path().join("snapshots/5").exists(), !is_deleted);
        assert!(!dir.path().join("snapshots/5.pending").exists());
    }
}

#[test]
fn new_table_with_the_id_of_a_kept_table_is_empty() {
    for crashes in [false, true] {
        let (_dir, mut engine, request) = with_deferred_export(true);
        let mut tables = tables();
        tables[0] = truncated(&tables[0], 6);
        if crashes {
            engine = reopen(engine, &tables, &[request]);
        }
        block_on(engine.set_tables(tables)).unwrap();
        assert_eq!(value(&engine, 1, b"k", 1), None);
        assert_eq!(import(&engine, 2), Ok(true));
        assert_eq!(value(&engine, 2, b"k", 1).unwrap(), "saved");
    }
}

#[test]
fn export_does_not_wait_for_a_compaction_backlog() {
    let (_dir, engine) = with_row();
    let state = &engine.inner.state;
    let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
    let trigger = [("level0_file_num_compaction_trigger", "100")];
    state.db.set_options_cf(&family, &trigger).unwrap();
    while engine.stats().level0_files_max < 22 {
        block_on(engine.flush(None)).unwrap();
        apply(&engine, insert(1, b"k", 2, b"flushed", 10));
    }
    // With an unflushed row, the export must add another file.
    apply(&engine, insert(1, b"k", 3, b"last", 10));
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    assert_eq!(import(&engine, 2), Ok(true));
    assert_eq!(
        [1, 3].map(|row| value(&engine, 2, b"k", row).unwrap()),
        ["saved", "last"]
    );
}

#[test]
fn tables_that_are_exported_together_keep_their_own_rows() {
    let numbers = 10..28;
    let mut all = tables();
    all.extend(numbers.clone().map(|number| schema(number, 0)));
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &all);
    let text = |number: u128| vec![b'x'; number as usize];
    for number in numbers.clone() {
        apply(&engine, insert(number, b"k", 1, &text(number), 10));
    }
    let mut request = snapshot_request(5, 1, 0);
    request.tables = numbers
        .clone()
        .map(|number| (table_id(number), Epoch::NONE))
        .collect();
    block_on(engine.set_snapshots(vec![request]));
    for number in numbers {
        let import = engine.import_snapshot(Epoch(5), table_id(number), (table_id(2), Epoch(1)));
        assert_eq!(block_on(import), Ok(true));
        assert_eq!(value(&engine, 2, b"k", 1).unwrap(), text(number));
    }
}

#[test]
fn encrypted_files_are_exported_imported_and_ingested() {
    encrypted(export_is_imported_twice_beside_its_source);
    encrypted(ingested_rows_survive_crashes_and_older_writes_until_a_truncation);
    encrypted(timestamp_bound_of_a_row_covers_writes_restarts_compaction_and_import);
}
