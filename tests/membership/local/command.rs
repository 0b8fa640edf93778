//! Tests `quorate dev -- COMMAND`, and that nothing outlives `quorate dev`.

use super::{DevCluster, WITHIN, dev, expect, under};
use anyhow::{Context, ensure};
use quorate_tests::{paths_below, signal, until};
use std::process::Command;

#[test]
fn dev_returns_the_status_of_its_command() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (words, code, message) in [
        (&["sh", "-c", "exit 7"][..], 7, "node 1: drivers at "),
        (&["sh", "-c", "kill $$"], 143, ""),
        (
            &["./missing"],
            127,
            "error: cannot run ./missing: No such file",
        ),
        (&["/"], 126, "error: cannot run /: Permission denied"),
    ] {
        let stdout = expect(
            dev(directory.path())?
                .args(["--temporary", "--"])
                .args(words),
            code,
            message,
        )?;
        assert_eq!(stdout, "");
        assert_eq!(paths_below(directory.path()), [directory.path()]);
    }
    Ok(())
}

#[test]
fn shell_under_dev_needs_no_address_or_login() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut command = dev(directory.path())?;
    command
        .env("PATH", directory.path())
        .env("QUORATE_TLS_AUTHORITY", "production.pem")
        .env("QUORATE_DEV_HOST", "set by an outer quorate dev")
        .env("QUORATE_INITIAL_SUPERUSER_PASSWORD", "sesame")
        .args(["--set=authentication=true", "--set=initial_superuser=ada"])
        .args([
            "--",
            "quorate",
            "shell",
            "--format=csv",
            "-e",
            "SELECT rack FROM system.local",
        ]);
    assert_eq!(expect(&mut command, 0, "")?, "rack\nrack1\n");
    Ok(())
}

#[test]
fn ctrl_c_reaches_the_command_once_and_spares_the_nodes() -> anyhow::Result<()> {
    const TERMINAL: &str = "
import os, pty, sys
def read(terminal):
    text = os.read(terminal, 4096)
    if b'@' in text:
        os.write(terminal, b'\\x03')
    return text
sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:], read)))";
    const CLIENT: &str = "
import os, signal, subprocess, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
print('@', flush=True)
signal.sigwait([signal.SIGINT])
subprocess.run([os.environ['Q'], 'admin', 'status'], check=True)
sys.exit(1 if signal.sigpending() else 9)";
    let directory = tempfile::tempdir()?;
    let mut command = dev(directory.path())?;
    command.args(["--", "python3", "-c", CLIENT]);
    expect(&mut under("python3", &["-c", TERMINAL], &command), 9, "").map(drop)
}

#[tokio::test]
async fn dev_passes_signals_on_and_serves_until_the_command_exits() -> anyhow::Result<()> {
    let script = r#"trap '"$Q" admin status && exit 9; exit 1' TERM; echo trapped >&2; while sleep 0.1; do :; done"#;
    let mut local = DevCluster::spawn(&["--", "sh", "-c", script])?;
    local.wait_for_output("trapped").await?;
    signal(local.process.id(), "TERM")?;
    assert_eq!(local.until_ended().await?.code(), Some(9));
    Ok(())
}

#[tokio::test]
async fn killed_dev_leaves_no_process_and_no_temporary_directory() -> anyhow::Result<()> {
    // A minus sign selects the whole process group.
    for sign in ["", "-"] {
        let script = r#"echo $$ >pid; echo "$QUORATE_DEV_JSON"; exec sleep 600"#;
        let local = DevCluster::spawn(&["--temporary", "--", "sh", "-c", script])?;
        let nodes = local.nodes().await?;
        assert_eq!(nodes.len(), 1);
        let node = nodes[0]["pid"].as_u64().context("no pid")? as u32;
        let command = std::fs::read_to_string(local.directory.path().join("pid"))?
            .trim()
            .parse()?;
        signal(node, "STOP")?;
        let target = format!("{sign}{}", local.process.id());
        expect(
            Command::new("bash").args(["-c", &format!("kill -KILL -- {target}")]),
            0,
            "",
        )?;
        until("everything has ended", WITHIN, async || {
            for process in [node, command] {
                ensure!(
                    std::fs::read_link(format!("/proc/{process}/exe")).is_err(),
                    "process {process} still runs"
                );
            }
            let paths = paths_below(local.directory.path());
            ensure!(!format!("{paths:?}").contains("quorate-dev-"), "{paths:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
