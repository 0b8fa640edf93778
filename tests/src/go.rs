//! Builds the Go programs that tests run.

use anyhow::Context;
use quorate_harness::tools::{run, with_cache_lock};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the `go` command for a module. It keeps downloads and compiled packages in `cache`.
pub fn command(cache: &Path, module: &Path) -> Command {
    let mut command = Command::new("go");
    command
        .current_dir(module)
        // Do not download another Go toolchain.
        .env("GOTOOLCHAIN", "local")
        .env("GOMODCACHE", cache.join("modules"))
        .env("GOCACHE", cache.join("build"));
    command
}

/// Builds a package or a file with the dependencies of `module`, a directory below `tests`. Returns the path of
/// the program.
pub fn build(module: &str, source: &Path, name: &str) -> anyhow::Result<PathBuf> {
    with_cache_lock("go-driver", |cache| {
        let program = cache.join("bin").join(name);
        let module = Path::new(env!("CARGO_MANIFEST_DIR")).join(module);
        run(command(cache, &module).args(["mod", "download", "-modcacherw"]))?;
        run(command(cache, &module)
            .args(["build", "-trimpath", "-o"])
            .arg(&program)
            .arg(source))
        .context("the program does not compile")?;
        Ok(program)
    })
}
