//! Tests of an encrypted engine. The modules on crashes, damage, snapshots, journals and hints repeat some of their
//! own tests with a key.

use super::*;
use quorate_data::PartitionData;
use quorate_engine::Hint;
use std::collections::BTreeSet;
use std::path::PathBuf;

const KEY: &[u8] = b"canary-in-a-key";
const VALUE: &[u8] = b"canary-in-a-value";

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

fn files_with_extension(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = files_below(directory);
    files.retain(|path| path.extension().is_some_and(|other| other == extension));
    files
}

/// Stores a row in every kind of file, and returns the subdirectories in which its key, value or token is readable.
fn subdirectories_that_reveal_a_row() -> BTreeSet<String> {
    let dir = temp_dir();
    let (engine, _) = open(dir.path(), &[schema(1, 0), truncated(&schema(2, 0), 1)]);
    block_on(engine.journal_cursors(vec![table_id(1)])).unwrap();
    apply(&engine, insert(1, KEY, 1, VALUE, 1));
    block_on(engine.set_snapshots(vec![snapshot_request(5, 1, 0)]));
    let partition = PartitionData {
        key: Bytes::from_static(KEY),
        entries: insert(2, KEY, 1, VALUE, 1).entries.clone(),
    };
    ingest_pages(&engine, (table_id(2), Epoch(1)), [vec![partition]]).unwrap();
    let hint = Hint {
        created_millis: 1_000,
        gc_grace_secs: 864_000,
        mutation: Bytes::from_static(VALUE),
    };
    block_on(engine.store_hint(HostId(Uuid::from_u128(1)), hint)).unwrap();
    block_on(engine.close()).unwrap();
    drop(engine);

    let prefix = quorate_data::key::partition_prefix(Token::of_key(KEY), KEY);
    let markers = [&b"canary"[..], &b"63616E617279"[..], &prefix[..8]];
    let mut subdirectories = BTreeSet::new();
    for path in files_below(dir.path()) {
        let bytes = fs::read(&path).unwrap();
        if markers
            .iter()
            .any(|marker| bytes.windows(marker.len()).any(|window| window == *marker))
        {
            let top = path
                .strip_prefix(dir.path())
                .unwrap()
                .iter()
                .next()
                .unwrap();
            subdirectories.insert(top.to_string_lossy().into_owned());
        }
    }
    subdirectories
}

#[test]
fn no_file_of_an_encrypted_engine_reveals_a_key_value_or_token() {
    let plain = subdirectories_that_reveal_a_row();
    for name in ["hints", "rocksdb", "snapshots"] {
        assert!(plain.contains(name), "the search misses {name}: {plain:?}");
    }
    assert_eq!(encrypted(subdirectories_that_reveal_a_row), BTreeSet::new());
}

fn write_one_file(directory: &Path) {
    let (engine, _) = open(directory, &[schema(1, 0)]);
    apply(&engine, insert(1, KEY, 1, VALUE, 1));
    block_on(engine.close()).unwrap();
}

#[test]
fn flipped_bit_in_an_encryption_header_is_a_corrupt_file() {
    encrypted(|| {
        // The salt and the check value.
        for offset in [0, 31] {
            let dir = temp_dir();
            write_one_file(dir.path());
            let path = files_with_extension(dir.path(), "sst").remove(0);
            let mut bytes = fs::read(&path).unwrap();
            bytes[offset] ^= 1;
            fs::write(path, bytes).unwrap();

            let (engine, _) = open(dir.path(), &[schema(1, 0)]);
            drop(block_on(engine.read(whole_table(1))));
            until("the table is reported", || {
                engine.corrupt_tables() == [table_id(1)]
            });
        }
    });
}

#[test]
fn unsynced_appends_that_a_power_cut_has_torn_do_not_prevent_a_start() {
    encrypted(|| {
        for length in [1, 31, 32, 40] {
            let dir = temp_dir();
            write_one_file(dir.path());
            let rocksdb = dir.path().join("rocksdb");
            // RocksDB's own log, and a table file that no manifest lists yet, end within or just after the header.
            for path in files_with_extension(&rocksdb, "log") {
                fs::write(path, vec![7; length]).unwrap();
            }
            fs::write(rocksdb.join("000900.sst"), vec![7; length]).unwrap();
            // The manifest has grown, but its new bytes were never written.
            for path in files_below(&rocksdb) {
                if crate::ownership::has_name(&path, &["MANIFEST-#"]) {
                    let file = fs::File::options().write(true).open(path).unwrap();
                    file.set_len(file.metadata().unwrap().len() + 100).unwrap();
                }
            }

            let (engine, report) = open(dir.path(), &[schema(1, 0)]);
            assert_eq!(report.lost_writes, None);
            assert_eq!(value(&engine, 1, KEY, 1).as_deref(), Some(VALUE));
        }
    });
}
