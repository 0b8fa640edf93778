//! Opens sessions and commits pages with librdkafka.

use crate::config::{self, STEP_TIMEOUT};
use crate::errors::{ConnectionErrors, is_refusal};
use quorate_kafka::{Broker, CursorSlot, Cursors};
use quorate_shell::KafkaOptions;
use quorate_sink::{Page, RecordKind, SinkError};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::metadata::MetadataPartition;
use rdkafka::producer::{DeliveryFuture, FutureProducer, FutureRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

const ABORT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
const SHORT_PAUSE: Duration = Duration::from_millis(1);
const RECORDS_IN_FLIGHT_MAX: usize = 16_384;
/// Only closed segments are compacted, and each session reads the whole cursor topic.
const CURSOR_SEGMENT_BYTES: &str = "16777216";
/// The key of the record that ends the search for a cursor.
const MARKER: &[u8] = b"opened";
/// The number of partitions or replicas that stands for the broker's setting.
const BROKER_DEFAULT: i32 = -1;

type Session = FutureProducer<ConnectionErrors>;
type Outgoing<'a> = FutureRecord<'a, [u8], [u8]>;

/// The parameters of all sessions.
pub(crate) struct Kafka {
    options: KafkaOptions,
    slot: CursorSlot,
    errors: ConnectionErrors,
}

impl Kafka {
    pub(crate) fn new(options: KafkaOptions, slot: CursorSlot) -> Self {
        Self {
            options,
            slot,
            errors: ConnectionErrors::default(),
        }
    }

    fn classify(&self, error: &KafkaError) -> SinkError {
        self.errors.classify(&self.options.topic.name, error)
    }

    async fn connect(&self) -> KafkaResult<(Session, Cursors)> {
        let properties = config::producer(&self.options, &self.slot);
        let session: Session = properties.create_with_context(self.errors.clone())?;
        call(&session, |producer| {
            producer.init_transactions(STEP_TIMEOUT)
        })
        .await?;
        let replication = TopicReplication::Fixed(BROKER_DEFAULT);
        let cursor_topic = NewTopic::new(&self.slot.topic, 1, replication)
            .set("segment.bytes", CURSOR_SEGMENT_BYTES)
            // This build of librdkafka cannot read gzip or zstd.
            .set("compression.type", "producer");
        self.create_compacted(cursor_topic).await?;

        // Kafka does not end a transaction in a partition without a leader. The next commit would then include the cursor
        // of a page that was aborted.
        self.begin_with_marker(&session).await?;
        call(&session, |producer| {
            producer.abort_transaction(STEP_TIMEOUT)
        })
        .await?;

        // The open transaction of another sender can hide later commits, and an older cursor would repeat changes.
        let end = self.begin_with_marker(&session).await?;
        call(&session, commit_transaction).await?;
        let properties = config::cursor_reader(&self.options);
        let topic = self.slot.topic.clone();
        let cursors = blocking(move || read_cursors(&properties, &topic, end)).await?;

        // A topic that was deleted must not return without the rows before its cursors.
        if cursors.is_empty() {
            let replication = TopicReplication::Fixed(BROKER_DEFAULT);
            let topic = NewTopic::new(&self.options.topic.name, BROKER_DEFAULT, replication);
            self.create_compacted(topic).await?;
        }
        Ok((session, cursors))
    }

    /// Begins a transaction with a marker in the cursor topic, and returns the marker's offset.
    async fn begin_with_marker(&self, session: &Session) -> KafkaResult<i64> {
        session.begin_transaction()?;
        let marker = self.cursor_record(MARKER, "");
        let delivery = session.send_result(marker).map_err(|(error, _)| error)?;
        offset_of(delivery).await
    }

    /// Creates a topic unless it exists. A user who may not create topics gets an error from the first write instead.
    async fn create_compacted(&self, topic: NewTopic<'_>) -> KafkaResult<()> {
        let admin: AdminClient<DefaultClientContext> =
            config::connection(&self.options).create()?;
        let topic = topic.set("cleanup.policy", "compact");
        let options = AdminOptions::new()
            .request_timeout(Some(STEP_TIMEOUT))
            .operation_timeout(Some(STEP_TIMEOUT / 2));
        let results = admin.create_topics([&topic], &options).await?;
        match results.into_iter().find_map(Result::err) {
            None
            | Some((
                _,
                Code::TopicAlreadyExists
                | Code::TopicAuthorizationFailed
                | Code::ClusterAuthorizationFailed,
            )) => Ok(()),
            Some((_, code)) => Err(KafkaError::AdminOp(code)),
        }
    }

    /// Refuses a cursor topic that deletes old records, because the sink would then silently start again. A user who may
    /// not read the topic's settings gets none.
    async fn check_cursor_topic(&self) -> Result<(), SinkError> {
        let classify = |error: KafkaError| self.classify(&error);
        let admin: AdminClient<DefaultClientContext> = config::connection(&self.options)
            .create()
            .map_err(classify)?;
        let topic = ResourceSpecifier::Topic(&self.slot.topic);
        let options = AdminOptions::new().request_timeout(Some(STEP_TIMEOUT));
        let described = admin.describe_configs([&topic], &options).await;
        let deletes = described
            .map_err(classify)?
            .iter()
            .flatten()
            .filter_map(|settings| settings.get("cleanup.policy")?.value.as_ref())
            .any(|policy| policy.contains("delete"));
        if deletes {
            return Err(SinkError::Refused(format!(
                "the Kafka topic {} could delete the cursor; set its cleanup.policy to compact",
                self.slot.topic
            )));
        }
        Ok(())
    }

    fn cursor_record<'a>(&'a self, key: &'a [u8], cursor: &'a str) -> Outgoing<'a> {
        Outgoing::to(&self.slot.topic)
            .key(key)
            .payload(cursor.as_bytes())
            .partition(0)
    }

    async fn send_page(&self, session: &Session, page: Page<'_>) -> Result<(), SinkError> {
        let classify = |error: KafkaError| self.classify(&error);
        let topic = self.options.topic.name.as_str();
        let mut sends = Sends {
            session,
            in_flight: VecDeque::new(),
        };
        let mut partitions = Vec::new();
        for record in page.records {
            let record = record?;
            let tombstone = || Outgoing::to(topic).key(record.key.as_slice());
            let message = || tombstone().payload(record.value.as_slice());
            match record.kind {
                RecordKind::Row => sends.add(message()).await.map_err(classify)?,
                RecordKind::DeletedRow => {
                    sends.add(message()).await.map_err(classify)?;
                    // Compaction removes a key only if its last value is null.
                    sends.add(tombstone()).await.map_err(classify)?;
                }
                RecordKind::Event => {
                    if partitions.is_empty() {
                        partitions = partitions_of(session, topic).await.map_err(classify)?;
                    }
                    for &partition in &partitions {
                        let copy = message().partition(partition);
                        sends.add(copy).await.map_err(classify)?;
                    }
                }
            }
        }
        let cursor = self.cursor_record(self.slot.key.as_bytes(), page.cursor);
        sends.add(cursor).await.map_err(classify)?;
        sends.finish().await.map_err(classify)
    }
}

