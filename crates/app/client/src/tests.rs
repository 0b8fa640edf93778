//! Tests of the driver against scripted mock servers.

mod addresses;
mod outcomes;
mod paused;
mod policies;
mod transactions;
mod typed;
mod types;

use crate::{
    Batch, Client, ClientError, ConsistencyLevel, Operation, PreparedStatement, Query,
    RequestError, RequestOptions, Values, WriteType, proto,
};
use bytes::Bytes;
use futures_util::{FutureExt, TryStreamExt};
use proto::execute_request::Statement;
use proto::execute_response::Result as ResultKind;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_mock::{Action, HANG_LIMIT, MockCluster, execute, hold_clock, node_id, void};
use quorate_types::Token;
use quorate_value::Scalar;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::time::advance;

const ID: &[u8] = &[7; 16];

fn column(name: &str) -> proto::Column {
    proto::Column {
        keyspace: "shop".to_owned(),
        table: "carts".to_owned(),
        name: name.to_owned(),
        r#type: "int".to_owned(),
        user_types: Vec::new(),
    }
}

fn integer(number: i64) -> proto::Value {
    proto::Value {
        kind: Some(proto::value::Kind::Integer(number)),
    }
}

fn rows(numbers: impl IntoIterator<Item = i64>, paging_state: &str) -> Action {
    let rows = numbers.into_iter().map(|number| proto::Row {
        values: vec![integer(number)],
    });
    execute(ResultKind::Rows(proto::Rows {
        columns: vec![column("k")],
        rows: rows.collect(),
        paging_state: Bytes::copy_from_slice(paging_state.as_bytes()),
    }))
}

/// An idempotent `INSERT INTO carts (k, v) VALUES (?, ?)`.
fn prepared() -> Action {
    Action::Answer(Response::Prepare(proto::PrepareResponse {
        id: Bytes::from_static(ID),
        markers: vec![column("k"), column("v")],
        result_columns: Vec::new(),
        partition_key_markers: vec![0],
        idempotent: true,
        reads: false,
        conditional: false,
        marker_digest: 0,
    }))
}

fn answer(request: &Request) -> Action {
    match request {
        Request::Prepare(_) => prepared(),
        _ => void(),
    }
}

/// Returns a builder whose timeouts only detect hangs, and whose routing does not depend on time.
fn builder(cluster: &MockCluster) -> crate::ClientBuilder {
    speculating(cluster).speculation(crate::Speculation::off())
}

/// Like [`builder`], but with the default speculation.
fn speculating(cluster: &MockCluster) -> crate::ClientBuilder {
    Client::builder()
        .contact_points([cluster.address(0)])
        .connect_timeout(HANG_LIMIT)
        .request_timeout(HANG_LIMIT)
}

async fn client(cluster: &MockCluster) -> Client {
    builder(cluster).build().await.unwrap()
}

async fn insert(client: &Client) -> PreparedStatement {
    let cql = "INSERT INTO carts (k, v) VALUES (?, ?)";
    client.prepare(cql).await.unwrap()
}

fn unavailable() -> RequestError {
    RequestError::Unavailable {
        level: ConsistencyLevel::Quorum,
        required: 2,
        alive: 1,
        datacenter: None,
    }
}

#[tokio::test]
async fn one_contact_point_is_enough_to_know_the_cluster() {
    let cluster = MockCluster::start(3, |_, request| answer(request));
    let client = client(&cluster).await;
    let view = client.cluster();
    assert_eq!(view.nodes.len(), 3);
    assert_eq!(view.cluster_name, "mock");
    let columns = &view.table("shop", "carts").unwrap().columns;
    assert_eq!(columns[2].name, "v");
    assert_eq!(columns[2].cql_type, Some(Scalar::Int.into()));
    let mut changes = client.cluster_changes();
    cluster.change(|snapshot| snapshot.nodes[1].up = false);
    changes.wait_for(|view| view.epoch == 2).await.unwrap();
    assert!(!client.cluster().nodes[1].up);
}

