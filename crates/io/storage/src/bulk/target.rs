//! The checks and bookkeeping for a table that receives rows outside the commit log.

use crate::apply::{
    Ack, ApplySink, Completion, Item, PreparedEntries, Write, WriterContext, run_on_writer,
};
use crate::error;
use crate::index_set::Family;
use crate::state::State;
use crate::table::Table;
use bytes::Bytes;
use quorate_commitlog::{LogPosition, LogWriter};
use quorate_data::Mutation;
use quorate_engine::EngineError;
use quorate_types::{Epoch, TableId};
use rocksdb::FlushOptions;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

/// The table that is being filled, valid until the table is next emptied.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) table: Arc<Table>,
    planned: Epoch,
    generation: u64,
}

impl Target {
    pub(super) fn new(state: &State, (id, planned): (TableId, Epoch)) -> Result<Self, EngineError> {
        let table = state.table(id)?;
        let staging = Self {
            generation: table.generation(),
            table,
            planned,
        };
        staging.family(state)?;
        Ok(staging)
    }

    /// Returns the column family if it may still be filled. The result is conclusive only on the writer thread.
    pub(super) fn family<'db>(&self, state: &'db State) -> Result<Family<'db>, EngineError> {
        let table = &self.table;
        let family = table.handle(&state.db).filter(|_| !table.is_dropped());
        let family = family.ok_or(EngineError::UnknownTable(table.id))?;
        if self.planned < table.truncated() || self.generation != table.generation() {
            return Err(EngineError::Stale(table.id));
        }
        if table.indexes().is_some() {
            return Err(EngineError::Io(format!(
                "cannot add files to table {}, which has indexes",
                table.id
            )));
        }
        Ok(family)
    }

    /// Logs an empty mutation, which stores the table's position key. Returns a synced position after it.
    ///
    /// Opening empties a table whose position is not after its last truncation, and reports lost writes if the position
    /// is after the end of the log. Without this record, an idle node would have no position between the two.
    pub(super) fn advance_position(
        &self,
        state: &State,
        writer: &LogWriter<ApplySink>,
    ) -> Result<LogPosition, EngineError> {
        let mutation = Mutation::new(self.table.id, self.planned, Bytes::from_static(&[0]));
        let (done, answer) = mpsc::channel();
        let mut item = Item::Write(Box::new(Write {
            table: Arc::clone(&self.table),
            entries: PreparedEntries::new(&self.table, mutation.into()),
            ack: Ack::One(Completion::new(&state.health, move |result| {
                drop(done.send(result));
            })),
        }));
        while let Err(rejected) = writer.submit(item) {
            state.health.check_running()?;
            if writer.is_poisoned() {
                return Err(EngineError::Poisoned("the commit log failed".to_owned()));
            }
            item = rejected;
            thread::sleep(Duration::from_millis(1));
        }
        let position = run_on_writer(state, writer, |context| Ok(context.position))?;
        answer.recv().unwrap_or(Err(EngineError::Closed))?;
        Ok(position)
    }

    /// Flushes the table. Unlike [`State::flush`], it fails after a concurrent truncation, and never poisons the engine.
    pub(super) fn flush(&self, state: &State) -> Result<(), EngineError> {
        let flushed = state
            .db
            .flush_cf_opt(&self.family(state)?, &FlushOptions::default());
        self.family(state)?;
        flushed.map_err(|error| error::rocksdb("flush", &error))
    }

    /// Makes repair and a running sweep treat the whole table as written.
    pub(super) fn note_written(&self, context: &mut WriterContext<'_>) {
        self.table.written.note_all();
        if let Some(watch) = context.watch {
            watch.note_all(self.table.id);
        }
    }
}
