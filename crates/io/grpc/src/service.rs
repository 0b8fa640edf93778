//! The `Quorate` gRPC service: passes statements, sessions and cluster watches to the frontend.

use crate::admission::{Caller, Outgoing, Unsent, UnsentResponses};
use crate::framing::{MessageBody, MessageReader, Outbound, RawBody};
use crate::proto::quorate_server::Quorate;
use crate::values::{ValueFormat, decoded_bytes, parts_bytes};
use crate::{
    changes, consumers, convert, early_refusal, errors, load, login, proto, refusals, snapshot,
};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use prost::Message;
use quorate_coordinator::RequestOutcome;
use quorate_feed::FeedError;
use quorate_net::poll_in_turn;
use quorate_proto::{LOGIN_TIME_LEFT_HEADER, decode_request};
use quorate_request::{
    Explanation, FREE_BYTES, Failure, Frontend, Options, Reservation, ResponseThrottle, Share,
};
use quorate_types::{ConsistencyLevel, RequestError};
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

/// Maximum number of concurrent requests per session stream.
const SESSION_IN_FLIGHT_MAX: usize = 1_024;
/// Capacity of a session's response channel. The memory limit is always reached first.
const SESSION_RESPONSES_MAX: usize = 1 << 20;
/// Memory overhead of a response, in addition to its encoded size.
const RESPONSE_OVERHEAD_BYTES: usize = 256;
/// Interval at which a session under backpressure checks for free memory.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Delay between shutdown and closing the sessions. Clients were notified earlier, so requests in
/// transit arrive within it.
const SESSION_GRACE: Duration = Duration::from_millis(250);

pub(crate) struct Service<F> {
    pub(crate) frontend: F,
    pub(crate) build: String,
    /// Becomes true when the listener stops.
    pub(crate) stops: watch::Receiver<bool>,
}

/// Tonic's view of a stream of responses. The messages are in a [`RawBody`].
type ResponseStream<T> = stream::Empty<Result<T, Status>>;

/// Builds the response of a streaming call whose messages have the type `M`.
fn streaming_response<T: Outbound + Send + 'static, M>(
    mut outgoing: mpsc::Receiver<Outgoing<T>>,
) -> Response<ResponseStream<M>> {
    let reservations = UnsentResponses::default();
    let mut response = Response::new(stream::empty());
    response.extensions_mut().insert(reservations.clone());
    let messages =
        stream::poll_fn(move |context| outgoing.poll_recv(context)).map(move |(answer, unsent)| {
            reservations.add(unsent);
            answer
        });
    let body = Body::new(MessageBody::new(messages));
    response.extensions_mut().insert(RawBody::new(body));
    response
}

/// Returns the response to a call about a named consumer, and counts its error.
fn consumer_response<T>(
    frontend: &impl Frontend,
    caller: &Caller,
    reply: Result<T, FeedError>,
) -> Result<Response<T>, Status> {
    reply.map(Response::new).map_err(|error| {
        let client = Some(caller.connection.address);
        refusals::count_consumer_call(frontend, &error, caller.login.as_ref(), client);
        errors::feed_status(&error)
    })
}

/// Counts an error, unless the node has done so.
#[cold]
fn count_failure(frontend: &impl Frontend, caller: &Caller, failure: &Failure) {
    if !failure.is_counted {
        let client = Some(caller.connection.address);
        refusals::count(frontend, &failure.error, caller.login.as_ref(), client);
    }
}

/// Builds the response of a unary call.
fn unary_response<T>(
    frontend: &impl Frontend,
    outcome: Outcome<T>,
    caller: &Caller,
) -> Result<Response<T>, Status> {
    let (answer, held) = outcome.map_err(|failure| {
        count_failure(frontend, caller, &failure);
        errors::status_with_receipt(&failure)
    })?;
    let mut response = Response::new(answer);
    if held.bytes() > 0 {
        let reservations = UnsentResponses::default();
        reservations.add(caller.unsent(held));
        response.extensions_mut().insert(reservations);
    }
    Ok(response)
}

/// Runs `work` in its own task, so that it finishes even if the client disconnects and hints are
/// stored for slow replicas.
async fn run_detached<T: Send + 'static>(
    work: impl Future<Output = Result<Response<T>, Status>> + Send + 'static,
) -> Result<Response<T>, Status> {
    let broken = |_| {
        errors::status(&RequestError::Server(
            "internal error: the request was aborted".to_owned(),
        ))
    };
    tokio::spawn(work).await.map_err(broken)?
}

