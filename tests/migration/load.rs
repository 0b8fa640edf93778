//! The `Load` call on real nodes. The tests of `quorate-query` cover the conversion of cells.

use crate::support::{TIMEOUT, execute, rows};
use anyhow::{Context, ensure};
use bytes::Bytes;
use quorate_client::Access;
use quorate_tests::proto::load_cell::{Element, ExpectedCounter};
use quorate_tests::proto::{Consistency, LoadCell, LoadRequest, LoadRow};
use quorate_tests::{Cluster, Direct, Setup, integer, until, with_cluster};
use tonic::Code;

/// Returns a row with the key `k` and one cell in the column `v`.
fn row(k: i32, value: &[u8]) -> LoadRow {
    LoadRow {
        key: vec![Bytes::copy_from_slice(&k.to_be_bytes())],
        cells: vec![LoadCell {
            value: Some(Bytes::copy_from_slice(value)),
            timestamp: 42,
            ..LoadCell::default()
        }],
        ..LoadRow::default()
    }
}

fn request(table: &str, rows: Vec<LoadRow>) -> LoadRequest {
    LoadRequest {
        keyspace: "ks".to_owned(),
        table: table.to_owned(),
        columns: vec!["v".to_owned()],
        rows,
        consistency: Consistency::Quorum.into(),
        timeout_micros: 0,
        dry_run: false,
    }
}

async fn expect(cluster: &Cluster, cql: &str, number: i64) -> anyhow::Result<()> {
    let found = rows(cluster, cql).await?;
    ensure!(found == [[integer(number)]], "{cql}: {found:?}");
    Ok(())
}

async fn fails(
    node: &mut Direct,
    request: LoadRequest,
    code: Code,
    text: &str,
) -> anyhow::Result<()> {
    let status = node
        .service
        .load(request)
        .await
        .err()
        .with_context(|| format!("expected the error {text}"))?;
    ensure!(
        status.code() == code && status.message().contains(text),
        "expected {text}: {status}"
    );
    Ok(())
}

#[test]
fn loaded_rows_reach_indexes_views_counters_and_hints() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        execute(
            cluster,
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
             CREATE TABLE ks.t (k int PRIMARY KEY, v text);
             CREATE TABLE ks.c (k int PRIMARY KEY, v counter);
             CREATE INDEX ON ks.t (v);
             CREATE MATERIALIZED VIEW ks.by_v AS SELECT * FROM ks.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k);
             TRUNCATE ks.t;
             INSERT INTO ks.t (k, v) VALUES (0, 'newer') IF NOT EXISTS;
             DELETE FROM ks.t WHERE k = 1;
             UPDATE ks.c SET v = v + 3 WHERE k = 1",
        )
        .await?;
        until("the view is built", TIMEOUT, async || {
            expect(cluster, "SELECT k FROM ks.by_v WHERE v = 'newer'", 0).await
        })
        .await?;
        let client = cluster.client().await?;
        let mut texts: Vec<LoadRow> = (0..20).map(|k| row(k, b"a")).collect();
        // The second value is too long for the key of the view.
        texts.extend([row(20, b"\xff"), row(21, &vec![b'a'; 70_000])]);
        let counters = request(
            "c",
            (0..100).map(|k| row(k, &10_i64.to_be_bytes())).collect(),
        );
        for _ in 0..2 {
            let rejected = client.load(request("t", texts.clone())).await?.rejected;
            ensure!(
                rejected.iter().map(|rejected| rejected.row).eq([20, 21]),
                "{rejected:?}"
            );
            ensure!(client.load(counters.clone()).await?.rejected.is_empty());
        }
        expect(cluster, "SELECT writetime(v) FROM ks.t WHERE k = 2", 42).await?;
        execute(cluster, "UPDATE ks.t SET v = 'b' WHERE k = 2 IF v = 'a';\nUPDATE ks.c SET v = v + 1 WHERE k = 1").await?;
        expect(cluster, "SELECT count(*) FROM ks.t WHERE v = 'a'", 17).await?;
        expect(cluster, "SELECT count(*) FROM ks.by_v WHERE v = 'a'", 17).await?;

        let mut stale = row(1, &0_i64.to_be_bytes());
        stale.cells.first_mut().context("no cell")?.element =
            Some(Element::ExpectedCounter(ExpectedCounter {
                value: Some(10),
            }));
        let rejected = client.load(request("c", vec![stale])).await?.rejected;
        ensure!(
            matches!(&rejected[..], [only] if only.counter_changed),
            "{rejected:?}"
        );
        expect(cluster, "SELECT sum(v) FROM ks.c", 1_001).await?;

        cluster.stop(3).await?;
        let mut node = cluster.direct(1)?;
        let before = node.pending_hints().await?;
        node.service.load(counters).await?;
        until("the missed rows are hinted", TIMEOUT, async || {
            ensure!(node.pending_hints().await? >= before + 100);
            Ok(())
        })
        .await?;
        fails(
            &mut node,
            request("by_v", Vec::new()),
            Code::InvalidArgument,
            "materialized view",
        )
        .await
    })
}

