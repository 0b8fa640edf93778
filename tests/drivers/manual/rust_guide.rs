//! Runs the samples of the guide to the Rust driver. They are part of this file, which saves a build.

use super::{blocks, tutorial_schema};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::{Context, ensure};
use quorate_client::{
    Client, ConsistencyLevel, FromRow, Operation, Outcome, Params, RequestError, RetryContext,
    RetryDecision, RetryPolicy, Tls, UserType,
};
use quorate_tests::Setup;
use std::time::{Duration, SystemTime};

#[test]
fn samples_of_the_rust_guide_run() -> anyhow::Result<()> {
    let compact = |code: &str| code.replace([' ', '\n'], "");
    let source = compact(include_str!("rust_guide.rs"));
    with_ordinary_role(Setup::nodes(1).secured(), async |cluster| {
        let ca_pem = std::fs::read(cluster.security()?.authority())?;
        let address = cluster.client_address(1)?;
        let error = connect(&address, &ca_pem)
            .await
            .err()
            .context("connected to a missing keyspace")?;
        ensure!(
            error.to_string().contains("'shop' does not exist"),
            "{error}"
        );
        let without_keyspace = Client::builder()
            .contact_points([address.as_str()])
            .credentials(ROLE, PASSWORD)?
            .tls(Tls::new(ca_pem.as_slice()))
            .build()
            .await?;
        // The cluster has one node.
        let schema = tutorial_schema(cluster)?.replace("'dc1': 3", "'dc1': 1");
        for statement in schema.lines() {
            without_keyspace.cql(statement).execute().await?;
        }
        let client = connect(&address, &ca_pem).await?;
        let guide = blocks("docs/develop/rust.md", cluster)?;
        let reference = blocks("docs/reference/rust.md", cluster)?;
        for block in guide.into_iter().chain(reference) {
            if block.language == "sql" {
                for statement in block.text.lines() {
                    client.cql(statement).execute().await?;
                }
            } else if block.language == "rust" {
                ensure!(
                    source.contains(&compact(&block.text)),
                    "this sample is not tested:\n{}",
                    block.text
                );
            }
        }
        let with_policy = Client::builder()
            .contact_points([cluster.client_address(1)?])
            .access(cluster.security()?.access()?)
            .retry_policy(BackOff)
            .build()
            .await?;
        with_policy
            .cql("SELECT * FROM shop.carts")
            .execute()
            .await?;
        // Spawning shows that the futures are `Send`.
        tokio::spawn(async move {
            statements(&client).await?;
            structs(&client).await?;
            consistency(&client).await
        })
        .await?
    })
}

async fn connect(address: &str, ca_pem: &[u8]) -> anyhow::Result<Client> {
    let client = Client::builder()
        .contact_points([address])
        .datacenter("dc1")
        .use_keyspace("shop")
        .credentials(ROLE, PASSWORD)?
        .tls(Tls::new(ca_pem))
        .build()
        .await?;
    client.cql("SELECT key FROM system.local").execute().await?;
    Ok(client)
}

async fn statements(client: &Client) -> anyhow::Result<()> {
    let insert = "INSERT INTO carts (user, item, quantity) VALUES (?, ?, ?)";
    client.cql(insert).bind(("ada", "tea", 2)).execute().await?;

    let items: Vec<(String, i32)> = client
        .cql("SELECT item, quantity FROM carts WHERE user = ?")
        .bind(("ada",))
        .consistency(ConsistencyLevel::Quorum)
        .fetch_all()
        .await?;

    let (count,): (i64,) = client.cql("SELECT count(*) FROM carts").fetch_one().await?;
    assert_eq!((items, count), (vec![("tea".to_owned(), 2)], 1));

    client
        .cql_batch()
        .statement(insert, ("bob", "tea", 1))
        .statement(insert, ("bob", "cake", 4))
        .execute()
        .await?;

    let scan = client.cql("SELECT quantity FROM carts");
    let mut rows = scan.fetch_stream::<(i32,)>().await?;
    let mut total = 0;
    while let Some((quantity,)) = rows.try_next().await? {
        total += quantity;
    }
    assert_eq!(total, 7);

    let list = client.cql("SELECT item FROM carts").page_size(2);
    let first = list.clone().fetch_page().await?;
    if let Some(state) = first.paging_state.clone() {
        let second = list.paging_state(Some(state)).fetch_page().await?;
        assert_eq!(second.all::<(String,)>()?.len(), 1);
    }
    assert!(first.paging_state.is_some());
    Ok(())
}

async fn structs(client: &Client) -> anyhow::Result<()> {
    #[derive(UserType)]
    struct Address {
        city: String,
        zip: Option<i32>,
    }

    #[derive(FromRow, Params)]
    struct Customer {
        name: String,
        #[quorate(rename = "joined")]
        joined_at: SystemTime,
        addresses: Vec<Address>,
    }

    let ada = Customer {
        name: "ada".to_owned(),
        joined_at: SystemTime::now(),
        addresses: vec![Address {
            city: "London".to_owned(),
            zip: None,
        }],
    };
    let insert = "INSERT INTO customers (name, joined, addresses) VALUES (?, ?, ?)";
    client.cql(insert).bind(&ada).execute().await?;

    let select = "SELECT * FROM customers WHERE name = ?";
    let found: Option<Customer> = client.cql(select).bind(("ada",)).fetch_optional().await?;
    assert!(found.is_some_and(|customer| {
        customer
            .addresses
            .iter()
            .any(|address| address.city == "London")
    }));
    Ok(())
}

async fn consistency(client: &Client) -> anyhow::Result<()> {
    let claim = client
        .cql("INSERT INTO users (name) VALUES (?) IF NOT EXISTS")
        .bind(("eve",))
        .idempotency_key(Operation::new())
        .with_receipt();
    let message = match claim.execute().await {
        Ok(response) if response.applied() => format!("registered: {:?}", response.receipt()),
        Ok(_) => "the name is taken".to_owned(),
        Err(failure) if failure.outcome() == Outcome::Applied => format!("registered: {failure}"),
        Err(failure) if failure.outcome() == Outcome::Failed => format!("failed: {failure}"),
        Err(failure) => format!("possibly registered: {failure}"),
    };
    assert!(message.starts_with("registered: Some"), "{message}");

    let session = client.session();
    let delete = session.cql("DELETE FROM carts WHERE user = 'ada'");
    delete.consistency(ConsistencyLevel::One).execute().await?;
    let cookie = session.token().to_string();

    let session = client.resume_session(&cookie.parse()?);
    let cart = session.cql("SELECT item FROM carts WHERE user = 'ada'");
    let items: Vec<(String,)> = cart.consistency(ConsistencyLevel::One).fetch_all().await?;
    assert!(items.is_empty());
    assert!(client.metrics().latency(0.99).is_some());
    Ok(())
}

struct BackOff;

impl RetryPolicy for BackOff {
    fn decide(&self, context: &RetryContext<'_>) -> RetryDecision {
        match context.error {
            RequestError::Overloaded(_) if context.retries < 3 => RetryDecision::SameNode,
            _ => context.default,
        }
    }

    fn delay(&self, context: &RetryContext<'_>) -> Duration {
        Duration::from_millis(20) * (context.retries + 1)
    }
}
