//! Tests of LWTs on a few nodes: leaders, round trips, and outcomes when replicas do not reply.

mod applied_earlier;
mod budgets;
mod catching_up;
mod continuations;
mod expiry;
mod extracts;
mod forgets;
mod locks;
mod policies;
mod purging;
mod refusals;
mod restarts;
mod snapshots;
mod stand_ins;
mod undecided;

use crate::NodeConfig;
use crate::testing::{Faults, TestCluster, host, with_config, with_datacenters, with_nodes};
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_cluster::{Level, Metadata};
use quorate_coordinator::Receipt;
use quorate_data::paxos_state::{
    Answer, LeaderRequest, PaxosInstance, RequestId, RequestKind, Statement,
};
use quorate_query::ResultSet;
use quorate_request::{Execute, Frontend, Operation, Options, Outcome, Response};
use quorate_types::ConsistencyLevel::{All, LocalQuorum, LocalSerial, One, Quorum, Serial};
use quorate_types::{ConsistencyLevel, Epoch, NowInSeconds, RequestError, Token};
use std::time::Duration;
use uuid::Uuid;

const DAY: u32 = 86_400;

async fn ask(
    cluster: &TestCluster,
    node: u32,
    text: &str,
    level: ConsistencyLevel,
) -> Result<Response, RequestError> {
    let request = Execute {
        statement: quorate_request::Statement::Text(text.to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(level),
            receipt: true,
            ..Options::default()
        },
    };
    cluster.node(node).execute(request).await
}

fn shown(response: &Response) -> String {
    let Outcome::Rows(ResultSet { rows, .. }) = &response.outcome else {
        panic!("rows")
    };
    let value = |value: &Option<Bytes>| match value.as_deref() {
        None => "null".to_owned(),
        Some([truth]) => (*truth != 0).to_string(),
        Some(number) => i32::from_be_bytes(number.try_into().unwrap()).to_string(),
    };
    let row = |row: &Vec<Option<Bytes>>| row.iter().map(value).collect::<Vec<_>>().join(" ");
    rows.iter().map(row).collect::<Vec<_>>().join(" / ")
}

async fn result_of(cluster: &TestCluster, node: u32, text: &str) -> String {
    let response = ask(cluster, node, text, Quorum).await;
    shown(&response.unwrap_or_else(|error| panic!("{text}: {error}")))
}

fn receipt(response: &Response) -> &Receipt {
    response.receipt.as_ref().unwrap()
}

/// Returns the numbers of a partition's replicas in ring order. The first is its leader.
fn replicas(cluster: &TestCluster, key: i32) -> Vec<u32> {
    let metadata: std::sync::Arc<Metadata> = cluster.node(1).current_metadata();
    let keyspace = metadata.keyspace("ks").unwrap();
    let replicas = metadata.replicas(keyspace, Token::of_key(&key.to_be_bytes()));
    let number = |one: &std::sync::Arc<quorate_cluster::Replica>| {
        (1..=9).find(|number| host(*number) == one.host_id).unwrap()
    };
    replicas.natural.iter().map(number).collect()
}

#[test]
fn exactly_one_of_concurrent_inserts_applies() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        for key in 0..20 {
            let asked = (0..30).map(async |number| {
                let text =
                    format!("INSERT INTO ks.t (k, v) VALUES ({key}, {number}) IF NOT EXISTS");
                result_of(cluster, 1 + number % 3, &text).await
            });
            let returned = join_all(asked).await;
            let winner = returned.iter().position(|one| one == "true").unwrap();
            let lost = format!("false {key} {winner}");
            assert_eq!(
                returned.iter().filter(|one| **one == lost).count(),
                29,
                "{returned:?}"
            );
        }
    });
}

#[test]
fn lwt_sees_earlier_decisions_through_any_coordinator() {
    for (nodes, replicas) in [(1, 1), (3, 2), (3, 3), (5, 3), (5, 5)] {
        with_nodes(nodes, async |cluster| {
            cluster.create_table(replicas, DAY);
            let insert = "INSERT INTO ks.t (k, v) VALUES (1, 0) IF NOT EXISTS";
            assert_eq!(result_of(cluster, 1, insert).await, "true");
            for number in 0..20 {
                let next = number + 1;
                let text = format!("UPDATE ks.t SET v = {next} WHERE k = 1 IF v = {number}");
                let node = number % nodes + 1;
                assert_eq!(result_of(cluster, node, &text).await, "true", "{text}");
                assert_eq!(
                    result_of(cluster, node, &text).await,
                    format!("false {next}")
                );
                for level in [Serial, LocalSerial, Quorum] {
                    let other = (number + 1) % nodes + 1;
                    let read = ask(cluster, other, "SELECT v FROM ks.t WHERE k = 1", level).await;
                    assert_eq!(shown(&read.unwrap()), next.to_string(), "{level}");
                }
            }
        });
    }
}

