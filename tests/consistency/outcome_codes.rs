//! The outcome codes in the errors of writes, and idempotency keys across datacenters.

use crate::KEYSPACE;
use anyhow::{Context, bail, ensure};
use quorate_frame::{ErrorBody, Request, Response};
use quorate_tests::native::{Native, statement};
use quorate_tests::{Cluster, Setup, with_cluster};
use quorate_types::ConsistencyLevel::{self, All, LocalQuorum, LocalSerial, Quorum};
use uuid::Uuid;

const KEY: &str = "quorate-operation";
const FIRST: (&str, &[u8]) = ("quorate-operation-first", b"");
const REPEATED: (&str, &[u8]) = ("quorate-operation-repeated", b"");
const OUTCOME: (&str, &[u8]) = ("quorate-outcome", b"");
const UNAVAILABLE: u32 = 0x1000;
const INVALID: u32 = 0x2200;

/// Sends a statement to a node. LWTs at a local level use `LOCAL_SERIAL`.
async fn send(
    cluster: &Cluster,
    node: u8,
    (cql, level): (&str, ConsistencyLevel),
    payload: &[(&str, &[u8])],
) -> anyhow::Result<Response> {
    let mut request = statement(cql, level, payload);
    if let Request::Query { parameters, .. } = &mut request.request {
        parameters.serial_consistency = (level == LocalQuorum).then_some(LocalSerial);
    }
    Ok(Native::open(&cluster.host(node))
        .await?
        .exchange(&request)
        .await?
        .response)
}

fn error(response: Response) -> anyhow::Result<ErrorBody> {
    match response {
        Response::Error(error) => Ok(error),
        other => bail!("expected an error, got {other:?}"),
    }
}

fn success(response: Response) -> anyhow::Result<Option<Vec<u8>>> {
    match response {
        Response::Error(error) => bail!("{}", error.message),
        Response::Rows(rows) => Ok(rows
            .rows
            .first()
            .and_then(|row| Some(row.first()?.as_ref()?.to_vec()))),
        _ => Ok(None),
    }
}

async fn create(cluster: &mut Cluster, statements: &[&str]) -> anyhow::Result<()> {
    for cql in statements {
        success(send(cluster, 1, (cql, Quorum), &[]).await?).with_context(|| (*cql).to_owned())?;
    }
    cluster.wait_until_ready().await
}

fn new_key() -> [u8; 16] {
    Uuid::now_v1(&[1; 6]).into_bytes()
}

#[test]
fn every_error_of_a_write_states_its_outcome() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(3).set("write_timeout_ms=2000"),
        async |cluster| {
            let table = "CREATE TABLE shop.t (k int PRIMARY KEY, v int CHECK v >= 0) WITH transactional_mode = 'full'";
            let plain = "CREATE TABLE shop.plain (k int PRIMARY KEY)";
            create(
                cluster,
                &[
                    KEYSPACE,
                    table,
                    plain,
                    "INSERT INTO shop.t (k, v) VALUES (0, 0)",
                ],
            )
            .await?;
            let key = new_key();
            let overdraft =
                "BEGIN TRANSACTION UPDATE shop.t SET v -= 1 WHERE k = 0; COMMIT TRANSACTION";
            for (cql, payload, end) in [
                (
                    "INSERT INTO shop.missing (k) VALUES (0)",
                    &[][..],
                    "does not exist",
                ),
                (
                    "INSERT INTO shop.missing (k) VALUES (0)",
                    &[OUTCOME],
                    "[outcome=failed]",
                ),
                (overdraft, &[], "[outcome=failed]"),
                ("SELECT * FROM shop.missing", &[], "does not exist"),
                (overdraft, &[(KEY, &key[..])], "[outcome=failed]"),
                // The replicas have rejected the key, and so all of its attempts.
                (overdraft, &[(KEY, &key[..]), REPEATED], "[outcome=failed]"),
                (
                    "UPDATE shop.t SET v = 'text' WHERE k = 0",
                    &[(KEY, &key[..]), REPEATED],
                    "[outcome=indeterminate]",
                ),
            ] {
                let error = error(send(cluster, 1, (cql, Quorum), payload).await?)?;
                ensure!(
                    error.code() == INVALID && error.message.ends_with(end),
                    "{cql}: {error:?}"
                );
            }

            let insert = ("INSERT INTO shop.plain (k) VALUES (0)", All);
            cluster.pause(3)?;
            let timeout = error(send(cluster, 1, insert, &[]).await?)?;
            ensure!(
                timeout.message.contains("responses. The request waited")
                    && timeout.message.ends_with(":7000. [outcome=indeterminate]"),
                "{timeout:?}"
            );
            cluster.kill(3)?;
            cluster.wait_until_ready().await?;
            let unavailable = error(send(cluster, 1, insert, &[]).await?)?;
            let asked = error(send(cluster, 1, insert, &[OUTCOME]).await?)?;
            let message = "Cannot achieve consistency level ALL [outcome=failed]";
            ensure!(
                (unavailable.code(), &*unavailable.message) == (UNAVAILABLE, message),
                "{unavailable:?}"
            );
            ensure!(
                asked.code() == INVALID && asked.message == format!("Unavailable: {message}"),
                "{asked:?}"
            );
            Ok(())
        },
    )
}

