//! The HTTP/1.1 server for health probes and metrics. It runs on its own thread, so it responds
//! even when the node is overloaded.
//!
//! The caller of [`start`] supplies the content of the pages. Connections stay pending for their
//! whole life: new ones evict old ones ([`ConnectionLimiter`]), and each has ten seconds for its request.

use bytes::Bytes;
pub use http::StatusCode;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use http::{Method, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorate_net::{
    Connection, ConnectionLimiter, ConnectionPermit, Cores, HandshakeError, Identity, part,
};
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{io, net, thread};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime;

/// Time limit for a request and its response together.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The connection limit. A quarter of it applies to pending connections, which are the only kind
/// here.
const CONNECTIONS_MAX: usize = 256;
/// Size limit of the read buffer for a request.
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// The response to a plaintext client on a port that requires TLS.
const TLS_REQUIRED: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nTLS is required on this port\n";

/// The socket and TLS configuration of the HTTP server.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: net::TcpListener,
    /// The server's TLS identity, or `None` for plaintext.
    pub identity: Option<Identity>,
}

/// An HTTP response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The status code, which is all that probes check.
    pub status: StatusCode,
    /// The value of the `Content-Type` header.
    pub content_type: &'static str,
    /// The response body.
    pub text: String,
}

impl Page {
    /// Creates a plain text response.
    pub fn plain(status: StatusCode, text: impl Into<String>) -> Self {
        Self {
            status,
            content_type: "text/plain; charset=utf-8",
            text: text.into(),
        }
    }
}

/// A `GET` or `HEAD` request.
pub struct HttpRequest {
    /// The path, without the query string.
    pub path: String,
    /// The value of the `Authorization` header, if present.
    pub authorization: Option<String>,
    /// The client's address.
    pub from: IpAddr,
}

/// Starts a thread that serves requests with `show` until the process exits. `show` must not block.
///
/// # Errors
/// Fails if the thread or its runtime cannot be created.
pub fn start<P: Future<Output = Page> + Send>(
    listener: Listener,
    show: impl Fn(HttpRequest) -> P + Send + Sync + 'static,
) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let thread = thread::Builder::new().name("http".to_owned());
    thread.spawn(move || {
        if let Err(error) = runtime.block_on(serve(listener, Arc::new(show))) {
            tracing::error!(%error, "the HTTP server failed; health checks and metrics are unavailable until the node is restarted");
        }
    })?;
    Ok(())
}

async fn serve<P: Future<Output = Page> + Send>(
    listener: Listener,
    show: Arc<impl Fn(HttpRequest) -> P + Send + Sync + 'static>,
) -> io::Result<()> {
    listener.socket.set_nonblocking(true)?;
    let socket = TcpListener::from_std(listener.socket)?;
    let limiter = ConnectionLimiter::new("http_port", CONNECTIONS_MAX, Cores::here());
    loop {
        let (stream, from, permit) = limiter.accept(&socket).await;
        let (identity, show) = (listener.identity.clone(), Arc::clone(&show));
        permit.clone().serve(stream, async move |stream| {
            let answering = answer(stream, from.ip(), identity, &permit, &*show);
            tokio::select! {
                _ = tokio::time::timeout(REQUEST_TIMEOUT, answering) => {}
                () = permit.wait_for_eviction() => {}
            }
        });
    }
}

/// Serves the single request of a connection.
async fn answer<P: Future<Output = Page> + Send>(
    stream: TcpStream,
    from: IpAddr,
    identity: Option<Identity>,
    permit: &ConnectionPermit,
    show: &impl Fn(HttpRequest) -> P,
) {
    let connection = match identity {
        None => Ok(Connection::Plain(stream)),
        Some(identity) => identity.accept(stream).await,
    };
    let connection = match connection {
        Ok(connection) => connection,
        Err(HandshakeError::Gone) => return,
        Err(error) => {
            permit.log_rejection(&error);
            if let HandshakeError::Plaintext(stream) = error {
                part(stream, TLS_REQUIRED).await;
            }
            return;
        }
    };
    let service = service_fn(async |request: Request<Incoming>| {
        if request.method() != Method::GET && request.method() != Method::HEAD {
            let why = "method not allowed: use GET or HEAD\n";
            let mut refusal = response(Page::plain(StatusCode::METHOD_NOT_ALLOWED, why));
            let allowed = HeaderValue::from_static("GET, HEAD");
            refusal.headers_mut().insert(ALLOW, allowed);
            return Ok::<_, Infallible>(refusal);
        }
        let authorization = request.headers().get(AUTHORIZATION);
        let asked = HttpRequest {
            path: request.uri().path().to_owned(),
            authorization: authorization.and_then(|given| Some(given.to_str().ok()?.to_owned())),
            from,
        };
        Ok(response(show(asked).await))
    });
    let served = http1::Builder::new()
        .keep_alive(false)
        .header_read_timeout(None)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(TokioIo::new(connection), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "an HTTP connection failed before the response was sent");
    }
}

fn response(page: Page) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(page.text));
    *response.status_mut() = page.status;
    let content_type = HeaderValue::from_static(page.content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    if page.status == StatusCode::UNAUTHORIZED {
        let how = HeaderValue::from_static("Basic realm=\"quorate\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, how);
    }
    response
}

#[cfg(test)]
mod tests;
