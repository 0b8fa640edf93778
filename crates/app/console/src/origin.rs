//! Checks of where a request comes from. They keep other web sites from using the operator's browser.

use crate::error::ApiError;
use quorate_http::{HttpRequest, header};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Returns the address of the client, as far as trusted proxies vouch for it.
pub(crate) fn client_address(request: &HttpRequest, proxies: &[IpAddr]) -> IpAddr {
    // Each proxy appends its peer. The entries before the last untrusted address may be forged.
    let mut hops = request
        .headers
        .get_all("x-forwarded-for")
        .iter()
        .rev()
        .flat_map(|value| value.as_bytes().rsplit(|byte| *byte == b','));
    let mut client = request.from;
    while proxies.contains(&client.to_canonical())
        && let Some(hop) = hops.next()
        && let Ok(address) = String::from_utf8_lossy(hop).trim().parse()
    {
        client = address;
    }
    client
}

/// Checks that passwords and cookies do not cross a network unencrypted.
pub(crate) fn check_transport(request: &HttpRequest) -> Result<(), ApiError> {
    if request.is_tls || request.from.to_canonical().is_loopback() {
        return Ok(());
    }
    Err(ApiError::forbidden(
        "logging in from another host requires TLS; set client_tls_certificate, or set console_plaintext = true to send passwords unencrypted",
    ))
}

/// Checks that `Host` is not a name that another site could have pointed at this node (DNS rebinding).
pub(crate) fn check_host(request: &HttpRequest, advertised: &str) -> Result<(), ApiError> {
    let authority = request.header(header::HOST).unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    let bracketed = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    if host.parse::<Ipv4Addr>().is_ok()
        || bracketed.is_some_and(|host| host.parse::<Ipv6Addr>().is_ok())
        || host.eq_ignore_ascii_case("localhost")
        || host.eq_ignore_ascii_case(advertised)
    {
        return Ok(());
    }
    Err(ApiError::forbidden(
        "authentication is off, so the console must be opened by IP address, as localhost, or by the node's advertise_address",
    ))
}

/// Checks that a `POST` comes from the console's own page.
pub(crate) fn check_origin(request: &HttpRequest) -> Result<(), ApiError> {
    let origin = request
        .header(header::ORIGIN)
        .and_then(|origin| origin.split_once("://"));
    // Behind a proxy that terminates TLS, an https page arrives on a plaintext connection.
    if let Some((scheme, authority)) = origin
        && (scheme == "https" || scheme == "http" && !request.is_tls)
        && request
            .header(header::HOST)
            .is_some_and(|host| host.eq_ignore_ascii_case(authority))
    {
        return Ok(());
    }
    Err(ApiError::forbidden(
        "the Origin header must match the Host header; a proxy must pass both unchanged, and scripts should use Basic authentication",
    ))
}

/// Returns whether the browser that sent a `POST` uses TLS.
pub(crate) fn is_secure(request: &HttpRequest) -> bool {
    request.is_tls
        || request
            .header(header::ORIGIN)
            .is_some_and(|origin| origin.starts_with("https://"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_http::{HeaderMap, HeaderValue, Method};

    fn request(host: &'static str, origin: &'static str, is_tls: bool) -> HttpRequest {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, HeaderValue::from_static(host));
        headers.insert(header::ORIGIN, HeaderValue::from_static(origin));
        HttpRequest {
            method: Method::POST,
            path: String::new(),
            query: String::new(),
            headers,
            body: "".into(),
            from: Ipv4Addr::LOCALHOST.into(),
            is_tls,
            lacks_certificate: false,
        }
    }

    #[test]
    fn plaintext_is_accepted_only_from_loopback() {
        for (from, is_tls, expected) in [
            ("127.0.3.1", false, true),
            ("::ffff:127.0.0.1", false, true),
            ("192.0.2.1", false, false),
            ("192.0.2.1", true, true),
        ] {
            let mut request = request("db", "", is_tls);
            request.from = from.parse().unwrap();
            assert_eq!(check_transport(&request).is_ok(), expected, "{from}");
        }
    }

    #[test]
    fn forwarded_address_is_believed_only_from_trusted_proxies() {
        let proxies = [Ipv4Addr::LOCALHOST.into()];
        for (forwarded, expected) in [
            ("192.0.2.9, 192.0.2.1", "192.0.2.1"),
            ("192.0.2.1,127.0.0.1", "192.0.2.1"),
            ("192.0.2.9, unknown", "127.0.0.1"),
        ] {
            let mut request = request("db", "", false);
            request
                .headers
                .insert("x-forwarded-for", HeaderValue::from_static(forwarded));
            assert_eq!(client_address(&request, &proxies).to_string(), expected);
            assert_eq!(client_address(&request, &[]), request.from);
        }
    }

    #[test]
    fn host_must_be_an_address_or_a_known_name() {
        let is_accepted = |host| check_host(&request(host, "", false), "db.example").is_ok();
        for host in [
            "192.0.2.1:9180",
            "[::1]:9180",
            "[::1]",
            "localhost",
            "DB.example:80",
        ] {
            assert!(is_accepted(host), "{host}");
        }
        for host in ["", "other.example", "127.0.0.1.example", "localhost:x"] {
            assert!(!is_accepted(host), "{host}");
        }
    }

    #[test]
    fn origin_must_match_in_host_and_port() {
        for (origin, is_tls, expected) in [
            ("http://db:9180", false, true),
            ("https://db:9180", false, true),
            ("https://db:9180", true, true),
            ("http://db:9180", true, false),
            ("http://db:9181", false, false),
            ("null", false, false),
        ] {
            let checked = check_origin(&request("db:9180", origin, is_tls));
            assert_eq!(checked.is_ok(), expected, "{origin}");
        }
    }
}
