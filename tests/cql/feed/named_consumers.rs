//! Named consumers and resolved times.

use super::{NOTES, WITHIN, add_note, changes_in, printed, quorate, run, shop};
use anyhow::{Context, ensure};
use quorate_client::{ChangeError, ChangeStart, ConsumerMember};
use quorate_tests::{Cluster, Random, Setup, fails_with, until, with_cluster};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};
use tokio::process::Child;
use tokio::time::timeout;

/// Returns the entry of the only consumer in `admin consumers list`.
async fn listed(cluster: &Cluster) -> anyhow::Result<Value> {
    let verb = ["consumers", "list", "shop.notes", "--output", "json"];
    let list: Value = serde_json::from_str(&cluster.admin(1, &verb).await?)?;
    let consumer = list.pointer("/consumers/0").context("no consumer")?;
    Ok(consumer.clone())
}

fn number(value: &Value, pointer: &str) -> Option<u64> {
    value.pointer(pointer)?.as_u64()
}

/// Returns the partition keys of some lines, in ascending order.
fn keys_of(events: &[Value]) -> Vec<u64> {
    let mut keys: Vec<u64> = events
        .iter()
        .filter_map(|event| number(event, "/key/k"))
        .collect();
    keys.sort_unstable();
    keys
}

/// Returns the number of streams of each member, in ascending order. Fails if two members hold one stream.
fn shares_of(consumer: &Value) -> anyhow::Result<Vec<usize>> {
    let members = consumer.get("members").and_then(Value::as_array);
    let mut held = BTreeSet::new();
    let mut shares = Vec::new();
    for member in members.context("no members")? {
        let streams = member.get("streams").and_then(Value::as_array);
        let streams = streams.context("no streams")?;
        for stream in streams {
            // A failure of `until` would only be retried.
            assert!(held.insert(stream.as_u64()), "a shared stream: {consumer}");
        }
        shares.push(streams.len());
    }
    shares.sort_unstable();
    Ok(shares)
}

async fn wait_for_shares(cluster: &Cluster, expected: &[usize]) -> anyhow::Result<()> {
    until("the streams are shared", WITHIN, async || {
        let shares = shares_of(&listed(cluster).await?)?;
        ensure!(shares == expected, "{shares:?}");
        Ok(())
    })
    .await
}

/// Starts a member that appends to a file.
fn start_member(cluster: &Cluster, output: &Path) -> anyhow::Result<Child> {
    let file = File::options().create(true).append(true).open(output)?;
    let arguments = "changes shop.notes --consumer search --from oldest --lease 5";
    Ok(quorate(cluster, arguments)?.stdout(file).spawn()?)
}

/// Returns the keys in some outputs. A killed member can leave an incomplete line.
fn keys_in(outputs: &[PathBuf]) -> anyhow::Result<BTreeSet<u64>> {
    let mut events: Vec<Value> = Vec::new();
    for output in outputs {
        let text = fs::read_to_string(output)?;
        events.extend(
            text.lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok()),
        );
    }
    Ok(keys_of(&events).into_iter().collect())
}

async fn next_offsets(member: &mut ConsumerMember) -> anyhow::Result<Vec<u64>> {
    let reading = async {
        loop {
            let page = member.try_next().await?.context("the feed ended")?;
            let changes = changes_in(page.events);
            if !changes.is_empty() {
                return anyhow::Ok(changes.iter().map(|change| change.offset).collect());
            }
        }
    };
    timeout(WITHIN, reading).await.context("no change")?
}

