//! A node's TLS identity: its certificate, private key and trusted CAs, reloaded when the files
//! change.
//!
//! # Invariants
//!
//! * **ID1** Reloads are atomic: the certificate, key, CAs and revocation lists in use all come from the same load.
//! * **ID2** A reload does not affect an existing connection, unless it revokes the peer's certificate.

use crate::encrypted::{Reloads, RevocationWatch, Verifiers};
use crate::error::{SECONDS_OF_DAY, describe_policy};
use crate::expiry::Expiry;
use crate::revocation::RevocationLists;
use crate::socket::part;
use crate::{
    Certificate as PeerCertificate, Connection, EncryptedStream, HandshakeError, TlsError,
    TlsPolicy, crypto_provider, read_config_file,
};
use arc_swap::ArcSwap;
use rustls::client::{
    VerifierBuilderError, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Interval at which the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// Expiry warnings start this long before the certificate expires.
const EXPIRY_WARNING_SECONDS: u64 = 30 * SECONDS_OF_DAY;
const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_hours(24);
/// Time limit for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: a handshake record (RFC 8446, 5.1).
const HANDSHAKE_RECORD: u8 = 0x16;

/// Paths of the PEM files of an identity, and its policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The trusted CA certificates. If set, clients must present a certificate issued by one of
    /// them.
    pub authority: Option<PathBuf>,
    /// The allowed versions and the revoked certificates.
    pub policy: TlsPolicy,
}

/// A node's certificate, private key and trusted CAs. Clones share the same state.
#[derive(Clone)]
pub struct Identity(Arc<Inner>);

struct Inner {
    files: TlsFiles,
    options: ServerOptions,
    current: ArcSwap<Loaded>,
    reload: Notify,
    reloads: Arc<Reloads>,
}

struct ServerOptions {
    /// The ALPN protocols that the server offers.
    protocols: Vec<Vec<u8>>,
    /// Whether a client without a certificate completes the handshake even if there are trusted CAs.
    allows_anonymous: bool,
    /// Whether such a client may also use what is protected.
    serves_anonymous: bool,
}

struct Loaded {
    pem: Pem,
    server: Arc<ServerConfig>,
    /// The trusted CAs. Empty if peers present no certificate.
    roots: Arc<RootCertStore>,
    /// Absent if peers present no certificate.
    verifiers: Option<Arc<Verifiers>>,
    /// The time at which the first revocation list becomes out of date.
    next_update: Option<UnixTime>,
    expiry: Option<Expiry>,
}

/// The files' contents.
#[derive(PartialEq, Eq)]
struct Pem {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authority: Option<Vec<u8>>,
    revocation_list: Option<Vec<u8>>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Print only the paths, because the contents include the private key.
        out.debug_tuple("Identity").field(&self.0.files).finish()
    }
}

