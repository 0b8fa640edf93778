//! Request errors: one variant per error of the CQL native protocol, with the fields that it carries. Every
//! interface (gRPC, native protocol, shell, driver) uses this one type.

use crate::{ConsistencyLevel, WriteType};
use bytes::Bytes;

/// A request that did not succeed.
///
/// The messages are Cassandra's, since clients match on them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// An internal error of the node. The effect of the request is unknown.
    #[error("{0}")]
    Server(String),
    /// The client broke the protocol. Nothing was done.
    #[error("{0}")]
    Protocol(String),
    /// The user name or password is wrong. Nothing was done.
    #[error("{0}")]
    Authentication(String),
    /// Too few replicas are alive. Nothing was done.
    #[error("Cannot achieve consistency level {level}{}{}", in_datacenter(datacenter.as_ref()), extra_replicas_hint(*level, *required))]
    Unavailable {
        /// The requested consistency level.
        level: ConsistencyLevel,
        /// The number of replicas required.
        required: u32,
        /// Replicas alive.
        alive: u32,
        /// Set when the numbers are those of one datacenter.
        datacenter: Option<String>,
    },
    /// The node is overloaded. Nothing was done.
    #[error("{0}")]
    Overloaded(String),
    /// The node has not started serving requests, or has stopped. Nothing was done.
    #[error("{0}")]
    Bootstrapping(String),
    /// A TRUNCATE failed; some replicas may have truncated.
    #[error("Error during truncate: {0}")]
    Truncate(String),
    /// Too few replicas acknowledged in time. The write may still be applied.
    #[error("Operation timed out - received only {received} responses.")]
    WriteTimeout {
        /// The requested consistency level.
        level: ConsistencyLevel,
        /// Acknowledgements received.
        received: u32,
        /// Acknowledgements that were needed.
        block_for: u32,
        /// The kind of write.
        write_type: WriteType,
    },
    /// A lightweight transaction (LWT) timed out with a known outcome.
    #[error("{}", conditional_timeout(*received, *block_for, *contentions, *is_applied))]
    ConditionalTimeout {
        /// The level that was not reached: the serial level or, if the write is applied, the commit level.
        level: ConsistencyLevel,
        /// Replicas that answered.
        received: u32,
        /// Replicas that were needed.
        block_for: u32,
        /// The number of retries caused by competing requests.
        contentions: u32,
        /// True if the write is applied but too few replicas acknowledged it. If false, nothing was written and
        /// nothing will be.
        is_applied: bool,
    },
    /// The outcome of an LWT is unknown: it may be applied now, later or never.
    #[error(
        "CAS operation result is unknown - proposal accepted by {received} but not a quorum. To \
         find out whether it was applied, run: SETTLE {ticket}"
    )]
    ConditionalUnknown {
        /// Its serial level.
        level: ConsistencyLevel,
        /// Replicas that accepted it in time.
        received: u32,
        /// Replicas that were needed.
        block_for: u32,
        /// The blob to pass to `SETTLE` to resolve the outcome.
        ticket: String,
    },
    /// Too few replicas answered in time.
    #[error("Operation timed out - received only {received} responses.")]
    ReadTimeout {
        /// The requested consistency level.
        level: ConsistencyLevel,
        /// Responses received.
        received: u32,
        /// Responses required.
        block_for: u32,
        /// Whether a response contained data rather than a digest.
        data_present: bool,
    },
    /// Replicas failed the read.
    #[error("{}", failure_message(*received, failures))]
    ReadFailure {
        /// The requested consistency level.
        level: ConsistencyLevel,
        /// Responses received.
        received: u32,
        /// Responses required.
        block_for: u32,
        /// Whether a response contained data rather than a digest.
        data_present: bool,
        /// The address and failure reason of each replica that failed.
        failures: Vec<(String, FailureReason)>,
    },
    /// Replicas failed the write. It may be applied on others.
    #[error("{}", failure_message(*received, failures))]
    WriteFailure {
        /// The requested consistency level.
        level: ConsistencyLevel,
        /// Acknowledgements received.
        received: u32,
        /// Acknowledgements that were needed.
        block_for: u32,
        /// The kind of write.
        write_type: WriteType,
        /// The address and failure reason of each replica that failed.
        failures: Vec<(String, FailureReason)>,
    },
    /// A function refused its arguments.
    #[error("{message}")]
    FunctionFailure {
        /// The function's keyspace.
        keyspace: String,
        /// Its name.
        function: String,
        /// Its argument types.
        argument_types: Vec<String>,
        /// The error message.
        message: String,
    },
    /// The statement is not valid CQL.
    #[error("{0}")]
    Syntax(String),
    /// The user lacks a required permission.
    #[error("{0}")]
    Unauthorized(String),
    /// The statement is invalid for this schema or these values.
    #[error("{0}")]
    Invalid(String),
    /// An option of the statement is invalid.
    #[error("{0}")]
    Config(String),
    /// The keyspace or table exists.
    #[error("{}", already_exists(keyspace, table.as_ref()))]
    AlreadyExists {
        /// Its keyspace.
        keyspace: String,
        /// The table name, or `None` if the keyspace is the object that exists.
        table: Option<String>,
    },
    /// The node has no prepared statement with this ID.
    #[error(
        "Prepared query with ID {0:x} not found (either the query was not prepared on this host (maybe the host has been restarted?) or you have prepared too many queries and it has been evicted from the internal cache)"
    )]
    Unprepared(Bytes),
}

