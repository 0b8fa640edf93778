//! Converts request errors to gRPC statuses, with the error's fields as details.

use crate::{proto, receipt};
use bytes::Bytes;
use prost::Message;
use proto::error::FeedReason;
use quorate_feed::FeedError;
use quorate_request::Failure;
use quorate_types::{FailureCause, FailureReason, RequestError};
use tonic::{Code, Status};

/// The type of the detail, as `google.protobuf.Any` names it.
const ERROR_TYPE_URL: &str = "type.googleapis.com/quorate.v1.Error";

/// Maximum length of an error text. A status is sent in headers, which clients limit to 16 KiB; a
/// message that quotes a huge statement would break the connection for all of its calls.
const TEXT_BYTES_MAX: usize = 1_000;

/// Header bytes that a status with a receipt may take. gRPC for Java and Python accepts 8 KiB by
/// default, and the rest is left for the other headers and the enclosing messages.
const STATUS_BYTES_MAX: usize = 7 << 10;

pub(crate) fn status(error: &RequestError) -> Status {
    encode_status(code(error), &detail(error))
}

/// Converts the error of a change feed's consumer.
pub(crate) fn feed_status(error: &FeedError) -> Status {
    let mut message = error.to_string();
    let (code, reason) = match error {
        FeedError::Request(error) => return status(error),
        FeedError::Expired { oldest_micros, .. } | FeedError::BeforeFeed { oldest_micros } => {
            if let Ok(oldest) = jiff::Timestamp::from_microsecond(oldest_micros.cast_signed()) {
                message = format!("{message} ({oldest})");
            }
            (Code::OutOfRange, FeedReason::Expired)
        }
        FeedError::RescanExpired => (Code::OutOfRange, FeedReason::Expired),
        FeedError::MalformedCursor => (Code::InvalidArgument, FeedReason::MalformedCursor),
        FeedError::ForeignCursor => (Code::FailedPrecondition, FeedReason::ForeignCursor),
        FeedError::Diverged => (Code::FailedPrecondition, FeedReason::Diverged),
        FeedError::Disabled(_) => (Code::FailedPrecondition, FeedReason::NoFeed),
        FeedError::LeaseLost(_) => (Code::Aborted, FeedReason::LeaseLost),
    };
    let mut detail = detail(&RequestError::Invalid(message));
    detail.set_feed_reason(reason);
    encode_status(code, &detail)
}

/// Converts a failure to a status, with as much of its receipt as fits.
pub(crate) fn status_with_receipt(failure: &Failure) -> Status {
    let mut detail = detail_with_receipt(failure);
    truncate_receipt(&mut detail);
    encode_status(code(&failure.error), &detail)
}

/// Converts a failure with its whole receipt.
pub(crate) fn detail_with_receipt(failure: &Failure) -> proto::Error {
    let receipt = failure.receipt.as_deref().map(receipt::to_proto);
    truncated(proto::Error {
        message: failure.message(),
        outcome: failure
            .outcome
            .map_or_default(|outcome| outcome.name().to_owned()),
        receipt: receipt.map(Box::new),
        ..with_causes(&failure.error, |address| failure.cause_of(address))
    })
}

/// Clears fields of the receipt, the least useful first, until the status fits. The outcome and the
/// counts always remain.
fn truncate_receipt(detail: &mut proto::Error) {
    let cuts: [fn(&mut proto::Receipt); 5] = [
        // The error has the same ticket.
        |receipt| receipt.ticket.clear(),
        |receipt| receipt.steps.clear(),
        |receipt| {
            if let Some(transaction) = &mut receipt.transaction {
                transaction.partitions.clear();
                transaction.false_condition.clear();
            }
        },
        |receipt| receipt.replicas.clear(),
        |receipt| {
            receipt.guarantee.clear();
            receipt.history.clear();
        },
    ];
    for cut in cuts {
        // The message is sent percent-encoded, and again beside the error in Base64.
        let message = detail.message.len();
        let bytes = 3 * message + (message + detail.encoded_len()).div_ceil(3) * 4;
        if bytes > STATUS_BYTES_MAX
            && let Some(receipt) = detail.receipt.as_deref_mut()
        {
            cut(receipt);
            receipt.truncated = true;
        }
    }
}

fn encode_status(code: Code, detail: &proto::Error) -> Status {
    let message = detail.message.clone();
    let details = proto::StatusDetails {
        code: code as i32,
        message: message.clone(),
        details: vec![prost_types::Any {
            type_url: ERROR_TYPE_URL.to_owned(),
            value: detail.encode_to_vec(),
        }],
    };
    Status::with_details(code, message, Bytes::from(details.encode_to_vec()))
}

const fn code(error: &RequestError) -> Code {
    match error {
        RequestError::Server(_) | RequestError::FunctionFailure { .. } => Code::Internal,
        RequestError::Unavailable { .. }
        | RequestError::Bootstrapping(_)
        | RequestError::ReadFailure { .. }
        | RequestError::WriteFailure { .. }
        | RequestError::Truncate(_) => Code::Unavailable,
        RequestError::Overloaded(_) => Code::ResourceExhausted,
        RequestError::WriteTimeout { .. }
        | RequestError::ConditionalTimeout { .. }
        | RequestError::ConditionalUnknown { .. }
        | RequestError::ReadTimeout { .. } => Code::DeadlineExceeded,
        RequestError::Protocol(_)
        | RequestError::Syntax(_)
        | RequestError::Invalid(_)
        | RequestError::Config(_) => Code::InvalidArgument,
        RequestError::Unauthorized(_) => Code::PermissionDenied,
        RequestError::Authentication(_) => Code::Unauthenticated,
        RequestError::AlreadyExists { .. } => Code::AlreadyExists,
        RequestError::Unprepared(_) => Code::NotFound,
    }
}