#[test]
fn key_applies_a_request_once_in_all_datacenters_together() -> anyhow::Result<()> {
    with_cluster(
        Setup::nodes(2).in_datacenters(&["dc1", "dc2"]),
        async |cluster| {
            let keyspace = "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1, 'dc2': 1}";
            let counters = "CREATE TABLE shop.c (k int PRIMARY KEY, n counter)";
            let lists = "CREATE TABLE shop.l (k int PRIMARY KEY, l list<int>, v int)";
            create(cluster, &[keyspace, counters, lists]).await?;
            let writes = [
                ("UPDATE shop.c SET n = n + 1 WHERE k = 0", LocalQuorum),
                (
                    "UPDATE shop.l SET l = l + [1] WHERE k = 0 IF v = null",
                    LocalQuorum,
                ),
            ];
            for write in writes {
                let key = new_key();
                for node in [1, 2] {
                    success(send(cluster, node, write, &[(KEY, &key[..])]).await?)?;
                }
            }

            // The rejection of a key in the other datacenter must not count in this one.
            for _ in 0..30 {
                let (key, insert) = (new_key(), "UPDATE shop.l SET v = 1 WHERE k = 1 IF l = null");
                for payload in [&[(KEY, &key[..])][..], &[(KEY, &key[..]), REPEATED]] {
                    ensure!(
                        success(send(cluster, 1, (insert, LocalQuorum), payload).await?)?
                            == Some(vec![1])
                    );
                }
            }

            // One datacenter alone can rule out another attempt only if the client says that there is none.
            cluster.stop(2).await?;
            cluster.wait_until_ready().await?;
            for write in writes {
                let key = new_key();
                let refused = error(send(cluster, 1, write, &[(KEY, &key[..])]).await?)?;
                ensure!(
                    refused.code() == UNAVAILABLE && refused.message.contains(FIRST.0),
                    "{refused:?}"
                );
                success(send(cluster, 1, write, &[(KEY, &key[..]), FIRST]).await?)?;
                success(send(cluster, 1, write, &[(KEY, &key[..]), REPEATED]).await?)?;
            }

            cluster.start(2)?;
            cluster.wait_until_ready().await?;
            let count =
                success(send(cluster, 1, ("SELECT n FROM shop.c WHERE k = 0", All), &[]).await?)?;
            let length = success(
                send(
                    cluster,
                    1,
                    ("SELECT collection_count(l) FROM shop.l WHERE k = 0", All),
                    &[],
                )
                .await?,
            )?;
            ensure!(count == Some(2_i64.to_be_bytes().into()), "{count:?}");
            ensure!(length == Some(2_i32.to_be_bytes().into()), "{length:?}");
            Ok(())
        },
    )
}
