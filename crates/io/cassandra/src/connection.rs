//! A connection to one node: the handshake, the login, and one request at a time.

use crate::page::RESPONSE_BYTES_MAX;
use crate::{Config, Error, ErrorKind, Page};
use bytes::{BufMut, BytesMut};
use quorate_frame::{
    HEADER_BYTES, Header, Prepared, QueryParameters, Request, RequestFrame, Response, Version,
    decode_response, encode_request,
};
use quorate_types::{ConsistencyLevel, Endpoint};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The time limit for a TCP connection to each address of a host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of a response during the handshake.
const HANDSHAKE_BYTES_MAX: u32 = 1 << 20;

/// An open connection on which the client has logged in.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: quorate_net::Connection,
    timeout: Duration,
    is_reusable: bool,
}

impl Connection {
    pub(crate) async fn open(endpoint: &Endpoint, config: &Config) -> Result<Self, Error> {
        let stream =
            quorate_net::connect((&endpoint.host, endpoint.port), None, CONNECT_TIMEOUT).await?;
        let started = Self::start(stream, &endpoint.host, config).await;
        let (mut connection, response) = started.map_err(|mut error| {
            if error.is_transient() {
                error.message.push_str(match config.tls {
                    Some(_) => "; check that this is a CQL port with TLS, and whether it requires a client certificate",
                    None => "; check that this is a CQL port, and whether it requires TLS",
                });
            }
            error
        })?;
        match response {
            Response::Ready => {}
            Response::Authenticate(authenticator) => {
                connection.log_in(&authenticator, config).await?;
            }
            other => return Err(Error::unexpected(other)),
        }
        Ok(connection)
    }

    /// Performs the TLS handshake, and returns the response to STARTUP.
    async fn start(
        stream: quorate_net::Connection,
        host: &str,
        config: &Config,
    ) -> Result<(Self, Response), Error> {
        let stream = match (stream, &config.tls) {
            (quorate_net::Connection::Plain(socket), Some(tls)) => {
                within(config.timeout, tls.connect(socket, host)).await?
            }
            (stream, _) => stream,
        };
        let mut connection = Self {
            stream,
            timeout: config.timeout,
            is_reusable: true,
        };
        let options = [
            ("CQL_VERSION", "3.0.0"),
            ("DRIVER_NAME", "quorate import"),
            ("DRIVER_VERSION", env!("CARGO_PKG_VERSION")),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (response, _) = connection
            .request(Request::Startup(options.into()), HANDSHAKE_BYTES_MAX)
            .await?;
        Ok((connection, response))
    }

    async fn log_in(&mut self, authenticator: &str, config: &Config) -> Result<(), Error> {
        let Some(credentials) = &config.credentials else {
            return Err(Error::new(
                ErrorKind::Authentication,
                "the node requires a login",
            ));
        };
        let request = Request::AuthResponse(Some(credentials.token.clone()));
        match self.request(request, HANDSHAKE_BYTES_MAX).await?.0 {
            Response::AuthSuccess(_) => Ok(()),
            Response::AuthChallenge(_) => Err(Error::new(
                ErrorKind::Authentication,
                format!("{authenticator} needs more than a password, which is not supported"),
            )),
            other => Err(Error::unexpected(other)),
        }
    }

    pub(crate) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.stream.socket().peer_addr()
    }

    /// Returns whether the last request got a complete response (**CC1**).
    pub(crate) const fn is_reusable(&self) -> bool {
        self.is_reusable
    }

    /// Reads a small system table without paging.
    pub(crate) async fn query(&mut self, cql: &str) -> Result<Page, Error> {
        let request = Request::Query {
            text: cql.to_owned(),
            parameters: QueryParameters::at(ConsistencyLevel::One),
        };
        Page::of(self.request(request, RESPONSE_BYTES_MAX).await?)
    }

    pub(crate) async fn prepare(&mut self, cql: &str) -> Result<Prepared, Error> {
        let request = Request::Prepare {
            text: cql.to_owned(),
            keyspace: None,
        };
        match self.request(request, RESPONSE_BYTES_MAX).await?.0 {
            Response::Prepared(prepared) => Ok(prepared),
            other => Err(Error::unexpected(other)),
        }
    }

    /// Sends a request. Returns the response, which may be an error message, and its size.
    pub(crate) async fn request(
        &mut self,
        request: Request,
        bytes_max: u32,
    ) -> Result<(Response, usize), Error> {
        let frame = RequestFrame {
            tracing: false,
            custom_payload: BTreeMap::new(),
            request,
        };
        let mut encoded = BytesMut::new();
        encode_request(Version::V4, 0, &frame, None, &mut encoded)
            .map_err(|error| Error::new(ErrorKind::Invalid, error.to_string()))?;
        self.is_reusable = false;
        let mut header = [0; HEADER_BYTES];
        within(self.timeout, async {
            self.stream.write_all(&encoded).await?;
            self.stream.flush().await?;
            Ok(self.stream.read_exact(&mut header).await?)
        })
        .await?;
        let response = self.read_body(Header::decode(&header), bytes_max).await?;
        self.is_reusable = true;
        Ok(response)
    }

    /// The timeout applies to each read, so a large response can take as long as a slow link needs.
    async fn read_body(
        &mut self,
        header: Header,
        bytes_max: u32,
    ) -> Result<(Response, usize), Error> {
        // A node that lacks version 4 reports this in a version of its own.
        let version =
            Version::from_byte(header.version).filter(|_| header.is_response && header.stream == 0);
        let version = version.ok_or_else(|| {
            Error::new(
                ErrorKind::Protocol,
                "the response is not a CQL protocol message",
            )
        })?;
        let bytes = header.body_bytes as usize;
        if header.body_bytes > bytes_max {
            let message = format!("the response has {bytes} bytes, and the limit is {bytes_max}");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        let mut body = BytesMut::with_capacity(bytes).limit(bytes);
        while body.has_remaining_mut() {
            let read = within(self.timeout, async {
                Ok(self.stream.read_buf(&mut body).await?)
            });
            if read.await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        let frame = decode_response(version, &header, body.into_inner().freeze())?;
        Ok((frame.response, bytes))
    }
}

async fn within<T>(
    timeout: Duration,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = tokio::time::timeout(timeout, work).await;
    result.map_err(|_| {
        Error::new(
            ErrorKind::Timeout,
            format!("the request timed out after {timeout:?}"),
        )
    })?
}
