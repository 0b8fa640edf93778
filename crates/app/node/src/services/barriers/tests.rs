//! Tests that the lag accounts for each way in which a replica can lack a write.

use crate::World;
use crate::context::fence::Cause;
use crate::testing::{Faults, TestCluster, host, with_nodes};
use futures_util::StreamExt;
use futures_util::future::join;
use quorate_cluster::{MovementChange, Transformation};
use quorate_data::{ReadCommand, ReadTarget};
use quorate_engine::ReadOrigin;
use quorate_engine::prelude::*;
use quorate_lag::{Backlog, GapCause};
use quorate_types::{ConsistencyLevel, ProtocolBug, Token, TokenRange};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const CURRENT: Option<Duration> = Some(Duration::ZERO);

/// Runs a test on three replicas whose watermarks are one second old.
fn with_table<T>(test: impl AsyncFnOnce(&TestCluster) -> T) -> T {
    with_nodes(3, async |cluster| {
        cluster.finalize();
        cluster.create_table(3, 60);
        cluster.barriers().await;
        cluster.sleep(SECOND).await;
        test(cluster).await
    })
}

fn token() -> Token {
    Token::of_key(&1_i32.to_be_bytes())
}

/// Returns node 3's lag for the row that [`write`] writes.
fn lag(cluster: &TestCluster) -> Option<Duration> {
    cluster
        .node(3)
        .context()
        .lag
        .replica_lag(cluster.table().id, TokenRange::only(token()))
        .lag
}

fn has_row(cluster: &TestCluster) -> bool {
    cluster.node(3).engine().count(cluster.table().id) > 0
}

fn gaps(cluster: &TestCluster) -> [Option<GapCause>; 3] {
    [1, 2, 3].map(|number| {
        cluster
            .node(number)
            .context()
            .lag
            .gap_in(cluster.table().id, TokenRange::FULL)
    })
}

async fn write(cluster: &TestCluster) {
    cluster
        .execute(
            1,
            "INSERT INTO ks.t (k, v) VALUES (1, 1)",
            ConsistencyLevel::One,
        )
        .await
        .unwrap();
    cluster.sleep(SECOND).await;
}

/// Writes while node 3 has been down for this long.
async fn write_during_outage(cluster: &TestCluster, outage: Duration) {
    cluster.set_up(3, false);
    cluster.sleep(outage).await;
    write(cluster).await;
    cluster.set_up(3, true);
}

async fn lose_write(cluster: &TestCluster) {
    write_during_outage(cluster, cluster.node(1).config().hints.window + SECOND).await;
}

async fn repair(cluster: &TestCluster) {
    cluster
        .node(2)
        .repairer()
        .repair(&[cluster.table()])
        .1
        .count()
        .await;
}

async fn restart_cleanly(cluster: &TestCluster, number: u32) {
    let context = cluster.node(number).context().clone();
    context.lag.save(&context.requests).await;
    cluster.restart(number).await;
}

fn dispatch_hints(cluster: &TestCluster) {
    let node = cluster.node(1);
    node.world()
        .spawn(node.hint_dispatcher().clone().dispatch_hints());
}

/// Checks that node 3's watermark passes a write that it has missed only if `bug` is injected.
fn check_missed_write(bug: ProtocolBug, miss: impl AsyncFn(&TestCluster) + Copy) {
    for injected in [Some(bug), None] {
        ProtocolBug::inject(injected);
        with_table(async |cluster| {
            let begun = cluster.node(3).now();
            miss(cluster).await;
            cluster.barriers().await;
            assert!(!has_row(cluster));
            let age = cluster.node(3).now().since(begun);
            assert_eq!(
                lag(cluster).unwrap() < age,
                injected.is_some(),
                "{injected:?}"
            );
        });
    }
}

