//! No command removes or changes a file that Quorate did not create, unless the user named it as the output.

use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, program, with_cluster};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const TEXT: &str = "a user's file\n";

fn create(directory: &Path, names: &[&str]) -> anyhow::Result<()> {
    for name in names {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().context("no parent")?)?;
        fs::write(path, TEXT)?;
    }
    Ok(())
}

fn expect_unchanged(directory: &Path, names: &[&str]) -> anyhow::Result<()> {
    for name in names {
        let bytes = fs::read(directory.join(name)).with_context(|| format!("{name} is gone"))?;
        ensure!(bytes == TEXT.as_bytes(), "{name} has changed");
    }
    Ok(())
}

/// Runs a command, and checks whether it succeeds and that it prints `text`.
fn expect_output(command: &mut Command, succeeds: bool, text: &str) -> anyhow::Result<()> {
    let output = command.output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        output.status.success() == succeeds && printed.contains(text),
        "{}: {printed}",
        output.status
    );
    Ok(())
}

async fn create_table(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
        "CREATE TABLE ks.t (k int PRIMARY KEY, v int)",
    ] {
        node.execute(statement, Vec::new(), Consistency::One)
            .await?;
    }
    Ok(())
}

#[test]
fn a_new_node_refuses_a_directory_in_which_its_paths_are_in_use() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        cluster.kill(1)?;
        let directory = cluster.data_directory(1)?;
        for name in [
            "spare",
            "truncations.tmp",
            "lost-writes",
            "blobs/fence",
            "rocksdb/000001.sst",
            "snapshots/2025/photo",
        ] {
            fs::remove_dir_all(&directory)?;
            create(&directory, &[name])?;
            cluster.start(1)?;
            let status = cluster.wait_for_exit(1, Duration::from_mins(1)).await?;
            let entry = name.split_once('/').map_or(name, |(entry, _)| entry);
            let log = cluster.log(1)?;
            ensure!(
                !status.success() && log.contains(&format!("{entry} already exists")),
                log
            );
            expect_unchanged(&directory, &[name])?;
            assert_eq!(fs::read_dir(&directory)?.count(), 1);
        }

        // A mounted file system, and the remains of a crash during the first start.
        fs::remove_dir_all(&directory)?;
        create(
            &directory,
            &[
                "README",
                "commitlog/.keep",
                "commitlog/lost+found/1",
                "blobs/host-id.tmp",
            ],
        )?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;

        // The remains of a crash after an erase that kept a file.
        cluster.kill(1)?;
        fs::remove_dir_all(&directory)?;
        create(&directory, &["snapshots/6/notes"])?;
        fs::create_dir(directory.join("blobs.erased"))?;
        cluster.start(1)?;
        cluster.wait_until_ready().await
    })
}

#[test]
fn a_node_keeps_other_files_and_their_permissions() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).set("audit_log=audit"), async |cluster| {
        create_table(cluster).await?;
        cluster.stop(1).await?;
        let directory = cluster.data_directory(1)?;
        let names = [
            "audit.2",
            "site/index.html",
            "commitlog/notes.log",
            "hints/notes",
            "rocksdb/notes.log",
            "snapshots/2025/photo",
            "snapshots/draft.tmp",
        ];
        create(&directory, &names)?;
        fs::rename(directory.join("audit"), directory.join("audit.1"))?;
        let modes = [
            (".", 0o755),
            ("site/index.html", 0o755),
            ("audit.2", 0o755),
            ("audit.1", 0o700),
            ("blobs", 0o700),
        ];
        for (name, _) in modes {
            fs::set_permissions(directory.join(name), Permissions::from_mode(0o755))?;
        }
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        expect_unchanged(&directory, &names)?;
        for (name, mode) in modes {
            let actual = directory.join(name).metadata()?.permissions().mode() & 0o777;
            ensure!(actual == mode, "{name} has mode {actual:o}");
        }
        Ok(())
    })
}

