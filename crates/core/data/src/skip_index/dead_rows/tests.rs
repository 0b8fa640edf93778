//! Compares reads that omit and skip dead rows with plain reads.

use crate::fragment::samples::{dead, deleted, expiring, insert, live, tombstone, update};
use crate::key::{header_suffix, partition_prefix, row_suffix, split_key};
use crate::memory::MemoryTable;
use crate::partition::test_support::{
    UNLIMITED, any_command, any_limits, any_mutation, clustering, everything, live_part, mutation,
};
use crate::partition::{PairCursor, Pairs, read};
use crate::read::merge_replies;
use crate::skip_index::tests::{Indexed, any_age, any_range};
use crate::skip_index::{BYTES_MAX, DeadRows, DeadSpan, SkipIndex};
use crate::{
    DataReply, EntryKind, Expiring, Limits, Liveness, Mutation, ReadBudget, ReadCommand,
    ReadTarget, Row, Slice,
};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use quorate_types::{NowInSeconds, Token, TokenRange};
use std::cell::RefCell;
use std::collections::BTreeMap;

const QUEUE: Bytes = Bytes::from_static(b"q");

#[derive(Debug, Clone)]
enum Change {
    Write(Mutation),
    /// Tombstone GC with this time and purge cutoff.
    Sweep(u32, u32),
}

fn write_rows(rows: std::ops::Range<u8>, row: &Row) -> Mutation {
    let mut write = mutation(&QUEUE);
    for number in rows {
        write.insert(row_suffix(&clustering(&[number])), row);
    }
    write
}

/// Generates writes of adjacent rows with any timestamps. Most of them leave their rows dead by second 102.
fn any_write() -> impl Strategy<Value = Mutation> {
    (0_u8..24, 1_u8..40, 1_u8..14, 1_u32..50, any_range()).prop_map(
        |(kind, first, count, time, range)| {
            let (at, secs) = (i64::from(time), 90 + time / 10);
            let (ttl, expiry) = (8, 98 + time % 4);
            let rows = first..first + count;
            let mut write = mutation(&QUEUE);
            match kind {
                0 => write.insert(header_suffix(), &deleted(at / 4, 90 + time / 40)),
                1 | 2 => write.insert_range_tombstone(&range, tombstone(at, secs)),
                3..7 => write = write_rows(first..first + 1, &insert(at, [live(0, at, b"v")])),
                7..9 => write = write_rows(rows, &update([dead(0, at, secs)])),
                9..15 => {
                    let row = Row {
                        liveness: Some(Liveness {
                            timestamp: at,
                            expiring: Some(Expiring { ttl, expiry }),
                        }),
                        ..update([expiring(0, at, ttl, expiry, b"v")])
                    };
                    write = write_rows(rows, &row);
                }
                _ => write = write_rows(rows, &deleted(at, secs)),
            }
            write
        },
    )
}

fn any_change() -> impl Strategy<Value = Change> {
    prop_oneof![
        12 => any_write().prop_map(Change::Write),
        1 => (97_u32..103, 89_u32..94).prop_map(|(now, cutoff)| Change::Sweep(now, cutoff)),
    ]
}

fn head_read() -> ReadCommand {
    ReadCommand {
        target: ReadTarget::Partition(QUEUE),
        now: NowInSeconds(102),
        omitted_rows_max: u32::MAX,
        ..everything().for_client(u32::MAX)
    }
}

/// Generates reads whose time and purge cutoff go back and forth.
fn any_read() -> impl Strategy<Value = ReadCommand> {
    let limits = prop_oneof![
        3 => Just(UNLIMITED),
        2 => any_limits(),
        1 => (100_u32..600).prop_map(|bytes| Limits { reply_bytes: ReadBudget::new(bytes), ..UNLIMITED }),
        1 => (0_u32..30).prop_map(|tombstones| Limits { tombstones, ..UNLIMITED }),
    ];
    (
        prop_oneof![1 => any_range(), 3 => Just(Slice::everything())],
        any::<bool>(),
        limits,
        prop_oneof![3 => Just(102_u32), 1 => 97_u32..103],
        prop_oneof![3 => Just(0_u32), 1 => 90_u32..96],
        prop_oneof![3 => Just(u32::MAX), 1 => 1_u32..30],
    )
        .prop_map(
            |(slice, reversed, limits, now, purge_before_secs, omitted_rows_max)| ReadCommand {
                slices: vec![slice],
                reversed,
                limits,
                now: NowInSeconds(now),
                purge_before_secs,
                omitted_rows_max,
                ..head_read()
            },
        )
}

