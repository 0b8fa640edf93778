//! Reads the configuration file, and merges a saved connection into the command line.
//!
//! A script uses a file only if its command line asks for one. Otherwise, adding a default connection would send
//! existing scripts to another cluster.

mod cqlshrc;

use crate::args::{ShellArgs, consistency_level, seconds};
use crate::external::variable;
use crate::script::line_of;
use anyhow::{Context, anyhow, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The contents of `shell.toml`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Config {
    default_connection: Option<String>,
    interactive: Preferences,
    connections: BTreeMap<String, SavedConnection>,
}

/// The settings that apply only at the prompt.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Preferences {
    pub(crate) timing: bool,
    pub(crate) color: Option<bool>,
    /// An empty command turns the pager off.
    pub(crate) pager: Option<String>,
    pub(crate) editor: Option<String>,
    /// Whether to ask before DROP and TRUNCATE, which is the default.
    pub(crate) confirm_drop: Option<bool>,
    /// The origin of the connection settings, for the greeting.
    #[serde(skip)]
    pub(crate) origin: Option<String>,
}

/// A named connection, or the settings of a `cqlshrc`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct SavedConnection {
    host: Option<String>,
    username: Option<String>,
    password: Option<String>,
    password_file: Option<PathBuf>,
    tls_ca: Option<PathBuf>,
    tls_certificate: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_server_name: Option<String>,
    keyspace: Option<String>,
    consistency: Option<String>,
    request_timeout: Option<f64>,
    connect_timeout: Option<f64>,
}

/// Completes `args` from the files that apply.
pub(crate) fn apply(args: &mut ShellArgs, is_interactive: bool) -> anyhow::Result<Preferences> {
    let positional = args.positional_host.take_if(|host| host.starts_with('@'));
    let mut name = args.connection.take();
    if let Some(positional) = positional {
        ensure!(
            name.is_none()
                && args.positional_port.is_none()
                && args.cqlshrc.is_none()
                && !args.no_config,
            "{positional} cannot be used with a port, --connection, --cqlshrc or --no-config"
        );
        name = positional.strip_prefix('@').map(str::to_owned);
    }
    let uses_defaults = is_interactive && !args.no_config;
    let path = args.config.clone().unwrap_or_else(default_path);
    let mut config = if name.is_some() || args.config.is_some() || uses_defaults && path.exists() {
        parse(&path)?
    } else {
        Config::default()
    };
    // The default connection's password must not be sent to a host that the user has named.
    if name.is_none() && args.cqlshrc.is_none() && !args.names_host() {
        name = config.default_connection;
    }
    let mut preferences = if is_interactive {
        config.interactive
    } else {
        Preferences::default()
    };
    if let Some(name) = name {
        let connection = config.connections.remove(&name).with_context(|| {
            let names: Vec<&str> = config.connections.keys().map(String::as_str).collect();
            format!(
                "{} has no connection '{name}'; its connections: {}",
                path.display(),
                if names.is_empty() {
                    "none".to_owned()
                } else {
                    names.join(", ")
                }
            )
        })?;
        let origin = format!("the connection '{name}' in {}", path.display());
        ensure!(connection.host.is_some(), "{origin} has no host");
        if connection.password.is_some() {
            ensure_private(&path)?;
        }
        connection.merge_into(args, &path).context(origin.clone())?;
        preferences.origin = Some(origin);
    } else if args.cqlshrc.is_some() || uses_defaults {
        preferences.origin = cqlshrc::apply(args)?;
    }
    Ok(preferences)
}

fn default_path() -> PathBuf {
    let directory =
        variable("XDG_CONFIG_HOME").map_or_else(|| home().join(".config"), PathBuf::from);
    directory.join("quorate/shell.toml")
}

fn home() -> PathBuf {
    // The working directory is no fallback, because a file there could name a pager to run.
    std::env::home_dir().unwrap_or_else(|| "/".into())
}