impl Identity {
    /// Loads the files. `protocols` lists the ALPN protocols to offer; if it is empty, ALPN is not
    /// negotiated.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(files: TlsFiles, protocols: &[&str]) -> Result<Self, TlsError> {
        let protocols = protocols
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();
        Self::with_options(
            files,
            ServerOptions {
                protocols,
                allows_anonymous: false,
                serves_anonymous: false,
            },
        )
    }

    /// Loads the files for a port that also serves clients without a certificate. The server must check
    /// [`Identity::lacks_required_certificate`] before it serves anything that is protected.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load_allowing_anonymous(files: TlsFiles) -> Result<Self, TlsError> {
        Self::with_options(
            files,
            ServerOptions {
                protocols: Vec::new(),
                allows_anonymous: true,
                serves_anonymous: false,
            },
        )
    }

    /// Like [`Identity::load`], for a port whose clients may present a certificate, but need not.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load_with_optional_certificates(
        files: TlsFiles,
        protocols: &[&str],
    ) -> Result<Self, TlsError> {
        let protocols = protocols
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();
        Self::with_options(
            files,
            ServerOptions {
                protocols,
                allows_anonymous: true,
                serves_anonymous: true,
            },
        )
    }

    fn with_options(files: TlsFiles, options: ServerOptions) -> Result<Self, TlsError> {
        let pem = Pem::read(&files)?;
        let current = Loaded::new(&files, pem, &options)?;
        Ok(Self(Arc::new(Inner {
            files,
            options,
            current: ArcSwap::from_pointee(current),
            reload: Notify::new(),
            reloads: Arc::default(),
        })))
    }

    /// Makes [`Identity::reload_on_change`] read the files now.
    pub fn reload(&self) {
        self.0.reload.notify_one();
    }

    /// Reloads the files whenever they change, and never returns. If they are invalid, logs the
    /// error once and keeps the previous identity.
    pub async fn reload_on_change(self) {
        let mut refused = None;
        let mut warned: Option<Instant> = None;
        loop {
            if warned.is_none_or(|at| at.elapsed() >= EXPIRY_WARNING_INTERVAL) {
                warned = Some(Instant::now());
                self.warn_of_expiry();
                if let Some(path) = self.outdated_revocation_list() {
                    tracing::warn!(path = %path.display(), "a certificate revocation list is out of date; it stays in use, but lacks any later revocations");
                }
            }
            let _ = tokio::time::timeout(RELOAD_INTERVAL, self.0.reload.notified()).await;
            let files = self.0.files.clone();
            let read = tokio::task::spawn_blocking(move || Pem::read(&files)).await;
            // A read that panicked is retried like any other.
            let Ok(read) = read else { continue };
            match read.and_then(|pem| self.install(pem)) {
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

    /// Logs a message for each file with a certificate that has expired or expires soon.
    fn warn_of_expiry(&self) {
        let Some(expiry) = self.expiry() else { return };
        let now = UnixTime::now().as_secs();
        let path = self.0.files.certificate.display();
        let intermediate = expiry.is_intermediate;
        match expiry.chain.as_secs().checked_sub(now) {
            None => {
                tracing::error!(certificate = %path, intermediate, "a certificate has expired; new connections are rejected until it is renewed");
            }
            Some(left) if left < EXPIRY_WARNING_SECONDS => {
                let days = left / SECONDS_OF_DAY;
                tracing::warn!(certificate = %path, intermediate, days, "a certificate expires soon; renew it, or new connections will be rejected");
            }
            Some(_) => {}
        }
        if let (Some(path), Some(ends)) = (&self.0.files.authority, expiry.authority)
            && ends.as_secs() < now + EXPIRY_WARNING_SECONDS
        {
            let days = ends.as_secs().saturating_sub(now) / SECONDS_OF_DAY;
            tracing::warn!(authority = %path.display(), days, "a trusted CA has expired or expires soon; renew or remove it");
        }
    }

    /// Returns the earliest time at which a CA has promised a newer revocation list, if there are lists.
    pub fn next_revocation_update(&self) -> Option<UnixTime> {
        self.0.current.load().next_update
    }

    /// Returns the path of the revocation lists if one of them is past the time of its next update.
    pub fn outdated_revocation_list(&self) -> Option<&Path> {
        let next_update = self.next_revocation_update()?;
        if next_update.as_secs() > UnixTime::now().as_secs() {
            return None;
        }
        self.0.files.policy.revocation_list.as_deref()
    }

    /// Returns when the certificate chain and the trusted CAs expire.
    pub fn expiry(&self) -> Option<Expiry> {
        self.0.current.load().expiry
    }

    /// Installs `pem` if it has changed and is valid (**ID1**). Returns whether it was installed.
    fn install(&self, pem: Pem) -> Result<bool, TlsError> {
        if self.0.current.load().pem == pem {
            return Ok(false);
        }
        let current = Loaded::new(&self.0.files, pem, &self.0.options)?;
        let verifiers = current.verifiers.clone();
        self.0.current.store(Arc::new(current));
        // In the other order, a handshake could use the old lists and count the new ones as checked.
        self.0.reloads.publish(verifiers);
        Ok(true)
    }

    fn watch_revocations(&self, server: Option<&ServerName<'static>>) -> Option<RevocationWatch> {
        let has_lists = self.0.files.policy.revocation_list.is_some();
        has_lists.then(|| RevocationWatch::new(&self.0.reloads, server.cloned()))
    }

    /// Performs the server side of the TLS handshake on an accepted socket.
    ///
    /// # Errors
    /// [`HandshakeError`].
    pub async fn accept(&self, socket: TcpStream) -> Result<Connection, HandshakeError> {
        let watch = self.watch_revocations(None);
        let server = Arc::clone(&self.0.current.load().server);
        let handshake = async {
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
                Ok(stream) => {
                    let stream = EncryptedStream::new(stream.into(), watch);
                    Ok(Connection::Encrypted(Box::new(stream)))
                }
                Err((error, socket)) => {
                    part(socket, &[]).await;
                    Err(failed(error))
                }
            }
        };
        let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
        result.unwrap_or(Err(HandshakeError::TimedOut))
    }

    /// Returns the reasons why other nodes would reject this certificate when they connect to
    /// `host`. `name` is a name for which every node's certificate must be valid.
    pub fn node_certificate_problems(&self, host: &str, name: Option<&str>) -> Vec<String> {
        let current = self.0.current.load();
        let path = &self.0.files.certificate;
        let Ok(chain) = certificates(path, &current.pem.certificate) else {
            return Vec::new();
        };
        let Some((own, intermediates)) = chain.split_first() else {
            return Vec::new();
        };
        let presented = PeerCertificate::new(own, current.is_for_servers(own, intermediates));
        let mut flaws = Vec::new();
        for name in [host].into_iter().chain(name) {
            if !presented.is_valid_for(name) {
                flaws.push(format!("{} is not valid for {name}", path.display()));
            }
        }
        if !presented.is_for_servers || !current.is_for_clients(own, intermediates) {
            flaws.push(format!(
                "{} must be signed by the configured CA and allow both server and client \
                 authentication (extended key usage), because nodes both accept and open \
                 connections",
                path.display()
            ));
        }
        if let Some(verifiers) = &current.verifiers
            && let Err(error) =
                verifiers
                    .of_clients
                    .verify_client_cert(own, intermediates, UnixTime::now())
            && let Some(description) = describe_policy(&error)
        {
            flaws.push(format!("{}: {description}", path.display()));
        }
        flaws
    }

    /// Returns whether the peer needs a certificate, but presented none.
    pub fn lacks_required_certificate(&self, connection: &Connection) -> bool {
        self.0.files.authority.is_some()
            && !self.0.options.serves_anonymous
            && self.peer_certificate(connection).is_none()
    }

    /// Returns the peer's certificate, if it presented one.
    pub(crate) fn peer_certificate(&self, connection: &Connection) -> Option<PeerCertificate> {
        let Connection::Encrypted(stream) = connection else {
            return None;
        };
        let (presented, intermediates) = stream.get_ref().1.peer_certificates()?.split_first()?;
        let is_for_servers = self
            .0
            .current
            .load()
            .is_for_servers(presented, intermediates);
        Some(PeerCertificate::new(presented, is_for_servers))
    }

    /// Performs the client side of the TLS handshake with another node. Presents this identity, and
    /// verifies the peer against its CAs and against `host`.
    pub(crate) async fn connect(&self, socket: TcpStream, host: &str) -> io::Result<Connection> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let watch = self.watch_revocations(Some(&name));
        let config = self.0.current.load().client_config(&self.0.files);
        let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
        let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, connector.connect(name, socket));
        let result = handshake.await;
        let stream = result.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        let stream = EncryptedStream::new(stream.into(), watch);
        Ok(Connection::Encrypted(Box::new(stream)))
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
            revocation_list: files
                .policy
                .revocation_list
                .as_deref()
                .map(read)
                .transpose()?,
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    read_config_file(path).map_err(|error| TlsError::Read {
        path: path.to_owned(),
        error,
    })
}