#[test]
fn consumer_resumes_is_listed_and_can_be_reset_and_dropped() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let read = "shop.notes --consumer search --from oldest";
        for k in 0..3 {
            add_note(&client, k, 0, "a").await?;
        }
        ensure!(keys_of(&printed(cluster, read).await?) == [0, 1, 2]);
        add_note(&client, 3, 0, "a").await?;
        until("the change is pending", WITHIN, async || {
            let consumer = listed(cluster).await?;
            ensure!(number(&consumer, "/pending") == Some(1), "{consumer}");
            ensure!(consumer.get("state") == Some(&json!("stopped")));
            Ok(())
        })
        .await?;
        ensure!(keys_of(&printed(cluster, read).await?) == [3]);

        let retain = ["consumers", "retain", "shop.notes", "search", "30d"];
        cluster.admin(1, &retain).await?;
        let reset = [
            "consumers",
            "reset",
            "shop.notes",
            "search",
            "--initial-scan",
        ];
        cluster.admin(1, &reset).await?;
        ensure!(number(&listed(cluster).await?, "/retention_secs") == Some(30 * 86_400));
        ensure!(keys_of(&printed(cluster, read).await?) == [0, 1, 2, 3]);

        let remove = ["consumers", "drop", "shop.notes", "search"];
        cluster.admin(1, &remove).await?;
        fails_with(cluster.admin(1, &remove).await, "no consumer named search")?;
        fails_with(
            printed(cluster, "shop.notes --consumer a/b").await,
            "1 to 64 letters",
        )
    })
}

#[test]
fn member_that_has_lost_its_lease_cannot_acknowledge() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        add_note(&client, 1, 0, "a").await?;
        let changes = client.changes("shop", "notes").start(ChangeStart::Oldest);
        let short = changes.clone().lease(Duration::from_secs(5));
        let mut hung = short.join("search").await?;
        ensure!(next_offsets(&mut hung).await? == [0]);

        let mut successor = changes.join("search").await?;
        ensure!(next_offsets(&mut successor).await? == [0]);
        ensure!(successor.fence() > hung.fence() && hung.lease_left().is_zero());
        let refusal = hung.acknowledge().await;
        ensure!(
            matches!(refusal, Err(ChangeError::LeaseLost(_))),
            "{refusal:?}"
        );
        ensure!(number(&listed(cluster).await?, "/pending") == Some(1));
        successor.acknowledge().await?;
        ensure!(number(&listed(cluster).await?, "/pending") == Some(0));

        let remove = ["consumers", "drop", "shop.notes", "search"];
        cluster.admin(1, &remove).await?;
        fails_with(next_offsets(&mut successor).await, "no consumer named")
    })
}

#[test]
fn resolved_time_follows_the_writes_before_it_and_advances_while_idle() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        let changes = client.changes("shop", "notes");
        let mut feed = changes
            .resolved_every(Duration::from_secs(1))
            .open()
            .await?;
        for k in 0..20 {
            add_note(&client, k, 0, "a").await?;
        }
        let written_at = SystemTime::now();
        let reading = async {
            let mut count = 0;
            while let Some(page) = feed.try_next().await? {
                count += changes_in(page.events).len();
                ensure!(count == 20 || page.resolved < Some(written_at));
                if page.resolved > Some(written_at + Duration::from_secs(1)) {
                    break;
                }
            }
            anyhow::Ok(())
        };
        timeout(WITHIN, reading).await.context("no progress")??;

        let events = printed(cluster, "shop.notes --from oldest --resolved 1").await?;
        let is_resolved = |event: &Value| event.get("type") == Some(&json!("resolved"));
        ensure!(events.iter().any(is_resolved), "{events:?}");

        // A consumer's resolved time advances only when its last page is acknowledged, and sooner than the interval.
        for k in 20..22 {
            add_note(&client, k, 0, "a").await?;
            let arguments = "shop.notes --from oldest --resolved 60 --consumer search";
            let events = printed(cluster, arguments).await?;
            ensure!(events.last().is_some_and(is_resolved), "{events:?}");
        }
        Ok(())
    })
}

