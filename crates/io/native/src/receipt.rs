//! Receipts in the protocol's custom payload, as JSON.
//!
//! The Rust driver writes the same JSON (`app/client/src/receipt/json.rs`), and
//! `quorate admin verify --receipts` reads it.

use bytes::Bytes;
use quorate_coordinator::{
    Decision, Guarantee, Receipt, ReplicaReceipt, Scope, TransactionReceipt,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Payload key with which a request asks for a receipt; its value is ignored. The response carries
/// the receipt under the same key.
pub(crate) const KEY: &str = "quorate-receipt";

/// Returns the custom payload of a response that carries `receipt`.
pub(crate) fn payload(receipt: &Receipt) -> BTreeMap<String, Bytes> {
    let json = to_json(receipt).to_string();
    BTreeMap::from([(KEY.to_owned(), Bytes::from(json))])
}

fn to_json(receipt: &Receipt) -> Value {
    let steps = receipt.steps.iter().map(|step| {
        json!({
            "name": step.name,
            "micros": step.done_after.as_micros() as u64,
        })
    });
    let lagging_node = receipt.lag_held_back_by.as_ref().map(|node| {
        json!({
            "host_id": node.host_id.0.to_string(),
            "address": node.address.to_string(),
        })
    });
    json!({
        "epoch": receipt.epoch.0,
        "consistency": receipt.level.to_string(),
        "replication_factor": receipt.replication_factor,
        "block_for": receipt.block_for,
        "answered": receipt.answered,
        "replicas": receipt.replicas.iter().map(replica).collect::<Vec<_>>(),
        "digests": receipt.digests.map(|verdict| verdict.to_string()),
        "timestamp": receipt.timestamp.map(quorate_types::WriteTimestamp::micros),
        "change_ids": receipt.change_ids.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "guarantee": receipt.guarantee(),
        "steps": steps.collect::<Vec<_>>(),
        "reads": receipt.parts,
        "decision": receipt.decision.as_ref().map(decision),
        "transaction": receipt.transaction.as_deref().map(transaction),
        "outcome": receipt.outcome.name(),
        "guarantees": receipt.guarantees.iter().map(guarantee).collect::<Vec<_>>(),
        "flags": receipt.flags.names(),
        "minimum_consistency": receipt.min_level.map(|level| level.to_string()),
        "ticket": receipt.settle_ticket,
        "lagging_node": lagging_node,
        "history": receipt.record,
        // Only the client knows the order of a session's requests.
        "session": null,
    })
}

fn decision(decision: &Decision) -> Value {
    json!({
        "serial_consistency": decision.serial_level.to_string(),
        "micros": decision.ballot.micros,
        "proposer": decision.ballot.proposer.0.to_string(),
        "round_trips": decision.round_trips,
        "contentions": decision.contentions,
    })
}

fn transaction(transaction: &TransactionReceipt) -> Value {
    let partitions = transaction.partitions.iter().map(|partition| {
        json!({
            "table": partition.table,
            // Many JSON parsers round numbers of 64 bits.
            "token": partition.token.value().to_string(),
            "role": partition.role.name(),
            "lock_wait_micros": partition.lock_wait.as_micros() as u64,
        })
    });
    json!({
        "attempts": transaction.attempts,
        "partitions": partitions.collect::<Vec<_>>(),
        "false_condition": transaction.false_condition,
    })
}

fn guarantee(guarantee: &Guarantee) -> Value {
    let (scope, bound) = (guarantee.scope(), guarantee.max_staleness());
    json!({
        "name": guarantee.name(),
        "scope": scope.map(Scope::name),
        "datacenter": scope.and_then(Scope::datacenter),
        // Rounding down would claim more than was proven.
        "staleness_micros": bound.map(|bound| bound.as_nanos().div_ceil(1_000) as u64),
    })
}

fn replica(entry: &ReplicaReceipt) -> Value {
    json!({
        "host_id": entry.replica.host_id.0.to_string(),
        "address": entry.replica.address.to_string(),
        "datacenter": &*entry.replica.datacenter,
        "asked": entry.asked,
        "alive": entry.alive,
        "answer": entry.answer_text(),
        "micros": entry.took.as_micros() as u64,
    })
}
