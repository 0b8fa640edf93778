//! The log filter, which an operator can replace for a limited time.

use super::unix_millis;
use quorate_diagnostics::logs::{LogFilter, abbreviate};
use quorate_types::sync::lock;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::{EnvFilter, Registry, reload};

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
const FILTER_BYTES_MAX: usize = 1 << 10;
const DURATIONS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(7 * 24);

/// A handle to the filter of a subscriber.
#[derive(Clone)]
pub(super) struct ReloadableFilter {
    handle: reload::Handle<EnvFilter, Registry>,
    state: Arc<Mutex<FilterState>>,
}

struct FilterState {
    current: LogFilter,
    /// The task that restores the configured filter.
    expiry: Option<AbortHandle>,
}

impl ReloadableFilter {
    /// Returns the layer that applies the `log_filter` setting, and its handle.
    pub(super) fn new(
        configured: &str,
    ) -> anyhow::Result<(reload::Layer<EnvFilter, Registry>, Self)> {
        let (layer, handle) = reload::Layer::new(parse(configured)?);
        let current = LogFilter {
            filter: configured.to_owned(),
            configured: configured.to_owned(),
            expires_ms: None,
        };
        let state = Arc::new(Mutex::new(FilterState {
            current,
            expiry: None,
        }));
        Ok((layer, Self { handle, state }))
    }

    pub(super) fn current(&self) -> LogFilter {
        lock(&self.state).current.clone()
    }

    /// Applies `filter` for `duration`.
    pub(super) fn set(&self, filter: &str, duration: Duration) -> Result<LogFilter, String> {
        let filter = normalize(filter)?;
        if !DURATIONS.contains(&duration) {
            return Err(
                "the duration of a log filter must be between 1 second and 7 days".to_owned(),
            );
        }
        let runtime = Handle::try_current().map_err(|error| error.to_string())?;
        // The new filter may hide this message.
        tracing::info!(
            filter,
            seconds = duration.as_secs(),
            "changing the log filter"
        );
        let mut state = lock(&self.state);
        self.install(&mut state, filter)?;
        state.current.expires_ms = Some(unix_millis() + duration.as_millis() as u64);
        state.expiry = Some(runtime.spawn(self.clone().expire(duration)).abort_handle());
        Ok(state.current.clone())
    }

    /// Applies the configured filter again.
    pub(super) fn reset(&self) -> Result<LogFilter, String> {
        self.restore(&mut lock(&self.state))
    }

    async fn expire(self, duration: Duration) {
        tokio::time::sleep(duration).await;
        let mut state = lock(&self.state);
        // Another filter may have been set while this task waited for the lock.
        if state.expiry.as_ref().map(AbortHandle::id) == Some(tokio::task::id())
            && let Err(error) = self.restore(&mut state)
        {
            tracing::error!(
                error,
                "failed to restore the log filter; the temporary filter still applies"
            );
        }
    }

    fn restore(&self, state: &mut FilterState) -> Result<LogFilter, String> {
        let configured = state.current.configured.clone();
        self.install(state, configured)?;
        tracing::info!(
            filter = state.current.filter,
            "restored the configured log filter"
        );
        Ok(state.current.clone())
    }

    fn install(&self, state: &mut FilterState, filter: String) -> Result<(), String> {
        let parsed = parse(&filter).map_err(|error| format!("invalid log filter: {error}"))?;
        self.handle
            .reload(parsed)
            .map_err(|error| error.to_string())?;
        if let Some(expiry) = state.expiry.take() {
            expiry.abort();
        }
        state.current.filter = filter;
        state.current.expires_ms = None;
        Ok(())
    }
}

/// Parses a filter. `quorate::MODULE` selects `quorate_server::MODULE`, because release 0.5 and earlier used that target.
fn parse(filter: &str) -> Result<EnvFilter, ParseError> {
    let directives: Vec<String> = filter
        .split(',')
        .map(|directive| {
            if directive.trim_start().starts_with("quorate:") {
                directive.replacen("quorate", env!("CARGO_CRATE_NAME"), 1)
            } else {
                directive.to_owned()
            }
        })
        .collect();
    EnvFilter::try_new(directives.join(","))
}

