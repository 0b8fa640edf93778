//! The kinds of tables on which statements run, and the ways to read their rows.

use crate::condition::Data;
use crate::operation::Sighting;
use crate::queries::{Rows, execute, execute_once, move_once, once, probe, read};
use crate::shape::SHARED;
use crate::site::{KEYSPACE, Site};
use quorate_cluster::TransactionalMode;
use quorate_tests::proto::value::Kind;
use quorate_tests::proto::{Consistency, Value};
use std::fmt::Write;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TableKind {
    Counter,
    Indexed,
    WithView,
    WithFeed,
    /// A table whose feed has images.
    WithImages,
    Constrained,
    /// A table with nothing but a mode. With `Off`, it is the plain table.
    Mode(TransactionalMode),
}

/// Lists the modes, and fails to compile if one is missing.
macro_rules! modes {
    ($($mode:ident),+) => {{
        let ($(TransactionalMode::$mode)|+) = TransactionalMode::default();
        [$(TableKind::Mode(TransactionalMode::$mode)),+]
    }};
}

impl TableKind {
    pub(crate) fn all() -> Vec<Self> {
        let others = [
            Self::Counter,
            Self::Indexed,
            Self::WithView,
            Self::WithFeed,
            Self::WithImages,
            Self::Constrained,
        ];
        [&modes!(Off, MixedReads, Full)[..], &others].concat()
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Indexed => "indexed",
            Self::WithView => "view",
            Self::WithFeed => "feed",
            Self::WithImages => "images",
            Self::Constrained => "constrained",
            Self::Mode(TransactionalMode::Off) => "plain",
            Self::Mode(mode) => mode.name(),
        }
    }

    pub(crate) const fn has_feed(self) -> bool {
        matches!(self, Self::WithFeed | Self::WithImages)
    }

    pub(crate) fn is_transactional(self) -> bool {
        matches!(self, Self::Mode(mode) if mode != TransactionalMode::Off)
    }
}

/// A table with the key `(k text, c int)`, the number `v` and, unless it has counters, the list `l`.
pub(crate) struct Table {
    pub(crate) kind: TableKind,
    /// The name, with its keyspace.
    pub(crate) name: String,
}

/// The columns of a row that show effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) c: i64,
    pub(crate) v: Option<i64>,
    pub(crate) list_length: usize,
}

impl Table {
    pub(crate) fn new(kind: TableKind, suffix: &str) -> Self {
        Self {
            kind,
            name: format!("{KEYSPACE}.t_{}{suffix}", kind.name()),
        }
    }

    /// Creates the table, without the option that [`Self::enable`] adds.
    pub(crate) async fn create(&self, site: &Site) -> anyhow::Result<()> {
        self.create_with(site, "").await
    }

    /// Creates the table with its feed or mode, which needs no range movement.
    pub(crate) async fn create_enabled(&self, site: &Site) -> anyhow::Result<()> {
        let option = self.option().map(|option| format!(" AND {option}"));
        self.create_with(site, &option.unwrap_or_default()).await
    }

    async fn create_with(&self, site: &Site, more_options: &str) -> anyhow::Result<()> {
        let name = &self.name;
        let columns = self.columns(&site.plan.data)?;
        // A read must get past a silent replica, but an early speculation would hide the rows of the observed one.
        let options = format!("speculative_retry = '1000ms'{more_options}");
        execute_once(
            site,
            &format!(
                "CREATE TABLE IF NOT EXISTS {name} ({columns}, PRIMARY KEY (k, c)) WITH {options}"
            ),
        )
        .await?;
        let derived = match self.kind {
            TableKind::Indexed => format!("CREATE INDEX IF NOT EXISTS ON {name} (v) USING 'sai'"),
            TableKind::WithView => format!(
                "CREATE MATERIALIZED VIEW IF NOT EXISTS {name}_by_v AS SELECT k, c, v, l FROM {name} \
                 WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY ((v, c), k)"
            ),
            _ => return Ok(()),
        };
        execute_once(site, &derived).await
    }

    pub(super) fn columns(&self, data: &Data) -> anyhow::Result<String> {
        let mask = if data.has_masked_key {
            " MASKED WITH DEFAULT"
        } else {
            ""
        };
        let mut columns = format!("k text{mask}, c int, ");
        columns += match self.kind {
            TableKind::Counter => "v counter",
            TableKind::Constrained => "v int CHECK v >= 0, w int, l list<int>, s set<int>, b text",
            _ => "v int, w int, l list<int>, s set<int>, b text",
        };
        if self.kind != TableKind::Counter {
            // The last column, `b`, holds the secret.
            columns += mask;
        }
        let extra_type = if self.kind == TableKind::Counter {
            "counter"
        } else {
            "int"
        };
        for number in 0..data.extra_columns {
            write!(columns, ", x{number} {extra_type}")?;
        }
        Ok(columns)
    }

    /// Enables the feed or the mode. Rows that were stored before keep the clients' timestamps, and are no changes.
    pub(crate) async fn enable(&self, site: &Site) -> anyhow::Result<()> {
        match self.option() {
            Some(option) => {
                move_once(site, &format!("ALTER TABLE {} WITH {option}", self.name)).await
            }
            None => Ok(()),
        }
    }

    fn option(&self) -> Option<String> {
        match self.kind {
            TableKind::WithFeed => Some("cdc = {'enabled': true, 'streams': 1}".to_owned()),
            TableKind::WithImages => Some(
                "cdc = {'enabled': true, 'streams': 1, 'preimage': true, 'postimage': true}"
                    .to_owned(),
            ),
            TableKind::Mode(mode) if self.kind.is_transactional() => {
                Some(format!("transactional_mode = '{}'", mode.name()))
            }
            _ => None,
        }
    }

