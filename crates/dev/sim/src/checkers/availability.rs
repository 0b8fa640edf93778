//! While a healthy majority of the replicas can talk, every kind of `QUORUM` request succeeds. From one second after
//! a fault begins, no new request waits for a faulty node. Under a steady fault, including a partial partition, an
//! operation succeeds if the nodes that it needs can talk, and otherwise fails quickly.

use super::{Violation, violations};
use crate::plan::NodeIndex;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

/// The time that nodes have to notice a fault or its end, in microseconds.
const DETECTION_MICROS: u64 = 1_000_000;
/// A request that takes longer than this has waited for a faulty node.
const LATENCY_MAX_MICROS: u64 = 250_000;

/// A period in which a node is faulty.
#[derive(Debug, Clone)]
pub struct Outage {
    /// The node.
    pub node: NodeIndex,
    /// The period, in microseconds.
    pub time: Range<u64>,
}

/// A request at `QUORUM` or `SERIAL`.
#[derive(Debug, Clone)]
pub struct Request {
    /// The statement.
    pub text: String,
    /// The node that received it.
    pub coordinator: NodeIndex,
    /// The time from the request to its response, in microseconds.
    pub time: Range<u64>,
    /// Whether the coordinator can pass it to another replica after it was sent to a faulty one.
    pub can_fail_over: bool,
    /// The error, if it failed.
    pub error: Option<String>,
}

/// Checks the requests to a keyspace with this number of replicas.
pub fn check(replicas: usize, outages: &[Outage], requests: &[Request]) -> Vec<Violation> {
    let violation = |request: &Request| {
        let Range { start, end } = request.time;
        let mut faulty = BTreeSet::new();
        let mut is_detected = true;
        for Outage { node, time } in outages {
            if time.start <= end && start < time.end + DETECTION_MICROS {
                faulty.insert(*node);
                is_detected &= time.start + DETECTION_MICROS <= start;
            }
        }
        if 2 * faulty.len() >= replicas || faulty.contains(&request.coordinator) {
            return None;
        }
        let has_failed = request.error.is_some() && (is_detected || request.can_fail_over);
        let has_waited = is_detected && end - start > LATENCY_MAX_MICROS;
        (has_failed || has_waited).then(|| Violation {
            guarantee: "availability",
            what: format!(
                "{request:?} failed or waited while only the nodes {faulty:?} were faulty"
            ),
        })
    };
    requests.iter().filter_map(violation).collect()
}

/// An operation under a fault that has been steady for long enough to be detected.
#[derive(Debug, Clone)]
pub(crate) struct Attempt {
    pub(crate) operation: String,
    pub(crate) coordinator: NodeIndex,
    /// The time within which it may fail. `None` if the nodes that it needs can talk, so that it must succeed.
    pub(crate) may_fail_within: Option<Duration>,
    pub(crate) took: Duration,
    pub(crate) error: Option<String>,
}

/// Checks the operations under the fault that `fault` describes.
pub(crate) fn check_steady(fault: &str, attempts: &[Attempt]) -> Vec<Violation> {
    let found = attempts.iter().filter_map(|attempt| {
        let Attempt {
            operation,
            coordinator,
            took,
            ..
        } = attempt;
        let error = attempt.error.as_ref()?;
        let rule = match attempt.may_fail_within {
            None => "must succeed".to_owned(),
            Some(limit) if *took > limit => format!("must fail within {limit:?}"),
            Some(_) => return None,
        };
        Some(format!(
            "while {fault}, '{operation}' through n{coordinator} {rule}, but after {took:?} it ended as {error}"
        ))
    });
    violations("availability", found)
}
