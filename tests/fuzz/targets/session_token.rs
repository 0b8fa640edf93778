//! A session token without its checksum, which random mutations would not produce.

#![no_main]

use quorate_fuzz as _;
use quorate_types::Token;
use quorate_types::session::{SessionState, SessionToken};

libfuzzer_sys::fuzz_target!(|data: &[u8]| check(data));

fn check(body: &[u8]) {
    let _ = SessionToken::decode(body);
    let hash = Token::of_key(body);
    let bytes = [body, &(hash.value() as u32).to_be_bytes()].concat();
    if let Ok(token) = SessionToken::decode(&bytes) {
        assert_eq!(SessionToken::decode(&token.encode()), Ok(token));
    }
    let mut state = SessionState::resume(&bytes);
    let sent = state.token_for(Some(hash));
    let _ = state.merge(&sent, &bytes);
    state.export();
}