/// Converts an error with all of its fields, truncating long texts.
fn detail(error: &RequestError) -> proto::Error {
    truncated(with_causes(error, |_| FailureCause::ReplicaError))
}

/// Converts an error, with the name of `cause_of(address)` for each failed replica whose reason is unknown.
fn with_causes(error: &RequestError, cause_of: impl Fn(&str) -> FailureCause) -> proto::Error {
    let mut detail = proto::Error::from(error);
    for replica in &mut detail.failures {
        if replica.reason == FailureReason::Unknown.name() {
            cause_of(&replica.address)
                .name()
                .clone_into(&mut replica.reason);
        }
    }
    detail
}

fn truncated(mut detail: proto::Error) -> proto::Error {
    for text in [&mut detail.message, &mut detail.cause] {
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.push_str("...");
        }
    }
    detail
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::ConsistencyLevel;

    #[test]
    fn long_error_message_is_truncated() {
        let error = RequestError::Invalid("ö".repeat(1 << 20));
        let status = status(&error);
        assert!(status.message().len() <= TEXT_BYTES_MAX + 3);
        assert!(status.message().ends_with("ö..."));
        assert!(status.details().len() < 4 * TEXT_BYTES_MAX);
    }

    #[test]
    fn receipt_is_truncated_only_if_the_status_would_exceed_the_header_limit() {
        let replica = proto::receipt::Replica {
            host_id: Bytes::from_static(&[7; 16]),
            address: "quorate-12.quorate.production.svc.cluster.local:7000".to_owned(),
            answer: "acknowledged".to_owned(),
            ..Default::default()
        };
        for message in ["short".to_owned(), "ö".repeat(2_000)] {
            for count in 0..200 {
                let mut error = detail(&RequestError::Server(message.clone()));
                error.receipt = Some(Box::new(proto::Receipt {
                    outcome: "indeterminate".to_owned(),
                    replicas: vec![replica.clone(); count],
                    ..Default::default()
                }));
                truncate_receipt(&mut error);
                let response = encode_status(Code::Internal, &error).into_http::<()>();
                // HTTP/2 counts 32 bytes of overhead for each header.
                let sizes = response
                    .headers()
                    .iter()
                    .map(|(name, value)| name.as_str().len() + value.len() + 32);
                let bytes: usize = sizes.sum();
                assert!(bytes < 8_000, "{count} replicas: {bytes} bytes");
                let receipt = error.receipt.unwrap();
                assert_eq!(receipt.outcome, "indeterminate");
                assert_eq!(receipt.truncated, receipt.replicas.len() != count);
                assert!(count > 9 || !receipt.truncated, "{count} replicas");
            }
        }
    }

    #[test]
    fn partitions_of_a_large_transaction_are_truncated_before_its_replicas() {
        let partition = proto::receipt::Partition {
            table: "t".repeat(90),
            ..Default::default()
        };
        let mut error = detail(&RequestError::Server("short".to_owned()));
        error.receipt = Some(Box::new(proto::Receipt {
            replicas: vec![proto::receipt::Replica::default(); 3],
            transaction: Some(Box::new(proto::receipt::Transaction {
                attempts: 2,
                partitions: vec![partition; 100],
                ..Default::default()
            })),
            ..Default::default()
        }));
        truncate_receipt(&mut error);
        let receipt = error.receipt.unwrap();
        assert!(receipt.truncated);
        assert_eq!(receipt.replicas.len(), 3);
        let transaction = receipt.transaction.unwrap();
        assert_eq!((transaction.attempts, transaction.partitions.len()), (2, 0));
    }

    #[test]
    fn no_reason_is_unknown_and_the_rust_driver_reads_the_same_error() {
        let error = RequestError::WriteFailure {
            level: ConsistencyLevel::All,
            received: 0,
            block_for: 3,
            write_type: quorate_types::WriteType::Simple,
            failures: vec![
                ("a".to_owned(), FailureReason::Unknown),
                ("b".to_owned(), FailureReason::Unknown),
                ("c".to_owned(), FailureReason::DiskFull),
            ],
        };
        let explanation = quorate_request::Explanation {
            causes: vec![("b".to_owned(), FailureCause::Overloaded)],
            ..Default::default()
        };
        let detail = detail_with_receipt(&Failure {
            explanation: Some(Box::new(explanation)),
            ..error.clone().into()
        });
        let reasons: Vec<&str> = detail
            .failures
            .iter()
            .map(|replica| replica.reason.as_str())
            .collect();
        assert_eq!(reasons, ["REPLICA_ERROR", "OVERLOADED", "DISK_FULL"]);
        assert_eq!(RequestError::from(detail), error);
    }

    #[test]
    fn unavailable_status_includes_replica_counts() {
        let error = RequestError::Unavailable {
            level: ConsistencyLevel::All,
            required: 3,
            alive: 2,
            datacenter: None,
        };
        let status = status(&error);
        assert_eq!(status.code(), Code::Unavailable);
        assert_eq!(status.message(), "Cannot achieve consistency level ALL");
        let details = proto::StatusDetails::decode(status.details()).unwrap();
        let any = details.details.first().unwrap();
        assert_eq!(any.type_url, ERROR_TYPE_URL);
        let read = proto::Error::decode(any.value.as_slice()).unwrap();
        assert_eq!((read.code, read.required, read.received), (0x1000, 3, 2));
    }
}
