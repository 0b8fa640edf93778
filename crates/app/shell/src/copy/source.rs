//! The source of COPY FROM: one or more files, or standard input up to a line that contains only `\.`.

use super::column::Column;
use super::command::reads_stdin;
use super::input::RECORD_BYTES_MAX;
use super::open::{Opened, open};
use super::options::FileFormat;
use super::text_files::CountingFile;
use super::{CopyCommand, dataset, parquet, text_files};
use crate::errors::ShellError;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::fs::File;
use std::io;
use std::io::{BufRead, IsTerminal, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Discards the data after an invalid COPY FROM STDIN, so that it is not run as statements.
pub(crate) fn discard_inline_data(text: &str) {
    if reads_stdin(text) {
        drop(DataLines::new(StdinLines {
            is_script: true,
            ..StdinLines::default()
        }));
    }
}

/// The interval at which a read from the terminal checks for cancellation.
const POLL_MILLIS: u8 = 100;

/// An opened source.
pub(super) enum Source {
    File {
        file: File,
        path: PathBuf,
        bytes: u64,
    },
    /// Parquet, or the files of a pattern or directory.
    Parts {
        is_parquet: bool,
        parts: Vec<dataset::Part>,
        path: PathBuf,
        bytes: u64,
    },
    Stdin(DataLines<StdinLines>),
}

/// Returns whether to read a file as Parquet. A file with that extension but without the signature is reported as
/// corrupt, unless it contains lines of text.
fn is_parquet(path: &Path, file: &File) -> bool {
    let is_text = || {
        let mut start = vec![0; 1 << 16];
        let length = file.read_at(&mut start, 0).unwrap_or(0);
        start.truncate(length);
        start.contains(&b'\n') && !start.contains(&0)
    };
    let has_extension = path
        .extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("parquet"));
    quorate_parquet::is_parquet(file) || has_extension && !is_text()
}

impl Source {
    /// Opens a file or standard input. `is_script` is true if the script is also read from
    /// standard input.
    pub(super) fn open(
        path: Option<&Path>,
        format: Option<FileFormat>,
        is_script: bool,
    ) -> Result<Self, ShellError> {
        let Some(path) = path else {
            return Ok(Self::Stdin(DataLines::new(StdinLines {
                is_script,
                ..StdinLines::default()
            })));
        };
        let open_error = |error: io::Error| {
            ShellError::command(format!(
                "could not open '{}' for reading: {error}",
                path.display()
            ))
        };
        if path.is_dir() || dataset::is_pattern(path) || format == Some(FileFormat::Parquet) {
            return Self::parts(path, format).map_err(open_error);
        }
        let file = File::open(path).map_err(open_error)?;
        let metadata = file.metadata().map_err(open_error)?;
        if format.is_none() && is_parquet(path, &file) {
            return Self::parts(path, format).map_err(open_error);
        }
        Ok(Self::File {
            file,
            path: std::path::absolute(path).map_err(open_error)?,
            bytes: metadata.len(),
        })
    }

    fn parts(path: &Path, format: Option<FileFormat>) -> io::Result<Self> {
        let parts = dataset::list(path)?;
        let is_parquet = match format {
            Some(format) => format == FileFormat::Parquet,
            None => parts
                .iter()
                .any(|part| File::open(&part.path).is_ok_and(|file| is_parquet(&part.path, &file))),
        };
        Ok(Self::Parts {
            is_parquet,
            bytes: parts.iter().map(|part| part.bytes).sum(),
            path: std::path::absolute(path)?,
            parts,
        })
    }

    /// Returns a guard that cancels reading from the terminal when COPY ends or is interrupted.
    pub(super) fn cancel_on_drop(&self) -> Option<CancelOnDrop> {
        match self {
            Self::File { .. } | Self::Parts { .. } => None,
            Self::Stdin(data) => Some(CancelOnDrop(Arc::clone(&data.lines.is_cancelled))),
        }
    }

    /// Returns the size of a file.
    pub(super) const fn bytes(&self) -> Option<u64> {
        match self {
            Self::File { bytes, .. } | Self::Parts { bytes, .. } => Some(*bytes),
            Self::Stdin(_) => None,
        }
    }

    /// Returns the absolute path of a file.
    pub(super) fn path(&self) -> Option<&Path> {
        match self {
            Self::File { path, .. } | Self::Parts { path, .. } => Some(path),
            Self::Stdin(_) => None,
        }
    }

    /// Returns the number of files.
    pub(super) const fn files(&self) -> usize {
        match self {
            Self::Parts { parts, .. } => parts.len(),
            Self::File { .. } | Self::Stdin(_) => 1,
        }
    }

