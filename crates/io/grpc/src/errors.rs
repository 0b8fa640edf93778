//! Converts request errors to gRPC statuses, with the error's fields as details.

use crate::proto;
use bytes::Bytes;
use prost::Message;
use quorate_types::RequestError;
use tonic::{Code, Status};

/// The type of the detail, as `google.protobuf.Any` names it.
const ERROR_TYPE_URL: &str = "type.googleapis.com/quorate.v1.Error";

/// Maximum length of an error text. A status is sent in headers, which clients limit to 16 KiB; a
/// message that quotes a huge statement would break the connection for all of its calls.
const TEXT_BYTES_MAX: usize = 1_000;

pub(crate) fn status(error: &RequestError) -> Status {
    let code = code(error);
    let detail = detail(error);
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
pub(crate) fn detail(error: &RequestError) -> proto::Error {
    let mut detail = proto::Error::from(error);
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
