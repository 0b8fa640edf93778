//! Tests of `--verify` and `--fix`, and of importing into a target that receives dual writes.

use crate::support::{Importer, execute, rows, same_rows, with_pair};
use anyhow::ensure;
use quorate_tests::Cluster;
use serde_json::json;

const SCHEMA: &str = "
    CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TYPE ks.pair (a int, b text);
    CREATE TABLE ks.t (k int, c int, s text static, v text, l list<int>, m map<text, int>, e set<int>, u pair,
        PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC);
    CREATE TABLE ks.n (k int PRIMARY KEY, a counter, b counter)";

/// Fills the source with ten partitions of three rows and four counter rows. Pages end inside partitions.
pub(crate) async fn prepare(source: &Cluster, target: &Cluster) -> anyhow::Result<Importer> {
    let inserts = (0..30).map(|row| {
        format!(
            "INSERT INTO ks.t (k, c, s, v, l, m, e, u) \
             VALUES ({}, {}, 's', 'v', [1, 2], {{'x': 1, 'y': 2}}, {{1, 2}}, {{b: 'b'}}) USING TIMESTAMP 1000",
            row / 3,
            row % 3
        )
    });
    let increments = (0..4).map(|k| format!("UPDATE ks.n SET a = a + 10 WHERE k = {k}"));
    execute(source, SCHEMA).await?;
    execute(
        source,
        &inserts.chain(increments).collect::<Vec<_>>().join(";\n"),
    )
    .await?;
    Ok(Importer::new(source, target)?.with(&[
        "--keyspace=ks",
        "--page-size=2",
        "--recheck-delay=10ms",
    ]))
}

pub(crate) async fn same_values(source: &Cluster, target: &Cluster) -> anyhow::Result<()> {
    for cql in ["SELECT * FROM ks.t", "SELECT * FROM ks.n"] {
        ensure!(same_rows(source, target, cql).await? > 0);
    }
    Ok(())
}

#[test]
fn verify_finds_and_fixes_every_kind_of_difference() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let importer = prepare(source, target).await?;
        importer.run(&[], 0).await?;
        let in_source = "
            INSERT INTO ks.t (k, c, v) VALUES (20, 0, 'new') USING TIMESTAMP 2000;
            INSERT INTO ks.t (k, c) VALUES (21, 0);
            UPDATE ks.t USING TIMESTAMP 2000 SET v = 'v' WHERE k = 9 AND c = 0;
            DELETE s FROM ks.t WHERE k = 8";
        let in_target = "
            DELETE FROM ks.t WHERE k = 0 AND c = 1;
            INSERT INTO ks.t (k, c, v) VALUES (1, 7, 'extra');
            INSERT INTO ks.t (k, c) VALUES (30, 0);
            UPDATE ks.t USING TIMESTAMP 3000 SET v = 'changed' WHERE k = 2 AND c = 0;
            UPDATE ks.t SET l = [0] + l, m = {'z': 3}, e = e + {3}, u.a = 1 WHERE k = 3 AND c = 0;
            DELETE v, l, m['x'], u FROM ks.t WHERE k = 4 AND c = 2;
            DELETE l[0] FROM ks.t WHERE k = 4 AND c = 1;
            UPDATE ks.t SET s = 'changed' WHERE k = 5;
            UPDATE ks.t USING TTL 100000 SET v = 'v' WHERE k = 6 AND c = 0;
            UPDATE ks.n SET a = a + 5 WHERE k = 0;
            UPDATE ks.n SET b = b + 5 WHERE k = 1;
            DELETE FROM ks.n WHERE k = 2;
            UPDATE ks.n SET a = a + 1 WHERE k = 30";
        execute(source, in_source).await?;
        execute(target, in_target).await?;

        let before = rows(target, "SELECT * FROM ks.t").await?;
        let output = importer.run(&["--verify"], 3).await?;
        output.mentions(&[
            "k = 0 AND c = 1: missing row",
            "k = 3 AND c = 0: changed value in e, l, m, u",
        ])?;
        let output = importer.run(&["--verify", "--json"], 3).await?;
        let expected = json!({"missing": 4, "extra": 4, "changed": 5, "counter": 2, "ttl": 1, "write_time": 1});
        assert_eq!(output.json("/verify/kinds")?, expected);
        let output = importer
            .run(&["--verify", "--max-differences=1"], 3)
            .await?;
        output.mentions(&["stopped at --max-differences"])?;
        assert_eq!(rows(target, "SELECT * FROM ks.t").await?, before);

        let output = importer
            .run(&["--verify", "--fix", "--overwrite-newer", "--json"], 0)
            .await?;
        assert_eq!(output.json("/verify/fixed")?, 17);
        importer.run(&["--verify"], 0).await?;
        same_values(source, target).await?;
        same_rows(source, target, "SELECT TTL(v) FROM ks.t").await?;
        same_rows(
            source,
            target,
            "SELECT WRITETIME(v) FROM ks.t WHERE k IN (9, 20)",
        )
        .await?;

        // A client write that is only slightly newer than the wrong value overrides the fix.
        let later = "
            UPDATE ks.t USING TIMESTAMP 3002 SET v = 'later' WHERE k = 2 AND c = 0;
            UPDATE ks.n SET a = a + 1 WHERE k IN (0, 2)";
        execute(source, later).await?;
        execute(target, later).await?;
        same_values(source, target).await?;

        execute(
            target,
            "DELETE FROM ks.t USING TIMESTAMP 9000000000000000 WHERE k = 7 AND c = 0",
        )
        .await?;
        let output = importer
            .run(&["--verify", "--fix", "--overwrite-newer"], 3)
            .await?;
        output.mentions(&["k = 7 AND c = 0: missing row", "timestamp in the future"])
    })
}

