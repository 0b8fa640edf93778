//! Converts a [`RequestError`] to its wire form.

use crate::error_body::{Acks, ErrorBody, ErrorDetail, Failures};
use quorate_types::{ConsistencyLevel, FailureCause, FailureReason, RequestError, WriteType};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

impl From<&RequestError> for ErrorBody {
    fn from(error: &RequestError) -> Self {
        let body = Self {
            message: error.to_string(),
            detail: ErrorDetail::from(error),
        };
        assert_eq!(body.code(), error.code(), "one code in both crates");
        body
    }
}

impl ErrorBody {
    /// Converts an error, with the code of `cause_of(address)` for each failed replica whose reason is unknown.
    pub fn with_causes(error: &RequestError, cause_of: impl Fn(&str) -> FailureCause) -> Self {
        let mut body = Self::from(error);
        if let RequestError::ReadFailure {
            failures: replicas, ..
        }
        | RequestError::WriteFailure {
            failures: replicas, ..
        } = error
            && let ErrorDetail::ReadFailure { failures, .. }
            | ErrorDetail::WriteFailure { failures, .. } = &mut body.detail
            && let Failures::Reasons(codes) = failures
        {
            for ((address, reason), (_, code)) in replicas.iter().zip(codes) {
                if *reason == FailureReason::Unknown {
                    *code = cause_of(address) as u16;
                }
            }
        }
        body
    }
}

impl From<RequestError> for ErrorBody {
    fn from(error: RequestError) -> Self {
        Self::from(&error)
    }
}

impl From<&RequestError> for ErrorDetail {
    fn from(error: &RequestError) -> Self {
        match error {
            RequestError::Server(_)
            | RequestError::Protocol(_)
            | RequestError::Authentication(_)
            | RequestError::Overloaded(_)
            | RequestError::Bootstrapping(_)
            | RequestError::Truncate(_)
            | RequestError::Syntax(_)
            | RequestError::Unauthorized(_)
            | RequestError::Invalid(_)
            | RequestError::Config(_) => Self::Plain(error.code()),
            RequestError::Unavailable {
                level,
                required,
                alive,
                datacenter: _,
            } => Self::Unavailable {
                level: *level,
                required: *required,
                alive: *alive,
            },
            RequestError::WriteTimeout {
                level,
                received,
                block_for,
                write_type,
            } => Self::WriteTimeout {
                acks: acks(*level, *received, *block_for),
                write_type: write_type.name().to_owned(),
                contentions: 0,
            },
            RequestError::ConditionalTimeout {
                level,
                received,
                block_for,
                contentions,
                is_applied,
            } => conditional_timeout(
                acks(*level, *received, *block_for),
                *contentions,
                *is_applied,
            ),
            RequestError::ConditionalUnknown {
                level,
                received,
                block_for,
                ticket: _,
            } => Self::CasWriteUnknown(acks(*level, *received, *block_for)),
            RequestError::ReadTimeout {
                level,
                received,
                block_for,
                data_present,
            } => Self::ReadTimeout {
                acks: acks(*level, *received, *block_for),
                data_present: *data_present,
            },
            RequestError::ReadFailure {
                level,
                received,
                block_for,
                data_present,
                failures,
            } => Self::ReadFailure {
                acks: acks(*level, *received, *block_for),
                failures: reasons(failures),
                data_present: *data_present,
            },
            RequestError::WriteFailure {
                level,
                received,
                block_for,
                write_type,
                failures,
            } => Self::WriteFailure {
                acks: acks(*level, *received, *block_for),
                failures: reasons(failures),
                write_type: write_type.name().to_owned(),
            },
            RequestError::FunctionFailure {
                keyspace,
                function,
                argument_types,
                message: _,
            } => Self::FunctionFailure {
                keyspace: keyspace.clone(),
                function: function.clone(),
                argument_types: argument_types.clone(),
            },
            RequestError::AlreadyExists { keyspace, table } => Self::AlreadyExists {
                keyspace: keyspace.clone(),
                table: table.clone().unwrap_or_default(),
            },
            RequestError::Unprepared(id) => Self::Unprepared { id: id.clone() },
        }
    }
}

/// Returns the detail for an LWT that timed out, either before or after it was applied.
fn conditional_timeout(acks: Acks, contentions: u32, is_applied: bool) -> ErrorDetail {
    if is_applied {
        return ErrorDetail::AppliedLate(acks);
    }
    ErrorDetail::WriteTimeout {
        acks,
        write_type: WriteType::Cas.name().to_owned(),
        contentions: u16::try_from(contentions).unwrap_or(u16::MAX),
    }
}

const fn acks(level: ConsistencyLevel, received: u32, block_for: u32) -> Acks {
    Acks {
        level,
        received,
        block_for,
    }
}

fn reasons(failures: &[(String, FailureReason)]) -> Failures {
    let reasons = failures
        .iter()
        .map(|(replica, reason)| (address_of(replica), *reason as u16));
    Failures::Reasons(reasons.collect())
}

/// Returns the IP address of a replica such as `127.0.0.1:7000`. A host name, which the protocol
/// cannot express, becomes `0.0.0.0`.
fn address_of(replica: &str) -> IpAddr {
    let socket = replica.parse().map(|socket: SocketAddr| socket.ip());
    let address = socket.or_else(|_| replica.parse());
    address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
}
