//! Tests of a repository in memory.

mod deletion;
mod scale;

use crate::*;
use bytes::Bytes;
use futures_util::FutureExt;
use quorate_backup::{
    Branch, Header, Lineage, Manifest, TableBackup, TableVersion, Timeline, TimelineCause,
    TimelineId,
};
use quorate_data::key::row_suffix;
use quorate_data::{Cell, CellState, ColumnId, Entry, PartitionData, Row};
use quorate_random::Random;
use quorate_types::sync::lock;
use quorate_types::{ClusterId, Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use uuid::Uuid;

const CLUSTER: ClusterId = ClusterId(Uuid::from_u128(1));
const DAY: u32 = 86_400;

/// Fragments by token, partition key and suffix.
type Rows = BTreeMap<(Token, Bytes, Bytes), Bytes>;

fn now<T>(future: impl Future<Output = T>) -> T {
    // Nothing waits for I/O, but a pipeline may yield.
    let mut future = std::pin::pin!(future);
    (0..10_000)
        .find_map(|_| future.as_mut().now_or_never())
        .unwrap()
}

fn access(store: &Arc<MemoryStore>, keys: &[u8]) -> RepositoryAccess {
    let random = Mutex::new(Random::new(1));
    RepositoryAccess {
        name: "test".to_owned(),
        store: store.clone(),
        runtime: Arc::new(InlineRuntime(move || lock(&random).below(256))),
        keys: keys
            .iter()
            .map(|key| Key::new(&[*key; 32]).unwrap())
            .collect(),
    }
}

fn create(keys: &[u8]) -> (Arc<MemoryStore>, Repository) {
    let store = Arc::default();
    let repository = now(Repository::init(
        access(&store, keys),
        CLUSTER,
        !keys.is_empty(),
        false,
    ));
    (store, repository.unwrap())
}

/// Returns rows of 300 incompressible bytes, spread over some partitions.
fn rows(numbers: impl Iterator<Item = u32>, partitions: u32, timestamp: i64) -> Rows {
    let mut random = Random::new(timestamp as u64);
    let rows = numbers.map(|number| {
        let value: Vec<u8> = (0..38)
            .flat_map(|_| random.below(u64::MAX).to_be_bytes())
            .collect();
        let cell = Cell {
            column: ColumnId(1),
            path: None,
            timestamp,
            state: CellState::Live(value.into()),
        };
        let key = Bytes::from((number % partitions).to_string());
        let suffix = row_suffix(&[&[0x40], &number.to_be_bytes()[..], &[0x38]].concat());
        (
            (Token::of_key(&key), key, suffix),
            Row {
                cells: vec![cell],
                ..Row::default()
            }
            .encode(),
        )
    });
    rows.collect()
}

/// Writes a backup in two ranges that overlap around `middle`.
fn back_up(repository: &Repository, id: &str, rows: &Rows, middle: i64) {
    let previous = now(repository.backup_ids())
        .unwrap()
        .pop()
        .map(|id| now(repository.manifest(&id)).unwrap());
    let version = TableVersion::from((Uuid::nil(), 0));
    now(repository.begin(id)).unwrap();
    for (start, end) in [(i64::MIN, middle + (1 << 58)), (middle, i64::MAX)] {
        let range = TokenRange::new(start, Token::new(end)).unwrap();
        let mut writer = RangeWriter::new(repository, id, version, range, previous.as_ref());
        for ((_, key, suffix), fragment) in rows
            .iter()
            .filter(|((token, ..), _)| range.contains(*token))
        {
            let entries = vec![Entry {
                suffix: suffix.clone(),
                fragment: fragment.clone(),
            }];
            now(writer.push(
                vec![PartitionData {
                    key: key.clone(),
                    entries,
                }],
                true,
            ))
            .unwrap();
        }
        now(writer.finish()).unwrap();
    }
    let mut parts = Parts::default();
    now(repository.refresh_parts(id, &mut parts)).unwrap();
    let table = TableBackup {
        version,
        name: "k.t".to_owned(),
        parts: parts.coverage.cover(version).unwrap(),
    };
    now(repository.commit(
        id,
        &Manifest {
            header: Header::default(),
            tables: vec![table],
        },
    ))
    .unwrap();
}

fn restore(repository: &Repository, id: &str) -> Result<Rows, RepositoryError> {
    let (manifest, mut rows) = (now(repository.manifest(id))?, Rows::new());
    now(repository.verify(&manifest, true, drop))?;
    for (range, chunk) in manifest.tables.iter().flat_map(TableBackup::chunks) {
        for (token, partition) in now(repository.read_chunk(chunk, true))? {
            for entry in partition
                .entries
                .into_iter()
                .filter(|_| range.contains(token))
            {
                assert_eq!(
                    rows.insert((token, partition.key.clone(), entry.suffix), entry.fragment),
                    None
                );
            }
        }
    }
    Ok(rows)
}

fn stored_bytes(store: &MemoryStore) -> usize {
    lock(&store.0).values().map(Bytes::len).sum()
}

#[test]
fn a_second_backup_uploads_little_for_narrow_and_wide_partitions() {
    for partitions in [u32::MAX, 1] {
        let ((store, repository), first) = (create(b"a"), rows(0..40_000, partitions, 1));
        back_up(&repository, "1", &first, 0);
        let (full, mut second) = (stored_bytes(&store), first.clone());
        second.extend(rows((0..50_000).step_by(1_000), partitions, 2));
        second.pop_first();
        back_up(&repository, "2", &second, 0);
        assert!(
            stored_bytes(&store) - full < full / 20,
            "{full} grew to {}",
            stored_bytes(&store)
        );
        // The ring has changed.
        back_up(&repository, "3", &second, 1 << 60);
        for (id, rows) in [("1", &first), ("2", &second), ("3", &second)] {
            assert!(restore(&repository, id).as_ref() == Ok(rows), "backup {id}");
        }
    }
}

#[test]
fn every_kind_of_damage_names_its_object() {
    for keys in [&b"a"[..], b""] {
        let (store, repository) = create(keys);
        back_up(&repository, "1", &rows(0..50, 50, 1), 0);
        let intact = lock(&store.0).clone();
        let other = intact.get("parts/1/begun").unwrap();
        for (name, bytes) in intact
            .iter()
            .filter(|(name, _)| name.starts_with(['d', 'm']))
        {
            let flipped = |at: usize| {
                Some(
                    bytes
                        .iter()
                        .enumerate()
                        .map(|(index, byte)| byte ^ u8::from(index == at))
                        .collect(),
                )
            };
            for damaged in [
                flipped(0),
                flipped(5),
                flipped(40),
                Some(bytes.slice(..20)),
                Some(other.clone()),
                None,
            ] {
                lock(&store.0).remove(name);
                lock(&store.0).extend(damaged.map(|bytes| (name.clone(), bytes)));
                let error = restore(&repository, "1").unwrap_err();
                assert!(
                    error.is_bad_object() && error.to_string().contains(name),
                    "{error}"
                );
            }
            lock(&store.0).clone_from(&intact);
        }
    }
}

#[test]
fn keys_rotate_and_encryption_cannot_be_switched_off() {
    let ((store, repository), rows) = (create(b"a"), rows(0..5, 5, 1));
    back_up(&repository, "1", &rows, 0);
    let fragment = rows.values().next().unwrap().slice(100..120);
    assert!(
        lock(&store.0)
            .values()
            .all(|object| object.windows(20).all(|window| window != fragment))
    );
    let open = |keys| now(Repository::open(access(&store, keys)));
    assert!(open(b"b").is_err() && open(b"").is_err());
    for keys in [&b"ab"[..], b"b"] {
        now(Repository::init(access(&store, keys), CLUSTER, true, false)).unwrap();
    }
    assert!(open(b"a").is_err());
    assert_eq!(restore(&open(b"b").unwrap(), "1"), Ok(rows));
    assert!(now(Repository::open(access(&create(b"").0, b"a"))).is_err());
}

#[test]
fn pruning_waits_a_day_and_breaks_no_kept_backup() {
    let ((store, repository), mut kept) = (create(b"a"), rows(0..500, 500, 2));
    back_up(&repository, "1", &rows(0..500, 500, 1), 0);
    back_up(&repository, "2", &kept, 0);
    kept.extend(rows(0..1, 500, 3));
    back_up(&repository, "3", &kept, 0);
    let prune = |secs| now(repository.prune(&"1".parse().unwrap(), None, secs, false));
    assert_eq!(prune(0).unwrap().removed, ["1", "2"]);
    assert!(
        lock(&store.0)
            .keys()
            .all(|name| !name.starts_with("parts/"))
    );
    assert_eq!(prune(DAY - 1).unwrap().objects_deleted, 0);

    let before = stored_bytes(&store);
    lock(&store.0).insert("manifests/0".to_owned(), Bytes::new());
    assert!(prune(DAY).is_err() && stored_bytes(&store) == before, "BR2");
    lock(&store.0).remove("manifests/0");
    assert_eq!(prune(DAY).unwrap().objects_pending, 0);
    assert!(stored_bytes(&store) < before * 2 / 3);
    assert_eq!(restore(&repository, "3"), Ok(kept));
}

#[test]
fn pruning_deletes_the_manifest_and_objects_of_a_failed_backup() {
    let (store, repository) = create(b"a");
    let backup = TimelineId::new(CLUSTER, 1);
    back_up(
        &repository,
        &format!("20260101T000000Z-00000000-{backup}"),
        &rows(0..50, 50, 1),
        0,
    );
    let timeline = |id, cause| Timeline {
        id,
        began_secs: 0,
        cause,
    };
    let timelines = [
        timeline(backup, TimelineCause::Backup { closes_gap: false }),
        timeline(
            TimelineId::new(CLUSTER, 2),
            TimelineCause::FailedBackup { backup },
        ),
    ];
    let repository = repository.following(Branch {
        cluster: CLUSTER,
        lineage: Lineage(timelines.into()),
    });
    for secs in [0, DAY] {
        now(repository.prune(&"1".parse().unwrap(), None, secs, false)).unwrap();
    }
    let names: Vec<_> = lock(&store.0).keys().cloned().collect();
    assert_eq!(names, ["repository.json", "unreferenced"]);
}

#[test]
fn a_read_ahead_answers_only_the_first_request() {
    let (store, repository) = create(b"");
    let early = now(Repository::open(
        access(&store, b"").reading_ahead(&[ReadAhead::Backups]),
    ))
    .unwrap();
    back_up(&repository, "1", &rows(0..5, 5, 1), 0);
    assert_eq!(now(early.backup_ids()).unwrap(), [""; 0]);
    assert_eq!(now(early.backup_ids()).unwrap(), ["1"]);
}

#[test]
fn a_node_keeps_exactly_the_chunks_that_overlap_its_ranges() {
    let (_, repository) = create(b"");
    back_up(&repository, "1", &rows(0..50, 50, 1), 0);
    let table = now(repository.manifest("1")).unwrap().tables.remove(0);
    let chunks = table.chunks();
    let (_, first) = chunks.first().unwrap();
    for (token, expected) in [(first.first - 1, 0), (first.first, 1)] {
        let mut table = table.clone();
        table.retain_chunks_in(&[TokenRange::only(Token::new(token))]);
        assert_eq!(table.chunks().len(), expected);
    }
    let mut whole = table.clone();
    whole.retain_chunks_in(&[TokenRange::FULL]);
    assert_eq!(whole, table);
}

#[test]
fn pruning_keeps_files_that_only_resemble_objects() {
    let (store, repository) = create(b"");
    let id = CLUSTER.0;
    let names = [
        format!("data/{}", id.simple()),
        format!("data/uploads/{id}"),
        "data/begun".to_owned(),
        format!("parts/{id}"),
        format!("log/saved/{id}/1000000000-1-1000000001-2-0-0"),
    ];
    lock(&store.0).extend(names.clone().map(|name| (name, Bytes::new())));
    for secs in [0, DAY] {
        now(repository.prune(&"1".parse().unwrap(), None, secs, false)).unwrap();
    }
    now(repository.prune_log(u32::MAX, u32::MAX)).unwrap();
    for name in names {
        assert!(lock(&store.0).contains_key(&name), "{name} was deleted");
    }
}

#[test]
fn init_refuses_a_location_with_files_that_pruning_would_destroy() {
    for name in [
        "unreferenced",
        "parts/job/begun",
        &format!("data/{}", CLUSTER.0),
    ] {
        let store = Arc::<MemoryStore>::default();
        lock(&store.0).insert(name.to_owned(), Bytes::new());
        let result = now(Repository::init(access(&store, b""), CLUSTER, false, false));
        let error = result.err().unwrap().to_string();
        assert!(
            error.contains(&format!("beside the file {name}")),
            "{error}"
        );
        assert_eq!(lock(&store.0).len(), 1);
    }
}

#[test]
fn a_manifest_whose_parts_do_not_cover_the_ring_is_not_stored() {
    let (_, repository) = create(b"");
    let manifest = Manifest {
        header: Header::default(),
        tables: vec![TableBackup {
            version: TableVersion::from((Uuid::nil(), 0)),
            name: "k.t".to_owned(),
            parts: Vec::new(),
        }],
    };
    let error = now(repository.commit("a", &manifest)).unwrap_err();
    assert!(error.to_string().contains("do not cover"), "BR1: {error}");
}
