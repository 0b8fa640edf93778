//! Tests that `quorate dev` leaves the user's files alone, and needs little disk space.

use super::{DevCluster, SCHEMA, dev, expect};
use anyhow::Context;
use quorate_client::Client;
use quorate_tests::paths_below;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::process::Command;

const WORK: &str = "the user's work";
const FOREIGN: &str = "was not created by Quorate";

fn write(path: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(path.parent().context("no parent")?)?;
    Ok(fs::write(path, WORK)?)
}

fn in_place(directory: &Path, options: &[&str]) -> anyhow::Result<Command> {
    let mut command = dev(directory)?;
    command
        .arg("--data-directory=.")
        .args(options)
        .args(["--", "true"]);
    Ok(command)
}

#[test]
fn an_interrupted_removal_must_be_repeated() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let top = directory.path();
    fs::create_dir_all(top.join("node1/lost+found"))?;
    expect(&mut in_place(top, &[])?, 0, "")?;
    fs::create_dir(top.join(".quorate-dev-removing"))?;
    expect(&mut in_place(top, &[])?, 1, "only partly removed")?;
    expect(&mut in_place(top, &["--fresh"])?, 0, "")?;
    assert!(top.join("node1/lost+found").is_dir());
    Ok(())
}

#[test]
fn fresh_removes_only_the_files_of_nodes() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let top = directory.path();
    // TRUNCATE leaves a snapshot to remove, and needs a quorum of the replicas.
    let schema = SCHEMA.replace("'dc1': 3", "'dc1': 1");
    fs::write(top.join("schema.cql"), format!("{schema} TRUNCATE k.t;"))?;
    let mut fresh = in_place(top, &["--fresh", "--init=schema.cql"])?;
    expect(&mut fresh, 0, "")?;
    let host_id = || fs::read(top.join("node1/blobs/host-id"));
    let first_id = host_id()?;

    for name in [
        "rocksdb/notes.txt",
        "blobs/host-id.bak",
        "snapshots/draft.tmp",
        "spare",
    ] {
        let path = top.join("node1").join(name);
        write(&path)?;
        let before = paths_below(top);
        expect(&mut fresh, 1, &format!("{name} {FOREIGN}"))?;
        assert_eq!(paths_below(top), before);
        fs::remove_file(path)?;
    }
    for name in [
        "node1",
        "node1/log",
        "node1/rocksdb",
        "node1/rocksdb/CURRENT",
    ] {
        fs::rename(top.join(name), top.join("moved"))?;
        symlink(top.join("moved"), top.join(name))?;
        expect(&mut fresh, 1, &format!("{name} {FOREIGN}"))?;
        fs::remove_file(top.join(name))?;
        fs::rename(top.join("moved"), top.join(name))?;
    }
    expect(
        &mut in_place(top, &["--fresh", "--set=page_size=0"])?,
        1,
        "page_size is 0",
    )?;
    assert_eq!(host_id()?, first_id);

    let names = [
        ".git/HEAD",
        "node1.log",
        "node1/notes/a",
        "node1/log.1",
        "node2/log",
        "node3",
    ];
    for name in names {
        write(&top.join(name))?;
    }
    expect(&mut fresh, 0, "")?;
    assert_ne!(host_id()?, first_id);
    for name in names {
        assert_eq!(fs::read_to_string(top.join(name))?, WORK);
    }
    Ok(())
}

#[test]
fn dev_refuses_a_node_directory_of_the_user() -> anyhow::Result<()> {
    for name in [
        "node1",
        "node1/log",
        "node1/index.js",
        "node1/commitlog/lock",
    ] {
        let directory = tempfile::tempdir()?;
        let top = directory.path();
        write(&top.join(name))?;
        let before = paths_below(top);
        for options in [&[][..], &["--fresh"]] {
            expect(&mut in_place(top, options)?, 1, &format!("node1 {FOREIGN}"))?;
        }
        assert_eq!(paths_below(top), before);
        assert_eq!(fs::read_to_string(top.join(name))?, WORK);
    }
    Ok(())
}

#[test]
fn fresh_removes_the_nodes_of_release_0_4_0() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let top = directory.path();
    let fixture =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("compatibility/fixtures/0.4.0-3-node.tar.gz");
    expect(
        Command::new("tar").arg("xzf").arg(fixture).current_dir(top),
        0,
        "",
    )?;
    fs::write(top.join("node2/spare"), [0; 8_192])?;
    fs::write(top.join("node2/log"), "INFO serving\n")?;
    fs::create_dir(top.join("node4"))?;
    fs::write(
        top.join("node4/log"),
        "error: in --set x: unknown setting 'x'\n",
    )?;
    expect(&mut in_place(top, &["--fresh"])?, 0, "")?;
    assert_eq!(
        ["node2", "node3", "node4"].map(|node| top.join(node).exists()),
        [false; 3]
    );
    Ok(())
}

#[tokio::test]
async fn empty_node_is_small_but_accepts_large_writes() -> anyhow::Result<()> {
    let local = DevCluster::spawn(&["--output=json", "--set=write_timeout_ms=40s"])?;
    let nodes = local.nodes().await?;
    let bytes: u64 = paths_below(local.directory.path())
        .iter()
        .filter_map(|path| path.metadata().ok())
        .map(|file| file.len().max(file.blocks() * 512))
        .sum();
    assert!(bytes < 20 << 20, "the node takes {bytes} bytes");
    let client = Client::connect(nodes[0]["grpc"].as_str().context("no address")?).await?;
    for statement in SCHEMA.replace('3', "1").lines() {
        client.execute(statement, ()).await?;
    }
    client
        .execute(
            "INSERT INTO k.t (k, v) VALUES (2, ?)",
            ("x".repeat(15 << 20),),
        )
        .await?;
    Ok(())
}

#[test]
fn auto_snapshot_off_skips_only_the_snapshots_of_drop_and_truncate() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    fs::write(
        directory.path().join("schema.cql"),
        SCHEMA.replace('3', "1"),
    )?;
    let script = r#"
        "$Q" admin snapshot create manual k >&2
        "$Q" shell -e 'TRUNCATE k.t'
        ls "$QUORATE_DEV_DIRECTORY/node1/snapshots"
        "$Q" shell -e 'DROP TABLE k.t'
        "$Q" admin snapshot list"#;
    for (option, automatic) in [("--temporary", 0), ("--fresh", 1)] {
        let mut command = dev(directory.path())?;
        command.args([option, "--init=schema.cql", "--", "sh", "-ec", script]);
        let stdout = expect(&mut command, 0, "")?;
        let counts = [".manifest", "auto-", "restorable"].map(|word| stdout.matches(word).count());
        assert_eq!(
            counts,
            [1 + automatic, 2 * automatic, 1 + 2 * automatic],
            "{stdout}"
        );
    }
    Ok(())
}

#[test]
fn undrop_without_any_copy_of_the_snapshot_keeps_the_live_table() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    fs::write(
        directory.path().join("schema.cql"),
        SCHEMA.replace('3', "1"),
    )?;
    let script = r#"
        "$Q" shell -e 'TRUNCATE k.t'
        "$Q" admin undrop k.t --replace --allow-partial"#;
    let mut command = dev(directory.path())?;
    command.args([
        "--temporary",
        "--init=schema.cql",
        "--",
        "sh",
        "-ec",
        script,
    ]);
    expect(&mut command, 2, "no node has this snapshot of k.t").map(drop)
}
