//! The cache of verified passwords.
//!
//! A lookup is much faster than bcrypt, so it must not serve to test guesses. After one wrong password for a
//! cached role, a client therefore needs a permit, unless that role has logged in from its address. Guesses from such an
//! address are limited by [`super::guesses`].

use super::Digest;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

const CREDENTIALS_MAX: usize = 1_024;
const CLIENTS_MAX: usize = 65_536;

/// The digests of successful attempts. Each covers its hash, so no entry matches after a password change.
#[derive(Default)]
pub(super) struct VerifiedPasswords {
    /// The key is the digest of a role's name and hash. Several roles may have the same hash.
    by_credential: HashMap<Digest, Entry>,
    clients: HashSet<(Digest, IpAddr)>,
}

struct Entry {
    digest: Digest,
    has_seen_wrong_password: bool,
}

impl VerifiedPasswords {
    /// Returns whether an attempt succeeds without a verification.
    pub(super) fn accepts(
        &mut self,
        credential: impl FnOnce() -> Digest,
        digest: Digest,
        from: IpAddr,
    ) -> bool {
        if self.clients.contains(&(digest, from)) {
            return true;
        }
        let credential = credential();
        let Some(entry) = self.by_credential.get_mut(&credential) else {
            return false;
        };
        entry.has_seen_wrong_password |= entry.digest != digest;
        !entry.has_seen_wrong_password && self.accepts_with_permit(credential, digest, from)
    }

    /// Like [`Self::accepts`], for a caller that holds a permit and runs bcrypt after a miss, which limits the rate of guesses.
    pub(super) fn accepts_with_permit(
        &mut self,
        credential: Digest,
        digest: Digest,
        from: IpAddr,
    ) -> bool {
        let is_right = self
            .by_credential
            .get(&credential)
            .is_some_and(|entry| entry.digest == digest);
        if is_right {
            self.add_client(digest, from);
        }
        is_right
    }

    /// Notes a successful verification.
    pub(super) fn insert(&mut self, credential: Digest, digest: Digest, from: IpAddr) {
        if self.by_credential.len() >= CREDENTIALS_MAX {
            self.by_credential.clear();
        }
        self.by_credential.entry(credential).or_insert(Entry {
            digest,
            has_seen_wrong_password: false,
        });
        self.add_client(digest, from);
    }

    fn add_client(&mut self, digest: Digest, from: IpAddr) {
        if self.clients.len() >= CLIENTS_MAX {
            self.clients.clear();
        }
        self.clients.insert((digest, from));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_wrong_password_a_new_address_is_accepted_only_with_a_permit() {
        let (credential, right, wrong) = ([0; 32], [1; 32], [2; 32]);
        let [first, second] = [1, 2].map(|last| IpAddr::from([127, 0, 0, last]));
        let mut cache = VerifiedPasswords::default();
        cache.insert(credential, right, first);
        assert!(!cache.accepts(|| credential, wrong, second));
        assert!(!cache.accepts_with_permit(credential, wrong, second));
        assert!(!cache.accepts(|| credential, right, second));
        assert!(cache.accepts_with_permit(credential, right, second));
        assert!(cache.accepts(|| credential, right, second));
    }
}
