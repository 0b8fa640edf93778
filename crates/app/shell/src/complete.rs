//! Tab completion of keywords, shell commands and names from the current schema.
//!
//! `Cursor` tokenizes the statement being typed, and `Finder` collects candidates from the preceding
//! tokens. For CQL, the parser decides what may come next.

mod statement;

use crate::command::COMMAND_WORDS;
use crate::copy::{Direction, option_names};
use crate::format::OutputFormat;
use crate::help::topics;
use crate::script::{UnitKind, units};
use crate::vocabulary::is_among;
use quorate_client::{ClusterView, ConsistencyLevel, KeyspaceView, TableView};
use quorate_cql::{Token, TokenKind, Unterminated, quote_identifier, tokenize};

/// The completions at the cursor.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Completion {
    /// The byte offset at which the replaced text begins.
    pub(crate) start: usize,
    /// Keywords and names. The editor appends a space to each, unless it ends with a dot or an opening bracket.
    pub(crate) candidates: Vec<String>,
    /// Whether the cursor is in a file name.
    pub(crate) is_file: bool,
}

/// Returns the completions at byte offset `position` of `line`.
pub(crate) fn complete(
    line: &str,
    position: usize,
    view: &ClusterView,
    keyspace: Option<&str>,
) -> Completion {
    let cursor = Cursor::new(line, position);
    let Some(cursor) = cursor else {
        return Completion::default();
    };
    if cursor.is_in_string
        && ["SOURCE", "CAPTURE", "COPY", "EDIT", "RECEIPT"]
            .iter()
            .any(|word| cursor.first_is(word))
    {
        return Completion {
            start: position,
            candidates: Vec::new(),
            is_file: true,
        };
    }
    let mut finder = Finder {
        cursor: &cursor,
        view,
        keyspace,
        candidates: Vec::new(),
    };
    finder.find();
    let mut candidates = finder.candidates;
    candidates.sort_unstable();
    candidates.dedup();
    Completion {
        start: cursor.start,
        candidates,
        is_file: false,
    }
}

/// The tokens of the statement or command that contains the cursor.
struct Cursor<'l> {
    /// Words and symbols before the one that is being typed.
    before: Vec<&'l str>,
    /// All tokens, including those after the cursor.
    all: Vec<&'l str>,
    /// The text of `before`.
    text_before: &'l str,
    /// The typed part of the word at the cursor.
    prefix: &'l str,
    start: usize,
    is_in_string: bool,
}

