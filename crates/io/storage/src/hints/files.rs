//! The hint files of one target.
//!
//! Tracks the delivery position and deletes fully delivered files. Corrupt hints are logged and skipped, because repair
//! restores a lost hint, whereas a stuck queue would block all later ones.

use super::decode;
use crate::blob::{read_checked, sync_directory, write_checked};
use crate::{error, ownership};
use quorate_commitlog::{RecordFileError, RecordFileReader, RecordFileWriter};
use quorate_encryption::NodeKey;
use quorate_engine::{EngineError, Hint, HintPosition, HintSummary};
use quorate_types::HostId;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

const SUFFIX: &str = ".hints";
const MARK: &str = "delivered";

pub(super) struct TargetFiles {
    directory: PathBuf,
    key: Option<NodeKey>,
    /// By number, oldest first.
    files: BTreeMap<u64, FileState>,
    /// The delivery position: all hints before it have been delivered.
    mark: HintPosition,
    writer: Option<(u64, RecordFileWriter)>,
    /// The next file number. Numbers are not reused while the engine runs, so positions in deleted files stay obsolete.
    next_file: u64,
}

/// The statistics of a file's undelivered hints.
#[derive(Debug, Clone, Copy, Default)]
struct FileState {
    hints: u64,
    bytes: u64,
    oldest_millis: Option<u64>,
}