fn contents(table: &MemoryTable) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let (mut cursor, mut all) = (table.cursor(&[], None), BTreeMap::new());
    cursor.seek(&[]);
    while let Some((key, fragment)) = cursor.item().unwrap() {
        all.insert(key.to_vec(), fragment.to_vec());
        cursor.next();
    }
    all
}

/// Changes a table and notifies its index, as the disk engine does.
fn apply(table: &mut MemoryTable, index: &mut SkipIndex, change: &Change) {
    match change {
        Change::Write(write) => {
            let prefix = partition_prefix(write.token(), &write.key);
            for entry in &write.entries {
                index.note_write(&[&prefix[..], &entry.suffix].concat());
            }
            table.apply(write);
        }
        Change::Sweep(now, cutoff) => {
            let mut changed = contents(table);
            table
                .sweep(TokenRange::FULL, NowInSeconds(*now), *cutoff)
                .unwrap();
            let after = contents(table);
            changed.retain(|key, fragment| after.get(key) != Some(&*fragment));
            index.note_purge(changed.keys().map(Vec::as_slice));
        }
    }
}

fn without_omission(command: &ReadCommand) -> ReadCommand {
    ReadCommand {
        omitted_rows_max: 0,
        ..command.clone()
    }
}

fn entry_count(reply: &DataReply) -> usize {
    reply.partitions.iter().map(|one| one.entries.len()).sum()
}

/// Compares each page with the one that is read without the index, and with the one that omits nothing.
fn check_pages(snapshot: &Indexed<'_, MemoryTable>, mut command: ReadCommand) {
    let has_ranges = contents(&snapshot.0).keys().any(|key| {
        EntryKind::of_suffix(split_key(key).unwrap().2) == Some(EntryKind::RangeTombstone)
    });
    loop {
        assert_eq!(ReadCommand::decode(command.encode()).unwrap(), command);
        let (skipping, omitting) = (read(snapshot, &command), read(&snapshot.0, &command));
        // Range tombstones are counted in batches, whose ends depend on the index.
        if !has_ranges || skipping.is_ok() && omitting.is_ok() {
            assert_eq!(skipping, omitting, "SI1, SI2");
        }
        if !has_ranges && let (Ok(skipped), Ok(visited)) = (&skipping, &omitting) {
            assert_eq!(skipped.scanned, visited.scanned);
        }
        let plain = read(&snapshot.0, &without_omission(&command));
        let (Ok(reply), Ok(whole)) = (&omitting, &plain) else {
            assert_eq!(omitting, plain, "OM1");
            return;
        };
        assert_eq!(&DataReply::decode(reply.encode()).unwrap(), reply);
        assert_eq!(live_part(reply, &command), live_part(whole, &command));
        assert_eq!(reply.stopped_at, whole.stopped_at, "OM1");
        assert_eq!(reply.scanned, whole.scanned, "OM1");
        assert!(reply.omitted.count <= command.omitted_rows_max);
        assert_eq!(
            entry_count(reply) + reply.omitted.count as usize,
            entry_count(whole)
        );
        command.after.clone_from(&reply.stopped_at);
        if command.after.is_none() {
            return;
        }
    }
}

/// Applies each change, and then runs its reads on the snapshot from that many changes earlier.
fn check(history: Vec<(Change, Vec<(usize, ReadCommand)>)>) {
    let index = RefCell::new(SkipIndex::default());
    let (mut table, mut snapshots) = (MemoryTable::default(), Vec::new());
    for (change, reads) in history {
        apply(&mut table, &mut index.borrow_mut(), &change);
        snapshots.push(Indexed(table.clone(), &index, index.borrow().version()));
        for (age, command) in reads {
            check_pages(&snapshots[snapshots.len().saturating_sub(1 + age)], command);
        }
    }
    let index = index.borrow();
    for spans in [&index.dead_ascending, &index.dead_descending] {
        let sizes = spans.pieces.iter().map(|(low, piece)| piece.bytes(low));
        assert_eq!(spans.bytes, sizes.sum::<usize>());
    }
}

