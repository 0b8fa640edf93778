//! `quorate serve --renew-metadata`: asks the other nodes for the metadata log before the engine opens.

use crate::monitor::Monitor;
use crate::world::load_blob;
use anyhow::{Context, ensure};
use quorate_internode::{
    Answered, CallError, Destination, MessageHeader, PeerReply, PeerRequest, Peers,
};
use quorate_node::{Identity, NodeConfig, Renewal, fetch_snapshot};
use quorate_storage::BlobStore;
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, WriteTimestamp};
use std::time::Duration;

/// Timeout for a voter's reply.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between two rounds of requests.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Replaces this node's metadata log with the other nodes' state. Does nothing if the log is
/// intact, so the flag is harmless if left in a unit file. Waits until all required nodes have
/// replied.
pub(crate) async fn renew_metadata(
    identity: &Identity,
    config: &NodeConfig,
    peers: &Peers,
    blobs: &BlobStore,
    monitor: &Monitor,
) -> anyhow::Result<()> {
    if quorate_node::recorded_metadata(|name| load_blob(blobs, name)).is_ok() {
        tracing::info!("the metadata log is intact; ignoring --renew-metadata");
        return Ok(());
    }
    let mut renewal = Renewal::new(identity.host_id, &config.cluster_name);
    let seeds = config
        .seeds
        .iter()
        .filter(|seed| **seed != identity.internode);
    let seeds: Vec<(Option<HostId>, Endpoint)> = seeds.map(|seed| (None, seed.clone())).collect();
    ensure!(
        !seeds.is_empty(),
        "--renew-metadata needs a seed other than this node; add one with --set seeds=HOST"
    );
    monitor.starts_step("fetching the metadata log");
    let mut tries = 0_u32;
    loop {
        let missing = match renewal.missing() {
            None => seeds.clone(),
            Some(missing) if missing.is_empty() => break,
            Some(missing) => missing
                .into_iter()
                .map(|(host, address)| (Some(host), address))
                .collect(),
        };
        let mut unanswered = Vec::new();
        for (host, address) in missing {
            let call = |timeout, request| ask(peers, host, &address, timeout, request);
            if let Some(state) = fetch_snapshot(call).await {
                renewal
                    .record_reply(host, &state)
                    .with_context(|| format!("cannot use the metadata from {address}"))?;
            } else {
                unanswered.push(address.to_string());
            }
        }
        let has_enough = renewal.missing().is_some_and(|missing| missing.is_empty());
        if !has_enough && !unanswered.is_empty() {
            let what = format!(
                "fetching the metadata log, and waiting for an intact copy from {}; start these nodes, or see \
                 `quorate admin recover --help` if they are permanently lost",
                unanswered.join(", ")
            );
            if tries.is_multiple_of(10) {
                tracing::info!("{what}");
            }
            monitor.starts_step(&what);
        }
        tries += 1;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let mut silent = 0;
    for (host, address, request) in renewal.voters() {
        let answer = ask(peers, Some(host), &address, ANSWER_TIMEOUT, request).await;
        let answer = answer.with_context(|| format!("{address} stopped responding while the metadata log was fetched; retry when it is up"))?;
        silent += usize::from(matches!(answer.reply, PeerReply::Failed { .. }));
    }
    for (name, bytes) in renewal.files(silent) {
        let written = blobs.persist(name, bytes.to_vec()).await;
        written.with_context(|| format!("cannot write the file '{name}' in the data directory"))?;
    }
    tracing::info!("replaced the metadata log with a copy from the other nodes");
    Ok(())
}

async fn ask(
    peers: &Peers,
    host: Option<HostId>,
    address: &Endpoint,
    timeout: Duration,
    request: PeerRequest,
) -> Result<Answered, CallError> {
    let to = Destination {
        address: address.clone(),
        host,
        cluster: ClusterId::NONE,
    };
    let header = MessageHeader {
        history: 0,
        epoch: Epoch::NONE,
        clock: WriteTimestamp::saturating(0),
        service_level: None,
    };
    peers.call(&to, header, timeout, request).await
}
