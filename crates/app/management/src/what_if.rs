//! The `whatif` command: validates the request, and lists the figures of the prediction.

use crate::staleness::{addresses, compute, curve, quantile_micros, window_of};
use crate::{AdminApi, AdminError};
use quorate_cluster::{Metadata, TableSchema};
use quorate_node::World;
use quorate_predict::{
    Change, Durations, Forecast, NODE_DOWN_PROBABILITY, NODE_LOSSES_PER_YEAR, Prediction,
    REBUILD_HOURS, TableSamples, predict,
};
use quorate_proto::v1 as proto;
use quorate_proto::v1::what_if_response::{self, Figure, RackLoss, Unit};
use quorate_types::ConsistencyLevel;
use std::collections::BTreeSet;
use std::sync::Arc;

impl<W: World> AdminApi<W> {
    /// Predicts availability, latency and staleness before and after a change.
    pub async fn what_if(
        &self,
        request: proto::WhatIfRequest,
    ) -> Result<proto::WhatIfResponse, AdminError> {
        let window = window_of(request.window_secs)?;
        let change = Change {
            read: level_of(request.read)?,
            write: level_of(request.write)?,
            replication_factor: request.replication_factor,
            read_quorum: request.read_quorum,
            down: request.down,
        };
        let metadata = self.node.current_metadata();
        let table = Arc::clone(metadata.table(&request.keyspace, &request.table)?);
        let datacenter = Arc::clone(&self.node.identity().datacenter);
        let down: BTreeSet<_> = metadata
            .present_nodes()
            .map(|node| node.host_id)
            .filter(|host| !self.node.is_peer_up(*host))
            .collect();
        let mut collected = self.node.consistency().collect(&[table.id], window).await?;
        let samples = collected.tables.remove(&table.id).unwrap_or_default();
        compute(move || -> Result<_, AdminError> {
            let prediction = predict(&metadata, &table, &samples, &datacenter, down, &change)?;
            Ok(proto::WhatIfResponse {
                before: Some(forecast(&metadata, &prediction.before)),
                after: Some(forecast(&metadata, &prediction.after)),
                write_samples: samples.writes.len() as u64,
                read_samples: samples.reads.len() as u64,
                ranges: prediction.ranges,
                assumptions: assumptions(&prediction, &samples, &table),
                unreachable: addresses(&metadata, &collected.unreachable),
            })
        })
        .await?
    }
}

fn level_of(number: i32) -> Result<Option<ConsistencyLevel>, AdminError> {
    let level = proto::Consistency::try_from(number).map(proto::Consistency::level);
    level.map_err(|_| AdminError::UnknownLevel(number))
}

fn forecast(metadata: &Metadata, forecast: &Forecast) -> what_if_response::Forecast {
    let racks = forecast
        .reads
        .rack_losses
        .iter()
        .zip(forecast.writes.rack_losses.values());
    let rack_losses = racks.map(|((rack, unreadable), unwritable)| RackLoss {
        rack: rack.clone(),
        unreadable_ranges: *unreadable,
        unwritable_ranges: *unwritable,
    });
    what_if_response::Forecast {
        figures: [
            ring_figures(forecast),
            sampled_figures(forecast),
            formula_figures(forecast),
        ]
        .concat(),
        curve: Some(curve(&forecast.staleness)),
        rack_losses: rack_losses.collect(),
        down: addresses(metadata, &forecast.down),
    }
}

/// Returns a figure that is marked as assumed.
fn figure(name: &str, label: &str, unit: Unit, value: Option<f64>) -> Figure {
    Figure {
        name: name.to_owned(),
        label: label.to_owned(),
        unit: unit.into(),
        value,
        ..Figure::default()
    }
}

fn ring_figures(forecast: &Forecast) -> Vec<Figure> {
    let (reads, writes) = (&forecast.reads, &forecast.writes);
    let count = |name, label, value: Option<u32>| Figure {
        is_measured: true,
        ..figure(name, label, Unit::Number, value.map(f64::from))
    };
    vec![
        count("replicas", "Replicas", Some(forecast.replicas)),
        count(
            "write_replies",
            "Replies for a write",
            Some(writes.required),
        ),
        count("read_replies", "Replies for a read", Some(reads.required)),
        count(
            "unwritable_ranges",
            "Unwritable ranges",
            Some(writes.unavailable_ranges as u32),
        ),
        count(
            "unreadable_ranges",
            "Unreadable ranges",
            Some(reads.unavailable_ranges as u32),
        ),
        count(
            "ranges_without_bounded_reads",
            "Ranges where bounded reads fail",
            Some(forecast.unprovable_ranges as u32),
        ),
        count(
            "failures_tolerated",
            "Further failures tolerated",
            reads.failures_tolerated.min(writes.failures_tolerated),
        ),
    ]
}

