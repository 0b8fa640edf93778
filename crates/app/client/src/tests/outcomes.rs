//! Tests of outcomes over several attempts, typed receipts, and the options of bounded reads and sessions.

use super::*;
use crate::{Failure, FailureCause, FailureReason, Flag, GuaranteeKind, Outcome, SessionToken};

fn refuse(error: &RequestError, outcome: &str) -> Action {
    Action::Answer(Response::Error(proto::Error {
        receipt: Some(Box::new(proto::Receipt {
            outcome: outcome.to_owned(),
            guarantee: format!("the node reports {outcome}"),
            ..Default::default()
        })),
        ..proto::Error::from(error)
    }))
}

/// Starts two nodes. The first attempt gets `first`, and all later ones fail without any effect.
fn failing_after(first: Action) -> MockCluster {
    let is_first = AtomicBool::new(true);
    MockCluster::start(2, move |_, _| {
        if is_first.swap(false, Ordering::SeqCst) {
            first.clone()
        } else {
            refuse(&unavailable(), "failed")
        }
    })
}

fn idempotent(cql: &str) -> Query {
    Query::new(cql).with_receipt().options(RequestOptions {
        idempotent: Some(true),
        ..RequestOptions::default()
    })
}

async fn failure_of(cluster: &MockCluster, query: Query) -> Failure {
    client(cluster).await.send(query).await.unwrap_err()
}

#[tokio::test]
async fn write_is_failed_only_if_every_attempt_had_no_effect() {
    let broken = RequestError::Server("broken".to_owned());
    for (cql, first, expected) in [
        ("INSERT", refuse(&unavailable(), "failed"), Outcome::Failed),
        (
            "INSERT",
            refuse(&broken, "indeterminate"),
            Outcome::Indeterminate,
        ),
        (
            "INSERT",
            refuse(&broken, "a future outcome"),
            Outcome::Indeterminate,
        ),
        (
            "INSERT",
            Action::Refuse(unavailable()),
            Outcome::Indeterminate,
        ),
        ("SELECT", Action::Refuse(broken.clone()), Outcome::Failed),
    ] {
        let cluster = failing_after(first.clone());
        let failure = failure_of(&cluster, idempotent(cql)).await;
        assert_eq!(cluster.executed_on().len(), 2, "{first:?}");
        assert_eq!(failure.error(), &ClientError::Request(unavailable()));
        assert_eq!(failure.outcome(), expected, "ATT1: {first:?}");
        assert_eq!(failure.receipt().unwrap().outcome(), expected);
    }
}

#[tokio::test]
async fn failure_has_the_explanation_that_follows_a_fixed_message() {
    let cluster = MockCluster::start(2, |_, _| {
        Action::Answer(Response::Error(proto::Error {
            message: format!("{}. Start node 3.", unavailable()),
            outcome: "failed".to_owned(),
            ..proto::Error::from(&unavailable())
        }))
    });
    let failure = failure_of(&cluster, Query::new("TRUNCATE")).await;
    assert_eq!(failure.error(), &ClientError::Request(unavailable()));
    assert_eq!(failure.explanation(), Some("Start node 3."));
    assert!(failure.to_string().ends_with("QUORUM. Start node 3."));

    let cluster = failing_after(refuse(&unavailable(), "failed"));
    let failure = failure_of(&cluster, Query::new("TRUNCATE")).await;
    assert_eq!(failure.explanation(), None);
}

#[tokio::test]
async fn failure_has_the_causes_that_are_no_failure_reasons() {
    let cluster = MockCluster::start(2, |_, _| {
        let mut error = proto::Error::from(&RequestError::WriteFailure {
            level: ConsistencyLevel::All,
            received: 0,
            block_for: 2,
            write_type: WriteType::Simple,
            failures: vec![
                ("a".to_owned(), FailureReason::Unknown),
                ("b".to_owned(), FailureReason::NodeDown),
            ],
        });
        "OVERLOADED".clone_into(&mut error.failures[0].reason);
        "indeterminate".clone_into(&mut error.outcome);
        Action::Answer(Response::Error(error))
    });
    let failure = failure_of(&cluster, Query::new("INSERT")).await;
    let expected = [("a".to_owned(), FailureCause::Overloaded)];
    assert_eq!(failure.causes(), expected);
}

