//! Chunks and the objects that store them, as a manifest lists them. A field may be added with a default, but never renamed.

use crate::base64_field;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::iter;
use uuid::Uuid;

/// A few MiB of consecutive entries, stored as a base object and at most one delta.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The token of the first entry.
    pub first: i64,
    /// The token of the last entry.
    pub last: i64,
    /// The hash of the last entry's key, which tells the chunks of one large partition apart.
    pub anchor: u64,
    /// The uncompressed size.
    pub bytes: u64,
    /// The SHA-256 hash of the hashes of its blocks.
    #[serde(with = "base64_field")]
    pub digest: Bytes,
    /// The object with the blocks of this or an earlier backup.
    pub base: ObjectRef,
    /// The object with the hashes of those blocks. A packed chunk has none, and repeats its base here.
    pub index: ObjectRef,
    /// The object with the differences from the base.
    pub delta: Option<ObjectRef>,
    /// The number of uploads since and including the base.
    pub uploads: u64,
    /// Their total uncompressed size.
    pub uploaded_bytes: u64,
}

/// An object in the repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRef {
    /// Its random ID.
    pub id: Uuid,
    /// Its stored size.
    pub bytes: u64,
    /// The place of the chunk, if the object is a pack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slice: Option<PackSlice>,
}

impl Chunk {
    /// Returns the objects that the chunk refers to.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        let index = (!self.is_packed()).then_some(&self.index);
        iter::once(&self.base).chain(index).chain(&self.delta)
    }

    /// Returns whether the chunk is stored in a pack.
    pub const fn is_packed(&self) -> bool {
        self.base.slice.is_some()
    }

    /// Returns whether a delta of this size is better than a new base of `bytes`. Deltas are cumulative, so a new base
    /// pays once a delta exceeds the average upload.
    pub const fn prefers_delta(&self, delta_bytes: u64, bytes: u64) -> bool {
        delta_bytes.saturating_mul(self.uploads) < self.uploaded_bytes && delta_bytes < bytes / 2
    }
}

impl ObjectRef {
    /// Returns the stored size, or the chunk's share of it in a pack.
    pub(crate) fn share_bytes(&self) -> u64 {
        self.slice.map_or(self.bytes, |slice| {
            self.bytes
                .saturating_mul(slice.bytes.into())
                .div_ceil(slice.pack_bytes.max(1).into())
        })
    }

    /// Returns the object's name in the store.
    pub fn name(&self) -> String {
        format!("data/{}", self.id)
    }
}

/// The place of a chunk in the uncompressed contents of a pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackSlice {
    /// The offset of the chunk.
    pub offset: u32,
    /// The size of the chunk.
    pub bytes: u32,
    /// The size of the pack.
    pub pack_bytes: u32,
}
