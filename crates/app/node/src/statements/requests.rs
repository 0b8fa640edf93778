//! Executes client requests from every protocol, from a statement and its values to a response.
//!
//! ```text
//!   admit ──▶ begin ──▶ plan_of ──▶ authorize ──▶ run ──▶ report                   report.rs
//!                                                  ├──▶ select, system tables     select.rs
//!                                                  ├──▶ modify, batches           modify.rs
//!                                                  ├──▶ with conditions, SETTLE   conditional.rs
//!                                                  ├──▶ transactions              transaction.rs
//!                                                  ├──▶ schema, truncate          change.rs, truncate.rs
//!                                                  └──▶ roles                     access.rs
//! ```
//!
//! `admission.rs` limits the requests in progress, `prepare.rs` plans statements, and `observe.rs` describes slow ones.
//! `context.rs` provides the context for binding plans, and `calls.rs` runs user-defined functions. `load.rs` executes
//! bulk loads, and `rerun.rs` repeats a request after a change of mode. Replicas are chosen in the coordinator layer
//! (`write_path.rs` and `read_path.rs`).

mod admission;
mod calls;
mod change;
mod conditional;
mod context;
mod explain;
pub(crate) mod feed;
mod guardrails;
mod load;
mod log_table;
mod modify;
mod observe;
mod prepare;
mod report;
mod request_ids;
mod rerun;
mod row_limit;
mod select;
mod snapshot_check;
mod transaction;
mod truncate;

use crate::context::NodeContext;
use crate::context::history::History;
use crate::coordinator::read_path::Reader;
use crate::coordinator::recorder::Recorder;
use crate::coordinator::session::Session;
use crate::coordinator::write_path::Writer;
use crate::membership::metadata_log::MetadataService;
use crate::membership::readiness::ReadinessProbe;
use crate::metrics::{Answered, Operation};
use crate::services::counters::CounterService;
use crate::services::feed::FeedService;
use crate::services::lwt::LwtService;
use crate::services::movement::MovementService;
use crate::services::prepared::{CachedStatement, PreparedStatements};
use crate::services::request_monitor::RequestMonitor;
use crate::services::transactions::TransactionService;
use crate::services::views::ViewService;
use crate::statements::access::AccessControl;
use crate::statements::functions::Functions;
use crate::statements::passwords::permits::at_once_max;
use crate::statements::system_tables::SystemTables;
use crate::statements::traces::Tracer;
use crate::{Condition, World};
use admission::hold_plans;
use explain::explained;
use quorate_cluster::Metadata;
use quorate_data::counter::operation::named_at;
use quorate_engine::ReadOrigin;
use quorate_gossip::ApplicationState;
use quorate_query::{Account, BoundValue, Plan, RowPlan, TimestampLimits};
use quorate_request::{
    Batch, Connected, Execute, Failure, Load, Loaded, Login, Options, Outcome, PreparedStatement,
    Reservation, Response, ResultColumns, Statement, check_marker_digest,
};
use quorate_types::{
    ConsistencyLevel, Deadline, HostId, Monotonic, NowInSeconds, RequestError, WriteTimestamp,
};
use report::{RequestSummary, Subject, is_other_text};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use transaction::run_transaction;

/// The state that all parts of one request share.
struct Request<'a> {
    options: &'a Options,
    metadata: Arc<Metadata>,
    level: ConsistencyLevel,
    started: Monotonic,
    now: NowInSeconds,
    now_millis: i64,
    timestamp: WriteTimestamp,
    timestamps: TimestampLimits,
    /// Whether the client has asked for a receipt, a trace or spans.
    wants_receipt: bool,
    /// See [`RequestSummary::sample_weight`].
    sample_weight: u32,
    recorder: Recorder,
    session: Session,
    /// The reservations for the values that planning and binding have built.
    accounts: Mutex<Vec<Box<dyn Account>>>,
}

impl Request<'_> {
    /// Returns the origin of the request's reads on this node.
    fn origin(&self) -> ReadOrigin {
        match &self.options.share {
            Some(share) => ReadOrigin::Connection(share.connection_id()),
            None => ReadOrigin::Node,
        }
    }

    /// Returns the request's deadline: the client's timeout, but at most the node's `limit`.
    fn deadline(&self, limit: Duration) -> Deadline {
        let wanted = self.options.timeout.unwrap_or(limit);
        Deadline(self.started.after(wanted.min(limit)))
    }
}

