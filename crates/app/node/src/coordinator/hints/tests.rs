//! Tests of hint storage, expiry and delivery.

use super::*;
use crate::Node;
use crate::testing::{Faults, TestCluster, TestWorld, host, with_nodes};
use bytes::Bytes;
use quorate_data::Mutation;
use quorate_types::{ConsistencyLevel, Deadline, Token};

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const WEEK: u32 = 7 * 86_400;

/// Writes a row that node 3 misses; node 1 should keep the hint.
async fn miss(cluster: &TestCluster, key: u32) {
    cluster.set_up(3, false);
    let text = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
    cluster
        .execute(1, &text, ConsistencyLevel::Quorum)
        .await
        .unwrap();
    cluster.sleep(Duration::from_millis(1)).await;
}

/// Stores a corrupt hint for node 3, which can never accept it.
async fn store_corrupt_hint(node: &Node<TestWorld>) {
    let hint = Hint {
        created_millis: node.context().clock.unix_millis(),
        gc_grace_secs: WEEK,
        mutation: Bytes::from_static(b"no mutation"),
    };
    node.engine().store_hint(host(3), hint).await.unwrap();
}

#[test]
fn hint_delivery_resumes_after_a_panic() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK);
        let holder = cluster.node(1);
        miss(cluster, 1).await;
        cluster.set_up(3, true);
        holder.engine().set_faults(Faults {
            hints_panic: true,
            ..Faults::default()
        });
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 1);
        holder.engine().set_faults(Faults::default());
        cluster.sleep(MINUTE).await;
        assert_eq!(cluster.node(3).engine().count(table.id), 1);
    });
}

#[test]
fn rejected_hint_is_kept_and_does_not_block_other_hints() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK);
        let holder = cluster.node(1);
        store_corrupt_hint(&holder).await;
        for key in 0..100 {
            miss(cluster, key).await;
        }
        assert_eq!(holder.engine().hints_for(host(3)), 101);
        cluster.set_up(3, true);
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        assert_eq!(cluster.node(3).engine().count(table.id), 100);
        assert_eq!(holder.engine().hints_for(host(3)), 1, "it may be taken yet");
    });
}

#[test]
fn rejected_hint_expires_after_gc_grace() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let holder = cluster.node(1);
        store_corrupt_hint(&holder).await;
        cluster
            .sleep(Duration::from_secs(u64::from(WEEK - 60)))
            .await;
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE / 2).await;
        assert_eq!(holder.engine().hints_for(host(3)), 1);
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 0);
    });
}

#[test]
fn undeliverable_old_hint_does_not_close_the_hint_window() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let holder = cluster.node(1);
        store_corrupt_hint(&holder).await;
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(4 * HOUR).await;
        miss(cluster, 1).await;
        assert_eq!(holder.engine().hints_for(host(3)), 2);
        cluster.sleep(4 * HOUR).await;
        miss(cluster, 2).await;
        assert_eq!(holder.engine().hints_for(host(3)), 2, "down for too long");
    });
}

#[test]
fn peer_that_was_never_up_gets_hints_for_one_window() {
    with_nodes(1, async |cluster| {
        let holder = cluster.node(1);
        assert_eq!(holder.hint_store().may_hint(host(2)), Ok(()));
        cluster.sleep(4 * HOUR).await;
        assert_eq!(
            holder.hint_store().may_hint(host(2)),
            Err(HintRefusal::WindowOver)
        );
    });
}

#[test]
fn hint_is_kept_until_its_target_knows_the_table() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let (holder, target) = (cluster.node(1), cluster.node(3));
        let later = cluster.changed("CREATE TABLE ks.later (k int PRIMARY KEY)");
        let table = later.table("ks", "later").unwrap().id;
        holder.metadata_service().publish(later.clone()).await;
        cluster
            .node(2)
            .metadata_service()
            .publish(later.clone())
            .await;
        cluster.set_up(3, false);
        let text = "INSERT INTO ks.later (k) VALUES (1)";
        cluster
            .execute(1, text, ConsistencyLevel::Quorum)
            .await
            .unwrap();
        cluster.sleep(Duration::from_millis(1)).await;
        cluster.set_up(3, true);
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 1);
        target.metadata_service().publish(later).await;
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 0);
        assert_eq!(target.engine().count(table), 1);
    });
}

