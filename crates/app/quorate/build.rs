//! Links the libraries of C++ and of unwinding into the program: of the machine it runs on, it
//! needs nothing but glibc.
//!
//! RocksDB's crate asks the linker for `stdc++`, Rust's standard library for `gcc_s`. Both are found
//! in the folder made here, which is searched before the system's, and there they are archives.
//!
//! Also links jemalloc's options into the program. `.cargo/config.toml` cannot supply them, because
//! `cargo install --git` does not read that file.

use std::error::Error;
use std::path::Path;
use std::path::PathBuf;
use std::process::Command;

/// Returns freed memory to the system within one second instead of ten: a control group counts it
/// until then.
const MALLOC_CONF: &str = "dirty_decay_ms:1000";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_ENV")? != "gnu" {
        return Ok(());
    }
    let folder = PathBuf::from(std::env::var("OUT_DIR")?);
    let linker = std::env::var("RUSTC_LINKER").unwrap_or_else(|_| "cc".to_owned());
    for (name, archive) in [("stdc++", "libstdc++.a"), ("gcc_s", "libgcc_eh.a")] {
        let place = Command::new(&linker)
            .arg(format!("-print-file-name={archive}"))
            .output()?;
        let place = String::from_utf8(place.stdout)?;
        std::fs::copy(place.trim(), folder.join(format!("lib{name}.a")))
            .map_err(|error| format!("{linker} has no {archive}, install it: {error}"))?;
    }
    println!("cargo::rustc-link-search=native={}", folder.display());
    link_malloc_conf(&linker, &folder)?;
    if std::env::var("PROFILE")? == "release" {
        // A megabyte less; glibc understands it since 2.36.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    Ok(())
}

/// Defines the symbol from which jemalloc reads its options. In Rust this would need unsafe code.
fn link_malloc_conf(compiler: &str, folder: &Path) -> Result<(), Box<dyn Error>> {
    let (source, object) = (folder.join("malloc_conf.c"), folder.join("malloc_conf.o"));
    std::fs::write(
        &source,
        format!("const char *malloc_conf = \"{MALLOC_CONF}\";\n"),
    )?;
    let mut compile = Command::new(compiler);
    compile.args(["-fPIC", "-c", "-o"]).args([&object, &source]);
    if !compile.status()?.success() {
        return Err(format!("{compiler} failed to compile {}", source.display()).into());
    }
    println!("cargo::rustc-link-arg-bins={}", object.display());
    Ok(())
}
