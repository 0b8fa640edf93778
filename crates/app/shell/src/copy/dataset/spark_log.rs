//! Leaves out the files that a Spark streaming job has written but not committed.
//!
//! The job's output directory has a log with a file `N` or `N.compact` for each batch. That file has a version line,
//! and then a JSON object for each data file.

use super::{Part, unescape};
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{self, Path};

const LOG_DIRECTORY: &str = "_spark_metadata";

/// Returns the parts that are committed or do not belong to a streaming job.
pub(super) fn committed(parts: Vec<Part>) -> io::Result<Vec<Part>> {
    let mut logs = HashMap::new();
    let mut kept = Vec::new();
    for part in parts {
        let path = path::absolute(&part.path)?;
        // Only `column=value` directories lie between a data file and the output directory.
        let output = path.ancestors().skip(1).find(|directory| {
            directory.join(LOG_DIRECTORY).is_dir() || !name_of(directory).contains('=')
        });
        if let Some(log) = output.map(|directory| directory.join(LOG_DIRECTORY))
            && log.is_dir()
        {
            if !logs.contains_key(&log) {
                let names = read_log(&log).map_err(|error| {
                    io::Error::other(format!(
                        "cannot read Spark's log '{}': {error}",
                        log.display()
                    ))
                })?;
                logs.insert(log.clone(), names);
            }
            if logs
                .get(&log)
                .is_some_and(|names| !names.contains(name_of(&path)))
            {
                continue;
            }
        }
        kept.push(part);
    }
    Ok(kept)
}

fn name_of(path: &Path) -> &str {
    path.file_name()
        .unwrap_or_default()
        .to_str()
        .unwrap_or_default()
}

/// Returns the names of the committed files. Each contains a UUID, and the directory may have been moved since.
fn read_log(log: &Path) -> io::Result<HashSet<String>> {
    let mut names = HashSet::new();
    for batch in fs::read_dir(log)? {
        let batch = batch?.path();
        if name_of(&batch)
            .trim_end_matches(".compact")
            .parse::<u64>()
            .is_err()
        {
            continue;
        }
        let mut lines = BufReader::new(File::open(batch)?).lines();
        if lines.next().transpose()?.as_deref() != Some("v1") {
            return Err(io::Error::other("its version is not v1"));
        }
        for line in lines {
            let entry: Value = serde_json::from_str(&line?)?;
            let url = entry
                .get("path")
                .and_then(Value::as_str)
                .ok_or_else(|| io::Error::other("an entry has no path"))?;
            names.insert(unescape(name_of(Path::new(url)))?);
        }
    }
    Ok(names)
}
