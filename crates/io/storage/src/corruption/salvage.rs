//! Makes a corrupt file redundant wherever it is readable, and finds the spans in which it is not.
//!
//! Each key of the file is written again with its current value in the table, or deleted if it has none (**E4**). No
//! read changes its result, so the table stays in service and a crash at any point is harmless.

use super::{SPACE_WAIT_MAX, family_of, files_of};
use crate::apply::{ApplySink, WriterContext, run_on_writer};
use crate::damage::{Salvaged, Span, prefix_of};
use crate::index_set::Family;
use crate::keys::ENTRIES_START;
use crate::state::State;
use crate::table::Table;
use crate::{Space, encrypted_env, error, token_list};
use quorate_commitlog::LogWriter;
use quorate_engine::{DiskAdmission, EngineError};
use rocksdb::{LiveFile, Range, ReadOptions, WriteBatch};
use rust_librocksdb_sys::file_keys::FileKeys;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{mem, thread};

/// The limits of one control operation, during which all writes wait.
const CHUNK_KEYS: usize = 128;
const CHUNK_BYTES: usize = 256 << 10;
/// The number of keys under one range deletion. Each deletion in a memtable slows its reads.
const COPY_KEYS: usize = 1_024;
/// The most that is copied for files with range deletions. The copies stay in level 0 until the files are removed.
const COPY_BYTES_MAX: u64 = 4 << 30;
/// The first step of the search for the end of an unreadable span: a part of a block.
const STEP_BYTES: u64 = 2 << 10;
/// The pause while memory or disk space is short.
const PAUSE: Duration = Duration::from_millis(50);

/// Salvages a file. One that is no longer live has lost nothing.
pub(super) fn salvage(
    state: &State,
    writer: &LogWriter<ApplySink>,
    table: &Arc<Table>,
    name: &str,
) -> Result<Salvaged, EngineError> {
    let space =
        Space::of(&state.config.directory).map_or(0, |space| space.for_compactions(&state.config));
    let mut job = Salvage {
        state,
        writer,
        table,
        family: family_of(state, table)?,
        copy_bytes_left: COPY_BYTES_MAX.min(space / 2),
        lost: Vec::new(),
        has_last_key_failed: false,
    };
    let files = files_of(state, table)?;
    let group = files
        .chunk_by(|file, next| {
            file.level > 0 && file.level == next.level && file.end_key == next.start_key
        })
        .find(|group| group.iter().any(|file| file.name == name))
        .unwrap_or_default();
    let mut salvaged = Salvaged::default();
    for file in group {
        job.salvage_file(file)?;
        job.record(file, &mut salvaged);
    }
    state.flush(table)?;
    Ok(salvaged)
}

struct Salvage<'a> {
    state: &'a State,
    writer: &'a LogWriter<ApplySink>,
    table: &'a Arc<Table>,
    family: Family<'a>,
    copy_bytes_left: u64,
    /// The lost spans of the current file.
    lost: Vec<Span>,
    has_last_key_failed: bool,
}

