//! The `transactional_mode` table option.

use crate::{Property, Refused};

/// Determines which statements on a table run as transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TransactionalMode {
    /// The table cannot be used in transactions.
    #[default]
    Off,
    /// All writes run as transactions.
    MixedReads,
    /// All writes run as transactions, and so do reads by partition key.
    Full,
}

impl TransactionalMode {
    /// The name of the option in CQL.
    pub const NAME: &str = "transactional_mode";

    /// The options of Cassandra 6 that have no meaning here, with their defaults. Its DESCRIBE prints them.
    pub(crate) const IGNORED_OPTIONS: [(&str, &str); 2] = [
        ("transactional_migration_from", "none"),
        ("fast_path", "keyspace"),
    ];

    /// Returns the option's value as text.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::MixedReads => "mixed_reads",
            Self::Full => "full",
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Refused> {
        [Self::Off, Self::MixedReads, Self::Full]
            .into_iter()
            .find(|mode| mode.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| {
                Refused::Invalid(format!(
                    "Invalid value '{text}' for transactional_mode: it must be 'off', 'mixed_reads' or 'full'"
                ))
            })
    }

    /// Returns whether a property is one of [`Self::IGNORED_OPTIONS`] with its default value.
    pub(crate) fn is_ignored(name: &str, property: &Property) -> bool {
        Self::IGNORED_OPTIONS.iter().any(|(ignored, default)| {
            *ignored == name && property.text(name).is_ok_and(|text| text == *default)
        })
    }
}
