//! Reads records on a thread of its own: fields to values, rows grouped by partition.
//!
//! Rows of one partition that stand near each other are written as one unlogged batch, which costs
//! the cluster one write. Each row has its own write timestamp, later ones higher, so that of rows
//! with one key the last in the file wins, whatever order they are written in, and so that a
//! repeated write changes nothing. Counters have no timestamps: each row goes alone.
//!
//! # Invariants
//!
//! * **CS1** Every record from the first that is wanted on is sent once: in a group, or as bad.
//! * **CS2** Of two rows the later has the higher timestamp.
//! * **CS3** However large the file and its records are, a load holds little of it: [`RECORD_BYTES_MAX`] while
//!   reading, [`BYTES_IN_FLIGHT_MAX`] of what was read.

use super::options::CopyOptions;
use super::values::Field;
use csv::ByteRecord;
use csv::ReaderBuilder;
use quorate_client::PreparedStatement;
use quorate_client::REQUEST_BYTES_MAX;
use quorate_client::Token;
use quorate_client::Value;
use quorate_client::Values;
use std::collections::HashMap;
use std::io;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::time::Instant;
use std::time::SystemTime;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::Semaphore;
use tokio::sync::mpsc;

/// Bytes of fields that a batch may have.
const BATCH_BYTES_MAX: usize = 32 << 10;
/// Bytes that a record may have. A value's text is longer than the value, but not so much that more could be
/// written.
pub(super) const RECORD_BYTES_MAX: usize = 4 * REQUEST_BYTES_MAX;
/// Bytes of records that were read and are not settled. A larger record goes alone.
const BYTES_IN_FLIGHT_MAX: usize = REQUEST_BYTES_MAX;
/// What a record takes besides its fields, about.
const ROW_BYTES: usize = 256;

/// A row to write.
#[derive(Debug)]
pub(super) struct ImportRow {
    /// Counts the records, without a header.
    pub(super) index: u64,
    /// As it stood in the file, should it fail.
    pub(super) record: ByteRecord,
    pub(super) values: Values,
}

/// What the reader finds.
#[derive(Debug)]
pub(super) enum Event {
    /// Rows of one partition, or one row.
    Rows(Vec<ImportRow>),
    /// A record that is no row of the table.
    Bad {
        index: u64,
        record: ByteRecord,
        why: String,
    },
}

impl Event {
    fn bytes(&self) -> usize {
        let bytes = |record: &ByteRecord| ROW_BYTES + record.as_slice().len();
        match self {
            Self::Rows(rows) => rows.iter().map(|row| bytes(&row.record)).sum(),
            Self::Bad { record, .. } => bytes(record),
        }
    }
}

/// What it finds goes here, when there is room for it (**CS3**).
pub(super) struct Events {
    sender: mpsc::Sender<(Event, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    runtime: Handle,
}

impl Events {
    /// Whoever takes an event drops what comes with it when the event is settled.
    pub(super) fn channel() -> (Self, mpsc::Receiver<(Event, OwnedSemaphorePermit)>) {
        let (sender, events) = mpsc::channel(64);
        let room = Arc::new(Semaphore::new(BYTES_IN_FLIGHT_MAX));
        let runtime = Handle::current();
        (
            Self {
                sender,
                room,
                runtime,
            },
            events,
        )
    }

    /// Gives back whether somebody wants more.
    fn send(&self, event: Event) -> bool {
        let bytes = event.bytes().min(BYTES_IN_FLIGHT_MAX);
        let room =
            Arc::clone(&self.room).acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        let room = self.runtime.block_on(room);
        room.is_ok_and(|room| self.sender.blocking_send((event, room)).is_ok())
    }
}

/// Reads CSV by a COPY's options.
pub(super) struct Records(csv::Reader<Bounded>);

/// A source that ends with an error where the record that is being read gets too long.
struct Bounded {
    source: Box<dyn Read + Send>,
    /// Bytes that may still be read.
    left: u64,
}

impl Read for Bounded {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::Error::other(format!(
                "more than {} MiB without an end: is a quote missing?",
                RECORD_BYTES_MAX >> 20
            )));
        }
        let count = self.source.by_ref().take(self.left).read(buffer)?;
        self.left -= count as u64;
        Ok(count)
    }
}

