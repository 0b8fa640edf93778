//! Plans a restore from a repository: chooses the backups, checks them for damage and combines their schemas.

use super::archive_reader::{catalog_of, time};
use super::later_catalogs::LaterCatalogs;
use super::point_in_time::PlannedReplay;
use super::{ArchiveReader, BackupError, BackupService};
use crate::World;
use quorate_backup::{
    Choice, Layer, Manifest, RelatedBackups, Summary, is_covered, partial_warning, replay_bases,
    rounding_warning,
};
use quorate_cluster::{BackupSource, LogReplay, LostRange, Metadata, RestoreSource, Selection};
use quorate_repository::{Repository, RepositoryError};
use quorate_types::TableId;
use std::collections::{BTreeMap, BTreeSet};

/// The backups of a restore, and the rows that they lack. Tables have their original names.
#[derive(Debug, Clone, Default)]
pub struct Provenance {
    /// The backups, newest first.
    pub backups: Vec<UsedBackup>,
    /// The ranges that are not restored, by table.
    pub lost: BTreeMap<String, Vec<LostRange>>,
}

/// A backup from which a restore takes tables.
#[derive(Debug, Clone)]
pub struct UsedBackup {
    /// The backup's ID.
    pub id: String,
    /// Its start time in seconds since 1970.
    pub started_secs: u32,
    /// The tables that it provides.
    pub tables: Vec<String>,
}

/// A snapshot or a set of backups that has been found.
pub(super) struct ResolvedSource {
    pub(super) source: RestoreSource,
    pub(super) description: String,
    pub(super) catalog: Metadata,
    pub(super) archived_until_secs: Option<u32>,
    /// For backups, the stored size of each table.
    pub(super) bytes: BTreeMap<TableId, u64>,
    pub(super) provenance: Provenance,
    pub(super) warnings: Vec<String>,
}

/// A request to restore from a repository.
pub(super) struct Planner<'a, W: World> {
    pub(super) service: &'a BackupService<W>,
    pub(super) name: &'a str,
    pub(super) repository: &'a Repository,
    pub(super) selection: &'a Selection,
    pub(super) at_secs: Option<u32>,
    pub(super) datacenters: &'a [String],
    pub(super) shifts_ttl: bool,
    pub(super) allows_partial: bool,
    pub(super) adds_roles: bool,
}

/// A plan to which backups are added, newest first.
#[derive(Default)]
struct Draft {
    catalog: Option<Metadata>,
    /// Whether a backup has listed all roles, which an import need not do.
    has_all_roles: bool,
    later_catalogs: LaterCatalogs,
    sources: Vec<BackupSource>,
    related_backups: RelatedBackups,
    archived_until_secs: Option<u32>,
    bytes: BTreeMap<TableId, u64>,
    provenance: Provenance,
    warnings: Vec<String>,
}

