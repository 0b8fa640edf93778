//! Retention policies, such as `7d,4w,12m`.

use crate::Header;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_cluster::Selection;
use std::collections::BTreeSet;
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
    /// Returns the indexes of the backups to keep, given their start times in ascending order. The last is always kept.
    pub fn kept(&self, started_secs: &[u32]) -> BTreeSet<usize> {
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
/// order, and each one that ended before that time supersedes the earlier ones whose scope it includes.
pub fn log_needed_since(backups: &[Header], oldest_secs: u32) -> u32 {
    let mut needed: Vec<(Selection, u32)> = Vec::new();
    for backup in backups {
        let scope = Selection::of_text(&backup.scope);
        if backup.ended_secs < oldest_secs {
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
            [("x", 10), ("y", 20), ("x.t", 30), ("x", 40), ("", 50)].map(|(scope, secs)| Header {
                scope: scope.to_owned(),
                started_secs: secs,
                ended_secs: secs + 1,
                ..Header::default()
            });
        assert_eq!(
            [5, 35, 45, 55].map(|oldest| log_needed_since(&backups, oldest)),
            [10, 10, 20, 50]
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
