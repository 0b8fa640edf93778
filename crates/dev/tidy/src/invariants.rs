//! Checks that each invariant id is defined exactly once in the repository, and that the invariant is checked.
//!
//! A list item in a module header defines an id, as in `* **E1** A write is …`. Other comments cite it as `**E1**`, and
//! assertion messages use the bare id. `W1` to `W8` and `R1` to `R8` are reserved for the steps of the write and read
//! paths.
//!
//! An invariant counts as checked if the message of an assertion begins with its id, as in `"E1: …"` or `"E1, E2"`, or
//! if a comment in test code or in a checker of the simulator cites it.

use std::collections::{BTreeMap, BTreeSet};

use crate::Finding;
use crate::layers::is_test_file;

/// The simulator's checkers, which count as test code.
const CHECKERS: &str = "crates/dev/sim/src/checkers";
/// The ends of the names of assertion macros, which also match those that begin with `debug_` or `prop_`.
const ASSERTIONS: [&str; 3] = ["assert!(", "assert_eq!(", "assert_ne!("];

/// The definitions and citations of each id.
#[derive(Debug, Default)]
pub struct Invariants {
    defined: BTreeMap<String, Vec<(String, usize)>>,
    named: Vec<(String, String, usize)>,
    checked: BTreeSet<String>,
}

impl Invariants {
    /// Reads the comments and assertions of a file. This relies on rustfmt's layout.
    pub fn add(&mut self, place: &str, text: &str) {
        let is_test = is_test_file(place) || place.starts_with(CHECKERS);
        let (mut in_tests, mut in_assertion, mut previous) = (is_test, false, "");
        for (index, line) in text.lines().enumerate() {
            if previous == "#[cfg(test)]" && line.starts_with("mod ") && line.ends_with('{') {
                in_tests = true;
            } else if line == "}" {
                in_tests = is_test;
            }
            previous = line;
            let Some(comment) = line.trim_start().strip_prefix("//") else {
                in_assertion |= ASSERTIONS.iter().any(|name| line.contains(name));
                if in_assertion {
                    self.checked.extend(leading_ids(line).map(str::to_owned));
                }
                in_assertion &= !line.ends_with(';');
                continue;
            };
            let here = (place.to_owned(), index + 1);
            let item = comment.trim_start_matches(['/', '!']).trim_start();
            let mut ids = ids(comment).peekable();
            if item.starts_with("* **") && ids.peek().is_some() {
                let id = ids.next().unwrap_or_default();
                self.defined
                    .entry(id.to_owned())
                    .or_default()
                    .push(here.clone());
            }
            for id in ids {
                self.named.push((id.to_owned(), here.0.clone(), here.1));
                if in_tests {
                    self.checked.insert(id.to_owned());
                }
            }
        }
    }

    /// Reports ids that are defined twice, cited but not defined, or not checked.
    pub fn check(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (id, places) in &self.defined {
            let is_step = matches!(id.as_bytes(), [b'W' | b'R', b'1'..=b'8']);
            let first = places.first().filter(|_| !is_step);
            let first = first.map_or("a step of a path", |(place, _)| place.as_str());
            for (place, line) in places.iter().skip(usize::from(!is_step)) {
                let message =
                    format!("`{id}` is taken by {first}: give the invariant an id of its own");
                findings.push(Finding::at(place, *line, message));
            }
            if let Some((place, line)) = places.first()
                && !is_step
                && !self.checked.contains(id)
            {
                let message =
                    format!("nothing checks `{id}`: assert it, or cite it in the test that does");
                findings.push(Finding::at(place, *line, message));
            }
        }
        for (id, place, line) in &self.named {
            if !self.defined.contains_key(id) {
                findings.push(Finding::at(
                    place,
                    *line,
                    format!("no invariant has the id `{id}`"),
                ));
            }
        }
        findings
    }
}

/// Returns the ids between double asterisks.
fn ids(comment: &str) -> impl Iterator<Item = &str> {
    let bold = comment.split("**").skip(1).step_by(2);
    bold.filter(|word| is_id(word))
}

/// Returns the ids with which the string literals of a line begin.
fn leading_ids(line: &str) -> impl Iterator<Item = &str> {
    line.split('"').skip(1).step_by(2).flat_map(|literal| {
        let words = literal.split([' ', ',', ':']);
        words
            .filter(|word| !word.is_empty())
            .take_while(|word| is_id(word))
    })
}

/// Returns whether a word consists of one to three capitals and a number.
fn is_id(word: &str) -> bool {
    let digits = word.trim_start_matches(|c: char| c.is_ascii_uppercase());
    let letters = word.len() - digits.len();
    (1..=3).contains(&letters) && !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(files: &[(&str, &str)]) -> Vec<String> {
        let mut invariants = Invariants::default();
        for (place, text) in files {
            invariants.add(place, text);
        }
        invariants.check().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_id_belongs_to_one_invariant() {
        let text = "//! * **E1** One.\n/// As **E1** says, **bold**.\nassert!(a, \"E1\");\n";
        let one = ("a.rs", text);
        assert_eq!(findings(&[one]), [""; 0]);
        let found = findings(&[one, ("b.rs", "\n//! * **E1** Another.\n")]);
        assert_eq!(
            found,
            ["b.rs:2: `E1` is taken by a.rs: give the invariant an id of its own"]
        );
        let found = findings(&[("c.rs", "//! * **R3** A step.\n")]);
        assert!(found.concat().contains("a step of a path"), "{found:?}");
    }

    #[test]
    fn undefined_invariant_id_is_reported() {
        let found = findings(&[("a.rs", "// See (**QX7**).\nlet x = \"**Q1**\";\n")]);
        assert_eq!(found, ["a.rs:1: no invariant has the id `QX7`"]);
    }

    #[test]
    fn id_may_have_three_letters() {
        let definition = ("a.rs", "//! * **TML1** One.\n");
        assert!(findings(&[definition]).concat().contains("nothing checks"));
        let test = ("a/tests.rs", "/// **TML1**.\n");
        assert_eq!(findings(&[definition, test]), [""; 0]);
    }

    #[test]
    fn invariant_needs_an_assertion_or_a_test() {
        let found = |place, text| findings(&[("a.rs", "//! * **E1** One.\n"), (place, text)]);
        for (place, text) in [
            ("b.rs", "debug_assert!(\n    a,\n    \"E1: {a}\"\n);\n"),
            ("b.rs", "assert_eq!(a, \"x\", \"E2, E1\");\n"),
            ("b.rs", "#[cfg(test)]\nmod tests {\n    /// **E1**.\n}\n"),
            ("b/tests.rs", "/// **E1**.\n"),
            ("crates/dev/sim/src/checkers/b.rs", "//! See **E1**.\n"),
        ] {
            assert_eq!(found(place, text), [""; 0], "{text}");
        }
        for (place, text) in [
            ("b.rs", "/// **E1**.\n"),
            ("b.rs", "#[cfg(test)]\nmod tests;\n/// **E1**.\n"),
            ("b.rs", "#[cfg(test)]\nmod tests {\n}\n/// **E1**.\n"),
            ("b.rs", "assert!(a);\nlet b = \"E1\";\n"),
            ("b/tests.rs", "assert_eq!(a, \"[E1:x]\", \"E10\");\n"),
        ] {
            assert_eq!(
                found(place, text),
                ["a.rs:1: nothing checks `E1`: assert it, or cite it in the test that does"],
                "{text}"
            );
        }
    }
}