impl Salvage<'_> {
    fn salvage_file(&mut self, file: &LiveFile) -> Result<(), EngineError> {
        let (Some(first), Some(last)) = (&file.start_key, &file.end_key) else {
            return Err(EngineError::Io(format!(
                "RocksDB does not report the keys of {}",
                file.name
            )));
        };
        let bounds = prefix_of(first)..=prefix_of(last);
        let path = self.state.config.rocksdb_directory().join(&file.name);
        let environment = encrypted_env::of(self.state.config.key.as_ref());
        let Some(mut keys) = FileKeys::open(&path, environment) else {
            self.lost.push(bounds);
            return Ok(());
        };
        let step = (bounds.end() - bounds.start()) / (file.size as u64 / STEP_BYTES).max(1);
        self.has_last_key_failed = false;
        if !keys.has_range_deletions() {
            let unreadable = scan(&mut keys, &bounds, step, |chunk| self.rewrite(chunk))?;
            self.lost.extend(unreadable);
            return Ok(());
        }
        // The deletions may hide any key within the file's bounds.
        let end = [last.as_slice(), &[0]].concat();
        let bytes = self.table_bytes(first, &end)?;
        if bytes > self.copy_bytes_left {
            self.lost.push(bounds);
            return Ok(());
        }
        self.copy_bytes_left -= bytes;
        let mut from = first.clone().max(ENTRIES_START.to_vec());
        for span in scan(&mut keys, &bounds, step, |_| Ok(()))? {
            if prefix_of(&from) < *span.start() {
                self.copy(from, &span.start().to_be_bytes())?;
            }
            from = span
                .end()
                .checked_add(1)
                .map_or_else(|| end.clone(), |next| next.to_be_bytes().to_vec());
            self.lost.push(span);
        }
        self.copy(from, &end)
    }

    /// Moves the lost spans of a file to `salvaged`. If the file has a token list, only the listed tokens are lost.
    fn record(&mut self, file: &LiveFile, salvaged: &mut Salvaged) {
        salvaged.files.push(file.name.clone());
        let spans = mem::take(&mut self.lost);
        let path = self.state.config.rocksdb_directory().join(&file.name);
        let last = file.end_key.as_deref().map_or(0, prefix_of);
        let key = self.state.config.key.as_ref();
        let Some(prefixes) = token_list::read(&path, key, file.size as u64, last) else {
            salvaged.to_repair.extend_from_slice(&spans);
            salvaged.lost.extend(spans);
            return;
        };
        for span in spans {
            let listed = prefixes.iter().filter(|prefix| span.contains(*prefix));
            let listed: Vec<Span> = listed.map(|prefix| *prefix..=*prefix).collect();
            let bytes = self.table_bytes(&span.start().to_be_bytes(), &span.end().to_be_bytes());
            let listed_cost = listed.len() as u64 * self.state.config.damaged_range_cost_bytes;
            if bytes.is_ok_and(|bytes| bytes < listed_cost) {
                salvaged.to_repair.push(span);
            } else {
                salvaged.to_repair.extend_from_slice(&listed);
            }
            salvaged.lost.extend(listed);
        }
    }

    /// Estimates the size of the table's files between two keys.
    fn table_bytes(&self, from: &[u8], end: &[u8]) -> Result<u64, EngineError> {
        let sizes = self
            .state
            .db
            .get_approximate_sizes_cf(&self.family, &[Range::new(from, end)]);
        Ok(sizes
            .map_err(|error| read_failed(&error))?
            .into_iter()
            .sum())
    }

    /// Writes some keys again. From the first that cannot be read, possibly because of another file, they are lost.
    fn rewrite(&mut self, mut keys: Vec<Vec<u8>>) -> Result<(), EngineError> {
        let Some(last) = keys.last().map(|key| prefix_of(key)) else {
            return Ok(());
        };
        // These lookups also save the writer thread the disk reads.
        let failure = keys.iter().enumerate().find_map(|(at, key)| {
            let error = self.state.db.get_pinned_cf(&self.family, key).err()?;
            Some((at, prefix_of(key), error))
        });
        let follows_failure = mem::replace(&mut self.has_last_key_failed, failure.is_some());
        if let Some((at, first, error)) = failure {
            let previous = self.lost.pop_if(|_| follows_failure && at == 0);
            self.give_up(previous.map_or(first, |span| *span.start())..=last, &error)?;
            keys.truncate(at);
        }
        self.on_writer(move |context, family| {
            let mut batch = WriteBatch::default();
            for key in &keys {
                let current = context.state.db.get_pinned_cf(family, key);
                match current.map_err(|error| read_failed(&error))? {
                    Some(value) => batch.put_cf(family, key, &*value),
                    None => batch.delete_cf(family, key),
                }
                if batch.size_in_bytes() > CHUNK_BYTES {
                    write(context, &mem::take(&mut batch))?;
                }
            }
            write(context, &batch)
        })
    }

    /// Writes all of the table's keys from `from` up to `end` again, and deletes everything between them.
    fn copy(&mut self, mut from: Vec<u8>, end: &[u8]) -> Result<(), EngineError> {
        while from.as_slice() < end {
            // This read also saves the writer thread the disk reads.
            if let Err(error) = copy_chunk(self.state, &self.family, &from, end) {
                return self.give_up(prefix_of(&from)..=prefix_of(end), &error);
            }
            let end = end.to_vec();
            from = self.on_writer(move |context, family| {
                let chunk = copy_chunk(context.state, family, &from, &end);
                let (batch, next) = chunk.map_err(|error| read_failed(&error))?;
                write(context, &batch).map(|()| next)
            })?;
        }
        Ok(())
    }

    /// Counts a span as lost if the error is about a corrupt file.
    fn give_up(&mut self, span: Span, error: &rocksdb::Error) -> Result<(), EngineError> {
        if !self.state.health.corrupt_files.report(error.as_ref()) {
            return Err(read_failed(error));
        }
        self.lost.push(span);
        Ok(())
    }

    fn on_writer<T: Send + 'static>(
        &self,
        act: impl FnOnce(&WriterContext<'_>, &Family<'_>) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let health = &self.state.health;
        let begun = Instant::now();
        while matches!(health.check_writable(), Err(EngineError::Overloaded(_)))
            || health.disk_admission() < DiskAdmission::Repairs && begun.elapsed() < SPACE_WAIT_MAX
        {
            health.check_running()?;
            thread::sleep(PAUSE);
        }
        health.disk_admission().check(DiskAdmission::Repairs)?;
        let table = Arc::clone(self.table);
        run_on_writer(self.state, self.writer, move |context| {
            let family = family_of(context.state, &table)?;
            act(context, &family)
        })
    }
}