#[tokio::test]
async fn rows_are_read_page_after_page() {
    let cluster = MockCluster::start(2, |_, request| {
        let Request::Execute(request) = request else {
            panic!("only executions");
        };
        match request.options.as_ref().unwrap().paging_state.as_ref() {
            b"" => rows([1, 2], "one"),
            b"one" => rows([], "two"),
            b"two" => rows([3], ""),
            other => panic!("{other:?}"),
        }
    });
    let client = client(&cluster).await;
    let query = Query::new("SELECT k FROM shop.carts");
    let numbers: Vec<i32> = client
        .rows(query.clone())
        .and_then(|row| async move { row.get::<i32>("k") })
        .try_collect()
        .await
        .unwrap();
    assert_eq!(numbers, [1, 2, 3]);
    let pages: Vec<_> = client.pages(query).try_collect().await.unwrap();
    assert_eq!(pages.len(), 3);
    assert_eq!(pages[0].columns[0].cql_type, Scalar::Int);
    assert_eq!(pages[0].single::<i64>().unwrap(), 1);
}

#[tokio::test]
async fn bound_partition_key_routes_to_replica() {
    let cluster = MockCluster::start(4, |_, request| answer(request));
    let client = client(&cluster).await;
    let statement = insert(&client).await;
    for key in 0..40_i32 {
        client
            .execute_prepared(&statement, (key, 1), RequestOptions::default())
            .await
            .unwrap();
        let token = Token::of_key(&key.to_be_bytes());
        let view = client.cluster();
        let replica = view.replicas("shop", token).next().unwrap().host_id;
        let asked = *cluster.executed_on().last().unwrap();
        assert_eq!(node_id(asked), replica.0.as_bytes().as_slice(), "key {key}");
    }
    let asked: BTreeSet<usize> = cluster.executed_on().into_iter().collect();
    assert_eq!(asked.len(), 4, "keys are spread over all nodes");
}

#[tokio::test]
async fn statements_without_partition_key_use_round_robin() {
    let cluster = MockCluster::start(3, |_, request| answer(request));
    let client = client(&cluster).await;
    for _ in 0..9 {
        client.execute("INSERT", ()).await.unwrap();
    }
    let asked = cluster.executed_on();
    for node in 0..3 {
        assert_eq!(asked.iter().filter(|asked| **asked == node).count(), 3);
    }
}

#[tokio::test]
async fn unprepared_statement_is_prepared_again() {
    let known = Mutex::new(BTreeSet::new());
    let cluster = MockCluster::start(3, move |node, request| {
        let mut known = known.lock().unwrap();
        match request {
            Request::Prepare(_) => {
                known.insert(node);
                prepared()
            }
            _ if known.contains(&node) => void(),
            _ => Action::Refuse(RequestError::Unprepared(Bytes::from_static(&[7; 16]))),
        }
    });
    let client = client(&cluster).await;
    let statement = insert(&client).await;
    for key in 0..20_i32 {
        client
            .execute_prepared(&statement, (key, 1), RequestOptions::default())
            .await
            .unwrap();
    }
    let batch = Batch::unlogged().prepared(&statement, (1, 1));
    client.batch(batch).await.unwrap();
    let prepares = cluster
        .seen()
        .into_iter()
        .filter(|(_, request)| matches!(request, Request::Prepare(_)));
    assert_eq!(prepares.count(), 3, "once on each node");
}

#[tokio::test]
async fn repeated_unprepared_error_fails_without_looping() {
    let cluster = MockCluster::start(1, |_, request| match request {
        Request::Prepare(_) => prepared(),
        _ => Action::Refuse(RequestError::Unprepared(Bytes::from_static(&[7; 16]))),
    });
    let client = client(&cluster).await;
    let statement = insert(&client).await;
    let outcome = client
        .execute_prepared(&statement, (1, 1), RequestOptions::default())
        .await;
    let unprepared = RequestError::Unprepared(Bytes::from_static(&[7; 16]));
    assert_eq!(outcome, Err(ClientError::Request(unprepared)));
    assert_eq!(cluster.executed_on().len(), 2);
}

