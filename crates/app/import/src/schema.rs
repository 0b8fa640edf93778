//! Reads the schema and roles of the source, creates them in the target, and detects later changes.

mod system_tables;

use crate::args::SchemaArgs;
use crate::context::Context;
use anyhow::{Context as _, bail, ensure};
use quorate_cassandra::{ErrorKind, Session};
use quorate_client::{Access, Client, ClientError, Query, RequestError, RequestOptions};
use quorate_cluster::is_system_keyspace;
use quorate_cql::quote_identifier;
use quorate_import_rules::schema::{
    AuthCatalog, Catalog, ImportPlan, SourceTable, Step, Target, plan,
};
use quorate_value::CqlType;
use std::collections::BTreeSet;
pub(crate) use system_tables::list_permissions;

/// Reads and translates the source's schema, and changes nothing. Without a target, the plan is for a backup.
pub(crate) async fn read(
    source: &Session,
    target: Option<(&Client, &Access)>,
    args: &SchemaArgs,
) -> anyhow::Result<ImportPlan> {
    let catalogs = read_source(source, args).await?;
    let destination = match target {
        Some((client, _)) => read_target(client, &catalogs)
            .await
            .context("cannot read the schema of the target")?,
        None => backup_target(source, args),
    };
    let mut schema = plan(
        &catalogs,
        &destination,
        args.selection(),
        &args.replication(),
    )
    .map_err(anyhow::Error::msg)?;
    let is_frozen_collection = |cql_type: &CqlType| matches!(cql_type, CqlType::Frozen(inner) if !matches!(**inner, CqlType::UserType(_)));
    let has_frozen_times = returns_times(source, &schema.tables, is_frozen_collection).await?;
    let has_element_times = !args.no_element_times
        && returns_times(source, &schema.tables, CqlType::is_multi_cell).await?;
    for table in &mut schema.tables {
        table.has_element_times = has_element_times;
        table.has_frozen_times = has_frozen_times;
    }
    review_descriptions(source, &mut schema).await?;
    if args.roles {
        let wanted = system_tables::source_roles(source)
            .await
            .context("cannot read the roles of the source")?;
        let existing = match target {
            Some((client, access)) => system_tables::target_roles(client, access)
                .await
                .context("cannot read the roles of the target (--roles needs a superuser)")?,
            None => AuthCatalog::default(),
        };
        schema.add_roles(&wanted, &existing, args.role_options(), &args.replication());
    }
    Ok(schema)
}

/// Adds the findings that only DESCRIBE reveals. A source without that statement has no transactions or constraints.
async fn review_descriptions(source: &Session, schema: &mut ImportPlan) -> anyhow::Result<()> {
    for table in &schema.tables {
        let name = table.cql_name();
        let page = match source.query(&format!("DESCRIBE TABLE {name}")).await {
            // The check reports a missing permission, and a later step reports a dropped table.
            Err(error) if matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unauthorized) => {
                continue;
            }
            result => result.with_context(|| format!("cannot describe {name} in the source"))?,
        };
        // The rows after the first describe indexes and views.
        if let Some(row) = page.named_rows().next()
            && let Some(statement) = row.text("create_statement")
        {
            schema.findings.review_description(table, statement);
        }
    }
    Ok(())
}

/// Adds a blocker for each table that is transactional in the target, which refuses to load rows into it.
pub(crate) fn block_transactional_tables(schema: &mut ImportPlan, target: &Client) {
    let view = target.cluster();
    for table in &schema.tables {
        if view.is_transactional(&table.schema.keyspace, &table.schema.name) {
            schema.findings.block_transactional_target(table);
        }
    }
}

async fn read_source(source: &Session, args: &SchemaArgs) -> anyhow::Result<Vec<Catalog>> {
    let page = source
        .query("SELECT keyspace_name FROM system_schema.keyspaces")
        .await
        .context("cannot read the keyspaces of the source")?;
    let mut known: Vec<String> = page
        .named_rows()
        .filter_map(|row| row.text("keyspace_name").map(str::to_owned))
        .collect();
    known.retain(|name| !is_system_keyspace(name));
    known.sort();
    let all = [&Catalog::SHAPE_TABLES[..], &Catalog::OTHER_TABLES[..]].concat();
    let mut catalogs = Vec::new();
    for name in args.keyspaces.iter().collect::<BTreeSet<_>>() {
        ensure!(
            !is_system_keyspace(name),
            "the system keyspace {name} cannot be imported; to import roles, use --roles"
        );
        ensure!(
            known.contains(name),
            "keyspace {name} does not exist in the source, which has [{}]",
            known.join(", ")
        );
        let catalog = system_tables::source_catalog(source, name, &all, None).await;
        let catalog = catalog.with_context(|| {
            format!("cannot read the schema of keyspace {name} from the source")
        })?;
        ensure!(
            !catalog.all("keyspaces").is_empty(),
            "keyspace {name} was dropped from the source"
        );
        catalogs.push(catalog);
    }
    Ok(catalogs)
}

async fn read_target(client: &Client, source: &[Catalog]) -> anyhow::Result<Target> {
    let mut target = Target::default();
    for node in client
        .cluster()
        .nodes
        .iter()
        .filter(|node| node.state != "Left")
    {
        *target.nodes.entry(node.datacenter.clone()).or_default() += 1;
    }
    for catalog in source {
        target
            .catalogs
            .push(system_tables::target_catalog(client, &catalog.keyspace).await?);
    }
    Ok(target)
}

