//! Issues the TLS certificates of a test cluster, for each node and for the client.

use crate::{SUPERUSER, SUPERUSER_PASSWORD};
use quorate_client::{Access, Tls};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    date_time_ymd,
};
use std::fmt;
use std::path::{Path, PathBuf};

/// A deliberate defect in a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateDefect {
    /// The certificate is valid.
    None,
    /// The certificate expired in 2001.
    Expired,
    /// The certificate names another host.
    Misnamed,
    /// The certificate is signed by an untrusted CA.
    Untrusted,
    /// The certificate is valid only for client authentication.
    ForClients,
}

/// A trusted and an untrusted certificate authority (CA), and a directory for the certificates that they
/// issue.
pub struct Security {
    directory: PathBuf,
    authority: CertifiedIssuer<'static, KeyPair>,
    untrusted_authority: CertifiedIssuer<'static, KeyPair>,
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Security").field(&self.directory).finish()
    }
}

fn authority(name: &str) -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    CertifiedIssuer::self_signed(params, KeyPair::generate()?)
}

impl Security {
    pub(crate) fn new(directory: PathBuf) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&directory)?;
        let security = Self {
            authority: authority("The authority")?,
            untrusted_authority: authority("A stranger")?,
            directory,
        };
        std::fs::write(security.authority(), security.authority.pem())?;
        std::fs::write(
            security.untrusted_ca_path(),
            security.untrusted_authority.pem(),
        )?;
        security.issue("client", "client.example", CertificateDefect::None)?;
        Ok(security)
    }

    /// Returns the path of the trusted CA's certificate (PEM).
    pub fn authority(&self) -> PathBuf {
        self.directory.join("authority.pem")
    }

    /// Returns the path of the untrusted CA's certificate.
    pub fn untrusted_ca_path(&self) -> PathBuf {
        self.directory.join("stranger.pem")
    }

    /// Returns the path of a certificate. `name` is `client` or a node's host.
    pub fn certificate(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.pem"))
    }

    /// Returns the path of a certificate's private key.
    pub fn key(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.key"))
    }

    /// Issues a certificate for `host` under the name `file`, replacing any existing one.
    pub fn issue(&self, file: &str, host: &str, flaw: CertificateDefect) -> anyhow::Result<()> {
        let host = if flaw == CertificateDefect::Misnamed {
            "elsewhere.example"
        } else {
            host
        };
        let mut params = CertificateParams::new([host.to_owned()])?;
        params.distinguished_name.push(DnType::CommonName, host);
        params.use_authority_key_identifier_extension = true;
        let (serial, _) = uuid::Uuid::new_v4().as_u64_pair();
        params.serial_number = Some(serial.into());
        std::fs::write(self.serial(file), serial.to_string())?;
        if flaw == CertificateDefect::ForClients {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        }
        if flaw == CertificateDefect::Expired {
            params.not_before = date_time_ymd(2000, 1, 1);
            params.not_after = date_time_ymd(2001, 1, 1);
        }
        let key = KeyPair::generate()?;
        let issuer = if flaw == CertificateDefect::Untrusted {
            &self.untrusted_authority
        } else {
            &self.authority
        };
        let certificate = params.signed_by(&key, issuer)?;
        replace(&self.key(file), &key.serialize_pem())?;
        replace(&self.certificate(file), &certificate.pem())
    }

    fn serial(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.serial"))
    }

    /// Replaces the trusted CA's revocation list with one of the present certificates `names`. Returns its path.
    pub fn revoke(&self, names: &[&str]) -> anyhow::Result<PathBuf> {
        let mut revoked_certs = Vec::new();
        for name in names {
            let serial: u64 = std::fs::read_to_string(self.serial(name))?.parse()?;
            revoked_certs.push(RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: date_time_ymd(2000, 1, 1),
                reason_code: None,
                invalidity_date: None,
            });
        }
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2000, 1, 1),
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.directory.join("revoked.crl");
        replace(&path, &list.signed_by(&self.authority)?.pem()?)?;
        Ok(path)
    }

    /// Issues a certificate for a node, and returns the settings that enable client and internode TLS.
    pub(crate) fn settings(&self, host: &str) -> anyhow::Result<Vec<String>> {
        self.issue(host, host, CertificateDefect::None)?;
        let certificate = self.certificate(host).display().to_string();
        let key = self.key(host).display().to_string();
        let authority = self.authority().display().to_string();
        Ok(vec![
            format!("client_tls_certificate={certificate}"),
            format!("client_tls_key={key}"),
            format!("internode_tls_certificate={certificate}"),
            format!("internode_tls_key={key}"),
            format!("internode_tls_authority={authority}"),
        ])
    }

    /// Returns a client TLS configuration that trusts the cluster's CA.
    pub fn tls(&self) -> anyhow::Result<Tls> {
        Ok(Tls::new(std::fs::read(self.authority())?))
    }

    /// Returns that TLS configuration together with the superuser's credentials.
    pub fn access(&self) -> anyhow::Result<Access> {
        let access = Access::default().tls(self.tls()?);
        Ok(access.credentials(SUPERUSER, SUPERUSER_PASSWORD)?)
    }
}

/// Replaces a file atomically, so that a running node never reads a partial file.
fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    let fresh = path.with_extension("fresh");
    std::fs::write(&fresh, text)?;
    Ok(std::fs::rename(fresh, path)?)
}
