//! The workloads sent to both servers: tables, statements and request sequences.

use quorate_benches::Run;
use quorate_benches::native::{Connection, Statement, number, up_to, value};
use quorate_frame::{BatchKind, Request};
use quorate_random::Random;
use std::time::{Duration, Instant};

/// The number of 300-byte rows for point reads and writes.
const POINTS: u64 = 50_000;
/// The number of time series partitions.
const SERIES: u64 = 5;
/// The number of rows in each time series partition.
const SERIES_ROWS: u64 = 100_000;
const KEYSPACE: &str = "CREATE KEYSPACE compare WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
const TABLES: [&str; 5] = [
    "CREATE TABLE compare.points (k bigint PRIMARY KEY, v blob)",
    "CREATE TABLE compare.series (p bigint, c bigint, v blob, PRIMARY KEY (p, c))",
    "CREATE TABLE compare.queue (q bigint, c bigint, v blob, PRIMARY KEY (q, c))",
    "CREATE TABLE compare.large (k bigint PRIMARY KEY, v blob)",
    "CREATE TABLE compare.hot (k bigint PRIMARY KEY, v blob)",
];

/// A kind of request.
pub(crate) struct Workload {
    pub(crate) name: &'static str,
    pub(crate) in_flight: usize,
    next: fn(&mut Client) -> Request,
}

pub(crate) const WORKLOADS: [Workload; 20] = [
    Workload::new("write a row", 128, |client| client.write(300)),
    Workload::new("read a row", 128, Client::read),
    Workload::new("write, one at a time", 1, |client| client.write(300)),
    Workload::new("read, one at a time", 1, Client::read),
    Workload::new("half writes, half reads", 128, |client| {
        if client.counted().is_multiple_of(2) {
            client.write(300)
        } else {
            client.read()
        }
    }),
    Workload::new("series: append", 128, |client| {
        let number = client.counted();
        client.append(number % SERIES, SERIES_ROWS + number / SERIES)
    }),
    Workload::new("series: newest 100", 16, |client| {
        let partition = client.random.below(SERIES);
        client.newest.execute(vec![number(partition)])
    }),
    Workload::new("series: 100 in the middle", 16, |client| {
        let (partition, from) = client.random_position();
        client.slice.execute(vec![number(partition), number(from)])
    }),
    Workload::new("series: 100 backwards", 16, |client| {
        let (partition, from) = client.random_position();
        client
            .backwards
            .execute(vec![number(partition), number(from)])
    }),
    Workload::new("batch, 10 rows of a partition", 32, |client| {
        client.batch(10)
    }),
    Workload::new("batch, 100 rows of a partition", 16, |client| {
        client.batch(100)
    }),
    Workload::new("logged batch, 10 partitions", 32, |client| {
        let rows: Vec<_> = (0..10).map(|_| client.point(300)).collect();
        client.write.batch(BatchKind::Logged, rows.into_iter())
    }),
    Workload::new("9 scans of 100 rows, 1 write", 8, |client| client.scan(100)),
    Workload::new("9 scans of 5,000 rows, 1 write", 2, |client| {
        client.scan(5_000)
    }),
    // From here on, most rows of `points` have this size.
    Workload::new("write 1 KiB", 128, |client| client.write(1 << 10)),
    Workload::new("read 1 KiB", 128, Client::read),
    Workload::new("write 64 KiB", 8, |client| client.write_large(64 << 10)),
    Workload::new("read 64 KiB", 8, |client| {
        let key = client.random.below(LARGE);
        client.read_large.execute(vec![number(key)])
    }),
    Workload::new("write 1 MiB", 2, |client| client.write_large(1 << 20)),
    Workload::new("one hot row, half writes, half reads", 16, |client| {
        if client.counted().is_multiple_of(2) {
            let row = vec![number(0), client.blob(300)];
            client.write_hot.execute(row)
        } else {
            client.read_hot.execute(vec![number(0)])
        }
    }),
];

/// The number of keys with large values, kept small so that they do not fill the disk.
const LARGE: u64 = 64;

