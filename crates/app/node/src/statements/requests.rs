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
//! [`Executor`] takes the steps of the first line, and `route.rs` chooses the branch for statements on rows. Each branch
//! is a type that holds only the services that it calls. So are the shared steps: `admission.rs`, `backlog.rs` and
//! `write_room.rs` limit the requests in progress, `prepare.rs` plans statements, `guardrails.rs` and `row_limit.rs`
//! check them, and `calls.rs` runs user-defined functions.
//! `service_level.rs` applies service levels and `USING TIMEOUT`.
//! `context.rs` provides the context for binding plans, and `load.rs` executes bulk loads.
//! Replicas are chosen in the coordinator layer (`write_path.rs` and `read_path.rs`).

mod admission;
mod backlog;
mod calls;
mod change;
mod conditional;
mod context;
mod explain;
mod feed;
mod guardrails;
mod images;
mod load;
mod modify;
mod prepare;
mod report;
mod request_ids;
mod rerun;
mod route;
mod row_limit;
mod select;
mod service_level;
mod snapshot_check;
mod transaction;
pub(crate) mod truncate;
mod write_room;

use crate::context::NodeContext;
use crate::context::history::History;
use crate::coordinator::read_path::{ReadResult, Reader};
use crate::coordinator::recorder::Recorder;
use crate::coordinator::session::Session;
use crate::coordinator::write_path::Writer;
use crate::membership::metadata_log::MetadataService;
use crate::membership::readiness::ReadinessProbe;
use crate::metrics::{Answered, Operation};
use crate::services::counters::CounterService;
use crate::services::feed::FeedService;
use crate::services::feed::log_table::{self, LogTables, is_log_table};
use crate::services::lwt::LwtService;
use crate::services::movement::MovementService;
use crate::services::prepared::{CachedStatement, PreparedStatements};
use crate::services::request_monitor::{FailedRequest, FailedStatement, RequestMonitor};
use crate::services::transactions::TransactionService;
use crate::services::views::ViewService;
use crate::statements::access::AccessControl;
use crate::statements::system_tables::SystemTables;
use crate::statements::traces::Tracer;
use crate::{Condition, World};
use admission::{RequestAdmission, hold_plans};
use backlog::RequestBacklog;
use calls::FunctionCalls;
use change::SchemaChanger;
use conditional::ConditionalRunner;
use explain::{Explainer, explained};
use feed::FeedReader;
use guardrails::Guardrails;
use load::BulkLoader;
use modify::WriteRunner;
use prepare::StatementPlanner;
use quorate_cluster::{Metadata, ServiceLevelId, TableSchema};
use quorate_coordinator::RequestOutcome;
use quorate_data::counter::operation::named_at;
use quorate_engine::ReadOrigin;
use quorate_gossip::ApplicationState;
use quorate_query::{Account, BoundValue, Plan, RowPlan, TimestampLimits, prepare_load};
use quorate_request::{
    Batch, Connected, Execute, Failure, Load, Loaded, Login, Options, Outcome, PreparedStatement,
    Refusal, Reservation, Response, ResultColumns, RoleConnection, Statement, check_marker_digest,
};
use quorate_types::{
    ConsistencyLevel, Deadline, HostId, Monotonic, NowInSeconds, RequestError, WriteTimestamp,
};
use report::{RequestReporter, RequestSummary, Subject, is_other_text};
use route::Route;
use row_limit::{RowSizeCheck, StatementInput};
use select::SelectRunner;
use snapshot_check::SnapshotCheck;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use transaction::TransactionRunner;
use truncate::Truncator;

/// The state that all parts of one request share.
struct Request<'a> {
    options: &'a Options,
    metadata: Arc<Metadata>,
    level: ConsistencyLevel,
    started: Monotonic,
    /// The timeout of the client, the statement or the service level.
    timeout: Option<Duration>,
    /// `None` if the cluster has no service levels, or if they do not apply to the statement.
    service_level: Option<ServiceLevelId>,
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

    /// Returns the request's deadline: its timeout, but at most the node's `limit`.
    fn deadline(&self, limit: Duration) -> Deadline {
        let wanted = self.timeout.unwrap_or(limit);
        Deadline(self.started.after(wanted.min(limit)))
    }
}

