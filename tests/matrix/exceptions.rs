//! The cells that break a rule, each with its reason. A listed cell that passes fails the test.

use crate::rules::Breach::{AppliedTooOften, LevelNotMet, Refused, Stalled};
use crate::verdict::Exception;
use crate::verdict::Kind::Limit;

const TRANSACTIONAL_READS: &[&str] = &[
    "select.full",
    "select_two_partitions.full",
    "transaction_read.*",
];
const TRANSACTIONAL_READ: &str = "A read that runs as a transaction needs a majority of all replicas at any level. \
    Each write to its table is on such a majority, so further replicas could not change the result.";

const IDEMPOTENT_WRITES_WITH_FEED: &[&str] = &[
    "insert.feed",
    "update.feed",
    "update_using_timeout.feed",
    "delete_*.feed",
    "insert.images",
    "update.images",
    "update_using_timeout.images",
    "delete_*.images",
];
const REPEATED_CHANGE: &str = "Without a key, a coordinator cannot tell a retry from a new write, so each \
    attempt is a change in the feed. Both changes store the same cells.";

/// The conditions in which the last coordinator has a majority only in its datacenter.
const LOCAL_MAJORITY: &[&str] = &[
    "large_datacenter_down",
    "equal_datacenter_down",
    "*retry_in_other_datacenter",
];
/// A flagged retry has an unknown outcome, which its error reports as a timeout.
const FLAGGED_RETRY: &str = "keyed_retry_in_other_datacenter";
const TRANSACTIONS: &[&str] = &[
    "*.full",
    "*.mixed_reads",
    "!select*.mixed_reads",
    "!explain.*",
];
const TRANSACTION: &str = "A transaction is ordered with all others on its partitions, in every datacenter. Only a \
    majority of all replicas can decide that order.";

const EARLIER_ATTEMPT: &str = "An earlier attempt with the same key may have been applied on the replicas that are \
    down, and the others cannot rule that out.";

pub(crate) const EXCEPTIONS: &[Exception] = &[
    Exception {
        kind: Limit,
        breaches: &[LevelNotMet],
        conditions: &[
            "one_down",
            "one_hung",
            "one_hung_and_noticed",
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
    Exception {
        kind: Limit,
        breaches: &[Refused],
        conditions: &["majority_down", "one_of_two_down"],
        operations: TRANSACTIONS,
        levels: &["ANY", "ONE"],
        reason: TRANSACTION,
    },
    Exception {
        kind: Limit,
        breaches: &[Refused],
        conditions: LOCAL_MAJORITY,
        operations: TRANSACTIONS,
        levels: &["LOCAL_*"],
        reason: TRANSACTION,
    },
    Exception {
        kind: Limit,
        breaches: &[Refused],
        conditions: LOCAL_MAJORITY,
        operations: &["select.mixed_reads"],
        levels: &["LOCAL_SERIAL"],
        reason: TRANSACTION,
    },
    Exception {
        kind: Limit,
        breaches: &[Refused, Stalled],
        conditions: &[FLAGGED_RETRY, "unmarked_retry_in_other_datacenter"],
        operations: TRANSACTIONS,
        levels: &["LOCAL_*"],
        reason: TRANSACTION,
    },
    Exception {
        kind: Limit,
        breaches: &[Refused, Stalled],
        conditions: &[FLAGGED_RETRY, "unmarked_retry_in_other_datacenter"],
        operations: &[
            "increment*",
            "lwt_*",
            "false_condition.*",
            "!*.full",
            "!*.mixed_reads",
        ],
        levels: &["LOCAL_*"],
        reason: EARLIER_ATTEMPT,
    },
];
