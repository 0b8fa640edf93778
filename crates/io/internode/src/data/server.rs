//! The server side of a data connection. One task runs all of the connection's requests
//! concurrently.

use super::admission::OptionalSlots;
use super::buffers::BufferRelease;
use super::compressed::{codec_if, receive};
use super::frame::Direction;
use super::{UNSENT_BYTES_MAX, frame, handshake};
use crate::error::AdmissionError;
use crate::limits::{IN_FLIGHT_MAX, MESSAGE_BYTES_MAX};
use crate::message::{Handler, PeerReply};
use crate::secret::Secret;
use crate::shutdown::Shutdown;
use bytes::BytesMut;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_net::{AcceptedConnection, SendProgress, poll_in_turn, send, when_woken};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Instant;
use tokio::io::AsyncWriteExt;
use tonic::transport::server::Connected;

/// Maximum number of replies encoded in one iteration of the connection's loop.
const REPLIES_AT_ONCE_MAX: usize = 512;
/// A shorter service time is not reported.
const REPORTED_MICROS_MIN: u64 = 10_000;

/// Performs the handshake, then serves requests until the connection closes or the listener stops.
pub(crate) async fn answer<H: Handler>(
    mut connection: AcceptedConnection<()>,
    handler: H,
    secret: Option<Secret>,
    optional_slots: OptionalSlots,
    shutdown: Shutdown,
) {
    let peer = connection.connect_info();
    let certificate = peer.certificate.as_ref();
    let mut slot = None;
    let opened = handshake::accept(
        &mut connection,
        secret.as_ref(),
        handler.datacenter(),
        |caller, is_optional| {
            handler.admit(caller, certificate)?;
            if is_optional {
                let taken = optional_slots.take(handler.peer_count());
                slot = Some(taken.ok_or(AdmissionError::NoSpareConnection)?);
            }
            let has_capacity = peer.permit.establish();
            has_capacity
                .then_some(())
                .ok_or(AdmissionError::TooManyConnections)
        },
    );
    let opened = tokio::select! {
        opened = opened => opened,
        () = shutdown.clone().grace() => return,
    };
    let accepted = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(AdmissionError::NoSpareConnection)) => return,
        Ok(Err(refusal)) => return peer.permit.log_rejection(refusal),
        Err(error) => return tracing::debug!(%error, "failed to open a data connection"),
    };
    let still_admitted = || handler.admit(&accepted.caller, certificate);
    let served = serve(connection, &handler, &accepted, still_admitted, shutdown);
    if let Err(error) = served.await {
        tracing::debug!(from = %accepted.caller.from, %error, "a data connection broke");
    }
    drop(slot);
}

async fn serve<H: Handler>(
    connection: AcceptedConnection<()>,
    handler: &H,
    accepted: &handshake::Accepted,
    still_admitted: impl Fn() -> Result<(), AdmissionError>,
    shutdown: Shutdown,
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(connection);
    let (mut received, mut ready) = (frame::read_buffer(), BytesMut::new());
    let (from, reply_bytes_max) = (accepted.caller.from, accepted.reply_bytes_max);
    let (mut compressor, mut decompressor) = codec_if(accepted.is_compressed, Direction::Replies);
    let mut buffers = BufferRelease::default();
    let mut sending = SendProgress::default();
    let mut shutdown = pin!(when_woken(shutdown.grace()));
    let mut in_flight = FuturesUnordered::new();
    let mut cluster = handler.cluster();
    // The clock is read once for each group of requests or replies.
    let opened = Instant::now();
    let clock = move || opened.elapsed().as_micros() as u64;
    let mut sends_trailers = false;
    loop {
        let owes = sending.owes(&ready);
        tokio::select! {
            biased;
            Some(answered) = in_flight.next(), if ready.len() < UNSENT_BYTES_MAX => {
                let (header, now) = (handler.header(), clock());
                sends_trailers = sends_trailers || handler.sends_trailers();
                let put = |(id, arrived, reply): (u64, u64, PeerReply), ready: &mut BytesMut| {
                    let micros = match now.saturating_sub(arrived) {
                        micros @ REPORTED_MICROS_MIN.. if sends_trailers => micros as u32,
                        _ => 0,
                    };
                    frame::put_reply_and_trailer(id, header, &reply, micros, reply_bytes_max, ready);
                };
                let start = ready.len();
                put(answered, &mut ready);
                let mut count = 1;
                while count < REPLIES_AT_ONCE_MAX
                    && ready.len() < UNSENT_BYTES_MAX
                    && let Some(Some(answered)) = in_flight.next().now_or_never()
                {
                    put(answered, &mut ready);
                    count += 1;
                }
                buffers.watch(&ready);
                if let Some(compressor) = &mut compressor {
                    compressor.compress(&mut ready, start);
                }
            }
            sent = send(&mut writer, &mut ready, &mut sending), if owes => {
                if sent? == 0 {
                    return Ok(());
                }
                if ready.is_empty() && ready.capacity() > 2 * UNSENT_BYTES_MAX {
                    ready = BytesMut::new();
                }
            }
            read = receive(&mut reader, decompressor.as_deref_mut(), &mut received),
                if in_flight.len() < IN_FLIGHT_MAX && ready.len() < UNSENT_BYTES_MAX =>
            {
                if !read? {
                    return Ok(());
                }
                buffers.watch(&received);
                if cluster != handler.cluster() {
                    cluster = handler.cluster();
                    still_admitted().map_err(io::Error::other)?;
                }
                let arrived = clock();
                while let Some(frame) = frame::take(&mut received, MESSAGE_BYTES_MAX).map_err(io::Error::other)? {
                    let decoded = frame::read_request(frame).map_err(io::Error::other)?;
                    in_flight.push(async move {
                        let (header, timeout) = (decoded.header, decoded.timeout);
                        let mut reply = pin!(handler.handle(from, header, timeout, decoded.request));
                        let reply = poll_fn(|context| poll_in_turn(reply.as_mut(), context));
                        (decoded.id, arrived, reply.await)
                    });
                }
            }
            () = buffers.due(), if buffers.is_scheduled() => buffers.release([&mut received, &mut ready]),
            () = &mut shutdown, if in_flight.is_empty() && !owes => return writer.shutdown().await,
        }
    }
}
