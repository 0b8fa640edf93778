//! Tests live settings and guardrails on real nodes.

use anyhow::{Context, ensure};
use quorate_client::Access;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Direct, Setup, fails_with, until, with_cluster};
use std::time::Duration;

const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
const TABLE: &str = "CREATE TABLE shop.queue (k int, c int, PRIMARY KEY (k, c))";
const READ: &str = "SELECT * FROM shop.queue WHERE k = 1";

/// Runs a statement through a node, and returns its warnings.
async fn run(cluster: &Cluster, number: u8, cql: &str) -> anyhow::Result<String> {
    let node = cluster.direct(number)?;
    Ok(node
        .execute(cql, Vec::new(), Consistency::One)
        .await?
        .warnings
        .join("\n"))
}

async fn set(cluster: &Cluster, name: &str, value: &str) -> anyhow::Result<String> {
    cluster.admin(1, &["settings", "set", name, value]).await
}

#[test]
fn live_setting_reaches_other_nodes_and_survives_a_restart() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |cluster| {
        let name = "read_consistency_levels_disallowed";
        run(cluster, 2, KEYSPACE).await?;
        run(cluster, 2, TABLE).await?;
        set(cluster, name, "ONE").await?;
        until(
            "node 2 applies the setting",
            Duration::from_secs(30),
            async || fails_with(run(cluster, 2, READ).await, name),
        )
        .await?;
        cluster.kill(2)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        fails_with(run(cluster, 2, READ).await, name)?;
        let series = "quorate_guardrails_total{name=\"read_consistency_levels\",action=\"fail\"}";
        ensure!(cluster.metric(2, series).await? >= 1.0);
        cluster.admin(2, &["settings", "reset", name]).await?;
        run(cluster, 2, READ).await?;

        fails_with(
            set(cluster, "read_timeout_ms", "1m").await,
            "10 to 30000 ms",
        )?;
        fails_with(
            set(cluster, "hint_window_ms", "1m").await,
            "not a live setting",
        )?;
        fails_with(set(cluster, "log_filter", "debug").await, "admin log-level")?;
        fails_with(set(cluster, "nothing", "1").await, "unknown setting")
    })
}

#[test]
fn tombstone_thresholds_apply_to_local_and_remote_replicas() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(2).set("tombstone_warn_threshold=50"),
        async |cluster| {
            let rows: Vec<_> = (0..150).map(|row| row.to_string()).collect();
            let delete = format!(
                "DELETE FROM shop.queue WHERE k = 1 AND c IN ({})",
                rows.join(", ")
            );
            for cql in [KEYSPACE, TABLE, delete.as_str()] {
                run(cluster, 1, cql).await?;
            }
            for number in [1, 2] {
                let warnings = run(cluster, number, READ).await?;
                ensure!(
                    warnings.contains("150 tombstones"),
                    "node {number}: {warnings}"
                );
            }
            set(cluster, "tombstone_failure_threshold", "100").await?;
            fails_with(run(cluster, 1, READ).await, "READ_TOO_MANY_TOMBSTONES")
        },
    )
}

#[test]
fn superuser_gets_warnings_instead_of_errors() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        for (name, value, cql) in [
            ("minimum_replication_factor_warn_threshold", "2", KEYSPACE),
            ("columns_per_table_warn_threshold", "1", TABLE),
            (
                "tables_warn_threshold",
                "1",
                "CREATE TABLE shop.other (k int PRIMARY KEY)",
            ),
            ("read_consistency_levels_disallowed", "ONE", READ),
            (
                "drop_truncate_table_enabled",
                "false",
                "TRUNCATE shop.queue",
            ),
            ("drop_keyspace_enabled", "false", "DROP KEYSPACE shop"),
        ] {
            set(cluster, name, value).await?;
            let warnings = run(cluster, 1, cql).await?;
            ensure!(warnings.contains(name), "{cql}: {warnings}");
        }
        Ok(())
    })
}

#[test]
fn guardrail_rejects_an_ordinary_role_despite_its_permissions() -> anyhow::Result<()> {
    const SETTING: &str = "drop_truncate_table_enabled";
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        for cql in [
            KEYSPACE,
            TABLE,
            "CREATE ROLE app WITH PASSWORD = 'secret' AND LOGIN = true",
            "GRANT DROP ON KEYSPACE shop TO app",
        ] {
            run(cluster, 1, cql).await?;
        }
        let app = Direct::new(
            &cluster.client_address(1)?,
            Access::default().credentials("app", "secret")?,
        )?;
        let drop_table = || app.execute("DROP TABLE shop.queue", Vec::new(), Consistency::One);
        set(cluster, SETTING, "false").await?;
        let refusal = drop_table().await.err().context("the table was dropped")?;
        ensure!(refusal.message.contains(SETTING), "{refusal}");
        set(cluster, SETTING, "true").await?;
        drop_table().await?;
        Ok(())
    })
}