#[test]
fn dual_writes_before_the_copy_are_neither_lost_nor_repeated() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        for flags in [&[][..], &["--no-element-times"]] {
            let importer = prepare(source, target).await?.with(flags);
            importer.run(&["--schema-only"], 0).await?;
            let writes = "
                UPDATE ks.t SET l = l + [3], e = e - {1}, m['x'] = 5, u.a = 1 WHERE k = 0 AND c = 0;
                UPDATE ks.t SET l = [0] + l, v = null WHERE k = 1 AND c = 0;
                UPDATE ks.t SET l = [9], m = {'z': 1} WHERE k = 2 AND c = 0;
                DELETE FROM ks.t WHERE k = 3;
                UPDATE ks.n SET a = a + 1 WHERE k IN (0, 9)";
            // The target is written first, so that its timestamps are not later than the source's.
            execute(target, writes).await?;
            execute(source, writes).await?;
            importer.run(&[], 0).await?;
            same_values(source, target).await?;

            // Without the checkpoint, the importer takes the dual writes for old data.
            std::fs::remove_file(importer.path("quorate-import.json"))?;
            importer.run(&[], 0).await?;
            same_values(source, target).await?;
            execute(source, "DROP KEYSPACE ks").await?;
            execute(target, "DROP KEYSPACE ks").await?;
        }
        Ok(())
    })
}

#[test]
fn decimal_keys_are_copied_as_written_and_a_lost_scale_is_found_and_fixed() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let schema = "
            CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
            CREATE TABLE ks.t (k int, c decimal, m map<decimal, int>, e set<decimal>, PRIMARY KEY (k, c));
            CREATE TABLE ks.n (k int, c tuple<decimal, int>, n counter, PRIMARY KEY (k, c))";
        let writes = "
            INSERT INTO ks.t (k, c) VALUES (0, 1.50);
            INSERT INTO ks.t (k, c, e) VALUES (1, 1.50, {1});
            INSERT INTO ks.t (k, c, m) VALUES (2, 1, {1.50: 1});
            INSERT INTO ks.t (k, c, e) VALUES (3, 1, {1.50});
            UPDATE ks.n SET n = n + 1 WHERE k = 4 AND c = (1.50, null)";
        execute(source, schema).await?;
        execute(source, writes).await?;
        let importer =
            Importer::new(source, target)?.with(&["--keyspace=ks", "--recheck-delay=10ms"]);
        importer.run(&[], 0).await?;
        same_values(source, target).await?;

        execute(target, "DELETE FROM ks.t WHERE k IN (0, 1)").await?;
        execute(target, "DELETE FROM ks.n WHERE k = 4").await?;
        execute(target, &writes.replace("1.50", "1.5")).await?;
        importer.run(&["--verify"], 3).await?.mentions(&[
            "k = 0 AND c = 1.50: changed value in c",
            "k = 1 AND c = 1.50: changed value in c",
            "k = 2 AND c = 1: changed value in m",
            "k = 3 AND c = 1: changed value in e",
            "k = 4 AND c = (1.50, null): changed value in c",
        ])?;
        importer
            .run(&["--verify", "--fix", "--overwrite-newer"], 0)
            .await?;
        same_values(source, target).await
    })
}
