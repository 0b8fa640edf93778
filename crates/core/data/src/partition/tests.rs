//! Tests replica reads, including comparisons with a naive model.

use super::test_support::*;
use super::*;
use crate::fragment::samples::*;
use crate::key::{header_suffix, range_tombstone_suffix, row_suffix, static_suffix};
use crate::read::{
    Comparison, LivePartition, PredicateTarget, ReplicaFilter, Source, Test, live_rows,
};
use crate::text::Folding;
use crate::{CellState, ColumnId, Limits, Mutation, ReadBudget, Row, Slice};
use proptest::prelude::*;
use quorate_types::NowInSeconds;

/// A partition with these rows (clusterings of one byte), each with one column.
fn store_of(key: &'static [u8], rows: &[u8]) -> Store {
    let mut mutation = mutation(&Bytes::from_static(key));
    for row in rows {
        mutation.insert(
            row_suffix(&clustering(&[*row])),
            &insert(10, [live_cell(10)]),
        );
    }
    Store::of(&[mutation])
}

fn live_cell(timestamp: i64) -> crate::Cell {
    live(0, timestamp, b"v")
}

fn one(key: &'static [u8]) -> ReadCommand {
    ReadCommand {
        target: ReadTarget::Partition(Bytes::from_static(key)),
        ..everything()
    }
}

/// The clusterings of the live rows of a reply.
fn rows(reply: &DataReply, command: &ReadCommand) -> Vec<u8> {
    let live = live_part(reply, command);
    let rows = live.iter().flat_map(|partition| &partition.rows);
    rows.map(|(framed, _)| framed[1]).collect()
}

#[test]
fn point_read_at_its_row_limit_is_complete() {
    let store = store_of(b"a", &[1, 2, 3]);
    let command = ReadCommand {
        slices: vec![Slice::point(&clustering(&[2]))],
        limits: Limits {
            rows: 1,
            ..UNLIMITED
        },
        ..one(b"a")
    };
    let reply = store.read(&command);
    assert_eq!(rows(&reply, &command), [2]);
    assert_eq!(reply.stopped_at, None);
}

#[test]
fn a_large_static_row_fills_the_first_page_only() {
    let mut mutation = mutation(&Bytes::from_static(b"a"));
    mutation.insert(static_suffix(), &update([live(1, 10, &[7; 2_000])]));
    for row in 1..=4 {
        mutation.insert(
            row_suffix(&clustering(&[row])),
            &insert(10, [live_cell(10)]),
        );
    }
    let (store, mut command) = (Store::of(&[mutation]), one(b"a"));
    command.limits.reply_bytes = ReadBudget::new(1_000);
    command.after = store.read(&command).stopped_at;
    assert_eq!(rows(&store.read(&command), &command), [2, 3, 4]);
}

#[test]
fn long_partition_keys_count_against_the_byte_limit() {
    // A table without clustering columns is read by another loop.
    for suffix in [
        row_suffix(&clustering(&[1])),
        Bytes::from_static(&ONLY_ROW_SUFFIX),
    ] {
        let mut store = Store::of(&[]);
        for byte in 1..=50_u8 {
            let mut write = mutation(&Bytes::from(vec![byte; 1_000]));
            write.insert(suffix.clone(), &insert(10, [live_cell(10)]));
            store.apply(&write);
        }
        let mut command = everything();
        command.limits.reply_bytes = ReadBudget::new(5_000);
        let mut partitions = 0;
        loop {
            let reply = store.read(&command);
            assert!(reply.bytes() < 10_000, "{}", reply.bytes());
            partitions += reply.partitions.len();
            command.after = reply.stopped_at;
            if command.after.is_none() {
                break;
            }
        }
        assert_eq!(partitions, 50);
    }
}

