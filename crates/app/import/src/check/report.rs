//! The result of a check, as text and JSON.

use super::Estimate;
use quorate_cassandra::Cluster;
use quorate_cli::terminal::printable;
use quorate_cli::units::Size;
use quorate_import_rules::schema::{Findings, ImportPlan};
use serde::Serialize;
use std::fmt;

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    source_cluster: String,
    source_version: String,
    tables: Vec<Table>,
    /// The schema statements that the target needs. Role statements contain password hashes and are only counted.
    statements: Vec<String>,
    role_statements: usize,
    #[serde(flatten)]
    pub(super) findings: Findings,
}

#[derive(Debug, Serialize)]
struct Table {
    table: String,
    estimate: Option<Estimate>,
}

impl Report {
    pub(super) fn new(source: &Cluster, schema: &ImportPlan) -> Self {
        let steps = schema
            .schema_steps
            .iter()
            .chain(&schema.view_steps)
            .chain(&schema.feed_steps);
        Self {
            source_cluster: source.name.clone(),
            source_version: source.release_version.clone(),
            tables: Vec::new(),
            statements: steps.map(|step| step.cql.clone()).collect(),
            role_statements: schema.role_steps.len(),
            findings: schema.findings.clone(),
        }
    }

    pub(super) fn add_table(&mut self, table: String, estimate: Option<Estimate>) {
        self.tables.push(Table { table, estimate });
    }

    pub(crate) fn has_blockers(&self) -> bool {
        !self.findings.blockers.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "Source: {}, release {}",
            printable(&self.source_cluster),
            printable(&self.source_version)
        )?;
        let estimates = self.tables.iter().filter_map(|table| table.estimate);
        match estimates
            .map(|estimate| estimate.bytes)
            .reduce(u64::saturating_add)
        {
            Some(bytes) => writeln!(out, "Tables: {}, about {}", self.tables.len(), Size(bytes))?,
            None => writeln!(out, "Tables: {}, no size estimate", self.tables.len())?,
        }
        for (title, findings) in [
            ("Approximations", &self.findings.approximations),
            (
                "Tables that need a write pause",
                &self.findings.write_pauses,
            ),
            ("Blockers", &self.findings.blockers),
        ] {
            writeln!(
                out,
                "{title}:{}",
                if findings.is_empty() { " none" } else { "" }
            )?;
            for finding in findings {
                writeln!(
                    out,
                    "  {}: {}",
                    printable(&finding.object),
                    printable(&finding.message)
                )?;
            }
        }
        Ok(())
    }
}
