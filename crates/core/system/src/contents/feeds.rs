//! Describes change feeds to ScyllaDB's CDC libraries. Streams do not depend on the ring, so the cluster has one permanent
//! *generation* of them.

use crate::Snapshot;
use crate::rows::{TableBuilder, WireValue, bigint, text, text_map, text_set};
use quorate_cluster::{FeedOptions, TableOptions, TableSchema, log_table};

/// Returns whether the rows of this system table need the time of the generation.
pub fn shows_generation(table: &TableSchema) -> bool {
    table.keyspace == "system_distributed" && table.name.starts_with("cdc_")
}

pub(super) fn generations(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    if let Some(millis) = snapshot.metadata.feeds.generation_millis {
        rows.put(&[("key", text("timestamps")), ("time", bigint(millis))]);
    }
}

/// Lists as many streams as any feed can have. Their tokens differ between feeds, so `range_end` only numbers them.
pub(super) fn streams(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    if let Some(millis) = snapshot.metadata.feeds.generation_millis {
        for stream in 0..FeedOptions::STREAMS_MAX {
            rows.put(&[
                ("time", bigint(millis)),
                ("range_end", bigint(stream)),
                ("streams", text_set([log_table::stream_id(stream)])),
            ]);
        }
    }
}

/// Returns the `extensions` of a table. That of a feed is a map of strings with little-endian lengths.
pub(super) fn extensions(options: &TableOptions) -> WireValue {
    let mut extensions = options.extensions.clone();
    if let Some(feed) = options.cdc {
        let ttl = feed.ttl_secs.to_string();
        let mut entries = vec![["enabled", "true"]];
        for (name, value) in options.cdc_images.settings() {
            entries.push([name, value]);
        }
        entries.push(["ttl", ttl.as_str()]);
        let mut encoded = (entries.len() as u32).to_le_bytes().to_vec();
        for string in entries.as_flattened() {
            encoded.extend((string.len() as u32).to_le_bytes());
            encoded.extend(string.bytes());
        }
        extensions.insert("cdc".to_owned(), encoded);
    }
    text_map(&extensions)
}
