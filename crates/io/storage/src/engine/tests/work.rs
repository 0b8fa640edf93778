//! Counts the work of reads and writes, which must not grow with the history of a row or partition.

use super::*;
use crate::merge_watch::LAST_OPERANDS;
use crate::pairs::{STEPS, Tier};
use quorate_data::read::{ReadOutput, ReplicaFilter, live_rows};
use quorate_data::{Bound, Mutation, PartitionData, ReadPurpose, Slice};

const KEY: &[u8] = b"k";

fn start() -> (DiskEngine, TempDir) {
    let dir = temp_dir();
    (open(dir.path(), &[schema(1, 100)]).0, dir)
}

/// Returns the bytes that this thread has read from files.
pub(super) fn bytes_read() -> u64 {
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
    let line = counters
        .lines()
        .find_map(|line| line.strip_prefix("rchar: "));
    line.unwrap().parse().unwrap()
}

/// Runs a read on this thread. Returns the numbers of live rows and of cursor moves.
fn measure(engine: &DiskEngine, command: &ReadCommand) -> (usize, u64) {
    let state = &engine.inner.state;
    STEPS.set(0);
    let reply = crate::read::execute(
        state,
        &state.table(command.table).unwrap(),
        command,
        Tier::Disk { fill_cache: true },
    )
    .unwrap();
    let rows = reply
        .partitions
        .iter()
        .map(|partition| live_rows(partition, command.now).unwrap().rows.len());
    (rows.sum(), STEPS.get())
}

#[track_caller]
fn expect_rows(engine: &DiskEngine, command: &ReadCommand, rows: usize, steps_max: u64) {
    let (found, steps) = measure(engine, command);
    assert!(
        found == rows && steps <= steps_max,
        "{found} rows in {steps} steps"
    );
}

fn partition(reversed: bool) -> ReadCommand {
    let mut command = command(
        1,
        ReadTarget::Partition(KEY.into()),
        vec![Slice::everything()],
    );
    command.reversed = reversed;
    command.for_client(1_000)
}

fn apply_all(engine: &DiskEngine, writes: impl Iterator<Item = EncodedMutation>) {
    for some in writes.collect::<Vec<_>>().chunks(5_000) {
        block_on(engine.apply_many(some.to_vec())).unwrap();
    }
}

fn tombstone(at: i32) -> Tombstone {
    Tombstone {
        deleted_at: at.into(),
        local_deletion_secs: 1_000,
    }
}

fn delete(key: &[u8], suffix: Bytes, at: i32) -> EncodedMutation {
    let mut write = mutation(1, key);
    write.insert(
        suffix,
        &Row {
            deletion: Some(tombstone(at)),
            ..Row::default()
        },
    );
    write.into()
}

/// Deletes an inclusive range of rows.
fn delete_range(from: i32, to: i32, at: i32) -> EncodedMutation {
    let (mut write, prefix) = (mutation(1, KEY), |c| {
        clustering(c).split_last().unwrap().1.to_vec()
    });
    write.insert_range_tombstone(
        &Slice {
            start: Bound::starting(&prefix(from), true),
            end: Bound::ending(&prefix(to), true),
        },
        tombstone(at),
    );
    write.into()
}

#[test]
fn reading_a_queue_does_not_revisit_earlier_trims() {
    // With a clock rate of zero, all trims have the same timestamp.
    for (direction, clock_rate) in [(1, 1), (-1, 1), (1, 0), (-1, 0)] {
        let (engine, _dir) = start();
        for round in 0..300 {
            apply_all(
                &engine,
                (round * 10..round * 10 + 10).flat_map(|n| {
                    let (c, at) = (n * direction, n * clock_rate);
                    [
                        insert(1, KEY, c + direction, b"v", at.into()),
                        delete_range(c.min(0), c.max(0), at),
                    ]
                }),
            );
            expect_rows(&engine, &partition(round % 2 == 0), 1, 80);
            expect_rows(
                &engine,
                &point(1, KEY, (round * 10 + 10) * direction),
                1,
                40,
            );
        }
        apply(
            &engine,
            insert(1, KEY, 1_500 * direction, b"rewritten", 9_000),
        );
        expect_rows(&engine, &partition(false), 2, 80);
    }
}

