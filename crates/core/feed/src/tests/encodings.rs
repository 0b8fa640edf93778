//! Tests of the encodings of cursors and messages.

use super::*;
use quorate_data::Position;
use quorate_data::field::Trailing;
use quorate_data::outbox::OutboxId;
use quorate_types::Token;

fn cursor() -> Cursor {
    let position = Position {
        token: Token::of_key(b"key"),
        key: "key".into(),
        suffix: Bytes::new(),
        rows_seen: 3,
    };
    Cursor {
        truncated: Epoch(300),
        streams: vec![
            (2, Place::default()),
            (
                63,
                Place {
                    offset: 1 << 40,
                    time: u64::MAX,
                },
            ),
        ],
        scan: Some(Resume {
            stream: 2,
            after: None,
        }),
        lookup: Some(Resume {
            stream: 63,
            after: Some(position),
        }),
        ..first_cursor(1)
    }
}

#[test]
fn cursor_keeps_the_text_that_consumers_have_stored() {
    let text = "AQAAAAAAAAAAAAAAAAAAAAABAawCAgIAAD-AgICAgCD___________8BAQIAAT8BDwEg-IfzAR0-vANrZXkAA1hjh54";
    assert_eq!(cursor().encode(), text);
    assert_eq!(Cursor::decode(text), Ok(cursor()));
}

#[test]
fn cursor_that_is_cut_or_altered_anywhere_is_malformed() {
    let text = cursor().encode();
    for at in 0..text.len() {
        let (before, after) = (&text[..at], &text[at + 1..]);
        let altered = (' '..='z')
            .chain(['é'])
            .map(|other| format!("{before}{other}{after}"));
        let resized = [
            before.to_owned(),
            after.to_owned(),
            format!("{before}{after}"),
            format!("{text}{after}A"),
        ];
        for bad in altered.chain(resized).filter(|bad| *bad != text) {
            assert_eq!(
                Cursor::decode(&bad),
                Err(FeedError::MalformedCursor),
                "{bad}"
            );
        }
    }
}

#[test]
fn inconsistent_cursor_is_malformed_despite_its_checksum() {
    let with_streams = |streams: &[u8]| Cursor {
        streams: streams
            .iter()
            .map(|stream| (*stream, Place::default()))
            .collect(),
        ..cursor()
    };
    for bad in [
        first_cursor(0),
        with_streams(&[63, 2]),
        with_streams(&[2, 2, 63]),
        with_streams(&[2]),
        with_streams(&[63]),
    ] {
        assert_eq!(
            Cursor::decode(&bad.encode()),
            Err(FeedError::MalformedCursor),
            "{bad:?}"
        );
    }
}

fn check_encoding<T: Field + PartialEq + std::fmt::Debug>(value: &T) {
    let bytes = value.to_bytes();
    assert_eq!(T::parse(&bytes).as_ref(), Some(value));
    assert_eq!(T::parse(&[&bytes[..], &[0]].concat().into()), None);
    for length in 0..bytes.len() {
        assert_eq!(T::parse(&bytes.slice(..length)), None, "{length}");
    }
}

#[test]
fn messages_round_trip_and_fail_if_cut_or_extended() {
    let changes = [change(5, 1, b"a"), change(6, 1, b"b")];
    let append = Log::default()
        .publish(&batch_of(changes.clone()), CONTEXT)
        .unwrap();
    check_encoding(&append.swap);
    check_encoding(&Request {
        epoch: Epoch(3),
        heads: vec![Announcement {
            log: TABLE,
            stream: 4,
            head: append.head,
        }],
        pulls: vec![Pull {
            table: TABLE,
            outbox: OutboxId {
                feed: Epoch(2),
                stream: 4,
            },
            release: append.ids,
            query: Some(OutboxQuery::any(9)),
        }],
        barrier: Some(TABLE),
        precedes_scan: true,
        extension: Trailing::default(),
    });
    check_encoding(&Reply {
        epoch: Epoch(3),
        offers: vec![None, Some(offer_of(changes, 7, 0))],
        is_drained: true,
        copies_since: Trailing::default(),
        repairs: Trailing::default(),
    });
}

#[test]
fn survey_and_wakeups_follow_the_fields_of_format_level_5() {
    let mut request = Request::survey(Epoch(0), vec![TABLE]);
    request.extension.0.wakeups.push((TABLE, 3));
    assert_eq!(Request::default().to_bytes(), [0; 5][..]);
    assert!(request.to_bytes().starts_with(&[0, 0, 0, 0, 0, 1]));
    assert_eq!(Request::parse(&request.to_bytes()), Some(request));
}

#[test]
fn cursor_keeps_its_rescans_and_merges_many_into_their_stream() {
    let mut cursor = cursor();
    cursor.rescan_partition(2, Token::new(-1));
    cursor.rescan_partition(2, Token::new(-1));
    assert_eq!(cursor.rescans.0.len(), 1);
    cursor.watermark_max_secs.0 = 1_000;
    assert_eq!(Cursor::decode(&cursor.encode()).as_ref(), Ok(&cursor));
    for token in 0..1_000 {
        cursor.rescan_partition(63, Token::new(token));
    }
    let tokens: Vec<_> = cursor.rescans.0.iter().map(|rescan| rescan.token).collect();
    assert_eq!(tokens, [Some(-1), None]);
}
