//! Decides which connections are compressed, and compresses the messages of gRPC streams.

use crate::limits::MESSAGE_BYTES_MAX;
use crate::proto::{ReplyBatch, RequestBatch};
use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};

const OFFER_KEY: &str = "quorate-compress-outside-bin";
const ACCEPTANCE_KEY: &str = "quorate-compressed";
/// Shorter input is not worth compressing.
pub(crate) const INPUT_BYTES_MIN: usize = 128;
/// LZ4 cannot expand data by more than this factor.
const EXPANSION_MAX: usize = 255;

/// Selects which of the connections that a node opens are compressed, in both directions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Compression {
    /// None of them.
    Off,
    /// Those to peers outside this datacenter.
    Outside(String),
    /// All of them.
    All,
}

impl Compression {
    /// Returns the offer for a handshake: the datacenter whose nodes should decline, or an empty name for none.
    pub(crate) fn offer(&self) -> Option<&str> {
        match self {
            Self::Off => None,
            Self::Outside(datacenter) => Some(datacenter),
            Self::All => Some(""),
        }
    }

    /// Adds the offer to the call that opens a stream.
    pub(crate) fn put_offer(&self, call: &mut MetadataMap) {
        if let Some(offer) = self.offer() {
            call.insert_bin(OFFER_KEY, MetadataValue::from_bytes(offer.as_bytes()));
        }
    }
}

/// Returns whether a server in `datacenter` accepts an offer.
pub(crate) fn accepts(offer: &[u8], datacenter: Option<&str>) -> bool {
    datacenter.is_some_and(|own| own.as_bytes() != offer)
}

/// Answers the offer in the call that opens a stream. Returns whether the stream is compressed.
pub(crate) fn answer_offer(
    call: &MetadataMap,
    datacenter: Option<&str>,
    response: &mut MetadataMap,
) -> bool {
    let offer = call.get_bin(OFFER_KEY).and_then(|one| one.to_bytes().ok());
    let is_accepted = offer.is_some_and(|offer| accepts(&offer, datacenter));
    if is_accepted {
        response.insert(ACCEPTANCE_KEY, MetadataValue::from_static("lz4"));
    }
    is_accepted
}

pub(crate) fn was_accepted(response: &MetadataMap) -> bool {
    response.contains_key(ACCEPTANCE_KEY)
}

/// A message of a stream, which can hold another one in compressed form.
pub(crate) trait Batch: Message + Default {
    fn compressed_mut(&mut self) -> &mut Bytes;

    /// Compresses the message if the stream allows that and it saves space.
    fn compress_if(self, is_allowed: bool) -> Self {
        if !is_allowed || !(INPUT_BYTES_MIN..=MESSAGE_BYTES_MAX).contains(&self.encoded_len()) {
            return self;
        }
        let plain = self.encode_to_vec();
        let mut outer = Self::default();
        *outer.compressed_mut() = lz4_flex::block::compress_prepend_size(&plain).into();
        if outer.encoded_len() < plain.len() {
            outer
        } else {
            self
        }
    }

    /// Reverses [`Batch::compress_if`]. The result has the same size limit as any other message.
    fn decompress(mut self) -> Result<Self, Status> {
        let mut block = std::mem::take(self.compressed_mut());
        if block.is_empty() {
            return Ok(self);
        }
        let malformed = || Status::invalid_argument("malformed compressed message from a peer");
        let bytes = block.try_get_u32_le().map_err(|_| malformed())? as usize;
        if bytes > MESSAGE_BYTES_MAX.min(block.len().saturating_mul(EXPANSION_MAX)) {
            return Err(malformed());
        }
        let mut plain = vec![0; bytes];
        if lz4_flex::block::decompress_into(&block, &mut plain).ok() != Some(bytes) {
            return Err(malformed());
        }
        Self::decode(Bytes::from(plain)).map_err(|_| malformed())
    }
}

impl Batch for RequestBatch {
    fn compressed_mut(&mut self) -> &mut Bytes {
        &mut self.compressed
    }
}

impl Batch for ReplyBatch {
    fn compressed_mut(&mut self) -> &mut Bytes {
        &mut self.compressed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_with_a_false_size_is_rejected() {
        let batch = RequestBatch {
            auth_tag: vec![7; 1_000].into(),
            ..RequestBatch::default()
        };
        let mut outer = batch.clone().compress_if(true);
        assert_eq!(outer.clone().decompress().unwrap(), batch);
        for size in [0, 999, 2_000, u32::MAX] {
            outer.compressed = [&size.to_le_bytes()[..], &outer.compressed[4..]]
                .concat()
                .into();
            let error = outer.clone().decompress().unwrap_err();
            assert_eq!(error.code(), tonic::Code::InvalidArgument);
        }
    }
}
