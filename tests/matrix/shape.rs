//! The extreme shapes of data, at their real sizes.
//!
//! A shape describes row 0 of a partition in the tables of `operations/tables.rs`, or the schema around them.

use crate::queries::{execute, execute_at, execute_bound, once};
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use crate::watch;
use anyhow::ensure;
use bytes::Bytes;
use quorate_tests::proto::{Consistency, Value};
use quorate_tests::{Random, rows_of, until, wire};
use std::ops::Range;
use std::sync::LazyLock;

/// Half of the default commit log segment. A write must be slightly smaller.
pub(crate) const WRITE_BYTES_MAX: usize = 16 << 20;
pub(crate) const KEY_BYTES_MAX: usize = 65_535;
pub(crate) const COLUMNS: usize = 1_000;
pub(crate) const TABLES: usize = 1_000;
/// The beginning of the keys whose rows are read back in full.
pub(crate) const SHARED: &str = "shared";

const VALUE_BYTES: usize = WRITE_BYTES_MAX - (4 << 10);
const VALUE_END: &str = "end of the value";
/// The period of the letters in the value. It exceeds the windows of LZ4 and Snappy.
const PERIOD_BYTES: usize = 128 << 10;
/// The elements of a large set, which no other number in a program's output resembles.
const ELEMENTS: Range<i32> = 1_234_000_000..1_234_100_000;
const MORE_ELEMENTS: Range<i32> = 1_233_900_000..ELEMENTS.start;

static VALUE: LazyLock<Bytes> = LazyLock::new(|| {
    let bytes = Random::new(0).bytes(PERIOD_BYTES);
    let letters: Vec<u8> = bytes.iter().map(|byte| b'a' + byte % 26).collect();
    let mut value = letters.repeat(WRITE_BYTES_MAX / PERIOD_BYTES);
    value.truncate(VALUE_BYTES - VALUE_END.len());
    value.extend_from_slice(VALUE_END.as_bytes());
    value.into()
});
/// The value of the rows that are only stored to be deleted. It saves the time of writing gigabytes of files.
static COMPRESSIBLE_VALUE: LazyLock<Bytes> = LazyLock::new(|| vec![b'x'; VALUE_BYTES].into());
static SET: LazyLock<Bytes> = LazyLock::new(|| encode_set(ELEMENTS));
static OTHER_SET: LazyLock<Bytes> = LazyLock::new(|| encode_set(MORE_ELEMENTS));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// The text `b` has the largest legal value.
    Value,
    /// The row has values in 1,000 more columns.
    Columns,
    /// The set `s` has 100,000 elements.
    Collection,
    /// The set has 200,000 removed elements, twice the default limit of a read.
    Tombstones,
    /// The set has as many expired elements.
    Expired,
    /// The partition key is as long as possible.
    Key,
    /// The keyspace has 1,000 more tables, each with a row.
    Tables,
}

impl Shape {
    pub(crate) const ALL: [Self; 7] = [
        Self::Value,
        Self::Columns,
        Self::Collection,
        Self::Tombstones,
        Self::Expired,
        Self::Key,
        Self::Tables,
    ];