#[test]
fn failed_conditions_and_reads_take_one_round_trip_and_writes_two() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        let leader = replicas(cluster, 1)[0];
        for (text, level, trips, wrote) in [
            (insert, Quorum, 2, true),
            (insert, Quorum, 1, false),
            ("SELECT v FROM ks.t WHERE k = 1", Serial, 1, false),
            (
                "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1",
                Quorum,
                2,
                true,
            ),
        ] {
            let answer = ask(cluster, leader, text, level).await.unwrap();
            let receipt = receipt(&answer);
            let decision = receipt.decision.as_ref().unwrap();
            assert_eq!(decision.round_trips, trips, "{text}");
            assert_eq!((decision.contentions, decision.serial_level), (0, Serial));
            assert_eq!(receipt.timestamp.is_some(), wrote, "{text}");
            assert_eq!((receipt.block_for, receipt.replication_factor), (2, 3));
            assert!(receipt.answered >= 2, "{receipt:?}");
        }
    });
}

#[test]
fn lwt_with_one_replica_takes_no_round_trip() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        for is_applied in [true, false] {
            let answer = ask(cluster, 1, insert, Quorum).await.unwrap();
            let receipt = receipt(&answer);
            assert_eq!(receipt.timestamp.is_some(), is_applied);
            assert_eq!(receipt.decision.as_ref().unwrap().round_trips, 0);
        }
    });
}

/// The leader and any other acceptor form a majority, so that acceptor applies the change at once.
#[test]
fn replicas_other_than_the_leader_write_a_change_once() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let applied = || [0, 1, 2].map(|at| cluster.node(replicas[at]).engine().applied());
        for number in 0..3 {
            let before = applied();
            let insert = format!("INSERT INTO ks.t (k, v) VALUES (1, {number})");
            let text = match number {
                0 => format!("{insert} IF NOT EXISTS"),
                _ => format!("UPDATE ks.t SET v = {number} WHERE k = 1 IF EXISTS"),
            };
            assert_eq!(result_of(cluster, replicas[0], &text).await, "true");
            cluster.sleep(Duration::from_secs(1)).await;
            let after = applied();
            let wrote = [0, 1, 2].map(|at| after[at] - before[at]);
            assert_eq!(wrote, [2, 1, 1], "{text}");
        }
    });
}

#[test]
fn page_of_a_serial_read_is_a_snapshot() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let table = "CREATE TABLE ks.u (k int, c int, v text, PRIMARY KEY (k, c))";
        cluster.publish(&cluster.changed(table));
        let replicas = replicas(cluster, 1);
        let (leader, other) = (replicas[0], replicas[1]);
        let long = "a".repeat(600 << 10);
        for c in 0..3 {
            let text = format!("INSERT INTO ks.u (k, c, v) VALUES (1, {c}, '{long}')");
            ask(cluster, other, &text, All).await.unwrap();
        }
        for c in 3..2_000 {
            let text = format!("INSERT INTO ks.u (k, c, v) VALUES (1, {c}, 'b')");
            ask(cluster, other, &text, All).await.unwrap();
        }
        // Replies are cut short where one replica still has rows that the others have deleted.
        fill_disks(cluster, &[leader], true);
        let delete = "DELETE FROM ks.u WHERE k = 1 AND c = 0";
        ask(cluster, other, delete, Quorum).await.unwrap();
        fill_disks(cluster, &[leader], false);
        for (text, expected) in [
            ("SELECT c FROM ks.u WHERE k = 1 LIMIT 3", "1 / 2 / 3"),
            (
                "SELECT c FROM ks.u WHERE k = 1 AND v = 'b' LIMIT 2 ALLOW FILTERING",
                "3 / 4",
            ),
        ] {
            let read = ask(cluster, 1, text, Serial).await.unwrap();
            assert_eq!(shown(&read), expected);
            assert_eq!(receipt(&read).parts, 1, "{text}");
        }
        let counted = ask(cluster, 1, "SELECT count(*) FROM ks.u WHERE k = 1", Serial).await;
        let counted = counted.unwrap();
        let Outcome::Rows(rows) = &counted.outcome else {
            panic!("rows")
        };
        assert_eq!(
            rows.rows[0][0].as_deref(),
            Some(&1_999_i64.to_be_bytes()[..])
        );
        assert_eq!(receipt(&counted).parts, 1);
    });
}

