//! A corrupt file costs only its unreadable spans, and its removal uncovers no older row.

use super::indexes::{find, indexed, until_built};
use super::sweeps::{delete_everything, delete_partition, delete_row, sweep_at};
use super::*;
use crate::corruption::{confine, excision, isolate};
use crate::index::ROWS_START;
use quorate_random::Random;
use rocksdb::{Direction, IteratorMode, LiveFile, ReadOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt;

/// Three blocks of rows from [`fill`].
const BLOCK_ROWS_MAX: usize = 100;

type Pairs = BTreeMap<Box<[u8]>, Box<[u8]>>;

/// Opens table 1 with small files and without automatic compactions.
fn start(dir: &TempDir, table: Arc<TableSchema>) -> DiskEngine {
    let (engine, _) = open(dir.path(), &[table]);
    let options = [
        ("target_file_size_base", "150000"),
        ("disable_auto_compactions", "true"),
    ];
    let db = &engine.inner.state.db;
    db.set_options_cf(&table_of(&engine).handle(db).unwrap(), &options)
        .unwrap();
    engine
}

fn table_of(engine: &DiskEngine) -> Arc<Table> {
    engine.inner.state.table(table_id(1)).unwrap()
}

fn fill(engine: &DiskEngine, keys: impl Iterator<Item = u32>, timestamp: i64) {
    let mut random = Random::new(timestamp.cast_unsigned());
    let rows: Vec<_> = keys
        .map(|key| insert(1, &key.to_be_bytes(), 0, &random.bytes(200), timestamp))
        .collect();
    for chunk in rows.chunks(1_000) {
        block_on(engine.apply_many(chunk.to_vec())).unwrap();
    }
}

fn compacted(dir: &TempDir, rows: u32) -> DiskEngine {
    let engine = start(dir, schema(1, 0));
    fill(&engine, 0..rows, 1);
    block_on(engine.compact(table_id(1))).unwrap();
    engine
}

/// Returns the stored entries, including tombstones.
fn pairs(engine: &DiskEngine) -> Pairs {
    let db = &engine.inner.state.db;
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    let from = IteratorMode::From(&ROWS_START, Direction::Forward);
    let family = table_of(engine).handle(db).unwrap();
    db.iterator_cf_opt(&family, options, from)
        .map(Result::unwrap)
        .collect()
}

/// Closes an engine, and returns its entries and its files from the newest level.
fn stop(engine: DiskEngine) -> (Pairs, Vec<LiveFile>) {
    block_on(engine.close()).unwrap();
    let contents = (pairs(&engine), engine.inner.state.db.live_files().unwrap());
    drop(engine);
    contents
}

fn flip(file: &LiveFile, offset: usize) {
    let path = format!("{}{}", file.directory, file.name);
    let bytes = fs::read(&path).unwrap();
    // RocksDB does not count the header of an encrypted file.
    let offset = offset + bytes.len() - file.size;
    let byte = bytes[offset] ^ 0x10;
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[byte], offset as u64).unwrap();
}

/// Reports a file as a read or a compaction would, and returns the ranges that are lost.
fn locate(engine: &DiskEngine, file: &LiveFile) -> Vec<TokenRange> {
    let (state, message) = (&engine.inner.state, format!("Corruption in {}", file.name));
    assert!(state.health.corrupt_files.report(&message));
    until("the file is known", || {
        isolate(state);
        table_of(engine)
            .damage
            .files()
            .contains_key(&file.name[1..])
    });
    confine(state, &engine.inner.writer, &table_of(engine)).unwrap()
}

/// Discards the damage, checks that only whole partitions within the ranges are gone and that nothing else has changed,
/// and returns the number of lost entries.
fn discard(engine: &DiskEngine, lost: &[TokenRange], before: &Pairs) -> usize {
    block_on(engine.discard_damage(table_id(1), lost.to_vec())).unwrap();
    engine.inner.state.db.verify_checksum().unwrap();
    let found = pairs(engine);
    let kept: BTreeSet<&[u8]> = found.keys().map(|key| &key[..8]).collect();
    let mut expected = before.clone();
    expected.retain(|key, _| {
        let token = Token::from_sorted_bytes(*key.first_chunk().unwrap());
        kept.contains(&key[..8]) || !lost.iter().any(|range| range.contains(token))
    });
    assert!(
        found == expected,
        "{} entries instead of {}",
        found.len(),
        expected.len()
    );
    before.len() - found.len()
}

