//! Remembers the nodes of other clusters with this cluster's name that this node has met.
//!
//! Such a cluster usually arose by mistake, when a seed without its data found no members. Clients that know addresses
//! of both can write to the wrong one.

use quorate_types::sync::lock;
use quorate_types::{Endpoint, Monotonic};
use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

/// Members keep trying to connect, so a conflict that lasts is recorded again within this time.
const REMEMBERED: Duration = Duration::from_mins(1);
const NODES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Namesakes {
    /// The time of the last refused connection to or from each node.
    last_met: Mutex<BTreeMap<Endpoint, Monotonic>>,
    /// A member of a cluster that connected while this node belonged to none.
    pub(crate) early_caller: OnceLock<Endpoint>,
}

impl Namesakes {
    pub(crate) fn record(&self, address: &Endpoint, now: Monotonic) {
        let mut last_met = lock(&self.last_met);
        last_met.retain(|known, at| known != address && now.since(*at) < REMEMBERED);
        if last_met.len() < NODES_MAX {
            last_met.insert(address.clone(), now);
        }
    }

    /// Returns the addresses of the nodes that were met recently.
    pub(crate) fn addresses(&self, now: Monotonic) -> Vec<String> {
        lock(&self.last_met)
            .iter()
            .filter(|(_, at)| now.since(**at) < REMEMBERED)
            .map(|(address, _)| address.to_string())
            .collect()
    }
}
