//! Tests that need a database. Run them under `quorate dev`.

use quorate_client::Client;

#[tokio::test]
#[ignore = "manual: needs quorate dev"]
async fn cart_keeps_its_items() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(&std::env::var("QUORATE_HOST")?).await?;
    let insert = "INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)";
    client.cql(insert).bind(("ada", "tea", 2)).execute().await?;

    let select = "SELECT quantity FROM shop.carts WHERE user = ? AND item = ?";
    let (quantity,): (i32,) = client.cql(select).bind(("ada", "tea")).fetch_one().await?;
    assert_eq!(quantity, 2);
    Ok(())
}