#[test]
#[ignore = "release tier: stress"]
fn three_members_under_random_kills_process_every_change() -> anyhow::Result<()> {
    const ROUNDS: i32 = 6;
    const WRITES: i32 = 100;
    let directory = tempfile::tempdir()?;
    let outputs = ["a", "b", "c"].map(|name| directory.path().join(name));
    with_cluster(Setup::nodes(3), async |cluster| {
        let client = shop(cluster, 3, &[NOTES]).await?;
        let mut random = Random::new(Random::seed());
        let mut members = Vec::new();
        for output in &outputs {
            members.push(start_member(cluster, output)?);
        }
        for round in 0..ROUNDS {
            wait_for_shares(cluster, &[2, 3, 3]).await?;
            let victim = random.below(3) as usize;
            let kill_at = random.below(WRITES as u64) as i32;
            for index in 0..WRITES {
                add_note(&client, round * WRITES + index, 0, "a").await?;
                if index == kill_at {
                    members[victim].kill().await?;
                    members[victim] = start_member(cluster, &outputs[victim])?;
                }
            }
            if round == ROUNDS / 2 {
                cluster.kill(3)?;
                cluster.wait_until_ready().await?;
            }
            let written = ((round + 1) * WRITES) as usize;
            until("every change is processed", WITHIN, async || {
                shares_of(&listed(cluster).await?)?;
                let count = keys_in(&outputs)?.len();
                ensure!(count == written, "{count} of {written}");
                Ok(())
            })
            .await?;
        }
        for output in outputs.chunks(1) {
            ensure!(!keys_in(output)?.is_empty(), "{output:?} has no change");
        }

        // The members that remain take the streams of one that stops.
        wait_for_shares(cluster, &[2, 3, 3]).await?;
        quorate_tests::signal(members[0].id().context("it has ended")?, "TERM")?;
        ensure!(timeout(WITHIN, members[0].wait()).await??.success());
        wait_for_shares(cluster, &[4, 4]).await
    })
}

#[test]
#[ignore = "release tier: process"]
fn consumer_that_was_stopped_for_twice_the_ttl_resumes() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        run(&client, &["ALTER TABLE shop.notes WITH cdc = {'ttl': 60}"]).await?;
        let read = "shop.notes --consumer search";
        ensure!(keys_of(&printed(cluster, read).await?).is_empty());
        // Random text hardly compresses, so its segment has a separate body.
        let mut random = Random::new(7);
        let large: String = (0..20_000)
            .map(|_| char::from(b'a' + random.below(26) as u8))
            .collect();
        for k in 0..20 {
            add_note(&client, k, 0, if k == 5 { &large } else { "a" }).await?;
        }
        let metric = |name: &str| {
            format!(
                r#"quorate_feed_named_consumer_{name}{{keyspace="shop",table="notes",consumer="search"}}"#
            )
        };
        until("the lag is twice the ttl", 3 * WITHIN, async || {
            let lag = cluster.metric(1, &metric("lag_seconds")).await?;
            ensure!(lag >= 120.0, "{lag}");
            Ok(())
        })
        .await?;
        ensure!(cluster.metric(1, &metric("stopped")).await? > 0.0);
        let share = cluster.metric(1, &metric("lag_ratio")).await?;
        ensure!((0.25..0.75).contains(&share), "{share}");
        let doctor = quorate(cluster, "admin doctor --output json")?
            .output()
            .await?;
        ensure!(String::from_utf8(doctor.stdout)?.contains("feed_consumer_stopped"));

        ensure!(keys_of(&printed(cluster, "shop.notes --from oldest").await?).is_empty());
        ensure!(
            keys_of(&printed(cluster, read).await?)
                .into_iter()
                .eq(0..20)
        );
        Ok(())
    })
}

#[test]
fn blocked_output_of_an_unnamed_consumer_shows_as_lag() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let client = shop(cluster, 1, &[NOTES]).await?;
        // Nothing reads the pipe. The note fills it, but not the buffers of the connection.
        let mut command = quorate(cluster, "changes shop.notes --from oldest")?;
        let _consumer = command.stdout(Stdio::piped()).spawn()?;
        add_note(&client, 1, 0, &"x".repeat(200_000)).await?;
        let metric = r#"quorate_feed_consumer_lag_seconds{keyspace="shop",table="notes"}"#;
        until("the lag is reported", WITHIN, async || {
            add_note(&client, 2, 0, "later").await?;
            let lag = cluster.metric(1, metric).await?;
            ensure!(lag >= 8.0, "the lag is {lag} s");
            Ok(())
        })
        .await
    })
}
