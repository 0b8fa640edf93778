//! Checks the claims of a token whose signature is right.

use crate::TokenError;
use serde_json::{Map, Value};

/// The time by which the issuer's clock may be ahead, so that a token is accepted as soon as it is issued.
const EARLY_MS_MAX: u64 = 60_000;

/// The claims that a token must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// The value of `iss`.
    pub issuer: String,
    /// A value of `aud`.
    pub audience: String,
    /// The claim that determines the roles: a name, or else a path such as `realm_access.roles`.
    pub claim: String,
}

/// The claims that a login needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claims {
    /// The value of `sub`: the person or program to which the token was issued.
    pub subject: Option<String>,
    /// The texts of [`Policy::claim`]. There is at least one.
    pub values: Vec<String>,
    /// The value of `exp`, in milliseconds since 1970.
    pub expires_ms: u64,
    not_before_ms: u64,
}

impl Policy {
    pub(crate) fn claims(&self, payload: &Map<String, Value>) -> Result<Claims, TokenError> {
        let text = |name: &str| payload.get(name).and_then(Value::as_str);
        if text("iss") != Some(self.issuer.as_str()) {
            return Err(TokenError::Issuer);
        }
        if !texts(payload.get("aud")).contains(&self.audience) {
            return Err(TokenError::Audience);
        }
        let expires_ms = millis(payload.get("exp").ok_or(TokenError::NoExpiry)?)?;
        let not_before_ms = payload.get("nbf").map_or(Ok(0), millis)?;
        // Some providers name their claims by URLs, whose dots are no path.
        let claim = payload.get(&self.claim).or_else(|| {
            let (first, rest) = self.claim.split_once('.')?;
            rest.split('.')
                .try_fold(payload.get(first)?, |value, name| value.get(name))
        });
        let values = texts(claim);
        if values.is_empty() {
            return Err(TokenError::NoClaim);
        }
        Ok(Claims {
            subject: text("sub").map(str::to_owned),
            values,
            expires_ms,
            not_before_ms,
        })
    }
}

impl Claims {
    pub(crate) const fn check_time(&self, now_ms: u64) -> Result<(), TokenError> {
        if now_ms >= self.expires_ms {
            Err(TokenError::Expired)
        } else if now_ms.saturating_add(EARLY_MS_MAX) < self.not_before_ms {
            Err(TokenError::Early)
        } else {
            Ok(())
        }
    }
}

/// Returns the texts of a claim that is a string or an array.
fn texts(claim: Option<&Value>) -> Vec<String> {
    match claim {
        Some(Value::String(text)) => vec![text.clone()],
        Some(Value::Array(values)) => values
            .iter()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect(),
        _ => Vec::new(),
    }
}

/// Converts seconds, which may have a fraction. A time outside the range becomes its nearest end.
fn millis(seconds: &Value) -> Result<u64, TokenError> {
    let seconds = seconds.as_f64().ok_or(TokenError::Malformed)?;
    Ok((seconds * 1_000.0) as u64)
}
