//! Limits the number of methods of every type in the node, so that new logic goes into types of its own.
//!
//! A method call needs no import, so the layer check cannot see dependencies between the methods of
//! one type. The count relies on rustfmt's layout. Methods of traits and of test code do not count, and
//! types with the same name count as one.

use crate::{Finding, layers, lengths};
use std::collections::BTreeMap;

/// The largest number of inherent methods that a type may have.
const METHODS_MAX: usize = 49;

/// The limits of the larger types. Lower a limit when its type shrinks.
const LARGE_TYPES: &[(&str, usize)] = &[
    ("BackupService", 79),
    ("LocalReplica", 54),
    ("NodeContext", 61),
];

const NODE_SOURCES: &str = "crates/app/node/src";

/// The inherent methods of the node's types.
#[derive(Debug, Default)]
pub struct Methods {
    counts: BTreeMap<String, usize>,
    findings: Vec<Finding>,
}

impl Methods {
    /// Counts the methods that a file defines.
    pub fn add(&mut self, place: &str, text: &str) {
        if !place.starts_with(NODE_SOURCES) || layers::is_test_file(place) {
            return;
        }
        let mut owner = None;
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if let Some(start) = line.strip_prefix("impl") {
                let mut header = start.to_owned();
                while !header.contains('{')
                    && let Some(next) = lines.next()
                {
                    header.extend([" ", next]);
                }
                owner = inherent_type(&header);
            } else if line == "}" {
                owner = None;
            } else if line.trim_start().starts_with("type Target") && line.contains("NodeContext") {
                let message = "a type dereferences to `NodeContext` and inherits its methods: use a `context` field";
                self.findings.push(Finding::whole(place, message));
            } else if let Some(owner) = &owner
                && !line.starts_with("     ")
                && lengths::function_name(line).is_some()
            {
                *self.counts.entry(owner.clone()).or_default() += 1;
            }
        }
    }

    /// Reports the types that exceed their limit or dereference to the context.
    pub fn check(mut self) -> Vec<Finding> {
        for (name, count) in self.counts {
            let large = LARGE_TYPES.iter().find(|(large, _)| *large == name);
            let limit = large.map_or(METHODS_MAX, |(_, limit)| *limit);
            if count > limit {
                let message = format!(
                    "`{name}` has {count} methods, but at most {limit} are allowed: move some to a type of their own"
                );
                self.findings.push(Finding::whole(NODE_SOURCES, message));
            }
        }
        self.findings
    }
}

/// Returns the type that the text after `impl` names, unless it implements a trait.
fn inherent_type(header: &str) -> Option<String> {
    let mut depth = 0;
    let mut outside_brackets = header.replace("->", "");
    outside_brackets.retain(|letter| {
        depth += i32::from(letter == '<') - i32::from(letter == '>');
        depth == 0 && letter != '>'
    });
    let mut words = outside_brackets.split_whitespace();
    let name = words.next()?.rsplit("::").next()?;
    (words.next() != Some("for")).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: &str = "crates/app/node/src/node.rs";

    #[test]
    fn only_inherent_methods_in_the_node_are_counted() {
        let text = "impl<W: World> Node<W> {\n    /// fn documented\n    pub async fn one() {\n        \
                    fn nested() {}\n    }\n\n    pub(in crate::node) fn two() {}\n}\n\n\
                    impl<W: World> Handler\n    for Node<W>\n{\n    fn handle() {}\n}\n\n\
                    impl<F: Fn() -> Vec<u8>> super::Writer<F> {\n    fn write() {}\n}\n";
        let mut methods = Methods::default();
        methods.add(PLACE, text);
        methods.add("crates/app/node/src/node/test_access.rs", text);
        methods.add("crates/dev/sim/src/node.rs", text);
        let expected = [("Node".to_owned(), 2), ("Writer".to_owned(), 1)];
        assert_eq!(methods.counts, BTreeMap::from(expected));
    }

    #[test]
    fn method_count_above_the_limit_is_reported() {
        for (name, limit) in LARGE_TYPES.iter().chain(&[("Writer", METHODS_MAX)]) {
            for excess in [0, 1] {
                let mut methods = Methods::default();
                for _ in 0..limit + excess {
                    methods.add(PLACE, &format!("impl {name} {{\n    fn one() {{}}\n}}\n"));
                }
                assert_eq!(methods.check().len(), excess, "{name}");
            }
        }
    }

    #[test]
    fn deref_to_the_context_is_reported() {
        for (target, findings) in [
            ("NodeContext<W>", 1),
            ("Arc<NodeContext<W>>", 1),
            ("str", 0),
        ] {
            let text = format!("impl Deref for Writer {{\n    type Target = {target};\n}}\n");
            let mut methods = Methods::default();
            methods.add(PLACE, &text);
            assert_eq!(methods.check().len(), findings, "{target}");
        }
    }
}
