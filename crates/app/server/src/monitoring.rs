//! Generates Prometheus alert rules, a Grafana dashboard and the metrics reference from the metrics
//! catalogue. A test checks that the committed copies are current.

use quorate_node::metrics::catalogue::{ALERTS, CATALOGUE, Kind, Metric, MetricTopic};
use serde_json::{Value, json};
use std::fmt::Write;

/// Panels side by side, of Grafana's 24 columns.
const PANEL_WIDTH: usize = 8;
const PANEL_HEIGHT: usize = 7;
/// Selects the cluster that the dashboard's variables name. An empty `$cluster` matches series that
/// lack the label. The job also excludes other programs, which export the same process metrics.
const CLUSTER: &str = r#"{job="$job",cluster="$cluster"}"#;

/// Quotes a string for YAML, which accepts JSON strings.
fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// Returns the Prometheus rules file.
pub(crate) fn alerts() -> String {
    let mut rules = "groups:\n  - name: quorate\n    rules:\n".to_owned();
    for alert in ALERTS {
        let severity = if alert.pages { "page" } else { "ticket" };
        // Writing to a `String` cannot fail.
        let _ = write!(
            rules,
            "      - alert: Quorate{}\n        expr: {}\n        for: {}\n        labels:\n          severity: {severity}\n        annotations:\n          summary: {}\n          description: {}\n          runbook_url: \"docs/runbooks/{}.md\"\n",
            alert.name,
            quoted(alert.when),
            alert.lasting,
            quoted(alert.meaning),
            quoted(alert.cure),
            alert.runbook,
        );
    }
    rules
}

/// Returns the PromQL query and the legend for a metric's panel.
fn query_of(metric: &Metric) -> (String, String) {
    let name = metric.name;
    let series = format!("{name}{CLUSTER}");
    let by = metric.labels.join(", ");
    let legend: Vec<_> = metric
        .labels
        .iter()
        .map(|label| format!("{{{{{label}}}}}"))
        .collect();
    let legend = legend.join(" ");
    match metric.kind {
        Kind::Counter if by.is_empty() => (
            format!("sum(rate({series}[$__rate_interval]))"),
            "all".to_owned(),
        ),
        Kind::Counter => (
            format!("sum by ({by}) (rate({series}[$__rate_interval]))"),
            legend,
        ),
        Kind::Histogram => {
            let all = ["le"].iter().chain(metric.labels).copied();
            let by: Vec<_> = all.collect();
            let by = by.join(", ");
            let query = format!(
                "histogram_quantile(0.99, sum by ({by}) (rate({name}_bucket{CLUSTER}[$__rate_interval])))"
            );
            (query, format!("{legend} p99").trim().to_owned())
        }
        Kind::Gauge => (
            series,
            format!("{{{{instance}}}} {legend}").trim().to_owned(),
        ),
    }
}

/// Returns Grafana's name for a metric's unit.
fn unit_of(metric: &Metric) -> &'static str {
    let name = metric.name;
    if metric.kind == Kind::Counter {
        "ops"
    } else if name.ends_with("_seconds") {
        "s"
    } else if name.ends_with("_bytes") {
        "bytes"
    } else {
        "short"
    }
}

/// Returns a dashboard variable that offers the values of a label in `series`.
fn label_variable(label: &str, series: &str) -> Value {
    json!({
        "name": label,
        "type": "query",
        "datasource": {"type": "prometheus", "uid": "${source}"},
        "query": format!("label_values({series}, {label})"),
        "refresh": 2, // whenever the time range changes
        "sort": 1,
    })
}