/// Executes client requests.
pub(crate) struct Executor<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    readiness_probe: Arc<ReadinessProbe<W>>,
    writer: Arc<Writer<W>>,
    reader: Arc<Reader<W>>,
    lwt: Arc<LwtService<W>>,
    transactions: Arc<TransactionService<W>>,
    counter_service: Arc<CounterService<W>>,
    feeds: Arc<FeedService<W>>,
    views: Arc<ViewService<W>>,
    movements: Arc<MovementService<W>>,
    access: Arc<AccessControl<W>>,
    tracer: Arc<Tracer<W>>,
    system_tables: Arc<SystemTables<W>>,
    prepared: Arc<PreparedStatements>,
    functions: Functions,
    monitor: Arc<RequestMonitor<W>>,
    history: Arc<History<W>>,
}

impl<W: World> Executor<W> {
    #[expect(
        clippy::too_many_arguments,
        reason = "one argument for each service that it calls"
    )]
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        readiness_probe: &Arc<ReadinessProbe<W>>,
        writer: &Arc<Writer<W>>,
        reader: &Arc<Reader<W>>,
        lwt: &Arc<LwtService<W>>,
        transactions: &Arc<TransactionService<W>>,
        counter_service: &Arc<CounterService<W>>,
        feeds: &Arc<FeedService<W>>,
        views: &Arc<ViewService<W>>,
        movements: &Arc<MovementService<W>>,
        access: &Arc<AccessControl<W>>,
        tracer: &Arc<Tracer<W>>,
        system_tables: &Arc<SystemTables<W>>,
        prepared: Arc<PreparedStatements>,
        monitor: &Arc<RequestMonitor<W>>,
        history: &Arc<History<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            readiness_probe: readiness_probe.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            lwt: lwt.clone(),
            transactions: transactions.clone(),
            counter_service: counter_service.clone(),
            feeds: feeds.clone(),
            views: views.clone(),
            movements: movements.clone(),
            access: access.clone(),
            tracer: tracer.clone(),
            system_tables: system_tables.clone(),
            prepared,
            functions: Functions::new(at_once_max()),
            monitor: monitor.clone(),
            history: history.clone(),
        })
    }

    pub(crate) fn monitor(&self) -> &Arc<RequestMonitor<W>> {
        &self.monitor
    }

    async fn execute_planned(
        self: &Arc<Self>,
        execute: &mut Execute,
        summary: &mut RequestSummary<'_>,
    ) -> Result<Response, RequestError> {
        let share = execute.options.share.as_ref();
        let _guard = self.admit(share)?;
        let _planned = hold_plans(share, [&execute.statement])?;
        let mut request = self.begin(&execute.options, summary)?;
        let is_prepared = matches!(execute.statement, Statement::Prepared(_));
        let cached = self.plan_of(&mut execute.statement, &request)?;
        self.planned(summary, &cached);
        request.sample_weight = summary.sample_weight;
        let cached = &*summary.statement.insert(cached);
        let plan = &cached.prepared.plan;
        request.wants_receipt |= matches!(plan, Plan::ExplainConsistency(_));
        self.access.authorize(
            &request.metadata,
            &execute.options,
            cached,
            &mut summary.audit,
        )?;
        check_marker_digest(execute.options.marker_digest, [&cached.prepared])?;
        let _computed = if cached.prepared.computes_values() {
            let (values, names) = (&mut execute.values, execute.names.take());
            Some(Box::pin(self.compute_values(&request, cached, values, names)).await?)
        } else {
            None
        };
        let names = execute.names.as_deref();
        let values = execute.values.as_slice();
        let mut response = match self.run(&request, cached, values, names).await {
            Ok(response) => response,
            Err(error) => {
                Box::pin(rerun::statement(
                    self,
                    &mut request,
                    cached,
                    values,
                    names,
                    error,
                ))
                .await?
            }
        };
        // The result columns of an LWT are known only with its result.
        if is_prepared && !is_conditional(plan) {
            response.columns = Some(ResultColumns {
                id: cached.prepared.result_metadata_id,
                have_changed: cached.have_columns_changed,
            });
        }
        response.session_token = request.session.token();
        Ok(response)
    }

    async fn run_batch(
        self: &Arc<Self>,
        batch: &mut Batch,
        summary: &mut RequestSummary<'_>,
    ) -> Result<Response, RequestError> {
        let share = batch.options.share.as_ref();
        let _guard = self.admit(share)?;
        let _planned = hold_plans(share, batch.statements.iter().map(|(one, _)| one))?;
        let mut request = self.begin(&batch.options, summary)?;
        let mut prepared: Vec<(Arc<CachedStatement>, _)> =
            Vec::with_capacity(batch.statements.len());
        let mut computed: Vec<Reservation> = Vec::new();
        for (statement, values) in &mut batch.statements {
            let cached = match (&*statement, prepared.last()) {
                (Statement::Prepared(id), Some((last, _)))
                    if last.is_kept && last.prepared.id == *id =>
                {
                    Arc::clone(last)
                }
                _ => self.plan_of(statement, &request)?,
            };
            if summary.statement.is_none() {
                self.planned(summary, &cached);
                request.sample_weight = summary.sample_weight;
                summary.statement = Some(Arc::clone(&cached));
            }
            self.access.authorize(
                &request.metadata,
                &batch.options,
                &cached,
                &mut summary.audit,
            )?;
            if cached.prepared.computes_values() {
                computed
                    .push(Box::pin(self.compute_values(&request, &cached, values, None)).await?);
            }
            prepared.push((cached, values.as_slice()));
        }
        check_marker_digest(
            batch.options.marker_digest,
            prepared.iter().map(|(cached, _)| &cached.prepared),
        )?;
        loop {
            let error = match run_statements(self, &request, batch.kind, &prepared, summary).await {
                Ok(mut response) => {
                    response.session_token = request.session.token();
                    return Ok(response);
                }
                Err(error) => error,
            };
            rerun::restart(self, &mut request, error)?;
            for (cached, _) in &mut prepared {
                *cached = rerun::plan_again(self, &request, cached)?;
            }
        }
    }
}

