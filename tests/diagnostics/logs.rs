//! The contents of the logs: no client data, no control characters, and the client's trace context.

use crate::audit::json_lines;
use anyhow::{Context, bail, ensure};
use quorate_client::{Access, Batch, ClientError, ConsistencyLevel, Failure, Query, RequestError};
use quorate_frame::RequestFrame;
use quorate_tests::native::{self, Native};
use quorate_tests::{
    Cluster, Direct, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, proto, with_cluster,
};
use serde_json::Value;
use std::fs;

/// The marker, which is also part of the superuser's password.
const MARKER: &str = "canary";
/// The marker as text, in hexadecimal, as a list of bytes, and in Base64 at each alignment; then a numeric marker.
const MARKER_FORMS: [&str; 7] = [
    MARKER,
    "63616e617279",
    "99, 97, 110, 97, 114, 121",
    "Y2FuYXJ5",
    "NhbmFye",
    "jYW5hcn",
    "918273645546372819",
];

/// Statements with the marker that succeed, however often they run.
const VALID: [&str; 16] = [
    "CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
    "CREATE TABLE IF NOT EXISTS shop.t (k text, c text, n bigint, b blob, m map<text, text>, \
     v text MASKED WITH mask_replace('canary'), PRIMARY KEY (k, c)) WITH comment = 'canary'",
    "CREATE TABLE IF NOT EXISTS shop.hits (k text PRIMARY KEY, n counter)",
    "CREATE ROLE IF NOT EXISTS app WITH PASSWORD = 'canary' AND LOGIN = true",
    "ALTER USER app WITH PASSWORD $$canary$$",
    "INSERT INTO shop.t (k, c, n, b, m) VALUES ('canary', 'canary', 918273645546372819, 0x63616e617279, {'canary': 'canary'})",
    r#"INSERT INTO shop.t JSON '{"k": "canary", "c": "canary2"}'"#,
    "UPDATE shop.t /* canary */ SET m['canary'] = 'canary' WHERE k = 'canary' AND c = 'canary'",
    "UPDATE shop.t SET v = 'canary' WHERE k = 'canary' AND c = 'canary' IF n = 918273645546372819",
    "UPDATE shop.hits SET n = n + 1 WHERE k = 'canary'",
    "BEGIN BATCH DELETE FROM shop.t WHERE k = 'canary1'; DELETE FROM shop.t WHERE k = 'canary2'; APPLY BATCH",
    "SELECT * FROM shop.t WHERE k IN ('canary', 'canary2') AND c >= 'canary'",
    "SELECT * FROM shop.t WHERE token(k) >= token('canary')",
    "SELECT * FROM shop.t WHERE m CONTAINS 'canary' ALLOW FILTERING",
    "EXPLAIN SELECT * FROM shop.t WHERE k = 'canary'",
    "EXPLAIN CONSISTENCY SELECT * FROM shop.t WHERE k = 'canary'",
];

/// Statements with the marker that fail in the parser, in the planner or when they run.
const INVALID: [&str; 7] = [
    "canary",
    "ALTER ROLE app WITH PASSWORD = 'canary",
    "ALTER ROLE missing WITH PASSWORD = 'canary'",
    r#"SELECT * FROM shop.t WHERE k = "canary""#,
    "SELECT canary FROM shop.t",
    "UPDATE shop.t SET n = 'canary' WHERE k = 'canary' AND c = 'canary'",
    r#"INSERT INTO shop.t JSON '{"k": "canary", "c": "canary", "n": "canary"}'"#,
];

fn traceparent(trace: u8, is_sampled: bool) -> String {
    format!(
        "00-{trace:032x}-00000000000000ab-{:02x}",
        u8::from(is_sampled)
    )
}

fn with_all_logs(nodes: u8) -> Setup {
    Setup::nodes(nodes)
        .with_roles()
        .set("audit_log=audit.jsonl")
        .set("audit_tables=shop")
        .set("span_log=spans.jsonl")
}

