//! The dimensions that grow, and the operations that are measured along each.

use super::lab::Action;
use bytes::Bytes;
use quorate_tests::{Random, wire};
use std::ops::Range;

/// The bound for an operation whose request or result grows tenfold.
const LINEAR: f64 = 15.0;
/// The bound for an operation that stays the same while the stored data grows tenfold.
const CONSTANT: f64 = 3.0;

const FEED: &str = "WITH cdc = {'enabled': true, 'streams': 1}";
const TRANSACTIONAL: &str = "WITH transactional_mode = 'full'";
/// The rows in each partition of a large table.
const PARTITION_ROWS: usize = 500;
const ROW_BYTES: usize = 200;
/// The columns of each of many tables.
const TABLE_COLUMNS: usize = 100;
const TABLE_PATTERNS: usize = 4;

pub(super) struct Dimension {
    pub(super) name: &'static str,
    pub(super) usual_size: usize,
    /// Returns the actions that create the tables and rows of a size.
    pub(super) set_up: fn(usize) -> Vec<Action>,
    /// None may change the rows that another reads, because any can run alone.
    pub(super) operations: &'static [Operation],
}

pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) ratio_max: f64,
    /// Returns the actions of one execution, given the size and the number of earlier executions.
    pub(super) actions: fn(usize, usize) -> Vec<Action>,
    /// Whether a second execution has the same work to do.
    pub(super) is_repeatable: bool,
}

const fn operation(
    name: &'static str,
    ratio_max: f64,
    actions: fn(usize, usize) -> Vec<Action>,
) -> Operation {
    Operation {
        name,
        ratio_max,
        actions,
        is_repeatable: true,
    }
}