impl Records {
    /// The next record, if there is one.
    fn next(&mut self) -> Result<Option<ByteRecord>, String> {
        let line = self.0.position().line();
        self.0.get_mut().left = RECORD_BYTES_MAX as u64;
        let mut record = ByteRecord::new();
        match self.0.read_byte_record(&mut record) {
            Ok(is_one) => Ok(is_one.then_some(record)),
            Err(error) => Err(format!("the record that begins in line {line}: {error}")),
        }
    }

    /// Bytes read so far.
    fn position(&self) -> u64 {
        self.0.position().byte()
    }
}

/// Opens CSV; with HEADER its first record comes along.
pub(super) fn open(
    source: Box<dyn Read + Send>,
    options: &CopyOptions,
) -> Result<(Records, Option<ByteRecord>), String> {
    let source = Bounded { source, left: 0 };
    let records = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(options.delimiter)
        .quote(options.quote)
        .escape((options.escape != options.quote).then_some(options.escape))
        .comment(options.comment)
        .buffer_capacity(256 << 10)
        .from_reader(source);
    let mut records = Records(records);
    let header = if options.header {
        records.next()?
    } else {
        None
    };
    Ok((records, header))
}

/// What is read, and how.
pub(super) struct Plan {
    pub(super) statement: PreparedStatement,
    /// One for each field of a record, with the place of its marker; `None` is skipped.
    pub(super) fields: Vec<Option<(usize, Field)>>,
    pub(super) options: CopyOptions,
    /// The first record that is wanted.
    pub(super) first: u64,
    /// Bytes read so far, for progress.
    pub(super) position: Arc<AtomicU64>,
}

/// Reads all records and sends what they are; the error is one of the file's.
pub(super) fn read(plan: &Plan, mut records: Records, events: &Events) -> Result<(), String> {
    let mut groups = Groups::default();
    let mut clock = Clock::default();
    let mut pace = Pace::new(plan.options.ingest_rate);
    // Counted from what is skipped, so that a load that goes on ends where it would have ended.
    let last = plan
        .options
        .max_rows
        .map(|rows| plan.options.skip_rows.saturating_add(rows));
    let mut index: u64 = 0;
    let mut outcome = Ok(());
    while last.is_none_or(|last| index < last) {
        let record = match records.next() {
            Ok(Some(record)) => record,
            Ok(None) => break,
            Err(why) => {
                outcome = Err(why);
                break;
            }
        };
        if index >= plan.first {
            let markers = plan.statement.markers().len();
            let event = match values(&plan.fields, markers, &record) {
                Ok(mut values) => {
                    if plan.statement.is_idempotent()
                        && let Some(timestamp) = values.last_mut()
                    {
                        *timestamp = Value::Integer(clock.next());
                    }
                    let row = ImportRow {
                        index,
                        record,
                        values: Values::Positional(values),
                    };
                    groups.add(row, plan).map(Event::Rows)
                }
                Err(why) => Some(Event::Bad { index, record, why }),
            };
            if let Some(event) = event
                && !events.send(event)
            {
                // Nobody wants more.
                return Ok(());
            }
            pace.wait();
        }
        index += 1;
        if index.is_multiple_of(plan.options.chunk_rows as u64) {
            plan.position.store(records.position(), Ordering::Relaxed);
            if !send_all(groups.take(plan.options.batch_rows_min), events) {
                return Ok(());
            }
        }
    }
    plan.position.store(records.position(), Ordering::Relaxed);
    // CS1, also when what follows cannot be read.
    send_all(groups.take(plan.options.batch_rows_min), events);
    outcome
}

fn send_all(groups: Vec<Vec<ImportRow>>, events: &Events) -> bool {
    groups
        .into_iter()
        .all(|rows| events.send(Event::Rows(rows)))
}

