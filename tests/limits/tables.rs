//! The work of a schema change must not grow with the number of tables.

use crate::rows::Rows;
use anyhow::ensure;
use quorate_tests::{Setup, paths_below, with_cluster};

#[test]
fn rocksdb_writes_no_options_file() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let rows = Rows::of(cluster, "rows", 1).await?;
        rows.write(1).await?;
        rows.client.execute("TRUNCATE shop.rows", ()).await?;
        let mut files = paths_below(&cluster.data_directory(1)?.join("rocksdb"));
        ensure!(!files.is_empty());
        files.retain(|path| path.to_string_lossy().contains("/OPTIONS-"));
        // See crates/io/storage/rocksdb/no_options_file.cc.
        ensure!(files.is_empty(), "{files:?}");
        Ok(())
    })
}