#[test]
fn a_bad_block_costs_the_same_in_a_table_ten_times_as_large() {
    for rows in [2_000, 20_000] {
        let dir = temp_dir();
        let (before, files) = stop(compacted(&dir, rows));
        let file = &files[1];
        flip(file, file.size / 2);
        let engine = start(&dir, schema(1, 0));
        let db = &engine.inner.state.db;
        let (read, written) = (work::bytes_read(), db.latest_sequence_number());
        let lost = locate(&engine, file);
        let (read, written) = (
            work::bytes_read() - read,
            db.latest_sequence_number() - written,
        );
        assert!(
            read < 500_000 && written < 1_000,
            "read {read} bytes and wrote {written} of {rows} rows"
        );
        let lost = discard(&engine, &lost, &before);
        assert!((1..BLOCK_ROWS_MAX).contains(&lost), "lost {lost} of {rows}");
        assert_eq!(engine.corrupt_tables(), []);
    }
}

#[test]
fn several_blocks_in_several_levels_are_confined() {
    let dir = temp_dir();
    let engine = compacted(&dir, 2_000);
    fill(&engine, 0..2_000, 2);
    let (before, files) = stop(engine);
    for file in &files[..3] {
        flip(file, 100);
        flip(file, file.size * 2 / 3);
    }
    let engine = start(&dir, schema(1, 0));
    let mut lost = Vec::new();
    for file in &files[..3] {
        lost = locate(&engine, file);
    }
    let lost = discard(&engine, &lost, &before);
    assert!((100..6 * BLOCK_ROWS_MAX).contains(&lost), "lost {lost}");
}

/// Writes a level 0 file that hides older rows in every way.
fn hide_rows(engine: &DiskEngine, with_range_deletion: bool) {
    fill(engine, 0..600, 2);
    let deletions = (600..900_u32).map(|key| match (key % 3, key.to_be_bytes()) {
        (0, key) => delete_row(&key, 0, 2, 2),
        (1, key) => delete_partition(&key, 2, 2),
        (_, key) => delete_everything(&key, 2, 2),
    });
    block_on(engine.apply_many(deletions.collect())).unwrap();
    let db = &engine.inner.state.db;
    let family = table_of(engine).handle(db).unwrap();
    // A sweep leaves such deletions.
    for key in pairs(engine).keys().step_by(7) {
        db.delete_cf_opt(&family, key, &crate::rocks::write_options())
            .unwrap();
    }
    if with_range_deletion {
        let range = TokenRange::new(1 << 62, Token::new(5 << 60)).unwrap();
        block_on(engine.clear(table_id(1), vec![range])).unwrap();
    }
}

/// **DM1**.
#[test]
fn no_hidden_row_reappears_after_a_crash_at_any_step() {
    for (steps, with_range_deletion) in (0..3).flat_map(|steps| [(steps, false), (steps, true)]) {
        let dir = temp_dir();
        let engine = compacted(&dir, 1_200);
        hide_rows(&engine, with_range_deletion);
        let (before, files) = stop(engine);
        let file = &files[0];
        assert_eq!(file.level, 0);
        flip(file, file.size / 3);
        let engine = start(&dir, schema(1, 0));
        let lost = locate(&engine, file);
        if steps == 1 {
            let inner = &engine.inner;
            excision::cover(
                &inner.state,
                &inner.writer,
                &table_of(&engine),
                lost.clone(),
            )
            .unwrap();
        } else if steps == 2 {
            discard(&engine, &lost, &before);
        }
        drop(engine);

        let engine = start(&dir, schema(1, 0));
        if steps < 2 {
            assert_eq!(locate(&engine, file), lost, "after {steps} steps");
        } else {
            assert!(
                pairs(&engine)
                    .iter()
                    .all(|(key, value)| before[key] == *value)
            );
        }
        let lost = discard(&engine, &lost, &before);
        assert!((1..3 * BLOCK_ROWS_MAX).contains(&lost), "lost {lost}");
    }
}

