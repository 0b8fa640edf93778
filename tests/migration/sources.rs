//! Behavior of Cassandra and ScyllaDB that a Quorate node lacks as a source. A proxy imitates it.

use crate::faults::Proxy;
use crate::support::{
    Importer, execute, native_address, rows, same_rows, with_clusters, with_pair,
};
use bytes::Bytes;
use quorate_frame::{Acks, ErrorBody, ErrorDetail, Failures, Request, Response, Rows, WireValue};
use quorate_tests::{Cluster, Direct, Setup, proto};
use quorate_types::{ConsistencyLevel, Token};
use serde_json::{Value, json};
use std::collections::HashMap;

/// The password `secret`, hashed by OpenSSL as ScyllaDB would.
const HASH: &str = "$6$aaaabbbbccccdddd$lL17M1fdPEhVvpMRGMZHoeKIeRcjjRmkiESthpsKlZrb6LwL5k5YhuCAsl.KkG8im2Rq/nwpt0MYmhtMp0cPP0";

async fn prepare(source: &Cluster, target: &Cluster) -> anyhow::Result<(Proxy, Importer)> {
    let script = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
        CREATE TABLE ks.t (k int, c int, v text, \"W\" text, f frozen<set<int>>, PRIMARY KEY (k, c));
        INSERT INTO ks.t (k, c, v) VALUES (0, 0, 'a')";
    execute(source, script).await?;
    let proxy = Proxy::start(native_address(source).parse()?).await?;
    let importer = Importer::from_address(&proxy.address().to_string(), Some(target))?;
    Ok((proxy, importer.with(&["--keyspace=ks", "--concurrency=1"])))
}

/// Adds rows to system tables, and answers LIST PERMISSIONS as `AllowAllAuthorizer` does.
fn extend_catalog(proxy: &Proxy, extra: Vec<(&'static str, Value)>) {
    let mut json_metadata = None;
    proxy.rewrite(move |request, response| {
        let Request::Query { text, .. } = request else {
            return;
        };
        if text.starts_with("LIST") {
            *response = Response::Error(ErrorBody {
                message: "LIST PERMISSIONS operation is not supported by AllowAllAuthorizer"
                    .to_owned(),
                detail: ErrorDetail::Plain(0),
            });
        }
        if !text.starts_with("SELECT JSON") {
            return;
        }
        let mut rows = Vec::new();
        if let Response::Rows(result) = response {
            json_metadata = Some(result.metadata.clone());
            rows.clone_from(&result.rows);
        }
        for (table, row) in &extra {
            if text.split(' ').any(|word| word == *table) {
                rows.push(vec![Some(row.to_string().into())]);
            }
        }
        if !rows.is_empty()
            && let Some(metadata) = json_metadata.clone()
        {
            *response = Response::Rows(Rows { metadata, rows });
        }
    });
}

/// Returns the lower and upper bound of `c` in a statement, if it has either.
fn slice_bounds(text: &str, values: &[WireValue]) -> Option<[i32; 2]> {
    let mut slice = None;
    for (condition, value) in text.split(" AND c ").skip(1).zip(values) {
        let WireValue::Bytes(value) = value else {
            return None;
        };
        let value = i32::from_be_bytes(*value.first_chunk()?);
        let [lower, upper] = slice.get_or_insert([i32::MIN, i32::MAX]);
        if !condition.starts_with('<') {
            *lower = value;
        }
        if !condition.starts_with('>') {
            *upper = value;
        }
    }
    slice
}

/// Fails each page for which `is_dense` says that the tokens it passes, from and to, hold too many tombstones.
/// For a slice of a partition, it also gets the bounds of `c`.
fn limit_tombstones(
    proxy: &Proxy,
    mut is_dense: impl FnMut(i64, i64, Option<[i32; 2]>) -> bool + Send + 'static,
) {
    let mut texts = HashMap::<Bytes, String>::new();
    let mut positions = HashMap::<Bytes, i64>::new();
    proxy.rewrite(move |request, response| {
        if let (Request::Prepare { text, .. }, Response::Prepared(prepared)) =
            (&request, &*response)
        {
            texts.insert(prepared.id.clone(), text.clone());
        }
        let (Request::Execute { id, parameters, .. }, Response::Rows(page)) = (request, &*response)
        else {
            return;
        };
        let [WireValue::Bytes(start), WireValue::Bytes(end), bounds @ ..] = &parameters.values[..]
        else {
            return;
        };
        let slice = texts.get(&id).and_then(|text| slice_bounds(text, bounds));
        let [Some(mut start), Some(mut end)] =
            [start, end].map(|bound| bound.first_chunk().copied().map(i64::from_be_bytes))
        else {
            return;
        };
        if let Some(position) = parameters
            .paging_state
            .and_then(|state| positions.get(&state))
        {
            assert!(*position <= end, "Cassandra would wrap around the ring");
            start = *position - 1;
        }
        if let Some(state) = &page.metadata.paging_state
            && let Some(key) = page.rows.last().and_then(|row| row.get(1)?.as_ref())
        {
            end = Token::of_key(key).value();
            positions.insert(state.clone(), end);
        }
        if is_dense(start, end, slice) {
            let acks = Acks {
                level: ConsistencyLevel::LocalQuorum,
                received: 0,
                block_for: 1,
            };
            *response = Response::Error(ErrorBody {
                message: "Operation failed".to_owned(),
                detail: ErrorDetail::ReadFailure {
                    acks,
                    failures: Failures::Count(1),
                    data_present: false,
                },
            });
        }
    });
}

#[test]
fn runs_of_tombstones_are_passed_and_an_unreadable_partition_is_rejected() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let (proxy, importer) = prepare(source, target).await?;
        let importer = importer.with(&["--retry-for=1", "--page-size=2"]);
        for c in 0..30 {
            execute(
                source,
                &format!("INSERT INTO ks.t (k, c, v) VALUES ({}, {c}, 'a')", c / 3),
            )
            .await?;
        }
        let bad = Token::of_key(&7_i32.to_be_bytes()).value();
        limit_tombstones(&proxy, move |start, end, _| start < bad && bad <= end);
        let partial = importer.run(&["--json"], 3).await?;
        partial.mentions(&[&format!(r#"partition {{"k": 7}} with token {bad}"#)])?;
        assert_eq!(partial.json("/status")?, "rejected");
        assert_eq!(partial.json("/copy/rows")?, 27);
        assert_eq!(partial.json("/copy/rejected")?, 1);
        assert_eq!(partial.json("/verify/rows")?, 27);
        assert!(partial.json("/verify/tables/0/unreadable/0")?.is_string());

        limit_tombstones(&proxy, |start, end, _| end.abs_diff(start) > 1 << 59);
        let resumed = importer.run(&["--json"], 0).await?;
        let count = |name| anyhow::Ok(resumed.json(name)?.as_u64().unwrap_or(0));
        assert_eq!(count("/copy/rows")? + count("/copy/earlier_rows")?, 30);
        assert_eq!(count("/verify/rows")?, 30);
        assert_eq!(same_rows(source, target, "SELECT * FROM ks.t").await?, 30);
        Ok(())
    })
}

#[test]
fn a_partition_with_a_run_of_tombstones_is_read_in_slices() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let (proxy, importer) = prepare(source, target).await?;
        for c in [i32::MIN, -1, 0, 1, 2, 3, 4, 5_000, 5_001, 5_002, i32::MAX] {
            for k in 6..9 {
                execute(
                    source,
                    &format!("INSERT INTO ks.t (k, c, v) VALUES ({k}, {c}, 'a')"),
                )
                .await?;
            }
        }
        // Two pages of the partition are readable. Its slices fail if they span 1,000 of the keys from 5 to 4,999.
        let bad = Token::of_key(&7_i32.to_be_bytes()).value();
        let mut pages = 0;
        limit_tombstones(&proxy, move |start, end, slice| {
            if let Some([lower, upper]) = slice {
                return i64::from(upper.min(5_000)) - i64::from(lower.max(5)) >= 1_000;
            }
            let has_partition = start < bad && bad <= end;
            pages += u32::from(has_partition);
            has_partition && pages > 2
        });
        let report = importer
            .run(&["--json", "--retry-for=1", "--page-size=2"], 0)
            .await?;
        assert_eq!(report.json("/copy/rows")?, 34);
        assert_eq!(report.json("/verify/rows")?, 34);
        assert_eq!(same_rows(source, target, "SELECT * FROM ks.t").await?, 34);
        Ok(())
    })
}

