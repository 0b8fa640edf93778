//! The interface between the writer and the code that interprets its items.

#[cfg(doc)]
use super::{LogWriter, WriterConfig};
use crate::{CommitLog, LogError, LogPosition};
use std::time::{Duration, Instant};

/// Applies items after they have been logged.
pub trait Sink: Send + 'static {
    /// A submitted item: the bytes to log, and the means to reply to the submitter.
    type Item: Send + 'static;
    /// A piece of an item's payload.
    type Part: AsRef<[u8]>;

    /// The parts of the record to log for this item; `None` when there is nothing to log and only its
    /// place in the order matters (a control item, such as "run this closure between batches").
    fn payload(item: &Self::Item) -> Option<&[Self::Part]>;

    /// Returns the payloads of an item that is logged as a [group](CommitLog::append_group).
    /// [`Sink::payload`] must return the first of them.
    fn group(item: &Self::Item) -> Option<Vec<&[u8]>> {
        let _ = item;
        None
    }

    /// Bytes this item counts for against [`WriterConfig::queue_bytes_max`]. Override it when items
    /// own memory: the default sees only the item itself.
    fn queued_bytes(item: &Self::Item) -> usize {
        size_of_val(item)
    }

    /// Returns whether applying the item may take long. Only the log's own thread applies such
    /// items.
    fn is_long(item: &Self::Item) -> bool {
        let _ = item;
        false
    }

    /// Returns whether the item must be synced before it is acknowledged, even in periodic mode.
    fn must_sync(item: &Self::Item) -> bool {
        let _ = item;
        false
    }

    /// Returns the part of the sink that follows appends and syncs, which can overlap an apply. Called once.
    fn observer(&self) -> Box<dyn LogObserver> {
        Box::new(())
    }

    /// Called once per batch, after the append and, in group and batch mode, after the sync.
    /// `positions` has one entry per item: the start of its record or, for an item without a
    /// record, of the next record. The sink must reply to each item itself.
    ///
    /// On `Err`, no item of the batch may be acknowledged. A record that was rejected individually
    /// (oversized, empty, or no segment available) is passed alone with its error, and the log
    /// remains usable. Any other error means that the log is poisoned and rejects all later
    /// submissions. The batch is empty if a sync between batches failed.
    ///
    /// If `may_wait` is false, a sink that would block keeps the items and returns
    /// [`Applied::Later`]. [`Sink::resume_apply`] is then called next, on a thread that may block.
    ///
    /// Must not wait for [`LogWriter::join`].
    fn apply(
        &mut self,
        log: &mut CommitLog,
        items: Vec<Self::Item>,
        positions: &[LogPosition],
        outcome: Result<(), &LogError>,
        may_wait: bool,
    ) -> Applied;

    /// Like [`Sink::apply`], but on the apply thread, while later records are appended and synced. May block.
    ///
    /// Every item has been logged successfully, before `end`, and the log's segments are the same as when
    /// [`Sink::apply`] last returned.
    fn apply_pipelined(
        &mut self,
        items: Vec<Self::Item>,
        positions: &[LogPosition],
        end: LogPosition,
    );

    /// Applies the items that [`Sink::apply`] deferred. May block.
    fn resume_apply(&mut self, log: &mut CommitLog) {
        let _ = log;
    }
}

/// Follows the appends and syncs of a writer.
pub trait LogObserver: Send {
    /// Called before the records of each batch are appended. The observer may append a record of its own.
    fn before_batch(&mut self, log: &mut CommitLog) {
        let _ = log;
    }

    /// Called before each sync that [`LogObserver::synced`] reports.
    fn sync_begins(&self, now: Instant) {
        let _ = now;
    }

    /// Called with the duration of each sync.
    fn synced(&self, took: Duration) {
        let _ = took;
    }
}

impl LogObserver for () {}

/// Whether a batch was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    /// The batch was applied, and every item has been replied to.
    Now,
    /// The batch was deferred, because the sink would have blocked.
    Later,
}
