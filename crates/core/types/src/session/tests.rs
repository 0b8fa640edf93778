//! Tests of the token's encoding, of replacing entries, and of the driver's state.

use super::*;
use bytes::Bytes;
use proptest::prelude::*;

const TABLE: Tag = Tag(0x22);

fn entry(partition: i32, holders: &[u32], millis: u64) -> Entry {
    Entry {
        partition: Some(Prefix(partition)),
        table: TABLE,
        epoch: Epoch(9),
        quorum: Quorum::Unknown,
        holders: holders.iter().copied().map(Tag).collect(),
        stamp: Stamp {
            clock: Tag(0xA),
            millis,
        },
    }
}

fn token(entries: Vec<Entry>) -> SessionToken {
    SessionToken {
        cluster: Tag(0x11),
        entries,
        ..SessionToken::default()
    }
}

fn ring_token(partition: i32) -> Token {
    Token::new(i64::from(partition) << 32)
}

/// Acts as a coordinator: expires the entries before `delivered`, and adds one.
fn respond(sent: &[u8], delivered: u64, added: Entry) -> Bytes {
    let mut token = SessionToken::decode(sent).unwrap_or_else(|_| token(Vec::new()));
    token
        .entries
        .retain(|entry| entry.stamp.millis >= delivered);
    token.add(added);
    token.encode()
}

#[test]
fn documented_example_matches_the_encoding() {
    let bytes = token(vec![entry(7, &[0xA, 0xB], 300)]).encode();
    let hex: Vec<_> = bytes[..bytes.len() - 4]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let page = include_str!("../../../../../docs/formats/session-token.md");
    assert!(page.contains(&hex.join(" ")), "{hex:?}");
}

#[test]
fn token_for_one_partition_of_three_replicas_fits_in_64_bytes() {
    let ten_months = 26_000_000_000;
    let pairs = [[0xA, 0xB], [0xB, 0xC], [0xA, 0xC]];
    let entries = pairs.map(|pair| Entry {
        quorum: Quorum::Cluster,
        ..entry(1, &pair, ten_months)
    });
    let bytes = token(entries.to_vec()).encode();
    assert!(bytes.len() <= 64, "{}", bytes.len());
}

#[test]
fn damaged_and_oversized_tokens_are_rejected() {
    let bytes = token(vec![entry(7, &[0xA], 300)]).encode();
    for index in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[index] ^= 1;
        assert!(SessionToken::decode(&changed).is_err());
        assert!(SessionToken::decode(&bytes[..index]).is_err());
    }
    let error = SessionToken::decode(&vec![0; 40_000]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the session token has 40000 bytes, but at most 32768 are allowed"
    );
}

/// **SES1**.
#[test]
fn slice_read_keeps_the_sets_that_it_does_not_imply() {
    let after_read_from = |holders: &[u32]| {
        let mut token = token(vec![entry(1, &[0xA, 0xB], 1)]);
        token.add(entry(1, holders, 2));
        token.entries.len()
    };
    assert_eq!(after_read_from(&[0xA]), 1);
    assert_eq!(after_read_from(&[0xA, 0xC]), 2);
    ProtocolBug::inject(Some(ProtocolBug::ReplaceSessionSets));
    assert_eq!(after_read_from(&[0xA, 0xC]), 1);
    ProtocolBug::inject(None);
}

#[test]
fn token_of_many_tables_stays_decodable_and_covers_all_of_them() {
    let mut token = token(Vec::new());
    for table in 1..=2_000 {
        token.add(Entry {
            table: Tag(table),
            ..entry(1, &[table], 1)
        });
    }
    let entries = SessionToken::decode(&token.encode()).unwrap().entries;
    let is_covered = |table| {
        entries
            .iter()
            .any(|it| it.applies_to(Tag(table), TokenRange::FULL))
    };
    assert!((1..=2_000).all(is_covered));
}