/// Replicas truncate one after another, and one that has done so must get no rows from the others.
#[test]
fn lwt_waits_for_a_truncation_in_progress() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        ask(cluster, 1, "INSERT INTO ks.t (k, v) VALUES (1, 1)", All)
            .await
            .unwrap();
        let emptied = cluster.changed("TRUNCATE ks.t");
        let truncate = |number: u32| TestCluster::publish_on(&cluster.node(number), &emptied);
        truncate(replicas[0]);
        let rest = async {
            cluster.sleep(Duration::from_millis(50)).await;
            truncate(replicas[1]);
            truncate(replicas[2]);
        };
        let text = "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1";
        let (refused, ()) =
            futures_util::future::join(result_of(cluster, replicas[0], text), rest).await;
        assert_eq!(refused, "false");
        let read = ask(cluster, 1, "SELECT v FROM ks.t WHERE k = 1", All).await;
        assert_eq!(shown(&read.unwrap()), "");
    });
}

#[test]
fn plain_writes_before_it_are_seen_even_those_of_the_future() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let ahead = "INSERT INTO ks.t (k, v) VALUES (1, 1) USING TIMESTAMP 1900000000000000";
        ask(cluster, 1, ahead, Quorum).await.unwrap();
        let text = "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1";
        let answer = ask(cluster, 2, text, Quorum).await.unwrap();
        assert_eq!(shown(&answer), "true");
        let [warning] = &answer.warnings[..] else {
            panic!("{:?}", answer.warnings)
        };
        assert!(warning.contains("in the future"), "{warning}");
        let read = ask(cluster, 3, "SELECT v FROM ks.t WHERE k = 1", Quorum).await;
        assert_eq!(
            shown(&read.unwrap()),
            "2",
            "an older timestamp loses silently"
        );
        let never = "DELETE FROM ks.t USING TIMESTAMP 9223372036854775807 WHERE k = 2";
        ask(cluster, 1, never, Quorum).await.unwrap();
        let text = "INSERT INTO ks.t (k, v) VALUES (2, 2) IF NOT EXISTS";
        let refused = ask(cluster, 1, text, Quorum).await.unwrap_err();
        assert!(
            refused.to_string().contains("maximum timestamp"),
            "{refused}"
        );
    });
}

#[test]
fn another_replica_decides_when_the_leader_is_lost() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let (leader, other) = (replicas[0], replicas[1]);
        assert_eq!(
            result_of(
                cluster,
                leader,
                "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS"
            )
            .await,
            "true"
        );
        cluster.silence(leader, true);
        cluster.set_up(leader, false);
        let text = "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1";
        assert_eq!(result_of(cluster, other, text).await, "true");
        assert_eq!(result_of(cluster, other, text).await, "false 2");
        // The replica gets a hint that includes the Paxos state.
        cluster.silence(leader, false);
        cluster.set_up(leader, true);
        let read = ask(cluster, leader, "SELECT v FROM ks.t WHERE k = 1", Serial).await;
        assert_eq!(shown(&read.unwrap()), "2");
    });
}

#[test]
fn unresponsive_replica_does_not_time_out_queued_rounds() {
    for (seconds, millis) in [((2, 5), 20), ((1, 1), 20), ((60, 5), 50), ((60, 60), 600)] {
        let config = NodeConfig {
            write_timeout: Duration::from_secs(seconds.0),
            read_timeout: Duration::from_secs(seconds.1),
            ..NodeConfig::default()
        };
        with_config(3, 0, &config, async |cluster| {
            cluster.create_table(3, DAY);
            cluster.publish(&cluster.changed("ALTER TABLE ks.t WITH speculative_retry = '5000ms'"));
            let replicas = replicas(cluster, 1);
            let leader = cluster.node(replicas[0]);
            let text = "UPDATE ks.t SET v = 1 WHERE k = 1 IF v = 2";
            let mut longest = Duration::ZERO;
            // One of the two is asked first.
            for silent in &replicas[1..] {
                cluster.silence(*silent, true);
                let begun = leader.now();
                assert_eq!(result_of(cluster, replicas[0], text).await, "false");
                longest = longest.max(leader.now().since(begun));
                let hurried = Execute {
                    statement: quorate_request::Statement::Text(text.to_owned()),
                    values: Vec::new(),
                    names: None,
                    options: Options {
                        timeout: Some(Duration::from_millis(40)),
                        ..Options::default()
                    },
                };
                assert_eq!(shown(&leader.execute(hurried).await.unwrap()), "false");
                // A round has writes of one level.
                let levels = [Quorum, One].into_iter().cycle().take(20);
                let line = levels.map(|level| ask(cluster, replicas[0], text, level));
                for answer in join_all(line).await {
                    assert_eq!(shown(&answer.unwrap()), "false");
                }
                cluster.silence(*silent, false);
            }
            assert_eq!(longest, Duration::from_millis(millis), "{seconds:?}");
        });
    }
}

