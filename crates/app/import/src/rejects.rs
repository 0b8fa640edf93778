//! Lists the rows that could not be imported.

use crate::progress::Progress;
use anyhow::{Context, ensure};
use quorate_admin::terminal::printable;
use std::cell::Cell;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The number of rejected rows that are also shown on standard error.
const SHOWN_MAX: u64 = 10;

/// An append-only JSON Lines file, which is created for the first rejected row.
pub(crate) struct Rejects {
    pub(crate) path: PathBuf,
    count: Cell<u64>,
    limit: u64,
    progress: Rc<Progress>,
}

impl Rejects {
    pub(crate) fn new(checkpoint: &Path, limit: u64, progress: Rc<Progress>) -> Self {
        Self {
            path: checkpoint.with_added_extension("rejected.jsonl"),
            count: Cell::new(0),
            limit,
            progress,
        }
    }

    /// Returns the number of rows that this run has rejected.
    pub(crate) const fn count(&self) -> u64 {
        self.count.get()
    }

    /// Records a row. Fails if the file cannot be written, or if this run has rejected too many rows.
    pub(crate) fn add(&self, table: &str, key: &str, reason: &str) -> anyhow::Result<()> {
        self.count.update(|count| count + 1);
        if self.count.get() <= SHOWN_MAX {
            self.progress
                .note(&format!("Rejected a row of {table} where {key}: {reason}"));
        }
        let time = format!("{:.0}", jiff::Timestamp::now());
        let entry = serde_json::json!({"time": time, "table": table, "key": key, "reason": reason});
        let line = printable(&entry.to_string()) + "\n";
        let (path, limit) = (self.path.display(), self.limit);
        File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&self.path)
            .and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot record a rejected row of {table} in {path}"))?;
        ensure!(
            self.count.get() <= limit,
            "more than {limit} rows were rejected; correct the causes listed in {path}, or raise --max-rejected"
        );
        Ok(())
    }
}
