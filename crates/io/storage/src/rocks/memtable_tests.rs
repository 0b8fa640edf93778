//! Compares the token memtable with RocksDB's skip list. Two column families receive the same writes.

use super::{live_options, write_options};
use quorate_random::{Random, fibonacci_hash};
use rocksdb::{BoundColumnFamily, DB, MergeOperands, Options, Snapshot, WriteBatch};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use tempfile::TempDir;

const FAMILIES: [&str; 2] = ["skip_list", "tokens"];

struct Pair {
    db: DB,
    _directory: TempDir,
}

impl Pair {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_allow_concurrent_memtable_write(false);
        options.set_avoid_flush_during_shutdown(true);
        let db = DB::open(&options, directory.path()).unwrap();
        for (name, mut options) in FAMILIES.into_iter().zip([options, live_options()]) {
            options.set_arena_block_size(14 << 10);
            options.set_merge_operator_associative("append", append);
            db.create_cf(name, &options).unwrap();
        }
        Self {
            db,
            _directory: directory,
        }
    }

    fn families(&self) -> [Arc<BoundColumnFamily<'_>>; 2] {
        FAMILIES.map(|name| self.db.cf_handle(name).unwrap())
    }

    /// Puts, merges or deletes each key, in one batch.
    fn write(&self, keys: impl IntoIterator<Item = Vec<u8>>, random: &mut Random) {
        let families = self.families();
        let mut batch = WriteBatch::default();
        for key in keys {
            let choice = random.below(256) as u8;
            for family in &families {
                match choice % 8 {
                    0 => batch.delete_cf(family, &key),
                    1 | 2 => batch.merge_cf(family, &key, [choice]),
                    _ => batch.put_cf(family, &key, [choice]),
                }
            }
        }
        self.db.write_opt(&batch, &write_options()).unwrap();
    }

    /// Compares lookups, seeks and steps in both directions around random keys.
    fn compare_samples(&self, snapshot: &Snapshot<'_>, random: &mut Random) {
        let families = self.families();
        let [mut expected, mut actual] = families
            .each_ref()
            .map(|family| snapshot.raw_iterator_cf(family));
        for _ in 0..10 {
            let key = random_key(random);
            let values = families
                .each_ref()
                .map(|family| snapshot.get_cf(family, &key).unwrap());
            assert_eq!(values[0], values[1], "{key:02x?}");
            if random.one_in(2) {
                expected.seek(&key);
                actual.seek(&key);
            } else {
                expected.seek_for_prev(&key);
                actual.seek_for_prev(&key);
            }
            for _ in 0..5 {
                assert_eq!(actual.item(), expected.item(), "near {key:02x?}");
                if !expected.valid() {
                    break;
                } else if random.one_in(2) {
                    expected.next();
                    actual.next();
                } else {
                    expected.prev();
                    actual.prev();
                }
            }
        }
    }

    /// Compares scans in both directions, and looks up each key.
    fn compare_all(&self, snapshot: &Snapshot<'_>) {
        let families = self.families();
        let [mut expected, mut actual] = families
            .each_ref()
            .map(|family| snapshot.raw_iterator_cf(family));
        expected.seek_to_first();
        actual.seek_to_first();
        while let Some((key, value)) = expected.item() {
            assert_eq!(actual.item(), Some((key, value)));
            let stored = snapshot.get_cf(&families[1], key).unwrap();
            assert_eq!(stored.as_deref(), Some(value), "{key:02x?}");
            expected.next();
            actual.next();
        }
        assert!(!actual.valid());
        expected.seek_to_last();
        actual.seek_to_last();
        while expected.valid() {
            assert_eq!(actual.item(), expected.item());
            expected.prev();
            actual.prev();
        }
        assert!(!actual.valid());
    }

    /// Returns the memory of the skip list and of the token memtable.
    fn memory(&self) -> [u64; 2] {
        self.families().map(|family| {
            let name = "rocksdb.cur-size-active-mem-table";
            self.db
                .property_int_value_cf(&family, name)
                .unwrap()
                .unwrap()
        })
    }
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "the signature of a merge operator"
)]
fn append(_key: &[u8], existing: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    let mut merged = existing.unwrap_or_default().to_vec();
    merged.extend(operands.iter().flatten());
    Some(merged)
}

