//! Decodes a script file and normalizes the invisible characters that editors leave in it.

use crate::copy::{CountingFile, decode};
use crate::errors::ShellError;
use crate::format::escape_controls;
use crate::output::Output;
use quorate_cql::{TokenKind, Unterminated, tokens};
use std::io::{self, BufRead, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The decoded size beyond which [`EXPANSION_MAX`] applies, for a script and those that run it with SOURCE together.
pub(crate) const SCRIPT_BYTES_MAX: usize = 256 << 20;

/// The maximum compression ratio of a large script. gzip can reach 1,000.
const EXPANSION_MAX: u64 = 200;

/// Reads a whole script, which may be compressed or in any encoding that COPY FROM detects.
pub(crate) fn read_script(
    source: Box<dyn Read + Send>,
    name: &str,
    limit: usize,
    output: &mut Output,
) -> Result<String, ShellError> {
    let unreadable = |error| ShellError::command(format!("could not read '{name}': {error}"));
    let position = Arc::default();
    let source = CountingFile {
        file: source,
        position: Arc::clone(&position),
    };
    let mut decoded = decode(Box::new(source), None).map_err(unreadable)?;
    let Some(bytes) = read_up_to(&mut decoded.text, limit, &position).map_err(unreadable)? else {
        return Err(ShellError::command(format!(
            "could not read '{name}': a script that is compressed more than {EXPANSION_MAX} times is \
             limited to {} MiB. Decompress it first.",
            SCRIPT_BYTES_MAX >> 20
        )));
    };
    if decoded.is_guessed {
        output.note(&escape_controls(&format!(
            "Warning: '{name}' is not UTF-8 and is read as Windows-1252. If it has another \
             encoding, convert it to UTF-8."
        )))?;
    }
    utf8(bytes, name, 0).map(normalize)
}

/// Reads all of a stream, or returns `None` if it is longer than `limit` and expands too much. `position` counts
/// the bytes that were read before decoding.
fn read_up_to(
    text: &mut dyn BufRead,
    limit: usize,
    position: &AtomicU64,
) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    while let chunk @ [_, ..] = text.fill_buf()? {
        let count = chunk.len();
        let length = bytes.len() + count;
        if length > limit && length as u64 > EXPANSION_MAX * position.load(Ordering::Relaxed) {
            return Ok(None);
        }
        // The allocator keeps each outgrown buffer mapped, so there are only a few small ones.
        if length > bytes.capacity() {
            let capacity = if (limit / 16..=limit).contains(&length) {
                limit
            } else {
                2 * length
            };
            bytes.try_reserve_exact(capacity - bytes.len())?;
        }
        bytes.extend_from_slice(chunk);
        text.consume(count);
    }
    bytes.shrink_to_fit();
    if bytes.len() > limit {
        // Normalizing and running the script make copies, whose failure would abort the process.
        let mut probe = Vec::<u8>::new();
        probe.try_reserve_exact(bytes.len().max(SCRIPT_BYTES_MAX))?;
        std::hint::black_box(&probe);
    }
    Ok(Some(bytes))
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
    let mut normalized = String::new();
    for (offset, character) in text.match_indices(['\r', '\u{feff}', '\u{a0}']) {
        let replacement = match character {
            "\r" if text.as_bytes().get(offset + 1) == Some(&b'\n') => continue,
            "\r" => "\n",
            "\u{a0}" => "  ",
            _ => "   ",
        };
        if normalized.is_empty() {
            normalized.clone_from(&text);
        }
        normalized.replace_range(offset..offset + character.len(), replacement);
    }
    if normalized.is_empty() {
        return text;
    }
    // Comments end only at LF, so strings can be found only in the normalized text.
    let mut end = 0;
    let next_token = |text: &str, start: usize| tokens(text.get(start..)?).next();
    while let Some(token) = next_token(&normalized, end) {
        let range = end + token.range.start..end + token.range.end;
        end = range.end;
        let is_quoted = match token.kind {
            TokenKind::String | TokenKind::QuotedIdentifier => true,
            TokenKind::Unterminated(open) => open != Unterminated::Comment,
            _ => false,
        };
        if is_quoted && let Some(original) = text.get(range.clone()) {
            normalized.replace_range(range, original);
        }
    }
    normalized
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_highly_compressed_script_is_limited() {
        let text = vec![b' '; 10_000];
        let read = |stored| read_up_to(&mut &text[..], 100, &AtomicU64::new(stored)).unwrap();
        assert_eq!(read(50).as_ref(), Some(&text));
        assert_eq!(read(49), None);
    }

    #[test]
    fn strings_are_not_normalized() {
        assert_eq!(
            normalize("-- it's\rA\u{a0}'x\ry\u{a0}';\r\n\u{feff}B $$\r$$".to_owned()),
            "-- it's\nA  'x\ry\u{a0}';\r\n   B $$\r$$"
        );
    }
}
