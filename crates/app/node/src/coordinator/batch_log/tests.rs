//! Tests of logged batches and their replay.

use super::*;
use crate::Node;
use crate::testing::{Faults, TestCluster, TestWorld, host, with_nodes};
use futures_util::future::{Either, select};
use quorate_data::key::header_suffix;
use quorate_data::{Cell, CellState, Tombstone};
use quorate_types::{TableId, Token};
use uuid::Uuid;

#[test]
fn batch_record_round_trips_and_a_truncated_one_is_rejected() {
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

/// Returns the number of batches in a node's log.
async fn kept_by(node: &Node<TestWorld>) -> usize {
    let now = node.context().clock.now_in_seconds();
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

/// Puts a one-row batch into the log of node 1, as a coordinator would just before it dies.
async fn abandon(cluster: &TestCluster, key: u8) {
    let node = cluster.node(1);
    node.replica()
        .apply_here(one_row(cluster, key))
        .await
        .unwrap();
}

fn one_row(cluster: &TestCluster, key: u8) -> EncodedMutation {
    let (node, table) = (cluster.node(1), cluster.table());
    let mut mutation = Mutation::new(table.id, table.epoch, Bytes::from(vec![0, 0, 0, key]));
    let deletion = Tombstone {
        deleted_at: 10,
        local_deletion_secs: node.context().clock.now_in_seconds().0,
    };
    let row = Row {
        deletion: Some(deletion),
        ..Row::default()
    };
    mutation.insert(header_suffix(), &row);
    let (id, encoded) = (Bytes::from(vec![key]), [mutation.encode()]);
    batch_record(&id, node.context().clock.unix_millis(), 10, encoded.iter()).into()
}

/// **BL1**.
#[test]
fn rejected_batch_is_never_applied() {
    for kind in ["", "UNLOGGED"] {
        with_nodes(3, async |cluster| {
            let table = cluster.create_table(1, WEEK);
            cluster.set_up(3, false);
            let refused = cluster
                .execute(1, &twenty_rows(kind), ConsistencyLevel::One)
                .await
                .unwrap_err();
            assert_eq!(refused.name(), "Unavailable");
            for node in cluster.nodes() {
                node.world()
                    .spawn(node.batch_replayer().clone().replay_batches());
            }
            cluster.set_up(3, true);
            cluster.sleep(MINUTE).await;
            for node in cluster.nodes() {
                assert_eq!(node.engine().count(table.id), 0, "{kind}");
            }
        });
    }
}

/// **BL2**.
#[test]
fn batch_is_kept_until_each_replica_has_the_write_or_a_hint() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK);
        cluster.set_up(3, false);
        let (coordinator, log_replica) = (cluster.node(1), cluster.node(2));
        coordinator.engine().set_faults(no_hints());
        cluster
            .execute(1, &twenty_rows(""), ConsistencyLevel::Quorum)
            .await
            .unwrap();
        cluster.sleep(MINUTE).await;
        assert_eq!(
            kept_by(&log_replica).await,
            1,
            "node 3 has neither row nor hint"
        );
        log_replica.engine().set_faults(no_hints());
        log_replica.batch_replayer().replay_once().await.unwrap();
        assert_eq!(kept_by(&log_replica).await, 1, "still");
        cluster.set_up(3, true);
        log_replica.batch_replayer().replay_once().await.unwrap();
        assert_eq!(kept_by(&log_replica).await, 0);
        assert_eq!(cluster.node(3).engine().count(table.id), 20);

        // Once the replica that is down has a hint, nothing is left to replay.
        cluster.set_up(3, false);
        coordinator.engine().set_faults(Faults::default());
        cluster
            .execute(1, &twenty_rows(""), ConsistencyLevel::Quorum)
            .await
            .unwrap();
        cluster.sleep(Duration::from_millis(1)).await;
        assert_eq!(kept_by(&log_replica).await, 0);
    });
}

#[test]
fn batch_log_replica_that_fails_before_it_is_marked_down_is_replaced() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK);
        let failing = || Faults {
            writes_fail: true,
            ..Faults::default()
        };
        cluster.node(3).engine().set_faults(failing());
        let batch = twenty_rows("");
        cluster
            .execute(1, &batch, ConsistencyLevel::Quorum)
            .await
            .unwrap();
        assert_eq!(cluster.node(2).engine().count(table.id), 20);
        cluster.sleep(MINUTE).await;
        assert_eq!(kept_by(&cluster.node(2)).await, 0);

        // Without any copy in a batch log, no mutation is sent.
        cluster.node(2).engine().set_faults(failing());
        cluster.node(1).engine().set_faults(failing());
        let applied = cluster.node(1).engine().applied();
        let error = cluster
            .execute(1, &batch, ConsistencyLevel::One)
            .await
            .unwrap_err();
        assert!(
            matches!(
                error,
                RequestError::WriteTimeout {
                    write_type: WriteType::BatchLog,
                    ..
                }
            ),
            "{error}"
        );
        assert_eq!(cluster.node(1).engine().applied(), applied);
    });
}

