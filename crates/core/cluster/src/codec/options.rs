//! The encoding of table options: fixed fields, then a [tagged list](super::tagged).
//!
//! Before [`Level::TAGGED_LISTS`] there is no list, and each of the first three tagged options extends a boolean.

use super::feeds::check_streams;
use super::tagged::{Tagged, tagged_fields};
use super::wire::{Coded, Reader, Writer, read_extended, write_extended};
use super::{CorruptMetadata, corrupt};
use crate::{
    FeedImages, FeedOptions, Level, RateLimit, ReadRepair, SpeculativeRetry, TableOptions,
};

// A new option takes the next tag. It must be refused until the cluster has the format level that introduces it.
tagged_fields!(TableOptions, "table option" {
    1 => consistency,
    2 => per_partition_rate_limit,
    3 => transactional_mode,
    4 => cdc_datacenter,
    5 => cdc_images,
});

impl Coded for TableOptions {
    fn write(&self, out: &mut Writer) {
        self.additional_write_policy.write(out);
        write_flag(self.allow_auto_snapshot, &self.transactional_mode, out);
        self.bloom_filter_fp_chance.write(out);
        self.caching.write(out);
        write_flag(self.cdc.is_some(), &self.per_partition_rate_limit, out);
        if let Some(feed) = &self.cdc {
            feed.write(out);
        }
        self.comment.write(out);
        self.compaction.write(out);
        self.compression.write(out);
        self.memtable.write(out);
        self.crc_check_chance.write(out);
        self.default_time_to_live.write(out);
        self.extensions.write(out);
        self.gc_grace_seconds.write(out);
        write_flag(self.incremental_backups, &self.consistency, out);
        self.max_index_interval.write(out);
        self.memtable_flush_period_in_ms.write(out);
        self.min_index_interval.write(out);
        self.read_repair.write(out);
        self.speculative_retry.write(out);
        if out.level() >= Level::TAGGED_LISTS {
            self.write_tagged(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let additional_write_policy = Coded::read(reader)?;
        let (allow_auto_snapshot, transactional_mode) = read_flag(reader)?;
        let bloom_filter_fp_chance = Coded::read(reader)?;
        let caching = Coded::read(reader)?;
        let (has_feed, per_partition_rate_limit) = read_flag(reader)?;
        let cdc = has_feed.then(|| FeedOptions::read(reader)).transpose()?;
        cdc.map_or(Ok(()), |feed| check_streams(feed.streams))?;
        let comment = Coded::read(reader)?;
        let compaction = Coded::read(reader)?;
        let compression = Coded::read(reader)?;
        let memtable = Coded::read(reader)?;
        let crc_check_chance = Coded::read(reader)?;
        let default_time_to_live = Coded::read(reader)?;
        let extensions = Coded::read(reader)?;
        let gc_grace_seconds = Coded::read(reader)?;
        let (incremental_backups, consistency) = read_flag(reader)?;
        let mut options = Self {
            additional_write_policy,
            allow_auto_snapshot,
            bloom_filter_fp_chance,
            caching,
            cdc,
            cdc_datacenter: None,
            cdc_images: FeedImages::default(),
            comment,
            compaction,
            compression,
            consistency,
            memtable,
            crc_check_chance,
            default_time_to_live,
            extensions,
            gc_grace_seconds,
            incremental_backups,
            max_index_interval: Coded::read(reader)?,
            memtable_flush_period_in_ms: Coded::read(reader)?,
            min_index_interval: Coded::read(reader)?,
            per_partition_rate_limit,
            read_repair: Coded::read(reader)?,
            speculative_retry: Coded::read(reader)?,
            transactional_mode,
        };
        if reader.level() >= Level::TAGGED_LISTS {
            options.read_tagged(reader)?;
        }
        Ok(options)
    }
}

/// Writes a boolean, with the option that extends it at the levels that have no tagged list.
fn write_flag<T: Coded + Default + PartialEq>(flag: bool, option: &T, out: &mut Writer) {
    if out.level() >= Level::TAGGED_LISTS {
        flag.write(out);
    } else {
        write_extended(flag, option, out);
    }
}

/// Reads [`write_flag`].
fn read_flag<T: Coded + Default + PartialEq>(
    reader: &mut Reader<'_>,
) -> Result<(bool, T), CorruptMetadata> {
    if reader.level() >= Level::TAGGED_LISTS {
        Ok((bool::read(reader)?, T::default()))
    } else {
        read_extended(reader)
    }
}

impl Coded for RateLimit {
    fn write(&self, out: &mut Writer) {
        self.to_map().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Self::from_map(&Coded::read(reader)?).map_err(CorruptMetadata)
    }
}

impl Coded for SpeculativeRetry {
    fn write(&self, out: &mut Writer) {
        self.text().to_owned().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let text = String::read(reader)?;
        Self::parse(&text).or_else(|refused| corrupt(refused.to_string()))
    }
}

impl Coded for ReadRepair {
    fn write(&self, out: &mut Writer) {
        (*self == Self::Blocking).write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok(if bool::read(reader)? {
            Self::Blocking
        } else {
            Self::None
        })
    }
}