#[tonic::async_trait]
impl<F: Frontend> Quorate for Service<F> {
    type ExecuteStreamStream = ResponseStream<proto::ExecuteResponse>;
    type SessionStream = ResponseStream<proto::SessionResponse>;
    type ChangesStream = ResponseStream<proto::ChangesResponse>;
    type WatchStream = ResponseStream<proto::ClusterSnapshot>;

    // W1 receive.
    // R1 receive.
    // C1 receive.
    async fn execute(
        &self,
        request: Request<proto::ExecuteRequest>,
    ) -> Result<Response<proto::ExecuteResponse>, Status> {
        let caller = Caller::of(&request)?;
        let timeout = deadline_of(request.metadata());
        let frontend = self.frontend.clone();
        let work = async move {
            let outcome = execute(&frontend, request.into_inner(), &caller, timeout).await;
            let outcome = check_response_memory(outcome, &caller.share, |answer| answer.applied);
            unary_response(&frontend, outcome, &caller)
        };
        run_detached(work).await
    }

    async fn execute_stream(
        &self,
        request: Request<proto::ExecuteRequest>,
    ) -> Result<Response<Self::ExecuteStreamStream>, Status> {
        let caller = Caller::of(&request)?;
        let frontend = self.frontend.clone();
        let (pages, outgoing) = mpsc::channel(1);
        tokio::spawn(send_pages(frontend, request.into_inner(), caller, pages));
        Ok(streaming_response(outgoing))
    }

    async fn prepare(
        &self,
        request: Request<proto::PrepareRequest>,
    ) -> Result<Response<proto::PrepareResponse>, Status> {
        let caller = Caller::of(&request)?;
        let outcome = prepare(&self.frontend, request.into_inner(), &caller).await;
        unary_response(&self.frontend, outcome, &caller)
    }

    async fn execute_batch(
        &self,
        request: Request<proto::BatchRequest>,
    ) -> Result<Response<proto::ExecuteResponse>, Status> {
        let caller = Caller::of(&request)?;
        let timeout = deadline_of(request.metadata());
        let frontend = self.frontend.clone();
        let work = async move {
            let outcome = batch(&frontend, request.into_inner(), &caller, timeout).await;
            unary_response(&frontend, outcome, &caller)
        };
        run_detached(work).await
    }

    async fn load(
        &self,
        request: Request<proto::LoadRequest>,
    ) -> Result<Response<proto::LoadResponse>, Status> {
        let caller = Caller::of(&request)?;
        let timeout = deadline_of(request.metadata());
        let frontend = self.frontend.clone();
        let work = async move {
            let outcome = load_rows(&frontend, request.into_inner(), &caller, timeout).await;
            unary_response(&frontend, outcome, &caller)
        };
        run_detached(work).await
    }

    async fn session(
        &self,
        mut request: Request<Streaming<proto::SessionRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut caller = Caller::of(&request)?;
        // A session outlives the trace that opened it, so each request carries its own context.
        caller.traceparent = None;
        let body = request.extensions_mut().remove::<RawBody>();
        let body = body.ok_or_else(|| Status::internal("internal error: the call has no body"))?;
        let (responses, outgoing) = mpsc::channel(SESSION_RESPONSES_MAX);
        let time_left = login::time_left(&self.frontend, caller.login.as_ref());
        tokio::spawn(serve_session(
            self.frontend.clone(),
            caller,
            MessageReader::new(body.into_body()),
            responses,
            self.stops.clone(),
        ));
        let mut response = streaming_response(outgoing);
        if let Some(left) = time_left {
            // With this, a driver can move to a new session before this one ends under its requests.
            let millis = left.as_millis() as u64;
            response
                .metadata_mut()
                .insert(LOGIN_TIME_LEFT_HEADER, millis.into());
        }
        Ok(response)
    }

    async fn changes(
        &self,
        request: Request<proto::ChangesRequest>,
    ) -> Result<Response<Self::ChangesStream>, Status> {
        let caller = Caller::of(&request)?;
        let (pages, outgoing) = mpsc::channel(1);
        tokio::spawn(changes::serve(
            self.frontend.clone(),
            request.into_inner(),
            caller,
            pages,
            self.stops.clone(),
        ));
        Ok(streaming_response(outgoing))
    }

    async fn sync_consumer(
        &self,
        request: Request<proto::SyncConsumerRequest>,
    ) -> Result<Response<proto::SyncConsumerResponse>, Status> {
        let caller = Caller::of(&request)?;
        let reply = consumers::sync(&self.frontend, request.into_inner(), &caller).await;
        consumer_response(&self.frontend, &caller, reply)
    }

