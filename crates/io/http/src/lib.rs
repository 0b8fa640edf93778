//! The port for probes and monitoring: pages by HTTP/1.1, from a thread of its own, which answers however much else the node
//! has to do.
//!
//! It decides nothing about what a page shows. Whoever asks stays a stranger: strangers make room for one another
//! ([`Door`]), and have ten seconds for their whole request. Start with [`start`].

use bytes::Bytes;
use http::Method;
use http::Request;
use http::Response;
pub use http::StatusCode;
use http::header::ALLOW;
use http::header::AUTHORIZATION;
use http::header::CONTENT_TYPE;
use http::header::HeaderValue;
use http::header::WWW_AUTHENTICATE;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorate_tls::Connection;
use quorate_tls::Cores;
use quorate_tls::Door;
use quorate_tls::HandshakeError;
use quorate_tls::Identity;
use quorate_tls::Visitor;
use quorate_tls::part;
use std::convert::Infallible;
use std::io;
use std::net;
use std::net::IpAddr;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::net::TcpStream;
use tokio::runtime;

/// How long a request and its answer may take together.
const PATIENCE: Duration = Duration::from_secs(10);
/// Of these a quarter may ask at once.
const ASKING_MAX: usize = 256;
/// Bytes of a request that are kept while it is read.
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// What is said to whoever comes without TLS where it is wanted.
const TLS_WANTED: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nTLS is required on this port\n";

/// Where a node shows its pages.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: net::TcpListener,
    /// What is shown to whoever asks; `None`: connections are not encrypted.
    pub identity: Option<Identity>,
}

/// What a path shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// Probes look at nothing else.
    pub status: StatusCode,
    /// What the text is, as browsers are told.
    pub content_type: &'static str,
    /// What is shown.
    pub text: String,
}

impl Page {
    /// A text for people.
    pub fn plain(status: StatusCode, text: impl Into<String>) -> Self {
        Self {
            status,
            content_type: "text/plain; charset=utf-8",
            text: text.into(),
        }
    }
}

/// What somebody asks for.
pub struct Asked {
    /// Which page.
    pub path: String,
    /// The header with name and password, if there is one.
    pub authorization: Option<String>,
    /// From where.
    pub from: IpAddr,
}

/// Answers with what `show` says, as long as the process lives. It must not hold the thread.
///
/// # Errors
/// When there can be no thread for it.
pub fn start<P: Future<Output = Page> + Send>(
    listener: Listener,
    show: impl Fn(Asked) -> P + Send + Sync + 'static,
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
    show: Arc<impl Fn(Asked) -> P + Send + Sync + 'static>,
) -> io::Result<()> {
    listener.socket.set_nonblocking(true)?;
    let socket = TcpListener::from_std(listener.socket)?;
    let door = Door::new("http_port", ASKING_MAX, Cores::here());
    loop {
        let (stream, from, visitor) = door.accept(&socket).await;
        let (identity, show) = (listener.identity.clone(), Arc::clone(&show));
        visitor.clone().serve(stream, async move |stream| {
            let answering = answer(stream, from.ip(), identity, &visitor, &*show);
            tokio::select! {
                _ = tokio::time::timeout(PATIENCE, answering) => {}
                () = visitor.sent_away() => {}
            }
        });
    }
}

/// One request of one connection.
async fn answer<P: Future<Output = Page> + Send>(
    stream: TcpStream,
    from: IpAddr,
    identity: Option<Identity>,
    visitor: &Visitor,
    show: &impl Fn(Asked) -> P,
) {
    let connection = match identity {
        None => Ok(Connection::Plain(stream)),
        Some(identity) => identity.accept(stream).await,
    };
    let connection = match connection {
        Ok(connection) => connection,
        Err(HandshakeError::Gone) => return,
        Err(error) => {
            visitor.note_refusal(&error);
            if let HandshakeError::Plaintext(stream) = error {
                part(stream, TLS_WANTED).await;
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
        let asked = Asked {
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
