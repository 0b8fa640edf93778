//! Tests of view contents and of the deletion of stale entries.

use super::*;
use crate::NodeConfig;
use crate::testing::{TestCluster, host, with_config};
use bytes::Bytes;
use futures_util::StreamExt;
use quorate_cluster::{Level, Setting, Transformation, ViewChange};
use quorate_data::{Mutation, ReadCommand, ReadTarget};
use quorate_engine::prelude::*;
use quorate_query::view::ViewMapping;
use quorate_query::{Plan, RowPlan};
use quorate_request::{Execute, Frontend, Options, Outcome, Statement};
use quorate_types::ConsistencyLevel::Quorum;
use quorate_types::TokenRange;
use std::time::Duration;

const BY_V: &str = "CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.r \
    WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, c, k)";
const BY_C: &str = "CREATE MATERIALIZED VIEW ks.by_c AS SELECT c, k, v FROM ks.r \
    WHERE k IN (0, 2, 3) AND c > 0 PRIMARY KEY (c, k) WITH CLUSTERING ORDER BY (k DESC)";
const SECOND: Duration = Duration::from_secs(1);

type Rows = Vec<Vec<Option<i32>>>;

/// Three nodes with the table `ks.r`.
fn with_base<T>(test: impl AsyncFnOnce(&TestCluster) -> T) -> T {
    with_base_and(&NodeConfig::default(), test)
}

/// Like [`with_base`], with other settings.
fn with_base_and<T>(config: &NodeConfig, test: impl AsyncFnOnce(&TestCluster) -> T) -> T {
    with_config(3, 0, config, async |cluster| {
        cluster.create_table(3, 86_400);
        let table = "CREATE TABLE ks.r (k int, c int, v int, w int, PRIMARY KEY (k, c))";
        let mut metadata = cluster.changed(table);
        metadata.level = Level::NEWEST;
        cluster.publish(&metadata);
        test(cluster).await
    })
}

/// Returns the metadata with one more view, which is marked as built.
fn with_view(cluster: &TestCluster, text: &str) -> Metadata {
    let metadata = cluster.changed(text);
    metadata.apply(&built(&metadata)).unwrap().0
}

/// Returns the transformation that marks the newest view as built.
fn built(metadata: &Metadata) -> Transformation {
    let (table, of) = metadata
        .keyspaces
        .directory()
        .views()
        .max_by_key(|(_, of)| of.created)
        .unwrap();
    Transformation::View(ViewChange::Built {
        view: table.id,
        created: of.created,
        through: Token::MAX,
    })
}

async fn run(cluster: &TestCluster, text: &str) {
    let done = cluster.execute(1, text, Quorum).await;
    done.unwrap_or_else(|error| panic!("{text}: {error}"));
}

async fn pages(cluster: &TestCluster, text: &str, level: ConsistencyLevel, page_size: u32) -> Rows {
    let (mut rows, mut paging_state) = (Rows::new(), None);
    loop {
        let request = Execute {
            statement: Statement::Text(text.to_owned()),
            values: Vec::new(),
            names: None,
            options: Options {
                consistency: Some(level),
                page_size: Some(page_size),
                paging_state,
                ..Options::default()
            },
        };
        let answer = cluster.node(2).execute(request).await;
        let answer = answer.unwrap_or_else(|error| panic!("{text}: {error}"));
        let Outcome::Rows(page) = answer.outcome else {
            panic!("rows")
        };
        let number = |value: &Bytes| i32::from_be_bytes(*value.last_chunk().unwrap());
        let numbers = |row: &Vec<Option<Bytes>>| {
            let values = row.iter().map(|value| value.as_ref().map(number));
            values.collect()
        };
        rows.extend(page.rows.iter().map(numbers));
        paging_state = page.paging_state;
        if paging_state.is_none() {
            return rows;
        }
    }
}

/// Returns the keys `k` that the view has for a value, and allows time for stale entries to be deleted.
async fn under(cluster: &TestCluster, value: i32) -> Vec<i32> {
    let text = format!("SELECT k FROM ks.by_v WHERE v = {value}");
    let rows = pages(cluster, &text, Quorum, 100).await;
    cluster.sleep(SECOND / 100).await;
    rows.into_iter().flatten().flatten().collect()
}

