//! After the cut-over, the importer refuses to undo newer writes. Dual writes do not count as a cut-over.

use crate::support::{Importer, execute, rows, with_pair};
use crate::verify::{prepare, same_values};
use quorate_tests::{Cluster, proto};

const FIX: &[&str] = &["--verify", "--fix"];
const RESTART: &[&str] = &["--restart"];
const RESUME: &[&str] = &[];
const FIX_WITHOUT_CHECKPOINT: &[&str] = &["--verify", "--fix", "--checkpoint=lost"];

async fn contents(cluster: &Cluster) -> anyhow::Result<Vec<Vec<proto::Value>>> {
    let mut all = rows(cluster, "SELECT * FROM ks.t").await?;
    all.extend(rows(cluster, "SELECT * FROM ks.n").await?);
    Ok(all)
}

async fn expect_refusal(
    importer: &Importer,
    target: &Cluster,
    arguments: &[&str],
) -> anyhow::Result<()> {
    let before = contents(target).await?;
    let output = importer.run(arguments, 1).await?;
    output.mentions(&["newer than the source's last write", "--overwrite-newer"])?;
    assert_eq!(contents(target).await?, before, "{arguments:?}");
    Ok(())
}

async fn drop_keyspaces(source: &Cluster, target: &Cluster) -> anyhow::Result<()> {
    execute(source, "DROP KEYSPACE ks").await?;
    execute(target, "DROP KEYSPACE ks").await
}

#[test]
fn fix_and_restart_refuse_to_undo_each_kind_of_newer_write() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        for (write, refuses_restart) in [
            ("INSERT INTO ks.t (k, c, v) VALUES (20, 0, 'new')", true),
            ("UPDATE ks.t SET v = 'new' WHERE k = 0 AND c = 0", true),
            ("UPDATE ks.t SET l = l + [1] WHERE k = 0 AND c = 0", true),
            ("UPDATE ks.n SET a = a + 1 WHERE k = 0", true),
            ("DELETE FROM ks.n WHERE k = 0", true),
            ("INSERT INTO ks.t (k, c) VALUES (20, 0)", false),
            ("DELETE FROM ks.t WHERE k = 0", false),
            ("DELETE v FROM ks.t WHERE k = 0 AND c = 0", false),
        ] {
            let importer = prepare(source, target).await?;
            importer.run(&[], 0).await?;
            execute(target, write).await?;
            expect_refusal(&importer, target, FIX).await?;
            expect_refusal(&importer, target, FIX_WITHOUT_CHECKPOINT).await?;
            if refuses_restart {
                expect_refusal(&importer, target, RESTART).await?;
            } else {
                let before = contents(target).await?;
                importer.run(RESTART, 3).await?;
                assert_eq!(contents(target).await?, before, "{write}");
            }
            importer
                .run(&["--verify", "--fix", "--overwrite-newer"], 0)
                .await?;
            same_values(source, target).await?;
            drop_keyspaces(source, target).await?;
        }
        Ok(())
    })
}

#[test]
fn a_late_import_of_counters_does_not_excuse_writes_to_other_tables() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        for write in [
            "UPDATE ks.t SET v = 'new' WHERE k = 0 AND c = 0",
            "DELETE FROM ks.t WHERE k = 0",
        ] {
            let importer = prepare(source, target).await?;
            importer.run(&["--table=t"], 0).await?;
            execute(target, write).await?;
            importer.run(&["--table=n"], 0).await?;
            expect_refusal(&importer, target, FIX).await?;
            drop_keyspaces(source, target).await?;
        }
        Ok(())
    })
}

#[test]
fn an_unfinished_copy_refuses_to_undo_newer_writes() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let importer = prepare(source, target).await?;
        importer.run(&["--schema-only"], 0).await?;
        execute(target, "UPDATE ks.n SET a = a + 1 WHERE k = 0").await?;
        expect_refusal(&importer, target, RESUME).await?;
        importer.run(&["--overwrite-newer"], 0).await?;
        same_values(source, target).await
    })
}

#[test]
fn dual_writes_and_their_failures_are_copied_and_fixed() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        for flags in [&[][..], &["--no-element-times"]] {
            let importer = prepare(source, target).await?.with(flags);
            importer.run(&["--schema-only"], 0).await?;
            // The source is written first, so the target has the later timestamps.
            let write_both = async |statement: &str| {
                execute(source, statement).await?;
                execute(target, statement).await
            };
            write_both("UPDATE ks.n SET a = a + 1 WHERE k = 1").await?;
            write_both("UPDATE ks.t SET v = 'a', e = e + {3} WHERE k = 0 AND c = 0").await?;
            importer.run(RESUME, 0).await?;

            let only_in_target = "
                INSERT INTO ks.t (k, c, v) VALUES (20, 0, 'failed');
                DELETE FROM ks.t WHERE k = 1;
                UPDATE ks.n SET a = a + 1 WHERE k = 0";
            execute(target, only_in_target).await?;
            execute(source, "UPDATE ks.n SET a = a + 1 WHERE k = 30").await?;
            write_both("UPDATE ks.t SET v = 'b' WHERE k = 2 AND c = 0").await?;
            importer.run(FIX, 0).await?;
            importer.run(RESTART, 0).await?;
            same_values(source, target).await?;
            drop_keyspaces(source, target).await?;
        }
        Ok(())
    })
}

#[test]
fn the_newest_row_is_fixed_if_only_the_source_has_deleted_it() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let importer = prepare(source, target).await?.with(&["--table=t"]);
        execute(source, "INSERT INTO ks.t (k, c, v) VALUES (20, 0, 'last')").await?;
        importer.run(&[], 0).await?;
        execute(source, "DELETE FROM ks.t WHERE k = 20").await?;
        let output = importer.run(&["--verify", "--fix", "--json"], 0).await?;
        assert_eq!(output.json("/verify/fixed")?, 1);
        Ok(())
    })
}