/// Executes one request that every node rejects with `error`. Returns the resulting error and the
/// number of nodes tried.
async fn refused(error: RequestError, idempotent: bool) -> (ClientError, usize) {
    let cluster = MockCluster::start(3, move |_, _| Action::Refuse(error.clone()));
    let options = RequestOptions {
        idempotent: Some(idempotent),
        ..RequestOptions::default()
    };
    let query = Query::new("INSERT").options(options);
    let outcome = client(&cluster).await.query(query).await;
    let asked: BTreeSet<usize> = cluster.executed_on().into_iter().collect();
    assert_eq!(
        asked.len(),
        cluster.executed_on().len(),
        "other nodes each time"
    );
    (outcome.unwrap_err(), asked.len())
}

#[tokio::test]
async fn server_errors_fail_over_according_to_retry_policy() {
    let overloaded = RequestError::Overloaded("too much".to_owned());
    let timeout = RequestError::WriteTimeout {
        level: ConsistencyLevel::Quorum,
        received: 1,
        block_for: 2,
        write_type: WriteType::Simple,
    };
    let server = RequestError::Server("broken".to_owned());
    for (error, idempotent, asked) in [
        (overloaded, false, 3),
        (unavailable(), false, 2),
        (timeout, true, 1),
        (server.clone(), false, 1),
        (server, true, 2),
        (RequestError::Invalid("no such table".to_owned()), true, 1),
    ] {
        let outcome = refused(error.clone(), idempotent).await;
        assert_eq!(outcome, (ClientError::Request(error), asked));
    }
}