fn backup_target(source: &Session, args: &SchemaArgs) -> Target {
    let replication = args.replication();
    let nodes = source.cluster().nodes.iter();
    Target {
        nodes: nodes
            .map(|node| (replication.renamed(&node.datacenter), 1))
            .collect(),
        catalogs: Vec::new(),
        is_backup: true,
    }
}

/// Probes whether the source accepts WRITETIME and TTL for all columns of the matching types.
async fn returns_times(
    source: &Session,
    tables: &[SourceTable],
    matches: fn(&CqlType) -> bool,
) -> anyhow::Result<bool> {
    for table in tables {
        let columns = table.schema.columns().iter();
        let selectors: Vec<String> = columns
            .filter(|column| !column.is_primary_key() && matches(&column.cql_type))
            .map(|column| format!("WRITETIME({0}), TTL({0})", quote_identifier(&column.name)))
            .collect();
        if selectors.is_empty() {
            continue;
        }
        let page = match source
            .query(&select_nothing(table, &selectors.join(", ")))
            .await
        {
            Err(error) if error.kind == ErrorKind::Invalid => return Ok(false),
            // The check reports the missing permission.
            Err(error) if error.kind == ErrorKind::Unauthorized => continue,
            result => result.with_context(|| {
                format!("cannot query {} in the source", table.schema.full_name())
            })?,
        };
        // A source that accepts a non-frozen column must also return a list for it.
        let needs_lists = table
            .schema
            .columns()
            .iter()
            .any(|column| matches(&column.cql_type) && column.cql_type.is_multi_cell());
        if needs_lists
            && page
                .columns
                .iter()
                .any(|column| column.cql_type.scalar().is_some())
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns a query for an empty token range, which the source validates and authorizes without reading data.
pub(crate) fn select_nothing(table: &SourceTable, selectors: &str) -> String {
    let key = table.schema.partition_key().iter();
    let key = key
        .map(|column| quote_identifier(&column.name))
        .collect::<Vec<_>>()
        .join(", ");
    format!(
        "SELECT {selectors} FROM {} WHERE token({key}) > 0 AND token({key}) <= 0",
        table.cql_name()
    )
}

/// Fails unless the target had every table when the schema was read.
pub(crate) fn require_in_target(schema: &ImportPlan) -> anyhow::Result<()> {
    ensure!(
        schema.missing_tables.is_empty(),
        "the target lacks {}; run the import first",
        schema.missing_tables.join(", ")
    );
    Ok(())
}

/// Executes steps on the target and returns their number.
pub(crate) async fn create(cx: &Context, client: &Client, steps: &[Step]) -> anyhow::Result<usize> {
    for step in steps {
        cx.retry(&format!("creating {} in the target", step.object), || {
            execute(client, step)
        })
        .await?;
    }
    Ok(steps.len())
}

async fn execute(client: &Client, step: &Step) -> Result<(), ClientError> {
    let options = RequestOptions {
        idempotent: Some(true),
        ..RequestOptions::default()
    };
    match client.query(Query::new(&step.cql).options(options)).await {
        // GRANT of a role has no IF NOT EXISTS, and an earlier attempt may have succeeded.
        Err(ClientError::Request(RequestError::Invalid(message)))
            if step.cql.starts_with("GRANT '") && message.contains(" is a member of ") =>
        {
            Ok(())
        }
        result => result.map(drop),
    }
}

/// Fails if a table's ID, columns or types in the source have changed since the schema was read.
pub(crate) async fn ensure_unchanged(cx: &Context, table: &SourceTable) -> anyhow::Result<()> {
    let (schema, name) = (&table.schema, table.schema.full_name());
    let read = system_tables::source_catalog(
        &cx.source,
        &schema.keyspace,
        &Catalog::SHAPE_TABLES,
        Some(schema.name.as_str()),
    );
    let catalog = read
        .await
        .with_context(|| format!("cannot read the schema of {name} from the source"))?;
    if let Some(change) = table.shape.change_to(&catalog.shape(schema)) {
        bail!(
            "the schema of {name} changed in the source during the import: {change}. Make the same change in the target, then run the command again"
        );
    }
    Ok(())
}

/// Fails if a selected table was created in the source since the schema was read.
pub(crate) async fn ensure_no_new_tables(
    cx: &Context,
    schema: &ImportPlan,
    args: &SchemaArgs,
) -> anyhow::Result<()> {
    for keyspace in &args.keyspaces {
        let read =
            system_tables::source_catalog(&cx.source, keyspace, &["tables", "columns"], None);
        let catalog = read
            .await
            .with_context(|| format!("cannot read the schema of {keyspace} from the source"))?;
        for row in catalog.all("tables") {
            let name = row.text("table_name");
            ensure!(
                schema.metadata.table(keyspace, name).is_ok()
                    || catalog.is_internal_table(name)
                    || !args.selection().includes_table(keyspace, name),
                "table {keyspace}.{name} was created in the source during the import; run the import again to copy it"
            );
        }
    }
    Ok(())
}
