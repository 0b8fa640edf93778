//! Checks through unary and streamed gRPC calls.

use super::{INSERT, INVALID, SELECT};
use anyhow::{Context, ensure};
use bytes::Bytes;
use proto::Consistency;
use quorate_client::SessionToken;
use quorate_tests::{Cluster, Direct, Refusal, proto, rows_of};

fn options(level: Consistency) -> proto::Options {
    proto::Options {
        consistency: level.into(),
        receipt: true,
        ..Default::default()
    }
}

fn in_session(token: &[u8]) -> proto::Options {
    proto::Options {
        session_token: Some(Bytes::copy_from_slice(token)),
        ..options(Consistency::One)
    }
}

async fn stream(
    node: &Direct,
    cql: &str,
    options: proto::Options,
) -> Result<Vec<proto::ExecuteResponse>, Refusal> {
    let request = proto::ExecuteRequest {
        statement: Some(proto::execute_request::Statement::Cql(cql.to_owned())),
        options: Some(options),
        ..Default::default()
    };
    let mut stream = node
        .service
        .clone()
        .execute_stream(request)
        .await?
        .into_inner();
    let mut pages = Vec::new();
    while let Some(page) = stream.message().await? {
        pages.push(page);
    }
    Ok(pages)
}

async fn batch(
    node: &Direct,
    texts: &[&str],
    options: proto::Options,
) -> Result<proto::ExecuteResponse, Refusal> {
    let statements = texts.iter().map(|cql| proto::batch_request::Statement {
        statement: Some(proto::batch_request::statement::Statement::Cql(
            (*cql).to_owned(),
        )),
        values: Vec::new(),
    });
    let request = proto::BatchRequest {
        statements: statements.collect(),
        options: Some(options),
        ..Default::default()
    };
    Ok(node
        .service
        .clone()
        .execute_batch(request)
        .await?
        .into_inner())
}

/// Checks that each kind of call fails without effect, and returns the errors.
async fn errors(cluster: &Cluster, options: proto::Options) -> anyhow::Result<Vec<proto::Error>> {
    let node = cluster.direct(1)?;
    let refusals = [
        node.execute_with(INSERT, Vec::new(), options.clone())
            .await
            .err(),
        stream(&node, SELECT, options.clone()).await.err(),
        batch(&node, &[INSERT], options).await.err(),
    ];
    let mut errors = Vec::new();
    for refusal in refusals {
        let error = refusal
            .context("a call succeeded")?
            .detail
            .context("no details")?;
        let receipt = error.receipt.as_ref().context("no receipt")?;
        ensure!(
            receipt.outcome == "failed" && receipt.guarantees.is_empty(),
            "{error:?}"
        );
        errors.push(*error);
    }
    Ok(errors)
}

pub(super) async fn check_session_and_bound(cluster: &Cluster) -> anyhow::Result<()> {
    let inserts = [INSERT, "INSERT INTO shop.items (p, c, v) VALUES (1, 2, 20)"];
    let written = batch(&cluster.direct(1)?, &inserts, in_session(&[])).await?;
    ensure!(!written.session_token.is_empty(), "{written:?}");
    let options = proto::Options {
        page_size: 1,
        max_staleness_micros: Some(200_000),
        ..in_session(&written.session_token)
    };
    let mut rows = 0;
    for page in stream(
        &cluster.direct(2)?,
        "SELECT v FROM shop.items WHERE p = 1",
        options,
    )
    .await?
    {
        let receipt = page.receipt.as_ref().context("no receipt")?;
        let named = |name: &str| receipt.guarantees.iter().find(|one| one.name == name);
        let bound = named("bounded_staleness").and_then(|one| one.staleness_micros);
        ensure!(bound.is_some_and(|micros| micros <= 200_000), "{page:?}");
        ensure!(named("read_your_writes").is_some(), "{page:?}");
        ensure!(
            receipt.outcome == "ok" && !page.session_token.is_empty(),
            "{page:?}"
        );
        rows += rows_of(page).len();
    }
    ensure!(rows == 2, "read {rows} rows");
    Ok(())
}

/// Expects one node to be down.
pub(super) async fn check_unavailable(cluster: &Cluster) -> anyhow::Result<()> {
    for error in errors(cluster, options(Consistency::All)).await? {
        let replicas = error.receipt.iter().flat_map(|receipt| &receipt.replicas);
        ensure!(
            replicas.filter(|replica| !replica.alive).count() == 1,
            "{error:?}"
        );
    }
    let plain = cluster
        .direct(1)?
        .execute(INSERT, Vec::new(), Consistency::All)
        .await;
    let error = plain
        .err()
        .and_then(|refusal| refusal.detail)
        .context("no error")?;
    ensure!(
        error.receipt.is_none(),
        "no receipt was requested: {error:?}"
    );
    Ok(())
}

pub(super) async fn check_bad_token(
    cluster: &Cluster,
    token: &SessionToken,
    cause: &str,
) -> anyhow::Result<()> {
    for error in errors(cluster, in_session(token.as_bytes()))
        .await
        .with_context(|| cause.to_owned())?
    {
        ensure!(
            error.code == INVALID && error.message.contains(cause),
            "{cause}: {error:?}"
        );
    }
    Ok(())
}

pub(super) async fn check_bad_bounds(cluster: &Cluster) -> anyhow::Result<()> {
    for (micros, level, cause) in [
        (0, Consistency::One, "1ms"),
        (u64::MAX, Consistency::One, "24h"),
        (200_000, Consistency::Serial, "SERIAL"),
    ] {
        let options = proto::Options {
            max_staleness_micros: Some(micros),
            ..options(level)
        };
        let result = cluster
            .direct(1)?
            .execute_with(SELECT, Vec::new(), options)
            .await;
        let refusal = result
            .err()
            .with_context(|| format!("accepted {micros} µs"))?;
        ensure!(
            refusal.code() == Some(INVALID) && refusal.message.contains(cause),
            "{cause}: {refusal}"
        );
    }
    Ok(())
}