/// Reads the first live row, and lets the reply omit the dead ones before it.
fn queue_head(reversed: bool) -> ReadCommand {
    let mut command = partition(reversed).for_client(u32::MAX);
    command.limits.rows = 1;
    command.omitted_rows_max = u32::MAX;
    command
}

#[test]
fn reading_a_queue_does_not_revisit_deleted_or_expired_rows() {
    for direction in [1, -1] {
        let (engine, _dir) = start();
        for round in 0..100 {
            let dead = (round * 10..round * 10 + 10).map(|n| match n % 2 {
                0 => delete(KEY, row_suffix(&clustering(n * direction)), 2),
                _ => expired_row(KEY, n * direction).into(),
            });
            let head = insert(1, KEY, (round * 10 + 10) * direction, b"v", 1);
            apply_all(&engine, dead.chain([head]));
            expect_rows(&engine, &queue_head(direction < 0), 1, 30);
        }
    }
}

#[test]
fn skip_indexes_of_all_tables_share_one_limit() {
    let dir = temp_dir();
    let mut config = config(dir.path());
    config.memory.write_buffer_bytes = 3 << 20;
    let schemas: Vec<_> = (1..=8).map(|number| schema(number, 100)).collect();
    let engine = DiskEngine::open(config, &schemas).unwrap().0;
    let state = &engine.inner.state;
    let (limit, mut largest) = (1 << 20, 0);
    for number in 1..=8 {
        let shadowed = (-100..0).chain(2_000..2_100);
        apply_all(&engine, shadowed.map(|c| insert(number, KEY, c, b"v", 0)));
        let mut deletion = mutation(number, KEY);
        let header = Row {
            deletion: Some(tombstone(1)),
            ..Row::default()
        };
        deletion.insert(header_suffix(), &header);
        apply(&engine, deletion.into());
        let mut read = partition(false);
        read.table = table_id(number);
        assert_eq!(measure(&engine, &read).0, 0);
        expect_rows(&engine, &read, 0, 10);
        // Each row splits the span of the deleted partition.
        apply_all(&engine, (0..2_000).map(|c| insert(number, KEY, c, b"v", 2)));
        let tables = state.all_tables();
        let total: usize = tables.iter().map(|table| table.skip_index().size()).sum();
        assert!(total <= limit + limit / 16, "{total} with {number} tables");
        largest = largest.max(total);
        assert_eq!(measure(&engine, &read).0, 2_000);
    }
    assert!(largest > limit / 2, "{largest}");
}

#[test]
fn changes_within_skipped_dead_rows_are_seen() {
    let (engine, _dir) = start();
    let row = |c| row_suffix(&clustering(c));
    let (mut command, plain) = (queue_head(false), partition(false).for_client(u32::MAX));
    command.limits.rows = u32::MAX;
    // Checks the next read and a repeated one. Returns the number of tombstones.
    let check = |live: usize, steps_max: u64| {
        expect_rows(&engine, &command, live, steps_max);
        expect_rows(&engine, &command, live, 80);
        let [reply, whole] =
            [&command, &plain].map(|one| block_on(engine.read(one.clone())).unwrap());
        assert_eq!(reply.scanned, whole.scanned);
        whole.scanned.tombstones
    };
    apply_all(&engine, (0..3_000).map(|c| delete(KEY, row(2 * c), 5)));
    assert_eq!(check(0, 3_020), 3_000);
    apply(&engine, insert(1, KEY, 1_000, b"older", 4));
    assert_eq!(check(0, 600), 3_000);
    apply(&engine, insert(1, KEY, 2_000, b"newer", 6));
    check(1, 600);
    apply(&engine, insert(1, KEY, 3_001, b"between", 1));
    check(2, 600);
    apply(&engine, delete_range(4_000, 4_198, 7));
    assert_eq!(check(2, 1_200), 2_901);

    let page = PartitionData {
        key: KEY.into(),
        entries: insert(1, KEY, 5_001, b"ingested", 1).entries.clone(),
    };
    ingest_pages(&engine, (table_id(1), Epoch(1)), [vec![page]]).unwrap();
    check(3, 3_100);
    let policy = PurgePolicy::after_gc_grace(NowInSeconds(5_000));
    block_on(engine.sweep(table_id(1), TokenRange::FULL, policy)).unwrap();
    assert_eq!(check(3, 20), 0);
}

