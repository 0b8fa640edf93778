//! The metrics of a sink, and the page from which Prometheus reads them.

use anyhow::Context;
use quorate_cli::terminal::note;
use quorate_client::{ChangeEvent, ChangePage};
use quorate_http::{HttpRequest, Listener, Page, StatusCode};
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Counter {
    Records,
    Bytes,
    Failures,
    Oversized,
    UnlistedDeletions,
    AbandonedPages,
    LostReplicas,
}

const COUNTERS: [(Counter, &str, &str); 7] = [
    (Counter::Records, "records_total", "Records delivered."),
    (
        Counter::Bytes,
        "bytes_total",
        "Bytes of their keys and values.",
    ),
    (
        Counter::Failures,
        "failures_total",
        "Attempts that found the sink unavailable.",
    ),
    (
        Counter::Oversized,
        "oversized_records_total",
        "Records delivered with only their keys.",
    ),
    (
        Counter::UnlistedDeletions,
        "unlisted_deletions_total",
        "Deletions and truncations that did not list their rows.",
    ),
    (
        Counter::AbandonedPages,
        "abandoned_pages_total",
        "Pages abandoned because another process may have the streams.",
    ),
    (
        Counter::LostReplicas,
        "lost_replicas_total",
        "Reports that a node may have lost unpublished changes.",
    ),
];

#[derive(Default)]
pub(super) struct Metrics(Mutex<State>);

#[derive(Default)]
struct State {
    counts: BTreeMap<Counter, u64>,
    /// About the time of publication of the oldest change that is known to be undelivered.
    waiting_since: Option<SystemTime>,
    last_page_at: Option<SystemTime>,
}

fn first_publication(page: &ChangePage) -> Option<SystemTime> {
    let times = page.events.iter().filter_map(|event| match event {
        ChangeEvent::Change(change) => Some(change.time),
        _ => None,
    });
    times.min()
}

impl Metrics {
    pub(super) fn add(&self, counter: Counter, count: u64) {
        *lock(&self.0).counts.entry(counter).or_default() += count;
    }

    pub(super) fn count(&self, counter: Counter) -> u64 {
        lock(&self.0).counts.get(&counter).copied().unwrap_or(0)
    }

    pub(super) fn begin_page(&self, page: &ChangePage) {
        if let Some(time) = first_publication(page) {
            lock(&self.0).waiting_since = Some(time);
        }
    }

    pub(super) fn end_page(&self, page: &ChangePage) {
        let mut state = lock(&self.0);
        state.last_page_at = Some(SystemTime::now());
        if page.is_caught_up {
            state.waiting_since = None;
        }
    }

    fn text(&self, now: SystemTime) -> String {
        let mut text = String::new();
        let mut add = |name: &str, kind: &str, help: &str, value: f64| {
            let name = format!("quorate_sink_{name}");
            writeln!(
                text,
                "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}"
            )
            .expect("a string accepts all text");
        };
        for (counter, name, help) in COUNTERS {
            add(name, "counter", help, self.count(counter) as f64);
        }
        let state = lock(&self.0);
        let lag = state
            .waiting_since
            .and_then(|time| now.duration_since(time).ok());
        let help = "Age of the changes that are being delivered.";
        add(
            "lag_seconds",
            "gauge",
            help,
            lag.unwrap_or_default().as_secs_f64(),
        );
        let last = state
            .last_page_at
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let help = "Time of the last page, which may have been empty, or 0 before the first.";
        add(
            "last_page_timestamp_seconds",
            "gauge",
            help,
            last.unwrap_or_default().as_secs_f64(),
        );
        text
    }
}

/// Serves `/metrics` until the process exits.
pub(super) fn serve(address: SocketAddr, metrics: Arc<Metrics>) -> anyhow::Result<()> {
    let socket =
        TcpListener::bind(address).with_context(|| format!("cannot serve metrics on {address}"))?;
    note(&format!("serving metrics on {}", socket.local_addr()?));
    let listener = Listener {
        socket,
        identity: None,
    };
    quorate_http::start(listener, move |request: HttpRequest| {
        std::future::ready(match request.require_get() {
            Err(refusal) => refusal,
            Ok(()) if request.path == "/metrics" => Page::new(
                StatusCode::OK,
                "text/plain; version=0.0.4; charset=utf-8",
                metrics.text(SystemTime::now()),
            ),
            Ok(()) => Page::plain(StatusCode::NOT_FOUND, "not found: use /metrics\n"),
        })
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn lag_grows_while_a_page_is_undelivered() {
        let metrics = Metrics::default();
        metrics.add(Counter::Records, 3);
        lock(&metrics.0).waiting_since = Some(UNIX_EPOCH);
        let text = metrics.text(UNIX_EPOCH + Duration::from_secs(90));
        assert!(text.contains("\nquorate_sink_records_total 3\n"), "{text}");
        assert!(text.contains("\nquorate_sink_lag_seconds 90\n"), "{text}");
    }
}
