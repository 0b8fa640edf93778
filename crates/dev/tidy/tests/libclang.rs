//! The build script checks for libclang a quarter of an hour before bindgen needs it, so both must accept the same
//! files.

use std::path::Path;
use std::process::Command;

/// The first bytes of a 64-bit shared library.
const LIBRARY: &[u8] = b"\x7fELF\x02\x01\x01";

/// Returns whether the script finds libclang in a directory that contains only this file.
fn finds(file: &str, content: &[u8]) -> bool {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("libclang-{file}"));
    let headers = folder.join("clang/14/include");
    std::fs::create_dir_all(&headers).expect("the headers' folder can be made");
    std::fs::write(headers.join("stdbool.h"), "").expect("a header can be written");
    std::fs::write(folder.join(file), content).expect("the file can be written");
    let script = quorate_tidy::repository::top().join("crates/io/storage/rocksdb/build.sh");
    let answer = Command::new(script)
        .arg("--has-libclang")
        .env("LIBCLANG_PATH", &folder)
        .status();
    std::fs::remove_dir_all(&folder).expect("the folder can be removed");
    answer.expect("the script can be run").success()
}

#[test]
fn libclang_is_found_under_every_name_that_bindgen_knows() {
    for file in [
        "libclang.so",
        "libclang.so.1",
        "libclang-14.so",
        "libclang-14.so.14.0.6",
    ] {
        assert!(finds(file, LIBRARY), "{file} is not found");
    }
}

#[test]
fn nothing_else_is_taken_for_libclang() {
    for file in ["libclang-cpp.so.14", "libclang-cpp.so", "libclangTidy.so"] {
        assert!(!finds(file, LIBRARY), "{file} is taken for libclang");
    }
    let foreign = "libclang-of-32-bits.so";
    assert!(
        !finds(foreign, b"\x7fELF\x01\x01\x01"),
        "{foreign} is taken"
    );
}
