//! What becomes of logged batches.

use super::*;
use crate::Node;
use crate::testing::Faults;
use crate::testing::TestWorld;
use crate::testing::Town;
use crate::testing::with_nodes;
use quorate_types::TableId;
use uuid::Uuid;

#[test]
fn a_batch_survives_its_record_and_a_cut_one_is_refused() {
    let mut mutation = Mutation::new(
        TableId(Uuid::from_u128(5)),
        Epoch(7),
        Bytes::from_static(b"key"),
    );
    let deletion = Tombstone {
        deleted_at: 10,
        local_deletion_secs: 1,
    };
    mutation.insert(
        header_suffix(),
        &Row {
            deletion: Some(deletion),
            ..Row::default()
        },
    );
    let encoded = [mutation.encode(), mutation.encode()];
    let record = batch_record(&Bytes::from_static(b"id"), 99, 10, encoded.iter());
    let fragment = record.entries.first().unwrap().fragment.clone();
    let row = Row::decode(&fragment).unwrap();
    let cell = row.cells.first().unwrap();
    assert_eq!(
        read_batch(cell),
        Some((99, vec![mutation.clone(), mutation]))
    );
    let CellState::Live(value) = &cell.state else {
        panic!("a live cell")
    };
    let cut = Cell {
        state: CellState::Live(value.slice(..value.len() - 1)),
        ..cell.clone()
    };
    assert_eq!(read_batch(&cut), None);
}

const MINUTE: Duration = Duration::from_mins(1);
const WEEK: u32 = 7 * 86_400;

fn no_hints() -> Faults {
    Faults {
        hints_fail: true,
        ..Faults::default()
    }
}

/// Batches that a node keeps.
async fn kept_by(node: &Node<TestWorld>) -> usize {
    let now = node.context().now_in_seconds();
    let reply = node.engine().read(every_batch(now)).await.unwrap();
    let rows = |partition| live_rows(partition, now).unwrap().rows.len();
    reply.partitions.iter().map(rows).sum()
}

/// A batch that inserts twenty rows.
fn twenty_rows(kind: &str) -> String {
    let inserts = (0..20).map(|key| format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1);"));
    let inserts: Vec<String> = inserts.collect();
    format!("BEGIN {kind} BATCH {} APPLY BATCH", inserts.join(" "))
}

/// Puts a batch of one row into the log of node 1, as a coordinator does that then dies.
async fn abandon(town: &Town, key: u8) {
    let (node, table) = (town.node(1), town.table());
    let mut mutation = Mutation::new(table.id, table.epoch, Bytes::from(vec![0, 0, 0, key]));
    let deletion = Tombstone {
        deleted_at: 10,
        local_deletion_secs: node.context().now_in_seconds().0,
    };
    let row = Row {
        deletion: Some(deletion),
        ..Row::default()
    };
    mutation.insert(header_suffix(), &row);
    let (id, encoded) = (Bytes::from(vec![key]), [mutation.encode()]);
    let record = batch_record(&id, node.context().unix_millis(), 10, encoded.iter());
    node.engine().apply(record.into()).await.unwrap();
}

#[test]
fn a_batch_that_is_refused_is_never_applied() {
    for kind in ["", "UNLOGGED"] {
        with_nodes(3, async |town| {
            let table = town.create_table(1, WEEK);
            town.set_up(3, false);
            let refused = town
                .execute(1, &twenty_rows(kind), ConsistencyLevel::One)
                .await
                .unwrap_err();
            assert_eq!(refused.name(), "Unavailable");
            for node in town.nodes() {
                node.world()
                    .spawn(node.batch_replayer().clone().replay_batches());
            }
            town.set_up(3, true);
            town.sleep(MINUTE).await;
            for node in town.nodes() {
                assert_eq!(node.engine().count(table.id), 0, "{kind}");
            }
        });
    }
}

