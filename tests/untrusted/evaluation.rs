//! Tests requests that build values much larger than themselves, or that take long to evaluate.

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use quorate_client::proto::{self, Consistency};
use quorate_tests::native::{Native, RESULT, query};
use quorate_tests::{Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, integer, wire, with_cluster};

const MEMORY_BYTES: u64 = 512 << 20;
const WRITE_TIMEOUT: u32 = 0x1100;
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

fn integer_list(count: u32) -> Vec<u8> {
    [
        count.to_be_bytes().to_vec(),
        [0, 0, 0, 4, 0, 0, 0, 1].repeat(count as usize),
    ]
    .concat()
}

fn integers(count: u32) -> proto::Value {
    wire(integer_list(count))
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
                "1,".repeat(1_900_000)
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
        node.execute(insert, vec![integers(250_000)], Consistency::One)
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

/// Returns a decimal of 60 kB.
fn long_decimal(number: u8) -> Vec<u8> {
    [vec![0, 0, 0, 0, 1, number], vec![7; 60_000]].concat()
}

fn collection(elements: impl ExactSizeIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut bytes = (elements.len() as u32).to_be_bytes().to_vec();
    for element in elements {
        bytes.extend((element.len() as u32).to_be_bytes());
        bytes.extend(element);
    }
    bytes
}

/// Returns a request that loads one row for each value of the column `l`.
fn load(table: &str, values: Vec<Vec<u8>>) -> proto::LoadRequest {
    let rows = values
        .into_iter()
        .zip(0_i32..)
        .map(|(value, key)| proto::LoadRow {
            key: vec![key.to_be_bytes().to_vec().into()],
            cells: vec![proto::LoadCell {
                value: Some(value.into()),
                ..Default::default()
            }],
            ..Default::default()
        });
    proto::LoadRequest {
        keyspace: "k".to_owned(),
        table: table.to_owned(),
        columns: vec!["l".to_owned()],
        rows: rows.collect(),
        consistency: Consistency::One.into(),
        timeout_micros: 0,
        dry_run: false,
    }
}

#[test]
fn load_rejects_only_the_row_that_outgrows_a_write() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let request = load("t", [1, 1_000_000, 1_000].map(integer_list).to_vec());
        let rejected = cluster
            .direct(1)?
            .service
            .load(request)
            .await?
            .into_inner()
            .rejected;
        let limit = "a write can have at most";
        ensure!(
            matches!(&rejected[..], [only] if only.row == 1 && only.reason.contains(limit)),
            "{rejected:?}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn load_rejects_only_the_row_that_outgrows_memory() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let request = load("t", [1, 1_900_000, 1_000].map(integer_list).to_vec());
        let mut node = cluster.direct(1)?;
        let rejected = node.service.load(request).await?.into_inner().rejected;
        ensure!(
            matches!(&rejected[..], [only] if only.row == 1 && only.reason.contains("bytes of memory, the limit")),
            "{rejected:?}"
        );
        Ok(())
    })
}

#[test]
fn grpc_result_with_too_many_parts_is_refused() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        node.execute(
            "INSERT INTO k.t (k, f) VALUES (3, ?)",
            vec![integers(1_900_000)],
            Consistency::One,
        )
        .await?;
        let select = "SELECT f FROM k.t WHERE k = 3";
        let error = node
            .execute(select, Vec::new(), Consistency::One)
            .await
            .err()
            .context("the read succeeded")?;
        ensure!(error.to_string().contains("bytes of memory"), "{error}");
        // The native protocol does not split the value.
        let response = log_in(cluster).await?.ask(&query(1, select)).await?;
        ensure!(response.opcode == RESULT, "{:?}", response.error());
        Ok(())
    })
}

#[test]
fn load_of_long_decimals_ends_at_the_timeout() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let mut node = cluster.direct(1)?;
        node.execute(
            "CREATE TABLE k.d (k int PRIMARY KEY, l set<frozen<list<decimal>>>)",
            Vec::new(),
            Consistency::One,
        )
        .await?;
        let list = collection((0..150).map(long_decimal));
        let mut request = load("d", vec![collection([list].into_iter())]);
        request.timeout_micros = 100_000;
        let status = node
            .service
            .load(request)
            .await
            .err()
            .context("the load ran to its end")?;
        ensure!(status.message().contains("timed out"), "{status}");
        Ok(())
    })
}

