//! Refuses import cycles among modules with the same parent, except the listed ones (decision 35).
//!
//! A cycle is a largest group of modules in which each uses every other, directly or through the rest. A module counts
//! together with its submodules, and a parent and its child may use each other.

use crate::Finding;
use crate::modules::{Graph, Modules};
use std::collections::{BTreeMap, BTreeSet};

/// The accepted cycles: the folder of each, and its modules. A cycle may lose modules, but not gain any.
pub const ACCEPTED_CYCLES: &[(&str, &str)] = &[
    (
        "crates/app/client/src",
        "attempts batch builder changes client cluster connection connector convert \
         derive_support dispatch executor from_row metrics node page pages params prepared \
         query receipt response result routing session statement statement_cache watch",
    ),
    (
        "crates/app/shell/src",
        "command complete copy external habits output pager receipt_log script session watch",
    ),
    (
        "crates/core/cluster/src",
        "allocation backup backup_source catch_up constraint describe dropped_columns feed \
         history index level majority_loss metadata movement options placement quorum ring role \
         routine schema schema_diff settings system_tables transactions transformation \
         user_types view",
    ),
    (
        "crates/core/data/src",
        "change field key mutation outbox paxos_state range_tombstones read",
    ),
    ("crates/core/data/src", "fragment reconcile spelling"),
    ("crates/core/data/src", "growth partition"),
    (
        "crates/core/data/src/paxos_state",
        "message step swap transactions",
    ),
    ("crates/core/import-rules/src", "layout schema"),
    ("crates/core/lwt/src", "accept continuation voters"),
    ("crates/core/query/src", "plan write"),
    ("crates/core/query/src/read", "execution transaction"),
    ("crates/core/query/src/typing", "generic inference"),
    ("crates/core/value/src", "composite cql_type ordered"),
    (
        "crates/dev/sim/src",
        "checkers cluster disasters engine faults history network phases plan statements \
         workload world",
    ),
    (
        "crates/io/backup-repository/src",
        "damage log pack_cache prune prune_marks repository timelines",
    ),
    ("crates/io/internode/src", "forward message"),
];

/// The Rust files of all crates, by their places.
#[derive(Debug, Default)]
pub struct Cycles {
    files: BTreeMap<String, String>,
}

impl Cycles {
    /// Reads one Rust file.
    pub fn add(&mut self, place: &str, text: &str) {
        if place.starts_with("crates/") {
            self.files.insert(place.to_owned(), text.to_owned());
        }
    }

    /// Reports the cycles that are not within an accepted one, and the accepted ones that no longer exist.
    pub fn check(&self, accepted: &[(&str, &str)]) -> Vec<Finding> {
        let cycles = self.find();
        let mut findings = Vec::new();
        for cycle in &cycles {
            if !accepted.iter().any(|entry| cycle.is_within(*entry)) {
                let names: Vec<&str> = cycle.modules.iter().copied().collect();
                let message = format!(
                    "these modules form an import cycle; move what they share into a lower module: {}",
                    names.join(" ")
                );
                findings.push(Finding::whole(&cycle.folder, message));
            }
        }
        for &(folder, names) in accepted {
            if !cycles.iter().any(|cycle| cycle.overlaps((folder, names))) {
                let message = format!("remove the former cycle from `ACCEPTED_CYCLES`: {names}");
                findings.push(Finding::whole(folder, message));
            }
        }
        findings
    }

    fn find(&self) -> Vec<Cycle<'_>> {
        let mut cycles = Vec::new();
        for (place, text) in &self.files {
            if let Some((source, "lib.rs" | "main.rs")) = place.rsplit_once('/')
                && source.ends_with("/src")
            {
                for (folder, graph) in Modules::read(&self.files, source, text).sibling_graphs() {
                    cycles.extend(cycles_of(&graph).into_iter().map(|modules| Cycle {
                        folder: folder.clone(),
                        modules,
                    }));
                }
            }
        }
        cycles
    }
}

struct Cycle<'t> {
    folder: String,
    modules: BTreeSet<&'t str>,
}

