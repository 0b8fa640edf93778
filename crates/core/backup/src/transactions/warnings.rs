//! Warns of the restores that can split transactions.

use super::cut_secs;
use quorate_cluster::{Metadata, StagingTable, TableSchema};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The backups of one restore whose tables should be restored to the same moment.
#[derive(Debug, Default)]
pub struct RelatedBackups {
    /// The end time of each backup that provides transactional tables, by its ID.
    ended_secs: BTreeMap<String, u32>,
}

impl RelatedBackups {
    /// Notes a backup that provides the tables of `catalog`.
    pub fn add(&mut self, id: &str, ended_secs: u32, catalog: &Metadata) {
        if catalog
            .keyspaces
            .base_tables()
            .any(|table| table.is_transactional())
        {
            self.ended_secs.insert(id.to_owned(), ended_secs);
        }
    }

    /// Returns the warning if they are restored to different moments. `at_secs` is the time of a point-in-time restore.
    pub fn warning(&self, repository: &str, at_secs: Option<u32>) -> Option<String> {
        // A replay brings all backups to the same cut, unless one of them may have passed it.
        let (backups, cut) = (&self.ended_secs, at_secs.map_or(0, cut_secs));
        (backups.len() > 1 && backups.values().any(|ended_secs| *ended_secs >= cut)).then(|| {
            let ids: Vec<_> = backups.keys().map(String::as_str).collect();
            format!(
                "transactional tables are restored from different backups ({}), so a transaction that wrote to several of them may be split; to avoid that, name one backup as {repository}/ID",
                ids.join(", ")
            )
        })
    }
}

/// Returns the warning for the `tables` that a restore to `at_secs` restores only up to the cut, if there are any.
pub fn rounding_warning(tables: &[String], at_secs: u32, started_secs: u32) -> Option<String> {
    (!tables.is_empty()).then(|| {
        let secs = cut_secs(at_secs).max(started_secs);
        format!(
            "the time is rounded down to {} for the transactional tables, so that no transaction is split: {}",
            jiff::Timestamp::from_second(secs.into()).unwrap_or_default(),
            tables.join(", ")
        )
    })
}

/// Returns the warning for a restore that may lack rows of `tables`, if any of them is transactional.
pub fn partial_warning<'t>(tables: impl Iterator<Item = &'t Arc<TableSchema>>) -> Option<String> {
    let mut names: Vec<_> = tables
        .filter(|table| table.is_transactional())
        .map(|table| table.full_name())
        .collect();
    names.sort();
    (!names.is_empty()).then(|| {
        format!(
            "with --allow-partial, missing rows can split the transactions of {}",
            names.join(", ")
        )
    })
}

/// Returns the warning for a restore that replaces some transactional tables and keeps others.
pub fn unreplaced_warning(metadata: &Metadata, restored: &[StagingTable]) -> Option<String> {
    let restored: BTreeSet<(&str, &str)> = restored
        .iter()
        .map(|table| (&table.keyspace[..], &table.name[..]))
        .collect();
    let is_replaced =
        |table: &&Arc<TableSchema>| restored.contains(&(&table.keyspace[..], &table.name[..]));
    let (replaced, kept): (Vec<_>, Vec<_>) = metadata
        .keyspaces
        .base_tables()
        .filter(|table| table.is_transactional())
        .partition(is_replaced);
    let names = |tables: &[&Arc<TableSchema>]| {
        let names: Vec<_> = tables.iter().map(|table| table.full_name()).collect();
        names.join(", ")
    };
    (!replaced.is_empty() && !kept.is_empty()).then(|| {
        format!(
            "replacing {} but not {} splits any later transaction that wrote to both",
            names(&replaced),
            names(&kept)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_backups_cause_a_warning_unless_a_replay_passes_them_all() {
        let mut backups = RelatedBackups::default();
        backups.ended_secs.insert("a".to_owned(), 50);
        assert_eq!(backups.warning("nightly", None), None);
        backups.ended_secs.insert("b".to_owned(), 100);
        let warning = backups.warning("nightly", None).unwrap();
        assert!(warning.contains("(a, b)") && warning.ends_with("nightly/ID"));
        assert_eq!(backups.warning("nightly", Some(105)), Some(warning));
        assert_eq!(backups.warning("nightly", Some(106)), None);
    }
}
