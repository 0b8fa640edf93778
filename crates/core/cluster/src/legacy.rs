//! Metadata in the legacy format, which Quorate wrote before levels were introduced.
//!
//! [`crate::Metadata::decode`] reads a legacy snapshot as a state of level 1. A legacy log entry is never
//! translated, because the same request can have a different effect today: it keeps its bytes, and
//! [`crate::Metadata::apply_legacy`] applies it by the rules of the release that proposed it.
//!
//! # Invariants
//!
//! * **LG1** Applying a legacy entry to a legacy snapshot gives the state that is read from the legacy
//!   snapshot of the next epoch. Nodes therefore agree, whichever snapshot each of them starts from.

use crate::{NodeChange, Transformation};
use quorate_types::{ClusterId, murmur3_h1};
use uuid::Builder;

/// An entry of the metadata log in the legacy format.
#[derive(Debug, Clone, PartialEq)]
pub struct LegacyEntry(pub(crate) Transformation);

impl LegacyEntry {
    /// Returns the id of the cluster that this entry founds, if it is the first entry of a log.
    pub const fn founded_cluster(&self) -> Option<ClusterId> {
        match &self.0 {
            Transformation::Nodes(NodeChange::Initialize { cluster_id, .. }) => Some(*cluster_id),
            _ => None,
        }
    }
}

/// Returns the id of a cluster that was founded before clusters had ids.
///
/// The name is the only property that every node knows at every epoch. The result is stored on disk,
/// so this function must never change.
pub(crate) fn cluster_id(cluster_name: &str) -> ClusterId {
    let half = |prefix: u8| {
        let input = [&[prefix], cluster_name.as_bytes()].concat();
        u128::from(murmur3_h1(&input).cast_unsigned())
    };
    let bytes = (half(0) << 64 | half(1)).to_be_bytes();
    // The version bits distinguish the result from the nil id.
    ClusterId(Builder::from_custom_bytes(bytes).into_uuid())
}

/// Returns whether this is the id of a cluster that was founded in the legacy format.
pub fn is_legacy_cluster(id: ClusterId, cluster_name: &str) -> bool {
    id == cluster_id(cluster_name)
}

#[cfg(test)]
mod tests;
