//! Tests of the rebuild of a corrupt or restored table.

use super::*;
use crate::Condition;
use crate::context::peer_calls::PeerFailure;
use crate::services::repair::session::unseen::testing::{
    TRANSACTION_VALUE, assert_transaction_wins, create_table_with_ceiling, store_future_write,
    store_value,
};
use crate::testing::{TestCluster, TestWorld, host, with_nodes};
use futures_util::FutureExt;
use futures_util::future::{Either, join, select};
use quorate_cluster::{Metadata, MovementChange, NodePosition, Transformation};
use quorate_data::read::live_rows;
use quorate_data::{ReadCommand, ReadTarget};
use quorate_engine::ReadOrigin;
use quorate_gossip::{ApplicationState, Effect, Message, WallSeconds};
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
        WallSeconds(nodes[0].context().clock.unix_millis() / 1_000),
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
                && (to == address(peer) || matches!(message, Message::Syn { .. }))
            {
                let mut gossip = nodes[peer].context().gossip();
                pending.push((peer, gossip.receive(now, wall, &address(from), message)));
            }
        }
    }
    assert!(nodes[1].context().gossip().is_up(nodes[0].me()));
}

fn recovery_of(cluster: &TestCluster, number: u32) -> Recovery<TestWorld> {
    Recovery {
        service: cluster.node(number).recovery().clone(),
        last_logged: None,
    }
}

fn raise_fence(cluster: &TestCluster, number: u32) {
    let cause = Cause::LostWrites("restored".to_owned());
    cluster.node(number).context().fence.raise(cause);
}

/// Fences some of three nodes, and lets the others know.
fn fence(cluster: &TestCluster, numbers: &[u32]) {
    for number in numbers {
        raise_fence(cluster, *number);
        cluster.node(*number).context().gossip().set(
            ApplicationState::Conditions,
            Condition::Fenced.name().to_owned(),
        );
    }
    for pair in [[2, 1], [3, 1], [3, 2]] {
        exchange_gossip(cluster, pair);
    }
}

/// Sends a node a watermark that is already in effect and hides the tombstone of [`restore_deleted_row`].
async fn set_watermark(
    cluster: &TestCluster,
    number: u32,
    range: TokenRange,
) -> Result<(), PeerFailure> {
    let node = cluster.node(number);
    let clock_secs = node.context().clock.now_in_seconds().0;
    let set = RangeCommand::SetWatermark(WatermarkReport {
        purge_before_secs: clock_secs - 5_000,
        age_secs: 4_000,
        clock_secs,
    });
    let planned = (cluster.table().id, node.context().epoch());
    node.replica()
        .state_of_range(planned, range, set)
        .await
        .map(drop)
}

/// Creates a row that the `restored` nodes still have, and that the others deleted a day ago. Returns its token.
async fn restore_deleted_row(cluster: &TestCluster, restored: &[u32]) -> TokenRange {
    let (table, all) = (cluster.create_table(3, 0).id, ConsistencyLevel::All);
    let delete = "DELETE FROM ks.t WHERE k = 7";
    cluster.execute(3, delete, all).await.unwrap();
    let range = TokenRange::only(Token::of_key(&7_i32.to_be_bytes()));
    for number in restored {
        let node = cluster.node(*number);
        node.engine().clear(table, vec![range]).await.unwrap();
    }
    let insert = "INSERT INTO ks.t (k, v) VALUES (7, 1) USING TIMESTAMP 1";
    cluster.execute(3, insert, all).await.unwrap();
    cluster.sleep(Duration::from_hours(24)).await;
    range
}

/// Repairs the table on a fenced node. Fails if that does not end.
async fn recover(cluster: &TestCluster, number: u32) {
    let mut recovery = recovery_of(cluster, number);
    let (_, attempt) = recovery.service.context.fence.cause().unwrap();
    let repair = Box::pin(recovery.repair(vec![cluster.table().id], &[], attempt));
    let first = select(repair, Box::pin(cluster.sleep(10 * RETRY_PAUSE))).await;
    assert!(matches!(first, Either::Left(_)), "node {number} is stuck");
}

