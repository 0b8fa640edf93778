//! The listener: all services on one port.

use crate::admin::AdminService;
use crate::admin::Operator;
use crate::gate::Gate;
use crate::gate::Kept;
use crate::proto::admin_server::AdminServer;
use crate::proto::quorate_server::QuorateServer;
use crate::service::Service;
use quorate_proto::REQUEST_BYTES_MAX;
use quorate_request::Frontend;
use quorate_request::Memory;
use quorate_tls::Cores;
use quorate_tls::Door;
use quorate_tls::Identity;
use quorate_tls::incoming;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::RoutesBuilder;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// Largest answer.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Calls of one connection at once. Whoever asks much has a session, which is one call.
const CALLS_MAX: u32 = 256;
/// What a client may send of one call's body, and of all on its connection, before somebody reads it.
const CALL_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 2 << 20;
/// Bytes of the headers of one call.
const HEADER_BYTES_MAX: u32 = 8 << 10;

/// Where and as what a node serves gRPC.
#[derive(Debug)]
pub struct Listener {
    /// Bound already, so that its port is known.
    pub socket: TcpListener,
    /// What is shown to clients; `None`: connections are not encrypted.
    pub identity: Option<Identity>,
    /// The build that clients are told.
    pub build: String,
    /// Connections of clients that have said who they are; further ones are refused.
    pub connections_max: usize,
    /// What they may hold, together with those of other listeners.
    pub memory: Arc<Memory>,
    /// Where they are served.
    pub cores: Cores,
}

/// The services stopped, or never started.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The listener broke.
    #[error("the gRPC listener stopped: {0}")]
    Transport(#[from] tonic::transport::Error),
    /// The descriptors are damaged: the build is broken.
    #[error("failed to start gRPC reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// Of the node, which probes ask for without a name, and of its service.
async fn set_health(reporter: &HealthReporter, status: ServingStatus) {
    for name in ["", "quorate.v1.Quorate"] {
        reporter.set_service_status(name, status).await;
    }
}

/// Serves clients and operators until `stop` completes; calls in progress are finished, sessions end
/// a moment later.
///
/// # Errors
/// [`ServeError`].
pub async fn serve<F: Frontend, O: Operator>(
    listener: Listener,
    frontend: F,
    operator: O,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let (health_reporter, health) = tonic_health::server::health_reporter();
    set_health(&health_reporter, ServingStatus::NotServing).await;
    let (told, reporter) = (frontend.clone(), health_reporter.clone());
    let telling = async move {
        let mut seen = 0;
        loop {
            let status = if told.waits_for().is_none() && told.is_ready(told.host_id()) {
                ServingStatus::Serving
            } else {
                ServingStatus::NotServing
            };
            set_health(&reporter, status).await;
            seen = told.changed(seen).await;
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
    .max_encoding_message_size(ANSWER_BYTES_MAX);
    let (cores, memory) = (listener.cores, listener.memory);
    let door = Door::new("client_port", listener.connections_max, cores.clone());
    let connections = incoming(listener.socket, listener.identity, door, move || {
        Kept::new(memory.share())
    });
    let draining = async move {
        tokio::select! {
            () = stop => {}
            () = telling => {}
        }
        set_health(&health_reporter, ServingStatus::NotServing).await;
        stopping.send_replace(true);
        std::future::pending::<()>().await;
    };
    let mut services = RoutesBuilder::default();
    services
        .add_service(health)
        .add_service(reflection)
        .add_service(older_reflection)
        .add_service(quorate)
        .add_service(AdminServer::new(AdminService {
            frontend: frontend.clone(),
            operator,
        }));
    let services = services.routes();
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(30)))
        .initial_stream_window_size(Some(CALL_WINDOW_BYTES))
        .initial_connection_window_size(Some(CONNECTION_WINDOW_BYTES))
        .max_concurrent_streams(Some(CALLS_MAX))
        .http2_max_header_list_size(Some(HEADER_BYTES_MAX))
        .layer(Gate(frontend));
    let servers = connections.into_iter().map(|connections| {
        let (mut server, services, mut stops) = (server.clone(), services.clone(), stops.clone());
        async move {
            let server = server.add_routes(services);
            let stopped = async move {
                // An error means that the listener has gone altogether.
                let _ = stops.wait_for(|stops| *stops).await;
            };
            let served = server.serve_with_incoming_shutdown(connections, stopped);
            served.await.map_err(ServeError::from)
        }
    });
    tokio::select! {
        served = cores.run_on_each(servers) => served,
        () = draining => Ok(()),
    }
}