#[test]
fn a_bad_filter_index_or_footer_costs_at_most_the_span_of_its_file() {
    // These blocks take up the last 3 KB of the file.
    for from_end in (1..3_500).step_by(290) {
        let dir = temp_dir();
        let (before, files) = stop(compacted(&dir, 1_500));
        let file = &files[1];
        flip(file, file.size - from_end);
        let engine = start(&dir, schema(1, 0));
        let lost = discard(&engine, &locate(&engine, file), &before) as u64;
        let least = if from_end == 1 { file.num_entries } else { 0 };
        assert!(
            (least..=file.num_entries).contains(&lost),
            "lost {lost} at {from_end}"
        );
    }
}

#[test]
fn a_file_stays_until_all_its_lost_ranges_are_discarded() {
    let dir = temp_dir();
    let (before, files) = stop(compacted(&dir, 500));
    flip(&files[0], files[0].size / 4);
    flip(&files[0], files[0].size * 3 / 4);
    let engine = start(&dir, schema(1, 0));
    let lost = locate(&engine, &files[0]);
    block_on(engine.discard_damage(table_id(1), lost[..1].to_vec())).unwrap();
    assert_eq!(engine.corrupt_tables(), [table_id(1)]);
    discard(&engine, &lost, &before);
}

#[test]
fn a_passing_shortage_of_space_does_not_cost_the_table() {
    let dir = temp_dir();
    let (before, files) = stop(compacted(&dir, 500));
    flip(&files[0], files[0].size / 2);
    let engine = start(&dir, schema(1, 0));
    // The next check of the disk ends each shortage.
    let state = &engine.inner.state;
    state.health.set_admission(DiskAdmission::Deletions);
    let lost = locate(&engine, &files[0]);
    state.shared.allow_compactions(0);
    assert!(discard(&engine, &lost, &before) < BLOCK_ROWS_MAX);
}

#[test]
fn an_index_is_built_again_only_if_its_entries_are_lost() {
    for (percent, is_in_index) in [(1, true), (20, true), (75, false)] {
        let dir = temp_dir();
        let engine = start(&dir, indexed());
        until_built(&engine);
        indexes::write(&engine, 0..2_000, |key| (key % 2) as u8, 1);
        let (before, files) = stop(engine);
        flip(&files[0], files[0].size * percent / 100);
        let engine = start(&dir, indexed());
        let generation = table_of(&engine).generation();
        let lost = discard(&engine, &locate(&engine, &files[0]), &before);
        let is_rebuilt = table_of(&engine).generation() != generation;
        assert_eq!(
            (lost == 0, is_rebuilt),
            (is_in_index, is_in_index),
            "at {percent}%"
        );
        until_built(&engine);
        assert_eq!(find(&engine, 0).0 + find(&engine, 1).0, 2_000 - lost);
    }
}

#[test]
fn compactions_resume_after_the_damage_that_one_of_them_found() {
    let dir = temp_dir();
    let (before, files) = stop(compacted(&dir, 500));
    flip(&files[0], files[0].size / 2);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let write_file = |_| {
        fill(&engine, 0..20, 1);
        block_on(engine.flush(None)).unwrap();
    };
    (0..5).for_each(write_file);
    until("the table is reported", || {
        !engine.corrupt_tables().is_empty()
    });
    (0..20).for_each(write_file);
    let lost = block_on(engine.confine_damage(table_id(1))).unwrap();
    assert!(discard(&engine, &lost, &before) < 3 * BLOCK_ROWS_MAX);
    fill(&engine, 0..500, 1);
    (0..5).for_each(write_file);
    until("level 0 is compacted", || {
        let files = engine.inner.state.db.live_files().unwrap();
        files.iter().filter(|file| file.level == 0).count() < 4
    });
    assert!(pairs(&engine) == before);
}

/// Writes a small level 0 file that overwrites, deletes, purges and adds rows.
fn small_file(engine: &DiskEngine, keys: u32) {
    fill(engine, (0..keys).chain(1_000_000..1_000_000 + keys), 2);
    let db = &engine.inner.state.db;
    for key in (100..100 + keys).map(u32::to_be_bytes) {
        apply(engine, delete_partition(&key, 2, 2));
    }
    for key in (200..200 + keys).map(u32::to_be_bytes) {
        let prefix = quorate_data::key::partition_prefix(Token::of_key(&key), &key);
        let row = [prefix.as_slice(), &row_suffix(&clustering(0))].concat();
        let family = table_of(engine).handle(db).unwrap();
        db.delete_cf_opt(&family, row, &crate::rocks::write_options())
            .unwrap();
    }
}

