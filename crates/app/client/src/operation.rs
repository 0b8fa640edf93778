//! Idempotency keys for counter updates, lightweight transactions (LWTs) and transactions.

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
