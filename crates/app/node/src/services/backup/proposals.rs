//! Completes the writes to a transactional table of which a backup or a restore would otherwise have only a part.
//!
//! A write whose outcome is unknown may have been applied by a single replica, from which a repair has copied some
//! rows. If that replica's snapshot cannot be read, one of the others has the whole write as an undecided proposal.

use crate::World;
use crate::context::peer_calls::PeerFailure;
use crate::services::backup::BackupError;
use crate::services::repair::session::RepairSession;
use futures_util::future::try_join_all;
use quorate_backup::{is_partly_applied, undecided_rows};
use quorate_data::{Mutation, ReadTarget};
use quorate_types::{Token, TokenRange};

const PAGE_PARTITIONS: u32 = 1_000;
/// The number of partitions whose Paxos state is read concurrently.
const PAXOS_READS_AT_ONCE: usize = 8;

/// Adds such writes to this node's copy of the snapshot. `session` reads the copies.
pub(super) async fn complete_proposals<W: World>(
    session: &RepairSession<'_, W>,
    range: TokenRange,
) -> Result<(), BackupError> {
    let mut after = None;
    loop {
        let page = session
            .read_paxos_state(range, after, PAGE_PARTITIONS)
            .await?;
        for state in page.merged(session.table, session.epoch) {
            complete_proposal(session, &state).await?;
        }
        after = page.last().cloned();
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Returns whether a partition with one of these tokens may have an undecided write.
pub(super) async fn has_undecided_write<W: World>(
    session: &RepairSession<'_, W>,
    tokens: &[Token],
) -> Result<bool, PeerFailure> {
    for group in tokens.chunks(PAXOS_READS_AT_ONCE) {
        let mut reads = Vec::new();
        for token in group {
            reads.push(session.read_paxos_state(TokenRange::only(*token), None, PAGE_PARTITIONS));
        }
        for page in try_join_all(reads).await? {
            let mut states = page.merged(session.table, session.epoch);
            if page.last().is_some() || states.any(|state| undecided_rows(&state).is_some()) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Applies the undecided proposal in a partition's Paxos state on this node, if a host of `session` has a part of it.
pub(super) async fn complete_proposal<W: World>(
    session: &RepairSession<'_, W>,
    state: &Mutation,
) -> Result<(), BackupError> {
    if let Some(rows) = undecided_rows(state)
        && has_part_of(session, &rows).await?
    {
        session.comparer.replica().apply_here(rows.into()).await?;
    }
    Ok(())
}

async fn has_part_of<W: World>(
    session: &RepairSession<'_, W>,
    rows: &Mutation,
) -> Result<bool, PeerFailure> {
    let replica = session.comparer.replica();
    // One row at a time, because the stored rows can be much larger than the write.
    for entry in &rows.entries {
        let command = session.command(ReadTarget::Entries(
            rows.key.clone(),
            vec![entry.suffix.clone()],
        ));
        for host in &session.hosts {
            let reply = replica
                .read_from(*host, &command, session.deadline())
                .await?;
            for stored in reply
                .partitions
                .iter()
                .flat_map(|partition| &partition.entries)
            {
                if is_partly_applied(entry, stored).map_err(PeerFailure::corrupt)? {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}