/// The reason that a replica failed a request (the protocol's failure codes).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u16)]
pub enum FailureReason {
    /// Any other reason, such as an overload or corrupt data. The explanation of the error names it.
    Unknown = 0,
    /// The read exceeded the tombstone limit.
    ReadTooManyTombstones = 1,
    /// The request's deadline passed on the replica.
    Timeout = 2,
    /// The replica does not have the table, or has an incompatible definition of it.
    IncompatibleSchema = 3,
    /// The answer is too large for the memory or the read queue that the replica has left.
    ReadSize = 4,
    /// The replica went down during the request.
    NodeDown = 5,
    /// The replica is low on disk space. Cassandra has no such reason, so the code is far above Cassandra's codes.
    DiskFull = 0x100,
}

impl FailureReason {
    /// Every reason, in the order of the codes.
    pub const EVERY: [Self; 7] = [
        Self::Unknown,
        Self::ReadTooManyTombstones,
        Self::Timeout,
        Self::IncompatibleSchema,
        Self::ReadSize,
        Self::NodeDown,
        Self::DiskFull,
    ];

    /// Reads a code; unknown ones become [`Self::Unknown`].
    pub const fn from_code(code: u16) -> Self {
        let mut remaining = Self::EVERY.as_slice();
        while let [reason, rest @ ..] = remaining {
            if *reason as u16 == code {
                return *reason;
            }
            remaining = rest;
        }
        Self::Unknown
    }

    /// The reason with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::EVERY.into_iter().find(|reason| reason.name() == name)
    }

    /// The protocol's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::ReadTooManyTombstones => "READ_TOO_MANY_TOMBSTONES",
            Self::Timeout => "TIMEOUT",
            Self::IncompatibleSchema => "INCOMPATIBLE_SCHEMA",
            Self::ReadSize => "READ_SIZE",
            Self::NodeDown => "NODE_DOWN",
            Self::DiskFull => "DISK_FULL",
        }
    }
}

impl RequestError {
    /// Returns whether a write that ends with this error may have been applied, or may be applied later. Other
    /// errors can also follow a partial write, which only the receipt reports.
    pub const fn is_indeterminate(&self) -> bool {
        matches!(
            self,
            Self::Server(_)
                | Self::Truncate(_)
                | Self::WriteTimeout { .. }
                | Self::WriteFailure { .. }
                | Self::ConditionalUnknown { .. }
                | Self::ConditionalTimeout {
                    is_applied: true,
                    ..
                }
        )
    }

    /// Returns whether the error says that the request itself is wrong.
    #[doc(hidden)]
    pub const fn blames_request(&self) -> bool {
        matches!(self, Self::Protocol(_) | Self::FunctionFailure { .. }) || self.code() >= 0x2000
    }

    /// The native protocol's error code.
    pub const fn code(&self) -> u32 {
        match self {
            Self::Server(_) => 0x0000,
            Self::Protocol(_) => 0x000A,
            Self::Authentication(_) => 0x0100,
            Self::Unavailable { .. } => 0x1000,
            Self::Overloaded(_) => 0x1001,
            Self::Bootstrapping(_) => 0x1002,
            Self::Truncate(_) => 0x1003,
            Self::WriteTimeout { .. } | Self::ConditionalTimeout { .. } => 0x1100,
            Self::ConditionalUnknown { .. } => 0x1700,
            Self::ReadTimeout { .. } => 0x1200,
            Self::ReadFailure { .. } => 0x1300,
            Self::FunctionFailure { .. } => 0x1400,
            Self::WriteFailure { .. } => 0x1500,
            Self::Syntax(_) => 0x2000,
            Self::Unauthorized(_) => 0x2100,
            Self::Invalid(_) => 0x2200,
            Self::Config(_) => 0x2300,
            Self::AlreadyExists { .. } => 0x2400,
            Self::Unprepared(_) => 0x2500,
        }
    }

