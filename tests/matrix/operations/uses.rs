//! The uses of rule 3: operations that read, publish, copy, repair, move, restore, overwrite and delete the rows of an
//! extreme shape. Each runs once for a condition, and compares the rows afterwards.
//!
//! They take the place of the procedures, whose rows are small. A shape cannot affect their other options.

mod replay;

use super::admin::REPOSITORY;
use super::feeds::wait_for_changes;
use super::procedure::{Move, perform, profile, run_program};
use super::tables::{Table, TableKind, has_key};
use crate::cell::Cell;
use crate::condition::{Data, NODES};
use crate::conditions::shapes::with_long_timeouts;
use crate::operation::{Levels, Operation, Profile, Schedule, Seen, Sighting, Step, Turn, ready};
use crate::outcome::{Failure, Outcome};
use crate::queries::{execute, execute_at, move_once, once, read};
use crate::request::{Attempt, Protocol, Receipt, Reply, send};
use crate::shape::{self, SHARED, Shape};
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use crate::watch::NODES_MAX;
use anyhow::{Context, bail, ensure};
use base64::Engine;
use bytes::Bytes;
use quorate_cluster::TransactionalMode;
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Refusal, Setup, until, wire};
use std::rc::Rc;

const PLAIN: TableKind = TableKind::Mode(TransactionalMode::Off);

#[derive(Clone, Copy)]
struct Use {
    name: &'static str,
    /// The action. An error that no node or program has reported means that the data is wrong.
    body: for<'a> fn(Stage<'a>) -> Step<'a>,
    turn: Turn,
    runs_with: fn(Shape) -> bool,
    has_repository: bool,
    exceeds_limit: bool,
}

const USE: Use = Use {
    name: "",
    body: |_| ready(()),
    turn: Turn::Afterwards,
    runs_with: |_| true,
    has_repository: false,
    exceeds_limit: false,
};
/// These tools read with `SELECT`, which may fail on the dead cells, and would copy none of them.
const TOOL: Use = Use {
    runs_with: |shape| !shape.has_dead_cells(),
    ..USE
};
const LAST: Use = Use {
    turn: Turn::Last,
    ..USE
};

const USES: &[Use] = &[
    Use {
        name: "read",
        body: |stage| Box::pin(read_rows(stage)),
        ..USE
    },
    Use {
        name: "call_functions",
        body: |stage| Box::pin(call_functions(stage)),
        ..USE
    },
    Use {
        name: "call_user_function",
        body: |stage| Box::pin(call_user_function(stage)),
        // The other shapes have no large value that can be an argument.
        runs_with: |shape| matches!(shape, Shape::Value | Shape::Collection | Shape::Key),
        ..USE
    },
    Use {
        name: "exceed_limit",
        body: |stage| Box::pin(exceed_limit(stage)),
        // The other shapes are not near a limit.
        runs_with: |shape| matches!(shape, Shape::Value | Shape::Key),
        exceeds_limit: true,
        ..USE
    },
    Use {
        name: "initial_scan",
        body: |stage| Box::pin(initial_scan(stage)),
        ..USE
    },
    Use {
        name: "publish",
        body: |stage| Box::pin(publish(stage)),
        ..USE
    },
    Use {
        name: "read_log_table",
        body: |stage| Box::pin(read_log_table(stage)),
        ..USE
    },
    Use {
        name: "copy",
        body: |stage| Box::pin(copy(stage)),
        ..TOOL
    },
    Use {
        name: "import",
        body: |stage| Box::pin(import(stage)),
        ..TOOL
    },
    Use {
        name: "build_index_and_view",
        body: |stage| Box::pin(build_index_and_view(stage)),
        ..USE
    },
    Use {
        name: "alter_table",
        body: |stage| Box::pin(alter_table(stage)),
        ..USE
    },
    Use {
        name: "undrop",
        body: |stage| Box::pin(undrop(stage)),
        ..USE
    },
    Use {
        name: "compact",
        body: |stage| Box::pin(compact(stage)),
        ..USE
    },
    Use {
        name: "snapshot",
        body: |stage| Box::pin(snapshot(stage)),
        ..USE
    },
    Use {
        name: "restore_point_in_time",
        body: |stage| Box::pin(replay::restore_point_in_time(stage)),
        has_repository: true,
        ..USE
    },
    Use {
        name: "repair",
        body: |stage| Box::pin(repair(stage)),
        ..USE
    },
    Use {
        name: "move",
        body: |stage| Box::pin(join(stage)),
        ..LAST
    },
    // It needs a fourth node, which `move` has left.
    Use {
        name: "deliver_hints",
        body: |stage| Box::pin(replay::deliver_hints(stage)),
        ..LAST
    },
    Use {
        name: "replace",
        body: |stage| Box::pin(replace(stage)),
        ..LAST
    },
    Use {
        name: "leave",
        body: |stage| Box::pin(leave(stage)),
        ..LAST
    },
    Use {
        name: "remove",
        body: |stage| Box::pin(remove(stage)),
        // It costs another join, and its rows travel as those of a replacement do.
        runs_with: |shape| shape == Shape::Value,
        ..LAST
    },
    Use {
        name: "back_up_and_restore",
        body: |stage| Box::pin(back_up_and_restore(stage)),
        has_repository: true,
        ..LAST
    },
    Use {
        name: "overwrite_and_delete",
        body: |stage| Box::pin(overwrite_and_delete(stage)),
        ..LAST
    },
];

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    USES.iter()
        .map(|entry| Rc::new(*entry) as Rc<dyn Operation>)
        .collect()
}

