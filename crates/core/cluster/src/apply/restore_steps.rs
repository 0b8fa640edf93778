//! The state machine of a restore.
//!
//! ```text
//!   from a backup:    Loading ──────────────────────────────▶ published
//!   from a snapshot:  Loading ──▶ Repairing ──▶ Cleaning ───▶ published
//! ```
//!
//! A step ends when every node has reported it or has been left out (`restore_majority.rs`). A change of replica
//! placement starts the restore over (**BK2**).

use super::invalid;
use crate::metadata::topology_of;
use crate::{
    BackupState, CatchUp, Change, JobOutcome, Keyspaces, LayoutEpochs, Level, Metadata, Movement,
    Nodes, Refused, RestorePlan, RestoreReport, RestoreSource, RestoreState, RestoreStep,
    StagingTable, Task, Topology,
};
use quorate_types::{Epoch, HostId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Metadata {
    /// Checks that a restore could be published now, and returns its initial state.
    pub(super) fn begin_restore(&self, plan: &RestorePlan) -> Result<RestoreState, Refused> {
        if let RestoreSource::Snapshot { epoch, .. } = plan.source {
            if self.backups.snapshot_of_job(epoch).is_some() {
                return invalid(format!(
                    "this snapshot belongs to backup job {epoch}, and is dropped when the job ends; restore the backup instead"
                ));
            }
            self.backups.snapshot_catalog(epoch)?;
        }
        let catalog = Self::decode(&plan.catalog)?;
        if catalog.level >= Level::TAGGED_LISTS {
            // The job stores the catalog, which older builds could not read. Earlier levels lack this check (**LV1**).
            self.level
                .require_level(catalog.level, "Restoring this backup")?;
        }
        let mut published = self.clone();
        published.publish_catalog(plan, &catalog, self.epoch)?;
        let tables = catalog.keyspaces.base_tables().filter_map(|table| {
            Some(StagingTable {
                id: plan.new_id(table.id),
                source: table.id,
                keyspace: table.keyspace.clone(),
                name: table.name.clone(),
                options: table.options.clone(),
                replication: published
                    .keyspaces
                    .get(&table.keyspace)?
                    .replication
                    .clone(),
                missing_on: BTreeSet::new(),
            })
        });
        let tables: Vec<_> = tables.collect();
        Ok(RestoreState {
            attempt: self.epoch,
            waits_for: self.topology().restoring_nodes(plan, &tables),
            tables,
            ..RestoreState::default()
        })
    }

    /// Stores the state, or ends its step if that waits for no more nodes.
    pub(super) fn advance_restore(
        &mut self,
        job: Epoch,
        plan: &RestorePlan,
        mut state: RestoreState,
        now_secs: u32,
    ) -> Change {
        if !state.waits_for.is_empty() {
            self.backups.set_restore_state(job, state);
            return Change::Backups;
        }
        let next = self
            .backups
            .next_restore_step(self.topology(), &self.catch_up, plan, &state);
        let ended = match next {
            Ok(Some(step)) => {
                state.step = step;
                state.waits_for = &self.nodes.owners() - &self.catch_up.left_out;
                self.backups.set_restore_state(job, state);
                return Change::Backups;
            }
            Ok(None) => self.publish_restore(job, plan, &state, now_secs),
            Err(refused) => Err(refused),
        };
        ended.unwrap_or_else(|refused| {
            self.finish_job(job, JobOutcome::Failed, &refused.to_string(), now_secs)
        })
    }

    fn publish_restore(
        &mut self,
        job: Epoch,
        plan: &RestorePlan,
        state: &RestoreState,
        now_secs: u32,
    ) -> Result<Change, Refused> {
        let mut catalog = Self::decode(&plan.catalog)?;
        if catalog
            .keyspaces
            .base_tables()
            .any(|table| table.indexes.len() as u64 > self.epoch.0)
        {
            // Each index needs a past epoch as its ID, and a new cluster may have too few. This entry adds one
            // without recording the report, so the node reports again.
            return Ok(Change::Backups);
        }
        for table in &state.tables {
            // The rows may have been placed for a live keyspace that has been dropped since.
            if let Some(keyspace) = catalog.keyspaces.get_mut(&table.keyspace) {
                Arc::make_mut(keyspace).replication = table.replication.clone();
            }
        }
        // The original may have been masked and then dropped while the rows were loaded.
        self.protection
            .follow_removals(&mut catalog, job, &self.roles, &mut Vec::new());
        let mut published = self.clone();
        let mut notes = vec![format!(
            "restored {}",
            super::first_names(catalog.keyspaces.base_tables())
                .as_deref()
                .unwrap_or("no tables")
        )];
        if let RestoreSource::Backups { sources, .. } = &plan.source {
            let lost = sources
                .iter()
                .flat_map(|source| source.tables.values().flatten())
                .count();
            if lost > 0 {
                notes.push(format!("token ranges lost to damage: {lost}"));
            }
        }
        if state.expired_cells > 0 {
            notes.push(format!(
                "cells that have expired since, which --shift-ttl would keep: {}",
                state.expired_cells
            ));
        }
        if self.backups.archive.is_some() && self.level < Level::TIMELINES {
            notes.push(
                "take a new backup, because the commit log archive lacks the restored rows"
                    .to_owned(),
            );
        }
        if !self.catch_up.left_out.is_empty() {
            notes.push(format!(
                "nodes that were left out, and will catch up by themselves: {}",
                self.nodes.addresses_of(&self.catch_up.left_out)
            ));
        }
        let message = notes.join("; ");
        published.finish_job(job, JobOutcome::Succeeded, &message, now_secs);
        published.publish_catalog(plan, &catalog, state.attempt)?;
        published.catch_up.record_left_out(
            topology_of!(published),
            &published.backups,
            plan,
            state,
        )?;
        *self = published;
        Ok(Change::Restored)
    }

    /// Starts the running restore over, with all nodes.
    pub(super) fn restart_restore(&mut self) {
        self.backups.begin_attempt(topology_of!(self));
        self.catch_up.left_out.clear();
    }
}

impl Topology<'_> {
    /// Returns the nodes that take part in a restore. A restore from a backup does not need the datacenters that get no
    /// replica, so it can proceed while they are down.
    pub fn restoring_nodes(&self, plan: &RestorePlan, tables: &[StagingTable]) -> BTreeSet<HostId> {
        let mut owners = self.nodes.owners();
        if self.level < Level::TIMELINES || matches!(plan.source, RestoreSource::Snapshot { .. }) {
            return owners;
        }
        let mut keyspaces = BTreeSet::new();
        let mut datacenters = BTreeSet::new();
        for table in tables
            .iter()
            .filter(|table| keyspaces.insert(&table.keyspace))
        {
            for (_, replicas) in self.staging_ranges(table) {
                datacenters.extend(
                    replicas
                        .natural
                        .iter()
                        .map(|replica| replica.datacenter.clone()),
                );
            }
        }
        if !datacenters.is_empty() {
            owners.retain(|host| {
                self.nodes
                    .get(host)
                    .is_some_and(|node| datacenters.contains(&*node.datacenter))
            });
        }
        owners
    }
}

