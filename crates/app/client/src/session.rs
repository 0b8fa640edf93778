//! Sessions: read-your-writes and monotonic reads at any consistency level.
//!
//! Each request carries a token that lists the replicas known to hold the session's data, and each
//! response extends it. `SessionState` merges the responses, which may arrive in any order.

use crate::attempts::Attempts;
use crate::executor::{Inner, Job};
use crate::{Client, ClientError, proto};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_types::RequestError;
use quorate_types::session::{SessionState, needs_whole_token};
use quorate_types::sync::lock;
use std::fmt;
use std::ops::Deref;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::time::Instant;
use uuid::Uuid;

/// A client whose reads include everything that it wrote or read before, even at `ONE`.
///
/// It dereferences to a [`Client`], all of whose requests run in the session. Clones belong to the same
/// session and may be used concurrently: a read includes the requests that succeeded before it was
/// sent. A session needs no connection and no state on the server, so create one for each user.
///
/// ```no_run
/// # async fn run(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
/// use quorate_client::ConsistencyLevel;
///
/// let session = client.session();
/// let insert = session.cql("INSERT INTO shop.carts (user, item) VALUES ('ada', 'tea')");
/// insert.consistency(ConsistencyLevel::One).execute().await?;
/// let cookie = session.token().to_string();
///
/// // Later, possibly in another process:
/// let session = client.resume_session(&cookie.parse()?);
/// let select = session.cql("SELECT item FROM shop.carts WHERE user = 'ada'");
/// let cart: Vec<(String,)> = select.consistency(ConsistencyLevel::One).fetch_all().await?;
/// assert!(!cart.is_empty());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Session {
    client: Client,
    shared: Arc<SharedSession>,
}

/// The state shared by all clones of a session.
#[derive(Debug)]
pub(crate) struct SharedSession {
    state: Mutex<SessionState>,
    /// A random ID for receipts. A resumed session gets a new one, because its counter starts again.
    id: Uuid,
    events: AtomicU64,
}

/// The position of a request in its session, for the offline checker. A request includes another one
/// if its `sent` is greater than the other's `received`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionPosition {
    pub(crate) id: Uuid,
    pub(crate) sent: u64,
    pub(crate) received: u64,
}

impl SharedSession {
    fn next_event(&self) -> u64 {
        self.events.fetch_add(1, Ordering::AcqRel)
    }
}

impl Client {
    /// Starts a session that shares this client's connections and defaults, including its consistency
    /// level.
    pub fn session(&self) -> Session {
        Session::new(self, SessionState::default())
    }

    /// Continues a session from its token. If the token is malformed or belongs to another cluster, the
    /// session's requests fail with `RequestError::Invalid`.
    pub fn resume_session(&self, token: &SessionToken) -> Session {
        Session::new(self, SessionState::resume(token.as_bytes()))
    }
}

impl Session {
    fn new(client: &Client, state: SessionState) -> Self {
        let shared = Arc::new(SharedSession {
            state: Mutex::new(state),
            id: Uuid::new_v4(),
            events: AtomicU64::new(0),
        });
        Self {
            client: client.in_session(Arc::clone(&shared)),
            shared,
        }
    }

    /// Returns a token that covers the requests that have succeeded so far, for
    /// [`Client::resume_session`].
    pub fn token(&self) -> SessionToken {
        SessionToken {
            bytes: lock(&self.shared.state).export(),
        }
    }
}

impl Deref for Session {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// The exported state of a [`Session`]. Its text form is URL-safe Base64. It grants no permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionToken {
    bytes: Bytes,
}

impl SessionToken {
    /// Creates a token from its binary form. A node validates it when it is used.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self {
            bytes: Bytes::copy_from_slice(bytes),
        }
    }

    /// Returns the binary form, which gRPC and the native protocol carry.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl fmt::Display for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(&self.bytes))
    }
}

impl FromStr for SessionToken {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, ClientError> {
        // Base64 encoders in other languages add padding by default.
        match URL_SAFE_NO_PAD.decode(text.trim().trim_end_matches('=')) {
            Ok(bytes) => Ok(Self {
                bytes: bytes.into(),
            }),
            Err(_) => Err(ClientError::InvalidArgument(
                "the session token is malformed: it is not URL-safe Base64".to_owned(),
            )),
        }
    }
}

impl Inner {
    /// Runs a job with the session's token, and adds the response's token to the session.
    pub(crate) async fn run_in_session(
        &self,
        session: &SharedSession,
        job: &mut Job<'_>,
        attempts: &mut Attempts,
    ) -> Result<(Response, Option<SessionPosition>), ClientError> {
        let (started, sent) = (Instant::now(), session.next_event());
        // A batch is routed by only one of its partitions.
        let is_single = matches!(job.request, Request::Execute(_));
        let mut partition = job.partition.filter(|_| is_single).map(|(_, token)| token);
        loop {
            let token = lock(&session.state).token_for(partition);
            if let Some(options) = job.options() {
                options.session_token = Some(token.clone());
            }
            match self.run(job, attempts).await.map(|response| *response) {
                Err(ClientError::Request(error))
                    if partition.is_some() && needs_whole_token(&error) =>
                {
                    partition = None;
                    job.timeout = job.timeout.saturating_sub(started.elapsed());
                }
                Ok(Response::Execute(response)) if !response.session_token.is_empty() => {
                    if let Err(error) = lock(&session.state).merge(&token, &response.session_token)
                    {
                        attempts.record_lost_response();
                        let message = format!(
                            "the request succeeded, but the driver cannot add it to the session: {error}"
                        );
                        return Err(RequestError::Protocol(message).into());
                    }
                    let position = SessionPosition {
                        id: session.id,
                        sent,
                        received: session.next_event(),
                    };
                    return Ok((Response::Execute(response), Some(position)));
                }
                other => return Ok((other?, None)),
            }
        }
    }
}
