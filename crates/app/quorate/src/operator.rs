//! Connects the gRPC admin services to the node's [`AdminApi`].

use crate::world::RealWorld;
use futures_util::Stream;
use quorate_grpc::{BackupOperator, ConsistencyOperator, DiagnosticsOperator, Operator, proto};
use quorate_management::{AdminApi, AdminError};
use quorate_request::Login;
use tonic::{Code, Status};

/// Forwards each admin RPC, and converts its error to a gRPC status.
#[derive(Clone)]
pub(crate) struct NodeOperator(pub(crate) AdminApi<RealWorld>);

fn status_of(error: &AdminError) -> Status {
    let code = match error {
        AdminError::UnknownKeyspace(_)
        | AdminError::NoTables(_)
        | AdminError::UnknownTable { .. }
        | AdminError::UnknownJob(_)
        | AdminError::UnknownSnapshot(_)
        | AdminError::Missing(_) => Code::NotFound,
        AdminError::NoChange
        | AdminError::NoSource
        | AdminError::NoKeyspace
        | AdminError::InvalidRetention(_)
        | AdminError::InvalidHostId
        | AdminError::WindowTooLong
        | AdminError::UnknownLevel(_)
        | AdminError::InvalidChange(_)
        | AdminError::InvalidReport(_)
        | AdminError::KeyComponents { .. }
        | AdminError::InvalidKey(_) => Code::InvalidArgument,
        // Not `Unavailable`, which clients and proxies retry: a job may have started.
        AdminError::Rejected(_) | AdminError::Backup(_) => Code::FailedPrecondition,
        AdminError::Engine(_) => Code::Internal,
        AdminError::ShuttingDown => Code::Unavailable,
    };
    Status::new(code, error.to_string())
}

impl Operator for NodeOperator {
    fn status(&self, keyspace: &str) -> Result<proto::StatusResponse, Status> {
        self.0.status(keyspace).map_err(|error| status_of(&error))
    }

    fn ring(&self) -> proto::RingResponse {
        self.0.ring()
    }

    fn describe_cluster(&self) -> proto::DescribeClusterResponse {
        self.0.describe_cluster()
    }

    fn gossip_info(&self) -> proto::GossipInfoResponse {
        self.0.gossip_info()
    }

    fn endpoints(
        &self,
        request: &proto::GetEndpointsRequest,
    ) -> Result<proto::GetEndpointsResponse, Status> {
        self.0.endpoints(request).map_err(|error| status_of(&error))
    }

