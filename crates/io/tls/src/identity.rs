//! What a node shows and whom it believes, from files that may change while it runs.
//!
//! # Invariants
//!
//! * **ID1** An identity is whole: certificate, key and authority of one reading, or those before.
//! * **ID2** Connections that are there do not notice a change.

use crate::Certificate as Shown;
use crate::Connection;
use crate::HandshakeError;
use crate::TlsError;
use crate::error::SECONDS_OF_DAY;
use crate::read_named;
use crate::socket::part;
use arc_swap::ArcSwap;
use rustls::CertificateError;
use rustls::ClientConfig;
use rustls::RootCertStore;
use rustls::ServerConfig;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::ServerName;
use rustls::pki_types::UnixTime;
use rustls::pki_types::pem::PemObject;
use rustls::server::ParsedCertificate;
use rustls::server::WebPkiClientVerifier;
use std::fmt;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::TlsConnector;
use tonic::transport::Certificate;
use tonic::transport::ClientTlsConfig;

/// How often the files are looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// From when on it is said that a certificate ends, and how often.
const WARNED_BEFORE_SECONDS: u64 = 30 * SECONDS_OF_DAY;
const WARNED_EVERY: Duration = Duration::from_hours(24);
/// Later than any certificate can say (the year 9999).
const END_OF_TIME: Duration = Duration::from_secs(260_000_000_000);
/// How long the other side may take to shake hands.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: a handshake record (RFC 8446, 5.1).
const HANDSHAKE_RECORD: u8 = 0x16;

/// Where an identity stands, as PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate, followed by those between it and the authority's.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The certificates of those who vouch for the other side; with them, whoever connects must show
    /// a certificate of theirs.
    pub authority: Option<PathBuf>,
}

/// What a node shows, and whom it believes. A clone is another handle to the same.
#[derive(Clone)]
pub struct Identity(Arc<Inner>);

struct Inner {
    files: TlsFiles,
    /// What is spoken over the connections, for clients that ask (ALPN).
    protocols: Vec<Vec<u8>>,
    current: ArcSwap<Loaded>,
    reload: Notify,
}

struct Loaded {
    pem: Pem,
    server: Arc<ServerConfig>,
    /// Whose word counts for the other side; empty: it shows nothing.
    roots: Arc<RootCertStore>,
}

/// The files' contents.
#[derive(PartialEq, Eq)]
struct Pem {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authority: Option<Vec<u8>>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Not what it holds: there is a key in it.
        out.debug_tuple("Identity").field(&self.0.files).finish()
    }
}