async fn assert_no_rows(cluster: &TestCluster) {
    for node in cluster.nodes() {
        let (epoch, now) = (
            node.context().epoch(),
            node.context().clock.now_in_seconds(),
        );
        let target = ReadTarget::Range(TokenRange::FULL);
        let command = ReadCommand::all_of((cluster.table().id, epoch), target, now, u32::MAX);
        for partition in node.engine().read(command).await.unwrap().partitions {
            let rows = live_rows(&partition, now).unwrap().rows;
            assert!(rows.is_empty(), "{} has the deleted row", node.me());
        }
    }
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
        let recovery = recovery_of(cluster, 1);
        // Only node 1 has rows. It has none in its first range, whose session the movement interrupts.
        let first = recovery.ranges_of(table)[0];
        for (number, range) in [(1, first), (2, TokenRange::FULL), (3, TokenRange::FULL)] {
            let node = cluster.node(number);
            node.engine().clear(table, vec![range]).await.unwrap();
        }

        let mut salvage = pin!(recovery.salvage(table, TokenRange::FULL));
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

/// **RC2**.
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
        for (number, range) in [(1, waiting), (2, repaired), (3, repaired)] {
            let node = cluster.node(number);
            node.engine().clear(table, vec![range]).await.unwrap();
            set_watermark(cluster, number, range).await.unwrap();
        }
        fence(cluster, &[1, 2]);
        let recovery = recovery_of(cluster, 1);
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

#[test]
fn watermark_that_rises_during_recovery_resurrects_no_row() {
    const LATENCY: Duration = Duration::from_millis(10);
    for (round_trips, is_whole_range) in (0..12).flat_map(|n| [(n, true), (n, false)]) {
        with_nodes(3, async |cluster| {
            let row = restore_deleted_row(cluster, &[1]).await;
            fence(cluster, &[1]);
            cluster.set_latency(LATENCY);
            let range = TokenRange::new(row.start() - 9, row.end()).unwrap();
            let (recovery, mut ranges) = (recovery_of(cluster, 1), vec![range]);
            let rise = async {
                cluster.sleep(LATENCY * round_trips + LATENCY / 2).await;
                let part = if is_whole_range { range } else { row };
                for number in [2, 3] {
                    set_watermark(cluster, number, part).await.unwrap();
                }
            };
            let table = cluster.table().id;
            let (first_try, ()) = join(recovery.repair_ranges(table, &mut ranges), rise).await;
            if first_try.is_err() {
                recovery.repair_ranges(table, &mut ranges).await.unwrap();
            }
            assert_no_rows(cluster).await;
        });
    }
}

#[test]
fn source_whose_fence_is_not_gossiped_yet_resurrects_no_row() {
    with_nodes(3, async |cluster| {
        let row = restore_deleted_row(cluster, &[1, 2]).await;
        set_watermark(cluster, 3, row).await.unwrap();
        fence(cluster, &[1]);
        raise_fence(cluster, 2);
        let (recovery, mut ranges) = (recovery_of(cluster, 1), vec![row]);
        let outcome = recovery
            .repair_ranges(cluster.table().id, &mut ranges)
            .await;
        assert!(
            matches!(outcome, Err(RecoveryError::SourceOutdated { .. })),
            "{outcome:?}"
        );
        fence(cluster, &[2]);
        join(recover(cluster, 1), recover(cluster, 2)).await;
        assert_no_rows(cluster).await;
    });
}

#[test]
fn fenced_node_refuses_a_newer_watermark_until_it_has_repaired_the_range() {
    with_nodes(3, async |cluster| {
        let row = restore_deleted_row(cluster, &[1]).await;
        fence(cluster, &[1]);
        set_watermark(cluster, 1, row).await.unwrap_err();
        recover(cluster, 1).await;
        set_watermark(cluster, 1, row).await.unwrap();
        raise_fence(cluster, 1);
        set_watermark(cluster, 1, TokenRange::FULL)
            .await
            .unwrap_err();
    });
}

/// **RC4**.
#[test]
fn nodes_that_each_have_a_newer_watermark_both_recover() {
    with_nodes(3, async |cluster| {
        let row = restore_deleted_row(cluster, &[1]).await;
        let other = TokenRange::only(Token::new(row.start() - 9));
        set_watermark(cluster, 1, other).await.unwrap();
        set_watermark(cluster, 2, row).await.unwrap();
        fence(cluster, &[1, 2]);
        join(recover(cluster, 1), recover(cluster, 2)).await;
        assert_no_rows(cluster).await;
    });
}

#[test]
fn recovery_does_not_wait_for_a_fenced_node_that_has_repaired_the_range() {
    with_nodes(3, async |cluster| {
        let row = restore_deleted_row(cluster, &[1, 2]).await;
        fence(cluster, &[1, 2]);
        recover(cluster, 2).await;
        set_watermark(cluster, 3, row).await.unwrap();
        recover(cluster, 1).await;
        assert_no_rows(cluster).await;
    });
}

#[test]
fn deferred_table_refuses_a_newer_watermark() {
    with_nodes(3, async |cluster| {
        let row = restore_deleted_row(cluster, &[1]).await;
        fence(cluster, &[1]);
        let mut recovery = recovery_of(cluster, 1);
        let (_, attempt) = recovery.service.context.fence.cause().unwrap();
        recovery
            .repair(Vec::new(), &[cluster.table().id], attempt)
            .await;
        set_watermark(cluster, 1, row).await.unwrap_err();
    });
}

#[test]
fn tombstone_gc_does_not_raise_the_watermark_of_an_unrepaired_range() {
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, 0), cluster.node(1));
        let watermark_after_gc = async || {
            node.tombstone_gc().compact(&table).await.unwrap();
            let (planned, range) = (
                (table.id, node.context().epoch()),
                TokenRange::only(Token::new(1)),
            );
            let state = node
                .replica()
                .state_of_range(planned, range, RangeCommand::GetState);
            state.await.unwrap().watermark.purge_before_secs
        };
        raise_fence(cluster, 1);
        assert_eq!(watermark_after_gc().await, 0);
        recover(cluster, 1).await;
        assert_ne!(watermark_after_gc().await, 0);
    });
}

