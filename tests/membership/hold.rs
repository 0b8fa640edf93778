//! Holds range movements at a step, so that no test has to catch a step as it passes.
//!
//! * `copying` cannot end while the [`ReplyGate`] of the nodes keeps back the rows of `shop.scans`.
//! * `settling` cannot end while a replica of a table with `min_write_level` `ALL` is down. `copying` does not need that
//!   node.
//!
//! A pause holds both steps, but the movement must be held until the pause is committed.

use crate::load::{Load, SCAN_BYTES};
use anyhow::ensure;
use quorate_tests::{Cluster, ReplyGate, until};
use std::time::Duration;

/// A number of large rows with which every movement has to stream some.
pub(crate) const FEW_SCANS: i64 = 24;

/// Keeps back the rows of [`Load::fill`], and with them the `copying` step of any later movement.
pub(crate) fn hold_copying(gate: &ReplyGate) {
    gate.close(SCAN_BYTES);
}

/// Waits until the output of `admin movement` on node 2 contains `what`.
pub(crate) async fn wait_for_output(cluster: &Cluster, what: &str) -> anyhow::Result<()> {
    until(what, Duration::from_mins(4), async || {
        let output = cluster.admin(2, &["movement"]).await?;
        ensure!(output.contains(what), "{output}");
        Ok(())
    })
    .await
}

/// Adds `rows` large rows and a node, and pauses its movement in `copying`. Returns the number of the node.
pub(crate) async fn add_paused_node(
    cluster: &mut Cluster,
    gate: &ReplyGate,
    rows: i64,
) -> anyhow::Result<u8> {
    Load::fill(cluster, rows).await?;
    hold_copying(gate);
    let new = cluster.add()?;
    wait_for_output(cluster, "copying").await?;
    let output = cluster.admin(2, &["movement", "pause"]).await?;
    ensure!(output.contains("paused"), "{output}");
    wait_for_output(cluster, "copying, paused").await?;
    Ok(new)
}