fn sampled_figures(forecast: &Forecast) -> Vec<Figure> {
    let mut figures = [
        percentiles("write", "Write latency", &forecast.write_latency),
        percentiles("read", "Read latency", &forecast.read_latency),
        percentiles("staleness", "Staleness", &forecast.staleness.worst_case),
    ]
    .concat();
    let stale = &forecast.staleness.expected;
    for millis in [0, 10, 100, 1_000] {
        let (name, label) = (
            format!("stale_after_{millis}ms"),
            format!("Stale reads after {millis} ms"),
        );
        figures.push(Figure {
            is_measured: stale.is_measured(),
            detection_limit: Some(forecast.staleness.detection_limit()),
            ..figure(
                &name,
                &label,
                Unit::Probability,
                stale.share_above(millis * 1_000),
            )
        });
    }
    figures
}

fn percentiles(name: &str, label: &str, durations: &Durations) -> [Figure; 2] {
    [("p50", 0.5), ("p99", 0.99)].map(|(percentile, share)| {
        let (name, label) = (
            format!("{name}_{percentile}_micros"),
            format!("{label}, {percentile}"),
        );
        Figure {
            is_measured: durations.is_measured(),
            ..figure(
                &name,
                &label,
                Unit::Micros,
                quantile_micros(durations, share),
            )
        }
    })
}

fn formula_figures(forecast: &Forecast) -> Vec<Figure> {
    let probability = |name, label, value| figure(name, label, Unit::Probability, value);
    let number = |name, label, value| figure(name, label, Unit::Number, value);
    let miss = forecast.random_miss;
    vec![
        probability(
            "write_availability",
            "Write availability",
            Some(forecast.writes.probability),
        ),
        probability(
            "read_availability",
            "Read availability",
            Some(forecast.reads.probability),
        ),
        probability(
            "random_miss",
            "Random replicas miss the last write",
            miss.map(|[one, _]| one),
        ),
        probability(
            "random_miss_two",
            "Random replicas miss the last two",
            miss.map(|[_, two]| two),
        ),
        number(
            "relative_write_wait",
            "Write latency relative to one replica",
            forecast.relative_write_wait,
        ),
        number(
            "losses_per_year",
            "Yearly chance of losing all copies",
            Some(forecast.losses_per_year),
        ),
    ]
}

fn assumptions(
    prediction: &Prediction,
    samples: &TableSamples,
    table: &TableSchema,
) -> Vec<String> {
    let mut sentences = vec![
        "The load on each node stays the same. Missing reply times are drawn from similar requests.".to_owned(),
        format!("Nodes fail independently, and each is down {:.0}% of the time.", NODE_DOWN_PROBABILITY * 100.0),
        format!("{:.0}% of the nodes lose their data each year, and a rebuild takes {REBUILD_HOURS} hours.", NODE_LOSSES_PER_YEAR * 100.0),
    ];
    if samples.writes.is_empty() {
        sentences.push(
            "No writes were sampled, so their current level is taken to be QUORUM.".to_owned(),
        );
    }
    if samples.reads.is_empty() {
        sentences.push(
            "No reads were sampled, so they are taken to use QUORUM, and all replicas equally."
                .to_owned(),
        );
    }
    if table.options.consistency.max_staleness.is_some() {
        sentences.push("The table has max_staleness, which the read figures ignore. Its reads use more replicas, or fail where no bound can be proven.".to_owned());
    }
    if !prediction.nodes_added.is_empty() {
        sentences.push(format!(
            "New nodes join in {}.",
            prediction.nodes_added.join(", ")
        ));
    }
    let options = table.options.consistency;
    for (name, minimum) in [
        ("min_write_level", options.min_write_level),
        ("min_read_level", options.min_read_level),
    ] {
        sentences.extend(
            minimum.map(|level| format!("The table's {name} raises lower levels to {level}.")),
        );
    }
    let levels = [
        prediction.before.staleness.levels,
        prediction.after.staleness.levels,
    ];
    if levels
        .iter()
        .any(|levels| levels.read.is_datacenter_local() || levels.write.is_datacenter_local())
    {
        sentences.push(format!(
            "LOCAL_* levels are evaluated in {}.",
            prediction.datacenter
        ));
    }
    sentences
}
