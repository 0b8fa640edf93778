//! Imports an export as the contents of a staging table.
//!
//! The table is emptied first. A private copy of the export is then verified, loses its indexes and gets a new log
//! position. RocksDB adopts its files atomically, so a crash leaves the table either empty or complete.
//!
//! The copy that a backup reads is neither verified nor compacted, because the backup may need only a few of its
//! blocks. Each read checks the blocks that it uses.

use super::target::Target;
use crate::apply::{ApplySink, WriterContext, run_on_writer};
use crate::blob::sync_directory;
use crate::clear::clear;
use crate::corruption::discard;
use crate::index::ROWS_START;
use crate::index_set::Family;
use crate::keys::POSITION_KEY;
use crate::rocks::{load_contents_summary, position_value, write_options};
use crate::space::check_space_for_schema_change;
use crate::state::State;
use crate::table::Table;
use crate::{error, export};
use quorate_cluster::SnapshotCopy;
use quorate_commitlog::{LogPosition, LogWriter};
use quorate_data::index::INDEXES_START;
use quorate_engine::EngineError;
use quorate_types::{Epoch, TableId};
use rocksdb::{DB, ExportImportFilesMetaData, WriteBatch};

/// See [`quorate_engine::Snapshots::import_snapshot`].
pub(crate) fn import(
    state: &State,
    writer: &LogWriter<ApplySink>,
    snapshot: Epoch,
    source: TableId,
    planned: (TableId, Epoch),
) -> Result<bool, EngineError> {
    state.health.check_writable()?;
    check_space_for_schema_change(&state.config)?;
    let target = run_on_writer(state, writer, move |context| {
        let target = Target::new(context.state, planned)?;
        discard(context, &target.table)?;
        target.note_written(context);
        Target::new(context.state, planned)
    })?;
    let snapshots = &state.snapshots;
    let bytes = match snapshots.export_bytes(snapshot, source)? {
        None => return Ok(false),
        Some(0) => return Ok(true),
        Some(bytes) => bytes,
    };
    let scratch = snapshots.scratch()?;
    let is_for_backup = SnapshotCopy::is_of_job(planned.0, snapshot);
    let copy = match export::open_copy(
        &snapshots.export_directory(snapshot, source),
        bytes,
        &scratch,
        !is_for_backup,
        state.config.key.as_ref(),
    ) {
        // The snapshot was deleted meanwhile.
        Err(_) if snapshots.export_bytes(snapshot, source) == Ok(None) => return Ok(false),
        copy => copy?,
    };
    let position = target.advance_position(state, writer)?;
    let summary = Table::new(source, None);
    let family = copy
        .cf_handle(export::FAMILY)
        .ok_or(EngineError::UnknownTable(source))?;
    let files = prepare(&copy, &family, &summary, position)
        .and_then(|()| export::link_files(&copy, &family, &scratch))
        .map_err(|error| error::rocksdb("prepare the snapshot for import", &error))?;
    let target = run_on_writer(state, writer, move |context| {
        install(context, &target, &summary, &files, is_for_backup)?;
        Target::new(context.state, planned)
    })?;
    target.flush(state)?;
    Ok(true)
}

/// Loads the copy's contents summary into `summary`, sets its position and deletes its indexes.
fn prepare(
    copy: &DB,
    family: &Family<'_>,
    summary: &Table,
    position: LogPosition,
) -> Result<(), rocksdb::Error> {
    load_contents_summary(copy, family, summary)?;
    let mut batch = WriteBatch::default();
    batch.put_cf(family, POSITION_KEY, position_value(summary, position));
    let mut cursor = copy.raw_iterator_cf(family);
    cursor.seek(INDEXES_START);
    cursor.status()?;
    if cursor.key().is_some_and(|key| key < ROWS_START.as_slice()) {
        batch.delete_range_cf(family, INDEXES_START.as_slice(), ROWS_START.as_slice());
    }
    copy.write_opt(&batch, &write_options())
}

/// Replaces the table's column family with one that consists of `files`.
fn install(
    context: &mut WriterContext<'_>,
    target: &Target,
    summary: &Table,
    files: &ExportImportFilesMetaData,
    is_for_backup: bool,
) -> Result<(), EngineError> {
    let (state, table) = (context.state, &target.table);
    target.family(state)?;
    check_space_for_schema_change(&state.config)?;
    let mut options = state.shared.family_options(table.schema().as_deref());
    options.set_disable_auto_compactions(is_for_backup);
    let mut adopted = Ok(());
    let replaced = table.replace_family(Some(summary), || {
        state
            .db
            .drop_cf(&table.family)
            .map_err(|error| error::rocksdb("drop column family", &error))?;
        adopted = export::adopt_files(&state.db, &table.family, &options, files);
        adopted.clone().or_else(|_| state.create_family(table))
    });
    // Without a column family, logged writes could not be applied (**E10**).
    replaced.inspect_err(|error| state.health.poison(error))?;
    target.note_written(context);
    // Store the current position, so that replay skips any write that the replaced column family received.
    clear(context, table, &[])?;
    adopted.map_err(|error| error::rocksdb("import the snapshot", &error))?;
    // RocksDB does not sync the links that it has created.
    let directory = state.config.rocksdb_directory();
    sync_directory(&directory).map_err(|error| error::io("sync", &directory, &error))
}