/// **FN1**.
#[test]
fn read_that_was_planned_before_a_rebuild_does_not_see_the_emptied_table() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 0).id;
        let node = cluster.node(1);
        let context = node.context();
        let target = ReadTarget::Range(TokenRange::FULL);
        let repair = ReadCommand::all_of(
            (table, context.epoch()),
            target,
            context.clock.now_in_seconds(),
            u32::MAX,
        );
        let query = repair.clone().for_client(u32::MAX);
        context
            .fence
            .raise(Cause::Table(table, "corrupt".to_owned()));
        node.replica()
            .read_for(ReadOrigin::Node, query.clone())
            .await
            .unwrap();
        context
            .fence
            .prepare_to_delete_rows(node.world())
            .await
            .unwrap();
        let refusal = node
            .replica()
            .read_for(ReadOrigin::Node, query)
            .await
            .unwrap_err();
        assert_eq!(refusal.message, "the replica was fenced during the read");
        node.replica()
            .read_for(ReadOrigin::Node, repair)
            .await
            .unwrap();
    });
}

#[test]
fn rebuild_fetches_only_its_ranges_and_remembers_them_after_a_restart() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 86_400).id;
        for key in 0..KEYS {
            let insert = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
            cluster
                .execute(1, &insert, ConsistencyLevel::All)
                .await
                .unwrap();
        }
        let node = cluster.node(1);
        let stored = &node.context().fence;
        stored.raise(Cause::Table(table, "corrupt".to_owned()));
        for key in [7_i32, 8] {
            stored.add_damaged_ranges(
                table,
                &[TokenRange::only(Token::of_key(&key.to_be_bytes()))],
            );
        }
        stored.prepare_to_delete_rows(node.world()).await.unwrap();
        node.engine().discard(table).await.unwrap();
        fence(cluster, &[]);
        let (damaged, (_, attempt)) = (stored.damaged_ranges(), stored.cause().unwrap());
        let pending = BTreeMap::from([(table, damaged.clone())]);
        recovery_of(cluster, 1)
            .repair_pending(pending, &[], attempt)
            .await;
        assert_eq!(node.engine().count(table), 2);
        cluster.restart(1).await;
        assert_eq!(cluster.node(1).context().fence.damaged_ranges(), damaged);
    });
}

