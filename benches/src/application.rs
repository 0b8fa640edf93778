//! The tables and prepared requests of `latte/application.rn`, for benchmarks that send their own requests.

use crate::native::{Connection, Statement, number, up_to, value};
use quorate_frame::{BatchKind, Request, WireValue};
use quorate_random::Random;

/// The number of rows in a batch, and in the result of a slice.
const ROWS_PER_REQUEST: u64 = 100;
const SENSORS: u64 = 20;
const IN_FLIGHT: usize = 32;

/// A kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Reads all ten columns of an order.
    Read,
    /// Reads 100 rows from the middle of a time series.
    Slice,
    /// Inserts an order.
    Insert,
    /// Appends 100 rows to a time series in an unlogged batch.
    Batch,
    /// Updates one column of an order.
    Update,
    /// Appends a row to a time series.
    Append,
    /// Reads 1,000 orders from a random token on.
    Scan,
    /// Updates an order with an LWT.
    Lwt,
}

/// A connection to a cluster that holds the tables.
pub struct Application {
    connection: Connection,
    requests: Requests,
}

struct Requests {
    read: Statement,
    slice: Statement,
    insert: Statement,
    update: Statement,
    append: Statement,
    scan: Statement,
    lwt: Statement,
    /// The initial number of rows in each table. Reads choose among them.
    loaded: u64,
    orders: u64,
    points: u64,
    random: Random,
}

impl Application {
    /// Creates both tables with `rows` rows each, and deletes a partition in each.
    ///
    /// # Errors
    /// A request fails.
    pub fn create(mut connection: Connection, replicas: u8, rows: u64) -> anyhow::Result<Self> {
        connection.query(&format!(
            "CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
        ))?;
        for statement in [
            "CREATE TABLE shop.orders (id bigint PRIMARY KEY, customer bigint, state text, country text, \
             note text, address text, total double, items bigint, created bigint, labels map<text, text>)",
            "CREATE TABLE shop.ts (sensor bigint, t bigint, v text, q double, PRIMARY KEY (sensor, t)) \
             WITH CLUSTERING ORDER BY (t DESC)",
            "DELETE FROM shop.orders WHERE id = -1",
            "DELETE FROM shop.ts WHERE sensor = -1",
        ] {
            connection.query(statement)?;
        }
        let mut prepare = |text| connection.prepare(text);
        let requests = Requests {
            read: prepare("SELECT * FROM shop.orders WHERE id = ?")?,
            slice: prepare("SELECT t, v, q FROM shop.ts WHERE sensor = ? AND t < ? LIMIT 100")?,
            insert: prepare(
                "INSERT INTO shop.orders (id, customer, state, country, note, address, total, items, created, labels) \
                 VALUES (?, ?, 'created', ?, ?, ?, 19.5, ?, ?, {'channel': 'web', 'tier': 'standard'})",
            )?,
            update: prepare("UPDATE shop.orders SET state = 'shipped' WHERE id = ?")?,
            append: prepare("INSERT INTO shop.ts (sensor, t, v, q) VALUES (?, ?, ?, ?)")?,
            scan: prepare("SELECT * FROM shop.orders WHERE token(id) > ? LIMIT 1000")?,
            lwt: prepare("UPDATE shop.orders SET state = 'paid' WHERE id = ? IF items >= 1")?,
            loaded: rows,
            orders: 0,
            points: 0,
            random: Random::new(14),
        };
        let mut application = Self {
            connection,
            requests,
        };
        application.drive(Kind::Insert, usize::try_from(rows)?)?;
        application.drive(Kind::Batch, usize::try_from(rows / ROWS_PER_REQUEST)?)?;
        Ok(application)
    }

    /// Sends `count` requests, 32 at a time.
    ///
    /// # Errors
    /// A request fails.
    pub fn drive(&mut self, kind: Kind, count: usize) -> anyhow::Result<()> {
        let next = || self.requests.next(kind);
        self.connection.drive(IN_FLIGHT, up_to(count), next)?;
        Ok(())
    }
}

impl Requests {
    fn next(&mut self, kind: Kind) -> Request {
        let (order, sensor) = (self.random.below(self.loaded), self.random.below(SENSORS));
        match kind {
            Kind::Read => self.read.execute(vec![number(order)]),
            Kind::Update => self.update.execute(vec![number(order)]),
            Kind::Lwt => self.lwt.execute(vec![number(order)]),
            Kind::Scan => self.scan.execute(vec![number(self.random.below(u64::MAX))]),
            Kind::Slice => {
                // Starting in the newer half leaves enough older rows.
                let time = self.loaded - order / 2;
                self.slice.execute(vec![number(sensor), number(time)])
            }
            Kind::Insert => {
                let values = self.order();
                self.insert.execute(values)
            }
            Kind::Append => {
                let values = self.point(sensor);
                self.append.execute(values)
            }
            Kind::Batch => {
                let sensor = self.points / ROWS_PER_REQUEST % SENSORS;
                let rows: Vec<_> = (0..ROWS_PER_REQUEST).map(|_| self.point(sensor)).collect();
                self.append.batch(BatchKind::Unlogged, rows.into_iter())
            }
        }
    }

    fn order(&mut self) -> Vec<WireValue> {
        let id = self.orders;
        self.orders += 1;
        vec![
            number(id),
            number(self.random.below(100_000)),
            value(format!("C{}", id % 40).as_bytes()),
            self.text(60),
            value(format!("{} Long Street, Some Town, Some County", id % 977).as_bytes()),
            number(id % 9),
            number(1_700_000_000 + id),
        ]
    }

    fn point(&mut self, sensor: u64) -> Vec<WireValue> {
        self.points += 1;
        let quality = value(&1.5_f64.to_be_bytes());
        vec![number(sensor), number(self.points), self.text(100), quality]
    }

    fn text(&mut self, length: usize) -> WireValue {
        let word = format!("{:020}", self.random.below(u64::MAX));
        value(word.repeat(length / word.len()).as_bytes())
    }
}
