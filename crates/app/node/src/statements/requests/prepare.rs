//! Plans statements, and keeps the plans of prepared statements up to date with the schema.

use super::Request;
use super::admission::{RequestAdmission, hold_plan};
use super::route::Route;
use crate::World;
use crate::context::NodeContext;
use crate::services::prepared::{CachedStatement, PreparedStatements};
use crate::statements::access::{AccessControl, shown_text};
use crate::statements::traces::{TracedRequest, Tracer};
use bytes::Bytes;
use quorate_query::{Account, Budget, Plan, RowPlan, prepare_within};
use quorate_request::{Options, PreparedStatement, Share, Statement, StatementId};
use quorate_types::{Deadline, Monotonic, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A shorter text is planned too quickly to matter in the slow-query log.
const TIMED_TEXT_BYTES_MIN: usize = 4 << 10;
/// The time limit for planning. The timeout of a request is not known until it is planned.
const PLANNING_TIMEOUT: Duration = Duration::from_secs(10);

/// Plans statements, and prepares them.
pub(super) struct StatementPlanner<W: World> {
    context: Arc<NodeContext<W>>,
    admission: Arc<RequestAdmission<W>>,
    access: Arc<AccessControl<W>>,
    tracer: Arc<Tracer<W>>,
    prepared: Arc<PreparedStatements>,
}

impl<W: World> StatementPlanner<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        admission: &Arc<RequestAdmission<W>>,
        access: &Arc<AccessControl<W>>,
        tracer: &Arc<Tracer<W>>,
        prepared: &Arc<PreparedStatements>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            admission: admission.clone(),
            access: access.clone(),
            tracer: tracer.clone(),
            prepared: prepared.clone(),
        })
    }

    /// Prepares a statement. Its text and keyspace are taken only once it is valid, so that an error can name them.
    pub(super) fn prepare_planned(
        &self,
        text: &mut String,
        options: &mut Options,
    ) -> Result<PreparedStatement, RequestError> {
        let share = options.share.as_ref();
        let _guard = self.admission.admit(share)?;
        let _planned = hold_plan(share, text)?;
        let started = self.context.now();
        let metadata = self.context.current_metadata();
        let open = || self.planning_account(share, started);
        let prepared = prepare_within(
            text,
            &metadata,
            options.keyspace.as_deref(),
            &Budget::new(&open),
        )?;
        self.access
            .authorize_prepare(&metadata, options, text, &prepared)?;
        let schema_epoch = metadata.schema_epoch;
        let before = self.prepared.get(&prepared.id);
        let cached = CachedStatement {
            have_columns_changed: before
                .is_some_and(|before| before.columns_change_with(&prepared)),
            is_outdated: false,
            is_kept: true,
            prepared,
            text: std::mem::take(text),
            keyspace: options.keyspace.take(),
            schema_epoch,
        };
        let cached = self.prepared.insert(cached)?;
        let prepared = &cached.prepared;
        let tracing_id = options.trace.then(|| {
            let query = shown_text(&prepared.plan, &cached.text).to_owned();
            let traced = TracedRequest {
                request: "Preparing CQL3 query",
                parameters: BTreeMap::from([("query".to_owned(), query)]),
                login: options.login.clone(),
                client: options.client,
                duration: self.context.now().since(started),
            };
            self.tracer.keep_trace(traced, None)
        });
        Ok(PreparedStatement {
            tracing_id,
            id: prepared.id,
            markers: prepared.markers.clone(),
            result_columns: prepared.result_columns.clone(),
            result_metadata_id: prepared.result_metadata_id,
            partition_key_markers: prepared.partition_key_markers.clone(),
            is_idempotent: prepared.is_idempotent,
            is_select: matches!(prepared.plan, Plan::Rows(RowPlan::Select(_))),
            is_conditional: matches!(&prepared.plan, Plan::Rows(rows) if Route::of([rows]) != Route::Plain),
        })
    }

    pub(super) fn planning_account(
        &self,
        share: Option<&Share>,
        started: Monotonic,
    ) -> Box<dyn Account> {
        let error = RequestError::Invalid(format!(
            "Planning the statement timed out after {PLANNING_TIMEOUT:?}"
        ));
        self.context.accounts.evaluation_account(
            share,
            Deadline(started.after(PLANNING_TIMEOUT)),
            error,
        )
    }

    /// Returns the plan of a statement, and takes its text unless that is invalid.
    pub(super) fn plan_of(
        &self,
        statement: &mut Statement,
        request: &Request<'_>,
    ) -> Result<Arc<CachedStatement>, RequestError> {
        let text = match statement {
            Statement::Text(text) => std::mem::take(text),
            Statement::Prepared(id) => return self.known_statement(id, request),
        };
        let keyspace = request.options.keyspace.as_deref();
        let open = || self.planning_account(request.options.share.as_ref(), request.started);
        let budget = Budget::new(&open);
        let prepared = prepare_within(&text, &request.metadata, keyspace, &budget);
        request.keep(budget);
        if text.len() >= TIMED_TEXT_BYTES_MIN {
            request
                .recorder
                .end_step("plan", self.context.now().since(request.started));
        }
        let prepared = match prepared {
            Ok(prepared) => prepared,
            Err(error) => {
                *statement = Statement::Text(text);
                return Err(error);
            }
        };
        Ok(Arc::new(CachedStatement {
            prepared,
            text,
            schema_epoch: request.metadata.schema_epoch,
            keyspace: request.options.keyspace.clone(),
            have_columns_changed: false,
            is_outdated: false,
            is_kept: false,
        }))
    }

    /// Returns the plan of a prepared statement, planning it again if the schema has changed.
    fn known_statement(
        &self,
        id: &StatementId,
        request: &Request<'_>,
    ) -> Result<Arc<CachedStatement>, RequestError> {
        let unprepared = || RequestError::Unprepared(Bytes::copy_from_slice(id));
        let statements = &self.prepared;
        let mut cached = statements.get(id).ok_or_else(unprepared)?;
        let metadata = &request.metadata;
        if cached.schema_epoch != metadata.schema_epoch {
            let keyspace = cached.keyspace.as_deref();
            let open = || self.planning_account(request.options.share.as_ref(), request.started);
            let prepared = prepare_within(&cached.text, metadata, keyspace, &Budget::new(&open))?;
            cached = statements.insert(CachedStatement {
                have_columns_changed: cached.columns_change_with(&prepared),
                is_outdated: cached.is_outdated_by(&prepared),
                prepared,
                text: cached.text.clone(),
                schema_epoch: metadata.schema_epoch,
                keyspace: cached.keyspace.clone(),
                is_kept: true,
            })?;
        }
        if cached.is_outdated && request.options.caches_result_metadata {
            return Err(unprepared());
        }
        Ok(cached)
    }

    /// Plans and authorizes a statement under the request's metadata.
    pub(super) fn plan_again(
        &self,
        request: &Request<'_>,
        cached: &CachedStatement,
    ) -> Result<Arc<CachedStatement>, RequestError> {
        let (metadata, options) = (&request.metadata, request.options);
        let open = || self.planning_account(options.share.as_ref(), request.started);
        let budget = Budget::new(&open);
        let prepared = prepare_within(&cached.text, metadata, cached.keyspace.as_deref(), &budget);
        request.keep(budget);
        let prepared = prepared?;
        if prepared.markers != cached.prepared.markers
            || prepared.result_metadata_id != cached.prepared.result_metadata_id
        {
            // The values and the expected result belong to the first plan.
            return Err(RequestError::Overloaded(
                "a table was altered during the request; retry".to_owned(),
            ));
        }
        self.access.authorize_login(metadata, options, &prepared)?;
        Ok(Arc::new(CachedStatement {
            prepared,
            text: cached.text.clone(),
            schema_epoch: metadata.schema_epoch,
            keyspace: cached.keyspace.clone(),
            have_columns_changed: false,
            is_outdated: false,
            is_kept: false,
        }))
    }
}