#[test]
fn lookup_of_entries_stops_at_the_byte_limit() {
    let suffixes = [1, 2, 3].map(|row| row_suffix(&clustering(&[row])));
    let mut command = ReadCommand {
        target: ReadTarget::Entries(Bytes::from_static(b"a"), suffixes.to_vec()),
        ..everything()
    };
    command.limits.reply_bytes = ReadBudget::new(1);
    let reply = store_of(b"a", &[1, 2, 3]).read(&command);
    assert_eq!(reply.partitions[0].entries.len(), 1);
    assert_eq!(reply.stopped_at.unwrap().suffix, suffixes[0]);
}

#[test]
fn next_page_resumes_at_stop_position() {
    let store = store_of(b"a", &[1, 2, 3]);
    let mut command = one(b"a");
    command.limits.rows = 2;
    let reply = store.read(&command);
    assert_eq!(rows(&reply, &command), [1, 2]);
    let position = reply.stopped_at.unwrap();
    assert_eq!((&position.key[..], position.rows_seen), (&b"a"[..], 2));
    assert_eq!(position.suffix, row_suffix(&clustering(&[2])));
    let next = command.continued_after(position, 2);
    let reply = store.read(&next);
    assert_eq!(rows(&reply, &next), [3]);
    assert_eq!(reply.stopped_at, None);
}

#[test]
fn paging_resumes_after_a_deleted_row() {
    let mut store = store_of(b"a", &[1, 2, 3]);
    let mut command = one(b"a");
    command.reversed = true;
    command.limits.rows = 2;
    let position = store.read(&command).stopped_at.unwrap();
    let key = partition_prefix(position.token, b"a");
    store.put(
        [&key[..], &position.suffix].concat(),
        deleted(10, 1).encode().to_vec(),
    );
    let next = command.continued_after(position, 2);
    assert_eq!(rows(&store.read(&next), &next), [1]);
}

#[test]
fn per_partition_limit_includes_earlier_pages() {
    let store = store_of(b"a", &[1, 2, 3]);
    let mut command = one(b"a");
    command.limits.rows_per_partition = 2;
    let position = |rows_seen| Position {
        token: Token::of_key(b"a"),
        key: Bytes::from_static(b"a"),
        suffix: row_suffix(&clustering(&[1])),
        rows_seen,
    };
    for (rows_seen, expected) in [(0, &[2, 3][..]), (1, &[2]), (2, &[])] {
        let next = command.continued_after(position(rows_seen), 10);
        assert_eq!(rows(&store.read(&next), &next), expected);
    }
}

#[test]
fn reply_omits_empty_partitions_and_includes_row_tombstones() {
    let mut write = mutation(&Bytes::from_static(b"a"));
    write.insert(row_suffix(&clustering(&[1])), &deleted(10, 50));
    let store = Store::of(&[write]);
    assert_eq!(store.read(&one(b"b")), DataReply::default());
    let reply = store.read(&one(b"a"));
    assert_eq!(reply.partitions[0].entries.len(), 1);
    let purging = ReadCommand {
        purge_before_secs: 51,
        ..one(b"a")
    };
    assert_eq!(store.read(&purging), DataReply::default());
}

#[test]
fn reply_header_has_partition_tombstone_without_range_flag() {
    let mut write = mutation(&Bytes::from_static(b"a"));
    write.insert_range_tombstone(&Slice::everything(), tombstone(10, 50));
    write.insert(header_suffix(), &deleted(5, 40));
    let reply = Store::of(&[write]).read(&one(b"a"));
    let entries = &reply.partitions[0].entries;
    assert_eq!(entries[0].suffix, header_suffix());
    assert_eq!(entries[0].fragment, deleted(5, 40).encode());
    assert_eq!(
        entries[1].suffix,
        range_tombstone_suffix(&Slice::everything())
    );
    assert_eq!(entries.len(), 2);
}

