//! Couples reserve two seats side by side. Both statements of a batch are applied, or none.

use futures_util::future::try_join_all;
use quorate_client::{Client, ClientError, Operation};

const SEATS: i32 = 6;

async fn reserve(client: &Client, couple: i32) -> Result<bool, ClientError> {
    for seat in 0..SEATS - 1 {
        let take = "UPDATE seats SET couple = ? WHERE flight = 7 AND seat = ? IF couple = null";
        let batch = client
            .cql_batch()
            .statement(take, (couple, seat))
            .statement(take, (couple, seat + 1))
            .idempotency_key(Operation::new());
        if batch.execute().await?.applied() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) async fn run(client: &Client) -> Result<String, ClientError> {
    let create = "CREATE TABLE IF NOT EXISTS seats \
                  (flight int, seat int, couple int, PRIMARY KEY (flight, seat))";
    client.cql(create).execute().await?;
    client
        .cql("DELETE FROM seats WHERE flight = 7")
        .execute()
        .await?;
    let asked = (0..5).map(|couple| reserve(client, couple));
    let seated = try_join_all(asked).await?;
    let seated = seated.iter().filter(|has_seats| **has_seats).count();
    let taken = client
        .cql("SELECT couple FROM seats WHERE flight = 7")
        .execute()
        .await?;
    assert_eq!(taken.rows.len(), 2 * seated, "each couple has two seats");
    Ok(format!(
        "seats: {seated} of 5 couples sit side by side in {SEATS} seats"
    ))
}
