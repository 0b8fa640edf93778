//! Tests that a page that is written in parts is the same message as one that is written at once.

use super::*;
use crate::changes::writer::{CHUNK_BYTES, Measured};
use crate::framing::PREFIX_BYTES;
use prost::Message;
use quorate_cluster::{Level, Metadata, Node, NodeChange, NodeState, Transformation};
use quorate_data::change::{Change, Images};
use quorate_data::field::Trailing;
use quorate_data::key::ONLY_ROW_SUFFIX;
use quorate_data::{Cell, CellState, Entry, Row};
use quorate_feed::{ChangeId, Cursor, Place};
use quorate_query::Plan;
use quorate_request::{LoggedChange, Reservation};
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, NowInSeconds};
use quorate_value::encode_elements;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc;
use uuid::Uuid;

fn table() -> Arc<TableSchema> {
    let endpoint = |port| Endpoint {
        host: "10.0.0.1".to_owned(),
        port,
    };
    let first = Transformation::Nodes(NodeChange::Initialize {
        cluster_id: ClusterId(Uuid::from_u128(1)),
        cluster_name: "test".to_owned(),
        first: Node {
            host_id: HostId(Uuid::from_u128(1)),
            internode: endpoint(7000),
            client: endpoint(9000),
            native: None,
            datacenter: "dc1".to_owned(),
            rack: "r1".to_owned(),
            state: NodeState::Normal,
            tokens: BTreeSet::new(),
            build: Level::NEWEST.build("test"),
        },
        num_tokens: 4,
    });
    let mut metadata = Metadata::empty("test").apply(&first).unwrap().0;
    for text in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE ks.t (k int PRIMARY KEY, b blob, f frozen<list<text>>, l list<text>, t text) \
         WITH cdc = {'enabled': true, 'preimage': true, 'postimage': true}",
    ] {
        let Plan::Schema(plan) = quorate_query::prepare(text, &metadata, None).unwrap().plan else {
            panic!("{text} is not a schema statement");
        };
        let change = plan.transformation(Uuid::from_u128(2), 1);
        metadata = metadata.apply(&change).unwrap().0;
    }
    metadata.table("ks", "t").unwrap().clone()
}

/// Returns a page with one change, its current row and its images, which have a large value of each kind.
fn page(blob_bytes: usize) -> ChangePage {
    let table = table();
    let text = Bytes::from("x".repeat(LARGE_BYTES));
    let short = Bytes::from_static(b"short");
    let cell = |name: &str, path: Option<u8>, value: Bytes| Cell {
        column: table.column(name).unwrap().id,
        path: path.map(|byte| Bytes::from(vec![byte])),
        timestamp: 5,
        state: CellState::Live(value),
    };
    let mut cells = vec![
        cell("b", None, vec![7; blob_bytes].into()),
        cell("f", None, encode_elements(&[text.clone(), short.clone()])),
        cell("l", Some(1), short),
        cell("l", Some(2), text.clone()),
        cell("t", None, text),
    ];
    cells.sort_by_key(|cell| cell.column);
    let row = Row {
        cells,
        ..Row::default()
    };
    let entries = [Entry {
        suffix: Bytes::from_static(&ONLY_ROW_SUFFIX),
        fragment: row.encode(),
    }];
    let stored = Change {
        epoch: Epoch::NONE,
        key: Bytes::from_static(&[0, 0, 0, 1]),
        entries: entries.to_vec(),
        transaction: None,
        images: Trailing(Some(Images {
            now: NowInSeconds(0),
            before: Vec::new(),
            until: None,
        })),
    };
    let mut partition = RawPartition::new(stored.key.clone(), entries.to_vec())
        .with_current(&entries, NowInSeconds(0));
    let decoder = ChangeDecoder::with_masks(&table, false);
    decoder.add_images(&mut partition, &stored).unwrap();
    drop(decoder);
    let change = LoggedChange {
        id: ChangeId::first_at(1),
        stream: 0,
        end: Place { offset: 1, time: 1 },
        transaction: None,
        partition,
        has_more_rows: false,
    };
    ChangePage {
        hides_values: false,
        resolved_micros: None,
        events: vec![ChangeEvent::Change(change), ChangeEvent::ScanFinished],
        cursor: Cursor {
            table: table.id,
            feed: Epoch::NONE,
            epoch: Epoch::NONE,
            truncated: Epoch::NONE,
            streams: Vec::new(),
            scan: None,
            lookup: None,
            rescans: Trailing::default(),
            watermark_max_secs: Trailing::default(),
        },
        is_caught_up: false,
        is_last: false,
        held: Reservation::default(),
        table,
    }
}

/// Returns the response from both passes, and whether the first has kept it.
async fn encode(encoder: &PageEncoder<'_>) -> (proto::ChangesResponse, bool) {
    let mut writer = MessageWriter::measuring();
    encoder.write(&mut writer).await.unwrap();
    let Measured { lengths, message } = writer.finish_measuring().unwrap();
    let (pages, mut chunks) = mpsc::channel(1_000);
    let mut writer = MessageWriter::sending(lengths, &pages);
    encoder.write(&mut writer).await.unwrap();
    let mut sent = Vec::new();
    while let Ok((chunk, _)) = chunks.try_recv() {
        let chunk = chunk.unwrap().0;
        assert!(encoder.large_bytes > LARGE_BYTES || chunk.len() < 3 * CHUNK_BYTES);
        sent.extend(chunk);
    }
    sent.extend(writer.finish_sending().0);
    assert!(message.as_ref().is_none_or(|kept| *kept == sent));
    let (prefix, body) = sent.split_at(PREFIX_BYTES);
    assert_eq!(prefix[1..], (body.len() as u32).to_be_bytes());
    let response = proto::ChangesResponse::decode(body).unwrap();
    (response, message.is_some())
}

#[tokio::test]
async fn large_row_is_sent_in_chunks_as_the_same_message() {
    let without_events = proto::ChangesResponse {
        cursor: "cursor".to_owned(),
        ..Default::default()
    };
    for (blob_bytes, format) in [
        (3 << 20, ValueFormat::Wire),
        (1, ValueFormat::Typed),
        (1, ValueFormat::Packed),
    ] {
        let page = page(blob_bytes);
        let mut encoder = PageEncoder::new(&page, &without_events, format);
        let (in_parts, is_kept) = encode(&encoder).await;
        assert_eq!(is_kept, blob_bytes == 1);
        encoder.large_bytes = usize::MAX;
        let is_same = encode(&encoder).await.0 == in_parts;
        assert!(is_same, "{format:?}");
        assert_eq!((in_parts.events.len(), &*in_parts.cursor), (2, "cursor"));
        let Some(Event::Change(change)) = &in_parts.events[0].event else {
            panic!("the first event is not a change");
        };
        let partition = change.partition.as_ref().unwrap();
        let row = &partition.rows[0];
        assert_eq!((partition.key.len(), row.cells.len()), (1, 5));
        assert_eq!(row.current.as_ref().unwrap().values.len(), 5);
        assert_eq!(row.before, Some(proto::RowImage::default()));
        let is_current = row.after.as_ref().unwrap().row == row.current;
        assert!(is_current, "{format:?}");
    }
}
