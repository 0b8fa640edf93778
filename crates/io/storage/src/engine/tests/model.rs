//! Compares the engine with the simulator's in-memory table over random histories. Flushes, compactions, sweeps,
//! crashes, restarts, truncations, restores and a lost log must not make their reads differ.

use super::*;
use bytes::Bytes;
use proptest::prelude::*;
use quorate_data::key::{header_suffix, row_suffix, static_suffix};
use quorate_data::memory::MemoryTable;
use quorate_data::reconcile::{SweepVerdict, sweep};
use quorate_data::{
    Bound, EncodedMutation, Expiring, Liveness, Mutation, PartitionData, Position, ReadTarget, Row,
    Slice, Tombstone, partition,
};
use quorate_types::{Epoch, NowInSeconds, Token};

const GC_GRACE_SECS: u32 = 40;

#[derive(Debug, Clone)]
enum Step {
    Write(Vec<Change>),
    Read(ReadSpec),
    Flush,
    Sweep {
        later_secs: u32,
    },
    Compact,
    Crash,
    Close,
    LoseLog,
    Truncate,
    Export,
    /// Imports the last export, and optionally crashes.
    Import(bool),
    /// Ingests the changes in two parts, optionally repeating each after a crash.
    Ingest(Vec<Change>, bool),
    /// Clears the token of one partition, or the whole ring.
    Clear(Option<u8>),
}

#[derive(Debug, Clone)]
struct Change {
    partition: u8,
    kind: ChangeKind,
    /// An offset from the base timestamp of the last sweep, so that later writes are newer than the purged data.
    timestamp: i64,
    second: u32,
}

#[derive(Debug, Clone)]
enum ChangeKind {
    Cell { c: i32, value: u8, ttl: Option<u32> },
    Insert { c: i32, ttl: Option<u32> },
    Static { value: u8 },
    DeleteCell { c: i32 },
    DeleteRow { c: i32 },
    DeleteRange { from: i32, rows: i32 },
    DeletePartition,
}

#[derive(Debug, Clone)]
struct ReadSpec {
    partition: Option<u8>,
    from: i32,
    rows: i32,
    points: bool,
    reversed: bool,
    limit: u32,
    later_secs: u32,
}

fn change() -> impl Strategy<Value = Change> {
    let ttl = || proptest::option::weighted(0.3, 1u32..120);
    let kind = prop_oneof![
        6 => (0i32..12, any::<u8>(), ttl()).prop_map(|(c, value, ttl)| ChangeKind::Cell { c, value, ttl }),
        2 => (0i32..12, ttl()).prop_map(|(c, ttl)| ChangeKind::Insert { c, ttl }),
        1 => any::<u8>().prop_map(|value| ChangeKind::Static { value }),
        2 => (0i32..12).prop_map(|c| ChangeKind::DeleteCell { c }),
        2 => (0i32..12).prop_map(|c| ChangeKind::DeleteRow { c }),
        2 => (0i32..12, 0i32..6).prop_map(|(from, rows)| ChangeKind::DeleteRange { from, rows }),
        1 => Just(ChangeKind::DeletePartition),
    ];
    (0u8..4, kind, 0i64..20, 0u32..30).prop_map(|(partition, kind, timestamp, second)| Change {
        partition,
        kind,
        timestamp,
        second,
    })
}

fn read_spec() -> impl Strategy<Value = ReadSpec> {
    (
        proptest::option::weighted(0.7, 0u8..4),
        0i32..12,
        0i32..12,
        any::<bool>(),
        any::<bool>(),
        prop_oneof![Just(u32::MAX), 1u32..5],
        0u32..30,
    )
        .prop_map(
            |(partition, from, rows, points, reversed, limit, later_secs)| ReadSpec {
                partition,
                from,
                rows,
                points,
                reversed,
                limit,
                later_secs,
            },
        )
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => proptest::collection::vec(change(), 1..6).prop_map(Step::Write),
        6 => read_spec().prop_map(Step::Read),
        2 => Just(Step::Flush),
        2 => (0u32..60).prop_map(|later_secs| Step::Sweep { later_secs }),
        1 => Just(Step::Compact),
        1 => Just(Step::Crash),
        1 => Just(Step::Close),
        1 => Just(Step::LoseLog),
        1 => Just(Step::Truncate),
        2 => Just(Step::Export),
        2 => any::<bool>().prop_map(Step::Import),
        2 => (proptest::collection::vec(change(), 1..30), any::<bool>()).prop_map(|(changes, crashes)| Step::Ingest(changes, crashes)),
        1 => proptest::option::weighted(0.8, 0u8..4).prop_map(Step::Clear),
    ]
}

struct Harness {
    dir: TempDir,
    engine: Option<DiskEngine>,
    model: MemoryTable,
    /// The current time in seconds. It never decreases.
    now: u32,
    /// The base timestamp of writes.
    epoch: i64,
    /// The purge time of the last sweep. Reads must not use an earlier one.
    purged_before: u32,
    /// The number of truncations, which is also the epoch of new writes.
    truncations: u64,
    /// The number of exports, which is also the epoch of the last one.
    exports: u64,
    exported: MemoryTable,
}

