//! The `Admin` gRPC service.

use super::{AdminService, ProcessCommand, Reply};
use crate::AdminError;
use crate::hosts::hosts_of;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use quorate_node::World;
use quorate_proto::v1 as proto;
use quorate_proto::v1::admin_server::Admin;
use quorate_types::Epoch;
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl<W: World> Admin for AdminService<W> {
    async fn status(&self, request: Request<proto::StatusRequest>) -> Reply<proto::StatusResponse> {
        self.guard.admit_monitor("Status", &request)?;
        Ok(Response::new(self.api.status(&request.get_ref().keyspace)?))
    }

    async fn ring(&self, request: Request<proto::RingRequest>) -> Reply<proto::RingResponse> {
        self.guard.admit_monitor("Ring", &request)?;
        Ok(Response::new(self.api.ring()))
    }

    async fn describe_cluster(
        &self,
        request: Request<proto::DescribeClusterRequest>,
    ) -> Reply<proto::DescribeClusterResponse> {
        self.guard.admit_monitor("DescribeCluster", &request)?;
        Ok(Response::new(self.api.describe_cluster()))
    }

    async fn gossip_info(
        &self,
        request: Request<proto::GossipInfoRequest>,
    ) -> Reply<proto::GossipInfoResponse> {
        self.guard.admit_monitor("GossipInfo", &request)?;
        Ok(Response::new(self.api.gossip_info()))
    }

    async fn get_endpoints(
        &self,
        request: Request<proto::GetEndpointsRequest>,
    ) -> Reply<proto::GetEndpointsResponse> {
        self.guard.admit_monitor("GetEndpoints", &request)?;
        Ok(Response::new(self.api.endpoints(request.get_ref())?))
    }

    async fn table_stats(
        &self,
        request: Request<proto::TableStatsRequest>,
    ) -> Reply<proto::TableStatsResponse> {
        self.guard.admit_monitor("TableStats", &request)?;
        Ok(Response::new(
            self.api.table_stats(request.into_inner()).await?,
        ))
    }

    async fn flush(&self, request: Request<proto::FlushRequest>) -> Reply<proto::FlushResponse> {
        self.audited("Flush", request, |request| async move {
            let tables = self.api.tables(&request.keyspace, &request.table)?;
            for table in &tables {
                self.node().admin().flush(table).await?;
            }
            Ok(proto::FlushResponse {
                tables: tables.len() as u32,
            })
        })
        .await
    }

    async fn compact(
        &self,
        request: Request<proto::CompactRequest>,
    ) -> Reply<proto::CompactResponse> {
        self.audited("Compact", request, |request| self.api.compact(request))
            .await
    }

    async fn drain(&self, request: Request<proto::DrainRequest>) -> Reply<proto::DrainResponse> {
        self.audited("Drain", request, |_| async move {
            let (done, reply) = oneshot::channel();
            self.send_command(ProcessCommand::Drain(done))?;
            reply.await.map_err(|_| AdminError::ShuttingDown)??;
            Ok(proto::DrainResponse {})
        })
        .await
    }

    async fn finalize(
        &self,
        request: Request<proto::FinalizeRequest>,
    ) -> Reply<proto::FinalizeResponse> {
        self.audited("Finalize", request, |_| async move {
            let level = self.node().admin().finalize().await?;
            Ok(proto::FinalizeResponse {
                level: level.0.into(),
            })
        })
        .await
    }

    async fn restart(
        &self,
        request: Request<proto::RestartRequest>,
    ) -> Reply<proto::RestartResponse> {
        self.audited("Restart", request, |_| async move {
            // Announce first, so that readiness checks fail from now on.
            self.node().announce_shutdown();
            self.send_command(ProcessCommand::End)?;
            Ok(proto::RestartResponse {})
        })
        .await
    }

    async fn list_pending_hints(
        &self,
        request: Request<proto::ListPendingHintsRequest>,
    ) -> Reply<proto::ListPendingHintsResponse> {
        self.guard.admit_monitor("ListPendingHints", &request)?;
        Ok(Response::new(self.api.pending_hints()))
    }

    type RepairStream = BoxStream<'static, Result<proto::RepairResponse, Status>>;

    async fn repair(&self, request: Request<proto::RepairRequest>) -> Reply<Self::RepairStream> {
        let check = self.guard.stream_check(&request)?;
        self.audited("Repair", request, |request| async move {
            let tables = self.api.tables(&request.keyspace, &request.table)?;
            let count = tables.len() as u32;
            let (ranges_total, repaired) = self.node().repairer().repair_with_views(&tables);
            let progress = repaired.map(move |repaired| proto::RepairResponse {
                tables: count,
                ranges: repaired.ranges,
                incomplete: repaired.incomplete,
                failed: repaired.failed,
                partitions: repaired.partitions,
                ranges_total,
            });
            Ok(progress.map(move |next| check().map(|()| next)).boxed())
        })
        .await
    }

    async fn repair_status(
        &self,
        request: Request<proto::RepairRequest>,
    ) -> Reply<proto::RepairStatusResponse> {
        self.guard.admit_monitor("RepairStatus", &request)?;
        Ok(Response::new(self.api.repair_status(request.get_ref())?))
    }

    async fn movement(
        &self,
        request: Request<proto::MovementRequest>,
    ) -> Reply<proto::MovementResponse> {
        self.guard.admit_monitor("Movement", &request)?;
        let movement = self.api.movement();
        if movement.id == 0 {
            self.node().metadata_service().wait_until_shared().await;
        }
        Ok(Response::new(movement))
    }

    async fn plan(&self, request: Request<proto::LayoutChange>) -> Reply<proto::PlanResponse> {
        self.guard.admit_monitor("Plan", &request)?;
        Ok(Response::new(self.api.plan(request.into_inner()).await?))
    }

    async fn apply(&self, request: Request<proto::ApplyRequest>) -> Reply<proto::MovementResponse> {
        self.audited("Apply", request, |request| async move {
            let change = self.api.layout_change(request.change.unwrap_or_default())?;
            self.node()
                .movements()
                .change_layout(&change, request.epoch.map(Epoch))
                .await?;
            Ok(self.api.movement())
        })
        .await
    }

    async fn recover(
        &self,
        request: Request<proto::RecoverRequest>,
    ) -> Reply<proto::DescribeClusterResponse> {
        self.audited("Recover", request, |request| async move {
            let lost = hosts_of(&request.host_ids)?;
            self.node()
                .metadata_service()
                .recover_metadata(&lost)
                .await?;
            Ok(self.api.describe_cluster())
        })
        .await
    }

    async fn pause_movement(
        &self,
        request: Request<proto::PauseMovementRequest>,
    ) -> Reply<proto::MovementResponse> {
        self.audited("PauseMovement", request, |request| async move {
            self.node()
                .movements()
                .pause_movement(request.is_paused)
                .await?;
            Ok(self.api.movement())
        })
        .await
    }

    async fn accept_data_loss(
        &self,
        request: Request<proto::AcceptDataLossRequest>,
    ) -> Reply<proto::AcceptDataLossResponse> {
        self.audited("AcceptDataLoss", request, |request| async move {
            let lost = hosts_of(&request.host_ids)?;
            self.node().accept_data_loss(&lost, request.corrupt_rows)?;
            Ok(proto::AcceptDataLossResponse {})
        })
        .await
    }

    async fn abort_movement(
        &self,
        request: Request<proto::AbortMovementRequest>,
    ) -> Reply<proto::MovementResponse> {
        self.audited("AbortMovement", request, |_| async move {
            self.node().movements().abort_movement().await?;
            Ok(self.api.movement())
        })
        .await
    }
}
