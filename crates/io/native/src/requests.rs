//! Decodes native protocol requests, executes them through the frontend, and converts the results to responses.
//!
//! A request is small while it waits ([`Arrival`]) and when it has ended ([`Completed`]). In between, its state stays in
//! one allocation, and its large parts are passed by reference.

use crate::convert::{self, bound_value, prepared_of, schema_change, statement_id};
use crate::login::log_in;
use crate::outcome::ErrorForm;
use crate::payload::{self, APPLIED_KEY, PayloadOptions, SESSION_KEY};
use crate::session::Session;
use crate::{operation, receipt};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use quorate_frame::{
    Batch, BatchKind, BatchQuery, Header, QueryParameters, Request, RequestFrame, Response,
    ResponseFrame, Version, decode_request,
};
use quorate_query::ResultSet;
use quorate_request::{
    Execute, Failure, Frontend, Glimpse, Operation, Options, Outcome, Refusal, Reservation, Share,
    Statement,
};
use quorate_types::{NowInSeconds, RequestError, WriteTimestamp};
use std::collections::{BTreeMap, VecDeque};
use std::mem::{replace, take};
use std::sync::Arc;
use std::time::Instant;
use uuid::Uuid;

/// A response to the client.
pub(crate) enum Answer {
    /// A result without rows, warnings or reports, on this stream.
    Void(i16),
    /// Any other response without rows.
    Frame(Box<ResponseFrame>),
    /// A result set, which is encoded without an intermediate copy.
    Rows(Box<RowsAnswer>),
}

/// A result set, with the options for encoding it and its metadata.
pub(crate) struct RowsAnswer {
    pub(crate) stream: i16,
    pub(crate) warnings: Vec<String>,
    pub(crate) result: ResultSet,
    pub(crate) skip_metadata: bool,
    pub(crate) new_metadata_id: Option<[u8; 16]>,
    pub(crate) tracing_id: Option<Uuid>,
    pub(crate) custom_payload: BTreeMap<String, Bytes>,
    pub(crate) held: Reservation,
}

impl Answer {
    /// Returns a response without warnings or reports.
    pub(crate) fn plain(stream: i16, response: Response) -> Self {
        Self::Frame(Box::new(ResponseFrame::new(stream, response)))
    }

    /// Returns an ERROR frame, with the receipt and the trace if the client asked for them.
    #[cold]
    fn of_failure(stream: i16, form: ErrorForm, failure: &Failure) -> Self {
        let receipt = failure.receipt.as_deref();
        let mut frame = ResponseFrame::new(stream, form.response(failure));
        frame.tracing_id = failure.tracing_id;
        frame.custom_payload = receipt.map_or_default(receipt::payload);
        Self::Frame(Box::new(frame))
    }

    /// Takes the response's memory reservation.
    pub(crate) fn take_held(&mut self) -> Reservation {
        match self {
            Self::Void(_) | Self::Frame(_) => Reservation::default(),
            Self::Rows(rows) => take(&mut rows.held),
        }
    }
}

/// The parts of a connection that its requests share, so that a request changes no node-wide reference count for them.
pub(crate) struct Caller<F> {
    pub(crate) frontend: F,
    pub(crate) session: Arc<Session>,
    pub(crate) share: Share,
}

impl<F: Frontend> Caller<F> {
    /// Counts an error that the executor has not seen.
    pub(crate) fn count_refusal(&self, error: &RequestError) {
        self.count_refusals(error, Glimpse::default(), 1);
    }

    /// Counts the same error for several requests.
    #[cold]
    pub(crate) fn count_refusals(&self, error: &RequestError, request: Glimpse, count: u64) {
        self.frontend.count_refusal(Refusal {
            error,
            login: self.session.login().as_ref(),
            client: Some(self.session.address.ip()),
            request,
            count,
        });
    }
}

/// A request that has been received, but not decoded.
pub(crate) struct Arrival<F> {
    pub(crate) caller: Arc<Caller<F>>,
    pub(crate) version: Version,
    /// The session's keyspace when the request arrived. A later `USE` may run before the request does.
    pub(crate) keyspace: Option<Arc<str>>,
    /// The request's position among those of its connection.
    pub(crate) number: u64,
    /// The decompressed frame.
    pub(crate) frame: (Header, Bytes),
    /// The reservation for the frame.
    pub(crate) held: Reservation,
    /// The end of the first turn of its connection in which the request did not start.
    pub(crate) waits_since: Option<Instant>,
}