fn parse(path: &Path) -> anyhow::Result<Config> {
    let text = read(path)?;
    toml::from_str(&text).map_err(|error: toml::de::Error| {
        let line = line_of(&text, error.span().map_or(0, |span| span.start));
        let content = text.lines().nth(line - 1).unwrap_or_default();
        if let Some(problem) = quorate_types::paste_problem(content) {
            return anyhow!("{}:{line}: {problem}", path.display());
        }
        // The parser's messages can quote a value.
        let key = content.split('=').next();
        let message = match key.map(str::trim) {
            Some("password") => "expected one password for each connection, as a quoted string",
            _ => error.message(),
        };
        anyhow!("{}:{line}: {message}", path.display())
    })
}

fn read(path: &Path) -> anyhow::Result<String> {
    let mut text = String::new();
    fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text))
        .with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        text.len() as u64 <= FILE_BYTES_MAX,
        "{} is larger than 1 MiB",
        path.display()
    );
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn ensure_private(path: &Path) -> anyhow::Result<()> {
    ensure!(
        fs::metadata(path)?.permissions().mode() & 0o066 == 0,
        "{0} contains a password, but other users have access to it; run: chmod 600 {0}",
        path.display()
    );
    Ok(())
}

/// Resolves a path that is written in `file`.
fn resolve(path: &Path, file: &Path) -> PathBuf {
    match path.strip_prefix("~") {
        Ok(rest) => home().join(rest),
        Err(_) => file.parent().unwrap_or(file).join(path),
    }
}

impl SavedConnection {
    /// Sets the arguments that are not on the command line. The connection overrides environment variables, or a
    /// forgotten `QUORATE_HOST` would decide which cluster `@staging` is.
    fn merge_into(self, args: &mut ShellArgs, file: &Path) -> anyhow::Result<()> {
        ensure!(
            self.password.is_none() || self.password_file.is_none(),
            "set either password or password_file"
        );
        let is_open = |id: &str| !args.sources.is_on_command_line(id);
        if is_open("host")
            && let Some(hosts) = self.host
        {
            args.nodes.host = hosts
                .split(',')
                .map(|host| host.trim().to_owned())
                .collect();
        }
        let access = &mut args.access;
        if is_open("token_file") && (self.password.is_some() || self.password_file.is_some()) {
            // A token in the environment would replace the saved password, and may be meant for another cluster.
            access.token_file = None;
        }
        if is_open("username") && self.username.is_some() {
            if is_open("password") && access.username.is_some() && access.username != self.username
            {
                // The password in the environment is that of another role.
                access.password = None;
            }
            access.username.clone_from(&self.username);
        }
        if is_open("password") && (self.username.is_none() || access.username == self.username) {
            if let Some(path) = self.password_file {
                let text = read(&resolve(&path, file))?;
                access.password = Some(text.lines().next().unwrap_or_default().to_owned().into());
            } else if let Some(password) = self.password {
                access.password = Some(password.into());
            }
        }
        if is_open("tls_server_name") && self.tls_server_name.is_some() {
            access.tls_server_name = self.tls_server_name;
        }
        for (id, argument, saved) in [
            ("tls_authority", &mut access.tls_authority, self.tls_ca),
            (
                "tls_certificate",
                &mut access.tls_certificate,
                self.tls_certificate,
            ),
            ("tls_key", &mut access.tls_key, self.tls_key),
        ] {
            if is_open(id)
                && let Some(path) = saved
            {
                *argument = Some(resolve(&path, file));
            }
        }
        for (id, argument, saved) in [
            (
                "request_timeout",
                &mut args.request_timeout,
                self.request_timeout,
            ),
            (
                "connect_timeout",
                &mut args.connect_timeout,
                self.connect_timeout,
            ),
        ] {
            if is_open(id)
                && let Some(number) = saved
            {
                *argument =
                    seconds(&number.to_string()).map_err(|error| anyhow!("{id}: {error}"))?;
            }
        }
        if is_open("consistency")
            && let Some(level) = self.consistency
        {
            args.consistency = Some(consistency_level(&level).map_err(anyhow::Error::msg)?);
        }
        args.keyspace = args.keyspace.take().or(self.keyspace);
        Ok(())
    }
}