impl Operation for Use {
    fn name(&self) -> String {
        format!("use.{}", self.name)
    }

    fn profile(&self) -> Profile {
        Profile {
            is_refused: self.exceeds_limit,
            ..profile(Schedule::Concurrent, Levels::Own)
        }
    }

    fn runs_under(&self, condition: &str) -> bool {
        Shape::ALL
            .into_iter()
            .any(|shape| shape.name() == condition && (self.runs_with)(shape))
    }

    fn has_repository(&self) -> bool {
        self.has_repository
    }

    fn turn(&self, _data: &Data) -> Turn {
        self.turn
    }

    fn is_large_write(&self, _data: &Data) -> bool {
        self.exceeds_limit
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            std::fs::create_dir_all(site.directory(cell))?;
            once(site, SHARED, Box::pin(reset_shared_tables(site))).await
        })
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, _attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(async move {
            let shape = site.plan.data.shape.context("the plan has no shape")?;
            let Err(error) = (self.body)(Stage { site, cell, shape }).await else {
                return Ok(Reply::new(Outcome::Done));
            };
            Ok(match failure_of(&error) {
                Some(failure) => Reply::failed(failure, Receipt::default()),
                None => Reply {
                    wrong_answer: Some(format!("{error:#}")),
                    ..Reply::new(Outcome::Done)
                },
            })
        })
    }

    fn observe_replica<'a>(
        &'a self,
        _site: &'a Site,
        _cell: &'a Cell,
        _node: u8,
    ) -> Step<'a, Vec<Seen>> {
        ready(Vec::new())
    }

    fn observe_result<'a>(&'a self, _site: &'a Site, _cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        ready(Vec::new())
    }
}

/// Returns the failure that a node or a program has reported, if that is the cause of an error.
fn failure_of(error: &anyhow::Error) -> Option<Failure> {
    let code = match error.downcast_ref::<Failure>() {
        Some(failure) => failure.code,
        None => error.downcast_ref::<Refusal>()?.code(),
    };
    let message = format!("{error:#}");
    Some(Failure { code, message })
}

/// Returns the tables that have a shared row. Counters cannot take the shapes of rows.
fn shared_tables() -> Vec<Table> {
    TableKind::all()
        .into_iter()
        .filter(|kind| *kind != TableKind::Counter)
        .map(|kind| Table::new(kind, ""))
        .collect()
}

async fn reset_shared_tables(site: &Site) -> anyhow::Result<()> {
    for table in shared_tables() {
        table.reset_shared(site).await?;
    }
    Ok(())
}

fn plain_table(name: String) -> Table {
    Table { kind: PLAIN, name }
}

/// The cell in which a use runs.
#[derive(Clone, Copy)]
struct Stage<'a> {
    site: &'a Site,
    cell: &'a Cell,
    shape: Shape,
}

