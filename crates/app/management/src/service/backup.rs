//! The `BackupAdmin` gRPC service.

use super::{AdminService, Reply};
use crate::AdminError;
use crate::convert::selection_of;
use quorate_node::{BackupOptions, World};
use quorate_proto::v1 as proto;
use quorate_proto::v1::backup_admin_server::BackupAdmin;
use quorate_types::Epoch;
use tonic::{Request, Response};

#[tonic::async_trait]
impl<W: World> BackupAdmin for AdminService<W> {
    async fn create_snapshot(
        &self,
        request: Request<proto::CreateSnapshotRequest>,
    ) -> Reply<proto::Snapshot> {
        self.audited("CreateSnapshot", request, |request| async move {
            let (name, selection) = (request.name, selection_of(request.selection)?);
            self.node()
                .backups()
                .create_snapshot(name.clone(), selection, request.ttl_secs)
                .await?;
            let mut snapshots = self.api.list_snapshots().await?.snapshots.into_iter();
            let created = snapshots.find(|snapshot| snapshot.name == name);
            created.ok_or(AdminError::UnknownSnapshot(name))
        })
        .await
    }

    async fn list_snapshots(
        &self,
        request: Request<proto::ListSnapshotsRequest>,
    ) -> Reply<proto::ListSnapshotsResponse> {
        self.guard.admit_monitor("ListSnapshots", &request)?;
        Ok(Response::new(self.api.list_snapshots().await?))
    }

    async fn drop_snapshot(
        &self,
        request: Request<proto::DropSnapshotRequest>,
    ) -> Reply<proto::DropSnapshotResponse> {
        self.audited("DropSnapshot", request, |request| async move {
            self.node().backups().drop_snapshot(&request.name).await?;
            Ok(proto::DropSnapshotResponse {})
        })
        .await
    }

    async fn init_repository(
        &self,
        request: Request<proto::InitRepositoryRequest>,
    ) -> Reply<proto::InitRepositoryResponse> {
        self.audited("InitRepository", request, |request| async move {
            let repository = self
                .node()
                .backups()
                .init_repository(&request.repository, !request.no_encryption, request.adopt)
                .await?;
            Ok(proto::InitRepositoryResponse {
                keys: repository.key_count() as u32,
            })
        })
        .await
    }

    async fn start_backup(
        &self,
        request: Request<proto::StartBackupRequest>,
    ) -> Reply<proto::StartBackupResponse> {
        self.audited("StartBackup", request, |request| async move {
            let (service, selection) = (self.node().backups(), selection_of(request.selection)?);
            let options = BackupOptions {
                datacenters: request.datacenters,
                is_full: request.full,
                requires_replicas: request.require_replicas,
            };
            let (job, backup) = service
                .start_backup_with(&request.repository, selection, options)
                .await?;
            Ok(proto::StartBackupResponse {
                job: job.0,
                backup,
                full: request.full,
            })
        })
        .await
    }

    async fn list_backups(
        &self,
        request: Request<proto::ListBackupsRequest>,
    ) -> Reply<proto::ListBackupsResponse> {
        self.guard.admit_monitor("ListBackups", &request)?;
        Ok(Response::new(
            self.api.list_backups(request.into_inner()).await?,
        ))
    }

    async fn verify_backup(
        &self,
        request: Request<proto::VerifyBackupRequest>,
    ) -> Reply<proto::VerifyBackupResponse> {
        self.audited("VerifyBackup", request, |request| async move {
            let job = self
                .node()
                .backups()
                .start_verify(&request.repository, request.backup, request.deep)
                .await?;
            Ok(proto::VerifyBackupResponse { job: job.0 })
        })
        .await
    }

    async fn prune_backups(
        &self,
        request: Request<proto::PruneBackupsRequest>,
    ) -> Reply<proto::PruneBackupsResponse> {
        self.audited("PruneBackups", request, |request| {
            self.api.prune_backups(request)
        })
        .await
    }

    async fn delete_backup(
        &self,
        request: Request<proto::DeleteBackupRequest>,
    ) -> Reply<proto::DeleteBackupResponse> {
        self.audited("DeleteBackup", request, |request| async move {
            let job = self
                .node()
                .backups()
                .start_delete(&request.repository, &request.backup)
                .await?;
            Ok(proto::DeleteBackupResponse { job: job.0 })
        })
        .await
    }

    async fn get_schedule(
        &self,
        request: Request<proto::GetScheduleRequest>,
    ) -> Reply<proto::ScheduleResponse> {
        self.guard.admit_monitor("GetSchedule", &request)?;
        Ok(Response::new(
            self.api.get_schedule(&request.get_ref().repository).await?,
        ))
    }

    async fn set_schedule(
        &self,
        request: Request<proto::SetScheduleRequest>,
    ) -> Reply<proto::ScheduleResponse> {
        self.audited("SetSchedule", request, |request| {
            self.api.set_schedule(request)
        })
        .await
    }

    async fn get_archive(
        &self,
        request: Request<proto::GetArchiveRequest>,
    ) -> Reply<proto::ArchiveResponse> {
        self.guard.admit_monitor("GetArchive", &request)?;
        Ok(Response::new(
            self.api.get_archive(&request.get_ref().repository).await?,
        ))
    }

    async fn set_archive(
        &self,
        request: Request<proto::SetArchiveRequest>,
    ) -> Reply<proto::ArchiveResponse> {
        self.audited("SetArchive", request, |request| {
            self.api.set_archive(request)
        })
        .await
    }

    async fn restore(
        &self,
        request: Request<proto::RestoreRequest>,
    ) -> Reply<proto::RestoreResponse> {
        self.audited("Restore", request, |request| self.api.restore(request))
            .await
    }

    async fn list_jobs(
        &self,
        request: Request<proto::ListJobsRequest>,
    ) -> Reply<proto::ListJobsResponse> {
        self.guard.admit_monitor("ListJobs", &request)?;
        Ok(Response::new(self.api.list_jobs().await))
    }

    async fn get_job(&self, request: Request<proto::GetJobRequest>) -> Reply<proto::Job> {
        self.guard.admit_monitor("GetJob", &request)?;
        Ok(Response::new(self.api.get_job(request.get_ref().id).await?))
    }

    async fn pause_job(&self, request: Request<proto::PauseJobRequest>) -> Reply<proto::Job> {
        self.audited("PauseJob", request, |request| async move {
            self.node()
                .backups()
                .pause_job(Epoch(request.id), request.is_paused)
                .await?;
            self.api.get_job(request.id).await
        })
        .await
    }

    async fn cancel_job(&self, request: Request<proto::CancelJobRequest>) -> Reply<proto::Job> {
        self.audited("CancelJob", request, |request| async move {
            self.node().backups().cancel_job(Epoch(request.id)).await?;
            self.api.get_job(request.id).await
        })
        .await
    }
}