#[tokio::test]
async fn write_is_indeterminate_if_a_connection_broke_before_the_last_attempt() {
    let mut cluster = failing_after(Action::Hang);
    let client = client(&cluster).await;
    let sending = tokio::spawn(async move { client.send(idempotent("INSERT")).await });
    cluster
        .wait_until("the write arrives", || !cluster.executed_on().is_empty())
        .await;
    cluster.kill(cluster.executed_on()[0]);
    let failure = sending.await.unwrap().unwrap_err();
    assert_eq!(failure.error(), &ClientError::Request(unavailable()));
    assert_eq!(failure.outcome(), Outcome::Indeterminate, "ATT1");
    let json = failure.receipt().unwrap().to_json();
    assert!(json.contains(r#""outcome":"indeterminate""#), "{json}");
    assert!(json.contains("another attempt may take effect"), "{json}");
}

#[tokio::test]
async fn write_that_timed_out_stays_indeterminate_when_its_key_is_sent_again() {
    let cluster = MockCluster::start(1, |_, _| {
        refuse(&RequestError::Invalid("no".to_owned()), "failed")
    });
    let operation = Operation::new();
    let update = |timeout| {
        Query::new("UPDATE").with_receipt().options(RequestOptions {
            operation: Some(operation.clone()),
            timeout: Some(timeout),
            ..RequestOptions::default()
        })
    };
    cluster.hold_answers(true);
    let first = failure_of(&cluster, update(Duration::from_millis(1))).await;
    assert_eq!(
        (first.error(), first.outcome()),
        (&ClientError::Timeout, Outcome::Indeterminate)
    );
    cluster.hold_answers(false);
    let second = failure_of(&cluster, update(HANG_LIMIT)).await;
    assert_eq!(second.receipt().unwrap().outcome(), Outcome::Indeterminate);
}

#[tokio::test]
async fn guarantees_are_typed_and_unknown_ones_are_left_out() {
    let cluster = MockCluster::start(1, |_, _| {
        let guarantees = [
            ("read_after_write", "datacenter", Some("dc1"), None),
            ("read_after_write", "cluster", None, None),
            ("bounded_staleness", "", None, Some(200_000)),
            ("linearizable", "rack", None, None),
            ("a_future_guarantee", "", None, None),
        ];
        let guarantees = guarantees.map(|(name, scope, datacenter, staleness_micros)| {
            proto::receipt::Guarantee {
                name: name.to_owned(),
                scope: scope.to_owned(),
                datacenter: datacenter.map(str::to_owned),
                staleness_micros,
            }
        });
        Action::Answer(Response::Execute(proto::ExecuteResponse {
            receipt: Some(proto::Receipt {
                guarantees: guarantees.into(),
                flags: vec!["approximate".to_owned()],
                ..Default::default()
            }),
            ..Default::default()
        }))
    });
    let response = client(&cluster).await.send("SELECT").await.unwrap();
    let receipt = response.receipt().unwrap();
    assert_eq!(
        receipt.summary(),
        "ok: read_after_write(datacenter dc1), read_after_write(cluster), bounded_staleness(200ms) [approximate]"
    );
    assert_eq!(
        receipt
            .get(GuaranteeKind::ReadAfterWrite)
            .unwrap()
            .datacenter(),
        None
    );
    assert_eq!(receipt.flags(), [Flag::Approximate]);
}

#[tokio::test]
async fn builder_methods_survive_options_and_only_sessions_send_a_token() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = client(&cluster).await;
    let bound = insert(&client)
        .await
        .bind((1, 2))
        .consistency(ConsistencyLevel::Two)
        .with_receipt()
        .max_staleness(Duration::MAX)
        .options(RequestOptions::default());
    client.session().send(bound).await.unwrap();
    client.send("SELECT").await.unwrap();
    let executions = cluster.executions();
    let [first, second] = [0, 1].map(|index: usize| executions[index].1.options.clone().unwrap());
    assert_eq!(first.consistency(), proto::Consistency::Two);
    assert_eq!(first.max_staleness_micros, Some(u64::MAX));
    assert!(first.receipt && first.session_token.is_some());
    assert!(second.max_staleness_micros.is_none() && second.session_token.is_none());
}

#[tokio::test]
async fn bounds_and_sessions_are_refused_if_a_node_would_ignore_them() {
    for (build, is_refused) in [
        ("0.1.0", true),
        ("0.3.0+level.3", true),
        ("0.4.0+level.4", false),
    ] {
        let cluster = MockCluster::start(2, |_, request| answer(request));
        cluster.change(|snapshot| snapshot.nodes[1].build = build.to_owned());
        let client = client(&cluster).await;
        client.send("SELECT").await.unwrap();
        let bounded = Query::new("SELECT").max_staleness(Duration::from_secs(1));
        for result in [
            client.send(bounded).await,
            client.session().send("INSERT").await,
        ] {
            let refusal = result.err().map(|failure| {
                (
                    failure.outcome(),
                    failure.to_string().contains("admin finalize"),
                )
            });
            assert_eq!(
                refusal,
                is_refused.then_some((Outcome::Failed, true)),
                "{build}"
            );
        }
    }
}

#[tokio::test]
async fn session_sends_a_partition_to_the_same_replica() {
    let cluster = MockCluster::start(3, |_, request| answer(request));
    cluster.change(|snapshot| {
        let replication = &mut snapshot.keyspaces[0].replication;
        replication.insert("replication_factor".to_owned(), "3".to_owned());
    });
    let session = client(&cluster).await.session();
    let insert = insert(&session).await;
    for key in (0..30).flat_map(|key| [key; 2]) {
        session.send(insert.bind((key, 0))).await.unwrap();
    }
    let nodes = cluster.executed_on();
    assert!(nodes.chunks(2).all(|pair| pair[0] == pair[1]), "{nodes:?}");
    assert_eq!(BTreeSet::from_iter(nodes).len(), 3);
}

#[test]
fn session_token_round_trips_through_text() {
    let token = SessionToken::from_bytes(&[0xfb, 0xff]);
    assert_eq!(token.to_string(), "-_8");
    for text in ["-_8", "-_8=\n"] {
        assert_eq!(text.parse::<SessionToken>().unwrap(), token);
    }
    let error = "not a token".parse::<SessionToken>().unwrap_err();
    assert!(error.to_string().contains("malformed"), "{error}");
}
