//! Authenticates calls by their `authorization` header, which is `Basic` (RFC 7617) or `Bearer` (RFC 6750). A call
//! without that header is authenticated by the certificate of its connection.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use quorate_net::Certificate;
use quorate_request::{Frontend, Login};
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;
use tonic::Status;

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
    from: IpAddr,
) -> Result<(), RequestError> {
    match login {
        Some(login) if !frontend.metadata().roles.is_valid_login(login) => {
            Err(RequestError::Unauthorized(format!(
                "The role {} that you logged in as has been dropped, or may no longer log in",
                login.role
            )))
        }
        Some(login) => frontend.check_login_rules(login, from),
        None => Ok(()),
    }
}

/// Returns the time until the caller's token expires, or `None` if it has none.
pub(crate) fn time_left(frontend: &impl Frontend, login: Option<&Login>) -> Option<Duration> {
    frontend.login_time_left(login?)
}

/// Completes after [`time_left`], and never for a login without a token.
pub(crate) async fn expiry(time_left: Option<Duration>) {
    match time_left {
        Some(left) => tokio::time::sleep(left).await,
        None => std::future::pending().await,
    }
}

/// Returns the status that ends a stream when its token expires. Its code tells a client to open the stream again.
pub(crate) fn expired() -> Status {
    Status::unavailable("the token has expired; open the stream again with a new one")
}

/// Authenticates a call. Returns `None` if authentication is disabled.
pub(crate) async fn login_of(
    frontend: &impl Frontend,
    headers: &HeaderMap,
    certificate: Option<&Certificate>,
    from: Option<SocketAddr>,
    last: &LastLogin,
) -> Result<Option<Login>, RequestError> {
    if !frontend.requires_authentication() {
        return Ok(None);
    }
    let refused = |message: &str| RequestError::Authentication(message.to_owned());
    let from = from.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |from| from.ip());
    let Some(value) = headers.get("authorization") else {
        if let Some(certificate) = certificate
            && let Some(login) = frontend.authenticate_certificate(&certificate.names(), from)?
        {
            return Ok(Some(login));
        }
        return Err(refused(
            "You must log in: the call has no credentials (with quorate shell or quorate admin, use -u ROLE)",
        ));
    };
    let (name, password) = value.to_str().ok().and_then(credentials).ok_or_else(|| {
        refused(
            "The authorization header must contain valid 'Basic' credentials, or a 'Bearer' token",
        )
    })?;
    if last.is_repeated_by(value.as_bytes()) {
        let login = frontend.authenticate_again(name, password, from).await?;
        return Ok(Some(login));
    }
    let login = frontend.authenticate(name, password, from).await?;
    last.set(value.as_bytes());
    Ok(Some(login))
}

/// Parses `Basic base64(name:password)` into the name and the password, and `Bearer token` into an empty name and the
/// token.
pub fn credentials(value: &str) -> Option<(String, String)> {
    let (scheme, encoded) = value.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((String::new(), encoded.trim().to_owned()));
    }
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
            ("Bearer a.b.c", both("", "a.b.c")),
            ("Digest YW5uOm9wZW4gc2VzYW1l", None),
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
