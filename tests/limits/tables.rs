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
        // See crates/app/quorate/build.rs.
        assert_eq!(
            files.is_empty(),
            option_env!("ROCKSDB_INCLUDE_DIR").is_some(),
            "{files:?}"
        );
        Ok(())
    })
}
