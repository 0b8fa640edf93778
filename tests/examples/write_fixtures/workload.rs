//! Selects the statements of `workload.cql` that apply to a fixture.

use anyhow::{Context, bail};
use std::path::Path;

/// A logged batch that its coordinator abandons. Its write to `emptied` precedes the TRUNCATE of that table.
pub(crate) const BATCH: &str = "BEGIN BATCH USING TIMESTAMP 1700000000000000 \
    INSERT INTO shop.batched (k, v) VALUES (1, 'from the batch log'); \
    INSERT INTO shop.batched (k, v) VALUES (2, 'from the batch log'); \
    INSERT INTO shop.emptied (k, v) VALUES (4, 'logged before TRUNCATE'); \
    APPLY BATCH";
/// A value in [`BATCH`].
pub(crate) const BATCH_MARKER: &str = "from the batch log";
/// A value in the last write of the script.
pub(crate) const LAST_WRITE_MARKER: &str = "the last write";

/// 47 years: no tombstone is purged, and no hint or batch expires, while the fixtures are in use.
const GC_GRACE: &str = "gc_grace_seconds = 1500000000";

/// Returns the statements of a section for a release of `level` (0 for the legacy format) on `nodes` nodes.
pub(crate) fn section(name: &str, level: u32, nodes: u8) -> anyhow::Result<Vec<String>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/write_fixtures/workload.cql");
    let script = std::fs::read_to_string(path)?;
    let mut statements = Vec::new();
    let mut is_selected = false;
    for line in script.lines() {
        if let Some(heading) = line.strip_prefix("-- [") {
            let (section, condition) = heading.split_once(']').context("unclosed heading")?;
            let applies = match condition.trim().split_once(' ') {
                None => true,
                Some(("from-level", first)) => level >= first.parse()?,
                Some(("only-level", only)) => level == only.parse::<u32>()?,
                Some(_) => bail!("unknown condition: {line}"),
            };
            is_selected = section == name && applies;
        } else if is_selected && !line.is_empty() && !line.starts_with("--") {
            let line = line.replace("$NODES", &nodes.to_string());
            statements.push(line.replace("$GC_GRACE", GC_GRACE));
        }
    }
    Ok(statements)
}