/// Runs the planned statements of a protocol-level batch.
async fn run_statements<W: World>(
    executor: &Executor<W>,
    request: &Request<'_>,
    kind: quorate_query::BatchKind,
    prepared: &[(Arc<CachedStatement>, &[BoundValue])],
    summary: &mut RequestSummary<'_>,
) -> Result<Response, RequestError> {
    let statements = prepared.iter().map(|(cached, values)| {
        let plan = cached.prepared.modification()?;
        Ok::<_, RequestError>((plan, *values))
    });
    let statements = statements.collect::<Result<Vec<_>, _>>()?;
    summary.table = statements.first().map(|(plan, _)| plan.table().id);
    let is_conditional = statements.iter().any(|(plan, _)| plan.is_conditional());
    if is_conditional
        || statements
            .iter()
            .any(|(plan, _)| plan.table().is_transactional())
    {
        let given: Vec<_> = prepared
            .iter()
            .map(|(cached, values)| (Arc::clone(cached), *values, None))
            .collect();
        return if is_conditional {
            summary.operation = Operation::Conditional;
            Box::pin(executor.run_conditional(request, &given, true)).await
        } else {
            Box::pin(run_transaction(executor, request, &given)).await
        };
    }
    let reads = executor.with_context(request, &[], None, |context| {
        quorate_query::batch_reads(&statements, context)
    })?;
    let found = executor.find(request, reads).await?;
    let mut tables = statements.iter().map(|(plan, _)| plan.table());
    let has_counters = tables.any(|table| table.is_counter());
    let bound = executor.with_context(request, &[], None, |context| {
        executor.timestamp_counter_deletions(context, has_counters);
        quorate_query::batch(kind, &statements, context, &found)
    })?;
    executor.write_bound(request, bound).await
}

/// The methods behind the node's `Frontend` implementation.
impl<W: World> Executor<W> {
    pub(crate) async fn execute_reported(
        self: &Arc<Self>,
        mut execute: Execute,
    ) -> Result<Response, Failure> {
        let mut summary = self.summarize(&execute.options, false);
        summary.is_other_text = is_other_text(&execute.statement);
        let mut answer = self.execute_planned(&mut execute, &mut summary).await;
        let (options, subject) = (&execute.options, Subject::Statement(&execute.statement));
        if let Ok(response) = &mut answer {
            self.succeeded(&mut summary, options, subject, response);
        }
        answer.map_err(|error| self.failed(&mut summary, options, subject, error))
    }

