//! Exchanges progress reports with peers and stores theirs, so that a restored or cloned data directory is
//! detected. [`quorate_gossip::Lineage`] has the rule.

use super::Gossiper;
use crate::World;
use crate::context::fence::Cause;
use crate::context::state_files;
use futures_util::future::select;
use quorate_engine::prelude::*;
use quorate_gossip::{Generation, Progress, ProgressExchange};
use quorate_types::HostId;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use uuid::Uuid;

/// The interval at which changed reports are stored. The first report of a run is stored at once.
const PERSIST_INTERVAL: Duration = Duration::from_secs(5);

/// The latest report of each peer.
#[derive(Debug)]
pub(crate) struct PeerProgress {
    reports: Mutex<BTreeMap<HostId, Progress>>,
    new_run: Notify,
}

impl PeerProgress {
    pub(crate) fn load<W: World>(world: &W) -> Self {
        let stored = state_files::PEER_PROGRESS.load(world, |bytes| {
            let reports = bytes.chunks(16 + Progress::BYTES).map(|entry| {
                let (host, progress) = entry.split_first_chunk()?;
                Some((HostId(Uuid::from_bytes(*host)), Progress::decode(progress)?))
            });
            reports.collect::<Option<BTreeMap<_, _>>>()
        });
        Self {
            reports: Mutex::new(stored.ok().flatten().unwrap_or_default()),
            new_run: Notify::new(),
        }
    }

    /// Returns the reports to attach to a gossip message for these nodes.
    pub(crate) fn exchange_for<W: World>(
        &self,
        gossiper: &Gossiper<W>,
        hosts: &[HostId],
    ) -> ProgressExchange {
        let fence = &gossiper.context.fence;
        let is_checked = hosts.iter().all(|host| fence.has_checked(*host));
        let sender = (is_checked && !fence.is_raised()).then(|| Progress {
            incarnation: fence.incarnation,
            generation: gossiper
                .context
                .cluster
                .generation_of(gossiper.context.me())
                .unwrap_or(Generation::NONE),
            log_position: gossiper.context.engine().log_position(),
            epoch: gossiper.context.epoch(),
        });
        let reports = lock(&self.reports);
        let recipients = hosts.iter().map(|host| (*host, reports.get(host).copied()));
        ProgressExchange {
            sender,
            recipients: recipients.collect(),
            conflict: gossiper.conflict_with(hosts),
            is_confirmed: gossiper.context.peek().history.head() != 0
                && gossiper.context.forks.awaited_members().is_empty(),
        }
    }

    /// Handles the reports attached to a gossip message. This must precede the message itself, which can mark
    /// the sender as up.
    pub(crate) fn receive<W: World>(
        &self,
        gossiper: &Arc<Gossiper<W>>,
        from: HostId,
        exchange: Option<&ProgressExchange>,
    ) {
        let Some(exchange) = exchange else {
            // An older release remembers nothing.
            return gossiper.context.fence.mark_checked(from);
        };
        let mut recipients = exchange.recipients.iter();
        let Some((_, remembered)) = recipients.find(|(host, _)| *host == gossiper.context.me())
        else {
            return;
        };
        if remembered.is_some_and(|report| gossiper.context.fence.reveals_loss(report)) {
            gossiper.raise_fence(Cause::LostWrites(format!(
                "the data directory is out of date: node {} has recorded later progress",
                gossiper.context.cluster.named(from)
            )));
        }
        gossiper.context.fence.mark_checked(from);
        // A delayed message from an earlier run must not replace a newer report.
        let generation = gossiper.context.cluster.generation_of(from);
        let Some(report) = exchange
            .sender
            .filter(|report| Some(report.generation) == generation)
        else {
            return;
        };
        let mut reports = lock(&self.reports);
        let known = reports.get(&from).copied();
        if known.is_none_or(|known| known.incarnation != report.incarnation) {
            self.new_run.notify_one();
        } else if known.is_some_and(|known| !report.covers(known)) {
            return;
        }
        reports.insert(from, report);
    }

    /// Stores the reports whenever they have changed, until the node stops.
    pub(crate) async fn persist_periodically<W: World>(gossiper: Arc<Gossiper<W>>) {
        let progress = gossiper.peer_progress();
        let mut stored = Vec::new();
        loop {
            let (new_run, interval) = (
                progress.new_run.notified(),
                gossiper.context.world.sleep(PERSIST_INTERVAL),
            );
            select(pin!(new_run), pin!(interval)).await;
            let current = progress.encode(&gossiper);
            if current != stored && Self::persist(&gossiper, current.clone()).await {
                stored = current;
            }
        }
    }

    /// Stores the reports before a clean stop.
    pub(crate) async fn close<W: World>(&self, gossiper: &Gossiper<W>) {
        Self::persist(gossiper, self.encode(gossiper)).await;
    }

    async fn persist<W: World>(gossiper: &Gossiper<W>, encoded: Vec<u8>) -> bool {
        let written = gossiper
            .context
            .world
            .persist_blob(state_files::PEER_PROGRESS.name, encoded.into())
            .await;
        if let Err(error) = &written {
            tracing::warn!(
                error = error.to_string(),
                "failed to store the peers' progress; a restored peer may go undetected"
            );
        }
        written.is_ok()
    }

    fn encode<W: World>(&self, gossiper: &Gossiper<W>) -> Vec<u8> {
        let reports = lock(&self.reports);
        let members = reports
            .iter()
            .filter(|(host, _)| !gossiper.context.cluster.has_left(**host));
        let entries = members
            .flat_map(|(host, report)| host.0.into_bytes().into_iter().chain(report.encode()));
        entries.collect()
    }
}
