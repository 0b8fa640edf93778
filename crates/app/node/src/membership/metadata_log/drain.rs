//! Drains the transactions on some tables before an entry that could split them. `quorate_cluster` has the steps.

use super::{CommitError, MetadataService};
use crate::World;
use crate::context::NodeContext;
use futures_util::future::{Either, join, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use quorate_cluster::{Change, DrainChange, DrainStep, Metadata, Refused, Transformation};
use quorate_data::paxos_state::Message;
use quorate_engine::DiskAdmission;
use quorate_engine::prelude::*;
use quorate_types::sync::lock;
use quorate_types::{
    ConsistencyLevel, Deadline, Epoch, HostId, ProtocolBug, RequestError, TableId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

/// The longest time for which an entry waits for its tables to be drained.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which a drain is cancelled although its owner replies, because that cannot commit entries.
const ABANDONED: Duration = Duration::from_secs(10);
/// The longest time for which a snapshot waits for the flushes that precede its drain.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
const FLUSHES_AT_ONCE: usize = 8;
/// The timeout of one round of questions, and the pause between rounds.
const ROUND: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(20);
/// The time for which the other nodes can object after majorities have confirmed.
const OBJECTION_TIME: Duration = Duration::from_millis(100);

/// The reason why the transactions on a table were not drained.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DrainError {
    /// Too few replicas of a table are up.
    #[error(
        "the change must wait for the unfinished transactions on a table, which needs a majority of the replicas of \
         their partitions; nothing was changed, so start the nodes that are down and retry ({0})"
    )]
    NoMajority(RequestError),
    /// The replicas of a table are up, but its transactions have not ended in time.
    #[error(
        "the change must wait for the unfinished transactions on a table, and they did not end in time; nothing was \
         changed, so check system_views.transaction_locks and `quorate admin doctor`, and retry"
    )]
    TimedOut,
}

type Committed = Result<(Change, Arc<Metadata>), CommitError>;

/// The drains that tasks of this process are running. An ID is unset until the drain's first entry is committed.
#[derive(Debug, Default)]
pub(super) struct OwnDrains(Mutex<Vec<Weak<OnceLock<Epoch>>>>);

impl OwnDrains {
    /// Registers a drain for as long as the result exists.
    fn begin(&self) -> Arc<OnceLock<Epoch>> {
        let id = Arc::default();
        let mut drains = lock(&self.0);
        drains.retain(|other| other.strong_count() > 0);
        drains.push(Arc::downgrade(&id));
        id
    }

    fn may_include(&self, id: Epoch) -> bool {
        lock(&self.0)
            .iter()
            .filter_map(Weak::upgrade)
            .any(|own| own.get().is_none_or(|own| *own == id))
    }
}

/// Drains `tables`, and commits the transformation that has needed it.
pub(super) async fn commit_after_drain<W: World>(
    service: &Arc<MetadataService<W>>,
    mut tables: BTreeSet<TableId>,
    transformation: Transformation,
) -> Committed {
    let context = &service.context;
    // Without majorities, tables would be flushed and transactions paused in vain.
    let check_liveness = |tables: &BTreeSet<TableId>| {
        check_majorities(
            &context.current_metadata(),
            tables,
            context.liveness_check(),
        )
    };
    if matches!(transformation, Transformation::Backup(_)) {
        check_liveness(&tables)?;
        flush_before_snapshot(context, &tables, &transformation).await;
    }
    let deadline = Deadline(context.now().after(TIMEOUT));
    loop {
        check_liveness(&tables)?;
        let registration = service.own_drains.begin();
        let start = Transformation::Drain(DrainChange::Start {
            tables: tables.clone(),
            owner: context.me(),
        });
        let (Change::Drain(id), _) = service.propose_once_confirmed(start).await? else {
            return Err(CommitError::Overtaken);
        };
        registration.get_or_init(|| id);
        let drain = Drain {
            service,
            id,
            tables: &tables,
        };
        let committed = match drain.confirm(deadline).await {
            Ok(()) => service.propose_once_confirmed(transformation.clone()).await,
            Err(error) => Err(error),
        };
        if context
            .current_metadata()
            .transactions
            .drains
            .contains_key(&id)
        {
            cancel(service, id).await;
        }
        match committed {
            Err(CommitError::Refused(Refused::NeedsDrain(needed)))
                if !deadline.has_passed(context.now()) =>
            {
                tables = needed;
            }
            Err(CommitError::Drain(DrainError::TimedOut))
                if !deadline.has_passed(context.now()) => {}
            committed => return committed,
        }
    }
}

/// A drain that this node has started.
struct Drain<'d, W: World> {
    service: &'d Arc<MetadataService<W>>,
    id: Epoch,
    tables: &'d BTreeSet<TableId>,
}

