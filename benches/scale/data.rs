//! Writes a table, and keeps a model of its rows to verify it against.

use crate::setup::connect;
use crate::usage;
use anyhow::{Context, ensure};
use bytes::Bytes;
use quorate_benches::native::{Connection, Statement, number, up_to, value};
use quorate_benches::nodes::Cluster;
use quorate_frame::{BatchKind, Request, WireValue};
use quorate_random::Random;
use quorate_types::ConsistencyLevel;
use std::ops::Range;

pub(crate) const PARTITION_ROWS: u64 = 50;
const KEY_BYTES: usize = 16;

/// A table in the keyspace `scale`. Each partition holds consecutively numbered rows.
pub(crate) struct Data {
    table: String,
    /// The size of a row's key and value.
    pub(crate) row_bytes: usize,
    /// Whether values consist of words instead of random bytes.
    pub(crate) is_compressible: bool,
    /// The seed of each row's value, or `None` if the row does not exist.
    seeds: Vec<Option<u64>>,
    random: Random,
}

impl Data {
    /// Creates an empty table. `options` is empty or a `WITH` clause.
    pub(crate) fn create(cluster: &Cluster, table: &str, options: &str) -> anyhow::Result<Self> {
        connect(cluster, 1, ConsistencyLevel::One)?.query(&format!(
            "CREATE TABLE scale.{table} (k bigint, c bigint, v blob, PRIMARY KEY (k, c)) {options}"
        ))?;
        Ok(Self {
            table: table.to_owned(),
            row_bytes: 300,
            is_compressible: false,
            seeds: Vec::new(),
            random: Random::stream(0, table, 0),
        })
    }

    /// Creates a table, fills it on all replicas, and compacts it.
    pub(crate) fn loaded(
        cluster: &Cluster,
        table: &str,
        options: &str,
        rows: u64,
    ) -> anyhow::Result<Self> {
        let mut data = Self::create(cluster, table, options)?;
        data.load(cluster, ConsistencyLevel::All, rows)?;
        Ok(data)
    }

    pub(crate) fn load(
        &mut self,
        cluster: &Cluster,
        level: ConsistencyLevel,
        rows: u64,
    ) -> anyhow::Result<()> {
        let mut connection = connect(cluster, 1, level)?;
        let insert = self.prepare_insert(&mut connection, "")?;
        connection.drive(8, up_to((rows / PARTITION_ROWS) as usize), || {
            self.append_partition(&insert)
        })?;
        for (node, _) in (1..).zip(cluster.nodes()) {
            cluster.admin(node, &format!("compact scale.{}", self.table))?;
        }
        usage::wait_until_quiet(cluster)
    }

    pub(crate) fn prepare_insert(
        &self,
        connection: &mut Connection,
        suffix: &str,
    ) -> anyhow::Result<Statement> {
        connection.prepare(&format!(
            "INSERT INTO scale.{} (k, c, v) VALUES (?, ?, ?) {suffix}",
            self.table
        ))
    }

    /// Writes new values to these rows, with one request for each.
    pub(crate) fn write(
        &mut self,
        connection: &mut Connection,
        suffix: &str,
        mut rows: impl Iterator<Item = u64> + Clone,
    ) -> anyhow::Result<()> {
        let insert = self.prepare_insert(connection, suffix)?;
        connection.drive(128, up_to(rows.clone().count()), || {
            insert.execute(self.put(rows.next().unwrap_or_default()))
        })?;
        Ok(())
    }

    pub(crate) fn append_partition(&mut self, insert: &Statement) -> Request {
        insert.batch(
            BatchKind::Unlogged,
            (0..PARTITION_ROWS).map(|_| self.append()),
        )
    }

    pub(crate) fn append(&mut self) -> Vec<WireValue> {
        self.put(self.rows())
    }

    /// Gives a row a new value in the model, and returns the bind values of its insert.
    pub(crate) fn put(&mut self, row: u64) -> Vec<WireValue> {
        let seed = self.random.number();
        self.set(row, Some(seed));
        let mut values = key(row);
        values.push(value(&self.value(seed)));
        values
    }