#[test]
fn load_is_authorized_audited_and_limited() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .with_roles()
        .set("audit_log=audit.jsonl")
        .set("audit_tables=ks.t")
        .set("column_value_size_fail_threshold=100")
        .set("write_consistency_levels_disallowed=ALL");
    with_cluster(setup, async |cluster| {
        execute(
            cluster,
            "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
             CREATE TABLE ks.t (k int PRIMARY KEY, v text);
             CREATE ROLE loader WITH PASSWORD = 'secret' AND LOGIN = true",
        )
        .await?;
        let mut node = Direct::new(
            &cluster.client_address(1)?,
            Access::default().credentials("loader", "secret")?,
        )?;
        let valid = || request("t", vec![row(1, b"a")]);
        fails(&mut node, valid(), Code::PermissionDenied, "MODIFY").await?;
        execute(cluster, "GRANT MODIFY ON ALL KEYSPACES TO loader").await?;
        let system = LoadRequest {
            keyspace: "system".to_owned(),
            ..request("local", Vec::new())
        };
        fails(
            &mut node,
            system,
            Code::PermissionDenied,
            "not user-modifiable",
        )
        .await?;
        for (invalid, text) in [
            (request("missing", Vec::new()), "missing"),
            (request("t", vec![row(1, b"a"); 1_025]), "maximum is 1024"),
            (
                request("t", vec![LoadRow::default(); 300_000]),
                "more than 262144",
            ),
            (
                LoadRequest {
                    columns: vec!["V".to_owned()],
                    ..valid()
                },
                "Undefined column name V",
            ),
            (
                LoadRequest {
                    consistency: Consistency::All.into(),
                    ..valid()
                },
                "Guardrail",
            ),
        ] {
            fails(&mut node, invalid, Code::InvalidArgument, text).await?;
        }

        // The superuser is exempt from the guardrail, but not from the limit of a write.
        for (mut node, bytes, text) in [
            (node.clone(), 101, "column_value_size"),
            (cluster.direct(1)?, 16 << 20, "at most"),
        ] {
            let mixed = request("t", vec![row(2, b"a"), row(3, &vec![b'a'; bytes])]);
            let rejected = node.service.load(mixed).await?.into_inner().rejected;
            ensure!(
                matches!(&rejected[..], [only] if only.row == 1 && only.reason.contains(text)),
                "{rejected:?}"
            );
        }
        expect(cluster, "SELECT k FROM ks.t", 2).await?;

        execute(
            cluster,
            "ALTER TABLE ks.t WITH per_partition_rate_limit = {'max_writes_per_second': 1}",
        )
        .await?;
        until("the rate limit applies", TIMEOUT, async || {
            fails(
                &mut node.clone(),
                valid(),
                Code::ResourceExhausted,
                "rate_limit",
            )
            .await
        })
        .await?;

        cluster.stop(1).await?;
        let log = std::fs::read_to_string(cluster.data_directory(1)?.join("audit.jsonl"))?;
        for outcome in ["\"denied\"", "\"error\"", "\"ok\""] {
            let parts = ["LOAD ks.t", "data/ks/t", "loader", outcome];
            ensure!(
                log.lines()
                    .any(|line| parts.iter().all(|part| line.contains(part))),
                "{outcome} is missing from {log}"
            );
        }
        Ok(())
    })
}
