//! The staleness bound, the session token, the trace context and the result of a condition in the custom payload.

use crate::{operation, outcome, receipt};
use bytes::Bytes;
use quorate_request::TraceParent;
use quorate_types::RequestError;
use std::collections::BTreeMap;
use std::time::Duration;

/// Payload key of the staleness bound, a CQL duration in UTF-8 such as `200ms`.
const MAX_STALENESS_KEY: &str = "quorate-max-staleness";
/// Payload key of the session token, in requests and responses. An empty value starts a session.
pub(crate) const SESSION_KEY: &str = "quorate-session";
/// Payload key in the response to a transaction. The value is `true` or `false` in UTF-8: whether its condition held.
pub(crate) const APPLIED_KEY: &str = "quorate-applied";

/// Every payload key that a request may use.
const KEYS: [&str; 7] = [
    receipt::KEY,
    MAX_STALENESS_KEY,
    SESSION_KEY,
    operation::KEY,
    operation::FIRST_KEY,
    operation::REPEATED_KEY,
    outcome::KEY,
];

/// A longer bound is not parsed, and is quoted only in part.
const BOUND_BYTES_MAX: usize = 64;

/// The options in a custom payload. The node validates the range of the bound and the token.
#[derive(Debug)]
pub(crate) struct PayloadOptions {
    pub(crate) max_staleness: Option<Duration>,
    pub(crate) session_token: Option<Bytes>,
    pub(crate) traceparent: Option<TraceParent>,
    /// A warning about a misspelled key, which would otherwise weaken a read silently.
    pub(crate) warning: Option<String>,
}

/// Parses the options from a request's custom payload. They are boxed to keep the future of an
/// ordinary request small.
pub(crate) fn options_of(
    payload: &BTreeMap<String, Bytes>,
) -> Result<Option<Box<PayloadOptions>>, RequestError> {
    if payload.is_empty() {
        return Ok(None);
    }
    let (bound, token) = (payload.get(MAX_STALENESS_KEY), payload.get(SESSION_KEY));
    let warning = payload.keys().find_map(|key| unknown_key_warning(key));
    let traceparent = payload
        .get(TraceParent::KEY)
        .and_then(|header| TraceParent::parse(header));
    if bound.is_none() && token.is_none() && traceparent.is_none() && warning.is_none() {
        return Ok(None);
    }
    Ok(Some(Box::new(PayloadOptions {
        max_staleness: bound.map(|bound| parse_bound(bound)).transpose()?,
        session_token: token.cloned(),
        traceparent,
        warning,
    })))
}

fn unknown_key_warning(key: &str) -> Option<String> {
    const PREFIX: &str = "quorate";
    let is_unknown = key.get(..PREFIX.len())?.eq_ignore_ascii_case(PREFIX) && !KEYS.contains(&key);
    is_unknown.then(|| {
        format!(
            "Ignored the unknown custom payload key '{key:.64}'. The known keys are {}",
            KEYS.join(", ")
        )
    })
}

fn parse_bound(bytes: &[u8]) -> Result<Duration, RequestError> {
    let text = String::from_utf8_lossy(bytes.get(..BOUND_BYTES_MAX).unwrap_or(bytes));
    let bound = quorate_value::Duration::parse_elapsed(text.trim());
    bound.filter(|_| bytes.len() <= BOUND_BYTES_MAX).ok_or_else(|| {
        RequestError::Invalid(format!(
            "{MAX_STALENESS_KEY} must be a positive duration as text, such as 200ms or 5s, got {text:?}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_key_gets_a_short_warning() {
        let warning = |key: &str| {
            let payload = BTreeMap::from([(key.to_owned(), Bytes::from_static(b"1s"))]);
            options_of(&payload).unwrap()?.warning
        };
        assert!(
            warning("quorate_session")
                .unwrap()
                .contains("'quorate_session'")
        );
        assert!(warning(&"Quorate".repeat(9_000)).unwrap().len() < 300);
        for key in KEYS.into_iter().chain(["traceparent", "éééé"]) {
            assert_eq!(warning(key), None);
        }
    }

    #[test]
    fn bound_is_a_cql_duration() {
        for (text, millis) in [("200ms", 200), (" 1m30s ", 90_000), ("1d", 86_400_000)] {
            assert_eq!(
                parse_bound(text.as_bytes()),
                Ok(Duration::from_millis(millis))
            );
        }
    }

    #[test]
    fn invalid_bound_gets_a_short_error_that_names_the_key() {
        let long = format!("1s{}x", " ".repeat(1 << 20));
        let cases: [&[u8]; 8] = [
            b"",
            b"200",
            b"0s",
            b"-1s",
            b"1mo",
            b"\xff\0",
            b"99999999999999999999h",
            long.as_bytes(),
        ];
        for bytes in cases {
            let message = parse_bound(bytes).unwrap_err().to_string();
            assert!(message.starts_with(MAX_STALENESS_KEY), "{message}");
            assert!(message.len() < 200, "{message}");
        }
    }
}