/// Flips a bit in a small level 0 file, at most in its last byte, and returns the number of entries that this costs.
fn cost_of_small_file(rows: u32, keys: u32, offset: usize, spoil_list: impl Fn(&Path)) -> usize {
    let dir = temp_dir();
    let engine = compacted(&dir, rows);
    small_file(&engine, keys);
    let (before, files) = stop(engine);
    let file = &files[0];
    assert_eq!(file.level, 0);
    flip(file, offset.min(file.size - 1));
    let list = Path::new(&file.directory)
        .join(&file.name[1..])
        .with_extension("tokens");
    spoil_list(&list);
    let engine = start(&dir, schema(1, 0));
    let lost = discard(&engine, &locate(&engine, file), &before);
    assert_eq!(engine.corrupt_tables(), []);
    until("the list is deleted", || {
        crate::token_list::prune(list.parent().unwrap(), None);
        !list.exists()
    });
    lost
}

#[test]
fn a_small_level0_file_costs_the_same_in_a_table_ten_times_as_large() {
    // The only block, the middle of the second, and the footer. The search for a block's end takes steps that depend on
    // the file's size, so the end of the third block is not always overshot by the same number of keys.
    for (keys, offset) in [(5, 500), (60, 12_000), (5, usize::MAX)] {
        let lost = [1_500, 15_000].map(|rows| cost_of_small_file(rows, keys, offset, |_| {}));
        println!("{keys} keys, at {offset}: lost {lost:?}");
        assert!(
            lost[0] == lost[1] && (1..=4 * keys as usize).contains(&lost[0]),
            "{lost:?}"
        );
    }
}

#[test]
fn many_lost_partitions_of_a_small_table_are_fetched_as_one_range_whose_other_rows_stay() {
    let dir = temp_dir();
    let engine = compacted(&dir, 3_000);
    small_file(&engine, 60);
    let (before, files) = stop(engine);
    let file = &files[0];
    flip(file, file.size - 1);
    let mut settings = config(dir.path());
    settings.damaged_range_cost_bytes = EngineConfig::new(dir.path()).damaged_range_cost_bytes;
    let (engine, _) = DiskEngine::open(settings, &[schema(1, 0)]).unwrap();
    let damaged = locate(&engine, file);
    assert_eq!(damaged, [TokenRange::FULL]);
    assert_eq!(discard(&engine, &damaged, &before), 4 * 60);
    assert_eq!(engine.corrupt_tables(), []);
}

#[test]
fn rows_between_thousands_of_lost_partitions_stay() {
    let dir = temp_dir();
    let engine = compacted(&dir, 2_000);
    fill(&engine, 10_000..13_000, 2);
    let (before, files) = stop(engine);
    let file = &files[0];
    flip(file, file.size - 1);
    let mut settings = config(dir.path());
    settings.damaged_range_cost_bytes = 0;
    let (engine, _) = DiskEngine::open(settings, &[schema(1, 0)]).unwrap();
    let damaged = locate(&engine, file);
    assert!((1_000..=2_048).contains(&damaged.len()));
    assert_eq!(discard(&engine, &damaged, &before), 3_000);
}

#[test]
fn a_token_list_that_is_cut_short_is_not_used() {
    let cut = |list: &Path| fs::write(list, &fs::read(list).unwrap()[..28]).unwrap();
    assert!(cost_of_small_file(1_500, 5, 500, cut) > 1_000);
}

/// Crashes an engine, and corrupts the block that holds the log position of table 1. Returns the entries and the file.
fn crash_and_lose_position(engine: DiskEngine) -> (Pairs, LiveFile) {
    let mut files = engine.inner.state.db.live_files().unwrap();
    let before = pairs(&engine);
    drop(engine);
    flip(&files[0], 20);
    (before, files.swap_remove(0))
}

