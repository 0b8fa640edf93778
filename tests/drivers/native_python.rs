//! Tests Cassandra's unmodified Python driver against three nodes: each protocol version, node restarts,
//! authentication and TLS.

use crate::clients::{
    check_no_passwords, host, pass_credentials, run_client, wait_for_native_port,
};
use crate::ordinary_role::{LOGIN, ROLE, with_ordinary_role};
use quorate_harness::tools::cassandra_python;
use quorate_tests::proto::Consistency;
use quorate_tests::{SUPERUSER_PASSWORD, Setup};
use std::path::Path;
use std::process::Command;

/// Returns the command that runs a script in `drivers/python_native`.
pub(crate) fn program(script: &str) -> anyhow::Result<Command> {
    let python = cassandra_python()?;
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/python_native");
    let mut command = Command::new(python);
    command
        .arg(scripts.join(script))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command)
}

/// Runs a script against three nodes, whose addresses are its first arguments.
fn check(script: &str, arguments: &[&str]) -> anyhow::Result<()> {
    check_with(Setup::nodes(3), script, arguments)
}

fn check_with(setup: Setup, script: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let mut command = program(script)?;
    with_ordinary_role(setup, async |cluster| {
        wait_for_native_port(cluster, 3).await?;
        for number in 1..=3 {
            command.arg(host(cluster, number)?);
        }
        command.args(arguments);
        if cluster.security().is_ok() {
            // The script looks up its own connection.
            let grant = format!("GRANT SELECT ON system_views.clients TO {ROLE}");
            cluster
                .direct(1)?
                .execute(&grant, Vec::new(), Consistency::One)
                .await?;
            pass_credentials(&mut command, cluster)?;
        } else {
            command.envs(LOGIN);
        }
        let output = run_client(cluster, command).await?;
        check_no_passwords(cluster, 3, &output)
    })
}

#[test]
fn protocol_3_serves_the_python_driver() -> anyhow::Result<()> {
    check("basics.py", &["3", "snappy"])
}

#[test]
#[ignore = "release tier: process"]
fn protocol_4_serves_the_python_driver() -> anyhow::Result<()> {
    check("basics.py", &["4", "lz4"])
}

#[test]
fn protocol_5_serves_the_python_driver() -> anyhow::Result<()> {
    check("basics.py", &["5", "lz4"])
}

#[test]
fn application_corpus_gets_the_same_results_as_on_cassandra() -> anyhow::Result<()> {
    check("corpus.py", &[])
}

#[test]
#[ignore = "release tier: process"]
fn python_driver_negotiates_the_newest_protocol() -> anyhow::Result<()> {
    check("basics.py", &["any", "none"])
}

#[test]
fn python_driver_sees_no_errors_during_restarts() -> anyhow::Result<()> {
    check("restarts.py", &[])
}

#[test]
fn missing_password_or_permission_is_rejected() -> anyhow::Result<()> {
    check_with(
        Setup::nodes(3).with_roles(),
        "login.py",
        &[SUPERUSER_PASSWORD],
    )
}

#[test]
fn python_driver_connects_with_tls_and_password() -> anyhow::Result<()> {
    check_with(Setup::nodes(3).secured(), "secured.py", &[])
}

#[test]
fn python_driver_connects_with_a_client_certificate() -> anyhow::Result<()> {
    let mut command = program("mutual.py")?;
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        let authority = cluster.security()?.authority();
        cluster.stop(1).await?;
        cluster.set(1, &format!("client_tls_authority={}", authority.display()))?;
        cluster.start(1)?;
        wait_for_native_port(cluster, 1).await?;
        pass_credentials(&mut command, cluster)?;
        command.arg(host(cluster, 1)?);
        let output = run_client(cluster, command).await?;
        check_no_passwords(cluster, 1, &output)
    })
}
