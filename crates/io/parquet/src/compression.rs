//! Decompresses a page into a buffer of its declared size, so that it cannot expand further.

use flate2::bufread::MultiGzDecoder;
use lz4_flex::frame::FrameDecoder;
use std::io::Read;

/// The compression of a column chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Codec {
    Uncompressed,
    Snappy,
    Gzip,
    /// LZ4 in one of the three framings that writers have used under this number.
    LegacyLz4,
    Zstd,
    Lz4,
    /// Brotli or LZO.
    Unsupported,
}

impl Codec {
    pub(crate) const fn from_number(number: i32) -> Option<Self> {
        Some(match number {
            0 => Self::Uncompressed,
            1 => Self::Snappy,
            2 => Self::Gzip,
            3 | 4 => Self::Unsupported,
            5 => Self::LegacyLz4,
            6 => Self::Zstd,
            7 => Self::Lz4,
            _ => return None,
        })
    }

    /// Returns whether the input was valid and filled the output exactly.
    pub(crate) fn decompress(self, input: &[u8], output: &mut [u8]) -> bool {
        let length = Some(output.len());
        match self {
            _ if output.is_empty() => true,
            Self::Uncompressed => fills(input, output),
            Self::Snappy => snap::raw::Decoder::new().decompress(input, output).ok() == length,
            Self::Gzip => fills(MultiGzDecoder::new(input), output),
            Self::Zstd => zstd::bulk::decompress_to_buffer(input, output).ok() == length,
            Self::Lz4 => lz4_flex::block::decompress_into(input, output).ok() == length,
            Self::LegacyLz4 => {
                hadoop_lz4(input, output).is_some()
                    || fills(FrameDecoder::new(input), output)
                    || Self::Lz4.decompress(input, output)
            }
            Self::Unsupported => false,
        }
    }
}

fn fills(mut stream: impl Read, output: &mut [u8]) -> bool {
    stream.read_exact(output).is_ok() && matches!(stream.read(&mut [0]), Ok(0))
}

/// Decompresses blocks that each follow their decompressed and compressed sizes.
fn hadoop_lz4(mut input: &[u8], mut output: &mut [u8]) -> Option<()> {
    while !output.is_empty() {
        let mut read_size =
            || Some(u32::from_be_bytes(*input.split_off(..4)?.first_chunk()?) as usize);
        let target = output.split_off_mut(..read_size()?)?;
        let stored = read_size()?;
        if !Codec::Lz4.decompress(input.split_off(..stored)?, target) {
            return None;
        }
    }
    Some(())
}
