//! Collects the sampled history of the cluster, and checks it.

use super::{Verifier, members};
use crate::World;
use futures_util::future::join_all;
use quorate_cluster::{Level, TableSchema};
use quorate_types::{HostId, TableId};
use quorate_verify::message::{Reply, Request};
use quorate_verify::{Checker, Report, Sample, StaleReads};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The size of the samples that are collected from all nodes together, or else one page from each.
pub(super) const COLLECTED_BYTES_MAX: usize = 24 << 20;
/// The same for statistics, which operators may poll. The check occupies a thread that also serves requests.
const STATISTICS_BYTES_MAX: usize = 2 << 20;

/// Checks samples, with their indexes as IDs.
pub(super) fn check(samples: &[(TableId, Sample)]) -> Report {
    let mut checker = Checker::default();
    for (id, (_, sample)) in (0..).zip(samples) {
        checker.add(id, &sample.operation);
    }
    checker.finish()
}

impl<W: World> Verifier<W> {
    /// Returns the stale reads in the sampled history of the nodes that answer. Tables without samples are omitted.
    pub async fn stale_reads(&self, tables: &[Arc<TableSchema>]) -> BTreeMap<TableId, StaleReads> {
        let mut samples = self.collect_history(tables, STATISTICS_BYTES_MAX).await;
        samples.sort_by_key(|(table, _)| *table);
        samples
            .chunk_by(|a, b| a.0 == b.0)
            .filter_map(|of_table| Some((of_table.first()?.0, check(of_table).stale_reads)))
            .collect()
    }

    /// Returns the newest samples of these tables from the nodes that answer.
    pub(super) async fn collect_history(
        &self,
        tables: &[Arc<TableSchema>],
        bytes_max: usize,
    ) -> Vec<(TableId, Sample)> {
        let metadata = self.context.current_metadata();
        let mut hosts = members(&metadata);
        hosts.retain(|host| metadata.level >= Level::CONSISTENCY || *host == self.context.me());
        let mut tables: Vec<_> = tables.iter().map(|table| table.id).collect();
        tables.sort_unstable();
        let share = bytes_max / hosts.len().max(1);
        let histories = join_all(
            hosts
                .into_iter()
                .map(|host| self.history_of(host, &tables, share)),
        );
        histories.await.into_iter().flatten().collect()
    }

    async fn history_of(
        &self,
        host: HostId,
        tables: &[TableId],
        bytes_max: usize,
    ) -> Vec<(TableId, Sample)> {
        let (mut samples, mut bytes, mut next) = (Vec::new(), 0, Some(u64::MAX));
        while let Some(from) = next {
            let request = Request::History(tables.iter().map(|table| table.0).collect(), from);
            let Some(Reply::History(page)) = self.ask(host, &request).await else {
                break;
            };
            samples.extend(page.decode(tables));
            bytes += page.bytes();
            next = page.next.filter(|_| bytes < bytes_max);
        }
        samples
    }
}