    /// The error's name as cqlsh shows it.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Server(_) => "ServerError",
            Self::Protocol(_) => "ProtocolException",
            Self::Authentication(_) => "AuthenticationFailed",
            Self::Unavailable { .. } => "Unavailable",
            Self::Overloaded(_) => "OverloadedErrorMessage",
            Self::Bootstrapping(_) => "IsBootstrappingErrorMessage",
            Self::Truncate(_) => "TruncateError",
            Self::WriteTimeout { .. } | Self::ConditionalTimeout { .. } => "WriteTimeout",
            Self::ConditionalUnknown { .. } => "CASWriteUnknown",
            Self::ReadTimeout { .. } => "ReadTimeout",
            Self::ReadFailure { .. } => "ReadFailure",
            Self::FunctionFailure { .. } => "FunctionFailure",
            Self::WriteFailure { .. } => "WriteFailure",
            Self::Syntax(_) => "SyntaxException",
            Self::Unauthorized(_) => "Unauthorized",
            Self::Invalid(_) => "InvalidRequest",
            Self::Config(_) => "ConfigurationException",
            Self::AlreadyExists { .. } => "AlreadyExists",
            Self::Unprepared(_) => "Unprepared",
        }
    }
}

/// Explains why a level of one replica can require more.
const fn extra_replicas_hint(level: ConsistencyLevel, required: u32) -> &'static str {
    match (level, required) {
        (ConsistencyLevel::One | ConsistencyLevel::LocalOne, 2..) => {
            ": the read's max_staleness or session needs a replica that is down, or the table's new minimum level does"
        }
        _ => "",
    }
}

fn in_datacenter(datacenter: Option<&String>) -> String {
    datacenter.map_or_default(|name| format!(" in DC {name}"))
}

fn conditional_timeout(
    received: u32,
    block_for: u32,
    contentions: u32,
    is_applied: bool,
) -> String {
    // If no replica is missing, the cause lies in a transaction or an idempotency key.
    if block_for == 0 {
        return if is_applied {
            "The transaction is applied, but the rows of its SELECT are no longer available"
        } else if received > 0 {
            "This idempotency key can no longer be applied, usually because its request was rejected before. \
             Nothing was written, and the request will not be applied later. Retry with a new key"
        } else {
            "The request timed out while it waited for a partition that a transaction has locked. Nothing was \
             written, and the request will not be applied later. If this persists, run `quorate admin doctor`"
        }
        .to_owned();
    }
    if is_applied && received >= block_for {
        return "The write is applied, but it could not be confirmed in time, for example because of a TRUNCATE"
            .to_owned();
    }
    if is_applied {
        return format!(
            "The write is applied, but only {received} of the {block_for} required replicas acknowledged it in time"
        );
    }
    format!(
        "CAS operation timed out: received {received} of {block_for} required responses after \
         {contentions} contention retries. Nothing was written, and the request will not be \
         applied later"
    )
}

fn already_exists(keyspace: &str, table: Option<&String>) -> String {
    match table {
        Some(table) => {
            format!("Cannot add already existing table \"{table}\" to keyspace \"{keyspace}\"")
        }
        None => format!("Cannot add existing keyspace \"{keyspace}\""),
    }
}

fn failure_message(received: u32, failures: &[(String, FailureReason)]) -> String {
    let reasons: Vec<String> = failures
        .iter()
        .map(|(from, reason)| match reason {
            // The node's explanation follows the message, and names the causes that have no code.
            FailureReason::Unknown => format!("/{from}"),
            reason => format!("{} from /{from}", reason.name()),
        })
        .collect();
    let list = if reasons.is_empty() {
        String::new()
    } else {
        format!(": {}", reasons.join(", "))
    };
    format!(
        "Operation failed - received {received} responses and {} failures{list}",
        failures.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_cassandras() {
        let unavailable = RequestError::Unavailable {
            level: ConsistencyLevel::EachQuorum,
            required: 2,
            alive: 1,
            datacenter: Some("dc1".to_owned()),
        };
        assert_eq!(
            unavailable.to_string(),
            "Cannot achieve consistency level EACH_QUORUM in DC dc1"
        );
        let failure = RequestError::ReadFailure {
            level: ConsistencyLevel::One,
            received: 0,
            block_for: 1,
            data_present: false,
            failures: vec![(
                "127.0.0.1:7000".to_owned(),
                FailureReason::ReadTooManyTombstones,
            )],
        };
        assert_eq!(
            failure.to_string(),
            "Operation failed - received 0 responses and 1 failures: READ_TOO_MANY_TOMBSTONES from /127.0.0.1:7000"
        );
    }

    /// `docs/reference/compatibility.md` promises these phrases, because programs match them.
    #[test]
    fn conditional_errors_keep_their_promised_phrases() {
        for (received, block_for) in [(0, 0), (1, 0), (1, 2), (2, 2)] {
            for is_applied in [false, true] {
                let message = conditional_timeout(received, block_for, 0, is_applied);
                assert_eq!(message.contains("is applied"), is_applied, "{message}");
                let is_failed = message.contains("Nothing was written");
                assert_eq!(is_failed, !is_applied, "{message}");
            }
        }
        let unknown = RequestError::ConditionalUnknown {
            level: ConsistencyLevel::Serial,
            received: 1,
            block_for: 2,
            ticket: "0x01a7".to_owned(),
        };
        assert!(unknown.to_string().ends_with("SETTLE 0x01a7"));
    }
}
