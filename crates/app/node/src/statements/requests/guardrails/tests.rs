//! Tests that each guardrail and rate limit is triggered just beyond its threshold.

use crate::context::live_settings::tests::set;
use crate::testing::{TestCluster, with_nodes};
use quorate_request::{Execute, Frontend, Options, Statement};
use quorate_types::{ConsistencyLevel, RequestError};
use std::time::Duration;

const READ: &str = "SELECT * FROM ks.w WHERE k = 1";
const WRITE: &str = "INSERT INTO ks.w (k, c) VALUES (1, 1)";
const LWT: &str = "INSERT INTO ks.w (k, c) VALUES (1, 1) IF NOT EXISTS";

fn with_table(test: impl AsyncFnOnce(&TestCluster)) {
    with_nodes(1, async |cluster| {
        cluster.finalize();
        cluster.create_table(1, 864_000);
        cluster.publish(
            &cluster.changed(
                "CREATE TABLE ks.w (k int, c int, v text, l list<text>, PRIMARY KEY (k, c))",
            ),
        );
        test(cluster).await;
    });
}

/// Runs a statement at ONE with pages of 100 rows, and returns its warnings.
async fn run(cluster: &TestCluster, text: &str) -> Result<Vec<String>, RequestError> {
    let request = Execute {
        statement: Statement::Text(text.to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(ConsistencyLevel::One),
            page_size: Some(100),
            ..Options::default()
        },
    };
    let node = cluster.node(1);
    Ok(Box::pin(node.execute(request)).await?.warnings)
}

async fn passes(cluster: &TestCluster, text: &str) {
    assert_eq!(run(cluster, text).await, Ok(Vec::new()), "{text:.200}");
}

async fn warns(cluster: &TestCluster, text: &str, expected: &str) {
    let answer = run(cluster, text).await;
    assert!(
        matches!(answer.as_deref(), Ok([warning]) if warning.contains(expected)),
        "{expected}: {answer:?}"
    );
}

async fn fails(cluster: &TestCluster, text: &str, expected: &str) {
    let answer = run(cluster, text).await;
    assert!(
        matches!(&answer, Err(RequestError::Invalid(message)) if message.contains(expected)),
        "{expected}: {answer:?}"
    );
}

fn counts(cluster: &TestCluster, name: &str) -> Vec<u64> {
    let node = cluster.node(1);
    let counts = node.context().live.violation_counts();
    counts
        .filter(|(labels, _)| labels[0] == name)
        .map(|(_, count)| count)
        .collect()
}

#[test]
fn thresholds_warn_and_fail_only_when_exceeded() {
    let update = |change: &str, condition: &str| {
        format!(
            "UPDATE ks.w SET {change} = '{}' WHERE k = 1 AND c = 1 {condition}",
            "x".repeat(40)
        )
    };
    for (name, observed, text) in [
        ("page_size", 100, READ),
        (
            "partition_keys_in_select",
            3,
            "SELECT * FROM ks.w WHERE k IN (1, 2, 3)",
        ),
        (
            "in_select_cartesian_product",
            3,
            "SELECT * FROM ks.w WHERE k = 1 AND c IN (1, 3, 5)",
        ),
        ("column_value_size", 40, update("v", "").as_str()),
        ("column_value_size", 40, update("v", "IF EXISTS").as_str()),
        (
            "column_value_size",
            40,
            update("l[0]", "IF EXISTS").as_str(),
        ),
    ] {
        with_table(async |cluster| {
            let (warn, fail) = (
                format!("{name}_warn_threshold"),
                format!("{name}_fail_threshold"),
            );
            let (equal, lower) = (observed.to_string(), (observed - 1).to_string());
            set(cluster, &warn, Some(&equal));
            set(cluster, &fail, Some(&equal));
            passes(cluster, text).await;
            set(cluster, &warn, Some(&lower));
            warns(cluster, text, &warn).await;
            set(cluster, &fail, Some(&lower));
            fails(cluster, text, &fail).await;
            passes(cluster, "SELECT key FROM system.local").await;
            assert_eq!(counts(cluster, name), [1, 1], "{name}");
        });
    }
}

#[test]
fn consistency_levels_warn_and_fail_except_on_system_tables() {
    for (access, level, text) in [
        ("read", "ONE", READ),
        ("write", "ONE", WRITE),
        ("write", "SERIAL", LWT),
    ] {
        with_table(async |cluster| {
            let [warned, disallowed] = ["warned", "disallowed"]
                .map(|action| format!("{access}_consistency_levels_{action}"));
            set(cluster, &disallowed, Some("ANY,ALL"));
            passes(cluster, text).await;
            set(cluster, &warned, Some(level));
            warns(cluster, text, &warned).await;
            set(cluster, &disallowed, Some(level));
            fails(cluster, text, &disallowed).await;
            passes(cluster, "SELECT key FROM system.local").await;
        });
    }
}

