//! Links the C++ and unwinding libraries statically, so that the program needs only glibc at run
//! time.
//!
//! RocksDB's crate asks the linker for `stdc++`, and Rust's standard library for `gcc_s`. This
//! script copies their static archives into a folder that is searched before the system's.
//!
//! Also links jemalloc's options into the program. `.cargo/config.toml` cannot supply them, because
//! `cargo install --git` does not read that file. A check of the processor and `no_options_file.cc` are
//! linked in the same way.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns freed memory to the system within one second instead of ten: a control group counts it
/// until then.
const MALLOC_CONF: &str = "dirty_decay_ms:1000";

/// Exits with a message if the processor lacks the instructions that RocksDB is compiled to use. RocksDB's static
/// constructors already use them, so this has to run before those, and before `main`.
const PROCESSOR_CHECK: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#ifdef __x86_64__
#include <cpuid.h>
__attribute__((constructor(101))) static void check_processor(void) {
    unsigned eax, ebx, ecx, edx;
    if (!__get_cpuid(1, &eax, &ebx, &ecx, &edx) || !(ecx & bit_SSE4_2) || !(ecx & bit_POPCNT)) {
        fputs("error: this processor lacks the SSE 4.2 or POPCNT instructions; in a virtual machine, "
              "choose the processor type x86-64-v2 or later\n", stderr);
        _Exit(1);
    }
}
#endif
"#;

/// The mangled name of `rocksdb::DBImpl::WriteOptionsFile`. `tests/limits/tables.rs` fails if a new RocksDB changes it.
const WRITE_OPTIONS_FILE: &str = "_ZN7rocksdb6DBImpl16WriteOptionsFileERKNS_12WriteOptionsEb";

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
    let malloc_conf = format!("const char *malloc_conf = \"{MALLOC_CONF}\";\n");
    link_c(&linker, &folder.join("malloc_conf.c"), &malloc_conf, &[])?;
    link_c(
        &linker,
        &folder.join("processor_check.c"),
        PROCESSOR_CHECK,
        &[],
    )?;
    println!("cargo::rerun-if-env-changed=ROCKSDB_INCLUDE_DIR");
    // Only the Makefile's builds provide the headers. Other builds work too, with slower schema changes.
    if let Ok(headers) = std::env::var("ROCKSDB_INCLUDE_DIR") {
        let flags = ["-std=c++20", "-O1", "-DNDEBUG", "-I", &headers];
        link_c(
            &linker,
            &folder.join("no_options_file.cc"),
            include_str!("no_options_file.cc"),
            &flags,
        )?;
        println!("cargo::rustc-link-arg-bins=-Wl,--defsym={WRITE_OPTIONS_FILE}=skip_options_file");
    }
    if std::env::var("PROFILE")? == "release" {
        // Saves a megabyte. Requires glibc 2.36 or later.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    Ok(())
}

/// Compiles C or C++ code and links it into the program. In Rust, the same definitions would need unsafe code.
fn link_c(compiler: &str, source: &Path, code: &str, flags: &[&str]) -> Result<(), Box<dyn Error>> {
    let object = source.with_extension("o");
    std::fs::write(source, code)?;
    let mut compile = Command::new(compiler);
    compile
        .args(flags)
        .args(["-fPIC", "-c", "-o"])
        .arg(&object)
        .arg(source);
    if !compile.status()?.success() {
        return Err(format!("{compiler} failed to compile {}", source.display()).into());
    }
    println!("cargo::rustc-link-arg-bins={}", object.display());
    Ok(())
}