/// The way in which a statement is sent.
#[derive(Clone, Copy)]
struct Route {
    node: u8,
    level: Consistency,
    protocol: Protocol,
}

impl Route {
    const QUORUM: Self = Self {
        node: 1,
        level: Consistency::Quorum,
        protocol: Protocol::Grpc,
    };

    /// Returns the route on which a replica answers from its own rows.
    fn only(node: u8) -> Self {
        Self {
            node,
            level: Consistency::One,
            ..Self::QUORUM
        }
    }
}

impl Stage<'_> {
    async fn run(self, line: &str) -> anyhow::Result<String> {
        Box::pin(run_program(self.site, self.cell, line))
            .await
            .with_context(|| line.to_owned())
    }

    /// Sends a statement once, and returns its first page.
    async fn ask(self, route: Route, cql: &str) -> anyhow::Result<Vec<Vec<Option<Bytes>>>> {
        let cell = Cell {
            protocol: route.protocol,
            level: Some(route.level),
            ..self.cell.clone()
        };
        let attempt = Attempt {
            coordinator: route.node,
            timestamp: self.site.timestamp(),
            ..Attempt::default()
        };
        let reply = Box::pin(send(self.site, &cell, &attempt, cql)).await?;
        match reply.failure {
            Some(failure) => Err(anyhow::Error::new(failure).context(format!("{cql:.100}"))),
            None => Ok(reply.rows),
        }
    }

    fn key(self, table: &Table) -> String {
        table.shared_key(&self.site.plan.data)
    }

    /// Returns the table and the restriction of its shared row.
    fn shared_row(self, table: &Table) -> String {
        format!("{} WHERE k = '{}' AND c = 0", table.name, self.key(table))
    }

    /// Checks that `source`, a table and a restriction, finds one row with all live cells of the shape.
    async fn expect_row(self, route: Route, source: &str) -> anyhow::Result<()> {
        let (columns, values): (Vec<String>, Vec<Bytes>) =
            self.shape.live_cells().into_iter().unzip();
        let select = format!("SELECT {} FROM {source}", columns.join(", "));
        let rows = self
            .ask(route, &select)
            .await
            .with_context(|| format!("{source:.40}"))?;
        let expected: Vec<Option<Bytes>> = values.into_iter().map(Some).collect();
        ensure!(
            rows.len() == 1 && rows.first() == Some(&expected),
            "node {} returns {} rows instead of the stored one from {source:.100}",
            route.node,
            rows.len()
        );
        Ok(())
    }

    async fn expect_shared_row(self, table: &Table) -> anyhow::Result<()> {
        self.expect_row(Route::QUORUM, &self.shared_row(table))
            .await
    }

    /// Returns `None` for the error that a `SELECT` of the dead cells may get.
    fn unless_over_limit<T>(self, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        let failure = result.as_ref().err().and_then(failure_of);
        if self.shape.has_dead_cells()
            && failure.is_some_and(|failure| failure.is_over_tombstone_limit())
        {
            return Ok(None);
        }
        result.map(Some)
    }

    fn own_table(self) -> Table {
        plain_table(format!("{KEYSPACE}.{}", self.cell.object()))
    }

    /// Creates the cell's own table with a row of the shape, for a use that would spoil a shared one.
    async fn fill_own_table(self) -> anyhow::Result<Table> {
        let table = self.own_table();
        Box::pin(table.create(self.site)).await?;
        Box::pin(table.store(self.site, &self.key(&table))).await?;
        self.shape.settle(self.site).await?;
        Ok(table)
    }
}

/// Reads the row through both protocols, and scans all columns of its table.
async fn read_rows(stage: Stage<'_>) -> anyhow::Result<()> {
    let client = stage.site.client(1, None)?;
    for table in shared_tables() {
        for protocol in [Protocol::Grpc, Protocol::Native] {
            let route = Route {
                protocol,
                ..Route::QUORUM
            };
            stage.expect_row(route, &stage.shared_row(&table)).await?;
        }
        let scan = format!("SELECT * FROM {}", table.name);
        let rows = client.read_all_pages(&scan, Consistency::Quorum, 100).await;
        if let Some(rows) = stage.unless_over_limit(rows.with_context(|| scan.clone()))? {
            let key = stage.key(&table);
            let shared = rows.iter().filter(|row| has_key(row, &key));
            ensure!(shared.count() == 2, "{scan} omits a row");
        }
    }
    Ok(())
}

