//! Control operations: work that must be serialized with writes, and runs between the mutations of a commit batch.
//!
//! A control operation may take long, so it runs only on the commit log's writer thread. This module schedules the
//! operations; their callers define them.

use super::{ApplySink, Item};
use crate::dirty::DirtyTables;
use crate::state::State;
use crate::sweep_watch::SweepWatch;
use crate::table::Table;
use crate::truncation::truncate;
use crate::truncation_file::Truncation;
use quorate_commitlog::{CommitLog, LogPosition, LogWriter};
use quorate_engine::EngineError;
use quorate_types::{Epoch, TokenRange};
use rocksdb::WriteOptions;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// A queued control operation. It is called once, with the writer's context or with the error that prevents it.
pub(crate) struct Control(Box<ControlFn>);

type ControlFn = dyn FnOnce(Result<&mut WriterContext<'_>, EngineError>) + Send;

/// The writer thread's state, lent to one control operation.
pub(crate) struct WriterContext<'a> {
    pub(crate) state: &'a State,
    pub(crate) log: &'a mut CommitLog,
    /// All records before this position have been applied, and none from it on.
    pub(crate) position: LogPosition,
    pub(crate) dirty: &'a mut DirtyTables,
    pub(crate) watch: &'a mut Option<SweepWatch>,
    pub(crate) options: &'a WriteOptions,
}

impl Control {
    /// Creates an operation that runs `act` and passes the result to `on_complete`, both on the writer thread.
    pub(crate) fn new<T>(
        act: impl FnOnce(&mut WriterContext<'_>) -> Result<T, EngineError> + Send + 'static,
        on_complete: impl FnOnce(Result<T, EngineError>) + Send + 'static,
    ) -> Self {
        Self(Box::new(|context| on_complete(context.and_then(act))))
    }

    pub(crate) fn run(self, context: &mut WriterContext<'_>) {
        match context.state.health.check_not_poisoned() {
            Ok(()) => (self.0)(Ok(context)),
            Err(error) => self.refuse(error),
        }
    }

    pub(crate) fn refuse(self, error: EngineError) {
        (self.0)(Err(error));
    }
}

impl WriterContext<'_> {
    /// Starts tracking the written partitions of a range for a sweep (tombstone GC). Returns the table's
    /// generation (its truncation count).
    pub(crate) fn watch_writes(&mut self, table: &Table, range: TokenRange) -> u64 {
        *self.watch = Some(SweepWatch::new(table, range));
        table.generation()
    }

    /// Deletes all rows of a table, for the TRUNCATE with this epoch.
    pub(crate) fn truncate(&mut self, table: &Table, epoch: Epoch) -> Result<(), EngineError> {
        let position = self.position;
        let truncation = Truncation { position, epoch };
        truncate(self.state, self.dirty, table, truncation)
    }
}

/// Queues a control operation. Blocks while the queue is full, which is acceptable because such operations are rare and
/// their callers run on dedicated threads.
pub(crate) fn submit_control(
    state: &State,
    writer: &LogWriter<ApplySink>,
    control: Control,
) -> Result<(), EngineError> {
    let mut item = Item::Control(control);
    loop {
        match writer.submit(item) {
            Ok(()) => return Ok(()),
            Err(back) => item = back,
        }
        state.health.check_running()?;
        if writer.is_poisoned() {
            return Err(EngineError::Poisoned("the commit log failed".to_owned()));
        }
        thread::sleep(Duration::from_millis(1));
    }
}

/// Runs `act` on the writer thread, and blocks until it returns.
pub(crate) fn run_on_writer<T: Send + 'static>(
    state: &State,
    writer: &LogWriter<ApplySink>,
    act: impl FnOnce(&mut WriterContext<'_>) -> Result<T, EngineError> + Send + 'static,
) -> Result<T, EngineError> {
    let (sender, answer) = mpsc::channel();
    let control = Control::new(act, move |result| drop(sender.send(result)));
    submit_control(state, writer, control)?;
    answer
        .recv()
        .unwrap_or_else(|_| Err(state.health.dropped_write_error()))
}
