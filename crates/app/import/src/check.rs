//! Checks whether an import can succeed, without changing either cluster.

mod report;

use crate::args::SchemaArgs;
use crate::schema::{list_permissions, select_nothing};
use anyhow::Context as _;
use futures_util::future::join_all;
use quorate_cassandra::{ErrorKind, Session};
use quorate_client::proto::diagnostics_admin_client::DiagnosticsAdminClient;
use quorate_client::{Access, Client, proto};
use quorate_cql::quote_string;
use quorate_import_rules::schema::{Findings, ImportPlan, SourceTable};
pub(crate) use report::Report;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of rows of `system.paxos` that are sampled on each node.
const PAXOS_SAMPLE_ROWS: usize = 10_000;
const DISK_REPORT_TIMEOUT: Duration = Duration::from_secs(20);

/// The source's estimate of the size of one copy of a table, before compression.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Estimate {
    pub(crate) partitions: u64,
    pub(crate) bytes: u64,
}

/// Adds the results of querying both clusters to the findings of the schema.
pub(crate) async fn run(
    source: &Session,
    target: Option<(&Client, &Access)>,
    schema: &ImportPlan,
    args: &SchemaArgs,
) -> anyhow::Result<Report> {
    let mut report = Report::new(source.cluster(), schema);
    let partitioner = &source.cluster().partitioner;
    if !partitioner.ends_with("Murmur3Partitioner") {
        report.findings.block(
            "source",
            format!("it uses {partitioner}, and only Murmur3Partitioner is supported"),
        );
        return Ok(report);
    }
    let mut needed_bytes = 0_u64;
    for table in &schema.tables {
        let name = table.schema.full_name();
        if let Some(problem) = read_problem(source, table)
            .await
            .with_context(|| format!("cannot check {name} in the source"))?
        {
            report.findings.block(&format!("table {name}"), problem);
        }
        report.findings.review_columns(table);
        let estimate = estimate(source, table).await;
        let replicas = schema
            .metadata
            .keyspace(&table.schema.keyspace)?
            .replication
            .total_factor();
        needed_bytes = needed_bytes
            .saturating_add(estimate.map_or(0, |size| size.bytes.saturating_mul(replicas.into())));
        report.add_table(name, estimate);
    }
    find_conditional_writes(source, &schema.tables, &mut report.findings).await;
    if let Some((client, access)) = target
        && needed_bytes > 0
        && !args.ignore_disk_space
    {
        let available =
            tokio::time::timeout(DISK_REPORT_TIMEOUT, available_bytes(client, access)).await;
        match available.context("the target did not answer").flatten() {
            Ok(available) => report.findings.review_disk_space(needed_bytes, available),
            Err(error) => report
                .findings
                .approximate("disk space", format!("not checked: {error}")),
        }
    }
    Ok(report)
}

/// Returns the reason why the login cannot read the true contents of a table, if there is one.
async fn read_problem(source: &Session, table: &SourceTable) -> anyhow::Result<Option<String>> {
    let columns = table.schema.columns();
    let names: Vec<String> = columns
        .iter()
        .map(|column| quorate_cql::quote_identifier(&column.name))
        .collect();
    match source
        .query(&select_nothing(table, &names.join(", ")))
        .await
    {
        Err(error) if matches!(error.kind, ErrorKind::Unauthorized | ErrorKind::Invalid) => {
            return Ok(Some(format!("it cannot be read: {error}")));
        }
        result => result?,
    };
    let is_masked = columns.iter().any(|column| column.mask.is_some());
    if let Some(role) = source.username().map(quote_string)
        && is_masked
        && !may_unmask(source, &role, table).await?
    {
        return Ok(Some(format!(
            "masked values would be copied in place of the data. Run in the source: GRANT UNMASK ON TABLE {} TO {role}",
            table.cql_name()
        )));
    }
    Ok(None)
}

