//! Commands for tables: statistics, compaction, repair status and the replicas of a key.
//!
//! Except in [`AdminApi::endpoints`], an empty name in a request selects every keyspace or table.

use crate::hosts::id_bytes;
use crate::{AdminApi, AdminError};
use bytes::Bytes;
use quorate_cluster::TableSchema;
use quorate_engine::EngineError;
use quorate_node::World;
use quorate_proto::v1 as proto;
use quorate_types::Token;
use quorate_value::text::parse_text;
use quorate_value::{CqlType, partition_key};
use std::sync::Arc;

impl<W: World> AdminApi<W> {
    /// Returns the token and the replicas of a partition key.
    pub fn endpoints(
        &self,
        request: &proto::GetEndpointsRequest,
    ) -> Result<proto::GetEndpointsResponse, AdminError> {
        let metadata = self.node.current_metadata();
        let keyspace = metadata.keyspace(&request.keyspace)?;
        let table = metadata.table(&request.keyspace, &request.table)?;
        let columns = table.partition_key().iter();
        let types: Vec<_> = columns.map(|column| &column.cql_type).collect();
        let key = key_of_text(&types, &request.key)?;
        let token = Token::of_key(&key);
        let replicas = metadata.replicas(keyspace, token);
        Ok(proto::GetEndpointsResponse {
            token: token.value(),
            addresses: replicas
                .natural
                .iter()
                .map(|replica| replica.address.to_string())
                .collect(),
            host_ids: replicas
                .natural
                .iter()
                .map(|replica| id_bytes(replica.host_id))
                .collect(),
        })
    }

    /// Returns the local statistics of the selected tables.
    pub async fn table_stats(
        &self,
        request: proto::TableStatsRequest,
    ) -> Result<proto::TableStatsResponse, AdminError> {
        let selected = self.tables(&request.keyspace, &request.table)?;
        let mut tables = Vec::with_capacity(selected.len());
        for table in &selected {
            let estimate = self.node.estimate_partitions(table).await;
            let stats = self.node.table_stats(table);
            let indexes = self.node.indexes_of(table).into_iter();
            let indexes = indexes.map(|index| proto::table_stats_response::Index {
                name: index.name,
                column: index.column,
                is_built: index.is_built,
                building: index.building,
                entries_written: index.entries_written,
            });
            tables.push(proto::table_stats_response::Table {
                keyspace: table.keyspace.clone(),
                table: table.name.clone(),
                keys_estimated: estimate.partitions,
                rows_estimated: estimate.rows,
                bytes_on_disk: stats.bytes_on_disk,
                memtable_bytes: stats.memtable_bytes,
                files: stats.files,
                reads: stats.reads,
                writes: stats.writes,
                sweeps: stats.sweeps,
                swept_entries: stats.swept_entries,
                indexes: indexes.collect(),
            });
        }
        Ok(proto::TableStatsResponse { tables })
    }

    /// Runs tombstone GC and compaction on the selected tables.
    pub async fn compact(
        &self,
        request: proto::CompactRequest,
    ) -> Result<proto::CompactResponse, AdminError> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        let mut sum = proto::CompactResponse {
            tables: tables.len() as u32,
            ..Default::default()
        };
        let mut first_failure = None;
        for table in &tables {
            let done = match self.node.tombstone_gc().compact(table).await {
                // The remaining tables may fit, and free the space that this one needs.
                Err(error @ EngineError::DiskFull(_)) => {
                    first_failure.get_or_insert(error);
                    continue;
                }
                other => other?,
            };
            sum.entries_read += done.sweep.entries_read;
            sum.entries_purged += done.sweep.entries_purged();
            sum.bytes_before += done.bytes_before;
            sum.bytes_after += done.bytes_after;
        }
        first_failure.map_or(Ok(sum), |error| Err(error.into()))
    }

    /// Returns when the replicas of the selected tables were last known to be consistent.
    pub fn repair_status(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<proto::RepairStatusResponse, AdminError> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        let tables = tables.iter().map(|table| {
            let known = self.node.repairer().status(table);
            proto::repair_status_response::Table {
                keyspace: table.keyspace.clone(),
                table: table.name.clone(),
                ranges: known.ranges,
                unproved: known.unproved,
                oldest_secs: known.oldest_secs,
                why: known.why,
            }
        });
        Ok(proto::RepairStatusResponse {
            tables: tables.collect(),
        })
    }

    /// Returns the selected tables. Fails if a name matches none.
    pub(crate) fn tables(
        &self,
        keyspace: &str,
        table: &str,
    ) -> Result<Vec<Arc<TableSchema>>, AdminError> {
        let tables = self.node.tables(keyspace, table);
        if tables.is_empty() && !(keyspace.is_empty() && table.is_empty()) {
            return Err(if table.is_empty() {
                AdminError::NoTables(keyspace.to_owned())
            } else {
                AdminError::UnknownTable {
                    keyspace: keyspace.to_owned(),
                    table: table.to_owned(),
                }
            });
        }
        Ok(tables)
    }
}

/// Encodes a partition key that is given as text, with components separated by `:`.
fn key_of_text(types: &[&CqlType], text: &str) -> Result<Bytes, AdminError> {
    let parts: Vec<&str> = if types.len() == 1 {
        vec![text]
    } else {
        text.split(':').collect()
    };
    if parts.len() != types.len() {
        return Err(AdminError::KeyComponents {
            expected: types.len(),
            found: parts.len(),
        });
    }
    let values: Vec<Bytes> = types
        .iter()
        .zip(parts)
        .map(|(cql_type, part)| parse_text(cql_type, part))
        .collect::<Result<_, _>>()?;
    let components: Vec<&[u8]> = values.iter().map(AsRef::as_ref).collect();
    Ok(partition_key(&components)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_value::Scalar;

    const INT: &CqlType = &CqlType::Scalar(Scalar::Int);
    const TEXT: &CqlType = &CqlType::Scalar(Scalar::Text);

    #[test]
    fn only_a_composite_key_is_split_at_colons() {
        assert_eq!(key_of_text(&[TEXT], "a:b").unwrap(), "a:b");
        let composite = partition_key(&[b"a".as_slice(), b"b"]).unwrap();
        assert_eq!(key_of_text(&[TEXT, TEXT], "a:b").unwrap(), composite);
    }

    #[test]
    fn wrong_number_of_key_components_is_rejected() {
        for (text, count) in [("1", 1), ("1:2:3", 3)] {
            assert!(matches!(
                key_of_text(&[INT, INT], text),
                Err(AdminError::KeyComponents { expected: 2, found }) if found == count
            ));
        }
    }

    #[test]
    fn key_component_of_the_wrong_type_is_rejected() {
        let key = key_of_text(&[TEXT, INT], "a:b");
        assert!(matches!(key, Err(AdminError::InvalidKey(_))), "{key:?}");
    }
}