#[test]
fn new_table_has_no_gap_but_lag_needs_the_format_level() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 60).id;
        let node = cluster.node(1);
        write(cluster).await;
        cluster.barriers().await;
        assert_eq!(
            (lag(cluster), node.context().lag.clock_error()),
            (None, None)
        );
        cluster.finalize();
        node.context().lag.want_bound(table, SECOND);
        cluster.barriers().await;
        cluster.barriers().await;
        assert_eq!((lag(cluster), gaps(cluster)), (CURRENT, [None; 3]));
        assert_eq!(node.context().lag.clock_error(), Some(Duration::ZERO));
        assert_eq!(
            node.context().lag.delivered_everywhere(table),
            Some(node.now())
        );
        cluster.sleep(SECOND).await;
        assert_eq!(node.context().lag.peer_lag(host(3), table), Some(SECOND));
    });
}

/// **DW5**.
#[test]
fn write_stays_pending_after_its_client_is_answered() {
    check_missed_write(ProtocolBug::PendingEndsAtAnswer, async |cluster| {
        cluster.silence(3, true);
        write(cluster).await;
    });
}

#[test]
fn hint_holds_the_watermark_back() {
    check_missed_write(ProtocolBug::BarrierIgnoresHints, async |cluster| {
        write_during_outage(cluster, Duration::ZERO).await;
    });
}

#[test]
fn crash_of_a_coordinator_opens_a_gap() {
    check_missed_write(ProtocolBug::RestartUnnoticed, async |cluster| {
        lose_write(cluster).await;
        cluster.restart(1).await;
    });
}

#[test]
fn node_that_is_down_holds_the_lag_back() {
    with_table(async |cluster| {
        cluster.set_up(2, false);
        cluster.barriers().await;
        let node = cluster.node(3);
        assert_eq!(lag(cluster), Some(SECOND));
        assert_eq!(
            node.context().lag.delivery_lag().held_back_by,
            Some(host(2))
        );
        assert_eq!(
            node.context().lag.backlog_of(host(2)),
            Some(Backlog::Unreachable)
        );
    });
}

#[test]
fn urgent_barrier_has_hints_delivered_at_once_and_leaves_no_gap() {
    with_table(async |cluster| {
        dispatch_hints(cluster);
        cluster.sleep(SECOND).await;
        write_during_outage(cluster, Duration::ZERO).await;
        cluster.node(3).context().lag.hurry_barriers();
        cluster.barriers().await;
        cluster.sleep(SECOND).await;
        cluster.barriers().await;
        assert!(has_row(cluster));
        assert_eq!((lag(cluster), gaps(cluster)), (CURRENT, [None; 3]));
    });
}

#[test]
fn expired_and_vanished_hints_open_a_gap() {
    for expires in [true, false] {
        with_table(async |cluster| {
            write_during_outage(cluster, Duration::ZERO).await;
            let node = cluster.node(1);
            if expires {
                cluster.sleep(Duration::from_hours(24)).await;
                dispatch_hints(cluster);
                cluster.sleep(SECOND).await;
            } else {
                let (end, _) = node.engine().hints(host(3), 1).await.unwrap().remove(0);
                node.engine().hints_delivered(host(3), end).await.unwrap();
            }
            cluster.barriers().await;
            assert_eq!(
                gaps(cluster),
                [None, None, Some(GapCause::LostWrite)],
                "expires: {expires}"
            );
        });
    }
}

#[test]
fn refused_hint_is_repaired_at_once_only_if_its_table_is_in_use() {
    with_table(async |cluster| {
        let table = cluster.table().id;
        lose_write(cluster).await;
        cluster.start_lag_services();
        cluster.sleep(5 * SECOND).await;
        assert_eq!(cluster.node(3).context().lag.ranges_with_gap(table), 1);
        assert!(!has_row(cluster));
        cluster.node(2).context().lag.want_bound(table, SECOND / 5);
        cluster.sleep(SECOND / 2).await;
        assert!(has_row(cluster));
        assert!(lag(cluster).unwrap() <= SECOND / 20, "{:?}", lag(cluster));
    });
}