#[test]
fn a_point_read_skips_the_range_tombstones_of_other_rows() {
    let (engine, _dir) = start();
    apply_all(&engine, (0..10_000).map(|c| insert(1, KEY, c, b"v", 1)));
    apply_all(&engine, (0..5_000).map(|n| delete_range(2 * n, 2 * n, 2)));
    assert!(measure(&engine, &point(1, KEY, 9_999)).1 >= 5_000);
    for c in (0..10_000).step_by(37) {
        expect_rows(&engine, &point(1, KEY, c), c as usize % 2, 80);
    }
}

const fn count_filter() -> ReplicaFilter {
    ReplicaFilter {
        tests: Vec::new(),
        indexed: 0,
        wanted: ReadOutput::Count,
        has_static_rows: true,
        is_compared: true,
        rows_read_max: u32::MAX,
    }
}

/// Reads all pages on this thread. Returns the numbers of live rows and of cursor moves.
fn measure_pages(engine: &DiskEngine, mut command: ReadCommand) -> (u64, u64) {
    let (state, mut rows) = (&engine.inner.state, 0);
    let table = state.table(command.table).unwrap();
    STEPS.set(0);
    loop {
        let reply =
            crate::read::execute(state, &table, &command, Tier::Disk { fill_cache: true }).unwrap();
        for partition in &reply.partitions {
            rows += live_rows(partition, command.now).unwrap().rows.len() as u64;
        }
        rows += reply.chosen.map_or(0, |chosen| chosen.count);
        command.after = reply.stopped_at;
        if command.after.is_none() {
            return (rows, STEPS.get());
        }
    }
}

#[test]
fn paging_through_disjoint_range_tombstones_takes_linear_work() {
    for (ranges, reversed) in [
        (3_000, false),
        (3_000, true),
        (30_000, false),
        (30_000, true),
    ] {
        let (engine, _dir) = start();
        // Every other row is deleted. The second half of the range tombstones has no rows at which a page could end.
        apply_all(&engine, (0..ranges).map(|c| insert(1, KEY, c, b"v", 1)));
        apply_all(&engine, (0..ranges).map(|n| delete_range(2 * n, 2 * n, 2)));
        let ranges = u64::try_from(ranges).unwrap();
        for (choice, rows) in [(Some(count_filter()), u32::MAX), (None, 100)] {
            let mut command = ReadCommand {
                choice,
                ..partition(reversed)
            };
            // The byte limit and the tombstone limit are both a hundredth of those of a SELECT.
            command.limits.rows = rows;
            command.limits.reply_bytes = quorate_data::ReadBudget::new(10 << 10);
            let (found, steps) = measure_pages(&engine, command);
            assert_eq!(found, ranges / 2);
            assert!(steps < 10 * ranges, "{steps} steps for {ranges} ranges");
        }
    }
}

#[test]
fn a_deleted_partition_is_scanned_at_most_once() {
    for has_newer_writes in [false, true] {
        let (engine, _dir) = start();
        apply_all(&engine, (0..5_000).map(|c| insert(1, KEY, c, b"v", 1)));
        apply(
            &engine,
            insert(1, b"other", 0, b"v", if has_newer_writes { 9 } else { 1 }),
        );
        // A deletion also covers rows with its own timestamp.
        apply(
            &engine,
            delete(KEY, header_suffix(), if has_newer_writes { 1 } else { 2 }),
        );
        expect_rows(
            &engine,
            &partition(false),
            0,
            if has_newer_writes { 5_010 } else { 10 },
        );
        expect_rows(&engine, &partition(true), 0, 10);

        apply(&engine, insert(1, KEY, 100, b"written", 3));
        expect_rows(&engine, &partition(false), 1, 20);
        let entries = insert(1, KEY, 200, b"ingested", 3).entries.clone();
        ingest_pages(
            &engine,
            (table_id(1), Epoch(1)),
            [vec![PartitionData {
                key: KEY.into(),
                entries,
            }]],
        )
        .unwrap();
        expect_rows(&engine, &partition(false), 2, 5_010);
    }
}

