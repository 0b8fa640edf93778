//! Estimates the partitions of tables for `system.size_estimates` and `tablestats`.
//!
//! The engine samples the ranges that this node replicates. `tablestats` reports that estimate. The
//! system tables report only the part in the node's primary ranges, so that the sum over all nodes
//! counts each partition once. Spark and Trino split their scans by that sum.

use crate::World;
use crate::context::NodeContext;
use quorate_cluster::{Metadata, TableSchema};
use quorate_data::ReadCommand;
use quorate_data::partition::PartitionEstimate;
use quorate_engine::prelude::*;
use quorate_system::{SizeEstimate, estimated_tables, primary_fraction};
use quorate_types::{HostId, TokenRange};

/// Estimates the primary ranges of the tables that these reads of `shown` reach. Other tables are not sampled.
pub(crate) async fn size_estimates<W: World>(
    context: &NodeContext<W>,
    shown: &TableSchema,
    metadata: &Metadata,
    commands: &[ReadCommand],
) -> Vec<SizeEstimate> {
    let primary = primary_fraction(metadata, context.me());
    let mut sizes = Vec::new();
    for table in estimated_tables(shown, metadata, context.me(), commands) {
        let ranges = replicated_ranges(metadata, &table, context.me());
        let replicated: f64 = ranges.iter().copied().map(TokenRange::fraction).sum();
        let share = if ranges.is_empty() {
            0.0
        } else {
            primary / replicated
        };
        let estimate = sample(context.engine(), &table, ranges).await;
        sizes.push(SizeEstimate {
            keyspace: table.keyspace.clone(),
            table: table.name.clone(),
            partitions: (estimate.partitions as f64 * share).round() as u64,
            partition_bytes_mean: estimate.mean_bytes,
        });
    }
    sizes
}

pub(super) fn replicated_ranges(
    metadata: &Metadata,
    table: &TableSchema,
    host: HostId,
) -> Vec<TokenRange> {
    let ranges = metadata.ranges_of(table).into_iter();
    let replicated = ranges.filter(|(_, replicas)| replicas.is_natural(host));
    replicated.map(|(range, _)| range).collect()
}

/// Reports a table that cannot be read as empty, so that it does not hide the other tables.
pub(super) async fn sample(
    engine: &impl Engine,
    table: &TableSchema,
    ranges: Vec<TokenRange>,
) -> PartitionEstimate {
    let estimate = engine.estimate_partitions(table.id, ranges).await;
    estimate.unwrap_or_else(|error| {
        tracing::warn!(
            table = %table.full_name(),
            %error,
            "failed to sample the table's partitions; its size is reported as zero"
        );
        PartitionEstimate::default()
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestCluster, with_nodes};
    use quorate_request::Outcome;
    use quorate_types::ConsistencyLevel;
    use std::fmt::Write;

    /// Creates `ks.wide` with ten rows in each partition, beside the empty table `ks.t`.
    async fn fill(cluster: &TestCluster, replicas: u32, partitions: u32) {
        cluster.create_table(replicas, 86_400);
        cluster
            .publish(&cluster.changed("CREATE TABLE ks.wide (k int, c int, PRIMARY KEY (k, c))"));
        for k in 0..partitions {
            let mut batch = "BEGIN UNLOGGED BATCH ".to_owned();
            for c in 0..10 {
                write!(batch, "INSERT INTO ks.wide (k, c) VALUES ({k}, {c}); ").unwrap();
            }
            batch.push_str("APPLY BATCH");
            cluster
                .execute(1, &batch, ConsistencyLevel::All)
                .await
                .unwrap();
        }
    }

    /// Adds up `partitions_count` over three nodes.
    async fn total(cluster: &TestCluster, from: &str) -> i64 {
        let query = format!("SELECT sum(partitions_count) FROM system.{from}");
        let mut total = 0;
        for node in 1..=3 {
            let response = cluster.execute(node, &query, ConsistencyLevel::One).await;
            let Outcome::Rows(result) = response.unwrap().outcome else {
                panic!("{query} returned no rows");
            };
            let sum = result.rows[0][0].as_deref().unwrap();
            total += i64::from_be_bytes(sum.try_into().unwrap());
        }
        total
    }

    #[test]
    fn size_estimates_of_all_nodes_add_up_to_the_number_of_partitions() {
        for (replicas, partitions) in [(1, 200), (3, 200), (1, 4)] {
            with_nodes(3, async |cluster| {
                fill(cluster, replicas, partitions).await;
                for from in [
                    "size_estimates",
                    "size_estimates WHERE keyspace_name = 'ks'",
                    "size_estimates WHERE keyspace_name = 'ks' AND table_name = 'wide'",
                    "table_estimates WHERE keyspace_name = 'ks' AND table_name = 'wide' AND range_type = 'primary'",
                ] {
                    let total = total(cluster, from).await;
                    // Each node rounds its own part.
                    let error = total.abs_diff(i64::from(partitions));
                    assert!(error <= 1, "{from} with {replicas} replicas: {total}");
                }
                let empty = "size_estimates WHERE keyspace_name = 'ks' AND table_name = 't'";
                assert_eq!(total(cluster, empty).await, 0);
            });
        }
    }

    #[test]
    fn tablestats_counts_all_partitions_that_the_node_replicates() {
        with_nodes(3, async |cluster| {
            fill(cluster, 3, 50).await;
            let node = cluster.node(2);
            let metadata = node.current_metadata();
            let table = metadata.table("ks", "wide").unwrap();
            let estimate = node.estimate_partitions(table).await;
            assert_eq!((estimate.partitions, estimate.rows), (50, 500));
        });
    }
}
