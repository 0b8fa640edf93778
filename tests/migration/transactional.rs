//! Tests of imports from and into transactional tables.

use crate::support::{Importer, execute, same_rows, with_pair};

const SOURCE: &str = "
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE ks.accounts (k int PRIMARY KEY, v int CHECK v >= 0) WITH transactional_mode = 'mixed_reads';
INSERT INTO ks.accounts (k, v) VALUES (1, 10)";

#[test]
fn mode_is_left_for_the_cut_over_and_then_blocks_further_loads() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        execute(source, SOURCE).await?;
        let importer = Importer::new(source, target)?.with(&["--keyspace=ks"]);
        let alter = "ALTER TABLE ks.accounts WITH transactional_mode = 'mixed_reads'";
        let imported = importer.run(&[], 0).await?;
        imported.mentions(&[alter, "CHECK constraints are not imported"])?;
        assert_eq!(
            same_rows(source, target, "SELECT * FROM ks.accounts").await?,
            1
        );

        execute(target, alter).await?;
        for arguments in [&["--restart"][..], &["--verify", "--fix"]] {
            let blocked = importer.run(arguments, 3).await?;
            blocked.mentions(&["table ks.accounts: it is transactional in the target"])?;
        }
        importer.run(&["--verify"], 0).await?;
        Ok(())
    })
}
