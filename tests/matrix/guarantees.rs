//! Checks the exceptions against the manual and the changelog.

use crate::exceptions::EXCEPTIONS;
use crate::verdict::Kind;
use std::collections::BTreeSet;

const PAGE: &str = include_str!("../../docs/guarantees.md");
const CHANGELOG: &str = include_str!("../../CHANGELOG.md");

fn reasons(kind: Kind) -> BTreeSet<&'static str> {
    let exceptions = EXCEPTIONS.iter().filter(|exception| exception.kind == kind);
    exceptions.map(|exception| exception.reason).collect()
}

/// Returns whether a changelog has the heading of a version, without the word "unreleased".
fn is_released(changelog: &str, version: &str) -> bool {
    let mut headings = changelog
        .lines()
        .filter_map(|line| line.strip_prefix("## "));
    headings.any(|heading| {
        heading.split(' ').next() == Some(version) && !heading.to_lowercase().contains("unreleased")
    })
}

#[test]
fn manual_lists_exactly_the_limits() {
    let section = PAGE
        .split("\n## ")
        .find(|section| section.starts_with("Limits\n"));
    let rows = section
        .unwrap_or_default()
        .lines()
        .filter(|line| line.starts_with('|'));
    let listed: BTreeSet<&str> = rows
        .skip(2)
        .filter_map(|row| row.strip_suffix(" |")?.rsplit(" | ").next())
        .collect();
    assert_eq!(listed, reasons(Kind::Limit));
}

#[test]
fn released_version_has_no_known_fault() {
    let (version, faults) = (env!("CARGO_PKG_VERSION"), reasons(Kind::KnownFault));
    assert!(
        faults.is_empty() || !is_released(CHANGELOG, version),
        "{version} is released with these known faults: {faults:#?}"
    );
}

#[test]
fn version_is_released_unless_its_heading_denies_it() {
    let changelog = "# Changelog\n\n## 0.6.0 (unreleased)\n\n## 0.5.0 (2026-05-04)\n\n## 0.4.0\n";
    assert!(is_released(changelog, "0.5.0") && is_released(changelog, "0.4.0"));
    assert!(!is_released(changelog, "0.6.0") && !is_released(changelog, "0.7.0"));
}