    /// Starts reading records, which blocks. For files, `position` counts the bytes read.
    pub(super) fn into_records(
        self,
        position: Arc<AtomicU64>,
        command: &CopyCommand,
        table: &[Column],
    ) -> Result<Opened, String> {
        match self {
            Self::File { file, .. } => {
                open(Box::new(CountingFile { file, position }), command, table)
            }
            Self::Parts {
                parts,
                is_parquet: true,
                ..
            } => parquet::open(parts, position, command, table),
            Self::Parts { parts, .. } => text_files::open(parts, position, command, table),
            Self::Stdin(data) => open(Box::new(data), command, table),
        }
    }
}

/// A source of lines, including their line ends.
pub(super) trait Lines {
    /// Appends the next line, or nothing at the end of the input.
    fn next_line(&mut self, line: &mut Vec<u8>) -> io::Result<()>;

    /// Returns whether unread lines would be run as statements.
    fn is_script(&self) -> bool;
}

/// The lines of standard input. They are read one by one, because a script may follow the data.
#[derive(Default)]
pub(super) struct StdinLines {
    /// Set when COPY has ended, so that further input belongs to the prompt.
    is_cancelled: Arc<AtomicBool>,
    /// Whether the script is also read from standard input.
    is_script: bool,
}

/// Cancels reading from standard input when dropped.
pub(super) struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl StdinLines {
    /// Waits until a line has been typed. Returns false if reading is cancelled.
    fn is_typed(&self) -> io::Result<bool> {
        let stdin = io::stdin();
        while !self.is_cancelled.load(Ordering::Relaxed) {
            let mut waiting = [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)];
            if poll(&mut waiting, PollTimeout::from(POLL_MILLIS))? > 0 {
                return Ok(!self.is_cancelled.load(Ordering::Relaxed));
            }
        }
        Ok(false)
    }
}

impl Lines for StdinLines {
    fn next_line(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
        if io::stdin().is_terminal() && !self.is_typed()? {
            return Ok(());
        }
        // A longer line is returned in parts, and the parser rejects its record.
        let mut line_at_most = io::stdin().lock().take(RECORD_BYTES_MAX as u64);
        line_at_most.read_until(b'\n', line).map(|_| ())
    }

    fn is_script(&self) -> bool {
        self.is_script
    }
}

/// The data up to the line `\.` or the end of the input. In a script, unread data is discarded
/// on drop, so that it is not run as statements.
pub(super) struct DataLines<L: Lines> {
    lines: L,
    line: Vec<u8>,
    position: usize,
    is_over: bool,
}

impl<L: Lines> DataLines<L> {
    pub(super) const fn new(lines: L) -> Self {
        Self {
            lines,
            line: Vec::new(),
            position: 0,
            is_over: false,
        }
    }

    fn next_line(&mut self) -> io::Result<()> {
        self.line.clear();
        self.position = 0;
        self.lines.next_line(&mut self.line)?;
        if self.line.is_empty() || self.line.trim_ascii() == b"\\." {
            self.line.clear();
            self.is_over = true;
        }
        Ok(())
    }
}

impl<L: Lines> Drop for DataLines<L> {
    fn drop(&mut self) {
        while !self.is_over && self.lines.is_script() && self.next_line().is_ok() {}
    }
}

impl<L: Lines> Read for DataLines<L> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position == self.line.len() && !self.is_over {
            self.next_line()?;
        }
        let mut rest = self.line.get(self.position..).unwrap_or_default();
        let count = rest.read(buffer)?;
        self.position += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Script(&'static [&'static str], usize);

    impl Lines for Script {
        fn next_line(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
            if let Some(next) = self.0.get(self.1) {
                line.extend_from_slice(next.as_bytes());
                self.1 += 1;
            }
            Ok(())
        }

        fn is_script(&self) -> bool {
            true
        }
    }

    #[test]
    fn reading_stops_at_the_end_marker() {
        let script = Script(&["1,a\n", "2,b\n", "\\.\n", "SELECT 1;\n"], 0);
        let mut data = DataLines::new(script);
        let mut text = String::new();
        data.read_to_string(&mut text).unwrap();
        assert_eq!(text, "1,a\n2,b\n");
        assert_eq!(data.lines.1, 3, "the statement is not read");
        assert_eq!(data.read(&mut [0; 8]).unwrap(), 0, "the end is permanent");
    }

    impl Lines for &mut Script {
        fn next_line(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
            (**self).next_line(line)
        }

        fn is_script(&self) -> bool {
            true
        }
    }

    #[test]
    fn unread_data_is_discarded_on_drop() {
        let mut script = Script(&["1,a\n", "DROP TABLE t;\n", "\\.\n", "SELECT 1;\n"], 0);
        let mut data = DataLines::new(&mut script);
        assert_eq!(data.read(&mut [0; 8]).unwrap(), 4);
        drop(data);
        assert_eq!(script.1, 3);
    }

    #[test]
    fn missing_file_error_has_the_path() {
        let error = Source::open(Some(Path::new("/nowhere/x.csv")), None, false)
            .err()
            .unwrap();
        assert!(
            error
                .to_string()
                .starts_with("could not open '/nowhere/x.csv' for reading: "),
            "{error}"
        );
    }
}
