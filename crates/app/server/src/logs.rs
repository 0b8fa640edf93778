//! Opens the audit log and the span log, and connects them to their destinations.

mod destination;
mod rotating_file;
mod standard_output;
mod syslog;
mod writer;

pub(crate) use rotating_file::{check_regular_file, is_file_of_log};

pub(crate) use syslog::syslog_failure;
pub(crate) use writer::LineWriter;

use crate::settings::{AuditDestination, Settings};
use crate::telemetry::ProcessLog;
use anyhow::{Context, ensure};
use jiff::Timestamp;
use quorate_cluster::Metadata;
use quorate_diagnostics::audit::{AuditLog, AuditPolicy, AuditRecord, AuditSink};
use quorate_diagnostics::spans::{SpanLimiter, SpanSink};
use quorate_node::metrics::{Samples, catalogue};
use quorate_types::sync::lock;
use serde::Serialize;
use standard_output::StandardOutput;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use syslog::Syslog;
use writer::LineQueue;

/// The logs of this process.
pub(crate) struct Logs {
    pub(crate) process: ProcessLog,
    pub(crate) audit: Option<AuditLog>,
    pub(crate) spans: Option<SpanFile>,
    audit_queue: Option<Arc<LineQueue>>,
    audit_syslog: PathBuf,
}

impl Logs {
    /// Opens the configured destinations. The caller must keep their writers until the node has stopped.
    pub(crate) fn open(
        settings: &Settings,
        process: ProcessLog,
    ) -> anyhow::Result<(Self, Vec<LineWriter>)> {
        check_settings(settings)?;
        let audit_writer = AuditDestination::of(settings)
            .map(start_audit_writer)
            .transpose()?;
        let audit_queue = audit_writer
            .as_ref()
            .map(|writer| Arc::clone(&writer.queue));
        let audit = audit_queue.clone().map(|queue| {
            let sink = AuditQueue {
                queue,
                node: settings.advertised().to_owned(),
                next_sequence: AtomicU64::new(1),
                is_for_syslog: !settings.audit_syslog.as_os_str().is_empty(),
            };
            let policy = AuditPolicy {
                tables: settings.audit_tables.clone(),
                roles: settings.audit_roles.clone(),
                drops_when_full: settings.audit_on_full == "drop",
            };
            AuditLog::new(Arc::new(sink), policy)
        });
        let span_writer = if settings.span_log.as_os_str().is_empty() {
            None
        } else {
            let path = settings.data_directory.join(&settings.span_log);
            Some(LineWriter::start("span_log", &path)?)
        };
        let spans = span_writer.as_ref().map(|writer| SpanFile {
            queue: Arc::clone(&writer.queue),
            opened: Instant::now(),
            limiter: Mutex::default(),
        });
        let writers = audit_writer.into_iter().chain(span_writer).collect();
        Ok((
            Self {
                process,
                audit,
                spans,
                audit_queue,
                audit_syslog: settings.audit_syslog.clone(),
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

    /// Warns of the entries of `audit_roles` that match nothing, since they may be misspelled.
    pub(crate) fn warn_of_unknown_roles(&self, metadata: &Metadata) {
        for name in self.audit.iter().flat_map(|audit| &audit.policy().roles) {
            if metadata.roles.roles_of(name).is_empty() {
                tracing::warn!(
                    name,
                    "an entry of audit_roles is not a role; check its spelling"
                );
            }
        }
    }

    /// Returns the destination of the audit log and its error, if it cannot be written.
    pub(crate) fn audit_failure(&self) -> Option<String> {
        let failed_write = self.audit_queue.as_ref()?.failure();
        // An idle node writes nothing, so it would not notice that the daemon is gone.
        failed_write.or_else(|| syslog_failure(&self.audit_syslog))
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

fn start_audit_writer(destination: AuditDestination) -> anyhow::Result<LineWriter> {
    let writer = match destination {
        AuditDestination::StandardOutput => {
            let output =
                StandardOutput::take().context("cannot use standard output for audit_stdout")?;
            LineWriter::start_with("audit_stdout", output)?
        }
        AuditDestination::Syslog(socket) => {
            let syslog = Syslog::new(&socket).context("cannot create a socket for audit_syslog")?;
            LineWriter::start_with("audit_syslog", syslog)?
        }
        AuditDestination::File(path) => LineWriter::start("audit_log", &path)?,
    };
    Ok(writer)
}

/// Encodes the records of the audit log, and queues them for its writer.
#[derive(Debug)]
struct AuditQueue {
    queue: Arc<LineQueue>,
    node: String,
    next_sequence: AtomicU64,
    is_for_syslog: bool,
}

/// A record with the fields that the node adds.
#[derive(Serialize)]
struct AuditLine<'a> {
    /// A gap shows that a record was lost, also by a program that it passed through.
    sequence: u64,
    time: String,
    node: &'a str,
    #[serde(flatten)]
    record: &'a AuditRecord,
}

impl AuditQueue {
    fn encode(&self, record: &AuditRecord) -> String {
        let line = AuditLine {
            sequence: self.next_sequence.fetch_add(1, Ordering::Relaxed),
            time: format!("{:.6}", Timestamp::now()),
            node: &self.node,
            record,
        };
        serde_json::to_string(&line).expect("a record contains only strings and numbers")
    }

    /// Returns one line, or several if the record is too long for the destination.
    fn lines(&self, record: &AuditRecord) -> Vec<String> {
        if !self.is_for_syslog || syslog::fits(record) {
            return vec![self.encode(record)];
        }
        let parts = syslog::split(record);
        parts.iter().map(|part| self.encode(part)).collect()
    }
}

impl AuditSink for AuditQueue {
    fn reserve(&self, bytes: usize) -> bool {
        self.queue.reserve(bytes)
    }

    fn write(&self, record: &AuditRecord, mut reserved: usize) {
        for line in self.lines(record) {
            self.queue.push(&line, std::mem::take(&mut reserved));
        }
    }

    fn try_write(&self, record: &AuditRecord) -> bool {
        let lines = self.lines(record);
        lines.iter().all(|line| self.queue.try_push(line))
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
