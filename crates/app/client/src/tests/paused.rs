//! Each kind of request leaves a paused node.

use super::policies::{WITHOUT_KEY, connect_all, wait};
use super::{answer, rows, speculating};
use crate::{Client, Operation, Outcome, RequestError, Speculation};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use quorate_mock::{Action, HANG_LIMIT, MockCluster, ReservedPort, hold_clock};
use quorate_types::ProtocolBug;
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::{Instant, advance, timeout};

/// Pauses node 0 of two, and checks that node 1 answers `request` after 200 ms.
async fn assert_answered_in_200_ms(
    request: impl FnOnce(&Client) -> LocalBoxFuture<'_, bool>,
) -> MockCluster {
    let cluster = MockCluster::start(2, |_, request| answer(request));
    let client = speculating(&cluster).build().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0]);
    let started = Instant::now();
    let mut request = request(&client);
    wait(Pin::new(&mut request), 200).await;
    assert!(request.await);
    assert_eq!(started.elapsed(), Duration::from_millis(200));
    assert!(cluster.seen().iter().all(|(node, _)| *node == 1));
    cluster
}

#[tokio::test(start_paused = true)]
async fn keyed_request_is_retried_on_the_next_node_and_marked() {
    let _clock = hold_clock();
    let cluster = assert_answered_in_200_ms(|client| {
        let write = client.cql("WRITE").idempotency_key(Operation::new());
        write.execute().map(|result| result.is_ok()).boxed_local()
    })
    .await;
    let (_, retry) = cluster.executions().pop().unwrap();
    assert!(retry.options.unwrap().operation_repeated, "RN3");
}

#[tokio::test(start_paused = true)]
async fn preparation_and_use_go_to_the_next_node() {
    let _clock = hold_clock();
    assert_answered_in_200_ms(|client| {
        let insert = client.cql("INSERT").bind((1, 2));
        insert.execute().map(|result| result.is_ok()).boxed_local()
    })
    .await;
    assert_answered_in_200_ms(|client| {
        let change = client.use_keyspace("shop");
        change.map(|result| result.is_ok()).boxed_local()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn batch_goes_to_the_next_node() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(2, |_, request| answer(request));
    let client = speculating(&cluster).build().await.unwrap();
    let batch = || {
        client
            .cql_batch()
            .statement("INSERT", WITHOUT_KEY)
            .execute()
    };
    batch().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0]);
    let mut second = pin!(batch());
    wait(second.as_mut(), 200).await;
    second.await.unwrap();
    assert_eq!(client.metrics().speculative_executions, 1);
}

#[tokio::test(start_paused = true)]
async fn later_page_goes_to_the_next_node() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(2, |_, _| rows([2], ""));
    let client = speculating(&cluster).build().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0]);
    let list = client.cql("LIST ROLES").paging_state(Some("more".into()));
    let mut page = pin!(list.fetch_all::<(i32,)>());
    wait(page.as_mut(), 200).await;
    assert_eq!(page.await.unwrap(), [(2,)]);
    let (_, request) = cluster.executions().pop().unwrap();
    assert_eq!(request.options.unwrap().paging_state, "more");
    assert_eq!(cluster.executed_on(), [1]);
}

#[tokio::test(start_paused = true)]
async fn keyed_request_ignores_its_first_attempt_after_the_retry() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(2, |node, request| match node {
        0 => answer(request),
        _ => Action::Refuse(RequestError::Unauthorized("no".to_owned())),
    });
    let client = speculating(&cluster).build().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0]);
    let write = client.cql("WRITE").idempotency_key(Operation::new());
    let mut write = pin!(write.execute());
    wait(write.as_mut(), 200).await;
    assert!(write.as_mut().now_or_never().is_none());
    cluster.pause(&[]);
    let failure = write.await.unwrap_err();
    assert_eq!(failure.outcome(), Outcome::Indeterminate, "RN4");
}

