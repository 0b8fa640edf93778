//! Tests of the entries for outboxes, and of the pages of an outbox.

use super::*;
use crate::key::{paxos_state_suffix, row_suffix};
use crate::memory::MemoryTable;
use crate::outbox::{MemoryOutboxes, OutboxQuery};
use crate::{Cell, CellState, ColumnId, ReadCommand, ReadTarget, Row, Tombstone, partition};
use quorate_types::NowInSeconds;

const FEED: FeedId = FeedId {
    epoch: Epoch(3),
    streams: 1,
    salt: 0,
    began_micros: None,
};
const OUTBOX: OutboxId = FEED.outbox(0);
const ID: ChangeId = ChangeId {
    micros: 70,
    unique: 9,
};

fn row(timestamp: i64) -> Row {
    let cell = Cell {
        column: ColumnId(2),
        path: None,
        timestamp,
        state: CellState::Live("value".into()),
    };
    Row {
        cells: vec![cell],
        ..Row::default()
    }
}

fn empty() -> Mutation {
    Mutation::new(TableId(Uuid::nil()), Epoch(4), "key".into())
}

fn write(clustering: u8, timestamp: i64) -> Mutation {
    let mut mutation = empty();
    mutation.insert(row_suffix(&[0x40, clustering, 0x38]), &row(timestamp));
    mutation
}

fn edited(mut mutation: Mutation, edit: impl FnOnce(&mut Mutation)) -> Mutation {
    edit(&mut mutation);
    Mutation::decode(mutation.encode()).unwrap()
}

fn stamped(id: ChangeId) -> Mutation {
    edited(write(1, 10), |it| FEED.stamp(it, id))
}

fn change_of(mutation: Mutation) -> Change {
    Change {
        epoch: mutation.epoch,
        key: mutation.key,
        entries: mutation.entries,
        transaction: None,
        images: Trailing(None),
    }
}

/// Returns the changes that a mutation adds to the outboxes.
fn changes(mutation: &Mutation) -> Vec<(ChangeId, Change)> {
    let mut outboxes = MemoryOutboxes::default();
    outboxes.apply(mutation);
    outboxes
        .0
        .iter()
        .map(|((_, id), change)| (*id, Change::parse(change).unwrap()))
        .collect()
}

#[test]
fn streams_partition_the_ring() {
    for streams in [1, 2, 4, 8, 16, 32, 64] {
        let (feed, mut end) = (FeedId { streams, ..FEED }, i64::MIN);
        for stream in 0..streams {
            let tokens = feed.tokens_of(stream);
            assert_eq!(tokens.start(), end);
            assert_eq!(
                [Token::new(end + 1), tokens.end()].map(|token| feed.stream_of(token)),
                [stream; 2]
            );
            end = tokens.end().value();
        }
        assert_eq!(end, i64::MAX);
    }
}

#[test]
fn change_has_the_rows_of_its_write_without_the_paxos_state() {
    let decided = edited(write(1, 10), |it| {
        it.insert(paxos_state_suffix(), &row(1));
        FEED.stamp(it, ID);
    });
    assert!(decided.has_changes() && decided.has_paxos_state());
    assert_eq!(changes(&decided), [(ID, change_of(write(1, 10)))]);
    assert_eq!(edited(empty(), |it| FEED.stamp(it, ID)), empty());
}

#[test]
fn change_is_stored_outside_the_partition_and_found_by_its_suffix() {
    let (mut table, mut plain, mutation) =
        (MemoryTable::default(), MemoryTable::default(), stamped(ID));
    table.apply(&mutation);
    plain.apply(&write(1, 10));
    assert_eq!(table, plain);
    table.outboxes.apply(&mutation);
    let target = ReadTarget::Entries(mutation.key, vec![mutation.entries[1].suffix.clone()]);
    let command = ReadCommand::all_of(
        (mutation.table, mutation.epoch),
        target,
        NowInSeconds(0),
        u32::MAX,
    );
    assert_eq!(
        partition::read(&table, &command).unwrap().partitions[0].entries,
        stamped(ID).detach_changes().entries
    );
}

