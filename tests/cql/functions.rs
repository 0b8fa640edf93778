//! Tests user-defined functions (UDFs) on real nodes: execution, permissions and isolation from other
//! requests.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use quorate_client::proto::Consistency;
use quorate_client::{Operation, Query, RequestOptions};
use quorate_tests::{
    Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, fails_with_any, integer, rows_of,
    with_cluster,
};
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::batch::Batch;
use std::cell::Cell;
use std::path::Path;
use std::process::Command;

const ENABLED: &str = "user_functions=true";
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
const TABLE: &str = "CREATE TABLE shop.t (k int, c int, v int, PRIMARY KEY (k, c))";
const ADDS: &str = "(i32.add (local.get $a) (local.get $b))";
const MULTIPLIES: &str = "(i32.mul (local.get $a) (local.get $b))";

/// Returns a statement that creates `shop.f(a int, b int)` with the WebAssembly instructions `code` as its
/// body.
fn function(code: &str) -> anyhow::Result<String> {
    let module = wat::parse_str(format!(
        r#"(module (memory (export "memory") 1)
          (func (export "alloc") (param i32) (result i32) i32.const 0)
          (func $swap (param i32) (result i32)
            (i32.or (i32.and (i32.rotl (local.get 0) (i32.const 8)) (i32.const 0x00ff00ff))
                    (i32.and (i32.rotr (local.get 0) (i32.const 8)) (i32.const 0xff00ff00))))
          (func $f (param $a i32) (param $b i32) (result i32) {code})
          (func (export "f") (param i32 i32) (result i64)
            (i32.store (i32.const 4)
              (call $swap (call $f (call $swap (i32.load (i32.const 4))) (call $swap (i32.load (i32.const 12))))))
            i64.const 8))"#
    ))?;
    Ok(format!(
        "CREATE OR REPLACE FUNCTION shop.f (a int, b int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE wasm AS '{}'",
        STANDARD.encode(module)
    ))
}

async fn session(cluster: &Cluster, role: &str, password: &str) -> anyhow::Result<Session> {
    let builder = SessionBuilder::new().known_node(format!("{}:9042", cluster.host(1)));
    Ok(Box::pin(builder.user(role, password).build()).await?)
}

#[test]
fn functions_run_on_the_coordinator_and_survive_a_restart() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2).set(ENABLED), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client.execute(TABLE, ()).await?;
        let created = client.execute(&function(ADDS)?, ()).await?.schema_change;
        assert_eq!(
            created.and_then(|change| change.function).as_deref(),
            Some("f(int, int)")
        );
        let aggregate = "CREATE AGGREGATE shop.total (int) SFUNC f STYPE int INITCOND 0";
        client.execute(aggregate, ()).await?;
        let listed = "SELECT initcond FROM system_schema.aggregates WHERE keyspace_name = 'shop'";
        assert_eq!(client.execute(listed, ()).await?.single::<String>()?, "0");

        // Disable UDFs on node 2. It still stores their definitions, and leads LWTs that call them.
        cluster.kill_all()?;
        cluster.set(2, "user_functions=false")?;
        cluster.start(1)?;
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
        let ask = async |number, text: &str| {
            let direct = cluster.direct(number)?;
            anyhow::Ok(direct.execute(text, Vec::new(), Consistency::One).await?)
        };
        for k in 0..20 {
            let text = format!(
                "INSERT INTO shop.t (k, c, v) VALUES (f({k}, 0), 0, f({k}, 1)) IF NOT EXISTS"
            );
            ask(1, &text).await?;
        }
        ask(1, "INSERT INTO shop.t (k, c, v) VALUES (-1, 0, f(40, 2))").await?;
        let own = ask(1, "SELECT total(v) FROM shop.t").await?;
        assert_eq!(rows_of(own), [[integer(252)]]);
        for text in [
            "SELECT total(v) FROM shop.t",
            "DELETE FROM shop.t WHERE k = f(1, 1)",
            &function(ADDS)?,
        ] {
            fails_with(ask(2, text).await, "user_functions = true")?;
        }
        ask(2, "DROP AGGREGATE shop.total").await?;
        Ok(())
    })
}

