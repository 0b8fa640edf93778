//! Parses argument values: durations, backup names and replication maps.

use crate::Tables;
use quorate_client::proto;
use std::collections::BTreeMap;
use std::str::FromStr;

/// An invalid argument, or an invalid combination of arguments.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArgumentError {
    #[error("expected a positive whole number and a unit (s, m, h, d or w), such as 24h")]
    Duration,
    #[error("the duration is too long")]
    DurationOverflow,
    #[error(
        "expected a valid date and time with its UTC offset, such as 2026-05-04T13:30:00Z or '2026-05-04 15:30:00+02:00'"
    )]
    Time,
    #[error("expected REPOSITORY or REPOSITORY/ID, got '{0}'")]
    BackupName(String),
    #[error("expected REPOSITORY/ID, got '{0}'")]
    BackupId(String),
    #[error("expected KEYSPACE or KEYSPACE.TABLE, got '{0}'")]
    Tables(String),
    #[error("expected a CQL map, such as \"{{'class': 'NetworkTopologyStrategy', 'dc1': 3}}\"")]
    Replication,
    #[error("the key '{0}' appears twice")]
    DuplicateKey(String),
    #[error("name either a backup or --snapshot, not both")]
    TwoSources,
    #[error("--as needs the KEYSPACE or KEYSPACE.TABLE to restore")]
    NothingToRename,
    #[error("a keyspace cannot be restored as a table; give --as a keyspace name")]
    KeyspaceAsTable,
}

pub(super) fn selection(Tables { keyspace, table }: Tables) -> proto::TableSelection {
    proto::TableSelection { keyspace, table }
}

/// Parses a duration such as `7d`.
pub(crate) fn parse_seconds(text: &str) -> Result<u32, ArgumentError> {
    let (digits, unit) = split_digits(text);
    let unit_secs = match unit {
        "s" => 1,
        "m" | "min" => 60,
        "h" => 3_600,
        "d" => 86_400,
        "w" => 604_800,
        _ => return Err(ArgumentError::Duration),
    };
    if digits.bytes().all(|digit| digit == b'0') {
        return Err(ArgumentError::Duration);
    }
    let count = digits.parse::<u32>().ok();
    count
        .and_then(|count| count.checked_mul(unit_secs))
        .ok_or(ArgumentError::DurationOverflow)
}

/// Parses a time with a UTC offset into milliseconds since 1970.
pub(super) fn parse_time(text: &str) -> Result<u64, ArgumentError> {
    let time: jiff::Timestamp = text.parse().map_err(|_| ArgumentError::Time)?;
    time.as_millisecond()
        .try_into()
        .map_err(|_| ArgumentError::Time)
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// A backup, written as `REPOSITORY[/ID]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupName {
    pub(super) repository: String,
    /// The backup's ID, or `None` for the newest.
    pub(super) id: Option<String>,
}

impl FromStr for BackupName {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let (repository, id) = text
            .split_once('/')
            .map_or((text, None), |(repository, id)| (repository, Some(id)));
        if repository.is_empty() || id.is_some_and(|id| id.is_empty() || id.contains('/')) {
            return Err(ArgumentError::BackupName(text.to_owned()));
        }
        Ok(Self {
            repository: repository.to_owned(),
            id: id.map(str::to_owned),
        })
    }
}

/// A backup that must be written as `REPOSITORY/ID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupId {
    pub(super) repository: String,
    pub(super) id: String,
}

impl FromStr for BackupId {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        match text.parse::<BackupName>() {
            Ok(BackupName {
                repository,
                id: Some(id),
            }) => Ok(Self { repository, id }),
            Ok(_) | Err(_) => Err(ArgumentError::BackupId(text.to_owned())),
        }
    }
}

/// A CQL map of strings and whole numbers with at least one entry. The node validates its contents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replication(pub(super) BTreeMap<String, String>);

impl FromStr for Replication {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let (mut map, mut rest) = (BTreeMap::new(), text.trim());
        while map.is_empty() || rest != "}" {
            let separator = if map.is_empty() { '{' } else { ',' };
            let key = take_literal(&mut rest, separator).ok_or(ArgumentError::Replication)?;
            let value = take_literal(&mut rest, ':').ok_or(ArgumentError::Replication)?;
            if map.insert(key.clone(), value).is_some() {
                return Err(ArgumentError::DuplicateKey(key));
            }
        }
        Ok(Self(map))
    }
}

/// Consumes a separator, then a quoted string or a number with the whitespace around it.
fn take_literal(input: &mut &str, separator: char) -> Option<String> {
    let mut rest = input.strip_prefix(separator)?.trim_start();
    let (digits, after) = split_digits(rest);
    if !digits.is_empty() {
        *input = after.trim_start();
        return Some(digits.to_owned());
    }
    // A doubled quote ends one part and begins the next.
    let mut parts = Vec::new();
    while let Some(quoted) = rest.strip_prefix('\'') {
        let (part, after) = quoted.split_once('\'')?;
        parts.push(part);
        rest = after;
    }
    *input = rest.trim_start();
    (!parts.is_empty()).then(|| parts.join("'"))
}
