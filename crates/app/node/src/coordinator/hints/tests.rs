//! Hints reach whoever takes them, whatever lies before them.

use super::*;
use crate::Node;
use crate::testing::Faults;
use crate::testing::TestWorld;
use crate::testing::Town;
use crate::testing::host;
use crate::testing::with_nodes;
use quorate_types::ConsistencyLevel;
use quorate_types::Token;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const WEEK: u32 = 7 * 86_400;

/// Writes a row that node 3 misses; node 1 should keep the hint.
async fn miss(town: &Town, key: u32) {
    town.set_up(3, false);
    let text = format!("INSERT INTO ks.t (k, v) VALUES ({key}, 1)");
    town.execute(1, &text, ConsistencyLevel::Quorum)
        .await
        .unwrap();
    town.sleep(Duration::from_millis(1)).await;
}

/// Keeps a hint for node 3 that it can never take.
async fn keep_damaged(node: &Node<TestWorld>) {
    let hint = Hint {
        created_millis: node.context().unix_millis(),
        gc_grace_secs: WEEK,
        mutation: Bytes::from_static(b"no mutation"),
    };
    node.engine().store_hint(host(3), hint).await.unwrap();
}

#[test]
fn a_hint_that_is_refused_does_not_hold_up_the_others_and_is_not_lost() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, WEEK);
        let keeper = town.node(1);
        keep_damaged(&keeper).await;
        for key in 0..100 {
            miss(town, key).await;
        }
        assert_eq!(keeper.engine().hints_for(host(3)), 101);
        town.set_up(3, true);
        keeper
            .world()
            .spawn(keeper.hint_dispatcher().clone().dispatch_hints());
        town.sleep(MINUTE).await;
        assert_eq!(town.node(3).engine().count(table.id), 100);
        assert_eq!(keeper.engine().hints_for(host(3)), 1, "it may be taken yet");
    });
}

#[test]
fn a_refused_hint_ends_with_gc_grace() {
    with_nodes(3, async |town| {
        town.create_table(3, WEEK);
        let keeper = town.node(1);
        keep_damaged(&keeper).await;
        town.sleep(Duration::from_secs(u64::from(WEEK - 60))).await;
        keeper
            .world()
            .spawn(keeper.hint_dispatcher().clone().dispatch_hints());
        town.sleep(MINUTE / 2).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 1);
        town.sleep(MINUTE).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 0);
    });
}

#[test]
fn an_old_hint_that_is_stuck_does_not_end_the_window_of_new_ones() {
    with_nodes(3, async |town| {
        town.create_table(3, WEEK);
        let keeper = town.node(1);
        keep_damaged(&keeper).await;
        keeper
            .world()
            .spawn(keeper.hint_dispatcher().clone().dispatch_hints());
        town.sleep(4 * HOUR).await;
        miss(town, 1).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 2);
        town.sleep(4 * HOUR).await;
        miss(town, 2).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 2, "down for too long");
    });
}

#[test]
fn a_peer_that_never_was_up_gets_hints_for_one_window() {
    with_nodes(1, async |town| {
        let keeper = town.node(1);
        assert_eq!(keeper.hint_store().may_hint(host(2)), Ok(()));
        town.sleep(4 * HOUR).await;
        assert_eq!(
            keeper.hint_store().may_hint(host(2)),
            Err(HintRefusal::WindowOver)
        );
    });
}

#[test]
fn a_hint_waits_for_a_table_that_its_target_does_not_know_yet() {
    with_nodes(3, async |town| {
        town.create_table(3, WEEK);
        let (keeper, target) = (town.node(1), town.node(3));
        let later = town.changed("CREATE TABLE ks.later (k int PRIMARY KEY)");
        let table = later.table("ks", "later").unwrap().id;
        keeper.metadata_service().publish(later.clone()).await;
        town.node(2).metadata_service().publish(later.clone()).await;
        town.set_up(3, false);
        let text = "INSERT INTO ks.later (k) VALUES (1)";
        town.execute(1, text, ConsistencyLevel::Quorum)
            .await
            .unwrap();
        town.sleep(Duration::from_millis(1)).await;
        town.set_up(3, true);
        keeper
            .world()
            .spawn(keeper.hint_dispatcher().clone().dispatch_hints());
        town.sleep(MINUTE).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 1);
        target.metadata_service().publish(later).await;
        town.sleep(MINUTE).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 0);
        assert_eq!(target.engine().count(table), 1);
    });
}