#[tokio::test]
async fn bootstrapping_node_is_skipped() {
    let cluster = MockCluster::start(3, |node, _| match node {
        2 => void(),
        _ => Action::Refuse(RequestError::Bootstrapping("not yet".to_owned())),
    });
    let client = client(&cluster).await;
    for _ in 0..6 {
        client.execute("INSERT", ()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_at_its_timeout() {
    let _clock = hold_clock();
    let cluster = MockCluster::start(1, |_, _| Action::Hang);
    let client = builder(&cluster)
        .request_timeout(Duration::from_millis(80))
        .build()
        .await
        .unwrap();
    let mut request = pin!(client.execute("SELECT k FROM shop.carts", ()));
    tokio::select! {
        outcome = &mut request => panic!("ended early: {outcome:?}"),
        () = cluster.wait_until("the request arrives", || !cluster.seen().is_empty()) => {}
    }
    advance(Duration::from_millis(79)).await;
    assert_eq!(request.as_mut().now_or_never(), None);
    advance(Duration::from_millis(2)).await;
    assert_eq!(request.now_or_never(), Some(Err(ClientError::Timeout)));
}

#[tokio::test]
async fn request_with_idempotency_key_retries_until_outcome_is_known() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let cluster = MockCluster::start(2, {
        let asked = Arc::clone(&asked);
        move |_, request| {
            let Request::Execute(request) = request else {
                return void();
            };
            let options = request.options.clone().unwrap();
            let mut asked = asked.lock().unwrap();
            asked.push((options.operation, options.operation_repeated));
            match asked.len() {
                1 => Action::Refuse(RequestError::Server("it broke".to_owned())),
                2 => Action::Refuse(RequestError::WriteTimeout {
                    level: ConsistencyLevel::Quorum,
                    received: 0,
                    block_for: 2,
                    write_type: WriteType::Counter,
                }),
                3 | 4 => Action::Refuse(unavailable()),
                _ => void(),
            }
        }
    });
    let client = client(&cluster).await;
    let options = RequestOptions {
        operation: Some(Operation::new()),
        // Retries must be marked even if the caller declares the request idempotent.
        idempotent: Some(true),
        ..RequestOptions::default()
    };
    for _ in 0..2 {
        let add = Query::new("UPDATE visits SET c = c + 1 WHERE k = 1");
        client.query(add.options(options.clone())).await.unwrap();
    }
    let asked = asked.lock().unwrap();
    let repeated: Vec<bool> = asked.iter().map(|(_, repeated)| *repeated).collect();
    assert_eq!(repeated, [false, true, true, true, true, true], "RN3");
    assert!(
        asked
            .iter()
            .all(|(id, _)| id.len() == 16 && *id == asked[0].0)
    );
}

/// The table may be dropped before the second attempt, although the first attempt was applied.
#[tokio::test]
async fn rejected_retry_returns_error_of_first_attempt() {
    let first = AtomicBool::new(true);
    let broken = RequestError::Server("it broke".to_owned());
    let cluster = MockCluster::start(1, {
        let broken = broken.clone();
        move |_, request| match request {
            Request::Execute(_) if first.swap(false, Ordering::Relaxed) => {
                Action::Refuse(broken.clone())
            }
            Request::Execute(_) => Action::Refuse(RequestError::Invalid("no table".to_owned())),
            _ => void(),
        }
    });
    let client = client(&cluster).await;
    let options = RequestOptions {
        operation: Some(Operation::new()),
        ..RequestOptions::default()
    };
    let add = Query::new("UPDATE visits SET c = c + 1 WHERE k = 1").options(options);
    let outcome = client.query(add).await.map(drop);
    assert_eq!(outcome, Err(ClientError::Request(broken)));
}

/// Kills the coordinator of a hanging request. Returns the outcome and the number of attempts.
async fn kill_coordinator_mid_request(idempotent: bool) -> (Result<(), ClientError>, usize) {
    let first = AtomicBool::new(true);
    let mut cluster = MockCluster::start(3, move |_, _| {
        if first.swap(false, Ordering::Relaxed) {
            Action::Hang
        } else {
            void()
        }
    });
    let client = client(&cluster).await;
    let options = RequestOptions {
        idempotent: Some(idempotent),
        ..RequestOptions::default()
    };
    let asking = tokio::spawn({
        let client = client.clone();
        async move { client.query(Query::new("INSERT").options(options)).await }
    });
    cluster
        .wait_until("the request arrives", || cluster.executed_on().len() == 1)
        .await;
    cluster.kill(cluster.executed_on()[0]);
    let outcome = asking.await.unwrap();
    (outcome.map(|_| ()), cluster.executed_on().len())
}

/// **SN2**, **RN1**.
#[tokio::test]
async fn sent_request_is_retried_only_if_idempotent() {
    assert_eq!(kill_coordinator_mid_request(true).await, (Ok(()), 2));
    let (outcome, asked) = kill_coordinator_mid_request(false).await;
    assert!(
        matches!(outcome, Err(ClientError::Transport { .. })),
        "{outcome:?}"
    );
    assert_eq!(asked, 1);
}

#[tokio::test(start_paused = true)]
async fn unreachable_node_is_skipped_until_reconnected() {
    let _clock = hold_clock();
    let mut cluster = MockCluster::start(3, |_, request| answer(request));
    let client = client(&cluster).await;
    // The client has not connected to this node, so no request can have been sent to it.
    cluster.kill(1);
    for _ in 0..9 {
        client.execute("INSERT", ()).await.unwrap();
    }
    assert!(!cluster.executed_on().contains(&1));
    cluster.restart(1);
    // The background task reconnects within the maximum backoff, without delaying a request.
    advance(Duration::from_secs(2)).await;
    let start = Instant::now();
    while !cluster.executed_on().contains(&1) {
        assert!(start.elapsed() < HANG_LIMIT, "node 1 is not asked");
        client.execute("INSERT", ()).await.unwrap();
    }
}

#[tokio::test]
async fn no_host_available_names_every_node() {
    let mut cluster = MockCluster::start(2, |_, request| answer(request));
    let addresses = [cluster.address(0), cluster.address(1)];
    let client = client(&cluster).await;
    cluster.kill(0);
    cluster.kill(1);
    let outcome = client.execute("SELECT k FROM shop.carts", ()).await;
    let Err(ClientError::NoHostAvailable { tried }) = outcome else {
        panic!("{outcome:?}");
    };
    let named: BTreeSet<String> = tried.into_iter().map(|(address, _)| address).collect();
    assert_eq!(named, addresses.into());
    let nowhere = Client::connect(&cluster.address(0)).await;
    assert!(matches!(nowhere, Err(ClientError::NoHostAvailable { .. })));
}

#[tokio::test(start_paused = true)]
async fn cluster_subscription_fails_over_to_another_node() {
    let _clock = hold_clock();
    let mut cluster = MockCluster::start(2, |_, request| answer(request));
    let client = client(&cluster).await;
    cluster.kill(0);
    let mut changes = client.cluster_changes();
    // The second change shows that the new subscription stays active.
    for epoch in 2..4 {
        cluster.change(|snapshot| snapshot.nodes[0].up = false);
        let seen = changes.wait_for(|view| view.epoch == epoch && !view.nodes[0].up);
        tokio::time::timeout(Duration::from_secs(10), seen)
            .await
            .expect("the other node tells")
            .unwrap();
    }
}

/// Idempotent writes in four tasks while all nodes are killed and started one after another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_idempotent_statement_fails_in_a_rolling_restart() {
    let known = Arc::new(Mutex::new(BTreeSet::new()));
    let script = Arc::clone(&known);
    let mut cluster = MockCluster::start(3, move |node, request| {
        let mut known = script.lock().unwrap();
        match request {
            Request::Prepare(_) => {
                known.insert(node);
                prepared()
            }
            Request::Execute(_) if known.contains(&node) => Action::AnswerLater(
                Duration::from_millis(2),
                Response::Execute(proto::ExecuteResponse::default()),
            ),
            _ => Action::Refuse(RequestError::Unprepared(Bytes::from_static(&[7; 16]))),
        }
    });
    let client = client(&cluster).await;
    let statement = insert(&client).await;
    let (stop, done) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicUsize::new(0)),
    );
    let tasks: Vec<_> = (0..4_i32)
        .map(|task| {
            let (client, statement) = (client.clone(), statement.clone());
            let (stop, done) = (Arc::clone(&stop), Arc::clone(&done));
            tokio::spawn(async move {
                let mut key = task;
                while !stop.load(Ordering::Relaxed) {
                    client
                        .execute_prepared(&statement, (key, 1), RequestOptions::default())
                        .await?;
                    done.fetch_add(1, Ordering::Relaxed);
                    key += 4;
                }
                Ok::<_, ClientError>(())
            })
        })
        .collect();
    let make_progress = async |cluster: &MockCluster| {
        let target = done.load(Ordering::Relaxed) + 40;
        let is_reached = || done.load(Ordering::Relaxed) >= target;
        cluster.wait_until("more writes succeed", is_reached).await;
    };
    for node in 0..3 {
        make_progress(&cluster).await;
        cluster.kill(node);
        known.lock().unwrap().remove(&node);
        make_progress(&cluster).await;
        cluster.restart(node);
        let before = cluster.executed_on().iter().filter(|n| **n == node).count();
        cluster
            .wait_until("the node is asked again", || {
                cluster.executed_on().iter().filter(|n| **n == node).count() > before
            })
            .await;
    }
    stop.store(true, Ordering::Relaxed);
    for task in tasks {
        task.await.unwrap().unwrap();
    }
    assert!(done.load(Ordering::Relaxed) > 100);
}

