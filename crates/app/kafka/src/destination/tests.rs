//! Tests with the client's in-process broker. `tests/kafka` has those with a real one.

use super::*;
use krafka::auth::AuthConfig;
use krafka::error::ErrorCode;
use krafka::testing::{ApiKey, Control, FakeBroker};
use quorate_shell::KafkaOptions;
use quorate_sink::{KafkaTopic, Record, RecordKind};

async fn broker() -> FakeBroker {
    let broker = FakeBroker::start().await.unwrap();
    broker.create_topic("orders", 2);
    broker
}

fn sender(broker: &FakeBroker, streams: &[u32]) -> KafkaDestination {
    let options = KafkaOptions {
        topic: KafkaTopic {
            brokers: broker.bootstrap_servers(),
            name: "orders".to_owned(),
        },
        streams: streams.iter().copied().collect(),
        record_bytes_max: 1_000_000,
    };
    KafkaDestination::new(Settings {
        options,
        security: AuthConfig::plaintext(),
    })
}

fn record(value: &str, kind: RecordKind) -> Record {
    Record {
        key: b"1".to_vec(),
        value: value.as_bytes().to_vec(),
        kind,
    }
}

/// Delivers a page whose only record has the cursor as its value.
async fn deliver(
    sender: &mut KafkaDestination,
    cursor: &str,
    kind: RecordKind,
) -> Result<(), SinkError> {
    let mut records = std::iter::once(Ok::<_, SinkError>(record(cursor, kind)));
    let page = Page {
        records: &mut records,
        cursor,
        fence: None,
    };
    sender.deliver(page).await
}

fn committed(broker: &FakeBroker) -> Vec<String> {
    let records = broker.committed_records("orders").unwrap();
    let values = records
        .iter()
        .map(|record| record.value_str().unwrap_or("null"));
    values.map(str::to_owned).collect()
}

#[tokio::test]
async fn next_sender_resumes_at_the_committed_cursor() {
    let broker = broker().await;
    let mut first = sender(&broker, &[]);
    assert_eq!(first.open().await, Ok(None));
    deliver(&mut first, "a", RecordKind::Row).await.unwrap();
    deliver(&mut first, "b", RecordKind::DeletedRow)
        .await
        .unwrap();
    assert_eq!(committed(&broker), ["a", "b", "null"]);
    assert_eq!(sender(&broker, &[]).open().await, Ok(Some("b".to_owned())));
}

#[tokio::test]
async fn event_goes_to_every_partition() {
    let broker = broker().await;
    let mut sender = sender(&broker, &[]);
    sender.open().await.unwrap();
    deliver(&mut sender, "a", RecordKind::Event).await.unwrap();
    let records = broker.committed_records("orders").unwrap();
    let mut partitions: Vec<i32> = records.iter().map(|record| record.partition).collect();
    partitions.sort_unstable();
    assert_eq!(partitions, [0, 1]);
}

#[tokio::test]
async fn page_whose_commit_was_not_answered_is_not_repeated() {
    let broker = broker().await;
    let mut sender = sender(&broker, &[]);
    sender.open().await.unwrap();
    deliver(&mut sender, "a", RecordKind::Row).await.unwrap();
    // This is the state after an attempt that has lost the reply to its commit.
    sender.session = None;
    sender.committed = None;
    deliver(&mut sender, "a", RecordKind::Row).await.unwrap();
    deliver(&mut sender, "b", RecordKind::Row).await.unwrap();
    assert_eq!(committed(&broker), ["a", "b"]);
}

#[tokio::test]
async fn record_that_the_broker_refuses_commits_nothing_and_can_be_repeated() {
    let broker = broker().await;
    let mut sender = sender(&broker, &[]);
    sender.open().await.unwrap();
    broker.on(ApiKey::Produce, |_| {
        Control::Error(ErrorCode::MessageTooLarge)
    });
    let result = deliver(&mut sender, "a", RecordKind::Row).await;
    assert!(
        matches!(&result, Err(SinkError::Refused(message)) if message.contains("max.message.bytes")),
        "{result:?}"
    );
    assert_eq!(committed(&broker), [""; 0]);
    broker.clear_hooks();
    deliver(&mut sender, "a", RecordKind::Row).await.unwrap();
    assert_eq!(committed(&broker), ["a"]);
}

#[tokio::test]
async fn sender_that_was_replaced_adds_nothing() {
    let broker = broker().await;
    let mut old = sender(&broker, &[]);
    old.open().await.unwrap();
    let mut new = sender(&broker, &[]);
    new.open().await.unwrap();
    deliver(&mut new, "b", RecordKind::Row).await.unwrap();

    let fenced = deliver(&mut old, "a", RecordKind::Row).await;
    assert!(
        matches!(fenced, Err(SinkError::Unavailable(_))),
        "{fenced:?}"
    );
    let retried = deliver(&mut old, "a", RecordKind::Row).await;
    assert!(
        matches!(retried, Err(SinkError::Superseded(_))),
        "{retried:?}"
    );
    assert_eq!(committed(&broker), ["b"]);
}

#[tokio::test]
async fn streams_have_their_own_cursors_and_must_not_overlap() {
    let broker = broker().await;
    let mut first = sender(&broker, &[0, 1]);
    first.open().await.unwrap();
    deliver(&mut first, "a", RecordKind::Row).await.unwrap();
    assert_eq!(sender(&broker, &[2, 3]).open().await, Ok(None));
    deliver(&mut first, "b", RecordKind::Row).await.unwrap();
    for streams in [vec![1, 2], vec![]] {
        let result = sender(&broker, &streams).open().await;
        assert!(
            matches!(&result, Err(SinkError::Refused(message)) if message.contains("'0,1'")),
            "{result:?}"
        );
    }
}
