//! TRUNCATE (`docs/decisions/0021-truncate-in-the-metadata-log.md`).

use super::Request;
use super::guardrails::Guardrails;
use super::snapshot_check::SnapshotCheck;
use crate::World;
use crate::context::NodeContext;
use crate::coordinator::recorder::Recorder;
use crate::membership::metadata_log::{CommitError, MetadataService};
use crate::services::feed::drain::OutboxDrain;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::{Level, Metadata, SchemaChange, TableSchema, Transformation};
use quorate_coordinator::write::WritePlan;
use quorate_internode::PeerRequest;
use quorate_request::{Options, Outcome, Response};
use quorate_types::{ConsistencyLevel, Deadline, Epoch, HostId, RequestError, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

/// How long one round of asking the nodes for their epoch may take, and the pause between rounds.
const ROUND: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);

/// Converts the failure of a log entry. `consequence` is what the client should know if its outcome is unknown.
fn commit_failure(error: CommitError, consequence: &str) -> RequestError {
    match error {
        CommitError::Refused(_)
        | CommitError::Unconfirmed(_)
        | CommitError::Forked(_)
        | CommitError::NoMajority {
            is_proposed: false, ..
        } => error.into(),
        unknown => RequestError::Truncate(format!("{unknown}; {consequence}")),
    }
}

/// Executes TRUNCATE, and cancels the truncations that other coordinators have abandoned.
pub(crate) struct Truncator<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    outboxes: Arc<OutboxDrain<W>>,
    guardrails: Arc<Guardrails<W>>,
    snapshots: Arc<SnapshotCheck<W>>,
}

