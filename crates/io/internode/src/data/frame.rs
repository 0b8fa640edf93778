//! Encodes and decodes the frames of data connections. A frame consists of its length, kind and
//! request id, the sender's epoch and clock, and the payload.

use crate::forward::{Forward, ForwardStep, decode_hosts, encode_hosts};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::message::{Answered, MessageHeader, PeerReply, PeerRequest};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_data::{ReplyTrailer, RowDigest, ScanCounts};
use quorate_lag::{ReplicaLag, Wire};
use quorate_types::{Epoch, FailureReason, NowInSeconds, WriteTimestamp};
use std::time::Duration;

const MUTATE: u8 = 1;
const READ: u8 = 2;
const READ_DIGEST: u8 = 3;
const LWT: u8 = 4;
const REPAIR: u8 = 5;
const MUTATE_CHECKED: u8 = 6;
const READ_WITH_LAG: u8 = 7;
const READ_DIGEST_WITH_LAG: u8 = 8;
const LAG: u8 = 9;
const FORWARD: u8 = 10;
/// A claim has a kind of its own, so that compression compares it with the previous claim.
const CLAIM: u8 = 11;
const FEED: u8 = 12;

const DONE: u8 = 1;
const DATA: u8 = 2;
const DIGEST: u8 = 3;
const FAILED: u8 = 4;
const LWT_REPLY: u8 = 5;
const STALE: u8 = 6;
const SUPERSEDED: u8 = 7;
const DATA_WITH_LAG: u8 = 8;
const DIGEST_WITH_LAG: u8 = 9;
const LAG_REPLY: u8 = 10;
const NOT_FORWARDED: u8 = 11;
const PARTLY_FORWARDED: u8 = 12;
const FEED_REPLY: u8 = 13;
/// The bit of a reply's kind that announces a trailer.
const HAS_TRAILER: u8 = 0x80;
const TRAILER_BYTES: usize = 12;
/// The bit of a frame's kind that announces the hash of the sender's metadata history.
const HAS_HISTORY: u8 = 0x40;
const HISTORY_BYTES: usize = 8;
/// The bits of the time left. The byte above them holds the service level.
const TIME_LEFT_BITS: u32 = 56;
/// The longest time left, in microseconds. Compression rounds it up, which must not carry into the service level.
const TIME_LEFT_MAX: u64 = 72_000_000_000_000_000;

const NOT_DATA: &str = "internal error: this reply cannot be sent on a data connection";

/// The limit for a reply, which is the most that the length of a frame can state. A reply has at least one row, which
/// can be far larger than any request.
pub(crate) const REPLY_BYTES_MAX: usize = u32::MAX as usize;
/// Size of the frame header: kind, id, epoch and clock.
const HEAD_BYTES: usize = 1 + 8 + 8 + 8;
pub(super) const LENGTH_BYTES: usize = 4;
/// Maximum buffer space reserved for a partial frame based only on its declared length.
const RESERVE_BYTES_MAX: usize = 256 << 10;
/// Minimum growth of the receive buffer, so that one read can return many frames.
const READ_BUFFER_BYTES: usize = 32 << 10;

/// An invalid frame. The rest of the stream cannot be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame from a peer: expected {0}")]
pub(crate) struct Malformed(pub(super) &'static str);

/// One of the two streams of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Requests,
    Replies,
}

impl Direction {
    /// Returns which numbers of 8 bytes follow the kind of a frame: id, epoch, clock, history, time left and ticket.
    pub(super) fn fields(self, kind: u8) -> [bool; 6] {
        let is_request = self == Self::Requests;
        let has_ticket = is_request && matches!(kind & !HAS_HISTORY, FORWARD | CLAIM);
        [
            true,
            true,
            true,
            kind & HAS_HISTORY != 0,
            is_request,
            has_ticket,
        ]
    }

    /// Returns whether a host id or table id starts at `offset` in the `body` that follows those numbers. Only
    /// compression depends on this, and a wrong answer merely makes it worse.
    pub(super) fn has_id_at(self, kind: u8, body: &[u8], offset: usize) -> bool {
        match (self, kind & !HAS_HISTORY, body) {
            (Self::Requests, MUTATE | MUTATE_CHECKED, _) => offset == 1,
            // The step is `distribute`, and the mode has no fields.
            (Self::Requests, FORWARD, [0, 0 | 1, 0, recipients, ..]) => {
                let mutation = 4 + 16 * usize::from(*recipients);
                offset == mutation + 1 || offset < mutation && offset % 16 == 4
            }
            _ => false,
        }
    }
}

