//! Samples the gauges of the node for the metrics endpoint. The counters are in [`crate::metrics`].

use crate::context::NodeContext;
use crate::membership::readiness::ReadinessProbe;
use crate::metrics::catalogue;
use crate::metrics::samples::{LabeledValues, MetricSource, Samples};
use crate::services::backup::BackupService;
use crate::services::movement_progress::CopyProgress;
use crate::services::repair::RepairService;
use crate::statements::system_tables::SystemTables;
use crate::{Condition, World};
use quorate_cluster::{Keyspace, Level, ReplicaSet, RepositoryState};
use quorate_coordinator::BlockFor;
use quorate_engine::prelude::*;
use quorate_gossip::ApplicationState;
use quorate_types::ConsistencyLevel;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Samples the node's state for the metrics endpoint.
pub(crate) struct MetricsReader<W: World> {
    context: Arc<NodeContext<W>>,
    readiness_probe: Arc<ReadinessProbe<W>>,
    repairer: Arc<RepairService<W>>,
    backups: Arc<BackupService<W>>,
    sources: Vec<Arc<dyn MetricSource>>,
    system_tables: Arc<SystemTables<W>>,
}

impl<W: World> MetricsReader<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        readiness_probe: &Arc<ReadinessProbe<W>>,
        repairer: &Arc<RepairService<W>>,
        backups: &Arc<BackupService<W>>,
        sources: Vec<Arc<dyn MetricSource>>,
        system_tables: &Arc<SystemTables<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            readiness_probe: readiness_probe.clone(),
            repairer: repairer.clone(),
            backups: backups.clone(),
            sources,
            system_tables: system_tables.clone(),
        })
    }

    /// Adds the node's counters and gauges to `samples`.
    pub(crate) fn read_metrics(&self, samples: &mut Samples) {
        let context = &self.context;
        context.metrics.read_all(samples);
        for (labels, count) in context.live.violation_counts() {
            samples.put(&catalogue::GUARDRAILS, &labels, count as f64);
        }
        let metadata = context.current_metadata();
        context.metrics.read_tables(&metadata, samples);
        context.metrics.read_peers(&metadata, samples);
        context.service_levels.write_metrics(&metadata, samples);
        let is_full = context.health.is_full(context.me());
        samples.put(&catalogue::DISK_REFUSES, &[], f64::from(is_full));
        for condition in Condition::ALL {
            let is_present = context.health.has_condition(context.me(), condition);
            samples.put(
                &catalogue::CONDITION,
                &[condition.name()],
                f64::from(is_present),
            );
        }
        let tables = context.loss_store.affected_tables(&metadata);
        samples.put(&catalogue::TABLES_WITH_LOSSES, &[], tables as f64);
        self.read_cluster(samples);
        self.read_links(samples);
        self.read_keyspaces(samples);
        self.read_backups(samples);
        for source in &self.sources {
            source.write_metrics(samples);
        }
        if let Some(lag) = context.lag.delivery_lag().lag {
            samples.put(&catalogue::REPLICA_LAG, &[], lag.as_secs_f64());
        }
        let in_flight = context.requests.in_flight.load(Relaxed) as f64;
        samples.put(&catalogue::IN_FLIGHT, &[], in_flight);
        let clients = self.system_tables.clients().views();
        // Native protocol versions start at 3, so any other connection uses gRPC.
        let drivers = clients
            .iter()
            .filter(|one| one.protocol_version >= 3)
            .count();
        samples.put(&catalogue::CONNECTIONS, &["cql"], drivers as f64);
        samples.put(
            &catalogue::CONNECTIONS,
            &["grpc"],
            (clients.len() - drivers) as f64,
        );
        let mut hints = context.engine().hint_summary();
        // The diverted writes of a bootstrap are not overdue hints.
        hints.retain(|backlog| backlog.target != context.me());
        let bytes = hints.iter().map(|backlog| backlog.bytes).sum::<u64>();
        samples.put(&catalogue::HINTS_WAITING, &[], bytes as f64);
        let waiting = hints.iter().filter(|backlog| backlog.hints > 0);
        let oldest = waiting.filter_map(|backlog| backlog.oldest_millis).min();
        let oldest = oldest.map_or(0, |oldest| {
            context.clock.unix_millis().saturating_sub(oldest)
        });
        samples.put(&catalogue::HINTS_OLDEST, &[], oldest as f64 / 1e3);
    }

    fn read_links(&self, samples: &mut Samples) {
        let context = &self.context;
        let metadata = context.current_metadata();
        for peer in metadata.present_nodes() {
            if let Some(link) = context.prober.link(peer.host_id, context.now())
                && let Some(address) = context.cluster.address_of(peer.host_id)
            {
                let secs = link.p50_micros as f64 / 1e6;
                samples.put(&catalogue::PEER_ROUND_TRIP, &[&address.to_string()], secs);
            }
        }
    }

    fn read_backups(&self, samples: &mut Samples) {
        let backups = &self.context.current_metadata().backups;
        samples.put(&catalogue::JOBS, &[], backups.jobs.len() as f64);
        let archive = self.backups.archive.archive_state();
        let lag = archive.pending_since_secs.map_or(0, |since| {
            self.context.clock.now_in_seconds().0.saturating_sub(since)
        });
        samples.put(&catalogue::ARCHIVE_LAG, &[], f64::from(lag));
        let age = match archive.restorable_secs {
            Some(secs) if backups.archive.is_some() => {
                self.context.clock.now_in_seconds().0.saturating_sub(secs)
            }
            _ => 0,
        };
        samples.put(&catalogue::ARCHIVE_RESTORABLE_AGE, &[], f64::from(age));
        samples.put(&catalogue::ARCHIVE_GAPS, &[], archive.gaps as f64);
        let stored = self.context.engine().stored_snapshots();
        let bytes: u64 = stored
            .iter()
            .flat_map(|snapshot| snapshot.tables.values())
            .sum();
        samples.put(&catalogue::SNAPSHOT_BYTES, &[], bytes as f64);
        for (name, state) in &backups.repositories {
            let schedule = state.schedule.as_ref();
            if let Some(since) = state
                .last_backup_secs
                .or(schedule.map(|schedule| schedule.since_secs))
            {
                let age = self.context.clock.now_in_seconds().0.saturating_sub(since);
                samples.put(&catalogue::BACKUP_AGE, &[name], f64::from(age));
            }
            if let Some(schedule) = schedule {
                samples.put(
                    &catalogue::BACKUP_INTERVAL,
                    &[name],
                    f64::from(schedule.every_secs),
                );
            }
            for kind in [
                "backup",
                "verify",
                "prune",
                RepositoryState::DEEP_VERIFY,
                RepositoryState::COVERAGE,
            ] {
                samples.put(
                    &catalogue::BACKUP_FAILED,
                    &[name, kind],
                    f64::from(state.failed.contains(kind)),
                );
            }
        }
    }

    fn read_cluster(&self, samples: &mut Samples) {
        let context = &self.context;
        let metadata = context.current_metadata();
        let is_up = context.liveness_check();
        samples.put(&catalogue::BUILD_INFO, &[&context.identity().build], 1.0);
        if let Some(me) = metadata.nodes.get(&context.me()) {
            samples.put(&catalogue::NODE_STATE, &[me.state.name()], 1.0);
            samples.put(&catalogue::LEVEL, &["cluster"], f64::from(metadata.level.0));
            samples.put(&catalogue::LEVEL, &["build"], f64::from(Level::NEWEST.0));
        }
        let is_ready = self.readiness_probe.readiness().is_ok();
        samples.put(&catalogue::READY, &[], f64::from(is_ready));
        let others = metadata.present_nodes();
        let others = others.filter(|node| node.host_id != context.me());
        let (up, down): (Vec<_>, Vec<_>) = others.partition(|node| is_up(node.host_id));
        samples.put(&catalogue::PEERS, &["up"], up.len() as f64);
        samples.put(&catalogue::PEERS, &["down"], down.len() as f64);
        samples.put(&catalogue::METADATA_EPOCH, &[], metadata.epoch.0 as f64);
        if let Some(interval) = context.live.repair_interval() {
            let interval = interval.as_secs_f64();
            samples.put(&catalogue::REPAIR_INTERVAL, &[], interval);
        }
        let deciders = &metadata.metadata_replicas;
        if !deciders.is_empty() {
            let there = deciders.iter().filter(|host| is_up(**host)).count();
            let has_majority = f64::from(there > deciders.len() / 2);
            samples.put(&catalogue::METADATA_MAJORITY, &[], has_majority);
        }
        let skew = context.clock.largest_skew().as_secs_f64();
        samples.put(&catalogue::CLOCK_SKEW, &[], skew);
        if let Some(movement) = &metadata.movement {
            samples.put(&catalogue::MOVEMENT_STEP, &[movement.step.name()], 1.0);
            let waits_for = movement.waits_for.len() as f64;
            samples.put(&catalogue::MOVEMENT_WAITS, &[], waits_for);
            let gossip = context.gossip();
            let mine = gossip.endpoint(context.me());
            let published = mine.and_then(|mine| mine.value(ApplicationState::Copying));
            let copied = published
                .and_then(CopyProgress::of_text)
                .unwrap_or_default();
            let left = copied.bytes_total.saturating_sub(copied.bytes);
            samples.put(&catalogue::MOVEMENT_BYTES, &["done"], copied.bytes as f64);
            samples.put(&catalogue::MOVEMENT_BYTES, &["left"], left as f64);
        }
    }

    fn read_keyspaces(&self, samples: &mut Samples) {
        let metadata = self.context.current_metadata();
        let (mut without, mut near) = (LabeledValues::default(), LabeledValues::default());
        let (mut tombstones, mut gaps) = (LabeledValues::default(), LabeledValues::default());
        let (mut bytes, mut ages, mut unproved) = (
            LabeledValues::default(),
            LabeledValues::default(),
            LabeledValues::default(),
        );
        for keyspace in metadata.keyspaces.values() {
            let (mut lost, mut next) = (0, 0);
            let tables = metadata.topology().tables_by_policy(keyspace);
            for (range, replicas) in metadata.topology().replica_ranges(keyspace) {
                // Minimum levels and quorum sizes can make a table need more than a majority.
                let of_tables = tables
                    .iter()
                    .map(|table| metadata.table_replicas(keyspace, table, range.end()));
                let sets = of_tables.chain(tables.is_empty().then_some(replicas));
                match sets.filter_map(|set| self.spare_of(keyspace, &set)).min() {
                    Some(SpareReplicas::Short) => lost += 1,
                    Some(SpareReplicas::None) => next += 1,
                    Some(SpareReplicas::Some) | None => {}
                }
            }
            let name = [keyspace.name.as_str()];
            without.put(name, f64::from(lost), |sum, one| sum + one);
            near.put(name, f64::from(next), |sum, one| sum + one);
            for table in keyspace.tables.values() {
                let name = [keyspace.name.as_str(), table.name.as_str()];
                let stats = self.context.engine().table_stats(table.id);
                bytes.put(name, stats.bytes_on_disk as f64, |sum, one| sum + one);
                tombstones.put(name, stats.tombstones_read as f64, |sum, one| sum + one);
                gaps.put(
                    name,
                    self.context.lag.ranges_with_gap(table.id) as f64,
                    |sum, one| sum + one,
                );
                let status = self.repairer.status(table);
                let never = status.unproved as f64;
                unproved.put(name, never, |sum, one| sum + one);
                if let Some(age) = status.oldest_secs {
                    ages.put(name, f64::from(age), f64::max);
                }
            }
        }
        without.read(samples, &catalogue::WITHOUT_QUORUM);
        near.read(samples, &catalogue::AT_RISK);
        near.read(samples, &catalogue::ONE_FAILURE_AWAY);
        bytes.read(samples, &catalogue::TABLE_BYTES);
        tombstones.read(samples, &catalogue::TOMBSTONES);
        gaps.read(samples, &catalogue::RANGES_WITH_GAP);
        ages.read(samples, &catalogue::REPAIR_AGE);
        unproved.read(samples, &catalogue::UNPROVED);
    }

    /// Returns whether a range has more live replicas than `LOCAL_QUORUM` needs, or `None` if it has no
    /// replica in this datacenter.
    fn spare_of(&self, keyspace: &Keyspace, replicas: &ReplicaSet) -> Option<SpareReplicas> {
        let datacenter = &self.context.identity().datacenter;
        let strategy = &keyspace.replication;
        let level = ConsistencyLevel::LocalQuorum;
        let read = BlockFor::read(level, strategy, replicas, datacenter).ok()?;
        // Only current replicas are counted below, so the pending ones are left out.
        let current = ReplicaSet {
            next: None,
            ..replicas.clone()
        };
        let write = BlockFor::write(level, strategy, &current, datacenter).ok()?;
        let spare = [read, write].map(|block_for| self.spare_for(&block_for, replicas));
        spare.into_iter().flatten().min()
    }

    fn spare_for(&self, block_for: &BlockFor, replicas: &ReplicaSet) -> Option<SpareReplicas> {
        let natural = replicas.natural.iter().map(Arc::as_ref);
        let here: Vec<_> = natural.filter(|one| block_for.counts(one)).collect();
        let is_up = self.context.liveness_check();
        let up = || here.iter().copied().filter(|one| is_up(one.host_id));
        Some(if here.is_empty() {
            return None;
        } else if block_for.check_available(up()).is_err() {
            SpareReplicas::Short
        } else if here.len() > 2 && block_for.check_available(up().skip(1)).is_err() {
            SpareReplicas::None
        } else {
            SpareReplicas::Some
        })
    }
}

/// The number of live replicas of a range beyond those that the consistency level needs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SpareReplicas {
    /// Too few replicas are up.
    Short,
    None,
    Some,
}