impl<W: World> Truncator<W> {
    pub(super) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        outboxes: &Arc<OutboxDrain<W>>,
        guardrails: &Arc<Guardrails<W>>,
        snapshots: &Arc<SnapshotCheck<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            outboxes: outboxes.clone(),
            guardrails: guardrails.clone(),
            snapshots: snapshots.clone(),
        })
    }

    /// Truncates a table if its guardrail allows that.
    pub(super) async fn guarded_truncate(
        &self,
        request: &Request<'_>,
        table: &Arc<TableSchema>,
    ) -> Result<Response, RequestError> {
        let mut warnings = self.guardrails.check_truncate(request)?;
        self.truncate(request.options, table)
            .await
            .inspect_err(|error| self.explain_failure(&request.recorder, table, error))?;
        warnings.extend(
            self.snapshots
                .snapshot_warning(request, &table.keyspace, &table.name)
                .await,
        );
        Ok(Response {
            warnings,
            ..Outcome::Void.into()
        })
    }

    /// Explains an `Unavailable`, whose level the client has not chosen, and names the replicas that do not answer.
    fn explain_failure(&self, recorder: &Recorder, table: &TableSchema, error: &RequestError) {
        let RequestError::Unavailable {
            level: ConsistencyLevel::EachQuorum,
            ..
        } = error
        else {
            return;
        };
        let mut hosts = BTreeSet::new();
        for (_, replicas) in self.context.current_metadata().ranges_of(table) {
            hosts.extend(replicas.all().map(|replica| replica.host_id));
        }
        hosts.retain(|host| !self.context.peers.is_responsive(*host));
        let nodes = if hosts.is_empty() {
            "the nodes that `quorate admin doctor` reports".to_owned()
        } else {
            self.context.cluster.list_nodes(&Vec::from_iter(hosts))
        };
        recorder.explain(&format!(
            "At any level, TRUNCATE needs a quorum of the replicas in each datacenter, because one that is cut off would \
             lose the writes that it acknowledges meanwhile. Start {nodes}, or replace or remove those that are lost."
        ));
    }

    /// Removes all rows of a table. Returns when a majority of every range's replicas in each datacenter has
    /// done so.
    async fn truncate(
        &self,
        options: &Options,
        table: &Arc<TableSchema>,
    ) -> Result<(), RequestError> {
        let timeout = self.context.config.truncate_timeout;
        let halfway = Deadline(self.context.now().after(timeout / 2));
        let deadline = Deadline(self.context.now().after(timeout));
        self.check_majorities(
            &self.context.current_metadata(),
            table,
            &self.context.liveness_check(),
        )?;
        self.probe_majorities(table, halfway).await?;
        let (truncation, prepared) =
            if self.context.current_metadata().level >= Level::PREPARED_TRUNCATE {
                let prepared = self.prepare_truncate(table, halfway).await?;
                (
                    SchemaChange::FinishTruncate {
                        table: table.id,
                        prepared,
                        commit: true,
                    },
                    prepared,
                )
            } else {
                (SchemaChange::Truncate { table: table.id }, Epoch::NONE)
            };
        let committed = self
            .metadata_service
            .commit(Transformation::Schema(truncation))
            .await;
        let (_, metadata) =
            committed.map_err(|error| commit_failure(error, "the table may still be truncated"))?;
        if metadata
            .table_by_id(table.id)
            .is_some_and(|table| table.truncated <= prepared)
        {
            return Err(RequestError::Truncate(
                "the truncation was cancelled because it took too long; the table was not truncated".to_owned(),
            ));
        }
        let role = options.login.as_ref().map(|login| &*login.role);
        tracing::info!(table = %table.full_name(), role, "a client truncated a table");
        self.wait_for_majorities(&metadata, table, deadline)
            .await
            .map_err(|_| {
                RequestError::Truncate(
                    "the truncation is committed, but too few replicas confirmed it in time; the \
                 others will apply it when they are reachable again"
                        .to_owned(),
                )
            })
    }

    /// Pauses writes to the table in every datacenter, and returns the epoch of the log entry that does so.
    async fn prepare_truncate(
        &self,
        table: &TableSchema,
        deadline: Deadline,
    ) -> Result<Epoch, RequestError> {
        self.outboxes.before_pause(table.id, deadline).await?;
        let prepare = Transformation::Schema(SchemaChange::PrepareTruncate { table: table.id });
        let (metadata, prepared) = loop {
            let committed = self.metadata_service.commit(prepare.clone()).await;
            let (_, metadata) =
                committed.map_err(|error| commit_failure(error, "the table was not truncated"))?;
            // A concurrent TRUNCATE may have finished the shared preparation already.
            if let Some(prepared) = metadata.truncating.get(&table.id).copied() {
                break (metadata, prepared);
            }
        };
        if let Err(unavailable) = self.wait_for_majorities(&metadata, table, deadline).await {
            self.cancel_truncate(table.id, prepared).await;
            return Err(unavailable);
        }
        // The truncation deletes the outboxes.
        let is_enough = |drained: &BTreeSet<HostId>| {
            self.check_majorities(&metadata, table, &|host| drained.contains(&host))
                .is_ok()
        };
        if let Err(error) = self
            .outboxes
            .before_truncate(table.id, deadline, is_enough)
            .await
        {
            self.cancel_truncate(table.id, prepared).await;
            return Err(error);
        }
        Ok(prepared)
    }

    async fn cancel_truncate(&self, table: TableId, prepared: Epoch) {
        let cancel = SchemaChange::FinishTruncate {
            table,
            prepared,
            commit: false,
        };
        if let Err(error) = self
            .metadata_service
            .commit(Transformation::Schema(cancel))
            .await
        {
            tracing::warn!(%table, %error, "cannot cancel a truncation yet; writes to the table stay paused");
        }
    }

    /// Cancels prepared truncations that outlast `truncate_timeout`, because their coordinator has failed. Runs forever.
    pub(crate) async fn cancel_abandoned_truncations(self: Arc<Self>) {
        let mut seen = 0;
        let mut deadlines = BTreeMap::new();
        loop {
            let truncating = self.context.current_metadata().truncating.0.clone();
            deadlines.retain(|(table, prepared), _| truncating.get(table) == Some(prepared));
            if truncating.is_empty() {
                seen = self.context.changes.after(seen).await;
                continue;
            }
            for (table, prepared) in truncating {
                let later = Deadline(
                    self.context
                        .now()
                        .after(self.context.config.truncate_timeout),
                );
                if deadlines
                    .entry((table, prepared))
                    .or_insert(later)
                    .has_passed(self.context.now())
                {
                    self.cancel_truncate(table, prepared).await;
                }
            }
            self.context.world.sleep(ROUND).await;
        }
    }

    /// Waits until a majority of every range's replicas in each datacenter has applied the log up to `metadata`.
    async fn wait_for_majorities(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        deadline: Deadline,
    ) -> Result<(), RequestError> {
        loop {
            let hosts = metadata.present_nodes().map(|node| node.host_id);
            let until = Deadline(self.context.now().after(ROUND).min(deadline.0));
            let mut replies: FuturesUnordered<_> = hosts
                .map(|host| {
                    self.metadata_service
                        .peers_at_epoch(metadata.epoch, once(host), until)
                })
                .collect();
            let mut informed = BTreeSet::new();
            let outcome = loop {
                let outcome =
                    self.check_majorities(metadata, table, &|host| informed.contains(&host));
                if outcome.is_ok() {
                    break outcome;
                }
                match replies.next().await {
                    Some(hosts) => informed.extend(hosts),
                    None => break outcome,
                }
            };
            if outcome.is_ok() || deadline.has_passed(self.context.now()) {
                return outcome;
            }
            self.context.world.sleep(PAUSE).await;
        }
    }

    /// Requires a reply from a majority of every range's replicas in each datacenter. This avoids pausing
    /// writes in vain: the failure detector needs many seconds to notice that a datacenter is cut off.
    async fn probe_majorities(
        &self,
        table: &TableSchema,
        deadline: Deadline,
    ) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let probe = PeerRequest::Metadata(quorate_paxos::Request::Fetch {
            after: metadata.epoch,
            count_max: 1,
        });
        let peers = metadata.present_nodes().map(|node| node.host_id);
        let peers =
            peers.filter(|host| *host != self.context.me() && self.context.is_peer_up(*host));
        let mut replies: FuturesUnordered<_> = peers
            .map(|host| {
                let reply = self.context.calls.ask_peer(host, probe.clone(), deadline);
                async move { reply.await.ok().map(|_| host) }
            })
            .collect();
        let mut reached = BTreeSet::from([self.context.me()]);
        while let Err(error) =
            self.check_majorities(&metadata, table, &|host| reached.contains(&host))
        {
            reached.extend(replies.next().await.ok_or(error)?);
        }
        Ok(())
    }

    /// Checks that the nodes for which `counts` is true are a majority of every range's replicas in each
    /// datacenter. A datacenter that missed the truncation would acknowledge writes at `LOCAL_QUORUM` and
    /// lose them later. The table's quorum policy may require more than majorities.
    fn check_majorities(
        &self,
        metadata: &Metadata,
        table: &TableSchema,
        counts: &impl Fn(HostId) -> bool,
    ) -> Result<(), RequestError> {
        let keyspace = metadata
            .keyspace(&table.keyspace)
            .map_err(|missing| RequestError::Invalid(missing.to_string()))?;
        let (level, strategy) = (ConsistencyLevel::EachQuorum, &keyspace.replication);
        let here = &self.context.identity().datacenter;
        metadata
            .topology()
            .replica_ranges(keyspace)
            .iter()
            // With fewer nodes than the replication factor, a quorum may not exist. If all replicas take part, none is
            // left to acknowledge a write that it would lose.
            .filter(|(_, replicas)| !replicas.all().all(|replica| counts(replica.host_id)))
            .try_for_each(|(_, replicas)| {
                WritePlan::new(level, strategy, replicas, here, counts).map(drop)
            })?;
        for (_, replicas) in metadata.ranges_of(table) {
            if let Some(shortfall) = metadata.topology().policy_shortfall(&replicas, counts) {
                return Err(RequestError::Unavailable {
                    level,
                    required: shortfall.required as u32,
                    alive: shortfall.alive as u32,
                    datacenter: shortfall.datacenter.map(str::to_owned),
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestCluster, with_datacenters};
    use futures_util::future::join;
    use quorate_cluster::{Level, SchemaChange, Transformation};
    use quorate_types::{ConsistencyLevel, RequestError};
    use std::time::Duration;

    #[test]
    fn truncate_has_no_effect_if_a_datacenter_is_unreachable_but_not_yet_marked_down() {
        with_datacenters(3, 1, async |cluster| {
            cluster.publish(&cluster.changed(
                "CREATE KEYSPACE ks WITH replication = \
                 {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 1}",
            ));
            cluster.publish(&cluster.changed("CREATE TABLE ks.t (k int PRIMARY KEY)"));
            let epoch = cluster.node(1).context().epoch();
            cluster.silence(4, true);
            let truncated = cluster.execute(1, "TRUNCATE ks.t", ConsistencyLevel::One);
            let error = truncated.await.unwrap_err();
            assert!(matches!(error, RequestError::Unavailable { .. }), "{error}");
            assert_eq!(cluster.node(1).context().epoch(), epoch);
        });
    }

    const INSERT: &str = "INSERT INTO ks.t (k) VALUES (1)";

    fn create_table(cluster: &TestCluster) {
        let mut metadata = cluster.changed(
            "CREATE KEYSPACE ks WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 1}",
        );
        metadata.level = Level::NEWEST;
        cluster.publish(&metadata);
        cluster.publish(&cluster.changed("CREATE TABLE ks.t (k int PRIMARY KEY)"));
    }

    #[test]
    fn prepared_truncation_pauses_writes_until_it_is_cancelled() {
        with_datacenters(3, 1, async |cluster| {
            create_table(cluster);
            let table = cluster.table().id;
            let apply = |change| {
                let next = cluster
                    .node(1)
                    .current_metadata()
                    .apply(&Transformation::Schema(change));
                cluster.publish(&next.unwrap().0);
            };
            apply(SchemaChange::PrepareTruncate { table });
            let prepared = cluster.node(1).context().epoch();
            let paused = cluster
                .execute(4, INSERT, ConsistencyLevel::LocalQuorum)
                .await;
            assert!(
                matches!(paused, Err(RequestError::WriteTimeout { .. })),
                "{paused:?}"
            );

            let finish = |commit| SchemaChange::FinishTruncate {
                table,
                prepared,
                commit,
            };
            let cancel = async {
                cluster.sleep(Duration::from_millis(100)).await;
                apply(finish(false));
            };
            let (written, ()) = join(
                cluster.execute(4, INSERT, ConsistencyLevel::LocalQuorum),
                cancel,
            )
            .await;
            written.unwrap();
            // A coordinator that was merely slow cannot commit any more.
            apply(finish(true));
            assert!(cluster.table().truncated < prepared);
        });
    }
}
