//! Answers the habits of psql, MySQL and cqlsh users: it translates their commands, and names the CQL way of the rest.

use crate::vocabulary::is_among;
use crate::words::unquoted;
use clap::error::{ContextKind, ErrorKind};
use quorate_cql::{TokenKind, tokens};

/// Rewrites a backslash command or MySQL's SHOW as a command or statement of this shell. Returns `None` for other text,
/// and for the backslash commands that have no other name. Unless `is_for_person`, `\d` and `\dt+` print what DESCRIBE does.
pub(crate) fn translate(
    command: &str,
    is_expanded: bool,
    is_timed: bool,
    is_for_person: bool,
) -> Result<Option<String>, String> {
    let (word, rest) = first_word(command);
    if word.eq_ignore_ascii_case("SHOW") {
        let (arguments, ending) = split_at_backslash(rest).unwrap_or((rest, ""));
        return Ok(show(arguments).map(|text| text + ending));
    }
    let Some(name) = word.strip_prefix('\\') else {
        return Ok(None);
    };
    match (name, rest) {
        ("echo", _) => return Ok(None),
        ("dt+", _) | ("d+", "") if is_for_person => return Ok(None),
        ("d", _) if is_for_person && !rest.is_empty() => return Ok(None),
        ("gset", _) => return Err("\\gset ends a statement, in place of the semicolon".to_owned()),
        // A CQL file must not be able to run programs.
        _ if name.starts_with('!') => return Err("\\! is available only at the prompt".to_owned()),
        _ => {}
    }
    if name.trim_end_matches('+') == "dt"
        && let Some(keyspace) = rest.strip_suffix(".*")
    {
        return Ok(show(&format!("TABLES FROM {keyspace}")));
    }
    let start = match (name.trim_end_matches('+'), rest) {
        ("q" | "quit", _) => "EXIT",
        ("?", "") => "HELP PSQL",
        ("?" | "h" | "help", _) => "HELP",
        ("l" | "list" | "dn", _) => "DESCRIBE KEYSPACES",
        ("d" | "dt", "") => "DESCRIBE TABLES",
        ("dT", "") => "DESCRIBE TYPES",
        ("dT", _) => "DESCRIBE TYPE",
        ("df", "") => "DESCRIBE FUNCTIONS",
        ("df", _) => "DESCRIBE FUNCTION",
        ("di", "") => "SELECT keyspace_name, table_name, index_name FROM system_schema.indexes",
        ("dv" | "dm", "") => {
            "SELECT keyspace_name, view_name, base_table_name FROM system_schema.views"
        }
        ("d" | "dt" | "di" | "dv" | "dm", _) => "DESCRIBE",
        ("du" | "dg", _) => "LIST ROLES",
        ("dp", _) => "LIST ALL PERMISSIONS",
        ("c" | "connect" | "conninfo", "") => "SHOW HOST",
        ("c" | "connect" | "u", _) => "USE",
        ("x", "") if !is_expanded => "EXPAND ON",
        ("x", "" | "auto") => return Ok(Some("EXPAND OFF".to_owned())),
        ("x", _) => "EXPAND",
        ("timing", "") if is_timed => "TIMING OFF",
        ("timing", "") => "TIMING ON",
        ("timing", _) => "TIMING",
        ("i" | "include", _) => "SOURCE",
        ("o", "") => "CAPTURE OFF",
        ("o", _) => "CAPTURE",
        ("e" | "edit", _) => "EDIT",
        ("s", _) => "HISTORY",
        ("P", _) => "PAGER",
        ("pset", _) if is_among(first_word(rest).0, "pager format") => "",
        ("copy", _) => "COPY",
        ("watch", _) => "WATCH",
        ("set", _) => "DEFINE",
        ("unset", _) => "UNDEFINE",
        _ => {
            return Err(format!(
                "{word:.40} is not a command of this shell. Type \\? for a list."
            ));
        }
    };
    Ok(Some(format!("{start} {rest}").trim().to_owned()))
}