#[test]
fn batch_goes_to_the_only_working_batch_log() {
    with_nodes(4, async |cluster| {
        cluster.create_table(3, WEEK);
        let fail = |number| {
            cluster.node(number).engine().set_faults(Faults {
                writes_fail: true,
                ..Faults::default()
            });
        };
        let batch = twenty_rows("");
        let run = |level| cluster.execute(1, &batch, level);
        fail(2);
        fail(3);
        // The first choice is random, and omits node 4 in one of three batches.
        for _ in 0..20 {
            run(ConsistencyLevel::One).await.unwrap();
        }

        // The coordinator's own log is the last resort.
        fail(4);
        run(ConsistencyLevel::Any).await.unwrap();
        fail(1);
        let error = run(ConsistencyLevel::Any).await.unwrap_err();
        assert!(
            matches!(
                error,
                RequestError::WriteTimeout {
                    write_type: WriteType::BatchLog,
                    ..
                }
            ),
            "{error}"
        );
    });
}

#[test]
fn batch_at_one_uses_the_coordinators_log_if_no_other_node_is_up() {
    with_nodes(2, async |cluster| {
        let (table, node) = (cluster.create_table(2, WEEK), cluster.node(1));
        cluster.set_up(2, false);
        node.engine().set_faults(no_hints());
        cluster
            .execute(1, &twenty_rows(""), ConsistencyLevel::One)
            .await
            .unwrap();
        cluster.sleep(MINUTE).await;
        assert_eq!(kept_by(&node).await, 1);
        cluster.set_up(2, true);
        node.batch_replayer().replay_once().await.unwrap();
        assert_eq!(cluster.node(2).engine().count(table.id), 20);
    });
}

#[test]
fn batch_expires_after_gc_grace() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 2 * WEEK);
        abandon(cluster, 1).await;
        cluster
            .sleep(Duration::from_secs(u64::from(2 * WEEK)))
            .await;
        cluster
            .node(1)
            .batch_replayer()
            .replay_once()
            .await
            .unwrap();
        assert_eq!(kept_by(&cluster.node(1)).await, 0);
        for node in cluster.nodes() {
            assert_eq!(node.engine().count(table.id), 0);
        }
    });
}

#[test]
fn batch_is_replayed_after_a_short_gc_grace_if_no_tombstone_was_purged() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 0);
        abandon(cluster, 1).await;
        cluster.sleep(MINUTE).await;
        cluster
            .node(1)
            .batch_replayer()
            .replay_once()
            .await
            .unwrap();
        for node in cluster.nodes() {
            assert_eq!(node.engine().count(table.id), 1);
        }
    });
}

#[test]
fn batch_from_before_a_truncation_has_no_effect() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK);
        abandon(cluster, 1).await;
        cluster.sleep(MINUTE).await;
        let replica = cluster.node(3);
        TestCluster::publish_on(&replica, &cluster.changed("TRUNCATE ks.t"));
        cluster
            .node(1)
            .batch_replayer()
            .replay_once()
            .await
            .unwrap();
        assert_eq!(cluster.node(2).engine().count(table.id), 1);
        assert_eq!(replica.engine().count(table.id), 0);
    });
}

#[test]
fn unfinishable_batches_do_not_block_the_replay_of_others() {
    with_nodes(2, async |cluster| {
        let table = cluster.create_table(1, WEEK);
        for key in 0..200 {
            abandon(cluster, key).await;
        }
        cluster.sleep(MINUTE).await;
        // The mutations for node 2 can be neither sent nor hinted.
        cluster.set_up(2, false);
        cluster.node(1).engine().set_faults(no_hints());
        cluster
            .node(1)
            .batch_replayer()
            .replay_once()
            .await
            .unwrap();
        let (done, left) = (
            cluster.node(1).engine().count(table.id),
            kept_by(&cluster.node(1)).await,
        );
        assert!(done > 50 && left > 50, "{done} and {left}");
        cluster.set_up(2, true);
        cluster
            .node(1)
            .batch_replayer()
            .replay_once()
            .await
            .unwrap();
        assert_eq!(kept_by(&cluster.node(1)).await, 0);
        assert_eq!(cluster.node(2).engine().count(table.id), 200 - done);
    });
}

