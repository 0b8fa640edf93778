//! Tests of the slow-query log, statement statistics, hot partitions and running queries.

use crate::NodeConfig;
use crate::testing::{Faults, TestCluster, with_config, with_nodes};
use futures_util::future::join3;
use quorate_cluster::Setting;
use quorate_diagnostics::requests::SlowQuery;
use quorate_query::BatchKind;
use quorate_request::{Batch, Execute, Frontend, Options, Statement};
use quorate_types::ConsistencyLevel::{All, One, Quorum, Serial};
use std::time::Duration;

const DELAY: Duration = Duration::from_millis(600);
const READ: &str = "SELECT v FROM ks.t WHERE k = 4711";
const WRITE: &str = "INSERT INTO ks.t (k, v) VALUES (4711, 4711)";
const THIRD: &str = "10.0.0.3:7000";

fn delay_reads(cluster: &TestCluster, number: u32, delay: Duration) {
    cluster.node(number).engine().set_faults(Faults {
        read_delay: Some((cluster.clone(), delay)),
        ..Faults::default()
    });
}

/// Returns the newest slow query of a node, after the checks that hold for every entry.
#[track_caller]
fn newest(cluster: &TestCluster, number: u32) -> SlowQuery {
    let query = cluster
        .node(number)
        .request_monitor()
        .slow_queries()
        .into_iter()
        .next()
        .expect("no slow query");
    let steps: u64 = query.steps.iter().map(|step| step.micros).sum();
    assert_eq!(steps, query.duration_micros, "{query:?}");
    assert!(!query.statement.contains("4711"), "{query:?}");
    query
}

/// Returns the outcome, the slowest step and the slowest replica.
fn cause(query: &SlowQuery) -> (&str, &str, &str) {
    (
        &query.outcome,
        query.slowest_step().map_or("", |step| &step.name),
        query.replicas.first().map_or("", |replica| &replica.node),
    )
}

fn at_all() -> Options {
    Options {
        consistency: Some(All),
        ..Options::default()
    }
}

#[test]
fn slow_read_names_its_replica_and_has_remote_counts_after_finalize() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        let write = "INSERT INTO ks.t (k, v) VALUES (4711, null)";
        cluster.execute(1, write, All).await.unwrap();
        cluster.execute(1, READ, All).await.unwrap();
        assert!(cluster.node(1).request_monitor().slow_queries().is_empty());
        delay_reads(cluster, 3, DELAY);
        for remote_tombstones in [None, Some(1)] {
            cluster.execute(1, READ, All).await.unwrap();
            let query = newest(cluster, 1);
            assert_eq!(cause(&query), ("ok", "read", THIRD), "{query:?}");
            assert_eq!(
                (query.rows_scanned, query.rows_returned, query.tombstones),
                (1, 1, 1)
            );
            assert_eq!(
                (query.replicas[0].micros, query.replicas[0].tombstones),
                (600_000, remote_tombstones)
            );
            cluster.finalize();
        }
    });
}

#[test]
fn steps_of_slow_reads_add_up_under_their_replica() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        delay_reads(cluster, 3, DELAY);
        for _ in 0..3 {
            cluster.execute(1, READ, All).await.unwrap();
        }
        let sum = cluster.node(1).request_monitor().slow_steps().remove(0);
        assert_eq!((&*sum.step, &*sum.table, &*sum.node), ("read", "t", THIRD));
        assert_eq!((sum.requests, sum.micros), (3, 1_800_000));
        assert!(!sum.statement.contains("4711"), "{sum:?}");
        assert_eq!(cluster.node(1).request_monitor().contention(), []);
    });
}

#[test]
fn filtering_scan_counts_each_row_once_over_all_ranges() {
    with_nodes(3, async |cluster| {
        cluster.create_table(2, 86_400);
        cluster.finalize();
        for key in 0..200 {
            let write = format!("INSERT INTO ks.t (k, v) VALUES ({key}, {key})");
            cluster.execute(2, &write, All).await.unwrap();
        }
        let scan = "SELECT k FROM ks.t WHERE v = 7 ALLOW FILTERING";
        cluster.execute(1, scan, All).await.unwrap();
        let statements = cluster.node(1).request_monitor().statements();
        let stats = statements.iter().find(|stats| stats.filtering).unwrap();
        assert_eq!(
            (stats.calls.count, stats.rows_scanned, stats.rows_returned),
            (1, 200, 1)
        );
        assert_eq!(stats.notes(), ["filtering", "unprepared"]);
    });
}

