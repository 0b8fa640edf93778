//! Executes `INSERT`, `UPDATE`, `DELETE` and batches, from the plan to a receipt.

use super::Request;
use super::guardrails::Guardrails;
use super::images::{ImageReader, needs_images};
use super::report::RequestReporter;
use super::request_ids::check_key_follows_restores;
use super::route::key_not_supported;
use super::row_limit::RowSizeCheck;
use super::write_room::WriteRoom;
use crate::World;
use crate::context::NodeContext;
use crate::context::history::History;
use crate::coordinator::read_path::{Freshness, ReadRequest, Reader};
use crate::coordinator::write_path::{WriteRequest, Writer};
use crate::services::counters::CounterService;
use quorate_cluster::Setting;
use quorate_coordinator::{Guarantee, Receipt};
use quorate_data::counter::operation::check_id;
use quorate_data::{Mutation, ReadCommand};
use quorate_query::{BatchKind, BatchPlan, BoundValue, Context, Found, ModifyPlan, Writes};
use quorate_request::{Operation, Response};
use quorate_types::{ConsistencyLevel, RequestError, WriteType};
use quorate_verify::Superseded;
use std::sync::Arc;

/// The parts of a response that a write provides.
pub(super) struct Written {
    warnings: Vec<String>,
    receipt: Option<Box<Receipt>>,
}

impl Written {
    #[inline]
    pub(super) fn add_to(self, response: &mut Response) {
        response.warnings = self.warnings;
        response.receipt = self.receipt;
    }
}

/// Executes plain writes and batches, including those of counters.
pub(super) struct WriteRunner<W: World> {
    context: Arc<NodeContext<W>>,
    writer: Arc<Writer<W>>,
    reader: Arc<Reader<W>>,
    counter_service: Arc<CounterService<W>>,
    history: Arc<History<W>>,
    guardrails: Arc<Guardrails<W>>,
    row_sizes: Arc<RowSizeCheck<W>>,
    reporter: Arc<RequestReporter<W>>,
    pub(super) room: WriteRoom<W>,
    pub(super) images: ImageReader<W>,
}

