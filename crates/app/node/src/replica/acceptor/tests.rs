//! Tests of promises, their eviction, and their recovery after a restart.

use super::*;
use crate::Node;
use crate::testing::{Faults, TestWorld, host, with_nodes};
use futures_util::future::{Either, join, select};
use quorate_data::read::Selection;
use quorate_data::{ReadCommand, ReadTarget};
use quorate_types::{ConsistencyLevel, TableId};

const DAY: u32 = 86_400;
const SECOND: Duration = Duration::from_secs(1);

fn instance(table: TableId) -> PaxosInstance {
    PaxosInstance {
        table,
        key: Bytes::copy_from_slice(&1_i32.to_be_bytes()),
        datacenter: None,
    }
}

fn asked(instance: &PaxosInstance, ballot: Ballot) -> Prepare {
    Prepare {
        instance: instance.clone(),
        epoch: Epoch::NONE,
        ballot,
        knows: Ballot::NONE,
        requests: Vec::new(),
        reads: Vec::new(),
    }
}

fn ballot(node: &Node<TestWorld>, later: i64) -> Ballot {
    Ballot {
        micros: unix_micros(&node.context().clock).saturating_add_signed(later),
        proposer: host(1),
    }
}

#[test]
fn ballot_is_not_promised_twice() {
    with_nodes(1, async |cluster| {
        let instance = instance(cluster.create_table(1, DAY).id);
        let node = cluster.node(1);
        let acceptor = &node.replica().acceptor;
        let first = ballot(&node, 10);
        acceptor
            .prepare(node.replica(), asked(&instance, first))
            .await
            .unwrap();
        for later in [0, 10] {
            let refused = acceptor
                .prepare(node.replica(), asked(&instance, ballot(&node, later)))
                .await;
            assert_eq!(refused.unwrap_err(), Refusal::Preempted(first));
        }
        acceptor
            .prepare(node.replica(), asked(&instance, ballot(&node, 11)))
            .await
            .unwrap();
        let other = PaxosInstance {
            datacenter: Some(Bytes::from_static(b"dc1")),
            ..instance
        };
        acceptor
            .prepare(node.replica(), asked(&other, first))
            .await
            .unwrap();
    });
}

#[test]
fn promise_has_the_rows_that_were_written_while_its_state_was_read() {
    with_nodes(1, async |cluster| {
        let instance = instance(cluster.create_table(1, DAY).id);
        let node = cluster.node(1);
        let mut prepare = asked(&instance, ballot(&node, 10));
        prepare.reads.push(RoundRead {
            command: ReadCommand::all_of(
                (instance.table, node.context().epoch()),
                ReadTarget::Partition(instance.key.clone()),
                node.context().clock.now_in_seconds(),
                1 << 20,
            ),
            selection: Selection::Whole,
        });
        node.engine().set_faults(Faults {
            read_delay: Some((cluster.clone(), SECOND)),
            ..Faults::default()
        });
        let write = async {
            cluster.sleep(SECOND / 2).await;
            node.engine().set_faults(Faults::default());
            let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
            let one = ConsistencyLevel::One;
            cluster.execute(1, insert, one).await.unwrap();
        };
        let prepared = node.replica().acceptor.prepare(node.replica(), prepare);
        let (promise, ()) = join(Box::pin(prepared), Box::pin(write)).await;
        assert_eq!(promise.unwrap().rows[0].partitions.len(), 1, "RA2");
    });
}

#[test]
fn prepare_waits_for_the_write_of_a_proposal_whose_caller_was_dropped() {
    with_nodes(1, async |cluster| {
        let instance = instance(cluster.create_table(1, DAY).id);
        let node = cluster.node(1);
        let (acceptor, first) = (&node.replica().acceptor, ballot(&node, 10));
        let epoch = node.context().epoch();
        let mut mutation = Mutation::new(instance.table, epoch, instance.key.clone());
        write_promise(&mut mutation, None, first);
        node.engine().set_faults(Faults {
            writes_stall: true,
            ..Faults::default()
        });
        let proposed = acceptor.propose(node.replica(), instance.clone(), first, mutation.into());
        let ended = select(Box::pin(proposed), cluster.sleep(SECOND)).await;
        assert!(matches!(ended, Either::Right(_)), "RA3");
        drop(ended);
        let prepared = acceptor.prepare(node.replica(), asked(&instance, ballot(&node, 10)));
        let ended = select(Box::pin(prepared), cluster.sleep(SECOND)).await;
        assert!(matches!(ended, Either::Right(_)), "RA3");
    });
}

