//! Finds the unknown name that an error reports, and suggests a similar one from the schema.

use super::Diagnosis;
use crate::complete::{normalize_identifier, table_of};
use crate::habits::cql_type_for;
use crate::vocabulary::{FUNCTIONS, KEYSPACE_OPTIONS, TABLE_OPTIONS, TYPES, closest};
use quorate_client::ClusterView;
use quorate_cql::{quote_identifier, tokens};

/// A hint lists all valid names if there are at most this many.
const LISTED_MAX: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Keyspace,
    Table,
    Column,
    Type,
    Function,
    Option,
}

/// The server's messages, as the texts before and after the name.
const MESSAGES: [(&str, &str, Kind); 12] = [
    ("keyspace ", " does not exist", Kind::Keyspace),
    ("Keyspace '", "' does", Kind::Keyspace),
    ("table ", " does not exist", Kind::Table),
    ("Table '", "' does", Kind::Table),
    ("Table '", "' not found", Kind::Table),
    ("'", "' not found in keyspaces", Kind::Keyspace),
    ("'", "' not found in keyspace", Kind::Table),
    ("Undefined column name ", " in table", Kind::Column),
    ("Unknown type ", "", Kind::Type),
    ("Unknown function '", "'", Kind::Function),
    ("Unknown function ", " called", Kind::Function),
    ("Unknown property '", "'", Kind::Option),
];

/// Adds a position and a hint, if `message` is about an unknown name.
pub(super) fn explain(
    diagnosis: &mut Diagnosis,
    message: &str,
    cql: &str,
    view: &ClusterView,
    keyspace: Option<&str>,
) {
    let (named_keyspace, table) = table_of(cql).unwrap_or_default();
    if message.starts_with("No keyspace") {
        diagnosis.hint = in_other_keyspace(view, &table);
    }
    let Some((kind, name)) = unknown_name(message) else {
        return;
    };
    diagnosis.range = tokens(cql).map(|token| token.range).find(|range| {
        cql.get(range.clone())
            .is_some_and(|word| normalize_identifier(word) == name)
    });
    let keyspace = named_keyspace
        .as_deref()
        .or(keyspace)
        .and_then(|name| view.keyspaces.get(name));
    let keyspace = keyspace.iter();
    let candidates: Vec<&str> = match kind {
        Kind::Keyspace => view.keyspaces.keys().map(String::as_str).collect(),
        Kind::Table => keyspace
            .flat_map(|keyspace| keyspace.tables.keys())
            .map(String::as_str)
            .collect(),
        Kind::Column => keyspace
            .filter_map(|keyspace| keyspace.tables.get(&table))
            .flat_map(|table| &table.columns)
            .map(|column| column.name.as_str())
            .collect(),
        Kind::Type => keyspace
            .flat_map(|keyspace| keyspace.user_types.keys())
            .map(String::as_str)
            .chain(TYPES.split(' '))
            .collect(),
        Kind::Function => FUNCTIONS.split(' ').collect(),
        Kind::Option => TABLE_OPTIONS
            .split(' ')
            .chain(KEYSPACE_OPTIONS.split(' '))
            .collect(),
    };
    let quote = |name: &str| match kind {
        Kind::Keyspace | Kind::Table | Kind::Column => quote_identifier(name),
        Kind::Type | Kind::Function | Kind::Option => name.to_owned(),
    };
    let others = candidates
        .iter()
        .copied()
        .filter(|candidate| *candidate != name);
    diagnosis.hint = if kind == Kind::Type
        && let Some(equivalent) = cql_type_for(name)
    {
        Some(format!("Did you mean {equivalent}?"))
    } else if let Some(similar) = closest(name, others) {
        Some(format!("Did you mean {}?", quote(similar)))
    } else if kind == Kind::Table
        && let Some(hint) = in_other_keyspace(view, name)
    {
        Some(hint)
    } else if (1..=LISTED_MAX).contains(&candidates.len()) {
        let names: Vec<String> = candidates.into_iter().map(quote).collect();
        Some(format!("The choices are: {}.", names.join(", ")))
    } else {
        None
    };
}

fn unknown_name(message: &str) -> Option<(Kind, &str)> {
    MESSAGES.into_iter().find_map(|(before, after, kind)| {
        let rest = message.strip_prefix(before)?;
        let name = if after.is_empty() {
            rest
        } else {
            rest.split_once(after)?.0
        };
        Some((kind, name.rsplit('.').next()?.trim_matches('"')))
    })
}

fn in_other_keyspace(view: &ClusterView, table: &str) -> Option<String> {
    let keyspace = view
        .keyspaces
        .values()
        .find(|keyspace| keyspace.tables.contains_key(table))?;
    Some(format!(
        "Did you mean {}.{}?",
        quote_identifier(&keyspace.name),
        quote_identifier(table)
    ))
}
