//! Converts internode requests and replies to and from protobuf. Messages from peers are validated
//! here, once.

mod backup_status;

use crate::message::{PeerReply, PeerRequest, RangeCommand};
use crate::proto;
use bytes::Bytes;
use proto::gossip::Message as GossipKind;
use proto::metadata_prepared::Reply as PreparedKind;
use proto::metadata_proposed::Reply as ProposedKind;
use proto::metadata_reply::Reply as MetadataReplyKind;
use proto::metadata_request::Request as MetadataRequestKind;
use proto::range_request::Command as CommandKind;
use proto::reply::Body as ReplyBody;
use proto::request::Body as RequestBody;
use quorate_data::RowDigest;
use quorate_data::counter::operation::Attempt;
use quorate_engine::WriteMark;
use quorate_gossip::{
    ApplicationState, Delta, EndpointState, Generation, GossipDigest, HeartbeatVersion, Message,
    Progress, ProgressExchange, VersionedValue,
};
use quorate_paxos::{PrepareReply, ProposeReply, Reply, Request};
use quorate_repair::{ReplicaState, WatermarkReport};
use quorate_types::{
    Ballot, ConsistencyLevel, Endpoint, Epoch, FailureReason, HostId, NowInSeconds, TableId, Token,
    TokenRange,
};
use uuid::Uuid;

