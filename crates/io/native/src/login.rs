//! Password authentication with SASL PLAIN.

use quorate_request::{Frontend, Login};
use quorate_types::RequestError;
use std::net::IpAddr;

/// The authenticator class that is announced to drivers.
pub(crate) const AUTHENTICATOR: &str = "org.apache.cassandra.auth.PasswordAuthenticator";

/// Authenticates the user name and password in the token of an AUTH_RESPONSE.
pub(crate) async fn log_in(
    frontend: &impl Frontend,
    token: Option<&[u8]>,
    from: IpAddr,
) -> Result<Login, RequestError> {
    let credentials = token.and_then(|token| credentials(token, frontend.accepts_tokens()));
    let (name, password) = credentials.ok_or_else(|| {
        let message =
            "Credential format error: username or password is empty or contains NUL(\\0) character";
        RequestError::Authentication(message.to_owned())
    })?;
    frontend.authenticate(name, password, from).await
}

/// Parses `[authzid]\0name\0password` into the name and the password. A signed token in place of the password can
/// determine the role, so the name may be empty if the node `accepts_tokens`.
fn credentials(token: &[u8], accepts_tokens: bool) -> Option<(String, String)> {
    let mut parts = token.split(|byte| *byte == 0);
    let _acts_as = parts.next()?;
    let name = String::from_utf8(parts.next()?.to_vec()).ok()?;
    let password = String::from_utf8(parts.next()?.to_vec()).ok()?;
    let is_complete = (accepts_tokens || !name.is_empty()) && !password.is_empty();
    (is_complete && parts.next().is_none()).then_some((name, password))
}

#[cfg(test)]
mod tests {
    use super::credentials;

    #[test]
    fn sasl_plain_token_parses_to_name_and_password() {
        let both = Some(("ann".to_owned(), "s3cret".to_owned()));
        assert_eq!(credentials(b"\0ann\0s3cret", false), both);
        assert_eq!(credentials(b"bob\0ann\0s3cret", false), both);
        for wrong in [
            &b""[..],
            b"ann",
            b"ann\0s3cret",
            b"\0ann\0",
            b"\0\0s3cret",
            b"\0ann\0s3\0cret",
            b"\0ann\0\xff",
        ] {
            assert_eq!(credentials(wrong, false), None, "{wrong:?}");
        }
    }

    #[test]
    fn name_may_be_empty_if_the_node_accepts_tokens() {
        let expected = Some((String::new(), "a.b.c".to_owned()));
        assert_eq!(credentials(b"\0\0a.b.c", true), expected);
        assert_eq!(credentials(b"\0\0", true), None);
    }
}