/// Returns the number of entries of `ks.by_v` on the first node.
async fn entry_count(cluster: &TestCluster) -> usize {
    let node = cluster.node(1);
    let (metadata, now) = (
        node.current_metadata(),
        node.context().clock.now_in_seconds(),
    );
    let view = metadata.table("ks", "by_v").unwrap().id;
    let everything = ReadTarget::Range(TokenRange::FULL);
    let command = ReadCommand::all_of((view, metadata.epoch), everything, now, u32::MAX);
    let reply = node.engine().read(command).await.unwrap();
    let pointing = ViewMapping::of(&metadata, view).unwrap();
    pointing.found(&reply, now).unwrap().len()
}

/// Returns the base mutation of a statement, as planned on the first node, without sending it.
fn mutation_of(cluster: &TestCluster, text: &str) -> Mutation {
    let node = cluster.node(1);
    let metadata = node.current_metadata();
    let prepared = quorate_query::prepare(text, &metadata, None).unwrap();
    let Plan::Rows(RowPlan::Modify(plan)) = prepared.plan else {
        panic!("a write")
    };
    let mut context = quorate_query::Context {
        values: &[],
        names: None,
        actor: None,
        format_level: metadata.level,
        now: node.context().clock.now_in_seconds(),
        timestamp: node.context().clock.next_timestamp(),
        timestamps: quorate_query::TimestampLimits::NONE,
        uuids: &mut uuid::Uuid::nil,
        time_uuids: &mut uuid::Uuid::nil,
        now_millis: 0,
        page_bytes_max: 0,
        budget: &quorate_query::Budget::default(),
        result_bytes_max: 0,
    };
    let bound = plan.bind(&mut context, &quorate_query::Found::default());
    Mutation {
        epoch: metadata.epoch,
        ..bound.unwrap().mutations.remove(0)
    }
}

/// A write of few rows and values, whose timestamp often ties with another or is far behind.
fn some_write(below: &mut impl FnMut(u64) -> u64, now_micros: i64) -> String {
    let (k, c, v, w) = (below(4), below(3), below(3), below(100));
    let at = match below(4) {
        0 => 1 + below(5) as i64,
        1 => now_micros / 2_000_000 * 2_000_000,
        _ => now_micros - below(1_500_000) as i64,
    };
    let using = match below(3) {
        0 => format!("USING TIMESTAMP {at} AND TTL {}", 1 + below(12)),
        _ => format!("USING TIMESTAMP {at}"),
    };
    let row = format!("WHERE k = {k} AND c = {c}");
    match below(12) {
        0 => format!("DELETE FROM ks.r USING TIMESTAMP {at} WHERE k = {k}"),
        1 => format!("DELETE FROM ks.r USING TIMESTAMP {at} WHERE k = {k} AND c >= {c}"),
        2 => format!("DELETE FROM ks.r USING TIMESTAMP {at} {row}"),
        3 => format!("DELETE v FROM ks.r USING TIMESTAMP {at} {row}"),
        4 => format!("DELETE w FROM ks.r USING TIMESTAMP {at} {row}"),
        5 => format!("INSERT INTO ks.r (k, c) VALUES ({k}, {c}) {using}"),
        6 | 7 => format!("UPDATE ks.r {using} SET w = {w} {row}"),
        8 | 9 => format!("UPDATE ks.r {using} SET v = {v} {row}"),
        _ => format!("INSERT INTO ks.r (k, c, v, w) VALUES ({k}, {c}, {v}, {w}) {using}"),
    }
}

