//! Stores in each SST file the tokens at which its rows have something that an overwrite would not replace, and the
//! columns of the other rows. A start rebuilds each table's set from them
//! (`docs/decisions/0019-overwrites-without-merge.md`).

use quorate_data::key::{EntryKind, KeySplitter};
use quorate_data::reconcile::StoredRows;
use rust_librocksdb_sys::sst::Collector;
use std::ffi::CStr;

/// Lists the tokens of a file while RocksDB writes it. It must see the value of every row, because a token that it
/// misses lets a later write discard data.
#[derive(Default)]
pub(crate) struct MergeTokenCollector {
    splitter: KeySplitter,
    rows: StoredRows,
}

impl Collector for MergeTokenCollector {
    const NAME: &'static CStr = c"quorate.merge_tokens.2";

    fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        if let Some(fragment) = value {
            // The keys of index entries and of the log position do not decode.
            self.rows.add(key, fragment, || {
                self.splitter
                    .decode(key)
                    .is_ok_and(|(_, suffix)| EntryKind::of_suffix(suffix) == Some(EntryKind::Row))
            });
        }
    }

    fn finish(&self) -> Vec<u8> {
        self.rows.encode()
    }
}
