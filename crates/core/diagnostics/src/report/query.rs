//! The selection of a report's contents, and its parsing from a name and parameters.

use crate::history::{RETENTION_SECS, SERIES};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of entries in a list, unless the query sets a limit.
const DEFAULT_LIMIT: u32 = 200;
const LIMIT_MAX: u32 = 1_000;
const DEFAULT_WINDOW_SECS: u32 = 900;
const WINDOW_SECS_MIN: u32 = 30;
/// The longest name or parameter. Errors quote them.
const TEXT_BYTES_MAX: usize = 512;

macro_rules! sections {
    ($($variant:ident $name:literal)*) => {
        /// A part of a report, named after its field.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Section { $(#[doc = concat!("`", $name, "`")] $variant),* }

        impl Section {
            /// All sections.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the name of the section's field.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),* }
            }
        }
    };
}

sections! {
    Cluster "cluster"
    Ring "ring"
    Nodes "nodes"
    Tables "tables"
    HotPartitions "hot_partitions"
    LargePartitions "large_partitions"
    Statements "statements"
    Errors "errors"
    SlowQueries "slow_queries"
    RunningQueries "running_queries"
    SlowSteps "slow_steps"
    Contention "contention"
    Links "links"
    StatementHistory "statement_history"
    Clients "clients"
    Tasks "tasks"
    Settings "settings"
    History "history"
    Findings "findings"
    LogFilters "log_filters"
    Logs "logs"
    Metrics "metrics"
    Schema "schema"
    Events "events"
    TableHistory "table_history"
    Locks "locks"
    Feeds "feeds"
}

impl Section {
    /// Returns whether the cost of a node's own part grows with the number of tables.
    pub const fn walks_tables(self) -> bool {
        matches!(
            self,
            Self::Tables | Self::LargePartitions | Self::Feeds | Self::Metrics
        )
    }
}

/// A request for a report.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportQuery {
    /// The sections to fill.
    pub sections: BTreeSet<Section>,
    /// The only node to ask: its address, host name or host id, or `local`.
    pub node: Option<String>,
    /// Restricts the tables and partitions to one keyspace.
    pub keyspace: Option<String>,
    /// Restricts them to one table of that keyspace.
    pub table: Option<String>,
    /// The maximum number of partitions, locks, feeds, statements, queries, clients or events.
    pub limit: u32,
    /// Whether to hide all partition keys, whatever the viewer may see.
    pub hide_keys: bool,
    /// The period that the history covers.
    pub window_secs: u32,
    /// The names of the series in the history. An empty set selects all.
    pub series: BTreeSet<String>,
    /// Whether the history has the values of each node.
    pub per_node: bool,
}

/// An invalid report name or parameter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// No report has this name.
    #[error("unknown report {0:?}; the reports are overview, doctor, partitions, {names}", names = section_names())]
    UnknownReport(String),
    /// A parameter is unknown or has an invalid value.
    #[error("invalid parameter {name:?}: {problem}")]
    Parameter {
        /// The parameter's name.
        name: String,
        /// The rule that it breaks.
        problem: String,
    },
    /// A name or a value is too long.
    #[error("a report name or parameter is longer than {TEXT_BYTES_MAX} bytes")]
    TooLong,
}

fn section_names() -> String {
    let names: Vec<_> = Section::ALL.iter().map(|section| section.name()).collect();
    names.join(", ")
}

impl Default for ReportQuery {
    fn default() -> Self {
        Self::of(&[])
    }
}

impl ReportQuery {
    /// Returns the query for these sections of the whole cluster.
    pub fn of(sections: &[Section]) -> Self {
        Self {
            sections: sections.iter().copied().collect(),
            node: None,
            keyspace: None,
            table: None,
            limit: DEFAULT_LIMIT,
            hide_keys: false,
            window_secs: DEFAULT_WINDOW_SECS,
            series: BTreeSet::new(),
            per_node: false,
        }
    }

    /// Returns the query for these sections of the reporting node, with the highest limit.
    pub fn local(sections: &[Section]) -> Self {
        Self {
            node: Some("local".to_owned()),
            limit: LIMIT_MAX,
            ..Self::of(sections)
        }
    }

