//! Checks the module layers inside large crates.
//!
//! [`MODULE_LAYERS`] lists the top-level modules of a crate from the lowest layer up. A file may import from
//! its own module, from lower layers, and from modules that are in no layer. Modules of the same
//! layer may not import from each other.

use crate::Finding;

/// The layered crates, each with its layers from the lowest up.
pub const MODULE_LAYERS: &[(&str, &[&[&str]])] = &[
    (
        "crates/core/query",
        &[
            &["names"],
            &["term"],
            &["function"],
            &["expr"],
            &["typing"],
            &["restrict"],
            &["read"],
            &["write", "schema"],
        ],
    ),
    (
        "crates/app/import",
        &[
            &[
                "args",
                "checkpoint",
                "output",
                "progress",
                "throttle",
                "windows",
            ],
            &["rejects", "retry"],
            &["context"],
            &["load", "schema", "target"],
            &["check", "scan", "sink"],
            &["copy", "verify"],
            &["to_backup", "to_cluster"],
            &["steps"],
        ],
    ),
    (
        "crates/io/storage",
        &[
            &["encrypted_env", "error"],
            // Small files, settings and the parts of a table that need nothing else.
            &[
                "blob",
                "config",
                "counts",
                "damage",
                "garbage_cache",
                "garbage_property",
                "index_set",
                "keys",
                "large_partitions",
                "log_hold_state",
                "merge_property",
                "non_row_tokens",
                "queue_share",
                "rocks_log",
                "signal",
                "work_budget",
                "write_tracker",
            ],
            &[
                "file_removal",
                "node_key",
                "outbox_state",
                "ownership",
                "partition_sampler",
                "replay_floor_file",
                "truncation_file",
            ],
            &[
                "health",
                "hints",
                "snapshot_catalog",
                "token_list",
                "work_queue",
            ],
            &["journal_state", "merge_watch", "pacer", "space"],
            // The state of a table, RocksDB, and the state of the engine.
            &["sizing", "table"],
            &["skip_memory"],
            &["dirty", "pairs", "rocks", "sweep_watch"],
            &["export", "state"],
            // The write and read paths.
            &["measurement", "operands", "truncation"],
            &["apply", "read"],
            // The work of each feature.
            &[
                "clear",
                "dropping",
                "index",
                "log_hold",
                "memtable_filters",
                "replay_floors",
                "stats",
            ],
            &[
                "corruption",
                "journal",
                "large_values",
                "outbox",
                "sweep",
                "write_stall",
            ],
            &["bulk", "snapshot", "stepwise", "token_recovery", "trim"],
            &["deferred_exports", "open", "space_watch"],
            &["maintenance"],
            &["engine"],
        ],
    ),
    (
        NODE,
        &[
            &["metrics"],
            &["context"],
            &["membership"],
            &["replica"],
            &["coordinator"],
            &["services"],
            &["statements"],
            &["admin"],
            &["node"],
        ],
    ),
];

const NODE: &str = "crates/app/node";

/// The tests of every layer of the storage crate use this module, which is compiled only for tests.
const STORAGE_TEST_SUPPORT: &str = "use crate::engine::test_support::";

/// The re-exports of the node crate's root that are defined in `context`. Importing any other one,
/// `Node` above all, would bypass the layers.
const CONTEXT_EXPORTS: &[&str] = &[
    "Condition",
    "Identity",
    "InitialSuperuser",
    "Liveness",
    "NodeConfig",
    "World",
];

/// Reports the imports of a file that violate the layers of its crate.
pub fn check(place: &str, text: &str) -> Vec<Finding> {
    let Some((layers, own)) = layers_of(place) else {
        return Vec::new();
    };
    let level = |name: &str| layers.iter().position(|layer| layer.contains(&name));
    let is_service = place.starts_with(NODE) && own != "node" && !is_test_file(place);
    let mut findings = Vec::new();
    for import in crate_imports(text) {
        let used = import.name;
        if used != own && level(used) >= level(own) {
            let message =
                format!("`{own}` must not import from `{used}`, which is not a lower layer");
            findings.push(Finding::at(place, import.line, message));
        }
        // Indented imports belong to inline test modules, which may construct a `Node`.
        let is_reexport = !import.is_indented && used.starts_with(char::is_uppercase);
        if is_service && is_reexport && !CONTEXT_EXPORTS.contains(&used) {
            let message = format!("`{own}` must not import `{used}` from the crate root");
            findings.push(Finding::at(place, import.line, message));
        }
    }
    findings
}