#[test]
fn roles_neither_lose_nor_gain_access_without_a_choice() -> anyhow::Result<()> {
    with_clusters(
        Setup::nodes(1),
        Setup::nodes(1).secured(),
        async |source, target| {
            let (proxy, importer) = prepare(source, target).await?;
            let importer = importer.with(&["--roles", "--schema-only"]);
            let mut catalog = vec![
                (
                    "system_auth.network_permissions",
                    json!({"role": "roles/eastern", "dcs": ["east"]}),
                ),
                (
                    "system_auth.cidr_permissions",
                    json!({"role": "clerk", "cidr_groups": ["office"]}),
                ),
            ];
            for role in ["app", "eastern", "clerk"] {
                catalog.push((
                    "system_auth.roles",
                    json!({"role": role, "can_login": true, "salted_hash": HASH}),
                ));
            }
            extend_catalog(&proxy, catalog);
            importer
                .run(&[], 3)
                .await?
                .mentions(&["GRANT SELECT, MODIFY ON KEYSPACE ks TO 'app'"])?;
            importer.run(&["--grants=full"], 3).await?.mentions(&[
                "role eastern: its restriction to datacenters (east)",
                "role clerk: its restriction to CIDR groups (office)",
            ])?;
            importer
                .run(&["--grants=full", "--restricted-roles=no-login"], 0)
                .await?;
            for (role, password, refusal) in [
                ("app", "secret", None),
                ("app", "Secret", Some("incorrect")),
                ("eastern", "secret", Some("not permitted to log in")),
            ] {
                let login = target.security()?.access()?.credentials(role, password)?;
                let node = Direct::new(&target.client_address(1)?, login)?;
                let result = node
                    .execute(
                        "INSERT INTO ks.t (k, c) VALUES (1, 1)",
                        Vec::new(),
                        proto::Consistency::One,
                    )
                    .await;
                assert!(
                    refusal.map_or(result.is_ok(), |text| format!("{result:?}").contains(text)),
                    "{role}: {result:?}"
                );
            }
            assert_eq!(
                importer
                    .run(&["--json"], 0)
                    .await?
                    .json("/check/role_statements")?,
                0
            );
            Ok(())
        },
    )
}

