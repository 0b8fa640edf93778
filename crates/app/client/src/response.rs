//! The results of a statement: a response or a failure, each with its receipt.

use crate::attempts::Explanation;
use crate::from_row::{at_most_one, check_empty_result, exactly_one, read_rows};
use crate::session::SessionPosition;
use crate::{
    ClientError, DetailedReceipt, FailureCause, FromRow, Operation, Outcome, QueryResult,
    RequestOptions, Value, convert, proto,
};
use quorate_types::RequestError;
use std::fmt;
use std::ops::Deref;

/// The response to a successful request. It dereferences to its [`QueryResult`].
#[derive(Debug, Clone)]
pub struct Response {
    result: QueryResult,
    transaction_applied: Option<bool>,
    /// One for each page.
    receipts: Vec<DetailedReceipt>,
}

impl Response {
    pub(crate) fn from_proto(
        mut response: proto::ExecuteResponse,
        position: Option<SessionPosition>,
    ) -> Result<Self, RequestError> {
        let receipt = response.receipt.take();
        let receipt =
            receipt.map(|receipt| DetailedReceipt::from_proto(receipt, Outcome::Ok, position));
        let transaction_applied = response.applied;
        let mut result = convert::query_result(response)?;
        result.receipt = receipt.as_ref().map(|receipt| receipt.basic.clone());
        Ok(Self {
            result,
            transaction_applied,
            receipts: receipt.into_iter().collect(),
        })
    }

    /// Adds the next page.
    pub(crate) fn append(&mut self, page: Self) {
        self.result.rows.extend(page.result.rows);
        self.result.warnings.extend(page.result.warnings);
        self.result.paging_state = page.result.paging_state;
        self.receipts.extend(page.receipts);
    }

    /// Returns false if the conditions of a lightweight transaction (LWT) or of a transaction did not hold, and true
    /// otherwise. If it is false for an LWT, the rows contain the current values.
    pub fn applied(&self) -> bool {
        if let Some(applied) = self.transaction_applied {
            return applied;
        }
        let is_conditional = self
            .columns
            .first()
            .is_some_and(|column| column.name == "[applied]");
        !is_conditional
            || self.first().and_then(|row| row.values().first()) == Some(&Value::Boolean(true))
    }

    /// For `BEGIN TRANSACTION`, returns whether its condition held, which is true if it has no `IF`. Returns `None` for
    /// other statements, except `EXPLAIN CONSISTENCY` of an LWT. The rows of a transaction are those of its `SELECT`,
    /// from before its writes.
    pub const fn transaction_applied(&self) -> Option<bool> {
        self.transaction_applied
    }

    /// Converts all rows.
    pub fn all<T: FromRow>(&self) -> Result<Vec<T>, ClientError> {
        if self.rows.is_empty() && self.paging_state.is_none() {
            check_empty_result::<T>(&self.columns)?;
        }
        let mut rows = Vec::with_capacity(self.rows.len());
        read_rows(&self.rows, &mut rows)?;
        Ok(rows)
    }

    /// Converts the only row. It is an error if there is none, or more than one.
    pub fn one<T: FromRow>(&self) -> Result<T, ClientError> {
        exactly_one(self.all()?)
    }

    /// Converts the only row, if there is one. It is an error if there are several.
    pub fn optional<T: FromRow>(&self) -> Result<Option<T>, ClientError> {
        at_most_one(self.all()?)
    }

    /// Returns the receipt of each page, if receipts were requested.
    pub fn receipts(&self) -> &[DetailedReceipt] {
        &self.receipts
    }

    /// Returns the receipt of the first page, if one was requested. Schema changes and other statements
    /// that involve no replicas have none.
    pub fn receipt(&self) -> Option<&DetailedReceipt> {
        self.receipts.first()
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
    details: Option<Box<FailureDetails>>,
}

/// The optional parts of a [`Failure`], which are boxed to keep results small.
#[derive(Debug, Clone)]
struct FailureDetails {
    receipt: Option<DetailedReceipt>,
    explanation: Option<Explanation>,
}

impl Failure {
    pub(crate) const fn new(error: ClientError, outcome: Outcome) -> Self {
        Self {
            error,
            outcome,
            details: None,
        }
    }

    pub(crate) fn with_details(
        mut self,
        receipt: Option<DetailedReceipt>,
        explanation: Option<Explanation>,
    ) -> Self {
        if receipt.is_some() || explanation.is_some() {
            self.details = Some(Box::new(FailureDetails {
                receipt,
                explanation,
            }));
        }
        self
    }

    /// Returns the failure of a request that was not sent. An earlier request with its key may still take effect.
    pub(crate) fn unsent(error: ClientError, options: &RequestOptions) -> Self {
        let is_repeated = options.operation.as_ref().is_some_and(Operation::is_sent);
        Self::new(
            error,
            if is_repeated {
                Outcome::Indeterminate
            } else {
                Outcome::Failed
            },
        )
    }

    /// Returns the failure to convert a result. Unless the request `reads`, it may have had an effect, which
    /// `is_applied` states for a transaction.
    pub(crate) fn of_result(error: ClientError, reads: bool, is_applied: Option<bool>) -> Self {
        let outcome = match is_applied {
            _ if reads => Outcome::Failed,
            Some(true) => Outcome::Applied,
            Some(false) => Outcome::Failed,
            None => Outcome::Indeterminate,
        };
        Self::new(error, outcome)
    }

    /// Returns the error.
    pub const fn error(&self) -> &ClientError {
        &self.error
    }

    /// Returns [`Outcome::Failed`] if it is certain that no attempt of the request takes effect, [`Outcome::Applied`] if
    /// one has taken effect, and [`Outcome::Indeterminate`] otherwise.
    ///
    /// Nodes before release 0.6.0 state the outcome only in a receipt. Without one, the driver then also reports errors
    /// such as `Invalid` and `Unavailable` as indeterminate.
    pub const fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns the receipt, if one was requested and a node sent one. After retries, it describes the
    /// first attempt that may take effect, or else the last one. Its outcome covers all attempts.
    pub fn receipt(&self) -> Option<&DetailedReceipt> {
        self.details.as_ref()?.receipt.as_ref()
    }

    /// Returns the node's explanation of an error with a fixed message, if it sent one. For example, it names the nodes
    /// that a `TRUNCATE` lacks. It is meant for people, and is also displayed after the error.
    pub fn explanation(&self) -> Option<&str> {
        self.details.as_ref()?.explanation.as_ref()?.text.as_deref()
    }

    /// Returns the address and the cause of each replica that the error lists with
    /// [`FailureReason::Unknown`](crate::FailureReason::Unknown). Nodes before release 0.6.0 send none.
    pub fn causes(&self) -> &[(String, FailureCause)] {
        match self.details.as_deref() {
            Some(FailureDetails {
                explanation: Some(explanation),
                ..
            }) => &explanation.causes,
            _ => &[],
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.explanation() {
            Some(explanation) => {
                let message = self.error.to_string();
                write!(f, "{}. {explanation}", message.trim_end_matches('.'))
            }
            None => fmt::Display::fmt(&self.error, f),
        }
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
        Self::new(error, Outcome::Indeterminate)
    }
}
