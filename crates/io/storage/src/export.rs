//! The files of one exported table: a closed RocksDB database whose SST files are hard links.
//!
//! A plain list of files would not be enough. RocksDB limits a range deletion to the internal key bounds of its file,
//! and the C API cannot save those. An import without them derives wider bounds from the file's contents, so that the
//! deletion covers rows in other files. The MANIFEST of a database preserves the bounds.

use crate::blob::sync_directory;
use crate::error;
use crate::index_set::Family;
use crate::rocks::export_options;
use crate::snapshot_catalog::{Scratch, delete, file_names};
use quorate_encryption::NodeKey;
use quorate_engine::EngineError;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamilyDescriptor, DB, ExportImportFilesMetaData, ImportColumnFamilyOptions, Options,
};
use std::fs;
use std::path::Path;

/// The column family that holds the table.
pub(crate) const FAMILY: &str = "rows";

/// Flushes a column family and links its files into `scratch`. Writes continue meanwhile.
pub(crate) fn link_files(
    db: &DB,
    family: &Family<'_>,
    scratch: &Scratch,
) -> Result<ExportImportFilesMetaData, rocksdb::Error> {
    Checkpoint::new(db)?.export_column_family(family, scratch.join("links"))
}

/// Creates a column family from the result of [`link_files`], and consumes the links.
pub(crate) fn adopt_files(
    db: &DB,
    name: &str,
    options: &Options,
    files: &ExportImportFilesMetaData,
) -> Result<(), rocksdb::Error> {
    let mut import = ImportColumnFamilyOptions::default();
    import.set_move_files(true);
    db.create_column_family_with_import(options, name, &import, files)
}

/// Exports a column family to `directory`, and returns the bytes of its files.
pub(crate) fn write(
    db: &DB,
    family: &Family<'_>,
    scratch: &Scratch,
    directory: &Path,
    key: Option<&NodeKey>,
) -> Result<u64, EngineError> {
    let failed = |error| error::rocksdb("export", &error);
    let files = link_files(db, family, scratch).map_err(failed)?;
    let bytes = files.get_files().iter().map(|file| file.size as u64).sum();
    if bytes > 0 {
        let mut options = export_options(key);
        options.create_if_missing(true);
        let export = DB::open(&options, directory).map_err(failed)?;
        adopt_files(&export, FAMILY, &options, &files).map_err(failed)?;
        drop(export);
        delete(&directory.join("LOG"));
        sync_directory(directory).map_err(|error| error::io("sync", directory, &error))?;
    }
    Ok(bytes)
}

/// Opens a writable copy of an export in `scratch`. Verifies that it has `bytes` of files, and all their checksums if
/// `reads_all`.
pub(crate) fn open_copy(
    directory: &Path,
    bytes: u64,
    scratch: &Scratch,
    reads_all: bool,
    key: Option<&NodeKey>,
) -> Result<DB, EngineError> {
    let original = directory.to_string_lossy();
    let describe = |why: &str| format!("failed to read the snapshot in {original}: {why}");
    if matches!(directory.try_exists(), Ok(false)) {
        return Err(EngineError::CorruptStore(describe("it does not exist")));
    }
    let copy = scratch.join("copy");
    fs::create_dir(&copy).map_err(|error| error::io("create", &copy, &error))?;
    for name in file_names(directory)? {
        let (from, to) = (directory.join(&name), copy.join(&name));
        let is_immutable = from.extension().is_some_and(|it| it == "sst");
        if !is_immutable || fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to).map_err(|error| error::io("copy", &from, &error))?;
        }
    }
    let failed = |error: rocksdb::Error| {
        if error::is_disk_full(&error) {
            return EngineError::DiskFull(error.into_string());
        }
        let message = describe(&error.as_ref().replace(&*copy.to_string_lossy(), &original));
        error::of_export(message, &error)
    };
    let families =
        ["default", FAMILY].map(|name| ColumnFamilyDescriptor::new(name, export_options(key)));
    let db = DB::open_cf_descriptors(&export_options(key), &copy, families).map_err(failed)?;
    // RocksDB treats a truncated MANIFEST as an interrupted write, and opens an earlier state.
    let files = db.live_files().map_err(failed)?;
    if files.iter().map(|file| file.size as u64).sum::<u64>() != bytes {
        let message = describe("its MANIFEST file is incomplete");
        return Err(EngineError::CorruptStore(message));
    }
    if reads_all {
        db.verify_checksum().map_err(failed)?;
    }
    Ok(db)
}
