//! Tests a generated gRPC client that keeps its default settings and has no CQL codec.

use anyhow::ensure;
use quorate_tests::proto::Consistency;
use quorate_tests::proto::execute_request::Statement;
use quorate_tests::proto::quorate_client::QuorateClient;
use quorate_tests::proto::value::Kind;
use quorate_tests::{Setup, integer, proto, rows_of, wire, with_cluster};

const KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

#[test]
fn default_grpc_client_receives_every_page_of_large_rows() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        node.execute(KEYSPACE, Vec::new(), Consistency::One).await?;
        for (table, cql_type, rows, bytes) in [
            ("small", "blob", 100_u32, 50_000),
            ("large", "blob", 3, 1_500_000),
            ("embeddings", "vector<float, 1536>", 300, 6_144),
        ] {
            let create = format!("CREATE TABLE shop.{table} (k int PRIMARY KEY, v {cql_type})");
            node.execute(&create, Vec::new(), Consistency::One).await?;
            let insert = format!("INSERT INTO shop.{table} (k, v) VALUES (?, ?)");
            for key in 0..rows {
                let values = vec![integer(key), wire(vec![7_u8; bytes])];
                node.execute(&insert, values, Consistency::One).await?;
            }
            let request = proto::ExecuteRequest {
                statement: Some(Statement::Cql(format!("SELECT * FROM shop.{table}"))),
                ..proto::ExecuteRequest::default()
            };
            let mut client = QuorateClient::new(node.channel.clone());
            let mut pages = client.execute_stream(request).await?.into_inner();
            let mut received = 0;
            while let Some(page) = pages.message().await? {
                received += rows_of(page).len();
            }
            ensure!(received == rows as usize, "{table}: {received} rows");
        }
        Ok(())
    })
}

#[test]
fn grpc_client_writes_and_reads_typed_values() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let node = cluster.direct(1)?;
        let table = "CREATE TABLE shop.prices (day date PRIMARY KEY, price decimal)";
        for statement in [KEYSPACE, table] {
            node.execute(statement, Vec::new(), Consistency::One)
                .await?;
        }
        let day = Kind::Date(proto::Date {
            year: 2024,
            month: 2,
            day: 29,
        });
        let row = [day, Kind::Decimal("12.50".to_owned())];
        let row = Vec::from(row.map(|kind| proto::Value { kind: Some(kind) }));
        let insert = "INSERT INTO shop.prices (day, price) VALUES (?, ?)";
        node.execute(insert, row.clone(), Consistency::One).await?;
        let options = proto::Options {
            typed_values: true,
            ..proto::Options::default()
        };
        let select = "SELECT day, price FROM shop.prices";
        let rows = rows_of(node.execute_with(select, Vec::new(), options).await?);
        ensure!(rows == [row], "{rows:?}");
        Ok(())
    })
}