    async fn list_consumers(
        &self,
        request: Request<proto::ListConsumersRequest>,
    ) -> Result<Response<proto::ListConsumersResponse>, Status> {
        let caller = Caller::of(&request)?;
        let reply = consumers::list(&self.frontend, request.into_inner(), &caller).await;
        consumer_response(&self.frontend, &caller, reply)
    }

    async fn alter_consumer(
        &self,
        request: Request<proto::AlterConsumerRequest>,
    ) -> Result<Response<proto::Void>, Status> {
        let caller = Caller::of(&request)?;
        let reply = consumers::alter(&self.frontend, request.into_inner(), &caller).await;
        consumer_response(&self.frontend, &caller, reply)
    }

    async fn watch(
        &self,
        request: Request<proto::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = Caller::of(&request)?;
        let (frontend, build) = (self.frontend.clone(), self.build.clone());
        let mut stops = self.stops.clone();
        let (snapshots, outgoing) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut seen = 0;
            let mut expiry = pin!(login::expiry(login::time_left(
                &frontend,
                caller.login.as_ref()
            )));
            loop {
                let permit = tokio::select! {
                    permit = snapshots.reserve() => permit,
                    _ = stops.wait_for(|stops| *stops) => return,
                };
                let Ok(permit) = permit else {
                    return;
                };
                seen = tokio::select! {
                    now = frontend.changed(seen) => now,
                    _ = stops.wait_for(|stops| *stops) => return,
                    () = snapshots.closed() => return,
                    () = &mut expiry => {
                        permit.send((Err(login::expired()), Unsent::default()));
                        return;
                    }
                };
                let snapshot = snapshot::of(&frontend, &build);
                // This sees metadata that is at least as new as the snapshot.
                let from = caller.connection.address.ip();
                if let Err(error) = login::check_login(&frontend, caller.login.as_ref(), from) {
                    permit.send((Err(errors::status(&error)), Unsent::default()));
                    return;
                }
                let mut held = caller.share.nothing();
                held.count(snapshot.encoded_len());
                permit.send((Ok(snapshot), caller.unsent(held)));
            }
        });
        Ok(streaming_response(outgoing))
    }
}

/// Parses the `grpc-timeout` header.
fn deadline_of(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count.saturating_mul(3600))),
        "M" => Some(Duration::from_secs(count.saturating_mul(60))),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

/// A response with its memory reservation, or an error.
type Outcome<T> = Result<(T, Reservation), Failure>;

/// Reserves memory for a request in its connection's share: its encoded size and the `overhead` of its decoded form.
fn reserve(
    caller: &Caller,
    request: &impl Message,
    overhead: usize,
) -> Result<Reservation, RequestError> {
    Ok(caller.share.hold(request.encoded_len() + overhead)?)
}

#[expect(clippy::result_large_err, reason = "the response is larger still")]
async fn execute<F: Frontend>(
    frontend: &F,
    request: proto::ExecuteRequest,
    caller: &Caller,
    timeout: Option<Duration>,
) -> Outcome<proto::ExecuteResponse> {
    let held = reserve(
        caller,
        &request,
        decoded_bytes(&request.values) + size_of_val(request.names.as_slice()),
    )?;
    let wanted = wants_receipt(&request);
    let format = ValueFormat::of(request.options.as_ref());
    let mut request = convert::execute(request, timeout)?;
    caller.complete(&mut request.options, &held);
    let level = request.options.consistency;
    let mut response = frontend.execute_reported(request).await?;
    if format != ValueFormat::Packed {
        reserve_parts(&mut response)
            .map_err(|error| result_failure(error, response.applied, level))?;
    }
    Ok(finish(response, wanted, format))
}

/// Returns the failure for a result that cannot be converted. If a transaction was `applied`, the error must not deny
/// that, or invite a retry.
#[cold]
fn result_failure(
    error: RequestError,
    applied: Option<bool>,
    level: Option<ConsistencyLevel>,
) -> Failure {
    if applied != Some(true) {
        return error.into();
    }
    let lost = RequestError::ConditionalTimeout {
        level: level.unwrap_or(ConsistencyLevel::Serial),
        received: 0,
        block_for: 0,
        contentions: 0,
        is_applied: true,
    };
    Failure {
        outcome: Some(RequestOutcome::Applied),
        explanation: Some(Box::new(Explanation::of_lost_result(&error))),
        ..lost.into()
    }
}

