//! The `Admin` gRPC service. Its responses are meant for operators, not for other code, so the node
//! builds them directly as proto messages.

use crate::admin_access::AdminAccess;
use crate::proto;
use crate::proto::admin_server::Admin;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use quorate_request::Frontend;
use std::future::{Future, ready};
use tonic::{Request, Response, Status};

/// The node's implementation of the admin commands.
pub trait Operator: Clone + Send + Sync + 'static {
    /// Returns every node, up or down, with its share of the ring.
    fn status(&self, keyspace: &str) -> Result<proto::StatusResponse, Status>;
    /// Returns every token of the ring.
    fn ring(&self) -> proto::RingResponse;
    /// Returns a summary of the cluster.
    fn describe_cluster(&self) -> proto::DescribeClusterResponse;
    /// Returns the gossip state.
    fn gossip_info(&self) -> proto::GossipInfoResponse;
    /// Returns the replicas of a partition.
    fn endpoints(
        &self,
        request: &proto::GetEndpointsRequest,
    ) -> Result<proto::GetEndpointsResponse, Status>;
    /// Returns table statistics.
    fn table_stats(
        &self,
        request: proto::TableStatsRequest,
    ) -> impl Future<Output = Result<proto::TableStatsResponse, Status>> + Send;
    /// Writes memtables to files.
    fn flush(
        &self,
        request: proto::FlushRequest,
    ) -> impl Future<Output = Result<proto::FlushResponse, Status>> + Send;
    /// Runs tombstone GC and compaction.
    fn compact(
        &self,
        request: proto::CompactRequest,
    ) -> impl Future<Output = Result<proto::CompactResponse, Status>> + Send;
    /// Makes the node ready to be stopped.
    fn drain(&self) -> impl Future<Output = Result<proto::DrainResponse, Status>> + Send;
    /// Makes the process exit shortly.
    fn restart(&self) -> Result<proto::RestartResponse, Status>;
    /// Raises the cluster's format version to that of this build.
    fn finalize(&self) -> impl Future<Output = Result<proto::FinalizeResponse, Status>> + Send;
    /// Returns the hints that are pending on this node.
    fn pending_hints(&self) -> proto::ListPendingHintsResponse;
    /// Starts an anti-entropy repair and streams its progress.
    fn repair(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<impl Stream<Item = proto::RepairResponse> + Send + 'static, Status>;
    /// Returns when the replicas were last known to be consistent.
    fn repair_status(
        &self,
        request: &proto::RepairRequest,
    ) -> Result<proto::RepairStatusResponse, Status>;
    /// Returns the state of the current range movement.
    fn movement(&self) -> proto::MovementResponse;
    /// Returns the data movement that a layout change would cause.
    fn plan(
        &self,
        change: proto::LayoutChange,
    ) -> impl Future<Output = Result<proto::PlanResponse, Status>> + Send;
    /// Starts a layout change.
    fn apply(
        &self,
        request: proto::ApplyRequest,
    ) -> impl Future<Output = Result<proto::MovementResponse, Status>> + Send;
    /// Forces metadata recovery, removing lost nodes from the metadata replicas.
    fn recover(
        &self,
        request: proto::RecoverRequest,
    ) -> impl Future<Output = Result<proto::DescribeClusterResponse, Status>> + Send;
    /// Lets recovery finish without the data that it is waiting for.
    fn accept_data_loss(
        &self,
        request: &proto::AcceptDataLossRequest,
    ) -> Result<proto::AcceptDataLossResponse, Status>;
    /// Pauses or resumes the current movement.
    fn pause_movement(
        &self,
        is_paused: bool,
    ) -> impl Future<Output = Result<proto::MovementResponse, Status>> + Send;
    /// Aborts the current movement.
    fn abort_movement(
        &self,
    ) -> impl Future<Output = Result<proto::MovementResponse, Status>> + Send;
}

/// Implements all admin services. Each method begins with `admit_monitor` or `audited`.
#[derive(Clone)]
pub(crate) struct AdminService<F, O> {
    pub(crate) frontend: F,
    pub(crate) operator: O,
    pub(crate) access: AdminAccess,
}

#[tonic::async_trait]
impl<F: Frontend, O: Operator> Admin for AdminService<F, O> {
    async fn status(
        &self,
        request: Request<proto::StatusRequest>,
    ) -> Result<Response<proto::StatusResponse>, Status> {
        self.admit_monitor("Status", &request)?;
        self.operator
            .status(&request.get_ref().keyspace)
            .map(Response::new)
    }

    async fn ring(
        &self,
        request: Request<proto::RingRequest>,
    ) -> Result<Response<proto::RingResponse>, Status> {
        self.admit_monitor("Ring", &request)?;
        Ok(Response::new(self.operator.ring()))
    }

