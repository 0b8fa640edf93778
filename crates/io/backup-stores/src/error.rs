//! The error for a repository's settings and for the files that they name, and the text of request errors.

use quorate_net::read_config_file;
use std::path::Path;

/// A repository's settings are invalid. The text never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingsError(String);

pub(crate) fn invalid(problem: impl std::fmt::Display) -> SettingsError {
    SettingsError(problem.to_string())
}

/// Reads a key, credentials or certificate file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, SettingsError> {
    read_config_file(path)
        .map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))
}

/// Returns the text of a failed request, including its root cause.
pub(crate) fn describe(error: &object_store::Error) -> String {
    let text = match error {
        object_store::Error::Generic { source, .. }
        | object_store::Error::PermissionDenied { source, .. }
        | object_store::Error::Unauthenticated { source, .. } => source.to_string(),
        _ => error.to_string(),
    };
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    match causes.last().map(ToString::to_string) {
        Some(root) if !text.contains(&root) => format!("{text}: {root}"),
        _ => text,
    }
}