    /// Parses a request of the HTTP or gRPC API. `names` lists sections, or the groups `overview`, `doctor` and
    /// `partitions`, separated by commas.
    pub fn parse(
        names: &str,
        parameters: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, QueryError> {
        let mut query = Self::default();
        for name in bounded(names)?.split(',') {
            let sections = sections_named(&name.replace('-', "_"));
            query
                .sections
                .extend(sections.ok_or_else(|| QueryError::UnknownReport(name.to_owned()))?);
        }
        let invalid = |name: &str, problem| QueryError::Parameter {
            name: name.to_owned(),
            problem,
        };
        for (name, value) in parameters {
            let (name, value) = (bounded(name.as_ref())?, bounded(value.as_ref())?);
            query
                .set(name, value)
                .map_err(|problem| invalid(name, problem))?;
        }
        if query.table.is_some() && query.keyspace.is_none() {
            return Err(invalid(
                "table",
                "expected KEYSPACE.TABLE, or the parameter keyspace as well".to_owned(),
            ));
        }
        if query.sections.contains(&Section::TableHistory) && query.table.is_none() {
            return Err(invalid(
                "table",
                "table_history needs KEYSPACE.TABLE".to_owned(),
            ));
        }
        Ok(query)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let flag = || {
            value
                .parse::<bool>()
                .map_err(|_| "expected true or false".to_owned())
        };
        let number = |min: u32, max: u32| {
            let parsed = value
                .parse::<u32>()
                .ok()
                .filter(|number| (min..=max).contains(number));
            parsed.ok_or_else(|| format!("expected a whole number from {min} to {max}"))
        };
        match name {
            "node" => self.node = text(value),
            "keyspace" => self.keyspace = text(value),
            "table" => match value.split_once('.') {
                Some((keyspace, table)) => (self.keyspace, self.table) = (text(keyspace), text(table)),
                None => self.table = text(value),
            },
            "limit" => self.limit = number(1, LIMIT_MAX)?,
            "hide_keys" => self.hide_keys = flag()?,
            "window" => self.window_secs = number(WINDOW_SECS_MIN, RETENTION_SECS)?,
            "per_node" => self.per_node = flag()?,
            "series" => {
                let known = SERIES.map(|series| series.name);
                if let Some(unknown) = value.split(',').find(|name| !known.contains(name)) {
                    return Err(format!("unknown series {unknown:?}; the series are {}", known.join(", ")));
                }
                self.series = value.split(',').map(str::to_owned).collect();
            }
            _ => return Err("the parameters are node, keyspace, table, limit, hide_keys, window, series and per_node".to_owned()),
        }
        Ok(())
    }

    /// Returns whether the query selects a table.
    pub fn selects(&self, keyspace: &str, table: &str) -> bool {
        self.keyspace.as_ref().is_none_or(|name| name == keyspace)
            && self.table.as_ref().is_none_or(|name| name == table)
    }

    /// Returns the query for one section, without the parameters that do not affect its collection. Viewers whose
    /// queries give the same result here share one collection.
    #[must_use]
    pub fn only(&self, section: Section) -> Self {
        let mut query = Self::of(&[section]);
        query.node.clone_from(&self.node);
        query.limit = if self.limit > DEFAULT_LIMIT {
            LIMIT_MAX
        } else {
            DEFAULT_LIMIT
        };
        if matches!(
            section,
            Section::Tables
                | Section::HotPartitions
                | Section::LargePartitions
                | Section::TableHistory
                | Section::Contention
                | Section::Locks
                | Section::Feeds
        ) {
            query.keyspace.clone_from(&self.keyspace);
            query.table.clone_from(&self.table);
        }
        if matches!(section, Section::History | Section::TableHistory) {
            query.window_secs = self.window_secs;
            query.series.clone_from(&self.series);
            query.per_node = self.per_node;
        }
        if section == Section::StatementHistory {
            query.window_secs = self.window_secs;
        }
        query
    }
}

fn bounded(text: &str) -> Result<&str, QueryError> {
    (text.len() <= TEXT_BYTES_MAX)
        .then_some(text)
        .ok_or(QueryError::TooLong)
}

fn sections_named(name: &str) -> Option<Vec<Section>> {
    Some(match name {
        "overview" => vec![
            Section::Cluster,
            Section::Ring,
            Section::Nodes,
            Section::Findings,
        ],
        "doctor" => vec![Section::Findings],
        "partitions" => vec![Section::HotPartitions, Section::LargePartitions],
        _ => vec![*Section::ALL.iter().find(|section| section.name() == name)?],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_parameters_are_parsed() {
        let query = ReportQuery::parse(
            "slow-queries,partitions",
            [("table", "shop.orders"), ("limit", "5")],
        )
        .unwrap();
        assert_eq!(
            query.sections,
            BTreeSet::from([
                Section::SlowQueries,
                Section::HotPartitions,
                Section::LargePartitions
            ])
        );
        assert!(query.selects("shop", "orders") && !query.selects("shop", "users"));
        assert_eq!(query.limit, 5);
        assert_eq!(
            query.only(Section::SlowQueries),
            ReportQuery::of(&[Section::SlowQueries])
        );
    }

    #[test]
    fn invalid_input_is_rejected_with_its_cause() {
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        for (names, parameter, expected) in [
            ("no\ndes", ("limit", "1"), r#"unknown report "no\ndes""#),
            ("nodes", ("limit", "0"), "from 1 to 1000"),
            ("history", ("window", "604801"), "from 30 to 604800"),
            (
                "history",
                ("series", "reads,speed"),
                r#"unknown series "speed""#,
            ),
            ("history", ("per_node", "1"), "true or false"),
            ("tables", ("table", "orders"), "KEYSPACE.TABLE"),
            (
                "table_history",
                ("keyspace", "shop"),
                "needs KEYSPACE.TABLE",
            ),
            ("tables", ("colour", "red"), "the parameters are"),
            ("tables", ("node", long.as_str()), "longer than 512 bytes"),
        ] {
            let error = ReportQuery::parse(names, [parameter])
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn each_section_is_named_after_a_field_of_the_report() {
        let report = serde_json::to_value(crate::Report::default()).unwrap();
        for section in Section::ALL {
            assert!(report.get(section.name()).is_some(), "{section:?}");
            assert_eq!(serde_json::to_value(section).unwrap(), section.name());
        }
    }
}
