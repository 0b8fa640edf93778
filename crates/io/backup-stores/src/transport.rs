//! Sends HTTP requests, and reports each piece of their bodies as progress.

use crate::link::Progress;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use reqwest::{Body, Url};

/// The size of the pieces of an upload. The connection takes another piece when its buffers have room.
const PIECE_BYTES: usize = 64 << 10;

/// An HTTP client that reports to the [`Progress`] of the calling task.
#[derive(Debug)]
pub(crate) struct Transport(pub(crate) reqwest::Client);

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let progress = Progress::current();
        let (head, body) = request.into_parts();
        let url = Url::parse(&head.uri.to_string())
            .map_err(|error| HttpError::new(HttpErrorKind::InvalidRequest, error))?;
        let mut request = reqwest::Request::new(head.method, url);
        *request.headers_mut() = head.headers;
        *request.body_mut() = Some(in_pieces(body, progress.clone()));
        let response = self.0.execute(request).await.map_err(classify)?;
        progress.advance();
        let (head, body) = http::Response::<Body>::from(response).into_parts();
        let body = body.map_err(classify).map_frame(move |frame| {
            progress.advance();
            frame
        });
        Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)))
    }
}

fn in_pieces(body: HttpRequestBody, progress: Progress) -> Body {
    // Only the contents of objects have another form, and their requests already have a Content-Length header.
    if let Some(bytes) = body.as_bytes() {
        return bytes.clone().into();
    }
    let pieces = body
        .into_data_stream()
        .map_ok(|bytes| stream::iter(split(bytes)).map(Ok::<_, HttpError>))
        .try_flatten()
        .inspect(move |_| progress.advance());
    Body::wrap_stream(pieces)
}

fn split(mut bytes: Bytes) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    while !bytes.is_empty() {
        pieces.push(bytes.split_to(PIECE_BYTES.min(bytes.len())));
    }
    pieces
}

/// `object_store` decides by the kind whether to repeat a request. Every request to a store is safe to repeat.
fn classify(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::InvalidRequest
    } else if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else if error.is_decode() {
        HttpErrorKind::Decode
    } else {
        HttpErrorKind::Request
    };
    HttpError::new(kind, error.without_url())
}