impl Loaded {
    fn is_for_servers(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> bool {
        ParsedCertificate::try_from(presented).is_ok_and(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                UnixTime::now(),
                crypto_provider().signature_verification_algorithms.all,
            )
            .is_ok()
        })
    }

    fn is_for_clients(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> bool {
        let provider = crypto_provider();
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider);
        verifier.build().is_ok_and(|verifier| {
            let verified = verifier.verify_client_cert(presented, intermediates, UnixTime::now());
            verified.is_ok()
        })
    }

    fn client_config(&self, files: &TlsFiles) -> Result<ClientConfig, TlsError> {
        let unusable = |error| unusable(files, error);
        let (chain, key) = chain_and_key(files, &self.pem)?;
        let provider = crypto_provider();
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(files.policy.version_min.and_newer())
            .map_err(unusable)?;
        let config = match &self.verifiers {
            Some(verifiers) => config.with_webpki_verifier(Arc::clone(&verifiers.of_servers)),
            None => config.with_root_certificates(Arc::clone(&self.roots)),
        };
        config.with_client_auth_cert(chain, key).map_err(unusable)
    }

    fn new(files: &TlsFiles, pem: Pem, options: &ServerOptions) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        let mut authorities = Vec::new();
        if let (Some(path), Some(pem)) = (&files.authority, &pem.authority) {
            authorities = certificates(path, pem)?;
            for root in &authorities {
                let added = roots.add(root.clone());
                added.map_err(|error| refused(path, &error))?;
            }
        }
        let roots = Arc::new(roots);
        let revocations = match (&files.policy.revocation_list, &pem.revocation_list) {
            (Some(path), Some(pem)) => RevocationLists::parse(path, pem, &roots.roots)?,
            _ => RevocationLists::default(),
        };
        let verifiers = match &files.authority {
            Some(authority) => {
                let built = build_verifiers(&roots, &revocations, options);
                Some(Arc::new(built.map_err(|error| {
                    match (&error, &files.policy.revocation_list) {
                        (VerifierBuilderError::InvalidCrl(_), Some(path)) => {
                            TlsError::RevocationList {
                                path: path.clone(),
                                reason: error.to_string(),
                            }
                        }
                        _ => refused(authority, &error),
                    }
                })?))
            }
            None => None,
        };
        let server = server_config(files, &pem, verifiers.as_deref(), options)?;
        let chain = certificates(&files.certificate, &pem.certificate)?;
        Ok(Self {
            expiry: Expiry::of(&chain, &authorities),
            pem,
            server,
            roots,
            verifiers,
            next_update: revocations.next_update,
        })
    }
}