/// Applies conversions, masks, aggregates and the functions of collections to the stored row.
async fn call_functions(stage: Stage<'_>) -> anyhow::Result<()> {
    // The results of the first list are small. Those of the second may exceed the memory of a request.
    let (small, large): (&[&str], &[&str]) = match stage.shape {
        Shape::Value => (
            &["writetime(b)", "count(b)", "mask_hash(b, 'SHA-256')"],
            &[
                "JSON *",
                "to_json(b)",
                "text_as_blob(b)",
                "mask_inner(b, 1, 1)",
                "max(b)",
            ],
        ),
        Shape::Collection => (
            &["collection_count(s), collection_max(s), collection_avg(s)"],
            &["JSON *", "to_json(s)", "max(s)"],
        ),
        Shape::Tombstones | Shape::Expired => (&["count(s)", "to_json(s)", "JSON *"], &[]),
        Shape::Columns | Shape::Key | Shape::Tables => (
            &[
                "JSON *",
                "token(k), to_json(k), text_as_blob(k), w + 1",
                "max(k)",
            ],
            &[],
        ),
    };
    let row = stage.shared_row(&Table::new(PLAIN, ""));
    for selection in small.iter().chain(large) {
        let select = format!("SELECT {selection} FROM {row}");
        let result = stage.ask(Route::QUORUM, &select).await;
        if is_over_memory_limit(&result) && large.contains(selection) {
            continue;
        }
        if let Some(rows) = stage.unless_over_limit(result)? {
            ensure!(
                rows.len() == 1 && rows.iter().flatten().all(Option::is_some),
                "{selection} has no result"
            );
        }
    }
    Ok(())
}

/// Passes the large value of the stored row to a user-defined function, which returns the size of its input.
async fn call_user_function(stage: Stage<'_>) -> anyhow::Result<()> {
    let table = Table::new(PLAIN, "");
    let cells = stage.shape.live_cells();
    let cell_bytes = cells.first().map_or(0, |(_, value)| value.len());
    let (column, cql_type, value_bytes) = match stage.shape {
        Shape::Value => ("b", "text", cell_bytes),
        Shape::Collection => ("s", "set<int>", cell_bytes),
        _ => ("k", "text", stage.key(&table).len()),
    };
    // The result takes the first 8 bytes of the memory, and the argument follows with its length.
    let input_bytes = 4 + value_bytes;
    let pages = (8 + input_bytes).div_ceil(64 << 10);
    let name = stage.cell.object();
    let module = wat::parse_str(format!(
        r#"(module (memory (export "memory") {pages})
            (func (export "alloc") (param i32) (result i32) i32.const 8)
            (func (export "{name}") (param i32 i32) (result i64)
                (i32.store8 (i32.const 3) (i32.const 4))
                (i32.store (i32.const 4) (local.get 1))
                (i64.const 8)))"#
    ))?;
    let body = base64::engine::general_purpose::STANDARD.encode(module);
    let create = format!(
        "CREATE OR REPLACE FUNCTION {KEYSPACE}.{name} (a {cql_type}) RETURNS NULL ON NULL INPUT \
         RETURNS blob LANGUAGE wasm AS '{body}'"
    );
    execute(stage.site, &create).await?;
    stage.site.wait_for_live_nodes().await?;
    let select = format!("SELECT {name}({column}) FROM {}", stage.shared_row(&table));
    let result = stage.ask(Route::QUORUM, &select).await;
    if stage.shape == Shape::Value && is_over_memory_limit(&result) {
        return Ok(());
    }
    let size = Bytes::copy_from_slice(&u32::try_from(input_bytes)?.to_le_bytes());
    ensure!(
        result? == vec![vec![Some(size)]],
        "the function has not received the whole value"
    );
    Ok(())
}

/// Returns whether a request was refused with the limit on its memory.
fn is_over_memory_limit<T>(result: &anyhow::Result<T>) -> bool {
    let failure = result.as_ref().err().and_then(failure_of);
    failure
        .is_some_and(|failure| failure.is_refusal() && failure.message.contains("bytes of memory"))
}

