//! The recent superseded writes of this replica, for `system_views.superseded_writes`.

use quorate_system::SupersededWrite;
use quorate_types::sync::lock;
use std::collections::VecDeque;
use std::sync::Mutex;

/// The length of each list.
const WRITES_MAX: usize = 500;

/// Two bounded lists, so that frequent harmless races do not evict the writes that lost by a large margin.
#[derive(Debug, Default)]
pub(crate) struct SupersededLog {
    races: Mutex<VecDeque<SupersededWrite>>,
    others: Mutex<VecDeque<SupersededWrite>>,
}

impl SupersededLog {
    pub(crate) fn add(&self, write: SupersededWrite, is_race: bool) {
        let mut list = lock(if is_race { &self.races } else { &self.others });
        if list.len() == WRITES_MAX {
            list.pop_front();
        }
        list.push_back(write);
    }

    pub(crate) fn recent(&self) -> Vec<SupersededWrite> {
        [&self.races, &self.others]
            .into_iter()
            .flat_map(|list| lock(list).clone())
            .collect()
    }
}
