//! Tests of the collection, caching and visibility of reports, and of the cancellation of tasks.

use super::cache::TIME_TO_LIVE;
use super::collect::REPLY_TIMEOUT;
use super::*;
use crate::context::probes::Prober;
use crate::metrics::catalogue::CATALOGUE;
use crate::services::reports::PEER_TIMEOUT;
use crate::services::reports::keys::describe_partition;
use crate::testing::{TestCluster, with_datacenters, with_nodes};
use futures_util::StreamExt;
use quorate_cluster::{Metadata, Resource, Role};
use quorate_diagnostics::history::{SERIES, TABLE_SERIES};
use quorate_diagnostics::{LargePartition, PartRequest};
use quorate_types::ConsistencyLevel::One;
use quorate_types::Permission::{Modify, Select, Unmask};
use quorate_types::{Epoch, Token};
use std::pin::pin;
use std::time::Duration;

const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";

async fn try_report(
    cluster: &TestCluster,
    names: &str,
    parameters: &[(&str, &str)],
) -> Result<Report, RequestError> {
    let query = ReportQuery::parse(names, parameters.iter().copied()).unwrap();
    cluster.node(1).reports().collect(&query, None).await
}

/// Returns a report of node 1 that does not come from its cache.
async fn fresh_report(cluster: &TestCluster, names: &str) -> Report {
    cluster.node(1).reports().cache.clear();
    try_report(cluster, names, &[]).await.unwrap()
}

fn replied(report: &Report) -> Vec<bool> {
    report
        .nodes
        .iter()
        .map(|node| node.stats.is_some())
        .collect()
}

/// Creates a table with a masked key, and a view of it. Their literals are all `secret`.
fn create_masked_table(cluster: &TestCluster) {
    cluster.create_table(1, 3_600);
    cluster.finalize();
    cluster.publish(&cluster.changed("CREATE TABLE ks.m (k text MASKED WITH mask_replace('secret') PRIMARY KEY, v text) WITH comment = 'secret'"));
    cluster.publish(&cluster.changed(
        "CREATE MATERIALIZED VIEW ks.mv AS SELECT * FROM ks.m \
         WHERE k = 'secret' AND v IS NOT NULL PRIMARY KEY (k, v)",
    ));
}

#[test]
fn report_covers_only_the_local_node_until_finalize() {
    with_nodes(3, async |cluster| {
        let early = fresh_report(cluster, "nodes").await;
        assert!(early.local_only && early.missing.is_empty(), "{early:?}");
        assert_eq!(replied(&early), [true, false, false]);
        let second = [("node", "10.0.0.2")];
        let refusal = try_report(cluster, "nodes", &second).await.unwrap_err();
        assert!(refusal.to_string().contains("admin finalize"), "{refusal}");
        cluster.finalize();
        assert_eq!(replied(&fresh_report(cluster, "nodes").await), [true; 3]);
        assert_eq!(
            replied(&try_report(cluster, "nodes", &second).await.unwrap()),
            [false, true, false]
        );
    });
}

#[test]
fn probes_measure_the_links_to_the_peers_that_answer() {
    with_nodes(3, async |cluster| {
        cluster.finalize();
        cluster.silence(3, true);
        let node = cluster.node(1);
        let jobs = node.context().jobs();
        jobs.spawn("probes", &node.context().prober, Prober::run);
        cluster.sleep(Duration::from_secs(4)).await;
        let links = fresh_report(cluster, "links").await.links;
        let ends: Vec<_> = links.iter().map(|link| (&*link.from, &*link.to)).collect();
        assert_eq!(ends, [("10.0.0.1:7000", "10.0.0.2:7000")]);
        assert!(links[0].samples > 1 && !links[0].is_remote, "{links:?}");
    });
}

#[test]
fn unknown_node_or_table_is_rejected() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 3_600);
        for parameter in [
            ("node", "absent"),
            ("keyspace", "absent"),
            ("table", "ks.absent"),
        ] {
            let error = try_report(cluster, "tables", &[parameter])
                .await
                .unwrap_err();
            assert!(
                matches!(&error, RequestError::Invalid(text) if text.contains("absent")),
                "{error}"
            );
        }
    });
}

