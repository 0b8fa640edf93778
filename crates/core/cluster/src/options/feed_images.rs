//! The settings `preimage` and `postimage` of the `cdc` option.

use super::Property;

/// The images of rows that the changes of a feed have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FeedImages {
    /// The row before the change.
    pub preimage: Preimage,
    /// Whether they have the row after the change.
    pub postimage: bool,
}

/// The values of the setting `preimage`. Only the log table distinguishes the last two.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Preimage {
    /// `false`.
    #[default]
    Off,
    /// `true`: the columns that the change writes.
    Written,
    /// `'full'`: all columns.
    Full,
}

impl Preimage {
    pub(super) fn parse(value: &str) -> Option<Self> {
        if value.eq_ignore_ascii_case("full") {
            return Some(Self::Full);
        }
        let is_on = Property::bare(value).boolean("preimage").ok()?;
        Some(if is_on { Self::Written } else { Self::Off })
    }
}

impl FeedImages {
    /// Returns whether changes have the row from before them.
    pub const fn has_before(self) -> bool {
        !matches!(self.preimage, Preimage::Off)
    }

    /// Returns whether writes must read their rows.
    pub const fn is_enabled(self) -> bool {
        self.has_before() || self.postimage
    }

    /// Returns the names and values of the settings that differ from their defaults.
    pub fn settings(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let preimage = match self.preimage {
            Preimage::Off => None,
            Preimage::Written => Some(("preimage", "true")),
            Preimage::Full => Some(("preimage", "full")),
        };
        let postimage = self.postimage.then_some(("postimage", "true"));
        postimage.into_iter().chain(preimage)
    }
}
