//! Injected bugs that modify a request on delivery, so that the peer behaves as if a rule were disabled.

use crate::bugs::InjectedBug;
use crate::world::SimWorld;
use bytes::Bytes;
use quorate_cluster::{NodeChange, Task, Transformation};
use quorate_data::{EncodedMutation, Mutation, ReadCommand, ReadPurpose, ReadTarget, Row};
use quorate_gossip::Message;
use quorate_internode::{PeerRequest, RangeCommand};
use quorate_node::{Node, World};
use quorate_paxos::Request;
use quorate_repair::WatermarkReport;
use quorate_request::Frontend;
use quorate_types::{NowInSeconds, ProtocolBug, TokenRange};
use std::time::Duration;

/// Modifies a request for the node `asked`, if `bug` applies to it.
pub(super) fn tamper(
    bug: InjectedBug,
    request: &mut PeerRequest,
    asked: &Node<SimWorld>,
    gc_grace: Duration,
) {
    let epoch = asked.current_metadata().epoch;
    let now_millis = asked.world().unix_micros() as u64 / 1_000;
    let (now_secs, grace_secs) = ((now_millis / 1_000) as u32, gc_grace.as_secs() as u32);
    match (bug, request) {
        (InjectedBug::DropIdempotencyKeys, PeerRequest::Increment { attempt, .. }) => {
            *attempt = None;
        }
        (_, PeerRequest::Gossip { progress, .. }) if InjectedBug::hides_losses(Some(bug)) => {
            *progress = None;
        }
        (
            InjectedBug::Protocol(ProtocolBug::IgnoreClone),
            PeerRequest::Gossip {
                message, progress, ..
            },
        ) => {
            *progress = None;
            let me = asked.identity().host_id;
            match message {
                Message::Syn { digests, .. } => digests.retain(|digest| digest.host != me),
                Message::Ack { deltas, .. } | Message::Ack2 { deltas } => {
                    deltas.retain(|delta| delta.host != me);
                }
                _ => {}
            }
        }
        (InjectedBug::TrustOwnClock, PeerRequest::Gossip { wall_micros, .. }) => {
            *wall_micros = asked.world().unix_micros();
        }
        (InjectedBug::SkipCounterCatchUp | InjectedBug::KeepShardId, PeerRequest::Read(bytes)) => {
            // Only a counter leader reads one partition without a purge time of its own.
            if let Ok(mut command) = ReadCommand::decode(bytes.clone())
                && command.purge_before_secs == u32::MAX
                && matches!(command.target, ReadTarget::Partition(_))
            {
                command.target = ReadTarget::Partition(Bytes::from_static(b"no such key"));
                *bytes = command.encode();
            }
        }
        (InjectedBug::DropAcknowledgedWrite, PeerRequest::MutateChecked(bytes)) => {
            if let Ok(mut mutation) = Mutation::decode(bytes.clone()) {
                mutation.entries.clear();
                *bytes = mutation.encode();
            }
        }
        (InjectedBug::ServeOldWrites, PeerRequest::Mutate(bytes)) => {
            if let Ok(mutation) = EncodedMutation::decode(bytes.clone()) {
                *bytes = mutation.planned_under(epoch).bytes().clone();
            }
        }
        (InjectedBug::ServeOldReads, PeerRequest::Read(bytes) | PeerRequest::ReadDigest(bytes)) => {
            if let Ok(command) = ReadCommand::decode(bytes.clone()) {
                let epoch = epoch.max(command.epoch);
                *bytes = ReadCommand { epoch, ..command }.encode();
            }
        }
        (InjectedBug::BackUpOneReplica, PeerRequest::Read(bytes) | PeerRequest::Compare(bytes)) => {
            hide_rows_from_backup(bytes, asked);
        }
        (InjectedBug::TakeLateRepairs, PeerRequest::Repair { read_at, .. }) => {
            *read_at = NowInSeconds(now_secs);
        }
        (InjectedBug::TakeLateHints, PeerRequest::Hint { created_millis, .. }) => {
            *created_millis = now_millis;
        }
        (
            InjectedBug::ExpireViewHints,
            PeerRequest::Hint {
                mutation,
                created_millis,
                ..
            },
        ) if *created_millis / 1_000 < u64::from(now_secs - grace_secs) => {
            drop_view_entries(mutation, asked);
        }
        (
            InjectedBug::KeepMetadataReplicas,
            PeerRequest::Metadata(Request::Propose { value, .. }),
        ) if replaces_live_replica(value, asked) => value.clear(),
        (InjectedBug::DeleteViewEntriesNow, PeerRequest::Mutate(bytes)) => {
            delete_view_entries_now(bytes, asked);
        }
        (_, PeerRequest::Range { command, .. }) => match (bug, command) {
            (InjectedBug::WatermarkWithoutAll, command @ RangeCommand::GetState) => {
                *command = RangeCommand::SetWatermark(WatermarkReport {
                    purge_before_secs: now_secs - grace_secs,
                    age_secs: 0,
                    clock_secs: now_secs,
                });
            }
            (InjectedBug::WatermarkWithoutGrace, RangeCommand::SetWatermark(watermark)) => {
                watermark.purge_before_secs += grace_secs;
            }
            (InjectedBug::WatermarkWithoutDelay, RangeCommand::SetWatermark(watermark)) => {
                watermark.age_secs += asked.config().purge_delay.as_secs() as u32;
            }
            _ => {}
        },
        _ => {}
    }
}