    pub(crate) fn prepare(
        &self,
        text: String,
        options: Options,
    ) -> Result<PreparedStatement, RequestError> {
        let context = &self.context;
        let level = options
            .consistency
            .unwrap_or(context.config.default_consistency);
        let started = context.now();
        let answer = self.prepare_planned(text, options);
        let answered = Answered {
            table: None,
            operation: Operation::Prepare,
            level,
            took: context.now().since(started),
        };
        context.metrics.answered(answered, answer.as_ref().err());
        answer
    }

    pub(crate) async fn batch_reported(
        self: &Arc<Self>,
        mut batch: Batch,
    ) -> Result<Response, Failure> {
        let mut summary = self.summarize(&batch.options, true);
        let mut answer = self.run_batch(&mut batch, &mut summary).await;
        let (options, subject) = (&batch.options, Subject::Batch(batch.statements.len()));
        if let Ok(response) = &mut answer {
            self.succeeded(&mut summary, options, subject, response);
        }
        answer.map_err(|error| self.failed(&mut summary, options, subject, error))
    }

    pub(crate) async fn load_rows(&self, load: Load) -> Result<Loaded, RequestError> {
        let mut summary = self.summarize(&load.options, false);
        let answer = self.run_load(&load, &mut summary).await;
        self.finish(
            &mut summary,
            &load.options,
            answer.as_ref().and(Ok(&Outcome::Void)),
        );
        answer
    }

    pub(crate) fn answers_operators(&self) -> bool {
        // Until a new cluster has its first role, a correct password would be reported as wrong.
        self.context.status.waits_for.load().is_none()
            || self.context.status.admits_operators()
                && !(self.context.config.authentication && self.context.peek().roles.is_empty())
    }

    pub(crate) async fn authenticate(
        &self,
        name: String,
        password: String,
        from: IpAddr,
    ) -> Result<Login, RequestError> {
        // Logins have their own limits and do not count as requests. A node that was drained or has left
        // still answers its operator.
        if !self.answers_operators() {
            self.check_serving()?;
        }
        self.access.log_in(name, password, from).await
    }

    pub(crate) fn track_connection(&self, connection: Weak<dyn Connected>) {
        self.system_tables.clients().note(connection);
    }

    pub(crate) fn is_ready(&self, host: HostId) -> bool {
        if host == self.context.me() {
            return self.context.status.is_serving()
                && !self.readiness_probe.is_draining()
                && !self.context.health.is_fenced(host);
        }
        let gossip = self.context.gossip();
        let endpoint = gossip.endpoint(host);
        gossip.is_up(host)
            && endpoint.is_some_and(|endpoint| {
                let is_set = |state| endpoint.value(state).is_some_and(|value| value == "true");
                is_set(ApplicationState::Ready)
                    && !is_set(ApplicationState::Draining)
                    && !Condition::Fenced.is_in(endpoint)
            })
            && !self.context.forks.is_forked_from(host)
    }
}

fn is_conditional(plan: &Plan) -> bool {
    matches!(plan, Plan::Rows(rows) if rows.is_conditional())
}

/// Timestamps from clients with correct clocks are less than this far ahead.
const TIMESTAMP_AHEAD_USUAL: Duration = Duration::from_hours(1);