#[test]
fn detached_change_keeps_its_rows() {
    let mut mutation = stamped(ID);
    let detached = mutation.detach_changes();
    assert_eq!(
        (mutation, detached.stored_entries().count()),
        (write(1, 10), 0)
    );
    assert_eq!(changes(&detached), changes(&stamped(ID)));
}

#[test]
fn copied_changes_survive_merging_and_splitting() {
    let [first, second] = [10, 20].map(|time| {
        edited(write(1, time), |it| {
            FEED.stamp_copy(it, ChangeId::first_at(time as u64), None);
        })
    });
    let expected = [changes(&first), changes(&second)].concat();
    let pieces = second.merge(first.clone()).merge(first).pieces(16);
    assert_eq!(pieces.len(), 3);
    assert_eq!(
        pieces.iter().flat_map(changes).collect::<Vec<_>>(),
        expected
    );
}

#[test]
fn stamped_deletion_still_only_deletes() {
    let deletion = edited(empty(), |it| {
        it.insert_range_tombstone(
            &crate::Slice::everything(),
            Tombstone {
                deleted_at: 1,
                local_deletion_secs: 1,
            },
        );
        FEED.stamp(it, ID);
    });
    assert!(deletion.only_deletes() && !stamped(ID).only_deletes());
}

/// **CF1**.
#[test]
fn adopted_id_depends_only_on_the_salt_the_key_and_the_rows() {
    let adopted = |mutation| {
        edited(mutation, |it| FEED.adopt(it))
            .change_ids()
            .collect::<Vec<_>>()
    };
    let ids = adopted(write(1, 10));
    assert!(matches!(ids[..], [ChangeId { micros: 10, .. }]));
    let salted = edited(write(1, 10), |it| FeedId { salt: 1, ..FEED }.adopt(it));
    assert!(salted.change_ids().ne(ids.clone()));
    let earlier_feed = FeedId {
        epoch: Epoch(1),
        ..FEED
    };
    assert_eq!(
        adopted(edited(write(1, 10), |it| earlier_feed.stamp(it, ID))),
        ids
    );
    assert_eq!(
        adopted(Mutation {
            epoch: Epoch(1),
            ..write(1, 10)
        }),
        ids
    );
    assert_ne!(
        adopted(Mutation {
            key: "other".into(),
            ..write(1, 10)
        }),
        ids
    );
    assert_ne!(adopted(write(2, 10)), ids);
    assert_eq!(adopted(write(1, -10))[0].micros, 0);
    assert_eq!(adopted(stamped(ID)), [ID]);
    assert_eq!(adopted(edited(write(1, 10), |it| FEED.exempt(it))), []);
}

/// **CF1**.
#[test]
fn replanned_write_gets_a_new_id_only_after_a_truncation() {
    let [same, first, second] = [4, 5, 6]
        .map(|truncated| changes(&edited(stamped(ID), |it| FEED.replan(it, Epoch(truncated)))));
    assert_eq!(same, changes(&stamped(ID)));
    assert_eq!((first.len(), first[0].0.micros), (1, ID.micros));
    assert!(first[0].0 != ID && first[0].0 != second[0].0);
}

/// **CF1**.
#[test]
fn plans_after_a_truncation_have_one_id_in_a_later_feed() {
    let planned_at = |epoch| Mutation {
        epoch: Epoch(epoch),
        ..write(1, 10)
    };
    let replayed = edited(planned_at(2), |it| FEED.adopt(it));
    let replanned = edited(planned_at(1), |it| FEED.replan(it, Epoch(2)));
    assert_eq!(replanned.change_ids().count(), 1);
    assert!(replanned.change_ids().eq(replayed.change_ids()));
}

#[test]
fn malformed_entries_for_outboxes_are_rejected() {
    let error = |entry| {
        Mutation::decode(
            Mutation {
                entries: vec![entry],
                ..empty()
            }
            .encode(),
        )
        .unwrap_err()
        .what
    };
    for entry in [
        stamped(ID).detach_changes().entries.remove(0),
        Entry::of_release(OUTBOX, &[ID]),
    ] {
        for length in 1..entry.fragment.len() {
            assert_eq!(
                error(Entry {
                    fragment: entry.fragment.slice(..length),
                    ..entry.clone()
                }),
                "a change, or the IDs of published changes"
            );
        }
        assert_eq!(
            error(Entry {
                suffix: entry.suffix.slice(..entry.suffix.len() - 1),
                ..entry
            }),
            "an outbox and a change ID"
        );
    }
}

