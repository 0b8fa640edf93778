//! The `cdc` table option.

use super::{FeedImages, Preimage, Property, TableOptions};
use crate::Refused;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The allowed retention periods, from one minute to 30 days.
const TTL_SECS: RangeInclusive<u32> = 60..=30 * 86_400;

/// The setting that names the datacenter of the log.
const DATACENTER: &str = "datacenter";

/// The settings of a change feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedOptions {
    /// The time for which a published change is kept.
    pub ttl_secs: u32,
    /// The number of streams.
    pub streams: u8,
}

impl Default for FeedOptions {
    fn default() -> Self {
        Self {
            ttl_secs: 86_400,
            streams: 8,
        }
    }
}

impl FeedOptions {
    /// The maximum number of streams.
    pub const STREAMS_MAX: u8 = 64;

    pub(crate) const fn allows_streams(streams: u8) -> bool {
        streams.is_power_of_two() && streams <= Self::STREAMS_MAX
    }

    /// Applies a value of the option. Settings that it omits keep their `current` values, or those in `images`.
    fn parse(
        current: Option<Self>,
        images: &mut FeedImages,
        property: &Property,
    ) -> Result<Option<Self>, Refused> {
        let mut options = current.unwrap_or_default();
        let Property::Map(map) = property else {
            return Ok(property.boolean("cdc")?.then_some(options));
        };
        let mut is_enabled = current.map(|_| true);
        for (name, value) in map {
            let invalid = |rule: &str| {
                Refused::Config(format!(
                    "Invalid value '{value}' for the cdc option '{name}': {rule}"
                ))
            };
            let boolean = Property::bare(value).boolean(name).ok();
            match name.as_str() {
                "enabled" => {
                    is_enabled = Some(boolean.ok_or_else(|| invalid("it must be true or false"))?);
                }
                "ttl" => {
                    options.ttl_secs = value
                        .parse()
                        .ok()
                        .filter(|secs| TTL_SECS.contains(secs))
                        .ok_or_else(|| {
                            invalid("it must be from 60 to 2592000 seconds (30 days)")
                        })?;
                }
                "streams" => {
                    options.streams = value
                        .parse()
                        .ok()
                        .filter(|streams| Self::allows_streams(*streams))
                        .ok_or_else(|| invalid("it must be 1, 2, 4, 8, 16, 32 or 64"))?;
                    if current.is_some_and(|current| current.streams != options.streams) {
                        return Err(invalid(
                            "the streams of a feed cannot be altered; set cdc = false first, which deletes the feed",
                        ));
                    }
                }
                // `TableOptions::set_cdc` stores this.
                DATACENTER => {}
                "preimage" => {
                    images.preimage = Preimage::parse(value)
                        .ok_or_else(|| invalid("it must be true, false or 'full'"))?;
                }
                "postimage" => {
                    images.postimage =
                        boolean.ok_or_else(|| invalid("it must be true or false"))?;
                }
                // ScyllaDB's DESCRIBE lists this default.
                "delta" if value == "full" => {}
                "delta" => return Err(invalid("only 'full' is supported")),
                _ => {
                    return Err(Refused::Config(format!(
                        "Unknown cdc option '{name}'; the options are 'enabled', 'ttl', 'streams', 'preimage', 'postimage' and 'datacenter'"
                    )));
                }
            }
        }
        let is_enabled = is_enabled.ok_or_else(|| {
            Refused::Config(
                "Missing cdc option 'enabled': the table has no change feed yet".to_owned(),
            )
        })?;
        Ok(is_enabled.then_some(options))
    }

    pub(super) fn to_property(
        options: Option<Self>,
        datacenter: Option<&str>,
        images: FeedImages,
    ) -> Property {
        match options {
            Some(options)
                if options != Self::default() || datacenter.is_some() || images.is_enabled() =>
            {
                let mut map = BTreeMap::from([
                    ("enabled".to_owned(), "true".to_owned()),
                    ("streams".to_owned(), options.streams.to_string()),
                    ("ttl".to_owned(), options.ttl_secs.to_string()),
                ]);
                map.extend(datacenter.map(|name| (DATACENTER.to_owned(), name.to_owned())));
                for (name, value) in images.settings() {
                    map.insert(name.to_owned(), value.to_owned());
                }
                Property::Map(map)
            }
            _ => Property::bare(options.is_some()),
        }
    }
}

impl TableOptions {
    /// Applies a value of the `cdc` option.
    pub(super) fn set_cdc(&mut self, property: &Property) -> Result<(), Refused> {
        let mut images = self.cdc_images;
        let options = FeedOptions::parse(self.cdc, &mut images, property)?;
        let datacenter = match property {
            Property::Map(map) => map.get(DATACENTER),
            Property::Text { .. } => None,
        };
        match datacenter {
            _ if options.is_none() => self.cdc_datacenter = None,
            _ if self.cdc.is_none() => self.cdc_datacenter = datacenter.cloned(),
            // The majorities of two datacenters do not intersect, so both could append at the same offset.
            Some(name) if self.cdc_datacenter.as_ref() != Some(name) => {
                return Err(Refused::Config(format!(
                    "Invalid value '{name}' for the cdc option '{DATACENTER}': the datacenter of a feed cannot be altered; set cdc = false first, which deletes the feed"
                )));
            }
            _ => {}
        }
        self.cdc = options;
        self.cdc_images = if options.is_some() {
            images
        } else {
            FeedImages::default()
        };
        Ok(())
    }
}