#[test]
fn a_partition_with_many_shadowed_entries_is_swept_early() {
    let (engine, _dir) = start();
    apply_all(
        &engine,
        (0..=100_000).map(|n| delete_range(0, n, n / 10 * 10)),
    );
    expect_rows(&engine, &partition(false), 0, 100_010);
    until("the partition is swept", || {
        engine.table_stats(table_id(1)).sweeps == 1
    });
    assert_eq!(engine.table_stats(table_id(1)).swept_entries, 100_000);
    apply(&engine, insert(1, KEY, 5, b"late", 5));
    expect_rows(&engine, &partition(false), 0, 10);
}

#[test]
fn a_count_ends_its_reply_before_the_tombstone_limit() {
    let (engine, _dir) = start();
    apply_all(
        &engine,
        (0..3_000).map(|c| delete(KEY, row_suffix(&clustering(c)), 1)),
    );
    apply_all(
        &engine,
        (0..3_000_i32).map(|key| delete(&key.to_be_bytes(), header_suffix(), 1)),
    );
    apply(&engine, insert(1, KEY, 5_000, b"v", 1));
    let (mut command, mut count) = (
        ReadCommand {
            choice: Some(count_filter()),
            target: ReadTarget::Range(TokenRange::FULL),
            ..partition(false)
        },
        0,
    );
    loop {
        let reply = block_on(engine.read(command.clone())).unwrap();
        (count, command.after) = (count + reply.chosen.unwrap().count, reply.stopped_at);
        if command.after.is_none() {
            break;
        }
    }
    // After a digest mismatch, the byte limit must end the reply.
    command.limits.reply_bytes = quorate_data::ReadBudget::new(32 << 10);
    command.remove_filter();
    assert!(block_on(engine.read(command)).unwrap().stopped_at.is_some());
    assert_eq!(count, 1);
}

/// Sets elements of a collection in row 0.
fn set_elements(elements: std::ops::Range<u32>, timestamp: i64) -> EncodedMutation {
    let cell = |element: u32| quorate_data::Cell {
        path: Some(element.to_be_bytes().to_vec().into()),
        ..live_row(b"v", timestamp).cells.remove(0)
    };
    let mut write: Mutation = mutation(1, KEY);
    write.insert(
        row_suffix(&clustering(0)),
        &Row {
            cells: elements.map(cell).collect(),
            ..Row::default()
        },
    );
    write.into()
}

/// Counts the merge operands of row 0 without having it collapsed.
fn operands(engine: &DiskEngine) -> usize {
    let state = &engine.inner.state;
    let key = [
        &quorate_data::key::partition_prefix(Token::of_key(KEY), KEY)[..],
        &row_suffix(&clustering(0)),
    ]
    .concat();
    let family = state.table(table_id(1)).unwrap().handle(&state.db).unwrap();
    LAST_OPERANDS.set(0);
    state.db.get_cf(&family, key).unwrap();
    LAST_OPERANDS.get()
}

#[test]
fn a_hot_row_is_collapsed_whether_or_not_it_is_read() {
    let (engine, dir) = start();
    apply(&engine, set_elements(0..2, 0));
    block_on(engine.flush(None)).unwrap();
    apply_all(&engine, (1..20).map(|at| set_elements(0..1, at)));
    assert_eq!(operands(&engine), 20);
    value(&engine, 1, KEY, 0);
    until("the row that was read is collapsed", || {
        operands(&engine) == 0
    });

    block_on(engine.flush(None)).unwrap();
    apply_all(&engine, (20..10_000).map(|at| set_elements(0..1, at)));
    until("the unread row is collapsed", || operands(&engine) < 2_000);
    let before = block_on(engine.read(point(1, KEY, 0)));
    drop(engine);
    assert_eq!(
        block_on(open(dir.path(), &[schema(1, 100)]).0.read(point(1, KEY, 0))),
        before
    );
}

