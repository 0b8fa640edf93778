//! Gossip tests: scripted tests of one node, and a small cluster on a lossy network.

mod cluster;
mod conversation;

/// A generator of random numbers from a seed (xorshift64*).
pub(crate) fn random(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    move || {
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        state.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}
