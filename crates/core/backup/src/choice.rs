//! Chooses the backups of a restore.
//!
//! Each table comes from the newest backup that has its rows. A backup also proves that the other tables in its scope
//! no longer existed, so a restore of their keyspace does not bring them back from an older one.

use crate::Summary;
use quorate_cluster::Selection;
use std::collections::{BTreeMap, BTreeSet};

/// The contribution of one backup to a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layer {
    /// The backup.
    pub backup: Summary,
    /// The tables whose rows it provides.
    pub tables: BTreeSet<String>,
    /// The keyspaces whose types and routines it provides.
    pub keyspaces: BTreeSet<String>,
}

/// The state of a search through the backups, from the newest to the oldest.
#[derive(Debug, Default)]
pub struct Choice {
    /// The chosen backups, newest first.
    pub layers: Vec<Layer>,
    /// The tables that their newest backup omits, each with the ID of that backup.
    pub omitted: BTreeMap<String, String>,
    /// The ID of a newer backup at whose time the selected keyspace or table did not exist.
    pub absent_from: Option<String>,
    selection: Selection,
    found: BTreeSet<String>,
    scopes: Vec<Selection>,
}

impl Choice {
    /// Starts a search.
    pub fn new(selection: &Selection) -> Self {
        Self {
            selection: selection.clone(),
            ..Self::default()
        }
    }

    /// Considers the next older backup.
    pub fn offer(&mut self, backup: Summary) {
        if backup.overlap(&self.selection).is_none() {
            return;
        }
        if self.layers.is_empty() && !self.is_named_in(&backup) {
            if !backup.is_import {
                self.absent_from.get_or_insert(backup.id);
            }
            return;
        }
        let tables = self.undecided(&backup.tables);
        let omitted = self.undecided(&backup.omitted);
        let keyspaces = if backup.scope.table.is_empty() || backup.is_import {
            self.undecided(&backup.keyspaces)
        } else {
            BTreeSet::new()
        };
        let is_used = self.layers.is_empty()
            || !(tables.is_empty() && omitted.is_empty() && keyspaces.is_empty());
        self.found.extend(tables.iter().cloned());
        for table in omitted {
            self.omitted
                .entry(table)
                .or_insert_with(|| backup.id.clone());
        }
        if !backup.is_import {
            self.scopes.push(backup.scope.clone());
        }
        if is_used {
            self.layers.push(Layer {
                backup,
                tables,
                keyspaces,
            });
        }
    }

    /// Returns whether older backups cannot change the result.
    pub fn is_final(&self) -> bool {
        self.missing().next().is_none() && is_covered(&self.scopes, &self.selection)
    }

    /// Returns the omitted tables that no older backup has either, each with the ID of the backup that omits it.
    pub fn missing(&self) -> impl Iterator<Item = (&String, &String)> {
        self.omitted
            .iter()
            .filter(|(table, _)| !self.found.contains(*table))
    }

    /// Returns the tables whose newest backup is damaged or omits them.
    pub fn unprotected(&self) -> impl Iterator<Item = &String> {
        self.layers
            .iter()
            .flat_map(|layer| layer.tables.intersection(&layer.backup.damaged))
            .chain(self.omitted.keys())
    }

    fn is_named_in(&self, backup: &Summary) -> bool {
        let name = self.selection.to_string();
        name.is_empty()
            || [&backup.keyspaces, &backup.tables, &backup.omitted]
                .iter()
                .any(|names| names.contains(&name))
    }

    /// Returns the selected keyspaces or tables for which no newer backup accounts.
    fn undecided(&self, names: &BTreeSet<String>) -> BTreeSet<String> {
        let is_undecided = |name: &&String| {
            let object = Selection::of_text(name);
            self.selection.covers(&object)
                && !self.found.contains(*name)
                && (self.omitted.contains_key(*name) || !is_covered(&self.scopes, &object))
        };
        names.iter().filter(is_undecided).cloned().collect()
    }
}