/// Admits, plans and authorizes client requests, and passes each to the type that executes its kind.
pub(crate) struct Executor<W: World> {
    context: Arc<NodeContext<W>>,
    readiness_probe: Arc<ReadinessProbe<W>>,
    reader: Arc<Reader<W>>,
    access: Arc<AccessControl<W>>,
    system_tables: Arc<SystemTables<W>>,
    admission: Arc<RequestAdmission<W>>,
    backlog: RequestBacklog<W>,
    planner: Arc<StatementPlanner<W>>,
    calls: Arc<FunctionCalls<W>>,
    reporter: Arc<RequestReporter<W>>,
    selects: Arc<SelectRunner<W>>,
    writes: Arc<WriteRunner<W>>,
    conditionals: Arc<ConditionalRunner<W>>,
    transaction_runner: Arc<TransactionRunner<W>>,
    loader: Arc<BulkLoader<W>>,
    explainer: Arc<Explainer<W>>,
    schema_changer: Arc<SchemaChanger<W>>,
    truncator: Arc<Truncator<W>>,
    feed_reader: Arc<FeedReader<W>>,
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
        prepared: &Arc<PreparedStatements>,
        monitor: &Arc<RequestMonitor<W>>,
        history: &Arc<History<W>>,
    ) -> Arc<Self> {
        let admission = RequestAdmission::new(context);
        let planner = StatementPlanner::new(context, &admission, access, tracer, prepared);
        let calls = FunctionCalls::new(context);
        let reporter = RequestReporter::new(context, monitor, tracer);
        let guardrails = Guardrails::new(context);
        let row_sizes = RowSizeCheck::new(context, writer);
        let snapshots = SnapshotCheck::new(context);
        let writes = WriteRunner::new(
            context,
            writer,
            reader,
            counter_service,
            history,
            &guardrails,
            &row_sizes,
            &reporter,
        );
        let transaction_runner =
            TransactionRunner::new(context, transactions, &guardrails, &row_sizes, &reporter);
        Arc::new(Self {
            context: context.clone(),
            readiness_probe: readiness_probe.clone(),
            reader: reader.clone(),
            access: access.clone(),
            system_tables: system_tables.clone(),
            selects: SelectRunner::new(
                context,
                reader,
                views,
                history,
                system_tables,
                tracer,
                &LogTables::new(context, feeds),
                &transaction_runner,
                &calls,
                &guardrails,
                &reporter,
            ),
            conditionals: ConditionalRunner::new(
                context,
                lwt,
                transactions,
                &guardrails,
                &row_sizes,
                &reporter,
            ),
            loader: BulkLoader::new(context, writer, &writes, &guardrails, &row_sizes),
            explainer: Explainer::new(context, reader),
            schema_changer: SchemaChanger::new(
                context,
                metadata_service,
                movements,
                &planner,
                &calls,
                &guardrails,
                &snapshots,
            ),
            truncator: Truncator::new(
                context,
                metadata_service,
                &feeds.drain,
                &guardrails,
                &snapshots,
            ),
            feed_reader: FeedReader::new(context, feeds, &admission, access),
            admission,
            backlog: RequestBacklog::new(context),
            planner,
            calls,
            reporter,
            writes,
            transaction_runner,
        })
    }

    pub(crate) fn truncator(&self) -> &Arc<Truncator<W>> {
        &self.truncator
    }

    pub(crate) fn feed_reader(&self) -> &FeedReader<W> {
        &self.feed_reader
    }

    #[cfg(test)]
    pub(crate) fn monitor(&self) -> &Arc<RequestMonitor<W>> {
        self.reporter.monitor()
    }

    /// Executes a statement, and fills in `response`. Returning it would copy it at every level.
    async fn execute_planned(
        &self,
        execute: &mut Execute,
        summary: &mut RequestSummary<'_>,
        response: &mut Response,
    ) -> Result<(), RequestError> {
        let share = execute.options.share.as_ref();
        let _guard = self.admission.admit(share)?;
        let _planned = hold_plans(share, [&execute.statement])?;
        let mut request = self.begin(&execute.options, summary)?;
        let is_prepared = matches!(execute.statement, Statement::Prepared(_));
        let cached = self.planner.plan_of(&mut execute.statement, &request)?;
        self.reporter.planned(summary, &cached);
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
        if request.metadata.service_levels.is_used() || cached.prepared.has_timeout() {
            let names = execute.names.as_deref();
            request.assign_statement(&self.context, cached, &execute.values, names)?;
        }
        let mut admitted = self.backlog.admit_statement(&request, cached)?;
        let _slot = match &admitted {
            Some(admitted) if request.service_level.is_some() => {
                Box::pin(request.wait_for_share(&self.context, admitted.timeout())).await?
            }
            _ => None,
        };
        let _computed = if cached.prepared.computes_values() {
            let (values, names) = (&mut execute.values, execute.names.take());
            Some(Box::pin(self.calls.compute_values(&request, cached, values, names)).await?)
        } else {
            None
        };
        let names = execute.names.as_deref();
        let values = execute.values.as_slice();
        if let Plan::Rows(rows) = plan {
            let given = (values, names);
            let result = self.run_rows(&request, cached, rows, given, response).await;
            if let Err(error) = result {
                let again = Box::pin(self.run_again(&mut request, cached, values, names, error));
                *response = again.await.map_err(|error| match &admitted {
                    Some(admitted) => admitted.explain(error),
                    None => error,
                })?;
            }
        } else {
            *response = Box::pin(self.run(&request, cached, values, names)).await?;
        }
        if let Some(admitted) = &mut admitted {
            admitted.succeed(response);
        }
        // The result columns of an LWT are known only with its result.
        if is_prepared && !is_conditional(plan) {
            response.columns = Some(ResultColumns {
                id: cached.prepared.result_metadata_id,
                have_changed: cached.have_columns_changed,
            });
        }
        response.session_token = request.session.token();
        Ok(())
    }

    async fn run_batch(
        &self,
        batch: &mut Batch,
        summary: &mut RequestSummary<'_>,
    ) -> Result<Response, RequestError> {
        let share = batch.options.share.as_ref();
        let _guard = self.admission.admit(share)?;
        let _planned = hold_plans(share, batch.statements.iter().map(|(one, _)| one))?;
        let mut request = self.begin(&batch.options, summary)?;
        request.assign_level(&self.context)?;
        let mut admitted = self.backlog.admit_batch(&request)?;
        let _slot = match request.service_level {
            Some(_) => Box::pin(request.wait_for_share(&self.context, admitted.timeout())).await?,
            None => None,
        };
        let mut prepared: Vec<(Arc<CachedStatement>, _)> =
            Vec::with_capacity(batch.statements.len());
        let mut computed: Vec<Reservation> = Vec::new();
        let mut shortest_timeout = Duration::MAX;
        for (statement, values) in &mut batch.statements {
            let cached = match (&*statement, prepared.last()) {
                (Statement::Prepared(id), Some((last, _)))
                    if last.is_kept && last.prepared.id == *id =>
                {
                    Arc::clone(last)
                }
                _ => self.planner.plan_of(statement, &request)?,
            };
            if summary.statement.is_none() {
                self.reporter.planned(summary, &cached);
                request.sample_weight = summary.sample_weight;
                summary.statement = Some(Arc::clone(&cached));
            }
            self.access.authorize(
                &request.metadata,
                &batch.options,
                &cached,
                &mut summary.audit,
            )?;
            if cached.prepared.has_timeout()
                && let Some(timeout) = cached.prepared.timeout(values, None)?
            {
                shortest_timeout = shortest_timeout.min(timeout);
                request.set_timeout(shortest_timeout);
            }
            if cached.prepared.computes_values() {
                computed.push(
                    Box::pin(self.calls.compute_values(&request, &cached, values, None)).await?,
                );
            }
            prepared.push((cached, values.as_slice()));
        }
        check_marker_digest(
            batch.options.marker_digest,
            prepared.iter().map(|(cached, _)| &cached.prepared),
        )?;
        loop {
            let error = match self
                .run_statements(&request, batch.kind, &prepared, summary)
                .await
            {
                Ok(mut response) => {
                    admitted.succeed(&response);
                    response.session_token = request.session.token();
                    return Ok(response);
                }
                Err(error) => error,
            };
            self.restart(&mut request, error)?;
            for (cached, _) in &mut prepared {
                *cached = self.planner.plan_again(&request, cached)?;
            }
        }
    }

    /// Runs the planned statements of a protocol-level batch.
    async fn run_statements(
        &self,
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
        let route = Route::of(
            prepared
                .iter()
                .filter_map(|(cached, _)| cached.prepared.plan.rows()),
        );
        match route {
            Route::Plain => {}
            Route::Conditional => {
                summary.operation = Operation::Conditional;
                let given = inputs_of(prepared);
                return Box::pin(self.conditionals.run_conditional(request, &given, true)).await;
            }
            Route::Transaction => {
                let given = inputs_of(prepared);
                return Box::pin(self.transaction_runner.run_transaction(request, &given)).await;
            }
        }
        let reads = request.with_context(&self.context, &[], None, |context| {
            quorate_query::batch_reads(&statements, context)
        })?;
        let found = self.writes.find(request, reads).await?;
        let bound = self.writes.bind_batch(request, kind, &statements, &found)?;
        let written = self.writes.write_bound(request, bound).await?;
        let mut response = Response::from(Outcome::Void);
        written.add_to(&mut response);
        Ok(response)
    }

    async fn run_load(
        &self,
        load: &Load,
        summary: &mut RequestSummary<'_>,
    ) -> Result<Loaded, RequestError> {
        let _guard = self.admission.admit(load.options.share.as_ref())?;
        let mut request = self.begin(&load.options, summary)?;
        request.wants_receipt = false;
        let table = self.authorize_load(&request, load, summary)?;
        request.assign_level(&self.context)?;
        let mut admitted = self.backlog.admit_load(&request)?;
        let _slot = match request.service_level {
            Some(_) => Box::pin(request.wait_for_share(&self.context, admitted.timeout())).await?,
            None => None,
        };
        let loaded = self.loader.load(request, table, load).await?;
        admitted.succeed_load();
        Ok(loaded)
    }

    /// Resolves the table, checks the permission and reserves the audit record.
    fn authorize_load(
        &self,
        request: &Request<'_>,
        load: &Load,
        summary: &mut RequestSummary<'_>,
    ) -> Result<Arc<TableSchema>, RequestError> {
        let (prepared, table) =
            prepare_load(&request.metadata, &load.keyspace, &load.table, &load.rows)?;
        let cached = Arc::new(CachedStatement {
            prepared,
            text: String::new(),
            schema_epoch: request.metadata.schema_epoch,
            keyspace: None,
            have_columns_changed: false,
            is_outdated: false,
            is_kept: false,
        });
        self.reporter.planned(summary, &cached);
        let cached = &*summary.statement.insert(cached);
        self.access
            .authorize(&request.metadata, &load.options, cached, &mut summary.audit)?;
        Ok(table)
    }
}

