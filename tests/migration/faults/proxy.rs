//! A native protocol proxy that injects faults into EXECUTE requests, and rewrites responses.

use anyhow::ensure;
use bytes::{Bytes, BytesMut};
use quorate_frame::{
    Acks, ErrorBody, ErrorDetail, HEADER_BYTES, Header, Opcode, Request, Response, ResponseFrame,
    Version, decode_request, decode_response, encode_response,
};
use quorate_types::ConsistencyLevel;
use quorate_types::sync::lock;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// The proxy's response to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The server's response.
    None,
    /// No response.
    Hang,
    /// Half of the server's response, after which the connection is closed.
    Cut,
    /// Text of another protocol.
    Garbage,
    /// A read timeout error.
    ReadTimeout,
    /// An unavailable error.
    Unavailable,
    /// The error of a node that has lost its prepared statements.
    Unprepared,
}

/// A proxy for clients that send one request at a time, without TLS. Dropping it closes its connections.
pub(crate) struct Proxy {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

type Rewrite = Box<dyn FnMut(Request, &mut Response) + Send>;

struct State {
    upstream: SocketAddr,
    script: Box<dyn FnMut(usize) -> Fault + Send>,
    executions: usize,
    rewrite: Option<Rewrite>,
}

impl Proxy {
    /// Listens on a free port of the server's host.
    pub(crate) async fn start(upstream: SocketAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((upstream.ip(), 0)).await?;
        let state = Arc::new(Mutex::new(State {
            upstream,
            script: Box::new(|_| Fault::None),
            executions: 0,
            rewrite: None,
        }));
        let (address, shared) = (listener.local_addr()?, Arc::clone(&state));
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(relay(client, Arc::clone(&shared)));
            }
        });
        Ok(Self {
            address,
            state,
            task,
        })
    }

    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the fault for each following EXECUTE request. The requests are numbered from zero again.
    pub(crate) fn script(&self, script: impl FnMut(usize) -> Fault + Send + 'static) {
        let mut state = lock(&self.state);
        state.script = Box::new(script);
        state.executions = 0;
    }

    /// Lets `rewrite` change each response of the server.
    pub(crate) fn rewrite(&self, rewrite: impl FnMut(Request, &mut Response) + Send + 'static) {
        lock(&self.state).rewrite = Some(Box::new(rewrite));
    }

    /// Returns the number of EXECUTE requests since the script was set.
    pub(crate) fn executions(&self) -> usize {
        lock(&self.state).executions
    }

    /// Sends new connections to another server.
    pub(crate) fn redirect(&self, upstream: SocketAddr) {
        lock(&self.state).upstream = upstream;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl State {
    fn fault_for(&mut self, request: Header) -> Fault {
        if request.opcode != Opcode::Execute.byte() {
            return Fault::None;
        }
        self.executions += 1;
        (self.script)(self.executions - 1)
    }
}

async fn relay(mut client: TcpStream, state: Arc<Mutex<State>>) -> anyhow::Result<()> {
    let upstream = lock(&state).upstream;
    let mut server = TcpStream::connect(upstream).await?;
    client.set_nodelay(true)?;
    let level = ConsistencyLevel::LocalQuorum;
    loop {
        let (header, request) = read_message(&mut client).await?;
        let fault = lock(&state).fault_for(header);
        let mut response = match fault {
            Fault::None | Fault::Cut => {
                server.write_all(&request).await?;
                let (reply, bytes) = read_message(&mut server).await?;
                if let Some(rewrite) = &mut lock(&state).rewrite {
                    let body = |message: Vec<u8>| Bytes::from(message).slice(HEADER_BYTES..);
                    let request = decode_request(Version::V4, &header, body(request))?.request;
                    let mut response = decode_response(Version::V4, &reply, body(bytes))?.response;
                    rewrite(request, &mut response);
                    encode(header, response)
                } else {
                    bytes
                }
            }
            Fault::Hang => continue,
            Fault::Garbage => b"HTTP/1.1 502 Bad Gateway\r\n\r\n".to_vec(),
            Fault::ReadTimeout => {
                let acks = Acks {
                    level,
                    received: 0,
                    block_for: 1,
                };
                error(
                    header,
                    "Operation timed out",
                    ErrorDetail::ReadTimeout {
                        acks,
                        data_present: false,
                    },
                )
            }
            Fault::Unavailable => {
                let detail = ErrorDetail::Unavailable {
                    level,
                    required: 1,
                    alive: 0,
                };
                error(header, "Cannot achieve consistency level", detail)
            }
            Fault::Unprepared => error(
                header,
                "Prepared query not found",
                ErrorDetail::Unprepared { id: Bytes::new() },
            ),
        };
        if fault == Fault::Cut {
            response.truncate(response.len() / 2);
            return Ok(client.write_all(&response).await?);
        }
        client.write_all(&response).await?;
    }
}

/// Returns the header and all bytes of the next message.
async fn read_message(socket: &mut TcpStream) -> anyhow::Result<(Header, Vec<u8>)> {
    let mut bytes = [0; HEADER_BYTES];
    socket.read_exact(&mut bytes).await?;
    let (header, mut message) = (Header::decode(&bytes), bytes.to_vec());
    let read = socket
        .take(header.body_bytes.into())
        .read_to_end(&mut message)
        .await?;
    ensure!(
        read == header.body_bytes as usize,
        "the message is truncated"
    );
    Ok((header, message))
}

fn error(request: Header, message: &str, detail: ErrorDetail) -> Vec<u8> {
    let response = Response::Error(ErrorBody {
        message: message.to_owned(),
        detail,
    });
    encode(request, response)
}

fn encode(request: Header, response: Response) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    encode_response(
        Version::V4,
        &ResponseFrame::new(request.stream, response),
        None,
        &mut bytes,
    );
    bytes.into()
}