#[test]
fn outbox_keys_sort_by_feed_stream_and_id_before_all_rows() {
    let names = [
        (1, 0, 255, u64::MAX),
        (1, 0, 256, 0),
        (1, 0, 256, 1),
        (1, 63, 0, 0),
        (256, 0, 0, 0),
    ]
    .map(|(feed, stream, micros, unique)| {
        (
            OutboxId {
                feed: Epoch(feed),
                stream,
            },
            ChangeId { micros, unique },
        )
    });
    let keys = names.map(|(outbox, id)| outbox.key(id));
    assert!(keys.is_sorted() && keys[4].to_vec() < crate::key::token_bounds(TokenRange::FULL).0);
    assert_eq!(keys.map(|key| OutboxId::split_key(&key).unwrap()), names);
}

fn outboxes_with(times: impl IntoIterator<Item = u64>) -> MemoryOutboxes {
    MemoryOutboxes(
        times
            .into_iter()
            .map(|micros| ((OUTBOX, ChangeId::first_at(micros)), "x".into()))
            .collect(),
    )
}

#[test]
fn page_is_complete_up_to_the_horizon_or_its_first_omitted_change() {
    let outboxes = outboxes_with([1, 9, 10, 99, 100]);
    for (bytes_max, times, bound, is_full) in [
        (0, &[1][..], 9, true),
        (2, &[1, 9], 10, true),
        (3, &[1, 9, 100], 10, false),
    ] {
        let page = outboxes.read(
            OUTBOX,
            OutboxQuery {
                horizon: 10,
                future: 100,
                bytes_max,
            },
        );
        assert_eq!(
            page.changes
                .iter()
                .map(|(id, _)| id.micros)
                .collect::<Vec<_>>(),
            times
        );
        assert_eq!(
            (page.complete_before.micros, page.is_full),
            (bound, is_full)
        );
    }
    let sparse = outboxes_with((0..40).map(|minute| minute * 60_000_000))
        .read(OUTBOX, OutboxQuery::any(u32::MAX));
    assert_eq!((sparse.changes.len(), sparse.is_full), (32, true));
}

#[test]
fn release_removes_exactly_its_ids_from_its_outbox() {
    let mut outboxes = outboxes_with([1, 2, 3]);
    let entries = [(1, 1), (0, 2)].map(|(stream, micros)| {
        Entry::of_release(FEED.outbox(stream), &[ChangeId::first_at(micros), ID])
    });
    let release =
        Mutation::of_outbox_entries(empty().table, Epoch(4), Bytes::new(), entries.into());
    outboxes.apply(&Mutation::decode(release.encode()).unwrap());
    assert_eq!(outboxes, outboxes_with([1, 3]));
}

#[test]
fn id_of_an_adopted_write_has_its_timestamp_unless_that_is_far_ahead() {
    let feed = FeedId {
        began_micros: Some(15),
        ..FEED
    };
    for (timestamp, expected) in [(10, 10), (20, 20), (1 << 40, 15)] {
        let adopted = edited(write(1, timestamp), |mutation| feed.adopt(mutation));
        assert!(adopted.change_ids().map(|id| id.micros).eq([expected]));
    }
}

#[test]
fn images_follow_their_change_and_are_cut_between_rows() {
    let before = write(1, 5).merge(write(2, 5)).entries;
    let mut images = Images {
        now: NowInSeconds(7),
        before: before.clone(),
        until: None,
    };
    images.limit(images.bytes());
    assert_eq!(images.until, None);
    images.limit(images.bytes() - 1);
    assert_eq!(images.before, before[..1]);
    assert!(images.covers(&before[0].suffix) && !images.covers(&before[1].suffix));

    let mutation = edited(write(1, 10), |mutation| {
        FEED.stamp_copy(mutation, ID, None);
        images.clone().attach_to(&mut mutation.entries[1]);
    });
    let expected = Change {
        images: Trailing(Some(images.clone())),
        ..change_of(write(1, 10))
    };
    assert_eq!(Change::parse(&mutation.entries[1].fragment), Some(expected));

    images.limit(0);
    assert!(!images.covers(&before[0].suffix));
}