    /// Returns the write of the rows 0 and 1 of a partition, with 0 in `v` and `w`.
    pub(crate) fn first_write(&self, key: &str) -> String {
        let cells = if self.kind == TableKind::Counter {
            "v = v + 0"
        } else {
            "v = 0, w = 0"
        };
        let name = &self.name;
        format!("UPDATE {name} SET {cells} WHERE k = '{key}' AND c IN (0, 1)")
    }

    /// Stores those rows, and gives row 0 the shape of the condition.
    pub(crate) async fn store(&self, site: &Site, key: &str) -> anyhow::Result<()> {
        let name = &self.name;
        execute(site, &self.first_write(key)).await?;
        if self.kind == TableKind::Counter {
            return Ok(());
        }
        for write in site
            .plan
            .data
            .ballast
            .map_or_default(|ballast| ballast(name, key))
        {
            execute(site, &write).await?;
        }
        match site.plan.data.shape {
            Some(shape) => Box::pin(shape.store(site, Consistency::All, name, key)).await,
            None => Ok(()),
        }
    }

    /// Returns the key of the partition that cells share under an extreme shape. Each kind has another token.
    pub(crate) fn shared_key(&self, data: &Data) -> String {
        data.key(&format!("{SHARED}.{}", self.kind.name()))
    }

    /// Creates the table and the shared partition, or undoes what the previous cell has done to it.
    pub(crate) async fn reset_shared(&self, site: &Site) -> anyhow::Result<()> {
        let name = &self.name;
        let key = self.shared_key(&site.plan.data);
        self.create_enabled(site).await?;
        once(site, name, Box::pin(self.store(site, &key))).await?;
        let reset = format!(
            "BEGIN UNLOGGED BATCH UPDATE {name} SET v = 0, l = null WHERE k = '{key}' AND c IN (0, 1); \
             DELETE FROM {name} WHERE k = '{key}' AND c = 2; APPLY BATCH"
        );
        execute(site, &reset).await
    }

    fn select(&self, suffix: &str) -> String {
        let list = if self.kind == TableKind::Counter {
            ""
        } else {
            ", l"
        };
        format!("SELECT k, c, v{list} FROM {}{suffix}", self.name)
    }

    /// Returns a partition as one replica stores it, or `None` if that node asked another.
    ///
    /// A scan serves all cells of the table at once, and never runs as a transaction.
    pub(crate) async fn on_replica(
        &self,
        site: &Site,
        node: u8,
        key: &str,
    ) -> anyhow::Result<Option<Vec<Row>>> {
        let rows = read(site, node, Consistency::One, &self.select("")).await?;
        Ok((!rows.is_remote).then_some(partition(&rows, key)?))
    }

    /// Returns a partition, merged from all replicas.
    pub(crate) async fn merged(&self, site: &Site, key: &str) -> anyhow::Result<Vec<Row>> {
        let rows = read(
            site,
            site.any_live_node()?,
            Consistency::All,
            &self.select(""),
        )
        .await?;
        partition(&rows, key)
    }

    /// Returns a partition as a serial read sees it. That read completes any LWT that can still be applied.
    pub(crate) async fn decided(&self, site: &Site, key: &str) -> anyhow::Result<Vec<Row>> {
        let select = self.select(&format!(" WHERE k = '{key}'"));
        partition(
            &*read(site, site.any_live_node()?, Consistency::Serial, &select).await?,
            key,
        )
    }

    /// Observes at `QUORUM` whether the index, view or feed has followed a write to a partition.
    pub(crate) async fn probe_copy(
        &self,
        site: &Site,
        node: u8,
        key: &str,
        has_effect: impl Fn(&[Row]) -> bool,
    ) -> anyhow::Result<Option<Sighting>> {
        let select = match self.kind {
            TableKind::Indexed => self.select(" WHERE v >= 0"),
            TableKind::WithView => self.select("_by_v"),
            kind if kind.has_feed() => format!("SELECT k FROM {}_scylla_cdc_log", self.name),
            _ => return Ok(None),
        };
        let rows = probe(site, node, Consistency::Quorum, &select).await?;
        Ok(Some(rows.sighting(&select, |rows| {
            partition(rows, key).is_ok_and(|rows| match self.kind {
                kind if kind.has_feed() => !rows.is_empty(),
                _ => has_effect(&rows),
            })
        })))
    }

    /// Returns a partition's rows in the index or the view, or `None` while that is being built.
    pub(crate) async fn derived(&self, site: &Site, key: &str) -> anyhow::Result<Option<Vec<Row>>> {
        let suffix = if self.kind == TableKind::Indexed {
            " WHERE v >= 0"
        } else {
            "_by_v"
        };
        let rows = read(
            site,
            site.any_live_node()?,
            Consistency::All,
            &self.select(suffix),
        )
        .await?;
        Ok(partition(&rows, key).ok())
    }
}

pub(super) fn has_key(row: &[Value], key: &str) -> bool {
    matches!(row.first(), Some(Value { kind: Some(Kind::Text(text)) }) if text == key)
}

fn partition(rows: &Rows, key: &str) -> anyhow::Result<Vec<Row>> {
    let rows = rows.accepted()?.iter().filter(|row| has_key(row, key));
    Ok(rows
        .map(|row| {
            let number = |index: usize| match &row.get(index)?.kind {
                Some(Kind::Integer(number)) => Some(*number),
                Some(Kind::Parts(list)) => Some(list.parts.len() as i64),
                _ => None,
            };
            Row {
                c: number(1).unwrap_or(0),
                v: number(2),
                list_length: number(3).unwrap_or(0) as usize,
            }
        })
        .collect())
}
