//! The `ConsistencyAdmin` gRPC service.

use super::{AdminService, Reply};
use quorate_node::World;
use quorate_proto::v1 as proto;
use quorate_proto::v1::consistency_admin_server::ConsistencyAdmin;
use tonic::{Request, Response};

#[tonic::async_trait]
impl<W: World> ConsistencyAdmin for AdminService<W> {
    async fn staleness(
        &self,
        request: Request<proto::StalenessRequest>,
    ) -> Reply<proto::StalenessResponse> {
        self.guard.admit_monitor("Staleness", &request)?;
        Ok(Response::new(
            self.api.staleness(request.into_inner()).await?,
        ))
    }

    async fn what_if(
        &self,
        request: Request<proto::WhatIfRequest>,
    ) -> Reply<proto::WhatIfResponse> {
        self.guard.admit_monitor("WhatIf", &request)?;
        Ok(Response::new(self.api.what_if(request.into_inner()).await?))
    }

    async fn verify(&self, request: Request<proto::VerifyRequest>) -> Reply<proto::VerifyResponse> {
        self.audited("Verify", request, |request| self.api.verify(request))
            .await
    }
}
