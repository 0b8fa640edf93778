//! Tests of the rebuild of a corrupt or restored table.

use super::*;
use crate::Condition;
use crate::testing::{TestCluster, host, with_nodes};
use futures_util::FutureExt;
use quorate_cluster::{Metadata, MovementChange, NodePosition, Transformation};
use quorate_gossip::{ApplicationState, Effect, WallSeconds};
use quorate_internode::RangeCommand;
use quorate_repair::WatermarkReport;
use quorate_types::{ConsistencyLevel, Token};
use std::pin::pin;

const KEYS: i32 = 200;

/// Runs a gossip exchange between two nodes, after which each considers the other up.
fn exchange_gossip(cluster: &TestCluster, numbers: [u32; 2]) {
    let nodes = numbers.map(|number| cluster.node(number));
    let address = |at: usize| nodes[at].identity().internode.clone();
    let (now, wall) = (
        nodes[0].now(),
        WallSeconds(nodes[0].context().unix_millis() / 1_000),
    );
    let first = nodes[0]
        .context()
        .gossip()
        .tick(now, wall, &mut || 0, &[address(1)]);
    let mut pending = vec![(0, first)];
    while let Some((from, effects)) = pending.pop() {
        let peer = 1 - from;
        for effect in effects {
            if let Effect::Send { to, message } = effect
                && to == address(peer)
            {
                let mut gossip = nodes[peer].context().gossip();
                pending.push((peer, gossip.receive(now, wall, &address(from), message)));
            }
        }
    }
    assert!(nodes[1].context().gossip().is_up(nodes[0].me()));
}

/// Returns the metadata after a node has received more tokens, which split the existing ranges.
fn with_more_tokens(metadata: &Metadata, host: HostId) -> Metadata {
    let node = &metadata.nodes[&host];
    let added = (-7..8).map(|step| Token::new((step << 60) + 12_345));
    let position = NodePosition {
        rack: node.rack.clone(),
        tokens: node.tokens.iter().copied().chain(added).collect(),
    };
    let reposition = Transformation::Movement(MovementChange::Reposition {
        positions: BTreeMap::from([(host, position)]),
        planned: metadata.epoch,
    });
    TestCluster::moved(metadata.apply(&reposition).unwrap().0)
}

#[test]
fn salvage_sends_rows_only_to_their_replicas_when_ranges_move_meanwhile() {
    with_nodes(3, async |cluster| {
        let (table, node) = (cluster.create_table(3, 86_400).id, cluster.node(1));
        for key in 0..KEYS {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
            let all = ConsistencyLevel::All;
            cluster.execute(1, &insert, all).await.unwrap();
        }
        cluster.publish(&TestCluster::moved(cluster.changed(
            "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
        )));
        exchange_gossip(cluster, [2, 1]);
        exchange_gossip(cluster, [3, 1]);
        let recovery = Recovery {
            service: node.recovery().clone(),
            last_logged: None,
        };
        // Only node 1 has rows. It has none in its first range, whose session the movement interrupts.
        let first = recovery.ranges_of(table)[0];
        for (number, range) in [(1, first), (2, TokenRange::FULL), (3, TokenRange::FULL)] {
            let node = cluster.node(number);
            node.engine().clear(table, vec![range]).await.unwrap();
        }

        let mut salvage = pin!(recovery.salvage(table));
        assert!(salvage.as_mut().now_or_never().is_none());
        let moved = with_more_tokens(&node.current_metadata(), host(3));
        cluster.publish(&moved);
        salvage.await;

        for number in [2, 3] {
            let tokens = (0..KEYS).map(|key| Token::of_key(&key.to_be_bytes()));
            let shared = tokens.filter(|token| {
                let set = moved.replicas_in(table, *token).unwrap();
                !first.contains(*token) && set.contains(host(1)) && set.contains(host(number))
            });
            let shared = shared.count();
            assert!(shared > 0);
            assert_eq!(cluster.node(number).engine().count(table), shared);
        }
    });
}

#[test]
fn restored_rows_are_removed_where_only_part_of_a_range_has_a_newer_watermark() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 0).id;
        for key in 0..KEYS {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1) USING TIMESTAMP 1");
            cluster
                .execute(1, &insert, ConsistencyLevel::All)
                .await
                .unwrap();
        }
        let token = Token::of_key(&7_i32.to_be_bytes());
        // The other replicas have deleted one row, repaired its token and purged the tombstone.
        let repaired = TokenRange::only(token);
        // Just before it, this node has the newer watermark and must wait for node 2.
        let waiting = TokenRange::only(Token::new(token.value() - 2));
        cluster.node(2).context().gossip().set(
            ApplicationState::Conditions,
            Condition::Fenced.name().to_owned(),
        );
        exchange_gossip(cluster, [2, 1]);
        exchange_gossip(cluster, [3, 1]);
        for (number, range) in [(1, waiting), (2, repaired), (3, repaired)] {
            let node = cluster.node(number);
            node.engine().clear(table, vec![range]).await.unwrap();
            let clock_secs = node.context().now_in_seconds().0;
            let set = RangeCommand::SetWatermark(WatermarkReport {
                purge_before_secs: clock_secs - 5_000,
                age_secs: 4_000,
                clock_secs,
            });
            node.replica()
                .state_of_range((table, node.context().epoch()), range, set)
                .await
                .unwrap();
        }
        let recovery = Recovery {
            service: cluster.node(1).recovery().clone(),
            last_logged: None,
        };
        let mut ranges = vec![TokenRange::FULL];
        let outcome = recovery.repair_ranges(table, &mut ranges).await;
        assert!(
            matches!(outcome, Err(RecoveryError::SourceOutdated { .. })),
            "{outcome:?}"
        );
        assert_eq!(ranges, [waiting]);
        assert_eq!(
            [1, 2, 3].map(|number| cluster.node(number).engine().count(table)),
            [KEYS as usize - 1; 3]
        );
    });
}
