//! The encoding of the optional sections that end a snapshot.
//!
//! From [`Level::TAGGED_LISTS`] they are a [tagged list](super::tagged). Before, they have a fixed order, and end
//! with the last one that is in use.

use super::tagged::{Tagged, tagged_fields};
use super::wire::{Coded, Reader, Writer, coded_struct, write_all};
use super::{CorruptMetadata, corrupt};
use crate::{
    BackupState, ClusterSettings, ClusterValue, History, HistoryMark, Level, Metadata,
    MovementQueue, TransactionMetadata,
};

// A new section takes the next tag. It must keep its default value until the cluster has the format level that
// introduces it.
tagged_fields!(Metadata, "section" {
    1 => backups,
    2 => settings,
    3 => history,
    4 => lineage,
    5 => transactions,
    6 => feeds,
    7 => queue,
    8 => catch_up,
    9 => absences,
    10 => protection,
    11 => logins,
    31 => service_levels,
});

/// Writes the optional sections.
pub(super) fn write(metadata: &Metadata, out: &mut Writer) {
    if out.level() >= Level::TAGGED_LISTS {
        return metadata.write_tagged(out);
    }
    let has_transactions =
        metadata.feeds.is_used || metadata.transactions != TransactionMetadata::default();
    let has_lineage = has_transactions || metadata.lineage.head().is_some();
    let has_history = has_lineage || metadata.history.head() != 0;
    let has_settings = has_history || metadata.settings != ClusterSettings::default();
    if has_settings || metadata.backups != BackupState::default() {
        metadata.backups.write(out);
    }
    if has_settings {
        metadata.settings.write(out);
    }
    if has_history {
        metadata.history.write(out);
    }
    if has_lineage {
        metadata.lineage.write(out);
    }
    if has_transactions {
        metadata.transactions.write(out);
    }
    if metadata.feeds.is_used {
        metadata.feeds.write(out);
    }
}

/// Reads [`write()`].
pub(super) fn read(
    metadata: &mut Metadata,
    reader: &mut Reader<'_>,
) -> Result<(), CorruptMetadata> {
    let level = reader.level();
    if level >= Level::TAGGED_LISTS {
        return metadata.read_tagged(reader);
    }
    if level >= Level::BACKUPS && reader.peek().is_some() {
        metadata.backups = Coded::read(reader)?;
    }
    if level >= Level::LIVE_SETTINGS && reader.peek().is_some() {
        metadata.settings = Coded::read(reader)?;
    }
    if level >= Level::HISTORY && reader.peek().is_some() {
        metadata.history = Coded::read(reader)?;
    }
    if level >= Level::TIMELINES && reader.peek().is_some() {
        metadata.lineage = Coded::read(reader)?;
    }
    if level >= Level::TRANSACTIONS && reader.peek().is_some() {
        metadata.transactions = Coded::read(reader)?;
    }
    if level >= Level::FEEDS && reader.peek().is_some() {
        metadata.feeds = Coded::read(reader)?;
    }
    Ok(())
}

coded_struct!(ClusterSettings {
    values,
    longest_write_timeout_ms
});

coded_struct!(ClusterValue {
    value,
    author,
    changed_at_ms
});

coded_struct!(MovementQueue {
    replication,
    modes,
    consistency,
    is_paused
});

coded_struct!(HistoryMark { epoch, hash });

impl Coded for History {
    fn write(&self, out: &mut Writer) {
        write_all(self.0.iter(), out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let marks: Vec<HistoryMark> = Coded::read(reader)?;
        if !marks.is_sorted_by_key(|mark| mark.epoch) || marks.iter().any(|mark| mark.hash == 0) {
            return corrupt("the hash chain is invalid");
        }
        Ok(Self(marks.into()))
    }
}
