//! The change journal lists exactly the later writes, or rejects the cursor (**CJ1**).

use super::*;
use quorate_data::{PartitionData, Slice};
use std::collections::BTreeSet;

fn reopen(directory: &Path) -> DiskEngine {
    open(directory, &[schema(1, 0)]).0
}

fn visit(engine: &DiskEngine) -> Visit {
    let (_, cursor) = block_on(engine.journal_cursors(vec![table_id(1)])).unwrap()[0];
    Visit::uninterrupted(cursor, cursor).unwrap()
}

/// Returns the keys of the changed partitions, even if a scan would be cheaper.
fn changed(engine: &DiskEngine, since: Visit) -> Option<BTreeSet<Bytes>> {
    let state = &engine.inner.state;
    let table = state.table(table_id(1)).unwrap();
    let (mut keys, mut left) = (BTreeSet::new(), Some(TokenRange::FULL));
    while let Some(range) = left {
        let page = crate::journal::changes(&state.journals, &table, range, since)?;
        left = TokenRange::new(page.range.end().value(), range.end());
        keys.extend(page.partitions.into_keys().map(|(_, key)| key));
    }
    Some(keys)
}

/// Writes partitions with long keys, and fills a log segment.
fn write(engine: &DiskEngine, numbers: std::ops::Range<u32>) -> BTreeSet<Bytes> {
    let value = vec![7; (1 << 20) / numbers.len()];
    let keys: BTreeSet<Bytes> = numbers
        .map(|number| format!("{number:300}").into())
        .collect();
    block_on(
        engine.apply_many(
            keys.iter()
                .map(|key| insert(1, key, 1, &value, 1))
                .collect(),
        ),
    )
    .unwrap();
    keys
}

fn flush_and_trim(engine: &DiskEngine) {
    block_on(engine.flush(None)).unwrap();
    trim(&engine.inner.state, &engine.inner.writer).unwrap();
}

fn files(directory: &Path) -> impl Iterator<Item = std::path::PathBuf> {
    let entries = fs::read_dir(directory.join("journal")).unwrap();
    entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|it| it == "keys"))
}

/// **CJ2**.
#[test]
fn cursors_survive_crashes_log_trimming_and_merges() {
    let dir = temp_dir();
    let mut engine = reopen(dir.path());
    let mut expected = Vec::new();
    for round in 0..10 {
        expected.push((visit(&engine), BTreeSet::new()));
        let keys = write(
            &engine,
            round * 20..round * 20 + if round == 9 { 1_500 } else { 30 },
        );
        match round % 5 {
            0 => {}
            1 => block_on(engine.flush(None)).unwrap(),
            2 => block_on(engine.close()).unwrap(),
            _ => flush_and_trim(&engine),
        }
        drop(engine);
        engine = reopen(dir.path());
        for (since, all) in &mut expected {
            all.extend(keys.iter().cloned());
            let found = changed(&engine, *since);
            assert!(
                found.as_ref() == Some(all),
                "round {round}: {:?} of {}",
                found.map(|keys| keys.len()),
                all.len()
            );
        }
    }
    assert!(engine.inner.state.log.oldest_segment.load(Relaxed) > 8);
}

#[test]
fn a_full_journal_rejects_only_the_oldest_cursors() {
    let dir = temp_dir();
    let engine = reopen(dir.path());
    let first = visit(&engine);
    for round in 0..6 {
        let since = visit(&engine);
        let keys = write(&engine, round * 1_500..(round + 1) * 1_500);
        flush_and_trim(&engine);
        assert!(changed(&engine, since) == Some(keys));
    }
    assert_eq!(changed(&engine, first), None);
    block_on(engine.close()).unwrap();
    let bytes: u64 = files(dir.path())
        .map(|path| path.metadata().unwrap().len())
        .sum();
    assert!(bytes < 3 << 19, "{bytes}");
}

