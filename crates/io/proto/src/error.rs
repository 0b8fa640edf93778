//! Converts request errors to and from protobuf, so that the driver's caller gets the same error
//! that the node returned.
//!
//! The message text is for people. Every other detail has its own field, so that clients need not
//! parse the text.

use crate::v1;
use quorate_types::{ConsistencyLevel, FailureReason, RequestError, WriteType};

impl From<&RequestError> for v1::Error {
    fn from(error: &RequestError) -> Self {
        let base = Self {
            code: error.code(),
            message: error.to_string(),
            ..Self::default()
        };
        match error {
            RequestError::Server(_)
            | RequestError::Protocol(_)
            | RequestError::Authentication(_)
            | RequestError::Overloaded(_)
            | RequestError::Bootstrapping(_)
            | RequestError::Syntax(_)
            | RequestError::Unauthorized(_)
            | RequestError::Invalid(_)
            | RequestError::Config(_) => base,
            RequestError::Truncate(cause) => Self {
                cause: cause.clone(),
                ..base
            },
            RequestError::Unavailable { .. }
            | RequestError::WriteTimeout { .. }
            | RequestError::ConditionalTimeout { .. }
            | RequestError::ConditionalUnknown { .. }
            | RequestError::ReadTimeout { .. }
            | RequestError::ReadFailure { .. }
            | RequestError::WriteFailure { .. } => with_replica_details(base, error),
            RequestError::FunctionFailure {
                keyspace,
                function,
                argument_types,
                message: _,
            } => Self {
                keyspace: keyspace.clone(),
                function: function.clone(),
                argument_types: argument_types.clone(),
                ..base
            },
            RequestError::AlreadyExists { keyspace, table } => Self {
                keyspace: keyspace.clone(),
                table: table.clone(),
                ..base
            },
            RequestError::Unprepared(id) => Self {
                prepared_id: id.clone(),
                ..base
            },
        }
    }
}

/// Adds the fields of an error that reports too few live or responding replicas.
fn with_replica_details(base: v1::Error, error: &RequestError) -> v1::Error {
    match error {
        RequestError::Unavailable {
            level,
            required,
            alive,
            datacenter,
        } => v1::Error {
            datacenter: datacenter.clone(),
            ..with_counts(base, *level, *required, *alive)
        },
        RequestError::WriteTimeout {
            level,
            received,
            block_for,
            write_type,
        } => v1::Error {
            write_type: write_type.name().to_owned(),
            ..with_counts(base, *level, *block_for, *received)
        },
        RequestError::ConditionalTimeout {
            level,
            received,
            block_for,
            contentions,
            is_applied,
        } => v1::Error {
            write_type: WriteType::Cas.name().to_owned(),
            contentions: Some(*contentions),
            applied: *is_applied,
            ..with_counts(base, *level, *block_for, *received)
        },
        RequestError::ConditionalUnknown {
            level,
            received,
            block_for,
            ticket,
        } => v1::Error {
            write_type: WriteType::Cas.name().to_owned(),
            ticket: ticket.clone(),
            ..with_counts(base, *level, *block_for, *received)
        },
        RequestError::ReadTimeout {
            level,
            received,
            block_for,
            data_present,
        } => v1::Error {
            data_present: *data_present,
            ..with_counts(base, *level, *block_for, *received)
        },
        RequestError::ReadFailure {
            level,
            received,
            block_for,
            data_present,
            failures,
        } => v1::Error {
            data_present: *data_present,
            failures: failures.iter().map(failure_to_proto).collect(),
            ..with_counts(base, *level, *block_for, *received)
        },
        RequestError::WriteFailure {
            level,
            received,
            block_for,
            write_type,
            failures,
        } => v1::Error {
            write_type: write_type.name().to_owned(),
            failures: failures.iter().map(failure_to_proto).collect(),
            ..with_counts(base, *level, *block_for, *received)
        },
        // Listed by name, so that a new variant cannot lose its fields here.
        RequestError::Server(_)
        | RequestError::Protocol(_)
        | RequestError::Authentication(_)
        | RequestError::Overloaded(_)
        | RequestError::Bootstrapping(_)
        | RequestError::Syntax(_)
        | RequestError::Unauthorized(_)
        | RequestError::Invalid(_)
        | RequestError::Config(_)
        | RequestError::Truncate(_)
        | RequestError::Unprepared(_)
        | RequestError::FunctionFailure { .. }
        | RequestError::AlreadyExists { .. } => base,
    }
}

