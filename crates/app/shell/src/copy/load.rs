//! Writes rows with one request for each group, and retries after transient failures.
//!
//! # Invariants
//!
//! * **CL1** Each row has exactly one result: written, or failed with a reason.
//! * **CL2** A row that the server rejects does not fail the other rows of its group.
//! * **CL3** A request that may have been applied is retried only if it is idempotent or has an idempotency key.
//! * **CL4** Rows with the same conflict key are written one after another, in the order of the file.

use super::pace::{Failure, Pacer};
use super::parts::{PART_BYTES, Part, divide};
use super::reader::ImportRow;
use super::retry::{is_transient, was_not_applied};
use super::table::Writes;
use quorate_client::{Batch, Client, ClientError, Operation, RequestOptions, Value, Values};
use std::collections::HashMap;
use std::sync::OnceLock;
use tokio::sync::oneshot;

/// The number of queues over which conflict keys are spread. Unrelated rows that share one only lose concurrency.
const QUEUES: u64 = 4_096;

/// Writes the rows of one COPY.
pub(super) struct Loader {
    pub(super) client: Client,
    pub(super) writes: Writes,
    pub(super) options: RequestOptions,
    pub(super) pacer: Pacer,
}

/// The results of the rows of a group.
#[derive(Debug, Default)]
pub(super) struct WriteResult {
    pub(super) written: Vec<u64>,
    pub(super) failed: Vec<(ImportRow, String)>,
}

/// Orders the rows of a transactional table, where the order of writing decides between equal keys (**CL4**).
#[derive(Default)]
pub(super) struct WriteOrder {
    /// For each queue, a channel that closes when its last row has a result.
    last: HashMap<u64, oneshot::Receiver<()>>,
}

/// A row's place in its queue. Dropping it lets the next row proceed.
pub(super) struct QueuePosition {
    previous: Option<oneshot::Receiver<()>>,
    _done: oneshot::Sender<()>,
}

impl WriteOrder {
    /// Queues a group, unless its rows can be written in any order.
    pub(super) fn enqueue(&mut self, rows: &[ImportRow]) -> Option<QueuePosition> {
        Some(self.enqueue_key(rows.first()?.conflict_key?))
    }

    fn enqueue_key(&mut self, conflict_key: u64) -> QueuePosition {
        let (done, is_done) = oneshot::channel();
        QueuePosition {
            previous: self.last.insert(conflict_key % QUEUES, is_done),
            _done: done,
        }
    }
}

impl Loader {
    /// Writes the rows of a group, after those that precede it in its queue.
    pub(super) async fn write(
        &self,
        rows: Vec<ImportRow>,
        mut position: Option<QueuePosition>,
    ) -> WriteResult {
        if let Some(previous) = position
            .as_mut()
            .and_then(|position| position.previous.take())
        {
            // Nothing is sent: the channel closes.
            let _ = previous.await;
        }
        let (mut result, count) = (WriteResult::default(), rows.len());
        if let [row] = rows.as_slice()
            && row.needs_parts
            && let Values::Positional(values) = &row.values
        {
            let written = self.write_parts(row, values).await;
            for row in rows {
                match &written {
                    Ok(()) => result.written.push(row.index),
                    Err(reason) => result.failed.push((row, reason.clone())),
                }
            }
            return result;
        }
        match self.try_write(&rows).await {
            Ok(()) => result.written.extend(rows.iter().map(|row| row.index)),
            // Write the rows one by one to find the invalid ones (CL2).
            Err(Failure::Request(attempt)) if rows.len() > 1 && !is_transient(&attempt.error) => {
                for row in rows {
                    match self.try_write(std::slice::from_ref(&row)).await {
                        Ok(()) => result.written.push(row.index),
                        Err(failure) => result.failed.push((row, failure.describe())),
                    }
                }
            }
            Err(failure) => {
                let reason = failure.describe();
                result
                    .failed
                    .extend(rows.into_iter().map(|row| (row, reason.clone())));
            }
        }
        debug_assert_eq!(
            result.written.len() + result.failed.len(),
            count,
            "CL1: each row has one result"
        );
        result
    }