#[test]
fn repair_closes_a_gap_only_if_all_replicas_are_up_and_have_their_hints() {
    with_table(async |cluster| {
        write_during_outage(cluster, Duration::ZERO).await;
        cluster
            .node(2)
            .context()
            .lag
            .drop_late_write(cluster.table().id, token());
        let open = [None, Some(GapCause::LostWrite), None];
        repair(cluster).await;
        assert_eq!(gaps(cluster), open, "a hint is pending");
        dispatch_hints(cluster);
        cluster.sleep(SECOND).await;
        cluster.set_up(1, false);
        repair(cluster).await;
        assert_eq!(gaps(cluster), open, "a replica is down");
        cluster.set_up(1, true);
        repair(cluster).await;
        assert_eq!(gaps(cluster), [None; 3]);
    });
}

#[test]
fn failed_repair_leaves_the_gap_open() {
    with_table(async |cluster| {
        lose_write(cluster).await;
        cluster.barriers().await;
        cluster.node(3).engine().set_faults(Faults {
            writes_fail: true,
            ..Faults::default()
        });
        repair(cluster).await;
        assert_eq!(gaps(cluster), [None, None, Some(GapCause::LostWrite)]);
    });
}

#[test]
fn clean_restart_keeps_losses_and_gaps_and_adds_none() {
    with_table(async |cluster| {
        let lost = Some(GapCause::LostWrite);
        lose_write(cluster).await;
        for number in [1, 2, 3] {
            restart_cleanly(cluster, number).await;
            cluster.barriers().await;
            assert_eq!(gaps(cluster), [None, None, lost], "after node {number}");
        }
        // The saved state is valid for only one start.
        cluster.restart(1).await;
        cluster.barriers().await;
        assert_eq!(gaps(cluster), [Some(GapCause::UncleanRestart), lost, lost]);
    });
}

#[test]
fn barrier_waits_for_a_pending_change_and_reports_an_abandoned_one() {
    with_table(async |cluster| {
        for gap in [None, Some(GapCause::LostWrite)] {
            let change = cluster
                .node(1)
                .context()
                .lag
                .pending_change(cluster.table().id, token());
            let end = async move {
                cluster.sleep(SECOND).await;
                if gap.is_none() {
                    change.finish();
                } else {
                    drop(change);
                }
            };
            join(cluster.barriers(), end).await;
            assert_eq!(gaps(cluster), [gap; 3]);
        }
    });
}

#[test]
fn lwts_and_counter_updates_open_a_gap_only_if_they_fail() {
    with_table(async |cluster| {
        let level = ConsistencyLevel::Quorum;
        cluster.publish(&cluster.changed("CREATE TABLE ks.c (k int PRIMARY KEY, n counter)"));
        for text in [
            "UPDATE ks.c SET n = n + 1 WHERE k = 1",
            "INSERT INTO ks.t (k) VALUES (1) IF NOT EXISTS",
        ] {
            cluster.execute(1, text, level).await.unwrap();
        }
        cluster.barriers().await;
        let replicas = cluster
            .node(1)
            .current_metadata()
            .replicas_in(cluster.table().id, token());
        let leader = replicas.unwrap().natural[0].host_id;
        for node in cluster.nodes() {
            assert_eq!(node.context().lag.urgent_tables(|_| true), []);
            node.engine().set_faults(Faults {
                paxos_state_fails: node.me() != leader,
                ..Faults::default()
            });
        }
        cluster
            .execute(1, "DELETE FROM ks.t WHERE k = 1 IF EXISTS", level)
            .await
            .unwrap_err();
        cluster.barriers().await;
        assert_eq!(gaps(cluster), [Some(GapCause::LostWrite); 3]);
    });
}

#[test]
fn fenced_replica_has_no_bound_until_all_replicas_are_repaired() {
    with_table(async |cluster| {
        let node = cluster.node(3);
        let fence = &node.context().fence;
        fence.raise(Cause::LostWrites("copied".to_owned()));
        assert_eq!(lag(cluster), None);
        fence.lift(fence.cause().unwrap().1);
        cluster.barriers().await;
        assert_eq!(lag(cluster), None);
        assert_eq!(
            gaps(cluster),
            [GapCause::LostWrite, GapCause::LostWrite, GapCause::Fenced].map(Some)
        );
        repair(cluster).await;
        assert_eq!((lag(cluster), gaps(cluster)), (CURRENT, [None; 3]));
    });
}

