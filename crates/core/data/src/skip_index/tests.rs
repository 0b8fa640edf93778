//! The skip index must not change any reply, whatever the age of the read's snapshot.

use super::*;
use crate::fragment::samples::{insert, live, tombstone};
use crate::key::{partition_prefix, row_suffix};
use crate::memory::{MemoryCursor, MemoryTable};
use crate::partition::test_support::{
    Model, any_command, any_limits, any_mutation, clustering, everything, framed, join, live_part,
    mutation,
};
use crate::partition::{Pair, PairCursor, Pairs, read};
use crate::read::{LivePartition, merge_replies};
use crate::{Bound, DataReply, Mutation, ReadCommand, ReadTarget, Slice};
use proptest::collection::vec;
use proptest::prelude::*;
use std::cell::RefCell;
use std::convert::Infallible;

/// A snapshot or its cursor, with the shared index and the snapshot's version.
pub(super) struct Indexed<'a, T>(
    pub(super) T,
    pub(super) &'a RefCell<SkipIndex>,
    pub(super) u64,
);

impl Pairs for Indexed<'_, MemoryTable> {
    type Error = Infallible;
    type Cursor<'a>
        = Indexed<'a, MemoryCursor<'a>>
    where
        Self: 'a;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Infallible> {
        self.0.get(key)
    }

    fn cursor<'a>(&'a self, lower: &[u8], upper: Option<&[u8]>) -> Self::Cursor<'a> {
        Indexed(self.0.cursor(lower, upper), self.1, self.2)
    }
}

impl PairCursor for Indexed<'_, MemoryCursor<'_>> {
    type Error = Infallible;

    fn seek(&mut self, key: &[u8]) {
        self.0.seek(key);
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        self.0.seek_for_prev(key);
    }

    fn next(&mut self) {
        self.0.next();
    }

    fn prev(&mut self) {
        self.0.prev();
    }

    fn item(&self) -> Result<Option<Pair<'_>>, Infallible> {
        self.0.item()
    }

    fn skip_target(&self, key: &[u8], skip: Skip<'_>) -> Option<Bytes> {
        self.1.borrow_mut().skip(key, skip, self.2)
    }

    fn report_span(&self, span: &SkippableSpan) {
        self.1.borrow_mut().record(span, self.2);
    }

    fn skip_dead_spans(&self, key: &[u8], reversed: bool, take: TakeSpan<'_>) -> DeadSkip {
        self.1.borrow().skip_dead_spans(key, reversed, self.2, take)
    }

    fn report_dead_span(&self, span: &DeadSpan<'_>) {
        self.1.borrow_mut().record_dead_span(span, self.2);
    }
}

fn read_pages(
    command: &ReadCommand,
    read_page: impl Fn(&ReadCommand) -> DataReply,
) -> Vec<LivePartition> {
    let (mut next, mut pages) = (command.clone(), Vec::new());
    loop {
        let reply = read_page(&next);
        pages.push(live_part(&reply, command));
        assert!(pages.len() < 200);
        next.after = reply.stopped_at;
        if next.after.is_none() {
            return join(pages);
        }
    }
}

/// Applies each write, and then runs its reads on the snapshot from that many writes earlier.
fn check(history: Vec<(Mutation, Vec<(usize, ReadCommand)>)>) {
    let (index, mut table, mut snapshots, mut writes) = (
        RefCell::new(SkipIndex::default()),
        MemoryTable::default(),
        Vec::new(),
        Vec::new(),
    );
    for (write, reads) in history {
        for entry in &write.entries {
            index.borrow_mut().note_write(
                &[
                    &partition_prefix(write.token(), &write.key)[..],
                    &entry.suffix,
                ]
                .concat(),
            );
        }
        table.apply(&write);
        writes.push(write);
        snapshots.push(Indexed(table.clone(), &index, index.borrow().version()));
        for (age, command) in reads {
            let at = snapshots.len().saturating_sub(1 + age);
            let pages = read_pages(&command, |page| {
                let reply = read(&snapshots[at], page).unwrap();
                assert_eq!(reply, read(&snapshots[at].0, page).unwrap());
                reply
            });
            assert_eq!(pages, Model::of(&writes[..=at]).read(&command));
        }
    }
    let index = index.borrow();
    assert_eq!(
        index.bytes,
        index
            .pieces
            .iter()
            .map(|(start, piece)| piece.bytes(start))
            .sum::<usize>()
    );
}

