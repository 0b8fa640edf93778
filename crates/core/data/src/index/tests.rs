//! Tests that indexed reads return the same results as scans, over random writes.

use super::*;
use crate::fragment::samples::{insert, live, tombstone};
use crate::key::{partition_prefix, row_suffix};
use crate::partition::test_support::*;
use crate::partition::{Built, is_stale, read_indexed};
use crate::read::{Nearest, NearestRows, ReadOutput, ReplicaFilter, live_rows, merge_replies};
use crate::vector::Sample;
use crate::{
    Cell, CellState, ColumnId, DataReply, Limits, Mutation, ReadCommand, ReadTarget, Row, Slice,
};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

/// A store with indexes.
struct Replica {
    store: Store,
    indexes: Vec<(Index, Generation)>,
}

impl Replica {
    fn of(indexes: Vec<Index>, centroids: &Centroids, mutations: &[Mutation]) -> Self {
        let generation = |index: Index| {
            let generation = Generation::new(index.id, 0, centroids.clone());
            (index, generation)
        };
        let indexes: Vec<_> = indexes.into_iter().map(generation).collect();
        let (mut store, mut entries) = (Store::of(mutations), Entries::default());
        for (mutation, entry) in mutations
            .iter()
            .flat_map(|m| m.entries.iter().map(move |e| (m, e)))
        {
            let row = IndexedRow {
                key: &mutation.key,
                prefix: &partition_prefix(mutation.token(), &mutation.key),
                suffix: &entry.suffix,
                fragment: &entry.fragment,
            };
            for (index, generation) in &indexes {
                index.add_entries(generation, row, NowInSeconds(0), &mut entries);
            }
        }
        let entries = entries
            .iter()
            .map(|(key, value)| (key.to_vec(), value.to_vec()));
        store.pairs.extend(entries);
        Self { store, indexes }
    }

    fn built(&self) -> Vec<Built<'_>> {
        let built = self.indexes.iter().map(|(index, generation)| Built {
            index,
            generation,
            entries: 0,
        });
        built.collect()
    }

    /// Reads through the indexes if they apply, and deletes the stale entries that the read finds.
    fn read(&mut self, command: &ReadCommand) -> (DataReply, bool) {
        let command = &ReadCommand::decode(command.encode()).unwrap();
        let mut suspects = Vec::new();
        let reply = read_indexed(&self.store, command, &self.built(), &mut suspects).unwrap();
        for suspect in suspects {
            let mut built = self.built().into_iter();
            let built = built.find(|it| suspect.key.starts_with(&it.generation.prefix));
            if is_stale(&self.store, built.unwrap(), &suspect, command.now).unwrap() {
                self.store.pairs.remove(&suspect.key);
            }
        }
        let is_indexed = reply.is_some();
        let reply = reply.unwrap_or_else(|| self.store.read(command));
        (DataReply::decode(reply.encode()).unwrap(), is_indexed)
    }
}

fn index(id: u64, source: Source, part: IndexedPart) -> Index {
    Index {
        id: Epoch(id),
        source,
        part,
        cql_type: Scalar::Blob.into(),
        folding: Folding::NONE,
    }
}

/// Returns indexes on all columns that [`any_mutations`] writes.
fn all_indexes() -> Vec<Index> {
    let clustering = Source::Clustering(vec![(Scalar::Blob.into(), false); 2]);
    vec![
        index(1, Source::Row(ColumnId(0)), IndexedPart::Values),
        index(2, Source::Row(ColumnId(1)), IndexedPart::Keys),
        index(3, Source::Row(ColumnId(1)), IndexedPart::Entries),
        index(4, Source::Static(ColumnId(0)), IndexedPart::Values),
        index(5, clustering, IndexedPart::Values),
        index(6, Source::PartitionKey(0, 1), IndexedPart::Values),
    ]
}

fn any_test() -> impl Strategy<Value = Test> {
    let values: Vec<Bytes> = [&[][..], &[0], &[1], &[2], b"a", b"b"]
        .map(Bytes::from_static)
        .into();
    let value = || proptest::sample::select(values.clone());
    let end = || proptest::option::of((value(), any::<bool>()));
    let comparison = prop_oneof![
        vec(value(), 1..4).prop_map(Comparison::OneOf),
        (end(), end()).prop_map(|(from, to)| Comparison::Between(from, to)),
    ];
    let index = proptest::sample::select(all_indexes());
    (index, comparison, value()).prop_map(|(index, comparison, value)| {
        let path = PredicateTarget::Path(Bytes::from_static(b"p"));
        let (part, comparison) = match index.part {
            IndexedPart::Keys => (path, Comparison::Anything),
            IndexedPart::Entries => (path, Comparison::OneOf(vec![value])),
            _ => (PredicateTarget::Any, comparison),
        };
        Test {
            source: index.source,
            part,
            cql_type: index.cql_type,
            folding: Folding::NONE,
            comparison,
        }
    })
}

