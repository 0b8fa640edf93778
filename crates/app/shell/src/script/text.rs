//! Decodes a script file and normalizes the invisible characters that editors leave in it.

use crate::copy::decode;
use crate::errors::ShellError;
use crate::format::escape_controls;
use crate::output::Output;
use quorate_cql::{TokenKind, Unterminated, tokenize};
use std::io::Read;

/// Reads a whole script, which may be compressed or in any encoding that COPY FROM detects.
pub(crate) fn read_script(
    source: Box<dyn Read + Send>,
    name: &str,
    output: &mut Output,
) -> Result<String, ShellError> {
    let unreadable = |error| ShellError::command(format!("could not read '{name}': {error}"));
    let mut decoded = decode(source, None).map_err(unreadable)?;
    let mut bytes = Vec::new();
    decoded.text.read_to_end(&mut bytes).map_err(unreadable)?;
    if decoded.is_guessed {
        output.note(&escape_controls(&format!(
            "Warning: '{name}' is not UTF-8 and is read as Windows-1252. If it has another \
             encoding, convert it to UTF-8."
        )))?;
    }
    utf8(bytes, name, 0).map(normalize)
}

/// Converts part of a script to a string. The error names the line of the first invalid byte.
pub(crate) fn utf8(bytes: Vec<u8>, name: &str, lines_before: usize) -> Result<String, ShellError> {
    String::from_utf8(bytes).map_err(|error| {
        let (valid, _) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let line = lines_before + valid.split(|byte| *byte == b'\n').count();
        ShellError::command(format!(
            "{name}:{line}:the text is not valid UTF-8. Convert the script to the UTF-8 encoding."
        ))
    })
}

/// Replaces CR line ends with LF, and byte order marks and no-break spaces with spaces, except in
/// strings and quoted names. Byte offsets do not change.
pub(crate) fn normalize(text: String) -> String {
    let lines: Vec<String> = text
        .split("\r\n")
        .map(|part| {
            part.replace('\r', "\n")
                .replace('\u{feff}', "   ")
                .replace('\u{a0}', "  ")
        })
        .collect();
    let mut normalized = lines.join("\r\n");
    if normalized == text {
        return text;
    }
    // Comments end only at LF, so strings can be found only in the normalized text.
    for token in tokenize(&normalized) {
        let is_quoted = match token.kind {
            TokenKind::String | TokenKind::QuotedIdentifier => true,
            TokenKind::Unterminated(open) => open != Unterminated::Comment,
            _ => false,
        };
        if let Some(original) = text.get(token.range.clone()).filter(|_| is_quoted) {
            normalized.replace_range(token.range, original);
        }
    }
    normalized
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_not_normalized() {
        assert_eq!(
            normalize("-- it's\rA\u{a0}'x\ry\u{a0}';\r\n\u{feff}B $$\r$$".to_owned()),
            "-- it's\nA  'x\ry\u{a0}';\r\n   B $$\r$$"
        );
    }
}
