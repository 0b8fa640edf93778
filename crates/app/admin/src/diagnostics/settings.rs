//! Formats settings and log filters.

use super::format::{lines, or_dash, time};
use quorate_cli::table::Alignment::Left;
use quorate_cli::terminal::{printable, table};
use quorate_diagnostics::Report;
use quorate_diagnostics::settings::{SettingReport, SettingSource};

const UNITS: &str = "\nSizes are in bytes, and durations in milliseconds.\n\n";

pub(super) fn live(report: &Report) -> String {
    let header = ["Name", "Value", "Source"].map(|title| (title, Left));
    let live = report.settings.iter().filter(|setting| setting.live);
    let rows = live.map(|setting| {
        [
            setting.name.clone(),
            value(&setting.value).to_owned(),
            source(setting),
        ]
    });
    table(header, rows) + UNITS + &differences(report)
}

pub(super) fn all(report: &Report) -> String {
    let header = ["Name", "Live", "Source", "Value"].map(|title| (title, Left));
    let rows = report.settings.iter().map(|setting| {
        [
            setting.name.clone(),
            if setting.live { "yes" } else { "no" }.to_owned(),
            setting.source.name().to_owned(),
            value(&setting.value).to_owned(),
        ]
    });
    table(header, rows) + UNITS + &differences(report)
}

fn value(text: &str) -> &str {
    match text {
        "" => "(empty)",
        "-1" => "off",
        _ => text,
    }
}

fn source(setting: &SettingReport) -> String {
    let mut text = setting.source.name().to_owned();
    text.extend(
        setting
            .changed_at_ms
            .map(|millis| format!(", set at {}", time(millis))),
    );
    text.extend(
        setting
            .author
            .as_ref()
            .map(|author| format!(" by {author}")),
    );
    text
}

fn differences(report: &Report) -> String {
    lines(report.differing_settings.iter().flat_map(|setting| {
        let values = setting
            .values
            .iter()
            .map(|(text, nodes)| format!("  {} on {}", value(text), nodes.join(", ")));
        std::iter::once(format!("{} differs between nodes:", setting.name)).chain(values)
    }))
}

/// Formats the result of `set` or `reset`.
pub(super) fn changed(setting: &SettingReport) -> String {
    let (name, value) = (&setting.name, printable(value(&setting.value)));
    if setting.source == SettingSource::Cluster {
        format!("Set {name} to {value} for the cluster")
    } else {
        format!("Reset {name}: each node uses its own configuration, which is {value} on this node")
    }
}

pub(super) fn log_filters(report: &Report) -> String {
    let header = ["Node", "Filter", "Until", "Configured"].map(|title| (title, Left));
    let rows = report.log_filters.iter().map(|entry| {
        let log = &entry.filter;
        [
            entry.node.clone(),
            log.filter.clone(),
            or_dash(log.expires_ms.map(time)),
            log.configured.clone(),
        ]
    });
    table(header, rows)
}
