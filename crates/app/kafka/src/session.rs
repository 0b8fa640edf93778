//! One transactional producer, which has fenced all earlier ones of its topic and streams.

use krafka::admin::{CreateTopicsOptions, NewTopic};
use krafka::auth::AuthConfig;
use krafka::consumer::{AutoOffsetReset, IsolationLevel};
use krafka::error::ErrorCode;
use krafka::producer::{DeliveryHandle, TransactionalProducer};
use krafka::{Kafka, KrafkaError, Record};
use quorate_shell::KafkaOptions;
use quorate_sink::{Page, RecordKind, SinkError};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for which the client retries one step by itself. It must not exceed the transaction timeout of a minute.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
const BATCH_BYTES: usize = 256 << 10;
const BUFFER_BYTES: usize = 32 << 20;
const RECORDS_IN_FLIGHT_MAX: usize = 16_384;
/// Only closed segments are compacted, and each session reads the whole cursor topic.
const CURSOR_SEGMENT_BYTES: usize = 16 << 20;
/// The key of the cursor of all streams. Other cursors have a list such as `0,1`.
const ALL_STREAMS: &str = "all";
/// The key of the record that ends the search for a cursor.
const MARKER: &str = "opened";

/// The parameters of all sessions.
pub(crate) struct Settings {
    pub(crate) options: KafkaOptions,
    pub(crate) security: AuthConfig,
}

impl Settings {
    pub(crate) fn cursor_topic(&self) -> String {
        format!("{}.cursor", self.options.topic.name)
    }

    fn cursor_key(&self) -> String {
        if self.options.streams.is_empty() {
            return ALL_STREAMS.to_owned();
        }
        let numbers: Vec<String> = self.options.streams.iter().map(u32::to_string).collect();
        numbers.join(",")
    }

    /// Returns this sender's cursor among those in the cursor topic.
    fn choose_cursor(
        &self,
        mut cursors: BTreeMap<String, String>,
    ) -> Result<Option<String>, SinkError> {
        let own_key = self.cursor_key();
        let cursor = cursors.remove(&own_key);
        // Starting without the cursor of other streams would skip or repeat their changes.
        let overlaps = |key: &str| {
            let is_list = key.split(',').all(|number| number.parse::<u32>().is_ok());
            !is_list
                || own_key == ALL_STREAMS
                || key
                    .split(',')
                    .any(|number| own_key.split(',').any(|own| own == number))
        };
        match cursors.keys().find(|key| overlaps(key)) {
            Some(key) => Err(SinkError::Refused(format!(
                "the Kafka topic {} has a cursor with the key '{key}', which overlaps these streams; \
                 use the same --streams as before, or another topic",
                self.cursor_topic()
            ))),
            None => Ok(cursor),
        }
    }

    fn classify(&self, error: &KrafkaError) -> SinkError {
        let message = format!(
            "cannot write to the Kafka topic {}: {error}",
            self.options.topic.name
        );
        match error {
            KrafkaError::Broker {
                code: ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge,
                ..
            } => SinkError::Refused(format!(
                "{message}; raise the topic's max.message.bytes, or lower --max-record-bytes"
            )),
            KrafkaError::Auth { .. }
            | KrafkaError::Config { .. }
            | KrafkaError::Broker {
                code:
                    ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::SaslAuthenticationFailed
                    | ErrorCode::InvalidTopic
                    | ErrorCode::InvalidRecord
                    | ErrorCode::PolicyViolation
                    | ErrorCode::UnsupportedVersion,
                ..
            } => SinkError::Refused(message),
            _ => SinkError::Unavailable(message),
        }
    }
}

pub(crate) struct Session {
    kafka: Kafka,
    producer: TransactionalProducer,
}

impl Session {
    /// Ends the transaction of any earlier session, and then returns the last committed cursor.
    pub(crate) async fn open(settings: &Settings) -> Result<(Self, Option<String>), SinkError> {
        let classify = |error: KrafkaError| settings.classify(&error);
        let session = Box::pin(Self::connect(settings)).await.map_err(classify)?;
        let cursors = Box::pin(session.read_cursors(settings.cursor_topic()))
            .await
            .map_err(classify)?;
        // A topic that was deleted must not return without the rows before its cursors.
        let is_new = cursors.is_empty();
        let cursor = settings.choose_cursor(cursors)?;
        if is_new {
            let topic = NewTopic::new(&settings.options.topic.name, -1, -1).map_err(classify)?;
            Box::pin(create_compacted(&session.kafka, topic))
                .await
                .map_err(classify)?;
        }
        Ok((session, cursor))
    }

    async fn connect(settings: &Settings) -> krafka::Result<Self> {
        let options = &settings.options;
        let kafka = Kafka::builder(&options.topic.brokers)
            .client_id("quorate")
            .security(settings.security.clone())
            .request_timeout(REQUEST_TIMEOUT)
            .allow_auto_create_topics(false)
            .connect()
            .await?;
        let cursors = NewTopic::new(settings.cursor_topic(), 1, -1)?
            .with_config("segment.bytes", CURSOR_SEGMENT_BYTES.to_string());
        create_compacted(&kafka, cursors).await?;
        let producer = kafka
            .producer()
            .batch_size(BATCH_BYTES.min(options.record_bytes_max))
            .buffer_memory(BUFFER_BYTES.max(2 * options.record_bytes_max))
            .delivery_timeout(STEP_TIMEOUT)
            .max_block(STEP_TIMEOUT)
            .metrics_push(false)
            .build_transactional(format!(
                "quorate-{}-{}",
                options.topic.name,
                settings.cursor_key()
            ))
            .await?;
        Ok(Self { kafka, producer })
    }