fn with_counts(
    base: v1::Error,
    level: ConsistencyLevel,
    required: u32,
    received: u32,
) -> v1::Error {
    v1::Error {
        consistency: v1::Consistency::from(level).into(),
        required,
        received,
        ..base
    }
}

impl From<v1::Error> for RequestError {
    fn from(error: v1::Error) -> Self {
        // Unknown values from a newer server fall back to defaults.
        let level = error.consistency().level();
        let level = level.unwrap_or(ConsistencyLevel::One);
        let write_type = WriteType::from_name(&error.write_type).unwrap_or(WriteType::Simple);
        let (block_for, received) = (error.required, error.received);
        let data_present = error.data_present;
        let failures = error.failures.into_iter().map(failure_from_proto).collect();
        match error.code {
            0x000A => Self::Protocol(error.message),
            0x0100 => Self::Authentication(error.message),
            0x1000 => Self::Unavailable {
                level,
                required: block_for,
                alive: received,
                datacenter: error.datacenter,
            },
            0x1001 => Self::Overloaded(error.message),
            0x1002 => Self::Bootstrapping(error.message),
            0x1003 => Self::Truncate(error.cause),
            0x1100 if error.contentions.is_some() => Self::ConditionalTimeout {
                level,
                received,
                block_for,
                contentions: error.contentions.unwrap_or_default(),
                is_applied: error.applied,
            },
            0x1700 => Self::ConditionalUnknown {
                level,
                received,
                block_for,
                ticket: error.ticket,
            },
            0x1100 => Self::WriteTimeout {
                level,
                received,
                block_for,
                write_type,
            },
            0x1200 => Self::ReadTimeout {
                level,
                received,
                block_for,
                data_present,
            },
            0x1300 => Self::ReadFailure {
                level,
                received,
                block_for,
                data_present,
                failures,
            },
            0x1400 => Self::FunctionFailure {
                keyspace: error.keyspace,
                function: error.function,
                argument_types: error.argument_types,
                message: error.message,
            },
            0x1500 => Self::WriteFailure {
                level,
                received,
                block_for,
                write_type,
                failures,
            },
            0x2000 => Self::Syntax(error.message),
            0x2100 => Self::Unauthorized(error.message),
            0x2200 => Self::Invalid(error.message),
            0x2300 => Self::Config(error.message),
            0x2400 => Self::AlreadyExists {
                keyspace: error.keyspace,
                table: error.table,
            },
            0x2500 => Self::Unprepared(error.prepared_id),
            // 0 is a server error. Unknown codes from a newer server keep at least their message.
            _ => Self::Server(error.message),
        }
    }
}

fn failure_to_proto((address, reason): &(String, FailureReason)) -> v1::error::Failure {
    v1::error::Failure {
        address: address.clone(),
        reason: reason.name().to_owned(),
    }
}

