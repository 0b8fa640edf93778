//! Executes `SELECT` on tables, views and system tables.

use super::calls::FunctionCalls;
use super::guardrails::Guardrails;
use super::report::RequestReporter;
use super::transaction::{TransactionRunner, reads_serially};
use super::{ReadResult, Request};
use crate::World;
use crate::context::NodeContext;
use crate::context::history::{History, Observation};
use crate::coordinator::read_path::{Freshness, NearestRequest, ReadRequest, Reader, take_command};
use crate::services::feed::log_table::{LogTables, is_log_table, no_staleness};
use crate::services::lwt::ROUND_READ_BYTES;
use crate::services::transactions::snapshot_too_large;
use crate::services::views::ViewService;
use crate::statements::system_tables::{ComputedRows, SystemTables, read_system_table};
use crate::statements::traces;
use crate::statements::traces::Tracer;
use futures_util::future::join_all;
use quorate_cluster::Setting;
use quorate_coordinator::{Receipt, one_partition_only};
use quorate_data::read::{Charge, ExpiryWindow, is_changed_by_expiry};
use quorate_data::{DataReply, ReadCommand};
use quorate_engine::{EngineError, ReadOrigin};
use quorate_query::{BoundValue, SelectExecution, SelectPlan, hides_elements};
use quorate_request::{FREE_BYTES, Outcome, Reservation, Response, Share};
use quorate_types::{ConsistencyLevel, Deadline, NowInSeconds, RequestError};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// A page that has rows ends after this time even if it is not full, because drivers time out within seconds.
const PAGE_TIME: Duration = Duration::from_millis(1_500);
/// The number of entries in the replies of one round that the request thread evaluates itself.
const INLINE_ENTRIES_MAX: usize = 512;

/// Executes `SELECT`, one page for each request.
pub(super) struct SelectRunner<W: World> {
    context: Arc<NodeContext<W>>,
    reader: Arc<Reader<W>>,
    views: Arc<ViewService<W>>,
    history: Arc<History<W>>,
    system_tables: Arc<SystemTables<W>>,
    tracer: Arc<Tracer<W>>,
    log_tables: Arc<LogTables<W>>,
    transaction_runner: Arc<TransactionRunner<W>>,
    calls: Arc<FunctionCalls<W>>,
    guardrails: Arc<Guardrails<W>>,
    reporter: Arc<RequestReporter<W>>,
}

