//! Idempotent payments: a payment that is resent after a lost response is charged only once.

use crate::{execute_lwt, read};
use futures_util::future::try_join_all;
use quorate_client::{Client, ClientError};

/// Makes the payment unless it was already made, and returns the remaining balance.
async fn pay(client: &Client, payment: &str, amount: i64) -> Result<i64, ClientError> {
    loop {
        let cql = "SELECT balance FROM accounts WHERE customer = 1 LIMIT 1";
        let (balance,): (i64,) = read(client, cql, ()).await?.expect("there is an account");
        let left = balance - amount;
        let batch = "BEGIN BATCH \
             UPDATE accounts SET balance = ? WHERE customer = 1 IF balance = ?; \
             INSERT INTO accounts (customer, payment, amount) VALUES (1, ?, ?) IF NOT EXISTS; \
             APPLY BATCH";
        if execute_lwt(client, batch, (left, balance, payment, amount)).await? {
            return Ok(left);
        }
        // Either a concurrent payment changed the balance, or this payment was already made.
        let cql = "SELECT balance, amount FROM accounts WHERE customer = 1 AND payment = ?";
        if let Some((balance, _)) = read::<(i64, i64)>(client, cql, (payment,)).await? {
            return Ok(balance);
        }
    }
}

pub(crate) async fn run(client: &Client) -> Result<String, ClientError> {
    let create = "CREATE TABLE IF NOT EXISTS accounts (customer int, payment text, amount bigint, \
                  balance bigint static, PRIMARY KEY (customer, payment))";
    client.cql(create).execute().await?;
    client
        .cql("DELETE FROM accounts WHERE customer = 1")
        .execute()
        .await?;
    let open = "UPDATE accounts SET balance = 100 WHERE customer = 1 IF balance = null";
    assert!(execute_lwt(client, open, ()).await?);
    let sent = ["tea", "tea", "cake", "tea", "cake"];
    try_join_all(sent.map(|payment| pay(client, payment, 10))).await?;
    let left = pay(client, "tea", 10).await?;
    assert_eq!(left, 80, "tea and cake were paid once");
    Ok(format!(
        "payment: 2 payments were sent 6 times, {left} of 100 are left"
    ))
}
