//! Checks that the error messages quoted by the reference of limits exist in the source.
//!
//! A quotation is a code span with a space, in the last cell of a table row, after an error type and a colon. It must
//! not span a placeholder of the message.

use crate::Finding;

const PAGE: &str = "docs/reference/limits.md";

/// The quotations of the page, and the messages of the product.
#[derive(Debug, Default)]
pub struct Limits {
    /// Each quotation with its line.
    quoted: Vec<(usize, String)>,
    /// The lines of code that have string literals, with continued literals joined.
    literals: String,
}

impl Limits {
    /// Adds a file of the repository.
    pub fn add(&mut self, place: &str, text: &str) {
        if place == PAGE {
            for (index, line) in text.lines().enumerate() {
                let quoted = quotations(line).map(|quoted| (index + 1, quoted.to_owned()));
                self.quoted.extend(quoted);
            }
        } else if is_product(place) {
            let mut is_continued = false;
            let lines = text.lines().take_while(|line| *line != "mod tests {");
            for line in lines.map(str::trim_start) {
                if is_continued || line.contains('"') && !line.starts_with("//") {
                    is_continued = line.ends_with('\\');
                    self.literals.push_str(line.trim_end_matches('\\'));
                }
            }
        }
    }

    /// Reports the quotations that no message contains.
    pub fn check(&self) -> Vec<Finding> {
        self.quoted
            .iter()
            .filter(|(_, quoted)| !self.literals.contains(quoted.as_str()))
            .map(|(line, quoted)| Finding::at(PAGE, *line, format!("no message has `{quoted}`")))
            .collect()
    }
}

fn is_product(place: &str) -> bool {
    place.starts_with("crates/")
        && !place.starts_with("crates/dev/")
        && place.rsplit('.').next() == Some("rs")
        && !place.contains("/tests")
}

fn quotations(line: &str) -> impl Iterator<Item = &str> {
    let cell = line
        .strip_suffix('|')
        .and_then(|row| row.rsplit('|').next());
    let after_type = cell.and_then(|cell| cell.split_once("`: "));
    let spans = after_type.map_or("", |(_, rest)| rest).split('`');
    spans.skip(1).step_by(2).filter(|span| span.contains(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotation_must_be_in_a_message_of_the_product() {
        let mut limits = Limits::default();
        let page = "| `A b` | 1 | `Invalid`: `is too long`, for a `SELECT` |\n\
                    | Size | 2 | `Invalid`: `is too big` |\n";
        limits.add(PAGE, page);
        let code = "f(\"it is \\\n    too long\");\nmod tests {\ng(\"is too big\");\n}\n";
        limits.add("crates/core/a/src/lib.rs", code);
        limits.add("crates/core/a/src/tests.rs", "g(\"is too big\");");
        let finding = Finding::at(PAGE, 2, "no message has `is too big`");
        assert_eq!(limits.check(), [finding]);
    }
}
