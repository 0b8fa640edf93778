//! Tests of the Lock step, and of the stored markers of locks.

use super::continuations::{credit, message_in, open_accounts};
use super::*;
use crate::coordinator::recorder::Recorder;
use crate::replica::markers::MarkerStore;
use crate::services::lwt::SerialRequest;
use crate::services::recovery::Recovery;
use crate::testing::{CallFault, Faults};
use futures_util::future::{join, select};
use quorate_cluster::markers_table_id;
use quorate_data::Mutation;
use quorate_data::paxos_state::{Lock, Message, Reads, Step, StepRequest, StepResult};
use quorate_engine::prelude::*;
use quorate_types::Deadline;

/// Sends node `leader` a step for a partition of `ks.a`, in an attempt of node 1 whose primary is key -1.
async fn send(cluster: &TestCluster, leader: u32, key: i32, unlocks: bool) -> Answer {
    let node = cluster.node(leader);
    let metadata = node.current_metadata();
    let instance_of = |key: i32| {
        let key = Bytes::copy_from_slice(&key.to_be_bytes());
        node.lwt()
            .instance_of(metadata.table("ks", "a").unwrap(), key, Serial)
    };
    let attempt = RequestId {
        micros: 1,
        unique: Uuid::nil(),
    };
    let step = if unlocks {
        Step::Finish {
            attempt,
            primary: instance_of(-1),
            write: None,
        }
    } else {
        Step::Lock {
            lock: Lock {
                attempt,
                is_write: true,
                granted: 0,
                epoch: metadata.epoch,
                coordinator: host(1),
                primary: instance_of(-1),
            },
            waits: false,
            reads: Reads::default(),
        }
    };
    let request = LeaderRequest {
        instance: instance_of(key),
        id: node.lwt().new_request_id(),
        was_sent: false,
        may_redirect: false,
        epoch: metadata.epoch,
        level: Quorum,
        datacenter: Bytes::from_static(b"dc1"),
        timeout_micros: 200_000,
        kind: RequestKind::Step(Box::new(StepRequest::new(0, step))),
    };
    node.lwt().serve_as_leader(request).await
}

fn is_locked(answer: &Answer) -> bool {
    matches!(answer, Answer::Step(result, ..) if matches!(**result, StepResult::Locked(_)))
}

#[test]
fn lock_is_written_once_on_each_replica() {
    for nodes in [3, 5] {
        with_nodes(nodes, async |cluster| {
            let [key, _] = open_accounts(cluster, nodes, 1).await;
            let writes = || -> Vec<usize> {
                let nodes = cluster.nodes();
                nodes
                    .iter()
                    .map(|node| node.context().engine().applied())
                    .collect()
            };
            let before = writes();
            assert!(is_locked(&send(cluster, 1, key, false).await));
            cluster.sleep(Duration::from_millis(100)).await;
            let with_marker: Vec<_> = before.iter().map(|count| count + 2).collect();
            assert_eq!(writes(), with_marker);
        });
    }
}

#[test]
fn lock_on_a_minority_is_not_granted_and_a_repeated_one_is() {
    with_nodes(3, async |cluster| {
        let keys @ [key, _] = open_accounts(cluster, 3, 3).await;
        cluster.set_call_faults(|_, _, request| {
            matches!(message_in(request), Some(Message::Propose(_))).then_some(CallFault::Broken)
        });
        for _ in 0..2 {
            let answer = send(cluster, 3, key, false).await;
            assert!(!is_locked(&answer), "TX4: {answer:?}");
        }
        let open = || {
            cluster
                .nodes()
                .into_iter()
                .map(|node| node.context().markers.open().len())
        };
        assert_eq!(open().collect::<Vec<_>>(), [0, 0, 1]);
        cluster.set_call_faults(|_, _, _| None);
        assert!(is_locked(&send(cluster, 3, key, false).await));
        cluster.sleep(Duration::from_millis(100)).await;
        assert_eq!(open().collect::<Vec<_>>(), [1, 1, 1]);
        send(cluster, 3, key, true).await;
        credit(cluster, 1, &keys, Quorum).await;
    });
}

