//! The outcome of a load so far: row counts, rejected rows, the checkpoint and the progress display.

use super::load::WriteResult;
use super::options::CopyOptions;
use super::progress::{Point, Progress};
use super::rejects::Rejects;
use super::resume::{Checkpoint, CheckpointFile, Prefix};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The state of a running load.
pub(super) struct Outcome {
    pub(super) prefix: Prefix,
    pub(super) rejects: Rejects,
    /// `None` for standard input.
    pub(super) checkpoint: Option<(Checkpoint, CheckpointFile)>,
    pub(super) imported: u64,
    pub(super) parse_errors: u64,
    pub(super) insert_errors: u64,
    pub(super) retries: u64,
    /// The number of bytes read from the source.
    pub(super) bytes: Arc<AtomicU64>,
    /// The number of rows that are being written.
    pub(super) unfinished: u64,
    pub(super) progress: Progress,
    /// The reason for stopping early, if an error limit was exceeded.
    pub(super) stopped_by: Option<String>,
    pub(super) interruption: Option<Interruption>,
    /// Whether RESUME can continue the load.
    pub(super) can_resume: bool,
}

/// The end of a load by Ctrl-C.
#[derive(Debug, Clone, Copy)]
pub(super) struct Interruption {
    /// The number of requests whose results were not awaited.
    pub(super) abandoned_requests: usize,
}

impl Interruption {
    pub(super) fn message(self, can_resume: bool) -> String {
        let mut sentences = vec!["The import was interrupted.".to_owned()];
        if self.abandoned_requests > 0 {
            sentences.push(format!(
                "{} requests were unfinished; their rows are not counted, but may have been written.",
                self.abandoned_requests
            ));
        }
        if can_resume {
            sentences.push(
                "To continue it, repeat the command with the option RESUME = TRUE.".to_owned(),
            );
        }
        sentences.join(" ")
    }
}

impl Outcome {
    /// Rejects a record that could not be converted to a row.
    pub(super) fn add_invalid(&mut self, index: u64, raw: &[u8], reason: &str) -> io::Result<()> {
        self.parse_errors += 1;
        self.rejects.add(index, raw, reason)?;
        self.prefix.complete(index);
        Ok(())
    }

    pub(super) fn add_result(&mut self, result: WriteResult) -> io::Result<()> {
        self.imported += result.written.len() as u64;
        self.unfinished -= (result.written.len() + result.failed.len()) as u64;
        for index in result.written {
            self.prefix.complete(index);
        }
        for (row, reason) in result.failed {
            self.insert_errors += 1;
            self.rejects
                .add(row.index, &row.raw, &format!("{}: {reason}", row.position))?;
            self.prefix.complete(row.index);
        }
        Ok(())
    }

    /// Sets `stopped_by` if an error limit is exceeded.
    pub(super) fn check_limits(&mut self, options: &CopyOptions) {
        let exceeded = |count: u64, limit: Option<u64>| limit.filter(|limit| count > *limit);
        if let Some(limit) = exceeded(self.parse_errors, options.parse_errors_max) {
            self.stopped_by = Some(format!(
                "Exceeded maximum number of parse errors {limit} (MAXPARSEERRORS)."
            ));
        } else if let Some(limit) = exceeded(self.insert_errors, options.insert_errors_max) {
            self.stopped_by = Some(format!(
                "Exceeded maximum number of insert errors {limit} (MAXINSERTERRORS)."
            ));
        }
    }

    pub(super) fn show_progress(&mut self) -> io::Result<()> {
        // The reader is ahead of the writes, in a small file by all of it.
        let finished = self.imported + self.insert_errors;
        let share = finished as f64 / (finished + self.unfinished).max(1) as f64;
        self.progress.show(Point {
            rows: self.imported,
            position: (self.bytes.load(Ordering::Relaxed) as f64 * share) as u64,
            failed: self.rejects.count(),
            retries: self.retries,
        })
    }

    /// Saves the checkpoint. The error file is flushed first, because a resumed load does not
    /// read the rejected rows again.
    pub(super) fn save_checkpoint(&mut self) -> io::Result<()> {
        self.rejects.flush()?;
        if let Some((checkpoint, file)) = &mut self.checkpoint {
            checkpoint.rows = self.prefix.records();
            file.save(checkpoint)?;
        }
        Ok(())
    }
}
