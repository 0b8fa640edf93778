//! Runs `COPY` with each of its options. The imports share a table, in which each has its own partition.

use super::procedure::Evidence::{Counts, File, Returns};
use super::procedure::{Action, DISTURBED, HEALTHY, Move, Procedure};

const TABLE: &[Move] = &[Move::Shared(
    "CREATE TABLE IF NOT EXISTS m.copy_in (k text, c int, v text, n decimal, b boolean, t timestamp, \
     PRIMARY KEY (k, c)) WITH speculative_retry = '1000ms'",
)];
const EXPORTED: &[Move] = &[
    Move::Shared(
        "CREATE TABLE IF NOT EXISTS m.copy_out (k text PRIMARY KEY, v text, n decimal, b boolean, t timestamp)",
    ),
    // The token of 'a' is negative, and that of 'b' is positive.
    Move::Shared(
        "INSERT INTO m.copy_out (k, v, n, b, t) VALUES ('a', '=x\"y', 1234.5, true, '2020-03-04')",
    ),
    Move::Shared("INSERT INTO m.copy_out (k) VALUES ('b')"),
];

/// An import of the columns `k`, `c` and one more, after which a selector returns these values.
macro_rules! import {
    ($name:literal, $column:literal, $file:literal, $pptions:literal, $selector:literal, $values:literal) => {
        Procedure {
            name: concat!("from_", $name),
            set_up: &[TABLE, &[Move::File("in", $file)]],
            action: Action::Run(concat!(
                "shell --consistency QUORUM -e `COPY m.copy_in (k, c, ",
                $column,
                ") FROM 'in' WITH ",
                $pptions,
                "`"
            )),
            effects: &[Returns(
                concat!("SELECT ", $selector, " FROM m.copy_in WHERE k = '$p'"),
                $values,
            )],
            conditions: HEALTHY,
            ..Procedure::TOOL
        }
    };
    ($name:literal, $file:literal, $pptions:literal, $values:literal) => {
        import!($name, "v", $file, $pptions, "v", $values)
    };
}

/// An import with options that decide how the rows reach the cluster. The default number of attempts rides out half a
/// minute without a quorum. Six take about three seconds, after which rule 2 expects the failure.
macro_rules! delivery {
    ($name:literal, $pptions:literal) => {
        Procedure {
            conditions: DISTURBED,
            ..import!($name, "$p,0,a\n$p,1,b\n$p,2,c\n", $pptions, "a b c")
        }
    };
}

/// An export whose output has each text this many times.
macro_rules! export {
    ($name:literal, $pptions:literal, $($text:literal * $count:literal),+) => {
        Procedure {
            name: concat!("to_", $name),
            set_up: &[EXPORTED],
            action: Action::Run(concat!(
                "shell --consistency QUORUM -e `COPY m.copy_out (k, v, n, b, t) TO STDOUT WITH ", $pptions, "`"
            )),
            prints: &[$(($text, $count)),+],
            conditions: HEALTHY,
            ..Procedure::TOOL
        }
    };
}

