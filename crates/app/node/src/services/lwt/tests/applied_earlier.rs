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
fn retried_transaction_is_acknowledged_only_if_majorities_suffice() {
    // Key 1 has the lower token, so `ks.a` has the secondary.
    let text = "BEGIN TRANSACTION UPDATE ks.a SET v = 1 WHERE k = 1; UPDATE ks.b SET v = 1 WHERE k = 2; COMMIT TRANSACTION";
    for (policy, level, is_acknowledged) in [
        ("", Quorum, true),
        ("", One, true),
        ("", All, false),
        ("'read_quorum': 1", Quorum, false),
        ("'min_write_level': 'ALL'", Quorum, false),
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
            match (
                cluster.execute_named(2, text, level, Some(key)).await,
                is_acknowledged,
            ) {
                (Ok(_), true)
                | (
                    Err(RequestError::ConditionalTimeout {
                        is_applied: true, ..
                    }),
                    false,
                ) => {}
                (result, _) => panic!("{policy}, {level}: {result:?}"),
            }
        });
    }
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
