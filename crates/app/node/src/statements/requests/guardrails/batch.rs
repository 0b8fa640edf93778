//! The guardrails of multi-partition batches. They apply to every role, and have Cassandra's messages.

use super::Checks;
use crate::World;
use quorate_cluster::{Guardrail, Metadata, Violation};
use quorate_data::Mutation;
use quorate_query::{BatchKind, cassandra_size};
use quorate_types::RequestError;
use std::collections::BTreeSet;

impl<W: World> Checks<'_, W> {
    pub(in crate::statements::requests) fn batch(
        &mut self,
        kind: BatchKind,
        mutations: &[Mutation],
    ) -> Result<(), RequestError> {
        let (live, request) = (&self.context.live, self.request);
        if has_one_key(&request.metadata, mutations) {
            return Ok(());
        }
        let names = || {
            let ids: BTreeSet<_> = mutations.iter().map(|mutation| mutation.table).collect();
            let tables = ids
                .into_iter()
                .filter_map(|id| request.metadata.table_by_id(id));
            let mut names: Vec<_> = tables.map(|table| table.full_name()).collect();
            names.sort();
            names.join(", ")
        };
        let mut bytes = mutations.iter().map(Mutation::encoded_len).sum::<usize>() as u64;
        if live.violation(Guardrail::BatchSize, bytes).is_some() {
            // The smaller measure counts, so that a batch passes if Cassandra or release 0.4.0 accepts it.
            let sizes = mutations.iter().map(|mutation| {
                cassandra_size(request.metadata.table_by_id(mutation.table)?, mutation)
            });
            bytes = sizes
                .sum::<Option<usize>>()
                .map_or(bytes, |size| bytes.min(size as u64));
        }
        if let Some(Violation { limit, fails, .. }) = live.violation(Guardrail::BatchSize, bytes) {
            live.count_violation(Guardrail::BatchSize, fails);
            if fails {
                return Err(RequestError::Invalid("Batch too large".to_owned()));
            }
            self.warnings.push(format!(
                "Batch for [{}] is of size {bytes}, exceeding specified threshold of {limit} by {}.",
                names(),
                bytes - limit
            ));
        }
        if kind != BatchKind::Unlogged {
            return Ok(());
        }
        let keys: BTreeSet<_> = mutations.iter().map(|mutation| &mutation.key[..]).collect();
        let partitions = keys.len() as u64;
        if live
            .violation(Guardrail::UnloggedBatch, partitions)
            .is_some()
        {
            live.count_violation(Guardrail::UnloggedBatch, false);
            self.warnings.push(format!(
                "Unlogged batch covering {partitions} partitions detected against table[s] [{}]. You should use a logged batch for atomicity, or asynchronous writes for performance.",
                names()
            ));
        }
        Ok(())
    }
}

/// Returns whether all mutations have the same keyspace and partition key, and so the same replicas.
fn has_one_key(metadata: &Metadata, mutations: &[Mutation]) -> bool {
    let keyspace = |mutation: &Mutation| {
        metadata
            .table_by_id(mutation.table)
            .map(|table| &table.keyspace)
    };
    mutations
        .iter()
        .zip(mutations.iter().skip(1))
        .all(|(left, right)| left.key == right.key && keyspace(left) == keyspace(right))
}
