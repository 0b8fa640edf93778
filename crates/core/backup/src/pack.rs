//! Packs: objects that hold many small chunks. Without them, every token range of every table would cost requests.

use crate::{Chunk, Manifest};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The size of the largest chunk that is packed.
pub const PACKED_CHUNK_BYTES_MAX: usize = 256 << 10;
/// The size at which a pack ends.
pub const PACK_BYTES: usize = 1 << 20;

impl Manifest {
    /// Removes the packed chunks that the next backup should upload again even if they are unchanged: those in packs
    /// that are mostly unused, and in small packs beyond the largest `small_packs_max`. Otherwise, a series of backups
    /// would come to need one pack for each chunk.
    pub fn retain_reusable_packs(&mut self, small_packs_max: usize) {
        let mut used_bytes = BTreeMap::new();
        for chunk in self.chunks() {
            if let Some(slice) = chunk.base.slice {
                let key = (Reverse(slice.pack_bytes as usize), chunk.base.id);
                *used_bytes.entry(key).or_insert(0) += slice.bytes as usize;
            }
        }
        let mut reusable = BTreeSet::new();
        let mut small_packs = 0;
        for ((Reverse(bytes), id), used) in used_bytes {
            if used >= bytes / 2 {
                small_packs += usize::from(bytes < PACK_BYTES);
                if small_packs <= small_packs_max {
                    reusable.insert(id);
                }
            }
        }
        for part in self.tables.iter_mut().flat_map(|table| &mut table.parts) {
            let is_reusable =
                |chunk: &Chunk| !chunk.is_packed() || reusable.contains(&chunk.base.id);
            // Reading a large part again would cost far more than keeping its pack.
            if part.cursors.is_none() {
                part.retain_chunks(is_reusable);
            }
        }
    }
}
