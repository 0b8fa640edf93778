//! The typed interface of the Rust driver against a real node, which sends packed rows.

use quorate_client::{Client, Query, Row, UserType};
use quorate_tests::{Setup, integer, proto, with_cluster};

const KEYSPACE: &str =
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

async fn run_all(client: &Client, statements: &[&str]) -> anyhow::Result<()> {
    for statement in statements {
        client.cql(*statement).execute().await?;
    }
    Ok(())
}

#[test]
fn packed_rows_equal_unpacked_rows_across_pages() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = cluster.client().await?;
        run_all(&client, &[
            KEYSPACE,
            "USE k",
            r#"CREATE TYPE "Pair" ("A" int, b frozen<set<date>>)"#,
            r#"CREATE TABLE t (k int, c int, s text static, d decimal, p "Pair", m map<time, float>, PRIMARY KEY (k, c))"#,
            r#"INSERT INTO t (k, c, d, p) VALUES (1, 1, 1.50, {"A": 1, b: {'2024-02-29'}})"#,
            "INSERT INTO t (k, c, m) VALUES (1, blobAsInt(0x), {'01:02:03': 0.1})",
            "INSERT INTO t (k, c) VALUES (2, 3)",
            "INSERT INTO t (k, s) VALUES (3, '')",
            "CREATE TABLE large (k int PRIMARY KEY, v blob)",
        ]).await?;
        for statement in [
            "SELECT * FROM t",
            "SELECT k, c, d FROM t",
            "SELECT k, count(*) FROM t GROUP BY k",
            "SELECT JSON d, p FROM t",
            "SELECT * FROM t WHERE k = 9",
            "UPDATE t SET d = 2 WHERE k = 1 AND c = 1 IF d = 3",
            "DESCRIBE TABLE t",
        ] {
            let expected = client.query(Query::new(statement)).await?.rows;
            let paged = client.cql(statement).page_size(2);
            assert_eq!(
                paged.clone().fetch_all::<Row>().await?,
                expected,
                "{statement}"
            );
            assert_eq!(paged.execute().await?.rows, expected, "{statement}");
        }

        for key in 0..12 {
            client
                .cql("INSERT INTO large (k, v) VALUES (?, ?)")
                .bind((key, vec![7_u8; 1 << 20]))
                .execute()
                .await?;
        }
        let requests = client.metrics().requests;
        let rows: Vec<(Vec<u8>,)> = client.cql("SELECT v FROM large").fetch_all().await?;
        assert_eq!(rows.len(), 12);
        assert!(
            client.metrics().requests - requests > 3,
            "the pages are not limited in size"
        );
        Ok(())
    })
}

#[test]
fn cached_statement_follows_a_recreated_type() -> anyhow::Result<()> {
    #[derive(Debug, PartialEq, UserType)]
    struct Point {
        x: i32,
        y: i32,
    }
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = cluster.client().await?;
        let point = Point { x: 1, y: 2 };
        for create in [
            "CREATE TYPE k.point (x int, y int)",
            "CREATE TYPE k.point (y int, z text, x int)",
        ] {
            run_all(
                &client,
                &[
                    KEYSPACE,
                    create,
                    "CREATE TABLE k.t (p frozen<point> PRIMARY KEY)",
                ],
            )
            .await?;
            client
                .cql("INSERT INTO k.t (p) VALUES (?)")
                .bind((&point,))
                .execute()
                .await?;
            let (stored, x): (Point, i32) =
                client.cql("SELECT p, p.x FROM k.t").fetch_one().await?;
            assert_eq!((&stored, x), (&point, 1));
            run_all(&client, &["DROP KEYSPACE k"]).await?;
        }
        Ok(())
    })
}

#[test]
fn node_refuses_values_that_were_bound_before_two_fields_swapped_names() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = cluster.client().await?;
        run_all(
            &client,
            &[
                KEYSPACE,
                "CREATE TYPE k.point (x int, y int)",
                "CREATE TABLE k.t (k int PRIMARY KEY, l list<frozen<point>>)",
            ],
        )
        .await?;
        let service = cluster.direct(1)?.service;
        let prepare = async || {
            let request = proto::PrepareRequest {
                cql: "INSERT INTO k.t (k, l) VALUES (?, ?)".to_owned(),
                keyspace: String::new(),
            };
            anyhow::Ok(service.clone().prepare(request).await?.into_inner())
        };
        let errors = async |prepared: &proto::PrepareResponse| {
            let values = vec![integer(1), proto::Value::default()];
            let options = |statements| {
                Some(proto::Options {
                    marker_digest: prepared.marker_digest.wrapping_mul(statements),
                    ..Default::default()
                })
            };
            let execute = proto::ExecuteRequest {
                statement: Some(proto::execute_request::Statement::PreparedId(
                    prepared.id.clone(),
                )),
                values: values.clone(),
                options: options(1),
                ..Default::default()
            };
            let entry = proto::batch_request::Statement {
                statement: Some(proto::batch_request::statement::Statement::PreparedId(
                    prepared.id.clone(),
                )),
                values,
            };
            let batch = proto::BatchRequest {
                statements: vec![entry; 2],
                options: options(2),
                ..Default::default()
            };
            [
                service.clone().execute(execute).await,
                service.clone().execute_batch(batch).await,
            ]
            .map(|result| result.err().map(|status| status.code()))
        };
        let old = prepare().await?;
        run_all(&client, &["ALTER TABLE k.t ADD unrelated int"]).await?;
        assert_eq!(errors(&old).await, [None; 2]);
        run_all(
            &client,
            &[
                "ALTER TYPE k.point RENAME x TO z",
                "ALTER TYPE k.point RENAME y TO x",
                "ALTER TYPE k.point RENAME z TO y",
            ],
        )
        .await?;
        let new = prepare().await?;
        assert_eq!(errors(&old).await, [Some(tonic::Code::NotFound); 2]);
        assert_eq!(errors(&new).await, [None; 2]);
        Ok(())
    })
}