#[test]
fn lwt_without_a_majority_fails_and_decides_nothing() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        for number in &replicas[1..] {
            cluster.set_up(*number, false);
        }
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        let refused = ask(cluster, replicas[0], text, One).await;
        assert!(
            matches!(
                refused,
                Err(RequestError::Unavailable {
                    level: Serial,
                    required: 2,
                    alive: 1,
                    ..
                })
            ),
            "{refused:?}"
        );
        for number in &replicas[1..] {
            cluster.set_up(*number, true);
            cluster.silence(*number, true);
        }
        let late = ask(cluster, replicas[0], text, One).await;
        assert!(
            matches!(
                late,
                Err(RequestError::ConditionalTimeout {
                    is_applied: false,
                    ..
                })
            ),
            "{late:?}"
        );
        let late = ask(
            cluster,
            replicas[0],
            "SELECT v FROM ks.t WHERE k = 1",
            Serial,
        )
        .await;
        assert!(
            matches!(late, Err(RequestError::ReadTimeout { .. })),
            "{late:?}"
        );
    });
}

#[test]
fn lwt_passes_a_leader_for_which_the_other_replicas_are_down() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let leader = cluster.node(replicas[0]);
        for other in &replicas[1..] {
            let liveness = &leader.context().liveness;
            liveness.set(host(*other), false, leader.now());
        }
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        assert_eq!(result_of(cluster, replicas[1], text).await, "true");
        assert_eq!(result_of(cluster, replicas[2], text).await, "false 1 1");
    });
}

/// While a replica's disk is full it promises and accepts nothing.
fn fill_disks(cluster: &TestCluster, numbers: &[u32], writes_fail: bool) {
    for number in numbers {
        cluster.node(*number).engine().set_faults(Faults {
            writes_fail,
            ..Faults::default()
        });
    }
}

/// Returns the ticket of an insert that only its leader accepted.
async fn accepted_by_one(cluster: &TestCluster, text: &str, leader: u32, others: &[u32]) -> String {
    fill_disks(cluster, others, true);
    let answer = ask(cluster, leader, text, One).await;
    fill_disks(cluster, others, false);
    match answer {
        Err(RequestError::ConditionalUnknown { ticket, .. }) => ticket,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_unknown_outcome_is_settled() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let (leader, others) = (replicas[0], &replicas[1..]);
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        let ticket = accepted_by_one(cluster, text, leader, others).await;
        // The leader is lost with the proposal that only it accepted.
        cluster.silence(leader, true);
        cluster.set_up(leader, false);
        let settle = format!("SETTLE {ticket}");
        assert_eq!(result_of(cluster, others[0], &settle).await, "false");
        cluster.silence(leader, false);
        cluster.set_up(leader, true);
        cluster.sleep(Duration::from_secs(30)).await;
        for node in &replicas {
            assert_eq!(
                result_of(cluster, *node, &settle).await,
                "false",
                "for ever"
            );
            let read = ask(cluster, *node, "SELECT v FROM ks.t WHERE k = 1", All).await;
            assert_eq!(shown(&read.unwrap()), "", "nothing comes back");
        }
        assert_eq!(result_of(cluster, leader, text).await, "true");
    });
}

#[test]
fn proposal_accepted_by_one_replica_is_reproposed() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let (leader, others) = (replicas[0], &replicas[1..]);
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        let ticket = accepted_by_one(cluster, text, leader, others).await;
        let settle = format!("SETTLE {ticket}");
        assert_eq!(result_of(cluster, leader, &settle).await, "true");
        assert_eq!(result_of(cluster, others[0], text).await, "false 1 1");
        assert_eq!(
            result_of(cluster, others[1], &settle).await,
            "true",
            "for ever"
        );
    });
}

/// Runs a statement with an operation id, as a first attempt or as a retry.
async fn named(
    cluster: &TestCluster,
    node: u32,
    text: &str,
    id: Uuid,
    is_repeated: bool,
) -> String {
    let operation = Operation {
        id,
        is_repeated,
        may_repeat_silently: false,
        is_first: true,
    };
    let done = cluster.execute_named(node, text, Quorum, Some(operation));
    shown(&done.await.unwrap_or_else(|error| panic!("{text}: {error}")))
}

