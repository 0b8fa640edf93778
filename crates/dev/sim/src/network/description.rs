//! Short descriptions of requests and replies, for the trace.

use crate::trace::hash_bytes;
use quorate_internode::{ForwardStep, PeerReply, PeerRequest, RangeCommand};
use quorate_lag::{BarrierReply, LagRequest, Wire};
use quorate_paxos::Request;

/// Returns the kind of a request and a hash of its content, for the trace.
pub(super) fn describe(request: &PeerRequest) -> (&'static str, u64) {
    let of = |bytes: &[u8]| hash_bytes(0, bytes) & 0xffff_ffff;
    match request {
        PeerRequest::Mutate(bytes) | PeerRequest::MutateChecked(bytes) => ("mutate", of(bytes)),
        PeerRequest::Forward(forward) => match forward.step {
            ForwardStep::Distribute(..) => ("forward", of(&forward.mutation)),
            ForwardStep::Copy(_) => ("copy", of(&forward.mutation)),
            ForwardStep::Claim(_) => ("claim", 0),
        },
        PeerRequest::ReadWithLag { command, .. } => ("read with lag", of(command)),
        PeerRequest::Lag(bytes) => (lag_kind(bytes), 0),
        PeerRequest::Verify(_) => ("verify", 0),
        PeerRequest::Journal(..) => ("journal", 0),
        PeerRequest::Samples(_) => ("samples", 0),
        PeerRequest::Report(_) => ("report", 0),
        PeerRequest::Hint { mutation, .. } => ("hint", of(mutation)),
        PeerRequest::Repair { mutation, .. } => ("repair", of(mutation)),
        PeerRequest::Range { command, .. } => (range_command_kind(command), 0),
        PeerRequest::ReadFenced(bytes) => ("read fenced", of(bytes)),
        PeerRequest::Compare(bytes) => ("compare", of(bytes)),
        PeerRequest::Read(bytes) => ("read", of(bytes)),
        PeerRequest::ReadDigest(bytes) if bytes.is_empty() => ("probe", 0),
        PeerRequest::ReadDigest(bytes) => ("digest", of(bytes)),
        PeerRequest::Gossip { .. } => ("gossip", 0),
        PeerRequest::Metadata(request) => (metadata_kind(request), 0),
        PeerRequest::BackupStatus(..) => ("backup status", 0),
        PeerRequest::MetadataSnapshot => ("snapshot", 0),
        PeerRequest::Increment { mutation, .. } => ("increment", of(mutation)),
        PeerRequest::PromiseIncrement { mutation, .. } => ("promise", of(mutation)),
        PeerRequest::Lwt(bytes) => ("register", of(bytes)),
    }
}

fn lag_kind(request: &[u8]) -> &'static str {
    match LagRequest::decode(request) {
        Some(LagRequest::Barrier(_)) | None => "barrier",
        Some(LagRequest::Mark(..)) => "mark gaps",
        Some(LagRequest::CatchUp(_)) => "catch up",
        Some(LagRequest::Clocks) => "clocks",
        Some(LagRequest::Close(..)) => "close gaps",
    }
}

const fn range_command_kind(command: &RangeCommand) -> &'static str {
    match command {
        RangeCommand::GetState => "look at range",
        RangeCommand::Flush => "keep range",
        RangeCommand::SetWatermark(_) => "note proof",
    }
}

const fn metadata_kind(request: &Request) -> &'static str {
    match request {
        Request::Prepare { .. } => "prepare",
        Request::Propose { .. } => "propose",
        Request::Learn { .. } => "learn",
        Request::Fetch { .. } => "fetch",
    }
}

pub(super) fn describe_reply(reply: &PeerReply) -> String {
    match reply {
        PeerReply::Done => "done".to_owned(),
        PeerReply::NotForwarded => "not forwarded".to_owned(),
        PeerReply::PartlyForwarded(_) => "partly forwarded".to_owned(),
        PeerReply::Superseded { .. } => "superseded".to_owned(),
        PeerReply::CountedBy { holders, .. } => format!("counted by {}", holders.len()),
        PeerReply::Scanned(both) => describe_reply(&both.1),
        PeerReply::WithLag(both) => format!("{}, lag {:?}", describe_reply(&both.1), both.0.lag),
        PeerReply::Lag(bytes) => match BarrierReply::decode(bytes) {
            Some(reply) if reply.losses.is_empty() => format!("backlog {:?}", reply.backlog),
            Some(reply) => format!("backlog {:?}, {:?}", reply.backlog, reply.losses),
            None => "gaps".to_owned(),
        },
        PeerReply::Verify(_) => "verify".to_owned(),
        PeerReply::Journal(_) => "journal".to_owned(),
        PeerReply::Samples(_) => "samples".to_owned(),
        PeerReply::Report(_) => "report".to_owned(),
        PeerReply::Counted => "counted".to_owned(),
        PeerReply::NotCounted => "not counted".to_owned(),
        PeerReply::Stale => "stale".to_owned(),
        PeerReply::Compared(digest, _) => format!("compared {:08x}", digest.0 & 0xffff_ffff),
        PeerReply::Data(bytes) => format!("data {:08x}", hash_bytes(0, bytes) & 0xffff_ffff),
        PeerReply::Digest(digest) => format!("digest {:08x}", digest.0 & 0xffff_ffff),
        PeerReply::Lwt(bytes) => {
            format!("register {:08x}", hash_bytes(0, bytes) & 0xffff_ffff)
        }
        PeerReply::Range(state) => format!("range {state:?}"),
        PeerReply::Metadata(_) => "metadata".to_owned(),
        PeerReply::BackupStatus(_) => "backup status".to_owned(),
        PeerReply::MetadataSnapshot(state) => format!("snapshot {}", state.is_some()),
        PeerReply::Failed { reason, .. } => format!("failed {}", reason.name()),
    }
}
