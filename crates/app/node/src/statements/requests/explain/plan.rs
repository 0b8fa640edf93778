//! Executes `EXPLAIN`: adds the choice of index and the replicas to the planner's description. No other node is
//! contacted.

use super::super::Request;
use super::super::route::{has_one_snapshot, level_for, only_reads};
use super::Explainer;
use crate::World;
use quorate_cluster::{ReplicaSet, TableSchema};
use quorate_coordinator::{BlockFor, one_partition_only, ring_pieces};
use quorate_engine::prelude::*;
use quorate_query::{BoundValue, Description, ExplainPlan, RowPlan, Target, explanation};
use quorate_request::{Outcome, Response};
use quorate_types::{RequestError, Token, TokenRange};

impl<W: World> Explainer<W> {
    pub(in super::super) async fn explain(
        &self,
        request: &Request<'_>,
        plan: &ExplainPlan,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Response, RequestError> {
        let mut choice =
            request.with_context(&self.context, values, names, |it| plan.index_choice(it))?;
        if let (RowPlan::Select(select), Some(choice)) = (plan.rows(), &mut choice) {
            self.reader
                .choose_index(request.origin(), select.table(), choice)
                .await;
        }
        let mut description = request.with_context(&self.context, values, names, |context| {
            plan.describe(&request.metadata, context, choice.as_ref())
        })?;
        let targets = std::mem::take(&mut description.targets);
        for (table, target) in &targets {
            let text = self.describe_target(request, plan.rows(), table, target)?;
            if targets.len() == 1 {
                description.add("partitions", text);
                self.add_replicas(request, table, target, &mut description);
                self.add_index_state(table, &mut description);
            } else {
                description.add("partitions", format!("{}, {text}", table.full_name()));
            }
        }
        Ok(Outcome::Rows(explanation(description.lines)).into())
    }

    /// Returns the number of partitions or token ranges, and the replies that each requires.
    fn describe_target(
        &self,
        request: &Request<'_>,
        plan: &RowPlan,
        table: &TableSchema,
        target: &Target,
    ) -> Result<String, RequestError> {
        let metadata = &request.metadata;
        let (is_read, datacenter) = (only_reads(plan), &self.context.identity().datacenter);
        let level = level_for(request, plan, table, target, datacenter);
        let (extent, token) = match target {
            Target::Tokens(tokens) => match tokens.first() {
                Some(first) => (tokens.len().to_string(), *first),
                None => return Ok("none".to_owned()),
            },
            Target::Range(range) => {
                let share = if *range == TokenRange::FULL {
                    "all"
                } else {
                    "some"
                };
                let count = ring_pieces(metadata, table, *range, None).count();
                let plural = if count == 1 { "" } else { "s" };
                (
                    format!("{share}, in {count} token range{plural}"),
                    range.end(),
                )
            }
            // Outside a range movement, every token has the same number of replicas.
            Target::Unknown { is_single: true } => ("1".to_owned(), Token::new(0)),
            Target::Unknown { is_single: false } => {
                ("depends on the values".to_owned(), Token::new(0))
            }
        };
        let is_single = target.count() == Some(1);
        if is_read && level.is_serial() {
            return if is_single
                || matches!(target, Target::Unknown { .. })
                || has_one_snapshot(table, target)
            {
                Ok(format!("{extent} (a Paxos read at {level})"))
            } else {
                Err(one_partition_only())
            };
        }
        let keyspace = metadata.keyspace(&table.keyspace);
        let keyspace = keyspace.map_err(|missing| RequestError::Invalid(missing.to_string()))?;
        let replicas = replicas_of(request, table, token)
            .ok_or_else(|| RequestError::Invalid("the table has been dropped".to_owned()))?;
        let strategy = &keyspace.replication;
        let required = if is_read {
            BlockFor::read(level, strategy, &replicas, datacenter)?
        } else {
            let level = request.session.write_level(level, metadata, table.id);
            BlockFor::write(level, strategy, &replicas, datacenter)?
        };
        Ok(format!(
            "{extent} ({} needs {} of {} replicas{})",
            required.level(),
            required.total(),
            replicas.natural.len(),
            if is_single { "" } else { " for each" },
        ))
    }

    /// Lists the replicas if the statement names exactly one partition.
    fn add_replicas(
        &self,
        request: &Request<'_>,
        table: &TableSchema,
        target: &Target,
        description: &mut Description,
    ) {
        if let Target::Tokens(tokens) = target
            && let (1, Some(token)) = (tokens.len(), tokens.first())
            && let Some(replicas) = replicas_of(request, table, *token)
        {
            let is_up = self.context.liveness_for(table.id);
            for replica in replicas.all() {
                let state = if is_up(replica.host_id) { "up" } else { "down" };
                description.add(
                    "replica",
                    format!("{} in {}: {state}", replica.address, replica.datacenter),
                );
            }
        }
    }

    fn add_index_state(&self, table: &TableSchema, description: &mut Description) {
        let mut indexes = table.indexes.iter();
        let used = indexes.find(|index| description.index.as_ref() == Some(&index.name));
        if used.is_some_and(|index| {
            !self
                .context
                .engine()
                .index_state(table.id, index.id)
                .is_built
        }) {
            description.add(
                "note",
                "this node has not built the index yet, and scans its rows instead",
            );
        }
    }
}

fn replicas_of(request: &Request<'_>, table: &TableSchema, token: Token) -> Option<ReplicaSet> {
    let metadata = &request.metadata;
    // The schema of a prepared plan may have the quorum policy of another epoch.
    let table = metadata.table_by_id(table.id)?;
    Some(metadata.table_replicas(metadata.keyspace(&table.keyspace).ok()?, table, token))
}
