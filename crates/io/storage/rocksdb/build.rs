//! Links the RocksDB library that `library.sh` keeps in the machine's cache, and generates its bindings.
//!
//! `docs/decisions/0054-one-rocksdb-for-every-build.md` explains why this crate replaces the published one.

use std::env;
use std::error::Error;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The mangled name of `rocksdb::DBImpl::WriteOptionsFile`. `tests/limits/tables.rs` fails if a new RocksDB changes it.
const WRITE_OPTIONS_FILE: &str = "_ZN7rocksdb6DBImpl16WriteOptionsFileERKNS_12WriteOptionsEb";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=.");
    println!("cargo::rerun-if-env-changed=QUORATE_ROCKSDB");
    println!("cargo::rerun-if-env-changed=QUORATE_ROCKSDB_PGO");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut cxx = cc::Build::new();
    cxx.cpp(true).std("c++20").define("NDEBUG", "1");

    let compiler = cxx.try_get_compiler()?;
    let ask = |script: &str, argument: &str| {
        run(Command::new("bash")
            .args([script, argument])
            .env("CXX", compiler.path()))
    };
    let library = PathBuf::from(ask("library.sh", &env::var("PROFILE")?)?);
    if env::var_os("QUORATE_ROCKSDB_PGO").is_some() {
        // A new profile replaces the library.
        println!("cargo::rerun-if-changed={}", library.display());
    }
    let headers = library.join("include");
    let source = PathBuf::from(ask("build.sh", "--source")?);
    let extensions = source.join("c-api-extensions");
    cxx.include(&headers);

    // This replaces a part of the library, which is optimized in every profile.
    cxx.clone()
        .include(&source)
        .opt_level(2)
        .flags(["-include", "cstdint", "-w"])
        .file("token_memtable.cc")
        .try_compile("rocksdb_token_memtable")?;

    cxx.define("RUST_ROCKSDB_SYSTEM_BACKEND", None)
        .define("WRITE_OPTIONS_FILE", &*format!("\"{WRITE_OPTIONS_FILE}\""))
        .flags(["-include", "cstdint", "-w"])
        .file("encryption.cc")
        .file("file_keys.cc")
        .file(extensions.join("c_api_extensions.cc"))
        .file("no_options_file.cc")
        .file("quota.cc")
        .file("sst.cc")
        // The linker would otherwise settle for the weak definition and skip ours.
        .link_lib_modifier("+whole-archive")
        .try_compile("rocksdb_extensions")?;

    let objcopy = run(compiler.to_command().arg("-print-prog-name=objcopy"))?;
    run(Command::new(objcopy)
        .args(["--weaken-symbol", WRITE_OPTIONS_FILE])
        .arg(library.join("lib/librocksdb.a"))
        .arg(out.join("librocksdb.a")))?;
    println!("cargo::rustc-link-lib=static=rocksdb");

    bindgen::builder()
        .header(extensions.join("c_api_extensions.h").to_string_lossy())
        .clang_arg(format!("-I{}", headers.display()))
        .allowlist_file(".*/(rocksdb/c|c_api_extensions)\\.h")
        .ctypes_prefix("libc")
        .generate()?
        .write_to_file(out.join("bindings.rs"))?;
    Ok(())
}

/// Runs a command that must succeed, and returns its standard output without the final newline.
fn run(command: &mut Command) -> Result<String, Box<dyn Error>> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("cannot run {command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?} failed with {}", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}
