//! Adds this node's part of a snapshot to a table that was restored without it. The part may have the only copy of a row.
//!
//! The rows are written as repair data, so newer writes and deletions win (**CU4**), and a TRUNCATE rejects them.
//! Their timestamps are lowered if the table has become transactional without this node.

use super::waiting_for;
use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::services::repair::session::RangeComparer;
use crate::services::views::ViewService;
use futures_util::future::try_join_all;
use quorate_cluster::{LatePart, Metadata};
use quorate_data::{Mutation, ReadCommand, ReadTarget};
use quorate_engine::EngineError;
use quorate_engine::prelude::*;
use quorate_repair::PAGE_TIMEOUT;
use quorate_repair::ceiling::lower_to_ceiling;
use quorate_types::{Deadline, Epoch, FailureReason, HostId, TableId, TokenRange};
use std::collections::BTreeSet;

/// The limits of a page, whose partitions are written concurrently.
const PAGE_BYTES: u32 = 256 << 10;
const PAGE_ROWS: u32 = 256;

/// Loads the part, if the table has one.
pub(super) async fn load<W: World>(
    comparer: &RangeComparer<W>,
    views: &ViewService<W>,
    table: TableId,
) -> Result<(), PeerFailure> {
    let context = &comparer.context;
    let metadata = context.current_metadata();
    let Some(part) = metadata.catch_up.late_parts.get(&table).copied() else {
        return Ok(());
    };
    let catalog = metadata
        .backups
        .snapshot_catalog(part.snapshot)
        .map_err(PeerFailure::corrupt)?;
    let mut ranges = Vec::new();
    for range in catalog.topology().late_ranges(part.source, context.me()) {
        ranges.extend(metadata.placements.parts_of(range));
    }
    let imported =
        context
            .engine()
            .import_snapshot(part.snapshot, part.source, (part.copy, part.published));
    match imported.await {
        Ok(true) => {}
        Ok(false) => return give_up(context, table, &ranges, "its files were deleted").await,
        Err(
            error @ (EngineError::Corrupt { .. }
            | EngineError::CorruptStore(_)
            | EngineError::DiskFault(_)),
        ) => return give_up(context, table, &ranges, &error.to_string()).await,
        // After any other error, such as a lack of file descriptors, the files may be intact.
        Err(error) => return Err(error.into()),
    }
    let saved_ceiling = catalog.participants().ceiling_for(part.source, Epoch::NONE);
    for range in ranges {
        // The catch-up of each view covers the rows that stay here.
        if copy_range(comparer, table, part, range, saved_ceiling).await? {
            Box::pin(views.add_sent_rows(table, range)).await?;
        }
    }
    Ok(comparer.replica().sync_log().await?)
}

/// Records for `quorate admin verify` that these ranges of the part are lost.
async fn give_up<W: World>(
    context: &NodeContext<W>,
    table: TableId,
    ranges: &[TokenRange],
    cause: &str,
) -> Result<(), PeerFailure> {
    if ranges.is_empty() {
        return Ok(());
    }
    tracing::warn!(%table, cause, "failed to read this node's part of a restored snapshot; rows that no other replica had are lost");
    let (metadata, losses) = (context.current_metadata(), &context.loss_store);
    let me = BTreeSet::from([context.me()]);
    for range in ranges {
        if let Some(set) = metadata.replicas_in(table, range.end()) {
            losses.record_lost_copies(&metadata, table, *range, &set, &me);
            // This also covers a range that the node had yet to hand over.
            losses.record_replica_loss(&metadata, table, &set);
        }
    }
    let persisted = losses.persist(&context.world).await;
    persisted.map_err(|error| PeerFailure::new(FailureReason::Unknown, &error.to_string()))
}

/// Returns the nodes to which the rows of a range are written.
fn recipients<W: World>(
    comparer: &RangeComparer<W>,
    metadata: &Metadata,
    table: TableId,
    range: TokenRange,
) -> Result<Vec<HostId>, PeerFailure> {
    let context = &comparer.context;
    let Some(set) = metadata.replicas_in(table, range.end()) else {
        return Ok(Vec::new());
    };
    if set.is_natural(context.me()) && set.next.is_none() {
        return Ok(vec![context.me()]);
    }
    let hosts = set.all().map(|replica| replica.host_id);
    let (up, down): (Vec<HostId>, Vec<HostId>) =
        hosts.partition(|host| context.peers.write_liveness(table)(*host));
    if set.has_majority(|host| up.contains(&host)) {
        Ok(up)
    } else {
        Err(waiting_for(&context.cluster, &down))
    }
}

/// Copies the rows of a range, and returns whether it has sent any to other nodes. `saved_ceiling` is that of the table in
/// the snapshot.
async fn copy_range<W: World>(
    comparer: &RangeComparer<W>,
    table: TableId,
    part: LatePart,
    range: TokenRange,
    saved_ceiling: Option<i64>,
) -> Result<bool, PeerFailure> {
    let context = &comparer.context;
    let target = ReadTarget::Range(range);
    let mut command = ReadCommand::all_of(
        (part.copy, part.published),
        target,
        context.clock.expiry_time(),
        PAGE_BYTES,
    );
    (command.purge_before_secs, command.limits.rows) = (0, PAGE_ROWS);
    let mut has_sent = false;
    loop {
        // The rows are planned at an epoch that has the part, so any later TRUNCATE rejects them.
        let metadata = context.current_metadata();
        if !metadata.catch_up.late_parts.contains_key(&table) {
            return Ok(has_sent);
        }
        let hosts = recipients(comparer, &metadata, table, range)?;
        let read_at = context.clock.expiry_time();
        let page = match context.engine().read(command.clone()).await {
            Err(error @ EngineError::Corrupt { .. }) => {
                give_up(context, table, &[range], &error.to_string()).await?;
                return Ok(has_sent);
            }
            page => page?,
        };
        let deadline = Deadline(context.now().after(PAGE_TIMEOUT));
        let mut writes = Vec::new();
        let ceilings = [
            saved_ceiling,
            metadata.participants().ceiling_for(table, part.published),
        ];
        let ceiling = ceilings.into_iter().flatten().min();
        for mut partition in page.partitions {
            if let Some(ceiling) = ceiling {
                lower_to_ceiling(&mut partition.entries, ceiling).map_err(PeerFailure::corrupt)?;
            }
            has_sent |= hosts != [context.me()];
            let rows = Mutation::of_copy(table, metadata.epoch, partition);
            for host in &hosts {
                writes.push(
                    comparer
                        .replica()
                        .send_repair(*host, rows.clone(), read_at, deadline),
                );
            }
        }
        try_join_all(writes).await?;
        command.after = page.stopped_at;
        if command.after.is_none() {
            return Ok(has_sent);
        }
    }
}
