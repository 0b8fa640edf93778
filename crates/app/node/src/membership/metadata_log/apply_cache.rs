//! Caches the result of applying the latest entry, which a node needs as proposer, as acceptor and as learner.

use super::{EntryError, apply};
use bytes::Bytes;
use quorate_cluster::{Change, Metadata};
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex, Weak};

/// The last successful call of [`apply`].
#[derive(Debug, Default)]
pub(super) struct ApplyCache(Mutex<Option<CachedCall>>);

#[derive(Debug)]
struct CachedCall {
    /// The weak reference keeps the address from being reused.
    metadata: Weak<Metadata>,
    entry: Bytes,
    result: (Metadata, Change, u64),
}

impl ApplyCache {
    /// Like [`apply`], but reuses the last result if the arguments are the same.
    pub(super) fn apply(
        &self,
        metadata: &Arc<Metadata>,
        entry: &Bytes,
    ) -> Result<(Metadata, Change, u64), EntryError> {
        if let Some(last) = &*lock(&self.0)
            && last.metadata.as_ptr() == Arc::as_ptr(metadata)
            && last.entry == *entry
        {
            return Ok(last.result.clone());
        }
        let result = apply(metadata, entry)?;
        *lock(&self.0) = Some(CachedCall {
            metadata: Arc::downgrade(metadata),
            entry: entry.clone(),
            result: result.clone(),
        });
        Ok(result)
    }
}