#[test]
fn timeouts_name_the_silent_replica() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        cluster.silence(3, true);
        let batch =
            format!("BEGIN UNLOGGED BATCH {WRITE}; DELETE FROM ks.t WHERE k = 1; APPLY BATCH");
        for (text, step) in [
            (READ, "read"),
            (WRITE, "write"),
            ("SELECT * FROM ks.t", "read"),
            (&batch, "write"),
        ] {
            let error = cluster.execute(1, text, All).await.unwrap_err();
            let query = newest(cluster, 1);
            assert_eq!(cause(&query), (error.name(), step, THIRD), "{query:?}");
        }
        let statements = cluster.node(1).request_monitor().statements();
        assert_eq!(
            statements
                .iter()
                .map(|stats| stats.errors)
                .collect::<Vec<_>>(),
            [1; 4]
        );
    });
}

#[test]
fn successful_write_does_not_blame_a_replica_that_it_did_not_need() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        cluster.silence(2, true);
        cluster.set_latency(DELAY);
        cluster.execute(1, WRITE, Quorum).await.unwrap();
        let query = newest(cluster, 1);
        assert_eq!(
            (cause(&query), query.replicas.len()),
            (("ok", "write", THIRD), 2),
            "{query:?}"
        );
    });
}

#[test]
fn only_reads_and_writes_count_as_unprepared() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        cluster.execute(1, "USE ks", One).await.unwrap();
        let stats = cluster.node(1).request_monitor().statements().remove(0);
        assert_eq!((stats.calls.count, stats.unprepared), (1, 0));
    });
}

#[test]
fn logged_batch_shows_the_batch_log_and_the_write() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 86_400);
        cluster.set_latency(DELAY);
        let texts = [WRITE, "DELETE FROM ks.t WHERE k = 1"];
        let statements = texts.map(|text| (Statement::Text(text.to_owned()), Vec::new()));
        let batch = Batch {
            kind: BatchKind::Logged,
            statements: statements.into(),
            options: at_all(),
        };
        cluster.node(1).batch(batch).await.unwrap();
        let query = newest(cluster, 1);
        let steps: Vec<_> = query
            .steps
            .iter()
            .map(|step| (step.name.as_str(), step.micros))
            .collect();
        assert_eq!(steps, [("batch log", 600_000), ("write", 600_000)]);
        assert!(
            query.statement.starts_with("BEGIN BATCH INSERT"),
            "{query:?}"
        );
    });
}

#[test]
fn lwts_serial_reads_and_counters_name_their_leader_on_every_coordinator() {
    with_nodes(2, async |cluster| {
        cluster.create_table(1, 86_400);
        cluster.publish(&cluster.changed("CREATE TABLE ks.c (k int PRIMARY KEY, n counter)"));
        delay_reads(cluster, 1, DELAY);
        delay_reads(cluster, 2, DELAY);
        for key in 0..8_u32 {
            for (text, level, step) in [
                (
                    format!("UPDATE ks.t SET v = 4711 WHERE k = {key} IF v = null"),
                    Quorum,
                    "LWT",
                ),
                (
                    format!("SELECT v FROM ks.t WHERE k = 10{key}"),
                    Serial,
                    "LWT",
                ),
                (
                    format!("UPDATE ks.c SET n = n + 4711 WHERE k = {key}"),
                    One,
                    "counter update",
                ),
            ] {
                let number = 1 + key % 2;
                let outcome = cluster
                    .execute(number, &text, level)
                    .await
                    .map_or_else(|error| error.name(), |_| "ok");
                let query = newest(cluster, number);
                assert_eq!(
                    (&query.statement[..11], query.outcome.as_str()),
                    (&text[..11], outcome)
                );
                assert!(cause(&query).1.starts_with(step), "{query:?}");
                assert!(query.replicas[0].answer.starts_with("leader"), "{query:?}");
            }
        }
    });
}

