//! The choice among several backups, when restoring and when pruning.

use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_fails, admin_field, cql, number};
use anyhow::ensure;
use quorate_tests::{Cluster, until, with_cluster};
use serde_json::json;
use std::ops::Range;

/// Creates the repository and the tables `k.t` and `k.u`, with one replica.
pub(crate) async fn create(cluster: &Cluster) -> anyhow::Result<()> {
    for statement in [
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TYPE k.place (city text)",
        "CREATE TABLE k.t (k int PRIMARY KEY, home frozen<place>)",
        "CREATE TABLE k.u (k int PRIMARY KEY, home frozen<place>)",
    ] {
        cql(cluster, statement).await?;
    }
    admin(cluster, "backup init main").await.map(drop)
}

/// Inserts rows into both tables.
pub(crate) async fn fill(cluster: &Cluster, keys: Range<i32>) -> anyhow::Result<()> {
    for key in keys {
        for table in ["t", "u"] {
            cql(
                cluster,
                &format!("INSERT INTO k.{table} (k, home) VALUES ({key}, {{city: 'Oslo'}})"),
            )
            .await?;
        }
    }
    Ok(())
}

/// Returns the number of rows in the tables `t` and `u` of a keyspace.
pub(crate) async fn counts(cluster: &Cluster, keyspace: &str) -> anyhow::Result<[i64; 2]> {
    let count = async |table| {
        number(
            cluster,
            &format!("SELECT count(home) FROM {keyspace}.{table}"),
        )
        .await
    };
    Ok([count("t").await?, count("u").await?])
}

/// Waits until an alert is on or off. A node caches its metrics briefly.
pub(crate) async fn wait_for_alert(
    cluster: &Cluster,
    kind: &str,
    is_on: bool,
) -> anyhow::Result<()> {
    let name = format!("quorate_backup_failed{{repository=\"main\",kind=\"{kind}\"}}");
    until(&format!("{name} is {is_on}"), shop::WITHIN, async || {
        ensure!((cluster.metric(1, &name).await? > 0.0) == is_on);
        Ok(())
    })
    .await
}

#[test]
fn a_restore_takes_each_table_from_its_newest_backup() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = || shop::setup(1).secured().set(&repository.setting());
    with_cluster(setup(), async |cluster| {
        create(cluster).await?;
        cql(cluster, "CREATE TABLE k.dropped (k int PRIMARY KEY)").await?;
        cql(cluster, "CREATE ROLE clerk").await?;
        cql(cluster, "GRANT SELECT ON k.t TO clerk").await?;
        cql(cluster, "GRANT SELECT ON k.u TO clerk").await?;
        fill(cluster, 0..1).await?;
        admin(cluster, "backup run main").await?;
        cql(cluster, "DROP TABLE k.dropped").await?;
        fill(cluster, 1..2).await?;
        admin(cluster, "backup run main k").await?;
        cql(cluster, "ALTER TYPE k.place ADD zip int").await?;
        cql(cluster, "REVOKE SELECT ON k.t FROM clerk").await?;
        fill(cluster, 2..3).await?;
        admin(cluster, "backup run main k.t").await.map(drop)
    })?;
    with_cluster(setup(), async |cluster| {
        let restore = admin(cluster, "restore main --roles").await?;
        assert_eq!(counts(cluster, "k").await?, [3, 2]);
        assert_eq!(restore.pointer("/backups/0/tables"), Some(&json!(["k.t"])));
        assert_eq!(restore.pointer("/backups/1/tables"), Some(&json!(["k.u"])));
        assert_eq!(restore.pointer("/backups/2"), None);
        assert_eq!(restore.pointer("/warnings/0"), None);
        assert_eq!(cql(cluster, "SELECT home.zip FROM k.u").await?.len(), 2);
        assert_eq!(cql(cluster, "LIST SELECT ON k.u OF clerk").await?.len(), 1);
        assert_eq!(cql(cluster, "LIST SELECT ON k.t OF clerk").await?.len(), 0);
        let verified = admin_field(cluster, "backup verify main", "/message").await?;
        ensure!(
            verified.contains("of k.t:") && verified.contains("of k:"),
            "{verified}"
        );
        let warning = admin_field(cluster, "restore main k.dropped", "/warnings/0").await?;
        ensure!(warning.contains("no longer existed"), "{warning}");
        Ok(())
    })
}