/// Reserves memory for converting a result with more parts than fit into an ordinary page. Only the results of reads
/// and transactions have a reservation.
fn reserve_parts(response: &mut quorate_request::Response) -> Result<(), RequestError> {
    const PAGE_PARTS_BYTES: usize = 16 << 20;
    if response.held.bytes() > FREE_BYTES
        && let quorate_request::Outcome::Rows(rows) = &response.outcome
    {
        let excess = parts_bytes(rows).saturating_sub(PAGE_PARTS_BYTES);
        response.held.resize(response.held.bytes() + excess)?;
    }
    Ok(())
}

fn finish(
    mut response: quorate_request::Response,
    wanted: bool,
    format: ValueFormat,
) -> (proto::ExecuteResponse, Reservation) {
    let held = std::mem::take(&mut response.held);
    (convert::response(response, wanted, format), held)
}

/// Fails a large result if it does not fit beside the connection's unread responses. Small results
/// always pass, so that a slow stream does not block other calls on the connection. So do those of
/// transactions that were `applied`, because `Overloaded` would make the client repeat them.
#[expect(clippy::result_large_err, reason = "the response is larger still")]
fn check_response_memory<T>(
    outcome: Outcome<T>,
    share: &Share,
    applied: impl FnOnce(&T) -> Option<bool>,
) -> Outcome<T> {
    let (answer, held) = outcome?;
    let (used, bytes_max) = (share.used(), share.bytes_max());
    if held.bytes() > FREE_BYTES
        && used > bytes_max
        && used > 2 * held.bytes()
        && applied(&answer) != Some(true)
    {
        return Err(RequestError::Overloaded(format!(
            "Unread responses on this connection hold {used} bytes of memory; read them before sending more requests"
        )).into());
    }
    Ok((answer, held))
}

/// Returns whether to send a receipt: on request, and always for EXPLAIN CONSISTENCY, whose result
/// is the receipt.
fn wants_receipt(request: &proto::ExecuteRequest) -> bool {
    let explains = match &request.statement {
        Some(proto::execute_request::Statement::Cql(text)) => {
            let mut words = text.split_whitespace();
            words
                .next()
                .is_some_and(|word| word.eq_ignore_ascii_case("explain"))
        }
        Some(proto::execute_request::Statement::PreparedId(_)) | None => false,
    };
    explains
        || request
            .options
            .as_ref()
            .is_some_and(|options| options.receipt)
}

#[expect(clippy::result_large_err, reason = "the response is larger still")]
async fn prepare<F: Frontend>(
    frontend: &F,
    request: proto::PrepareRequest,
    caller: &Caller,
) -> Outcome<proto::PrepareResponse> {
    let held = reserve(caller, &request, 0)?;
    let keyspace = (!request.keyspace.is_empty()).then_some(request.keyspace);
    let mut options = Options {
        keyspace,
        ..Options::default()
    };
    caller.complete(&mut options, &held);
    let prepared = frontend
        .prepare(request.cql, options)
        .await
        .map_err(Failure::counted)?;
    Ok((convert::prepared(&prepared), held))
}

#[expect(clippy::result_large_err, reason = "the response is larger still")]
async fn batch<F: Frontend>(
    frontend: &F,
    request: proto::BatchRequest,
    caller: &Caller,
    timeout: Option<Duration>,
) -> Outcome<proto::ExecuteResponse> {
    let decoded = request
        .statements
        .iter()
        .map(|statement| size_of_val(statement) + decoded_bytes(&statement.values))
        .sum();
    let held = reserve(caller, &request, decoded)?;
    let wanted = request
        .options
        .as_ref()
        .is_some_and(|options| options.receipt);
    let format = ValueFormat::of(request.options.as_ref());
    let mut request = convert::batch(request, timeout)?;
    caller.complete(&mut request.options, &held);
    Ok(finish(
        frontend.batch_reported(request).await?,
        wanted,
        format,
    ))
}

#[expect(clippy::result_large_err, reason = "the response is larger still")]
async fn load_rows<F: Frontend>(
    frontend: &F,
    request: proto::LoadRequest,
    caller: &Caller,
    timeout: Option<Duration>,
) -> Outcome<proto::LoadResponse> {
    let mut held = reserve(caller, &request, 0)?;
    let mut request = load::request(request, timeout)?;
    caller.complete(&mut request.options, &held);
    let response = load::response(frontend.load_rows(request).await?);
    held.count(RESPONSE_OVERHEAD_BYTES + response.encoded_len());
    Ok((response, held))
}