#[test]
fn batch_replanned_after_a_truncation_is_applied_completely() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(1, WEEK).id;
        let emptied = cluster.changed("TRUNCATE ks.t");
        for number in [2, 3] {
            TestCluster::publish_on(&cluster.node(number), &emptied);
        }
        let (node, text) = (cluster.node(1), twenty_rows(""));
        let reported = async {
            cluster.sleep(Duration::from_millis(50)).await;
            TestCluster::publish_on(&node, &emptied);
            // The coordinator's own share is left to the nodes that store the batch.
            node.engine().set_faults(Faults {
                writes_fail: true,
                ..no_hints()
            });
        };
        let written = cluster.execute(1, &text, ConsistencyLevel::One);
        drop(futures_util::future::join(written, reported).await);
        node.engine().set_faults(Faults::default());
        node.world()
            .spawn(cluster.node(2).batch_replayer().clone().replay_batches());
        cluster.sleep(MINUTE).await;
        let rows = cluster
            .nodes()
            .into_iter()
            .map(|node| node.engine().count(table));
        assert_eq!(rows.sum::<usize>(), 20, "BL3");
    });
}

#[test]
fn rebuild_replays_the_batches_between_corrupt_blocks() {
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        for key in 0..200 {
            abandon(cluster, key).await;
        }
        cluster.sleep(MINUTE).await;
        let corrupt_tokens = (0..12).map(|key| Token::of_key(&[key])).collect();
        node.engine().set_faults(Faults {
            corrupt_tokens,
            ..Faults::default()
        });
        node.batch_replayer().rebuild().await.unwrap();
        assert_eq!(node.engine().count(table.id), 200 - 12);
    });
}

#[test]
fn rebuild_discards_nothing_that_it_could_not_save() {
    with_nodes(1, async |cluster| {
        let (_, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        abandon(cluster, 1).await;
        cluster.sleep(MINUTE).await;
        node.engine().set_faults(Faults {
            writes_fail: true,
            ..no_hints()
        });
        assert!(node.batch_replayer().rebuild().await.is_err());
        assert_eq!(kept_by(&node).await, 1);
    });
}

#[test]
fn rebuild_moves_unfinished_batches_to_another_node() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        cluster.set_up(2, false);
        abandon(cluster, 1).await;
        cluster.node(1).batch_replayer().rebuild().await.unwrap();
        assert_eq!(kept_by(&cluster.node(1)).await, 0);
        assert_eq!(kept_by(&cluster.node(3)).await, 1);
    });
}

#[test]
fn batch_log_takes_no_new_batches_until_its_rebuild_ends() {
    with_nodes(1, async |cluster| {
        let (_, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        let write = async || {
            cluster
                .execute(1, &twenty_rows(""), ConsistencyLevel::One)
                .await
        };
        // This batch is too young to replay, and no other node can take it.
        abandon(cluster, 1).await;
        assert!(node.batch_replayer().rebuild().await.is_err());
        assert!(write().await.is_err());
        cluster.sleep(MINUTE).await;
        node.batch_replayer().rebuild().await.unwrap();
        write().await.unwrap();
    });
}

#[test]
fn delayed_batch_is_not_logged_once_its_table_is_transactional() {
    with_nodes(2, async |cluster| {
        cluster.finalize();
        cluster.create_table(2, WEEK);
        let (node, early, late) = (cluster.node(1), one_row(cluster, 1), one_row(cluster, 2));
        let deadline = Deadline(node.now().after(MINUTE));
        let first = cluster.changed("ALTER TABLE ks.t WITH transactional_mode = 'full'");
        cluster.publish(&first);
        for log in cluster.nodes() {
            assert!(node.writer().send_batch(log.me(), &early, deadline).await);
        }
        cluster.publish(&TestCluster::moved(first));
        for log in cluster.nodes() {
            assert!(
                !node.writer().send_batch(log.me(), &late, deadline).await,
                "BL4"
            );
            assert_eq!(kept_by(&log).await, 1);
        }
        // Its coordinator knows a later epoch, which has turned the mode off.
        let epoch = node.current_metadata().epoch.next();
        let write = [Mutation::new(cluster.table().id, epoch, Bytes::from_static(b"k")).encode()];
        let record = batch_record(&Bytes::from_static(b"id"), 0, 10, write.iter());
        node.replica().apply_here(record.into()).await.unwrap();
    });
}

#[test]
fn search_of_a_slow_batch_log_resumes_after_a_timeout() {
    with_nodes(1, async |cluster| {
        let (_, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        for key in 0..200 {
            abandon(cluster, key).await;
        }
        node.engine().set_faults(Faults {
            read_delay: Some((cluster.clone(), 2 * MINUTE)),
            ..Faults::default()
        });
        let search = |movement| {
            node.batch_replayer()
                .has_replayed(TableId(Uuid::max()), Epoch(movement))
        };
        // Each call has time for one of the two pages.
        for is_last in [false, true] {
            let ended = select(Box::pin(search(1)), Box::pin(cluster.sleep(3 * MINUTE))).await;
            assert_eq!(matches!(ended, Either::Left((Ok(true), _))), is_last);
        }
        assert!(matches!(search(0).now_or_never(), Some(Ok(false))));
        assert!(matches!(search(1).now_or_never(), Some(Ok(true))));
        assert!(search(2).now_or_never().is_none());
    });
}

#[test]
fn search_passes_neither_a_read_error_nor_an_unfinished_batch() {
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        let search = || node.batch_replayer().has_replayed(table.id, Epoch(1));
        abandon(cluster, 1).await;
        node.engine().set_faults(Faults {
            corrupt_tokens: vec![Token::of_key(&[1])],
            ..Faults::default()
        });
        assert!(search().await.is_err());
        node.engine().set_faults(Faults::default());
        assert!(!search().await.unwrap());
        assert!(!search().await.unwrap());
        cluster.sleep(MINUTE).await;
        node.batch_replayer().replay_once().await.unwrap();
        assert!(search().await.unwrap());
    });
}

