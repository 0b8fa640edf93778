//! Executes native protocol requests through the frontend, and converts the results to responses.

use crate::convert::{bound_value, prepared_of, schema_change, statement_id};
use crate::login::log_in;
use crate::outcome::ErrorForm;
use crate::payload::{APPLIED_KEY, PayloadOptions, SESSION_KEY};
use crate::receipt;
use crate::session::Session;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate_frame::{
    Batch, BatchKind, BatchQuery, QueryParameters, Request, RequestFrame, Response, ResponseFrame,
    Version,
};
use quorate_query::ResultSet;
use quorate_request::{
    Execute, Failure, Frontend, Operation, Options, Outcome, Reservation, Share, Statement,
};
use quorate_types::{NowInSeconds, RequestError, WriteTimestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// A response to the client.
pub(crate) enum Answer {
    /// A response other than rows.
    Frame(ResponseFrame),
    /// A result set, which is encoded without an intermediate copy.
    Rows(RowsAnswer),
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
    /// Returns an ERROR frame, with the receipt and the trace if the client asked for them.
    #[cold]
    fn of_failure(stream: i16, form: ErrorForm, failure: &Failure) -> Self {
        let receipt = failure.receipt.as_deref();
        let mut frame = ResponseFrame::new(stream, form.response(failure));
        frame.tracing_id = failure.tracing_id;
        frame.custom_payload = receipt.map(receipt::payload).unwrap_or_default();
        Self::Frame(frame)
    }

    /// Takes the response's memory reservation.
    pub(crate) fn take_held(&mut self) -> Reservation {
        match self {
            Self::Frame(_) => Reservation::default(),
            Self::Rows(rows) => std::mem::take(&mut rows.held),
        }
    }
}

/// The parts of a connection that its requests share, so that a request changes no node-wide reference count for them.
pub(crate) struct Caller<F> {
    pub(crate) frontend: F,
    pub(crate) session: Arc<Session>,
    pub(crate) share: Share,
}

/// The context in which one request is executed.
pub(crate) struct RequestContext<F> {
    pub(crate) caller: Arc<Caller<F>>,
    /// The memory that is reserved for the request's frame.
    pub(crate) message_bytes: usize,
    pub(crate) version: Version,
    /// Whether the client wants the request traced.
    pub(crate) tracing: bool,
    /// Whether the client asked for a receipt.
    pub(crate) wants_receipt: bool,
    /// The idempotency key of a counter update or an LWT.
    pub(crate) operation: Option<Operation>,
    pub(crate) payload: Option<Box<PayloadOptions>>,
}

impl<F: Frontend> RequestContext<F> {
    /// Executes a request. The future is built in place on the heap, because it is large and would
    /// otherwise be moved several times.
    pub(crate) fn answer(
        self,
        stream: i16,
        frame: RequestFrame,
    ) -> impl Future<Output = Answer> + use<F> {
        let form = ErrorForm::of(&frame);
        let work: BoxFuture<'static, _> = match frame.request {
            Request::Query { text, parameters } => {
                let statement = Ok(Statement::Text(text));
                Box::pin(self.execute(stream, statement, None, parameters))
            }
            Request::Execute {
                id,
                result_metadata_id,
                parameters,
            } => {
                let statement = statement_id(&id).map(Statement::Prepared);
                Box::pin(self.execute(stream, statement, result_metadata_id, parameters))
            }
            other => Box::pin(self.execute_other(stream, other)),
        };
        work.map(move |outcome| {
            outcome.unwrap_or_else(|failure| Answer::of_failure(stream, form, &failure))
        })
    }

    /// Executes the less frequent requests: PREPARE, BATCH and AUTH_RESPONSE.
    async fn execute_other(self, stream: i16, request: Request) -> Result<Answer, Failure> {
        match request {
            Request::Prepare { text, keyspace } => {
                let options = Options {
                    keyspace: keyspace.or_else(|| self.caller.session.keyspace()),
                    login: self.caller.session.login(),
                    share: Some(self.caller.share.for_request(self.message_bytes)),
                    trace: self.tracing,
                    client: Some(self.caller.session.address.ip()),
                    ..Options::default()
                };
                let prepared = self.caller.frontend.prepare(text, options).await?;
                let response = Response::Prepared(prepared_of(&prepared, self.version));
                let mut frame = ResponseFrame::new(stream, response);
                frame.tracing_id = prepared.tracing_id;
                Ok(Answer::Frame(frame))
            }
            Request::Batch(batch) => {
                let batch = self.batch(batch)?;
                let response = self.caller.frontend.batch_reported(batch).await?;
                Ok(self.result(stream, response, false, None))
            }
            Request::AuthResponse(token) => {
                let from = self.caller.session.address.ip();
                let login = log_in(&self.caller.frontend, token.as_deref(), from).await?;
                self.caller.session.log_in(login);
                Ok(Answer::Frame(ResponseFrame::new(
                    stream,
                    Response::AuthSuccess(None),
                )))
            }
            other => Err(RequestError::Server(format!(
                "internal error: unexpected {} message",
                other.opcode().name()
            ))
            .into()),
        }
    }

    fn execute(
        self,
        stream: i16,
        statement: Result<Statement, RequestError>,
        known_metadata: Option<Bytes>,
        parameters: QueryParameters,
    ) -> impl Future<Output = Result<Answer, Failure>> + use<F> {
        let skip_metadata = parameters.skip_metadata;
        let request = statement.and_then(|statement| self.execute_of(statement, parameters));
        async move {
            let response = self.caller.frontend.execute_reported(request?).await?;
            Ok(self.result(stream, response, skip_metadata, known_metadata))
        }
    }

    fn execute_of(
        &self,
        statement: Statement,
        parameters: QueryParameters,
    ) -> Result<Execute, RequestError> {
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
        Ok(Execute {
            statement,
            values: parameters.values.into_iter().map(bound_value).collect(),
            names: parameters.names,
            options: Options {
                page_size: Some(page_size),
                paging_state: parameters.paging_state,
                ..self.options(
                    parameters.consistency,
                    parameters.serial_consistency,
                    parameters.keyspace,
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
                batch.keyspace,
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
            keyspace: keyspace.or_else(|| self.caller.session.keyspace()),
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
        known_metadata: Option<Bytes>,
    ) -> Answer {
        if let Some(options) = &self.payload {
            response.warnings.extend(options.warning.clone());
        }
        let columns = response.columns;
        let receipt = response.receipt.filter(|_| self.wants_receipt);
        let mut custom_payload = receipt.as_deref().map(receipt::payload).unwrap_or_default();
        if let Some(token) = response.session_token {
            custom_payload.insert(SESSION_KEY.to_owned(), token);
        }
        if let Some(applied) = response.applied {
            custom_payload.insert(APPLIED_KEY.to_owned(), applied.to_string().into());
        }
        let result = match response.outcome {
            Outcome::Rows(result) => {
                let is_known = columns.is_some_and(|columns| {
                    known_metadata.is_some_and(|known| known == columns.id[..])
                });
                let new_metadata_id = columns
                    .filter(|_| self.version >= Version::V5 && !is_known)
                    .map(|columns| columns.id);
                // Version 4 cannot signal that the client's cached result metadata is stale.
                let is_certain = columns.is_some_and(|columns| !columns.have_changed);
                return Answer::Rows(RowsAnswer {
                    stream,
                    warnings: response.warnings,
                    result,
                    skip_metadata: skip_metadata && (is_certain || is_known),
                    new_metadata_id,
                    tracing_id: response.tracing_id,
                    custom_payload,
                    held: response.held,
                });
            }
            Outcome::Void => Response::Void,
            Outcome::SetKeyspace(keyspace) => {
                self.caller.session.use_keyspace(&keyspace);
                Response::SetKeyspace(keyspace)
            }
            Outcome::SchemaChange(change) => Response::SchemaChange(schema_change(&change)),
        };
        let mut frame = ResponseFrame::new(stream, result);
        // Version 3 has no warnings; the encoder leaves them out.
        frame.warnings = response.warnings;
        frame.tracing_id = response.tracing_id;
        frame.custom_payload = custom_payload;
        Answer::Frame(frame)
    }
}