#[test]
fn waiter_runs_as_soon_as_another_leader_releases_the_lock() {
    with_nodes(3, async |cluster| {
        let [key, _] = open_accounts(cluster, 3, 3).await;
        cluster.sleep(Duration::from_millis(10)).await;
        assert!(is_locked(&send(cluster, 1, key, false).await));
        let started = cluster.node(3).now();
        let release = async {
            cluster.sleep(Duration::from_millis(10)).await;
            send(cluster, 1, key, true).await
        };
        let select = format!("SELECT v FROM ks.a WHERE k = {key}");
        assert_eq!(join(result_of(cluster, 3, &select), release).await.0, "0");
        // Otherwise the leader would look at the lock again after 100 ms.
        let took = cluster.node(3).now().since(started).as_millis();
        assert!((10..50).contains(&took), "{took}");
    });
}

/// The group that a lock shares with finished transactions is deleted, at whichever cleanup the node restarts.
#[test]
fn marker_survives_restarts_and_the_deletion_of_its_group() {
    for cleanups in 0..5 {
        with_nodes(1, async |cluster| {
            open_accounts(cluster, 1, 1).await;
            for key in 0..10 {
                assert!(is_locked(&send(cluster, 1, key, false).await));
            }
            for key in 1..10 {
                send(cluster, 1, key, true).await;
            }
            for _ in 0..cleanups {
                let node = cluster.node(1);
                MarkerStore(node.context()).remove_obsolete().await.unwrap();
            }
            cluster.restart(1).await;
            let node = cluster.node(1);
            let store = MarkerStore(node.context());
            store.load(false).await.unwrap();
            let loaded = node.context().markers.open();
            assert!(loaded.iter().any(|marker| marker.key[..] == [0; 4]), "MK1");
            assert_eq!(
                loaded.len(),
                if cleanups < 3 { 10 } else { 1 },
                "{cleanups}"
            );
        });
    }
}

/// **MK2**.
#[test]
fn scan_for_lost_markers_is_repeated_after_a_restart() {
    with_nodes(1, async |cluster| {
        let [key, _] = open_accounts(cluster, 1, 1).await;
        assert!(is_locked(&send(cluster, 1, key, false).await));
        let node = cluster.node(1);
        node.context().engine().set_faults(Faults {
            writes_fail: true,
            ..Faults::default()
        });
        let error = MarkerStore(node.context()).load(true).await.unwrap_err();
        assert!(!node.context().markers.is_complete(), "{error}");
        assert_eq!(node.context().engine().count(markers_table_id()), 0);
        node.context().engine().set_faults(Faults::default());
        cluster.restart(1).await;
        let node = cluster.node(1);
        MarkerStore(node.context()).load(false).await.unwrap();
        assert_eq!(node.context().markers.open().len(), 1);
    });
}

/// **MK2**.
#[test]
fn lost_markers_are_found_if_recovery_ends_before_they_are_loaded() {
    with_nodes(1, async |cluster| {
        let [key, _] = open_accounts(cluster, 1, 1).await;
        assert!(is_locked(&send(cluster, 1, key, false).await));
        let node = cluster.node(1);
        node.context().engine().lose_log(markers_table_id());
        cluster.restart(1).await;

        let node = cluster.node(1);
        assert!(node.context().fence.is_raised());
        let lifted = async {
            while node.context().fence.is_raised() {
                cluster.sleep(Duration::from_millis(100)).await;
            }
        };
        let recovery = Recovery::run(node.recovery().clone());
        select(Box::pin(recovery), Box::pin(lifted)).await;
        assert_eq!(node.context().engine().lost_writes(), None);

        cluster.restart(1).await;
        let node = cluster.node(1);
        MarkerStore(node.context()).load(false).await.unwrap();
        assert_eq!(node.context().markers.open().len(), 1);
    });
}

#[test]
fn markers_are_found_after_adopting_other_metadata() {
    with_nodes(2, async |cluster| {
        let [key, _] = open_accounts(cluster, 2, 1).await;
        assert!(is_locked(&send(cluster, 1, key, false).await));
        let altered = |comment: &str| {
            let alter = format!("ALTER TABLE ks.t WITH comment = '{comment}'");
            let mut metadata = cluster.changed(&alter);
            metadata.extend_history(alter.as_bytes());
            metadata
        };
        cluster.publish(&altered("shared"));
        for (node, fork) in cluster.nodes().iter().zip(["x", "y"].map(altered)) {
            TestCluster::publish_on(node, &fork);
        }
        cluster.restart_adopting(1, Some(2)).await;
        let node = cluster.node(1);
        assert_eq!(node.context().engine().count(markers_table_id()), 0);
        MarkerStore(node.context()).load(false).await.unwrap();
        assert_eq!(node.context().markers.open().len(), 1);
    });
}

