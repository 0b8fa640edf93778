//! Collects the sampled requests of all nodes, and gives operators access to replica lag and verification.

use crate::World;
use crate::context::NodeContext;
use crate::context::peer_calls::PeerFailure;
use crate::metrics::Metrics;
use crate::services::verify::Verifier;
use bytes::Bytes;
use futures_util::future::join_all;
use quorate_cluster::Level;
use quorate_internode::{PeerReply, PeerRequest};
use quorate_predict::{SampleQuery, SamplesByTable, decode_samples, encode_samples};
use quorate_types::{Deadline, HostId, Monotonic, RequestError, TableId, Token, TokenRange};
use std::sync::Arc;
use std::time::Duration;

/// The time after which a report does without the samples of a node.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of writes, and of reads, that a report collects from all nodes together.
const CLUSTER_SAMPLES: usize = 8_000;
/// The bounds of one node's share of them.
const NODE_SAMPLES_MIN: usize = 100;
const NODE_SAMPLES_MAX: usize = 2_000;

/// The sampled requests of the cluster.
#[derive(Debug, Default)]
pub struct Collected {
    /// The samples of each table that has any.
    pub tables: SamplesByTable,
    /// The nodes whose samples are missing.
    pub unreachable: Vec<HostId>,
}

/// The node's part of the commands that measure, predict and verify consistency.
#[derive(Clone)]
pub struct ConsistencyAdmin<W: World> {
    context: Arc<NodeContext<W>>,
    verifier: Verifier<W>,
}

impl<W: World> ConsistencyAdmin<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>, verifier: Verifier<W>) -> Self {
        Self {
            context: context.clone(),
            verifier,
        }
    }

    /// Returns the service that verifies replicas and the sampled history.
    pub const fn verifier(&self) -> &Verifier<W> {
        &self.verifier
    }

    /// Returns the table and key of each partition that has a lock or a commit record on this node.
    pub fn unfinished_partitions(&self) -> Vec<(TableId, Bytes)> {
        let markers = self.context.markers.open().into_iter();
        markers.map(|marker| (marker.table, marker.key)).collect()
    }

    /// Returns the lag that this replica would report with a read of `token`, or `None` if it has no bound.
    pub fn replica_lag(&self, table: TableId, token: Token) -> Option<Duration> {
        self.context
            .lag
            .replica_lag(table, TokenRange::only(token))
            .lag
    }

    /// Collects the samples of the requests to `tables` that began within `window`.
    ///
    /// # Errors
    /// If the cluster's format level is too low.
    pub async fn collect(
        &self,
        tables: &[TableId],
        window: Duration,
    ) -> Result<Collected, RequestError> {
        let metadata = self.context.current_metadata();
        if metadata.level < Level::CONSISTENCY {
            return Err(RequestError::Invalid(format!(
                "collecting samples needs format level {}: upgrade all nodes, then run `quorate admin finalize`",
                Level::CONSISTENCY
            )));
        }
        let hosts: Vec<HostId> = metadata.present_nodes().map(|node| node.host_id).collect();
        let share = CLUSTER_SAMPLES / hosts.len().max(1);
        let query = SampleQuery {
            tables: tables.iter().copied().collect(),
            window,
            limit: share.clamp(NODE_SAMPLES_MIN, NODE_SAMPLES_MAX) as u32,
        };
        let calls: Vec<_> = hosts
            .iter()
            .map(|host| self.samples_of(*host, &query))
            .collect();
        let replies = join_all(calls).await;
        let mut collected = Collected::default();
        for (host, reply) in hosts.into_iter().zip(replies) {
            collected
                .unreachable
                .extend(reply.is_none().then_some(host));
            for (table, samples) in reply.unwrap_or_default() {
                let all = collected.tables.entry(table).or_default();
                all.writes.extend(samples.writes);
                all.reads.extend(samples.reads);
            }
        }
        Ok(collected)
    }

    async fn samples_of(&self, host: HostId, query: &SampleQuery) -> Option<SamplesByTable> {
        let context = &self.context;
        if host == context.me() {
            return Some(local_samples(&context.metrics, context.now(), query));
        }
        if !context.is_peer_up(host) {
            return None;
        }
        let deadline = Deadline(context.now().after(COLLECT_TIMEOUT));
        match context
            .calls
            .ask_peer(host, PeerRequest::Samples(query.encode()), deadline)
            .await
        {
            Ok(PeerReply::Samples(reply)) => decode_samples(host, &reply).ok(),
            Ok(_) | Err(_) => None,
        }
    }
}

fn local_samples(metrics: &Metrics, now: Monotonic, query: &SampleQuery) -> SamplesByTable {
    metrics.sampler().store().query(query, now)
}

/// Answers a peer's request for the samples of this node.
pub(crate) fn answer_samples(
    metrics: &Metrics,
    now: Monotonic,
    request: &Bytes,
) -> Result<PeerReply, PeerFailure> {
    let query = SampleQuery::decode(request).map_err(PeerFailure::corrupt)?;
    Ok(PeerReply::Samples(encode_samples(&local_samples(
        metrics, now, &query,
    ))))
}

#[cfg(test)]
mod tests;
