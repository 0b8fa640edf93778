//! The encodings of a change feed. The first byte selects the decoder.

#![no_main]

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use quorate_data::Mutation;
use quorate_data::change::Change;
use quorate_data::field::Field;
use quorate_data::outbox::MemoryOutboxes;
use quorate_data::paxos_state::Swap;
use quorate_feed::{Cursor, Reply, Request, Segment};
use quorate_fuzz as _;
use std::fmt::Debug;

libfuzzer_sys::fuzz_target!(|data: &[u8]| check(data));

fn check(data: &[u8]) {
    let Some((kind, body)) = data.split_first() else {
        return;
    };
    let body = Bytes::copy_from_slice(body);
    match kind % 6 {
        0 => check_cursor(&body),
        1 => check_segment(&body),
        2 => check_mutation(body),
        3 => drop(round_trip::<Request>(&body)),
        4 => drop(round_trip::<Reply>(&body)),
        _ => drop(round_trip::<Swap>(&body)),
    }
}

fn round_trip<T: Field + PartialEq + Debug>(bytes: &Bytes) -> Option<T> {
    T::parse(bytes).inspect(|value| assert_eq!(T::parse(&value.to_bytes()).as_ref(), Some(value)))
}

/// Adds the checksum, which random mutations would not produce.
fn check_cursor(body: &[u8]) {
    let _ = Cursor::decode(&String::from_utf8_lossy(body));
    let text = URL_SAFE_NO_PAD.encode([body, &crc32fast::hash(body).to_be_bytes()].concat());
    if let Ok(cursor) = Cursor::decode(&text) {
        assert_eq!(Cursor::decode(&cursor.encode()), Ok(cursor));
    }
}

fn check_segment(body: &Bytes) {
    if let Some(segment) = round_trip::<Segment>(body) {
        let from = segment.place_before(segment.truncation.time).offset;
        for record in segment.records(&segment.body, from).unwrap_or_default() {
            assert!(from < record.end.offset && record.end.offset <= segment.end.offset);
        }
    }
}

/// A mutation that a replica accepts must not put an unreadable change into the log.
fn check_mutation(body: Bytes) {
    if let Ok(mutation) = Mutation::decode(body) {
        let mut outboxes = MemoryOutboxes::default();
        outboxes.apply(&mutation);
        assert!(
            outboxes
                .0
                .values()
                .all(|change| round_trip::<Change>(change).is_some())
        );
    }
}
