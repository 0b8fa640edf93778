//! Decides from the names of the archived objects which times can be restored, and which objects a restore replays.

use crate::log_object::REPLAY_MARGIN_SECS;
use crate::{LogName, LogPoint, Manifest, TableVersion, TransactionCut, cut_secs};
use quorate_cluster::{LogReplay, Metadata, Refused, Selection, TableSchema};
use quorate_types::{Epoch, HostId, TableId};
use std::collections::{BTreeMap, BTreeSet};

/// The objects that a restore of one backup may replay, in order of their start.
#[derive(Debug)]
pub struct LogIndex {
    names: Vec<LogName>,
    started_secs: u32,
    until_secs: u32,
    datacenters: Vec<String>,
}

/// A time during which replica placement did not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    /// Its first second.
    pub from_secs: u32,
    /// The second after its last. The second of a change belongs to both periods.
    pub until_secs: u32,
    /// The object with its last catalog.
    pub catalog: LogName,
}

/// The quorums of a table that the archived logs must intersect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Needs {
    local_quorums: bool,
    global_quorums: bool,
}

impl LogIndex {
    /// Selects the objects between the start of a backup and the time to restore.
    pub fn new(all: &[LogName], started_secs: u32, until_secs: u32) -> Self {
        let is_needed = |name: &&LogName| {
            name.to.secs >= started_secs.saturating_sub(REPLAY_MARGIN_SECS)
                && name.from.secs < until_secs
        };
        let mut names: Vec<_> = all.iter().filter(is_needed).copied().collect();
        names.sort_unstable_by(|one, other| other.cmp(one));
        // An upload that is repeated after a new timeline has begun stores the same object under a second name.
        let mut spans = BTreeSet::new();
        names.retain(|name| spans.insert((name.stream(), name.from, name.to, name.catalog)));
        // A gap before the backup may hide the deletion of an earlier write, and the backup may lack that tombstone.
        let mut starts = BTreeSet::new();
        names.retain(|name| {
            let is_connected =
                name.to.secs >= started_secs || starts.contains(&(name.host, name.to));
            starts.extend(is_connected.then_some((name.host, name.from)));
            is_connected
        });
        names.reverse();
        Self {
            names,
            started_secs,
            until_secs,
            datacenters: Vec::new(),
        }
    }

    /// Requires only the writes that were acknowledged in these datacenters, unless there are none.
    #[must_use]
    pub fn in_datacenters(mut self, datacenters: &[String]) -> Self {
        self.datacenters = datacenters.to_vec();
        self
    }

    /// Returns the end of the last object, or zero.
    pub fn last_secs(&self) -> u32 {
        self.names
            .iter()
            .map(|name| name.to.secs)
            .max()
            .unwrap_or(0)
    }

    /// Returns the catalogs before a time, in order. A catalog counts from when the first node logged it.
    fn catalogs(&self, until_secs: u32) -> Vec<LogName> {
        let mut catalogs: Vec<_> = self
            .names
            .iter()
            .filter(|name| name.catalog != Epoch::NONE && name.to.secs < until_secs)
            .copied()
            .collect();
        catalogs.sort_by_key(|name| (name.to.secs, name.catalog));
        catalogs.dedup_by(|later, earlier| later.catalog <= earlier.catalog);
        catalogs
    }

    /// Returns the catalogs in effect between two times that may be the first to have some restored table.
    pub fn catalogs_with_restores(&self, from_secs: u32, until_secs: u32) -> Vec<LogName> {
        let mut catalogs = self.catalogs(until_secs);
        let earlier = catalogs.partition_point(|name| name.to.secs <= from_secs);
        catalogs.drain(..earlier.saturating_sub(1));
        catalogs.retain(|name| name.origin.is_none() || name.restored != Epoch::NONE);
        catalogs.dedup_by(|later, earlier| {
            later.origin.is_some() && later.restored == earlier.restored
        });
        catalogs
    }

    /// Returns the periods since the start of the backup.
    pub fn periods(&self) -> Vec<Period> {
        let mut periods: Vec<Period> = Vec::new();
        for catalog in self.catalogs(self.until_secs) {
            let new = |from_secs| Period {
                from_secs,
                until_secs: self.until_secs,
                catalog,
            };
            match periods.last_mut() {
                None => periods.push(new(self.started_secs)),
                Some(last)
                    if catalog.layout == last.catalog.layout
                        || catalog.to.secs < self.started_secs =>
                {
                    last.catalog = catalog;
                }
                Some(last) => {
                    last.until_secs = catalog.to.secs + 1;
                    periods.push(new(catalog.to.secs));
                }
            }
        }
        periods
    }