#[test]
fn changes_outside_the_commit_log_invalidate_cursors() {
    let changes: [fn(&DiskEngine); 5] = [
        |engine| block_on(engine.end_journals()).unwrap(),
        |engine| block_on(engine.discard(table_id(1))).unwrap(),
        |engine| {
            block_on(engine.clear(table_id(1), vec![TokenRange::only(Token::new(1))])).unwrap();
        },
        |engine| {
            let entries = insert(1, b"k", 1, &vec![7; 2 << 20], 1).entries.clone();
            ingest_pages(
                engine,
                (table_id(1), Epoch(1)),
                [vec![PartitionData {
                    key: "k".into(),
                    entries,
                }]],
            )
            .unwrap();
        },
        |engine| truncate(engine, 5),
    ];
    let dir = temp_dir();
    let mut engine = reopen(dir.path());
    for (index, change) in changes.into_iter().enumerate() {
        let since = visit(&engine);
        assert_eq!(changed(&engine, since), Some(BTreeSet::new()));
        change(&engine);
        assert_eq!(changed(&engine, since), None, "{index}");
        drop(engine);
        engine = reopen(dir.path());
        visit(&engine);
        assert_eq!(changed(&engine, since), None, "{index}");
    }
}

#[test]
fn an_old_copy_of_any_part_of_the_directory_invalidates_cursors() {
    let (old, new) = (temp_dir(), temp_dir());
    let engine = reopen(new.path());
    let first = visit(&engine);
    drop(engine);
    copy_tree(new.path(), old.path());
    let engine = reopen(new.path());
    write(&engine, 0..30);
    write(&engine, 30..60);
    let last = visit(&engine);
    block_on(engine.close()).unwrap();
    drop(engine);
    for (part, since) in [
        ("", last),
        ("journal", first),
        ("commitlog", first),
        ("rocksdb", first),
    ] {
        let dir = temp_dir();
        copy_tree(new.path(), dir.path());
        fs::remove_dir_all(dir.path().join(part)).unwrap();
        copy_tree(&old.path().join(part), &dir.path().join(part));
        let engine = reopen(dir.path());
        for _ in 0..3 {
            write(&engine, 60..90);
        }
        assert!(changed(&engine, since).is_none(), "{part}");
    }
    for path in files(new.path()) {
        let mut bytes = fs::read(&path).unwrap();
        bytes[30] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    assert!(
        changed(&reopen(new.path()), first).is_none(),
        "a corrupt file"
    );
}

#[test]
fn many_appends_join_into_few_slices_that_omit_the_old_rows() {
    let dir = temp_dir();
    let engine = reopen(dir.path());
    let since = visit(&engine);
    let rows: Vec<i32> = [5].into_iter().chain(1_000_000..1_020_000).collect();
    for group in rows.chunks(1_000) {
        let mut batch = mutation(1, b"k");
        for row in group {
            batch.insert(row_suffix(&clustering(*row)), &live_row(b"", 1));
        }
        apply(&engine, batch.into());
    }
    let page = block_on(engine.changes(table_id(1), TokenRange::FULL, since))
        .unwrap()
        .unwrap();
    let slices: &[Slice] = &page.partitions.values().next().unwrap().slices;
    let is_listed = |row: &i32| {
        let row = clustering(*row);
        slices[slices.partition_point(|slice| slice.end.0 < row)].contains(&row)
    };
    assert!(slices.len() < 16_000 && rows.iter().all(is_listed) && !is_listed(&500_000));
}

#[test]
fn hot_rows_and_the_cleanup_of_other_ranges_keep_a_cursor_valid() {
    let dir = temp_dir();
    let engine = reopen(dir.path());
    let (since, key) = (visit(&engine), vec![7; 4_000]);
    block_on(engine.apply_many((0..600).map(|time| insert(1, &key, 1, b"", time)).collect()))
        .unwrap();
    flush_and_trim(&engine);
    block_on(engine.clear(table_id(1), vec![TokenRange::only(Token::new(1))])).unwrap();
    let later = visit(&engine);
    drop(engine);
    let engine = reopen(dir.path());
    let page = block_on(engine.changes(table_id(1), TokenRange::only(Token::of_key(&key)), since));
    assert_eq!(page.unwrap().unwrap().partitions.len(), 1);
    assert!(changed(&engine, since).is_none());
    assert_eq!(changed(&engine, later), Some(BTreeSet::new()));
}

#[test]
fn a_scan_replaces_the_changes_only_if_they_touch_most_blocks() {
    const ROWS: u32 = 20_000;
    let dir = temp_dir();
    let engine = reopen(dir.path());
    let is_listed = |rows: std::ops::Range<u32>, step: usize, compacts: bool| {
        let since = visit(&engine);
        let rows = rows.step_by(step);
        let writes = rows.map(|row| insert(1, &row.to_be_bytes(), 1, &[7; 20], 1));
        // All rows at once would overflow the commit log's queue.
        for group in writes.collect::<Vec<_>>().chunks(1_000) {
            block_on(engine.apply_many(group.to_vec())).unwrap();
        }
        block_on(engine.flush(None)).unwrap();
        if compacts {
            block_on(engine.compact(table_id(1))).unwrap();
        }
        let page = block_on(engine.changes(table_id(1), TokenRange::FULL, since));
        assert!(changed(&engine, since).is_some());
        page.unwrap().is_some()
    };
    is_listed(0..ROWS, 1, true);
    assert!(is_listed(0..ROWS, 250, true));
    assert!(is_listed(ROWS..ROWS + 800, 1, false));
    assert!(!is_listed(0..ROWS, 25, true));
}

#[test]
fn encrypted_engine_measures_the_cost_of_changes_with_its_cipher() {
    encrypted(a_scan_replaces_the_changes_only_if_they_touch_most_blocks);
}

#[test]
fn changed_rows_need_no_header_lookup_in_a_table_of_only_rows() {
    let dir = temp_dir();
    let engine = reopen(dir.path());
    let (state, since) = (&engine.inner.state, visit(&engine));
    let table = state.table(table_id(1)).unwrap();
    let lookups = std::rc::Rc::new(Cell::new(0));
    let counter = lookups.clone();
    crate::pairs::BEFORE_LOOKUP.set(Some(Box::new(move |_, has_snapshot| {
        assert!(has_snapshot);
        counter.set(counter.get() + 1);
    })));
    let read_changes = || {
        let page = crate::journal::changes(&state.journals, &table, TokenRange::FULL, since);
        let command = command(1, page.unwrap().target(), Vec::new());
        let tier = crate::pairs::Tier::Disk { fill_cache: true };
        let reply = crate::read::execute(state, &table, &command, tier).unwrap();
        (reply.partitions[0].entries.len(), lookups.take())
    };
    apply(&engine, insert(1, b"k", 1, b"v", 1));
    assert_eq!(read_changes(), (1, 1));
    let mut with_static = mutation(1, b"k");
    with_static.insert(static_suffix(), &live_row(b"s", 1));
    apply(&engine, with_static.into());
    assert_eq!(read_changes(), (2, 3));
    crate::pairs::BEFORE_LOOKUP.set(None);
}

#[test]
fn a_new_wide_partition_is_no_reason_for_a_scan() {
    let dir = temp_dir();
    let engine = reopen(dir.path());
    let since = visit(&engine);
    let writes = (0..2_000).map(|row| insert(1, b"k", row, Uuid::new_v4().as_bytes(), 1));
    block_on(engine.apply_many(writes.collect())).unwrap();
    block_on(engine.flush(None)).unwrap();
    let page = block_on(engine.changes(table_id(1), TokenRange::FULL, since));
    assert!(page.unwrap().is_some());
}

#[test]
fn encrypted_journal_keeps_its_cursors_and_hides_its_keys() {
    encrypted(cursors_survive_crashes_log_trimming_and_merges);

    let reveals_keys = || {
        let dir = temp_dir();
        let engine = reopen(dir.path());
        visit(&engine);
        for round in 0..3 {
            write(&engine, round * 30..round * 30 + 30);
            flush_and_trim(&engine);
        }
        block_on(engine.close()).unwrap();
        // The keys are padded with spaces.
        files(dir.path()).any(|path| {
            fs::read(path)
                .unwrap()
                .windows(16)
                .any(|run| run == [b' '; 16])
        })
    };
    assert!(reveals_keys());
    assert!(!encrypted(reveals_keys));
}