#[test]
fn only_writes_at_the_token_of_a_deletion_or_an_element_are_merged() {
    let (mut engine, dir) = start();
    let row = || row_suffix(&clustering(0));
    apply(&engine, delete(b"deleted", row(), 1));
    // The value is large, because RocksDB can store such values in another way.
    let (mut write, mut element) = (mutation(1, b"element"), live_row(&vec![7; 100 << 10], 1));
    element.cells[0].column = quorate_data::ColumnId(9);
    element.cells[0].path = Some(Bytes::from_static(b"path"));
    write.insert(row(), &element);
    apply(&engine, write.into());
    let page = PartitionData {
        key: Bytes::from_static(b"ingested"),
        entries: delete(b"ingested", row(), 1).entries.clone(),
    };
    ingest_pages(&engine, (table_id(1), Epoch(1)), [vec![page]]).unwrap();
    for round in 1..5 {
        let stored = |key: &[u8]| {
            apply(&engine, insert(1, key, 0, b"v", 2 * round));
            let reply = block_on(engine.read(point(1, key, 0))).unwrap();
            Row::decode(&reply.partitions[0].entries[0].fragment).unwrap()
        };
        assert!(stored(b"deleted").deletion.is_some());
        assert!(stored(b"ingested").deletion.is_some());
        assert_eq!(stored(b"element").cells.len(), 2);
        apply(&engine, insert(1, KEY, 0, b"v", 2 * round + 1));
        assert_eq!(operands(&engine), 0, "round {round}");
        // The next round starts after a crash, with new files, or with compacted files.
        if round > 1 {
            block_on(engine.flush(None)).unwrap();
        }
        if round > 2 {
            block_on(engine.compact(table_id(1))).unwrap();
        }
        drop(engine);
        engine = open(dir.path(), &[schema(1, 100)]).0;
    }
}

#[test]
fn an_overwrite_keeps_a_collection_that_release_0_3_assigned() {
    let (engine, dir) = start();
    let (mut write, mut assigned) = (mutation(1, KEY), live_row(b"element", 2));
    let column = quorate_data::ColumnId(9);
    let deletion = Tombstone {
        deleted_at: 1,
        local_deletion_secs: u32::MAX - 1,
    };
    assigned.column_deletions.push((column, deletion));
    assigned.cells[0].column = column;
    assigned.cells[0].path = Some(Bytes::from_static(b"path"));
    write.insert(row_suffix(&clustering(0)), &assigned);
    apply(&engine, write.into());
    // That release set the highest bit instead of the column's. The next write stores the summary.
    let summary = ((1_u128 << 127) | 2).to_be_bytes();
    let table = engine.inner.state.table(table_id(1)).unwrap();
    table.versions().rows = quorate_data::reconcile::Versions::from_bytes(summary);
    drop(table);
    apply(&engine, insert(1, b"other", 0, b"v", 3));
    block_on(engine.flush(None)).unwrap();
    drop(engine);

    let engine = open(dir.path(), &[schema(1, 100)]).0;
    apply(&engine, insert(1, KEY, 0, b"v", 4));
    let reply = block_on(engine.read(point(1, KEY, 0))).unwrap();
    let stored = Row::decode(&reply.partitions[0].entries[0].fragment).unwrap();
    assert_eq!(stored.cells.len(), 2);
}

#[test]
fn a_few_large_operands_are_collapsed() {
    let (engine, _dir) = start();
    apply_all(&engine, (0..6).map(|at| set_elements(0..10_000, at)));
    value(&engine, 1, KEY, 0);
    until("the row is collapsed", || operands(&engine) == 0);
}

#[test]
fn updating_an_element_does_not_rewrite_its_collection() {
    let (engine, _dir) = start();
    apply(&engine, set_elements(0..50_000, 1));
    apply_all(
        &engine,
        (50_000..50_800).map(|element| set_elements(element..element + 1, 1)),
    );
    assert_eq!(operands(&engine), 801);
    let reply = block_on(engine.read(point(1, KEY, 0))).unwrap();
    assert!(reply.partitions[0].entries == set_elements(0..50_800, 1).entries);
}

#[test]
fn a_cache_miss_reads_only_a_part_of_a_filter() {
    let (engine, _dir) = start();
    apply_all(
        &engine,
        (0..60_000_u32).map(|key| insert(1, &key.to_be_bytes(), 0, b"v", 1)),
    );
    engine.set_memory_pressure(1, false);
    block_on(engine.compact(table_id(1))).unwrap();
    let before = bytes_read();
    for key in 0..100_u32 {
        expect_rows(&engine, &point(1, &key.to_be_bytes(), 0), 1, 0);
    }
    let bytes = (bytes_read() - before) / 100;
    assert!(
        (1 << 10..32 << 10).contains(&bytes),
        "{bytes} bytes per read"
    );
}