#[test]
fn hints_for_a_dropped_table_are_discarded() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, WEEK);
        let holder = cluster.node(1);
        miss(cluster, 1).await;
        cluster.publish(&cluster.changed("DROP TABLE ks.t"));
        cluster.set_up(3, true);
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 0);
    });
}

#[test]
fn hint_target_checks_the_age_of_the_hint() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 2 * WEEK);
        let (holder, target) = (cluster.node(1), cluster.node(3));
        miss(cluster, 1).await;
        let page = holder.engine().hints(host(3), 1).await.unwrap();
        let Hint {
            mutation,
            created_millis,
            ..
        } = page.into_iter().next().unwrap().1;
        cluster
            .sleep(Duration::from_secs(u64::from(2 * WEEK)))
            .await;
        let deadline = Deadline(holder.now().after(HOUR));
        let sent = holder.writer().send_late(
            host(3),
            mutation.clone(),
            (created_millis, holder.context().epoch()),
            deadline,
        );
        assert!(sent.await.is_err());
        assert_eq!(target.engine().count(table.id), 0);
        let sent = holder.writer().send_late(
            host(3),
            mutation,
            (created_millis + 1_000, holder.context().epoch()),
            deadline,
        );
        assert_eq!(sent.await, Ok(()));
        assert_eq!(target.engine().count(table.id), 1);
    });
}

#[test]
fn node_stores_hints_for_itself() {
    with_nodes(1, async |cluster| {
        let table = cluster.create_table(1, WEEK);
        let node = cluster.node(1);
        cluster.sleep(4 * HOUR).await;
        node.engine().set_faults(Faults {
            writes_fail: true,
            ..Faults::default()
        });
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        let failed = cluster.execute(1, text, ConsistencyLevel::One).await;
        assert_eq!(failed.unwrap_err().name(), "WriteFailure");
        cluster.sleep(Duration::from_millis(1)).await;
        assert_eq!(node.engine().hints_for(host(1)), 1);
        node.engine().set_faults(Faults::default());
        node.world()
            .spawn(node.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        assert_eq!(node.engine().count(table.id), 1);
    });
}

#[test]
fn abandoned_hint_write_is_removed_from_the_in_flight_count() {
    with_nodes(1, async |cluster| {
        let holder = cluster.node(1);
        holder.engine().set_faults(Faults {
            hints_stall: true,
            ..Faults::default()
        });
        let table = cluster.create_table(1, WEEK);
        let nothing = Mutation::new(table.id, table.epoch, Bytes::new());
        let work = PendingHint {
            mutation: nothing.encode().into(),
            created_millis: 1,
            gc_grace_secs: WEEK,
        };
        let kept = Box::pin(holder.hint_store().write_hint(host(2), work));
        let timeout = cluster.sleep(MINUTE);
        drop(futures_util::future::select(kept, timeout).await);
        assert_eq!(
            holder.hint_store().hints.in_flight.load(Ordering::Relaxed),
            0
        );
    });
}

#[test]
fn hint_is_held_during_a_range_movement_and_then_sent_to_the_new_replicas() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, WEEK);
        let holder = cluster.node(1);
        for key in 0..20 {
            miss(cluster, key).await;
        }
        cluster.set_up(3, true);
        let alter = "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        let moving = cluster.changed(alter);
        cluster.publish(&moving);
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 20, "they wait");
        assert_eq!(cluster.node(3).engine().count(table.id), 0);
        let moved = TestCluster::moved(moving);
        cluster.publish(&moved);
        cluster.sleep(MINUTE).await;
        assert_eq!(holder.engine().hints_for(host(3)), 0);
        let keyspace = moved.keyspace("ks").unwrap();
        let is_of_third = |key: &i32| {
            let token = Token::of_key(&key.to_be_bytes());
            moved.replicas(keyspace, token).is_natural(host(3))
        };
        let own = (0..20).filter(is_of_third).count();
        assert!((1..20).contains(&own), "{own}: the rows tell nothing");
        assert_eq!(cluster.node(3).engine().count(table.id), own);
    });
}

