//! Several hosts want to lead. One does, as long as it says so often enough; then another takes over.

use crate::decide;
use quorate_client::Client;
use quorate_client::ClientError;
use std::time::Duration;

const LEAD: &str =
    "INSERT INTO leaders (role, host) VALUES ('backup', ?) IF NOT EXISTS USING TTL 5";
const GO_ON: &str = "UPDATE leaders USING TTL 5 SET host = ? WHERE role = 'backup' IF host = ?";

pub(crate) async fn run(client: &Client) -> Result<String, ClientError> {
    let create = "CREATE TABLE IF NOT EXISTS leaders (role text PRIMARY KEY, host text)";
    client.execute(create, ()).await?;
    client
        .execute("DELETE FROM leaders WHERE role = 'backup'", ())
        .await?;
    assert!(decide(client, LEAD, ("first",)).await?);
    for _ in 0..11 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(
            decide(client, GO_ON, ("first", "first")).await?,
            "it leads on"
        );
        assert!(
            !decide(client, LEAD, ("second",)).await?,
            "there is a leader"
        );
    }
    // The first one falls silent.
    while !decide(client, LEAD, ("second",)).await? {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(
        !decide(client, GO_ON, ("first", "first")).await?,
        "it leads no more"
    );
    Ok("leader: 'first' led until it fell silent, then 'second'".to_owned())
}
