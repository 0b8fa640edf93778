//! Opens the audit log and the span log, and connects them to their files.

mod rotating_file;
mod writer;

pub(crate) use rotating_file::{check_regular_file, is_file_of_log};

pub(crate) use writer::LineWriter;

use crate::settings::Settings;
use crate::telemetry::ProcessLog;
use anyhow::ensure;
use jiff::Timestamp;
use quorate_cluster::Metadata;
use quorate_diagnostics::audit::{AuditLog, AuditPolicy, AuditRecord, AuditSink};
use quorate_diagnostics::spans::{SpanLimiter, SpanSink};
use quorate_node::metrics::{Samples, catalogue};
use quorate_types::sync::lock;
use serde::Serialize;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use writer::LineQueue;

/// The logs of this process.
pub(crate) struct Logs {
    pub(crate) process: ProcessLog,
    pub(crate) audit: Option<AuditLog>,
    pub(crate) spans: Option<SpanFile>,
    audit_queue: Option<Arc<LineQueue>>,
}

impl Logs {
    /// Opens the configured files. The caller must keep their writers until the node has stopped.
    pub(crate) fn open(
        settings: &Settings,
        process: ProcessLog,
    ) -> anyhow::Result<(Self, Vec<LineWriter>)> {
        check_settings(settings)?;
        let mut writers = Vec::new();
        let mut start = |setting, path: &Path| {
            if path.as_os_str().is_empty() {
                return anyhow::Ok(None);
            }
            let writer = LineWriter::start(setting, &settings.data_directory.join(path))?;
            let queue = Arc::clone(&writer.queue);
            writers.push(writer);
            Ok(Some(queue))
        };
        let audit_queue = start("audit_log", &settings.audit_log)?;
        let audit = audit_queue.clone().map(|queue| {
            let node = settings.advertised().to_owned();
            let policy = AuditPolicy {
                tables: settings.audit_tables.clone(),
                drops_when_full: settings.audit_on_full == "drop",
            };
            AuditLog::new(Arc::new(AuditFile { queue, node }), policy)
        });
        let spans = start("span_log", &settings.span_log)?.map(|queue| SpanFile {
            queue,
            opened: Instant::now(),
            limiter: Mutex::default(),
        });
        Ok((
            Self {
                process,
                audit,
                spans,
                audit_queue,
            },
            writers,
        ))
    }

    /// Warns of the entries of `audit_tables` that match nothing, since they may be misspelled.
    pub(crate) fn warn_of_unknown_tables(&self, metadata: &Metadata) {
        for name in self.audit.iter().flat_map(|audit| &audit.policy().tables) {
            let exists = match name.split_once('.') {
                Some((keyspace, table)) => metadata
                    .table(keyspace, table)
                    .is_ok_and(|table| table.view.is_none()),
                None => metadata.keyspace(name).is_ok(),
            };
            if !exists {
                tracing::warn!(
                    name,
                    "an entry of audit_tables is not a user keyspace or base table; check its spelling"
                );
            }
        }
    }

    pub(crate) fn read_metrics(&self, samples: &mut Samples) {
        let audit = self.audit.as_ref();
        for (outcome, count) in [
            (
                "written",
                self.audit_queue.as_deref().map_or(0, LineQueue::written),
            ),
            ("dropped", audit.map_or(0, AuditLog::dropped)),
            ("refused", audit.map_or(0, AuditLog::refused)),
        ] {
            samples.put(&catalogue::AUDIT_RECORDS, &[outcome], count as f64);
        }
    }
}

/// Rejects settings with which the audit log would silently miss records.
pub(crate) fn check_settings(settings: &Settings) -> anyhow::Result<()> {
    let is_name = |name: &str| {
        !name.is_empty()
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    for name in &settings.audit_tables {
        ensure!(
            name.splitn(2, '.').all(is_name),
            "audit_tables contains {name:?}, expected KEYSPACE or KEYSPACE.TABLE without quotes or wildcards"
        );
    }
    let directory = &settings.data_directory;
    ensure!(
        settings.audit_log.as_os_str().is_empty()
            || directory.join(&settings.audit_log) != directory.join(&settings.span_log),
        "audit_log and span_log must be different files"
    );
    Ok(())
}

/// The file of the audit log.
#[derive(Debug)]
struct AuditFile {
    queue: Arc<LineQueue>,
    node: String,
}

/// A record with the fields that the file adds.
#[derive(Serialize)]
struct AuditLine<'a> {
    time: String,
    node: &'a str,
    #[serde(flatten)]
    record: &'a AuditRecord,
}

impl AuditFile {
    fn encode(&self, record: &AuditRecord) -> String {
        let line = AuditLine {
            time: format!("{:.6}", Timestamp::now()),
            node: &self.node,
            record,
        };
        serde_json::to_string(&line).expect("a record contains only strings")
    }
}

impl AuditSink for AuditFile {
    fn reserve(&self, bytes: usize) -> bool {
        self.queue.reserve(bytes)
    }

    fn write(&self, record: &AuditRecord, reserved: usize) {
        self.queue.push(&self.encode(record), reserved);
    }

    fn try_write(&self, record: &AuditRecord) -> bool {
        self.queue.try_push(&self.encode(record))
    }
}

/// The file of the span log.
pub(crate) struct SpanFile {
    queue: Arc<LineQueue>,
    opened: Instant,
    limiter: Mutex<SpanLimiter>,
}

impl SpanSink for SpanFile {
    fn admit(&self) -> bool {
        lock(&self.limiter).admit(self.opened.elapsed().as_secs())
    }

    fn write(&self, line: &str) {
        self.queue.try_push(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_settings_that_would_miss_records_are_rejected() {
        let mut settings = Settings::default();
        settings.audit_log = "audit".into();
        for (table, span_log, is_valid) in [
            ("shop", "", true),
            ("shop.Orders_2", "spans", true),
            ("shop.*", "", false),
            ("shop.", "", false),
            ("a.b.c", "", false),
            ("shop", "./audit", false),
        ] {
            settings.audit_tables = vec![table.to_owned()];
            settings.span_log = span_log.into();
            assert_eq!(
                check_settings(&settings).is_ok(),
                is_valid,
                "{table} {span_log}"
            );
        }
    }
}
