//! `quorate dev -- COMMAND`: runs a client of the cluster, with the addresses in its environment.

use super::child;
use super::plan::Plan;
use super::report::Description;
use super::signals::Signals;
use anyhow::Context;
use nix::sys::signal::Signal;
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode};

/// The variable through which `quorate dev stop` and `quorate dev start` find the command's cluster.
pub(super) const DIRECTORY_VARIABLE: &str = "QUORATE_DEV_DIRECTORY";

/// Runs the command and passes signals on to it. Returns its status as a shell would.
pub(super) async fn run(
    words: &[OsString],
    plan: &Plan,
    cluster: &Description,
    signals: &Signals,
) -> anyhow::Result<ExitCode> {
    let (program, arguments) = words.split_first().context("expected a command")?;
    let mut command = child::command(program, Signal::SIGTERM)?;
    set_environment(command.args(arguments), plan, cluster)?;
    let mut process = command.spawn().context("cannot start the command")?;
    let status = loop {
        tokio::select! {
            status = child::wait(&mut process) => break status?,
            stop = signals.next() => {
                let stop = stop?;
                // A second SIGINT would interrupt the cleanup that the terminal's own has started.
                if !stop.is_from_keyboard {
                    child::send(&mut process, stop.signal);
                }
            }
        }
    };
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code.map_or(ExitCode::FAILURE, |code| ExitCode::from(code as u8)))
}

/// Points a client at the cluster, and removes the login and TLS options that are meant for another one.
pub(super) fn set_environment(
    command: &mut Command,
    plan: &Plan,
    cluster: &Description,
) -> anyhow::Result<()> {
    let node = cluster.first()?;
    command
        .env("QUORATE_HOST", &node.grpc)
        .env("QUORATE_DEV_HOST", &node.host)
        .env("QUORATE_DEV_NATIVE_PORT", node.native_port.to_string())
        .env("QUORATE_DEV_DATACENTER", &cluster.datacenter)
        .env(DIRECTORY_VARIABLE, &cluster.directory)
        .env("QUORATE_DEV_JSON", serde_json::to_string(cluster)?)
        .env("CQLSH_HOST", &node.host)
        .env("CQLSH_PORT", node.native_port.to_string());
    let settings = &plan.first()?.settings;
    if !settings.authentication {
        command
            .env_remove("QUORATE_USERNAME")
            .env_remove("QUORATE_PASSWORD")
            .env_remove("QUORATE_TOKEN_FILE");
    } else if std::env::var_os("QUORATE_USERNAME").is_none()
        && let Some(superuser) = settings.superuser()
    {
        command
            .env("QUORATE_USERNAME", superuser.name)
            .env("QUORATE_PASSWORD", superuser.password);
    }
    if settings.client_tls_certificate.as_os_str().is_empty() {
        command
            .env_remove("QUORATE_TLS_AUTHORITY")
            .env_remove("QUORATE_TLS_CERTIFICATE")
            .env_remove("QUORATE_TLS_SERVER_NAME")
            .env_remove("QUORATE_TLS_KEY");
    }
    Ok(())
}
