//! Describes the cause of an error without the values that its message may quote.

use quorate_types::RequestError;

/// The start and a later part of the messages that contain only names, and are shown whole.
const MESSAGES_OF_NAMES: [(&str, &str); 5] = [
    ("Undefined column name ", " in table "),
    ("table ", " does not exist"),
    ("keyspace ", " does not exist"),
    ("User ", " or any of its parents"),
    ("No keyspace has been specified", ""),
];
/// Parts of messages that may go on to quote values, each with the cause that is shown instead.
const CAUSES: [(&str, &str); 15] = [
    ("value constraint", "A value violates a constraint"),
    ("Guardrail ", "The request violates a guardrail"),
    ("ALLOW FILTERING", "The query needs ALLOW FILTERING"),
    ("Batch too large", "The batch is too large"),
    ("oversized mutation", "The write is too large"),
    ("Request is too big", "The request is too large"),
    ("bind variables", "The values do not match the markers"),
    ("in the future", "A timestamp is too far in the future"),
    (
        "has lost its lease",
        "A consumer's member has lost its lease",
    ),
    ("has no consumer named", "A named consumer does not exist"),
    (
        "Another role has created the consumer",
        "A named consumer belongs to another role",
    ),
    (
        "named consumers need format level",
        "Named consumers need a finalized upgrade",
    ),
    (
        "The consumer cannot start",
        "A consumer's cursor is invalid or has expired, or its table has no CDC",
    ),
    ("decode Protobuf", "The message is not valid protobuf"),
    ("TLS", "The client failed to set up TLS"),
];

/// Returns the cause of an error for operators, who may not be allowed to read the values that its message quotes. A
/// message of the client's making is therefore shown only if it is known to have none.
pub(super) fn cause_of(error: &RequestError, explanation: Option<&str>) -> String {
    let explained = |message: String| match explanation {
        Some(explanation) => format!("{}. {explanation}", message.trim_end_matches('.')),
        None => message,
    };
    match error {
        RequestError::Invalid(message)
        | RequestError::Unauthorized(message)
        | RequestError::Config(message)
        | RequestError::Protocol(message) => {
            let has_only_names = MESSAGES_OF_NAMES
                .iter()
                .any(|(start, part)| message.starts_with(start) && message.contains(part));
            if has_only_names {
                return message.clone();
            }
            // A quoted value must not select the cause.
            let start = message.split(['(', '\'', '"']).next().unwrap_or_default();
            let known = CAUSES.iter().find(|(part, _)| start.contains(part));
            known.map_or_else(String::new, |(_, cause)| (*cause).to_owned())
        }
        RequestError::Server(_)
        | RequestError::Syntax(_)
        | RequestError::Authentication(_)
        | RequestError::Unprepared(_) => String::new(),
        RequestError::FunctionFailure {
            keyspace, function, ..
        } => format!("The function {keyspace}.{function} failed"),
        // The ticket in this message contains the partition key.
        RequestError::ConditionalUnknown { .. } => {
            explained("Too few replicas accepted the proposal in time".to_owned())
        }
        RequestError::Unavailable { .. }
        | RequestError::Overloaded(_)
        | RequestError::Bootstrapping(_)
        | RequestError::Truncate(_)
        | RequestError::WriteTimeout { .. }
        | RequestError::ConditionalTimeout { .. }
        | RequestError::ReadTimeout { .. }
        | RequestError::ReadFailure { .. }
        | RequestError::WriteFailure { .. }
        | RequestError::AlreadyExists { .. } => explained(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::ConsistencyLevel;

    #[test]
    fn cause_has_names_but_no_values() {
        let undefined = "Undefined column name note in table shop.orders";
        let invalid = |message: &str| cause_of(&RequestError::Invalid(message.to_owned()), None);
        assert_eq!(invalid(undefined), undefined);
        assert_eq!(invalid("Invalid STRING constant (4711) for \"v\""), "");
        assert_eq!(invalid("Invalid STRING constant (TLSv1.3) for \"v\""), "");
        assert_eq!(
            invalid("Column value does not satisfy value constraint for column 'v': 4711"),
            "A value violates a constraint"
        );
        for error in [
            RequestError::Syntax("at input '4711'".to_owned()),
            RequestError::Server("4711".to_owned()),
            RequestError::Authentication("Provided username 4711".to_owned()),
            RequestError::ConditionalUnknown {
                level: ConsistencyLevel::Serial,
                received: 1,
                block_for: 2,
                ticket: "0x4711".to_owned(),
            },
        ] {
            assert!(!cause_of(&error, None).contains("4711"), "{error}");
        }
    }
}
