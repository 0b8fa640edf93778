//! The client side of TLS, with an optional client certificate.

use crate::{Error, ErrorKind};
use quorate_net::{Connection, TlsError, crypto_provider, read_config_file};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The name for which a node's certificate must be valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NameCheck {
    /// The host name or address that the client connects to.
    Host,
    /// This name, for every node.
    Fixed(String),
    /// Any name. The certificate must still be signed by a trusted CA.
    Skip,
}

/// The TLS settings of a session.
#[derive(Debug, Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    name_check: NameCheck,
}

impl Tls {
    /// Reads the PEM files of the trusted CAs and, if given, of a client certificate and its key.
    pub fn load(
        authority: &Path,
        identity: Option<(&Path, &Path)>,
        name_check: NameCheck,
    ) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for root in read_pem(authority, "certificate")? {
            roots.add(root).map_err(|error| TlsError::Authority {
                authority: authority.to_owned(),
                reason: error.to_string(),
            })?;
        }
        let provider = crypto_provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default TLS versions");
        let builder = if name_check == NameCheck::Skip {
            let verifier = Arc::new(ChainVerifier { roots, algorithms });
            builder
                .dangerous()
                .with_custom_certificate_verifier(verifier)
        } else {
            builder.with_root_certificates(roots)
        };
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let key = read_pem::<PrivateKeyDer<'static>>(key, "private key")?.swap_remove(0);
                let config =
                    builder.with_client_auth_cert(read_pem(certificate, "certificate")?, key);
                config.map_err(|error| TlsError::Unusable {
                    certificate: certificate.to_owned(),
                    error,
                })?
            }
        };
        Ok(Self {
            config: Arc::new(config),
            name_check,
        })
    }

    pub(crate) async fn connect(&self, socket: TcpStream, host: &str) -> Result<Connection, Error> {
        let name = match &self.name_check {
            NameCheck::Fixed(name) => name.as_str(),
            NameCheck::Host | NameCheck::Skip => host,
        };
        let name = ServerName::try_from(name.to_owned()).map_err(|_| {
            Error::new(
                ErrorKind::Config,
                format!("'{name}' is not a valid TLS server name"),
            )
        })?;
        let stream = TlsConnector::from(Arc::clone(&self.config))
            .connect(name, socket)
            .await?;
        Ok(Connection::Encrypted(Box::new(stream.into())))
    }
}

/// Returns the sections of one kind in a PEM file. Fails if there are none.
fn read_pem<T: PemObject>(path: &Path, expected: &'static str) -> Result<Vec<T>, TlsError> {
    let pem = read_config_file(path).map_err(|error| TlsError::Read {
        path: path.to_owned(),
        error,
    })?;
    // The parser's error is omitted, because it might quote a key.
    match T::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>() {
        Ok(sections) if !sections.is_empty() => Ok(sections),
        _ => Err(TlsError::NotPem {
            path: path.to_owned(),
            expected,
        }),
    }
}

/// Verifies everything about a certificate except its names. Certificates made with Java's `keytool` have no
/// subjectAltName by default, so they are valid for no name.
#[derive(Debug)]
struct ChainVerifier {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
