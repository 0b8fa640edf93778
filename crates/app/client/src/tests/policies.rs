//! Speculative execution, retry policies, connection pools and spans.

use super::{answer, builder, client, insert, speculating};
use crate::{
    Batch, Client, ClientError, Outcome, Query, RequestError, RequestOptions, RetryContext,
    RetryDecision, RetryPolicy, Speculation, Statement,
};
use futures_util::FutureExt;
use quorate_mock::{Action, HANG_LIMIT, MockCluster, hold_clock, void};
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::time::advance;

/// The values of an INSERT that is not routed by token.
pub(super) const WITHOUT_KEY: (Option<i32>, i32) = (None, 2);

/// Opens all connections. The next request goes to node 0, and then to the others in order.
pub(super) async fn connect_all(client: &Client) {
    for node in &client.inner.routing.load_full().nodes {
        node.connected().await.unwrap();
    }
    client.inner.rotation.store(0, Ordering::Relaxed);
}

/// Moves the paused clock, while the request must keep waiting.
pub(super) async fn wait(mut request: Pin<&mut impl Future>, millis: u64) {
    for _ in 0..millis / 10 {
        assert!(
            request.as_mut().now_or_never().is_none(),
            "the request ended early"
        );
        advance(Duration::from_millis(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn read_leaves_two_paused_nodes_in_400_ms_and_they_are_avoided_until_they_answer() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(3, |_, request| answer(request));
    let client = speculating(&cluster).build().await.unwrap();
    connect_all(&client).await;
    cluster.pause(&[0, 1]);
    let started = tokio::time::Instant::now();
    let mut read = pin!(client.execute("SELECT", ()));
    wait(read.as_mut(), 400).await;
    read.await.unwrap();
    for _ in 0..3 {
        client.execute("INSERT", ()).await.unwrap();
    }
    assert_eq!(started.elapsed(), Duration::from_millis(400));
    assert_eq!(cluster.executed_on(), [2; 4]);
    assert_eq!(client.metrics().speculative_executions, 2);

    cluster.pause(&[]);
    let resumed = Instant::now();
    while cluster
        .executed_on()
        .iter()
        .filter(|node| **node == 0)
        .count()
        < 2
    {
        assert!(resumed.elapsed() < HANG_LIMIT, "node 0 is still avoided");
        client.execute("INSERT", ()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn request_stays_on_a_paused_node_if_a_copy_would_be_unsafe() {
    let _clock = hold_clock();
    for (text, is_idempotent, has_timestamp, datacenter) in [
        ("INSERT", false, true, "dc1"),
        ("INSERT", true, false, "dc1"),
        ("INSERT", true, true, "dc2"),
        ("TRUNCATE t", true, true, "dc1"),
    ] {
        let cluster = MockCluster::start(2, |_, request| answer(request));
        cluster.change(|snapshot| datacenter.clone_into(&mut snapshot.nodes[1].datacenter));
        let client = speculating(&cluster)
            .client_timestamps(has_timestamp)
            .build()
            .await
            .unwrap();
        let statement = client.prepare(text).await.unwrap();
        connect_all(&client).await;
        cluster.pause(&[0]);
        let options = RequestOptions {
            idempotent: Some(is_idempotent),
            ..RequestOptions::default()
        };
        let mut write = pin!(client.send(statement.bind(WITHOUT_KEY).options(options)));
        wait(write.as_mut(), 1_000).await;
        cluster.pause(&[]);
        write.await.unwrap();
        assert_eq!(client.metrics().speculative_executions, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn unprepared_write_stays_on_a_paused_node_because_it_may_be_an_lwt() {
    let _clock = hold_clock();
    let options = RequestOptions {
        idempotent: Some(true),
        ..RequestOptions::default()
    };
    let query = Query::new("INSERT").options(options.clone());
    let batch = Batch::logged().statement("INSERT", ()).options(options);
    for statement in [Statement::from(query), batch.into()] {
        let cluster = MockCluster::start(2, |_, request| answer(request));
        let client = speculating(&cluster).build().await.unwrap();
        connect_all(&client).await;
        cluster.pause(&[0]);
        let mut write = pin!(client.send(statement));
        wait(write.as_mut(), 1_000).await;
        cluster.pause(&[]);
        write.await.unwrap();
        assert_eq!(client.metrics().speculative_executions, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_statement_on_a_node_that_answers_runs_once() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(2, |_, request| match request {
        super::Request::Execute(request) if !request.values.is_empty() => Action::Hang,
        _ => void(),
    });
    let client = speculating(&cluster).build().await.unwrap();
    connect_all(&client).await;
    let mut read = pin!(client.execute("SELECT", (1,)));
    for _ in 0..20 {
        wait(read.as_mut(), 50).await;
        client
            .cql("LIST ROLES")
            .coordinator(client.cluster().nodes[0].host_id)
            .execute()
            .await
            .unwrap();
    }
    assert_eq!(client.metrics().speculative_executions, 0);
}

#[tokio::test]
async fn write_is_indeterminate_if_only_its_speculative_copy_is_rejected() {
    let error = RequestError::Unauthorized("no".to_owned());
    let refusal = Action::Refuse(error.clone());
    let cluster = MockCluster::start(2, move |node, request| match request {
        super::Request::Prepare(_) => answer(request),
        _ if node == 0 => Action::Hang,
        _ => refusal.clone(),
    });
    let client = builder(&cluster)
        .speculation(Speculation::after(Duration::from_millis(5)))
        .build()
        .await
        .unwrap();
    let statement = insert(&client).await;
    connect_all(&client).await;
    let failure = client.send(statement.bind(WITHOUT_KEY)).await.unwrap_err();
    assert_eq!(failure.error(), &ClientError::Request(error));
    assert_eq!(failure.outcome(), Outcome::Indeterminate, "ATT1");
}

/// **RY1**.
#[tokio::test]
async fn retry_policy_decides_only_if_a_retry_is_safe() {
    struct ThreeTimes;
    impl RetryPolicy for ThreeTimes {
        fn decide(&self, context: &RetryContext<'_>) -> RetryDecision {
            if context.retries < 3 {
                RetryDecision::SameNode
            } else {
                RetryDecision::Fail
            }
        }
    }
    let broken = RequestError::Server("broken".to_owned());
    for (error, is_idempotent, retries) in [
        (broken.clone(), true, 3),
        (broken, false, 0),
        (super::unavailable(), false, 3),
    ] {
        let refusal = Action::Refuse(error.clone());
        let cluster = MockCluster::start(1, move |_, _| refusal.clone());
        let client = builder(&cluster)
            .retry_policy(ThreeTimes)
            .build()
            .await
            .unwrap();
        let failure = client
            .cql("WRITE")
            .idempotent(is_idempotent)
            .execute()
            .await
            .unwrap_err();
        assert_eq!(failure.error(), &ClientError::Request(error));
        assert_eq!(cluster.executed_on().len() as u64, retries + 1);
        let metrics = client.metrics();
        assert_eq!(
            (metrics.requests, metrics.errors, metrics.retries),
            (1, 1, retries)
        );
    }
}

#[tokio::test]
async fn pool_fills_in_the_background_and_again_after_a_restart() {
    let mut cluster = MockCluster::start(1, |_, request| answer(request));
    // The mock does not accept the offer of compression.
    let client = builder(&cluster)
        .connections_per_node(3)
        .compression(true)
        .build()
        .await
        .unwrap();
    let until_open = async |count| {
        let started = Instant::now();
        while client.metrics().connections != count {
            assert!(
                started.elapsed() < HANG_LIMIT,
                "expected {count} connections"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    client.execute("SELECT", ()).await.unwrap();
    until_open(3).await;
    cluster.kill(0);
    until_open(0).await;
    cluster.restart(0);
    until_open(3).await;
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn span_has_the_statement_but_no_password() {
    let log = Log::default();
    let writer = log.clone();
    // With a subscriber for this thread only, other tests could disable the call sites.
    tracing_subscriber::fmt()
        .with_env_filter("quorate_client=trace")
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .init();
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = client(&cluster).await;
    client
        .cql("INSERT INTO traced")
        .bind((1, 2))
        .execute()
        .await
        .unwrap();
    client
        .cql("ALTER ROLE a WITH PASSWORD = 'sesame'")
        .execute()
        .await
        .unwrap();
    let text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    assert!(
        text.contains(r#"db.query.text="INSERT INTO traced""#) && !text.contains("sesame"),
        "{text}"
    );
}
