//! The delimiter, quote and escape of CSV, which both the writer and the detection of escapes need.

/// The special characters of a CSV file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Dialect {
    pub(crate) delimiter: u8,
    pub(crate) quote: u8,
    /// Precedes a quote or itself inside a quoted field.
    pub(crate) escape: u8,
}

impl Dialect {
    /// Returns whether a field must be quoted. Besides special characters, this covers text that
    /// COPY FROM could take for padding, a byte order mark, a file signature or Excel's `sep=` line.
    pub(crate) fn needs_quotes(self, field: &[u8]) -> bool {
        const PREFIXES: [&[u8]; 4] = [b" ", b"\xef\xbb\xbf", b"sep=", b"BZh9"];
        let is_special = |byte: &u8| {
            [self.delimiter, self.quote, self.escape].contains(byte) || byte.is_ascii_control()
        };
        field.iter().any(is_special)
            || field.ends_with(b" ")
            || PREFIXES.iter().any(|prefix| field.starts_with(prefix))
    }
}