#[test]
fn copy_keeps_files_with_the_names_of_its_error_file_and_checkpoint() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        create_table(cluster).await?;
        let directory = tempfile::tempdir()?;
        let directory = directory.path();
        let names = [
            "import_ks_t.err",
            "import_ks_t.resume",
            "import_ks_t.resume.next",
        ];
        create(directory, &names)?;
        fs::write(directory.join("rows.csv"), "1,1\n2,two\n3,three\n")?;
        symlink("errors", directory.join("link"))?;
        fs::write(directory.join("errors"), "")?;
        for (options, text) in [
            ("", "saved in 'import_ks_t.1.err'"),
            ("", "saved in 'import_ks_t.1.err'"),
            ("WITH MAXPARSEERRORS = 1", "is not a checkpoint"),
            ("WITH ERRFILE = 'link'", "saved in 'link'"),
        ] {
            let mut shell = program()?;
            shell
                .args(["shell", "--host", &cluster.client_address(1)?, "--execute"])
                .arg(format!("COPY ks.t FROM 'rows.csv' {options}"))
                .current_dir(directory);
            expect_output(&mut shell, false, text)?;
            expect_unchanged(directory, &names)?;
        }
        ensure!(fs::read_to_string(directory.join("errors"))?.contains("2,two"));
        Ok(())
    })
}

#[test]
fn import_keeps_files_with_the_names_of_its_locks_and_temporary_files() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).set("cluster_name=source"), async |source| {
        create_table(source).await?;
        let target = Cluster::launch(Setup::nodes(1)).await?;
        let directory = tempfile::tempdir()?;
        let names = [
            "Cargo.lock",
            "Cargo.tmp",
            "import.lock",
            "quorate-import.json",
        ];
        create(directory.path(), &names)?;
        for (flag, succeeds, text) in [
            ("--checkpoint=Cargo", true, ""),
            ("--to-backup=.", true, "Wrote the backup"),
            ("--restart", false, "is not a valid checkpoint"),
        ] {
            let mut import = program()?;
            import
                .args(["import", "cassandra", "--keyspace=ks", flag])
                .args(["--from", &source.host(1)])
                .env("QUORATE_HOST", target.client_address(1)?)
                .current_dir(&directory);
            expect_output(&mut import, succeeds, text)?;
            expect_unchanged(directory.path(), &names)?;
        }
        Ok(())
    })
}

#[test]
fn man_replaces_only_its_own_pages() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let directory = directory.path();
    let mut man = program()?;
    man.arg("man").arg(directory);
    expect_output(&mut man, true, "")?;
    expect_output(&mut man, true, "")?;

    create(directory, &["quorate.1"])?;
    expect_output(&mut man, false, "quorate.1 exists")?;
    fs::rename(directory.join("quorate.1"), directory.join("notes"))?;
    symlink("notes", directory.join("quorate.1"))?;
    expect_output(&mut man, false, "quorate.1 exists")?;
    expect_unchanged(directory, &["notes"])
}

#[test]
fn the_certificate_script_renews_only_its_own_certificate() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/kubernetes/certificate.sh");
    let mut script = Command::new(path);
    script.arg(directory.path());
    for name in [
        "namespace",
        "secret/ca.crt",
        "secret/tls.crt",
        "secret/tls.key",
    ] {
        create(directory.path(), &[name])?;
        expect_output(&mut script, false, &format!("{name} would be overwritten"))?;
        expect_unchanged(directory.path(), &[name])?;
        fs::remove_file(directory.path().join(name))?;
    }
    let mut first_run = Command::new(script.get_program());
    first_run.arg(directory.path()).args(["prod", "shop"]);
    expect_output(&mut first_run, true, "")?;
    expect_output(&mut script, true, "")?;
    let mut show = Command::new("openssl");
    show.args(["x509", "-noout", "-ext", "subjectAltName", "-in"])
        .arg(directory.path().join("secret/tls.crt"));
    expect_output(&mut show, true, "*.shop.prod.svc, DNS:shop-client.prod.svc")
}
