//! Executes bulk loads through the ordinary write path.
//!
//! A row that can never be written is reported in the response, and the other rows are written. Any other error fails
//! the request, which the client can repeat, or split if it is too large.

use super::Request;
use super::guardrails::Guardrails;
use super::images::needs_images;
use super::modify::WriteRunner;
use super::row_limit::RowSizeCheck;
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::write_path::Writer;
use bytes::Bytes;
use futures_util::future::{join, join_all, try_join_all};
use quorate_cluster::TableSchema;
use quorate_data::Mutation;
use quorate_feed::change_entries;
use quorate_query::{Budget, Found, LOAD_ROWS_MAX, LoadClock, LoadPlan, LoadRow, RejectedRow};
use quorate_request::{Load, Loaded, MemoryExhausted, Reservation, Share};
use quorate_types::{ConsistencyLevel, RequestError, WriteType};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of rows of a counter table that are read concurrently.
const READS_MAX: usize = 64;
/// An estimate of the memory of a write in progress, without its mutation.
const WRITE_OVERHEAD_BYTES: usize = 1 << 10;
/// An upper bound for the bytes that a batch log record adds to each mutation.
const BATCH_OVERHEAD_BYTES: usize = 128;
/// Further warnings are dropped, because every row can cause one.
const WARNINGS_MAX: usize = 8;

/// The mutations of the accepted rows.
#[derive(Default)]
struct Accepted {
    plain: Vec<Mutation>,
    /// A logged batch for each row that has view entries. The row's own mutation comes first.
    logged: Vec<Vec<Mutation>>,
    /// The index in the request of each of `plain`, until [`BulkLoader::reject_full_rows`] takes them.
    plain_rows: Vec<usize>,
    /// The same for `logged`.
    logged_rows: Vec<usize>,
}

impl Accepted {
    fn partition_keys(&self) -> BTreeSet<&Bytes> {
        let logged = self.logged.iter().filter_map(|batch| batch.first());
        self.plain
            .iter()
            .chain(logged)
            .map(|mutation| &mutation.key)
            .collect()
    }
}

