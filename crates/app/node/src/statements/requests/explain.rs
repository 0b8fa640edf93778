//! The result of `EXPLAIN CONSISTENCY`: the receipt as rows, which every driver can display. `plan` executes
//! plain `EXPLAIN`.

mod plan;

use crate::World;
use crate::context::NodeContext;
use crate::coordinator::read_path::Reader;
use bytes::Bytes;
use quorate_coordinator::{Receipt, ReplicaReceipt};
use quorate_query::explanation;
use quorate_request::{Outcome, Reservation, Response};
use quorate_types::WriteTimestamp;
use std::sync::Arc;

/// Executes `EXPLAIN`.
pub(super) struct Explainer<W: World> {
    context: Arc<NodeContext<W>>,
    reader: Arc<Reader<W>>,
}

impl<W: World> Explainer<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>, reader: &Arc<Reader<W>>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            reader: reader.clone(),
        })
    }
}

/// Replaces the result of an executed statement with a description of its outcome and receipt.
pub(super) fn explained(response: Response) -> Response {
    let (applied, verdict) = (response.applied, verdict_of(&response.outcome));
    let done = match &response.outcome {
        _ if applied.or(verdict) == Some(false) => {
            "a condition was not met: nothing was written".to_owned()
        }
        Outcome::Rows(rows) if applied.is_some() => format!(
            "the transaction was committed: {} rows, not shown",
            rows.encoded_rows.count + rows.rows.len()
        ),
        _ if applied.is_some() => "the transaction was committed".to_owned(),
        _ if verdict == Some(true) => "the conditions were met: the write was applied".to_owned(),
        Outcome::Rows(rows) => {
            format!(
                "the read was executed: {} rows, not shown",
                rows.encoded_rows.count + rows.rows.len()
            )
        }
        Outcome::Void | Outcome::SetKeyspace(_) | Outcome::SchemaChange(_) => {
            "the write was executed".to_owned()
        }
    };
    let mut lines = vec![("outcome", done)];
    if let Some(receipt) = &response.receipt {
        lines.extend(lines_of(receipt));
    } else {
        let alone = "answered from this node's local state; no replicas were contacted".to_owned();
        lines.push(("guarantee", alone));
    }
    Response {
        outcome: Outcome::Rows(explanation(lines)),
        // Without the column `[applied]`, clients would take every LWT for applied.
        applied: applied.or(verdict),
        held: Reservation::default(),
        ..response
    }
}

/// Returns the column `[applied]` of an LWT's result.
fn verdict_of(outcome: &Outcome) -> Option<bool> {
    let Outcome::Rows(rows) = outcome else {
        return None;
    };
    let is_true = |row: &Vec<Option<Bytes>>| row.first() == Some(&Some(Bytes::from_static(&[1])));
    (rows.columns.first()?.name == "[applied]").then(|| rows.rows.first().is_some_and(is_true))
}

fn lines_of(receipt: &Receipt) -> Vec<(&'static str, String)> {
    let (answered, required) = (receipt.answered, receipt.block_for);
    let answers = if answered <= required {
        format!("{answered} of {required} answers")
    } else {
        format!("{answered} answers ({required} required)")
    };
    let level = format!(
        "{}: {answers}, replication factor {}, epoch {}",
        receipt.level, receipt.replication_factor, receipt.epoch
    );
    let mut lines = vec![("consistency", level)];
    lines.extend(
        receipt
            .min_level
            .map(|level| ("minimum", level.to_string())),
    );
    lines.extend(
        receipt
            .replicas
            .iter()
            .map(|one| ("replica", describe_replica(one))),
    );
    lines.extend(
        receipt
            .digests
            .map(|digests| ("digests", digests.to_string())),
    );
    let steps = receipt.steps.iter();
    let steps: Vec<String> = steps
        .map(|step| format!("{} {} µs", step.name, step.done_after.as_micros()))
        .collect();
    lines.extend((!steps.is_empty()).then(|| ("steps", steps.join(" · "))));
    let decision = receipt.decision.map(|decision| decision.to_string());
    lines.extend(decision.map(|decision| ("decision", decision)));
    if let Some(transaction) = &receipt.transaction {
        lines.push(("attempts", transaction.attempts.to_string()));
        let partitions = transaction.partitions.iter();
        lines.extend(partitions.map(|partition| ("partition", partition.to_string())));
        if let Some(condition) = &transaction.false_condition {
            lines.push(("condition", format!("{condition} did not hold")));
        }
    }
    let timestamp = receipt.timestamp.map(WriteTimestamp::micros);
    lines.extend(timestamp.map(|micros| ("timestamp", micros.to_string())));
    let (guarantees, flags) = (&receipt.guarantees, receipt.flags.names());
    lines.extend((!guarantees.is_empty()).then(|| ("guarantees", guarantees.to_string())));
    lines.extend((!flags.is_empty()).then(|| ("flags", flags.join(", "))));
    lines.push(("guarantee", receipt.guarantee()));
    lines
}

fn describe_replica(one: &ReplicaReceipt) -> String {
    let answer_text = match one.answer_text() {
        answer_text if answer_text.is_empty() && one.alive => "not asked".to_owned(),
        answer_text if answer_text.is_empty() => "down".to_owned(),
        answer_text => answer_text,
    };
    let (address, datacenter) = (&one.replica.address, &one.replica.datacenter);
    let micros = one.took.as_micros();
    if micros == 0 {
        return format!("{address} in {datacenter}: {answer_text}");
    }
    format!("{address} in {datacenter}: {answer_text} after {micros} µs")
}
