//! Limits the number of methods of every type, so that new logic goes into types of its own.
//!
//! A method call needs no import, so the layer check cannot see dependencies between the methods of one type. A free
//! function counts as a method of the type of its first parameter, if its crate defines that type. Methods of traits
//! and of test files do not count, and types with the same name in one crate count as one. The count relies on
//! rustfmt's layout.

use crate::{Finding, layers, lengths};
use std::collections::{BTreeMap, BTreeSet};

/// The largest number of methods that a type may have.
const METHODS_MAX: usize = 49;

/// The crate, name and limit of each larger type. Lower a limit when its type shrinks.
const LARGE_TYPES: &[(&str, &str, usize)] = &[
    ("app/node", "MetadataService", 55),
    ("app/node", "RepairSession", 56),
    ("app/server", "Settings", 52),
    ("app/shell", "Session", 63),
    ("core/cluster", "Metadata", 89),
    ("core/coordinator", "Read", 65),
    ("core/cql", "Parser", 208),
    ("core/system", "TableBuilder", 77),
    ("core/value", "CqlType", 77),
    ("dev/sim", "Cluster", 150),
    ("dev/sim", "FeedScript", 57),
    ("dev/sim", "ScenarioRunner", 138),
    ("io/backup-repository", "Repository", 96),
    ("io/storage", "State", 142),
];

/// The folder of a crate below `crates`, and the name of a type.
type TypeName = (String, String);

/// The methods of the types of all crates.
#[derive(Debug, Default)]
pub struct Methods {
    counts: BTreeMap<TypeName, usize>,
    defined: BTreeSet<TypeName>,
    findings: Vec<Finding>,
}

impl Methods {
    /// Counts the methods that a file defines.
    pub fn add(&mut self, place: &str, text: &str) {
        let Some(folder) = crate_of(place).filter(|_| !layers::is_test_file(place)) else {
            return;
        };
        let mut owner = None;
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if let Some(start) = line.strip_prefix("impl")
                && start.starts_with(['<', ' '])
            {
                owner = inherent_type(&header(start, &mut lines));
            } else if line == "}" {
                owner = None;
            } else if line.trim_start().starts_with("type Target") && line.contains("NodeContext") {
                let message = "a type dereferences to `NodeContext` and inherits its methods: use a `context` field";
                self.findings.push(Finding::whole(place, message));
            } else if let Some(name) = defined_type(line) {
                self.defined.insert((folder.to_owned(), name.to_owned()));
            } else if !line.starts_with("     ") && lengths::function_name(line).is_some() {
                let name = if line.starts_with(' ') {
                    owner.clone()
                } else {
                    first_parameter_type(&header(line, &mut lines))
                };
                if let Some(name) = name {
                    *self.counts.entry((folder.to_owned(), name)).or_default() += 1;
                }
            }
        }
    }

    /// Reports the types that exceed their limit or dereference to the context.
    pub fn check(mut self) -> Vec<Finding> {
        for (key, count) in self.counts {
            let (folder, name) = (key.0.as_str(), key.1.as_str());
            let large = LARGE_TYPES
                .iter()
                .find(|row| row.0 == folder && row.1 == name);
            let limit = large.map_or(METHODS_MAX, |row| row.2);
            if count > limit && self.defined.contains(&key) {
                let message = format!(
                    "`{name}` has {count} methods and functions that take it first, but at most {limit} are allowed: \
                     move some to a type of their own, or put this row into `LARGE_TYPES` in tidy's `methods.rs`: \
                     (\"{folder}\", \"{name}\", {count}),"
                );
                let place = format!("crates/{folder}");
                self.findings.push(Finding::whole(&place, message));
            }
        }
        self.findings
    }
}

/// Returns the folder of the crate, if the file is one of its sources.
fn crate_of(place: &str) -> Option<&str> {
    Some(place.strip_prefix("crates/")?.split_once("/src/")?.0)
}

/// Joins the lines of an item up to the start of its body.
fn header(start: &str, lines: &mut std::str::Lines<'_>) -> String {
    let mut header = start.to_owned();
    while !header.contains('{')
        && let Some(next) = lines.next()
    {
        header.extend([" ", next]);
    }
    header
}

