//! Reads the connection settings of cqlsh: its `cqlshrc` and `credentials` files.

use super::{SavedConnection, ensure_private, home, read, resolve};
use crate::args::ShellArgs;
use crate::external::variable;
use crate::vocabulary::is_among;
use anyhow::{Context, bail, ensure};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// An INI file. Each key is `section.name`, in lower case.
#[derive(Default)]
struct Ini(BTreeMap<String, String>);

impl Ini {
    fn read(path: &Path, is_required: bool) -> anyhow::Result<Self> {
        let mut ini = Self::default();
        if !is_required && !path.exists() {
            return Ok(ini);
        }
        let text = read(path)?;
        let mut section = "";
        for (index, raw) in text.lines().enumerate() {
            let line = raw.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                section = name;
            } else if let Some((name, value)) = line.split_once(['=', ':']) {
                ini.0.insert(
                    format!("{section}.{}", name.trim()).to_lowercase(),
                    value.trim().to_owned(),
                );
            } else if !raw.starts_with(char::is_whitespace) {
                // An indented line continues a value, which none of the settings used here does.
                bail!(
                    "{}:{}: expected [section] or name = value",
                    path.display(),
                    index + 1
                );
            }
        }
        Ok(ini)
    }

    fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).filter(|value| !value.is_empty()).cloned()
    }

    fn seconds(&self, key: &str) -> anyhow::Result<Option<f64>> {
        self.get(key)
            .map(|text| text.parse())
            .transpose()
            .with_context(|| format!("{key} must be a number of seconds"))
    }

    fn login(&self, name: &str) -> Option<String> {
        [
            "plaintextauthprovider",
            "plain_text_auth",
            "auth_provider",
            "authentication",
        ]
        .iter()
        .find_map(|section| self.get(&format!("{section}.{name}")))
    }
}

/// Completes `args` from the file of `--cqlshrc`, or else from the default one. Returns its name if it was used.
pub(super) fn apply(args: &mut ShellArgs) -> anyhow::Result<Option<String>> {
    let is_requested = args.cqlshrc.is_some();
    let path = args
        .cqlshrc
        .clone()
        .unwrap_or_else(|| home().join(".cassandra/cqlshrc"));
    let is_used = merge(args, &path, is_requested).with_context(|| {
        let advice = if is_requested {
            ""
        } else {
            " (--no-config ignores it)"
        };
        format!("cannot use {}{advice}", path.display())
    })?;
    Ok(is_used.then(|| format!("cqlsh's settings in {}", path.display())))
}

fn merge(args: &mut ShellArgs, path: &Path, is_requested: bool) -> anyhow::Result<bool> {
    // `quorate dev -- quorate shell` describes its cluster in the environment.
    if !is_requested && args.sources.is_in_environment("host") && args.positional_host.is_none() {
        return Ok(false);
    }
    let ini = Ini::read(path, is_requested)?;
    // The port is ignored, because it is that of the native protocol.
    let saved_host = ini.get("connection.hostname");
    let given_host = args
        .positional_host
        .clone()
        .unwrap_or_else(|| args.nodes.host.join(","));
    // The file's host overrides one in the environment.
    let is_host_typed = args.positional_host.is_some() || args.sources.is_on_command_line("host");
    let host = match &saved_host {
        Some(host) if !is_host_typed => host,
        Some(host) if !is_requested && *host != given_host => return Ok(false),
        _ => &given_host,
    };
    let named_credentials = ini.get("authentication.credentials");
    let credentials_path = resolve(
        Path::new(named_credentials.as_deref().unwrap_or("credentials")),
        path,
    );
    let credentials = Ini::read(&credentials_path, named_credentials.is_some())?;
    if credentials.login("password").is_some() {
        ensure_private(&credentials_path)?;
    }
    let mut connection = SavedConnection {
        host: saved_host.clone(),
        username: credentials
            .login("username")
            .or_else(|| ini.login("username")),
        password: credentials
            .login("password")
            .or_else(|| ini.login("password")),
        keyspace: ini.get("authentication.keyspace"),
        request_timeout: ini.seconds("connection.request_timeout")?,
        connect_timeout: ini.seconds("connection.timeout")?,
        ..SavedConnection::default()
    };
    let name = host
        .rsplit_once(':')
        .map_or(host.as_str(), |(name, _)| name);
    let certfile = ini
        .get(&format!("certfiles.{}", name.to_lowercase()))
        .or_else(|| ini.get("ssl.certfile"));
    let has_any_ca =
        variable("SSL_CERTFILE").is_some() || ini.0.keys().any(|key| key.starts_with("certfiles."));
    let expects_tls = certfile.is_some() || has_any_ca && connection.password.is_some();
    // A file with a CA but without `ssl` is meant for `cqlsh --ssl`. Its password must not travel in plaintext.
    let uses_tls = ini
        .get("connection.ssl")
        .map_or(expects_tls, |value| !is_among(&value, "false no off 0"));
    if uses_tls {
        let from_environment = variable("SSL_CERTFILE")
            .map(std::path::absolute)
            .transpose()?;
        connection.tls_ca = from_environment.or(certfile.map(PathBuf::from));
        connection.tls_certificate = ini.get("ssl.usercert").map(PathBuf::from);
        connection.tls_key = ini.get("ssl.userkey").map(PathBuf::from);
        ensure!(
            connection.tls_ca.is_some() || args.access.tls_authority.is_some(),
            "it turns TLS on without a CA; set certfile in [ssl], or use --tls-ca"
        );
    }
    args.no_color |= ini
        .get("ui.color")
        .is_some_and(|value| is_among(&value, "false no off 0"));
    connection.merge_into(args, path)?;
    Ok(!(ini.0.is_empty() && credentials.0.is_empty()))
}
