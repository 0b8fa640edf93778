//! The `staleness` command, and the parts of its report that `whatif` shares.

use crate::{AdminApi, AdminError};
use quorate_cluster::{Metadata, TableSchema};
use quorate_node::World;
use quorate_predict::{
    Durations, NEVER, RETENTION, Staleness, TableSamples, compare_levels, measure,
};
use quorate_proto::v1 as proto;
use quorate_proto::v1::staleness_response::{History, Replica, Table};
use quorate_types::{HostId, RequestError};
use quorate_verify::StaleReads;
use std::time::Duration;

const DEFAULT_WINDOW: Duration = Duration::from_mins(15);
/// The resolution of a curve, whose delays are zero and 100 µs to 10 s on a logarithmic scale.
const POINTS_PER_DECADE: u32 = 20;

impl<W: World> AdminApi<W> {
    /// Measures the staleness of the selected tables from the samples of all nodes.
    pub async fn staleness(
        &self,
        request: proto::StalenessRequest,
    ) -> Result<proto::StalenessResponse, AdminError> {
        let window = window_of(request.window_secs)?;
        let tables = self.tables(&request.keyspace, &request.table)?;
        let ids: Vec<_> = tables.iter().map(|table| table.id).collect();
        let consistency = self.node.consistency();
        let mut collected = consistency.collect(&ids, window).await?;
        let history = consistency.verifier().stale_reads(&tables).await;
        let metadata = self.node.current_metadata();
        compute(move || {
            let reports = tables.iter().map(|table| {
                let samples = collected.tables.remove(&table.id).unwrap_or_default();
                let history = history.get(&table.id).copied().unwrap_or_default();
                report(
                    &metadata,
                    table,
                    &samples,
                    history,
                    !request.table.is_empty(),
                )
            });
            proto::StalenessResponse {
                tables: reports.collect(),
                unreachable: addresses(&metadata, &collected.unreachable),
            }
        })
        .await
    }
}

fn report(
    metadata: &Metadata,
    table: &TableSchema,
    samples: &TableSamples,
    history: StaleReads,
    is_detailed: bool,
) -> Table {
    let mut report = Table {
        keyspace: table.keyspace.clone(),
        table: table.name.clone(),
        write_samples: samples.writes.len() as u64,
        read_samples: samples.reads.len() as u64,
        history: Some(History {
            reads: history.reads,
            stale: history.stale,
            max_age_micros: history.max_age.as_micros() as u64,
            max_versions_missed: history.max_versions_missed,
        }),
        ..Table::default()
    };
    if samples.writes.is_empty() {
        return report;
    }
    let measurement = measure(metadata, table, samples);
    report.staleness = summary(&measurement.staleness);
    if is_detailed {
        let replicas = measurement
            .replicas
            .iter()
            .map(|(host, durations)| Replica {
                address: address(metadata, *host),
                staleness: summary(durations),
                missed: durations.share_above(NEVER - 1).unwrap_or(0.0),
            });
        report.replicas = replicas.collect();
        report
            .replicas
            .sort_by(|left, right| left.address.cmp(&right.address));
        report.levels = compare_levels(metadata, table, samples)
            .iter()
            .map(curve)
            .collect();
    }
    report
}

/// Runs a replay of samples on a blocking thread, so that it does not delay requests.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, AdminError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| {
        RequestError::Server(format!("failed to analyse the samples: {error}")).into()
    })
}

pub(crate) fn window_of(secs: u32) -> Result<Duration, AdminError> {
    match Duration::from_secs(secs.into()) {
        window if window.is_zero() => Ok(DEFAULT_WINDOW),
        window if window <= RETENTION => Ok(window),
        _ => Err(AdminError::WindowTooLong),
    }
}

fn address(metadata: &Metadata, host: HostId) -> String {
    metadata
        .nodes
        .get(&host)
        .map_or_else(|| "new node".to_owned(), |node| node.internode.to_string())
}

pub(crate) fn addresses<'a>(
    metadata: &Metadata,
    hosts: impl IntoIterator<Item = &'a HostId>,
) -> Vec<String> {
    let mut addresses: Vec<_> = hosts
        .into_iter()
        .map(|host| address(metadata, *host))
        .collect();
    addresses.sort();
    addresses
}

pub(crate) fn quantile_micros(durations: &Durations, share: f64) -> Option<f64> {
    Some(match durations.quantile(share)? {
        NEVER => f64::INFINITY,
        micros => f64::from(micros),
    })
}

fn summary(durations: &Durations) -> Option<proto::DurationSummary> {
    Some(proto::DurationSummary {
        p50_micros: quantile_micros(durations, 0.5)?,
        p99_micros: quantile_micros(durations, 0.99)?,
        max_micros: quantile_micros(durations, 1.0)?,
    })
}

pub(crate) fn curve(staleness: &Staleness) -> proto::StalenessCurve {
    let steps = 2 * POINTS_PER_DECADE..=7 * POINTS_PER_DECADE;
    let delays = steps.map(|step| {
        10_f64
            .powf(f64::from(step) / f64::from(POINTS_PER_DECADE))
            .round() as u32
    });
    let points = std::iter::once(0).chain(delays).filter_map(|delay_micros| {
        let probability = staleness.expected.share_above(delay_micros)?;
        Some(proto::staleness_curve::Point {
            delay_micros,
            probability,
        })
    });
    proto::StalenessCurve {
        write_level: staleness.levels.write.to_string(),
        read_level: staleness.levels.read.to_string(),
        staleness: summary(&staleness.worst_case),
        points: points.collect(),
        detection_limit: staleness.detection_limit(),
        is_measured: staleness.expected.is_measured(),
    }
}
