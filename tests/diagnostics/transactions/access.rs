//! Permissions, masks and the audit log.

use super::open_bank;
use crate::audit::json_lines;
use anyhow::{Context, ensure};
use quorate_client::{Access, Client};
use quorate_tests::{Setup, fails_with, with_cluster};
use serde_json::json;

const SCHEMA: [&str; 4] = [
    "CREATE TABLE bank.limits (id int PRIMARY KEY, most int, pin int MASKED WITH mask_replace(0)) \
     WITH transactional_mode = 'full'",
    "CREATE TABLE bank.log (id int PRIMARY KEY, amount int) WITH transactional_mode = 'full'",
    "INSERT INTO bank.limits (id, most, pin) VALUES (1, 50, 4711)",
    "CREATE ROLE teller WITH LOGIN = true AND PASSWORD = 'telling'",
];

/// Reads `limits`, reads and writes `accounts`, and only writes `log`.
const PAYMENT: &str = "BEGIN TRANSACTION \
    LET allowed = (SELECT * FROM bank.limits WHERE id = 1); \
    IF allowed.most >= 17 THEN \
      UPDATE bank.accounts SET balance -= 17 WHERE id = 1; \
      INSERT INTO bank.log (id, amount) VALUES (1, 17); \
    END IF COMMIT TRANSACTION";

const GRANTS: [(&str, &str); 4] = [
    ("SELECT", "bank.limits"),
    ("SELECT", "bank.accounts"),
    ("MODIFY", "bank.accounts"),
    ("MODIFY", "bank.log"),
];

fn with_limits(body: &str) -> String {
    format!(
        "BEGIN TRANSACTION LET allowed = (SELECT * FROM bank.limits WHERE id = 1); {body} COMMIT TRANSACTION"
    )
}

#[test]
fn transaction_needs_a_permission_for_each_use_of_a_table_and_is_audited_once() -> anyhow::Result<()>
{
    let setup = Setup::nodes(1)
        .with_roles()
        .set("audit_log=audit.jsonl")
        .set("audit_tables=bank.log");
    with_cluster(setup, async |cluster| {
        let root = open_bank(cluster, 1).await?;
        for cql in SCHEMA {
            root.send(cql).await.context(cql)?;
        }
        for (permission, table) in GRANTS {
            root.send(format!("GRANT {permission} ON {table} TO teller"))
                .await?;
        }
        let teller = Client::builder()
            .contact_points([cluster.client_address(1)?])
            .access(Access::default().credentials("teller", "telling")?)
            .build()
            .await?;
        check_permissions(&root, &teller).await?;
        check_masks(&root, &teller).await?;
        cluster.stop(1).await?;

        let mut records = json_lines(&cluster.data_directory(1)?.join("audit.jsonl"))?;
        records.retain(|record| {
            record["role"] == "teller"
                && record["text"]
                    .as_str()
                    .is_some_and(|text| text.contains("allowed.most >= ?"))
        });
        let outcomes: Vec<_> = records.iter().map(|record| &record["outcome"]).collect();
        assert_eq!(
            outcomes,
            ["denied", "denied", "denied", "denied", "ok"],
            "{records:?}"
        );
        let last = records.last().context("no record")?;
        let mut resources = last["resources"]
            .as_array()
            .context("no resources")?
            .clone();
        resources.sort_by_key(ToString::to_string);
        assert_eq!(
            json!(resources),
            json!(["data/bank/accounts", "data/bank/limits", "data/bank/log"])
        );
        ensure!(!last["text"].to_string().contains("17"), "{last}");
        Ok(())
    })
}

async fn check_permissions(root: &Client, teller: &Client) -> anyhow::Result<()> {
    for (permission, table) in GRANTS {
        root.send(format!("REVOKE {permission} ON {table} FROM teller"))
            .await?;
        let expected = format!("no {permission} permission on <table {table}>");
        fails_with(teller.send(PAYMENT).await, &expected)?;
        root.send(format!("GRANT {permission} ON {table} TO teller"))
            .await?;
    }
    ensure!(teller.send(PAYMENT).await?.applied());
    let balance = root.cql("SELECT balance FROM bank.accounts WHERE id = 1");
    assert_eq!(balance.fetch_one::<(i32,)>().await?, (83,));
    Ok(())
}

async fn check_masks(root: &Client, teller: &Client) -> anyhow::Result<()> {
    let selections = [
        with_limits("SELECT allowed.pin;"),
        "BEGIN TRANSACTION SELECT pin FROM bank.limits WHERE id = 1; COMMIT TRANSACTION".to_owned(),
    ];
    // A condition or an assignment would reveal the value.
    let leaks = [
        with_limits("IF allowed.pin > 4000 THEN DELETE FROM bank.log WHERE id = 2; END IF"),
        with_limits("UPDATE bank.accounts SET balance = allowed.pin WHERE id = 2;"),
    ];
    for cql in &selections {
        assert_eq!(teller.cql(cql).fetch_one::<(i32,)>().await?, (0,), "{cql}");
    }
    for cql in &leaks {
        fails_with(teller.send(cql.as_str()).await, "UNMASK").with_context(|| cql.clone())?;
    }
    root.send("GRANT UNMASK ON bank.limits TO teller").await?;
    for cql in &selections {
        assert_eq!(
            teller.cql(cql).fetch_one::<(i32,)>().await?,
            (4711,),
            "{cql}"
        );
    }
    for cql in &leaks {
        ensure!(teller.send(cql.as_str()).await?.applied(), "{cql}");
    }
    Ok(())
}
