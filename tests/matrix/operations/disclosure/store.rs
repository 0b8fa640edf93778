//! The tables whose keys, values and set elements are the secret. Only the column `v` is never masked.

use crate::marks::SECRET;
use crate::queries::{execute, execute_at, once};
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::until;

const SNAPSHOT: &str = "secrets";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    /// A table with an index and a view.
    Plain,
    WithFeed,
    Transactional,
    /// The copy of a table under a name that `audit_tables` does not have.
    Restored,
}

impl Store {
    pub(super) const ALL: [Self; 4] = [
        Self::Plain,
        Self::WithFeed,
        Self::Transactional,
        Self::Restored,
    ];

    /// Returns the name of the table that is read, without its keyspace.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "secrets",
            Self::WithFeed => "secrets_feed",
            Self::Transactional => "secrets_full",
            Self::Restored => "secrets_copy",
        }
    }

    /// Returns the table into which the rows are written, with its keyspace.
    pub(super) fn written_table(self) -> String {
        match self {
            Self::Restored => format!("{KEYSPACE}.secrets_original"),
            _ => format!("{KEYSPACE}.{}", self.name()),
        }
    }

    /// Creates and fills the table, unless another cell has done so.
    pub(super) async fn create(self, site: &Site) -> anyhow::Result<()> {
        once(site, &self.written_table(), Box::pin(self.fill(site))).await
    }

    async fn fill(self, site: &Site) -> anyhow::Result<()> {
        let table = self.written_table();
        let mask = if site.plan.data.has_masked_key {
            " MASKED WITH DEFAULT"
        } else {
            ""
        };
        let options = match self {
            Self::WithFeed => {
                " WITH cdc = {'enabled': true, 'streams': 1, 'preimage': 'full', 'postimage': true}"
            }
            Self::Transactional => " WITH transactional_mode = 'full'",
            Self::Plain | Self::Restored => "",
        };
        let mut definitions = vec![format!(
            "CREATE TABLE IF NOT EXISTS {table} (k text{mask}, c text{mask}, v int, b text{mask}, s set<text>{mask}, \
             PRIMARY KEY (k, c)){options}"
        )];
        if self == Self::Plain {
            definitions.push(format!(
                "CREATE INDEX IF NOT EXISTS ON {table} (v) USING 'sai'"
            ));
            definitions.push(format!(
                "CREATE MATERIALIZED VIEW IF NOT EXISTS {table}_by_v AS SELECT * FROM {table} \
                 WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, c, k)"
            ));
        }
        for definition in &definitions {
            execute(site, definition).await?;
        }
        // Two partitions have a secret key, so one is left after any first page.
        let other = format!("{SECRET}2");
        for (k, c) in [
            (SECRET, SECRET),
            (SECRET, other.as_str()),
            (other.as_str(), SECRET),
            ("open", "open"),
        ] {
            execute(site, &insert(&table, k, c, 1)).await?;
        }
        Ok(())
    }

    /// Makes the restored copy, unless another cell has done so.
    pub(super) async fn restore(self, site: &Site) -> anyhow::Result<()> {
        if self != Self::Restored {
            return Ok(());
        }
        let copy = async move {
            let table = self.written_table();
            let node = site.any_live_node()?;
            let commands: [&[&str]; 2] = [
                &["snapshot", "create", SNAPSHOT, &table],
                &[
                    "restore",
                    "--snapshot",
                    SNAPSHOT,
                    &table,
                    "--as",
                    self.name(),
                ],
            ];
            for words in commands {
                let command = site.cluster().await.begin_admin(node, words)?;
                command.await?;
            }
            site.wait_until_quiet().await
        };
        once(site, "the copy of the secrets", Box::pin(copy)).await
    }

    /// Writes a further row with the secret, which can be recognized by its `v`.
    pub(super) async fn add_row(self, site: &Site, v: i32) -> anyhow::Result<()> {
        let write = insert(&self.written_table(), SECRET, &format!("{SECRET}3"), v);
        execute_at(site, Consistency::Quorum, &write).await
    }
}

fn insert(table: &str, k: &str, c: &str, v: i32) -> String {
    format!(
        "INSERT INTO {table} (k, c, v, b, s) VALUES ('{k}', '{c}', {v}, '{SECRET}', {{'{SECRET}'}})"
    )
}

/// Waits until the superuser gets the secret from a statement. Until then, its absence for the role proves nothing.
pub(super) async fn wait_for_secret(site: &Site, cql: &str) -> anyhow::Result<()> {
    let client = site.client(site.plan.coordinator, None)?;
    until(
        "the superuser reads the secret",
        STATE_TIMEOUT,
        async || {
            let rows = client.read_all_pages(cql, Consistency::Quorum, 100).await?;
            ensure!(
                format!("{rows:?}").contains(SECRET),
                "{cql} returns {rows:?}"
            );
            Ok(())
        },
    )
    .await
}
