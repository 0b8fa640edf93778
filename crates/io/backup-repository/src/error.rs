//! The errors of stores and repositories.

/// The failure of one request to a store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The object does not exist.
    #[error("it is missing")]
    NotFound,
    /// The object is in a storage class from which it cannot be read.
    #[error("it has been moved to an archive storage class, probably by a lifecycle rule")]
    Archived,
    /// The store is unreachable, slow or throttling. A write may still have happened.
    #[error("the store is unavailable: {0}")]
    Unavailable(String),
    /// The store has refused the request, for example because of wrong credentials or a full disk.
    #[error("{0}")]
    Refused(String),
}

/// The failure of an operation on a repository.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RepositoryError {
    /// A request to the store failed.
    #[error("cannot {action} {object} in the repository: {cause}")]
    Store {
        /// The verb of the request.
        action: &'static str,
        /// The object or directory.
        object: String,
        /// The store's error.
        cause: StoreError,
    },
    /// An object is not what was written.
    #[error("{object} in the repository is corrupt: {reason}")]
    Corrupt {
        /// The object.
        object: String,
        /// The check that failed.
        reason: String,
    },
    /// Pruning cannot tell which objects are in use (**BR2**).
    #[error(
        "{cause}; nothing can be pruned until you repair this manifest, or run `quorate admin backup delete {backup}`"
    )]
    UnreadableManifest {
        /// The backup, as `REPOSITORY/ID`.
        backup: String,
        /// The failure of the read.
        cause: Box<Self>,
    },
    /// The settings, keys or owner of the repository do not allow the operation.
    #[error("repository '{name}' {problem}")]
    Unusable {
        /// The repository's name.
        name: String,
        /// The rest of the sentence.
        problem: String,
    },
}

impl RepositoryError {
    /// Returns whether a retry may succeed without an operator's help.
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Store {
                cause: StoreError::Unavailable(_),
                ..
            }
        )
    }

    /// Returns whether one object is missing, archived or corrupt, while the store itself works.
    pub const fn is_bad_object(&self) -> bool {
        matches!(
            self,
            Self::Corrupt { .. }
                | Self::UnreadableManifest { .. }
                | Self::Store {
                    cause: StoreError::NotFound | StoreError::Archived,
                    ..
                }
        )
    }

    pub(crate) fn corrupt(object: &str, reason: impl std::fmt::Display) -> Self {
        Self::Corrupt {
            object: object.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// Returns a function that adds the request to a store's error.
pub(crate) fn failed_to(
    action: &'static str,
    object: &str,
) -> impl FnOnce(StoreError) -> RepositoryError {
    move |cause| RepositoryError::Store {
        action,
        object: object.to_owned(),
        cause,
    }
}
