//! Keeps the change feeds and their log tables in step with the `cdc` options.

use super::invalid;
use super::schema_rules::{SchemaRules, schema_rules_of};
use crate::metadata::topology_of;
use crate::{
    Change, EarlierTtl, Feed, FeedChange, FeedMetadata, History, Keyspaces, Level, Metadata,
    NodeState, Property, Refused, ReplicationStrategy, Resource, TableSchema, Topology, log_table,
};
use quorate_data::change::FeedId;
use quorate_types::{Epoch, HostId, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of nodes whose losses a feed remembers.
const LOSSES_MAX: usize = 16;
/// The number of earlier retention periods that a feed remembers.
const EARLIER_TTLS_MAX: usize = 16;

impl Feed {
    fn record_loss(&mut self, host: HostId, epoch: Epoch) {
        self.losses.insert(host, epoch);
        if self.losses.len() > LOSSES_MAX
            && let Some((&oldest, _)) = self.losses.iter().min_by_key(|(_, epoch)| **epoch)
        {
            self.losses.remove(&oldest);
        }
    }
}

/// Returns whether a strategy guarantees replicas in a datacenter.
pub(super) fn has_replicas_in(strategy: &ReplicationStrategy, datacenter: &str) -> bool {
    matches!(strategy, ReplicationStrategy::NetworkTopology { .. })
        && strategy.factor_in(datacenter) > 0
}

impl Metadata {
    /// Updates the feeds after any entry. The lookup of tables by ID is still that of `before`.
    pub(super) fn follow_feeds(&mut self, before: &Self) -> Result<(), Refused> {
        let bases: BTreeMap<TableId, Arc<TableSchema>> = self
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
            .filter(|table| table.options.cdc.is_some())
            .map(|table| (table.id, Arc::clone(table)))
            .collect();
        for (base, feed) in &before.feeds.by_table {
            if !bases.contains_key(base) {
                self.feeds.by_table.remove(base);
                if let Some(log) = before.table_by_id(feed.log) {
                    self.keyspaces.remove_log(log);
                    let resource = Resource::table(&log.keyspace, &log.name);
                    self.roles.remove_grants(|granted| *granted == resource);
                }
            }
        }
        if bases.is_empty() {
            return Ok(());
        }
        self.level.require_level(Level::FEEDS, "The cdc option")?;
        self.feeds
            .follow_departures(topology_of!(self), before.topology());
        for (index, base) in (0..=u16::MAX).zip(bases.values()) {
            schema_rules_of!(self).check_feed_datacenter(&self.keyspaces, base)?;
            if base.options.cdc_images.is_enabled() {
                self.level
                    .require_level(Level::FEED_IMAGES, "A change feed with images")?;
            }
            let is_unchanged = before
                .keyspaces
                .get(&base.keyspace)
                .zip(self.keyspaces.get(&base.keyspace))
                .is_some_and(|(old, new)| Arc::ptr_eq(old, new));
            if !is_unchanged {
                let log = self.feeds.enable(self.epoch, &self.history, base, index)?;
                self.keyspaces.put_log(base, log)?;
            }
        }
        Ok(())
    }
}

impl SchemaRules<'_> {
    /// Refuses a feed whose datacenter has no replicas, or is about to lose them. The current, pending and queued strategies
    /// are all checked, so that the end or the abort of a movement is never refused.
    fn check_feed_datacenter(
        &self,
        keyspaces: &Keyspaces,
        base: &TableSchema,
    ) -> Result<(), Refused> {
        let Some(datacenter) = &base.options.cdc_datacenter else {
            return Ok(());
        };
        self.level
            .require_level(Level::FEED_DATACENTER, "The cdc option 'datacenter'")?;
        let keyspace = &base.keyspace;
        let strategies = [
            keyspaces.get(keyspace).map(|current| &current.replication),
            self.movement
                .and_then(|movement| movement.replication.get(keyspace)),
            self.queue.replication.get(keyspace),
        ];
        if strategies
            .into_iter()
            .flatten()
            .all(|strategy| has_replicas_in(strategy, datacenter))
        {
            return Ok(());
        }
        invalid(format!(
            "The change feed of {} is published in datacenter '{datacenter}', so its keyspace must use NetworkTopologyStrategy with replicas there",
            base.full_name()
        ))
    }
}

impl Level {
    /// Refuses the map form of the `cdc` option while nodes may run builds that cannot parse it.
    pub(super) fn check_feed_option(
        self,
        properties: &BTreeMap<String, Property>,
    ) -> Result<(), Refused> {
        match properties.get("cdc") {
            Some(Property::Map(_)) => self.require_level(Level::FEEDS, "The cdc option"),
            _ => Ok(()),
        }
    }
}

impl Keyspaces {
    /// Refuses a schema change to the log of a change feed.
    pub(super) fn check_is_not_log(&self, keyspace: &str, table: &str) -> Result<(), Refused> {
        match self.table(keyspace, table) {
            Ok(table) if table.feed_base_name().is_some() => invalid(table.read_only_log_message()),
            _ => Ok(()),
        }
    }