    /// Writes the parts of a large row, one after another. Returns the reason of the first failure.
    async fn write_parts(&self, row: &ImportRow, values: &[Value]) -> Result<(), String> {
        let parts = divide(
            &self.writes.get(row.is_static_only).columns,
            values,
            PART_BYTES,
        );
        let count = parts.len();
        for (stored, part) in parts.into_iter().enumerate() {
            if let Err(failure) = self.write_part(row, values, part).await {
                let reason = failure.describe();
                return Err(if stored == 0 {
                    reason
                } else {
                    format!(
                        "the row is incomplete, because only {stored} of its {count} parts were stored: {reason}"
                    )
                });
            }
        }
        Ok(())
    }

    #[expect(
        clippy::result_large_err,
        reason = "a failure is rare, and is moved only a few times"
    )]
    async fn write_part(
        &self,
        row: &ImportRow,
        values: &[Value],
        part: Part,
    ) -> Result<(), Failure> {
        let write = self.writes.get(row.is_static_only);
        let (statement, values) = match part {
            Part::Insert(values) => (write.statement.clone(), values),
            Part::Append(index, elements) => {
                let (cql, values) = write.append(values, index, elements);
                let prepare = |_| self.client.prepare(&cql);
                let statement = self.pacer.send(1, row.index, is_transient, prepare).await?;
                (statement, values)
            }
        };
        let request = |options: RequestOptions| {
            let values = Values::Positional(values.clone());
            self.client.send(statement.bind(values).options(options))
        };
        let rows = std::slice::from_ref(row);
        self.send(rows, statement.is_idempotent(), request).await?;
        Ok(())
    }

    #[expect(
        clippy::result_large_err,
        reason = "a failure is rare, and is moved only a few times"
    )]
    async fn try_write(&self, rows: &[ImportRow]) -> Result<(), Failure> {
        let is_idempotent = self.writes.get(false).statement.is_idempotent();
        let request = |options| self.request(rows, options);
        self.send(rows, is_idempotent, request).await
    }

    /// Sends a request for these rows, and retries it where that is safe.
    #[expect(
        clippy::result_large_err,
        reason = "a failure is rare, and is moved only a few times"
    )]
    async fn send<T, F: Future<Output = Result<T, quorate_client::Failure>>>(
        &self,
        rows: &[ImportRow],
        is_idempotent: bool,
        request: impl Fn(RequestOptions) -> F,
    ) -> Result<T, Failure> {
        // Without a key, an attempt with an unknown outcome could take effect after the next row of its queue.
        let has_key = rows.iter().any(|row| row.conflict_key.is_some());
        // A key expires, so the first attempt creates it, after its wait in the queue.
        let key = OnceLock::new();
        let options = || RequestOptions {
            operation: has_key.then(|| key.get_or_init(Operation::new).clone()),
            ..self.options.clone()
        };
        // CL3
        let can_retry: fn(&ClientError) -> bool = if has_key || is_idempotent {
            is_transient
        } else {
            was_not_applied
        };
        let seed = rows.first().map_or(0, |row| row.index);
        let attempt = |_| request(options());
        self.pacer.send(1, seed, can_retry, attempt).await
    }

    async fn request(
        &self,
        rows: &[ImportRow],
        options: RequestOptions,
    ) -> Result<(), quorate_client::Failure> {
        if let [row] = rows {
            let statement = &self.writes.get(row.is_static_only).statement;
            let bound = statement.bind(row.values.clone()).options(options);
            return self.client.send(bound).await.map(|_| ());
        }
        let mut batch = Batch::unlogged().options(options);
        for row in rows {
            batch.push_prepared(
                &self.writes.get(row.is_static_only).statement,
                row.values.clone(),
            );
        }
        self.client.send(batch).await.map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oneshot::error::TryRecvError;

    #[test]
    fn row_waits_for_the_previous_row_with_its_key() {
        let mut order = WriteOrder::default();
        let [first, other, second] = [1, 2, 1].map(|key| order.enqueue_key(key));
        assert!(first.previous.is_none() && other.previous.is_none());
        let mut previous = second.previous.unwrap();
        assert_eq!(previous.try_recv(), Err(TryRecvError::Empty), "CL4");
        drop(first);
        assert_eq!(previous.try_recv(), Err(TryRecvError::Closed));
    }
}