#[test]
fn a_batch_is_kept_until_each_replica_has_it_or_a_hint() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, WEEK);
        town.set_up(3, false);
        let (coordinator, keeper) = (town.node(1), town.node(2));
        coordinator.engine().set_faults(no_hints());
        town.execute(1, &twenty_rows(""), ConsistencyLevel::Quorum)
            .await
            .unwrap();
        town.sleep(MINUTE).await;
        assert_eq!(kept_by(&keeper).await, 1, "node 3 has neither row nor hint");
        keeper.engine().set_faults(no_hints());
        keeper.batch_replayer().replay_once().await.unwrap();
        assert_eq!(kept_by(&keeper).await, 1, "still");
        town.set_up(3, true);
        keeper.batch_replayer().replay_once().await.unwrap();
        assert_eq!(kept_by(&keeper).await, 0);
        assert_eq!(town.node(3).engine().count(table.id), 20);

        // With a hint for whoever is down nothing is left to replay.
        town.set_up(3, false);
        coordinator.engine().set_faults(Faults::default());
        town.execute(1, &twenty_rows(""), ConsistencyLevel::Quorum)
            .await
            .unwrap();
        town.sleep(Duration::from_millis(1)).await;
        assert_eq!(kept_by(&keeper).await, 0);
    });
}

#[test]
fn a_batch_ends_with_gc_grace() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, 2 * WEEK);
        abandon(town, 1).await;
        town.sleep(Duration::from_secs(u64::from(2 * WEEK))).await;
        town.node(1).batch_replayer().replay_once().await.unwrap();
        assert_eq!(kept_by(&town.node(1)).await, 0);
        for node in town.nodes() {
            assert_eq!(node.engine().count(table.id), 0);
        }
    });
}

#[test]
fn a_batch_is_finished_also_where_gc_grace_is_short_and_no_deletion_is_forgotten() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, 0);
        abandon(town, 1).await;
        town.sleep(MINUTE).await;
        town.node(1).batch_replayer().replay_once().await.unwrap();
        for node in town.nodes() {
            assert_eq!(node.engine().count(table.id), 1);
        }
    });
}

#[test]
fn a_batch_from_before_a_truncation_changes_nothing() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, WEEK);
        abandon(town, 1).await;
        town.sleep(MINUTE).await;
        let replica = town.node(3);
        Town::tell_one(&replica, &town.changed("TRUNCATE ks.t"));
        town.node(1).batch_replayer().replay_once().await.unwrap();
        assert_eq!(town.node(2).engine().count(table.id), 1);
        assert_eq!(replica.engine().count(table.id), 0);
    });
}

#[test]
fn batches_that_cannot_be_finished_do_not_hide_others() {
    with_nodes(2, async |town| {
        let table = town.create_table(1, WEEK);
        for key in 0..200 {
            abandon(town, key).await;
        }
        town.sleep(MINUTE).await;
        // Whatever node 2 should have can neither be sent nor hinted.
        town.set_up(2, false);
        town.node(1).engine().set_faults(no_hints());
        town.node(1).batch_replayer().replay_once().await.unwrap();
        let (done, left) = (
            town.node(1).engine().count(table.id),
            kept_by(&town.node(1)).await,
        );
        assert!(done > 50 && left > 50, "{done} and {left}");
        town.set_up(2, true);
        town.node(1).batch_replayer().replay_once().await.unwrap();
        assert_eq!(kept_by(&town.node(1)).await, 0);
        assert_eq!(town.node(2).engine().count(table.id), 200 - done);
    });
}

#[test]
fn a_batch_that_is_planned_again_after_a_truncation_is_finished_whole() {
    with_nodes(3, async |town| {
        let table = town.create_table(1, WEEK).id;
        let emptied = town.changed("TRUNCATE ks.t");
        for number in [2, 3] {
            Town::tell_one(&town.node(number), &emptied);
        }
        let (node, text) = (town.node(1), twenty_rows(""));
        let told = async {
            town.sleep(Duration::from_millis(50)).await;
            Town::tell_one(&node, &emptied);
            // Its own part is left to those that keep the batch.
            node.engine().set_faults(Faults {
                writes_fail: true,
                ..no_hints()
            });
        };
        let written = town.execute(1, &text, ConsistencyLevel::One);
        drop(futures_util::future::join(written, told).await);
        node.engine().set_faults(Faults::default());
        node.world()
            .spawn(town.node(2).batch_replayer().clone().replay_batches());
        town.sleep(MINUTE).await;
        let rows = town
            .nodes()
            .into_iter()
            .map(|node| node.engine().count(table));
        assert_eq!(rows.sum::<usize>(), 20, "BL3");
    });
}