/// **RA1**.
#[test]
fn restart_treats_all_ballots_up_to_the_bound_as_promised() {
    with_nodes(1, async |cluster| {
        let instance = instance(cluster.create_table(1, DAY).id);
        let node = cluster.node(1);
        let first = ballot(&node, 10);
        let acceptor = &node.replica().acceptor;
        acceptor
            .prepare(node.replica(), asked(&instance, first))
            .await
            .unwrap();
        let again = Acceptor::open(node.world()).unwrap();
        let refused = again
            .prepare(node.replica(), asked(&instance, ballot(&node, 11)))
            .await;
        assert!(matches!(refused, Err(Refusal::Preempted(_))), "{refused:?}");
        // By now its clock has passed what it may have promised.
        again
            .prepare(node.replica(), asked(&instance, ballot(&node, 11)))
            .await
            .unwrap();
    });
}

/// After a restart, ballots can jump to the bound. With `follows_bound`, that happens every 300 ms.
#[test]
fn promise_bound_stays_within_two_seconds_of_the_clock() {
    for follows_bound in [false, true] {
        with_nodes(1, async |cluster| {
            let instance = instance(cluster.create_table(1, DAY).id);
            let node = cluster.node(1);
            let acceptor = &node.replica().acceptor;
            for _ in 0..20 {
                let mut ballot = ballot(&node, 10);
                if follows_bound {
                    ballot.micros = ballot.micros.max(acceptor.promise_bound.durable() + 1);
                }
                acceptor
                    .prepare(node.replica(), asked(&instance, ballot))
                    .await
                    .unwrap();
                cluster.sleep(Duration::from_millis(1)).await;
                let bound = PromiseBound::open(node.world()).unwrap().at_start();
                let lead = bound - unix_micros(&node.context().clock);
                assert!(bound >= ballot.micros);
                assert!(
                    (900_000..=2_000_000).contains(&lead),
                    "{follows_bound}: {lead}"
                );
                cluster.sleep(Duration::from_millis(300)).await;
            }
        });
    }
}

#[test]
fn promise_far_in_the_future_is_stored_in_the_partition() {
    with_nodes(1, async |cluster| {
        let instance = instance(cluster.create_table(1, DAY).id);
        let node = cluster.node(1);
        let far = ballot(&node, 1_000_000_000_000);
        let acceptor = &node.replica().acceptor;
        acceptor
            .prepare(node.replica(), asked(&instance, far))
            .await
            .unwrap();
        cluster.sleep(Duration::from_secs(5)).await;
        let again = Acceptor::open(node.world()).unwrap();
        let refused = again
            .prepare(node.replica(), asked(&instance, ballot(&node, 0)))
            .await;
        assert_eq!(refused.unwrap_err(), Refusal::Preempted(far));
        let other = PaxosInstance {
            key: Bytes::copy_from_slice(&2_i32.to_be_bytes()),
            ..instance
        };
        again
            .prepare(node.replica(), asked(&other, ballot(&node, 0)))
            .await
            .unwrap();
    });
}

#[test]
fn evicted_promises_are_still_honoured() {
    with_nodes(1, async |cluster| {
        let table = cluster.create_table(1, DAY).id;
        let node = cluster.node(1);
        let acceptor = &node.replica().acceptor;
        let first = ballot(&node, 0);
        let of = |key: u32| PaxosInstance {
            key: Bytes::copy_from_slice(&key.to_be_bytes()),
            ..instance(table)
        };
        for key in 0..PROMISES_MIN as u32 {
            acceptor
                .prepare(node.replica(), asked(&of(key), first))
                .await
                .unwrap();
        }
        cluster.sleep(PROMISE_KEPT * 2).await;
        acceptor
            .prepare(node.replica(), asked(&of(u32::MAX), ballot(&node, 0)))
            .await
            .unwrap();
        assert_eq!(acceptor.lock().promises.len(), 1);
        let refused = acceptor.prepare(node.replica(), asked(&of(1), first)).await;
        assert!(matches!(refused, Err(Refusal::Preempted(_))), "{refused:?}");
    });
}

#[test]
fn number_of_promises_in_memory_is_bounded() {
    with_nodes(1, async |cluster| {
        let table = cluster.create_table(1, DAY).id;
        let node = cluster.node(1);
        let now = unix_micros(&node.context().clock);
        let mut promise_table = PromiseTable {
            promises: HashMap::new(),
            floor: 0,
            full_at: PROMISES_MIN,
        };
        let count = 3 * PROMISES_MAX as u64;
        for number in 0..count {
            let instance = PaxosInstance {
                key: Bytes::copy_from_slice(&number.to_be_bytes()),
                ..instance(table)
            };
            // All within the last second.
            let promised = PartitionPromise::new(last_of(now - number));
            let promised = Arc::new(tokio::sync::Mutex::new(promised));
            promise_table.promises.insert(instance, promised);
        }
        promise_table.evict(now, now);
        assert!(promise_table.promises.len() <= PROMISES_MAX);
        let oldest = |promise: &Arc<tokio::sync::Mutex<PartitionPromise>>| {
            promise.try_lock().unwrap().promised.0.micros
        };
        let oldest = promise_table.promises.values().map(oldest).min();
        assert_eq!(
            oldest,
            Some(promise_table.floor + 1),
            "what is forgotten lies under the floor"
        );
    });
}

