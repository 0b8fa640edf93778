//! Removes the rows of a restored replica whose tombstones the other replicas may have purged (**RC2**).

use super::error::RecoveryError;
use crate::World;
use crate::context::fence::Cause;
use crate::context::peer_calls::PeerFailure;
use crate::services::repair::session::RepairSession;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_data::reconcile::normalize;
use quorate_data::{
    CellState, CorruptFragment, Entry, EntryKind, Mutation, ReadTarget, Row, Tombstone,
};
use quorate_engine::ReadOrigin;
use quorate_internode::RangeCommand;
use quorate_repair::ceiling::lower_to_ceiling;
use quorate_repair::{ReplicaState, WatermarkReport};
use quorate_types::{HostId, NowInSeconds, TokenRange};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Partitions that are sent at the same time.
const WRITES_AT_ONCE: usize = 64;

/// Returns the first part of a range in which each replica has a single watermark, and the replicas' states for that
/// part. An interrupted repair advances the watermark of only a part.
async fn uniform_part<W: World>(
    session: &RepairSession<'_, W>,
    mut range: TokenRange,
) -> Result<(TokenRange, Vec<ReplicaState>), PeerFailure> {
    loop {
        let states = session.ask_about(range, RangeCommand::GetState).await?;
        let boundary = states
            .iter()
            .filter_map(|state| state.watermark_boundary)
            .filter(|end| *end < range.end())
            .min();
        match boundary.and_then(|end| TokenRange::new(range.start(), end)) {
            Some(part) => range = part,
            None => return Ok((range, states)),
        }
    }
}

/// Returns the first part of a range, after emptying it if another replica has a newer repair watermark. The repair
/// that set the watermark copied all older writes to that replica, and the newer ones are sent to it first. Fails while
/// a source that is also recovering this part has not done the same. The writes that are sent are lowered to `ceiling`.
pub(super) async fn adopt<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
    ceiling: Option<i64>,
) -> Result<TokenRange, RecoveryError> {
    let comparer = session.comparer;
    let (range, states) = uniform_part(session, range).await?;
    let replicas = || session.hosts.iter().copied().zip(&states);
    let newest = replicas().max_by_key(|(host, state)| {
        (
            state.watermark.purge_before_secs,
            !comparer.context.health.is_full(*host),
        )
    });
    let Some((keeper, newest)) = newest.map(|(host, state)| (host, state.watermark)) else {
        return Ok(range);
    };
    for (host, state) in replicas() {
        if state.watermark.purge_before_secs >= newest.purge_before_secs {
            continue;
        }
        if host == comparer.context.me() {
            // A node that only has a corrupt file has missed no repair. The rows that it kept may have no other copy.
            if !matches!(
                comparer.context.fence.cause(),
                Some((Cause::Table(..) | Cause::Rebuild(_), _))
            ) {
                clear(session, range, keeper, newest, ceiling).await?;
            }
            set_watermark(session, range, newest).await?;
        } else if state.is_recovering {
            let name = comparer.context.cluster.named(host);
            return Err(RecoveryError::SourceOutdated { name, part: range });
        }
    }
    Ok(range)
}

/// Returns the first part of a range that this node has lost, after emptying it as [`adopt`] does. A data directory
/// that is an old copy would otherwise hand over rows whose tombstones are purged.
pub(crate) async fn discard_if_outdated<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
) -> Result<TokenRange, PeerFailure> {
    let replica = session.comparer.replica();
    let (range, states) = uniform_part(session, range).await?;
    let own = replica.watermarks.newest(session.table, range);
    let newest = session
        .hosts
        .iter()
        .zip(states)
        .max_by_key(|(_, state)| state.watermark.purge_before_secs);
    if let Some((keeper, state)) = newest
        && state.watermark.purge_before_secs > own.purge_before_secs
    {
        let context = &session.comparer.context;
        let ceiling = context.cluster.with_metadata(|metadata| {
            metadata
                .absences
                .ceiling_on(&metadata.keyspaces, context.me(), session.table, range)
        });
        send_recent_writes(session, range, *keeper, state.watermark, ceiling).await?;
        let ranges = BTreeMap::from([(session.table, vec![range])]);
        replica.clear(ranges).await?;
    }
    Ok(range)
}

