//! The `DiagnosticsAdmin` gRPC service.

use super::{AdminService, Reply};
use crate::AdminError;
use quorate_cluster::Setting;
use quorate_diagnostics::ReportQuery;
use quorate_node::World;
use quorate_proto::v1 as proto;
use quorate_proto::v1::diagnostics_admin_server::DiagnosticsAdmin;
use std::time::Duration;
use tonic::{Request, Response};

const LOG_FILTER_DURATION_DEFAULT: Duration = Duration::from_hours(1);

#[tonic::async_trait]
impl<W: World> DiagnosticsAdmin for AdminService<W> {
    async fn get_report(
        &self,
        request: Request<proto::GetReportRequest>,
    ) -> Reply<proto::ReportResponse> {
        let viewer = self.guard.admit_monitor("GetReport", &request)?;
        let query = ReportQuery::parse(&request.get_ref().name, &request.get_ref().parameters)
            .map_err(AdminError::from)?;
        let json = self
            .node()
            .reports()
            .collect_json(&query, viewer.as_ref())
            .await;
        self.guard
            .note_report(&request, &query, json.as_ref().err())?;
        let json = json.map_err(AdminError::from)?;
        Ok(Response::new(proto::ReportResponse { json }))
    }

    async fn cancel_task(
        &self,
        request: Request<proto::CancelTaskRequest>,
    ) -> Reply<proto::CancelTaskResponse> {
        self.audited("CancelTask", request, |request| async move {
            self.node().reports().cancel_task(&request.id).await?;
            Ok(proto::CancelTaskResponse {})
        })
        .await
    }

    async fn change_setting(
        &self,
        mut request: Request<proto::ChangeSettingRequest>,
    ) -> Reply<proto::ChangeSettingResponse> {
        if Setting::named(&request.get_ref().name).is_none() {
            // The change will be rejected. Its value may be a secret, which must not reach the audit log.
            request.get_mut().value = None;
        }
        let author = quorate_grpc::caller_login(&request)?;
        self.audited("ChangeSetting", request, |request| async move {
            let value = request.value.as_deref();
            let author = author.as_ref().map(|login| &*login.role);
            let setting = self
                .node()
                .reports()
                .change_setting(&request.name, value, author)
                .await?;
            let json = serde_json::json!(setting).to_string();
            Ok(proto::ChangeSettingResponse { json })
        })
        .await
    }

    async fn set_log_filter(
        &self,
        request: Request<proto::SetLogFilterRequest>,
    ) -> Reply<proto::ReportResponse> {
        self.audited("SetLogFilter", request, |request| async move {
            let duration = match request.duration_secs {
                0 => LOG_FILTER_DURATION_DEFAULT,
                secs => Duration::from_secs(secs.into()),
            };
            let report = self
                .node()
                .reports()
                .set_log_filter(request.filter.as_deref(), duration, request.all_nodes)
                .await?;
            Ok(proto::ReportResponse {
                json: report.to_json(),
            })
        })
        .await
    }
}