#[test]
fn scylladb_indexes_are_translated_and_its_internal_tables_are_left_out() -> anyhow::Result<()> {
    with_pair(async |source, target| {
        let (proxy, importer) = prepare(source, target).await?;
        let mut catalog = Vec::new();
        for (name, target) in [
            ("global", "v"),
            ("whole", "f"),
            ("near", r#"{"pk":["k"],"ck":["W"]}"#),
        ] {
            catalog.extend([
                (
                    "system_schema.indexes",
                    json!({"table_name": "t", "index_name": name, "options": {"target": target}}),
                ),
                (
                    "system_schema.views",
                    json!({"base_table_name": "t", "view_name": format!("{name}_index")}),
                ),
            ]);
        }
        for table in ["t_scylla_cdc_log", "t$paxos"] {
            catalog.push((
                "system_schema.tables",
                json!({"table_name": table, "flags": ["compound"]}),
            ));
        }
        for (table, column, kind) in [
            ("global_index", "idx_token", "clustering"),
            ("whole_index", "idx_token", "clustering"),
            ("t_scylla_cdc_log", "cdc$stream_id", "partition_key"),
            ("t$paxos", "row_key", "partition_key"),
        ] {
            catalog.push((
                "system_schema.columns",
                json!({"table_name": table, "column_name": column, "kind": kind, "type": "blob"}),
            ));
        }
        extend_catalog(&proxy, catalog);
        importer.run(&[], 0).await?.mentions(&[
            "table ks.t: it receives conditional writes",
            "table ks.t_scylla_cdc_log: this change log",
        ])?;
        for (table, count) in [("tables", 1), ("indexes", 3), ("views", 0)] {
            let cql = format!("SELECT * FROM system_schema.{table} WHERE keyspace_name = 'ks'");
            assert_eq!(rows(target, &cql).await?.len(), count, "{table}");
        }
        Ok(())
    })
}
