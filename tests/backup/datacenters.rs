//! Backups and restores in a cluster with two datacenters.

use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_fails, admin_field, cql, number};
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::with_cluster;
use std::time::Duration;

#[test]
fn a_backup_from_the_surviving_datacenter_is_marked_and_restores() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(2).set(&repository.setting()), async |cluster| {
        let flags = ["--set", "datacenter=east"];
        let east = cluster.add_with(&flags)?;
        cluster.wait_until_ready().await?;
        for (keyspace, factors) in [("k", "'dc1': 2, 'east': 1"), ("far", "'east': 1")] {
            cql(cluster, &format!("CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}")).await?;
            cql(
                cluster,
                &format!("CREATE TABLE {keyspace}.t (k int PRIMARY KEY)"),
            )
            .await?;
        }
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main k").await?;
        cluster.kill(east)?;
        for key in 0..30 {
            cql(cluster, &format!("INSERT INTO k.t (k) VALUES ({key})")).await?;
        }
        cluster.wait_until_ready().await?;
        for expected in ["--datacenter", &cluster.internode_address(east)?] {
            admin_fails(cluster, "backup run main k", expected).await?;
        }
        admin(cluster, "backup run main k --datacenter dc1").await?;
        admin_fails(
            cluster,
            "backup run main k --datacenter west",
            "no datacenter 'west'",
        )
        .await?;
        admin_fails(
            cluster,
            "backup run main --datacenter dc1",
            "keyspace far has token ranges without",
        )
        .await?;
        // The backup of all datacenters is not displaced.
        admin(cluster, "backup prune main --keep 1").await?;
        assert_eq!(
            admin_field(cluster, "backup list main", "/backups/1/datacenters/0").await?,
            "dc1"
        );
        let list = cluster.admin(1, &["backup", "list", "main"]).await?;
        ensure!(list.contains("only in dc1"), "{list}");
        cluster.start_with(east, &flags)?;
        cluster.wait_until_ready().await?;
        let restore = admin(cluster, "restore main k --as copy").await?;
        ensure!(
            restore.to_string().contains("read only in dc1"),
            "{restore}"
        );
        assert_eq!(number(cluster, "SELECT count(*) FROM copy.t").await?, 30);
        Ok(())
    })
}

#[test]
fn a_restore_ends_only_when_every_live_node_knows_its_tables() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = shop::setup(1).set(&repository.setting()).with_proxy(2);
    with_cluster(setup.set("gossip_interval_ms=1000"), async |cluster| {
        // This node holds no replica, so the restore has no step for it.
        let east = cluster.add_with(&["--set", "datacenter=east"])?;
        cluster.wait_until_ready().await?;
        cql(
            cluster,
            "CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
        )
        .await?;
        cql(cluster, "CREATE TABLE k.t (k int PRIMARY KEY)").await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main k").await?;
        cluster.delay(east, Duration::from_millis(150))?;
        admin(cluster, "restore main k --as copy").await?;
        let (node, select) = (cluster.direct(east)?, "SELECT * FROM copy.t");
        node.execute(select, Vec::new(), Consistency::One).await?;
        Ok(())
    })
}
