//! Sets up logging to standard error, as text or JSON, and counts warnings, errors and panics for
//! the metrics.

use anyhow::Context;
use std::panic;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, layer};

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

/// Starts logging.
pub(crate) fn start(format: &str, filter: &str) -> anyhow::Result<()> {
    let filter = EnvFilter::try_new(filter).context("invalid log_filter")?;
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .log_internal_errors(true);
    let lines = if format == "json" {
        lines.json().boxed()
    } else {
        let is_terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
        lines.with_ansi(is_terminal).boxed()
    };
    let all = tracing_subscriber::registry().with(filter).with(Counting);
    all.with(lines)
        .try_init()
        .context("cannot initialize logging")?;
    let previous_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panicked| {
        PANICS.fetch_add(1, Relaxed);
        previous_hook(panicked);
    }));
    Ok(())
}