/// A decoded request frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestFrame {
    pub(crate) id: u64,
    pub(crate) header: MessageHeader,
    /// The time remaining until the caller's deadline.
    pub(crate) timeout: Duration,
    pub(crate) request: PeerRequest,
}

/// Returns whether `request` can be sent on a data connection.
pub(crate) fn is_data(request: &PeerRequest) -> bool {
    payload_of(request).is_some()
}

fn payload_of(request: &PeerRequest) -> Option<(u8, &Bytes)> {
    match request {
        PeerRequest::Mutate(mutation) => Some((MUTATE, mutation)),
        PeerRequest::Forward(forward) => match forward.step {
            ForwardStep::Claim(_) => Some((CLAIM, &forward.mutation)),
            _ => Some((FORWARD, &forward.mutation)),
        },
        PeerRequest::Repair { mutation, .. } => Some((REPAIR, mutation)),
        PeerRequest::Read(command) => Some((READ, command)),
        PeerRequest::ReadDigest(command) => Some((READ_DIGEST, command)),
        PeerRequest::Lwt(message) => Some((LWT, message)),
        PeerRequest::Feed(message) => Some((FEED, message)),
        PeerRequest::MutateChecked(mutation) => Some((MUTATE_CHECKED, mutation)),
        PeerRequest::ReadWithLag {
            command,
            digest_only: false,
        } => Some((READ_WITH_LAG, command)),
        PeerRequest::ReadWithLag { command, .. } => Some((READ_DIGEST_WITH_LAG, command)),
        PeerRequest::Lag(request) => Some((LAG, request)),
        _ => None,
    }
}

/// Returns the size of a request for queue accounting.
pub(crate) fn payload_bytes(request: &PeerRequest) -> usize {
    payload_of(request).map_or(0, |(_, payload)| payload.len())
}

/// Appends a request frame. Does nothing if the request is not a data request.
pub(crate) fn put_request(
    id: u64,
    header: MessageHeader,
    timeout: Duration,
    request: &PeerRequest,
    out: &mut BytesMut,
) {
    if let Some((kind, payload)) = payload_of(request) {
        let fields = match request {
            PeerRequest::Repair { read_at, .. } => Some(read_at.0.to_be_bytes().to_vec()),
            PeerRequest::Forward(forward) => Some(forward.head()),
            _ => None,
        };
        let more_bytes = 8 + fields.as_ref().map_or(0, Vec::len) + payload.len();
        put_head(kind, id, header, more_bytes, out);
        let micros = timeout.as_micros().min(TIME_LEFT_MAX.into()) as u64;
        let level = header.service_level.map_or(0, |id| u64::from(id) + 1);
        out.put_u64((level << TIME_LEFT_BITS) | micros);
        if let Some(fields) = fields {
            out.put_slice(&fields);
        }
        out.put_slice(payload);
    }
}

/// Like [`put_reply`], and adds a trailer if the reply has counts or `service_micros` is not zero.
#[inline]
pub(crate) fn put_reply_and_trailer(
    id: u64,
    header: MessageHeader,
    reply: &PeerReply,
    service_micros: u32,
    bytes_max: usize,
    out: &mut BytesMut,
) {
    let (scanned, reply) = match reply {
        PeerReply::Scanned(both) => (both.0, &both.1),
        _ if service_micros == 0 => return put_reply(id, header, reply, bytes_max, out),
        _ => (ScanCounts::NONE, reply),
    };
    let start = out.len();
    put_reply(id, header, reply, bytes_max - TRAILER_BYTES, out);
    let trailer = [service_micros, scanned.rows, scanned.tombstones].map(u32::to_be_bytes);
    out.extend_from_slice(trailer.as_flattened());
    let bytes = (out.len() - start - LENGTH_BYTES) as u32;
    if let Some([length @ .., kind]) = out.get_mut(start..=start + LENGTH_BYTES) {
        length.copy_from_slice(&bytes.to_be_bytes());
        *kind |= HAS_TRAILER;
    }
}