pub(super) const DIMENSIONS: &[Dimension] = &[
    Dimension {
        name: "value_bytes",
        usual_size: 100_000,
        set_up: |bytes| vec![create(""), write_value(0, bytes, "")],
        operations: &[
            operation("read", LINEAR, |_, _| {
                read("SELECT b FROM k.t WHERE k = 0", 1)
            }),
            operation("write", LINEAR, |bytes, round| {
                vec![write_value(round + 1, bytes, "")]
            }),
            operation("lwt", LINEAR, |bytes, round| {
                vec![write_value(1_000_000 + round, bytes, "IF b = null")]
            }),
        ],
    },
    Dimension {
        name: "neighbor_bytes",
        usual_size: 100_000,
        set_up: |bytes| vec![create(TRANSACTIONAL), write_value(0, bytes, "")],
        operations: &[operation("transactional_update", CONSTANT, |_, round| {
            vec![cql(format!(
                "UPDATE k.t SET v = {round} WHERE k = 0 AND c = 0"
            ))]
        })],
    },
    Dimension {
        name: "change_bytes",
        usual_size: 100_000,
        set_up: |_| vec![create(FEED)],
        operations: &[operation("publish", LINEAR, |bytes, round| {
            vec![write_value(round, bytes, ""), Action::Publish]
        })],
    },
    Dimension {
        name: "columns",
        usual_size: 100,
        set_up: |columns| {
            let sparse = format!(
                "UPDATE k.t SET x0 = 1 WHERE k = 0 AND c IN ({})",
                numbers(0..100)
            );
            vec![
                create_wide("t", columns, FEED),
                cql(sparse),
                create_wide("dense", columns, ""),
                write_columns(0, columns),
            ]
        },
        operations: &[
            operation("read", LINEAR, |_, _| {
                read("SELECT * FROM k.dense WHERE k = 0", 1)
            }),
            operation("write", LINEAR, |columns, round| {
                vec![write_columns(round + 1, columns)]
            }),
            operation("feed_with_rows", LINEAR, |_, _| consume(1, true)),
        ],
    },
    Dimension {
        name: "elements",
        usual_size: 5_000,
        set_up: |elements| vec![create(""), change_set(0, '+', elements)],
        operations: &[
            operation("read", LINEAR, |_, _| {
                read("SELECT s FROM k.t WHERE k = 0", 1)
            }),
            operation("add", LINEAR, |elements, round| {
                vec![change_set(round + 1, '+', elements)]
            }),
        ],
    },
    Dimension {
        name: "batch_rows",
        usual_size: 100,
        set_up: |_| vec![create("")],
        operations: &[operation("write", LINEAR, |rows, round| {
            let updates = join(0..rows, " ", |c| {
                format!("UPDATE k.t SET v = 1 WHERE k = {round} AND c = {c};")
            });
            vec![cql(format!("BEGIN BATCH {updates} APPLY BATCH"))]
        })],
    },
    Dimension {
        name: "partition_rows",
        usual_size: 1_000,
        set_up: |rows| vec![create(""), write_rows(0, rows)],
        operations: &[
            operation("pages", LINEAR, |rows, _| {
                read("SELECT * FROM k.t WHERE k = 0", rows)
            }),
            operation("reverse_pages", LINEAR, |rows, _| {
                read("SELECT * FROM k.t WHERE k = 0 ORDER BY c DESC", rows)
            }),
            operation("first_row", CONSTANT, |_, _| {
                read("SELECT * FROM k.t WHERE k = 0 LIMIT 1", 1)
            }),
        ],
    },
    Dimension {
        name: "change_rows",
        usual_size: 1_000,
        set_up: |rows| vec![create(FEED), write_rows(0, rows), Action::Publish],
        operations: &[
            operation("feed", LINEAR, |_, _| consume(1, false)),
            operation("feed_with_rows", LINEAR, |_, _| consume(1, true)),
            operation("log_table_pages", LINEAR, |rows, _| {
                read("SELECT c FROM k.t_scylla_cdc_log", rows)
            }),
        ],
    },
    Dimension {
        name: "changes_of_row",
        usual_size: 100,
        set_up: |changes| {
            let mut actions = vec![create(FEED)];
            actions.extend((0..changes).map(|number| {
                cql(format!(
                    "UPDATE k.t SET l = l + ['{number:050}'] WHERE k = 0 AND c = 0"
                ))
            }));
            actions.push(Action::Publish);
            actions
        },
        operations: &[operation("feed_with_rows", LINEAR, |changes, _| {
            consume(changes, true)
        })],
    },
    Dimension {
        name: "tombstones",
        usual_size: 2_000,
        set_up: |count| {
            let ranges = join(0..count / 10, " ", |c| {
                format!(
                    "DELETE FROM k.t WHERE k = 2 AND c > {} AND c < {};",
                    3 * c,
                    3 * c + 2
                )
            });
            vec![
                create(""),
                cql(format!(
                    "UPDATE k.t SET v = 1 WHERE k IN (0, 1, 2) AND c = {count}"
                )),
                cql(format!(
                    "DELETE FROM k.t WHERE k = 0 AND c IN ({})",
                    numbers(0..count)
                )),
                change_set(1, '-', count),
                cql(format!("BEGIN BATCH {ranges} APPLY BATCH")),
            ]
        },
        operations: &[
            operation("deleted_rows", LINEAR, |_, _| {
                read("SELECT * FROM k.t WHERE k = 0", 1)
            }),
            operation("removed_elements", LINEAR, |_, _| {
                read("SELECT * FROM k.t WHERE k = 1", 1)
            }),
            operation("deleted_ranges", LINEAR, |_, _| {
                read("SELECT * FROM k.t WHERE k = 2", 1)
            }),
        ],
    },
    Dimension {
        name: "transaction_statements",
        usual_size: 100,
        set_up: |rows| vec![create(TRANSACTIONAL), write_rows(0, rows)],
        operations: &[
            operation("lets", LINEAR, |count, _| {
                let lets = join(0..count, " ", |c| {
                    format!("LET r{c} = (SELECT v FROM k.t WHERE k = 0 AND c = {c});")
                });
                let values = join(0..count, ", ", |c| format!("r{c}.v"));
                transaction(&format!("{lets} SELECT {values};"))
            }),
            operation("updates", LINEAR, |count, round| {
                transaction(&join(0..count, " ", |c| {
                    format!("UPDATE k.t SET v = 1 WHERE k = {} AND c = {c};", round + 1)
                }))
            }),
        ],
    },
    Dimension {
        name: "transaction_partitions",
        usual_size: 10,
        set_up: |partitions| vec![create(TRANSACTIONAL), write_partitions(0..partitions)],
        operations: &[operation("increments", LINEAR, |partitions, _| {
            transaction(&join(0..partitions, " ", |k| {
                format!("UPDATE k.t SET v += 1 WHERE k = {k} AND c = 0;")
            }))
        })],
    },
    Dimension {
        name: "in_list",
        usual_size: 100,
        set_up: |keys| {
            let mut actions = vec![create(""), write_rows(0, keys)];
            let firsts = (0..keys).step_by(100);
            actions.extend(firsts.map(|first| write_partitions(first..first + 100)));
            actions
        },
        operations: &[
            operation("partitions", LINEAR, |keys, _| {
                read(
                    &format!(
                        "SELECT v FROM k.t WHERE k IN ({}) AND c = 0",
                        numbers(0..keys)
                    ),
                    keys,
                )
            }),
            // The client repeats the whole list for each page, so the number of pages must not grow with it.
            operation("rows", LINEAR, |keys, _| {
                let list = numbers(0..keys);
                vec![Action::Read {
                    cql: format!("SELECT v FROM k.t WHERE k = 0 AND c IN ({list})"),
                    page_size: keys as u32 / 2,
                    rows: keys,
                }]
            }),
        ],
    },
    Dimension {
        name: "tables",
        usual_size: 20,
        set_up: |tables| {
            (0..tables)
                .map(|table| create_wide(&format!("t{table}"), TABLE_COLUMNS - 2, ""))
                .collect()
        },
        operations: &[
            operation("schema_pages", LINEAR, |tables, _| {
                let select = "SELECT * FROM system_schema.columns WHERE keyspace_name = 'k'";
                read(select, tables * TABLE_COLUMNS)
            }),
            operation("schema_of_one", CONSTANT, |_, _| {
                let select = "SELECT * FROM system_schema.columns WHERE keyspace_name = 'k' AND table_name = 't0'";
                read(select, TABLE_COLUMNS)
            }),
            operation("create_and_drop", LINEAR, |_, _| {
                vec![create(""), cql("DROP TABLE k.t")]
            }),
        ],
    },
    Dimension {
        name: "patterns",
        usual_size: TABLE_PATTERNS,
        set_up: |patterns| {
            (0..patterns / TABLE_PATTERNS)
                .map(create_with_patterns)
                .collect()
        },
        operations: &[operation("write_to_each", LINEAR, |patterns, _| {
            let cells = join(0..TABLE_PATTERNS, ", ", |column| {
                format!("x{column} = 'Ada'")
            });
            (0..patterns / TABLE_PATTERNS)
                .map(|table| cql(format!("UPDATE k.t{table} SET {cells} WHERE k = 0")))
                .collect()
        })],
    },
    Dimension {
        name: "feeds",
        usual_size: 3,
        set_up: |feeds| {
            (0..feeds)
                .map(|table| create_wide(&format!("t{table}"), 1, "WITH cdc = true"))
                .collect()
        },
        operations: &[operation("idle", LINEAR, |_, _| vec![Action::Idle])],
    },
    Dimension {
        name: "consumers",
        usual_size: 5,
        set_up: |consumers| {
            let mut actions = vec![create(FEED)];
            actions.extend((0..consumers).map(|_| Action::Subscribe));
            actions
        },
        operations: &[operation("idle", LINEAR, |_, _| vec![Action::Idle])],
    },
    Dimension {
        name: "table_rows",
        usual_size: 2_000,
        set_up: |rows| {
            let lines = join(0..rows, "\n", |row| {
                format!("{},{},{row}", row / PARTITION_ROWS, row % PARTITION_ROWS)
            });
            let mut actions = vec![
                create(""),
                create_wide("copied", 1, ""),
                Action::File("in.csv", lines),
            ];
            actions.extend(fill(rows));
            actions
        },
        operations: &[
            operation("scan", LINEAR, |rows, _| read("SELECT * FROM k.t", rows)),
            operation("copy_to", LINEAR, |_, _| shell("COPY k.t TO 'out.csv'")),
            operation("backup", LINEAR, |_, _| {
                vec![admin("backup run main k.t --full")]
            }),
            operation("copy_from", LINEAR, |_, _| {
                shell("COPY k.copied (k, c, x0) FROM 'in.csv'")
            }),
        ],
    },
    Dimension {
        name: "unchanged_rows",
        usual_size: 10_000,
        set_up: |rows| {
            let mut actions = vec![create(TRANSACTIONAL)];
            actions.extend(fill(rows));
            actions.push(admin("backup run main k.t"));
            actions
        },
        operations: &[operation("transactional_backup", CONSTANT, |_, _| {
            vec![admin("backup run main k.t")]
        })],
    },
    // This comes last, because a failure can leave a node stopped.
    Dimension {
        name: "missed_rows",
        usual_size: 5_000,
        set_up: |rows| {
            let mut actions = vec![create(""), Action::StopThirdNode];
            actions.extend(fill(rows));
            actions.push(Action::StartThirdNode);
            actions
        },
        operations: &[Operation {
            name: "repair",
            ratio_max: LINEAR,
            actions: |_, _| vec![admin("repair k.t")],
            is_repeatable: false,
        }],
    },
];

