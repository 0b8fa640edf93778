//! Tests node startup. A node that cannot start reports the reason and does not affect the cluster.

use crate::KEYSPACE;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_client::{Access, Client, ClientError, RequestError};
use quorate_tests::{SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, until, with_cluster};
use std::time::{Duration, Instant};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const WITHIN: Duration = Duration::from_secs(20);

#[test]
fn unreachable_node_does_not_join_and_reports_why() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        // Make the new node's real address a seed. Being reached there must not suffice, because the node
        // would advertise the wrong address.
        cluster.stop(1).await?;
        let seeds = format!("seeds={},{}", cluster.host(1), cluster.host(2));
        cluster.set(1, &seeds)?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        // Nothing listens on this address.
        let wrong = format!("advertise_address={}", cluster.host(99));
        let number = cluster.add_with(&["--set", &wrong])?;
        let reason = "no node of the cluster has connected to this node";
        until("the node says why it waits", WITHIN, async || {
            let begun = Instant::now();
            let refused = cluster.direct(number)?.status().await;
            ensure!(begun.elapsed() < Duration::from_secs(2), "it answers late");
            fails_with(refused, reason)
        })
        .await?;
        for service in ["", "quorate.v1.Quorate"] {
            let request = HealthCheckRequest {
                service: service.to_owned(),
            };
            let mut health = HealthClient::new(cluster.direct(number)?.channel);
            let answer = health.check(request).await?.into_inner();
            ensure!(
                answer.status() == ServingStatus::NotServing,
                "'{service}' is said to serve"
            );
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        let known = cluster.direct(1)?.status().await?.nodes.len();
        ensure!(known == 1, "{known} nodes are members");
        cluster.kill(number)?;
        cluster.start(number)?;
        cluster.wait_until_ready().await
    })
}

#[test]
fn node_refuses_to_start_in_another_datacenter() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        cluster.stop(1).await?;
        cluster.start_with(1, &["--set", "datacenter=elsewhere"])?;
        let ended = cluster.wait_for_exit(1, WITHIN).await?;
        ensure!(!ended.success(), "it ended with {ended}");
        let log = cluster.log(1)?;
        ensure!(log.contains("joined in datacenter 'dc1'"), "{log}");
        cluster.start(1)?;
        cluster.wait_until_ready().await
    })
}

#[test]
fn restarted_node_catches_up_on_the_schema_before_serving() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        cluster.stop(3).await?;
        let client = cluster.client().await?;
        client.execute(KEYSPACE, ()).await?;
        for number in 0..10 {
            let create = format!("CREATE TABLE shop.t{number} (a int PRIMARY KEY)");
            client.execute(&create, ()).await?;
        }
        cluster.start(3)?;
        let node = cluster.direct(3)?;
        until("it serves", WITHIN, async || {
            let select = node.execute("SELECT * FROM shop.t9", Vec::new(), Consistency::One);
            match select.await {
                Ok(_) => Ok(Ok(())),
                Err(error) if format!("{error:?}").contains("does not exist") => Ok(Err(error)),
                Err(error) => Err(error.into()),
            }
        })
        .await??;
        Ok(())
    })
}

#[test]
fn initial_superuser_is_never_rejected_during_startup() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).with_roles(), async |cluster| {
        cluster.kill(1)?;
        std::fs::remove_dir_all(cluster.data_directory(1)?)?;
        cluster.start(1)?;
        let address = cluster.client_address(1)?;
        until("the superuser is in", WITHIN, async || {
            let access = Access::default().credentials(SUPERUSER, SUPERUSER_PASSWORD)?;
            let builder = Client::builder().contact_points([address.as_str()]);
            match builder.access(access).build().await {
                Ok(_) => Ok(Ok(())),
                Err(ClientError::Request(error @ RequestError::Authentication(_))) => {
                    Ok(Err(anyhow::Error::from(error)))
                }
                Err(error) => Err(error.into()),
            }
        })
        .await?
    })
}
