//! Translates the source's change data capture into change feeds. They are enabled after the copy, because every copied
//! row would otherwise become a change.

use super::{Row, ddl};
use quorate_cluster::{Level, Property, TableOptions};
use quorate_value::Scalar;
use quorate_value::text::parse_text;
use std::collections::BTreeMap;

type Settings = BTreeMap<String, String>;

/// Returns the statement that enables a table's feed, if the source has one, and the format level that its settings need,
/// if any. Adds the refused settings to `losses`.
pub(super) fn statement(
    keyspace: &str,
    table: &Row,
    losses: &mut Vec<String>,
) -> Option<(String, Option<Level>)> {
    // Cassandra has only the flag, and ScyllaDB only the extension.
    let mut settings = match table.map("extensions").get("cdc") {
        Some(blob) => decode_extension(blob).unwrap_or_else(|| {
            losses.push("its cdc settings cannot be decoded and are ignored".to_owned());
            Settings::new()
        }),
        None => Settings::new(),
    };
    let is_enabled = settings.remove("enabled").as_deref() == Some("true");
    // The flag decides, because earlier releases imported the extension without any effect.
    if !table.value("cdc").as_bool().unwrap_or(is_enabled) {
        return None;
    }
    let mut accepted = Settings::from([("enabled".to_owned(), "true".to_owned())]);
    let mut has_images = false;
    for (name, value) in settings {
        accepted.insert(name.clone(), value);
        let option = BTreeMap::from([("cdc".to_owned(), Property::Map(accepted.clone()))]);
        match TableOptions::default().with(&option) {
            Ok(options) => has_images = options.cdc_images.is_enabled(),
            Err(refused) => {
                losses.push(format!(
                    "the cdc setting {name} is left at its default: {refused}"
                ));
                accepted.remove(&name);
            }
        }
    }
    let cql = format!(
        "ALTER TABLE {} WITH cdc = {}",
        ddl::qualified(keyspace, table.text("table_name")),
        ddl::map_literal(&accepted)
    );
    Some((cql, has_images.then_some(Level::FEED_IMAGES)))
}

/// Decodes a map of strings from a blob literal. The count and the lengths are little-endian 32-bit numbers.
fn decode_extension(blob: &str) -> Option<Settings> {
    let bytes = parse_text(&Scalar::Blob.into(), blob).ok()?;
    let (count, mut rest) = bytes.split_first_chunk()?;
    let mut next_string = || {
        let (length, tail) = rest.split_first_chunk()?;
        let (text, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        rest = tail;
        String::from_utf8(text.to_vec()).ok()
    };
    (0..u32::from_le_bytes(*count))
        .map(|_| Some((next_string()?, next_string()?)))
        .collect()
}