proptest! {
    #[test]
    fn omitting_and_skipping_change_nothing_else_in_a_queue(
        history in vec((any_change(), vec((any_age(), any_read()), 0..5)), 0..40),
    ) {
        check(history);
    }

    #[test]
    fn omitting_and_skipping_change_nothing_else_in_any_table(
        history in vec((
            any_mutation().prop_map(Change::Write),
            vec((any_age(), any_command().prop_map(|command| ReadCommand { omitted_rows_max: u32::MAX, ..command })), 0..4),
        ), 0..30),
    ) {
        check(history);
    }

    /// **OM2**.
    #[test]
    fn replies_that_omit_the_same_rows_merge_like_whole_ones(
        shared in vec(any_write(), 0..12),
        own in vec((0_usize..2, any_write()), 0..3),
        command in any_read(),
    ) {
        let limits = Limits { tombstones: u32::MAX, ..command.limits };
        let mut command = ReadCommand { purge_before_secs: 0, limits, ..command };
        let mut table = MemoryTable::default();
        for write in &shared {
            table.apply(write);
        }
        let mut tables = [table.clone(), table];
        for (replica, write) in &own {
            tables[*replica].apply(write);
        }
        let read_both = |command: &ReadCommand| tables.each_ref().map(|table| read(table, command).unwrap());
        let (first, whole) = (read_both(&command), read_both(&without_omission(&command)));
        let agree = |[one, other]: &[DataReply; 2]| one.digest(&command) == other.digest(&command);
        prop_assert_eq!(agree(&first), agree(&whole));

        let expected = merge_replies(&command, &whole).unwrap();
        command.return_recent_dead_rows(first[0].omitted);
        let second = read_both(&command);
        let merged = merge_replies(&command, &second);
        prop_assert_eq!(merged.is_ok(), second[0].omitted == second[1].omitted);
        if let Ok(merged) = merged {
            prop_assert_eq!(live_part(&merged.reply, &command), live_part(&expected.reply, &command));
            prop_assert_eq!(merged.reply.stopped_at, expected.reply.stopped_at);
            prop_assert_eq!(merged.repairs, expected.repairs);
        }
    }
}

#[test]
fn spans_follow_the_head_of_a_queue_that_is_written_during_every_read() {
    let (index, mut table) = (RefCell::new(SkipIndex::default()), MemoryTable::default());
    for row in 1..=100 {
        let write = Change::Write(write_rows(row..row + 1, &deleted(1, 90)));
        apply(&mut table, &mut index.borrow_mut(), &write);
        let snapshot = Indexed(table.clone(), &index, index.borrow().version());
        index.borrow_mut().note_write(b"another key");
        check_pages(&snapshot, head_read());
    }
    // The first row is returned, and the second is the first anchor.
    let prefix = partition_prefix(Token::of_key(b"q"), b"q");
    let anchor = [&prefix[..], &row_suffix(&clustering(&[2]))].concat();
    let (index, mut rows, mut spans) = (index.borrow(), 0, 0);
    index.skip_dead_spans(&anchor, false, index.version(), &mut |_, found| {
        (rows, spans) = (rows + found.stored, spans + 1);
        true
    });
    assert!(rows >= 94 && spans <= 20, "{rows} rows in {spans} spans");
}

#[test]
fn spans_of_dead_rows_cannot_grow_the_index_without_bound() {
    let mut index = SkipIndex::default();
    let rows = DeadRows::of_row(&deleted(1, 90).encode(), None, &head_read()).unwrap();
    for number in 0_u32..40_000 {
        let span = DeadSpan {
            anchor: &(3 * number).to_be_bytes(),
            last: &(3 * number + 1).to_be_bytes(),
            rows,
        };
        index.record_dead_span(&span, 0);
        assert!(index.dead_ascending.bytes <= BYTES_MAX + 1_024);
    }
}
