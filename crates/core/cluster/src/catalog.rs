//! Catalogs: copies of the metadata that are reduced to some tables, and renamed for a restore.

mod logins;
mod merge;
mod protection;

use crate::{
    BackupState, Keyspace, Keyspaces, Level, Metadata, Refused, ReplicationStrategy, Resource,
    Roles, Routine, Routines, SavedTable, Selection, TableSchema,
};
use quorate_types::Token;
use quorate_value::UserType;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Metadata {
    /// Returns a catalog of the selected tables that satisfy `is_kept`, with their views, the ring and all roles.
    /// A whole keyspace brings all its types and routines, and a single table only the types that it uses.
    #[must_use]
    pub fn catalog(&self, selection: &Selection, is_kept: impl Fn(&TableSchema) -> bool) -> Self {
        let mut catalog = self.clone();
        catalog.backups = BackupState::default();
        catalog.settings = crate::ClusterSettings::default();
        catalog.history = crate::History::default();
        catalog.lineage = crate::Lineage::default();
        catalog.movement = None;
        catalog.queue = crate::MovementQueue::default();
        catalog.feeds = crate::FeedMetadata::default();
        catalog.catch_up = crate::CatchUp::default();
        catalog.absences = crate::Absences::default();
        catalog.nodes.waiting.clear();
        catalog.truncating.clear();
        catalog.transactions = crate::TransactionMetadata {
            periods: self.transactions.periods.clone(),
            ..crate::TransactionMetadata::default()
        };
        catalog.metadata_replicas.clear();
        catalog.nodes.retain(|_, node| node.state.owns_ranges());
        catalog
            .keyspaces
            .retain(|name, _| selection.includes_keyspace(name));
        catalog.routines.retain(|name, _| {
            selection.table.is_empty() && selection.includes_keyspace(&name.keyspace)
        });
        for keyspace in catalog.keyspaces.values_mut() {
            if let Some(table) = keyspace.tables.get(&selection.table) {
                // Avoid copying and checking all other tables.
                *keyspace = keyspace.with_tables(
                    self.keyspaces
                        .directory()
                        .views_of(table.id)
                        .iter()
                        .chain([table]),
                );
            }
            let keyspace = Arc::make_mut(keyspace);
            keyspace.tables.retain(|_, table| {
                let base = self.table_by_id(table.view.as_ref().map_or(table.id, |view| view.base));
                base.is_some_and(|base| {
                    selection.includes(&base.keyspace, &base.name)
                        && base.feed_base_name().is_none()
                        && is_kept(base)
                })
            });
            if !selection.table.is_empty() {
                let mut used = Vec::new();
                for column in keyspace.tables.values().flat_map(|table| table.columns()) {
                    column.cql_type.collect_user_types(&mut used);
                }
                keyspace
                    .types
                    .retain(|_, user_type| used.contains(user_type));
            }
        }
        let mut roles = std::mem::take(&mut catalog.roles);
        for role in roles.values_mut().map(Arc::make_mut) {
            role.permissions.retain(|resource, _| {
                resource.keyspace().is_none() || catalog.objects().exists(resource)
            });
        }
        catalog.roles = roles;
        let mut catalog = catalog.rebuilt();
        let mut periods = std::mem::take(&mut catalog.transactions.periods);
        periods.retain(|id, _| catalog.table_by_id(*id).is_some());
        catalog.transactions.periods = periods;
        catalog.protection = self.protection.for_catalog(&catalog.keyspaces);
        catalog
    }

    /// Adds to the catalog of a snapshot the records of the nodes that have missed work on its tables. They determine
    /// whose exports are incomplete, and which of their rows a restore may use.
    pub(crate) fn keep_absences_of(&mut self, source: &Self) {
        self.absences = source.absences.clone();
        self.catch_up.tables.clone_from(&source.catch_up.tables);
        self.absences
            .follow_absences(&self.keyspaces, self.movement.as_ref());
        self.catch_up
            .follow_catch_up(&self.nodes, &self.keyspaces, &self.backups);
    }

    /// Returns the catalog of all tables that is stored in the commit log archive.
    #[must_use]
    pub fn archive_catalog(&self) -> Self {
        let mut catalog = self.catalog(&Selection::default(), |_| true);
        catalog.backups.archive.clone_from(&self.backups.archive);
        catalog
    }

    /// Returns whether the archive needs a new catalog. Each new job adds one, so that a restore finds one at the start of
    /// its backup.
    pub fn needs_archive_catalog(&self, before: &Self) -> bool {
        let versions = |metadata: &Self| {
            (
                metadata.schema_epoch,
                metadata.keyspaces.directory().truncated(),
                metadata.layout.changed,
            )
        };
        let mut jobs = self.backups.jobs.keys().chain(self.backups.history.keys());
        self.backups.archive.is_some()
            && (versions(self) != versions(before)
                || self.roles != before.roles
                || self.logins != before.logins
                || self.service_levels != before.service_levels
                || jobs.any(|job| *job > before.epoch))
    }

    /// Returns the catalog for a [`RestorePlan`](crate::RestorePlan): the selected objects of `source` under their new
    /// names. `place` names the source in errors. Each deviation from the source adds to `warnings`.
    pub fn restore_catalog(
        &self,
        source: &Self,
        place: &str,
        options: &RestoreOptions,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Refused> {
        source
            .keyspaces
            .check_selection(&options.selection, place)?;
        let mut catalog = source.catalog(&options.selection, |_| true);
        catalog.nodes.clear();
        if !options.adds_roles {
            catalog.roles.keep_only_grants(&catalog.keyspaces);
            catalog.logins = crate::LoginDirectory::default();
            catalog.service_levels = crate::ServiceLevels::default();
        }
        catalog.keep_protection_of(self, options.adds_roles, place, warnings)?;
        if catalog.logins.is_used(&catalog.roles) {
            // The catalog of an older backup could not store the restrictions that it has taken from a later one.
            catalog.level = catalog.level.max(Level::LOGIN_RULES);
        }
        if let Some(target) = &options.rename_to {
            if self.level >= Level::PROTECTION {
                // The catalog of an older backup could not store the origins.
                catalog.level = catalog.level.max(Level::PROTECTION);
                for table in catalog.keyspaces.base_tables() {
                    let name = (table.keyspace.clone(), table.name.clone());
                    catalog.protection.add_origins(table.id, [name]);
                }
            }
            catalog.keyspaces.rename(&options.selection, target)?;
            catalog
                .routines
                .move_to(&catalog.keyspaces, &target.keyspace)?;
            catalog.roles.rename_resources(&options.selection, target);
        }
        if let Some(written) = &options.replication {
            for (name, keyspace) in &mut catalog.keyspaces {
                let strategy =
                    ReplicationStrategy::parse(name, written, &self.nodes.datacenters(), None)?;
                if self
                    .keyspaces
                    .get(name)
                    .is_some_and(|live| live.replication != strategy)
                {
                    return Err(Refused::Invalid(format!(
                        "keyspace {name} exists with a different replication; omit --replication, or use ALTER KEYSPACE first"
                    )));
                }
                Arc::make_mut(keyspace).replication = strategy;
            }
        } else if source.cluster_id != self.cluster_id {
            for keyspace in catalog
                .keyspaces
                .values()
                .filter(|keyspace| !self.keyspaces.contains_key(&keyspace.name))
            {
                let replicas = |cluster: &Self| {
                    cluster
                        .placements
                        .replicas_by_strategy(&cluster.nodes, &keyspace.replication, Token::MAX)
                        .natural
                        .len()
                };
                let (before, now) = (replicas(source), replicas(self));
                if now < before {
                    return Err(Refused::Invalid(format!(
                        "keyspace {} had {before} replicas, but this cluster has nodes for only {now} of them; add nodes, or use --replication",
                        keyspace.name
                    )));
                }
            }
        }
        catalog.keyspaces.fit_consistency(&self.keyspaces, warnings);
        Ok(catalog.rebuilt())
    }
}

impl Routines {
    /// Moves all routines to a keyspace.
    fn move_to(&mut self, keyspaces: &Keyspaces, keyspace: &str) -> Result<(), Refused> {
        let routines = self.values().map(|routine| Routine {
            keyspace: keyspace.to_owned(),
            ..Routine::clone(routine)
        });
        *self = routines
            .map(|routine| (routine.full_name(), Arc::new(routine)))
            .collect();
        self.resolve_types(keyspaces)
            .map_err(|name| unknown_type(&name))
    }
}

impl Roles {
    /// Reduces the roles of a catalog to their grants on its objects.
    pub(crate) fn keep_only_grants(&mut self, keyspaces: &Keyspaces) {
        self.retain(|_, role| {
            let role = Arc::make_mut(role);
            role.salted_hash = None;
            role.login_rules = crate::LoginRules::default();
            role.member_of.clear();
            role.permissions.retain(|resource, _| {
                resource
                    .keyspace()
                    .is_some_and(|name| keyspaces.contains_key(name))
            });
            !role.permissions.is_empty()
        });
    }

    fn rename_resources(&mut self, from: &Selection, to: &Selection) {
        for role in self.values_mut().map(Arc::make_mut) {
            let grants = std::mem::take(&mut role.permissions).into_iter();
            role.permissions = grants
                .map(|(resource, granted)| (renamed_resource(resource, from, to), granted))
                .collect();
        }
    }
}

impl Keyspaces {
    /// Returns the user tables other than views and the logs of change feeds.
    pub fn base_tables(&self) -> impl Iterator<Item = &Arc<TableSchema>> {
        let tables = self.values().flat_map(|keyspace| keyspace.tables.values());
        tables.filter(|table| table.view.is_none() && table.feed_base_name().is_none())
    }

    pub(crate) fn saved_tables(&self, selection: &Selection) -> Vec<SavedTable> {
        let tables = self
            .base_tables()
            .filter(|table| selection.includes(&table.keyspace, &table.name));
        let saved = tables.map(|table| SavedTable {
            id: table.id,
            truncated: table.truncated,
            keyspace: table.keyspace.clone(),
            name: table.name.clone(),
        });
        saved.collect()
    }

    /// Checks that the selected keyspace or table exists. `place` names this state in the error.
    pub fn check_selection(&self, selection: &Selection, place: &str) -> Result<(), Refused> {
        let Selection { keyspace, table } = selection;
        let message = match self.table(keyspace, table).map(|table| &table.view) {
            Ok(None)
                if self
                    .table(keyspace, table)
                    .is_ok_and(|table| table.feed_base_name().is_some()) =>
            {
                format!("{selection} is the log of a change feed, which snapshots and backups omit")
            }
            Ok(None) => return Ok(()),
            Ok(Some(view)) => format!(
                "{selection} is a materialized view; select its base table {}, which includes it",
                view.base_name
            ),
            Err(_) if !table.is_empty() => format!("{place} has no table {selection}"),
            Err(_) if keyspace.is_empty() || self.contains_key(keyspace) => return Ok(()),
            Err(_) => format!("{place} has no keyspace {keyspace}"),
        };
        Err(Refused::Invalid(message))
    }

    /// Lowers the `consistency` options that need more replicas than their keyspaces will have in `cluster`.
    fn fit_consistency(&mut self, cluster: &Self, warnings: &mut Vec<String>) {
        for keyspace in self.values_mut().map(Arc::make_mut) {
            let strategy = cluster
                .get(&keyspace.name)
                .map_or(&keyspace.replication, |live| &live.replication);
            for table in keyspace.tables.values_mut() {
                let Err(reason) = table.options.consistency.check_replication(strategy) else {
                    continue;
                };
                let lowered = table.options.consistency.lowered_to(strategy);
                Arc::make_mut(table).options.consistency = lowered;
                if table.view.is_none() {
                    let entries: Vec<_> = lowered
                        .to_map()
                        .iter()
                        .map(|(key, value)| format!("'{key}': '{value}'"))
                        .collect();
                    warnings.push(format!(
                        "{} is restored with consistency = {{{}}}, because {reason}",
                        table.full_name(),
                        entries.join(", ")
                    ));
                }
            }
        }
    }

    fn rename(&mut self, from: &Selection, to: &Selection) -> Result<(), Refused> {
        let keyspace = self.remove(&from.keyspace);
        let Some(keyspace) = keyspace.filter(|_| from.table.is_empty() == to.table.is_empty())
        else {
            let message = "--as renames one keyspace to a keyspace, or one table to a table";
            return Err(Refused::Invalid(message.to_owned()));
        };
        let mut keyspace = Keyspace::clone(&keyspace);
        keyspace.name.clone_from(&to.keyspace);
        for user_type in keyspace.types.values_mut() {
            *user_type = Arc::new(UserType {
                keyspace: to.keyspace.clone(),
                ..UserType::clone(user_type)
            });
        }
        let tables = keyspace
            .tables
            .values()
            .map(|table| renamed_table(table, from, to));
        keyspace.tables = tables
            .map(|table| (table.name.clone(), Arc::new(table)))
            .collect();
        keyspace
            .resolve_user_types(None)
            .map_err(|name| unknown_type(&name))?;
        self.insert(to.keyspace.clone(), Arc::new(keyspace));
        Ok(())
    }
}

/// The objects that an operator wants to restore, and their new names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RestoreOptions {
    /// The keyspaces or table to restore.
    pub selection: Selection,
    /// The new name of the selected keyspace or table.
    pub rename_to: Option<Selection>,
    /// The replication map for the keyspaces that the restore creates.
    pub replication: Option<BTreeMap<String, String>>,
    /// Whether live tables with the same names are dropped.
    pub replaces: bool,
    /// Whether missing roles are created.
    pub adds_roles: bool,
}