/// A name that a file imports from the root of its crate: a top-level module or a re-export.
struct Import<'t> {
    name: &'t str,
    /// The first line of the `use` declaration, counted from one.
    line: usize,
    is_indented: bool,
}

/// Returns the imports of all `use crate::` declarations, which may list several names on several lines.
fn crate_imports(text: &str) -> Vec<Import<'_>> {
    let mut imports = Vec::new();
    let mut rest = text;
    for (index, line) in text.split_inclusive('\n').enumerate() {
        let code = line.trim_start();
        if code.starts_with("use crate::") && !code.starts_with(STORAGE_TEST_SUPPORT) {
            let tree = rest.split_once("use crate::").map_or("", |(_, tree)| tree);
            let tree = tree.split(';').next().unwrap_or(tree);
            // `make fmt` never nests braces.
            let paths = match tree.strip_prefix('{') {
                Some(list) => list.split(',').collect(),
                None => vec![tree],
            };
            let names = paths
                .into_iter()
                .filter_map(|path| path.trim().split([':', ' ', '}']).next());
            imports.extend(names.filter(|name| !name.is_empty()).map(|name| Import {
                name,
                line: index + 1,
                is_indented: line.starts_with(' '),
            }));
        }
        rest = rest.get(line.len()..).unwrap_or("");
    }
    imports
}

/// Returns whether a file is compiled only for tests, judging by its path.
pub(crate) fn is_test_file(place: &str) -> bool {
    place
        .split(['/', '.'])
        .any(|part| ["tests", "testing", "test_access"].contains(&part))
}

/// Returns the layers of a file's crate and the file's top-level module, if that is in a layer.
fn layers_of(place: &str) -> Option<(&'static [&'static [&'static str]], &str)> {
    let (layers, path) = MODULE_LAYERS.iter().find_map(|(folder, layers)| {
        let path = place.strip_prefix(folder)?.strip_prefix("/src/")?;
        Some((*layers, path))
    })?;
    let module = path.split(['/', '.']).next()?;
    let is_layered = layers.iter().any(|layer| layer.contains(&module));
    is_layered.then_some((layers, module))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(place: &str, import: &str) -> bool {
        !check(place, &format!("//! A file.\n\nuse crate::{import};\n")).is_empty()
    }

    #[test]
    fn modules_import_only_from_lower_layers() {
        let query = |file: &str| format!("crates/core/query/src/{file}");
        assert!(!refused(&query("expr/slots.rs"), "function::Function"));
        assert!(!refused(&query("expr.rs"), "expr::Slots"));
        assert!(!refused(&query("plan.rs"), "read::SelectPlan"));
        assert!(refused(&query("expr.rs"), "typing::Compiler"));
        assert!(refused(&query("read/execution.rs"), "write::ModifyPlan"));
        assert!(!refused("crates/core/cql/src/expr.rs", "typing::X"));
    }

    #[test]
    fn storage_state_does_not_import_the_work_on_it() {
        let file = "crates/io/storage/src/state.rs";
        assert!(!refused(file, "journal_state::Journals"));
        assert!(!refused(file, "engine::test_support::block_on"));
        assert!(refused(file, "journal::cursors"));
        assert!(refused(file, "engine::DiskEngine"));
    }

    #[test]
    fn every_name_of_a_grouped_import_is_checked() {
        let file = "crates/app/node/src/replica.rs";
        assert!(!refused(file, "{Condition, World}"));
        assert!(!refused(file, "context::{Node, services}"));
        assert!(refused(file, "{Condition, Node}"));
        assert!(refused(file, "{\n    Condition,\n    World, services,\n}"));
        assert!(refused(file, "{Node as Other, World}"));
    }

    #[test]
    fn node_services_import_neither_higher_layers_nor_node() {
        let node = |file: &str| format!("crates/app/node/src/{file}");
        assert!(!refused(
            &node("services/lwt.rs"),
            "coordinator::write_path::Writer"
        ));
        assert!(!refused(&node("services/lwt.rs"), "World"));
        assert!(!refused(&node("services/lwt/tests.rs"), "Node"));
        assert!(!refused(&node("node/startup.rs"), "Node"));
        assert!(refused(
            &node("replica.rs"),
            "coordinator::write_path::Writer"
        ));
        assert!(refused(&node("services/lwt.rs"), "Node"));
        assert!(refused(&node("admin/operations.rs"), "node::Node"));
        assert!(refused(&node("context.rs"), "LayoutChange"));
    }
}
