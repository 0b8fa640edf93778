//! Writes a receipt as the JSON of the native protocol (`io/native/src/receipt.rs`).
//!
//! The driver must not depend on `serde_json`. Its `PartialEq` impls for integers would break type
//! inference in existing programs, as in `count == row.get("count")?`.

use super::{
    Decision, DetailedReceipt, Guarantee, PartitionReceipt, ReplicaReceipt, StepReceipt,
    TransactionReceipt,
};
use crate::session::SessionPosition;
use quorate_types::HostId;
use std::fmt::{Display, Write};

impl DetailedReceipt {
    /// Returns the receipt as one line of JSON, without a newline. `quorate admin verify --receipts`
    /// checks a file of such lines. The native protocol returns the same JSON, except for `session`.
    pub fn to_json(&self) -> String {
        receipt(self)
    }
}

fn receipt(receipt: &DetailedReceipt) -> String {
    object(&[
        ("outcome", string(receipt.outcome())),
        ("guarantees", array(receipt.guarantees(), guarantee)),
        ("flags", array(receipt.flags(), string)),
        ("guarantee", string(&receipt.guarantee)),
        ("epoch", receipt.epoch.to_string()),
        ("consistency", or_null(receipt.consistency.map(string))),
        (
            "minimum_consistency",
            or_null(receipt.minimum_consistency().map(string)),
        ),
        ("replication_factor", receipt.replication_factor.to_string()),
        ("block_for", receipt.block_for.to_string()),
        ("answered", receipt.answered.to_string()),
        ("replicas", array(&receipt.replicas, replica)),
        ("digests", or_null(non_empty(&receipt.digests).map(string))),
        ("timestamp", or_null(receipt.timestamp)),
        ("change_ids", array(receipt.change_ids(), string)),
        ("steps", array(&receipt.steps, step)),
        ("reads", receipt.reads.to_string()),
        ("decision", or_null(receipt.decision.as_ref().map(decision))),
        (
            "transaction",
            or_null(receipt.transaction().map(transaction)),
        ),
        ("ticket", or_null(receipt.ticket().map(string))),
        (
            "lagging_node",
            or_null(receipt.lagging_node.as_ref().map(node)),
        ),
        ("history", or_null(non_empty(&receipt.history))),
        ("session", or_null(receipt.session.map(position))),
    ])
}

fn position(position: SessionPosition) -> String {
    object(&[
        ("id", string(position.id)),
        ("sent", position.sent.to_string()),
        ("received", position.received.to_string()),
    ])
}

fn guarantee(guarantee: &Guarantee) -> String {
    let micros = guarantee.staleness().map(|bound| bound.as_micros());
    object(&[
        ("name", string(guarantee.kind())),
        ("scope", or_null(non_empty(&guarantee.scope).map(string))),
        ("datacenter", or_null(guarantee.datacenter().map(string))),
        ("staleness_micros", or_null(micros)),
    ])
}

fn replica(replica: &ReplicaReceipt) -> String {
    object(&[
        ("host_id", string(replica.host_id.0)),
        ("address", string(&replica.address)),
        ("datacenter", string(&replica.datacenter)),
        ("asked", replica.asked.to_string()),
        ("alive", replica.alive.to_string()),
        ("answer", string(&replica.answer)),
        ("micros", replica.micros.to_string()),
    ])
}

fn step(step: &StepReceipt) -> String {
    object(&[
        ("name", string(&step.name)),
        ("micros", step.micros.to_string()),
    ])
}

fn decision(decision: &Decision) -> String {
    object(&[
        (
            "serial_consistency",
            or_null(decision.serial_consistency.map(string)),
        ),
        ("micros", decision.micros.to_string()),
        ("proposer", string(decision.proposer.0)),
        ("round_trips", decision.round_trips.to_string()),
        ("contentions", decision.contentions.to_string()),
    ])
}

fn transaction(transaction: &TransactionReceipt) -> String {
    object(&[
        ("attempts", transaction.attempts().to_string()),
        ("partitions", array(transaction.partitions(), partition)),
        (
            "false_condition",
            or_null(transaction.false_condition().map(string)),
        ),
    ])
}

fn partition(partition: &PartitionReceipt) -> String {
    object(&[
        ("table", string(partition.table())),
        ("token", string(partition.token().value())),
        ("role", string(&partition.role)),
        ("lock_wait_micros", partition.lock_wait_micros.to_string()),
    ])
}

fn node((host_id, address): &(HostId, String)) -> String {
    object(&[("host_id", string(host_id.0)), ("address", string(address))])
}

fn object(fields: &[(&str, String)]) -> String {
    let fields = fields.iter().map(|(key, json)| format!("\"{key}\":{json}"));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

fn array<'a, T>(items: &'a [T], to_json: impl Fn(&'a T) -> String) -> String {
    let items: Vec<String> = items.iter().map(to_json).collect();
    format!("[{}]", items.join(","))
}

fn or_null(json: Option<impl Display>) -> String {
    json.map_or_else(|| "null".to_owned(), |json| json.to_string())
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

fn string(text: impl Display) -> String {
    let mut json = String::from('"');
    for character in text.to_string().chars() {
        match character {
            '"' | '\\' => json.extend(['\\', character]),
            '\0'..' ' => {
                // Writing to a string cannot fail.
                let _ = write!(json, "\\u{:04x}", u32::from(character));
            }
            _ => json.push(character),
        }
    }
    json.push('"');
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_control_characters_are_escaped() {
        assert_eq!(string("a\"\\\n\u{1f} é"), r#""a\"\\\u000a\u001f é""#);
    }
}