impl Harness {
    fn new() -> Self {
        let dir = temp_dir();
        let (engine, _) = open(dir.path(), &[schema(1, GC_GRACE_SECS)]);
        Self {
            dir,
            engine: Some(engine),
            model: MemoryTable::default(),
            now: 10_000,
            epoch: 0,
            purged_before: 0,
            truncations: 1,
            exports: 0,
            exported: MemoryTable::default(),
        }
    }

    fn engine(&self) -> &DiskEngine {
        self.engine.as_ref().unwrap()
    }

    fn reopen(&mut self) {
        self.engine = None;
        let (engine, _) = open(self.dir.path(), &[schema(1, GC_GRACE_SECS)]);
        self.engine = Some(engine);
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Write(changes) => {
                self.now += 1;
                let mutations: Vec<Mutation> =
                    changes.iter().map(|change| self.mutation(change)).collect();
                let encoded = mutations.iter().cloned().map(EncodedMutation::from);
                block_on(self.engine().apply_many(encoded.collect())).unwrap();
                for mutation in &mutations {
                    self.model.apply(mutation);
                }
            }
            Step::Read(read_spec) => {
                self.now += read_spec.later_secs;
                self.compare(&self.command(&read_spec));
            }
            Step::Flush => block_on(self.engine().flush(None)).unwrap(),
            Step::Sweep { later_secs } => {
                let policy = self.begin_sweep(later_secs);
                let full = TokenRange::FULL;
                block_on(self.engine().sweep(table_id(1), full, policy)).unwrap();
                self.sweep_model();
            }
            Step::Compact => block_on(self.engine().compact(table_id(1))).unwrap(),
            Step::Crash => self.reopen(),
            Step::Close => {
                block_on(self.engine().close()).unwrap();
                self.reopen();
            }
            Step::LoseLog => {
                block_on(self.engine().close()).unwrap();
                self.engine = None;
                fs::remove_dir_all(self.dir.path().join("commitlog")).unwrap();
                self.reopen();
            }
            Step::Truncate => {
                self.truncations += 1;
                truncate(self.engine(), self.truncations);
                self.model = MemoryTable::default();
            }
            Step::Export => {
                self.exports += 1;
                let table = self.engine().inner.state.table(table_id(1)).unwrap();
                let request = snapshot_request(self.exports, 1, table.truncated().0);
                block_on(self.engine().set_snapshots(vec![request]));
                self.exported = self.model.clone();
            }
            Step::Import(crashes) => {
                let target = (table_id(1), Epoch(self.truncations));
                let found = block_on(self.engine().import_snapshot(
                    Epoch(self.exports),
                    table_id(1),
                    target,
                ));
                assert_eq!(found, Ok(self.exports > 0));
                self.model = self.exported.clone();
                if crashes {
                    self.reopen();
                }
            }
            Step::Ingest(changes, crashes) => self.ingest(&changes, crashes),
            Step::Clear(partition) => {
                let token = |partition| TokenRange::only(Token::of_key(&[partition]));
                let range = partition.map_or(TokenRange::FULL, token);
                block_on(self.engine().clear(table_id(1), vec![range])).unwrap();
                self.model.clear(range);
            }
        }
    }

    fn ingest(&mut self, changes: &[Change], crashes: bool) {
        let mut mutations: Vec<_> = changes.iter().map(|change| self.mutation(change)).collect();
        mutations.sort_by_key(Mutation::token);
        let target = (table_id(1), Epoch(self.truncations));
        for call in mutations.chunks(mutations.len() * 3 / 4 + 1) {
            let mut partitions = Vec::new();
            for mutation in call {
                self.model.apply(mutation);
                // Omit the header that precedes a range tombstone: the engine must add it.
                let entries = mutation.entries.last().cloned().into_iter().collect();
                partitions.push(PartitionData {
                    key: mutation.key.clone(),
                    entries,
                });
            }
            if crashes {
                ingest_pages(self.engine(), target, [partitions.clone()]).unwrap();
                self.reopen();
            }
            ingest_pages(
                self.engine(),
                target,
                partitions.chunks(5).map(<[_]>::to_vec),
            )
            .unwrap();
        }
    }

    fn begin_sweep(&mut self, later_secs: u32) -> PurgePolicy {
        self.now += later_secs;
        self.epoch += 100;
        self.purged_before = self.now - GC_GRACE_SECS;
        PurgePolicy::after_gc_grace(NowInSeconds(self.now))
    }

    fn sweep_model(&mut self) {
        let now = NowInSeconds(self.now);
        let full = TokenRange::FULL;
        self.model
            .sweep(full, now, self.now - GC_GRACE_SECS)
            .unwrap();
    }

    fn mutation(&self, change: &Change) -> Mutation {
        let timestamp = self.epoch + change.timestamp;
        let second = self.now - change.second.min(29);
        let tombstone = Tombstone {
            deleted_at: timestamp,
            local_deletion_secs: second,
        };
        let expiring = |ttl: u32| Expiring {
            ttl,
            expiry: second + ttl,
        };
        let cell = |column, state| Row {
            cells: vec![quorate_data::Cell {
                column: quorate_data::ColumnId(column),
                path: None,
                timestamp,
                state,
            }],
            ..Row::default()
        };
        let value = |byte: u8, ttl: Option<u32>| {
            let bytes = Bytes::from(vec![byte; 3]);
            match ttl {
                Some(ttl) => quorate_data::CellState::Expiring(bytes, expiring(ttl)),
                None => quorate_data::CellState::Live(bytes),
            }
        };
        let deletion = || Row {
            deletion: Some(tombstone),
            ..Row::default()
        };
        let row = |c: i32| row_suffix(&clustering(c));
        let mut mutation = mutation(1, &[change.partition]);
        mutation.epoch = Epoch(self.truncations);
        match change.kind {
            ChangeKind::Cell { c, value: v, ttl } => {
                mutation.insert(row(c), &cell(3, value(v, ttl)));
            }
            ChangeKind::Insert { c, ttl } => mutation.insert(
                row(c),
                &Row {
                    liveness: Some(Liveness {
                        timestamp,
                        expiring: ttl.map(expiring),
                    }),
                    ..Row::default()
                },
            ),
            ChangeKind::Static { value: v } => {
                mutation.insert(static_suffix(), &cell(2, value(v, None)));
            }
            ChangeKind::DeleteCell { c } => mutation.insert(
                row(c),
                &cell(
                    3,
                    quorate_data::CellState::Tombstone {
                        local_deletion_secs: second,
                    },
                ),
            ),
            ChangeKind::DeleteRow { c } => mutation.insert(row(c), &deletion()),
            ChangeKind::DeleteRange { from, rows } => {
                mutation.insert_range_tombstone(&slice(from, rows), tombstone);
            }
            ChangeKind::DeletePartition => mutation.insert(header_suffix(), &deletion()),
        }
        mutation
    }

    fn command(&self, read_spec: &ReadSpec) -> ReadCommand {
        let target = match read_spec.partition {
            Some(partition) => ReadTarget::Partition(Bytes::from(vec![partition])),
            None => ReadTarget::Range(TokenRange::FULL),
        };
        let slices = if read_spec.points {
            let rows = read_spec.from..=read_spec.from + read_spec.rows;
            rows.map(|c| Slice::point(&clustering(c))).collect()
        } else if read_spec.rows == 0 {
            vec![Slice::everything()]
        } else {
            vec![slice(read_spec.from, read_spec.rows)]
        };
        let mut command = command(1, target, slices);
        command.reversed = read_spec.reversed;
        command.now = NowInSeconds(self.now);
        command.purge_before_secs = self.now - GC_GRACE_SECS;
        command.limits.rows = read_spec.limit;
        command
    }

    /// Reads all pages from the engine and the model, and compares them.
    fn compare(&self, command: &ReadCommand) {
        assert!(command.purge_before_secs >= self.purged_before);
        let mut command = command.clone();
        loop {
            let expected = partition::read(&self.model, &command).unwrap();
            let answered = block_on(self.engine().read(command.clone())).unwrap();
            let next: Option<Position> = expected.stopped_at.clone();
            assert_eq!(
                answered.digest(&command),
                expected.digest(&command),
                "{command:?}"
            );
            assert_eq!(
                swept(answered, &command),
                swept(expected, &command),
                "{command:?}"
            );
            match next {
                Some(position) => command.after = Some(position),
                None => break,
            }
        }
    }
}

