//! Derives the access that a program needs, and the audit record that it must leave, from its command line.

use crate::operation::Demand;
use quorate_types::Permission;

/// Returns `None` if the command need not send a request to the cell's cluster.
pub(super) fn demand_of(line: &str) -> Option<Demand> {
    let has = |expected: &str| line.split(' ').any(|word| word == expected);
    let word_after = |marker: &str| {
        let (_, rest) = line.split_once(marker)?;
        rest.split(' ').next()
    };
    let (subject, permissions): (String, &'static [Permission]) = match line.split(' ').next()? {
        // These are authorized and audited as changes of their table.
        "admin" if has("consumers") && !has("list") => {
            (line.split(' ').nth(3)?.to_owned(), &[Permission::Alter])
        }
        "admin" => ("admin".to_owned(), Demand::PRIVILEGED),
        "changes" => (word_after("changes ")?.to_owned(), &[Permission::Select]),
        "shell" if has("TO") => (word_after("COPY ")?.to_owned(), &[Permission::Select]),
        "shell" => (word_after("COPY ")?.to_owned(), &[Permission::Modify]),
        "import" if has("--check") || has("--to-backup") => return None,
        "import" if has("--schema-only") => ("schema".to_owned(), Demand::PRIVILEGED),
        "import" => {
            let table = if line.contains("--exclude t") {
                "c"
            } else {
                "t"
            };
            let keyspace = word_after("--keyspace ")?;
            (format!("{keyspace}.{table}"), Demand::PRIVILEGED)
        }
        _ => return None,
    };
    Some(Demand {
        subject: Some(subject),
        permissions,
    })
}
