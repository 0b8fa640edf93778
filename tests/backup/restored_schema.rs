//! The grants, masks and options in which a restored table differs from its source.

use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, cql, number};
use quorate_client::proto::Consistency::One;
use quorate_tests::{Cluster, Direct, until, with_cluster};

const KEYSPACE: &str =
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

async fn run(cluster: &Cluster, script: &str) -> anyhow::Result<()> {
    for statement in script.split(';') {
        cql(cluster, statement).await?;
    }
    Ok(())
}

/// Checks the text of the rows or the error that a role gets from a table.
async fn expect_read(
    cluster: &Cluster,
    role: &str,
    table: &str,
    expected: &str,
) -> anyhow::Result<()> {
    let login = cluster.security()?.access()?.credentials(role, "secret")?;
    let node = Direct::new(&cluster.client_address(1)?, login)?;
    // A view is built in the background.
    let answer = until("the table has rows", WITHIN, async || {
        let rows = node
            .read_all_pages(&format!("SELECT card FROM {table}"), One, 10)
            .await;
        anyhow::ensure!(!rows.as_ref().is_ok_and(Vec::is_empty));
        Ok(format!("{rows:?}"))
    })
    .await?;
    anyhow::ensure!(answer.contains(expected), "{role} on {table}: {answer}");
    Ok(())
}

