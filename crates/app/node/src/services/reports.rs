//! Builds this node's contribution to reports. `admin/reports.rs` collects the contributions of all nodes.
//!
//! A report has a *common part*, which any node can compute from the metadata and from gossip, and one *own part*
//! from each node.

mod activity;
mod availability;
pub(crate) mod blocking;
mod cluster;
mod history;
pub(crate) mod keys;
mod links;
mod locks;
mod logs;
mod nodes;
mod process;
mod sampling;
mod schema;
pub(crate) mod stored;
mod tables;
pub(crate) mod tasks;
pub(crate) mod watch;

pub use process::{ProcessSample, ProcessSource};

use crate::World;
use crate::context::NodeContext;
use crate::membership::readiness::ReadinessProbe;
use crate::services::backup::{BackupService, JobStatus};
use crate::services::feed::FeedService;
use crate::services::repair::RepairService;
use crate::services::request_monitor::RequestMonitor;
use blocking::BlockingQueue;
use quorate_cluster::Login;
use quorate_diagnostics::history::HistoryCopies;
use quorate_diagnostics::{PartRequest, Report, ReportQuery, Section, SettingValues};
use quorate_types::{HostId, Monotonic, RequestError};
use sampling::Sampled;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use watch::Watched;

/// The time after which a report does without a silent peer, or without the progress of a job.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_millis(500);

/// Builds this node's parts of reports, and keeps the samples that they need.
pub(crate) struct LocalReporter<W: World> {
    context: Arc<NodeContext<W>>,
    readiness_probe: Arc<ReadinessProbe<W>>,
    repairer: Arc<RepairService<W>>,
    backups: Arc<BackupService<W>>,
    feeds: Arc<FeedService<W>>,
    request_monitor: Arc<RequestMonitor<W>>,
    process: OnceLock<Arc<dyn ProcessSource>>,
    opened: Monotonic,
    sampled: Mutex<Sampled>,
    watched: Mutex<Watched>,
    history_copies: Mutex<HistoryCopies>,
    /// Separate from the queues of the report service, so that clients cannot delay operators.
    virtual_tables: BlockingQueue,
}