#[test]
fn reply_includes_only_effective_range_tombstones() {
    let slice = |from: u8, to: u8| Slice {
        start: crate::Bound::starting(&framed(&[from]), true),
        end: crate::Bound::ending(&framed(&[to]), true),
    };
    let mut write = mutation(&Bytes::from_static(b"a"));
    write.insert_range_tombstone(&slice(1, 3), tombstone(10, 50));
    write.insert_range_tombstone(&slice(1, 2), tombstone(5, 60));
    write.insert_range_tombstone(&slice(2, 4), tombstone(9, 50));
    write.insert_range_tombstone(&slice(6, 7), tombstone(9, 50));
    let store = Store::of(&[write]);
    let returned = |slices: Vec<Slice>| {
        let reply = store.read(&ReadCommand {
            slices,
            ..one(b"a")
        });
        let partition = reply
            .partitions
            .first()
            .map(|partition| partition.entries.clone());
        let suffixes = partition
            .unwrap_or_default()
            .into_iter()
            .map(|entry| entry.suffix);
        suffixes.collect::<Vec<_>>()
    };
    let first = range_tombstone_suffix(&slice(1, 3));
    let second = range_tombstone_suffix(&slice(2, 4));
    assert_eq!(
        returned(vec![Slice::point(&clustering(&[2]))]),
        std::slice::from_ref(&first)
    );
    assert_eq!(returned(vec![slice(2, 4)]), [first, second.clone()]);
    assert_eq!(returned(vec![slice(4, 5)]), [second]);
    assert!(returned(vec![slice(5, 5)]).is_empty());
    assert!(returned(vec![]).is_empty());
}

#[test]
fn a_static_row_alone_counts_one_against_the_limit() {
    let write = |key: &'static [u8]| {
        let mut write = mutation(&Bytes::from_static(key));
        write.insert(static_suffix(), &update([live_cell(1)]));
        write
    };
    let store = Store::of(&[write(b"a"), write(b"b")]);
    let mut command = everything();
    command.limits.rows = 1;
    let reply = store.read(&command);
    assert_eq!(reply.partitions.len(), 1);
    let position = reply.stopped_at.unwrap();
    assert_eq!(position.suffix, Position::END);
    let reply = store.read(&command.continued_after(position, 10));
    assert_eq!(reply.partitions.len(), 1);
    assert_eq!(reply.stopped_at, None);
}

#[test]
fn static_row_does_not_count_after_rows_on_an_earlier_page() {
    let mut stores = [b"a", b"b"].map(|key| {
        let mut write = mutation(&Bytes::from_static(key));
        write.insert(static_suffix(), &update([live_cell(1)]));
        write.insert(row_suffix(&clustering(&[1])), &insert(10, []));
        write
    });
    stores.sort_by_key(Mutation::token);
    let last = stores[1].key.clone();
    let store = Store::of(&stores);
    let mut command = everything();
    command.limits.rows = 1;
    let first = store.read(&command).stopped_at.unwrap();
    let next = command.continued_after(first, 1);
    let reply = store.read(&next);
    assert_eq!(reply.partitions[1].key, last);
    assert_eq!(rows(&reply, &next), [1]);
}

#[test]
fn too_many_tombstones_are_refused() {
    let mut write = mutation(&Bytes::from_static(b"a"));
    for row in 1..4 {
        write.insert(row_suffix(&clustering(&[row])), &deleted(10, 50));
    }
    write.insert_range_tombstone(&Slice::everything(), tombstone(11, 50));
    write.insert(
        row_suffix(&clustering(&[4])),
        &insert(20, [dead(0, 20, 50)]),
    );
    let store = Store::of(&[write]);
    let refused = |tombstones: u32, purge_before_secs: u32| {
        let mut command = one(b"a");
        command.limits.tombstones = tombstones;
        command.purge_before_secs = purge_before_secs;
        read(&store, &command).err()
    };
    // The range tombstone covers the rows' own; one dead cell stands beside it.
    assert_eq!(refused(2, 0), None);
    assert_eq!(refused(0, 51), None);
    assert_eq!(
        refused(1, 0),
        Some(ReadError::TooManyTombstones {
            tombstones: 2,
            live_rows: 0,
            token: Token::of_key(b"a"),
            partition: Bytes::from_static(b"a"),
        })
    );
}