/// **RN2**.
#[tokio::test]
async fn retried_write_keeps_its_timestamp() {
    let cluster = MockCluster::start(2, |node, _| match node {
        0 => Action::Refuse(RequestError::Overloaded("too much".to_owned())),
        _ => void(),
    });
    let client = client(&cluster).await;
    for _ in 0..4 {
        client.execute("INSERT", ()).await.unwrap();
    }
    let timestamps = cluster
        .executions()
        .into_iter()
        .map(|(node, request)| (node, request.options.unwrap().timestamp.unwrap()));
    let timestamps: Vec<(usize, i64)> = timestamps.collect();
    let distinct: BTreeSet<i64> = timestamps.iter().map(|(_, timestamp)| *timestamp).collect();
    assert_eq!(distinct.len(), 4);
    assert!(timestamps.is_sorted_by_key(|(_, timestamp)| *timestamp));
    client.execute("SELECT 1", ()).await.unwrap();
    let (_, read) = cluster.executions().pop().unwrap();
    assert_eq!(read.options.unwrap().timestamp, None, "reads need none");
}

#[tokio::test]
async fn missing_keyspace_fails_the_connection_only_with_use_keyspace() {
    let missing = || RequestError::Invalid("Keyspace 'shpo' does not exist".to_owned());
    let cluster = MockCluster::start(1, move |_, request| match request {
        Request::Execute(request)
            if request.statement == Some(Statement::Cql("USE \"shop\"".to_owned())) =>
        {
            execute(ResultKind::Keyspace("shop".to_owned()))
        }
        _ => Action::Refuse(missing()),
    });
    let client = builder(&cluster).use_keyspace("shop").build().await;
    assert_eq!(client.unwrap().keyspace().as_deref(), Some("shop"));
    let client = builder(&cluster).use_keyspace("shpo").build().await;
    assert_eq!(client.err(), Some(ClientError::Request(missing())));
    let client = builder(&cluster).keyspace("shpo").build().await;
    assert_eq!(client.unwrap().keyspace().as_deref(), Some("shpo"));
}

