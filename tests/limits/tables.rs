//! The work of a schema change must not grow with the number of tables.

use crate::rows::Rows;
use anyhow::ensure;
use quorate_tests::{Setup, paths_below, with_cluster};

#[test]
fn the_options_file_of_rocksdb_lists_no_tables() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        Rows::of(cluster, "rows", 1).await?;
        let mut files = paths_below(&cluster.data_directory(1)?.join("rocksdb"));
        files.retain(|path| path.to_string_lossy().contains("/OPTIONS-"));
        ensure!(!files.is_empty());
        for path in files {
            let families = std::fs::read_to_string(path)?.matches("[CFOptions").count();
            // See crates/app/quorate/build.rs.
            assert_eq!(
                families == 1,
                option_env!("ROCKSDB_INCLUDE_DIR").is_some(),
                "{families} column families"
            );
        }
        Ok(())
    })
}