    async fn describe_cluster(
        &self,
        request: Request<proto::DescribeClusterRequest>,
    ) -> Result<Response<proto::DescribeClusterResponse>, Status> {
        self.admit_monitor("DescribeCluster", &request)?;
        Ok(Response::new(self.operator.describe_cluster()))
    }

    async fn gossip_info(
        &self,
        request: Request<proto::GossipInfoRequest>,
    ) -> Result<Response<proto::GossipInfoResponse>, Status> {
        self.admit_monitor("GossipInfo", &request)?;
        Ok(Response::new(self.operator.gossip_info()))
    }

    async fn get_endpoints(
        &self,
        request: Request<proto::GetEndpointsRequest>,
    ) -> Result<Response<proto::GetEndpointsResponse>, Status> {
        self.admit_monitor("GetEndpoints", &request)?;
        self.operator
            .endpoints(request.get_ref())
            .map(Response::new)
    }

    async fn table_stats(
        &self,
        request: Request<proto::TableStatsRequest>,
    ) -> Result<Response<proto::TableStatsResponse>, Status> {
        self.admit_monitor("TableStats", &request)?;
        self.operator
            .table_stats(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn flush(
        &self,
        request: Request<proto::FlushRequest>,
    ) -> Result<Response<proto::FlushResponse>, Status> {
        self.audited("Flush", request, |message| self.operator.flush(message))
            .await
    }

    async fn compact(
        &self,
        request: Request<proto::CompactRequest>,
    ) -> Result<Response<proto::CompactResponse>, Status> {
        self.audited("Compact", request, |message| self.operator.compact(message))
            .await
    }

    async fn drain(
        &self,
        request: Request<proto::DrainRequest>,
    ) -> Result<Response<proto::DrainResponse>, Status> {
        self.audited("Drain", request, |_| self.operator.drain())
            .await
    }

    async fn finalize(
        &self,
        request: Request<proto::FinalizeRequest>,
    ) -> Result<Response<proto::FinalizeResponse>, Status> {
        self.audited("Finalize", request, |_| self.operator.finalize())
            .await
    }

    async fn restart(
        &self,
        request: Request<proto::RestartRequest>,
    ) -> Result<Response<proto::RestartResponse>, Status> {
        self.audited("Restart", request, |_| ready(self.operator.restart()))
            .await
    }

    async fn list_pending_hints(
        &self,
        request: Request<proto::ListPendingHintsRequest>,
    ) -> Result<Response<proto::ListPendingHintsResponse>, Status> {
        self.admit_monitor("ListPendingHints", &request)?;
        Ok(Response::new(self.operator.pending_hints()))
    }

    type RepairStream = BoxStream<'static, Result<proto::RepairResponse, Status>>;

    async fn repair(
        &self,
        request: Request<proto::RepairRequest>,
    ) -> Result<Response<Self::RepairStream>, Status> {
        self.audited("Repair", request, |message| {
            let progress = self.operator.repair(&message);
            ready(progress.map(|progress| progress.map(Ok).boxed()))
        })
        .await
    }

    async fn repair_status(
        &self,
        request: Request<proto::RepairRequest>,
    ) -> Result<Response<proto::RepairStatusResponse>, Status> {
        self.admit_monitor("RepairStatus", &request)?;
        self.operator
            .repair_status(request.get_ref())
            .map(Response::new)
    }

    async fn movement(
        &self,
        request: Request<proto::MovementRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        self.admit_monitor("Movement", &request)?;
        Ok(Response::new(self.operator.movement()))
    }

    async fn plan(
        &self,
        request: Request<proto::LayoutChange>,
    ) -> Result<Response<proto::PlanResponse>, Status> {
        self.admit_monitor("Plan", &request)?;
        let answer = self.operator.plan(request.into_inner()).await;
        answer.map(Response::new)
    }

    async fn apply(
        &self,
        request: Request<proto::ApplyRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        self.audited("Apply", request, |message| self.operator.apply(message))
            .await
    }

    async fn recover(
        &self,
        request: Request<proto::RecoverRequest>,
    ) -> Result<Response<proto::DescribeClusterResponse>, Status> {
        self.audited("Recover", request, |message| self.operator.recover(message))
            .await
    }

    async fn pause_movement(
        &self,
        request: Request<proto::PauseMovementRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        self.audited("PauseMovement", request, |message| {
            self.operator.pause_movement(message.is_paused)
        })
        .await
    }

    async fn accept_data_loss(
        &self,
        request: Request<proto::AcceptDataLossRequest>,
    ) -> Result<Response<proto::AcceptDataLossResponse>, Status> {
        self.audited("AcceptDataLoss", request, |message| {
            ready(self.operator.accept_data_loss(&message))
        })
        .await
    }

    async fn abort_movement(
        &self,
        request: Request<proto::AbortMovementRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        self.audited("AbortMovement", request, |_| self.operator.abort_movement())
            .await
    }
}
