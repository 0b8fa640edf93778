//! The reasons for which a token is refused.

/// The reason for refusing a token. The messages are for the operator, and contain nothing from the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It exceeds [`TOKEN_BYTES_MAX`](crate::TOKEN_BYTES_MAX).
    #[error("the token is longer than 5000 bytes")]
    TooLong,
    /// It is no signed JWT.
    #[error("the token is malformed, or has a critical extension")]
    Malformed,
    /// It is unsigned, or signed with a shared secret or an unknown algorithm.
    #[error("the token's algorithm is not supported")]
    Algorithm,
    /// No key has its key ID and its algorithm.
    #[error("jwt_keys has no key for the token's key ID and algorithm")]
    UnknownKey,
    /// No key verifies its signature.
    #[error("the token's signature is wrong")]
    Signature,
    /// It is from another issuer.
    #[error("the token's issuer is not jwt_issuer")]
    Issuer,
    /// It is meant for another service.
    #[error("the token's audience does not include jwt_audience")]
    Audience,
    /// It would be valid forever.
    #[error("the token has no expiry time")]
    NoExpiry,
    /// It lacks the claim that determines its roles.
    #[error("the token has no text in the claim that jwt_claim names")]
    NoClaim,
    /// It is valid only from a later time.
    #[error("the token is not valid yet")]
    Early,
    /// It was valid, but has expired.
    #[error("the token has expired")]
    Expired,
}