/// Splits text into its first word and the rest, both trimmed.
pub(crate) fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn show(arguments: &str) -> Option<String> {
    let (object, rest) = first_word(arguments);
    let (second, name) = first_word(rest);
    let has_source = is_among(second, "FROM IN");
    Some(match object.to_ascii_uppercase().as_str() {
        "DATABASES" | "SCHEMAS" | "KEYSPACES" => format!("DESCRIBE KEYSPACES {rest}"),
        "TABLES" if has_source => format!(
            "SELECT table_name FROM system_schema.tables WHERE keyspace_name = {}",
            quorate_cql::quote_string(&crate::complete::normalize_identifier(name))
        ),
        "TABLES" | "TYPES" | "FUNCTIONS" => format!("DESCRIBE {arguments}"),
        "COLUMNS" | "FIELDS" | "INDEX" | "INDEXES" if has_source => {
            format!("DESCRIBE TABLE {name}")
        }
        "CREATE" if is_among(second, "DATABASE") => format!("DESCRIBE KEYSPACE {name}"),
        "CREATE" => format!("DESCRIBE {rest}"),
        "USERS" | "ROLES" => format!("LIST ROLES {rest}"),
        "GRANTS" if is_among(second, "FOR") => format!("LIST ALL PERMISSIONS OF {name}"),
        "GRANTS" => format!("LIST ALL PERMISSIONS {rest}"),
        "VARIABLES" if rest.is_empty() => "SELECT * FROM system_views.settings".to_owned(),
        _ => return None,
    })
}

/// Splits text before its last backslash outside of quotes and comments, as in `SELECT 1 \G`.
pub(crate) fn split_at_backslash(text: &str) -> Option<(&str, &str)> {
    if !text.contains('\\') {
        return None;
    }
    let backslash = tokens(text)
        .filter(|token| text.get(token.range.clone()) == Some("\\"))
        .last()?;
    let (before, command) = text.split_at_checked(backslash.range.start)?;
    Some((before.trim_end(), command.trim_end()))
}

/// Returns the text that `\echo` prints: its argument, without the quotes of the strings in it.
pub(crate) fn echo_text(argument: &str) -> String {
    let mut text = String::new();
    let mut copied = 0;
    for token in tokens(argument).filter(|token| token.kind == TokenKind::String) {
        let before = argument.get(copied..token.range.start).unwrap_or_default();
        let string = argument.get(token.range.clone()).unwrap_or_default();
        // A quote inside a word is an apostrophe.
        if string.starts_with('\'') && !before.ends_with(char::is_alphanumeric) {
            text.push_str(before);
            text.push_str(&unquoted(string, '\''));
            copied = token.range.end;
        }
    }
    text.push_str(argument.get(copied..).unwrap_or_default());
    text
}

