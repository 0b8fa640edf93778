//! Tests that every message round-trips through protobuf, and that malformed ones are rejected.

use super::*;
use prost::Message as _;
use quorate_gossip::{
    ApplicationState, Delta, EndpointState, Generation, GossipDigest, HeartbeatVersion, Message,
    Progress, ProgressExchange, VersionedValue,
};
use quorate_paxos::{PrepareReply, ProposeReply, Reply, Request};
use quorate_types::Ballot;

const WATERMARK: WatermarkReport = WatermarkReport {
    purge_before_secs: 5,
    age_secs: 6,
    clock_secs: 7,
};

fn about_range(command: RangeCommand) -> PeerRequest {
    PeerRequest::Range {
        table: TableId(Uuid::from_u128(4)),
        epoch: Epoch(3),
        range: TokenRange::new(-1, Token::new(2)).unwrap(),
        command,
    }
}

fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

fn ballot() -> Ballot {
    Ballot {
        micros: 77,
        proposer: host(3),
    }
}

fn delta() -> Delta {
    let mut state = EndpointState::new(Generation(9));
    state.heartbeat = HeartbeatVersion(4);
    let value = VersionedValue {
        value: "dc1".to_owned(),
        version: HeartbeatVersion(2),
    };
    state
        .states
        .insert(ApplicationState::Datacenter, value.clone());
    state.states.insert(ApplicationState::from_code(999), value);
    Delta {
        host: host(1),
        newer_than: HeartbeatVersion(1),
        state,
    }
}

fn requests() -> Vec<PeerRequest> {
    let digest = GossipDigest {
        host: host(2),
        generation: Generation(8),
        version_max: HeartbeatVersion(5),
    };
    let cluster = "Test Cluster".to_owned();
    let gossip = [
        Message::Syn {
            cluster: cluster.clone(),
            digests: vec![digest],
        },
        Message::Ack {
            wanted: vec![digest],
            deltas: vec![delta()],
        },
        Message::Ack2 {
            deltas: vec![delta()],
        },
        Message::Echo,
        Message::EchoReply {
            host: host(1),
            generation: Generation(3),
        },
        Message::Shutdown {
            cluster,
            delta: delta(),
        },
    ];
    let value = Bytes::from_static(b"value");
    let metadata = [
        Request::Prepare {
            slot: Epoch(4),
            ballot: ballot(),
        },
        Request::Propose {
            slot: Epoch(4),
            ballot: ballot(),
            value: value.clone(),
        },
        Request::Learn {
            slot: Epoch(4),
            value: value.clone(),
        },
        Request::Fetch {
            after: Epoch(2),
            count_max: 10,
        },
    ];
    let from: Endpoint = "127.0.0.1:7000".parse().unwrap();
    let progress = Progress {
        incarnation: u64::MAX,
        generation: Generation(2),
        log_position: 3,
        epoch: Epoch(4),
    };
    let exchange = ProgressExchange {
        conflict: Some((Epoch(3), 9)),
        is_confirmed: true,
        sender: Some(progress),
        recipients: vec![
            (HostId(Uuid::max()), Some(progress)),
            (HostId(Uuid::nil()), None),
        ],
    };
    let gossip = gossip.into_iter().map(|message| PeerRequest::Gossip {
        progress: (message != Message::Echo).then(|| Box::new(exchange.clone())),
        from: from.clone(),
        wall_micros: -3,
        message,
    });
    gossip
        .chain(metadata.into_iter().map(PeerRequest::Metadata))
        .chain(plain_requests())
        .collect()
}

fn plain_requests() -> Vec<PeerRequest> {
    let value = Bytes::from_static(b"value");
    vec![
        PeerRequest::Mutate(value.clone()),
        PeerRequest::MutateChecked(value.clone()),
        PeerRequest::Lag(value.clone()),
        PeerRequest::Feed(value.clone()),
        PeerRequest::ReadWithLag {
            command: value.clone(),
            digest_only: false,
        },
        PeerRequest::ReadWithLag {
            command: value.clone(),
            digest_only: true,
        },
        PeerRequest::Verify(value.clone()),
        PeerRequest::Samples(value.clone()),
        PeerRequest::Report(value.clone()),
        PeerRequest::Repair {
            mutation: value.clone(),
            read_at: NowInSeconds(7),
        },
        about_range(RangeCommand::GetState),
        about_range(RangeCommand::Flush),
        about_range(RangeCommand::SetWatermark(WATERMARK)),
        PeerRequest::ReadFenced(value.clone()),
        PeerRequest::Compare(value.clone()),
        PeerRequest::Hint {
            mutation: value.clone(),
            created_millis: 5,
            epoch: Epoch(7),
        },
        PeerRequest::Read(value.clone()),
        PeerRequest::ReadDigest(value),
        PeerRequest::MetadataSnapshot,
        PeerRequest::BackupStatus(Epoch(7), 9),
        PeerRequest::Increment {
            mutation: Bytes::from_static(b"increment"),
            level: ConsistencyLevel::LocalQuorum,
            wants_holders: false,
            attempt: None,
        },
        PeerRequest::Increment {
            mutation: Bytes::from_static(b"increment"),
            level: ConsistencyLevel::One,
            wants_holders: true,
            attempt: Some(attempt(None)),
        },
        PeerRequest::PromiseIncrement {
            mutation: Bytes::from_static(b"increment"),
            attempt: attempt(Some(-4)),
        },
    ]
}