fn failure_from_proto(failure: v1::error::Failure) -> (String, FailureReason) {
    let reason = FailureReason::from_name(&failure.reason).unwrap_or(FailureReason::Unknown);
    (failure.address, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    /// Returns an error of the next variant. Adding a variant breaks the build here.
    fn after(error: &RequestError) -> Option<RequestError> {
        let text = || "line 1:0 no viable alternative".to_owned();
        let (received, block_for) = (1, 3);
        // Two nodes may claim one address for a while.
        let failures = vec![
            ("10.0.0.2:7000".to_owned(), FailureReason::Timeout),
            ("10.0.0.1:7000".to_owned(), FailureReason::NodeDown),
            ("10.0.0.2:7000".to_owned(), FailureReason::ReadSize),
        ];
        Some(match error {
            RequestError::Server(_) => RequestError::Protocol(text()),
            RequestError::Protocol(_) => RequestError::Authentication(text()),
            RequestError::Authentication(_) => RequestError::Unavailable {
                level: ConsistencyLevel::EachQuorum,
                required: 2,
                alive: 1,
                datacenter: Some("dc1".to_owned()),
            },
            RequestError::Unavailable { .. } => RequestError::Overloaded(text()),
            RequestError::Overloaded(_) => RequestError::Bootstrapping(text()),
            RequestError::Bootstrapping(_) => RequestError::Truncate(text()),
            RequestError::Truncate(_) => RequestError::WriteTimeout {
                level: ConsistencyLevel::Quorum,
                received,
                block_for,
                write_type: WriteType::BatchLog,
            },
            RequestError::WriteTimeout { .. } => RequestError::ConditionalTimeout {
                level: ConsistencyLevel::Serial,
                received,
                block_for,
                contentions: 0,
                is_applied: true,
            },
            RequestError::ConditionalTimeout { .. } => RequestError::ConditionalUnknown {
                level: ConsistencyLevel::LocalSerial,
                received,
                block_for,
                ticket: "0x01".to_owned(),
            },
            RequestError::ConditionalUnknown { .. } => RequestError::ReadTimeout {
                level: ConsistencyLevel::LocalQuorum,
                received,
                block_for,
                data_present: true,
            },
            RequestError::ReadTimeout { .. } => RequestError::ReadFailure {
                level: ConsistencyLevel::All,
                received,
                block_for,
                data_present: true,
                failures,
            },
            RequestError::ReadFailure { .. } => RequestError::WriteFailure {
                level: ConsistencyLevel::Two,
                received,
                block_for,
                write_type: WriteType::UnloggedBatch,
                failures,
            },
            RequestError::WriteFailure { .. } => RequestError::FunctionFailure {
                keyspace: "system".to_owned(),
                function: "_divide".to_owned(),
                argument_types: vec!["int".to_owned(), "tinyint".to_owned()],
                message: text(),
            },
            RequestError::FunctionFailure { .. } => RequestError::Syntax(text()),
            RequestError::Syntax(_) => RequestError::Unauthorized(text()),
            RequestError::Unauthorized(_) => RequestError::Invalid(text()),
            RequestError::Invalid(_) => RequestError::Config(text()),
            RequestError::Config(_) => RequestError::AlreadyExists {
                keyspace: "shop".to_owned(),
                table: Some("carts".to_owned()),
            },
            RequestError::AlreadyExists { .. } => {
                RequestError::Unprepared(Bytes::from_static(&[7; 16]))
            }
            RequestError::Unprepared(_) => return None,
        })
    }

    #[test]
    fn errors_round_trip() {
        let first = RequestError::Server("broken".to_owned());
        let every = std::iter::successors(Some(first), after);
        let mut codes: Vec<u32> = Vec::new();
        for error in every {
            let sent = v1::Error::from(&error);
            codes.push(sent.code);
            assert_eq!(RequestError::from(sent), error);
        }
        codes.sort_unstable();
        codes.dedup();
        assert_eq!(codes.len(), 19, "two kinds of writes time out");
    }

    #[test]
    fn absent_error_fields_stay_absent() {
        for error in [
            RequestError::Unavailable {
                level: ConsistencyLevel::One,
                required: 1,
                alive: 0,
                datacenter: None,
            },
            RequestError::AlreadyExists {
                keyspace: "shop".to_owned(),
                table: None,
            },
        ] {
            assert_eq!(RequestError::from(v1::Error::from(&error)), error);
        }
    }

    #[test]
    fn every_reason_and_write_type_has_a_name_of_its_own() {
        for reason in FailureReason::EVERY {
            assert_eq!(FailureReason::from_name(reason.name()), Some(reason));
        }
        for write_type in WriteType::EVERY {
            assert_eq!(WriteType::from_name(write_type.name()), Some(write_type));
        }
    }

    #[test]
    fn an_error_of_a_newer_server_keeps_its_message() {
        let unknown = v1::Error {
            code: 0x17FF,
            message: "who knows".to_owned(),
            ..v1::Error::default()
        };
        let server = RequestError::Server("who knows".to_owned());
        assert_eq!(RequestError::from(unknown), server);
    }
}