/// Notes the time in the requests that have not started in their first turn. Those that complete at once fill no other
/// queue, so only this time shows their backlog.
pub(crate) fn note_waiting<F>(arrived: &mut VecDeque<Arrival<F>>) {
    let (mut now, newest_first) = (None, arrived.iter_mut().rev());
    for request in newest_first.take_while(|request| request.waits_since.is_none()) {
        request.waits_since = Some(*now.get_or_insert_with(Instant::now));
    }
}

/// A completed request.
pub(crate) struct Completed {
    pub(crate) answer: Answer,
    /// The decompressed request frame, kept for retrying a postponed read.
    pub(crate) frame: (Header, Bytes),
    /// The keyspace in which that read must run again.
    pub(crate) keyspace: Option<Arc<str>>,
}

impl<F: Frontend> IntoFuture for Arrival<F> {
    type Output = Completed;
    type IntoFuture = BoxFuture<'static, Completed>;

    fn into_future(self) -> Self::IntoFuture {
        // `Box::pin` would build the whole future on the stack and copy it.
        let space = Box::new_uninit();
        let state = Box::write(space, self.run());
        Box::into_pin(state)
    }
}

impl<F: Frontend> Arrival<F> {
    #[inline]
    async fn run(self) -> Completed {
        let (header, body) = self.frame;
        let stream = header.stream;
        let mut decoded = decode_request(self.version, &header, body.clone());
        let answer = match &mut decoded {
            Ok(frame) => {
                let mut context = RequestContext {
                    caller: self.caller,
                    message_bytes: self.held.bytes(),
                    version: self.version,
                    keyspace: self.keyspace.as_deref(),
                    number: self.number,
                    waited_millis: self
                        .waits_since
                        .map_or(0, |since| since.elapsed().as_millis() as u32),
                    tracing: frame.tracing,
                    wants_receipt: false,
                    operation: None,
                    payload: None,
                };
                context.answer(stream, frame).await
            }
            Err(violation) => {
                let error = RequestError::from(violation.clone());
                self.caller.count_refusal(&error);
                Answer::plain(stream, convert::error(&error))
            }
        };
        drop(self.held);
        Completed {
            answer,
            frame: (header, body),
            keyspace: self.keyspace,
        }
    }
}

/// The context in which one request is executed.
struct RequestContext<'a, F> {
    caller: Arc<Caller<F>>,
    /// The memory that is reserved for the request's frame.
    message_bytes: usize,
    version: Version,
    /// The session's keyspace when the request arrived.
    keyspace: Option<&'a str>,
    number: u64,
    waited_millis: u32,
    /// Whether the client wants the request traced.
    tracing: bool,
    /// Whether the client asked for a receipt.
    wants_receipt: bool,
    /// The idempotency key of a counter update or an LWT.
    operation: Option<Operation>,
    payload: Option<Box<PayloadOptions>>,
}

