//! Executes `BEGIN TRANSACTION`, and the plain statements that run as transactions on a transactional table.

mod checks;
mod repetition;

use super::conditional::forwarded_text_bytes;
use super::guardrails::Guardrails;
use super::report::RequestReporter;
use super::request_ids::{check_key_follows_restores, id_of_key};
use super::row_limit::{RowSizeCheck, StatementInput};
use super::{ReadResult, Request};
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::read_path::ReadRequest;
use crate::services::lwt::{
    ClientRequestId, ROUND_READ_BYTES, SerialRequest, Statements, to_wire_statements,
};
use crate::services::transactions::{
    Completed, ExpiryCheck, TransactionRequest, TransactionService, applied_without_result,
};
use bytes::Bytes;
use quorate_cluster::{Level, Setting, TransactionalMode};
use quorate_coordinator::Receipt;
use quorate_data::paxos_state::{Commit, PaxosInstance, Reads};
use quorate_data::read::{ExpiryWindow, RoundRead, Selection};
use quorate_data::{DataReply, ReadBudget, ReadCommand, ReadTarget};
use quorate_lwt::accept::transactional_level;
use quorate_query::{
    ResultSet, RowPlan, SelectExecution, SelectPlan, Transaction, TransactionPartition,
};
use quorate_request::{Explanation, Outcome, Reservation, Response};
use quorate_transaction::limits::READ_BYTES_MAX;
use quorate_transaction::{Member, decode_rows};
use quorate_types::{ConsistencyLevel, Deadline, NowInSeconds, RequestError, Token};
use repetition::id_of_timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The total budget of the reads in a snapshot of several partitions. A larger result is read as several snapshots, and
/// so is one that exceeds the memory of a request.
const SNAPSHOT_BYTES_MAX: usize = 100 << 20;

/// Executes transactions, and the reads of several partitions on one snapshot.
pub(super) struct TransactionRunner<W: World> {
    context: Arc<NodeContext<W>>,
    transactions: Arc<TransactionService<W>>,
    guardrails: Arc<Guardrails<W>>,
    row_sizes: Arc<RowSizeCheck<W>>,
    reporter: Arc<RequestReporter<W>>,
}

