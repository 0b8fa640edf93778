//! The report service, which collects reports from all nodes and presents them to a viewer.
//!
//! Each section is collected and cached on its own, with all keys. A viewer receives a copy from which the keys that
//! the viewer may not read have been removed. The health checks run on such a copy, because findings quote keys.

mod cache;
mod collect;
mod commands;
mod copies;
mod events;
mod own_part;
mod row_counts;
mod stored;
#[cfg(test)]
mod tests;

use crate::World;
use crate::context::NodeContext;
use crate::membership::metadata_log::MetadataService;
use crate::services::backup::BackupService;
use crate::services::reports::blocking::BlockingQueue;
use crate::services::reports::keys::hide_keys;
use crate::services::reports::stored::HistoryFiles;
use crate::services::reports::{LocalReporter, ProcessSource};
use crate::statements::system_tables::SystemTables;
use cache::ReportCache;
use futures_util::future::try_join_all;
use quorate_cluster::Login;
use quorate_diagnostics::history::SAMPLE_INTERVAL;
use quorate_diagnostics::{Report, ReportQuery, Section, doctor};
use quorate_types::{HostId, RequestError};
use std::sync::Arc;

/// Builds the reports of the console and the admin tool, and carries out the commands that go with them.
///
/// It checks permissions only for partition keys. A server must admit only superusers and the monitoring role to
/// reports, and only superusers to commands.
pub struct ReportService<W: World> {
    context: Arc<NodeContext<W>>,
    reporter: Arc<LocalReporter<W>>,
    metadata_service: Arc<MetadataService<W>>,
    backups: Arc<BackupService<W>>,
    system_tables: Arc<SystemTables<W>>,
    cache: ReportCache,
    /// Computes the own parts whose cost grows with the number of tables.
    table_queue: BlockingQueue,
    /// Computes the other own parts, and takes the samples.
    node_queue: BlockingQueue,
    /// Merges the parts, and presents them to viewers.
    merge_queue: BlockingQueue,
}

impl<W: World> ReportService<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        reporter: &Arc<LocalReporter<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        backups: &Arc<BackupService<W>>,
        system_tables: &Arc<SystemTables<W>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            reporter: reporter.clone(),
            metadata_service: metadata_service.clone(),
            backups: backups.clone(),
            system_tables: system_tables.clone(),
            cache: ReportCache::default(),
            table_queue: BlockingQueue::default(),
            node_queue: BlockingQueue::default(),
            merge_queue: BlockingQueue::default(),
        })
    }

    /// Starts the periodic samples and observations. Without them, there is no history, no node is reported as silent
    /// until it misses a report, and rates cover the whole uptime.
    pub fn start_sampling(self: &Arc<Self>, process: Arc<dyn ProcessSource>) {
        self.reporter.set_process(process);
        self.record_start();
        HistoryFiles(self.reporter.clone()).load();
        let jobs = self.context.jobs();
        jobs.spawn("report samples", self, Self::sample_rounds);
        jobs.spawn("member watch", self, Self::watch_rounds);
        jobs.spawn("event history", self, Self::persist_events);
        jobs.spawn("history files", self, Self::persist_history);
        jobs.spawn("history copies", self, Self::copy_rounds);
    }

    /// Returns whether a node is not marked down, but has not answered for some seconds.
    pub fn is_silent(&self, host: HostId) -> bool {
        self.reporter.is_silent(host)
    }

    async fn sample_rounds(self: Arc<Self>) {
        loop {
            self.context.world.sleep(SAMPLE_INTERVAL).await;
            let service = self.clone();
            let sample = move || {
                service
                    .cache
                    .expire(service.context.now(), service.context.epoch());
                service.reporter.take_sample(service.connections());
            };
            // The panic hook has logged a failure, and the next sample covers both intervals.
            let _ = self.node_queue.run(sample).await;
        }
    }

    /// Returns a report. `viewer` is `None` if authentication is off.
    ///
    /// # Errors
    /// [`RequestError::Invalid`] if the query names an unknown node, keyspace or table, or names another node
    /// before an upgrade has been finalized.
    pub async fn collect(
        self: &Arc<Self>,
        query: &ReportQuery,
        viewer: Option<&Login>,
    ) -> Result<Report, RequestError> {
        self.check_tables(query)?;
        let mut sections = query.sections.clone();
        if sections.remove(&Section::Findings) {
            sections.extend(doctor::SECTIONS);
        }
        let mut collections = Vec::new();
        for section in &sections {
            collections.push(self.section(query.only(*section)));
        }
        let parts = try_join_all(collections).await?;
        let parts: Vec<_> = sections.into_iter().zip(parts).collect();
        let (service, query, viewer) = (self.clone(), query.clone(), viewer.cloned());
        self.merge_queue
            .run(move || service.present(&query, &parts, viewer.as_ref()))
            .await
    }

    /// Like [`Self::collect`], but returns JSON.
    pub async fn collect_json(
        self: &Arc<Self>,
        query: &ReportQuery,
        viewer: Option<&Login>,
    ) -> Result<String, RequestError> {
        let report = self.collect(query, viewer).await?;
        self.merge_queue.run(move || report.to_json()).await
    }

    fn check_tables(&self, query: &ReportQuery) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        let missing = match (&query.keyspace, &query.table) {
            (Some(keyspace), Some(table)) => metadata.table(keyspace, table).err(),
            (Some(keyspace), None) => metadata.keyspace(keyspace).err(),
            (None, _) => None,
        };
        missing.map_or(Ok(()), |missing| {
            Err(RequestError::Invalid(missing.to_string()))
        })
    }

    /// Returns one section. Viewers share its collection, unless it concerns only this node.
    async fn section(self: &Arc<Self>, query: ReportQuery) -> Result<Arc<Report>, RequestError> {
        let hosts = self.hosts(query.node.as_deref())?;
        let cell = if query.node.is_some() && hosts == [self.context.me()] {
            Arc::default()
        } else {
            self.cache
                .cell(&query, self.context.now(), self.context.epoch())
        };
        let collected = cell.get_or_try_init(|| self.collect_section(query, hosts));
        collected.await.map(Arc::clone)
    }

    fn present(
        &self,
        query: &ReportQuery,
        parts: &[(Section, Arc<Report>)],
        viewer: Option<&Login>,
    ) -> Report {
        let metadata = self.context.current_metadata();
        let visible_copy = |sections: &[Section]| {
            let mut copy = self.reporter.empty_report();
            for (_, part) in parts
                .iter()
                .filter(|(section, _)| sections.contains(section))
            {
                copy.collected_millis = copy.collected_millis.min(part.collected_millis);
                copy.append(Report::clone(part));
            }
            copy.hide_keys_unless(|_| !query.hide_keys);
            hide_keys(&mut copy, &metadata, viewer);
            copy
        };
        let selected: Vec<_> = query.sections.iter().copied().collect();
        let mut report = visible_copy(&selected);
        if selected.contains(&Section::Findings) {
            let examined = visible_copy(&doctor::SECTIONS);
            report.append(Report {
                findings: doctor::examine(&examined),
                local_only: examined.local_only,
                missing: examined.missing,
                ..Report::default()
            });
        }
        report.keep_top(query.limit as usize);
        report
    }
}