impl<W: World> SelectRunner<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each service that it calls"
    )]
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        reader: &Arc<Reader<W>>,
        views: &Arc<ViewService<W>>,
        history: &Arc<History<W>>,
        system_tables: &Arc<SystemTables<W>>,
        tracer: &Arc<Tracer<W>>,
        log_tables: &Arc<LogTables<W>>,
        transaction_runner: &Arc<TransactionRunner<W>>,
        calls: &Arc<FunctionCalls<W>>,
        guardrails: &Arc<Guardrails<W>>,
        reporter: &Arc<RequestReporter<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            reader: reader.clone(),
            views: views.clone(),
            history: history.clone(),
            system_tables: system_tables.clone(),
            tracer: tracer.clone(),
            log_tables: log_tables.clone(),
            transaction_runner: transaction_runner.clone(),
            calls: calls.clone(),
            guardrails: guardrails.clone(),
            reporter: reporter.clone(),
        })
    }

    // R2 Build the `ReadCommand`.
    /// Reads one page into `response`, which stays unchanged after an error.
    pub(super) async fn select(
        &self,
        request: &Request<'_>,
        plan: &SelectPlan,
        values: &[BoundValue],
        names: Option<&[String]>,
        response: &mut Response,
    ) -> Result<(), RequestError> {
        let mut time = request.now;
        let mut execution = self.bind_select(request, plan, (values, names), time)?;
        let timeout = self.context.live.duration(timeout_setting(plan));
        let mut read = read_request(request, plan, &execution, timeout);
        let mut system_table = quorate_system::is_system_keyspace(&plan.table().keyspace)
            .then(Box::<ComputedRows>::default);
        if reads_serially(request, plan, &execution) {
            read.level = ConsistencyLevel::Serial;
        }
        read.freshness = freshness(request, &read, &execution, system_table.is_some())?;
        let mut receipt: Option<Box<Receipt>> = None;
        let mut held = request.empty_reservation();
        let deadline = read.deadline;
        let mut pauses_on_timeout = false;
        let (mut serial_reads, mut is_unread) = (0_u32, true);
        loop {
            if let Some(choice) = execution.open_choice().filter(|_| is_unread) {
                Box::pin(
                    self.reader
                        .choose_index(request.origin(), plan.table(), choice),
                )
                .await;
            }
            is_unread = false;
            let mut commands = execution.next_reads();
            if commands.is_empty() {
                break;
            }
            let needs_snapshot = read.level.is_serial() && commands.len() > 1;
            if needs_snapshot && !read.table.is_transactional() {
                return Err(one_partition_only());
            }
            if read.level.is_serial() && system_table.is_none() {
                serial_reads += 1;
                if serial_reads == 2 {
                    report_second_snapshot(request, &read, &mut execution)?;
                }
            }
            // Many applications mistake a short page for the last one, so a page grows while memory allows.
            if let Some(share) = &request.options.share
                && request.options.message_limit.is_none()
            {
                execution.set_page_bytes_max(share.page_bytes_max());
            }
            if let Some(table) = &mut system_table {
                Box::pin(self.fill_system_table(request, plan, &commands, table)).await?;
                let replies = read_system_table(&table.rows, &commands)?;
                if execution.calls_functions() {
                    execution =
                        Box::pin(self.calls.feed_calling(execution, replies, deadline)).await?;
                } else {
                    execution.feed(replies)?;
                }
                held.resize(execution.bytes())?;
                continue;
            }
            if request.sample_weight > 0 {
                self.reporter.sample_reads(request, &commands);
            }
            let mut reads = if is_log_table(&read.table) {
                Box::pin(self.log_tables.read(
                    request.options,
                    &read,
                    commands,
                    execution.warnings_mut(),
                ))
                .await
            } else if let [command] = commands.as_mut_slice() {
                vec![self.read_one(request, &read, command, true).await]
            } else if needs_snapshot {
                Box::pin(
                    self.transaction_runner
                        .snapshot_reads(request, &read, commands),
                )
                .await
            } else {
                let mut each = Vec::with_capacity(commands.len());
                for command in &mut commands {
                    each.push(self.read_one(request, &read, command, false));
                }
                Box::pin(join_all(each)).await
            };
            let timed_out =
                |read: &Result<_, _>| matches!(read, Err(RequestError::ReadTimeout { .. }));
            if pauses_on_timeout && reads.iter().any(timed_out) && execution.pause() {
                break;
            }
            if needs_snapshot {
                if is_snapshot_too_large(&reads) && execution.read_fewer_partitions() {
                    // A snapshot that has returned nothing does not count.
                    if serial_reads == 1 {
                        serial_reads = 0;
                    }
                    continue;
                }
            } else if !is_log_table(&read.table)
                && let Some(count) = fitting_count(request, &reads)
            {
                if execution.keep_reads(count) {
                    reads.truncate(count);
                    if count == 0 {
                        held.resize(execution.bytes())?;
                        continue;
                    }
                } else if execution.end_page() {
                    break;
                }
            }
            let mut replies = Vec::with_capacity(reads.len());
            let mut arrived = SmallVec::<Reservation, 1>::new();
            // Taking the parts in place copies each reply once instead of three times.
            for outcome in &mut reads {
                let (reply, part, held) = outcome.as_mut().map_err(|error| {
                    self.reader.count_bounded_page(&read, false);
                    error.clone()
                })?;
                replies.push(std::mem::take(reply));
                arrived.push(std::mem::take(held));
                receipt = Receipt::sum(receipt, part.take());
            }
            if serial_reads == 1
                && let now = self.context.clock.now_in_seconds()
                && has_expired_meanwhile(request, plan, (time, now), &replies, || {
                    self.bind_select(request, plan, (values, names), time)
                })
            {
                execution = self.bind_select(request, plan, (values, names), now)?;
                (time, receipt, serial_reads, is_unread) = (now, None, 0, true);
                continue;
            }
            if execution.calls_functions() {
                execution = Box::pin(self.calls.feed_calling(execution, replies, deadline)).await?;
            } else if entry_count(&replies) > INLINE_ENTRIES_MAX {
                let world = &self.context.world;
                execution = Box::pin(feed_large(world, read.origin, execution, replies)).await?;
            } else {
                execution.feed(replies)?;
            }
            drop(arrived);
            held.resize(execution.bytes())?;
            pauses_on_timeout = false;
            read.deadline = deadline;
            if !execution.can_pause() {
                continue;
            }
            let elapsed = self.context.now().since(request.started);
            let limit = page_timeout(request, timeout);
            if elapsed >= page_time_max(&execution, limit) && execution.pause() {
                break;
            }
            // Earlier reads of this page have used much of its time, so a timeout does not show that a
            // replica is failing. The next page repeats those reads with the whole timeout. A read
            // examines at most twice as many rows as the previous one, so a quarter covers a steady scan.
            if elapsed >= limit / 4 {
                pauses_on_timeout = true;
                read.deadline = Deadline(request.started.after(limit));
            }
        }
        self.reader.count_bounded_page(&read, true);
        let mut rows = if execution.calls_functions() {
            Box::pin(self.calls.finish_calling(execution)).await?
        } else {
            execution.finish()?
        };
        if let [row] = rows.rows.as_slice() {
            // The row of an aggregate is built only at the end.
            let bytes = row.iter().flatten().map(bytes::Bytes::len).sum();
            if bytes > held.bytes() {
                held.resize(bytes)?;
            }
        }
        if request.wants_receipt
            && receipt.is_none()
            && system_table.is_none()
            && !is_log_table(&read.table)
        {
            // The statement selects no partition, as with `IN ()`.
            receipt = Some(Box::new(Receipt {
                parts: 0,
                ..Receipt::new(request.metadata.epoch, request.level)
            }));
        }
        let scanned = request.recorder.scanned();
        self.guardrails.warn_of_tombstones(
            plan.table(),
            scanned.tombstones.into(),
            &mut rows.warnings,
        );
        if let Some(receipt) = &mut receipt {
            receipt.scanned = Some(scanned);
        }
        response.warnings = std::mem::take(&mut rows.warnings);
        response.outcome = Outcome::Rows(rows);
        response.receipt = receipt;
        response.held = held;
        Ok(())
    }

    /// Runs one read of a page, and reserves memory for its reply. `is_single` is whether no others run with it.
    async fn read_one(
        &self,
        request: &Request<'_>,
        read: &ReadRequest,
        command: &mut ReadCommand,
        is_single: bool,
    ) -> ReadResult {
        let nothing = || request.empty_reservation();
        let (mut reply, receipt) = if read.table.view.is_some() {
            Box::pin(self.views.read_view(read, take_command(command), &nothing)).await?
        } else if is_single
            && let Some(observation) =
                self.history
                    .observe_read(&read.table, command, read.started, read.wants_receipt)
        {
            Box::pin(self.read_observed(request, read, command, &observation)).await?
        } else {
            self.reader.read_in_place(read, command).await?
        };
        let (mut held, bytes) = (Reservation::default(), reply.memory_bytes());
        // A single reply is consumed at once, and its rows are counted then.
        if !is_single || bytes > FREE_BYTES {
            check_row_sizes(request, &reply)?;
            held = nothing();
            held.resize(bytes)?;
            // The reservation replaces the charge of the local replica.
            reply.charge = Charge::default();
        }
        Ok((reply, receipt, held))
    }

    /// Reads one row, and records its version in the receipt or the sampled history.
    async fn read_observed(
        &self,
        request: &Request<'_>,
        read: &ReadRequest,
        command: &mut ReadCommand,
        observation: &Observation,
    ) -> Result<(DataReply, Option<Box<Receipt>>), RequestError> {
        // The version of a row depends on all its cells.
        command.include_all_cells();
        let read = read.with_receipt();
        let (reply, mut receipt) = self.reader.read_in_place(&read, command).await?;
        self.history
            .finish_observation(observation, Some(&reply), &mut receipt);
        // The record has a hash of each element, against which the client could test guesses.
        if let (Some(receipt), Some(login)) = (&mut receipt, &request.options.login)
            && hides_elements(&request.metadata, &read.table, &login.role)
        {
            receipt.record = None;
        }
        Ok((reply, receipt))
    }

    /// Binds the values and the paging options of a request to its plan.
    #[inline]
    fn bind_select(
        &self,
        request: &Request<'_>,
        plan: &SelectPlan,
        (values, names): (&[BoundValue], Option<&[String]>),
        now: NowInSeconds,
    ) -> Result<Box<SelectExecution>, RequestError> {
        // A request without a page size gets the default one.
        let page_size = request
            .options
            .page_size
            .or(Some(self.context.config.page_size));
        let paging_state = request.options.paging_state.as_deref();
        let mut execution = request.with_timed_context(
            &self.context,
            timeout_setting(plan),
            values,
            names,
            |context| {
                context.now = now;
                plan.bind(&request.metadata, context, page_size, paging_state)
            },
        )?;
        self.guardrails
            .check_select(request, plan, &mut execution)?;
        if request.level.is_serial() || reads_serially(request, plan, &execution) {
            // CE2: a Paxos round merges the rows of its replicas, and stores them where they are missing.
            execution.read_whole_rows();
        }
        if request.options.accepts_encoded_rows {
            // Encoded rows are sent as they are, so the size limit of a page also limits the message.
            execution.allow_encoded_rows();
        } else if let Some(limit) = request.options.message_limit {
            execution.limit_message(limit);
        }
        Ok(execution)
    }

    /// Provides the rows of a system table that these commands need. Traces are also fetched from other nodes.
    async fn fill_system_table(
        &self,
        request: &Request<'_>,
        plan: &SelectPlan,
        commands: &[ReadCommand],
        computed: &mut ComputedRows,
    ) -> Result<(), RequestError> {
        let table = plan.table();
        let login = request.options.login.as_ref();
        let mut metadata = request.metadata.clone();
        if quorate_system::shows_generation(table) {
            let deadline = request.deadline(self.context.live.duration(Setting::ReadTimeout));
            metadata = Box::pin(self.log_tables.wait_for_generation(deadline)).await?;
        }
        let tables = &self.system_tables;
        Box::pin(tables.compute(table, &metadata, login, commands, computed)).await?;
        if table.keyspace == traces::KEYSPACE {
            self.tracer
                .gather_traces(table, commands, &metadata, login, &mut computed.rows)
                .await;
        }
        Ok(())
    }
}

