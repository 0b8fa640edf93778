//! The records of a journal that have not been saved, in the order of the commit log.

use super::Journals;
use super::manifest::Saved;
use quorate_data::Mutation;
use quorate_engine::journal::Record;
use quorate_types::sync::lock;
use quorate_types::{TableId, TokenRange};
use std::mem::take;
use std::sync::{Arc, Mutex, OnceLock};

/// The size from which records are shared with readers instead of being copied for them.
const CHUNK_BYTES: usize = 60 << 10;
/// The size at which a journal ends, because saving does not keep up.
const BYTES_MAX: usize = 64 << 20;

/// Consecutive records, with the positions of the first and the last.
#[derive(Debug, Clone, Default)]
pub(crate) struct Chunk {
    pub(crate) records: Vec<u8>,
    first: u64,
    last: u64,
}

#[derive(Debug, Default)]
struct Buffer {
    last: u64,
    open: Chunk,
    sealed: Vec<Arc<Chunk>>,
    sealed_bytes: usize,
}

impl Buffer {
    fn seal(&mut self) {
        if !self.open.records.is_empty() {
            self.open.records.shrink_to_fit();
            self.sealed_bytes += self.open.records.len();
            self.sealed.push(Arc::new(take(&mut self.open)));
        }
    }
}

/// The unsaved part of a table's journal. The journal exists while it has both a buffer and an entry in the manifest.
#[derive(Debug, Default)]
pub(crate) struct TableJournal {
    /// Set when the table first has a journal, so that the writes to other tables take no lock.
    journals: OnceLock<Arc<Journals>>,
    buffer: Mutex<Option<Buffer>>,
}

impl TableJournal {
    /// Records a mutation with this partition prefix, unless the journal has it already.
    #[inline]
    pub(crate) fn note(&self, prefix: &[u8], position: u64, mutation: &Mutation) {
        if self.journals.get().is_none() {
            return;
        }
        let mut guard = lock(&self.buffer);
        let Some(buffer) = guard.as_mut().filter(|buffer| buffer.last < position) else {
            return;
        };
        let open = &mut buffer.open;
        if open.records.is_empty() {
            open.first = position;
        }
        (open.last, buffer.last) = (position, position);
        let token = prefix.first_chunk().expect("a prefix begins with a token");
        Record::write(*token, position, mutation, &mut open.records);
        if open.records.len() >= CHUNK_BYTES {
            buffer.seal();
            guard.take_if(|buffer| buffer.sealed_bytes > BYTES_MAX);
        }
    }

    /// Durably ends the journal.
    pub(crate) fn end(&self, table: TableId) {
        self.invalidate(table, &[TokenRange::FULL]);
    }

    /// Durably invalidates all cursors in these ranges. This must precede any change that bypasses the log (**CJ1**).
    pub(crate) fn invalidate(&self, table: TableId, ranges: &[TokenRange]) {
        if let Some(journals) = self.journals.get() {
            journals.invalidate(table, ranges);
        }
    }

    /// Returns the position of the last record, if there is a buffer.
    pub(crate) fn last(&self) -> Option<u64> {
        Some(lock(&self.buffer).as_ref()?.last)
    }

    pub(crate) fn start(&self, journals: &Arc<Journals>, saved: &Saved) {
        self.journals.get_or_init(|| Arc::clone(journals));
        *lock(&self.buffer) = Some(Buffer {
            last: saved.last(),
            ..Buffer::default()
        });
    }

    pub(crate) fn stop(&self) {
        *lock(&self.buffer) = None;
    }

    /// Returns the position of the first record and the size of all, unless there are none.
    pub(crate) fn unsaved(&self) -> Option<(u64, usize)> {
        let guard = lock(&self.buffer);
        let buffer = guard.as_ref()?;
        let first = buffer
            .sealed
            .first()
            .map_or(buffer.open.first, |chunk| chunk.first);
        let bytes = buffer.sealed_bytes + buffer.open.records.len();
        (bytes > 0).then_some((first, bytes))
    }

    /// Returns the chunks that have records after a position.
    pub(crate) fn chunks_after(&self, position: u64) -> Option<Vec<Arc<Chunk>>> {
        let guard = lock(&self.buffer);
        let buffer = guard.as_ref()?;
        let open = (buffer.open.last > position).then(|| Arc::new(buffer.open.clone()));
        Some(
            buffer
                .sealed
                .iter()
                .filter(|chunk| chunk.last > position)
                .cloned()
                .chain(open)
                .collect(),
        )
    }

    /// Returns all records. Later ones begin a new chunk.
    pub(crate) fn seal(&self) -> Option<Vec<Arc<Chunk>>> {
        let mut guard = lock(&self.buffer);
        let buffer = guard.as_mut()?;
        buffer.seal();
        Some(buffer.sealed.clone())
    }

    /// Frees the chunks that have been saved.
    pub(crate) fn remove_through(&self, position: u64) {
        if let Some(buffer) = lock(&self.buffer).as_mut() {
            buffer.sealed.retain(|chunk| chunk.last > position);
            buffer.sealed_bytes = buffer.sealed.iter().map(|chunk| chunk.records.len()).sum();
        }
    }
}
