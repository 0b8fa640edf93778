//! The handshake of a data connection. The caller identifies itself, and if a shared secret is
//! configured, both sides authenticate by challenge and response.
//!
//! ```text
//!   caller   ── first byte, hello with a nonce ──▶ server
//!   caller   ◀── challenge: nonce, HMAC ────────── server
//!   caller   ── answer: HMAC ────────────────────▶ server
//!   caller   ◀── verdict: a refusal, or none ───── server      requests follow
//! ```

use super::FIRST_BYTE;
use super::frame::REPLY_BYTES_MAX;
use crate::compression::{self, Compression};
use crate::config::PeersConfig;
use crate::error::AdmissionError;
use crate::limits::MESSAGE_BYTES_MAX;
use crate::message::Introduction;
use crate::outages::ConnectError;
use crate::secret::{Nonce, Secret, Side, Transcript};
use crate::{proto, secret};
use prost::Message;
use quorate_types::{ClusterId, HostId};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use uuid::Uuid;

/// Size limit for a handshake message.
const HANDSHAKE_BYTES_MAX: u32 = 4 << 10;

/// The result of a successful handshake on the server.
pub(super) struct Accepted {
    pub(super) caller: Introduction,
    /// The size of the largest reply that the caller accepts.
    pub(super) reply_bytes_max: usize,
    pub(super) is_compressed: bool,
}

/// Performs the client side of the handshake. Returns whether the connection is compressed.
pub(super) async fn initiate(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    config: &PeersConfig,
    introduction: &Introduction,
    compression: &Compression,
    is_optional: bool,
) -> Result<bool, ConnectError> {
    let client_nonce = secret::new_nonce()
        .ok_or_else(|| ConnectError::rejected("the system's random number generator failed"))?;
    connection.write_all(&[FIRST_BYTE]).await?;
    let hello = hello(introduction, &client_nonce, compression, is_optional);
    send(connection, &hello).await?;
    let challenge: proto::DataChallenge = receive(connection).await.map_err(|error| match error
        .kind()
    {
        // This happens when the peer requires TLS.
        io::ErrorKind::InvalidData => ConnectError::rejected(
            "the peer replied in an unknown protocol; check whether it requires TLS",
        ),
        _ => error.into(),
    })?;
    let mut auth_tag = Vec::new();
    if let Some(secret) = &config.secret {
        let secret_mismatch = || {
            ConnectError::rejected("the peer does not have the same internode_secret as this node")
        };
        let transcript = Transcript {
            introduction,
            client_nonce,
            server_nonce: Nonce::try_from(&challenge.nonce[..]).map_err(|_| secret_mismatch())?,
        };
        if !secret.verify(Side::Server, &transcript, &challenge.auth_tag) {
            return Err(secret_mismatch());
        }
        auth_tag = secret.sign(Side::Client, &transcript);
    }
    let auth_tag = auth_tag.into();
    send(connection, &proto::DataAnswer { auth_tag }).await?;
    let verdict: proto::DataVerdict = receive(connection).await?;
    match verdict.refusal {
        None => Ok(verdict.is_compressed),
        Some(refusal) => Err(ConnectError::rejected(&format!(
            "the peer rejected this node: {refusal}"
        ))),
    }
}

/// Performs the server side of the handshake: verifies the shared secret, then calls `admit` for
/// further checks, with whether the connection is optional. A rejection reason is also sent to the caller.
pub(super) async fn accept(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    secret: Option<&Secret>,
    datacenter: Option<&str>,
    admit: impl FnOnce(&Introduction, bool) -> Result<(), AdmissionError>,
) -> io::Result<Result<Accepted, AdmissionError>> {
    let mut first = [0];
    connection.read_exact(&mut first).await?;
    let hello: proto::DataHello = receive(connection).await?;
    let garbled = || io::Error::new(io::ErrorKind::InvalidData, "invalid handshake message");
    let introduction = introduction_of(&hello).ok_or_else(garbled)?;
    let client_nonce = Nonce::try_from(&hello.nonce[..]).map_err(|_| garbled())?;
    let server_nonce = secret::new_nonce()
        .ok_or_else(|| io::Error::other("the system's random number generator failed"))?;
    let transcript = Transcript {
        introduction: &introduction,
        client_nonce,
        server_nonce,
    };
    let auth_tag = secret.map(|secret| secret.sign(Side::Server, &transcript));
    let challenge = proto::DataChallenge {
        nonce: server_nonce.to_vec().into(),
        auth_tag: auth_tag.unwrap_or_default().into(),
    };
    send(connection, &challenge).await?;
    let answer: proto::DataAnswer = receive(connection).await?;
    let is_known =
        secret.is_none_or(|secret| secret.verify(Side::Client, &transcript, &answer.auth_tag));
    let admitted = if is_known {
        admit(&introduction, hello.is_optional)
    } else {
        Err(AdmissionError::SecretMismatch)
    };
    let refusal = admitted.as_ref().err().map(ToString::to_string);
    let offer = hello.compress_outside.filter(|_| admitted.is_ok());
    let is_compressed =
        offer.is_some_and(|offer| compression::accepts(offer.as_bytes(), datacenter));
    send(
        connection,
        &proto::DataVerdict {
            refusal,
            is_compressed,
        },
    )
    .await?;
    let reply_bytes_max =
        (hello.reply_bytes_max as usize).clamp(MESSAGE_BYTES_MAX, REPLY_BYTES_MAX);
    Ok(admitted.map(|()| Accepted {
        caller: introduction,
        reply_bytes_max,
        is_compressed,
    }))
}

fn hello(
    introduction: &Introduction,
    nonce: &Nonce,
    compression: &Compression,
    is_optional: bool,
) -> proto::DataHello {
    let id = |id: Uuid| id.into_bytes().to_vec().into();
    proto::DataHello {
        from: id(introduction.from.0),
        address: introduction.address.to_string(),
        cluster_name: introduction.cluster_name.clone(),
        cluster: id(introduction.cluster.0),
        wanted: introduction.host.map(|host| id(host.0)),
        nonce: nonce.to_vec().into(),
        reply_bytes_max: REPLY_BYTES_MAX as u32,
        compress_outside: compression.offer().map(str::to_owned),
        is_optional,
    }
}

fn introduction_of(hello: &proto::DataHello) -> Option<Introduction> {
    let id = |bytes: &[u8]| Uuid::from_slice(bytes).ok();
    let host = match &hello.wanted {
        None => None,
        // An invalid target id is an error. It must not be taken to mean "any node".
        Some(wanted) => Some(HostId(id(wanted)?)),
    };
    Some(Introduction {
        from: HostId(id(&hello.from)?),
        address: hello.address.parse().ok()?,
        cluster_name: hello.cluster_name.clone(),
        host,
        cluster: ClusterId(id(&hello.cluster)?),
    })
}

async fn send(
    connection: &mut (impl AsyncWrite + Unpin),
    message: &impl Message,
) -> io::Result<()> {
    let body = message.encode_to_vec();
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    connection
        .write_all(&[&length.to_be_bytes()[..], &body].concat())
        .await?;
    connection.flush().await
}

async fn receive<M: Message + Default>(connection: &mut (impl AsyncRead + Unpin)) -> io::Result<M> {
    let length = connection.read_u32().await?;
    if length > HANDSHAKE_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the handshake message is too long",
        ));
    }
    let mut body = vec![0; length as usize];
    connection.read_exact(&mut body).await?;
    M::decode(&body[..]).map_err(io::Error::other)
}
