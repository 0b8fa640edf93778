//! Executes conditional statements and `SETTLE`, from the plan and values to the decision of the partition's leader.

use super::Request;
use super::guardrails::Guardrails;
use super::report::RequestReporter;
use super::request_ids::{check_key_follows_restores, id_of_key};
use super::row_limit::{RowSizeCheck, StatementInput};
use crate::World;
use crate::context::NodeContext;
use crate::replica::acceptor::unix_micros;
use crate::services::lwt::{
    ClientRequestId, LwtService, Outcome as Decided, SerialRequest, serial_level_for,
    to_wire_statements,
};
use crate::services::transactions::TransactionService;
use quorate_cluster::{Level, ReplicationStrategy, Setting, TableSchema};
use quorate_coordinator::Receipt;
use quorate_data::field::Trailing;
use quorate_data::paxos_state::{PaxosInstance, RequestId, RequestKind};
use quorate_lwt::accept::transactional_level;
use quorate_query::{Conditional, Plan, verdict};
use quorate_request::{Outcome, Response};
use quorate_types::{ConsistencyLevel, RequestError, Token};
use std::iter;
use std::sync::Arc;

/// Returns the memory for sending the text of each statement to the leader. The client may have sent only their IDs.
pub(super) fn forwarded_text_bytes(statements: &[StatementInput<'_>]) -> usize {
    statements
        .iter()
        .map(|(cached, ..)| 2 * cached.text.len())
        .sum()
}

/// Executes LWTs and `SETTLE`.
pub(super) struct ConditionalRunner<W: World> {
    context: Arc<NodeContext<W>>,
    lwt: Arc<LwtService<W>>,
    transactions: Arc<TransactionService<W>>,
    guardrails: Arc<Guardrails<W>>,
    row_sizes: Arc<RowSizeCheck<W>>,
    reporter: Arc<RequestReporter<W>>,
}

impl<W: World> ConditionalRunner<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        lwt: &Arc<LwtService<W>>,
        transactions: &Arc<TransactionService<W>>,
        guardrails: &Arc<Guardrails<W>>,
        row_sizes: &Arc<RowSizeCheck<W>>,
        reporter: &Arc<RequestReporter<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            lwt: lwt.clone(),
            transactions: transactions.clone(),
            guardrails: guardrails.clone(),
            row_sizes: row_sizes.clone(),
            reporter: reporter.clone(),
        })
    }

    /// Applies the statements if all of their conditions hold.
    pub(super) async fn run_conditional(
        &self,
        request: &Request<'_>,
        statements: &[StatementInput<'_>],
        is_batch: bool,
    ) -> Result<Response, RequestError> {
        if let Some(share) = &request.options.share {
            share.check_writable()?;
        }
        // C2 Bind the values to find the partition.
        let plans = statements.iter().map(|(cached, values, names)| {
            let (Plan::Rows(rows) | Plan::ExplainConsistency(rows)) = &cached.prepared.plan else {
                return Err(RequestError::Invalid(
                    "an LWT must be an INSERT, UPDATE or DELETE statement".to_owned(),
                ));
            };
            Ok((rows, *values, *names))
        });
        let plans = plans.collect::<Result<Vec<_>, _>>()?;
        let conditional = request.with_context(&self.context, &[], None, |context| {
            if is_batch {
                context.budget.charge(forwarded_text_bytes(statements))?;
            }
            Conditional::bind(&plans, is_batch, context)
        })?;
        let table = conditional.table();
        let serial_level = Self::serial_level(request, table)?;
        let mut warnings =
            self.guardrails
                .check_conditional(request, &conditional, serial_level)?;
        if request.sample_weight > 0 {
            self.reporter
                .sample_partitions(request, true, [(table.id, conditional.key())]);
        }
        if let Some(sampling) =
            self.row_sizes
                .sample_statements(request, statements, iter::once(table.id))
        {
            let written = request.with_context(&self.context, &[], None, |context| {
                conditional.preview(context)
            });
            Box::pin(self.row_sizes.check_rows(request, &written, sampling)).await?;
        }
        let values = conditional.values();
        let own = statements.iter().map(|(cached, ..)| Arc::clone(cached));
        let own: Vec<_> = own.zip(values).collect();
        let serial = SerialRequest {
            metadata: request.metadata.clone(),
            instance: self
                .lwt
                .instance_of(table, conditional.key().clone(), serial_level),
            serial_level,
            level: if table.is_transactional() {
                transactional_level(
                    request.level,
                    &request.metadata,
                    [table.id],
                    &self.context.identity().datacenter,
                )
            } else {
                request
                    .session
                    .write_level(request.level, &request.metadata, table.id)
            },
            started: request.started,
            compiled_after: self.context.now().since(request.started),
            deadline: request.deadline(self.context.live.duration(Setting::WriteTimeout)),
            wants_receipt: request.wants_receipt || request.session.is_active(),
            recorder: request.recorder.clone(),
        };
        let statements = to_wire_statements(&own);
        let client_id = id_of_key(
            request.options,
            self.context.clock.unix_micros(),
            &serial.instance,
            &own,
        )?;
        check_key_follows_restores(&self.context, request, [table.id])?;
        let kind = RequestKind::Write {
            now: request.now,
            now_millis: request.now_millis,
            is_batch,
            statements,
            checks_expiry: Trailing(
                table.is_transactional()
                    && request.options.now.is_none()
                    && request.metadata.level >= Level::LWT_EXPIRY,
            ),
        };
        let (decided, receipt) = match self.applied_elsewhere(request, &serial, client_id).await? {
            Some(applied) => applied,
            None => {
                self.lwt
                    .decide_serially(&serial, client_id, kind, &own)
                    .await?
            }
        };
        let mut time = request.now;
        let receipt = self.note_decision(request, &serial.instance, receipt);
        let refused_by = match &decided {
            Decided::Applied(written_at) => {
                request.recorder.note_applied();
                let ahead = written_at.saturating_sub(unix_micros(&self.context.clock)) / 1_000_000;
                if ahead > 0 {
                    warnings.push(format!(
                        "The partition contains timestamps in the future, so this LWT was given a \
                         timestamp {ahead} s from now. Until then, non-LWT writes and deletions \
                         have no effect on the data that LWTs write to this partition."
                    ));
                }
                None
            }
            Decided::Rows(rows, later) => {
                time = later.unwrap_or(time);
                Some(rows)
            }
        };
        let rows = request.with_context(&self.context, &[], None, |context| {
            context.now = time;
            conditional.result(refused_by, &request.metadata, context)
        })?;
        Ok(Response {
            warnings,
            receipt,
            ..Outcome::Rows(rows).into()
        })
    }

    /// Returns the outcome of an LWT at `LOCAL_SERIAL` whose idempotency key an attempt in another datacenter has applied.
    async fn applied_elsewhere(
        &self,
        request: &Request<'_>,
        serial: &SerialRequest,
        client_id: Option<ClientRequestId>,
    ) -> Result<Option<(Decided, Option<Box<Receipt>>)>, RequestError> {
        match request.options.operation.zip(client_id) {
            Some((operation, client_id))
                if serial.instance.datacenter.is_some()
                    && operation.may_be_retry()
                    && request.metadata.level >= Level::KEYS_ACROSS_DATACENTERS =>
            {
                Box::pin(
                    self.lwt
                        .settle_elsewhere(serial, client_id.id, operation.is_repeated),
                )
                .await
            }
            _ => Ok(None),
        }
    }

    /// Adds a decided LWT to the request's session. Returns the receipt if the client has asked for it.
    #[inline]
    fn note_decision(
        &self,
        request: &Request<'_>,
        instance: &PaxosInstance,
        receipt: Option<Box<Receipt>>,
    ) -> Option<Box<Receipt>> {
        let receipt = receipt?;
        request.session.decided::<W>(
            &self.context,
            instance.table,
            Token::of_key(&instance.key),
            false,
            &receipt,
        );
        request.wants_receipt.then_some(receipt)
    }

    /// Returns the serial consistency level, at which conditions are evaluated. The ordinary level determines
    /// how many replicas must apply the result.
    fn serial_level(
        request: &Request<'_>,
        table: &TableSchema,
    ) -> Result<ConsistencyLevel, RequestError> {
        let refuse = |message: String| Err(RequestError::Invalid(message));
        let serial_level = request.options.serial_consistency;
        let serial_level = serial_level.unwrap_or(ConsistencyLevel::Serial);
        if !serial_level.is_serial() {
            return refuse(
                "Invalid consistency for conditional update. Must be one of SERIAL or LOCAL_SERIAL"
                    .to_owned(),
            );
        }
        let level = request.level;
        if level.is_serial() {
            return refuse(format!(
                "{level} is not supported as conditional update commit consistency. Use ANY if you mean \"make sure it is accepted but I don't care how many replicas commit it for non-SERIAL reads\""
            ));
        }
        let keyspace = request.metadata.keyspace(&table.keyspace);
        let strategy = keyspace.map(|keyspace| &keyspace.replication);
        if level == ConsistencyLevel::EachQuorum
            && matches!(strategy, Ok(ReplicationStrategy::Simple { .. }))
        {
            return refuse(format!(
                "consistency level {level} not compatible with replication strategy (org.apache.cassandra.locator.SimpleStrategy)"
            ));
        }
        Ok(serial_level_for(table, serial_level))
    }

    /// Determines the outcome of an LWT or a transaction. If it has not been applied by now, it never will be.
    pub(super) async fn settle_request(
        &self,
        request: &Request<'_>,
        table: &TableSchema,
        instance: &PaxosInstance,
        id: RequestId,
    ) -> Result<Response, RequestError> {
        let serial = SerialRequest {
            metadata: request.metadata.clone(),
            instance: instance.clone(),
            serial_level: match instance.datacenter {
                Some(_) => ConsistencyLevel::LocalSerial,
                None => ConsistencyLevel::Serial,
            },
            level: ConsistencyLevel::One,
            started: request.started,
            compiled_after: self.context.now().since(request.started),
            deadline: request.deadline(self.context.live.duration(Setting::WriteTimeout)),
            wants_receipt: request.wants_receipt || request.session.is_active(),
            recorder: request.recorder.clone(),
        };
        let client_id = ClientRequestId {
            id,
            was_sent: true,
            is_key: true,
        };
        let settled = self
            .lwt
            .decide_serially(&serial, Some(client_id), RequestKind::Settle, &[]);
        let (decided, receipt) = settled.await?;
        let receipt = self.note_decision(request, instance, receipt);
        let is_applied = matches!(decided, Decided::Applied(_));
        if is_applied && table.is_transactional() && instance.datacenter.is_none() {
            self.transactions.finish_request(instance, id).await?;
        }
        Ok(Response {
            receipt,
            ..Outcome::Rows(verdict(table, is_applied)).into()
        })
    }
}
