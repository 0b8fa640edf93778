//! Stores garbage statistics in each SST file that a flush, a compaction or an ingestion writes.

use crate::encrypted_env;
use quorate_encryption::NodeKey;
use quorate_engine::{GarbageSummary, Samples, SummaryBuilder};
use rust_librocksdb_sys::sst::{self, Collector};
use std::ffi::CStr;
use std::path::Path;

#[derive(Default)]
pub(crate) struct SummaryCollector(SummaryBuilder);

impl Collector for SummaryCollector {
    const NAME: &'static CStr = c"quorate.garbage.1";

    fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.0.add(key, value);
    }

    fn finish(&self) -> Vec<u8> {
        let (summary, samples) = self.0.clone().finish();
        summary.encode(&samples)
    }
}

/// Reads the statistics of a file, if it has any. Fails with RocksDB's message.
pub(crate) fn read(
    path: &Path,
    key: Option<&NodeKey>,
) -> Result<Option<(GarbageSummary, Samples)>, String> {
    sst::read_property(path, encrypted_env::of(key), SummaryCollector::NAME)
        .map(|bytes| GarbageSummary::decode(&bytes))
}
