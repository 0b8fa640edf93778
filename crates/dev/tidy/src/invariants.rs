//! Checks that each invariant id is defined exactly once in the repository.
//!
//! A list item in a module header defines an id, as in `* **E1** A write is …`. Other comments cite it as `**E1**`, and
//! assertion messages use the bare id. `W1` to `W8` and `R1` to `R8` are reserved for the steps of the write and read
//! paths.

use std::collections::BTreeMap;

use crate::Finding;

/// The definitions and citations of each id.
#[derive(Debug, Default)]
pub struct Invariants {
    defined: BTreeMap<String, Vec<(String, usize)>>,
    named: Vec<(String, String, usize)>,
}

impl Invariants {
    /// Reads the comments of a file.
    pub fn add(&mut self, place: &str, text: &str) {
        for (index, line) in text.lines().enumerate() {
            let Some(comment) = line.trim_start().strip_prefix("//") else {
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
            self.named
                .extend(ids.map(|id| (id.to_owned(), here.0.clone(), here.1)));
        }
    }

    /// Reports ids that are defined twice, and ids that are cited but not defined.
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

/// Returns the words between double asterisks that consist of one or two capitals and a number.
fn ids(comment: &str) -> impl Iterator<Item = &str> {
    comment.split("**").skip(1).step_by(2).filter(|word| {
        let digits = word.trim_start_matches(|c: char| c.is_ascii_uppercase());
        let letters = word.len() - digits.len();
        (1..=2).contains(&letters)
            && !digits.is_empty()
            && digits.bytes().all(|b| b.is_ascii_digit())
    })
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
        let one = ("a.rs", "//! * **E1** One.\n/// As **E1** says, **bold**.\n");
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
}