/// Returns advice for SQL that is not CQL, given the words before a syntax error and those from the error on.
pub(crate) fn sql_hint(before: &[&str], rest: &[&str]) -> Option<&'static str> {
    let verb = before.first().or(rest.first())?.to_ascii_uppercase();
    let found = rest
        .first()
        .copied()
        .unwrap_or_default()
        .to_ascii_uppercase();
    let follows = |words: &str| before.last().is_some_and(|word| is_among(word, words));
    let had = |words: &str| before.iter().any(|word| is_among(word, words));
    let has = |words: &str| rest.iter().any(|word| is_among(word, words));
    Some(match (verb.as_str(), found.as_str()) {
        (_, "`") => "Quote names with double quotes.",
        (_, "‘" | "’" | "“" | "”") => "Replace typographic quotes with straight ones.",
        (_, "DATABASE") => "A database is called a keyspace. See HELP CREATE KEYSPACE.",
        ("START" | "COMMIT" | "ROLLBACK", _) | ("BEGIN", "" | "WORK") if before.len() < 2 => {
            "Each statement commits by itself. BEGIN TRANSACTION ... COMMIT TRANSACTION and BEGIN BATCH ... APPLY BATCH are single statements that group others. See HELP TRANSACTION."
        }
        ("BEGIN", _)
            if had("TRANSACTION") && (follows("TRANSACTION COMMIT") || found == "ROLLBACK") =>
        {
            "A transaction is one statement that ends with COMMIT TRANSACTION, and has no ROLLBACK. See HELP TRANSACTION."
        }
        ("SELECT", _) if has("JOIN") => {
            "CQL has no joins. Query each table, or store the data together in one."
        }
        (_, "SELECT") if follows("(") => "CQL has no subqueries. Run the inner query first.",
        ("BEGIN", "OR" | "ELSE") if had("TRANSACTION") && had("IF") => {
            "A transaction has no OR or ELSE. Run one transaction for each case. See HELP TRANSACTION."
        }
        (_, "OR") if had("WHERE") => "CQL has no OR. Use column IN (a, b), or run several queries.",
        (_, ">") if follows("<") && had("WHERE") => "Write != instead of <>.",
        (_, "NULL") if follows("IS") => "CQL cannot search for nulls.",
        ("SELECT", "OFFSET") => {
            "CQL has no OFFSET. Continue after the last key with WHERE, or use PAGING."
        }
        ("SELECT", "HAVING" | "UNION") => {
            "CQL has no HAVING or UNION. Filter or combine the rows in the application."
        }
        ("SELECT", "") if !had("FROM *") => {
            "To evaluate an expression without a table, add FROM system.local."
        }
        ("INSERT", "VALUES") if !had("(") => {
            "List the columns: INSERT INTO table (a, b) VALUES (1, 2)."
        }
        ("INSERT", ",") if follows(")") && had("VALUES") => {
            "An INSERT writes one row. For more, use BEGIN BATCH or COPY FROM."
        }
        ("INSERT", "ON" | "IGNORE") | ("REPLACE" | "UPSERT", _) => {
            "INSERT overwrites an existing row. To keep that row, add IF NOT EXISTS."
        }
        ("DELETE", "") if had("FROM") && !had("WHERE") => {
            "DELETE needs the key in WHERE. TRUNCATE removes all rows."
        }
        ("UPDATE", "") if had("SET") && !had("WHERE") => "UPDATE needs the primary key in WHERE.",
        ("CREATE" | "ALTER", "(") if follows("varchar char decimal numeric int bigint") => {
            "Types have no length or precision. Write text, int or decimal."
        }
        ("CREATE" | "ALTER", "AUTO_INCREMENT") => {
            "CQL has no sequences. Use a uuid column, and uuid() as its value."
        }
        ("CREATE" | "ALTER", "NOT" | "UNIQUE" | "DEFAULT" | "REFERENCES" | "CHECK")
            if had("( ADD") =>
        {
            "Columns have no defaults. Their only constraints are NOT NULL and CHECK, which come before PRIMARY KEY."
        }
        ("ALTER", _) if had("COLUMN") => "Omit the word COLUMN.",
        ("CREATE" | "ALTER", "IDENTIFIED") => "See HELP CREATE ROLE.",
        _ => return None,
    })
}

/// Returns the CQL type that replaces a type of SQL.
pub(crate) fn cql_type_for(name: &str) -> Option<&'static str> {
    Some(match name {
        "integer" => "int",
        "long" => "bigint",
        "bool" => "boolean",
        "string" | "char" | "jsonb" | "longtext" => "text",
        "datetime" | "timestamptz" => "timestamp",
        "numeric" | "money" => "decimal",
        "real" => "float",
        "bytea" | "binary" => "blob",
        "serial" | "bigserial" => "uuid",
        _ => return None,
    })
}

/// Returns a message for an option of cqlsh, psql or MySQL that `quorate shell` does not have.
pub fn option_equivalent(error: &clap::Error, words: &[String]) -> Option<String> {
    // Printing the help would let a script succeed without running anything.
    let mut from_flag = words.iter().skip_while(|word| *word != "-h");
    if error.kind() == ErrorKind::DisplayHelp
        && from_flag.nth(1).is_some_and(|next| !next.starts_with('-'))
    {
        return Some("-h prints the help; use --host HOST".to_owned());
    }
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let option = error.get(ContextKind::InvalidArg)?.to_string();
    let advice = match option.as_str() {
        "--ssl" | "--tls" | "--ssl-ca" | "--ssl-mode" => {
            "use --tls-ca FILE, with the certificate of the cluster's CA"
        }
        "-c" | "--command" => "use -e STATEMENTS",
        "-d" | "-D" | "--dbname" | "--database" => "use -k KEYSPACE",
        "-U" | "--user" => "use -u ROLE",
        "-P" | "--port" => "use --host HOST:PORT",
        "-v" | "--set" | "--variable" => "use --define NAME=VALUE",
        "--csv" | "--json" => "use --format csv or --format json",
        "--color" => "color is on by default on a terminal, and -C turns it off",
        "--credentials" => "name the file in a cqlshrc, and use --cqlshrc FILE",
        _ => return None,
    };
    Some(format!("the shell has no option {option}; {advice}"))
}