/// Appends a reply, or a failure if it exceeds `bytes_max`, which is the most that the caller accepts.
fn put_reply(
    id: u64,
    header: MessageHeader,
    reply: &PeerReply,
    bytes_max: usize,
    out: &mut BytesMut,
) {
    match reply {
        PeerReply::Done => put_head(DONE, id, header, 0, out),
        PeerReply::NotForwarded => put_head(NOT_FORWARDED, id, header, 0, out),
        PeerReply::PartlyForwarded(hosts) => {
            put_payload(
                PARTLY_FORWARDED,
                id,
                header,
                [&encode_hosts(hosts)],
                bytes_max,
                out,
            );
        }
        PeerReply::Stale => put_head(STALE, id, header, 0, out),
        PeerReply::Data(rows) => put_payload(DATA, id, header, [rows], bytes_max, out),
        PeerReply::Lwt(reply) => put_payload(LWT_REPLY, id, header, [reply], bytes_max, out),
        PeerReply::Feed(reply) => put_payload(FEED_REPLY, id, header, [reply], bytes_max, out),
        PeerReply::Lag(reply) => put_payload(LAG_REPLY, id, header, [reply], bytes_max, out),
        PeerReply::Digest(digest) => {
            put_head(DIGEST, id, header, 16, out);
            out.put_u128(digest.0);
        }
        PeerReply::Superseded { written, winner } => {
            put_head(SUPERSEDED, id, header, 16, out);
            out.put_i64(*written);
            out.put_i64(*winner);
        }
        PeerReply::WithLag(both) => match (both.0.encode(), &both.1) {
            (lag, PeerReply::Data(rows)) => {
                put_payload(DATA_WITH_LAG, id, header, [&lag, rows], bytes_max, out);
            }
            (lag, PeerReply::Digest(digest)) => {
                put_head(DIGEST_WITH_LAG, id, header, lag.len() + 16, out);
                out.put_slice(&lag);
                out.put_u128(digest.0);
            }
            _ => put_failure(id, header, FailureReason::Unknown, NOT_DATA, out),
        },
        PeerReply::Failed { reason, message } => put_failure(id, header, *reason, message, out),
        _ => put_failure(id, header, FailureReason::Unknown, NOT_DATA, out),
    }
}

#[inline]
fn put_payload<const PARTS: usize>(
    kind: u8,
    id: u64,
    header: MessageHeader,
    parts: [&Bytes; PARTS],
    bytes_max: usize,
    out: &mut BytesMut,
) {
    let bytes: usize = parts.into_iter().map(Bytes::len).sum();
    if bytes > bytes_max - HEAD_BYTES - HISTORY_BYTES {
        let message =
            format!("the reply is {bytes} bytes, which exceeds the internode message limit");
        return put_failure(id, header, FailureReason::Unknown, &message, out);
    }
    put_head(kind, id, header, bytes, out);
    for part in parts {
        out.put_slice(part);
    }
}

fn put_failure(
    id: u64,
    header: MessageHeader,
    reason: FailureReason,
    message: &str,
    out: &mut BytesMut,
) {
    put_head(FAILED, id, header, 2 + message.len(), out);
    out.put_u16(reason as u16);
    out.put_slice(message.as_bytes());
}

fn put_head(kind: u8, id: u64, header: MessageHeader, more_bytes: usize, out: &mut BytesMut) {
    let (kind, head_bytes) = match header.history {
        0 => (kind, HEAD_BYTES),
        _ => (kind | HAS_HISTORY, HEAD_BYTES + HISTORY_BYTES),
    };
    let bytes = head_bytes + more_bytes;
    out.reserve(LENGTH_BYTES + bytes + TRAILER_BYTES);
    // Unlike the methods of `BufMut`, this one is inlined.
    out.extend_from_slice(&u32::try_from(bytes).unwrap_or(u32::MAX).to_be_bytes());
    out.extend_from_slice(&[kind]);
    let words = [id, header.epoch.0, header.clock.micros().cast_unsigned()];
    out.extend_from_slice(words.map(u64::to_be_bytes).as_flattened());
    if header.history != 0 {
        out.extend_from_slice(&header.history.to_be_bytes());
    }
}

/// Splits the next complete frame off `received`. If there is none, reserves buffer space and
/// returns `None`.
pub(crate) fn take(received: &mut BytesMut, bytes_max: usize) -> Result<Option<Bytes>, Malformed> {
    let Some(length) = received.first_chunk() else {
        ensure_capacity(READ_BUFFER_BYTES / 4, received);
        return Ok(None);
    };
    let bytes = u32::from_be_bytes(*length) as usize;
    if bytes > bytes_max {
        return Err(Malformed("a frame within the size limit"));
    }
    if let Some(missing) = (LENGTH_BYTES + bytes).checked_sub(received.len())
        && missing > 0
    {
        // Do not trust the declared length: grow only in proportion to the bytes received.
        ensure_capacity(missing.min(RESERVE_BYTES_MAX.max(received.len())), received);
        return Ok(None);
    }
    received.advance(LENGTH_BYTES);
    let frame = received.split_to(bytes).freeze();
    if bytes > MESSAGE_BYTES_MAX {
        // Copy the remaining bytes, which would otherwise keep the large frame's buffer allocated.
        *received = BytesMut::from(&received[..]);
    }
    Ok(Some(frame))
}