/// Refuses a reply with a row that no retry could fit into the memory for clients.
fn check_row_sizes(request: &Request<'_>, reply: &DataReply) -> Result<(), RequestError> {
    let share = request.options.share.as_ref();
    let bytes_max = share.map_or(usize::MAX, Share::evaluation_bytes_max);
    let mut entries = reply.partitions.iter().flat_map(|one| &one.entries);
    if entries.any(|entry| entry.fragment.len() > bytes_max) {
        return Err(RequestError::Invalid(format!(
            "A selected row has more than {bytes_max} bytes, the most that client_memory_bytes allows: select fewer columns, or single elements of its collections"
        )));
    }
    Ok(())
}

/// Returns whether a snapshot has failed because of its own size. It is divided for no other reason, so that its
/// guarantee does not depend on the load.
fn is_snapshot_too_large(results: &[ReadResult]) -> bool {
    let mut errors = results.iter().filter_map(|result| result.as_ref().err());
    errors.any(|error| *error == snapshot_too_large())
}

/// Returns the number of leading reads whose replies fit into memory together, or `None` if all do. Several replies
/// must leave room for the rows that are built from them.
#[inline]
fn fitting_count(request: &Request<'_>, results: &[ReadResult]) -> Option<usize> {
    let share = request.options.share.as_ref();
    let mut bytes = 0;
    for (index, result) in results.iter().enumerate() {
        match result {
            Ok((_, _, held)) => bytes += held.bytes(),
            Err(RequestError::Overloaded(_)) => return Some(index),
            Err(error) if share.is_some_and(|share| share.is_too_large(error)) => {
                return Some(index);
            }
            Err(_) => return None,
        }
        if index > 0 && share.is_some_and(|share| bytes > share.result_bytes_max()) {
            return Some(index);
        }
    }
    None
}

