//! The facts about a backup by which restores choose it and pruning keeps it.

use crate::{Damage, Manifest};
use quorate_cluster::{Metadata, Selection};
use quorate_types::{ClusterId, murmur3_h1};
use std::collections::BTreeSet;
use uuid::Uuid;

/// A manifest without its chunks and schema. Tables are named as `keyspace.table`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    /// The backup's ID.
    pub id: String,
    /// The selection that was backed up.
    pub scope: Selection,
    /// The start time in seconds since 1970.
    pub started_secs: u32,
    /// The end time in seconds since 1970.
    pub ended_secs: u32,
    /// Whether the importer wrote the backup. An import can leave out any table or role, so its absence proves nothing.
    pub is_import: bool,
    /// Whether the backup was limited to some datacenters.
    pub skips_datacenters: bool,
    /// The keyspaces, including those without tables.
    pub keyspaces: BTreeSet<String>,
    /// The tables whose rows were stored.
    pub tables: BTreeSet<String>,
    /// The tables whose rows should have been stored, but were not.
    pub omitted: BTreeSet<String>,
    /// Those of them that no longer existed at the end of the backup.
    pub dropped: BTreeSet<String>,
    /// The tables with rows in a damaged object.
    pub damaged: BTreeSet<String>,
}

/// Returns the cluster ID that the importer gives to the backups of a source cluster.
pub fn import_cluster_id(cluster_name: &str) -> ClusterId {
    ClusterId(Uuid::from_u64_pair(
        murmur3_h1(cluster_name.as_bytes()) as u64,
        cluster_name.len() as u64,
    ))
}

impl Summary {
    /// Summarizes a manifest.
    pub fn new(id: &str, manifest: &Manifest, damage: &Damage) -> Self {
        let header = &manifest.header;
        // A restore reports an unreadable catalog. Pruning needs none.
        let catalog = Metadata::decode(&header.catalog).ok();
        let omitted: BTreeSet<_> = header.omitted.iter().cloned().collect();
        Self {
            id: id.to_owned(),
            scope: Selection::of_text(&header.scope),
            started_secs: header.started_secs,
            ended_secs: header.ended_secs,
            is_import: catalog.as_ref().is_some_and(|catalog| {
                catalog.cluster_id == import_cluster_id(&header.cluster_name)
            }),
            skips_datacenters: !header.datacenters.is_empty(),
            keyspaces: catalog
                .iter()
                .flat_map(|catalog| catalog.keyspaces.keys().cloned())
                .collect(),
            tables: manifest
                .tables
                .iter()
                .map(|table| table.name.clone())
                .filter(|name| !omitted.contains(name))
                .collect(),
            dropped: omitted
                .iter()
                .filter(|name| {
                    !header.replaced.contains(name)
                        && manifest.tables.iter().all(|table| table.name != **name)
                })
                .cloned()
                .collect(),
            omitted,
            damaged: damage.tables_of(manifest),
        }
    }

    /// Returns the part of a selection that lies in the scope, if any.
    pub fn overlap<'a>(&'a self, selection: &'a Selection) -> Option<&'a Selection> {
        if self.scope.covers(selection) {
            Some(selection)
        } else {
            selection.covers(&self.scope).then_some(&self.scope)
        }
    }

    /// Returns whether a selected table has rows in a damaged object.
    pub fn is_damaged_in(&self, selection: &Selection) -> bool {
        self.damaged
            .iter()
            .any(|table| selection.covers(&Selection::of_text(table)))
    }

    /// Returns whether the backup and the log since its start have all writes to the selected tables.
    pub fn is_sound_base(&self, selection: &Selection) -> bool {
        !self.skips_datacenters && !self.is_damaged_in(selection)
    }

    pub(crate) fn is_flawless(&self) -> bool {
        self.omitted.is_empty() && self.damaged.is_empty() && !self.skips_datacenters
    }

    /// Returns whether the backup cannot take the place of an earlier backup of a table.
    pub(crate) fn lacks(&self, table: &str) -> bool {
        self.omitted.contains(table)
            || self.damaged.contains(table)
            || self.is_import && !self.tables.contains(table)
    }

    /// Parses backups such as `k: k.t -k.omitted !k.damaged`, whose IDs and times are their indexes. `+` marks an import.
    #[cfg(test)]
    pub(crate) fn parse_all(lines: &[&str]) -> Vec<Self> {
        let parse = |(index, line): (u32, &&str)| {
            let (scope, tables) = line.split_once(':').unwrap();
            let mut summary = Self {
                id: index.to_string(),
                scope: Selection::of_text(scope.trim_start_matches('+')),
                started_secs: index,
                ended_secs: index,
                is_import: scope.starts_with('+'),
                ..Self::default()
            };
            for word in tables.split_whitespace() {
                let name = word.trim_start_matches(['-', '!']).to_owned();
                summary.keyspaces.insert(Selection::of_text(&name).keyspace);
                if word.starts_with('!') {
                    summary.damaged.insert(name.clone());
                }
                if word.starts_with('-') {
                    summary.omitted.insert(name);
                } else {
                    summary.tables.insert(name);
                }
            }
            summary
        };
        (0..).zip(lines).map(parse).collect()
    }
}
