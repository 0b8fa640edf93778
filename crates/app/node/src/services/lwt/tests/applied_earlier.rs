//! Tests of writes that a round finds already applied.

use super::super::request::QueuedRequest;
use super::super::round::Rounds;
use super::*;
use crate::services::prepared::CachedStatement;
use quorate_lwt::RequestState;
use std::sync::Arc;

/// A competing leader has completed this leader's proposal at `ONE`, so nobody has waited for the third replica.
#[test]
fn preempted_write_is_acknowledged_only_at_its_level() {
    for (level, is_proposed, is_acknowledged) in
        [(All, true, false), (Quorum, true, true), (All, false, true)]
    {
        for shares_round in [false, true] {
            with_nodes(3, async |cluster| {
                cluster.create_table(3, DAY);
                let (lwt, now) = (cluster.node(1).lwt().clone(), cluster.node(1).now());
                let seconds = cluster.node(1).context().clock.now_in_seconds().0;
                let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
                let update = "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1";
                let first = asked(cluster, insert, seconds, false);
                let applied = cluster.node(2).lwt().serve_as_leader(first.clone()).await;
                assert!(matches!(applied, Answer::Applied(_)), "{applied:?}");

                let queue = |mut request: LeaderRequest| {
                    request.level = level;
                    let RequestKind::Write { statements, .. } = &request.kind else {
                        unreachable!()
                    };
                    let plan: Arc<CachedStatement> = lwt
                        .plan_again(&statements[0], &lwt.context.current_metadata())
                        .unwrap();
                    QueuedRequest::new(request, vec![(plan, Vec::new())], now)
                };
                let (again, answer) = queue(first.clone());
                if is_proposed {
                    assert!(again.with_state(RequestState::propose));
                }
                let mut second = asked(cluster, update, seconds, false);
                second.id.unique = Uuid::max();
                let (other, other_answer) = queue(second);
                let requests = [Some(again), shares_round.then_some(other)];
                let requests = requests.into_iter().flatten().collect();
                Rounds::new(lwt.clone(), first.instance)
                    .serve(requests)
                    .await;

                let case = format!("{level}, proposed: {is_proposed}, shared: {shares_round}");
                let (report, block_for) = match (answer.await.unwrap(), is_acknowledged) {
                    (Answer::Applied(report), true) => (report, 2),
                    (Answer::AppliedLate(report), false) => (report, 3),
                    (answer, _) => panic!("{case}: {answer:?}"),
                };
                assert_eq!(
                    (report.received, report.block_for),
                    (2, block_for),
                    "{case}"
                );
                assert_eq!(
                    report.steps.len(),
                    2,
                    "{case}: the round has proposed nothing for this request"
                );
                if shares_round {
                    assert!(
                        matches!(other_answer.await, Ok(Answer::Applied(_))),
                        "{case}"
                    );
                }
            });
        }
    }
}

/// A retry cannot tell whether a resolver has completed the transaction on majorities alone.
#[test]
fn retried_transaction_is_acknowledged_only_at_its_level() {
    // Key 1 has the lower token, so `ks.a` has the secondary.
    let text = "BEGIN TRANSACTION UPDATE ks.a SET v = 1 WHERE k = 1; UPDATE ks.b SET v = 1 WHERE k = 2; COMMIT TRANSACTION";
    for (policy, level, needs_every_replica) in [
        ("", Quorum, false),
        ("", One, false),
        ("", All, true),
        ("'read_quorum': 1", Quorum, true),
        ("'min_write_level': 'ALL'", Quorum, true),
    ] {
        with_nodes(3, async |cluster| {
            cluster.finalize();
            cluster.create_table(3, DAY);
            for (name, policy) in [("a", policy), ("b", "")] {
                let create = format!(
                    "CREATE TABLE ks.{name} (k int PRIMARY KEY, v int) WITH transactional_mode = 'full' AND consistency = {{{policy}}}"
                );
                cluster.publish(&cluster.changed(&create));
            }
            let key = restarts::new_key(cluster);
            cluster
                .execute_named(1, text, level, Some(key))
                .await
                .unwrap();
            cluster.sleep(Duration::from_millis(100)).await;
            let key = Operation {
                is_repeated: true,
                ..key
            };
            cluster
                .execute_named(2, text, level, Some(key))
                .await
                .unwrap();
            cluster.silence(3, true);
            let result = cluster.execute_named(2, text, level, Some(key)).await;
            assert_eq!(
                result.is_err(),
                needs_every_replica,
                "{policy}, {level}: {result:?}"
            );
        });
    }
}