/// Returns the name of the struct or enum that an unindented line defines.
fn defined_type(line: &str) -> Option<&str> {
    let item = if line.starts_with("pub") {
        line.split_once(' ')?.1
    } else {
        line
    };
    let rest = item
        .strip_prefix("struct ")
        .or_else(|| item.strip_prefix("enum "))?;
    rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .next()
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

/// Returns the first word of the type of a function's first parameter, after any reference and `Arc`.
fn first_parameter_type(header: &str) -> Option<String> {
    let signature = header.split_once("fn ")?.1.replace("->", "");
    let mut depth = 0;
    let (_, parameters) = signature.split_once(|letter: char| {
        depth += i32::from(letter == '<') - i32::from(letter == '>');
        depth == 0 && letter == '('
    })?;
    if parameters.starts_with(')') {
        return None;
    }
    let (_, rest) = parameters.split_once(": ")?;
    let word = rest.split([' ', '&', '<', ':']).find(|word| {
        !matches!(*word, "" | "mut" | "Arc" | "crate" | "super") && !word.starts_with('\'')
    })?;
    word.split([',', ')', '>']).next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: &str = "crates/app/node/src/node.rs";

    fn counted(folder: &str, name: &str, count: usize) -> (TypeName, usize) {
        ((folder.to_owned(), name.to_owned()), count)
    }

    #[test]
    fn inherent_methods_are_counted_for_each_crate() {
        let text = "impl<W: World> Node<W> {\n    /// fn documented\n    pub async fn one() {\n        \
                    fn nested() {}\n    }\n\n    pub(in crate::node) fn two() {}\n}\n\n\
                    impl<W: World> Handler\n    for Node<W>\n{\n    fn handle() {}\n}\n\n\
                    impl<F: Fn() -> Vec<u8>> super::Writer<F> {\n    fn write() {}\n}\n";
        let mut methods = Methods::default();
        methods.add(PLACE, text);
        methods.add("crates/app/node/src/node/test_access.rs", text);
        methods.add("crates/dev/sim/src/node.rs", text);
        let expected = [
            counted("app/node", "Node", 2),
            counted("app/node", "Writer", 1),
            counted("dev/sim", "Node", 2),
            counted("dev/sim", "Writer", 1),
        ];
        assert_eq!(methods.counts, BTreeMap::from(expected));
    }

    #[test]
    fn free_function_counts_for_its_first_parameter() {
        for (start, expected) in [
            ("fn f(node: Node)", Some(&1)),
            (
                "pub(super) async fn f<'a>(\n    node: &'a mut Node,\n)",
                Some(&1),
            ),
            (
                "fn f<F: Fn(u8) -> u8>(node: &Arc<crate::Node<F>>)",
                Some(&1),
            ),
            ("fn f(first: u8, node: &Node)", None),
            ("fn f(nodes: &[Node])", None),
            ("fn f(node: &proto::Node)", None),
            ("fn f<T>()\nwhere\n    T: Node,\n", None),
        ] {
            let mut methods = Methods::default();
            methods.add(PLACE, &format!("{start} {{\n}}\n"));
            let key = ("app/node".to_owned(), "Node".to_owned());
            assert_eq!(methods.counts.get(&key), expected, "{start}");
        }
    }

    #[test]
    fn type_of_another_crate_has_no_limit() {
        let mut methods = Methods::default();
        methods.add("crates/core/data/src/row.rs", "pub struct Row;\n");
        methods.add(PLACE, &"fn f(row: &Row) {}\n".repeat(METHODS_MAX + 1));
        assert!(methods.check().is_empty());
    }

    #[test]
    fn count_above_the_limit_is_reported_with_its_row() {
        let ordinary = [("app/node", "Ordinary", METHODS_MAX)];
        for (folder, name, limit) in LARGE_TYPES.iter().chain(&ordinary) {
            for excess in [0, 1] {
                let place = format!("crates/{folder}/src/lib.rs");
                let mut methods = Methods::default();
                methods.add(&place, &format!("pub(crate) struct {name}<W>(W);\n"));
                for _ in 0..limit + excess {
                    methods.add(&place, &format!("impl {name} {{\n    fn one() {{}}\n}}\n"));
                }
                let findings = methods.check();
                assert_eq!(findings.len(), excess, "{name}");
                let row = format!("(\"{folder}\", \"{name}\", {}),", limit + 1);
                assert!(findings.iter().all(|one| one.message.ends_with(&row)));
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