#[test]
fn view_matches_a_scan_of_its_base_after_any_writes_and_cleaning() {
    with_base(async |cluster| {
        cluster.publish(&with_view(cluster, BY_V));
        cluster.publish(&with_view(cluster, BY_C));
        let mut state = 1_u64;
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005) + 1;
            (state >> 33) % bound
        };
        let mut shown = 0;
        for _ in 0..400 {
            let write = some_write(&mut below, cluster.node(1).world().unix_micros());
            run(cluster, &write).await;
            cluster.sleep(Duration::from_millis(below(600))).await;
            let (page, value) = (1 + below(4) as u32, below(3) as i32);
            let read = async |text: &str| pages(cluster, text, Quorum, page).await;
            let mut base = read("SELECT v, c, k, w FROM ks.r").await;
            base.sort();
            let with = |wanted: &dyn Fn(&[Option<i32>]) -> bool| -> Rows {
                base.iter().filter(|row| wanted(row)).cloned().collect()
            };

            let mut all = read("SELECT * FROM ks.by_v").await;
            all.sort();
            assert_eq!(all, with(&|row| row[0].is_some()), "after {write}");
            shown += all.len();

            let slice = format!("FROM ks.by_v WHERE v = {value} AND c >= 1");
            let mut wanted = with(&|row| row[0] == Some(value) && row[1] >= Some(1));
            let count = read(&format!("SELECT count(*) {slice}")).await;
            assert_eq!(count, [[Some(wanted.len() as i32)]]);
            wanted.reverse();
            wanted.truncate(2);
            let last = read(&format!("SELECT * {slice} ORDER BY c DESC LIMIT 2")).await;
            assert_eq!(last, wanted);

            let mut filtered = read("SELECT * FROM ks.by_v WHERE w < 50 ALLOW FILTERING").await;
            filtered.sort();
            let is_small = |row: &[Option<i32>]| row[3].is_some_and(|w| w < 50);
            assert_eq!(filtered, with(&|row| row[0].is_some() && is_small(row)));

            let mut firsts = read("SELECT * FROM ks.by_v PER PARTITION LIMIT 1").await;
            firsts.sort();
            all.dedup_by_key(|row| row[0]);
            assert_eq!(firsts, all);

            let mut turned = read("SELECT v, c, k FROM ks.by_c").await;
            turned.sort();
            let mut wanted = with(&|row| row[1] > Some(0) && row[2] != Some(1));
            for row in &mut wanted {
                row.truncate(3);
            }
            assert_eq!(turned, wanted, "after {write}");
        }
        assert!(shown > 800, "{shown}");
    });
}

/// **VP1**.
#[test]
fn stale_view_entry_is_deleted_once_all_replicas_have_the_newer_row() {
    with_base(async |cluster| {
        cluster.publish(&with_view(cluster, BY_V));
        run(cluster, "UPDATE ks.r SET v = 1 WHERE k = 7 AND c = 0").await;
        cluster.sleep(SECOND).await;
        run(cluster, "UPDATE ks.r SET v = 2 WHERE k = 7 AND c = 0").await;
        cluster.set_up(3, false);
        assert_eq!(
            (under(cluster, 1).await, entry_count(cluster).await),
            (vec![], 2)
        );
        cluster.set_up(3, true);
        assert_eq!(
            (under(cluster, 1).await, entry_count(cluster).await),
            (vec![], 1)
        );
        run(cluster, "UPDATE ks.r SET v = 1 WHERE k = 7 AND c = 0").await;
        assert_eq!(under(cluster, 1).await, [7]);
        run(cluster, "DELETE FROM ks.r WHERE k = 7 AND c < 5").await;
        assert_eq!(
            (under(cluster, 1).await, under(cluster, 2).await),
            (vec![], vec![])
        );
        assert_eq!(entry_count(cluster).await, 0);
    });
}

/// Leaves `count` stale entries under the value 1, and after them the entry of a row whose `k` is 8.
async fn pass_through_status(cluster: &TestCluster, count: usize) {
    cluster.publish(&with_view(cluster, BY_V));
    let rows: Vec<String> = (0..count).map(|c| c.to_string()).collect();
    let rows = rows.join(", ");
    for value in [1, 2] {
        let text = format!("UPDATE ks.r SET v = {value} WHERE k = 7 AND c IN ({rows})");
        run(cluster, &text).await;
        cluster.sleep(SECOND).await;
    }
    run(cluster, "UPDATE ks.r SET v = 1 WHERE k = 8 AND c = 1000").await;
}

