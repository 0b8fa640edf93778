//! Damages each state file in turn.

use super::*;
use crate::Node;
use crate::testing::with_nodes;

/// Restarts a node whose file is unreadable or holds `contents`. Returns whether it is fenced, or why it cannot start.
fn start_with_damaged(file: StateFile, contents: Option<&'static [u8]>) -> Result<bool, String> {
    with_nodes(1, async |cluster| {
        cluster.restart(1).await;
        let node = cluster.node(1);
        let world = node.world().clone();
        if let Some(contents) = contents {
            let stored = world.persist_blob(file.name, Bytes::from_static(contents));
            stored.await.unwrap();
            assert!(file.load(&world, |_| None::<()>).is_err(), "{file:?}");
        } else {
            world.make_unreadable(file.name);
            assert!(file.load(&world, Some).is_err(), "{file:?}");
        }
        let opened = Node::open(world, node.identity().clone(), node.config().clone());
        match opened.await {
            Ok(node) => Ok(node.context().fence.is_raised()),
            Err(error) => Err(error.to_string()),
        }
    })
}

#[test]
fn each_damaged_file_has_its_declared_effect_on_the_start() {
    for file in ALL {
        for contents in [None, Some(&b"bad"[..])] {
            // The metadata files have errors of their own for contents that cannot be decoded.
            if contents.is_some() && [METADATA_STATE.name, METADATA_LOG.name].contains(&file.name) {
                continue;
            }
            let started = start_with_damaged(*file, contents);
            if file.if_unreadable == Fallback::RefuseToStart {
                let error = started.expect_err(file.name);
                assert!(error.contains(&format!("'{}'", file.name)), "{error}");
            } else {
                assert_eq!(started, Ok(file.name == FENCE.name), "{file:?}");
            }
        }
    }
}

#[test]
fn manual_lists_each_file_and_whether_the_node_starts_without_it() {
    let page = include_str!("../../../../../../docs/formats/state-files.md");
    let documented: Vec<(&str, bool)> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once('`'))
        .map(|(name, rest)| (name, rest.ends_with("| The node does not start. |")))
        .collect();
    // The server reads these two before it opens the node.
    let mut expected = vec![("node-key", true), ("host-id", true)];
    expected.extend(
        ALL.iter()
            .map(|file| (file.name, file.if_unreadable == Fallback::RefuseToStart)),
    );
    assert_eq!(documented, expected);
}
