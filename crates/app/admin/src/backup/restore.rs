//! Builds the requests of `restore` and `undrop`, and rejects arguments that contradict each other.

use super::args::{RestoreArgs, RestoreOptions};
use super::values::{ArgumentError, BackupName, selection};
use crate::Tables;
use quorate_client::proto::RestoreRequest;
use quorate_client::proto::restore_request::{FromBackup, FromSnapshot, Source};

pub(super) fn undrop_request(
    tables: Tables,
    options: RestoreOptions,
) -> Result<RestoreRequest, ArgumentError> {
    request(snapshot(None, &options), Some(tables), options)
}

pub(super) fn restore_request(args: RestoreArgs) -> Result<RestoreRequest, ArgumentError> {
    let options = args.options;
    if args.snapshot.is_some() {
        if args.tables.is_some() || args.first.as_ref().is_some_and(|text| text.contains('/')) {
            return Err(ArgumentError::TwoSources);
        }
        let parse = |text: String| text.parse().map_err(|_| ArgumentError::Tables(text));
        let tables = args.first.map(parse).transpose()?;
        return request(snapshot(args.snapshot, &options), tables, options);
    }
    let name: BackupName = args.first.unwrap_or_default().parse()?;
    let source = Source::Backup(FromBackup {
        repository: name.repository,
        backup: name.id,
        allow_partial: options.allow_partial,
        shift_ttl: args.shift_ttl,
        roles: args.roles,
        at_millis: args.at,
        datacenters: args.datacenters,
    });
    request(source, args.tables, options)
}

fn snapshot(name: Option<String>, options: &RestoreOptions) -> Source {
    Source::Snapshot(FromSnapshot {
        name,
        allow_partial: options.allow_partial,
    })
}

fn request(
    source: Source,
    tables: Option<Tables>,
    options: RestoreOptions,
) -> Result<RestoreRequest, ArgumentError> {
    let rename_to = options.rename_to.map(|name| qualify(name, tables.as_ref()));
    let replication = options.replication.unwrap_or_default();
    Ok(RestoreRequest {
        source: Some(source),
        selection: tables.map(selection),
        rename_to: rename_to.transpose()?.map(selection),
        replication: replication.0.into_iter().collect(),
        replace: options.replace,
        dry_run: options.dry_run,
    })
}

/// Resolves the value of `--as`. If a table is selected, a single name is a table in the same keyspace.
fn qualify(name: Tables, selected: Option<&Tables>) -> Result<Tables, ArgumentError> {
    let selected = selected.ok_or(ArgumentError::NothingToRename)?;
    match (selected.table.is_empty(), name.table.is_empty()) {
        (true, false) => Err(ArgumentError::KeyspaceAsTable),
        (false, true) => Ok(Tables {
            keyspace: selected.keyspace.clone(),
            table: name.keyspace,
        }),
        _ => Ok(name),
    }
}