impl<W: World> Drain<'_, W> {
    /// Takes the drain to its last step (**TD1**).
    async fn confirm(&self, deadline: Deadline) -> Result<(), CommitError> {
        // A lock that only a minority has accepted would be completed by the next round, and fail the frozen check.
        self.wait_until_clear(deadline, ROUND).await?;
        self.advance(DrainStep::Frozen).await?;
        // A frozen table resolves nothing, so a marker that remains needs a new drain.
        self.wait_until_clear(
            Deadline(self.service.context.now().after(ROUND)),
            Duration::ZERO,
        )
        .await?;
        self.advance(DrainStep::Confirmed).await
    }

    async fn advance(&self, step: DrainStep) -> Result<(), CommitError> {
        let change = Transformation::Drain(DrainChange::Advance {
            drain: self.id,
            step,
        });
        self.service.propose_once_confirmed(change).await.map(drop)
    }

    /// Waits until a majority of every range's replicas has the current epoch, and no lock or commit record. For
    /// `minority_time`, also waits for the other nodes that report one.
    async fn wait_until_clear(
        &self,
        deadline: Deadline,
        minority_time: Duration,
    ) -> Result<(), CommitError> {
        let context = &self.service.context;
        let started_at = context.now();
        loop {
            let metadata = context.current_metadata();
            let (tables, layout) = (
                self.tables.iter().copied().collect::<Vec<_>>(),
                metadata.layout.changed,
            );
            let is_clear = is_drained(context, &tables, layout);
            let question = Message::IsDrained {
                tables,
                epoch: metadata.epoch,
                layout,
            };
            let heeds_minority = context.now().since(started_at) < minority_time;
            if majorities_confirm(
                context,
                &metadata,
                self.tables,
                &question,
                ROUND,
                is_clear,
                heeds_minority,
            )
            .await
            {
                return Ok(());
            }
            if deadline.has_passed(context.now()) {
                check_majorities(&metadata, self.tables, context.liveness_check())?;
                return Err(CommitError::Drain(DrainError::TimedOut));
            }
            context.world.sleep(PAUSE).await;
        }
    }
}

/// Sends a message to all live peers. Returns whether a majority of every range's replicas replies `true` in time.
/// With `heeds_minority`, no healthy node may reply `false` either.
async fn majorities_confirm<W: World>(
    context: &Arc<NodeContext<W>>,
    metadata: &Metadata,
    tables: &BTreeSet<TableId>,
    question: &Message,
    timeout: Duration,
    own_verdict: bool,
    heeds_minority: bool,
) -> bool {
    let until = Deadline(context.now().after(timeout));
    let mut replies: FuturesUnordered<_> = metadata
        .present_nodes()
        .map(|node| node.host_id)
        .filter(|host| *host != context.me() && context.is_peer_up(*host))
        .map(|host| {
            let verdict = context.calls.ask_verdict(host, question, until);
            async move { (host, verdict.await.ok()) }
        })
        .collect();
    let objects = |(host, verdict): (HostId, Option<bool>)| {
        heeds_minority && verdict == Some(false) && !context.health.is_impaired(host)
    };
    let mut has_objection = objects((context.me(), Some(own_verdict)));
    let mut confirmed = BTreeSet::from_iter(own_verdict.then(|| context.me()));
    while check_majorities(metadata, tables, |host| confirmed.contains(&host)).is_err() {
        match replies.next().await {
            Some((host, Some(true))) => confirmed.extend([host]),
            Some(reply) => has_objection |= objects(reply),
            None => return false,
        }
    }
    if heeds_minority {
        let mut late = pin!(context.world.sleep(OBJECTION_TIME));
        while !has_objection
            && let Either::Left((Some(reply), _)) = select(replies.next(), &mut late).await
        {
            has_objection = objects(reply);
        }
    }
    !has_objection
}

/// Flushes the tables of the snapshot that `transformation` takes. Transactions stay paused until it is exported, which
/// would otherwise include writing all memtables.
async fn flush_before_snapshot<W: World>(
    context: &Arc<NodeContext<W>>,
    drained: &BTreeSet<TableId>,
    transformation: &Transformation,
) {
    let metadata = context.current_metadata();
    let Ok((next, _)) = metadata.preview(transformation) else {
        return;
    };
    let Some(snapshot) = next.backups.snapshots.get(&next.epoch) else {
        return;
    };
    let tables: Vec<TableId> = snapshot.tables.iter().map(|table| table.id).collect();
    let request = Message::Flush(tables.clone());
    let flushed = join(
        majorities_confirm(
            context,
            &metadata,
            drained,
            &request,
            FLUSH_TIMEOUT,
            true,
            false,
        ),
        flush(context, tables),
    );
    select(pin!(flushed), pin!(context.world.sleep(FLUSH_TIMEOUT))).await;
}