/// Converts expired cells into tombstones, because a sweep may or may not have done so.
fn swept(mut reply: DataReply, command: &ReadCommand) -> DataReply {
    for partition in &mut reply.partitions {
        for entry in &mut partition.entries {
            let verdict = sweep(
                &entry.fragment,
                None,
                command.now,
                command.purge_before_secs,
            );
            match verdict.unwrap() {
                SweepVerdict::Keep => {}
                SweepVerdict::Rewrite(fragment) => entry.fragment = fragment,
                SweepVerdict::Drop => panic!("a read answers nothing that may be purged"),
            }
        }
    }
    reply
}

fn slice(from: i32, rows: i32) -> Slice {
    let prefix = |c: i32| {
        let mut framed = clustering(c);
        framed.pop();
        framed
    };
    Slice {
        start: Bound::starting(&prefix(from), true),
        end: Bound::ending(&prefix(from + rows), true),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn reads_match_the_in_memory_model(
        steps in proptest::collection::vec(step(), 1..40)
    ) {
        let mut harness = Harness::new();
        for step in steps {
            harness.step(step);
        }
        for reversed in [false, true] {
            let read_spec = ReadSpec {
                partition: None, from: 0, rows: 0, points: false, reversed, limit: 2, later_secs: 0,
            };
            let command = harness.command(&read_spec);
            harness.compare(&command);
        }
    }
}
