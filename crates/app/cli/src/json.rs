//! Formats measurements and predictions as JSON. An infinite duration becomes null.

use quorate_client::proto;
use quorate_client::proto::staleness_response::Table;
use quorate_client::proto::what_if_response::{Figure, Forecast};
use serde_json::{Value, json};

/// Returns the JSON output of `quorate admin staleness`.
pub fn staleness(response: &proto::StalenessResponse) -> Value {
    let tables: Value = response.tables.iter().map(table).collect();
    json!({ "tables": tables, "unreachable": response.unreachable })
}

fn table(table: &Table) -> Value {
    let history = table.history.unwrap_or_default();
    let replicas = table.replicas.iter().map(|replica| {
        json!({
            "address": replica.address,
            "staleness": replica.staleness.map(summary),
            "missed": replica.missed,
        })
    });
    json!({
        "keyspace": table.keyspace,
        "table": table.table,
        "write_samples": table.write_samples,
        "read_samples": table.read_samples,
        "staleness": table.staleness.map(summary),
        "history": {
            "reads": history.reads,
            "stale": history.stale,
            "max_age_micros": history.max_age_micros,
            "max_versions_missed": history.max_versions_missed,
        },
        "replicas": replicas.collect::<Value>(),
        "levels": table.levels.iter().map(curve).collect::<Value>(),
    })
}

fn summary(summary: proto::DurationSummary) -> Value {
    json!({
        "p50_micros": summary.p50_micros,
        "p99_micros": summary.p99_micros,
        "max_micros": summary.max_micros,
    })
}

fn curve(curve: &proto::StalenessCurve) -> Value {
    let points = curve
        .points
        .iter()
        .map(|point| json!([point.delay_micros, point.probability]));
    json!({
        "write_level": curve.write_level,
        "read_level": curve.read_level,
        "staleness": curve.staleness.map(summary),
        "points": points.collect::<Value>(),
        "detection_limit": curve.detection_limit,
        "is_measured": curve.is_measured,
    })
}

/// Returns the JSON output of `quorate admin whatif`.
pub fn what_if(response: &proto::WhatIfResponse) -> Value {
    json!({
        "before": response.before.as_ref().map(forecast),
        "after": response.after.as_ref().map(forecast),
        "write_samples": response.write_samples,
        "read_samples": response.read_samples,
        "ranges": response.ranges,
        "assumptions": response.assumptions,
        "unreachable": response.unreachable,
    })
}

fn forecast(forecast: &Forecast) -> Value {
    let figures = forecast
        .figures
        .iter()
        .map(|one| (one.name.clone(), figure(one)));
    let rack_losses = forecast.rack_losses.iter().map(|loss| {
        json!({
            "rack": loss.rack,
            "unreadable_ranges": loss.unreadable_ranges,
            "unwritable_ranges": loss.unwritable_ranges,
        })
    });
    json!({
        "figures": Value::Object(figures.collect()),
        "curve": forecast.curve.as_ref().map(curve),
        "rack_losses": rack_losses.collect::<Value>(),
        "down": forecast.down,
    })
}

fn figure(figure: &Figure) -> Value {
    figure.value.map_or(Value::Null, |value| {
        json!({
            "value": value,
            "is_measured": figure.is_measured,
            "detection_limit": figure.detection_limit,
        })
    })
}
