//! Internode messages for lightweight transactions (LWTs), and their wire encoding.
//!
//! A coordinator sends a request to the partition's LWT leader, which runs Paxos rounds by sending `Prepare` and
//! `Propose` to the replicas. Each message is encoded as a version byte followed by its fields in order.

use super::{KeptResult, LwtOutcome, RequestId, Stamping, Step, StepRequest, StepResult, Swap};
use crate::Entry;
use crate::field::{Field, Trailing, fields, variants};
use crate::fragment::reader::{ByteReader, DecodeError};
use bytes::Bytes;
use quorate_types::{Ballot, ConsistencyLevel, Epoch, HostId, NowInSeconds, TableId};

/// The error for bytes that are not a valid LWT message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Paxos message is corrupt at byte {offset}: expected {what}")]
pub struct CorruptMessage {
    /// The byte offset at which decoding failed.
    pub offset: usize,
    /// A description of the expected content.
    pub what: &'static str,
}

/// Identifies a Paxos instance: a partition and, optionally, a datacenter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PaxosInstance {
    /// The table.
    pub table: TableId,
    /// The serialized partition key.
    pub key: Bytes,
    /// The datacenter for `LOCAL_SERIAL`, or `None` for `SERIAL`, which involves all replicas.
    pub datacenter: Option<Bytes>,
}

/// An LWT message from one node to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// A request from a coordinator to the partition's leader.
    Request(LeaderRequest),
    /// Paxos phase 1, sent to a replica.
    Prepare(Prepare),
    /// Paxos phase 2, sent to a replica.
    Propose(Propose),
    /// Asks a coordinator whether this attempt of a transaction still runs.
    IsRunning(RequestId),
    /// Asks a node whether it has no lock or commit record in these tables.
    IsDrained {
        /// The tables.
        tables: Vec<TableId>,
        /// The epoch that the node must have applied first.
        epoch: Epoch,
        /// The epoch of the asking node's replica placement. A node with another one replies `false`.
        layout: Epoch,
    },
    /// Asks a node to flush these tables, because a snapshot of them will pause transactions.
    Flush(Vec<TableId>),
    /// Asks whether a node's batch log has no plain write to a table.
    HasReplayed {
        /// The table.
        table: TableId,
        /// The epoch that the node must have first.
        epoch: Epoch,
    },
    /// Asks a replica for a time that no timestamp in some ranges of a partition exceeds.
    Newest {
        /// The partition.
        instance: PaxosInstance,
        /// The epoch that the round is planned under.
        epoch: Epoch,
        /// Encoded read commands for the ranges.
        ranges: Vec<Bytes>,
    },
    /// Asks a replica of a transaction's primary partition for the result of that transaction.
    KeptResult(PaxosInstance, RequestId),
    /// Asks a replica that has promised a ballot for whole rows, because its extract differs from the leader's.
    Page {
        /// The partition.
        instance: PaxosInstance,
        /// The ballot.
        ballot: Ballot,
        /// The encoded read command.
        command: Bytes,
    },
    /// Asks a replica for the next part of a decided change that the leader lacks.
    Decided {
        /// The partition.
        instance: PaxosInstance,
        /// The epoch that the round is planned under.
        epoch: Epoch,
        /// Some suffixes of the change, in order.
        suffixes: Vec<Bytes>,
        /// The oldest timestamp of the change.
        oldest: i64,
    },
    /// Paxos phase 2 for several partitions, each of which is accepted or refused by itself.
    ProposeAll(Vec<Propose>),
}

/// The reply to an LWT message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The leader's reply to a request.
    Answer(Answer),
    /// A successful reply to a prepare.
    Promise(Promise),
    /// The round is preempted by this ballot, which the next attempt must exceed.
    Preempted(Ballot),
    /// A successful reply to a propose: the proposal is durable, and applied if it was decided.
    Accepted,
    /// The reply to [`Message::IsRunning`], [`Message::IsDrained`], [`Message::Flush`] or [`Message::HasReplayed`].
    Verdict(bool),
    /// The reply to [`Message::Newest`], in microseconds.
    Newest(u64),
    /// The reply to [`Message::KeptResult`].
    KeptResult(Option<KeptResult>),
    /// The encoded data reply to [`Message::Page`].
    Page(Bytes),
    /// The reply to [`Message::Decided`]: the entries, and the number of leading suffixes for which they are complete.
    Decided(Vec<Entry>, u32),
    /// The reply to [`Message::ProposeAll`]: whether each proposal was accepted or refused, or `None` if it has failed.
    Votes(Vec<Option<bool>>),
}

