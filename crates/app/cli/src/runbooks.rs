//! The runbooks of the manual. They are embedded in the binary, because the container image has no other files.

macro_rules! runbooks {
    ($($name:literal)*) => {
        /// The name and the Markdown text of each runbook.
        pub const ALL: &[(&str, &str)] =
            &[$(($name, include_str!(concat!("../../../../docs/runbooks/", $name, ".md"))),)*];
    };
}

runbooks! {
    "backup-failed" "cannot-connect" "configuration" "corrupt-file" "disk-full" "failing-requests" "fenced-node"
    "fork" "internal-error" "lost-cluster" "lost-datacenter" "lost-metadata-quorum" "lost-writes" "node-down"
    "node-lost" "node-not-ready" "repair-overdue" "slow-queries" "stalled-feed" "stuck-lock" "stuck-movement"
    "undo-mistake" "wrong-clock"
}

/// Returns the name in the path of a runbook, as an alert, a finding or another runbook gives it. A name is unchanged.
pub fn name_in(path: &str) -> &str {
    let file = path.strip_prefix("docs/runbooks/").unwrap_or(path);
    file.strip_suffix(".md").unwrap_or(file)
}

/// Returns the text of the runbook with this name.
pub fn text(name: &str) -> Option<&'static str> {
    ALL.iter()
        .find(|(candidate, _)| *candidate == name)
        .map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn every_runbook_is_embedded() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/runbooks");
        for entry in directory.read_dir().unwrap() {
            let file = entry.unwrap().file_name().into_string().unwrap();
            assert!(
                file == "README.md" || text(name_in(&file)).is_some(),
                "add {file} to the list in this file"
            );
        }
    }
}