/// Returns the Grafana dashboard, with a row for each question of the catalogue.
pub(crate) fn dashboard() -> String {
    let mut panels = Vec::new();
    let mut asked: Option<MetricTopic> = None;
    let (mut row, mut column) = (0, 0);
    for metric in CATALOGUE {
        if asked != Some(metric.question) {
            asked = Some(metric.question);
            row += if column > 0 { PANEL_HEIGHT } else { 0 };
            panels.push(json!({
                "id": panels.len() + 1,
                "type": "row",
                "title": metric.question.text(),
                "gridPos": {"x": 0, "y": row, "w": 24, "h": 1},
                "panels": [],
            }));
            (row, column) = (row + 1, 0);
        }
        let (query, legend) = query_of(metric);
        panels.push(json!({
            "id": panels.len() + 1,
            "type": "timeseries",
            "title": metric.name.trim_start_matches("quorate_"),
            "description": metric.help,
            "datasource": {"type": "prometheus", "uid": "${source}"},
            "gridPos": {"x": column, "y": row, "w": PANEL_WIDTH, "h": PANEL_HEIGHT},
            "fieldConfig": {"defaults": {"unit": unit_of(metric), "min": 0}, "overrides": []},
            "targets": [{"refId": "A", "expr": query, "legendFormat": legend}],
        }));
        column += PANEL_WIDTH;
        if column == 24 {
            (row, column) = (row + PANEL_HEIGHT, 0);
        }
    }
    let dashboard = json!({
        "title": "Quorate",
        "uid": "quorate",
        "schemaVersion": 39,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": [
            {"name": "source", "type": "datasource", "query": "prometheus"},
            label_variable("job", "quorate_build_info"),
            label_variable("cluster", r#"quorate_build_info{job="$job"}"#),
        ]},
        "panels": panels,
    });
    format!("{dashboard:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::assert_current;

    fn documentation() -> String {
        let mut text = "# Metrics\n\n<!-- Generated from crates/app/node/src/metrics/catalogue.rs. Do not edit. -->\n\nEach node exports these metrics in the Prometheus format at `/metrics` on its [HTTP port](../operate/monitoring.md). Labels follow the name in braces. The repository has the alert rules and the Grafana dashboard in `deploy/monitoring`.\n".to_owned();
        let mut asked: Option<MetricTopic> = None;
        for metric in CATALOGUE {
            if asked != Some(metric.question) {
                asked = Some(metric.question);
                let question = metric.question.text();
                let _ = write!(
                    text,
                    "\n## {question}\n\n| Metric | Type | Description |\n|---|---|---|\n"
                );
            }
            let mut series = metric.name.to_owned();
            if !metric.labels.is_empty() {
                let _ = write!(series, "{{{}}}", metric.labels.join(","));
            }
            let _ = writeln!(
                text,
                "| `{series}` | {} | {} |",
                metric.kind.name(),
                metric.help
            );
        }
        text.push_str("\n## Alerts\n\nIn Prometheus, each name has the prefix `Quorate`. Alerts in bold have the severity `page`; the others have the severity `ticket`.\n\n| Alert | Meaning | Runbook |\n|---|---|---|\n");
        for alert in ALERTS {
            let bold = if alert.pages { "**" } else { "" };
            let meaning = alert
                .meaning
                .replace("{{ $labels.", "*")
                .replace(" }}", "*");
            let runbook = alert.runbook;
            let _ = writeln!(
                text,
                "| {bold}{}{bold} | {meaning} | [{runbook}](../runbooks/{runbook}.md) |",
                alert.name
            );
        }
        text
    }

    #[test]
    fn dashboard_queries_select_one_cluster() {
        for metric in CATALOGUE {
            let (query, _) = query_of(metric);
            assert!(query.contains(CLUSTER), "{query}");
        }
    }

    #[test]
    fn every_alert_links_to_a_runbook() {
        let repository = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let rules = alerts();
        let runbooks: Vec<&str> = rules
            .lines()
            .filter_map(|line| line.trim().strip_prefix("runbook_url: "))
            .collect();
        assert_eq!(runbooks.len(), ALERTS.len());
        for runbook in runbooks {
            let path = repository.join(runbook.trim_matches('"'));
            assert!(path.is_file(), "{runbook} does not exist");
        }
    }

    #[test]
    fn committed_monitoring_files_match_the_catalogue() {
        assert_current("docs/reference/metrics.md", &documentation());
        // A chart can read only its own files.
        for directory in ["deploy/monitoring", "deploy/helm/files"] {
            assert_current(&format!("{directory}/alerts.yaml"), &alerts());
            assert_current(&format!("{directory}/dashboard.json"), &dashboard());
        }
    }
}
