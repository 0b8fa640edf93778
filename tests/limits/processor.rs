//! Nodes on emulated processors that lack optional instructions.

use anyhow::ensure;
use quorate_tests::{Setup, binary, with_cluster};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// Proxmox's default processor type: x86-64-v2 with AES, but without PCLMUL.
const WITHOUT_PCLMUL: &str = "qemu64,+aes,+popcnt,+pni,+sse4.1,+sse4.2,+ssse3";

#[test]
#[ignore = "release tier: processor"]
fn a_node_restarts_on_a_processor_without_pclmul() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let emulated = directory.path().join("quorate");
    let script = format!(
        "#!/bin/sh\nexec qemu-x86_64 -cpu {WITHOUT_PCLMUL} '{}' \"$@\"\n",
        binary()?.display()
    );
    std::fs::write(&emulated, script)?;
    std::fs::set_permissions(&emulated, std::fs::Permissions::from_mode(0o700))?;
    with_cluster(Setup::nodes(1).running(emulated), async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE shop.t (k int PRIMARY KEY, v text)",
        ] {
            client.execute(statement, ()).await?;
        }
        // RocksDB uses PCLMUL only for long checksums, such as that of a manifest with several files.
        for key in 0..6 {
            let insert = format!("INSERT INTO shop.t (k, v) VALUES ({key}, 'value')");
            client.execute(&insert, ()).await?;
            cluster.admin(1, &["flush"]).await?;
        }
        cluster.stop(1).await?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let client = cluster.client().await?;
        let counted = client.execute("SELECT count(*) FROM shop.t", ()).await?;
        assert_eq!(counted.single::<i64>()?, 6);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: processor"]
fn a_node_refuses_a_processor_without_sse_4_2() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let output = Command::new("timeout")
        .args(["60", "qemu-x86_64", "-cpu", "qemu64"])
        .arg(binary()?)
        .args(["serve", "--set", "listen_address=127.0.0.1"])
        .current_dir(directory.path())
        .output()?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.code() == Some(1) && message.contains("lacks the SSE 4.2"),
        "{}: {message}",
        output.status
    );
    Ok(())
}
