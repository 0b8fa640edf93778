//! The gRPC listener, which serves all services on one port.

use crate::admission::{AdmissionLayer, ConnectionState};
use crate::framing::RESPONSE_BYTES_MAX;
use crate::proto::admin_server::{Admin, AdminServer};
use crate::proto::backup_admin_server::{BackupAdmin, BackupAdminServer};
use crate::proto::consistency_admin_server::{ConsistencyAdmin, ConsistencyAdminServer};
use crate::proto::diagnostics_admin_server::{DiagnosticsAdmin, DiagnosticsAdminServer};
use crate::proto::quorate_server::QuorateServer;
use crate::refusals;
use crate::service::Service;
use futures_util::TryStreamExt;
use quorate_net::{
    AcceptedConnection, ConnectionLimiter, Cores, Identity, RESET_STREAMS_MAX, incoming,
};
use quorate_proto::REQUEST_BYTES_MAX;
use quorate_request::{Frontend, Memory};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::RoutesBuilder;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// Maximum number of concurrent calls per connection. Busy clients use a session, which is a single
/// call.
const CALLS_MAX: u32 = 256;
/// HTTP/2 flow control windows, for one call and for the whole connection.
const CALL_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 2 << 20;
/// Maximum size of a call's headers.
const HEADER_BYTES_MAX: u32 = 8 << 10;

/// The socket, TLS configuration and limits of the gRPC server.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: TcpListener,
    /// The server's TLS identity, or `None` for plaintext.
    pub identity: Option<Identity>,
    /// The build version reported to clients.
    pub build: String,
    /// Maximum number of established connections. Further ones are rejected.
    pub connections_max: usize,
    /// The memory budget for requests and responses, shared with other listeners.
    pub memory: Arc<Memory>,
    /// The worker threads that serve the connections.
    pub cores: Cores,
}

/// The server failed or could not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The listener failed.
    #[error("the gRPC listener stopped: {0}")]
    Transport(#[from] tonic::transport::Error),
    /// The embedded descriptors are invalid, which indicates a broken build.
    #[error("failed to start gRPC reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// Sets the health status of the node (the empty service name, which probes use) and of the
/// `Quorate` service.
async fn set_health(reporter: &HealthReporter, status: ServingStatus) {
    for name in ["", "quorate.v1.Quorate"] {
        reporter.set_service_status(name, status).await;
    }
}

/// Serves clients and operators until `stop` completes. Calls in progress are finished, and
/// sessions end after a short grace period.
///
/// # Errors
/// [`ServeError`].
pub async fn serve<F: Frontend, A: Admin + BackupAdmin + ConsistencyAdmin + DiagnosticsAdmin>(
    listener: Listener,
    frontend: F,
    admin: A,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let (health_reporter, health) = tonic_health::server::health_reporter();
    set_health(&health_reporter, ServingStatus::NotServing).await;
    let (node, reporter) = (frontend.clone(), health_reporter.clone());
    let health_updates = async move {
        let mut seen = 0;
        loop {
            let status = if node.waits_for().is_none() && node.is_ready(node.host_id()) {
                ServingStatus::Serving
            } else {
                ServingStatus::NotServing
            };
            set_health(&reporter, status).await;
            seen = node.changed(seen).await;
        }
    };
    let described = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(quorate_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    // Many tools still ask for the older version.
    let (reflection, older_reflection) = (described().build_v1()?, described().build_v1alpha()?);
    let (stopping, stops) = watch::channel(false);
    let quorate = QuorateServer::new(Service {
        frontend: frontend.clone(),
        build: listener.build,
        stops: stops.clone(),
    })
    .max_decoding_message_size(REQUEST_BYTES_MAX)
    .max_encoding_message_size(RESPONSE_BYTES_MAX);
    let (cores, memory) = (listener.cores, listener.memory);
    let limiter = ConnectionLimiter::new("client_port", listener.connections_max, cores.clone());
    let counting_node = frontend.clone();
    let connections = incoming(
        listener.socket,
        listener.identity,
        limiter,
        move || ConnectionState::new(memory.share()),
        move |error, client| refusals::count_handshake(&counting_node, error, client),
    );
    let draining = async move {
        tokio::select! {
            () = stop => {}
            () = health_updates => {}
        }
        set_health(&health_reporter, ServingStatus::NotServing).await;
        stopping.send_replace(true);
        std::future::pending::<()>().await;
    };
    let admin = Arc::new(admin);
    let mut services = RoutesBuilder::default();
    services
        .add_service(health)
        .add_service(reflection)
        .add_service(older_reflection)
        .add_service(quorate)
        .add_service(BackupAdminServer::from_arc(Arc::clone(&admin)))
        .add_service(ConsistencyAdminServer::from_arc(Arc::clone(&admin)))
        .add_service(DiagnosticsAdminServer::from_arc(Arc::clone(&admin)))
        .add_service(AdminServer::from_arc(admin));
    let services = services.routes();
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
        .initial_stream_window_size(Some(CALL_WINDOW_BYTES))
        .initial_connection_window_size(Some(CONNECTION_WINDOW_BYTES))
        .max_concurrent_streams(Some(CALLS_MAX))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .http2_max_header_list_size(Some(HEADER_BYTES_MAX))
        .layer(AdmissionLayer(frontend));
    let servers = connections.into_iter().map(|connections| {
        let (mut server, services, mut stops) = (server.clone(), services.clone(), stops.clone());
        async move {
            let server = server.add_routes(services);
            let stopped = async move {
                // An error means that the listener has been dropped.
                let _ = stops.wait_for(|stops| *stops).await;
            };
            let connections = connections.map_ok(AcceptedConnection::for_http2);
            let served = server.serve_with_incoming_shutdown(connections, stopped);
            served.await.map_err(ServeError::from)
        }
    });
    tokio::select! {
        served = cores.run_on_each(servers) => served,
        () = draining => Ok(()),
    }
}
