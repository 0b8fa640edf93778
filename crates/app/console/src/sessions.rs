//! The sessions of one node, which exist only in its memory.

use quorate_cluster::{Login, Metadata, SaltedHash};
use ring::digest::{SHA256, digest};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub(crate) const LIFETIME: Duration = Duration::from_hours(8);
const SESSIONS_MAX: usize = 1_000;

/// A successful login.
pub(crate) struct Session {
    pub(crate) login: Login,
    /// The role's [password hashes](passwords_of) at that time.
    pub(crate) passwords: Vec<SaltedHash>,
    pub(crate) began: Instant,
}

impl Session {
    /// Returns whether the role could still log in, with the same password if the login used one.
    pub(crate) fn is_valid(&self, metadata: &Metadata) -> bool {
        metadata.roles.is_valid_login(&self.login)
            && (self.login.credential.is_some()
                || passwords_of(metadata, &self.login.role) == self.passwords)
    }
}

/// Returns the hashes of a role's valid passwords. There are two during a rotation.
pub(crate) fn passwords_of(metadata: &Metadata, role: &str) -> Vec<SaltedHash> {
    let Some(role) = metadata.roles.get(role) else {
        return Vec::new();
    };
    let hashes = role.salted_hash.iter().chain(&role.login_rules.old_hash);
    hashes.cloned().collect()
}

/// The sessions by the hash of their id, so that the time of a lookup reveals nothing about the ids.
#[derive(Default)]
pub(crate) struct Sessions(BTreeMap<Vec<u8>, Session>);

impl Sessions {
    /// Adds a session. If there are too many, ends the oldest one of the role that has the most.
    pub(crate) fn insert(&mut self, id: &str, session: Session) {
        self.0.retain(|_, old| session.began < old.began + LIFETIME);
        if self.0.len() >= SESSIONS_MAX
            && let Some(evicted) = self.eviction_candidate()
        {
            self.0.remove(&evicted);
        }
        self.0.insert(hash(id), session);
    }

    pub(crate) fn get(&self, id: &str, now: Instant) -> Option<&Session> {
        self.0
            .get(&hash(id))
            .filter(|session| now < session.began + LIFETIME)
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.0.remove(&hash(id));
    }

    fn eviction_candidate(&self) -> Option<Vec<u8>> {
        let mut counts = BTreeMap::<&str, usize>::new();
        for session in self.0.values() {
            *counts.entry(&session.login.role).or_default() += 1;
        }
        let (role, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        let of_role = self
            .0
            .iter()
            .filter(|(_, session)| &*session.login.role == role);
        Some(of_role.min_by_key(|(_, session)| session.began)?.0.clone())
    }
}

fn hash(id: &str) -> Vec<u8> {
    digest(&SHA256, id.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Epoch;

    fn session(role: &str, began: Instant) -> Session {
        let login = Login {
            role: role.into(),
            created: Epoch(1),
            credential: None,
        };
        Session {
            login,
            passwords: Vec::new(),
            began,
        }
    }

    #[test]
    fn session_expires_after_eight_hours() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        sessions.insert("a", session("operator", start));
        assert!(
            sessions
                .get("a", start + Duration::from_mins(479))
                .is_some()
        );
        assert!(sessions.get("a", start + Duration::from_hours(8)).is_none());
        assert!(sessions.get("b", start).is_none());
    }

    #[test]
    fn role_with_many_logins_evicts_only_its_own_sessions() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        sessions.insert("first", session("operator", start));
        for number in 1..=1_005 {
            sessions.insert(
                &number.to_string(),
                session("script", start + Duration::from_secs(number)),
            );
        }
        assert_eq!(sessions.0.len(), SESSIONS_MAX);
        let exist = ["first", "6", "7", "1005"].map(|id| sessions.get(id, start).is_some());
        assert_eq!(exist, [true, false, true, true]);
    }
}