fn unknown_type(name: &str) -> Refused {
    Refused::Invalid(format!("Unknown type {name}"))
}

/// Renames a table or one of its views. Indexes and views get the new table name as a prefix, so that they do not
/// collide with those of the original.
fn renamed_table(table: &TableSchema, from: &Selection, to: &Selection) -> TableSchema {
    let mut table = table.clone();
    table.keyspace.clone_from(&to.keyspace);
    if from.table == to.table {
        return table;
    }
    if let Some(view) = &mut table.view {
        Arc::make_mut(view).base_name.clone_from(&to.table);
        table.name = format!("{}_{}", to.table, table.name);
    } else {
        table.name.clone_from(&to.table);
    }
    for index in &mut table.indexes {
        index.name = format!("{}_{}", to.table, index.name);
    }
    table
}

fn renamed_resource(mut resource: Resource, from: &Selection, to: &Selection) -> Resource {
    if resource.keyspace() != Some(&from.keyspace) {
        return resource;
    }
    match &mut resource {
        Resource::Keyspace(keyspace)
        | Resource::AllTables(keyspace)
        | Resource::Functions(keyspace) => keyspace.clone_from(&to.keyspace),
        Resource::Function(name) => name.keyspace.clone_from(&to.keyspace),
        Resource::Table { keyspace, name } => {
            keyspace.clone_from(&to.keyspace);
            if *name == from.table {
                name.clone_from(&to.table);
            }
        }
        Resource::AllKeyspaces
        | Resource::AllRoles
        | Resource::AllFunctions
        | Resource::Role(_) => {}
    }
    resource
}