/// The values of a record, one for each marker; the error says why it is no row.
fn values(
    fields: &[Option<(usize, Field)>],
    markers: usize,
    record: &ByteRecord,
) -> Result<Vec<Value>, String> {
    if record.len() != fields.len() {
        return Err(format!(
            "Invalid row length {} should be {}",
            record.len(),
            fields.len()
        ));
    }
    let mut values = vec![Value::Null; markers];
    for (position, (field, bytes)) in fields.iter().zip(record).enumerate() {
        let Some((marker, field)) = field else {
            continue;
        };
        let text = std::str::from_utf8(bytes)
            .map_err(|_| format!("field {} is no UTF-8", position + 1))?;
        let value = field
            .read(text)
            .map_err(|why| format!("field {}: {why}", position + 1))?;
        if let Some(place) = values.get_mut(*marker) {
            *place = value;
        }
    }
    Ok(values)
}

/// Rows that wait for others of their partition.
#[derive(Default)]
struct Groups {
    /// In the order in which they began, so that a file is always cut the same way.
    open: Vec<Group>,
    by_token: HashMap<Token, usize>,
}

#[derive(Default)]
struct Group {
    rows: Vec<ImportRow>,
    bytes: usize,
}

impl Groups {
    /// Adds a row; a group that is full, or a row that needs no other, comes back.
    fn add(&mut self, row: ImportRow, plan: &Plan) -> Option<Vec<ImportRow>> {
        let most = plan.options.batch_rows_max;
        let token = if most > 1 && plan.statement.is_idempotent() {
            plan.statement.token(&row.values)
        } else {
            None
        };
        // Without a token the key is not right: the server says why.
        let Some(token) = token else {
            return Some(vec![row]);
        };
        let next = self.open.len();
        let position = *self.by_token.entry(token).or_insert(next);
        if position == next {
            self.open.push(Group::default());
        }
        let group = self.open.get_mut(position)?;
        group.bytes += row.record.as_slice().len();
        group.rows.push(row);
        if group.rows.len() < most && group.bytes < BATCH_BYTES_MAX {
            return None;
        }
        self.by_token.remove(&token);
        Some(std::mem::take(&mut group.rows))
    }

    /// All that waits; groups of fewer than `least` rows as single ones.
    fn take(&mut self, least: usize) -> Vec<Vec<ImportRow>> {
        self.by_token.clear();
        let mut groups = Vec::new();
        for group in self.open.drain(..) {
            if group.rows.len() >= least {
                groups.push(group.rows);
            } else {
                groups.extend(group.rows.into_iter().map(|row| vec![row]));
            }
        }
        groups.retain(|rows| !rows.is_empty());
        groups
    }
}

/// Write timestamps: microseconds of the wall clock that never repeat or go back.
#[derive(Default)]
struct Clock {
    last: i64,
}

impl Clock {
    fn next(&mut self) -> i64 {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let now = i64::try_from(now.as_micros()).unwrap_or(i64::MAX);
        self.last = now.max(self.last + 1);
        self.last
    }
}

/// Holds the reader back to so many rows a second.
struct Pace {
    started: Instant,
    rows: u64,
    rate: Option<u64>,
}

impl Pace {
    fn new(rate: Option<u64>) -> Self {
        Self {
            started: Instant::now(),
            rows: 0,
            rate,
        }
    }

