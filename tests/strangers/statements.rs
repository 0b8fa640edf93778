//! Statements that are short and mean much.

use crate::guest::EVE;
use crate::guest::EVES_PASSWORD;
use crate::guest::besieged;
use crate::native::ERROR;
use crate::native::Native;
use crate::native::prepare;
use crate::native::query;
use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::SUPERUSER;
use quorate_tests::SUPERUSER_PASSWORD;
use quorate_tests::Setup;

/// `'0', '1', …`
fn list(count: u32) -> String {
    let values: Vec<String> = (0..count).map(|value| format!("'{value}'")).collect();
    values.join(", ")
}

#[test]
fn lists_that_multiply_are_refused_before_they_do() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let node = cluster.direct(1)?;
        let table = "CREATE TABLE city.houses (a text, b text, c text, d text, v text, PRIMARY KEY ((a, b), c, d))";
        node.execute(table, Vec::new(), Consistency::One).await?;
        let many = list(9_000);
        // From somebody without any right.
        let mut eve = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
        let tables = format!(
            "SELECT * FROM system_schema.columns WHERE keyspace_name IN ({many}) AND table_name IN ({many}) AND column_name IN ({many})"
        );
        ensure!(eve.ask(&query(1, &tables)).await?.opcode == ERROR);
        // Keys, rows, what is written for each of them, and many such statements in one batch.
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
fn long_texts_of_short_words_are_refused() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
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
fn prepared_statements_take_no_more_than_they_may() -> anyhow::Result<()> {
    besieged(Setup::nodes(1), async |cluster| {
        let host = cluster.host(1);
        let mut eve = Native::log_in(&host, EVE, EVES_PASSWORD).await?;
        for number in 0..40 {
            // Of 15 MB, and of one that fits.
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
        // The node has forgotten none of what the guest uses, or prepares it again.
        drop(eve);
        Ok(())
    })
}
