//! The text in which clients hold the cursor of a change feed. It is encrypted if it contains a masked key.

use bytes::Bytes;
use quorate_cluster::{Metadata, TableSchema};
use quorate_feed::{Cursor, FeedError, SealedCursor};
use quorate_query::seal::{Purpose, Sealer, UnsealError, unseal};
use quorate_types::RequestError;

/// Returns the text of a cursor in the feed of `table`. `metadata` must be at least as new as that schema.
pub fn encode_cursor(metadata: &Metadata, table: &TableSchema, cursor: &Cursor) -> String {
    match Sealer::of(metadata, table) {
        Some(sealer) if cursor.has_keys() => SealedCursor {
            table: table.id,
            sealed: sealer.seal(Purpose::Cursor, &cursor.to_binary()).into(),
        }
        .encode(),
        _ => cursor.encode(),
    }
}

/// Reads [`encode_cursor`].
pub fn decode_cursor(metadata: &Metadata, text: &str) -> Result<Cursor, FeedError> {
    let Some(SealedCursor { table, sealed }) = SealedCursor::decode(text) else {
        let cursor = Cursor::decode(text)?;
        // A forged position would be a condition on the masked column.
        if cursor.has_keys() && metadata.protection.is_always_sealed(cursor.table) {
            return Err(FeedError::MalformedCursor);
        }
        return Ok(cursor);
    };
    match unseal(metadata, table, Purpose::Cursor, &sealed) {
        Ok(plain) => Cursor::from_binary(&Bytes::from(plain)),
        Err(UnsealError::Foreign) => Err(FeedError::ForeignCursor),
        Err(UnsealError::Behind(epoch)) => Err(RequestError::Overloaded(format!(
            "this node does not have metadata epoch {epoch} yet; retry, or use another node"
        ))
        .into()),
    }
}