fn choice(tests: Vec<Test>) -> ReplicaFilter {
    ReplicaFilter {
        indexed: tests.len() as u8,
        has_static_rows: tests.iter().all(|test| test.source.is_of_partition()),
        tests,
        wanted: ReadOutput::Rows,
        is_compared: true,
        rows_read_max: u32::MAX,
    }
}

fn any_indexed_command() -> impl Strategy<Value = ReadCommand> {
    let rows = prop_oneof![1u32..5, Just(u32::MAX)];
    (any_command(), vec(any_test(), 1..3), rows).prop_map(|(command, tests, rows)| ReadCommand {
        choice: Some(choice(tests)),
        reversed: false,
        limits: Limits { rows, ..UNLIMITED },
        ..command
    })
}

/// The partitions of all pages.
fn in_pages(command: &ReadCommand, mut read: impl FnMut(&ReadCommand) -> DataReply) -> DataReply {
    let (mut all, mut next) = (DataReply::default(), command.clone());
    for _ in 0..200 {
        let reply = read(&next);
        all.partitions.extend(reply.partitions);
        assert!(
            reply.stopped_at.is_none() || reply.stopped_at > next.after,
            "PT2"
        );
        next.after = reply.stopped_at;
        if next.after.is_none() {
            return all;
        }
    }
    panic!("a read that does not end");
}

/// The keys of the live rows of a reply.
fn rows_of(reply: &DataReply, command: &ReadCommand) -> Vec<(Bytes, Bytes)> {
    let partitions = reply.partitions.iter();
    let partitions = partitions.map(|one| live_rows(one, command.now).unwrap());
    let rows = partitions.flat_map(|one| {
        let rows = one.rows.into_iter();
        rows.map(move |(row, _)| (one.key.clone(), row))
    });
    rows.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1024))]

    #[test]
    fn indexed_read_matches_scan_before_and_after_cleanup(
        mutations in any_mutations(), command in any_indexed_command(),
    ) {
        let mut replica = Replica::of(all_indexes(), &Centroids::default(), &mutations);
        let scanned = Store::of(&mutations);
        for _ in 0..2 {
            in_pages(&command, |command| {
                let (found, expected) = (replica.read(command).0, scanned.read(command));
                assert_eq!(found.partitions, expected.partitions, "IX3");
                assert_eq!(found.digest(command), expected.digest(command), "IX3");
                found
            });
        }
    }

    #[test]
    fn single_replica_indexed_read_matches_scan_for_any_page_size(
        mutations in any_mutations(), commands in vec(any_indexed_command(), 1..4), rows_read_max in 1u32..4,
    ) {
        let mut replica = Replica::of(all_indexes(), &Centroids::default(), &mutations);
        for mut command in commands {
            command.now = NowInSeconds(100);
            let expected = in_pages(&command, |command| Store::of(&mutations).read(command));
            let choice = command.choice.as_mut().unwrap();
            (choice.is_compared, choice.rows_read_max) = (false, rows_read_max);
            let found = in_pages(&command, |command| replica.read(command).0);
            prop_assert_eq!(rows_of(&found, &command), rows_of(&expected, &command));
        }
    }

    #[test]
    fn indexed_read_finds_rows_that_match_only_after_merging_replicas(
        both in any_mutations(), one in vec(any_mutation(), 0..3), other in vec(any_mutation(), 0..3),
        command in any_indexed_command(),
    ) {
        let all = |more: &[Mutation]| [&both, more].concat();
        let mut one_replica = Replica::of(all_indexes(), &Centroids::default(), &all(&one));
        let mut other_replica = Replica::of(Vec::new(), &Centroids::default(), &all(&other));
        let mut read = |command: &ReadCommand| [one_replica.read(command).0, other_replica.read(command).0];
        let found = in_pages(&command, |command| {
            let [first, second] = read(command);
            if first.digest(command) == second.digest(command) {
                return first;
            }
            let mut keys = command.clone();
            keys.request_candidate_keys();
            let (points, stop) = keys.of_candidates(&read(&keys));
            let mut merged = merge_replies(&points, &read(&points)).unwrap().reply;
            merged.stopped_at = merged.stopped_at.into_iter().chain(stop).min();
            merged
        });
        let merged = Store::of(&all(&[one, other].concat()));
        let found = rows_of(&found, &command);
        let plain = ReadCommand { choice: None, limits: UNLIMITED, ..command.clone() };
        let live = rows_of(&merged.read(&plain), &command);
        prop_assert!(found.is_sorted_by_key(|row| live.iter().position(|live| live == row).unwrap()));
        for row in rows_of(&in_pages(&command, |command| merged.read(command)), &command) {
            prop_assert!(found.contains(&row), "{:?}", row);
        }
    }

    #[test]
    fn text_index_matches_scan_for_any_length_and_folding(
        texts in vec(any_text(), 1..12), wanted in any_text(), other in any_text(),
        folding in 0u8..8, kind in 0..5,
    ) {
        let folding = Folding::from_byte(folding);
        let fold = |text: &str| Bytes::from(folding.apply(text.as_bytes()).into_owned());
        let like = |written: String| Comparison::Like(Pattern::new(&written, folding));
        let comparison = match kind {
            0 => Comparison::OneOf(vec![fold(&wanted)]),
            1 => Comparison::Between(Some((fold(&wanted), false)), Some((fold(&other), false))),
            2 => Comparison::Between(Some((fold(&wanted), true)), Some((fold(&other), true))),
            3 => like(format!("{wanted}%")),
            _ => like(format!("%{}", wanted.trim_start_matches('x'))),
        };
        let index = Index { folding, cql_type: Scalar::Text.into(), ..all_indexes().remove(0) };
        let test = Test {
            source: index.source.clone(),
            part: PredicateTarget::Any,
            cql_type: index.cql_type.clone(),
            folding,
            comparison,
        };
        let mutations: Vec<_> = (0..).zip(texts).map(|(key, text)| write(key, 1, text.into())).collect();
        let command = ReadCommand { choice: Some(choice(vec![test])), ..everything() };
        let (found, is_indexed) = Replica::of(vec![index], &Centroids::default(), &mutations).read(&command);
        prop_assert!(is_indexed);
        prop_assert_eq!(found.partitions, Store::of(&mutations).read(&command).partitions, "IX1");
    }
}

