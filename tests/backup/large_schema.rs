//! A backup whose schema is larger than any single schema change.

use crate::repository::TestRepository;
use crate::shop::{self, admin, cql};
use quorate_tests::with_cluster;

#[test]
fn a_schema_above_one_mebibyte_is_restored() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        shop::create(cluster, 1).await?;
        for table in ["events", "hits"] {
            cql(
                cluster,
                &format!(
                    "ALTER TABLE shop.{table} WITH comment = '{}'",
                    "x".repeat(550_000)
                ),
            )
            .await?;
        }
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "restore main shop --as copy").await?;
        cql(cluster, "SELECT * FROM copy.hits").await.map(drop)
    })
}
