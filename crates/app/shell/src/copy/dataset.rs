//! Lists the files of a Parquet input: one file, or a directory of parts as Spark, DuckDB and pyarrow
//! write it. Subdirectories named `column=value` give that value to all rows below them.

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
    pub(super) constants: Vec<Constant>,
}

/// Returns the files at or below `path`, sorted by name so that a resumed load has the same order.
pub(super) fn list(path: &Path) -> io::Result<Vec<Part>> {
    let mut parts = Vec::new();
    visit(path, Vec::new(), &mut parts)?;
    if parts.is_empty() {
        return Err(io::Error::other("it is a directory without Parquet files"));
    }
    Ok(parts)
}

fn visit(path: &Path, constants: Vec<Constant>, parts: &mut Vec<Part>) -> io::Result<()> {
    let located = |error: io::Error| io::Error::other(format!("'{}': {error}", path.display()));
    let metadata = fs::metadata(path).map_err(located)?;
    if metadata.is_file() {
        parts.push(Part {
            path: path.to_owned(),
            bytes: metadata.len(),
            constants,
        });
        return Ok(());
    }
    if !metadata.is_dir() {
        return Err(located(io::Error::other(
            "Parquet cannot be read from a pipe or device",
        )));
    }
    let mut entries = fs::read_dir(path)
        .map_err(located)?
        .collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_cached_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        if TABLE_LOGS.contains(&name.as_str()) {
            return Err(io::Error::other(
                "it is a Delta Lake or Hudi table, whose files include deleted rows. Export the \
                 table as plain Parquet first.",
            ));
        }
        let mut constants = constants.clone();
        match name.split_once('=').filter(|_| entry.path().is_dir()) {
            Some((column, NULL_VALUE)) => constants.push((unescape(column)?, None)),
            Some((column, value)) => constants.push((unescape(column)?, Some(unescape(value)?))),
            None if name.starts_with(['.', '_']) => continue,
            None => {}
        }
        visit(&entry.path(), constants, parts)?;
    }
    Ok(())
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
