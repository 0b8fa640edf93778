//! The encoding of change feeds and of the `cdc` option.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{Feed, FeedChange, FeedMetadata, FeedOptions, Metadata};
use quorate_data::change::FeedId;

coded_struct!(FeedMetadata {
    is_used,
    generation_millis,
    by_table,
    departed
});
coded_struct!(Feed { id, log, losses });
coded_struct!(FeedId {
    epoch,
    streams,
    salt
});
coded_struct!(FeedOptions { ttl_secs, streams });

coded_enum!(FeedChange, "feed change" {
    73 => BeginGeneration { millis },
    74 => RecordLoss { host, tables },
    75 => EndDeparture { host, has_handed_over },
});

pub(super) fn check(metadata: &Metadata) -> Result<(), CorruptMetadata> {
    metadata
        .feeds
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
