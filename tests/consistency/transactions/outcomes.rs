//! The outcomes of a transaction whose nodes fail: retries with an idempotency key, `SETTLE`, and missing majorities.

use super::{
    Outcome, TIMEOUT, UNAVAILABLE, change_schema, open_locks, run, select, settle, ticket,
    wait_until_unlocked,
};
use crate::KEYSPACE;
use anyhow::{Context, bail, ensure};
use futures_util::future::join_all;
use quorate_client::proto::value::Kind;
use quorate_client::proto::{Consistency, Options};
use quorate_tests::{Cluster, Direct, Refusal, Setup, rows_of, until, with_cluster};
use uuid::Uuid;

const BALANCE: i64 = 100;
const AMOUNT: i64 = 10;
/// With one replica, stopping one node takes the majority from some partitions only.
const SINGLE: &str = "CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";

/// Two accounts of one table.
struct Pair {
    table: &'static str,
    payer: i64,
    payee: i64,
}

impl Pair {
    /// Opens two accounts that are on all three nodes.
    async fn replicated(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let pair = Self {
            table: "shop.balances",
            payer: 0,
            payee: 1,
        };
        create_accounts(cluster, KEYSPACE, pair.table, 2).await?;
        Ok(pair)
    }

    /// Opens a payer on node 2 and a payee on node 3. The payee has the higher token, so it is the primary.
    async fn with_primary_on_node_3(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let table = "single.balances";
        create_accounts(cluster, SINGLE, table, 50).await?;
        let node = cluster.direct(1)?;
        let (second, third) = (cluster.internode_address(2)?, cluster.internode_address(3)?);
        let mut payer = None;
        for [id] in select(&node, "SELECT id FROM single.balances").await? {
            let replica = replica_of(&node, id).await?;
            match payer {
                None if replica == second => payer = Some(id),
                Some(payer) if replica == third => {
                    return Ok(Self {
                        table,
                        payer,
                        payee: id,
                    });
                }
                _ => {}
            }
        }
        bail!("no account of node 3 follows one of node 2")
    }

    fn transfer(&self) -> String {
        let Self {
            table,
            payer,
            payee,
        } = self;
        format!(
            "BEGIN TRANSACTION \
             UPDATE {table} SET balance -= {AMOUNT} WHERE id = {payer}; \
             UPDATE {table} SET balance += {AMOUNT} WHERE id = {payee}; \
             COMMIT TRANSACTION"
        )
    }

    async fn balance(&self, node: &Direct, id: i64) -> anyhow::Result<i64> {
        let query = format!("SELECT balance FROM {} WHERE id = {id}", self.table);
        let [balance] = select(node, &query).await?.pop().context("no account")?;
        Ok(balance)
    }

    /// Checks that the balances show exactly `count` transfers.
    async fn expect_transfers(&self, node: &Direct, count: i64) -> anyhow::Result<()> {
        let payer = self.balance(node, self.payer).await?;
        let payee = self.balance(node, self.payee).await?;
        ensure!(
            (payer, payee) == (BALANCE - count * AMOUNT, BALANCE + count * AMOUNT),
            "the balances are {payer} and {payee} after {count} transfers"
        );
        Ok(())
    }
}

async fn create_accounts(
    cluster: &mut Cluster,
    keyspace: &str,
    table: &str,
    count: i64,
) -> anyhow::Result<()> {
    let create = format!(
        "CREATE TABLE {table} (id int PRIMARY KEY, balance int) WITH transactional_mode = 'full'"
    );
    change_schema(cluster, &[keyspace, &create]).await?;
    let node = cluster.direct(1)?;
    for id in 0..count {
        let insert = format!("INSERT INTO {table} (id, balance) VALUES ({id}, {BALANCE})");
        run(&node, &insert).await?;
    }
    Ok(())
}

/// Returns the internode address of the only replica of an account.
async fn replica_of(node: &Direct, id: i64) -> anyhow::Result<String> {
    let options = Options {
        consistency: Consistency::One.into(),
        receipt: true,
        ..Options::default()
    };
    let query = format!("SELECT id FROM single.balances WHERE id = {id}");
    let response = node.execute_with(&query, Vec::new(), options).await?;
    let mut receipt = response.receipt.context("no receipt")?;
    Ok(receipt.replicas.pop().context("no replica")?.address)
}

pub(super) fn with_new_key() -> Options {
    Options {
        consistency: Consistency::Quorum.into(),
        operation: Uuid::now_v1(&[1; 6]).as_bytes().to_vec().into(),
        ..Options::default()
    }
}

async fn send(node: &Direct, pair: &Pair, options: &Options) -> Result<(), Refusal> {
    let transfer = pair.transfer();
    let response = node.execute_with(&transfer, Vec::new(), options.clone());
    match Outcome::from(response.await.map(rows_of)) {
        Outcome::Answered(_) | Outcome::Applied => Ok(()),
        Outcome::Refused(refusal) | Outcome::Unknown(refusal) => Err(refusal),
    }
}

