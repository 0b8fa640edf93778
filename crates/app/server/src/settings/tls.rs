//! The TLS settings: validates them and loads the identity of each port.

use super::Settings;
use anyhow::{Context, ensure};
use quorate_net::{Identity, TlsFiles, TlsPolicy, TlsVersion};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The ALPN protocol of gRPC (RFC 7301).
const HTTP_2: &[&str] = &["h2"];
/// The context of an error in the files for clients.
const CLIENT_FILES: &str = "cannot load the files in the client_tls_* settings";

/// The TLS identity of each port, or `None` for plaintext.
#[derive(Debug)]
pub(crate) struct Identities {
    /// For gRPC clients.
    pub(crate) client: Option<Identity>,
    /// For native protocol drivers. Uses the same files.
    pub(crate) native: Option<Identity>,
    /// For HTTP. Uses the same files, but only the console requires a client certificate, since probes have none.
    pub(crate) http: Option<Identity>,
    /// For other nodes.
    pub(crate) internode: Option<Identity>,
}

impl Identities {
    /// Reloads the files from now on: periodically, and on SIGHUP.
    pub(crate) fn reload_on_change(&self) -> std::io::Result<()> {
        let all = [&self.client, &self.native, &self.http, &self.internode];
        let all: Vec<Identity> = all.into_iter().flatten().cloned().collect();
        for identity in &all {
            tokio::spawn(keep_reloading(identity.clone()));
        }
        let mut hangups = signal(SignalKind::hangup())?;
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                tracing::info!(
                    "received SIGHUP: reloading certificates; settings require a restart"
                );
                all.iter().for_each(Identity::reload);
            }
        });
        Ok(())
    }
}

/// Reloads an identity's files, also after a panic. The previous certificates stay in use meanwhile.
async fn keep_reloading(identity: Identity) {
    const RESTART_PAUSE: Duration = Duration::from_secs(1);
    while tokio::spawn(identity.clone().reload_on_change())
        .await
        .is_err_and(|error| error.is_panic())
    {
        tracing::error!(
            job = "certificate reload",
            "a background job panicked and will be restarted; please report this bug"
        );
        tokio::time::sleep(RESTART_PAUSE).await;
    }
}

impl Settings {
    /// Reads the certificates that the settings name.
    pub(crate) fn identities(&self) -> anyhow::Result<Identities> {
        let (client, internode) = (self.client_tls()?, self.internode_tls()?);
        let load = |files: Option<TlsFiles>, protocols: &[&str]| {
            files
                .map(|files| Identity::load(files, protocols))
                .transpose()
        };
        let load_for_clients = |protocols: &[&str]| match client.clone() {
            Some(files) if !self.client_certificate_required => {
                Identity::load_with_optional_certificates(files, protocols).map(Some)
            }
            files => load(files, protocols),
        };
        let http = if self.client_certificate_required {
            client
                .clone()
                .map(Identity::load_allowing_anonymous)
                .transpose()
        } else {
            load_for_clients(&[])
        };
        Ok(Identities {
            client: load_for_clients(HTTP_2).context(CLIENT_FILES)?,
            native: load_for_clients(&[]).context(CLIENT_FILES)?,
            http: http.context(CLIENT_FILES)?,
            internode: load(internode, HTTP_2)
                .context("cannot load the files in the internode_tls_* settings")?,
        })
    }

    fn client_tls(&self) -> anyhow::Result<Option<TlsFiles>> {
        let files = files([
            ("client_tls_certificate", &self.client_tls_certificate),
            ("client_tls_key", &self.client_tls_key),
            ("client_tls_authority", &self.client_tls_authority),
        ])?;
        with_policy(
            files,
            "client_tls",
            &self.client_tls_version_min,
            &self.client_tls_revocation_list,
        )
    }

    fn internode_tls(&self) -> anyhow::Result<Option<TlsFiles>> {
        let files = files([
            ("internode_tls_certificate", &self.internode_tls_certificate),
            ("internode_tls_key", &self.internode_tls_key),
            ("internode_tls_authority", &self.internode_tls_authority),
        ])?;
        // Without a CA, any host could connect as a node, as it can without TLS.
        ensure!(
            files.as_ref().is_none_or(|files| files.authority.is_some()),
            "internode_tls_certificate is set, but internode_tls_authority is not; set it to the CA bundle that verifies other nodes"
        );
        with_policy(
            files,
            "internode_tls",
            &self.internode_tls_version_min,
            &self.internode_tls_revocation_list,
        )
    }

    /// Returns the reasons why other nodes would reject this node's certificate.
    pub(crate) fn own_certificate_problems(&self, internode: Option<&Identity>) -> Vec<String> {
        let name = Some(self.internode_tls_name.as_str()).filter(|name| !name.is_empty());
        internode.map_or_default(|own| own.node_certificate_problems(self.advertised(), name))
    }

    /// Logs the reasons why other nodes would reject this node's certificate.
    pub(crate) fn warn_of_own_certificate(&self, internode: Option<&Identity>) {
        for flaw in self.own_certificate_problems(internode) {
            tracing::error!(
                flaw,
                "other nodes will reject this node's certificate; replace internode_tls_certificate"
            );
        }
    }

    /// Checks that the TLS settings are consistent with each other.
    pub(super) fn check_tls(&self) -> anyhow::Result<()> {
        self.client_tls()?;
        let internode = self.internode_tls()?;
        ensure!(
            self.internode_tls_name.is_empty() || internode.is_some(),
            "internode_tls_name is set, but internode_tls_certificate is not; set both or neither"
        );
        Ok(())
    }
}

/// Returns the paths of the certificate, key and CA, or `None` if none is set.
fn files(named: [(&str, &PathBuf); 3]) -> anyhow::Result<Option<TlsFiles>> {
    let [
        (certificate_name, certificate),
        (key_name, key),
        (_, authority),
    ] = named;
    let set = named.iter().find(|(_, path)| !path.as_os_str().is_empty());
    let Some((set, _)) = set else {
        return Ok(None);
    };
    for (name, path) in [(certificate_name, certificate), (key_name, key)] {
        ensure!(
            !path.as_os_str().is_empty(),
            "{set} is set, so {name} must be set too"
        );
    }
    Ok(Some(TlsFiles {
        certificate: certificate.clone(),
        key: key.clone(),
        authority: (!authority.as_os_str().is_empty()).then(|| authority.clone()),
        policy: TlsPolicy::default(),
    }))
}

/// Adds the policy of the settings that begin with `prefix`. Fails if it would have no effect, because the operator
/// would rely on it.
fn with_policy(
    files: Option<TlsFiles>,
    prefix: &str,
    version_min: &str,
    revocation_list: &Path,
) -> anyhow::Result<Option<TlsFiles>> {
    let version_min = TlsVersion::named(version_min).with_context(|| {
        format!("{prefix}_version_min is '{version_min}', expected TLSv1.2 or TLSv1.3")
    })?;
    ensure!(
        version_min == TlsVersion::default() || files.is_some(),
        "{prefix}_version_min is set, but {prefix}_certificate is not, so there is no TLS"
    );
    let has_list = !revocation_list.as_os_str().is_empty();
    ensure!(
        !has_list
            || files
                .as_ref()
                .is_some_and(|files| files.authority.is_some()),
        "{prefix}_revocation_list is set, but {prefix}_authority is not, so peers present no certificates"
    );
    let policy = TlsPolicy {
        version_min,
        revocation_list: has_list.then(|| revocation_list.to_owned()),
    };
    Ok(files.map(|files| TlsFiles { policy, ..files }))
}
