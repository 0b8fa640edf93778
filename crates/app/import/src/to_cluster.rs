//! Copies the tables into a cluster, and decides for each how to treat the rows that the cluster already has.

use crate::args::CassandraArgs;
use crate::checkpoint::{Checkpoint, TableState};
use crate::context::Context;
use crate::copy::{TableReport, copy_table};
use crate::sink::{ClusterSink, RecopySink};
use crate::{schema, target, verify};
use anyhow::Context as _;
use quorate_client::Client;
use quorate_import_rules::schema::SourceTable;
use quorate_import_rules::{Layout, Rules};
use std::time::Duration;
use uuid::Uuid;

/// The time limit for a new table to appear in the driver's view of the target.
const SCHEMA_VIEW_TIMEOUT: Duration = Duration::from_secs(30);

/// Loads the selected tables, which must exist in the target.
pub(crate) struct TableLoader<'a> {
    pub(crate) cx: &'a Context,
    pub(crate) args: &'a CassandraArgs,
    pub(crate) client: &'a Client,
    pub(crate) checkpoint: &'a Checkpoint,
}

impl TableLoader<'_> {
    /// Adds the tables to the checkpoint, and discards the progress that no longer applies.
    pub(crate) async fn register_tables(&self) -> anyhow::Result<()> {
        let (cx, restart) = (self.cx, self.args.copy.restart);
        if restart {
            cx.progress.note("warning: --restart can replace counters and lists that were changed only in the target");
        }
        for table in &cx.schema.tables {
            let name = table.schema.full_name();
            let id = target_id(self.client, table)
                .await
                .with_context(|| format!("table {name} does not exist in the target"))?;
            let identity = format!("{} {id}", table.fingerprint());
            let (is_known, was_started) = self.checkpoint.table(&name, |state| {
                (state.belongs_to(&identity), state.is_started)
            });
            if is_known && !restart {
                continue;
            }
            if was_started && !restart {
                cx.progress.note(&format!("{name} was altered or recreated since the last run, so it is copied from the beginning"));
            }
            let prefers_target = !restart
                && !cx.schema.missing_tables.contains(&name)
                && target::has_rows(cx, self.client, &Layout::new(table))
                    .await
                    .with_context(|| format!("cannot read {name}"))?;
            if prefers_target {
                cx.progress.note(&format!("{name} already has rows in the target; the copy keeps their counters, lists and newer values"));
            }
            self.checkpoint.table(&name, |state| {
                *state = TableState::new(identity, prefers_target);
                state.may_have_rows = restart || prefers_target;
            });
        }
        self.checkpoint.save()
    }

    pub(crate) async fn copy_tables(&self) -> anyhow::Result<Vec<TableReport>> {
        let mut reports = Vec::new();
        for table in &self.cx.schema.tables {
            reports.push(Box::pin(self.copy(table)).await?);
        }
        self.checkpoint.save()?;
        // A table can also change after its own copy, while later tables are copied.
        for table in &self.cx.schema.tables {
            schema::ensure_unchanged(self.cx, table).await?;
        }
        Ok(reports)
    }

    async fn copy(&self, table: &SourceTable) -> anyhow::Result<TableReport> {
        let (cx, checkpoint) = (self.cx, self.checkpoint);
        let (name, layout) = (table.schema.full_name(), Layout::new(table));
        let prefers_target = checkpoint.table(&name, |state| state.prefers_target);
        let rules = Rules {
            prefers_target,
            ..cx.rules(checkpoint.boundary())
        };
        let sink = ClusterSink::new(cx, self.client, table, layout.column_names());
        let may_have_rows = checkpoint.table(&name, |state| {
            std::mem::replace(&mut state.may_have_rows, true)
        });
        if !may_have_rows {
            checkpoint.save()?;
        }
        let report = if may_have_rows {
            let sink = RecopySink::new(sink, layout, rules).await?;
            let report = copy_table(cx, table, rules, &sink, Some(checkpoint)).await?;
            TableReport {
                kept: sink.kept.get(),
                ..report
            }
        } else {
            copy_table(cx, table, rules, &sink, Some(checkpoint)).await?
        };
        if table.schema.is_counter() && !prefers_target {
            let verification = &self.args.verification;
            Box::pin(verify::correct_counters(
                cx,
                self.client,
                table,
                verification,
            ))
            .await?;
        }
        checkpoint.table(&name, |state| state.prefers_target = true);
        Ok(report)
    }
}

/// Returns the ID that a table has in the target.
async fn target_id(client: &Client, table: &SourceTable) -> Option<Uuid> {
    let (keyspace, name) = (&table.schema.keyspace, &table.schema.name);
    let mut views = client.cluster_changes();
    let appeared = views.wait_for(|view| view.table(keyspace, name).is_some());
    let view = tokio::time::timeout(SCHEMA_VIEW_TIMEOUT, appeared)
        .await
        .ok()?
        .ok()?;
    view.table(keyspace, name).map(|table| table.id)
}