#[test]
fn range_tombstones_beyond_the_partition_limit_do_not_add_up() {
    let partition = |key: u8| {
        let mut write = mutation(&Bytes::from(vec![key]));
        for row in [1, 9] {
            write.insert(row_suffix(&clustering(&[row])), &insert(20, []));
        }
        for row in 2..9 {
            write.insert_range_tombstone(&Slice::point(&clustering(&[row])), tombstone(11, 50));
        }
        write
    };
    let store = Store::of(&(0..50).map(partition).collect::<Vec<_>>());
    for reversed in [false, true] {
        let mut command = everything();
        command.reversed = reversed;
        (command.limits.rows_per_partition, command.limits.tombstones) = (1, 10);
        assert_eq!(store.read(&command).partitions.len(), 50);
    }
}

#[test]
fn corrupt_entry_is_reported_with_its_key() {
    let mut store = store_of(b"a", &[1, 2]);
    let prefix = partition_prefix(Token::of_key(b"a"), b"a");
    let key = [&prefix[..], &row_suffix(&clustering(&[2]))].concat();
    store.put(key.clone(), vec![9, 9]);
    let scan = read(&store, &one(b"a"));
    let point = ReadCommand {
        slices: vec![Slice::point(&clustering(&[2]))],
        ..one(b"a")
    };
    for result in [scan, read(&store, &point)] {
        match result.unwrap_err() {
            ReadError::CorruptFragment { key: named, source } => {
                assert_eq!((&named[..], source.what), (&key[..], "version 1"));
            }
            other => panic!("{other}"),
        }
    }
    let mut store = store_of(b"a", &[1]);
    store.put([&prefix[..], &[0x25]].concat(), vec![1, 0]);
    let error = read(&store, &everything()).unwrap_err();
    assert!(matches!(error, ReadError::CorruptKey { .. }), "{error}");
    store.put(vec![9; 9], vec![1, 0]);
    let error = read(&store, &everything()).unwrap_err();
    assert!(matches!(error, ReadError::CorruptKey { .. }), "{error}");
}

