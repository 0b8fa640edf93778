//! The HELP command: a syntax summary of each shell command and CQL statement.

mod examples;

use crate::format::width;

/// The topics and their texts. Shell commands come first, then CQL.
const TOPICS: [(&str, &str); 63] = [
    (
        "CAPTURE",
        "CAPTURE 'file' | CAPTURE OFF | CAPTURE\n\
         Appends query results to a file instead of printing them, until CAPTURE OFF.",
    ),
    ("CLEAR", "CLEAR | CLS\nClears the screen."),
    (
        "CONSISTENCY",
        "CONSISTENCY [ANY | ONE | TWO | THREE | QUORUM | ALL | LOCAL_QUORUM | EACH_QUORUM |\n\
         SERIAL | LOCAL_SERIAL | LOCAL_ONE]\n\
         Sets the consistency level of later statements, or shows the current level.",
    ),
    (
        "COPY",
        "COPY table [(column, …)] FROM 'file' | STDIN [WITH option = value [AND …]]\n\
         COPY table [(column, …)] TO 'file' | STDOUT [WITH option = value [AND …]]\n\
         Imports or exports CSV, JSON Lines or Parquet: FORMAT = 'csv' | 'jsonl' | 'parquet'.\n\
         Common options: HEADER, DELIMITER, QUOTE, ESCAPE, NULL, DATETIMEFORMAT, DECIMALSEP, THOUSANDSSEP,\n\
         BOOLSTYLE, NUMPROCESSES, MAXATTEMPTS, REPORTFREQUENCY, ENCODING, ESCAPEFORMULAS, FORMAT.\n\
         COPY FROM: SKIPROWS, MAXROWS, SKIPCOLS, MAXPARSEERRORS, MAXINSERTERRORS, ERRFILE, CHUNKSIZE,\n\
         MINBATCHSIZE, MAXBATCHSIZE, INGESTRATE, TTL, COMMENT, RESUME, TRIM, SKIPNULLS.\n\
         COPY TO: PAGESIZE, BEGINTOKEN, ENDTOKEN.\n\
         COPY FROM detects the delimiter, encoding, header and quoting style; options override this.\n\
         Without a column list, it takes the column names from the header.\n\
         An empty field is null, and \"\" is empty text. Failed rows are written to ERRFILE (default import_ks_table.err),\n\
         each after a comment line with the error; import that file with COMMENT = '#'.\n\
         RESUME = TRUE continues an interrupted import.\n\
         To end input from STDIN, enter a line that contains only \\.",
    ),
    (
        "DEFINE",
        "DEFINE [name = value] | UNDEFINE name\n\
         Sets, lists or removes variables. In later input, :name stands for the value as it is,\n\
         :'name' for the value as a string, and :\"name\" for the value as a quoted name.",
    ),
    (
        "DESCRIBE",
        "DESCRIBE CLUSTER | [FULL] SCHEMA | KEYSPACES | [ONLY] KEYSPACE [name] | TABLES | TABLE name |\n\
         INDEX name | MATERIALIZED VIEW name | TYPES | FUNCTIONS | AGGREGATES | name\n\
         (DESC for short)\n\
         Lists schema objects, or prints the CQL statements that create them.",
    ),
    (
        "EDIT",
        "EDIT ['file']\n\
         Opens the last statement, or a file, in $VISUAL or $EDITOR. The saved text appears at the\n\
         prompt: press Enter to run it. End an unfinished statement with \\e to edit that.",
    ),
    ("EXIT", "EXIT | QUIT\nExits the shell."),
    (
        "EXPAND",
        "EXPAND [ON | OFF]\nPrints each row vertically, with one line for each column.",
    ),
    (
        "EXPLAIN",
        "EXPLAIN statement;\n\
         Shows the plan of a SELECT, INSERT, UPDATE, DELETE, batch or transaction without executing it.\n\
         EXPLAIN CONSISTENCY statement;\n\
         Executes the statement and shows its receipt: the replicas contacted, their responses, the\n\
         timing of each step and the resulting guarantee. This is not a dry run: writes are applied.",
    ),
    (
        "FORMAT",
        "FORMAT [table | expanded | json | csv]\nSets the output format, or shows the current one.",
    ),
    (
        "HELP",
        "HELP [topic …] | ?\nShows help on the given topics, or lists all topics.",
    ),
    (
        "HISTORY",
        "HISTORY [n]\nShows the last n entries of the command history (default 50).",
    ),
    (
        "LOGIN",
        "LOGIN role [password]\n\
         Logs in as another role. Prompts for the password if it is omitted.",
    ),
    (
        "PAGER",
        "PAGER [ON | OFF | 'command']\n\
         Shows results that are taller than the terminal in a program: by default $PAGER, less or more.",
    ),
    (
        "PAGING",
        "PAGING [ON | OFF | rows]\nTurns paging of results on or off, or sets the page size.",
    ),
    (
        "PSQL",
        "These commands of psql and MySQL also work:\n\
         \\l, SHOW DATABASES     DESCRIBE KEYSPACES    \\c name    USE\n\
         \\d, \\dt, SHOW TABLES   DESCRIBE TABLES       \\conninfo  SHOW HOST\n\
         \\d+ name, SHOW CREATE  DESCRIBE name         \\x         EXPAND\n\
         \\d name                a short description   \\echo      prints text\n\
         \\dt+ [keyspace.*]      tables with sizes     \\!         runs a program\n\
         \\dT, \\df               types, functions      \\timing    TIMING\n\
         \\di, \\dv               indexes, views        \\e         EDIT\n\
         \\du, \\dp, SHOW GRANTS  roles, permissions    \\watch     WATCH\n\
         \\set, \\unset           DEFINE, UNDEFINE      \\i, \\o     SOURCE, CAPTURE\n\
         \\P, \\pset pager        PAGER                 \\copy      COPY\n\
         \\h, \\s                 HELP, HISTORY         \\q         EXIT\n\
         After an unfinished statement, \\g runs it, \\G runs it with EXPAND, and \\c discards it.\n\
         \\gset [prefix] runs it, and stores its one row in variables that are named after the columns.",
    ),
    (
        "RECEIPT",
        "RECEIPT [ON | OFF]\n\
         Prints a receipt for each statement, even if it fails: its outcome (ok, failed or\n\
         indeterminate), the replicas that responded and the guarantees that it delivered.\n\
         RECEIPT LOG ['file' | OFF]\n\
         Appends each receipt to a file as a line of JSON, for quorate admin verify --receipts.",
    ),
    (
        "SERIAL",
        "SERIAL CONSISTENCY [SERIAL | LOCAL_SERIAL]\n\
         Sets the serial consistency level of lightweight transactions (LWTs), or shows it.",
    ),
    (
        "SESSION",
        "SESSION [ON | OFF | TOKEN | 'token']\n\
         Starts or ends a session, in which each read includes the earlier writes and reads, even at\n\
         consistency level ONE. SESSION TOKEN prints its token, and SESSION 'token' continues that\n\
         session, for example in another shell.",
    ),
    (
        "SHOW",
        "SHOW VERSION | HOST | SESSION | REPLICAS token [keyspace]\n\
         Shows the shell and server versions, the connected node, the last trace, or the replicas\n\
         of a token.",
    ),
    (
        "SOURCE",
        "SOURCE 'file'\nExecutes the statements in a file.",
    ),
    (
        "STALENESS",
        "STALENESS [duration | OFF]\n\
         Sets a staleness bound from 1ms to 24h, such as 200ms. Each following SELECT includes all\n\
         writes that were acknowledged longer ago than that, or fails. The consistency level still\n\
         applies; at ONE, one replica is usually enough.",
    ),
    (
        "TIMING",
        "TIMING [ON | OFF]\n\
         Prints the time that each statement waited for the cluster.",
    ),
    (
        "TRACING",
        "TRACING [ON | OFF]\nPrints a trace after each statement, with the time of each step.",
    ),
    (
        "WATCH",
        "WATCH [interval [count]]\n\
         Repeats the last SELECT until Ctrl-C or an error, or count times. The interval is a number\n\
         of seconds or a duration such as 500ms; the default is 2.",
    ),
    (
        "ALTER_KEYSPACE",
        "ALTER KEYSPACE name WITH replication = {…} [AND durable_writes = true | false];",
    ),
    (
        "ALTER_TABLE",
        "ALTER TABLE name ADD column type | DROP column | RENAME column TO column | WITH option = value |\n  \
         ALTER column MASKED WITH function | ALTER column DROP MASKED;",
    ),
    (
        "ALTER_TYPE",
        "ALTER TYPE name ADD field type | RENAME field TO field;",
    ),
    (
        "BATCH",
        "BEGIN [UNLOGGED | COUNTER] BATCH [USING TIMESTAMP n] statement; … APPLY BATCH;",
    ),
    (
        "CDC",
        "ALTER TABLE name WITH cdc = true | false | {'enabled': true, 'ttl': seconds, 'streams': n};\n\
         Enables or deletes the table's change feed, a log of its writes. Changes are kept for a day\n\
         unless ttl is set. Read the feed with `quorate changes keyspace.table` or the Rust driver.",
    ),
    (
        "CHECK",
        "column type [NOT NULL] [CHECK condition [AND …]], in CREATE TABLE and ALTER TABLE … ADD\n\
         ALTER TABLE name ALTER column CHECK condition [AND …] | ALTER column DROP CHECK;\n\
         A constraint refuses writes that violate it. Existing rows are not checked. A condition is\n\
         column op constant, LENGTH() op n, OCTET_LENGTH() op n, REGEXP() = 'pattern', JSON or\n\
         NOT NULL, where op is =, !=, <, <=, > or >=. CHECK comes before PRIMARY KEY.",
    ),
    (
        "CIDR_GROUP",
        "CREATE CIDR GROUP [IF NOT EXISTS] name WITH CIDRS {'10.1.0.0/16', …};\n\
         ALTER CIDR GROUP name WITH CIDRS {…};    DROP CIDR GROUP [IF EXISTS] name;\n\
         ALTER ROLE name WITH ACCESS FROM CIDRS {'group', …} | ALL CIDRS;\n\
         The tables cidr_groups and cidr_permissions of system_auth list the groups and their roles.",
    ),
    (
        "CREATE_AGGREGATE",
        "CREATE [OR REPLACE] AGGREGATE [IF NOT EXISTS] name (type, …)\n  \
         SFUNC function STYPE type [FINALFUNC function] [INITCOND value];\n\
         DROP AGGREGATE [IF EXISTS] name [(type, …)];\n\
         Defines an aggregate from user-defined functions (see HELP CREATE_FUNCTION). The state\n\
         starts as INITCOND. For each row, SFUNC takes the state and the arguments and returns the\n\
         new state. FINALFUNC converts the last state into the result.",
    ),
    (
        "CREATE_FUNCTION",
        "CREATE [OR REPLACE] FUNCTION [IF NOT EXISTS] name (argument type, …)\n  \
         (CALLED | RETURNS NULL) ON NULL INPUT RETURNS type LANGUAGE wasm AS 'module';\n\
         DROP FUNCTION [IF EXISTS] name [(type, …)];\n\
         Defines a function whose body is a base64-encoded WebAssembly module. Java and JavaScript\n\
         are not supported. The nodes must have user_functions = true, and callers need the EXECUTE\n\
         permission.",
    ),
    (
        "CREATE_INDEX",
        "CREATE INDEX [IF NOT EXISTS] [name] ON table (column | keys(c) | values(c) | entries(c) | full(c))\n  \
         [USING 'sai' [WITH OPTIONS = {'case_sensitive': 'false'}]];    DROP INDEX [IF EXISTS] name;",
    ),
    (
        "CREATE_KEYSPACE",
        "CREATE KEYSPACE [IF NOT EXISTS] name\n  WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3};",
    ),
    (
        "CREATE_ROLE",
        "CREATE ROLE [IF NOT EXISTS] name WITH PASSWORD = '…' AND LOGIN = true [AND SUPERUSER = true];\n\
         ALTER ROLE name WITH option = value [AND …];    DROP ROLE [IF EXISTS] name;\n\
         Other options: GENERATED PASSWORD, RETAIN CURRENT PASSWORD, DISCARD OLD PASSWORD,\n\
         ACCESS TO DATACENTERS {'name', …} | ALL DATACENTERS, ACCESS FROM CIDRS {'group', …} | ALL CIDRS.",
    ),
    (
        "CREATE_TABLE",
        "CREATE TABLE [IF NOT EXISTS] name (column type [STATIC] [MASKED WITH function], …,\n  \
         PRIMARY KEY ((partition, …), clustering, …)) [WITH CLUSTERING ORDER BY (…) AND option = value];\n\
         CREATE TABLE [IF NOT EXISTS] name LIKE table [WITH option = value];",
    ),
    (
        "CREATE_TYPE",
        "CREATE TYPE [IF NOT EXISTS] name (field type, …);    DROP TYPE [IF EXISTS] name;",
    ),
    (
        "CREATE_VIEW",
        "CREATE MATERIALIZED VIEW [IF NOT EXISTS] name AS SELECT column, … | * FROM table\n  \
         WHERE column IS NOT NULL [AND …] PRIMARY KEY ((partition, …), clustering, …)\n  \
         [WITH CLUSTERING ORDER BY (…) AND option = value];\n\
         ALTER MATERIALIZED VIEW [IF EXISTS] name WITH option = value;\n\
         DROP MATERIALIZED VIEW [IF EXISTS] name;\n\
         A materialized view presents the rows of a table under another primary key. That key must\n\
         contain all primary key columns of the table and at most one other column, and the WHERE\n\
         clause must restrict each of them. A view is read-only, and can be queried once\n\
         system.built_views lists it.",
    ),
    (
        "DELETE",
        "DELETE [column, …] FROM table [USING TIMESTAMP n] WHERE … [IF EXISTS | IF …];",
    ),
    ("DROP_KEYSPACE", "DROP KEYSPACE [IF EXISTS] name;"),
    ("DROP_TABLE", "DROP TABLE [IF EXISTS] name;"),
    (
        "GRANT",
        "GRANT ALL | CREATE | ALTER | DROP | SELECT | MODIFY | AUTHORIZE | DESCRIBE | EXECUTE |\n  \
         UNMASK | SELECT_MASKED\n  \
         ON ALL KEYSPACES | KEYSPACE name | TABLE name | ALL ROLES | ROLE name |\n  \
         ALL FUNCTIONS [IN KEYSPACE name] | FUNCTION name(type, …) TO role;\n\
         GRANT role TO role;    REVOKE … FROM role;",
    ),
    (
        "IDENTITY",
        "ADD IDENTITY [IF NOT EXISTS] 'identity' TO ROLE 'name';    DROP IDENTITY [IF EXISTS] 'identity';\n\
         An identity is a URI or DNS name of a client certificate, or 'jwt:' and a value of\n\
         a token's claim. The table system_auth.identity_to_role lists them.",
    ),
    (
        "INSERT",
        "INSERT INTO table (column, …) VALUES (value, …) [IF NOT EXISTS] [USING TTL n AND TIMESTAMP n];\n\
         INSERT INTO table JSON '{…}' [DEFAULT NULL | UNSET] …;",
    ),
    (
        "LIST",
        "LIST ROLES [OF role] [NORECURSIVE];    LIST ALL PERMISSIONS [ON …] [OF role];",
    ),
    (
        "MASKED",
        "column type MASKED WITH function(…) | MASKED WITH DEFAULT, in CREATE TABLE\n\
         ALTER TABLE name ALTER column MASKED WITH function(…) | ALTER column DROP MASKED;\n\
         A role without the UNMASK permission sees the function's result instead of the value. The\n\
         functions are mask_default, mask_hash, mask_inner, mask_null, mask_outer and mask_replace.",
    ),
    (
        "SELECT",
        "SELECT [JSON] [DISTINCT] column, … | * FROM table [WHERE …] [GROUP BY …] [ORDER BY … [DESC | ANN OF vector]]\n  \
         [PER PARTITION LIMIT n] [LIMIT n] [ALLOW FILTERING] [USING MAX_STALENESS duration];",
    ),
    (
        "SERVICE_LEVEL",
        "CREATE SERVICE LEVEL [IF NOT EXISTS] name [WITH option = value AND …];\n\
         ALTER SERVICE LEVEL name WITH option = value AND …;    DROP SERVICE LEVEL [IF EXISTS] name;\n\
         ATTACH SERVICE LEVEL name TO role;    DETACH SERVICE LEVEL FROM role;\n\
         LIST SERVICE LEVEL name;    LIST ALL [ATTACHED] SERVICE LEVELS;\n\
         LIST ATTACHED | EFFECTIVE SERVICE LEVEL OF role;\n\
         The options are shares (1 to 1000), workload_type ('interactive' or 'batch'), timeout,\n\
         max_connections and max_requests_per_second. USING TIMEOUT in a statement replaces the\n\
         timeout of the level.",
    ),
    (
        "SETTLE",
        "SETTLE [ticket];\n\
         Determines whether a lightweight transaction (LWT) with an unknown outcome was applied.\n\
         The ticket is in the LWT's error message; without one, SETTLE checks the last such LWT of\n\
         this session. It returns true if the LWT was applied, and false if it was not and never\n\
         will be. SETTLE requires the MODIFY permission and must be run within ten minutes of the\n\
         LWT. If too few replicas are up, the outcome is still unknown: run SETTLE again later.\n\
         SETTLE works in the same way for a transaction, and for a write to a transactional table.",
    ),
    (
        "TRANSACTION",
        "BEGIN TRANSACTION [RETURNING APPLIED]\n  \
         [LET name = (SELECT … FROM table WHERE primary key); …]\n  \
         [SELECT … FROM table WHERE partition key; | SELECT name.column, …;]\n  \
         [IF condition [AND …] THEN] [INSERT …; | UPDATE …; | DELETE …;] … [END IF]\n\
         COMMIT TRANSACTION;\n\
         Reads and writes several partitions atomically and in isolation. Each table must have\n\
         transactional_mode = 'full' or 'mixed_reads'. LET names one row. A condition compares\n\
         name.column with a value, or tests it with IS [NOT] NULL. Reads see the state before the\n\
         writes. The whole text is one statement, which the shell sends after COMMIT TRANSACTION.\n\
         The shell then prints whether the condition held; RECEIPT ON names the one that did not.\n\
         For drivers, RETURNING APPLIED puts the column [applied] first in the result.",
    ),
    ("TRUNCATE", "TRUNCATE [TABLE] name;"),
    (
        "UPDATE",
        "UPDATE table [USING TTL n AND TIMESTAMP n] SET column = value, … WHERE … [IF EXISTS | IF …];",
    ),
    ("USE", "USE keyspace;"),
    (
        "TYPES",
        "ascii bigint blob boolean counter date decimal double duration float inet int smallint text\n\
         time timestamp timeuuid tinyint uuid varchar varint\n\
         list<t> set<t> map<t, t> tuple<t, …> vector<t, n> frozen<t>, and user-defined types",
    ),
    (
        "BLOB_INPUT",
        "0xcafe, or a function: blob_as_int(0x00000001), text_as_blob('x')",
    ),
    ("BOOLEAN_INPUT", "true, false"),
    (
        "DATE_INPUT",
        "'2024-02-29', or an unsigned number of days, where 2147483648 is 1970-01-01",
    ),
    (
        "TIME_INPUT",
        "'13:30:54.234', or nanoseconds since midnight",
    ),
    (
        "TIMESTAMP_INPUT",
        "'2024-02-29', '2024-02-29 11:34:56.789+0100', or milliseconds since 1970",
    ),
    (
        "UUID_INPUT",
        "550e8400-e29b-41d4-a716-446655440000, uuid(), now()",
    ),
];