    fn remove_log(&mut self, log: &TableSchema) {
        if let Some(keyspace) = self.get_mut(&log.keyspace) {
            Arc::make_mut(keyspace)
                .tables
                .retain(|_, table| table.id != log.id);
        }
    }

    fn put_log(&mut self, base: &TableSchema, log: TableSchema) -> Result<(), Refused> {
        match self.table(&log.keyspace, &log.name) {
            Ok(other) if other.id != log.id => {
                return invalid(format!(
                    "The change feed of {} needs the name {} for its log, but another table has that name",
                    base.full_name(),
                    log.name
                ));
            }
            Ok(current) if **current == log => {}
            _ => self.put_table(log),
        }
        Ok(())
    }
}

impl FeedMetadata {
    pub(super) fn change_feeds(
        &mut self,
        level: Level,
        epoch: Epoch,
        change: &FeedChange,
    ) -> Result<Change, Refused> {
        level.require_level(Level::FEEDS, "A change feed")?;
        match change {
            FeedChange::BeginGeneration { .. } if self.generation_millis.is_some() => {
                return Ok(Change::None);
            }
            FeedChange::BeginGeneration { millis } => self.generation_millis = Some(*millis),
            FeedChange::EndDeparture {
                host,
                has_handed_over,
            } => {
                if !self.departed.remove(host) {
                    return Ok(Change::None);
                }
                if !has_handed_over {
                    self.record_loss_in_all_feeds(epoch, *host);
                }
            }
            FeedChange::RecordLoss { host, tables } => {
                for (table, feed) in &mut self.by_table {
                    if tables.contains(table) {
                        feed.record_loss(*host, epoch);
                    }
                }
            }
            FeedChange::RaiseIdWatermarks { watermarks } => {
                level.require_level(Level::FEED_TIMES, "The ID watermark of a change feed")?;
                for feed in self.by_table.values_mut() {
                    if let Some(watermark) = watermarks.get(&feed.log) {
                        feed.id_watermark = feed.id_watermark.max(*watermark);
                    }
                }
            }
        }
        Ok(Change::Feeds)
    }

    fn record_loss_in_all_feeds(&mut self, epoch: Epoch, host: HostId) {
        for feed in self.by_table.values_mut() {
            feed.record_loss(host, epoch);
        }
    }

    /// Records the time of an entry in the feeds that it enables, and in those whose `ttl` it changes.
    pub(super) fn date_feeds(
        &mut self,
        level: Level,
        epoch: Epoch,
        keyspaces: &Keyspaces,
        before: &Keyspaces,
        micros: u64,
    ) -> Result<(), Refused> {
        level.require_level(Level::FEED_TIMES, "A dated entry")?;
        // The lookup of tables by ID is still that of `before`.
        for table in keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
        {
            let Some(feed) = self.by_table.get_mut(&table.id) else {
                continue;
            };
            let earlier = before
                .table_by_id(table.id)
                .and_then(|table| table.options.cdc);
            if feed.id.epoch == epoch {
                feed.id.began_micros = Some(micros);
            } else if let Some(options) = earlier
                && earlier != table.options.cdc
            {
                if feed.earlier_ttls.len() >= EARLIER_TTLS_MAX {
                    feed.earlier_ttls.remove(0);
                }
                feed.earlier_ttls.push(EarlierTtl {
                    ttl_secs: options.ttl_secs,
                    until_micros: micros,
                });
            }
        }
        Ok(())
    }

    /// Gives `base` a feed unless it has one, and returns the schema of its log.
    fn enable(
        &mut self,
        epoch: Epoch,
        history: &History,
        base: &TableSchema,
        index: u16,
    ) -> Result<TableSchema, Refused> {
        if base.view.is_some() {
            return invalid(
                "A materialized view cannot have a change feed: set cdc on the base table",
            );
        }
        if base.is_counter() {
            return invalid(format!(
                "Table {} cannot have both counters and a change feed (cdc)",
                base.full_name()
            ));
        }
        self.is_used = true;
        let feed = self.by_table.entry(base.id).or_insert(Feed {
            id: FeedId {
                epoch,
                streams: base.options.cdc.unwrap_or_default().streams,
                salt: history.head(),
                began_micros: None,
            },
            log: TableId::of_feed_log(epoch, index),
            losses: BTreeMap::new(),
            earlier_ttls: Vec::new(),
            id_watermark: 0,
        });
        log_table::schema_of(base, feed.log)
    }

    /// Records a loss for each node that this entry gives up, and expects a handover from each that it decommissions.
    fn follow_departures(&mut self, topology: Topology<'_>, before: Topology<'_>) {
        for node in before
            .nodes
            .present_nodes()
            .filter(|node| !before.is_declared_dead(node.host_id))
        {
            let host = node.host_id;
            let has_left = topology
                .nodes
                .get(&host)
                .is_none_or(|now| now.state == NodeState::Left);
            if topology.is_declared_dead(host) || has_left && node.state != NodeState::Leaving {
                self.record_loss_in_all_feeds(topology.epoch, host);
            } else if has_left {
                self.departed.insert(host);
            }
        }
    }
}
