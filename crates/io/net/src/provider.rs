//! The cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;
use std::sync::Arc;

/// Returns ring's algorithms.
#[expect(
    deprecated,
    reason = "it lacks post-quantum algorithms, but their provider would lengthen every build (decision 8)"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