#[tokio::test]
async fn request_options_override_client_defaults() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = builder(&cluster)
        .consistency(ConsistencyLevel::Quorum)
        .page_size(50)
        .keyspace("shop")
        .client_timestamps(false)
        .request_timeout(Duration::from_secs(9))
        .build()
        .await
        .unwrap();
    client.execute("UPDATE", ()).await.unwrap();
    let options = RequestOptions {
        timeout: Some(Duration::from_secs(3)),
        consistency: Some(ConsistencyLevel::One),
        page_size: Some(7),
        keyspace: Some("other".to_owned()),
        timestamp: Some(5),
        receipt: true,
        ..RequestOptions::default()
    };
    let named = Values::named([("a", 1), ("b", 2)]);
    let query = Query::new("UPDATE").bind(named).options(options);
    client.query(query).await.unwrap();
    let executions = cluster.executions();
    let sent = |index: usize| executions[index].1.options.clone().unwrap();
    assert_eq!(sent(0).consistency(), proto::Consistency::Quorum);
    assert_eq!(
        (sent(0).page_size, sent(0).keyspace),
        (50, "shop".to_owned())
    );
    assert_eq!((sent(0).timestamp, sent(0).receipt), (None, false));
    assert_eq!(sent(0).timeout_micros, 9_000_000);
    assert_eq!(sent(1).timeout_micros, 3_000_000);
    assert_eq!(sent(1).consistency(), proto::Consistency::One);
    assert_eq!(
        (sent(1).page_size, sent(1).keyspace),
        (7, "other".to_owned())
    );
    assert_eq!((sent(1).timestamp, sent(1).receipt), (Some(5), true));
    assert_eq!(executions[1].1.names, ["a", "b"]);
}

