//! Converts the bytes of a file to UTF-8: decompresses gzip, removes a byte order mark and
//! transcodes other encodings. COPY FROM and script files both use it.
//!
//! Bytes that are invalid in the file's encoding become invalid UTF-8, never replacement
//! characters, so that the caller can report their line.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use flate2::read::MultiGzDecoder;
use std::io;
use std::io::{BufRead, BufReader, Cursor, Read};

/// The number of bytes that are examined to detect a property of the file.
pub(super) const SAMPLE_BYTES: usize = 256 << 10;

const BUFFER_BYTES: usize = 64 << 10;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

/// The signatures of common files that cannot be read, each with a description and advice.
const UNSUPPORTED: [(&[u8], &str); 8] = [
    (
        b"PK\x03\x04",
        "a ZIP archive or a spreadsheet workbook. Unpack it, or save it as CSV",
    ),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook. Save it as CSV"),
    (
        b"\x28\xb5\x2f\xfd",
        "compressed with zstd. Decompress it first",
    ),
    (b"\xfd7zXZ\0", "compressed with xz. Decompress it first"),
    (b"BZh91AY&SY", "compressed with bzip2. Decompress it first"),
    (
        b"PAR1\x15",
        "in Parquet format, which only COPY FROM reads, and only from a regular file that is not gzipped",
    ),
    (b"\xff\xfe\0\0", "encoded in UTF-32. Convert it to UTF-8"),
    (b"\0\0\xfe\xff", "encoded in UTF-32. Convert it to UTF-8"),
];

/// A stream of UTF-8 text.
pub(crate) struct Decoded {
    pub(crate) text: Box<dyn BufRead + Send>,
    /// Whether Windows-1252 was assumed. Similar encodings cannot be ruled out, so the caller
    /// must warn.
    pub(crate) is_guessed: bool,
}

/// Looks up an encoding by its WHATWG label or its Python name, which cqlsh uses.
pub(super) fn encoding_named(name: &str) -> Option<&'static Encoding> {
    let name = name.to_ascii_lowercase();
    let hyphenated = name.replace('_', "-");
    let label = match hyphenated.as_str() {
        "utf-8-sig" => "utf-8",
        "utf16" | "utf16le" | "utf-16-le" => "utf-16le",
        "utf16be" | "utf-16-be" => "utf-16be",
        "latin-1" | "win1252" => "windows-1252",
        "mac-roman" | "macroman" => "macintosh",
        "cp932" => "shift_jis",
        "cp936" => "gbk",
        "cp949" => "euc-kr",
        "cp950" => "big5",
        other => other,
    };
    let find = |label: &str| Encoding::for_label_no_replacement(label.as_bytes());
    find(label).or_else(|| find(&name))
}

/// Returns whether input that begins with `head` is compressed, binary or UTF-16, so that it
/// cannot be split into lines before it is decoded.
pub(crate) fn needs_decoding(head: &[u8]) -> bool {
    head.starts_with(GZIP_MAGIC)
        || UNSUPPORTED.iter().any(|(magic, _)| head.starts_with(magic))
        || Encoding::for_bom(head).is_some_and(|(encoding, _)| encoding != UTF_8)
        || unmarked_utf16(head).is_some()
}

