//! Fetches the counter tombstones that a leader may have missed while it was out of contact (**CO4**).

use super::CounterService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_data::read::merge_replies;
use quorate_data::{Mutation, ReadCommand};
use quorate_engine::ReadOrigin;
use quorate_types::{Deadline, FailureReason, HostId};

/// Returns whether some running node may be deleting counters without this one. It could not tell this node of each
/// deletion. A node that no one reaches does not count, so that an ordinary outage costs no reads.
pub(super) fn is_cut_from_running_node<W: World>(service: &CounterService<W>) -> bool {
    let context = &service.context;
    let (links, silence) = (&context.links, &context.silence);
    if silence.is_empty() && !links.has_faults() {
        return false;
    }
    let me = context.me();
    let metadata = context.current_metadata();
    let hosts = metadata.present_nodes().map(|node| node.host_id);
    let peers: Vec<HostId> = hosts.filter(|host| *host != me).collect();
    // A peer that is up reaches itself.
    let is_running = |host: HostId| {
        peers
            .iter()
            .any(|peer| context.is_peer_up(*peer) && links.reaches(*peer, host))
    };
    // Silence is usually mutual, and is known before gossip brings the peer's list.
    peers
        .iter()
        .any(|host| (silence.contains(*host) || !links.reaches(*host, me)) && is_running(*host))
}

/// Reads a majority of the replicas, or the table's read quorum if that is larger, both overall and in this
/// datacenter. Applies what this node lacks.
pub(super) async fn from_majority<W: World>(
    service: &CounterService<W>,
    command: ReadCommand,
) -> Result<(), PeerFailure> {
    let metadata = service.context.current_metadata();
    let command = ReadCommand {
        epoch: metadata.epoch,
        ..command
    };
    let set = metadata.replicas_in(command.table, command.target.tokens().end());
    let set = set.ok_or_else(PeerFailure::stale)?;
    let here = &service.context.identity().datacenter;
    let local = set
        .natural
        .iter()
        .filter(|replica| replica.datacenter == *here)
        .count();
    // This node itself is part of both quorums.
    let others = |replicas: usize, is_local| {
        let read_quorum = set.policy.read_size(replicas, is_local).min(replicas);
        (replicas / 2).max(read_quorum.saturating_sub(1))
    };
    let (mut missing, mut missing_locally) =
        (others(set.natural.len(), false), others(local, true));
    // The increment that is waiting needs the rest of its timeout.
    let deadline = Deadline(
        service
            .context
            .now()
            .after(service.context.config.write_timeout / 4),
    );
    let peers = set
        .natural
        .iter()
        .filter(|replica| {
            replica.host_id != service.context.me() && service.context.is_peer_up(replica.host_id)
        })
        .filter(|replica| !service.context.silence.contains(replica.host_id));
    let mut reads = FuturesUnordered::new();
    for replica in peers {
        let (command, is_local) = (&command, replica.datacenter == *here);
        reads.push(async move {
            (
                is_local,
                service
                    .replica
                    .read_from(replica.host_id, command, deadline)
                    .await,
            )
        });
    }
    let mut replies = vec![
        service
            .replica
            .read_for(ReadOrigin::Node, command.clone())
            .await?,
    ];
    while missing > 0 || missing_locally > 0 {
        let too_few = || PeerFailure::new(FailureReason::NodeDown, "too few replicas answered");
        if let (is_local, Ok(reply)) = reads.next().await.ok_or_else(too_few)? {
            replies.push(reply);
            missing = missing.saturating_sub(1);
            missing_locally = missing_locally.saturating_sub(usize::from(is_local));
        }
    }
    drop(reads);
    let merged = merge_replies(&command, &replies).map_err(PeerFailure::corrupt)?;
    for (key, entries) in merged.repairs.into_iter().next().unwrap_or_default() {
        let lacking = Mutation {
            entries,
            ..Mutation::new(command.table, command.epoch, key)
        };
        service
            .replica
            .send_repair(service.context.me(), lacking, command.now, deadline)
            .await?;
    }
    Ok(())
}
