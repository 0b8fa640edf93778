//! Detects metadata that was written in a format newer than this build can read.
//!
//! A finalized cluster has either a snapshot or a decided entry with the version byte of its level.

use super::errors::NewerFormat;
use crate::context::state_files::{METADATA_LOG, METADATA_STATE, StateFile};
use crate::context::world::BlobError;
use crate::membership::metadata_log::records::{EntryHeader, LogFile};
use bytes::Bytes;
use quorate_cluster::Level;

/// Checks that the stored metadata is not of a newer level than this build. Reads only.
///
/// Corrupt files pass this check; recovering the log reports them.
///
/// # Errors
/// [`NewerFormat`].
pub fn check_format(
    load_blob: impl Fn(&str) -> Result<Option<Bytes>, BlobError>,
) -> Result<(), NewerFormat> {
    let load = |file: StateFile| file.load_from(&load_blob, Some).ok().flatten();
    let of_snapshot = load(METADATA_STATE).and_then(|bytes| Level::of_encoded(&bytes));
    let log = load(METADATA_LOG).and_then(|bytes| LogFile::decode(bytes).ok());
    let level_of = |entry: &[u8]| Level::of_encoded(EntryHeader::split(entry).ok()?.1);
    let of_entries = log.and_then(|log| log.entries().filter_map(level_of).max());
    match of_snapshot.max(of_entries) {
        Some(level) if level > Level::NEWEST => Err(NewerFormat { level }),
        Some(_) | None => Ok(()),
    }
}
