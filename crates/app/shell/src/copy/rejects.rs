//! The error file: each rejected record as it was in the input, below a comment with the reason.
//! After correction, the file can be loaded with COMMENT = '#' and the options of the first load.

use crate::format::{Dialect, printable, write_record};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The number of reasons that are also shown on the terminal.
const SHOWN_MAX: usize = 10;
/// The length of the start of an error file in which its first reason is sought.
const HEAD_BYTES: u64 = 64 << 10;

/// An error file, which is created when the first record is rejected.
pub(super) struct Rejects {
    path: PathBuf,
    dialect: Dialect,
    comment: u8,
    header: Option<Vec<u8>>,
    /// Whether to append to an existing file instead of renaming it.
    appends: bool,
    file: Option<BufWriter<File>>,
    count: u64,
    /// The reasons for the earliest rejected records, by record index.
    shown: BTreeMap<u64, String>,
}

impl Rejects {
    pub(super) fn new(
        path: PathBuf,
        dialect: Dialect,
        comment: Option<u8>,
        header: Option<Vec<u8>>,
        appends: bool,
    ) -> Self {
        Self {
            path,
            dialect,
            comment: comment.unwrap_or(b'#'),
            header,
            appends,
            file: None,
            count: 0,
            shown: BTreeMap::new(),
        }
    }

    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// Describes the rejected records, if there are any.
    pub(super) fn summary(&self) -> Option<String> {
        let mut text = format!(
            "Failed to import {} rows. They are saved in '{}'.",
            self.count,
            self.path.display()
        );
        if self.count > SHOWN_MAX as u64 {
            text.push_str(" The first errors are:");
        }
        for reason in self.shown.values() {
            text.push_str("\n  ");
            text.push_str(reason);
        }
        (self.count > 0).then_some(text)
    }

    /// Adds a record, given as its text in the input.
    pub(super) fn add(&mut self, index: u64, raw: &[u8], reason: &str) -> io::Result<()> {
        let reason = printable(reason.to_owned());
        let mut text = vec![self.comment];
        text.extend_from_slice(format!(" {reason}\n").as_bytes());
        let rest = self.push_start(&mut text, raw);
        self.count += 1;
        self.shown.insert(index, reason);
        if self.shown.len() > SHOWN_MAX {
            self.shown.pop_last();
        }
        write_line(self.open()?, &text, rest)
    }

    /// Appends the first field in quotes if it would start a comment. Returns the rest of the record.
    fn push_start<'r>(&self, text: &mut Vec<u8>, raw: &'r [u8]) -> &'r [u8] {
        if raw.first() == Some(&self.comment) {
            let end = raw.iter().position(|byte| *byte == self.dialect.delimiter);
            let (first, rest) = raw.split_at(end.unwrap_or(raw.len()));
            // A field that equals the null marker is always quoted.
            let dialect = Dialect {
                escape: self.dialect.quote,
                ..self.dialect
            };
            write_record(text, [Some(first)], first, dialect);
            text.pop();
            return rest;
        }
        raw
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), Write::flush)
    }

    fn open(&mut self) -> io::Result<&mut BufWriter<File>> {
        let file = match self.file.take() {
            Some(file) => file,
            None => self.create().map_err(|error| {
                io::Error::other(format!(
                    "could not create the error file '{}': {error}",
                    self.path.display()
                ))
            })?,
        };
        Ok(self.file.insert(file))
    }

    fn create(&self) -> io::Result<BufWriter<File>> {
        // A link, such as /dev/stderr, is written through and stays in place.
        if !self.appends && is_regular_file(&self.path) {
            let mut seconds = SystemTime::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_secs();
            let renamed = |seconds: u64| self.path.with_added_extension(seconds.to_string());
            while renamed(seconds).symlink_metadata().is_ok() {
                seconds += 1;
            }
            std::fs::rename(&self.path, renamed(seconds))?;
        }
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path)?;
        let is_new = file.metadata()?.len() == 0;
        let mut file = BufWriter::new(file);
        if let Some(header) = self.header.as_ref().filter(|_| is_new) {
            let mut text = Vec::new();
            let rest = self.push_start(&mut text, header);
            write_line(&mut file, &text, rest)?;
        }
        Ok(file)
    }
}

fn write_line(file: &mut BufWriter<File>, start: &[u8], rest: &[u8]) -> io::Result<()> {
    file.write_all(start)?;
    file.write_all(rest)?;
    file.write_all(b"\n")
}

/// Returns the path for a load without ERRFILE: `NAME.err`, or `NAME.1.err` and so on if that is an unrelated file.
pub(super) fn default_path(name: &str, comment: Option<u8>) -> PathBuf {
    let mut path = PathBuf::from(format!("{name}.err"));
    let mut number = 0;
    while path.symlink_metadata().is_ok() && !is_error_file(&path, comment) {
        number += 1;
        path = format!("{name}.{number}.err").into();
    }
    path
}

/// Returns whether a file has a reason in its first line, or after a header.
fn is_error_file(path: &Path, comment: Option<u8>) -> bool {
    let mut head = Vec::new();
    let is_readable = is_regular_file(path)
        && File::open(path)
            .and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head))
            .is_ok();
    let is_reason = |line: &[u8]| {
        line.starts_with(&[comment.unwrap_or(b'#'), b' '])
            && line.contains(&b':')
            && line.iter().any(u8::is_ascii_digit)
    };
    is_readable && head.split(|byte| *byte == b'\n').take(2).any(is_reason)
}

fn is_regular_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::options::CopyOptions;

    #[test]
    fn error_file_has_each_record_below_its_reason() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("import_ks_t.err");
        std::fs::write(&path, "from an earlier load").unwrap();
        let dialect = CopyOptions::default().dialect();
        let mut rejects = Rejects::new(path.clone(), dialect, None, Some(b"k,v".to_vec()), false);
        rejects.add(4, b"#x,\"a,b\"", "line 6: two\nlines").unwrap();
        rejects.flush().unwrap();
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "k,v\n# line 6: two\\nlines\n\"#x\",\"a,b\"\n"
        );
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 2);

        let mut resumed = Rejects::new(path.clone(), dialect, None, None, true);
        resumed.add(9, b"1,2", "line 11: again").unwrap();
        resumed.flush().unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.starts_with("k,v\n# line 6") && text.ends_with("# line 11: again\n1,2\n"));
    }

    #[test]
    fn summary_shows_the_earliest_reasons() {
        let folder = tempfile::tempdir().unwrap();
        let dialect = CopyOptions::default().dialect();
        let mut rejects = Rejects::new(folder.path().join("t.err"), dialect, None, None, false);
        assert_eq!(rejects.summary(), None);
        for index in (0..30).rev() {
            rejects
                .add(index, b"x", &format!("reason {index}"))
                .unwrap();
        }
        let summary = rejects.summary().unwrap();
        assert!(summary.starts_with("Failed to import 30 rows"), "{summary}");
        assert!(summary.ends_with("\n  reason 8\n  reason 9"), "{summary}");
    }

    #[test]
    fn loads_within_one_second_keep_every_error_file() {
        let folder = tempfile::tempdir().unwrap();
        for _ in 0..5 {
            let dialect = CopyOptions::default().dialect();
            let mut rejects = Rejects::new(folder.path().join("t.err"), dialect, None, None, false);
            rejects.add(0, b"x", "line 1: invalid").unwrap();
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 5);
    }
}
