//! The errors of a change stream.

use crate::error::of_status;
use crate::{ClientError, RequestError, proto};
use prost::Message;
use proto::error::FeedReason;
use std::time::Duration;
use tonic::{Code, Status};

/// The error that ends a [`ChangeStream`](crate::ChangeStream). The strings are the node's messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// Changes after the cursor or the start time are no longer kept, or the feed began after that time.
    #[error("{0}")]
    Expired(String),
    /// The cursor belongs to another table, or to an earlier feed of this one.
    #[error("{0}")]
    ForeignCursor(String),
    /// The feed's log has lost data, and no longer matches the cursor.
    #[error("{0}")]
    Diverged(String),
    /// The text is not a cursor.
    #[error("{0}")]
    MalformedCursor(String),
    /// The table has no change feed.
    #[error("{0}")]
    NoFeed(String),
    /// The [member](crate::ConsumerMember) has lost its streams, and its unacknowledged events are delivered again.
    #[error("{0}")]
    LeaseLost(String),
    /// All attempts within the [retry timeout](crate::Changes::retry_timeout) failed. The last cursor is still valid.
    #[error("the change feed has been unavailable for {} s: {cause}", duration.as_secs())]
    Stalled {
        /// The time since the first failure.
        duration: Duration,
        /// The last error that a node returned, or else the last connection error.
        cause: ClientError,
    },
    /// Any other error, such as a missing table or permission.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl ChangeError {
    /// Returns whether the consumer has missed changes for good. A mirror must then be rebuilt with an initial scan.
    pub const fn is_position_lost(&self) -> bool {
        matches!(
            self,
            Self::Expired(_) | Self::ForeignCursor(_) | Self::Diverged(_)
        )
    }

    pub(super) fn from_status(status: &Status, address: &str) -> Self {
        let detail = proto::StatusDetails::decode(status.details())
            .ok()
            .and_then(|status| proto::Error::decode(&*status.details.first()?.value).ok());
        let error = match (detail, status.code()) {
            (Some(detail), _) => match detail.feed_reason() {
                FeedReason::Expired => return Self::Expired(detail.message),
                FeedReason::ForeignCursor => return Self::ForeignCursor(detail.message),
                FeedReason::Diverged => return Self::Diverged(detail.message),
                FeedReason::MalformedCursor => return Self::MalformedCursor(detail.message),
                FeedReason::NoFeed => return Self::NoFeed(detail.message),
                FeedReason::LeaseLost => return Self::LeaseLost(detail.message),
                FeedReason::Unspecified => detail.into(),
            },
            (None, Code::Unauthenticated) => {
                RequestError::Authentication(status.message().to_owned())
            }
            (None, Code::Unimplemented) => {
                return Self::NoFeed(format!(
                    "the node at {address} runs a release without change feeds; upgrade all nodes"
                ));
            }
            (None, _) => return Self::broken(address, of_status(status)),
        };
        Self::Client(error.into())
    }

    pub(super) fn broken(address: &str, message: String) -> Self {
        Self::Client(ClientError::Transport {
            address: address.to_owned(),
            message,
        })
    }
}

/// Returns whether another attempt may succeed.
pub(super) const fn is_transient(error: &ClientError) -> bool {
    !matches!(
        error,
        ClientError::Closed
            | ClientError::InvalidArgument(_)
            | ClientError::Request(
                RequestError::Protocol(_)
                    | RequestError::Syntax(_)
                    | RequestError::Invalid(_)
                    | RequestError::Config(_)
                    | RequestError::Unauthorized(_)
                    | RequestError::Authentication(_)
            )
    )
}