#[test]
fn a_restore_keeps_later_revocations_and_masks() -> anyhow::Result<()> {
    with_cluster(shop::setup(1).secured(), async |cluster| {
        cql(cluster, KEYSPACE).await?;
        run(
            cluster,
            "CREATE TABLE k.t (k int PRIMARY KEY, card text);
             CREATE MATERIALIZED VIEW k.v AS SELECT * FROM k.t WHERE k IS NOT NULL PRIMARY KEY (k);
             INSERT INTO k.t (k, card) VALUES (1, '4111');
             CREATE ROLE former WITH LOGIN = true AND PASSWORD = 'secret';
             CREATE ROLE analyst WITH LOGIN = true AND PASSWORD = 'secret';
             GRANT SELECT ON k.t TO former; GRANT SELECT ON KEYSPACE k TO former;
             GRANT SELECT, UNMASK ON k.t TO analyst",
        )
        .await?;
        admin(cluster, "snapshot create old k").await?;
        run(
            cluster,
            "REVOKE SELECT ON k.t FROM former; REVOKE SELECT ON KEYSPACE k FROM former;
             REVOKE UNMASK ON k.t FROM analyst; ALTER TABLE k.t ALTER card MASKED WITH DEFAULT",
        )
        .await?;
        for (drop, arguments, keyspace) in [
            (None, "k --as rehearsal", "rehearsal"),
            (None, "k.t --replace", "k"),
            (Some("DROP KEYSPACE k"), "k", "k"),
        ] {
            if let Some(drop) = drop {
                cql(cluster, drop).await?;
            }
            admin(cluster, &format!("restore --snapshot old {arguments}")).await?;
            expect_read(
                cluster,
                "former",
                &format!("{keyspace}.t"),
                "no SELECT permission",
            )
            .await?;
            for table in ["t", "v"] {
                expect_read(cluster, "analyst", &format!("{keyspace}.{table}"), "****").await?;
            }
        }

        // Without the snapshot of the DROP, the metadata still has the last masks and grants.
        cql(cluster, "DROP KEYSPACE k").await?;
        while let Ok(name) = shop::admin_field(cluster, "snapshot list", "/snapshots/1/name").await
        {
            admin(cluster, &format!("snapshot drop {name}")).await?;
        }
        let report = admin(cluster, "restore --snapshot old k")
            .await?
            .to_string();
        assert!(
            report.contains("role analyst does not regain UNMASK"),
            "{report}"
        );
        expect_read(cluster, "former", "k.t", "no SELECT permission").await?;
        expect_read(cluster, "analyst", "k.t", "****").await
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_copy_of_an_audited_table_is_audited() -> anyhow::Result<()> {
    let setup = shop::setup(1)
        .set("audit_log=audit.jsonl")
        .set("audit_tables=k.t");
    with_cluster(setup, async |cluster| {
        cql(cluster, KEYSPACE).await?;
        cql(cluster, "CREATE TABLE k.t (k int PRIMARY KEY)").await?;
        cql(cluster, "CREATE TABLE k.u (k int PRIMARY KEY)").await?;
        admin(cluster, "snapshot create old k").await?;
        admin(cluster, "restore --snapshot old k --as rehearsal").await?;
        cql(cluster, "SELECT k FROM rehearsal.t").await?;
        cql(cluster, "SELECT k FROM rehearsal.u").await?;
        cluster.stop(1).await?;
        let log = std::fs::read_to_string(cluster.data_directory(1)?.join("audit.jsonl"))?;
        anyhow::ensure!(
            log.contains("FROM rehearsal.t") && !log.contains("FROM rehearsal.u"),
            "{log}"
        );
        Ok(())
    })
}

#[test]
fn a_new_cluster_keeps_the_revocations_and_masks_of_newer_backups_and_the_archive()
-> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = || shop::setup(1).secured().set(&repository.setting());
    with_cluster(setup(), async |cluster| {
        cql(cluster, KEYSPACE).await?;
        run(
            cluster,
            "CREATE TABLE k.t (k int PRIMARY KEY, card text); CREATE TABLE k.u (k int PRIMARY KEY, card text);
             INSERT INTO k.t (k, card) VALUES (1, '4111'); INSERT INTO k.u (k, card) VALUES (1, '4111');
             CREATE ROLE former WITH LOGIN = true AND PASSWORD = 'secret';
             CREATE ROLE analyst WITH LOGIN = true AND PASSWORD = 'secret';
             CREATE ROLE reader; GRANT SELECT ON k.u TO reader; GRANT reader TO former;
             GRANT SELECT ON k.t TO former; GRANT SELECT ON ALL KEYSPACES TO former;
             GRANT SELECT ON k.t TO analyst",
        )
        .await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        run(
            cluster,
            "REVOKE SELECT ON k.t FROM former; ALTER TABLE k.t ALTER card MASKED WITH DEFAULT;
             REVOKE SELECT ON ALL KEYSPACES FROM former",
        )
        .await?;
        admin(cluster, "backup run main k.u").await?;
        Ok(())
    })?;
    with_cluster(setup(), async |cluster| {
        // The newer backup supplies nothing here, not even the roles.
        let report = admin(cluster, "restore main k.t --roles --dry-run")
            .await?
            .to_string();
        assert!(
            report.contains("former does not regain SELECT on <all keyspaces>"),
            "{report}"
        );

        admin(cluster, "restore main --roles").await?;
        expect_read(cluster, "former", "k.t", "no SELECT permission").await?;
        expect_read(cluster, "former", "k.u", "4111").await?;
        expect_read(cluster, "analyst", "k.t", "****").await?;

        for command in [
            "backup init main --adopt",
            "backup archive main --on",
            "backup run main",
        ] {
            admin(cluster, command).await?;
        }
        run(
            cluster,
            "REVOKE reader FROM former; REVOKE SELECT ON k.t FROM analyst",
        )
        .await?;
        next_second().await?;
        admin(cluster, "backup archive main --off").await.map(drop)
    })?;
    with_cluster(setup(), async |cluster| {
        admin(cluster, "restore main --roles").await?;
        expect_read(cluster, "analyst", "k.t", "no SELECT permission").await?;
        expect_read(cluster, "former", "k.u", "no SELECT permission").await
    })
}

#[test]
fn protection_survives_a_recreated_table_and_a_second_restore() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = || shop::setup(1).secured().set(&repository.setting());
    with_cluster(setup(), async |cluster| {
        cql(cluster, KEYSPACE).await?;
        run(
            cluster,
            "CREATE TABLE k.t (k int PRIMARY KEY, card text); CREATE TABLE k.m (k int PRIMARY KEY, card text);
             CREATE TABLE k.u (k int PRIMARY KEY);
             INSERT INTO k.t (k, card) VALUES (1, '4111'); INSERT INTO k.m (k, card) VALUES (1, '4111');
             CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'secret'; GRANT SELECT ON KEYSPACE k TO app;
             CREATE ROLE gone WITH LOGIN = true AND PASSWORD = 'secret'",
        )
        .await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        for changes in [
            "ALTER TABLE k.m ALTER card MASKED WITH DEFAULT",
            "DROP TABLE k.m; CREATE TABLE k.m (k int PRIMARY KEY); ALTER ROLE gone WITH LOGIN = false AND PASSWORD = 'other'",
        ] {
            run(cluster, changes).await?;
            admin(cluster, "backup run main k.u").await?;
        }
        Ok(())
    })?;
    with_cluster(setup(), async |cluster| {
        let report = admin(cluster, "restore main k.t --roles")
            .await?
            .to_string();
        for warning in [
            "gone does not regain LOGIN",
            "the password of role gone has changed",
        ] {
            assert!(report.contains(warning), "{report}");
        }
        admin(cluster, "restore main k.m --roles").await?;
        expect_read(cluster, "app", "k.m", "****").await?;
        expect_read(cluster, "app", "k.t", "4111").await?;

        admin(cluster, "backup init main --adopt").await?;
        run(cluster, "ALTER TABLE k.t ALTER card MASKED WITH DEFAULT").await?;
        admin(cluster, "backup run main k.m").await.map(drop)
    })?;
    with_cluster(setup(), async |cluster| {
        admin(cluster, "restore main k.t --roles").await?;
        expect_read(cluster, "app", "k.t", "****").await
    })
}

#[test]
fn a_restore_into_fewer_replicas_lowers_the_consistency_option() -> anyhow::Result<()> {
    with_cluster(shop::setup(2), async |cluster| {
        cql(cluster, KEYSPACE).await?;
        run(cluster, "CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2};
             CREATE TABLE wide.t (k int PRIMARY KEY) WITH consistency = {'read_quorum': 2, 'min_write_level': 'TWO'};
             CREATE MATERIALIZED VIEW wide.v AS SELECT * FROM wide.t WHERE k IS NOT NULL PRIMARY KEY (k);
             INSERT INTO wide.t (k) VALUES (1); DROP KEYSPACE wide").await?;
        let report = admin(cluster, "undrop wide --as k").await?.to_string();
        assert!(
            report.contains("consistency = {'min_write_level': 'ONE'}"),
            "{report}"
        );
        cql(cluster, "INSERT INTO k.t (k) VALUES (2)").await?;
        assert_eq!(number(cluster, "SELECT count(*) FROM k.t").await?, 2);
        Ok(())
    })
}
