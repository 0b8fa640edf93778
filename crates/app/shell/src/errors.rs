//! The shell's error type, and formatting of errors in the style of cqlsh.

use quorate_client::{ClientError, FailureCause, FailureReason, RequestError};
use std::io;

/// The exit code after a failed statement.
const EXIT_FAILED: u8 = 2;

/// The error of a statement or shell command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShellError {
    /// No node could be contacted, so nothing was executed.
    #[error("Connection error: {}", describe(.0))]
    Connection(ClientError),
    /// The cluster rejected a request or did not respond.
    #[error("{}", describe(.0))]
    Request(#[from] ClientError),
    /// A shell command is invalid or failed.
    #[error("{0}")]
    Command(String),
    /// A script stopped at an error that has already been printed. The value is the exit code.
    #[error("stopped")]
    Reported(u8),
    /// The shell's own output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl ShellError {
    pub(crate) fn command(message: impl Into<String>) -> Self {
        Self::Command(message.into())
    }

    /// Returns whether the error ends a script even with `--continue-on-error`.
    pub(crate) const fn is_fatal(&self) -> bool {
        match self {
            Self::Connection(_) | Self::Output(_) => true,
            Self::Reported(code) => *code != EXIT_FAILED,
            Self::Request(_) | Self::Command(_) => false,
        }
    }

    /// Returns the process exit code for this error.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            // The reader, such as `head`, closed the pipe early.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
            Self::Connection(_) | Self::Output(_) => 1,
            Self::Request(_) | Self::Command(_) => EXIT_FAILED,
            Self::Reported(code) => *code,
        }
    }
}

/// Formats an error as cqlsh does: its name, then its details.
pub(crate) fn describe(error: &ClientError) -> String {
    describe_with_causes(error, &[])
}

/// Like [`describe`], with the codes of `causes` for the replicas whose reason is unknown.
pub(crate) fn describe_with_causes(
    error: &ClientError,
    causes: &[(String, FailureCause)],
) -> String {
    let text = match error {
        ClientError::Request(error) => request_error(error, causes),
        ClientError::Transport { .. }
        | ClientError::NoHostAvailable { .. }
        | ClientError::Timeout
        | ClientError::InvalidArgument(_)
        | ClientError::Closed => error.to_string(),
    };
    format!("{}: {text}", error.name())
}

fn request_error(error: &RequestError, causes: &[(String, FailureCause)]) -> String {
    match error {
        // The Python driver prints these messages without the "Error from server" prefix.
        RequestError::Syntax(message)
        | RequestError::Config(message)
        | RequestError::Server(message)
        | RequestError::Protocol(message)
        | RequestError::Overloaded(message)
        | RequestError::Bootstrapping(message) => message.clone(),
        RequestError::AlreadyExists {
            keyspace,
            table: Some(table),
        } => format!("Table '{keyspace}.{table}' already exists"),
        RequestError::AlreadyExists {
            keyspace,
            table: None,
        } => format!("Keyspace '{keyspace}' already exists"),
        RequestError::Truncate(_)
        | RequestError::Unavailable { .. }
        | RequestError::WriteTimeout { .. }
        | RequestError::ConditionalTimeout { .. }
        | RequestError::ConditionalUnknown { .. }
        | RequestError::ReadTimeout { .. }
        | RequestError::ReadFailure { .. }
        | RequestError::WriteFailure { .. }
        | RequestError::FunctionFailure { .. }
        | RequestError::Unauthorized(_)
        | RequestError::Authentication(_)
        | RequestError::Invalid(_)
        | RequestError::Unprepared(_) => {
            let info =
                info(error, causes).map_or_else(String::new, |info| format!(" info={{{info}}}"));
            format!(
                "Error from server: code={:04x} [{}] message=\"{error}\"{info}",
                error.code(),
                summary(error)
            )
        }
    }
}

