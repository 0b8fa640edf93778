//! The program as it is called. (That there is a test here also makes cargo build the program with the
//! tests, once, for all who need it.)

use std::process::Command;
use std::process::Output;

fn quorate(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(arguments)
        .output()
        .expect("the program starts")
}

#[test]
fn it_says_its_version() {
    let output = quorate(&["--version"]);
    let said = String::from_utf8(output.stdout).unwrap();
    assert_eq!(said, format!("quorate {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn a_missing_nodetool_command_prints_its_equivalent() {
    let output = quorate(&["admin", "cleanup", "-j", "2"]);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(message.contains("cleanup is automatic"), "{message}");
}

#[test]
fn what_it_does_not_know_is_named() {
    let output = quorate(&["server"]);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(
        said.starts_with("error: ") && said.contains("'server'"),
        "{said}"
    );
    assert!(said.contains("'serve'"), "{said}");
}