impl<W: World> LocalReporter<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        readiness_probe: &Arc<ReadinessProbe<W>>,
        repairer: &Arc<RepairService<W>>,
        backups: &Arc<BackupService<W>>,
        feeds: &Arc<FeedService<W>>,
        request_monitor: &Arc<RequestMonitor<W>>,
    ) -> Arc<Self> {
        let opened = context.now();
        Arc::new(Self {
            context: context.clone(),
            readiness_probe: readiness_probe.clone(),
            repairer: repairer.clone(),
            backups: backups.clone(),
            feeds: feeds.clone(),
            request_monitor: request_monitor.clone(),
            process: OnceLock::new(),
            opened,
            sampled: Mutex::new(Sampled::new(opened)),
            watched: Mutex::default(),
            history_copies: Mutex::default(),
            virtual_tables: BlockingQueue::default(),
        })
    }

    /// Sets the source of the process's measurements, which are zero without one.
    pub(crate) fn set_process(&self, process: Arc<dyn ProcessSource>) {
        self.process.get_or_init(|| process);
    }

    /// Returns the report of this node for a virtual table, with only the keys that `viewer` may see.
    pub(crate) async fn for_viewer(
        self: &Arc<Self>,
        sections: &[Section],
        viewer: Option<&Login>,
    ) -> Result<Report, RequestError> {
        let request = PartRequest {
            query: ReportQuery::local(sections),
            nodes: 1,
            now_millis: self.context.clock.unix_millis(),
            copy_of: None,
        };
        let jobs = self.running_jobs(&request.query).await;
        let (reporter, viewer) = (self.clone(), viewer.cloned());
        let build = move || {
            let mut report = reporter.common_part(&request.query, &jobs, &reporter.silent_nodes());
            report.append(reporter.own_part(&request));
            report.consolidate();
            report.keep_top(request.entries_max());
            keys::hide_keys(
                &mut report,
                &reporter.context.current_metadata(),
                viewer.as_ref(),
            );
            report
        };
        let timeout = self.context.world.sleep(self.context.config.range_timeout);
        self.virtual_tables.run_until(timeout, build).await
    }

    /// Returns a report of this node without any section.
    pub(crate) fn empty_report(&self) -> Report {
        Report {
            node: self.shown_address(self.context.me()),
            collected_millis: self.context.clock.wall_millis(),
            ..Report::default()
        }
    }

    /// Returns the progress of the running jobs, if the query lists tasks.
    pub(crate) async fn running_jobs(&self, query: &ReportQuery) -> Vec<JobStatus> {
        if !query.sections.contains(&Section::Tasks) {
            return Vec::new();
        }
        let metadata = self.context.current_metadata();
        self.backups
            .status
            .running_jobs_within(&metadata, PEER_TIMEOUT)
            .await
    }

    /// Computes the common part. `silent` has the nodes that did not reply for it.
    pub(crate) fn common_part(
        &self,
        query: &ReportQuery,
        jobs: &[JobStatus],
        silent: &[HostId],
    ) -> Report {
        let (metadata, mut report) = (self.context.current_metadata(), self.empty_report());
        for section in &query.sections {
            match section {
                Section::Cluster => report.cluster = Some(self.cluster_summary(&metadata, silent)),
                Section::Ring => report.ring = self.ring_tokens(&metadata),
                Section::Nodes => report.nodes = self.members(&metadata),
                Section::Tasks => report.tasks = self.cluster_tasks(&metadata, jobs),
                Section::Settings if query.node.is_none() => {
                    report.settings = self.context.live.setting_reports();
                }
                Section::Schema => report.schema = schema::statements(&metadata),
                _ => {}
            }
        }
        report
    }

    /// Computes this node's own part, except for its clients and events. It may block, and it shows all keys.
    pub(crate) fn own_part(&self, request: &PartRequest) -> Report {
        let (query, monitor) = (&request.query, &self.request_monitor);
        let mut report = self.empty_report();
        for section in &query.sections {
            match section {
                Section::Nodes => report
                    .nodes
                    .push(self.own_node(&self.context.current_metadata())),
                Section::Tables => self.add_tables(request, &mut report),
                Section::HotPartitions => report.hot_partitions = self.hot_partitions(query),
                Section::LargePartitions => report.large_partitions = self.large_partitions(query),
                Section::Statements => report.statements = monitor.statements(),
                Section::Errors => report.errors = monitor.errors(&report.node),
                Section::SlowQueries => report.slow_queries = monitor.slow_queries(),
                Section::RunningQueries => report.running_queries = monitor.running_queries(),
                Section::SlowSteps => report.slow_steps = monitor.slow_steps(),
                Section::Contention => {
                    report.contention = monitor.contention();
                    report.contention.retain(|waits| {
                        query.selects(&waits.partition.keyspace, &waits.partition.table)
                    });
                }
                Section::Links => report.links = links::links(self),
                Section::StatementHistory => {
                    report.statement_history = monitor.statement_history(query.window_secs);
                }
                Section::Locks => report.locks = locks::held_partitions(self, query),
                Section::Feeds => report.feeds = self.feeds.report(query, &report.node),
                Section::Tasks => report.tasks = self.own_tasks(),
                Section::Settings if query.node.is_some() => {
                    report.settings = self.context.live.setting_reports();
                }
                Section::Settings => {
                    report.differing_settings =
                        SettingValues::of_node(&report.node, self.context.live.setting_reports());
                }
                Section::History => report.history = self.history(request, &report.node),
                Section::TableHistory => {
                    report.table_history = self.table_history(request, &report.node);
                }
                Section::LogFilters => self.add_log_filter(&mut report),
                Section::Logs => self.add_log(request.text_bytes_max(), &mut report),
                Section::Metrics => self.add_metrics(request.text_bytes_max(), &mut report),
                Section::Cluster
                | Section::Ring
                | Section::Schema
                | Section::Clients
                | Section::Events
                | Section::Findings => {}
            }
        }
        report
    }
}