#[test]
fn lwt_retried_with_same_operation_id_applies_once() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        assert_eq!(
            result_of(
                cluster,
                1,
                "INSERT INTO ks.t (k, v) VALUES (1, 0) IF NOT EXISTS"
            )
            .await,
            "true"
        );
        let id = cluster.node(1).context().clock.time_uuid();
        let text = "UPDATE ks.t SET v = 1 WHERE k = 1 IF v = 0";
        assert_eq!(named(cluster, 1, text, id, false).await, "true");
        for text in [
            "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1",
            "UPDATE ks.t SET v = 0 WHERE k = 1 IF v = 2",
        ] {
            assert_eq!(result_of(cluster, 2, text).await, "true");
        }
        // Its conditions hold again. Another leader is asked too.
        assert_eq!(named(cluster, 1, text, id, true).await, "true");
        cluster.silence(replicas[0], true);
        cluster.set_up(replicas[0], false);
        assert_eq!(named(cluster, replicas[1], text, id, true).await, "true");
        let read = ask(
            cluster,
            replicas[1],
            "SELECT v FROM ks.t WHERE k = 1",
            Serial,
        )
        .await;
        assert_eq!(shown(&read.unwrap()), "0", "it has happened once");
    });
}

/// Otherwise a client that reused an id by mistake would believe that it holds a lock.
#[test]
fn operation_id_cannot_be_reused_for_another_lwt() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let id = cluster.node(1).context().clock.time_uuid();
        for (text, expected) in [
            (
                "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS",
                "true",
            ),
            (
                "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS",
                "true",
            ),
            ("UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 9", "false 1"),
            (
                "INSERT INTO ks.t (k, v) VALUES (2, 1) IF NOT EXISTS",
                "true",
            ),
        ] {
            assert_eq!(named(cluster, 1, text, id, true).await, expected, "{text}");
        }
        let read = ask(cluster, 2, "SELECT v FROM ks.t WHERE k = 2", Serial).await;
        assert_eq!(shown(&read.unwrap()), "1", "it has happened");
    });
}

/// The failed condition of a possible retry is recorded, because another leader may still hold a copy.
#[test]
fn failed_condition_of_a_retried_lwt_is_recorded() {
    for is_repeated in [true, false] {
        with_nodes(3, async |cluster| {
            cluster.create_table(3, DAY);
            let replicas = replicas(cluster, 1);
            let text = "UPDATE ks.t SET v = 1 WHERE k = 1 IF v = 0";
            let operation = Some(Operation {
                id: cluster.node(1).context().clock.time_uuid(),
                is_repeated,
                // The driver may have done that by itself.
                may_repeat_silently: !is_repeated,
                is_first: false,
            });
            let refused = cluster.execute_named(replicas[0], text, Quorum, operation);
            assert_eq!(shown(&refused.await.unwrap()), "false");
            let insert = "INSERT INTO ks.t (k, v) VALUES (1, 0) IF NOT EXISTS";
            assert_eq!(result_of(cluster, 1, insert).await, "true");
            cluster.silence(replicas[0], true);
            cluster.set_up(replicas[0], false);
            let late = cluster.execute_named(replicas[1], text, Quorum, operation);
            let late = late.await;
            assert!(
                matches!(
                    late,
                    Err(RequestError::ConditionalTimeout {
                        is_applied: false,
                        ..
                    })
                ),
                "{late:?}"
            );
        });
    }
}

/// While a rejection is only re-proposed, a proposal in which the request was applied may still be chosen.
#[test]
fn undecided_condition_failure_is_not_reported_as_final() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let set = |paxos_state_fails| {
            for number in &replicas[1..] {
                cluster.node(*number).engine().set_faults(Faults {
                    paxos_state_fails,
                    ..Faults::default()
                });
            }
        };
        let id = cluster.node(1).context().clock.time_uuid();
        let repeated = async || {
            let text = "UPDATE ks.t SET v = 1 WHERE k = 1 IF v = 0";
            let operation = Operation {
                id,
                is_repeated: true,
                may_repeat_silently: false,
                is_first: true,
            };
            cluster
                .execute_named(replicas[0], text, Quorum, Some(operation))
                .await
        };
        let is_unknown = |returned: &Result<Response, RequestError>| {
            matches!(returned, Err(RequestError::ConditionalUnknown { .. }))
        };
        set(true);
        let returned = repeated().await;
        assert!(is_unknown(&returned), "{returned:?}");
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 0)";
        ask(cluster, replicas[0], insert, Quorum).await.unwrap();
        let returned = repeated().await;
        assert!(is_unknown(&returned), "{returned:?}");
        set(false);
        let returned = repeated().await;
        let has_not_happened = matches!(
            returned,
            Err(RequestError::ConditionalTimeout {
                is_applied: false,
                ..
            })
        );
        assert!(has_not_happened, "{returned:?}");
    });
}