/// Generates short strings, and strings close to the length at which terms are truncated.
fn any_text() -> impl Strategy<Value = String> {
    let length = prop_oneof![Just(0), 251usize..256];
    let letters = vec(
        proptest::sample::select(vec!['a', 'A', 'Ä', '8', '\0']),
        0..4,
    );
    (length, letters).prop_map(|(length, letters)| "x".repeat(length) + &String::from_iter(letters))
}

fn write_cells(key: u32, cells: Vec<Cell>) -> Mutation {
    let mut write = mutation(&Bytes::copy_from_slice(&key.to_be_bytes()));
    let row = Row {
        cells,
        ..Row::default()
    };
    write.insert(row_suffix(&clustering(&[1, 1])), &row);
    write
}

fn write(key: u32, timestamp: i64, value: Bytes) -> Mutation {
    let cell = Cell {
        state: CellState::Live(value),
        ..live(0, timestamp, b"")
    };
    write_cells(key, vec![cell])
}

#[test]
fn indexed_read_passes_more_range_tombstones_than_the_limit() {
    let mut write = mutation(&Bytes::from_static(b"a"));
    for row in 1..=200 {
        let framed = clustering(&[row, 1]);
        write.insert(row_suffix(&framed), &insert(1, [live(0, 1, b"v")]));
        if row % 4 != 0 {
            write.insert_range_tombstone(&Slice::point(&framed), tombstone(2, 90));
        }
    }
    let index = all_indexes().remove(0);
    let mut command = everything();
    command.limits.tombstones = 20;
    command.choice = Some(choice(vec![Test {
        source: index.source.clone(),
        part: PredicateTarget::Any,
        cql_type: Scalar::Blob.into(),
        folding: Folding::NONE,
        comparison: Comparison::OneOf(vec![Bytes::from_static(b"v")]),
    }]));
    let mut replica = Replica::of(vec![index], &Centroids::default(), &[write]);
    let found = in_pages(&command, |page| replica.read(page).0);
    assert_eq!(rows_of(&found, &command).len(), 50);
}

#[test]
fn a_row_with_too_many_elements_has_one_entry_and_is_found() {
    let element = |number: u16| Cell {
        path: Some(Bytes::from([&[0x40], &number.to_be_bytes()[..]].concat())),
        ..live(1, 1, b"")
    };
    let mut large = write_cells(0, (0..1_000).map(element).collect());
    large.key = vec![7; 10_000].into();
    let index = all_indexes().remove(1);
    let test = |number| Test {
        source: index.source.clone(),
        part: PredicateTarget::Path(element(number).path.unwrap()),
        cql_type: Scalar::Blob.into(),
        folding: Folding::NONE,
        comparison: Comparison::Anything,
    };
    let mut replica = Replica::of(vec![index.clone()], &Centroids::default(), &[large]);
    assert_eq!(replica.store.pairs.len(), 2, "IX2");
    for (number, rows) in [(5_000, 0), (999, 1)] {
        let choice = Some(choice(vec![test(number)]));
        let (found, _) = replica.read(&ReadCommand {
            choice,
            ..everything()
        });
        assert_eq!(found.partitions.len(), rows);
    }
}

