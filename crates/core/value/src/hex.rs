//! Formats bytes as hexadecimal digits.

use std::fmt;

/// Bytes in hexadecimal digits, lower case.
#[derive(Debug, Clone, Copy)]
pub struct Hex<'a>(pub &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Formatting each byte on its own would dominate the output of blobs.
        let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
        let mut buffer = [[0; 2]; 128];
        self.0.chunks(buffer.len()).try_for_each(|bytes| {
            let (pairs, _) = buffer.split_at_mut(bytes.len());
            for (pair, byte) in pairs.iter_mut().zip(bytes) {
                *pair = [digit(byte >> 4), digit(byte & 15)];
            }
            f.write_str(str::from_utf8(pairs.as_flattened()).map_err(|_| fmt::Error)?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Hex;

    #[test]
    fn every_byte_has_two_digits() {
        let bytes: Vec<u8> = (0..=255).chain([0xab]).collect();
        let expected: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(Hex(&bytes).to_string(), expected.concat());
    }
}