/// Conditions see a row as deleted even if the insert before the deletion was still undecided.
#[test]
fn deletion_shadows_a_reproposed_change() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS";
        accepted_by_one(cluster, text, replicas[0], &replicas[1..]).await;
        let delete = "DELETE FROM ks.t WHERE k = 1";
        ask(cluster, replicas[1], delete, Quorum).await.unwrap();
        assert_eq!(result_of(cluster, replicas[0], text).await, "true");
    });
}

/// The two changes do not fit into one mutation.
#[test]
fn reproposed_change_may_need_its_own_round() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let table = "CREATE TABLE ks.u (k int, c int, v text, PRIMARY KEY (k, c))";
        cluster.publish(&cluster.changed(table));
        let replicas = replicas(cluster, 1);
        let long = "a".repeat(9 << 20);
        let insert =
            |c| format!("INSERT INTO ks.u (k, c, v) VALUES (1, {c}, '{long}') IF NOT EXISTS");
        accepted_by_one(cluster, &insert(1), replicas[0], &replicas[1..]).await;
        assert_eq!(result_of(cluster, replicas[0], &insert(2)).await, "true");
        // The leader's Paxos state names only the third change, so it must remember that it has the second too.
        accepted_by_one(cluster, &insert(3), replicas[0], &replicas[1..]).await;
        assert_eq!(result_of(cluster, replicas[0], &insert(4)).await, "true");
        let read = ask(cluster, 1, "SELECT c FROM ks.u WHERE k = 1", Serial).await;
        assert_eq!(shown(&read.unwrap()), "1 / 2 / 3 / 4");
    });
}

/// Returns another node's request to the leader of partition 1, with its own time.
fn asked(cluster: &TestCluster, text: &str, now: u32, was_sent: bool) -> LeaderRequest {
    LeaderRequest {
        instance: PaxosInstance {
            table: cluster.table().id,
            key: Bytes::copy_from_slice(&1_i32.to_be_bytes()),
            datacenter: None,
        },
        id: RequestId {
            micros: u64::from(now) * 1_000_000 + 1,
            unique: Uuid::nil(),
        },
        was_sent,
        may_redirect: false,
        epoch: Epoch::NONE,
        level: One,
        datacenter: Bytes::from_static(b"dc1"),
        timeout_micros: 1_000_000,
        kind: RequestKind::Write {
            now: NowInSeconds(now),
            now_millis: 0,
            is_batch: false,
            checks_expiry: quorate_data::field::Trailing(false),
            statements: vec![Statement {
                prepared: None,
                text: text.to_owned(),
                keyspace: None,
                values: Vec::new(),
            }],
        },
    }
}

/// Another leader may have accepted the request before the table was dropped.
#[test]
fn retried_lwt_that_became_invalid_has_an_unknown_outcome() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let node = cluster.node(1);
        for text in [
            "INSERT INTO ks.gone (k) VALUES (1) IF NOT EXISTS",
            "SELECT * FROM system.local",
        ] {
            let answer = node
                .lwt()
                .serve_as_leader(asked(cluster, text, 0, false))
                .await;
            assert!(matches!(answer, Answer::Invalid(_)), "{answer:?}");
            let answer = node
                .lwt()
                .serve_as_leader(asked(cluster, text, 0, true))
                .await;
            assert!(matches!(answer, Answer::Unknown(_)), "{answer:?}");
        }
    });
}