#[test]
fn rows_under_a_long_key_share_the_index_size_budget() {
    let element = |number: u8| Cell {
        path: Some(vec![0x40, number].into()),
        ..live(1, 1, b"")
    };
    let one = write_cells(0, (0..64).map(element).collect());
    let (index, mut entries) = (all_indexes().remove(1), Entries::default());
    let generation = Generation::new(index.id, 0, Centroids::default());
    for number in 0..1_000_u16 {
        let row = IndexedRow {
            key: b"k",
            prefix: &[7; 1_000],
            suffix: &row_suffix(&clustering(&number.to_be_bytes())),
            fragment: &one.entries[0].fragment,
        };
        index.add_entries(&generation, row, NowInSeconds(0), &mut entries);
    }
    assert!(entries.bytes() < 6 << 20, "IX2");
}

#[test]
fn predicate_with_fewest_entries_becomes_lead() {
    let value = |key: u32| Bytes::from(vec![u8::from(key.is_multiple_of(5)) + u8::from(key == 0)]);
    let mutations: Vec<_> = (0..3_000).map(|key| write(key, 1, value(key))).collect();
    let mut replica = Replica::of(all_indexes(), &Centroids::default(), &mutations);
    let test = |value: u8| Test {
        source: Source::Row(ColumnId(0)),
        part: PredicateTarget::Any,
        cql_type: Scalar::Blob.into(),
        folding: Folding::NONE,
        comparison: Comparison::OneOf(vec![vec![value].into()]),
    };
    for (values, best) in [(&[0, 1][..], 1), (&[1, 0], 0), (&[0, 2, 1], 1)] {
        let choice = Some(ReplicaFilter {
            wanted: ReadOutput::BestIndex,
            ..choice(values.iter().copied().map(test).collect())
        });
        let (reply, _) = replica.read(&ReadCommand {
            choice,
            ..everything()
        });
        assert_eq!(reply.chosen.unwrap().count, best, "{values:?}");
    }
}

fn vector(seed: u32) -> Bytes {
    let number = |at: u32| (seed.wrapping_mul(2_654_435_761).rotate_left(at * 7) % 1_000) as f32;
    (0..4)
        .flat_map(|at| (number(at) - 400.0).to_be_bytes())
        .collect()
}

#[test]
fn vector_search_matches_scan_after_reordered_overwrites() {
    let fresh = (0..600).map(|key| write(key, 2, vector(key)));
    let newer = (0..200).map(|key| write(key, 3, vector(key + 1_000)));
    let late = (100..400).map(|key| write(key, 1, vector(key + 2_000)));
    let mutations: Vec<_> = fresh.chain(newer).chain(late).collect();
    for similarity in [
        Similarity::Cosine,
        Similarity::Euclidean,
        Similarity::DotProduct,
    ] {
        let mut sample = Sample::default();
        for seed in 0..600 {
            let mut short = Vec::new();
            Probe::new(&vector(seed), similarity).quantize(&mut short);
            sample.offer(&short);
        }
        let centroids = sample.centroids(similarity, || Ok::<_, ()>(())).unwrap();
        let index = index(1, Source::Row(ColumnId(0)), IndexedPart::Vector(similarity));
        let mut replica = Replica::of(vec![index], &centroids, &mutations);
        let entries = replica.store.pairs.len();
        for seed in 5_000..5_020 {
            let nearest = Nearest {
                column: ColumnId(0),
                similarity,
                vector: vector(seed),
                count: 10,
            };
            let choice = ReplicaFilter {
                wanted: ReadOutput::Nearest(Box::new(nearest)),
                is_compared: false,
                has_static_rows: false,
                ..choice(Vec::new())
            };
            let command = ReadCommand {
                choice: Some(choice),
                target: ReadTarget::Range(quorate_types::TokenRange::FULL),
                ..everything()
            };
            let (found, is_indexed) = replica.read(&command);
            let expected = replica.store.read(&command);
            assert!(is_indexed && found.chosen.as_ref().unwrap().rows_read < 100);
            assert_eq!(NearestRows::keys_of(&found).count(), 10);
            assert_eq!(found.partitions, expected.partitions);
        }
        assert!(
            replica.store.pairs.len() < entries,
            "stale ones were cleaned"
        );
    }
}
