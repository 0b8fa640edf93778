//! Very large manifests and log objects, and very many small tables.

use super::*;
use crate::repository::to_json;
use crate::sealing::{CONTENT_BYTES_MAX, seal};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use quorate_backup::LogName;
use quorate_types::HostId;
use std::collections::BTreeSet;
use std::task::Poll;

#[test]
fn a_manifest_above_the_size_limit_of_chunks_is_read_back() {
    let (store, repository) = create(b"");
    let header = Header {
        cluster_name: "x".repeat(CONTENT_BYTES_MAX as usize),
        ..Header::default()
    };
    let manifest = Manifest {
        header,
        tables: Vec::new(),
    };
    now(repository.commit("new", &manifest)).unwrap();
    // Release 0.4.0 wrote such a manifest like a binary object, and then failed to read it as one.
    let name = "manifests/old";
    lock(&store.0).insert(
        name.to_owned(),
        seal(None, name, [0; 32], &to_json(&manifest)),
    );
    let error = now(repository.read(name)).unwrap_err();
    assert!(
        error.to_string().contains("cannot be decompressed"),
        "{error}"
    );
    for id in ["new", "old"] {
        assert!(now(repository.manifest(id)).unwrap() == manifest, "{id}");
    }
}

#[test]
fn an_object_that_could_not_be_read_is_not_written() {
    let (_, repository) = create(b"a");
    let content = Bytes::from(vec![0; CONTENT_BYTES_MAX as usize + 1]);
    now(repository.write("a", content.slice(1..))).unwrap();
    let error = now(repository.write("a", content)).unwrap_err();
    assert!(error.to_string().contains("the limit is"), "{error}");
    assert_eq!(
        now(repository.read("a")).unwrap().len() as u64,
        CONTENT_BYTES_MAX
    );
}

/// Backs up each row as a table of its own.
fn back_up_tables(
    repository: &Repository,
    id: &str,
    rows: &Rows,
    previous: Option<&Manifest>,
) -> Manifest {
    let repository = repository.with_pack_cache();
    let group = PartGroup::of(HostId(Uuid::from_u128(7)));
    let mut writer = BackupWriter::new(&repository, id, Some(group));
    let versions = (0..rows.len() as u64).map(|number| TableVersion::from((Uuid::nil(), number)));
    for (version, ((_, key, suffix), fragment)) in versions.clone().zip(rows.clone()) {
        let mut range = OpenRange::new(version, TokenRange::FULL, previous);
        let entries = vec![Entry { suffix, fragment }];
        now(writer.push(&mut range, vec![PartitionData { key, entries }], true)).unwrap();
        now(writer.end_range(range)).unwrap();
    }
    now(writer.flush(&mut Parts::default())).unwrap();
    let mut parts = Parts::default();
    now(repository.refresh_groups(id, &mut parts, |other| other == group)).unwrap();
    let tables = versions.map(|version| TableBackup {
        version,
        name: String::new(),
        parts: parts.coverage.cover(version).unwrap(),
    });
    let manifest = Manifest {
        header: Header::default(),
        tables: tables.collect(),
    };
    now(repository.commit(id, &manifest)).unwrap();
    manifest
}

fn packs(manifest: &Manifest) -> BTreeSet<String> {
    manifest.chunks().map(|chunk| chunk.base.name()).collect()
}

#[test]
fn thousands_of_small_tables_share_objects_and_a_corrupt_pack_is_not_reused() {
    let (store, repository) = create(b"a");
    let rows = rows(0..3_500, u32::MAX, 1);
    let first = back_up_tables(&repository, "1", &rows, None);
    assert_eq!(
        lock(&store.0).len(),
        6,
        "two packs, two objects with parts, the manifest and repository.json"
    );
    lock(&store.0).insert(packs(&first).pop_first().unwrap(), Bytes::new());
    let second = back_up_tables(&repository, "2", &rows, Some(&first));
    assert_eq!(packs(&first).intersection(&packs(&second)).count(), 1);
    assert!(restore(&repository.with_pack_cache(), "2") == Ok(rows));
}

#[test]
fn a_series_of_backups_does_not_scatter_its_chunks_over_packs() {
    let (_, repository) = create(b"a");
    let mut current = rows(0..20, u32::MAX, 1);
    let mut manifest = back_up_tables(&repository, "first", &current, None);
    let first = packs(&manifest);
    for number in 0..15 {
        current.extend(rows(number..=number, u32::MAX, 2));
        manifest.retain_reusable_packs(2);
        manifest = back_up_tables(&repository, &number.to_string(), &current, Some(&manifest));
        assert!((2..=3).contains(&packs(&manifest).len()));
        assert_eq!(restore(&repository, &number.to_string()).unwrap(), current);
    }
    assert!(
        first.is_disjoint(&packs(&manifest)),
        "a mostly unused pack is still needed"
    );
}

#[test]
fn log_objects_with_large_writes_are_read_two_at_a_time() {
    for (span, expected) in [(1 << 20, 8), (23 << 20, 2), (1 << 32, 2)] {
        let (store, repository) = create(b"");
        let name = |number: u64| {
            let (from, to) = (number * span, (number + 1) * span);
            LogName::parse(&format!("{}/10-{from}-10-{to}-0-0", CLUSTER.0)).unwrap()
        };
        let names: Vec<LogName> = (0..9).map(name).collect();
        for name in &names {
            now(repository.write_log(CLUSTER, name, Bytes::new())).unwrap();
        }
        // Offloaded work yields once, so all reads that have started get their objects before the first one ends.
        let mut access = access(&store, b"");
        access.runtime = Arc::new(YieldingRuntime);
        let reader = now(Repository::open(access)).unwrap();
        let mut objects = reader.read_logs(CLUSTER, names);
        assert!(now(objects.next()).unwrap().1.is_ok());
        lock(&store.0).clear();
        let rest: Vec<_> = now(objects.collect());
        let read = rest.iter().filter(|(_, contents)| contents.is_ok());
        assert_eq!(1 + read.count(), expected, "objects of {span} bytes");
    }
}

struct YieldingRuntime;

impl Runtime for YieldingRuntime {
    fn fill_random(&self, buffer: &mut [u8]) {
        buffer.fill(0);
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        work();
        let mut has_yielded = false;
        Box::pin(std::future::poll_fn(move |context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        }))
    }
}