/// Writes slightly more than the limit of the shape.
async fn exceed_limit(stage: Stage<'_>) -> anyhow::Result<()> {
    let (key_bytes, value_bytes) = match stage.shape {
        Shape::Key => (shape::KEY_BYTES_MAX + 1, 1),
        _ => (1, shape::WRITE_BYTES_MAX),
    };
    let table = Table::new(PLAIN, "").name;
    let insert = format!("INSERT INTO {table} (k, c, b) VALUES (?, 0, ?)");
    let values = vec![wire(vec![b'k'; key_bytes]), wire(vec![b'x'; value_bytes])];
    let client = stage.site.client(1, None)?;
    client.execute(&insert, values, Consistency::Quorum).await?;
    bail!("a write beyond the limit was accepted")
}

async fn initial_scan(stage: Stage<'_>) -> anyhow::Result<()> {
    let table = Table::new(TableKind::WithFeed, "").name;
    let line = format!("changes {table} --initial-scan --rows --stop-at-end");
    let output = stage.run(&line).await?;
    let end = stage.shape.end_of_row();
    ensure!(
        output
            .lines()
            .any(|event| event.contains(SHARED) && event.contains(&end)),
        "the initial scan omits the row, or its end"
    );
    Ok(())
}

/// Reads the whole feed. Then writes the row again, and reads those changes with their rows.
async fn publish(stage: Stage<'_>) -> anyhow::Result<()> {
    let Stage { site, shape, .. } = stage;
    let table = Table::new(TableKind::WithFeed, "");
    let name = &table.name;
    let reader = format!("changes {name} --from oldest --stop-at-end --cursor-file cursor");
    for (option, barrier) in [("", "first barrier"), ("--rows", "second barrier")] {
        if !option.is_empty() {
            shape
                .store(site, Consistency::All, name, &stage.key(&table))
                .await?;
        }
        // This change shows that the reader gets past the large ones.
        let insert = format!("INSERT INTO {name} (k, c) VALUES ('{barrier}', 0)");
        execute(site, &insert).await?;
        let output = stage.run(&format!("{reader} {option}")).await?;
        let mut expected = vec![barrier.to_owned(), shape.end_of_changes()];
        if !option.is_empty() {
            expected.push(format!("\"current\":{{\"k\":\"{SHARED}"));
        }
        for text in expected {
            ensure!(output.contains(&text), "{reader} {option} omits {text}");
        }
    }
    Ok(())
}

/// Reads the changes of a row from the log table. The feed of the shared table has those of many other cells.
async fn read_log_table(stage: Stage<'_>) -> anyhow::Result<()> {
    let Stage { site, shape, .. } = stage;
    let table = Table {
        kind: TableKind::WithFeed,
        ..stage.own_table()
    };
    let key = stage.key(&table);
    Box::pin(table.create_enabled(site)).await?;
    Box::pin(table.store(site, &key)).await?;
    Box::pin(wait_for_changes(site, &table, &key, "barrier")).await?;
    let mut columns: Vec<String> = shape.live_cells().into_iter().map(|cell| cell.0).collect();
    let values_min = 1 + columns.len();
    if shape.has_dead_cells() {
        // The elements are in one of these.
        columns = vec!["s".to_owned(), "\"cdc$deleted_elements_s\"".to_owned()];
    }
    let log = format!("{}_scylla_cdc_log", table.name);
    let select = format!("SELECT k, {} FROM {log}", columns.join(", "));
    let client = site.client(1, None)?;
    let rows = client.read_all_pages(&select, Consistency::Quorum, 100);
    let rows = rows.await.with_context(|| log.clone())?;
    ensure!(
        rows.iter().any(|row| {
            let values = row.iter().filter(|value| value.kind.is_some());
            has_key(row, &key) && values.count() >= values_min
        }),
        "{log} omits the change, or a part of it"
    );
    execute(site, &format!("DROP TABLE {}", table.name)).await
}

