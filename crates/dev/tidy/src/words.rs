//! Limits the length of each guide and runbook, and of all pages for users together.
//!
//! Words are counted as by `wc -w`, so examples, tables and generated references count too.

use crate::Finding;

/// The most words in a guide.
pub const GUIDE_WORDS_MAX: usize = 1_200;

/// The most words in a runbook.
pub const RUNBOOK_WORDS_MAX: usize = 400;

/// The most words in all pages for users together.
pub const MANUAL_WORDS_MAX: usize = 90_000;

const MANUAL: &str = "docs/";

/// The table of contents and the pages for developers, which have no limit.
const NOT_FOR_USERS: &[&str] = &[
    "SUMMARY.md",
    "decisions/",
    "formats/",
    "qualification.md",
    "simulation.md",
    "tests.md",
];

/// The pages that count only toward the total. Any other page for users is a runbook or a guide.
const REFERENCES: &[&str] = &["guarantees.md", "performance.md", "reference/"];

/// The word counts of the pages read so far.
#[derive(Debug, Default)]
pub struct Words {
    total: usize,
    long_pages: Vec<Finding>,
}

impl Words {
    /// Adds a file of the repository.
    pub fn add(&mut self, place: &str, text: &str) {
        let Some(page) = place.strip_prefix(MANUAL) else {
            return;
        };
        let is_in = |paths: &[&str]| paths.iter().any(|path| page.starts_with(path));
        if page.rsplit('.').next() != Some("md") || is_in(NOT_FOR_USERS) {
            return;
        }
        let words = text.split_whitespace().count();
        self.total += words;
        if is_in(REFERENCES) {
            return;
        }
        let (kind, limit) = if page.starts_with("runbooks/") {
            ("runbook", RUNBOOK_WORDS_MAX)
        } else {
            ("guide", GUIDE_WORDS_MAX)
        };
        if words > limit {
            let message =
                format!("{words} words; a {kind} may have {limit}, so move details to a reference");
            self.long_pages.push(Finding::whole(place, message));
        }
    }

    /// Reports the pages above their limit, and a manual above its own.
    pub fn check(self) -> Vec<Finding> {
        let mut findings = self.long_pages;
        if self.total > MANUAL_WORDS_MAX {
            let message = format!(
                "{} words; the pages for users may have {MANUAL_WORDS_MAX} together",
                self.total
            );
            findings.push(Finding::whole(MANUAL, message));
        }
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the places that are reported, given the number of words in each file.
    fn reported(files: &[(&str, usize)]) -> Vec<String> {
        let mut words = Words::default();
        for (place, count) in files {
            words.add(place, &"word\n".repeat(*count));
        }
        let findings = words.check();
        findings.into_iter().map(|found| found.place).collect()
    }

    #[test]
    fn guide_or_runbook_above_its_limit_is_reported() {
        let files = [
            ("docs/develop/full.md", GUIDE_WORDS_MAX),
            ("docs/long.md", GUIDE_WORDS_MAX + 1),
            ("docs/runbooks/full.md", RUNBOOK_WORDS_MAX),
            ("docs/runbooks/long.md", RUNBOOK_WORDS_MAX + 1),
            ("docs/reference/long.md", GUIDE_WORDS_MAX + 1),
        ];
        assert_eq!(reported(&files), ["docs/long.md", "docs/runbooks/long.md"]);
    }

    #[test]
    fn only_pages_for_users_count_toward_the_total() {
        let mut files = vec![
            ("docs/reference/cli.md", MANUAL_WORDS_MAX),
            ("docs/decisions/0001-a.md", 1),
            ("docs/examples/a.py", 1),
            ("CHANGELOG.md", 1),
        ];
        assert_eq!(reported(&files), Vec::<String>::new());
        files.push(("docs/start/tutorial.md", 1));
        assert_eq!(reported(&files), [MANUAL]);
    }
}
