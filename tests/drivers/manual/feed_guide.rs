//! The mirror in the guide to change feeds equals its table after every kind of write.

use super::blocks;
use crate::ordinary_role::with_ordinary_role;
use anyhow::{Context, ensure};
use quorate_client::{ChangeEvent, ChangePage, ChangeStart, Client, ClientError, Row};
use quorate_tests::Setup;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use uuid::Uuid;

type Mirror = HashMap<String, HashMap<Uuid, Row>>;

/// The longest wait for the mirror to equal the table. It only turns a hang into a failure.
const HANG_LIMIT: Duration = Duration::from_mins(2);

fn apply(mirror: &mut Mirror, page: &ChangePage) -> Result<(), ClientError> {
    for event in &page.events {
        if *event == ChangeEvent::Truncate {
            mirror.clear();
        }
        let Some(partition) = event.partition() else {
            continue;
        };
        let orders = mirror.entry(partition.key.get("customer")?).or_default();
        if partition.deleted_at.is_some() {
            orders.clear();
        }
        for range in &partition.ranges {
            orders.retain(|_, order| !range.contains(order, &page.schema));
        }
        for row in &partition.rows {
            let Some(key) = &row.clustering else { continue };
            let placed: Uuid = key.get("placed")?;
            match &row.current {
                Some(order) => orders.insert(placed, order.clone()),
                None => orders.remove(&placed),
            };
        }
    }
    Ok(())
}

/// Returns the time-based UUID with this position in time.
fn placed(position: u32) -> String {
    format!("{position:08x}-29bb-11e5-b345-feff819cdc9f")
}

async fn insert_orders(client: &Client, customer: &str) -> anyhow::Result<()> {
    for position in 1..=5 {
        let insert = format!(
            "INSERT INTO shop.orders (customer, placed) VALUES ('{customer}', {})",
            placed(position)
        );
        client.cql(insert).execute().await?;
    }
    Ok(())
}

fn keys(mirror: &Mirror) -> BTreeSet<(String, Uuid)> {
    mirror
        .iter()
        .flat_map(|(customer, orders)| orders.keys().map(move |placed| (customer.clone(), *placed)))
        .collect()
}

#[test]
fn mirror_of_the_feed_guide_follows_deletions_and_truncation() -> anyhow::Result<()> {
    let compact = |code: &str| code.replace([' ', '\n'], "");
    let source = compact(include_str!("feed_guide.rs"));
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        let guide = blocks("docs/develop/changes.md", cluster)?;
        let sample = guide
            .iter()
            .find(|block| block.language == "rust")
            .context("the guide has no sample")?;
        let (_, loop_body) = sample
            .text
            .split_once("try_next().await? {")
            .context("the sample has no loop")?;
        let (steps, _) = loop_body
            .split_once("// Commit")
            .context("the sample does not commit")?;
        ensure!(
            source.contains(&compact(steps)),
            "these steps are not tested:\n{steps}"
        );

        let client = Client::builder()
            .contact_points([cluster.client_address(1)?])
            .access(cluster.security()?.access()?)
            .build()
            .await?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
            "CREATE TABLE shop.orders (customer text, placed timeuuid, total decimal, PRIMARY KEY (customer, placed)) \
             WITH CLUSTERING ORDER BY (placed DESC) AND cdc = true",
        ] {
            client.cql(statement).execute().await?;
        }
        insert_orders(&client, "ada").await?;
        let mut feed = client
            .changes("shop", "orders")
            .start(ChangeStart::InitialScan)
            .with_rows()
            .open()
            .await?;
        insert_orders(&client, "bob").await?;

        let mut mirror = Mirror::new();
        let delete = "DELETE FROM shop.orders WHERE customer =";
        for statement in [
            format!("{delete} 'ada' AND placed = {}", placed(1)),
            format!("{delete} 'ada' AND placed > {}", placed(3)),
            format!("{delete} 'bob'"),
            "TRUNCATE shop.orders".to_owned(),
        ] {
            client.cql(statement.as_str()).execute().await?;
            let select = client.cql("SELECT customer, placed FROM shop.orders");
            let stored: Vec<(String, Uuid)> = select.fetch_all().await?;
            let stored: BTreeSet<(String, Uuid)> = stored.into_iter().collect();
            let catching_up = async {
                while keys(&mirror) != stored {
                    let page = feed.try_next().await?.context("the feed has ended")?;
                    apply(&mut mirror, &page)?;
                }
                anyhow::Ok(())
            };
            tokio::time::timeout(HANG_LIMIT, catching_up)
                .await
                .with_context(|| {
                    format!("the mirror differs from the table after {statement}")
                })??;
        }
        Ok(())
    })
}
