//! How a data connection begins: both sides say who they are and, where they share a secret, prove that they know it.
//!
//! ```text
//!   caller   ── first byte, hello with a nonce ──▶ answerer
//!   caller   ◀── challenge: nonce, proof ───────── answerer
//!   caller   ── answer: proof ───────────────────▶ answerer
//!   caller   ◀── verdict: a refusal, or none ───── answerer      requests follow
//! ```

use super::FIRST_BYTE;
use super::frame::REPLY_BYTES_MAX;
use crate::message::Introduction;
use crate::peers::MESSAGE_BYTES_MAX;
use crate::peers::PeersConfig;
use crate::peers::Unopened;
use crate::proto;
use crate::secret;
use crate::secret::Nonce;
use crate::secret::Secret;
use crate::secret::Side;
use crate::secret::Stream;
use prost::Message;
use quorate_types::ClusterId;
use quorate_types::HostId;
use std::io;
use tokio::io::AsyncRead;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWrite;
use tokio::io::AsyncWriteExt;
use uuid::Uuid;

/// Larger than any message of the opening.
const OPENING_BYTES_MAX: u32 = 4 << 10;

/// Introduces this node on a new connection.
pub(super) async fn introduce(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    config: &PeersConfig,
    introduction: &Introduction,
) -> Result<(), Unopened> {
    let of_caller = secret::draw()
        .ok_or_else(|| Unopened::unwanted("the system's random number generator failed"))?;
    connection.write_all(&[FIRST_BYTE]).await?;
    send(connection, &hello(introduction, &of_caller)).await?;
    let challenge: proto::DataChallenge = receive(connection).await.map_err(|error| match error
        .kind()
    {
        // As a node does that wants TLS.
        io::ErrorKind::InvalidData => Unopened::unwanted(
            "the peer replied in an unknown protocol; check whether it requires TLS",
        ),
        _ => error.into(),
    })?;
    let mut proof = Vec::new();
    if let Some(secret) = &config.secret {
        let stranger =
            || Unopened::unwanted("the peer does not have the same internode_secret as this node");
        let stream = Stream {
            introduction,
            of_caller,
            of_answerer: Nonce::try_from(&challenge.nonce[..]).map_err(|_| stranger())?,
        };
        if !secret.is_proved(Side::Answerer, &stream, &challenge.proof) {
            return Err(stranger());
        }
        proof = secret.proof(Side::Caller, &stream);
    }
    let proof = proof.into();
    send(connection, &proto::DataAnswer { proof }).await?;
    let verdict: proto::DataVerdict = receive(connection).await?;
    match verdict.refusal {
        None => Ok(()),
        Some(refusal) => Err(Unopened::unwanted(&format!(
            "the peer rejected this node: {refusal}"
        ))),
    }
}

/// Hears who calls, and makes sure that it knows the secret. `admit` says what else speaks against it. Whoever is refused is
/// told why, in the words that are given back. Also returns the size of the largest reply that the caller accepts.
pub(super) async fn hear(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    secret: Option<&Secret>,
    admit: impl FnOnce(&Introduction) -> Result<(), String>,
) -> io::Result<Result<(Introduction, usize), String>> {
    let mut first = [0];
    connection.read_exact(&mut first).await?;
    let hello: proto::DataHello = receive(connection).await?;
    let garbled = || io::Error::new(io::ErrorKind::InvalidData, "invalid handshake message");
    let introduction = introduction_of(&hello).ok_or_else(garbled)?;
    let of_caller = Nonce::try_from(&hello.nonce[..]).map_err(|_| garbled())?;
    let of_answerer = secret::draw()
        .ok_or_else(|| io::Error::other("the system's random number generator failed"))?;
    let stream = Stream {
        introduction: &introduction,
        of_caller,
        of_answerer,
    };
    let proof = secret.map(|secret| secret.proof(Side::Answerer, &stream));
    let challenge = proto::DataChallenge {
        nonce: of_answerer.to_vec().into(),
        proof: proof.unwrap_or_default().into(),
    };
    send(connection, &challenge).await?;
    let answer: proto::DataAnswer = receive(connection).await?;
    let is_known =
        secret.is_none_or(|secret| secret.is_proved(Side::Caller, &stream, &answer.proof));
    let admitted = if is_known {
        admit(&introduction)
    } else {
        Err("the connecting node does not have the same internode_secret".to_owned())
    };
    let refusal = admitted.as_ref().err().cloned();
    send(connection, &proto::DataVerdict { refusal }).await?;
    let reply_bytes_max =
        (hello.reply_bytes_max as usize).clamp(MESSAGE_BYTES_MAX, REPLY_BYTES_MAX);
    Ok(admitted.map(|()| (introduction, reply_bytes_max)))
}

fn hello(introduction: &Introduction, nonce: &Nonce) -> proto::DataHello {
    let id = |id: Uuid| id.into_bytes().to_vec().into();
    proto::DataHello {
        from: id(introduction.from.0),
        address: introduction.address.to_string(),
        cluster_name: introduction.cluster_name.clone(),
        cluster: id(introduction.cluster.0),
        wanted: introduction.host.map(|host| id(host.0)),
        nonce: nonce.to_vec().into(),
        reply_bytes_max: REPLY_BYTES_MAX as u32,
    }
}

fn introduction_of(hello: &proto::DataHello) -> Option<Introduction> {
    let id = |bytes: &[u8]| Uuid::from_slice(bytes).ok();
    let host = match &hello.wanted {
        None => None,
        // A wish that cannot be read is no wish for anybody.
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
    if length > OPENING_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the handshake message is too long",
        ));
    }
    let mut body = vec![0; length as usize];
    connection.read_exact(&mut body).await?;
    M::decode(&body[..]).map_err(io::Error::other)
}