/// Asks a replica to reject lower ballots from now on, and to return its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepare {
    /// The Paxos instance.
    pub instance: PaxosInstance,
    /// The epoch that the round is planned under.
    pub epoch: Epoch,
    /// The ballot.
    pub ballot: Ballot,
    /// The ballot of the last proposal that the proposer itself decided. The replica sends the rows of a later one.
    pub knows: Ballot,
    /// The requests whose outcomes the replica should report.
    pub requests: Vec<RequestId>,
    /// The reads for the replica to execute, each an encoded [`RoundRead`](crate::read::RoundRead).
    pub reads: Vec<Bytes>,
}

/// A replica's promise, with its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promise {
    /// The fragment of the Paxos state.
    pub paxos_state: Option<Bytes>,
    /// The stored entries that the last decided proposal wrote, unless the proposer decided it itself.
    pub last: Vec<Entry>,
    /// A data reply to each command.
    pub rows: Vec<Bytes>,
    /// The outcome of each queried request, if known.
    pub outcomes: Vec<Option<LwtOutcome>>,
    /// The outcomes of requests created at or before this time (in microseconds) may have been discarded.
    pub remembers_since: u64,
}

/// Asks a replica to accept a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Propose {
    /// The Paxos instance.
    pub instance: PaxosInstance,
    /// The ballot.
    pub ballot: Ballot,
    /// The encoded mutation to apply.
    pub mutation: Bytes,
}

/// A request to the partition's leader: a read, a conditional write or an outcome query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderRequest {
    /// The Paxos instance.
    pub instance: PaxosInstance,
    /// The request ID.
    pub id: RequestId,
    /// Whether the request may have been sent before, to this leader or another.
    pub was_sent: bool,
    /// Whether the request may be redirected to another leader.
    pub may_redirect: bool,
    /// The epoch that it was planned under.
    pub epoch: Epoch,
    /// The consistency level for the commit.
    pub level: ConsistencyLevel,
    /// The local datacenter for that consistency level.
    pub datacenter: Bytes,
    /// The client's timeout, in microseconds.
    pub timeout_micros: u64,
    /// The operation to perform.
    pub kind: RequestKind,
}

/// The operation that a leader is asked to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestKind {
    /// A serial read with this encoded command. It reflects every request that has already been answered.
    Read(Bytes),
    /// A conditional write: execute the statements if all their conditions hold.
    Write {
        /// The time for conditions, expiry and TTLs.
        now: NowInSeconds,
        /// The coordinator's clock, in milliseconds since 1970.
        now_millis: i64,
        /// Whether they were given as a batch.
        is_batch: bool,
        /// The statements to execute.
        statements: Vec<Statement>,
        /// Whether the leader answers [`StepResult::Expired`] if a value that it reads has expired since `now`.
        checks_expiry: Trailing<bool>,
    },
    /// Resolves the outcome of the request. If it has not been applied, this ensures that it never will be.
    Settle,
    /// A step of a transaction.
    Step(Box<StepRequest>),
    /// An internal compare-and-swap.
    Swap(Box<Swap>),
}

impl RequestKind {
    /// Returns the step, if this is one.
    pub fn step(&self) -> Option<&Step> {
        match self {
            Self::Step(request) => Some(&request.step),
            _ => None,
        }
    }

    /// Returns the [`Stamping`] of a step that has one.
    pub fn stamping(&self) -> Option<&Stamping> {
        match self {
            Self::Step(request) => request.stamping.0.as_ref(),
            _ => None,
        }
    }