#[test]
fn flood_of_hints_leaves_the_queue_to_clients() {
    for (key_bytes, sent, queued_max) in [(1, 5_000, 4_096), (60_000, 20, 8)] {
        with_nodes(1, async |cluster| {
            let table = cluster.create_table(1, WEEK);
            let node = cluster.node(1);
            let epoch = node.context().epoch();
            let mutation = Mutation::new(table.id, epoch, vec![0; key_bytes].into()).encode();
            let send = |age_millis| {
                let created_millis = node.context().clock.unix_millis() - age_millis;
                let deadline = Deadline(node.now().after(HOUR));
                let sent = node.writer().send_late(
                    host(1),
                    mutation.clone(),
                    (created_millis, epoch),
                    deadline,
                );
                node.world().spawn(async move {
                    assert_eq!(
                        sent.await.unwrap_err().message,
                        crate::context::peer_calls::BUSY
                    );
                });
            };
            node.engine().set_faults(Faults {
                writes_stall: true,
                ..Faults::default()
            });
            // Release 0.4.0 sends all hints of a page at once.
            (0..sent).for_each(|_| send(60_000));
            cluster.sleep(MINUTE).await;
            assert_eq!(node.engine().stalled(), queued_max);
            send(0);
            cluster.sleep(MINUTE).await;
            assert_eq!(
                node.engine().stalled(),
                queued_max + 1,
                "an LWT commit waited behind old hints"
            );
        });
    }
}

#[test]
fn hints_for_a_moving_range_do_not_hold_back_later_pages() {
    with_nodes(3, async |cluster| {
        let moving = cluster.create_table(3, WEEK);
        let factor = "WITH replication = {'class': 'SimpleStrategy', 'replication_factor':";
        cluster.publish(&cluster.changed(&format!("CREATE KEYSPACE other {factor} 3}}")));
        cluster.publish(&cluster.changed("CREATE TABLE other.t (k int PRIMARY KEY)"));
        let holder = cluster.node(1);
        let hint = Hint {
            created_millis: holder.context().clock.unix_millis(),
            gc_grace_secs: WEEK,
            mutation: Mutation::new(moving.id, moving.epoch, vec![0; 60_000].into()).encode(),
        };
        for _ in 0..50 {
            holder
                .engine()
                .store_hint(host(3), hint.clone())
                .await
                .unwrap();
        }
        cluster.set_up(3, false);
        cluster
            .execute(
                1,
                "INSERT INTO other.t (k) VALUES (1)",
                ConsistencyLevel::Quorum,
            )
            .await
            .unwrap();
        cluster.sleep(MINUTE).await;
        cluster.set_up(3, true);
        cluster.publish(&cluster.changed(&format!("ALTER KEYSPACE ks {factor} 1}}")));
        holder
            .world()
            .spawn(holder.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(MINUTE).await;
        let other = holder.current_metadata().table("other", "t").unwrap().id;
        assert_eq!(cluster.node(3).engine().count(other), 1);
        assert_eq!(holder.engine().hints_for(host(3)), 50);
        let first = holder.engine().hints(host(3), 1).await.unwrap()[0].0;
        cluster.sleep(MINUTE).await;
        assert_eq!(
            holder.engine().hints(host(3), 1).await.unwrap()[0].0,
            first,
            "the held hints are still being rewritten"
        );
    });
}
