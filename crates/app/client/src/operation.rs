//! Idempotency keys for counter updates, lightweight transactions (LWTs) and transactions.

use crate::ClientError;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use uuid::Uuid;

/// An idempotency key. A counter update, a lightweight transaction, a transaction or a write to a transactional table
/// that carries one is applied at most once, however often it is sent.
///
/// Without a key, a lost response leaves the outcome unknown, and a retry may apply the request twice.
/// With a key, the driver retries until it knows the outcome or the request times out. After that, the
/// application can retry with the same key for at most five minutes.
///
/// ```no_run
/// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
/// use quorate_client::Operation;
///
/// let add = client.cql("UPDATE shop.visits SET count = count + 1 WHERE page = 'home'");
/// add.idempotency_key(Operation::new()).execute().await?;
///
/// let take = client.cql("INSERT INTO shop.names (name, owner) VALUES ('ada', 7) IF NOT EXISTS");
/// let is_taken = take.idempotency_key(Operation::new()).execute().await?.applied();
/// # let _ = is_taken;
/// # Ok(())
/// # }
/// ```
///
/// To retry after a restart, store the key's text before the first attempt, and parse it afterwards. A parsed key
/// counts as already sent. Once another process has used the text, do not make the first attempt with the original.
///
/// ```
/// use quorate_client::Operation;
///
/// let key = Operation::new();
/// let stored = key.to_string();
/// assert_eq!(stored.parse::<Operation>(), Ok(key));
/// ```
#[derive(Debug, Clone)]
pub struct Operation(Arc<OperationState>);

#[derive(Debug)]
struct OperationState {
    id: Uuid,
    is_sent: AtomicBool,
}

impl Operation {
    /// Creates a new key. Clones are the same key.
    #[expect(
        clippy::new_without_default,
        reason = "each is another one, a default would be the same"
    )]
    pub fn new() -> Self {
        let random = Uuid::new_v4();
        let mut node = random.as_bytes().last_chunk::<6>().copied();
        if let Some([first, ..]) = &mut node {
            // Set the multicast bit, so that the node ID cannot be a real MAC address.
            *first |= 1;
        }
        Self(Arc::new(OperationState {
            id: Uuid::now_v1(&node.unwrap_or_default()),
            is_sent: AtomicBool::new(false),
        }))
    }

    pub(crate) fn is_sent(&self) -> bool {
        self.0.is_sent.load(Ordering::Acquire)
    }

    /// Marks the key as sent. Returns its ID and whether it had been sent before.
    pub(crate) fn mark_sent(&self) -> (Uuid, bool) {
        (self.0.id, self.0.is_sent.swap(true, Ordering::AcqRel))
    }
}

impl PartialEq for Operation {
    fn eq(&self, other: &Self) -> bool {
        self.0.id == other.0.id
    }
}

impl Eq for Operation {}

/// Formats the key as a UUID with hyphens.
impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.id, f)
    }
}

impl FromStr for Operation {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, ClientError> {
        match Uuid::try_parse(text) {
            // An earlier process may have sent the key. Marking this attempt as the first would let it skip the
            // replicas that know of that one.
            Ok(id) if id.get_version_num() == 1 => Ok(Self(Arc::new(OperationState {
                id,
                is_sent: AtomicBool::new(true),
            }))),
            _ => Err(ClientError::InvalidArgument(
                "an idempotency key must be a time-based (version 1) UUID".to_owned(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsed_key_is_sent_as_a_retry() {
        let key = Operation::new();
        let parsed: Operation = key.to_string().parse().unwrap();
        let (id, is_repeated) = key.mark_sent();
        assert!(!is_repeated);
        assert_eq!(parsed.mark_sent(), (id, true));
    }

    #[test]
    fn only_time_based_uuids_are_keys() {
        for text in ["", "order-17", "550e8400-e29b-41d4-a716-446655440000"] {
            let error = text.parse::<Operation>().unwrap_err();
            assert!(error.to_string().contains("version 1"), "{text}: {error}");
        }
    }
}
