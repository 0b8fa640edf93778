//! The cells that break a rule, each with its reason. A listed cell that passes fails the test.

use crate::rules::Breach::{AppliedTooOften, LevelNotMet};
use crate::verdict::Exception;
use crate::verdict::Kind::Limit;

const TRANSACTIONAL_READS: &[&str] = &[
    "select.full",
    "select_two_partitions.full",
    "transaction_read.*",
];
const TRANSACTIONAL_READ: &str = "A read that runs as a transaction needs a majority of all replicas at any level. \
    Each write to its table is on such a majority, so further replicas could not change the result.";

const IDEMPOTENT_WRITES_WITH_FEED: &[&str] = &["insert.feed", "update.feed", "delete_*.feed"];
const REPEATED_CHANGE: &str = "Without a key, a coordinator cannot tell a retry from a new write, so each \
    attempt is a change in the feed. Both changes store the same cells.";

pub(crate) const EXCEPTIONS: &[Exception] = &[
    Exception {
        kind: Limit,
        breaches: &[LevelNotMet],
        conditions: &[
            "one_down",
            "one_hung",
            "only_seed_lost",
            "keyed_retry_beside_hung_node",
        ],
        operations: TRANSACTIONAL_READS,
        levels: &["ALL"],
        reason: TRANSACTIONAL_READ,
    },
    Exception {
        kind: Limit,
        breaches: &[LevelNotMet],
        conditions: &["local_replica_down"],
        operations: TRANSACTIONAL_READS,
        levels: &["LOCAL_QUORUM", "EACH_QUORUM"],
        reason: TRANSACTIONAL_READ,
    },
    Exception {
        kind: Limit,
        breaches: &[LevelNotMet],
        conditions: &["local_replica_down"],
        operations: &["select.mixed_reads", "select.full"],
        levels: &["LOCAL_SERIAL"],
        reason: TRANSACTIONAL_READ,
    },
    Exception {
        kind: Limit,
        breaches: &[LevelNotMet],
        conditions: &["small_datacenter_down"],
        operations: TRANSACTIONAL_READS,
        levels: &["EACH_QUORUM"],
        reason: TRANSACTIONAL_READ,
    },
    Exception {
        kind: Limit,
        breaches: &[AppliedTooOften],
        conditions: &["retry"],
        operations: IDEMPOTENT_WRITES_WITH_FEED,
        levels: &["*"],
        reason: REPEATED_CHANGE,
    },
    Exception {
        kind: Limit,
        breaches: &[AppliedTooOften],
        conditions: &["retry_in_other_datacenter"],
        operations: IDEMPOTENT_WRITES_WITH_FEED,
        levels: &["LOCAL_*"],
        reason: REPEATED_CHANGE,
    },
];
