//! The command that restores tables from a snapshot or a backup.

use crate::convert::{millis, selection_of};
use crate::{AdminApi, AdminError};
use quorate_cluster::RestoreOptions;
use quorate_node::{RestoreFrom, RestoreRequest, World};
use quorate_proto::v1 as proto;
use quorate_proto::v1::restore_request::Source;

impl<W: World> AdminApi<W> {
    /// Checks a restore, and starts its job unless it is a dry run.
    pub async fn restore(
        &self,
        request: proto::RestoreRequest,
    ) -> Result<proto::RestoreResponse, AdminError> {
        let request = validate(request)?;
        let preview = self.node.backups().restore(request).await?;
        let tables = preview.tables.into_iter();
        let tables = tables.map(|(table, bytes)| proto::restore_response::Table {
            keyspace: table.keyspace,
            table: table.name,
            bytes,
        });
        let backups =
            preview
                .provenance
                .backups
                .into_iter()
                .map(|backup| proto::restore_response::Backup {
                    id: backup.id,
                    started_millis: millis(backup.started_secs),
                    tables: backup.tables,
                });
        let lost = preview.provenance.lost.iter().flat_map(|(table, ranges)| {
            ranges
                .iter()
                .map(|range| proto::restore_response::LostRange {
                    table: table.clone(),
                    start: range.start,
                    end: range.end,
                })
        });
        Ok(proto::RestoreResponse {
            backups: backups.collect(),
            lost: lost.collect(),
            job: preview.job.map(|job| job.0),
            source: preview.source,
            archived_until_millis: preview.archived_until_secs.map(millis),
            tables: tables.collect(),
            warnings: preview.warnings,
        })
    }
}

fn validate(request: proto::RestoreRequest) -> Result<RestoreRequest, AdminError> {
    let source = request.source.ok_or(AdminError::NoSource)?;
    let options = RestoreOptions {
        selection: selection_of(request.selection)?,
        rename_to: match request.rename_to {
            Some(name) if name.keyspace.is_empty() => return Err(AdminError::NoKeyspace),
            Some(name) => Some(selection_of(Some(name))?),
            None => None,
        },
        replication: (!request.replication.is_empty())
            .then(|| request.replication.into_iter().collect()),
        replaces: request.replace,
        adds_roles: matches!(&source, Source::Backup(from) if from.roles),
    };
    let from = match source {
        Source::Snapshot(from) if from.name.is_none() && options.selection.keyspace.is_empty() => {
            return Err(AdminError::NoKeyspace);
        }
        Source::Snapshot(from) => RestoreFrom::Snapshot {
            name: from.name,
            allows_partial: from.allow_partial,
        },
        Source::Backup(from) => RestoreFrom::Backup {
            repository: from.repository,
            backup: from.backup,
            allows_partial: from.allow_partial,
            shifts_ttl: from.shift_ttl,
            datacenters: from.datacenters,
            at_secs: from
                .at_millis
                .map(|millis| u32::try_from(millis / 1_000).unwrap_or(u32::MAX)),
        },
    };
    Ok(RestoreRequest {
        from,
        options,
        is_dry_run: request.dry_run,
    })
}