/// Allocates a receive buffer.
pub(crate) fn read_buffer() -> BytesMut {
    BytesMut::with_capacity(READ_BUFFER_BYTES)
}

/// Ensures that `bytes` of spare capacity are available, growing by at least `READ_BUFFER_BYTES`.
fn ensure_capacity(bytes: usize, received: &mut BytesMut) {
    if received.capacity() - received.len() < bytes {
        received.reserve(bytes.max(READ_BUFFER_BYTES));
    }
}

struct Head {
    kind: u8,
    id: u64,
    header: MessageHeader,
}

fn read_head(frame: &mut Bytes) -> Result<Head, Malformed> {
    if frame.len() < HEAD_BYTES {
        return Err(Malformed("a complete header"));
    }
    let kind = frame.get_u8();
    Ok(Head {
        kind: kind & !HAS_HISTORY,
        id: frame.get_u64(),
        header: MessageHeader {
            epoch: Epoch(frame.get_u64()),
            clock: WriteTimestamp::saturating(frame.get_i64()),
            history: match kind & HAS_HISTORY {
                0 => 0,
                _ => frame
                    .try_get_u64()
                    .map_err(|_| Malformed("a history hash"))?,
            },
            service_level: None,
        },
    })
}

/// Decodes a frame written by [`put_request`].
pub(crate) fn read_request(mut frame: Bytes) -> Result<RequestFrame, Malformed> {
    let Head {
        kind,
        id,
        mut header,
    } = read_head(&mut frame)?;
    if frame.len() < 8 {
        return Err(Malformed("a timeout"));
    }
    let level_and_time = frame.get_u64();
    header.service_level = ((level_and_time >> TIME_LEFT_BITS) as u8).checked_sub(1);
    let timeout = Duration::from_micros(level_and_time & ((1 << TIME_LEFT_BITS) - 1));
    let request = match kind {
        MUTATE => PeerRequest::Mutate(frame),
        FORWARD | CLAIM => Forward::decode(frame).ok_or(Malformed("a forwarded write"))?,
        REPAIR if frame.len() >= 4 => PeerRequest::Repair {
            read_at: NowInSeconds(frame.get_u32()),
            mutation: frame,
        },
        READ => PeerRequest::Read(frame),
        READ_DIGEST => PeerRequest::ReadDigest(frame),
        LWT => PeerRequest::Lwt(frame),
        FEED => PeerRequest::Feed(frame),
        MUTATE_CHECKED => PeerRequest::MutateChecked(frame),
        READ_WITH_LAG | READ_DIGEST_WITH_LAG => PeerRequest::ReadWithLag {
            command: frame,
            digest_only: kind == READ_DIGEST_WITH_LAG,
        },
        LAG => PeerRequest::Lag(frame),
        _ => return Err(Malformed("a request")),
    };
    Ok(RequestFrame {
        id,
        header,
        timeout,
        request,
    })
}

/// Removes the trailer from the end of a frame.
fn take_trailer(frame: &mut Bytes) -> Result<ReplyTrailer, Malformed> {
    let mut bytes = frame
        .last_chunk::<TRAILER_BYTES>()
        .ok_or(Malformed("a trailer"))?
        .as_slice();
    let trailer = ReplyTrailer {
        service_micros: bytes.get_u32(),
        scanned: ScanCounts {
            rows: bytes.get_u32(),
            tombstones: bytes.get_u32(),
        },
    };
    frame.truncate(frame.len() - TRAILER_BYTES);
    Ok(trailer)
}