impl<F: Frontend> RequestContext<'_, F> {
    /// Executes a request, and takes the parts of `frame` that it needs.
    async fn answer(&mut self, stream: i16, frame: &mut RequestFrame) -> Answer {
        let form = ErrorForm::of(frame);
        if !frame.custom_payload.is_empty()
            && let Err(error) = self.read_payload(&frame.custom_payload)
        {
            return self.failed(stream, form, &Failure::from(error));
        }
        let (statement, known_metadata, parameters) = match &mut frame.request {
            Request::Query { text, parameters } => {
                (Ok(Statement::Text(take(text))), None, parameters)
            }
            Request::Execute {
                id,
                result_metadata_id,
                parameters,
            } => {
                let statement = statement_id(id).map(Statement::Prepared);
                (statement, result_metadata_id.as_deref(), parameters)
            }
            other => {
                let request = replace(other, Request::Options);
                let answer = Box::pin(self.execute_other(stream, request)).await;
                return answer.unwrap_or_else(|failure| self.failed(stream, form, &failure));
            }
        };
        let request = match self.execute_of(statement, parameters) {
            Ok(request) => request,
            Err(error) => return self.failed(stream, form, &Failure::from(error)),
        };
        match self.caller.frontend.execute_reported(request).await {
            Ok(response) => self.result(stream, response, parameters.skip_metadata, known_metadata),
            Err(failure) => self.failed(stream, form, &failure),
        }
    }

    /// Returns the response to a failed request, and counts its error if the node has not.
    #[cold]
    fn failed(&self, stream: i16, form: ErrorForm, failure: &Failure) -> Answer {
        if !failure.is_counted {
            self.caller.count_refusal(&failure.error);
        }
        Answer::of_failure(stream, form, failure)
    }

    fn read_payload(&mut self, entries: &BTreeMap<String, Bytes>) -> Result<(), RequestError> {
        self.wants_receipt = entries.contains_key(receipt::KEY);
        self.operation = operation::of_payload(entries)?;
        self.payload = payload::options_of(entries)?;
        Ok(())
    }

    /// Executes the less frequent requests: PREPARE, BATCH and AUTH_RESPONSE.
    #[expect(clippy::result_large_err, reason = "the response is larger still")]
    async fn execute_other(&self, stream: i16, request: Request) -> Result<Answer, Failure> {
        match request {
            Request::Prepare { text, keyspace } => {
                let options = Options {
                    keyspace: keyspace.or_else(|| self.keyspace_at_start()),
                    login: self.caller.session.login(),
                    share: Some(self.caller.share.for_request(self.message_bytes)),
                    trace: self.tracing,
                    client: Some(self.caller.session.address.ip()),
                    ..Options::default()
                };
                let prepared = self
                    .caller
                    .frontend
                    .prepare(text, options)
                    .await
                    .map_err(Failure::counted)?;
                let response = Response::Prepared(prepared_of(&prepared, self.version));
                let mut frame = ResponseFrame::new(stream, response);
                frame.tracing_id = prepared.tracing_id;
                Ok(Answer::Frame(Box::new(frame)))
            }
            Request::Batch(batch) => {
                let batch = self.batch(batch)?;
                let response = self.caller.frontend.batch_reported(batch).await?;
                Ok(self.result(stream, response, false, None))
            }
            Request::AuthResponse(token) => {
                let from = self.caller.session.address.ip();
                let login = log_in(&self.caller.frontend, token.as_deref(), from).await?;
                let counted = self.caller.frontend.admit_connection(&login)?;
                self.caller.session.count_for_role(counted);
                self.caller.session.log_in(login);
                Ok(Answer::plain(stream, Response::AuthSuccess(None)))
            }
            other => Err(RequestError::Server(format!(
                "internal error: unexpected {} message",
                other.opcode().name()
            ))
            .into()),
        }
    }

    /// Returns the keyspace of a PREPARE or BATCH. Unlike other requests, they see a preceding `USE` of their own burst.
    fn keyspace_at_start(&self) -> Option<String> {
        let newer = self.caller.session.keyspace_set_before(self.number);
        newer.as_deref().or(self.keyspace).map(str::to_owned)
    }

    fn execute_of(
        &self,
        statement: Result<Statement, RequestError>,
        parameters: &mut QueryParameters,
    ) -> Result<Execute, RequestError> {
        let statement = statement?;
        let page_size = match parameters.page_size {
            // Without a page size, the result is not paged.
            None => u32::MAX,
            Some(0) => {
                return Err(RequestError::Protocol(
                    "The page size cannot be 0".to_owned(),
                ));
            }
            Some(size) => u32::try_from(size).unwrap_or(u32::MAX),
        };
        let values = take(&mut parameters.values);
        Ok(Execute {
            statement,
            values: values.into_iter().map(bound_value).collect(),
            names: parameters.names.take(),
            options: Options {
                page_size: Some(page_size),
                paging_state: parameters.paging_state.take(),
                ..self.options(
                    parameters.consistency,
                    parameters.serial_consistency,
                    parameters.keyspace.take(),
                    parameters.timestamp,
                    parameters.now_in_seconds,
                )?
            },
        })
    }

    fn batch(&self, batch: Batch) -> Result<quorate_request::Batch, RequestError> {
        let kind = match batch.kind {
            BatchKind::Logged => quorate_query::BatchKind::Logged,
            BatchKind::Unlogged => quorate_query::BatchKind::Unlogged,
            BatchKind::Counter => quorate_query::BatchKind::Counter,
        };
        let statements = batch.statements.into_iter().map(|entry| {
            let statement = match entry.statement {
                BatchQuery::Text(text) => Statement::Text(text),
                BatchQuery::Prepared(id) => Statement::Prepared(statement_id(&id)?),
            };
            let values = entry.values.into_iter().map(bound_value).collect();
            Ok((statement, values))
        });
        Ok(quorate_request::Batch {
            kind,
            statements: statements.collect::<Result<_, RequestError>>()?,
            options: self.options(
                batch.consistency,
                batch.serial_consistency,
                batch.keyspace.or_else(|| self.keyspace_at_start()),
                batch.timestamp,
                batch.now_in_seconds,
            )?,
        })
    }

    fn options(
        &self,
        consistency: quorate_types::ConsistencyLevel,
        serial_consistency: Option<quorate_types::ConsistencyLevel>,
        keyspace: Option<String>,
        timestamp: Option<i64>,
        now_in_seconds: Option<i32>,
    ) -> Result<Options, RequestError> {
        let timestamp = timestamp.map(WriteTimestamp::new).transpose();
        let now = now_in_seconds.map(|now| {
            u32::try_from(now).map(NowInSeconds).map_err(|_| {
                RequestError::Invalid(format!("Invalid value {now} for now_in_seconds"))
            })
        });
        let payload = self.payload.as_deref();
        Ok(Options {
            consistency: Some(consistency),
            serial_consistency,
            keyspace: keyspace.or_else(|| self.keyspace.map(str::to_owned)),
            timestamp: timestamp.map_err(|error| RequestError::Invalid(error.to_string()))?,
            now: now.transpose()?,
            caches_result_metadata: true,
            accepts_encoded_rows: true,
            trace: self.tracing,
            receipt: self.wants_receipt,
            operation: self.operation,
            max_staleness: payload.and_then(|options| options.max_staleness),
            session_token: payload.and_then(|options| options.session_token.clone()),
            marker_digest: 0,
            waited_millis: self.waited_millis,
            traceparent: payload.and_then(|options| options.traceparent.map(Box::new)),
            client: Some(self.caller.session.address.ip()),
            login: self.caller.session.login(),
            share: Some(self.caller.share.for_request(self.message_bytes)),
            ..Options::default()
        })
    }

    fn result(
        &self,
        stream: i16,
        mut response: quorate_request::Response,
        skip_metadata: bool,
        known_metadata: Option<&[u8]>,
    ) -> Answer {
        if let Some(options) = &self.payload {
            response.warnings.extend(options.warning.clone());
        }
        let columns = response.columns;
        let receipt = response.receipt.filter(|_| self.wants_receipt);
        let mut custom_payload = receipt.as_deref().map_or_default(receipt::payload);
        if let Some(token) = response.session_token {
            custom_payload.insert(SESSION_KEY.to_owned(), token);
        }
        if let Some(applied) = response.applied {
            custom_payload.insert(APPLIED_KEY.to_owned(), applied.to_string().into());
        }
        let result = match response.outcome {
            Outcome::Rows(result) => {
                let is_known =
                    columns.is_some_and(|columns| known_metadata == Some(columns.id.as_slice()));
                let new_metadata_id = columns
                    .filter(|_| self.version >= Version::V5 && !is_known)
                    .map(|columns| columns.id);
                // Version 4 cannot signal that the client's cached result metadata is stale.
                let is_certain = columns.is_some_and(|columns| !columns.have_changed);
                let space = Box::new_uninit();
                let rows = RowsAnswer {
                    stream,
                    warnings: response.warnings,
                    result,
                    skip_metadata: skip_metadata && (is_certain || is_known),
                    new_metadata_id,
                    tracing_id: response.tracing_id,
                    custom_payload,
                    held: response.held,
                };
                return Answer::Rows(Box::write(space, rows));
            }
            Outcome::Void
                if response.warnings.is_empty()
                    && response.tracing_id.is_none()
                    && custom_payload.is_empty() =>
            {
                return Answer::Void(stream);
            }
            Outcome::Void => Response::Void,
            Outcome::SetKeyspace(keyspace) => {
                self.caller.session.use_keyspace(&keyspace, self.number);
                Response::SetKeyspace(keyspace)
            }
            Outcome::SchemaChange(change) => Response::SchemaChange(schema_change(&change)),
        };
        let mut frame = ResponseFrame::new(stream, result);
        // Version 3 has no warnings; the encoder leaves them out.
        frame.warnings = response.warnings;
        frame.tracing_id = response.tracing_id;
        frame.custom_payload = custom_payload;
        Answer::Frame(Box::new(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The connection and its executor move both several times.
    #[test]
    fn waiting_and_completed_requests_are_small() {
        assert!(size_of::<Arrival<()>>() <= 128);
        assert!(size_of::<Completed>() <= 80);
    }
}
