//! Formats the result of DESCRIBE: CREATE statements, lists of names, or cluster information.

mod summary;

pub(crate) use summary::summarize_table;

use crate::format::width;
use quorate_client::Row;
use std::collections::BTreeMap;
use std::io;
use std::io::Write;

/// The output width if the terminal's width is unknown.
const COLUMNS: usize = 80;

/// Writes the result of a DESCRIBE. The result's columns identify the kind of DESCRIBE.
pub(crate) fn write_description(
    out: &mut dyn Write,
    rows: &[Row],
    columns: Option<usize>,
) -> io::Result<()> {
    let columns = columns.unwrap_or(COLUMNS);
    let Some(first) = rows.first() else {
        return writeln!(out, "\n<empty>\n");
    };
    if has(first, "create_statement") {
        for row in rows {
            writeln!(out, "\n{}", text(row, "create_statement"))?;
        }
        return writeln!(out);
    }
    if has(first, "cluster") {
        writeln!(out, "\nCluster: {}", text(first, "cluster"))?;
        writeln!(out, "Partitioner: {}", text(first, "partitioner"))?;
        return writeln!(out, "Snitch: {}\n", text(first, "snitch"));
    }
    if text(first, "type") == "keyspace" {
        let names: Vec<String> = rows.iter().map(|row| text(row, "name")).collect();
        writeln!(out)?;
        write_names(out, &names, columns)?;
        return writeln!(out);
    }
    let mut by_keyspace: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in rows {
        let names = by_keyspace.entry(text(row, "keyspace_name")).or_default();
        names.push(text(row, "name"));
    }
    for (keyspace, names) in by_keyspace {
        let title = format!("Keyspace {keyspace}");
        writeln!(out, "\n{title}\n{}", "-".repeat(width(&title)))?;
        write_names(out, &names, columns)?;
    }
    writeln!(out)
}

fn has(row: &Row, column: &str) -> bool {
    row.text(column).is_ok()
}

fn text(row: &Row, column: &str) -> String {
    row.text(column).ok().flatten().unwrap_or_default()
}

/// Writes names in columns, filling each column from top to bottom.
fn write_names(out: &mut dyn Write, names: &[String], columns: usize) -> io::Result<()> {
    let widest = names.iter().map(|name| width(name)).max().unwrap_or(0) + 2;
    let per_line = (columns / widest).clamp(1, names.len().max(1));
    let lines = names.len().div_ceil(per_line);
    for line in 0..lines {
        let of_line = names.iter().skip(line).step_by(lines);
        let padded: Vec<String> = of_line
            .map(|name| format!("{name}{}", " ".repeat(widest - width(name))))
            .collect();
        writeln!(out, "{}", padded.concat().trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_client::ColumnSpec;
    use quorate_value::Scalar;
    use std::sync::Arc;

    fn describe(columns: &[&str], rows: &[&[&str]]) -> String {
        let specs: Arc<[ColumnSpec]> = columns
            .iter()
            .map(|name| ColumnSpec {
                keyspace: "system".to_owned(),
                table: "describe".to_owned(),
                name: (*name).to_owned(),
                cql_type: Scalar::Text.into(),
            })
            .collect();
        let rows: Vec<Row> = rows
            .iter()
            .map(|values| {
                let values = values.iter().map(|value| (*value).into()).collect();
                Row::new(Arc::clone(&specs), values)
            })
            .collect();
        let mut out = Vec::new();
        write_description(&mut out, &rows, Some(20)).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn describe_prints_create_statements() {
        assert_eq!(
            describe(
                &["keyspace_name", "type", "name", "create_statement"],
                &[
                    &["ks", "keyspace", "ks", "CREATE KEYSPACE ks;"],
                    &["ks", "table", "t", "CREATE TABLE ks.t (\n    k int\n);"],
                ]
            ),
            "\nCREATE KEYSPACE ks;\n\nCREATE TABLE ks.t (\n    k int\n);\n\n"
        );
    }

    #[test]
    fn describe_lists_names_in_columns() {
        let columns = ["keyspace_name", "type", "name"];
        let keyspaces: Vec<[&str; 3]> = ["alpha", "beta", "gamma"]
            .map(|name| [name, "keyspace", name])
            .to_vec();
        let keyspaces: Vec<&[&str]> = keyspaces.iter().map(|row| &row[..]).collect();
        assert_eq!(describe(&columns, &keyspaces), "\nalpha  gamma\nbeta\n\n");
        assert_eq!(
            describe(&columns, &[&["ks", "table", "t"], &["other", "table", "u"]]),
            "\nKeyspace ks\n-----------\nt\n\nKeyspace other\n--------------\nu\n\n"
        );
        assert_eq!(describe(&columns, &[]), "\n<empty>\n\n");
    }

    #[test]
    fn describe_cluster_prints_name_partitioner_and_snitch() {
        assert_eq!(
            describe(
                &["cluster", "partitioner", "snitch"],
                &[&["demo", "Murmur3Partitioner", "Simple"]]
            ),
            "\nCluster: demo\nPartitioner: Murmur3Partitioner\nSnitch: Simple\n\n"
        );
    }
}