impl CatchUp {
    /// Checks, for the catalog of a snapshot, that enough of its replicas still have each table.
    pub fn check_covers(
        &self,
        topology: Topology<'_>,
        tables: &[StagingTable],
        has: impl Fn(&StagingTable, HostId) -> bool,
    ) -> Result<(), Refused> {
        let lacking = tables
            .iter()
            .filter(|table| !self.is_covered(topology, table.source, |host| has(table, host)));
        match super::first_names(
            lacking.filter_map(|table| topology.keyspaces.table_by_id(table.source)),
        ) {
            None => Ok(()),
            Some(names) => invalid(format!(
                "too few replicas still have the snapshot of {names}, because nodes have left, ran out of disk space \
                 or have auto_snapshot turned off; use --allow-partial to restore the rows that remain"
            )),
        }
    }
}

impl Nodes {
    pub(crate) fn owners(&self) -> BTreeSet<HostId> {
        let owners = self.values().filter(|node| node.state.owns_ranges());
        owners.map(|node| node.host_id).collect()
    }
}

impl BackupState {
    pub(super) fn set_restore_state(&mut self, job: Epoch, new: RestoreState) {
        if let Some(job) = self.jobs.get_mut(&job)
            && let Task::Restore { state, .. } = &mut Arc::make_mut(job).task
        {
            *state = new;
        }
    }

