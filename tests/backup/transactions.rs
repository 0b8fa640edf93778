//! Snapshots, backups and point-in-time restores of a bank, while transactions move its money.

use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, WITHIN, admin, admin_fails, admin_field, cql, number};
use anyhow::{Context, ensure};
use futures_util::future::join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_client::proto::Consistency::Quorum;
use quorate_tests::{Cluster, Direct, Random, until, until_count, with_cluster};
use std::cell::{Cell, RefCell};
use std::ops::Range;

const ACCOUNTS: u64 = 24;
const BALANCE: i64 = 1_000;
const CLIENTS: usize = 4;
/// Every transfer is made in both tables. An account has the key `k` in the first, and `k + ACCOUNTS` in the second,
/// so that either table can hold the commit record.
const TABLES: [&str; 2] = ["accounts", "mirror"];
/// The time by which a point-in-time restore is rounded down.
const CUT_MARGIN: SignedDuration = SignedDuration::from_secs(5);

/// The times at which transfers were sent and acknowledged.
#[derive(Default)]
struct Transfers {
    sent: RefCell<Vec<Timestamp>>,
    acknowledged: RefCell<Vec<Timestamp>>,
    is_done: Cell<bool>,
}

impl Transfers {
    async fn run(&self, node: Direct, mut random: Random) {
        while !self.is_done.get() {
            let from = random.below(ACCOUNTS);
            let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
            let statement = transfer("bank", &TABLES, from, to, 1 + random.below(100));
            self.sent.borrow_mut().push(Timestamp::now());
            // A transfer may fail while a node is killed. It must then be restored whole or not at all.
            if node.execute(&statement, Vec::new(), Quorum).await.is_ok() {
                self.acknowledged.borrow_mut().push(Timestamp::now());
            }
        }
    }

    async fn wait_for_more(&self) -> anyhow::Result<()> {
        let acknowledged = async || Ok(self.acknowledged.borrow().len());
        let target = self.acknowledged.borrow().len() + 2 * CLIENTS;
        until_count("transfers are acknowledged", WITHIN, target, acknowledged).await
    }

    /// Returns the numbers of transfers that a copy from some instant within `period` can have.
    fn possible_counts(&self, period: &Range<Timestamp>) -> Range<usize> {
        let count = |times: &[Timestamp], end| times.iter().filter(|time| **time < end).count();
        count(&self.acknowledged.borrow(), period.start)..count(&self.sent.borrow(), period.end) + 1
    }
}

fn key(table: &str, account: u64) -> u64 {
    account + ACCOUNTS * u64::from(table == TABLES[1])
}

fn transfer(keyspace: &str, tables: &[&str], from: u64, to: u64, amount: u64) -> String {
    let mut lines = vec!["BEGIN TRANSACTION".to_owned()];
    for table in tables {
        for (account, sign) in [(from, '-'), (to, '+')] {
            lines.push(format!(
                "UPDATE {keyspace}.{table} SET balance {sign}= {amount}, moves += 1 WHERE k = {};",
                key(table, account)
            ));
        }
    }
    lines.push("COMMIT TRANSACTION".to_owned());
    lines.join("\n")
}

async fn create_keyspace(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    let replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
    let statement = format!("CREATE KEYSPACE {name} WITH replication = {replication}");
    cql(cluster, &statement).await.map(drop)
}

async fn create_bank(cluster: &Cluster) -> anyhow::Result<()> {
    create_keyspace(cluster, "bank").await?;
    for table in TABLES {
        cql(cluster, &format!("CREATE TABLE bank.{table} (k int PRIMARY KEY, balance bigint, moves bigint) WITH transactional_mode = 'full'")).await?;
        for account in 0..ACCOUNTS {
            let k = key(table, account);
            let insert =
                format!("INSERT INTO bank.{table} (k, balance, moves) VALUES ({k}, {BALANCE}, 0)");
            cql(cluster, &insert).await?;
        }
    }
    admin(cluster, "backup init main").await.map(drop)
}