    /// Returns for each node the time before which its archive has no gap since `from_secs`.
    fn reach(&self, from_secs: u32) -> BTreeMap<HostId, u32> {
        let mut ends: BTreeSet<(HostId, LogPoint)> = BTreeSet::new();
        for name in &self.names {
            // An object that starts within that second may lack its first records.
            if name.from.secs < from_secs || ends.contains(&(name.host, name.from)) {
                ends.insert((name.host, name.to));
            }
        }
        ends.into_iter()
            .map(|(host, end)| (host, end.secs))
            .collect()
    }

    /// Returns the time within a period before which the archive has every write to the selected tables that a quorum
    /// acknowledged. `catalog` is that of the period.
    pub fn covered_until(&self, period: &Period, catalog: &Metadata, selection: &Selection) -> u32 {
        self.quorum_reach(&self.reach(period.from_secs), period, catalog, selection)
    }

    /// Returns the result that [`Self::covered_until`] would have if no node's archive had a gap.
    pub fn uploaded_until(
        &self,
        period: &Period,
        catalog: &Metadata,
        selection: &Selection,
    ) -> u32 {
        let ends = self
            .names
            .iter()
            .map(|name| (name.host, name.to.secs))
            .collect();
        self.quorum_reach(&ends, period, catalog, selection)
    }

    fn quorum_reach(
        &self,
        reach: &BTreeMap<HostId, u32>,
        period: &Period,
        catalog: &Metadata,
        selection: &Selection,
    ) -> u32 {
        let is_selected = |table: &TableSchema| selection.includes(&table.keyspace, &table.name);
        let has_rounds = |table: &TableSchema| catalog.transactions.periods.contains_key(&table.id);
        // The commit record of a write to a selected table can be in any other transactional table.
        let needs_records = catalog
            .keyspaces
            .base_tables()
            .any(|table| is_selected(table) && has_rounds(table));
        let mut one_per_quorum = BTreeMap::new();
        for table in catalog.keyspaces.base_tables() {
            let needs = Needs {
                local_quorums: is_selected(table),
                global_quorums: needs_records && has_rounds(table),
            };
            if needs.local_quorums || needs.global_quorums {
                let read_quorum = table.options.consistency.read_quorum;
                one_per_quorum.insert((&table.keyspace, read_quorum, needs), table.id);
            }
        }
        let ranges = one_per_quorum.into_iter().flat_map(|((.., needs), table)| {
            let ranges = catalog.topology().ranges_by_id(table).into_iter();
            ranges.map(move |(_, replicas)| (needs, replicas))
        });
        let covered = ranges.map(|(needs, replicas)| {
            let ends = replicas
                .natural
                .iter()
                .filter_map(|replica| reach.get(&replica.host_id))
                .chain([&u32::MAX]);
            ends.filter(|end| {
                let has = |host| reach.get(&host) >= Some(*end);
                (!needs.local_quorums || replicas.intersects_local_quorums(&self.datacenters, has))
                    && (!needs.global_quorums || replicas.intersects_global_quorums(has))
            })
            .max()
        });
        let until = covered.chain([reach.values().max()]).min().flatten();
        until.map_or(period.from_secs, |until| {
            period.until_secs.min(*until).max(period.from_secs)
        })
    }

    /// Plans the replay for the selected tables of `catalog`, the schema at the time to restore. `backup_epoch` is that of
    /// the manifest's own catalog.
    pub fn plan(
        &self,
        manifest: &Manifest,
        backup_epoch: Epoch,
        catalog: &Metadata,
        selection: &Selection,
    ) -> Result<LogReplay, Refused> {
        if let Some(table) = restored_without_backup(manifest, catalog, selection) {
            return Err(Refused::Invalid(format!(
                "table {table} was itself restored after the backup started, so the archive lacks its rows; choose other tables, or a time that `quorate admin backup list` shows"
            )));
        }
        let mut replay = LogReplay {
            until_secs: self.until_secs,
            last: BTreeMap::new(),
            objects: self.names.len() as u64,
            since: BTreeMap::new(),
            without_base: BTreeSet::new(),
        };
        for name in &self.names {
            let last = replay.last.entry(name.stream()).or_default();
            *last = (name.to.secs, name.to.position).max(*last);
        }
        let archive = catalog.backups.archive.as_ref();
        let saved: BTreeSet<_> = manifest.tables.iter().map(|table| table.version).collect();
        for table in catalog
            .keyspaces
            .base_tables()
            .filter(|table| selection.includes(&table.keyspace, &table.name))
        {
            let created = archive
                .and_then(|archive| archive.created.get(&table.id).copied())
                .unwrap_or_default();
            replay.since.insert(table.id, created.max(table.truncated));
            let version = TableVersion {
                id: table.id,
                truncated: table.truncated,
            };
            if created <= backup_epoch && saved.contains(&version) {
                continue;
            }
            replay.without_base.insert(table.id);
        }
        Ok(replay)
    }