impl Cycle<'_> {
    fn is_within(&self, entry: (&str, &str)) -> bool {
        self.count_in(entry) == self.modules.len()
    }

    fn overlaps(&self, entry: (&str, &str)) -> bool {
        self.count_in(entry) > 0
    }

    /// Returns the number of the cycle's modules that an accepted cycle has.
    fn count_in(&self, (folder, names): (&str, &str)) -> usize {
        if self.folder != folder {
            return 0;
        }
        names
            .split(' ')
            .filter(|name| self.modules.contains(*name))
            .count()
    }
}

fn cycles_of<'t>(graph: &Graph<'t>) -> BTreeSet<BTreeSet<&'t str>> {
    let reach: Graph<'t> = graph
        .keys()
        .map(|&module| (module, reachable(graph, module)))
        .collect();
    let mut cycles = BTreeSet::new();
    for (module, reached) in &reach {
        let cycle: BTreeSet<&'t str> = reached
            .iter()
            .copied()
            .filter(|other| reach.get(other).is_some_and(|back| back.contains(module)))
            .collect();
        if !cycle.is_empty() {
            cycles.insert(cycle);
        }
    }
    cycles
}

/// Returns the modules that `start` uses, directly or not.
fn reachable<'t>(graph: &Graph<'t>, start: &'t str) -> BTreeSet<&'t str> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(module) = pending.pop() {
        for &used in graph.get(&module).into_iter().flatten() {
            if reached.insert(used) {
                pending.push(used);
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "crates/core/x/src";

    /// Returns a crate in which `a` uses `b`, and `b` has this text.
    fn crate_with(text: &str) -> Cycles {
        let mut cycles = Cycles::default();
        for (file, text) in [
            ("lib.rs", "mod a; mod b; mod c; pub use a::A; pub use c::*;"),
            ("a.rs", "use crate::b::B; pub struct A; pub fn f() {}"),
            ("b.rs", text),
            ("b/child.rs", "use crate::a::f;"),
            ("c.rs", "use crate::A; pub struct C;"),
        ] {
            cycles.add(&format!("{SOURCE}/{file}"), text);
        }
        cycles
    }

    fn members(text: &str) -> Vec<String> {
        let cycles = crate_with(text);
        cycles
            .find()
            .into_iter()
            .flat_map(|cycle| cycle.modules)
            .map(str::to_owned)
            .collect()
    }

    #[test]
    fn every_kind_of_path_can_close_a_cycle() {
        for text in [
            "use crate::a::A;",
            "use super::{a::{self as other}, b};",
            "use crate::A;",
            "use crate::a::*;",
            "fn g() { crate::a::f() }",
            "mod child;",
            "mod inline { use crate::a::f; }",
            "#[cfg(test)] mod tests {} use crate::A;",
        ] {
            assert_eq!(members(text), ["a", "b"], "{text}");
        }
        assert_eq!(members("use crate::C;"), ["a", "b", "c"]);
    }

    #[test]
    fn tests_comments_and_other_crates_close_no_cycle() {
        for text in [
            "#[cfg(test)] mod child;",
            "#[cfg(test)] mod tests { use crate::A; }",
            "/// See [`crate::A`].\nstruct B;",
            "use other::a::A;",
        ] {
            assert!(members(text).is_empty(), "{text}");
        }
    }

    #[test]
    fn accepted_cycle_may_shrink_but_neither_grow_nor_stay_listed() {
        let count = |text, accepted: &[(&str, &str)]| crate_with(text).check(accepted).len();
        assert_eq!(count("use crate::A;", &[]), 1);
        assert_eq!(count("use crate::A;", &[(SOURCE, "a b")]), 0);
        assert_eq!(count("use crate::A;", &[(SOURCE, "a b c")]), 0);
        assert_eq!(count("use crate::C;", &[(SOURCE, "a b")]), 1);
        assert_eq!(count("use crate::A;", &[("crates/core/y/src", "a b")]), 2);
        assert_eq!(count("", &[(SOURCE, "a b")]), 1);
    }
}
