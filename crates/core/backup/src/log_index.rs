//! Decides from the names of the archived objects which times can be restored, and which objects a restore replays.

use crate::{LogName, LogPoint, Manifest, TableVersion};
use quorate_cluster::{LogReplay, Metadata, Refused, Selection};
use quorate_types::{Epoch, HostId};
use std::collections::{BTreeMap, BTreeSet};

/// Replay starts this long before the backup, to allow for writes in flight and for clock skew.
pub const REPLAY_MARGIN_SECS: u32 = 60;

/// The objects that a restore of one backup may replay, in order of their start.
#[derive(Debug)]
pub struct LogIndex {
    names: Vec<LogName>,
    started_secs: u32,
    until_secs: u32,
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

impl LogIndex {
    /// Selects the objects between the start of a backup and the time to restore.
    pub fn new(all: &[LogName], started_secs: u32, until_secs: u32) -> Self {
        let is_needed = |name: &&LogName| {
            name.to.secs >= started_secs.saturating_sub(REPLAY_MARGIN_SECS)
                && name.from.secs < until_secs
        };
        let mut names: Vec<_> = all.iter().filter(is_needed).copied().collect();
        names.sort_unstable_by(|one, other| other.cmp(one));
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
        }
    }

    /// Returns the periods since the start of the backup. A catalog counts from when the first node logged it.
    pub fn periods(&self) -> Vec<Period> {
        let mut catalogs: Vec<_> = self
            .names
            .iter()
            .filter(|name| name.catalog != Epoch::NONE && name.to.secs < self.until_secs)
            .collect();
        catalogs.sort_by_key(|name| (name.to.secs, name.catalog));
        let mut periods: Vec<Period> = Vec::new();
        for &catalog in catalogs {
            let new = |from_secs| Period {
                from_secs,
                until_secs: self.until_secs,
                catalog,
            };
            match periods.last_mut() {
                None => periods.push(new(self.started_secs)),
                Some(last) if catalog.catalog <= last.catalog.catalog => {}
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
        let reach = self.reach(period.from_secs);
        let tables = catalog
            .base_tables()
            .filter(|table| selection.includes(&table.keyspace, &table.name));
        let one_per_quorum: BTreeMap<_, _> = tables
            .map(|table| {
                (
                    (&table.keyspace, table.options.consistency.read_quorum),
                    table.id,
                )
            })
            .collect();
        let ranges = one_per_quorum
            .into_values()
            .flat_map(|table| catalog.ranges_by_id(table));
        let covered = ranges.map(|(_, replicas)| {
            let ends = replicas
                .natural
                .iter()
                .filter_map(|replica| reach.get(&replica.host_id))
                .chain([&u32::MAX]);
            ends.filter(|end| {
                replicas.intersects_every_quorum(|host| reach.get(&host) >= Some(end))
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
        let mut replay = LogReplay {
            until_secs: self.until_secs,
            last: BTreeMap::new(),
            objects: self.names.len() as u64,
            since: BTreeMap::new(),
            without_base: BTreeSet::new(),
        };
        for name in &self.names {
            let last = replay.last.entry(name.host).or_default();
            *last = (name.to.secs, name.to.position).max(*last);
        }
        let archive = catalog.backups.archive.as_ref();
        for table in catalog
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
            if created <= backup_epoch
                && manifest.tables.iter().any(|saved| saved.version == version)
            {
                continue;
            }
            if archive
                .is_some_and(|archive| archive.restored.get(&table.id) == Some(&table.truncated))
            {
                return Err(Refused::Invalid(format!(
                    "table {} was itself restored after the backup started, so the archive lacks its rows; choose an earlier time or other tables",
                    table.full_name()
                )));
            }
            replay.without_base.insert(table.id);
        }
        Ok(replay)
    }

    /// Returns the objects of a plan, or `None` if some have been deleted or added since.
    pub fn into_planned(mut self, replay: &LogReplay) -> Option<Vec<LogName>> {
        self.names
            .retain(|name| replay.last.get(&name.host) >= Some(&(name.to.secs, name.to.position)));
        (self.names.len() as u64 == replay.objects).then_some(self.names)
    }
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