    /// Returns the full names of those of `tables` that are restored only up to [their cut](Self::transaction_cut).
    pub fn rounded_tables(
        &self,
        manifest: &Manifest,
        catalog: &Metadata,
        tables: impl Iterator<Item = TableId>,
    ) -> Vec<String> {
        let cut = self.transaction_cut(manifest, catalog, tables);
        cut.iter()
            .flat_map(TransactionCut::rounded_tables)
            .filter_map(|id| catalog.table_by_id(id))
            .map(|table| table.full_name())
            .collect()
    }

    /// Returns the cut for a restore of `tables`, or `None` if none of them has been transactional since the backup
    /// started. `catalog` is the schema at the time to restore.
    pub fn transaction_cut(
        &self,
        manifest: &Manifest,
        catalog: &Metadata,
        tables: impl Iterator<Item = TableId>,
    ) -> Option<TransactionCut> {
        // A catalog is dated by one node's clock and a ballot by another's, so the margin applies a second time.
        let settled = self.catalogs(cut_secs(cut_secs(self.until_secs))).pop();
        TransactionCut::new(
            tables.filter_map(|id| Some((id, catalog.transactions.periods.get(&id)?.clone()))),
            self.until_secs,
            manifest.header.started_epoch.map_or(Epoch::NONE, Epoch),
            settled.map_or(Epoch::NONE, |name| name.catalog),
        )
    }

    /// Returns the objects of a plan, or `None` if some have been deleted or added since.
    pub fn planned(
        mut all: Vec<LogName>,
        started_secs: u32,
        replay: &LogReplay,
    ) -> Option<Vec<LogName>> {
        all.retain(|name| {
            replay.last.get(&name.stream()) >= Some(&(name.to.secs, name.to.position))
        });
        let names = Self::new(&all, started_secs, replay.until_secs).names;
        (names.len() as u64 == replay.objects).then_some(names)
    }
}

/// Returns the name of a selected table whose rows came from a restore, and are in neither the archive nor the backup.
pub fn restored_without_backup(
    manifest: &Manifest,
    catalog: &Metadata,
    selection: &Selection,
) -> Option<String> {
    catalog
        .backups
        .archive
        .as_ref()?
        .restored
        .iter()
        .find_map(|(&id, &truncated)| {
            let table = catalog.table_by_id(id)?;
            let version = TableVersion { id, truncated };
            let is_lacking = table.truncated == truncated
                && selection.includes(&table.keyspace, &table.name)
                && manifest.tables.iter().all(|saved| saved.version != version);
            is_lacking.then(|| table.full_name())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(host: u128, from: u32, to: u32, catalog: u64, layout: u64) -> LogName {
        let point = |secs| LogPoint {
            secs,
            position: secs.into(),
        };
        LogName {
            from: point(from),
            to: point(to),
            host: HostId(uuid::Uuid::from_u128(host)),
            catalog: Epoch(catalog),
            layout: Epoch(layout),
            restored: Epoch::NONE,
            origin: None,
        }
    }

    #[test]
    fn a_nodes_archive_reaches_its_first_gap() {
        let spans = [
            (1, 90, 110),
            (1, 110, 115),
            (1, 110, 120),
            (1, 120, 130),
            (2, 90, 110),
            (2, 120, 130),
            (3, 100, 130),
        ];
        let index = LogIndex::new(
            &spans.map(|(host, from, to)| name(host, from, to, 0, 0)),
            100,
            200,
        );
        assert_eq!(
            index.reach(100).into_values().collect::<Vec<_>>(),
            [130, 110]
        );
    }

    #[test]
    fn replay_starts_after_a_gap_that_precedes_the_backup() {
        let names = [
            name(1, 70, 80, 0, 0),
            name(1, 85, 90, 0, 0),
            name(1, 90, 110, 0, 0),
        ];
        assert_eq!(LogIndex::new(&names, 100, 200).names, names[1..]);
    }

    #[test]
    fn an_upload_that_is_repeated_on_a_later_timeline_counts_once() {
        let names = [1, 2].map(|timeline| LogName {
            origin: Some(crate::LogOrigin {
                run: crate::TimelineId(1),
                timeline: crate::TimelineId(timeline),
            }),
            ..name(1, 90, 110, 0, 0)
        });
        assert_eq!(LogIndex::new(&names, 100, 200).names.len(), 1);
    }

    #[test]
    fn periods_ignore_lagging_nodes_and_later_catalogs() {
        let names = [
            name(1, 80, 90, 4, 1),
            name(1, 90, 99, 5, 2),
            name(1, 99, 110, 7, 7),
            name(2, 90, 115, 6, 2),
            name(1, 110, 119, 8, 7),
            name(1, 119, 120, 9, 7),
        ];
        let periods = LogIndex::new(&names, 100, 120).periods().into_iter();
        let periods = periods.map(|period| {
            (
                period.from_secs,
                period.until_secs,
                period.catalog.catalog.0,
            )
        });
        assert_eq!(periods.collect::<Vec<_>>(), [(100, 111, 5), (110, 120, 8)]);
    }
}