/// Runs a statement page after page; ends with the last page or the first error.
async fn send_pages<F: Frontend>(
    frontend: F,
    mut request: proto::ExecuteRequest,
    caller: Caller,
    pages: mpsc::Sender<Outgoing<proto::ExecuteResponse>>,
) {
    // Fetch only one page ahead, so that a stream that is being read is never rejected for another
    // stream's memory.
    while let Ok(permit) = pages.reserve().await {
        let outcome = execute(&frontend, request.clone(), &caller, None).await;
        let (page, held) = match outcome {
            Ok((page, held)) => (Ok(page), held),
            Err(failure) => {
                count_failure(&frontend, &caller, &failure);
                (
                    Err(errors::status_with_receipt(&failure)),
                    Reservation::default(),
                )
            }
        };
        let next = match &page {
            Ok(proto::ExecuteResponse {
                result: Some(proto::execute_response::Result::Rows(rows)),
                ..
            }) => rows.paging_state.clone(),
            Ok(proto::ExecuteResponse {
                result: Some(proto::execute_response::Result::PackedRows(rows)),
                ..
            }) => rows.paging_state.clone(),
            Ok(_) | Err(_) => bytes::Bytes::new(),
        };
        if let Ok(page) = &page
            && !page.session_token.is_empty()
        {
            // The last page's token must cover the earlier pages too.
            let options = request.options.get_or_insert_default();
            options.session_token = Some(page.session_token.clone());
        }
        permit.send((page, caller.unsent(held)));
        if next.is_empty() {
            return;
        }
        request.options.get_or_insert_default().paging_state = next;
    }
}

/// Runs the requests of one session concurrently, in one task.
async fn serve_session<F: Frontend>(
    frontend: F,
    caller: Caller,
    mut requests: MessageReader,
    responses: mpsc::Sender<Outgoing<Box<proto::SessionResponse>>>,
    mut stops: watch::Receiver<bool>,
) {
    let time_left = login::time_left(&frontend, caller.login.as_ref());
    // Completes with the error that ends the session, or without one at shutdown.
    let mut ending = pin!(async {
        let shutdown = async {
            // An error means that the listener has been dropped.
            let _ = stops.wait_for(|stops| *stops).await;
            sleep(SESSION_GRACE).await;
        };
        if let Some(left) = time_left {
            let stopped = tokio::time::timeout(left, shutdown).await;
            return stopped.is_err().then(login::expired);
        }
        shutdown.await;
        None
    });
    let mut pace = ResponseThrottle::new(caller.share.clone());
    let mut in_flight = FuturesUnordered::new();
    let mut open = true;
    let mut broken = None;
    while open || !in_flight.is_empty() {
        // A session that holds no memory itself is not blocked by other calls on the connection.
        let is_free = in_flight.is_empty() && responses.capacity() == SESSION_RESPONSES_MAX;
        let has_capacity = is_free
            || (in_flight.len() < SESSION_IN_FLIGHT_MAX
                && pace.has_capacity_beside(in_flight.len()));
        let ready = tokio::select! {
            received = requests.message(), if open && has_capacity => {
                let refusal = match &received {
                    Ok(Some(message)) => early_refusal::of_message(caller.share.backlog(), message),
                    _ => None,
                };
                if let Some((id, failure)) = refusal {
                    caller.connection.count_request();
                    Some(session_response(&frontend, &caller, id, Err(failure)))
                } else {
                    let is_received = received.is_ok();
                    match received.and_then(|message| message.map(decode_request).transpose()) {
                        Ok(Some(request)) => {
                            caller.connection.count_request();
                            in_flight.push(answer(&frontend, &caller, request));
                        }
                        Ok(None) => open = false,
                        Err(status) => {
                            // The admission layer counts the messages that it refuses.
                            if is_received {
                                let error = RequestError::Protocol(status.message().to_owned());
                                count_failure(&frontend, &caller, &error.into());
                            }
                            broken = Some(status);
                            open = false;
                        }
                    }
                    None
                }
            }
            // Polling an empty set completes at once, so without the guard this loop would spin.
            response = in_flight.next(), if !in_flight.is_empty() => response,
            // There is no notification when the client reads a response, so poll.
            () = sleep(MEMORY_POLL_INTERVAL), if open && !has_capacity => None,
            // Finish started requests even if the client has disconnected, so that hints are stored
            // for slow replicas.
            () = responses.closed(), if open => {
                open = false;
                None
            }
            status = &mut ending, if in_flight.is_empty() => {
                broken = status;
                break;
            }
        };
        let mut next = ready;
        while let Some((response, held)) = next {
            pace.note(held.bytes());
            // An error means that the client has disconnected.
            let _ = responses.try_send((Ok(response), caller.unsent(held)));
            next = in_flight.next().now_or_never().flatten();
        }
    }
    if let Some(status) = broken {
        let _ = responses.try_send((Err(status), Unsent::default()));
    }
}

