//! Reads several CSV or JSON Lines files as one input.
//!
//! The encoding, header and notation of each file are detected separately. The files must have the same
//! fields and delimiter, because their rejected records go to one error file with one header.

use super::CopyCommand;
use super::column::Column;
use super::dataset::Part;
use super::header::{Names, Target};
use super::open::Opened;
use super::record::{FileName, Record};
use super::record_source::RecordSource;
use super::values::Notation;
use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A source that adds the bytes that are read to `position`.
pub(crate) struct CountingFile<R> {
    pub(crate) file: R,
    pub(crate) position: Arc<AtomicU64>,
}

impl<R: Read> Read for CountingFile<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.position.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Checks the layout of every file, so that a bad one is found before any row is written.
pub(super) fn open(
    parts: Vec<Part>,
    position: Arc<AtomicU64>,
    command: &CopyCommand,
    table: &[Column],
) -> Result<Opened, String> {
    let mut opener = Opener {
        command: command.clone(),
        table: table.to_vec(),
        position: Arc::default(),
    };
    let mut first: Option<OpenFile> = None;
    let mut with_records = Vec::new();
    let mut messages = Vec::new();
    let mut reported = HashSet::new();
    for part in parts {
        let mut file = opener.open(&part, first.is_none())?;
        // A job writes an empty file for each task without rows. Such a file has no layout.
        if matches!(file.opened.records.next(), Ok(None)) {
            continue;
        }
        opener.check_constants(&part, &file)?;
        for message in &file.opened.messages {
            if reported.insert(message.clone()) {
                messages.push(format!("{message} (First in '{}'.)", file.name));
            }
        }
        match &first {
            Some(first) => file.check_matches(first)?,
            None => first = Some(file),
        }
        with_records.push(part);
    }
    let Some(first) = first else {
        return super::open::open(Box::new(io::empty()), command, table);
    };
    opener.position = position;
    let records = Box::new(TextFiles {
        opener,
        parts: with_records.into_iter(),
        current: None,
        notation: None,
    });
    Ok(Opened {
        records,
        messages,
        ..first.opened
    })
}

struct Opener {
    command: CopyCommand,
    table: Vec<Column>,
    position: Arc<AtomicU64>,
}

impl Opener {
    fn open(&self, part: &Part, is_first: bool) -> Result<OpenFile, String> {
        let name: Arc<str> = part.path.display().to_string().into();
        let mut command = self.command.clone();
        command.file = Some(part.path.clone());
        // SKIPROWS turns off the detection of a header, but it skips only the first file's.
        if !is_first {
            command.options.skip_rows = 0;
        }
        let source = CountingFile {
            file: File::open(&part.path).map_err(|error| format!("'{name}': {error}"))?,
            position: Arc::clone(&self.position),
        };
        let opened = super::open::open(Box::new(source), &command, &self.table)
            .map_err(|error| format!("'{name}': {error}"))?;
        Ok(OpenFile { name, opened })
    }

    /// Fails if the values of a column may be only in the names of directories, and would be lost.
    fn check_constants(&self, part: &Part, file: &OpenFile) -> Result<(), String> {
        let names = Names {
            columns: self.table.clone(),
            skipped: self.command.options.skip_columns.clone(),
        };
        let is_in_file =
            |column| file.opened.is_csv && file.opened.converter.columns.contains(column);
        for (name, _) in &part.path_constants {
            if self.command.columns.is_none()
                && let Target::Column(index) = names.resolve(name)
                && !self.table.get(index).is_some_and(is_in_file)
            {
                return Err(format!(
                    "'{}': a directory name has the value of {name}, which is supported only for \
                     Parquet. To load only the contents of the files, list their columns.",
                    file.name
                ));
            }
        }
        Ok(())
    }
}

struct OpenFile {
    name: Arc<str>,
    opened: Opened,
}

impl OpenFile {
    fn check_matches(&self, first: &Self) -> Result<(), String> {
        let difference = if self.opened.is_csv != first.opened.is_csv {
            "format"
        } else if self.opened.dialect != first.opened.dialect {
            "delimiter"
        } else if !self
            .opened
            .converter
            .has_same_fields(&first.opened.converter)
        {
            "set or order of columns"
        } else {
            return Ok(());
        };
        Err(format!(
            "'{}' has a different {difference} than '{}'. Load the files separately.",
            self.name, first.name
        ))
    }
}

struct TextFiles {
    opener: Opener,
    parts: std::vec::IntoIter<Part>,
    current: Option<OpenFile>,
    /// The notation of the current file, until the caller takes it.
    notation: Option<Notation>,
}

impl RecordSource for TextFiles {
    fn next(&mut self) -> Result<Option<Record>, String> {
        loop {
            if let Some(OpenFile { name, opened }) = &mut self.current {
                let record = opened.records.next();
                if let Some(mut record) = record.map_err(|error| format!("'{name}': {error}"))? {
                    record.file = Some(FileName::Text(Arc::clone(name)));
                    return Ok(Some(record));
                }
            }
            let Some(part) = self.parts.next() else {
                return Ok(None);
            };
            let file = self.opener.open(&part, self.current.is_none())?;
            self.notation = Some(file.opened.converter.notation.clone());
            self.current = Some(file);
        }
    }

    fn take_warning(&mut self) -> Option<String> {
        let file = self.current.as_mut()?;
        let text = file.opened.records.take_warning()?;
        Some(format!("'{}', {text}", file.name))
    }

    fn take_notation(&mut self) -> Option<Notation> {
        self.notation.take()
    }
}
