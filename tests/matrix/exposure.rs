//! Prepares a cluster for rule 4, and collects its evidence at the end of a run: the audit records of each cell, the
//! nodes' logs and a bundle.

use crate::cell::Cell;
use crate::condition::{Grants, Plan};
use crate::history::{AuditEntry, Exposure, History, Output};
use crate::marks::SECRET;
use crate::site::{STATE_TIMEOUT, Site};
use anyhow::{Context, ensure};
use jiff::Timestamp;
use quorate_tests::proto::{self, Consistency};
use quorate_tests::until;
use serde_json::Value;
use std::collections::HashMap;
use std::fs;
use std::path::Path;

/// The names of the logs in each data directory.
const AUDIT_LOG: &str = "audit.jsonl";
const SPAN_LOG: &str = "spans.jsonl";

/// The trace of the read that follows all audited requests of the run.
const BARRIER_TRACE: &str = "ffffffffffffffffffffffffffffffff";

/// Marks the rows and turns on every log. `selection` is the setting that chooses the audited tables or roles.
pub(crate) fn prepare(plan: &mut Plan, grants: Grants, selection: &str) {
    plan.grants = Some(grants);
    plan.data.has_marked_key = true;
    plan.data.ballast = Some(store_secret);
    // The last two settings put the statements into the log and the reports.
    plan.configure(|setup| {
        setup
            .set(&format!("audit_log={AUDIT_LOG}"))
            .set(selection)
            .set(&format!("span_log={SPAN_LOG}"))
            .set("slow_query_ms=1")
            .set("statement_sample_rate=1")
    });
}

fn store_secret(table: &str, key: &str) -> Vec<String> {
    vec![format!(
        "UPDATE {table} SET b = '{SECRET}' WHERE k = '{key}' AND c = 0"
    )]
}

/// The audit records of all nodes.
#[derive(Default)]
struct Records {
    by_trace: HashMap<String, Vec<AuditEntry>>,
    /// The entries of the records without a trace, each with its time in microseconds.
    untraced: Vec<(i64, AuditEntry)>,
}

impl Records {
    fn add(&mut self, audit_log: &str) -> anyhow::Result<()> {
        for line in audit_log.lines() {
            // A node that was killed may have left an incomplete line.
            let Ok(record) = serde_json::from_str::<Value>(line) else {
                continue;
            };
            let text = |field: &str| record.get(field).and_then(Value::as_str);
            let category = text("category").context("a record has no category")?;
            let outcome = text("outcome").context("a record has no outcome")?;
            // A login would count as the record of any program.
            if category == "login" {
                continue;
            }
            let resources = record.get("resources").and_then(Value::as_array);
            let entries = resources
                .into_iter()
                .flatten()
                .filter_map(|resource| resource.as_str()?.strip_prefix("data/"))
                .chain([category])
                .map(|subject| AuditEntry {
                    subject: subject.replace('/', "."),
                    outcome: outcome.to_owned(),
                });
            if let Some(trace_id) = text("trace_id") {
                let of_trace = self.by_trace.entry(trace_id.to_owned()).or_default();
                of_trace.extend(entries);
            } else {
                let time: Timestamp = text("time").context("a record has no time")?.parse()?;
                let micros = time.as_microsecond();
                self.untraced.extend(entries.map(|entry| (micros, entry)));
            }
        }
        Ok(())
    }

    /// Returns the distinct entries of a cell. A program sends no trace, so it gets those of the time in which it ran.
    fn of(&self, cell: &Cell, history: &History) -> Vec<AuditEntry> {
        let mut entries = Vec::new();
        if history.profile.is_program {
            for exchange in &history.exchanges {
                let start = exchange.attempt.timestamp;
                let span = start..=start + exchange.elapsed.as_micros() as i64;
                let during = self.untraced.iter().filter(|(at, _)| span.contains(at));
                entries.extend(during.map(|(_, entry)| entry.clone()));
            }
        } else if let Some(of_trace) = self.by_trace.get(&cell.trace_id()) {
            entries.clone_from(of_trace);
        }
        entries.sort();
        entries.dedup();
        entries
    }
}

/// Adds the evidence to the history of each cell.
pub(crate) async fn collect(
    site: &Site,
    grants: Grants,
    cells: &[Cell],
    histories: &mut [History],
) -> anyhow::Result<()> {
    let mut outputs = vec![Output {
        name: "the bundle".to_owned(),
        text: bundle(site).await?,
    }];
    for node in site.live_nodes() {
        wait_for_records(site, node).await?;
    }
    let mut records = Records::default();
    let cluster = site.cluster().await;
    // A node that has left still has the record of the command that made it leave.
    for node in 1..u8::MAX {
        let Ok(directory) = cluster.data_directory(node) else {
            break;
        };
        let audit_log = read_log(&directory.join(AUDIT_LOG));
        records.add(&audit_log)?;
        for (kind, text) in [
            ("log", cluster.log(node)?),
            ("audit log", audit_log),
            ("span log", read_log(&directory.join(SPAN_LOG))),
        ] {
            let name = format!("the {kind} of node {node}");
            outputs.push(Output { name, text });
        }
    }
    for (cell, history) in cells.iter().zip(histories) {
        let audit = records.of(cell, history);
        history.exposure = Some(Exposure {
            grants,
            has_masks: site.plan.data.has_masked_key,
            demand: cell.operation.demand(cell),
            audit,
            // All cells share these, so only the first is charged with a leak.
            outputs: std::mem::take(&mut outputs),
        });
    }
    Ok(())
}

/// Returns the text of a log, which a node that has never started does not have.
fn read_log(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Waits until a node's audit log has the records of all earlier requests. They are written in order.
async fn wait_for_records(site: &Site, node: u8) -> anyhow::Result<()> {
    let path = site.cluster().await.data_directory(node)?.join(AUDIT_LOG);
    let client = site.client(node, None)?;
    let options = proto::Options {
        consistency: Consistency::One.into(),
        traceparent: format!("00-{BARRIER_TRACE}-0000000000000001-00"),
        ..proto::Options::default()
    };
    until("the audit log is complete", STATE_TIMEOUT, async || {
        // A read of this table is always audited.
        let barrier = "SELECT role FROM system_auth.roles";
        client
            .execute_with(barrier, Vec::new(), options.clone())
            .await?;
        ensure!(
            read_log(&path).contains(BARRIER_TRACE),
            "the barrier has no record"
        );
        Ok(())
    })
    .await
}

/// Returns the contents of a support bundle.
async fn bundle(site: &Site) -> anyhow::Result<String> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("bundle.tar.zst");
    let name = path.to_str().context("the path is not UTF-8")?;
    let command = site
        .cluster()
        .await
        .begin_admin(site.any_live_node()?, &["bundle", name])?;
    command.await?;
    let archive = zstd::decode_all(fs::File::open(&path)?)?;
    let text = String::from_utf8_lossy(&archive).into_owned();
    ensure!(text.contains("schema.cql"), "the bundle is incomplete");
    Ok(text)
}
