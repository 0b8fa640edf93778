//! Tests statements that are cheap to send but expensive to parse, execute or cache.

use crate::harness::{EVE, EVES_PASSWORD, with_abuse};
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::native::{ERROR, Native, prepare, query};
use quorate_tests::{SUPERUSER, SUPERUSER_PASSWORD, Setup};

/// `'0', '1', …`
fn list(count: u32) -> String {
    let values: Vec<String> = (0..count).map(|value| format!("'{value}'")).collect();
    values.join(", ")
}

#[test]
fn large_in_list_products_are_rejected_before_expansion() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let node = cluster.direct(1)?;
        let table = "CREATE TABLE city.houses (a text, b text, c text, d text, v text, PRIMARY KEY ((a, b), c, d))";
        node.execute(table, Vec::new(), Consistency::One).await?;
        let many = list(9_000);
        // A role without permissions can still query system tables.
        let mut eve = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
        let tables = format!(
            "SELECT * FROM system_schema.columns WHERE keyspace_name IN ({many}) AND table_name IN ({many}) AND column_name IN ({many})"
        );
        ensure!(eve.ask(&query(1, &tables)).await?.opcode == ERROR);
        // Multiply partition keys, clustering keys, written values, and statements in a batch.
        let mut ada = Native::log_in(&host, SUPERUSER, SUPERUSER_PASSWORD).await?;
        let few = list(300);
        let long = "x".repeat(100_000);
        let update = format!(
            "UPDATE city.houses SET v = '{long}' WHERE a IN ({few}) AND b IN ({few}) AND c = '1' AND d = '1'"
        );
        let delete =
            format!("DELETE FROM city.houses WHERE a = '1' AND b IN ({few}) AND c IN ({few});");
        for statement in [
            format!("SELECT * FROM city.houses WHERE a IN ({many}) AND b IN ({many})"),
            format!(
                "SELECT * FROM city.houses WHERE a = '1' AND b = '1' AND c IN ({many}) AND d IN ({many})"
            ),
            update,
            format!("BEGIN BATCH {} APPLY BATCH", delete.repeat(40)),
        ] {
            let refused = ada.ask(&query(1, &statement)).await?;
            ensure!(
                refused.opcode == ERROR,
                "{}",
                statement.get(..60).unwrap_or_default()
            );
        }
        Ok((eve, ada))
    })
}

#[test]
#[ignore = "release tier: process"]
fn statements_with_millions_of_tokens_are_rejected() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let mut held = Vec::new();
        for _ in 0..10 {
            let mut eve = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
            for text in [
                ",".repeat(15 << 20),
                "/**/".repeat(15 << 18),
                format!("SELECT {}", "a,".repeat(7 << 20)),
            ] {
                let refused = eve.ask(&query(1, &text)).await?;
                ensure!(refused.opcode == ERROR, "{refused:?}");
            }
            held.push(eve);
        }
        Ok(held)
    })
}

#[test]
#[ignore = "release tier: process"]
fn prepared_statements_and_traces_use_bounded_memory() -> anyhow::Result<()> {
    with_abuse(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let mut eve = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
        for number in 0..40 {
            // Prepare a statement of 15 MiB, and one that fits in the cache.
            for bytes in [15 << 20, 2 << 20] {
                let text = format!(
                    "SELECT * FROM system.local WHERE key = 'local{number}{}'",
                    "x".repeat(bytes)
                );
                eve.ask(&prepare(1, &text)).await?;
            }
        }
        let mut traced = query(
            1,
            &format!(
                "SELECT * FROM system.local WHERE key = '{}'",
                "x".repeat(1 << 20)
            ),
        );
        traced[1] = 2;
        for _ in 0..400 {
            eve.ask(&traced).await?;
        }
        // The probe's statements must still work, even if the node has to prepare them again.
        drop(eve);
        Ok(())
    })
}
