//! The steps of a request that call user-defined functions. Each takes a permit for their threads (`functions.rs`).

use super::Request;
use crate::World;
use crate::context::NodeContext;
use crate::services::prepared::CachedStatement;
use crate::statements::functions::Functions;
use crate::statements::passwords::permits::at_once_max;
use quorate_cluster::Setting;
use quorate_query::{BoundValue, Plan, ResultSet, RowPlan, SchemaPlan, SelectExecution};
use quorate_request::Reservation;
use quorate_types::{Deadline, RequestError};
use std::sync::{Arc, Mutex};

/// Runs the steps of requests that call user-defined functions.
pub(super) struct FunctionCalls<W: World> {
    context: Arc<NodeContext<W>>,
    functions: Functions,
}

impl<W: World> FunctionCalls<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            functions: Functions::new(at_once_max()),
        })
    }

    /// Evaluates the function calls in a statement's terms and appends the results to its values, which are
    /// positional afterwards.
    pub(super) async fn compute_values(
        &self,
        request: &Request<'_>,
        cached: &Arc<CachedStatement>,
        values: &mut Vec<BoundValue>,
        names: Option<Vec<String>>,
    ) -> Result<Reservation, RequestError> {
        let setting = match cached.prepared.plan {
            Plan::Rows(RowPlan::Select(_)) => Setting::ReadTimeout,
            _ => Setting::WriteTimeout,
        };
        let timeout = self.context.live.duration(setting);
        let (node, cached, given) = (
            self.context.clone(),
            Arc::clone(cached),
            std::mem::take(values),
        );
        let (options, metadata) = (request.options.clone(), Arc::clone(&request.metadata));
        let Request {
            level,
            started,
            now,
            now_millis,
            timestamp,
            timestamps,
            wants_receipt,
            sample_weight,
            timeout: request_timeout,
            service_level,
            ..
        } = *request;
        let (recorder, session) = (request.recorder.clone(), request.session.clone());
        let count = given.len();
        let compute = move |sandbox| {
            let request = Request {
                options: &options,
                metadata,
                level,
                started,
                now,
                now_millis,
                timestamp,
                timestamps,
                wants_receipt,
                sample_weight,
                timeout: request_timeout,
                service_level,
                recorder,
                session,
                accounts: Mutex::default(),
            };
            request.with_timed_context(&node, setting, &given, names.as_deref(), |context| {
                cached.prepared.compute_values(context, sandbox)
            })
        };
        let (functions, deadline) = (&self.functions, request.deadline(timeout));
        let computed = functions
            .with_permit(&self.context, deadline, compute)
            .await;
        request
            .recorder
            .end_step("functions", self.context.now().since(started));
        *values = computed?;
        let bytes = values.iter().skip(count).map(|value| match value {
            BoundValue::Wire(bytes) => bytes.len(),
            _ => 0,
        });
        Ok(match &request.options.share {
            Some(share) => share.hold(bytes.sum())?,
            None => Reservation::default(),
        })
    }

    /// [`SelectExecution::feed`] of a selection that calls functions.
    pub(super) async fn feed_calling(
        &self,
        mut execution: Box<SelectExecution>,
        replies: Vec<quorate_data::DataReply>,
        deadline: Deadline,
    ) -> Result<Box<SelectExecution>, RequestError> {
        let feed = move |sandbox| {
            execution.lend(Some(sandbox));
            execution.feed(replies)?;
            // Modules use memory only while a permit is held.
            execution.lend(None);
            Ok(execution)
        };
        self.functions
            .with_permit(&self.context, deadline, feed)
            .await
    }

    /// [`SelectExecution::finish`] for a selection that calls functions. The last calls get a new read
    /// timeout, so that rows that were read in time are not discarded.
    pub(super) async fn finish_calling(
        &self,
        mut execution: Box<SelectExecution>,
    ) -> Result<ResultSet, RequestError> {
        let deadline = Deadline(
            self.context
                .now()
                .after(self.context.live.duration(Setting::ReadTimeout)),
        );
        let finish = move |sandbox| {
            execution.lend(Some(sandbox));
            execution.finish()
        };
        self.functions
            .with_permit(&self.context, deadline, finish)
            .await
    }

    /// Refuses a new function or aggregate that this node could not run.
    pub(super) async fn check_routine(
        &self,
        request: &Request<'_>,
        plan: &SchemaPlan,
    ) -> Result<(), RequestError> {
        if !plan.creates_routine() {
            return Ok(());
        }
        let (plan, deadline) = (
            plan.clone(),
            request.deadline(self.context.config.metadata_timeout),
        );
        let check = move |sandbox| plan.check_module(sandbox);
        self.functions
            .with_permit(&self.context, deadline, check)
            .await
    }
}
