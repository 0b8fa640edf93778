//! The escaping styles of CSV files. The `escape_detection` module chooses one for a file.

pub(super) const BACKSLASH: u8 = b'\\';

/// An escaping style. A doubled quote inside quotes is valid in all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    /// There is no escape character.
    None,
    /// A backslash is an escape inside quotes only.
    InQuotes,
    /// This character is an escape inside and outside quotes.
    Everywhere(u8),
    /// A backslash is an escape everywhere, and the field then has the escapes that cqlsh uses
    /// for display: see [`unescape_cqlsh`].
    Cqlsh,
}

impl Escapes {
    pub(super) const fn inside_quotes(self) -> Option<u8> {
        match self {
            Self::InQuotes => Some(BACKSLASH),
            _ => self.outside_quotes(),
        }
    }

    pub(super) const fn outside_quotes(self) -> Option<u8> {
        match self {
            Self::None | Self::InQuotes => None,
            Self::Everywhere(escape) => Some(escape),
            Self::Cqlsh => Some(BACKSLASH),
        }
    }
}

/// Reverses the escapes that cqlsh applies to text before it writes CSV: `\\`, `\n`, `\r`, `\t`
/// and `\xNN` for other control characters. Returns `None` if cqlsh cannot have produced `field`.
pub(super) fn unescape_cqlsh(field: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(field.len());
    let mut bytes = field.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != BACKSLASH {
            text.push(byte);
            continue;
        }
        let character = match bytes.next()? {
            BACKSLASH => '\\',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'x' => {
                let mut digit = || char::from(bytes.next()?).to_digit(16);
                let code = digit()? * 16 + digit()?;
                char::from_u32(code).filter(|c| c.is_control() || *c == '\u{a0}')?
            }
            _ => return None,
        };
        text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Some(text)
}
