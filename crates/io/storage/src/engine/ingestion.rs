//! The handle of a bulk ingestion. It passes pages to a thread that writes the files, or logs them if they are few.

use super::DiskEngine;
use crate::bulk;
use quorate_data::{Mutation, PartitionData};
use quorate_engine::prelude::*;
use quorate_engine::{DiskAdmission, EngineError, Ingestion};
use quorate_types::{Epoch, TableId, TokenRange};
use std::pin::Pin;
use tokio::sync::mpsc;

/// Rows of up to this size do not justify a file of their own. Unit tests always write files.
const LOGGED_BYTES_MAX: usize = if cfg!(test) { ENTRY_BYTES } else { 64 << 10 };

/// The size that each entry counts for, in addition to its contents.
const ENTRY_BYTES: usize = 64;

type Outcome = Pin<Box<dyn Future<Output = Result<(), EngineError>> + Send>>;

pub(super) struct DiskIngestion<'a> {
    engine: &'a DiskEngine,
    target: (TableId, Epoch),
    /// The partitions that have not been passed to the thread.
    held: Vec<PartitionData>,
    /// The thread's input, in which `None` marks the end, and its result.
    thread: Option<(mpsc::Sender<Option<Vec<PartitionData>>>, Outcome)>,
}

impl<'a> DiskIngestion<'a> {
    pub(super) const fn new(engine: &'a DiskEngine, target: (TableId, Epoch)) -> Self {
        Self {
            engine,
            target,
            held: Vec::new(),
            thread: None,
        }
    }

    fn is_small(&self) -> bool {
        let sizes = self.held.iter().flat_map(|partition| {
            partition.entries.iter().map(|entry| {
                ENTRY_BYTES + partition.key.len() + entry.suffix.len() + entry.fragment.len()
            })
        });
        self.thread.is_none()
            && sizes.sum::<usize>() <= self.engine.inner.record_bytes_max.min(LOGGED_BYTES_MAX)
    }
}

impl Ingestion for DiskIngestion<'_> {
    async fn add(&mut self, partitions: Vec<PartitionData>) -> Result<(), EngineError> {
        if self.held.is_empty() {
            self.held = partitions;
        } else {
            self.held.extend(partitions);
        }
        if self.is_small() {
            return Ok(());
        }
        let (pages, outcome) = self.thread.take().unwrap_or_else(|| {
            let (target, (sender, mut pages)) = (self.target, mpsc::channel(1));
            let outcome = self.engine.on_thread("ingest", move |inner| {
                bulk::ingest(&inner.state, &inner.writer, target, || {
                    pages.blocking_recv().ok_or(EngineError::Closed)
                })
            });
            (sender, Box::pin(outcome))
        });
        if pages
            .send(Some(std::mem::take(&mut self.held)))
            .await
            .is_err()
        {
            return outcome.await;
        }
        self.thread = Some((pages, outcome));
        Ok(())
    }

    async fn finish(self) -> Result<(), EngineError> {
        if let Some((pages, outcome)) = self.thread {
            // If the thread has ended, its result tells why.
            drop(pages.send(None).await);
            return outcome.await;
        }
        if self.held.is_empty() {
            return Ok(());
        }
        let (table, epoch) = self.target;
        self.engine
            .disk_admission()
            .check(DiskAdmission::Everything)?;
        let mutations = Mutation::of_pages(table, epoch, self.held)
            .map(Into::into)
            .collect();
        self.engine.apply_many(mutations).await?;
        // This syncs the log in every sync mode.
        self.engine
            .write_mark(table, TokenRange::FULL)
            .await
            .map(drop)
    }
}
