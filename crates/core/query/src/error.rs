//! Constructors for the errors that this crate returns.

use quorate_cluster::Refused;
use quorate_types::RequestError;
use quorate_value::InvalidValue;

/// Returns the error for an invalid statement or value.
pub(crate) fn invalid(message: impl Into<String>) -> RequestError {
    RequestError::Invalid(message.into())
}

/// Returns the error for bytes or text that are not a valid value of their type.
pub(crate) fn of_value(error: InvalidValue) -> RequestError {
    RequestError::Invalid(error.0)
}

/// Returns the error for valid CQL that is not implemented. Such a feature is rejected by name, never executed
/// partially.
pub(crate) fn unsupported(what: &str, thing: impl std::fmt::Display) -> RequestError {
    RequestError::Invalid(format!("This {what} is not supported yet: {thing}"))
}

/// Converts a rejected metadata transformation into a client error.
pub fn refused(refused: Refused) -> RequestError {
    match refused {
        Refused::AlreadyExists { keyspace, table } => {
            RequestError::AlreadyExists { keyspace, table }
        }
        Refused::Config(message) => RequestError::Config(message),
        Refused::Syntax(message) => RequestError::Syntax(message),
        Refused::Unauthorized(message) => RequestError::Unauthorized(message),
        Refused::SyntaxUnknownProperty(_) => RequestError::Syntax(refused.to_string()),
        Refused::NeedsDrain(_) => RequestError::Invalid(refused.to_string()),
        Refused::Invalid(message) | Refused::Node(message) => RequestError::Invalid(message),
    }
}