/// Refuses a page that cannot be read as one snapshot if the client has asked for one of several partitions, and warns
/// of it otherwise.
#[cold]
fn report_second_snapshot(
    request: &Request<'_>,
    read: &ReadRequest,
    execution: &mut SelectExecution,
) -> Result<(), RequestError> {
    const LIMITS: &str = "A snapshot has up to 100 partitions of 1 MiB each, or up to 25 of 4 MiB each, and at most half of client_memory_bytes";
    if request.level.is_serial()
        && read.table.is_transactional()
        && execution.partition_keys().nth(1).is_some()
    {
        return Err(RequestError::Invalid(format!(
            "The SELECT is too large to be read as one snapshot, which {} requires; select fewer partitions or rows. {LIMITS}",
            request.level
        )));
    }
    execution.warnings_mut().push(format!(
        "This page was read as several snapshots, and may show only a part of a concurrent LWT or transaction. {LIMITS}"
    ));
    Ok(())
}

/// Returns whether values in a snapshot of a transactional table have expired in the window, and that changes the page. A
/// transaction in that snapshot may have acted on the expiry, so the read must be repeated. `bind` starts the page again.
fn has_expired_meanwhile(
    request: &Request<'_>,
    plan: &SelectPlan,
    window: ExpiryWindow,
    replies: &[DataReply],
    bind: impl Fn() -> Result<Box<SelectExecution>, RequestError>,
) -> bool {
    let (begun, now) = window;
    if now.0 <= begun.0 || !plan.table().is_transactional() || request.options.now.is_some() {
        return false;
    }
    let columns = plan.column_filter();
    let mut all = replies.iter();
    if !all.any(|reply| columns.sees_expiry(reply, window)) {
        return false;
    }
    // No memory is reserved for the pages that are compared.
    if replies.iter().map(DataReply::bytes).sum::<usize>() > ROUND_READ_BYTES as usize {
        return true;
    }
    is_changed_by_expiry(&[replies.to_vec()], window, |aged| {
        let mut execution = bind().ok()?;
        if execution.calls_functions() {
            return None;
        }
        // The page that is returned may be larger than the default allows.
        execution.set_page_bytes_max(usize::MAX);
        execution.next_reads();
        execution.feed(aged.first()?.clone()).ok()?;
        if !execution.next_reads().is_empty() {
            return None;
        }
        execution.finish().ok()
    })
}