/// Checks that restored tables have the bank's total and the same transfers, and returns the number of those.
async fn count_transfers(
    cluster: &Cluster,
    keyspace: &str,
    tables: &[&str],
) -> anyhow::Result<usize> {
    let mut counts = Vec::new();
    for table in tables {
        let sum = async |column: &str| {
            number(
                cluster,
                &format!("SELECT sum({column}) FROM {keyspace}.{table}"),
            )
            .await
        };
        let (total, moves) = (sum("balance").await?, sum("moves").await?);
        ensure!(
            total == BALANCE * ACCOUNTS as i64 && moves % 2 == 0,
            "{keyspace}.{table} has a total of {total} after {moves} changes of a balance"
        );
        counts.push(moves as usize / 2);
    }
    let first = counts.first().copied().context("no table was checked")?;
    ensure!(
        counts.iter().all(|count| *count == first),
        "the tables of {keyspace} have {counts:?} transfers"
    );
    Ok(first)
}

/// A source of a restore, and the period within which lies the instant that it restores.
struct Source {
    arguments: String,
    period: Range<Timestamp>,
}

impl Source {
    /// Runs the command that saves the bank.
    async fn save(cluster: &Cluster, command: &str, arguments: &str) -> anyhow::Result<Self> {
        let start = Timestamp::now();
        admin(cluster, command).await?;
        Ok(Self {
            arguments: arguments.to_owned(),
            period: start..Timestamp::now(),
        })
    }

    /// Restores both tables or one into a new keyspace, checks them, and runs a transaction on them.
    async fn check(
        &self,
        cluster: &Cluster,
        transfers: &Transfers,
        keyspace: &str,
        tables: &[&str],
    ) -> anyhow::Result<()> {
        let names = match tables {
            [table] => format!("bank.{table} --as {keyspace}.{table}"),
            _ => format!("bank --as {keyspace}"),
        };
        let command = format!("restore {} {names}", self.arguments);
        if self.arguments.contains("--at") {
            let plan = admin(cluster, &format!("{command} --dry-run")).await?;
            let notice = format!("rounded down to {}", self.period.start);
            ensure!(plan.to_string().contains(&notice), "{plan}");
        }
        admin(cluster, &command).await?;
        let count = count_transfers(cluster, keyspace, tables).await?;
        let possible = transfers.possible_counts(&self.period);
        ensure!(
            possible.contains(&count),
            "{command}: {count} transfers are not in {possible:?}"
        );
        cql(cluster, &transfer(keyspace, tables, 0, 1, 5)).await?;
        ensure!(count_transfers(cluster, keyspace, tables).await? == count + 1);
        Ok(())
    }
}

/// Saves the bank in every way while transfers run. Returns a snapshot, a backup and `seconds` points in time.
async fn save_under_load(
    cluster: &mut Cluster,
    transfers: &Transfers,
    seconds: usize,
    kills_node: bool,
) -> anyhow::Result<Vec<Source>> {
    create_bank(cluster).await?;
    admin(cluster, "backup archive main --on").await?;
    let mut clients = Vec::new();
    for (client, number) in (0..).zip((1..=3).cycle().take(CLIENTS)) {
        let random = Random::stream(Random::seed(), "transfers", client);
        clients.push(transfers.run(cluster.direct(number)?, random));
    }
    let operate = async {
        transfers.wait_for_more().await?;
        if kills_node {
            // Its transactions are unfinished when the snapshot is taken, and it exports them when it returns.
            cluster.kill(3)?;
        }
        let mut sources =
            vec![Source::save(cluster, "snapshot create daily bank", "--snapshot daily").await?];
        transfers.wait_for_more().await?;
        sources.push(Source::save(cluster, "backup run main", "main").await?);
        if kills_node {
            cluster.start(3)?;
            cluster.wait_until_ready().await?;
        }
        for second in 0..seconds {
            transfers.wait_for_more().await?;
            let cut = next_second().await?;
            if kills_node && second == seconds / 2 {
                cluster.kill(2)?;
            }
            sources.push(Source {
                arguments: format!("main --at {}", cut + CUT_MARGIN),
                period: cut..cut,
            });
        }
        transfers.wait_for_more().await?;
        anyhow::Ok(sources)
    };
    let (_, sources) = tokio::join!(join_all(clients), async {
        let sources = operate.await;
        transfers.is_done.set(true);
        sources
    });
    if kills_node {
        cluster.start(2)?;
        cluster.wait_until_ready().await?;
    }
    sources
}