#[test]
fn old_hint_does_not_close_a_loaded_marker() {
    with_nodes(2, async |cluster| {
        let [key, _] = open_accounts(cluster, 2, 1).await;
        let update = format!("UPDATE ks.a SET v = 1 WHERE k = {key}");
        ask(cluster, 1, &update, All).await.unwrap();
        let mut calls = cluster.take_calls().into_iter();
        let old = calls.find_map(|(.., request)| match message_in(&request)? {
            Message::Propose(propose) => Some(Mutation::decode(propose.mutation).unwrap()),
            _ => None,
        });
        assert!(is_locked(&send(cluster, 1, key, false).await));
        cluster.restart(2).await;
        let node = cluster.node(2);
        let (store, markers) = (MarkerStore(node.context()), &node.context().markers);
        store.load(false).await.unwrap();

        node.replica()
            .apply_here(old.unwrap().into())
            .await
            .unwrap();
        store.remove_obsolete().await.unwrap();
        let [marker] = &markers.open()[..] else {
            panic!("the lock has no marker");
        };
        let partition = PaxosInstance {
            table: marker.table,
            key: marker.key.clone(),
            datacenter: None,
        };
        store.check_partition(&partition).await.unwrap();
        assert!(markers.open()[0].lock.is_some());

        cluster.sleep(Duration::from_secs(5)).await;
        send(cluster, 1, key, true).await;
        assert!(markers.open().is_empty());
    });
}

#[test]
fn closed_markers_are_removed_during_a_long_scan() {
    with_nodes(1, async |cluster| {
        let [key, _] = open_accounts(cluster, 1, 1).await;
        assert!(is_locked(&send(cluster, 1, key, false).await));
        send(cluster, 1, key, true).await;
        let node = cluster.node(1);
        assert_eq!(node.context().markers.lock().iter().count(), 1);
        node.context().engine().set_faults(Faults {
            read_delay: Some((cluster.clone(), Duration::from_secs(2))),
            ..Faults::default()
        });
        MarkerStore(node.context()).load(true).await.unwrap();
        assert_eq!(node.context().markers.lock().iter().count(), 0);
    });
}

/// A repeated Commit finds its write applied, so its receipt must not name the acceptors of its own round as holders.
#[test]
fn receipt_of_a_repeated_commit_claims_no_write() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        // The record stays, so that the Commit can be repeated.
        cluster.set_call_faults(|_, _, request| match message_in(request)? {
            Message::Request(request)
                if matches!(request.kind.step(), Some(Step::Forget { .. })) =>
            {
                Some(CallFault::Delay(Duration::from_mins(1)))
            }
            _ => None,
        });
        credit(cluster, 1, &keys, Quorum).await;
        let (instance, step) = cluster
            .take_calls()
            .into_iter()
            .find_map(|(.., request)| match message_in(&request)? {
                Message::Request(LeaderRequest {
                    instance,
                    kind: RequestKind::Step(step),
                    ..
                }) if matches!(step.step, Step::Commit(_)) => Some((instance, *step)),
                _ => None,
            })
            .unwrap();
        let node = cluster.node(1);
        let request = SerialRequest {
            metadata: node.current_metadata(),
            instance,
            serial_level: Serial,
            level: Quorum,
            started: node.now(),
            compiled_after: Duration::ZERO,
            deadline: Deadline(node.now().after(Duration::from_secs(1))),
            wants_receipt: true,
            recorder: Recorder::default(),
        };
        let mut identity = node.lwt().identity(None);
        let repeated = node
            .lwt()
            .send_step(&request, &mut identity, step, &[])
            .await;
        let result = repeated.reply.unwrap().result;
        assert!(
            matches!(
                result,
                StepResult::Committed {
                    rows: None,
                    record: Some(_)
                }
            ),
            "{result:?}"
        );
        let receipt = repeated.receipt.unwrap();
        assert_eq!(receipt.timestamp, None);
        let acknowledged = Some(quorate_coordinator::Answer::Acknowledged);
        assert!(
            receipt
                .replicas
                .iter()
                .all(|replica| replica.answer != acknowledged)
        );
    });
}
