//! Sends the request of each command. No request is retried, because that could start a second job.

use super::Service;
use super::args::{
    ArchiveArgs, BackupCommand, BackupVerb, JobCommand, ScheduleArgs, SnapshotCommand,
};
use super::outcome::{JobDetails, Outcome};
use super::restore::{restore_request, undrop_request};
use super::values::selection;
use crate::rpc;
use quorate_cli::terminal;
use quorate_client::proto;
use tonic::{Code, Response, Status};

pub(super) async fn send(service: &mut Service, verb: BackupVerb) -> Result<Outcome, Status> {
    let (job, request) = match verb {
        BackupVerb::Snapshot(command) => return snapshot(service, command).await,
        BackupVerb::Backup(command) => return backup(service, command).await,
        BackupVerb::Job(command) => return job(service, command).await,
        BackupVerb::Undrop { tables, options } => (options.job, undrop_request(tables, options)),
        BackupVerb::Restore(args) => (args.options.job, restore_request(args)),
    };
    let request = request.map_err(|error| Status::invalid_argument(error.to_string()))?;
    if matches!(&request.source, Some(proto::restore_request::Source::Backup(from)) if from.allow_partial)
    {
        terminal::note("Reading all selected rows to find the damage");
    }
    let answer = started(!request.dry_run, service.restore(request).await)?;
    for line in super::text::provenance(&answer, crate::text::now_millis()) {
        terminal::note(&line);
    }
    for warning in &answer.warnings {
        terminal::note(&format!("Warning: {warning}"));
    }
    if let Some(note) = super::text::archive_note(&answer) {
        terminal::note(&note);
    }
    Ok(match answer.job {
        Some(id) => Outcome::running(id, JobDetails::Restore(Box::new(answer)), !job.detach),
        None => Outcome::RestoreDryRun(answer),
    })
}

/// Unwraps a response, and warns if a lost response leaves it unknown whether a job started.
fn started<T>(starts_job: bool, response: Result<Response<T>, Status>) -> Result<T, Status> {
    response.map(Response::into_inner).inspect_err(|status| {
        if starts_job && !rpc::is_refusal(status) {
            terminal::note("The job may have started; check `quorate admin job list`");
        }
    })
}

async fn snapshot(service: &mut Service, command: SnapshotCommand) -> Result<Outcome, Status> {
    Ok(match command {
        SnapshotCommand::Create { name, tables, ttl } => {
            let request = proto::CreateSnapshotRequest {
                name,
                selection: tables.map(selection),
                ttl_secs: ttl,
            };
            Outcome::SnapshotCreated(service.create_snapshot(request).await?.into_inner())
        }
        SnapshotCommand::List => {
            let answer = service.list_snapshots(proto::ListSnapshotsRequest {});
            Outcome::Snapshots(answer.await?.into_inner().snapshots)
        }
        SnapshotCommand::Drop { name } => {
            let request = proto::DropSnapshotRequest { name: name.clone() };
            service.drop_snapshot(request).await?;
            Outcome::SnapshotDropped(name)
        }
    })
}

async fn run(
    service: &mut Service,
    request: proto::StartBackupRequest,
    waits: bool,
) -> Result<Outcome, Status> {
    let is_full = request.full;
    let answer = started(true, service.start_backup(request).await)?;
    if is_full && !answer.full {
        return Err(Status::failed_precondition(format!(
            "the node is too old for --full, and has started an ordinary backup as job {0}; to stop it, run `quorate admin job cancel {0}`",
            answer.job
        )));
    }
    Ok(Outcome::running(
        answer.job,
        JobDetails::Backup(answer.backup),
        waits,
    ))
}

