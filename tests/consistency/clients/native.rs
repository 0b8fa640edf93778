//! Checks through the custom payloads of the native protocol.

use super::{INSERT, INVALID, SELECT};
use anyhow::{Context, bail, ensure};
use quorate_client::ConsistencyLevel::{All, One};
use quorate_client::{Client, ConsistencyLevel, Query, SessionToken};
use quorate_frame::{ErrorDetail, RequestFrame, Response, ResponseFrame};
use quorate_tests::Cluster;
use quorate_tests::native::{self, Native};
use serde_json::Value;
use std::collections::BTreeSet;

const RECEIPT: &str = "quorate-receipt";
const SESSION: &str = "quorate-session";
const BOUND: &str = "quorate-max-staleness";

/// Returns a statement with one payload entry, which also requests a receipt and a trace.
fn query(cql: &str, level: ConsistencyLevel, key: &str, value: &[u8]) -> RequestFrame {
    RequestFrame {
        tracing: true,
        ..native::statement(cql, level, &[(RECEIPT, b""), (key, value)])
    }
}

fn receipt(frame: &ResponseFrame) -> anyhow::Result<Value> {
    let json = frame.custom_payload.get(RECEIPT);
    Ok(serde_json::from_slice(
        json.with_context(|| format!("no receipt: {frame:?}"))?,
    )?)
}

fn expect_in_receipt(frame: &ResponseFrame, json: &str) -> anyhow::Result<()> {
    let receipt = receipt(frame)?.to_string();
    ensure!(receipt.contains(json), "{json} is not in {frame:?}");
    Ok(())
}

fn expect_invalid(frame: &ResponseFrame, cause: &str) -> anyhow::Result<()> {
    let Response::Error(error) = &frame.response else {
        bail!("expected {cause}, got {frame:?}");
    };
    ensure!(
        error.detail == ErrorDetail::Plain(INVALID) && error.message.contains(cause),
        "{cause}: {error:?}"
    );
    Ok(())
}

/// Returns the path and type of each value in a document.
fn shape(path: &str, value: &Value) -> BTreeSet<String> {
    match value {
        Value::Array(items) => items
            .iter()
            .flat_map(|item| shape(path, item))
            .chain([format!("{path}[]")])
            .collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(key, field)| shape(&format!("{path}.{key}"), field))
            .collect(),
        other => BTreeSet::from([format!("{path} {:?}", std::mem::discriminant(other))]),
    }
}

pub(super) async fn check_session_and_bound(cluster: &Cluster) -> anyhow::Result<()> {
    let written = Native::open(&cluster.host(1))
        .await?
        .exchange(&query(INSERT, One, SESSION, b""))
        .await?;
    let token = written
        .custom_payload
        .get(SESSION)
        .with_context(|| format!("no token: {written:?}"))?;
    let mut other = Native::open(&cluster.host(2)).await?;
    let read = other.exchange(&query(SELECT, One, SESSION, token)).await?;
    expect_in_receipt(&read, r#""name":"read_your_writes""#)?;
    ensure!(read.custom_payload.contains_key(SESSION), "{read:?}");
    let bounded = other.exchange(&query(SELECT, One, BOUND, b"200ms")).await?;
    expect_in_receipt(&bounded, r#""name":"bounded_staleness""#)
}

/// Compares the two implementations of a receipt's JSON.
pub(super) async fn check_json_matches_driver(
    cluster: &Cluster,
    client: &Client,
) -> anyhow::Result<()> {
    let mut connection = Native::open(&cluster.host(1)).await?;
    let conditional = "UPDATE shop.items SET v = 10 WHERE p = 1 AND c = 1 IF EXISTS";
    for (cql, has_history) in [
        (INSERT, true),
        (SELECT, true),
        (conditional, false),
        ("SELEC \"", false),
    ] {
        let mut native = receipt(&connection.exchange(&query(cql, All, RECEIPT, b"")).await?)?;
        let result = client
            .send(Query::new(cql).consistency(All).with_receipt())
            .await;
        let typed = match &result {
            Ok(response) => response.receipt(),
            Err(failure) => failure.receipt(),
        };
        let mut driver: Value = serde_json::from_str(&typed.context("no receipt")?.to_json())?;
        for json in [&mut native, &mut driver] {
            // The node serializes this object for both, and its optional fields vary.
            let history = json.get_mut("history").context("no history")?.take();
            ensure!(history.is_object() || !has_history, "{cql}: {json}");
            let has_decision = json.pointer("/decision/round_trips").is_some();
            ensure!(has_decision == (cql == conditional), "{cql}: {json}");
        }
        ensure!(
            shape("", &native) == shape("", &driver),
            "{native}\n{driver}"
        );
        for key in ["outcome", "guarantees", "consistency", "block_for"] {
            ensure!(
                native.get(key) == driver.get(key),
                "{key}: {native}\n{driver}"
            );
        }
    }
    Ok(())
}

/// Expects one node to be down.
pub(super) async fn check_unavailable(cluster: &Cluster) -> anyhow::Result<()> {
    let frame = Native::open(&cluster.host(1))
        .await?
        .exchange(&query(INSERT, All, RECEIPT, b""))
        .await?;
    ensure!(matches!(frame.response, Response::Error(_)), "{frame:?}");
    ensure!(frame.tracing_id.is_some(), "no trace: {frame:?}");
    expect_in_receipt(&frame, r#""outcome":"failed""#)?;
    expect_in_receipt(&frame, r#""alive":false"#)
}

pub(super) async fn check_bad_token(
    cluster: &Cluster,
    token: &SessionToken,
    cause: &str,
) -> anyhow::Result<()> {
    let mut connection = Native::open(&cluster.host(1)).await?;
    expect_invalid(
        &connection
            .exchange(&query(SELECT, One, SESSION, token.as_bytes()))
            .await?,
        cause,
    )
}

pub(super) async fn check_bad_bounds(cluster: &Cluster) -> anyhow::Result<()> {
    let mut connection = Native::open(&cluster.host(1)).await?;
    for (bound, cause) in [
        ("soon", BOUND),
        ("-1s", BOUND),
        ("1us", "1ms"),
        ("2d", "24h"),
    ] {
        expect_invalid(
            &connection
                .exchange(&query(SELECT, One, BOUND, bound.as_bytes()))
                .await?,
            cause,
        )?;
    }
    let valid = connection
        .exchange(&query(SELECT, One, BOUND, b"1s"))
        .await?;
    expect_in_receipt(&valid, r#""outcome":"ok""#)
}