impl<W: World> TransactionRunner<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        transactions: &Arc<TransactionService<W>>,
        guardrails: &Arc<Guardrails<W>>,
        row_sizes: &Arc<RowSizeCheck<W>>,
        reporter: &Arc<RequestReporter<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            transactions: transactions.clone(),
            guardrails: guardrails.clone(),
            row_sizes: row_sizes.clone(),
            reporter: reporter.clone(),
        })
    }

    /// Runs one statement, or the statements of a protocol-level batch, as a transaction.
    pub(super) async fn run_transaction(
        &self,
        request: &Request<'_>,
        statements: &[StatementInput<'_>],
    ) -> Result<Response, RequestError> {
        let plans: Vec<_> = statements
            .iter()
            .filter_map(|(cached, values, names)| {
                Some((cached.prepared.plan.rows()?, *values, *names))
            })
            .collect();
        let explicit = match plans.as_slice() {
            [(RowPlan::Transaction(plan), ..)] => Some(plan),
            _ => None,
        };
        let writes = explicit.is_none_or(|plan| plan.writes());
        if let Some(share) = request.options.share.as_ref().filter(|_| writes) {
            share.check_writable()?;
        }
        // A retry with the same idempotency key must generate the same IDs.
        let operation = request.options.operation;
        let seed =
            operation.map_or_else(|| self.context.clock.time_uuid(), |operation| operation.id);
        let metadata = &request.metadata;
        let mut transaction = request.with_context(&self.context, &[], None, |context| {
            context.budget.charge(forwarded_text_bytes(statements))?;
            Transaction::bind(&plans, seed, metadata, context)
        })?;
        let is_batch =
            explicit.is_none() && !matches!(plans.as_slice(), [(RowPlan::Modify(_), ..)]);
        let mut warnings = self.check_guardrails(request, &transaction, is_batch)?;
        warnings.extend(transaction.warnings());
        if writes {
            let sampling = {
                let tables = transaction.partitions().iter().map(|one| one.table.id);
                self.row_sizes
                    .sample_statements(request, statements, tables)
            };
            if let Some(sampling) = sampling {
                let written = request.with_context(&self.context, &[], None, |context| {
                    transaction.preview(context)
                });
                Box::pin(self.row_sizes.check_rows(request, &written, sampling)).await?;
            }
            if transaction.copies_values() {
                Box::pin(self.check_copies(request, &transaction)).await?;
            }
        }
        if request.sample_weight > 0 {
            let partitions = transaction.partitions().iter();
            self.reporter.sample_partitions(
                request,
                writes,
                partitions.map(|one| (one.table.id, &one.key)),
            );
        }

        let tombstones_max = self.context.live.get(Setting::TombstoneFail) as u32;
        let members: Vec<Member> = transaction
            .partitions()
            .iter()
            .map(|partition| member(partition, tombstones_max, metadata.level))
            .collect();
        let level = self.commit_level(request, &members);
        let own: Vec<_> = statements
            .iter()
            .map(|(cached, ..)| Arc::clone(cached))
            .zip(transaction.values())
            .collect();
        let is_changed_by_expiry = |rows: &[Vec<Bytes>], window: ExpiryWindow| {
            // Rows that cannot be decoded are reported when the result is built.
            decode_rows(rows).is_ok_and(|rows| {
                request.with_context(&self.context, &[], None, |context| {
                    transaction.is_changed_by_expiry(&rows, window, metadata, context)
                })
            })
        };
        let expiry_check: ExpiryCheck<'_> = &is_changed_by_expiry;
        let time = request
            .options
            .now
            .is_none()
            .then_some((request.now, expiry_check));
        let completed = match members.last() {
            Some(primary) if members.iter().any(|member| member.is_written) => {
                let (options, now_micros) = (request.options, self.context.clock.unix_micros());
                let client_id = id_of_key(options, now_micros, &primary.instance, &own)?
                    .or_else(|| id_of_timestamp(options, now_micros, &primary.instance, &own));
                let tables = members.iter().map(|member| member.instance.table);
                check_key_follows_restores(&self.context, request, tables)?;
                let commit = Commit {
                    attempt: None,
                    now: request.now,
                    is_time_fixed: request.options.now.is_some(),
                    now_millis: request.now_millis,
                    seed,
                    is_guarded: !request
                        .options
                        .login
                        .as_ref()
                        .is_some_and(|login| metadata.roles.is_superuser(&login.role)),
                    statements: to_wire_statements(&own),
                    reads: Reads::default(),
                    locked_rows: Vec::new(),
                };
                let deadline = request.deadline(self.context.live.duration(Setting::WriteTimeout));
                self.run(
                    request,
                    members,
                    Some((commit, &own, client_id)),
                    time,
                    deadline,
                )
                .await?
            }
            _ => {
                let deadline = request.deadline(self.context.live.duration(Setting::ReadTimeout));
                self.run(request, members, None, time, deadline).await?
            }
        };
        if let Some(time) = completed.time {
            transaction.set_time(time);
        }

        let mut receipt = completed.receipt;
        let mut rows_held = completed.held;
        let Some(plan) = explicit else {
            return Ok(Response {
                warnings,
                receipt,
                ..Outcome::Void.into()
            });
        };
        let built = request.with_context(&self.context, &[], None, |context| {
            let rows = completed.rows.as_deref().map(decode_rows).transpose()?;
            let replies = rows.iter().flatten().flatten();
            let decoded_bytes = replies.map(DataReply::memory_bytes).sum();
            if completed.has_written {
                // A lack of memory must not cost a committed transaction its result.
                rows_held.count(decoded_bytes);
                warnings.extend(transaction.lost_amounts(rows.as_deref(), context)?);
            } else {
                rows_held.resize(decoded_bytes)?;
            }
            match rows {
                Some(rows) => {
                    let false_condition = if completed.has_written {
                        None
                    } else {
                        transaction.false_condition(&rows, metadata, context)?
                    };
                    Ok((
                        transaction.result(&rows, metadata, context)?,
                        false_condition,
                    ))
                }
                None if plan.returns_rows() => Err(applied_without_result(level)),
                None => Ok((None, None)),
            }
        });
        drop(rows_held);
        let (result, false_condition) =
            built.map_err(|error| after_commit(request, error, completed.has_written, level))?;
        let is_applied = false_condition.is_none();
        if let Some(details) = receipt
            .as_mut()
            .and_then(|receipt| receipt.transaction.as_mut())
        {
            details.false_condition = false_condition;
        }
        let mut held = Reservation::default();
        let outcome = match transaction.with_applied(result, is_applied) {
            Some(mut rows) => {
                warnings.append(&mut rows.warnings);
                held = reserve(request, &rows)
                    .map_err(|error| after_commit(request, error, completed.has_written, level))?;
                Outcome::Rows(rows)
            }
            None => Outcome::Void,
        };
        Ok(Response {
            warnings,
            receipt,
            applied: Some(is_applied),
            held,
            ..outcome.into()
        })
    }

    /// Returns the level of the transaction's writes.
    fn commit_level(&self, request: &Request<'_>, members: &[Member]) -> ConsistencyLevel {
        let written = members.iter().filter(|member| member.is_written);
        let tables = written.map(|member| member.instance.table);
        transactional_level(
            request.level,
            &request.metadata,
            tables,
            &self.context.identity().datacenter,
        )
    }

    /// Runs a transaction on `members`, of which there may be none. TTLs are evaluated from `time` on, or else at the
    /// fixed time of the reads.
    async fn run(
        &self,
        request: &Request<'_>,
        members: Vec<Member>,
        commit: Option<(Commit, &Statements, Option<ClientRequestId>)>,
        time: Option<(NowInSeconds, ExpiryCheck<'_>)>,
        deadline: Deadline,
    ) -> Result<Completed, RequestError> {
        let Some(primary) = members.last() else {
            return Ok(Completed {
                rows: Some(Vec::new()),
                has_written: false,
                time: None,
                receipt: None,
                held: Reservation::default(),
            });
        };
        let serial = SerialRequest {
            metadata: request.metadata.clone(),
            instance: primary.instance.clone(),
            serial_level: ConsistencyLevel::Serial,
            level: self.commit_level(request, &members),
            started: request.started,
            compiled_after: self.context.now().since(request.started),
            deadline,
            wants_receipt: request.wants_receipt || request.session.is_active(),
            recorder: request.recorder.clone(),
        };
        let transaction = TransactionRequest {
            serial,
            time,
            members,
            client_id: commit.as_ref().and_then(|(.., client_id)| *client_id),
            needs_rows: commit
                .as_ref()
                .is_some_and(|(_, statements, _)| returns_rows(statements)),
            commit: commit.map(|(commit, statements, _)| (commit, statements)),
            session: &request.session,
            share: request.options.share.as_ref(),
        };
        let mut completed = self.transactions.run(transaction).await?;
        completed.receipt.take_if(|_| !request.wants_receipt);
        Ok(completed)
    }

    /// Runs the reads of several partitions of a transactional table on one snapshot.
    async fn read_snapshot(
        &self,
        request: &Request<'_>,
        read: &ReadRequest,
        commands: Vec<ReadCommand>,
    ) -> Result<(Vec<DataReply>, Option<Box<Receipt>>), RequestError> {
        // For each partition in the order of locking, the positions of its commands and their encodings.
        let mut partitions: BTreeMap<_, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        let mut replies = vec![DataReply::default(); commands.len()];
        let share = u32::try_from(SNAPSHOT_BYTES_MAX / commands.len().max(1)).unwrap_or(u32::MAX);
        for (position, mut command) in commands.into_iter().enumerate() {
            let ReadTarget::Partition(key) = command.target.clone() else {
                return Err(quorate_coordinator::one_partition_only());
            };
            command.read_at_once(ROUND_READ_BYTES.min(share));
            let (positions, encoded) = partitions.entry((Token::of_key(&key), key)).or_default();
            positions.push(position);
            encoded.push(command.encode());
        }
        let (mut members, mut positions) = (Vec::new(), Vec::new());
        for ((_, key), (own_positions, commands)) in partitions {
            positions.extend(own_positions);
            members.push(Member {
                instance: PaxosInstance {
                    table: read.table.id,
                    key,
                    datacenter: None,
                },
                reads: Reads {
                    commands,
                    probes: Vec::new(),
                    is_paged: true,
                },
                deletions: Vec::new(),
                is_written: false,
            });
        }
        // A plain SELECT builds its result for the time of its request.
        let completed = self
            .run(request, members, None, None, read.deadline)
            .await?;
        let rows = decode_rows(&completed.rows.unwrap_or_default())?;
        for (position, reply) in positions.into_iter().zip(rows.into_iter().flatten()) {
            request.recorder.add_scanned(reply.scanned_or_estimate());
            if let Some(place) = replies.get_mut(position) {
                *place = reply;
            }
        }
        Ok((replies, completed.receipt))
    }

    /// Reads several partitions of a transactional table on one snapshot.
    pub(super) async fn snapshot_reads(
        &self,
        request: &Request<'_>,
        read: &ReadRequest,
        commands: Vec<ReadCommand>,
    ) -> Vec<ReadResult> {
        let (replies, mut receipt) = match self.read_snapshot(request, read, commands).await {
            Ok(read) => read,
            Err(error) => return vec![Err(error)],
        };
        let reserve = |reply: DataReply| {
            let mut held = request.empty_reservation();
            held.resize(reply.memory_bytes())?;
            Ok((reply, receipt.take(), held))
        };
        replies.into_iter().map(reserve).collect()
    }
}

/// Returns whether the statements are a transaction with a SELECT.
fn returns_rows(statements: &Statements) -> bool {
    statements.iter().any(|(cached, _)| {
        matches!(cached.prepared.plan.rows(), Some(RowPlan::Transaction(plan)) if plan.returns_rows())
    })
}

/// Reserves the memory of a result.
fn reserve(request: &Request<'_>, result: &ResultSet) -> Result<Reservation, RequestError> {
    let mut held = request.empty_reservation();
    let values = result.rows.iter().flatten();
    let sizes = values.map(|value| size_of_val(value) + value.as_ref().map_or(0, Bytes::len));
    held.resize(sizes.sum())?;
    Ok(held)
}

/// Returns the error for a result that cannot be built. Once the transaction has written, no error may deny that, or
/// invite a retry.
fn after_commit(
    request: &Request<'_>,
    error: RequestError,
    has_written: bool,
    level: ConsistencyLevel,
) -> RequestError {
    let lost = applied_without_result(level);
    if !has_written || error == lost {
        return error;
    }
    request
        .recorder
        .explain_with(Explanation::of_lost_result(&error));
    lost
}

fn member(partition: &TransactionPartition, tombstones_max: u32, level: Level) -> Member {
    let limited = |command: &ReadCommand| {
        let mut command = command.clone();
        // The replicas apply this to all reads of a step together. The exact limit is checked on the merged rows.
        command.limits.reply_bytes = ReadBudget::new(2 * READ_BYTES_MAX as u32);
        command.limits.tombstones = tombstones_max;
        command
    };
    let reads = partition.reads.iter().zip(&partition.columns);
    let commands = reads.map(|(command, columns)| {
        let mut read = RoundRead::whole(limited(command));
        if level >= Level::EXTRACTS {
            read.selection = Selection::Columns(columns.clone());
        }
        read.encode()
    });
    // A probe is sent as a command, which a leader of any format level understands.
    let probes = partition.probes.iter();
    let probes = probes.map(|command| RoundRead::probe(limited(command)).command.encode());
    Member {
        instance: PaxosInstance {
            table: partition.table.id,
            key: partition.key.clone(),
            datacenter: None,
        },
        reads: Reads {
            commands: commands.collect(),
            probes: probes.collect(),
            is_paged: false,
        },
        deletions: partition
            .deletions
            .iter()
            .map(ReadCommand::encode)
            .collect(),
        is_written: partition.is_written,
    }
}

/// Returns whether a SELECT reads through Paxos because of its table's mode. A staleness bound opts out of that.
#[inline]
pub(super) fn reads_serially(
    request: &Request<'_>,
    plan: &SelectPlan,
    execution: &SelectExecution,
) -> bool {
    plan.table().options.transactional_mode == TransactionalMode::Full
        && plan.names_partitions()
        && request.level != ConsistencyLevel::Any
        && execution.nearest_filters().is_none()
        && execution
            .max_staleness()
            .or(request.options.max_staleness)
            .is_none()
}
