//! Hashes and verifies passwords. This work is deliberately slow, so it runs on separate threads, with limited
//! concurrency and a fair queue.
//!
//! ```text
//!   too many guesses ──────▶ needs a permit, whether it is right or wrong
//!   verified recently ─────▶ accepted at once
//!   being verified now ────▶ waits for the same result, if it is from the same address
//!   otherwise: a permit ───▶ verified on a thread
//! ```
//!
//! Permits rotate among client addresses, and among the names tried from one address. A flood of wrong passwords
//! therefore delays or refuses mainly the new logins with the same name and address.

mod guesses;
pub(crate) mod permits;
mod sha_crypt;
mod verified;

pub(crate) use permits::at_once_max;

use guesses::Guesses;
use permits::Permits;
use quorate_cluster::SaltedHash;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use ring::hmac;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use verified::VerifiedPasswords;

/// The bcrypt work factor. One hash takes about 50 ms.
const COST: u32 = 10;
/// The hash that is verified for an unknown name, so that the response time does not reveal which names
/// exist.
const DUMMY_HASH: &str = "$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy";

/// Verifies passwords at a bounded cost.
#[derive(Debug)]
pub(crate) struct Passwords {
    /// A key known only to this process. It lets the cache recognize a password without storing it.
    key: hmac::Key,
    permits: Permits,
    known: Arc<Mutex<LoginCache>>,
}

/// Keyed digests of login attempts, each covering a hash and the password given for it.
#[derive(Default)]
struct LoginCache {
    verified: VerifiedPasswords,
    guesses: Guesses,
    /// The attempts being verified, with the other logins that wait for each result. Addresses share no entry, because
    /// finding one would confirm a guess without a verification.
    compared: HashMap<(Digest, IpAddr), Vec<oneshot::Sender<bool>>>,
}

impl std::fmt::Debug for LoginCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The keys are derived from passwords.
        f.debug_struct("LoginCache").finish_non_exhaustive()
    }
}

type Digest = [u8; 32];

/// The role name and client address of a login attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) name: &'a str,
    pub(crate) from: IpAddr,
    /// Whether the previous login on the same connection succeeded with this name and password.
    pub(crate) is_repeated: bool,
}

