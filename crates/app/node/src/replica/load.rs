//! Times a sample of the clients' writes and partition reads on this replica, so that streaming yields to them.

use crate::World;
use crate::context::NodeContext;
use quorate_internode::thread_number;
use quorate_types::Monotonic;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// One request in this many is timed. A prime does not fall in step with a fixed ratio of reads to writes.
const SAMPLE_INTERVAL: u32 = 17;

/// Chooses the requests that are timed.
pub(super) struct LoadSampler<W: World> {
    context: Arc<NodeContext<W>>,
    client_requests: AtomicU32,
}

impl<W: World> LoadSampler<W> {
    pub(super) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            client_requests: AtomicU32::new(0),
        }
    }

    /// Counts a client request, and returns the current time if it is sampled.
    #[inline]
    pub(super) fn begin_sample(&self) -> Option<Monotonic> {
        let number = self.client_requests.fetch_add(1, Ordering::Relaxed);
        number
            .is_multiple_of(SAMPLE_INTERVAL)
            .then(|| self.context.now())
    }

    /// Records the latency of a request, if it was sampled.
    #[inline]
    pub(super) fn end_sample(&self, begun: Option<Monotonic>) {
        if let Some(begun) = begun {
            let now = self.context.now();
            self.context
                .latencies
                .record_local(thread_number(), now, now.since(begun));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestCluster, host, with_nodes};
    use quorate_data::{ReadCommand, ReadTarget};
    use quorate_types::{ConsistencyLevel, Deadline, TokenRange};
    use std::time::Duration;

    /// Returns the time in which node 1 streams two pages from node 2.
    async fn streaming_time(cluster: &TestCluster) -> Duration {
        let node = cluster.node(1);
        let (context, begun) = (node.context(), node.now());
        let (plan, target) = (
            (cluster.table().id, context.epoch()),
            ReadTarget::Copy(TokenRange::FULL),
        );
        let command = ReadCommand::all_of(plan, target, context.clock.now_in_seconds(), 1 << 20);
        let deadline = Deadline(begun.after(Duration::from_secs(10)));
        for _ in 0..2 {
            node.replica()
                .read_from(host(2), &command, deadline)
                .await
                .unwrap();
        }
        node.now().since(begun)
    }

    #[test]
    fn replica_that_coordinates_nothing_delays_pages_only_under_load() {
        let write = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
        let read = "SELECT v FROM ks.t WHERE k = 1";
        for (statement, count, is_delayed) in
            [(write, 300, true), (read, 300, true), (write, 20, false)]
        {
            with_nodes(2, async |cluster| {
                cluster.create_table(2, 60);
                for text in std::iter::once(write).chain(std::iter::repeat_n(statement, count)) {
                    cluster
                        .execute(1, text, ConsistencyLevel::All)
                        .await
                        .unwrap();
                }
                let took = streaming_time(cluster).await;
                assert_eq!(
                    !took.is_zero(),
                    is_delayed,
                    "{count} of {statement}: {took:?}"
                );
            });
        }
    }
}
