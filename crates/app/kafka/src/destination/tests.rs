//! Tests with a model of Kafka's transactions. `tests/kafka` has those with a real broker.

use super::*;
use quorate_shell::KafkaOptions;
use quorate_sink::{KafkaTopic, Record, RecordKind};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::ready;

#[derive(Clone, Copy, PartialEq)]
enum Loss {
    Request,
    Reply,
}

#[derive(Default)]
struct Cluster {
    /// The number of the newest session of each cursor key.
    epochs: BTreeMap<String, u32>,
    cursors: Cursors,
    values: Vec<String>,
    /// The fault of the next commit.
    loss: Option<Loss>,
}

struct Connection<'a> {
    cluster: &'a RefCell<Cluster>,
    key: String,
}

impl Broker for Connection<'_> {
    type Session = u32;

    fn open(&self) -> impl Future<Output = Result<(u32, Cursors), SinkError>> {
        let mut cluster = self.cluster.borrow_mut();
        let cursors = cluster.cursors.clone();
        let epoch = cluster.epochs.entry(self.key.clone()).or_default();
        *epoch += 1;
        ready(Ok((*epoch, cursors)))
    }

    fn commit(&self, epoch: &u32, page: Page<'_>) -> impl Future<Output = Result<(), SinkError>> {
        let mut cluster = self.cluster.borrow_mut();
        let loss = cluster.loss.take();
        let is_fenced = cluster.epochs[&self.key] != *epoch;
        if !is_fenced && loss != Some(Loss::Request) {
            for record in page.records {
                let value = String::from_utf8(record.unwrap().value).unwrap();
                cluster.values.push(value);
            }
            let cursor = page.cursor.to_owned();
            cluster.cursors.insert(self.key.clone(), cursor);
        }
        ready(if is_fenced || loss.is_some() {
            Err(unavailable())
        } else {
            Ok(())
        })
    }
}

fn unavailable() -> SinkError {
    SinkError::Unavailable("no reply".to_owned())
}

fn sender<'a>(cluster: &'a RefCell<Cluster>, streams: &[u32]) -> KafkaDestination<Connection<'a>> {
    let slot = CursorSlot::of(&KafkaOptions {
        topic: KafkaTopic {
            brokers: "broker:9092".to_owned(),
            name: "orders".to_owned(),
        },
        streams: streams.iter().copied().collect(),
        record_bytes_max: 1_000_000,
    });
    let key = slot.key.clone();
    KafkaDestination::new(Connection { cluster, key }, slot)
}

/// Delivers a page whose only record has the cursor as its value.
async fn deliver(sender: &mut impl Destination, cursor: &str) -> Result<(), SinkError> {
    let mut records = std::iter::once(Ok::<_, SinkError>(Record {
        key: b"1".to_vec(),
        value: cursor.as_bytes().to_vec(),
        kind: RecordKind::Row,
    }));
    let page = Page {
        records: &mut records,
        cursor,
        fence: None,
    };
    sender.deliver(page).await
}

#[tokio::test]
async fn next_sender_resumes_at_the_committed_cursor() {
    let cluster = RefCell::default();
    let mut first = sender(&cluster, &[]);
    assert_eq!(first.open().await, Ok(None));
    deliver(&mut first, "a").await.unwrap();
    deliver(&mut first, "b").await.unwrap();
    let mut second = sender(&cluster, &[]);
    assert_eq!(second.open().await, Ok(Some("b".to_owned())));
}

#[tokio::test]
async fn page_is_committed_once_whether_its_request_or_its_reply_is_lost() {
    for loss in [Loss::Request, Loss::Reply] {
        let cluster = RefCell::default();
        let mut sender = sender(&cluster, &[]);
        sender.open().await.unwrap();
        for cursor in ["a", "b"] {
            cluster.borrow_mut().loss = Some(loss);
            assert_eq!(deliver(&mut sender, cursor).await, Err(unavailable()));
            deliver(&mut sender, cursor).await.unwrap();
        }
        assert_eq!(cluster.borrow().values, ["a", "b"]);
    }
}

#[tokio::test]
async fn sender_that_was_replaced_adds_nothing() {
    let cluster = RefCell::default();
    let mut old = sender(&cluster, &[]);
    old.open().await.unwrap();
    let mut new = sender(&cluster, &[]);
    new.open().await.unwrap();
    deliver(&mut new, "b").await.unwrap();

    assert_eq!(deliver(&mut old, "a").await, Err(unavailable()));
    let retried = deliver(&mut old, "a").await;
    assert!(
        matches!(retried, Err(SinkError::Superseded(_))),
        "{retried:?}"
    );
    assert_eq!(cluster.borrow().values, ["b"]);
}

#[tokio::test]
async fn streams_have_their_own_cursors_and_must_not_overlap() {
    let cluster = RefCell::default();
    let mut first = sender(&cluster, &[0, 1]);
    first.open().await.unwrap();
    deliver(&mut first, "a").await.unwrap();
    assert_eq!(sender(&cluster, &[2, 3]).open().await, Ok(None));
    deliver(&mut first, "b").await.unwrap();
    for streams in [vec![1, 2], vec![]] {
        let result = sender(&cluster, &streams).open().await;
        assert!(
            matches!(&result, Err(SinkError::Refused(message)) if message.contains("'0,1'")),
            "{result:?}"
        );
    }
}