impl<W: World> Executor<W> {
    /// Determines the metadata snapshot, consistency level and times that the whole request uses.
    fn begin<'a>(
        &self,
        options: &'a Options,
        summary: &RequestSummary<'_>,
    ) -> Result<Request<'a>, RequestError> {
        if options.page_size == Some(0) {
            return Err(RequestError::Protocol(
                "The page size cannot be 0".to_owned(),
            ));
        }
        let wall = self.context.clock.unix_micros();
        let timestamp = match options.timestamp {
            Some(given) => given,
            None => self.context.clock.next_timestamp_at(wall),
        };
        let ahead = |most: Duration| {
            let most = i64::try_from(most.as_micros()).unwrap_or(i64::MAX);
            let latest = WriteTimestamp::saturating(wall.saturating_add(most));
            // A timestamp from the node's hybrid clock is always accepted, even if the wall clock was set
            // back.
            match options.timestamp {
                Some(_) => latest,
                None => latest.max(timestamp),
            }
        };
        let refused = self.context.config.timestamp_ahead_max;
        let timestamps = TimestampLimits {
            usual_max: ahead(TIMESTAMP_AHEAD_USUAL),
            max: refused.map_or(WriteTimestamp::MAX, ahead),
        };
        let metadata = self.context.current_metadata();
        let session = match &options.session_token {
            Some(token) => self
                .reader
                .open_session(token, &metadata, summary.started)?,
            None => Session::default(),
        };
        Ok(Request {
            options,
            metadata,
            level: summary.level,
            started: summary.started,
            now: options.now.unwrap_or_else(|| {
                NowInSeconds(u32::try_from(wall.max(0) / 1_000_000).unwrap_or(u32::MAX))
            }),
            // A retry with the same operation id uses the same time.
            now_millis: options
                .operation
                .and_then(|operation| named_at(operation.id))
                .unwrap_or(wall)
                / 1_000,
            timestamp,
            timestamps,
            wants_receipt: summary.wants_receipt(),
            sample_weight: 0,
            recorder: summary.recorder.clone(),
            session,
            accounts: Mutex::default(),
        })
    }

    async fn run(
        &self,
        request: &Request<'_>,
        cached: &Arc<CachedStatement>,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Response, RequestError> {
        // Rare cases are boxed, because the future of every request is as large as its largest case.
        match &cached.prepared.plan {
            Plan::Rows(rows) => self.run_rows(request, cached, rows, values, names).await,
            Plan::Settle {
                table,
                instance,
                request: id,
            } => Box::pin(self.settle_request(request, table, instance, *id)).await,
            Plan::Schema(schema) => Box::pin(self.change_schema(request, schema)).await,
            Plan::Roles(roles) => {
                let (options, recorder) = (request.options, &request.recorder);
                Box::pin(self.access.change_roles(options, recorder, roles)).await
            }
            Plan::MetadataQuery(question) => {
                let login = request.options.login.as_ref();
                let rows = question.execute(&request.metadata, login.map(|login| &*login.role))?;
                Ok(Outcome::Rows(rows).into())
            }
            Plan::Use(keyspace) => Ok(Outcome::SetKeyspace(keyspace.clone()).into()),
            Plan::Truncate { table } => Box::pin(self.guarded_truncate(request, table)).await,
            Plan::Load { .. } => Err(RequestError::Server(
                "a load cannot run as a statement".to_owned(),
            )),
            Plan::Explain(plan) => Box::pin(self.explain(request, plan, values, names)).await,
            Plan::ExplainConsistency(RowPlan::Select(select))
                if select.table().id.is_feed_log() =>
            {
                Err(log_table::no_consistency())
            }
            Plan::ExplainConsistency(rows) => {
                let response =
                    Box::pin(self.run_rows(request, cached, rows, values, names)).await?;
                let rows = explained(
                    &response.outcome,
                    response.receipt.as_deref(),
                    response.applied,
                );
                Ok(Response {
                    outcome: Outcome::Rows(rows),
                    held: Reservation::default(),
                    ..response
                })
            }
        }
    }

    async fn run_rows(
        &self,
        request: &Request<'_>,
        cached: &Arc<CachedStatement>,
        plan: &RowPlan,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Response, RequestError> {
        match plan {
            conditional if conditional.is_conditional() => {
                let given = [(Arc::clone(cached), values, names)];
                let is_batch = matches!(plan, RowPlan::Batch(_));
                Box::pin(self.run_conditional(request, &given, is_batch)).await
            }
            RowPlan::Select(select) => self.select(request, select, values, names).await,
            RowPlan::Modify(modify) if !plan.runs_as_transaction() => {
                self.modify(request, modify, values, names).await
            }
            RowPlan::Batch(batch) if !plan.runs_as_transaction() => {
                Box::pin(self.batch_statement(request, batch, values, names)).await
            }
            RowPlan::Transaction(_) | RowPlan::Modify(_) | RowPlan::Batch(_) => {
                let given = [(Arc::clone(cached), values, names)];
                Box::pin(run_transaction(self, request, &given)).await
            }
        }
    }
}

#[cfg(test)]
mod tests;
