//! Converts gossip messages to and from protobuf.

use super::{Malformed, id_from_bytes, id_to_bytes};
use crate::proto;
use proto::gossip::Message as GossipKind;
use quorate_gossip::{
    ApplicationState, Delta, EndpointState, Generation, GossipDigest, HeartbeatVersion, Message,
    Progress, ProgressExchange, VersionedValue,
};
use quorate_types::{Epoch, HostId};

pub(super) fn gossip_to_proto(message: Message) -> GossipKind {
    match message {
        Message::Syn { cluster, digests } => GossipKind::Syn(proto::GossipSyn {
            cluster,
            digests: digests.into_iter().map(digest_to_proto).collect(),
        }),
        Message::Ack { wanted, deltas } => GossipKind::Ack(proto::GossipAck {
            wanted: wanted.into_iter().map(digest_to_proto).collect(),
            deltas: deltas.into_iter().map(delta_to_proto).collect(),
        }),
        Message::Ack2 { deltas } => GossipKind::Ack2(proto::GossipAck2 {
            deltas: deltas.into_iter().map(delta_to_proto).collect(),
        }),
        Message::Echo => GossipKind::Echo(proto::Nothing {}),
        Message::EchoReply { host, generation } => GossipKind::EchoReply(proto::GossipEchoReply {
            host: id_to_bytes(host.0),
            generation: generation.0,
        }),
        Message::Shutdown { cluster, delta } => GossipKind::Shutdown(proto::GossipShutdown {
            cluster,
            delta: Some(delta_to_proto(delta)),
        }),
    }
}

pub(super) fn gossip_from_proto(kind: GossipKind) -> Result<Message, Malformed> {
    Ok(match kind {
        GossipKind::Syn(syn) => Message::Syn {
            cluster: syn.cluster,
            digests: syn
                .digests
                .iter()
                .map(digest_from_proto)
                .collect::<Result<_, _>>()?,
        },
        GossipKind::Ack(ack) => Message::Ack {
            wanted: ack
                .wanted
                .iter()
                .map(digest_from_proto)
                .collect::<Result<_, _>>()?,
            deltas: ack
                .deltas
                .into_iter()
                .map(delta_from_proto)
                .collect::<Result<_, _>>()?,
        },
        GossipKind::Ack2(ack2) => Message::Ack2 {
            deltas: ack2
                .deltas
                .into_iter()
                .map(delta_from_proto)
                .collect::<Result<_, _>>()?,
        },
        GossipKind::Echo(_) => Message::Echo,
        GossipKind::EchoReply(reply) => Message::EchoReply {
            host: HostId(id_from_bytes(&reply.host)?),
            generation: Generation(reply.generation),
        },
        GossipKind::Shutdown(shutdown) => Message::Shutdown {
            cluster: shutdown.cluster,
            delta: delta_from_proto(shutdown.delta.ok_or(Malformed("the shutdown"))?)?,
        },
    })
}

pub(super) fn exchange_to_proto(exchange: &ProgressExchange) -> proto::ProgressExchange {
    let convert = |progress: Progress| proto::Progress {
        incarnation: progress.incarnation,
        generation: progress.generation.0,
        log_position: progress.log_position,
        epoch: progress.epoch.0,
    };
    let recipients = exchange.recipients.iter();
    let recipients = recipients.map(|(host, remembered)| proto::progress_exchange::Recipient {
        host: id_to_bytes(host.0),
        remembered: remembered.map(convert),
    });
    let (conflict_epoch, conflict_hash) = exchange.conflict.unwrap_or_default();
    proto::ProgressExchange {
        conflict_epoch: conflict_epoch.0,
        conflict_hash,
        is_confirmed: exchange.is_confirmed,
        sender: exchange.sender.map(convert),
        recipients: recipients.collect(),
    }
}

pub(super) fn exchange_from_proto(
    exchange: &proto::ProgressExchange,
) -> Result<ProgressExchange, Malformed> {
    let convert = |progress: proto::Progress| Progress {
        incarnation: progress.incarnation,
        generation: Generation(progress.generation),
        log_position: progress.log_position,
        epoch: Epoch(progress.epoch),
    };
    let recipients = exchange.recipients.iter().map(|recipient| {
        let host = HostId(id_from_bytes(&recipient.host)?);
        Ok((host, recipient.remembered.map(convert)))
    });
    Ok(ProgressExchange {
        conflict: (exchange.conflict_epoch != 0)
            .then_some((Epoch(exchange.conflict_epoch), exchange.conflict_hash)),
        is_confirmed: exchange.is_confirmed,
        sender: exchange.sender.map(convert),
        recipients: recipients.collect::<Result<_, Malformed>>()?,
    })
}

fn digest_to_proto(digest: GossipDigest) -> proto::GossipDigest {
    proto::GossipDigest {
        host: id_to_bytes(digest.host.0),
        generation: digest.generation.0,
        version_max: digest.version_max.0,
    }
}

fn digest_from_proto(digest: &proto::GossipDigest) -> Result<GossipDigest, Malformed> {
    Ok(GossipDigest {
        host: HostId(id_from_bytes(&digest.host)?),
        generation: Generation(digest.generation),
        version_max: HeartbeatVersion(digest.version_max),
    })
}

fn delta_to_proto(delta: Delta) -> proto::GossipDelta {
    let facts = delta
        .state
        .states
        .into_iter()
        .map(|(state, fact)| proto::GossipFact {
            state: u32::from(state.code()),
            value: fact.value,
            version: fact.version.0,
        });
    proto::GossipDelta {
        host: id_to_bytes(delta.host.0),
        newer_than: delta.newer_than.0,
        generation: delta.state.generation.0,
        heartbeat: delta.state.heartbeat.0,
        facts: facts.collect(),
    }
}

fn delta_from_proto(delta: proto::GossipDelta) -> Result<Delta, Malformed> {
    let mut state = EndpointState::new(Generation(delta.generation));
    state.heartbeat = HeartbeatVersion(delta.heartbeat);
    for fact in delta.facts {
        let code = u16::try_from(fact.state).map_err(|_| Malformed("a gossip state"))?;
        let value = VersionedValue {
            value: fact.value,
            version: HeartbeatVersion(fact.version),
        };
        state
            .states
            .insert(ApplicationState::from_code(code), value);
    }
    Ok(Delta {
        host: HostId(id_from_bytes(&delta.host)?),
        newer_than: HeartbeatVersion(delta.newer_than),
        state,
    })
}
