//! Reports this node's log, its log filter and the text of its metrics.

use super::LocalReporter;
use crate::World;
use quorate_diagnostics::{NodeLog, NodeLogFilter, NodeMetrics, Report, Section};

/// The size of a log entry's JSON, apart from its target and message.
const ENTRY_OVERHEAD_BYTES: usize = 70;

impl<W: World> LocalReporter<W> {
    pub(crate) fn add_log_filter(&self, report: &mut Report) {
        if let Some(control) = self.context.world.log_control() {
            report.log_filters.push(NodeLogFilter {
                node: report.node.clone(),
                filter: control.filter(),
            });
        }
    }

    /// Adds the newest entries that fit into `bytes_max`.
    pub(super) fn add_log(&self, bytes_max: usize, report: &mut Report) {
        let Some(control) = self.context.world.log_control() else {
            return;
        };
        let (mut entries, mut bytes) = (control.recent(), 0);
        let newest_excess = entries.iter().rposition(|entry| {
            bytes += entry.target.len() + entry.message.len() + ENTRY_OVERHEAD_BYTES;
            bytes > bytes_max
        });
        if let Some(position) = newest_excess {
            entries.drain(..=position);
            report.mark_truncated(Section::Logs);
        }
        report.logs.push(NodeLog {
            node: report.node.clone(),
            entries,
        });
    }

    /// Adds the metrics that fit into `bytes_max`. Those of single tables are left out first.
    pub(super) fn add_metrics(&self, bytes_max: usize, report: &mut Report) {
        let Some(mut text) = self.process.get().map(|process| process.metrics()) else {
            return;
        };
        if text.len() > bytes_max {
            let mut bytes = 0;
            let lines = text
                .split_inclusive('\n')
                .filter(|line| !line.contains(",table=\""));
            let kept = lines.take_while(|line| {
                bytes += line.len();
                bytes <= bytes_max
            });
            text = kept.collect();
            report.mark_truncated(Section::Metrics);
        }
        report.metrics.push(NodeMetrics {
            node: report.node.clone(),
            text,
        });
    }
}
