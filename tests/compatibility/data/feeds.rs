//! Resumes a change feed from the cursors that a release issued.

use super::clock::{self, LEVEL_5_TIME};
use super::fixture::{Fixture, read_transcript};
use super::{changes, upgrade};
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, binary, with_cluster};
use serde_json::{Value, json};

/// Returns whether `actual` equals `recorded`, apart from the keys that later releases may add to objects.
fn extends(actual: &Value, recorded: &Value) -> bool {
    match (actual, recorded) {
        (Value::Object(actual), Value::Object(recorded)) => recorded
            .iter()
            .all(|(key, old)| actual.get(key).is_some_and(|new| extends(new, old))),
        (Value::Array(actual), Value::Array(recorded)) => {
            actual.len() == recorded.len()
                && actual
                    .iter()
                    .zip(recorded)
                    .all(|(new, old)| extends(new, old))
        }
        _ => actual == recorded,
    }
}

/// Checks that `quorate changes` prints the `recorded` events, one on each line, and no others.
async fn expect_events(
    cluster: &Cluster,
    number: u8,
    arguments: &str,
    recorded: &str,
) -> anyhow::Result<()> {
    let expected = recorded.lines().map(serde_json::from_str);
    let expected = Value::from(changes::normalize(expected.collect::<Result<_, _>>()?));
    let actual = changes::read(&binary()?, &cluster.client_address(number)?, arguments).await?;
    let actual = Value::from(changes::normalize(actual));
    ensure!(
        extends(&actual, &expected),
        "changes {arguments}\nexpected {expected}\nfound {actual}"
    );
    Ok(())
}

/// The nodes' clocks start at `time`, because changes expire after 30 days at the latest.
fn resumes_from_cursors(fixture: Fixture, time: i64) -> anyhow::Result<()> {
    let recorded = read_transcript(&fixture.files().changes)?;
    with_cluster(Fixture::setup(), async |cluster| {
        fixture.restore(cluster)?;
        let _clock = clock::set(cluster, fixture.nodes, time)?;
        fixture.open(cluster).await?;
        // Node 1 issued the cursors. In a three-node fixture, the last node has missed some of the changes.
        for (arguments, events) in &recorded {
            expect_events(cluster, fixture.nodes, arguments, events).await?;
        }

        upgrade::finalize(cluster).await?;
        upgrade::restart(fixture, cluster).await?;
        for (arguments, events) in &recorded {
            expect_events(cluster, 1, arguments, events).await?;
        }

        // The first cursor has all streams, and continues into the changes of the new level.
        upgrade::run(
            cluster,
            "INSERT INTO shop.orders (k, c, state) VALUES (1, 2, 'new')",
        )
        .await?;
        let added = json!({
            "type": "change", "key": {"k": 1},
            "rows": [{"clustering": {"c": 2}, "cells": {"state": {"value": "new"}}}],
        });
        let (arguments, events) = recorded.first().context("no cursor")?;
        expect_events(cluster, 1, arguments, &format!("{events}{added}")).await
    })
}

#[test]
fn level_5_cursors_resume_with_the_same_changes() -> anyhow::Result<()> {
    resumes_from_cursors(Fixture::LEVEL_5, LEVEL_5_TIME)
}

#[test]
fn level_5_cursors_resume_on_a_node_that_missed_changes() -> anyhow::Result<()> {
    resumes_from_cursors(Fixture::LEVEL_5.on_three_nodes(), LEVEL_5_TIME)
}

#[test]
fn added_keys_extend_events_and_other_differences_do_not() {
    let recorded = json!([{"key": {"k": 1}}]);
    assert!(extends(&json!([{"key": {"k": 1}, "new": 2}]), &recorded));
    for actual in [
        json!([]),
        json!([{}]),
        json!([{"key": {"k": 2}}]),
        json!([{"key": {"k": 1}}, {"key": {"k": 1}}]),
    ] {
        assert!(!extends(&actual, &recorded), "{actual}");
    }
}
