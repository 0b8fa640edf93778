//! Applies transformations to the metadata. The metadata is the fold of all log entries; each submodule implements
//! one kind of change. [`Metadata`] passes each entry to the part that owns it, and then lets the other parts follow.
//!
//! ```text
//!   state e ──apply(transformation)──▶ state e+1, change
//!                 ├── IF NOT EXISTS … ─▶ state e, Change::None   (no entry)
//!                 └── Refused          ─▶ state e
//! ```
//!
//! # Invariants
//!
//! * **A1** Apply depends only on the state and the transformation, so all nodes that apply the same entries have
//!   the same bytes.
//! * **A2** Every change raises the epoch by one; a refusal or a no-op leaves it unchanged.
//! * **A3** The size of the schema and roles is bounded, because every node keeps them in memory.

mod alter_table;
mod archive;
mod compatible_types;
mod consistency;
mod create_table;
mod feeds;
mod indexes;
mod jobs;
mod keyspaces;
mod legacy;
mod logins;
mod metadata_replicas;
mod movement_queue;
mod movements;
mod nodes;
mod protection;
mod restore_majority;
mod restore_schema;
mod restore_steps;
mod roles;
mod routines;
mod schema_rules;
mod service_levels;
mod snapshots;
mod timelines;
mod transactions;
mod truncate;
mod types;
mod views;

use crate::metadata::topology_of;
use crate::{
    BackupChange, Change, Level, Metadata, NodeChange, PositionKey, Refused, Resource, Routine,
    SchemaChange, TableSchema, Transformation,
};
use logins::LoginParts;
use nodes::NodeUpdate;
use schema_rules::schema_rules_of;
use std::sync::Arc;

/// The maximum encoded size of one log entry.
const ENTRY_BYTES_MAX: usize = 1 << 20;
/// The encoded size of the whole state beyond which schema and roles may not grow.
const STATE_BYTES_MAX: usize = 16 << 20;

impl Metadata {
    /// Returns the state after `transformation` and a summary of the change, or the reason for refusing it.
    pub fn apply(&self, transformation: &Transformation) -> Result<(Self, Change), Refused> {
        self.transform(transformation, true)
    }

    /// Like [`Self::apply`], but does not require a drain of transactions. It is for checks before a commit.
    pub fn preview(&self, transformation: &Transformation) -> Result<(Self, Change), Refused> {
        self.transform(transformation, false)
    }

    fn transform(
        &self,
        transformation: &Transformation,
        requires_drain: bool,
    ) -> Result<(Self, Change), Refused> {
        let bytes_max = match transformation.undated() {
            // A restore carries the schema and roles of its backup, which may be all that a cluster can hold.
            Transformation::Backup(BackupChange::StartJob { .. })
                if self.level >= Level::LARGE_RESTORES =>
            {
                STATE_BYTES_MAX + ENTRY_BYTES_MAX
            }
            _ => ENTRY_BYTES_MAX,
        };
        if transformation.encode().len() > bytes_max {
            return invalid(format!(
                "One statement may change at most {bytes_max} bytes of schema or roles"
            ));
        }
        let mut next = self.clone();
        next.epoch = self.epoch.next();
        let change = next.change(transformation)?;
        if change == Change::Roles {
            next.logins.follow_roles(&next.roles);
        }
        next.follow_feeds(self)?;
        if let Transformation::Dated { micros, secret, .. } = transformation {
            next.feeds.date_feeds(
                next.level,
                next.epoch,
                &next.keyspaces,
                &self.keyspaces,
                *micros,
            )?;
            if let Some(secret) = secret
                && next.protection.key.is_none()
            {
                next.protection.key = Some(Arc::new(PositionKey {
                    created: next.epoch,
                    secret: secret.clone(),
                }));
            }
        }
        if next.level >= Level::PROTECTION {
            let schema = (&next.keyspaces, &next.routines);
            next.protection
                .follow_schema(next.epoch, schema, self.objects());
        }
        next.snapshot_removed_rows(self, &change);
        if next
            .backups
            .is_restore_misplaced(&next.keyspaces, &next.layout)
        {
            next.restart_restore();
        }
        next.queue.follow_queue(&next.keyspaces);
        next.service_levels.follow_roles(&next.roles);
        next.absences
            .follow_absences(&next.keyspaces, next.movement.as_ref());
        next.catch_up
            .follow_catch_up(&next.nodes, &next.keyspaces, &next.backups);
        next.backups
            .note_new_tables(next.epoch, &next.keyspaces, &self.keyspaces, &change);
        let undrained = next.transactions.follow_transactions(
            topology_of!(next),
            &next.backups,
            &next.truncating,
            (&self.keyspaces, &self.truncating),
        );
        if requires_drain && !undrained.is_empty() {
            return Err(Refused::NeedsDrain(undrained));
        }
        debug_assert_eq!(
            next.epoch,
            self.epoch.next(),
            "A2: {change:?} has set the epoch"
        );
        match change {
            Change::None => return Ok((self.clone(), Change::None)),
            // Node changes are exempt from the size limit. A report that completes no step needs no rebuild.
            Change::Nodes if next.layout == self.layout && next.nodes == self.nodes => {
                return Ok((next, change));
            }
            Change::Nodes => return Ok((next.rebuilt(), change)),
            Change::Backups
            | Change::JobStarted(_)
            | Change::CaughtUp
            | Change::Settings
            | Change::Drain(_)
            | Change::Feeds => {
                return Ok((next, change));
            }
            // These changes leave the schema version that drivers see unchanged.
            Change::Roles
            | Change::TruncatePrepared(_)
            | Change::TruncateCancelled(_)
            | Change::TableTruncated { .. }
            | Change::ViewBuilt => {}
            Change::KeyspaceCreated(_)
            | Change::KeyspaceAltered(_)
            | Change::KeyspaceDropped { .. }
            | Change::TableCreated { .. }
            | Change::TableAltered { .. }
            | Change::TableDropped { .. }
            | Change::RoutineCreated(..)
            | Change::RoutineReplaced(..)
            | Change::RoutineDropped(..)
            | Change::Restored
            | Change::TypeCreated { .. }
            | Change::TypeAltered { .. }
            | Change::TypeDropped { .. } => next.schema_epoch = next.epoch,
        }
        let next = next.rebuilt();
        next.check_size(self)?;
        Ok((next, change))
    }

