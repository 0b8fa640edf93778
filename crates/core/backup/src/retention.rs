//! Retention policies, such as `7d,4w,12m`.

use crate::Summary;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_cluster::Selection;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

/// The units of a rule: backups, hours, days, weeks, months and years.
const UNITS: [&str; 6] = ["", "h", "d", "w", "m", "y"];

/// A list of rules. The rule `7d` keeps the last backup of each of the seven latest days that have one, so a pause in
/// backups never deletes the old ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retention(Vec<(usize, &'static str)>);

/// The text is not a retention policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid retention rule {0:?}: expected a number above 0, alone or followed by h, d, w, m or y, as in 7d,4w,12m"
)]
pub struct InvalidRetention(String);

impl Retention {
    /// Returns the policy `1`.
    pub(crate) fn last_only() -> Self {
        Self(vec![(1, "")])
    }

    /// Returns the IDs of the backups to keep, given all backups in ascending order. These include the backups that a
    /// point-in-time restore to `window_start_secs` or later needs.
    ///
    /// Within each scope, the policy applies to all backups, again to the flawless ones, and again for each table to those
    /// that do not lack it. A backup therefore never displaces one that can restore more.
    pub fn kept_backups<'a>(
        &self,
        backups: &'a [Summary],
        window_start_secs: Option<u32>,
    ) -> BTreeSet<&'a str> {
        let mut by_scope: BTreeMap<String, Vec<&Summary>> = BTreeMap::new();
        for backup in backups {
            by_scope
                .entry(backup.scope.to_string())
                .or_default()
                .push(backup);
        }
        let mut kept = BTreeSet::new();
        for group in by_scope.into_values() {
            let mut keep_among = |counts: &dyn Fn(&Summary) -> bool| {
                let counted: Vec<&Summary> = group
                    .iter()
                    .copied()
                    .filter(|backup| counts(backup))
                    .collect();
                let starts: Vec<u32> = counted.iter().map(|backup| backup.started_secs).collect();
                kept.extend(
                    self.kept(&starts)
                        .into_iter()
                        .filter_map(|index| Some(counted.get(index)?.id.as_str())),
                );
            };
            keep_among(&|_| true);
            keep_among(&Summary::is_flawless);
            let tables: BTreeSet<_> = group.iter().flat_map(|backup| &backup.tables).collect();
            for table in tables {
                if group.iter().any(|backup| backup.lacks(table)) {
                    keep_among(&|backup| !backup.lacks(table));
                }
            }
            if let Some(start) = window_start_secs {
                let first = group
                    .iter()
                    .rposition(|backup| {
                        backup.ended_secs < start && backup.is_sound_base(&backup.scope)
                    })
                    .unwrap_or(0);
                kept.extend(group.iter().skip(first).map(|backup| backup.id.as_str()));
            }
        }
        kept
    }

    /// Returns the indexes of the backups to keep, given their start times in ascending order. The last is always kept.
    fn kept(&self, started_secs: &[u32]) -> BTreeSet<usize> {
        let mut kept = BTreeSet::new();
        for (count, unit) in &self.0 {
            let mut periods = BTreeSet::new();
            let newest_first = started_secs.iter().enumerate().rev();
            let last_of_period = newest_first
                .filter(|(_, secs)| unit.is_empty() || periods.insert(period(**secs, unit)));
            kept.extend(last_of_period.take(*count).map(|(index, _)| index));
        }
        kept
    }
}

/// Returns the earliest start of a backup from which a restore to `oldest_secs` or later could begin. The backups are in
/// order, and each intact one that ended before that time supersedes the earlier ones whose scope it includes.
pub fn log_needed_since(backups: &[Summary], oldest_secs: u32) -> u32 {
    let mut needed: Vec<(Selection, u32)> = Vec::new();
    for backup in backups {
        let scope = backup.scope.clone();
        if backup.ended_secs < oldest_secs && backup.is_sound_base(&backup.scope) {
            needed.retain(|(earlier, _)| !scope.covers(earlier));
        }
        needed.push((scope, backup.started_secs));
    }
    needed
        .into_iter()
        .map(|(_, started)| started)
        .min()
        .unwrap_or(oldest_secs)
}