#[test]
fn a_point_in_time_restore_combines_separate_backups() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        fill(cluster, 0..1).await?;
        admin(cluster, "backup archive main --on").await?;
        admin(cluster, "backup run main k.t").await?;
        fill(cluster, 1..2).await?;
        admin(cluster, "backup run main k.u").await?;
        fill(cluster, 2..3).await?;
        let at = next_second().await?;
        fill(cluster, 3..4).await?;
        admin(cluster, &format!("restore main k --as copy --at {at}")).await?;
        assert_eq!(counts(cluster, "copy").await?, [3, 3]);
        Ok(())
    })
}

#[test]
fn an_incomplete_backup_does_not_displace_a_complete_one() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        create(cluster).await?;
        fill(cluster, 0..2).await?;
        let complete = admin_field(cluster, "backup run main", "/backup").await?;
        fill(cluster, 2..3).await?;
        for name in ["dropped", "replaced"] {
            cql(cluster, &format!("CREATE KEYSPACE {name} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}}")).await?;
            cql(
                cluster,
                &format!("CREATE TABLE {name}.t (k int PRIMARY KEY)"),
            )
            .await?;
        }
        cql(cluster, "CREATE TABLE dropped.u (k int PRIMARY KEY)").await?;
        // The backup waits for the only replica of some ranges.
        cluster.stop(3).await?;
        let job = admin_field(cluster, "backup run main --detach", "/job").await?;
        admin(cluster, &format!("job pause {job}")).await?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        for statement in [
            "TRUNCATE k.u",
            "DROP TABLE dropped.t",
            "DROP TABLE replaced.t",
            "CREATE TABLE replaced.t (k int PRIMARY KEY)",
        ] {
            cql(cluster, statement).await?;
        }
        admin(cluster, &format!("job resume {job}")).await?;
        admin(cluster, &format!("job wait {job}")).await?;
        admin(cluster, "backup prune main --keep 1").await?;
        let listed = async |field| admin_field(cluster, "backup list main", field).await;
        assert_eq!(listed("/backups/0/id").await?, complete);
        assert_eq!(listed("/backups/1/state").await?, "incomplete");
        wait_for_alert(cluster, "coverage", true).await?;

        let warning = admin_field(cluster, "restore main k --as copy", "/warnings/0").await?;
        ensure!(warning.contains("omitted k.u"), "{warning}");
        assert_eq!(counts(cluster, "copy").await?, [3, 2]);
        let by_id = format!(
            "restore main/{} k --as partial",
            listed("/backups/1/id").await?
        );
        admin_fails(cluster, &by_id, "omitted k.u").await?;
        assert_eq!(
            admin_field(
                cluster,
                &format!("{by_id} --allow-partial"),
                "/lost/0/table"
            )
            .await?,
            "k.u"
        );
        assert_eq!(counts(cluster, "partial").await?, [3, 0]);

        let warning = admin_field(cluster, "restore main dropped --as rest", "/warnings/0").await?;
        ensure!(warning.contains("omitted dropped.t"), "{warning}");
        admin_fails(cluster, "restore main dropped.t", "omitted dropped.t").await?;
        admin_fails(
            cluster,
            "restore main replaced --as other",
            "--allow-partial",
        )
        .await?;
        cql(cluster, "DROP KEYSPACE replaced").await?;

        admin(cluster, "backup run main k.u").await?;
        wait_for_alert(cluster, "coverage", false).await?;
        Ok(())
    })
}
