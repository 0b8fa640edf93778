//! Stores garbage statistics in each SST file that a flush, a compaction or an ingestion writes.

use quorate_engine::{GarbageSummary, Samples, SummaryBuilder};
use rocksdb::Options;
use rust_librocksdb_sys::sst::{self, Collector};
use std::ffi::CStr;
use std::path::Path;
use std::sync::LazyLock;

#[derive(Default)]
struct SummaryCollector(SummaryBuilder);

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

/// Returns the default options with the collector of the statistics.
pub(crate) fn options() -> Options {
    static OPTIONS: LazyLock<Options> = LazyLock::new(|| {
        sst::register::<SummaryCollector>();
        let setting = format!(
            "table_properties_collectors={}",
            SummaryCollector::NAME.to_string_lossy()
        );
        Options::default().get_options_from_string(setting).unwrap_or_else(|error| {
            tracing::error!(%error, "failed to enable garbage statistics; tombstone GC will rewrite whole tables");
            Options::default()
        })
    });
    OPTIONS.clone()
}

/// Reads the statistics of a file, if it has any. Fails with RocksDB's message.
pub(crate) fn read(path: &Path) -> Result<Option<(GarbageSummary, Samples)>, String> {
    sst::read_property(path, SummaryCollector::NAME).map(|bytes| GarbageSummary::decode(&bytes))
}
