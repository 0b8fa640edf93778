//! Formats the samples of one scrape in the Prometheus text format (version 0.0.4).

use crate::metrics::catalogue::{CATALOGUE, Metric};
use crate::metrics::{NAMED_MAX, OTHERS};
use quorate_engine::Distribution;
use std::collections::BTreeMap;
use std::fmt::Write;

/// A service that samples its own gauges.
pub(crate) trait MetricSource: Send + Sync {
    /// Adds the service's series to `samples`.
    fn write_metrics(&self, samples: &mut Samples);
}

/// The samples of one scrape.
#[derive(Debug, Default)]
pub struct Samples {
    /// The formatted lines, by metric name.
    lines: BTreeMap<&'static str, String>,
}

impl Samples {
    /// Adds a series, with a value for each of the metric's labels.
    pub fn put(&mut self, metric: &Metric, labels: &[&str], value: f64) {
        self.line(metric, "", labels, None, value);
    }

    /// Adds the series of a histogram.
    pub fn put_distribution(
        &mut self,
        metric: &Metric,
        labels: &[&str],
        distribution: &Distribution,
    ) {
        let mut count = 0;
        // There may be hundreds of tables, so each gets only nine buckets, from 256 µs in steps of four.
        let is_coarse = metric.labels.contains(&"table");
        for (bucket, (bound, cumulative)) in distribution.cumulative().enumerate() {
            if is_coarse && bound.is_some() && !((4..=32).contains(&bucket) && bucket % 4 == 0) {
                continue;
            }
            let bound = bound.map_or_else(|| "+Inf".to_owned(), |bound| bound.to_string());
            self.line(metric, "_bucket", labels, Some(&bound), cumulative as f64);
            count = cumulative;
        }
        self.line(metric, "_sum", labels, None, distribution.seconds());
        self.line(metric, "_count", labels, None, count as f64);
    }

    fn line(
        &mut self,
        metric: &Metric,
        part: &str,
        labels: &[&str],
        bound: Option<&str>,
        value: f64,
    ) {
        debug_assert_eq!(metric.labels.len(), labels.len(), "{}", metric.name);
        let lines = self.lines.entry(metric.name).or_default();
        lines.push_str(metric.name);
        lines.push_str(part);
        let names = metric.labels.iter().copied();
        let named = names.zip(labels.iter().copied());
        let mut before = '{';
        for (name, label) in named.chain(bound.map(|bound| ("le", bound))) {
            lines.push(before);
            before = ',';
            lines.push_str(name);
            lines.push_str("=\"");
            for character in label.chars() {
                match character {
                    '\\' => lines.push_str("\\\\"),
                    '"' => lines.push_str("\\\""),
                    '\n' => lines.push_str("\\n"),
                    other => lines.push(other),
                }
            }
            lines.push('"');
        }
        if before == ',' {
            lines.push('}');
        }
        // Writing to a `String` cannot fail.
        let _ = writeln!(lines, " {value}");
    }

    /// Returns whether a metric has any samples.
    pub fn has(&self, metric: &Metric) -> bool {
        self.lines.contains_key(metric.name)
    }

    /// Returns all samples as text, in the order of the catalogue.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for metric in CATALOGUE {
            let Some(lines) = self.lines.get(metric.name) else {
                continue;
            };
            let (name, help, kind) = (metric.name, metric.help, metric.kind.name());
            let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{lines}");
        }
        text
    }
}

/// Values by label. The first [`NAMED_MAX`] are kept separately, and the rest are combined.
pub(crate) struct LabeledValues<'a, const N: usize> {
    each: Vec<([&'a str; N], f64)>,
    others: Option<f64>,
}

impl<const N: usize> Default for LabeledValues<'_, N> {
    fn default() -> Self {
        Self {
            each: Vec::new(),
            others: None,
        }
    }
}

impl<'a, const N: usize> LabeledValues<'a, N> {
    pub(crate) fn put(&mut self, name: [&'a str; N], value: f64, join: fn(f64, f64) -> f64) {
        if self.each.len() < NAMED_MAX {
            self.each.push((name, value));
        } else {
            self.others = Some(self.others.map_or(value, |others| join(others, value)));
        }
    }

    pub(crate) fn read(&self, samples: &mut Samples, metric: &Metric) {
        let others = self.others.map(|value| ([OTHERS; N], value));
        for (labels, value) in self.each.iter().copied().chain(others) {
            samples.put(metric, &labels, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::catalogue;
    use std::time::Duration;

    #[test]
    fn labels_are_escaped() {
        let mut samples = Samples::default();
        samples.put(&catalogue::WITHOUT_QUORUM, &["a\\\"b\n"], 1.0);
        samples.put(&catalogue::IN_FLIGHT, &[], 2.5);
        let text = samples.text();
        assert!(
            text.contains("\nquorate_ranges_without_quorum{keyspace=\"a\\\\\\\"b\\n\"} 1\n"),
            "{text}"
        );
        assert!(
            text.ends_with("gauge\nquorate_requests_in_flight 2.5\n"),
            "{text}"
        );
    }

    #[test]
    fn histogram_ends_with_the_total_count() {
        let mut sum = Distribution::default();
        sum.record(Duration::from_micros(250));
        let mut samples = Samples::default();
        samples.put_distribution(&catalogue::REQUEST_DURATION, &["read"], &sum);
        let text = samples.text();
        for line in [
            "_bucket{operation=\"read\",le=\"0.000192\"} 0\n",
            "_bucket{operation=\"read\",le=\"0.000256\"} 1\n",
            "_bucket{operation=\"read\",le=\"+Inf\"} 1\n",
            "_sum{operation=\"read\"} 0.00025\n",
            "_count{operation=\"read\"} 1\n",
        ] {
            assert!(text.contains(line), "{line}{text}");
        }
    }
}