#[test]
fn tombstones_of_deleted_view_entries_do_not_fail_a_query() {
    let config = NodeConfig {
        live: [(Setting::TombstoneFail, 100)].into(),
        ..NodeConfig::default()
    };
    with_base_and(&config, async |cluster| {
        pass_through_status(cluster, 110).await;
        assert_eq!(under(cluster, 1).await, [8]);
        assert_eq!(entry_count(cluster).await, 111);
        assert_eq!(under(cluster, 1).await, [8]);
    });
}

#[test]
fn query_advances_through_more_stale_entries_than_it_can_look_up_in_time() {
    with_base(async |cluster| {
        pass_through_status(cluster, 6 * read::ROWS_AT_ONCE).await;
        // The entries cannot be deleted while a replica is down.
        cluster.set_up(3, false);
        cluster.set_latency(cluster.node(2).config().read_timeout / 6);
        let rows = pages(cluster, "SELECT k FROM ks.by_v WHERE v = 1", Quorum, 500).await;
        assert_eq!(rows, [[Some(8)]]);
    });
}

#[test]
fn view_entry_without_a_row_is_kept_while_the_row_can_still_arrive() {
    with_base(async |cluster| {
        cluster.publish(&with_view(cluster, BY_V));
        let (node, metadata) = (cluster.node(1), cluster.node(1).current_metadata());
        let write = |k| format!("UPDATE ks.r SET v = 1 WHERE k = {k} AND c = 0");
        let rows = [7, 8].map(|k| mutation_of(cluster, &write(k)));
        let early = node.writer().view_entries_of(&metadata, &rows).unwrap();
        node.writer()
            .write_view_entries(&metadata, early, Quorum)
            .await
            .unwrap();
        cluster.sleep(Duration::from_hours(24)).await;
        assert_eq!(
            (under(cluster, 1).await, entry_count(cluster).await),
            (vec![], 2)
        );
        let request = node.writer().internal_write_request(&metadata, Quorum);
        node.writer()
            .write(&request, rows[..1].to_vec())
            .await
            .unwrap();
        assert_eq!(under(cluster, 1).await, [7]);

        // No read encounters the entry any more.
        node.world().spawn(node.views().clone().clean_views());
        for other in [2, 3].map(|number| cluster.node(number)) {
            other.world().spawn(other.views().clone().clean_views());
        }
        cluster.sleep(Duration::from_hours(18 * 24)).await;
        assert_eq!(
            (entry_count(cluster).await, under(cluster, 1).await),
            (1, vec![7])
        );
    });
}

#[test]
fn a_write_of_a_node_that_has_not_heard_of_the_view_is_planned_again() {
    with_base(async |cluster| {
        let old = cluster.node(1).current_metadata();
        let rows = [7, 8].map(|k| format!("UPDATE ks.r SET v = 1 WHERE k = {k} AND c = 0"));
        let [plain, logged] = rows.map(|text| vec![mutation_of(cluster, &text)]);
        cluster.publish(&with_view(cluster, BY_V));
        let (node, request) = (
            cluster.node(1),
            cluster
                .node(1)
                .writer()
                .internal_write_request(&old, Quorum),
        );
        node.writer().write(&request, plain).await.unwrap();
        node.writer().write_logged(&request, logged).await.unwrap();
        assert_eq!(under(cluster, 1).await, [7, 8], "VW2");
    });
}

#[test]
fn a_hint_from_before_the_view_gets_its_entry_from_its_replica() {
    with_base(async |cluster| {
        let hint = mutation_of(cluster, "UPDATE ks.r SET v = 1 WHERE k = 7 AND c = 0");
        cluster.publish(&with_view(cluster, BY_V));
        let node = cluster.node(2);
        let late = node.writer().apply_late(
            host(1),
            hint.encode(),
            node.context().clock.unix_millis(),
            node.context().epoch(),
        );
        late.await.unwrap();
        assert_eq!(under(cluster, 1).await, [7], "VN1");
    });
}

