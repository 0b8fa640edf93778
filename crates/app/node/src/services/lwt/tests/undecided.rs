//! Tests of undecided proposals that meet a repair or its watermark.

use super::continuations::message_in;
use super::*;
use crate::Node;
use crate::services::repair::session::{RepairSession, RepairTrigger};
use crate::testing::CallFault;
use futures_util::StreamExt;
use futures_util::future::join;
use quorate_cluster::DrainStep;
use quorate_data::paxos_state::Message;
use quorate_internode::RangeCommand;
use quorate_repair::{RepairTotals, WatermarkReport};
use quorate_types::TokenRange;
use std::cell::Cell;

const TWO_DAYS: Duration = Duration::from_hours(48);

fn with_table(nodes: u32, test: impl AsyncFnOnce(&TestCluster)) {
    with_nodes(nodes, async |cluster| {
        cluster.finalize();
        cluster.create_table(nodes, DAY);
        test(cluster).await;
    });
}

fn break_proposals(cluster: &TestCluster) {
    cluster.set_call_faults(|_, _, request| {
        matches!(message_in(request), Some(Message::Propose(_))).then_some(CallFault::Broken)
    });
}

/// Leaves undecided inserts of the rows 1 and 2, deletes row 1, and lets the grace period pass.
async fn abandon_inserts(cluster: &TestCluster, node: u32, serial_level: ConsistencyLevel) {
    break_proposals(cluster);
    for key in [1, 2] {
        let text = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1) IF NOT EXISTS");
        let request = Execute {
            statement: quorate_request::Statement::Text(text),
            values: Vec::new(),
            names: None,
            options: Options {
                consistency: Some(One),
                serial_consistency: Some(serial_level),
                ..Options::default()
            },
        };
        let answer = cluster.node(node).execute(request).await;
        assert!(matches!(
            answer,
            Err(RequestError::ConditionalUnknown { .. })
        ));
    }
    cluster.sleep(Duration::from_mins(1)).await;
    cluster.set_call_faults(|_, _, _| None);
    let deleted = ask(cluster, node, "DELETE FROM ks.t WHERE k = 1", All).await;
    deleted.unwrap();
    cluster.sleep(TWO_DAYS).await;
}

async fn repair(cluster: &TestCluster) -> RepairTotals {
    let (_, sums) = cluster.node(1).repairer().repair(&[cluster.table()]);
    let mut sums: Vec<RepairTotals> = sums.collect().await;
    sums.pop().unwrap()
}

async fn purge(cluster: &TestCluster) {
    cluster.sleep(Duration::from_mins(2)).await;
    for node in cluster.nodes() {
        node.tombstone_gc().compact(&cluster.table()).await.unwrap();
    }
}

/// Returns the values of the rows 1 and 2.
async fn values(cluster: &TestCluster, node: u32, level: ConsistencyLevel) -> Vec<String> {
    let mut values = Vec::new();
    for key in [1, 2] {
        let text = format!("SELECT v FROM ks.t WHERE k = {key}");
        values.push(shown(&ask(cluster, node, &text, level).await.unwrap()));
    }
    values
}

/// Sets a watermark without deciding any proposal, as release 0.5.0 does.
async fn set_watermark(cluster: &TestCluster) {
    for node in cluster.nodes() {
        let now = node.context().clock.now_in_seconds().0;
        let command = RangeCommand::SetWatermark(WatermarkReport {
            purge_before_secs: now - DAY,
            age_secs: 0,
            clock_secs: now,
        });
        let plan = (cluster.table().id, node.context().epoch());
        node.replica()
            .state_of_range(plan, TokenRange::FULL, command)
            .await
            .unwrap();
    }
}

fn watermark_of_row(cluster: &TestCluster, key: i32) -> u32 {
    let range = TokenRange::only(Token::of_key(&key.to_be_bytes()));
    let node = cluster.node(1);
    let watermark = node.replica().watermarks.newest(cluster.table().id, range);
    watermark.purge_before_secs
}

#[test]
fn repair_decides_a_proposal_that_one_replica_holds() {
    for nodes in [2, 3, 5] {
        with_table(nodes, async |cluster| {
            abandon_inserts(cluster, 1, Serial).await;
            assert_eq!(repair(cluster).await.failed, 0);
            assert!(watermark_of_row(cluster, 1) > 0);
            purge(cluster).await;
            for node in 1..=nodes {
                assert_eq!(values(cluster, node, One).await, ["", "1"], "PF3");
            }
            assert_eq!(values(cluster, 1, Serial).await, ["", "1"]);
        });
    }
}

