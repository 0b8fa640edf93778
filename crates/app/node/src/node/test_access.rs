//! Gives unit tests access to the services of a node.

use crate::context::NodeContext;
use crate::coordinator::batch_log::BatchReplayer;
use crate::coordinator::hint_dispatcher::HintDispatcher;
use crate::coordinator::hints::HintStore;
use crate::coordinator::read_path::Reader;
use crate::coordinator::write_path::Writer;
use crate::membership::departure::DepartureTracker;
use crate::membership::gossip::Gossiper;
use crate::node::startup::Startup;
use crate::replica::LocalReplica;
use crate::services::barriers::BarrierService;
use crate::services::counters::CounterService;
use crate::services::feed::FeedService;
use crate::services::lwt::LwtService;
use crate::services::recovery::RecoveryService;
use crate::services::repair::session::RangeComparer;
use crate::services::request_monitor::RequestMonitor;
use crate::services::views::ViewService;
use crate::{Node, World};
use quorate_types::{HostId, Monotonic};
use std::sync::Arc;

impl<W: World> Node<W> {
    pub(crate) fn context(&self) -> &Arc<NodeContext<W>> {
        &self.0.context
    }

    pub(crate) fn departure_tracker(&self) -> &Arc<DepartureTracker<W>> {
        &self.0.base.departure_tracker
    }

    pub(crate) fn gossiper(&self) -> &Arc<Gossiper<W>> {
        &self.0.base.gossiper
    }

    pub(crate) fn replica(&self) -> &Arc<LocalReplica<W>> {
        &self.0.base.replica
    }

    pub(crate) fn hint_store(&self) -> &Arc<HintStore<W>> {
        &self.0.base.hint_store
    }

    pub(crate) fn writer(&self) -> &Arc<Writer<W>> {
        &self.0.data.writer
    }

    pub(crate) fn hint_dispatcher(&self) -> &Arc<HintDispatcher<W>> {
        &self.0.data.hint_dispatcher
    }

    pub(crate) fn batch_replayer(&self) -> &Arc<BatchReplayer<W>> {
        &self.0.data.batch_replayer
    }

    pub(crate) fn reader(&self) -> &Arc<Reader<W>> {
        &self.0.data.reader
    }

    pub(crate) fn lwt(&self) -> &Arc<LwtService<W>> {
        &self.0.data.lwt
    }

    pub(crate) fn counter_service(&self) -> &Arc<CounterService<W>> {
        &self.0.data.counter_service
    }

    pub(crate) fn feeds(&self) -> &Arc<FeedService<W>> {
        &self.0.data.feeds
    }

    pub(crate) fn views(&self) -> &Arc<ViewService<W>> {
        &self.0.data.views
    }

    pub(crate) fn comparer(&self) -> &Arc<RangeComparer<W>> {
        &self.0.data.comparer
    }

    pub(crate) fn barriers(&self) -> &Arc<BarrierService<W>> {
        &self.0.data.barriers
    }

    pub(crate) fn recovery(&self) -> &Arc<RecoveryService<W>> {
        &self.0.data.recovery
    }

    pub(crate) fn request_monitor(&self) -> &Arc<RequestMonitor<W>> {
        self.0.executor.monitor()
    }

    pub(crate) fn startup(&self) -> &Startup<W> {
        &self.0.startup
    }

    pub(crate) fn me(&self) -> HostId {
        self.0.context.me()
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.0.context.now()
    }
}
