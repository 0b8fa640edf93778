//! Tests that commands, replies and positions round-trip through their encodings.

use super::*;
use crate::fragment::samples::*;
use crate::key::row_suffix;
use crate::partition::test_support::*;
use proptest::collection::vec;
use proptest::prelude::*;

const FORMAT: &str = include_str!("../../../../../../docs/formats/read-reply.md");

fn position() -> Position {
    Position {
        token: Token::of_key(b"a"),
        key: Bytes::from_static(b"a"),
        suffix: row_suffix(&[0x38]),
        rows_seen: 1,
    }
}

#[test]
fn encoding_matches_documented_examples() {
    let command = ReadCommand {
        choice: None,
        table: TableId(Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10)),
        epoch: Epoch(300),
        now: NowInSeconds(1_700_000_060),
        purge_before_secs: 1_699_136_060,
        target: ReadTarget::Partition(Bytes::from_static(b"a")),
        slices: vec![Slice::everything()],
        reversed: false,
        purpose: ReadPurpose::Client,
        limits: Limits {
            rows: 100,
            rows_per_partition: u32::MAX,
            reply_bytes: ReadBudget::new(1 << 20),
            tombstones: 100_000,
        },
        after: None,
        cells: None,
        omitted_rows_max: 0,
    };
    let bytes = command.encode();
    assert_eq!(bytes, example(FORMAT, "command"), "{:02x?}", &bytes[..]);
    assert_eq!(ReadCommand::decode(bytes), Ok(command.clone()));
    let at = 1_700_000_000_000_000;
    let reply = DataReply {
        scanned: crate::ScanCounts::NONE,
        charge: crate::read::Charge::default(),
        chosen: None,
        partitions: vec![PartitionData {
            key: Bytes::from_static(b"a"),
            entries: vec![Entry {
                suffix: row_suffix(&[0x38]),
                fragment: insert(at, [live(3, at, b"blue")]).encode(),
            }],
        }],
        stopped_at: Some(position()),
        is_partial: false,
        omitted: OmittedRows::NONE,
    };
    let bytes = reply.encode();
    assert_eq!(bytes, example(FORMAT, "reply"), "{:02x?}", &bytes[..]);
    assert_eq!(DataReply::decode(bytes), Ok(reply.clone()));
    let bytes = position().encode();
    assert_eq!(bytes, example(FORMAT, "position"), "{:02x?}", &bytes[..]);
    assert_eq!(Position::decode(bytes), Ok(position()));
    let digest = reply.digest(&command);
    assert_eq!(
        digest.encode()[..],
        example(FORMAT, "digest"),
        "{digest:02x?}"
    );
    assert_eq!(RowDigest::decode(&digest.encode()), Ok(digest));
}

#[test]
fn purpose_is_encoded_as_the_tombstone_limit() {
    // The limit is followed only by the byte that says that there is no position.
    for (command, ending) in [
        (everything(), [0xff, 0xff, 0xff, 0xff, 0x0f, 0]),
        (
            everything().for_client(u32::MAX),
            [0xfe, 0xff, 0xff, 0xff, 0x0f, 0],
        ),
    ] {
        let bytes = command.encode();
        assert!(bytes.ends_with(&ending), "{:02x?}", &bytes[..]);
        assert_eq!(ReadCommand::decode(bytes), Ok(command));
    }
}

#[test]
fn client_read_whose_limits_are_raised_does_not_become_maintenance() {
    let mut command = everything().for_client(u32::MAX / 2);
    command.limits.reply_bytes = ReadBudget::new(1 << 10);
    command.read_at_once(1 << 20);
    let received = ReadCommand::decode(command.encode()).unwrap();
    assert_eq!(received.limits.tombstones, u32::MAX);
    assert_eq!(received.purpose, ReadPurpose::Client);
}

#[test]
fn slices_that_overlap_or_descend_are_refused_and_empty_ones_are_not_sent() {
    let bound = |byte: u8, inclusive| Bound::starting(&framed(&[byte]), inclusive);
    let slice = |from: u8, to: u8| Slice {
        start: bound(from, true),
        end: bound(to, true),
    };
    let decode = |slices: Vec<Slice>| {
        let command = ReadCommand {
            slices,
            ..everything()
        };
        ReadCommand::decode(command.encode())
    };
    assert!(decode(vec![slice(1, 2), slice(2, 3)]).is_ok());
    assert!(decode(vec![slice(1, 3), slice(2, 4)]).is_err());
    assert!(decode(vec![slice(2, 3), slice(1, 2)]).is_err());
    assert_eq!(decode(vec![slice(2, 1)]).unwrap().slices, []);
}

proptest! {
    #[test]
    fn messages_round_trip_and_truncations_are_rejected(
        mutations in any_mutations(), command in any_command(), limits in any_limits(),
    ) {
        let test = crate::read::Test {
            source: crate::read::Source::Static(crate::ColumnId(3)),
            folding: crate::text::Folding::NONE,
            part: crate::read::PredicateTarget::Path(Bytes::from_static(b"path")),
            cql_type: quorate_value::Scalar::Int.into(),
            comparison: crate::read::Comparison::Between(None, Some((Bytes::from_static(b"v"), true))),
        };
        let choice = limits.rows.is_multiple_of(2).then(|| ReplicaFilter {
            tests: vec![test],
            indexed: u8::from(limits.rows > 3),
            wanted: if limits.rows > 5 { crate::read::ReadOutput::Count } else { crate::read::ReadOutput::Keys },
            has_static_rows: true,
            is_compared: true,
            rows_read_max: 300,
        });
        let command = ReadCommand { limits, after: Some(position()), choice, ..command };
        let bytes = command.encode();
        prop_assert_eq!(&ReadCommand::decode(bytes.clone()).unwrap(), &command);
        for length in 0..bytes.len() {
            prop_assert!(ReadCommand::decode(bytes.slice(..length)).is_err());
        }
        let reply = crate::partition::read(&Store::of(&mutations), &command).unwrap();
        let bytes = reply.encode();
        prop_assert_eq!(&DataReply::decode(bytes.clone()).unwrap(), &reply);
        for length in 0..bytes.len() {
            prop_assert!(DataReply::decode(bytes.slice(..length)).is_err());
        }
    }

    #[test]
    fn corrupt_read_messages_never_cause_a_panic(
        mutations in any_mutations(), command in any_command(),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
        random in vec(any::<u8>(), 0..30),
    ) {
        let changed = |bytes: Bytes| {
            let mut bytes = bytes.to_vec();
            for (index, byte) in &changes {
                let index = index.index(bytes.len());
                bytes[index] = *byte;
            }
            Bytes::from(bytes)
        };
        let store = Store::of(&mutations);
        let reply = store.read(&command);
        let messages = [random, vec![VERSION; 1]].map(Bytes::from);
        for bytes in messages.into_iter().chain([changed(command.encode())]) {
            let _ = Position::decode(bytes.clone());
            let _ = RowDigest::decode(&bytes);
            if let Ok(command) = ReadCommand::decode(bytes) {
                let _ = crate::partition::read(&store, &command);
                let _ = crate::read::merge_replies(&command, std::slice::from_ref(&reply));
            }
        }
        if let Ok(corrupt) = DataReply::decode(changed(reply.encode())) {
            let _ = corrupt.digest(&command);
            let _ = crate::read::merge_replies(&command, &[corrupt.clone(), reply]);
            for partition in &corrupt.partitions {
                let _ = crate::read::live_rows(partition, command.now);
            }
        }
    }
}