impl<'l> Cursor<'l> {
    fn new(line: &'l str, position: usize) -> Option<Self> {
        let text = line.get(..position)?;
        let begin = unit_start(text);
        let slices = |part: &'l str| -> Vec<(Token, &'l str)> {
            tokenize(part)
                .into_iter()
                .filter(|token| token.kind != TokenKind::Comment)
                .filter_map(|token| part.get(token.range.clone()).map(|piece| (token, piece)))
                .collect()
        };
        let typed = text.get(begin..)?;
        let mut tokens = slices(typed);
        let mut prefix = "";
        let mut is_in_string = false;
        if let Some((token, piece)) = tokens.last() {
            let touches = token.range.end == typed.len();
            match token.kind {
                TokenKind::Unterminated(Unterminated::QuotedIdentifier) => prefix = piece,
                TokenKind::Unterminated(Unterminated::Comment) => return None,
                TokenKind::Unterminated(_) => {
                    is_in_string = true;
                    prefix = piece;
                }
                TokenKind::ReservedKeyword
                | TokenKind::Keyword
                | TokenKind::Identifier
                | TokenKind::Boolean
                    if touches =>
                {
                    prefix = piece;
                }
                _ => {}
            }
        }
        if !prefix.is_empty() {
            tokens.pop();
        }
        Some(Self {
            before: tokens.into_iter().map(|(_, piece)| piece).collect(),
            all: slices(line.get(begin..)?)
                .into_iter()
                .map(|(_, piece)| piece)
                .collect(),
            text_before: typed.strip_suffix(prefix)?,
            start: position - prefix.len(),
            prefix,
            is_in_string,
        })
    }

    fn first_is(&self, word: &str) -> bool {
        self.before
            .first()
            .is_some_and(|first| first.eq_ignore_ascii_case(word))
    }

    /// Returns the previous word in upper case.
    fn last(&self) -> String {
        self.before
            .last()
            .map_or_default(|word| word.to_ascii_uppercase())
    }

    fn has(&self, word: &str) -> bool {
        self.before
            .iter()
            .any(|piece| piece.eq_ignore_ascii_case(word))
    }

    /// Returns whether the user types keywords in lower case.
    fn is_lower(&self) -> bool {
        let typed = if self.prefix.is_empty() {
            self.before.first().copied().unwrap_or_default()
        } else {
            self.prefix
        };
        typed.bytes().any(|byte| byte.is_ascii_lowercase())
    }

    /// Returns the statement's table: the last one named before the cursor, or else the first one after
    /// it.
    fn table(&self) -> Option<(Option<String>, String)> {
        let introducers = match self.all.first() {
            Some(verb) if is_among(verb, "COPY") => "COPY",
            Some(verb) if is_among(verb, "DESC DESCRIBE") => "DESC DESCRIBE TABLE",
            _ => "FROM INTO UPDATE TABLE TRUNCATE ON",
        };
        let names_table = |word: &&str| is_among(word, introducers);
        let mut position = self
            .before
            .iter()
            .rposition(names_table)
            .or_else(|| self.all.iter().position(names_table))?;
        while self
            .all
            .get(position + 1)
            .is_some_and(|word| is_among(word, "IF NOT EXISTS"))
        {
            position += 1;
        }
        let first = self.all.get(position + 1)?;
        match (self.all.get(position + 2), self.all.get(position + 3)) {
            (Some(&"."), Some(table)) => Some((
                Some(normalize_identifier(first)),
                normalize_identifier(table),
            )),
            _ => Some((None, normalize_identifier(first))),
        }
    }
}

/// Returns the keyspace, if it is given, and the name of the last table in a statement.
pub(crate) fn table_of(cql: &str) -> Option<(Option<String>, String)> {
    Cursor::new(cql, cql.len())?.table()
}

/// Returns the start offset of the statement or command in which `text` ends.
fn unit_start(text: &str) -> usize {
    let Some(last) = units(text).last() else {
        return 0;
    };
    let after = text.get(last.range.end..).unwrap_or_default();
    let is_open = match last.kind {
        UnitKind::Statement => !last.is_complete,
        UnitKind::Command => !last.is_complete || !after.contains([';', '\n']),
    };
    if is_open {
        last.range.start
    } else {
        last.end.max(last.range.end)
    }
}

/// Normalizes an identifier: unquotes it if it is quoted, and converts it to lower case otherwise.
pub(crate) fn normalize_identifier(name: &str) -> String {
    match name.strip_prefix('"') {
        Some(quoted) => quoted.trim_end_matches('"').replace("\"\"", "\""),
        None => name.to_lowercase(),
    }
}

/// Collects candidates.
struct Finder<'f> {
    cursor: &'f Cursor<'f>,
    view: &'f ClusterView,
    keyspace: Option<&'f str>,
    candidates: Vec<String>,
}

impl<'f> Finder<'f> {
    fn find(&mut self) {
        let Some(first) = self.cursor.before.first() else {
            self.statement();
            self.words(COMMAND_WORDS.into_iter().filter(|word| *word != "?"));
            return;
        };
        match first.to_ascii_uppercase().as_str() {
            "CONSISTENCY" => self.words(ConsistencyLevel::EVERY.map(ConsistencyLevel::name)),
            "SERIAL" if self.cursor.before.len() == 1 => self.words(["CONSISTENCY"]),
            "SERIAL" => self.words(["LOCAL_SERIAL", "SERIAL"]),
            "TRACING" | "EXPAND" | "PAGING" | "PAGER" | "TIMING" => self.words(["OFF", "ON"]),
            "RECEIPT" if self.cursor.before.len() == 1 => self.words(["LOG", "OFF", "ON"]),
            "SESSION" => self.words(["OFF", "ON", "TOKEN"]),
            "FORMAT" => self.words(OutputFormat::EVERY.map(OutputFormat::name)),
            "SHOW" => self.words(["HOST", "REPLICAS", "SESSION", "VERSION"]),
            "HELP" => self.words(topics()),
            "CAPTURE" | "RECEIPT" | "STALENESS" => self.words(["OFF"]),
            "\\" => match self.cursor.before.get(1) {
                Some(&("c" | "u")) => self.keyspaces(),
                Some(&("d" | "dt")) => self.tables(),
                _ => {}
            },
            "COPY" => self.copy(),
            _ => self.statement(),
        }
    }

