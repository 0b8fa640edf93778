//! Tests of copying rows that the target already has.

use crate::support::{execute, rows, with_pair};
use crate::verify::{prepare, same_values};
use quorate_tests::Cluster;

/// The options for a source that returns the write times of elements, and for one that does not.
const SOURCES: [&[&str]; 2] = [&[], &["--no-element-times"]];

async fn on_both(source: &Cluster, target: &Cluster, script: &str) -> anyhow::Result<()> {
    execute(target, script).await?;
    execute(source, script).await
}

#[test]
fn lists_that_lost_elements_survive_another_copy() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        for flags in SOURCES {
            let importer = prepare(source, target).await?.with(flags);
            let longer = "UPDATE ks.t SET l = [1, 2, 3] WHERE k IN (0, 1, 2) AND c = 0";
            execute(source, longer).await?;
            importer.run(&[], 0).await?;
            let removals = "
                DELETE l[0] FROM ks.t WHERE k = 0 AND c = 0;
                UPDATE ks.t SET l = l - [2] WHERE k = 1 AND c = 0;
                UPDATE ks.t SET l = l + [4] WHERE k = 2 AND c = 0;
                UPDATE ks.t SET l = l - [1, 2, 3] WHERE k = 2 AND c = 0";
            on_both(source, target, removals).await?;
            for option in ["--restart", "--checkpoint=new"] {
                importer.run(&[option, "--no-verify"], 0).await?;
                same_values(source, target).await?;
            }
            on_both(source, target, "DROP KEYSPACE ks").await?;
        }
        Ok(())
    })
}

#[test]
fn another_run_keeps_the_writes_that_only_the_target_has() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        for flags in SOURCES {
            let importer = prepare(source, target).await?.with(flags);
            execute(source, "INSERT INTO ks.t (k, c) VALUES (20, 0)").await?;
            importer.run(&[], 0).await?;
            let dual_writes = "
                UPDATE ks.t SET l = [5, 6] WHERE k IN (4, 5, 6) AND c = 0;
                UPDATE ks.t SET l = l + [6] WHERE k = 7 AND c = 0";
            on_both(source, target, dual_writes).await?;
            let after_cut_over = "
                UPDATE ks.t SET v = 'new', l = l + [3], e = e - {1}, m['x'] = 5, u.b = 'new' WHERE k = 0 AND c = 0;
                UPDATE ks.t SET l = [9], m = {'z': 1} WHERE k = 1 AND c = 0;
                DELETE l[0] FROM ks.t WHERE k = 2 AND c = 0;
                DELETE l[1] FROM ks.t WHERE k = 2 AND c = 1;
                DELETE l, e FROM ks.t WHERE k = 2 AND c = 2;
                UPDATE ks.t SET l = l - [6] WHERE k IN (4, 5, 7) AND c = 0;
                UPDATE ks.t SET l = l - [5] WHERE k IN (5, 6) AND c = 0;
                DELETE FROM ks.t WHERE k IN (3, 20);
                UPDATE ks.n SET a = a + 1 WHERE k IN (0, 9);
                DELETE FROM ks.n WHERE k = 1;
                DELETE a FROM ks.n WHERE k = 2";
            execute(target, after_cut_over).await?;
            let contents = async || {
                let plain = rows(target, "SELECT * FROM ks.t").await?;
                anyhow::Ok((plain, rows(target, "SELECT * FROM ks.n").await?))
            };
            let expected = contents().await?;
            importer.run(&[], 3).await?;
            assert_eq!(contents().await?, expected, "with the checkpoint");
            let output = importer.run(&["--checkpoint=new"], 3).await?;
            output.mentions(&["ks.n already has rows", "were not replaced: 1"])?;
            assert_eq!(contents().await?, expected, "without the checkpoint");
            on_both(source, target, "ALTER TABLE ks.t ADD extra int").await?;
            let expected = contents().await?;
            importer.run(&[], 3).await?;
            assert_eq!(contents().await?, expected, "after a schema change");

            // Rows that the target never had are still copied.
            let additions = "
                INSERT INTO ks.t (k, c, l, e) VALUES (30, 0, [1, 2], {1});
                INSERT INTO ks.t (k, c) VALUES (31, 0);
                UPDATE ks.n SET a = a + 7 WHERE k = 30";
            execute(source, additions).await?;
            importer
                .run(&["--checkpoint=third", "--no-verify"], 3)
                .await?;
            for cql in [
                "SELECT * FROM ks.t WHERE k IN (30, 31)",
                "SELECT * FROM ks.n WHERE k = 30",
            ] {
                assert_eq!(rows(target, cql).await?, rows(source, cql).await?);
            }

            let output = importer.run(&["--restart", "--overwrite-newer"], 3).await?;
            output.mentions(&["warning: --restart"])?;
            importer
                .run(&["--verify", "--fix", "--overwrite-newer"], 0)
                .await?;
            same_values(source, target).await?;
            on_both(source, target, "DROP KEYSPACE ks").await?;
        }
        Ok(())
    })
}
