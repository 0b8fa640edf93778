//! Computes the activity of a period from the counters at its start and at its end.

use super::ProcessSample;
use crate::metrics::Totals;
use quorate_diagnostics::{Activity, Latency, ratio};
use quorate_engine::Distribution;
use quorate_types::Monotonic;

/// The value reported for the last bucket of a histogram, which has no upper bound.
const OVERFLOW_MICROS: u64 = 1 << 25;

/// The counters of a node at one time.
#[derive(Debug, Default)]
pub(super) struct CounterSnapshot {
    pub(super) at: Monotonic,
    pub(super) totals: Totals,
    pub(super) sample: ProcessSample,
}

impl CounterSnapshot {
    /// Returns the counters of a node that starts at `at`.
    pub(super) fn zero(at: Monotonic) -> Self {
        Self {
            at,
            ..Self::default()
        }
    }

    pub(super) fn activity_since(&self, start: &Self) -> Activity {
        let secs = self.at.since(start.at).as_secs_f64();
        let count = |of: fn(&Self) -> u64| of(self).saturating_sub(of(start));
        let latency = |of: fn(&Self) -> &Distribution| Latency {
            buckets: Vec::new(),
            ..latency_between(of(start), of(self), secs)
        };
        let dropped = self.totals.dropped.into_iter().zip(start.totals.dropped);
        Activity {
            secs,
            requests: count(|one| one.totals.requests),
            errors: count(|one| one.totals.errors),
            refusals: count(|one| one.totals.refusals),
            reads: latency(|one| &one.totals.latencies.reads),
            writes: latency(|one| &one.totals.latencies.writes),
            replica_reads: latency(|one| &one.sample.reads),
            replica_writes: latency(|one| &one.sample.writes),
            log_syncs: latency(|one| &one.sample.syncs),
            cpu_cores: ratio(self.sample.cpu_secs - start.sample.cpu_secs, secs),
            cpu_wait_share: self.sample.cpu_wait_secs.map(|waited| {
                ratio(waited - start.sample.cpu_wait_secs.unwrap_or(0.0), secs).clamp(0.0, 1.0)
            }),
            write_stall_secs: self.sample.write_stall_secs - start.sample.write_stall_secs,
            cache_hits: count(|one| one.sample.cache_hits),
            cache_misses: count(|one| one.sample.cache_misses),
            hints_lost: count(|one| one.totals.hints_lost),
            dropped: dropped
                .map(|((reason, now), (_, before))| (reason.to_owned(), now.saturating_sub(before)))
                .collect(),
        }
    }
}

/// Summarizes the durations that a histogram gained during a period of `secs` seconds.
pub(super) fn latency_between(start: &Distribution, end: &Distribution, secs: f64) -> Latency {
    let micros = |secs: f64| (secs * 1e6).round() as u64;
    let (mut buckets, mut below) = (Vec::new(), 0);
    for ((bound, now), (_, before)) in end.cumulative().zip(start.cumulative()) {
        let gained = now.saturating_sub(before);
        if gained > below {
            buckets.push((bound.map_or(OVERFLOW_MICROS, micros), gained - below));
            below = gained;
        }
    }
    Latency::new(buckets, micros(end.seconds() - start.seconds()), secs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn latency_of_a_period_excludes_earlier_operations() {
        let mut start = Distribution::default();
        start.record(Duration::from_secs(3));
        let mut end = start.clone();
        for micros in [250, 250, 1_000] {
            end.record(Duration::from_micros(micros));
        }
        assert_eq!(
            latency_between(&start, &end, 2.0),
            Latency::new(vec![(256, 2), (1_024, 1)], 1_500, 2.0)
        );
    }
}