/// Returns whether a role, given as a CQL string, reads the unmasked values of a table.
async fn may_unmask(source: &Session, role: &str, table: &SourceTable) -> anyhow::Result<bool> {
    let roles = match source.query(&format!("LIST ROLES OF {role}")).await {
        // A source without authentication ignores the login and masks nothing.
        Err(error) if error.message.contains("not anonymous") => return Ok(true),
        result => result?,
    };
    if roles
        .named_rows()
        .any(|row| row.boolean("super") == Some(true))
    {
        return Ok(true);
    }
    let list = format!("LIST UNMASK ON TABLE {} OF {role}", table.cql_name());
    Ok(list_permissions(source, &list)
        .await?
        .is_none_or(|page| !page.rows.is_empty()))
}

/// Finds the tables with recent lightweight transactions. Each node has its own `system.paxos`.
async fn find_conditional_writes(
    source: &Session,
    tables: &[SourceTable],
    findings: &mut Findings,
) {
    let cql = format!("SELECT cf_id FROM system.paxos LIMIT {PAXOS_SAMPLE_ROWS}");
    let (cluster, cql) = (source.cluster(), cql.as_str());
    let nodes = cluster
        .nodes
        .iter()
        .enumerate()
        .filter(|(_, node)| node.datacenter == cluster.datacenter);
    let samples = join_all(nodes.map(|(index, _)| async move {
        let page = source.query_node(index, cql).await;
        page.map(|page| {
            page.named_rows()
                .filter_map(|row| row.uuid("cf_id"))
                .collect::<BTreeSet<_>>()
        })
    }))
    .await;
    for table in tables {
        if samples
            .iter()
            .flatten()
            .any(|ids| ids.contains(&table.source_id))
        {
            findings.pause_conditional_writes(&format!("table {}", table.schema.full_name()));
        }
    }
    if let Some(error) = samples.into_iter().find_map(Result::err) {
        findings.approximate("source", format!("tables with conditional writes may be unreported, because system.paxos cannot be read: {error}"));
    }
}

/// Extrapolates one node's size estimates to the whole ring. Returns `None` if the node has none.
pub(crate) async fn estimate(source: &Session, table: &SourceTable) -> Option<Estimate> {
    let cql = format!(
        "SELECT * FROM system.size_estimates WHERE keyspace_name = {} AND table_name = {}",
        quote_string(&table.schema.keyspace),
        quote_string(&table.schema.name)
    );
    let page = source.query(&cql).await.ok()?;
    let (mut share, mut partitions, mut bytes) = (0.0_f64, 0.0_f64, 0.0_f64);
    for row in page.named_rows() {
        let start: i64 = row.text("range_start")?.parse().ok()?;
        let end: i64 = row.text("range_end")?.parse().ok()?;
        // Equal bounds denote the whole ring.
        share += (end.wrapping_sub(start).cast_unsigned().wrapping_sub(1) as f64 + 1.0)
            / u64::MAX as f64;
        let count = row.bigint("partitions_count")? as f64;
        partitions += count;
        bytes += count * row.bigint("mean_partition_size")? as f64;
    }
    (partitions > 0.0).then(|| Estimate {
        partitions: (partitions / share).round() as u64,
        bytes: (bytes / share) as u64,
    })
}

/// Returns the target's capacity. It includes the space that tables already use, which may hold the first part of
/// a resumed import.
async fn available_bytes(client: &Client, access: &Access) -> anyhow::Result<u64> {
    let channel = client.channel().context("no node is connected")?;
    let request = proto::GetReportRequest {
        name: "nodes".to_owned(),
        ..Default::default()
    };
    let response = DiagnosticsAdminClient::with_interceptor(channel, access.clone())
        .get_report(request)
        .await;
    let json = response
        .map_err(|status| anyhow::Error::msg(access.reason_of(&status)))?
        .into_inner()
        .json;
    let mut total = 0;
    for node in quorate_diagnostics::Report::from_json(json.as_bytes())?.nodes {
        let stats = node
            .stats
            .with_context(|| format!("node {} did not answer", node.address))?;
        total += stats
            .storage
            .writable_bytes
            .unwrap_or(stats.process.disk_free_bytes)
            + node.data_bytes.unwrap_or(0);
    }
    Ok(total)
}
