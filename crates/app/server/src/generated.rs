//! Compares a generated file with the committed one. `WRITE_MONITORING=1` rewrites it.
//!
//! The tests of the binary crate include this file too.

use std::path::Path;
use std::{env, fs};

/// Fails unless the file, given by its path in the repository, has the generated content.
pub(crate) fn assert_current(file: &str, generated: &str) {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let path = top.join(file);
    if env::var_os("WRITE_MONITORING").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, generated).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|committed| committed == generated);
    assert!(
        is_current,
        "{file} is out of date: run `WRITE_MONITORING=1 cargo test -p quorate -p quorate-server committed`"
    );
}