/// A message with a missing or invalid field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed message from a peer: {0} is missing or invalid")]
pub(crate) struct Malformed(&'static str);

pub(crate) fn request_to_proto(request: PeerRequest) -> RequestBody {
    match request {
        PeerRequest::Mutate(mutation) => RequestBody::Mutate(mutation),
        PeerRequest::Hint {
            mutation,
            created_millis,
            epoch,
        } => RequestBody::Hint(proto::Hint {
            mutation,
            created_millis,
            epoch: epoch.0,
        }),
        PeerRequest::Lwt(message) => RequestBody::Lwt(message),
        PeerRequest::Repair { mutation, read_at } => RequestBody::Repair(proto::Repair {
            mutation,
            read_at: read_at.0,
        }),
        PeerRequest::Range {
            table,
            epoch,
            range,
            command,
        } => RequestBody::Range(proto::RangeRequest {
            table: id_to_bytes(table.0),
            epoch: epoch.0,
            start: range.start(),
            end: range.end().value(),
            command: Some(match command {
                RangeCommand::GetState => CommandKind::GetState(proto::Nothing {}),
                RangeCommand::Flush => CommandKind::Flush(proto::Nothing {}),
                RangeCommand::SetWatermark(watermark) => {
                    CommandKind::SetWatermark(watermark_to_proto(watermark))
                }
            }),
        }),
        PeerRequest::Compare(command) => RequestBody::Compare(command),
        PeerRequest::Read(command) => RequestBody::Read(command),
        PeerRequest::ReadDigest(command) => RequestBody::ReadDigest(command),
        PeerRequest::Gossip {
            from,
            wall_micros,
            message,
            progress,
        } => RequestBody::Gossip(proto::Gossip {
            progress: progress.as_deref().map(exchange_to_proto),
            from: from.to_string(),
            wall_micros,
            message: Some(gossip_to_proto(message)),
        }),
        PeerRequest::Metadata(request) => RequestBody::Metadata(proto::MetadataRequest {
            request: Some(metadata_request_to_proto(request)),
        }),
        PeerRequest::BackupStatus(epoch, archive_until_secs) => {
            RequestBody::BackupStatus(proto::BackupStatusRequest {
                epoch: epoch.0,
                archive_until_secs,
            })
        }
        PeerRequest::MetadataSnapshot => RequestBody::MetadataSnapshot(proto::Nothing {}),
        PeerRequest::Increment {
            mutation,
            level,
            attempt,
        } => RequestBody::Increment(proto::Increment {
            mutation,
            consistency: level.code().into(),
            attempt: attempt.map(attempt_to_proto),
        }),
        PeerRequest::PromiseIncrement { mutation, attempt } => {
            RequestBody::PromiseIncrement(proto::PromiseIncrement {
                mutation,
                attempt: Some(attempt_to_proto(attempt)),
            })
        }
    }
}

pub(crate) fn request_from_proto(body: Option<RequestBody>) -> Result<PeerRequest, Malformed> {
    Ok(match body.ok_or(Malformed("its body"))? {
        RequestBody::Mutate(mutation) => PeerRequest::Mutate(mutation),
        RequestBody::Hint(hint) => PeerRequest::Hint {
            mutation: hint.mutation,
            created_millis: hint.created_millis,
            epoch: Epoch(hint.epoch),
        },
        RequestBody::Lwt(message) => PeerRequest::Lwt(message),
        RequestBody::Repair(repair) => PeerRequest::Repair {
            mutation: repair.mutation,
            read_at: NowInSeconds(repair.read_at),
        },
        RequestBody::Range(request) => PeerRequest::Range {
            table: TableId(id_from_bytes(&request.table)?),
            epoch: Epoch(request.epoch),
            range: TokenRange::new(request.start, Token::new(request.end))
                .ok_or(Malformed("a range"))?,
            command: match request.command.ok_or(Malformed("the range command"))? {
                CommandKind::GetState(_) => RangeCommand::GetState,
                CommandKind::Flush(_) => RangeCommand::Flush,
                CommandKind::SetWatermark(watermark) => {
                    RangeCommand::SetWatermark(watermark_from_proto(watermark))
                }
            },
        },
        RequestBody::Compare(command) => PeerRequest::Compare(command),
        RequestBody::Read(command) => PeerRequest::Read(command),
        RequestBody::ReadDigest(command) => PeerRequest::ReadDigest(command),
        RequestBody::Gossip(gossip) => PeerRequest::Gossip {
            from: gossip
                .from
                .parse::<Endpoint>()
                .map_err(|_| Malformed("the sender's address"))?,
            wall_micros: gossip.wall_micros,
            progress: gossip
                .progress
                .as_ref()
                .map(exchange_from_proto)
                .transpose()?
                .map(Box::new),
            message: gossip_from_proto(gossip.message.ok_or(Malformed("the gossip"))?)?,
        },
        RequestBody::Metadata(request) => PeerRequest::Metadata(metadata_request_from_proto(
            request.request.ok_or(Malformed("the metadata request"))?,
        )?),
        RequestBody::BackupStatus(request) => {
            PeerRequest::BackupStatus(Epoch(request.epoch), request.archive_until_secs)
        }
        RequestBody::MetadataSnapshot(_) => PeerRequest::MetadataSnapshot,
        RequestBody::Increment(increment) => PeerRequest::Increment {
            mutation: increment.mutation,
            level: u16::try_from(increment.consistency)
                .ok()
                .and_then(|code| ConsistencyLevel::from_code(code).ok())
                .ok_or(Malformed("the consistency level of a counter update"))?,
            attempt: increment
                .attempt
                .as_ref()
                .map(attempt_from_proto)
                .transpose()?,
        },
        RequestBody::PromiseIncrement(promise) => PeerRequest::PromiseIncrement {
            mutation: promise.mutation,
            attempt: attempt_from_proto(
                &promise
                    .attempt
                    .ok_or(Malformed("the attempt of a counter update"))?,
            )?,
        },
    })
}

pub(crate) fn reply_to_proto(reply: PeerReply) -> ReplyBody {
    match reply {
        PeerReply::Done => ReplyBody::Done(proto::Nothing {}),
        PeerReply::Counted => ReplyBody::Counted(proto::Nothing {}),
        PeerReply::NotCounted => ReplyBody::NotCounted(proto::Nothing {}),
        PeerReply::Stale => ReplyBody::Stale(proto::Nothing {}),
        PeerReply::Lwt(reply) => ReplyBody::Lwt(reply),
        PeerReply::Data(rows) => ReplyBody::Data(rows),
        PeerReply::Digest(RowDigest(digest)) => {
            ReplyBody::Digest(Bytes::copy_from_slice(&digest.to_be_bytes()))
        }
        PeerReply::Compared(RowDigest(digest), stopped_at) => {
            ReplyBody::Compared(proto::Compared {
                digest: Bytes::copy_from_slice(&digest.to_be_bytes()),
                stopped_at,
            })
        }
        PeerReply::Range(ReplicaState {
            watermark,
            watermark_boundary,
            mark,
            is_recovering,
        }) => ReplyBody::Range(proto::RangeReply {
            watermark_boundary: watermark_boundary.map(Token::value),
            watermark: Some(watermark_to_proto(watermark)),
            incarnation: mark.incarnation,
            write: mark.write,
            is_recovering,
        }),
        PeerReply::Metadata(reply) => ReplyBody::Metadata(proto::MetadataReply {
            reply: Some(metadata_reply_to_proto(reply)),
        }),
        PeerReply::BackupStatus(status) => {
            ReplyBody::BackupStatus(backup_status::to_proto(*status))
        }
        PeerReply::MetadataSnapshot(state) => {
            ReplyBody::MetadataSnapshot(proto::MetadataSnapshot { state })
        }
        PeerReply::Failed { reason, message } => ReplyBody::Failure(proto::Failure {
            reason: u32::from(reason as u16),
            message,
        }),
    }
}

pub(crate) fn reply_from_proto(body: Option<ReplyBody>) -> Result<PeerReply, Malformed> {
    Ok(match body.ok_or(Malformed("its body"))? {
        ReplyBody::Done(_) => PeerReply::Done,
        ReplyBody::Counted(_) => PeerReply::Counted,
        ReplyBody::NotCounted(_) => PeerReply::NotCounted,
        ReplyBody::Stale(_) => PeerReply::Stale,
        ReplyBody::Lwt(reply) => PeerReply::Lwt(reply),
        ReplyBody::Data(rows) => PeerReply::Data(rows),
        ReplyBody::Digest(digest) => PeerReply::Digest(digest_from_bytes(&digest)?),
        ReplyBody::Compared(page) => {
            PeerReply::Compared(digest_from_bytes(&page.digest)?, page.stopped_at)
        }
        ReplyBody::Range(reply) => PeerReply::Range(ReplicaState {
            is_recovering: reply.is_recovering,
            watermark: watermark_from_proto(reply.watermark.unwrap_or_default()),
            watermark_boundary: reply.watermark_boundary.map(Token::new),
            mark: WriteMark {
                incarnation: reply.incarnation,
                write: reply.write,
            },
        }),
        ReplyBody::Metadata(reply) => PeerReply::Metadata(metadata_reply_from_proto(
            reply.reply.ok_or(Malformed("the metadata reply"))?,
        )?),
        ReplyBody::BackupStatus(status) => {
            PeerReply::BackupStatus(Box::new(backup_status::from_proto(status)?))
        }
        ReplyBody::MetadataSnapshot(snapshot) => PeerReply::MetadataSnapshot(snapshot.state),
        ReplyBody::Failure(failure) => PeerReply::Failed {
            reason: u16::try_from(failure.reason)
                .map_or(FailureReason::Unknown, FailureReason::from_code),
            message: failure.message,
        },
    })
}

const fn watermark_to_proto(watermark: WatermarkReport) -> proto::RepairWatermark {
    proto::RepairWatermark {
        purge_before_secs: watermark.purge_before_secs,
        age_secs: watermark.age_secs,
        clock_secs: watermark.clock_secs,
    }
}

const fn watermark_from_proto(watermark: proto::RepairWatermark) -> WatermarkReport {
    WatermarkReport {
        purge_before_secs: watermark.purge_before_secs,
        age_secs: watermark.age_secs,
        clock_secs: watermark.clock_secs,
    }
}

fn digest_from_bytes(bytes: &[u8]) -> Result<RowDigest, Malformed> {
    let digest = <[u8; 16]>::try_from(bytes).map_err(|_| Malformed("the digest"))?;
    Ok(RowDigest(u128::from_be_bytes(digest)))
}

fn attempt_to_proto(attempt: Attempt) -> proto::Attempt {
    proto::Attempt {
        operation: id_to_bytes(attempt.operation),
        ballot: attempt.ballot,
    }
}

fn attempt_from_proto(attempt: &proto::Attempt) -> Result<Attempt, Malformed> {
    Ok(Attempt {
        operation: id_from_bytes(&attempt.operation)?,
        ballot: attempt.ballot,
    })
}

fn gossip_to_proto(message: Message) -> GossipKind {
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

fn gossip_from_proto(kind: GossipKind) -> Result<Message, Malformed> {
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

fn exchange_to_proto(exchange: &ProgressExchange) -> proto::ProgressExchange {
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
    proto::ProgressExchange {
        sender: exchange.sender.map(convert),
        recipients: recipients.collect(),
    }
}

fn exchange_from_proto(exchange: &proto::ProgressExchange) -> Result<ProgressExchange, Malformed> {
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

fn metadata_request_to_proto(request: Request) -> MetadataRequestKind {
    match request {
        Request::Prepare { slot, ballot } => MetadataRequestKind::Prepare(proto::MetadataPrepare {
            slot: slot.0,
            ballot: Some(ballot_to_proto(ballot)),
        }),
        Request::Propose {
            slot,
            ballot,
            value,
        } => MetadataRequestKind::Propose(proto::MetadataPropose {
            slot: slot.0,
            ballot: Some(ballot_to_proto(ballot)),
            value,
        }),
        Request::Learn { slot, value } => MetadataRequestKind::Learn(proto::MetadataEntry {
            slot: slot.0,
            value,
        }),
        Request::Fetch { after, count_max } => MetadataRequestKind::Fetch(proto::MetadataFetch {
            after: after.0,
            count_max,
        }),
    }
}

fn metadata_request_from_proto(kind: MetadataRequestKind) -> Result<Request, Malformed> {
    Ok(match kind {
        MetadataRequestKind::Prepare(prepare) => Request::Prepare {
            slot: Epoch(prepare.slot),
            ballot: ballot_from_proto(prepare.ballot)?,
        },
        MetadataRequestKind::Propose(propose) => Request::Propose {
            slot: Epoch(propose.slot),
            ballot: ballot_from_proto(propose.ballot)?,
            value: propose.value,
        },
        MetadataRequestKind::Learn(entry) => Request::Learn {
            slot: Epoch(entry.slot),
            value: entry.value,
        },
        MetadataRequestKind::Fetch(fetch) => Request::Fetch {
            after: Epoch(fetch.after),
            count_max: fetch.count_max,
        },
    })
}

fn metadata_reply_to_proto(reply: Reply) -> MetadataReplyKind {
    match reply {
        Reply::Prepared {
            slot,
            ballot,
            reply,
        } => MetadataReplyKind::Prepared(proto::MetadataPrepared {
            slot: slot.0,
            ballot: Some(ballot_to_proto(ballot)),
            reply: Some(match reply {
                PrepareReply::Promise { accepted } => {
                    let (ballot, value) = accepted.unzip();
                    PreparedKind::Promise(proto::Promise {
                        accepted_ballot: ballot.map(ballot_to_proto),
                        accepted_value: value.unwrap_or_default(),
                    })
                }
                PrepareReply::Reject { promised } => {
                    PreparedKind::Rejected(ballot_to_proto(promised))
                }
            }),
        }),
        Reply::Proposed {
            slot,
            ballot,
            reply,
        } => MetadataReplyKind::Proposed(proto::MetadataProposed {
            slot: slot.0,
            ballot: Some(ballot_to_proto(ballot)),
            reply: Some(match reply {
                ProposeReply::Accept => ProposedKind::Accepted(proto::Nothing {}),
                ProposeReply::Reject { promised, accepted } => {
                    ProposedKind::Rejected(proto::ProposeRejected {
                        promised: Some(ballot_to_proto(promised)),
                        accepted: Some(ballot_to_proto(accepted)),
                    })
                }
            }),
        }),
        Reply::Decided { slot, value } => MetadataReplyKind::Decided(proto::MetadataEntry {
            slot: slot.0,
            value,
        }),
        Reply::Behind { next } => MetadataReplyKind::BehindNext(next.0),
        Reply::Learned { next } => MetadataReplyKind::LearnedNext(next.0),
        Reply::Entries { entries, next } => {
            let entries = entries.into_iter();
            MetadataReplyKind::Entries(proto::MetadataEntries {
                entries: entries
                    .map(|(slot, value)| proto::MetadataEntry {
                        slot: slot.0,
                        value,
                    })
                    .collect(),
                next: next.0,
            })
        }
        Reply::SnapshotNeeded { floor } => MetadataReplyKind::SnapshotFloor(floor.0),
    }
}

fn metadata_reply_from_proto(kind: MetadataReplyKind) -> Result<Reply, Malformed> {
    Ok(match kind {
        MetadataReplyKind::Prepared(prepared) => Reply::Prepared {
            slot: Epoch(prepared.slot),
            ballot: ballot_from_proto(prepared.ballot)?,
            reply: match prepared.reply.ok_or(Malformed("the answer to a prepare"))? {
                PreparedKind::Promise(promise) => PrepareReply::Promise {
                    accepted: match promise.accepted_ballot {
                        None => None,
                        some => Some((ballot_from_proto(some)?, promise.accepted_value)),
                    },
                },
                PreparedKind::Rejected(ballot) => PrepareReply::Reject {
                    promised: ballot_from_proto(Some(ballot))?,
                },
            },
        },
        MetadataReplyKind::Proposed(proposed) => Reply::Proposed {
            slot: Epoch(proposed.slot),
            ballot: ballot_from_proto(proposed.ballot)?,
            reply: match proposed.reply.ok_or(Malformed("the answer to a propose"))? {
                ProposedKind::Accepted(_) => ProposeReply::Accept,
                ProposedKind::Rejected(rejected) => ProposeReply::Reject {
                    promised: ballot_from_proto(rejected.promised)?,
                    accepted: ballot_from_proto(rejected.accepted)?,
                },
            },
        },
        MetadataReplyKind::Decided(entry) => Reply::Decided {
            slot: Epoch(entry.slot),
            value: entry.value,
        },
        MetadataReplyKind::BehindNext(next) => Reply::Behind { next: Epoch(next) },
        MetadataReplyKind::LearnedNext(next) => Reply::Learned { next: Epoch(next) },
        MetadataReplyKind::Entries(entries) => Reply::Entries {
            entries: entries
                .entries
                .into_iter()
                .map(|entry| (Epoch(entry.slot), entry.value))
                .collect(),
            next: Epoch(entries.next),
        },
        MetadataReplyKind::SnapshotFloor(floor) => Reply::SnapshotNeeded {
            floor: Epoch(floor),
        },
    })
}

fn ballot_to_proto(ballot: Ballot) -> proto::Ballot {
    proto::Ballot {
        micros: ballot.micros,
        proposer: id_to_bytes(ballot.proposer.0),
    }
}

fn ballot_from_proto(ballot: Option<proto::Ballot>) -> Result<Ballot, Malformed> {
    let ballot = ballot.ok_or(Malformed("a ballot"))?;
    Ok(Ballot {
        micros: ballot.micros,
        proposer: HostId(id_from_bytes(&ballot.proposer)?),
    })
}

fn id_to_bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

fn id_from_bytes(bytes: &[u8]) -> Result<Uuid, Malformed> {
    Uuid::from_slice(bytes).map_err(|_| Malformed("an id"))
}

#[cfg(test)]
mod tests;
