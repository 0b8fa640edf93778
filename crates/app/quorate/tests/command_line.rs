//! Tests the program's command line. Having a test here also makes cargo build the program with the
//! tests, once, for all tests that need it.

use std::process::{Command, Output};

fn quorate(arguments: &[&str]) -> Output {
    let built = env!("CARGO_BIN_EXE_quorate");
    Command::new(std::env::var_os("QUORATE_BIN").unwrap_or_else(|| built.into()))
        .args(arguments)
        .output()
        .expect("the program starts")
}

#[test]
fn version_flag_prints_version_commit_and_format_level() {
    let output = quorate(&["--version"]);
    let text = String::from_utf8(output.stdout).unwrap();
    let version = env!("CARGO_PKG_VERSION");
    // tests/scripts/install.sh compares the commit with the repository's.
    let commit = env!("BUILD_COMMIT");
    let level = quorate_cluster::Level::NEWEST;
    assert_eq!(
        text,
        format!("quorate {version} (commit {commit}, format level {level})\n")
    );
}

#[test]
fn a_missing_nodetool_command_prints_its_equivalent() {
    let output = quorate(&["admin", "cleanup", "-j", "2"]);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(message.contains("cleanup is automatic"), "{message}");
}

#[test]
fn runbook_is_printed_without_a_node_or_a_password() {
    let page = include_str!("../../../../docs/runbooks/node-down.md");
    for name in ["node-down", "node-down.md", "docs/runbooks/node-down.md"] {
        let output = quorate(&["admin", "--username", "alice", "runbook", name]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8(output.stdout).unwrap(), page);
    }
    let output = quorate(&["admin", "runbook", "node-down", "--output", "json"]);
    let json = String::from_utf8(output.stdout).unwrap();
    assert!(
        json.starts_with(r##"{"name":"node-down","text":"# Node down\n"##),
        "{json}"
    );
}

#[test]
fn runbooks_are_listed_without_a_name_and_for_an_unknown_one() {
    let names = String::from_utf8(quorate(&["admin", "runbook"]).stdout).unwrap();
    assert!(names.lines().any(|name| name == "disk-full"), "{names}");

    let output = quorate(&["admin", "runbook", "disk"]);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(
        message.contains("unknown runbook 'disk'") && message.contains("disk-full"),
        "{message}"
    );
}

#[test]
fn unknown_command_is_named_with_suggestion() {
    let output = quorate(&["server"]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(
        text.starts_with("error: ") && text.contains("'server'"),
        "{text}"
    );
    assert!(text.contains("'serve'"), "{text}");
}
