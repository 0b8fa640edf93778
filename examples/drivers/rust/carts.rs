//! Writes and reads a row of the tutorial's table. See docs/develop/drivers.md.
//!
//! Add the dependencies with `cargo add scylla tokio --features tokio/full`.

use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let profile = ExecutionProfile::builder().consistency(Consistency::LocalQuorum).build();
    let session = SessionBuilder::new()
        .known_node("127.0.0.1:9042")
        .default_execution_profile_handle(profile.into_handle())
        .build()
        .await?;

    let mut insert = session.prepare("INSERT INTO shop.carts (user, item, quantity) VALUES (?, ?, ?)").await?;
    insert.set_is_idempotent(true);
    session.execute_unpaged(&insert, ("ada", "tea", 2)).await?;

    let select = session.prepare("SELECT quantity FROM shop.carts WHERE user = ? AND item = ?").await?;
    let result = session.execute_unpaged(&select, ("ada", "tea")).await?;
    let (quantity,) = result.into_rows_result()?.single_row::<(i32,)>()?;
    println!("tea {quantity}");
    Ok(())
}
