//! The cache of verified passwords.
//!
//! A lookup is much faster than bcrypt, so it must not serve to test guesses. After one wrong password for a role, the
//! cache therefore accepts only the addresses from which that role has logged in.

use super::Digest;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

const HASHES_MAX: usize = 1_024;
const CLIENTS_MAX: usize = 65_536;

/// The digests of successful attempts. Each covers its hash, so no entry matches after a password change.
#[derive(Default)]
pub(super) struct Proven {
    /// The attempt that is accepted from any address, or `None` after a wrong password.
    by_hash: HashMap<String, Option<Digest>>,
    clients: HashSet<(Digest, IpAddr)>,
}

impl Proven {
    /// Returns whether an attempt succeeds without a verification.
    pub(super) fn accepts(&mut self, hash: &str, digest: Digest, from: IpAddr) -> bool {
        if self.clients.contains(&(digest, from)) {
            return true;
        }
        let Some(right) = self.by_hash.get_mut(hash) else {
            return false;
        };
        let is_right = *right == Some(digest);
        if is_right {
            self.add_client(digest, from);
        } else {
            *right = None;
        }
        is_right
    }

    /// Notes a successful verification.
    pub(super) fn insert(&mut self, hash: &str, digest: Digest, from: IpAddr) {
        if self.by_hash.len() >= HASHES_MAX {
            self.by_hash.clear();
        }
        self.by_hash.entry(hash.to_owned()).or_insert(Some(digest));
        self.add_client(digest, from);
    }

    fn add_client(&mut self, digest: Digest, from: IpAddr) {
        if self.clients.len() >= CLIENTS_MAX {
            self.clients.clear();
        }
        self.clients.insert((digest, from));
    }
}