#[test]
fn gained_ranges_have_a_gap_and_lost_ranges_have_none() {
    with_table(async |cluster| {
        for (factor, gap) in [(2, None), (3, Some(GapCause::RangeGained)), (1, None)] {
            let alter = format!(
                "ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
            );
            cluster.publish(&TestCluster::moved(cluster.changed(&alter)));
            assert_eq!(gaps(cluster), [gap; 3], "factor {factor}");
            assert_eq!(
                cluster
                    .node(3)
                    .context()
                    .lag
                    .replica_lag(cluster.table().id, TokenRange::FULL)
                    .lag,
                None
            );
        }
    });
}

#[test]
fn removed_node_opens_a_gap_and_so_does_each_of_its_later_writes() {
    with_table(async |cluster| {
        let remove = Transformation::Movement(MovementChange::Start {
            leaving: [host(1)].into(),
            dead: [host(1)].into(),
            late: [].into(),
        });
        cluster.publish(&TestCluster::moved(
            cluster.node(1).current_metadata().apply(&remove).unwrap().0,
        ));
        assert_eq!(gaps(cluster)[2], Some(GapCause::NodeLeft));
        repair(cluster).await;
        assert_eq!(lag(cluster), CURRENT);
        write_during_outage(cluster, Duration::ZERO).await;
        cluster.barriers().await;
        assert_eq!(
            (gaps(cluster)[2], lag(cluster)),
            (Some(GapCause::LostWrite), Some(SECOND))
        );
    });
}

#[test]
fn view_has_no_bound_before_it_is_built() {
    with_table(async |cluster| {
        let metadata = cluster.changed("CREATE MATERIALIZED VIEW ks.copy AS SELECT * FROM ks.t WHERE k IS NOT NULL PRIMARY KEY (k)");
        cluster.publish(&metadata);
        cluster.barriers().await;
        let view = metadata.table("ks", "copy").unwrap().id;
        assert_eq!(
            cluster
                .node(3)
                .context()
                .lag
                .replica_lag(view, TokenRange::FULL)
                .lag,
            None
        );
    });
}

#[test]
fn time_that_only_the_wall_clock_saw_invalidates_the_watermarks() {
    with_table(async |cluster| {
        cluster.set_clocks_behind(SECOND);
        assert_eq!(lag(cluster), Some(SECOND));
        cluster.set_clocks_behind(Duration::ZERO);
        assert_eq!(lag(cluster), None);
        cluster.barriers().await;
        assert_eq!(lag(cluster), CURRENT);
    });
}

#[test]
fn read_reports_the_lag_from_before_its_rows() {
    for (injected, expected) in [
        (Some(ProtocolBug::LagAfterRows), SECOND / 2),
        (None, SECOND),
    ] {
        ProtocolBug::inject(injected);
        with_table(async |cluster| {
            let node = cluster.node(3);
            let planned = (cluster.table().id, node.context().epoch());
            let command = ReadCommand::all_of(
                planned,
                ReadTarget::Range(TokenRange::FULL),
                node.context().clock.now_in_seconds(),
                1_000,
            );
            node.engine().set_faults(Faults {
                read_delay: Some((cluster.clone(), 3 * SECOND / 2)),
                ..Faults::default()
            });
            let meanwhile = async {
                node.engine().set_faults(Faults::default());
                write(cluster).await;
                cluster.barriers().await;
            };
            let (rows, reported) = join(
                node.replica().read_with_lag(ReadOrigin::Node, command),
                meanwhile,
            )
            .await
            .0
            .unwrap();
            assert!(rows.partitions.is_empty());
            assert_eq!(reported.lag, Some(expected), "{injected:?}");
        });
    }
}