    /// Returns whether the request only reads.
    pub fn is_read(&self) -> bool {
        matches!(self, Self::Read(_)) || matches!(self.step(), Some(Step::Read { .. }))
    }

    /// Returns whether the request's consistency level applies to the proposal of its round.
    pub fn has_commit_level(&self) -> bool {
        !self.is_read() && !matches!(self, Self::Settle)
    }

    /// Returns the statements that the leader must bind.
    pub fn statements(&self) -> &[Statement] {
        match (self, self.step()) {
            (Self::Write { statements, .. }, _) => statements,
            (_, Some(Step::Commit(commit))) => &commit.statements,
            _ => &[],
        }
    }
}

/// A statement and its values.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Statement {
    /// The prepared statement ID, if any, under which the plan is cached.
    pub prepared: Option<[u8; 16]>,
    /// The CQL text.
    pub text: String,
    /// The keyspace for unqualified names.
    pub keyspace: Option<String>,
    /// One value for each bind marker.
    pub values: Vec<MarkerValue>,
}

/// The value of a bind marker.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum MarkerValue {
    /// Not set.
    Unset,
    /// CQL's null.
    Null,
    /// A serialized value of the marker's type.
    Value(Bytes),
}

/// Execution details that accompany the leader's answer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoundReport {
    /// The ballot of the round, if there was one.
    pub ballot: Option<Ballot>,
    /// Round trips between replicas.
    pub round_trips: u32,
    /// The number of times that other proposers preempted the request.
    pub contentions: u32,
    /// The number of replicas that responded in the last phase reached: promise, accept or apply.
    pub received: u32,
    /// The number of replicas that this phase requires.
    pub block_for: u32,
    /// The replicas that responded.
    pub hosts: Vec<HostId>,
    /// The completion times of steps C4 to C8, as far as they were reached, in microseconds since the leader received
    /// the request.
    pub steps: Vec<u64>,
}

/// The leader's answer to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The write was applied on as many replicas as its consistency level requires.
    Applied(RoundReport),
    /// The write was applied, but too few replicas have acknowledged it.
    AppliedLate(RoundReport),
    /// Nothing was written. Holds an encoded data reply: the rows of a read, or those on which the conditions were
    /// evaluated.
    Rows(Bytes, RoundReport),
    /// No majority was reached in time. The write was not applied and never will be.
    NotApplied(RoundReport),
    /// The outcome is unknown: the write may have been applied, or may be applied later.
    Unknown(RoundReport),
    /// The outcome can no longer be determined.
    Forgotten,
    /// Nothing was done, because the request ID is too old or too new. The request may be retried with a new ID.
    RetryWithNewId,
    /// Nothing was done, because the given node is the partition's leader.
    NotLeader(HostId),
    /// Too few replicas are up. Nothing was done.
    Unavailable {
        /// The level that cannot be reached.
        level: ConsistencyLevel,
        /// The number of replicas required.
        required: u32,
        /// Replicas alive.
        alive: u32,
    },
    /// The partition's queue is full. Nothing was done.
    Overloaded,
    /// The request is invalid. Nothing was done.
    Invalid(String),
    /// The leader failed. Nothing was done.
    Failed(String),
    /// A step of a transaction has this result. Its proposal, if any, has reached the request's consistency level. The
    /// number is the time for which it waited for locks, in microseconds.
    Step(Box<StepResult>, RoundReport, u64),
    /// The request has waited for a lock until its deadline. It was not applied and never will be.
    LockTimeout,
}

fields! {
    PaxosInstance { table, key, datacenter }
    RequestId { micros, unique }
    Ballot { micros, proposer }
    Entry { suffix, fragment }
    Prepare { instance, epoch, ballot, knows, requests, reads }
    Promise { paxos_state, last, rows, outcomes, remembers_since }
    Propose { instance, ballot, mutation }
    LeaderRequest { instance, id, was_sent, may_redirect, epoch, level, datacenter, timeout_micros, kind }
    Statement { prepared, text, keyspace, values }
    RoundReport { ballot, round_trips, contentions, received, block_for, hosts, steps }
}

