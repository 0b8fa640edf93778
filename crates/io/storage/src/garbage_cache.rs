//! The garbage statistics of one table, kept in memory so that each file is opened for them only once.

use quorate_engine::{GarbageSummary, Samples, Shadowed};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct GarbageCache {
    /// The live files by number.
    pub(crate) files: BTreeMap<u64, CachedFile>,
    pub(crate) memtables: CachedMemtables,
    /// Increases whenever deletions are found that the files have not been probed for.
    pub(crate) deletions_version: u64,
}

#[derive(Debug, Default)]
pub(crate) struct CachedFile {
    pub(crate) summary: Option<Arc<GarbageSummary>>,
    pub(crate) shadowed: Option<Shadowed>,
    /// The [`GarbageCache::deletions_version`] at which `shadowed` was estimated.
    pub(crate) probed_version: u64,
}

#[derive(Debug, Default)]
pub(crate) struct CachedMemtables {
    /// The table's last write, and the number of entries in the memtables, when they were summarized.
    pub(crate) contents: (u64, u64),
    pub(crate) summary: Arc<GarbageSummary>,
    pub(crate) samples: Samples,
}