    /// Returns the schema and ring of a snapshot.
    pub fn snapshot_catalog(&self, epoch: Epoch) -> Result<Metadata, Refused> {
        match self.snapshots.get(&epoch) {
            Some(snapshot) => Ok(Metadata::decode(&snapshot.catalog)?),
            None => invalid("the snapshot has expired or was dropped"),
        }
    }

    /// Returns whether the replicas of a staging table may have changed, so that the restore must start over.
    pub(super) fn is_restore_misplaced(
        &self,
        keyspaces: &Keyspaces,
        layout: &LayoutEpochs,
    ) -> bool {
        let differs = |table: &StagingTable| {
            let keyspace = keyspaces.get(&table.keyspace);
            keyspace.is_some_and(|keyspace| keyspace.replication != table.replication)
        };
        self.restore().is_some_and(|(.., state)| {
            layout.changed > state.attempt || state.tables.iter().any(differs)
        })
    }

    fn begin_attempt(&mut self, topology: Topology<'_>) {
        let Some((job, plan, state)) = self.restore() else {
            return;
        };
        let mut tables = state.tables.clone();
        for table in &mut tables {
            table.missing_on.clear();
            if let Some(keyspace) = topology.keyspaces.get(&table.keyspace) {
                table.replication = keyspace.replication.clone();
            }
        }
        let state = RestoreState {
            attempt: topology.epoch,
            waits_for: topology.restoring_nodes(plan, &tables),
            tables,
            ..RestoreState::default()
        };
        self.set_restore_state(job, state);
    }

    /// Returns the running restore with a report added to its state, unless the report is outdated or a duplicate.
    pub(super) fn reported_restore(
        &self,
        movement: Option<&Movement>,
        report: &RestoreReport,
    ) -> Option<(Epoch, RestorePlan, RestoreState)> {
        let (job, plan, state) = self.restore()?;
        let (plan, mut state) = (plan.clone(), state.clone());
        let is_current =
            (report.attempt, report.step) == (state.attempt, state.step) && movement.is_none();
        if !is_current || !state.waits_for.remove(&report.host) {
            return None;
        }
        state.expired_cells = state.expired_cells.saturating_add(report.expired_cells);
        for table in state
            .tables
            .iter_mut()
            .filter(|table| report.missing.contains(&table.id))
        {
            table.missing_on.insert(report.host);
        }
        Some((job, plan, state))
    }

    /// Returns the step that follows a finished one, or `None` if the tables can be published.
    fn next_restore_step(
        &self,
        topology: Topology<'_>,
        catch_up: &CatchUp,
        plan: &RestorePlan,
        state: &RestoreState,
    ) -> Result<Option<RestoreStep>, Refused> {
        match (&plan.source, state.step) {
            (
                RestoreSource::Snapshot {
                    epoch,
                    allows_partial,
                },
                RestoreStep::Loading,
            ) => {
                if !allows_partial {
                    let owners = topology.nodes.owners();
                    let has = |table: &StagingTable, host| {
                        owners.contains(&host) && !table.missing_on.contains(&host)
                    };
                    let catalog = self.snapshot_catalog(*epoch)?;
                    catalog
                        .catch_up
                        .check_covers(catalog.topology(), &state.tables, has)?;
                }
                // Only now is it known which nodes lack their exports.
                self.check_restore_without(topology, plan, &state.tables, &catch_up.left_out)?;
                Ok(Some(RestoreStep::Repairing))
            }
            (_, RestoreStep::Repairing) => Ok(Some(RestoreStep::Cleaning)),
            _ => Ok(None),
        }
    }
}
