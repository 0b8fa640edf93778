//! Client credentials and TLS configuration.

use crate::ClientError;
use crate::callback::Callback;
use crate::error::of_status;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::sync::Arc;
use std::{fmt, io};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Error, Identity};
use tonic::{Request, Status};

/// The user agent under which nodes list this client.
const USER_AGENT: &str = concat!("quorate-client/", env!("CARGO_PKG_VERSION"));

/// Part of the error for a certificate that has another name.
const NAME_MISMATCH: &str = "not valid for name";

/// The credentials and TLS configuration of a client. The default has no credentials and no TLS.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// The `authorization` header. It is marked as sensitive, so `Debug` never prints the password.
    authorization: Option<AsciiMetadataValue>,
    /// Replaces `authorization` if it is set.
    tokens: Option<TokenSource>,
    tls: Option<Tls>,
}

/// A function that returns the current token, and the role to use it for.
#[derive(Clone)]
struct TokenSource {
    role: Option<String>,
    token: Callback<dyn Fn() -> io::Result<String> + Send + Sync>,
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TokenSource").field(&self.role).finish()
    }
}

impl TokenSource {
    fn authorization(&self) -> Result<AsciiMetadataValue, Status> {
        let token = (self.token.0)()
            .map_err(|error| Status::unauthenticated(format!("cannot get a token: {error}")))?;
        let value = match &self.role {
            Some(role) => basic(role, token.trim()),
            None => sensitive(format!("Bearer {}", token.trim())),
        };
        value.ok_or_else(|| Status::unauthenticated("the token contains invalid characters"))
    }
}

fn basic(role: &str, password: &str) -> Option<AsciiMetadataValue> {
    let encoded = STANDARD.encode(format!("{role}:{password}"));
    sensitive(format!("Basic {encoded}"))
}

fn sensitive(header: String) -> Option<AsciiMetadataValue> {
    let mut value = AsciiMetadataValue::try_from(header).ok()?;
    value.set_sensitive(true);
    Some(value)
}

fn check_role(role: &str) -> Result<(), ClientError> {
    if role.contains(':') {
        return Err(ClientError::InvalidArgument(
            "a role name that contains ':' cannot be used to log in".to_owned(),
        ));
    }
    Ok(())
}

/// TLS configuration: the trusted certificate authorities and an optional client certificate.
///
/// ```no_run
/// # fn read() -> std::io::Result<()> {
/// use quorate_client::Tls;
///
/// let tls = Tls::new(std::fs::read("authority.pem")?)
///     .identity(std::fs::read("app.pem")?, std::fs::read("app.key")?);
/// # let _ = tls;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Tls {
    config: ClientTlsConfig,
    has_identity: bool,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The configuration would print the private key.
        f.debug_struct("Tls")
            .field("has_identity", &self.has_identity)
            .finish_non_exhaustive()
    }
}

impl Tls {
    /// Trusts node certificates that are signed by one of these certificate authorities (PEM) and that
    /// match the host being connected to.
    pub fn new(authority: impl AsRef<[u8]>) -> Self {
        let authority = Certificate::from_pem(authority);
        Self {
            config: ClientTlsConfig::new().ca_certificate(authority),
            has_identity: false,
        }
    }

    /// Sets the client certificate and its private key for mutual TLS. `certificate` is PEM, followed
    /// by any intermediate certificates.
    #[must_use]
    pub fn identity(self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        let identity = Identity::from_pem(certificate, key);
        Self {
            config: self.config.identity(identity),
            has_identity: true,
        }
    }

    /// Expects certificates for this DNS name or IP address instead of the host being connected to, which may be a
    /// forwarded port. A node that the driver has discovered may also have a certificate for its advertised address.
    #[must_use]
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.config = self.config.domain_name(name);
        self
    }
}

impl Access {
    /// Sets the role and password to log in with.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] if the role name contains a colon, which is the separator in
    /// HTTP Basic authentication (RFC 7617).
    pub fn credentials(mut self, role: &str, password: &str) -> Result<Self, ClientError> {
        check_role(role)?;
        self.authorization = basic(role, password);
        self.tokens = None;
        Ok(self)
    }