impl Identity {
    /// Reads the files. `protocols` are the names of what is spoken, for clients that ask; empty:
    /// whatever they expect.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(files: TlsFiles, protocols: &[&str]) -> Result<Self, TlsError> {
        let protocols = protocols.iter().map(|name| name.as_bytes().to_vec());
        let protocols: Vec<_> = protocols.collect();
        let pem = Pem::read(&files)?;
        let current = Loaded::new(&files, pem, &protocols)?;
        Ok(Self(Arc::new(Inner {
            files,
            protocols,
            current: ArcSwap::from_pointee(current),
            reload: Notify::new(),
        })))
    }

    /// Makes [`Identity::keep_current`] read the files now.
    pub fn reload(&self) {
        self.0.reload.notify_one();
    }

    /// Looks at the files again and again; never ends. What cannot be used is said once, and what
    /// was there before stays.
    pub async fn keep_current(self) {
        let mut refused = None;
        let mut warned: Option<Instant> = None;
        loop {
            if warned.is_none_or(|at| at.elapsed() >= WARNED_EVERY) {
                warned = Some(Instant::now());
                self.warn_of_end();
            }
            let _ = tokio::time::timeout(LOOK_INTERVAL, self.0.reload.notified()).await;
            let files = self.0.files.clone();
            let read = tokio::task::spawn_blocking(move || Pem::read(&files)).await;
            // A reading that panicked is tried again like any other.
            let Ok(read) = read else { continue };
            match read.and_then(|pem| self.adopt(pem)) {
                Ok(changed) => {
                    refused = None;
                    if changed {
                        warned = None;
                        tracing::info!(certificate = %self.0.files.certificate.display(), "reloaded the TLS certificates");
                    }
                }
                Err(error) => {
                    let error = error.to_string();
                    if refused.as_ref() != Some(&error) {
                        tracing::error!(
                            error,
                            "failed to reload the TLS certificates; the previous ones stay in use"
                        );
                        refused = Some(error);
                    }
                }
            }
        }
    }

    /// Says in the log that the certificate ends soon, or has ended.
    fn warn_of_end(&self) {
        let path = self.0.files.certificate.display();
        let ends = self.ends().map(|ends| ends.as_secs());
        let now = UnixTime::now().as_secs();
        let Some(ends) = ends.filter(|ends| *ends < now + WARNED_BEFORE_SECONDS) else {
            return;
        };
        if let Some(left) = ends.checked_sub(now) {
            let days = left / SECONDS_OF_DAY;
            tracing::warn!(certificate = %path, days, "a certificate expires soon; renew it, or new connections will be rejected");
        } else {
            tracing::error!(certificate = %path, "a certificate has expired; new connections are rejected until it is renewed");
        }
    }

    /// When the certificate ends: what is said of it at the end of time.
    pub fn ends(&self) -> Option<UnixTime> {
        let pem = &self.0.current.load().pem.certificate;
        let chain = certificates(&self.0.files.certificate, pem).ok()?;
        let own = ParsedCertificate::try_from(chain.first()?).ok()?;
        let verified = verify_server_cert_signed_by_trust_anchor(
            &own,
            &RootCertStore::empty(),
            &[],
            UnixTime::since_unix_epoch(END_OF_TIME),
            default_provider().signature_verification_algorithms.all,
        );
        match verified {
            Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after,
                ..
            })) => Some(not_after),
            _ => None,
        }
    }

    /// Uses what was read, if it is new and whole (**ID1**); says whether it is.
    fn adopt(&self, pem: Pem) -> Result<bool, TlsError> {
        if self.0.current.load().pem == pem {
            return Ok(false);
        }
        let current = Loaded::new(&self.0.files, pem, &self.0.protocols)?;
        self.0.current.store(Arc::new(current));
        Ok(true)
    }

    /// Makes an accepted socket an encrypted connection.
    ///
    /// # Errors
    /// [`HandshakeError`].
    pub async fn accept(&self, socket: TcpStream) -> Result<Connection, HandshakeError> {
        let server = Arc::clone(&self.0.current.load().server);
        let shaking = async {
            let mut first = [0];
            match socket.peek(&mut first).await {
                Ok(1) if first == [HANDSHAKE_RECORD] => {}
                Ok(1) => return Err(HandshakeError::Plaintext(socket)),
                Ok(_) => return Err(HandshakeError::Gone),
                Err(error) => return Err(failed(error)),
            }
            match TlsAcceptor::from(server)
                .accept(socket)
                .into_fallible()
                .await
            {
                Ok(stream) => Ok(Connection::Encrypted(Box::new(stream.into()))),
                Err((error, socket)) => {
                    part(socket, &[]).await;
                    Err(failed(error))
                }
            }
        };
        let shaken = tokio::time::timeout(HANDSHAKE_TIMEOUT, shaking).await;
        shaken.unwrap_or(Err(HandshakeError::TimedOut))
    }

    /// Why other nodes will not believe this one, which they reach at `host`; empty: they will. `name` is what
    /// the certificate of every node is valid for.
    pub fn flaws_as_node(&self, host: &str, name: Option<&str>) -> Vec<String> {
        let current = self.0.current.load();
        let path = &self.0.files.certificate;
        let Ok(chain) = certificates(path, &current.pem.certificate) else {
            return Vec::new();
        };
        let Some((own, between)) = chain.split_first() else {
            return Vec::new();
        };
        let shown = Shown::new(own, current.is_for_servers(own, between));
        let mut flaws = Vec::new();
        for name in [host].into_iter().chain(name) {
            if !shown.is_valid_for(name) {
                flaws.push(format!("{} is not valid for {name}", path.display()));
            }
        }
        if !shown.is_for_servers || !current.is_for_clients(own, between) {
            flaws.push(format!(
                "{} must be signed by the configured CA and allow both server and client \
                 authentication (extended key usage), because nodes both accept and open \
                 connections",
                path.display()
            ));
        }
        flaws
    }

    /// What the other side of an encrypted connection showed, if it was asked to show something.
    pub(crate) fn shown_by(&self, connection: &Connection) -> Option<Shown> {
        let Connection::Encrypted(stream) = connection else {
            return None;
        };
        let (shown, between) = stream.get_ref().1.peer_certificates()?.split_first()?;
        let is_for_servers = self.0.current.load().is_for_servers(shown, between);
        Some(Shown::new(shown, is_for_servers))
    }

    /// Encrypts a connection to another node: shows this identity, believes its authority, and expects the name or
    /// address that is connected to.
    pub(crate) async fn connect(&self, socket: TcpStream, host: &str) -> io::Result<Connection> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let config = self.0.current.load().client_config(&self.0.files);
        let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
        let shaking = tokio::time::timeout(HANDSHAKE_TIMEOUT, connector.connect(name, socket));
        let shaken = shaking.await;
        let stream = shaken.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        Ok(Connection::Encrypted(Box::new(stream.into())))
    }

    /// What to connect to another node with: shows this identity, believes its authority, and
    /// expects the name or address that is connected to.
    pub fn client_config(&self) -> ClientTlsConfig {
        let current = self.0.current.load();
        let Pem {
            certificate,
            key,
            authority,
        } = &current.pem;
        let shown = tonic::transport::Identity::from_pem(certificate, key);
        let config = ClientTlsConfig::new().identity(shown);
        match authority {
            Some(authority) => config.ca_certificate(Certificate::from_pem(authority)),
            None => config,
        }
    }
}