#[test]
fn concurrent_responses_merge_without_reviving_expired_entries() {
    let mut state = SessionState::resume(&token(vec![entry(1, &[0xA], 1)]).encode());
    let sent = state.token_for(None);
    let added = [entry(2, &[0xB], 5), entry(3, &[0xC], 6)];
    state
        .merge(&sent, &respond(&sent, 2, added[0].clone()))
        .unwrap();
    state
        .merge(&sent, &respond(&sent, 0, added[1].clone()))
        .unwrap();
    assert_eq!(
        SessionToken::decode(&state.export()).unwrap().entries,
        added
    );
}

#[test]
fn busy_session_sends_small_tokens_and_expires_old_partitions() {
    let (mut state, mut bytes) = (SessionState::default(), 0);
    let partition_at = |millis: u64| (millis as i32).wrapping_mul(0x61C8_8647);
    for millis in 0..20_000 {
        let partition = partition_at(millis);
        let sent = state.token_for(Some(ring_token(partition)));
        let returned = respond(
            &sent,
            millis.saturating_sub(1_000),
            entry(partition, &[0xA], millis),
        );
        state.merge(&sent, &returned).unwrap();
        bytes += returned.len();
    }
    assert!(bytes / 20_000 <= 64, "{bytes}");
    assert!(state.entry_count() < 2_500, "{}", state.entry_count());
    for millis in 19_000..20_000 {
        let partition = partition_at(millis);
        let sent = SessionToken::decode(&state.token_for(Some(ring_token(partition)))).unwrap();
        assert!(sent.entries.contains(&entry(partition, &[0xA], millis)));
        assert_eq!(
            sent.check_covers(TokenRange::only(ring_token(partition))),
            Ok(())
        );
        assert!(needs_whole_token(
            &sent.check_covers(TokenRange::FULL).unwrap_err().into()
        ));
    }
    let summary = SessionToken::decode(&state.export()).unwrap().entries;
    assert_eq!(summary, [entry(0, &[], 19_999).for_whole_table()]);
}

#[test]
fn driver_reports_that_it_is_full_when_nothing_expires() {
    let mut state = SessionState::default();
    for partition in 0..state::CAPACITY as i32 {
        state
            .merge(&[], &respond(&[], 0, entry(partition, &[0xA], 1)))
            .unwrap();
    }
    assert!(
        SessionToken::decode(&state.token_for(None))
            .unwrap()
            .is_full
    );
}

#[test]
fn invalid_resumed_token_reaches_the_server_unchanged() {
    assert_eq!(
        SessionState::resume(b"nonsense").token_for(None),
        "nonsense"
    );
}

fn entries() -> impl Strategy<Value = Entry> {
    let holders = prop::collection::vec(1..300_u32, 0..=HOLDERS_MAX);
    (-1..3_i32, holders, 0..3_usize, any::<u32>()).prop_map(
        |(partition, holders, quorum, millis)| Entry {
            partition: (partition != 0).then_some(Prefix(partition)),
            quorum: [Quorum::Unknown, Quorum::Cluster, Quorum::Datacenter(Tag(5))][quorum],
            ..entry(partition, &holders, millis.into())
        },
    )
}

proptest! {
    #[test]
    fn token_round_trips(entries in prop::collection::vec(entries(), 0..80), only in any::<Option<i32>>()) {
        let token = SessionToken { only: only.map(Prefix), ..token(entries) };
        prop_assert_eq!(SessionToken::decode(&token.encode()), Ok(token));
    }

    #[test]
    fn arbitrary_bytes_with_a_checksum_are_rejected_or_round_trip(body in any::<Vec<u8>>()) {
        let mut bytes = vec![0x10, 0x80, 0, 0, 1];
        bytes.extend(body);
        let checksum = codec::checksum(&bytes);
        bytes.extend(checksum);
        if let Ok(token) = SessionToken::decode(&bytes) {
            prop_assert_eq!(SessionToken::decode(&token.encode()), Ok(token));
        }
    }
}
