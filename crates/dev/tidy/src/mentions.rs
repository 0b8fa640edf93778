//! Limits the files of the node that name change feeds or transactions outside the folders of those features.
//!
//! A file names a feature if a word in its code or strings begins with the feature's name, in any case. Comments and
//! tests do not count.

use crate::{Finding, layers};
use std::collections::BTreeSet;

const NODE: &str = "crates/app/node/src/";

/// Each feature's name, and the other files that may use it. Remove a file when it no longer does, and add none.
pub const ACCEPTED_MENTIONS: &[(&str, &[&str])] = &[
    (
        "feed",
        &[
            "admin/reports/collect.rs",
            "context/state_files.rs",
            "metrics/catalogue.rs",
            "node.rs",
            "node/assembly.rs",
            "node/peer_handler.rs",
            "node/startup.rs",
            "services.rs",
            "services/reports.rs",
            "statements/requests.rs",
            // It uses the word only as a verb.
            "statements/requests/calls.rs",
            "statements/requests/feed.rs",
            "statements/requests/select.rs",
            "statements/requests/truncate.rs",
        ],
    ),
    (
        "transaction",
        &[
            "context/state_files.rs",
            "membership/metadata_log/drain.rs",
            "metrics.rs",
            "metrics/catalogue.rs",
            "node/assembly.rs",
            "node/startup.rs",
            "replica/markers.rs",
            "services.rs",
            "services/backup/upload/snapshot.rs",
            "services/feed/consumer/page.rs",
            "services/lwt/round.rs",
            "services/lwt/round/transactions.rs",
            "statements/requests.rs",
            "statements/requests/conditional.rs",
            "statements/requests/explain.rs",
            "statements/requests/route.rs",
            "statements/requests/select.rs",
            "statements/requests/transaction.rs",
            "statements/requests/transaction/checks.rs",
        ],
    ),
];

/// The files read so far that name a feature outside its folder.
#[derive(Debug)]
pub struct Mentions<'a> {
    accepted: &'a [(&'a str, &'a [&'a str])],
    /// The feature, and the path below the node's source folder.
    found: BTreeSet<(&'a str, String)>,
    findings: Vec<Finding>,
}

impl<'a> Mentions<'a> {
    /// Starts a check of the features that `accepted` lists.
    pub fn new(accepted: &'a [(&'a str, &'a [&'a str])]) -> Self {
        Self {
            accepted,
            found: BTreeSet::new(),
            findings: Vec::new(),
        }
    }

    /// Reads one Rust file.
    pub fn add(&mut self, place: &str, text: &str) {
        let Some(path) = place
            .strip_prefix(NODE)
            .filter(|path| !layers::is_test_file(path))
        else {
            return;
        };
        for &(feature, files) in self.accepted {
            if path.starts_with(&format!("services/{feature}")) {
                continue;
            }
            let Some(line) = first_mention(text, feature) else {
                continue;
            };
            self.found.insert((feature, path.to_owned()));
            if !files.contains(&path) {
                let message = format!(
                    "no further file may name `{feature}`; move this into the feature, or ask the table or a core crate"
                );
                self.findings.push(Finding::at(place, line, message));
            }
        }
    }

    /// Reports the files that are not accepted, and the accepted ones that no longer name their feature.
    pub fn check(mut self) -> Vec<Finding> {
        for &(feature, files) in self.accepted {
            for &path in files {
                if !self.found.contains(&(feature, path.to_owned())) {
                    let message =
                        format!("remove this file from `{feature}` in `ACCEPTED_MENTIONS`");
                    self.findings
                        .push(Finding::whole(&format!("{NODE}{path}"), message));
                }
            }
        }
        self.findings
    }
}

/// Returns the first line that names a feature, counted from one.
fn first_mention(text: &str, feature: &str) -> Option<usize> {
    let names_feature = |line: &str| {
        let code = line.split_once("//").map_or(line, |(code, _)| code);
        code.to_ascii_lowercase()
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .any(|word| word.starts_with(feature))
    };
    let mut lines = text.lines().take_while(|line| *line != "mod tests {");
    lines.position(names_feature).map(|index| index + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the paths that are reported if only `node.rs` may name feeds.
    fn reported(files: &[(&str, &str)]) -> Vec<String> {
        let mut mentions = Mentions::new(&[("feed", &["node.rs"])]);
        for (path, text) in files {
            mentions.add(&format!("{NODE}{path}"), text);
        }
        let findings = mentions.check();
        findings
            .iter()
            .map(|found| found.place.replace(NODE, ""))
            .collect()
    }

    #[test]
    fn further_file_that_names_a_feature_is_reported() {
        let text = "use a::FeedService;";
        let files = [
            ("node.rs", text),
            ("replica.rs", text),
            ("replica/tests.rs", text),
            ("services/feed.rs", text),
            ("services/feed/log.rs", text),
        ];
        assert_eq!(reported(&files), ["replica.rs"]);
    }

    #[test]
    fn accepted_file_without_a_mention_is_reported() {
        assert_eq!(reported(&[("node.rs", "fn a() {}")]), ["node.rs"]);
    }

    #[test]
    fn only_the_start_of_a_word_in_code_or_a_string_counts() {
        assert_eq!(first_mention("a();\nb.feeds.c();", "feed"), Some(2));
        assert_eq!(first_mention("a(\"the feed\");", "feed"), Some(1));
        assert_eq!(first_mention("is_feed_log(); // feed", "feed"), None);
        assert_eq!(first_mention("mod tests {\n    feed();", "feed"), None);
    }

    #[test]
    fn accepted_files_do_not_grow_in_number() {
        let counts = ACCEPTED_MENTIONS.iter().map(|(_, files)| files.len());
        assert!(counts.zip([14, 19]).all(|(count, most)| count <= most));
    }
}
