//! Lists the rows that could not be imported.

use crate::progress::Progress;
use anyhow::{Context, ensure};
use quorate_cli::terminal::printable;
use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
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
        open(&self.path)
            .and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot record a rejected row of {table} in {path}"))?;
        ensure!(
            self.count.get() <= limit,
            "more than {limit} rows were rejected; correct the causes listed in {path}, or raise --max-rejected"
        );
        Ok(())
    }
}

/// Opens the list for appending. The user has not chosen its name, so an existing file may be unrelated.
fn open(path: &Path) -> io::Result<File> {
    if let Ok(existing) = path.symlink_metadata()
        && !(existing.is_file() && is_list(path)?)
    {
        return Err(io::Error::other(
            "the file exists and is not a list of rejected rows; move it away",
        ));
    }
    File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
}

fn is_list(path: &Path) -> io::Result<bool> {
    let Some(line) = BufReader::new(File::open(path)?).split(b'\n').next() else {
        return Ok(true);
    };
    let entry: serde_json::Value = serde_json::from_slice(&line?).unwrap_or_default();
    Ok(["table", "key", "reason"]
        .iter()
        .all(|key| entry.get(key).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_list_of_rejected_rows_is_appended_to() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("list");
        std::fs::write(&path, r#"{"table":"t","key":"k","reason":"r"}"#).unwrap();
        open(&path).unwrap();
        std::fs::write(&path, "notes").unwrap();
        assert!(open(&path).unwrap_err().to_string().contains("not a list"));
    }
}
