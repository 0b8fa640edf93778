//! Connects the gRPC `Admin` service to the node's [`AdminApi`].

use crate::world::RealWorld;
use futures_util::Stream;
use quorate_grpc::{Operator, proto};
use quorate_management::{AdminApi, AdminError};
use tonic::{Code, Status};

/// Forwards each admin RPC, and converts its error to a gRPC status.
#[derive(Clone)]
pub(crate) struct NodeOperator(pub(crate) AdminApi<RealWorld>);

fn status_of(error: &AdminError) -> Status {
    let code = match error {
        AdminError::UnknownKeyspace(_)
        | AdminError::NoTables(_)
        | AdminError::UnknownTable { .. }
        | AdminError::Missing(_) => Code::NotFound,
        AdminError::NoChange
        | AdminError::InvalidHostId
        | AdminError::KeyComponents { .. }
        | AdminError::InvalidKey(_) => Code::InvalidArgument,
        AdminError::Rejected(_) => Code::FailedPrecondition,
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

    fn plan(&self, change: proto::LayoutChange) -> Result<proto::PlanResponse, Status> {
        self.0.plan(change).map_err(|error| status_of(&error))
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

    async fn abort_movement(&self) -> Result<proto::MovementResponse, Status> {
        self.0
            .abort_movement()
            .await
            .map_err(|error| status_of(&error))
    }
}
