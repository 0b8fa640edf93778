//! Converts receipts to proto messages.

use crate::proto;
use bytes::Bytes;
use quorate_coordinator::{Guarantee, Receipt, ReplicaReceipt, Scope, TransactionReceipt};
use quorate_types::WriteTimestamp;
use quorate_verify::RowRecord;

pub(crate) fn to_proto(receipt: &Receipt) -> proto::Receipt {
    let history = receipt.record.as_ref().map(RowRecord::to_json);
    proto::Receipt {
        epoch: receipt.epoch.0,
        consistency: proto::Consistency::from(receipt.level).into(),
        replication_factor: receipt.replication_factor,
        block_for: receipt.block_for,
        answered: receipt.answered,
        replicas: receipt.replicas.iter().map(replica).collect(),
        digests: receipt
            .digests
            .map_or_default(|verdict| verdict.to_string()),
        timestamp: receipt.timestamp.map_or(0, WriteTimestamp::micros),
        guarantee: receipt.guarantee(),
        steps: receipt
            .steps
            .iter()
            .map(|step| proto::receipt::Step {
                name: step.name.to_owned(),
                micros: step.done_after.as_micros() as u64,
            })
            .collect(),
        reads: receipt.parts,
        rows_scanned: receipt.scanned.map(|scanned| scanned.rows),
        tombstones_scanned: receipt.scanned.map(|scanned| scanned.tombstones),
        decision: receipt.decision.map(|decision| proto::receipt::Decision {
            serial_consistency: proto::Consistency::from(decision.serial_level).into(),
            micros: decision.ballot.micros,
            proposer: Bytes::copy_from_slice(decision.ballot.proposer.0.as_bytes()),
            round_trips: decision.round_trips,
            contentions: decision.contentions,
        }),
        outcome: receipt.outcome.name().to_owned(),
        guarantees: receipt.guarantees.iter().map(guarantee).collect(),
        flags: receipt
            .flags
            .names()
            .into_iter()
            .map(str::to_owned)
            .collect(),
        minimum_consistency: receipt
            .min_level
            .map_or(0, |level| proto::Consistency::from(level).into()),
        ticket: receipt.settle_ticket.clone().unwrap_or_default(),
        lagging_node: receipt.lag_held_back_by.as_ref().map(|node| {
            Box::new(proto::receipt::Node {
                host_id: Bytes::copy_from_slice(node.host_id.0.as_bytes()),
                address: node.address.to_string(),
            })
        }),
        history: history.unwrap_or_default(),
        transaction: receipt
            .transaction
            .as_deref()
            .map(transaction)
            .map(Box::new),
        change_ids: receipt
            .change_ids
            .iter()
            .map(|id| Bytes::copy_from_slice(&id.to_array()))
            .collect(),
        truncated: false,
    }
}

fn transaction(transaction: &TransactionReceipt) -> proto::receipt::Transaction {
    let partitions = transaction
        .partitions
        .iter()
        .map(|partition| proto::receipt::Partition {
            table: partition.table.clone(),
            token: partition.token.value(),
            role: partition.role.name().to_owned(),
            lock_wait_micros: partition.lock_wait.as_micros() as u64,
        });
    proto::receipt::Transaction {
        attempts: transaction.attempts,
        partitions: partitions.collect(),
        false_condition: transaction.false_condition.clone().unwrap_or_default(),
    }
}

fn guarantee(guarantee: &Guarantee) -> proto::receipt::Guarantee {
    let (scope, bound) = (guarantee.scope(), guarantee.max_staleness());
    proto::receipt::Guarantee {
        name: guarantee.name().to_owned(),
        scope: scope.map_or("", Scope::name).to_owned(),
        datacenter: scope.and_then(Scope::datacenter).map(str::to_owned),
        // Rounding down would claim more than was proven.
        staleness_micros: bound.map(|bound| bound.as_nanos().div_ceil(1_000) as u64),
    }
}

fn replica(entry: &ReplicaReceipt) -> proto::receipt::Replica {
    proto::receipt::Replica {
        host_id: Bytes::copy_from_slice(entry.replica.host_id.0.as_bytes()),
        address: entry.replica.address.to_string(),
        datacenter: entry.replica.datacenter.to_string(),
        asked: entry.asked,
        alive: entry.alive,
        answer: entry.answer_text(),
        micros: entry.took.as_micros() as u64,
    }
}
