//! A copy of a table that follows the manual's rules for the output of `quorate changes --rows`.

use super::{lines_of, quorate};
use anyhow::{Context, ensure};
use quorate_tests::Cluster;
use serde_json::Value;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Mirror(BTreeMap<String, Partition>);

#[derive(Default)]
struct Partition {
    static_row: Value,
    rows: BTreeMap<String, Value>,
}

pub(super) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// Returns whether a row is on the inner side of a bound. The clustering columns are integers with names in alphabetical order.
fn is_within(row: &Value, range: &Value, end: &str, inner: Ordering) -> bool {
    let Some(bound) = range.get(end) else {
        return true;
    };
    let compare = |(name, value): (&String, &Value)| {
        let order = row[name].as_i64().cmp(&value.as_i64());
        if items(&range["descending"]).any(|column| column == name) {
            order.reverse()
        } else {
            order
        }
    };
    fields(&bound["clustering"])
        .map(compare)
        .find(|order| order.is_ne())
        .map_or(bound["inclusive"] == true, |order| order == inner)
}

impl Mirror {
    pub(super) fn of(events: &[Value]) -> Self {
        let mut mirror = Self::default();
        for event in events {
            match event["type"].as_str() {
                Some("truncate") => mirror.0.clear(),
                Some("change" | "stored") => mirror.apply(event),
                _ => {}
            }
        }
        mirror
    }

    fn apply(&mut self, event: &Value) {
        let partition = self.0.entry(event["key"].to_string()).or_default();
        if event.get("deleted_at").is_some() {
            *partition = Partition::default();
        }
        for range in items(&event["ranges"]) {
            partition.rows.retain(|_, row| {
                !(is_within(row, range, "start", Ordering::Greater)
                    && is_within(row, range, "end", Ordering::Less))
            });
        }
        for row in items(&event["rows"]) {
            match (row.get("clustering"), row["current"].clone()) {
                (None, current) => partition.static_row = current,
                (Some(key), Value::Null) => drop(partition.rows.remove(&key.to_string())),
                (Some(key), current) => drop(partition.rows.insert(key.to_string(), current)),
            }
        }
    }

    /// Returns the rows as `SELECT *` would.
    fn rows(&self) -> BTreeSet<String> {
        let mut rows = BTreeSet::new();
        for partition in self.0.values() {
            if partition.rows.is_empty() && !partition.static_row.is_null() {
                rows.insert(partition.static_row.to_string());
            }
            for mut row in partition.rows.values().cloned() {
                for (name, value) in
                    fields(&partition.static_row).filter(|(_, value)| !value.is_null())
                {
                    row[name] = value.clone();
                }
                rows.insert(row.to_string());
            }
        }
        rows
    }

    /// Compares the mirror with the shell's JSON output for a table that has rows.
    pub(super) async fn check(&self, cluster: &Cluster, table: &str) -> anyhow::Result<()> {
        let mut shell = quorate(cluster, "shell --format json --consistency ALL")?;
        let stored = lines_of(shell.args(["-e", &format!("SELECT * FROM {table}")])).await?;
        let stored: BTreeSet<String> = stored.iter().map(Value::to_string).collect();
        let mirrored = self.rows();
        ensure!(!stored.is_empty(), "{table} is empty");
        ensure!(
            stored == mirrored,
            "only {table} has {:.2000}; only its mirror has {:.2000}",
            stored
                .difference(&mirrored)
                .next()
                .map_or("nothing", String::as_str),
            mirrored
                .difference(&stored)
                .next()
                .map_or("nothing", String::as_str),
        );
        Ok(())
    }
}

/// Checks that no ID repeats, and that the offsets of each stream are consecutive.
pub(super) fn check_once(events: &[Value]) -> anyhow::Result<()> {
    let mut ids = BTreeSet::new();
    let mut offsets = BTreeMap::new();
    for change in events.iter().filter(|event| event["type"] == "change") {
        ensure!(ids.insert(change["id"].as_str()), "repeated: {change}");
        let offset = change["offset"].as_u64().context("no offset")?;
        let previous = offsets.insert(change["stream"].as_u64(), offset);
        ensure!(
            previous.is_none_or(|previous| previous + 1 == offset),
            "after offset {previous:?}: {change}"
        );
    }
    Ok(())
}
