//! Links the C++ and unwinding libraries statically, so that the program needs only glibc at run
//! time.
//!
//! RocksDB's crate asks the linker for `stdc++`, and Rust's standard library for `gcc_s`. This
//! script copies their static archives into a folder that is searched before the system's.
//!
//! Also links jemalloc's options into the program. `.cargo/config.toml` cannot supply them, because
//! `cargo install --git` does not read that file. A check of the processor is linked in the same way.
//!
//! Finally, finds the commit that `--version` prints.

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

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=BUILD_COMMIT={}", commit());
    if std::env::var("CARGO_CFG_TARGET_ENV")? != "gnu" {
        return Ok(());
    }
    let folder = PathBuf::from(std::env::var("OUT_DIR")?);
    let linker = linker();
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
    link_c(&linker, &folder.join("malloc_conf.c"), &malloc_conf)?;
    link_c(&linker, &folder.join("processor_check.c"), PROCESSOR_CHECK)?;
    if std::env::var("CARGO_CFG_TARGET_ARCH")? == "aarch64" {
        // Both archives call its helpers for atomic operations and long doubles.
        println!("cargo::rustc-link-arg-bins=-lgcc");
    }
    Ok(())
}

/// Returns the C compiler that links the program. `scripts/portable.sh` names it in the compiler's flags.
fn linker() -> String {
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    flags
        .rsplit('\x1f')
        .find_map(|flag| flag.strip_prefix("-Clinker="))
        .map(str::to_owned)
        .or_else(|| std::env::var("RUSTC_LINKER").ok())
        .unwrap_or_else(|| "cc".to_owned())
}

/// Returns `QUORATE_COMMIT`, or else the abbreviated commit of the checkout, or `unknown` if there is no checkout.
fn commit() -> String {
    println!("cargo::rerun-if-env-changed=QUORATE_COMMIT");
    if let Ok(commit) = std::env::var("QUORATE_COMMIT") {
        return commit;
    }
    // Without --git-dir, a source archive unpacked within another repository would report that repository's commit.
    let rev_parse = |arguments: &[&str]| {
        let output = Command::new("git")
            .args(["--git-dir=../../../.git", "rev-parse"])
            .args(arguments)
            .output()
            .ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned())
    };
    let branch = rev_parse(&["--symbolic-full-name", "HEAD"]).unwrap_or_else(|| "HEAD".to_owned());
    for name in ["HEAD", "logs/HEAD", &branch] {
        // Cargo would run this script in every build if a watched file were missing.
        if let Some(path) = rev_parse(&["--git-path", name])
            && Path::new(&path).exists()
        {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    rev_parse(&["--short=8", "HEAD"]).unwrap_or_else(|| "unknown".to_owned())
}

/// Compiles C code and links it into the program. In Rust, the same definitions would need unsafe code.
fn link_c(compiler: &str, source: &Path, code: &str) -> Result<(), Box<dyn Error>> {
    let object = source.with_extension("o");
    std::fs::write(source, code)?;
    let mut compile = Command::new(compiler);
    compile.args(["-fPIC", "-c", "-o"]).arg(&object).arg(source);
    if !compile.status()?.success() {
        return Err(format!("{compiler} failed to compile {}", source.display()).into());
    }
    println!("cargo::rustc-link-arg-bins={}", object.display());
    Ok(())
}
