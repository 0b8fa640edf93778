//! Decoding primitives for this crate's binary formats: bounds checks, varints and error offsets.
//!
//! Every integer has exactly one encoding, and a longer one is rejected, so that equal content has equal bytes.

use bytes::Bytes;

/// A decoding failure: its byte offset and a description of the expected content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecodeError {
    pub(crate) offset: usize,
    pub(crate) what: &'static str,
}

/// A cursor that reads a byte slice once, from front to back.
#[derive(Debug, Clone, Copy)]
pub struct ByteReader<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl<'a> ByteReader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, offset: 0 }
    }

    pub(crate) const fn offset(&self) -> usize {
        self.offset
    }

    pub(crate) const fn error(&self, what: &'static str) -> DecodeError {
        DecodeError {
            offset: self.offset,
            what,
        }
    }

    pub(crate) const fn is_at_end(&self) -> bool {
        self.offset >= self.bytes.len()
    }

    /// Returns the unread bytes.
    #[inline]
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.offset..).unwrap_or_default()
    }

    /// Skips all but the last `left` bytes.
    #[inline]
    pub(crate) const fn leave(&mut self, left: usize) {
        self.offset = self.bytes.len().saturating_sub(left);
    }

    /// Fails unless all input has been consumed.
    pub(crate) const fn end(&self) -> Result<(), DecodeError> {
        if self.is_at_end() {
            Ok(())
        } else {
            Err(self.error("the end"))
        }
    }

    #[inline]
    pub(crate) fn byte(&mut self, what: &'static str) -> Result<u8, DecodeError> {
        let Some(&byte) = self.bytes.get(self.offset) else {
            return Err(self.error(what));
        };
        self.offset += 1;
        Ok(byte)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(
        &mut self,
        what: &'static str,
    ) -> Result<[u8; N], DecodeError> {
        let found = self.bytes.get(self.offset..).and_then(<[u8]>::first_chunk);
        let Some(&array) = found else {
            return Err(self.error(what));
        };
        self.offset += N;
        Ok(array)
    }

    #[inline]
    pub(crate) fn slice(
        &mut self,
        length: usize,
        what: &'static str,
    ) -> Result<&'a [u8], DecodeError> {
        let rest = self.bytes.get(self.offset..).unwrap_or_default();
        let Some(slice) = rest.get(..length) else {
            return Err(self.error(what));
        };
        self.offset += length;
        Ok(slice)
    }

    /// Reads an unsigned varint: 7 bits per byte, least significant first, of minimal length.
    #[inline]
    pub(crate) fn varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        match self.bytes.get(self.offset) {
            Some(&byte) if byte < 0x80 => {
                self.offset += 1;
                Ok(u64::from(byte))
            }
            Some(_) => self.long_varint(what),
            None => Err(self.error(what)),
        }
    }

    fn long_varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        let error = self.error(what);
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte(what)?;
            let bits = u64::from(byte & 0x7F);
            if (bits << shift) >> shift != bits {
                return Err(error);
            }
            value |= bits << shift;
            if byte < 0x80 {
                return if byte == 0 && shift > 0 {
                    Err(error)
                } else {
                    Ok(value)
                };
            }
        }
        Err(error)
    }

    #[inline]
    pub(crate) fn varint_u32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        let error = self.error(what);
        u32::try_from(self.varint(what)?).map_err(|_| error)
    }

    #[expect(clippy::inline_always, reason = "as `sized`, for the same merge")]
    #[inline(always)]
    pub(crate) fn varint_u16(&mut self, what: &'static str) -> Result<u16, DecodeError> {
        let error = self.error(what);
        u16::try_from(self.varint(what)?).map_err(|_| error)
    }

    /// Reads a length-prefixed byte string.
    #[expect(
        clippy::inline_always,
        reason = "out of line, a merge took an eighth more instructions"
    )]
    #[inline(always)]
    pub(crate) fn sized(&mut self, what: &'static str) -> Result<&'a [u8], DecodeError> {
        let length = self.varint(what)?;
        let length = usize::try_from(length).map_err(|_| self.error(what))?;
        self.slice(length, what)
    }

    /// Like [`ByteReader::sized`], but shares the memory of `whole`, which must be the input being read.
    pub(crate) fn sized_shared(
        &mut self,
        whole: &Bytes,
        what: &'static str,
    ) -> Result<Bytes, DecodeError> {
        Ok(whole.slice_ref(self.sized(what)?))
    }

    /// Reads an element count. Each element takes at least one byte, so a count above the remaining length is an error.
    pub(crate) fn count(&mut self, what: &'static str) -> Result<usize, DecodeError> {
        let error = self.error(what);
        let count = usize::try_from(self.varint(what)?).map_err(|_| error)?;
        if count > self.bytes.len().saturating_sub(self.offset) {
            return Err(error);
        }
        Ok(count)
    }
}

/// Writes a varint for [`ByteReader::varint`].
#[inline]
pub(crate) fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push((value as u8) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Writes a length-prefixed byte string for [`ByteReader::sized`].
#[inline]
pub(crate) fn put_sized(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Returns the number of bytes that [`put_varint`] writes.
pub(crate) const fn varint_len(value: u64) -> usize {
    let bits = 64 - (value | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

/// Maps signed integers of small magnitude to small unsigned integers.
#[inline]
pub(crate) const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// Undoes [`zigzag`].
#[inline]
pub(crate) const fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

/// Reads a byte that must be 0 or 1.
#[inline]
pub(crate) fn read_bool(
    input: &mut ByteReader<'_>,
    what: &'static str,
) -> Result<bool, DecodeError> {
    let error = input.error(what);
    match input.byte(what)? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varints_round_trip_with_predicted_length(value: u64, signed: i64, small in 0u64..300) {
            for value in [value, small, value >> 32, zigzag(signed)] {
                let mut out = Vec::new();
                put_varint(value, &mut out);
                prop_assert_eq!(out.len(), varint_len(value));
                let mut input = ByteReader::new(&out);
                prop_assert_eq!(input.varint("").unwrap(), value);
                prop_assert!(input.is_at_end());
            }
            prop_assert_eq!(unzigzag(zigzag(signed)), signed);
        }
    }

    #[test]
    fn malformed_varints_are_rejected() {
        for bytes in [
            &[0x80, 0x00][..],
            &[0x81, 0x80, 0x00],
            &[0x80],
            &[],
            &[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x02],
            &[0xFF; 11],
        ] {
            assert!(ByteReader::new(bytes).varint("").is_err(), "{bytes:?}");
        }
    }
}
