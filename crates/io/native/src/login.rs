//! Password authentication with SASL PLAIN.

use quorate_request::{Frontend, Login};
use quorate_types::RequestError;
use std::net::IpAddr;

/// The authenticator class that is announced to drivers.
pub(crate) const AUTHENTICATOR: &str = "org.apache.cassandra.auth.PasswordAuthenticator";
/// The longest password of a role. A longer one can only be a JWT.
const PASSWORD_BYTES_MAX: usize = 72;

/// Authenticates the user name and password in the token of an AUTH_RESPONSE.
pub(crate) async fn log_in(
    frontend: &impl Frontend,
    token: Option<&[u8]>,
    from: IpAddr,
) -> Result<Login, RequestError> {
    let credentials = token.and_then(credentials);
    let (name, password) = credentials.ok_or_else(|| {
        let message =
            "Credential format error: username or password is empty or contains NUL(\\0) character";
        RequestError::Authentication(message.to_owned())
    })?;
    frontend.authenticate(name, password, from).await
}

/// Parses `[authzid]\0name\0password` into the name and the password.
fn credentials(token: &[u8]) -> Option<(String, String)> {
    let mut parts = token.split(|byte| *byte == 0);
    let _acts_as = parts.next()?;
    let name = String::from_utf8(parts.next()?.to_vec()).ok()?;
    let password = String::from_utf8(parts.next()?.to_vec()).ok()?;
    // A JWT with one role needs no name. With a password, an empty name gets Cassandra's error.
    let lacks_name = name.is_empty() && password.len() <= PASSWORD_BYTES_MAX;
    if lacks_name || password.is_empty() || parts.next().is_some() {
        return None;
    }
    Some((name, password))
}

#[cfg(test)]
mod tests {
    use super::credentials;

    #[test]
    fn sasl_plain_token_parses_to_name_and_password() {
        let both = Some(("ann".to_owned(), "s3cret".to_owned()));
        assert_eq!(credentials(b"\0ann\0s3cret"), both);
        assert_eq!(credentials(b"bob\0ann\0s3cret"), both);
        for wrong in [
            &b""[..],
            b"ann",
            b"ann\0s3cret",
            b"\0ann\0",
            b"\0\0s3cret",
            b"\0ann\0s3\0cret",
            b"\0ann\0\xff",
        ] {
            assert_eq!(credentials(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn name_may_be_empty_only_with_a_jwt() {
        let jwt = format!("a.b.{}", "c".repeat(69));
        let message = format!("\0\0{jwt}");
        assert_eq!(credentials(message.as_bytes()), Some((String::new(), jwt)));

        let message = format!("\0\0{}", "p".repeat(72));
        assert_eq!(credentials(message.as_bytes()), None);
    }
}
