//! Decides which objects an import creates, and in which order.

use super::{
    Catalog, Findings, ImportPlan, Replication, Row, Selection, SourceTable, Step, ddl, existing,
    feeds, model, replication,
};
use quorate_cluster::{Keyspace, Metadata, ReplicationStrategy};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The destination of an import.
#[derive(Clone, Default)]
pub struct Target {
    /// The number of nodes in each datacenter.
    pub nodes: BTreeMap<String, u32>,
    /// The target's definitions of the imported keyspaces.
    pub catalogs: Vec<Catalog>,
    /// Whether the destination is a backup, which accepts any datacenter and replication factor.
    pub is_backup: bool,
}

/// Translates the source's keyspaces. Fails only if the selection names an object that does not exist.
pub fn plan(
    source: &[Catalog],
    target: &Target,
    selection: Selection<'_>,
    replication: &Replication,
) -> Result<ImportPlan, String> {
    selection.validate(source)?;
    // The target's schema is translated in the same way, so that different spellings compare equal.
    let unrestricted = Target {
        is_backup: true,
        ..Target::default()
    };
    let existing = translate(
        &target.catalogs,
        &unrestricted,
        &model::empty(),
        Selection::default(),
        &Replication::default(),
    );
    Ok(translate(
        source,
        target,
        &existing.metadata,
        selection,
        replication,
    ))
}

fn translate(
    catalogs: &[Catalog],
    target: &Target,
    existing: &Metadata,
    selection: Selection<'_>,
    replication: &Replication,
) -> ImportPlan {
    let mut plan = ImportPlan {
        tables: Vec::new(),
        metadata: model::empty(),
        schema_steps: Vec::new(),
        view_steps: Vec::new(),
        feed_steps: Vec::new(),
        role_steps: Vec::new(),
        missing_tables: Vec::new(),
        findings: Findings::default(),
    };
    for datacenter in target.nodes.keys() {
        model::add_datacenter(&mut plan.metadata, datacenter);
    }
    for catalog in catalogs {
        let Some(row) = catalog.all("keyspaces").pop() else {
            continue;
        };
        let mut planner = Planner {
            catalog,
            keyspace: &catalog.keyspace,
            selection,
            existing,
            plan: &mut plan,
        };
        planner.add_keyspace(row, target, replication);
        planner.add_types();
        if selection.tables.is_empty() {
            planner.add_routines();
        }
        for row in catalog.all("tables") {
            planner.add_table(row);
        }
        for row in planner.selected("views", "view_name") {
            if !catalog.is_index_view(row) {
                planner.add_view(row);
            }
        }
        for row in catalog.all("tables") {
            planner.add_feed(row);
        }
    }
    plan
}

/// Adds the objects of one keyspace to a plan.
struct Planner<'a> {
    catalog: &'a Catalog,
    keyspace: &'a str,
    selection: Selection<'a>,
    /// The schema that the target already has.
    existing: &'a Metadata,
    plan: &'a mut ImportPlan,
}