#[test]
fn restarted_node_remembers_that_recovery_has_deleted_rows() {
    with_nodes(3, async |cluster| {
        let row = restore_deleted_row(cluster, &[1]).await;
        set_watermark(cluster, 3, row).await.unwrap();
        fence(cluster, &[1]);
        recover(cluster, 1).await;
        cluster.restart(1).await;
        let node = cluster.node(1);
        let fence = &node.context().fence;
        assert!(fence.has_emptied(cluster.table().id));
        assert_eq!(fence.cause().unwrap().0.description(), "restored");
    });
}

#[test]
fn rebuild_keeps_the_only_copy_of_an_old_row_in_a_repaired_range() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 0).id;
        let insert = "INSERT INTO ks.t (k, v) VALUES (7, 1) USING TIMESTAMP 1";
        cluster
            .execute(1, insert, ConsistencyLevel::All)
            .await
            .unwrap();
        let row = TokenRange::only(Token::of_key(&7_i32.to_be_bytes()));
        for number in [2, 3] {
            cluster
                .node(number)
                .engine()
                .clear(table, vec![row])
                .await
                .unwrap();
            set_watermark(cluster, number, row).await.unwrap();
        }
        let cause = Cause::Table(table, "corrupt".to_owned());
        cluster.node(1).context().fence.raise(cause);
        fence(cluster, &[]);
        recover(cluster, 1).await;
        assert_eq!(
            [1, 2, 3].map(|number| cluster.node(number).engine().count(table)),
            [1; 3]
        );
    });
}

/// **RC6**.
#[test]
fn future_write_in_a_restored_directory_does_not_override_a_transaction() {
    for has_newer_watermark in [false, true] {
        with_nodes(3, async |cluster| {
            let ceiling = create_table_with_ceiling(cluster, 3);
            store_future_write(cluster, 1).await;
            let row = TokenRange::only(Token::of_key(&1_i32.to_be_bytes()));
            for number in [2, 3] {
                store_value(cluster, number, TRANSACTION_VALUE, ceiling + 1).await;
                if has_newer_watermark {
                    set_watermark(cluster, number, row).await.unwrap();
                }
            }
            fence(cluster, &[1]);
            let (recovery, mut ranges) = (recovery_of(cluster, 1), vec![row]);
            let table = cluster.table().id;
            recovery.repair_ranges(table, &mut ranges).await.unwrap();
            assert_transaction_wins(cluster).await;
        });
    }
}

/// **RC6**.
#[test]
fn unseen_write_is_kept_until_a_source_has_space_for_it() {
    with_nodes(3, async |cluster| {
        create_table_with_ceiling(cluster, 3);
        store_future_write(cluster, 1).await;
        fence(cluster, &[1]);
        let table = cluster.table().id;
        let holders = || [1, 2, 3].map(|number| cluster.node(number).engine().count(table) > 0);
        let row = TokenRange::only(Token::of_key(&1_i32.to_be_bytes()));
        let recovery = recovery_of(cluster, 1);
        let epoch = cluster.node(1).context().epoch();
        let mut session = recovery.session(table, epoch, vec![host(2), host(3)]);
        session.read_only = vec![host(2), host(3)];
        let lowered = Box::pin(lower_unseen_writes(&session, row)).await;
        let reason = lowered.unwrap_err().reason;
        assert_eq!(reason, quorate_types::FailureReason::DiskFull);
        assert_eq!(holders(), [true, false, false]);
        session.read_only = vec![host(2)];
        Box::pin(lower_unseen_writes(&session, row)).await.unwrap();
        assert_eq!(holders(), [true, false, true]);
    });
}