/// The client will read the view at `LOCAL_QUORUM` in its own datacenter.
/// **VN2**.
#[test]
fn remote_leader_waits_for_view_entries_in_the_clients_datacenter() {
    with_datacenters(3, 4, async |cluster| {
        for text in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 3}",
            "CREATE TABLE ks.t (k int PRIMARY KEY, v int)",
            "CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.t \
             WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
        ] {
            let mut metadata = cluster.changed(text);
            metadata.level = Level::NEWEST;
            cluster.publish(&metadata);
        }
        // In dc2, two replicas of the row and one of its view entry will reply.
        let of_row = replicas(cluster, 1);
        let other = (4..=7).find(|number| !of_row.contains(number)).unwrap();
        let value = (2..100)
            .find(|v| replicas(cluster, *v).contains(&other))
            .unwrap();
        let mut entry_replicas = replicas(cluster, value).into_iter();
        let both = entry_replicas.find(|number| *number > 3 && *number != other);
        cluster.silence(other, true);
        cluster.silence(both.unwrap(), true);
        let leader = cluster.node(1);
        let text = format!("UPDATE ks.t SET v = {value} WHERE k = 1 IF v != 0");
        for datacenter in ["dc1", "dc2"] {
            cluster.sleep(Duration::from_secs(20)).await;
            let ask = LeaderRequest {
                level: LocalQuorum,
                datacenter: Bytes::from_static(datacenter.as_bytes()),
                timeout_micros: 10_000_000,
                ..asked(
                    cluster,
                    &text,
                    leader.context().clock.now_in_seconds().0,
                    false,
                )
            };
            let answer = leader.lwt().serve_as_leader(ask).await;
            match (datacenter, &answer) {
                ("dc1", Answer::Applied(_)) | ("dc2", Answer::AppliedLate(_)) => {}
                _ => panic!("{datacenter}: {answer:?}"),
            }
        }
    });
}

/// The sender may not know of the dispute.
#[test]
fn leader_runs_no_round_while_the_time_is_disputed() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, DAY);
        let node = cluster.node(1);
        let clock = &node.context().clock;
        let text = "INSERT INTO ks.t (k) VALUES (1) IF NOT EXISTS";
        let request = asked(cluster, text, clock.now_in_seconds().0, false);
        clock.set_disputed(true);
        let refusal = Answer::Failed(clock.check_time_is_known().unwrap_err().to_string());
        assert_eq!(node.lwt().serve_as_leader(request).await, refusal);
        clock.set_disputed(false);
        assert_eq!(result_of(cluster, 1, text).await, "true");
    });
}

#[test]
fn request_that_every_leader_refuses_is_overloaded_and_names_the_cause() {
    with_nodes(2, async |cluster| {
        cluster.create_table(1, DAY);
        let leader = replicas(cluster, 1)[0];
        let node = cluster.node(leader);
        let insert = "INSERT INTO ks.t (k) VALUES (1) IF NOT EXISTS";
        node.context().clock.set_disputed(true);
        for (text, level) in [(insert, One), ("SELECT v FROM ks.t WHERE k = 1", Serial)] {
            let error = ask(cluster, 3 - leader, text, level).await.unwrap_err();
            assert!(matches!(error, RequestError::Overloaded(_)), "{error:?}");
            assert!(error.to_string().contains("clocks"), "{error}");
        }
        node.context().clock.set_disputed(false);
        assert_eq!(result_of(cluster, 3 - leader, insert).await, "true");
    });
}

/// Otherwise replicas and retries would evaluate the same request on different rows.
#[test]
fn expiry_is_evaluated_by_the_clock_of_the_clients_node() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let leader = cluster.node(replicas(cluster, 1)[0]);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1) USING TTL 10";
        ask(cluster, 1, insert, All).await.unwrap();
        let now = leader.context().clock.now_in_seconds().0;
        cluster.sleep(Duration::from_secs(20)).await;
        let text = "UPDATE ks.t SET v = 2 WHERE k = 1 IF v = 1";
        let late = leader
            .lwt()
            .serve_as_leader(asked(cluster, text, now + 20, false))
            .await;
        assert!(matches!(late, Answer::Rows(..)), "{late:?}");
        let early = leader
            .lwt()
            .serve_as_leader(asked(cluster, text, now, false))
            .await;
        assert!(matches!(early, Answer::Applied(_)), "{early:?}");
    });
}

#[test]
fn lwt_waiting_for_all_replicas_does_not_block_other_lwts() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let replicas = replicas(cluster, 1);
        cluster.node(replicas[2]).engine().set_faults(Faults {
            writes_stall: true,
            ..Faults::default()
        });
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 0) IF NOT EXISTS";
        let patient = ask(cluster, replicas[0], text, All);
        let others = async {
            cluster.sleep(Duration::from_millis(1)).await;
            let begun = cluster.node(1).now();
            let text = "UPDATE ks.t SET v = 1 WHERE k = 1 IF v = 0";
            assert_eq!(result_of(cluster, replicas[0], text).await, "true");
            cluster.node(1).now().since(begun)
        };
        let (patient, took) = futures_util::future::join(patient, others).await;
        assert!(
            matches!(
                patient,
                Err(RequestError::ConditionalTimeout {
                    is_applied: true,
                    ..
                })
            ),
            "{patient:?}"
        );
        assert!(took < Duration::from_millis(500), "{took:?}");
    });
}

