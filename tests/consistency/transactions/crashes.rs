//! Transfers stay atomic when their coordinator or the whole cluster is killed, and leave no lock behind.

use super::load::{Load, Outcomes};
use super::{TIMEOUT, bank, wait_until_unlocked};
use quorate_tests::{Setup, until, with_cluster};

const NODES: [u8; 3] = [1, 2, 3];
/// Several clients share each node, so that a kill interrupts transactions at different steps.
const CLIENTS: [u8; 6] = [1, 1, 2, 2, 3, 3];

#[test]
fn transfers_keep_the_total_when_their_coordinator_is_killed() -> anyhow::Result<()> {
    kill_coordinators(&[1], 20)
}

#[test]
#[ignore = "release tier: process"]
fn transfers_keep_the_total_when_every_node_is_killed_in_turn() -> anyhow::Result<()> {
    kill_coordinators(&NODES.repeat(4), 100)
}

#[test]
fn scan_shows_the_total_after_all_nodes_are_killed_during_transfers() -> anyhow::Result<()> {
    kill_cluster(1)
}

#[test]
#[ignore = "release tier: process"]
fn scan_shows_the_total_after_each_of_ten_kills_of_all_nodes() -> anyhow::Result<()> {
    kill_cluster(10)
}

/// Kills each of the `victims` in turn, with `transfers` successful transfers before and after each kill.
fn kill_coordinators(victims: &[u8], transfers: usize) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        bank::open(cluster).await?;
        let mut outcomes = Outcomes::new();
        for &victim in victims {
            let survivors: Vec<u8> = NODES.into_iter().filter(|&node| node != victim).collect();
            let auditor = if victim == 1 { 2 } else { 1 };
            let load = Load::resume(cluster, &CLIENTS, bank::transfer, outcomes)?;
            let audits = Load::start(cluster, &[auditor], bank::audit)?;
            tokio::try_join!(load.wait_for_answers(transfers), audits.wait_for_answers(1))?;
            cluster.kill(victim)?;
            // These transactions need the accounts that the dead coordinator has locked.
            tokio::try_join!(load.wait_for_answers(transfers), audits.wait_for_answers(1))?;
            let stopped = tokio::join!(load.stop(), audits.stop());
            outcomes = stopped.0;
            bank::check_audits(&stopped.1)?;
            wait_until_unlocked(cluster, &survivors).await?;
            bank::check(&cluster.direct(auditor)?, &outcomes).await?;

            // The node returns with the locks that it stored before the kill.
            cluster.start(victim)?;
            cluster.wait_until_ready().await?;
            wait_until_unlocked(cluster, &NODES).await?;
            bank::check(&cluster.direct(victim)?, &outcomes).await?;
        }
        Ok(())
    })
}

fn kill_cluster(times: usize) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        bank::open(cluster).await?;
        let mut outcomes = Outcomes::new();
        for _ in 0..times {
            let load = Load::resume(cluster, &CLIENTS, bank::transfer, outcomes)?;
            load.wait_for_answers(30).await?;
            cluster.kill_all()?;
            outcomes = load.stop().await;
            NODES.into_iter().try_for_each(|node| cluster.start(node))?;
            cluster.wait_until_ready().await?;

            let node = cluster.direct(1)?;
            let scan = async || bank::check(&node, &outcomes).await;
            until("interrupted transfers are finished", TIMEOUT, scan).await?;
            wait_until_unlocked(cluster, &NODES).await?;
            scan().await?;
        }
        Ok(())
    })
}
