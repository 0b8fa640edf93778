//! Writes and reads the bytes of a journal file, which are encrypted if the node has a key.
//!
//! An encrypted file begins with the header of its key stream. Offsets do not count that header.

use quorate_encryption::{KeyStream, NodeKey, STREAM_HEADER_BYTES};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// A new file.
pub(super) struct Writer {
    file: BufWriter<File>,
    stream: Option<KeyStream>,
    offset: u64,
}

impl Writer {
    pub(super) fn create(path: &Path, key: Option<&NodeKey>) -> io::Result<Self> {
        let mut file = BufWriter::with_capacity(64 << 10, File::create_new(path)?);
        let (header, stream) = key.map(NodeKey::create_stream).unzip();
        if let Some(header) = header {
            file.write_all(&header)?;
        }
        Ok(Self {
            file,
            stream,
            offset: 0,
        })
    }

    /// Appends bytes, and may leave their ciphertext in their place.
    pub(super) fn append(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        if let Some(stream) = &self.stream {
            stream.apply(self.offset, bytes);
        }
        self.offset += bytes.len() as u64;
        self.file.write_all(bytes)
    }

    pub(super) fn sync(mut self) -> io::Result<()> {
        self.file.flush()?;
        self.file.get_ref().sync_all()
    }
}

/// An existing file.
pub(super) struct Reader {
    file: File,
    stream: Option<KeyStream>,
}

impl Reader {
    pub(super) fn open(path: &Path, key: Option<&NodeKey>) -> io::Result<Self> {
        let file = File::open(path)?;
        let Some(key) = key else {
            return Ok(Self { file, stream: None });
        };
        let mut header = [0; STREAM_HEADER_BYTES];
        file.read_exact_at(&mut header, 0)?;
        let stream = key.open_stream(&header).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "the encryption header is invalid",
            )
        })?;
        Ok(Self {
            file,
            stream: Some(stream),
        })
    }

    pub(super) fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let Some(stream) = &self.stream else {
            return self.file.read_exact_at(bytes, offset);
        };
        self.file
            .read_exact_at(bytes, STREAM_HEADER_BYTES as u64 + offset)?;
        stream.apply(offset, bytes);
        Ok(())
    }
}