/// Returns verifiers that check each certificate of a chain against the list of its CA, and reject it if there are
/// lists but none of that CA. They accept an outdated list, so that a late update cannot separate the nodes.
fn build_verifiers(
    roots: &Arc<RootCertStore>,
    revocations: &RevocationLists,
    options: &ServerOptions,
) -> Result<Verifiers, VerifierBuilderError> {
    let provider = crypto_provider();
    let mut of_clients =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(&provider))
            .with_crls(revocations.lists.clone());
    if options.allows_anonymous {
        of_clients = of_clients.allow_unauthenticated();
    }
    let of_servers = WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), provider)
        .with_crls(revocations.lists.clone());
    Ok(Verifiers {
        of_clients: of_clients.build()?,
        of_servers: of_servers.build()?,
    })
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
    verifiers: Option<&Verifiers>,
    options: &ServerOptions,
) -> Result<Arc<ServerConfig>, TlsError> {
    let unusable = |error| unusable(files, error);
    let (chain, key) = chain_and_key(files, pem)?;
    let provider = crypto_provider();
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(files.policy.version_min.and_newer())
        .map_err(unusable)?;
    let config = match verifiers {
        Some(verifiers) => config.with_client_cert_verifier(Arc::clone(&verifiers.of_clients)),
        None => config.with_no_client_auth(),
    };
    let mut config = config.with_single_cert(chain, key).map_err(unusable)?;
    config.alpn_protocols.clone_from(&options.protocols);
    Ok(Arc::new(config))
}

fn unusable(files: &TlsFiles, error: rustls::Error) -> TlsError {
    TlsError::Unusable {
        certificate: files.certificate.clone(),
        error,
    }
}

/// Parses the certificate chain and the private key.
fn chain_and_key(files: &TlsFiles, pem: &Pem) -> Result<ChainAndKey, TlsError> {
    let chain = certificates(&files.certificate, &pem.certificate)?;
    // Omit the parser's error, which might quote the key file.
    let key = PrivateKeyDer::from_pem_slice(&pem.key).map_err(|_| TlsError::NotPem {
        path: files.key.clone(),
        expected: "private key",
    })?;
    Ok((chain, key))
}

type ChainAndKey = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Parses the certificates of a file. Fails if there are none.
fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let not_pem = || TlsError::NotPem {
        path: path.to_owned(),
        expected: "certificate",
    };
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(not_pem)
}
