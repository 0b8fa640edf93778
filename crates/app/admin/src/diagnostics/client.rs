//! Calls the `DiagnosticsAdmin` service and parses its replies.

use crate::channel::Channel;
use crate::{Tables, connection};
use anyhow::Context;
use quorate_client::proto::diagnostics_admin_client::DiagnosticsAdminClient;
use quorate_client::{Access, proto};
use quorate_diagnostics::Report;
use quorate_diagnostics::settings::SettingReport;
use serde::de::DeserializeOwned;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;

/// A request for a report.
pub(super) struct Query(pub(super) proto::GetReportRequest);

impl Query {
    /// Selects sections, separated by commas, of the whole cluster.
    pub(super) fn new(name: &str) -> Self {
        Self(proto::GetReportRequest {
            name: name.to_owned(),
            ..Default::default()
        })
    }

    pub(super) fn with(mut self, parameter: &str, value: &impl ToString) -> Self {
        self.0
            .parameters
            .insert(parameter.to_owned(), value.to_string());
        self
    }

    /// Restricts the report to the connected node.
    pub(super) fn local(self) -> Self {
        self.with("node", &"local")
    }

    pub(super) fn tables(self, tables: Option<Tables>) -> Self {
        let Tables { keyspace, table } = tables.unwrap_or_default();
        self.with("keyspace", &keyspace).with("table", &table)
    }
}

/// A parsed reply with its original JSON, which also has the fields that only a newer release knows.
pub(super) struct Reply<T> {
    pub(super) value: T,
    pub(super) json: String,
}

impl<T: DeserializeOwned> Reply<T> {
    fn parse(json: String) -> Result<Self, Status> {
        match serde_json::from_str(&json) {
            Ok(value) => Ok(Self { value, json }),
            Err(error) => Err(Status::internal(format!(
                "cannot read the node's reply ({error}); use `quorate admin` from the node's release"
            ))),
        }
    }
}

/// The gRPC client for one node, which sends credentials with each call.
pub(super) struct Client(DiagnosticsAdminClient<InterceptedService<Channel, Access>>);

impl Client {
    pub(super) async fn connect(host: &str, access: &Access) -> anyhow::Result<Self> {
        let channel = connection::open_channel(host, access)
            .await
            .with_context(|| format!("cannot reach {host}"))?;
        let service = DiagnosticsAdminClient::with_interceptor(channel, access.clone());
        Ok(Self(
            service.max_decoding_message_size(connection::RESPONSE_BYTES_MAX),
        ))
    }

    pub(super) async fn report(&mut self, query: Query) -> Result<Reply<Report>, Status> {
        Reply::parse(self.0.get_report(query.0).await?.into_inner().json)
    }

    pub(super) async fn cancel_task(&mut self, id: &str) -> Result<(), Status> {
        let request = proto::CancelTaskRequest { id: id.to_owned() };
        self.0.cancel_task(request).await.map(drop)
    }

    pub(super) async fn change_setting(
        &mut self,
        name: String,
        value: Option<String>,
    ) -> Result<Reply<SettingReport>, Status> {
        let request = proto::ChangeSettingRequest { name, value };
        Reply::parse(self.0.change_setting(request).await?.into_inner().json)
    }

    pub(super) async fn set_log_filter(
        &mut self,
        request: proto::SetLogFilterRequest,
    ) -> Result<Reply<Report>, Status> {
        Reply::parse(self.0.set_log_filter(request).await?.into_inner().json)
    }
}