/// Returns a short description of the error's kind.
const fn summary(error: &RequestError) -> &'static str {
    match error {
        RequestError::Server(_) => "Server error",
        RequestError::Protocol(_) => "Protocol error",
        RequestError::Authentication(_) => "Bad credentials",
        RequestError::Unavailable { .. } => "Unavailable exception",
        RequestError::Overloaded(_) => "Coordinator node overloaded",
        RequestError::Bootstrapping(_) => "Coordinator node is bootstrapping",
        RequestError::Truncate(_) => "Error during truncate",
        RequestError::WriteTimeout { .. }
        | RequestError::ConditionalTimeout { .. }
        | RequestError::ReadTimeout { .. } => {
            "Coordinator node timed out waiting for replica nodes' responses"
        }
        RequestError::ConditionalUnknown { .. } => "LWT outcome unknown",
        RequestError::ReadFailure { .. } => "Replica(s) failed to execute read",
        RequestError::WriteFailure { .. } => "Replica(s) failed to execute write",
        RequestError::FunctionFailure { .. } => "User Defined Function failure",
        RequestError::Syntax(_) => "Syntax error in CQL query",
        RequestError::Unauthorized(_) => "Unauthorized",
        RequestError::Invalid(_) => "Invalid query",
        RequestError::Config(_) => "Query invalid because of configuration issue",
        RequestError::AlreadyExists { .. } => "Item already exists",
        RequestError::Unprepared(_) => "Prepared statement not found",
    }
}

/// Formats the error's fields as the contents of a Python dictionary.
fn info(error: &RequestError, causes: &[(String, FailureCause)]) -> Option<String> {
    Some(match error {
        RequestError::Unavailable {
            level,
            required,
            alive,
            ..
        } => format!(
            "'required_replicas': {required}, 'alive_replicas': {alive}, 'consistency': '{level}'"
        ),
        RequestError::WriteTimeout {
            level,
            received,
            block_for,
            write_type,
        } => format!(
            "'received_responses': {received}, 'required_responses': {block_for}, \
             'consistency': '{level}', 'write_type': '{write_type}'"
        ),
        RequestError::ConditionalTimeout {
            level,
            received,
            block_for,
            contentions: _,
            is_applied: _,
        }
        | RequestError::ConditionalUnknown {
            level,
            received,
            block_for,
            ticket: _,
        } => format!(
            "'received_responses': {received}, 'required_responses': {block_for}, \
             'consistency': '{level}', 'write_type': 'CAS'"
        ),
        RequestError::ReadTimeout {
            level,
            received,
            block_for,
            data_present,
        } => format!(
            "'received_responses': {received}, 'required_responses': {block_for}, \
             'consistency': '{level}', 'data_retrieved': {}",
            python_bool(*data_present)
        ),
        RequestError::ReadFailure {
            level,
            received,
            block_for,
            data_present,
            failures,
        } => format!(
            "'received_responses': {received}, 'required_responses': {block_for}, \
             'consistency': '{level}', 'data_retrieved': {}, {}",
            python_bool(*data_present),
            failure_map(failures, causes)
        ),
        RequestError::WriteFailure {
            level,
            received,
            block_for,
            write_type,
            failures,
        } => format!(
            "'received_responses': {received}, 'required_responses': {block_for}, \
             'consistency': '{level}', 'write_type': '{write_type}', {}",
            failure_map(failures, causes)
        ),
        RequestError::FunctionFailure {
            keyspace,
            function,
            argument_types,
            ..
        } => {
            let types: Vec<String> = argument_types.iter().map(|t| format!("'{t}'")).collect();
            format!(
                "'keyspace': '{keyspace}', 'function': '{function}', 'arg_types': [{}]",
                types.join(", ")
            )
        }
        _ => return None,
    })
}

fn failure_map(failures: &[(String, FailureReason)], causes: &[(String, FailureCause)]) -> String {
    let each: Vec<String> = failures
        .iter()
        .map(|(address, reason)| {
            let code = match causes.iter().find(|(other, _)| other == address) {
                Some((_, cause)) => *cause as u16,
                None => *reason as u16,
            };
            format!("'{address}': '{code:#06x}'")
        })
        .collect();
    format!(
        "'failures': {}, 'error_code_map': {{{}}}",
        failures.len(),
        each.join(", ")
    )
}

