//! Keeps Cargo features out of the workspace, so that `--all-features` builds the same server as the default.
//!
//! Test crates are checked too, because their features could turn on those of the server's dependencies.

use serde_json::Value;

use crate::Finding;
use crate::dependencies::{list, text};

/// The Rust driver may offer optional integrations. The RocksDB library must declare the features that its binding
/// requests, and ignores them. The server does not depend on the Kafka program, whose features compile C libraries.
const EXEMPT: &[&str] = &["quorate-client", "quorate-kafka", "rust-librocksdb-sys"];

/// Reports the features in the output of `cargo metadata --no-deps`, which include optional dependencies.
///
/// # Errors
/// Names the missing field if cargo's format has changed.
pub fn check(json: &str) -> Result<Vec<Finding>, String> {
    let metadata: Value =
        serde_json::from_str(json).map_err(|error| format!("cargo metadata: {error}"))?;
    let mut findings = Vec::new();
    for package in list(&metadata, "packages")? {
        let name = text(package, "name")?;
        if EXEMPT.contains(&name) {
            continue;
        }
        let features = package
            .get("features")
            .and_then(Value::as_object)
            .ok_or("cargo metadata has no object field `features`")?;
        for feature in features.keys() {
            let message = format!(
                "the Cargo feature `{feature}` could change the server: use a setting, or `ProtocolBug` for a test"
            );
            findings.push(Finding::whole(name, message));
        }
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_reported_except_in_the_driver() {
        let json = r#"{"packages": [
            {"name": "quorate-types", "features": {}},
            {"name": "quorate-client", "features": {"chrono": ["dep:chrono"]}},
            {"name": "quorate-storage", "features": {"no-sync": []}}]}"#;
        let [finding] = check(json).unwrap().try_into().unwrap();
        assert_eq!(finding.place, "quorate-storage");
        assert!(finding.message.contains("`no-sync`"), "{finding}");
    }
}