/// The number of leading topics that are shell commands.
const COMMANDS: usize = 26;

/// Returns the names of all topics.
pub(crate) fn topics() -> impl Iterator<Item = &'static str> {
    TOPICS.iter().map(|(name, _)| *name)
}

/// Returns the help for the given topics, or the list of topics if none is given.
pub(crate) fn help(wanted: &[String]) -> Result<String, String> {
    if wanted.is_empty() {
        let (commands, cql) = TOPICS.split_at(COMMANDS);
        return Ok(format!(
            "\nShell commands\n==============\n{}\nCQL\n===\n{}\n\
             Type HELP topic for details. CQL statements end with a semicolon; shell commands need none.\n\n",
            in_columns(commands),
            in_columns(cql)
        ));
    }
    // The words may also be one topic, as in HELP CREATE TABLE.
    let joined = [wanted.join("_")];
    let wanted = if joined.iter().all(|name| find(name).is_some()) {
        &joined
    } else {
        wanted
    };
    let mut text = String::new();
    for name in wanted {
        let (topic, shown) = find(name).ok_or_else(|| unknown_topic(name))?;
        text.push_str(&["\n", shown, "\n\n"].concat());
        let examples = examples::examples(topic);
        if !examples.is_empty() {
            text.extend(["For example:\n  ", &examples.join("\n  "), "\n\n"]);
        }
    }
    Ok(text)
}