#[test]
fn lwt_accepts_generated_keys() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        cluster.publish(&cluster.changed("CREATE TABLE ks.u (k uuid PRIMARY KEY, v int)"));
        for number in 1..=3 {
            let text = "INSERT INTO ks.u (k, v) VALUES (uuid(), 1) IF NOT EXISTS";
            assert_eq!(result_of(cluster, number, text).await, "true");
        }
        let read = ask(cluster, 1, "SELECT count(v) FROM ks.u", All)
            .await
            .unwrap();
        let Outcome::Rows(rows) = read.outcome else {
            panic!("rows")
        };
        assert_eq!(rows.rows[0][0].as_deref(), Some(&3_i64.to_be_bytes()[..]));
    });
}

#[test]
fn settle_rejects_an_invalid_ticket() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, DAY);
        let instance = PaxosInstance {
            table: table.id,
            key: Bytes::copy_from_slice(&1_i32.to_be_bytes()),
            datacenter: None,
        };
        // A leader that accepted this id would write with timestamps in the far future.
        let forged = instance.ticket(RequestId {
            micros: 1 << 62,
            unique: Uuid::nil(),
        });
        let refused = ask(cluster, 1, &format!("SETTLE 0x{forged:x}"), One).await;
        assert!(
            matches!(refused, Err(RequestError::Invalid(_))),
            "{refused:?}"
        );
        for text in ["SETTLE 0x", "SETTLE 0x0102", "SETTLE 'a'"] {
            let refused = ask(cluster, 1, text, One).await.unwrap_err();
            let is_clear = matches!(refused, RequestError::Invalid(_) | RequestError::Syntax(_));
            assert!(is_clear, "{text}: {refused:?}");
        }
    });
}

#[test]
fn serial_consistency_levels_are_validated() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        for (text, level, expected) in [
            (
                "INSERT INTO ks.t (k, v) VALUES (1, 1) IF NOT EXISTS",
                Serial,
                "SERIAL is not supported as conditional update commit consistency",
            ),
            (
                "INSERT INTO ks.t (k, v) VALUES (1, 1)",
                Serial,
                "You must use conditional updates for serializable writes",
            ),
            (
                "SELECT v FROM ks.t",
                Serial,
                "SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time",
            ),
            (
                "SELECT v FROM ks.t WHERE k IN (1, 2)",
                Serial,
                "SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time",
            ),
        ] {
            let refused = ask(cluster, 1, text, level).await.unwrap_err().to_string();
            assert!(refused.contains(expected), "{text}: {refused}");
        }
    });
}

#[test]
fn leader_that_lacks_the_epoch_passes_the_request_on() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, DAY);
        let order = replicas(cluster, 1);
        let metadata = cluster.changed("CREATE TABLE ks.other (k int PRIMARY KEY)");
        for number in &order[1..] {
            TestCluster::publish_on(&cluster.node(*number), &metadata);
        }
        // The node holds this lock while it exports a snapshot.
        let leader = cluster.node(order[0]);
        let _exporting = leader.metadata_service().log().lock().await;
        let started_at = leader.context().now();
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 0) IF NOT EXISTS";
        assert_eq!(result_of(cluster, order[2], insert).await, "true");
        let elapsed = leader.context().now().since(started_at);
        assert!(elapsed < Duration::from_millis(200), "{elapsed:?}");
    });
}

#[test]
fn read_limit_of_transactions_applies_neither_to_a_plain_select_nor_to_other_columns() {
    with_nodes(1, async |cluster| {
        cluster.finalize();
        cluster.create_table(1, DAY);
        cluster.publish(&cluster.changed(
            "CREATE TABLE ks.large (k int PRIMARY KEY, v int, t text) WITH transactional_mode = 'full'",
        ));
        for key in 1..=6 {
            let text = "x".repeat(800_000);
            let insert = format!("INSERT INTO ks.large (k, v, t) VALUES ({key}, 7, '{text}')");
            ask(cluster, 1, &insert, Quorum).await.unwrap();
        }
        let select = "SELECT v FROM ks.large WHERE k IN (1, 2, 3, 4, 5, 6)";
        assert_eq!(result_of(cluster, 1, select).await, ["7"; 6].join(" / "));
        let transaction = format!("BEGIN TRANSACTION {select}; COMMIT TRANSACTION");
        let selected = result_of(cluster, 1, &transaction).await;
        assert_eq!(selected, ["7"; 6].join(" / "));
        let transaction = transaction.replace("SELECT v", "SELECT t");
        let error = ask(cluster, 1, &transaction, Quorum).await.unwrap_err();
        assert!(error.to_string().contains("at most 4 MiB"), "{error}");
    });
}
