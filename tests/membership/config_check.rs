//! Tests `quorate check-config` beside a running node, and before a first start.

use anyhow::ensure;
use quorate_tests::{CertificateDefect, Setup, binary, paths_below, program, with_cluster};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output};

fn check(config: &Path, settings: &[&str]) -> anyhow::Result<Output> {
    let mut command = program()?;
    command.arg("check-config").arg("--config").arg(config);
    for setting in settings {
        command.args(["--set", setting]);
    }
    Ok(command.output()?)
}

fn expect_valid(output: &Output) -> anyhow::Result<()> {
    ensure!(
        output.status.success() && output.stdout == b"The configuration is valid.\n",
        "{output:?}"
    );
    Ok(())
}

fn expect_errors(output: &Output, texts: &[&str]) -> anyhow::Result<()> {
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.code() == Some(1) && texts.iter().all(|text| errors.contains(text)),
        "expected {texts:?}: {output:?}"
    );
    Ok(())
}

#[test]
fn check_config_finds_what_would_break_the_restart_of_a_running_node() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |cluster| {
        let scratch = tempfile::tempdir()?;
        let config = scratch.path().join("quorate.toml");
        let host = cluster.host(1);
        let security = cluster.security()?;
        security.issue("good", &host, CertificateDefect::None)?;
        let text = format!(
            "data_directory = '{}'\nlisten_address = '{host}'\ninternode_tls_authority = '{}'\n\
             internode_tls_certificate = '{}'\ninternode_tls_key = '{}'\n",
            cluster.data_directory(1)?.display(),
            security.authority().display(),
            security.certificate("good").display(),
            security.key("good").display(),
        );
        fs::write(&config, text)?;
        expect_valid(&check(&config, &[])?)?;

        for (setting, error) in [
            ("page_sice=1", "did you mean page_size?"),
            ("log_filter=a=b=c", "invalid log_filter"),
            ("cluster_name=other", "but cluster_name is 'other'"),
            ("rack=cellar", "rack1"),
            ("datacenter=west", "dc1"),
            ("listen_address=198.51.100.1", "cannot listen on"),
            ("internode_tls_key=/missing.key", "/missing.key"),
            ("audit_log=/missing/audit.log", "cannot open audit_log"),
            ("span_log=blobs", "not a regular file"),
            (
                "repositories={ main = { url = 'file:///missing' } }",
                "/missing of repository 'main'",
            ),
            (
                "repositories={ main = { url = 'file:///', key_files = ['/missing.key'] } }",
                "/missing.key",
            ),
        ] {
            expect_errors(&check(&config, &[setting])?, &[error])?;
        }
        for (defect, error) in [
            (CertificateDefect::Expired, "certificate has expired"),
            (CertificateDefect::Misnamed, "is not valid for"),
            (CertificateDefect::Untrusted, "signed by the configured CA"),
        ] {
            security.issue("good", &host, defect)?;
            // One run reports several errors.
            let output = check(&config, &["cluster_name=other"])?;
            expect_errors(&output, &[error, "cluster_name is 'other'"])?;
        }
        security.issue("good", &host, CertificateDefect::None)?;

        cluster.stop(1).await?;
        let data = cluster.data_directory(1)?;
        let listing = || -> anyhow::Result<Vec<_>> {
            let mut paths = paths_below(&data);
            paths.sort();
            let entries = paths.into_iter();
            entries
                .map(|path| Ok((path.metadata()?.modified()?, path)))
                .collect()
        };
        let before = listing()?;
        expect_valid(&check(&config, &["audit_log=audit.log"])?)?;
        ensure!(listing()? == before, "the check changed the data directory");
        fs::remove_file(data.join("rocksdb/CURRENT"))?;
        expect_errors(&check(&config, &[])?, &["table files are missing"])
    })
}

#[test]
fn check_config_creates_nothing_before_a_first_start() -> anyhow::Result<()> {
    let scratch = tempfile::tempdir()?;
    let config = scratch.path().join("quorate.toml");
    let data = scratch.path().join("data");
    fs::write(&config, format!("data_directory = '{}'", data.display()))?;
    let complete = ["seeds=127.0.0.1", "authentication=false"];

    let missing = ["seeds: ", "initial_superuser: ", " serve --config "];
    expect_errors(&check(&config, &[])?, &missing)?;
    expect_valid(&check(&config, &complete)?)?;
    ensure!(!data.exists(), "the check created the data directory");

    fs::write(&data, "")?;
    expect_errors(&check(&config, &complete)?, &["not a directory"])?;
    fs::remove_file(&data)?;
    fs::create_dir(&data)?;
    expect_valid(&check(&config, &complete)?)?;
    ensure!(data.read_dir()?.count() == 0, "the check created files");

    fs::create_dir(data.join("hints"))?;
    fs::write(data.join("hints/notes.txt"), "")?;
    expect_errors(&check(&config, &complete)?, &["hints already exists"])
}

#[test]
fn check_config_reports_directories_that_its_user_cannot_write() -> anyhow::Result<()> {
    const NOBODY: u32 = 65_534;
    let scratch = tempfile::tempdir()?;
    let hints = scratch.path().join("hints");
    fs::create_dir(&hints)?;
    fs::set_permissions(scratch.path(), Permissions::from_mode(0o777))?;
    fs::set_permissions(&hints, Permissions::from_mode(0o555))?;
    // Another user may be unable to reach the program by its path, but can run an open file.
    let mut command = Command::new("/proc/self/fd/0");
    command.env_clear().stdin(fs::File::open(binary()?)?);
    if hints.metadata()?.uid() == 0 {
        command.uid(NOBODY).gid(NOBODY);
    }
    let directory = format!("data_directory={}", scratch.path().display());
    command.args(["check-config", "--set", &directory]);
    expect_errors(&command.output()?, &["hints: Permission denied"])
}