/// Returns the error for a word that is not a topic, with the topics that mention it.
fn unknown_topic(name: &str) -> String {
    let mentions: Vec<&str> = TOPICS
        .iter()
        .filter(|(_, text)| {
            text.split(|character: char| !character.is_alphanumeric() && character != '_')
                .any(|word| !word.is_empty() && word.eq_ignore_ascii_case(name))
        })
        .map(|(topic, _)| *topic)
        .collect();
    let advice = if mentions.is_empty() {
        "Type HELP for a list of topics.".to_owned()
    } else {
        format!("These topics mention it: {}.", mentions.join(", "))
    };
    format!("No help is available for '{name}'. {advice}")
}

fn find(name: &str) -> Option<&'static (&'static str, &'static str)> {
    let name = match name {
        "UNDEFINE" | "VARIABLES" => "DEFINE",
        "MYSQL" => "PSQL",
        "CLS" => "CLEAR",
        "QUIT" => "EXIT",
        "MAX_STALENESS" => "STALENESS",
        "RECEIPTS" => "RECEIPT",
        "TRANSACTIONS" | "BEGIN" | "BEGIN_TRANSACTION" | "COMMIT" | "COMMIT_TRANSACTION"
        | "LET" | "ROLLBACK" | "TRANSACTIONAL_MODE" => "TRANSACTION",
        "BEGIN_BATCH" => "BATCH",
        "CHANGES" | "CHANGE_FEED" | "CHANGE_FEEDS" | "FEED" | "FEEDS" => "CDC",
        "CONSTRAINT" | "CONSTRAINTS" | "NOT_NULL" => "CHECK",
        "MASK" | "MASKS" | "MASKING" | "UNMASK" => "MASKED",
        "DESC" => "DESCRIBE",
        "ALTER_ROLE" | "DROP_ROLE" | "ROLE" | "ROLES" | "USER" | "CREATE_USER" => "CREATE_ROLE",
        "ADD_IDENTITY" | "DROP_IDENTITY" | "IDENTITIES" => "IDENTITY",
        "CIDR" | "CIDRS" | "CREATE_CIDR_GROUP" | "ALTER_CIDR_GROUP" | "DROP_CIDR_GROUP" => {
            "CIDR_GROUP"
        }
        "REVOKE" | "PERMISSIONS" => "GRANT",
        "ATTACH" | "DETACH" | "SERVICE" | "SERVICE_LEVELS" | "CREATE_SERVICE_LEVEL" | "TIMEOUT" => {
            "SERVICE_LEVEL"
        }
        "INDEX" | "DROP_INDEX" => "CREATE_INDEX",
        "TYPE" | "DROP_TYPE" => "CREATE_TYPE",
        "LIST_ROLES" | "LIST_PERMISSIONS" => "LIST",
        "VIEW"
        | "VIEWS"
        | "CREATE_MATERIALIZED_VIEW"
        | "ALTER_MATERIALIZED_VIEW"
        | "DROP_MATERIALIZED_VIEW" => "CREATE_VIEW",
        "FUNCTION" | "FUNCTIONS" | "DROP_FUNCTION" => "CREATE_FUNCTION",
        "AGGREGATE" | "AGGREGATES" | "DROP_AGGREGATE" => "CREATE_AGGREGATE",
        other if other.starts_with('\\') => "PSQL",
        other => other,
    };
    TOPICS.iter().find(|(topic, _)| *topic == name)
}

