//! Reads, compares and records the baseline files in `released/`.

use anyhow::{Context, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Statements about an interface that programs may rely on, one line each.
pub(super) type Facts = BTreeSet<String>;

/// Returns true if the tests should update the baselines from the program under test.
pub(super) fn is_recording() -> bool {
    std::env::var_os("RECORD_INTERFACES").is_some()
}

fn path(interface: &str) -> PathBuf {
    let file = format!("compatibility/interfaces/released/{interface}.txt");
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

/// Returns the recorded facts of an interface.
pub(super) fn released(interface: &str) -> anyhow::Result<Facts> {
    let path = path(interface);
    let text =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        is_recording() || !text.is_empty(),
        "{} is empty",
        path.display()
    );
    Ok(text.lines().map(str::to_owned).collect())
}

/// Returns the released facts that no longer hold.
pub(super) fn missing(released: &Facts, current: &Facts) -> Vec<String> {
    released.difference(current).cloned().collect()
}

/// Fails if a released fact is missing from `current`.
pub(super) fn compare(interface: &str, current: &Facts) -> anyhow::Result<()> {
    let missing = missing(&released(interface)?, current);
    ensure!(
        missing.is_empty(),
        "these lines of released/{interface}.txt no longer hold:\n{}",
        missing.join("\n")
    );
    Ok(())
}

/// Replaces the baseline when recording, and does nothing otherwise.
pub(super) fn record(interface: &str, current: &Facts) -> anyhow::Result<()> {
    if is_recording() {
        let lines: Vec<&str> = current.iter().map(String::as_str).collect();
        fs::write(path(interface), lines.join("\n") + "\n")?;
    }
    Ok(())
}

/// Compares, then records. Recording therefore never drops a fact of an earlier release.
pub(super) fn check(interface: &str, current: &Facts) -> anyhow::Result<()> {
    compare(interface, current)?;
    record(interface, current)
}
