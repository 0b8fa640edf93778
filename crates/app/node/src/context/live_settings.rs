//! The effective values of the live settings: the cluster's value if there is one, and otherwise the node's.
//!
//! Live timeouts set the deadlines of client requests. Internal work, such as hint delivery, batch replay, barriers and
//! view builds, keeps the timeouts of [`NodeConfig`], so a short live timeout cannot stop it.

use super::cluster::ClusterView;
use crate::{NodeConfig, World};
use futures_util::future::{Either, select};
use quorate_cluster::{Guardrail, Metadata, Setting, Violation};
use quorate_diagnostics::rate_limit::RateLimiter;
use quorate_diagnostics::settings::{SettingReport, SettingSource};
use quorate_engine::prelude::*;
use quorate_request::start_within;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tokio::sync::Notify;

/// The effective values, and the state of the guardrails that they control.
pub(crate) struct LiveSettings<W: World> {
    world: W,
    config: Arc<NodeConfig>,
    cluster: Arc<ClusterView>,
    values: [AtomicU64; Setting::COUNT],
    has_guardrails: AtomicBool,
    changed: Notify,
    /// The numbers of warnings and rejections of each guardrail.
    violations: [[AtomicU64; 2]; Guardrail::ALL.len()],
    rate_limiter: RateLimiter,
}

fn effective_value(setting: Setting, config: &NodeConfig, metadata: &Metadata) -> u64 {
    match (metadata.settings.get(setting), setting) {
        (None, _) => config.local_value(setting),
        // A request that outlasted the purge delay could write a deleted row back by read repair.
        (Some(stored), Setting::ReadTimeout | Setting::RangeTimeout | Setting::WriteTimeout) => {
            stored.value.min(config.purge_delay.as_millis() as u64 / 2)
        }
        (Some(stored), _) => stored.value,
    }
}

/// Returns the report of a setting that has no cluster value.
fn local_report(name: &str, local: String, default: String) -> SettingReport {
    SettingReport {
        name: name.to_owned(),
        value: local.clone(),
        source: if local == default {
            SettingSource::Default
        } else {
            SettingSource::Local
        },
        local,
        default,
        ..SettingReport::default()
    }
}

impl<W: World> LiveSettings<W> {
    pub(super) fn new(world: &W, config: &Arc<NodeConfig>, cluster: &Arc<ClusterView>) -> Self {
        let live = Self {
            world: world.clone(),
            config: config.clone(),
            cluster: cluster.clone(),
            values: Setting::ALL.map(|_| AtomicU64::new(0)),
            has_guardrails: AtomicBool::new(false),
            changed: Notify::new(),
            violations: Default::default(),
            rate_limiter: RateLimiter::default(),
        };
        live.update(&cluster.peek());
        live
    }

    /// Recomputes the values for new metadata.
    pub(super) fn update(&self, metadata: &Metadata) {
        let mut has_changed = false;
        for (setting, slot) in Setting::ALL.into_iter().zip(&self.values) {
            let value = effective_value(setting, &self.config, metadata);
            has_changed |= slot.swap(value, Relaxed) != value;
        }
        self.world.engine().limit_read_waits(
            start_within(self.duration(Setting::ReadTimeout)),
            start_within(self.duration(Setting::RangeTimeout)),
        );
        let has_guardrails = Guardrail::ALL
            .into_iter()
            .any(|guardrail| self.is_configured(guardrail));
        self.has_guardrails.store(
            has_guardrails || metadata.keyspaces.has_rate_limits(),
            Relaxed,
        );
        if has_changed {
            self.changed.notify_waiters();
        }
    }

    #[inline]
    pub(crate) fn get(&self, setting: Setting) -> u64 {
        self.values
            .get(setting as usize)
            .map_or(0, |value| value.load(Relaxed))
    }

    #[inline]
    pub(crate) fn duration(&self, setting: Setting) -> Duration {
        Duration::from_millis(self.get(setting))
    }

    pub(crate) const fn rate_limiter(&self) -> &RateLimiter {
        &self.rate_limiter
    }

    /// Returns the period of background repair, or `None` if it is disabled.
    pub(crate) fn repair_interval(&self) -> Option<Duration> {
        Some(self.duration(Setting::RepairInterval)).filter(|interval| !interval.is_zero())
    }

    /// Returns whether any guardrail differs from its default, or any table has a rate limit.
    #[inline]
    pub(crate) fn has_guardrails(&self) -> bool {
        self.has_guardrails.load(Relaxed)
    }

    /// Returns whether a setting of this guardrail differs from its default.
    pub(crate) fn is_configured(&self, guardrail: Guardrail) -> bool {
        let mut settings = guardrail.settings().into_iter().flatten();
        settings.any(|setting| self.get(setting) != setting.default_value())
    }