    async fn table_stats(
        &self,
        request: proto::TableStatsRequest,
    ) -> Result<proto::TableStatsResponse, Status> {
        self.0
            .table_stats(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn flush(&self, request: proto::FlushRequest) -> Result<proto::FlushResponse, Status> {
        self.0
            .flush(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn compact(
        &self,
        request: proto::CompactRequest,
    ) -> Result<proto::CompactResponse, Status> {
        self.0
            .compact(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn drain(&self) -> Result<proto::DrainResponse, Status> {
        self.0.drain().await.map_err(|error| status_of(&error))?;
        Ok(proto::DrainResponse {})
    }

    fn restart(&self) -> Result<proto::RestartResponse, Status> {
        self.0.restart().map_err(|error| status_of(&error))?;
        Ok(proto::RestartResponse {})
    }

    async fn finalize(&self) -> Result<proto::FinalizeResponse, Status> {
        self.0.finalize().await.map_err(|error| status_of(&error))
    }

    fn pending_hints(&self) -> proto::ListPendingHintsResponse {
        self.0.pending_hints()
    }

    fn repair(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<impl Stream<Item = proto::RepairResponse> + Send + 'static, Status> {
        self.0.repair(request).map_err(|error| status_of(&error))
    }

    fn repair_status(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<proto::RepairStatusResponse, Status> {
        self.0
            .repair_status(request)
            .map_err(|error| status_of(&error))
    }

    fn movement(&self) -> proto::MovementResponse {
        self.0.movement()
    }

    async fn plan(&self, change: proto::LayoutChange) -> Result<proto::PlanResponse, Status> {
        self.0.plan(change).await.map_err(|error| status_of(&error))
    }

    async fn apply(&self, request: proto::ApplyRequest) -> Result<proto::MovementResponse, Status> {
        self.0
            .apply(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn recover(
        &self,
        request: proto::RecoverRequest,
    ) -> Result<proto::DescribeClusterResponse, Status> {
        self.0
            .recover(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn pause_movement(&self, is_paused: bool) -> Result<proto::MovementResponse, Status> {
        self.0
            .pause_movement(is_paused)
            .await
            .map_err(|error| status_of(&error))
    }

    fn accept_data_loss(
        &self,
        request: &proto::AcceptDataLossRequest,
    ) -> Result<proto::AcceptDataLossResponse, Status> {
        self.0
            .accept_data_loss(request)
            .map_err(|error| status_of(&error))?;
        Ok(proto::AcceptDataLossResponse {})
    }

    async fn abort_movement(&self) -> Result<proto::MovementResponse, Status> {
        self.0
            .abort_movement()
            .await
            .map_err(|error| status_of(&error))
    }
}

impl ConsistencyOperator for NodeOperator {
    async fn staleness(
        &self,
        request: proto::StalenessRequest,
    ) -> Result<proto::StalenessResponse, Status> {
        self.0
            .staleness(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn what_if(
        &self,
        request: proto::WhatIfRequest,
    ) -> Result<proto::WhatIfResponse, Status> {
        self.0
            .what_if(request)
            .await
            .map_err(|error| status_of(&error))
    }

    async fn verify(&self, request: proto::VerifyRequest) -> Result<proto::VerifyResponse, Status> {
        self.0
            .verify(request)
            .await
            .map_err(|error| status_of(&error))
    }
}

impl DiagnosticsOperator for NodeOperator {
    async fn get_report(
        &self,
        request: proto::GetReportRequest,
        viewer: Option<Login>,
    ) -> Result<proto::ReportResponse, Status> {
        let answer = self.0.get_report(request, viewer.as_ref()).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn cancel_task(
        &self,
        request: proto::CancelTaskRequest,
    ) -> Result<proto::CancelTaskResponse, Status> {
        let answer = self.0.cancel_task(&request.id).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn change_setting(
        &self,
        request: proto::ChangeSettingRequest,
        author: Option<Login>,
    ) -> Result<proto::ChangeSettingResponse, Status> {
        let answer = self.0.change_setting(request, author.as_ref()).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn set_log_filter(
        &self,
        request: proto::SetLogFilterRequest,
    ) -> Result<proto::ReportResponse, Status> {
        let answer = self.0.set_log_filter(request).await;
        answer.map_err(|error| status_of(&error))
    }
}

impl BackupOperator for NodeOperator {
    async fn create_snapshot(
        &self,
        request: proto::CreateSnapshotRequest,
    ) -> Result<proto::Snapshot, Status> {
        let answer = self.0.create_snapshot(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn list_snapshots(
        &self,
        _request: proto::ListSnapshotsRequest,
    ) -> Result<proto::ListSnapshotsResponse, Status> {
        let answer = self.0.list_snapshots().await;
        answer.map_err(|error| status_of(&error))
    }

    async fn drop_snapshot(
        &self,
        request: proto::DropSnapshotRequest,
    ) -> Result<proto::DropSnapshotResponse, Status> {
        let answer = self.0.drop_snapshot(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn init_repository(
        &self,
        request: proto::InitRepositoryRequest,
    ) -> Result<proto::InitRepositoryResponse, Status> {
        let answer = self.0.init_repository(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn start_backup(
        &self,
        request: proto::StartBackupRequest,
    ) -> Result<proto::StartBackupResponse, Status> {
        let answer = self.0.start_backup(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn list_backups(
        &self,
        request: proto::ListBackupsRequest,
    ) -> Result<proto::ListBackupsResponse, Status> {
        let answer = self.0.list_backups(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn verify_backup(
        &self,
        request: proto::VerifyBackupRequest,
    ) -> Result<proto::VerifyBackupResponse, Status> {
        let answer = self.0.verify_backup(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn prune_backups(
        &self,
        request: proto::PruneBackupsRequest,
    ) -> Result<proto::PruneBackupsResponse, Status> {
        let answer = self.0.prune_backups(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn get_schedule(
        &self,
        request: proto::GetScheduleRequest,
    ) -> Result<proto::ScheduleResponse, Status> {
        let answer = self.0.get_schedule(&request.repository).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn set_schedule(
        &self,
        request: proto::SetScheduleRequest,
    ) -> Result<proto::ScheduleResponse, Status> {
        let answer = self.0.set_schedule(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn get_archive(
        &self,
        request: proto::GetArchiveRequest,
    ) -> Result<proto::ArchiveResponse, Status> {
        let answer = self.0.get_archive(&request.repository).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn set_archive(
        &self,
        request: proto::SetArchiveRequest,
    ) -> Result<proto::ArchiveResponse, Status> {
        let answer = self.0.set_archive(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn restore(
        &self,
        request: proto::RestoreRequest,
    ) -> Result<proto::RestoreResponse, Status> {
        let answer = self.0.restore(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn list_jobs(
        &self,
        _request: proto::ListJobsRequest,
    ) -> Result<proto::ListJobsResponse, Status> {
        Ok(self.0.list_jobs().await)
    }

    async fn get_job(&self, request: proto::GetJobRequest) -> Result<proto::Job, Status> {
        let answer = self.0.get_job(request.id).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn pause_job(&self, request: proto::PauseJobRequest) -> Result<proto::Job, Status> {
        let answer = self.0.pause_job(request).await;
        answer.map_err(|error| status_of(&error))
    }

    async fn cancel_job(&self, request: proto::CancelJobRequest) -> Result<proto::Job, Status> {
        let answer = self.0.cancel_job(request).await;
        answer.map_err(|error| status_of(&error))
    }
}
