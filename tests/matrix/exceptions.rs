//! The cells that break a rule, each with its reason. A listed cell that passes fails the test.

use crate::rules::Breach::{AppliedTooOften, LevelNotMet};
use crate::verdict::Exception;
use crate::verdict::Kind::{KnownFault, Limit};

const TRANSACTIONAL_READS: &[&str] = &[
    "select.full",
    "select_two_partitions.full",
    "transaction_read.*",
];
const TRANSACTIONAL_READ: &str = "A read that runs as a transaction needs a majority of all replicas at any level. \
    Each write to its table is on such a majority, so further replicas could not change the result.";

const IDEMPOTENT_WRITES_WITH_FEED: &[&str] = &["insert.feed", "update.feed", "delete_*.feed"];
const REPEATED_CHANGE: &str = "Without a key, a second coordinator cannot tell a retry from a new write, so each \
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
    Exception {
        kind: KnownFault,
        breaches: &[AppliedTooOften],
        conditions: &["returns_after_days"],
        operations: &[
            "insert.feed",
            "update.feed",
            "append.feed",
            "delete_*.feed",
            "*_batch.feed",
            "lwt_*.feed",
        ],
        levels: &["*"],
        reason: "A feed forgets the IDs of its changes after its ttl, so the hints of a returning node repeat them.",
        conditions: &["keyed_retry_in_other_datacenter"],
        operations: &["increment*"],
        levels: &["LOCAL_*"],
        reason: "An increment is counted twice if its attempts reach no replica in common, unless the retry is flagged.",
    },
    Exception {
        kind: KnownFault,
        breaches: &[AppliedTooOften],
        conditions: &["keyed_retry_in_other_datacenter"],
        operations: &[
            "lwt_append.plain",
            "lwt_append.indexed",
            "lwt_append.view",
            "lwt_append.constrained",
            "lwt_and_settle.plain",
            "lwt_*.feed",
        ],
        levels: &["LOCAL_*"],
        reason: "At LOCAL_SERIAL, each datacenter remembers the keys of its own LWTs only, and applies the request.",
    },
    Exception {
        kind: KnownFault,
        breaches: &[AppliedTooOften],
        conditions: &["retry_after_overwrite"],
        operations: transactional!("insert", "update", "delete_*"),
        levels: &["*"],
        reason: "A transactional table gives a repeated write a new timestamp, with which it overwrites a later write.",
    },
    Exception {
        kind: KnownFault,
        breaches: &[EffectLost, LevelNotMet, ReceiptOverstates],
        conditions: &["timestamps_minute_ahead", "timestamps_in_nanoseconds"],
        operations: transactional!("delete_range", "delete_partition", "transaction_delete"),
        levels: &["*"],
        reason: "A committed deletion of a range or partition leaves the rows that got a future timestamp before the \
                 table became transactional.",
    },
];