/// A response in a session, with its memory reservation. It is boxed, because it is large and passes through several
/// queues.
type SessionAnswer = (Box<proto::SessionResponse>, Reservation);

/// Returns the future of a request in a session. It is built on the heap, because the set of requests in flight would
/// copy it twice.
#[inline]
fn answer<F: Frontend>(
    frontend: &F,
    caller: &Caller,
    request: proto::SessionRequest,
) -> impl Future<Output = SessionAnswer> {
    let space = Box::new_uninit();
    let state = Box::write(space, run_in_session(frontend, caller, request));
    let mut state = Box::into_pin(state);
    poll_fn(move |context| poll_in_turn(state.as_mut(), context))
}

async fn run_in_session<F: Frontend>(
    frontend: &F,
    caller: &Caller,
    request: proto::SessionRequest,
) -> SessionAnswer {
    use proto::session_request::Request as Kind;
    use proto::session_response::Response as Answer;
    let outcome = match request.request {
        Some(Kind::Execute(request)) => execute(frontend, request, caller, None)
            .await
            .map(|(response, held)| (Answer::Execute(response), held)),
        // The others are boxed, so that they do not enlarge the future of every request.
        Some(Kind::Prepare(request)) => Box::pin(prepare(frontend, request, caller))
            .await
            .map(|(response, held)| (Answer::Prepare(response), held)),
        Some(Kind::Batch(request)) => Box::pin(batch(frontend, request, caller, None))
            .await
            .map(|(response, held)| (Answer::Execute(response), held)),
        Some(Kind::Load(request)) => Box::pin(load_rows(frontend, request, caller, None))
            .await
            .map(|(response, _)| (Answer::Load(response), Reservation::default())),
        None => {
            Err(RequestError::Protocol("the session message contains no request".to_owned()).into())
        }
    };
    let outcome = check_response_memory(outcome, &caller.share, |answer| match answer {
        Answer::Execute(response) => response.applied,
        _ => None,
    });
    session_response(frontend, caller, request.id, outcome)
}

/// Builds the response to one request of a session, with the reservation for its memory.
#[inline]
fn session_response(
    frontend: &impl Frontend,
    caller: &Caller,
    id: u64,
    outcome: Outcome<proto::session_response::Response>,
) -> SessionAnswer {
    use proto::session_response::Response as Answer;
    let (response, held) = outcome.unwrap_or_else(|failure| {
        count_failure(frontend, caller, &failure);
        let error = Answer::Error(errors::detail_with_receipt(&failure));
        (error, Reservation::default())
    });
    let response = Box::new(proto::SessionResponse {
        id,
        response: Some(response),
    });
    if held.bytes() > 0 {
        return (response, held);
    }
    // Account for small responses too, because there can be very many.
    let mut small = caller.share.nothing();
    small.count(RESPONSE_OVERHEAD_BYTES + response.encoded_len());
    (response, small)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::Memory;

    #[test]
    fn unread_responses_do_not_fail_an_applied_transaction() {
        let share = Memory::new(64 << 20).share();
        let mut unread = share.nothing();
        unread.count(2 * share.bytes_max());
        for applied in [None, Some(false), Some(true)] {
            let mut held = share.nothing();
            held.count(2 * FREE_BYTES);
            let outcome = check_response_memory(Ok((applied, held)), &share, |answer| *answer);
            let error = outcome.err().map(|failure| failure.error.code());
            assert_eq!(error, (applied != Some(true)).then_some(0x1001));
        }
    }

    #[test]
    fn transaction_whose_result_cannot_be_converted_is_reported_as_applied() {
        let error = RequestError::Overloaded("no memory".to_owned());
        assert_eq!(result_failure(error.clone(), None, None).error, error);
        let failure = result_failure(error, Some(true), None);
        assert_eq!(failure.outcome, Some(RequestOutcome::Applied));
        assert_eq!(failure.error.name(), "WriteTimeout");
        assert!(failure.message().ends_with("no memory"));
    }
}