#[test]
#[ignore = "release tier: stress"]
fn slow_comparisons_end_at_the_timeout() -> anyhow::Result<()> {
    with_node(
        Setup::nodes(1).set("read_timeout_ms=300"),
        async |cluster| {
            let node = cluster.direct(1)?;
            let ones = format!("{}1", "1,".repeat(20_000));
            for statement in [
                "CREATE TABLE k.d (k decimal PRIMARY KEY, l list<decimal>)",
                &format!("INSERT INTO k.d (k, l) VALUES (1, [{ones}])"),
            ] {
                node.execute(statement, Vec::new(), Consistency::One)
                    .await?;
            }
            // Comparing this number with 1 takes milliseconds.
            let close = format!("1.{}1", "0".repeat(100_000));
            for statement in [
                format!("SELECT k FROM k.d WHERE l CONTAINS {close} ALLOW FILTERING"),
                format!("SELECT k FROM k.d WHERE k IN ({close}, {ones})"),
            ] {
                fails_with(cluster, &statement, "Operation timed out").await?;
            }
            let update = format!("DELETE FROM k.d WHERE k = 1 IF l CONTAINS {close}");
            let response = log_in(cluster).await?.ask(&query(1, &update)).await?;
            ensure!(
                matches!(response.error(), Some((WRITE_TIMEOUT, _))),
                "{:?}",
                response.error()
            );
            Ok(())
        },
    )
}

#[test]
fn scan_of_long_decimals_loses_no_rows_between_replies() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let mut node = cluster.direct(1)?;
        for (table, columns) in [
            ("d", "l decimal, PRIMARY KEY (k)"),
            ("s", "c int, l decimal static, PRIMARY KEY (k, c)"),
        ] {
            node.execute(
                &format!("CREATE TABLE k.{table} (k int, {columns})"),
                Vec::new(),
                Consistency::One,
            )
            .await?;
            node.service
                .load(load(table, (0..80).map(long_decimal).collect()))
                .await?;
            let count = format!(
                "SELECT count(*) FROM k.{table} WHERE l > 0.5 AND l < 1e999999 ALLOW FILTERING"
            );
            let rows = node.read_all_pages(&count, Consistency::One, 100).await?;
            ensure!(rows == [[integer(80)]], "{table}: {rows:?}");
        }
        Ok(())
    })
}

#[test]
fn indexed_reads_with_long_decimals_and_in_lists_finish_in_time() -> anyhow::Result<()> {
    with_node(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        for statement in [
            "CREATE TABLE k.d (k int, c int, i int, d decimal, e vector<float, 1>, PRIMARY KEY (k, c))",
            "CREATE INDEX ON k.d (i) USING 'sai'",
            "CREATE INDEX ON k.d (e) USING 'sai'",
            &format!(
                "INSERT INTO k.d (k, c, i, d) VALUES (0, 0, 0, 1.{}1)",
                "0".repeat(60_000)
            ),
        ] {
            node.execute(statement, Vec::new(), Consistency::One)
                .await?;
        }
        // These rows take several replies.
        node.execute(
            "UPDATE k.d SET i = 1, e = [1], d = ? WHERE k IN (1, 2, 3, 4, 5, 6) AND c IN (1, 2, 3, 4, 5)",
            vec![wire(long_decimal(1))],
            Consistency::One,
        ).await?;
        let range = "i = 1 AND d > 0.5 AND d < 1e999999";
        for (condition, expected) in [
            (format!("i = 0 AND d IN ({}1)", "1.5,".repeat(1_000)), 0),
            (range.to_owned(), 30),
            (format!("{range} ORDER BY e ANN OF [1] LIMIT 40"), 30),
        ] {
            let select = format!("SELECT k FROM k.d WHERE {condition} ALLOW FILTERING");
            let rows = node.read_all_pages(&select, Consistency::One, 100).await?;
            ensure!(rows.len() == expected, "{select:.80}: {} rows", rows.len());
        }
        let count = format!("SELECT count(*) FROM k.d WHERE {range} ALLOW FILTERING");
        let rows = node.read_all_pages(&count, Consistency::One, 100).await?;
        ensure!(rows == [[integer(30)]], "{rows:?}");
        Ok(())
    })
}
