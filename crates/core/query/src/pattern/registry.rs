//! Shares each compiled pattern between the threads of the process.
//!
//! The registry only finds patterns. A node keeps those of its schema alive with a [`Patterns`](super::Patterns).

use super::compile::{Compiled, Limits, compile};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};

/// The memory for the patterns that were compiled last. They serve a schema change between its check and its commit,
/// requests of an earlier schema, and programs that are not nodes.
const RECENT_BYTES_MAX: usize = 16 << 20;

static REGISTRY: Mutex<Registry> = Mutex::new(Registry {
    by_text: BTreeMap::new(),
    pruned_len: 0,
    recent: VecDeque::new(),
    recent_bytes: 0,
});

struct Registry {
    by_text: BTreeMap<String, Weak<Compiled>>,
    /// The length of `by_text` when its dead entries were last removed.
    pruned_len: usize,
    recent: VecDeque<Arc<Compiled>>,
    recent_bytes: usize,
}

/// Returns a pattern of the schema, and compiles it if no thread has.
pub(super) fn get(pattern: &str) -> Result<Arc<Compiled>, RequestError> {
    let shared = lock(&REGISTRY).by_text.get(pattern).and_then(Weak::upgrade);
    match shared {
        Some(shared) => Ok(shared),
        None => Ok(share(pattern, compile(pattern, Limits::STORED)?)),
    }
}

/// Registers a compiled pattern, or returns the copy that another thread has registered.
pub(super) fn share(pattern: &str, compiled: Compiled) -> Arc<Compiled> {
    let mut registry = lock(&REGISTRY);
    if let Some(shared) = registry.by_text.get(pattern).and_then(Weak::upgrade) {
        return shared;
    }
    let shared = Arc::new(compiled);
    registry
        .by_text
        .insert(pattern.to_owned(), Arc::downgrade(&shared));
    registry.recent_bytes += shared.bytes;
    registry.recent.push_back(Arc::clone(&shared));
    while registry.recent_bytes > RECENT_BYTES_MAX
        && let Some(oldest) = registry.recent.pop_front()
    {
        registry.recent_bytes -= oldest.bytes;
    }
    if registry.by_text.len() > 2 * registry.pruned_len {
        registry.by_text.retain(|_, entry| entry.strong_count() > 0);
        registry.pruned_len = registry.by_text.len();
    }
    shared
}
