//! A stream of envelopes, plain or in segments: see `quorate_frame::fuzz::frame_sequence`.

#![no_main]

use quorate_fuzz as _;

libfuzzer_sys::fuzz_target!(|data: &[u8]| quorate_frame::fuzz::frame_sequence(data));

// Random mutations do not produce valid checksums. Three in four inputs get corrected ones, so that
// they reach the decoder; the rest exercise checksum validation.
libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let size = libfuzzer_sys::fuzzer_mutate(data, size, max_size);
    if !seed.is_multiple_of(4)
        && let Some(mutated) = data.get_mut(..size)
    {
        quorate_frame::fuzz::fix_checksums(mutated);
    }
    size
});
