//! The audit log, and access to the admin services.

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use quorate_client::{Access, Batch};
use quorate_tests::proto::{Consistency, FlushRequest};
use quorate_tests::{
    Cluster, Direct, Refusal, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, http, rows_of,
    until, with_cluster,
};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::time::Duration;
use tonic::Code;

const WITHIN: Duration = Duration::from_secs(30);
const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

/// Parses a file of JSON lines.
pub(crate) fn json_lines(path: &Path) -> anyhow::Result<Vec<Value>> {
    let text = fs::read_to_string(path)?;
    text.lines()
        .map(|line| serde_json::from_str(line).with_context(|| line.to_owned()))
        .collect()
}

/// Checks that `count` records have all of `fields`.
pub(crate) fn expect(records: &[Value], count: usize, fields: &Value) -> anyhow::Result<()> {
    let wanted = fields.as_object().context("expected an object")?;
    let found = records
        .iter()
        .filter(|record| {
            wanted
                .iter()
                .all(|(name, value)| record.get(name) == Some(value))
        })
        .count();
    ensure!(
        found == count,
        "expected {count} of {fields}, found {found} in {}",
        json!(records)
    );
    Ok(())
}

async fn run(node: &Direct, cql: &str) -> Result<(), Refusal> {
    node.execute(cql, Vec::new(), Consistency::One)
        .await
        .map(drop)
}

fn connect(cluster: &Cluster, role: &str, password: &str) -> anyhow::Result<Direct> {
    Direct::new(
        &cluster.client_address(1)?,
        Access::default().credentials(role, password)?,
    )
}

#[test]
fn login_that_is_refused_for_overload_is_audited() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).with_roles().set("audit_log=audit.jsonl");
    with_cluster(setup, async |cluster| {
        let create = "CREATE ROLE deploy WITH PASSWORD = 'secret' AND LOGIN = true";
        cluster.client().await?.execute(create, ()).await?;
        // Many more guesses than may wait for a password check.
        let nodes = (0..64).map(|guess| connect(cluster, "deploy", &format!("guess {guess}")));
        let nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
        let answers = join_all(nodes.iter().map(|node| run(node, "USE system"))).await;
        ensure!(
            answers
                .into_iter()
                .any(|answer| fails_with(answer, "too many login attempts").is_ok())
        );
        cluster.stop(1).await?;

        let records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        let is_refusal =
            |record: &Value| record["role"] == "deploy" && record["outcome"] == "unknown";
        ensure!(records.iter().any(is_refusal), "{}", json!(records));
        Ok(())
    })
}

#[test]
fn audit_log_shows_who_dropped_a_table() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .with_roles()
        .set("audit_log=audit.jsonl")
        .set("audit_tables=shop.orders");
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        for statement in [
            KEYSPACE,
            "CREATE TABLE shop.orders (id int PRIMARY KEY)",
            "CREATE TABLE shop.items (id int PRIMARY KEY)",
            "CREATE ROLE deploy WITH PASSWORD = 'secret' AND LOGIN = true",
            "GRANT DROP ON shop.items TO deploy",
            "SELECT * FROM shop.items",
            "SELECT * FROM shop.orders WHERE id = 7",
            "TRUNCATE shop.items",
        ] {
            client.execute(statement, ()).await.context(statement)?;
        }
        let insert = client
            .prepare("INSERT INTO shop.orders (id) VALUES (?)")
            .await?;
        let batch = Batch::unlogged().statement("INSERT INTO shop.items (id) VALUES (1)", ());
        client
            .batch(batch.prepared(&insert, (1,)).prepared(&insert, (2,)))
            .await?;
        fails_with(
            client.execute("CREATE ROLE deploy", ()).await,
            "deploy already exists",
        )?;
        for role in ["deploy", "unknown"] {
            fails_with(
                run(&connect(cluster, role, "wrong")?, "USE shop").await,
                "password are incorrect",
            )?;
        }
        let deploy = connect(cluster, "deploy", "secret")?;
        run(&deploy, "DROP TABLE shop.items").await?;
        for denied in [
            "DROP TABLE shop.orders",
            &format!("LIST ROLES OF {SUPERUSER}"),
        ] {
            fails_with(run(&deploy, denied).await, "PermissionDenied")?;
        }
        cluster.stop(1).await?;

        let records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        for fields in [
            json!({
                "category": "schema", "operation": "DROP TABLE", "role": "deploy", "client": "127.0.0.1",
                "resources": ["data/shop/items"], "text": "DROP TABLE shop.items", "outcome": "ok",
            }),
            json!({"text": "DROP TABLE shop.orders", "role": "deploy", "outcome": "denied"}),
            json!({"operation": "LIST ROLES", "role": "deploy", "outcome": "denied"}),
            json!({"operation": "TRUNCATE", "role": SUPERUSER, "outcome": "ok"}),
            json!({"operation": "CREATE ROLE", "category": "role", "outcome": "ok"}),
            json!({"operation": "CREATE ROLE", "outcome": "error", "error": "InvalidRequest"}),
            json!({"text": "SELECT * FROM shop.orders WHERE id = ?", "outcome": "ok"}),
            json!({"operation": "INSERT", "resources": ["data/shop/orders"], "outcome": "ok"}),
            json!({"category": "login", "role": "deploy", "outcome": "denied"}),
        ] {
            expect(&records, 1, &fields)?;
        }
        expect(
            &records,
            0,
            &json!({"category": "data", "resources": ["data/shop/items"]}),
        )?;
        expect(&records, 0, &json!({"role": "unknown"}))?;
        let mut logins = records
            .iter()
            .filter(|record| record["category"] == "login" && record["role"] == "deploy");
        ensure!(
            logins.any(|record| record["outcome"] == "ok"),
            "{records:?}"
        );
        // The audited table did not exist at startup.
        ensure!(cluster.log(1)?.contains("an entry of audit_tables"));
        // The ordinary log names the role even without an audit log.
        ensure!(
            cluster
                .log(1)?
                .contains(r#"change="dropped table shop.items" role="deploy""#)
        );
        Ok(())
    })
}