    fn copy(&mut self) {
        let direction = if self.cursor.has("TO") {
            Direction::To
        } else {
            Direction::From
        };
        match self.cursor.last().as_str() {
            "COPY" | "." => self.tables(),
            "FROM" => self.words(["STDIN"]),
            "TO" => self.words(["STDOUT"]),
            "WITH" | "AND" => self.words(option_names(direction)),
            _ if self.cursor.has("WITH") => self.words(["AND", "FALSE", "TRUE"]),
            "(" | "," => self.columns(),
            _ if self.cursor.has("FROM") || self.cursor.has("TO") => self.words(["WITH"]),
            _ => self.words(["FROM", "TO"]),
        }
    }

    fn keyspaces(&mut self) {
        for keyspace in self.view.keyspaces.keys() {
            self.name(keyspace, "");
        }
    }

    /// Returns the keyspace before the dot at the cursor, or else the current one.
    fn scope(&self) -> Option<&'f KeyspaceView> {
        match self.cursor.before.as_slice() {
            [.., keyspace, "."] => self.view.keyspaces.get(&normalize_identifier(keyspace)),
            _ => self.view.keyspaces.get(self.keyspace?),
        }
    }

    fn keyspace_prefixes(&mut self) {
        if self.cursor.last() != "." {
            for keyspace in self.view.keyspaces.keys() {
                self.name(keyspace, ".");
            }
        }
    }

    fn types(&mut self) {
        for name in self
            .scope()
            .iter()
            .flat_map(|keyspace| keyspace.user_types.keys())
        {
            // These names are already quoted for CQL.
            self.verbatim(name.clone());
        }
        // A column can only have a type of its own keyspace.
        if !self.cursor.has("TABLE") {
            self.keyspace_prefixes();
        }
    }

    fn tables(&mut self) {
        for table in self
            .scope()
            .iter()
            .flat_map(|keyspace| keyspace.tables.keys())
        {
            self.name(table, "");
        }
        self.keyspace_prefixes();
    }

    /// Offers a text in its own case.
    fn verbatim(&mut self, text: String) {
        if text
            .to_lowercase()
            .starts_with(&self.cursor.prefix.to_lowercase())
        {
            self.candidates.push(text);
        }
    }

    fn columns(&mut self) {
        let view = self.view;
        let tables: Vec<&TableView> = match self.cursor.table() {
            Some((keyspace, table)) => {
                let keyspace = keyspace.as_deref().or(self.keyspace);
                let table = keyspace.and_then(|keyspace| view.table(keyspace, &table));
                table.into_iter().collect()
            }
            None if self.cursor.has("SELECT") => self.possible_tables(),
            None => Vec::new(),
        };
        for column in tables.into_iter().flat_map(|table| &table.columns) {
            self.name(&column.name, "");
        }
    }

    /// Returns the tables that a FROM clause is likely to name: those of the current keyspace, or else all user tables.
    fn possible_tables(&self) -> Vec<&'f TableView> {
        self.view
            .keyspaces
            .values()
            .filter(|keyspace| match self.keyspace {
                Some(current) => keyspace.name == current,
                None => keyspace.name != "system" && !keyspace.name.starts_with("system_"),
            })
            .flat_map(|keyspace| keyspace.tables.values())
            .collect()
    }

    fn name(&mut self, name: &str, suffix: &str) {
        let quoted = quote_identifier(name);
        let prefix = self.cursor.prefix;
        let fits = quoted.starts_with(prefix)
            || (!prefix.starts_with('"') && quoted.starts_with(&prefix.to_lowercase()));
        if fits {
            self.candidates.push(format!("{quoted}{suffix}"));
        }
    }

    fn words<'w>(&mut self, words: impl IntoIterator<Item = &'w str>) {
        let prefix = self.cursor.prefix.to_ascii_uppercase();
        let is_lower = self.cursor.is_lower();
        for word in words {
            if word.to_ascii_uppercase().starts_with(&prefix) {
                self.candidates.push(if is_lower {
                    word.to_lowercase()
                } else {
                    word.to_owned()
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_client::{ColumnKind, ColumnView};
    use quorate_value::Scalar;
    use std::collections::BTreeMap;
    use uuid::Uuid;

    fn view() -> ClusterView {
        let mut view = ClusterView::default();
        let column = |name: &str| ColumnView {
            name: name.to_owned(),
            type_name: "int".to_owned(),
            cql_type: Some(Scalar::Int.into()),
            kind: ColumnKind::Regular,
        };
        let table = |name: &str| TableView {
            name: name.to_owned(),
            id: Uuid::nil(),
            columns: vec![column("user"), column("Item"), column("count")],
        };
        let tables = ["carts", "wishes"].map(|name| (name.to_owned(), table(name)));
        for name in ["shop", "store"] {
            view.keyspaces.insert(
                name.to_owned(),
                KeyspaceView {
                    name: name.to_owned(),
                    replication: BTreeMap::default(),
                    tables: tables.clone().into(),
                    user_types: BTreeMap::default(),
                },
            );
        }
        view
    }

    /// Returns the candidates at the `|` in `line`, with `shop` as the current keyspace.
    fn at(line: &str) -> Vec<String> {
        let position = line.find('|').unwrap();
        let line = line.replacen('|', "", 1);
        complete(&line, position, &view(), Some("shop")).candidates
    }

    #[test]
    fn line_start_completes_statements_and_commands() {
        assert_eq!(at("SE|"), ["SELECT", "SERIAL", "SESSION", "SETTLE"]);
        assert_eq!(at("sel|"), ["select"]);
        assert_eq!(
            at("SELECT 1; de|"),
            ["define", "delete", "desc", "describe", "detach"]
        );
        assert_eq!(at("TRACING ON\nUS|"), ["USE"]);
    }

    #[test]
    fn table_names_complete_after_table_keywords() {
        assert_eq!(
            at("SELECT * FROM |"),
            ["carts", "shop.", "store.", "wishes"]
        );
        assert_eq!(at("INSERT INTO ca|"), ["carts"]);
        assert_eq!(at("UPDATE store.w|"), ["wishes"]);
        assert_eq!(at("SELECT * FROM store.|"), ["carts", "wishes"]);
        assert_eq!(at("DESC TABLE w|"), ["wishes"]);
        assert_eq!(at("USE s|"), ["shop", "store"]);
        assert_eq!(at("DROP KEYSPACE IF EXISTS st|"), ["store"]);
    }

    #[test]
    fn columns_complete_even_if_table_follows_cursor() {
        assert_eq!(
            at("SELECT | FROM carts"),
            ["\"Item\"", "DISTINCT", "JSON", "count", "user"]
        );
        assert_eq!(at("SELECT us| FROM store.carts"), ["user"]);
        assert_eq!(
            at("INSERT INTO carts (user, |"),
            ["\"Item\"", "count", "user"]
        );
        assert_eq!(at("SELECT * FROM carts WHERE \"I|"), ["\"Item\""]);
        assert!(at("SELECT * FROM nothing WHERE |").is_empty());
    }

    #[test]
    fn columns_complete_before_the_table_is_typed() {
        assert_eq!(at("SELECT us|"), ["user"]);
        assert_eq!(at("SELECT user, \"I|"), ["\"Item\""]);
        assert_eq!(at("DELETE |"), ["FROM"]);
        let line = "SELECT us";
        assert_eq!(
            complete(line, line.len(), &view(), None).candidates,
            ["user"]
        );
        assert!(
            complete(line, line.len(), &view(), Some("other"))
                .candidates
                .is_empty()
        );
    }

    #[test]
    fn keyword_completion_depends_on_statement_kind() {
        assert_eq!(at("SELECT * FR|"), ["FROM"]);
        assert_eq!(at("create table t (a fr|"), ["frozen<"]);
        assert_eq!(at("SELECT *\n fr|"), ["from"]);
    }

    #[test]
    fn completion_follows_the_grammar() {
        for (line, expected) in [
            ("INSERT INTO carts |", "( JSON"),
            ("INSERT INTO carts (user) |", "VALUES"),
            ("INSERT INTO carts (user) VALUES (no|", "now("),
            ("UPDATE carts |", "SET USING"),
            ("SELECT * FROM carts LIMIT 1 |", "ALLOW USING"),
            ("SELECT * FROM carts P|", "PER"),
            ("SELECT JSON * |", "FROM"),
            ("SELECT * FORM carts |", ""),
            (
                "BEGIN BATCH DELETE FROM carts WHERE user = 1; |",
                "APPLY DELETE INSERT UPDATE",
            ),
            ("BEGIN T|", "TRANSACTION"),
            ("BEGIN TRANSACTION RET|", "RETURNING"),
            ("BEGIN TRANSACTION RETURNING |", "APPLIED"),
            ("BEGIN TRANSACTION\n L|", "LET"),
            ("BEGIN TRANSACTION LET a = (SELECT * FROM c|", "carts"),
            (
                "BEGIN TRANSACTION DELETE FROM carts WHERE user = 1;\n C|",
                "COMMIT",
            ),
            (
                "ALTER TABLE carts WITH transactional_mode = |",
                "'full' 'mixed_reads' 'off'",
            ),
            ("CREATE KEYSPACE |", ""),
            ("CREATE TABLE shop.|", ""),
            (
                "CREATE TABLE t (a map<int, int>, b int, PRIMARY KEY (|",
                "a b",
            ),
            ("CREATE INDEX ON carts (u|", "user"),
            ("ALTER TABLE IF EXISTS carts DROP u|", "user"),
            ("ALTER TABLE carts WITH gc|", "gc_grace_seconds ="),
            (
                "ALTER TABLE carts WITH read_repair = |",
                "'BLOCKING' 'NONE'",
            ),
            (
                "ALTER TABLE carts WITH consistency = {'min_write_level': 'q|",
                "'QUORUM'",
            ),
            (
                "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', |",
                "'replication_factor':",
            ),
            ("GRANT SELECT ON KEYSPACE |", "shop store"),
            ("DESCRIBE TY|", "TYPE TYPES"),
            ("COPY store.w|", "wishes"),
        ] {
            assert_eq!(at(line).join(" "), expected, "{line}");
        }
    }

    #[test]
    fn command_arguments_are_completed() {
        assert_eq!(
            at("CONSISTENCY LOCAL_|"),
            ["LOCAL_ONE", "LOCAL_QUORUM", "LOCAL_SERIAL"]
        );
        assert_eq!(at("SERIAL |"), ["CONSISTENCY"]);
        assert_eq!(at("RECEIPT |"), ["LOG", "OFF", "ON"]);
        assert_eq!(at("SESSION T|"), ["TOKEN"]);
        assert_eq!(
            at("SELECT * FROM carts USING |"),
            ["MAX_STALENESS", "TIMEOUT"]
        );
        assert_eq!(at("tracing o|"), ["off", "on"]);
        assert_eq!(at("FORMAT j|"), ["json"]);
        assert_eq!(at("COPY carts (user) |"), ["FROM", "TO"]);
        assert_eq!(at("COPY carts FROM 'x' WITH HE|"), ["HEADER"]);
        assert_eq!(at("COPY carts (|"), ["\"Item\"", "count", "user"]);
    }

    #[test]
    fn files_are_completed_in_strings_of_commands_that_take_them() {
        let is_file = |line: &str| complete(line, line.len(), &view(), None).is_file;
        assert!(is_file("SOURCE '/tm"));
        assert!(is_file("COPY carts FROM '/tm"));
        assert!(!is_file("SELECT * FROM carts WHERE a = '/tm"));
        assert_eq!(at("SELECT '|"), Vec::<String>::new());
    }
}
