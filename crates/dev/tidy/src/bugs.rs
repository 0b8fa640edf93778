//! Checks that a test turns on each variant of `ProtocolBug`.

use std::collections::BTreeSet;

use crate::Finding;
use crate::layers::is_test_file;

const DEFINITION: &str = "crates/core/types/src/protocol_bug.rs";
/// The simulator's tests inject every bug that this file names.
const SIMULATOR: &str = "crates/dev/sim/src/bugs.rs";

/// The bugs that are defined, and those that tests name.
#[derive(Debug, Default)]
pub struct Bugs {
    defined: BTreeSet<String>,
    tested: BTreeSet<String>,
}

impl Bugs {
    /// Reads one Rust file.
    pub fn add(&mut self, place: &str, text: &str) {
        let name = |text: &str| {
            text.chars()
                .take_while(char::is_ascii_alphanumeric)
                .collect()
        };
        if place == DEFINITION {
            let lines = text.lines().map(str::trim);
            let variants =
                lines.filter(|line| line.starts_with(char::is_uppercase) && line.ends_with(','));
            self.defined.extend(variants.map(name));
        }
        let prefix = if is_test_file(place) || place == SIMULATOR {
            "ProtocolBug::"
        } else {
            "inject(Some(ProtocolBug::"
        };
        self.tested.extend(text.split(prefix).skip(1).map(name));
    }

    /// Reports the bugs that no test names.
    pub fn check(&self) -> Vec<Finding> {
        if self.defined.is_empty() {
            return vec![Finding::whole(DEFINITION, "`ProtocolBug` was not found")];
        }
        self.defined
            .difference(&self.tested)
            .map(|bug| Finding::whole(DEFINITION, format!("no test turns on `{bug}`")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bug_that_only_product_code_names_is_reported() {
        let mut bugs = Bugs::default();
        bugs.add(DEFINITION, "enum ProtocolBug {\n  Early,\n  Late,\n}");
        bugs.add("src/tests.rs", "check(ProtocolBug::Early)");
        bugs.add("src/lib.rs", "ProtocolBug::Late.is_injected()");
        let [finding] = bugs.check().try_into().unwrap();
        assert_eq!(finding.message, "no test turns on `Late`");
    }
}
