//! Limits the encoded size of a page, for protocols whose clients refuse large messages.
//!
//! Unlike the memory limit of a page, which ends it after the row that reaches the limit, this limit
//! ends it before the row that would exceed it. The first row is always kept, so that paging makes
//! progress.

use crate::spec::ColumnSpec;
use bytes::Bytes;

/// The size limit of the message that carries a page.
#[derive(Debug, Clone, Copy)]
pub struct MessageLimit {
    /// Bytes that all rows together may take.
    pub bytes_max: usize,
    /// Returns an upper bound of the encoded size of a row.
    pub row_bytes: fn(&[ColumnSpec], &[Option<Bytes>]) -> usize,
}

/// Counts the rows of one page against a [`MessageLimit`].
#[derive(Debug)]
pub(super) struct MessageBudget {
    limit: MessageLimit,
    /// `None` until the first row is admitted.
    used: Option<usize>,
}

impl MessageBudget {
    pub(super) const fn new(limit: MessageLimit) -> Self {
        Self { limit, used: None }
    }

    /// Counts a row if it fits, and returns whether it does.
    pub(super) fn admit(&mut self, columns: &[ColumnSpec], row: &[Option<Bytes>]) -> bool {
        let total = self.used.unwrap_or(0) + (self.limit.row_bytes)(columns, row);
        let fits = self.used.is_none() || total <= self.limit.bytes_max;
        if fits {
            self.used = Some(total);
        }
        fits
    }
}
