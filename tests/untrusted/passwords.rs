//! Tests floods of wrong passwords, and roles that are dropped and recreated.

use crate::harness::{EVE, EVES_PASSWORD, with_abuse};
use anyhow::ensure;
use quorate_client::Access;
use quorate_client::proto::Consistency;
use quorate_tests::native::{ERROR, Native, RESULT, query};
use quorate_tests::{Cluster, Direct, Setup, fails_with, until};
use std::time::Duration;
use tokio::task::JoinSet;

/// Tries wrong passwords in an endless loop.
async fn guess(host: String, name: String, first: u32) {
    for guess in first..=u32::MAX {
        let _ = Native::log_in(&host, &name, &format!("guess {guess}")).await;
    }
}

#[test]
#[ignore = "release tier: process"]
fn flood_of_wrong_passwords_does_not_block_other_logins() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let node = cluster.direct(1)?;
        // The flood delays new logins of its role from its address, but not a connection that has logged in.
        let access = Access::default().credentials(EVE, EVES_PASSWORD)?;
        let flooded = Direct::new(&cluster.client_address(1)?, access)?;
        let read = || flooded.execute("SELECT key FROM system.local", Vec::new(), Consistency::One);
        read().await?;
        let mut guesses = JoinSet::new();
        for number in 0..300 {
            guesses.spawn(guess(host.clone(), EVE.to_owned(), number * 1_000_000));
        }
        // Use new passwords, which cannot be in the node's cache.
        for number in 0..10 {
            let create =
                format!("CREATE ROLE new{number} WITH PASSWORD = 'p{number}' AND LOGIN = true");
            node.execute(&create, Vec::new(), Consistency::One).await?;
            let (name, password) = (format!("new{number}"), format!("p{number}"));
            // Role names are hashed to queues, so this role may share the flooded queue and need a retry.
            until(
                "a new role can log in",
                Duration::from_secs(20),
                async || Native::log_in(&host, &name, &password).await.map(drop),
            )
            .await?;
            read().await?;
        }
        Ok(guesses)
    })
}

async fn may_read(native: &mut Native) -> anyhow::Result<bool> {
    let answer = native
        .ask(&query(1, "SELECT v FROM city.guests WHERE k = 0"))
        .await?;
    ensure!([RESULT, ERROR].contains(&answer.opcode));
    Ok(answer.opcode == RESULT)
}

async fn change(cluster: &Cluster, statements: &[&str]) -> anyhow::Result<()> {
    for statement in statements {
        let node = cluster.direct(1)?;
        node.execute(statement, Vec::new(), Consistency::One)
            .await?;
    }
    Ok(())
}

#[test]
fn recreated_role_does_not_inherit_old_connections() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let grant = "GRANT SELECT ON city.guests TO eve";
        change(cluster, &[grant]).await?;
        let mut old = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
        ensure!(may_read(&mut old).await?);
        let create = format!("CREATE ROLE {EVE} WITH PASSWORD = 'a pear' AND LOGIN = true");
        change(cluster, &["DROP ROLE eve", &create, grant]).await?;
        ensure!(!may_read(&mut old).await?, "the dropped role reads on");
        let mut new = Native::log_in(&host, EVE, "a pear").await?;
        ensure!(may_read(&mut new).await?);
        fails_with(
            Native::log_in(&host, EVE, EVES_PASSWORD).await,
            "password are incorrect",
        )?;
        Ok((old, new))
    })
}