    /// Returns the name of the shape's condition.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Value => "extreme_value",
            Self::Columns => "extreme_columns",
            Self::Collection => "extreme_collection",
            Self::Tombstones => "extreme_tombstones",
            Self::Expired => "extreme_expired",
            Self::Key => "extreme_key",
            Self::Tables => "extreme_tables",
        }
    }

    pub(crate) fn is_costly(self) -> bool {
        self == Self::Value || self.has_large_set()
    }

    pub(crate) fn has_large_set(self) -> bool {
        self == Self::Collection || self.has_dead_cells()
    }

    /// Returns whether a `SELECT` of the set may fail with the limit on tombstones.
    pub(crate) fn has_dead_cells(self) -> bool {
        matches!(self, Self::Tombstones | Self::Expired)
    }

    /// Returns the columns from which a read shows that the row is intact, with their values in the wire encoding.
    pub(crate) fn live_cells(self) -> Vec<(String, Bytes)> {
        let int = |number: usize| Bytes::copy_from_slice(&(number as i32).to_be_bytes());
        match self {
            Self::Value => vec![("b".to_owned(), VALUE.clone())],
            Self::Columns => (0..COLUMNS)
                .map(|number| (format!("x{number}"), int(number)))
                .collect(),
            Self::Collection => vec![("s".to_owned(), SET.clone())],
            Self::Tombstones | Self::Expired | Self::Key | Self::Tables => {
                vec![("w".to_owned(), int(0))]
            }
        }
    }

    /// Returns a text that the JSON of the row has only if it includes the last of its live cells.
    pub(crate) fn end_of_row(self) -> String {
        match self {
            Self::Value => VALUE_END.to_owned(),
            Self::Columns => format!("\"x{}\":", COLUMNS - 1),
            Self::Collection => (ELEMENTS.end - 1).to_string(),
            Self::Tombstones | Self::Expired | Self::Key | Self::Tables => "\"w\":".to_owned(),
        }
    }

    /// Returns the same for the changes that [`Self::writes`] make.
    pub(crate) fn end_of_changes(self) -> String {
        if self.has_dead_cells() {
            Self::Collection.end_of_row()
        } else {
            self.end_of_row()
        }
    }

    /// Returns the statements that give row 0 of a partition the shape, with their values.
    pub(crate) fn writes(self, table: &str, key: &str) -> Vec<(String, Vec<Value>)> {
        let update = |clauses: &str, values: Vec<Bytes>| {
            let cql = format!("UPDATE {table} {clauses} WHERE k = '{key}' AND c = 0");
            (cql, values.into_iter().map(wire).collect::<Vec<Value>>())
        };
        let in_halves = |clauses: &str| {
            vec![
                update(clauses, vec![OTHER_SET.clone()]),
                update(clauses, vec![SET.clone()]),
            ]
        };
        match self {
            Self::Tombstones => in_halves("SET s = s - ?"),
            Self::Expired => in_halves("USING TTL 1 SET s = s + ?"),
            Self::Value if !key.starts_with(SHARED) => {
                vec![update("SET b = ?", vec![COMPRESSIBLE_VALUE.clone()])]
            }
            _ => {
                let (columns, values): (Vec<String>, Vec<Bytes>) =
                    self.live_cells().into_iter().unzip();
                let clauses = format!("SET {} = ?", columns.join(" = ?, "));
                vec![update(&clauses, values)]
            }
        }
    }

    /// Gives row 0 of a partition the shape. Call [`Self::settle`] before the row is used.
    pub(crate) async fn store(
        self,
        site: &Site,
        level: Consistency,
        table: &str,
        key: &str,
    ) -> anyhow::Result<()> {
        for (cql, values) in self.writes(table, key) {
            execute_bound(site, level, &cql, &values).await?;
        }
        if self == Self::Expired {
            // This row expires no earlier than the elements, and is cheap to poll.
            let marker = format!("INSERT INTO {} (k) VALUES (-1) USING TTL 1", watch::TABLE);
            execute_at(site, level, &marker).await?;
        }
        Ok(())
    }

    /// Completes the shape after rows were stored: waits for their expiry, or creates the further tables.
    pub(crate) async fn settle(self, site: &Site) -> anyhow::Result<()> {
        match self {
            Self::Expired => wait_for_expiry(site).await,
            Self::Tables => once(site, self.name(), Box::pin(create_tables(site))).await,
            _ => Ok(()),
        }
    }
}

fn encode_set(elements: Range<i32>) -> Bytes {
    let mut bytes = (elements.end - elements.start).to_be_bytes().to_vec();
    for element in elements {
        bytes.extend_from_slice(&4_i32.to_be_bytes());
        bytes.extend_from_slice(&element.to_be_bytes());
    }
    bytes.into()
}

async fn wait_for_expiry(site: &Site) -> anyhow::Result<()> {
    let client = site.client(site.any_live_node()?, None)?;
    let select = format!("SELECT k FROM {} WHERE k = -1", watch::TABLE);
    until("the elements have expired", STATE_TIMEOUT, async || {
        let response = client.execute(&select, Vec::new(), Consistency::Quorum);
        ensure!(rows_of(response.await?).is_empty());
        Ok(())
    })
    .await
}

/// Returns the name of one of the further tables.
pub(crate) fn further_table(keyspace: &str, number: usize) -> String {
    format!("{keyspace}.further{number}")
}

async fn create_tables(site: &Site) -> anyhow::Result<()> {
    for number in 0..TABLES {
        let table = further_table(KEYSPACE, number);
        let create = format!("CREATE TABLE IF NOT EXISTS {table} (k int PRIMARY KEY)");
        execute(site, &create).await?;
    }
    for number in 0..TABLES {
        let table = further_table(KEYSPACE, number);
        execute(site, &format!("INSERT INTO {table} (k) VALUES ({number})")).await?;
    }
    Ok(())
}
