//! The records of a simulated commit log that are held for the archive. A position is the number of earlier records.

use bytes::Bytes;
use quorate_engine::{LogPage, LogRecord};
use std::collections::VecDeque;

const PAGE_RECORDS: usize = 500;

#[derive(Debug, Clone, Default)]
pub(crate) struct HeldLog {
    is_held: bool,
    first: u64,
    records: VecDeque<LogRecord>,
    secs: u32,
}

impl HeldLog {
    pub(crate) fn hold(&mut self, from: Option<u64>) {
        self.is_held = from.is_some();
        while from.is_none_or(|from| self.first < from) && self.records.pop_front().is_some() {
            self.first += 1;
        }
    }

    pub(crate) fn append(&mut self, record: LogRecord) {
        if self.is_held {
            self.records.push_back(record);
        }
    }

    pub(crate) fn set_clock(&mut self, secs: u32) {
        if std::mem::replace(&mut self.secs, secs) != secs {
            self.append(LogRecord::Clock(secs));
        }
    }

    pub(crate) fn append_catalog(&mut self, catalog: Bytes) -> u64 {
        let position = self.first + self.records.len() as u64;
        self.append(LogRecord::Clock(self.secs));
        self.append(LogRecord::Catalog(catalog));
        position
    }

    pub(crate) fn read(&self, from: u64) -> Option<LogPage> {
        let skipped = from.checked_sub(self.first)? as usize;
        Some(LogPage {
            is_last: self.records.len().checked_sub(skipped)? <= PAGE_RECORDS,
            records: self
                .records
                .range(skipped..)
                .take(PAGE_RECORDS)
                .cloned()
                .zip(from + 1..)
                .collect(),
        })
    }

    /// Loses the records. Their positions are used again, so only the fence reveals the loss.
    pub(super) fn lose(&mut self) {
        self.records.clear();
    }
}
