//! Answers the requests of a reporting node, which may be this one.

use super::ReportService;
use crate::World;
use crate::context::peer_calls::PeerFailure;
use bytes::Bytes;
use quorate_diagnostics::{ClientReport, ConnectionUse, PartRequest, PeerCall, Report, Section};
use quorate_request::ClientView;
use quorate_types::{FailureReason, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// The longest text that is shown of a name that a client chose.
const NAME_BYTES_MAX: usize = 256;

impl<W: World> ReportService<W> {
    /// Executes a [`PeerCall`], and returns a report as JSON.
    pub(crate) async fn answer(
        self: &Arc<Self>,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerFailure> {
        let call = PeerCall::from_json(&request).map_err(PeerFailure::corrupt)?;
        let walks_tables = matches!(&call, PeerCall::Collect(part)
            if part.query.sections.first().is_some_and(|section| section.walks_tables()));
        let queue = if walks_tables {
            &self.table_queue
        } else {
            &self.node_queue
        };
        let service = self.clone();
        let rows = match &call {
            PeerCall::Collect(part) => Box::pin(self.sampled_rows(&part.query)).await,
            _ => None,
        };
        let work = move || {
            service.execute(call).map(|mut report| {
                if let Some((table, rows)) = report.tables.first_mut().zip(rows) {
                    table.rows_estimated = rows;
                }
                report.to_json()
            })
        };
        match queue
            .run_until(self.context.world.sleep(timeout), work)
            .await
        {
            Ok(Ok(json)) => Ok(json.into()),
            Ok(Err(error)) | Err(error) => {
                Err(PeerFailure::new(FailureReason::Unknown, &error.to_string()))
            }
        }
    }

    fn execute(&self, call: PeerCall) -> Result<Report, RequestError> {
        match call {
            PeerCall::Collect(request) => Ok(self.own_part(&request)),
            PeerCall::CancelTask(id) => self.cancel_own_task(&id).map(|()| Report::default()),
            PeerCall::SetLogFilter {
                filter,
                duration_secs,
            } => self.set_own_log_filter(filter.as_deref(), Duration::from_secs(duration_secs)),
        }
    }

    fn own_part(&self, request: &PartRequest) -> Report {
        let mut report = self.reporter.own_part(request);
        for stats in report
            .nodes
            .iter_mut()
            .filter_map(|node| node.stats.as_mut())
        {
            stats.connections = self.connections();
            let views = self.system_tables.clients().views().into_iter();
            stats.connection_use = ConnectionUse::of(
                views.map(|view| (protocol_of(&view), view.address.ip(), view.username)),
            );
        }
        if request.query.sections.contains(&Section::Clients) {
            let views = self.system_tables.clients().views().into_iter();
            report.clients = views
                .map(|view| client_report(&report.node, view))
                .collect();
        }
        if request.query.sections.contains(&Section::Events) {
            report.events = self.events().report(&report.node);
        }
        report.keep_top(request.entries_max());
        report
    }

    pub(super) fn connections(&self) -> u64 {
        self.system_tables.clients().count() as u64
    }
}

const fn protocol_of(view: &ClientView) -> &'static str {
    // Native protocol versions start at 3.
    if view.protocol_version >= 3 {
        "cql"
    } else {
        "grpc"
    }
}

fn client_report(node: &str, view: ClientView) -> ClientReport {
    let shortened = |mut name: String| {
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        name
    };
    let protocol = protocol_of(&view);
    let driver = view.driver_name.into_iter().chain(view.driver_version);
    ClientReport {
        node: node.to_owned(),
        address: view.address.to_string(),
        protocol: protocol.to_owned(),
        role: view.username.map(shortened),
        driver: driver
            .reduce(|name, version| format!("{name} {version}"))
            .map(shortened),
        keyspace: view.keyspace.map(shortened),
        tls: view.ssl.is_some(),
        requests: view.request_count,
    }
}
