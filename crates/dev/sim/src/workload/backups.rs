//! The backup workload: an operator takes snapshots and backups, prunes the repository, and restores into new
//! keyspaces, both during the faults and after them.

pub(crate) mod commands;
mod contents;

use super::restore_source::Source;
use crate::cluster::Cluster;
use crate::plan::{Disaster, FaultKind};
use crate::rng::Rng;
use crate::workload::transactions::contents::record_restored;
use crate::world::{CLOCK_ERROR_MAX, WALL_BEGIN_MICROS};
use commands::{Admin, wait_for_jobs};
use contents::RestoredKeyspace;
use quorate_cluster::{JobOutcome, Metadata};
use quorate_types::Epoch;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// The mean time between commands.
const PAUSE_MICROS: f64 = 900_000.0;
/// The maximum number of restores that are acknowledged during the faults. Each adds tables to move and repair.
const RESTORES_MAX: usize = 2;

/// A snapshot or backup whose command was acknowledged.
#[derive(Clone)]
struct Capture {
    source: Source,
    /// The time at which the command was sent.
    began: u64,
    /// For a backup, the time at which the operator saw that its job had ended.
    ended: Option<u64>,
    job: Option<Epoch>,
}

/// The operator of a run that has backups.
pub(crate) struct Operator {
    cluster: Cluster,
    rng: Rng,
    captures: Vec<Capture>,
    /// Every restore that may have started, by the name of its keyspace.
    restores: BTreeMap<String, Source>,
    /// If the commit log is archived: the first backup, which pruning then spares, and a time after its end.
    archived: Option<(String, u32)>,
}

impl Operator {
    /// Creates the repository. Returns `None` if the plan has no backups.
    pub(crate) async fn prepare(cluster: &Cluster) -> Result<Option<Self>, String> {
        if !cluster.plan().backups {
            return Ok(None);
        }
        Admin(cluster, 0).init_repository().await?;
        let (mut rng, mut archived) = (Rng::stream(cluster.plan().seed, "operator", 0), None);
        if rng.chance(0.5) {
            Admin(cluster, 0).start_archive().await?;
            let (_, id) = Admin(cluster, 0).start_backup().await?;
            wait_for_jobs(cluster).await?;
            archived = Some((id, wall_secs(cluster) + 2));
        }
        Ok(Some(Self {
            cluster: cluster.clone(),
            rng,
            archived,
            captures: Vec::new(),
            restores: BTreeMap::new(),
        }))
    }

    /// Sends random commands to random nodes until `stopped`. Any of them may fail.
    pub(crate) async fn work(&mut self, stopped: &Mutex<bool>) {
        let (cluster, mut restores) = (self.cluster.clone(), 0);
        loop {
            let pause = Duration::from_micros(self.rng.exponential(PAUSE_MICROS) as u64);
            cluster.executor().sleep(pause).await;
            self.note_ended_backups();
            if *lock(stopped) {
                return;
            }
            let admin = Admin(&cluster, self.rng.index(cluster.plan().nodes));
            match self.rng.below(10) {
                0..=1 => drop(self.take_snapshot(admin).await),
                2..=4 => drop(self.start_backup(admin).await),
                5 if self.archived.is_none() => drop(admin.start_prune().await),
                choice if restores < RESTORES_MAX => {
                    let source = if choice == 6 && cluster.plan().truncations {
                        admin.preview_undrop().await.ok()
                    } else if choice == 5 {
                        self.point_in_time()
                    } else {
                        self.rng
                            .pick(&self.captures)
                            .map(|capture| capture.source.clone())
                    };
                    if let Some(source) = source {
                        restores += usize::from(self.start_restore(admin, source).await.is_ok());
                    }
                }
                _ => {}
            }
        }
    }

