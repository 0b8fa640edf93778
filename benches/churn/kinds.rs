//! The kinds of schema change. Each is a cycle of statements that leaves the schema as large as it was.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The size of a function's module, which is that of a small one written in Rust.
const MODULE_BYTES: usize = 16 << 10;

/// The statements that precede every kind.
pub(crate) const SETUP: &[&str] = &[
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE k.base (k int PRIMARY KEY, v int)",
    WRITE,
];

const WRITE: &str = "INSERT INTO k.base (k, v) VALUES (1, 1)";
const FUNCTION: &str = "CREATE OR REPLACE FUNCTION k.f{n} (a int, b int) CALLED ON NULL INPUT RETURNS int LANGUAGE wasm AS '{module}'";

/// A kind of schema change. Its statements are templates for [`expand`].
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// Runs once, as cycle 0.
    pub(crate) setup: &'static [&'static str],
    pub(crate) cycle: &'static [&'static str],
}

pub(crate) const KINDS: &[Kind] = &[
    Kind {
        name: "keyspace",
        setup: &[],
        cycle: &[
            "CREATE KEYSPACE k{n} WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "ALTER KEYSPACE k{n} WITH durable_writes = false",
            "CREATE TABLE k{n}.empty (k int PRIMARY KEY)",
            "DROP KEYSPACE k{n}",
        ],
    },
    Kind {
        name: "table",
        setup: &[],
        cycle: &[
            "CREATE TABLE k.t{n} (k int PRIMARY KEY, v int)",
            "INSERT INTO k.t{n} (k, v) VALUES (1, 1)",
            "DROP TABLE k.t{n}",
        ],
    },
    Kind {
        name: "truncate",
        setup: &[],
        cycle: &[WRITE, "TRUNCATE k.base"],
    },
    Kind {
        name: "column",
        setup: &[],
        cycle: &[
            "ALTER TABLE k.base ADD c{n} int",
            "INSERT INTO k.base (k, c{n}) VALUES ({n}, 1)",
            "ALTER TABLE k.base DROP c{n}",
        ],
    },
    Kind {
        name: "rename",
        setup: &["ALTER TABLE k.base RENAME k TO k0"],
        cycle: &["ALTER TABLE k.base RENAME k{n-1} TO k{n}"],
    },
    Kind {
        name: "mask",
        setup: &[],
        cycle: &[
            "ALTER TABLE k.base ALTER v MASKED WITH mask_replace({n})",
            "ALTER TABLE k.base ALTER v DROP MASKED",
        ],
    },
    Kind {
        name: "options",
        setup: &[],
        cycle: &[
            "ALTER TABLE k.base WITH comment = '{n}' AND compression = {'enabled': false}",
            "ALTER TABLE k.base WITH compression = {'class': 'LZ4Compressor'}",
        ],
    },
    Kind {
        name: "index",
        setup: &[],
        cycle: &[
            "CREATE INDEX i{n} ON k.base (v)",
            WRITE,
            "SELECT k FROM k.base WHERE v = 1",
            "DROP INDEX k.i{n}",
        ],
    },
    Kind {
        name: "view",
        setup: &[],
        cycle: &[
            "CREATE MATERIALIZED VIEW k.v{n} AS SELECT * FROM k.base WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)",
            WRITE,
            "ALTER MATERIALIZED VIEW k.v{n} WITH comment = '{n}'",
            "DROP MATERIALIZED VIEW k.v{n}",
        ],
    },
    Kind {
        name: "type",
        setup: &[],
        cycle: &[
            "CREATE TYPE k.u{n} (a int)",
            "ALTER TYPE k.u{n} ADD b int",
            "ALTER TYPE k.u{n} RENAME a TO c",
            "DROP TYPE k.u{n}",
        ],
    },
    Kind {
        name: "function",
        setup: &[],
        cycle: &[
            FUNCTION,
            "SELECT k.f{n}(v, v) FROM k.base WHERE k = 1",
            "DROP FUNCTION k.f{n}",
        ],
    },
    Kind {
        name: "aggregate",
        setup: &[FUNCTION],
        cycle: &[
            "CREATE AGGREGATE k.a{n} (int) SFUNC f0 STYPE int INITCOND 0",
            "SELECT k.a{n}(v) FROM k.base WHERE k = 1",
            "DROP AGGREGATE k.a{n}",
        ],
    },
    Kind {
        name: "role",
        setup: &[],
        cycle: &[
            "CREATE ROLE r{n}",
            "ALTER ROLE r{n} WITH LOGIN = true",
            "DROP ROLE r{n}",
        ],
    },
    Kind {
        name: "grant",
        setup: &["CREATE ROLE reader", "CREATE ROLE member"],
        cycle: &[
            "GRANT SELECT ON k.base TO reader",
            "GRANT reader TO member",
            "REVOKE reader FROM member",
            "REVOKE SELECT ON k.base FROM reader",
        ],
    },
];

/// Replaces `{n}` with the number of the cycle, `{n-1}` with that of the last, and `{module}` with a WebAssembly module
/// whose function `f{n}` returns its first argument.
pub(crate) fn expand(template: &str, cycle: u32) -> anyhow::Result<String> {
    let text = template
        .replace("{n}", &cycle.to_string())
        .replace("{n-1}", &cycle.saturating_sub(1).to_string());
    if !text.contains("{module}") {
        return Ok(text);
    }
    let module = wat::parse_str(format!(
        r#"(module (memory (export "memory") 1) (data (i32.const 1024) "{}")
            (func (export "alloc") (param i32) (result i32) i32.const 0)
            (func (export "f{cycle}") (param i32 i32) (result i64) i64.const 8))"#,
        "x".repeat(MODULE_BYTES)
    ))?;
    Ok(text.replace("{module}", &STANDARD.encode(module)))
}