#[test]
fn search_waits_for_a_write_in_flight_if_a_node_is_excused() {
    with_nodes(3, async |cluster| {
        let (table, node) = (cluster.create_table(3, WEEK), cluster.node(1));
        let mut metadata = Metadata::clone(&node.current_metadata());
        metadata.absences.excused.insert(host(3), 0);
        cluster.publish(&metadata);
        let search = || node.batch_replayer().has_replayed(table.id, Epoch(1));
        assert!(search().await.unwrap());
        cluster.silence(2, true);
        let insert = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        cluster
            .execute(1, insert, ConsistencyLevel::One)
            .await
            .unwrap();
        assert!(!search().await.unwrap(), "TD3");
    });
}

#[test]
fn replay_reads_no_finished_batch_and_forgets_none_after_an_error() {
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        let replay_without_reading = async |key| {
            node.engine().set_faults(Faults {
                corrupt_tokens: Vec::from_iter(Option::map(key, |key| Token::of_key(&[key]))),
                ..Faults::default()
            });
            node.batch_replayer().replay_once().await
        };
        replay_without_reading(None).await.unwrap();
        for key in 1..=3 {
            abandon(cluster, key).await;
        }
        let removal = batch_tombstone(&Bytes::from_static(&[1]), 10, 0);
        node.replica().apply_here(removal.into()).await.unwrap();
        // The other two are too young to replay.
        replay_without_reading(Some(1)).await.unwrap();
        cluster.sleep(MINUTE).await;
        replay_without_reading(Some(2)).await.unwrap_err();
        replay_without_reading(None).await.unwrap();
        assert_eq!(node.engine().count(table.id), 2);
    });
}