#[tokio::test(start_paused = true)]
async fn keyed_request_waits_if_a_retry_cannot_help() {
    let _clock = hold_clock();
    for (datacenter, is_third_up) in [("dc2", true), ("dc1", false)] {
        let cluster = MockCluster::start(3, |_, request| answer(request));
        cluster.change(|snapshot| {
            for node in &mut snapshot.nodes[1..] {
                datacenter.clone_into(&mut node.datacenter);
            }
            snapshot.nodes[2].up = is_third_up;
        });
        let client = speculating(&cluster).build().await.unwrap();
        connect_all(&client).await;
        cluster.pause(&[0]);
        let write = client.cql("WRITE").idempotency_key(Operation::new());
        let mut write = pin!(write.execute());
        wait(write.as_mut(), 1_000).await;
        cluster.pause(&[]);
        write.await.unwrap();
        assert_eq!(cluster.executed_on(), [0]);
    }
}

/// Sends an increment to node 1 of three, which falls silent after node 0 has. Node 2 answers, and all count as up.
/// Returns the number of retries, once the increment has either left node 1 or waited there for a second.
async fn retries_beside_two_silent_nodes() -> u64 {
    let cluster = MockCluster::start(3, |_, request| answer(request));
    let builder = speculating(&cluster).contact_points([cluster.address(2)]);
    let client = builder.build().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0]);
    let mut read = pin!(client.execute("SELECT", ()));
    wait(read.as_mut(), 200).await;
    read.await.unwrap();

    connect_all(&client).await;
    cluster.pause(&[0, 1]);
    let increment = client.cql("WRITE").idempotency_key(Operation::new());
    let mut increment = pin!(increment.execute());
    for _ in 0..100 {
        wait(increment.as_mut(), 10).await;
        if client.metrics().retries > 0 {
            // Node 2 answers in real time, so it could miss a probe if the clock moved on.
            break;
        }
    }
    let routing = client.inner.routing.load_full();
    let silent: Vec<bool> = routing.nodes.iter().map(|node| node.is_silent()).collect();
    assert_eq!(silent, [true, true, false]);
    cluster.pause(&[0]);
    increment.await.unwrap();
    client.metrics().retries
}

#[tokio::test(start_paused = true)]
async fn increment_stays_on_its_silent_node_while_another_is_silent() {
    let _clock = hold_clock();
    assert_eq!(retries_beside_two_silent_nodes().await, 0);
}

#[tokio::test(start_paused = true)]
async fn injected_retry_beside_a_silent_node_is_caught() {
    let _clock = hold_clock();
    ProtocolBug::inject(Some(ProtocolBug::RetryBesideSilentNode));
    let retries = retries_beside_two_silent_nodes().await;
    ProtocolBug::inject(None);
    assert_eq!(retries, 1);
}

#[tokio::test(start_paused = true)]
async fn subscription_leaves_a_silent_node() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(2, |_, request| answer(request));
    let client = speculating(&cluster).build().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0]);
    let mut read = pin!(client.execute("SELECT", ()));
    wait(read.as_mut(), 200).await;
    read.await.unwrap();
    let mut views = client.cluster_changes();
    advance(Duration::from_millis(300)).await;
    views.changed().await.unwrap();
    assert_eq!(client.contact_address(), Some(cluster.address(1)));
}

#[tokio::test]
async fn silent_contact_point_in_the_same_datacenter_is_not_awaited() {
    let port = ReservedPort::any();
    let _listener = port.listen();
    let silent = port.address().to_string();
    let cluster = MockCluster::start(3, |_, request| answer(request));
    cluster.change(|snapshot| {
        snapshot.nodes[0].client_address.clone_from(&silent);
        "dc2".clone_into(&mut snapshot.nodes[2].datacenter);
    });
    let builder = speculating(&cluster)
        .keep_alive(HANG_LIMIT)
        .speculation(Speculation::when_silent(Duration::from_millis(5)))
        .contact_points([silent, cluster.address(1)]);
    let client = timeout(HANG_LIMIT / 2, builder.build()).await.unwrap();
    assert_eq!(client.unwrap().contact_address(), Some(cluster.address(1)));
}
