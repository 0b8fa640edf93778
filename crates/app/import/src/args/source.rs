//! The arguments that describe the source cluster, and the connection to it.

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use quorate_cassandra::{Config, Credentials, ErrorKind, NameCheck, Session, Tls};
use quorate_cli::access::{Secret, ask_password};
use quorate_types::{ConsistencyLevel, Endpoint};
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_PORT: u16 = 9042;

/// The address, login and TLS settings of the source.
#[derive(Debug, Clone, Args)]
pub(crate) struct SourceArgs {
    /// Nodes of the source, separated by commas; the default port is 9042. Rows are read in the datacenter of the first
    /// one that answers
    #[arg(
        long,
        required = true,
        value_delimiter = ',',
        value_name = "HOST[:PORT]"
    )]
    pub(crate) from: Vec<String>,

    /// The role to log in to the source as
    #[arg(long, env = "QUORATE_FROM_USERNAME", value_name = "ROLE")]
    from_username: Option<String>,

    /// That role's password; prompted for if omitted. Use the environment variable to keep it out of the process list
    #[arg(
        long,
        env = "QUORATE_FROM_PASSWORD",
        hide_env_values = true,
        allow_hyphen_values = true,
        requires = "from_username",
        value_name = "PASSWORD"
    )]
    from_password: Option<Secret>,

    /// Use TLS for the source, and verify its nodes against this CA bundle (a PEM file)
    #[arg(long, value_name = "FILE")]
    from_tls_ca: Option<PathBuf>,

    /// The client certificate for a source that requires mutual TLS (a PEM file)
    #[arg(long, requires_all = ["from_tls_ca", "from_tls_key"], value_name = "FILE")]
    from_tls_certificate: Option<PathBuf>,

    /// The private key of that certificate (a PEM file)
    #[arg(long, requires = "from_tls_certificate", value_name = "FILE")]
    from_tls_key: Option<PathBuf>,

    /// Expect this name in the certificates of the source, instead of each node's address
    #[arg(long, requires = "from_tls_ca", value_name = "NAME")]
    from_tls_server_name: Option<String>,

    /// Accept any certificate that the source's CA has signed, whatever names it contains
    #[arg(
        long,
        requires = "from_tls_ca",
        conflicts_with = "from_tls_server_name"
    )]
    from_tls_skip_name_check: bool,

    /// The consistency level in the source
    #[arg(long, default_value = "LOCAL_QUORUM", value_parser = scan_level, value_name = "LEVEL")]
    from_consistency: ConsistencyLevel,

    /// How long a request to the source may receive nothing
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..), value_name = "SECONDS")]
    from_timeout: u32,

    /// Connect only to the nodes in --from, not to the addresses that the others advertise
    #[arg(long)]
    from_no_discovery: bool,
}

impl SourceArgs {
    /// Connects to the source. The session retries its queries for `retry_for`.
    pub(crate) async fn connect(&self, retry_for: Duration) -> anyhow::Result<Session> {
        let config = Config {
            contact_points: self
                .from
                .iter()
                .map(|text| endpoint(text.trim()))
                .collect::<Result<_, _>>()?,
            discovers_nodes: !self.from_no_discovery,
            tls: self.tls()?,
            credentials: self.credentials()?,
            consistency: self.from_consistency,
            timeout: Duration::from_secs(self.from_timeout.into()),
            retry_for,
        };
        Session::connect(config).await.map_err(|error| {
            let advice = match error.kind {
                ErrorKind::Authentication => "; check --from-username and --from-password",
                ErrorKind::Tls if error.message.contains("not valid for") => {
                    "; see --from-tls-server-name and --from-tls-skip-name-check"
                }
                ErrorKind::Tls => "; check --from-tls-ca and --from-tls-certificate",
                _ => "",
            };
            anyhow!("cannot connect to the source: {error}{advice}")
        })
    }

    fn credentials(&self) -> anyhow::Result<Option<Credentials>> {
        let Some(role) = &self.from_username else {
            return Ok(None);
        };
        let password = match &self.from_password {
            Some(password) => password.expose().to_owned(),
            None => ask_password(&format!("{role} on the source"))
                .context("neither --from-password nor QUORATE_FROM_PASSWORD is set")?,
        };
        Ok(Some(Credentials::new(role, &password)))
    }

    fn tls(&self) -> anyhow::Result<Option<Tls>> {
        let Some(authority) = &self.from_tls_ca else {
            return Ok(None);
        };
        let name_check = match &self.from_tls_server_name {
            Some(name) => NameCheck::Fixed(name.clone()),
            None if self.from_tls_skip_name_check => NameCheck::Skip,
            None => NameCheck::Host,
        };
        let identity = self
            .from_tls_certificate
            .as_deref()
            .zip(self.from_tls_key.as_deref());
        Ok(Some(Tls::load(authority, identity, name_check)?))
    }
}

/// Parses a host with an optional port.
fn endpoint(text: &str) -> anyhow::Result<Endpoint> {
    // A URL is not quoted in the message, because it can contain a password.
    ensure!(
        !text.contains(['@', '/']),
        "--from takes HOST or HOST:PORT, not a URL"
    );
    if text.parse::<Ipv6Addr>().is_ok() {
        return Ok(Endpoint {
            host: text.to_owned(),
            port: DEFAULT_PORT,
        });
    }
    let parsed = text
        .parse::<Endpoint>()
        .or_else(|_| format!("{text}:{DEFAULT_PORT}").parse());
    parsed.map_err(|_| anyhow!("--from takes HOST or HOST:PORT, not '{text}'"))
}

/// Parses a consistency level at which a token range can be read.
fn scan_level(name: &str) -> anyhow::Result<ConsistencyLevel> {
    let level: ConsistencyLevel = name.parse()?;
    if level.is_serial() || level == ConsistencyLevel::Any {
        bail!("a table cannot be scanned at {level}");
    }
    Ok(level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_address_may_omit_the_port() {
        for (text, expected) in [
            ("db", "db:9042"),
            ("db:1", "db:1"),
            ("::1", "[::1]:9042"),
            ("[::1]", "[::1]:9042"),
            ("[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(endpoint(text).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn invalid_source_addresses_are_rejected_without_echoing_a_password() {
        for text in ["", ":1", "db:", "db:65536", "cql://role:hunter2@db"] {
            let error = endpoint(text).unwrap_err().to_string();
            assert!(
                error.contains("HOST:PORT") && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