#[test]
fn search_waits_for_a_batch_that_was_checked_but_is_not_queued_yet() {
    with_nodes(1, async |cluster| {
        let (table, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        let submission = node.replica().open_batches.begin_submission(&[1]);
        let descheduled = async move {
            cluster.sleep(Duration::from_secs(1)).await;
            abandon(cluster, 1).await;
            drop(submission);
        };
        let search = node.batch_replayer().has_replayed(table.id, Epoch(1));
        let (has_replayed, ()) = futures_util::future::join(search, descheduled).await;
        assert!(!has_replayed.unwrap());
    });
}

/// **BL5**.
#[test]
fn only_a_lone_replica_bypasses_the_batch_log() {
    for (nodes, replicas, is_finalized, is_logged) in [
        (1, 1, true, false),
        (1, 1, false, true),
        (2, 1, true, true),
        (2, 2, true, true),
    ] {
        with_nodes(nodes, async |cluster| {
            if is_finalized {
                cluster.finalize();
            }
            let table = cluster.create_table(replicas, WEEK);
            if replicas == 2 {
                // The coordinator uses its own log, but another replica lacks the batch.
                cluster.set_up(2, false);
            }
            let batch = twenty_rows("");
            let written = cluster.execute(1, &batch, ConsistencyLevel::One);
            written.await.unwrap();
            let count = |id| -> usize {
                let nodes = cluster.nodes();
                nodes.iter().map(|node| node.engine().count(id)).sum()
            };
            assert_eq!(count(table.id), 20);
            assert_eq!(count(batches_table_id()) > 0, is_logged, "{nodes} nodes");
        });
    }
}

/// **BL6**.
#[test]
fn repair_waits_for_a_local_batch_that_was_checked_but_is_not_queued_yet() {
    with_nodes(1, async |cluster| {
        cluster.finalize();
        let (table, node) = (cluster.create_table(1, WEEK), cluster.node(1));
        let planned = (table.id, node.current_metadata().epoch);
        let command = quorate_internode::RangeCommand::GetState;
        let submission = node.replica().open_batches.begin_submission(&[1]);
        let descheduled = async move {
            cluster.sleep(Duration::from_millis(10)).await;
            let batch = twenty_rows("");
            let written = cluster.execute(1, &batch, ConsistencyLevel::One);
            written.await.unwrap();
            drop(submission);
        };
        let repair = async {
            let replica = node.replica();
            let state = replica.state_of_range(planned, TokenRange::FULL, command);
            state.await.unwrap();
            node.engine().count(table.id)
        };
        let (rows, ()) = futures_util::future::join(repair, descheduled).await;
        assert_eq!(rows, 20);
    });
}

#[test]
fn local_batch_has_the_results_of_a_logged_one() {
    let results = [false, true].map(|is_local| {
        with_nodes(1, async |cluster| {
            if is_local {
                cluster.finalize();
            }
            let (table, node) = (cluster.create_table(1, WEEK), cluster.node(1));
            let level = ConsistencyLevel::One;
            let newer = "INSERT INTO ks.t (k, v) VALUES (0, 7) USING TIMESTAMP 20";
            cluster.execute(1, newer, level).await.unwrap();
            let deletions = (0..3_i32).map(|key| {
                let key = Bytes::copy_from_slice(&key.to_be_bytes());
                Mutation {
                    table: table.id,
                    ..batch_tombstone(&key, 10, 1)
                }
            });
            let writer = node.writer();
            let request = WriteRequest {
                wants_receipt: true,
                ..writer.internal_write_request(&node.current_metadata(), level)
            };
            let written = writer.write_logged(&request, deletions.collect()).await;
            let receipt = written.unwrap().unwrap();
            (
                (receipt.parts, receipt.answered, receipt.block_for),
                receipt.superseded.map(|one| (one.written, one.winner)),
                node.engine().count(table.id),
            )
        })
    });
    assert_eq!(results[0], results[1]);
    assert_eq!(results[1].0.0, 3);
}

#[test]
fn local_batch_that_stalls_or_fails_leaves_no_hint_for_a_part() {
    for is_stalled in [false, true] {
        with_nodes(1, async |cluster| {
            cluster.finalize();
            let (_, node) = (cluster.create_table(1, WEEK), cluster.node(1));
            node.engine().set_faults(Faults {
                writes_stall: is_stalled,
                writes_fail: true,
                ..Faults::default()
            });
            let batch = twenty_rows("");
            let written = cluster.execute(1, &batch, ConsistencyLevel::One);
            let error = written.await.unwrap_err();
            assert!(
                matches!(
                    error,
                    RequestError::WriteTimeout {
                        write_type: WriteType::BatchLog,
                        ..
                    }
                ),
                "{error}"
            );
            assert_eq!(node.engine().hints_for(host(1)), 0);
            // A barrier must wait for a group that may still be applied.
            assert_eq!(wait_for_writes(node.context(), host(1)).await, !is_stalled);
        });
    }
}

#[test]
fn removal_replaces_the_record_in_either_order() {
    for is_removal_first in [false, true] {
        with_nodes(1, async |cluster| {
            let (_, node) = (cluster.create_table(1, WEEK), cluster.node(1));
            let record = one_row(cluster, 1);
            let removal = EncodedMutation::from(batch_removal(&record.key, 10, 0));
            let merged = Mutation::clone(&record).merge(Mutation::clone(&removal));
            assert_eq!(merged.entries, removal.entries);
            let mut writes = [record, removal];
            if is_removal_first {
                writes.reverse();
            }
            for write in writes {
                node.replica().apply_here(write).await.unwrap();
            }
            assert_eq!(kept_by(&node).await, 0);
        });
    }
}
