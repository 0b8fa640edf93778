//! Tests of what clients and operators see of transactions.

mod access;
mod clients;
mod locks;

use anyhow::Context;
use quorate_client::Client;
use quorate_tests::Cluster;

/// Creates `bank.accounts`, where the accounts 1 and 2 each have a balance of 100.
async fn open_bank(cluster: &mut Cluster, replicas: u8) -> anyhow::Result<Client> {
    let client = cluster.client().await?;
    let keyspace = format!(
        "CREATE KEYSPACE bank WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    );
    client.send(keyspace).await?;
    client
        .send("CREATE TABLE bank.accounts (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'")
        .await?;
    cluster.wait_until_ready().await?;
    for id in [1, 2] {
        let insert = client.cql("INSERT INTO bank.accounts (id, balance) VALUES (?, 100)");
        insert.bind((id,)).execute().await.context("the deposit")?;
    }
    Ok(client)
}

/// Returns a transaction that moves an amount if the payer has it, and selects the payer's earlier balance.
fn transfer(payer: i32, payee: i32, amount: &str) -> String {
    format!(
        "BEGIN TRANSACTION
           LET payer = (SELECT * FROM bank.accounts WHERE id = {payer});
           SELECT payer.balance;
           IF payer IS NOT NULL AND payer.balance >= {amount} THEN
             UPDATE bank.accounts SET balance -= {amount} WHERE id = {payer};
             UPDATE bank.accounts SET balance += {amount} WHERE id = {payee};
           END IF
         COMMIT TRANSACTION"
    )
}
