//! Reports background work: that of the cluster from the metadata and gossip, and that of this node.

use super::LocalReporter;
use crate::World;
use crate::context::tasks::{running_task, short_id, task_id};
use crate::services::backup::JobStatus;
use crate::services::movement_progress::CopyProgress;
use quorate_cluster::{FinishedJob, JobOutcome, Metadata, Movement, MovementStep, NodeState};
use quorate_diagnostics::Task;
use quorate_engine::prelude::*;
use quorate_gossip::ApplicationState;
use quorate_types::{Epoch, HostId};

/// The starts of the ids of the cluster's cancellable tasks, which an epoch follows.
pub(crate) const MOVEMENT_PREFIX: &str = "movement-";
pub(crate) const JOB_PREFIX: &str = "job-";
/// The number of recently finished jobs that are listed.
const FINISHED_JOBS: usize = 20;
/// The number of changes that the subject of a movement names.
const CHANGES_NAMED: usize = 5;

/// A value that changes whenever a running movement makes progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MovementMark {
    id: Epoch,
    step: MovementStep,
    waits_for: usize,
    bytes: u64,
}

impl<W: World> LocalReporter<W> {
    /// Returns the work that runs on this node alone.
    pub(super) fn own_tasks(&self) -> Vec<Task> {
        let context = &self.context;
        let mut tasks = context.tasks.list();
        for table in context.cluster.tables("", "") {
            for index in &table.indexes {
                if let Some(fraction) = context.engine().index_state(table.id, index.id).building {
                    tasks.push(Task {
                        subject: format!("{} on {}", index.name, table.full_name()),
                        fraction: Some(fraction),
                        ..running_task(
                            task_id("index", index.id, context.me()),
                            "index_build",
                            Some(&table),
                        )
                    });
                }
            }
        }
        for backlog in self.hint_backlogs() {
            let (target, is_up) = (
                self.shown_address(backlog.target),
                context.is_peer_up(backlog.target),
            );
            tasks.push(Task {
                state: if is_up { "running" } else { "waiting" }.to_owned(),
                message: (!is_up).then(|| format!("{target} is down")),
                subject: format!("to {target}"),
                bytes_left: Some(backlog.bytes),
                started_millis: backlog.oldest_millis,
                ..running_task(
                    task_id("hints", short_id(backlog.target), context.me()),
                    "hints",
                    None,
                )
            });
        }
        for task in &mut tasks {
            task.node = Some(self.shown_address(context.me()));
        }
        tasks
    }

    /// Returns the range movement, the view builds and the jobs.
    pub(super) fn cluster_tasks(&self, metadata: &Metadata, jobs: &[JobStatus]) -> Vec<Task> {
        let mut tasks = Vec::new();
        if let Some(movement) = &metadata.movement {
            let parts: Vec<_> = movement
                .waits_for
                .iter()
                .map(|host| self.streaming_task(movement, *host))
                .collect();
            tasks.push(self.movement_task(metadata, movement, &parts));
            tasks.extend(parts);
        }
        tasks.extend(
            metadata
                .keyspaces
                .directory()
                .views()
                .filter_map(|(table, view)| {
                    Some(Task {
                        fraction: Some(1.0 - view.unbuilt()?.fraction()),
                        ..running_task(format!("view-{}", table.id), "view_build", Some(table))
                    })
                }),
        );
        tasks.extend(jobs.iter().map(running_job));
        let finished = metadata.backups.history.iter().rev().take(FINISHED_JOBS);
        tasks.extend(finished.map(|(id, job)| finished_job(*id, job)));
        tasks
    }

    pub(super) fn movement_mark(&self, metadata: &Metadata) -> Option<MovementMark> {
        let movement = metadata
            .movement
            .as_ref()
            .filter(|movement| !movement.is_paused)?;
        // A node may do the work of another that is down.
        let progress = metadata
            .present_nodes()
            .filter_map(|node| self.copy_progress(node.host_id));
        Some(MovementMark {
            id: movement.id,
            step: movement.step,
            waits_for: movement.waits_for.len(),
            bytes: progress.map(|one| one.bytes).sum(),
        })
    }

    fn copy_progress(&self, host: HostId) -> Option<CopyProgress> {
        CopyProgress::of_text(
            self.context
                .gossip()
                .endpoint(host)?
                .value(ApplicationState::Copying)?,
        )
    }

