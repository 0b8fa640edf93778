//! The encoding of change feeds and of the `cdc` option.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{EarlierTtl, Feed, FeedChange, FeedImages, FeedMetadata, FeedOptions, Level, Preimage};
use quorate_data::change::FeedId;

/// The times of the feeds follow the other fields, if any feed has one. The section must therefore end its input.
impl Coded for FeedMetadata {
    fn write(&self, out: &mut Writer) {
        self.is_used.write(out);
        self.generation_millis.write(out);
        self.by_table.write(out);
        self.departed.write(out);
        if self.by_table.values().any(has_times) {
            for feed in self.by_table.values() {
                feed.id.began_micros.write(out);
                feed.earlier_ttls.write(out);
                feed.id_watermark.write(out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let mut feeds = Self {
            is_used: Coded::read(reader)?,
            generation_millis: Coded::read(reader)?,
            by_table: Coded::read(reader)?,
            departed: Coded::read(reader)?,
        };
        if reader.level() >= Level::FEED_TIMES && reader.peek().is_some() {
            for feed in feeds.by_table.values_mut() {
                feed.id.began_micros = Coded::read(reader)?;
                feed.earlier_ttls = Coded::read(reader)?;
                feed.id_watermark = Coded::read(reader)?;
            }
            if !feeds.by_table.values().any(has_times) {
                return corrupt("the times of the change feeds are empty");
            }
        }
        Ok(feeds)
    }
}

fn has_times(feed: &Feed) -> bool {
    feed.id.began_micros.is_some() || !feed.earlier_ttls.is_empty() || feed.id_watermark > 0
}

/// A feed without its times.
impl Coded for Feed {
    fn write(&self, out: &mut Writer) {
        self.id.epoch.write(out);
        self.id.streams.write(out);
        self.id.salt.write(out);
        self.log.write(out);
        self.losses.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok(Self {
            id: FeedId {
                epoch: Coded::read(reader)?,
                streams: Coded::read(reader)?,
                salt: Coded::read(reader)?,
                began_micros: None,
            },
            log: Coded::read(reader)?,
            losses: Coded::read(reader)?,
            earlier_ttls: Vec::new(),
            id_watermark: 0,
        })
    }
}

coded_struct!(EarlierTtl {
    ttl_secs,
    until_micros
});
coded_struct!(FeedOptions { ttl_secs, streams });
coded_struct!(FeedImages {
    preimage,
    postimage
});

coded_enum!(Preimage, "preimage setting" {
    0 => Off {},
    1 => Written {},
    2 => Full {},
});

coded_enum!(FeedChange, "feed change" {
    73 => BeginGeneration { millis },
    74 => RecordLoss { host, tables },
    75 => EndDeparture { host, has_handed_over },
    86 => RaiseIdWatermarks { watermarks },
});

pub(super) fn check(feeds: &FeedMetadata) -> Result<(), CorruptMetadata> {
    feeds
        .by_table
        .values()
        .try_for_each(|feed| check_streams(feed.id.streams))
}

pub(super) fn check_streams(streams: u8) -> Result<(), CorruptMetadata> {
    if FeedOptions::allows_streams(streams) {
        Ok(())
    } else {
        corrupt(format!("a change feed has {streams} streams"))
    }
}
