//! Builds a view by writing the entries for the existing rows of its base table.
//!
//! ```text
//!   the replicas know the view and have applied earlier writes ──▶ read their rows, in ring order
//!     ──▶ write the entries to them ──▶ periodically record the token reached in the metadata log
//! ```
//!
//! The first live node performs the build. A successor continues from the recorded token, and two concurrent builders
//! are harmless. The build may leave out a minority of the replicas. The entry that records its progress then marks them
//! as behind, and they add their own rows later (`catch_up.rs`).

use super::ViewService;
use super::backfill::{Cursor, replicas_of};
use super::read::dropped;
use crate::World;
use futures_util::future::select;
use quorate_cluster::{
    BehindReason, Level, Metadata, NodeState, TableSchema, Transformation, ViewChange,
};
use quorate_query::view::ViewMapping;
use quorate_types::{Epoch, HostId, RequestError, TableId, Token};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The pause before an interrupted build continues.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The interval at which the progress of a build is committed.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// The time without progress after which one more node builds, in case the earlier ones cannot reach a majority.
const TAKEOVER_DELAY: Duration = Duration::from_secs(30);

/// The exact position of a build, which its node keeps in memory across interruptions.
#[derive(Debug)]
struct Progress {
    /// The epoch that created the view. Table ids can be reused.
    created: Epoch,
    /// The nodes that the pages since the last recorded token have left out.
    absent: BTreeSet<HostId>,
    cursor: Cursor,
}

impl<W: World> ViewService<W> {
    /// Builds unbuilt views whenever it is this node's turn, until it stops.
    pub(crate) async fn build_views(self: Arc<Self>) {
        let mut progress = None;
        let (mut last_state, mut advanced) = (Vec::new(), self.context.now());
        while !self.context.requests.is_stopping() {
            let seen = self.context.changes.last();
            let metadata = self.context.current_metadata();
            let unbuilt = metadata
                .keyspaces
                .directory()
                .views()
                .filter(|(_, of)| of.unbuilt().is_some());
            let (unbuilt, state): (Vec<_>, Vec<_>) = unbuilt
                .map(|(table, of)| (Arc::clone(table), (of.created, of.built_through)))
                .unzip();
            if state != last_state {
                (last_state, advanced) = (state, self.context.now());
            }
            if unbuilt.is_empty() {
                self.context.changes.after(seen).await;
                continue;
            }
            let stalled_for = self.context.now().since(advanced);
            for table in unbuilt
                .iter()
                .filter(|_| self.builds(&metadata, stalled_for))
            {
                let view = table.full_name();
                match self.build(table.id, &mut progress).await {
                    Ok(true) => tracing::info!(view, "finished building a materialized view"),
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(view, %error, "failed to continue building a materialized view; will retry");
                    }
                }
            }
            let pause = pin!(self.context.world.sleep(RETRY_PAUSE));
            select(pin!(self.context.changes.after(seen)), pause).await;
        }
    }

    fn builds(&self, metadata: &Metadata, stalled_for: Duration) -> bool {
        let context = &self.context;
        let builders = stalled_for.as_secs() / TAKEOVER_DELAY.as_secs();
        let normal = || {
            let nodes = metadata.present_nodes();
            let nodes = nodes.filter(|one| one.state == NodeState::Normal);
            nodes.map(|one| one.host_id)
        };
        context.peers.leads_jobs(metadata, normal())
            || normal()
                .filter(|host| context.is_peer_up(*host) && !context.silence.is_hung(*host))
                .take(builders as usize)
                .any(|host| host == context.me())
    }

    /// Returns the nodes that a build leaves out now, or the reason why it cannot continue without them.
    pub(super) fn left_out(
        &self,
        metadata: &Metadata,
        view: TableId,
        base: &TableSchema,
    ) -> Result<BTreeSet<HostId>, String> {
        let absent = self.absent_replicas(metadata, base);
        if let Err(needed) = metadata
            .catch_up
            .check_majority(metadata.topology(), view, &absent)
        {
            let refused = metadata
                .nodes
                .lacks_majority(BehindReason::ViewBuild, &needed);
            return Err(refused.to_string());
        }
        if !absent.is_empty() && metadata.level < Level::CATCH_UP {
            return Err(format!(
                "until the upgrade is finalized, the view build needs every replica; start {}",
                self.context.cluster.list_nodes(&Vec::from_iter(absent))
            ));
        }
        Ok(absent)
    }

    /// Continues a build. Returns `false` if it has stopped in order to include or leave out other nodes.
    async fn build(
        &self,
        view: TableId,
        progress: &mut Option<Progress>,
    ) -> Result<bool, RequestError> {
        let metadata = self.context.current_metadata();
        let mapping = ViewMapping::of(&metadata, view).ok_or_else(dropped)?;
        let Some(left) = mapping.view().unbuilt() else {
            return Ok(true);
        };
        let (base, created) = (mapping.base(), mapping.view().created);
        // Without a majority, try all replicas, because one that is only slow or impaired may still answer.
        let absent_now = || {
            let current = self.context.current_metadata();
            self.left_out(&current, view, base).unwrap_or_default()
        };
        let absent = absent_now();
        let present = replicas_of(&metadata, base)
            .difference(&absent)
            .copied()
            .collect();
        self.drain_replicas(&metadata, present).await?;
        // Unrecorded pages count only if the next record names every node that they have left out.
        let resumed = progress.take().filter(|earlier| {
            earlier.created == created
                && earlier.absent.is_subset(&absent)
                && earlier.cursor.left.start() >= left.start()
        });
        let progress = progress.insert(Progress {
            created,
            absent: absent.clone(),
            cursor: resumed.map_or(Cursor::at_start_of(left), |earlier| earlier.cursor),
        });
        let mut noted = self.context.now();
        while let Some(next) = self.backfill_page(view, &progress.cursor, &absent).await? {
            let through = next.left.start();
            progress.cursor = next;
            if self.context.now().since(noted) >= NOTE_INTERVAL && through > left.start() {
                self.note_progress((view, created), Token::new(through), &absent)
                    .await?;
                noted = self.context.now();
                if absent_now() != absent {
                    return Ok(false);
                }
            }
        }
        self.note_progress((view, created), Token::MAX, &absent)
            .await?;
        Ok(true)
    }

    async fn note_progress(
        &self,
        (view, created): (TableId, Epoch),
        through: Token,
        absent: &BTreeSet<HostId>,
    ) -> Result<(), RequestError> {
        let change = if absent.is_empty() {
            ViewChange::Built {
                view,
                created,
                through,
            }
        } else {
            ViewChange::BuiltWithout {
                view,
                created,
                through,
                absent: absent.clone(),
            }
        };
        let committed = self.metadata_service.commit(Transformation::View(change));
        committed.await?;
        Ok(())
    }
}
