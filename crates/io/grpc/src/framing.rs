//! Reads and writes the length-prefixed messages of streaming calls.
//!
//! Tonic's buffers keep the size of their largest message until the call ends, so idle sessions would occupy memory
//! outside the clients' budget. These buffers are replaced after a large message. The admission layer and the service
//! pass the bodies around tonic in a [`RawBody`].

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{Stream, StreamExt};
use http::HeaderMap;
use http_body::Frame;
use http_body_util::BodyExt;
use prost::Message;
use quorate_types::sync::lock;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::{Code, Status};

/// Size of the prefix of a message: a compression flag and the length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// Maximum size of a response message. As on the native protocol, it holds the largest result.
pub(crate) const RESPONSE_BYTES_MAX: usize = quorate_request::RESULT_BYTES_MAX;
/// The initial capacity of a buffer.
const BUFFER_BYTES: usize = 8 << 10;
/// Responses that are ready are joined until they reach this size.
const BATCH_BYTES: usize = 32 << 10;
/// A buffer is not reused after it has held a larger message or batch.
const KEPT_BYTES_MAX: usize = 2 * BATCH_BYTES;

/// The extension of a request or response that holds its real body.
#[derive(Clone)]
pub(crate) struct RawBody(Arc<Mutex<Body>>);

impl RawBody {
    pub(crate) fn new(body: Body) -> Self {
        Self(Arc::new(Mutex::new(body)))
    }

    pub(crate) fn into_body(self) -> Body {
        std::mem::take(&mut lock(&self.0))
    }
}

/// Removes the first `length` bytes. If they are many, their memory is freed with the result.
fn split_front(buffer: &mut BytesMut, length: usize) -> Bytes {
    let front = buffer.split_to(length).freeze();
    if length > KEPT_BYTES_MAX {
        let rest = std::mem::replace(buffer, BytesMut::with_capacity(BUFFER_BYTES));
        buffer.extend_from_slice(&rest);
    }
    front
}

/// The reader of a request body, whose message lengths the admission layer has checked.
pub(crate) struct MessageReader {
    body: Body,
    buffer: BytesMut,
}

impl MessageReader {
    pub(crate) fn new(body: Body) -> Self {
        Self {
            body,
            buffer: BytesMut::with_capacity(BUFFER_BYTES),
        }
    }