/// Reads all pages, and checks that each respects its limits and makes progress.
fn read_pages(store: &Store, command: &ReadCommand) -> Vec<LivePartition> {
    let mut pages = Vec::new();
    let mut next = command.clone();
    loop {
        let reply = store.read(&next);
        pages.push(live_part(&reply, command));
        let Some(position) = reply.stopped_at else {
            return join(pages);
        };
        let rows: usize = pages
            .last()
            .unwrap()
            .iter()
            .map(|partition| partition.rows.len())
            .sum();
        assert!(rows <= command.limits.rows as usize, "{next:?}");
        assert_ne!(
            Some(&position),
            next.after.as_ref(),
            "a page that does not move on"
        );
        assert!(pages.len() < 200);
        next = command.continued_after(position, command.limits.rows);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn read_matches_model(
        mutations in any_mutations(), command in any_command(), purge in 0u32..112,
    ) {
        let command = ReadCommand { purge_before_secs: purge, ..command };
        let reply = Store::of(&mutations).read(&command);
        prop_assert_eq!(&reply.stopped_at, &None);
        prop_assert_eq!(live_part(&reply, &command), Model::of(&mutations).read(&command));
    }

    /// **PT1**.
    #[test]
    fn paged_read_matches_model(
        mutations in any_mutations(), command in any_command(), limits in any_limits(),
    ) {
        let command = ReadCommand { limits, ..command };
        let store = Store::of(&mutations);
        prop_assert_eq!(read_pages(&store, &command), Model::of(&mutations).read(&command));
    }

    #[test]
    fn a_limited_read_is_full_or_complete(
        mutations in any_mutations(), command in any_command(), rows in 1u32..10,
    ) {
        let command = ReadCommand { limits: Limits { rows, ..UNLIMITED }, ..command };
        let reply = Store::of(&mutations).read(&command);
        let counted = count(&live_part(&reply, &command));
        prop_assert!(counted <= rows as usize);
        prop_assert!(reply.stopped_at.is_none() || counted == rows as usize);
    }

    #[test]
    fn point_reads_match_equivalent_slices(
        mutations in any_mutations(), command in any_command(),
    ) {
        let store = Store::of(&mutations);
        let around = command.slices.iter().map(|slice| match slice.as_point() {
            None => slice.clone(),
            Some(framed) => {
                let prefix = &framed[..framed.len() - 1];
                Slice {
                    start: crate::Bound::starting(prefix, true),
                    end: crate::Bound::ending(prefix, true),
                }
            }
        });
        let scanning = ReadCommand { slices: around.collect(), ..command.clone() };
        prop_assert_eq!(store.read(&command), store.read(&scanning));
    }

    #[test]
    fn the_order_of_writes_changes_no_answer(
        mutations in any_mutations(), command in any_command(), shift in 0usize..16,
    ) {
        let mut shuffled = mutations.clone();
        shuffled.reverse();
        shuffled.rotate_left(shift % mutations.len().max(1));
        let (one, other) = (Store::of(&mutations), Store::of(&shuffled));
        prop_assert_eq!(&one, &other);
        prop_assert_eq!(one.read(&command), other.read(&command));
    }

    #[test]
    fn sweep_does_not_change_later_reads(
        mutations in any_mutations(), command in any_command(), limits in any_limits(),
        purge in 85u32..112, earlier in 0u32..10, purge_earlier in 0u32..10,
    ) {
        let unlimited = Limits { reply_bytes: ReadBudget::MAX, ..limits };
        let command = ReadCommand { purge_before_secs: purge, limits: unlimited, ..command };
        let store = Store::of(&mutations);
        let mut swept = store.clone();
        swept.sweep(NowInSeconds(command.now.0 - earlier), purge - purge_earlier);
        let (before, after) = (store.read(&command), swept.read(&command));
        prop_assert_eq!(live_part(&before, &command), live_part(&after, &command));
        prop_assert_eq!(before.digest(&command), after.digest(&command), "{:?} {:?}", before, after);
        let mut again = swept.clone();
        again.sweep(NowInSeconds(command.now.0 - earlier), purge - purge_earlier);
        prop_assert_eq!(again, swept);
    }
}

const fn source(column: ColumnId, is_static: bool) -> Source {
    if is_static {
        Source::Static(column)
    } else {
        Source::Row(column)
    }
}

/// Generates filters on the columns that [`any_mutations`] writes: one simple column and one collection.
fn any_choice() -> impl Strategy<Value = ReplicaFilter> {
    let values = proptest::collection::vec(0u8..2, 0..2).prop_map(Bytes::from);
    let comparison = prop_oneof![
        values
            .clone()
            .prop_map(|value| Comparison::OneOf(vec![value])),
        values.prop_map(|value| Comparison::Between(Some((value, false)), None)),
        Just(Comparison::Anything),
    ];
    let test =
        (0u16..2, any::<bool>(), comparison).prop_map(|(column, is_static, comparison)| Test {
            source: source(ColumnId(column), is_static),
            folding: Folding::NONE,
            part: if column == 1 {
                PredicateTarget::Path(value(b"p"))
            } else {
                PredicateTarget::Any
            },
            cql_type: quorate_value::Scalar::Blob.into(),
            comparison,
        });
    (proptest::collection::vec(test, 0..3), any::<bool>()).prop_map(|(tests, is_count)| {
        ReplicaFilter {
            // A partition without rows counts as a row only if no predicate restricts rows.
            has_static_rows: tests.iter().all(|test| test.source.is_of_partition()),
            tests,
            indexed: 0,
            wanted: if is_count {
                ReadOutput::Count
            } else {
                ReadOutput::Rows
            },
            is_compared: true,
            rows_read_max: u32::MAX,
        }
    })
}

#[test]
fn digests_differ_when_row_and_static_value_are_on_different_replicas() {
    let of = |suffix: Bytes, wanted: &'static [u8]| {
        let mut write = mutation(&Bytes::from_static(b"a"));
        let cell = crate::Cell {
            state: CellState::Live(value(wanted)),
            ..live_cell(20)
        };
        let row = Row {
            cells: vec![cell],
            ..Row::default()
        };
        write.insert(suffix, &row);
        write
    };
    let column = live_cell(0).column;
    let test = |is_static| Test {
        source: source(column, is_static),
        folding: Folding::NONE,
        part: PredicateTarget::Any,
        cql_type: quorate_value::Scalar::Blob.into(),
        comparison: Comparison::OneOf(vec![value(b"5")]),
    };
    for tests in [vec![test(true), test(false)], vec![test(true)]] {
        let command = ReadCommand {
            choice: Some(ReplicaFilter {
                tests,
                indexed: 0,
                wanted: ReadOutput::Rows,
                has_static_rows: false,
                is_compared: true,
                rows_read_max: u32::MAX,
            }),
            ..one(b"a")
        };
        let with_row = Store::of(&[of(row_suffix(&clustering(&[1])), b"5")]);
        let with_static = Store::of(&[of(static_suffix(), b"5")]);
        let digest = |store: &Store| store.read(&command).digest(&command);
        assert_ne!(digest(&with_row), digest(&with_static));
    }
}