variants! {
    Message "Message" {
        1 Request(request),
        2 Prepare(prepare),
        3 Propose(propose),
        4 IsRunning(attempt),
        5 IsDrained { tables, epoch, layout },
        6 Flush(tables),
        7 HasReplayed { table, epoch },
        8 Newest { instance, epoch, ranges },
        9 KeptResult(instance, request),
        10 Page { instance, ballot, command },
        11 Decided { instance, epoch, suffixes, oldest },
        12 ProposeAll(proposals),
    }
    Reply "Reply" {
        1 Answer(answer),
        2 Promise(promise),
        3 Preempted(ballot),
        4 Accepted,
        5 Verdict(verdict),
        6 Newest(micros),
        7 KeptResult(result),
        8 Page(rows),
        9 Decided(entries, count),
        10 Votes(votes),
    }
    RequestKind "RequestKind" {
        1 Read(command),
        2 Write { now, now_millis, is_batch, statements, checks_expiry },
        3 Settle,
        4 Step(request),
        5 Swap(swap),
    }
    MarkerValue "Given" {
        0 Unset,
        1 Null,
        2 Value(value),
    }
    Answer "Answer" {
        1 Applied(report),
        2 AppliedLate(report),
        3 Rows(rows, report),
        4 NotApplied(report),
        5 Unknown(report),
        6 Forgotten,
        7 RetryWithNewId,
        8 NotLeader(host),
        9 Unavailable { level, required, alive },
        10 Overloaded,
        11 Invalid(message),
        12 Failed(message),
        13 Step(result, report, lock_wait),
        14 LockTimeout,
    }
}

/// The format version that is written.
const VERSION: u8 = 1;
/// The initial buffer capacity, enough for a message about one small row. Growing to it would take six allocations.
const USUAL_BYTES: usize = 512;

fn encode(message: &impl Field) -> Bytes {
    let mut out = Vec::with_capacity(USUAL_BYTES);
    out.push(VERSION);
    message.put(&mut out);
    out.into()
}

fn decode<T: Field>(bytes: &Bytes) -> Result<T, CorruptMessage> {
    let mut input = ByteReader::new(bytes);
    let read = |input: &mut ByteReader<'_>| {
        if input.byte("a version")? != VERSION {
            return Err(DecodeError {
                offset: 0,
                what: "version 1",
            });
        }
        let message = T::take(input, bytes)?;
        input.end()?;
        Ok(message)
    };
    read(&mut input).map_err(|error| CorruptMessage {
        offset: error.offset,
        what: error.what,
    })
}

impl Message {
    /// Returns the wire encoding.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Decodes the result of [`Message::encode`]. Byte fields are slices of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, CorruptMessage> {
        decode(bytes)
    }
}

impl Reply {
    /// Returns the wire encoding.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Decodes the result of [`Reply::encode`]. Byte fields are slices of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, CorruptMessage> {
        decode(bytes)
    }
}

/// A ticket lets a client query the outcome of a request. It is an opaque blob of the Paxos instance and the request
/// ID.
impl PaxosInstance {
    /// Returns the ticket of a request in this Paxos instance.
    pub fn ticket(&self, request: RequestId) -> Bytes {
        encode(&(self.clone(), request))
    }