async fn backup(service: &mut Service, command: BackupCommand) -> Result<Outcome, Status> {
    Ok(match command {
        BackupCommand::Init {
            repository,
            no_encryption,
            adopt,
        } => {
            let request = proto::InitRepositoryRequest {
                repository: repository.clone(),
                no_encryption,
                adopt,
            };
            Outcome::Initialized(
                repository,
                service.init_repository(request).await?.into_inner().keys,
            )
        }
        BackupCommand::Run {
            repository,
            tables,
            datacenters,
            full,
            job,
        } => {
            let request = proto::StartBackupRequest {
                repository,
                datacenters,
                full,
                require_replicas: !job.detach,
                selection: tables.map(selection),
            };
            run(service, request, !job.detach).await?
        }
        BackupCommand::Schedule(args) => schedule(service, args).await?,
        BackupCommand::Archive(args) => archive(service, args).await?,
        BackupCommand::List {
            repository,
            datacenters,
        } => {
            let request = proto::ListBackupsRequest {
                repository,
                datacenters,
            };
            let answer = service.list_backups(request).await?.into_inner();
            Outcome::Backups(answer.backups, answer.other_timelines)
        }
        BackupCommand::Verify { backup, deep, job } => {
            let request = proto::VerifyBackupRequest {
                repository: backup.repository,
                backup: backup.id,
                deep,
            };
            let answer = started(true, service.verify_backup(request).await)?;
            Outcome::running(answer.job, JobDetails::None, !job.detach)
        }
        BackupCommand::Prune {
            repository,
            keep,
            drop_timeline,
            dry_run,
            job,
        } => {
            let request = proto::PruneBackupsRequest {
                repository,
                keep,
                dry_run,
                drop_timeline,
            };
            let answer = started(!dry_run, service.prune_backups(request).await)?;
            if !dry_run {
                for id in &answer.removed {
                    terminal::note(&format!("Deleted backup {id} of the other copy"));
                }
            }
            match answer.job {
                Some(id) => Outcome::running(id, JobDetails::None, !job.detach),
                None => Outcome::PruneDryRun(answer),
            }
        }
        BackupCommand::Delete { backup, job } => {
            let request = proto::DeleteBackupRequest {
                repository: backup.repository,
                backup: backup.id,
            };
            let answer = match service.delete_backup(request).await {
                Err(status) if status.code() == Code::Unimplemented => {
                    return Err(Status::failed_precondition(
                        "the node is too old for `backup delete`; upgrade all nodes, then run `quorate admin finalize`",
                    ));
                }
                response => started(true, response)?,
            };
            Outcome::running(answer.job, JobDetails::None, !job.detach)
        }
    })
}

async fn schedule(service: &mut Service, args: ScheduleArgs) -> Result<Outcome, Status> {
    let repository = args.repository.clone();
    let schedule = args.every.map(|every_secs| proto::BackupSchedule {
        every_secs,
        selection: args.tables.map(selection),
        keep: args.keep,
        deep: args.deep,
    });
    let answer = if args.off || schedule.is_some() {
        let request = proto::SetScheduleRequest {
            repository,
            schedule,
        };
        service.set_schedule(request).await?
    } else {
        let request = proto::GetScheduleRequest { repository };
        service.get_schedule(request).await?
    };
    Ok(Outcome::Schedule(args.repository, answer.into_inner()))
}

async fn archive(service: &mut Service, args: ArchiveArgs) -> Result<Outcome, Status> {
    let repository = args.repository;
    let answer = if args.on || args.off {
        service
            .set_archive(proto::SetArchiveRequest {
                repository,
                is_on: args.on,
                keep_secs: args.window,
            })
            .await?
    } else {
        service
            .get_archive(proto::GetArchiveRequest { repository })
            .await?
    };
    Ok(Outcome::Archive(answer.into_inner()))
}

async fn job(service: &mut Service, command: JobCommand) -> Result<Outcome, Status> {
    let answer = match command {
        JobCommand::List => {
            let answer = service.list_jobs(proto::ListJobsRequest {}).await?;
            return Ok(Outcome::Jobs(answer.into_inner().jobs));
        }
        JobCommand::Wait { id } => return Ok(Outcome::running(id, JobDetails::None, true)),
        JobCommand::Pause { id } | JobCommand::Resume { id } => {
            let is_paused = matches!(command, JobCommand::Pause { .. });
            let request = proto::PauseJobRequest { id, is_paused };
            service.pause_job(request).await?
        }
        JobCommand::Cancel { id } => service.cancel_job(proto::CancelJobRequest { id }).await?,
    };
    Ok(Outcome::Job {
        job: answer.into_inner(),
        details: JobDetails::None,
        follows: false,
    })
}