#[test]
fn silent_node_delays_the_overview_by_one_timeout_and_is_marked() {
    with_nodes(4, async |cluster| {
        cluster.finalize();
        cluster.silence(3, true);
        cluster.set_up(4, false);
        let node = cluster.node(1);
        let jobs = node.context().jobs();
        jobs.spawn("probes", &node.context().prober, Prober::run);
        jobs.spawn("watch", node.reports(), ReportService::watch_rounds);
        cluster.sleep(Duration::from_secs(4)).await;
        let started = cluster.node(1).now();
        let report = fresh_report(cluster, "overview").await;
        assert_eq!(cluster.node(1).now().since(started), PEER_TIMEOUT);
        assert_eq!(replied(&report), [true, true, false, false]);
        let missing: Vec<_> = report
            .missing
            .iter()
            .map(|one| [one.node.as_str(), one.reason.as_str()])
            .collect();
        assert_eq!(
            missing,
            [
                ["10.0.0.3:7000", "no reply within 500 ms"],
                ["10.0.0.4:7000", "the node is down"]
            ]
        );
        assert!(
            !report.findings.is_empty() && report.settings.is_empty(),
            "{report:?}"
        );
    });
}

#[test]
fn node_that_misses_a_report_is_a_finding_and_counts_against_the_margin() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 3_600);
        cluster.finalize();
        cluster.silence(3, true);
        let started = cluster.node(1).now();
        let report = fresh_report(cluster, "overview").await;
        assert_eq!(cluster.node(1).now().since(started), REPLY_TIMEOUT);
        assert_eq!(report.nodes[2].conditions, ["silent"]);
        assert_eq!(report.cluster.unwrap().keyspaces[0].quorum.spare_nodes, 0);
        let checks: Vec<_> = report
            .findings
            .iter()
            .map(|finding| finding.check.as_str())
            .collect();
        assert_eq!(checks, ["node_silent", "quorum_at_risk"]);
    });
}

#[test]
fn node_of_an_older_release_is_not_asked_for_the_sections_that_it_lacks() {
    with_nodes(2, async |cluster| {
        let mut metadata = Metadata::clone(&cluster.node(1).current_metadata());
        metadata.level = quorate_cluster::Level::REPORTS;
        cluster.publish(&metadata);
        assert_eq!(fresh_report(cluster, "nodes").await.missing, []);
        let missing = fresh_report(cluster, "events").await.missing;
        assert_eq!(missing[0].reason, "its release does not have this section");
    });
}

#[test]
fn history_of_a_node_that_is_down_comes_from_its_copy() {
    with_nodes(3, async |cluster| {
        cluster.create_table(3, 3_600);
        cluster.finalize();
        cluster.execute(3, INSERT, One).await.unwrap();
        for _ in 0..4 {
            cluster.sleep(SAMPLE_INTERVAL).await;
            cluster.node(3).reports().reporter.take_sample(0);
        }
        let has_writes = |history: &quorate_diagnostics::History| {
            history.series[0]
                .values
                .iter()
                .flatten()
                .any(|rate| *rate > 0.0)
        };
        let query = [("series", "writes"), ("table", "ks.t")];
        let report = try_report(cluster, "table_history", &query).await.unwrap();
        let history = report.table_history.unwrap();
        assert!(has_writes(&history), "{history:?}");
        assert!(
            history.series[0]
                .promql
                .contains(r#"keyspace="ks",table="t""#)
        );

        // Node 1 also keeps a copy, but has none yet.
        cluster.node(2).reports().extend_copies().await;
        cluster.set_up(3, false);
        for node in ["", "10.0.0.3"] {
            let query = [("series", "writes"), ("node", node)];
            let report = try_report(cluster, "history", &query).await.unwrap();
            let history = report.history.unwrap();
            assert!(has_writes(&history), "{history:?}");
            assert_eq!(history.copied, ["10.0.0.3:7000"]);
        }
    });
}

#[test]
fn viewers_share_a_collection_until_it_expires() {
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 3_600);
        cluster.finalize();
        let writes = async || {
            try_report(cluster, "tables", &[]).await.unwrap().tables[0]
                .total_writes
                .count
        };
        cluster.execute(1, INSERT, One).await.unwrap();
        assert_eq!(writes().await, 1);
        cluster.execute(2, INSERT, One).await.unwrap();
        assert_eq!(writes().await, 1);
        cluster.sleep(TIME_TO_LIVE).await;
        assert_eq!(writes().await, 2);
    });
}