#[test]
fn monitor_role_gets_only_the_read_only_admin_methods() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .with_roles()
        .set("monitor_role=monitors")
        .set("audit_log=audit.jsonl");
    with_cluster(setup, async |cluster| {
        let mut superuser = cluster.direct(1)?;
        run(&superuser, "CREATE ROLE monitors").await?;
        run(
            &superuser,
            "CREATE ROLE oncall WITH PASSWORD = 'secret' AND LOGIN = true",
        )
        .await?;
        run(&superuser, KEYSPACE).await?;
        run(&superuser, "CREATE TABLE shop.items (id int PRIMARY KEY)").await?;
        let mut oncall = connect(cluster, "oncall", "secret")?;
        fails_with(oncall.status().await, "Only superusers")?;
        run(&superuser, "GRANT monitors TO oncall").await?;
        oncall.status().await?;
        let flushed = oncall.admin.flush(FlushRequest::default()).await;
        ensure!(flushed.err().map(|status| status.code()) == Some(Code::PermissionDenied));
        superuser.admin.flush(FlushRequest::default()).await?;
        cluster
            .admin(1, &["settings", "set", "slow_query_ms", "100"])
            .await?;
        ensure!(
            cluster
                .log(1)?
                .contains(&format!(r#"slow_query_ms to 100" role="{SUPERUSER}""#))
        );
        run(&superuser, "REVOKE monitors FROM oncall").await?;
        fails_with(oncall.status().await, "Only superusers")?;
        cluster.stop(1).await?;

        let records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        expect(
            &records,
            2,
            &json!({"operation": "Status", "role": "oncall"}),
        )?;
        expect(
            &records,
            1,
            &json!({"operation": "Flush", "role": "oncall", "outcome": "denied"}),
        )?;
        expect(
            &records,
            1,
            &json!({"operation": "Flush", "role": SUPERUSER, "outcome": "ok"}),
        )
    })
}

#[test]
fn grpc_connection_without_a_session_is_listed_while_it_is_open() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        let superuser = cluster.direct(1)?;
        run(
            &superuser,
            "CREATE ROLE app WITH PASSWORD = 'secret' AND LOGIN = true",
        )
        .await?;
        let app = connect(cluster, "app", "secret")?;
        run(&app, "USE system").await?;
        run(&app, "USE system").await?;
        let expect_rows = async |count: usize| {
            let query = "SELECT port FROM system_views.clients WHERE username = 'app' AND request_count = 2 ALLOW FILTERING";
            let rows = rows_of(
                superuser
                    .execute(query, Vec::new(), Consistency::One)
                    .await?,
            );
            ensure!(rows.len() == count, "{rows:?}");
            Ok(())
        };
        expect_rows(1).await?;
        drop(app);
        until("the connection is no longer listed", WITHIN, async || {
            expect_rows(0).await
        })
        .await
    })
}

