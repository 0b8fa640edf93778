//! Tests of rounds that one replica refuses or misses while another hangs. Node 3 leads, node 2 refuses, and node 1 hangs.

use super::continuations::{credit, is_continuation, message_in, open_accounts};
use super::*;
use crate::World;
use crate::replica::acceptor::Prepare;
use crate::testing::CallFault;
use futures_util::future::join;
use quorate_data::paxos_state::Message;
use quorate_internode::PeerRequest;
use quorate_types::Ballot;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs a transaction. From the first message that satisfies `is_phase`, node 1 hangs, and `refuse` runs before that
/// message reaches node 2.
fn assert_completes(
    partitions: usize,
    is_phase: fn(&PeerRequest) -> bool,
    refuse: impl AsyncFnOnce(&TestCluster, i32),
) {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        let has_begun = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_begun);
        cluster.set_call_faults(move |_, to, request| {
            flag.fetch_or(is_phase(request), Ordering::Relaxed);
            let millis = if to == host(1) { 60_000 } else { 5 };
            flag.load(Ordering::Relaxed)
                .then_some(CallFault::Delay(Duration::from_millis(millis)))
        });
        let interfere = async {
            while !has_begun.load(Ordering::Relaxed) {
                cluster.sleep(Duration::from_millis(1)).await;
            }
            refuse(cluster, keys[0]).await;
            cluster.sleep(Duration::from_millis(100)).await;
            cluster.node(3).context().silence.publish(vec![host(1)]);
        };
        let started = cluster.node(3).now();
        join(credit(cluster, 3, &keys[..partitions], Quorum), interfere).await;
        let took = cluster.node(3).now().since(started);
        assert!(took < Duration::from_secs(1), "{took:?}");
        let select = format!("SELECT v FROM ks.a WHERE k = {}", keys[0]);
        assert_eq!(result_of(cluster, 3, &select).await, "1");
    });
}

/// Like [`assert_completes`], but the first such message to node 2 is lost.
fn assert_survives_broken_call(partitions: usize, is_phase: fn(&PeerRequest) -> bool) {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        let has_broken = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_broken);
        cluster.set_call_faults(move |_, to, request| {
            if to == host(1) {
                (is_phase(request) || flag.load(Ordering::Relaxed))
                    .then_some(CallFault::Delay(Duration::from_mins(1)))
            } else {
                (is_phase(request) && !flag.swap(true, Ordering::Relaxed))
                    .then_some(CallFault::Broken)
            }
        });
        let find_silent = async {
            cluster.sleep(Duration::from_millis(100)).await;
            cluster.node(3).context().silence.publish(vec![host(1)]);
        };
        let started = cluster.node(3).now();
        join(credit(cluster, 3, &keys[..partitions], Quorum), find_silent).await;
        let took = cluster.node(3).now().since(started);
        assert!(has_broken.load(Ordering::Relaxed));
        assert!(took < Duration::from_secs(1), "{took:?}");
        let select = format!("SELECT v FROM ks.a WHERE k = {}", keys[0]);
        assert_eq!(result_of(cluster, 3, &select).await, "1");
    });
}

async fn preempt(cluster: &TestCluster, key: i32) {
    let node = cluster.node(2);
    let (lwt, metadata) = (node.lwt(), node.current_metadata());
    let key = Bytes::copy_from_slice(&key.to_be_bytes());
    let prepare = Prepare {
        instance: lwt.instance_of(metadata.table("ks", "a").unwrap(), key, Serial),
        epoch: metadata.epoch,
        ballot: Ballot {
            micros: node.world().unix_micros() as u64 + 1_000,
            proposer: host(2),
        },
        knows: Ballot::NONE,
        requests: Vec::new(),
        reads: Vec::new(),
    };
    assert!(
        lwt.replica
            .acceptor()
            .prepare(&lwt.replica, prepare)
            .await
            .is_ok()
    );
}