fn entry_count(replies: &[DataReply]) -> usize {
    let partitions = replies.iter().flat_map(|reply| &reply.partitions);
    partitions.map(|partition| partition.entries.len()).sum()
}

/// [`SelectExecution::feed`] for replies so large that they would delay the other connections of this thread.
async fn feed_large<W: World>(
    world: &W,
    origin: ReadOrigin,
    mut execution: Box<SelectExecution>,
    replies: Vec<DataReply>,
) -> Result<Box<SelectExecution>, RequestError> {
    let feed = move || -> Result<Box<SelectExecution>, RequestError> {
        execution.feed(replies)?;
        Ok(execution)
    };
    match world.process_replies(origin, feed).await {
        Ok(fed) => fed,
        Err(EngineError::Overloaded(_)) => Err(RequestError::Overloaded(
            "too many large results are being built; retry later".to_owned(),
        )),
        Err(error) => Err(RequestError::Server(format!(
            "failed to build the result: {error}"
        ))),
    }
}

#[inline]
fn timeout_setting(plan: &SelectPlan) -> Setting {
    if plan.names_partitions() {
        Setting::ReadTimeout
    } else {
        Setting::RangeTimeout
    }
}

/// Returns the parameters that all reads of one page share.
#[inline]
fn read_request(
    request: &Request<'_>,
    plan: &SelectPlan,
    execution: &SelectExecution,
    timeout: Duration,
) -> ReadRequest {
    ReadRequest {
        metadata: request.metadata.clone(),
        table: plan.table().clone(),
        level: request.level,
        origin: request.origin(),
        started: request.started,
        deadline: request.deadline(timeout),
        service_level: request.service_level,
        wants_receipt: request.wants_receipt,
        recorder: request.recorder.clone(),
        freshness: Freshness::default(),
        nearest: execution.nearest_filters().map(|filters| NearestRequest {
            filters,
            share: request.options.share.clone(),
        }),
    }
}

/// Returns the staleness bound and the session of a page. A computed table ignores those of the request.
#[inline]
fn freshness(
    request: &Request<'_>,
    read: &ReadRequest,
    execution: &SelectExecution,
    is_system_table: bool,
) -> Result<Freshness, RequestError> {
    let is_computed = is_system_table || is_log_table(&read.table);
    match (is_computed, execution.max_staleness()) {
        (false, bound) => Freshness::of_select(
            read,
            bound.or(request.options.max_staleness),
            &request.session,
        ),
        (true, None) => Ok(Freshness::default()),
        (true, Some(_)) if !is_system_table => Err(no_staleness()),
        (true, Some(_)) => Err(RequestError::Invalid(
            "MAX_STALENESS cannot be used on a system table, which has no replicas".to_owned(),
        )),
    }
}

/// Returns the time limit for the reads of a page that can end early. A client stops waiting at its own timeout, so a
/// fifth of that is left for queueing and the network.
fn page_timeout(request: &Request<'_>, node_timeout: Duration) -> Duration {
    match request.timeout {
        Some(client_timeout) => node_timeout.min(client_timeout / 5 * 4),
        None => node_timeout,
    }
}

/// Returns the time after which a page ends even if it is not full.
#[inline]
fn page_time_max(execution: &SelectExecution, timeout: Duration) -> Duration {
    if execution.has_rows() {
        PAGE_TIME.min(timeout * 4 / 5)
    } else {
        timeout * 4 / 5
    }
}