impl Workload {
    const fn new(name: &'static str, in_flight: usize, next: fn(&mut Client) -> Request) -> Self {
        Self {
            name,
            in_flight,
            next,
        }
    }

    pub(crate) fn is_wanted(&self, run: &Run) -> bool {
        run.wants(&format!("requests {}", self.name))
    }

    pub(crate) fn next(&self, client: &mut Client) -> Request {
        (self.next)(client)
    }
}

/// A request generator: the prepared statements and the position in the workload.
pub(crate) struct Client {
    random: Random,
    count: u64,
    write: Statement,
    read: Statement,
    append: Statement,
    newest: Statement,
    slice: Statement,
    backwards: Statement,
    scan: Statement,
    push: Statement,
    oldest: Statement,
    pop: Statement,
    write_large: Statement,
    read_large: Statement,
    write_hot: Statement,
    read_hot: Statement,
}

impl Client {
    /// Creates and fills the tables.
    pub(crate) fn fill(connection: &mut Connection) -> anyhow::Result<()> {
        connection.query(KEYSPACE)?;
        for table in TABLES {
            connection.query(table)?;
        }
        connection.query("DELETE FROM compare.points WHERE k = -1")?;
        connection.query("DELETE FROM compare.series WHERE p = -1")?;
        let mut client = Self::new(connection, 0)?;
        connection.drive(128, up_to(usize::try_from(POINTS)?), || {
            let row = vec![number(client.counted()), client.blob(300)];
            client.write.execute(row)
        })?;
        // Write the large values now, in case a workload reads them before any writes them.
        for key in 0..LARGE {
            let row = vec![number(key), client.blob(64 << 10)];
            connection.drive(1, up_to(1), || client.write_large.execute(row.clone()))?;
        }
        let mut batches = (0..SERIES).flat_map(|partition| {
            (0..SERIES_ROWS)
                .step_by(100)
                .map(move |from| (partition, from))
        });
        let count = batches.clone().count();
        connection.drive(16, up_to(count), || {
            let (partition, from) = batches.next().unwrap_or_default();
            client.rows(partition, from, 100)
        })?;
        Ok(())
    }

    pub(crate) fn new(connection: &mut Connection, seed: u64) -> anyhow::Result<Self> {
        let mut prepare = |text: &str| connection.prepare(text);
        let series = "SELECT c, v FROM compare.series WHERE p = ?";
        Ok(Self {
            random: Random::new(seed),
            count: 0,
            write: prepare("INSERT INTO compare.points (k, v) VALUES (?, ?)")?,
            read: prepare("SELECT v FROM compare.points WHERE k = ?")?,
            append: prepare("INSERT INTO compare.series (p, c, v) VALUES (?, ?, ?)")?,
            newest: prepare(&format!("{series} ORDER BY c DESC LIMIT 100"))?,
            slice: prepare(&format!("{series} AND c >= ? LIMIT 100"))?,
            backwards: prepare(&format!("{series} AND c <= ? ORDER BY c DESC LIMIT 100"))?,
            scan: prepare("SELECT k, v FROM compare.points WHERE token(k) >= ? LIMIT ?")?,
            push: prepare("INSERT INTO compare.queue (q, c, v) VALUES (?, ?, ?)")?,
            oldest: prepare("SELECT c, v FROM compare.queue WHERE q = ? LIMIT 1")?,
            pop: prepare("DELETE FROM compare.queue WHERE q = ? AND c = ?")?,
            write_large: prepare("INSERT INTO compare.large (k, v) VALUES (?, ?)")?,
            read_large: prepare("SELECT v FROM compare.large WHERE k = ?")?,
            write_hot: prepare("INSERT INTO compare.hot (k, v) VALUES (?, ?)")?,
            read_hot: prepare("SELECT v FROM compare.hot WHERE k = ?")?,
        })
    }

    /// Returns the next sequence number.
    const fn counted(&mut self) -> u64 {
        self.count += 1;
        self.count - 1
    }