fn invalidate_plans(cluster: &TestCluster) {
    let alter = "ALTER TABLE ks.t WITH consistency = {'min_write_level': 'QUORUM'}";
    cluster.publish(&TestCluster::moved(cluster.changed(alter)));
}

fn is_prepare(request: &PeerRequest) -> bool {
    matches!(message_in(request), Some(Message::Prepare(_)))
}

fn is_proposal(request: &PeerRequest) -> bool {
    matches!(message_in(request), Some(Message::Propose(_)))
}

#[test]
fn preempted_prepare_does_not_wait_for_a_hung_replica() {
    assert_completes(1, is_prepare, preempt);
}

#[test]
fn broken_prepare_does_not_wait_for_a_hung_replica() {
    assert_survives_broken_call(1, is_prepare);
}

#[test]
fn broken_proposal_does_not_wait_for_a_hung_replica() {
    assert_survives_broken_call(1, is_proposal);
    assert_survives_broken_call(2, is_proposal);
}

#[test]
fn broken_continuation_does_not_wait_for_a_hung_replica() {
    assert_survives_broken_call(2, is_continuation);
}

#[test]
fn preempted_proposal_does_not_wait_for_a_hung_replica() {
    assert_completes(1, is_proposal, preempt);
}

#[test]
fn stale_proposal_does_not_wait_for_a_hung_replica() {
    assert_completes(1, is_proposal, async |cluster, _| invalidate_plans(cluster));
}

#[test]
fn stale_continuation_does_not_wait_for_a_hung_replica() {
    assert_completes(2, is_continuation, async |cluster, _| {
        invalidate_plans(cluster);
    });
}

#[test]
fn failed_calls_to_a_silent_replica_do_not_end_rounds() {
    for breaks in [false, true] {
        with_nodes(3, async |cluster| {
            let keys = open_accounts(cluster, 3, 3).await;
            cluster.node(3).context().silence.publish(vec![host(1)]);
            // The leader also asks node 1 for a promise, because that of node 2 is late.
            cluster.set_call_faults(move |_, to, _| {
                Some(match (to == host(1), breaks) {
                    (true, true) => CallFault::Broken,
                    (true, false) => CallFault::QueueFull,
                    (false, _) => CallFault::Delay(Duration::from_millis(100)),
                })
            });
            credit(cluster, 3, &keys, Quorum).await;
        });
    }
}

#[test]
fn silent_replica_is_awaited_if_the_other_keeps_failing() {
    with_nodes(3, async |cluster| {
        let keys = open_accounts(cluster, 3, 3).await;
        cluster.node(3).context().silence.publish(vec![host(1)]);
        cluster.set_call_faults(|_, to, request| {
            if to == host(1) {
                Some(CallFault::Delay(Duration::from_millis(100)))
            } else {
                is_proposal(request).then_some(CallFault::QueueFull)
            }
        });
        credit(cluster, 3, &keys[..1], Quorum).await;
    });
}

#[test]
fn preempted_proposal_waits_for_a_distant_replica() {
    with_nodes(3, async |cluster| {
        let [key, _] = open_accounts(cluster, 3, 3).await;
        cluster.set_call_faults(|_, to, request| {
            let millis = if to == host(1) { 400 } else { 20 };
            is_proposal(request).then_some(CallFault::Delay(Duration::from_millis(millis)))
        });
        let interfere = async {
            cluster.sleep(Duration::from_millis(10)).await;
            preempt(cluster, key).await;
        };
        let started = cluster.node(3).now();
        let update = format!("UPDATE ks.a SET v = 1 WHERE k = {key} IF v = 0");
        let response = join(ask(cluster, 3, &update, Quorum), interfere)
            .await
            .0
            .unwrap();
        assert!(cluster.node(3).now().since(started) >= Duration::from_millis(400));
        assert_eq!(receipt(&response).decision.as_ref().unwrap().contentions, 0);
    });
}
