//! Writes RocksDB's diagnostic messages to the file `LOG`, which becomes `LOG.old` when it is full.
//!
//! RocksDB's own logger keeps the options of every column family that was ever created in memory, and repeats them at
//! the start of each file. After a few hundred dropped tables they fill the file, so that every message rewrites it.
//!
//! The file is never encrypted, so the keys that some messages quote are removed.

use quorate_types::sync::lock;
use rocksdb::{LogLevel, Options};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::SystemTime;

const FILE_BYTES_MAX: u64 = 4 << 20;
/// The hexadecimal digits of a token, with which every storage key of a row or an index entry begins.
const KEY_DIGITS_MIN: usize = 16;

/// Makes the database that is opened with `options` log to `directory`.
pub(crate) fn install(options: &mut Options, directory: &Path) {
    let log = Mutex::new(RollingFile::new(directory, FILE_BYTES_MAX));
    // RocksDB then deletes the numbered files that its own logger left.
    options.set_keep_log_file_num(1);
    options.set_callback_logger(LogLevel::Info, move |level, message| {
        let message = message.trim();
        // The options follow from the schema, and would displace the record of flushes and errors.
        if message.starts_with("Options.") || message.starts_with("table_factory options") {
            return;
        }
        let secs = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs_f64();
        let line = format!("{secs:.6} {level:?} {}\n", without_keys(message));
        // The engine reports a full or failed disk when its own writes fail.
        drop(lock(&log).append(&line));
    });
}

/// Removes keys, which RocksDB prints in uppercase hexadecimal after a quotation mark. It cuts off long messages, so the
/// closing mark may be missing.
fn without_keys(message: &str) -> String {
    let mut pieces = message.split_inclusive('\'');
    let mut kept = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|digit: char| matches!(digit, '0'..='9' | 'A'..='F'));
        if piece.len() - rest.len() >= KEY_DIGITS_MIN {
            kept.push_str("(key)");
            kept.push_str(rest);
        } else {
            kept.push_str(piece);
        }
    }
    kept
}

struct RollingFile {
    directory: PathBuf,
    file: Option<File>,
    bytes: u64,
    bytes_max: u64,
}

impl RollingFile {
    fn new(directory: &Path, bytes_max: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            file: None,
            bytes: 0,
            bytes_max,
        }
    }

    /// Appends a line. After an error, the next call opens the file again.
    fn append(&mut self, line: &str) -> io::Result<()> {
        let mut file = self.file.take().map_or_else(|| self.open(), Ok)?;
        if self.bytes >= self.bytes_max {
            fs::rename(self.directory.join("LOG"), self.directory.join("LOG.old"))?;
            file = self.open()?;
        }
        file.write_all(line.as_bytes())?;
        self.bytes += line.len() as u64;
        self.file = Some(file);
        Ok(())
    }

    fn open(&mut self) -> io::Result<File> {
        // RocksDB logs before it creates its directory.
        if !self.directory.exists() {
            fs::create_dir(&self.directory)?;
        }
        let file = File::options()
            .create(true)
            .append(true)
            .open(self.directory.join("LOG"))?;
        self.bytes = file.metadata()?.len();
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_keys_are_removed_even_from_a_message_that_is_cut_off() {
        assert_eq!(
            without_keys("from '80000000000000014061' seq:7, type:1 .. '80000000000000024062"),
            "from '(key)' seq:7, type:1 .. '(key)"
        );
        let ordinary = r#"can't flush 'default' at '00': {"time_micros": 1767225600000000}"#;
        assert_eq!(without_keys(ordinary), ordinary);
    }

    #[test]
    fn two_files_hold_the_newest_lines_across_restarts() {
        let directory = tempfile::tempdir().unwrap();
        for lines in [0..5, 5..8] {
            let mut log = RollingFile::new(directory.path(), 6);
            for line in lines {
                log.append(&format!("{line}\n")).unwrap();
            }
        }
        let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
        assert_eq!(read("LOG.old"), "3\n4\n5\n");
        assert_eq!(read("LOG"), "6\n7\n");
    }
}