fn failed(error: io::Error) -> HandshakeError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => HandshakeError::Gone,
        _ => HandshakeError::Failed(error),
    }
}

impl Pem {
    fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        Ok(Self {
            certificate: read(&files.certificate)?,
            key: read(&files.key)?,
            authority: files.authority.as_deref().map(read).transpose()?,
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    read_named(path).map_err(|error| TlsError::Read {
        path: path.to_owned(),
        error,
    })
}

impl Loaded {
    fn is_for_servers(&self, shown: &CertificateDer<'_>, between: &[CertificateDer<'_>]) -> bool {
        ParsedCertificate::try_from(shown).is_ok_and(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                between,
                UnixTime::now(),
                default_provider().signature_verification_algorithms.all,
            )
            .is_ok()
        })
    }

    fn is_for_clients(&self, shown: &CertificateDer<'_>, between: &[CertificateDer<'_>]) -> bool {
        let provider = Arc::new(default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider);
        verifier.build().is_ok_and(|verifier| {
            let verified = verifier.verify_client_cert(shown, between, UnixTime::now());
            verified.is_ok()
        })
    }

    fn client_config(&self, files: &TlsFiles) -> Result<ClientConfig, TlsError> {
        let unusable = |error| unusable(files, error);
        let (chain, key) = shown(files, &self.pem)?;
        let provider = Arc::new(default_provider());
        ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_root_certificates(Arc::clone(&self.roots))
            .with_client_auth_cert(chain, key)
            .map_err(unusable)
    }

    fn new(files: &TlsFiles, pem: Pem, protocols: &[Vec<u8>]) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        if let (Some(path), Some(pem)) = (&files.authority, &pem.authority) {
            for root in certificates(path, pem)? {
                let added = roots.add(root);
                added.map_err(|error| refused(path, &error))?;
            }
        }
        let roots = Arc::new(roots);
        let server = server_config(files, &pem, &roots, protocols)?;
        Ok(Self { pem, server, roots })
    }
}

fn refused(authority: &Path, reason: &dyn std::error::Error) -> TlsError {
    TlsError::Authority {
        authority: authority.to_owned(),
        reason: reason.to_string(),
    }
}

fn server_config(
    files: &TlsFiles,
    pem: &Pem,
    roots: &Arc<RootCertStore>,
    protocols: &[Vec<u8>],
) -> Result<Arc<ServerConfig>, TlsError> {
    let unusable = |error| unusable(files, error);
    let (chain, key) = shown(files, pem)?;
    let provider = Arc::new(default_provider());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(unusable)?;
    let config = match &files.authority {
        Some(path) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider);
            let verifier = verifier.build().map_err(|error| refused(path, &error))?;
            config.with_client_cert_verifier(verifier)
        }
        None => config.with_no_client_auth(),
    };
    let mut config = config.with_single_cert(chain, key).map_err(unusable)?;
    config.alpn_protocols = protocols.to_vec();
    Ok(Arc::new(config))
}

fn unusable(files: &TlsFiles, error: rustls::Error) -> TlsError {
    TlsError::Unusable {
        certificate: files.certificate.clone(),
        error,
    }
}

/// The certificate with those behind it, and its key.
fn shown(files: &TlsFiles, pem: &Pem) -> Result<Shows, TlsError> {
    let chain = certificates(&files.certificate, &pem.certificate)?;
    // The reason is not shown: it might quote the file.
    let key = PrivateKeyDer::from_pem_slice(&pem.key).map_err(|_| TlsError::NotPem {
        path: files.key.clone(),
        expected: "private key",
    })?;
    Ok((chain, key))
}

type Shows = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The certificates of a file: at least one.
fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let not_pem = || TlsError::NotPem {
        path: path.to_owned(),
        expected: "certificate",
    };
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(not_pem)
}