/// Validates an operator's filter, and adds the default level `info` if it has none.
///
/// `EnvFilter` would take a misspelled level for a target, and disables every target that a filter does not name.
fn normalize(filter: &str) -> Result<String, String> {
    if filter.len() > FILTER_BYTES_MAX {
        return Err(format!(
            "the log filter is longer than {FILTER_BYTES_MAX} bytes"
        ));
    }
    let is_level = |word: &str| LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word));
    let is_target = |word: &str| {
        !word.is_empty()
            && word
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b':'))
    };
    let mut directives: Vec<&str> = filter.split(',').map(str::trim).collect();
    for directive in &directives {
        let is_valid = match directive.split_once('=') {
            Some((target, level)) => is_target(target) && is_level(level),
            None => is_level(directive),
        };
        if !is_valid {
            return Err(format!(
                "invalid log filter {:?}: expected LEVEL or TARGET=LEVEL, where LEVEL is one of {}",
                abbreviate(directive, 64),
                LEVELS.join(", ")
            ));
        }
    }
    if !directives.iter().copied().any(is_level) {
        directives.insert(0, "info");
    }
    Ok(directives.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[tokio::test]
    async fn targets_of_earlier_releases_select_the_same_messages() {
        let targets = [
            "quorate_server::serve",
            module_path!(),
            "quorate_node::replica",
        ];
        for (text, expected) in [
            ("info,quorate=debug", [true, true, true]),
            ("info,quorate::=debug", [true, true, false]),
            ("info,quorate::serve=debug", [true, false, false]),
            ("info,quorate::telemetry=debug", [false, true, false]),
            ("debug,quorate::serve=off", [false, true, true]),
            ("info,quorate=debug,quorate::=warn", [false, false, true]),
            ("info,quorate_server::serve=debug", [true, false, false]),
        ] {
            let (_layer, filter) = ReloadableFilter::new(text).unwrap();
            let selected = || {
                let applied = filter.handle.with_current(ToString::to_string).unwrap();
                let applied: Targets = applied.parse().unwrap();
                targets.map(|target| applied.would_enable(target, &Level::DEBUG))
            };
            assert_eq!(selected(), expected, "configured: {text}");
            filter.set("off", Duration::from_hours(1)).unwrap();
            assert_eq!(selected(), [false; 3]);
            assert_eq!(filter.reset().unwrap().filter, text);
            assert_eq!(selected(), expected, "restored: {text}");
            let shown = filter.set(text, Duration::from_hours(1)).unwrap();
            assert_eq!(shown.filter, text);
            assert_eq!(selected(), expected, "temporary: {text}");
        }
    }

    #[test]
    fn filter_cannot_disable_the_log_by_accident() {
        assert_eq!(
            normalize("warn, quorate=DEBUG").unwrap(),
            "warn,quorate=DEBUG"
        );
        assert_eq!(
            normalize("quorate_node::replica=trace").unwrap(),
            "info,quorate_node::replica=trace"
        );
        for invalid in [
            "",
            "verbose",
            "info,",
            "quorate=",
            "=info",
            "a[b]=info",
            "a\nb=info",
        ] {
            let message = normalize(invalid).unwrap_err();
            assert!(
                message.contains("expected LEVEL") && !message.contains('\n'),
                "{message}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn filter_expires_after_its_own_duration() {
        let (_layer, filter) = ReloadableFilter::new("warn").unwrap();
        let applied = || filter.handle.with_current(ToString::to_string).unwrap();
        filter.set("trace", Duration::from_secs(10)).unwrap();
        filter.set("debug", Duration::from_secs(30)).unwrap();
        assert!(filter.set("info", Duration::MAX).is_err());
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(applied(), "debug");
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(applied(), "warn");
        assert_eq!(filter.current().expires_ms, None);
    }
}