#[test]
fn retried_lwt_applies_once_although_its_function_was_replaced() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).set(ENABLED), async |cluster| {
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        client.execute(TABLE, ()).await?;
        let options = RequestOptions {
            operation: Some(Operation::new()),
            ..RequestOptions::default()
        };
        for code in [ADDS, MULTIPLIES] {
            client.execute(&function(code)?, ()).await?;
            let insert =
                Query::new("INSERT INTO shop.t (k, c, v) VALUES (0, 0, f(3, 4)) IF NOT EXISTS");
            assert!(
                client
                    .query(insert.options(options.clone()))
                    .await?
                    .was_applied()?
            );
        }
        assert_eq!(
            client
                .execute("SELECT v FROM shop.t", ())
                .await?
                .single::<i32>()?,
            7
        );
        Ok(())
    })
}

#[test]
fn prepared_calls_use_current_permissions_and_function_definition() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles().set(ENABLED), async |cluster| {
        let root = session(cluster, SUPERUSER, SUPERUSER_PASSWORD).await?;
        for text in [
            KEYSPACE,
            TABLE,
            &function(ADDS)?,
            "CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'of ann'",
            "GRANT ALL ON KEYSPACE shop TO ann",
            "GRANT EXECUTE ON FUNCTION shop.f (int, int) TO ann",
        ] {
            root.query_unpaged(text, ()).await?;
        }
        let ann = session(cluster, "ann", "of ann").await?;
        let insert = "INSERT INTO shop.t (k, c, v) VALUES (0, ?, f(?, 1))";
        let mut batch = Batch::default();
        batch.append_statement(ann.prepare(insert).await?);
        batch.append_statement(ann.prepare(insert).await?);
        ann.batch(&batch, ((1, 2), (2, 4))).await?;
        let select = "SELECT f(v, ?) FROM shop.t WHERE k = 0 AND c = f(?, 1)";
        let select = ann.prepare(select).await?;
        let ask = async || {
            let rows = ann.execute_unpaged(&select, (10, 1)).await?;
            anyhow::Ok(rows.into_rows_result()?.single_row::<(i32,)>()?.0)
        };
        assert_eq!(ask().await?, 15);
        fails_with(
            ann.query_unpaged(function(MULTIPLIES)?, ()).await,
            "no ALTER permission",
        )?;
        root.query_unpaged(function(MULTIPLIES)?, ()).await?;
        assert_eq!(ask().await?, 30);
        let local = "SELECT shop.f(6, 7) FROM system.local";
        let rows = ann.query_unpaged(local, ()).await?.into_rows_result()?;
        assert_eq!(rows.single_row::<(i32,)>()?, (42,));

        root.query_unpaged("REVOKE EXECUTE ON FUNCTION shop.f (int, int) FROM ann", ())
            .await?;
        fails_with(ask().await, "no EXECUTE permission")?;
        fails_with(
            ann.batch(&batch, ((1, 2), (2, 4))).await,
            "no EXECUTE permission",
        )?;
        root.query_unpaged("DROP FUNCTION shop.f", ()).await?;
        fails_with(ask().await, "Unknown function")?;
        Ok(())
    })
}