const fn python_bool(value: bool) -> &'static str {
    if value { "True" } else { "False" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_client::{ConsistencyLevel, WriteType};

    fn check(error: RequestError, expected: &str) {
        assert_eq!(describe(&error.into()), expected);
    }

    #[test]
    fn server_errors_are_formatted_as_in_cqlsh() {
        check(
            RequestError::Invalid("unconfigured table t".to_owned()),
            r#"InvalidRequest: Error from server: code=2200 [Invalid query] message="unconfigured table t""#,
        );
        check(
            RequestError::Syntax("line 1:0 no viable alternative at input 'X' ([X]...)".to_owned()),
            "SyntaxException: line 1:0 no viable alternative at input 'X' ([X]...)",
        );
        check(
            RequestError::AlreadyExists {
                keyspace: "shop".to_owned(),
                table: Some("carts".to_owned()),
            },
            "AlreadyExists: Table 'shop.carts' already exists",
        );
    }

    #[test]
    fn consistency_errors_include_replica_counts() {
        check(
            RequestError::Unavailable {
                level: ConsistencyLevel::Quorum,
                required: 2,
                alive: 1,
                datacenter: None,
            },
            "Unavailable: Error from server: code=1000 [Unavailable exception] \
             message=\"Cannot achieve consistency level QUORUM\" \
             info={'required_replicas': 2, 'alive_replicas': 1, 'consistency': 'QUORUM'}",
        );
        check(
            RequestError::WriteTimeout {
                level: ConsistencyLevel::All,
                received: 2,
                block_for: 3,
                write_type: WriteType::Simple,
            },
            "WriteTimeout: Error from server: code=1100 [Coordinator node timed out waiting for \
             replica nodes' responses] message=\"Operation timed out - received only 2 responses.\" \
             info={'received_responses': 2, 'required_responses': 3, 'consistency': 'ALL', \
             'write_type': 'SIMPLE'}",
        );
        check(
            RequestError::ReadFailure {
                level: ConsistencyLevel::One,
                received: 0,
                block_for: 1,
                data_present: false,
                failures: vec![("127.0.0.1:7000".to_owned(), FailureReason::NodeDown)],
            },
            "ReadFailure: Error from server: code=1300 [Replica(s) failed to execute read] \
             message=\"Operation failed - received 0 responses and 1 failures: NODE_DOWN from \
             /127.0.0.1:7000\" info={'received_responses': 0, 'required_responses': 1, \
             'consistency': 'ONE', 'data_retrieved': False, 'failures': 1, \
             'error_code_map': {'127.0.0.1:7000': '0x0005'}}",
        );
    }

    #[test]
    fn error_code_map_has_the_code_of_a_cause() {
        let error = RequestError::WriteFailure {
            level: ConsistencyLevel::All,
            received: 0,
            block_for: 2,
            write_type: WriteType::Simple,
            failures: vec![
                ("a".to_owned(), FailureReason::Unknown),
                ("b".to_owned(), FailureReason::NodeDown),
            ],
        };
        let causes = [("a".to_owned(), FailureCause::Overloaded)];
        let text = describe_with_causes(&error.into(), &causes);
        assert!(text.ends_with("{'a': '0x0101', 'b': '0x0005'}}"), "{text}");
    }

    #[test]
    fn only_connection_and_output_errors_are_fatal() {
        let refused = ClientError::NoHostAvailable {
            tried: vec![("a:1".to_owned(), "refused".to_owned())],
        };
        let connection = ShellError::Connection(refused);
        assert_eq!(
            connection.to_string(),
            "Connection error: NoHostAvailable: no host available: a:1 (refused)"
        );
        assert_eq!((connection.is_fatal(), connection.exit_code()), (true, 1));
        let command = ShellError::command("no");
        assert_eq!((command.is_fatal(), command.exit_code()), (false, 2));
        let pipe = ShellError::Output(io::ErrorKind::BrokenPipe.into());
        assert_eq!((pipe.is_fatal(), pipe.exit_code()), (true, 0));
    }
}