impl<W: World> WriteRunner<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each service that it calls"
    )]
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        writer: &Arc<Writer<W>>,
        reader: &Arc<Reader<W>>,
        counter_service: &Arc<CounterService<W>>,
        history: &Arc<History<W>>,
        guardrails: &Arc<Guardrails<W>>,
        row_sizes: &Arc<RowSizeCheck<W>>,
        reporter: &Arc<RequestReporter<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            counter_service: counter_service.clone(),
            history: history.clone(),
            guardrails: guardrails.clone(),
            row_sizes: row_sizes.clone(),
            reporter: reporter.clone(),
            room: WriteRoom::new(context),
            images: ImageReader::new(context, writer, reader),
        })
    }

    // W2 Bind the values to the plan and encode one `Mutation`.
    pub(super) async fn modify(
        &self,
        request: &Request<'_>,
        plan: &ModifyPlan,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Written, RequestError> {
        let mut found = Found::default();
        if plan.needs_rows() {
            let reads = request
                .with_context(&self.context, values, names, |context| plan.reads(context))?;
            found = self.find(request, reads).await?;
        }
        let bound = request.with_context(&self.context, values, names, |context| {
            self.timestamp_counter_deletions(context, plan.table().is_counter());
            plan.bind(context, &found)
        })?;
        self.write_bound(request, bound).await
    }

    /// Gives counter deletions a timestamp from the cluster's clock, which orders them against later
    /// increments.
    fn timestamp_counter_deletions(&self, context: &mut Context<'_>, has_counters: bool) {
        if has_counters {
            context.timestamp = self.context.clock.next_timestamp();
        }
    }

    /// Executes `BEGIN BATCH … APPLY BATCH`.
    pub(super) async fn batch_statement(
        &self,
        request: &Request<'_>,
        plan: &BatchPlan,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Written, RequestError> {
        let reads =
            request.with_context(&self.context, values, names, |context| plan.reads(context))?;
        let found = self.find(request, reads).await?;
        let has_counters = plan.tables().any(|table| table.is_counter());
        let bound = request.with_context(&self.context, values, names, |context| {
            self.timestamp_counter_deletions(context, has_counters);
            plan.bind(context, &found)
        })?;
        self.write_bound(request, bound).await
    }

    /// Binds the statements of a protocol-level batch. `found` has the rows that they need.
    pub(super) fn bind_batch(
        &self,
        request: &Request<'_>,
        kind: BatchKind,
        statements: &[(&ModifyPlan, &[BoundValue])],
        found: &Found,
    ) -> Result<Writes, RequestError> {
        let has_counters = statements.iter().any(|(plan, _)| plan.table().is_counter());
        request.with_context(&self.context, &[], None, |context| {
            self.timestamp_counter_deletions(context, has_counters);
            quorate_query::batch(kind, statements, context, found)
        })
    }

    /// Writes the mutations of a statement or batch. The batch log is used only for a logged batch of several
    /// mutations, and for writes with view entries.
    pub(super) async fn write_bound(
        &self,
        request: &Request<'_>,
        bound: Writes,
    ) -> Result<Written, RequestError> {
        let Writes {
            mut mutations,
            increments,
            logged,
            batch,
            mut warnings,
        } = bound;
        self.guardrails
            .check_writes(request, batch, &mutations, &increments, &mut warnings)?;
        if request.sample_weight > 0 {
            let all = mutations.iter().chain(&increments);
            self.reporter
                .sample_partitions(request, true, all.map(|one| (one.table, &one.key)));
        }
        let parts = [mutations.as_slice()];
        let room = match self.room.needed_for(request, &parts) {
            Some(slots) => Some(Box::pin(self.room.take(request, &parts, slots)).await?),
            None => None,
        };
        if let Some(share) = &request.options.share {
            share.check_writable()?;
        }
        self.context.clock.check_time_is_known()?;
        let operation = request.options.operation;
        if let Some(Operation { id, .. }) = operation {
            if increments.is_empty() || !mutations.is_empty() {
                return Err(key_not_supported());
            }
            check_id(id, self.context.clock.unix_micros())
                .map_err(|refused| RequestError::Invalid(refused.to_string()))?;
            let tables = increments.iter().map(|increment| increment.table);
            check_key_follows_restores(&self.context, request, tables)?;
        }
        if let Some(sampling) = self.writer.row_limit.sample(&mutations) {
            Box::pin(self.row_sizes.check_rows(request, &mutations, sampling)).await?;
        }
        let single = mutations.len() <= 1;
        let write_type = match (single, logged) {
            (true, _) => WriteType::Simple,
            (false, true) => WriteType::Batch,
            (false, false) => WriteType::UnloggedBatch,
        };
        let mut write = self.write_request(request, write_type, &mutations);
        let observation = if increments.is_empty() {
            self.history.observe_write(
                &request.metadata,
                &mutations,
                request.started,
                request.wants_receipt,
            )
        } else {
            None
        };
        write.wants_receipt |= observation.is_some();
        let has_view_entries = self
            .writer
            .add_view_entries(&request.metadata, &mut mutations)?;
        let _images = if needs_images(&write, &mutations) {
            Some(Box::pin(self.images.add(request, &write, &mut mutations)).await?)
        } else {
            None
        };
        let mut receipt = if !increments.is_empty() {
            let counting = self.write_request(request, WriteType::Counter, &increments);
            if mutations.is_empty() {
                let service = &self.counter_service;
                Box::pin(
                    service
                        .counters()
                        .increment(service, &counting, increments, operation),
                )
                .await?
            } else {
                Box::pin(self.increment_and_delete(&counting, increments, &write, mutations))
                    .await?
            }
        } else if has_view_entries || logged && !single {
            Box::pin(self.writer.write_logged(&write, mutations)).await?
        } else {
            self.writer.write(&write, mutations).await?
        };
        if let Some(room) = room {
            room.succeed();
        }
        if let Some(receipt) = &mut receipt {
            warnings.extend(receipt.superseded.and_then(Superseded::warning));
            // A batch leaves the log once its parts are hinted, and a hint can expire.
            if logged && !receipt.guarantees.contains(&Guarantee::Hinted) {
                receipt.guarantees.add(Guarantee::AtomicBatch);
            }
        }
        if let Some(observation) = &observation {
            self.history
                .finish_observation(observation, None, &mut receipt);
        }
        Ok(Written {
            warnings,
            receipt: receipt.filter(|_| request.wants_receipt),
        })
    }

    /// Executes a counter batch that also has deletions. Drivers retry `Unavailable` and `Overloaded`, so neither may
    /// be returned after the increments have been applied.
    async fn increment_and_delete(
        &self,
        counting: &WriteRequest,
        increments: Vec<Mutation>,
        deleting: &WriteRequest,
        deletions: Vec<Mutation>,
    ) -> Result<Option<Box<Receipt>>, RequestError> {
        let (writer, service) = (&self.writer, &self.counter_service);
        let planned = writer.plan_writes(deleting, deletions)?;
        let counted = service
            .counters()
            .increment(service, counting, increments, None)
            .await?;
        let deleted = writer.write_all(deleting, planned).await?;
        Ok(Receipt::sum(counted, deleted))
    }

    /// Reads the existing data that a write needs before its mutations can be built, at the write's consistency level.
    pub(super) async fn find(
        &self,
        request: &Request<'_>,
        commands: Vec<ReadCommand>,
    ) -> Result<Found, RequestError> {
        if commands.is_empty() {
            return Ok(Found::default());
        }
        // Boxed because it is rare and would enlarge the future of every request.
        Box::pin(self.find_all(request, commands)).await
    }

    async fn find_all(
        &self,
        request: &Request<'_>,
        commands: Vec<ReadCommand>,
    ) -> Result<Found, RequestError> {
        let mut found = Found::default();
        if request.level == ConsistencyLevel::Any {
            return Err(RequestError::Invalid(
                "Write operation require a read but consistency ANY is not supported on reads"
                    .to_owned(),
            ));
        }
        let mut held = request.empty_reservation();
        for command in commands {
            let table = request.metadata.table_by_id(command.table);
            let read = ReadRequest {
                metadata: request.metadata.clone(),
                table: Arc::clone(table.ok_or_else(|| {
                    RequestError::Invalid("the table has been dropped".to_owned())
                })?),
                level: request.level,
                started: request.started,
                deadline: request.deadline(self.context.live.duration(Setting::ReadTimeout)),
                service_level: request.service_level,
                wants_receipt: false,
                origin: request.origin(),
                nearest: None,
                recorder: request.recorder.clone(),
                freshness: Freshness::of_session(&request.session),
            };
            let (reply, _) = self.reader.read(&read, command.clone()).await?;
            held.resize(held.bytes() + reply.memory_bytes())?;
            found.add(&command, &reply)?;
        }
        Ok(found)
    }

    pub(super) fn write_request(
        &self,
        request: &Request<'_>,
        write_type: WriteType,
        mutations: &[Mutation],
    ) -> WriteRequest {
        let level = mutations.iter().fold(request.level, |level, mutation| {
            request
                .session
                .write_level(level, &request.metadata, mutation.table)
        });
        WriteRequest {
            metadata: request.metadata.clone(),
            level,
            write_type,
            timestamp: request.timestamp,
            started: request.started,
            deadline: request.deadline(self.context.live.duration(Setting::WriteTimeout)),
            service_level: request.service_level,
            wants_receipt: request.wants_receipt,
            recorder: request.recorder.clone(),
            session: request.session.clone(),
        }
    }
}