#[test]
fn lwts_write_view_entries_and_serial_reads_resolve_them() {
    with_base(async |cluster| {
        cluster.publish(&with_view(cluster, BY_V));
        let insert = "INSERT INTO ks.r (k, c, v) VALUES (7, 0, 1) IF NOT EXISTS";
        run(cluster, insert).await;
        assert_eq!(under(cluster, 1).await, [7]);
        run(
            cluster,
            "UPDATE ks.r SET v = 2 WHERE k = 7 AND c = 0 IF v = 1",
        )
        .await;
        run(
            cluster,
            "UPDATE ks.r SET v = 3 WHERE k = 7 AND c = 0 IF v = 1",
        )
        .await;
        let select = "SELECT k FROM ks.by_v WHERE v = 2";
        let rows = pages(cluster, select, ConsistencyLevel::Serial, 9).await;
        assert_eq!((rows, entry_count(cluster).await), (vec![vec![Some(7)]], 2));
    });
}

#[test]
fn unbuilt_view_returns_no_rows() {
    with_base(async |cluster| {
        cluster.publish(&cluster.changed(BY_V));
        let refused = cluster.execute(1, "SELECT * FROM ks.by_v", Quorum).await;
        let message = refused.unwrap_err().to_string();
        assert!(
            message.contains("still being built (0 % done)"),
            "{message}"
        );
    });
}

#[test]
fn build_of_a_dropped_view_does_not_complete_a_new_view_with_the_same_id() {
    with_base(async |cluster| {
        let first = cluster.changed(BY_V);
        let id = first.table("ks", "by_v").unwrap().id;
        cluster.publish(&first);
        cluster.publish(&cluster.changed("DROP MATERIALIZED VIEW ks.by_v"));
        let second = cluster.changed(&format!("{BY_V} WITH ID = {}", id.0));
        let late = second.apply(&built(&first)).unwrap().0;
        assert!(
            late.keyspaces
                .directory()
                .views()
                .all(|(_, of)| of.unbuilt().is_some())
        );
    });
}

#[test]
fn view_entry_is_never_deleted_with_a_future_timestamp() {
    with_base(async |cluster| {
        cluster.publish(&with_view(cluster, BY_V));
        let ahead = cluster.node(1).world().unix_micros() + 3_600_000_000;
        let row = "WHERE k = 7 AND c = 0";
        run(
            cluster,
            &format!("UPDATE ks.r USING TIMESTAMP {ahead} SET v = 1 {row}"),
        )
        .await;
        run(
            cluster,
            &format!("DELETE FROM ks.r USING TIMESTAMP {ahead} {row}"),
        )
        .await;
        assert_eq!(
            (under(cluster, 1).await, entry_count(cluster).await),
            (vec![], 1)
        );
        cluster.sleep(Duration::from_hours(2)).await;
        assert_eq!(
            (under(cluster, 1).await, entry_count(cluster).await),
            (vec![], 0)
        );
    });
}

#[test]
fn a_clustering_column_is_found_in_a_partition_key_however_it_is_spelled() {
    with_base(async |cluster| {
        cluster.publish(
            &cluster.changed("CREATE TABLE ks.p (k int, price decimal, PRIMARY KEY (k, price))"),
        );
        let view = "CREATE MATERIALIZED VIEW ks.by_price AS SELECT * FROM ks.p \
            WHERE k IS NOT NULL AND price IS NOT NULL PRIMARY KEY (price, k)";
        cluster.publish(&with_view(cluster, view));
        run(cluster, "INSERT INTO ks.p (k, price) VALUES (7, 1.50)").await;
        for prices in ["1.5", "1.50", "1.5, 1.500"] {
            let select = format!("SELECT k FROM ks.by_price WHERE price IN ({prices})");
            assert_eq!(pages(cluster, &select, Quorum, 9).await, [[Some(7)]]);
        }
    });
}

const SET_V: &str = "UPDATE ks.r SET v = 1 WHERE k = 7 AND c = 0";