pub(super) fn any_age() -> impl Strategy<Value = usize> {
    prop_oneof![Just(0), 0usize..8]
}

/// A prefix, a suffix or a short range of 40 rows.
pub(super) fn any_range() -> impl Strategy<Value = Slice> {
    (1u8..40, 0u8..6).prop_map(|(row, kind)| Slice {
        start: if kind == 0 {
            Bound::BOTTOM
        } else {
            Bound::starting(&framed(&[row]), true)
        },
        end: if kind == 1 {
            Bound::TOP
        } else {
            Bound::ending(&framed(&[row + kind / 2]), true)
        },
    })
}

fn any_queue_write() -> impl Strategy<Value = Mutation> {
    let at = prop_oneof![1i64..50, Just(25)];
    (proptest::option::of(any_range()), 1u8..40, at, 90u32..92).prop_map(
        |(range, row, at, secs)| {
            // Deletion times do not run against timestamps: see the known limits of the decision record.
            let secs = if at == 25 {
                secs
            } else {
                90 + u32::from(at > 25)
            };
            let mut write = mutation(&Bytes::from_static(b"q"));
            match range {
                Some(range) => write.insert_range_tombstone(&range, tombstone(at, secs)),
                None => write.insert(
                    row_suffix(&clustering(&[row])),
                    &insert(at, [live(0, at, b"v")]),
                ),
            }
            write
        },
    )
}

fn any_queue_read() -> impl Strategy<Value = ReadCommand> {
    let point = (1u8..40).prop_map(|row| Slice::point(&clustering(&[row])));
    (
        prop_oneof![any_range(), point, Just(Slice::everything())],
        any::<bool>(),
        prop_oneof![any_limits(), Just(everything().limits)],
        90u32..92,
    )
        .prop_map(|(slice, reversed, limits, purge_before_secs)| ReadCommand {
            target: ReadTarget::Partition(Bytes::from_static(b"q")),
            slices: vec![slice],
            reversed,
            limits,
            purge_before_secs,
            ..everything()
        })
}

proptest! {
    /// **SI1**, **SI2**.
    #[test]
    fn replies_are_unchanged(history in vec((any_mutation(), vec((any_age(), any_command()), 0..4)), 0..40)) {
        check(history);
    }

    #[test]
    fn replies_of_a_queue_are_unchanged(history in vec((any_queue_write(), vec((any_age(), any_queue_read()), 0..4)), 0..100)) {
        check(history);
    }

    #[test]
    fn pages_of_diverged_queues_merge_correctly(writes in vec(any_queue_write(), 0..100), command in any_queue_read()) {
        let command = ReadCommand { purge_before_secs: 0, ..command };
        let mut tables = [MemoryTable::default(), MemoryTable::default()];
        for (number, write) in writes.iter().enumerate() {
            tables[number % 2].apply(write);
        }
        let pages = read_pages(&command, |page| {
            let replies = tables.each_ref().map(|table| read(table, page).unwrap());
            merge_replies(page, &replies).unwrap().reply
        });
        prop_assert_eq!(pages, Model::of(&writes).read(&command));
    }
}

#[test]
fn writes_into_a_span_cannot_grow_the_index_without_bound() {
    let mut index = SkipIndex::default();
    let span = SkippableSpan {
        start: Bytes::new(),
        end: Bytes::from_static(&[1]),
        reason: Skippable::Shadowed,
        entries: SWEEP_ENTRIES,
    };
    assert!(index.record(&span, 0) && !index.record(&span, 0));
    for key in 0u32..50_000 {
        index.note_write(&key.to_be_bytes());
        assert!(index.bytes <= BYTES_MAX);
    }
}