#[test]
fn keyed_retry_delivers_the_write_to_the_replicas_that_its_level_needs() {
    with_nodes(3, async |cluster| {
        cluster.finalize();
        let table = cluster.create_table(3, DAY);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        let key = restarts::new_key(cluster);
        cluster.set_up(3, false);
        cluster
            .execute_named(1, insert, Quorum, Some(key))
            .await
            .unwrap();
        let rows = || cluster.node(3).context().engine().count(table.id);
        cluster.set_up(3, true);
        assert_eq!(rows(), 0);
        cluster
            .execute_named(1, insert, All, Some(key))
            .await
            .unwrap();
        assert!(rows() > 0);
    });
}

/// Gives `ks` these factors, without moving data.
fn set_factors(cluster: &TestCluster, factors: &str) {
    let alter = format!(
        "ALTER KEYSPACE ks WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}"
    );
    cluster.publish(&TestCluster::moved(cluster.changed(&alter)));
}

/// The replica in the second datacenter promises, but the round reads only the row of the condition.
#[test]
fn keyed_retry_does_not_count_a_promise_as_a_copy() {
    with_datacenters(2, 1, async |cluster| {
        cluster.finalize();
        cluster.create_table(3, DAY);
        set_factors(cluster, "'dc1': 2, 'dc2': 1");
        cluster.publish(
            &cluster.changed("CREATE TABLE ks.w (k int, c int, v int, PRIMARY KEY (k, c))"),
        );
        ask(
            cluster,
            1,
            "INSERT INTO ks.w (k, c, v) VALUES (1, 1, 1)",
            All,
        )
        .await
        .unwrap();
        let batch = "BEGIN BATCH UPDATE ks.w SET v = 1 WHERE k = 1 AND c = 5 IF v = null; \
            DELETE FROM ks.w WHERE k = 1 AND c < 2; APPLY BATCH";
        let key = restarts::new_key(cluster);
        cluster.set_up(3, false);
        cluster
            .execute_named(1, batch, LocalQuorum, Some(key))
            .await
            .unwrap();
        for _ in 0..2 {
            ask(
                cluster,
                1,
                "UPDATE ks.w SET v = 2 WHERE k = 1 AND c = 5 IF EXISTS",
                Quorum,
            )
            .await
            .unwrap();
        }
        cluster.set_up(3, true);
        cluster
            .execute_named(3, batch, LocalQuorum, Some(key))
            .await
            .unwrap();
        let read = ask(
            cluster,
            3,
            "SELECT v FROM ks.w WHERE k = 1 AND c = 1",
            LocalQuorum,
        )
        .await;
        assert_eq!(shown(&read.unwrap()), "");
    });
}

#[test]
fn local_level_is_quorum_for_a_transactional_table_without_local_replicas() {
    with_datacenters(2, 1, async |cluster| {
        cluster.finalize();
        cluster.create_table(3, DAY);
        set_factors(cluster, "'dc1': 2");
        for text in [
            "CREATE KEYSPACE both WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 1}",
            "CREATE TABLE both.a (k int PRIMARY KEY) WITH transactional_mode = 'full'",
            "CREATE TABLE ks.a (k int PRIMARY KEY) WITH transactional_mode = 'full'",
        ] {
            cluster.publish(&cluster.changed(text));
        }
        let text = "BEGIN TRANSACTION INSERT INTO ks.a (k) VALUES (1); INSERT INTO both.a (k) VALUES (1); COMMIT TRANSACTION";
        ask(cluster, 3, text, LocalQuorum).await.unwrap();
    });
}

#[test]
fn key_of_a_rejected_request_is_refused_with_that_cause() {
    let lwt = "UPDATE ks.a SET v = 2 WHERE k = 1 IF v = 1";
    let transaction = "BEGIN TRANSACTION LET a = (SELECT v FROM ks.a WHERE k = 1); IF a.v = 1 THEN \
         UPDATE ks.a SET v = 2 WHERE k = 1; UPDATE ks.a SET v = 2 WHERE k = 2; END IF COMMIT TRANSACTION";
    for text in [lwt, transaction] {
        with_nodes(3, async |cluster| {
            cluster.finalize();
            cluster.create_table(3, DAY);
            let create =
                "CREATE TABLE ks.a (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'";
            cluster.publish(&cluster.changed(create));
            let key = Operation {
                is_repeated: true,
                ..restarts::new_key(cluster)
            };
            let retry = async || cluster.execute_named(1, text, Quorum, Some(key)).await;
            retry().await.unwrap();
            let update = "UPDATE ks.a SET v = 1 WHERE k = 1";
            ask(cluster, 1, update, Quorum).await.unwrap();

            let error = retry().await.unwrap_err();
            assert!(!error.is_indeterminate(), "{error}");
            assert!(error.to_string().contains("with a new key"), "{error}");
            let read = "SELECT v FROM ks.a WHERE k = 1";
            assert_eq!(result_of(cluster, 1, read).await, "1");
        });
    }
}