fn check_restores(seconds: usize, kills_node: bool) -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(shop::setup(3).set(&repository.setting()), async |cluster| {
        let transfers = Transfers::default();
        let sources = save_under_load(cluster, &transfers, seconds, kills_node).await?;
        for (index, source) in sources.iter().enumerate() {
            until("the time can be restored", WITHIN, async || {
                ensure!(
                    !source.arguments.contains("--at")
                        || Timestamp::now() >= source.period.end + CUT_MARGIN
                );
                Ok(())
            })
            .await?;
            source
                .check(cluster, &transfers, &format!("both{index}"), &TABLES)
                .await?;
            if kills_node || index + 1 == sources.len() {
                let [even, odd] = TABLES;
                let table = [if index % 2 == 0 { even } else { odd }];
                source
                    .check(cluster, &transfers, &format!("one{index}"), &table)
                    .await?;
            }
        }
        Ok(())
    })
}

#[test]
fn every_kind_of_restore_keeps_the_total_of_a_bank() -> anyhow::Result<()> {
    check_restores(1, false)
}

#[test]
#[ignore = "release tier: process"]
fn restores_keep_the_total_of_a_bank_whose_nodes_were_killed() -> anyhow::Result<()> {
    check_restores(6, true)
}

/// Starts a backup, and pauses it before it has read all of the table `bank.plain`. The cluster must not
/// detect silent nodes.
async fn start_paused_backup(cluster: &mut Cluster) -> anyhow::Result<String> {
    // A node that does not reply holds the backup up.
    cluster.pause(3)?;
    let job = admin_field(cluster, "backup run main --detach", "/job").await?;
    admin(cluster, &format!("job pause {job}")).await?;
    cluster.kill(3)?;
    cluster.start(3)?;
    cluster.wait_until_ready().await?;
    Ok(job)
}

