//! Tests how the build chooses between the downloaded RocksDB and the one built from source.

use quorate_tidy::repository::top;
use std::error::Error;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const SCRIPTS: &str = "crates/io/storage/rocksdb";

/// Copies the scripts to a new directory, with a fake source build and with this shell code in place of curl.
fn checkout(name: &str, curl: &str) -> Outcome<PathBuf> {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("rocksdb-{name}"));
    if root.exists() {
        fs::remove_dir_all(&root)?;
    }
    fs::create_dir_all(root.join("bin"))?;
    let copied = Command::new("cp")
        .args(["-R", "--parents", SCRIPTS, "scripts/conda-package.sh"])
        .arg(&root)
        .current_dir(top())
        .status()?;
    assert!(copied.success());
    for (file, code) in [
        (
            &*format!("{SCRIPTS}/build.sh"),
            "[ $# = 1 ] || echo source/lib",
        ),
        ("bin/curl", curl),
    ] {
        fs::write(root.join(file), format!("#!/bin/bash\n{code}\n"))?;
        fs::set_permissions(root.join(file), Permissions::from_mode(0o755))?;
    }
    Ok(root)
}

/// Asserts that the script chooses the source build, and returns its messages.
fn chooses_source(root: &Path, profile: &str, setting: &str) -> Outcome<String> {
    let output = Command::new(root.join(SCRIPTS).join("library.sh"))
        .arg(profile)
        .env(
            "PATH",
            format!("{}/bin:{}", root.display(), std::env::var("PATH")?),
        )
        .env("CXX", "true")
        .env("QUORATE_CACHE", root.join("cache"))
        .env("QUORATE_ROCKSDB", setting)
        .output()?;
    let messages = String::from_utf8(output.stderr)?;
    assert_eq!(String::from_utf8(output.stdout)?, "source\n", "{messages}");
    Ok(messages)
}

#[test]
fn only_development_builds_download_and_a_bad_download_falls_back_to_source() -> Outcome {
    for (name, curl, cause) in [
        ("offline", "echo no network >&2; exit 6", "no network"),
        (
            "tampered",
            r#"echo other bytes >"${@: -2:1}""#,
            "expected checksum",
        ),
    ] {
        let root = checkout(name, curl)?;
        assert_eq!(chooses_source(&root, "release", "")?, "");
        assert_eq!(chooses_source(&root, "debug", "source")?, "");
        let messages = chooses_source(&root, "debug", "")?;
        assert!(messages.contains(cause), "{messages}");
        assert!(messages.contains("building from source"), "{messages}");
        assert_eq!(
            chooses_source(&root, "debug", "")?,
            "",
            "it downloads again"
        );
    }
    Ok(())
}

#[test]
fn rocksdb_is_compiled_against_the_crate_versions_that_are_linked() -> Outcome {
    let ours = fs::read_to_string(top().join("Cargo.lock"))?;
    let upstream = fs::read_to_string(top().join(SCRIPTS).join("upstream/Cargo.lock"))?;
    for name in ["rust-librocksdb-sys", "lz4-sys", "zstd-sys"] {
        let version = |lock: &str| {
            let (_, rest) = lock.split_once(&format!("name = \"{name}\"\nversion = \""))?;
            rest.split(['+', '"']).next().map(str::to_owned)
        };
        assert!(version(&ours).is_some(), "{name}");
        assert_eq!(
            version(&upstream),
            version(&ours),
            "update {name} in upstream/Cargo.lock"
        );
    }
    Ok(())
}