#[test]
fn promise_does_not_retain_the_buffer_of_its_message() {
    with_nodes(1, async |cluster| {
        let table = cluster.create_table(1, DAY).id;
        let node = cluster.node(1);
        let message = Bytes::from(vec![7; 1 << 20]);
        let instance = PaxosInstance {
            key: message.slice(..4),
            datacenter: Some(message.slice(4..8)),
            ..instance(table)
        };
        let acceptor = &node.replica().acceptor;
        let asked = asked(&instance, ballot(&node, 0));
        drop(instance);
        acceptor.prepare(node.replica(), asked).await.unwrap();
        assert_eq!(acceptor.lock().promises.len(), 1);
        assert!(message.is_unique());
    });
}

/// A clock that is behind at startup must not make the node claim to remember outcomes that it has lost.
#[test]
fn outcome_horizon_is_correct_after_the_clock_is_corrected() {
    with_nodes(1, async |cluster| {
        let instance = instance(cluster.create_table(1, DAY).id);
        let node = cluster.node(1);
        let acceptor = &node.replica().acceptor;
        let first = ballot(&node, 0);
        acceptor
            .prepare(node.replica(), asked(&instance, first))
            .await
            .unwrap();
        cluster.set_clocks_behind(Duration::from_mins(1));
        let again = Acceptor::open(node.world()).unwrap();
        cluster.sleep(Duration::from_secs(5)).await;
        cluster.set_clocks_behind(Duration::ZERO);
        let since = again.remembers_since(
            node.replica(),
            &OutcomeCache::default(),
            first.micros,
            false,
        );
        assert!(since >= first.micros);
    });
}

#[test]
fn promise_outlasts_the_eviction_of_a_later_ballot_that_was_not_stored() {
    for age in [Duration::ZERO, PROMISE_KEPT * 2] {
        with_nodes(1, async |cluster| {
            let instance = instance(cluster.create_table(1, DAY).id);
            let node = cluster.node(1);
            let acceptor = &node.replica().acceptor;
            let (earlier, promised) = (ballot(&node, 0), ballot(&node, 10));
            acceptor
                .prepare(node.replica(), asked(&instance, promised))
                .await
                .unwrap();
            // A prepare or a proposal whose write fails leaves this state.
            acceptor.of(&instance, 0).lock().await.promised.0 = ballot(&node, 1_000_000_000);
            cluster.sleep(age).await;
            acceptor.lock().evict(
                unix_micros(&node.context().clock),
                acceptor.promise_bound.durable(),
            );
            assert_eq!(acceptor.lock().promises.is_empty(), !age.is_zero());
            let refused = acceptor
                .prepare(node.replica(), asked(&instance, earlier))
                .await;
            assert!(matches!(refused, Err(Refusal::Preempted(_))), "{refused:?}");
        });
    }
}

#[test]
fn outcome_of_a_future_id_stays_unknown_after_a_movement_and_a_restart() {
    with_nodes(1, async |cluster| {
        cluster.finalize();
        let node = cluster.node(1);
        let replica = node.replica();
        let change = ballot(&node, 8_000_000).micros;
        replica.acceptor.ranges_have_moved(replica).await.unwrap();
        for acceptor in [&replica.acceptor, &Acceptor::open(node.world()).unwrap()] {
            let since = acceptor.remembers_since(replica, &OutcomeCache::default(), change, false);
            assert_eq!(since, change);
        }
    });
}

#[test]
fn restart_during_a_movement_counts_as_its_end() {
    with_nodes(2, async |cluster| {
        cluster.finalize();
        cluster.create_table(1, DAY);
        let alter = "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}";
        let node = cluster.node(1);
        node.replica()
            .clear_gained(&cluster.changed(alter))
            .await
            .unwrap();
        cluster.sleep(Duration::from_mins(1)).await;
        let change = unix_micros(&node.context().clock);
        let again = Acceptor::open(node.world()).unwrap();
        let since = again.remembers_since(node.replica(), &OutcomeCache::default(), change, false);
        assert_eq!(since, change);
    });
}
