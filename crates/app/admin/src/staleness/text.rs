//! Formats measurements and predictions as text.

use super::plot::Plot;
use quorate_cli::table::Alignment::{Left, Right};
use quorate_cli::table::plain;
use quorate_cli::terminal::printable;
use quorate_cli::units::Seconds;
use quorate_client::proto;
use quorate_client::proto::staleness_response::{History, Table};
use quorate_client::proto::what_if_response::{Figure, Forecast, Unit};
use std::collections::BTreeSet;

const NO_VALUE: &str = "-";
/// With fewer sampled writes, the absence of stale reads says little.
const SAMPLES_MIN: u64 = 30;
const DEFINITION: &str =
    "Staleness is how long a replica lacks a write after the client got its answer.";

pub(super) fn staleness(response: &proto::StalenessResponse, window_secs: u32) -> String {
    let mut paragraphs = match response.tables.as_slice() {
        [table] if !table.levels.is_empty() => details(table, window_secs),
        tables => overview(tables, window_secs),
    };
    paragraphs.extend(missing_nodes(&response.unreachable));
    join(&paragraphs)
}

fn overview(tables: &[Table], window_secs: u32) -> Vec<String> {
    let window = Seconds(window_secs.into());
    let mut written = tables
        .iter()
        .filter(|table| table.write_samples > 0)
        .peekable();
    if written.peek().is_none() {
        return vec![format!("No writes were sampled in the last {window}")];
    }
    let header = [
        ("Table", Left),
        ("Samples", Right),
        ("p50", Right),
        ("p99", Right),
        ("Max", Right),
        ("Stale reads seen", Right),
    ];
    let rows = written.map(|table| {
        let [p50, p99, max] = percentiles(table.staleness);
        let History { stale, reads, .. } = table.history.unwrap_or_default();
        [
            name_of(table),
            table.write_samples.to_string(),
            p50,
            p99,
            max,
            if reads == 0 {
                NO_VALUE.to_owned()
            } else {
                format!("{stale} of {reads}")
            },
        ]
    });
    vec![
        format!(
            "Staleness of the slowest replica in the last {window}\n{}",
            plain(header, rows)
        ),
        format!("{DEFINITION}\nName a KEYSPACE.TABLE for details and a plot."),
    ]
}

fn details(table: &Table, window_secs: u32) -> Vec<String> {
    let [p50, p99, max] = percentiles(table.staleness);
    let header = [
        ("Replica", Left),
        ("p50", Right),
        ("p99", Right),
        ("Max", Right),
        ("Missed writes", Right),
    ];
    let replicas = table.replicas.iter().map(|replica| {
        let [p50, p99, max] = percentiles(replica.staleness);
        [
            printable(&replica.address),
            p50,
            p99,
            max,
            percent(replica.missed),
        ]
    });
    let mut paragraphs = vec![
        heading(
            &name_of(table),
            table.write_samples,
            table.read_samples,
            window_secs,
        ),
        format!("{DEFINITION}\nSlowest replica of each write: p50 {p50}, p99 {p99}, max {max}"),
        plain(header, replicas),
        levels(&table.levels),
    ];
    paragraphs.extend(
        Plot::of_levels(table)
            .filter(Plot::has_stale_reads)
            .as_ref()
            .map(Plot::to_text),
    );
    paragraphs.extend(
        table
            .history
            .filter(|history| history.reads > 0)
            .map(history),
    );
    paragraphs
}

fn levels(curves: &[proto::StalenessCurve]) -> String {
    let header = [
        ("Write", Left),
        ("Read", Left),
        ("0 ms", Right),
        ("1 ms", Right),
        ("10 ms", Right),
        ("100 ms", Right),
        ("1000 ms", Right),
        ("Basis", Left),
    ];
    let rows = curves.iter().map(|curve| {
        let after = |millis: u32| {
            let point = curve
                .points
                .iter()
                .find(|point| point.delay_micros == millis * 1_000);
            point.map_or_else(
                || NO_VALUE.to_owned(),
                |point| probability(point.probability, Some(curve.detection_limit)),
            )
        };
        let basis = if curve.points.is_empty() {
            ""
        } else {
            basis(curve.is_measured)
        };
        [
            printable(&curve.write_level),
            printable(&curve.read_level),
            after(0),
            after(1),
            after(10),
            after(100),
            after(1_000),
            basis.to_owned(),
        ]
    });
    format!(
        "Stale reads by the time since the write\n(the most used levels first; levels below the table's minimum are omitted)\n{}",
        plain(header, rows)
    )
}

fn history(history: History) -> String {
    let counts = format!(
        "Sampled history: {} of {} reads were stale",
        history.stale, history.reads
    );
    match history {
        History { stale: 0, .. } => counts,
        _ => format!(
            "{counts}; largest age {}, most versions missed {}",
            duration(history.max_age_micros as f64),
            history.max_versions_missed
        ),
    }
}

pub(super) fn what_if(table: &str, response: &proto::WhatIfResponse, window_secs: u32) -> String {
    let before = response.before.clone().unwrap_or_default();
    let after = response.after.clone().unwrap_or_default();
    let mut paragraphs = vec![
        heading(
            &printable(table),
            response.write_samples,
            response.read_samples,
            window_secs,
        ),
        comparison(&before, &after),
        rack_losses(&before, &after, response.ranges),
    ];
    paragraphs.extend(
        Plot::of_change(table, response)
            .filter(Plot::has_stale_reads)
            .as_ref()
            .map(Plot::to_text),
    );
    let assumptions: Vec<_> = response
        .assumptions
        .iter()
        .map(|text| printable(text))
        .collect();
    paragraphs.push(format!(
        "Unmarked figures are measured, or counted from the ring. Assumptions:\n- {}",
        assumptions.join("\n- ")
    ));
    paragraphs.extend(missing_nodes(&response.unreachable));
    join(&paragraphs)
}

