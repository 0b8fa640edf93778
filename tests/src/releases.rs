//! Binaries of earlier releases.

use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the binary of a release, given its name or commit. The first call on a machine builds it, which takes minutes.
///
/// # Errors
/// When the release is unknown or cannot be built.
pub fn old_release(release: &str) -> anyhow::Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/old-release.sh");
    let output = Command::new(script)
        .arg(release)
        .stderr(Stdio::inherit())
        .output()
        .context("scripts/old-release.sh cannot be run")?;
    ensure!(output.status.success(), "release {release} cannot be built");
    Ok(String::from_utf8(output.stdout)?.trim_end().into())
}
