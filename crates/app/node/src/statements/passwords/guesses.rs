//! Limits the guesses that a client can rule out without a verification.
//!
//! A right password may be answered from the cache, or join another login's verification. Any other treatment thus shows
//! that a guess is wrong, even if the guess is then refused or cancelled. Each such guess is therefore counted until a
//! verification makes up for it. At the limit, right passwords lose both shortcuts.

use super::Digest;
use std::collections::HashMap;
use std::net::IpAddr;

/// More than the queue holds for one role and address, so that logins that are all verified do not reach it.
pub(super) const UNVERIFIED_MAX: u8 = 10;
const CLIENTS_MAX: usize = 65_536;

/// The number of unverified guesses for each credential and address. No count is zero.
#[derive(Default)]
pub(super) struct Guesses(HashMap<(Digest, IpAddr), u8>);

impl Guesses {
    /// Returns whether every attempt must wait for a permit of its own.
    pub(super) fn is_exhausted(&self, credential: impl FnOnce() -> Digest, from: IpAddr) -> bool {
        !self.0.is_empty() && self.0.get(&(credential(), from)) == Some(&UNVERIFIED_MAX)
    }

    /// Counts an attempt that has found no shortcut.
    pub(super) fn add(&mut self, credential: Digest, from: IpAddr) {
        if self.0.len() >= CLIENTS_MAX {
            self.0.clear();
        }
        let count = self.0.entry((credential, from)).or_default();
        *count = UNVERIFIED_MAX.min(*count + 1);
    }

    /// Counts an attempt that has held a permit until it had its result.
    pub(super) fn note_verified(&mut self, credential: Digest, from: IpAddr) {
        let key = (credential, from);
        if let Some(count) = self.0.remove(&key)
            && count > 1
        {
            self.0.insert(key, count - 1);
        }
    }
}