fn traced(cql: &str, traceparent: &str) -> RequestFrame {
    let payload = [("traceparent", traceparent.as_bytes())];
    native::statement(cql, ConsistencyLevel::Quorum, &payload)
}

/// Sends the marker as a password, a literal, a bound value and a key, through gRPC and the native protocol.
async fn send_markers(cluster: &mut Cluster) -> anyhow::Result<()> {
    let (client, header) = (cluster.client().await?, traceparent(1, true));
    let mut native = Native::log_in(&cluster.host(2), SUPERUSER, SUPERUSER_PASSWORD).await?;
    for statement in VALID {
        client
            .send(Query::new(statement).traceparent(&header))
            .await
            .context(statement)?;
        native
            .execute(&traced(statement, &header))
            .await
            .context(statement)?;
    }
    for statement in INVALID {
        let result = client
            .send(Query::new(statement).traceparent(&header))
            .await;
        let Err(ClientError::Request(
            RequestError::Syntax(message) | RequestError::Invalid(message),
        )) = result.as_ref().map_err(Failure::error)
        else {
            bail!("{statement}: {result:?}");
        };
        fails_with(native.execute(&traced(statement, &header)).await, message)?;
    }
    let insert = client
        .prepare("INSERT INTO shop.t (k, c) VALUES (?, 'canary')")
        .await?;
    for _ in 0..20 {
        client
            .send(insert.bind((MARKER,)).traceparent(&header))
            .await?;
    }
    let batch = Batch::logged()
        .prepared(&insert, (MARKER,))
        .statement("DELETE FROM shop.t WHERE k = 'canary3'", ());
    client.send(batch.traceparent(&header)).await?;
    // A role without permissions, a wrong password, and a password in place of the name.
    for (role, password, expected) in [
        ("app", MARKER, "PermissionDenied"),
        ("app", "canary2", "Unauthenticated"),
        (MARKER, "app", "Unauthenticated"),
    ] {
        let node = Direct::new(
            &cluster.client_address(1)?,
            Access::default().credentials(role, password)?,
        )?;
        let denied = node.execute(
            "DELETE FROM shop.t WHERE k = 'canary'",
            Vec::new(),
            proto::Consistency::One,
        );
        fails_with(denied.await, expected)?;
    }
    cluster
        .admin(1, &["getendpoints", "shop", "t", MARKER])
        .await?;
    let not_live = ["settings", "set", "internode_secret", MARKER];
    fails_with(cluster.admin(1, &not_live).await, "is not a live setting")?;
    Ok(())
}

#[test]
fn passwords_literals_and_keys_appear_in_no_log_span_or_bundle() -> anyhow::Result<()> {
    let setup = with_all_logs(2)
        .set("log_filter=trace")
        .set("slow_query_ms=1")
        .set("statement_sample_rate=1");
    with_cluster(setup, async |cluster| {
        send_markers(cluster).await?;
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("bundle.tar.zst");
        cluster
            .admin(1, &["bundle", &path.to_string_lossy()])
            .await?;
        let bundle = zstd::decode_all(fs::File::open(path)?)?;

        // Each output must contain its third item, which shows that it covers the statements.
        let bundle = String::from_utf8_lossy(&bundle).into_owned();
        ensure!(bundle.contains("altered role app"), "the bundle has no log");
        let mut outputs = [
            ("bundle", bundle, "shop.t WHERE"),
            ("log", String::new(), "slow query"),
            ("audit log", String::new(), "shop.t WHERE"),
            ("span log", String::new(), "shop.t WHERE"),
        ];
        for number in 1..=2 {
            cluster.stop(number).await?;
            let data = cluster.data_directory(number)?;
            outputs[1].1 += &cluster.log(number)?;
            outputs[2].1 += &fs::read_to_string(data.join("audit.jsonl"))?;
            outputs[3].1 += &fs::read_to_string(data.join("spans.jsonl"))?;
        }
        let mut faults = Vec::new();
        for (name, text, expected) in outputs {
            if !text.contains(expected) {
                faults.push(format!("the {name} lacks {expected:?}"));
            }
            for (at, _) in MARKER_FORMS
                .into_iter()
                .flat_map(|form| text.match_indices(form).take(3))
            {
                let (_, near) = text.split_at(text.floor_char_boundary(at.saturating_sub(200)));
                faults.push(format!("the {name} has the marker: {near:.300}"));
            }
        }
        ensure!(faults.is_empty(), "{faults:#?}");
        Ok(())
    })
}