    fn wait(&mut self) {
        let Some(rate) = self.rate else {
            return;
        };
        self.rows += 1;
        let due = Duration::from_secs_f64(self.rows as f64 / rate as f64);
        if let Some(early) = due.checked_sub(self.started.elapsed()) {
            std::thread::sleep(early);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    fn records(text: &'static str, options: &CopyOptions) -> Vec<Vec<String>> {
        let (mut records, _) = open(Box::new(text.as_bytes()), options).unwrap();
        let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
        std::iter::from_fn(|| records.next().unwrap())
            .map(|record| record.iter().map(text).collect())
            .collect()
    }

    #[test]
    fn quotes_escapes_and_comments_are_read() {
        let options = CopyOptions {
            comment: Some(b'#'),
            ..CopyOptions::default()
        };
        assert_eq!(
            records("a,\"b,\"\"c\\\"\",\n# no\n\"x\ny\",z\n", &options),
            [
                vec!["a".to_owned(), "b,\"c\"".to_owned(), String::new()],
                vec!["x\ny".to_owned(), "z".to_owned()],
            ]
        );
    }

    #[test]
    fn what_is_written_is_read_again() {
        use crate::format::write_record;
        let fields = ["a\\", "\"", "\\\"", "x,y", "", "a\nb", "#no", "plain"];
        for escape in [b'\\', b'"'] {
            let options = CopyOptions {
                escape,
                comment: Some(b'#'),
                ..CopyOptions::default()
            };
            for first in fields {
                for second in fields {
                    let mut text = Vec::new();
                    write_record(&mut text, [first, second], options.dialect());
                    let (mut records, _) = open(Box::new(io::Cursor::new(text)), &options).unwrap();
                    let record = records.next().unwrap().unwrap();
                    assert_eq!(record, ByteRecord::from(vec![first, second]));
                }
            }
        }
    }

    #[test]
    fn the_header_is_apart() {
        let options = CopyOptions {
            header: true,
            ..CopyOptions::default()
        };
        let (_, header) = open(Box::new("k,v\n1,2\n".as_bytes()), &options).unwrap();
        assert_eq!(header, Some(ByteRecord::from(vec!["k", "v"])));
    }

    #[test]
    fn a_record_without_an_end_is_given_up() {
        let source = "a,b\nc,\"d\n".as_bytes().chain(io::repeat(b'x'));
        let (mut records, _) = open(Box::new(source), &CopyOptions::default()).unwrap();
        let first = records.next().unwrap();
        assert_eq!(first, Some(ByteRecord::from(vec!["a", "b"])));
        let refused = records.next().unwrap_err();
        assert!(
            refused.contains("line 2") && refused.contains("a quote missing"),
            "{refused}"
        );
        assert!(records.position() < 2 * RECORD_BYTES_MAX as u64, "CS3");
    }

    #[tokio::test]
    async fn large_records_wait_until_others_are_settled() {
        let (sender, mut events) = Events::channel();
        let budget = Arc::clone(&sender.room);
        let sending = tokio::task::spawn_blocking(move || {
            let large = "x".repeat(BYTES_IN_FLIGHT_MAX);
            for index in 0..3 {
                let record = ByteRecord::from(vec![&large]);
                let why = String::new();
                assert!(sender.send(Event::Bad { index, record, why }));
            }
        });
        for _ in 0..3 {
            let (_, room) = events.recv().await.unwrap();
            // Each record takes the whole budget, so the next cannot be sent before this is dropped.
            assert_eq!(room.num_permits(), BYTES_IN_FLIGHT_MAX, "CS3");
            assert_eq!(budget.available_permits(), 0, "CS3");
            assert!(events.try_recv().is_err(), "CS3");
            drop(room);
        }
        sending.await.unwrap();
    }

    #[test]
    fn a_record_that_is_no_row_says_why() {
        let options = CopyOptions::default();
        let int = |marker| Some((marker, Field::new(Scalar::Int.into(), &options)));
        let fields = [int(1), None, int(0)];
        let check = |record: Vec<&str>| values(&fields, 2, &ByteRecord::from(record));
        assert_eq!(
            check(vec!["1", "skipped", "2"]),
            Ok(vec![Value::Integer(2), Value::Integer(1)])
        );
        assert_eq!(
            check(vec!["1", "x"]),
            Err("Invalid row length 2 should be 3".to_owned())
        );
        assert_eq!(
            check(vec!["1", "x", "y"]),
            Err("field 3: Unable to make int from 'y'".to_owned())
        );
    }

    #[test]
    fn timestamps_only_grow() {
        let mut clock = Clock::default();
        let stamps: Vec<i64> = (0..10_000).map(|_| clock.next()).collect();
        assert!(stamps.windows(2).all(|pair| pair[0] < pair[1]), "CS2");
    }
}
