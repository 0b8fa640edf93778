//! Tests that passwords never leak. Correct and wrong passwords are sent along every possible path. Then the
//! trace-level logs, errors, query traces, system tables and all files on disk are searched for them.

use crate::clients::{NATIVE_PORT, host, wait_for_native_port};
use anyhow::{Context, ensure};
use quorate_client::{Access, Client};
use quorate_tests::{Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, paths_below, with_cluster};
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Statement;
use std::path::Path;

/// A substring of every password in this test, including the superuser's.
const CANARY: &str = "canary";

/// Statements that contain a password: valid ones, rejected ones, and ones with syntax errors.
const STATEMENTS: [&str; 9] = [
    "CREATE ROLE bob WITH PASSWORD = 'canary-1' AND LOGIN = true",
    "CREATE ROLE bob WITH PASSWORD = 'canary-1' AND LOGIN = true",
    "CREATE ROLE IF NOT EXISTS bob WITH PASSWORD = 'canary-1'",
    "ALTER ROLE bob WITH PASSWORD = 'canary-2'",
    "ALTER ROLE nobody WITH PASSWORD = 'canary-3'",
    "CREATE USER eve WITH PASSWORD 'canary-4' NOSUPERUSER",
    "ALTER ROLE bob WITH PASSWORD = 'canary-5' AND LOGIN = perhaps",
    "CREATE ROLE mallory WITH OPTIONS = {'secret': 'canary-6'}",
    "ALTER ROLE bob WITH HASHED PASSWORD = 'canary-7'",
];

/// System tables that could expose a password.
const TABLES: [&str; 7] = [
    "system.prepared_statements",
    "system.local",
    "system_views.settings",
    "system_views.clients",
    "system_auth.roles",
    "system_traces.sessions",
    "system_traces.events",
];

/// The texts of all errors that the clients received.
#[derive(Default)]
struct Errors(Vec<String>);

impl Errors {
    fn note<T, E: std::fmt::Display + std::fmt::Debug>(&mut self, outcome: Result<T, E>) {
        if let Err(error) = outcome {
            self.0.push(format!("{error} {error:?}"));
        }
    }
}

#[test]
fn passwords_do_not_leak_into_logs_errors_tables_or_files() -> anyhow::Result<()> {
    let setup = Setup::nodes(2).with_roles().set("log_filter=trace");
    with_cluster(setup, async |cluster| {
        wait_for_native_port(cluster, 2).await?;
        let mut errors = Errors::default();
        through_grpc(cluster, &mut errors).await?;
        through_the_native_protocol(cluster, &mut errors).await?;
        ensure!(
            errors.0.len() > 20,
            "only {} errors: {:?}",
            errors.0.len(),
            errors.0
        );
        for error in &errors.0 {
            ensure!(
                !error.contains(CANARY),
                "an error shows a password: {error}"
            );
        }
        let client = cluster.client().await?;
        for table in TABLES {
            let rows = client
                .execute(&format!("SELECT * FROM {table}"), ())
                .await?;
            let rows = format!("{:?}", rows.rows);
            ensure!(!rows.contains(CANARY), "{table} shows a password: {rows}");
        }
        for number in 1..=2 {
            cluster.stop(number).await?;
            let log = cluster.log(number)?;
            let line = log.lines().find(|line| contains_password(line.as_bytes()));
            ensure!(line.is_none(), "node {number} logged a password: {line:?}");
            search(&cluster.data_directory(number)?)?;
        }
        Ok(())
    })
}

/// Returns true if `bytes` contains a password, in plain text or in Base64 as gRPC sends it.
fn contains_password(bytes: &[u8]) -> bool {
    // The Base64 encodings of "canary" at each of the three possible alignments.
    let forms: [&[u8]; 4] = [CANARY.as_bytes(), b"Y2FuYXJ5", b"NhbmFye", b"jYW5hcn"];
    forms
        .iter()
        .any(|form| bytes.windows(form.len()).any(|window| window == *form))
}

fn search(folder: &Path) -> anyhow::Result<()> {
    let mut files = 0;
    for path in paths_below(folder) {
        if path.is_file() {
            let bytes = std::fs::read(&path)?;
            ensure!(
                !contains_password(&bytes),
                "{} has a password in it",
                path.display()
            );
            files += 1;
        }
    }
    ensure!(files > 5, "only {files} files in {}", folder.display());
    Ok(())
}

async fn through_grpc(cluster: &mut Cluster, errors: &mut Errors) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let client = cluster.client().await?;
    for statement in STATEMENTS {
        errors.note(client.execute(statement, ()).await);
        errors.note(client.prepare(statement).await);
        let explained = format!("EXPLAIN CONSISTENCY {statement}");
        errors.note(client.execute(&explained, ()).await);
        let options = quorate_tests::proto::Options::default();
        errors.note(node.execute_with(statement, Vec::new(), options).await);
        let batch = format!("BEGIN BATCH {statement}; APPLY BATCH");
        errors.note(client.execute(&batch, ()).await);
    }
    let address = cluster.client_address(1)?;
    for (role, password) in [
        ("bob", "canary-0"),
        ("nobody", "canary-0"),
        ("bob", "canary-7"),
    ] {
        let access = Access::default().credentials(role, password)?;
        errors.note(
            Client::builder()
                .contact_points([&*address])
                .access(access)
                .build()
                .await,
        );
    }
    Ok(())
}

async fn session(host: &str, role: &str, password: &str) -> Result<Session, String> {
    let builder = SessionBuilder::new()
        .known_node(format!("{host}:{NATIVE_PORT}"))
        .user(role, password);
    builder.build().await.map_err(|error| error.to_string())
}

async fn through_the_native_protocol(
    cluster: &mut Cluster,
    errors: &mut Errors,
) -> anyhow::Result<()> {
    let host = host(cluster, 2)?;
    for (role, password) in [
        ("bob", "canary-0"),
        ("nobody", "canary-0"),
        (SUPERUSER, "canary-0"),
    ] {
        errors.note(session(&host, role, password).await);
    }
    let session = session(&host, SUPERUSER, SUPERUSER_PASSWORD).await;
    let session = session
        .map_err(anyhow::Error::msg)
        .context("the superuser")?;
    for statement in STATEMENTS {
        errors.note(session.query_unpaged(statement, ()).await);
        let mut traced = Statement::new(statement);
        traced.set_tracing(true);
        if let Ok(result) = session.query_unpaged(traced, ()).await
            && let Some(id) = result.tracing_id()
        {
            let trace = session
                .get_tracing_info(&id)
                .await
                .with_context(|| format!("{statement} {id}"))?;
            ensure!(
                !format!("{trace:?}").contains(CANARY),
                "a trace shows a password: {trace:?}"
            );
        }
        match session.prepare(statement).await {
            Ok(prepared) => errors.note(session.execute_unpaged(&prepared, ()).await),
            Err(error) => errors.note(Err::<(), _>(error)),
        }
    }
    Ok(())
}