/// Returns whether one of the scopes includes a whole selection.
pub fn is_covered(scopes: &[Selection], selection: &Selection) -> bool {
    scopes.iter().any(|scope| scope.covers(selection))
}

/// Returns the sets of backups from which a point-in-time restore can start, best first. All lists are newest first.
///
/// The archive supplies the later writes, so an older backup gives the same rows as a damaged newer one.
pub fn replay_bases<'a>(backups: &'a [Summary], selection: &Selection) -> Vec<Vec<&'a Summary>> {
    let newest = |is_eligible: &dyn Fn(&Summary) -> bool| {
        let mut scopes = Vec::new();
        let mut bases = Vec::new();
        for backup in backups.iter().filter(|backup| is_eligible(backup)) {
            if backup
                .overlap(selection)
                .is_some_and(|part| !is_covered(&scopes, part))
            {
                scopes.push(backup.scope.clone());
                bases.push(backup);
            }
        }
        // Passing over a backup must not leave its tables out.
        let is_complete = backups
            .iter()
            .filter_map(|backup| backup.overlap(selection))
            .all(|part| is_covered(&scopes, part));
        (is_complete && !bases.is_empty()).then_some(bases)
    };
    let candidates = [
        newest(&|backup| backup.is_sound_base(selection)),
        newest(&|backup| backup.is_sound_base(selection) && backup.scope.covers(selection)),
        newest(&|_| true),
    ];
    let mut distinct = Vec::new();
    for bases in candidates.into_iter().flatten() {
        if !distinct.contains(&bases) {
            distinct.push(bases);
        }
    }
    distinct
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_comes_from_its_newest_backup() {
        for (backups, selection, expected) in [
            (&[": k.t x.t", "k: k.t"][..], "", "k.t@1 x.t@0"),
            (&["k: k.t k.u", "k.t: k.t", "x: x.t"], "k", "k.t@1 k.u@0"),
            (&["k.t: k.t", ": k.t"], "k.t", "k.t@1"),
            (&[": k.t k.dropped", "k: k.t"], "", "k.t@1"),
            (&[": k.t k.dropped", "k: k.t"], "k.dropped", "k.dropped@0"),
            (
                &[": k.t k.u k.dropped", ": k.t -k.u", ": k.t -k.u"],
                "",
                "k.t@2 k.u@0",
            ),
            (&[": k.t -k.u"], "", "k.t@0 -k.u@0"),
            (&[": k.t -k.u", "k.u: k.u"], "", "k.u@1 k.t@0"),
            (&[": k.t", ": !k.t"], "", "k.t@1"),
            (&["+k: k.t", "+k: k.u", "+: x.t y.t"], "k", "k.u@1 k.t@0"),
        ] {
            let mut choice = Choice::new(&Selection::of_text(selection));
            for backup in Summary::parse_all(backups).into_iter().rev() {
                if !choice.is_final() {
                    choice.offer(backup);
                }
            }
            let chosen: Vec<_> = choice
                .layers
                .iter()
                .flat_map(|layer| {
                    layer
                        .tables
                        .iter()
                        .map(|table| format!("{table}@{}", layer.backup.id))
                })
                .chain(choice.missing().map(|(table, id)| format!("-{table}@{id}")))
                .collect();
            assert_eq!(chosen.join(" "), expected, "{selection} of {backups:?}");
        }
    }

    #[test]
    fn replay_avoids_a_damaged_backup_only_if_another_has_its_tables() {
        for (backups, expected) in [
            (&[": k.t", "k: k.t"][..], &["10", "0"][..]),
            (&[": k.t", ": !k.t"], &["0", "1"]),
            (&["k: k.t", ": k.t !x.t"], &["1"]),
        ] {
            let mut summaries = Summary::parse_all(backups);
            summaries.reverse();
            let ids: Vec<String> = replay_bases(&summaries, &Selection::default())
                .iter()
                .map(|bases| bases.iter().map(|base| base.id.as_str()).collect())
                .collect();
            assert_eq!(ids, expected, "{backups:?}");
        }
    }
}