impl Broker for Kafka {
    type Session = Session;

    async fn open(&self) -> Result<(Session, Cursors), SinkError> {
        self.errors.clear();
        let result = Box::pin(self.connect()).await;
        let opened = result.map_err(|error| self.classify(&error))?;
        Box::pin(self.check_cursor_topic()).await?;
        Ok(opened)
    }

    async fn commit(&self, session: &Session, page: Page<'_>) -> Result<(), SinkError> {
        let classify = |error: KafkaError| self.classify(&error);
        self.errors.clear();
        session.begin_transaction().map_err(classify)?;
        if let Err(error) = Box::pin(self.send_page(session, page)).await {
            // An open transaction blocks the topic's readers. If this fails, the next session or a timeout ends it.
            let _ = call(session, |producer| {
                producer.abort_transaction(ABORT_TIMEOUT)
            })
            .await;
            return Err(error);
        }
        call(session, commit_transaction).await.map_err(classify)
    }
}

/// The records of a transaction that the brokers have yet to acknowledge.
struct Sends<'a> {
    session: &'a Session,
    in_flight: VecDeque<DeliveryFuture>,
}

impl Sends<'_> {
    async fn add(&mut self, mut record: Outgoing<'_>) -> KafkaResult<()> {
        if self.in_flight.len() >= RECORDS_IN_FLIGHT_MAX {
            self.wait_for_oldest().await?;
        }
        loop {
            match self.session.send_result(record) {
                Ok(delivery) => {
                    self.in_flight.push_back(delivery);
                    return Ok(());
                }
                Err((KafkaError::MessageProduction(Code::QueueFull), unsent)) => {
                    record = unsent;
                    self.wait_for_oldest().await?;
                }
                // If an earlier record has failed, only its error has the broker's code.
                Err((error, _)) => return self.finish().await.and(Err(error)),
            }
        }
    }

    async fn wait_for_oldest(&mut self) -> KafkaResult<()> {
        if let Some(delivery) = self.in_flight.pop_front() {
            if let Err(error) = offset_of(delivery).await {
                return Err(self.cause_of(error).await);
            }
        } else {
            // The client frees a record's space shortly after it has reported the delivery.
            tokio::time::sleep(SHORT_PAUSE).await;
        }
        Ok(())
    }

    /// Returns the error that has caused `error`. When one record fails, the client discards others, also earlier ones.
    async fn cause_of(&mut self, mut error: KafkaError) -> KafkaError {
        while error.rdkafka_error_code() == Some(Code::PurgeQueue)
            && let Some(delivery) = self.in_flight.pop_front()
        {
            error = offset_of(delivery).await.err().unwrap_or(error);
        }
        error
    }

    async fn finish(&mut self) -> KafkaResult<()> {
        while !self.in_flight.is_empty() {
            self.wait_for_oldest().await?;
        }
        Ok(())
    }
}

