//! Tests service levels through both protocols.

use anyhow::ensure;
use quorate_client::Access;
use quorate_tests::native::{Native, statement};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Direct, Setup, fails_with, until, with_cluster};
use quorate_types::ConsistencyLevel;
use std::time::Duration;

const PASSWORD: &str = "a-password-for-tests";
const MINUTE: Duration = Duration::from_mins(1);
const WRITE: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";

async fn administer(cluster: &Cluster, script: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for cql in script.split(';') {
        node.execute(cql, Vec::new(), Consistency::One).await?;
    }
    Ok(())
}

/// Creates a table, and the role `ann` with the level `team`.
async fn set_up(cluster: &mut Cluster, replicas: u8, options: &str) -> anyhow::Result<()> {
    let script = format!(
        "CREATE KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}};
        CREATE TABLE ks.t (k int PRIMARY KEY, v int);
        CREATE ROLE ann WITH LOGIN = true AND PASSWORD = '{PASSWORD}';
        GRANT ALL ON KEYSPACE ks TO ann;
        CREATE SERVICE LEVEL team WITH {options};
        ATTACH SERVICE LEVEL team TO ann"
    );
    administer(cluster, &script).await?;
    cluster.wait_until_ready().await
}

async fn log_in(cluster: &Cluster) -> anyhow::Result<Native> {
    Native::log_in(&cluster.host(1), "ann", PASSWORD).await
}

fn direct(cluster: &Cluster) -> anyhow::Result<Direct> {
    let access = Access::default().credentials("ann", PASSWORD)?;
    Direct::new(&cluster.client_address(1)?, access)
}

async fn execute(native: &mut Native, cql: &str) -> anyhow::Result<()> {
    let request = statement(cql, ConsistencyLevel::All, &[]);
    native.execute(&request).await.map(drop)
}

async fn wait_for_count(cluster: &Cluster, node: u8, series: &str) -> anyhow::Result<()> {
    let series = format!("quorate_service_level_{series}");
    until(&series, MINUTE, async || {
        ensure!(cluster.metric(node, &series).await? > 0.0);
        Ok(())
    })
    .await
}

#[test]
fn connection_limit_counts_both_protocols() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        set_up(cluster, 1, "max_connections = 1").await?;
        let first = log_in(cluster).await?;
        let cause = "max_connections = 1";
        fails_with(log_in(cluster).await.map(drop), cause)?;
        let node = direct(cluster)?;
        let write = async || node.execute(WRITE, Vec::new(), Consistency::One).await;
        fails_with(write().await, cause)?;
        let stranger = Native::log_in(&cluster.host(1), "ann", "wrong").await;
        fails_with(stranger.map(drop), "are incorrect")?;
        drop(first);
        until("the closed connection is not counted", MINUTE, async || {
            Ok(write().await?)
        })
        .await?;
        fails_with(log_in(cluster).await.map(drop), cause)?;
        let series = r#"refusals_total{service_level="team",cause="connections"}"#;
        wait_for_count(cluster, 1, series).await
    })
}

#[test]
fn request_limit_changes_on_an_open_connection() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        set_up(cluster, 1, "max_requests_per_second = 1").await?;
        let mut ann = log_in(cluster).await?;
        let mut result = Ok(());
        for _ in 0..1_000 {
            result = execute(&mut ann, WRITE).await;
            if result.is_err() {
                break;
            }
        }
        fails_with(result, "max_requests_per_second = 1")?;
        let lift = "ALTER SERVICE LEVEL team WITH max_requests_per_second = null";
        fails_with(execute(&mut ann, lift).await, "can change service levels")?;
        execute(&mut ann, "LIST EFFECTIVE SERVICE LEVEL OF ann").await?;
        let others = execute(&mut ann, "LIST ALL SERVICE LEVELS").await;
        fails_with(others, "DESCRIBE")?;
        administer(cluster, lift).await?;
        for _ in 0..20 {
            execute(&mut ann, WRITE).await?;
        }
        let series = r#"refusals_total{service_level="team",cause="rate"}"#;
        wait_for_count(cluster, 1, series).await
    })
}

#[test]
fn replica_counts_requests_in_the_level_of_their_role() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).with_roles(), async |cluster| {
        set_up(cluster, 2, "shares = 100 AND workload_type = 'batch'").await?;
        let mut ann = log_in(cluster).await?;
        execute(&mut ann, &format!("{WRITE} USING TIMEOUT 30s")).await?;
        let fraction = execute(&mut ann, "SELECT v FROM ks.t USING TIMEOUT 1500us").await;
        fails_with(fraction, "whole number of milliseconds")?;
        for (node, stage) in [(1, "coordinator"), (2, "replica")] {
            let series = format!(r#"requests_total{{service_level="team",stage="{stage}"}}"#);
            wait_for_count(cluster, node, &series).await?;
        }
        Ok(())
    })
}
