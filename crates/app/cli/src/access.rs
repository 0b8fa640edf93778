//! Connection arguments shared by the shell, admin and import commands. [`AccessArgs`] turns them into
//! the driver's configuration. This module opens no connections.

use anyhow::{Context, bail, ensure};
use clap::Args;
use quorate_client::{Access, Tls};
use std::fmt;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// The contact points of a cluster.
#[derive(Debug, Clone, Args)]
pub struct HostArgs {
    /// Quorate nodes, as a comma-separated list of HOST or HOST:PORT; one must be reachable
    #[arg(
        long,
        env = "QUORATE_HOST",
        default_value = "127.0.0.1:9160",
        value_delimiter = ',',
        value_name = "HOST"
    )]
    pub host: Vec<String>,
}

/// As whom to log in, and how to encrypt.
#[derive(Debug, Clone, Default, Args)]
pub struct AccessArgs {
    /// The role to log in as
    #[arg(
        short,
        long,
        global = true,
        env = "QUORATE_USERNAME",
        value_name = "ROLE"
    )]
    pub username: Option<String>,

    /// The role's password; prompted for if omitted. Use the environment variable to keep it out of
    /// the process list
    #[arg(
        short,
        long,
        global = true,
        env = "QUORATE_PASSWORD",
        hide_env_values = true,
        value_name = "PASSWORD"
    )]
    pub password: Option<Secret>,

    /// Log in with the token (JWT) in this file instead of a password
    #[arg(long, global = true, env = "QUORATE_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,

    /// Use TLS, and verify the server against this CA bundle (a PEM file)
    #[arg(
        long = "tls-ca",
        visible_alias = "tls-authority",
        global = true,
        env = "QUORATE_TLS_AUTHORITY",
        value_name = "FILE"
    )]
    pub tls_authority: Option<PathBuf>,

    /// The name that the server's certificate must have, if it is not the host, as with a forwarded port
    #[arg(
        long,
        global = true,
        env = "QUORATE_TLS_SERVER_NAME",
        value_name = "NAME"
    )]
    pub tls_server_name: Option<String>,

    /// The client certificate for nodes that require mutual TLS (a PEM file)
    #[arg(
        long,
        global = true,
        env = "QUORATE_TLS_CERTIFICATE",
        value_name = "FILE"
    )]
    pub tls_certificate: Option<PathBuf>,

    /// The private key of the client certificate (a PEM file)
    #[arg(long, global = true, env = "QUORATE_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
}

/// A string that is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Returns the text.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret")
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl AccessArgs {
    /// Builds the credentials and TLS configuration. Reads the PEM files, and prompts for the password
    /// if a role was given without one and standard input is a terminal.
    ///
    /// # Errors
    /// A file cannot be read, the arguments conflict, or the password is missing.
    pub fn access(&self) -> anyhow::Result<Access> {
        let mut access = Access::default();
        if let Some(tls) = self.tls()? {
            access = access.tls(tls);
        }
        if let Some(path) = self.token_file.clone() {
            read(&path)?;
            // The file is read for each connection, so that a long command outlives its first token.
            let token = move || std::fs::read_to_string(&path);
            return Ok(access.tokens(self.username.as_deref(), token)?);
        }
        let Some(name) = &self.username else {
            ensure!(
                self.password.is_none(),
                "a password was given without a role: set --username or QUORATE_USERNAME. \
                 Note that -p is the password; give a port as --host HOST:PORT"
            );
            return Ok(access);
        };
        let password = match &self.password {
            Some(Secret(password)) => password.clone(),
            None if std::io::stdin().is_terminal() => ask_password(name)?,
            None => bail!("{name} needs a password: give --password or QUORATE_PASSWORD"),
        };
        Ok(access.credentials(name, &password)?)
    }

    fn tls(&self) -> anyhow::Result<Option<Tls>> {
        let identity_pem = match (&self.tls_certificate, &self.tls_key) {
            (Some(certificate), Some(key)) => Some((read(certificate)?, read(key)?)),
            (None, None) => None,
            _ => bail!("--tls-certificate and --tls-key must be given together"),
        };
        let Some(authority) = &self.tls_authority else {
            ensure!(
                identity_pem.is_none(),
                "--tls-certificate requires --tls-ca"
            );
            ensure!(
                self.tls_server_name.is_none(),
                "--tls-server-name requires --tls-ca"
            );
            return Ok(None);
        };
        let mut tls = Tls::new(read(authority)?);
        if let Some(name) = &self.tls_server_name {
            tls = tls.server_name(name);
        }
        Ok(Some(match identity_pem {
            Some((certificate, key)) => tls.identity(certificate, key),
            None => tls,
        }))
    }
}

/// Prompts for a role's password on the terminal.
///
/// # Errors
/// Standard input is not a terminal, or the password cannot be read.
pub fn ask_password(name: &str) -> anyhow::Result<String> {
    ensure!(std::io::stdin().is_terminal(), "{name} needs a password");
    rpassword::prompt_password(format!("Password for {name}: "))
        .context("the password cannot be read")
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("{} cannot be read", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        access: AccessArgs,
    }

    fn parse(args: &[&str]) -> Result<AccessArgs, clap::Error> {
        let args = ["program"].iter().chain(args);
        Cli::try_parse_from(args).map(|cli| cli.access)
    }

    #[test]
    fn the_password_is_not_shown() {
        let args = parse(&["-u", "ann", "-p", "open sesame"]).unwrap();
        assert!(!format!("{args:?}").contains("sesame"));
        assert!(args.access().is_ok());
    }

    #[test]
    fn the_ca_flag_has_two_names() {
        for flag in ["--tls-ca", "--tls-authority"] {
            let args = parse(&[flag, "ca.pem"]).unwrap();
            assert_eq!(args.tls_authority, Some(PathBuf::from("ca.pem")), "{flag}");
        }
    }

    #[test]
    fn conflicting_arguments_are_rejected() {
        let refused = |args: &[&str]| parse(args).unwrap().access().unwrap_err().to_string();
        assert!(refused(&["-p", "open sesame"]).contains("--username"));
        assert!(refused(&["--tls-key", "k.pem"]).contains("--tls-certificate"));
        assert!(refused(&["--token-file", "/absent/token"]).contains("/absent/token"));
        let absent = refused(&["--tls-authority", "/absent/authority.pem"]);
        assert!(absent.contains("/absent/authority.pem"), "{absent}");
    }
}