async fn copy(stage: Stage<'_>) -> anyhow::Result<()> {
    let target = stage.own_table();
    target.create(stage.site).await?;
    let source = Table::new(PLAIN, "");
    for (table, direction) in [(&source, "TO"), (&target, "FROM")] {
        let cql = format!(
            "COPY {} {direction} 'rows.csv' WITH HEADER = true",
            table.name
        );
        let line = format!("shell --consistency QUORUM --request-timeout 30 -e `{cql}`");
        stage.run(&line).await?;
    }
    stage.expect_shared_row(&target).await
}

async fn import(stage: Stage<'_>) -> anyhow::Result<()> {
    let setup = with_long_timeouts(Setup::nodes(1))
        .with_default_sizes()
        .set("cluster_name=source")
        .set("num_tokens=2");
    let source = Box::pin(Cluster::launch(setup)).await?;
    let keyspace = stage.cell.object();
    let table = plain_table(format!("{keyspace}.t"));
    let key = stage.key(&table);
    let columns = table.columns(&stage.site.plan.data)?;
    let statements = [
        format!(
            "CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', 'dc1': 1}}"
        ),
        format!(
            "CREATE TABLE {} ({columns}, PRIMARY KEY (k, c))",
            table.name
        ),
        table.first_write(&key),
    ];
    let statements = statements
        .into_iter()
        .map(|cql| (cql, Vec::new()))
        .chain(stage.shape.writes(&table.name, &key));
    let client = source.direct(1)?;
    for (cql, values) in statements {
        client.execute(&cql, values, Consistency::One).await?;
    }
    let line = format!(
        "import cassandra --from {} --keyspace $o --replication 3 --consistency QUORUM",
        source.host(1)
    );
    stage.run(&line).await?;
    stage.expect_shared_row(&table).await
}

async fn build_index_and_view(stage: Stage<'_>) -> anyhow::Result<()> {
    let site = stage.site;
    let table = stage.fill_own_table().await?.name;
    let view = format!("{}_by_w", stage.cell.object());
    let mut statements = vec![
        format!("CREATE INDEX ON {table} (w) USING 'sai'"),
        format!(
            "CREATE MATERIALIZED VIEW {KEYSPACE}.{view} AS SELECT * FROM {table} \
             WHERE w IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY ((w, c), k)"
        ),
    ];
    if stage.shape.has_large_set() {
        statements.push(format!("CREATE INDEX ON {table} (s) USING 'sai'"));
    }
    for cql in statements {
        execute(site, &cql).await?;
    }
    site.wait_for_live_nodes().await?;
    // Queries scan the table while an index is being built.
    for node in site.live_nodes() {
        until("the builds have ended", STATE_TIMEOUT, async || {
            let indexes = "SELECT is_building FROM system_views.indexes";
            let indexes = stage.ask(Route::only(node), indexes).await?;
            let mut flags = indexes.iter().flatten().flatten();
            ensure!(
                flags.all(|flag| flag.as_ref() == [0]),
                "an index is being built"
            );
            let views = "SELECT view_name FROM system.built_views";
            let views = stage.ask(Route::only(node), views).await?;
            let mut names = views.iter().flatten().flatten();
            ensure!(
                names.any(|name| name.as_ref() == view.as_bytes()),
                "the view is being built"
            );
            Ok(())
        })
        .await?;
    }
    for source in [
        format!("{table} WHERE w = 0 AND c = 0 ALLOW FILTERING"),
        format!("{KEYSPACE}.{view} WHERE w = 0 AND c = 0"),
    ] {
        stage.expect_row(Route::QUORUM, &source).await?;
    }
    execute(site, &format!("DROP MATERIALIZED VIEW {KEYSPACE}.{view}")).await?;
    execute(site, &format!("DROP TABLE {table}")).await
}

/// Adds a column, makes the table transactional, and drops the large columns.
async fn alter_table(stage: Stage<'_>) -> anyhow::Result<()> {
    let site = stage.site;
    let table = stage.fill_own_table().await?;
    let alter = format!("ALTER TABLE {}", table.name);
    execute(site, &format!("{alter} ADD added int")).await?;
    move_once(site, &format!("{alter} WITH transactional_mode = 'full'")).await?;
    let row = format!("k = '{}' AND c = 0", stage.key(&table));
    let transaction = format!(
        "BEGIN TRANSACTION UPDATE {} SET v += 1, added = 1 WHERE {row}; COMMIT TRANSACTION",
        table.name
    );
    stage.ask(Route::QUORUM, &transaction).await?;
    stage.expect_shared_row(&table).await?;
    execute(site, &format!("{alter} DROP (b, s)")).await?;
    let select = format!("SELECT * FROM {}", stage.shared_row(&table));
    let rows = stage.ask(Route::QUORUM, &select).await?;
    ensure!(rows.len() == 1, "the row has gone with its columns");
    execute(site, &format!("DROP TABLE {}", table.name)).await
}

