//! Entry points for fuzzing. They check that no input causes a panic or a large allocation, and
//! that every decoded message is unchanged by encoding and decoding it again. See
//! `tests/fuzz/README.md`.

use crate::segment::{SegmentReader, fix_segment_checksums};
use crate::{
    Compression, EnvelopeReader, HEADER_BYTES, Header, RequestFrame, ResponseFrame, Version,
    decode_request, decode_response, encode_request, encode_response, split_envelope,
};
use bytes::{Bytes, BytesMut};

const BODY_BYTES_MAX: u32 = 1 << 20;

/// Fuzzes one envelope. The first nine bytes are the header and the rest is the body, regardless of
/// the declared length. The body is decoded as a request and as a response, in every version.
pub fn frame(data: &[u8]) {
    let Some((head, body)) = data.split_first_chunk::<HEADER_BYTES>() else {
        return;
    };
    let header = Header::decode(head);
    let body = Bytes::copy_from_slice(body);
    decode(&header, &body);
    for compression in [Compression::Lz4, Compression::Snappy] {
        if let Ok(plain) = compression.decompress(&body, BODY_BYTES_MAX as usize) {
            decode(&header, &plain);
        }
    }
}

fn decode(header: &Header, body: &Bytes) {
    for version in Version::EVERY {
        let request = Header {
            is_response: false,
            ..*header
        };
        let response = Header {
            is_response: true,
            ..*header
        };
        if let Ok(frame) = decode_request(version, &request, body.clone()) {
            check_request(version, header.stream, &frame);
        }
        if let Ok(frame) = decode_response(version, &response, body.clone()) {
            check_response(version, &frame);
        }
    }
}

/// Checks that a decoded request can be encoded, and decodes to the same request again.
fn check_request(version: Version, stream: i16, frame: &RequestFrame) {
    let mut out = BytesMut::new();
    let encoded = encode_request(version, stream, frame, None, &mut out);
    assert_eq!(encoded, Ok(()), "F3: {frame:?}");
    let again = split_envelope(&mut out, u32::MAX)
        .map(|envelope| envelope.map(|(header, body)| decode_request(version, &header, body)));
    assert_eq!(again, Ok(Some(Ok(frame.clone()))), "F3");
}

/// Checks the round trip of a response. The decoder accepts fields that the version lacks and the
/// encoder drops them, so the comparison starts after one round trip.
fn check_response(version: Version, frame: &ResponseFrame) {
    let again = |frame: &ResponseFrame| {
        let mut out = BytesMut::new();
        encode_response(version, frame, None, &mut out);
        split_envelope(&mut out, u32::MAX)
            .map(|envelope| envelope.map(|(header, body)| decode_response(version, &header, body)))
    };
    let once = again(frame);
    let Ok(Some(Ok(plain))) = &once else {
        panic!("F3: {frame:?} becomes {once:?}");
    };
    assert_eq!(again(plain), once, "F3");
}

/// Fuzzes a byte stream. The first byte selects the framing (plain envelopes, segments or
/// compressed segments) and the size of the chunks in which the rest is fed to the reader.
pub fn frame_sequence(data: &[u8]) {
    let Some((choice, stream)) = data.split_first() else {
        return;
    };
    let pieces = stream.chunks(1 + usize::from(choice >> 2));
    match choice & 3 {
        0 | 1 => envelopes(pieces),
        choice => segments(pieces, choice == 3),
    }
}

/// Corrects the segment checksums in an input for [`frame_sequence`], because a fuzzer cannot guess
/// them. A truncated last segment is shortened to end with the stream.
pub fn fix_checksums(data: &mut [u8]) {
    let Some((choice, mut stream)) = data.split_first_mut() else {
        return;
    };
    let is_compressed = match *choice & 3 {
        0 | 1 => return,
        choice => choice == 3,
    };
    while let Some(rest) = fix_segment_checksums(stream, is_compressed) {
        stream = rest;
    }
}

fn envelopes<'a>(pieces: impl Iterator<Item = &'a [u8]>) {
    let mut buffer = BytesMut::new();
    for piece in pieces {
        buffer.extend_from_slice(piece);
        loop {
            match split_envelope(&mut buffer, BODY_BYTES_MAX) {
                Ok(Some((header, body))) => decode(&header, &body),
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
}

fn segments<'a>(pieces: impl Iterator<Item = &'a [u8]>, is_compressed: bool) {
    let mut segments = SegmentReader::new(is_compressed);
    let mut envelopes = EnvelopeReader::new(BODY_BYTES_MAX);
    for piece in pieces {
        segments.push(piece);
        loop {
            match segments.pop() {
                Ok(Some(segment)) => envelopes.push(segment.payload),
                Ok(None) => break,
                Err(_) => return,
            }
            loop {
                match envelopes.pop() {
                    Ok(Some((header, body))) => decode(&header, &body),
                    Ok(None) => break,
                    Err(_) => return,
                }
            }
        }
    }
}