#[test]
fn audited_statements_are_refused_while_the_audit_log_cannot_be_written() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("audit.jsonl");
    let setup = Setup::nodes(1).set(&format!("audit_log={}", path.display()));
    with_cluster(setup, async |cluster| {
        let node = cluster.direct(1)?;
        run(&node, KEYSPACE).await?;
        until("the record is written", WITHIN, async || {
            expect(
                &json_lines(&path)?,
                1,
                &json!({"operation": "CREATE KEYSPACE"}),
            )
        })
        .await?;
        fs::remove_dir_all(directory.path())?;
        run(&node, "CREATE TABLE shop.items (id int PRIMARY KEY)").await?;
        until("the node reports the failure", WITHIN, async || {
            ensure!(cluster.log(1)?.contains("failed to write audit_log"));
            Ok(())
        })
        .await?;

        let refused = run(&node, "DROP TABLE shop.items").await;
        fails_with(refused, "cannot write its audit log")?;
        run(&node, "SELECT * FROM shop.items").await?;
        ensure!(
            cluster
                .metric(1, r#"quorate_audit_records_total{outcome="refused"}"#)
                .await?
                > 0.0
        );

        fs::create_dir(directory.path())?;
        until("the statement is accepted", WITHIN, async || {
            Ok(run(&node, "DROP TABLE shop.items").await?)
        })
        .await?;
        cluster.stop(1).await?;
        let records = json_lines(&path)?;
        expect(&records, 1, &json!({"operation": "CREATE TABLE"}))?;
        expect(&records, 1, &json!({"operation": "DROP TABLE"}))
    })
}

#[test]
fn statements_of_audited_roles_and_their_members_are_recorded_on_every_table() -> anyhow::Result<()>
{
    let setup = Setup::nodes(1)
        .with_roles()
        .set("audit_log=audit.jsonl")
        .set("audit_roles=staff");
    with_cluster(setup, async |cluster| {
        let superuser = cluster.direct(1)?;
        for statement in [
            KEYSPACE,
            "CREATE TABLE shop.items (id int PRIMARY KEY)",
            "CREATE ROLE staff",
            "CREATE ROLE support",
            "CREATE ROLE bob WITH PASSWORD = 'secret' AND LOGIN = true",
            "GRANT SELECT ON shop.items TO bob",
            "GRANT staff TO support",
        ] {
            run(&superuser, statement).await.context(statement)?;
        }
        let bob = connect(cluster, "bob", "secret")?;
        let select = "SELECT * FROM shop.items WHERE id = 7";
        // Only the second of bob's three reads is that of a member.
        for change in ["GRANT support TO bob", "REVOKE support FROM bob"] {
            run(&bob, select).await?;
            run(&bob, "LIST ROLES").await?;
            run(&superuser, change).await?;
        }
        run(&bob, select).await?;
        run(&superuser, select).await?;
        cluster.stop(1).await?;

        let records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        expect(&records, 2, &json!({"category": "data"}))?;
        for operation in ["SELECT", "LIST ROLES"] {
            expect(
                &records,
                1,
                &json!({"role": "bob", "operation": operation, "outcome": "ok"}),
            )?;
        }
        // The role did not exist at startup.
        ensure!(cluster.log(1)?.contains("an entry of audit_roles"));
        Ok(())
    })
}

#[test]
fn password_hashes_and_bundles_are_recorded_without_being_selected() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).with_roles().set("audit_log=audit.jsonl");
    with_cluster(setup, async |cluster| {
        let superuser = cluster.direct(1)?;
        run(&superuser, "SELECT salted_hash FROM system_auth.roles").await?;
        run(&superuser, "SELECT * FROM system_auth.role_members").await?;
        let directory = tempfile::tempdir()?;
        let bundle = directory.path().join("bundle").display().to_string();
        cluster.admin(1, &["bundle", &bundle]).await?;
        let login = STANDARD.encode(format!("{SUPERUSER}:{SUPERUSER_PASSWORD}"));
        let login = format!("authorization: Basic {login}");
        let address = cluster.http_address(1)?;
        for path in ["/api/v1/nodes", "/api/v1/nodes,logs"] {
            let response = http::get(&address, path, &[login.as_str()]).await?;
            ensure!(response.status == 200, "{}", response.body);
        }
        cluster.stop(1).await?;

        let records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        for (count, fields) in [
            (1, json!({"category": "data"})),
            (
                1,
                json!({"resources": ["data/system_auth/roles"], "role": SUPERUSER}),
            ),
            (
                2,
                json!({"operation": "GetReport", "role": SUPERUSER, "outcome": "ok"}),
            ),
            (1, json!({"operation": "GetReport", "text": "logs"})),
        ] {
            expect(&records, count, &fields)?;
        }
        Ok(())
    })
}
