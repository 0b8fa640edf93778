//! The identities, login rules and service levels of restored roles.

use crate::repository::TestRepository;
use crate::shop::{self, admin, cql};
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Cluster, Direct, fails_with, paths_below, with_cluster};
use std::fs;

const SCHEMA: [&str; 11] = [
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE k.t (k int PRIMARY KEY)",
    "CREATE TABLE k.u (k int PRIMARY KEY)",
    "CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'first' AND ACCESS TO DATACENTERS {'dc1'}",
    "ALTER ROLE app WITH PASSWORD = 'second' AND RETAIN CURRENT PASSWORD",
    "ADD IDENTITY 'kept.example' TO ROLE 'app'",
    "ADD IDENTITY 'lost.example' TO ROLE 'app'",
    "CREATE CIDR GROUP warehouse WITH CIDRS {'127.66.5.0/24'}",
    "CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = 'first' AND ACCESS FROM CIDRS {'warehouse'}",
    "CREATE SERVICE LEVEL overnight WITH workload_type = 'batch'",
    "ATTACH SERVICE LEVEL overnight TO app",
];

/// Logs in to node 1 on a new connection, which comes from 127.0.0.1.
async fn log_in(cluster: &Cluster, role: &str, password: &str) -> anyhow::Result<()> {
    let access = cluster.security()?.access()?.credentials(role, password)?;
    let node = Direct::new(&cluster.client_address(1)?, access)?;
    node.execute(
        "SELECT rack FROM system.local",
        Vec::new(),
        Consistency::One,
    )
    .await?;
    Ok(())
}

async fn rows_as_text(cluster: &Cluster, query: &str) -> anyhow::Result<String> {
    Ok(format!("{:?}", cql(cluster, query).await?))
}

/// Checks that no file of the stopped node reveals an identity, a CIDR group or a service level.
fn check_encrypted(cluster: &Cluster) -> anyhow::Result<()> {
    for path in paths_below(&cluster.data_directory(1)?) {
        // Reading a directory fails.
        let bytes = fs::read(&path).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        for name in ["kept.example", "warehouse", "overnight"] {
            ensure!(!text.contains(name), "{} has {name}", path.display());
        }
    }
    Ok(())
}

#[test]
fn restored_roles_keep_their_login_rules_and_service_levels() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = || {
        shop::setup(1)
            .secured()
            .encrypted_at_rest()
            .set(&repository.setting())
    };
    with_cluster(setup(), async |cluster| {
        for statement in SCHEMA {
            cql(cluster, statement).await?;
        }
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        // The restore takes its roles from the first backup, and learns of this from the second.
        cql(cluster, "DROP IDENTITY 'lost.example'").await?;
        admin(cluster, "backup run main k.u").await?;
        cluster.stop(1).await?;
        check_encrypted(cluster)
    })?;
    with_cluster(setup(), async |cluster| {
        let report = admin(cluster, "restore main k.t --roles")
            .await?
            .to_string();
        ensure!(
            report.contains("does not regain the identity lost.example"),
            "{report}"
        );

        let identities =
            rows_as_text(cluster, "SELECT identity FROM system_auth.identity_to_role").await?;
        ensure!(
            identities.contains("kept.example") && !identities.contains("lost.example"),
            "{identities}"
        );
        for (query, expected) in [
            ("LIST ROLES OF app", "dc1"),
            ("LIST ATTACHED SERVICE LEVEL OF app", "overnight"),
            ("LIST SERVICE LEVEL overnight", "batch"),
        ] {
            let rows = rows_as_text(cluster, query).await?;
            ensure!(rows.contains(expected), "{query}: {rows}");
        }
        log_in(cluster, "app", "first").await?;
        log_in(cluster, "app", "second").await?;
        fails_with(
            log_in(cluster, "clerk", "first").await,
            "access from this IP",
        )?;
        // The restriction names a group that was restored with it.
        cql(
            cluster,
            "ALTER CIDR GROUP warehouse WITH CIDRS {'127.0.0.0/8'}",
        )
        .await?;
        log_in(cluster, "clerk", "first").await?;

        cluster.stop(1).await?;
        check_encrypted(cluster)
    })
}