    /// Runs after the faults. Restores a snapshot, a backup and a truncated table from the time of the faults.
    /// Then takes another backup, prunes the ones whose objects it reuses, and restores it.
    pub(crate) async fn finish(&mut self) -> Result<(), String> {
        let cluster = &self.cluster.clone();
        let admin = Admin(
            cluster,
            self.rng
                .pick(&cluster.members())
                .copied()
                .unwrap_or_default(),
        );
        // A command whose node crashed may be undecided in the metadata log. The next entry completes it.
        admin.create_snapshot("after-the-faults".to_owned()).await?;
        wait_for_jobs(cluster).await?;
        self.note_ended_backups();
        let kept = verify_backups(admin).await?;
        let sources = self.captures.iter().map(|capture| capture.source.clone());
        let (snapshots, mut backups): (Vec<_>, Vec<_>) =
            sources.partition(|source| matches!(source, Source::Snapshot(_)));
        backups.retain(|backup| kept.contains(backup));
        let mut chosen = vec![
            self.point_in_time(),
            self.rng.pick(&snapshots).cloned(),
            self.rng.pick(&backups).cloned(),
        ];
        if !lock(cluster.history()).truncated.is_empty() {
            chosen.push(Some(admin.preview_undrop().await?));
        }
        for source in chosen.into_iter().flatten() {
            self.restore_without_faults(admin, source).await?;
        }
        let newest = self.start_backup(admin).await?;
        wait_for_jobs(cluster).await?;
        admin.start_prune().await?;
        wait_for_jobs(cluster).await?;
        admin.prune_after_grace().await?;
        if !verify_backups(admin).await?.contains(&newest) {
            return Err(format!(
                "the newest backup, {newest:?}, is missing after pruning"
            ));
        }
        self.restore_without_faults(admin, newest).await
    }

    /// Draws a past time, mostly from that of the faults, and one of the backups that ended before it.
    fn point_in_time(&mut self) -> Option<Source> {
        let (first, from) = self.archived.clone()?;
        let passed = u64::from(wall_secs(&self.cluster).checked_sub(from)?);
        let secs = from
            + self
                .rng
                .below(1 + passed.min(self.cluster.plan().fault_time.as_secs() + 5))
                as u32;
        let metadata = self.cluster.newest_metadata()?;
        let earlier = self
            .captures
            .iter()
            .filter_map(|capture| match &capture.source {
                Source::Backup(id) => {
                    let job = metadata.backups.history.get(&capture.job?)?;
                    (job.outcome != JobOutcome::Failed && job.ended_secs + 1 < secs)
                        .then(|| id.clone())
                }
                _ => None,
            });
        let ids: Vec<String> = earlier.chain([first]).collect();
        Some(Source::PointInTime(self.rng.pick(&ids)?.clone(), secs))
    }

    async fn take_snapshot(&mut self, admin: Admin<'_>) -> Result<(), String> {
        let began = self.cluster.executor().now_micros();
        let name = format!("at-{began}");
        admin.create_snapshot(name.clone()).await?;
        self.captures.push(Capture {
            source: Source::Snapshot(name),
            began,
            ended: None,
            job: None,
        });
        Ok(())
    }

    async fn start_backup(&mut self, admin: Admin<'_>) -> Result<Source, String> {
        let began = self.cluster.executor().now_micros();
        let (job, id) = admin.start_backup().await?;
        let source = Source::Backup(id);
        self.captures.push(Capture {
            source: source.clone(),
            began,
            ended: None,
            job: Some(job),
        });
        Ok(source)
    }

    fn note_ended_backups(&mut self) {
        let Some(metadata) = self.cluster.newest_metadata() else {
            return;
        };
        for capture in &mut self.captures {
            if capture
                .job
                .is_some_and(|job| metadata.backups.history.contains_key(&job))
            {
                capture
                    .ended
                    .get_or_insert(self.cluster.executor().now_micros());
            }
        }
    }

    async fn start_restore(&mut self, admin: Admin<'_>, source: Source) -> Result<(), String> {
        // A restore may need any node for its majorities, and a node that loses its disk neither returns nor is removed.
        if matches!(
            self.cluster.plan().disaster,
            Some(Disaster::LostDisk { .. })
        ) {
            return Ok(());
        }
        let keyspace = format!("restored{}", self.restores.len());
        self.restores.insert(keyspace.clone(), source.clone());
        admin.start_restore(&source, &keyspace).await.map(drop)
    }

    async fn restore_without_faults(
        &mut self,
        admin: Admin<'_>,
        source: Source,
    ) -> Result<(), String> {
        match self.start_restore(admin, source).await {
            Ok(()) => wait_for_jobs(&self.cluster).await,
            Err(why) if self.may_fail_with(&why) => {
                lock(self.cluster.history()).restored.jobs.0 += 1;
                Ok(())
            }
            Err(why) => Err(why),
        }
    }

    /// Returns whether the faults of this run justify the failure of a restore, or of a backup that reads a snapshot.
    fn may_fail_with(&self, message: &str) -> bool {
        let plan = self.cluster.plan();
        let may_lose_exports = plan.late.is_some() || plan.disaster.is_some();
        (message.contains("too few replicas") || message.contains("no node has") || message.contains("the commit log archive"))
            && may_lose_exports
            // Each wrong clock leaves a gap, and a minority of the nodes can be a quorum of a range.
            || message.contains("the commit log archive") && plan.has_wrong_clocks
            || message.contains("Corruption") && plan.disaster == Some(Disaster::CorruptFile)
            || message.contains("the disk is full") && plan.faults.contains(&FaultKind::FullDisk)
    }

