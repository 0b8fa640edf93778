//! The steps that follow the opening of every fixture: write, restart, finalize, and use new features.

use super::fixture::Fixture;
use super::transcript;
use super::transcript::TIMEOUT;
use anyhow::{Context, ensure};
use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, proto, until};

/// The clustering keys of the partition `kept` that a row or range tombstone covers.
const DELETED_ROWS: [i32; 4] = [1, 2, 5, 6];
/// The clustering keys of the partition `kept` whose column `v` has a tombstone.
const DELETED_CELLS: [i32; 2] = [3, 7];

/// Takes a running cluster that was restored from `fixture` through the rest of an offline upgrade.
pub(super) async fn complete(fixture: Fixture, cluster: &mut Cluster) -> anyhow::Result<()> {
    assert_eq!(cluster.direct(1)?.status().await?.level, fixture.level);
    write_below_tombstones(cluster).await?;
    // The old release truncated this table.
    run(cluster, "INSERT INTO shop.scratch (k, v) VALUES (1, 'new')").await?;
    restart(fixture, cluster).await?;
    fixture.verify(cluster).await?;
    expect(cluster, "SELECT v FROM shop.scratch", &["\"new\""]).await?;

    finalize(cluster).await?;
    for number in 1..=fixture.nodes {
        let mut admin = cluster.direct(number)?.admin;
        admin.flush(proto::FlushRequest::default()).await?;
        admin.compact(proto::CompactRequest::default()).await?;
    }
    restart(fixture, cluster).await?;
    for number in 1..=fixture.nodes {
        let status = cluster.direct(number)?.status().await?;
        assert_eq!(status.level, status.build_level);
    }
    fixture.verify(cluster).await?;
    change_old_tables(fixture, cluster).await
}

pub(super) async fn finalize(cluster: &Cluster) -> anyhow::Result<()> {
    // Finalizing is refused until every node has recorded its new build.
    let mut admin = cluster.direct(1)?.admin;
    until("the cluster is finalized", TIMEOUT, async || {
        admin.finalize(proto::FinalizeRequest {}).await?;
        Ok(())
    })
    .await
}

/// Writes rows that are older than the fixture's tombstones. They stay invisible only if the tombstones survived.
async fn write_below_tombstones(cluster: &Cluster) -> anyhow::Result<()> {
    let kept = DELETED_ROWS.into_iter().chain(DELETED_CELLS);
    let partitions = ["deleted early", "deleted late", "expired"].map(|key| (key, 1));
    for (partition, row) in kept.map(|row| ("kept", row)).chain(partitions) {
        let statement = format!(
            "UPDATE shop.events USING TIMESTAMP 1 SET v = 'resurrected' WHERE p = '{partition}' AND c = {row}"
        );
        run(cluster, &statement).await?;
    }
    Ok(())
}

async fn change_old_tables(fixture: Fixture, cluster: &Cluster) -> anyhow::Result<()> {
    run(cluster, "TRUNCATE shop.emptied").await?;
    run(cluster, "INSERT INTO shop.emptied (k) VALUES (9)").await?;
    expect(cluster, "SELECT k FROM shop.emptied", &["9"]).await?;

    run(cluster, "CREATE INDEX ON shop.events (w)").await?;
    expect(cluster, "SELECT c FROM shop.events WHERE w = 8", &["8"]).await?;
    let update = "UPDATE shop.owned SET v = 'changed' WHERE k = 1 IF v = 'by bob'";
    expect(cluster, update, &["true"]).await?;

    if fixture.has_counters_and_paxos_state() {
        run(cluster, "UPDATE shop.counters SET n = n + 10 WHERE k = 1").await?;
        expect(cluster, "SELECT n FROM shop.counters", &["13"]).await?;
        let update = "UPDATE shop.conditional SET v = 3 WHERE k = 1 IF v = 2";
        expect(cluster, update, &["true"]).await?;
        expect(cluster, "SELECT v FROM shop.conditional", &["3"]).await?;
    }
    if fixture.level >= 5 {
        let transfer = "BEGIN TRANSACTION UPDATE shop.accounts SET balance -= 1 WHERE k = 1; \
            UPDATE shop.ledger SET amount += 1 WHERE k = 2; COMMIT TRANSACTION";
        run(cluster, transfer).await?;
        expect(
            cluster,
            "SELECT balance FROM shop.accounts WHERE k = 1",
            &["64"],
        )
        .await?;
        expect(
            cluster,
            "SELECT amount FROM shop.ledger WHERE k = 2",
            &["6"],
        )
        .await?;
    }
    Ok(())
}

pub(super) async fn restart(fixture: Fixture, cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.kill_all()?;
    (1..=fixture.nodes).try_for_each(|number| cluster.start(number))?;
    cluster.wait_until_ready().await
}

pub(super) async fn run(cluster: &Cluster, statement: &str) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    let outcome = node.execute(statement, Vec::new(), Consistency::All).await;
    outcome.map(drop).with_context(|| statement.to_owned())
}

pub(super) async fn expect(cluster: &Cluster, query: &str, rows: &[&str]) -> anyhow::Result<()> {
    let answer = transcript::answer(&cluster.client_address(1)?, query, Consistency::All).await?;
    ensure!(
        answer.lines().skip(1).eq(rows.iter().copied()),
        "{query}\nexpected {rows:?}, found:\n{answer}"
    );
    Ok(())
}