#[test]
fn old_requests_leave_the_recent_period_and_stay_in_the_history() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 3_600);
        cluster.execute(1, INSERT, One).await.unwrap();
        for recent in [1, 0, 0] {
            cluster.sleep(SAMPLE_INTERVAL).await;
            cluster.node(1).reports().reporter.take_sample(0);
            let report = fresh_report(cluster, "nodes,tables").await;
            let stats = report.nodes[0].stats.as_ref().unwrap();
            assert_eq!(
                [stats.recent.writes.count, report.tables[0].writes.count],
                [recent; 2]
            );
            assert_eq!([stats.last_minute.requests, stats.total.requests], [1; 2]);
        }
        let report = try_report(cluster, "history", &[("series", "writes")]).await;
        let history = report.unwrap().history.unwrap();
        assert!(
            history.series[0]
                .values
                .iter()
                .flatten()
                .any(|rate| *rate > 0.0),
            "{history:?}"
        );
    });
}

#[test]
fn node_of_a_large_cluster_sends_only_its_busiest_tables() {
    with_nodes(1, async |cluster| {
        create_masked_table(cluster);
        cluster.execute(1, INSERT, One).await.unwrap();
        let request = PartRequest {
            query: ReportQuery::of(&[Section::Tables]),
            nodes: 10_000,
            ..PartRequest::default()
        };
        let part = cluster.node(1).reports().reporter.own_part(&request);
        assert_eq!((part.tables.len(), part.tables[0].table.as_str()), (1, "t"));
        assert_eq!(part.truncated, ["tables"]);
    });
}

#[test]
fn quorum_margins_fall_with_each_failed_replica() {
    with_datacenters(3, 2, async |cluster| {
        cluster.publish(&cluster.changed("CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 2}"));
        for (next_down, expected) in [
            (2, [2, 1, 0]),
            (4, [1, 0, 0]),
            (3, [0, 0, -1]),
            (5, [-1, -1, -1]),
        ] {
            let summary = fresh_report(cluster, "cluster").await.cluster.unwrap();
            let keyspace = &summary.keyspaces[0];
            let margins = [
                &keyspace.quorum,
                &keyspace.datacenters[0].local_quorum,
                &keyspace.datacenters[1].local_quorum,
            ];
            assert_eq!(margins.map(|margin| margin.spare_nodes), expected);
            assert_eq!(
                margins.map(|margin| margin.spare_nodes_when_healthy),
                [2, 1, 0]
            );
            assert_eq!(keyspace.quorum.unavailable_fraction > 0.99, expected[0] < 0);
            cluster.set_up(next_down, false);
        }
    });
}

#[test]
fn key_is_shown_only_with_select_and_unmask() {
    with_nodes(1, async |cluster| {
        create_masked_table(cluster);
        let node = cluster.node(1);
        for (table, granted_on, permissions, created, is_shown) in [
            ("t", "t", vec![Select], 0, true),
            ("t", "t", vec![Modify], 0, false),
            ("t", "m", vec![Select], 0, false),
            // The login belongs to a dropped role of the same name.
            ("t", "t", vec![Select], 1, false),
            ("m", "m", vec![Select], 0, false),
            ("m", "m", vec![Unmask], 0, false),
            ("m", "m", vec![Select, Unmask], 0, true),
            ("mv", "m", vec![Select], 0, false),
            ("mv", "m", vec![Select, Unmask], 0, true),
        ] {
            let mut metadata = Metadata::clone(&node.current_metadata());
            let resource = Resource::Table {
                keyspace: "ks".to_owned(),
                name: granted_on.to_owned(),
            };
            let role = Role {
                name: "viewer".to_owned(),
                can_login: true,
                permissions: [(resource, permissions.iter().copied().collect())].into(),
                ..Role::default()
            };
            metadata.roles.insert(role.name.clone(), Arc::new(role));
            cluster.publish(&metadata);
            let partition = describe_partition(
                metadata.table("ks", table).unwrap(),
                Token::MAX,
                Some(b"abcd"),
            );
            let secrets = [
                partition.key.clone().unwrap(),
                partition.token.clone().unwrap(),
            ];
            let large = LargePartition {
                partition,
                bytes: 1 << 30,
                ..LargePartition::default()
            };
            let parts = [(
                Section::LargePartitions,
                Arc::new(Report {
                    large_partitions: vec![large],
                    ..Report::default()
                }),
            )];
            let login = Login {
                role: "viewer".into(),
                created: Epoch(created),
                credential: None,
            };
            for hides_all in [false, true] {
                let query = ReportQuery {
                    hide_keys: hides_all,
                    ..ReportQuery::of(&[Section::LargePartitions, Section::Findings])
                };
                let json = node
                    .reports()
                    .present(&query, &parts, Some(&login))
                    .to_json();
                for secret in &secrets {
                    assert_eq!(
                        json.contains(secret),
                        is_shown && !hides_all,
                        "{table} {permissions:?}: {json}"
                    );
                }
            }
        }
    });
}

