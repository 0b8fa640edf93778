//! Rebuilds each table's `non_row_tokens` at startup, from the properties of its SST files.

use crate::non_row_tokens::{NonRowTokens, PartCollector};
use crate::state::State;
use crate::sweep::files;
use crate::table::Table;
use rust_librocksdb_sys::sst;
use rust_librocksdb_sys::sst::Collector;
use std::collections::BTreeSet;

/// The number of files whose property one start reads. It bounds the delay on a node with terabytes.
const LOADED_FILES_MAX: usize = 1_024;

/// Narrows the sets of all tables to what their files list. Must run while the memtables are empty.
pub(crate) fn load_all(state: &State) {
    let mut files_left = LOADED_FILES_MAX;
    for table in state.all_tables() {
        if !table.holds_only_rows()
            && let Some(listed) = load(state, &table, &mut files_left)
        {
            table.non_row_tokens.clear();
            table.non_row_tokens.include(&listed);
        }
    }
}

fn load(state: &State, table: &Table, files_left: &mut usize) -> Option<NonRowTokens> {
    let (listed, mut seen) = (NonRowTokens::default(), BTreeSet::new());
    'listing: loop {
        let mut unseen = files::list(state, table).ok()?;
        unseen.retain(|file| !seen.contains(&file.number));
        if unseen.len() > *files_left {
            return None;
        }
        for file in unseen {
            *files_left -= 1;
            let path = file.path(state);
            match sst::read_property(&path, PartCollector::NAME).as_deref() {
                Ok(property) if listed.include_property(property) => {}
                // A compaction has replaced the file.
                Err(_) if !path.exists() => continue 'listing,
                _ => return None,
            }
            seen.insert(file.number);
        }
        return Some(listed);
    }
}
