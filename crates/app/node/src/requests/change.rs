//! Changing what tables there are, and emptying them. (Roles: `access.rs`.)

use super::Request;
use crate::Node;
use crate::World;
use crate::access::authored;
use crate::metadata_log::CommitError;
use crate::world::random_bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_cluster::Change;
use quorate_cluster::Metadata;
use quorate_cluster::RoutineKind;
use quorate_cluster::RoutineName;
use quorate_cluster::TableSchema;
use quorate_cluster::Transformation;
use quorate_coordinator::write::WritePlan;
use quorate_internode::PeerRequest;
use quorate_query::SchemaPlan;
use quorate_request::Outcome;
use quorate_request::Response;
use quorate_request::SchemaChange;
use quorate_request::SchemaChangeKind;
use quorate_request::SchemaTarget;
use quorate_types::ConsistencyLevel;
use quorate_types::Deadline;
use quorate_types::HostId;
use quorate_types::RequestError;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long nodes are asked at once whether they have truncated a table.
const TRUNCATE_ROUND: Duration = Duration::from_secs(1);
const TRUNCATE_PAUSE: Duration = Duration::from_millis(50);

impl<W: World> Node<W> {
    /// CREATE, ALTER, DROP of keyspaces and tables: an entry of the metadata log.
    pub(super) async fn change_schema(
        &self,
        request: &Request<'_>,
        plan: &SchemaPlan,
    ) -> Result<Response, RequestError> {
        self.check_routine(request, plan).await?;
        let id = uuid::Builder::from_random_bytes(random_bytes(self.world())).into_uuid();
        let transformation = plan.transformation(id, self.world().unix_micros());
        let moves_rows = matches!(
            &transformation,
            Transformation::Schema(quorate_cluster::SchemaChange::AlterKeyspace {
                replication: Some(_),
                ..
            })
        );
        if moves_rows {
            self.check_replication(&transformation)?;
        }
        let (change, metadata) = self
            .commit(authored(request.options, transformation))
            .await?;
        let mut warnings = metadata.warnings(&change);
        warnings.extend(plan.warning().map(str::to_owned));
        let outcome = match schema_change(&change) {
            None => Outcome::Void,
            Some((change, keyspace, target)) => {
                let epoch = metadata.epoch;
                Outcome::SchemaChange(SchemaChange {
                    change,
                    keyspace: keyspace.to_owned(),
                    target,
                    epoch,
                })
            }
        };
        Ok(Response {
            warnings,
            ..Response::from(outcome)
        })
    }

    /// TRUNCATE: an entry of the metadata log. A replica forgets the rows before it takes the entry into use, and refuses what was
    /// planned earlier from then on. So the answer waits for a majority of the replicas of every range.
    pub(super) async fn truncate(&self, table: &Arc<TableSchema>) -> Result<(), RequestError> {
        let deadline = Deadline(self.now().after(self.config().truncate_timeout));
        self.check_majorities(&self.current_metadata(), table, &self.who_is_up())?;
        self.probe_majorities(table, deadline).await?;
        let truncation = quorate_cluster::SchemaChange::Truncate { table: table.id };
        let committed = self.commit(Transformation::Schema(truncation)).await;
        let (_, metadata) = committed.map_err(|error| match error {
            CommitError::Refused(_) => error.into(),
            unknown => {
                RequestError::Truncate(format!("{unknown}; the table may still be truncated"))
            }
        })?;
        loop {
            let hosts = metadata.present_nodes().map(|node| node.host_id);
            let until = Deadline(self.now().after(TRUNCATE_ROUND).min(deadline.0));
            let done = self.who_knows(metadata.epoch, hosts, until).await;
            let has_done = |host| done.contains(&host);
            if self.check_majorities(&metadata, table, &has_done).is_ok() {
                return Ok(());
            }
            if deadline.has_passed(self.now()) {
                return Err(RequestError::Truncate(
                    "the truncation is committed, but too few replicas confirmed it in time; the \
                     others will apply it before they serve the table again"
                        .to_owned(),
                ));
            }
            self.world().sleep(TRUNCATE_PAUSE).await;
        }
    }