    /// Rejects growth beyond the size limit (**A3**). Snapshots and jobs have limits of their own.
    fn check_size(&self, before: &Self) -> Result<(), Refused> {
        let bytes = self.encoded_len_without_sections();
        if bytes > STATE_BYTES_MAX && bytes > before.encoded_len_without_sections() {
            return invalid(format!(
                "Schema and roles would take {bytes} bytes, at most {STATE_BYTES_MAX} are allowed"
            ));
        }
        Ok(())
    }

    fn change(&mut self, transformation: &Transformation) -> Result<Change, Refused> {
        match transformation {
            Transformation::Nodes(change) => self.change_nodes(change),
            Transformation::Schema(change) => self.change_schema(change),
            Transformation::Role(change) => self.roles.change_roles(
                self.level,
                self.epoch,
                &self.keyspaces,
                &self.routines,
                &mut self.service_levels,
                change,
            ),
            Transformation::Login(change) => LoginParts {
                level: self.level,
                epoch: self.epoch,
                nodes: &self.nodes,
                keyspaces: &self.keyspaces,
                routines: &self.routines,
                roles: &mut self.roles,
                logins: &mut self.logins,
                service_levels: &mut self.service_levels,
            }
            .apply(change),
            Transformation::Movement(change) => self.change_movement(change),
            Transformation::View(change) => self.change_views(change),
            Transformation::Backup(change) => self.change_backups(change),
            Transformation::Feed(change) => self.feeds.change_feeds(self.level, self.epoch, change),
            Transformation::Drain(change) => self
                .transactions
                .change_drains(self.level, self.epoch, change),
            Transformation::CaughtUp { host, tables } => {
                Ok(self.catch_up.note_caught_up(*host, tables))
            }
            Transformation::ChangeSetting { name, value } => {
                self.settings
                    .change_setting(self.level, name, value.as_ref())
            }
            Transformation::CreateFirstSuperuser { name, salted_hash } => self
                .roles
                .create_first_superuser(self.level, self.epoch, name, salted_hash),
            Transformation::Authored { author, asked } => {
                let change = self.change(asked)?;
                self.roles
                    .grant_to_author(self.level, author, asked, change)
            }
            Transformation::Dated { undated, .. } => self.change(&undated.0),
        }
    }

    fn change_nodes(&mut self, change: &NodeChange) -> Result<Change, Refused> {
        match change {
            NodeChange::Initialize {
                cluster_id,
                cluster_name,
                first,
                num_tokens,
            } => self.initialize(*cluster_id, cluster_name, first, *num_tokens),
            NodeChange::Join { node, num_tokens } => self.join(node, *num_tokens, None),
            NodeChange::Replace { node, dead } => self.join(node, 1, Some(*dead)),
            NodeChange::Finalize { level } => self.level.finalize(&self.nodes, *level),
            NodeChange::Relieve { absent, by } => Ok(self.metadata_replicas.exchange(
                &self.nodes,
                self.movement.as_ref(),
                *absent,
                *by,
            )),
            NodeChange::Update {
                host_id,
                internode,
                client,
                native,
                datacenter,
                rack,
                build,
            } => {
                let update = NodeUpdate {
                    internode,
                    client,
                    native,
                    datacenter,
                    rack,
                    build,
                };
                self.nodes
                    .update_node(self.level, self.movement.as_ref(), *host_id, &update)
            }
        }
    }