/// Flushes tables on this node, unless its disk is nearly full.
pub(crate) async fn flush<W: World>(context: &NodeContext<W>, tables: Vec<TableId>) {
    let engine = context.engine();
    let flushes = stream::iter(tables).for_each_concurrent(FLUSHES_AT_ONCE, |table| async move {
        if engine.disk_admission() == DiskAdmission::Everything {
            // The export flushes again, and reports a failure.
            drop(engine.flush(Some(table)).await);
        }
    });
    flushes.await;
}

/// Returns whether this node has frozen tables for its next entry.
pub(super) fn has_confirmed_drain<W: World>(context: &NodeContext<W>) -> bool {
    let metadata = context.current_metadata();
    let mut drains = metadata.transactions.drains.values();
    drains.any(|drain| drain.owner == context.me() && drain.step == DrainStep::Confirmed)
}

fn check_majorities(
    metadata: &Metadata,
    tables: &BTreeSet<TableId>,
    counts: impl Fn(HostId) -> bool,
) -> Result<(), CommitError> {
    match metadata.topology().lacking_majority(tables, counts) {
        None => Ok(()),
        Some((required, alive)) => Err(CommitError::Drain(DrainError::NoMajority(
            RequestError::Unavailable {
                level: ConsistencyLevel::Serial,
                required,
                alive,
                datacenter: None,
            },
        ))),
    }
}

/// Returns whether this node has no lock or commit record in these tables, under the placement of epoch `layout`.
pub(crate) fn is_drained<W: World>(
    context: &NodeContext<W>,
    tables: &[TableId],
    layout: Epoch,
) -> bool {
    let is_clear = context.markers.are_clear(tables) || ProtocolBug::SkipDrain.is_injected();
    is_clear
        && context.peek().layout.changed == layout
        && !tables.iter().any(|table| {
            context.fence.covers(*table) || context.cluster.is_behind(context.me(), *table)
        })
}

async fn cancel<W: World>(service: &Arc<MetadataService<W>>, drain: Epoch) {
    let change = Transformation::Drain(DrainChange::Cancel { drain });
    if let Err(error) = service.propose_once_confirmed(change).await {
        tracing::warn!(%drain, %error, "cannot end a pause of transactions yet; will retry");
    }
}

/// Returns whether a node replies at all. A wrong guess only makes it start its drain again.
async fn replies<W: World>(context: &Arc<NodeContext<W>>, host: HostId) -> bool {
    let question = Message::IsDrained {
        tables: Vec::new(),
        epoch: Epoch::NONE,
        layout: Epoch::NONE,
    };
    let until = Deadline(context.now().after(ROUND));
    host == context.me()
        || context
            .calls
            .ask_verdict(host, &question, until)
            .await
            .is_ok()
}

/// Cancels the drains whose owners have failed or restarted. Runs forever.
pub(crate) async fn cancel_abandoned_drains<W: World>(service: Arc<MetadataService<W>>) {
    let context = &service.context;
    let (mut seen, mut first_seen) = (0, BTreeMap::new());
    loop {
        let metadata = context.current_metadata();
        let drains = &metadata.transactions.drains;
        first_seen.retain(|id, _| drains.contains_key(id));
        if drains.is_empty() {
            seen = context.changes.after(seen).await;
            continue;
        }
        for (id, drain) in drains {
            let since = *first_seen.entry(*id).or_insert_with(|| context.now());
            let age = context.now().since(since);
            let is_orphan = drain.owner == context.me() && !service.own_drains.may_include(*id);
            if is_orphan || age >= ABANDONED || age >= ROUND && !replies(context, drain.owner).await
            {
                cancel(&service, *id).await;
            }
        }
        context.world.sleep(ROUND).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_nodes;

    #[test]
    fn minority_that_is_not_drained_objects_unless_it_is_silent() {
        with_nodes(3, async |cluster| {
            let (table, node) = (cluster.create_table(3, 86_400).id, cluster.node(1));
            let (metadata, tables) = (node.current_metadata(), BTreeSet::from([table]));
            let question = Message::IsDrained {
                tables: vec![table],
                epoch: metadata.epoch,
                layout: metadata.layout.changed,
            };
            let confirms = |heeds_minority| {
                majorities_confirm(
                    node.context(),
                    &metadata,
                    &tables,
                    &question,
                    ROUND,
                    true,
                    heeds_minority,
                )
            };
            cluster.node(2).context().markers.set_complete(true);
            cluster.node(3).context().markers.set_complete(false);
            assert!(confirms(false).await);
            assert!(!confirms(true).await);
            cluster.silence(3, true);
            assert!(confirms(true).await);
        });
    }
}
