//! Property tests: messages round-trip, truncated messages are rejected, and no input panics.

use super::strategies::{request, response, version};
use super::{check_request, check_response, encoded_request, encoded_response};
use crate::{HEADER_BYTES, Opcode, fuzz};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

proptest! {
    #[test]
    fn requests_round_trip_in_every_version(
        (version, frame) in version().prop_flat_map(|v| (Just(v), request(v))),
        stream: i16,
    ) {
        let bytes = encoded_request(version, stream, &frame);
        check_request(version, &frame, &bytes);
    }

    #[test]
    fn responses_round_trip_in_every_version(
        (version, frame) in version().prop_flat_map(|v| (Just(v), response(v))),
    ) {
        let bytes = encoded_response(version, &frame);
        check_response(version, &frame, &bytes);
    }

    #[test]
    fn any_bytes_are_a_message_or_refused(
        opcode in 0_u8..0x12,
        flags: u8,
        body in vec(prop_oneof![0_u8..4, any::<u8>()], 0..120),
    ) {
        let header = [4, flags, 0, 0, opcode, 0, 0, 0, 0];
        fuzz::frame(&[&header[..], &body].concat());
    }

    /// **F1**.
    #[test]
    fn arbitrary_stream_terminates_without_panic(mut data in vec(prop_oneof![0_u8..8, any::<u8>()], 0..300)) {
        fuzz::frame_sequence(&data);
        fuzz::fix_checksums(&mut data);
        fuzz::frame_sequence(&data);
    }

    #[test]
    fn mutated_message_decodes_or_is_rejected(
        (version, request, response) in
            version().prop_flat_map(|v| (Just(v), request(v), response(v))),
        changes in vec((any::<Index>(), any::<u8>()), 1..4),
        choice: u8,
    ) {
        let request = encoded_request(version, 1, &request);
        let response = encoded_response(version, &response);
        for bytes in [request, response] {
            let mut bytes = bytes.to_vec();
            for (index, byte) in &changes {
                let at = index.index(bytes.len());
                bytes[at] = *byte;
            }
            fuzz::frame(&bytes);
            fuzz::frame_sequence(&[&[choice][..], &bytes].concat());
        }
    }
}

#[test]
fn every_short_body_is_a_message_or_refused() {
    for opcode in Opcode::EVERY {
        for length in 0..40 {
            for fill in [0x00, 0x01, 0x02, 0x7F, 0x80, 0xFF] {
                let mut bytes = vec![fill; HEADER_BYTES + length];
                bytes[4] = opcode.byte();
                fuzz::frame(&bytes);
            }
        }
    }
}