fn join(range: Range<usize>, separator: &str, text: impl Fn(usize) -> String) -> String {
    range.map(text).collect::<Vec<_>>().join(separator)
}

fn numbers(range: Range<usize>) -> String {
    join(range, ", ", |number| number.to_string())
}

fn cql(text: impl Into<String>) -> Action {
    Action::Execute(text.into(), Vec::new())
}

/// Returns a table's options, without speculative retries. A slow read would cause them, and fetch the rows again.
fn all_options(options: &str) -> String {
    let separator = if options.is_empty() { "WITH" } else { "AND" };
    format!("{options} {separator} speculative_retry = 'NONE'")
}

fn create(options: &str) -> Action {
    let options = all_options(options);
    cql(format!(
        "CREATE TABLE k.t (k int, c int, v int, b blob, s set<int>, l list<text>, PRIMARY KEY (k, c)) {options}"
    ))
}

/// Creates a table with the key `(k, c)` and further columns from `x0`.
fn create_wide(table: &str, columns: usize, options: &str) -> Action {
    let options = all_options(options);
    let columns = join(0..columns, ", ", |column| format!("x{column} int"));
    cql(format!(
        "CREATE TABLE k.{table} (k int, c int, {columns}, PRIMARY KEY (k, c)) {options}"
    ))
}

