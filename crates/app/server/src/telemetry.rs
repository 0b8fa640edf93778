//! Sets up logging to standard error, as text or JSON. Keeps the recent messages in memory, and counts warnings,
//! errors and panics for the metrics.

mod escaping;
mod filter;

use anyhow::Context;
use escaping::{EscapedFields, EscapedJson};
use filter::ReloadableFilter;
use quorate_diagnostics::logs::{LogBuffer, LogControl, LogEntry, LogFilter};
use quorate_types::sync::lock;
use std::panic;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, layer};

/// Warnings in the log since the start.
pub(crate) static WARNINGS: AtomicU64 = AtomicU64::new(0);
/// Errors in the log since the start.
pub(crate) static ERRORS: AtomicU64 = AtomicU64::new(0);
/// Panics since the start.
pub(crate) static PANICS: AtomicU64 = AtomicU64::new(0);

/// A tracing layer that counts warnings and errors.
struct Counting;

impl<S: Subscriber> Layer<S> for Counting {
    fn on_event(&self, event: &Event<'_>, _: layer::Context<'_, S>) {
        match *event.metadata().level() {
            Level::ERROR => ERRORS.fetch_add(1, Relaxed),
            Level::WARN => WARNINGS.fetch_add(1, Relaxed),
            _ => return,
        };
    }
}

/// A tracing layer that keeps the recent messages.
struct Buffering(Arc<Mutex<LogBuffer>>);

impl<S: Subscriber> Layer<S> for Buffering {
    fn on_event(&self, event: &Event<'_>, _: layer::Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        // The debug messages of libraries, one for each HTTP/2 frame, would soon evict all others.
        if level > Level::INFO && !target.starts_with("quorate") {
            return;
        }
        let mut message = String::new();
        if EscapedFields
            .format_fields(Writer::new(&mut message), event)
            .is_ok()
        {
            let entry = LogEntry {
                time_ms: unix_millis(),
                level: level.to_string(),
                target: target.to_owned(),
                message,
            };
            lock(&self.0).push(entry);
        }
    }
}

/// A handle to the log of this process.
pub(crate) struct ProcessLog {
    buffer: Arc<Mutex<LogBuffer>>,
    filter: ReloadableFilter,
}

impl LogControl for ProcessLog {
    fn recent(&self) -> Vec<LogEntry> {
        lock(&self.buffer).entries()
    }

    fn filter(&self) -> LogFilter {
        self.filter.current()
    }

    fn set_filter(&self, filter: Option<&str>, duration: Duration) -> Result<LogFilter, String> {
        match filter {
            Some(filter) => self.filter.set(filter, duration),
            None => self.filter.reset(),
        }
    }
}

fn unix_millis() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// Checks the setting `log_filter`, without starting to log.
pub(crate) fn check_filter(filter: &str) -> anyhow::Result<()> {
    ReloadableFilter::new(filter)
        .map(drop)
        .context("invalid log_filter")
}

/// Starts logging.
pub(crate) fn start(format: &str, filter: &str) -> anyhow::Result<ProcessLog> {
    let (filtering, filter) = ReloadableFilter::new(filter).context("invalid log_filter")?;
    let lines = tracing_subscriber::fmt::layer().log_internal_errors(true);
    let lines = if format == "json" {
        lines
            .json()
            .with_writer(|| EscapedJson(std::io::stderr()))
            .boxed()
    } else {
        let is_terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
        lines
            .fmt_fields(EscapedFields)
            .with_writer(std::io::stderr)
            .with_ansi(is_terminal)
            .boxed()
    };
    let buffer = Arc::default();
    tracing_subscriber::registry()
        .with(filtering)
        .with(Counting)
        .with(Buffering(Arc::clone(&buffer)))
        .with(lines)
        .try_init()
        .context("cannot initialize logging")?;
    let previous_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panicked| {
        PANICS.fetch_add(1, Relaxed);
        previous_hook(panicked);
    }));
    Ok(ProcessLog { buffer, filter })
}