/// Returns the backup that keeps the log from before `oldest_secs`, if no later backup includes its scope.
pub fn last_backup_holding_log(backups: &[Summary], oldest_secs: u32) -> Option<&Summary> {
    let since = log_needed_since(backups, oldest_secs);
    let index = backups
        .iter()
        .rposition(|backup| backup.started_secs == since && backup.ended_secs < oldest_secs)?;
    let (backup, later) = backups.get(index..)?.split_first()?;
    let is_superseded = later.iter().any(|other| other.scope.covers(&backup.scope));
    (!is_superseded).then_some(backup)
}

/// Returns the number of the UTC period that contains a time. Weeks start on Monday.
fn period(secs: u32, unit: &str) -> i64 {
    let secs = i64::from(secs);
    let date = TimeZone::UTC.to_datetime(Timestamp::from_second(secs).unwrap_or_default());
    match unit {
        "h" => secs / 3_600,
        "d" => secs / 86_400,
        // 1970 began on a Thursday.
        "w" => (secs / 86_400 + 3) / 7,
        "m" => i64::from(date.year()) * 12 + i64::from(date.month()),
        _ => date.year().into(),
    }
}

impl FromStr for Retention {
    type Err = InvalidRetention;

    fn from_str(text: &str) -> Result<Self, InvalidRetention> {
        let rules = text.split(',').map(str::trim).map(|rule| {
            let parsed = UNITS
                .into_iter()
                .find_map(|unit| Some((rule.strip_suffix(unit)?.parse().ok()?, unit)));
            parsed
                .filter(|(count, _)| *count > 0)
                .ok_or_else(|| InvalidRetention(rule.to_owned()))
        });
        rules.collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules: Vec<String> = self
            .0
            .iter()
            .map(|(count, unit)| format!("{count}{unit}"))
            .collect();
        out.write_str(&rules.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_keeps_the_last_backup_of_its_latest_periods() {
        // Two backups a day, from Thursday 1 January to Monday 9 February 1970.
        let times: Vec<u32> = (0..80).map(|half_day| half_day * 43_200).collect();
        let kept = |policy: &str| Vec::from_iter(policy.parse::<Retention>().unwrap().kept(&times));
        assert_eq!(kept("2"), [78, 79]);
        assert_eq!(kept("3d"), [75, 77, 79]);
        assert_eq!(kept("3w"), [63, 77, 79]);
        assert_eq!(kept("1h, 9m, 9y"), [61, 79]);
    }

    #[test]
    fn only_a_backup_of_the_same_tables_releases_the_log() {
        let backups =
            [("x", 10), ("y", 20), ("x.t", 30), ("x", 40), ("", 50)].map(|(scope, secs)| Summary {
                scope: Selection::of_text(scope),
                started_secs: secs,
                ended_secs: secs + 1,
                ..Summary::default()
            });
        assert_eq!(
            [5, 35, 45, 55].map(|oldest| log_needed_since(&backups, oldest)),
            [10, 10, 20, 50]
        );
        let holder = |count: usize, oldest: u32| {
            last_backup_holding_log(backups.get(..count)?, oldest).map(|backup| backup.started_secs)
        };
        assert_eq!(
            [holder(4, 5), holder(4, 35), holder(4, 45), holder(5, 45)],
            [None, None, Some(20), None]
        );
    }

    #[test]
    fn a_backup_never_displaces_one_that_can_restore_more() {
        for (backups, expected) in [
            (&[": k.t", ": k.t", ": -k.t", ": !k.t"][..], "13"),
            (&[": k.t k.u", ": k.t -k.u", ": -k.t k.u"], "012"),
            (&[": k.t", ": -k.t", ": k.t"], "2"),
            (&[": k.t k.dropped", ": k.t"], "1"),
            (&["+k: k.t", "+k: k.u", "+k: k.u"], "02"),
        ] {
            let summaries = Summary::parse_all(backups);
            let kept = "1"
                .parse::<Retention>()
                .unwrap()
                .kept_backups(&summaries, None);
            assert_eq!(String::from_iter(kept), expected, "{backups:?}");
        }
        assert_eq!(
            log_needed_since(&Summary::parse_all(&[": k.t", ": !k.t"]), 9),
            0
        );
    }

    #[test]
    fn a_policy_that_could_keep_nothing_is_rejected() {
        for text in ["", "0", "0d", "d", "7d,", "7x", "-1d"] {
            assert!(text.parse::<Retention>().is_err(), "{text}");
        }
        assert_eq!("3, 7d".parse::<Retention>().unwrap().to_string(), "3,7d");
    }
}
