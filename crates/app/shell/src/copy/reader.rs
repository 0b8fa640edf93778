//! The reader thread of COPY FROM: converts records to rows and groups them by partition.
//!
//! Nearby rows of one partition are written as one unlogged batch, which costs the cluster one
//! write. Each row gets its own write timestamp, so the last row with a given key wins in any order
//! of writing, and a retry is idempotent. Counter rows have no timestamp and are sent alone.
//! So are the rows of a transactional table, which the loader orders by their conflict keys.
//!
//! # Invariants
//!
//! * **CS1** Every wanted record is sent exactly once: in a group of rows, as invalid, or as blank.
//! * **CS2** A later row has a higher timestamp.
//! * **CS3** Memory use does not depend on the size of the file. It is bounded by the maximum size
//!   of a record while parsing, and by [`BYTES_IN_FLIGHT_MAX`] for rows that are being written.

use super::options::CopyOptions;
use super::parts::is_too_large;
use super::record::{Position, Record};
use super::record_source::RecordSource;
use super::row::Converter;
use super::table::Writes;
use quorate_client::{PreparedStatement, REQUEST_BYTES_MAX, Token, Values};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The size of its records at which a batch is sent.
const BATCH_BYTES_MAX: usize = 32 << 10;
/// The maximum size of the records that have been read but not completed. A larger record is sent
/// when no other is in flight.
const BYTES_IN_FLIGHT_MAX: usize = REQUEST_BYTES_MAX;
/// The approximate memory overhead of a row.
const ROW_BYTES: usize = 256;

/// A row to write.
#[derive(Debug)]
pub(super) struct ImportRow {
    /// The position among the data records, starting at 0.
    pub(super) index: u64,
    pub(super) position: Position,
    /// The text of the record, for the error file.
    pub(super) raw: Vec<u8>,
    pub(super) values: Values,
    /// The size of the text or of the values, whichever is greater.
    bytes: usize,
    pub(super) is_static_only: bool,
    /// Whether the row is too large for one write.
    pub(super) needs_parts: bool,
    /// For a transactional table, a hash that is equal for rows that can overwrite each other.
    pub(super) conflict_key: Option<u64>,
}

/// A message from the reader.
#[derive(Debug)]
pub(super) enum Event {
    /// One or more rows of the same partition.
    Rows(Vec<ImportRow>),
    /// A record that cannot be converted to a row.
    Invalid {
        index: u64,
        raw: Vec<u8>,
        reason: String,
    },
    /// A record without values, which is skipped.
    Blank {
        index: u64,
    },
    Warning(String),
}

impl Event {
    fn bytes(&self) -> usize {
        match self {
            Self::Rows(rows) => rows.iter().map(|row| ROW_BYTES + row.bytes).sum(),
            Self::Invalid { raw, .. } => ROW_BYTES + raw.len(),
            Self::Blank { .. } | Self::Warning(_) => ROW_BYTES,
        }
    }
}

/// The sending end of a channel with a memory budget (**CS3**).
pub(super) struct Events {
    sender: mpsc::Sender<(Event, OwnedSemaphorePermit)>,
    budget: Arc<Semaphore>,
    runtime: Handle,
}

impl Events {
    /// Creates the channel. The receiver drops an event's permit when it has completed the event.
    pub(super) fn channel() -> (Self, mpsc::Receiver<(Event, OwnedSemaphorePermit)>) {
        let (sender, events) = mpsc::channel(64);
        let budget = Arc::new(Semaphore::new(BYTES_IN_FLIGHT_MAX));
        let runtime = Handle::current();
        (
            Self {
                sender,
                budget,
                runtime,
            },
            events,
        )
    }

    /// Blocks until the event fits in the budget. Returns false if the receiver has stopped.
    fn send(&self, event: Event) -> bool {
        let bytes = u32::try_from(event.bytes().min(BYTES_IN_FLIGHT_MAX)).unwrap_or(u32::MAX);
        let permit = self
            .runtime
            .block_on(Arc::clone(&self.budget).acquire_many_owned(bytes));
        permit.is_ok_and(|permit| self.sender.blocking_send((event, permit)).is_ok())
    }
}

/// The input and settings of the reader thread.
pub(super) struct Reader {
    pub(super) records: Box<dyn RecordSource>,
    pub(super) converter: Converter,
    pub(super) writes: Writes,
    pub(super) options: CopyOptions,
    /// The indexes of the records to load.
    pub(super) wanted: Range<u64>,
}

