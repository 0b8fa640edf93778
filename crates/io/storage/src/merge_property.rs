//! Stores in each SST file the tokens at which its rows have something that an overwrite would not replace. A start
//! rebuilds each table's set from them (`docs/decisions/0019-overwrites-without-merge.md`).

use quorate_data::key::{EntryKind, KeySplitter};
use quorate_data::reconcile::{MergeTokens, Version};
use rust_librocksdb_sys::sst::Collector;
use std::ffi::CStr;

/// Lists the tokens of a file while RocksDB writes it. It must see the value of every row, because a token that it
/// misses lets a later write discard data.
#[derive(Default)]
pub(crate) struct MergeTokenCollector {
    splitter: KeySplitter,
    tokens: MergeTokens,
}

impl Collector for MergeTokenCollector {
    const NAME: &'static CStr = c"quorate.merge_tokens.1";

    fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        // The keys of index entries and of the log position do not decode.
        if let Some(fragment) = value
            && !self.tokens.may_contain(key)
            && Version::of(fragment)
                .ok()
                .is_none_or(Version::outlasts_overwrites)
            && let Ok((_, suffix)) = self.splitter.decode(key)
            && EntryKind::of_suffix(suffix) == Some(EntryKind::Row)
        {
            self.tokens.insert(key);
        }
    }

    fn finish(&self) -> Vec<u8> {
        self.tokens.encode()
    }
}
