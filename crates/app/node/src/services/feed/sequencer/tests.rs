//! Tests of the messages that sequencers send for idle streams and for large changes.

use super::*;
use crate::testing::{TestCluster, host, with_datacenters, with_nodes};
use bytes::Bytes;
use quorate_data::field::Field;
use quorate_feed::stub;
use quorate_internode::PeerRequest;
use quorate_query::BoundValue;
use quorate_request::{Execute, Frontend, Options, Statement};
use quorate_types::{ConsistencyLevel, Token};

/// Longer than a wakeup lasts.
const IDLE_DELAY: Duration = Duration::from_secs(5);

/// Creates `ks.t`, with a feed of one stream and this many replicas in `dc1`. Returns the log table.
fn create_feed(cluster: &TestCluster, replicas: u32) -> TableId {
    cluster.finalize();
    cluster.publish(&cluster.changed(&format!(
        "CREATE KEYSPACE ks WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': {replicas}}}"
    )));
    let metadata = cluster.changed(
        "CREATE TABLE ks.t (k int PRIMARY KEY, v blob) WITH cdc = {'enabled': true, 'streams': 1}",
    );
    cluster.publish(&metadata);
    metadata.feed_of(cluster.table().id).unwrap().log
}

fn start_sequencers(cluster: &TestCluster) {
    for node in cluster.nodes() {
        node.world().spawn(Sequencer::run(node.feeds().clone()));
    }
}

async fn insert(cluster: &TestCluster, key: i32, value: Vec<u8>) {
    let request = Execute {
        statement: Statement::Text(format!("INSERT INTO ks.t (k, v) VALUES ({key}, ?)")),
        values: vec![BoundValue::Wire(value.into())],
        names: None,
        options: Options {
            consistency: Some(ConsistencyLevel::All),
            ..Options::default()
        },
    };
    cluster.node(1).execute(request).await.unwrap();
}

fn published(cluster: &TestCluster) -> u64 {
    let mut count = 0;
    for node in cluster.nodes() {
        for report in node.feeds().status.reports("") {
            count += report.published;
        }
    }
    count
}

/// Returns the feed requests since the last call, with their receivers.
fn take_requests(cluster: &TestCluster) -> Vec<(HostId, Request)> {
    let calls = cluster.take_calls().into_iter();
    calls
        .filter_map(|(_, to, request)| match request {
            PeerRequest::Feed(bytes) => Some((to, Request::parse(&bytes).unwrap())),
            _ => None,
        })
        .collect()
}

async fn assert_becomes_idle(cluster: &TestCluster) {
    cluster.sleep(IDLE_DELAY).await;
    cluster.take_calls();
    cluster.sleep(IDLE_DELAY).await;
    assert_eq!(take_requests(cluster), []);
}

#[test]
fn idle_feed_sends_nothing_and_publishes_the_next_change_within_two_passes() {
    with_datacenters(3, 1, async |cluster| {
        create_feed(cluster, 3);
        start_sequencers(cluster);
        assert_becomes_idle(cluster).await;
        insert(cluster, 1, Vec::new()).await;
        cluster.sleep(2 * PASS_INTERVAL).await;
        assert_eq!(published(cluster), 1);
        cluster.sleep(IDLE_DELAY).await;
        let requests = take_requests(cluster).into_iter();
        let remote = requests.filter(|(to, request)| *to == host(4) && !request.pulls.is_empty());
        assert_eq!(remote.count(), 1);
        assert_becomes_idle(cluster).await;
    });
}

#[test]
fn idle_stream_advances_for_a_consumer_on_any_node_and_for_a_truncation() {
    with_datacenters(3, 1, async |cluster| {
        let stream = (create_feed(cluster, 3), 0);
        start_sequencers(cluster);
        let node = cluster.node(4);
        let heads = &node.feeds().heads;
        for _ in 0..2 {
            assert_becomes_idle(cluster).await;
            let end = node.feeds().now_micros();
            heads.request(stream, end, node.now());
            cluster.sleep(3 * PASS_INTERVAL).await;
            assert!(heads.last_horizon(stream) >= end);
        }
        assert_becomes_idle(cluster).await;
        cluster.publish(&cluster.changed("TRUNCATE ks.t"));
        cluster.sleep(3 * PASS_INTERVAL).await;
        assert!(heads.last_truncation(stream) > Epoch::NONE);
        assert_becomes_idle(cluster).await;
    });
}

#[test]
fn body_of_a_large_change_is_written_in_groups_that_fit_a_peers_queue() {
    with_nodes(2, async |cluster| {
        create_feed(cluster, 2);
        // The block is longer than the window of LZ4, so the value does not compress.
        let block: Vec<u8> = (0..16_384)
            .flat_map(|index| quorate_random::fibonacci_hash(index).to_be_bytes())
            .collect();
        insert(cluster, 1, block.repeat(40)).await;
        let latency = Duration::from_millis(10);
        cluster.set_latency(latency);
        cluster.take_calls();
        start_sequencers(cluster);
        let mut total_bytes = 0;
        for _ in 0..200 {
            cluster.sleep(latency / 2).await;
            let calls = cluster.take_calls().into_iter();
            let bytes: usize = calls
                .map(|(_, _, request)| match request {
                    PeerRequest::Mutate(part) | PeerRequest::MutateChecked(part) => part.len(),
                    _ => 0,
                })
                .sum();
            assert!(bytes < 3 << 20, "{bytes} bytes were sent at once");
            total_bytes += bytes;
        }
        assert_eq!(published(cluster), 1);
        assert!((4 << 20..6 << 20).contains(&total_bytes), "{total_bytes}");
    });
}

#[test]
fn large_change_is_offered_as_a_stub_and_fetched_from_its_replica() {
    with_nodes(2, async |cluster| {
        create_feed(cluster, 1);
        let table = cluster.table().id;
        let metadata = cluster.node(1).current_metadata();
        for node in cluster.nodes() {
            let is_stored_here = |key: &i32| {
                let replicas = metadata.replicas_in(table, Token::of_key(&key.to_be_bytes()));
                replicas.unwrap().contains(node.me())
            };
            let key = (0..100).find(is_stored_here).unwrap();
            insert(cluster, key, vec![7; PAGE_BYTES_MAX as usize]).await;
            let request = Request {
                pulls: vec![Pull {
                    table,
                    outbox: metadata.feed_of(table).unwrap().id.outbox(0),
                    release: Vec::new(),
                    query: Some(OutboxQuery::any(PAGE_BYTES_MAX)),
                }],
                ..Request::default()
            };
            let reply = node.feeds().peers.answer(node.me(), request).await;
            let page = reply.unwrap().offers.remove(0).unwrap().page;
            let item: &Bytes = &page.changes[0].1;
            assert!(stub::is_stub(item));
        }
        cluster.take_calls();
        start_sequencers(cluster);
        cluster.sleep(5 * PASS_INTERVAL).await;
        assert_eq!(published(cluster), 2);
        let requests = take_requests(cluster).into_iter();
        let fetches = requests
            .flat_map(|(_, request)| request.pulls)
            .filter(|pull| pull.query.is_some_and(stub::is_fetch));
        assert_eq!(fetches.count(), 1);
    });
}
