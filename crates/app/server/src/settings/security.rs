//! The internode secret, and warnings about insecure network settings.

use super::Settings;
use anyhow::ensure;
use quorate_internode::Secret;
use std::net::IpAddr;

/// Minimum length of the secret. A shorter one could be guessed from the MACs of a handshake.
const SECRET_BYTES_MIN: usize = 16;

impl Settings {
    /// Returns the shared secret with which nodes authenticate each other, if one is set.
    pub(crate) fn secret(&self) -> Option<Secret> {
        let secret = &self.internode_secret.0;
        match (secret.as_str(), self.internode_secret_alternate.0.as_str()) {
            ("", _) => None,
            (secret, "") => Some(Secret::new(secret)),
            (secret, alternate) => Some(Secret::new(secret).with_alternate(alternate)),
        }
    }

    pub(super) fn check_secret(&self) -> anyhow::Result<()> {
        let secret = &self.internode_secret.0;
        let alternate = &self.internode_secret_alternate.0;
        for (name, bytes) in [
            ("internode_secret", secret.len()),
            ("internode_secret_alternate", alternate.len()),
        ] {
            ensure!(
                bytes == 0 || bytes >= SECRET_BYTES_MIN,
                "{name} is {bytes} bytes long, expected at least {SECRET_BYTES_MIN}; generate one with `openssl rand -hex 32`"
            );
        }
        ensure!(
            alternate.is_empty() || !secret.is_empty(),
            "internode_secret_alternate is set, but internode_secret is not; without it, the node would accept every peer"
        );
        Ok(())
    }

    /// Logs a warning for each way in which this node is exposed to the network without
    /// authentication or encryption.
    pub(crate) fn warn_of_insecure_settings(&self) {
        for warning in self.security_warnings() {
            tracing::warn!("{warning}");
        }
    }

    /// Returns a warning for each way in which the settings leave the node unprotected.
    pub fn security_warnings(&self) -> Vec<String> {
        let mut open = Vec::new();
        let host = &self.listen_address;
        if is_loopback(host) {
            return open;
        }
        let has_secret = !self.internode_secret.0.is_empty();
        if self.internode_tls_certificate.as_os_str().is_empty() {
            let port = self.internode_port;
            open.push(if has_secret {
                format!("internode traffic on {host}:{port} is not encrypted; set internode_tls_certificate to enable TLS")
            } else {
                format!(
                    "the internode port is unauthenticated: anyone who can reach {host}:{port} can read and modify all data, including password hashes; set internode_tls_certificate, or at least internode_secret"
                )
            });
        }
        if !self.internode_secret_alternate.0.is_empty() {
            open.push(
                "this node accepts a second internode secret; remove internode_secret_alternate when all nodes use the new secret".to_owned(),
            );
        }
        let has_authority = !self.client_tls_authority.as_os_str().is_empty();
        if !self.authentication && !has_authority {
            open.push(format!(
                "authentication is off: anyone who can reach {host}:{} or {host}:{} has full access; set authentication = true",
                self.native_port, self.client_port
            ));
        } else if self.authentication && self.client_tls_certificate.as_os_str().is_empty() {
            open.push(format!(
                "client passwords are sent to {host} in plaintext; set client_tls_certificate to enable TLS"
            ));
        }
        open
    }
}

/// Returns whether `host` is a loopback address. Any name other than `localhost` is assumed to be
/// reachable by others.
fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_insecure_settings_produce_warnings() {
        let warnings = |flags: &[&str]| {
            let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
            let settings = Settings::load(None, std::iter::empty(), &flags).unwrap();
            settings.security_warnings().join("\n")
        };
        assert_eq!(warnings(&[]), "");
        assert_eq!(
            warnings(&["listen_address=127.0.7.1", "authentication=false"]),
            ""
        );
        let open = warnings(&["listen_address=10.0.0.1"]);
        assert!(open.contains("10.0.0.1:7000 can read and modify all data"));
        assert!(open.contains("client passwords"));
        let secret = "internode_secret=0123456789abcdef";
        let guarded = warnings(&["listen_address=10.0.0.1", secret, "authentication=false"]);
        assert!(guarded.contains("not encrypted") && guarded.contains("authentication is off"));
        assert!(!guarded.contains("0123456789"));
        let alternate = "internode_secret_alternate=fedcba9876543210";
        let changing = warnings(&["listen_address=10.0.0.1", secret, alternate]);
        assert!(changing.contains("remove internode_secret_alternate"));
        let encrypted = warnings(&[
            "listen_address=10.0.0.1",
            "internode_tls_certificate=a",
            "internode_tls_key=a",
            "internode_tls_authority=a",
            "client_tls_certificate=a",
            "client_tls_key=a",
        ]);
        assert_eq!(encrypted, "");
    }
}