#[test]
fn trace_context_of_every_protocol_reaches_spans_and_audit_records() -> anyhow::Result<()> {
    const INSERT: &str = "INSERT INTO shop.t (k) VALUES (1)";
    with_cluster(with_all_logs(1), async |cluster| {
        let client = cluster.client().await?;
        client.execute("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", ()).await?;
        client
            .execute("CREATE TABLE shop.t (k int PRIMARY KEY)", ())
            .await?;
        client
            .send(Query::new(INSERT).traceparent(&traceparent(1, true)))
            .await?;
        let mut call = tonic::Request::new(proto::ExecuteRequest {
            statement: Some(proto::execute_request::Statement::Cql(INSERT.to_owned())),
            ..proto::ExecuteRequest::default()
        });
        call.metadata_mut()
            .insert("traceparent", traceparent(2, true).parse()?);
        cluster.direct(1)?.service.execute(call).await?;
        let mut native = Native::log_in(&cluster.host(1), SUPERUSER, SUPERUSER_PASSWORD).await?;
        for header in [
            traceparent(3, true),
            traceparent(4, false),
            "invalid".to_owned(),
        ] {
            native.execute(&traced(INSERT, &header)).await?;
        }
        drop(native);
        cluster.stop(1).await?;

        let values = |lines: &[Value], pointer: &str| -> Vec<String> {
            lines
                .iter()
                .filter_map(|line| Some(line.pointer(pointer)?.as_str()?.to_owned()))
                .collect()
        };
        let traces = |count: u8| {
            (1..=count)
                .map(|trace| format!("{trace:032x}"))
                .collect::<Vec<_>>()
        };
        let data = cluster.data_directory(1)?;
        let records = json_lines(&data.join("audit.jsonl"))?;
        ensure!(values(&records, "/trace_id") == traces(4), "{records:?}");
        let lines = json_lines(&data.join("spans.jsonl"))?;
        ensure!(
            values(&lines, "/resourceSpans/0/scopeSpans/0/spans/0/traceId") == traces(3),
            "{lines:?}"
        );
        for line in &lines {
            let spans = line
                .pointer("/resourceSpans/0/scopeSpans/0/spans")
                .and_then(Value::as_array);
            let names = values(spans.context("no spans")?, "/name");
            for name in ["INSERT shop.t", "choose replicas", "replica"] {
                ensure!(
                    names.iter().any(|found| found == name),
                    "no {name} in {line}"
                );
            }
        }
        Ok(())
    })
}

#[test]
fn control_characters_of_a_name_are_escaped_in_every_log() -> anyhow::Result<()> {
    const ROLE: &str = "a\nforged\x1b[2J\u{9b}\u{202e}";
    for format in ["log_format=text", "log_format=json"] {
        with_cluster(with_all_logs(1).set(format), async |cluster| {
            let create = format!("CREATE ROLE '{ROLE}' WITH PASSWORD = 'secret' AND LOGIN = true");
            cluster.client().await?.execute(&create, ()).await?;
            let node = Direct::new(
                &cluster.client_address(1)?,
                Access::default().credentials(ROLE, "secret")?,
            )?;
            node.execute("USE system", Vec::new(), proto::Consistency::One)
                .await?;
            cluster.stop(1).await?;
            let audit = fs::read_to_string(cluster.data_directory(1)?.join("audit.jsonl"))?;
            for log in [cluster.log(1)?, audit] {
                ensure!(log.contains(r"a\nforged"), "{log:?}");
                ensure!(
                    !log.contains("\nforged") && !log.contains(['\x1b', '\u{9b}', '\u{202e}']),
                    "{log:?}"
                );
            }
            Ok(())
        })?;
    }
    Ok(())
}
