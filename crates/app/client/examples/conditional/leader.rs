//! Leader election with a lease. The leader must renew its lease before the TTL expires; otherwise
//! another host takes over.

use crate::execute_lwt;
use quorate_client::{Client, ClientError};
use std::time::Duration;

const LEAD: &str =
    "INSERT INTO leaders (role, host) VALUES ('backup', ?) IF NOT EXISTS USING TTL 5";
const RENEW: &str = "UPDATE leaders USING TTL 5 SET host = ? WHERE role = 'backup' IF host = ?";

pub(crate) async fn run(client: &Client) -> Result<String, ClientError> {
    let create = "CREATE TABLE IF NOT EXISTS leaders (role text PRIMARY KEY, host text)";
    client.cql(create).execute().await?;
    client
        .cql("DELETE FROM leaders WHERE role = 'backup'")
        .execute()
        .await?;
    assert!(execute_lwt(client, LEAD, ("first",)).await?);
    for _ in 0..11 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(
            execute_lwt(client, RENEW, ("first", "first")).await?,
            "it leads on"
        );
        assert!(
            !execute_lwt(client, LEAD, ("second",)).await?,
            "there is a leader"
        );
    }
    // The first host stops renewing its lease.
    while !execute_lwt(client, LEAD, ("second",)).await? {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(
        !execute_lwt(client, RENEW, ("first", "first")).await?,
        "it leads no more"
    );
    Ok("leader: 'first' led until it fell silent, then 'second'".to_owned())
}
