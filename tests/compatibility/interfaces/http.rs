//! Compares the routes of the HTTP port, with their status codes and media types.

use super::baseline;
use super::baseline::Facts;
use anyhow::Context;
use quorate_tests::{Setup, until, with_cluster};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Requests a path and returns a fact such as `GET /live 200 text/plain`.
async fn probe(address: &str, path: &str) -> anyhow::Result<String> {
    let mut socket = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    socket.read_to_string(&mut response).await?;
    let status = response.split(' ').nth(1).context("no status line")?;
    let media_type = response
        .lines()
        .find_map(|line| line.strip_prefix("content-type: ")?.split(';').next());
    Ok(format!("GET {path} {status} {}", media_type.unwrap_or("-")))
}

/// Probes the paths of the released facts, and the paths that the index page lists.
async fn current_facts(address: &str, released: &Facts, index: &str) -> anyhow::Result<Facts> {
    let words = released
        .iter()
        .map(String::as_str)
        .chain([index, "/", "/api/v1/overview"])
        .flat_map(str::split_whitespace);
    let paths: BTreeSet<&str> = words.filter(|word| word.starts_with('/')).collect();
    let mut facts = Facts::new();
    for path in paths {
        facts.insert(probe(address, path).await?);
    }
    Ok(facts)
}

#[test]
fn released_routes_are_served_and_a_missing_route_is_a_break() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        let address = cluster.http_address(1)?;
        until("the node is ready", Duration::from_mins(1), async || {
            let (status, text) = cluster.page(1, "/ready").await?;
            anyhow::ensure!(status == 200, "/ready returned {status}: {text}");
            Ok(())
        })
        .await?;
        let (_, index) = cluster.page(1, "/").await?;
        baseline::check(
            "http",
            &current_facts(&address, &baseline::released("http")?, &index).await?,
        )?;

        let invented = [
            "GET /live 200 application/json",
            "GET /removed 200 text/plain",
        ];
        let released = invented.map(str::to_owned).into();
        let current = current_facts(&address, &released, &index).await?;
        assert_eq!(baseline::missing(&released, &current), invented);
        Ok(())
    })
}
