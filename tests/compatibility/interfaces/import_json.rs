//! Compares the output of `quorate import cassandra --json`. A Quorate node serves as the source.

use super::baseline::{self, Facts};
use super::json_shape::shape;
use anyhow::ensure;
use quorate_tests::{Cluster, Setup, program, with_cluster};
use tokio::process::Command;

#[test]
fn import_prints_its_released_keys() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).set("cluster_name=source"), async |source| {
        let client = source.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            "CREATE TABLE shop.items (id int PRIMARY KEY, sizes list<int>)",
            "INSERT INTO shop.items (id, sizes) VALUES (1, [2])",
        ] {
            client.execute(statement, ()).await?;
        }
        let target = Cluster::launch(Setup::nodes(1)).await?;
        let directory = tempfile::tempdir()?;
        let mut facts = Facts::new();
        // The verification precedes the copy, so that it has a difference to report.
        for (flag, code) in [("--schema-only", 0), ("--verify", 3), ("--restart", 0)] {
            let output = Command::from(program()?)
                .args(["import", "cassandra", "--keyspace=shop", "--json", flag])
                .args(["--recheck-delay=1s", "--from", &source.host(1)])
                .args(["--host", &target.client_address(1)?])
                .current_dir(&directory)
                .output()
                .await?;
            ensure!(output.status.code() == Some(code), "{flag}: {output:?}");
            facts.extend(shape(flag, str::from_utf8(&output.stdout)?)?);
        }
        baseline::check("import_json", &facts)
    })
}
