//! Reports the summary of the cluster and its ring.

use super::{LocalReporter, availability};
use crate::World;
use crate::context::condition::Condition;
use crate::services::movement::queue_obstacle;
use quorate_cluster::{Level, Metadata};
use quorate_diagnostics::{
    BlockedChange, ClusterSummary, OwedHandover, RepositorySummary, RingToken,
};
use quorate_types::HostId;
use std::collections::{BTreeMap, BTreeSet};

impl<W: World> LocalReporter<W> {
    pub(super) fn cluster_summary(&self, metadata: &Metadata, silent: &[HostId]) -> ClusterSummary {
        let context = &self.context;
        let up: BTreeSet<_> = metadata
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| context.is_peer_up(*host) && !silent.contains(host))
            .filter(|host| !context.health.has_condition(*host, Condition::DiskStalled))
            .collect();
        // A node with a full disk rejects writes, but still votes on the metadata.
        let writable = up
            .iter()
            .copied()
            .filter(|host| !context.health.is_full(*host))
            .collect();
        let repositories = metadata.backups.repositories.iter().map(|(name, state)| {
            let schedule = state.schedule.as_ref();
            let since = state
                .last_backup_secs
                .or(schedule.map(|schedule| schedule.since_secs));
            RepositorySummary {
                name: name.clone(),
                last_backup_millis: state.last_backup_secs.map(|secs| u64::from(secs) * 1_000),
                age_secs: since.map(|since| {
                    context
                        .clock
                        .now_in_seconds()
                        .0
                        .saturating_sub(since)
                        .into()
                }),
                interval_secs: schedule.map(|schedule| schedule.every_secs.into()),
                failed: state.failed.iter().cloned().collect(),
            }
        });
        let blocked_changes = metadata.queue.changes().filter_map(|change| {
            let obstacle = queue_obstacle(context, metadata, &change)?;
            Some(BlockedChange {
                subject: change.subject(metadata),
                option: change.option().to_owned(),
                obstacle: obstacle.to_string(),
            })
        });
        let handovers = metadata
            .absences
            .owed_handovers(&metadata.keyspaces)
            .into_iter();
        let handovers = handovers.map(|(host, tables)| OwedHandover {
            node: self.shown_address(host),
            host_id: host.to_string(),
            tables: tables.into_iter().collect(),
        });
        ClusterSummary {
            handovers: handovers.collect(),
            blocked_changes: blocked_changes.collect(),
            name: metadata.cluster_name.clone(),
            epoch: metadata.epoch.0,
            level: metadata.level.0.into(),
            build_level: Level::NEWEST.0.into(),
            metadata_replicas: metadata.metadata_replicas.len() as u64,
            metadata_replicas_up: metadata.metadata_replicas.intersection(&up).count() as u64,
            keyspaces: availability::keyspaces(metadata, &writable, &context.identity().datacenter),
            repositories: repositories.collect(),
        }
    }

    pub(super) fn ring_tokens(&self, metadata: &Metadata) -> Vec<RingToken> {
        let (mut addresses, mut tokens) = (BTreeMap::new(), Vec::new());
        for (token, owner) in metadata.placements.ring().entries() {
            let node = addresses
                .entry(*owner)
                .or_insert_with(|| self.shown_address(*owner))
                .clone();
            tokens.push(RingToken {
                token: token.value().to_string(),
                node,
            });
        }
        tokens
    }
}