/// Sends the writes that no purged tombstone can cover. They include those accepted since the restore.
/// They are lowered to `ceiling`, which is given if this node may have missed the start of the table's `transactional_mode`.
async fn send_recent_writes<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
    keeper: HostId,
    missed: WatermarkReport,
    ceiling: Option<i64>,
) -> Result<(), PeerFailure> {
    let comparer = session.comparer;
    let metadata = comparer.context.current_metadata();
    let grace_secs = metadata
        .table_by_id(session.table)
        .map_or(0, |table| comparer.replica().watermarks.grace_secs(table));
    let history = comparer.replica().participation.directory_history();
    let Some(timestamps) = history.timestamps_to_hand_over(missed, grace_secs) else {
        return Ok(());
    };
    let mut command = session.command(ReadTarget::Copy(range));
    loop {
        let read_at = comparer.context.clock.expiry_time();
        let page = comparer
            .replica()
            .read_for(ReadOrigin::Node, command.clone())
            .await?;
        let mut mutations = Vec::new();
        for mut partition in page.partitions {
            let recent = partition
                .entries
                .into_iter()
                .map(|entry| written_within(entry, &timestamps));
            let recent: Result<Vec<Entry>, _> = recent.filter_map(Result::transpose).collect();
            partition.entries = recent.map_err(PeerFailure::corrupt)?;
            if let Some(ceiling) = ceiling {
                lower_to_ceiling(&mut partition.entries, ceiling).map_err(PeerFailure::corrupt)?;
            }
            if !partition.entries.is_empty() {
                mutations.push(Mutation::of_copy(command.table, command.epoch, partition));
            }
        }
        let sent = stream::iter(mutations).map(|mutation| {
            comparer
                .replica()
                .send_repair(keeper, mutation, read_at, session.deadline())
        });
        let sent = sent
            .buffer_unordered(WRITES_AT_ONCE)
            .try_collect::<()>()
            .await;
        sent.map_err(|failure| comparer.context.calls.name_peer_in(keeper, failure))?;
        command.after = page.stopped_at;
        if command.after.is_none() {
            break;
        }
    }
    // The keeper's commit log may be in periodic mode.
    session
        .ask_about(range, RangeCommand::GetState)
        .await
        .map(drop)
}

/// Returns the part of an entry whose write timestamps are in a range. Later tombstones are kept too.
fn written_within(
    entry: Entry,
    timestamps: &RangeInclusive<i64>,
) -> Result<Option<Entry>, CorruptFragment> {
    if !matches!(
        EntryKind::of_suffix(&entry.suffix),
        Some(EntryKind::Row | EntryKind::Static)
    ) {
        return Ok(Some(entry));
    }
    let mut row = Row::decode_shared(&entry.fragment)?;
    row.liveness
        .take_if(|liveness| liveness.timestamp > *timestamps.end());
    row.cells.retain(|cell| {
        cell.timestamp <= *timestamps.end() || matches!(cell.state, CellState::Tombstone { .. })
    });
    let older = Tombstone {
        deleted_at: timestamps.start() - 1,
        local_deletion_secs: 0,
    };
    let mut fragment = Vec::new();
    let verdict = normalize(
        &row.encode(),
        Some(older),
        NowInSeconds(0),
        0,
        &mut fragment,
    )?;
    Ok((!verdict.empty).then(|| Entry {
        fragment: fragment.into(),
        ..entry
    }))
}

/// Empties a range, after sending its recent writes to `keeper`.
async fn clear<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
    keeper: HostId,
    missed: WatermarkReport,
    ceiling: Option<i64>,
) -> Result<(), RecoveryError> {
    let context = &session.comparer.context;
    context.fence.prepare_to_delete_rows(&context.world).await?;
    let metadata = context.current_metadata();
    let ceiling = ceiling.or_else(|| {
        metadata.absences.ceiling_while_behind(
            &metadata.keyspaces,
            &metadata.catch_up,
            context.me(),
            session.table,
            range,
        )
    });
    // The rest of a corrupt range is unreadable either way.
    if let Err(failure) = send_recent_writes(session, range, keeper, missed, ceiling).await
        && !failure.is_corruption()
    {
        return Err(failure.into());
    }
    let ranges = BTreeMap::from([(session.table, vec![range])]);
    Ok(session.comparer.replica().clear(ranges).await?)
}

/// Gives an emptied or damaged range the watermark of another replica.
async fn set_watermark<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
    newest: WatermarkReport,
) -> Result<(), RecoveryError> {
    let (node, table) = (session.comparer, session.table);
    // Repairs carry the cluster's time, and are refused if they seem older than the watermark.
    let now = node.context.clock.now_in_seconds().0;
    let ahead_secs = now.saturating_sub(node.context.clock.expiry_time().0);
    let report = WatermarkReport {
        age_secs: newest.age_secs.saturating_add(ahead_secs),
        clock_secs: now,
        ..newest
    };
    let noted = node
        .replica()
        .set_watermark_of_emptied((table, session.epoch), range, report)
        .await;
    noted.map_err(RecoveryError::Replica)
}