/// Returns the rows that a filter must select, by evaluating it on an unfiltered read.
fn filter_naively(
    store: &Store,
    command: &ReadCommand,
    choice: &ReplicaFilter,
) -> Vec<(Bytes, Bytes)> {
    let plain = ReadCommand {
        choice: None,
        ..command.clone()
    };
    let mut picked = Vec::new();
    for partition in store.read(&plain).partitions {
        let live = live_rows(&partition, command.now).unwrap();
        let holds = |test: &Test, row: Option<&Row>| {
            let source = if test.source.is_of_partition() {
                live.static_row.as_ref()
            } else {
                row
            };
            source.is_some_and(|row| {
                row.cells.iter().any(|cell| match &cell.state {
                    CellState::Live(value) | CellState::Expiring(value, _) => {
                        Some(cell.column) == test.source.column()
                            && match &test.comparison {
                                Comparison::Anything
                                | Comparison::Like(_)
                                | Comparison::Tokens(_) => true,
                                Comparison::OneOf(wanted) => wanted.contains(value),
                                Comparison::Between(from, _) => {
                                    from.as_ref().is_none_or(|(from, _)| value > from)
                                }
                            }
                    }
                    CellState::Tombstone { .. } => false,
                })
            })
        };
        let passes = |row: Option<&Row>| choice.tests.iter().all(|test| holds(test, row));
        if live.rows.is_empty()
            && choice.has_static_rows
            && live.static_row.is_some()
            && passes(None)
        {
            picked.push((live.key.clone(), Bytes::new()));
        }
        let rows = live.rows.iter().filter(|(_, row)| passes(Some(row)));
        picked.extend(rows.map(|(clustering, _)| (live.key.clone(), clustering.clone())));
    }
    picked
}

