//! A test table whose values are derived from their keys and do not compress.

use anyhow::ensure;
use quorate_client::{Client, PreparedStatement, RequestOptions};
use quorate_tests::{Cluster, Random};

#[derive(Clone)]
pub(crate) struct Rows {
    pub(crate) client: Client,
    insert: PreparedStatement,
    select: PreparedStatement,
    bytes: usize,
}

impl Rows {
    /// Opens `shop.TABLE`, creating it if necessary, for values of `bytes` bytes.
    pub(crate) async fn of(
        cluster: &mut Cluster,
        table: &str,
        bytes: usize,
    ) -> anyhow::Result<Self> {
        let replicas = cluster.direct(1)?.status().await?.nodes.len();
        let client = cluster.client().await?;
        for statement in [
            format!(
                "CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
            ),
            format!("CREATE TABLE IF NOT EXISTS shop.{table} (k bigint PRIMARY KEY, v blob)"),
        ] {
            client.execute(&statement, ()).await?;
        }
        let insert = format!("INSERT INTO shop.{table} (k, v) VALUES (?, ?)");
        let select = format!("SELECT v FROM shop.{table} WHERE k = ?");
        Ok(Self {
            insert: client.prepare(&insert).await?,
            select: client.prepare(&select).await?,
            client,
            bytes,
        })
    }

    fn value(&self, key: i64) -> Vec<u8> {
        Random::new(key.cast_unsigned()).bytes(self.bytes)
    }

    pub(crate) async fn write(&self, key: i64) -> anyhow::Result<()> {
        let (values, options) = ((key, self.value(key)), RequestOptions::default());
        self.client
            .execute_prepared(&self.insert, values, options)
            .await?;
        Ok(())
    }

    /// Returns true if the row has its expected value. Returns an error if the read fails.
    pub(crate) async fn has(&self, key: i64) -> anyhow::Result<bool> {
        let answer = self
            .client
            .execute_prepared(&self.select, (key,), RequestOptions::default());
        Ok(answer
            .await?
            .single::<Vec<u8>>()
            .is_ok_and(|value| value == self.value(key)))
    }

    pub(crate) async fn expect(&self, keys: impl IntoIterator<Item = i64>) -> anyhow::Result<()> {
        for key in keys {
            ensure!(self.has(key).await?, "row {key} is lost");
        }
        Ok(())
    }
}
