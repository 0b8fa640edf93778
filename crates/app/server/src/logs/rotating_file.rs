//! A file of lines that is rotated by size: `NAME` becomes `NAME.1`, `NAME.1` becomes `NAME.2`, and so on.
//! A number is skipped if a file of another program has it.

use super::destination::Destination;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The number of files that are kept, including the current one.
const FILES_MAX: usize = 10;
/// Text near the start of every audit record, and of every line of spans.
const RECORD_MARKERS: [&str; 2] = [r#"","category":""#, r#"{"resourceSpans":"#];
/// The length of the start of a file in which a marker is sought. It allows for the longest host name.
const HEAD_BYTES: u64 = 512;

/// The current file of a log.
pub(super) struct RotatingFile {
    path: PathBuf,
    file: File,
    bytes_max: u64,
}

impl RotatingFile {
    pub(super) fn open(path: &Path, bytes_max: u64) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            file: open_for_append(path)?,
            bytes_max,
        })
    }

    /// Appends whole lines. After an error, the caller may pass the same lines again.
    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let open = self.file.metadata()?;
        let named = fs::metadata(&self.path);
        if !named.is_ok_and(|named| (named.dev(), named.ino()) == (open.dev(), open.ino())) {
            // The file was moved or deleted, for example by logrotate.
            std::mem::replace(&mut self.file, open_for_append(&self.path)?).sync_data()?;
        } else if open.len() > 0 && open.len() + lines.len() as u64 > self.bytes_max {
            self.rotate()?;
        }
        let length = self.file.metadata()?.len();
        self.file.write_all(lines).inspect_err(|_| {
            // If the partial write cannot be removed either, the retry duplicates some lines.
            let _ = self.file.set_len(length);
        })
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.sync()?;
        let mut names = vec![self.path.clone()];
        for number in 1..u32::MAX {
            let name = self.path.with_added_extension(number.to_string());
            let is_free = name.symlink_metadata().is_err();
            if is_free || has_records(&name) {
                names.push(name);
            }
            // Stop at the first gap, so that retries of a failed rotation do not delete one old file after another.
            if is_free || names.len() == FILES_MAX {
                break;
            }
        }
        for (from, to) in names.iter().zip(names.iter().skip(1)).rev() {
            fs::rename(from, to)?;
        }
        self.file = open_for_append(&self.path)?;
        Ok(())
    }
}

impl Destination for RotatingFile {
    fn write_some(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.append(lines).map(|()| lines.len())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

impl fmt::Display for RotatingFile {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.path.display())
    }
}

/// Returns whether `path` is the current file of a log or one of its rotated files.
pub(crate) fn is_file_of_log(path: &Path, log: &Path) -> bool {
    path == log || (path.with_extension("") == log && has_records(path))
}

/// Returns whether a path is a regular file that begins with a record of a node's log.
fn has_records(path: &Path) -> bool {
    let mut head = Vec::new();
    let is_readable = path.symlink_metadata().is_ok_and(|found| found.is_file())
        && File::open(path)
            .and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head))
            .is_ok();
    let head = String::from_utf8_lossy(&head);
    is_readable && RECORD_MARKERS.iter().any(|marker| head.contains(marker))
}

/// Fails if something other than a regular file is at the path of a log.
pub(crate) fn check_regular_file(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|existing| !existing.is_file()) {
        return Err(io::Error::new(
            ErrorKind::InvalidInput,
            "it is not a regular file, so it cannot be rotated",
        ));
    }
    Ok(())
}

/// Opens or creates a file durably, and ends its last line if a crash has left that incomplete.
fn open_for_append(path: &Path) -> io::Result<File> {
    check_regular_file(path)?;
    let mut file = File::options()
        .create(true)
        .read(true)
        .append(true)
        .open(path)?;
    if let Some(end) = file.metadata()?.len().checked_sub(1) {
        let mut last = [0];
        file.read_exact_at(&mut last, end)?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
    }
    if let Some(directory) = path.parent() {
        File::open(directory)?.sync_all()?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(number: u32) -> String {
        format!("{{\"resourceSpans\":{number}}}\n")
    }

    /// Writes the records 10 to 39 to `a.log`, two in each file.
    fn fill(directory: &Path) {
        let bytes_max = 2 * record(10).len() as u64;
        let mut file = RotatingFile::open(&directory.join("a.log"), bytes_max).unwrap();
        for number in 10..40 {
            file.append(record(number).as_bytes()).unwrap();
        }
    }

    #[test]
    fn rotation_keeps_the_ten_newest_files() {
        let directory = tempfile::tempdir().unwrap();
        fill(directory.path());
        let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
        assert_eq!(
            ["a.log", "a.log.1", "a.log.9"].map(read),
            [38, 36, 20].map(|first| record(first) + &record(first + 1))
        );
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 10);
    }

    #[test]
    fn rotation_skips_the_names_of_other_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::write(path("a.log.9"), "notes").unwrap();
        std::os::unix::fs::symlink("missing", path("a.log.1")).unwrap();
        fill(directory.path());
        assert_eq!(fs::read_to_string(path("a.log.9")).unwrap(), "notes");
        assert!(path("a.log.1").is_symlink());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 12);
    }

    #[test]
    fn incomplete_line_is_ended_and_deleted_file_is_created_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        fs::write(&path, "torn").unwrap();
        let mut file = RotatingFile::open(&path, 100).unwrap();
        file.append(b"one\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "torn\none\n");
        fs::remove_file(&path).unwrap();
        file.append(b"two\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "two\n");
    }
}