impl Reader {
    /// Sends the wanted records. Returns an error if the rest of the file cannot be read.
    pub(super) fn run(mut self, events: &Events) -> Result<(), String> {
        let mut groups = Groups::default();
        let mut clock = Clock::default();
        let mut rate_limiter = RateLimiter::new(self.options.ingest_rate);
        let mut result = Ok(());
        let mut ready = Vec::new();
        for index in self.records.skip(self.wanted.start)..self.wanted.end {
            let record = match self.records.next() {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(reason) => {
                    result = Err(reason);
                    break;
                }
            };
            if index < self.wanted.start {
                continue;
            }
            if let Some(notation) = self.records.take_notation() {
                self.converter.notation = notation;
            }
            let event = self.convert(index, record, clock.next(), &mut groups);
            ready.extend(std::iter::from_fn(|| self.records.take_warning()).map(Event::Warning));
            ready.extend(self.converter.warnings.drain(..).map(Event::Warning));
            ready.extend(event);
            if (index + 1).is_multiple_of(self.options.chunk_rows as u64) {
                ready.extend(
                    groups
                        .take(self.options.batch_rows_min)
                        .into_iter()
                        .map(Event::Rows),
                );
            }
            // With INGESTRATE, the next event can be a whole chunk away, and the process would wait for this thread.
            if events.sender.is_closed() || !ready.drain(..).all(|event| events.send(event)) {
                return Ok(());
            }
            rate_limiter.wait();
        }
        // The rows before a fatal error are written too (CS1).
        for rows in groups.take(self.options.batch_rows_min) {
            if !events.send(Event::Rows(rows)) {
                break;
            }
        }
        result
    }

    /// Returns the event for a record, or `None` if its row waits in a group.
    fn convert(
        &mut self,
        index: u64,
        record: Record,
        timestamp: i64,
        groups: &mut Groups,
    ) -> Option<Event> {
        let row = match self.converter.convert(&record) {
            Ok(Some(row)) => row,
            Ok(None) => return Some(Event::Blank { index }),
            Err(reason) => {
                return Some(Event::Invalid {
                    index,
                    raw: record.raw,
                    reason,
                });
            }
        };
        let write = self.writes.get(row.is_static_only);
        let needs_parts = is_too_large(&self.converter.columns, &row.values);
        let row = ImportRow {
            needs_parts,
            index,
            position: record.position(),
            bytes: row.bytes.max(record.raw.len()),
            raw: record.raw,
            conflict_key: self
                .writes
                .conflict_key(&self.converter.columns, &row.values),
            values: Values::Positional(write.bind(row.values, timestamp)),
            is_static_only: row.is_static_only,
        };
        groups
            .add(row, &write.statement, self.options.batch_rows_max)
            .map(Event::Rows)
    }
}

/// Rows that wait to be batched with others of their partition.
#[derive(Default)]
struct Groups {
    /// The groups in order of creation, which makes batching deterministic.
    open: Vec<Group>,
    by_token: HashMap<Token, usize>,
}

#[derive(Default)]
struct Group {
    rows: Vec<ImportRow>,
    bytes: usize,
}

impl Groups {
    /// Adds a row. Returns its group if that is full, or the row alone if it cannot be batched.
    fn add(
        &mut self,
        row: ImportRow,
        statement: &PreparedStatement,
        most: usize,
    ) -> Option<Vec<ImportRow>> {
        let is_alone = row.needs_parts || row.conflict_key.is_some();
        let token = if most > 1 && statement.is_idempotent() && !is_alone {
            statement.token(&row.values)
        } else {
            None
        };
        // A row with an invalid key has no token. It is sent alone, and the server reports the error.
        let Some(token) = token else {
            return Some(vec![row]);
        };
        let next = self.open.len();
        let position = *self.by_token.entry(token).or_insert(next);
        if position == next {
            self.open.push(Group::default());
        }
        let group = self.open.get_mut(position)?;
        group.bytes += row.bytes;
        group.rows.push(row);
        if group.rows.len() < most && group.bytes < BATCH_BYTES_MAX {
            return None;
        }
        self.by_token.remove(&token);
        Some(std::mem::take(&mut group.rows))
    }

    /// Removes all groups. A group of fewer than `least` rows is split into single rows.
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

/// Generates strictly increasing write timestamps from the wall clock, in microseconds.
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

/// Limits the reader to INGESTRATE rows per second.
struct RateLimiter {
    started: Instant,
    rows: u64,
    rate: Option<u64>,
}

impl RateLimiter {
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

    #[tokio::test]
    async fn large_records_wait_for_the_memory_budget() {
        let (sender, mut events) = Events::channel();
        let budget = Arc::clone(&sender.budget);
        let sending = tokio::task::spawn_blocking(move || {
            let large = "x".repeat(BYTES_IN_FLIGHT_MAX);
            for index in 0..3 {
                let raw = large.clone().into_bytes();
                let reason = String::new();
                assert!(sender.send(Event::Invalid { index, raw, reason }));
            }
        });
        for _ in 0..3 {
            let (_, permit) = events.recv().await.unwrap();
            // Each record takes the whole budget, so the next cannot be sent before this is dropped.
            assert_eq!(permit.num_permits(), BYTES_IN_FLIGHT_MAX, "CS3");
            assert_eq!(budget.available_permits(), 0, "CS3");
            assert!(events.try_recv().is_err(), "CS3");
            drop(permit);
        }
        sending.await.unwrap();
    }

    #[test]
    fn timestamps_increase_strictly() {
        let mut clock = Clock::default();
        let stamps: Vec<i64> = (0..10_000).map(|_| clock.next()).collect();
        assert!(stamps.windows(2).all(|pair| pair[0] < pair[1]), "CS2");
    }
}
