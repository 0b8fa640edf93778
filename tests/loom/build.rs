//! Copies items from the server's source into `OUT_DIR`, where each model includes them beside loom's atomic types.
//!
//! This relies on rustfmt: an item ends at the first closing brace with its own indentation.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

/// The items of one file that a model needs.
struct Excerpt {
    model: &'static str,
    /// The path below `crates/`.
    file: &'static str,
    /// The type of the items that are methods.
    owner: &'static str,
    /// A text that occurs only in the first line of each item.
    items: &'static [&'static str],
}

const EXCERPTS: [Excerpt; 8] = [
    Excerpt {
        model: "clock_dispute",
        file: "app/node/src/context/clocks.rs",
        owner: "Clock",
        items: &["fn is_disputed(", "fn set_disputed("],
    },
    Excerpt {
        model: "hybrid_clock",
        file: "core/coordinator/src/clock.rs",
        owner: "",
        items: &["struct HybridClock", "impl HybridClock"],
    },
    Excerpt {
        model: "intake",
        file: "io/commitlog/src/writer/intake.rs",
        owner: "",
        items: &[
            "const ITEM",
            "const CLOSED",
            "struct Intake",
            "impl<I> Intake",
            "fn count_of",
        ],
    },
    Excerpt {
        model: "request_slots",
        file: "app/node/src/services/request_monitor/slots.rs",
        owner: "SlotGuard<'_>",
        items: &[
            "struct Group",
            "struct Slot {",
            "struct SlotGuard",
            "impl Slot {",
            "fn publish(",
            "impl Drop for SlotGuard",
        ],
    },
    Excerpt {
        model: "table",
        file: "io/storage/src/table.rs",
        owner: "Table",
        items: &[
            "fn visible_version(",
            "fn publish_changes(",
            "fn mark_has_non_rows(",
            "fn read_only_rows<",
            "fn read_with_stable_non_rows<",
        ],
    },
    Excerpt {
        model: "task_group",
        file: "app/client/src/task_group.rs",
        owner: "",
        items: &[
            "const ROUNDS_MAX",
            "const IDLE",
            "const POLLING",
            "const WOKEN",
            "type Member",
            "struct GroupWaker",
            "impl Wake for GroupWaker",
            "async fn run(",
        ],
    },
    Excerpt {
        model: "thread_cache",
        file: "io/internode/src/thread_cache.rs",
        owner: "",
        items: &[
            "struct ThreadCache",
            "Default for ThreadCache",
            "Send> ThreadCache",
        ],
    },
    Excerpt {
        model: "when_woken",
        file: "io/net/src/when_woken.rs",
        owner: "",
        items: &["struct Signal", "impl Wake for Signal", "fn when_woken<"],
    },
];

fn main() -> Result<(), Box<dyn Error>> {
    let out = env::var("OUT_DIR")?;
    for excerpt in EXCERPTS {
        let path = Path::new("../../crates").join(excerpt.file);
        println!("cargo::rerun-if-changed={}", path.display());
        let source = fs::read_to_string(&path).map_err(|e| format!("{}: {e}", excerpt.file))?;
        let mut code = String::new();
        for marker in excerpt.items {
            let item = find_item(&source, marker)
                .ok_or_else(|| format!("{} has no item with '{marker}'", excerpt.file))?;
            if item.starts_with(' ') {
                code += &format!("impl {} {{\n{item}}}\n", excerpt.owner);
            } else {
                code += &item;
            }
        }
        fs::write(format!("{out}/{}.rs", excerpt.model), adapt(&code))?;
    }
    Ok(())
}

fn find_item(source: &str, marker: &str) -> Option<String> {
    let mut lines = source.lines().skip_while(|line| !line.contains(marker));
    let first = lines.next()?;
    let mut item = format!("{first}\n");
    if first.ends_with(';') {
        return Some(item);
    }
    let end = format!("{}}}", " ".repeat(first.len() - first.trim_start().len()));
    for line in lines {
        item += line;
        item.push('\n');
        if line == end {
            return Some(item);
        }
    }
    None
}

/// Passes each ordering through `crate::ordering`. Loom's constructors are not constant.
fn adapt(code: &str) -> String {
    let mut code = code
        .replace("Ordering::", "")
        .replace("const fn new", "fn new");
    for name in ["Relaxed", "Acquire", "Release", "AcqRel", "SeqCst"] {
        code = code.replace(name, &format!("crate::ordering(crate::Ordering::{name})"));
    }
    code
}