impl<'a> Planner<'a> {
    fn existing_keyspace(&self) -> Option<&'a Arc<Keyspace>> {
        self.existing.keyspaces.get(self.keyspace)
    }

    fn selected(&self, system_table: &str, name_column: &str) -> Vec<&'a Row> {
        let mut rows = self.catalog.all(system_table);
        rows.retain(|row| {
            !self
                .selection
                .excludes(self.keyspace, row.text(name_column))
        });
        rows
    }

    fn block(&mut self, kind: &str, name: &str, reason: &str) {
        let name = format!("{}.{name}", self.keyspace);
        let reason = reason.trim_end_matches('.');
        self.plan.findings.block(
            &format!("{kind} {name}"),
            format!("{reason}. To import without it, use --exclude {name}"),
        );
    }

    /// Creates an object in the model. Adds a finding and returns `None` if it was not created.
    fn create(
        &mut self,
        kind: &str,
        name: &str,
        id: Uuid,
        cql: Result<String, String>,
    ) -> Option<Step> {
        let object = format!("{kind} {}.{name}", self.keyspace);
        match cql.and_then(|cql| Ok((model::execute(&mut self.plan.metadata, &cql, id)?, cql))) {
            Ok((true, cql)) => return Some(Step { object, cql }),
            Ok((false, _)) => self.plan.findings.approximate(
                &object,
                format!("it duplicates another {kind} and is not created"),
            ),
            Err(reason) => self.block(kind, name, &reason),
        }
        None
    }

    fn add_keyspace(&mut self, row: &Row, target: &Target, replication: &Replication) {
        let object = format!("keyspace {}", self.keyspace);
        match self.create_keyspace(row, target, replication) {
            Ok(_) if self.existing_keyspace().is_some() => {}
            Ok(cql) => self.plan.schema_steps.push(Step { object, cql }),
            Err(reason) => {
                let reason = reason.trim_end_matches('.');
                self.plan.findings.block(
                    &object,
                    format!("{reason}. To choose another replication, use --replication"),
                );
                // Continue with any valid replication, so that one check reports all blockers.
                let cql = ddl::keyspace(
                    self.keyspace,
                    &ReplicationStrategy::Simple { factor: 1 }.options(),
                    true,
                );
                model::execute(&mut self.plan.metadata, &cql, Uuid::nil()).ok();
            }
        }
    }

    fn create_keyspace(
        &mut self,
        row: &Row,
        target: &Target,
        replication: &Replication,
    ) -> Result<String, String> {
        let existing = self.existing_keyspace();
        let options = match existing {
            Some(keyspace) => keyspace.replication.options(),
            None => replication.translate(row.map("replication"))?,
        };
        let must_fit = existing.is_none() && !target.is_backup;
        for name in replication::datacenters(&options) {
            if must_fit && !target.nodes.contains_key(name) {
                return Err(format!(
                    "the target has no datacenter {name}, only {}. To rename it, use for example --rename-datacenter {name}={}",
                    ddl::list(target.nodes.keys().cloned()),
                    target.nodes.keys().next().map_or("NAME", String::as_str)
                ));
            }
            model::add_datacenter(&mut self.plan.metadata, name);
        }
        let cql = ddl::keyspace(self.keyspace, &options, row.flag("durable_writes"));
        model::execute(&mut self.plan.metadata, &cql, Uuid::nil())?;
        if must_fit && let Ok(created) = self.plan.metadata.keyspace(self.keyspace) {
            replication::check_node_count(&created.replication, &target.nodes)?;
        }
        Ok(cql)
    }

    /// Adds each type after the types that it uses.
    fn add_types(&mut self) {
        let mut pending = self.selected("types", "type_name");
        while !pending.is_empty() {
            let (mut ready, mut waiting): (Vec<&Row>, Vec<&Row>) =
                pending.into_iter().partition(|row| {
                    quorate_query::prepare(
                        &ddl::user_type(self.keyspace, row),
                        &self.plan.metadata,
                        None,
                    )
                    .is_ok()
                });
            if ready.is_empty() {
                // The remaining types are invalid. Adding them reports the reasons.
                ready.append(&mut waiting);
            }
            for row in ready {
                self.add_type(row);
            }
            pending = waiting;
        }
    }

    fn add_type(&mut self, row: &Row) {
        let (keyspace, name) = (self.keyspace, row.text("type_name"));
        let Some(step) = self.create("type", name, Uuid::nil(), Ok(ddl::user_type(keyspace, row)))
        else {
            return;
        };
        let fields = |metadata: &Metadata| {
            let fields = metadata
                .keyspaces
                .get(keyspace)?
                .types
                .get(name)?
                .fields
                .iter();
            Some(ddl::list(
                fields.map(|(name, cql_type)| format!("{name} {cql_type}")),
            ))
        };
        match (fields(&self.plan.metadata), fields(self.existing)) {
            (_, None) => self.plan.schema_steps.push(step),
            (Some(source), Some(target)) if source != target => {
                self.plan.findings.block(
                    &step.object,
                    format!(
                        "its fields are ({source}) in the source, but ({target}) in the target"
                    ),
                );
            }
            _ => {}
        }
    }

    fn add_routines(&mut self) {
        for row in self.selected("functions", "function_name") {
            self.add_routine("function", row, ddl::function(self.keyspace, row));
        }
        for row in self.selected("aggregates", "aggregate_name") {
            self.add_routine("aggregate", row, Ok(ddl::aggregate(self.keyspace, row)));
        }
    }

    fn add_routine(&mut self, kind: &str, row: &Row, cql: Result<String, String>) {
        let (existing, name) = (self.existing, row.text(&format!("{kind}_name")));
        let mut overloads = existing.routines.overloads(self.keyspace, name);
        // A function that was ported to the target by hand takes the place of the source's.
        if let Some(routine) = overloads
            .find(|routine| routine.full_name().argument_types == row.texts("argument_types"))
        {
            self.plan
                .metadata
                .routines
                .insert(routine.full_name(), Arc::clone(routine));
        } else if let Some(step) = self.create(kind, name, Uuid::nil(), cql) {
            self.plan.schema_steps.push(step);
        }
    }

    fn add_table(&mut self, row: &Row) {
        let (catalog, keyspace, name) = (self.catalog, self.keyspace, row.text("table_name"));
        if !self.selection.includes_table(keyspace, name) {
            return;
        }
        let object = format!("table {keyspace}.{name}");
        if catalog.is_cdc_log(name) {
            self.plan.findings.approximate(
                &object,
                "this change log is not imported; a change feed in the target starts empty",
            );
        }
        if catalog.is_internal_table(name) {
            return;
        }
        if catalog.has_paxos_table(name) {
            self.plan.findings.pause_conditional_writes(&object);
        }
        let mut losses = Vec::new();
        let cql = ddl::table(catalog, row, &self.plan.metadata, &mut losses);
        let Some(step) = self.create("table", name, row.id(), cql) else {
            return;
        };
        if self.review(&step, name, losses) {
            self.plan.schema_steps.push(step);
            self.plan.missing_tables.push(format!("{keyspace}.{name}"));
        }
        for index in catalog.of_table("indexes", name) {
            self.add_index(index);
        }
        for trigger in catalog.of_table("triggers", name) {
            let name = trigger.text("trigger_name");
            if !self.selection.excludes(keyspace, name) {
                self.block("trigger", name, "triggers are not supported");
            }
        }
        if let Ok(schema) = self.plan.metadata.table(keyspace, name) {
            self.plan.tables.push(SourceTable {
                schema: Arc::clone(schema),
                source_id: row.id(),
                has_element_times: false,
                has_frozen_times: false,
                shape: catalog.shape(schema),
            });
        }
    }

    fn add_index(&mut self, row: &Row) {
        let name = row.text("index_name");
        let exists = self
            .existing_keyspace()
            .is_some_and(|keyspace| keyspace.index(name).is_some());
        if !exists && !self.selection.excludes(self.keyspace, name) {
            let step = self.create(
                "index",
                name,
                Uuid::nil(),
                Ok(ddl::index(self.catalog, row)),
            );
            self.plan.schema_steps.extend(step);
        }
    }

    fn add_view(&mut self, row: &Row) {
        if self
            .plan
            .metadata
            .table(self.keyspace, row.text("base_table_name"))
            .is_err()
        {
            // The base table is not selected, or has a blocker of its own.
            return;
        }
        let (name, mut losses) = (row.text("view_name"), Vec::new());
        let cql = ddl::view(self.catalog, row, &mut losses);
        if let Some(step) = self.create("view", name, row.id(), Ok(cql))
            && self.review(&step, name, losses)
        {
            self.plan.view_steps.push(step);
        }
    }

    fn add_feed(&mut self, row: &Row) {
        let name = row.text("table_name");
        if self.plan.metadata.table(self.keyspace, name).is_err() {
            // The table is not selected, or has a blocker.
            return;
        }
        let table = format!("table {}.{name}", self.keyspace);
        let exists = self
            .existing
            .table(self.keyspace, name)
            .is_ok_and(|table| table.options.cdc.is_some());
        let mut losses = Vec::new();
        if !exists && let Some((cql, level)) = feeds::statement(self.keyspace, row, &mut losses) {
            if let Some(level) = level {
                self.plan.metadata.level = self.plan.metadata.level.max(level);
            }
            match model::execute(&mut self.plan.metadata, &cql, Uuid::nil()) {
                Ok(_) => self.plan.feed_steps.push(Step {
                    object: format!("the change feed of {table}"),
                    cql,
                }),
                Err(reason) => losses.push(format!("the option cdc is left off: {reason}")),
            }
        }
        for loss in losses {
            self.plan.findings.approximate(&table, loss);
        }
    }

    /// Adds the findings for a table or view, and returns whether the target lacks it.
    fn review(&mut self, step: &Step, name: &str, losses: Vec<String>) -> bool {
        for loss in losses {
            self.plan.findings.approximate(&step.object, loss);
        }
        let source = self.plan.metadata.table(self.keyspace, name);
        let (Ok(source), Ok(target)) = (source, self.existing.table(self.keyspace, name)) else {
            return true;
        };
        existing::compare(&step.object, source, target, &mut self.plan.findings);
        false
    }
}