impl TargetFiles {
    pub(super) fn open(directory: PathBuf, key: Option<NodeKey>) -> Result<Self, EngineError> {
        make_directory(&directory)?;
        let mut target = Self {
            mark: load_mark(&directory),
            files: BTreeMap::new(),
            writer: None,
            next_file: 1,
            directory,
            key,
        };
        let failed = |error| error::io("list", &target.directory, &error);
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&target.directory).map_err(failed)? {
            numbers.extend(number_of(&entry.map_err(failed)?.path()));
        }
        numbers.sort_unstable();
        target.next_file = numbers.last().copied().unwrap_or(0).max(target.mark.file) + 1;
        for number in numbers {
            target.count(number)?;
        }
        Ok(target)
    }

    /// Appends a hint; durable after [`TargetFiles::sync`].
    pub(super) fn append(
        &mut self,
        created_millis: u64,
        record: &[u8],
        file_bytes_max: u64,
    ) -> Result<(), EngineError> {
        if self
            .writer
            .as_ref()
            .is_some_and(|(_, writer)| writer.bytes() >= file_bytes_max)
        {
            self.sync()?;
            self.writer = None;
        }
        if self.writer.is_none() {
            make_directory(&self.directory)?;
            let number = self.next_file;
            let writer =
                RecordFileWriter::create_with_key(self.path(number), number, self.key.as_ref())
                    .map_err(|error| failed(&error))?;
            self.next_file += 1;
            self.files.insert(number, FileState::default());
            self.writer = Some((number, writer));
        }
        let Some((number, writer)) = &mut self.writer else {
            return Err(EngineError::Closed);
        };
        let appended = writer.append(record);
        let bytes = writer.bytes();
        let file = self.files.entry(*number).or_default();
        match appended {
            Ok(_) => {
                file.hints += 1;
                file.bytes = bytes;
                let oldest = file.oldest_millis.unwrap_or(created_millis);
                file.oldest_millis = Some(oldest.min(created_millis));
                Ok(())
            }
            Err(error) => {
                self.writer_failed(&error);
                Err(failed(&error))
            }
        }
    }

    pub(super) fn sync(&mut self) -> Result<(), EngineError> {
        let Some((_, writer)) = &mut self.writer else {
            return Ok(());
        };
        writer.sync().map_err(|error| {
            self.writer_failed(&error);
            failed(&error)
        })
    }

    /// After a failed write the next hint goes into a new file.
    fn writer_failed(&mut self, error: &RecordFileError) {
        if !matches!(error, RecordFileError::RecordBytes { .. }) {
            self.writer = None;
        }
    }

    /// Returns undelivered hints, oldest first. Returns at least one if there is any.
    pub(super) fn read(
        &mut self,
        bytes_max: usize,
    ) -> Result<Vec<(HintPosition, Hint)>, EngineError> {
        let mut hints = Vec::new();
        let mut bytes = 0;
        for number in self.files.keys().copied().collect::<Vec<_>>() {
            for read in self.open_from(number, self.mark)? {
                let (position, hint) = read?;
                bytes += hint.mutation.len();
                hints.push((position, hint));
                if bytes >= bytes_max {
                    return Ok(hints);
                }
            }
        }
        if hints.is_empty() && !self.files.is_empty() {
            // No file has a readable hint left. Moving the position to the next, unused file number skips nothing else.
            let passed = HintPosition {
                file: self.next_file,
                offset: 0,
            };
            self.delivered(passed)?;
        }
        Ok(hints)
    }

    /// Advances the delivery position and deletes the files before it.
    pub(super) fn delivered(&mut self, up_to: HintPosition) -> Result<(), EngineError> {
        if up_to <= self.mark {
            return Ok(());
        }
        self.mark = up_to;
        for number in self.files.keys().copied().collect::<Vec<_>>() {
            if number <= up_to.file {
                self.count(number)?;
            }
        }
        if self.files.is_empty() {
            // Without files, no delivery position is needed.
            return self.remove_directory();
        }
        let mut mark = [0; 16];
        let (file, offset) = mark.split_at_mut(8);
        file.copy_from_slice(&up_to.file.to_be_bytes());
        offset.copy_from_slice(&up_to.offset.to_be_bytes());
        let path = self.directory.join(MARK);
        write_checked(&path, &mark).map_err(|error| error::io("write", &path, &error))
    }

    /// Deletes all hints.
    pub(super) fn discard(&mut self) -> Result<(), EngineError> {
        self.writer = None;
        self.files.clear();
        self.remove_directory()
    }

    /// Returns `None` if there are no hints.
    pub(super) fn summary(&self, target: HostId) -> Option<HintSummary> {
        (!self.files.is_empty()).then(|| HintSummary {
            target,
            files: self.files.len() as u64,
            hints: self.files.values().map(|file| file.hints).sum(),
            bytes: self.files.values().map(|file| file.bytes).sum(),
            oldest_millis: self
                .files
                .values()
                .filter_map(|file| file.oldest_millis)
                .min(),
        })
    }

    /// Counts a file's undelivered hints, and deletes the file if there are none.
    fn count(&mut self, number: u64) -> Result<(), EngineError> {
        let mut state = FileState {
            bytes: fs::metadata(self.path(number)).map_or(0, |file| file.len()),
            ..FileState::default()
        };
        if number >= self.mark.file {
            for read in self.open_from(number, self.mark)? {
                let (_, hint) = read?;
                state.hints += 1;
                let oldest = state.oldest_millis.unwrap_or(hint.created_millis);
                state.oldest_millis = Some(oldest.min(hint.created_millis));
            }
        }
        if state.hints > 0 {
            self.files.insert(number, state);
            return Ok(());
        }
        self.writer.take_if(|(written, _)| *written == number);
        self.files.remove(&number);
        let path = self.path(number);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(error::io("remove", &path, &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// The readable hints of a file after a position.
    fn open_from(
        &self,
        number: u64,
        mark: HintPosition,
    ) -> Result<impl Iterator<Item = Result<(HintPosition, Hint), EngineError>> + use<>, EngineError>
    {
        let mut reader = match RecordFileReader::open_with_key(self.path(number), self.key.as_ref())
        {
            Ok(reader) => Some(reader),
            Err(error @ RecordFileError::Header { .. }) => {
                tracing::error!(%error, "skipping an unreadable hint file; the replica will miss its writes until it is repaired");
                None
            }
            Err(error) => return Err(failed(&error)),
        };
        if let Some(reader) = &mut reader
            && mark.file == number
        {
            let end = fs::metadata(self.path(number)).map_or(0, |file| file.len());
            reader.seek(mark.offset.min(end));
        }
        let hints = reader.into_iter().flatten().filter_map(move |read| {
            let (offset, record) = match read {
                Ok(read) => read,
                Err(error @ RecordFileError::Corrupt { .. }) => {
                    tracing::error!(%error, "skipping corrupt hints; the replica will miss their writes until it is repaired");
                    return None;
                }
                Err(error) => return Some(Err(failed(&error))),
            };
            let position = HintPosition {
                file: number,
                offset,
            };
            decode(&record).map(|hint| Ok((position, hint)))
        });
        Ok(hints)
    }

    fn remove_directory(&mut self) -> Result<(), EngineError> {
        ownership::remove(&self.directory)
            .map_err(|error| error::io("remove", &self.directory, &error))
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number:020}{SUFFIX}"))
    }
}

/// Durably creates a target's directory.
fn make_directory(directory: &Path) -> Result<(), EngineError> {
    if directory.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(directory)
        .and_then(|()| directory.parent().map_or(Ok(()), sync_directory))
        .map_err(|error| error::io("create", directory, &error))
}

fn number_of(path: &Path) -> Option<u64> {
    path.file_name()?
        .to_str()?
        .strip_suffix(SUFFIX)?
        .parse()
        .ok()
}

/// Loads the delivery position. If it is unreadable, hints are delivered again, which is harmless.
fn load_mark(directory: &Path) -> HintPosition {
    let path = directory.join(MARK);
    let bytes = read_checked(&path).unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to read the hint delivery position; some hints will be delivered again");
        None
    });
    let read = |bytes: Vec<u8>| {
        let (file, rest) = bytes.split_first_chunk::<8>()?;
        let offset = rest.first_chunk::<8>()?;
        Some(HintPosition {
            file: u64::from_be_bytes(*file),
            offset: u64::from_be_bytes(*offset),
        })
    };
    bytes.and_then(read).unwrap_or_default()
}

fn failed(error: &RecordFileError) -> EngineError {
    match error {
        RecordFileError::Io { source, .. } if error::lacks_space(source) => {
            EngineError::DiskFull(error.to_string())
        }
        RecordFileError::Io { source, .. } if error::is_disk_fault(source) => {
            EngineError::DiskFault(error.to_string())
        }
        RecordFileError::RecordBytes { bytes, bytes_max } => EngineError::TooLarge {
            bytes: *bytes,
            bytes_max: *bytes_max,
        },
        other => EngineError::Io(other.to_string()),
    }
}
