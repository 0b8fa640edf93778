//! Converts the messages of the metadata log to and from protobuf.

use super::{Malformed, id_from_bytes, id_to_bytes};
use crate::proto;
use proto::metadata_prepared::Reply as PreparedKind;
use proto::metadata_proposed::Reply as ProposedKind;
use proto::metadata_reply::Reply as MetadataReplyKind;
use proto::metadata_request::Request as MetadataRequestKind;
use quorate_paxos::{PrepareReply, ProposeReply, Reply, Request};
use quorate_types::{Ballot, Epoch, HostId};

pub(super) fn metadata_request_to_proto(request: Request) -> MetadataRequestKind {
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

pub(super) fn metadata_request_from_proto(kind: MetadataRequestKind) -> Result<Request, Malformed> {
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

pub(super) fn metadata_reply_to_proto(reply: Reply) -> MetadataReplyKind {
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

pub(super) fn metadata_reply_from_proto(kind: MetadataReplyKind) -> Result<Reply, Malformed> {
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