    /// Reads [`PaxosInstance::ticket`].
    pub fn of_ticket(ticket: &Bytes) -> Result<(Self, RequestId), CorruptMessage> {
        decode(ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    fn instance() -> PaxosInstance {
        PaxosInstance {
            table: TableId(Uuid::from_u128(1)),
            key: Bytes::from_static(b"key"),
            datacenter: Some(Bytes::from_static(b"dc1")),
        }
    }

    fn id() -> RequestId {
        RequestId {
            micros: 300,
            unique: Uuid::from_u128(2),
        }
    }

    fn ballot() -> Ballot {
        Ballot {
            micros: 400,
            proposer: HostId(Uuid::from_u128(3)),
        }
    }

    fn samples() -> Vec<Message> {
        let statement = Statement {
            prepared: Some([7; 16]),
            text: "UPDATE t SET v = ? WHERE k = ? IF v = ?".to_owned(),
            keyspace: Some("ks".to_owned()),
            values: vec![
                MarkerValue::Unset,
                MarkerValue::Null,
                MarkerValue::Value(Bytes::from_static(b"v")),
            ],
        };
        let ask = |kind| {
            Message::Request(LeaderRequest {
                instance: instance(),
                id: id(),
                was_sent: true,
                may_redirect: false,
                epoch: Epoch(9),
                level: ConsistencyLevel::Quorum,
                datacenter: Bytes::from_static(b"dc1"),
                timeout_micros: 2_000_000,
                kind,
            })
        };
        vec![
            ask(RequestKind::Read(Bytes::from_static(b"command"))),
            ask(RequestKind::Write {
                now: NowInSeconds(5),
                now_millis: -5,
                is_batch: true,
                statements: vec![statement],
                checks_expiry: Trailing(false),
            }),
            ask(RequestKind::Settle),
            ask(RequestKind::Step(Box::new(StepRequest {
                after: 5,
                step: Step::Resolve { attempt: id() },
                stamping: Trailing(None),
            }))),
            Message::IsRunning(id()),
            Message::ProposeAll(vec![Propose {
                instance: instance(),
                ballot: ballot(),
                mutation: Bytes::from_static(b"mutation"),
            }]),
            Message::Decided {
                instance: instance(),
                epoch: Epoch(7),
                suffixes: vec![Bytes::from_static(&[0x40, 0x38])],
                oldest: -5,
            },
            Message::HasReplayed {
                table: TableId(id().unique),
                epoch: Epoch(7),
            },
            Message::Flush(vec![TableId(id().unique)]),
            Message::Prepare(Prepare {
                instance: instance(),
                epoch: Epoch(7),
                ballot: ballot(),
                knows: Ballot::NONE,
                requests: vec![id()],
                reads: vec![Bytes::new()],
            }),
            Message::Propose(Propose {
                instance: instance(),
                ballot: ballot(),
                mutation: Bytes::from_static(b"mutation"),
            }),
        ]
    }

    #[test]
    fn messages_round_trip_and_prefixes_are_rejected() {
        for message in samples() {
            let bytes = message.encode();
            assert_eq!(Message::decode(&bytes), Ok(message));
            for end in 0..bytes.len() {
                assert!(Message::decode(&bytes.slice(..end)).is_err());
            }
        }
        let report = RoundReport {
            ballot: Some(ballot()),
            round_trips: 2,
            hosts: vec![HostId(Uuid::nil())],
            ..RoundReport::default()
        };
        let promise = Promise {
            paxos_state: None,
            last: vec![Entry {
                suffix: Bytes::from_static(&[0x50]),
                fragment: Bytes::new(),
            }],
            rows: vec![Bytes::new()],
            outcomes: vec![None, Some(LwtOutcome::Refused)],
            remembers_since: 8,
        };
        for reply in [
            Reply::Answer(Answer::Rows(Bytes::from_static(b"rows"), report.clone())),
            Reply::Answer(Answer::Unavailable {
                level: ConsistencyLevel::Serial,
                required: 2,
                alive: 1,
            }),
            Reply::Answer(Answer::Unknown(report)),
            Reply::Promise(promise),
            Reply::Preempted(ballot()),
            Reply::Accepted,
            Reply::Votes(vec![Some(true), Some(false), None]),
        ] {
            assert_eq!(Reply::decode(&reply.encode()), Ok(reply));
        }
    }

    #[test]
    fn ticket_round_trips() {
        let ticket = instance().ticket(id());
        assert_eq!(PaxosInstance::of_ticket(&ticket), Ok((instance(), id())));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_message_or_an_error(bytes in prop::collection::vec(0u8..5, 0..120)) {
            let bytes = Bytes::from([vec![VERSION], bytes].concat());
            if let Ok(message) = Message::decode(&bytes) {
                // Integers have one form, so that equal messages have equal bytes.
                prop_assert_eq!(message.encode(), bytes.clone());
            }
            if let Ok(reply) = Reply::decode(&bytes) {
                prop_assert_eq!(reply.encode(), bytes);
            }
        }
    }
}