fn token(number: u64) -> Vec<u8> {
    fibonacci_hash(number).to_be_bytes().to_vec()
}

/// Returns the key of a narrow or a wide partition, of an index entry, or one that is shorter than a token. The short
/// ones include the first possible keys of buckets.
fn random_key(random: &mut Random) -> Vec<u8> {
    let mut key = match random.below(10) {
        0 => Vec::new(),
        1 => vec![random.below(256) as u8],
        2 => vec![0; 8],
        3 => token(random.below(4)),
        _ => token(random.below(1 << 18)),
    };
    // The length of a long key takes two bytes.
    let length = if random.one_in(50) {
        130
    } else {
        random.below(12)
    };
    let bytes = [0, 0, 1, 4, 8, 0x7f, 0x80, 0xff];
    key.extend((0..length).map(|_| bytes[random.below(8) as usize]));
    key
}

#[test]
fn token_memtable_reads_like_the_skip_list_while_it_grows() {
    /// Stops the readers, also if the writer panics.
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }

    let pair = Pair::new();
    let is_done = AtomicBool::new(false);
    let mut random = Random::new(Random::seed());
    thread::scope(|scope| {
        let _stop = Stop(&is_done);
        for _ in 0..2 {
            let mut random = Random::new(random.number());
            let (pair, is_done) = (&pair, &is_done);
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    pair.compare_samples(&pair.db.snapshot(), &mut random);
                    thread::yield_now();
                }
            });
        }
        pair.compare_all(&pair.db.snapshot());
        // The last directory is built at 32,768 tokens.
        for count in [1, 10, 50, 200, 1_500, 10_000, 55_000] {
            let before = pair.db.snapshot();
            let keys: Vec<_> = (0..count).map(|_| random_key(&mut random)).collect();
            for batch in keys.chunks(50) {
                pair.write(batch.to_vec(), &mut random);
                // Neighboring rows, in either order, continue from the previous insertion.
                let mask = [0, 0xff][random.below(2) as usize];
                let rows = (0..5_u8).map(|row| [batch[0].as_slice(), &[row ^ mask]].concat());
                pair.write(rows, &mut random);
            }
            pair.compare_all(&before);
        }
    });
    pair.compare_all(&pair.db.snapshot());
    pair.db.flush_cf(&pair.families()[1]).unwrap();
    pair.compare_all(&pair.db.snapshot());
}

#[test]
fn token_memtable_is_counted_and_small_in_small_tables() {
    let pair = Pair::new();
    let mut random = Random::new(Random::seed());
    let [skip_list, tokens] = pair.memory();
    assert!(tokens <= skip_list, "{tokens} {skip_list}");
    // Thousands of such tables must each fit into one block of the arena.
    pair.write((0..200).map(token), &mut random);
    assert!(pair.memory()[1] < 17 << 10, "{:?}", pair.memory());
    // Index entries share a prefix, so they get no larger directory. Only their backward links take more memory,
    // and the arena's alignment to 16 bytes leaves room for four in five of those.
    let entries = (0..10_000).map(|number| [vec![0; 8], token(number)].concat());
    pair.write(entries, &mut random);
    let [skip_list, tokens] = pair.memory();
    let overhead = tokens - skip_list;
    assert!((25_000..60_000).contains(&overhead), "{overhead}");
    // The token that completes the count adds the last directory, of 512 KiB.
    pair.write((200..32_767).map(token), &mut random);
    let before = pair.memory()[1];
    pair.write([token(32_767)], &mut random);
    let directory = pair.memory()[1] - before;
    assert!((512 << 10..640 << 10).contains(&directory), "{directory}");
}

#[test]
fn partitions_that_get_rows_in_turn_read_like_the_skip_list() {
    let pair = Pair::new();
    let mut random = Random::new(Random::seed());
    for row in 0..600_u32 {
        let keys = (0..100).map(|partition| {
            let clustering = match partition % 5 {
                0 => row,
                1 => u32::MAX - row,
                2 => 0,
                3 => row ^ 3,
                _ => random.below(1_000) as u32,
            };
            [token(partition), clustering.to_be_bytes().to_vec()].concat()
        });
        let keys: Vec<_> = keys.collect();
        pair.write(keys, &mut random);
    }
    pair.compare_all(&pair.db.snapshot());
}
