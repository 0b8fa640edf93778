//! Idempotency keys across a restore of their table.

use crate::repository::TestRepository;
use crate::shop::{self, admin, cql, number};
use anyhow::{Context, ensure};
use quorate_client::proto::{Consistency, Options};
use quorate_tests::with_cluster;
use uuid::Uuid;

const SCHEMA: [&str; 6] = [
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE k.bank (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'",
    "CREATE TABLE k.hits (k int PRIMARY KEY, v counter)",
    "CREATE TABLE k.lists (k int PRIMARY KEY, v list<int>)",
    "INSERT INTO k.bank (k, v) VALUES (0, 0)",
    "INSERT INTO k.lists (k) VALUES (0)",
];

/// Each kind of write that takes a key, and a query that counts how often it was applied.
const WRITES: [(&str, &str); 3] = [
    (
        "BEGIN TRANSACTION UPDATE k.bank SET v += 1 WHERE k = 0; COMMIT TRANSACTION",
        "SELECT v FROM k.bank WHERE k = 0",
    ),
    (
        "UPDATE k.hits SET v = v + 1 WHERE k = 0",
        "SELECT v FROM k.hits",
    ),
    (
        "UPDATE k.lists SET v = v + [1] WHERE k = 0 IF EXISTS",
        "SELECT collection_count(v) FROM k.lists",
    ),
];

fn with_new_key() -> Options {
    Options {
        consistency: Consistency::Quorum.into(),
        operation: Uuid::now_v1(&[1; 6]).as_bytes().to_vec().into(),
        ..Options::default()
    }
}

#[test]
fn key_is_not_applied_again_after_a_restore() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(1).set(&repository.setting()), async |cluster| {
        for statement in SCHEMA {
            cql(cluster, statement).await?;
        }
        admin(cluster, "backup init main").await?;
        let node = cluster.direct(1)?;
        for count in 1..=3 {
            // After the first round, this shows that a restored table accepts a new key at once.
            let keys = WRITES.map(|_| with_new_key());
            for ((write, _), key) in WRITES.iter().zip(&keys) {
                node.execute_with(write, Vec::new(), key.clone()).await?;
            }
            if count == 2 {
                admin(cluster, "backup run main").await?;
                admin(cluster, "restore main k --replace").await?;
            } else {
                cql(cluster, "DROP KEYSPACE k").await?;
                admin(cluster, "undrop k").await?;
            }
            for ((write, select), key) in WRITES.iter().zip(&keys) {
                for operation_repeated in [false, true] {
                    let retry = Options {
                        operation_repeated,
                        ..key.clone()
                    };
                    let refusal = node.execute_with(write, Vec::new(), retry).await.err();
                    let refusal = refusal.with_context(|| format!("a retry has run: {write}"))?;
                    let outcome = refusal.detail.as_ref().map(|error| &*error.outcome);
                    ensure!(outcome == Some("indeterminate"), "{refusal}");
                    ensure!(refusal.message.contains("restore of k."), "{refusal}");
                }
                assert_eq!(number(cluster, select).await?, count, "{write}");
            }
        }
        Ok(())
    })
}