/// Makes a peer return no rows for a page of a running backup.
fn hide_rows_from_backup(bytes: &mut Bytes, asked: &Node<SimWorld>) {
    let metadata = asked.current_metadata();
    if metadata
        .backups
        .jobs
        .values()
        .any(|job| matches!(job.task, Task::Backup { .. }))
        && let Ok(mut command) = ReadCommand::decode(bytes.clone())
        && command.purpose == ReadPurpose::Maintenance
        && matches!(command.target, ReadTarget::Range(_) | ReadTarget::Copy(_))
    {
        // Keep only the last token of the range, so that the peer is still its replica.
        let end = command.target.tokens().end();
        if let Some(range) = TokenRange::new(end.value() - 1, end) {
            command.target = ReadTarget::Range(range);
            *bytes = command.encode();
        }
    }
}

/// Decodes a mutation if it belongs to a view.
fn view_mutation(bytes: &Bytes, asked: &Node<SimWorld>) -> Option<Mutation> {
    let mutation = Mutation::decode(bytes.clone()).ok()?;
    let metadata = asked.current_metadata();
    let is_of_view = metadata
        .keyspaces
        .directory()
        .views()
        .any(|(view, _)| view.id == mutation.table);
    is_of_view.then_some(mutation)
}

fn drop_view_entries(bytes: &mut Bytes, asked: &Node<SimWorld>) {
    if let Some(mut mutation) = view_mutation(bytes, asked) {
        mutation.entries.clear();
        *bytes = mutation.encode();
    }
}

fn delete_view_entries_now(bytes: &mut Bytes, asked: &Node<SimWorld>) {
    if let Some(mut mutation) = view_mutation(bytes, asked).filter(Mutation::only_deletes) {
        for entry in &mut mutation.entries {
            let mut row = Row::decode(&entry.fragment).unwrap_or_default();
            for cell in &mut row.cells {
                cell.timestamp = asked.world().unix_micros();
            }
            entry.fragment = row.encode();
        }
        *bytes = mutation.encode();
    }
}

/// Returns whether an entry of the metadata log replaces a metadata replica that is up.
fn replaces_live_replica(entry: &[u8], asked: &Node<SimWorld>) -> bool {
    // The transformation follows the cluster id and the entry id.
    matches!(
        entry.get(32..).map(Transformation::decode),
        Some(Ok(Transformation::Nodes(NodeChange::Relieve { absent, .. }))) if asked.is_up(absent)
    )
}
