//! Compression of message bodies (versions 3 and 4) and of LZ4 segment payloads (version 5).
//!
//! ```text
//!   lz4:     uncompressed length 4 │ block        snappy: the raw format, which knows its length
//! ```

use crate::{CompressionError, Header};
use bytes::Bytes;
use quorate_types::RequestError;

/// Maximum expansion ratio: in both formats, one compressed byte yields at most this many bytes.
const EXPANSION_MAX: usize = 255;

/// The body compression of a connection, negotiated by the COMPRESSION option of STARTUP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// LZ4 blocks.
    Lz4,
    /// Snappy's raw format; not in version 5.
    Snappy,
}

impl From<CompressionError> for RequestError {
    fn from(error: CompressionError) -> Self {
        Self::Protocol(error.to_string())
    }
}

impl Compression {
    /// Reads STARTUP's COMPRESSION.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Lz4, Self::Snappy]
            .into_iter()
            .find(|compression| compression.name().eq_ignore_ascii_case(name))
    }

    /// The name in STARTUP and SUPPORTED.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lz4 => "lz4",
            Self::Snappy => "snappy",
        }
    }

    /// Compresses a body. A body that is too large for Snappy (4 GiB or more) is returned
    /// unchanged.
    pub fn compress(self, body: &[u8]) -> Vec<u8> {
        match self {
            Self::Lz4 => {
                let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
                let mut out = length.to_be_bytes().to_vec();
                out.extend(lz4_flex::block::compress(body));
                out
            }
            Self::Snappy => snap::raw::Encoder::new()
                .compress_vec(body)
                .unwrap_or_else(|_| body.to_vec()),
        }
    }

    /// Returns the uncompressed length that `body` declares. Fails if the body cannot expand to
    /// that length or if the length exceeds `bytes_max`.
    pub fn claimed_bytes(self, body: &[u8], bytes_max: usize) -> Result<usize, CompressionError> {
        match self {
            Self::Lz4 => {
                let (length, block) = body.split_first_chunk().ok_or(CompressionError::Lz4)?;
                let claimed = i32::from_be_bytes(*length);
                let claimed = usize::try_from(claimed).map_err(|_| CompressionError::Lz4)?;
                check_claim(claimed, block, bytes_max, CompressionError::Lz4)
            }
            Self::Snappy => {
                let claimed =
                    snap::raw::decompress_len(body).map_err(|_| CompressionError::Snappy)?;
                check_claim(claimed, body, bytes_max, CompressionError::Snappy)
            }
        }
    }

    /// Decompresses a body to at most `bytes_max` bytes. The declared length is checked before any
    /// memory is allocated.
    pub fn decompress(self, body: &[u8], bytes_max: usize) -> Result<Bytes, CompressionError> {
        let claimed = self.claimed_bytes(body, bytes_max)?;
        match self {
            Self::Lz4 => {
                decompress_block(body.get(size_of::<i32>()..).unwrap_or_default(), claimed)
            }
            Self::Snappy => {
                let plain = snap::raw::Decoder::new().decompress_vec(body);
                plain.map(Bytes::from).map_err(|_| CompressionError::Snappy)
            }
        }
    }

    /// Decompresses `body` if `header` marks it as compressed, and returns it unchanged otherwise.
    pub fn decompress_if(
        self,
        header: &Header,
        body: Bytes,
        bytes_max: usize,
    ) -> Result<Bytes, CompressionError> {
        if header.is_compressed() {
            self.decompress(&body, bytes_max)
        } else {
            Ok(body)
        }
    }
}

fn check_claim(
    claimed: usize,
    compressed: &[u8],
    bytes_max: usize,
    impossible: CompressionError,
) -> Result<usize, CompressionError> {
    if claimed > bytes_max {
        return Err(CompressionError::TooLong { claimed, bytes_max });
    }
    if claimed > compressed.len().saturating_mul(EXPANSION_MAX) {
        return Err(impossible);
    }
    Ok(claimed)
}

/// Decompresses an LZ4 block to exactly `bytes` bytes. The caller has checked `bytes` against its
/// limit.
pub(crate) fn decompress_block(block: &[u8], bytes: usize) -> Result<Bytes, CompressionError> {
    if bytes > block.len().saturating_mul(EXPANSION_MAX) {
        return Err(CompressionError::Lz4);
    }
    let mut plain = vec![0; bytes];
    let written = lz4_flex::block::decompress_into(block, &mut plain);
    match written {
        Ok(written) if written == bytes => Ok(plain.into()),
        Ok(_) | Err(_) => Err(CompressionError::Lz4),
    }
}
