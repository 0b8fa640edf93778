//! The gRPC framing of a `Session` stream. Callers encode their own requests and decode their own responses, so that
//! the tasks of a connection only move bytes.

use crate::proto;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{decode_varint, uint64};

/// The maximum size of a received message, the same as on the server.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The compression flag and the length.
const PREFIX_BYTES: usize = 5;
/// The field number of the ID, in requests and responses.
const ID_FIELD: u32 = 1;
const ID_KEY: u8 = (ID_FIELD << 3) as u8;

/// Appends a `SessionRequest` whose fields, except for the ID, are already encoded.
pub(crate) fn put_request(id: u64, fields: &[u8], out: &mut BytesMut) {
    let length = uint64::encoded_len(ID_FIELD, &id) + fields.len();
    out.reserve(PREFIX_BYTES + length);
    out.put_u8(0);
    out.put_u32(length as u32);
    uint64::encode(ID_FIELD, &id, out);
    out.extend_from_slice(fields);
}

/// Removes the first message, if it is complete.
pub(crate) fn take_message(received: &mut BytesMut) -> Result<Option<Bytes>, String> {
    let Some(&[flag, ref length @ ..]) = received.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if flag != 0 || length > MESSAGE_BYTES_MAX {
        return Err(format!(
            "the node sent an invalid message of {length} bytes"
        ));
    }
    if received.len() < PREFIX_BYTES + length {
        received.reserve(PREFIX_BYTES + length - received.len());
        return Ok(None);
    }
    received.advance(PREFIX_BYTES);
    Ok(Some(received.split_to(length).freeze()))
}

/// Returns the ID of a `SessionResponse`.
pub(crate) fn response_id(message: &[u8]) -> Result<u64, String> {
    match message.split_first() {
        Some((&ID_KEY, mut rest)) => decode_varint(&mut rest),
        _ => proto::SessionResponse::decode(message).map(|response| response.id),
    }
    .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_with_the_largest_row_is_awaited() {
        let mut received = BytesMut::new();
        received.put_u8(0);
        received.put_u32(240 << 20);
        assert_eq!(take_message(&mut received), Ok(None));
    }

    #[test]
    fn messages_are_found_wherever_the_stream_is_cut() {
        let ids = [0, 1, 300, u64::MAX];
        let mut stream = BytesMut::new();
        for id in ids {
            put_request(id, &[], &mut stream);
        }
        for piece_bytes in 1..stream.len() {
            let mut received = BytesMut::new();
            let mut found = Vec::new();
            for piece in stream.chunks(piece_bytes) {
                received.extend_from_slice(piece);
                while let Some(message) = take_message(&mut received).unwrap() {
                    found.push(response_id(&message).unwrap());
                }
            }
            assert_eq!(found, ids);
        }
        let error = take_message(&mut BytesMut::from(&b"<html>"[..])).unwrap_err();
        assert!(error.contains("invalid message"), "{error}");
    }
}
