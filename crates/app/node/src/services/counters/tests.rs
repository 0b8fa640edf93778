//! Counters on three nodes: sums, leaders that are gone, what nobody can know.

use super::*;
use crate::testing::Town;
use crate::testing::with_nodes;
use quorate_request::Outcome;
use quorate_request::Response;
use uuid::NoContext;
use uuid::Timestamp;
use uuid::Uuid;

const ADD: &str = "UPDATE ks.n SET c = c + 1 WHERE k = 1";

fn create_counters(town: &Town) {
    town.create_table(3, 864_000);
    town.tell(&town.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
}

/// The counter as all replicas have it; `None`: no row.
async fn value(town: &Town) -> Option<i64> {
    let select = "SELECT c FROM ks.n WHERE k = 1";
    let response = town
        .execute(1, select, ConsistencyLevel::All)
        .await
        .unwrap();
    let Outcome::Rows(rows) = response.outcome else {
        panic!("no rows");
    };
    let wire = rows.rows.first()?.first()?.clone()?;
    Some(i64::from_be_bytes(wire[..].try_into().unwrap()))
}

#[test]
fn increments_of_all_nodes_add_up() {
    with_nodes(3, async |town| {
        create_counters(town);
        for number in [1, 2, 3, 1] {
            let all = ConsistencyLevel::Quorum;
            town.execute(number, ADD, all).await.unwrap();
        }
        let many = (0..20).map(|index| town.execute(1 + index % 3, ADD, ConsistencyLevel::One));
        assert!(join_all(many).await.iter().all(Result::is_ok));
        assert_eq!(value(town).await, Some(24));
    });
}

#[test]
fn a_leader_that_missed_a_deletion_loses_no_later_increment() {
    for leader in 1..=3 {
        for reaches_majority in [true, false] {
            let mut config = crate::NodeConfig::default();
            config.hints.enabled = false;
            crate::testing::with_config(3, 0, &config, async |town| {
                create_counters(town);
                let (node, other) = (town.node(leader), leader % 3 + 1);
                let isolate = |is_up| {
                    (1..=3)
                        .filter(|number| *number != leader)
                        .for_each(|number| town.set_up(number, is_up));
                };
                // Without the others, this node has to lead.
                isolate(false);
                town.execute(leader, ADD, ConsistencyLevel::One)
                    .await
                    .unwrap();
                isolate(true);
                town.sleep(Duration::from_secs(1)).await;
                town.set_up(leader, false);
                let delete = "DELETE FROM ks.n WHERE k = 1";
                town.execute(other, delete, ConsistencyLevel::Quorum)
                    .await
                    .unwrap();
                town.set_up(leader, true);
                town.sleep(Duration::from_secs(1)).await;
                node.counter_service()
                    .inner()
                    .counters
                    .suspect_missed_deletions(node.context());

                isolate(reaches_majority);
                town.execute(leader, ADD, ConsistencyLevel::One)
                    .await
                    .unwrap();
                isolate(true);
                assert_eq!(value(town).await, Some(1), "CO4: node {leader}");
            });
        }
    }
}

#[test]
fn whoever_leads_next_has_heard_of_a_deletion() {
    with_nodes(3, async |town| {
        create_counters(town);
        for number in [1, 2, 3, 1, 2, 3] {
            for through in [1, 2, 3] {
                let one = ConsistencyLevel::One;
                town.execute(through, ADD, one).await.unwrap();
            }
            let delete = "DELETE FROM ks.n WHERE k = 1";
            let quorum = ConsistencyLevel::Quorum;
            town.execute(number, delete, quorum).await.unwrap();
            for through in [1, 2, 3] {
                town.execute(through, ADD, quorum).await.unwrap();
            }
            assert_eq!(value(town).await, Some(3));
        }
    });
}

#[test]
fn a_leader_that_is_down_is_passed_over() {
    with_nodes(3, async |town| {
        create_counters(town);
        town.execute(1, ADD, ConsistencyLevel::All).await.unwrap();
        for number in [1, 2, 3] {
            town.set_up(number, false);
            let through = 1 + number % 3;
            town.execute(through, ADD, ConsistencyLevel::Quorum)
                .await
                .unwrap();
            town.set_up(number, true);
        }
        assert_eq!(value(town).await, Some(4));
        let refused = town
            .execute(1, ADD, ConsistencyLevel::Any)
            .await
            .unwrap_err();
        assert_eq!(
            refused.to_string(),
            "Consistency level ANY is not yet supported for counter table n"
        );
    });
}

#[test]
fn what_nobody_can_know_is_a_timeout_that_drivers_do_not_repeat() {
    with_nodes(3, async |town| {
        create_counters(town);
        let mut unknown = 0;
        for silent in [1, 2, 3] {
            town.silence(silent, true);
            let through = 1 + silent % 3;
            if let Err(error) = town.execute(through, ADD, ConsistencyLevel::One).await {
                let is_counter = matches!(
                    error,
                    RequestError::WriteTimeout {
                        write_type: WriteType::Counter,
                        ..
                    }
                );
                assert!(is_counter, "{error}");
                unknown += 1;
            }
            town.silence(silent, false);
        }
        assert_eq!(unknown, 1, "one of them leads");
        let value = value(town).await.unwrap();
        assert!((2..=3).contains(&value), "CO1: {value}");
    });
}

#[test]
fn a_deleted_counter_is_counted_anew() {
    with_nodes(3, async |town| {
        create_counters(town);
        let quorum = ConsistencyLevel::Quorum;
        for through in [1, 2, 3] {
            town.execute(through, ADD, quorum).await.unwrap();
            town.execute(through, "DELETE c FROM ks.n WHERE k = 1", quorum)
                .await
                .unwrap();
            assert_eq!(value(town).await, None);
        }
        town.execute(2, ADD, quorum).await.unwrap();
        assert_eq!(value(town).await, Some(1));
    });
}

/// A new name, by the town's clock.
fn operation(town: &Town, node: u8) -> Operation {
    let micros = town.node(1).world().unix_micros() as u64;
    let time = Timestamp::from_unix(NoContext, micros / 1_000_000, 0);
    Operation {
        id: Uuid::new_v1(time, &[node; 6]),
        is_repeated: false,
        may_repeat_silently: false,
    }
}

const fn again(operation: Operation) -> Operation {
    let is_repeated = true;
    Operation {
        is_repeated,
        ..operation
    }
}

const fn is_unknown(outcome: &Result<Response, RequestError>) -> bool {
    matches!(
        outcome,
        Err(RequestError::WriteTimeout {
            write_type: WriteType::Counter,
            ..
        })
    )
}

#[test]
fn an_operation_is_counted_once_however_often_it_is_asked_for() {
    with_nodes(3, async |town| {
        create_counters(town);
        let one = ConsistencyLevel::One;
        for through in [1, 2, 3] {
            let operation = operation(town, through as u8);
            let ask = async |number, operation| {
                let asked = town.execute_named(number, ADD, one, operation);
                asked.await
            };
            ask(through, Some(operation)).await.unwrap();
            for number in [1, 2, 3] {
                ask(number, Some(again(operation))).await.unwrap();
            }
            assert_eq!(value(town).await, Some(i64::from(through)));
        }
    });
}

#[test]
fn a_late_attempt_at_an_operation_is_not_counted_after_another() {
    with_nodes(3, async |town| {
        create_counters(town);
        let quorum = ConsistencyLevel::Quorum;
        let mut expected = 0;
        for silent in [1, 2, 3] {
            let operation = operation(town, silent as u8);
            let through = 1 + silent % 3;
            town.silence(silent, true);
            let first = town.execute_named(through, ADD, ConsistencyLevel::One, Some(operation));
            let first = first.await;
            assert!(first.is_ok() || is_unknown(&first));
            let asked = town.execute_named(through, ADD, quorum, Some(again(operation)));
            assert_eq!(asked.await.is_ok(), first.is_ok(), "one cannot be asked");
            town.silence(silent, false);
            let asked = town.execute_named(silent, ADD, quorum, Some(again(operation)));
            asked.await.unwrap();
            expected += 1;
            assert_eq!(value(town).await, Some(expected));
            // The first attempt, which was long on its way.
            let late = town.execute_named(through, ADD, quorum, Some(operation));
            let late = late.await;
            assert!(late.is_ok() || is_unknown(&late));
            assert_eq!(value(town).await, Some(expected), "OP1");
        }
    });
}

#[test]
fn only_what_adds_to_counters_has_the_name_of_an_operation() {
    with_nodes(1, async |town| {
        create_counters(town);
        let quorum = ConsistencyLevel::Quorum;
        let mut name = operation(town, 1);
        let delete = "DELETE FROM ks.n WHERE k = 1";
        for text in [delete, "INSERT INTO ks.t (k, v) VALUES (1, 1)"] {
            let refused = town.execute_named(1, text, quorum, Some(name)).await;
            assert!(matches!(refused, Err(RequestError::Invalid(_))));
        }
        town.sleep(Duration::from_secs(301)).await;
        for id in [name.id, Uuid::from_u128(1)] {
            name.id = id;
            let refused = town.execute_named(1, ADD, quorum, Some(again(name))).await;
            assert!(matches!(refused, Err(RequestError::Invalid(_))));
        }
    });
}

#[test]
fn whoever_may_have_forgotten_an_operation_does_not_judge_it() {
    with_nodes(1, async |town| {
        let world = town.node(1).world().clone();
        let node = town.node(1);
        let first = &node.counter_service().inner().counters;
        assert_eq!(first.records, Records::All, "nothing was promised yet");
        let killed = Counters::open(&world).await.unwrap();
        assert!(killed.remembers_since(&world) > world.unix_micros(), "OP3");
        killed.close(&world).await.unwrap();
        let clean = Counters::open(&world).await.unwrap();
        assert!(
            clean.remembers_since(&world) > world.unix_micros(),
            "too early"
        );
        town.sleep(Duration::from_secs(311)).await;
        clean.close(&world).await.unwrap();
        let clean = Counters::open(&world).await.unwrap();
        assert_eq!(clean.records, Records::All);
    });
}

#[test]
fn what_is_refused_of_several_partitions_counts_in_none() {
    with_nodes(3, async |town| {
        town.create_table(1, 864_000);
        town.tell(&town.changed("CREATE TABLE ks.n (k int PRIMARY KEY, c counter)"));
        town.set_up(3, false);
        let add = "UPDATE ks.n SET c = c + 1 WHERE k IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10)";
        let one = ConsistencyLevel::One;
        let refused = town.execute(1, add, one).await.unwrap_err();
        assert!(
            matches!(refused, RequestError::Unavailable { .. }),
            "{refused}"
        );
        town.set_up(3, true);
        assert_eq!(value(town).await, None);
        town.execute(1, add, one).await.unwrap();
        assert_eq!(value(town).await, Some(1));
    });
}

#[test]
fn a_truncated_counter_is_counted_anew() {
    with_nodes(3, async |town| {
        create_counters(town);
        let quorum = ConsistencyLevel::Quorum;
        for _ in 0..2 {
            town.execute(1, ADD, quorum).await.unwrap();
            town.execute(1, ADD, quorum).await.unwrap();
            assert_eq!(value(town).await, Some(2));
            town.tell(&town.changed("TRUNCATE ks.n"));
        }
        assert_eq!(value(town).await, None);
    });
}

#[test]
fn only_a_clean_end_keeps_the_id_of_shards() {
    with_nodes(1, async |town| {
        let node = town.node(1);
        let world = node.world();
        let first = Counters::open(world).await.unwrap();
        town.sleep(Duration::from_secs(311)).await;
        first.close(world).await.unwrap();
        let second = Counters::open(world).await.unwrap();
        assert_eq!(first.shard.load_full(), second.shard.load_full());
        // No end at all.
        let third = Counters::open(world).await.unwrap();
        assert_ne!(second.shard.load_full(), third.shard.load_full(), "CO3");
    });
}

#[test]
fn a_name_means_one_statement() {
    with_nodes(3, async |town| {
        create_counters(town);
        let quorum = ConsistencyLevel::Quorum;
        let name = operation(town, 1);
        let ask = |text, name| town.execute_named(1, text, quorum, Some(name));
        ask(ADD, name).await.unwrap();
        let other = "UPDATE ks.n SET c = c + 10 WHERE k = 1";
        assert!(ask(other, name).await.is_err());
        assert!(ask(other, again(name)).await.is_err());
        ask(ADD, again(name)).await.unwrap();
        assert_eq!(value(town).await, Some(1));
    });
}