#[test]
fn a_view_entry_is_delivered_after_the_views_gc_grace() {
    with_base(async |cluster| {
        let view = format!("{BY_V} WITH gc_grace_seconds = 10");
        cluster.publish(&with_view(cluster, &view));
        let (node, metadata) = (cluster.node(1), cluster.node(1).current_metadata());
        let mut mutations = vec![mutation_of(cluster, SET_V)];
        node.writer()
            .add_view_entries(&metadata, &mut mutations)
            .unwrap();
        let created_millis = node.context().clock.unix_millis();
        cluster.sleep(Duration::from_hours(5)).await;
        for mutation in mutations {
            assert!(node.writer().write_late(mutation, created_millis).await);
        }
        assert_eq!(under(cluster, 1).await, [7], "VN1");
    });
}

#[test]
fn the_build_finds_a_row_that_only_a_pending_replica_has() {
    with_base(async |cluster| {
        let alter = |count| {
            cluster.changed(&format!(
                "ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {count}}}"
            ))
        };
        cluster.publish(&TestCluster::moved(alter(2)));
        cluster.publish(&alter(3));
        let (node, row) = (cluster.node(1), mutation_of(cluster, SET_V));
        let set = node
            .context()
            .peek()
            .replicas_in(row.table, row.token())
            .unwrap();
        let mut nodes = cluster.nodes().into_iter();
        let pending = nodes.find(|node| !set.is_natural(node.me())).unwrap();
        pending.replica().apply_here(row.into()).await.unwrap();

        cluster.publish(&with_view(cluster, BY_V));
        let metadata = node.current_metadata();
        let view = metadata.table("ks", "by_v").unwrap().id;
        let built = node.views().repair_entries(view, TokenRange::FULL, false);
        assert!(built.await.unwrap());
        cluster.publish(&TestCluster::moved(metadata.as_ref().clone()));
        let select = "SELECT k FROM ks.by_v WHERE v = 1";
        let rows = pages(cluster, select, ConsistencyLevel::All, 9).await;
        assert_eq!(rows, [[Some(7)]], "VN1");
    });
}

#[test]
fn replica_that_the_build_left_out_adds_the_entries_of_its_own_rows() {
    with_base(async |cluster| {
        let (absent, row) = (cluster.node(3), mutation_of(cluster, SET_V));
        absent.replica().apply_here(row.into()).await.unwrap();
        let metadata = cluster.changed(BY_V);
        let (view, of) = metadata.keyspaces.directory().views().next().unwrap();
        let built = Transformation::View(ViewChange::BuiltWithout {
            view: view.id,
            created: of.created,
            through: Token::MAX,
            absent: [host(3)].into(),
        });
        assert_eq!(Transformation::decode(&built.encode()).unwrap(), built);
        cluster.publish(&metadata.apply(&built).unwrap().0);
        let select = "SELECT k FROM ks.by_v WHERE v = 1";
        let refused = cluster.execute(1, select, ConsistencyLevel::All).await;
        assert_eq!(refused.unwrap_err().name(), "Unavailable", "VN3");
        absent.views().add_own_rows(view.id).await.unwrap();
        assert_eq!(entry_count(cluster).await, 1, "VN1");
    });
}

/// A base row whose entry is on no replica of the view.
async fn lose_entry(cluster: &TestCluster) {
    run(cluster, SET_V).await;
    cluster.publish(&with_view(cluster, BY_V));
    assert!(under(cluster, 1).await.is_empty());
}

#[test]
fn repair_of_the_base_restores_a_lost_view_entry() {
    with_base(async |cluster| {
        lose_entry(cluster).await;
        let node = cluster.node(1);
        let (ranges, sums) = node.repairer().repair_with_views(&node.tables("ks", "r"));
        let sum = *sums.collect::<Vec<_>>().await.last().unwrap();
        assert_eq!((sum.ranges, sum.failed, sum.incomplete), (ranges, 0, 0));
        assert_eq!(under(cluster, 1).await, [7]);
    });
}

#[test]
fn a_lost_view_entry_returns_within_a_week() {
    with_base(async |cluster| {
        lose_entry(cluster).await;
        for node in cluster.nodes() {
            node.world().spawn(node.views().clone().clean_views());
        }
        cluster.sleep(Duration::from_hours(7 * 24 + 1)).await;
        assert_eq!(under(cluster, 1).await, [7]);
    });
}
