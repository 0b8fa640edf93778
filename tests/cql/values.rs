//! Tests unusual values with real nodes: decimals in keys, empty keys, and vectors without a similarity.

use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, text, until, with_cluster};
use std::time::Duration;

const WITHIN: Duration = Duration::from_mins(1);

/// Runs one statement per line. `SELECT ... => a / b` must return these rows of one text column.
async fn run(cluster: &Cluster, node: u8, script: &str) -> anyhow::Result<()> {
    let node = cluster.direct(node)?;
    for line in script.lines() {
        if let Some((select, expected)) = line.split_once(" => ") {
            let rows = node
                .read_all_pages(select, Consistency::One, 100)
                .await
                .with_context(|| line.to_owned())?;
            let expected: Vec<_> = expected.split(" / ").map(|row| vec![text(row)]).collect();
            ensure!(rows == expected, "{line}: got {rows:?}");
        } else {
            node.execute(line, Vec::new(), Consistency::One)
                .await
                .with_context(|| line.to_owned())?;
        }
    }
    Ok(())
}

async fn create_keyspace(cluster: &Cluster, replicas: u8) -> anyhow::Result<()> {
    let cql = format!(
        "CREATE KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    );
    run(cluster, 1, &cql).await
}

#[test]
fn views_and_indexes_return_keys_as_written() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        create_keyspace(cluster, 1).await?;
        let writes = "CREATE TABLE ks.t (k decimal, c decimal, v decimal, e text, m map<decimal, int>, PRIMARY KEY (k, c))
            CREATE INDEX ON ks.t (keys(m))
            CREATE INDEX ON ks.t (c)
            CREATE MATERIALIZED VIEW ks.by_c AS SELECT * FROM ks.t WHERE k IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (c, v, k)
            INSERT INTO ks.t (k, c, v, e, m) VALUES (9.50, 1.50, 2.0, '', {20.00: 1}) IF NOT EXISTS
            CREATE MATERIALIZED VIEW ks.by_e AS SELECT * FROM ks.t WHERE k IS NOT NULL AND c IS NOT NULL AND e IS NOT NULL PRIMARY KEY (e, c, k)";
        run(cluster, 1, writes).await?;
        for source in [
            "t WHERE m CONTAINS KEY 20",
            "t WHERE c = 1.5",
            "by_c WHERE c = 1.50",
            "by_c WHERE c = 1.5 AND v = 2",
            "by_c WHERE token(c) = token(1.50)",
            "by_e",
        ] {
            let select = format!(
                r#"SELECT toJson((k, c, v, m)) FROM ks.{source} => [9.50, 1.50, 2.0, {{"20.00": 1}}]"#
            );
            until("the view or index is built", WITHIN, async || {
                run(cluster, 1, &select).await
            })
            .await?;
        }
        run(
            cluster,
            1,
            "SELECT toJson(count(token(e))) FROM ks.by_e => 1",
        )
        .await
    })
}

#[test]
fn decimal_keys_survive_streaming_hints_and_repair() -> anyhow::Result<()> {
    let write = |k: u8| {
        format!(
            "UPDATE ks.t SET m[20.00] = 1 WHERE k = {k} AND c = 1.50\nUPDATE ks.n SET n = n + 1 WHERE k = {k} AND c = 2.0"
        )
    };
    with_cluster(Setup::nodes(1), async |cluster| {
        create_keyspace(cluster, 2).await?;
        let tables = "CREATE TABLE ks.t (k int, c decimal, m map<decimal, int>, PRIMARY KEY (k, c))
            CREATE TABLE ks.n (k int, c decimal, n counter, PRIMARY KEY (k, c))";
        run(cluster, 1, tables).await?;
        run(cluster, 1, &write(0)).await?;
        cluster.add()?;
        cluster.wait_until_ready().await?;
        for (k, has_hints) in [(1, true), (2, false)] {
            if !has_hints {
                cluster.stop(1).await?;
                cluster.set(1, "hinted_handoff=false")?;
                cluster.start(1)?;
                cluster.wait_until_ready().await?;
            }
            cluster.stop(2).await?;
            run(cluster, 1, &write(k)).await?;
            cluster.start(2)?;
            cluster.wait_until_ready().await?;
            if !has_hints {
                cluster.admin(1, &["repair", "ks"]).await?;
                cluster.stop(1).await?;
            }
            let selects = format!(
                r#"SELECT toJson((c, m)) FROM ks.t WHERE k IN (0, {k}) => [1.50, {{"20.00": 1}}] / [1.50, {{"20.00": 1}}]
                SELECT toJson(c) FROM ks.n WHERE k IN (0, {k}) => 2.0 / 2.0"#
            );
            until("node 2 has the rows", WITHIN, async || {
                run(cluster, 2, &selects).await
            })
            .await?;
        }
        Ok(())
    })
}

#[test]
fn vector_search_ignores_vectors_without_a_similarity() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        create_keyspace(cluster, 1).await?;
        let schema = "CREATE TABLE ks.t (k int, c int, v vector<float, 2>, w vector<float, 2>, PRIMARY KEY (k, c))
            CREATE INDEX ON ks.t (v) USING 'sai'
            CREATE INDEX ON ks.t (w) USING 'sai' WITH OPTIONS = {'similarity_function': 'dot_product'}";
        run(cluster, 1, schema).await?;
        let vectors = ["3e38, 0", "-1e-30, 0", "0, -0.0", "NaN, 1", "Infinity, 1"];
        for (c, vector) in vectors.iter().enumerate() {
            run(
                cluster,
                1,
                &format!("INSERT INTO ks.t (k, c, v, w) VALUES (1, {c}, [{vector}], [{vector}])"),
            )
            .await?;
        }
        for clause in ["", "WHERE k = 1"] {
            let searches = format!(
                "SELECT toJson(similarity_cosine(v, [1, 0])) FROM ks.t {clause} ORDER BY v ANN OF [1, 0] LIMIT 2 => 1.0 / 0.0
                SELECT toJson(c) FROM ks.t {clause} ORDER BY w ANN OF [1, 0] LIMIT 9 => 0 / 2 / 1"
            );
            run(cluster, 1, &searches).await?;
        }
        Ok(())
    })
}

#[test]
fn truncate_succeeds_with_fewer_nodes_than_replicas() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        create_keyspace(cluster, 3).await?;
        let script = "CREATE TABLE ks.t (k int PRIMARY KEY)
            INSERT INTO ks.t (k) VALUES (1)
            TRUNCATE ks.t
            SELECT toJson(count(*)) FROM ks.t => 0";
        run(cluster, 1, script).await
    })
}