    /// Removes a row from the model.
    pub(crate) fn remove(&mut self, row: u64) {
        self.set(row, None);
    }

    fn set(&mut self, row: u64, seed: Option<u64>) {
        if let Some(slot) = self.seeds.get_mut(row as usize) {
            *slot = seed;
        } else {
            self.seeds.resize(row as usize, None);
            self.seeds.push(seed);
        }
    }

    fn value(&self, seed: u64) -> Vec<u8> {
        let mut random = Random::new(seed);
        let length = self.row_bytes - KEY_BYTES;
        if self.is_compressible {
            let words = std::iter::repeat_with(|| Random::new(random.below(64)).bytes(8));
            words.flatten().take(length).collect()
        } else {
            random.bytes(length)
        }
    }

    /// Returns the number of rows, including removed ones.
    pub(crate) fn rows(&self) -> u64 {
        self.seeds.len() as u64
    }

    pub(crate) fn inserted_bytes(&self) -> u64 {
        self.rows() * self.row_bytes as u64
    }

    /// Returns the size of the table's files on all nodes.
    pub(crate) fn file_bytes(&self, cluster: &Cluster) -> anyhow::Result<u64> {
        cluster.table_bytes("scale", &self.table)
    }

    /// Returns the number of entries that tombstone GC has removed on a node since it started.
    pub(crate) fn swept_entries(&self, cluster: &Cluster, node: u8) -> anyhow::Result<u64> {
        cluster
            .admin_json(node, &format!("tablestats scale.{}", self.table))?
            .pointer("/tables/0/swept_entries")
            .and_then(serde_json::Value::as_u64)
            .context("tablestats has no swept_entries")
    }

    /// Checks that every replica has exactly the rows of the model.
    pub(crate) fn verify(&self, cluster: &Cluster) -> anyhow::Result<()> {
        self.compare(cluster, "scale", 0..self.rows().div_ceil(PARTITION_ROWS))
    }

    /// Restores the newest backup into another keyspace, and compares that with the model.
    pub(crate) fn verify_backup(&self, cluster: &Cluster) -> anyhow::Result<()> {
        cluster.admin(1, "restore main scale --as restored")?;
        self.compare(cluster, "restored", 0..self.rows().div_ceil(PARTITION_ROWS))
    }

    /// Checks a time series that has just been written for at least three TTLs: its newest partition exists, and
    /// its older half has expired.
    pub(crate) fn verify_series(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let partitions = self.rows().div_ceil(PARTITION_ROWS);
        self.compare(cluster, "scale", partitions.saturating_sub(1)..partitions)?;
        for row in 0..partitions / 2 * PARTITION_ROWS {
            self.remove(row);
        }
        self.compare(cluster, "scale", 0..partitions / 2)
    }

    fn compare(
        &self,
        cluster: &Cluster,
        keyspace: &str,
        partitions: Range<u64>,
    ) -> anyhow::Result<()> {
        let table = format!("{keyspace}.{}", self.table);
        let mut connection = connect(cluster, 1, ConsistencyLevel::All)?;
        let read_repairs =
            || usage::metric(cluster, r#"quorate_digests_total{verdict="repaired"}"#);
        let before = read_repairs()?;
        for partition in partitions {
            let found = connection.rows(&format!("SELECT v FROM {table} WHERE k = {partition}"))?;
            let expected: Vec<_> = self
                .seeds
                .iter()
                .skip((partition * PARTITION_ROWS) as usize)
                .take(PARTITION_ROWS as usize)
                .flatten()
                .map(|&seed| vec![Some(Bytes::from(self.value(seed)))])
                .collect();
            ensure!(
                found == expected,
                "partition {partition} of {table} differs from the model: it has {} rows, and the model {}",
                found.len(),
                expected.len()
            );
        }
        // A read at ALL also returns the right rows if only one replica has them.
        let differing = read_repairs()? - before;
        ensure!(
            differing == 0,
            "the replicas of {table} differed in {differing} reads"
        );
        Ok(())
    }
}

/// Returns the bind values of a row's primary key.
pub(crate) fn key(row: u64) -> Vec<WireValue> {
    vec![number(row / PARTITION_ROWS), number(row)]
}