    /// Returns the last cursor of each key. It reads up to a marker of its own, because the open transaction of another
    /// sender can hide later commits, and an older cursor would repeat changes.
    async fn read_cursors(&self, topic: String) -> krafka::Result<BTreeMap<String, String>> {
        self.producer.begin()?;
        let marker = Record::new(&topic, "").key(MARKER).partition(0);
        let end = self.producer.send(marker).await?.offset;
        self.producer.commit().await?;
        if end < 0 {
            return Err(KrafkaError::illegal_state(
                "the broker did not report an offset",
            ));
        }
        let consumer = self
            .kafka
            .consumer_without_group()
            .isolation_level(IsolationLevel::ReadCommitted)
            .auto_offset_reset(AutoOffsetReset::Earliest)
            .enable_auto_commit(false)
            .metrics_push(false)
            .build()
            .await?;
        consumer.assign(&topic, vec![0]).await?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut cursors = BTreeMap::new();
        let mut offset = -1;
        while offset < end {
            for record in consumer.poll(POLL_TIMEOUT).await? {
                offset = record.offset;
                let key = text(record.key.as_deref().unwrap_or_default());
                match record.value {
                    Some(cursor) => cursors.insert(key, text(&cursor)),
                    None => cursors.remove(&key),
                };
            }
        }
        consumer.close().await?;
        cursors.remove(MARKER);
        Ok(cursors)
    }

    /// Commits a page with its cursor. After an error, the session must be dropped.
    pub(crate) async fn commit(
        &self,
        settings: &Settings,
        page: Page<'_>,
    ) -> Result<(), SinkError> {
        let classify = |error: KrafkaError| settings.classify(&error);
        self.producer.begin().map_err(classify)?;
        if let Err(error) = Box::pin(self.send_page(settings, page)).await {
            // An open transaction blocks the topic's readers. If this fails, the next session or a timeout ends it.
            let _ = timeout(ABORT_TIMEOUT, Box::pin(self.producer.abort())).await;
            return Err(error);
        }
        Box::pin(self.producer.commit()).await.map_err(classify)
    }

    async fn send_page(&self, settings: &Settings, page: Page<'_>) -> Result<(), SinkError> {
        let classify = |error: KrafkaError| settings.classify(&error);
        let topic = &settings.options.topic.name;
        let mut sends = Sends {
            producer: &self.producer,
            in_flight: VecDeque::new(),
        };
        for record in page.records {
            let record = record?;
            let message = Record::new(topic, record.value).key(record.key);
            match record.kind {
                RecordKind::Row => sends.add(message).await.map_err(classify)?,
                RecordKind::DeletedRow => {
                    // Compaction removes a key only if its last value is null.
                    let tombstone = message.clone().without_value();
                    sends.add(message).await.map_err(classify)?;
                    sends.add(tombstone).await.map_err(classify)?;
                }
                RecordKind::Event => {
                    for info in self
                        .producer
                        .partitions_for(topic)
                        .await
                        .map_err(classify)?
                    {
                        let copy = message.clone().partition(info.partition);
                        sends.add(copy).await.map_err(classify)?;
                    }
                }
            }
        }
        let cursor = Record::new(settings.cursor_topic(), page.cursor.to_owned())
            .key(settings.cursor_key())
            .partition(0);
        sends.add(cursor).await.map_err(classify)?;
        sends.finish().await.map_err(classify)
    }
}

/// The records of a transaction that the brokers have yet to acknowledge.
struct Sends<'a> {
    producer: &'a TransactionalProducer,
    in_flight: VecDeque<DeliveryHandle>,
}

impl Sends<'_> {
    async fn add(&mut self, record: Record) -> krafka::Result<()> {
        if self.in_flight.len() >= RECORDS_IN_FLIGHT_MAX
            && let Some(oldest) = self.in_flight.pop_front()
        {
            let _ = oldest.await?;
        }
        match self.producer.enqueue(record).await {
            Ok(handle) => {
                self.in_flight.push_back(handle);
                Ok(())
            }
            // If an earlier record has failed, only its error has the broker's code.
            Err(error) => self.finish().await.and(Err(error)),
        }
    }

    async fn finish(&mut self) -> krafka::Result<()> {
        let flushed = self.producer.flush().await;
        while let Some(handle) = self.in_flight.pop_front() {
            let _ = handle.await?;
        }
        flushed
    }
}

/// Creates a topic unless it exists. A user who may not create topics gets an error from the first write instead.
async fn create_compacted(kafka: &Kafka, topic: NewTopic) -> krafka::Result<()> {
    let topic = topic.with_config("cleanup.policy", "compact");
    let options = CreateTopicsOptions::default().timeout(STEP_TIMEOUT);
    let results = kafka.admin().create_topics([topic], options).await?;
    match results.into_values().find_map(Result::err) {
        None
        | Some(KrafkaError::Broker {
            code:
                ErrorCode::TopicAlreadyExists
                | ErrorCode::TopicAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed,
            ..
        }) => Ok(()),
        Some(error) => Err(error),
    }
}