impl Passwords {
    /// `secret` must be known only to this process.
    pub(crate) fn new(secret: &[u8]) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, secret),
            permits: Permits::new(at_once_max()),
            known: Arc::default(),
        }
    }

    /// Locks the cache. Nothing panics while the lock is held.
    fn known(&self) -> MutexGuard<'_, LoginCache> {
        lock(&self.known)
    }

    fn digest<const PARTS: usize>(&self, parts: [&str; PARTS]) -> Digest {
        let mut context = hmac::Context::with_key(&self.key);
        for part in parts {
            context.update(&part.len().to_be_bytes());
            context.update(part.as_bytes());
        }
        let tag = context.sign();
        tag.as_ref().try_into().unwrap_or_default()
    }

    /// Hashes a password with this salt.
    pub(crate) async fn hash(
        &self,
        attempt: Attempt<'_>,
        password: String,
        salt: [u8; 16],
    ) -> Result<SaltedHash, RequestError> {
        let work = move || {
            let parts = bcrypt::hash_with_salt(password, COST, salt).ok()?;
            SaltedHash::new(parts.format_for_version(bcrypt::Version::TwoA))
        };
        let hashed = self.with_permit(attempt, true, work).await?;
        hashed.ok_or_else(|| {
            RequestError::Server("internal error: failed to hash the password".to_owned())
        })
    }

    /// Returns whether the password matches the hash or, during a rotation, the old hash. Without a hash the result is
    /// `false`, but takes equally long.
    pub(crate) async fn is_of_either(
        &self,
        attempt: Attempt<'_>,
        password: &str,
        hash: Option<&SaltedHash>,
        old_hash: Option<&SaltedHash>,
    ) -> Result<bool, RequestError> {
        let current = hash.map_or(DUMMY_HASH, SaltedHash::expose);
        // Both hashes form one credential. Apart, each call with the old password would be a wrong guess at the new one.
        let both = old_hash.map(|old| [current, old.expose()].concat());
        let compared = both.as_deref().unwrap_or(current);
        // Include the name, so that unknown names are verified separately, as existing ones are.
        let digest = self.digest([attempt.name, compared, password]);
        let credential = || self.digest([attempt.name, compared]);
        let key = (digest, attempt.from);
        // It shares this attempt's result with other logins. If it is dropped early, they verify for themselves.
        let mut guard = loop {
            let answer = {
                let mut known = self.known();
                if !attempt.is_repeated && known.guesses.is_exhausted(credential, attempt.from) {
                    break None;
                }
                if known.verified.accepts(credential, digest, attempt.from) {
                    return Ok(hash.is_some());
                }
                let Some(others) = known.compared.get_mut(&key) else {
                    known.compared.insert(key, Vec::new());
                    known.guesses.add(credential(), attempt.from);
                    break Some(VerificationGuard {
                        passwords: self,
                        key,
                        result: None,
                    });
                };
                let (reply_tx, answer) = oneshot::channel();
                if others.len() == others.capacity() {
                    others.retain(|other| !other.is_closed());
                }
                others.push(reply_tx);
                answer
            };
            // An error means that the verifying login was cancelled, so this one takes over.
            if let Ok(is_right) = answer.await {
                return Ok(is_right);
            }
        };
        let is_right = self
            .compare(attempt, (credential(), digest), password, hash, old_hash)
            .await?;
        if let Some(guard) = &mut guard {
            guard.result = Some(is_right);
        }
        Ok(is_right)
    }

    async fn compare(
        &self,
        attempt: Attempt<'_>,
        (credential, digest): (Digest, Digest),
        password: &str,
        hash: Option<&SaltedHash>,
        old_hash: Option<&SaltedHash>,
    ) -> Result<bool, RequestError> {
        let old_hash = old_hash.cloned();
        let (password, hash, known) = (password.to_owned(), hash.cloned(), Arc::clone(&self.known));
        let from = attempt.from;
        // The thread fills the cache, so that a client whose timeout is shorter than a verification succeeds when it retries.
        let work = move || {
            // Another login may have verified the password while this one was queued.
            let is_cached = hash.is_some()
                && lock(&known)
                    .verified
                    .accepts_with_permit(credential, digest, from);
            let is_right = is_cached
                || verify(&password, hash.as_ref())
                || old_hash.is_some_and(|old| verify(&password, Some(&old)));
            let mut known = lock(&known);
            if is_right && !is_cached {
                known.verified.insert(credential, digest, from);
            }
            known.guesses.note_verified(credential, from);
            is_right
        };
        self.with_permit(attempt, false, work).await
    }

    async fn with_permit<T: Send + 'static>(
        &self,
        attempt: Attempt<'_>,
        has_logged_in: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        // Queue by a digest of the name, so that existing and unknown names wait alike.
        let [name, ..] = self.digest([attempt.name]);
        let permit = self.permits.take(attempt.from, name, has_logged_in);
        let permit = permit.await.ok_or_else(|| {
            RequestError::Overloaded(
                "too many login attempts are waiting for a password check; retry later".to_owned(),
            )
        })?;
        // The simulator has no threads, and its time stands still during the work.
        let Ok(runtime) = Handle::try_current() else {
            return Ok(work());
        };
        // The permit is held until the work ends, even if the caller is dropped.
        let done = runtime.spawn_blocking(move || {
            let done = work();
            drop(permit);
            done
        });
        let done = done.await;
        done.map_err(|_| {
            RequestError::Server("internal error: the password check did not complete".to_owned())
        })
    }
}

fn verify(password: &str, hash: Option<&SaltedHash>) -> bool {
    if let Some(hash) = hash.and_then(SaltedHash::sha_crypt) {
        // This hash is much cheaper. Alone, it would reveal that the role exists, and allow faster guessing.
        std::hint::black_box(bcrypt::verify(password, DUMMY_HASH).is_ok());
        return sha_crypt::verify(password.as_bytes(), hash);
    }
    let compared = hash.map_or(DUMMY_HASH, SaltedHash::expose);
    // A hash that a client supplied may be malformed. It then matches no password.
    bcrypt::verify(password, compared).unwrap_or(false) && hash.is_some()
}

/// Ends a verification, and passes its result to the logins that wait for it.
struct VerificationGuard<'a> {
    passwords: &'a Passwords,
    key: (Digest, IpAddr),
    result: Option<bool>,
}

