//! `quorate check-config`: runs the checks of a start on the settings and the files that they name.
//!
//! It only reads. It takes no lock and binds none of the node's ports, so it can run beside the node.

use crate::data_directory::{self, HOST_ID_BLOB};
use crate::keyring::Keyring;
use crate::permissions::LOST_AND_FOUND;
use crate::settings::{KeySource, LoginSettings, Settings};
use crate::world::load_blob;
use crate::{first_start, logs, telemetry};
use anyhow::{Context, ensure};
use clap::Args;
use nix::unistd::{AccessFlags, access};
use quorate_cli::terminal::printable_lines;
use quorate_storage::BlobStore;
use std::io::{self, ErrorKind, Write};
use std::net::{ToSocketAddrs, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};
use std::{env, fs};

/// A certificate that expires within this time gets a warning, as from the alert `CertificateEnds`.
const EXPIRY_NOTICE: Duration = Duration::from_hours(14 * 24);

/// The arguments of `quorate check-config`.
#[derive(Args)]
pub struct CheckArgs {
    /// Path of the configuration file (TOML)
    #[arg(long, env = "QUORATE_CONFIG")]
    config: Option<PathBuf>,
    /// Set a setting, as for `quorate serve`; may be repeated
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
}

/// The results of the checks. Only errors make the command fail.
#[derive(Default)]
struct Findings {
    errors: Vec<anyhow::Error>,
    warnings: Vec<String>,
}

impl Findings {
    fn add(&mut self, result: anyhow::Result<()>) {
        self.errors.extend(result.err());
    }
}

/// Runs the checks and prints their results.
pub fn run(args: &CheckArgs) -> anyhow::Result<ExitCode> {
    let settings = Settings::load(args.config.as_deref(), env::vars(), &args.settings)?;
    let mut findings = Findings::default();
    findings.add(telemetry::check_filter(&settings.log_filter));
    findings.add(check_addresses(&settings));
    findings.add(LoginSettings(&settings).token_keys().map(drop));
    check_certificates(&settings, &mut findings);
    let directory = check_data_directory(&settings, &mut findings.warnings);
    findings.add(directory);
    findings.add(check_logs(&settings));
    findings
        .warnings
        .extend(absent_syslog(&settings.audit_syslog));
    check_repositories(&settings, &mut findings)?;
    findings.warnings.extend(settings.security_warnings());
    findings.warnings.extend(settings.budget().warning());
    findings.warnings.extend(other_user(&settings));

    for warning in &findings.warnings {
        eprint!("{}", printable_lines(&format!("warning: {warning}")));
    }
    for error in &findings.errors {
        eprint!("{}", printable_lines(&format!("error: {error:#}")));
    }
    if !findings.errors.is_empty() {
        return Ok(ExitCode::FAILURE);
    }
    writeln!(io::stdout(), "The configuration is valid.")?;
    Ok(ExitCode::SUCCESS)
}

fn check_addresses(settings: &Settings) -> anyhow::Result<()> {
    let host = settings.listen_address.as_str();
    // The node may be running, so its own ports say nothing.
    UdpSocket::bind((host, 0))
        .with_context(|| format!("cannot listen on listen_address {host}"))?;
    // With this setting, the node waits for its name to appear in DNS.
    if !settings.replace_same_name {
        let host = settings.advertised();
        (host, 0)
            .to_socket_addrs()
            .with_context(|| format!("cannot resolve advertise_address {host}"))?;
    }
    Ok(())
}

fn check_certificates(settings: &Settings, findings: &mut Findings) {
    let identities = match settings.identities() {
        Ok(identities) => identities,
        Err(error) => return findings.errors.push(error),
    };
    for problem in settings.own_certificate_problems(identities.internode.as_ref()) {
        findings.errors.push(anyhow::anyhow!(
            "other nodes will reject internode_tls_certificate: {problem}"
        ));
    }
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    for (setting, identity) in [
        ("client_tls_certificate", &identities.client),
        ("internode_tls_certificate", &identities.internode),
    ] {
        if let Some(path) = identity
            .as_ref()
            .and_then(quorate_net::Identity::outdated_revocation_list)
        {
            findings.warnings.push(format!(
                "a revocation list in {} is out of date",
                path.display()
            ));
        }
        let Some(expiry) = identity.as_ref().and_then(quorate_net::Identity::expiry) else {
            continue;
        };
        let name = if expiry.is_intermediate {
            format!("an intermediate CA in {setting}")
        } else {
            setting.to_owned()
        };
        match Duration::from_secs(expiry.chain.as_secs()).checked_sub(now) {
            None => findings.errors.push(anyhow::anyhow!("{name} has expired")),
            Some(left) if left < EXPIRY_NOTICE => findings
                .warnings
                .push(format!("{name} expires in {} hours", left.as_secs() / 3600)),
            Some(_) => {}
        }
        // Nodes accept an expired CA, so it is no error.
        if let Some(authority) = expiry.authority {
            let name = setting.replace("certificate", "authority");
            match Duration::from_secs(authority.as_secs()).checked_sub(now) {
                None => findings
                    .warnings
                    .push(format!("a CA in {name} has expired")),
                Some(left) if left < EXPIRY_NOTICE => findings.warnings.push(format!(
                    "a CA in {name} expires in {} hours",
                    left.as_secs() / 3600
                )),
                Some(_) => {}
            }
        }
    }
}