async fn undrop(stage: Stage<'_>) -> anyhow::Result<()> {
    let table = stage.fill_own_table().await?;
    execute(stage.site, &format!("DROP TABLE {}", table.name)).await?;
    stage.run(&format!("admin undrop {}", table.name)).await?;
    stage.expect_shared_row(&table).await
}

async fn compact(stage: Stage<'_>) -> anyhow::Result<()> {
    stage.run("admin flush m").await?;
    stage.run("admin compact m").await?;
    for table in shared_tables() {
        stage
            .expect_row(Route::only(1), &stage.shared_row(&table))
            .await?;
    }
    Ok(())
}

async fn snapshot(stage: Stage<'_>) -> anyhow::Result<()> {
    let table = Table::new(PLAIN, "").name;
    stage.run("admin snapshot create $o m").await?;
    let restore = format!("admin restore --snapshot $o {table} --as $o");
    stage.run(&restore).await?;
    stage.expect_shared_row(&stage.own_table()).await
}

/// Writes a row while node 3 is down, and repairs all tables when it has replayed its commit log.
async fn repair(stage: Stage<'_>) -> anyhow::Result<()> {
    let Stage { site, shape, .. } = stage;
    let table = stage.own_table();
    let key = stage.key(&table);
    table.create(site).await?;
    site.wait_for_live_nodes().await?;
    site.kill(3).await?;
    site.wait_for_live_nodes().await?;
    execute_at(site, Consistency::Quorum, &table.first_write(&key)).await?;
    shape
        .store(site, Consistency::Quorum, &table.name, &key)
        .await?;
    site.revive(3).await?;
    site.wait_for_live_nodes().await?;
    stage.run("admin repair m").await?;
    ensure!(is_stored_on(stage, 3, &table).await?, "node 3 asks another");
    stage
        .expect_row(Route::only(3), &stage.shared_row(&table))
        .await
}

/// Returns the member beyond the first three. It is added unless an earlier use has left one.
async fn further_node(site: &Site) -> anyhow::Result<u8> {
    let node = {
        let mut cluster = site.cluster().await;
        match (NODES + 1..=NODES_MAX).find(|node| cluster.resident_bytes(*node).is_ok()) {
            Some(node) => node,
            None => cluster.add_with(&["--set", "rack=rack4"])?,
        }
    };
    site.wait_until_quiet().await?;
    Ok(node)
}

/// Adds a node, which becomes a replica of about three quarters of the shared rows.
async fn join(stage: Stage<'_>) -> anyhow::Result<()> {
    let node = further_node(stage.site).await?;
    expect_moved_rows(stage, node).await
}

async fn replace(stage: Stage<'_>) -> anyhow::Result<()> {
    let lost = further_node(stage.site).await?;
    // The new node must notice the silence of the old one. The others still ignore silence.
    let flags = "--replace $id --set rack=rack4 --set phi_threshold=12";
    let moves = [
        Move::KeepId(lost),
        Move::Kill(lost),
        Move::Start(lost + 1, flags),
    ];
    retire(stage, lost, &moves).await?;
    expect_moved_rows(stage, lost + 1).await
}

async fn leave(stage: Stage<'_>) -> anyhow::Result<()> {
    let node = further_node(stage.site).await?;
    let moves = [Move::Run(node, "admin leave"), Move::Rest, Move::Kill(node)];
    retire(stage, node, &moves).await?;
    expect_three_replicas(stage).await
}

async fn remove(stage: Stage<'_>) -> anyhow::Result<()> {
    let lost = further_node(stage.site).await?;
    // The node that takes the command must notice the silence of the lost one.
    let moves = [
        Move::KeepId(lost),
        Move::Kill(3),
        Move::Start(3, "--set phi_threshold=12"),
        Move::Settle,
        Move::Kill(lost),
        Move::Run(3, "admin remove $id"),
    ];
    retire(stage, lost, &moves).await?;
    expect_three_replicas(stage).await
}

