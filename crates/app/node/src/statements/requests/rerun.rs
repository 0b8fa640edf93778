//! Runs a request again if a change of `transactional_mode` has made it fail without any effect.
//!
//! The mode decides whether a statement runs as a transaction, so the statement must be planned again from its text.
//! A write that may have reached a replica never comes here: the coordinator sends the same mutation again.

use super::{Executor, Request};
use crate::World;
use crate::services::prepared::CachedStatement;
use quorate_coordinator::may_plan_again;
use quorate_query::{BoundValue, Plan};
use quorate_request::Response;
use quorate_types::RequestError;

impl<W: World> Executor<W> {
    /// Gives the request the current metadata if a mode has changed and `error` proves that nothing was written.
    /// Otherwise returns the error.
    pub(super) fn restart(
        &self,
        request: &mut Request<'_>,
        error: RequestError,
    ) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        if !may_plan_again(&error, &request.metadata, &metadata) {
            return Err(error);
        }
        self.context.metrics.replanned();
        request.recorder.restart();
        request.metadata = metadata;
        Ok(())
    }

    /// Runs a statement that has failed with `error` again, once for each change of a mode.
    pub(super) async fn run_again(
        &self,
        request: &mut Request<'_>,
        cached: &CachedStatement,
        values: &[BoundValue],
        names: Option<&[String]>,
        mut error: RequestError,
    ) -> Result<Response, RequestError> {
        if !matches!(cached.prepared.plan, Plan::Rows(_)) {
            return Err(error);
        }
        loop {
            self.restart(request, error)?;
            let planned = self.planner.plan_again(request, cached)?;
            error = match self.run(request, &planned, values, names).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::World;
    use crate::testing::with_nodes;
    use futures_util::future::join;
    use quorate_cluster::DrainStep;
    use quorate_request::{Operation, Outcome};
    use quorate_types::ConsistencyLevel::Quorum;
    use std::time::Duration;
    use uuid::{NoContext, Timestamp, Uuid};

    #[test]
    fn keyed_write_that_waits_while_the_mode_is_turned_off_is_applied_once() {
        for is_first in [true, false] {
            with_nodes(3, async |cluster| {
                cluster.finalize();
                for text in [
                    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
                    "CREATE TABLE ks.t (k int PRIMARY KEY, items list<int>) WITH transactional_mode = 'full'",
                ] {
                    cluster.publish(&cluster.changed(text));
                }
                cluster.set_latency(Duration::from_millis(5));
                let node = cluster.node(1);
                let seconds = node.world().unix_micros() as u64 / 1_000_000;
                let key = Operation {
                    id: Uuid::new_v1(Timestamp::from_unix(NoContext, seconds, 0), &[1; 6]),
                    is_repeated: false,
                    may_repeat_silently: true,
                    is_first,
                };
                cluster.drain_to(DrainStep::Frozen);
                let append = "UPDATE ks.t SET items = items + [1] WHERE k = 1";
                let write = cluster.execute_named(1, append, Quorum, Some(key));
                let alter = async {
                    cluster.sleep(Duration::from_millis(50)).await;
                    cluster.drain_to(DrainStep::Confirmed);
                    let alter = "ALTER TABLE ks.t WITH transactional_mode = 'off'";
                    cluster.publish(&cluster.changed(alter));
                };
                let (written, ()) = join(write, alter).await;
                written.unwrap();
                let select = "SELECT collection_count(items) FROM ks.t WHERE k = 1";
                let response = cluster.execute(1, select, Quorum).await.unwrap();
                let Outcome::Rows(rows) = response.outcome else {
                    panic!("no rows");
                };
                assert_eq!(rows.rows[0][0].as_deref(), Some(&[0, 0, 0, 1][..]));
            });
        }
    }
}