/// Opens `source` as text. Without an explicit encoding, the encoding is detected.
pub(crate) fn decode(
    mut source: Box<dyn Read + Send>,
    explicit: Option<&'static Encoding>,
) -> io::Result<Decoded> {
    let mut head = read_head(&mut source)?;
    if head.starts_with(GZIP_MAGIC) {
        source = Box::new(Gzip(MultiGzDecoder::new(Cursor::new(head).chain(source))));
        head = read_head(&mut source)?;
    }
    if let Some((_, kind)) = UNSUPPORTED
        .iter()
        .find(|(magic, _)| head.starts_with(magic))
    {
        return Err(io::Error::other(format!("the file is {kind}.")));
    }
    let is_utf16 = |encoding: &Encoding| encoding == UTF_16LE || encoding == UTF_16BE;
    let mut is_guessed = false;
    let encoding = match (Encoding::for_bom(&head), explicit) {
        (Some((marked, _)), Some(given))
            if marked != given && !(is_utf16(marked) && is_utf16(given)) =>
        {
            return Err(io::Error::other(format!(
                "the file has a {} byte order mark, but ENCODING specifies {}. Remove the option.",
                marked.name(),
                given.name()
            )));
        }
        (Some((marked, length)), _) => {
            head.drain(..length);
            marked
        }
        (None, Some(given)) => given,
        (None, None) => unmarked_utf16(&head).unwrap_or_else(|| {
            is_guessed = is_western(&head);
            if is_guessed { WINDOWS_1252 } else { UTF_8 }
        }),
    };
    let bytes = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(head).chain(source));
    let text: Box<dyn BufRead + Send> = if encoding == UTF_8 {
        Box::new(bytes)
    } else {
        Box::new(BufReader::new(Transcoder {
            source: bytes,
            decoder: encoding.new_decoder_without_bom_handling(),
            output: Cursor::default(),
            is_done: false,
        }))
    };
    Ok(Decoded { text, is_guessed })
}

fn read_head(source: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    source.take(SAMPLE_BYTES as u64).read_to_end(&mut head)?;
    Ok(head)
}

/// Recognizes UTF-16 without a byte order mark: in most code units, and in the first line end,
/// the same half is zero.
fn unmarked_utf16(head: &[u8]) -> Option<&'static Encoding> {
    let (units, _) = head.as_chunks::<2>();
    let fits = |decode: fn([u8; 2]) -> u16| {
        let latin = units
            .iter()
            .filter(|unit| (1..0x100).contains(&decode(**unit)));
        let line_end = units.iter().find(|unit| unit.contains(&b'\n'));
        latin.count() * 2 > units.len()
            && line_end.is_none_or(|unit| decode(*unit) == u16::from(b'\n'))
    };
    if fits(u16::from_le_bytes) {
        Some(UTF_16LE)
    } else {
        fits(u16::from_be_bytes).then_some(UTF_16BE)
    }
}

/// Returns whether the bytes are not UTF-8 and look like Western European text in Windows-1252:
/// accented letters and common punctuation, at most two in a row. Cyrillic, Greek and East Asian
/// encodings have longer runs of non-ASCII bytes.
fn is_western(head: &[u8]) -> bool {
    const PUNCTUATION: &[u8] =
        b"\x80\x85\x91\x92\x93\x94\x95\x96\x97\x99\xa0\xa1\xa3\xa7\xa9\xaa\xab\xae\xb0\xb2\xb5\xba\xbb";
    let Err(error) = std::str::from_utf8(head) else {
        return false;
    };
    let is_cut_character = error.error_len().is_none() && head.len() == SAMPLE_BYTES;
    let is_plausible = |byte: &u8| *byte >= 0xbf || PUNCTUATION.contains(byte);
    !is_cut_character
        && head.utf8_chunks().all(|chunk| chunk.valid().is_ascii())
        && head
            .split(u8::is_ascii)
            .all(|run| run.len() <= 2 && run.iter().all(is_plausible))
}

/// A gzip decoder whose errors name gzip as their cause.
struct Gzip<R>(MultiGzDecoder<R>);

impl<R: Read> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("the gzip data is truncated or corrupt: {error}"),
            )
        })
    }
}

/// Converts a stream from another encoding to UTF-8.
struct Transcoder<R> {
    source: R,
    decoder: Decoder,
    output: Cursor<Vec<u8>>,
    is_done: bool,
}

impl<R: BufRead> Read for Transcoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.output.fill_buf()?.is_empty() && !self.is_done {
            let input = self.source.fill_buf()?;
            let is_last = input.is_empty();
            let mut output = vec![0; 4 << 10];
            let (result, read, written) =
                self.decoder
                    .decode_to_utf8_without_replacement(input, &mut output, is_last);
            self.source.consume(read);
            output.truncate(written);
            match result {
                DecoderResult::Malformed(..) => output.push(0xff),
                DecoderResult::InputEmpty => self.is_done = is_last,
                DecoderResult::OutputFull => {}
            }
            self.output = Cursor::new(output);
        }
        self.output.read(buffer)
    }
}
