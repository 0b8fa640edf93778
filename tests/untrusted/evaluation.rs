//! Tests requests that build values much larger than themselves, or that take long to evaluate.

use crate::native::{Native, RESULT, query};
use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use quorate_client::proto::{self, Consistency};
use quorate_tests::{Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, wire, with_cluster};

const MEMORY_BYTES: u64 = 512 << 20;
const TOO_LARGE: &str = "The values of the request need more than";

/// Runs a test on a node with one large row, and checks the peak of the node's memory.
fn with_node(
    setup: Setup,
    test: impl AsyncFnOnce(&Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    with_cluster(
        setup
            .with_default_sizes()
            .with_roles()
            .in_memory(MEMORY_BYTES),
        async |cluster| {
            let node = cluster.direct(1)?;
            for statement in [
                "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
                "CREATE TABLE k.t (k int PRIMARY KEY, l list<int>, f frozen<list<int>>, b blob, v text)",
            ] {
                node.execute(statement, Vec::new(), Consistency::One)
                    .await?;
            }
            node.execute(
                "INSERT INTO k.t (k, b) VALUES (1, ?)",
                vec![wire(vec![0; 1 << 20])],
                Consistency::One,
            )
            .await?;
            test(cluster).await?;
            let status = std::fs::read_to_string(cluster.process_directory(1)?.join("status"))?;
            let peak = status
                .split_whitespace()
                .skip_while(|word| *word != "VmHWM:")
                .nth(1);
            let peak_kib: u64 = peak.context("no VmHWM")?.parse()?;
            ensure!(
                peak_kib << 10 < MEMORY_BYTES / 4 * 3,
                "the node used {peak_kib} KiB"
            );
            Ok(())
        },
    )
}

async fn log_in(cluster: &Cluster) -> anyhow::Result<Native> {
    Native::log_in(&cluster.host(1), SUPERUSER, SUPERUSER_PASSWORD).await
}

async fn fails_with(cluster: &Cluster, statement: &str, expected: &str) -> anyhow::Result<()> {
    let response = log_in(cluster).await?.ask(&query(1, statement)).await?;
    let (_, error) = response
        .error()
        .with_context(|| format!("{statement:.60} succeeded"))?;
    ensure!(error.contains(expected), "{statement:.60}: {error:.200}");
    Ok(())
}

fn integers(count: u32) -> proto::Value {
    wire(
        [
            count.to_be_bytes().to_vec(),
            [0, 0, 0, 4, 0, 0, 0, 1].repeat(count as usize),
        ]
        .concat(),
    )
}

#[test]
fn statements_that_outgrow_memory_are_refused() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let nested = format!("{}'a'{}", "toJson(".repeat(40), ")".repeat(40));
        let maxima = format!("SELECT {} k FROM k.t", "max(b),".repeat(2_000));
        for statement in [
            &format!("SELECT {nested} FROM system.local"),
            &format!("SELECT key FROM system.local WHERE key = {nested}"),
            &format!("UPDATE k.t SET v = {nested} WHERE k = 1 IF EXISTS"),
            &format!("SELECT [{} b] FROM k.t", "b,".repeat(2_000)),
            &format!(
                r#"INSERT INTO k.t JSON '{{"k": 1, "l": [{}1]}}'"#,
                "1,".repeat(1_000_000)
            ),
            &maxima,
        ] {
            fails_with(cluster, statement, TOO_LARGE).await?;
        }
        // Concurrent requests may exhaust the pool before they reach their own limit.
        try_join_all((0..8).map(|_| fails_with(cluster, &maxima, "bytes of memory"))).await?;
        let select = query(1, "SELECT [b, b, b, b, b, b, b, b] FROM k.t");
        let response = log_in(cluster).await?.ask(&select).await?;
        ensure!(response.opcode == RESULT, "{:?}", response.error());
        Ok(())
    })
}

#[test]
fn bound_collections_are_refused_before_they_are_expanded() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        let parts = proto::Parts {
            parts: vec![proto::Value::default(); (1 << 20) + 1],
        };
        let parts = proto::Value {
            kind: Some(proto::value::Kind::Parts(parts)),
        };
        let insert = "INSERT INTO k.t (k, l) VALUES (2, ?)";
        for (value, expected) in [
            (parts, "more than 1048576 parts"),
            (integers(1_900_000), TOO_LARGE),
        ] {
            let error = node
                .execute(insert, vec![value], Consistency::One)
                .await
                .err()
                .context("the write succeeded")?;
            ensure!(error.to_string().contains(expected), "{error}");
        }
        node.execute(insert, vec![integers(65_535)], Consistency::One)
            .await?;
        node.execute(
            "INSERT INTO k.t (k, f) VALUES (3, ?)",
            vec![integers(1_900_000)],
            Consistency::One,
        )
        .await?;
        Ok(())
    })
}

#[test]
fn slow_arithmetic_ends_at_the_timeout() -> anyhow::Result<()> {
    with_node(
        Setup::nodes(1).set("read_timeout_ms=300"),
        async |cluster| {
            // This would take many minutes.
            let sums = "mask_null((decimal)1e150000 + 1),".repeat(5_000);
            fails_with(
                cluster,
                &format!("SELECT {sums} key FROM system.local WHERE key = 'local'"),
                "Operation timed out",
            )
            .await
        },
    )
}