/// Decodes a frame written by [`put_reply_and_trailer`].
pub(crate) fn read_reply(mut frame: Bytes) -> Result<(u64, Answered), Malformed> {
    let Head { kind, id, header } = read_head(&mut frame)?;
    let (kind, trailer) = if kind & HAS_TRAILER == 0 {
        (kind, ReplyTrailer::NONE)
    } else {
        (kind ^ HAS_TRAILER, take_trailer(&mut frame)?)
    };
    let reply = match kind {
        DONE => PeerReply::Done,
        NOT_FORWARDED => PeerReply::NotForwarded,
        PARTLY_FORWARDED => {
            PeerReply::PartlyForwarded(decode_hosts(&frame).ok_or(Malformed("host ids"))?)
        }
        STALE => PeerReply::Stale,
        DATA => PeerReply::Data(frame),
        LWT_REPLY => PeerReply::Lwt(frame),
        FEED_REPLY => PeerReply::Feed(frame),
        LAG_REPLY => PeerReply::Lag(frame),
        SUPERSEDED if frame.len() == 16 => PeerReply::Superseded {
            written: frame.get_i64(),
            winner: frame.get_i64(),
        },
        DATA_WITH_LAG | DIGEST_WITH_LAG => {
            let lag = ReplicaLag::read_from(&mut frame).ok_or(Malformed("a replica's lag"))?;
            let result = match (kind, frame.len()) {
                (DATA_WITH_LAG, _) => PeerReply::Data(frame),
                (_, 16) => PeerReply::Digest(RowDigest(frame.get_u128())),
                _ => return Err(Malformed("a digest")),
            };
            PeerReply::WithLag(Box::new((lag, result)))
        }
        DIGEST if frame.len() == 16 => PeerReply::Digest(RowDigest(frame.get_u128())),
        FAILED if frame.len() >= 2 => PeerReply::Failed {
            reason: FailureReason::from_code(frame.get_u16()),
            message: String::from_utf8_lossy(&frame).into_owned(),
        },
        _ => return Err(Malformed("a reply")),
    };
    Ok((
        id,
        Answered {
            header,
            reply,
            trailer,
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: MessageHeader = MessageHeader {
        history: 0,
        epoch: Epoch(5),
        clock: WriteTimestamp::MIN,
        service_level: None,
    };
    const TIMEOUT: Duration = Duration::from_millis(2);

    fn taken(mut bytes: BytesMut) -> Bytes {
        let frame = take(&mut bytes, MESSAGE_BYTES_MAX).unwrap().unwrap();
        assert!(bytes.is_empty());
        frame
    }

    #[test]
    fn request_and_reply_frames_round_trip() {
        let payload = Bytes::from_static(b"payload");
        for request in [
            PeerRequest::Mutate(payload.clone()),
            PeerRequest::MutateChecked(payload.clone()),
            Forward::request(
                3,
                ForwardStep::Distribute(crate::WriteMode::Plain, Vec::new()),
                payload.clone(),
            ),
            PeerRequest::Lag(payload.clone()),
            PeerRequest::Feed(payload.clone()),
            PeerRequest::ReadWithLag {
                command: payload.clone(),
                digest_only: false,
            },
            PeerRequest::ReadWithLag {
                command: payload.clone(),
                digest_only: true,
            },
            PeerRequest::Repair {
                mutation: payload.clone(),
                read_at: NowInSeconds(9),
            },
            PeerRequest::Read(payload.clone()),
            PeerRequest::ReadDigest(payload.clone()),
        ] {
            let mut out = BytesMut::new();
            put_request(7, HEADER, TIMEOUT, &request, &mut out);
            let decoded = RequestFrame {
                id: 7,
                header: HEADER,
                timeout: TIMEOUT,
                request,
            };
            assert_eq!(read_request(taken(out)), Ok(decoded));
        }
        for reply in [
            PeerReply::Done,
            PeerReply::Stale,
            PeerReply::NotForwarded,
            PeerReply::PartlyForwarded(vec![quorate_types::HostId(uuid::Uuid::from_u128(3))]),
            PeerReply::Data(payload),
            PeerReply::Superseded {
                written: -1,
                winner: 2,
            },
            PeerReply::Lag("lag".into()),
            PeerReply::Feed("feed".into()),
            PeerReply::WithLag(Box::new((
                ReplicaLag::default(),
                PeerReply::Data("rows".into()),
            ))),
            PeerReply::WithLag(Box::new((
                ReplicaLag {
                    run: 3,
                    ..ReplicaLag::default()
                },
                PeerReply::Digest(RowDigest(4)),
            ))),
            PeerReply::Digest(RowDigest(9)),
            PeerReply::Failed {
                reason: FailureReason::Timeout,
                message: "größer".to_owned(),
            },
        ] {
            let counts = ScanCounts {
                rows: 900,
                tombstones: 2,
            };
            let scanned = PeerReply::Scanned(Box::new((counts, reply.clone())));
            let cases = [
                (&reply, 0),
                (&reply, 12_000),
                (&scanned, 0),
                (&scanned, u32::MAX),
            ];
            let mut out = BytesMut::new();
            for (reply, micros) in cases {
                put_reply_and_trailer(7, HEADER, reply, micros, REPLY_BYTES_MAX, &mut out);
            }
            for (reply, micros) in cases {
                let mut answered = Answered::new(HEADER, reply.clone());
                answered.trailer.service_micros = micros;
                let frame = take(&mut out, MESSAGE_BYTES_MAX).unwrap().unwrap();
                assert_eq!(read_reply(frame), Ok((7, answered)));
            }
            assert!(out.is_empty());
        }
    }

    #[test]
    fn truncated_trailer_is_rejected() {
        let mut out = BytesMut::new();
        put_reply_and_trailer(7, HEADER, &PeerReply::Done, 1, REPLY_BYTES_MAX, &mut out);
        let frame = taken(out);
        for length in 0..frame.len() {
            assert!(read_reply(frame.slice(..length)).is_err(), "{length}");
        }
    }

    #[test]
    fn a_reply_above_the_callers_limit_becomes_a_failure() {
        let (mut out, reply) = (BytesMut::new(), PeerReply::Data(vec![0; 100].into()));
        put_reply(7, HEADER, &reply, 100, &mut out);
        let (_, answered) = read_reply(taken(out)).unwrap();
        assert!(matches!(answered.reply, PeerReply::Failed { .. }));
    }

    /// The worked example of `docs/formats/data-frames.md`.
    #[test]
    fn encoding_matches_documented_example() {
        let clock = WriteTimestamp::saturating(1_000);
        let header = MessageHeader { clock, ..HEADER };
        let mut out = BytesMut::new();
        let request = PeerRequest::Mutate(Bytes::from_static(b"\xAB\xCD"));
        put_request(1, header, TIMEOUT, &request, &mut out);
        for micros in [0, 20_000] {
            put_reply_and_trailer(
                1,
                header,
                &PeerReply::Done,
                micros,
                REPLY_BYTES_MAX,
                &mut out,
            );
        }
        let document = include_str!("../../../../../docs/formats/data-frames.md");
        let example = document.split("```hex\n").nth(1).unwrap();
        let example = example.split("```").next().unwrap();
        let digits = example.lines().flat_map(|line| {
            let bytes = line.split(';').next().unwrap_or_default();
            bytes.split_whitespace()
        });
        let expected: Vec<u8> = digits
            .map(|digits| u8::from_str_radix(digits, 16).unwrap())
            .collect();
        assert_eq!(out, expected);
    }

    #[test]
    fn partial_frame_does_not_reserve_its_declared_length() {
        let mut out = BytesMut::new();
        let request = PeerRequest::Read(vec![7; 100].into());
        put_request(7, HEADER, TIMEOUT, &request, &mut out);
        let mut received = BytesMut::new();
        for byte in out {
            assert_eq!(take(&mut received, MESSAGE_BYTES_MAX), Ok(None));
            received.put_u8(byte);
        }
        assert!(take(&mut received, MESSAGE_BYTES_MAX).unwrap().is_some());
        let mut large = BytesMut::from(&(MESSAGE_BYTES_MAX as u32).to_be_bytes()[..]);
        assert_eq!(take(&mut large, MESSAGE_BYTES_MAX), Ok(None));
        assert!(large.capacity() <= 2 * RESERVE_BYTES_MAX);
        let mut too_large = BytesMut::from(&u32::MAX.to_be_bytes()[..]);
        assert!(take(&mut too_large, MESSAGE_BYTES_MAX).is_err());
    }

    #[test]
    fn malformed_frames_are_rejected() {
        let mut out = BytesMut::new();
        put_request(
            7,
            HEADER,
            TIMEOUT,
            &PeerRequest::Read(Bytes::new()),
            &mut out,
        );
        let frame = taken(out);
        for length in 0..frame.len() {
            assert!(read_request(frame.slice(..length)).is_err(), "{length}");
        }
        let garbled = Bytes::from([&[99], &frame[1..]].concat());
        assert!(read_request(garbled.clone()).is_err());
        assert!(read_reply(garbled).is_err());
        assert!(!is_data(&PeerRequest::MetadataSnapshot));
    }
}