/// **RF1**.
#[test]
fn an_unreadable_log_position_brings_back_no_removed_row_and_loses_no_write() {
    for removal in ["sweep", "background sweep", "clear"] {
        let dir = temp_dir();
        let engine = start(&dir, schema(1, 0));
        let keys = || (10_000..10_020_u32).map(u32::to_be_bytes);
        block_on(engine.apply_many(keys().map(|key| delete_row(&key, 0, 20, 2)).collect()))
            .unwrap();
        // The log keeps the late writes, but not the tombstones that hide them.
        fill(&engine, 0..5_000, 1);
        stop(engine);
        let engine = start(&dir, schema(1, 0));
        block_on(engine.apply_many(keys().map(|key| insert(1, &key, 0, b"late", 15)).collect()))
            .unwrap();
        match removal {
            "sweep" => drop(sweep_at(&engine, 1_000)),
            "clear" => {
                let tokens = keys().map(|key| TokenRange::only(Token::of_key(&key)));
                block_on(engine.clear(table_id(1), tokens.collect())).unwrap();
            }
            _ => {
                let policy = PurgePolicy {
                    is_background: true,
                    ..PurgePolicy::after_gc_grace(NowInSeconds(1_000))
                };
                block_on(engine.sweep(table_id(1), TokenRange::FULL, policy)).unwrap();
            }
        }
        block_on(engine.compact(table_id(1))).unwrap();
        fill(&engine, 6_000..6_050, 1);
        let (before, file) = crash_and_lose_position(engine);
        assert_eq!(before.len(), 5_050);

        let engine = start(&dir, schema(1, 0));
        assert!(
            engine
                .inner
                .state
                .has_unreadable_position(&table_of(&engine))
        );
        assert_eq!(engine.lost_writes(), None);
        let lost = discard(&engine, &locate(&engine, &file), &before);
        assert!(lost < BLOCK_ROWS_MAX, "lost {lost} after a {removal}");
    }
}

#[test]
fn an_unreadable_log_position_empties_a_table_only_if_its_truncation_was_interrupted() {
    for is_interrupted in [true, false] {
        let dir = temp_dir();
        let engine = compacted(&dir, 300);
        let (state, writer) = (&engine.inner.state, &engine.inner.writer);
        if is_interrupted {
            let truncation = crate::truncation_file::Truncation {
                position: run_on_writer(state, writer, |context| Ok(context.position)).unwrap(),
                epoch: Epoch(1),
            };
            state.truncations.record(table_id(1), truncation).unwrap();
        } else {
            truncate(&engine, 1);
            fill(&engine, 0..300, 2);
            block_on(engine.flush(None)).unwrap();
        }
        let (before, file) = crash_and_lose_position(engine);
        let engine = start(&dir, truncated(&schema(1, 0), 1));
        if is_interrupted {
            assert!(pairs(&engine).is_empty());
        } else {
            assert!(discard(&engine, &locate(&engine, &file), &before) < BLOCK_ROWS_MAX);
        }
    }
}

#[test]
fn a_file_with_unsorted_properties_is_found_although_the_error_does_not_name_it() {
    // The first file holds the log position.
    for number in [0, 1] {
        let dir = temp_dir();
        let (before, files) = stop(compacted(&dir, 1_500));
        let file = &files[number];
        let bytes = fs::read(format!("{}{}", file.directory, file.name)).unwrap();
        // Names omit the prefix that they share with the previous one, and versions of RocksDB have different names.
        let name = bytes.windows(5).rposition(|text| text == b"data.");
        flip(file, name.unwrap());
        let engine = start(&dir, schema(1, 0));
        until("the table is reported", || {
            !engine.corrupt_tables().is_empty()
        });
        let damaged = block_on(engine.confine_damage(table_id(1))).unwrap();
        assert!((1..=file.num_entries).contains(&(discard(&engine, &damaged, &before) as u64)));
        assert_eq!(engine.corrupt_tables(), []);
    }
}

#[test]
fn damage_in_encrypted_files_is_confined() {
    encrypted(several_blocks_in_several_levels_are_confined);
    encrypted(a_bad_filter_index_or_footer_costs_at_most_the_span_of_its_file);
}

#[test]
fn sealed_token_list_confines_the_damage_of_a_small_file() {
    let lost = encrypted(|| cost_of_small_file(1_500, 5, 500, |_| {}));
    assert!((1..=20).contains(&lost), "{lost}");
}