#[test]
fn long_key_is_shortened_between_characters() {
    with_nodes(1, async |cluster| {
        create_masked_table(cluster);
        let table = cluster.node(1).tables("ks", "m").remove(0);
        let partition = describe_partition(&table, Token::MAX, Some("é".repeat(500).as_bytes()));
        assert_eq!(partition.key, Some(format!("k = '{}...", "é".repeat(125))));
    });
}

#[test]
fn schema_has_no_literals() {
    with_nodes(1, async |cluster| {
        create_masked_table(cluster);
        let schema = fresh_report(cluster, "schema").await.schema.concat();
        assert!(
            schema.contains("mask_replace(...)") && schema.contains("VIEW ks.mv"),
            "{schema}"
        );
        assert!(!schema.contains("secret"), "{schema}");
    });
}

#[test]
fn repair_is_listed_and_cancelled_from_another_node() {
    with_nodes(3, async |cluster| {
        let table = cluster.create_table(3, 3_600);
        cluster.finalize();
        let (first, second) = (cluster.node(1), cluster.node(2));
        let _automatic = second.context().tasks.begin("tombstone_gc", None, 0);
        let (ranges, repair) = second.repairer().repair_with_views(&[table]);
        {
            let mut repair = pin!(repair);
            assert!(repair.next().await.unwrap().ranges < ranges);
            let tasks = fresh_report(cluster, "tasks").await.tasks;
            assert_eq!(
                (tasks[1].subject.as_str(), tasks[1].node.as_deref()),
                ("ks.t", Some("10.0.0.2:7000"))
            );
            for id in [
                tasks[0].id.as_str(),
                "movement-1",
                "job-1",
                "repair-2-00000001",
                "",
            ] {
                let error = first.reports().cancel_task(id).await.unwrap_err();
                assert!(
                    error.to_string().contains("no cancellable task"),
                    "{id}: {error}"
                );
            }
            first.reports().cancel_task(&tasks[1].id).await.unwrap();
            assert!(repair.next().await.is_none());
        }
        assert_eq!(fresh_report(cluster, "tasks").await.tasks.len(), 1);
    });
}

#[test]
fn movement_without_progress_is_reported_as_stalled() {
    with_nodes(3, async |cluster| {
        cluster.create_table(1, 3_600);
        cluster.publish(&cluster.changed("ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"));
        let node = cluster.node(1);
        for _ in 0..2 {
            node.reports().reporter.take_sample(0);
            cluster.sleep(SAMPLE_INTERVAL).await;
        }
        let task = fresh_report(cluster, "tasks").await.tasks.remove(0);
        assert_eq!(
            (task.subject.as_str(), task.stalled_secs),
            ("change the replication of ks", Some(10))
        );
    });
}

#[test]
fn promql_of_each_series_names_metrics_of_the_catalogue() {
    for series in SERIES.into_iter().chain(TABLE_SERIES) {
        let words = series
            .promql
            .split(|one: char| !one.is_ascii_alphanumeric() && one != '_');
        let names: Vec<_> = words
            .filter(|word| word.starts_with("quorate_") || word.starts_with("process_"))
            .collect();
        let is_known = |name: &&str| {
            CATALOGUE.iter().any(|metric| {
                metric.name == name.trim_end_matches("_bucket").trim_end_matches("_count")
            })
        };
        assert!(
            !names.is_empty() && names.iter().all(is_known),
            "{}",
            series.promql
        );
    }
}
