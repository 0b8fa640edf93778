//! Finds the server and the example programs that tests run. `cargo test` builds them only if it selects their packages.

use crate::tools::run;
use anyhow::{Context, anyhow, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

/// Returns the path of the binary under test: `QUORATE_BIN`, or else a build of the present source.
///
/// # Errors
/// If `QUORATE_BIN` does not exist, or the server does not compile.
pub fn binary() -> anyhow::Result<PathBuf> {
    static BUILT: LazyLock<anyhow::Result<PathBuf>> =
        LazyLock::new(|| build(&["server"], "quorate"));
    if let Some(path) = std::env::var_os("QUORATE_BIN").map(PathBuf::from) {
        ensure!(
            path.is_file(),
            "QUORATE_BIN names {}, which is not a file",
            path.display()
        );
        return Ok(path);
    }
    match &*BUILT {
        Ok(path) => Ok(path.clone()),
        Err(error) => Err(anyhow!("cannot build the server: {error:#}")),
    }
}

/// Returns the path of an example program, built from the present source.
pub fn example(name: &str) -> anyhow::Result<PathBuf> {
    build(&["server", "--example", name], name)
}

/// Runs cargo in the profile of this test, and returns the path of the executable `name`.
fn build(arguments: &[&str], name: &str) -> anyhow::Result<PathBuf> {
    let mut command = cargo();
    command
        .args(arguments)
        .arg("--message-format=json-render-diagnostics");
    if !cfg!(debug_assertions) {
        command.arg("--release");
    }
    let messages = run(&mut command)?.stdout;
    serde_json::Deserializer::from_slice(&messages)
        .into_iter::<Value>()
        .map_while(Result::ok)
        .filter_map(|message| message.get("executable")?.as_str().map(PathBuf::from))
        .find(|executable| executable.ends_with(name))
        .with_context(|| format!("cargo reported no executable named {name}"))
}

/// Returns a command that runs cargo in this workspace from within a test.
pub fn cargo() -> Command {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."));
    // `cargo test` sets these for the test. Some build scripts watch them, and would run again.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"]
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            command.env_remove(name);
        }
    }
    command
}