#[test]
fn repair_scans_for_paxos_state_only_if_the_table_has_some() {
    let (engine, _dir) = start();
    apply(&engine, insert(1, KEY, 0, b"v", 1));
    let command = command(1, ReadTarget::PaxosStates(TokenRange::FULL), Vec::new());
    expect_rows(&engine, &command, 0, 0);
    let mut promise = mutation(1, KEY);
    quorate_data::paxos_state::write_promise(
        &mut promise,
        None,
        Ballot {
            micros: 1,
            proposer: HostId(Uuid::max()),
        },
    );
    apply(&engine, promise.into());
    assert_eq!(block_on(engine.read(command)).unwrap().partitions.len(), 1);
}

#[test]
fn a_scan_fills_the_cache_only_while_it_has_room() {
    let (engine, dir) = start();
    // Rising timestamps avoid merge operands, whose rows the maintenance thread would read into the cache.
    apply_all(
        &engine,
        (0..2_000).map(|c| insert(1, KEY, c, &[7; 1_000], c.into())),
    );
    // After these writes, background threads measure the partition and read its log position, which uses the cache too.
    block_on(engine.close()).unwrap();
    drop(engine);
    let (engine, _) = open(dir.path(), &[schema(1, 0)]);
    let scan = |purpose| {
        let (mut command, before) = (partition(false), engine.cache_bytes());
        command.target = ReadTarget::Range(TokenRange::FULL);
        command.purpose = purpose;
        if purpose == ReadPurpose::Maintenance {
            command.limits.tombstones = u32::MAX;
        }
        block_on(engine.read(command)).unwrap();
        engine.cache_bytes().abs_diff(before)
    };
    assert_eq!(
        scan(ReadPurpose::Maintenance),
        0,
        "repair does not use the cache"
    );
    // RocksDB charges the cache for a scan's current block. That needs free space and a slot in the hash table.
    for c in 1_700..2_000 {
        assert!(value(&engine, 1, KEY, c).is_some());
    }
    scan(ReadPurpose::Maintenance);
    engine.set_memory_pressure(engine.cache_bytes() * 5 / 4, false);
    assert_eq!(scan(ReadPurpose::Client), 0);
    engine.set_memory_pressure(64 << 20, false);
    assert!(scan(ReadPurpose::Client) > 900_000);
}

#[test]
fn a_slice_of_a_table_with_only_rows_needs_one_seek() {
    let (engine, _dir) = start();
    apply_all(&engine, (0..10).map(|c| insert(1, KEY, c, b"v", 1)));
    let mut command = partition(false);
    command.slices[0].start = point(1, KEY, 7).slices[0].start.clone();
    expect_rows(&engine, &command, 3, 4);
    apply(&engine, delete(KEY, header_suffix(), 2));
    assert_eq!(measure(&engine, &command).0, 0);
}

#[test]
fn memtables_of_2500_lightly_written_tables_fit_into_a_small_node() {
    let (engine, _dir) = start();
    apply_all(&engine, (0..50).map(|c| insert(1, KEY, c, b"v", 1)));
    let bytes = engine.table_stats(table_id(1)).memtable_bytes;
    // RocksDB starts to flush at 7/8 of the 48 MiB that such a node has.
    assert!((1..42 << 20).contains(&(2_500 * bytes)), "{bytes} bytes");
}

#[test]
fn counting_visits_each_deleted_or_expired_row_once() {
    for rows in [3_000, 30_000] {
        let (engine, _dir) = start();
        let dead = (0..rows).map(|c| match c % 2 {
            0 => delete(KEY, row_suffix(&clustering(c)), 1),
            _ => expired_row(KEY, c).into(),
        });
        apply_all(&engine, dead.chain([insert(1, KEY, rows, b"v", 1)]));
        for wanted in [ReadOutput::Count, ReadOutput::Rows] {
            let choice = Some(ReplicaFilter {
                wanted,
                ..count_filter()
            });
            let (found, steps) = measure_pages(
                &engine,
                ReadCommand {
                    choice,
                    ..partition(false)
                },
            );
            assert_eq!(found, 1);
            assert!(
                steps < u64::try_from(rows * 11 / 10).unwrap(),
                "{steps} steps"
            );
        }
    }
}
