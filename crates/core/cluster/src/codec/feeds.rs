//! The encoding of change feeds and of the `cdc` option.

use super::consistency::{read_extended, write_extended};
use super::wire::{Coded, Reader, coded_enum, coded_struct};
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

/// A field that is stored as a boolean, together with an extension.
pub(super) trait Flag: Sized {
    fn write_with<T: Coded + Default + PartialEq>(self, extension: &T, out: &mut Vec<u8>);
    fn read_with<T: Coded + Default + PartialEq>(
        reader: &mut Reader<'_>,
    ) -> Result<(Self, T), CorruptMetadata>;
}

impl Flag for bool {
    fn write_with<T: Coded + Default + PartialEq>(self, extension: &T, out: &mut Vec<u8>) {
        write_extended(self, extension, out);
    }

    fn read_with<T: Coded + Default + PartialEq>(
        reader: &mut Reader<'_>,
    ) -> Result<(Self, T), CorruptMetadata> {
        read_extended(reader)
    }
}

/// Before level 5, `cdc` was a boolean that was always false.
impl Flag for Option<FeedOptions> {
    fn write_with<T: Coded + Default + PartialEq>(self, extension: &T, out: &mut Vec<u8>) {
        write_extended(self.is_some(), extension, out);
        if let Some(options) = self {
            options.write(out);
        }
    }

    fn read_with<T: Coded + Default + PartialEq>(
        reader: &mut Reader<'_>,
    ) -> Result<(Self, T), CorruptMetadata> {
        let (is_enabled, extension) = read_extended(reader)?;
        let options = is_enabled.then(|| FeedOptions::read(reader)).transpose()?;
        options.map_or(Ok(()), |options| check_streams(options.streams))?;
        Ok((options, extension))
    }
}

pub(super) fn check(metadata: &Metadata) -> Result<(), CorruptMetadata> {
    metadata
        .feeds
        .by_table
        .values()
        .try_for_each(|feed| check_streams(feed.id.streams))
}

fn check_streams(streams: u8) -> Result<(), CorruptMetadata> {
    if FeedOptions::allows_streams(streams) {
        Ok(())
    } else {
        corrupt(format!("a change feed has {streams} streams"))
    }
}