    /// Logs in with signed tokens (JWT). `role` may be `None` if the tokens allow only one.
    ///
    /// `token` is called for each new connection, and must not block for long. The driver replaces a connection shortly
    /// before its token expires, so requests keep succeeding if `token` has a newer one by then.
    ///
    /// ```
    /// let access = quorate_client::Access::default()
    ///     .tokens(Some("analyst"), || std::fs::read_to_string("token.jwt"))?;
    /// # let _ = access;
    /// # Ok::<(), quorate_client::ClientError>(())
    /// ```
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] if the role name contains a colon.
    pub fn tokens(
        mut self,
        role: Option<&str>,
        token: impl Fn() -> io::Result<String> + Send + Sync + 'static,
    ) -> Result<Self, ClientError> {
        role.map_or(Ok(()), check_role)?;
        self.authorization = None;
        self.tokens = Some(TokenSource {
            role: role.map(str::to_owned),
            token: Callback(Arc::new(token)),
        });
        Ok(self)
    }

    /// Returns whether a new connection may get a newer token than the present ones have.
    pub(crate) const fn renews_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    /// Enables TLS.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Adds a likely cause to a connection error. A node that requires a client certificate closes the
    /// connection after the handshake, and its TLS alert does not always arrive.
    pub(crate) fn explain(&self, failure: String) -> String {
        let is_cut = ["closed", "broken pipe", "reset", "canceled", "is gone"]
            .iter()
            .any(|word| failure.to_lowercase().contains(word));
        match &self.tls {
            Some(tls) if is_cut && !tls.has_identity => {
                format!("{failure}; the node may require a client certificate")
            }
            Some(_) if failure.contains(NAME_MISMATCH) => {
                format!(
                    "{failure}; for a forwarded port, set the TLS server name (--tls-server-name)"
                )
            }
            _ => failure,
        }
    }

    /// If `failure` is about the certificate's name, returns a copy that expects the host of `advertised`.
    #[doc(hidden)]
    pub fn for_advertised_name(&self, failure: &str, advertised: &str) -> Option<Self> {
        if !failure.contains(NAME_MISMATCH) {
            return None;
        }
        let host = advertised.parse::<quorate_types::Endpoint>().ok()?.host;
        Some(self.clone().tls(self.tls.clone()?.server_name(host)))
    }

    /// Returns a readable description of a failed call.
    #[doc(hidden)]
    pub fn reason_of(&self, status: &Status) -> String {
        self.explain(of_status(status))
    }

    /// Returns the gRPC endpoint for `address` (`host:port`), with TLS if it is configured.
    #[doc(hidden)]
    pub fn endpoint(&self, address: &str) -> Result<Endpoint, Error> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))?;
        let endpoint = endpoint.user_agent(USER_AGENT)?;
        match &self.tls {
            Some(tls) => endpoint.tls_config(tls.config.clone()),
            None => Ok(endpoint),
        }
    }
}

impl Interceptor for Access {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let authorization = match &self.tokens {
            Some(tokens) => Some(tokens.authorization()?),
            None => self.authorization.clone(),
        };
        if let Some(value) = authorization {
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_password() {
        let access = Access::default().credentials("ann", "open sesame").unwrap();
        let mut request = Request::new(());
        request = access.clone().call(request).unwrap();
        let sent = request.metadata().get("authorization").unwrap();
        assert_eq!(sent.to_str().unwrap(), "Basic YW5uOm9wZW4gc2VzYW1l");
        let shown = format!("{access:?} {request:?}");
        assert!(
            !shown.contains("sesame") && !shown.contains("YW5u"),
            "{shown}"
        );
    }

    #[test]
    fn each_call_gets_the_current_token() {
        let count = std::sync::atomic::AtomicU8::new(0);
        let next = move || {
            let number = count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            Ok(format!("a.b.{number}\n"))
        };
        let mut access = Access::default().tokens(None, next).unwrap();
        for expected in ["Bearer a.b.0", "Bearer a.b.1"] {
            let request = access.call(Request::new(())).unwrap();
            let sent = request.metadata().get("authorization").unwrap();
            assert_eq!(sent.to_str().unwrap(), expected);
            assert!(!format!("{access:?} {request:?}").contains("a.b."));
        }
    }

    #[test]
    fn debug_output_hides_private_key() {
        let tls = Tls::new("authority").identity("certificate", "zzz");
        let shown = format!("{:?}", crate::Client::builder().tls(tls));
        assert!(shown.contains("Tls { has_identity: true, .. }"), "{shown}");
        assert!(
            !shown.contains("zzz") && !shown.contains("122, 122"),
            "{shown}"
        );
    }

    #[test]
    fn a_name_with_a_colon_cannot_log_in() {
        let refused = Access::default().credentials("ann:bob", "open sesame");
        assert!(matches!(refused, Err(ClientError::InvalidArgument(_))));
    }
}
