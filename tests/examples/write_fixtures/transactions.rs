//! Writes a fixture of three nodes that were killed during two transactions.
//!
//! Each transaction writes one account on every node, and each account has one replica. A paused node therefore stops
//! a transaction at a known step.
//!
//! | Transaction | Node 1 | Node 2 | Node 3 |
//! |---|---|---|---|
//! | must commit | written | locked | primary: written, with the commit record |
//! | must abort | locked | primary: has not seen the transaction | locked |

use crate::locks::{self, LOCK};
use crate::nodes::Nodes;
use crate::transcript::{self, Files};
use anyhow::{Context, bail, ensure};
use quorate_client::{Access, Client, Token};
use quorate_tests::proto::Consistency;
use quorate_tests::{SUPERUSER, SUPERUSER_PASSWORD};

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE bank WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE bank.accounts (id int PRIMARY KEY, outcome text, balance int) WITH transactional_mode = 'full'",
];
/// Like [`LOCK`], for a primary partition whose transaction has committed but is not finished.
const COMMIT_RECORD: &str = "null | 1";
/// The locks and commit records of nodes 1 to 3 when they are killed.
const UNDECIDED: [&[&str]; 3] = [&[LOCK], &[LOCK], &[LOCK, COMMIT_RECORD]];

/// A transaction that moves 30 from its primary account to two others. Every account begins with 100.
struct Transfer {
    outcome: &'static str,
    /// The last is the primary.
    accounts: [i32; 3],
}

impl Transfer {
    /// Takes an account of each of the `numbers` from `free`, which is in token order. The last gets the highest token.
    fn choose(
        outcome: &'static str,
        numbers: [u8; 3],
        free: &mut Vec<(i32, u8)>,
    ) -> anyhow::Result<Self> {
        let [first, second, primary] = numbers;
        let find = |number| free.iter().position(|(_, owner)| *owner == number);
        let last = free.iter().rposition(|(_, owner)| *owner == primary);
        let (Some(first), Some(second), Some(last)) = (find(first), find(second), last) else {
            bail!("a node has no account");
        };
        ensure!(first.max(second) < last, "the primary has too low a token");
        let id = |index| {
            free.get(index)
                .map(|(id, _): &(i32, u8)| *id)
                .context("no account")
        };
        let accounts = [id(first)?, id(second)?, id(last)?];
        free.retain(|(id, _)| !accounts.contains(id));
        Ok(Self { outcome, accounts })
    }

    fn inserts(&self) -> [String; 3] {
        let outcome = self.outcome;
        self.accounts.map(|id| {
            format!(
                "INSERT INTO bank.accounts (id, outcome, balance) VALUES ({id}, '{outcome}', 100)"
            )
        })
    }

    fn statement(&self) -> String {
        let [first, second, primary] = self.accounts;
        format!(
            "BEGIN TRANSACTION UPDATE bank.accounts SET balance += 10 WHERE id = {first}; \
             UPDATE bank.accounts SET balance += 20 WHERE id = {second}; \
             UPDATE bank.accounts SET balance -= 30 WHERE id = {primary}; COMMIT TRANSACTION"
        )
    }

    /// Checks the accounts, and returns the queries that read them.
    async fn check(&self, balances: [i32; 3]) -> anyhow::Result<Vec<String>> {
        let mut queries = Vec::new();
        for (id, balance) in self.accounts.into_iter().zip(balances) {
            let query = format!(
                "SELECT outcome, balance, writetime(balance) FROM bank.accounts WHERE id = {id}"
            );
            let answer = transcript::answer(&Nodes::address(1), &query, Consistency::All).await?;
            ensure!(
                answer.contains(&format!(" | {balance} | ")),
                "{query}\n{answer}"
            );
            queries.push(query);
        }
        Ok(queries)
    }
}

pub(crate) async fn write(nodes: &mut Nodes, files: &Files) -> anyhow::Result<()> {
    for number in 1..=3 {
        nodes.start(number)?;
        nodes.wait_until_ready().await?;
    }
    nodes
        .run_all(&SCHEMA.map(str::to_owned), Consistency::All)
        .await?;
    nodes.wait_until_ready().await?;
    let mut free = accounts_with_owners().await?;
    let committed = Transfer::choose("must commit", [1, 2, 3], &mut free)?;
    let aborted = Transfer::choose("must abort", [1, 3, 2], &mut free)?;
    nodes
        .run_all(&committed.inserts(), Consistency::All)
        .await?;
    nodes.run_all(&aborted.inserts(), Consistency::All).await?;
    crate::flush(nodes, 3, 5).await?;

    interrupt(nodes, &committed, &aborted).await?;
    crate::pack(nodes.directory(), 3, &files.archive)?;

    // A node on its own can resolve nothing, so it shows what the archive contains.
    for (number, held) in (1..).zip(UNDECIDED) {
        nodes.start(number)?;
        locks::wait_for(&Nodes::address(number), held).await?;
        nodes.kill(number)?;
    }

    (1..=3).try_for_each(|number| nodes.start(number))?;
    nodes.wait_until_ready().await?;
    for number in 1..=3 {
        locks::wait_for(&Nodes::address(number), &[]).await?;
    }
    let mut queries = committed.check([110, 120, 70]).await?;
    queries.extend(aborted.check([100; 3]).await?);
    crate::write_transcript(&queries, &files.transcript).await
}

/// Returns account IDs in token order, each with the number of its node.
async fn accounts_with_owners() -> anyhow::Result<Vec<(i32, u8)>> {
    let access = Access::default().credentials(SUPERUSER, SUPERUSER_PASSWORD)?;
    let builder = Client::builder().contact_points([Nodes::address(1)]);
    let view = builder.access(access).build().await?.cluster();
    let token = |id: &i32| Token::of_key(&id.to_be_bytes());
    let mut ids: Vec<i32> = (0..200).collect();
    ids.sort_by_key(token);
    let with_owner = |id| {
        let replica = view.replicas("bank", token(&id)).next()?;
        let number = (1..=3).find(|number| Nodes::address(*number) == replica.address)?;
        Some((id, number))
    };
    let accounts: Option<_> = ids.into_iter().map(with_owner).collect();
    accounts.context("an account has no replica")
}

/// Stops both transactions at their steps, and kills the nodes. Node 1 coordinates them.
async fn interrupt(
    nodes: &mut Nodes,
    committed: &Transfer,
    aborted: &Transfer,
) -> anyhow::Result<()> {
    let coordinator = nodes.direct(1)?;
    let send = |transfer: &Transfer| {
        let coordinator = coordinator.clone();
        let statement = transfer.statement();
        tokio::spawn(async move {
            coordinator
                .execute(&statement, Vec::new(), Consistency::Quorum)
                .await
        })
    };
    let wait_for = async |number, held| locks::wait_for(&Nodes::address(number), held).await;

    nodes.pause(3)?;
    let first = send(committed);
    wait_for(2, &[LOCK]).await?;
    wait_for(1, &[LOCK]).await?;
    nodes.pause(2)?;
    nodes.resume(3)?;
    wait_for(3, &[COMMIT_RECORD]).await?;
    wait_for(1, &[]).await?;

    let second = send(aborted);
    wait_for(1, &[LOCK]).await?;
    wait_for(3, &[LOCK, COMMIT_RECORD]).await?;
    ensure!(
        !first.is_finished() && !second.is_finished(),
        "a transaction was answered"
    );
    nodes.kill_all()
}
