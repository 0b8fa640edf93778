//! The checkpoint from which RESUME continues an interrupted load.
//!
//! Requests complete in any order, so the checkpoint stores the length of the longest prefix of the
//! file whose records are all written or rejected. It is replaced atomically every second and
//! removed when the load finishes. A resumed load writes the records after the prefix again.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Tracks the completed records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Prefix {
    /// The first record that is not completed.
    next: u64,
    /// The completed records after `next`.
    ahead: BTreeSet<u64>,
}

impl Prefix {
    pub(super) const fn starting_at(first: u64) -> Self {
        Self {
            next: first,
            ahead: BTreeSet::new(),
        }
    }

    /// Records that a record is written, rejected or skipped.
    pub(super) fn complete(&mut self, index: u64) {
        if index != self.next {
            if index > self.next {
                self.ahead.insert(index);
            }
            return;
        }
        self.next += 1;
        while self.ahead.remove(&self.next) {
            self.next += 1;
        }
    }

    /// Returns the length of the completed prefix.
    pub(super) const fn records(&self) -> u64 {
        self.next
    }
}

/// The progress of a load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The input file.
    pub(super) source: PathBuf,
    /// The size of the input file. A file whose size has changed cannot be resumed.
    pub(super) bytes: u64,
    /// The number of completed data records.
    pub(super) rows: u64,
}

/// The file that stores a checkpoint.
#[derive(Debug, Clone)]
pub(super) struct CheckpointFile {
    path: PathBuf,
}

impl CheckpointFile {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self { path }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Loads the checkpoint, if there is one. A checkpoint for another input is an error.
    pub(super) fn load(&self, source: &Path, bytes: u64) -> Result<Option<Checkpoint>, String> {
        let shown = self.path.display();
        let text = match fs::read_to_string(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("could not open the checkpoint '{shown}': {error}")),
        };
        let checkpoint: Checkpoint = serde_json::from_str(&text)
            .map_err(|error| format!("the checkpoint '{shown}' is corrupt: {error}"))?;
        if checkpoint.source != source || checkpoint.bytes != bytes {
            return Err(format!(
                "the checkpoint '{shown}' is for '{}' ({} bytes), not for '{}' ({bytes} bytes). \
                 Remove the checkpoint to load the file from the beginning.",
                checkpoint.source.display(),
                checkpoint.bytes,
                source.display()
            ));
        }
        Ok(Some(checkpoint))
    }

    /// Replaces the checkpoint atomically.
    pub(super) fn save(&self, checkpoint: &Checkpoint) -> io::Result<()> {
        if self.path.symlink_metadata().is_ok() && !self.holds_checkpoint() {
            return Err(io::Error::other("the file exists and is not a checkpoint"));
        }
        let mut next =
            tempfile::NamedTempFile::with_prefix_in(".quorate-", self.path.with_file_name("."))?;
        next.write_all(&serde_json::to_vec(checkpoint)?)?;
        next.persist(&self.path)?;
        Ok(())
    }

    /// Removes the checkpoint if it exists.
    pub(super) fn remove(&self) -> io::Result<()> {
        if self.holds_checkpoint() {
            fs::remove_file(&self.path)?;
        }
        Ok(())
    }

    /// The user has not chosen the file's name, so it may belong to an unrelated file.
    fn holds_checkpoint(&self) -> bool {
        self.path
            .symlink_metadata()
            .is_ok_and(|found| found.is_file())
            && fs::File::open(&self.path).is_ok_and(|file| {
                serde_json::from_reader::<_, Checkpoint>(BufReader::new(file)).is_ok()
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn prefix_ends_at_the_first_incomplete_record() {
        let mut prefix = Prefix::starting_at(10);
        for index in [12, 11, 14] {
            prefix.complete(index);
            assert_eq!(prefix.records(), 10);
        }
        prefix.complete(10);
        assert_eq!(prefix.records(), 13);
        prefix.complete(13);
        assert_eq!(prefix.records(), 15);
        assert!(prefix.ahead.is_empty());
    }

    #[test]
    fn checkpoint_is_saved_loaded_and_removed() {
        let folder = tempfile::tempdir().unwrap();
        let file = CheckpointFile::new(folder.path().join("import_ks_t.resume"));
        let source = Path::new("/data/x.csv");
        assert_eq!(file.load(source, 5), Ok(None));
        let checkpoint = Checkpoint {
            source: source.to_owned(),
            bytes: 5,
            rows: 3,
        };
        file.save(&checkpoint).unwrap();
        assert_eq!(file.load(source, 5), Ok(Some(checkpoint)));
        let changed = file.load(source, 6).unwrap_err();
        assert!(changed.contains("5 bytes"), "{changed}");
        assert!(file.load(Path::new("/data/y.csv"), 5).is_err());
        file.remove().unwrap();
        file.remove().unwrap();
        assert_eq!(file.load(source, 5), Ok(None));
        fs::write(file.path(), "{\"source\"").unwrap();
        assert!(file.load(source, 5).unwrap_err().contains("corrupt"));
    }

    proptest! {
        #[test]
        fn prefix_is_independent_of_completion_order(
            order in Just((0..40_u64).collect::<Vec<_>>()).prop_shuffle(),
            taken in 0..40_usize,
        ) {
            let mut prefix = Prefix::starting_at(0);
            for index in &order[..taken] {
                prefix.complete(*index);
            }
            let first_missing = order[taken..].iter().min().copied().unwrap_or(40);
            prop_assert_eq!(prefix.records(), first_missing);
        }
    }
}
