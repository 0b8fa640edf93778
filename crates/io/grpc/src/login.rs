//! Authenticates calls by their `authorization: Basic …` header (RFC 7617).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use quorate_request::{Frontend, Login};
use quorate_types::RequestError;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Authenticates a call. Returns `None` if authentication is disabled.
pub(crate) async fn login_of(
    frontend: &impl Frontend,
    headers: &HeaderMap,
    from: Option<SocketAddr>,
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
    frontend.authenticate(name, password, from).await.map(Some)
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
    use super::credentials;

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