    /// Returns the names of the keyspaces that restores may have created.
    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = &str> {
        self.restores.keys().map(String::as_str)
    }

    /// Records the outcomes of the jobs and the contents of the restored keyspaces in the history.
    pub(crate) async fn record_results(&mut self) -> Result<(), String> {
        let cluster = &self.cluster;
        let metadata = cluster.newest_metadata().ok_or("no node is running")?;
        for (id, job) in &metadata.backups.history {
            let has_succeeded = job.outcome == JobOutcome::Succeeded;
            let may_fail = job.kind == "restore"
                || job.message.contains("the backup is intact")
                || job.message.contains("snapshot of the transactional table");
            let gave_way =
                job.outcome == JobOutcome::Cancelled && job.message.contains("automatic backup");
            if !(has_succeeded || gave_way || may_fail && self.may_fail_with(&job.message)) {
                cluster.record_failure(format!(
                    "job {id}, {} of {}, failed: {}",
                    job.kind, job.subject, job.message
                ));
            }
            if job.kind == "restore" {
                let jobs = &mut lock(cluster.history()).restored.jobs;
                *jobs = (jobs.0 + 1, jobs.1 + u64::from(has_succeeded));
            }
        }
        for (name, source) in self
            .restores
            .iter()
            .filter(|(name, _)| metadata.keyspace(name).is_ok())
        {
            let period = self
                .period(source, &metadata)
                .ok_or_else(|| format!("{source:?} has disappeared"))?;
            let node = self
                .rng
                .pick(&cluster.members())
                .copied()
                .unwrap_or_default();
            let keyspace = RestoredKeyspace {
                cluster,
                node,
                name,
                period,
            };
            let is_whole = !matches!(source, Source::Truncation(_));
            if cluster.plan().has_general_workload() {
                keyspace.record_truncated_table().await?;
                if is_whole {
                    keyspace.record_tables().await?;
                }
            }
            if let Some(plan) = cluster.plan().feeds {
                super::feeds::check_restored(cluster, plan, node, name).await?;
            }
            if is_whole && cluster.plan().transactions.is_some() {
                record_restored(cluster, node, name, source, period).await?;
            }
        }
        Ok(())
    }

    /// Returns the start and the end of a snapshot or backup.
    fn period(&self, source: &Source, metadata: &Metadata) -> Option<(u64, u64)> {
        if let Source::PointInTime(_, secs) = source {
            return Some(point_in_time_period(*secs));
        }

        let capture = self
            .captures
            .iter()
            .find(|capture| capture.source == *source);
        let (Source::Snapshot(name) | Source::Truncation(name)) = source else {
            return Some((capture?.began, capture?.ended.unwrap_or(u64::MAX)));
        };
        let (epoch, _) = metadata.backups.snapshot_named(name)?;
        let mut learned = BTreeMap::new();
        for seen in lock(self.cluster.history())
            .metadata
            .iter()
            .filter(|seen| seen.epoch >= epoch.0)
        {
            learned.entry(seen.host).or_insert(seen.at);
        }
        // An automatic snapshot is like a read just before the first node learns of the truncation.
        let (before, last) = (learned.values().min()? - 1, *learned.values().max()?);
        Some(capture.map_or((before, before), |capture| (capture.began, last)))
    }
}

/// Runs a deep verification of every complete backup, and returns the backups.
async fn verify_backups(admin: Admin<'_>) -> Result<Vec<Source>, String> {
    let ids = admin.list_backups().await?;
    for id in &ids {
        admin.start_verify(id.clone()).await?;
        wait_for_jobs(admin.0).await?;
    }
    Ok(ids.into_iter().map(Source::Backup).collect())
}

/// Returns the period in which the nodes' clocks pass a second since 1970.
pub(crate) fn point_in_time_period(secs: u32) -> (u64, u64) {
    let micros = u64::from(secs) * 1_000_000 - WALL_BEGIN_MICROS as u64;
    let error = CLOCK_ERROR_MAX.as_micros() as u64;
    (micros - error, micros + error)
}

pub(crate) fn wall_secs(cluster: &Cluster) -> u32 {
    ((WALL_BEGIN_MICROS as u64 + cluster.executor().now_micros()) / 1_000_000) as u32
}