    /// Returns an incompressible value.
    fn blob(&mut self, bytes: usize) -> quorate_frame::WireValue {
        quorate_frame::WireValue::Bytes(self.random.bytes(bytes).into())
    }

    fn point(&mut self, bytes: usize) -> Vec<quorate_frame::WireValue> {
        vec![number(self.random.below(POINTS)), self.blob(bytes)]
    }

    pub(crate) fn write(&mut self, bytes: usize) -> Request {
        let row = self.point(bytes);
        self.write.execute(row)
    }

    pub(crate) fn read(&mut self) -> Request {
        let key = self.random.below(POINTS);
        self.read.execute(vec![number(key)])
    }

    pub(crate) fn write_large(&mut self, bytes: usize) -> Request {
        let row = vec![number(self.random.below(LARGE)), self.blob(bytes)];
        self.write_large.execute(row)
    }

    fn append(&mut self, partition: u64, clustering: u64) -> Request {
        let row = vec![number(partition), number(clustering), self.blob(100)];
        self.append.execute(row)
    }

    /// Returns a random time series partition and a position with 100 rows on either side.
    fn random_position(&mut self) -> (u64, u64) {
        let partition = self.random.below(SERIES);
        (partition, 100 + self.random.below(SERIES_ROWS - 200))
    }

    fn batch(&mut self, count: u64) -> Request {
        // Use partitions beyond those of the time series.
        let (partition, from) = (SERIES + self.random.below(1_000), self.random.below(1_000));
        self.rows(partition, from, count)
    }

    /// Returns a batch of `count` consecutive rows of one partition.
    fn rows(&mut self, partition: u64, from: u64, count: u64) -> Request {
        let rows: Vec<_> = (from..from + count)
            .map(|clustering| vec![number(partition), number(clustering), self.blob(100)])
            .collect();
        self.append.batch(BatchKind::Unlogged, rows.into_iter())
    }

    /// Returns a scan from a random token. Every tenth request is a write instead.
    fn scan(&mut self, rows: u32) -> Request {
        if self.counted().is_multiple_of(10) {
            return self.write(300);
        }
        // Start in the lower half of the ring, so that enough rows follow.
        let token = self.random.number() >> 1;
        let limit = value(&rows.to_be_bytes());
        self.scan.execute(vec![number(token.wrapping_neg()), limit])
    }

    /// Runs the queue workload. Five times per second, it appends a row to each queue, reads the oldest
    /// row and deletes it. Returns the p99 read latency in milliseconds for each of `intervals` periods
    /// of length `time`.
    pub(crate) fn queue(
        &mut self,
        connection: &mut Connection,
        intervals: u32,
        time: Duration,
    ) -> anyhow::Result<Vec<f64>> {
        let (begun, mut next) = (Instant::now(), Duration::ZERO);
        let mut slowest = Vec::new();
        for interval in 1..=intervals {
            let mut reads = Vec::new();
            while begun.elapsed() < time * interval {
                std::thread::sleep(next.saturating_sub(begun.elapsed()));
                next += QUEUE_ROW_PERIOD;
                for step in 0..3 {
                    let first = self.count;
                    let seen = connection.drive(QUEUES, up_to(QUEUES), || {
                        let queue = number(self.counted() - first);
                        match step {
                            0 => self
                                .push
                                .execute(vec![queue, number(first), value(&[7; 100])]),
                            1 => self.oldest.execute(vec![queue]),
                            _ => self
                                .pop
                                .execute(vec![queue, number(first - 2 * QUEUES as u64)]),
                        }
                    })?;
                    if step == 1 {
                        reads.push(seen.latencies);
                    }
                }
            }
            let mut all = reads
                .pop()
                .map_or_else(|| hdrhistogram::Histogram::new(3), Ok)?;
            for some in reads {
                all.add(some)?;
            }
            slowest.push(all.value_at_quantile(0.99) as f64 / 1e3);
        }
        Ok(slowest)
    }
}

/// The number of concurrent queues.
const QUEUES: usize = 16;
/// The interval between two rows of a queue.
pub(crate) const QUEUE_ROW_PERIOD: Duration = Duration::from_millis(200);
