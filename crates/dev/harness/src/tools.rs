//! Installs third-party tools in a cache that tests and benchmarks share. A tool that is missing and cannot be
//! installed is an error.

use anyhow::{Context, bail};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The number of stderr lines to show when a tool fails.
const LINES_MAX: usize = 12;
/// The newest Python for which Cassandra's driver has wheels.
const PYTHON_VERSION: &str = include_str!("../../../../.python-version").trim_ascii();

/// Returns the cache directory that persists across test runs, as in `scripts/env.sh`.
pub fn cache() -> anyhow::Result<PathBuf> {
    let named = std::env::var_os("QUORATE_CACHE").map(PathBuf::from);
    let general = std::env::var_os("XDG_CACHE_HOME").map(|cache| Path::new(&cache).join("quorate"));
    let home = std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache/quorate"));
    named
        .or(general)
        .or(home)
        .context("no folder is known for caches")
}

/// Runs a tool to completion. If it fails, the error contains the end of its stderr.
pub fn run(command: &mut Command) -> anyhow::Result<Output> {
    let output = command.output().with_context(|| {
        format!("cannot run {command:?}; scripts/setup.sh installs the tools that tests need")
    })?;
    if output.status.success() {
        return Ok(output);
    }
    let printed = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = printed.lines().collect();
    let last = lines
        .get(lines.len().saturating_sub(LINES_MAX)..)
        .unwrap_or_default();
    bail!("{command:?}: {}\n{}", output.status, last.join("\n"))
}

/// Calls `make` with a path in the cache, holding a file lock that excludes other tests and processes.
pub fn with_cache_lock<T>(
    name: &str,
    make: impl FnOnce(&Path) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let cache = cache()?;
    std::fs::create_dir_all(&cache)?;
    let lock = File::create(cache.join(format!("{name}.lock")))?;
    // Released when the file is closed.
    lock.lock()?;
    make(&cache.join(name))
}

/// Returns the interpreter of a cached Python environment with `packages`. Creates the environment if it
/// has other versions, or cannot import `imports`.
pub fn python(name: &str, packages: &[&str], imports: &str) -> anyhow::Result<PathBuf> {
    with_cache_lock(name, |environment| {
        let python = environment.join("bin/python");
        let import = format!("import {imports}");
        let tried = || run(Command::new(&python).args(["-c", &import]));
        let stamp = environment.join("installed");
        let versions = format!("{PYTHON_VERSION} {}", packages.join(" "));
        let is_current = std::fs::read_to_string(&stamp).is_ok_and(|text| text == versions);
        if is_current && tried().is_ok() {
            return Ok(python);
        }
        run(Command::new(format!("python{PYTHON_VERSION}"))
            .args(["-m", "venv", "--clear"])
            .arg(environment))?;
        run(Command::new(&python)
            .args(["-m", "pip", "install", "--quiet"])
            .arg("--disable-pip-version-check")
            .args(packages))?;
        tried()?;
        std::fs::write(stamp, versions)?;
        Ok(python)
    })
}

/// Returns a Python interpreter that has Cassandra's driver, cqlsh, their compression libraries, PyJWT and pytest.
pub fn cassandra_python() -> anyhow::Result<PathBuf> {
    // The versions are pinned, so a new failure is Quorate's.
    let packages = [
        "cassandra-driver==3.30.1",
        "cqlsh==6.2.2",
        "cryptography==51.0.1",
        "lz4==4.4.5",
        "PyJWT==2.16.0",
        "pytest==9.2.0",
        "python-snappy==0.7.3",
    ];
    python(
        "python-native",
        &packages,
        "cassandra.cluster, cqlshlib, cryptography, jwt, lz4.block, pytest, snappy",
    )
}