#[tokio::test]
async fn use_keyspace_applies_to_all_clones() {
    let used = Statement::Cql("USE \"Shop\"".to_owned());
    let cluster = MockCluster::start(1, move |_, request| match request {
        Request::Execute(request) if request.statement.as_ref() == Some(&used) => {
            execute(ResultKind::Keyspace("Shop".to_owned()))
        }
        other => answer(other),
    });
    let client = client(&cluster).await;
    let clone = client.clone();
    client.use_keyspace("Shop").await.unwrap();
    clone.execute("INSERT", ()).await.unwrap();
    let (_, sent) = cluster.executions().pop().unwrap();
    assert_eq!(sent.options.unwrap().keyspace, "Shop");
    assert_eq!(clone.keyspace().as_deref(), Some("Shop"));
}

/// **SN1**, **SN3**.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multiplexed_requests_respect_in_flight_limit() {
    let cluster = MockCluster::start(1, |_, request| {
        let Request::Execute(request) = request else {
            panic!("only executions");
        };
        let echo = request.values[0].clone();
        let rows = proto::Rows {
            columns: vec![column("k")],
            rows: vec![proto::Row { values: vec![echo] }],
            paging_state: Bytes::new(),
        };
        Action::AnswerLater(
            Duration::from_millis(1),
            Response::Execute(proto::ExecuteResponse {
                result: Some(ResultKind::Rows(rows)),
                ..Default::default()
            }),
        )
    });
    let client = builder(&cluster).in_flight_max(32).build().await.unwrap();
    cluster.hold_answers(true);
    let tasks: Vec<_> = (0..2_000_i64)
        .map(|number| {
            let client = client.clone();
            tokio::spawn(async move {
                let result = client.execute("SELECT ?", (number,)).await.unwrap();
                assert_eq!(result.single::<i64>().unwrap(), number);
            })
        })
        .collect();
    cluster
        .wait_until("the limit is reached", || cluster.in_flight_max() >= 32)
        .await;
    cluster.hold_answers(false);
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(cluster.in_flight_max(), 32);
}

#[tokio::test]
async fn oversized_request_fails_without_breaking_session() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = client(&cluster).await;
    let outcome = client.execute("INSERT", (vec![0_u8; 64 << 20],)).await;
    assert!(matches!(outcome, Err(ClientError::InvalidArgument(_))));
    client.execute("INSERT", ()).await.unwrap();
    assert_eq!(cluster.executed_on().len(), 1);
}

#[tokio::test]
async fn unknown_local_datacenter_is_rejected() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let builder = builder(&cluster);
    let error = builder.datacenter("dc9").build().await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "no node is in the datacenter 'dc9'; known datacenters: dc1"
    );
    let nobody = Client::builder().build().await.unwrap_err();
    assert_eq!(nobody.to_string(), "expected at least one contact point");
}

#[tokio::test]
async fn closed_client_rejects_requests() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = client(&cluster).await;
    client.execute("INSERT", ()).await.unwrap();
    client.clone().close();
    assert_eq!(client.execute("INSERT", ()).await, Err(ClientError::Closed));
}

#[tokio::test]
async fn receipt_is_decoded_from_response() {
    let cluster = MockCluster::start(1, |_, _| {
        Action::Answer(Response::Execute(proto::ExecuteResponse {
            receipt: Some(proto::Receipt {
                epoch: 3,
                consistency: proto::Consistency::Quorum.into(),
                replication_factor: 3,
                block_for: 2,
                answered: 2,
                replicas: vec![proto::receipt::Replica {
                    host_id: node_id(0),
                    address: "127.0.0.1:7000".to_owned(),
                    asked: true,
                    alive: true,
                    answer: "data".to_owned(),
                    micros: 10,
                    ..Default::default()
                }],
                timestamp: 12,
                guarantee: "all is well".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        }))
    });
    let result = client(&cluster).await.execute("INSERT", ()).await.unwrap();
    let receipt = result.receipt.unwrap();
    assert_eq!(receipt.consistency, Some(ConsistencyLevel::Quorum));
    assert_eq!((receipt.block_for, receipt.answered), (2, 2));
    assert_eq!(receipt.timestamp, Some(12));
    assert_eq!(receipt.replicas[0].answer, "data");
}