    fn streaming_task(&self, movement: &Movement, host: HostId) -> Task {
        let address = self.shown_address(host);
        let mut task = Task {
            subject: format!("part of {MOVEMENT_PREFIX}{}", movement.id),
            state: state_name(movement.is_paused),
            step: Some(movement.step.name().to_owned()),
            ..running_task(task_id("streaming", movement.id, host), "streaming", None)
        };
        if !self.is_running(host) {
            "waiting".clone_into(&mut task.state);
            task.message = Some(format!("{address} is down"));
        } else if let Some(progress) = self.copy_progress(host) {
            let left = progress.bytes_total.saturating_sub(progress.bytes);
            (task.bytes_done, task.bytes_left) = (Some(progress.bytes), Some(left));
            task.fraction = Some(progress.bytes as f64 / (progress.bytes + left).max(1) as f64);
            task.bytes_per_second = (!movement.is_paused).then_some(progress.bytes_per_second);
            task.secs_left = task
                .bytes_per_second
                .and_then(|rate| left.checked_div(rate));
            task.message = Some(progress.obstacle).filter(|obstacle| !obstacle.is_empty());
        }
        task.node = Some(address);
        task
    }

    /// Summarizes the unfinished parts of a movement's step, which ends with the slowest of them.
    fn movement_task(&self, metadata: &Metadata, movement: &Movement, parts: &[Task]) -> Task {
        let sum =
            |of: fn(&Task) -> Option<u64>| parts.iter().filter_map(of).reduce(u64::saturating_add);
        let mark = self.movement_mark(metadata);
        let unchanged = self
            .sampled()
            .movement
            .filter(|(sampled, _)| Some(*sampled) == mark);
        Task {
            subject: movement_subject(metadata, movement),
            state: state_name(movement.is_paused),
            step: Some(movement.step.name().to_owned()),
            fraction: parts
                .iter()
                .filter_map(|part| part.fraction)
                .reduce(f64::min),
            bytes_done: sum(|part| part.bytes_done),
            bytes_left: sum(|part| part.bytes_left),
            bytes_per_second: sum(|part| part.bytes_per_second),
            secs_left: parts.iter().filter_map(|part| part.secs_left).max(),
            stalled_secs: unchanged.map(|(_, since)| self.context.now().since(since).as_secs()),
            message: parts.iter().find_map(|part| part.message.clone()),
            cancellable: true,
            ..running_task(
                format!("{MOVEMENT_PREFIX}{}", movement.id),
                "movement",
                None,
            )
        }
    }
}

fn movement_subject(metadata: &Metadata, movement: &Movement) -> String {
    let nodes = metadata.present_nodes().filter_map(|node| {
        let verb = match node.state {
            NodeState::Joining => "join",
            NodeState::Leaving => "remove",
            _ => movement
                .positions
                .contains_key(&node.host_id)
                .then_some("move")?,
        };
        Some(format!("{verb} {}", node.internode))
    });
    let keyspaces = movement
        .replication
        .keys()
        .map(|name| format!("change the replication of {name}"));
    let tables = movement
        .consistency
        .keys()
        .filter_map(|id| metadata.table_by_id(*id));
    let tables = tables.map(|table| format!("change the quorums of {}", table.full_name()));
    let mut changes: Vec<_> = nodes.chain(keyspaces).chain(tables).collect();
    if changes.len() > CHANGES_NAMED {
        let more = changes.split_off(CHANGES_NAMED).len();
        changes.push(format!("and {more} more"));
    }
    changes.join(", ")
}

fn state_name(is_paused: bool) -> String {
    if is_paused { "paused" } else { "running" }.to_owned()
}

fn running_job(status: &JobStatus) -> Task {
    let job = &status.job;
    Task {
        subject: job.task.subject(),
        state: state_name(job.is_paused),
        step: (!status.step.is_empty()).then(|| status.step.to_owned()),
        fraction: Some(status.fraction),
        bytes_per_second: Some(status.bytes_per_second as u64),
        secs_left: status.time_left.map(|left| left.as_secs()),
        started_millis: Some(u64::from(job.started_secs) * 1_000),
        message: status.obstacles.first().cloned(),
        cancellable: true,
        ..running_task(format!("{JOB_PREFIX}{}", status.id), job.task.kind(), None)
    }
}

fn finished_job(id: Epoch, job: &FinishedJob) -> Task {
    let state = match job.outcome {
        JobOutcome::Succeeded => "succeeded",
        JobOutcome::Failed => "failed",
        JobOutcome::Cancelled => "cancelled",
    };
    Task {
        id: format!("{JOB_PREFIX}{id}"),
        kind: job.kind.clone(),
        subject: job.subject.clone(),
        state: state.to_owned(),
        started_millis: Some(u64::from(job.started_secs) * 1_000),
        ended_millis: Some(u64::from(job.ended_secs) * 1_000),
        message: (!job.message.is_empty()).then(|| job.message.clone()),
        ..Task::default()
    }
}
