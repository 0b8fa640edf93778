//! Short descriptions of requests and replies, for the trace.

use crate::history::integer;
use crate::trace::hash_bytes;
use quorate_data::paxos_state::{
    Answer, Message, PaxosInstance, PaxosState, Reply, RequestKind, Step, StepResult,
};
use quorate_data::{EntryKind, Mutation};
use quorate_internode::{ForwardStep, PeerReply, PeerRequest, RangeCommand};
use quorate_lag::{BarrierReply, LagRequest, Wire};
use quorate_paxos::Request;
use std::fmt;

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
        PeerRequest::Feed(_) => ("feed", 0),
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

/// Writes the contents of an LWT request, which a hash would not explain.
pub(super) fn describe_lwt_request(
    request: &PeerRequest,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let PeerRequest::Lwt(bytes) = request else {
        return Ok(());
    };
    let name = |instance: &PaxosInstance| {
        format!(
            "{:.4}/{}",
            instance.table.to_string(),
            integer(&instance.key).unwrap_or_default()
        )
    };
    match Message::decode(bytes) {
        Ok(Message::Request(request)) => {
            write!(f, " {} {} ", name(&request.instance), request.id.micros)?;
            match (&request.kind, request.kind.step()) {
                (_, Some(Step::Lock { lock, .. })) => write!(f, "lock {}", lock.attempt.micros),
                (_, Some(Step::Commit(commit))) => {
                    write!(f, "commit {:?}", commit.attempt.map(|id| id.micros))
                }
                (_, Some(Step::Finish { attempt, write, .. })) => {
                    write!(f, "finish {} {}", attempt.micros, write.is_some())
                }
                (_, Some(Step::Forget { attempt })) => write!(f, "forget {}", attempt.micros),
                (_, Some(Step::Resolve { attempt })) => write!(f, "resolve {}", attempt.micros),
                (_, Some(Step::Inspect)) => f.write_str("inspect"),
                (RequestKind::Write { .. }, _) => f.write_str("write"),
                (RequestKind::Swap(_), _) => f.write_str("swap"),
                (RequestKind::Settle, _) => f.write_str("settle"),
                _ => f.write_str("read"),
            }
        }
        Ok(Message::Prepare(prepare)) => write!(
            f,
            " {} prepare {}",
            name(&prepare.instance),
            prepare.ballot.micros
        ),
        Ok(Message::Propose(propose)) => {
            write!(
                f,
                " {} propose {}",
                name(&propose.instance),
                propose.ballot.micros
            )?;
            let entries =
                Mutation::decode(propose.mutation).map_or_default(|mutation| mutation.entries);
            let state = entries
                .iter()
                .find(|entry| EntryKind::of_suffix(&entry.suffix) == Some(EntryKind::PaxosState));
            let state = state.and_then(|entry| {
                PaxosState::read(&entry.fragment, None)
                    .ok()?
                    .accepted?
                    .transactions
            });
            state.map_or(Ok(()), |state| {
                let records: Vec<_> = state
                    .records
                    .iter()
                    .map(|record| record.attempt.micros)
                    .collect();
                write!(
                    f,
                    " lock {:?} records {records:?}",
                    state.lock.map(|lock| lock.attempt.micros)
                )
            })
        }
        Ok(Message::IsRunning(attempt)) => write!(f, " is running {}", attempt.micros),
        Ok(Message::IsDrained { .. }) => f.write_str(" is drained"),
        Ok(Message::Newest { .. }) => f.write_str(" newest"),
        Ok(Message::KeptResult(..)) => f.write_str(" kept result"),
        Ok(Message::Page { .. }) => f.write_str(" page"),
        Ok(Message::Decided { .. }) => f.write_str(" decided"),
        Ok(Message::ProposeAll(proposals)) => write!(f, " {} proposals", proposals.len()),
        Ok(Message::Flush(_)) => f.write_str(" flush"),
        Ok(Message::HasReplayed { .. }) => f.write_str(" has replayed"),
        Err(_) => Ok(()),
    }
}

/// Writes the kind of an LWT reply.
pub(super) fn describe_lwt_reply(reply: &PeerReply, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let PeerReply::Lwt(bytes) = reply else {
        return Ok(());
    };
    match Reply::decode(bytes) {
        Ok(Reply::Answer(Answer::Step(result, ..))) => f.write_str(match *result {
            StepResult::Read { .. } => " rows",
            StepResult::Locked(_) => " locked",
            StepResult::Committed { .. } => " committed",
            StepResult::Aborted => " aborted",
            StepResult::Expired(_) => " expired",
            StepResult::Done { .. } => " done",
        }),
        Ok(Reply::Answer(Answer::Rows(..))) => f.write_str(" rows"),
        Ok(Reply::Promise(_)) => f.write_str(" promise"),
        Ok(other) => write!(f, " {:.100}", format!("{other:?}")),
        Err(_) => Ok(()),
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
        PeerReply::Feed(_) => "feed".to_owned(),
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