/// Makes the moves that end the membership of a node, and waits for the movement.
async fn retire(stage: Stage<'_>, node: u8, moves: &[Move]) -> anyhow::Result<()> {
    Box::pin(perform(stage.site, stage.cell, moves)).await?;
    // Later cells must not count it as a member that is down.
    stage.site.mark_running(node);
    stage.site.wait_until_quiet().await
}

/// Checks that the first three nodes are the replicas of all shared rows again, and reads those of one.
async fn expect_three_replicas(stage: Stage<'_>) -> anyhow::Result<()> {
    // In this mode, every read asks a majority.
    let full = TableKind::Mode(TransactionalMode::Full);
    for table in shared_tables().iter().filter(|table| table.kind != full) {
        for node in 1..=NODES {
            let is_stored = is_stored_on(stage, node, table).await?;
            ensure!(is_stored, "node {node} asks another for {}", table.name);
        }
    }
    expect_moved_rows(stage, NODES).await
}

async fn expect_moved_rows(stage: Stage<'_>, node: u8) -> anyhow::Result<()> {
    let mut moved = 0;
    for table in shared_tables() {
        moved += usize::from(is_stored_on(stage, node, &table).await?);
        stage
            .expect_row(Route::only(node), &stage.shared_row(&table))
            .await?;
    }
    ensure!(moved > 0, "node {node} has none of the rows");
    Ok(())
}

/// Returns whether a node reads the partition of the shared row without asking another.
async fn is_stored_on(stage: Stage<'_>, node: u8, table: &Table) -> anyhow::Result<bool> {
    // Row 1 is small, so that the read is too quick for a speculative one.
    let (name, key) = (&table.name, stage.key(table));
    let select = format!("SELECT v FROM {name} WHERE k = '{key}' AND c = 1");
    let rows = read(stage.site, node, Consistency::One, &select).await?;
    rows.accepted()?;
    Ok(!rows.is_remote)
}

async fn back_up_and_restore(stage: Stage<'_>) -> anyhow::Result<()> {
    Box::pin(perform(stage.site, stage.cell, REPOSITORY)).await?;
    stage.run("admin backup run $o m").await?;
    stage.run("admin backup verify $o").await?;
    stage.run("admin restore $o m --as $o").await?;
    let keyspace = stage.cell.object();
    for table in shared_tables() {
        let restored = Table {
            name: table.name.replacen(KEYSPACE, &keyspace, 1),
            ..table
        };
        stage.expect_shared_row(&restored).await?;
    }
    if stage.shape == Shape::Tables {
        for number in 0..shape::TABLES {
            let table = shape::further_table(&keyspace, number);
            let select = format!("SELECT k FROM {table} WHERE k = {number}");
            let rows = stage.ask(Route::QUORUM, &select).await?;
            ensure!(rows.len() == 1, "{table} lacks its row");
        }
    }
    Ok(())
}

/// Writes the large columns again, and then deletes them. The statements on rows delete whole rows.
async fn overwrite_and_delete(stage: Stage<'_>) -> anyhow::Result<()> {
    let Stage { site, shape, .. } = stage;
    let columns = if shape.has_dead_cells() {
        "s".to_owned()
    } else {
        let cells = shape.live_cells().into_iter();
        let names: Vec<String> = cells.map(|(column, _)| column).collect();
        names.join(", ")
    };
    for table in shared_tables() {
        shape
            .store(site, Consistency::All, &table.name, &stage.key(&table))
            .await?;
        stage.expect_shared_row(&table).await?;
        let row = stage.shared_row(&table);
        let delete = format!("DELETE {columns} FROM {row}");
        stage.ask(Route::QUORUM, &delete).await?;
        let select = format!("SELECT {columns} FROM {row}");
        let rows = stage.ask(Route::QUORUM, &select).await;
        if let Some(rows) = stage.unless_over_limit(rows)? {
            ensure!(
                rows.len() == 1 && rows.iter().flatten().all(Option::is_none),
                "{} does not show the deletion of the columns",
                table.name
            );
        }
    }
    Ok(())
}