impl<W: World> Planner<'_, W> {
    /// Plans a restore from the backups `ids`, which are in ascending order.
    pub(super) async fn plan(&self, ids: &[String]) -> Result<ResolvedSource, BackupError> {
        match self.at_secs {
            Some(at_secs) => self.plan_point_in_time(ids, at_secs).await,
            None => self.plan_newest(ids).await,
        }
    }

    async fn plan_newest(&self, ids: &[String]) -> Result<ResolvedSource, BackupError> {
        let choice = self
            .repository
            .choose(ids, self.selection)
            .await
            .map_err(|error| self.unreadable(error))?;
        let mut draft = self.draft_for(&choice)?;
        if choice.layers.is_empty()
            && let Some(id) = &choice.absent_from
        {
            // This explains the absence, for example that the name is that of a view.
            catalog_of(&self.repository.manifest(id).await?)?
                .keyspaces
                .check_selection(self.selection, &format!("backup {}/{id}", self.name))?;
        }
        let mut archive = ArchiveReader::new(self.repository);
        let mut reaches = Vec::new();
        for layer in &choice.layers {
            let mut layer = layer.clone();
            for (table, id) in choice.missing() {
                if *id == layer.backup.id {
                    layer.tables.insert(table.clone());
                }
            }
            let manifest = self.repository.manifest(&layer.backup.id).await?;
            if !layer.tables.is_empty() {
                reaches.push(archive.restorable_until(&manifest).await.ok().flatten());
            }
            let catalog = catalog_of(&manifest)?;
            self.add(&mut draft, &layer, manifest, &catalog, None)
                .await?;
        }
        let newest_end = choice.layers.first().map(|layer| layer.backup.ended_secs);
        draft.archived_until_secs = reaches
            .into_iter()
            .min()
            .flatten()
            .filter(|until| Some(*until) > newest_end);
        self.finish(draft)
    }

    /// Starts a plan with a warning or an error for each table that the newest backup lacks.
    fn draft_for(&self, choice: &Choice) -> Result<Draft, BackupError> {
        let omission = |table, id| {
            format!(
                "backup {id} omitted {table}, which was truncated, replaced or dropped while it ran"
            )
        };
        let mut draft = Draft::default();
        for (table, id) in choice.missing() {
            // The backup has the schema as of its end, which is complete without a dropped table.
            let is_dropped = choice
                .layers
                .iter()
                .any(|layer| layer.backup.id == *id && layer.backup.dropped.contains(table));
            if is_dropped && self.selection.table.is_empty() {
                continue;
            }
            if !self.allows_partial {
                return Err(self.refusal(&format!(
                    "{}; use --allow-partial to restore without its rows, or choose another backup",
                    omission(table, id)
                )));
            }
            draft
                .provenance
                .lost
                .insert(table.clone(), vec![LostRange::ALL]);
        }
        for (table, id) in &choice.omitted {
            let consequence = if choice.missing().any(|(missing, _)| missing == table) {
                "its rows are not restored"
            } else {
                "it is restored from an older backup"
            };
            draft
                .warnings
                .push(format!("{}; {consequence}", omission(table, id)));
        }
        if let Some(id) = &choice.absent_from {
            draft.warnings.push(format!("{} no longer existed at the time of backup {id}; it is restored from an older backup", self.selection));
        }
        Ok(draft)
    }

    async fn plan_point_in_time(
        &self,
        ids: &[String],
        at_secs: u32,
    ) -> Result<ResolvedSource, BackupError> {
        let damage = self.repository.damage().await?;
        let mut backups = Vec::new();
        let mut unreadable = None;
        for id in ids.iter().rev() {
            let manifest = match self.repository.manifest(id).await {
                Err(error) if error.is_bad_object() => {
                    unreadable.get_or_insert(error);
                    continue;
                }
                read => read?,
            };
            let backup = Summary {
                skips_datacenters: !manifest.header.has_read(self.datacenters),
                ..Summary::new(id, &manifest, &damage)
            };
            if backup.ended_secs < at_secs {
                let suffices =
                    backup.scope.covers(self.selection) && backup.is_sound_base(self.selection);
                backups.push(backup);
                if suffices {
                    break;
                }
            }
        }
        // An unreadable backup could have any table, so only one of the whole selection can take its place.
        let needs_whole = unreadable.is_some();
        let mut failure = unreadable.map(|error| self.unreadable(error));
        for bases in replay_bases(&backups, self.selection) {
            if needs_whole && !bases.iter().any(|base| base.scope.covers(self.selection)) {
                continue;
            }
            // A damaged or unreadable backup may have tables that were created after the older ones.
            let may_skip = !needs_whole
                && !backups.iter().any(|backup| {
                    !backup.is_sound_base(self.selection) && !bases.contains(&backup)
                });
            match self.plan_from(&bases, at_secs, may_skip).await {
                Err(error) if !error.is_transient() => {
                    if failure.is_none()
                        || bases.iter().any(|base| base.is_damaged_in(self.selection))
                    {
                        failure = Some(error);
                    }
                }
                result => return result,
            }
        }
        Err(failure.unwrap_or_else(|| {
            self.refusal("--at must be later than the end of a backup of these tables")
        }))
    }

    /// Each backup gets its own replay, because writes from before it could return without their purged tombstones.
    /// With `may_skip`, the archive need not continue a backup all of whose tables are in newer ones.
    async fn plan_from(
        &self,
        bases: &[&Summary],
        at_secs: u32,
        may_skip: bool,
    ) -> Result<ResolvedSource, BackupError> {
        let mut draft = Draft::default();
        let mut scopes = Vec::new();
        for &backup in bases {
            let is_needed = |name: &String| {
                let object = Selection::of_text(name);
                self.selection.covers(&object)
                    && backup.scope.covers(&object)
                    && !is_covered(&scopes, &object)
            };
            let is_superseded =
                !scopes.is_empty() && !backup.tables.iter().chain(&backup.omitted).any(is_needed);
            let manifest = self.repository.manifest(&backup.id).await?;
            let planned = match self
                .service
                .point_in_time
                .plan_replay(
                    self.name,
                    &manifest,
                    self.selection,
                    at_secs,
                    self.datacenters,
                )
                .await
            {
                Err(BackupError::Refused(reason)) if may_skip && is_superseded => {
                    draft.warnings.push(format!(
                        "only the selections of the backups after {} are restored: {reason}",
                        backup.id
                    ));
                    continue;
                }
                planned => planned?,
            };
            let PlannedReplay {
                catalog,
                replay,
                mut rounded_tables,
            } = planned;
            rounded_tables.retain(is_needed);
            draft.warnings.extend(rounding_warning(
                &rounded_tables,
                at_secs,
                backup.started_secs,
            ));
            let layer = Layer {
                backup: backup.clone(),
                tables: catalog
                    .keyspaces
                    .base_tables()
                    .map(|table| format!("{}.{}", table.keyspace, table.name))
                    .filter(is_needed)
                    .collect(),
                keyspaces: catalog
                    .keyspaces
                    .keys()
                    .filter(|name| is_needed(name))
                    .cloned()
                    .collect(),
            };
            self.add(&mut draft, &layer, manifest, &catalog, Some(replay))
                .await?;
            scopes.push(backup.scope.clone());
        }
        self.finish(draft)
    }

    async fn add(
        &self,
        draft: &mut Draft,
        layer: &Layer,
        mut manifest: Manifest,
        catalog: &Metadata,
        replay: Option<LogReplay>,
    ) -> Result<(), BackupError> {
        let backup = &layer.backup;
        if backup.skips_datacenters {
            draft.warnings.push(format!("backup {} was read only in {}; it lacks the writes that only other datacenters had", backup.id, manifest.header.datacenters.join(", ")));
        }
        self.repository
            .check_unambiguous(catalog.cluster_id)
            .await?;
        if !self.selection.table.is_empty() && replay.is_some() {
            catalog
                .keyspaces
                .check_selection(self.selection, "the archive at that time")?;
        }
        let names: BTreeMap<_, _> = catalog
            .keyspaces
            .base_tables()
            .map(|table| (table.id, format!("{}.{}", table.keyspace, table.name)))
            .filter(|(_, name)| layer.tables.contains(name))
            .collect();
        let catalog = catalog.catalog(self.selection, |table| names.contains_key(&table.id));
        draft
            .related_backups
            .add(&backup.id, backup.ended_secs, &catalog);
        let catalog = self
            .protect(draft, backup, catalog, replay.is_some())
            .await?;
        draft.catalog = Some(match draft.catalog.take() {
            Some(newer) => newer.with_older(&catalog, &layer.keyspaces, !draft.has_all_roles)?,
            None => catalog,
        });
        draft.has_all_roles |= !backup.is_import;

        let without_base = replay
            .as_ref()
            .map_or_else(BTreeSet::new, |replay| replay.without_base.clone());
        manifest.tables.retain(|table| {
            names.contains_key(&table.version.id) && !without_base.contains(&table.version.id)
        });
        let findings = self
            .repository
            .find_losses(&manifest, self.allows_partial)
            .await?;
        if let Some(error) = &findings.first_error {
            self.service.coverage.check_coverage(self.name, true).await;
            let problem = format!("backup {} is damaged: {error}", backup.id);
            if !self.allows_partial {
                return Err(self.refusal(&format!("{problem}; use --allow-partial to restore the rows that remain, or choose another backup")));
            }
            draft.warnings.push(problem);
        }
        let mut tables: BTreeMap<_, _> = names.keys().map(|id| (*id, Vec::new())).collect();
        for table in &manifest.tables {
            draft.bytes.insert(table.version.id, table.stored_bytes());
            let lost = findings.damage.lost_ranges(table);
            if !lost.is_empty() {
                draft
                    .provenance
                    .lost
                    .insert(table.name.clone(), lost.clone());
                tables.insert(table.version.id, lost);
            }
        }
        let age = self
            .service
            .log
            .now_secs()
            .saturating_sub(self.at_secs.unwrap_or(backup.started_secs));
        draft.sources.push(BackupSource {
            backup: backup.id.clone(),
            ttl_shift_secs: if self.shifts_ttl { age } else { 0 },
            replay,
            tables,
        });
        let mut tables: Vec<_> = names.into_values().collect();
        tables.sort();
        draft.provenance.backups.push(UsedBackup {
            id: backup.id.clone(),
            started_secs: backup.started_secs,
            tables,
        });
        Ok(())
    }

    /// Applies the revocations and masks that the repository has recorded since a backup.
    async fn protect(
        &self,
        draft: &mut Draft,
        backup: &Summary,
        mut catalog: Metadata,
        is_replayed: bool,
    ) -> Result<Metadata, BackupError> {
        // The epochs of two imports cannot be compared.
        if backup.is_import {
            return Ok(catalog);
        }
        let live = self.service.context.current_metadata();
        let adds_roles = self.adds_roles && !draft.has_all_roles;
        let is_current = draft
            .later_catalogs
            .apply(
                self.repository,
                &backup.id,
                &mut catalog,
                &live,
                adds_roles,
                &mut draft.warnings,
            )
            .await?;
        // Newer backups of release 0.4.0 supply the roles, but record nothing about the tables outside their scope.
        if !is_current
            && draft.has_all_roles
            && !is_replayed
            && !catalog.roles.is_empty()
            && catalog.cluster_id != live.cluster_id
        {
            draft.warnings.push(format!("the tables from backup {} get the grants and masks of that time; repeat any later REVOKE or mask, which the newer backups do not record", backup.id));
        }
        Ok(catalog)
    }

    fn finish(&self, mut draft: Draft) -> Result<ResolvedSource, BackupError> {
        if draft.sources.iter().all(|source| source.tables.is_empty()) {
            draft.sources.truncate(1);
            draft.provenance.backups.truncate(1);
        } else {
            draft.sources.retain(|source| !source.tables.is_empty());
            draft
                .provenance
                .backups
                .retain(|backup| !backup.tables.is_empty());
        }
        let (Some(catalog), [newest, older @ ..]) = (draft.catalog, &draft.sources[..]) else {
            return Err(self.refusal(&format!("there is no such backup of {}", self.selection)));
        };
        draft
            .warnings
            .extend(draft.related_backups.warning(self.name, self.at_secs));
        let damaged = catalog
            .keyspaces
            .base_tables()
            .filter(|table| draft.provenance.lost.contains_key(&table.full_name()));
        draft.warnings.extend(partial_warning(damaged));
        let mut description = format!("backup {}/{}", self.name, newest.backup);
        if !older.is_empty() {
            description = format!("{description} and {} older", older.len());
        }
        if let Some(at_secs) = self.at_secs {
            description = format!("{description} at {}", time(at_secs));
            if !self.datacenters.is_empty() {
                description = format!(
                    "{description}, complete only for {}",
                    self.datacenters.join(", ")
                );
            }
        }
        let metadata = self.service.context.current_metadata();
        Ok(ResolvedSource {
            source: metadata
                .level
                .restore_source(self.name.to_owned(), draft.sources)?,
            description,
            catalog,
            archived_until_secs: draft.archived_until_secs,
            bytes: draft.bytes,
            provenance: draft.provenance,
            warnings: draft.warnings,
        })
    }

    fn unreadable(&self, error: RepositoryError) -> BackupError {
        if error.is_bad_object() {
            self.refusal(&format!(
                "{error}; repair that object, delete its backup with `quorate admin backup delete {0}/ID`, or name another backup as {0}/ID",
                self.name
            ))
        } else {
            error.into()
        }
    }

    fn refusal(&self, problem: &str) -> BackupError {
        BackupError::invalid(format!(
            "{problem}; see `quorate admin backup list {}`",
            self.name
        ))
    }
}
