//! Describes INSERT, UPDATE, DELETE and BATCH for EXPLAIN. Only the partition keys are evaluated.

use super::{BatchPlan, ModifyPlan};
use crate::error::invalid;
use crate::explanation::{Description, Target};
use crate::restrict::StatementKind;
use crate::term::{Bound, Context};
use quorate_cluster::{Metadata, TableSchema};
use quorate_cql::ast::BatchKind;
use quorate_types::{RequestError, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of a batch's statements that are listed.
pub(super) const STATEMENTS_SHOWN: usize = 20;
/// The limit on the partition keys that a batch's statements name. Its mutations would be larger still.
const KEYS_BYTES_MAX: usize = 32 << 20;
/// The size that each key counts for in addition to its own.
const KEY_OVERHEAD_BYTES: usize = 24;

impl ModifyPlan {
    pub(crate) fn describe(
        &self,
        metadata: &Metadata,
        markers: Option<&[Bound]>,
        context: &mut Context<'_>,
    ) -> Result<Description, RequestError> {
        let statements = std::slice::from_ref(self);
        let mut description = Description {
            targets: targets(statements, markers, context)?,
            ..Description::default()
        };
        description.add("statement", self.title());
        let key = self.clause.describe_partitions(&self.table);
        description.add("access", format!("partition key ({key})"));
        let slices = self.clause.describe_slices(&self.table);
        if !slices.is_empty() {
            description.add("slices", slices);
        }
        description.add("write", self.effect());
        describe_protocol(statements, false, metadata, &mut description);
        Ok(description)
    }

    pub(super) fn title(&self) -> String {
        format!("{} on {}", self.kind, self.table.full_name())
    }

    pub(super) fn effect(&self) -> &'static str {
        if self.is_increment() {
            "counter increments"
        } else if self.kind != StatementKind::Delete {
            "cells"
        } else if !self.statics.is_empty() || !self.regulars.is_empty() {
            "cell tombstones"
        } else if self.clause.clustering.is_empty() {
            "partition tombstones"
        } else if self.clause.clustering_points() == self.table.clustering().len() {
            "row tombstones"
        } else {
            "range tombstones"
        }
    }
}

impl BatchPlan {
    pub(crate) fn describe(
        &self,
        metadata: &Metadata,
        markers: Option<&[Bound]>,
        context: &mut Context<'_>,
    ) -> Result<Description, RequestError> {
        let statements = self.statements();
        let mut description = Description {
            targets: targets(statements, markers, context)?,
            ..Description::default()
        };
        let title = match self.kind() {
            BatchKind::Logged => "BATCH",
            BatchKind::Unlogged => "UNLOGGED BATCH",
            BatchKind::Counter => "COUNTER BATCH",
        };
        description.add("statement", title);
        for one in statements.iter().take(STATEMENTS_SHOWN) {
            description.add("write", format!("{}: {}", one.title(), one.effect()));
        }
        if statements.len() > STATEMENTS_SHOWN {
            description.add(
                "write",
                format!("and {} more", statements.len() - STATEMENTS_SHOWN),
            );
        }
        describe_protocol(
            statements,
            self.kind() == BatchKind::Logged,
            metadata,
            &mut description,
        );
        Ok(description)
    }
}

/// Returns the partitions that the statements write in each table.
fn targets(
    statements: &[ModifyPlan],
    markers: Option<&[Bound]>,
    context: &mut Context<'_>,
) -> Result<Vec<(Arc<TableSchema>, Target)>, RequestError> {
    let is_conditional = statements.iter().any(ModifyPlan::is_conditional);
    let (mut tables, mut bytes) = (BTreeMap::new(), 0);
    for one in statements {
        let is_first = !tables.contains_key(&one.table.id);
        let (_, target) = tables
            .entry(one.table.id)
            .or_insert_with(|| (Arc::clone(&one.table), Target::Tokens(BTreeSet::new())));
        if let (Some(markers), Target::Tokens(tokens)) = (markers, &mut *target) {
            let partitions = &one.clause.partitions;
            let keys =
                one.in_scope(markers, context, |scope| partitions.keys(&one.table, scope))?;
            bytes += keys
                .iter()
                .map(|key| key.len() + KEY_OVERHEAD_BYTES)
                .sum::<usize>();
            if bytes > KEYS_BYTES_MAX && statements.len() > 1 {
                return Err(invalid("Batch too large"));
            }
            tokens.extend(keys.iter().map(|key| Token::of_key(key)));
        } else {
            let is_single = is_conditional || is_first && !one.clause.partitions.has_in();
            *target = Target::Unknown { is_single };
        }
    }
    Ok(tables.into_values().collect())
}

/// Describes the steps that the write needs besides sending mutations: a read, Paxos, view entries and the
/// batch log.
fn describe_protocol(
    statements: &[ModifyPlan],
    is_logged: bool,
    metadata: &Metadata,
    description: &mut Description,
) {
    let is_conditional = statements.iter().any(ModifyPlan::is_conditional);
    let read = if is_conditional {
        "yes: the conditions are evaluated on the current rows"
    } else if statements.iter().any(ModifyPlan::is_increment) {
        "yes: one replica reads its shard of the counter"
    } else if statements.iter().any(ModifyPlan::needs_rows) {
        "yes: list elements are addressed by index or by value"
    } else {
        "no"
    };
    description.add("read first", read);
    let is_transaction = statements.iter().any(|one| one.table.is_transactional());
    let paxos = match (is_conditional, is_transaction) {
        (true, _) => "yes",
        (false, true) => "yes: a write to a transactional table runs as a transaction",
        (false, false) => "no",
    };
    description.add("paxos", paxos);
    let adding = statements
        .iter()
        .filter(|one| one.kind != StatementKind::Delete);
    let views = adding.flat_map(|one| metadata.keyspaces.directory().views_of(one.table.id));
    let views: BTreeSet<&str> = views.map(|view| view.name.as_str()).collect();
    let has_views = !views.is_empty();
    if has_views {
        let names = Vec::from_iter(views).join(", ");
        description.add("view", format!("may add entries to {names}"));
    }
    let counts = || description.targets.iter().map(|(_, target)| target.count());
    let at_least: usize = counts().map(|count| count.unwrap_or(1)).sum();
    let is_uncertain = is_logged && counts().any(|count| count.is_none());
    let batch_log = match (is_uncertain, has_views) {
        _ if is_conditional || is_transaction => "no",
        _ if is_logged && at_least > 1 => "yes: the batch writes several partitions",
        (true, true) => "if the batch writes several partitions or adds view entries",
        (true, false) => "if the batch writes several partitions",
        (false, true) => "if view entries are added",
        (false, false) => "no",
    };
    description.add("batch log", batch_log);
}