    fn change_schema(&mut self, change: &SchemaChange) -> Result<Change, Refused> {
        match change {
            SchemaChange::CreateKeyspace {
                name,
                replication,
                durable_writes,
                if_not_exists,
            } => self.keyspaces.create_keyspace(
                schema_rules_of!(self),
                name,
                replication.as_ref(),
                *durable_writes,
                *if_not_exists,
            ),
            SchemaChange::AlterKeyspace {
                name,
                replication,
                durable_writes,
                if_exists,
            } => self.alter_keyspace(name, replication.as_ref(), *durable_writes, *if_exists),
            SchemaChange::DropKeyspace { name, if_exists } => self.drop_keyspace(name, *if_exists),
            SchemaChange::CreateTable {
                definition,
                if_not_exists,
            } => self
                .keyspaces
                .create_table(schema_rules_of!(self), definition, *if_not_exists),
            SchemaChange::AlterTable {
                keyspace,
                table,
                change,
                if_exists,
            } => self.alter_table(keyspace, table, change, *if_exists),
            SchemaChange::DropTable {
                keyspace,
                table,
                if_exists,
            } => {
                self.keyspaces.check_drop_table(keyspace, table)?;
                self.remove_table(keyspace, table, *if_exists)
            }
            SchemaChange::CreateIndex {
                definition,
                if_not_exists,
            } => self
                .keyspaces
                .create_index(self.level, self.epoch, definition, *if_not_exists),
            SchemaChange::DropIndex {
                keyspace,
                table,
                name,
                if_exists,
            } => self.keyspaces.drop_index(
                self.epoch,
                (keyspace, table.as_deref()),
                name,
                *if_exists,
            ),
            SchemaChange::CreateType {
                keyspace,
                name,
                fields,
                if_not_exists,
            } => self
                .keyspaces
                .create_type(self.level, keyspace, name, fields, *if_not_exists),
            SchemaChange::AlterType {
                keyspace,
                name,
                change,
                if_exists,
            } => {
                let altered = self
                    .keyspaces
                    .alter_type(self.level, self.epoch, keyspace, name, change, *if_exists)?;
                if altered != Change::None {
                    self.routines
                        .resolve_types(&self.keyspaces)
                        .map_err(|name| types::unknown(&name))?;
                }
                Ok(altered)
            }
            SchemaChange::DropType {
                keyspace,
                name,
                if_exists,
            } => self
                .keyspaces
                .drop_type(&self.routines, keyspace, name, *if_exists),
            SchemaChange::CreateRoutine {
                routine,
                or_replace,
                if_not_exists,
            } => self.routines.create_routine(
                self.level,
                &self.keyspaces,
                routine,
                *or_replace,
                *if_not_exists,
            ),
            SchemaChange::DropRoutine {
                kind,
                name,
                if_exists,
            } => {
                let dropped = self.routines.drop_routine(*kind, name, *if_exists)?;
                if dropped != Change::None {
                    self.roles.remove_grants(
                        |resource| matches!(resource, Resource::Function(of) if of == name),
                    );
                }
                Ok(dropped)
            }
            SchemaChange::Truncate { table } => self.keyspaces.truncate(self.epoch, *table),
            SchemaChange::PrepareTruncate { table } => {
                self.truncating
                    .prepare(self.level, self.epoch, &self.keyspaces, *table)
            }
            SchemaChange::FinishTruncate {
                table,
                prepared,
                commit,
            } => {
                if !self.truncating.finish(*table, *prepared) {
                    Ok(Change::None)
                } else if *commit && self.table_by_id(*table).is_some() {
                    self.keyspaces.truncate(self.epoch, *table)
                } else {
                    Ok(Change::TruncateCancelled(*table))
                }
            }
        }
    }
}

/// Shorthand for the refusal that most DDL checks give.
fn invalid<T>(message: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::Invalid(message.into()))
}

/// Lists the first few table names for an error message. Returns `None` if there are no tables.
fn first_names<'a>(tables: impl Iterator<Item = &'a Arc<TableSchema>>) -> Option<String> {
    first_few(tables.map(|table| table.full_name()))
}

/// Lists the first few routine names for an error message. Returns `None` if there are no routines.
fn first_routines<'a>(routines: impl Iterator<Item = &'a Arc<Routine>>) -> Option<String> {
    first_few(routines.map(|routine| routine.full_name().to_string()))
}

fn first_few(names: impl Iterator<Item = String>) -> Option<String> {
    const NAMES_MAX: usize = 3;
    let mut names: Vec<String> = names.take(NAMES_MAX + 1).collect();
    if let Some(more) = names.get_mut(NAMES_MAX) {
        "…".clone_into(more);
    }
    (!names.is_empty()).then(|| names.join(", "))
}

/// Letters, digits and underscores.
fn is_plain_name(name: &str) -> bool {
    !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

#[cfg(test)]
mod tests;