    /// Returns the next message undecoded, or `None` if the client has ended or cancelled the call. It is
    /// cancellation-safe.
    pub(crate) async fn message(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(Some(message));
            }
            match self
                .body
                .frame()
                .await
                .map(|frame| frame.map(Frame::into_data))
            {
                Some(Ok(Ok(data))) => self.buffer.extend_from_slice(&data),
                Some(Err(status)) if status.code() == Code::Cancelled => return Ok(None),
                Some(Err(status)) => return Err(status),
                _ if self.buffer.is_empty() => return Ok(None),
                _ => return Err(Status::internal("the request body ends within a message")),
            }
        }
    }

    fn buffered(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(&[flag, ref length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        if flag != 0 {
            return Err(Status::internal(
                "a message has the compression flag, but the call has no grpc-encoding",
            ));
        }
        let length = u32::from_be_bytes(*length) as usize;
        let missing = (PREFIX_BYTES + length).saturating_sub(self.buffer.len());
        if missing > 0 {
            if length > KEPT_BYTES_MAX && self.buffer.capacity() < PREFIX_BYTES + length {
                // The last frame can also hold the start of the next message.
                self.buffer.reserve(missing + KEPT_BYTES_MAX);
            }
            return Ok(None);
        }
        self.buffer.advance(PREFIX_BYTES);
        Ok(Some(split_front(&mut self.buffer, length)))
    }
}

/// A response body of the messages up to the first error, followed by the status in trailers.
pub(crate) struct MessageBody<S> {
    /// `None` after the last message.
    messages: Option<S>,
    buffer: BytesMut,
    /// `None` once it has been sent.
    status: Option<Status>,
}

impl<S> MessageBody<S> {
    pub(crate) fn new(messages: S) -> Self {
        Self {
            messages: Some(messages),
            buffer: BytesMut::with_capacity(BUFFER_BYTES),
            status: Some(Status::ok("")),
        }
    }
}

/// An item of a response body.
pub(crate) trait Outbound {
    /// Appends its bytes.
    fn append(&self, buffer: &mut BytesMut) -> Result<(), Status>;
}

impl<T: Message> Outbound for T {
    fn append(&self, buffer: &mut BytesMut) -> Result<(), Status> {
        let length = self.encoded_len();
        if length > RESPONSE_BYTES_MAX {
            return Err(Status::out_of_range(format!(
                "the response of {length} bytes is too large; the limit is {RESPONSE_BYTES_MAX} bytes"
            )));
        }
        buffer.reserve(PREFIX_BYTES + length);
        buffer.put_u8(0);
        buffer.put_u32(length as u32);
        // `encode` would compute the length again.
        self.encode_raw(buffer);
        Ok(())
    }
}

/// Consecutive bytes of a message that is already encoded, with its prefix.
pub(crate) struct Chunk(pub(crate) Vec<u8>);

impl Outbound for Chunk {
    fn append(&self, buffer: &mut BytesMut) -> Result<(), Status> {
        buffer.extend_from_slice(&self.0);
        Ok(())
    }
}

impl<T: Outbound, S: Stream<Item = Result<T, Status>> + Unpin> http_body::Body for MessageBody<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self {
            messages,
            buffer,
            status,
        } = self.get_mut();
        while buffer.len() < BATCH_BYTES
            && let Some(stream) = messages
        {
            match stream.poll_next_unpin(context) {
                Poll::Pending if buffer.is_empty() => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(None) => *messages = None,
                Poll::Ready(Some(next)) => {
                    if let Err(error) = next.and_then(|message| message.append(buffer)) {
                        (*messages, *status) = (None, Some(error));
                    }
                }
            }
        }
        if !buffer.is_empty() {
            let length = buffer.len();
            return Poll::Ready(Some(Ok(Frame::data(split_front(buffer, length)))));
        }
        Poll::Ready(status.take().map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers)?;
            Ok(Frame::trailers(trailers))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.status.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream;
    use http_body_util::StreamBody;

    fn reader(bytes: &[u8], frame_bytes: usize) -> MessageReader {
        let frames: Vec<Result<_, Status>> = bytes
            .chunks(frame_bytes)
            .map(|chunk| Ok(Frame::data(Bytes::copy_from_slice(chunk))))
            .collect();
        MessageReader::new(Body::new(StreamBody::new(stream::iter(frames))))
    }

    async fn encode(messages: Vec<Result<Bytes, Status>>) -> (Bytes, Code) {
        let body = MessageBody::new(stream::iter(messages))
            .collect()
            .await
            .unwrap();
        let code = Status::from_header_map(body.trailers().unwrap())
            .unwrap()
            .code();
        (body.to_bytes(), code)
    }

    async fn decoded(reader: &mut MessageReader) -> Result<Option<Bytes>, Status> {
        let message = reader.message().await?;
        message.map(quorate_proto::decode_request).transpose()
    }

    #[tokio::test]
    async fn messages_are_read_from_frames_of_any_size() {
        let messages = [3, 0, 100_000, 1, 40_000, 70_000].map(|size| Bytes::from(vec![7; size]));
        let (bytes, code) = encode(messages.clone().map(Ok).into()).await;
        assert_eq!(code, Code::Ok);
        for frame_bytes in [3, 16 << 10, bytes.len()] {
            let mut reader = reader(&bytes, frame_bytes);
            for expected in &messages {
                let message = decoded(&mut reader).await.unwrap().unwrap();
                assert_eq!(message, expected);
                assert!(message.len() < KEPT_BYTES_MAX || message.is_unique());
            }
            assert_eq!(decoded(&mut reader).await.unwrap(), None);
        }
    }

    #[tokio::test]
    async fn error_follows_the_messages_before_it() {
        let huge = Ok(Bytes::from(vec![0; RESPONSE_BYTES_MAX]));
        for (last, code) in [
            (Err(Status::aborted("")), Code::Aborted),
            (huge, Code::OutOfRange),
        ] {
            let body = encode(vec![Ok(Bytes::new()), last, Ok(Bytes::new())]).await;
            assert_eq!(body, (Bytes::from_static(&[0; PREFIX_BYTES]), code));
        }
    }

    #[tokio::test]
    async fn incomplete_compressed_and_malformed_messages_are_rejected() {
        for bytes in [
            &[0, 0][..],
            &[0, 0, 0, 0, 1],
            &[1, 0, 0, 0, 0],
            &[0, 0, 0, 0, 1, 0xff],
        ] {
            let error = decoded(&mut reader(bytes, 1)).await.unwrap_err();
            assert_eq!(error.code(), Code::Internal, "{bytes:?}");
        }
    }
}
