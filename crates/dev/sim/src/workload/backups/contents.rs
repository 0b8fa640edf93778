//! Reads restored tables, and records them as quorum reads that lasted as long as their snapshot or backup.

use crate::cluster::Cluster;
use crate::history::{Read, Register, Seen, integer};
use crate::plan::NodeIndex;
use crate::workload::{
    CLIENT_TIMEOUT, counters, execute, full_selections, rows_of, show, truncation,
};
use bytes::Bytes;
use quorate_request::Options;
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;

/// A keyspace that a restore has published.
pub(super) struct RestoredKeyspace<'a> {
    pub(super) cluster: &'a Cluster,
    /// The node that coordinates the reads.
    pub(super) node: NodeIndex,
    pub(super) name: &'a str,
    /// The start and the end of the snapshot or backup.
    pub(super) period: (u64, u64),
}

impl RestoredKeyspace<'_> {
    /// Records the plain tables, the ledger and the counters.
    pub(super) async fn record_tables(&self) -> Result<(), String> {
        for selection in full_selections(self.cluster) {
            let text = selection.text.replace(" ks.", &format!(" {}.", self.name));
            let cells = show(&selection, &self.query(&text).await?)?;
            lock(self.cluster.history())
                .restored
                .reads
                .push(self.as_read(text, cells));
        }
        for counter in 0..counters::COUNTERS {
            let text = format!("SELECT n FROM {}.counts WHERE pk = {counter}", self.name);
            let cells = vec![(
                counters::cell_address(counter),
                self.first_column(&text).await?.pop(),
            )];
            lock(self.cluster.history())
                .restored
                .counted
                .push(self.as_read(text, cells));
        }
        Ok(())
    }

    /// Records the table that is truncated under load.
    pub(super) async fn record_truncated_table(&self) -> Result<(), String> {
        for partition in 0..truncation::PARTITIONS as i64 {
            let text = format!("SELECT c FROM {}.emptied WHERE pk = {partition}", self.name);
            let rows = self.first_column(&text).await?.into_iter();
            let cells =
                rows.map(|seen| (truncation::cell_address(partition, seen.value), Some(seen)));
            // This extra cell identifies the partition even if the result is empty.
            let cells = cells.chain([(truncation::cell_address(partition, 0), None)]);
            lock(self.cluster.history())
                .restored
                .refilled
                .push(self.as_read(text, cells.collect()));
        }
        Ok(())
    }

    const fn as_read(&self, text: String, cells: Vec<(Register, Option<Seen>)>) -> Read {
        let (invoked, completed) = self.period;
        Read {
            invoked,
            completed,
            level: ConsistencyLevel::Quorum,
            cells,
            is_final: false,
            text,
        }
    }

    async fn first_column(&self, text: &str) -> Result<Vec<Seen>, String> {
        let rows = self.query(text).await?;
        let values = rows
            .iter()
            .filter_map(|row| integer(row.first()?.as_deref()?));
        Ok(values
            .map(|value| Seen {
                value,
                timestamp: 0,
            })
            .collect())
    }

    /// Reads at ONE, because every replica must be complete without read repair.
    async fn query(&self, text: &str) -> Result<Vec<Vec<Option<Bytes>>>, String> {
        let options = Options {
            consistency: Some(ConsistencyLevel::One),
            ..Options::default()
        };
        let asked = |node| execute(node, false, text.to_owned(), Vec::new(), options);
        let page = rows_of(self.cluster.request(self.node, CLIENT_TIMEOUT, asked).await);
        page.map(|page| page.rows)
            .map_err(|why| format!("'{text}' ended as {why}"))
    }
}