fn check_data_directory(settings: &Settings, warnings: &mut Vec<String>) -> anyhow::Result<()> {
    let directory = &settings.data_directory;
    let key_source = KeySource::of(settings);
    let operator_keys = key_source.read()?;
    let check_first_start = |warnings: &mut Vec<String>, mkdir_error| {
        warnings.extend(first_start::warning(settings));
        let arguments = env::args().enumerate();
        let command = arguments.map(|(index, word)| if index == 1 { "serve".into() } else { word });
        first_start::check(settings, mkdir_error, false, command)
    };
    if !directory.exists() {
        return check_first_start(warnings, check_creatable(directory).err());
    }
    check_writable_directory(directory)
        .with_context(|| format!("cannot write to data_directory {}", directory.display()))?;
    data_directory::check_for_foreign_files(settings)?;
    for path in settings.engine()?.own_paths() {
        check_accessible(&path)?;
    }
    let keyring = Keyring::unlock(directory, key_source, operator_keys)?;
    warnings.extend(keyring.warnings());
    // Opening the blobs would create their directory.
    if !directory.join("blobs").is_dir() {
        return check_first_start(warnings, None);
    }
    let blobs = BlobStore::open(directory)
        .with_context(|| format!("cannot open the metadata files in {}", directory.display()))?
        .with_key(keyring.node_key());
    let load = |name: &str| load_blob(&blobs, name);
    quorate_node::check_format(load)?;
    let host_id = data_directory::stored_host_id(&blobs)?;
    let is_erased = settings.replace_same_name && quorate_node::may_erase_data_directory(load);
    if is_erased || !quorate_node::knows_cluster(load) {
        return check_first_start(warnings, None);
    }
    let host_id = host_id.with_context(|| format!("the file blobs/{HOST_ID_BLOB} is missing"))?;
    data_directory::check_table_files(settings, host_id)?;
    // The metadata is in two files, and a running node may replace them between the two reads.
    let metadata = quorate_node::recorded_metadata(load)
        .or_else(|_| quorate_node::recorded_metadata(load))
        .context("cannot read the cluster metadata")?;
    Ok(quorate_node::check_membership(
        &metadata,
        host_id,
        &settings.cluster_name,
        &settings.datacenter,
        &settings.rack,
    )?)
}

fn check_logs(settings: &Settings) -> anyhow::Result<()> {
    logs::check_settings(settings)?;
    for (setting, name) in [
        ("audit_log", &settings.audit_log),
        ("span_log", &settings.span_log),
    ] {
        if name.as_os_str().is_empty() {
            continue;
        }
        let path = settings.data_directory.join(name);
        let failure = || format!("cannot open {setting} {}", path.display());
        logs::check_regular_file(&path).with_context(failure)?;
        check_accessible(&path).with_context(failure)?;
        // Rotation renames the file. The data directory has its own check, and need not exist yet.
        if let Some(parent) = path.parent()
            && parent != settings.data_directory
        {
            check_writable_directory(parent).with_context(failure)?;
        }
    }
    Ok(())
}

/// Returns a warning if no syslog daemon listens at `audit_syslog`. It may still start before the node does.
fn absent_syslog(path: &Path) -> Option<String> {
    logs::syslog_failure(path).map(|failure| format!("cannot reach audit_syslog {failure}"))
}

/// Reads the keys and credentials of the backup repositories. Object stores are not contacted.
fn check_repositories(settings: &Settings, findings: &mut Findings) -> anyhow::Result<()> {
    for (name, repository) in settings.repositories()? {
        findings.add(repository.open(&name).map(drop).map_err(Into::into));
        if let Some(directory) = settings.repository_directory(&name) {
            findings.add(check_writable_directory(directory).with_context(|| {
                format!(
                    "cannot write to the directory {} of repository '{name}'",
                    directory.display()
                )
            }));
        }
    }
    Ok(())
}

/// Returns a warning if the node runs as another user, whose permissions may be narrower.
fn other_user(settings: &Settings) -> Option<String> {
    let owner = fs::metadata(&settings.data_directory).ok()?.uid();
    let user = fs::metadata("/proc/self").ok()?.uid();
    // Root often owns a mount point that another user's node writes to.
    (owner != user && owner != 0).then(|| {
        format!(
            "data_directory belongs to user {owner}, but file permissions were checked for user {user}; run this command as the node's user"
        )
    })
}

fn check_writable_directory(path: &Path) -> io::Result<()> {
    if !fs::metadata(path)?.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    Ok(access(path, AccessFlags::W_OK | AccessFlags::X_OK)?)
}

/// Checks that a directory could be created, with its missing parents.
fn check_creatable(path: &Path) -> io::Result<()> {
    let mut ancestors = path.ancestors();
    let existing = ancestors.find(|ancestor| ancestor.symlink_metadata().is_ok());
    check_writable_directory(existing.unwrap_or(Path::new(".")))
}

/// Checks that this user may read and write a path and everything below it. A node that was once
/// started as root leaves files that fail this check.
fn check_accessible(top: &Path) -> anyhow::Result<()> {
    let mut paths = vec![top.to_owned()];
    while let Some(path) = paths.pop() {
        let mut visit = || -> io::Result<()> {
            access(&path, AccessFlags::R_OK | AccessFlags::W_OK)?;
            // The top may be a link to another disk. Links below it could form a cycle.
            if path.is_dir() && (path == top || !path.is_symlink()) {
                for entry in fs::read_dir(&path)? {
                    let entry = entry?;
                    if entry.file_name() != LOST_AND_FOUND {
                        paths.push(entry.path());
                    }
                }
            }
            Ok(())
        };
        if let Err(error) = visit() {
            // A running node deletes files all the time.
            ensure!(
                error.kind() == ErrorKind::NotFound,
                "cannot read and write {}: {error}",
                path.display()
            );
        }
    }
    Ok(())
}