#[test]
fn every_kind_of_request_counts_towards_its_partition() {
    with_nodes(2, async |cluster| {
        cluster.create_table(1, 86_400);
        let lwt = "UPDATE ks.t SET v = 1 WHERE k = 4711 IF EXISTS";
        let mut misrouted = Vec::new();
        for number in 1..=2 {
            for text in [
                WRITE,
                READ,
                lwt,
                READ,
                "SELECT v FROM ks.t WHERE k IN (1, 4711)",
            ] {
                cluster.execute(number, text, One).await.unwrap();
            }
            let monitor = cluster.node(number).request_monitor().clone();
            let hot = monitor.hot_partitions();
            assert_eq!((hot.len(), hot[0].rates.samples), (1, 5), "{hot:?}");
            assert_eq!(hot[0].key, Some(4711_i32.to_be_bytes().to_vec()));
            assert!(hot[0].rates.reads_per_second > hot[0].rates.writes_per_second);
            misrouted.push(
                monitor
                    .statements()
                    .iter()
                    .map(|stats| stats.not_token_aware)
                    .sum::<u64>(),
            );
        }
        misrouted.sort_unstable();
        assert_eq!(misrouted, [0, 4]);
    });
}

#[test]
fn prepared_and_unprepared_requests_are_listed_while_they_run() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        delay_reads(cluster, 1, DELAY);
        let node = cluster.node(1);
        let prepared = node
            .prepare(READ.to_owned(), Options::default())
            .await
            .unwrap();
        let execute = Execute {
            statement: Statement::Prepared(prepared.id),
            values: Vec::new(),
            names: None,
            options: at_all(),
        };
        let list = async {
            cluster.sleep(DELAY / 2).await;
            node.request_monitor().running_queries()
        };
        let (.., running) = Box::pin(join3(
            node.execute(execute),
            cluster.execute(1, READ, One),
            list,
        ))
        .await;
        let listed: Vec<_> = running
            .iter()
            .map(|query| (query.statement.as_str(), query.running_micros))
            .collect();
        assert_eq!(listed, [("SELECT v FROM ks.t WHERE k = ?", 300_000); 2]);
        assert!(node.request_monitor().running_queries().is_empty());
    });
}

#[test]
fn zero_settings_disable_the_log_and_the_sampling() {
    let config = NodeConfig {
        live: [(Setting::SlowQuery, 0), (Setting::StatementSampleRate, 0)].into(),
        ..NodeConfig::default()
    };
    with_config(1, 0, &config, async |cluster| {
        cluster.create_table(1, 86_400);
        delay_reads(cluster, 1, DELAY);
        for _ in 0..10 {
            cluster.execute(1, READ, One).await.unwrap();
        }
        let monitor = cluster.node(1).request_monitor().clone();
        assert_eq!(
            (
                monitor.slow_queries().len(),
                monitor.statements().len(),
                monitor.hot_partitions().len()
            ),
            (0, 0, 0)
        );
    });
}

#[test]
fn trace_shows_the_rows_and_tombstones() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 86_400);
        for text in [
            WRITE,
            "DELETE FROM ks.t WHERE k = 1",
            "DELETE FROM ks.t WHERE k = 2",
        ] {
            cluster.execute(1, text, One).await.unwrap();
        }
        let statement = Statement::Text("SELECT * FROM ks.t".to_owned());
        let options = Options {
            trace: true,
            ..at_all()
        };
        cluster
            .node(1)
            .execute(Execute {
                statement,
                values: Vec::new(),
                names: None,
                options,
            })
            .await
            .unwrap();
        let events = cluster
            .execute(1, "SELECT activity FROM system_traces.events", One)
            .await;
        let events = format!("{:?}", events.unwrap().outcome);
        assert!(
            events.contains("Read 1 live rows and 2 tombstone cells"),
            "{events}"
        );
    });
}