#[test]
fn endless_functions_fail_without_blocking_other_requests() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).set(ENABLED).set("worker_threads=1");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        let insert = "INSERT INTO shop.t (k, c, v) VALUES (1, 1, 1)";
        for text in [
            KEYSPACE,
            TABLE,
            insert,
            &function("(loop (br 0)) unreachable")?,
        ] {
            client.execute(text, ()).await?;
        }
        let broken = function(ADDS)?.replace("shop.f ", "shop.g ");
        fails_with(client.execute(&broken, ()).await, "does not export `g(")?;
        let direct = cluster.direct(1)?;
        let ask = async |text: &str| direct.execute(text, Vec::new(), Consistency::One).await;
        let endless = "SELECT f(v, v) FROM shop.t WHERE k = 1";
        fails_with(ask(endless).await, "instruction limit for one call")?;

        // If functions ran on the request thread, only one plain request would complete per round of function
        // calls.
        let (failed, mut plain) = (Cell::new(0), 0);
        let flood = join_all((0..16).map(async |_| {
            let expected = ["instruction limit", "timed out"];
            fails_with_any(ask(endless).await, &expected).unwrap();
            failed.set(failed.get() + 1);
        }));
        let meanwhile = async {
            while failed.get() < 16 {
                // This read needs no disk I/O.
                ask("SELECT v FROM shop.t WHERE k = 1").await?;
                plain += u32::from((1..16).contains(&failed.get()));
            }
            anyhow::Ok(())
        };
        tokio::join!(flood, meanwhile).1?;
        assert!(plain > 16, "{plain} plain requests were answered");

        client.execute(&function(ADDS)?, ()).await?;
        assert_eq!(client.execute(endless, ()).await?.single::<i32>()?, 2);
        Ok(())
    })
}

/// Runs the commands and statements in the section `title` of the manual's page on functions, unchanged.
/// `tools` is a shell command that succeeds if the required compilers are installed.
fn run_manual_section(title: &str, tools: &str, expected_words: &[&str]) -> anyhow::Result<()> {
    assert!(
        Command::new("sh")
            .args(["-c", tools])
            .output()?
            .status
            .success(),
        "no compiler for WebAssembly: run scripts/setup.sh wasm"
    );
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let page = std::fs::read_to_string(docs.join("develop/functions.md"))?;
    let section = page.split("\n## ").find(|one| one.starts_with(title));
    let block = |language: &str| {
        let (_, rest) = section?.split_once(&format!("```{language}\n"))?;
        Some(rest.split_once("```")?.0.to_owned())
    };
    let (commands, statements) = block("sh")
        .zip(block("sql"))
        .context("the page has changed")?;
    let folder = tempfile::tempdir()?;
    for source in std::fs::read_dir(docs.join("examples/functions"))? {
        let source = source?;
        std::fs::copy(source.path(), folder.path().join(source.file_name()))?;
    }
    with_cluster(Setup::nodes(1).set(ENABLED), async |cluster| {
        cluster.client().await?.execute(KEYSPACE, ()).await?;
        // Stub out `rustup`, since the target is already installed, and point the shell at the test's node.
        let script = format!(
            "rustup() {{ :; }}\nquorate() {{ \"$BIN\" \"$@\" --host \"$HOST\"; }}\n{commands}quorate shell -e \"$STATEMENTS\""
        );
        let mut shell = Command::new("sh");
        for (name, _) in quorate_tests::program()?.get_envs() {
            // Keep the test run's `QUORATE_*` variables out of the shell.
            shell.env_remove(name);
        }
        shell.args(["-ec", &script]).current_dir(folder.path());
        shell.env("BIN", quorate_tests::binary()?);
        shell.env("HOST", cluster.host(1));
        shell.env("STATEMENTS", &statements);
        let ran = tokio::task::spawn_blocking(move || shell.output()).await??;
        let message = String::from_utf8_lossy(&ran.stdout);
        let words: Vec<_> = message.split_whitespace().collect();
        assert!(
            ran.status.success()
                && words
                    .windows(expected_words.len())
                    .any(|row| row == expected_words),
            "{message}{}",
            String::from_utf8_lossy(&ran.stderr)
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: wasm"]
fn the_example_in_rust_is_built_and_runs() -> anyhow::Result<()> {
    let tools = "test -d \"$(rustc --print target-libdir --target wasm32-unknown-unknown)\"";
    run_manual_section("A function in Rust", tools, &["hello-world"])
}

#[test]
#[ignore = "release tier: wasm"]
fn the_example_in_c_is_built_and_runs() -> anyhow::Result<()> {
    let tools = "command -v clang && command -v wasm-ld";
    run_manual_section("An aggregate in C", tools, &["tea", "|", "1"])
}
