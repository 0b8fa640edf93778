//! Tests of bulk loads that do not fit into the memory for clients, or exceed the capacity of a node.

use crate::testing::{CallFault, TestCluster, with_nodes};
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_query::{LoadCell, LoadElement, LoadRow};
use quorate_request::{Frontend, Load, Loaded, Memory, Options};
use quorate_types::{ConsistencyLevel, RequestError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Loads one row for each of the sizes, as a request whose message has that many bytes.
async fn load(
    cluster: &TestCluster,
    memory: &Arc<Memory>,
    sizes: &[usize],
) -> Result<Loaded, RequestError> {
    let rows = sizes.iter().zip(0_i32..).map(|(size, key)| LoadRow {
        key: vec![Bytes::copy_from_slice(&key.to_be_bytes())],
        cells: vec![LoadCell {
            column: 0,
            element: LoadElement::Whole,
            value: Some(vec![0; *size].into()),
            timestamp: 1,
            expires_at: None,
        }],
        ..LoadRow::default()
    });
    let connection = memory.share();
    let message = connection.hold(sizes.iter().sum()).unwrap();
    let request = Load {
        keyspace: "ks".to_owned(),
        table: "t".to_owned(),
        columns: vec!["b".to_owned()],
        rows: rows.collect(),
        is_dry_run: false,
        options: Options {
            consistency: Some(ConsistencyLevel::All),
            share: Some(connection.for_request(message.bytes())),
            ..Options::default()
        },
    };
    let result = cluster.node(1).load_rows(request).await;
    result.map_err(|failure| failure.error)
}

#[test]
fn load_is_overloaded_only_if_a_retry_can_succeed() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD b blob"));
        let memory = Memory::new(1_000_000);
        let loaded = load(cluster, &memory, &[1, 300_000, 1]).await.unwrap();
        assert!(
            matches!(&loaded.rejected[..], [only] if only.row == 1 && only.reason.contains("client_memory_bytes")),
            "{:?}",
            loaded.rejected
        );
        let error = load(cluster, &memory, &[100_000; 3]).await.unwrap_err();
        assert!(
            matches!(&error, RequestError::Invalid(message) if message.contains("split the request")),
            "{error}"
        );
        let others = memory.share().hold(700_000).unwrap();
        let error = load(cluster, &memory, &[100_000]).await.unwrap_err();
        assert!(matches!(error, RequestError::Overloaded(_)), "{error}");
        drop(others);
        let loaded = load(cluster, &memory, &[100_000]).await.unwrap();
        assert!(loaded.rejected.is_empty());
    });
}

#[test]
fn loads_beyond_the_capacity_are_refused_without_effect() {
    const SERVICE_MICROS: u64 = 10_000;
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 86_400);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD b blob"));
        let (node, busy_until) = (cluster.node(1), AtomicU64::new(0));
        cluster.set_call_faults(move |_, _, _| {
            let now = node.now().0;
            let done = busy_until.load(Ordering::Relaxed).max(now) + SERVICE_MICROS;
            busy_until.store(done, Ordering::Relaxed);
            Some(CallFault::Delay(Duration::from_micros(done - now)))
        });
        let memory = &Memory::new(64 << 20);
        let applied_before = cluster.node(1).engine().applied();
        let send = |number: u32| async move {
            cluster.sleep(Duration::from_millis(5) * number).await;
            load(cluster, memory, &[1]).await
        };
        let results = join_all((0..500).map(send)).await;
        let is_refusal =
            |result: &&Result<_, _>| matches!(result, Err(RequestError::Overloaded(_)));
        let served = results.iter().flatten().count();
        assert!((300..450).contains(&served), "{served}");
        assert_eq!(results.iter().filter(is_refusal).count(), 500 - served);
        assert_eq!(cluster.node(1).engine().applied() - applied_before, served);
    });
}