impl Drop for VerificationGuard<'_> {
    fn drop(&mut self) {
        let waiters = self.passwords.known().compared.remove(&self.key);
        if let Some(is_right) = self.result {
            for waiter in waiters.into_iter().flatten() {
                // The waiter may have been cancelled.
                let _ = waiter.send(is_right);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use std::net::Ipv4Addr;

    const ANN: Attempt<'_> = Attempt {
        name: "ann",
        from: IpAddr::V4(Ipv4Addr::LOCALHOST),
        is_repeated: false,
    };

    impl Passwords {
        async fn is_of(
            &self,
            attempt: Attempt<'_>,
            password: &str,
            hash: Option<&SaltedHash>,
        ) -> Result<bool, RequestError> {
            self.is_of_either(attempt, password, hash, None).await
        }
    }

    async fn hash(passwords: &Passwords, password: &str, salt: u8) -> SaltedHash {
        let hash = passwords.hash(ANN, password.to_owned(), [salt; 16]).await;
        hash.unwrap()
    }

    #[tokio::test]
    async fn hash_matches_only_its_own_password() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        assert!(hash.expose().starts_with("$2a$10$"));
        let is_of = async |password, hash| passwords.is_of(ANN, password, hash).await;
        for _ in 0..2 {
            assert_eq!(is_of("secret", Some(&hash)).await, Ok(true));
            assert_eq!(is_of("Secret", Some(&hash)).await, Ok(false));
            // The password of the dummy hash is public, but matches no role.
            assert_eq!(is_of("password", None).await, Ok(false));
        }
        let no_hash = SaltedHash::new(format!("$2a$10${}", "x".repeat(53)));
        assert_eq!(is_of("secret", no_hash.as_ref()).await, Ok(false));
    }

    #[tokio::test]
    async fn verified_password_is_cached_until_the_hash_changes() {
        let passwords = Passwords::new(b"key");
        let old = hash(&passwords, "secret", 7).await;
        assert_eq!(passwords.is_of(ANN, "secret", Some(&old)).await, Ok(true));
        // No verification can run now, so only cached passwords are accepted.
        let busy = passwords.permits.fill(ANN.from);
        assert_eq!(passwords.is_of(ANN, "secret", Some(&old)).await, Ok(true));
        assert!(passwords.is_of(ANN, "Secret", Some(&old)).await.is_err());
        drop(busy);
        let new = hash(&passwords, "other", 8).await;
        assert_eq!(passwords.is_of(ANN, "secret", Some(&new)).await, Ok(false));
    }

    #[tokio::test]
    async fn both_passwords_of_a_rotation_are_cached_until_it_ends() {
        let passwords = Passwords::new(b"key");
        let old = hash(&passwords, "old", 7).await;
        let new = hash(&passwords, "new", 8).await;
        for is_busy in [false, true] {
            let _busy = is_busy.then(|| passwords.permits.fill(ANN.from));
            for password in ["old", "new"] {
                let result = passwords.is_of_either(ANN, password, Some(&new), Some(&old));
                assert_eq!(result.await, Ok(true), "{password}");
            }
        }
        let wrong = passwords.is_of_either(ANN, "other", Some(&new), Some(&old));
        assert_eq!(wrong.await, Ok(false));
        assert_eq!(passwords.is_of(ANN, "old", Some(&new)).await, Ok(false));
    }

    #[tokio::test]
    async fn roles_with_the_same_hash_are_cached_separately() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        for (last, is_busy) in [(1, false), (2, true)] {
            let from = IpAddr::from([127, 0, 0, last]);
            let _busy = is_busy.then(|| passwords.permits.fill(from));
            for name in ["reader", "writer"] {
                assert_eq!(
                    passwords
                        .is_of(Attempt { name, from, ..ANN }, "secret", Some(&hash))
                        .await,
                    Ok(true)
                );
            }
        }
    }

    #[tokio::test]
    async fn queued_login_consults_the_cache_and_sheds_cancelled_waiters() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        let other_client = IpAddr::from([127, 0, 0, 2]);
        let busy = passwords.permits.fill(other_client);
        // Only the cache accepts this password.
        let log_in = || passwords.is_of(ANN, "cached", Some(&hash));
        let mut login = Box::pin(log_in());
        assert!(futures_util::poll!(&mut login).is_pending());
        for _ in 0..1_000 {
            assert_eq!(log_in().now_or_never(), None);
        }
        assert!(passwords.known().compared.values().flatten().count() < 10);
        let credential = passwords.digest([ANN.name, hash.expose()]);
        let digest = passwords.digest([ANN.name, hash.expose(), "cached"]);
        passwords
            .known()
            .verified
            .insert(credential, digest, other_client);
        drop(busy);
        assert_eq!(login.await, Ok(true));
    }

    #[tokio::test]
    async fn after_a_wrong_guess_each_new_address_needs_a_permit() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        let address = |last| IpAddr::from([127, 0, 0, last]);
        let log_in = async |last, password| {
            let attempt = Attempt {
                from: address(last),
                ..ANN
            };
            passwords.is_of(attempt, password, Some(&hash)).await == Ok(true)
        };
        let is_cached = async |last, password| {
            let _busy = passwords.permits.fill(address(last));
            log_in(last, password).await
        };
        assert!(log_in(1, "secret").await);
        assert!(is_cached(2, "secret").await);
        assert!(!is_cached(3, "wrong").await);
        assert!(!is_cached(3, "secret").await);
        assert!(log_in(4, "secret").await);
        for last in 1..=5 {
            assert_eq!(is_cached(last, "secret").await, [1, 2, 4].contains(&last));
        }
    }

    #[tokio::test]
    async fn after_many_unverified_guesses_right_and_wrong_passwords_are_refused_alike() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        let log_in = async |attempt, password: &str| {
            passwords.is_of(attempt, password, Some(&hash)).await.ok()
        };
        let elsewhere = Attempt {
            from: IpAddr::from([127, 0, 0, 2]),
            ..ANN
        };
        assert_eq!(log_in(ANN, "secret").await, Some(true));
        assert_eq!(log_in(elsewhere, "secret").await, Some(true));
        let busy = passwords.permits.fill(ANN.from);
        for guess in 0..guesses::UNVERIFIED_MAX {
            assert_eq!(log_in(ANN, "secret").await, Some(true));
            assert_eq!(log_in(ANN, &format!("guess {guess}")).await, None);
        }
        assert_eq!(log_in(ANN, "wrong").await, None);
        assert_eq!(log_in(ANN, "secret").await, None);
        // Other addresses, and connections that have logged in, are not affected.
        let repeated = Attempt {
            is_repeated: true,
            ..ANN
        };
        assert_eq!(log_in(repeated, "secret").await, Some(true));
        assert_eq!(log_in(elsewhere, "secret").await, Some(true));
        // Each check with a permit allows one more guess.
        drop(busy);
        assert_eq!(log_in(ANN, "secret").await, Some(true));
        let _busy = passwords.permits.fill(ANN.from);
        assert_eq!(log_in(ANN, "secret").await, Some(true));
        assert_eq!(log_in(ANN, "wrong").await, None);
        assert_eq!(log_in(ANN, "secret").await, None);
    }

    #[tokio::test]
    async fn concurrent_logins_with_the_same_password_share_one_verification() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        // Many more logins than may wait for a permit.
        let all = (0..1_000).map(|_| passwords.is_of(ANN, "secret", Some(&hash)));
        assert!(join_all(all).await.iter().all(|answer| *answer == Ok(true)));
        let all = (0..1_000).map(|_| passwords.is_of(ANN, "wrong", Some(&hash)));
        assert!(
            join_all(all)
                .await
                .iter()
                .all(|answer| *answer == Ok(false))
        );
        assert!(passwords.known().compared.is_empty());
    }

    #[tokio::test]
    async fn queued_login_does_not_confirm_a_guess_from_another_address() {
        let passwords = Passwords::new(b"key");
        let hash = hash(&passwords, "secret", 7).await;
        let other_client = Attempt {
            from: IpAddr::from([127, 0, 0, 2]),
            ..ANN
        };
        let busy = passwords.permits.fill(other_client.from);
        let mut login = Box::pin(passwords.is_of(ANN, "secret", Some(&hash)));
        assert!(futures_util::poll!(&mut login).is_pending());
        for guess in ["wrong", "secret"] {
            let answer = passwords
                .is_of(other_client, guess, Some(&hash))
                .now_or_never();
            assert!(
                matches!(answer, Some(Err(RequestError::Overloaded(_)))),
                "{guess}: {answer:?}"
            );
        }
        drop(busy);
        assert_eq!(login.await, Ok(true));
    }

    #[test]
    fn cancelled_login_caches_only_a_right_password() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            let passwords = Passwords::new(b"key");
            let hash = hash(&passwords, "secret", 7).await;
            for (password, cached) in [("wrong", None), ("secret", Some(true))] {
                // The only blocking thread runs these three tasks in order.
                let (release, released) = std::sync::mpsc::channel::<()>();
                runtime.spawn_blocking(move || released.recv());
                assert_eq!(
                    passwords.is_of(ANN, password, Some(&hash)).now_or_never(),
                    None
                );
                drop(release);
                runtime.spawn_blocking(|| ()).await.unwrap();
                let _busy = passwords.permits.fill(ANN.from);
                assert_eq!(
                    passwords.is_of(ANN, password, Some(&hash)).await.ok(),
                    cached
                );
            }
        });
    }

    #[test]
    fn waiter_verifies_the_password_itself_when_the_first_login_is_cancelled() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            let passwords = Passwords::new(b"key");
            let hash = hash(&passwords, "secret", 7).await;
            // Occupy the only blocking thread, so that the first comparison cannot finish early.
            let (release, released) = std::sync::mpsc::channel::<()>();
            runtime.spawn_blocking(move || released.recv());
            let mut first = Box::pin(passwords.is_of(ANN, "secret", Some(&hash)));
            assert!(futures_util::poll!(&mut first).is_pending());
            let mut second = Box::pin(passwords.is_of(ANN, "secret", Some(&hash)));
            assert!(futures_util::poll!(&mut second).is_pending());
            drop(first);
            drop(release);
            assert_eq!(second.await, Ok(true));
        });
    }
}
