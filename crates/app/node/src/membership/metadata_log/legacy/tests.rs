//! Tests of recovery from legacy files, including every state that a crash can leave.

use crate::membership::metadata_log::{LOG_BLOB, LogState, STATE_BLOB, apply, recover};
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_paxos::{AcceptorState, PrepareReply, Record, Reply};
use quorate_types::{Ballot, Epoch, HostId};
use uuid::Uuid;

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u32).to_be_bytes(), text.as_bytes()].concat()
}

/// Encodes the only node of the cluster. It has one token.
fn node() -> Vec<u8> {
    let endpoint = [text("10.0.0.1"), vec![0, 1]].concat();
    let parts: [&[u8]; 9] = [
        &[1; 16],
        &endpoint,
        &endpoint,
        &[0],
        &text("dc1"),
        &text("r1"),
        &[2, 0, 0, 0, 1],
        &7_i64.to_be_bytes(),
        &text("0.1.0"),
    ];
    parts.concat()
}

/// Encodes the legacy snapshot of epoch 1.
fn snapshot() -> Bytes {
    let parts: [&[u8]; 8] = [
        &[1],
        &1_u64.to_be_bytes(),
        &0_u64.to_be_bytes(),
        &text("c"),
        &[0, 0, 0, 1],
        &node(),
        &[0, 0, 0, 0, 0, 0, 0, 1],
        &[1; 16],
    ];
    parts.concat().into()
}

/// Encodes the legacy entry of a slot: the first founds the cluster, and each later one creates a role.
fn value(slot: u8) -> Bytes {
    let body = if slot == 1 {
        [vec![1, 1], text("c"), node(), vec![0, 0, 0, 1]]
    } else {
        let name = text(&format!("role{slot}"));
        [vec![2, 11], name, vec![1, 0], vec![0, 0]]
    };
    [vec![slot; 16], body.concat()].concat().into()
}

fn decided(slot: u8) -> Record {
    Record::Entry {
        slot: Epoch(slot.into()),
        value: value(slot),
    }
}

const fn ballot(micros: u64) -> Ballot {
    Ballot {
        micros,
        proposer: HostId(Uuid::from_u128(1)),
    }
}

fn accepted(slot: u8) -> Record {
    Record::Acceptor {
        slot: Epoch(slot.into()),
        state: AcceptorState {
            promised: ballot(5),
            accepted: Some((ballot(5), value(slot))),
        },
    }
}

fn log_file(records: &[Record]) -> Bytes {
    let framed = records.iter().map(Record::encode).flat_map(|record| {
        let length = (record.len() as u32).to_be_bytes();
        length.into_iter().chain(record)
    });
    framed.collect()
}

fn open(state: Option<&Bytes>, log: &Bytes) -> Result<(Metadata, LogState), crate::LoadError> {
    let load = |name: &str| {
        Ok(match name {
            STATE_BLOB => state.cloned(),
            LOG_BLOB => Some(log.clone()),
            _ => None,
        })
    };
    recover(load, "c").map(|(metadata, log)| (metadata, log.state.into_inner()))
}

#[test]
fn every_combination_of_legacy_and_converted_files_recovers_the_same_state() {
    let legacy_log = log_file(&[decided(1), decided(2), decided(3), accepted(4)]);
    let (expected, converted) = open(None, &legacy_log).unwrap();
    assert_eq!((expected.epoch, expected.roles.len()), (Epoch(3), 2));
    // Each of the two files is replaced atomically, so a crash leaves one of these combinations.
    for state in [None, Some(snapshot()), Some(expected.encode())] {
        for log in [legacy_log.clone(), converted.records.encode()] {
            let (metadata, recovered) = open(state.as_ref(), &log).unwrap();
            assert_eq!(metadata.encode(), expected.encode(), "LG1");
            assert_eq!(recovered.log, converted.log);
        }
    }
}

#[test]
fn a_lagging_node_catches_up_with_converted_entries() {
    let (leader, log) = open(None, &log_file(&[decided(1), decided(2)])).unwrap();
    let floor = Record::Floor { slot: Epoch(1) };
    let (lagging, _) = open(Some(&snapshot()), &log_file(&[floor])).unwrap();
    let (caught_up, ..) = apply(&lagging, log.log.entry(Epoch(2)).unwrap()).unwrap();
    assert_eq!(caught_up.encode(), leader.encode(), "LG1");
}

#[test]
fn an_accepted_value_is_converted_to_the_bytes_that_another_node_has_learned() {
    let (_, learner) = open(None, &log_file(&[decided(1), decided(2)])).unwrap();
    let records = [Record::Floor { slot: Epoch(1) }, accepted(2)];
    let (_, mut acceptor) = open(Some(&snapshot()), &log_file(&records)).unwrap();
    assert_eq!(acceptor.log.promised(), ballot(5));
    let Reply::Prepared {
        reply: PrepareReply::Promise { accepted, .. },
        ..
    } = acceptor.log.prepare(Epoch(2), ballot(6)).once_durable()
    else {
        panic!("a higher ballot must be promised");
    };
    let learned = learner.log.entry(Epoch(2)).cloned();
    assert_eq!(accepted.map(|(_, value)| value), learned);
}

#[test]
fn a_current_value_in_a_legacy_file_is_not_converted_again() {
    let (expected, converted) = open(None, &log_file(&[decided(1), decided(2)])).unwrap();
    let current = Record::Entry {
        slot: Epoch(2),
        value: converted.log.entry(Epoch(2)).unwrap().clone(),
    };
    let (metadata, mixed) = open(None, &log_file(&[decided(1), current])).unwrap();
    assert_eq!((metadata, mixed.log), (expected, converted.log));
}

#[test]
fn a_truncated_legacy_log_is_refused() {
    let whole = log_file(&[decided(1)]);
    // Eight bytes are a valid file of the current format that has no records.
    for length in (0..whole.len()).filter(|length| *length != 8) {
        assert!(open(None, &whole.slice(..length)).is_err(), "{length}");
    }
}