    /// Requires a reply from a majority of every range's replicas in each datacenter. A committed TRUNCATE cannot
    /// be undone, and the failure detector needs many seconds to notice that a datacenter is cut off.
    async fn probe_majorities(
        &self,
        table: &TableSchema,
        deadline: Deadline,
    ) -> Result<(), RequestError> {
        let metadata = self.current_metadata();
        let probe = PeerRequest::Metadata(quorate_paxos::Request::Fetch {
            after: metadata.epoch,
            count_max: 1,
        });
        // Leave half of the time for the truncation itself.
        let deadline = Deadline(self.now().after(deadline.remaining(self.now()) / 2));
        let peers = metadata.present_nodes().map(|node| node.host_id);
        let peers = peers.filter(|host| *host != self.me() && self.is_peer_up(*host));
        let mut replies: FuturesUnordered<_> = peers
            .map(|host| {
                let reply = self.ask_peer(host, probe.clone(), deadline);
                async move { reply.await.ok().map(|_| host) }
            })
            .collect();
        let mut reached = BTreeSet::from([self.me()]);
        while let Err(error) =
            self.check_majorities(&metadata, table, &|host| reached.contains(&host))
        {
            reached.extend(replies.next().await.ok_or(error)?);
        }
        Ok(())
    }

    /// Whether these nodes are a majority of the replicas of every range, in each datacenter: one that knew nothing of it would
    /// acknowledge writes at LOCAL_QUORUM, and forget them later.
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
        let here = &self.identity().datacenter;
        metadata
            .replica_ranges(keyspace)
            .iter()
            .try_for_each(|(_, replicas)| {
                WritePlan::new(level, strategy, replicas, here, counts).map(drop)
            })
    }
}

/// What clients are told of a change.
fn schema_change(change: &Change) -> Option<(SchemaChangeKind, &str, SchemaTarget)> {
    use SchemaChangeKind::Created;
    use SchemaChangeKind::Dropped;
    use SchemaChangeKind::Updated;
    let table = |name: &String| SchemaTarget::Table(name.clone());
    let user_type = |name: &String| SchemaTarget::Type(name.clone());
    let routine =
        |kind: &RoutineKind, name: &RoutineName| SchemaTarget::Routine(*kind, name.clone());
    Some(match change {
        // Nothing that drivers keep has changed with a table's rows.
        Change::None
        | Change::Nodes
        | Change::Roles
        | Change::TableTruncated { .. }
        | Change::ViewBuilt => {
            return None;
        }
        Change::KeyspaceCreated(name) => (Created, name, SchemaTarget::Keyspace),
        Change::KeyspaceAltered(name) => (Updated, name, SchemaTarget::Keyspace),
        Change::KeyspaceDropped { name, .. } => (Dropped, name, SchemaTarget::Keyspace),
        Change::TableCreated { keyspace, name, .. } => (Created, keyspace, table(name)),
        Change::TableAltered { keyspace, name, .. } => (Updated, keyspace, table(name)),
        Change::TableDropped { keyspace, name, .. } => (Dropped, keyspace, table(name)),
        Change::RoutineCreated(kind, name) => (Created, &name.keyspace, routine(kind, name)),
        Change::RoutineReplaced(kind, name) => (Updated, &name.keyspace, routine(kind, name)),
        Change::RoutineDropped(kind, name) => (Dropped, &name.keyspace, routine(kind, name)),
        Change::TypeCreated { keyspace, name } => (Created, keyspace, user_type(name)),
        Change::TypeAltered { keyspace, name } => (Updated, keyspace, user_type(name)),
        Change::TypeDropped { keyspace, name } => (Dropped, keyspace, user_type(name)),
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::with_datacenters;
    use quorate_types::ConsistencyLevel;
    use quorate_types::RequestError;

    #[test]
    fn truncate_has_no_effect_if_a_datacenter_is_unreachable_but_not_yet_marked_down() {
        with_datacenters(3, 1, async |town| {
            town.tell(&town.changed(
                "CREATE KEYSPACE ks WITH replication = \
                 {'class': 'NetworkTopologyStrategy', 'dc1': 3, 'dc2': 1}",
            ));
            town.tell(&town.changed("CREATE TABLE ks.t (k int PRIMARY KEY)"));
            let epoch = town.node(1).epoch();
            town.silence(4, true);
            let truncated = town.execute(1, "TRUNCATE ks.t", ConsistencyLevel::One);
            let error = truncated.await.unwrap_err();
            assert!(matches!(error, RequestError::Unavailable { .. }), "{error}");
            assert_eq!(town.node(1).epoch(), epoch);
        });
    }
}
