//! Reads the lines of a text in UTF-8 or UTF-16, with or without a byte order mark, in bounded memory.

use anyhow::{Context, bail, ensure};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::io::Read;

const CHUNK_BYTES: u64 = 64 << 10;
/// Receipts are far shorter, even with hundreds of cells and replicas.
const LINE_BYTES_MAX: usize = 1 << 20;

/// A line that is not blank.
#[derive(Clone, Copy)]
pub(super) struct Line<'a> {
    /// The first line is number 1.
    pub(super) number: u64,
    /// The text without surrounding white space.
    pub(super) text: &'a str,
}

/// Calls `visit` for each line that is not blank. Invalid bytes become replacement characters.
pub(super) fn for_each(
    mut input: impl Read,
    mut visit: impl FnMut(Line<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut read = |chunk: &mut Vec<u8>| {
        chunk.clear();
        input.by_ref().take(CHUNK_BYTES).read_to_end(chunk)
    };
    let (mut chunk, mut pending, mut number) = (Vec::new(), String::new(), 0);
    read(&mut chunk)?;
    let mut decoder = encoding_of(&chunk)?.new_decoder();
    loop {
        let is_last = (chunk.len() as u64) < CHUNK_BYTES;
        pending.reserve(
            decoder
                .max_utf8_buffer_length(chunk.len())
                .context("the input is too large")?,
        );
        // The capacity suffices for the whole chunk. A character that the end of the input cuts off is dropped.
        let _ = decoder.decode_to_string(&chunk, &mut pending, false);
        let end = if is_last {
            pending.len()
        } else {
            pending.rfind('\n').map_or(0, |at| at + 1)
        };
        for line in pending.drain(..end).as_str().lines() {
            number += 1;
            // Concatenated files have several byte order marks, and a crash can leave zeros at the end of a file.
            let text = line.trim_matches([' ', '\t', '\r', '\0', '\u{feff}']);
            if !text.is_empty() {
                visit(Line { number, text })?;
            }
        }
        if is_last {
            return Ok(());
        }
        ensure!(
            pending.len() <= LINE_BYTES_MAX,
            "line {} is longer than 1 MiB; expected one receipt on each line",
            number + 1
        );
        read(&mut chunk)?;
    }
}

/// Returns the encoding of JSON text, which begins with an ASCII character. A byte order mark overrides it.
fn encoding_of(head: &[u8]) -> anyhow::Result<&'static Encoding> {
    Ok(match head {
        [0x1F, 0x8B, ..] | [0x28, 0xB5, 0x2F, 0xFD, ..] | [b'P', b'K', 3, 4, ..] => {
            bail!("the input is compressed; decompress it into a pipe, and use `--receipts -`")
        }
        [0, 1..=0x7F, ..] => UTF_16BE,
        [1..=0x7F, 0, ..] => UTF_16LE,
        _ => UTF_8,
    })
}
