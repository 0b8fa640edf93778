//! Builders of requests, replicas and promises for the tests of this crate.

use crate::{ReplicaPromise, Voters};
use bytes::Bytes;
use quorate_cluster::Replica;
use quorate_data::key::row_suffix;
use quorate_data::paxos_state::{
    Accepted, LeaderRequest, Lock, LwtOutcome, PaxosInstance, PaxosState, Reads, RequestId,
    RequestKind, Step, StepRequest,
};
use quorate_data::{
    Cell, CellState, ColumnId, Limits, Mutation, ReadBudget, ReadCommand, ReadPurpose, ReadTarget,
    Row, Slice,
};
use quorate_paxos::electorate::Electorate;
use quorate_types::{Ballot, ConsistencyLevel, Endpoint, Epoch, HostId, NowInSeconds, TableId};
use std::sync::Arc;
use uuid::Uuid;

pub(crate) fn host(number: u128) -> HostId {
    HostId(Uuid::from_u128(number))
}

pub(crate) fn id(micros: u64) -> RequestId {
    RequestId {
        micros,
        unique: Uuid::nil(),
    }
}

pub(crate) fn ballot(micros: u64, proposer: u128) -> Ballot {
    Ballot {
        micros,
        proposer: host(proposer),
    }
}

pub(crate) fn instance() -> PaxosInstance {
    PaxosInstance {
        table: TableId(Uuid::from_u128(1)),
        key: Bytes::from_static(b"k"),
        datacenter: None,
    }
}

/// Returns the replicas 1 to `count`.
pub(crate) fn voters(count: u128) -> Voters {
    let replica = |number| {
        Arc::new(Replica {
            host_id: host(number),
            datacenter: Arc::from("dc1"),
            rack: Arc::from("rack1"),
            address: Endpoint {
                host: format!("node{number}"),
                port: 7000,
            },
        })
    };
    Voters {
        replicas: (1..=count).map(replica).collect(),
        electorate: Electorate::new((1..=count).map(host)),
    }
}

/// Returns a proposal that applies one request.
pub(crate) fn accepted(micros: u64, is_decided: bool, request: u64) -> Accepted {
    Accepted {
        ballot: ballot(micros, 1),
        is_decided,
        evaluated: vec![(id(request), LwtOutcome::Applied)],
        reproposed: Vec::new(),
        entries: Vec::new(),
        transactions: None,
    }
}

pub(crate) fn promised(number: u128, accepted: Option<Accepted>) -> ReplicaPromise {
    ReplicaPromise {
        host: host(number),
        paxos_state: PaxosState {
            accepted,
            promised: Ballot::NONE,
        },
        last: Vec::new(),
        rows: Vec::new(),
        outcomes: vec![None],
        remembers_since: 0,
    }
}

/// Returns the first attempt of a conditional write.
pub(crate) fn write(micros: u64) -> LeaderRequest {
    LeaderRequest {
        instance: instance(),
        id: id(micros),
        was_sent: false,
        may_redirect: true,
        epoch: Epoch::NONE,
        level: ConsistencyLevel::Quorum,
        datacenter: Bytes::from_static(b"dc1"),
        timeout_micros: 1_000_000,
        kind: RequestKind::Write {
            now: NowInSeconds(0),
            now_millis: 0,
            is_batch: false,
            statements: Vec::new(),
            checks_expiry: quorate_data::field::Trailing(false),
        },
    }
}

pub(crate) fn serial_read(micros: u64) -> LeaderRequest {
    LeaderRequest {
        kind: RequestKind::Read(read_command(10).encode()),
        ..write(micros)
    }
}

pub(crate) fn step(micros: u64, step: Step) -> LeaderRequest {
    LeaderRequest {
        kind: RequestKind::Step(Box::new(StepRequest::new(0, step))),
        ..write(micros)
    }
}

pub(crate) fn lock(attempt: u64, is_write: bool) -> Lock {
    Lock {
        attempt: id(attempt),
        is_write,
        granted: 0,
        epoch: Epoch::NONE,
        coordinator: host(1),
        primary: instance(),
    }
}

/// Returns the reads of a step that reads the first ten rows.
pub(crate) fn step_reads() -> Reads {
    Reads {
        commands: vec![read_command(10).encode()],
        ..Reads::default()
    }
}

/// Returns the request for a write lock, with the ID of its attempt.
pub(crate) fn lock_step(attempt: u64, waits: bool) -> LeaderRequest {
    let lock = Step::Lock {
        lock: lock(attempt, true),
        waits,
        reads: step_reads(),
    };
    step(attempt, lock)
}

/// Returns the request that releases an attempt's lock without a write.
pub(crate) fn finish(micros: u64, attempt: u64) -> LeaderRequest {
    let finish = Step::Finish {
        attempt: id(attempt),
        primary: instance(),
        write: None,
    };
    step(micros, finish)
}

/// Returns a read of the first rows of the partition.
pub(crate) fn read_command(rows: u32) -> ReadCommand {
    ReadCommand {
        choice: None,
        table: instance().table,
        epoch: Epoch::NONE,
        now: NowInSeconds(0),
        purge_before_secs: 0,
        target: ReadTarget::Partition(instance().key),
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Client,
        limits: Limits {
            rows,
            rows_per_partition: rows,
            reply_bytes: ReadBudget::new(1 << 20),
            tombstones: 1_000,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    }
}

/// Returns a mutation that writes one row.
pub(crate) fn row(clustering: u8, timestamp: i64) -> Mutation {
    let cell = Cell {
        column: ColumnId(4),
        path: None,
        timestamp,
        state: CellState::Live(Bytes::from_static(b"v")),
    };
    let row = Row {
        cells: vec![cell],
        ..Row::default()
    };
    let mut mutation = Mutation::new(instance().table, Epoch::NONE, instance().key);
    mutation.insert(row_suffix(&[0x40, clustering, 0x38]), &row);
    mutation
}
