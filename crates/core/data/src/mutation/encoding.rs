//! The encoded bytes of a mutation, which share the memory of its large fragments.

use bytes::Bytes;
use std::slice;
use std::sync::{Arc, OnceLock};

/// The result of `Mutation::encode`, possibly in several parts. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MutationBytes(Layout);

#[derive(Debug, Clone)]
enum Layout {
    Whole(Bytes),
    Divided(Arc<Divided>),
}

#[derive(Debug)]
struct Divided {
    parts: Vec<Bytes>,
    joined: OnceLock<Bytes>,
}

impl MutationBytes {
    pub(super) fn of_parts(parts: Vec<Bytes>) -> Self {
        let joined = OnceLock::new();
        Self(Layout::Divided(Arc::new(Divided { parts, joined })))
    }

    /// Returns the bytes in one piece. If there are several parts, the first call on any clone copies them.
    #[inline]
    pub fn joined(&self) -> &Bytes {
        match &self.0 {
            Layout::Whole(bytes) => bytes,
            Layout::Divided(divided) => {
                divided.joined.get_or_init(|| divided.parts.concat().into())
            }
        }
    }

    /// Returns the parts in order.
    #[inline]
    pub fn parts(&self) -> &[Bytes] {
        match &self.0 {
            Layout::Whole(bytes) => slice::from_ref(bytes),
            Layout::Divided(divided) => &divided.parts,
        }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        match &self.0 {
            Layout::Whole(bytes) => bytes.len(),
            Layout::Divided(divided) => divided.parts.iter().map(Bytes::len).sum(),
        }
    }
}

impl From<Bytes> for MutationBytes {
    #[inline]
    fn from(bytes: Bytes) -> Self {
        Self(Layout::Whole(bytes))
    }
}
