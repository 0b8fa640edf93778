//! Tests that other users of the machine cannot access a node's files.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Setup, paths_below, with_cluster};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Returns the paths that grant any permission to the group or to others.
fn open_to_others(directory: &Path) -> Vec<String> {
    let mut open = Vec::new();
    for path in paths_below(directory) {
        let Ok(found) = path.symlink_metadata() else {
            continue;
        };
        if found.permissions().mode() & 0o077 != 0 {
            open.push(path.display().to_string());
        }
    }
    open
}

#[test]
fn data_files_are_accessible_only_to_their_owner() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        let node = cluster.direct(1)?;
        let create = "CREATE ROLE eve WITH PASSWORD = 'an apple'";
        node.execute(create, Vec::new(), Consistency::One).await?;
        node.admin
            .clone()
            .flush(quorate_client::proto::FlushRequest::default())
            .await?;
        let directory = cluster.data_directory(1)?;
        let open = open_to_others(&directory);
        ensure!(open.is_empty(), "{open:?}");
        // Set the permissions that older releases used.
        cluster.stop(1).await?;
        for path in paths_below(&directory) {
            std::fs::set_permissions(path, Permissions::from_mode(0o755))?;
        }
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let open = open_to_others(&directory);
        ensure!(open.is_empty(), "{open:?}");
        Ok(())
    })
}
