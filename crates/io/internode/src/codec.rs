//! Converts internode requests and replies to and from protobuf. Messages from peers are validated
//! here, once.

mod backup_status;
mod gossip;
mod journal;
mod metadata;

use crate::forward::{Forward, decode_hosts, encode_hosts};
use crate::message::{PeerReply, PeerRequest, RangeCommand};
use crate::proto;
use bytes::Bytes;
use gossip::{exchange_from_proto, exchange_to_proto, gossip_from_proto, gossip_to_proto};
use metadata::{
    metadata_reply_from_proto, metadata_reply_to_proto, metadata_request_from_proto,
    metadata_request_to_proto,
};
use proto::range_request::Command as CommandKind;
use proto::reply::Body as ReplyBody;
use proto::request::Body as RequestBody;
use proto::with_lag::Rows;
use quorate_data::RowDigest;
use quorate_data::counter::operation::Attempt;
use quorate_engine::WriteMark;
use quorate_lag::{ReplicaLag, Wire};
use quorate_repair::{ReplicaState, WatermarkReport};
use quorate_types::{
    ConsistencyLevel, Endpoint, Epoch, FailureReason, HostId, NowInSeconds, TableId, Token,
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
        PeerRequest::Forward(forward) => {
            RequestBody::Forward([&forward.head()[..], &forward.mutation[..]].concat().into())
        }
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
        PeerRequest::Feed(message) => RequestBody::Feed(message),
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
        PeerRequest::ReadFenced(command) => RequestBody::ReadFenced(command),
        PeerRequest::Compare(command) => RequestBody::Compare(command),
        PeerRequest::Read(command) => RequestBody::Read(command),
        PeerRequest::ReadDigest(command) => RequestBody::ReadDigest(command),
        PeerRequest::MutateChecked(bytes) => RequestBody::MutateChecked(bytes),
        PeerRequest::Lag(bytes) => RequestBody::Lag(bytes),
        PeerRequest::Verify(bytes) => RequestBody::Verify(bytes),
        PeerRequest::Journal(epoch, query) => {
            RequestBody::Journal(journal::request_to_proto(epoch, *query))
        }
        PeerRequest::Samples(bytes) => RequestBody::Samples(bytes),
        PeerRequest::Report(bytes) => RequestBody::Report(bytes),
        PeerRequest::ReadWithLag {
            command,
            digest_only,
        } => RequestBody::ReadWithLag(proto::ReadWithLag {
            command,
            digest_only,
        }),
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
            wants_holders,
        } => RequestBody::Increment(proto::Increment {
            wants_holders,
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
        RequestBody::Forward(bytes) => {
            Forward::decode(bytes).ok_or(Malformed("a forwarded write"))?
        }
        RequestBody::Hint(hint) => PeerRequest::Hint {
            mutation: hint.mutation,
            created_millis: hint.created_millis,
            epoch: Epoch(hint.epoch),
        },
        RequestBody::Lwt(message) => PeerRequest::Lwt(message),
        RequestBody::Feed(message) => PeerRequest::Feed(message),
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
        RequestBody::ReadFenced(command) => PeerRequest::ReadFenced(command),
        RequestBody::Compare(command) => PeerRequest::Compare(command),
        RequestBody::Read(command) => PeerRequest::Read(command),
        RequestBody::ReadDigest(command) => PeerRequest::ReadDigest(command),
        RequestBody::MutateChecked(bytes) => PeerRequest::MutateChecked(bytes),
        RequestBody::Lag(bytes) => PeerRequest::Lag(bytes),
        RequestBody::Verify(bytes) => PeerRequest::Verify(bytes),
        RequestBody::Journal(request) => journal::request_from_proto(request)?,
        RequestBody::Samples(bytes) => PeerRequest::Samples(bytes),
        RequestBody::Report(bytes) => PeerRequest::Report(bytes),
        RequestBody::ReadWithLag(read) => PeerRequest::ReadWithLag {
            command: read.command,
            digest_only: read.digest_only,
        },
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
            wants_holders: increment.wants_holders,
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
        PeerReply::NotForwarded => ReplyBody::NotForwarded(proto::Nothing {}),
        PeerReply::PartlyForwarded(hosts) => ReplyBody::PartlyForwarded(encode_hosts(&hosts)),
        PeerReply::Counted => ReplyBody::Counted(proto::Nothing {}),
        PeerReply::NotCounted => ReplyBody::NotCounted(proto::Nothing {}),
        PeerReply::Stale => ReplyBody::Stale(proto::Nothing {}),
        PeerReply::Lwt(reply) => ReplyBody::Lwt(reply),
        PeerReply::Feed(reply) => ReplyBody::Feed(reply),
        PeerReply::Data(rows) => ReplyBody::Data(rows),
        PeerReply::Lag(bytes) => ReplyBody::Lag(bytes),
        PeerReply::Verify(bytes) => ReplyBody::Verify(bytes),
        PeerReply::Journal(reply) => ReplyBody::Journal(journal::reply_to_proto(*reply)),
        PeerReply::Samples(bytes) => ReplyBody::Samples(bytes),
        PeerReply::Report(bytes) => ReplyBody::Report(bytes),
        PeerReply::Superseded { written, winner } => {
            ReplyBody::Superseded(proto::Superseded { written, winner })
        }
        PeerReply::CountedBy { epoch, holders } => ReplyBody::CountedBy(proto::CountedBy {
            epoch: epoch.0,
            holders: holders.iter().map(|host| id_to_bytes(host.0)).collect(),
        }),
        // Only data connections carry trailers.
        PeerReply::Scanned(both) => reply_to_proto(both.1),
        PeerReply::WithLag(both) => ReplyBody::WithLag(with_lag_to_proto(*both)),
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
        ReplyBody::NotForwarded(_) => PeerReply::NotForwarded,
        ReplyBody::PartlyForwarded(bytes) => {
            PeerReply::PartlyForwarded(decode_hosts(&bytes).ok_or(Malformed("host ids"))?)
        }
        ReplyBody::Counted(_) => PeerReply::Counted,
        ReplyBody::NotCounted(_) => PeerReply::NotCounted,
        ReplyBody::Stale(_) => PeerReply::Stale,
        ReplyBody::Lwt(reply) => PeerReply::Lwt(reply),
        ReplyBody::Feed(reply) => PeerReply::Feed(reply),
        ReplyBody::Data(rows) => PeerReply::Data(rows),
        ReplyBody::Lag(bytes) => PeerReply::Lag(bytes),
        ReplyBody::Verify(bytes) => PeerReply::Verify(bytes),
        ReplyBody::Journal(reply) => {
            PeerReply::Journal(Box::new(journal::reply_from_proto(reply)?))
        }
        ReplyBody::Samples(bytes) => PeerReply::Samples(bytes),
        ReplyBody::Report(bytes) => PeerReply::Report(bytes),
        ReplyBody::Superseded(proto::Superseded { written, winner }) => {
            PeerReply::Superseded { written, winner }
        }
        ReplyBody::CountedBy(counted) => PeerReply::CountedBy {
            epoch: Epoch(counted.epoch),
            holders: counted
                .holders
                .iter()
                .map(|id| id_from_bytes(id).map(HostId))
                .collect::<Result<_, _>>()?,
        },
        ReplyBody::WithLag(reply) => PeerReply::WithLag(Box::new(with_lag_from_proto(reply)?)),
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

fn with_lag_to_proto((lag, reply): (ReplicaLag, PeerReply)) -> proto::WithLag {
    proto::WithLag {
        lag: lag.encode(),
        rows: match reply_to_proto(reply) {
            ReplyBody::Data(rows) => Some(Rows::Data(rows)),
            ReplyBody::Digest(digest) => Some(Rows::Digest(digest)),
            _ => None,
        },
    }
}

fn with_lag_from_proto(reply: proto::WithLag) -> Result<(ReplicaLag, PeerReply), Malformed> {
    let lag = ReplicaLag::decode(&reply.lag).ok_or(Malformed("the replica's lag"))?;
    Ok(match reply.rows.ok_or(Malformed("the result of a read"))? {
        Rows::Data(rows) => (lag, PeerReply::Data(rows)),
        Rows::Digest(digest) => (lag, PeerReply::Digest(digest_from_bytes(&digest)?)),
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

fn id_to_bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

fn id_from_bytes(bytes: &[u8]) -> Result<Uuid, Malformed> {
    Uuid::from_slice(bytes).map_err(|_| Malformed("an id"))
}

#[cfg(test)]
mod tests;