#[test]
fn repair_decides_the_local_proposals_of_another_datacenter() {
    with_datacenters(3, 3, async |cluster| {
        cluster.finalize();
        for text in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 3}",
            "CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH gc_grace_seconds = 86400",
        ] {
            cluster.publish(&cluster.changed(text));
        }
        abandon_inserts(cluster, 4, LocalSerial).await;
        assert_eq!(repair(cluster).await.failed, 0);
        purge(cluster).await;
        assert_eq!(values(cluster, 1, LocalQuorum).await, ["", "1"]);
        assert_eq!(values(cluster, 4, LocalSerial).await, ["", "1"]);
    });
}

#[test]
fn proposal_that_cannot_be_decided_holds_the_watermark_and_is_reported() {
    with_table(3, async |cluster| {
        abandon_inserts(cluster, 1, Serial).await;
        let why = || cluster.node(1).repairer().status(&cluster.table()).why;
        break_proposals(cluster);
        assert!(repair(cluster).await.failed > 0);
        assert_eq!(watermark_of_row(cluster, 1), 0, "PF3");
        assert!(why().concat().contains("undecided LWT"), "{:?}", why());

        // The failed repair has copied the proposals, so the replicas are now equal.
        cluster.sleep(Duration::from_mins(1)).await;
        cluster.set_call_faults(|_, _, _| None);
        assert_eq!(repair(cluster).await.failed, 0);
        assert!(why().is_empty(), "{:?}", why());
        purge(cluster).await;
        assert_eq!(values(cluster, 1, Serial).await, ["", "1"]);
    });
}

#[test]
fn repair_finishes_beside_proposals_in_flight() {
    with_table(5, async |cluster| {
        cluster.sleep(TWO_DAYS).await;
        cluster.set_call_faults(|_, _, _| Some(CallFault::Delay(Duration::from_millis(2))));
        let is_done = Cell::new(false);
        let writers = (1..=4).map(async |key| {
            while !is_done.get() {
                let text = format!("UPDATE ks.t SET v = 1 WHERE k = {key} IF v != 0");
                assert_eq!(result_of(cluster, key, &text).await, "true");
            }
        });
        let repaired = async {
            let totals = repair(cluster).await;
            is_done.set(true);
            totals
        };
        let (_, totals) = join(join_all(writers), repaired).await;
        assert_eq!(totals.failed, 0);
        assert!((1..=4).all(|key| watermark_of_row(cluster, key) > 0));
    });
}

#[test]
fn condition_does_not_see_a_proposal_that_the_watermark_has_passed() {
    for is_purged in [false, true] {
        with_table(3, async |cluster| {
            abandon_inserts(cluster, 1, Serial).await;
            set_watermark(cluster).await;
            cluster.sleep(Duration::from_mins(2)).await;
            if is_purged {
                purge(cluster).await;
            }
            let update = "UPDATE ks.t SET v = 2 WHERE k = 1 IF EXISTS";
            assert_eq!(result_of(cluster, 1, update).await, "false", "PF4");
            assert_eq!(values(cluster, 1, Serial).await, ["", ""]);
            assert_eq!(values(cluster, 1, All).await, ["", ""]);
        });
    }
}

#[test]
fn repair_does_not_apply_a_proposal_that_the_watermark_has_passed() {
    with_table(3, async |cluster| {
        abandon_inserts(cluster, 1, Serial).await;
        set_watermark(cluster).await;
        purge(cluster).await;
        assert_eq!(repair(cluster).await.failed, 0);
        assert_eq!(values(cluster, 1, All).await, ["", ""], "PF4");
    });
}

async fn repair_as_a_restore_does(cluster: &TestCluster) {
    let node = cluster.node(1);
    let session = RepairSession {
        comparer: node.comparer(),
        table: cluster.table().id,
        epoch: node.context().epoch(),
        hosts: cluster.nodes().iter().map(Node::me).collect(),
        read_only: Vec::new(),
        trigger: RepairTrigger::Restore,
    };
    let mut left = Some(TokenRange::FULL);
    Box::pin(session.repair(&mut left, None)).await.unwrap();
}

#[test]
fn restore_discards_undecided_proposals() {
    with_table(3, async |cluster| {
        abandon_inserts(cluster, 1, Serial).await;
        repair_as_a_restore_does(cluster).await;
        assert_eq!(values(cluster, 1, Serial).await, ["", ""]);
    });
}

#[test]
fn restore_discards_undecided_proposals_of_a_formerly_transactional_table() {
    with_nodes(3, async |cluster| {
        cluster.finalize();
        for text in [
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'",
        ] {
            cluster.publish(&cluster.changed(text));
        }
        for key in [1, 2] {
            let text = format!("DELETE FROM ks.t WHERE k = {key}");
            ask(cluster, 1, &text, All).await.unwrap();
        }
        let disable = "ALTER TABLE ks.t WITH transactional_mode = 'off'";
        cluster.drain_to(DrainStep::Confirmed);
        cluster.publish(&cluster.changed(disable));
        abandon_inserts(cluster, 1, Serial).await;
        repair_as_a_restore_does(cluster).await;
        assert_eq!(values(cluster, 1, Serial).await, ["", ""]);
    });
}
