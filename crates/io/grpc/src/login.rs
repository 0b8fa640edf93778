//! Authenticates calls by their `authorization: Basic …` header (RFC 7617).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use quorate_request::{Frontend, Login};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Mutex;

/// The `authorization` header of a connection's last successful login, until a call has another one. A proxy can put
/// several clients on one connection, so one guess ends the trust in it.
#[derive(Default)]
pub(crate) struct LastLogin(Mutex<Option<Vec<u8>>>);

impl std::fmt::Debug for LastLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LastLogin").finish_non_exhaustive()
    }
}

impl LastLogin {
    fn is_repeated_by(&self, header: &[u8]) -> bool {
        let mut last = lock(&self.0);
        if last.as_deref() != Some(header) {
            *last = None;
        }
        last.is_some()
    }

    fn set(&self, header: &[u8]) {
        *lock(&self.0) = Some(header.to_vec());
    }
}

/// Checks that the role of an open stream has not been dropped, and may still log in.
pub(crate) fn check_login(
    frontend: &impl Frontend,
    login: Option<&Login>,
) -> Result<(), RequestError> {
    match login {
        Some(login) if !frontend.metadata().roles.is_valid_login(login) => {
            Err(RequestError::Unauthorized(format!(
                "The role {} that you logged in as has been dropped, or may no longer log in",
                login.role
            )))
        }
        _ => Ok(()),
    }
}

/// Authenticates a call. Returns `None` if authentication is disabled.
pub(crate) async fn login_of(
    frontend: &impl Frontend,
    headers: &HeaderMap,
    from: Option<SocketAddr>,
    last: &LastLogin,
) -> Result<Option<Login>, RequestError> {
    if !frontend.requires_authentication() {
        return Ok(None);
    }
    let refused = |message: &str| RequestError::Authentication(message.to_owned());
    let value = headers.get("authorization").ok_or_else(|| {
        refused(
            "You must log in: the call has no credentials (with quorate shell or quorate admin, use -u ROLE)",
        )
    })?;
    let (name, password) = value.to_str().ok().and_then(credentials).ok_or_else(|| {
        refused("The authorization header must contain valid 'Basic' credentials")
    })?;
    let from = from.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |from| from.ip());
    if last.is_repeated_by(value.as_bytes()) {
        let login = frontend.authenticate_again(name, password, from).await?;
        return Ok(Some(login));
    }
    let login = frontend.authenticate(name, password, from).await?;
    last.set(value.as_bytes());
    Ok(Some(login))
}

/// Parses `Basic base64(name:password)` into the name and the password.
pub fn credentials(value: &str) -> Option<(String, String)> {
    let (scheme, encoded) = value.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::{LastLogin, credentials};

    #[test]
    fn other_credentials_end_the_trust_in_a_connection() {
        let last = LastLogin::default();
        assert!(!last.is_repeated_by(b"right"));
        last.set(b"right");
        assert!(last.is_repeated_by(b"right") && last.is_repeated_by(b"right"));
        assert!(!last.is_repeated_by(b"guess"));
        assert!(!last.is_repeated_by(b"right"));
    }

    #[test]
    fn basic_credentials_parse_to_name_and_password() {
        let both = |name: &str, password: &str| Some((name.to_owned(), password.to_owned()));
        let given = [
            ("Basic YW5uOm9wZW4gc2VzYW1l", both("ann", "open sesame")),
            ("basic YW5uOmE6Yg==", both("ann", "a:b")),
            ("Bearer YW5uOm9wZW4gc2VzYW1l", None),
            ("Basic", None),
            ("Basic YW5u", None),
            ("Basic !", None),
            ("Basic /w==", None),
        ];
        for (value, expected) in given {
            assert_eq!(credentials(value), expected, "{value}");
        }
    }
}