fn comparison(before: &Forecast, after: &Forecast) -> String {
    let header = [
        ("", Left),
        ("Before", Right),
        ("", Left),
        ("After", Right),
        ("", Left),
    ];
    let rows = column(before).into_iter().zip(column(after));
    plain(
        header,
        rows.map(|([label, old, old_basis], [_, new, new_basis])| {
            [label, old, old_basis, new, new_basis]
        }),
    )
}

/// Returns the label, value and basis of each line of a forecast.
fn column(forecast: &Forecast) -> Vec<[String; 3]> {
    let curve = forecast.curve.clone().unwrap_or_default();
    let settings = [
        ("Write level", curve.write_level),
        ("Read level", curve.read_level),
        ("Nodes down", forecast.down.len().to_string()),
    ];
    let settings =
        settings.map(|(label, value)| [label.to_owned(), printable(&value), String::new()]);
    settings
        .into_iter()
        .chain(forecast.figures.iter().map(figure))
        .collect()
}

fn figure(figure: &Figure) -> [String; 3] {
    let Some(value) = figure.value else {
        return [printable(&figure.label), NO_VALUE.to_owned(), String::new()];
    };
    let value = match figure.unit() {
        Unit::Micros => duration(value),
        Unit::Probability => probability(value, figure.detection_limit),
        Unit::Number if value > 0.0 && value < 0.01 => format!("{value:.1e}"),
        Unit::Number => ((value * 100.0).round() / 100.0).to_string(),
    };
    [
        printable(&figure.label),
        value,
        if figure.is_measured { "" } else { basis(false) }.to_owned(),
    ]
}

fn rack_losses(before: &Forecast, after: &Forecast, ranges: u64) -> String {
    let racks: BTreeSet<_> = before
        .rack_losses
        .iter()
        .chain(&after.rack_losses)
        .map(|loss| &loss.rack)
        .collect();
    let rows = racks.into_iter().map(|rack| {
        let [before, after] = [before, after].map(|forecast| {
            let loss = forecast.rack_losses.iter().find(|loss| loss.rack == *rack);
            loss.map_or_else(
                || NO_VALUE.to_owned(),
                |loss| format!("{} / {}", loss.unwritable_ranges, loss.unreadable_ranges),
            )
        });
        [printable(rack), before, after]
    });
    let table = plain([("Rack", Left), ("Before", Right), ("After", Right)], rows);
    format!("Unwritable / unreadable ranges, of {ranges}, if a whole rack fails too\n{table}")
}

fn name_of(table: &Table) -> String {
    printable(&format!("{}.{}", table.keyspace, table.table))
}

fn heading(table: &str, writes: u64, reads: u64, window_secs: u32) -> String {
    let heading = format!(
        "{table}, last {}. Sampled writes: {writes}, reads: {reads}",
        Seconds(window_secs.into())
    );
    if writes < SAMPLES_MIN {
        return heading
            + "\nToo few samples: it takes about 300 writes to detect 1% of stale reads.";
    }
    heading
}

fn missing_nodes(addresses: &[String]) -> Option<String> {
    (!addresses.is_empty()).then(|| {
        printable(&format!(
            "The samples of unreachable nodes are missing: {}",
            addresses.join(", ")
        ))
    })
}

fn join(paragraphs: &[String]) -> String {
    let trimmed: Vec<_> = paragraphs.iter().map(|text| text.trim_end()).collect();
    trimmed.join("\n\n")
}

const fn basis(is_measured: bool) -> &'static str {
    if is_measured { "measured" } else { "assumed" }
}

fn percentiles(summary: Option<proto::DurationSummary>) -> [String; 3] {
    match summary {
        Some(summary) => [summary.p50_micros, summary.p99_micros, summary.max_micros].map(duration),
        None => [NO_VALUE; 3].map(str::to_owned),
    }
}

pub(super) fn duration(micros: f64) -> String {
    match micros / 1e3 {
        millis if millis.is_infinite() => "unbounded".to_owned(),
        millis if millis >= 1e3 => format!("{:.2} s", millis / 1e3),
        millis if millis >= 10.0 => format!("{millis:.0} ms"),
        millis => format!("{millis:.2} ms"),
    }
}

/// Formats a probability. An event that occurred in no sample is shown as less likely than the detection limit.
pub(super) fn probability(value: f64, detection_limit: Option<f64>) -> String {
    match detection_limit {
        Some(limit) if value <= 0.0 && limit >= 0.5 => "none seen".to_owned(),
        Some(limit) if value <= 0.0 && limit > 0.0 => format!("< {}", percent(limit)),
        _ => percent(value),
    }
}

/// Formats a share with enough decimals to show two digits of its distance from 0% or 100%.
fn percent(share: f64) -> String {
    let distance = share.min(1.0 - share) * 100.0;
    let decimals = if distance < 1e-9 {
        0
    } else {
        (1.0 - distance.log10().floor()) as usize
    };
    format!("{:.decimals$}%", share * 100.0)
}