/// Creates a table whose patterns are costly to compile, and differ from those of all others.
fn create_with_patterns(table: usize) -> Action {
    let columns = join(0..TABLE_PATTERNS, ", ", |column| {
        let length = 24 + column;
        format!(r"x{column} text CHECK REGEXP() = '\p{{L}}{{1,{length}}}(/{table})?'")
    });
    cql(format!(
        "CREATE TABLE k.t{table} (k int PRIMARY KEY, {columns})"
    ))
}

fn write_value(key: usize, bytes: usize, condition: &str) -> Action {
    let value = Random::new(key as u64).bytes(bytes);
    let update = format!("UPDATE k.t SET b = ? WHERE k = {key} AND c = 0 {condition}");
    Action::Execute(update, vec![wire(value)])
}

fn write_columns(key: usize, columns: usize) -> Action {
    let cells = join(0..columns, ", ", |column| format!("x{column} = {column}"));
    cql(format!(
        "UPDATE k.dense SET {cells} WHERE k = {key} AND c = 0"
    ))
}

/// Adds elements to the set of row 0, or removes them.
fn change_set(key: usize, operator: char, elements: usize) -> Action {
    let mut set = (elements as i32).to_be_bytes().to_vec();
    for element in 0..elements as i32 {
        set.extend_from_slice(&4_i32.to_be_bytes());
        set.extend_from_slice(&element.to_be_bytes());
    }
    let update = format!("UPDATE k.t SET s = s {operator} ? WHERE k = {key} AND c = 0");
    Action::Execute(update, vec![wire(set)])
}

/// Writes small rows of one partition, in one mutation.
fn write_rows(key: usize, rows: usize) -> Action {
    let rows = numbers(0..rows);
    cql(format!(
        "UPDATE k.t SET v = 1 WHERE k = {key} AND c IN ({rows})"
    ))
}

fn write_partitions(keys: Range<usize>) -> Action {
    let keys = numbers(keys);
    cql(format!(
        "UPDATE k.t SET v = 1 WHERE k IN ({keys}) AND c = 0"
    ))
}

/// Returns the writes that store rows of a common size in `k.t`.
fn fill(rows: usize) -> Vec<Action> {
    let value = Bytes::from(Random::new(0).bytes(ROW_BYTES));
    let clustering = numbers(0..PARTITION_ROWS);
    (0..rows / PARTITION_ROWS)
        .map(|key| {
            let update = format!("UPDATE k.t SET b = ? WHERE k = {key} AND c IN ({clustering})");
            Action::Execute(update, vec![wire(value.clone())])
        })
        .collect()
}

fn transaction(body: &str) -> Vec<Action> {
    vec![cql(format!("BEGIN TRANSACTION {body} COMMIT TRANSACTION"))]
}

/// Reads in small pages, so that any work that each page repeats becomes visible.
fn read(query: &str, rows: usize) -> Vec<Action> {
    vec![Action::Read {
        cql: query.to_owned(),
        page_size: 100,
        rows,
    }]
}

fn consume(changes: usize, with_rows: bool) -> Vec<Action> {
    vec![Action::Consume { changes, with_rows }]
}

fn admin(line: &str) -> Action {
    let words = std::iter::once("admin").chain(line.split(' '));
    Action::Run(words.map(str::to_owned).collect())
}

fn shell(command: &str) -> Vec<Action> {
    let words = ["shell", "--consistency", "QUORUM", "-e", command];
    vec![Action::Run(words.map(str::to_owned).into())]
}
