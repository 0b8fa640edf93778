//! Tests `quorate shell` as a person uses it, in a pseudo-terminal and with configuration files.

use crate::clients::{pass_credentials, run_client};
use crate::ordinary_role::with_ordinary_role;
use quorate_tests::{Setup, program};
use std::path::Path;
use std::process::Command;

#[test]
fn shell_works_in_a_terminal_and_with_saved_connections() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        let quorate = program()?;
        let mut command = Command::new("python3");
        command
            .arg("-B")
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/shell/checks.py"))
            .arg(quorate.get_program())
            .args(quorate.get_args())
            .env("QTEST_ADDRESS", cluster.client_address(1)?);
        pass_credentials(&mut command, cluster)?;
        run_client(cluster, command).await.map(drop)
    })
}