/// Returns the first error of the parts of a load. `Overloaded` promises that nothing was written, so it is returned only
/// if every part was refused.
fn combine_parts(
    level: ConsistencyLevel,
    outcomes: Vec<Result<(), RequestError>>,
) -> Result<(), RequestError> {
    let is_refusal =
        |outcome: &Result<(), RequestError>| matches!(outcome, Err(RequestError::Overloaded(_)));
    let is_all_refused = outcomes.iter().all(is_refusal);
    match outcomes.into_iter().find_map(Result::err) {
        Some(RequestError::Overloaded(_)) if !is_all_refused => Err(RequestError::WriteTimeout {
            level,
            received: 0,
            block_for: 1,
            write_type: WriteType::UnloggedBatch,
        }),
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Compiles, checks and writes the rows of bulk loads.
pub(super) struct BulkLoader<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
    writes: Arc<WriteRunner<W>>,
    guardrails: Arc<Guardrails<W>>,
    row_sizes: Arc<RowSizeCheck<W>>,
}

impl<W: World> BulkLoader<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        writer: &Arc<Writer<W>>,
        writes: &Arc<WriteRunner<W>>,
        guardrails: &Arc<Guardrails<W>>,
        row_sizes: &Arc<RowSizeCheck<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            writer: writer.clone(),
            writes: writes.clone(),
            guardrails: guardrails.clone(),
            row_sizes: row_sizes.clone(),
        })
    }

    /// Writes the rows of a load that has been admitted and authorized.
    pub(super) async fn load(
        &self,
        mut request: Request<'_>,
        table: Arc<TableSchema>,
        load: &Load,
    ) -> Result<Loaded, RequestError> {
        let share = load.options.share.as_ref();
        if load.rows.len() > LOAD_ROWS_MAX {
            return Err(RequestError::Invalid(format!(
                "The request has {} rows; the maximum is {LOAD_ROWS_MAX}",
                load.rows.len()
            )));
        }
        let plan = LoadPlan::new(Arc::clone(&table), &load.columns)?;
        let mut held = share.map_or_default(Share::nothing);
        held.resize(load.rows.iter().map(LoadRow::bytes).sum())?;
        let counters = if table.is_counter() {
            self.read_counters(&request, &plan, &load.rows).await?
        } else {
            Vec::new()
        };
        // Reading, compiling and writing each have a timeout of their own.
        request.started = self.context.now();
        let (mut accepted, mut loaded) =
            request.with_context(&self.context, &[], None, |context| {
                self.compile_rows(
                    &request,
                    &plan,
                    &load.rows,
                    &counters,
                    context.budget,
                    &mut held,
                )
            })?;
        self.reject_full_rows(&request, &mut accepted, &mut loaded.rejected)
            .await?;
        accepted.plain = plan.merge_partitions(accepted.plain);
        if load.is_dry_run {
            return Ok(loaded);
        }
        if self.context.live.has_guardrails() {
            self.guardrails.check_load(
                &request,
                &table,
                accepted.partition_keys(),
                &mut loaded.warnings,
            )?;
        }
        if let Some(share) = share {
            share.check_writable()?;
        }
        self.context.clock.check_time_is_known()?;
        request.started = self.context.now();
        self.write_accepted(&request, accepted).await?;
        Ok(loaded)
    }

    /// Reads the current counters of each row.
    async fn read_counters(
        &self,
        request: &Request<'_>,
        plan: &LoadPlan,
        rows: &[LoadRow],
    ) -> Result<Vec<Found>, RequestError> {
        let mut counters = Vec::with_capacity(rows.len());
        for chunk in rows.chunks(READS_MAX) {
            let mut reads = Vec::with_capacity(chunk.len());
            for row in chunk {
                reads.push(self.writes.find(
                    request,
                    plan.counter_read(row, request.now).into_iter().collect(),
                ));
            }
            for found in join_all(reads).await {
                counters.push(found?);
            }
        }
        Ok(counters)
    }

    fn compile_rows(
        &self,
        request: &Request<'_>,
        plan: &LoadPlan,
        rows: &[LoadRow],
        counters: &[Found],
        budget: &Budget<'_>,
        held: &mut Reservation,
    ) -> Result<(Accepted, Loaded), RequestError> {
        let clock = LoadClock {
            format_level: request.metadata.level,
            now: request.now,
            timestamp: self.context.clock.next_timestamp(),
            timestamp_max: request.timestamps.max,
        };
        let (mut accepted, mut loaded) = (Accepted::default(), Loaded::default());
        let (mut batch, nothing) = (Vec::new(), Found::default());
        for (index, row) in rows.iter().enumerate() {
            let found = counters.get(index).unwrap_or(&nothing);
            let checked = plan
                .compile_row(index, row, clock, found, budget)?
                .and_then(|mutation| {
                    batch.clear();
                    batch.push(mutation);
                    self.complete_row(request, &mut batch, &mut loaded.warnings)
                        .map_err(|error| RejectedRow::invalid(index, &error))
                });
            let bytes = match checked {
                Ok(bytes) => bytes,
                Err(rejection) => {
                    loaded.rejected.push(rejection);
                    continue;
                }
            };
            // A write keeps each mutation and its encoding.
            let write_bytes = 2 * bytes + batch.len() * WRITE_OVERHEAD_BYTES;
            match held.resize(held.bytes() + write_bytes) {
                // The row is reserved twice: in the message, and decoded. If it would fit without the other rows, the
                // request fails instead, so that the client can split it.
                Err(exhausted @ MemoryExhausted::TooLarge { bytes_max })
                    if rows.len() == 1 || 2 * row.bytes() + write_bytes > bytes_max =>
                {
                    let rejection = RejectedRow::invalid(index, &exhausted.into());
                    loaded.rejected.push(rejection);
                    continue;
                }
                reserved => reserved?,
            }
            if batch.len() > 1 {
                accepted.logged.push(std::mem::take(&mut batch));
                accepted.logged_rows.push(index);
            } else {
                accepted.plain.append(&mut batch);
                accepted.plain_rows.push(index);
            }
        }
        loaded.warnings.truncate(WARNINGS_MAX);
        Ok((accepted, loaded))
    }

    /// Adds the view entries to the mutation of one row, and checks the size limits. Returns the size of the write.
    fn complete_row(
        &self,
        request: &Request<'_>,
        batch: &mut Vec<Mutation>,
        warnings: &mut Vec<String>,
    ) -> Result<usize, RequestError> {
        self.guardrails
            .check_value_sizes(request, batch, warnings)?;
        self.writer.add_view_entries(&request.metadata, batch)?;
        let bytes: usize = batch
            .iter()
            .map(|mutation| mutation.encoded_len() + BATCH_OVERHEAD_BYTES)
            .sum();
        let bytes_max = self.context.config.mutation_bytes_max;
        if bytes > bytes_max {
            return Err(RequestError::Invalid(format!(
                "the row needs {bytes} bytes, but a write can have at most {bytes_max}"
            )));
        }
        Ok(bytes)
    }

    async fn write_accepted(
        &self,
        request: &Request<'_>,
        mut accepted: Accepted,
    ) -> Result<(), RequestError> {
        let bytes_max = self.context.config.mutation_bytes_max;
        let mut plain: Vec<Mutation> = accepted
            .plain
            .into_iter()
            .flat_map(|mutation| {
                let reserved = change_entries::added_bytes_max(&request.metadata, &mutation);
                mutation.pieces(bytes_max.saturating_sub(reserved))
            })
            .collect();
        let mut parts: Vec<&[Mutation]> = accepted.logged.iter().map(Vec::as_slice).collect();
        parts.push(&plain);
        let room = match self.writes.room.needed_for(request, &parts) {
            Some(slots) => Some(self.writes.room.take(request, &parts, slots).await?),
            None => None,
        };
        let has_plain = !plain.is_empty();
        let write = self
            .writes
            .write_request(request, WriteType::UnloggedBatch, &[]);
        let mut reads = Vec::new();
        for batch in accepted.logged.iter_mut().chain([&mut plain]) {
            if needs_images(&write, batch) {
                reads.push(self.writes.images.add(request, &write, batch));
            }
        }
        let _images = try_join_all(reads).await?;
        let mut logged = Vec::with_capacity(accepted.logged.len());
        for batch in accepted.logged {
            logged.push(self.writer.write_logged(&write, batch));
        }
        let (plain, logged) = join(self.writer.write(&write, plain), join_all(logged)).await;
        let plain = has_plain.then_some(plain);
        let outcomes = plain.into_iter().chain(logged).map(|one| one.map(drop));
        combine_parts(request.level, outcomes.collect())?;
        if let Some(room) = room {
            room.succeed();
        }
        Ok(())
    }

    /// Rejects the rows that would grow a stored row beyond its limit.
    async fn reject_full_rows(
        &self,
        request: &Request<'_>,
        accepted: &mut Accepted,
        rejected: &mut Vec<RejectedRow>,
    ) -> Result<(), RequestError> {
        let plain_rows = std::mem::take(&mut accepted.plain_rows);
        for (index, mutation) in plain_rows
            .into_iter()
            .zip(std::mem::take(&mut accepted.plain))
        {
            let mutations = std::slice::from_ref(&mutation);
            let rejection = self.rejection_of(request, index, mutations).await?;
            match rejection {
                Some(rejection) => rejected.push(rejection),
                None => accepted.plain.push(mutation),
            }
        }
        let logged_rows = std::mem::take(&mut accepted.logged_rows);
        for (index, batch) in logged_rows
            .into_iter()
            .zip(std::mem::take(&mut accepted.logged))
        {
            let rejection = self.rejection_of(request, index, &batch).await?;
            match rejection {
                Some(rejection) => rejected.push(rejection),
                None => accepted.logged.push(batch),
            }
        }
        rejected.sort_by_key(|rejection| rejection.row);
        Ok(())
    }

    /// Returns the rejection of the row with this index, if its mutations do not fit.
    async fn rejection_of(
        &self,
        request: &Request<'_>,
        index: usize,
        mutations: &[Mutation],
    ) -> Result<Option<RejectedRow>, RequestError> {
        let Some(sampling) = self.writer.row_limit.sample(mutations) else {
            return Ok(None);
        };
        match Box::pin(self.row_sizes.check_rows(request, mutations, sampling)).await {
            Err(error @ RequestError::Invalid(_)) => Ok(Some(RejectedRow::invalid(index, &error))),
            checked => checked.map(|()| None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_overloaded_only_if_no_part_was_written() {
        let refused = || Err(RequestError::Overloaded("behind".to_owned()));
        let combine = |outcomes| combine_parts(ConsistencyLevel::Quorum, outcomes);
        assert_eq!(combine(vec![Ok(()), Ok(())]), Ok(()));
        assert_eq!(combine(vec![refused(), refused()]), refused());
        let partial = combine(vec![refused(), Ok(())]).unwrap_err();
        assert!(partial.is_indeterminate());
    }
}