/// Returns the rows that a filtered read selects over all pages, and the total for a count query.
fn filter_in_pages(store: &Store, command: &ReadCommand) -> (Vec<(Bytes, Bytes)>, u64) {
    let (mut picked, mut count) = (Vec::new(), 0);
    let mut next = command.clone();
    for _ in 0..200 {
        let reply = store.read(&next);
        count += reply.chosen.as_ref().unwrap().count;
        for partition in &reply.partitions {
            let live = live_rows(partition, command.now).unwrap();
            if live.rows.is_empty() {
                picked.push((live.key.clone(), Bytes::new()));
            }
            let rows = live.rows.into_iter();
            picked.extend(rows.map(|(clustering, _)| (live.key.clone(), clustering)));
        }
        let Some(position) = reply.stopped_at else {
            return (picked, count);
        };
        assert_ne!(Some(&position), next.after.as_ref());
        next.after = Some(position);
    }
    panic!("a read that does not end");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn filtered_read_matches_filtering_a_plain_read(
        mutations in any_mutations(), command in any_command(), choice in any_choice(),
        rows in 1u32..6, rows_read_max in 1u32..6,
    ) {
        let store = Store::of(&mutations);
        let expected = filter_naively(&store, &command, &choice);
        let is_count = choice.wanted == ReadOutput::Count;
        let command = ReadCommand {
            choice: Some(ReplicaFilter { rows_read_max, ..choice }),
            limits: Limits { rows: if is_count { u32::MAX } else { rows }, ..UNLIMITED },
            ..command
        };
        let (picked, count) = filter_in_pages(&store, &command);
        if is_count {
            prop_assert_eq!(count, expected.len() as u64);
        } else {
            prop_assert_eq!(picked, expected);
        }
    }

    #[test]
    fn equal_candidate_digests_imply_the_merged_filter_result(
        both in any_mutations(), one in any_mutations(), other in any_mutations(),
        command in any_command(), choice in any_choice(), differ in any::<bool>(),
    ) {
        let with = |more: &[Mutation]| {
            let all: Vec<Mutation> = both.iter().chain(more).cloned().collect();
            Store::of(&all)
        };
        // Keep the differences small, so that the replicas sometimes agree.
        let (one, other) = (&one[..one.len().min(1)], &other[..other.len().min(usize::from(differ))]);
        let command = ReadCommand { choice: Some(choice.clone()), ..command };
        let (a, b) = (with(one).read(&command), with(other).read(&command));
        if a.digest(&command) == b.digest(&command) {
            let merged = with(&[one, other].concat()).read(&command);
            prop_assert_eq!(live_part(&a, &command), live_part(&merged, &command));
            prop_assert_eq!(a.chosen.unwrap().count, merged.chosen.unwrap().count);
        }
    }
}

proptest! {
    #[test]
    fn the_loop_for_single_rows_returns_the_same_pages(
        writes in proptest::collection::vec((0u8..20, 0u8..12, any_mutation()), 0..40),
        choice in proptest::option::of((any_choice(), 1u32..20, any::<bool>())), limits in any_limits(), purge_before_secs in 90u32..100,
    ) {
        let mut store = Store::default();
        for (key, kind, write) in writes {
            let mut single = mutation(&Bytes::from(vec![key]));
            let row = Row::decode(&write.entries.last().unwrap().fragment).unwrap();
            match kind {
                0 => single.entries = write.entries,
                1 => single.insert(crate::key::paxos_state_suffix(), &update([live_cell(1)])),
                2 => single.insert(row_suffix(&crate::key::hidden_clustering(&[1; 16])), &row),
                _ => single.insert(row_suffix(&clustering(&[])), &row),
            }
            store.apply(&single);
        }
        let choice = choice.map(|(choice, rows_read_max, is_compared)| ReplicaFilter { is_compared, rows_read_max, ..choice });
        let slices = vec![Slice::everything(), Slice::hidden()];
        let mut command = ReadCommand { choice, purge_before_secs, slices, ..everything() };
        loop {
            // Any limit per partition turns the loop off.
            let [fast, general] = [u32::MAX, 1_000].map(|rows_per_partition| {
                command.limits = Limits { rows_per_partition, ..limits };
                read(&store, &command).unwrap()
            });
            prop_assert_eq!(&fast, &general);
            let Some(position) = fast.stopped_at else { break };
            command.after = Some(position);
        }
    }
}
