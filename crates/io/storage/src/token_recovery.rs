//! Rebuilds each table's `non_row_tokens` and merge tokens at startup, from the properties of its SST files.

use crate::encrypted_env;
use crate::merge_property::MergeTokenCollector;
use crate::non_row_tokens::{NonRowTokens, PartCollector};
use crate::state::State;
use crate::sweep::files;
use crate::table::Table;
use quorate_data::reconcile::StoredRows;
use rust_librocksdb_sys::sst;
use rust_librocksdb_sys::sst::Collector;
use std::collections::BTreeSet;
use std::ffi::CStr;

/// The number of times that one start reads a property of a file. It bounds the delay on a node with terabytes.
const LOADED_FILES_MAX: usize = 1_024;

/// Narrows the sets of all tables to what their files list. Must run while the memtables are empty.
pub(crate) fn load_all(state: &State) {
    let mut loader = Loader {
        state,
        files_left: LOADED_FILES_MAX,
    };
    for table in state.all_tables() {
        let listed = NonRowTokens::default();
        let include = |property: &[u8]| listed.include_property(property);
        if !table.holds_only_rows() && loader.load(&table, PartCollector::NAME, include).is_some() {
            table.non_row_tokens.clear();
            table.non_row_tokens.include(&listed);
        }
    }
    for table in state.all_tables() {
        let mut listed = StoredRows::default();
        let include = |property: &[u8]| listed.include_encoded(property);
        let has_tokens = table.versions().rows.has_merge_tokens();
        let name = MergeTokenCollector::NAME;
        if has_tokens && loader.load(&table, name, include).is_some() {
            table.versions().rows.narrow_to(listed);
        }
    }
}

/// Reads the properties of a limited number of files.
struct Loader<'a> {
    state: &'a State,
    files_left: usize,
}

impl Loader<'_> {
    /// Passes a property of each of the table's files to `include`. Returns `None` unless it has accepted all of them.
    fn load(
        &mut self,
        table: &Table,
        name: &CStr,
        mut include: impl FnMut(&[u8]) -> bool,
    ) -> Option<()> {
        let environment = encrypted_env::of(self.state.config.key.as_ref());
        let mut seen = BTreeSet::new();
        'listing: loop {
            let mut unseen = files::list(self.state, table).ok()?;
            unseen.retain(|file| !seen.contains(&file.number));
            if unseen.len() > self.files_left {
                return None;
            }
            for file in unseen {
                self.files_left -= 1;
                let path = file.path(self.state);
                match sst::read_property(&path, environment, name) {
                    Ok(property) => include(&property).then_some(())?,
                    // A compaction has replaced the file.
                    Err(_) if !path.exists() => continue 'listing,
                    Err(_) => return None,
                }
                seen.insert(file.number);
            }
            return Some(());
        }
    }
}