/// Runs a call that blocks on another thread, because this one renews the member's lease meanwhile.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> KafkaResult<T> + Send + 'static,
) -> KafkaResult<T> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

async fn call<T: Send + 'static>(
    session: &Session,
    work: impl FnOnce(&Session) -> KafkaResult<T> + Send + 'static,
) -> KafkaResult<T> {
    let session = session.clone();
    blocking(move || work(&session)).await
}

/// Waits until the broker has stored a record, and returns its offset.
async fn offset_of(delivery: DeliveryFuture) -> KafkaResult<i64> {
    match delivery.await {
        Ok(Ok(stored)) => Ok(stored.offset),
        Ok(Err((error, _))) => Err(error),
        Err(_) => Err(KafkaError::Canceled),
    }
}

fn commit_transaction(session: &Session) -> KafkaResult<()> {
    // The client pauses for 100 ms before the commit if it has not yet freed the records that it has just reported.
    let started_at = Instant::now();
    while session.in_flight_count() > 0 && started_at.elapsed() < POLL_TIMEOUT {
        std::thread::sleep(SHORT_PAUSE);
    }
    session.commit_transaction(STEP_TIMEOUT)
}

async fn partitions_of(session: &Session, topic: &str) -> KafkaResult<Vec<i32>> {
    let topic = topic.to_owned();
    call(session, move |producer| {
        let client = producer.client();
        let metadata = client.fetch_metadata(Some(&topic), STEP_TIMEOUT)?;
        let Some(described) = metadata.topics().first() else {
            return Err(KafkaError::MetadataFetch(Code::UnknownTopic));
        };
        match (described.error(), described.partitions()) {
            (Some(error), _) => Err(KafkaError::MetadataFetch(error.into())),
            (None, []) => Err(KafkaError::MetadataFetch(Code::UnknownPartition)),
            (None, partitions) => Ok(partitions.iter().map(MetadataPartition::id).collect()),
        }
    })
    .await
}

/// Returns the last cursor of each key, up to the marker at the offset `end`.
fn read_cursors(properties: &ClientConfig, topic: &str, end: i64) -> KafkaResult<Cursors> {
    // A broker need not report the offset of a record that was sent twice.
    if end < 0 {
        return Err(KafkaError::MessageProduction(Code::OffsetOutOfRange));
    }
    let consumer: BaseConsumer = properties.create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning)?;
    consumer.assign(&assignment)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut cursors = Cursors::new();
    let mut last_error = KafkaError::MessageConsumption(Code::OperationTimedOut);
    let mut progressed_at = Instant::now();
    while progressed_at.elapsed() < STEP_TIMEOUT {
        match consumer.poll(POLL_TIMEOUT) {
            Some(Ok(record)) => {
                progressed_at = Instant::now();
                let key = text(record.key().unwrap_or_default());
                match record.payload() {
                    Some(cursor) => cursors.insert(key, text(cursor)),
                    None => cursors.remove(&key),
                };
                if record.offset() >= end {
                    cursors.remove(&text(MARKER));
                    return Ok(cursors);
                }
            }
            Some(Err(error)) => match error.rdkafka_error_code() {
                // The client would skip the records that it cannot decode, which may have the last cursor.
                Some(Code::BadCompression | Code::BadMessage | Code::NotImplemented) => {
                    return Err(error);
                }
                Some(code) if is_refusal(code) => return Err(error),
                // Others concern a single broker, or the unused group.
                _ => last_error = error,
            },
            None => {}
        }
    }
    Err(last_error)
}