    #[inline]
    pub(crate) fn violation(&self, guardrail: Guardrail, observed: u64) -> Option<Violation> {
        guardrail.check(observed, |setting| self.get(setting))
    }

    pub(crate) fn count_violation(&self, guardrail: Guardrail, is_rejected: bool) {
        if let Some([warned, rejected]) = self.violations.get(guardrail as usize) {
            let count = if is_rejected { rejected } else { warned };
            count.fetch_add(1, Relaxed);
        }
    }

    /// Returns the number of violations by the guardrail's name and the action, `warn` or `fail`.
    pub(crate) fn violation_counts(&self) -> impl Iterator<Item = ([&'static str; 2], u64)> {
        Guardrail::ALL.into_iter().zip(&self.violations).flat_map(
            |(guardrail, [warned, rejected])| {
                [
                    ([guardrail.name(), "warn"], warned.load(Relaxed)),
                    ([guardrail.name(), "fail"], rejected.load(Relaxed)),
                ]
            },
        )
    }

    /// Waits until a setting no longer has the value `seen`.
    pub(crate) async fn wait_for_change(&self, setting: Setting, seen: u64) {
        loop {
            // Create the future before checking, so that no notification is missed.
            let notified = self.changed.notified();
            if self.get(setting) != seen {
                return;
            }
            notified.await;
        }
    }

    /// Returns the longer of the live and the configured write timeout, for work that must allow a client's write
    /// all of its time.
    #[inline]
    pub(crate) fn longer_write_timeout(&self) -> Duration {
        self.config
            .write_timeout
            .max(self.duration(Setting::WriteTimeout))
    }

    /// Extends a wait of the configured write timeout to the longest live one that a coordinator may have used (**LS2**).
    pub(crate) async fn outlast_live_write_timeout(&self) {
        let longest = self.cluster.peek().settings.longest_write_timeout();
        let rest = longest.saturating_sub(self.config.write_timeout);
        if !rest.is_zero() {
            self.world.sleep(rest).await;
        }
    }

    /// Sleeps for `duration` and returns `true`, or returns `false` as soon as a setting differs from `seen`.
    pub(crate) async fn sleep_unless_changed(
        &self,
        duration: Duration,
        setting: Setting,
        seen: u64,
    ) -> bool {
        let changed = pin!(self.wait_for_change(setting, seen));
        let elapsed = pin!(self.world.sleep(duration));
        matches!(select(changed, elapsed).await, Either::Right(_))
    }

    /// Returns the report of one live setting.
    pub(crate) fn setting_report(&self, setting: Setting, metadata: &Metadata) -> SettingReport {
        let local = setting.format(self.config.local_value(setting));
        let mut report = SettingReport {
            live: true,
            description: setting.description().to_owned(),
            ..local_report(
                setting.name(),
                local,
                setting.format(setting.default_value()),
            )
        };
        if let Some(stored) = metadata.settings.get(setting) {
            report.value = setting.format(effective_value(setting, &self.config, metadata));
            report.source = SettingSource::Cluster;
            report.author.clone_from(&stored.author);
            report.changed_at_ms = Some(stored.changed_at_ms);
        }
        report
    }

    /// Returns the reports of all settings, ordered by name.
    pub(crate) fn setting_reports(&self) -> Vec<SettingReport> {
        let (config, metadata) = (&self.config, self.cluster.current_metadata());
        let fixed = config
            .shown_settings
            .iter()
            .filter(|(name, _)| Setting::named(name).is_none());
        let fixed = fixed.map(|(name, value)| {
            let default = config.shown_defaults.get(name).unwrap_or(value);
            SettingReport {
                description: config
                    .shown_descriptions
                    .get(name)
                    .cloned()
                    .unwrap_or_default(),
                ..local_report(name, value.clone(), default.clone())
            }
        });
        let live = Setting::ALL
            .into_iter()
            .map(|setting| self.setting_report(setting, &metadata));
        let mut reports: Vec<_> = fixed.chain(live).collect();
        reports.sort_by(|one, other| one.name.cmp(&other.name));
        reports
    }

    /// Returns the names and effective values of all settings.
    pub(crate) fn shown_settings(&self) -> Vec<(String, String)> {
        self.setting_reports()
            .into_iter()
            .map(|report| (report.name, report.value))
            .collect()
    }
}

/// Returns the text of a warning or an error about a guardrail. `detail` describes the request.
pub(crate) fn violation_message(
    guardrail: Guardrail,
    violation: Violation,
    detail: &str,
) -> String {
    let Violation { setting, limit, .. } = violation;
    format!(
        "Guardrail {} violated: {detail}; {} is {}",
        guardrail.name(),
        setting.name(),
        setting.format(limit)
    )
}

#[cfg(test)]
pub(crate) mod tests;
