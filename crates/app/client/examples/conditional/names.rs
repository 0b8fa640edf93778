//! Unique user names: ten clients claim the same name, and exactly one succeeds.

use crate::execute_lwt;
use futures_util::future::try_join_all;
use quorate_client::{Client, ClientError};

const TAKE: &str = "INSERT INTO users (name, person) VALUES (?, ?) IF NOT EXISTS";

pub(crate) async fn run(client: &Client) -> Result<String, ClientError> {
    let create = "CREATE TABLE IF NOT EXISTS users (name text PRIMARY KEY, person int)";
    client.cql(create).execute().await?;
    client
        .cql("DELETE FROM users WHERE name = 'ada'")
        .execute()
        .await?;
    let asked = (0..10_i32).map(|person| execute_lwt(client, TAKE, ("ada", person)));
    let answers = try_join_all(asked).await?;
    let winners = answers.iter().filter(|has_it| **has_it).count();
    assert_eq!(winners, 1, "a name belongs to one");
    Ok("names: 10 people wanted 'ada', 1 got it".to_owned())
}