#[test]
fn hints_for_a_table_that_is_gone_are_done_with() {
    with_nodes(3, async |town| {
        town.create_table(3, WEEK);
        let keeper = town.node(1);
        miss(town, 1).await;
        town.tell(&town.changed("DROP TABLE ks.t"));
        town.set_up(3, true);
        keeper
            .world()
            .spawn(keeper.hint_dispatcher().clone().dispatch_hints());
        town.sleep(MINUTE).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 0);
    });
}

#[test]
fn the_target_of_a_hint_judges_its_age() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, 2 * WEEK);
        let (keeper, target) = (town.node(1), town.node(3));
        miss(town, 1).await;
        let page = keeper.engine().hints(host(3), 1).await.unwrap();
        let Hint {
            mutation,
            created_millis,
            ..
        } = page.into_iter().next().unwrap().1;
        town.sleep(Duration::from_secs(u64::from(2 * WEEK))).await;
        let deadline = Deadline(keeper.now().after(HOUR));
        let sent = keeper.writer().send_late(
            host(3),
            mutation.clone(),
            (created_millis, keeper.context().epoch()),
            deadline,
        );
        assert!(sent.await.is_err());
        assert_eq!(target.engine().count(table.id), 0);
        let sent = keeper.writer().send_late(
            host(3),
            mutation,
            (created_millis + 1_000, keeper.context().epoch()),
            deadline,
        );
        assert_eq!(sent.await, Ok(()));
        assert_eq!(target.engine().count(table.id), 1);
    });
}

#[test]
fn a_node_keeps_hints_for_itself_too() {
    with_nodes(1, async |town| {
        let table = town.create_table(1, WEEK);
        let node = town.node(1);
        town.sleep(4 * HOUR).await;
        node.engine().set_faults(Faults {
            writes_fail: true,
            ..Faults::default()
        });
        let text = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        let failed = town.execute(1, text, ConsistencyLevel::One).await;
        assert_eq!(failed.unwrap_err().name(), "WriteFailure");
        town.sleep(Duration::from_millis(1)).await;
        assert_eq!(node.engine().hints_for(host(1)), 1);
        node.engine().set_faults(Faults::default());
        node.world()
            .spawn(node.hint_dispatcher().clone().dispatch_hints());
        town.sleep(MINUTE).await;
        assert_eq!(node.engine().count(table.id), 1);
    });
}

#[test]
fn a_hint_that_nobody_waits_for_is_not_counted_for_ever() {
    with_nodes(1, async |town| {
        let keeper = town.node(1);
        keeper.engine().set_faults(Faults {
            hints_stall: true,
            ..Faults::default()
        });
        let table = town.create_table(1, WEEK);
        let nothing = Mutation::new(table.id, table.epoch, Bytes::new());
        let work = HintWork {
            mutation: nothing.encode(),
            created_millis: 1,
            gc_grace_secs: WEEK,
        };
        let kept = Box::pin(keeper.hint_store().keep_hint(host(2), work));
        let patience = town.sleep(MINUTE);
        drop(futures_util::future::select(kept, patience).await);
        assert_eq!(
            keeper
                .hint_store()
                .inner()
                .hints
                .in_flight
                .load(Ordering::Relaxed),
            0
        );
    });
}

#[test]
fn a_hint_waits_while_its_range_moves_and_then_goes_to_those_who_have_it() {
    with_nodes(3, async |town| {
        let table = town.create_table(3, WEEK);
        let keeper = town.node(1);
        for key in 0..20 {
            miss(town, key).await;
        }
        town.set_up(3, true);
        let alter = "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        let moving = town.changed(alter);
        town.tell(&moving);
        keeper
            .world()
            .spawn(keeper.hint_dispatcher().clone().dispatch_hints());
        town.sleep(MINUTE).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 20, "they wait");
        assert_eq!(town.node(3).engine().count(table.id), 0);
        let moved = Town::moved(moving);
        town.tell(&moved);
        town.sleep(MINUTE).await;
        assert_eq!(keeper.engine().hints_for(host(3)), 0);
        let keyspace = moved.keyspace("ks").unwrap();
        let is_of_third = |key: &i32| {
            let token = Token::of_key(&key.to_be_bytes());
            moved.replicas(keyspace, token).is_natural(host(3))
        };
        let own = (0..20).filter(is_of_third).count();
        assert!((1..20).contains(&own), "{own}: the rows tell nothing");
        assert_eq!(town.node(3).engine().count(table.id), own);
    });
}
