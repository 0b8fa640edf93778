//! A minimal native protocol client that can also send invalid frames.

use anyhow::{Context, bail, ensure};
use bytes::{Bytes, BytesMut};
use quorate_frame::{Header, QueryParameters, Request, RequestFrame, ResponseFrame, Version};
use quorate_harness::NATIVE_PORT;
use quorate_types::ConsistencyLevel;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Timeout for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The opcode of `ERROR`.
pub const ERROR: u8 = 0;
const STARTUP: u8 = 1;
const READY: u8 = 2;
/// The opcode of `OPTIONS`.
pub const OPTIONS: u8 = 5;
/// The opcode of `QUERY`.
pub const QUERY: u8 = 7;
/// The opcode of `RESULT`.
pub const RESULT: u8 = 8;
const PREPARE: u8 = 9;
/// The opcode of `REGISTER`.
pub const REGISTER: u8 = 11;
/// The opcode of `AUTH_RESPONSE`.
pub const AUTH_RESPONSE: u8 = 15;

/// A connection that uses protocol version 4.
#[derive(Debug)]
pub struct Native(pub TcpStream);

/// A response frame.
#[derive(Debug)]
pub struct Response {
    /// The type of the message.
    pub opcode: u8,
    /// The encoded message.
    pub body: Vec<u8>,
    header: Header,
}

impl Response {
    /// Waits for the next frame.
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> anyhow::Result<Self> {
        let reading = async {
            let mut header = [0; 9];
            from.read_exact(&mut header).await?;
            let [_, _, _, _, opcode, length @ ..] = header;
            let mut body = vec![0; u32::from_be_bytes(length) as usize];
            from.read_exact(&mut body).await?;
            Ok(Self {
                opcode,
                body,
                header: Header::decode(&header),
            })
        };
        let read: std::io::Result<Self> = tokio::time::timeout(RESPONSE_TIMEOUT, reading)
            .await
            .context("the node did not answer")?;
        read.context("the node closed the connection")
    }

    /// Returns the code and message if this is an ERROR frame.
    pub fn error(&self) -> Option<(u32, String)> {
        let (code, rest) = self.body.split_first_chunk::<4>()?;
        let text = String::from_utf8_lossy(rest.get(2..)?);
        (self.opcode == ERROR).then(|| (u32::from_be_bytes(*code), text.into_owned()))
    }
}

/// Encodes a version 4 frame.
pub fn frame(stream: i16, opcode: u8, body: &[u8]) -> Vec<u8> {
    let [high, low] = stream.to_be_bytes();
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&[4, 0, high, low, opcode][..], &length.to_be_bytes(), body].concat()
}

fn long(text: &str) -> Vec<u8> {
    let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), text.as_bytes()].concat()
}

/// Encodes a QUERY frame at ONE, without values or paging.
pub fn query(stream: i16, text: &str) -> Vec<u8> {
    frame(stream, QUERY, &[&long(text)[..], &[0, 1, 0]].concat())
}

/// Returns a QUERY request with a custom payload.
pub fn statement(cql: &str, level: ConsistencyLevel, payload: &[(&str, &[u8])]) -> RequestFrame {
    RequestFrame {
        tracing: false,
        custom_payload: payload
            .iter()
            .map(|&(key, value)| (key.to_owned(), Bytes::copy_from_slice(value)))
            .collect(),
        request: Request::Query {
            text: cql.to_owned(),
            parameters: QueryParameters::at(level),
        },
    }
}

/// Encodes a PREPARE frame.
pub fn prepare(stream: i16, text: &str) -> Vec<u8> {
    frame(stream, PREPARE, &long(text))
}

/// Encodes a STARTUP frame with the CQL version and the given options.
pub fn startup(options: &[(&str, &str)]) -> Vec<u8> {
    let options = [&[("CQL_VERSION", "3.0.0")], options].concat();
    let string = |text: &str| {
        let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
        [&length.to_be_bytes(), text.as_bytes()].concat()
    };
    let mut body = u16::try_from(options.len())
        .unwrap_or(u16::MAX)
        .to_be_bytes()
        .to_vec();
    for (name, value) in options {
        body.extend(string(name));
        body.extend(string(value));
    }
    frame(0, STARTUP, &body)
}

/// Encodes an `AUTH_RESPONSE` frame for SASL PLAIN.
fn credentials(name: &str, password: &str) -> Vec<u8> {
    frame(0, AUTH_RESPONSE, &long(&format!("\0{name}\0{password}")))
}

impl Native {
    /// Connects without a handshake.
    pub async fn connect(host: &str) -> anyhow::Result<Self> {
        let stream = TcpStream::connect((host, NATIVE_PORT)).await?;
        stream.set_nodelay(true)?;
        Ok(Self(stream))
    }

    /// Sends bytes, which need not be a whole frame.
    pub async fn send(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        Ok(self.0.write_all(bytes).await?)
    }

    /// Waits for the next response.
    pub async fn answer(&mut self) -> anyhow::Result<Response> {
        Response::read(&mut self.0).await
    }

    /// Sends one frame and waits for its response.
    pub async fn ask(&mut self, frame: &[u8]) -> anyhow::Result<Response> {
        self.send(frame).await?;
        self.answer().await
    }

    /// Sends a request and returns its response, which may be an ERROR frame.
    pub async fn exchange(&mut self, request: &RequestFrame) -> anyhow::Result<ResponseFrame> {
        let mut buffer = BytesMut::new();
        quorate_frame::encode_request(Version::V4, 0, request, None, &mut buffer)?;
        let Response { header, body, .. } = self.ask(&buffer).await?;
        Ok(quorate_frame::decode_response(
            Version::V4,
            &header,
            body.into(),
        )?)
    }

    /// Like [`Self::exchange`], but fails on an ERROR frame.
    pub async fn execute(&mut self, request: &RequestFrame) -> anyhow::Result<ResponseFrame> {
        let frame = self.exchange(request).await?;
        if let quorate_frame::Response::Error(error) = &frame.response {
            bail!("{:?}: {}", error.detail, error.message);
        }
        Ok(frame)
    }

    /// Connects to a node that requires no login, and completes the handshake.
    pub async fn open(host: &str) -> anyhow::Result<Self> {
        let mut native = Self::connect(host).await?;
        let answer = native.ask(&startup(&[])).await?;
        ensure!(answer.opcode == READY, "no READY: {answer:?}");
        Ok(native)
    }

    /// Connects and logs in.
    pub async fn log_in(host: &str, name: &str, password: &str) -> anyhow::Result<Self> {
        Self::log_in_with(host, name, password, &[]).await
    }

    /// Connects with additional STARTUP options, and logs in.
    pub async fn log_in_with(
        host: &str,
        name: &str,
        password: &str,
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let mut native = Self::connect(host).await?;
        let asked = native.ask(&startup(options)).await?;
        ensure!(asked.opcode == 3, "no AUTHENTICATE: {asked:?}");
        let answer = native.ask(&credentials(name, password)).await?;
        if let Some((code, text)) = answer.error() {
            bail!("{code:#x}: {text}");
        }
        ensure!(answer.opcode == 16, "no AUTH_SUCCESS: {answer:?}");
        Ok(native)
    }

    /// Returns true if the node closes the connection in time. Discards anything that it sends.
    pub async fn is_closed_within(&mut self, within: Duration) -> bool {
        let mut bytes = [0; 4_096];
        let reading = async { while self.0.read(&mut bytes).await.is_ok_and(|read| read > 0) {} };
        tokio::time::timeout(within, reading).await.is_ok()
    }
}
