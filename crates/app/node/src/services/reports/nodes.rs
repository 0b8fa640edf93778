//! Reports the members of the cluster, and this node's measurements of itself.

use super::LocalReporter;
use super::activity::CounterSnapshot;
use crate::World;
use quorate_cluster::{Level, Metadata};
use quorate_diagnostics::{
    ConnectionError, HintBacklog, NodeReport, NodeStats, SILENT, StorageStats,
};
use quorate_engine::HintSummary;
use quorate_engine::prelude::*;
use quorate_gossip::ApplicationState;
use quorate_types::{HostId, Monotonic};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

impl<W: World> LocalReporter<W> {
    /// Returns whether a node's process is running. A fenced node is, although it receives no requests.
    pub(crate) fn is_running(&self, host: HostId) -> bool {
        let context = &self.context;
        host == context.me() || context.is_peer_up(host) || context.gossip().is_up(host)
    }

    /// Returns the address by which reports name a node.
    pub(crate) fn shown_address(&self, host: HostId) -> String {
        self.context
            .cluster
            .address_of(host)
            .map_or_else(|| host.to_string(), |address| address.to_string())
    }

    fn down_secs(&self, host: HostId) -> u64 {
        let context = &self.context;
        context.liveness.down_for(host, context.now()).as_secs()
    }

    /// Returns the members, without the measurements that only they can give.
    pub(super) fn members(&self, metadata: &Metadata) -> Vec<NodeReport> {
        let context = &self.context;
        let shares = metadata.topology().ownership(None);
        let mut nodes: Vec<_> = metadata.present_nodes().collect();
        nodes.sort_by_cached_key(|&node| {
            (
                &node.datacenter,
                &node.rack,
                node.internode.socket_address(),
                &node.internode,
            )
        });
        let reports = nodes.into_iter().map(|node| {
            let host = node.host_id;
            let up = self.is_running(host);
            let hints = &context.config.hints;
            NodeReport {
                address: self.shown_address(host),
                client_address: node.client.to_string(),
                host_id: host.to_string(),
                datacenter: node.datacenter.clone(),
                rack: node.rack.clone(),
                up,
                down_secs: (!up).then(|| self.down_secs(host)),
                hint_window_secs: hints.enabled.then_some(hints.window.as_secs()),
                state: node.state.name().to_owned(),
                conditions: context
                    .health
                    .conditions_of(host)
                    .into_iter()
                    .map(|condition| condition.name().to_owned())
                    .chain(self.is_silent(host).then(|| SILENT.to_owned()))
                    .collect(),
                disk_full: context.health.is_full(host),
                build: node.build.clone(),
                build_level: Level::of_build(&node.build).0.into(),
                tokens: node.tokens.len() as u64,
                owns: shares.get(&host).copied().unwrap_or(0.0),
                data_bytes: context
                    .cluster
                    .gossiped_number(host, ApplicationState::Load),
                ..NodeReport::default()
            }
        });
        reports.collect()
    }

    /// Returns this node's measurements, in an entry that is merged into its entry among the members.
    pub(super) fn own_node(&self, metadata: &Metadata) -> NodeReport {
        let context = &self.context;
        let down: Vec<_> = metadata
            .present_nodes()
            .filter(|node| !self.is_running(node.host_id))
            .map(|node| {
                (
                    self.shown_address(node.host_id),
                    self.down_secs(node.host_id),
                )
            })
            .collect();
        let hints = self.hint_backlogs().into_iter().map(|backlog| HintBacklog {
            target: self.shown_address(backlog.target),
            host_id: backlog.target.to_string(),
            files: backlog.files,
            hints: backlog.hints,
            bytes: backlog.bytes,
            oldest_millis: backlog.oldest_millis,
        });
        let silent = self.silent_nodes().into_iter();
        let unarchived = self.backups.archive.archive_state().pending_since_secs;
        let mut stats = NodeStats {
            epoch: metadata.epoch.0,
            not_ready: self
                .readiness_probe
                .readiness()
                .err()
                .map(|reason| reason.to_string()),
            sees_down: down.iter().map(|(address, _)| address.clone()).collect(),
            namesakes: context.namesakes.addresses(context.now()),
            peers_down_secs: down.into_iter().collect(),
            connection_errors: self.connection_errors(metadata),
            sees_silent: silent.map(|host| self.shown_address(host)).collect(),
            peer_silences: self.peer_silences(),
            client_clocks: self.request_monitor.client_clocks(),
            requests_in_flight: context.requests.in_flight.load(Relaxed) as u64,
            replica_lag_ms: context
                .lag
                .delivery_lag()
                .lag
                .map(|lag| lag.as_secs_f64() * 1e3),
            repair_interval_secs: context
                .live
                .repair_interval()
                .map(|interval| interval.as_secs()),
            archive_lag_secs: unarchived.map_or(0, |since| {
                context
                    .clock
                    .now_in_seconds()
                    .0
                    .saturating_sub(since)
                    .into()
            }),
            hints: hints.collect(),
            tables_with_losses: context.loss_store.affected_tables(metadata),
            service_levels: context.service_levels.reports(metadata),
            ..self.counted_stats()
        };
        stats.process.open_files = self.process.get().map_or(0, |process| process.open_files());
        NodeReport {
            address: self.shown_address(context.me()),
            host_id: context.me().to_string(),
            up: true,
            stats: Some(stats),
            ..NodeReport::default()
        }
    }

    /// Returns the measurements that come from the counters and their samples.
    fn counted_stats(&self) -> NodeStats {
        let (now, zero) = (self.counter_snapshot(), CounterSnapshot::zero(self.opened));
        let pause = self.last_long_pause();
        let sampled = self.sampled();
        let secs_ago = |at: Monotonic| now.at.since(at).as_secs();
        NodeStats {
            uptime_secs: secs_ago(zero.at),
            hints_lost_secs_ago: sampled.hints_lost_at.map(secs_ago),
            panic_secs_ago: sampled.panicked_at.map(secs_ago),
            pause_secs_ago: pause.map(|pause| secs_ago(pause.ended)),
            pause_secs: pause.map_or(0, |pause| pause.length.as_secs()),
            // The period since the newest snapshot may be too short for a rate.
            recent: now.activity_since(sampled.snapshots.get(1).unwrap_or(&zero)),
            last_minute: now.activity_since(sampled.snapshots.back().unwrap_or(&zero)),
            total: now.activity_since(&zero),
            process: now.sample.process,
            storage: StorageStats {
                growth_bytes_per_hour: sampled
                    .history
                    .trend_per_hour("disk_free")
                    .map(|change| -change as i64),
                ..now.sample.storage
            },
            ..NodeStats::default()
        }
    }

    /// Returns the last connection error of each peer that is down.
    fn connection_errors(&self, metadata: &Metadata) -> BTreeMap<String, ConnectionError> {
        let context = &self.context;
        let down = metadata
            .present_nodes()
            .filter(|node| !self.is_running(node.host_id));
        let errors = down.filter_map(|node| {
            let address = context.cluster.address_of(node.host_id)?;
            let failure = context.world.connection_failure(&address)?;
            let error = ConnectionError {
                message: failure.message,
                rejected: failure.is_rejected,
            };
            Some((address.to_string(), error))
        });
        errors.collect()
    }

    /// Returns the undelivered hints, without the writes that a bootstrap diverts to this node's own hint files.
    pub(super) fn hint_backlogs(&self) -> Vec<HintSummary> {
        let mut backlogs = self.context.engine().hint_summary();
        backlogs.retain(|backlog| backlog.target != self.context.me() && backlog.hints > 0);
        backlogs
    }
}