/// The methods behind the node's `Frontend` implementation.
impl<W: World> Executor<W> {
    #[expect(
        clippy::manual_async_fn,
        reason = "an async fn would hold the request twice"
    )]
    #[expect(clippy::result_large_err, reason = "the response is larger still")]
    pub(crate) fn execute_reported(
        &self,
        mut execute: Execute,
    ) -> impl Future<Output = Result<Response, Failure>> {
        async move {
            let mut summary = self.reporter.summarize(&execute.options, false);
            summary.is_other_text = is_other_text(&execute.statement);
            let mut response = Response::from(Outcome::Void);
            let result = self
                .execute_planned(&mut execute, &mut summary, &mut response)
                .await;
            let (options, subject) = (&execute.options, Subject::Statement(&execute.statement));
            if let Err(error) = result {
                return Err(self.reporter.failed(&mut summary, options, subject, error));
            }
            self.reporter
                .succeeded(&mut summary, options, subject, &mut response);
            Ok(response)
        }
    }

    pub(crate) fn prepare(
        &self,
        mut text: String,
        mut options: Options,
    ) -> Result<PreparedStatement, RequestError> {
        let context = &self.context;
        let level = options
            .consistency
            .unwrap_or(context.config.default_consistency);
        let started = context.now();
        let answer = self.planner.prepare_planned(&mut text, &mut options);
        let answered = Answered {
            table: None,
            operation: Operation::Prepare,
            level,
            took: context.now().since(started),
        };
        context.metrics.answered(answered, answer.as_ref().err());
        if let Err(error) = &answer {
            let request = FailedRequest::new(error, FailedStatement::Text(&text), &options);
            self.reporter.monitor().record_error(&request);
        }
        answer
    }

    pub(crate) fn count_refusal(&self, refusal: Refusal<'_>) {
        let level = self.context.config.default_consistency;
        let (monitor, glimpse) = (self.reporter.monitor(), refusal.request);
        let id = glimpse.prepared.as_ref();
        let operation = match id.and_then(|id| monitor.prepared_statement(id)) {
            Some(cached) => route::operation_of(&cached.prepared.plan),
            None if glimpse.is_batch => Operation::Write,
            None => Operation::Unplanned,
        };
        self.context
            .metrics
            .refused(operation, level, refusal.error, refusal.count);
        monitor.record_error(&FailedRequest {
            error: refusal.error,
            explanation: None,
            statement: id.map_or(FailedStatement::Unknown, FailedStatement::Prepared),
            is_batch: glimpse.is_batch,
            keyspace: None,
            login: refusal.login,
            client: refusal.client,
            count: refusal.count,
        });
    }

    #[expect(clippy::result_large_err, reason = "the response is larger still")]
    pub(crate) async fn batch_reported(&self, mut batch: Batch) -> Result<Response, Failure> {
        let mut summary = self.reporter.summarize(&batch.options, true);
        let mut answer = self.run_batch(&mut batch, &mut summary).await;
        let (options, subject) = (&batch.options, Subject::Batch(&batch.statements));
        if let Ok(response) = &mut answer {
            self.reporter
                .succeeded(&mut summary, options, subject, response);
        }
        answer.map_err(|error| self.reporter.failed(&mut summary, options, subject, error))
    }

    #[expect(clippy::result_large_err, reason = "the response is larger still")]
    pub(crate) async fn load_rows(&self, load: Load) -> Result<Loaded, Failure> {
        let mut summary = self.reporter.summarize(&load.options, false);
        let answer = self.run_load(&load, &mut summary).await;
        self.reporter.finish(
            &mut summary,
            &load.options,
            answer.as_ref().and(Ok(&Outcome::Void)),
        );
        answer.map_err(|error| {
            let explanation = summary.recorder.take().explanation;
            self.reporter.count_error(
                &summary,
                &load.options,
                None,
                &error,
                explanation.as_deref(),
            );
            Failure {
                outcome: error
                    .is_indeterminate()
                    .then_some(RequestOutcome::Indeterminate),
                explanation,
                ..Failure::counted(error)
            }
        })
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
        is_repeated: bool,
    ) -> Result<Login, RequestError> {
        // Logins have their own limits and do not count as requests. A node that was drained or has left
        // still answers its operator.
        if !self.answers_operators() {
            self.admission.check_serving()?;
        }
        self.access.log_in(name, password, from, is_repeated).await
    }

    pub(crate) fn admit_connection(&self, login: &Login) -> Result<RoleConnection, RequestError> {
        let metadata = self.context.current_metadata();
        self.context
            .service_levels
            .admit_connection(&metadata, login)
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

fn inputs_of<'a>(prepared: &[(Arc<CachedStatement>, &'a [BoundValue])]) -> Vec<StatementInput<'a>> {
    prepared
        .iter()
        .map(|(cached, values)| (Arc::clone(cached), *values, None))
        .collect()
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
            timeout: options.timeout,
            service_level: None,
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
        match &cached.prepared.plan {
            Plan::Rows(rows) => {
                Box::pin(self.rows_response(request, cached, rows, values, names)).await
            }
            Plan::Settle {
                table,
                instance,
                request: id,
            } => {
                Box::pin(
                    self.conditionals
                        .settle_request(request, table, instance, *id),
                )
                .await
            }
            Plan::Schema(schema) => {
                Box::pin(self.schema_changer.change_schema(request, schema)).await
            }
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
            Plan::Truncate { table } => {
                Box::pin(self.truncator.guarded_truncate(request, table)).await
            }
            Plan::Load { .. } => Err(RequestError::Server(
                "a load cannot run as a statement".to_owned(),
            )),
            Plan::Explain(plan) => {
                Box::pin(self.explainer.explain(request, plan, values, names)).await
            }
            Plan::ExplainConsistency(RowPlan::Select(select)) if is_log_table(select.table()) => {
                Err(log_table::no_consistency())
            }
            Plan::ExplainConsistency(rows) => {
                Box::pin(self.rows_response(request, cached, rows, values, names))
                    .await
                    .map(explained)
            }
        }
    }

    /// Like [`Self::run_rows`], but returns the response.
    async fn rows_response(
        &self,
        request: &Request<'_>,
        cached: &Arc<CachedStatement>,
        plan: &RowPlan,
        values: &[BoundValue],
        names: Option<&[String]>,
    ) -> Result<Response, RequestError> {
        let mut response = Response::from(Outcome::Void);
        self.run_rows(request, cached, plan, (values, names), &mut response)
            .await?;
        Ok(response)
    }

    /// Runs a statement on rows, and fills in an empty `response`, which stays unchanged after an error.
    async fn run_rows(
        &self,
        request: &Request<'_>,
        cached: &Arc<CachedStatement>,
        plan: &RowPlan,
        (values, names): (&[BoundValue], Option<&[String]>),
        response: &mut Response,
    ) -> Result<(), RequestError> {
        // Rare cases are boxed, because the future of every request is as large as its largest case.
        match (Route::of([plan]), plan) {
            (Route::Conditional, _) => {
                let given = [(Arc::clone(cached), values, names)];
                let is_batch = matches!(plan, RowPlan::Batch(_));
                *response =
                    Box::pin(self.conditionals.run_conditional(request, &given, is_batch)).await?;
            }
            (Route::Plain, RowPlan::Select(select)) => {
                self.selects
                    .select(request, select, values, names, response)
                    .await?;
            }
            (Route::Plain, RowPlan::Modify(modify)) => {
                let written = self.writes.modify(request, modify, values, names).await?;
                written.add_to(response);
            }
            (Route::Plain, RowPlan::Batch(batch)) => {
                let written =
                    Box::pin(self.writes.batch_statement(request, batch, values, names)).await?;
                written.add_to(response);
            }
            (Route::Transaction, _) | (_, RowPlan::Transaction(_)) => {
                let given = [(Arc::clone(cached), values, names)];
                *response =
                    Box::pin(self.transaction_runner.run_transaction(request, &given)).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