#[test]
fn switches_and_schema_thresholds_reject_statements() {
    for (name, value, text) in [
        (
            "allow_filtering_enabled",
            "false",
            "SELECT * FROM ks.w WHERE v = 'a' ALLOW FILTERING",
        ),
        ("drop_truncate_table_enabled", "false", "TRUNCATE ks.w"),
        ("drop_truncate_table_enabled", "false", "DROP TABLE ks.w"),
        ("drop_keyspace_enabled", "false", "DROP KEYSPACE ks"),
        (
            "tables_fail_threshold",
            "2",
            "CREATE TABLE ks.u (k int PRIMARY KEY)",
        ),
        (
            "columns_per_table_fail_threshold",
            "4",
            "ALTER TABLE ks.w ADD n int",
        ),
        (
            "columns_per_table_fail_threshold",
            "1",
            "CREATE TABLE ks.u (k int PRIMARY KEY, v int)",
        ),
        (
            "minimum_replication_factor_fail_threshold",
            "2",
            "CREATE KEYSPACE other WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}",
        ),
        (
            "minimum_replication_factor_fail_threshold",
            "3",
            "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
        ),
    ] {
        with_table(async |cluster| {
            set(cluster, name, Some(value));
            fails(cluster, text, name).await;
            passes(cluster, &format!("{READ} ALLOW FILTERING")).await;
        });
    }
}

fn batch(kind: &str, partitions: u32, value_bytes: usize) -> String {
    let value = "x".repeat(value_bytes);
    let inserts: Vec<_> = (0..partitions)
        .map(|key| format!("INSERT INTO ks.w (k, c, v) VALUES ({key}, 1, '{value}')"))
        .collect();
    format!("BEGIN {kind} BATCH {}; APPLY BATCH", inserts.join("; "))
}

#[test]
fn batches_warn_and_fail_by_size() {
    with_table(async |cluster| {
        passes(cluster, &batch("UNLOGGED", 10, 1)).await;
        let expected = "Unlogged batch covering 11 partitions detected against table[s] [ks.w]. You should use a logged batch for atomicity, or asynchronous writes for performance.";
        warns(cluster, &batch("UNLOGGED", 11, 1), expected).await;
        passes(cluster, &batch("", 11, 1)).await;
        warns(
            cluster,
            &batch("", 2, 3_000),
            "Batch for [ks.w] is of size ",
        )
        .await;
        assert_eq!(
            run(cluster, &batch("", 2, 30_000)).await,
            Err(RequestError::Invalid("Batch too large".to_owned()))
        );
        passes(cluster, &batch("", 1, 60_000)).await;

        set(cluster, "batch_size_fail_threshold", Some("1MiB"));
        set(cluster, "batch_size_warn_threshold", Some("off"));
        set(
            cluster,
            "unlogged_batch_across_partitions_warn_threshold",
            Some("11"),
        );
        passes(cluster, &batch("UNLOGGED", 11, 30_000)).await;
    });
}

#[test]
fn rate_limit_rejects_one_partition_for_the_rest_of_the_second() {
    with_table(async |cluster| {
        let option =
            "per_partition_rate_limit = {'max_reads_per_second': 1, 'max_writes_per_second': 2}";
        cluster.publish(&cluster.changed(&format!("ALTER TABLE ks.w WITH {option}")));
        let node = cluster.node(1);
        for _ in 0..2 {
            cluster
                .sleep(Duration::from_micros(1_000_000 - node.now().0 % 1_000_000))
                .await;
            for text in [READ, WRITE, WRITE] {
                passes(cluster, text).await;
            }
            let applied = node.engine().applied();
            for text in [READ, WRITE, LWT, batch("", 2, 1).as_str()] {
                let answer = run(cluster, text).await;
                assert!(
                    matches!(answer, Err(RequestError::Overloaded(_))),
                    "{text}: {answer:?}"
                );
            }
            assert_eq!(node.engine().applied(), applied);
            passes(cluster, "SELECT * FROM ks.w WHERE k = 2").await;
            passes(cluster, "SELECT * FROM ks.w").await;
        }
        assert_eq!(counts(cluster, "per_partition_rate_limit"), [0, 8]);
        cluster.publish(&cluster.changed("ALTER TABLE ks.w WITH per_partition_rate_limit = {}"));
        passes(cluster, WRITE).await;
    });
}
