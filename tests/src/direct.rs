//! A plain gRPC client for one node, without the driver's discovery, routing and retries.

use crate::proto;
use anyhow::Context;
use bytes::Bytes;
use prost::Message;
use proto::admin_client::AdminClient;
use proto::execute_request::Statement;
use proto::quorate_client::QuorateClient;
use proto::value::Kind;
use quorate_client::Access;
use std::time::Duration;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// Timeout of a call. It is long because tests run in parallel, and a node may get a tenth of a core.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The largest message that a node accepts.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// A channel that adds credentials to each call.
type Authorized = InterceptedService<Channel, Access>;

/// gRPC clients for the client and admin services of one node.
#[derive(Debug, Clone)]
pub struct Direct {
    /// The client service.
    pub service: QuorateClient<Authorized>,
    /// The admin service.
    pub admin: AdminClient<Authorized>,
    /// The underlying channel, which sends no credentials.
    pub channel: Channel,
}

/// The error of a failed request.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// The gRPC status code.
    pub status: tonic::Code,
    /// The gRPC status message.
    pub message: String,
    /// The error from the status details, if the node sent one.
    pub detail: Option<Box<proto::Error>>,
}

impl Refusal {
    /// Returns the native protocol's error code, or `None` if the node sent no details.
    pub fn code(&self) -> Option<u32> {
        self.detail.as_ref().map(|detail| detail.code)
    }

    /// Returns the error code, the number of required replicas, and the number that were alive or responded.
    pub fn numbers(&self) -> Option<(u32, u32, u32)> {
        let detail = self.detail.as_ref()?;
        Some((detail.code, detail.required, detail.received))
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.code() {
            Some(code) => write!(f, "{:?} {code:#06x}: {}", self.status, self.message),
            None => write!(f, "{:?}: {}", self.status, self.message),
        }
    }
}

impl std::error::Error for Refusal {}

impl From<tonic::Status> for Refusal {
    fn from(status: tonic::Status) -> Self {
        let details = proto::StatusDetails::decode(status.details()).ok();
        let any = details.and_then(|details| details.details.into_iter().next());
        let detail = any
            .filter(|any| any.type_url.ends_with("/quorate.v1.Error"))
            .and_then(|any| proto::Error::decode(any.value.as_slice()).ok());
        Self {
            status: status.code(),
            message: status.message().to_owned(),
            detail: detail.map(Box::new),
        }
    }
}

impl Direct {
    /// Returns a client for the node at `address`. It connects on the first call and reconnects after a
    /// failure.
    ///
    /// # Errors
    /// If `address` is invalid.
    pub fn new(address: &str, access: Access) -> anyhow::Result<Self> {
        let channel = access
            .endpoint(address)?
            .connect_timeout(TIMEOUT)
            .timeout(TIMEOUT)
            .tcp_nodelay(true)
            .connect_lazy();
        Ok(Self {
            service: QuorateClient::with_interceptor(channel.clone(), access.clone())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX),
            admin: AdminClient::with_interceptor(channel.clone(), access),
            channel,
        })
    }

    /// Executes a statement with positional values.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn execute(
        &self,
        cql: &str,
        values: Vec<proto::Value>,
        level: proto::Consistency,
    ) -> Result<proto::ExecuteResponse, Refusal> {
        let options = proto::Options {
            consistency: level.into(),
            ..proto::Options::default()
        };
        self.execute_with(cql, values, options).await
    }

    /// Executes a statement with the given options.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn execute_with(
        &self,
        cql: &str,
        values: Vec<proto::Value>,
        options: proto::Options,
    ) -> Result<proto::ExecuteResponse, Refusal> {
        self.send(proto::ExecuteRequest {
            statement: Some(Statement::Cql(cql.to_owned())),
            values,
            options: Some(options),
            ..proto::ExecuteRequest::default()
        })
        .await
    }

    /// Sends a request unchanged.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn send(
        &self,
        request: proto::ExecuteRequest,
    ) -> Result<proto::ExecuteResponse, Refusal> {
        let answer = self.service.clone().execute(request).await?;
        Ok(answer.into_inner())
    }

    /// Executes a SELECT and returns the rows of all its pages.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn read_all_pages(
        &self,
        cql: &str,
        level: proto::Consistency,
        page_size: u32,
    ) -> Result<Vec<Vec<proto::Value>>, Refusal> {
        let mut options = proto::Options {
            consistency: level.into(),
            page_size,
            ..proto::Options::default()
        };
        let mut every = Vec::new();
        loop {
            let response = self.execute_with(cql, Vec::new(), options.clone()).await?;
            let Some(proto::execute_response::Result::Rows(rows)) = response.result else {
                return Ok(every);
            };
            every.extend(rows.rows.into_iter().map(|row| row.values));
            if rows.paging_state.is_empty() {
                return Ok(every);
            }
            options.paging_state = rows.paging_state;
        }
    }

    /// Returns this node's current view of the topology and schema.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn snapshot(&self) -> anyhow::Result<proto::ClusterSnapshot> {
        let answer = self.service.clone().watch(proto::WatchRequest {}).await?;
        let first = answer.into_inner().message().await?;
        first.context("the node ended the stream")
    }

    /// Returns the status of all nodes as this node sees it.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn status(&self) -> anyhow::Result<proto::StatusResponse> {
        let request = proto::StatusRequest::default();
        Ok(self.admin.clone().status(request).await?.into_inner())
    }

    /// Returns the number of hints that this node stores for other nodes.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn pending_hints(&self) -> anyhow::Result<u64> {
        let request = proto::ListPendingHintsRequest {};
        let answer = self.admin.clone().list_pending_hints(request).await?;
        let targets = answer.into_inner().targets;
        Ok(targets.iter().map(|target| target.hints).sum())
    }
}

/// Returns the rows of a response, or no rows if it has another kind of result.
pub fn rows_of(response: proto::ExecuteResponse) -> Vec<Vec<proto::Value>> {
    match response.result {
        Some(proto::execute_response::Result::Rows(rows)) => {
            rows.rows.into_iter().map(|row| row.values).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns an integer bind value.
pub fn integer(number: impl Into<i64>) -> proto::Value {
    proto::Value {
        kind: Some(Kind::Integer(number.into())),
    }
}

/// Returns a text bind value.
pub fn text(text: impl Into<String>) -> proto::Value {
    proto::Value {
        kind: Some(Kind::Text(text.into())),
    }
}

/// Returns a bind value from bytes in the native protocol's encoding.
pub fn wire(bytes: impl Into<Bytes>) -> proto::Value {
    proto::Value {
        kind: Some(Kind::Wire(bytes.into())),
    }
}
