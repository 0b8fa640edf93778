//! Manifests and parts, which are stored as JSON. A field may be added with a default, but never renamed.

use crate::chunk::{Chunk, ObjectRef};
use crate::{Part, base64_field};
use bytes::Bytes;
use quorate_types::{Epoch, TableId, TokenRange};
use serde::{Deserialize, Serialize};
use std::iter;
use uuid::Uuid;

/// The description of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Everything but the rows.
    pub header: Header,
    /// The rows of each table.
    pub tables: Vec<TableBackup>,
}

/// The origin and schema of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Header {
    /// The name of the cluster.
    pub cluster_name: String,
    /// The selected keyspace or table, or empty for all. Retention applies to each scope separately.
    pub scope: String,
    /// The start time in seconds since 1970.
    pub started_secs: u32,
    /// The epoch at which the job started, and took the snapshot of its transactional tables. It is recorded from format
    /// level 5, except by an import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_epoch: Option<u64>,
    /// The end time in seconds since 1970.
    pub ended_secs: u32,
    /// The tables whose rows are missing because they were dropped or truncated meanwhile.
    pub omitted: Vec<String>,
    /// Those of them whose name belonged to another table at the end. Release 0.4.0 does not record this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<String>,
    /// The only datacenters that were read, or empty for all. Writes that had not reached them are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<String>,
    /// The schema and roles, as encoded cluster metadata.
    #[serde(with = "base64_field")]
    pub catalog: Bytes,
    /// If the scope is not the whole cluster, the catalog of all keyspaces. A restore from an older backup takes the
    /// revocations and masks from it. Release 0.4.0 does not record this.
    #[serde(
        default,
        skip_serializing_if = "Bytes::is_empty",
        with = "base64_field"
    )]
    pub cluster_catalog: Bytes,
}

/// A table between two truncations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(Uuid, u64)", into = "(Uuid, u64)")]
pub struct TableVersion {
    /// The table's ID.
    pub id: TableId,
    /// The epoch of its last truncation.
    pub truncated: Epoch,
}

/// The rows of one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableBackup {
    /// The table.
    pub version: TableVersion,
    /// Its name with its keyspace, for messages.
    pub name: String,
    /// The parts in token order. They cover the ring exactly once.
    pub parts: Vec<Part>,
}

impl Header {
    /// Returns whether the backup has read all of these datacenters. An empty list stands for the whole cluster.
    pub fn has_read(&self, datacenters: &[String]) -> bool {
        self.datacenters.is_empty()
            || !datacenters.is_empty()
                && datacenters
                    .iter()
                    .all(|name| self.datacenters.contains(name))
    }

    /// Returns a clause that names the omitted tables, or nothing if there are none.
    pub fn describe_omitted(&self) -> String {
        if self.omitted.is_empty() {
            return String::new();
        }
        format!(
            ", but it is incomplete: it omitted {}",
            self.omitted.join(", ")
        )
    }

    /// Returns the scope for a message.
    pub fn describe_scope(&self) -> &str {
        if self.scope.is_empty() {
            "all keyspaces"
        } else {
            &self.scope
        }
    }
}

impl Manifest {
    /// Returns the uncompressed size of all rows.
    pub fn raw_bytes(&self) -> u64 {
        self.chunks()
            .map(|chunk| chunk.bytes)
            .fold(0, u64::saturating_add)
    }

    /// Returns the size of all objects that the backup needs, including those that it shares with others.
    pub fn stored_bytes(&self) -> u64 {
        self.tables
            .iter()
            .map(TableBackup::stored_bytes)
            .fold(0, u64::saturating_add)
    }

    /// Returns whether every page was read from all replicas.
    pub fn all_replicas_answered(&self) -> bool {
        self.tables
            .iter()
            .flat_map(|table| &table.parts)
            .all(|part| part.all_replicas)
    }

    /// Returns the chunks of all tables.
    pub fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.tables
            .iter()
            .flat_map(|table| &table.parts)
            .flat_map(Part::all_chunks)
    }
}

impl TableBackup {
    /// Returns the chunks of each part and of its patch, each with the tokens that it contributes.
    pub fn chunks(&self) -> Vec<(TokenRange, &Chunk)> {
        let clipped = self.parts.iter().flat_map(|part| {
            part.all_chunks()
                .filter_map(|chunk| Some((part.tokens_of(chunk)?, chunk)))
        });
        clipped.collect()
    }

    /// Frees the chunks that overlap none of the `ranges`, which must be in token order.
    pub fn retain_chunks_in(&mut self, ranges: &[TokenRange]) {
        for part in &mut self.parts {
            part.retain_chunks(|chunk| {
                let index = ranges.partition_point(|range| range.end().value() < chunk.first);
                ranges
                    .get(index)
                    .is_some_and(|range| range.start() < chunk.last)
            });
        }
    }

    /// Returns the size of the table's objects.
    pub fn stored_bytes(&self) -> u64 {
        let chunks = self.parts.iter().flat_map(Part::all_chunks);
        chunks
            .flat_map(Chunk::objects)
            .map(ObjectRef::share_bytes)
            .fold(0, u64::saturating_add)
    }

    /// Returns whether the parts cover the ring exactly once.
    pub fn covers_ring(&self) -> bool {
        let starts = self.parts.iter().map(|part| part.start).chain([i64::MAX]);
        let ends = iter::once(i64::MIN).chain(self.parts.iter().map(|part| part.end));
        starts.eq(ends) && self.parts.iter().all(|part| part.start < part.end)
    }
}

impl From<(Uuid, u64)> for TableVersion {
    fn from((id, truncated): (Uuid, u64)) -> Self {
        Self {
            id: TableId(id),
            truncated: Epoch(truncated),
        }
    }
}

impl From<TableVersion> for (Uuid, u64) {
    fn from(version: TableVersion) -> Self {
        (version.id.0, version.truncated.0)
    }
}