fn attempt(ballot: Option<i64>) -> Attempt {
    Attempt {
        operation: Uuid::from_u128(8),
        ballot,
    }
}

fn replies() -> Vec<PeerReply> {
    let value = Bytes::from_static(b"value");
    let (slot, ballot) = (Epoch(4), ballot());
    let accepted = Some((ballot, value.clone()));
    let metadata = [
        Reply::Prepared {
            slot,
            ballot,
            reply: PrepareReply::Promise { accepted: None },
        },
        Reply::Prepared {
            slot,
            ballot,
            reply: PrepareReply::Promise { accepted },
        },
        Reply::Prepared {
            slot,
            ballot,
            reply: PrepareReply::Reject { promised: ballot },
        },
        Reply::Proposed {
            slot,
            ballot,
            reply: ProposeReply::Accept,
        },
        Reply::Proposed {
            slot,
            ballot,
            reply: ProposeReply::Reject {
                promised: ballot,
                accepted: Ballot::NONE,
            },
        },
        Reply::Decided {
            slot,
            value: value.clone(),
        },
        Reply::Behind { next: slot },
        Reply::Learned { next: slot },
        Reply::Entries {
            entries: vec![(slot, value.clone())],
            next: Epoch(5),
        },
        Reply::SnapshotNeeded { floor: slot },
    ];
    metadata
        .into_iter()
        .map(PeerReply::Metadata)
        .chain(plain_replies())
        .collect()
}

fn plain_replies() -> Vec<PeerReply> {
    let value = Bytes::from_static(b"value");
    vec![
        PeerReply::Done,
        PeerReply::Superseded {
            written: -1,
            winner: 2,
        },
        PeerReply::Lag("lag".into()),
        PeerReply::Feed("feed".into()),
        PeerReply::WithLag(Box::new((
            ReplicaLag::default(),
            PeerReply::Data("rows".into()),
        ))),
        PeerReply::WithLag(Box::new((
            ReplicaLag {
                run: 3,
                ..ReplicaLag::default()
            },
            PeerReply::Digest(RowDigest(4)),
        ))),
        PeerReply::Verify("ranges".into()),
        PeerReply::Samples("samples".into()),
        PeerReply::Report("report".into()),
        PeerReply::CountedBy {
            epoch: Epoch(2),
            holders: vec![host(1), host(2)],
        },
        PeerReply::Counted,
        PeerReply::NotCounted,
        PeerReply::Stale,
        PeerReply::Range(ReplicaState {
            is_recovering: true,
            watermark: WATERMARK,
            watermark_boundary: Some(Token::new(-7)),
            mark: WriteMark {
                incarnation: 8,
                write: 9,
            },
        }),
        PeerReply::Compared(RowDigest(5), None),
        PeerReply::Compared(RowDigest(6), Some(value.clone())),
        PeerReply::Data(value.clone()),
        PeerReply::Digest(RowDigest(u128::MAX - 5)),
        PeerReply::BackupStatus(Box::new(crate::BackupStatus {
            archived_secs: Some(9),
            archive_obstacle: "slow".to_owned(),
            is_archiving: true,
            snapshots: [(Epoch(7), [(TableId(Uuid::from_u128(3)), 9)].into())].into(),
            jobs: vec![crate::JobProgress {
                job: Epoch(8),
                done: 1,
                total: 2,
                ..Default::default()
            }],
        })),
        PeerReply::MetadataSnapshot(None),
        PeerReply::MetadataSnapshot(Some(value)),
        PeerReply::Failed {
            reason: FailureReason::Timeout,
            message: "late".to_owned(),
        },
    ]
}

#[test]
fn every_request_survives_the_wire() {
    for request in requests() {
        let body = Some(request_to_proto(request.clone()));
        let wire = proto::Request {
            history: 0,
            clock: 0,
            id: 1,
            epoch: 2,
            timeout_micros: 3,
            body,
        }
        .encode_to_vec();
        let read = proto::Request::decode(wire.as_slice()).unwrap();
        assert_eq!(request_from_proto(read.body), Ok(request));
    }
}

#[test]
fn every_reply_survives_the_wire() {
    for reply in replies() {
        let body = Some(reply_to_proto(reply.clone()));
        let wire = proto::Reply {
            history: 0,
            clock: 0,
            id: 1,
            epoch: 2,
            body,
        }
        .encode_to_vec();
        let read = proto::Reply::decode(wire.as_slice()).unwrap();
        assert_eq!(reply_from_proto(read.body), Ok(reply));
    }
}

#[test]
fn a_garbled_id_and_a_missing_body_are_refused() {
    let operation = Bytes::from_static(b"short");
    let body = RequestBody::PromiseIncrement(proto::PromiseIncrement {
        mutation: Bytes::new(),
        attempt: Some(proto::Attempt {
            operation,
            ballot: None,
        }),
    });
    assert_eq!(request_from_proto(Some(body)), Err(Malformed("an id")));
    assert_eq!(request_from_proto(None), Err(Malformed("its body")));
    assert_eq!(reply_from_proto(None), Err(Malformed("its body")));
}
