//! The results of [`Client::send`](crate::Client::send): a response or a failure, each with its receipt.

use crate::session::SessionPosition;
use crate::{ClientError, DetailedReceipt, Outcome, QueryResult, convert, proto};
use quorate_types::RequestError;
use std::fmt;
use std::ops::Deref;

/// The response to a successful request. It dereferences to its [`QueryResult`].
#[derive(Debug, Clone)]
pub struct Response {
    result: QueryResult,
    receipt: Option<Box<DetailedReceipt>>,
}

impl Response {
    pub(crate) fn from_proto(
        mut response: proto::ExecuteResponse,
        position: Option<SessionPosition>,
    ) -> Result<Self, RequestError> {
        let receipt = response.receipt.take();
        let receipt = receipt
            .map(|receipt| Box::new(DetailedReceipt::from_proto(receipt, Outcome::Ok, position)));
        let mut result = convert::query_result(response)?;
        result.receipt = receipt.as_ref().map(|receipt| receipt.basic.clone());
        Ok(Self { result, receipt })
    }

    /// Returns the receipt, if one was requested. Schema changes and other statements that involve no
    /// replicas have none.
    pub fn receipt(&self) -> Option<&DetailedReceipt> {
        self.receipt.as_deref()
    }

    /// Returns the result.
    pub fn into_result(self) -> QueryResult {
        self.result
    }
}

impl Deref for Response {
    type Target = QueryResult;

    fn deref(&self) -> &QueryResult {
        &self.result
    }
}

impl From<Response> for QueryResult {
    fn from(response: Response) -> Self {
        response.result
    }
}

/// The error of a request, with its outcome and its receipt. It converts into [`ClientError`].
#[derive(Debug, Clone)]
pub struct Failure {
    error: ClientError,
    outcome: Outcome,
    receipt: Option<Box<DetailedReceipt>>,
}

impl Failure {
    pub(crate) fn new(
        error: ClientError,
        outcome: Outcome,
        receipt: Option<DetailedReceipt>,
    ) -> Self {
        Self {
            error,
            outcome,
            receipt: receipt.map(Box::new),
        }
    }

    /// Returns the error.
    pub const fn error(&self) -> &ClientError {
        &self.error
    }

    /// Returns [`Outcome::Failed`] if it is certain that no attempt of the request takes effect, and
    /// [`Outcome::Indeterminate`] otherwise.
    ///
    /// Request a receipt to get an exact answer for a write. Without one, the driver also reports
    /// errors such as `Invalid` and `Unavailable` as indeterminate.
    pub const fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns the receipt, if one was requested and a node sent one. After retries, it describes the
    /// first attempt that may take effect, or else the last one. Its outcome covers all attempts.
    pub fn receipt(&self) -> Option<&DetailedReceipt> {
        self.receipt.as_deref()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.error, f)
    }
}

impl std::error::Error for Failure {}

impl From<Failure> for ClientError {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

/// The outcome is indeterminate, because an error does not describe earlier attempts.
impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::new(error, Outcome::Indeterminate, None)
    }
}