/// Passes the readable keys of a file to `take` in chunks, and returns the spans of the others in ascending order.
fn scan(
    keys: &mut FileKeys,
    bounds: &Span,
    step: u64,
    mut take: impl FnMut(Vec<Vec<u8>>) -> Result<(), EngineError>,
) -> Result<Vec<Span>, EngineError> {
    let (mut unreadable, mut reached) = (Vec::new(), *bounds.start());
    keys.seek(&ENTRIES_START);
    loop {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while let Some((key, value_bytes)) = keys.next_key() {
            reached = prefix_of(key);
            bytes += key.len() + value_bytes;
            chunk.push(key.to_vec());
            if chunk.len() == CHUNK_KEYS || bytes > CHUNK_BYTES {
                take(mem::take(&mut chunk))?;
                bytes = 0;
            }
        }
        take(chunk)?;
        if !keys.has_failed() {
            return Ok(unreadable);
        }
        let Some(next) = seek_readable(keys, reached, *bounds.end(), step) else {
            unreadable.push(reached..=*bounds.end());
            return Ok(unreadable);
        };
        unreadable.push(reached..=next - 1);
        reached = next;
    }
}

/// Seeks to a prefix after `failed` from which the file is readable again. The distance doubles and is not refined,
/// because each read of a bad sector can take seconds.
fn seek_readable(keys: &mut FileKeys, failed: u64, last: u64, step: u64) -> Option<u64> {
    let mut distance = 1_u64;
    loop {
        let prefix = failed
            .checked_add(distance)
            .filter(|prefix| *prefix <= last)?;
        keys.seek(&prefix.to_be_bytes());
        if !keys.has_failed() {
            return Some(prefix);
        }
        distance = distance.checked_mul(2)?.max(step);
    }
}

/// Returns the batch that copies the first keys from `from` up to `end`, and the key at which to continue.
fn copy_chunk(
    state: &State,
    family: &Family<'_>,
    from: &[u8],
    end: &[u8],
) -> Result<(WriteBatch, Vec<u8>), rocksdb::Error> {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options.set_iterate_upper_bound(end.to_vec());
    let mut cursor = state.db.raw_iterator_cf_opt(family, options);
    let (mut pairs, mut bytes) = (Vec::new(), 0);
    cursor.seek(from);
    while let Some((key, value)) = cursor.item()
        && pairs.len() < COPY_KEYS
        && bytes < CHUNK_BYTES
    {
        bytes += key.len() + value.len();
        pairs.push((key.to_vec(), value.to_vec()));
        cursor.next();
    }
    cursor.status()?;
    let next = cursor.key().unwrap_or(end).to_vec();
    let mut batch = WriteBatch::default();
    batch.delete_range_cf(family, from, next.as_slice());
    for (key, value) in pairs {
        batch.put_cf(family, key, value);
    }
    Ok((batch, next))
}

fn write(context: &WriterContext<'_>, batch: &WriteBatch) -> Result<(), EngineError> {
    let written = context.state.db.write_opt(batch, context.options);
    written.map_err(|error| context.state.health.rocksdb_failed("write", &error))
}

fn read_failed(error: &rocksdb::Error) -> EngineError {
    error::rocksdb("read", error)
}
