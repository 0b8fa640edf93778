//! Tests how `quorate dev` starts: addresses, free ports, initial scripts and readiness.

use super::{DevCluster, SCHEMA, dev, expect, under};
use quorate_tests::{paths_below, program, signal, skipped};
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

#[test]
fn writes_at_all_succeed_at_once_after_every_kind_of_start() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("schema.cql"), SCHEMA)?;
    // The nodes must have the same ports.
    let write = r#"for n in 3 2 1; do
        "$Q" shell --host "127.0.0.$n:${QUORATE_HOST#*:}" --consistency ALL -e "INSERT INTO k.t (k) VALUES ($n)"
    done"#;
    let restart = format!(r#"{write}; cd /; "$Q" dev stop 1; "$Q" dev start 1; {write}"#);
    let run = |arguments: &[&str], script: &str, code, message| {
        let mut command = dev(directory.path())?;
        command
            .args(arguments)
            .args(["--init=schema.cql", "--", "sh", "-ec", script]);
        expect(&mut command, code, message).map(drop)
    };
    run(&["3"], &restart, 0, "node 1 has started")?;
    run(&[], write, 0, "skipping --init, which has already run")?;
    run(
        &["1"],
        "true",
        1,
        "has data for 3 nodes, and all of them must run",
    )
}

#[tokio::test]
async fn parallel_clusters_keep_their_own_ports() -> anyhow::Result<()> {
    let clusters: Vec<_> = (0..4)
        .map(|_| DevCluster::spawn(&["--output=json"]))
        .collect::<Result<_, _>>()?;
    let mut ports = BTreeSet::new();
    for cluster in &clusters {
        let port: u16 = cluster.nodes().await?[0]["native_port"]
            .to_string()
            .parse()?;
        assert!(ports.insert(port));
        expect(
            program()?
                .args(["dev", "stop", "1"])
                .current_dir(cluster.directory.path()),
            0,
            "has stopped",
        )?;
        let error = tokio::net::TcpSocket::new_v4()?
            .bind(([127, 0, 0, 1], port).into())
            .unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
    }
    Ok(())
}

#[test]
fn failed_script_is_never_taken_for_a_finished_one() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let script = directory.path().join("schema.cql");
    let run = |arguments: &[&str], code, message| {
        expect(
            dev(directory.path())?
                .args(arguments)
                .args(["--", "echo", "ran"]),
            code,
            message,
        )
    };
    fs::write(&script, SCHEMA.replace("dc1", "datacenter1"))?;
    assert_eq!(
        run(
            &["--init=schema.cql"],
            1,
            "the cluster's datacenters are: dc1"
        )?,
        ""
    );
    fs::write(&script, format!("{SCHEMA} SELECT v FROM k.t;"))?;
    run(&["--init=schema.cql"], 1, "start again with --fresh")?;
    run(&[], 0, "warning: an earlier --init did not finish")?;
    assert_eq!(run(&["--init=schema.cql", "--fresh"], 0, "tea")?, "ran\n");
    Ok(())
}

#[test]
fn invalid_arguments_fail_and_leave_no_files() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (arguments, code, message) in [
        ("0", 1, "expected 1 to 20 nodes, got 0"),
        ("--init=missing", 1, "cannot read the script missing"),
        ("--init=.", 1, "the script . is a directory"),
        (
            "--temporary --set=page_sise=1",
            1,
            "did you mean page_size?",
        ),
        ("--set=listen_address=::1", 1, "expected an IPv4 address"),
        ("--output=json -- true", 1, "QUORATE_DEV_JSON"),
        ("--temporary --data-directory=a", 2, "cannot be used with"),
    ] {
        expect(
            dev(directory.path())?.args(arguments.split(' ')),
            code,
            message,
        )?;
        assert_eq!(paths_below(directory.path()), [directory.path()]);
    }
    Ok(())
}

#[tokio::test]
async fn long_wait_is_explained_and_can_be_interrupted() -> anyhow::Result<()> {
    let silent_seed = TcpListener::bind("127.0.0.1:0")?;
    let seed = silent_seed.local_addr()?;
    let mut local = DevCluster::spawn(&[&format!("--set=seeds={seed}"), "--", "true"])?;
    local
        .wait_for_output(&format!("waiting for node 1: waiting for {seed} to create"))
        .await?;
    signal(local.process.id(), "INT")?;
    assert_eq!(local.until_ended().await?.code(), Some(130));
    assert!(!local.stderr_text()?.contains("drivers at"));
    Ok(())
}

#[test]
fn dev_listens_on_all_addresses_with_a_warning() -> anyhow::Result<()> {
    let namespace = [
        "--map-root-user",
        "--net",
        "sh",
        "-ec",
        r#"PATH=$PATH:/usr/sbin ip link set lo up; exec "$@""#,
        "sh",
    ];
    if let Err(error) = expect(
        &mut under("unshare", &namespace, &Command::new("true")),
        0,
        "",
    ) {
        return skipped("quorate dev on 0.0.0.0", &error.to_string());
    }
    let script = r#"echo "$QUORATE_HOST"; "$Q" admin status --host 127.0.0.9 | grep -c ^UN"#;
    for (argument, expected) in [
        ("2", "127.0.0.1:9160\n2\n"),
        ("--set=advertise_address=127.0.0.7", "127.0.0.7:9160\n1\n"),
    ] {
        let mut command = program()?;
        command
            .env("Q", quorate_tests::binary()?)
            .args([
                "dev",
                "--temporary",
                "--set=listen_address=0.0.0.0",
                "--set=internode_port=0",
            ])
            .args([argument, "--", "sh", "-ec", script]);
        let stdout = expect(
            &mut under("unshare", &namespace, &command),
            0,
            "warning: authentication is off",
        )?;
        assert_eq!(stdout, expected);
    }
    Ok(())
}