pub(super) const PROCEDURES: &[Procedure] = &[
    import!(
        "boolstyle",
        "b",
        "$p,0,ja\n",
        "BOOLSTYLE = 'ja,nein'",
        "to_json(b)",
        "true"
    ),
    import!(
        "datetimeformat",
        "t",
        "$p,0,86400\n",
        "DATETIMEFORMAT = '%s'",
        "to_unix_timestamp(t)",
        "86400000"
    ),
    import!(
        "decimalsep",
        "n",
        "$p,0,\"1,234\"\n",
        "DECIMALSEP = ','",
        "to_json(n)",
        "1.234"
    ),
    import!(
        "thousandssep",
        "n",
        "$p,0,\"1,234\"\n",
        "THOUSANDSSEP = ','",
        "to_json(n)",
        "1234"
    ),
    import!("ttl", "v", "$p,0,a\n", "TTL = 86400", "ttl(v) / 50000", "1"),
    import!("delimiter", "$p:0:a,b\n", "DELIMITER = ':'", "a,b"),
    import!("encoding", "$p,0,é\n", "ENCODING = 'cp1252'", "Ã©"),
    import!("escape", "$p,0,\"a^\"b\"\n", "ESCAPE = '^'", "a\"b"),
    import!(
        "escapeformulas",
        "$p,0,'=a\n",
        "ESCAPEFORMULAS = true",
        "=a"
    ),
    import!(
        "format",
        "{\"k\": \"$p\", \"c\": 0, \"v\": \"a\"}\n",
        "FORMAT = 'jsonl'",
        "a"
    ),
    import!("header", "k,c,v\n$p,0,a\n", "HEADER = true", "a"),
    import!("null", "$p,0,NA\n", "NULL = 'NA'", "null"),
    import!("nullval", "$p,0,NA\n", "NULLVAL = 'NA'", "null"),
    import!("quote", "$p,0,^a,b^\n", "QUOTE = '^'", "a,b"),
    import!("comment", "#$p,0,a\n$p,1,b\n", "COMMENT = '#'", "b"),
    import!("maxrows", "$p,0,a\n$p,1,b\n", "MAXROWS = 1", "a"),
    import!("skiprows", "$p,0,a\n$p,1,b\n", "SKIPROWS = 1", "b"),
    import!(
        "skipcols",
        "v, n",
        "$p,0,a,1\n",
        "SKIPCOLS = 'n'",
        "v, n",
        "a null"
    ),
    import!("skipnulls", "$p,0,a\n$p,0,\n", "SKIPNULLS = true", "a"),
    import!("trim", "$p,0, a \n", "TRIM = true", "a"),
    import!("reportfrequency", "$p,0,a\n", "REPORTFREQUENCY = 0.01", "a"),
    Procedure {
        status: 2,
        effects: &[
            File("rejected", "$p,x,b"),
            Returns("SELECT v FROM m.copy_in WHERE k = '$p'", "a c"),
        ],
        ..import!(
            "errfile",
            "$p,0,a\n$p,x,b\n$p,2,c\n",
            "ERRFILE = 'rejected' AND MAXPARSEERRORS = 1",
            ""
        )
    },
    // Without a checkpoint, the import begins with the first row.
    import!("resume", "$p,0,a\n", "RESUME = true", "a"),
    delivery!(
        "batches",
        "CHUNKSIZE = 2 AND MINBATCHSIZE = 1 AND MAXBATCHSIZE = 2 AND MAXATTEMPTS = 6"
    ),
    delivery!("attempts", "MAXATTEMPTS = 1 AND MAXINSERTERRORS = -1"),
    delivery!(
        "pace",
        "NUMPROCESSES = 1 AND INGESTRATE = 100 AND MAXATTEMPTS = 6"
    ),
    Procedure {
        name: "from_counters",
        set_up: &[&[
            Move::Shared(
                "CREATE TABLE IF NOT EXISTS m.copy_counters (k text PRIMARY KEY, v counter) WITH speculative_retry = '1000ms'",
            ),
            Move::File("in", "$p,1\n"),
        ]],
        action: Action::Run(
            "shell --consistency QUORUM -e `COPY m.copy_counters FROM 'in' WITH MAXATTEMPTS = 6`",
        ),
        effects: &[Counts("SELECT v FROM m.copy_counters WHERE k = '$p'")],
        ..Procedure::TOOL
    },
    export!("boolstyle", "BOOLSTYLE = 'ja,nein'", ",ja," * 1),
    export!(
        "datetimeformat",
        "DATETIMEFORMAT = '%d.%m.%Y'",
        ",04.03.2020\n" * 1
    ),
    export!(
        "separators",
        "DECIMALSEP = ':' AND THOUSANDSSEP = '_'",
        "1_234:5" * 1
    ),
    export!("delimiter", "DELIMITER = '|'", "b||||\n" * 1),
    export!(
        "encoding",
        "ENCODING = 'utf8' AND REPORTFREQUENCY = 0.01",
        "b,,,,\n" * 1
    ),
    export!("escape", "ESCAPE = '^'", "x^\"y" * 1),
    export!("escapeformulas", "ESCAPEFORMULAS = true", "'=x" * 1),
    export!("format", "FORMAT = 'jsonl'", "\"k\"" * 2),
    export!("header", "HEADER = true", "k,v,n,b,t\n" * 1),
    export!("null", "NULL = 'NA'", "b,NA,NA,NA,NA\n" * 1),
    export!("nullval", "NULLVAL = 'NA'", "b,NA,NA,NA,NA\n" * 1),
    export!("quote", "QUOTE = 'x'", "a,x=" * 1),
    export!("begintoken", "BEGINTOKEN = 0", "1234.5" * 0, "b,,,,\n" * 1),
    export!("endtoken", "ENDTOKEN = 0", "1234.5" * 1, "b,,,,\n" * 0),
    Procedure {
        conditions: DISTURBED,
        ..export!(
            "pages",
            "PAGESIZE = 1 AND NUMPROCESSES = 1 AND MAXATTEMPTS = 2",
            "1234.5" * 1,
            "b,,,,\n" * 1
        )
    },
];
