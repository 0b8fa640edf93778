//! Permissions, masks and the audit log apply to change feeds.

use super::{NOTES, add_note, lines_of, next_changes, next_error, printed, quorate, run, shop};
use anyhow::ensure;
use quorate_client::{ChangeError, Client, ClientError, RequestError};
use quorate_tests::{Setup, fails_with, with_cluster};
use serde_json::{Value, json};

#[test]
fn feed_needs_select_for_each_page_and_is_masked_and_audited() -> anyhow::Result<()> {
    let setup = Setup::nodes(1)
        .secured()
        .set("audit_log=audit.jsonl")
        .set("audit_tables=shop.notes");
    with_cluster(setup, async |cluster| {
        let statements = [
            NOTES,
            "ALTER TABLE shop.notes ALTER v MASKED WITH mask_replace('hidden')",
            "ALTER TABLE shop.notes ADD tags set<text> MASKED WITH DEFAULT",
            "CREATE ROLE bob WITH PASSWORD = 'pass' AND LOGIN = true",
            "INSERT INTO shop.notes (k, c, v, tags) VALUES (1, 1, 'secret', {'secret'})",
        ];
        let admin = shop(cluster, 1, &statements).await?;
        let as_bob = async |flags: &str| {
            lines_of(&mut quorate(
                cluster,
                &format!("changes shop.notes --stop-at-end --rows -u bob -p pass {flags}"),
            )?)
            .await
        };
        fails_with(as_bob("").await, "no SELECT permission")?;
        run(&admin, &["GRANT SELECT ON shop.notes TO bob"]).await?;
        for start in ["--from oldest", "--initial-scan"] {
            let text = json!(as_bob(start).await?).to_string();
            ensure!(
                text.contains("hidden") && !text.contains("secret"),
                "{text}"
            );
        }
        let webhook = quorate_tests::Webhook::start().await?;
        as_bob(&format!("--from oldest --to {}", webhook.url())).await?;
        let posts = format!("{:?}", webhook.posts());
        ensure!(
            posts.contains("hidden") && !posts.contains("secret"),
            "{posts}"
        );
        run(
            &admin,
            &["ALTER TABLE shop.notes ALTER c MASKED WITH DEFAULT"],
        )
        .await?;
        let refused = as_bob(&format!("--from oldest --to {}", webhook.url())).await;
        fails_with(refused, "the primary key is masked")?;
        run(&admin, &["ALTER TABLE shop.notes ALTER c DROP MASKED"]).await?;
        ensure!(
            json!(printed(cluster, "shop.notes --from oldest").await?)
                .to_string()
                .contains("secret")
        );

        let bob = Client::builder()
            .contact_points([cluster.client_address(1)?])
            .access(cluster.security()?.access()?.credentials("bob", "pass")?)
            .build()
            .await?;
        let mut feed = bob.changes("shop", "notes").open().await?;
        for (statement, expected) in [
            ("GRANT UNMASK ON shop.notes TO bob", "secret"),
            ("REVOKE UNMASK ON shop.notes FROM bob", "hidden"),
        ] {
            run(&admin, &[statement]).await?;
            add_note(&admin, 2, 0, "secret").await?;
            let changes = next_changes(&mut feed, 1).await?;
            ensure!(
                changes[0].partition.rows[0]
                    .cell("v")
                    .unwrap()
                    .get::<String>()?
                    == expected
            );
        }
        run(&admin, &["REVOKE SELECT ON shop.notes FROM bob"]).await?;
        add_note(&admin, 3, 0, "late").await?;
        let error = next_error(&mut feed).await?;
        ensure!(
            matches!(
                error,
                ChangeError::Client(ClientError::Request(RequestError::Unauthorized(_)))
            ),
            "{error:?}"
        );

        cluster.stop(1).await?;
        let text = std::fs::read_to_string(cluster.data_directory(1)?.join("audit.jsonl"))?;
        let mut records: Vec<Value> = text
            .lines()
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()?;
        records.retain(|record| {
            record["operation"] == "CHANGES"
                && record["role"] == "bob"
                && record["resources"] == json!(["data/shop/notes"])
        });
        let mut outcomes: Vec<_> = records.iter().map(|record| &record["outcome"]).collect();
        outcomes.dedup();
        ensure!(outcomes == ["denied", "ok", "denied"], "{text}");
        Ok(())
    })
}

#[test]
fn named_consumer_belongs_to_its_role_and_its_changes_are_audited() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).secured().set("audit_log=audit.jsonl");
    with_cluster(setup, async |cluster| {
        let role = "CREATE ROLE bob WITH PASSWORD = 'pass' AND LOGIN = true";
        let admin = shop(cluster, 1, &[NOTES, role]).await?;
        printed(cluster, "shop.notes --consumer search").await?;
        let as_bob = async |arguments: &str| {
            lines_of(&mut quorate(
                cluster,
                &format!("{arguments} -u bob -p pass"),
            )?)
            .await
        };
        let own = "changes shop.notes --stop-at-end --consumer own";
        let foreign = "changes shop.notes --stop-at-end --consumer search";
        let remove = "admin consumers drop shop.notes search --output json";
        fails_with(as_bob(own).await, "no SELECT permission")?;
        run(&admin, &["GRANT SELECT ON shop.notes TO bob"]).await?;
        as_bob(own).await?;
        fails_with(as_bob(foreign).await, "Another role has created")?;
        fails_with(as_bob(remove).await, "no ALTER permission")?;
        run(&admin, &["GRANT ALTER ON shop.notes TO bob"]).await?;
        as_bob(foreign).await?;
        as_bob(remove).await?;

        cluster.stop(1).await?;
        let text = std::fs::read_to_string(cluster.data_directory(1)?.join("audit.jsonl"))?;
        let mut outcomes = Vec::new();
        for line in text.lines() {
            let record: Value = serde_json::from_str(line)?;
            if line.contains("DROP CONSUMER search ON shop.notes") {
                outcomes.push(record["outcome"].clone());
            }
        }
        ensure!(outcomes == ["denied", "ok"], "{text}");
        Ok(())
    })
}