async fn expect_unavailable(node: &Direct, pair: &Pair) -> anyhow::Result<()> {
    let refusal = run(node, &pair.transfer()).await.err();
    let refusal = refusal.context("the transfer succeeded without a majority")?;
    ensure!(refusal.code() == Some(UNAVAILABLE), "{refusal}");
    Ok(())
}

#[test]
fn transfer_with_an_idempotency_key_applies_once() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let pair = Pair::replicated(cluster).await?;
        let nodes = [cluster.direct(1)?, cluster.direct(2)?, cluster.direct(3)?];
        let first = with_new_key();
        for node in &nodes {
            send(node, &pair, &first).await?;
        }
        pair.expect_transfers(&nodes[0], 1).await?;

        // The attempts of one key race each other on three coordinators.
        for count in 2..=5 {
            let options = with_new_key();
            let attempts = nodes.iter().map(|node| send(node, &pair, &options));
            join_all(attempts)
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
            pair.expect_transfers(&nodes[0], count).await?;
        }

        cluster.kill(1)?;
        cluster.wait_until_ready().await?;
        let retry = Options {
            operation_repeated: true,
            ..first
        };
        send(&nodes[1], &pair, &retry).await?;
        pair.expect_transfers(&nodes[1], 5).await?;
        wait_until_unlocked(cluster, &[2, 3]).await
    })
}

#[test]
fn settle_reports_a_transfer_whose_primary_did_not_answer() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let pair = Pair::with_primary_on_node_3(cluster).await?;
        let node = cluster.direct(1)?;
        cluster.pause(3)?;
        let refusal = run(&node, &pair.transfer()).await.err();
        let refusal = refusal.context("the transfer succeeded without its primary")?;
        let ticket = ticket(&refusal).with_context(|| format!("no ticket: {refusal}"))?;
        // Only the primary knows the outcome, so the payer must stay locked.
        let locks = open_locks(cluster, 2).await?;
        ensure!(locks.len() == 1, "node 2 has the locks {locks:?}");

        cluster.resume(3)?;
        cluster.wait_until_ready().await?;
        let is_applied = settle(&node, ticket).await?;
        pair.expect_transfers(&node, is_applied.into()).await?;
        wait_until_unlocked(cluster, &[1, 2, 3]).await?;
        ensure!(settle(&cluster.direct(2)?, ticket).await? == is_applied);
        pair.expect_transfers(&node, is_applied.into()).await
    })
}

#[test]
fn requests_behind_a_lock_do_not_see_a_value_that_expires_meanwhile() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let pair = Pair::with_primary_on_node_3(cluster).await?;
        change_schema(cluster, &["ALTER TABLE single.balances ADD lease int"]).await?;
        let (node, payer) = (cluster.direct(1)?, pair.payer);
        run(
            &node,
            &format!("UPDATE single.balances USING TTL 2 SET lease = 1 WHERE id = {payer}"),
        )
        .await?;
        cluster.pause(3)?;
        let is_null = |rows: &super::Rows| rows[0][0].kind.is_none();

        let transfer = pair.transfer();
        let waiters = async {
            until("the payer is locked", TIMEOUT, async || {
                ensure!(!open_locks(cluster, 2).await?.is_empty());
                Ok(())
            })
            .await?;
            let renew =
                format!("UPDATE single.balances SET lease = 2 WHERE id = {payer} IF lease = 1");
            let read = format!("SELECT lease FROM single.balances WHERE id = {payer}");
            let scan =
                format!("SELECT lease FROM single.balances WHERE token(id) = token({payer})");
            let unlock = async {
                until("the lease has expired", TIMEOUT, async || {
                    ensure!(is_null(&run(&node, &scan).await?));
                    Ok(())
                })
                .await?;
                cluster.resume(3)
            };
            let (renewed, read, unlocked) =
                tokio::join!(run(&node, &renew), run(&node, &read), unlock);
            unlocked?;
            anyhow::Ok((renewed?, read?))
        };
        let (_, answers) = tokio::join!(run(&node, &transfer), waiters);
        let (renewed, read) = answers?;
        ensure!(
            renewed[0][0].kind == Some(Kind::Boolean(false)),
            "the LWT returned {renewed:?}"
        );
        ensure!(is_null(&read), "the SELECT returned {read:?}");
        Ok(())
    })
}

#[test]
fn transfer_without_a_majority_is_unavailable_and_writes_nothing() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        let replicated = Pair::replicated(cluster).await?;
        let single = Pair::with_primary_on_node_3(cluster).await?;
        let node = cluster.direct(1)?;

        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        expect_unavailable(&node, &single).await?;
        // A lock on the payer would block this read until node 3 returns.
        ensure!(single.balance(&node, single.payer).await? == BALANCE);
        run(&node, &replicated.transfer()).await?;

        cluster.kill(2)?;
        cluster.wait_until_ready().await?;
        expect_unavailable(&node, &replicated).await?;

        cluster.start(2)?;
        cluster.start(3)?;
        cluster.wait_until_ready().await?;
        wait_until_unlocked(cluster, &[1, 2, 3]).await?;
        single.expect_transfers(&node, 0).await?;
        replicated.expect_transfers(&node, 1).await
    })
}
