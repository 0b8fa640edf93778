//! A corrupt SST file affects only its table, which can be emptied without reading it.

use super::*;

const ROWS: i32 = 200;

/// Writes one SST file for table 1 and flips a bit at this fraction of its length.
fn write_corrupt_file(directory: &Path, fraction: f64) {
    let (engine, _) = open(directory, &[schema(1, 0)]);
    for c in 0..ROWS {
        let incompressible: Vec<u8> = (0..20).flat_map(|_| *Uuid::new_v4().as_bytes()).collect();
        apply(&engine, insert(1, b"k", c, &incompressible, 1));
    }
    block_on(engine.close()).unwrap();
    let name = engine.inner.state.db.live_files().unwrap().remove(0).name;
    drop(engine);
    let path = directory.join("rocksdb").join(name.trim_start_matches('/'));
    let mut bytes = fs::read(&path).unwrap();
    let offset = (bytes.len() as f64 * fraction) as usize;
    bytes[offset] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_corrupt_table_is_reported_and_can_be_discarded() {
    // The first block also holds the log position, which opening reads.
    for fraction in [0.01, 0.5] {
        let dir = temp_dir();
        write_corrupt_file(dir.path(), fraction);
        let tables = [schema(1, 0), schema(2, 0)];
        let (engine, _) = open(dir.path(), &tables);
        drop(block_on(engine.read(whole_table(1))));
        until("the table is reported", || {
            engine.corrupt_tables() == [table_id(1)]
        });
        assert!(
            value(&engine, 1, b"k", ROWS - 1).is_some(),
            "an intact block"
        );

        apply(&engine, insert(1, b"k", ROWS, b"before", 1));
        block_on(engine.discard(table_id(1))).unwrap();
        apply(&engine, insert(1, b"k", 0, b"after", 1));
        assert_eq!(engine.corrupt_tables(), []);
        assert_eq!(
            fs::read_dir(dir.path().join("quarantine")).unwrap().count(),
            1
        );
        drop(engine);

        let (engine, _) = open(dir.path(), &tables);
        assert_eq!(value(&engine, 1, b"k", ROWS), None);
        assert_eq!(value(&engine, 1, b"k", 0).as_deref(), Some(&b"after"[..]));
    }
}

#[test]
fn a_compaction_that_finds_corruption_does_not_stop_writes() {
    let dir = temp_dir();
    write_corrupt_file(dir.path(), 0.5);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let write_file = |number| {
        apply(&engine, insert(1, b"k", 0, b"v", number));
        block_on(engine.flush(None)).unwrap();
    };
    (2..8).for_each(write_file);
    until("the table is reported", || {
        engine.corrupt_tables() == [table_id(1)]
    });
    // RocksDB would stop writes at 36 files in level 0 if it still waited for compactions.
    (8..50).for_each(write_file);
}

#[test]
fn a_manual_compaction_reports_its_failure() {
    let dir = temp_dir();
    write_corrupt_file(dir.path(), 0.5);
    let (engine, _) = open(dir.path(), &[schema(1, 0), schema(2, 0)]);
    apply(&engine, insert(1, b"k", 0, b"v", 2));
    let error = block_on(engine.compact(table_id(1)))
        .unwrap_err()
        .to_string();
    assert!(error.contains("failed to compact: Corruption"), "{error}");
    block_on(engine.compact(table_id(2))).unwrap();
}

#[test]
fn corrupt_encrypted_table_is_reported_and_can_be_discarded() {
    encrypted(a_corrupt_table_is_reported_and_can_be_discarded);
}
