//! Lists the files of an input: one file, a list of patterns, or a directory of parts as Spark, DuckDB and
//! pyarrow write it. Subdirectories named `column=value` give that value to all rows below them.

mod spark_log;

use super::wildcard::{self, WILDCARDS};
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The directory name for a null value.
const NULL_VALUE: &str = "__HIVE_DEFAULT_PARTITION__";

/// The logs of table formats whose directories also hold deleted and outdated rows.
const TABLE_LOGS: [&str; 2] = ["_delta_log", ".hoodie"];

/// A column name and its value, from the name of a directory.
pub(super) type Constant = (String, Option<String>);

/// One file of the input.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    /// The values of the directories that the search has found. Each must belong to a column.
    pub(super) constants: Vec<Constant>,
    /// The values of all directories in the path, outermost first. Some may be unrelated to the table.
    pub(super) path_constants: Vec<Constant>,
    pub(super) is_from_pattern: bool,
}

/// Returns whether a name is a pattern or a list. The name of an existing file is neither.
pub(super) fn is_pattern(path: &Path) -> bool {
    let text = path.to_string_lossy();
    (text.contains(WILDCARDS) || text.contains(',')) && !path.exists()
}

/// Returns the files that `path` stands for. The matches of a pattern and the files of a directory are
/// sorted by name, so that a resumed load has the same order.
pub(super) fn list(path: &Path) -> io::Result<Vec<Part>> {
    let mut parts = Vec::new();
    if is_pattern(path) {
        for item in path.to_string_lossy().split(',') {
            expand(item.trim(), &mut parts)?;
        }
        // A file that two patterns match would be added to counters twice.
        let mut paths = HashSet::new();
        parts.retain(|part| {
            paths.insert(fs::canonicalize(&part.path).unwrap_or_else(|_| part.path.clone()))
        });
        for part in &mut parts {
            part.is_from_pattern = true;
        }
    } else {
        visit(path, Vec::new(), &mut parts)?;
    }
    if !path.is_file() {
        parts = spark_log::committed(parts)?;
    }
    if parts.is_empty() {
        return Err(io::Error::other("it is a directory without data files"));
    }
    Ok(parts)
}

fn expand(pattern: &str, parts: &mut Vec<Part>) -> io::Result<()> {
    let path = Path::new(pattern);
    if !is_pattern(path) {
        return visit(path, Vec::new(), parts);
    }
    let names: Vec<&str> = path.iter().filter_map(|name| name.to_str()).collect();
    let count_before = parts.len();
    visit_matches(Path::new(""), &names, Vec::new(), parts)?;
    if parts.len() == count_before {
        return Err(io::Error::other(format!(
            "no data file matches '{pattern}'"
        )));
    }
    Ok(())
}

/// Adds the files below `path` that match the remaining `names` of a pattern.
fn visit_matches(
    path: &Path,
    names: &[&str],
    constants: Vec<Constant>,
    parts: &mut Vec<Part>,
) -> io::Result<()> {
    let (name, rest) = match names {
        [] | ["**"] if path.exists() => return visit(path, constants, parts),
        [name, rest @ ..] if path.join(".").is_dir() => (*name, rest),
        _ => return Ok(()),
    };
    if !name.contains(WILDCARDS) {
        if name.contains('=') {
            check_no_table_log(path)?;
        }
        return visit_matches(&path.join(name), rest, constants, parts);
    }
    if name == "**" {
        visit_matches(path, rest, constants.clone(), parts)?;
    }
    for entry in entries(path)? {
        let entry_name = entry.file_name().unwrap_or_default().to_string_lossy();
        let mut constants = constants.clone();
        if wildcard::matches(name, &entry_name) && enter(&entry, &mut constants)? {
            // Links can form cycles, so `**` does not descend below one.
            let descends = name == "**" && !entry.is_symlink();
            visit_matches(
                &entry,
                if descends { names } else { rest },
                constants,
                parts,
            )?;
        }
    }
    Ok(())
}

fn visit(path: &Path, constants: Vec<Constant>, parts: &mut Vec<Part>) -> io::Result<()> {
    let located = |error: io::Error| io::Error::other(format!("'{}': {error}", path.display()));
    let metadata = fs::metadata(path).map_err(located)?;
    if metadata.is_file() {
        parts.push(Part {
            path: path.to_owned(),
            bytes: metadata.len(),
            constants,
            path_constants: constants_in(path),
            is_from_pattern: false,
        });
        return Ok(());
    }
    if !metadata.is_dir() {
        return Err(located(io::Error::other(
            "Parquet, or one of several files, cannot be read from a pipe or device",
        )));
    }
    for entry in entries(path)? {
        let mut constants = constants.clone();
        if enter(&entry, &mut constants)? {
            visit(&entry, constants, parts)?;
        }
    }
    Ok(())
}

fn constants_in(file: &Path) -> Vec<Constant> {
    let mut names = Vec::new();
    for name in file.parent().into_iter().flatten() {
        if name == ".." {
            names.pop();
        } else {
            names.push(name);
        }
    }
    names
        .into_iter()
        .filter_map(|name| {
            let (column, value) = name.to_str()?.split_once('=')?;
            constant(column, value).ok()
        })
        .collect()
}

fn constant(column: &str, value: &str) -> io::Result<Constant> {
    let value = (value != NULL_VALUE).then(|| unescape(value)).transpose()?;
    Ok((unescape(column)?, value))
}

fn check_no_table_log(directory: &Path) -> io::Result<()> {
    if TABLE_LOGS.iter().any(|log| directory.join(log).exists()) {
        return Err(io::Error::other(
            "it is a Delta Lake or Hudi table, whose files include deleted rows. Export the \
             table as plain Parquet first.",
        ));
    }
    Ok(())
}

/// Returns the entries of a directory, sorted by name.
fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    check_no_table_log(directory)?;
    let mut paths = fs::read_dir(directory.join("."))
        .map_err(|error| io::Error::other(format!("'{}': {error}", directory.display())))?
        .map(|entry| Ok(directory.join(entry?.file_name())))
        .collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Adds the value in the name of a directory. Returns false if the entry holds no data.
fn enter(path: &Path, constants: &mut Vec<Constant>) -> io::Result<bool> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if let Some((column, value)) = name.split_once('=')
        && path.is_dir()
    {
        constants.push(constant(column, value)?);
        return Ok(true);
    }
    let is_from_import =
        name.starts_with("import_") && name.split('.').any(|part| matches!(part, "err" | "resume"));
    Ok(!(name.starts_with(['.', '_']) || is_from_import))
}

/// Decodes `%XX` escapes.
fn unescape(text: &str) -> io::Result<String> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        let escape = piece.split_at_checked(2);
        let escape = escape.and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'%', piece));
        bytes.push(byte);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes)
        .map_err(|_| io::Error::other(format!("the directory name '{text}' does not encode UTF-8")))
}
