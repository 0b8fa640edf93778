//! The backups from which a restore takes its rows.

use crate::{Level, LogReplay, Refused, RestoreSource};
use quorate_types::TableId;
use std::collections::BTreeMap;

/// One backup of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSource {
    /// The backup's ID.
    pub backup: String,
    /// The number of seconds to add to every expiry time.
    pub ttl_shift_secs: u32,
    /// The archived writes to add, for a point-in-time restore.
    pub replay: Option<LogReplay>,
    /// The tables to load, each with the ranges to leave out in token order. These are fixed in advance, so that all
    /// replicas load the same rows.
    pub tables: BTreeMap<TableId, Vec<LostRange>>,
}

/// A token range whose rows a backup cannot provide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostRange {
    /// The token before the range.
    pub start: i64,
    /// The last token of the range.
    pub end: i64,
}

impl LostRange {
    /// The whole ring.
    pub const ALL: Self = Self {
        start: i64::MIN,
        end: i64::MAX,
    };
}

impl Level {
    /// Returns the source of a restore from these backups, in a form that the cluster's format level can store.
    pub fn restore_source(
        self,
        repository: String,
        sources: Vec<BackupSource>,
    ) -> Result<RestoreSource, Refused> {
        if let [only] = &sources[..]
            && only.tables.values().all(Vec::is_empty)
        {
            return Ok(RestoreSource::Backup {
                repository,
                backup: only.backup.clone(),
                ttl_shift_secs: only.ttl_shift_secs,
                replay: only.replay.clone(),
            });
        }
        let feature = if sources.len() > 1 {
            "These tables are in separate backups, which you can restore by name. Restoring them together"
        } else {
            "Salvaging a damaged backup"
        };
        self.require_level(Level::BACKUP_CHOICE, feature)?;
        Ok(RestoreSource::Backups {
            repository,
            sources,
        })
    }
}
