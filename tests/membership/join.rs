//! Tests the conditions under which a node can join a cluster.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Setup, rows_of, wire, with_cluster};
use std::time::Duration;

#[test]
fn a_node_joins_while_there_are_no_tables() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let number = cluster.add()?;
        cluster.wait_until_ready().await?;
        let status = cluster.direct(number)?.status().await?;
        assert_eq!(status.nodes.len(), 4);
        let owned: f64 = status.nodes.iter().map(|node| node.owns).sum();
        ensure!(
            (owned - 1.0).abs() < 0.001,
            "the nodes own {owned} of the ring"
        );
        Ok(())
    })
}

#[test]
fn node_with_data_of_another_cluster_refuses_to_start() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        cluster.stop(1).await?;
        cluster.set(1, "cluster_name=other")?;
        cluster.start(1)?;
        let status = cluster.wait_for_exit(1, Duration::from_secs(20)).await?;
        assert!(!status.success(), "the node ended with {status}");
        let log = cluster.log(1)?;
        for part in ["'other'", "'quorate'"] {
            assert!(log.contains(part), "{part} is not in: {log}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn a_node_joins_although_a_row_exceeds_64_mib() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).with_default_sizes();
    with_cluster(setup, async |cluster| {
        let (client, node) = (cluster.client().await?, cluster.direct(1)?);
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
            "CREATE TABLE shop.t (k int PRIMARY KEY, m map<int, blob>)",
        ] {
            client.execute(statement, ()).await?;
        }
        for key in 0..10 {
            let update = format!("UPDATE shop.t SET m[{key}] = ? WHERE k = 7");
            let value = wire(vec![key; 7 << 20]);
            node.execute(&update, vec![value], Consistency::One).await?;
        }
        let second = cluster.add()?;
        cluster.wait_until_ready().await?;
        cluster.stop(1).await?;
        let select = "SELECT m[0], m[9] FROM shop.t WHERE k = 7";
        let second = cluster.direct(second)?;
        let read = second.execute(select, Vec::new(), Consistency::One).await?;
        let expected = [0, 9].map(|key| wire(vec![key; 7 << 20]));
        ensure!(rows_of(read).concat() == expected);
        Ok(())
    })
}
