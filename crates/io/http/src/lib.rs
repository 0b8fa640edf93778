//! The HTTP/1.1 server for health probes, metrics and the console. It runs on its own thread, so it responds
//! even when the node is overloaded.
//!
//! The caller of [`start`] supplies the content of the pages. Connections stay pending for their
//! whole life: new ones evict old ones ([`ConnectionLimiter`]), and each has ten seconds for its request.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE};
pub use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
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
/// Size limit of a request body.
const BODY_BYTES_MAX: usize = 8 << 10;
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
    /// The headers, other than those that describe the connection and the length.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The response body.
    pub body: Bytes,
}

impl Page {
    /// Creates a response.
    pub fn new(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        let headers = vec![(CONTENT_TYPE, HeaderValue::from_static(content_type))];
        Self {
            status,
            headers,
            body: body.into(),
        }
    }

    /// Creates a plain text response.
    pub fn plain(status: StatusCode, text: impl Into<String>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", text.into())
    }

    /// Adds a header. The value must not contain control characters.
    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: &str) -> Self {
        let mut value = HeaderValue::from_str(value).expect("a header has no control characters");
        // This keeps session ids out of `Debug` output.
        value.set_sensitive(name == header::SET_COOKIE);
        self.headers.push((name, value));
        self
    }
}

/// An HTTP request. It has no `Debug` output, because it can contain a password.
pub struct HttpRequest {
    /// The method.
    pub method: Method,
    /// The path, without the query string.
    pub path: String,
    /// The query string, still encoded, without the question mark.
    pub query: String,
    /// The headers.
    pub headers: HeaderMap,
    /// The body of a `POST`, at most 8 KiB. Empty for other methods.
    pub body: Bytes,
    /// The client's address.
    pub from: IpAddr,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
    /// Whether clients of this node need a certificate, and this one presented none.
    pub lacks_certificate: bool,
}

impl HttpRequest {
    /// Returns the first value of a header, if that is printable ASCII.
    pub fn header(&self, name: HeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Checks that the method is `GET` or `HEAD`. The error is the response for other methods.
    pub fn require_get(&self) -> Result<(), Page> {
        if self.method == Method::GET || self.method == Method::HEAD {
            return Ok(());
        }
        let why = "method not allowed: use GET or HEAD\n";
        Err(Page::plain(StatusCode::METHOD_NOT_ALLOWED, why).with_header(ALLOW, "GET, HEAD"))
    }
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
    let is_tls = identity.is_some();
    let connection = match &identity {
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
    let lacks_certificate =
        identity.is_some_and(|identity| identity.lacks_required_certificate(&connection));
    let service = service_fn(async |request: Request<Incoming>| {
        let page = match read_request(request, from, is_tls, lacks_certificate).await {
            Ok(request) => show(request).await,
            Err(refusal) => refusal,
        };
        Ok::<_, Infallible>(response(page))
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

async fn read_request(
    request: Request<Incoming>,
    from: IpAddr,
    is_tls: bool,
    lacks_certificate: bool,
) -> Result<HttpRequest, Page> {
    let (head, mut incoming) = request.into_parts();
    let mut body = Vec::new();
    while head.method == Method::POST
        && let Some(frame) = incoming.frame().await
    {
        let frame =
            frame.map_err(|error| Page::plain(StatusCode::BAD_REQUEST, format!("{error}\n")))?;
        body.extend_from_slice(&frame.into_data().unwrap_or_default());
        if body.len() > BODY_BYTES_MAX {
            let why = format!("the request body is larger than {BODY_BYTES_MAX} bytes\n");
            return Err(Page::plain(StatusCode::PAYLOAD_TOO_LARGE, why));
        }
    }
    Ok(HttpRequest {
        method: head.method,
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: head.headers,
        body: body.into(),
        from,
        is_tls,
        lacks_certificate,
    })
}

fn response(page: Page) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(page.body));
    *response.status_mut() = page.status;
    response.headers_mut().extend(page.headers);
    response
}

#[cfg(test)]
mod tests;