fn in_columns(topics: &[(&str, &str)]) -> String {
    let widest = topics
        .iter()
        .map(|(name, _)| width(name))
        .max()
        .unwrap_or(0)
        + 2;
    let mut text = String::new();
    for line in topics.chunks(4) {
        let names: Vec<String> = line
            .iter()
            .map(|(name, _)| format!("{name:<widest$}"))
            .collect();
        text.push_str(names.concat().trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::COMMAND_WORDS;

    #[test]
    fn every_command_has_its_help() {
        for word in COMMAND_WORDS.iter().filter(|word| **word != "?") {
            assert!(help(&[(*word).to_owned()]).is_ok(), "{word}");
        }
        assert!(help(&["NONSENSE".to_owned()]).is_err());
    }

    #[test]
    fn views_functions_and_transactions_have_help() {
        for (topic, syntax) in [
            ("CREATE_MATERIALIZED_VIEW", "CREATE MATERIALIZED VIEW"),
            ("FUNCTIONS", "LANGUAGE wasm"),
            ("LET", "COMMIT TRANSACTION"),
            ("DROP_AGGREGATE", "DROP AGGREGATE"),
            ("CDC", "quorate changes"),
            ("CONSTRAINTS", "DROP CHECK"),
            ("MASK", "MASKED WITH"),
        ] {
            let page = help(&[topic.to_owned()]).unwrap();
            assert!(page.contains(syntax), "{page}");
        }
    }

    #[test]
    fn identities_restrictions_and_password_rotation_have_help() {
        for (topic, syntax) in [
            ("ADD IDENTITY", "DROP IDENTITY"),
            ("CREATE CIDR GROUP", "ACCESS FROM CIDRS"),
            ("ROLE", "RETAIN CURRENT PASSWORD"),
        ] {
            let words: Vec<String> = topic.split(' ').map(str::to_owned).collect();
            let page = help(&words).unwrap();
            assert!(page.contains(syntax), "{page}");
        }
    }

    #[test]
    fn unknown_topic_names_the_topics_that_mention_it() {
        let error = help(&["ERRFILE".to_owned()]).unwrap_err();
        assert!(error.ends_with("These topics mention it: COPY."), "{error}");
    }

    #[test]
    fn help_lists_commands_separately_from_cql() {
        let list = help(&[]).unwrap();
        let (commands, cql) = list.split_once("CQL\n===").unwrap();
        assert!(commands.contains("TRACING") && !commands.contains("ALTER_KEYSPACE"));
        assert!(cql.contains("ALTER_KEYSPACE") && !cql.contains("TRACING"));
        assert_eq!(topics().count(), TOPICS.len());
    }
}