#[test]
#[ignore = "release tier: process"]
fn backup_of_transactional_tables_follows_changes_during_the_job() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = shop::setup(3)
        .without_silence_detection()
        .set("auto_snapshot=false");
    with_cluster(setup.set(&repository.setting()), async |cluster| {
        create_bank(cluster).await?;
        cql(cluster, "CREATE TABLE bank.plain (k int PRIMARY KEY)").await?;
        cql(cluster, &transfer("bank", &TABLES, 0, 1, 5)).await?;

        // The snapshot outlasts later transactions, a TRUNCATE, a restart and a range movement.
        let job = start_paused_backup(cluster).await?;
        ensure!(admin_field(cluster, "snapshot list", "/snapshots/0/cause").await? == "backup");
        let restore = format!("restore --snapshot auto-{job} bank --as copy");
        admin_fails(cluster, &restore, "restore the backup instead").await?;
        cql(cluster, &transfer("bank", &TABLES, 2, 3, 5)).await?;
        cql(cluster, "TRUNCATE bank.mirror").await?;
        cluster.add()?;
        cluster.wait_until_ready().await?;
        admin(cluster, &format!("job resume {job}")).await?;
        admin(cluster, &format!("job wait {job}")).await?;
        ensure!(
            !admin(cluster, "snapshot list")
                .await?
                .to_string()
                .contains("backup")
        );
        admin(cluster, "restore main bank --as copy").await?;
        ensure!(count_transfers(cluster, "copy", &TABLES).await? == 1);

        admin(cluster, "backup run main bank.mirror").await?;
        let plan = admin(cluster, "restore main bank --as mixed --dry-run").await?;
        ensure!(
            plan.to_string().contains("from different backups"),
            "{plan}"
        );

        let job = start_paused_backup(cluster).await?;
        cql(
            cluster,
            "ALTER TABLE bank.plain WITH transactional_mode = 'full'",
        )
        .await?;
        until("the mode is enabled", WITHIN, async || {
            let insert =
                "BEGIN TRANSACTION INSERT INTO bank.plain (k) VALUES (1); COMMIT TRANSACTION";
            cql(cluster, insert).await
        })
        .await?;
        admin(cluster, &format!("job resume {job}")).await?;
        admin_fails(cluster, &format!("job wait {job}"), "became transactional").await?;

        // The publication drains the tables that it replaces.
        admin(cluster, "backup run main").await?;
        cql(cluster, &transfer("copy", &TABLES, 2, 3, 5)).await?;
        let plan = admin(cluster, "restore main copy.mirror --replace --dry-run").await?;
        ensure!(
            plan.to_string()
                .contains("replacing copy.mirror but not bank."),
            "{plan}"
        );
        let plan = admin(cluster, "restore main --replace --dry-run").await?;
        ensure!(!plan.to_string().contains("but not"), "{plan}");
        admin(cluster, "restore main copy --replace").await?;
        ensure!(count_transfers(cluster, "copy", &TABLES).await? == 1);
        Ok(())
    })
}

#[test]
#[ignore = "release tier: process"]
fn backup_of_transactional_tables_fails_clearly_without_enough_replicas() -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    let setup = shop::setup(3).without_silence_detection();
    with_cluster(setup.set(&repository.setting()), async |cluster| {
        create_bank(cluster).await?;
        cql(cluster, "CREATE TABLE bank.plain (k int PRIMARY KEY)").await?;
        cql(cluster, &transfer("bank", &TABLES, 0, 1, 5)).await?;
        for without_export in [&[2][..], &[1, 2]] {
            let job = start_paused_backup(cluster).await?;
            for &number in without_export {
                cluster.stop(number).await?;
                let snapshots = cluster.data_directory(number)?.join("snapshots");
                std::fs::remove_file(snapshots.join(format!("{job}.manifest")))?;
                cluster.start(number)?;
                cluster.wait_until_ready().await?;
            }
            admin(cluster, &format!("job resume {job}")).await?;
            let wait = format!("job wait {job}");
            if without_export.len() == 1 {
                admin(cluster, &wait).await?;
            } else {
                admin_fails(cluster, &wait, "too few replicas have the snapshot").await?;
            }
        }
        admin(cluster, "restore main bank --as copy").await?;
        ensure!(count_transfers(cluster, "copy", &TABLES).await? == 1);

        cql(cluster, "CREATE KEYSPACE single WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}").await?;
        cql(
            cluster,
            "CREATE TABLE single.t (k int PRIMARY KEY) WITH transactional_mode = 'full'",
        )
        .await?;
        cluster.kill(3)?;
        cluster.wait_until_ready().await?;
        for command in ["backup run main", "snapshot create daily"] {
            admin_fails(
                cluster,
                command,
                "must wait for the unfinished transactions",
            )
            .await?;
        }
        admin(cluster, "backup schedule main --every 24h").await?;
        until("the scheduled backup is retried", WITHIN, async || {
            let logs = cluster.log(1)? + &cluster.log(2)?;
            ensure!(logs.contains("failed to start a scheduled backup"));
            Ok(())
        })
        .await?;
        cluster.start(3)?;
        until("the scheduled backup has succeeded", WITHIN, async || {
            admin_field(cluster, "backup list main", "/backups/1/id").await
        })
        .await
        .map(drop)
    })
}
